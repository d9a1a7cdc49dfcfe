//! Responses to four-letter commands, compatible with ZooKeeper 3.9.6.
//!
//! The server crate reads the command from the socket, performs the side effects of `srst`, `crst`
//! and `stmk`, and collects the data (`view`). `render` formats it.

pub mod environment;
pub mod render;
pub mod view;

pub use oxkeeper_config::four_letter::{Command, ViewParts, Whitelist};
pub use render::{ChunkWriter, has_long_response, render};
pub use view::*;
