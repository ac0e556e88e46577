#![no_main]

libfuzzer_sys::fuzz_target!(|both: (&[u8], &[u8])| drop(primacy_fuzz::kafka_gate(both.0, both.1)));
