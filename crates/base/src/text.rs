//! Decodes the files that a person saves, whatever editor has saved them.

use encoding_rs::{Encoding, UTF_8};

/// Why bytes are no text. The message follows the name of the file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it {reason}; {}", Self::REMEDY)]
pub struct EncodingError {
    /// The cause, as a predicate.
    pub reason: String,
}

impl EncodingError {
    /// What mends every such file.
    pub const REMEDY: &str = "save the file as UTF-8";
}

impl From<EncodingError> for std::io::Error {
    fn from(error: EncodingError) -> Self {
        std::io::Error::new(std::io::ErrorKind::InvalidData, error)
    }
}

/// The text of a file in UTF-8, or in UTF-16 with a byte order mark.
///
/// # Errors
/// It has another encoding.
pub fn decode(bytes: &[u8]) -> Result<String, EncodingError> {
    let (text, encoding, is_malformed) = UTF_8.decode(bytes);
    // UTF-16 without a byte order mark can be valid UTF-8, with a NUL beside each letter.
    let unreadable = |c| c == '\0' || is_malformed && c == char::REPLACEMENT_CHARACTER;
    if let Some((before, _)) = text.split_once(unreadable) {
        let (line, encoding) = (before.split('\n').count(), encoding.name());
        return Err(EncodingError {
            reason: format!("has bytes in line {line} that are no text in {encoding}"),
        });
    }
    // Some editors end each line with a carriage return alone.
    Ok(if text.contains('\n') { text.into_owned() } else { text.replace('\r', "\n") })
}

/// The bytes of a PEM file. Without a byte order mark, the text around its blocks may have any encoding.
///
/// # Errors
/// It has a byte order mark, and another encoding.
pub fn decode_pem(bytes: Vec<u8>) -> Result<Vec<u8>, EncodingError> {
    if Encoding::for_bom(&bytes).is_some() { decode(&bytes).map(String::into_bytes) } else { Ok(bytes) }
}
