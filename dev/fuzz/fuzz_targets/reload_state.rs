//! See `oxkeeper_fuzz::reload_state`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| oxkeeper_fuzz::reload_state(bytes));
