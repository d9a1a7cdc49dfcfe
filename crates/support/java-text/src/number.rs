//! Integers as Java parses them. Only ASCII digits are accepted; Java also takes other scripts.

/// A text that is no number of the wanted range. It is shown as the message of Java's exception.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NumberError {
    /// [`decode`] got an empty text.
    #[error("Zero length string")]
    Empty,
    /// [`decode`] found a sign after the prefix or after another sign.
    #[error("Sign character in wrong position")]
    MisplacedSign,
    /// The digits are invalid, or out of range.
    #[error("For input string: \"{text}\"{}", if *radix == 10 { String::new() } else { format!(" under radix {radix}") })]
    Invalid {
        /// The digits, with their sign.
        text: String,
        /// Their radix.
        radix: u32,
    },
}

/// Parses a number as `Integer.parseInt` and `Long.parseLong` do.
///
/// # Errors
/// The text is no number, or not one of this type.
pub fn parse<T: TryFrom<i128>>(text: &str, radix: u32) -> Result<T, NumberError> {
    let number = i128::from_str_radix(text, radix).ok().and_then(|number| number.try_into().ok());
    number.ok_or_else(|| NumberError::Invalid { text: text.to_owned(), radix })
}

/// Parses a number as `Integer.decode` and `Long.decode` do: decimal, hexadecimal after `0x` or
/// `#`, octal after `0`.
///
/// # Errors
/// The text is no number, or not one of this type.
pub fn decode<T: TryFrom<i128>>(text: &str) -> Result<T, NumberError> {
    if text.is_empty() {
        return Err(NumberError::Empty);
    }

    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let hexadecimal = ["0x", "0X", "#"].iter().find_map(|prefix| unsigned.strip_prefix(prefix));
    let octal = unsigned.strip_prefix('0').filter(|digits| !digits.is_empty());
    let (digits, radix) = match (hexadecimal, octal) {
        (Some(digits), _) => (digits, 16),
        (None, Some(digits)) => (digits, 8),
        (None, None) => (unsigned, 10),
    };

    if digits.starts_with(['-', '+']) {
        return Err(NumberError::MisplacedSign);
    }
    let sign = if text.starts_with('-') { "-" } else { "" };
    parse(&format!("{sign}{digits}"), radix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_decoded_as_in_java() {
        for (text, expected) in [
            ("0", Ok(0)),
            ("+10", Ok(10)),
            ("0X10", Ok(16)),
            ("#ff", Ok(255)),
            ("010", Ok(8)),
            ("-0x1", Ok(-1)),
            ("0x100000001", Ok(0x1_0000_0001)),
            ("-9223372036854775808", Ok(i64::MIN)),
            ("9223372036854775808", Err("For input string: \"9223372036854775808\"")),
            ("", Err("Zero length string")),
            ("0x", Err("For input string: \"\" under radix 16")),
            ("-08", Err("For input string: \"-8\" under radix 8")),
            ("abc", Err("For input string: \"abc\"")),
            ("--1", Err("Sign character in wrong position")),
            ("0x+1", Err("Sign character in wrong position")),
        ] {
            let found = decode::<i64>(text).map_err(|error| error.to_string());
            assert_eq!(found, expected.map_err(str::to_owned), "{text}");
        }
    }
}
