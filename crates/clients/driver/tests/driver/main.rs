//! Integration tests of `oxkeeper-driver`.

mod requests;
mod security;
