//! Reads the first fields of a frame that streams through.

/// The bytes that are not read yet. Each method returns none at their end.
pub(crate) struct Fields<'a>(pub(crate) &'a [u8]);

impl<'a> Fields<'a> {
    pub(crate) fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    /// A null is empty. `compact`: as flexible versions encode it.
    pub(crate) fn string(&mut self, compact: bool) -> Option<&'a str> {
        if !compact {
            return self.classic_string();
        }
        let length = self.varint()?.saturating_sub(1);
        self.text(length)
    }

    /// A string whose length has 16 bits. A null is empty.
    pub(crate) fn classic_string(&mut self) -> Option<&'a str> {
        let length = usize::try_from(i16::from_be_bytes(self.take()?)).unwrap_or(0);
        self.text(length)
    }

    fn text(&mut self, length: usize) -> Option<&'a str> {
        std::str::from_utf8(self.0.split_off(..length)?).ok()
    }

    /// Skips the length of an array or of records.
    pub(crate) fn skip_length(&mut self, compact: bool) -> Option<()> {
        if compact { self.varint().map(drop) } else { self.take::<4>().map(drop) }
    }

    /// Skips tagged fields, which only flexible versions have.
    pub(crate) fn skip_tags(&mut self, flexible: bool) -> Option<()> {
        for _ in 0..if flexible { self.varint()? } else { 0 } {
            let (_tag, length) = (self.varint()?, self.varint()?);
            self.0.split_off(..length)?;
        }
        Some(())
    }

    fn varint(&mut self) -> Option<usize> {
        let last = self.0.iter().take(5).position(|byte| *byte < 0x80)?;
        Some(self.0.split_off(..=last)?.iter().rfold(0, |value, byte| value << 7 | usize::from(byte & 0x7f)))
    }
}
