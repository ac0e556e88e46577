#![no_main]

libfuzzer_sys::fuzz_target!(|said: &[u8]| drop(primacy_fuzz::sentinel(said)));
