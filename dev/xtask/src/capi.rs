//! What the C library's tests need: our library with a build for the race detector
//! (`cargo xtask install-capi`), Debian's original with headers, other languages' bindings, and the
//! linter of the examples. `cargo xtask bench capi` measures both libraries.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use oxkeeper_testkit::launcher::{LOOPBACK_ONLY, Server};

use crate::clients;
use crate::install::Request;
use crate::prerequisites::{self, C_CLIENT, apt};
use crate::process::{cargo, execute};

/// Runs `install-capi`, which takes the options of `install`.
///
/// # Errors
/// If a build fails or a file cannot be written.
pub(crate) fn install(root: &Path, arguments: &[String]) -> Result<(), String> {
    let parts = ["c-library", "c-programs"].map(String::from);
    let mut request = Request::parse(&[&parts, arguments].concat())?;
    request.run(root)?;
    if request.build.is_debug && request.build.arch.is_native() {
        install_for_races(root, &request.layout.libraries().path("races"))?;
    }
    println!("installed below {}", request.layout.stage("").0.display());
    Ok(())
}

/// Builds the threaded library with ThreadSanitizer, for the tests. This needs an unstable compiler
/// flag.
fn install_for_races(root: &Path, to: &Path) -> Result<(), String> {
    let triple = format!("{}-unknown-linux-gnu", std::env::consts::ARCH);
    let target = clients::target().join("races");
    let mut build = cargo(root);
    build.env("RUSTC_BOOTSTRAP", "1").env("CARGO_TARGET_DIR", &target);
    build.env("RUSTFLAGS", "-Zsanitizer=thread -Cunsafe-allow-abi-mismatch=sanitizer");
    build.args(["build", "--target", &triple, "-p", "oxkeeper-capi-mt-shared"]);
    execute(&mut build)?;
    fs::create_dir_all(to).map_err(|error| format!("{}: {error}", to.display()))?;
    copy(&target.join(triple).join("debug/libzookeeper_mt.so"), &to.join("libzookeeper_mt.so.2"))
}

/// Packages that are only unpacked, which needs no root. Two of the -dev packages conflict.
const UNPACKED: &[&str] = &[
    "libzookeeper-mt2",
    "libzookeeper-st2",
    "libzookeeper-mt-dev",
    "libzookeeper-st-dev",
    "libsasl2-dev",
];

/// Their directory below the target directory, where `compat-tests` expects them.
const DEBIAN: &str = "capi-debian";

/// Downloads the sources of third-party bindings, which `compat-tests/tests/clients/c_bindings.rs`
/// compiles.
pub(crate) fn fetch_bindings() -> Result<(), String> {
    let sources = clients::workspace().join("compat-tests/c/bindings");
    let node = clients::directory("capi-node");
    clients::refresh(&node, &sources.join("node/package-lock.json"), || {
        for file in ["package.json", "package-lock.json"] {
            copy(&sources.join("node").join(file), &node.join(file))?;
        }
        // Its build script would compile its own copy of the C client.
        execute(Command::new("npm").args(["ci", "--ignore-scripts"]).current_dir(&node))
    })?;
    let python = clients::directory("capi-python");
    let requirements = sources.join("python/requirements.txt");
    clients::refresh(&python, &requirements, || {
        let pip = clients::directory("venv").join("bin/pip");
        let mut download = Command::new(pip);
        download
            .args(["-q", "download", "--no-deps", "--no-binary", ":all:", "-r"])
            .arg(&requirements)
            .arg("-d")
            .arg(&python);
        execute(&mut download)?;
        let entries =
            fs::read_dir(&python).map_err(|error| format!("{}: {error}", python.display()))?;
        let archive = entries
            .flatten()
            .map(|entry| entry.path())
            .find(|path| path.to_string_lossy().ends_with(".tar.gz"));
        let unpacked = python.join("zkpython");
        fs::create_dir_all(&unpacked)
            .map_err(|error| format!("{}: {error}", unpacked.display()))?;
        let mut unpack = Command::new("tar");
        unpack
            .args(["--strip-components=1", "-xzf"])
            .arg(archive.ok_or("pip downloaded no archive")?);
        execute(unpack.arg("-C").arg(&unpacked))
    })
}

/// Installs ruff, which Debian 12 does not have, and mypy.
pub(crate) fn fetch_linter() -> Result<(), String> {
    let venv = clients::directory("ruff");
    let requirements = clients::sources().join("ruff/requirements.txt");
    clients::refresh(&venv, &requirements, || {
        execute(Command::new("python3").args(["-m", "venv"]).arg(&venv))?;
        execute(Command::new(venv.join("bin/pip")).args(["-q", "install", "-r"]).arg(&requirements))
    })
}

fn is_original_unpacked() -> bool {
    let directory = clients::target().join(DEBIAN);
    UNPACKED.iter().chain(&["complete"]).all(|name| directory.join(name).exists())
}

