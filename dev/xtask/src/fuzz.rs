//! `cargo xtask fuzz [--seconds N] [--seed N] [target...]`: runs the decoders under libFuzzer, as
//! many targets at once as there are processors. Without a seed libFuzzer draws one.
//! `dev/fuzz/src/lib.rs` describes the targets and their invariants.
//!
//! Stable Rust accepts LLVM's coverage flags, so neither nightly nor cargo-fuzz is needed, only a
//! C++ compiler for libFuzzer. New inputs go to `dev/fuzz/target/found`, failing ones to
//! `dev/fuzz/artifacts/<target>-...`; copy those to `dev/fuzz/corpus/<target>` with the fix.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// Name of each target, its longest input in bytes, and test vectors that serve as further seeds.
const TARGETS: &[(&str, u32, &[&str])] = &[
    ("client_frames", 4096, &[]),
    ("server_replies", 4096, &[]),
    ("records", 4096, &[]),
    (
        "log",
        16_384,
        &["compat-tests/vectors/store/3.9.5-once", "compat-tests/vectors/store/3.9.5-rolled"],
    ),
    (
        "snapshot",
        16_384,
        &[
            "compat-tests/vectors/store/3.9.5-plain",
            "compat-tests/vectors/store/3.8.0-gz",
            "compat-tests/vectors/store/3.9.5-snappy",
        ],
    ),
    ("session_log", 2048, &[]),
    ("reload_state", 2048, &["crates/core/replica/tests/vectors"]),
    ("config", 4096, &["compat-tests/vectors/config"]),
    ("java_string", 64, &[]),
    ("election", 4096, &["crates/core/zab/tests/vectors"]),
    ("tls", 2048, &[]),
    ("tls_records", 512, &[]),
    ("jaas", 2048, &[]),
    ("rules", 128, &[]),
    ("krb5_conf", 1024, &[]),
    ("key_store", 4096, &["crates/security/keystore/tests/stores"]),
    ("certificate", 2048, &[]),
    ("digest_login", 1024, &[]),
    ("quorum_login", 1024, &[]),
    ("kerberos_token", 2048, &["crates/security/kerberos/tests/tickets"]),
    ("value", 1024, &["crates/operations/value/tests/vectors"]),
];

/// Default time for each target, as in CI.
const SECONDS: u32 = 5;

/// SanitizerCoverage as in cargo-fuzz, without a sanitizer, which finds nothing in safe Rust.
const FLAGS: &str = "--cfg fuzzing -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
                     -Cllvm-args=-sanitizer-coverage-inline-8bit-counters \
                     -Cllvm-args=-sanitizer-coverage-pc-table \
                     -Cllvm-args=-sanitizer-coverage-trace-compares -Ccodegen-units=1 \
                     -Cdebug-assertions=on -Coverflow-checks=on";

/// Builds the targets and runs them.
///
/// # Errors
/// If an argument is wrong, the build fails, or a target fails; the message names the targets.
pub(crate) fn run(root: &Path, arguments: &[String]) -> Result<(), String> {
    let (options, chosen) = parse(arguments)?;
    let fuzz = root.join("dev/fuzz");
    let host = host()?;
    // With an explicit target triple, the flags do not apply to build scripts and macros.
    let built = Command::new("cargo")
        .args(["build", "--release", "--target", &host])
        .args(chosen.iter().flat_map(|(name, ..)| ["--bin", name]))
        .current_dir(&fuzz)
        .env("RUSTFLAGS", FLAGS)
        .env_remove("CARGO_TARGET_DIR")
        .status()
        .map_err(|error| format!("cargo: {error}"))?;
    if !built.success() {
        return Err("cannot build the fuzz targets".to_owned());
    }
    let artifacts = fuzz.join("artifacts");
    std::fs::create_dir_all(&artifacts)
        .map_err(|error| format!("{}: {error}", artifacts.display()))?;
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let mut failed = Vec::new();
    // In the form of failed tests, which `cargo xtask test` repeats at its end.
    let mut reports = String::new();
    for group in chosen.chunks(cores) {
        let mut running = Vec::new();
        for target in group {
            running.push((target.0, start(root, &host, target, options)?));
        }
        for (name, mut child) in running {
            let ended = child.wait().map_err(|error| error.to_string())?;
            let text = std::fs::read(log_of(&fuzz, name)).unwrap_or_default();
            let text = String::from_utf8_lossy(&text);
            let inputs = text
                .lines()
                .find_map(|line| line.strip_prefix("stat::number_of_executed_units:"))
                .unwrap_or(" ?");
            println!("   {name}: {} inputs, {ended}", inputs.trim());
            if !ended.success() {
                let tail: Vec<&str> =
                    text.lines().filter(|line| !line.contains("NEW_FUNC")).collect();
                reports += &format!(
                    "---- {name} stdout ----\n{}\n",
                    tail[tail.len().saturating_sub(60)..].join("\n")
                );
                failed.push(name);
            }
        }
    }
    print!("{reports}");
    if failed.is_empty() {
        Ok(())
    } else {
        Err(format!(
            "failed targets: {}; the inputs are in {}",
            failed.join(", "),
            artifacts.display()
        ))
    }
}

