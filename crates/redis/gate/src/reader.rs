//! Cuts the bytes of a client into requests.
//!
//! A request stays as the client sent it, so the server judges what is wrong with it. Only an inline command becomes an
//! array. From the first byte that a server may read in another way, everything is [`Kind::Raw`].

use crate::commands::{Class, Commands, Kind};
use crate::request::{Origin, Part, Request};
use bytes::Bytes;
use std::collections::VecDeque;

/// The longest inline command of Redis.
const INLINE_BYTES_MAX: usize = 64 << 10;

/// How large a request says that it is.
#[derive(Clone, Copy, Default)]
pub(crate) struct Size {
    words: u64,
    word_bytes_max: u64,
}

impl Size {
    /// What Redis takes by default, with any configuration, and before a login.
    const USUAL_MAX: Size = Size { words: i32::MAX as u64, word_bytes_max: 512 << 20 };
    pub(crate) const CERTAIN_MAX: Size = Size { words: 1 << 20, word_bytes_max: 1 << 20 };
    pub(crate) const BEFORE_LOGIN_MAX: Size = Size { words: 10, word_bytes_max: 16 << 10 };

    fn exceeds(self, limit: Size) -> bool {
        self.words > limit.words || self.word_bytes_max > limit.word_bytes_max
    }
}

#[derive(Default)]
pub(crate) struct RequestReader {
    state: State,
    array: Array,
    /// The beginning of a request that continues in the next read.
    begun: Vec<u8>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum State {
    /// The client has sent nothing yet.
    #[default]
    New,
    Between,
    Array,
    /// The request is too long to be collected, and passes on in pieces of this kind.
    LongArray(Kind),
    Inline,
    Raw,
}

impl RequestReader {
    /// Appends the requests that `read` completes. One that grows to `kept_bytes_max` goes on in pieces.
    pub(crate) fn take(
        &mut self,
        read: &[u8],
        commands: &Commands,
        kept_bytes_max: usize,
        to: &mut VecDeque<Request>,
    ) {
        let mut rest = Bytes::copy_from_slice(read);
        while let Some(first) = rest.first() {
            match self.state {
                State::New | State::Between => {
                    self.state = if *first == b'*' { State::Array } else { State::Inline };
                }
                State::Array | State::LongArray(_) => self.take_array(&mut rest, commands, to),
                State::Inline => self.take_line(&mut rest, commands, to),
                State::Raw => to.push_back(piece(std::mem::take(&mut rest), Kind::Raw, Part::Piece)),
            }
            if to.back().is_some_and(|last| last.class.kind == Kind::Raw) {
                self.state = State::Raw;
            }
        }
        if self.state == State::Array && self.begun.len() >= kept_bytes_max {
            self.pass_begun(commands, to);
        }
    }

    /// Passes the array that has begun on in pieces.
    pub(crate) fn pass_begun(&mut self, commands: &Commands, to: &mut VecDeque<Request>) {
        let class = commands.classify(&self.begun);
        if class.is_followed() {
            return self.give_up(to);
        }
        // A read in pieces cannot be sent again, and a replica would answer it.
        let kind = if matches!(class.kind, Kind::Write | Kind::External) { class.kind } else { Kind::Script };
        self.state = State::LongArray(kind);
        to.push_back(piece(std::mem::take(&mut self.begun).into(), kind, Part::Piece));
    }

    /// Frames nothing more.
    pub(crate) fn give_up(&mut self, to: &mut VecDeque<Request>) {
        self.state = State::Raw;
        if !self.begun.is_empty() {
            to.push_back(piece(std::mem::take(&mut self.begun).into(), Kind::Raw, Part::Piece));
        }
    }

    pub(crate) fn begun_bytes(&self) -> usize {
        self.begun.len()
    }

    /// Whether the reader keeps the beginning of an array that is larger than `limit`.
    pub(crate) fn has_begun_above(&self, limit: Size) -> bool {
        self.state == State::Array && self.array.size.exceeds(limit)
    }

    /// Whether the last bytes were the number of words of an array, or the length of its longest word.
    pub(crate) fn is_behind_length(&self) -> bool {
        let Array { size, words_left, expects } = self.array;
        matches!(expects, Expected::Type if words_left == size.words)
            || matches!(expects, Expected::Bytes(count) if count as u64 == size.word_bytes_max + 2)
    }

    /// Whether bytes pass on as they come.
    pub(crate) fn is_streaming(&self) -> bool {
        matches!(self.state, State::LongArray(_) | State::Raw)
    }

    /// False before the first request.
    pub(crate) fn is_between_requests(&self) -> bool {
        matches!(self.state, State::Between | State::Raw)
    }

    fn take_array(&mut self, rest: &mut Bytes, commands: &Commands, to: &mut VecDeque<Request>) {
        let Ok(end) = self.array.scan(rest) else { return self.give_up(to) };
        let taken = rest.split_to(end.unwrap_or(rest.len()));
        match (self.state, end) {
            (State::LongArray(kind), None) => return to.push_back(piece(taken, kind, Part::Piece)),
            (State::LongArray(kind), Some(_)) => to.push_back(piece(taken, kind, Part::Final)),
            (_, None) => return self.begun.extend_from_slice(&taken),
            (_, Some(_)) if self.begun.is_empty() => to.push_back(whole(taken, commands)),
            (_, Some(_)) => {
                self.begun.extend_from_slice(&taken);
                self.begun.shrink_to_fit();
                to.push_back(whole(std::mem::take(&mut self.begun).into(), commands));
            }
        }
        (self.state, self.array) = (State::Between, Array::default());
    }

