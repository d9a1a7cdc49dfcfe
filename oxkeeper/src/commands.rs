//! The table of subcommands, from which arguments, help, completions and manual pages are made.
//! Libraries do the work.
//!
//! A server whose configuration file has the name of a subcommand is started with
//! `oxkeeper server <name>` or `./<name>`.

use crate::calendar::{Local, parse_time_ms};
use crate::{ended, harness, java, load, manual, preflight, security, words};
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};
use oxkeeper_config::table;
use oxkeeper_datadir::txnlog::{self, Recovery};
use oxkeeper_datadir::{Calendar as _, Failure, backup, comparer, initialize, restore, snapshot};
use oxkeeper_java_text::properties;
use oxkeeper_monitor::version;
use oxkeeper_proto::Zxid;
use oxkeeper_store::Directories;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

/// Who reads the arguments of a subcommand.
enum Run {
    /// clap.
    Parsed(fn(&ArgMatches) -> Result<u8, Failure>),
    /// The library that does the work.
    Raw(fn(&[String]) -> ExitCode),
}

struct Subcommand {
    name: &'static str,
    about: &'static str,
    arguments: fn(Command) -> Command,
    run: Run,
}

const SUBCOMMANDS: &[Subcommand] = &[
    Subcommand {
        name: "server",
        about: "Run a server",
        arguments: server_arguments,
        run: Run::Raw(server),
    },
    Subcommand {
        name: "cli",
        about: "Talk to servers as zkCli.sh does: a shell, or a single command",
        arguments: manual::cli_arguments,
        run: Run::Raw(|rest| oxkeeper_cli::main(rest.to_vec(), &version::full())),
    },
    Subcommand {
        name: "status",
        about: "Show how servers do, a line for each",
        arguments: status_arguments,
        run: Run::Parsed(status),
    },
    Subcommand {
        name: "4lw",
        about: "Ask a server a four-letter word",
        arguments: word_arguments,
        run: Run::Parsed(word),
    },
    Subcommand {
        name: "txnlog",
        about: "Show, check, repair and cut transaction logs",
        arguments: txnlog_arguments,
        run: Run::Parsed(txnlog),
    },
    Subcommand {
        name: "snapshot",
        about: "Show, check, compare and sum up snapshots",
        arguments: snapshot_arguments,
        run: Run::Parsed(snapshots),
    },
    Subcommand {
        name: "backup",
        about: "Ship a server's snapshots and logs to another directory, continuously",
        arguments: backup_arguments,
        run: Run::Parsed(back_up),
    },
    Subcommand {
        name: "restore",
        about: "Restore the end, a zxid or a time of a backup",
        arguments: restore_arguments,
        run: Run::Parsed(restore_state),
    },
    Subcommand {
        name: "cleanup",
        about: "Delete old snapshots and logs",
        arguments: cleanup_arguments,
        run: Run::Parsed(clean_up),
    },
    Subcommand {
        name: "initialize",
        about: "Make empty data directories for a new server",
        arguments: initialize_arguments,
        run: Run::Parsed(initialise),
    },
    Subcommand {
        name: "preflight",
        about: "Check a configuration and its directories before a start or an upgrade",
        arguments: preflight_arguments,
        run: Run::Parsed(check),
    },
    Subcommand {
        name: "digest",
        about: "Print the digest of a user and password, for superDigest and ACLs",
        arguments: digest_arguments,
        run: Run::Parsed(digest),
    },
    Subcommand {
        name: "bench",
        about: "Measure running servers: reads, writes, creates and deletes",
        arguments: bench_arguments,
        run: Run::Raw(bench),
    },
    Subcommand {
        name: "completions",
        about: "Print completions for a shell",
        arguments: completions_arguments,
        run: Run::Parsed(completions),
    },
    Subcommand {
        name: "man",
        about: "Write the manual pages",
        arguments: man_arguments,
        run: Run::Parsed(write_manual),
    },
];

