//! See `oxkeeper_fuzz::krb5_conf`.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| oxkeeper_fuzz::krb5_conf(bytes));
