//! The step `libfuzzer`: runs the targets of `dev/fuzz` under libFuzzer, as many at once as there
//! are processors. Its arguments are `[--seconds N] [TARGET...]`, and `OXKEEPER_SEED` is its seed.
//!
//! Stable Rust accepts LLVM's coverage flags, so neither nightly nor cargo-fuzz is needed, only a
//! C++ compiler for libFuzzer. New inputs go to `dev/fuzz/target/found`, failing ones to
//! `dev/fuzz/artifacts/<target>-...`; copy those to `dev/fuzz/corpus/<target>` with the fix.

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

#[path = "../../fuzz/src/targets.rs"]
#[expect(unreachable_pub, reason = "the file belongs to a library")]
mod targets;

use targets::{TARGETS, Target};

/// The time for each target in the release check, and in the soak.
const DEFAULT_SECONDS: u32 = 20;
const SOAK_SECONDS: u32 = 120;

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
        .args(["build", "--release", "--target", &host, "--target-dir=../target"])
        .current_dir(fuzz.join("libfuzzer"))
        .env("RUSTFLAGS", FLAGS)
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
            running.push((target.name, start(root, &host, target, options)?));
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

/// How each target runs.
#[derive(Clone, Copy)]
struct Options {
    seconds: u32,
    /// 0 lets libFuzzer draw one.
    seed: u64,
}

fn parse(arguments: &[String]) -> Result<(Options, Vec<&'static Target>), String> {
    let seconds = if oxkeeper_testkit::is_soak() { SOAK_SECONDS } else { DEFAULT_SECONDS };
    let mut options = Options { seconds, seed: oxkeeper_testkit::seed() };
    let mut chosen = Vec::new();
    let mut rest = arguments.iter();
    while let Some(argument) = rest.next() {
        if argument == "--seconds" {
            let seconds = rest.next().and_then(|text| text.parse().ok());
            options.seconds = seconds.ok_or("--seconds needs a number")?;
        } else {
            let known = TARGETS.iter().find(|target| target.name == argument);
            chosen.push(known.ok_or_else(|| {
                let names: Vec<&str> = TARGETS.iter().map(|target| target.name).collect();
                format!("unknown target {argument}; targets: {}", names.join(", "))
            })?);
        }
    }
    Ok((options, if chosen.is_empty() { TARGETS.iter().collect() } else { chosen }))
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
    Target { name, max_bytes, vectors }: &Target,
    Options { seconds, seed }: Options,
) -> Result<Child, String> {
    let fuzz = root.join("dev/fuzz");
    let found = fuzz.join("target/found").join(name);
    std::fs::create_dir_all(&found).map_err(|error| format!("{}: {error}", found.display()))?;
    let mut command =
        Command::new(fuzz.join("target").join(host).join("release/oxkeeper-libfuzzer"));
    command
        .env("OXKEEPER_FUZZ_TARGET", name)
        .arg(&found)
        .arg(fuzz.join("corpus").join(name))
        .args(vectors.iter().map(|directory| root.join(directory)));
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
