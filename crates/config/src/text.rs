//! Decodes the files that an operator writes, whatever editor saved them.
//!
//! The problem: some editors save UTF-16, text copied from a web page has no-break spaces, and a password
//! file may get a second line. Then the node reads another text than the operator sees, or reports an
//! unhelpful error. The idea: all configuration, passwords and certificates are read here. The result is
//! either the text that the operator sees, or a refusal that names the cause.

use super::section::ValueError;
use primacy_core::text::{self, EncodingError};
use std::path::Path;

/// Reads the text of a file that a person may have saved.
///
/// # Errors
/// The error of the operating system, or an error that names the encoding of the file.
pub fn read_text(file: &Path) -> std::io::Result<String> {
    Ok(text::decode(&std::fs::read(file)?)?)
}

/// Reads the text of a file. Messages call the file `name`.
pub(super) fn read(file: &Path, name: &str) -> Result<String, ValueError> {
    decode(&read_bytes(file, name)?, name)
}

fn read_bytes(file: &Path, name: &str) -> Result<Vec<u8>, ValueError> {
    std::fs::read(file).map_err(|e| {
        let remedy = "name a file that exists and that this user may read";
        ValueError::new(format!("{name} cannot be read: {e}"), remedy)
    })
}

/// Reads a file with one line: a password. Blanks around it are ignored.
pub(super) fn read_line(file: &Path) -> Result<String, ValueError> {
    let name = file.display().to_string();
    let text = read(file, &name)?;
    let line = text.trim();
    if line.is_empty() {
        return Err(ValueError::new(format!("{name} is empty"), "write the password into the file"));
    }
    if line.contains(['\n', '\r']) {
        let reason = format!("{name} has more than one line");
        return Err(ValueError::new(reason, "write the password alone into the file"));
    }
    match line.chars().find(|c| is_invisible(*c)) {
        Some(c) => Err(ValueError::new(
            format!("{name} has an invisible character, {}", code(c)),
            "write it anew, by `openssl rand -hex 32` for instance, or delete that character",
        )),
        None => Ok(line.to_owned()),
    }
}

/// Reads a PEM file. The text around its blocks may have any encoding.
pub(super) fn read_pem(file: &Path) -> Result<Vec<u8>, ValueError> {
    let name = file.display().to_string();
    text::decode_pem(read_bytes(file, &name)?).map_err(|error| undecoded(name.as_str(), &error))
}

fn decode(bytes: &[u8], name: &str) -> Result<String, ValueError> {
    text::decode(bytes).map_err(|error| undecoded(name, &error))
}

fn undecoded(name: &str, error: &EncodingError) -> ValueError {
    ValueError::new(format!("{name} {}", error.reason), EncodingError::REMEDY)
}

/// The first character outside quotes that resembles a character of TOML but has no meaning there, with its
/// remedy.
pub(super) fn lookalike(line: &str) -> Option<ValueError> {
    let mut quote = None;
    for c in line.chars() {
        match (quote, c) {
            (None, '#') => return None,
            (None, '"' | '\'') => quote = Some(c),
            (Some(open), _) if open == c => quote = None,
            (None, _) if !c.is_ascii() && !c.is_alphanumeric() => return Some(stray(c)),
            _ => {}
        }
    }
    None
}

fn stray(c: char) -> ValueError {
    let code = code(c);
    if c.is_whitespace() {
        return ValueError::new(
            format!("the space before or after a word is {code}"),
            "type an ordinary space",
        );
    }
    if is_invisible(c) {
        return ValueError::new(
            format!("it has an invisible character, {code}"),
            "delete it, or type the line anew",
        );
    }
    ValueError::new(
        format!("{c} ({code}) means nothing here"),
        "type the ordinary character: text stands in straight quotes, as in site = \"east\"",
    )
}

fn code(c: char) -> String {
    let name = if c == '\u{a0}' { "a no-break space, " } else { "" };
    format!("{name}U+{:04X}", u32::from(c))
}

/// Control characters, and characters without width.
fn is_invisible(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2064}' | '\u{feff}')
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const TEXT: &str = "# für alle\r\nname = \"features\"\r\n";

    fn utf16(bom: bool, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        let mark = if bom { "\u{feff}" } else { "" };
        format!("{mark}{TEXT}").encode_utf16().flat_map(bytes).collect()
    }

    fn reason(bytes: &[u8]) -> String {
        let wrong = decode(bytes, "it").unwrap_err();
        format!("{}; {}", wrong.reason, wrong.remedy)
    }

    #[test]
    fn text_is_the_same_in_each_known_encoding() {
        let marked = format!("\u{feff}{TEXT}").into_bytes();
        for bytes in [TEXT.into(), marked, utf16(true, u16::to_le_bytes), utf16(true, u16::to_be_bytes)] {
            assert_eq!(decode(&bytes, "it").unwrap_or_else(|e| e.reason), TEXT);
        }
        assert_eq!(decode(b"a = 1\rb = 2\r", "it").unwrap_or_else(|e| e.reason), "a = 1\nb = 2\n");
    }

    #[test]
    fn another_encoding_is_refused_with_its_line() {
        assert_eq!(
            reason(b"a = 1\n# f\xfcr alle"),
            "it has bytes in line 2 that are no text in UTF-8; save the file as UTF-8"
        );
        let unmarked = "it has bytes in line 1 that are no text in UTF-8; save the file as UTF-8";
        assert_eq!(reason(b"a\0=\x001\0"), unmarked);
        assert_eq!(
            reason(b"\xff\xfea\0\0\xd8"),
            "it has bytes in line 1 that are no text in UTF-16LE; save the file as UTF-8"
        );
    }

    #[test]
    fn a_password_is_the_only_line_of_its_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("password");
        let read = |bytes: &[u8]| {
            std::fs::write(&file, bytes).unwrap();
            read_line(&file).unwrap_or_else(|wrong| wrong.reason.replace(&file.display().to_string(), "it"))
        };
        for same in ["s3cret", " s3cret\r\n", "\u{feff}s3cret\n\n", "s3cret\r"] {
            assert_eq!(read(same.as_bytes()), "s3cret", "{same:?}");
        }
        assert_eq!(read(b"\xff\xfes\x003\0c\0r\0e\0t\0\r\0\n\0"), "s3cret");
        assert_eq!(read(b"a b'\"#\\"), "a b'\"#\\", "everything else belongs to it");
        assert_eq!(read(b"s3cret\n# for primacy\n"), "it has more than one line");
        assert_eq!(read(b"\n"), "it is empty");
        assert_eq!(read("s3\u{200b}cret".as_bytes()), "it has an invisible character, U+200B");
    }

    #[test]
    fn lookalike_characters_are_named() {
        let found = |line: &str| lookalike(line).map(|wrong| wrong.reason);
        let space = "the space before or after a word is a no-break space, U+00A0";
        assert_eq!(found("name\u{a0}= \"x\"").as_deref(), Some(space));
        assert_eq!(found("name = “east”").as_deref(), Some("“ (U+201C) means nothing here"));
        assert_eq!(found("\u{200b}name = 1").as_deref(), Some("it has an invisible character, U+200B"));
        assert_eq!(found("a = \"“\u{a0}\" # –"), None, "text and comments may hold anything");
    }
}
