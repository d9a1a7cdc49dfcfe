//! Integration tests of `oxkeeper-auth`.

mod behaviour;
mod java_vectors;
