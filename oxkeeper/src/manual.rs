//! Generates the man pages (`oxkeeper.1`, one for each subcommand, and `zoo.cfg.5`) from the tables
//! of commands and options, and describes `oxkeeper cli` to clap.

use clap::{Arg, ArgAction, Command};
use clap_mangen::Man;
use clap_mangen::roff::{Inline, Roff, bold, italic, roman};
use oxkeeper_base::failure::Failure;
use oxkeeper_cli::shell::manual::{Entry, commands, options};
use oxkeeper_config::table::{self, OptionRow, Scope, Status};
use oxkeeper_monitor::version;
use std::io;
use std::path::Path;

/// Describes the client's options and commands to clap, which makes the completions of shells. The
/// client reads its arguments itself.
pub(crate) fn cli_arguments(command: Command) -> Command {
    let command = options()
        .into_iter()
        .filter_map(|option| option_of(&option, true))
        .fold(command, Command::arg);

    let subcommands = commands().into_iter().map(|entry| {
        let described = Command::new(entry.name)
            .about(entry.about)
            .disable_help_flag(true)
            .disable_version_flag(true);
        let options = entry.options.iter().filter_map(|option| option_of(option, false));
        options
            .fold(described, Command::arg)
            .arg(Arg::new("arguments").num_args(0..).value_name(entry.arguments))
    });
    command.disable_help_flag(true).disable_help_subcommand(true).subcommands(subcommands)
}

/// Converts an option for clap, if clap can express it. A long option with one hyphen is converted
/// only if it `accepts_two_hyphens` as well.
fn option_of(option: &Entry, accepts_two_hyphens: bool) -> Option<Arg> {
    let name = option.name.trim_start_matches('-');
    let arg = Arg::new(name.to_owned()).help(option.about.clone());
    let has_long_form = accepts_two_hyphens || option.name.starts_with("--");
    let mut letters = name.chars();
    let arg = match (letters.next()?, letters.next()) {
        (letter, None) => arg.short(letter),
        _ if name.contains('=') || !has_long_form => return None,
        _ => arg.long(name.to_owned()),
    };

    Some(if option.arguments.is_empty() {
        arg.action(ArgAction::SetTrue)
    } else {
        arg.action(ArgAction::Set).value_name(option.arguments.clone())
    })
}

/// Writes all pages into a directory.
pub(crate) fn write(
    directory: &Path,
    root_command: Command,
    subcommands: Vec<Command>,
) -> Result<(), Failure> {
    let failed = |error: io::Error| Failure::of_file(directory, &error);
    std::fs::create_dir_all(directory).map_err(failed)?;
    let put =
        |name: &str, page: Vec<u8>| std::fs::write(directory.join(name), page).map_err(failed);

    put("oxkeeper.1", page_of(root_command, "oxkeeper").map_err(failed)?)?;
    for subcommand in subcommands {
        let name = format!("oxkeeper-{}", subcommand.get_name());
        let page =
            if subcommand.get_name() == "cli" { cli_page() } else { page_of(subcommand, &name) };
        put(&format!("{name}.1"), page.map_err(failed)?)?;
    }
    put("zoo.cfg.5", configuration_page().map_err(failed)?)
}

/// Returns the man page that clap generates. It has no date, so that builds are reproducible.
fn page_of(command: Command, name: &str) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    let man = Man::new(command.name(name.to_owned()).version(version::OXKEEPER))
        .date("")
        .source("oxkeeper")
        .manual("ZooKeeper");
    man.render(&mut text)?;

    if name == "oxkeeper-server" || name == "oxkeeper" {
        let mut end = Roff::new();
        end.control("SH", ["SEE ALSO"]).text([bold("zoo.cfg"), roman("(5)")]);
        end.to_writer(&mut text)?;
    }
    Ok(text)
}

fn begin(name: &str, section: &str, about: &str) -> Roff {
    let mut page = Roff::new();
    page.control("TH", [name, section, "", "oxkeeper", "ZooKeeper"])
        .control("SH", ["NAME"])
        .text([roman(format!("{name} - {about}"))]);
    page
}

/// Adds an entry with an indented description.
fn describe(page: &mut Roff, title: Vec<Inline>, about: &str) {
    page.control("TP", []).text(title).text([roman(about)]);
}

