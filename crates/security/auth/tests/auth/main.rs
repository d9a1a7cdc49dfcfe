//! Integration tests of `oxkeeper-auth`.

mod java_vectors;
mod schemes;
