//! The running server: its threads and the state that they share.
//!
//! | module | content |
//! |---|---|
//! | `server` | the life cycle: open, start, wait, stop |
//! | `recovery` | the state from the files |
//! | `thread_group` | the threads, and the order in which they end |
//! | `hand_over` | the planned departure of a leader |
//! | `dispatcher` | the core and the tree behind their locks, and the routes to the threads |
//! | `effects` | how the core's outputs are carried out |
//! | `services`, `status`, `clock` | configuration, metrics, files; what the server does for clients; the time |
//! | `recording`, `ensemble_metrics` | what the core and the tree do, for the metrics |
//! | `locks` | the lock order |
//! | `reactor`, `connection`, `client_port`, `deadlines` | the threads that serve clients |
//! | `handshakes`, `logins` | threads for TLS handshakes and SASL logins of clients |
//! | `logger` | the thread of the transaction log |
//! | `snapshots`, `milestones`, `maintenance`, `huge_pages` | threads for work beside the requests |
//! | `words` | the thread that answers four-letter words |
//! | `admin`, `console`, `https`, `loopback`, `metrics_page`, `metrics_server`, `restore` | HTTP for operators |
//! | `health` | the facts of `oxkeeper_monitor::health`, and reports of its changes |
//! | `notify`, `signals`, `thread_dump`, `pulse` | the system around the process |

mod admin;
mod client_port;
mod clock;
mod connection;
mod console;
mod deadlines;
mod dispatcher;
mod effects;
mod ensemble_metrics;
mod failure;
mod hand_over;
mod handshakes;
mod health;
mod https;
mod huge_pages;
pub(crate) mod locks;
mod logger;
mod logins;
mod loopback;
mod maintenance;
mod metrics_page;
mod metrics_server;
mod milestones;
mod notify;
pub(crate) mod pulse;
mod reactor;
mod recording;
mod recovery;
mod restore;
mod server;
mod services;
mod signals;
mod snapshots;
mod status;
mod thread_dump;
mod thread_group;
mod words;

pub use failure::Failure;
pub use server::serve;
pub use thread_dump::answer_sigquit;
