//! Clients that talk to a server at an address.

pub mod c_library;
pub mod client;
pub mod connection;
pub mod four_letter;
pub mod http;
pub mod mask;
pub mod wire;
