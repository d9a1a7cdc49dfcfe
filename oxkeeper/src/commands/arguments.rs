//! The arguments and help texts of the subcommands, a function for each.

use crate::common::{point_in_time, security};
use clap::{Arg, ArgAction, Command, value_parser};
use std::path::PathBuf;

/// An option without a value that has a short and a long form.
fn flag(name: &'static str, short: char, help: &'static str) -> Arg {
    Arg::new(name).long(name).short(short).action(ArgAction::SetTrue).help(help)
}

/// An option without a value that has only a long form.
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
fn point_in_time_option(name: &'static str, value: &'static str, help: &'static str) -> Arg {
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
    option("timeout", "MS", "Response timeout, in ms or with a unit such as 5s")
        .value_parser(point_in_time::parse_duration_ms)
        .default_value("5000")
}

/// The option that names servers as `oxkeeper cli` does, instead of the positional `server`.
fn server_option() -> Arg {
    Arg::new("server-option")
        .long("server")
        .value_name("HOST:PORT")
        .help("The same as the argument HOST:PORT; also written -server")
}

/// Adds a required zoo.cfg, which is either positional (`file`) or follows `--config`.
fn with_config(command: Command) -> Command {
    command
        .arg(
            Arg::new("file")
                .value_name("ZOO.CFG")
                .value_parser(value_parser!(PathBuf))
                .value_hint(clap::ValueHint::FilePath)
                .help("The server's configuration"),
        )
        .arg(path_option("config", "ZOO.CFG", "The same as the argument ZOO.CFG"))
        .group(clap::ArgGroup::new("configuration").args(["file", "config"]).required(true))
}

pub(super) fn server(command: Command) -> Command {
    command
        .override_usage(
            "oxkeeper server [-Dkey=value ...] [[--config] zoo.cfg]\n       oxkeeper server \
             [-Dkey=value ...] <port> <dataDir> [tickTime] [maxClientCnxns]",
        )
        .arg(path_option("config", "ZOO.CFG", "The same as the argument zoo.cfg"))
        .arg(
            Arg::new("arguments")
                .num_args(0..)
                .trailing_var_arg(true)
                .allow_hyphen_values(true)
                .value_hint(clap::ValueHint::FilePath)
                .help("zoo.cfg, or port and data directory"),
        )
        .after_help(
            "Without arguments, runs a standalone server on localhost:2181 with its data in ./data, \
             unless the installed zoo.cfg makes this host an ensemble member on that port; it \
             looks in conf beside the binary's directory, and in /etc/zookeeper/conf. \
             -Dkey=value sets an option that is not in zoo.cfg; SERVER_JVMFLAGS and JVMFLAGS may \
             contain such flags too. For all options, see man zoo.cfg or \
             docs/reference/configuration.md. To check a configuration, run `oxkeeper preflight`.",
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
            Arg::new("server")
                .value_name("HOST:PORT[,HOST:PORT...][/PATH]")
                .default_value("localhost:2181")
                .help("Connection string; test znodes are created under PATH, which must exist"),
        )
        .arg(server_option().conflicts_with("server"))
        .arg(number("seconds", "5", "Duration of the test of each request type"))
        .arg(number("sessions", "16", "Number of sessions"))
        .arg(number("outstanding", "1", "Requests in flight on each session"))
        .arg(number("znodes", "1000", "Number of znodes to read and write"))
        .arg(number("bytes", "100", "Data size of each znode"))
        .after_help(
            "The benchmark saturates the servers, which slows down other clients. Its znodes are \
             ephemeral, are created under /oxkeeper-bench-PID, and are removed afterwards. The \
             exit code is 1 if any request failed.\n\n`oxkeeper bench load` is a load generator \
             for developers. It needs the oxkeeper-bench binary; build it with `cargo install \
             --path dev/bench`.",
        )
}

