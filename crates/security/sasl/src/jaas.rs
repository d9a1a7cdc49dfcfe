//! Parses JAAS configuration files with the grammar of the JDK's `ConfigFile`. The module `section`
//! interprets the login modules.
//!
//! Errors must not reveal passwords. If a password has missing or unescaped quotes, its pieces are
//! parsed as option, class or section names. So a name that follows an option value on the same
//! line counts as *secret*, and messages show its line number instead.

use oxkeeper_java_text::encoding;
use oxkeeper_proto::java_string;
use std::collections::BTreeMap;
use std::fmt;

/// ZooKeeper's default section names. Errors may show them even where a name counts as secret.
const STANDARD_SECTIONS: [&str; 4] = ["Server", "Client", "QuorumServer", "QuorumLearner"];

/// A file that was read: sections by name, each with its modules.
#[derive(Clone, Debug, Default)]
pub struct JaasFile {
    sections: BTreeMap<String, Vec<LoginModule>>,
}

/// One module of a section. Its `Debug` form shows no values of options.
#[derive(Clone, Eq)]
pub struct LoginModule {
    /// The full name of its Java class.
    pub class: String,
    /// Options by name.
    pub options: BTreeMap<String, String>,
    pub(crate) flag: Flag,
    pub(crate) class_position: Position,
    pub(crate) option_positions: BTreeMap<String, Position>,
}

/// What a module's result means for its section.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flag {
    /// `required` or `requisite`: if the module fails, the whole section fails.
    Required,
    /// `sufficient`: if the module succeeds, the later modules are not run.
    Sufficient,
    Optional,
}

/// The position of a word in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    pub line: u32,
    /// Whether an option value precedes the word on its line. If the quotes of that value are
    /// wrong, the word is really a part of the value, which may be a password.
    pub is_secret: bool,
}

/// The location of an error. Messages show it instead of words that may be a part of a password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// Counted from 1.
    pub line: u32,
    /// The section's name, unless that may be a part of a password, too.
    pub section: Option<String>,
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}", self.line)?;
        self.section.as_ref().map_or(Ok(()), |section| write!(f, ", section {section}"))
    }
}

/// Positions only serve error messages, so the layout of a file makes no difference.
impl PartialEq for LoginModule {
    fn eq(&self, other: &Self) -> bool {
        self.class == other.class && self.options == other.options
    }
}

impl fmt::Debug for LoginModule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoginModule")
            .field("class", &self.class)
            .field("options", &self.options.keys())
            .finish()
    }
}

/// Why a file cannot be read. The text is Java's, except that it shows nothing that might be a
/// password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JaasError {
    /// An unexpected token.
    Expected {
        /// Its position.
        place: Place,
        /// What the grammar requires there.
        expected: &'static str,
        /// What was found instead.
        found: Found,
    },
    /// The file ends too early.
    End(&'static str),
    /// A module is neither required, requisite, sufficient nor optional.
    Flag(Place),
    /// Two sections have the same name. It is missing if it may be a part of a password.
    Twice(Place),
    /// `${...}` names a system property that is not set.
    Property(Place),
    /// `${...}` names a system property that is empty.
    EmptyProperty(Place),
}

/// The kind of an unexpected token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// One of `{`, `}`, `;` and `=`.
    Sign,
    /// A number, or other punctuation.
    Nothing,
    /// A word. It may be a password without its quotes, or a part of one.
    Word,
}

impl fmt::Display for JaasError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Self::Property(place) = self {
            return write!(f, "unable to expand property (hidden) in {place}: it is not set");
        }
        write!(f, "Configuration Error:\n\t")?;
        match self {
            Self::Expected { place, expected, found } => {
                write!(f, "Line {}: expected [{expected}]", place.line)?;
                match (found, &place.section) {
                    (Found::Sign, _) => Ok(()),
                    (Found::Nothing, _) => f.write_str(", found [null]"),
                    (Found::Word, None) => f.write_str(", found [(hidden)]"),
                    (Found::Word, Some(section)) => {
                        write!(f, ", found [(hidden)] in section {section}")
                    }
                }
            }
            Self::End(expected) => write!(f, "expected [{expected}], read [end of file]"),
            Self::Flag(place) => {
                write!(
                    f,
                    "Invalid control flag, (hidden) in {place}; allowed: required, requisite, \
                     sufficient, optional"
                )
            }
            Self::Twice(Place { section: Some(name), .. }) => {
                write!(f, "Can not specify multiple entries for {name}")
            }
            Self::Twice(place) => {
                write!(f, "Can not specify multiple entries for (hidden) in {place}")
            }
            Self::EmptyProperty(place) => {
                write!(f, "Line {}: system property expanded to empty value", place.line)
            }
            Self::Property(_) => Ok(()),
        }
    }
}

