//! Oxkeeper's tools and C library against ZooKeeper 3.9.6 with TLS or SASL.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use oxkeeper_compat_tests::clients::c_library::{
    self, Implementation, Program, Threading, output_within,
};
use oxkeeper_compat_tests::servers::ensemble::POLL;
use oxkeeper_compat_tests::servers::kdc::Kdc;
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, free_port, oxkeeper_binary,
};
use oxkeeper_compat_tests::support::paths::workspace;
use oxkeeper_testkit::TIMEOUT;

const SERVER_JAAS: &str = "Server { org.apache.zookeeper.server.auth.DigestLoginModule required \
                            user_bob=\"bobsecret\"; };";

/// Returns a file of the test stores.
fn store(name: &str) -> String {
    workspace().join("crates/security/keystore/tests/stores").join(name).display().to_string()
}

/// A server that clients reach over TLS only.
struct TlsOnlyServer {
    server: Server,
    port: u16,
    files: TemporaryDirectory,
}

impl TlsOnlyServer {
    fn start() -> TlsOnlyServer {
        let (files, port) = (TemporaryDirectory::new(), free_port());
        fs::write(files.path.join("server.conf"), SERVER_JAAS).expect("a JAAS file");
        let options = Options::default()
            .property(
                "java.security.auth.login.config",
                &files.path.join("server.conf").display().to_string(),
            )
            // Java's server has no DIGEST-MD5 in FIPS mode.
            .line("fips-mode", "false")
            .line("secureClientPort", &port.to_string())
            .line("secureClientPortAddress", "127.0.0.1")
            .line("serverCnxnFactory", "org.apache.zookeeper.server.NettyServerCnxnFactory")
            .line(
                "authProvider.sasl",
                "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
            )
            .line("ssl.keyStore.location", &store("server.pem"))
            .line("ssl.trustStore.location", &store("ca.pem"))
            .line("4lw.commands.whitelist", "*");
        let mut server = Server::prepare(Subject::Java39, &options, &files.path.join("server"));
        let lines = fs::read_to_string(server.configuration()).expect("zoo.cfg");
        let secured: String = lines
            .lines()
            .filter(|line| !line.starts_with("clientPort"))
            .map(|line| format!("{line}\n"))
            .collect();
        fs::write(server.configuration(), secured).expect("zoo.cfg");
        server.spawn();
        let secured = TlsOnlyServer { server, port, files };
        let serves = || secured.tool(&["4lw", "srvr"], &secured.tls()).1.contains("Mode:");
        assert!(POLL.holds(serves), "{}", secured.server.log_tail());
        secured
    }

    fn address(&self) -> String {
        format!("localhost:{}", self.port)
    }

    /// The properties of a client that the server knows.
    fn tls(&self) -> Vec<String> {
        vec![
            "-Dzookeeper.client.secure=true".to_owned(),
            format!("-Dzookeeper.ssl.trustStore.location={}", store("ca.pem")),
            format!("-Dzookeeper.ssl.keyStore.location={}", store("client.pem")),
        ]
    }

    /// The property that names a JAAS file with this password.
    fn jaas_property(&self, password: &str) -> String {
        let path = self.files.path.join(format!("{password}.conf"));
        let module = "org.apache.zookeeper.server.auth.DigestLoginModule";
        fs::write(
            &path,
            format!("Client {{ {module} required username=\"bob\" password=\"{password}\"; }};"),
        )
        .expect("a JAAS file");
        format!("-Djava.security.auth.login.config={}", path.display())
    }

    /// Runs `oxkeeper` with properties and this server's address as the last argument.
    fn tool(&self, arguments: &[&str], properties: &[String]) -> (i32, String) {
        run(Command::new(oxkeeper_binary()).args(arguments).args(properties).arg(self.address()))
    }

    fn cli(&self, properties: &[String], arguments: &[&str]) -> (i32, String) {
        let mut command = Command::new(oxkeeper_binary());
        run(command
            .arg("cli")
            .args(["-server", &self.address(), "-waitforconnection", "-timeout", "8000"])
            .args(properties)
            .args(arguments))
    }
}

fn run(command: &mut Command) -> (i32, String) {
    output_within(command.env_remove("CLIENT_JVMFLAGS").env_remove("JVMFLAGS"), TIMEOUT)
}