pub(super) fn status(command: Command) -> Command {
    command
        .arg(
            Arg::new("server")
                .value_name("HOST:PORT")
                .num_args(0..)
                .default_value("localhost:2181")
                .help("Servers to query, or a connection string"),
        )
        .arg(server_option().action(ArgAction::Append))
        .arg(switch("cluster", "Also query all other members of the ensemble"))
        .arg(
            option(
                "wait",
                "LIMIT",
                "Wait until all members serve and are in sync; at most 5m by default",
            )
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("5m")
            .value_parser(point_in_time::parse_duration_ms),
        )
        .arg(switch("json", "Print one JSON object instead of text"))
        .arg(timeout())
        .after_help(format!(
            "LAG is the number of transactions that a server has not acknowledged to the leader, \
             LATENCY_MS is min/avg/max, FSYNC_MS is the average fsync of the transaction log in \
             the last minute, and `-` means unknown. Below the table are the number of \
             voters that may still fail, and the problems that Oxkeeper servers report, with their \
             duration and remedy. The exit code is 1 if any server is not serving reads and \
             writes, or on a split brain: one server lists another as a member, but that one has \
             a different leader or runs standalone.\n\n\
             With --cluster, a server.N line without a client port is tried on the port that you \
             gave, unless several servers share its host. The exit code is 1 if a member is not \
             found.\n\nWith --json, the object has ok, fault_tolerance, split_brain, warnings and \
             servers. Each server has server, ok, state (serving, not-serving or down), error, \
             mode, version, zxid, id, voter, lag, connections, nodes, latency_ms (min, avg, max) \
             and health, the response of /api/health. Unknown values are null.\n\n{}",
            security::HELP
        ))
}

pub(super) fn four_letter_command(command: Command) -> Command {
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
        .arg(server_option().conflicts_with("server"))
        .arg(timeout())
        .after_help(format!(
            "The exit code is 1 if the server is unreachable, if the command is unknown or not in \
             4lw.commands.whitelist, or if the server refuses rqld or ydld.\n\n{}",
            security::HELP
        ))
}

pub(super) fn history(command: Command) -> Command {
    const LISTING_OPTIONS: [&str; 6] =
        ["session", "since", "until", "data", "diff", "clients-from"];
    command
        .arg(
            Arg::new("path")
                .value_name("PATH")
                .required_unless_present("session")
                .help("The znode, including its descendants"),
        )
        .arg(
            path_option("config", "ZOO.CFG", "Read dataDir and dataLogDir from this file")
                .conflicts_with_all(["from", "log-dir"]),
        )
        .arg(
            path_option(
                "from",
                "PATH",
                "A dataDir or backup directory; with --export also a snapshot file",
            )
            .required_unless_present("config"),
        )
        .arg(
            path_option("log-dir", "DIR", "The dataLogDir of --from, if it is separate")
                .alias("from-log-dir"),
        )
        .arg(
            option(
                "session",
                "ID",
                "Show this session's writes and why it closed; 0x... or decimal",
            )
            .allow_negative_numbers(true),
        )
        .arg(point_in_time_option("since", "WHEN", "Start at this zxid or time"))
        .arg(point_in_time_option("until", "WHEN", "Stop at this zxid or time"))
        .arg(switch("only", "Exclude the znode's descendants").requires("path"))
        .arg(switch("data", "Print the data written by each change"))
        .arg(switch("diff", "Print a diff against the previous value"))
        .arg(
            switch("export", "Export a past state of the subtree, for `oxkeeper cli import`")
                .requires("path")
                .conflicts_with_all(LISTING_OPTIONS),
        )
        .arg(
            point_in_time_option(
                "at",
                "WHEN",
                "With --export: the state at this zxid or time (default: latest)",
            )
            .requires("export")
            .conflicts_with_all(LISTING_OPTIONS),
        )
        .arg(
            point_in_time_option(
                "before",
                "WHEN",
                "With --export: the state just before this zxid or time",
            )
            .requires("export")
            .conflicts_with("at")
            .conflicts_with_all(LISTING_OPTIONS),
        )
        .arg(
            switch(
                "ignore-digests",
                "With --export: export despite a digest mismatch or a fuzzy snapshot",
            )
            .requires("export")
            .conflicts_with_all(LISTING_OPTIONS),
        )
        .arg(
            switch("ephemerals", "With --export: include ephemeral znodes, which import skips")
                .requires("export")
                .conflicts_with_all(LISTING_OPTIONS),
        )
        .arg(option(
            "aside",
            "LABEL",
            "Read the oxkeeper.aside.* files left by a restore or a resync",
        ))
        .arg(
            path_option(
                "clients-from",
                "DIR",
                "Also read client addresses from another member's directory",
            )
            .action(ArgAction::Append),
        )
        .arg(switch("json", "Print one JSON object per line"))
        .after_help(
            "WHEN is a zxid (0x100000005) or a time: 2026-11-23T03:45:32Z (local time if it has \
             no zone), `yesterday 14:30`, `2h`, `10m ago`, or a time printed by any command. This \
             command only reads files, so the server may be running; ZooKeeper's files work too. \
             The exit code is 1 if the files do not cover the request or a log is corrupt.\n\n\
             Times are those of the leader's clock, and may also be dates or Unix times. \
             Ambiguous ones, such as 01/02/2026, are rejected. --since and --until are inclusive, \
             and --at selects the last transaction at or before the time. Among downloaded \
             snapshots, --before selects the newest earlier one, and --at needs an exact match. \
             The directory of --clients-from must include that member's newest log.\n\nWith \
             --json, each line has a type. begin and end have zxid, time and timeMs, and end also \
             changes. change adds operation, path, session, client, identities, size and multi, \
             and where they apply version, aclVersion, acl, ephemeral, container, ttlMs, \
             timeoutMs, sessionEnd, operator, error, code, data or dataBase64, before and \
             difference. note has time, timeMs, session, operation, and client, identities or \
             operator. gap has after, afterMs, before, beforeMs, cause and message. remark and \
             error have message.\n\n\
             To undo a deleteall:\n  oxkeeper history --config zoo.cfg --export --before 0x2a /app \
             >app.json\n  oxkeeper cli import --skip-existing app.json /app\n\nTo restore one \
             value:\n  oxkeeper history --config zoo.cfg --export --only --before 0x2a /app \
             >one.json\n  oxkeeper cli import -f --keep-acls one.json /app",
        )
}

