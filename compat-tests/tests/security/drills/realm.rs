//! The Kerberos realm of a drill, and its client. The members use two KDCs that can hang. The
//! client uses a third one with the same database.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use oxkeeper_compat_tests::servers::kdc::{Kdc, REALM};
use oxkeeper_compat_tests::servers::subject::{free_port, oxkeeper_binary};
use oxkeeper_compat_tests::servers::tools;
use oxkeeper_compat_tests::support::released::run_ok;
use oxkeeper_testkit::launcher::{Process, Signal};
use oxkeeper_testkit::wait_for_ok;

pub(super) const LOGIN_MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule required";

pub(super) struct Realm {
    /// The members' KDCs with their ports.
    replicas: Vec<(Process, u16)>,
    primary: Kdc,
}

impl Realm {
    pub(super) fn start() -> Realm {
        let mut realm = Realm { replicas: Vec::new(), primary: Kdc::start() };
        realm.replicas = vec![realm.start_replica(), realm.start_replica()];
        realm.admin(&["modprinc", "+requires_preauth", "alice"]);

        let cache = realm.primary.file("tickets");
        let jaas =
            format!("Client {{ {LOGIN_MODULE} useTicketCache=true ticketCache={cache:?}; }};\n");
        fs::write(realm.primary.file("client.jaas"), jaas).expect("JAAS file");
        realm
    }

    /// Returns a member's `krb5.conf`.
    pub(super) fn krb5_conf(&self, drop_ins: &Path) -> String {
        let kdcs: Vec<_> =
            self.replicas.iter().map(|(_, port)| format!("kdc = 127.0.0.1:{port}")).collect();
        format!(
            "includedir {}\n[libdefaults]\ndefault_realm = {REALM}\ndns_lookup_kdc = false\n\
             rdns = false\ndns_canonicalize_hostname = false\nudp_preference_limit = 1\n\
             [realms]\n{REALM} = {{\n{}\n}}\n",
            drop_ins.display(),
            kdcs.join("\n")
        )
    }

    pub(super) fn add_principal(&self, principal: &str, ticket_lifetime: Duration) {
        let lifetime = format!("{}sec", ticket_lifetime.as_secs());
        self.admin(&[
            "addprinc",
            "-randkey",
            "-maxlife",
            &lifetime,
            "+requires_preauth",
            principal,
        ]);
    }

    /// Gives a principal a new key, and returns a keytab with only that key.
    pub(super) fn rotate_key(&self, principal: &str) -> Vec<u8> {
        self.export(&[principal])
    }

    /// Returns a keytab with a principal's current key.
    pub(super) fn keytab(&self, principal: &str) -> Vec<u8> {
        self.export(&["-norandkey", principal])
    }

    pub(super) fn hang(&self, count: usize) {
        for (process, _) in &self.replicas[..count] {
            process.pause().expect("SIGSTOP");
        }
    }

    pub(super) fn resume(&self) {
        for (process, _) in &self.replicas {
            process.signal(Signal::CONT).expect("SIGCONT");
        }
    }

    /// Replaces the client's tickets with new ones for these services.
    pub(super) fn fetch_client_tickets(&self, services: impl Iterator<Item = String>) {
        run_ok(
            self.command("kinit").arg("-kt").arg(self.primary.file("alice.keytab")).arg("alice"),
        );
        run_ok(self.command("kvno").args(services));
    }

    /// Connects as the client, and creates a znode with an ACL that requires authentication.
    pub(super) fn write_as_client(
        &self,
        server: SocketAddr,
        timeout: Duration,
    ) -> Result<(), String> {
        // To `timeout`, zero means no limit.
        let seconds = format!("{:.3}", timeout.as_secs_f64().max(0.001));
        let jaas = self.primary.file("client.jaas");

        let mut command = self.command("timeout");
        command.args(["--signal=KILL", &seconds]).arg(oxkeeper_binary()).arg("cli");
        command.arg(format!("-Djava.security.auth.login.config={}", jaas.display()));
        command.arg("-Dzookeeper.sasl.client.canonicalize.hostname=false");
        command.args([
            "-server",
            &server.to_string(),
            "create",
            "-s",
            "/client",
            "x",
            "auth::cdrwa",
        ]);

        let outcome = tools::run(command, Path::new("/"), "");
        if outcome.code == Some(0) { Ok(()) } else { Err(format!("{outcome:?}")) }
    }

    fn start_replica(&self) -> (Process, u16) {
        let port = free_port();
        let profile = self.primary.file(&format!("kdc-{port}.conf"));
        let primary = fs::read_to_string(self.primary.file("kdc.conf")).expect("kdc.conf");
        let (_, realms) = primary.split_once("[realms]").expect("a realms section");
        let text = format!(
            "[kdcdefaults]\nkdc_listen=127.0.0.1:{port}\nkdc_tcp_listen=127.0.0.1:{port}\n\
             [realms]{realms}"
        );
        fs::write(&profile, text).expect("KDC profile");

        let mut command = self.command("/usr/sbin/krb5kdc");
        command.arg("-n").env("KRB5_KDC_PROFILE", &profile);
        let process =
            Process::spawn(&mut command, &profile.with_extension("log")).expect("krb5kdc");
        wait_for_ok("the KDC's port", || TcpStream::connect(("127.0.0.1", port)));
        (process, port)
    }

    fn export(&self, arguments: &[&str]) -> Vec<u8> {
        let file = self.primary.file("exported.keytab");
        self.admin(&[&["ktadd", "-k", file.to_str().expect("UTF-8")], arguments].concat());

        let keytab = fs::read(&file).expect("keytab");
        fs::remove_file(file).expect("rm");
        keytab
    }

    fn admin(&self, arguments: &[&str]) {
        run_ok(self.command("/usr/sbin/kadmin.local").args(arguments));
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.env("KRB5_CONFIG", self.primary.file("krb5.conf"));
        command.env("KRB5_KDC_PROFILE", self.primary.file("kdc.conf"));
        command.env("KRB5CCNAME", self.primary.file("tickets"));
        command
    }
}
