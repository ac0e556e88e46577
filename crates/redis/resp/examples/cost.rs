//! Compares the time for one frame with that of `redis-protocol`, for ADR 0061. Run it with `--release`.

#![allow(clippy::print_stdout, clippy::unwrap_used)]

use primacy_resp::{Decoder, Limits, Scanner, command};
use redis_protocol::resp2::decode::{decode, decode_range};
use std::hint::black_box;
use std::time::Instant;

const READ_BYTES: usize = 16 << 10;

fn main() {
    let (set, array) =
        (command(&["SET", "key:123456", &"x".repeat(64)]), command(&vec!["0123456789"; 50_000]));
    for (name, frame, repeats) in [("SET", set, 2_000), ("array", array, 1)] {
        // The fastest round is the one that other processes have disturbed least.
        let time_ns = |read: &dyn Fn(&[u8]) -> bool| {
            let round = |_| {
                let began = Instant::now();
                assert!((0..repeats).all(|_| read(black_box(&frame))));
                began.elapsed().as_nanos() / repeats
            };
            (0..30).map(round).min().unwrap()
        };
        let scanned = time_ns(&|frame| {
            let mut scanner = Scanner::default();
            frame.chunks(READ_BYTES).any(|read| scanner.scan(read, |_| ()).unwrap().is_some())
        });
        let decoded = time_ns(&|frame| {
            let mut decoder = Decoder::new(&Limits::REPLIES);
            frame.chunks(READ_BYTES).any(|mut read| black_box(decoder.value(&mut read)).unwrap().is_some())
        });
        // The library starts at the first byte after each read.
        let ends = || (1..=frame.len().div_ceil(READ_BYTES)).map(|reads| frame.len().min(reads * READ_BYTES));
        let ranges =
            time_ns(&|frame| ends().any(|end| black_box(decode_range(&frame[..end])).unwrap().is_some()));
        let owned = time_ns(&|frame| ends().any(|end| black_box(decode(&frame[..end])).unwrap().is_some()));
        println!(
            "{name}, in ns: Scanner {scanned}, decode_range {ranges}, Decoder {decoded}, decode {owned}"
        );
    }
}
