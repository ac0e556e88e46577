//! Commands and lines in the buffers of a simulated server.

use bytes::{Buf, Bytes, BytesMut};
use primacy_resp::{Decoder, Limits};

const LIMITS: Limits = Limits { is_lenient: true, ..Limits::REPLIES };

/// A command in the format of the protocol.
pub(crate) fn command(words: &[&[u8]]) -> Bytes {
    primacy_resp::command(words).into()
}

/// The next complete command: its words and its original bytes. Empty lines are dropped, and any other bytes stay in the input.
pub(super) fn take_command(input: &mut BytesMut) -> Option<(Vec<Bytes>, Bytes)> {
    while input.starts_with(b"\r\n") {
        input.advance(2);
    }
    let mut rest = Some(&input[..]).filter(|rest| rest.starts_with(b"*"))?;
    let words = Decoder::new(&LIMITS).command(&mut rest).ok()??;
    let length = input.len() - rest.len();
    Some((words.into_iter().map(Bytes::from).collect(), input.split_to(length).freeze()))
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
