//! The table of subcommands, from which arguments, help, completions and manual pages are made.
//! [`arguments`] declares what each one takes, and the other modules call the libraries that do
//! the work.
//!
//! A server whose configuration file has the name of a subcommand is started with
//! `oxkeeper server <name>` or `./<name>`.

mod actions;
mod arguments;
mod backup;
mod discard;
mod restore;

use crate::common::output::to_exit_code;
use crate::common::security::{self, Sasl};
use crate::{certs, history, manual, preflight, wait_voters};
use SharedOption::{ClientProperties, LeadingJson, Server, ServerProperties};
use clap::{ArgMatches, Command};
use oxkeeper_base::failure::{EXIT_INVALID_INVOCATION, Failure};
use oxkeeper_config::table;
use oxkeeper_monitor::version;
use std::path::Path;
use std::process::ExitCode;

/// Does the work of a subcommand, and returns the exit code.
type Action = fn(&ArgMatches) -> Result<u8, Failure>;

/// How the arguments of a subcommand are parsed.
enum Run {
    /// By clap.
    Parsed(Action),
    /// By the subcommand itself, which follows ZooKeeper's syntax.
    Raw(fn(&[String]) -> ExitCode),
}

/// An option that several subcommands take, and that is handled before their own parsers run.
#[derive(PartialEq, Eq)]
enum SharedOption {
    /// `--json` may also precede the subcommand.
    LeadingJson,
    /// `-server`, as `zkCli.sh` spells `--server`.
    Server,
    /// `-Dname=value` and `-client-configuration FILE`, which apply to all its connections.
    ClientProperties(Sasl),
    /// The `-D` flags are also the properties of a server, so clap gets them too.
    ServerProperties,
}

struct Subcommand {
    name: &'static str,
    about: &'static str,
    /// Declares the subcommand's arguments to clap.
    arguments: fn(Command) -> Command,
    /// They are handled in this order.
    shared_options: &'static [SharedOption],
    run: Run,
}

const SUBCOMMANDS: &[Subcommand] = &[
    Subcommand {
        name: "server",
        about: "Run a server",
        arguments: arguments::server,
        shared_options: &[],
        run: Run::Raw(server),
    },
    Subcommand {
        name: "cli",
        about: "Run a zkCli.sh shell, or a single client command",
        arguments: manual::cli_arguments,
        shared_options: &[LeadingJson],
        run: Run::Raw(|rest| oxkeeper_cli::main(rest.to_vec(), &version::full())),
    },
    Subcommand {
        name: "status",
        about: "Show the role and health of servers",
        arguments: arguments::status,
        shared_options: &[LeadingJson, ClientProperties(Sasl::WithFlag("--cluster")), Server],
        run: Run::Parsed(actions::status),
    },
    Subcommand {
        name: "reload",
        about: "Reload a server's binary and zoo.cfg without disconnecting clients",
        arguments: arguments::reload,
        shared_options: &[],
        run: Run::Parsed(actions::reload),
    },
    Subcommand {
        name: "4lw",
        about: "Send a four-letter command to a server",
        arguments: arguments::four_letter_command,
        shared_options: &[ClientProperties(Sasl::Never), Server],
        run: Run::Parsed(actions::four_letter_command),
    },
    Subcommand {
        name: "history",
        about: "Show who changed a znode, what a session did, or a past state of a subtree",
        arguments: arguments::history,
        shared_options: &[LeadingJson],
        run: Run::Parsed(history::run),
    },
    Subcommand {
        name: "txnlog",
        about: "Dump, verify, repair or truncate transaction logs",
        arguments: arguments::txnlog,
        shared_options: &[],
        run: Run::Parsed(actions::txnlog),
    },
    Subcommand {
        name: "snapshot",
        about: "Dump, verify, compare or summarise snapshots",
        arguments: arguments::snapshot,
        shared_options: &[],
        run: Run::Parsed(actions::snapshots),
    },
    Subcommand {
        name: "backup",
        about: "Back up a server continuously, or download a snapshot over the network",
        arguments: arguments::backup,
        shared_options: &[],
        run: Run::Parsed(backup::back_up),
    },
    Subcommand {
        name: "restore",
        about: "Restore a backup, optionally to a point in time",
        arguments: arguments::restore,
        shared_options: &[],
        run: Run::Parsed(restore::run),
    },
    Subcommand {
        name: "discard",
        about: "Set a stopped member's data aside, so that it gets the leader's",
        arguments: arguments::discard,
        shared_options: &[],
        run: Run::Parsed(discard::run),
    },
    Subcommand {
        name: "cleanup",
        about: "Purge old snapshots and transaction logs",
        arguments: arguments::cleanup,
        shared_options: &[],
        run: Run::Parsed(actions::clean_up),
    },
    Subcommand {
        name: "initialize",
        about: "Create empty data directories for a new server",
        arguments: arguments::initialize,
        shared_options: &[],
        run: Run::Parsed(actions::initialise),
    },
    Subcommand {
        name: "locate",
        about: "Print the directories and the client port of a configuration, for scripts",
        arguments: arguments::locate,
        shared_options: &[],
        run: Run::Parsed(actions::locate),
    },
    Subcommand {
        name: "preflight",
        about: "Check a configuration and its directories before a start or an upgrade",
        arguments: arguments::preflight,
        shared_options: &[ClientProperties(Sasl::Always), ServerProperties],
        run: Run::Parsed(actions::preflight),
    },
    Subcommand {
        name: "wait-voters",
        about: "Wait until an ensemble has shrunk to a number of voters",
        arguments: arguments::wait_voters,
        shared_options: &[],
        run: Run::Parsed(wait_voters::run),
    },
    Subcommand {
        name: "certs",
        about: "Create a CA, server and client certificates, and the matching TLS settings",
        arguments: certs::arguments,
        shared_options: &[],
        run: Run::Parsed(certs::run),
    },
    Subcommand {
        name: "digest",
        about: "Print the digest of a user and password, for superDigest and ACLs",
        arguments: arguments::digest,
        shared_options: &[],
        run: Run::Parsed(actions::digest),
    },
    Subcommand {
        name: "bench",
        about: "Benchmark running servers with reads, writes, creates and deletes",
        arguments: arguments::bench,
        shared_options: &[ClientProperties(Sasl::Always), Server],
        run: Run::Raw(bench),
    },
    Subcommand {
        name: "completions",
        about: "Print completions for a shell",
        arguments: arguments::completions,
        shared_options: &[],
        run: Run::Parsed(actions::completions),
    },
    Subcommand {
        name: "man",
        about: "Generate the man pages",
        arguments: arguments::man,
        shared_options: &[],
        run: Run::Parsed(actions::write_manual),
    },
];

