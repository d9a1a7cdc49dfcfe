//! Integration tests of `oxkeeper-zab`.

mod cluster;
mod elections;
mod failure_detection;
mod layers;
mod protocol;
mod slow_links;
