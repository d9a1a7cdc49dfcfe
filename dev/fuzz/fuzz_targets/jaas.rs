//! See `oxkeeper_fuzz::jaas`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| oxkeeper_fuzz::jaas(bytes));
