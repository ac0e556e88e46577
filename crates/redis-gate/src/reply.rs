//! What the first bytes of a reply say.

use crate::commands::Kind;
use crate::request::words;
use primacy_resp::{Decoder, Limits, Protocol, Value};

const READ_ONLY: &[u8] = b"READONLY You can't write against a read only replica";
const NO_REPLICAS: &[u8] = b"NOREPLICAS Not enough good replicas to write";

/// How a request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Done,
    /// With a nil, as `EXEC` after a conflict.
    Nil,
    /// It waits for `EXEC`.
    Queued,
    Failed,
}

/// Why a server did not carry a request out that the next primary would.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// It is fenced, or lacks replicas.
    Fenced,
    /// It is a replica.
    Demoted,
    /// It is a replica, and names its primary. A client that follows would never come back to the gate.
    Redirect,
}

pub(crate) fn outcome(reply: &[u8], is_in_transaction: bool) -> Outcome {
    match reply {
        [b'-' | b'!', ..] => Outcome::Failed,
        b"*-1\r\n" | b"_\r\n" => Outcome::Nil,
        b"+QUEUED\r\n" if is_in_transaction => Outcome::Queued,
        _ => Outcome::Done,
    }
}

/// The refusal in the reply to a request of this kind. Only the server's own words count: a script may return any error.
pub(crate) fn refusal(reply: &[u8], kind: Kind) -> Option<Refusal> {
    of_error(reply.strip_prefix(b"-")?, kind)
}

/// The refusal of a script in the reply to `EXEC`. The server is the same for all of a transaction, so none has written.
pub(crate) fn refusal_in_transaction(mut reply: &[u8]) -> Option<Refusal> {
    const LIMITS: Limits = Limits { protocol: Protocol::Resp3, ..Limits::REPLIES };
    if !contains(reply, READ_ONLY) && !contains(reply, NO_REPLICAS) {
        return None;
    }
    let Ok(Some(Value::Array(replies))) = Decoder::new(&LIMITS).value(&mut reply) else { return None };
    replies
        .iter()
        .find_map(|reply| if let Value::Error(error) = reply { of_error(error, Kind::Script) } else { None })
}

fn of_error(error: &[u8], kind: Kind) -> Option<Refusal> {
    let error = error.strip_prefix(b"EXECABORT Transaction discarded because of: ").unwrap_or(error);
    // Redis 6 puts its own words before the error of a script.
    let is_wrapped = kind == Kind::Script && error.starts_with(b"ERR Error running script");
    let says = |text: &[u8]| error.starts_with(text) || (is_wrapped && contains(error, text));
    if says(NO_REPLICAS) {
        Some(Refusal::Fenced)
    } else if says(READ_ONLY) || says(b"READONLY Can not run script") || says(b"UNBLOCKED force unblock") {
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

/// Whether this is an error that a server sends instead of running a request of this kind.
pub(crate) fn is_early_error(reply: &[u8], kind: Kind) -> bool {
    const OF_ALL: [&str; 5] =
        ["-BUSY Redis is busy", "-BUSY Valkey is busy", "-NOAUTH ", "-NOSCRIPT ", "-EXECABORT "];
    // A script passes these on from a command, and may have written before.
    const OF_COMMANDS: [&str; 3] = ["-NOPERM ", "-ERR unknown command", "-ERR wrong number of arguments"];
    let mut errors = OF_ALL.iter().chain(OF_COMMANDS.iter().filter(|_| kind != Kind::Script));
    errors.any(|error| reply.starts_with(error.as_bytes()))
}

/// Whether this is `NOREPLICAS` without the place in a script at which it arose.
pub(crate) fn is_bare_refusal(reply: &[u8]) -> bool {
    reply.strip_prefix(b"-").and_then(|error| error.strip_prefix(NO_REPLICAS)) == Some(b".\r\n")
}

/// Whether this is a replica's answer to `ROLE` or `HELLO`.
pub(crate) fn shows_replica(reply: &[u8]) -> bool {
    reply.starts_with(b"*5\r\n") || contains(reply, b"\r\nrole\r\n$7\r\nreplica\r\n")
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

fn contains(bytes: &[u8], text: &[u8]) -> bool {
    bytes.windows(text.len()).any(|window| window == text)
}