/// Runs a subcommand, or prints the help. Returns `None` if the arguments begin with no subcommand.
pub fn run(arguments: &[String]) -> Option<ExitCode> {
    let first = arguments.first()?.as_str();
    match first {
        "--help" | "-h" | "help" if arguments.len() == 1 => {
            let _ = program().print_long_help();
            return Some(ExitCode::SUCCESS);
        }
        "help" if SUBCOMMANDS.iter().any(|subcommand| subcommand.name == arguments[1]) => {
            return run(&[arguments[1].clone(), "--help".to_owned()]);
        }
        _ => {}
    }
    let subcommand = SUBCOMMANDS.iter().find(|subcommand| subcommand.name == first)?;
    Some(match &subcommand.run {
        Run::Raw(main) => main(&arguments[1..]),
        Run::Parsed(main) => {
            let rest = match first {
                "status" | "4lw" | "preflight" => match security::take(first, &arguments[1..]) {
                    Ok(rest) if first == "preflight" => {
                        preflight::definitions(&arguments[1..]).chain(rest).collect()
                    }
                    Ok(rest) => rest,
                    Err(failure) => return Some(ended(Err(failure))),
                },
                _ => arguments[1..].to_vec(),
            };
            let words = std::iter::once(format!("oxkeeper {first}")).chain(rest);
            match command_of(subcommand)
                .no_binary_name(false)
                .bin_name(format!("oxkeeper {first}"))
                .try_get_matches_from(words)
            {
                Ok(matches) => ended(main(&matches)),
                Err(error) => {
                    let _ = error.print();
                    // The exit code for a wrong option is the same in Java and in clap.
                    ExitCode::from(if error.use_stderr() {
                        oxkeeper_datadir::EXIT_INVALID_INVOCATION
                    } else {
                        0
                    })
                }
            }
        }
    })
}

/// Returns the subcommand that a first word probably stands for, if it is neither a subcommand nor
/// a file.
pub fn meant(arguments: &[String]) -> Option<&'static str> {
    let first = arguments.first().filter(|first| {
        first.chars().all(|c| c.is_ascii_alphabetic()) && !Path::new(first).exists()
    })?;
    table::nearest_of(first, SUBCOMMANDS.iter().map(|subcommand| subcommand.name))
}

fn command_of(subcommand: &Subcommand) -> Command {
    (subcommand.arguments)(Command::new(subcommand.name).about(subcommand.about))
}

/// Returns the whole program for help, completions and manual pages.
fn program() -> Command {
    Command::new("oxkeeper")
        .version(version::OXKEEPER)
        .about("A drop-in for Apache ZooKeeper: the server and everything an operator needs")
        .override_usage(
            "oxkeeper <COMMAND> [...]\n       oxkeeper [-Dkey=value ...] [zoo.cfg]\n       \
             oxkeeper [-Dkey=value ...] <port> <dataDir> [tickTime] [maxClientCnxns]",
        )
        .after_help(
            "Without a command, a server is run: on zoo.cfg, or without any argument standalone \
             on port 2181 with its data in ./data.\n`oxkeeper help <COMMAND>` tells more. \
             Variables: SERVER_JVMFLAGS and JVMFLAGS (their -D words count), RUST_LOG.",
        )
        .disable_help_subcommand(true)
        .subcommands(SUBCOMMANDS.iter().map(command_of))
}

// ----------------------------------------------------------------------------------------
// arguments

fn flag(name: &'static str, short: char, help: &'static str) -> Arg {
    Arg::new(name).long(name).short(short).action(ArgAction::SetTrue).help(help)
}

fn switch(name: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).action(ArgAction::SetTrue).help(help)
}

fn option(name: &'static str, value: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).value_name(value).help(help)
}

fn path_option(name: &'static str, value: &'static str, help: &'static str) -> Arg {
    option(name, value, help)
        .value_parser(value_parser!(PathBuf))
        .value_hint(clap::ValueHint::AnyPath)
}

fn files(help: &'static str) -> Arg {
    Arg::new("file")
        .value_name("FILE")
        .num_args(1..)
        .required(true)
        .value_hint(clap::ValueHint::FilePath)
        .help(help)
}

fn timeout() -> Arg {
    option("timeout", "MS", "How long to wait for an answer")
        .value_parser(value_parser!(u64).range(1..))
        .default_value("5000")
}

fn server_arguments(command: Command) -> Command {
    command
        .override_usage(
            "oxkeeper server [-Dkey=value ...] [zoo.cfg]\n       oxkeeper server [-Dkey=value \
             ...] <port> <dataDir> [tickTime] [maxClientCnxns]",
        )
        .arg(
            Arg::new("arguments")
                .num_args(0..)
                .trailing_var_arg(true)
                .allow_hyphen_values(true)
                .value_hint(clap::ValueHint::FilePath)
                .help("zoo.cfg, or port and data directory"),
        )
        .after_help(
            "Without arguments: standalone on port 2181 with its data in ./data. -Dkey=value sets \
             an option that zoo.cfg has not; the variables SERVER_JVMFLAGS and JVMFLAGS may hold \
             such words, too. All options: man zoo.cfg, or docs/configuration.md. `oxkeeper \
             preflight` checks a configuration first.",
        )
}

