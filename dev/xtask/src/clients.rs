//! Installs the real clients of `compat-tests/tests/clients/third_party.rs`. Each comes from its
//! own package manager and is stored below the target directory.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::prerequisites;
use crate::process::execute;

/// Downloads the Java client of 3.9.
pub(crate) fn fetch_java_client() -> Result<(), String> {
    fetch_jars("java", "java-3.9", &["-Pzookeeper-3.9"])
}

/// Downloads the Java client of 3.8, and Curator.
pub(crate) fn fetch_java_clients() -> Result<(), String> {
    fetch_jars("java", "java-3.8", &["-Pzookeeper-3.8"])?;
    fetch_jars("curator", "curator", &[])
}

/// Downloads HBase 2 and 3, each with HDFS, and the ZooKeeper from which their tests migrate.
pub(crate) fn fetch_hbase() -> Result<(), String> {
    fetch_jars("hbase", "hbase-2", &["-Phbase-2"])?;
    fetch_jars("hbase", "hbase-3", &["-Phbase-3", "dependency:unpack@protocol"])?;
    prerequisites::fetch_old_release("3.5.10")
}

pub(crate) fn fetch_kazoo() -> Result<(), String> {
    fetch_python("kazoo", "venv", &[])
}

/// Installs ClickHouse as a Python extension, without the libraries for data frames.
pub(crate) fn fetch_chdb() -> Result<(), String> {
    fetch_python("clickhouse", "clickhouse", &["--no-deps", "--no-compile"])
}

/// Installs what `clients/<source>/requirements.txt` lists into the environment `name`.
fn fetch_python(source: &str, name: &str, options: &[&str]) -> Result<(), String> {
    let venv = directory(name);
    let requirements = sources().join(source).join("requirements.txt");
    refresh(&venv, &requirements, || {
        execute(Command::new("python3").args(["-m", "venv"]).arg(&venv))?;
        let mut pip = Command::new(venv.join("bin/pip"));
        execute(pip.args(["-q", "install"]).args(options).arg("-r").arg(&requirements))
    })
}

/// Installs the Node modules that `clients/<name>` lists.
pub(crate) fn fetch_modules(name: &str) -> Result<(), String> {
    let modules = directory(name);
    refresh(&modules, &sources().join(name).join("package-lock.json"), || {
        for file in ["package.json", "package-lock.json"] {
            fs::copy(sources().join(name).join(file), modules.join(file))
                .map_err(|e| format!("{file}: {e}"))?;
        }
        execute(Command::new("npm").arg("ci").current_dir(&modules))
    })
}

pub(crate) fn fetch_go() -> Result<(), String> {
    execute(Command::new("go").args(["mod", "download"]).current_dir(sources().join("go")))
}

pub(crate) fn fetch_rust() -> Result<(), String> {
    let mut fetch = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    execute(fetch.args(["fetch", "--quiet", "--locked"]).current_dir(sources().join("rust")))
}

/// Copies the jars listed in `clients/<source>/pom.xml` to the directory `name`, once. Maven
/// also gets `arguments`.
pub(crate) fn fetch_jars(source: &str, name: &str, arguments: &[&str]) -> Result<(), String> {
    let (pom, jars) = (sources().join(source).join("pom.xml"), directory(name));
    refresh(&jars, &pom, || {
        execute(copy_jars(&pom, &jars).arg("-DincludeScope=runtime").args(arguments))
    })
}

/// Returns the command that copies the dependencies of a `pom.xml` to a directory.
pub(crate) fn copy_jars(pom: &Path, directory: &Path) -> Command {
    let mut maven = maven("dependency:copy-dependencies", directory);
    maven.arg("-f").arg(pom);
    maven
}

/// Returns the command for a Maven goal that copies jars to a directory.
pub(crate) fn maven(goal: &str, directory: &Path) -> Command {
    let mut maven = Command::new("mvn");
    maven.args(["-q", "-B", goal]);
    // By default Maven waits 30 minutes for a connection that has gone silent.
    maven.arg("-Daether.transport.http.requestTimeout=60000");
    maven.arg(format!("-DoutputDirectory={}", directory.display()));
    maven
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

pub(crate) fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .expect("xtask lies in dev")
        .to_path_buf()
}

/// Cargo's target directory, as an absolute path.
pub(crate) fn target() -> PathBuf {
    let chosen = std::env::var_os("CARGO_TARGET_DIR").and_then(|it| std::path::absolute(it).ok());
    chosen.unwrap_or_else(|| workspace().join("target"))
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
