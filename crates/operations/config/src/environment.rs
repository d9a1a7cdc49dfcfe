//! Reads the files of variables that scripts source (`java.env`, `zookeeper-env.sh`) without a
//! shell, as in the container image.
//!
//! It supports assignments, with or without `export`, with quotes and variables. Everything else is
//! an error, since later lines may depend on it.

use std::collections::BTreeMap;
use std::fmt;
use std::iter::Peekable;
use std::str::Chars;

/// Shell commands that set no variable. Their lines are skipped.
const IGNORED_COMMANDS: &[&str] = &["echo", "ulimit", "umask", "set", "true", ":", "unalias"];
/// The most characters that [`Reader::rest_of_word`] reads ahead. This limits the excerpt in an
/// error message.
const MAX_EXCERPT_CHARS: usize = 20;

/// A command that needs a shell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnsupportedSyntax {
    /// Number of its line, from 1.
    pub line: usize,
    /// The beginning of the command. It excludes any value, which may be a secret.
    pub excerpt: String,
}

impl fmt::Display for UnsupportedSyntax {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{} needs a shell; only assignments such as JVMFLAGS=\"-Dname=value $JVMFLAGS\" are \
             supported",
            self.excerpt
        )
    }
}

/// Evaluates the assignments of a script, and adds them to `assignments`. `outer` looks up the
/// variables that the script has not assigned.
///
/// # Errors
/// The first command that is not an assignment.
pub fn read(
    text: &str,
    outer: impl Fn(&str) -> Option<String>,
    assignments: &mut BTreeMap<String, String>,
) -> Result<(), UnsupportedSyntax> {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text).replace("\r\n", "\n");

    let mut reader = Reader {
        rest: text.chars().peekable(),
        line: 1,
        command_start_line: 1,
        outer: &outer,
        assignments,
    };
    while reader.command()? {}
    Ok(())
}

/// A parser of the supported shell syntax, which evaluates assignments as it reads them.
struct Reader<'a> {
    rest: Peekable<Chars<'a>>,
    line: usize,
    /// The line on which the command began.
    command_start_line: usize,
    /// Looks up a variable that the script has not assigned.
    outer: &'a dyn Fn(&str) -> Option<String>,
    assignments: &'a mut BTreeMap<String, String>,
}

