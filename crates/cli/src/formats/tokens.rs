//! Splits a line into tokens as zkCli does: at whitespace, except within quotes around a whole
//! token. There are no escapes.

/// Returns whether a character is whitespace, as `\s` in Java's regular expressions.
fn is_java_whitespace(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\n' | '\u{b}' | '\u{c}' | '\r')
}

/// Splits a line into tokens, with two quirks of zkCli. A line of only whitespace has one token,
/// its last character. An unclosed quote is skipped, except after whitespace that no earlier token
/// has consumed: it then starts a token that includes the last of that whitespace.
pub(crate) fn split(line: &str) -> Vec<String> {
    let characters: Vec<char> = line.chars().collect();
    let mut tokens = Vec::new();
    let mut at = 0;
    while at < characters.len() {
        let first = at + characters[at..].iter().take_while(|c| is_java_whitespace(**c)).count();
        let bare_end = |from: usize| {
            from + characters[from..].iter().take_while(|c| !is_java_whitespace(**c)).count()
        };
        // `token` is the range of the token's text, and `end` the index after any closing quote.
        let (token, end) = match characters.get(first) {
            Some(&quote @ ('"' | '\'')) => {
                match characters[first + 1..].iter().position(|c| *c == quote) {
                    Some(length) => (first + 1..first + 1 + length, first + length + 2),
                    None if first > at => (first - 1..bare_end(first), bare_end(first)),
                    None => {
                        at += 1;
                        continue;
                    }
                }
            }
            Some(_) => (first..bare_end(first), bare_end(first)),
            None => (first - 1..first, first),
        };

        tokens.push(characters[token].iter().collect());
        at = end + characters[end..].iter().take_while(|c| is_java_whitespace(**c)).count();
    }
    tokens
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
            assert_eq!(split(line), tokens, "{line:?}");
        }
    }
}
