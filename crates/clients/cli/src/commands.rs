//! Parses the arguments of commands and runs them. [`table`] lists the commands.
//!
//! An *option* has zkCli's syntax, such as `-s`. A *switch* is an Oxkeeper extension with two
//! hyphens, such as `--pretty`, which is removed before the options are parsed. The remaining
//! tokens are *operands*; operand 0 is the command's name.

mod acl;
mod admin_rpc;
mod configuration;
mod delete_all;
mod disconnect;
mod du;
mod export_file;
mod find;
mod json_objects;
mod pruning;
mod quota;
mod read;
mod reads;
mod scan;
mod sequences;
mod subtree;
mod table;
mod walk;
mod watch;
mod who;
mod window;
mod write;
mod writes;

use crate::formats::failure::Failure;
use crate::formats::text;
use crate::session::{Session, Target};
use crate::terminal::console::Console;
use crate::terminal::progress::Progress;
use oxkeeper_java_text::commons_cli::{CliOption, OptionTable, ParseError, Parsed};
use oxkeeper_java_text::{JavaDate, Zone};
use oxkeeper_proto::records::Stat;
use serde_json::{Map, Value, json};
use table::{EXTENSION_COMMANDS, ZKCLI_COMMANDS};

/// The environment of a command.
pub(crate) struct Context<'a> {
    pub session: &'a Session,
    /// How the session was opened.
    pub target: &'a Target,
    /// Standard output and standard error.
    pub console: &'a Console,
    /// Time zone for dates.
    pub zone: &'a Zone,
    /// Output of the command `version`.
    pub version: &'a str,
    /// Whether standard input and standard output are both a terminal.
    pub is_terminal: bool,
}

impl Context<'_> {
    /// Prints text or, in JSON output, the value.
    fn print_result(&self, text: impl FnOnce() -> String, value: impl FnOnce() -> Value) {
        if self.console.is_json() {
            self.console.value(&value());
        } else {
            self.console.line(&text());
        }
    }

    /// Runs `print`, which writes to standard output, without disturbing the progress line.
    fn print_above(&self, progress: &Progress, print: impl FnOnce()) {
        if !self.console.prints_to_terminal {
            return print();
        }
        progress.suspend(|| {
            print();
            self.console.flush();
        });
    }

    /// Shows progress, unless the command's output on a terminal shows it already.
    fn progress_beside_output(&self, label: &str) -> Progress {
        if self.console.prints_to_terminal {
            Progress::hidden()
        } else {
            Progress::znodes(label, None)
        }
    }

    /// Formats a Stat as lines.
    fn stat_text(&self, stat: &Stat) -> String {
        text::stat(stat, self.zone)
    }

    /// Formats a Stat as JSON. Zxids and session ids are hexadecimal text, and times are there both
    /// as text and as numbers.
    fn stat_json(&self, stat: &Stat) -> Value {
        json!({
            "cZxid": format!("{:#x}", stat.czxid),
            "ctime": JavaDate { epoch_ms: stat.ctime, zone: self.zone }.to_string(),
            "ctimeMs": stat.ctime,
            "mZxid": format!("{:#x}", stat.mzxid),
            "mtime": JavaDate { epoch_ms: stat.mtime, zone: self.zone }.to_string(),
            "mtimeMs": stat.mtime,
            "pZxid": format!("{:#x}", stat.pzxid),
            "cversion": stat.cversion,
            "dataVersion": stat.version,
            "aclVersion": stat.aversion,
            "ephemeralOwner": format!("{:#x}", stat.ephemeral_owner),
            "dataLength": stat.data_length,
            "numChildren": stat.num_children,
        })
    }

    /// Adds a Stat to a JSON object, if there is one.
    fn object(&self, members: Value, stat: Option<&Stat>) -> Value {
        let mut object = match members {
            Value::Object(object) => object,
            other => Map::from_iter([("value".to_owned(), other)]),
        };
        if let Some(stat) = stat {
            object.insert("stat".to_owned(), self.stat_json(stat));
        }
        Value::Object(object)
    }
}

