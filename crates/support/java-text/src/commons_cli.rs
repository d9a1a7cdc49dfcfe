//! Parses options by the rules of Apache Commons CLI 1.5 (`DefaultParser`) and with its messages,
//! on which scripts around zkCli and ZooKeeper's tools rely.
//!
//! - Options may stand before or after the operands, and `--` ends them.
//! - `-sw` equals `-s -w`; `-v3` and `-v=3` equal `-v 3`.
//! - `--rec` and `-rec` equal `--recover` if no other long name begins with `rec`.
//! - A negative number may be a value.

/// An option of a command.
#[derive(Clone, Copy, Debug)]
pub struct CliOption {
    /// The name after one hyphen, usually a letter.
    pub name: &'static str,
    /// Description for the help text.
    pub description: &'static str,
    long: Option<&'static str>,
    /// What the help text calls the value; `None` if the option has none.
    value_name: Option<&'static str>,
    is_required: bool,
}

impl CliOption {
    /// Creates an option without a value.
    pub const fn flag(name: &'static str, description: &'static str) -> Self {
        Self { name, description, long: None, value_name: None, is_required: false }
    }

    /// Creates an option with a value.
    pub const fn with_value(name: &'static str, description: &'static str) -> Self {
        Self::flag(name, description).value_name("arg")
    }

    /// Adds a name after two hyphens.
    #[must_use]
    pub const fn long(self, long: &'static str) -> Self {
        Self { long: Some(long), ..self }
    }

    /// Sets what the help text calls the value.
    #[must_use]
    pub const fn value_name(self, name: &'static str) -> Self {
        Self { value_name: Some(name), ..self }
    }

    /// Makes the option mandatory.
    #[must_use]
    pub const fn required(self) -> Self {
        Self { is_required: true, ..self }
    }

    /// Returns whether the option takes a value.
    pub const fn has_value(&self) -> bool {
        self.value_name.is_some()
    }
}

/// The options of a command.
#[derive(Clone, Copy, Debug)]
pub struct OptionTable {
    /// The options.
    pub rows: &'static [CliOption],
    /// How many of them may be given.
    pub exclusivity: Exclusivity,
}

/// How many options may be given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exclusivity {
    /// Any number of options.
    Free,
    /// At most one option.
    AtMostOne,
    /// One option, which may be repeated.
    ExactlyOne,
}

impl OptionTable {
    /// Creates a table of options that may all be given.
    pub const fn non_exclusive(rows: &'static [CliOption]) -> Self {
        Self { rows, exclusivity: Exclusivity::Free }
    }

    /// Parses a command line.
    ///
    /// # Errors
    /// The options do not fit the table.
    pub fn parse(&self, tokens: &[String]) -> Result<Parsed, ParseError> {
        let mut parser = Parser { table: self, parsed: Parsed::default(), pending_option: None };
        let mut rest = tokens.iter();
        for token in rest.by_ref().take_while(|token| *token != "--") {
            parser.token(token)?;
        }
        parser.check_value()?;
        let mut parsed = parser.parsed;
        parsed.operands.extend(rest.cloned());

        let required = self.rows.iter().filter(|row| row.is_required && !parsed.has(row.name));
        let mut missing: Vec<String> = required.map(|row| row.name.to_owned()).collect();
        if self.exclusivity == Exclusivity::ExactlyOne && parsed.options.is_empty() {
            let all: Vec<String> =
                self.rows.iter().map(|row| format!("-{} {}", row.name, row.description)).collect();
            missing.push(format!("[{}]", all.join(", ")));
        }
        if missing.is_empty() { Ok(parsed) } else { Err(ParseError::MissingOptions(missing)) }
    }

    /// Returns the help text: a line for each option, sorted by name.
    pub fn help(&self) -> String {
        let label = |row: &CliOption| {
            let long = row.long.map_or(String::new(), |long| format!(",--{long}"));
            let value = row.value_name.map_or(String::new(), |name| format!(" <{name}>"));
            format!(" -{}{long}{value}", row.name)
        };
        let width = self.rows.iter().map(|row| label(row).len()).max().unwrap_or(0) + 3;
        let mut rows: Vec<&CliOption> = self.rows.iter().collect();
        rows.sort_by_key(|row| row.name.to_lowercase());
        rows.iter().map(|row| format!("{:width$}{}\n", label(row), row.description)).collect()
    }

