//! Integration tests of `oxkeeper-zab`.

mod cluster;
mod digest_polls;
mod elections;
mod failure_detection;
mod operator_mutants;
mod protocol;
mod slow_links;
