//! See `oxkeeper_fuzz::digest_login`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| oxkeeper_fuzz::digest_login(bytes));
