//! Emulates the main classes of ZooKeeper's tools, with their options, output and exit codes, so
//! that scripts can run `oxkeeper` in place of `java`. JVM flags are ignored.

use crate::common::calendar::{self, LocalZone};
use crate::common::output::to_exit_code;
use crate::common::{output, point_in_time, security};
use oxkeeper_auth::{DigestAlgorithm, UnknownAlgorithm};
use oxkeeper_base::failure::{EXIT_INVALID_INVOCATION, EXIT_UNEXPECTED_ERROR, Failure};
use oxkeeper_cli::servers::address::Address;
use oxkeeper_cli::servers::endpoint::Endpoint;
use oxkeeper_datadir::txnlog::{self, Recovery};
use oxkeeper_datadir::{comparer, formatter, purge, snapshot, summary};
use oxkeeper_java_text::commons_cli::{CliOption, OptionTable};
use oxkeeper_java_text::jvm;
use oxkeeper_monitor::version;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// The timeout of ZooKeeper's FourLetterWordMain.
pub(crate) const FOUR_LETTER_TIMEOUT: Duration = Duration::from_secs(5);

/// The `main` method of an emulated class. It takes the arguments and returns the exit code.
type Class = fn(&[String]) -> Result<u8, Failure>;

/// The tool classes. The server's own parser handles `QuorumPeerMain` and `ZooKeeperServerMain`.
const CLASSES: &[(&str, Class)] = &[
    ("server.persistence.TxnLogToolkit", txn_log_toolkit),
    ("server.SnapshotFormatter", snapshot_formatter),
    ("server.SnapshotComparer", snapshot_comparer),
    ("server.SnapshotRecursiveSummary", snapshot_recursive_summary),
    ("server.PurgeTxnLog", purge_txn_log),
    ("version.VersionInfoMain", version_info),
];

/// Runs the class that the arguments name, if they name one.
pub(crate) fn run(arguments: &[String]) -> Option<ExitCode> {
    let at = jvm::main_class_index(arguments)?;
    let class = arguments[at].strip_prefix(jvm::MAIN_CLASS_PREFIX)?;

    // A safeguard such as `--dry-run` or `-n` must not be ignored like a JVM flag.
    let flags = &arguments[..at];
    let is_unknown = |flag: &str| flag.starts_with('-') && !jvm::is_flag(flag);
    let is_refused = |flag: &&String| {
        is_unknown(flag)
            && (class == "server.PurgeTxnLog" || oxkeeper_cli::is_extension_option(flag, None))
    };
    if let Some(flag) = flags.iter().find(is_refused) {
        eprintln!("{flag} is not supported before the class name; nothing was run");
        return Some(ExitCode::from(EXIT_INVALID_INVOCATION));
    }

    let rest = &arguments[at + 1..];
    calendar::apply_user_timezone(flags, |name| std::env::var(name).ok());
    let result = match class {
        "ZooKeeperMain" => {
            // The client's properties come before the class. It also judges unknown options.
            let options = flags.iter().filter(|flag| flag.starts_with("-D") || is_unknown(flag));
            let arguments = options.chain(rest).cloned();
            return Some(oxkeeper_cli::main(arguments, &version::full()));
        }
        "client.FourLetterWordMain" => four_letter_word_main(flags, rest),
        "server.auth.DigestAuthenticationProvider" => digest_authentication_provider(flags, rest),
        _ => {
            let (_, main) = CLASSES.iter().find(|(name, _)| *name == class)?;
            crate::common::signals::exit_on_signal_as_pid_1();
            main(rest)
        }
    };
    Some(to_exit_code(result))
}

/// Runs FourLetterWordMain: `<host> <port> <command> [secure]`. Of the JVM `flags`, only `-D`
/// options are used.
fn four_letter_word_main(flags: &[String], arguments: &[String]) -> Result<u8, Failure> {
    let ([host, port, command] | [host, port, command, _]) = arguments else {
        say!("Usage: FourLetterWordMain <host> <port> <cmd> <secure(optional)>");
        return Ok(0);
    };

    let definitions = flags.iter().filter_map(|flag| flag.strip_prefix("-D"));
    let mut properties = security::client_properties(definitions, None)?;
    let is_secure = arguments.get(3).is_some_and(|secure| secure.eq_ignore_ascii_case("true"));
    properties.define(&format!("zookeeper.client.secure={is_secure}"));
    security::apply_without_sasl(properties)?;

    let port = port.parse().map_err(|_| Failure::unexpected(format!("Invalid port: {port}")))?;
    let response = Endpoint::new(Address::new(host, port)).send(command, FOUR_LETTER_TIMEOUT)?;

    // Java ends each line, and then the answer, with a newline.
    let end = if response.is_empty() || response.ends_with('\n') { "" } else { "\n" };
    say!("{response}{end}");
    Ok(0)
}

