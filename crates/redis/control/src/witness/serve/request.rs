//! Parses what a replica sends before the stream: short commands, as arrays or as lines.

use bytes::{Buf, BytesMut};
use primacy_resp::{Decoder, Error, Limits};

/// The largest command, with its arguments.
pub(super) const BYTES_MAX: usize = 4 * 1024;
pub(super) const LIMITS: Limits = Limits {
    is_lenient: true,
    items_max: 16,
    bulk_bytes_max: BYTES_MAX,
    frame_bytes_max: BYTES_MAX,
    ..Limits::REPLIES
};

/// Takes the next command from `buffer`; none while it is incomplete. An empty line is a command without
/// words.
pub(super) fn take(decoder: &mut Decoder, buffer: &mut BytesMut) -> Result<Option<Vec<String>>, Error> {
    let mut rest = &buffer[..];
    let words = decoder.command(&mut rest)?;
    buffer.advance(buffer.len() - rest.len());
    Ok(words.map(|words| words.iter().map(|word| String::from_utf8_lossy(word).into_owned()).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    type Taken = Result<Option<Vec<String>>, Error>;

    fn all(text: &[u8]) -> (Vec<Vec<String>>, Taken) {
        let (mut decoder, mut buffer) = (Decoder::new(&LIMITS), BytesMut::from(text));
        let mut commands = Vec::new();
        loop {
            match take(&mut decoder, &mut buffer) {
                Ok(Some(words)) => commands.push(words),
                end => return (commands, end),
            }
        }
    }

    #[test]
    fn arrays_and_lines_are_commands() {
        let (commands, end) = all(b"*1\r\n$4\r\nPING\r\n\nPSYNC a 7\r\n*2\r\n$8\r\nREPLCONF\r\n$3\r\nA");
        assert_eq!(commands, [vec!["PING"], vec![], vec!["PSYNC", "a", "7"]]);
        assert_eq!(end, Ok(None));
    }

    #[test]
    fn malformed_and_endless_commands_are_garbage() {
        assert_eq!(all(b"*99\r\n").1, Err(Error::AggregateLength));
        assert_eq!(all(b"*-1\r\n").1, Err(Error::AggregateLength));
        assert_eq!(all(b"*1\r\n$99999999999\r\n").1, Err(Error::BulkLength));
        assert_eq!(all(b"*1\r\n+OK\r\n").1, Err(Error::ExpectedBulk));
        assert_eq!(all(&[b'x'; BYTES_MAX + 1]).1, Err(Error::TooLong));
    }
}
