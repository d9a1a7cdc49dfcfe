//! Runs subcommands: turns parsed arguments into library calls, prints the result and returns the
//! exit code. Larger subcommands have their own modules.

use super::{SUBCOMMANDS, command_of, root_command};
use crate::common::calendar::LocalZone;
use crate::common::locate::directories_of;
use crate::common::{locate, output, point_in_time};
use crate::preflight::{Flags, Scope};
use crate::{bench, java, manual, preflight, status};
use clap::ArgMatches;
use clap::parser::ValueSource;
use oxkeeper_base::escape::{Escaped, Notation};
use oxkeeper_base::failure::{EXIT_INVALID_INVOCATION, Failure};
use oxkeeper_cli::servers::address::Address;
use oxkeeper_cli::servers::endpoint::{Endpoint, is_not_whitelisted};
use oxkeeper_datadir::txnlog::{self, Recovery};
use oxkeeper_datadir::{comparer, initialize, snapshot};
use oxkeeper_java_text::bounded;
use oxkeeper_proto::Zxid;
use oxkeeper_server::{Outcome, request_reload};
use oxkeeper_store::{Directories, names};
use std::io::{self, IsTerminal as _, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

pub(super) fn text<'a>(matches: &'a ArgMatches, name: &str) -> Option<&'a str> {
    matches.get_one::<String>(name).map(String::as_str)
}

fn texts(matches: &ArgMatches, name: &str) -> Vec<String> {
    matches.get_many::<String>(name).into_iter().flatten().cloned().collect()
}

pub(super) fn path<'a>(matches: &'a ArgMatches, name: &str) -> Option<&'a Path> {
    matches.get_one::<PathBuf>(name).map(PathBuf::as_path)
}

/// Returns the zoo.cfg of a subcommand that takes it as an argument or with `--config`.
fn config_file(matches: &ArgMatches) -> &Path {
    path(matches, "config").or_else(|| path(matches, "file")).expect("one of them is required")
}

/// Returns the values of `--server` and of the positional argument, or else the default.
fn servers(matches: &ArgMatches) -> Vec<String> {
    let mut servers = texts(matches, "server-option");
    if servers.is_empty() || matches.value_source("server") == Some(ValueSource::CommandLine) {
        servers.extend(texts(matches, "server"));
    }
    servers
}

fn timeout(matches: &ArgMatches) -> Duration {
    Duration::from_millis(*matches.get_one::<u64>("timeout").expect("it has a default"))
}

/// Returns a server's directories. `data` must be present; `log` defaults to it.
pub(super) fn directories(data: Option<&Path>, log: Option<&Path>) -> Directories {
    let data = data.expect("required").to_owned();
    Directories { log: log.map_or_else(|| data.clone(), Path::to_owned), data }
}

pub(super) fn zxid(option: &str, text: &str) -> Result<Zxid, Failure> {
    point_in_time::parse_zxid(text)
        .map_err(|error| Failure::usage(format!("--{option} {text}: {error}")))
}

pub(super) fn bench(matches: &ArgMatches) -> Result<u8, Failure> {
    let number = |name| *matches.get_one::<u32>(name).expect("it has a default") as usize;
    bench::run(&bench::Workload {
        servers: servers(matches).join(","),
        sessions: number("sessions"),
        outstanding: number("outstanding"),
        duration: Duration::from_secs(number("seconds") as u64),
        data_bytes: number("bytes"),
        znodes: number("znodes"),
    })
}

pub(super) fn status(matches: &ArgMatches) -> Result<u8, Failure> {
    let servers = servers(matches);
    let timeout = timeout(matches);
    let is_cluster = matches.get_flag("cluster");
    let is_json = matches.get_flag("json");

    match matches.get_one("wait").copied().map(Duration::from_millis) {
        Some(limit) => status::wait::run(&servers, timeout, is_cluster, is_json, limit),
        None => status::run(&servers, timeout, is_cluster, is_json),
    }
}

pub(super) fn reload(matches: &ArgMatches) -> Result<u8, Failure> {
    let read = |file: &Path| {
        let text = bounded::read_to_string(file).map_err(|error| Failure::of_file(file, &error))?;
        let invalid_pid = |_| Failure::unexpected(format!("No process id in {}", file.display()));
        text.trim().parse().map_err(invalid_pid)
    };
    let process = match path(matches, "pid-file") {
        Some(file) => read(file),
        None => Ok(*matches.get_one::<u32>("pid").expect("one of them is required")),
    };

    let Outcome { exit_code, text } = match process {
        Ok(process) => request_reload(process, matches.get_flag("check"), timeout(matches)),
        Err(failure) => Outcome::no_process(failure.message),
    };
    if exit_code != 0 {
        return Err(Failure { exit_code, message: text });
    }
    say!("{text}");
    Ok(0)
}