fn digest_authentication_provider(flags: &[String], texts: &[String]) -> Result<u8, Failure> {
    // The last definition wins, in the order in which the JVM reads them.
    let property = "-Dzookeeper.DigestAuthenticationProvider.digestAlg=";
    let [tool, launcher, overriding] = jvm::VARIABLES
        .map(|name| jvm::variable_arguments(&std::env::var(name).unwrap_or_default()));
    let flags = [&tool, &launcher, flags, &overriding].concat();
    let algorithm =
        flags.iter().rev().find_map(|flag| flag.strip_prefix(property)).unwrap_or("SHA1");

    for text in texts {
        say!("{text}->{}", digest(algorithm, text)?);
    }
    Ok(0)
}

/// Returns `user:hash` for `user:password`, as in `superDigest` and in ACLs.
pub(crate) fn digest(algorithm: &str, user_and_password: &str) -> Result<String, Failure> {
    let algorithm: DigestAlgorithm = algorithm
        .parse()
        .map_err(|error: UnknownAlgorithm| Failure::unexpected(error.to_string()))?;
    Ok(algorithm.digest_id(user_and_password.as_bytes()))
}

fn print_help(usage: &str, options: &OptionTable) {
    say!("usage: {usage}\n{}", options.help().trim_end());
}

const TXN_LOG_OPTIONS: OptionTable = OptionTable::non_exclusive(&[
    CliOption::flag("h", "Show these options").long("help"),
    CliOption::flag("r", "Write a copy with corrected checksums to <file>.fixed").long("recover"),
    CliOption::flag("v", "With -r: print every entry, not just repaired ones").long("verbose"),
    CliOption::flag("d", "Print every entry (default)").long("dump"),
    CliOption::flag("y", "With -r: repair every checksum without asking").long("yes"),
    CliOption::flag("c", "Write the entries up to a zxid to <file>.chopped<zxid>").long("chop"),
    CliOption::with_value("z", "With -c: the last zxid to keep").long("zxid"),
]);
const TXN_LOG_USAGE: &str = "TxnLogToolkit [-dhrvc] <txn_log_file_name> (-z <zxid>)";

fn txn_log_toolkit(arguments: &[String]) -> Result<u8, Failure> {
    let help = || print_help(TXN_LOG_USAGE, &TXN_LOG_OPTIONS);
    let parsed = match TXN_LOG_OPTIONS.parse(arguments) {
        Ok(parsed) => parsed,
        Err(usage_error) => {
            eprintln!("{usage_error}\n");
            help();
            return Ok(EXIT_UNEXPECTED_ERROR);
        }
    };
    if parsed.has("h") {
        help();
        return Ok(0);
    }
    let Some(file) = parsed.operands.first() else {
        help();
        return Ok(EXIT_UNEXPECTED_ERROR);
    };

    let path = Path::new(file);
    let calendar = LocalZone::new();
    let mut out = output::buffered_stdout();
    if parsed.has("c")
        && let Some(text) = parsed.value("z")
    {
        let zxid = point_in_time::parse_zxid(text)
            .map_err(|error| Failure::unexpected(format!("-z {text}: {error}")))?;
        // Java reports the error and exits with 0.
        txnlog::chop(path, zxid, &mut out, &mut io::stderr())?;
    } else if parsed.has("r") {
        let recovery = Recovery { yes: parsed.has("y"), verbose: parsed.has("v") };
        let done = txnlog::recover(path, recovery, &calendar, &mut io::stdin().lock(), &mut out);
        out.flush()?;
        done?;
    } else {
        let done = txnlog::dump(path, &calendar, &mut out);
        out.flush()?;
        done?;
    }
    out.flush()?;
    Ok(0)
}

