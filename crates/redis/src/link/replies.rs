//! Reads the replies of a server. A session never sends `HELLO`, so they are in RESP2.
//!
//! The parser of the client library costs more than the system calls of a probe (ADR 0051).

use redis::Value;

/// No reply to a command of Primacy is nested deeper.
const DEPTH_MAX: usize = 16;
/// A server that sends a longer line does not speak RESP.
const LINE_BYTES_MAX: usize = 64 << 10;

/// Why bytes give no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NoReply {
    Incomplete,
    Malformed,
}

/// The first reply in `bytes`, and its length.
pub(super) fn first(bytes: &[u8]) -> Result<(Value, usize), NoReply> {
    let mut rest = bytes;
    take(&mut rest, DEPTH_MAX).map(|value| (value, bytes.len() - rest.len()))
}

fn take(rest: &mut &[u8], depth: usize) -> Result<Value, NoReply> {
    let Some(end) = rest.iter().position(|byte| *byte == b'\n') else {
        return Err(if rest.len() > LINE_BYTES_MAX { NoReply::Malformed } else { NoReply::Incomplete });
    };
    let line;
    (line, *rest) = rest.split_at(end + 1);
    let [kind, text @ .., b'\r', b'\n'] = line else { return Err(NoReply::Malformed) };
    match (kind, text) {
        (b'+', b"OK") => Ok(Value::Okay),
        (b'+', _) => Ok(Value::SimpleString(String::from_utf8_lossy(text).into_owned())),
        (b'-', _) => redis::parse_redis_value(line).map_err(|_| NoReply::Malformed),
        (b':', _) => number(text).map(Value::Int),
        (b'$' | b'*', b"-1") => Ok(Value::Nil),
        (b'$', _) => {
            let (bytes, after) = rest.split_at_checked(number(text)?).ok_or(NoReply::Incomplete)?;
            let (end, after) = after.split_at_checked(2).ok_or(NoReply::Incomplete)?;
            *rest = after;
            if end == b"\r\n" { Ok(Value::BulkString(bytes.to_vec())) } else { Err(NoReply::Malformed) }
        }
        (b'*', _) if depth > 0 => {
            let items = (0..number::<usize>(text)?).map(|_| take(rest, depth - 1));
            items.collect::<Result<_, _>>().map(Value::Array)
        }
        _ => Err(NoReply::Malformed),
    }
}

fn number<N: std::str::FromStr>(text: &[u8]) -> Result<N, NoReply> {
    std::str::from_utf8(text).ok().and_then(|text| text.parse().ok()).ok_or(NoReply::Malformed)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    fn reply() -> impl Strategy<Value = Vec<u8>> {
        let line = "([+](OK|PONG)|-(ERR|NOPERM|LOADING) [a-z ]{1,9}|:-?[0-9]{1,18}|[$*]-1)\r\n";
        let bulk = vec(prop_oneof![any::<u8>(), Just(b'\r'), Just(b'\n')], 0..20)
            .prop_map(|bytes| [format!("${}\r\n", bytes.len()).as_bytes(), &bytes, b"\r\n"].concat());
        prop_oneof![line.prop_map(String::into_bytes), bulk].prop_recursive(4, 30, 4, |item| {
            vec(item, 0..4)
                .prop_map(|all| [format!("*{}\r\n", all.len()).into_bytes(), all.concat()].concat())
        })
    }

    proptest! {
        #[test]
        fn a_reply_is_read_as_the_library_reads_it_and_no_part_of_it_is_one(wire in reply(), next in reply()) {
            let expected = (redis::parse_redis_value(&wire).unwrap(), wire.len());
            prop_assert_eq!(first(&[&wire[..], &next].concat()), Ok(expected));
            for cut in 0..wire.len() {
                prop_assert_eq!(first(&wire[..cut]), Err(NoReply::Incomplete));
            }
        }
    }

    #[test]
    fn other_bytes_are_malformed() {
        let (deep, long) = ("*1\r\n".repeat(100_000), "+".repeat(100_000));
        for wire in ["HTTP/1.1 400\r\n", "\n", "$1\r\nabc\r\n", "$-7\r\n", ":x\r\n", &deep, &long] {
            assert_eq!(first(wire.as_bytes()), Err(NoReply::Malformed), "{wire:.20}");
        }
        assert_eq!(first(b"*18446744073709551615\r\n"), Err(NoReply::Incomplete));
    }
}
