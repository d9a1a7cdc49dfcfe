//! Shell patterns as in fnmatch(3), for `find -name` and `-path`.

use fancy_regex::Regex;

/// The names that POSIX allows in `[[:name:]]`.
const CLASSES: [&str; 12] = [
    "alnum", "alpha", "blank", "cntrl", "digit", "graph", "lower", "print", "punct", "space",
    "upper", "xdigit",
];

/// A pattern with `*`, `?`, `[...]` and `\`. Wildcards also match slashes and leading dots.
pub(super) struct Glob(Regex);

impl Glob {
    /// Returns `None` if the pattern is invalid.
    pub(super) fn new(pattern: &str, ignores_case: bool) -> Option<Self> {
        let mut regex = String::from(if ignores_case { r"(?is)\A" } else { r"(?s)\A" });
        let mut rest = pattern.chars();
        // After an unclosed `[`, each `]` belongs to a named class. Searching for one again from
        // every other `[` would take quadratic time.
        let mut is_unclosed = false;
        while let Some(character) = rest.next() {
            match character {
                '*' => regex += ".*",
                '?' => regex += ".",
                '\\' => regex += &literal(rest.next()?),
                '[' if is_unclosed && named_class(rest.as_str()).is_none() => {
                    regex += &literal('[');
                }
                '[' => match bracket_expression(rest.as_str()) {
                    Some((class, after)) => {
                        regex += &class;
                        rest = after.chars();
                    }
                    None => {
                        regex += &literal('[');
                        is_unclosed = true;
                    }
                },
                _ => regex += &literal(character),
            }
        }
        Regex::new(&(regex + r"\z")).ok().map(Self)
    }

    /// Returns whether the whole text matches.
    pub(super) fn matches(&self, text: &str) -> bool {
        // Only backtracking can fail, and these expressions need none.
        self.0.is_match(text).unwrap_or(false)
    }
}

/// Returns the regex escape `\x{...}` that matches exactly this character.
fn literal(character: char) -> String {
    format!(r"\x{{{:x}}}", u32::from(character))
}

/// Splits the text after a `[` into the name of a class, as in `:alpha:]`, and the rest.
fn named_class(text: &str) -> Option<(&'static str, &str)> {
    let text = text.strip_prefix(':')?;
    CLASSES.iter().find_map(|name| Some((*name, text.strip_prefix(name)?.strip_prefix(":]")?)))
}

/// Translates the text after a `[`, and returns the class and the text after its `]`. Returns
/// `None` if there is no `]`.
fn bracket_expression(text: &str) -> Option<(String, &str)> {
    let negated = text.strip_prefix(['!', '^']);
    let mut rest = negated.unwrap_or(text);
    let mut members = String::new();
    loop {
        if let Some((name, after)) = rest.strip_prefix('[').and_then(named_class) {
            members += &format!("[:{name}:]");
            rest = after;
            continue;
        }

        // `]` and `-` are literal at the beginning, and `-` also at the end. A `-` forms a range
        // only after a literal character, whose escape ends with `}`.
        let mut characters = rest.chars();
        match characters.next()? {
            ']' if !members.is_empty() => {
                let caret = if negated.is_some() { "^" } else { "" };
                return Some((format!("[{caret}{members}]"), characters.as_str()));
            }
            '-' if members.ends_with('}') && !rest.starts_with("-]") => members.push('-'),
            '\\' => members += &literal(characters.next()?),
            character => members += &literal(character),
        }
        rest = characters.as_str();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_fnmatch() {
        for (pattern, matching, other) in [
            ("lock", "lock", "locks"),
            ("lock-*", "lock-", "a-lock-1"),
            ("*a*b", ".a/ab", "aba"),
            ("?", "ü", "ab"),
            ("a.(b)+$", "a.(b)+$", "ax(b)+$"),
            ("[a-cx]", "b", "-"),
            ("[!a-c]", "d", "b"),
            ("[^a]", "^", "a"),
            ("[]a]", "]", "b"),
            ("[-a]", "-", "b"),
            ("[a-]", "-", "b"),
            ("[a&&b]", "&", "c"),
            ("[[:digit:]_]x", "7x", "dx"),
            ("[a", "[a", "a"),
            ("[[a[:digit:]", "[[ad", "7"),
            (r"\*", "*", "a"),
            ("", "", "a"),
            ("A", "A", "a"),
        ] {
            let glob = Glob::new(pattern, false).expect(pattern);
            assert!(glob.matches(matching) && !glob.matches(other), "{pattern}");
        }
        assert!(Glob::new("Ü[a-c]*", true).unwrap().matches("üBx"));
    }

    #[test]
    fn many_stars_do_not_hide_a_match_in_a_long_name() {
        let glob = Glob::new(&("*a".repeat(20) + "b*"), false).unwrap();
        assert!(glob.matches(&("a".repeat(20) + "b" + &"a".repeat(100_000))));
    }

    #[test]
    fn many_unclosed_brackets_are_literal() {
        for text in ["[".repeat(30_000), "[:".repeat(15_000)] {
            assert!(Glob::new(&text, false).unwrap().matches(&text));
        }
    }

    #[test]
    fn invalid_patterns_are_rejected() {
        for pattern in ["[z-a]", "a\\"] {
            assert!(Glob::new(pattern, false).is_none(), "{pattern}");
        }
    }
}
