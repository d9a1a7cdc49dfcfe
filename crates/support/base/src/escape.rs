//! Escapes untrusted text for logs and terminals.

use std::fmt::{self, Write as _};

/// Returns whether a terminal would act on a character instead of showing it: control characters,
/// Unicode line separators, and bidirectional overrides, which reorder the text after them.
pub fn is_unsafe(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// How an escaped character is written.
#[derive(Clone, Copy, Debug)]
pub enum Notation {
    /// `\n` and `\u{1b}`, for logs and messages.
    Rust,
    /// `\u000a` and `\u001b`, for the command line. JSON text keeps its meaning.
    Json,
    /// Replaces each escaped character by this one, for text whose length must not grow.
    Placeholder(char),
}

/// Displays a value with its [unsafe](is_unsafe) characters escaped, without allocating.
#[derive(Clone, Copy, Debug)]
pub struct Escaped<T> {
    value: T,
    notation: Notation,
    kept: &'static [char],
    is_controls_only: bool,
}

impl<T: fmt::Display> Escaped<T> {
    /// Escapes all unsafe characters, so that the result is one line.
    pub fn new(value: T, notation: Notation) -> Self {
        Self { value, notation, kept: &[], is_controls_only: false }
    }

    /// Leaves these characters as they are.
    #[must_use]
    pub fn except(self, kept: &'static [char]) -> Self {
        Self { kept, ..self }
    }

    /// If `is_controls_only` is true, escapes only control characters, and leaves Unicode line
    /// separators and bidirectional overrides as they are. Output to files and pipes uses this,
    /// because its format must stay stable.
    #[must_use]
    pub fn controls_only(self, is_controls_only: bool) -> Self {
        Self { is_controls_only, ..self }
    }
}

impl<T: fmt::Display> fmt::Display for Escaped<T> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { notation, kept, is_controls_only, .. } = *self;
        write!(Escaper { out, notation, kept, is_controls_only }, "{}", self.value)
    }
}

/// A writer that escapes the text of an [`Escaped`] value on its way to the formatter.
struct Escaper<'a, 'b> {
    out: &'a mut fmt::Formatter<'b>,
    notation: Notation,
    kept: &'static [char],
    is_controls_only: bool,
}

impl fmt::Write for Escaper<'_, '_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let mut written = 0;
        // Most text is printable ASCII, which is skipped without decoding it.
        let mut next = 0;
        while let Some(skipped) =
            text.as_bytes()[next..].iter().position(|it| !(b' '..=b'~').contains(it))
        {
            let at = next + skipped;
            let character = text[at..].chars().next().expect("a byte was found");
            next = at + character.len_utf8();

            let is_escaped =
                if self.is_controls_only { character.is_control() } else { is_unsafe(character) };
            if !is_escaped || self.kept.contains(&character) {
                continue;
            }
            self.out.write_str(&text[written..at])?;
            written = next;
            match self.notation {
                Notation::Rust => write!(self.out, "{}", character.escape_default()),
                Notation::Json => write!(self.out, "\\u{:04x}", u32::from(character)),
                Notation::Placeholder(placeholder) => self.out.write_char(placeholder),
            }?;
        }
        self.out.write_str(&text[written..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_notations_escape_the_same_characters() {
        let text = "é\t\n\u{1b}\u{85}\u{202e}\u{2066}\\z";
        for (notation, expected) in [
            (Notation::Rust, r"é\t\n\u{1b}\u{85}\u{202e}\u{2066}\z"),
            (Notation::Json, r"é\u0009\u000a\u001b\u0085\u202e\u2066\z"),
            (Notation::Placeholder('?'), r"é??????\z"),
        ] {
            assert_eq!(Escaped::new(text, notation).to_string(), expected);
        }
        let kept = Escaped::new(text, Notation::Placeholder('.')).except(&['\t', '\n']);
        assert_eq!(kept.to_string(), "é\t\n....\\z");
    }
}
