//! Integration tests of `oxkeeper-keystore`.

mod java_vectors;
mod stores;
