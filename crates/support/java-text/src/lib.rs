//! Text as Java and its common libraries write and read it: dates with time zones, `.properties`
//! files, regular expressions, system properties, numbers, JSON strings, command lines, and the
//! messages of system errors. [`bounded`] limits the size of such input.

#![forbid(unsafe_code)]

pub mod bounded;
pub mod commons_cli;
pub mod date;
pub mod encoding;
pub mod json;
pub mod jvm;
pub mod number;
pub mod pattern;
pub mod properties;
pub mod system;
pub mod zone;

pub use date::{CivilDateTime, JavaDate, JavaDateTime};
pub use zone::{Zone, ZoneSetting};

/// Returns the message of an error without the `(os error N)` that Rust appends and Java does not.
pub fn os_error_text(error: impl std::fmt::Display) -> String {
    let mut text = error.to_string();
    text.truncate(text.find(" (os error").unwrap_or(text.len()));
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn os_error_number_is_removed_from_messages() {
        assert_eq!(
            os_error_text(std::io::Error::from_raw_os_error(2)),
            "No such file or directory"
        );
        assert_eq!(os_error_text("no number (really)"), "no number (really)");
    }
}
