//! Finds the ends of frames for a relay. It skips bulk strings by their lengths and only counts nested frames, so its
//! memory depends on neither the size nor the depth of a frame.

use crate::Error;
use crate::header::{self, Body};

/// No server sends a longer bulk string or aggregate.
const LENGTH_MAX: usize = u32::MAX as usize;

/// Follows one stream of RESP2 or RESP3, from its first byte on.
#[derive(Clone, Debug, Default)]
pub struct Scanner {
    line: Vec<u8>,
    /// The bytes up to the next line. The last one must be `\n`.
    skip_bytes: usize,
    /// The nested frames that have not begun.
    frames_left: usize,
    error: Option<Error>,
    skips_pushes: bool,
}

impl Scanner {
    /// The scanner cuts longer lines. This is enough for a redirect to the longest host name.
    pub const LINE_BYTES_MAX: usize = 300;

    /// A scanner for which a push inside an aggregate is none of its elements. Redis 7.0 sends a client its own messages so.
    pub fn skipping_pushes() -> Scanner {
        Scanner { skips_pushes: true, ..Scanner::default() }
    }

    /// Takes the next bytes, and returns how many of them complete the present frame. None if the frame continues
    /// behind them. After an error, every call returns that error.
    ///
    /// `on_frame` gets the first line of each frame that is not nested. It gets the line as soon as the `\r` is
    /// there, because some clients need no more than that.
    pub fn scan(&mut self, input: &[u8], mut on_frame: impl FnMut(&[u8])) -> Result<Option<usize>, Error> {
        let mut rest = input;
        while self.error.is_none() && !rest.is_empty() {
            if self.skip_bytes > rest.len() {
                self.skip_bytes -= rest.len();
                break;
            } else if self.skip_bytes > 0 {
                let skipped;
                (skipped, rest) = rest.split_at(std::mem::take(&mut self.skip_bytes));
                if skipped.last() != Some(&b'\n') {
                    self.error = Some(Error::Malformed);
                } else if self.frames_left == 0 {
                    return Ok(Some(input.len() - rest.len()));
                }
            } else if let Some(line) =
                header::take_line(&mut self.line, &mut rest, b'\r', Self::LINE_BYTES_MAX)
            {
                if self.frames_left == 0 {
                    on_frame(&line);
                }
                self.error = self.enter(&line).err();
            }
        }
        self.error.map_or(Ok(None), Err)
    }

    #[inline]
    fn enter(&mut self, line: &[u8]) -> Result<(), Error> {
        let (frames, bytes) = match header::body(line)? {
            Body::Empty => (0, 0),
            Body::Bytes(length @ ..=LENGTH_MAX) => (0, length.saturating_add(2)),
            Body::Frames(count @ ..=LENGTH_MAX) => (count, 0),
            Body::Bytes(_) | Body::Frames(_) => return Err(Error::TooLong),
        };
        let elements = usize::from(!(self.skips_pushes && line.starts_with(b">")));
        self.frames_left =
            self.frames_left.saturating_sub(elements).checked_add(frames).ok_or(Error::TooLong)?;
        self.skip_bytes = bytes.saturating_add(1);
        Ok(())
    }
}
