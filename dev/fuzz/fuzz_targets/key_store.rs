//! See `oxkeeper_fuzz::key_store`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| oxkeeper_fuzz::key_store(bytes));
