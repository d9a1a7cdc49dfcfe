//! Integration tests of `oxkeeper-sasl`.

mod authentication;
mod java_vectors;
