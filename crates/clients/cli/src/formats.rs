//! The text that the shell reads and prints: paths, tokens, errors, and the formats of its files.

pub(crate) mod acl;
pub mod credentials;
pub mod export;
pub(crate) mod failure;
pub(crate) mod membership;
pub(crate) mod path;
pub(crate) mod text;
pub(crate) mod tokens;
