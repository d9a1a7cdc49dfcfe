//! Follows `docs/start/migrate.md` as an operator does: runs the `sh` blocks of its sections,
//! with only its paths and hosts replaced. The servers are daemons of the `zkServer.sh` in
//! Debian's package, so [`Ensemble`] only writes their configurations.

use std::ffi::OsString;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use oxkeeper_testkit::Wait;
use oxkeeper_testkit::manual::Page;

use crate::servers::ensemble::Ensemble;
use crate::servers::subject::{
    Subject, TemporaryDirectory, class_path, four_letter, oxkeeper_binary,
};
use crate::servers::tools::{Outcome, run};
use crate::support::paths::workspace;

/// Headings of the guide.
pub const TRY_AN_OBSERVER: &str = "Try an observer";
pub const MIGRATE: &str = "Migrate a member";
pub const ROLL_BACK: &str = "Roll back a member";
pub const FINISH: &str = "Finish";

/// Waits until all members serve.
pub const WAIT_FOR_MEMBERS: &str = r#"oxkeeper status --wait "$ENSEMBLE""#;

const LISTED_MEMBERS: &str = "zk1:2181,zk2:2181,zk3:2181";

/// Time limit of one block, as an argument of `timeout`.
const BLOCK_LIMIT: &str = "330s";

/// Returns the fenced blocks of one language in a section of the guide.
pub fn blocks(section: &str, language: &str) -> Vec<String> {
    let page = Page::read("docs/start/migrate.md");
    let blocks = page.examples(language).filter(|block| block.section == section);
    let found: Vec<String> = blocks.map(|block| block.text.clone()).collect();
    assert!(!found.is_empty(), "{section} has no block of {language}");
    found
}

/// Returns the lines of zoo.cfg that a report of `preflight` asks for at this level.
pub fn recommended_settings(report: &str, level: &str) -> String {
    let prefix = format!("{level}  set ");
    (report.lines())
        .filter_map(|line| line.strip_prefix(&prefix)?.split([':', ' ']).next())
        .map(|setting| format!("{setting}\n"))
        .collect()
}

/// One machine: a directory with `zoo.cfg` and `data`. Dropping the value kills its server.
pub struct Machine {
    pub directory: PathBuf,
    pub address: SocketAddr,
}

impl Machine {
    /// Appends to a file in the machine's directory, or creates it.
    pub fn append(&self, name: &str, text: &str) {
        let file = self.directory.join(name);
        fs::write(&file, fs::read_to_string(&file).unwrap_or_default() + text).expect(name);
    }

    fn pid_file(&self) -> PathBuf {
        self.directory.join("data/zookeeper_server.pid")
    }

    fn srvr(&self) -> String {
        four_letter(self.address, b"srvr").unwrap_or_default()
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        if let Ok(id) = fs::read_to_string(self.pid_file()) {
            let _ = Command::new("kill").args(["-KILL", id.trim()]).status();
        }
    }
}

/// Members with ZooKeeper and Oxkeeper installed side by side.
pub struct Deployment {
    pub members: Vec<Machine>,
    /// Holds the installations `old` and `new`.
    directory: TemporaryDirectory,
    /// ZooKeeper's release line.
    pub version: &'static str,
    variables: Vec<(&'static str, OsString)>,
}

impl Deployment {
    /// Installs Oxkeeper for the members of a stopped ensemble, and starts nothing.
    pub fn prepare(ensemble: &Ensemble, version: &'static str) -> Deployment {
        let servers = ensemble.members.iter().map(|member| &member.server);
        let members = servers
            .map(|server| Machine {
                directory: server.directory.clone(),
                address: server.address(),
            })
            .collect();
        let directory = TemporaryDirectory::new();
        let deployment = Deployment { members, directory, version, variables: Vec::new() };
        install_oxkeeper(&deployment.installation());
        deployment
    }

    /// The directory that stands for Oxkeeper's unpacked tarball.
    pub fn installation(&self) -> PathBuf {
        self.directory.path.join("new")
    }

    /// Sets a variable for all later blocks.
    pub fn export(&mut self, name: &'static str, value: impl Into<OsString>) {
        self.variables.push((name, value.into()));
    }

    /// Starts ZooKeeper on the members of a stopped ensemble, and waits until all serve.
    pub fn start(ensemble: &Ensemble) -> Deployment {
        let subject = ensemble.plan.voters[0];
        let version = match subject {
            Subject::Old(release) => release.line(),
            Subject::Java39 => "3.9",
            Subject::Java310 => "3.10",
            other => panic!("{other} has no installation"),
        };
        let deployment = Deployment::prepare(ensemble, version);
        install_zookeeper(&deployment.directory.path.join("old/bin"));
        for server in ensemble.members.iter().map(|member| &member.server) {
            let flags =
                server.options.properties.iter().map(|(key, value)| format!("-D{key}={value}"));
            let text = format!(
                "SERVER_JVMFLAGS='{}'\nCLASSPATH='{}'\nJVMFLAGS='-Xmx256m -XX:+UseSerialGC \
                 -XX:TieredStopAtLevel=1 -Dlog4j.configuration=log4j-old-releases.properties'\n",
                flags.collect::<Vec<_>>().join(" "),
                class_path(subject)
            );
            fs::write(server.directory.join("zookeeper-env.sh"), text).expect("writable");
        }
        for member in &deployment.members {
            deployment.follow(member, "/opt/zookeeper/bin/zkServer.sh start");
        }
        deployment.follow(&deployment.members[0], WAIT_FOR_MEMBERS);
        deployment
    }