fn bench_arguments(command: Command) -> Command {
    let number = |name: &'static str, default: &'static str, help: &'static str| {
        option(name, "N", help)
            .value_parser(value_parser!(u32).range(1..=1_000_000))
            .default_value(default)
    };
    command
        .arg(
            Arg::new("servers")
                .value_name("HOST:PORT[,HOST:PORT...][/PATH]")
                .default_value("localhost:2181")
                .help("Servers to measure; the znodes are made below PATH, which must exist"),
        )
        .arg(number("seconds", "5", "Time for each kind of request"))
        .arg(number("sessions", "16", "Sessions"))
        .arg(number("outstanding", "1", "Requests in flight on each session"))
        .arg(number("znodes", "1000", "Znodes that are read and written"))
        .arg(number("bytes", "100", "Length of their data"))
        .after_help(
            "It loads the servers as fast as they answer: clients that work there at the same \
             time get slower. All znodes are ephemeral, below /oxkeeper-bench-PID, and are \
             removed at the end. The exit code is 1 if requests failed.\n\nDevelopers compare \
             servers with `oxkeeper bench compare`, `ensemble`, `load` and others; `oxkeeper \
             bench compare --help` lists them. These need the program oxkeeper-bench, which \
             `cargo install --path dev/bench` builds from the sources.",
        )
}

fn status_arguments(command: Command) -> Command {
    command
        .arg(
            Arg::new("server")
                .value_name("HOST:PORT")
                .num_args(0..)
                .default_value("localhost:2181")
                .help("Servers to ask, or a connection string"),
        )
        .arg(timeout())
        .after_help(format!(
            "Below them stands what is wrong, since when, and what to do, as far as Oxkeeper \
             servers say. The exit code is 1 if any of them does not serve reads and writes.\n\n{}",
            security::HELP
        ))
}

fn word_arguments(command: Command) -> Command {
    command
        .arg(
            Arg::new("word")
                .value_name("WORD")
                .required(true)
                .help("ruok, srvr, stat, mntr, conf, cons, dump, envi, wchs, isro, ..."),
        )
        .arg(
            Arg::new("server")
                .value_name("HOST:PORT")
                .default_value("localhost:2181")
                .help("The server"),
        )
        .arg(timeout())
        .after_help(security::HELP)
}

fn txnlog_arguments(command: Command) -> Command {
    command
        .arg(flag("dump", 'd', "Print every transaction (what is done without options)"))
        .arg(flag("recover", 'r', "Write a copy with right checksums to FILE.fixed"))
        .arg(flag(
            "verbose",
            'v',
            "With --recover: print every transaction, not just repaired ones",
        ))
        .arg(flag("yes", 'y', "With --recover: repair every checksum without asking"))
        .arg(
            flag("chop", 'c', "Write the transactions up to --zxid to FILE.chopped<zxid>")
                .requires("zxid"),
        )
        .arg(
            option(
                "zxid",
                "ZXID",
                "With --chop: the last one to keep, as 0x100000005 or in decimal",
            )
            .short('z'),
        )
        .arg(
            switch("verify", "Judge each file: checksums, end marks, an order without holes")
                .conflicts_with_all(["dump", "recover", "chop"]),
        )
        .arg(files("log.<zxid>"))
}

fn snapshot_arguments(command: Command) -> Command {
    command
        .arg(flag("data", 'd', "Show each node's data as base64"))
        .arg(switch("json", "Show sizes in the format of ncdu").conflicts_with("data"))
        .arg(
            switch("verify", "Judge each file: header, nodes, checksums, digest")
                .conflicts_with_all(["data", "json"]),
        )
        .arg(
            switch("compare", "Show which subtrees of two files differ")
                .conflicts_with_all(["data", "json", "verify"]),
        )
        .arg(
            option("bytes", "N", "With --compare: by more bytes of data than this")
                .value_parser(value_parser!(i32))
                .default_value("0"),
        )
        .arg(
            option("nodes", "N", "With --compare: by more nodes than this")
                .value_parser(value_parser!(i32))
                .default_value("0"),
        )
        .arg(
            option(
                "summary",
                "PATH",
                "Show how many nodes and bytes lie below PATH and its children",
            )
            .conflicts_with_all(["data", "json", "verify", "compare"]),
        )
        .arg(
            option("depth", "N", "With --summary: levels that are shown, 0 for all")
                .value_parser(value_parser!(i32))
                .default_value("1"),
        )
        .arg(files("snapshot.<zxid>, also with .gz or .snappy"))
}

