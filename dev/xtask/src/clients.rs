//! Installs and runs the real clients of `compat-tests/tests/clients.rs`. Each comes from its own
//! package manager and is stored below the target directory.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::process::execute;

/// Debian packages: zkCli.sh, the C client's `cli_mt`, and the tools that build and run the other
/// clients.
const PACKAGES: &[&str] = &[
    "zookeeper",
    "zookeeper-bin",
    "openjdk-17-jdk-headless",
    "maven",
    "python3-venv",
    "nodejs",
    "npm",
    "golang-go",
];

/// Programs that replace a package if they are already installed.
const ALTERNATIVES: &[(&str, &str)] = &[
    ("mvn", "maven"),
    ("node", "nodejs"),
    ("npm", "npm"),
    ("go", "golang-go"),
    ("javac", "openjdk-17-jdk-headless"),
];

/// Installs everything that is missing.
///
/// # Errors
/// The command that failed. No client is skipped.
pub fn prerequisites() -> Result<(), String> {
    let found = |program: &str| {
        Command::new("which").arg(program).output().is_ok_and(|output| output.status.success())
    };
    let served: Vec<&str> = ALTERNATIVES
        .iter()
        .filter(|(program, _)| found(program))
        .map(|(_, package)| *package)
        .collect();
    let missing: Vec<&str> = PACKAGES
        .iter()
        .copied()
        .filter(|package| !served.contains(package) && !installed(package))
        .collect();
    if !missing.is_empty() {
        execute(Command::new("apt-get").args(["-qq", "update"]))?;
        let mut install = Command::new("apt-get");
        install.env("DEBIAN_FRONTEND", "noninteractive").args([
            "-qq",
            "-y",
            "--no-install-recommends",
            "install",
        ]);
        execute(install.args(&missing))?;
    }
    fetch_jars("java", "java-3.9", &["-Dzookeeper.version=3.9.5"])?;
    fetch_jars("java", "java-3.8", &["-Dzookeeper.version=3.8.4"])?;
    fetch_jars("curator", "curator", &[])?;

    let venv = directory("venv");
    let requirements = sources().join("kazoo/requirements.txt");
    refresh(&venv, &requirements, || {
        execute(Command::new("python3").args(["-m", "venv"]).arg(&venv))?;
        execute(Command::new(venv.join("bin/pip")).args(["-q", "install", "-r"]).arg(&requirements))
    })?;

    // A client, and the library that controls the browser in the console's test.
    for name in ["node", "console"] {
        let modules = directory(name);
        let lock = sources().join(name).join("package-lock.json");
        refresh(&modules, &lock, || {
            for file in ["package.json", "package-lock.json"] {
                fs::copy(sources().join(name).join(file), modules.join(file))
                    .map_err(|e| format!("{file}: {e}"))?;
            }
            execute(Command::new("npm").arg("ci").current_dir(&modules))
        })?;
    }

    execute(Command::new("go").args(["mod", "download"]).current_dir(sources().join("go")))?;
    let mut fetch = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    execute(fetch.args(["fetch", "--quiet", "--locked"]).current_dir(sources().join("rust")))
}

/// Runs every client against Java and our release build.
///
/// # Errors
/// If something is missing, or a client observes a difference.
pub fn run() -> Result<(), String> {
    prerequisites()?;
    oxkeeper()?;
    let mut test = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    execute(
        test.args(["test", "-p", "oxkeeper-compat-tests", "--test", "clients"])
            .current_dir(workspace()),
    )
}

/// Systems that store their state in ZooKeeper: name, test file, and the beginning of the test's
/// name.
const REAL: [(&str, &str, &str); 3] = [
    ("hbase", "hbase", "regions_"),
    ("hbase-kerberos", "hbase", "secured::"),
    ("kafka", "kafka", "brokers_"),
];

/// Runs a real system on our servers while some of them end.
///
/// # Errors
/// If something is missing, or the test fails.
pub fn real(arguments: &[String]) -> Result<(), String> {
    let named = |(name, ..): &&(&str, &str, &str)| arguments.len() == 1 && arguments[0] == *name;
    let Some((name, file, test)) = REAL.iter().find(named) else {
        return crate::real::run(arguments.first().map_or("", String::as_str));
    };
    crate::prerequisites::install()?;
    fetch_jars(name, name, &[])?;
    oxkeeper()?;
    let mut run = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    let words = [
        "test",
        "-p",
        "oxkeeper-compat-tests",
        "--test",
        file,
        "--",
        "--ignored",
        "--nocapture",
        test,
    ];
    execute(run.args(words).current_dir(workspace()))
}

pub(crate) fn fetch_kafka() -> Result<(), String> {
    fetch_jars("kafka", "kafka", &[])
}

/// Copies the jars listed in `clients/<source>/pom.xml` to the directory `name`, once.
pub(crate) fn fetch_jars(source: &str, name: &str, properties: &[&str]) -> Result<(), String> {
    let (pom, jars) = (sources().join(source).join("pom.xml"), directory(name));
    refresh(&jars, &pom, || {
        let mut maven = Command::new("mvn");
        maven.args(["-q", "-B", "dependency:copy-dependencies", "-DincludeScope=runtime"]);
        maven.arg(format!("-DoutputDirectory={}", jars.display())).args(properties);
        execute(maven.arg("-f").arg(&pom))
    })
}

/// Fills a directory again if the file that lists its content has changed.
pub(crate) fn refresh(
    directory: &Path,
    reason: &Path,
    fill: impl FnOnce() -> Result<(), String>,
) -> Result<(), String> {
    let stamp = directory.join("made-from");
    let wanted = fs::read(reason).map_err(|e| format!("{}: {e}", reason.display()))?;
    if fs::read(&stamp).is_ok_and(|made| made == wanted) {
        return Ok(());
    }
    let _ = fs::remove_dir_all(directory);
    fs::create_dir_all(directory).map_err(|e| format!("{}: {e}", directory.display()))?;
    fill()?;
    fs::write(&stamp, wanted).map_err(|e| format!("{}: {e}", stamp.display()))
}

fn installed(package: &str) -> bool {
    let query = Command::new("dpkg-query").args(["-W", "-f", "${Status}", package]).output();
    query.is_ok_and(|output| output.stdout.starts_with(b"install ok"))
}

pub(crate) fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .expect("xtask lies in dev")
        .to_path_buf()
}

pub(crate) fn target() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| workspace().join("target"), PathBuf::from)
}

/// The directory of an installed client, where the tests expect it.
pub(crate) fn directory(name: &str) -> PathBuf {
    target().join("clients").join(name)
}

pub(crate) fn sources() -> PathBuf {
    workspace().join("compat-tests/clients")
}

/// Our server's program: `OXKEEPER_BIN`, or the release build.
pub(crate) fn oxkeeper() -> Result<PathBuf, String> {
    let path = std::env::var_os("OXKEEPER_BIN")
        .map_or_else(|| target().join("release/oxkeeper"), PathBuf::from);
    if path.exists() {
        Ok(path)
    } else {
        Err(format!("{} is missing: run `cargo build --release`", path.display()))
    }
}
