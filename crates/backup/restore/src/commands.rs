//! The commands of a recorded stream, and their form for a late replay.

use crate::error::{Error, Result};
use bytes::Bytes;
use futures::TryStreamExt;
use futures::stream::BoxStream;
use primacy_resp::Scanner;

/// Commands that change no data. If they were replayed, subscribers of the target would get old messages.
const NOISE: [&str; 4] = ["PING", "REPLCONF", "PUBLISH", "SPUBLISH"];
/// A time in milliseconds that no clock reaches, and that a hash field can have.
const FAR: &[u8] = b"35184372088832";

pub(crate) type Chunks = BoxStream<'static, Result<Bytes, primacy_backup_store::Error>>;

/// Splits a stream whose chunks end anywhere.
pub(crate) struct Commands {
    chunks: Chunks,
    scanner: Scanner,
    /// The start of a command that continues in the next chunk.
    begun: Vec<u8>,
    /// How the replayed commands have used hash fields.
    pub(crate) fields: FieldUse,
}

/// What `CLUSTER FLUSHSLOT` of Valkey does, for a server that knows no slots. The checksum is the CRC16 of Redis Cluster.
const FLUSH_SLOT: &str = "
for database in redis.call('INFO', 'keyspace'):gmatch('db(%d+):') do
  redis.call('SELECT', database)
  for _, key in ipairs(redis.call('KEYS', '*')) do
    local text, sum = key:match('^[^{]*{([^}]+)}') or key, 0
    for at = 1, #text do
      sum = bit.bxor(sum, 256 * text:byte(at))
      for _ = 1, 8 do sum = sum < 0x8000 and 2 * sum or bit.bxor(2 * sum, 0x11021) end
    end
    if sum % 16384 == tonumber(ARGV[1]) then redis.call('DEL', key) end
  end
end";

/// While Redis loads an append-only file, it takes a hash field whose time has passed for missing. A replica does not.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FieldUse {
    Harmless,
    /// A counter may start at 0 again, which does not show while its field stays expired.
    Counted,
    /// The result may differ.
    Lasting,
}

/// The bytes of one command.
#[derive(Clone, Copy)]
pub(crate) struct Command<'a>(pub(crate) &'a [u8]);

impl Commands {
    pub(crate) fn new(chunks: Chunks) -> Commands {
        Commands { chunks, scanner: Scanner::default(), begun: Vec::new(), fields: FieldUse::Harmless }
    }

    /// Appends the next commands for a late replay, and notes the highest database. Returns as [`Commands::next`].
    pub(crate) async fn replay(
        &mut self,
        out: &mut Vec<u8>,
        database_max: &mut u32,
    ) -> Result<Option<usize>> {
        let mut fields = self.fields;
        let each = |command: Command<'_>| {
            fields = fields.after(command);
            *database_max = command.selects().unwrap_or(0).max(*database_max);
            command.write_for_replay(out);
        };
        let length = self.next(each).await;
        self.fields = fields;
        length
    }

    /// Passes on the commands that end in the next chunk. Returns the length of the chunk, or none at the end.
    pub(crate) async fn next(&mut self, mut each: impl FnMut(Command<'_>)) -> Result<Option<usize>> {
        let malformed =
            || Error::WrongData("the recorded stream does not consist of whole commands".to_owned());
        let Some(chunk) = self.chunks.try_next().await? else {
            return if self.begun.is_empty() { Ok(None) } else { Err(malformed()) };
        };
        let mut rest = &chunk[..];
        while let Some(length) = self.scanner.scan(rest, |_| {}).map_err(|_| malformed())? {
            let mut bytes;
            (bytes, rest) = rest.split_at(length);
            if !self.begun.is_empty() {
                self.begun.extend_from_slice(bytes);
                bytes = &self.begun;
            }
            let name = Command(bytes).word(0);
            if !NOISE.iter().any(|noise| name.eq_ignore_ascii_case(noise.as_bytes())) {
                each(Command(bytes));
            }
            self.begun.clear();
        }
        self.begun.extend_from_slice(rest);
        // The thread may also serve a gate.
        primacy_runtime::yield_now().await;
        Ok(Some(chunk.len()))
    }
}

impl FieldUse {
    fn after(self, command: Command<'_>) -> FieldUse {
        let name = command.word(0);
        let is = |wanted: &str| name.eq_ignore_ascii_case(wanted.as_bytes());
        match self {
            FieldUse::Harmless if is("HINCRBY") => FieldUse::Counted,
            FieldUse::Counted if is("HPEXPIREAT") || is("HPERSIST") => FieldUse::Lasting,
            _ if is("HSETEX") && command.words().any(|word| word.eq_ignore_ascii_case(b"FXX")) => {
                FieldUse::Lasting
            }
            _ if is("SORT") && command.0.windows(2).any(|pair| pair == b"->") => FieldUse::Lasting,
            _ => self,
        }
    }
}