    fn take_line(&mut self, rest: &mut Bytes, commands: &Commands, to: &mut VecDeque<Request>) {
        let end = rest.iter().position(|byte| *byte == b'\n');
        let taken = rest.split_to(end.map_or(rest.len(), |end| end + 1));
        self.begun.extend_from_slice(&taken);
        // The server has its own rules for quotes and control characters.
        let is_plain = |byte: &u8| b"\t\r\n".contains(byte) || (*byte >= b' ' && !b"\"'".contains(byte));
        if !taken.iter().all(is_plain) || self.begun.len() > INLINE_BYTES_MAX {
            return self.give_up(to);
        }
        if end.is_some() {
            let line = std::mem::take(&mut self.begun);
            let words: Vec<&[u8]> =
                line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).collect();
            to.extend((!words.is_empty()).then(|| whole(primacy_resp::command(&words).into(), commands)));
            self.state = State::Between;
        }
    }
}

/// Follows an array of bulk strings, as strictly as a server.
#[derive(Default)]
struct Array {
    size: Size,
    /// 0 in the first line.
    words_left: u64,
    expects: Expected,
}

#[derive(Clone, Copy, Default)]
enum Expected {
    #[default]
    Type,
    FirstDigit,
    /// Each with the number so far.
    Digit(u64),
    LineFeed(u64),
    Bytes(usize),
}

struct Malformed;

impl Array {
    /// How many of these bytes complete it; none if it continues behind them.
    fn scan(&mut self, input: &[u8]) -> Result<Option<usize>, Malformed> {
        let mut at = 0;
        while let Some(&byte) = input.get(at) {
            let (available, is_first_line) = (input.len() - at, self.words_left == 0);
            if let Expected::Bytes(count) = self.expects {
                // Valkey closes a connection for another end of a word, and others may share that connection.
                let is_wrong =
                    |back, end| count >= back && input.get(at + count - back).is_some_and(|it| *it != end);
                if is_wrong(2, b'\r') || is_wrong(1, b'\n') {
                    return Err(Malformed);
                }
            }
            at += 1;
            self.expects = match (self.expects, byte) {
                (Expected::Type, _) if is_first_line || byte == b'$' => Expected::FirstDigit,
                (Expected::FirstDigit, b'0'..=b'9') => Expected::Digit(u64::from(byte - b'0')),
                (Expected::Digit(number @ 1..0xffff_ffff), b'0'..=b'9') => {
                    Expected::Digit(number * 10 + u64::from(byte - b'0'))
                }
                (Expected::Digit(number), b'\r') => Expected::LineFeed(number),
                (Expected::LineFeed(number), b'\n') => self.end_line(number)?,
                (Expected::Bytes(count), _) if count > available => {
                    at = input.len();
                    Expected::Bytes(count - available)
                }
                (Expected::Bytes(count), _) if self.words_left == 1 => return Ok(Some(at - 1 + count)),
                (Expected::Bytes(count), _) => {
                    (at, self.words_left) = (at - 1 + count, self.words_left - 1);
                    Expected::Type
                }
                (Expected::Type | Expected::FirstDigit | Expected::Digit(_) | Expected::LineFeed(_), _) => {
                    return Err(Malformed);
                }
            };
        }
        Ok(None)
    }

    fn end_line(&mut self, number: u64) -> Result<Expected, Malformed> {
        let next = if self.words_left == 0 {
            (self.size.words, self.words_left) = (number, number);
            Expected::Type
        } else {
            self.size.word_bytes_max = self.size.word_bytes_max.max(number);
            Expected::Bytes(number as usize + 2)
        };
        if self.words_left == 0 || self.size.exceeds(Size::USUAL_MAX) { Err(Malformed) } else { Ok(next) }
    }
}

fn whole(bytes: Bytes, commands: &Commands) -> Request {
    let class = commands.classify(&bytes);
    Request::new(bytes, class, Part::Whole, Origin::Client)
}

fn piece(bytes: Bytes, kind: Kind, part: Part) -> Request {
    Request::new(bytes, Class::of(kind), part, Origin::Client)
}

/// The bytes that a gate passes on for these reads of a client, and the number of replies that it expects up to the
/// first request that it cannot follow. For fuzzing.
pub fn frame_requests<'a>(reads: impl Iterator<Item = &'a [u8]>, kept_bytes_max: usize) -> (Vec<u8>, usize) {
    let (mut reader, commands, mut requests) =
        (RequestReader::default(), Commands::new(&[], &[]), VecDeque::new());
    reads.for_each(|read| reader.take(read, &commands, kept_bytes_max, &mut requests));
    reader.give_up(&mut requests);
    let mut session = crate::session::Session::default();
    for request in &requests {
        session.apply(request, crate::reply::Outcome::Done);
        crate::blocking::shortened(&request.bytes, std::time::Duration::ZERO);
        crate::blocking::with_last_entries(&request.bytes, &[Some(Vec::new())]);
        let translator =
            crate::handles::Translator { epoch: None, aliases: &parking_lot::Mutex::default(), shard: None };
        request.class.handle.and_then(|handle| translator.request(handle, &request.bytes));
    }
    let followed = requests.iter().take_while(|request| request.class.kind != Kind::Raw);
    let replies = followed.filter(|request| request.part != Part::Piece).count();
    (requests.iter().flat_map(|request| request.bytes.iter().copied()).collect(), replies)
}
