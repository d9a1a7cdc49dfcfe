//! Checks what a load has recorded, and the trees after it.

pub mod assertions;
pub mod consistency;
