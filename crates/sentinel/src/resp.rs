//! Requests and replies in RESP2 and RESP3.

use redis_protocol::resp2::types::{OwnedFrame as Two, RangeFrame, Resp2Frame};
use redis_protocol::resp3::types::{OwnedFrame as Three, Resp3Frame};
use redis_protocol::{resp2, resp3};
use std::borrow::Cow;

/// The longest request.
pub(crate) const REQUEST_BYTES_MAX: usize = 16 << 10;

/// An answer, or a message for a subscriber.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reply {
    Status(Cow<'static, str>),
    Error(String),
    Text(String),
    Number(i64),
    Nil,
    /// A missing list. Only a whole reply differs from `Nil`, and only in RESP2.
    NilList,
    List(Vec<Reply>),
    /// A list of keys and values in RESP2.
    Map(Vec<(&'static str, Reply)>),
    /// A list in RESP2.
    Push(Vec<Reply>),
}

impl Reply {
    pub(crate) const OK: Reply = Reply::Status(Cow::Borrowed("OK"));

    pub(crate) fn text(text: impl Into<String>) -> Reply {
        Reply::Text(text.into())
    }

    pub(crate) fn count(count: usize) -> Reply {
        Reply::Number(i64::try_from(count).unwrap_or(i64::MAX))
    }

    /// An error may quote the client, and a line break would end it early.
    pub(crate) fn error(text: &str) -> Reply {
        Reply::Error(text.replace(['\r', '\n'], " "))
    }

    pub(crate) fn syntax_error() -> Reply {
        Reply::error("ERR syntax error")
    }

    pub(crate) fn unknown_subcommand(command: &str, subcommand: &str) -> Reply {
        Reply::error(&format!(
            "ERR unknown subcommand or wrong number of arguments for '{subcommand:.40}'. Try {command} HELP."
        ))
    }

    pub(crate) fn texts<T: Into<String>>(texts: impl IntoIterator<Item = T>) -> Reply {
        Reply::List(texts.into_iter().map(Reply::text).collect())
    }

    pub(crate) fn write(self, is_resp3: bool, out: &mut Vec<u8>) {
        if !is_resp3 && self == Reply::NilList {
            return out.extend(b"*-1\r\n");
        }
        let at = out.len();
        let written = if is_resp3 {
            let frame = self.three();
            out.resize(at + frame.encode_len(false), 0);
            resp3::encode::complete::encode(&mut out[at..], &frame, false)
        } else {
            let frame = self.two();
            out.resize(at + frame.encode_len(false), 0);
            resp2::encode::encode(&mut out[at..], &frame, false)
        };
        // It fails only for lack of room.
        out.truncate(at + written.unwrap_or(0));
    }

    fn two(self) -> Two {
        match self {
            Reply::Status(text) => Two::SimpleString(text.as_bytes().into()),
            Reply::Error(text) => Two::Error(text),
            Reply::Text(text) => Two::BulkString(text.into()),
            Reply::Number(number) => Two::Integer(number),
            Reply::Nil | Reply::NilList => Two::Null,
            Reply::List(items) | Reply::Push(items) => {
                Two::Array(items.into_iter().map(Reply::two).collect())
            }
            Reply::Map(pairs) => Two::Array(
                pairs.into_iter().flat_map(|(key, value)| [Reply::text(key).two(), value.two()]).collect(),
            ),
        }
    }

    fn three(self) -> Three {
        let (attributes, all) = (None, |items: Vec<Reply>| items.into_iter().map(Reply::three).collect());
        match self {
            Reply::Status(text) => Three::SimpleString { data: text.as_bytes().into(), attributes },
            Reply::Error(data) => Three::SimpleError { data, attributes },
            Reply::Text(text) => Three::BlobString { data: text.into(), attributes },
            Reply::Number(data) => Three::Number { data, attributes },
            Reply::Nil | Reply::NilList => Three::Null,
            Reply::List(items) => Three::Array { data: all(items), attributes },
            Reply::Push(items) => Three::Push { data: all(items), attributes },
            Reply::Map(pairs) => {
                let data =
                    pairs.into_iter().map(|(key, value)| (Reply::text(key).three(), value.three())).collect();
                Three::Map { data, attributes }
            }
        }
    }
}

/// The words of the first request, and its length. None while it is incomplete.
pub(crate) fn request(bytes: &[u8]) -> Result<Option<(Vec<String>, usize)>, &'static str> {
    let within = &bytes[..bytes.len().min(REQUEST_BYTES_MAX)];
    match words(within)? {
        None if within.len() == REQUEST_BYTES_MAX => Err("a request has at most 16 KiB"),
        request => Ok(request),
    }
}

/// The library gets one word at a time, so that no request can nest.
fn words(bytes: &[u8]) -> Result<Option<(Vec<String>, usize)>, &'static str> {
    let Some(end) = bytes.iter().position(|byte| *byte == b'\n') else { return Ok(None) };
    let (line, mut at) = (String::from_utf8_lossy(&bytes[..end]), end + 1);
    let Some(count) = line.strip_prefix('*') else {
        return Ok(Some((line.split_whitespace().map(str::to_owned).collect(), at)));
    };
    let mut words = Vec::new();
    for _ in 0..count.trim_end().parse::<u16>().map_err(|_| "invalid multibulk length")? {
        match bytes.get(at) {
            None => return Ok(None),
            Some(b'$') => {}
            Some(_) => return Err("expected '$'"),
        }
        // The library adds to the length, which must not overflow.
        if bytes[at + 1..]
            .iter()
            .take_while(|byte| byte.is_ascii_digit() || b"+-".contains(byte))
            .nth(5)
            .is_some()
        {
            return Err("invalid bulk length");
        }
        match resp2::decode::decode_range(&bytes[at..]) {
            Ok(None) => return Ok(None),
            Ok(Some((RangeFrame::BulkString((from, to)), length))) => {
                words.push(String::from_utf8_lossy(&bytes[at + from..at + to]).into_owned());
                at += length;
            }
            Ok(Some(_)) | Err(_) => return Err("invalid bulk length"),
        }
    }
    Ok(Some((words, at)))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use proptest::prelude::*;

    fn written(reply: Reply, is_resp3: bool) -> String {
        let mut out = Vec::new();
        reply.write(is_resp3, &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn a_reply_has_the_form_of_its_protocol() {
        let map = || Reply::Map(vec![("b", Reply::Nil), ("a", Reply::Push(vec![Reply::error("x\r\ny")]))]);
        assert_eq!(written(map(), false), "*4\r\n$1\r\nb\r\n$-1\r\n$1\r\na\r\n*1\r\n-x  y\r\n");
        assert_eq!(written(map(), true), "%2\r\n$1\r\nb\r\n_\r\n$1\r\na\r\n>1\r\n-x  y\r\n");
    }

    #[test]
    fn what_is_nested_or_too_long_is_refused() {
        for bytes in [
            "*1\r\n*1\r\n",
            "*1000000\r\n",
            "*1\r\n$1000000000",
            "*1\r\n$-2\r\n",
            &"x".repeat(REQUEST_BYTES_MAX),
        ] {
            assert!(request(bytes.as_bytes()).is_err(), "{bytes:?}");
        }
    }

    proptest! {
        #[test]
        fn a_request_is_read_when_its_last_byte_has_come(words in prop::collection::vec("(?s).{0,9}", 0..5)) {
            let bytes = written(Reply::texts(&words), false).into_bytes();
            for end in 0..bytes.len() {
                prop_assert_eq!(request(&bytes[..end]), Ok(None));
            }
            prop_assert_eq!(request(&bytes.repeat(2)), Ok(Some((words, bytes.len()))));
        }
    }
}
