//! Sockets for the server: connections, listeners, buffers and queues, on top of mio. The caller
//! owns the event loop and the protocol.

#![forbid(unsafe_code)]

mod descriptors;
mod encrypted;
pub mod fields;
mod limits;
mod listener;
mod lookup;
mod queue;
mod read;
mod stream;
mod write;

pub use descriptors::{DescriptorHeadroom, peek, reserve_descriptors, shutdown_read};
pub use encrypted::{Decrypted, Encrypted, RecordLayer};
pub use limits::{Admission, ConnectionLimits, Refusal};
pub use listener::{
    Listener, bind_ipv6_loopback, is_ipv4_only, set_backlog, set_ipv4_only, wait_for_connection,
};
pub use lookup::{AddressOrder, listen_address, look_up};
pub use queue::{Full, Queue, Wakeup};
pub use read::{Prefix, ReadBuffer, ReadOutcome};
pub use stream::Stream;
pub use write::{FlushOutcome, WriteBuffer};

/// Re-exported, so that callers build their event loops on the same version of mio.
pub use mio;
