//! The client's side of the ZooKeeper protocol as a state machine without sockets, clock or
//! threads: [`Client`].
//!
//! It handles xids, watches, the chroot, the list of servers, pings, timeouts and reconnecting.
//! [`Client`] explains what its caller has to do. `driver` does it on a thread, for Rust programs.
//! The C library does it on a thread of its own, or in the event loop of its user.
//!
//! Paths, schemes and ids are bytes as on the wire, since C programs may use any. [`wire_text`]
//! converts Rust strings.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod batch;
mod buffers;
mod chroot;
mod client;
mod connect_string;
mod frame_queue;
mod log_event;
mod operation;
mod options;
mod output;
mod path;
pub mod reply;
mod servers;
mod watches;

pub use batch::{Batch, Delivery};
pub use buffers::clear_or_free;
pub use chroot::Chroot;
pub use client::{Client, MIN_LARGE_FRAME_BYTES, PartialFrame};
pub use connect_string::{ConnectString, HostError, HostPort};
#[doc(hidden)]
pub use log_event::{ConnectionFailure, FailureCause, LogEvent};
pub use operation::{
    AclRef, AddWatchMode, CreateMode, MultiOp, Operation, RawWatch, ReadOp, RequestBatch,
    SubmitError, TableKind, WatchesToRemove,
};
pub use options::{Options, Password};
pub use output::{
    Completion, Input, Level, NotedRequest, Output, PendingRequests, SaslStep, SessionEvent, State,
    WatchEvent, WatcherId,
};
pub use path::is_valid as is_valid_path;
pub use servers::AddressFamily;

/// Encodes a string as ZooKeeper does (CESU-8).
pub fn wire_text(text: &str) -> std::borrow::Cow<'_, [u8]> {
    oxkeeper_proto::java_string::encode(text)
}

/// Decodes a string as Java does.
pub fn text_of_wire(bytes: &[u8]) -> std::borrow::Cow<'_, str> {
    oxkeeper_proto::java_string::decode(bytes)
}

/// Ends the log line for a TLS handshake that got no answer, as on a plaintext port.
pub const TLS_UNANSWERED: &str = "the server closed the connection during the TLS handshake; check \
                                  that this is its secureClientPort";