#[test]
fn cli_authenticates_with_x509_and_sasl() {
    let server = TlsOnlyServer::start();
    let (code, text) = server.cli(&server.tls(), &["whoami"]);
    assert!(
        code == 0 && text.contains("x509: CN=client,O=Acme,C=DE") && !text.contains("sasl"),
        "{text}"
    );

    let file = server.files.path.join("client.cfg");
    let properties: String =
        server.tls().iter().map(|property| format!("{}\n", &property[2..])).collect();
    fs::write(&file, properties).expect("a file");
    let configured = [
        "-client-configuration".to_owned(),
        file.display().to_string(),
        server.jaas_property("bobsecret"),
    ];
    let (code, text) = server.cli(&configured, &["whoami"]);
    assert!(
        code == 0 && text.contains("x509: CN=client,O=Acme,C=DE") && text.contains("sasl: bob"),
        "{text}"
    );

    let mut command = Command::new(oxkeeper_binary());
    command
        .args(["cli", "-server", &server.address(), "create", "/by-flags", "x"])
        .env_remove("JVMFLAGS");
    let (code, text) =
        output_within(command.env("CLIENT_JVMFLAGS", server.tls().join(" ")), TIMEOUT);
    assert!(code == 0 && text.contains("Created /by-flags"), "{text}");
}

#[test]
fn four_letter_and_status_tools_work_over_tls() {
    let server = TlsOnlyServer::start();
    let (code, text) = server.tool(&["status"], &server.tls());
    assert!(code == 0 && text.contains("standalone"), "{text}");
    let (code, text) = server.tool(&["4lw", "ruok"], &server.tls());
    assert_eq!((code, text.trim()), (0, "imok"));
    let (code, text) = server.tool(&["status"], &[]);
    assert!(code == 1 && text.contains("-Dzookeeper.client.secure=true"), "{text}");

    // As the scripts call Java.
    let port = server.port.to_string();
    let mut command = Command::new(oxkeeper_binary());
    command
        .args([
            "org.apache.zookeeper.client.FourLetterWordMain",
            "127.0.0.1",
            &port,
            "srvr",
            "true",
        ])
        .env_remove("JVMFLAGS");
    let (code, text) =
        output_within(command.env("CLIENT_JVMFLAGS", server.tls()[1..].join(" ")), TIMEOUT);
    assert!(code == 0 && text.contains("Mode: standalone"), "{text}");
}

#[test]
fn cli_reports_tls_and_sasl_errors_on_one_line_without_secrets() {
    let server = TlsOnlyServer::start();
    let tls = server.tls();
    let with = |more: &str| tls.iter().cloned().chain([more.to_owned()]).collect::<Vec<_>>();
    let old = format!("-Dzookeeper.ssl.keyStore.location={}", store("expired.p12"));
    for (properties, cause) in [
        (with(&old), "wrong password for this"),
        (
            [with(&old), vec!["-Dzookeeper.ssl.keyStore.password=changeit".to_owned()]].concat(),
            "the certificate expired",
        ),
        (
            with("-Dzookeeper.ssl.keyStore.location=/nonexistent/client.p12"),
            "/nonexistent/client.p12: there is no such file",
        ),
        (
            with("-Djava.security.auth.login.config=/nonexistent/jaas.conf"),
            "/nonexistent/jaas.conf: No such file or directory",
        ),
        (with(&server.jaas_property("guessed")), "the server rejected the credentials"),
        (tls[..2].to_vec(), "the server rejected the client certificate"),
        (tls[..1].to_vec(), "not signed by a CA in the trust store"),
    ] {
        let (code, text) = server.cli(&properties, &["ls", "/"]);
        let lines = text.lines().filter(|line| line.contains(cause)).count();
        assert!(code != 0 && lines == 1, "{cause}: {lines} lines\n{text}");
        assert!(!text.contains("changeit") && !text.contains("guessed"), "{text}");
    }
}

