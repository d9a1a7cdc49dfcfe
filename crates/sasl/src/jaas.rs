//! JAAS files, in which ZooKeeper's users keep passwords and the places of keytabs.

use std::collections::BTreeMap;
use std::fmt;

const DIGEST_MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule";
const KERBEROS_MODULES: [&str; 2] = [
    "com.sun.security.auth.module.Krb5LoginModule",
    "com.ibm.security.auth.module.Krb5LoginModule",
];
/// What Java's Kerberos modules read beside the options that [`KerberosLogin`] has. None of them
/// changes who logs in.
const HARMLESS: [&str; 14] = [
    "storeKey",
    "doNotPrompt",
    "refreshKrb5Config",
    "renewTGT",
    "debug",
    "isInitiator",
    "useFirstPass",
    "tryFirstPass",
    "storePass",
    "clearPass",
    "credsType",
    "serviceName",
    "client",
    "forwardable",
];

/// The sections that ZooKeeper's options name unless they are set. Errors may always show these.
const USUAL_SECTIONS: [&str; 4] = ["Server", "Client", "QuorumServer", "QuorumLearner"];
/// What the modules read, for errors: an option that differs from one of these only in case is
/// shown.
const OPTIONS: [&str; 9] = [
    "username",
    "password",
    "principal",
    "keyTab",
    "useKeyTab",
    "useTicketCache",
    "ticketCache",
    "useDefaultCcache",
    "debug",
];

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
    class_at: Position,
    options_at: BTreeMap<String, Position>,
}

/// Where a word stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Position {
    line: u32,
    /// An option's value begins before it in its line. If quotes are missing there, the word is a
    /// part of that value.
    is_secret: bool,
}

/// The part of the file that an error is about. It stands in place of words that may be a part of a
/// password.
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
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JaasError {
    /// Something else stands there than what has to.
    Expected {
        /// Where.
        place: Place,
        /// What has to stand there.
        expected: &'static str,
        /// What does.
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

/// What stands where something else has to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// One of the signs that files are made of.
    Sign,
    /// A number, or another sign.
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

impl std::error::Error for JaasError {}

impl JaasFile {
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
                .filter(|name| !position.is_secret || USUAL_SECTIONS.contains(&name.as_str()));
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

    /// How to log in, or to let others log in, by a section.
    pub fn login(&self, section: &str) -> Result<Login, SectionError> {
        let modules =
            self.section(section).ok_or_else(|| SectionError::Missing(section.to_owned()))?;
        let mut users = Users::default();
        let mut kerberos = None;
        for module in modules {
            let place = |position: Position| Place {
                line: position.line,
                section: Some(section.to_owned()),
            };
            let unknown = |option: &str| {
                let position = module.options_at[option];
                let is_shown = !position.is_secret
                    || OPTIONS
                        .iter()
                        .chain(&HARMLESS)
                        .any(|known| known.eq_ignore_ascii_case(option));
                let option = Some(option.to_owned()).filter(|_| is_shown);
                SectionError::Option { class: module.class.clone(), option, place: place(position) }
            };
            if module.class == DIGEST_MODULE {
                for (name, value) in &module.options {
                    match name.as_str() {
                        "username" => users.own_name = Some(value.clone()),
                        "password" => users.own_password = Some(value.clone()),
                        "debug" => {}
                        _ => {
                            let user = name.strip_prefix("user_").ok_or_else(|| unknown(name))?;
                            users.passwords.insert(user.to_owned(), value.clone());
                        }
                    }
                }
            } else if KERBEROS_MODULES.contains(&module.class.as_str()) {
                kerberos = Some(KerberosLogin::read(module).map_err(unknown)?);
            } else {
                let class = Some(module.class.clone()).filter(|_| !module.class_at.is_secret);
                return Err(SectionError::Class { class, place: place(module.class_at) });
            }
        }
        Ok(kerberos.map_or(Login::Digest(users), Login::Kerberos))
    }
}

/// What a section says about logins.
#[derive(Clone, Debug)]
pub enum Login {
    /// DIGEST-MD5 with the users of all modules.
    Digest(Users),
    /// GSSAPI.
    Kerberos(KerberosLogin),
}

/// Why a section cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SectionError {
    /// The file does not have it.
    Missing(String),
    /// A module that only Java has.
    Class {
        /// Its name, unless that may be a part of a password.
        class: Option<String>,
        /// Where it stands.
        place: Place,
    },
    /// An option that the module does not know.
    Option {
        /// The module.
        class: String,
        /// The option, unless it may be a part of a password.
        option: Option<String>,
        /// Where it stands.
        place: Place,
    },
}

impl fmt::Display for SectionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing(name) => {
                write!(
                    f,
                    "there is no section {name:?} with a login module; add it, or correct the \
                     option that names it"
                )
            }
            Self::Class { class, place } => {
                let class = class.as_deref().unwrap_or("(hidden)");
                write!(
                    f,
                    "{place}: the login module {class} is not supported; use {DIGEST_MODULE} or {}",
                    KERBEROS_MODULES[0]
                )
            }
            Self::Option { class, option: Some(option), place } => {
                write!(
                    f,
                    "{place}: the login module {class} has no option {option:?}; remove or \
                     correct it"
                )
            }
            Self::Option { class, option: None, place } => write!(
                f,
                "{place}: the login module {class} has no such option; remove or correct it, and \
                 put values in double quotes, with a backslash before each quote in them"
            ),
        }
    }
}

