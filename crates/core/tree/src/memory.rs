//! Allocators and shared buffers, which know nothing of znodes.

pub(crate) mod blocks;
pub(crate) mod heap;
pub mod shared;
pub(crate) mod slab;