fn backup_arguments(command: Command) -> Command {
    command
        .arg(
            path_option(
                "config",
                "ZOO.CFG",
                "The server's configuration, which names its directories",
            )
            .conflicts_with_all(["from", "log-dir"]),
        )
        .arg(
            path_option("from", "DIR", "The server's dataDir, in place of --config")
                .required_unless_present("config"),
        )
        .arg(path_option("log-dir", "DIR", "The server's dataLogDir, if it has one"))
        .arg(path_option("to", "DIR", "Where the backup is, or is to be").required(true))
        .arg(switch("once", "Ship what is there, and end"))
        .arg(
            option("interval", "MS", "How often to look for more")
                .value_parser(value_parser!(u64).range(1..))
                .default_value("1000"),
        )
        .arg(
            option(
                "retain",
                "N",
                "Keep the newest N snapshots and what comes after them (at least 3); without it, \
                 all",
            )
            .value_parser(value_parser!(i32).range(3..)),
        )
        .after_help(
            "The backup is a data directory: every tool reads it, and `oxkeeper restore` makes \
             any state since its oldest snapshot of it. When the server is restored, its backup \
             goes on in the same place; what was given up is kept there in `earlier-1`, \
             `earlier-2` ...",
        )
}

fn restore_arguments(command: Command) -> Command {
    command
        .arg(path_option("from", "DIR", "The backup, or any dataDir").required(true))
        .arg(path_option("from-log-dir", "DIR", "The dataLogDir that belongs to it, if it has one"))
        .arg(
            path_option(
                "config",
                "ZOO.CFG",
                "The configuration of the server to restore, which names its directories",
            )
            .conflicts_with_all(["to", "log-dir"]),
        )
        .arg(
            path_option(
                "to",
                "DIR",
                "The dataDir to write, in place of --config; must hold no state",
            )
            .required_unless_present_any(["check", "config"]),
        )
        .arg(path_option("log-dir", "DIR", "The dataLogDir of the new server, if it has one"))
        .arg(
            option(
                "to-zxid",
                "ZXID",
                "The state after this transaction, as 0x100000005 or in decimal",
            )
            .conflicts_with("to-time"),
        )
        .arg(option(
            "to-time",
            "TIME",
            "The state at 2026-11-23T03:45:32Z (or +01:00; without, local time), or ms since 1970",
        ))
        .arg(switch(
            "member",
            "The server is a member of an ensemble, all of which are restored: its epoch files \
             stay, so that clients go on. Known by itself with --config",
        ))
        .arg(switch(
            "move-aside",
            "Keep the state that is there under names that begin with oxkeeper.aside, and write \
             the restored one",
        ))
        .arg(
            switch("check", "Only find out whether that state can be restored")
                .conflicts_with_all(["to", "config", "member", "move-aside"]),
        )
        .arg(switch(
            "ignore-digests",
            "Restore even if the transactions announce another digest than the tree has",
        ))
}

fn cleanup_arguments(command: Command) -> Command {
    command
        .arg(path_option("config", "ZOO.CFG", "The server's configuration"))
        .arg(
            path_option("data-dir", "DIR", "The server's dataDir")
                .conflicts_with("config")
                .required_unless_present("config"),
        )
        .arg(
            path_option("log-dir", "DIR", "The server's dataLogDir, if it has one")
                .conflicts_with("config"),
        )
        .arg(
            option("count", "N", "Keep the newest N snapshots and the logs they need")
                .short('n')
                .value_parser(value_parser!(i32).range(3..))
                .default_value("3"),
        )
}

fn initialize_arguments(command: Command) -> Command {
    command
        .arg(path_option(
            "configfile",
            "ZOO.CFG",
            "The server's configuration; without it, $ZOOCFG",
        ))
        .arg(option("myid", "N", "The server's number in its ensemble, 0 to 255"))
        .arg(switch("force", "Throw away what is there"))
}

