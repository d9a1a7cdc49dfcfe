//! The arguments and help texts of the subcommands, a function for each.

use crate::{security, when};
use clap::{Arg, ArgAction, Command, value_parser};
use std::path::PathBuf;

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

/// An option that takes a time, which may be written as `-2h`.
fn moment(name: &'static str, value: &'static str, help: &'static str) -> Arg {
    option(name, value, help).allow_hyphen_values(true)
}

fn files(help: &'static str) -> Arg {
    Arg::new("file")
        .value_name("FILE")
        .num_args(1..)
        .required(true)
        .value_hint(clap::ValueHint::FilePath)
        .help(help)
}

fn define(help: &'static str) -> Arg {
    Arg::new("define").short('D').value_name("NAME=VALUE").action(ArgAction::Append).help(help)
}

fn timeout() -> Arg {
    option("timeout", "MS", "How long to wait for an answer; also with a unit, as in 5s")
        .value_parser(when::duration_ms)
        .default_value("5000")
}

pub(super) fn server(command: Command) -> Command {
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

pub(super) fn bench(command: Command) -> Command {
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

pub(super) fn status(command: Command) -> Command {
    command
        .arg(
            Arg::new("server")
                .value_name("HOST:PORT")
                .num_args(0..)
                .default_value("localhost:2181")
                .help("Servers to ask, or a connection string"),
        )
        .arg(switch("cluster", "Also ask all members that these servers list"))
        .arg(timeout())
        .after_help(format!(
            "Below them stands what is wrong, since when, and what to do, as far as Oxkeeper \
             servers say. The exit code is 1 if any of them does not serve reads and writes, or on \
             a split brain: one of them lists another as a member, and that one has a different \
             leader or runs standalone.\n\n{}",
            security::HELP
        ))
}

pub(super) fn word(command: Command) -> Command {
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
        .after_help(format!(
            "The exit code is 1 if the server cannot be reached, does not know the word, or does \
             not allow it (4lw.commands.whitelist).\n\n{}",
            security::HELP
        ))
}

pub(super) fn history(command: Command) -> Command {
    const OF_LISTS: [&str; 6] = ["session", "since", "until", "data", "diff", "clients-from"];
    command
        .arg(
            Arg::new("path")
                .value_name("PATH")
                .required_unless_present("session")
                .help("The znode, with all below it"),
        )
        .arg(
            path_option(
                "config",
                "ZOO.CFG",
                "A server's configuration, which names its directories",
            )
            .conflicts_with_all(["from", "log-dir"]),
        )
        .arg(
            path_option("from", "DIR", "A dataDir or a backup, in place of --config")
                .required_unless_present("config"),
        )
        .arg(
            path_option("log-dir", "DIR", "The dataLogDir that belongs to it, if it has one")
                .alias("from-log-dir"),
        )
        .arg(
            option("session", "ID", "What this session did, and why it ended; 0x... or decimal")
                .allow_negative_numbers(true),
        )
        .arg(moment("since", "WHEN", "Nothing before this zxid or time"))
        .arg(moment("until", "WHEN", "Nothing after this zxid or time"))
        .arg(switch("only", "This znode only, nothing below it").requires("path"))
        .arg(switch("data", "Print the data that each change has set"))
        .arg(switch("diff", "Print the difference to the value before"))
        .arg(
            switch("export", "Print the subtree as it was, for `oxkeeper cli import`")
                .requires("path")
                .conflicts_with_all(OF_LISTS),
        )
        .arg(
            moment("at", "WHEN", "With --export: after this zxid or at this time; else the newest")
                .requires("export")
                .conflicts_with_all(OF_LISTS),
        )
        .arg(
            moment("before", "WHEN", "With --export: just before this zxid or time")
                .requires("export")
                .conflicts_with("at")
                .conflicts_with_all(OF_LISTS),
        )
        .arg(
            switch(
                "ephemerals",
                "With --export: with ephemeral znodes, which an import leaves out",
            )
            .requires("export")
            .conflicts_with_all(OF_LISTS),
        )
        .arg(option("aside", "LABEL", "Read the history that a restore or a leader has set aside"))
        .arg(
            path_option("clients-from", "DIR", "Also name the clients that this member has noted")
                .action(ArgAction::Append),
        )
        .arg(switch("json", "Print a line of JSON for each finding"))
        .after_help(
            "WHEN is a zxid (0x100000005), a time as any command prints it or as in \
             2026-11-23T03:45:32Z (without a zone, local time), `yesterday 14:30`, `2h` or `10m \
             ago`. Nothing is changed, the server may be running, and the files may be \
             ZooKeeper's. The exit code is 1 if the files do not have the answer or a log is \
             damaged.\n\nTo undo a deleteall:\n  oxkeeper history --config zoo.cfg --export \
             --before 0x2a /app >app.json\n  oxkeeper cli import --skip-existing app.json \
             /app\n\nTo put back one value:\n  oxkeeper history --config zoo.cfg --export --only \
             --before 0x2a /app >one.json\n  oxkeeper cli import -f --keep-acls one.json /app",
        )
}

pub(super) fn txnlog(command: Command) -> Command {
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

pub(super) fn snapshot(command: Command) -> Command {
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

pub(super) fn backup(command: Command) -> Command {
    let remote = [
        option(
            "server",
            "URL",
            "AdminServers to try in order: [https://]HOST[:8080][/commands],...",
        )
        .value_delimiter(',')
        .action(ArgAction::Append),
        path_option("auth-file", "FILE", "File with USER:PASSWORD for digest authentication"),
        switch("x509", "Authenticate with the TLS client certificate").conflicts_with("auth-file"),
        define("TLS client property, such as zookeeper.ssl.trustStore.location=ca.pem"),
        path_option("client-configuration", "FILE", "File with TLS client properties"),
        timeout().help("Time limit for each download, in ms or with a unit").default_value("10m"),
        switch("allow-fuzzy", "Accept an inconsistent snapshot from a busy ZooKeeper server"),
    ];
    command
        .args(remote.map(|argument| {
            argument
                .conflicts_with_all(["config", "from", "log-dir", "interval"])
                .help_heading("Backup over the network")
        }))
        .group(clap::ArgGroup::new("source").args(["config", "from", "server"]).required(true))
        .arg(
            path_option(
                "config",
                "ZOO.CFG",
                "The server's configuration, which names its directories",
            )
            .conflicts_with_all(["from", "log-dir"]),
        )
        .arg(path_option("from", "DIR", "The server's dataDir, in place of --config"))
        .arg(path_option("log-dir", "DIR", "The server's dataLogDir, if it has one"))
        .arg(path_option("to", "DIR", "Where the backup is, or is to be").required(true))
        .arg(switch("once", "Ship what is there, and end"))
        .arg(
            option("interval", "MS", "How often to look for more; also with a unit, as in 5s")
                .value_parser(when::duration_ms)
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

pub(super) fn restore(command: Command) -> Command {
    command
        .arg(
            path_option("from", "PATH", "Snapshot file, backup directory or dataDir")
                .required(true),
        )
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
        .arg(moment(
            "to-time",
            "TIME",
            "The state at 2026-11-23T03:45:32Z (without a zone, local time), `2h ago`, or ms since \
             1970",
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
            switch("if-empty", "Do nothing, and exit with 0, if the target already contains data")
                .conflicts_with_all(["move-aside", "check"]),
        )
        .arg(switch("expire-sessions", "Remove all sessions and their ephemeral znodes"))
        .arg(
            option(
                "bump-epoch",
                "N",
                "Add N to the epoch, so that clients that saw later zxids can connect",
            )
            .value_parser(value_parser!(u32).range(..=1_000_000)),
        )
        .arg(
            switch("check", "Only find out whether that state can be restored")
                .conflicts_with_all(["to", "config", "member", "move-aside"]),
        )
        .arg(switch(
            "ignore-digests",
            "Restore even if the transactions announce another digest than the tree has",
        ))
}

pub(super) fn cleanup(command: Command) -> Command {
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

pub(super) fn initialize(command: Command) -> Command {
    command
        .arg(path_option(
            "configfile",
            "ZOO.CFG",
            "The server's configuration; without it, $ZOOCFG",
        ))
        .arg(option("myid", "N", "The server's number in its ensemble, 0 to 255"))
        .arg(switch("force", "Throw away what is there"))
}

pub(super) fn reload(command: Command) -> Command {
    command
        .arg(
            option("pid", "PID", "The server's process")
                .value_parser(value_parser!(u32).range(1..)),
        )
        .arg(path_option("pid-file", "FILE", "A file with that process id"))
        .group(clap::ArgGroup::new("process").args(["pid", "pid-file"]).required(true))
        .arg(switch("check", "Only find out whether the process can be reloaded"))
        .arg(timeout().help("How long to wait for the result").default_value("120000"))
        .after_help(
            "Sends SIGUSR2, but only to a server that says that it can be reloaded, and waits for \
             the result. Run it as root or as the server's user, in the server's container if it \
             has one. Exit codes: 0 done; 1 the configuration, the binary or the data files are \
             broken, so do not restart; 3 only a restart can do it; 4 no such process, or no \
             permission; 5 the server does not serve again, or there is no result. \
             After 1 and 3 the server goes on as it was.",
        )
}

pub(super) fn locate(command: Command) -> Command {
    command
        .arg(
            Arg::new("config")
                .value_name("ZOO.CFG")
                .required(true)
                .value_parser(value_parser!(PathBuf))
                .value_hint(clap::ValueHint::FilePath)
                .help("The server's configuration"),
        )
        .after_help(
            "The file is read as the server reads it, and nothing is changed. The output is for \
             `eval` in a shell: it sets dataDir, dataLogDir, clientPortAddress, clientPort and \
             isSSL, and for zkServer.sh also formerPidDir and clientPortReport. A variable without \
             a value is empty. The exit code is 2 if the file cannot be read or has no dataDir.",
        )
}

pub(super) fn preflight(command: Command) -> Command {
    command
        .arg(
            Arg::new("config")
                .value_name("ZOO.CFG")
                .required(true)
                .value_hint(clap::ValueHint::FilePath)
                .help("The server's configuration"),
        )
        .arg(define("Server property"))
        .arg(switch("offline", "Look at this member's files only, and ask no other member"))
        .after_help(
            "Nothing is changed. Where zoo.cfg names an ensemble, its members are asked for \
             versions, roles and configuration. The exit code is that of a start with this \
             configuration, or 1 if it would miss what only the scripts read (java.env), or if \
             the ensemble speaks against stopping this member now or needs \
             oxkeeper.compatibleWith.",
        )
}

pub(super) fn wait_voters(command: Command) -> Command {
    command
        .arg(
            Arg::new("server")
                .value_name("HOST:PORT")
                .num_args(1..)
                .value_delimiter(',')
                .required(true)
                .help("Metrics ports (default 7000); every address of each host is queried"),
        )
        .arg(
            option("max", "N", "Wait until there are at most N voters")
                .value_parser(value_parser!(u32).range(1..))
                .required(true),
        )
        .arg(timeout().help("How long to wait, in ms or with a unit").default_value("4m"))
        .after_help(
            "Run it after lowering the number in oxkeeper.ensembleSizeFile, and before stopping \
             the surplus servers. It exits with 0 without waiting if no server is serving, or if \
             the servers have no size file. The exit code is 1 after the timeout.",
        )
}

pub(super) fn digest(command: Command) -> Command {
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

pub(super) fn completions(command: Command) -> Command {
    command.arg(
        Arg::new("shell")
            .required(true)
            .value_parser(value_parser!(clap_complete::Shell))
            .help("Which shell"),
    )
}

pub(super) fn man(command: Command) -> Command {
    command.arg(path_option("to", "DIR", "Where to write them").default_value("."))
}
