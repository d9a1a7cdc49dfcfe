//! The shell, the scripts, the operator's tools and the guides that use them.

mod backup;
mod benchmark;
mod cli;
mod data_tools;
mod dual_stack;
mod guides;
mod history;
mod session_admin;
mod zkserver;
