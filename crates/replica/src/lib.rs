//! Request processing and sessions of a ZooKeeper server, as two deterministic state machines
//! without I/O. The real server and the simulator run the same code.
//!
//! - [`front::Front`], one per I/O thread (*reactor*), owns the client connections. It answers
//!   reads from the committed tree, submits writes to the core, and keeps the replies of each
//!   connection in order.
//! - [`core::Core`] orders writes, tracks sessions, and contains the Zab peer that elects leaders
//!   and commits transactions.
//!
//! [`apply::apply`] connects them: it applies committed transactions to the tree, and puts their
//! events and replies into the inboxes of the fronts. The server has the threads, sockets and
//! files, and implements [`effects::Effects`].

#![forbid(unsafe_code)]

pub mod apply;
pub mod audit;
pub mod clickhouse;
pub mod commits;
pub mod core;
pub mod effects;
pub mod flow;
pub mod frame;
pub mod front;
mod handoff;
pub mod inbox;
pub mod java_address;
pub mod limits;
pub mod meter;
pub mod multi_read_limits;
mod overlay;
pub mod prepare;
pub mod read;
mod rejections;
pub mod reload;
pub mod request;
pub mod sessions;
mod txn_match;
