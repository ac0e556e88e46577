//! The limits of a request, and the replies that several commands share.

use primacy_resp::{Decoder, Error, Limits, Value};

pub(crate) const LIMITS: Limits = Limits {
    is_lenient: true,
    items_max: u16::MAX as usize,
    bulk_bytes_max: 99_999,
    frame_bytes_max: 16 << 10,
    ..Limits::REPLIES
};

/// Takes the words of the next request from `input`. None while it is incomplete.
pub(crate) fn request(decoder: &mut Decoder, input: &mut &[u8]) -> Result<Option<Vec<String>>, String> {
    let why = |error: Error| {
        if error == Error::TooLong { "a request has at most 16 KiB".to_owned() } else { error.to_string() }
    };
    let words = decoder.command(input).map_err(why)?;
    Ok(words.map(|words| words.iter().map(|word| String::from_utf8_lossy(word).into_owned()).collect()))
}

pub(crate) fn count(count: usize) -> Value {
    Value::Number(i64::try_from(count).unwrap_or(i64::MAX))
}

pub(crate) fn syntax_error() -> Value {
    Value::error("ERR syntax error")
}

pub(crate) fn unknown_subcommand(command: &str, subcommand: &str) -> Value {
    Value::error(&format!(
        "ERR unknown subcommand or wrong number of arguments for '{subcommand:.40}'. Try {command} HELP."
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_nested_or_too_long_is_refused() {
        for (text, why) in [
            ("*1\r\n*1\r\n", "expected '$'"),
            ("*1000000\r\n", "invalid multibulk length"),
            ("*1\r\n$1000000000", "invalid bulk length"),
            ("*1\r\n$0\n\r\n", "invalid bulk length"),
            ("*1\r\n$-1\r\n", "invalid bulk length"),
            ("*1\r\n$-2\r\n", "invalid bulk length"),
            (&"x".repeat(LIMITS.frame_bytes_max), "a request has at most 16 KiB"),
        ] {
            assert_eq!(request(&mut Decoder::new(&LIMITS), &mut text.as_bytes()), Err(why.to_owned()));
        }
    }
}