impl JaasFile {
    /// Returns the path that `java.security.auth.login.config` stands for.
    ///
    /// Java also accepts a `file:` URL, and `${name}` for a system property. A leading `=` tells
    /// Java to read no other JAAS file, and is removed here. The result is the first of these for
    /// which `exists` is true: the path as written, with properties expanded, and decoded as a URL.
    /// If none exists, it is the expanded path.
    pub fn locate(
        location: &str,
        property: &dyn Fn(&str) -> Option<String>,
        exists: &dyn Fn(&str) -> bool,
    ) -> String {
        let path = |text: &str| {
            let path = text.strip_prefix("file://").or_else(|| text.strip_prefix("file:"));
            path.unwrap_or(text).to_owned()
        };

        let location = location.strip_prefix('=').unwrap_or(location);
        let expanded = path(expand(location, property).as_deref().unwrap_or(location));
        let url = expanded.strip_prefix("localhost").filter(|path| path.starts_with('/'));
        let of_url = percent_decoded(url.unwrap_or(&expanded));
        [path(location), expanded.clone(), of_url]
            .into_iter()
            .find(|path| exists(path))
            .unwrap_or(expanded)
    }

    /// Returns the file that Java reads if none is named, where it exists.
    pub fn default_location(property: &dyn Fn(&str) -> Option<String>) -> Option<String> {
        Some(property("user.home")? + "/.java.login.config")
    }

    /// Reads a file in UTF-8 or UTF-16, as [`Self::parse`] reads its text.
    pub fn read(
        bytes: &[u8],
        property: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, JaasError> {
        Self::parse(&encoding::decode(bytes), property)
    }

    /// Reads a file's text. `property` gives Java's system properties, which `${name}` in values
    /// stands for.
    pub fn parse(text: &str, property: &dyn Fn(&str) -> Option<String>) -> Result<Self, JaasError> {
        let mut parser = Parser {
            words: Words::new(text),
            next: Word::End,
            line: 1,
            value_line: 0,
            section: None,
            property,
        };
        parser.advance();

        let mut sections = BTreeMap::new();
        while parser.next != Word::End {
            let name = parser.next.text().unwrap_or_default();
            let position = parser.position();
            parser.section = Some(name.clone())
                .filter(|name| !position.is_secret || STANDARD_SECTIONS.contains(&name.as_str()));
            parser.advance();

            let modules = parser.section()?;
            if sections.insert(name, modules).is_some() {
                return Err(JaasError::Twice(parser.place(position.line)));
            }
        }
        Ok(Self { sections })
    }

    /// The modules of a section. An empty section counts as none.
    pub fn section(&self, name: &str) -> Option<&[LoginModule]> {
        self.sections.get(name).map(Vec::as_slice).filter(|modules| !modules.is_empty())
    }
}

/// Decodes `%20` and the like. Other percent signs stay.
fn percent_decoded(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        match part.get(..2).and_then(|digits| u8::from_str_radix(digits, 16).ok()) {
            Some(byte) => bytes.extend([byte].into_iter().chain(part[2..].bytes())),
            None => bytes.extend("%".bytes().chain(part.bytes())),
        }
    }
    java_string::decode(&bytes).into_owned()
}

/// A token of the file, as Java's `StreamTokenizer` finds them.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Word {
    End,
    EndOfLine,
    /// A bare word, or one in double quotes.
    Text(String),
    /// In single quotes, which are allowed nowhere.
    SingleQuoted(String),
    Number,
    Sign(char),
}

impl Word {
    fn text(&self) -> Option<String> {
        match self {
            Self::Text(text) | Self::SingleQuoted(text) => Some(text.clone()),
            _ => None,
        }
    }
}

/// The tokenizer.
struct Words<'a> {
    rest: std::iter::Peekable<std::str::Chars<'a>>,
    /// Line ends within comments and quotes since the parser has last counted them.
    inner_lines: u32,
    /// Whether the next word is the first of its line.
    is_line_start: bool,
    /// Whether the next word is an option value: the last word other than a line end was `=`.
    is_value: bool,
}