/// Returns the client's page. clap cannot generate it, since its long options have one hyphen.
fn cli_page() -> io::Result<Vec<u8>> {
    let title = |entry: &Entry| vec![bold(&entry.name), roman(" "), italic(&entry.arguments)];
    let mut page = begin(
        "oxkeeper-cli",
        "1",
        "talk to servers as zkCli.sh does: a shell, or a single command",
    );
    page.control("SH", ["SYNOPSIS"]).text([
        bold("oxkeeper cli"),
        roman(" [options] ["),
        italic("command"),
        roman(" [arguments]]"),
    ]);

    page.control("SH", ["OPTIONS"]);
    for option in options() {
        describe(&mut page, title(&option), &option.about);
    }

    page.control("SH", ["COMMANDS"]).text([roman(
        "Without a command: a shell, which ends with quit, Ctrl-D, or the end of its input.",
    )]);
    for command in commands() {
        describe(&mut page, title(&command), &command.about);
        page.control("br", []).text([roman("Example: "), bold(command.example)]);
        if !command.options.is_empty() {
            page.control("RS", []);
            for option in &command.options {
                describe(&mut page, title(option), &option.about);
            }
            page.control("RE", []);
        }
    }

    page.control("SH", ["EXIT STATUS"]);
    page.text([roman(
        "0, 1 if the command failed, 2 for an invalid client configuration, 127 for an unknown \
         command.",
    )]);

    let mut text = Vec::new();
    page.to_writer(&mut text)?;
    Ok(text)
}

/// The page with all options of a server.
fn configuration_page() -> io::Result<Vec<u8>> {
    let mut page = begin("zoo.cfg", "5", "configuration of a ZooKeeper server");
    page.control("SH", ["DESCRIPTION"]).text([roman(
        "Lines have the form key=value; # begins a comment, and the last of equal keys counts. \
         Most options can also be given as -Dzookeeper.key=value on the command line or in \
         SERVER_JVMFLAGS, and zoo.cfg wins. The smallest file names dataDir and clientPort.",
    )]);

    page.control("SH", ["OPTIONS"]);
    for row in table::rows().filter(|row| !matches!(row.status, Status::Ignored(_))) {
        describe_option(&mut page, row);
    }

    let ignored: Vec<&str> = table::rows()
        .filter(|row| matches!(row.status, Status::Ignored(_)))
        .map(|row| row.name)
        .collect();
    page.control("SH", ["IGNORED OPTIONS"]).text([roman(format!(
        "These steer the inside of the Java program: {}.",
        ignored.join(", ")
    ))]);
    page.control("SH", ["SEE ALSO"]).text([
        bold("oxkeeper-server"),
        roman("(1), "),
        bold("oxkeeper-preflight"),
        roman("(1)"),
    ]);

    let mut text = Vec::new();
    page.to_writer(&mut text)?;
    Ok(text)
}

fn describe_option(page: &mut Roff, row: &OptionRow) {
    let mut notes = vec![row.kind.describe_allowed()];
    notes.extend((!row.unit.is_empty()).then(|| row.unit.to_owned()));
    notes.extend(row.listed_default().map(|default| format!("default {default}")));
    notes.extend(
        match row.scope {
            Scope::File => Some("only in zoo.cfg"),
            Scope::BareProperty => Some("only as -D, without zookeeper. in front"),
            Scope::FileOrProperty | Scope::FileOrEitherProperty => None,
        }
        .map(str::to_owned),
    );

    let status = match row.status {
        Status::EnsembleOnly(_) => " For members of an ensemble.".to_owned(),
        Status::Unsupported(reason) | Status::UnsupportedSecurity(reason) => {
            format!(" Not supported: {reason}")
        }
        Status::Supported(_) | Status::Ignored(_) => String::new(),
    };
    describe(
        page,
        vec![bold(row.name), roman(format!("  ({})", notes.join("; ")))],
        &without_links(&format!("{}{status}", row.effect)),
    );
}

/// Replaces each Markdown link by its text.
fn without_links(markdown: &str) -> String {
    let mut text = String::new();
    let mut rest = markdown;
    while let Some((before, after)) = rest.split_once("](")
        && let Some((plain, label)) = before.rsplit_once('[')
        && let Some((_, following)) = after.split_once(')')
    {
        text.extend([plain, label]);
        rest = following;
    }
    text + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn man_pages_list_every_option() {
        let text = |page: io::Result<Vec<u8>>| {
            String::from_utf8(page.expect("in memory")).expect("UTF-8").replace("\\-", "-")
        };
        let options = text(configuration_page());
        for row in table::rows() {
            assert!(options.contains(row.name), "{}", row.name);
        }
        assert!(!options.contains("](") && options.contains("See its effects."));
        let cli = text(cli_page());
        for word in ["-server", "--value", "getAllChildrenNumber", "-waitforconnection"] {
            assert!(cli.contains(word), "{word}");
        }
    }

    #[test]
    fn shell_completions_include_cli_commands_and_options() {
        let cli = cli_arguments(Command::new("cli"));
        cli.clone().debug_assert();
        assert!(cli.get_arguments().any(|argument| argument.get_long() == Some("server")));
        let get = cli.find_subcommand("get").expect("get");
        assert!(get.get_arguments().any(|argument| argument.get_long() == Some("value")));
    }
}