fn snapshot_formatter(arguments: &[String]) -> Result<u8, Failure> {
    let mut data = false;
    let mut json = false;
    let mut file = None;
    let mut rest = arguments.iter();
    for argument in rest.by_ref() {
        match argument.as_str() {
            "-d" => data = true,
            "-json" => json = true,
            _ => {
                file = Some(argument);
                break;
            }
        }
    }
    let (Some(file), None) = (file, rest.next()) else {
        return Err(Failure::usage(
            "USAGE: SnapshotFormatter [-d|-json] snapshot_file\n       -d dump the data for each \
             znode\n       -json dump znode info in json format",
        ));
    };

    snapshot::require_file(file)?;
    if data && json {
        return Err(Failure::usage(
            "Cannot specify both data dump (-d) and json mode (-json) in same call",
        ));
    }
    show_snapshot(file, data, json)?;
    Ok(0)
}

/// Prints a snapshot. Unlike Java's tool it also reports corruption after the znodes.
pub(crate) fn show_snapshot(file: &str, data: bool, json: bool) -> Result<(), Failure> {
    let loaded = snapshot::load(Path::new(file))?;
    let mut out = output::buffered_stdout();
    if json {
        formatter::json(&loaded, point_in_time::now_ms(), &mut out)?;
    } else {
        formatter::text(&loaded, data, &LocalZone::new(), &mut out)?;
    }
    out.flush()?;

    if let Err(reason) = loaded.end {
        writeln!(
            output::stderr(),
            "{file}: the snapshot is corrupt, so this output may be wrong: {reason}"
        )?;
    }
    Ok(())
}

const COMPARER_OPTIONS: OptionTable = OptionTable::non_exclusive(&[
    CliOption::with_value("l", "(Required) One snapshot")
        .long("left")
        .value_name("LEFT")
        .required(),
    CliOption::with_value("r", "(Required) The other snapshot")
        .long("right")
        .value_name("RIGHT")
        .required(),
    CliOption::with_value(
        "b",
        "(Required) Show subtrees whose size differs by more than this many bytes",
    )
    .long("bytes")
    .value_name("BYTETHRESHOLD")
    .required(),
    CliOption::with_value(
        "n",
        "(Required) Show subtrees whose node count differs by more than this",
    )
    .long("nodes")
    .value_name("NODETHRESHOLD")
    .required(),
    CliOption::flag("d", "Show every comparison").long("debug"),
    CliOption::flag("i", "Prompt for depths and paths").long("interactive"),
]);
const COMPARER_USAGE: &str = "java -cp <classPath> org.apache.zookeeper.server.SnapshotComparer";

fn snapshot_comparer(arguments: &[String]) -> Result<u8, Failure> {
    let parsed = match COMPARER_OPTIONS.parse(arguments) {
        Ok(parsed) => parsed,
        Err(usage_error) => {
            eprintln!("{usage_error}");
            print_help(COMPARER_USAGE, &COMPARER_OPTIONS);
            return Ok(EXIT_INVALID_INVOCATION);
        }
    };

    let number = |option| {
        let text = parsed.value(option).unwrap_or_default();
        text.parse::<i32>()
            .map_err(|_| Failure::unexpected(format!("-{option}: invalid number {text}")))
    };
    let options = comparer::Options {
        bytes: number("b")?,
        nodes: number("n")?,
        debug: parsed.has("d"),
        interactive: parsed.has("i"),
    };

    say!("Successfully parsed options!");
    compare_snapshots(
        [parsed.value("l").unwrap_or_default(), parsed.value("r").unwrap_or_default()],
        options,
    )?;
    Ok(0)
}

/// Prints the subtrees in which two snapshots differ.
pub(crate) fn compare_snapshots(
    files: [&str; 2],
    options: comparer::Options,
) -> Result<(), Failure> {
    let mut out = output::buffered_stdout();
    let mut prepared = Vec::new();
    for file in files {
        let started = Instant::now();
        let path = Path::new(file);
        let loaded = snapshot::load(path)?;
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        prepared.push(comparer::prepare(&loaded, &name, started.elapsed(), &mut out)?);
    }

    let done =
        comparer::compare(&prepared[0], &prepared[1], options, &mut io::stdin().lock(), &mut out);
    out.flush()?;
    done
}