fn find_subcommand(name: &str) -> Option<&'static Subcommand> {
    SUBCOMMANDS.iter().find(|subcommand| subcommand.name == name)
}

fn takes_option(name: &str, option: &SharedOption) -> bool {
    find_subcommand(name).is_some_and(|subcommand| subcommand.shared_options.contains(option))
}

/// Moves a leading `--json` behind the subcommand, if that accepts it there.
pub(crate) fn move_leading_json(arguments: &mut [String]) {
    if let [flag, name, ..] = &*arguments
        && flag == "--json"
        && takes_option(name, &LeadingJson)
    {
        arguments.swap(0, 1);
    }
}

/// Runs a subcommand, or prints the help. Returns `None` if the arguments begin with no subcommand.
pub(crate) fn run(arguments: &[String]) -> Option<ExitCode> {
    let first = arguments.first()?.as_str();
    match first {
        "--help" | "-h" | "help" if arguments.len() == 1 => {
            let _ = root_command().print_long_help();
            return Some(ExitCode::SUCCESS);
        }
        "help" if find_subcommand(&arguments[1]).is_some() => {
            return run(&[arguments[1].clone(), "--help".to_owned()]);
        }
        _ => {}
    }

    let subcommand = find_subcommand(first)?;
    if !matches!(first, "server" | "cli") {
        crate::common::signals::exit_on_signal_as_pid_1();
    }
    Some(match &subcommand.run {
        Run::Raw(main) => main(&arguments[1..]),
        Run::Parsed(main) => {
            parse_and_run(subcommand, command_of(subcommand), &arguments[1..], *main)
        }
    })
}

/// Handles the shared options of a subcommand. Returns the arguments that are left for clap.
fn apply_shared_options(
    subcommand: &Subcommand,
    arguments: &[String],
) -> Result<Vec<String>, Failure> {
    let mut rest = arguments.to_vec();
    for option in subcommand.shared_options {
        rest = match option {
            ClientProperties(sasl) => security::extract_client_properties(&rest, *sasl)?,
            ServerProperties => preflight::definitions(arguments).chain(rest).collect(),
            Server => with_long_server_option(rest),
            LeadingJson => rest,
        };
    }
    Ok(rest)
}

