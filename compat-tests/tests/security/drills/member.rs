//! One unprivileged server with its own TLS and Kerberos files, which belong to root.

use std::fs::{self, Permissions};
use std::net::Ipv4Addr;
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::path::{Path, PathBuf};
use std::process::Command;

use oxkeeper_compat_tests::environment::small_disk::SmallDisk;
use oxkeeper_compat_tests::servers::kdc::REALM;
use oxkeeper_compat_tests::servers::quorum_security::SASL_OPTIONS;
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject, four_letter};
use oxkeeper_compat_tests::support::released::run_ok;
use serde_json::Value;

use crate::drills::plan::{Directory, Layout};
use crate::drills::realm::LOGIN_MODULE;

pub(super) const KEY_STORE: &str = "key.pem";
pub(super) const TRUST_STORE: &str = "trust.pem";
pub(super) const CRL: &str = "crl.pem";
pub(super) const KEYTAB: &str = "zookeeper.keytab";
pub(super) const KRB5_CONF: &str = "krb5.conf";
pub(super) const DROP_INS: &str = "krb5.conf.d";
const JAAS: &str = "jaas.conf";

/// Large enough not to cause `disk-low`. The image is sparse.
const DISK_MIB: u64 = 2048;
const NOBODY: u32 = 65_534;

pub(super) struct Member {
    pub id: usize,
    pub host: Ipv4Addr,
    pub server: Server,
    log_directory: PathBuf,
    data_disk: Option<SmallDisk>,
}

impl Member {
    pub(super) fn new(
        id: usize,
        layout: Layout,
        needs_disk: bool,
        hosts: &[Ipv4Addr],
        root: &Path,
        binary: &Path,
    ) -> Self {
        let host = hosts[id - 1];
        let home = root.join(id.to_string());
        let log_directory = home.join(if layout.has_log_directory { "log" } else { "data" });
        let options =
            options(host, hosts, &home).line("dataLogDir", &log_directory.to_string_lossy());

        let mut server = Server::prepare(Subject::Oxkeeper, &options, &home);
        server.binary = Some(binary.to_owned());
        server.user = Some(NOBODY);

        let data_disk =
            needs_disk.then(|| SmallDisk::mount_image(server.data_directory(), "ext4", DISK_MIB));
        for directory in [&server.data_directory(), &log_directory, &home.join("tmp")] {
            fs::create_dir_all(directory).expect("mkdir");
            chown(directory, Some(NOBODY), Some(NOBODY)).expect("chown");
        }

        let member = Member { id, host, server, log_directory, data_disk };
        let login = format!(
            "{LOGIN_MODULE} useKeyTab=true storeKey=true keyTab={:?} principal={:?};",
            member.path(KEYTAB),
            member.principal()
        );
        let sections = ["Server", "QuorumServer", "QuorumLearner"];
        member.install(JAAS, sections.map(|name| format!("{name} {{ {login} }};\n")).concat());
        fs::write(member.path("data/myid"), id.to_string()).expect("myid");
        member
    }

    pub(super) fn principal(&self) -> String {
        format!("zookeeper/{}@{REALM}", self.host)
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.server.directory.join(name)
    }

    /// Replaces a file atomically.
    pub(super) fn install(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.path("staged"), content).expect(name);
        fs::rename(self.path("staged"), self.path(name)).expect(name);
    }

    pub(super) fn make_unreadable(&self, name: &str) {
        fs::set_permissions(self.path(name), Permissions::from_mode(0o600)).expect(name);
    }

    pub(super) fn set_writable(&self, directory: Directory, is_writable: bool) {
        let path = match directory {
            Directory::Data => self.server.data_directory(),
            Directory::Log => self.log_directory.clone(),
        };
        let mode = if is_writable { "u+w" } else { "a-w" };

        // Not recursive, which would race with the server's temporary files.
        run_ok(Command::new("chmod").arg(mode).arg(path.join("version-2")).arg(path));
    }

    pub(super) fn fail_data_disk(&self) {
        self.data_disk.as_ref().expect("a disk").abort();
    }

    pub(super) fn repair_data_disk(&mut self) {
        self.server.kill();
        self.data_disk.as_ref().expect("a disk").remount_image();
        self.server.spawn();
    }

    /// Returns the warnings and critical findings, except for `elections`, which the drill causes.
    pub(super) fn warnings(&self) -> Result<Vec<Value>, String> {
        let response = four_letter(self.server.address(), b"hlth");
        let response = response.map_err(|error| format!("server {}: {error}", self.id))?;
        let health: Value = serde_json::from_str(&response).unwrap_or_default();
        let mut findings = health["findings"].as_array().ok_or(response)?.clone();

        findings.retain(|finding| finding["severity"] != "note" && finding["kind"] != "elections");
        Ok(findings)
    }

    /// Whether one of these checks has a finding. Only `files-damaged` may be critical.
    pub(super) fn reports(&self, checks: &[&str]) -> bool {
        let mut findings =
            self.warnings().unwrap_or_else(|error| panic!("no health report: {error}"));
        findings.retain(|finding| checks.iter().any(|check| finding["kind"] == *check));

        for finding in findings.iter().filter(|finding| finding["kind"] != "files-damaged") {
            assert_eq!(finding["severity"], "warning", "server {}: {finding}", self.id);
        }
        !findings.is_empty()
    }
}

fn options(host: Ipv4Addr, hosts: &[Ipv4Addr], home: &Path) -> Options {
    let path = |name: &str| home.join(name).display().to_string();
    let mut options = Options { host: Some(host), ..Options::test_defaults() }
        .line("tickTime", "2000")
        .line("initLimit", "10")
        .line("syncLimit", "5")
        .line("clientPort", "2181")
        .line("preAllocSize", "256")
        .line("oxkeeper.reactors", "2")
        .line("sslQuorum", "true")
        .line("ssl.quorum.hostnameVerification", "true")
        .line("ssl.quorum.keyStore.location", &path(KEY_STORE))
        .line("ssl.quorum.trustStore.location", &path(TRUST_STORE))
        .line("ssl.quorum.revocationList.location", &path(CRL))
        .line("authProvider.1", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider")
        .line("quorum.auth.kerberos.servicePrincipal", "zookeeper/_HOST")
        .property("java.security.auth.login.config", &path(JAAS))
        .property("java.security.krb5.conf", &path(KRB5_CONF));

    for name in SASL_OPTIONS {
        options = options.line(name, "true");
    }
    for (id, host) in (1..).zip(hosts) {
        options = options.line(&format!("server.{id}"), &format!("{host}:2888:3888;{host}:2181"));
    }
    // Kerberos would otherwise share one replay cache among all servers of this user.
    options.environment.push(("KRB5RCACHEDIR".to_owned(), path("tmp")));
    options
}
