//! Queries running members and interprets their answers, for `preflight` and `status`.

pub(crate) mod electorate;
pub(crate) mod probe;
pub(crate) mod release;
