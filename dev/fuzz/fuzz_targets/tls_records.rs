//! See `oxkeeper_fuzz::tls_records`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| oxkeeper_fuzz::tls_records(bytes));
