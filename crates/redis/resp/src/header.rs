//! The first line of a frame, as the scanner and the decoder both read it.

use crate::Error;
use std::borrow::Cow;

/// What follows the first line of a frame.
#[derive(Clone, Copy)]
pub(crate) enum Body {
    Empty,
    /// This many bytes, and a line break.
    Bytes(usize),
    Frames(usize),
}

/// Takes a line without its line break.
#[inline]
pub(crate) fn body(line: &[u8]) -> Result<Body, Error> {
    let frames = |count: Option<usize>| count.map(Body::Frames).ok_or(Error::AggregateLength);
    match line {
        b"$-1" | b"*-1" | [b'+' | b'-' | b':' | b'_' | b'#' | b',' | b'(', ..] => Ok(Body::Empty),
        [b'$' | b'=' | b'!', text @ ..] => length(text).map(Body::Bytes).ok_or(Error::BulkLength),
        [b'*' | b'~' | b'>', text @ ..] => frames(length(text)),
        [b'%', text @ ..] => frames(length(text).and_then(|pairs| pairs.checked_mul(2))),
        // Attributes, and the frame that they describe.
        [b'|', text @ ..] => frames(length(text).and_then(|pairs| Some(pairs.checked_mul(2)? + 1))),
        _ => Err(Error::Malformed),
    }
}

#[inline]
fn length(text: &[u8]) -> Option<usize> {
    let digits = Some(text.strip_prefix(b"+").unwrap_or(text)).filter(|digits| !digits.is_empty())?;
    digits.iter().try_fold(0_usize, |sum, digit| {
        sum.checked_mul(10)?.checked_add(char::from(*digit).to_digit(10)? as usize)
    })
}

/// Takes `input` up to and with `end`, and returns at most `bytes_max` of the line before it. `begun` keeps a line
/// that continues in the next read. No other line is copied.
#[inline]
pub(crate) fn take_line<'a>(
    begun: &mut Vec<u8>,
    input: &mut &'a [u8],
    end: u8,
    bytes_max: usize,
) -> Option<Cow<'a, [u8]>> {
    let found = input.iter().position(|byte| *byte == end);
    let text = &input[..found.unwrap_or(input.len()).min(bytes_max - begun.len())];
    *input = &input[found.map_or(input.len(), |at| at + 1)..];
    if found.is_some() && begun.is_empty() {
        return Some(Cow::Borrowed(text));
    }
    begun.extend_from_slice(text);
    found.map(|_| Cow::Owned(std::mem::take(begun)))
}
