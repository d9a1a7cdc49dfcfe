//! Queries a server without a session, by four-letter commands or HTTP. `top` uses this, and so do
//! the operator tools of the binary, such as `status` and `preflight`.

pub mod address;
pub mod endpoint;
pub mod health;
pub mod http;
pub mod query;
pub mod srvr;
pub mod state;
