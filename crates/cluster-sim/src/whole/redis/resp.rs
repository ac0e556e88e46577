//! The Redis protocol, as far as replicas, nodes and clients use it: commands in, replies out.

use bytes::{Buf, Bytes, BytesMut};
use std::fmt::{Display, Write};

/// A reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    /// `+OK`.
    Ok,
    /// A status line.
    Line(&'static str),
    /// An error line with its code.
    Error(String),
    /// A number.
    Int(u64),
    /// A bulk string.
    Bulk(Bytes),
    /// A null bulk string.
    Nil,
    /// An array.
    Array(Vec<Reply>),
}

impl Reply {
    pub(super) fn text(text: impl Into<String>) -> Reply {
        Reply::Bulk(Bytes::from(text.into()))
    }

    pub(super) fn error(line: impl Into<String>) -> Reply {
        Reply::Error(line.into())
    }

    pub(super) fn write(&self, to: &mut BytesMut) {
        match self {
            Reply::Ok => to.extend_from_slice(b"+OK\r\n"),
            Reply::Line(line) => to.extend_from_slice(format!("+{line}\r\n").as_bytes()),
            Reply::Error(line) => to.extend_from_slice(format!("-{line}\r\n").as_bytes()),
            Reply::Int(n) => number_line(':', n, to),
            Reply::Bulk(bytes) => {
                number_line('$', bytes.len(), to);
                to.extend_from_slice(bytes);
                to.extend_from_slice(b"\r\n");
            }
            Reply::Nil => to.extend_from_slice(b"$-1\r\n"),
            Reply::Array(items) => {
                number_line('*', items.len(), to);
                for item in items {
                    item.write(to);
                }
            }
        }
    }
}

fn number_line(kind: char, number: impl Display, to: &mut BytesMut) {
    // The buffer grows as needed, so this cannot fail.
    let _ = write!(to, "{kind}{number}\r\n");
}

/// A command in the format of the protocol.
pub(crate) fn command(words: &[&[u8]]) -> Bytes {
    let mut bytes = BytesMut::new();
    Reply::Array(words.iter().map(|word| Reply::Bulk(Bytes::copy_from_slice(word))).collect())
        .write(&mut bytes);
    bytes.freeze()
}

/// The next complete command: its words and its original bytes.
pub(super) fn take_command(input: &mut BytesMut) -> Option<(Vec<Bytes>, Bytes)> {
    let mut at = 0;
    let count = number(input, &mut at, b'*')?;
    let mut places = Vec::with_capacity(count);
    for _ in 0..count {
        let length = number(input, &mut at, b'$')?;
        places.push(at..at + length);
        at += length + 2;
    }
    if input.len() < at {
        return None;
    }
    let whole = input.split_to(at).freeze();
    Some((places.into_iter().map(|place| whole.slice(place)).collect(), whole))
}

fn number(input: &[u8], at: &mut usize, kind: u8) -> Option<usize> {
    let rest = input.get(*at..)?;
    let end = rest.iter().position(|byte| *byte == b'\n')?;
    let line = std::str::from_utf8(&rest[..end]).ok()?.trim_end();
    *at += end + 1;
    line.strip_prefix(char::from(kind))?.parse().ok()
}

/// The next line that is not empty, without its line break.
pub(super) fn take_line(input: &mut BytesMut) -> Option<String> {
    loop {
        let end = input.iter().position(|byte| *byte == b'\n')?;
        let line = String::from_utf8_lossy(&input[..end]).trim().to_owned();
        input.advance(end + 1);
        if !line.is_empty() {
            return Some(line);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incomplete_command_stays_in_the_input() {
        let sent = command(&[b"SET", b"a\r\n", b""]);
        for cut in 0..sent.len() {
            let mut input = BytesMut::from(&sent[..cut]);
            assert_eq!(take_command(&mut input), None);
            assert_eq!(input.len(), cut);
            input.extend_from_slice(&sent[cut..]);
            let taken = take_command(&mut input);
            assert_eq!(taken.map(|(words, whole)| (words.len(), whole)), Some((3, sent.clone())));
        }
    }
}