fn preflight_arguments(command: Command) -> Command {
    command
        .arg(
            Arg::new("config")
                .value_name("ZOO.CFG")
                .required(true)
                .value_hint(clap::ValueHint::FilePath)
                .help("The server's configuration"),
        )
        .arg(
            Arg::new("define")
                .short('D')
                .value_name("NAME=VALUE")
                .action(clap::ArgAction::Append)
                .help("A property of the server"),
        )
        .arg(switch("offline", "Look at this member's files only, and ask no other member"))
        .after_help(
            "Nothing is changed. Where zoo.cfg names an ensemble, its members are asked for \
             versions, roles and configuration. The exit code is that of a start with this \
             configuration, or 1 if it would miss what only the scripts read (java.env), or if \
             the ensemble speaks against stopping this member now.",
        )
}

fn digest_arguments(command: Command) -> Command {
    command
        .arg(
            Arg::new("user")
                .value_name("USER:PASSWORD")
                .num_args(0..)
                .help("Without any, each line of standard input is one"),
        )
        .arg(
            option("algorithm", "NAME", "That of DigestAuthenticationProvider.digestAlg")
                .default_value("SHA1"),
        )
        .after_help(
            "A server whose zoo.cfg has DigestAuthenticationProvider.superDigest=super:HASH lets \
             who says `addauth digest super:PASSWORD` do everything. In an ACL it is \
             digest:USER:HASH:PERMISSIONS.",
        )
}

fn completions_arguments(command: Command) -> Command {
    command.arg(
        Arg::new("shell")
            .required(true)
            .value_parser(value_parser!(clap_complete::Shell))
            .help("Which shell"),
    )
}

fn man_arguments(command: Command) -> Command {
    command.arg(path_option("to", "DIR", "Where to write them").default_value("."))
}

// ---------------------------------------------------------------------------------------- what
// they do

fn text<'a>(matches: &'a ArgMatches, name: &str) -> Option<&'a str> {
    matches.get_one::<String>(name).map(String::as_str)
}

fn texts(matches: &ArgMatches, name: &str) -> Vec<String> {
    matches.get_many::<String>(name).into_iter().flatten().cloned().collect()
}

fn path<'a>(matches: &'a ArgMatches, name: &str) -> Option<&'a Path> {
    matches.get_one::<PathBuf>(name).map(PathBuf::as_path)
}

fn wait(matches: &ArgMatches) -> Duration {
    Duration::from_millis(*matches.get_one::<u64>("timeout").expect("it has a default"))
}

fn directories(data: Option<&Path>, log: Option<&Path>) -> Directories {
    let data = data.expect("required").to_owned();
    Directories { log: log.map_or_else(|| data.clone(), Path::to_owned), data }
}

fn zxid(text: &str) -> Result<Zxid, Failure> {
    let zxid = txnlog::decode_long(text).filter(|zxid| *zxid >= 0).map(Zxid);
    zxid.ok_or_else(|| {
        Failure::usage(format!("{text} is no zxid: give it as 0x100000005 or in decimal"))
    })
}

fn server(arguments: &[String]) -> ExitCode {
    if matches!(arguments, [only] if matches!(only.as_str(), "--help" | "-h")) {
        let subcommand =
            SUBCOMMANDS.iter().find(|subcommand| subcommand.name == "server").expect("its own row");
        let _ = command_of(subcommand).print_long_help();
        return ExitCode::SUCCESS;
    }
    oxkeeper_server::main(arguments.to_vec())
}

fn bench(arguments: &[String]) -> ExitCode {
    if arguments.first().is_some_and(|first| harness::COMMANDS.contains(&first.as_str())) {
        return ended(Err(harness::exec(arguments)));
    }
    let arguments = match security::take("bench", arguments) {
        Ok(rest) => rest,
        Err(failure) => return ended(Err(failure)),
    };
    let words = std::iter::once("oxkeeper bench".to_owned()).chain(arguments);
    match bench_arguments(Command::new("bench").bin_name("oxkeeper bench"))
        .try_get_matches_from(words)
    {
        Ok(matches) => {
            let number = |name| *matches.get_one::<u32>(name).expect("it has a default") as usize;
            ended(load::run(&load::Load {
                servers: text(&matches, "servers").expect("it has a default").to_owned(),
                sessions: number("sessions"),
                outstanding: number("outstanding"),
                duration: Duration::from_secs(number("seconds") as u64),
                data_bytes: number("bytes"),
                znodes: number("znodes"),
            }))
        }
        Err(error) => {
            let _ = error.print();
            ExitCode::from(if error.use_stderr() {
                oxkeeper_datadir::EXIT_INVALID_INVOCATION
            } else {
                0
            })
        }
    }
}

