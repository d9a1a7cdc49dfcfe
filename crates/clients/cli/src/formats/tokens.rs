//! Splits a line into tokens as zkCli does: at whitespace, except within quotes around a whole
//! token. There are no escapes.

use oxkeeper_proto::java_string;

/// Returns whether a character is whitespace, as `\s` in Java's regular expressions.
fn is_java_whitespace(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\n' | '\u{b}' | '\u{c}' | '\r')
}

/// The tokens of an input line.
#[derive(Debug, Default)]
pub(crate) struct Line {
    pub tokens: Vec<String>,
    /// Why the tokens may differ from what the user meant.
    pub flaw: Option<Flaw>,
}

/// A mistake in a line that zkCli ignores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Flaw {
    #[error(
        "Unclosed quote; the command was not run. Close it on the same line, or put the word in \
         quotes of the other kind."
    )]
    UnclosedQuote,
    #[error(
        "The line is not valid UTF-8; the command was not run. Convert the input, or write binary \
         data with `set -b` or `set --file`."
    )]
    InvalidText,
}

/// Decodes a line as Java does, and splits it into tokens.
pub(crate) fn parse(bytes: &[u8]) -> Line {
    match std::str::from_utf8(bytes) {
        Ok(text) => split(text),
        Err(_) => Line { flaw: Some(Flaw::InvalidText), ..split(&java_string::decode(bytes)) },
    }
}

/// Splits a line into tokens, with two quirks of zkCli. A line of only whitespace has one token,
/// its last character. An unclosed quote is skipped, except after whitespace that no earlier token
/// has consumed: it then starts a token that includes the last of that whitespace.
pub(crate) fn split(text: &str) -> Line {
    let skip_whitespace =
        |from: usize| text.len() - text[from..].trim_start_matches(is_java_whitespace).len();
    let bare_end =
        |from: usize| text[from..].find(is_java_whitespace).map_or(text.len(), |end| from + end);

    let mut line = Line::default();
    let mut at = 0;
    while at < text.len() {
        let first = skip_whitespace(at);
        // `token` is the range of the token's text, and `end` the index after any closing quote.
        // Quotes and whitespace have one byte each.
        let (token, end) = match text[first..].chars().next() {
            Some(quote @ ('"' | '\'')) => match text[first + 1..].find(quote) {
                Some(length) => (first + 1..first + 1 + length, first + length + 2),
                None => {
                    line.flaw = Some(Flaw::UnclosedQuote);
                    if first == at {
                        at += 1;
                        continue;
                    }
                    (first - 1..bare_end(first), bare_end(first))
                }
            },
            Some(_) => (first..bare_end(first), bare_end(first)),
            None => (first - 1..first, first),
        };

        line.tokens.push(text[token].to_owned());
        at = skip_whitespace(end);
    }
    line
}

/// Splits pasted text into commands, at each line break that is not inside a quoted token.
pub(crate) fn split_commands(text: &str) -> Vec<&str> {
    let mut commands = Vec::new();
    let mut start = 0;
    let mut quoted_until = 0;
    for (at, c) in text.char_indices() {
        match c {
            _ if at < quoted_until => {}
            '"' | '\'' if text[..at].ends_with(is_java_whitespace) => {
                quoted_until = text[at + 1..].find(c).map_or(0, |length| at + length + 2);
            }
            '\r' | '\n' => {
                commands.push(&text[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }

    commands.push(&text[start..]);
    commands.retain(|command| !command.chars().all(is_java_whitespace));
    commands
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pasted_text_is_split_at_line_breaks_outside_quotes() {
        for (text, commands) in [
            ("ls /\r\n \nls /a\n", ["ls /", "ls /a"]),
            ("set /a '{\n \"é\": 1\n}'\nls /", ["set /a '{\n \"é\": 1\n}'", "ls /"]),
            ("set /a it's\nset /b it's", ["set /a it's", "set /b it's"]),
            ("set /a 'open\nls /", ["set /a 'open", "ls /"]),
        ] {
            assert_eq!(split_commands(text), commands);
        }
    }

    #[test]
    fn lines_are_split_as_zkcli_does() {
        for (line, tokens) in [
            ("", &[] as &[&str]),
            ("ls /", &["ls", "/"]),
            ("  ls \t / ", &["ls", "/"]),
            (" ", &[" "]),
            ("  \t", &["\t"]),
            ("create \"/with space\" 'some \"data\"'", &["create", "/with space", "some \"data\""]),
            ("set /a \"\"", &["set", "/a", ""]),
            ("set /a b\"c d\"", &["set", "/a", "b\"c", "d\""]),
            ("\"a\"b", &["a", "b"]),
            ("set /a \"open end", &["set", "/a", "open", "end"]),
            (" \"open end", &[" \"open", "end"]),
            ("'", &[]),
            ("get /ü", &["get", "/ü"]),
        ] {
            assert_eq!(split(line).tokens, tokens, "{line:?}");
        }
    }

    #[test]
    fn only_unclosed_quotes_at_the_start_of_a_word_and_invalid_text_are_flaws() {
        for line in
            ["set /a it's", "set /a 5\"", "set /a \"it's\"", "set /a '\"'", "set /a \u{fffd}"]
        {
            assert_eq!(parse(line.as_bytes()).flaw, None, "{line}");
        }
        for line in ["'", " 'a", "set /a \"b", "set /a 'b\"", "set /a \"b\"\""] {
            assert_eq!(parse(line.as_bytes()).flaw, Some(Flaw::UnclosedQuote), "{line}");
        }
        assert_eq!(parse(b"set /a caf\xe9").flaw, Some(Flaw::InvalidText));
    }
}