pub(super) fn four_letter_command(matches: &ArgMatches) -> Result<u8, Failure> {
    let server = match status::listed_servers(&servers(matches))[..] {
        [server] => Endpoint::new(Address::parse(server)?),
        _ => return Err(Failure::usage("4lw takes one server, not a list")),
    };
    let command = text(matches, "word").expect("required");
    if command.len() != 4 {
        return Err(Failure::usage(format!("{command} is not a four-letter command")));
    }

    // ZooKeeper's servers print the paths of watches as clients sent them, with any control
    // characters, which a terminal would act on.
    let response = server.send(command, timeout(matches))?;
    let response = Escaped::new(response, Notation::Placeholder('\u{fffd}'))
        .except(&['\n', '\t'])
        .controls_only(!io::stdout().is_terminal())
        .to_string();
    let end = if response.ends_with('\n') || response.is_empty() { "" } else { "\n" };
    io::stdout().write_all(format!("{response}{end}").as_bytes())?;

    if is_not_whitelisted(command, &response) {
        return Err(Failure::unexpected(format!(
            "The server rejected {command}: add it to 4lw.commands.whitelist in its zoo.cfg"
        )));
    }
    if !response.is_empty() {
        let is_refused = matches!(command, "rqld" | "ydld") && !response.starts_with("Sent ");
        return Ok(u8::from(is_refused));
    }

    // The response is empty, which is an error unless it is an empty list. `send` checks that only
    // for plaintext connections.
    if server.security.has_tls() && !server.has_nothing_to_list(command, timeout(matches)) {
        return Err(Failure::unexpected(format!(
            "The server closed the connection without a response: unknown command {command}"
        )));
    }

    // Standard output stays empty, for scripts that compare the digests of servers.
    if command == "hash" {
        let _ = writeln!(
            output::stderr(),
            "The server has recorded no digest yet: with digest.enabled, it records one every 128 \
             transactions"
        );
    }
    Ok(0)
}