#[test]
fn cli_authenticates_with_kerberos() {
    let kdc = Kdc::start();
    let options = Options::default()
        .property("java.security.krb5.conf", &kdc.file("krb5.conf").display().to_string())
        .property(
            "java.security.auth.login.config",
            &kdc.jaas("Server", "zookeeper/localhost", "zookeeper.keytab").display().to_string(),
        )
        .line("authProvider.sasl", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider");
    let server = Server::start(Subject::Java39, &options);
    let cli = |arguments: &[&str], jaas: PathBuf| {
        let mut command = Command::new(oxkeeper_binary());
        command.args([
            "cli",
            "-server",
            &format!("localhost:{}", server.port),
            "-waitforconnection",
            "-timeout",
            "20000",
        ]);
        command.arg(format!("-Djava.security.auth.login.config={}", jaas.display()));
        // As in Java, the variable does not count beside the property.
        command
            .arg(format!("-Djava.security.krb5.conf={}", kdc.file("krb5.conf").display()))
            .args(arguments);
        run(command.env("KRB5_CONFIG", "/nonexistent/krb5.conf"))
    };
    for more in [&[][..], &["-Dzookeeper.sasl.client.canonicalize.hostname=false"]] {
        let (code, text) =
            cli(&[more, &["whoami"]].concat(), kdc.jaas("Client", "alice", "alice.keytab"));
        assert!(code == 0 && text.contains("sasl: alice@TEST.LOCAL"), "{text}");
    }
    // A keytab without the principal.
    let (code, text) = cli(&["whoami"], kdc.jaas("Client", "bob", "alice.keytab"));
    assert!(code != 0 && text.contains("SASL authentication failed: "), "{text}");
}

/// Compiles `secured.c` as programs are compiled for ZooKeeper's C client with OpenSSL and Cyrus
/// SASL.
fn compile(threading: Threading) -> Program {
    let [include, _] = c_library::cyrus_flags();
    let library = sasl_library();
    c_library::compile(
        "secured.c",
        threading,
        Implementation::Oxkeeper,
        &[
            "-DHAVE_OPENSSL_H",
            "-DHAVE_CYRUS_SASL_H",
            &include,
            "-Wl,--no-as-needed",
            &library.display().to_string(),
        ],
    )
}

fn sasl_library() -> PathBuf {
    let directories =
        fs::read_dir("/usr/lib").expect("readable").flatten().map(|entry| entry.path());
    let found = directories.map(|path| path.join("libsasl2.so.2")).find(|path| path.exists());
    found.expect("libsasl2-2 is missing: run `cargo xtask prerequisites`")
}

#[test]
fn c_library_authenticates_with_x509_and_sasl() {
    let server = TlsOnlyServer::start();
    let plain = Server::start(
        Subject::Java39,
        &Options::default()
            .line("fips-mode", "false")
            .property(
                "java.security.auth.login.config",
                &server.files.path.join("server.conf").display().to_string(),
            )
            .line(
                "authProvider.sasl",
                "org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
            ),
    );
    let password = |text: &str| {
        let path = server.files.path.join(format!("{text}.txt"));
        fs::write(&path, format!("{text}\n")).expect("a file");
        path.display().to_string()
    };
    for threading in Threading::BOTH {
        let program = compile(threading);
        let run_client = |arguments: &[&str]| {
            run(c_library::command_with_library(&program.path, threading, Implementation::Oxkeeper)
                .args(arguments))
        };
        let files = [store("ca.pem"), store("client.crt"), store("client.key")].join(",");
        let (code, text) = run_client(&["ssl", &server.address(), &files]);
        assert!(code == 0 && text.contains("x509:CN=client,O=Acme,C=DE"), "{threading:?}: {text}");
        let address = format!("127.0.0.1:{}", plain.port);
        let (code, text) =
            run_client(&["sasl", &address, "bob", "zk-sasl-md5", &password("bobsecret")]);
        assert!(code == 0 && text.contains("sasl:bob"), "{threading:?}: {text}");
        let (code, text) =
            run_client(&["sasl", &address, "bob", "zk-sasl-md5", &password("guessed")]);
        assert!(
            code == 2 && text.contains("state -113") && text.contains("SASL authentication failed"),
            "{threading:?}: {text}"
        );
        let missing = files.replace("client.key", "missing.key");
        let (code, text) = run_client(&["ssl", &server.address(), &missing]);
        assert!(
            code != 0 && text.contains("Failed to load client private key from "),
            "{threading:?}: {text}"
        );
    }
}
