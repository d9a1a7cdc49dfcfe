//! Quorum TLS and SASL: certificates, JAAS files and a KDC, all made for the test.

use std::fs;
use std::process::Command;

use crate::servers::ensemble::{Ensemble, MemberHosts, Plan};
use crate::servers::kdc::Kdc;
use crate::servers::subject::TemporaryDirectory;

/// The file of the KDC with the keys of all members.
pub const KEYTAB: &str = "members.keytab";

/// How members protect their links.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuorumSecurity {
    Tls,
    Digest,
    TlsAndDigest,
    Kerberos,
}

impl QuorumSecurity {
    pub fn has_tls(self) -> bool {
        matches!(self, Self::Tls | Self::TlsAndDigest)
    }

    /// Returns the lines of zoo.cfg that make all of it mandatory.
    pub fn lines(self) -> Vec<(&'static str, &'static str)> {
        let mut lines = Vec::new();
        if self.has_tls() {
            lines.push(("sslQuorum", "true"));
        }
        if self != Self::Tls {
            lines.extend(SASL_OPTIONS.map(|name| (name, "true")));
        }
        if self == Self::Kerberos {
            lines.push(("quorum.auth.kerberos.servicePrincipal", "zkquorum/_HOST"));
        }
        lines
    }
}

/// The options of SASL between servers, in the order in which they are switched on.
pub const SASL_OPTIONS: [&str; 3] =
    ["quorum.auth.enableSasl", "quorum.auth.learnerRequireSasl", "quorum.auth.serverRequireSasl"];

/// The files and the KDC of one ensemble.
pub struct Secrets {
    directory: TemporaryDirectory,
    kdc: Option<Kdc>,
}

fn run(command: &mut Command) {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}

impl Secrets {
    /// Prepares an ensemble whose members have everything that the setting needs. Nothing is
    /// switched on.
    pub fn prepare(name: &str, plan: Plan, security: QuorumSecurity) -> (Ensemble, Secrets) {
        let hosts = MemberHosts::loopback(plan.voters.len() + plan.observers.len());
        Secrets::prepare_at(name, plan, security, hosts)
    }

    /// As [`Secrets::prepare`], with given addresses.
    pub fn prepare_at(
        name: &str,
        plan: Plan,
        security: QuorumSecurity,
        hosts: MemberHosts,
    ) -> (Ensemble, Secrets) {
        let secrets = Secrets {
            directory: TemporaryDirectory::new(),
            kdc: (security == QuorumSecurity::Kerberos).then(Kdc::start),
        };
        let members = plan.voters.len() + plan.observers.len();
        // A JVM that has just started needs seconds for its first handshake, and more on a busy
        // machine.
        let mut plan = plan.line("fips-mode", "false").line("quorumCnxnTimeoutMs", "60000");
        for index in 0..members {
            let store = secrets.path(&format!("member{}.pem", index + 1));
            plan = plan.member_line(index, "ssl.quorum.keyStore.location", &store);
        }
        plan = plan.line("ssl.quorum.trustStore.location", &secrets.path("ca.pem"));
        if secrets.kdc.is_some() {
            plan.options =
                plan.options.property("java.security.krb5.conf", &secrets.kdc_path("krb5.conf"));
        }
        let ensemble = Ensemble::at(name, &plan, hosts);
        if security.has_tls() {
            secrets.make_ca("ca");
            for index in 0..members {
                let host = ensemble.address(index).ip().to_string();
                secrets.make_key_store(
                    "ca",
                    &format!("member{}", index + 1),
                    &subject_alt_names(&host),
                );
            }
        }
        for index in 0..members {
            let path = secrets.path(&format!("jaas{}.conf", index + 1));
            let host = ensemble.address(index).ip().to_string();
            let text = match &secrets.kdc {
                None => digest_jaas_config("mypassword"),
                Some(kdc) => {
                    kdc.add_principal(&format!("zkquorum/{host}"), KEYTAB);
                    let module = kdc.module(&format!("zkquorum/{host}"), KEYTAB);
                    format!("QuorumServer {{ {module} }};\nQuorumLearner {{ {module} }};\n")
                }
            };
            fs::write(&path, text).expect("a JAAS file");
        }
        (ensemble, secrets)
    }