/// An option with two hyphens, and its value if it takes one.
type Switch = (&'static str, Option<String>);

/// The arguments of a command.
pub(crate) struct Arguments {
    /// Parsed options and operands.
    pub parsed: Parsed,
    /// All tokens as typed, beginning with the command, without switches.
    pub tokens: Vec<String>,
    switches: Vec<Switch>,
    /// Row of the command in the table.
    pub command: &'static Command,
}

impl Arguments {
    /// Returns an operand by its position after the command, or an empty one.
    fn operand(&self, at: usize) -> &str {
        self.parsed.operands.get(at).map_or("", String::as_str)
    }

    /// Returns whether an option with two hyphens was given.
    fn has_switch(&self, name: &str) -> bool {
        self.switches.iter().any(|(switch, _)| *switch == name)
    }

    /// Returns the value of an option with two hyphens.
    fn switch_value(&self, name: &str) -> Option<&str> {
        self.switches.iter().find(|(switch, _)| *switch == name)?.1.as_deref()
    }

    /// Returns the failure for invalid arguments, which shows the usage.
    fn usage(&self) -> Failure {
        Failure::refused(self.command.usage())
    }

    /// Returns the failure for more operands than the command takes. It does not quote them,
    /// because they may be part of a password.
    fn surplus(&self) -> Failure {
        Failure::skipped(format!(
            "Too many arguments; the command was not run. Put a value with spaces in quotes.\n{}",
            self.command.usage()
        ))
    }

    /// Returns the expected version: that of `-v` or of ZooKeeper 3.4's last operand, or -1.
    fn version(&self) -> Result<i32, Failure> {
        let option = self.parsed.value("v");
        let operand = match self.command.arity {
            Arity::Versioned(at) => self.parsed.operands.get(at),
            _ => None,
        };
        let Some(operand) = operand else { return text::version(option) };

        let version = text::java_number(operand, 10).map_err(|_| self.surplus())?;
        if option.is_some() && text::version(option)? != version {
            return Err(Failure::skipped("-v and the last argument name different versions"));
        }
        Ok(version)
    }

    /// Fails if an option has several values, of which the command would use only the first.
    fn reject_conflicting_options(&self) -> Result<(), Failure> {
        let mut switches = self.switches.iter();
        let switch = switches.find(|(name, value)| self.switch_value(name) != value.as_deref());
        let name = match (self.parsed.conflicting_option(), switch) {
            (Some(option), _) => format!("-{option}"),
            (None, Some((switch, _))) => format!("--{switch}"),
            (None, None) => return Ok(()),
        };
        Err(Failure::skipped(format!("{name} may be given only once; the command was not run")))
    }

    /// Supports the old forms `get path watch`, `ls path watch` and `stat path watch`: the third
    /// token, whatever it is, becomes `-w`.
    fn retain_old_watch_form(
        &mut self,
        context: &Context<'_>,
        advice: &str,
    ) -> Result<(), Failure> {
        if self.parsed.operands.len() > 2 {
            let name = self.command.name;
            context.console.error(&format!(
                "'{name} path [watch]' has been deprecated. Please use '{advice}' instead."
            ));
            "-w".clone_into(&mut self.tokens[2]);
            self.parsed = self.command.options.parse(&self.tokens)?;
        }
        Ok(())
    }
}

/// The number of operands that a command needs, including its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Arity {
    /// Nothing is parsed: the command ignores its tokens, or has its own parser.
    Ignored,
    /// The options are parsed, and the command checks the number of operands itself.
    Any,
    /// At least this many. Further ones are ignored.
    AtLeast(usize),
    /// Exactly this many. Any other number prints only the usage, as in zkCli.
    Exactly(usize),
    /// From the first number to the second. Further ones are refused with an explanation.
    Between(usize, usize),
    /// This many, and optionally a version, as in ZooKeeper 3.4.
    Versioned(usize),
}

impl Arity {
    fn allows(self, count: usize) -> bool {
        match self {
            Self::Ignored | Self::Any => true,
            Self::AtLeast(min) => count >= min,
            Self::Exactly(exactly) => count == exactly,
            Self::Between(min, max) => (min..=max).contains(&count),
            Self::Versioned(min) => (min..=min + 1).contains(&count),
        }
    }
}