    fn row(&self, name: &str) -> Option<&'static CliOption> {
        self.rows.iter().find(|row| row.name == name)
    }

    fn row_of_letter(&self, letter: char) -> Option<&'static CliOption> {
        self.row(letter.encode_utf8(&mut [0; 4]))
    }

    /// Returns the option with this long name, or else all whose long name begins with it.
    fn long_matches(&self, name: &str) -> Vec<&'static CliOption> {
        if let Some(exact) = self.rows.iter().find(|row| row.long == Some(name)) {
            return vec![exact];
        }
        let matches = |long: &str| !name.is_empty() && long.starts_with(name);
        self.rows.iter().filter(|row| row.long.is_some_and(matches)).collect()
    }

    /// Returns whether a token names an option, or begins with the letter of one.
    fn looks_like_option(&self, token: &str) -> bool {
        let Some(name) = token.strip_prefix('-') else { return false };
        let name = name.split_once('=').map_or(name, |(name, _)| name);
        let bare = name.strip_prefix('-').unwrap_or(name);
        self.row(bare).is_some()
            || !self.long_matches(bare).is_empty()
            || name.chars().next().is_some_and(|letter| self.row_of_letter(letter).is_some())
    }
}

/// A parsed command line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parsed {
    /// The short name and the value of each given option, in the order of the command line.
    options: Vec<(&'static str, Option<String>)>,
    /// The tokens that are neither options nor their values.
    pub operands: Vec<String>,
}

impl Parsed {
    /// Returns whether an option was given.
    pub fn has(&self, name: &str) -> bool {
        self.options.iter().any(|(given, _)| *given == name)
    }

    /// Returns the value of an option. The first one counts.
    pub fn value(&self, name: &str) -> Option<&str> {
        let (_, value) = self.options.iter().find(|(given, _)| *given == name)?;
        value.as_deref()
    }

    /// Returns an option that was given with different values, of which only the first counts.
    pub fn conflicting_option(&self) -> Option<&'static str> {
        let mut options = self.options.iter();
        options.find(|(name, value)| self.value(name) != value.as_deref()).map(|(name, _)| *name)
    }
}

/// Why a command line is invalid. It is displayed as the message of Commons CLI's exception.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// This token names no option.
    #[error("Unrecognized option: {0}")]
    Unrecognized(String),
    /// This abbreviation fits these long names.
    #[error("Ambiguous option: '{0}'  (could be: '{names}')", names = .1.join("', '"))]
    Ambiguous(String, Vec<&'static str>),
    /// This option lacks its value.
    #[error("Missing argument for option: {0}")]
    MissingArgument(&'static str),
    /// These options, or groups of them, are required.
    #[error(
        "Missing required option{plural}: {names}",
        plural = if (.0).len() == 1 { "" } else { "s" },
        names = .0.join(", ")
    )]
    MissingOptions(Vec<String>),
    /// Two options exclude each other.
    #[error(
        "The option '{later}' was specified but an option from this group has already been \
         selected: '{earlier}'"
    )]
    AlreadySelected {
        /// The option that came first.
        earlier: &'static str,
        /// The option that is refused.
        later: &'static str,
    },
}

impl ParseError {
    /// Returns the message after the exception's class name, as zkCli prints it.
    pub fn as_exception(&self) -> String {
        let class = match self {
            Self::Unrecognized(_) => "UnrecognizedOption",
            Self::Ambiguous(..) => "AmbiguousOption",
            Self::MissingArgument(_) => "MissingArgument",
            Self::MissingOptions(_) => "MissingOption",
            Self::AlreadySelected { .. } => "AlreadySelected",
        };
        format!("org.apache.commons.cli.{class}Exception: {self}")
    }
}

struct Parser<'a> {
    table: &'a OptionTable,
    parsed: Parsed,
    /// The name of the option that still expects its value. It is the last option in `parsed`.
    pending_option: Option<&'static str>,
}