fn status(matches: &ArgMatches) -> Result<u8, Failure> {
    words::status(&texts(matches, "server"), wait(matches))
}

fn word(matches: &ArgMatches) -> Result<u8, Failure> {
    let (host, port) = words::address(text(matches, "server").expect("it has a default"))?;
    let word = text(matches, "word").expect("required");
    if word.len() != 4 {
        return Err(Failure::usage(format!("{word} has not four letters")));
    }
    // ZooKeeper's servers print the paths of watches as clients have sent them.
    let is_obeyed = |character: char| character.is_control() && !matches!(character, '\n' | '\t');
    let answer = words::ask(&host, port, word, wait(matches))?.replace(is_obeyed, "\u{fffd}");
    let end = if answer.ends_with('\n') || answer.is_empty() { "" } else { "\n" };
    io::stdout().write_all(format!("{answer}{end}").as_bytes())?;
    Ok(0)
}

fn txnlog(matches: &ArgMatches) -> Result<u8, Failure> {
    let calendar = Local::new();
    let mut out = BufWriter::with_capacity(64 << 10, io::stdout().lock());
    let mut code = 0;
    for file in texts(matches, "file") {
        let path = Path::new(&file);
        let done = if matches.get_flag("verify") {
            txnlog::verify(path).and_then(|verdict| {
                let range = verdict
                    .zxids
                    .map_or(String::new(), |(first, last)| format!(", zxid {first} to {last}"));
                let word = if verdict.problem.is_some() { "DAMAGED" } else { "ok" };
                writeln!(out, "{file}: {word}: {} transactions{range}", verdict.records)?;
                for line in verdict.problem.iter().chain(&verdict.note) {
                    writeln!(out, "  {line}")?;
                }
                Ok(u8::from(verdict.problem.is_some()))
            })
        } else if matches.get_flag("chop") {
            let zxid = zxid(text(matches, "zxid").expect("required by --chop"))?;
            txnlog::chop(path, zxid, &mut out, &mut io::stderr())
                .map(|done| if done { 0 } else { oxkeeper_datadir::EXIT_INVALID_INVOCATION })
        } else if matches.get_flag("recover") {
            let recovery =
                Recovery { yes: matches.get_flag("yes"), verbose: matches.get_flag("verbose") };
            txnlog::recover(path, recovery, &calendar, &mut io::stdin().lock(), &mut out)
                .map(|()| 0)
        } else {
            txnlog::dump(path, &calendar, &mut out).map(|()| 0)
        };
        out.flush()?;
        code = code.max(done?);
    }
    Ok(code)
}

fn snapshots(matches: &ArgMatches) -> Result<u8, Failure> {
    let files = texts(matches, "file");
    if matches.get_flag("compare") {
        let [left, right] = files.as_slice() else {
            return Err(Failure::usage("--compare takes two files"));
        };
        let number = |name| *matches.get_one::<i32>(name).expect("it has a default");
        let options = comparer::Options {
            bytes: number("bytes"),
            nodes: number("nodes"),
            debug: false,
            interactive: false,
        };
        java::compare_snapshots([left, right], options)?;
        return Ok(0);
    }
    let mut code = 0;
    for file in files {
        if matches.get_flag("verify") {
            let verdict = snapshot::verify(Path::new(&file))?;
            let word = if verdict.problem.is_some() { "DAMAGED" } else { "ok" };
            let digest = verdict.digest.map_or(String::new(), |digest| {
                format!(", digest {:#x} at {}", digest.digest, digest.zxid)
            });
            say!("{file}: {word}: {} nodes, {} sessions{digest}", verdict.nodes, verdict.sessions);
            for line in verdict.problem.iter().chain(&verdict.note) {
                say!("  {line}");
            }
            code = code.max(u8::from(verdict.problem.is_some()));
        } else if let Some(start) = text(matches, "summary") {
            java::summarise(
                &file,
                start,
                *matches.get_one::<i32>("depth").expect("it has a default"),
            )?;
        } else {
            java::show_snapshot(&file, matches.get_flag("data"), matches.get_flag("json"))?;
        }
    }
    Ok(code)
}