impl std::error::Error for SectionError {}

/// Users and passwords for DIGEST-MD5. The `Debug` form shows no password.
#[derive(Clone, Default)]
pub struct Users {
    passwords: BTreeMap<String, String>,
    own_name: Option<String>,
    own_password: Option<String>,
}

impl Users {
    /// Sets the password of user `super`, which has to be among the users
    /// (`SASLAuthenticationProvider.superPassword`).
    pub fn set_super_password(&mut self, password: &str) {
        if let Some(known) = self.passwords.get_mut("super") {
            password.clone_into(known);
        }
    }

    /// The password by which a user may log in to us.
    pub fn password(&self, user: &str) -> Option<&str> {
        self.passwords.get(user).map(String::as_str)
    }

    /// User and password with which we log in to others.
    pub fn own(&self) -> Option<(&str, &str)> {
        self.own_name.as_deref().zip(self.own_password.as_deref())
    }
}

impl fmt::Debug for Users {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Users")
            .field("names", &self.passwords.keys())
            .field("own_name", &self.own_name)
            .finish_non_exhaustive()
    }
}

/// Our Kerberos principal, and where its credentials are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KerberosLogin {
    /// `service/host@REALM` or `user@REALM`.
    pub principal: Option<String>,
    /// The file with its keys.
    pub keytab: Option<String>,
    /// Whether to use a ticket from `kinit`.
    pub uses_ticket_cache: bool,
    /// The file with that ticket, if it is not the usual one.
    pub ticket_cache: Option<String>,
}

impl KerberosLogin {
    /// Fails with the name of an unknown option.
    fn read(module: &LoginModule) -> Result<Self, &str> {
        let mut login = Self::default();
        let is_true = |value: &str| value.eq_ignore_ascii_case("true");
        let path = |value: &str| {
            value
                .strip_prefix("file:")
                .or_else(|| value.strip_prefix("FILE:"))
                .unwrap_or(value)
                .to_owned()
        };
        let mut uses_keytab = false;
        for (name, value) in &module.options {
            match name.as_str() {
                "principal" => login.principal = Some(value.clone()),
                "keyTab" => login.keytab = Some(path(value)),
                "useKeyTab" => uses_keytab = is_true(value),
                // IBM's module has the file in this option.
                "useKeytab" => {
                    login.keytab = Some(path(value));
                    uses_keytab = true;
                }
                "useTicketCache" => login.uses_ticket_cache = is_true(value),
                "ticketCache" => login.ticket_cache = Some(path(value)),
                "useDefaultCcache" => login.uses_ticket_cache = is_true(value),
                _ if HARMLESS.contains(&name.as_str()) => {}
                _ => return Err(name),
            }
        }
        login.keytab = login.keytab.filter(|_| uses_keytab);
        Ok(login)
    }
}

/// A word of the file, as Java's `StreamTokenizer` finds them.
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

struct Words<'a> {
    rest: std::iter::Peekable<std::str::Chars<'a>>,
    /// Line ends within comments and quotes since the parser has last counted them.
    inner_lines: u32,
}

fn is_digit(c: char) -> bool {
    matches!(c, '0'..='9' | '.' | '-')
}

