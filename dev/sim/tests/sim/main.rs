//! Integration tests of `oxkeeper-sim`.

mod cluster;
mod mutants;
mod scaling;
mod standalone;
