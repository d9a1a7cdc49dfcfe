//! Records what the server's threads observe while they work, for the health checks and the
//! metrics. Nothing here affects how a request is handled; `operator` reports the results.
//!
//! | module | content |
//! |---|---|
//! | `health` | the evidence for the health checks |
//! | `prepare_metrics` | what the core has done with a batch of inputs |
//! | `apply_metrics` | the transactions that are applied to the tree |
//! | `ensemble_metrics` | proposals, ACKs and commits, which only members have |

pub(crate) mod apply_metrics;
pub(crate) mod ensemble_metrics;
pub mod health;
pub(crate) mod prepare_metrics;
