//! Follows the commands, transactions and databases of a replication stream.
//!
//! A value may have 512 MB, and a transaction any size. So only the first bytes of each word are kept, and the stream
//! may be cut anywhere.

/// Enough for the name of any command, and to recognise a key in a list.
const WORD_BYTES: usize = 100;

/// The bytes are no replication stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the replication stream has bytes that are no command")]
pub struct Malformed;

/// A command of the stream.
#[derive(Clone, Debug, Default)]
pub(crate) struct Command {
    /// The beginnings of its first words. The name is in capitals.
    pub(crate) words: [Vec<u8>; 3],
    pub(crate) word_count: u64,
    pub(crate) database: Option<u32>,
    /// The offset before the command, or before its `MULTI`.
    pub(crate) before: u64,
}

/// Hears what [`Commands`] reads.
pub(crate) trait Visitor {
    /// The beginning of an argument. The first one has the index 1.
    fn argument(&mut self, _name: &[u8], _index: u64, _bytes: &[u8]) {}
    /// A whole command that changes data.
    fn write(&mut self, command: &Command);
}

struct WriteCount(u64);

impl Visitor for WriteCount {
    fn write(&mut self, _: &Command) {
        self.0 += 1;
    }
}

/// The place in a stream.
#[derive(Clone, Debug)]
pub struct Commands {
    offset_bytes: u64,
    expected: Expected,
    command: Command,
    word_index: u64,
    word: Vec<u8>,
    word_bytes_max: usize,
    is_in_transaction: bool,
    database_at_boundary: Option<u32>,
}

#[derive(Clone, Copy, Debug)]
enum Expected {
    /// `*` or `$`.
    Type(u8),
    Digits(u8, u64),
    LineFeed(u8, u64),
    /// The rest of a word, with its line break.
    Bytes(u64),
}

impl Commands {
    /// Begins between two transactions.
    pub fn new(offset_bytes: u64, database: Option<u32>) -> Commands {
        Commands {
            offset_bytes,
            expected: Expected::Type(b'*'),
            command: Command { database, before: offset_bytes, ..Command::default() },
            word_index: 0,
            word: Vec::new(),
            word_bytes_max: WORD_BYTES,
            is_in_transaction: false,
            database_at_boundary: database,
        }
    }

    pub(crate) fn keeping(self, word_bytes: usize) -> Commands {
        Commands { word_bytes_max: word_bytes.max(WORD_BYTES), ..self }
    }

    /// The offset of the last byte that was read.
    pub fn offset_bytes(&self) -> u64 {
        self.offset_bytes
    }

    /// The last offset between two transactions, and the database that is selected there.
    pub fn boundary(&self) -> (u64, Option<u32>) {
        (self.command.before, self.database_at_boundary)
    }

    /// Reads the next bytes, and returns how many writes end in them. The stream cannot continue after an error.
    pub fn read(&mut self, bytes: &[u8]) -> Result<u64, Malformed> {
        let mut writes = WriteCount(0);
        self.visit(bytes, &mut writes).map(|()| writes.0)
    }

    pub(crate) fn visit(&mut self, mut bytes: &[u8], visitor: &mut dyn Visitor) -> Result<(), Malformed> {
        while let Some(&byte) = bytes.first() {
            let length =
                if let Expected::Bytes(left) = self.expected { bytes.len().min(left as usize) } else { 1 };
            let taken;
            (taken, bytes) = bytes.split_at(length);
            self.offset_bytes += length as u64;
            self.expected = match (self.expected, byte) {
                (Expected::Type(kind), _) if byte == kind => Expected::Digits(kind, 0),
                (Expected::Digits(kind, number @ ..0xffff_ffff_ffff), b'0'..=b'9') => {
                    Expected::Digits(kind, number * 10 + u64::from(byte - b'0'))
                }
                (Expected::Digits(kind, number), b'\r') => Expected::LineFeed(kind, number),
                (Expected::LineFeed(b'*', count @ 1..), b'\n') => {
                    (self.command.word_count, self.word_index) = (count, 0);
                    self.command.words.iter_mut().for_each(Vec::clear);
                    Expected::Type(b'$')
                }
                (Expected::LineFeed(b'$', length), b'\n') => Expected::Bytes(length + 2),
                (Expected::Bytes(left), _) => {
                    let kept = length
                        .min(left.saturating_sub(2) as usize)
                        .min(self.word_bytes_max - self.word.len());
                    self.word.extend_from_slice(&taken[..kept]);
                    match left - length as u64 {
                        0 if taken.ends_with(b"\n") => self.end_word(visitor)?,
                        0 => return Err(Malformed),
                        left => Expected::Bytes(left),
                    }
                }
                (Expected::Type(_) | Expected::Digits(..) | Expected::LineFeed(..), _) => {
                    return Err(Malformed);
                }
            };
        }
        Ok(())
    }

    fn end_word(&mut self, visitor: &mut dyn Visitor) -> Result<Expected, Malformed> {
        let command = &mut self.command;
        match self.word_index {
            0 => self.word.make_ascii_uppercase(),
            index => visitor.argument(&command.words[0], index, &self.word),
        }
        if let Some(kept) = command.words.get_mut(self.word_index as usize) {
            std::mem::swap(kept, &mut self.word);
        }
        self.word.clear();
        self.word_index += 1;
        if self.word_index < command.word_count {
            return Ok(Expected::Type(b'$'));
        }
        match &command.words[0][..] {
            b"MULTI" => self.is_in_transaction = true,
            b"EXEC" => self.is_in_transaction = false,
            b"SELECT" => {
                let number = str::from_utf8(&command.words[1]).ok().and_then(|text| text.parse().ok());
                command.database = Some(number.ok_or(Malformed)?);
            }
            name if changes_data(name) => visitor.write(command),
            _ => {}
        }
        if !self.is_in_transaction {
            (command.before, self.database_at_boundary) = (self.offset_bytes, command.database);
        }
        Ok(Expected::Type(b'*'))
    }
}

pub(crate) fn changes_data(name: &[u8]) -> bool {
    !matches!(name, b"PING" | b"REPLCONF" | b"PUBLISH" | b"SPUBLISH" | b"SELECT" | b"MULTI" | b"EXEC")
}