/// Unpacks the packages of Debian's library.
///
/// # Errors
/// The command that failed.
pub(crate) fn unpack_original() -> Result<(), String> {
    if is_original_unpacked() {
        return Ok(());
    }
    if apt::can_install() {
        apt::update()?;
    }

    let directory = clients::target().join(DEBIAN);
    fs::create_dir_all(&directory).map_err(|error| format!("{}: {error}", directory.display()))?;
    execute(
        Command::new("apt-get").args(["-qq", "download"]).args(UNPACKED).current_dir(&directory),
    )?;
    let archives: Vec<PathBuf> = fs::read_dir(&directory)
        .map_err(|error| error.to_string())?
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.extension().is_some_and(|end| end == "deb"))
        .collect();
    for archive in archives {
        let name = archive.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let package = name.split('_').next().unwrap_or_default();
        execute(Command::new("dpkg-deb").arg("-x").arg(&archive).arg(directory.join(package)))?;
    }
    write(&directory.join("complete"), "")
}

fn copy(from: &Path, to: &Path) -> Result<(), String> {
    // Writes a new file, so that running programs keep the old one.
    let _ = fs::remove_file(to);
    fs::copy(from, to)
        .map(|_| ())
        .map_err(|error| format!("{} to {}: {error}", from.display(), to.display()))
}

fn write(path: &Path, text: &str) -> Result<(), String> {
    fs::write(path, text).map_err(|error| format!("{}: {error}", path.display()))
}

/// Number of alternating measurements of each library. The median is reported.
const BENCH_ROUNDS: usize = 5;

/// Runs `bench capi [seconds]`: measures Debian's library and ours with `dev/bench/capi/bench.c`
/// against the same server.
///
/// # Errors
/// If a build or a run fails.
pub(crate) fn bench(root: &Path, arguments: &[String]) -> Result<(), String> {
    let seconds = arguments.first().map_or("3", String::as_str);
    prerequisites::install(&[&C_CLIENT])?;
    let directory = clients::target().join("capi-bench");
    install(root, &["--prefix".to_owned(), directory.display().to_string()])?;
    if std::env::var_os("OXKEEPER_BIN").is_none() {
        execute(cargo(root).args(["build", "--release", "--quiet", "-p", "oxkeeper"]))?;
    }

    let original = original_library()?;
    let oxkeeper = directory.join("lib/libzookeeper_mt.so.2");
    let program = directory.join("bench");
    let mut compile = Command::new("cc");
    compile
        .args(["-O2", "-DTHREADED", "-I"])
        .arg(clients::target().join(DEBIAN).join("libzookeeper-mt-dev/usr/include/zookeeper"));
    execute(
        compile
            .arg(root.join("dev/bench/capi/bench.c"))
            .arg("-o")
            .arg(&program)
            .arg(&original)
            .arg("-lpthread"),
    )?;

    let _ = fs::remove_dir_all(directory.join("data"));
    let settings = format!("{LOOPBACK_ONLY}maxClientCnxns=0");
    let server = Server::start(clients::oxkeeper()?, &directory, &settings)
        .map_err(|error| error.to_string())?;
    let mut figures: [Vec<(String, Vec<f64>)>; 2] = [Vec::new(), Vec::new()];
    for _ in 0..BENCH_ROUNDS {
        for (library, figures) in [&original, &oxkeeper].into_iter().zip(&mut figures) {
            let mut run = Command::new(&program);
            run.arg(server.address.to_string())
                .arg(seconds)
                .env("LD_LIBRARY_PATH", library.parent().ok_or("a library lies in a directory")?);
            let output = run.output().map_err(|error| format!("{run:?}: {error}"))?;
            if !output.status.success() {
                return Err(format!("{run:?}: {}", output.status));
            }
            for line in String::from_utf8_lossy(&output.stdout).lines() {
                let Some((name, value)) = line.split_once(' ') else { continue };
                let value = value.parse().map_err(|error| format!("{line}: {error}"))?;
                match figures.iter_mut().find(|(known, _)| known == name) {
                    Some((_, values)) => values.push(value),
                    None => figures.push((name.to_owned(), vec![value])),
                }
            }
        }
    }
    drop(server);
    println!("| figure | original | ours | ours / original |\n|---|---|---|---|");
    let [of_original, of_oxkeeper] =
        figures.map(|figures| figures.into_iter().map(|(name, values)| (name, median(values))));
    let mut rows: Vec<(String, f64, f64)> = of_original
        .zip(of_oxkeeper)
        .map(|((name, reference), (_, oxkeeper))| (name, reference, oxkeeper))
        .collect();
    rows.push(("library_kb".to_owned(), kilobytes(&original)?, kilobytes(&oxkeeper)?));
    for (name, reference, oxkeeper) in rows {
        // A figure can be 0, such as the number of failed requests.
        let ratio =
            if reference == 0.0 { "-".to_owned() } else { format!("{:.2}", oxkeeper / reference) };
        println!("| {name} | {reference} | {oxkeeper} | {ratio} |");
    }
    Ok(())
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn kilobytes(file: &Path) -> Result<f64, String> {
    let bytes = fs::metadata(file).map_err(|error| format!("{}: {error}", file.display()))?.len();
    Ok((bytes / 1000) as f64)
}

/// Returns the path of Debian's shared library.
fn original_library() -> Result<PathBuf, String> {
    let output = Command::new("dpkg-query")
        .args(["-L", "libzookeeper-mt2"])
        .output()
        .map_err(|error| error.to_string())?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let library = text.lines().find(|line| line.ends_with("/libzookeeper_mt.so.2"));
    library.map(PathBuf::from).ok_or_else(|| "libzookeeper-mt2 is not installed".to_owned())
}
