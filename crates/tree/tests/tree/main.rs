//! Integration tests of `oxkeeper-tree`.

mod model;
mod rules;
mod watches;