    /// Sets a line of one member's zoo.cfg, from its next start on. Its JAAS file is named while
    /// SASL is enabled.
    pub fn set(&self, ensemble: &mut Ensemble, index: usize, (key, value): (&str, &str)) {
        const FILE: &str = "java.security.auth.login.config";
        let server = &mut ensemble.members[index].server;
        server.options.lines.push((key.to_owned(), value.to_owned()));
        if key == SASL_OPTIONS[0] {
            server.options.properties.retain(|(name, _)| name != FILE);
            let path = self.path(&format!("jaas{}.conf", index + 1));
            server.options.properties.extend((value == "true").then(|| (FILE.to_owned(), path)));
        }
        server.write_configuration();
    }

    /// Makes the setting mandatory for all members.
    pub fn require_security(&self, ensemble: &mut Ensemble, security: QuorumSecurity) {
        for index in ensemble.all_members() {
            for line in security.lines() {
                self.set(ensemble, index, line);
            }
        }
    }

    pub fn path(&self, name: &str) -> String {
        self.directory.path.join(name).display().to_string()
    }

    /// Returns the path of a file of the KDC.
    pub fn kdc_path(&self, name: &str) -> String {
        self.kdc.as_ref().expect("a KDC").file(name).display().to_string()
    }

    /// Makes a CA with the file `<name>.pem`.
    pub fn make_ca(&self, name: &str) {
        let key = self.path(&format!("{name}.key"));
        let certificate = self.path(&format!("{name}.pem"));
        run(openssl()
            .args([
                "req",
                "-x509",
                "-days",
                "30",
                "-nodes",
                "-newkey",
                "ec",
                "-pkeyopt",
                "ec_paramgen_curve:P-256",
            ])
            .args(["-subj", &format!("/CN={name}"), "-keyout", &key, "-out", &certificate]));
    }

    /// Makes the key store `<name>.pem`, whose certificate has these alternative names.
    pub fn make_key_store(&self, ca_name: &str, name: &str, names: &str) {
        let path = |extension: &str| self.path(&format!("{name}.{extension}"));
        run(openssl()
            .args(["req", "-new", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"])
            .args([
                "-subj",
                &format!("/CN={name}"),
                "-keyout",
                &path("key"),
                "-out",
                &path("csr"),
            ]));
        fs::write(path("ext"), format!("subjectAltName={names}\n")).expect("extensions");
        let ca = self.path(&format!("{ca_name}.pem"));
        let ca_key = self.path(&format!("{ca_name}.key"));
        run(openssl()
            .args([
                "x509",
                "-req",
                "-days",
                "30",
                "-set_serial",
                &(1000 + name.len()).to_string(),
                "-in",
                &path("csr"),
            ])
            .args(["-CA", &ca, "-CAkey", &ca_key, "-extfile", &path("ext"), "-out", &path("crt")]));
        let store =
            [fs::read(path("key")).expect("a key"), fs::read(path("crt")).expect("a certificate")]
                .concat();
        fs::write(path("pem"), store).expect("a key store");
    }

    /// Adds a principal to the KDC, and its keys to the keytab.
    pub fn add_principal(&self, principal: &str) {
        self.kdc.as_ref().expect("a KDC").add_principal(principal, KEYTAB);
    }
}

/// Returns the alternative names of a member's certificate: its address, and that from which
/// connections on loopback come.
pub fn subject_alt_names(host: &str) -> String {
    format!("IP:{host},IP:127.0.0.1")
}

/// Returns a JAAS file with a user for DIGEST-MD5.
pub fn digest_jaas_config(password: &str) -> String {
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    format!(
        "QuorumServer {{ {module} user_test=\"{password}\"; }};\nQuorumLearner {{ {module} \
         username=\"test\" password=\"{password}\"; }};\n"
    )
}

fn openssl() -> Command {
    Command::new("openssl")
}
