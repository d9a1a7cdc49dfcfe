//! Integration tests of `oxkeeper-server`.

mod election_links;
mod layers;
mod preflight;
mod quorum_security;
mod sasl;
mod tls;
