//! Cuts the bytes of a client into requests.
//!
//! A request stays as the client sent it, so the server judges what is wrong with it. Only an inline command becomes an
//! array. From the first bytes that have no clear end, everything is [`Kind::Raw`].

use crate::commands::{Class, Commands, Kind};
use bytes::Bytes;
use primacy_core::Moment;
use primacy_resp::Scanner;
use std::collections::VecDeque;

/// The longest inline command of Redis.
const INLINE_BYTES_MAX: usize = 64 << 10;

#[derive(Clone)]
pub(crate) struct Request {
    pub(crate) bytes: Bytes,
    pub(crate) class: Class,
    pub(crate) part: Part,
    pub(crate) origin: Origin,
    /// When it was sent first.
    pub(crate) sent_at: Option<Moment>,
    pub(crate) sent_last_at: Moment,
    /// The offset that a standby must have applied to answer it.
    pub(crate) mark: Option<u64>,
    /// Whether a standby failed to answer it.
    pub(crate) needs_primary: bool,
    /// Whether `ROLE` follows it on its connection.
    pub(crate) is_probed: bool,
}

/// How much of a request its bytes are. A long request passes in pieces, and cannot be sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Whole,
    /// No reply belongs to these bytes.
    Piece,
    LastPiece,
}

/// Who sends a request, and what becomes of its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Client,
    /// The client sent `EXEC`, and its `WATCH` was at another server. The gate sends `DISCARD`, and answers with nil.
    Conflict,
    /// The gate asks for the offset.
    Probe,
    /// The gate restores the session. An error closes the connection.
    Restore,
    /// The gate needs only the arrival of the reply.
    Silent,
}

impl Request {
    pub(crate) fn new(bytes: impl Into<Bytes>, class: Class, part: Part, origin: Origin) -> Request {
        let bytes = bytes.into();
        Request {
            bytes,
            class,
            part,
            origin,
            sent_at: None,
            sent_last_at: Moment::default(),
            mark: None,
            needs_primary: false,
            is_probed: false,
        }
    }

    /// A request of the gate.
    pub(crate) fn own(bytes: impl Into<Bytes>, origin: Origin) -> Request {
        Request::new(bytes, Class::of(Kind::Session), Part::Whole, origin)
    }

    pub(crate) fn is_of_client(&self) -> bool {
        matches!(self.origin, Origin::Client | Origin::Conflict)
    }

    /// The memory that it takes until its reply has passed.
    pub(crate) fn weight_bytes(&self) -> usize {
        if self.is_of_client() { self.bytes.len() + size_of::<Request>() } else { 0 }
    }

    pub(crate) fn make_raw(&mut self) {
        (self.class, self.part) = (Class::of(Kind::Raw), Part::Piece);
    }
}

/// The complete words at the beginning of an array of bulk strings.
pub(crate) fn words(request: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = request.iter().position(|byte| *byte == b'\n').map_or(&[][..], |end| &request[end + 1..]);
    std::iter::from_fn(move || {
        let text = rest.strip_prefix(b"$")?;
        let digits = text.iter().take(10).take_while(|byte| byte.is_ascii_digit());
        let (count, length) =
            digits.fold((0, 0), |(n, sum), digit| (n + 1, sum * 10 + usize::from(digit - b'0')));
        let (word, after) = text[count..].strip_prefix(b"\r\n")?.split_at_checked(length)?;
        rest = after.get(2..)?;
        Some(word)
    })
}

#[derive(Default)]
pub(crate) struct RequestReader {
    state: State,
    scanner: Scanner,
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
    LongArray,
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
                State::Array | State::LongArray => self.take_array(&mut rest, commands, to),
                State::Inline => self.take_line(&mut rest, commands, to),
                State::Raw => to.push_back(piece(std::mem::take(&mut rest), Kind::Raw, Part::Piece)),
            }
        }
        if self.state == State::Array && self.begun.len() >= kept_bytes_max {
            if commands.classify(&self.begun).is_followed() {
                self.give_up(to);
            } else {
                self.state = State::LongArray;
                to.push_back(piece(std::mem::take(&mut self.begun).into(), Kind::Write, Part::Piece));
            }
        }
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

    /// Whether bytes pass on as they come.
    pub(crate) fn is_streaming(&self) -> bool {
        matches!(self.state, State::LongArray | State::Raw)
    }

    /// False before the first request.
    pub(crate) fn is_between_requests(&self) -> bool {
        matches!(self.state, State::Between | State::Raw)
    }

    fn take_array(&mut self, rest: &mut Bytes, commands: &Commands, to: &mut VecDeque<Request>) {
        let Ok(end) = self.scanner.scan(rest, |_| ()) else { return self.give_up(to) };
        let taken = rest.split_to(end.unwrap_or(rest.len()));
        match (self.state == State::LongArray, end) {
            (true, None) => return to.push_back(piece(taken, Kind::Write, Part::Piece)),
            (false, None) => return self.begun.extend_from_slice(&taken),
            (true, Some(_)) => to.push_back(piece(taken, Kind::Write, Part::LastPiece)),
            (false, Some(_)) if self.begun.is_empty() => to.push_back(whole(taken, commands)),
            (false, Some(_)) => {
                self.begun.extend_from_slice(&taken);
                self.begun.shrink_to_fit();
                to.push_back(whole(std::mem::take(&mut self.begun).into(), commands));
            }
        }
        self.state = State::Between;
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
        (RequestReader::default(), Commands::new(&[]), VecDeque::new());
    reads.for_each(|read| reader.take(read, &commands, kept_bytes_max, &mut requests));
    reader.give_up(&mut requests);
    let mut session = crate::session::Session::default();
    for request in &requests {
        session.apply(request, crate::reply::Outcome::Done);
        crate::timeouts::shortened(&request.bytes, std::time::Duration::ZERO);
    }
    let followed = requests.iter().take_while(|request| request.class.kind != Kind::Raw);
    let replies = followed.filter(|request| request.part != Part::Piece).count();
    (requests.iter().flat_map(|request| request.bytes.iter().copied()).collect(), replies)
}