type Run = fn(&Context<'_>, Arguments) -> Result<(), Failure>;

/// A row of the table.
pub(crate) struct Command {
    pub name: &'static str,
    /// What it does, for the manual and completions.
    pub about: &'static str,
    /// Arguments for the usage text.
    pub arguments: &'static str,
    /// Options of Java's client, or of a command that it does not have.
    pub options: OptionTable,
    /// Help for the options whose terse description must stay, because zkCli's output contains it.
    pub option_help: &'static [(&'static str, &'static str)],
    /// A line for the shell that shows a typical use.
    pub example: &'static str,
    /// Options with two hyphens, which Java's client does not have.
    pub switches: &'static [CliOption],
    arity: Arity,
    /// Whether it changes something, and therefore refuses input of which zkCli ignores a part.
    is_change: bool,
    /// Whether the usage text describes the options.
    explains_options: bool,
    /// `None` if the shell runs the command itself.
    run: Option<Run>,
}

impl Command {
    /// Returns the usage text.
    fn usage(&self) -> String {
        let options = if self.explains_options {
            format!("\n{}", self.options.help())
        } else {
            String::new()
        };
        format!("{} {}{options}", self.name, self.arguments)
    }

    /// Removes the switches from the tokens before `--`, and returns them.
    fn take_switches(&self, tokens: &mut Vec<String>) -> Result<Vec<Switch>, Failure> {
        let mut found = Vec::new();
        let mut remaining = std::mem::take(tokens).into_iter();
        while let Some(token) = remaining.next() {
            let long = match token.strip_prefix("--") {
                Some(_) if tokens.iter().any(|seen| seen == "--") => None,
                long => long,
            };
            let (name, attached) = long.and_then(|long| long.split_once('=')).unzip();
            match self.switches.iter().find(|row| name.or(long) == Some(row.name)) {
                Some(row) if row.has_value() => {
                    let missing = || Failure::skipped(format!("--{} needs a value", row.name));
                    let value = attached.map(str::to_owned).or_else(|| remaining.next());
                    found.push((row.name, Some(value.ok_or_else(missing)?)));
                }
                Some(row) if attached.is_none() => found.push((row.name, None)),
                _ => tokens.push(token),
            }
        }
        Ok(found)
    }

    /// Returns whether the token that follows `tokens` is data: the value of an option or switch,
    /// or anything after `--`.
    fn expects_data(&self, tokens: &[String]) -> bool {
        let mut tokens = tokens.to_vec();
        self.take_switches(&mut tokens).is_err()
            || tokens.iter().any(|token| token == "--")
            || matches!(self.options.parse(&tokens), Err(ParseError::MissingArgument(_)))
    }

    /// Runs the command. The first token is its name.
    ///
    /// # Errors
    /// The arguments are invalid, or the command fails.
    pub(crate) fn run(
        &'static self,
        context: &Context<'_>,
        mut tokens: Vec<String>,
    ) -> Result<(), Failure> {
        let Some(run) = self.run else { return Ok(()) };

        let is_auth_file = |token: &String| token.split('=').next() == Some("--auth-file");
        if tokens.iter().position(is_auth_file).is_some_and(|at| !self.expects_data(&tokens[..at]))
        {
            return Err(Failure::skipped("--auth-file must precede the command"));
        }

        let has_own_parser = self.arity == Arity::Ignored;
        let switches = if has_own_parser { Vec::new() } else { self.take_switches(&mut tokens)? };

        let is_extension = !self.is_in_zkcli() || !switches.is_empty();
        let result = self.parse(tokens, switches).and_then(|arguments| run(context, arguments));
        if is_extension { result.map_err(Failure::into_skipped) } else { result }
    }

    fn is_in_zkcli(&self) -> bool {
        ZKCLI_COMMANDS.iter().any(|row| row.name == self.name)
    }

    /// Parses the tokens that remain after the switches, and checks their number.
    fn parse(
        &'static self,
        tokens: Vec<String>,
        switches: Vec<Switch>,
    ) -> Result<Arguments, Failure> {
        let parsed = self.parse_options(&tokens)?;
        let arguments = Arguments { parsed, tokens, switches, command: self };

        // These switches replace the last operand of `set` or `setAcl`, and count as that operand.
        let replaces_operand = ["file", "add", "remove"].iter().any(|it| arguments.has_switch(it));
        let count = arguments.parsed.operands.len() + usize::from(replaces_operand);
        if !self.arity.allows(count) {
            return Err(match self.arity {
                Arity::Between(min, _) | Arity::Versioned(min) if count > min => {
                    arguments.surplus()
                }
                _ => arguments.usage(),
            });
        }
        if self.is_change {
            arguments.reject_conflicting_options()?;
        }
        Ok(arguments)
    }

    fn parse_options(&self, tokens: &[String]) -> Result<Parsed, Failure> {
        if self.arity == Arity::Ignored {
            return Ok(Parsed::default());
        }

        // The version operand -1, which matches any version, looks like an option.
        if let Arity::Versioned(count) = self.arity
            && let Some((last, rest)) = tokens.split_last()
            && last == "-1"
            && let Ok(mut parsed) = self.options.parse(rest)
            && parsed.operands.len() == count
        {
            parsed.operands.push(last.clone());
            return Ok(parsed);
        }

        // Only zkCli's own commands report an error as Java's exception.
        self.options.parse(tokens).map_err(|error| {
            if self.is_in_zkcli() {
                error.into()
            } else {
                Failure::invalid_option(self.name, &error)
            }
        })
    }
}

/// The options that every command has.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct CommonOptions {
    /// `--json`
    pub is_json: bool,
    /// `--help`
    pub wants_help: bool,
}

