//! The past of znodes and sessions, read from the logs and snapshots of a server or a backup.
//!
//! [`History::search`] and [`History::latest`] list changes, and [`History::export`] gives a
//! subtree as it was. The files may be ZooKeeper's, and their server may be running: nothing is
//! written or locked. Logs and snapshots are streamed, and only the znodes that were asked for are
//! held. Callers print the results and check permissions.
//!
//! `walk` reads the logs through the store, within a budget. `snapshot` reads a subtree from a snapshot,
//! `subtree` applies transactions to it, and `rebuild` combines the three. `search` and `export`
//! answer the questions.

#![forbid(unsafe_code)]

mod clients;
mod diff;
mod entry;
mod error;
mod export;
mod files;
mod page;
mod query;
mod rebuild;
mod search;
mod snapshot;
mod subtree;
mod walk;

pub use clients::LoggedConnection;
pub use diff::{Line, difference};
pub use entry::{Action, Cause, CloseReason, Data, Entry, Event, Gap, Kind, TxnPosition, Value};
pub use error::Error;
pub use export::{Export, Point};
pub use files::{Budget, History, Source};
pub use oxkeeper_store::session_log::{Client, SessionActivity, SessionLogEntry};
pub use page::Page;
pub use query::{Bound, Detail, Query, Scope};
pub use search::SearchSummary;
pub use subtree::Node;
