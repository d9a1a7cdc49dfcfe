//! Integration tests of `oxkeeper-java-text`.

mod patterns;
mod properties;
