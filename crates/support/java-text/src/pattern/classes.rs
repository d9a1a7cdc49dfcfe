//! Translates Java's named character classes, such as `\w` and `\p{Alpha}`, for `fancy-regex` (the
//! engine). Each result lists the members of a class, to be put inside `[...]`. Most of these
//! classes are ASCII-only in Java, but cover all of Unicode in the engine.

/// Line terminators, which `.` does not match.
pub(super) const LINE_TERMINATORS: &str = r"\n\r\x{85}\x{2028}\x{2029}";
/// The members of `\v`.
pub(super) const VERTICAL_WHITESPACE: &str = r"\n-\r\x{85}\x{2028}\x{2029}";

/// The POSIX classes: the name, the ASCII members, and the Unicode members. The Unicode members
/// apply with the flag `U` or the prefix `Is`.
const POSIX: [(&str, &str, &str); 13] = [
    ("Lower", "a-z", r"\p{Lowercase}"),
    ("Upper", "A-Z", r"\p{Uppercase}"),
    ("ASCII", r"\x00-\x7f", r"\x00-\x7f"),
    ("Alpha", "a-zA-Z", r"\p{Alphabetic}"),
    ("Digit", "0-9", r"\p{Nd}"),
    ("Alnum", "a-zA-Z0-9", r"\p{Alphabetic}\p{Nd}"),
    ("Punct", r"\x21-\x2f\x3a-\x40\x5b-\x60\x7b-\x7e", r"\p{P}"),
    ("Graph", r"\x21-\x7e", r"[^\p{Z}\p{Cc}\p{Cn}]"),
    ("Print", r"\x20-\x7e", r"[^\p{Zl}\p{Zp}\p{Cc}\p{Cn}]"),
    ("Blank", r"\x20\t", r"\p{Zs}\t"),
    ("Cntrl", r"\x00-\x1f\x7f", r"\p{Cc}"),
    ("XDigit", "0-9a-fA-F", r"\p{Nd}\p{Hex_Digit}"),
    ("Space", r"\x20\t-\r", r"\p{White_Space}"),
];

/// The name and members of each class that stands for a predicate of `java.lang.Character`.
const JAVA_CHARACTER_CLASSES: [(&str, &str); 9] = [
    ("javaLowerCase", r"\p{Lowercase}"),
    ("javaUpperCase", r"\p{Uppercase}"),
    ("javaAlphabetic", r"\p{Alphabetic}"),
    ("javaLetter", r"\p{L}"),
    ("javaDigit", r"\p{Nd}"),
    ("javaLetterOrDigit", r"\p{L}\p{Nd}"),
    ("javaSpaceChar", r"\p{Z}"),
    ("javaWhitespace", r"\t-\r\x1c-\x1f[\p{Z}&&[^\x{a0}\x{2007}\x{202f}]]"),
    ("javaISOControl", r"\p{Cc}"),
];

/// Returns the members of `\d`, `\w`, `\s`, `\h` or `\v`.
pub(super) fn shorthand_class(letter: char, is_unicode: bool) -> Option<&'static str> {
    Some(match (letter, is_unicode) {
        ('d', false) => "0-9",
        ('w', false) => "a-zA-Z0-9_",
        ('s', false) => r"\x20\t-\r",
        ('d', true) => r"\d",
        ('w', true) => r"\w",
        ('s', true) => r"\s",
        ('h', _) => r"\x20\t\x{a0}\x{1680}\x{180e}\x{2000}-\x{200a}\x{202f}\x{205f}\x{3000}",
        ('v', _) => VERTICAL_WHITESPACE,
        _ => return None,
    })
}

/// Returns the members of `\p{name}`, or `None` if the class is unknown or the engine lacks it, as
/// it does Unicode blocks.
pub(super) fn property_class(name: &str, is_unicode: bool, ignores_case: bool) -> Option<String> {
    let unprefixed = name.strip_prefix("Is");
    let posix = POSIX.iter().find(|(known, ..)| match unprefixed {
        Some(name) => known.eq_ignore_ascii_case(name),
        None => *known == name,
    });
    let members = if let Some((_, ascii, unicode)) = posix {
        (if is_unicode || unprefixed.is_some() { *unicode } else { *ascii }).to_owned()
    } else if let Some((_, members)) =
        JAVA_CHARACTER_CLASSES.iter().find(|(known, _)| *known == name)
    {
        (*members).to_owned()
    } else {
        let is_category = name.len() <= 2 && name.starts_with(|c: char| c.is_ascii_uppercase());
        let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || "_=".contains(c));
        let members = format!(r"\p{{{}}}", unprefixed.unwrap_or(name));
        let is_java_class = is_plain && (is_category || unprefixed.is_some() || name.contains('='));
        (is_java_class && fancy_regex::Regex::new(&members).is_ok()).then_some(members)?
    };

    Some(match members.as_str() {
        "a-z" | "A-Z" if ignores_case => "a-zA-Z".to_owned(),
        r"\p{Ll}" | r"\p{Lu}" | r"\p{Lt}" if ignores_case => r"\p{LC}".to_owned(),
        r"\p{Lowercase}" | r"\p{Uppercase}" if ignores_case => r"\p{Cased}".to_owned(),
        _ => members,
    })
}
