//! Helper commands of the project: `cargo xtask <command>`. Each command has a file of its own.

#![forbid(unsafe_code)]

use std::path::Path;
use std::process::ExitCode;

mod arch;
mod bench;
mod build;
mod capi;
mod clients;
mod coverage;
mod debian_source;
mod dependencies;
mod dist;
mod faults;
mod fuzz;
mod install;
mod jute;
mod macos;
mod prerequisites;
mod process;
mod real;
mod secure_c;
mod stage;
mod sysroot;
mod test;
mod waits;

type Command = fn(&Path, &[String]) -> Result<(), String>;

/// All commands: name, description, function.
const COMMANDS: &[(&str, &str, Command)] = &[
    ("test", "[--list] [NAME...]: runs the quick tests, or any step or test", test::run),
    (
        "sim",
        "SEED [option...]: repeats one run of the simulator, with options of oxkeeper-sim",
        |_, arguments| test::simulate_seed(arguments),
    ),
    (
        "prerequisites",
        "[NAME...]: installs the packages and libraries that CI needs, or the named ones",
        |_, arguments| match arguments {
            [] => prerequisites::install(&test::needs_of_ci()),
            names => prerequisites::install_named(names),
        },
    ),
    (
        "release-check",
        "[--list | --status] [--part N | --only STEP...]: runs the tests that CI omits, and \
         resumes where it stopped",
        test::release_check::run,
    ),
    (
        "soak",
        "[--list] [--part I/N | --only STEP...]: runs the long tests with a new seed, for hours",
        test::soak::run,
    ),
    ("licences", "checks the licences of all dependencies", |root, _| dependencies::licences(root)),
    (
        "advisories",
        "[option...]: looks for known vulnerabilities of dependencies, with options of \
         cargo-audit; needs the network",
        dependencies::advisories,
    ),
    (
        "dist",
        "[KIND...] [option...]: builds packages, tarballs and images in target/dist",
        dist::run,
    ),
    ("build", "[PART...] [option...]: compiles what `install` installs", install::build_only),
    (
        "build-previous",
        "[--optimised]: builds the previous release for the upgrade tests, or for the fault matrix",
        |root, arguments| {
            let binary = match arguments {
                [] => oxkeeper_testkit::released::previous(root, &clients::target()),
                [option] if option == "--optimised" => faults::build_previous(root)?,
                _ => return Err("the only option is --optimised".to_owned()),
            };
            println!("{}", binary.display());
            Ok(())
        },
    ),
    (
        "install",
        "[PART...] [option...]: installs the program, the service and the C library",
        install::run,
    ),
    ("bench", "BENCHMARK [argument...]: measures Oxkeeper beside ZooKeeper", |root, arguments| {
        bench::run(root, arguments)
    }),
    (
        "faults",
        "[NAME...] [--list] [--jobs N] [--part I/N] [--reference NAME] [--record RUNS] [--publish]: compares \
         what clients notice of faults on ZooKeeper and on Oxkeeper",
        faults::run,
    ),
    (
        "waits",
        "[FILTER...] [--publish] [--list]: counts the round trips and fsyncs that operations wait for, on \
         ZooKeeper and on Oxkeeper",
        waits::run,
    ),
    (
        "coverage",
        "runs the simulator's tests and lists the lines that they do not execute",
        coverage::run,
    ),
    (
        "install-capi",
        "[option...]: the same as `install c-library c-programs`; with --debug also a build for \
         the race detector",
        capi::install,
    ),
    ("step", "what the steps of `test` call; not for direct use", run_for_step),
    ("jute", "generates code from zookeeper.jute", |root, _| jute::run(root)),
];

/// Runs `cargo xtask step NAME`: the commands that only the steps of `cargo xtask test` call.
fn run_for_step(root: &Path, arguments: &[String]) -> Result<(), String> {
    let (name, arguments) = arguments.split_first().ok_or("use `cargo xtask test`")?;
    match name.as_str() {
        "tests" => test::libtest::run(root, arguments),
        "libfuzzer" => fuzz::run(root, arguments),
        "kubernetes" => real::kubernetes::run(root, arguments),
        "macos" => macos::check(root, arguments),
        application => real::run(application),
    }
}

fn main() -> ExitCode {
    if let Some(code) = coverage::run_as_rustc_wrapper() {
        return ExitCode::from(u8::try_from(code).unwrap_or(1));
    }
    if let Err(reason) = process::reexec_without_cargo_variables() {
        eprintln!("{reason}");
        return ExitCode::FAILURE;
    }
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("xtask lies in dev");
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let wanted = arguments.first().map_or("", String::as_str);
    let found = COMMANDS.iter().find(|(name, _, _)| *name == wanted);
    let Some((name, what, command)) = found else {
        eprintln!("usage: cargo xtask <command>");
        for (name, what, _) in COMMANDS {
            eprintln!("  {name:14} {what}");
        }
        return ExitCode::from(2);
    };

    // `--help` must not start the command.
    let wants_help = arguments.iter().any(|argument| matches!(argument.as_str(), "-h" | "--help"));
    let result =
        if wants_help { print_help(root, name, what) } else { command(root, &arguments[1..]) };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            eprintln!("xtask {wanted}: {reason}");
            ExitCode::FAILURE
        }
    }
}

fn print_help(root: &Path, name: &str, what: &str) -> Result<(), String> {
    println!("cargo xtask {name}: {what}");
    match name {
        "bench" => bench::help(root)?,
        "dist" => println!("{}\n{}", dist::USAGE, build::USAGE),
        "build" | "install" | "install-capi" => println!("{}\n{}", install::USAGE, build::USAGE),
        "test" => println!("{}\n\n{}", test::USAGE, real::kubernetes::USAGE),
        _ => {}
    }
    Ok(())
}
