//! Any bytes are frames of RESP or an error, and the same ones wherever the reads end.

use primacy_resp::{Decoder, Error, Limits, Protocol, Scanner};

const STRICT: Limits = Limits { protocol: Protocol::Resp3, ..Limits::REPLIES };
const LENIENT: Limits = Limits { is_lenient: true, line_bytes_max: 50, frame_bytes_max: 200, ..STRICT };

/// Gives the bytes to the scanner and the decoder, whole and one by one.
///
/// # Panics
/// When the results differ.
pub fn resp(said: &[u8]) {
    let results = |size| {
        let (mut scanner, mut values, mut commands) =
            (Scanner::default(), Decoder::new(&STRICT), Decoder::new(&LENIENT));
        let ends = frames(said, size, |read| {
            let end = scanner.scan(read, |_| ())?;
            *read = &read[end.unwrap_or(read.len())..];
            Ok(end.map(drop))
        });
        (
            ends,
            frames(said, size, |read| values.value(read)),
            frames(said, size, |read| commands.command(read)),
        )
    };
    assert_eq!(results(1), results(usize::MAX));
}

/// Each frame with the position of its end, up to the first error.
fn frames<T>(
    said: &[u8],
    size: usize,
    mut next: impl FnMut(&mut &[u8]) -> Result<Option<T>, Error>,
) -> (Vec<(usize, T)>, Option<Error>) {
    let (mut found, mut at) = (Vec::new(), 0);
    for mut read in said.chunks(size) {
        at += read.len();
        while !read.is_empty() {
            match next(&mut read) {
                Ok(frame) => found.extend(frame.map(|frame| (at - read.len(), frame))),
                Err(error) => return (found, Some(error)),
            }
        }
    }
    (found, None)
}
