//! Properties of the scanner, the decoder and the encoder, with a fixed seed.

#![allow(clippy::unwrap_used)]

use primacy_resp::{Decoder, Error, Limits, Protocol, Scanner, Value, command};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use redis_protocol::resp3::types::OwnedFrame;
use redis_protocol::{resp2, resp3};

const RESP3: Limits = Limits { protocol: Protocol::Resp3, ..Limits::REPLIES };
const TIGHT: Limits = Limits {
    depth_max: 2,
    items_max: 4,
    line_bytes_max: 9,
    bulk_bytes_max: 20,
    frame_bytes_max: 40,
    ..RESP3
};
const LENIENT: Limits = Limits { is_lenient: true, ..TIGHT };

/// The position of the end of each frame with its content, and the error behind the last one.
type Frames<T> = (Vec<(usize, T)>, Option<Error>);

/// Gives `bytes` to `next` in reads of `size`.
fn frames<T>(
    bytes: &[u8],
    size: usize,
    mut next: impl FnMut(&mut &[u8]) -> Result<Option<T>, Error>,
) -> Frames<T> {
    let (mut found, mut at) = (Vec::new(), 0);
    for mut read in bytes.chunks(size) {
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

fn values(limits: &'static Limits, bytes: &[u8], size: usize) -> Frames<Value> {
    let mut decoder = Decoder::new(limits);
    frames(bytes, size, |read| decoder.value(read))
}

fn commands(limits: &'static Limits, bytes: &[u8], size: usize) -> Frames<Vec<Vec<u8>>> {
    let mut decoder = Decoder::new(limits);
    frames(bytes, size, |read| decoder.command(read))
}

fn first_lines(bytes: &[u8], size: usize) -> Frames<Vec<u8>> {
    let (mut scanner, mut first) = (Scanner::default(), Vec::new());
    frames(bytes, size, |read| {
        let end = scanner.scan(read, |line| first.extend(line))?;
        *read = &read[end.unwrap_or(read.len())..];
        Ok(end.map(|_| std::mem::take(&mut first)))
    })
}

fn encoded(value: &Value, protocol: Protocol) -> Vec<u8> {
    let mut bytes = Vec::new();
    value.encode(protocol, &mut bytes);
    bytes
}

fn library_frame(value: &Value) -> OwnedFrame {
    let (attributes, all) = (None, |items: &[Value]| items.iter().map(library_frame).collect());
    match value.clone() {
        Value::Status(data) => OwnedFrame::SimpleString { data, attributes },
        Value::Error(text) => OwnedFrame::SimpleError { data: String::from_utf8(text).unwrap(), attributes },
        Value::Number(data) => OwnedFrame::Number { data, attributes },
        Value::Bulk(data) => OwnedFrame::BlobString { data, attributes },
        Value::Nil | Value::NilArray => OwnedFrame::Null,
        Value::Array(items) => OwnedFrame::Array { data: all(&items), attributes },
        Value::Push(items) => OwnedFrame::Push { data: all(&items), attributes },
        Value::Map(pairs) => {
            let data = pairs.iter().map(|(key, value)| (library_frame(key), library_frame(value))).collect();
            OwnedFrame::Map { data, attributes }
        }
    }
}

fn value() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        "[ -~]{0,9}".prop_map(|text| Value::Status(text.into())),
        "[ -~]{0,9}".prop_map(|text| Value::error(&text)),
        any::<i64>().prop_map(Value::Number),
        vec(prop_oneof![any::<u8>(), Just(b'\r'), Just(b'\n')], 0..20).prop_map(Value::Bulk),
        Just(Value::Nil),
    ];
    leaf.prop_recursive(4, 30, 4, |item| {
        let map = btree_map("[a-z]", item.clone(), 0..4)
            .prop_map(|pairs| Value::map(pairs.iter().map(|(key, value)| (&**key, value.clone()))));
        prop_oneof![
            vec(item.clone(), 0..4).prop_map(Value::Array),
            vec(item, 0..4).prop_map(Value::Push),
            map
        ]
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(1_000) })]

    #[test]
    fn the_size_of_the_reads_changes_no_result(
        text in "([*%|>][0-3]\r\n|[$]1\r\na\r\n|[$*=:]-?[0-9]{0,3}\r?\n|[+#_-][a-z ]{0,9}\r\n|[\r\n$*0a]){0,20}",
        size in 1_usize..12,
    ) {
        let bytes = text.as_bytes();
        prop_assert_eq!(first_lines(bytes, size), first_lines(bytes, usize::MAX));
        for limits in [&Limits::REPLIES, &RESP3, &TIGHT, &LENIENT] {
            prop_assert_eq!(values(limits, bytes, size), values(limits, bytes, usize::MAX));
            prop_assert_eq!(commands(limits, bytes, size), commands(limits, bytes, usize::MAX));
        }
    }

    #[test]
    fn a_value_is_read_with_its_last_byte(value in value(), size in 1_usize..99) {
        let bytes = encoded(&value, Protocol::Resp3);
        let line = bytes.split(|byte| *byte == b'\r').next().unwrap().to_vec();
        let (twice, ends) = (bytes.repeat(2), [bytes.len(), 2 * bytes.len()]);
        prop_assert_eq!(values(&RESP3, &twice, size), (ends.map(|end| (end, value.clone())).into(), None));
        prop_assert_eq!(first_lines(&twice, size), (ends.map(|end| (end, line.clone())).into(), None));
    }

    #[test]
    fn a_command_is_read_with_its_last_byte(words in vec(vec(any::<u8>(), 0..9), 0..5), size in 1_usize..99) {
        let bytes = command(&words);
        prop_assert_eq!(commands(&RESP3, &bytes, size), (vec![(bytes.len(), words)], None));
    }

    #[test]
    fn the_library_reads_and_writes_the_same_bytes(value in value()) {
        let (two, three) = (encoded(&value, Protocol::Resp2), encoded(&value, Protocol::Resp3));
        let mut theirs = [vec![0; two.len()], vec![0; three.len()]];
        let frame = resp2::decode::decode(&two).unwrap().unwrap().0;
        resp2::encode::encode(&mut theirs[0], &frame, false).unwrap();
        // The library's decoder reverses the pairs of a map, so this frame is built from the value.
        resp3::encode::complete::encode(&mut theirs[1], &library_frame(&value), false).unwrap();
        prop_assert_eq!(theirs, [two, three]);
    }
}

