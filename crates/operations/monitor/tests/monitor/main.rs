//! Integration tests of `oxkeeper-monitor`.

mod admin;
mod four_letter;