/// Turns `-server`, as `zkCli.sh` spells it, into `--server`. clap would otherwise parse it as six
/// short options.
fn with_long_server_option(mut arguments: Vec<String>) -> Vec<String> {
    for argument in arguments.iter_mut().take_while(|argument| *argument != "--") {
        if argument == "-server" || argument.starts_with("-server=") {
            argument.insert(0, '-');
        }
    }
    arguments
}

/// Parses the arguments of a subcommand, and runs it if they are valid.
fn parse_and_run(
    subcommand: &Subcommand,
    command: Command,
    arguments: &[String],
    action: Action,
) -> ExitCode {
    let arguments = match apply_shared_options(subcommand, arguments) {
        Ok(rest) => rest,
        Err(failure) => return to_exit_code(Err(failure)),
    };

    let name = format!("oxkeeper {}", command.get_name());
    match command.bin_name(&name).try_get_matches_from(std::iter::once(name).chain(arguments)) {
        Ok(matches) => to_exit_code(action(&matches)),
        Err(error) => {
            let _ = error.print();
            // The exit code for a wrong option is the same in Java and in clap.
            ExitCode::from(if error.use_stderr() { EXIT_INVALID_INVOCATION } else { 0 })
        }
    }
}

/// Returns how to start or stop a server, if the arguments are a command of `zkServer.sh` such as
/// `start`. A configuration file of that name takes precedence.
pub(crate) fn service_advice(arguments: &[String]) -> Option<String> {
    // `zkServer.sh` takes `--config` before its command.
    let arguments = match arguments {
        [flag, _, rest @ ..] if flag == "--config" => rest,
        _ => arguments,
    };
    let is_prefix = |it: &String| it.starts_with("-D") || it == "server";
    let command = arguments.iter().find(|it| !is_prefix(it))?;
    let advice = match command.as_str() {
        "start" | "start-foreground" => {
            "To start a server, run one of:\n  \
             oxkeeper server --config zoo.cfg   in the foreground\n  \
             zkServer.sh start                  in the background\n  \
             systemctl start oxkeeper           as the service of the package"
        }
        "stop" => {
            "To stop a server, send it SIGTERM, or run `zkServer.sh stop` or `systemctl stop \
             oxkeeper`."
        }
        "restart" => {
            "To restart a server, run `zkServer.sh restart` or `systemctl restart oxkeeper`. To \
             keep its clients connected, see `oxkeeper help reload`."
        }
        _ => return None,
    };

    let is_file = std::fs::metadata(command).is_ok_and(|file| !file.is_dir());
    (!is_file).then(|| format!("{command} is neither a command nor a file. {advice}"))
}

/// Returns the arguments that were probably meant, if the first one is neither a subcommand nor a
/// file: a similar subcommand, or `cli` before a command of the client.
pub(crate) fn suggestion(arguments: &[String]) -> Option<String> {
    let may_be_command = |argument: &&String| {
        argument.chars().all(|c| c.is_ascii_alphabetic()) && !Path::new(argument).exists()
    };
    let is_cli_command = |name: &String| {
        oxkeeper_cli::shell::manual::commands().iter().any(|command| command.name == *name)
    };
    let with_cli = || {
        let quoted: Vec<String> = arguments.iter().map(|argument| quoted(argument)).collect();
        format!("cli {}", quoted.join(" "))
    };

    // `-server` is also a JVM flag, but one without a value. So suggest `cli` only if a value and a
    // client command follow it.
    if let [flag, servers, rest @ ..] = arguments
        && matches!(flag.as_str(), "-server" | "--server")
        && !servers.starts_with('-')
        && rest.first().filter(may_be_command).is_some_and(is_cli_command)
    {
        return Some(with_cli());
    }

    if let [flag, servers, command, rest @ ..] = arguments
        && matches!(flag.as_str(), "-server" | "--server")
        && takes_option(command, &Server)
        && !servers.starts_with('-')
        && !Path::new(command).exists()
    {
        let reordered = [command, flag, servers].into_iter().chain(rest);
        return Some(reordered.map(|argument| quoted(argument)).collect::<Vec<_>>().join(" "));
    }

    let first = arguments.first().filter(may_be_command)?;
    let nearest = table::closest_match(first, SUBCOMMANDS.iter().map(|subcommand| subcommand.name));
    let has_path = arguments.iter().any(|argument| argument.starts_with('/'));
    match nearest {
        _ if first == "version" => Some("--version".to_owned()),
        _ if first != "help" && is_cli_command(first) && (has_path || nearest.is_none()) => {
            Some(with_cli())
        }
        nearest => nearest.map(str::to_owned),
    }
}

