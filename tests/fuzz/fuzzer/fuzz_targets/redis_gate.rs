#![no_main]

libfuzzer_sys::fuzz_target!(|said: &[u8]| primacy_fuzz::redis_gate(said));
