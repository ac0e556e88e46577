#![no_main]

libfuzzer_sys::fuzz_target!(|batch: &[u8]| drop(primacy_fuzz::kafka_batch(batch)));