impl Reader<'_> {
    fn next(&mut self) -> Option<char> {
        let character = self.rest.next();
        self.line += usize::from(character == Some('\n'));
        character
    }

    /// Returns the error for the current command, with `excerpt` as the part that needs a shell.
    fn refuse<T>(&self, excerpt: impl Into<String>) -> Result<T, UnsupportedSyntax> {
        Err(UnsupportedSyntax { line: self.command_start_line, excerpt: excerpt.into() })
    }

    fn value_of(&self, name: &str) -> Option<String> {
        self.assignments.get(name).cloned().or_else(|| (self.outer)(name))
    }

    /// Reads one command and its end. Returns false at the end of the text.
    fn command(&mut self) -> Result<bool, UnsupportedSyntax> {
        // Only the first word of a command can be `export` or an ignored command.
        let mut is_first = true;
        let mut exports = false;
        self.command_start_line = self.line;

        loop {
            self.skip_whitespace();
            match self.rest.peek() {
                None => return Ok(false),
                Some('\n' | ';') => {
                    self.next();
                    return Ok(true);
                }
                Some('#') => self.skip_line(),
                Some(_) => {
                    let name = self.name();
                    match self.rest.peek().copied() {
                        Some('=') if !name.is_empty() => {
                            self.next();
                            let value = self.word()?;
                            self.assignments.insert(name, value);
                        }
                        Some(' ' | '\t' | '\n' | ';') | None if is_first && name == "export" => {
                            exports = true
                        }
                        // `export NAME` of a variable that is set already.
                        Some(' ' | '\t' | '\n' | ';') | None if exports && !name.is_empty() => {}
                        _ if is_first
                            && IGNORED_COMMANDS.contains(&self.rest_of_word(&name).as_str()) =>
                        {
                            self.skip_line()
                        }
                        _ => {
                            let excerpt = self.rest_of_word(&name);
                            return self.refuse(excerpt);
                        }
                    }
                    is_first = false;
                }
            }
        }
    }

    fn skip_whitespace(&mut self) {
        loop {
            match self.rest.peek().copied() {
                Some(' ' | '\t') => {
                    self.next();
                }
                Some('\\') if self.rest.clone().nth(1) == Some('\n') => {
                    self.next();
                    self.next();
                }
                _ => return,
            }
        }
    }

    fn skip_line(&mut self) {
        while self.rest.peek().is_some_and(|character| *character != '\n') {
            self.next();
        }
    }

    /// Reads the name of a variable: letters, underscores, and digits after the first character.
    /// Returns an empty string if no name starts here.
    fn name(&mut self) -> String {
        let mut name = String::new();
        while let Some(character) = self.rest.next_if(|c| {
            c.is_ascii_alphabetic() || *c == '_' || (!name.is_empty() && c.is_ascii_digit())
        }) {
            name.push(character);
        }
        name
    }

    /// Returns `prefix` and the rest of the current word, up to whitespace, `=` or `;`. It consumes
    /// no input.
    fn rest_of_word(&self, prefix: &str) -> String {
        let rest = self
            .rest
            .clone()
            .take_while(|c| !c.is_whitespace() && !matches!(c, '=' | ';'))
            .take(MAX_EXCERPT_CHARS);
        prefix.chars().chain(rest).collect()
    }

    /// Reads a value with quoted and unquoted parts, up to whitespace or the end of the command.
    fn word(&mut self) -> Result<String, UnsupportedSyntax> {
        let mut word = String::new();
        while let Some(&character) = self.rest.peek() {
            match character {
                ' ' | '\t' | '\n' | ';' => break,
                '&' | '|' | '<' | '>' | '(' | ')' | '`' | '~' | '*' | '?' | '[' => {
                    return self.refuse(character);
                }
                '\'' => {
                    self.next();
                    while let Some(character) = self.quoted('\'')? {
                        word.push(character);
                    }
                }
                '"' => {
                    self.next();
                    self.in_double_quotes(&mut word)?;
                }
                '\\' => {
                    self.next();
                    // A backslash escapes the next character. Before a newline, it joins the lines.
                    word.extend(self.next().filter(|character| *character != '\n'));
                }
                '$' => {
                    self.next();
                    word += &self.variable()?;
                }
                _ => word.extend(self.next()),
            }
        }
        Ok(word)
    }

    /// Returns the next character within quotes, and `None` after the closing one.
    fn quoted(&mut self, quote: char) -> Result<Option<char>, UnsupportedSyntax> {
        match self.next() {
            None => self.refuse(format!("an unclosed {quote}")),
            Some(character) => Ok(Some(character).filter(|character| *character != quote)),
        }
    }

    fn in_double_quotes(&mut self, word: &mut String) -> Result<(), UnsupportedSyntax> {
        while let Some(character) = self.quoted('"')? {
            match character {
                '$' => *word += &self.variable()?,
                '`' => return self.refuse('`'),
                '\\' => match self.next() {
                    Some('\n') | None => {}
                    Some(escaped @ ('"' | '\\' | '$' | '`')) => word.push(escaped),
                    Some(other) => word.extend(['\\', other]),
                },
                other => word.push(other),
            }
        }
        Ok(())
    }

    /// Returns the value of the variable after a dollar sign: `$NAME`, `${NAME}`,
    /// `${NAME:-default}`, `${NAME-default}`.
    fn variable(&mut self) -> Result<String, UnsupportedSyntax> {
        if self.rest.next_if_eq(&'{').is_none() {
            let name = self.name();
            // Without a name, `$` is a literal character before a separator. Anything else, such as
            // `$(` or `$1`, needs a shell.
            return match self.rest.peek() {
                _ if !name.is_empty() => Ok(self.value_of(&name).unwrap_or_default()),
                Some(' ' | '\t' | '\n' | ';' | '"' | '/' | ':' | '.' | ',' | '=' | '%') | None => {
                    Ok("$".to_owned())
                }
                _ => self.refuse(self.rest_of_word("$")),
            };
        }

        let name = self.name();
        // With a colon, an empty variable is treated as unset.
        let has_colon = self.rest.next_if_eq(&':').is_some();
        let value = self.value_of(&name).filter(|value| !has_colon || !value.is_empty());

        match self.next() {
            Some('}') if !name.is_empty() && !has_colon => Ok(value.unwrap_or_default()),
            Some('-') if !name.is_empty() => {
                let mut default = String::new();
                loop {
                    match self.next() {
                        Some('}') => return Ok(value.unwrap_or(default)),
                        Some('$') => default += &self.variable()?,
                        Some('"' | '\'' | '`' | '\\') | None => {
                            return self.refuse(format!("${{{name}...}}"));
                        }
                        Some(other) => default.push(other),
                    }
                }
            }
            _ => self.refuse(format!("${{{name}...}}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(text: &str) -> Result<BTreeMap<String, String>, UnsupportedSyntax> {
        let mut assignments = BTreeMap::new();
        read(text, |name| (name == "OUTER").then(|| "o p".to_owned()), &mut assignments)
            .map(|()| assignments)
    }

    #[test]
    fn common_shell_assignments_are_parsed() {
        for (text, name, value) in [
            ("\u{feff}# x\r\nA=1 # y\r\n", "A", "1"),
            ("A='1'; export A", "A", "1"),
            ("export A=\"-Dx=1 $OUTER\"\nA=\"$A -Dy\"\n", "A", "-Dx=1 o p -Dy"),
            ("A=\"-Xmx1g \\\n  -Dx=1\"", "A", "-Xmx1g   -Dx=1"),
            ("A=${NONE:-${OUTER}}/x", "A", "o p/x"),
            ("E=\nA=[${E-d}${E:-e}]", "E", ""),
            ("ulimit -n 99\nset -a\nA=b", "A", "b"),
        ] {
            let assignments = run(text);
            if text.contains('[') {
                assert_eq!(assignments.unwrap_err().excerpt, "[", "a pattern needs the files");
            } else {
                assert_eq!(
                    assignments.unwrap().get(name).map(String::as_str),
                    Some(value),
                    "{text:?}"
                );
            }
        }
    }

    #[test]
    fn unsupported_shell_syntax_is_reported_with_its_line() {
        for (text, line, excerpt) in [
            ("A=1\nif [ -n \"$A\" ]; then\nB=2\nfi", 2, "if"),
            ("A=$(hostname)", 1, "$(hostname)"),
            ("\nA=`hostname`", 2, "`"),
            ("A=secret B", 1, "B"),
            ("[ -n \"$A\" ] && A=1", 1, "["),
            ("A=\"secret", 1, "an unclosed \""),
            ("A=${B#x}", 1, "${B...}"),
            (". other", 1, "."),
        ] {
            assert_eq!(
                run(text),
                Err(UnsupportedSyntax { line, excerpt: excerpt.to_owned() }),
                "{text:?}"
            );
        }
    }
}
