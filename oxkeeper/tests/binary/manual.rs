//! Checks the manual against the binary and against its own rules. The guides' commands need root
//! and run in `compat-tests`; `dev/xtask` checks the links, since it knows what packages ship.

mod examples;
mod generated;
mod style;
