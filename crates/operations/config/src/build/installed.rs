//! Keeps a server without a configuration from taking the place of a stopped ensemble member.
//!
//! Operators type `oxkeeper` to see its usage. That starts an empty standalone server on port 2181,
//! which the ensemble's clients would take for the member on this host.

use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use oxkeeper_zab::{Member, Sid};

use super::{Loader, PartialConfig, PortSource};
use crate::{Failure, rows};

/// The client port of a server without a configuration.
const DEFAULT_PORT: u16 = 2181;
/// Where a distribution package keeps its zoo.cfg.
const PACKAGE_ZOO_CFG: &str = "/etc/zookeeper/conf/zoo.cfg";
/// The directories in which a package or `cargo xtask install` puts the systemd unit.
const UNIT_DIRECTORIES: [&str; 3] =
    ["/lib/systemd/system", "/usr/lib/systemd/system", "/usr/local/lib/systemd/system"];

/// Checks that a server without a configuration may start on this host.
///
/// # Errors
/// Exit code 2 if an installed zoo.cfg makes this host an ensemble member on the same port.
pub fn check_no_installed_member() -> Result<(), Failure> {
    // Look for a tarball around both the path by which the binary was invoked and its real path.
    // They differ if the binary was started through a symlink, and either of them may be the one
    // inside the tarball.
    let binaries = [oxkeeper_kernel::exec::invocation_path(), std::env::current_exe().ok()];
    let mut installations = Vec::new();
    for binary in binaries.iter().flatten() {
        installations.extend(Installation::tarball(binary));
    }
    installations.push(Installation::package());

    match installations.iter().find(|it| is_member_on_default_port(&it.zoo_cfg)) {
        Some(installation) => Err(installation.refusal()),
        None => Ok(()),
    }
}

/// A tarball or package installation that may exist on this host.
struct Installation {
    zoo_cfg: PathBuf,
    /// The script or service that starts the server with its flags and its user, if there is one.
    start_command: Option<String>,
}

impl Installation {
    /// Returns the installation that would exist if `binary` were in the `bin` directory of a
    /// tarball. zoo.cfg is located as the tarball's `zkEnv.sh` does it, and need not exist.
    fn tarball(binary: &Path) -> Option<Self> {
        let bin = std::path::absolute(binary).ok()?.parent()?.canonicalize().ok()?;
        let home = bin.parent()?;
        let directory = if home.join("conf").exists() { "conf" } else { "etc/zookeeper" };
        let script = bin.join("zkServer.sh");
        Some(Self {
            zoo_cfg: home.join(directory).join("zoo.cfg"),
            start_command: script.exists().then(|| format!("{} start", script.display())),
        })
    }

    /// Returns the installation that a distribution package would have made. Its zoo.cfg need not
    /// exist.
    fn package() -> Self {
        let has_unit = |directory: &&str| Path::new(directory).join("oxkeeper.service").exists();
        let has_systemd = Path::new("/run/systemd/system").exists();
        let script = "/usr/share/zookeeper/bin/zkServer.sh";
        let start_command = if has_systemd && UNIT_DIRECTORIES.iter().any(has_unit) {
            Some("systemctl start oxkeeper".to_owned())
        } else {
            Path::new(script).exists().then(|| format!("{script} start"))
        };
        Self { zoo_cfg: PACKAGE_ZOO_CFG.into(), start_command }
    }

    /// Returns the error that tells the operator how to start the installed member instead.
    fn refusal(&self) -> Failure {
        let file = self.zoo_cfg.display();
        let mut start = format!("oxkeeper {file}");
        if let Some(command) = &self.start_command {
            start = format!("{command} (in the foreground: {start})");
        }

        let message = format!(
            "Refusing to start without a configuration: {file} makes this host an ensemble member \
             on port {DEFAULT_PORT}, so its clients would reach an empty standalone server.\n\
             To start the member: {start}\n\
             To start a separate server on another port: oxkeeper PORT DATADIR\n\
             To list the commands: oxkeeper --help"
        );
        Failure::invalid(message)
    }
}