impl CommonOptions {
    /// Removes `--json` and `--help` from a command's tokens, and returns which were present. They
    /// stay where zkCli would treat them as data.
    pub(crate) fn take(tokens: &mut Vec<String>) -> Self {
        let mut options = Self::default();
        if tokens.len() > 1 && tokens[0] == "--json" {
            tokens.remove(0);
            options.is_json = true;
        }

        let Some(command) = tokens.first().and_then(|name| find(name)) else { return options };
        for token in std::mem::take(tokens) {
            match token.as_str() {
                "--json" if !command.expects_data(tokens) => options.is_json = true,
                "--help" if !command.expects_data(tokens) => options.wants_help = true,
                _ => tokens.push(token),
            }
        }
        options
    }
}

/// Returns the command with this name.
pub(crate) fn find(name: &str) -> Option<&'static Command> {
    ZKCLI_COMMANDS.iter().chain(EXTENSION_COMMANDS).find(|command| command.name == name)
}

/// Returns whether a command changes something.
pub(crate) fn is_change(tokens: &[String]) -> bool {
    let Some(command) = tokens.first().and_then(|name| find(name)) else { return false };
    command.is_change || (command.name == "find" && tokens.iter().any(|it| it == "-delete"))
}

/// Returns whether a command changes more than its own session and standard output.
pub(crate) fn is_lasting_change(tokens: &[String]) -> bool {
    let Some(command) = tokens.first().and_then(|name| find(name)) else { return false };
    match command.name {
        "addauth" | "addWatch" | "removewatches" => false,
        "export" => {
            let parsed = command.options.parse(tokens);
            parsed.is_ok_and(|parsed| parsed.operands.get(2).is_some_and(|file| file != "-"))
        }
        _ => is_change(tokens),
    }
}

/// Returns whether a token is a command's option that zkCli does not have. Single letters count
/// only for the given command, since their meaning depends on it.
pub fn is_extension_option(token: &str, command: Option<&str>) -> bool {
    let option = token.trim_start_matches('-');
    let name = option.split_once('=').map_or(option, |(name, _)| name);
    let mut switches = ZKCLI_COMMANDS.iter().chain(EXTENSION_COMMANDS).flat_map(|row| row.switches);
    if switches.any(|switch| switch.name == name) {
        return true;
    }

    let Some(command) = command.and_then(find) else { return false };
    // The last token serves as the value of an option that needs one.
    let tokens = [command.name, token, "0"].map(str::to_owned);
    let Ok(parsed) = command.options.parse(&tokens) else { return false };
    if EXTENSION_COMMANDS.iter().any(|row| row.name == command.name) {
        command.options.rows.iter().any(|row| parsed.has(row.name))
    } else {
        command.name == "create" && parsed.has("p")
    }
}

/// Returns whether a command's output is meant for a file or pipe. The client then omits its
/// `Connecting to` line and watch events, which would corrupt that output.
pub(crate) fn has_raw_output(tokens: &[String]) -> bool {
    let command = tokens.first().map(String::as_str);
    let is_raw = |token: &String| token == "--value" || token == "--pretty";
    matches!(command, Some("export" | "find" | "du"))
        || (command == Some("get") && tokens.iter().any(is_raw))
}

/// Returns the sorted names of all commands.
pub(crate) fn names() -> Vec<&'static str> {
    let mut names: Vec<&str> =
        ZKCLI_COMMANDS.iter().chain(EXTENSION_COMMANDS).map(|command| command.name).collect();
    names.sort_unstable();
    names
}

/// Further forms of zkCli's commands, whose own usage texts must stay as they are.
pub(crate) const EXTENSION_FORMS: &[(&str, &str)] = &[
    ("create", "-p path [data] [acl]"),
    ("get", "--pretty path"),
    ("get", "--value path"),
    ("set", "path --file file"),
    ("setAcl", "[-R] [--dry-run] [--add acl] [--remove acl] path"),
];