impl<'a> Command<'a> {
    /// Empty if there is none.
    pub(crate) fn word(self, index: usize) -> &'a [u8] {
        self.words().nth(index).unwrap_or_default()
    }

    pub(crate) fn is(self, name: &str) -> bool {
        self.has(0, name)
    }

    fn has(self, index: usize, word: &str) -> bool {
        self.word(index).eq_ignore_ascii_case(word.as_bytes())
    }

    pub(crate) fn name(self) -> String {
        String::from_utf8_lossy(self.word(0)).to_uppercase()
    }

    /// Whether the command brings a key of a moving slot, or announces such keys.
    pub(crate) fn imports(self) -> bool {
        self.is("RESTORE-ASKING")
            || (self.moves_slots() && (!self.has(1, "SETSLOT") || self.has(3, "IMPORTING")))
    }

    /// Whether the command only changes the owner of slots. Valkey replicates such commands.
    pub(crate) fn moves_slots(self) -> bool {
        self.is("CLUSTER") && (self.has(1, "SETSLOT") || self.has(1, "SYNCSLOTS"))
    }

    /// The database of a `SELECT`.
    pub(crate) fn selects(self) -> Option<u32> {
        self.is("SELECT").then(|| str::from_utf8(self.word(1)).ok()?.parse().ok())?
    }

    /// Redis skips a field in `HPERSIST` if its time has passed meanwhile, but not in `HPEXPIREAT`.
    fn write_for_replay(self, out: &mut Vec<u8>) {
        // A plain server would count it as an error.
        if self.moves_slots() {
            return;
        }
        if self.is("CLUSTER") && self.has(1, "FLUSHSLOT") {
            return out.extend(primacy_resp::command(&[b"EVAL", FLUSH_SLOT.as_bytes(), b"0", self.word(2)]));
        }
        if self.is("HPERSIST") {
            let words = [b"HPEXPIREAT", self.word(1), FAR].into_iter().chain(self.words().skip(2));
            out.extend(primacy_resp::command(&words.collect::<Vec<_>>()));
        }
        out.extend_from_slice(self.0);
    }

    pub(crate) fn words(self) -> impl Iterator<Item = &'a [u8]> {
        let mut rest = length(self.0).unwrap_or_default().1;
        std::iter::from_fn(move || {
            let (length, body) = length(rest)?;
            rest = body.get(length..)?.get(2..)?;
            body.get(..length)
        })
    }
}

/// The number in the first line, and what follows that line.
fn length(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let end = bytes.iter().position(|byte| *byte == b'\r')?;
    Some((str::from_utf8(bytes.get(1..end)?).ok()?.parse().ok()?, bytes.get(end + 2..)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connection::cmd;
    use primacy_resp::Value;
    use primacy_testbed::{RedisOptions, RedisServer, Workdir, on_loopback};

    async fn replayed(chunks: [&[u8]; 2]) -> Result<Vec<u8>> {
        let chunks = futures::stream::iter(chunks.map(|chunk| Ok(Bytes::copy_from_slice(chunk))));
        let (mut commands, mut out) = (Commands::new(Box::pin(chunks)), Vec::new());
        while commands.replay(&mut out, &mut 0).await?.is_some() {}
        Ok(out)
    }

    #[tokio::test]
    async fn a_stream_may_be_cut_at_any_byte() {
        let (set, persist) = (cmd!["SET", "ping", "\r\n"], cmd!["hpersist", "h", "FIELDS", "1", "a"]);
        let stream = [
            cmd!["ping"],
            set.clone(),
            cmd!["PUBLISH", "c", "m"],
            cmd!["CLUSTER", "SETSLOT"],
            persist.clone(),
        ]
        .concat();
        let wanted = [set, cmd!["HPEXPIREAT", "h", FAR, "FIELDS", "1", "a"], persist].concat();
        for at in 0..stream.len() {
            assert_eq!(replayed(stream.split_at(at).into()).await.ok().as_ref(), Some(&wanted), "{at}");
        }
        assert!(replayed([&stream, b"*1\r\n"]).await.is_err());
    }

    #[tokio::test]
    async fn a_plain_server_loses_the_keys_of_a_slot_that_was_flushed() -> anyhow::Result<()> {
        let directory = Workdir::create()?;
        let running = RedisServer::start(RedisOptions::new("plain", directory.path())).await?;
        let mut server = crate::Endpoint::plain(on_loopback(running.address()).parse()?).connect().await?;
        // The slot of `foo` is 12182. An empty tag is none.
        let keys = cmd!["MSET", "foo", "1", "a{foo}{b}", "1", "{}{foo}", "1"];
        let flush = replayed([&cmd!["cluster", "flushslot", "12182"], b""]).await?;
        server.pipeline(&[keys.clone(), cmd!["SELECT", "3"], keys, flush]).await?;
        for database in ["0", "3"] {
            let left = server.pipeline(&[cmd!["SELECT", database], cmd!["KEYS", "*"]]).await?;
            assert_eq!(left[1], Value::Array(vec![Value::Bulk(b"{}{foo}".to_vec())]));
        }
        Ok(())
    }

    #[test]
    fn only_a_slot_that_arrives_is_an_import() {
        let flush = cmd!["cluster", "flushslot", "7"];
        assert!(!Command(&flush).imports() && !Command(&flush).moves_slots());
        let imports = |state| Command(&cmd!["cluster", "setslot", "7", state, "id"]).imports();
        assert_eq!(["importing", "MIGRATING", "NODE"].map(imports), [true, false, false]);
    }
}
