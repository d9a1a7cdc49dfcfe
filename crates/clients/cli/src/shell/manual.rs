//! Describes the CLI's options and commands as data, from which `help`, the reference page, the man
//! page and shell completions are generated.

use crate::commands::{self, Command};
use crate::shell::invocation;
use oxkeeper_java_text::commons_cli::CliOption;

/// The mistakes that Java's zkCli ignores, and this shell refuses.
const REFUSALS: &str = "\
A command that changes a znode, a watch or a session sends nothing, and fails with exit code 1, on:
- surplus operands, as in `deleteall /a /b` or `set /text hello world`
- an option with two different values, or several watch types in `removewatches`
- an ACL with a malformed entry or an unknown permission
- an input line that is not UTF-8, or in which a word begins with an unclosed quote

Such commands are also refused if an option before the command is unknown or lacks its value. A single
command then exits with 2. JVM flags are accepted, and `addauth`, watches and `export` to standard output
still run.

A piped script continues after a refusal, but names the skipped lines at the end and exits with 1.
Otherwise it exits with the code of its last command. `#` starts no comment, and `>` no redirection.";

/// An option or a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Name. Options have their hyphens.
    pub name: String,
    /// Arguments, as in usage texts.
    pub arguments: String,
    pub about: String,
    /// The options of a command.
    pub options: Vec<Entry>,
    /// A typical use of a command.
    pub example: &'static str,
}

impl Entry {
    fn new(name: &str, arguments: &str, about: &str) -> Self {
        Self {
            name: name.to_owned(),
            arguments: arguments.to_owned(),
            about: about.to_owned(),
            options: Vec::new(),
            example: "",
        }
    }

    fn of_command(command: &Command) -> Self {
        // The usage text of addWatch ends with a comment.
        let arguments = command.arguments.split(" #").next().unwrap_or_default();
        let option = |hyphens: &str, row: &CliOption| {
            let name = format!("{hyphens}{}", row.name);
            let value = if row.has_value() { value_name(arguments, &name) } else { "" };
            let help = command.option_help.iter().find(|(name, _)| *name == row.name);
            Self::new(&name, value, help.map_or(row.description, |(_, help)| help))
        };

        let short = command.options.rows.iter().map(|row| option("-", row));
        Self {
            options: short.chain(command.switches.iter().map(|row| option("--", row))).collect(),
            example: command.example,
            ..Self::new(command.name, arguments, command.about)
        }
    }

    fn synopsis(&self) -> String {
        format!("{} {}", self.name, self.arguments).trim_end().to_owned()
    }

    /// Returns the output of `help` for a command.
    pub fn help(&self) -> String {
        let mut text = format!("{}.\n\nUsage: {}\n", self.about, self.synopsis());
        for (name, form) in commands::EXTENSION_FORMS.iter().filter(|(name, _)| *name == self.name)
        {
            text += &format!("       {name} {form}\n");
        }
        if let Some(width) = self.options.iter().map(|option| option.synopsis().len()).max() {
            text += "\nOptions:\n";
            for option in &self.options {
                text += &format!("  {:width$}  {}.\n", option.synopsis(), option.about);
            }
        }
        text + "\nExample:\n  " + self.example
    }
}

/// Returns what a usage text calls the value of an option, as in `[-v version]`.
fn value_name<'a>(arguments: &'a str, option: &str) -> &'a str {
    let rest = arguments.split_once(&format!("[{option} "));
    let name = rest.and_then(|(_, rest)| rest.split(']').next());
    name.filter(|name| !name.contains('[')).unwrap_or("value")
}

/// Returns the help that a command line asks for, if any. `wants_help` stands for `--help`.
pub(crate) fn requested_help(tokens: &[String], wants_help: bool) -> Option<String> {
    let topic = match tokens {
        [name, topic, ..] if name == "help" => Some(topic),
        _ if wants_help => tokens.first(),
        [name] if name == "help" => None,
        _ => return None,
    };
    let command = topic.and_then(|name| commands::find(name));
    Some(match command {
        Some(command) => Entry::of_command(command).help(),
        None if wants_help => overview(),
        None => full_usage(),
    })
}

/// Returns the output of `help`, which includes the commands that Java's zkCli does not have.
fn full_usage() -> String {
    format!(
        "{}\n\n{}\n\n{}\n\n{REFUSALS}",
        commands::java_usage(),
        commands::extension_usage(),
        invocation::OPTIONS
    )
}

/// Returns the output of `--help`, which describes each command.
fn overview() -> String {
    let commands = commands();
    let width = commands.iter().map(|command| command.name.len()).max().unwrap_or_default();

    let mut text =
        "Usage: oxkeeper cli [options] [command [arguments]]\n\nShell commands:\n".to_owned();
    for command in &commands {
        text += &format!("\t{:width$}  {}\n", command.name, command.about);
    }
    text += "`help` lists the arguments of all commands, and `help COMMAND` explains one.\n\n";
    format!("{text}{}\n\n{REFUSALS}", invocation::OPTIONS)
}

/// Returns the options before the command.
pub fn options() -> Vec<Entry> {
    // The text of `--help` has a line for each option: a tab, the option with its value, at least
    // two spaces, and the description.
    let lines =
        invocation::OPTIONS.lines().filter_map(|line| line.strip_prefix('\t')?.split_once("  "));
    lines
        .map(|(option, about)| {
            option.split_once(' ').map_or_else(
                || Entry::new(option, "", about.trim()),
                |(name, value)| Entry::new(name, value, about.trim()),
            )
        })
        .collect()
}

/// Returns all commands, sorted by name.
pub fn commands() -> Vec<Entry> {
    commands::names().into_iter().filter_map(commands::find).map(Entry::of_command).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_option_and_command_has_a_description() {
        let options = options();
        let server = options.iter().find(|option| option.name == "-server").expect("-server");
        assert!(
            server.arguments.starts_with("host:port") && server.about.starts_with("default"),
            "{server:?}"
        );
        let commands = commands();
        for option in commands.iter().flat_map(|command| &command.options) {
            let is_sentence =
                option.about.starts_with(char::is_uppercase) && option.about.split(' ').count() > 3;
            assert!(is_sentence, "{option:?}");
        }
        for entry in options.iter().chain(&commands) {
            assert!(!entry.name.is_empty() && !entry.about.is_empty(), "{entry:?}");
        }
        let get = commands.iter().find(|command| command.name == "get").expect("get");
        assert_eq!(
            get.options.iter().map(|option| option.name.as_str()).collect::<Vec<_>>(),
            ["-s", "-w", "-b", "-x", "--value", "--pretty"]
        );
    }
}
