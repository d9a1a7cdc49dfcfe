//! Runs a client on a thread, with sockets, a clock and a resolver.
//!
//! - [`ZooKeeper`] is the interface for Rust programs: blocking calls, and a callback for events.
//! - [`Handle`] is the asynchronous interface below it: any thread submits requests, and a
//!   [`Sink`] gets all replies and events in batches.
//! - [`Security`] is TLS and SASL for both, made from the [`Properties`] of Java's client.
//! - [`ask`] and [`ask_host`] send a server a four-letter command.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod engine;
mod four_letter;
mod handle;
mod login;
mod properties;
mod security;
mod tls;
mod zookeeper;

pub use four_letter::{Connection, ask, ask_host};
pub use handle::{Handle, Resolve, Sink, StartOptions, SystemResolver};
pub use login::LoginError;
pub use oxkeeper_client::{Batch, Delivery};
pub use oxkeeper_proto::ErrorCode;
pub use properties::{Properties, PropertiesFileCause, PropertiesFileError};
pub use security::{Security, SecurityError};
pub use zookeeper::{Acl, Builder, Error, Event, Identity, MultiOutcome, Pending, ZooKeeper};

/// The types of requests and events, so that callers need no dependency on this crate.
pub use oxkeeper_client as client;

/// Compiles the code in the manual's page.
#[cfg(doctest)]
#[doc = include_str!("../../../../docs/reference/rust-client.md")]
struct Manual;
