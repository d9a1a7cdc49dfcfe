//! Networking between servers, and the threads that drive it.
//!
//! Servers elect a leader over the election port. The leader then opens its quorum port, and
//! learners connect to it.
//!
//! Each module uses only those above it in this table, which a test in `dev/testkit` checks.
//!
//! | module | content |
//! |---|---|
//! | `timers` | every fixed duration, with its reason |
//! | [`host`] | what the threads need from the running server |
//! | [`socket`] | resolves names, connects and listens, for both ports |
//! | [`handshake`] | TLS and SASL, for both ports |
//! | [`election`] | votes, heartbeats and RPCs on the election port, with their own thread |
//! | [`quorum`] | packets and synchronisations on the quorum port |
//! | [`peer_thread`] | passes what arrives to the core, and executes the core's steps |

#![forbid(unsafe_code)]

pub mod election;
pub mod handshake;
pub mod host;
pub mod peer_thread;
pub mod quorum;
pub mod socket;
mod timers;