fn back_up(matches: &ArgMatches) -> Result<u8, Failure> {
    let source = places(matches, "from")?.expect("one of them is required");
    let target = path(matches, "to").expect("required");
    let mut shipping = backup::Backup::open(source, target)?;
    let is_once = matches.get_flag("once");
    let interval =
        Duration::from_millis(*matches.get_one::<u64>("interval").expect("it has a default"));
    let retain = matches.get_one::<i32>("retain").and_then(|count| usize::try_from(*count).ok());
    loop {
        let pass = shipping.pass(retain)?;
        for note in &pass.notes {
            eprintln!("{note}");
        }
        if let Some(retain) = retain.filter(|_| !pass.snapshots.is_empty()) {
            shipping.retain(retain, &Local::new())?;
        }
        if is_once || !pass.snapshots.is_empty() || pass.transactions > 0 {
            let through = pass
                .through
                .map_or("nothing yet".to_owned(), |zxid| format!("through zxid {zxid}"));
            say!(
                "{through}: {} transactions and {} snapshots shipped",
                pass.transactions,
                pass.snapshots.len()
            );
            io::stdout().flush()?;
        }
        if is_once {
            return Ok(0);
        }
        std::thread::sleep(interval);
    }
}

fn restore_state(matches: &ArgMatches) -> Result<u8, Failure> {
    let local = Local::new();
    let from = directories(path(matches, "from"), path(matches, "from-log-dir"));
    let point = match (text(matches, "to-zxid"), text(matches, "to-time")) {
        (Some(text), _) => restore::Point::Zxid(zxid(text)?),
        (_, Some(text)) => restore::Point::Time(parse_time_ms(text, &local).ok_or_else(|| {
            Failure::usage(format!("{text} is no time: give it as 2026-11-23T03:45:32Z"))
        })?),
        _ => restore::Point::End,
    };
    let mut restored = restore::build(&from, point, matches.get_flag("ignore-digests"), &local)?;
    for note in &restored.notes {
        eprintln!("{note}");
    }
    let at =
        restored.time_ms.map_or(String::new(), |time_ms| format!(" of {}", local.date(time_ms)));
    say!(
        "zxid {}{at}: {} nodes, {} sessions, digest {:#x}; from {} and {} transactions, {} \
         digests of which match",
        restored.zxid,
        restored.tree.node_count() - 1,
        restored.tree.session_count(),
        restored.tree.digest(),
        restored.snapshot,
        restored.transactions,
        restored.digests_matched
    );
    if let Some(to) = places(matches, "to")? {
        let is_member = matches.get_flag("member")
            || path(matches, "config").map_or(Ok(false), names_an_ensemble)?;
        let may_hold = restore::Found { epochs: is_member, state: matches.get_flag("move-aside") };
        let written = restore::write(&mut restored, &to, may_hold)?;
        say!("written and read back: {}", written.display());
    }
    Ok(0)
}

/// Returns a server's directories: those in `--config`, or the one in `name` and `--log-dir`.
fn places(matches: &ArgMatches, name: &str) -> Result<Option<Directories>, Failure> {
    match (path(matches, "config"), path(matches, name)) {
        (Some(config), _) => directories_of(config).map(Some),
        (None, data) => Ok(data.map(|data| directories(Some(data), path(matches, "log-dir")))),
    }
}

/// Whether a configuration belongs to a member of an ensemble.
fn names_an_ensemble(file: &Path) -> Result<bool, Failure> {
    let entries = entries_of(file)?;
    let has = |key: &str, value: &str| {
        entries
            .iter()
            .any(|entry| properties::trim(&entry.key) == key && entry.value.contains(value))
    };
    let servers =
        entries.iter().filter(|entry| properties::trim(&entry.key).starts_with("server.")).count();
    Ok(servers > 1 || has("dynamicConfigFile", "") || has("standaloneEnabled", "false"))
}

fn entries_of(file: &Path) -> Result<Vec<properties::Entry>, Failure> {
    let bytes = std::fs::read(file).map_err(|error| Failure::of_file(file, &error))?;
    properties::parse(&bytes)
        .map_err(|error| Failure::usage(format!("{}:{}: {error}", file.display(), error.line)))
}