/// Whether a character is a non-ASCII space or is invisible, as pasted from editors or web pages.
/// Java treats it as a letter, so that it corrupts the adjacent name. Here it is skipped, except in
/// option values.
fn is_invisible(c: char) -> bool {
    matches!(c, '\u{a0}' | '\u{2000}'..='\u{200b}' | '\u{202f}' | encoding::BYTE_ORDER_MARK)
}

fn is_digit(c: char) -> bool {
    matches!(c, '0'..='9' | '.' | '-')
}

fn is_letter(c: char) -> bool {
    matches!(c, 'a'..='z' | 'A'..='Z' | '$' | '_' | '-' | '*' | '\u{a0}'..)
}

impl<'a> Words<'a> {
    fn new(text: &'a str) -> Self {
        Self { rest: text.chars().peekable(), inner_lines: 0, is_line_start: true, is_value: false }
    }

    fn skip_line(&mut self) {
        while self.rest.next_if(|c| !matches!(c, '\n' | '\r')).is_some() {}
    }

    fn next(&mut self) -> Word {
        let word = self.read();
        self.is_line_start = word == Word::EndOfLine;
        self.is_value = word == Word::Sign('=') || self.is_value && self.is_line_start;
        word
    }

    fn read(&mut self) -> Word {
        loop {
            let Some(c) = self.rest.next() else { return Word::End };
            match c {
                '\r' => {
                    self.rest.next_if_eq(&'\n');
                    return Word::EndOfLine;
                }
                '\n' => return Word::EndOfLine,
                '\0'..=' ' => {}
                _ if is_invisible(c) && !self.is_value => {}
                // `#` comments are an extension to Java's grammar. They must start their line,
                // because a later `#` may belong to a password.
                '#' if self.is_line_start => self.skip_line(),
                '/' if self.rest.next_if_eq(&'*').is_some() => self.skip_block_comment(),
                // As in Java, a single slash begins a comment.
                '/' => self.skip_line(),
                '-' if !self.rest.peek().is_some_and(|&c| c == '.' || c.is_ascii_digit()) => {
                    return Word::Sign('-');
                }
                _ if is_digit(c) => {
                    self.skip_number(c);
                    return Word::Number;
                }
                _ if is_letter(c) => return Word::Text(self.bare_word(c)),
                '"' => return Word::Text(self.quoted('"')),
                '\'' => return Word::SingleQuoted(self.quoted('\'')),
                sign => return Word::Sign(sign),
            }
        }
    }

    fn skip_block_comment(&mut self) {
        let mut last = ' ';
        for c in self.rest.by_ref() {
            self.inner_lines += u32::from(c == '\r' || c == '\n' && last != '\r');
            if last == '*' && c == '/' {
                break;
            }
            last = c;
        }
    }

    /// Skips the rest of a number, which has at most one decimal point.
    fn skip_number(&mut self, first: char) {
        let mut has_point = first == '.';
        while let Some(c) = self.rest.next_if(|&c| c.is_ascii_digit() || c == '.' && !has_point) {
            has_point |= c == '.';
        }
    }

    fn bare_word(&mut self, first: char) -> String {
        let is_value = self.is_value;
        let continues = |c| (is_letter(c) || is_digit(c)) && (is_value || !is_invisible(c));

        let mut text = String::from(first);
        while let Some(c) = self.rest.next_if(|&c| continues(c)) {
            text.push(c);
        }
        text
    }

    /// Reads a quoted string, which also ends at the end of its line.
    fn quoted(&mut self, quote: char) -> String {
        let mut text = String::new();
        while let Some(c) = self.rest.next_if(|c| !matches!(c, '\n' | '\r')) {
            match c {
                '\\' => match self.rest.next() {
                    Some(first @ '0'..='7') => text.push(self.octal(first)),
                    Some('a') => text.push('\x07'),
                    Some('b') => text.push('\x08'),
                    Some('f') => text.push('\x0c'),
                    Some('n') => text.push('\n'),
                    Some('r') => text.push('\r'),
                    Some('t') => text.push('\t'),
                    Some('v') => text.push('\x0b'),
                    Some(other) => {
                        self.inner_lines += u32::from(other == '\n');
                        text.push(other);
                    }
                    None => break,
                },
                _ if c == quote => break,
                _ => text.push(c),
            }
        }
        text
    }

    /// Reads the rest of an octal escape, which has up to three digits and is at most 255.
    fn octal(&mut self, first: char) -> char {
        let mut value = first as u32 - '0' as u32;
        for _ in 0..if first <= '3' { 2 } else { 1 } {
            let Some(digit) = self.rest.next_if(|c| matches!(c, '0'..='7')) else { break };
            value = value * 8 + (digit as u32 - '0' as u32);
        }
        char::from(value as u8)
    }
}

