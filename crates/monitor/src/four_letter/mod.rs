//! The answers to four-letter words, which are those of ZooKeeper 3.9.6.
//!
//! The runtime gathers the data of an answer (`view`), which `render` prints. It also reads the
//! words from the sockets, and carries out `srst`, `crst` and `stmk`.

pub mod environment;
pub mod render;
pub mod view;

pub use oxkeeper_config::four_letter::{Command, Needs, Whitelist};
pub use render::{Chunks, may_be_long, render};
pub use view::*;
