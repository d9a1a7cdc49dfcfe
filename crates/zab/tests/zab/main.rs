//! Integration tests of `oxkeeper-zab`.

mod elections;
mod failure_detection;
mod protocol;