    /// Returns the members in the order of a migration.
    pub fn leader_last(&self) -> Vec<&Machine> {
        let mut order: Vec<&Machine> = self.members.iter().collect();
        order.sort_by_cached_key(|member| member.srvr().contains("Mode: leader"));
        order
    }

    /// Follows a section on each member, the leader last, and calls `between` after each.
    pub fn on_each_member(&self, section: &str, mut between: impl FnMut()) {
        for member in self.leader_last() {
            self.follow_section(member, section);
            between();
        }
    }

    /// Runs the blocks of a section, and acts on the report of `preflight` as the guide says.
    pub fn follow_section(&self, member: &Machine, section: &str) {
        println!("  {section}: {}", member.address);
        for block in blocks(section, "sh") {
            if !block.contains(" preflight ") {
                self.follow(member, &block);
                continue;
            }

            if section == MIGRATE {
                let report = self.run(member, &block).output;
                for level in ["PROBLEM", "warning"] {
                    member.append("zoo.cfg", &recommended_settings(&report, level));
                }
            }
            self.wait_for_rollback_line(member, "ready");
        }
    }

    /// Repeats the guide's check until its `rollback:` line begins with this text.
    pub fn wait_for_rollback_line(&self, member: &Machine, text: &str) {
        let check = &blocks(ROLL_BACK, "sh")[0];
        Wait::DEFAULT.every(Duration::from_secs(1)).for_ok(text, || {
            let report = self.run(member, check).output;
            let last_line = report.lines().last().unwrap_or_default();
            if last_line.starts_with(&format!("rollback: {text}")) { Ok(()) } else { Err(report) }
        });
    }

    /// Runs a block, which must succeed, and returns its output.
    pub fn follow(&self, machine: &Machine, block: &str) -> String {
        let Outcome { code, output, errors } = self.run(machine, block);
        assert_eq!(code, Some(0), "on {}:\n{block}{output}{errors}", machine.address);
        output
    }

    /// Runs a block on a machine. The variables stand in for an installation of its own.
    pub fn run(&self, machine: &Machine, block: &str) -> Outcome {
        let addresses: Vec<String> = self.members.iter().map(|it| it.address.to_string()).collect();
        let new = self.installation();
        let path = format!("{}/bin:{}", new.display(), std::env::var("PATH").unwrap_or_default());
        let block = block
            .replace("/opt/zookeeper/conf", &machine.directory.display().to_string())
            .replace("/opt/zookeeper", &self.directory.path.join("old").display().to_string())
            .replace("/opt/oxkeeper", &new.display().to_string())
            .replace(LISTED_MEMBERS, &addresses.join(","));

        let mut command = Command::new("timeout");
        command
            .args([BLOCK_LIMIT, "bash", "-e", "-c", &block])
            .env("ZOOCFGDIR", &machine.directory)
            .env("ENSEMBLE", addresses.join(","))
            .env("PATH", path)
            .envs(self.variables.iter().cloned())
            .env("HOSTNAME", machine.address.ip().to_string())
            .env("ZOO_LOG_DIR", machine.directory.join("logs"));
        run(command, &machine.directory, "")
    }

    /// Asserts that every member serves, and has this text in its version.
    pub fn assert_versions(&self, text: &str) {
        for srvr in self.members.iter().map(Machine::srvr) {
            let version = srvr.lines().next().unwrap_or_default();
            let is_right_server = version.contains("oxkeeper") == (text == "oxkeeper");
            assert!(version.contains(text) && is_right_server && srvr.contains("Mode: "), "{srvr}");
        }
    }
}

/// Every release gets the same script; only the class path differs.
fn install_zookeeper(bin: &Path) {
    let script = Path::new("/usr/share/zookeeper/bin/zkServer.sh");
    assert!(script.exists(), "{} is missing: run `cargo xtask prerequisites`", script.display());
    fs::create_dir_all(bin).expect("a directory");
    symlink(script, bin.join("zkServer.sh")).expect("a link");

    // Debian's zkEnv.sh is a link to the host's settings. Oxkeeper's reads those of the member, but
    // chooses no JVM.
    let ours = workspace().join("packaging/bin/zkEnv.sh");
    let settings = format!(". '{}'\nJAVA=${{JAVA_HOME:+$JAVA_HOME/bin/}}java\n", ours.display());
    fs::write(bin.join("zkEnv.sh"), settings).expect("writable");
}

fn install_oxkeeper(home: &Path) {
    let bin = home.join("bin");
    fs::create_dir_all(&bin).expect("a directory");
    fs::create_dir_all(home.join("java-home/bin")).expect("a directory");
    symlink("../../bin/oxkeeper", home.join("java-home/bin/java")).expect("a link");
    for script in ["zkServer.sh", "zkEnv.sh"] {
        symlink(workspace().join("packaging/bin").join(script), bin.join(script)).expect("a link");
    }
    symlink(oxkeeper_binary(), bin.join("oxkeeper")).expect("a link");
}
