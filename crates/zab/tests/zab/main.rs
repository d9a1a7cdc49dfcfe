//! Integration tests of `oxkeeper-zab`.

mod conversation;
mod elections;
mod failure_detection;