fn is_letter(c: char) -> bool {
    matches!(c, 'a'..='z' | 'A'..='Z' | '$' | '_' | '-' | '*' | '\u{a0}'..)
}

impl<'a> Words<'a> {
    fn new(text: &'a str) -> Self {
        Self { rest: text.chars().peekable(), inner_lines: 0 }
    }

    fn skip_line(&mut self) {
        while self.rest.next_if(|c| !matches!(c, '\n' | '\r')).is_some() {}
    }

    fn next(&mut self) -> Word {
        loop {
            let Some(c) = self.rest.next() else { return Word::End };
            match c {
                '\r' => {
                    self.rest.next_if_eq(&'\n');
                    return Word::EndOfLine;
                }
                '\n' => return Word::EndOfLine,
                '\0'..=' ' => {}
                '/' if self.rest.next_if_eq(&'*').is_some() => {
                    let mut last = ' ';
                    for c in self.rest.by_ref() {
                        self.inner_lines += u32::from(c == '\n');
                        if last == '*' && c == '/' {
                            break;
                        }
                        last = c;
                    }
                }
                // One slash is enough.
                '/' => self.skip_line(),
                '-' if !self.rest.peek().is_some_and(|&c| c == '.' || c.is_ascii_digit()) => {
                    return Word::Sign('-');
                }
                _ if is_digit(c) => {
                    let mut has_point = c == '.';
                    while self
                        .rest
                        .next_if(|&c| {
                            c.is_ascii_digit()
                                || (c == '.' && !std::mem::replace(&mut has_point, true))
                        })
                        .is_some()
                    {}
                    return Word::Number;
                }
                _ if is_letter(c) => {
                    let mut text = String::from(c);
                    while let Some(c) = self.rest.next_if(|&c| is_letter(c) || is_digit(c)) {
                        text.push(c);
                    }
                    return Word::Text(text);
                }
                '"' => return Word::Text(self.quoted('"')),
                '\'' => return Word::SingleQuoted(self.quoted('\'')),
                sign => return Word::Sign(sign),
            }
        }
    }

    /// A quoted text ends with its line, too.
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

    /// Up to three digits, and no number above 255.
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
            let class_at = self.position();
            let class = self.word("module class name")?;
            let flag_line = self.line;
            let flag = self.word("controlFlag")?.to_uppercase();
            if !matches!(flag.as_str(), "REQUIRED" | "REQUISITE" | "SUFFICIENT" | "OPTIONAL") {
                return Err(JaasError::Flag(self.place(flag_line)));
            }
            let (mut options, mut options_at) = (BTreeMap::new(), BTreeMap::new());
            while self.next != Word::Sign(';') {
                options_at.extend(self.next.text().map(|name| (name, self.position())));
                let name = self.word("option key")?;
                self.sign('=', "=")?;
                let value_line = self.line;
                self.value_line = value_line;
                let value = self.word("option value")?;
                options.insert(name, self.expand(&value, value_line)?);
            }
            self.advance();
            modules.push(LoginModule { class, options, class_at, options_at });
        }
        self.advance();
        self.sign(';', ";")?;
        Ok(modules)
    }

    /// Puts system properties in the place of `${name}`. `${{...}}` stays as it is.
    fn expand(&self, value: &str, line: u32) -> Result<String, JaasError> {
        let mut expanded = String::new();
        let mut rest = value;
        while let Some(start) = rest.find("${") {
            let (before, name) = (&rest[..start], &rest[start + 2..]);
            expanded.push_str(before);
            let end = if name.starts_with('{') {
                name.find("}}").map(|end| end + 1)
            } else {
                name.find('}')
            };
            let Some(end) = end else {
                expanded.push_str(&rest[start..]);
                return Ok(expanded);
            };
            match &name[..end] {
                kept if kept.starts_with('{') => expanded.push_str(&rest[start..start + 3 + end]),
                "/" => expanded.push('/'),
                name => expanded.push_str(
                    &(self.property)(name).ok_or_else(|| JaasError::Property(self.place(line)))?,
                ),
            }
            rest = &name[end + 1..];
        }
        expanded.push_str(rest);
        if expanded.is_empty() && !value.is_empty() {
            Err(JaasError::EmptyProperty(self.place(line)))
        } else {
            Ok(expanded)
        }
    }
}
