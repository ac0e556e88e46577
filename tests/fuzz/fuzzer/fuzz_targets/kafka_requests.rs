#![no_main]

libfuzzer_sys::fuzz_target!(|requests: &[u8]| drop(primacy_fuzz::kafka_gate(requests, &[])));
