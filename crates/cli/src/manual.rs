//! Describes the CLI's options and commands as data, from which the man page and shell completions
//! are generated.

use crate::commands::{EXTENSION_COMMANDS, SHELL_COMMANDS, ZKCLI_COMMANDS};
use crate::invocation;
use crate::top;
use oxkeeper_java_text::commons_cli::CliOption;

/// An option or a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Name. Options have their hyphens.
    pub name: String,
    /// Arguments, as in usage texts.
    pub arguments: String,
    /// What it does.
    pub about: String,
    /// The options of a command.
    pub options: Vec<Entry>,
}

impl Entry {
    fn new(name: &str, arguments: &str, about: &str) -> Self {
        Self {
            name: name.to_owned(),
            arguments: arguments.to_owned(),
            about: about.to_owned(),
            options: Vec::new(),
        }
    }
}

/// Returns the options before the command.
pub fn options() -> Vec<Entry> {
    // The text of `--help` has a line for each: a tab, the option with its value, at least two
    // blanks, the description.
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
    let option = |hyphens: &str, row: &CliOption| {
        Entry::new(
            &format!("{hyphens}{}", row.name),
            if row.has_value() { "value" } else { "" },
            row.description,
        )
    };
    let mut entries: Vec<Entry> = SHELL_COMMANDS
        .iter()
        .map(|(name, arguments, about)| Entry::new(name, arguments, about))
        .collect();
    entries.extend(ZKCLI_COMMANDS.iter().chain(EXTENSION_COMMANDS).map(|command| {
        Entry {
            options: command
                .options
                .rows
                .iter()
                .map(|row| option("-", row))
                .chain(command.switches.iter().map(|row| option("--", row)))
                .collect(),
            ..Entry::new(command.name, command.arguments, command.about)
        }
    }));
    entries.push(Entry::new("help", "", "Print all commands"));
    let top = Entry::new(
        "top",
        top::ARGUMENTS,
        "Show roles, latency, the busiest clients and paths of all servers",
    );
    entries.push(Entry {
        options: top::OPTIONS.rows.iter().map(|row| option("-", row)).collect(),
        ..top
    });
    entries.sort_by(|one, other| one.name.cmp(&other.name));
    entries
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
        assert_eq!(
            commands.iter().map(|command| command.name.as_str()).collect::<Vec<_>>(),
            crate::commands::names()
        );
        for entry in options.iter().chain(&commands) {
            assert!(!entry.name.is_empty() && !entry.about.is_empty(), "{entry:?}");
        }
        let get = commands.iter().find(|command| command.name == "get").expect("get");
        assert_eq!(
            get.options.iter().map(|option| option.name.as_str()).collect::<Vec<_>>(),
            ["-s", "-w", "-b", "-x", "--value"]
        );
    }
}
