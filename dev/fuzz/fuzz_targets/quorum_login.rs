//! See `oxkeeper_fuzz::quorum_login`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| oxkeeper_fuzz::quorum_login(bytes));