pub(super) fn txnlog(matches: &ArgMatches) -> Result<u8, Failure> {
    let calendar = LocalZone::new();
    let mut out = output::buffered_stdout();
    let mut code = 0;
    if matches.get_flag("verify") {
        let done = verify_txnlogs(matches, &mut out);
        out.flush()?;
        return done;
    }

    for file in texts(matches, "file") {
        let path = Path::new(&file);
        let done = if matches.get_flag("chop") {
            let zxid = zxid("zxid", text(matches, "zxid").expect("required by --chop"))?;
            txnlog::chop(path, zxid, &mut out, &mut io::stderr())
                .map(|done| if done { 0 } else { EXIT_INVALID_INVOCATION })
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

/// Prints the verdict of each log in the order of their zxids, and the gaps between them. Returns
/// the exit code.
fn verify_txnlogs(matches: &ArgMatches, out: &mut impl Write) -> Result<u8, Failure> {
    let mut files = texts(matches, "file");
    files.sort_by_key(|file| Path::new(file).file_name()?.to_str().and_then(names::log_zxid));

    let mut code = 0;
    for file in &files {
        code = code.max(verify_txnlog(file, out)?);
        out.flush()?;
    }

    let paths: Vec<_> = files.iter().map(Path::new).collect();
    for (gap, cover) in txnlog::gaps_between(&paths, path(matches, "data-dir"))? {
        code = code.max(u8::from(cover.is_none()));
        let verdict = match cover {
            Some(snapshot) => format!("{snapshot} covers it, so a start does not need it"),
            None => "no snapshot covers it. If the snapshots are elsewhere, add --data-dir".into(),
        };
        writeln!(out, "{gap}\n  {verdict}")?;
    }
    Ok(code)
}

/// Prints whether a log is intact, and returns the exit code.
fn verify_txnlog(file: &str, out: &mut impl Write) -> Result<u8, Failure> {
    let verdict = txnlog::verify_strictly(Path::new(file))?;
    let range =
        verdict.zxids.map_or(String::new(), |(first, last)| format!(", zxid {first} to {last}"));
    let label = if verdict.problem.is_some() { "DAMAGED" } else { "ok" };

    writeln!(out, "{file}: {label}: {} transactions{range}", verdict.records)?;
    for line in verdict.problem.iter().chain(&verdict.note) {
        writeln!(out, "  {line}")?;
    }
    Ok(u8::from(verdict.problem.is_some()))
}

pub(super) fn snapshots(matches: &ArgMatches) -> Result<u8, Failure> {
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
            code = code.max(verify_snapshot(&file)?);
        } else if let Some(start) = text(matches, "summary") {
            java::summarise_snapshot(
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

/// Prints whether a snapshot is intact, and returns the exit code.
fn verify_snapshot(file: &str) -> Result<u8, Failure> {
    let verdict = snapshot::verify(Path::new(file))?;
    let label = if verdict.problem.is_some() { "DAMAGED" } else { "ok" };
    let digest = verdict.digest.map_or(String::new(), |digest| {
        format!(", digest {:#x} at {}", digest.digest, digest.zxid)
    });

    say!("{file}: {label}: {} nodes, {} sessions{digest}", verdict.nodes, verdict.sessions);
    for line in verdict.problem.iter().chain(&verdict.note) {
        say!("  {line}");
    }
    Ok(u8::from(verdict.problem.is_some()))
}

pub(super) fn clean_up(matches: &ArgMatches) -> Result<u8, Failure> {
    let server_directories = match path(matches, "config") {
        Some(config) => directories_of(config)?,
        None => directories(path(matches, "data-dir"), path(matches, "log-dir")),
    };
    for directory in [&server_directories.data, &server_directories.log] {
        if !directory.is_dir() {
            return Err(Failure::unexpected(format!(
                "Path '{}' does not exist. ",
                directory.display()
            )));
        }
    }

    let retain = *matches.get_one::<i32>("count").expect("it has a default");
    let purged = java::purge_old_files(&server_directories.log, &server_directories.data, retain)?;
    purged.check_complete()?;

    // Only in a terminal, because cron sends mail for any output.
    if purged.deleted == 0 && io::stderr().is_terminal() {
        eprintln!(
            "Nothing was deleted: only files older than the newest {retain} valid snapshots are purged"
        );
    }
    Ok(0)
}

pub(super) fn initialise(matches: &ArgMatches) -> Result<u8, Failure> {
    let config = match path(matches, "config") {
        Some(config) => config.to_owned(),
        // ZooKeeper's scripts set this variable.
        None => match std::env::var_os("ZOOCFG").filter(|file| !file.is_empty()) {
            Some(config) => config.into(),
            None => return Err(Failure::usage("No configuration file: use --config zoo.cfg")),
        },
    };

    // ZooKeeper's message, which it also prints on standard output.
    if !config.exists() {
        say!("Unable to find config file at {}", config.display());
        return Ok(1);
    }
    let server_directories = match directories_of(&config) {
        Ok(server_directories) => server_directories,
        Err(failure) => {
            say!("{failure}");
            return Ok(1);
        }
    };

    let log = (server_directories.log != server_directories.data)
        .then_some(server_directories.log.as_path());
    let request = initialize::Request {
        data: &server_directories.data,
        log,
        my_id: text(matches, "myid"),
        force: matches.get_flag("force"),
    };
    match initialize::initialize(&request, &mut io::stdout()) {
        // ZooKeeper prints these error messages on standard output too.
        Err(failure) if failure.exit_code != 0 => {
            say!("{failure}");
            Ok(failure.exit_code)
        }
        _ => Ok(0),
    }
}

pub(super) fn locate(matches: &ArgMatches) -> Result<u8, Failure> {
    let file = config_file(matches);
    let Some(pid_file) = path(matches, "pid-file") else { return locate::run(file) };

    for id in preflight::identify::servers(file, pid_file).map_err(Failure::unexpected)? {
        say!("{id}");
    }
    Ok(0)
}

pub(super) fn preflight(matches: &ArgMatches) -> Result<u8, Failure> {
    let scope = if matches.get_flag("offline") { Scope::Offline } else { Scope::Ensemble };
    let definitions = texts(matches, "define");
    let flags = Flags::of_operator(&definitions);
    preflight::run(config_file(matches), &definitions, flags, scope)
}

pub(super) fn digest(matches: &ArgMatches) -> Result<u8, Failure> {
    let algorithm = text(matches, "algorithm").expect("it has a default");
    let show = |user: &str| {
        if !user.contains(':') {
            return Err(Failure::usage("Invalid credentials: expected USER:PASSWORD"));
        }
        say!("{}", java::digest(algorithm, user)?);
        Ok(())
    };

    let credentials = texts(matches, "user");
    for user in &credentials {
        show(user)?;
    }
    if credentials.is_empty() {
        loop {
            let line = bounded::read_line(io::stdin().lock())
                .and_then(|line| io::read_to_string(line.as_slice()))
                .map_err(|error| Failure::of_file(Path::new("standard input"), &error))?;
            let Some(user) = line.lines().next() else { break };
            show(user)?;
        }
    }
    Ok(0)
}

pub(super) fn completions(matches: &ArgMatches) -> Result<u8, Failure> {
    let shell = *matches.get_one::<clap_complete::Shell>("shell").expect("required");
    let mut text = Vec::new();
    clap_complete::generate(shell, &mut root_command(), "oxkeeper", &mut text);
    io::stdout().write_all(&text)?;
    Ok(0)
}

pub(super) fn write_manual(matches: &ArgMatches) -> Result<u8, Failure> {
    let subcommands = SUBCOMMANDS.iter().map(command_of).collect();
    manual::write(path(matches, "to").expect("it has a default"), root_command(), subcommands)?;
    Ok(0)
}