/// Quotes an argument for a shell, if it needs that.
fn quoted(argument: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/-_.,:=".contains(c);
    if !argument.is_empty() && argument.chars().all(is_plain) {
        argument.to_owned()
    } else {
        format!("'{}'", oxkeeper_cli::escape_controls(argument).replace('\'', r"'\''"))
    }
}

fn command_of(subcommand: &Subcommand) -> Command {
    (subcommand.arguments)(Command::new(subcommand.name).about(subcommand.about))
}

/// Returns the complete command tree, for help, completions and man pages.
fn root_command() -> Command {
    Command::new("oxkeeper")
        .version(version::OXKEEPER)
        .about("A drop-in replacement for Apache ZooKeeper: server and command-line tools")
        .override_usage(
            "oxkeeper <COMMAND> [...]\n       oxkeeper [-Dkey=value ...] [[--config] \
             zoo.cfg]\n       oxkeeper [-Dkey=value ...] <port> <dataDir> [tickTime] \
             [maxClientCnxns]",
        )
        .after_help(
            "Without a command, oxkeeper runs a server. Without any argument, that is a \
             standalone server on localhost:2181 with its data in ./data.\nSee `oxkeeper help \
             <COMMAND>` for details. Environment: SERVER_JVMFLAGS and JVMFLAGS (for -D options), \
             RUST_LOG.",
        )
        .disable_help_subcommand(true)
        .subcommands(SUBCOMMANDS.iter().map(command_of))
}

fn server(arguments: &[String]) -> ExitCode {
    if matches!(arguments, [only] if matches!(only.as_str(), "--help" | "-h")) {
        let subcommand = find_subcommand("server").expect("its own row");
        let _ = command_of(subcommand).print_long_help();
        return ExitCode::SUCCESS;
    }
    oxkeeper_server::main(arguments.to_vec())
}

fn bench(arguments: &[String]) -> ExitCode {
    if arguments.first().is_some_and(|first| first == "load") {
        return to_exit_code(Err(crate::bench::exec_load(arguments)));
    }

    let subcommand = find_subcommand("bench").expect("its own row");
    parse_and_run(subcommand, arguments::bench(Command::new("bench")), arguments, actions::bench)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subcommand_table_is_consistent() {
        root_command().debug_assert();
    }

    #[test]
    fn shared_options_are_also_declared_to_clap() {
        for subcommand in SUBCOMMANDS {
            let command = command_of(subcommand);
            for (option, id) in
                [(LeadingJson, "json"), (Server, "server-option"), (ServerProperties, "define")]
            {
                let is_declared = command.get_arguments().any(|argument| argument.get_id() == id);
                let is_shared = subcommand.shared_options.contains(&option);
                assert!(is_declared || !is_shared, "{} lacks {id}", subcommand.name);
            }
        }
    }

    #[test]
    fn zkcli_command_suggests_the_cli_subcommand() {
        for (line, expected) in [
            ("get /x", Some("cli get /x")),
            ("stat /x", Some("cli stat /x")),
            ("whoami", Some("cli whoami")),
            ("set /x it's", Some(r"cli set /x 'it'\''s'")),
            ("-server zk1:2181 ls /", Some("cli -server zk1:2181 ls /")),
            ("-server zk1:2181 4lw ruok", Some("4lw -server zk1:2181 ruok")),
            ("statsu", Some("status")),
            ("-server zoo.cfg", None),
            ("2181 /data", None),
        ] {
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            assert_eq!(suggestion(&words).as_deref(), expected, "{line}");
        }
    }

    #[test]
    fn arguments_without_a_subcommand_are_passed_to_the_server() {
        for words in [&[][..], &["zoo.cfg"], &["2181", "/d"], &["-Dx=y", "zoo.cfg"], &["./status"]]
        {
            let words: Vec<String> = words.iter().map(|&word| word.to_owned()).collect();
            assert!(run(&words).is_none(), "{words:?}");
        }
    }
}