impl Parser<'_> {
    /// Handles one token before `--`: the value of the previous option, an operand, or options.
    fn token(&mut self, token: &str) -> Result<(), ParseError> {
        if self.pending_option.is_some()
            && (!self.table.looks_like_option(token) || is_java_number(token))
        {
            self.value(without_quotes(token));
            return Ok(());
        }

        let Some(rest) = token.strip_prefix('-').filter(|rest| !rest.is_empty()) else {
            self.parsed.operands.push(token.to_owned());
            return Ok(());
        };

        let (name, value) =
            rest.split_once('=').map_or((rest, None), |(name, value)| (name, Some(value)));
        let found = match name.strip_prefix('-') {
            Some(long) => self.table.long_matches(long),
            None if name.chars().count() == 1 => Vec::from_iter(self.table.row(name)),
            // A name of several letters, such as `-add`, takes no `=value`.
            None => match self.table.row(name).filter(|_| value.is_none()) {
                Some(row) => vec![row],
                None => self.table.long_matches(name),
            },
        };

        match (found.as_slice(), value) {
            ([row], None) => self.option(row),
            ([row], Some(value)) if row.has_value() => {
                self.option(row)?;
                self.value(value);
                Ok(())
            }
            ([], None) => self.letters(token, name),
            ([] | [_], Some(_)) => Err(ParseError::Unrecognized(token.to_owned())),
            (several, _) => {
                let names = several.iter().filter_map(|row| row.long).collect();
                Err(ParseError::Ambiguous(format!("-{name}"), names))
            }
        }
    }

    /// Handles several options in a token, or one with its value: `-sw`, `-v3`, `-sv3`.
    fn letters(&mut self, token: &str, letters: &str) -> Result<(), ParseError> {
        for (at, letter) in letters.char_indices() {
            let Some(row) = self.table.row_of_letter(letter) else {
                return Err(ParseError::Unrecognized(token.to_owned()));
            };
            self.option(row)?;
            let rest = &letters[at + letter.len_utf8()..];
            if row.has_value() && !rest.is_empty() {
                self.value(rest);
                break;
            }
        }
        Ok(())
    }

    fn option(&mut self, row: &CliOption) -> Result<(), ParseError> {
        self.check_value()?;
        if self.table.exclusivity != Exclusivity::Free
            && let Some(&(earlier, _)) =
                self.parsed.options.iter().find(|(name, _)| *name != row.name)
        {
            return Err(ParseError::AlreadySelected { earlier, later: row.name });
        }
        self.parsed.options.push((row.name, None));
        self.pending_option = row.has_value().then_some(row.name);
        Ok(())
    }

    fn value(&mut self, value: &str) {
        self.pending_option = None;
        let (_, slot) = self.parsed.options.last_mut().expect("an option waits for this value");
        *slot = Some(value.to_owned());
    }

    /// Fails if the previous option still expects its value.
    fn check_value(&self) -> Result<(), ParseError> {
        self.pending_option.map_or(Ok(()), |name| Err(ParseError::MissingArgument(name)))
    }
}

/// Removes double quotes around a text that contains no others.
fn without_quotes(text: &str) -> &str {
    match text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(inner) if !inner.contains('"') => inner,
        _ => text,
    }
}