/// Returns the directories in a configuration. The rest of it may be incomplete or from a later
/// version.
pub fn directories_of(file: &Path) -> Result<Directories, Failure> {
    let entries = entries_of(file)?;
    let value = |key: &str| {
        let entry = entries.iter().rev().find(|entry| properties::trim(&entry.key) == key)?;
        let value = properties::trim(&entry.value);
        (!value.is_empty()).then(|| PathBuf::from(value))
    };
    let Some(data) = value("dataDir") else {
        return Err(Failure::usage(format!("Unable to determine dataDir from {}", file.display())));
    };
    Ok(Directories { log: value("dataLogDir").unwrap_or_else(|| data.clone()), data })
}

fn clean_up(matches: &ArgMatches) -> Result<u8, Failure> {
    let places = match path(matches, "config") {
        Some(config) => directories_of(config)?,
        None => directories(path(matches, "data-dir"), path(matches, "log-dir")),
    };
    for directory in [&places.data, &places.log] {
        if !directory.is_dir() {
            return Err(Failure::unexpected(format!(
                "Path '{}' does not exist. ",
                directory.display()
            )));
        }
    }
    java::clean_up(
        &places.log,
        &places.data,
        *matches.get_one::<i32>("count").expect("it has a default"),
    )?;
    Ok(0)
}

fn initialise(matches: &ArgMatches) -> Result<u8, Failure> {
    let config = match path(matches, "configfile") {
        Some(config) => config.to_owned(),
        // The values that the scripts set.
        None => match std::env::var_os("ZOOCFG").filter(|file| !file.is_empty()) {
            Some(config) => config.into(),
            None => return Err(Failure::usage("say which configuration: --configfile=zoo.cfg")),
        },
    };
    // ZooKeeper's words, which it prints on standard output, too.
    if !config.exists() {
        say!("Unable to find config file at {}", config.display());
        return Ok(1);
    }
    let places = match directories_of(&config) {
        Ok(places) => places,
        Err(failure) => {
            say!("{failure}");
            return Ok(1);
        }
    };
    let log = (places.log != places.data).then_some(places.log.as_path());
    let request = initialize::Request {
        data: &places.data,
        log,
        my_id: text(matches, "myid"),
        force: matches.get_flag("force"),
    };
    match initialize::initialize(&request, &mut io::stdout()) {
        // As in ZooKeeper, messages are part of the output.
        Err(failure) if failure.exit_code != 0 => {
            say!("{failure}");
            Ok(failure.exit_code)
        }
        _ => Ok(0),
    }
}

fn check(matches: &ArgMatches) -> Result<u8, Failure> {
    preflight::run(
        Path::new(text(matches, "config").expect("required")),
        &texts(matches, "define"),
        !matches.get_flag("offline"),
    )
}

fn digest(matches: &ArgMatches) -> Result<u8, Failure> {
    let algorithm = text(matches, "algorithm").expect("it has a default");
    let show = |user: &str| {
        if !user.contains(':') {
            return Err(Failure::usage("user and password are given as USER:PASSWORD"));
        }
        say!("{}", java::digest(algorithm, user)?);
        Ok(())
    };
    let given = texts(matches, "user");
    given.iter().try_for_each(|user| show(user))?;
    if given.is_empty() {
        io::stdin().lines().try_for_each(|line| show(&line?))?;
    }
    Ok(0)
}

fn completions(matches: &ArgMatches) -> Result<u8, Failure> {
    let shell = *matches.get_one::<clap_complete::Shell>("shell").expect("required");
    let mut text = Vec::new();
    clap_complete::generate(shell, &mut program(), "oxkeeper", &mut text);
    io::stdout().write_all(&text)?;
    Ok(0)
}

fn write_manual(matches: &ArgMatches) -> Result<u8, Failure> {
    let subcommands = SUBCOMMANDS.iter().map(command_of).collect();
    manual::write(path(matches, "to").expect("it has a default"), program(), subcommands)?;
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_consistent() {
        program().debug_assert();
    }

    #[test]
    fn what_is_no_subcommand_is_left_to_the_server() {
        for words in [&[][..], &["zoo.cfg"], &["2181", "/d"], &["-Dx=y", "zoo.cfg"], &["./status"]]
        {
            let words: Vec<String> = words.iter().map(|&word| word.to_owned()).collect();
            assert!(run(&words).is_none(), "{words:?}");
        }
    }
}
