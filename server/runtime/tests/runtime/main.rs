//! Integration tests of `oxkeeper-server-runtime`.

mod sasl;
mod tls;
