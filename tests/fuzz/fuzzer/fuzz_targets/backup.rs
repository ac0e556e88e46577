#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    primacy_fuzz::backup(input).unwrap();
});
