//! Integration tests of `oxkeeper-client`.

mod common;
mod connect_strings;
mod outages;
mod random;
mod state_machine;
