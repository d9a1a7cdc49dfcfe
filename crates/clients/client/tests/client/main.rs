//! Integration tests of `oxkeeper-client`.

mod common;
mod connect_strings;
mod connect_timeouts;
mod large_frames;
mod outages;
mod random;
mod state_machine;