type Target = (&'static str, u32, &'static [&'static str]);

/// How each target runs.
#[derive(Clone, Copy)]
struct Options {
    seconds: u32,
    /// 0 lets libFuzzer draw one.
    seed: u32,
}

fn parse(arguments: &[String]) -> Result<(Options, Vec<Target>), String> {
    let mut options = Options { seconds: SECONDS, seed: 0 };
    let mut chosen = Vec::new();
    let mut rest = arguments.iter();
    while let Some(argument) = rest.next() {
        let mut number = || {
            rest.next()
                .and_then(|text| text.parse().ok())
                .ok_or_else(|| format!("{argument} needs a number"))
        };
        if argument == "--seconds" {
            options.seconds = number()?;
        } else if argument == "--seed" {
            options.seed = number()?;
        } else {
            let known = TARGETS.iter().find(|(name, ..)| name == argument);
            chosen.push(*known.ok_or_else(|| {
                format!("unknown target {argument}; targets: {}", names().join(", "))
            })?);
        }
    }
    Ok((options, if chosen.is_empty() { TARGETS.to_vec() } else { chosen }))
}

fn names() -> Vec<&'static str> {
    TARGETS.iter().map(|(name, ..)| *name).collect()
}

fn host() -> Result<String, String> {
    let output =
        Command::new("rustc").arg("-vV").output().map_err(|error| format!("rustc: {error}"))?;
    let text = String::from_utf8_lossy(&output.stdout);
    text.lines()
        .find_map(|line| line.strip_prefix("host: "))
        .map(str::to_owned)
        .ok_or_else(|| "rustc -vV does not name the host".to_owned())
}

/// The file with libFuzzer's output.
fn log_of(fuzz: &Path, name: &str) -> PathBuf {
    fuzz.join("target").join(format!("{name}.log"))
}

fn start(
    root: &Path,
    host: &str,
    (name, max_bytes, seeds): &Target,
    Options { seconds, seed }: Options,
) -> Result<Child, String> {
    let fuzz = root.join("dev/fuzz");
    let found = fuzz.join("target/found").join(name);
    std::fs::create_dir_all(&found).map_err(|error| format!("{}: {error}", found.display()))?;
    let mut command = Command::new(fuzz.join("target").join(host).join("release").join(name));
    command
        .arg(&found)
        .arg(fuzz.join("corpus").join(name))
        .args(seeds.iter().map(|seed| root.join(seed)));
    command
        .arg(format!("-max_total_time={seconds}"))
        .arg(format!("-max_len={max_bytes}"))
        .arg(format!("-seed={seed}"));
    command.arg(format!("-artifact_prefix={}/{name}-", fuzz.join("artifacts").display()));
    // The inputs are small, so more memory or time is a defect, even on a busy machine.
    command.args(["-rss_limit_mb=1024", "-timeout=60", "-verbosity=0", "-print_final_stats=1"]);
    let log =
        std::fs::File::create(log_of(&fuzz, name)).map_err(|error| format!("{name}: {error}"))?;
    // Kerberos needs no configuration here, and the system's could make its library ask name
    // servers.
    command.env("KRB5_CONFIG", "/dev/null").stdout(Stdio::null()).stderr(log);
    println!("== fuzz {name} for {seconds} s");
    command.spawn().map_err(|error| format!("{name}: {error}"))
}
