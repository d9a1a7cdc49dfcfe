//! See `oxkeeper_fuzz::kerberos_token`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| oxkeeper_fuzz::kerberos_token(bytes));