fn snapshot_recursive_summary(arguments: &[String]) -> Result<u8, Failure> {
    let usage = || {
        Failure::usage(
            "USAGE:\n\
             SnapshotRecursiveSummary  <snapshot_file>  <starting_node>  <max_depth>\n\
             snapshot_file:    a snapshot\n\
             starting_node:    the root of the subtree to summarise\n\
             max_depth:        how many levels below it are shown; 0 shows all. Totals always \
             include all levels.",
        )
    };
    let [file, start, depth] = arguments else { return Err(usage()) };
    let depth = depth.parse::<i32>().map_err(|_| usage())?;
    summarise_snapshot(file, start, depth)?;
    Ok(0)
}

/// Prints the znode counts and data sizes below `start`, down to `depth` levels.
pub(crate) fn summarise_snapshot(file: &str, start: &str, depth: i32) -> Result<(), Failure> {
    let loaded = snapshot::load(Path::new(file))?;
    let mut out = output::buffered_stdout();
    summary::print(&loaded, start, depth, &mut out)?;
    out.flush()?;
    Ok(())
}

fn purge_txn_log(arguments: &[String]) -> Result<u8, Failure> {
    let usage = |usage_error: &str| {
        if !usage_error.is_empty() {
            eprintln!("{usage_error}");
        }
        say!(
            "Usage:\n\
             PurgeTxnLog dataLogDir [snapDir] -n count\n\
             \tdataLogDir -- the transaction log directory\n\
             \tsnapDir -- the snapshot directory, if different\n\
             \tcount -- how many snapshots to keep, with the logs they need; at least 3"
        );
        Ok(EXIT_UNEXPECTED_ERROR)
    };

    let (log, snap, option, count) = match arguments {
        [log, option, count] => (log, log, option, count),
        [log, snap, option, count] => (log, snap, option, count),
        _ => return usage(""),
    };
    for path in [log, snap] {
        if !Path::new(path).exists() {
            let absolute = std::path::absolute(path).unwrap_or_else(|_| path.into());
            return usage(&format!("Path '{}' does not exist. ", absolute.display()));
        }
    }
    let Ok(number) = count.parse::<i32>() else {
        return usage(&format!("'{count}' can not be parsed to integer."));
    };
    if number < purge::MIN_RETAINED {
        return usage("count should be greater than or equal to 3");
    }
    if option != "-n" {
        return usage("");
    }

    purge_old_files(Path::new(log), Path::new(snap), number)?;
    Ok(0)
}

/// Deletes all but the newest `retain` snapshots and the logs that they need.
pub(crate) fn purge_old_files(
    log: &Path,
    snap: &Path,
    retain: i32,
) -> Result<purge::Purged, Failure> {
    let retain = usize::try_from(retain).unwrap_or(usize::MAX);
    purge::purge(log, snap, retain, &LocalZone::new(), &mut io::stdout(), &mut io::stderr())
}

fn version_info(_: &[String]) -> Result<u8, Failure> {
    // `3.9.7-<revision>, built on <date>`; the class prints release and date.
    let full = version::full();
    let built = full.split_once(", built on ").map_or("", |(_, date)| date);
    say!("Apache ZooKeeper, version {} {built}", version::ZOOKEEPER);
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::digest;

    /// Returns what Java's class prints behind the arrow.
    #[test]
    fn password_digests_match_zookeeper() {
        for (algorithm, text, expected) in [
            ("SHA1", "super:secret", "super:lK75jTNcA+U9vtVEw5vB51mj/w4="),
            ("SHA1", "a:b:c", "a:cLzgnoJ6mP5qz3w+mwvPE2vDgu0="),
            ("SHA1", "\u{fc}:\u{df}", "\u{fc}:vB6Co0vguxtrKN0lKrXliXiGJq4="),
            ("SHA-256", "super:secret", "super:WTA5ucCHTdJq645xIMibj8HviTPeB5mMuJ4/+v1dIEw="),
        ] {
            assert_eq!(
                digest(algorithm, text).ok().as_deref(),
                Some(expected),
                "{algorithm} {text}"
            );
        }
        assert!(digest("nope", "a:b").is_err_and(|failure| failure.exit_code == 1));
    }
}