/// Returns a sorted, indented line for each command and each further form.
fn usage_lines(commands: &[Command], further: &[(&str, &str)]) -> String {
    let mut rows = further.to_vec();
    rows.extend(commands.iter().map(|command| (command.name, command.arguments)));
    rows.sort_unstable();
    rows.iter().map(|(name, arguments)| format!("\n\t{name} {arguments}")).collect()
}

/// Returns the text that Java's zkCli prints after an unknown command: the list of all commands.
pub(crate) fn java_usage() -> String {
    format!(
        "ZooKeeper -server host:port -client-configuration properties-file cmd args{}",
        usage_lines(ZKCLI_COMMANDS, &[])
    )
}

/// Returns the list of the commands that Java's zkCli does not have.
pub(crate) fn extension_usage() -> String {
    format!("Oxkeeper extensions:{}", usage_lines(EXTENSION_COMMANDS, EXTENSION_FORMS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_matches_zkcli() {
        let usage = java_usage();
        assert_eq!(usage.lines().count(), 29);
        for line in [
            "\tclose ",
            "\tset path data [-s] [-v version] [-b]",
            "\tprintwatches on|off",
            "\tget [-s] [-w] [-b] [-x] path",
        ] {
            assert!(usage.lines().any(|found| found == line), "{line:?}");
        }
        let names: Vec<&str> = usage
            .lines()
            .skip(1)
            .map(|line| line.split(['\t', ' ']).nth(1).expect("a name"))
            .collect();
        assert!(names.is_sorted());
    }

    #[test]
    fn usage_lists_options_only_where_zkcli_does() {
        let get = find("get").expect("get").usage();
        assert_eq!(
            get,
            "get [-s] [-w] [-b] [-x] path\n -b   Output data in base64 format\n -s   Print znode \
             stats additionally\n -w   Watch for changes on the znode\n -x   Output data in \
             hexdump format\n"
        );
        assert_eq!(find("stat").expect("stat").usage(), "stat [-w] path");
        assert_eq!(find("version").expect("version").usage(), "version ");
    }

    #[test]
    fn long_switches_are_not_parsed_after_the_end_of_options() {
        let get = find("get").expect("get");
        let mut tokens = ["get", "--value", "/a", "--", "--value"].map(str::to_owned).to_vec();
        assert_eq!(get.take_switches(&mut tokens), Ok(vec![("value", None)]));
        assert_eq!(tokens, ["get", "/a", "--", "--value"]);
        assert!(
            has_raw_output(&["get".to_owned(), "--value".to_owned()])
                && !has_raw_output(&["set".to_owned(), "--value".to_owned()])
        );
    }

    #[test]
    fn commands_that_change_something_limit_their_operands() {
        for command in ZKCLI_COMMANDS.iter().chain(EXTENSION_COMMANDS) {
            assert!(!(command.is_change && command.arity.allows(5)), "{}", command.name);
        }
    }

    #[test]
    fn command_names_are_unique() {
        let names = names();
        assert!(names.windows(2).all(|pair| pair[0] < pair[1]), "{names:?}");
    }

    #[test]
    fn common_options_are_not_taken_from_data() {
        for (line, rest, is_json, wants_help) in [
            ("--json get /a", "get /a", true, false),
            ("get /a --json", "get /a", true, false),
            ("set --json /a -- --json", "set /a -- --json", true, false),
            ("create -- /a --help", "create -- /a --help", false, false),
            ("set /a --file --help --json", "set /a --file --help", true, false),
            ("set /a --file -- --json", "set /a --file --", true, false),
            ("reconfig -file --json", "reconfig -file --json", false, false),
            ("setquota --help", "setquota", false, true),
            ("import -z --help", "import -z", false, true),
            ("nonsense --help", "nonsense --help", false, false),
        ] {
            let mut tokens = crate::formats::tokens::split(line).tokens;
            assert_eq!(
                CommonOptions::take(&mut tokens),
                CommonOptions { is_json, wants_help },
                "{line}"
            );
            assert_eq!(tokens.join(" "), rest);
        }
    }

    #[test]
    fn examples_are_valid_invocations() {
        for command in ZKCLI_COMMANDS.iter().chain(EXTENSION_COMMANDS) {
            let mut tokens = crate::formats::tokens::split(command.example).tokens;
            command.take_switches(&mut tokens).expect(command.example);
            let operands = command.options.parse(&tokens).expect(command.example).operands;
            assert_eq!(operands[0], command.name);
            assert!(command.arity.allows(operands.len()), "{}", command.example);
        }
    }
}