/// Whether this zoo.cfg makes the host an ensemble member with a client port of [`DEFAULT_PORT`].
///
/// Errors that concern neither the client port nor `dataDir` are ignored, because they may be the
/// reason why the member is stopped. If zoo.cfg describes an ensemble but the port cannot be
/// determined, because a file that it names is unreadable, the result is true.
fn is_member_on_default_port(zoo_cfg: &Path) -> bool {
    let Some(config) = PartialConfig::read(zoo_cfg).ok().filter(|it| it.is_member) else {
        return false;
    };

    // `PartialConfig` has only this server's own ports. The checks below also need the list of
    // members and further options, so the file is parsed a second time. `members` is `None` if the
    // dynamic file is unreadable or a `server.N` line is invalid.
    let mut loader = Loader { file: zoo_cfg.to_owned(), ..Loader::default() };
    let has_all_files = loader.add_file(zoo_cfg, None).is_ok();
    loader.read_values();
    let parsed_members = loader.read_members();
    let members = if has_all_files { parsed_members } else { None };

    // `is_member` is true for any zoo.cfg with a `dynamicConfigFile`. But if that file lists only
    // one server, the server runs standalone, unless `oxkeeper.autoReconfig` is set.
    let is_standalone = members.as_ref().is_some_and(|members| !loader.is_distributed(members));
    if is_standalone && !loader.get(rows::AUTO_RECONFIG) {
        return false;
    }

    // Hadoop's cluster managers also install zoo.cfg on hosts that run only clients. Such a host
    // has no `myid`, and is not a member.
    let may_have_my_id =
        config.my_id.is_some() || config.data_dir.as_deref().is_some_and(may_have_unreadable_my_id);
    if !may_have_my_id {
        return false;
    }

    let port = config.client_port.as_ref().map(|it| it.port);
    let has_default_port = port == Some(DEFAULT_PORT)
        || loader.get(rows::SECURE_CLIENT_PORT) == Some(DEFAULT_PORT.into());
    // The members are unknown. If no plaintext or TLS port is known either, the default port may be
    // in the unreadable list, so assume that it is.
    let Some(members) = members else { return has_default_port || port.is_none() };
    // `myid` may exist but cannot be read, so any `server.N` line may be this server's. Unless an
    // option gives the port, it is enough that one of the lines has the default port.
    let Some(my_id) = config.my_id else {
        let is_default_port_listed = || members.members.values().any(lists_default_port);
        return has_default_port || (port.is_none() && is_default_port_listed());
    };
    match members.members.get(&Sid(my_id)) {
        // The port was read from the dynamic configuration, possibly from its copy in the data
        // directory. That copy can be newer than `members`, so the ports in `members` are not
        // checked.
        _ if config.client_port.is_some_and(|it| it.source == PortSource::DynamicLine) => {
            has_default_port
        }
        Some(own_line) => has_default_port || lists_default_port(own_line),
        // The list has no line for this server's id, so the server is not a member.
        None => false,
    }
}

/// Whether a `server.N` line has [`DEFAULT_PORT`] as its plaintext or TLS client port.
fn lists_default_port(member: &Member) -> bool {
    member.client.iter().chain(&member.secure_client).any(|address| address.port == DEFAULT_PORT)
}

/// Whether the installed server might find a `myid` although this process found none. That server
/// may run as a user who is permitted to read the file. It may also run in another working
/// directory, where a relative `dataDir` means something else.
fn may_have_unreadable_my_id(data_dir: &Path) -> bool {
    let error = File::open(data_dir.join("myid")).err();
    data_dir.is_relative() || error.is_some_and(|error| error.kind() == ErrorKind::PermissionDenied)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    const PLAIN: &str = "server.1=a:2888:3888\nserver.2=b:2888:3888\nserver.3=c:2888:3888";
    const WITH_PORTS: &str = "server.1=a:2888:3888;2181\nserver.2=a:2889:3889;a:2182";
    const DYNAMIC: &str = "dynamicConfigFile=HOME/dynamic";

    /// `HOME` stands for the directory of the files. An empty text means that there is no file.
    fn is_member(lines: &[&str], my_id: &str, dynamic: &str) -> bool {
        let home = tempfile::tempdir().unwrap();
        let zoo_cfg = format!("dataDir=HOME\n{}", lines.join("\n"));
        let zoo_cfg = zoo_cfg.replace("HOME", home.path().to_str().unwrap());
        for (name, text) in [("zoo.cfg", &*zoo_cfg), ("myid", my_id), ("dynamic", dynamic)] {
            if !text.is_empty() {
                fs::write(home.path().join(name), text).unwrap();
            }
        }
        is_member_on_default_port(&home.path().join("zoo.cfg"))
    }

    #[test]
    fn member_is_found_wherever_its_port_is_set() {
        assert!(is_member(&["clientPort=2181", PLAIN], "1", ""));
        assert!(is_member(&["clientPort=2182", "secureClientPort=2181", PLAIN], "1", ""));
        assert!(is_member(&[WITH_PORTS], "1", ""));
        assert!(is_member(&[DYNAMIC], "1", WITH_PORTS));
        assert!(is_member(&[DYNAMIC, "clientPort=2181"], "3", PLAIN));
        assert!(is_member(&["standaloneEnabled=false", "server.1=a:1:2;2181"], "1", ""));
    }

    #[test]
    fn member_is_found_despite_errors_and_missing_files() {
        assert!(is_member(&["clientPort=2181", "tickTime=fast", PLAIN], "1", ""));
        assert!(is_member(&["clientPort=2181", PLAIN, "server.4=d"], "1", ""));
        assert!(is_member(&[DYNAMIC], "1", ""));
        assert!(is_member(&["dataDir=elsewhere", WITH_PORTS], "", ""));
    }

    #[test]
    fn standalone_server_is_no_member() {
        assert!(!is_member(&["clientPort=2181"], "1", ""));
        assert!(!is_member(&["clientPort=2181", "server.1=a:2888:3888"], "1", ""));
        assert!(!is_member(&[DYNAMIC], "1", "server.1=a:2888:3888;2181"));
        assert!(!is_member_on_default_port(Path::new("/nonexistent/zoo.cfg")));
    }

    #[test]
    fn member_on_another_port_does_not_count() {
        assert!(!is_member(&["clientPort=2182", PLAIN], "1", ""));
        assert!(!is_member(&[WITH_PORTS], "2", ""));
        assert!(!is_member(&[DYNAMIC], "2", WITH_PORTS));
        assert!(!is_member(&[DYNAMIC, "clientPort=2182"], "1", ""));
    }

    #[test]
    fn host_without_a_listed_id_is_no_member() {
        for my_id in ["", "4", "replace this text with the id"] {
            assert!(!is_member(&["clientPort=2181", PLAIN], my_id, ""), "{my_id}");
        }
    }
}
