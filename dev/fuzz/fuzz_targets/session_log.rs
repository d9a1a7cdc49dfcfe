//! See `oxkeeper_fuzz::session_log`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| oxkeeper_fuzz::session_log(bytes));