/// Returns whether Java's `Double.parseDouble` accepts a token. It is then a value, even if it
/// looks like an option.
fn is_java_number(token: &str) -> bool {
    let token = token.trim_matches(|c| c <= ' ');
    let digits = token.strip_prefix(['-', '+']).unwrap_or(token);
    if matches!(digits, "NaN" | "Infinity") {
        return true;
    }
    let digits = digits.strip_suffix(['d', 'D', 'f', 'F']).unwrap_or(digits);
    digits.starts_with(|c: char| c.is_ascii_digit() || c == '.')
        && digits.bytes().all(|byte| byte.is_ascii_digit() || b".eE+-".contains(&byte))
        && digits.parse::<f64>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn row(name: &'static str, has_value: bool) -> CliOption {
        if has_value { CliOption::with_value(name, "text") } else { CliOption::flag(name, "text") }
    }

    const TABLE: OptionTable = OptionTable::non_exclusive(&[
        row("s", false),
        row("w", false),
        row("v", true),
        row("add", true),
    ]);

    fn tokens(line: &str) -> Vec<String> {
        line.split(' ').map(str::to_owned).collect()
    }

    #[test]
    fn options_are_read_as_commons_cli_reads_them() {
        for (line, options, rest) in [
            ("get /a", "", "get /a"),
            ("get -s /a", "s", "get /a"),
            ("get /a -sw", "s w", "get /a"),
            ("get -sv3 /a", "s v=3", "get /a"),
            ("get -v3 /a", "v=3", "get /a"),
            ("get -v=3 /a", "v=3", "get /a"),
            ("get -v 3 -v 4 /a", "v=3 v=4", "get /a"),
            ("get -v -1 /a", "v=-1", "get /a"),
            ("get -v -z /a", "v=-z", "get /a"),
            ("get -v \"3\" /a", "v=3", "get /a"),
            ("get -- -s /a", "", "get -s /a"),
            ("get - /a", "", "get - /a"),
            ("get -add x=1 /a", "add=x=1", "get /a"),
            ("get -v - /a", "v=-", "get /a"),
        ] {
            let given = TABLE.parse(&tokens(line)).unwrap_or_else(|e| panic!("{line:?}: {e}"));
            let shown: Vec<String> = given
                .options
                .iter()
                .map(|(name, value)| {
                    value.as_ref().map_or((*name).to_owned(), |v| format!("{name}={v}"))
                })
                .collect();
            assert_eq!(
                (shown.join(" "), given.operands.join(" ")),
                (options.to_owned(), rest.to_owned()),
                "{line:?}"
            );
        }
        let given = TABLE.parse(&tokens("get -v 3 -v 4")).expect("good");
        assert_eq!(
            (given.value("v"), given.value("s"), given.has("v"), given.has("s")),
            (Some("3"), None, true, false)
        );
    }

    #[test]
    fn error_messages_match_commons_cli() {
        for (line, text) in [
            ("get -z /a", "UnrecognizedOptionException: Unrecognized option: -z"),
            ("get -sz /a", "UnrecognizedOptionException: Unrecognized option: -sz"),
            ("get --stat /a", "UnrecognizedOptionException: Unrecognized option: --stat"),
            ("get -s=1 /a", "UnrecognizedOptionException: Unrecognized option: -s=1"),
            ("get -add=1 /a", "UnrecognizedOptionException: Unrecognized option: -add=1"),
            ("get /a -v", "MissingArgumentException: Missing argument for option: v"),
            ("get -v -s /a", "MissingArgumentException: Missing argument for option: v"),
            ("get -v --v /a", "UnrecognizedOptionException: Unrecognized option: --v"),
        ] {
            assert_eq!(
                TABLE.parse(&tokens(line)).map_err(|error| error.as_exception()),
                Err(format!("org.apache.commons.cli.{text}")),
                "{line:?}"
            );
        }
    }

    #[test]
    fn options_of_a_group_are_mutually_exclusive() {
        const ROWS: &[CliOption] = &[row("n", true), row("B", true)];
        let table = OptionTable { rows: ROWS, exclusivity: Exclusivity::ExactlyOne };
        assert!(table.parse(&tokens("setquota -n 3 -n 4 /a")).is_ok());
        for (line, text) in [
            (
                "setquota -n 3 -B 4 /a",
                "AlreadySelectedException: The option 'B' was specified but an option from this \
                 group has already been selected: 'n'",
            ),
            ("setquota /a", "MissingOptionException: Missing required option: [-n text, -B text]"),
        ] {
            assert_eq!(
                table.parse(&tokens(line)).map_err(|error| error.as_exception()),
                Err(format!("org.apache.commons.cli.{text}")),
                "{line:?}"
            );
        }
    }

    #[test]
    fn help_descriptions_are_aligned() {
        assert_eq!(
            TABLE.help(),
            " -add <arg>   text\n -s           text\n -v <arg>     text\n -w           text\n"
        );
    }

    const LONG: OptionTable = OptionTable::non_exclusive(&[
        row("d", false).long("dump"),
        row("v", false).long("verbose"),
        row("z", true).long("zxid"),
        row("r", false).long("zeal"),
    ]);

    fn run(arguments: &[&str]) -> Result<(String, Option<String>, Vec<String>), String> {
        let arguments: Vec<String> =
            arguments.iter().map(|&argument| argument.to_owned()).collect();
        let parsed = LONG.parse(&arguments).map_err(|error| error.to_string())?;
        let given = LONG.rows.iter().map(|row| row.name).filter(|name| parsed.has(name)).collect();
        Ok((given, parsed.value("z").map(str::to_owned), parsed.operands))
    }

    #[test]
    fn missing_options_are_listed() {
        const BOTH: OptionTable = OptionTable::non_exclusive(&[
            row("l", true).long("left").value_name("LEFT").required(),
            row("r", true).required(),
        ]);
        let error = |line| BOTH.parse(&tokens(line)).unwrap_err().to_string();
        assert_eq!(error("file"), "Missing required options: l, r");
        assert_eq!(error("--left a"), "Missing required option: r");
        assert_eq!(BOTH.help(), " -l,--left <LEFT>   text\n -r <arg>           text\n");
    }

    #[test]
    fn long_options_may_be_abbreviated() {
        let ok = |given: &str, value: Option<&str>, arguments: &[&str]| {
            Ok((
                given.to_owned(),
                value.map(str::to_owned),
                arguments.iter().map(|&argument| argument.to_owned()).collect(),
            ))
        };
        for (arguments, expected) in [
            (&["file"][..], ok("", None, &["file"])),
            (&["-dv", "file", "-z", "5"], ok("dvz", Some("5"), &["file"])),
            (&["-z5", "a"], ok("z", Some("5"), &["a"])),
            (&["-z=5", "--dump"], ok("dz", Some("5"), &[])),
            (&["--zxid=0x5", "-verb"], ok("vz", Some("0x5"), &[])),
            (&["-z", "-5"], ok("z", Some("-5"), &[])),
            (&["--", "-d"], ok("", None, &["-d"])),
            (&["-"], ok("", None, &["-"])),
            (&["-q", "f"], Err("Unrecognized option: -q".to_owned())),
            (&["--none"], Err("Unrecognized option: --none".to_owned())),
            (&["-z"], Err("Missing argument for option: z".to_owned())),
            (&["-z", "-d"], Err("Missing argument for option: z".to_owned())),
            (&["--z", "1"], Err("Ambiguous option: '--z'  (could be: 'zxid', 'zeal')".to_owned())),
        ] {
            assert_eq!(run(arguments), expected, "{arguments:?}");
        }
    }
}