pub(super) fn txnlog(command: Command) -> Command {
    command
        .arg(flag("dump", 'd', "Print every transaction (default)"))
        .arg(flag("recover", 'r', "Write a copy with corrected checksums to FILE.fixed"))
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
                "With --chop: the last zxid to keep, as 0x100000005 or in decimal",
            )
            .short('z'),
        )
        .arg(
            switch("verify", "Verify checksums, end-of-record markers and the zxid sequence")
                .conflicts_with_all(["dump", "recover", "chop"]),
        )
        .arg(
            path_option(
                "data-dir",
                "DIR",
                "With --verify: the dataDir with the snapshots, if the logs are elsewhere",
            )
            .requires("verify"),
        )
        .arg(files("log.<zxid>"))
        .after_help(
            "--chop and --recover write a new file beside the original. A server would read it as \
             a transaction log, so work on copies outside the data directory.\n\n--verify also \
             fails on a gap between the files, unless a snapshot covers it.",
        )
}

pub(super) fn snapshot(command: Command) -> Command {
    command
        .arg(flag("data", 'd', "Show each znode's data as base64"))
        .arg(switch("json", "Print znode sizes as JSON for ncdu").conflicts_with("data"))
        .arg(
            switch("verify", "Verify the header, znodes, checksums and digest")
                .conflicts_with_all(["data", "json"]),
        )
        .arg(
            switch("compare", "Compare only the sizes of subtrees in two files, not data or ACLs")
                .conflicts_with_all(["data", "json", "verify"]),
        )
        .arg(
            option("bytes", "N", "With --compare: report differences of more than N bytes")
                .value_parser(value_parser!(i32))
                .default_value("0"),
        )
        .arg(
            option("nodes", "N", "With --compare: report differences of more than N znodes")
                .value_parser(value_parser!(i32))
                .default_value("0"),
        )
        .arg(
            option(
                "summary",
                "PATH",
                "Show the znode count and data size of the subtrees under PATH",
            )
            .conflicts_with_all(["data", "json", "verify", "compare"]),
        )
        .arg(
            option("depth", "N", "With --summary: number of levels to show, or 0 for all")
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
        .group(clap::ArgGroup::new("source").args(["config", "from", "server"]))
        .group(
            clap::ArgGroup::new("action")
                .args(["config", "from", "server", "acknowledge"])
                .multiple(true)
                .required(true),
        )
        .arg(
            path_option("config", "ZOO.CFG", "Read dataDir and dataLogDir from this file")
                .conflicts_with_all(["from", "log-dir"]),
        )
        .arg(path_option("from", "DIR", "The server's dataDir, instead of --config"))
        .arg(path_option("log-dir", "DIR", "The server's dataLogDir, if it has one"))
        .arg(
            path_option("to", "DIR", "The backup directory; created if it is missing")
                .required(true),
        )
        .arg(switch("once", "Copy the existing files and exit"))
        .arg(
            option("interval", "MS", "Polling interval, in ms or with a unit such as 5s")
                .value_parser(point_in_time::parse_duration_ms)
                .default_value("1000"),
        )
        .arg(
            option(
                "retain",
                "N",
                "Keep the newest N snapshots (at least 3) and their logs; default: keep all",
            )
            .value_parser(value_parser!(i32).range(3..)),
        )
        .arg(
            option(
                "retain-days",
                "N",
                "With --retain: also keep one state for each of the last N days that have a backup",
            )
            .requires("retain")
            .value_parser(value_parser!(u16).range(..=3660)),
        )
        .arg(option(
            "acknowledge",
            "NAME",
            "Acknowledge the loss of data after this kept state, as the failed backup names it",
        ))
        .after_help(
            "With --config or --from, snapshots and transaction logs are copied until you stop \
             the command. The backup has the layout of a dataDir. If the server is restored, the \
             previous history moves to `earlier-1`, `earlier-2` and so on.\n\nWith --server, one \
             snapshot is downloaded, verified and saved as snapshot-TIME-ZXID.snap. From another \
             machine, or if ACLs protect znodes, authenticate as the superuser. A failed download \
             leaves the newest backups unchanged.\n\nThe exit code is 3 if the data was copied, but \
             needs attention: the server has lost its data, the zxid of a download has fallen, or \
             the member has not served for over an hour. In the first two cases, --retain no \
             longer applies to the earlier files.\n\n\
             --retain deletes old files only after a new snapshot or daily state. If it cannot \
             delete one, the exit code is 1.\n\n--once verifies the newest snapshot and the logs \
             after it, and may need memory for the whole tree. Only `restore --check` verifies \
             older states and every digest. Corrupt files are named on standard error. If a \
             server's log is corrupt, the backup continues from its next snapshot.\n\nOnly a copy's \
             owner can read it, and its group if that can read all source files. To give a group access, set \
             the target directory's group to the source's, with the setgid bit.",
        )
}

pub(super) fn restore(command: Command) -> Command {
    command
        .arg(
            path_option("from", "PATH", "Snapshot file, backup directory or dataDir")
                .required(true),
        )
        .arg(path_option("from-log-dir", "DIR", "The dataLogDir of --from, if it is separate"))
        .arg(
            path_option(
                "config",
                "ZOO.CFG",
                "Read the target dataDir, dataLogDir and members from this file",
            )
            .conflicts_with_all(["to", "log-dir"]),
        )
        .arg(
            path_option(
                "to",
                "DIR",
                "The target dataDir, instead of --config; existing data needs --move-aside",
            )
            .required_unless_present_any(["check", "config"]),
        )
        .arg(path_option("log-dir", "DIR", "The target dataLogDir, if it is separate"))
        .arg(
            option(
                "to-zxid",
                "ZXID",
                "Restore up to and including this zxid, as 0x100000005 or in decimal",
            )
            .conflicts_with("to-time"),
        )
        .arg(point_in_time_option(
            "to-time",
            "TIME",
            "Restore to a time: 2026-11-23T03:45:32Z (local time if it has no zone), `2h ago`, or \
             ms since 1970",
        ))
        .arg(switch(
            "member",
            "The target is an ensemble member: keep its epoch files, so that clients can \
             reconnect. Restore all members together. Detected automatically with --config",
        ))
        .arg(switch(
            "move-aside",
            "Replace existing snapshots and logs, and keep them as oxkeeper.aside.*",
        ))
        .arg(
            switch("if-empty", "Do nothing, and exit with 0, if the target already contains data")
                .conflicts_with_all(["move-aside", "check"]),
        )
        .arg(switch("expire-sessions", "Remove all sessions and their ephemeral znodes (default)"))
        .arg(
            switch(
                "keep-sessions",
                "Keep the sessions, and copy a survivor's session key. Their clients do not notice that locks and data have changed",
            )
            .conflicts_with("expire-sessions"),
        )
        .arg(
            option(
                "bump-epoch",
                "N",
                "Add N to the epoch, or 0 for none, instead of letting the server choose it. \
                 ZooKeeper needs this to accept clients that saw later zxids",
            )
            .value_parser(value_parser!(u32).range(..=1_000_000)),
        )
        .arg(switch(
            "new-members",
            "Use the configured server list instead of the recorded one, a pending \
             reconfiguration and /zookeeper/config",
        ))
        .arg(option(
            "expect",
            "FINGERPRINT",
            "Write nothing unless the state and the voters are those of an earlier restore",
        ))
        .arg(
            switch("check", "Verify that the backup can be restored, and write nothing")
                .conflicts_with_all(["to", "config", "member", "move-aside", "new-members", "expect"]),
        )
        .arg(switch("ignore-digests", "Restore despite a digest mismatch or a fuzzy snapshot"))
        .after_help(
            "A time inside a gap of the backup is refused, and the message gives the nearest \
             points. A time after its end restores the newest state, with a warning. Run as root, \
             restore gives each new file the owner and group of its parent directory.",
        )
}

pub(super) fn discard(command: Command) -> Command {
    command.arg(path_option("config", "ZOO.CFG", "The member's configuration").required(true))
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
        .arg(
            path_option("config", "ZOO.CFG", "The server's configuration (default: $ZOOCFG)")
                .visible_alias("configfile"),
        )
        .arg(option("myid", "N", "The server id, 0 to 255"))
        .arg(switch("force", "Delete existing data"))
}

pub(super) fn reload(command: Command) -> Command {
    command
        .arg(
            option("pid", "PID", "The server's process id")
                .value_parser(value_parser!(u32).range(1..)),
        )
        .arg(path_option("pid-file", "FILE", "A file that contains the server's process id"))
        .group(clap::ArgGroup::new("process").args(["pid", "pid-file"]).required(true))
        .arg(switch("check", "Only check whether the server can be reloaded"))
        .arg(timeout().help("How long to wait for the result").default_value("120000"))
        .after_help(
            "Checks that the server supports reloading, sends it SIGUSR2, and waits for the \
             result. Run it as root or as the server's user, inside the server's container if it \
             has one. Exit codes: 0 reloaded; 1 invalid configuration, binary or data files, a \
             leadership transfer that timed out, or an unusable certificate on the leader, so do \
             not restart; 3 a restart is required; 4 no such process, or permission denied; 5 \
             the server has not resumed serving, or reported no result. After 1 and 3 the server \
             keeps running unchanged.",
        )
}

pub(super) fn locate(command: Command) -> Command {
    with_config(command)
        .arg(
            option("pid-file", "FILE", "Print the process ids of the running server instead")
                .value_parser(value_parser!(PathBuf)),
        )
        .after_help(
            "Parses the file as the server does, and changes nothing. The output is for `eval` in \
             a shell: it sets dataDir, dataLogDir, clientPortAddress, clientPort and isSSL, and \
             for zkServer.sh also isStopping and clientPortReport. Unset values are empty. The \
             exit code is 2 if the file cannot be read or has no dataDir.\n\n\
             With --pid-file, it prints each server that uses this zoo.cfg or its dataDir. FILE is \
             only a hint, and may be missing. The exit code is 1 if it cannot tell whether a \
             server runs.",
        )
}

pub(super) fn preflight(command: Command) -> Command {
    with_config(command)
        .arg(define("Server property"))
        .arg(switch("members", "Also query the ensemble (default)").conflicts_with("offline"))
        .arg(switch("offline", "Check local files only, and contact no other server"))
        .after_help(
            "Changes nothing. Without -D flags, SERVER_JVMFLAGS and JVMFLAGS, it takes the flags and \
             the working directory of the server that runs on this dataDir. If zoo.cfg lists an \
             ensemble, its members are queried for their versions, roles and configuration. If the \
             server would fail to start, the exit code is the server's. It is 1 if the server \
             would miss options that only the scripts read (java.env), if logs are missing or do \
             not match their digests, if stopping this member now is unsafe, or if the ensemble \
             needs oxkeeper.compatibleWith. The last line says whether a rollback to ZooKeeper is \
             ready, and does not change the exit code.",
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
             the surplus servers. The exit code is 1 if they still vote after the timeout. It is 0 \
             at once if the servers have no size file or all answer that they are not serving, and \
             after two minutes or the timeout if no serving server can be reached.",
        )
}

pub(super) fn digest(command: Command) -> Command {
    command
        .arg(
            Arg::new("user")
                .value_name("USER:PASSWORD")
                .num_args(0..)
                .help("Credentials to hash; by default, read from standard input, one per line"),
        )
        .arg(
            option("algorithm", "NAME", "The server's DigestAuthenticationProvider.digestAlg")
                .default_value("SHA1"),
        )
        .after_help(
            "With DigestAuthenticationProvider.superDigest=super:HASH in zoo.cfg, a client that \
             runs `addauth digest super:PASSWORD` bypasses all ACLs. In an ACL, write \
             digest:USER:HASH:PERMISSIONS.",
        )
}

pub(super) fn completions(command: Command) -> Command {
    command.arg(
        Arg::new("shell")
            .required(true)
            .value_parser(value_parser!(clap_complete::Shell))
            .help("The shell to generate completions for"),
    )
}

pub(super) fn man(command: Command) -> Command {
    command.arg(path_option("to", "DIR", "Output directory").default_value("."))
}
