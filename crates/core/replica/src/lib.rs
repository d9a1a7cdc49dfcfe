//! Request processing and sessions of a ZooKeeper server, as two deterministic state machines
//! without I/O. The real server and the simulator run the same code.
//!
//! - [`front::Front`], one per I/O thread (*reactor*), owns the client connections. It answers
//!   reads from the committed tree, submits writes to the core, and keeps the replies of each
//!   connection in order.
//! - [`core::Core`] orders writes, tracks sessions, and contains the Zab peer that elects leaders
//!   and commits transactions.
//!
//! [`execution::apply::apply`] connects them: it applies committed transactions to the tree, and puts their
//! events and replies into the inboxes of the fronts. The server has the threads, sockets and
//! files, and implements [`core::effects::Effects`].
//!
//! # Layers
//!
//! Each module uses only those before it, which a test enforces:
//!
//! 1. [`wire`]: decodes requests, and encodes replies and the handoff of a reload.
//! 2. [`limits`]: budgets, rate limits, metering and flow control.
//! 3. [`execution`]: reads, and the checks and effects of writes, on a tree.
//! 4. [`core`]: the order of writes, and sessions.
//! 5. [`front`]: the connections of one reactor.
//! 6. [`reload`]: exports and imports the core and all fronts.

#![forbid(unsafe_code)]

pub mod core;
pub mod execution;
pub mod front;
pub mod limits;
pub mod reload;
pub mod wire;
