//! The parts of a znode, and their layout in memory.

pub(crate) mod acls;
pub(crate) mod children;
pub(crate) mod contents;
pub mod digest;
pub(crate) mod owners;
pub(crate) mod slots;
