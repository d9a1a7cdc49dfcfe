//! The path of a request through a running server: the threads, sockets and disk I/O that drive the
//! pure state machines of `oxkeeper-replica`.
//!
//! A *reactor* is the event loop of one client I/O thread. Its *front* is the state machine that
//! speaks the client protocol and answers reads from the data tree. Writes go to the single *core*,
//! which orders them, tracks sessions and runs Zab.
//!
//! Each module uses only those above it in this table, which a test in `dev/testkit` checks. They
//! share a crate so that the compiler can inline their calls without link-time optimisation.
//!
//! | module | content |
//! |---|---|
//! | [`observation`] | the evidence for health checks and metrics |
//! | [`dispatch`] | the shared core and tree, and the routing of their outputs |
//! | [`clients`] | client ports, reactors, TLS handshakes, SASL threads |
//! | [`disk`] | transaction log, snapshots, recovery, restore |

#![forbid(unsafe_code)]

pub mod clients;
pub mod disk;
pub mod dispatch;
pub mod observation;