struct Parser<'a> {
    words: Words<'a>,
    next: Word,
    line: u32,
    /// The line of the last option's value.
    value_line: u32,
    /// The section's name, if errors may show it.
    section: Option<String>,
    property: &'a dyn Fn(&str) -> Option<String>,
}

impl Parser<'_> {
    fn advance(&mut self) {
        loop {
            self.next = self.words.next();
            let passed = std::mem::take(&mut self.words.inner_lines);
            // A line break inside quotes or a comment does not end the value's line: the words
            // after it still count as secret.
            if self.value_line == self.line {
                self.value_line += passed;
            }
            self.line += passed;
            if self.next != Word::EndOfLine {
                return;
            }
            self.line += 1;
        }
    }

    /// Where the next word stands.
    fn position(&self) -> Position {
        Position { line: self.line, is_secret: self.value_line == self.line }
    }

    fn place(&self, line: u32) -> Place {
        Place { line, section: self.section.clone() }
    }

    /// Returns the error for an unexpected next token.
    fn unexpected(&self, expected: &'static str) -> JaasError {
        let found = match &self.next {
            Word::End => return JaasError::End(expected),
            Word::Text(_) | Word::SingleQuoted(_) => Found::Word,
            Word::Sign('{' | '}' | ';' | '=') => Found::Sign,
            _ => Found::Nothing,
        };
        JaasError::Expected { place: self.place(self.line), expected, found }
    }

    fn word(&mut self, expected: &'static str) -> Result<String, JaasError> {
        let Word::Text(text) = &mut self.next else { return Err(self.unexpected(expected)) };
        let text = std::mem::take(text);
        self.advance();
        Ok(text)
    }

    fn sign(&mut self, sign: char, expected: &'static str) -> Result<(), JaasError> {
        if self.next != Word::Sign(sign) {
            return Err(self.unexpected(expected));
        }
        self.advance();
        Ok(())
    }

    fn section(&mut self) -> Result<Vec<LoginModule>, JaasError> {
        self.sign('{', "{")?;
        let mut modules = Vec::new();
        while self.next != Word::Sign('}') {
            let class_position = self.position();
            let class = self.word("module class name")?;
            let flag_line = self.line;
            let flag = match self.word("controlFlag")?.to_uppercase().as_str() {
                "REQUIRED" | "REQUISITE" => Flag::Required,
                "SUFFICIENT" => Flag::Sufficient,
                "OPTIONAL" => Flag::Optional,
                _ => return Err(JaasError::Flag(self.place(flag_line))),
            };

            let mut options = BTreeMap::new();
            let mut option_positions = BTreeMap::new();
            while self.next != Word::Sign(';') {
                option_positions.extend(self.next.text().map(|name| (name, self.position())));
                let name = self.word("option key")?;
                self.sign('=', "=")?;
                let value_line = self.line;
                self.value_line = value_line;
                let value = self.word("option value")?;
                options.insert(name, self.expand(&value, value_line)?);
            }

            self.advance();
            modules.push(LoginModule { class, options, flag, class_position, option_positions });
        }

        self.advance();
        self.sign(';', ";")?;
        Ok(modules)
    }

    fn expand(&self, value: &str, line: u32) -> Result<String, JaasError> {
        match expand(value, self.property) {
            None => Err(JaasError::Property(self.place(line))),
            Some(expanded) if expanded.is_empty() && !value.is_empty() => {
                Err(JaasError::EmptyProperty(self.place(line)))
            }
            Some(expanded) => Ok(expanded),
        }
    }
}

/// Puts system properties in the place of `${name}`. `${{...}}` stays as it is. Returns `None` if a
/// property is not set.
fn expand(value: &str, property: &dyn Fn(&str) -> Option<String>) -> Option<String> {
    let mut expanded = String::new();
    let mut rest = value;
    while let Some(start) = rest.find("${") {
        let name = &rest[start + 2..];
        let end =
            if name.starts_with('{') { name.find("}}").map(|end| end + 1) } else { name.find('}') };
        let Some(end) = end else { break };

        expanded.push_str(&rest[..start]);
        match &name[..end] {
            kept if kept.starts_with('{') => expanded.push_str(&rest[start..start + 3 + end]),
            "/" => expanded.push('/'),
            name => expanded.push_str(&property(name)?),
        }
        rest = &name[end + 1..];
    }
    Some(expanded + rest)
}