#[test]
fn a_value_has_the_form_of_its_protocol() {
    let map = Value::map([("b", Value::Nil), ("a", Value::Push(vec![Value::error("x\r\ny")]))]);
    assert_eq!(encoded(&map, Protocol::Resp2), b"*4\r\n$1\r\nb\r\n$-1\r\n$1\r\na\r\n*1\r\n-x  y\r\n");
    assert_eq!(encoded(&map, Protocol::Resp3), b"%2\r\n$1\r\nb\r\n_\r\n$1\r\na\r\n>1\r\n-x  y\r\n");
}

#[test]
fn other_types_of_resp3_are_read_as_in_resp2() {
    let three = b"~6\r\n#t\r\n,1.5\r\n(12\r\n=5\r\ntxt:a\r\n!3\r\na\nb\r\n|1\r\n+key\r\n_\r\n*-1\r\n";
    let two = b"*6\r\n:1\r\n$3\r\n1.5\r\n$2\r\n12\r\n$1\r\na\r\n-a b\r\n*-1\r\n";
    assert_eq!(encoded(&values(&RESP3, three, 1).0[0].1, Protocol::Resp2), two);
    assert_eq!(values(&Limits::REPLIES, three, 1).1, Some(Error::Malformed));
}

#[test]
fn each_limit_is_exact() {
    let frame = |last: &str| format!("*2\r\n$20\r\n{:20}\r\n+{last}\r\n", "");
    for (within, above, error) in [
        ("*1\r\n*0\r\n", "*1\r\n*1\r\n*0\r\n", Error::TooDeep),
        ("*4\r\n", "*5\r\n", Error::AggregateLength),
        ("+1234567\r\n", "+12345678\r\n", Error::TooLong),
        ("$20\r\n", "$21\r\n", Error::BulkLength),
        (&frame("123456"), &frame("1234567"), Error::TooLong),
    ] {
        assert_eq!([within, above].map(|text| values(&TIGHT, text.as_bytes(), 1).1), [None, Some(error)]);
    }
}

#[test]
fn only_a_lenient_decoder_accepts_wrong_line_breaks() {
    for bytes in [&b"+OK\n"[..], b"\r\n+OK\r\n", b"$1\r\nabc"] {
        assert_eq!(values(&TIGHT, bytes, 1).1, Some(Error::Malformed));
        assert_eq!(values(&LENIENT, bytes, 1).0.len(), 1);
    }
}

/// A parser that starts again at each read would need hours.
#[test]
fn a_large_frame_may_arrive_byte_by_byte() {
    let bytes = command(&vec!["word"; 100_000]);
    assert_eq!(first_lines(&bytes, 1).0[0].0, bytes.len());
    assert_eq!(commands(&RESP3, &bytes, 1).0[0].0, bytes.len());
}
