//! Starts and controls servers, ensembles and their tools.

pub mod client_security;
pub mod ensemble;
pub mod kdc;
pub mod quorum_security;
pub mod reload;
pub mod subject;
pub mod tools;
