//! A KDC on loopback, for all tests with Kerberos. It is killed when it is dropped.

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use oxkeeper_testkit::{ChildGuard, wait_for_ok};

use crate::servers::subject::{TemporaryDirectory, free_port};

/// The realm of all principals.
pub const REALM: &str = "TEST.LOCAL";

/// A running KDC.
pub struct Kdc {
    process: ChildGuard,
    port: u16,
    directory: TemporaryDirectory,
}

impl Kdc {
    /// Makes a database with the principals `zookeeper/localhost` and `alice`, and waits until the
    /// KDC answers.
    pub fn start() -> Kdc {
        assert!(
            Path::new("/usr/sbin/krb5kdc").exists(),
            "the package krb5-kdc is missing: run `cargo xtask prerequisites`"
        );
        let directory = TemporaryDirectory::new();
        let port = free_port();
        let place = directory.path.display();
        let client = format!(
            "[libdefaults]\n default_realm={REALM}\n dns_lookup_kdc=false\n rdns=false\n \
             dns_canonicalize_hostname=false\n udp_preference_limit=1\n[realms]\n {REALM} = {{\n  \
             kdc=127.0.0.1:{port}\n }}\n[domain_realm]\n localhost={REALM}\n"
        );
        let server = format!(
            "[kdcdefaults]\n kdc_listen=127.0.0.1:{port}\n \
             kdc_tcp_listen=127.0.0.1:{port}\n[realms]\n {REALM} = {{\n  \
             database_name={place}/db\n  key_stash_file={place}/stash\n }}\n"
        );
        fs::write(directory.path.join("krb5.conf"), client).expect("krb5.conf");
        fs::write(directory.path.join("kdc.conf"), server).expect("kdc.conf");
        run(&directory.path, "kdb5_util", &["create", "-s", "-r", REALM, "-P", "master"]);
        let process = ChildGuard::spawn(&mut command(&directory.path, "krb5kdc", &["-n"]));
        let kdc = Kdc { directory, port, process };
        kdc.add_principal("zookeeper/localhost", "zookeeper.keytab");
        kdc.add_principal("alice", "alice.keytab");
        wait_for_ok("the port of the KDC", || TcpStream::connect(("127.0.0.1", port)));
        kdc
    }

    /// Adds a principal, and its keys to a keytab.
    pub fn add_principal(&self, principal: &str, keytab: &str) {
        let keytab = self.file(keytab);
        for query in [
            format!("addprinc -randkey {principal}"),
            format!("ktadd -k {} {principal}", keytab.display()),
        ] {
            run(&self.directory.path, "kadmin.local", &["-q", &query]);
        }
    }

    /// Ends the KDC. Returns its port, which stays reserved for this process.
    pub fn stop(&mut self) -> u16 {
        let _ = self.process.kill();
        let _ = self.process.wait();
        self.port
    }

    /// Returns one of its files: `krb5.conf` or a keytab.
    pub fn file(&self, name: &str) -> PathBuf {
        self.directory.path.join(name)
    }

    /// Returns a login module with the keys of a principal, as JAAS files have them.
    pub fn module(&self, principal: &str, keytab: &str) -> String {
        format!(
            "com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true \
             useTicketCache=false keyTab=\"{}\" principal=\"{principal}@{REALM}\";",
            self.file(keytab).display()
        )
    }

    /// Writes a JAAS file with one section that has the keys of a principal, and returns its path.
    pub fn jaas(&self, section: &str, principal: &str, keytab: &str) -> PathBuf {
        let path = self.file(&format!("{section}-{keytab}.conf"));
        fs::write(&path, format!("{section} {{ {} }};\n", self.module(principal, keytab)))
            .expect("a JAAS file");
        path
    }
}

/// A program of the KDC, with the configuration in this directory.
fn command(directory: &Path, program: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(Path::new("/usr/sbin").join(program));
    command.args(arguments).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command
        .env("KRB5_CONFIG", directory.join("krb5.conf"))
        .env("KRB5_KDC_PROFILE", directory.join("kdc.conf"));
    command
}

fn run(directory: &Path, program: &str, arguments: &[&str]) {
    let status = command(directory, program, arguments)
        .status()
        .unwrap_or_else(|error| panic!("{program}: {error}"));
    assert!(status.success(), "{program} {arguments:?}: {status}");
}
