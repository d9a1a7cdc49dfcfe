//! Sets and hash tables of 32-bit ids.

pub(crate) mod free_slots;
pub(crate) mod id_set;
pub(crate) mod id_table;
