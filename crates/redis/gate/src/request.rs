//! A request of a client or of the gate, from its arrival until its reply has passed.

use crate::commands::{Class, Kind};
use crate::defect::Defect;
use bytes::Bytes;
use primacy_core::Moment;

#[derive(Clone)]
pub(crate) struct Request {
    pub(crate) bytes: Bytes,
    pub(crate) class: Class,
    pub(crate) part: Part,
    pub(crate) origin: Origin,
    /// When the request was first sent.
    pub(crate) sent_at: Option<Moment>,
    pub(crate) sent_last_at: Moment,
    /// The offset that a standby must have applied to answer it.
    pub(crate) mark: Option<u64>,
    /// Whether a standby failed to answer it.
    pub(crate) needs_primary: bool,
    /// Whether a probe follows it on its connection.
    pub(crate) is_probed: bool,
    /// Whether it runs a script that may report success although the fence has refused its writes.
    pub(crate) may_hide_refusal: bool,
    /// Whether the request was sent under a lease, and so before any write at a later primary.
    pub(crate) is_leased: bool,
    pub(crate) resend: Resend,
}

/// Whether a failover may send a write again that has an unknown outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resend {
    Never,
    /// The primary's stream had reached this offset before the write was sent, so the write can only lie behind it.
    Behind(u64),
    /// A failover has taken the write back. It may go to the successor of that failover, and to no later primary.
    Spent,
}

/// How much of a request its bytes are. A long request passes in pieces, and cannot be sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    Whole,
    /// No reply belongs to these bytes.
    Piece,
    /// The last piece, or a whole request that would mean something else the second time.
    Final,
}

/// Who sends a request, and what becomes of its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Client,
    /// The client sent `EXEC`, and its `WATCH` was at another server. The gate sends `DISCARD`, and answers with nil.
    Conflict,
    /// The gate asks for the role and the offset.
    Probe,
    /// The gate asks whether the primary is fenced, before or behind a script.
    FenceCheck,
    /// The gate asks what `$` stands for in the next request.
    LastEntry,
    /// The gate asks for the id of a connection that has moved.
    Identify,
    /// The reply follows the last message of a primary that was replaced.
    LastMessage,
    /// The gate restores the session. An error closes the connection.
    Restore,
    /// The gate publishes a message, so that `WAIT` counts earlier writes. No `WAIT` follows before the reply.
    Message,
    /// The gate makes `WAIT` count earlier writes where no message can. No request follows before the reply.
    EmptyWrite,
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
            may_hide_refusal: false,
            is_leased: false,
            resend: Resend::Never,
        }
    }

    /// A request of the gate.
    pub(crate) fn own(bytes: impl Into<Bytes>, origin: Origin) -> Request {
        Request::new(bytes, Class::of(Kind::Session), Part::Whole, origin)
    }

    pub(crate) fn is_of_client(&self) -> bool {
        matches!(self.origin, Origin::Client | Origin::Conflict)
    }

    /// Whether the request must not run twice.
    pub(crate) fn has_effect(&self) -> bool {
        self.class.kind.has_effect()
    }

    /// Whether the request may be sent again although it may have run.
    pub(crate) fn is_repeatable(&self) -> bool {
        let is_mistaken = Defect::RepeatsPublish.is_on() && self.class.kind == Kind::Publish;
        self.part == Part::Whole && (!self.has_effect() || is_mistaken)
    }

    /// Whether the request is a write that a successor with the stream up to `fork_bytes` cannot have.
    pub(crate) fn is_behind(&self, fork_bytes: Option<u64>) -> bool {
        matches!((self.resend, fork_bytes), (Resend::Behind(known), Some(fork)) if fork <= known)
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
