//! What the first bytes of a reply say.

use crate::request::words;
use primacy_redis::offset_in_role;

/// How a request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Done,
    /// The reply is a nil, as that of `EXEC` after a conflict.
    Nil,
    /// The command waits for `EXEC`.
    Queued,
    Failed,
}

/// Why a server did not carry a request out that the next primary would.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The server is fenced, lacks replicas, or finds its cluster down.
    Fenced,
    /// The server is a replica.
    Demoted,
    /// The server is a replica, and names its primary. A client that follows would never come back to the gate.
    Redirect,
}

/// What the reply to the gate's `ROLE` or `HELLO` says.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProbeAnswer {
    /// The stream of a primary ends here.
    Offset(u64),
    Replica,
    /// The user may not ask.
    Forbidden,
    Other,
}

impl ProbeAnswer {
    pub(crate) fn of(reply: &[u8]) -> ProbeAnswer {
        if let Some(offset) = offset_in_role(reply) {
            ProbeAnswer::Offset(offset)
        } else if reply.starts_with(b"-NOPERM") || reply.starts_with(b"-ERR") {
            ProbeAnswer::Forbidden
        } else if reply.starts_with(b"*5\r\n") || find(reply, b"\r\nrole\r\n$7\r\nreplica\r\n").is_some() {
            ProbeAnswer::Replica
        } else {
            ProbeAnswer::Other
        }
    }
}

pub(crate) fn outcome(reply: &[u8], is_in_transaction: bool) -> Outcome {
    match reply {
        [b'-' | b'!', ..] => Outcome::Failed,
        b"*-1\r\n" | b"_\r\n" => Outcome::Nil,
        b"+QUEUED\r\n" if is_in_transaction => Outcome::Queued,
        _ => Outcome::Done,
    }
}

/// The refusal in a reply whose words are the server's own.
pub(crate) fn refusal(reply: &[u8]) -> Option<Refusal> {
    let error = reply.strip_prefix(b"-")?;
    let error = error.strip_prefix(b"EXECABORT Transaction discarded because of: ").unwrap_or(error);
    if error.starts_with(b"NOREPLICAS ") || error.starts_with(b"CLUSTERDOWN The cluster is down") {
        Some(Refusal::Fenced)
    } else if error.starts_with(b"READONLY ") || error.starts_with(b"UNBLOCKED force unblock") {
        Some(Refusal::Demoted)
    } else {
        is_redirect(error).then_some(Refusal::Redirect)
    }
}

/// `REDIRECT HOST:PORT`, which Valkey sends after `CLIENT CAPA redirect`.
fn is_redirect(error: &[u8]) -> bool {
    let address = error.strip_prefix(b"REDIRECT ").and_then(|address| str::from_utf8(address).ok());
    let address = address.and_then(|address| address.trim_end().rsplit_once(':'));
    address.is_some_and(|(host, port)| !host.contains(' ') && port.parse::<u16>().is_ok())
}

/// Whether a server sends this error of its own instead of running a request, and the error shows no data.
///
/// `ASK` shows that a key has left. If that is lost in a failover, the old value hides what the client writes at the receiver.
pub(crate) fn is_early_error(reply: &[u8]) -> bool {
    ["-BUSY ", "-NOAUTH ", "-NOPERM ", "-EXECABORT ", "-ERR wrong number of arguments"]
        .iter()
        .chain(&["-MOVED ", "-CROSSSLOT ", "-TRYAGAIN ", "-CLUSTERDOWN "])
        .any(|error| reply.starts_with(error.as_bytes()))
}

pub(crate) fn integer(reply: &[u8]) -> Option<u64> {
    crate::handles::number(reply.strip_prefix(b":")?.trim_ascii_end())
}

/// Whether no request asked for this frame.
pub(crate) fn is_push(frame: &[u8], is_subscribed_in_resp2: bool) -> bool {
    let starts_with = |test: fn(&[u8]) -> bool| words(frame).next().is_some_and(test);
    match frame.first() {
        Some(b'>') => !starts_with(|word| word.ends_with(b"subscribe")),
        Some(b'*') => is_subscribed_in_resp2 && starts_with(|word| word.ends_with(b"message")),
        _ => false,
    }
}

pub(crate) fn find(bytes: &[u8], text: &[u8]) -> Option<usize> {
    bytes.windows(text.len()).position(|window| window == text)
}
