//! Clients that keep working while a test disturbs the servers.

pub mod background;
pub mod load;
pub mod recorded_load;
pub mod writer;
