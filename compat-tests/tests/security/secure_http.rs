//! The AdminServer and `/metrics` over TLS, asked by curl. Java 3.9.6 has the former, too.

use std::process::Command;
use std::time::Duration;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::c_library::output_within;
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, free_port, oxkeeper_binary,
};
use oxkeeper_compat_tests::support::paths::workspace;

/// Time limit of a program.
const TIMEOUT: Duration = Duration::from_secs(60);

fn store(name: &str) -> String {
    workspace().join("crates/security/keystore/tests/stores").join(name).display().to_string()
}

/// Options of an AdminServer whose certificate is in `keytool17.p12`.
fn admin(port: u16) -> Options {
    Options::test_defaults()
        .line("admin.enableServer", "true")
        .line("admin.serverAddress", "127.0.0.1")
        .line("admin.serverPort", &port.to_string())
        .line("ssl.quorum.keyStore.location", &store("keytool17.p12"))
        .line("ssl.quorum.keyStore.password", "changeit")
        .line("ssl.quorum.trustStore.location", &store("trust17.p12"))
        .line("ssl.quorum.trustStore.password", "changeit")
}

/// The certificate in `keytool17.p12`, which signs itself, as a file for curl.
fn export_ca(files: &TemporaryDirectory) -> String {
    let path = files.path.join("node.pem").display().to_string();
    let mut command = Command::new("openssl");
    command.args([
        "pkcs12",
        "-in",
        &store("keytool17.p12"),
        "-passin",
        "pass:changeit",
        "-nokeys",
        "-out",
        &path,
    ]);
    assert_eq!(output_within(&mut command, TIMEOUT).0, 0);
    path
}

/// Asks with curl. Returns its exit code, and the head and body of the answer.
fn curl(arguments: &[&str], url: &str) -> (i32, String) {
    output_within(
        Command::new("curl")
            .args(["-s", "-S", "-i", "--noproxy", "*", "--max-time", "20"])
            .args(arguments)
            .arg(url),
        TIMEOUT,
    )
}

fn admin_server_serves_https(_case: &str, subject: Subject, option: &str) {
    let files = TemporaryDirectory::new();
    let ca = export_ca(&files);
    let trusted = ["--cacert", ca.as_str()];
    let port = free_port();
    let _server = Server::start(subject, &admin(port).line(option, "true"));
    let url = format!("localhost:{port}/commands/ruok");
    let (code, text) = curl(&trusted, &format!("https://{url}"));
    assert!(
        code == 0 && text.starts_with("HTTP/1.1 200") && text.contains("\"command\" : \"ruok\""),
        "{subject} {option}: {text}"
    );
    assert!(
        text.contains("Strict-Transport-Security: max-age=86400; includeSubDomains"),
        "{subject} {option}: {text}"
    );
    let (code, text) = curl(&[], &format!("http://{url}"));
    let is_answered = code == 0 && text.starts_with("HTTP/1.1 200");
    assert_eq!(is_answered, option == "admin.portUnification", "{subject} {option}: {text}");
    assert!(!text.contains("Strict-Transport-Security"), "{subject} {option}: {text}");
}

cases!(
    admin_server_serves_https,
    admin_server_serves_https,
    [
        java39_forced(Subject::Java39, "admin.forceHttps"),
        java39_unified_port(Subject::Java39, "admin.portUnification"),
        oxkeeper_forced(Subject::Oxkeeper, "admin.forceHttps"),
        oxkeeper_unified_port(Subject::Oxkeeper, "admin.portUnification"),
    ]
);

/// Without four-letter commands, `top` gets all figures from the AdminServer.
fn top_queries_an_https_only_admin_server(_case: &str, subject: Subject) {
    let files = TemporaryDirectory::new();
    let trusted = format!("-Dzookeeper.ssl.trustStore.location={}", export_ca(&files));
    let port = free_port();
    let server = Server::start(
        subject,
        &admin(port).line("admin.forceHttps", "true").line("4lw.commands.whitelist", "srvr"),
    );
    // A cold JVM can need longer for its first answer over TLS than `top` waits.
    for command in ["stats", "monitor"] {
        let url = format!("https://localhost:{port}/commands/{command}");
        assert_eq!(curl(&["--insecure"], &url).0, 0, "{subject}");
    }
    let top = |properties: &[&str]| {
        let mut command = Command::new(oxkeeper_binary());
        command
            .arg("cli")
            .args(properties)
            .args(["-server", &format!("localhost:{}", server.port)]);
        output_within(command.args(["top", "-b", "-a", &port.to_string()]), TIMEOUT)
    };
    let (code, text) = top(&[&trusted]);
    assert!(
        code == 0 && text.contains("standalone") && !text.contains("4lw.commands.whitelist"),
        "{subject}: {text}"
    );
    let (code, text) = top(&[]);
    assert!(
        code == 0 && text.contains("-Dzookeeper.ssl.trustStore.location=FILE"),
        "{subject}: {text}"
    );
}

cases!(
    top_queries_an_https_only_admin_server,
    top_queries_an_https_only_admin_server,
    [java39(Subject::Java39), oxkeeper(Subject::Oxkeeper),]
);

#[test]
fn admin_server_authenticates_with_client_certificates() {
    let files = TemporaryDirectory::new();
    let ca = export_ca(&files);
    let port = free_port();
    let options = admin(port)
        .line("admin.forceHttps", "true")
        .line("admin.needClientAuth", "true")
        .line("serializeLastProcessedZxid.enabled", "true")
        .line("ssl.trustStore.location", &store("trust17.p12"))
        .line("ssl.trustStore.password", "changeit");
    let _server = Server::start(Subject::Oxkeeper, &options);
    let url = |command: &str| format!("https://localhost:{port}/commands/{command}");
    let (certificate, key) = (store("client.crt"), store("client.key"));
    let trusted = ["--cacert", &ca];
    let with_certificate = [&trusted[..], &["--cert", &certificate, "--key", &key]].concat();
    assert_ne!(curl(&trusted, &url("ruok")).0, 0);
    assert!(curl(&with_certificate, &url("ruok")).1.starts_with("HTTP/1.1 200"));
    let snapshot = url("snapshot?streaming=false");
    let (_, text) = curl(&with_certificate, &snapshot);
    assert!(text.starts_with("HTTP/1.1 401"), "{text}");
    let (_, text) =
        curl(&[&with_certificate[..], &["-H", "Authorization: x509"]].concat(), &snapshot);
    assert!(text.starts_with("HTTP/1.1 200") && text.contains("last_zxid"), "{text}");
}

#[test]
fn a_certificate_can_be_the_superuser_of_the_admin_server() {
    for (superuser, status) in [("CN=client,O=Acme,C=DE", "200"), ("CN=other", "403")] {
        let port = free_port();
        let options = admin(port)
            .line("admin.forceHttps", "true")
            .line("admin.needClientAuth", "true")
            .line("ssl.trustStore.location", &store("trust17.p12"))
            .line("ssl.trustStore.password", "changeit")
            .line("X509AuthenticationProvider.superUser", superuser);
        let _server = Server::start(Subject::Oxkeeper, &options);

        let (certificate, key) = (store("client.crt"), store("client.key"));
        let tls = ["--insecure", "--cert", &certificate, "--key", &key];
        let headers = ["-H", "Authorization: x509", "-H", "X-Forwarded-For: 192.0.2.2"];
        for path in ["commands/snapshot?streaming=false", "api/node?path=/", "api/log_level"] {
            let url = format!("https://localhost:{port}/{path}");
            let (_, text) = curl(&[&tls[..], &headers].concat(), &url);
            assert!(text.starts_with(&format!("HTTP/1.1 {status}")), "{superuser}, {path}: {text}");
        }
    }
}

#[test]
fn metrics_are_served_over_tls() {
    let [plain, secured] = [free_port(), free_port()];
    let options = Options::test_defaults()
        .line(
            "metricsProvider.className",
            "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
        )
        .line("metricsProvider.httpHost", "127.0.0.1")
        .line("metricsProvider.httpsPort", &secured.to_string())
        .line("metricsProvider.ssl.keyStore.location", &store("server.pem"))
        .line("metricsProvider.ssl.trustStore.location", &store("ca.pem"));
    let (ca, certificate, key) = (store("ca.pem"), store("client.crt"), store("client.key"));
    let with_certificate = ["--cacert", &ca, "--cert", &certificate, "--key", &key];
    for (options, has_plain) in [
        (options.clone(), false),
        (options.line("metricsProvider.httpPort", &plain.to_string()), true),
    ] {
        let _server = Server::start(Subject::Oxkeeper, &options);
        let (code, text) = curl(&with_certificate, &format!("https://localhost:{secured}/metrics"));
        assert!(code == 0 && text.contains("\nznode_count "), "{text}");
        assert_ne!(
            curl(&with_certificate[..2], &format!("https://localhost:{secured}/metrics")).0,
            0
        );
        assert_eq!(curl(&[], &format!("http://localhost:{plain}/metrics")).0 == 0, has_plain);
    }
}

fn invalid_admin_tls_setting_fails_startup(_case: &str, line: &str, value: &str, parts: [&str; 2]) {
    let files = TemporaryDirectory::new();
    let options = admin(free_port())
        .line("admin.forceHttps", "true")
        .line("admin.needClientAuth", "true")
        .line(line, value);
    let mut server = Server::spawn_in(Subject::Oxkeeper, &options, &files.path);
    let status = server.wait_for_exit();
    let log = server.log_tail();
    assert_eq!(status.code(), Some(2), "{line}: {log}");
    let found = log.lines().filter(|text| parts.iter().all(|part| text.contains(part))).count();
    assert!(found == 1 && !log.contains("swordfish"), "{line}: {log}");
}

cases!(
    invalid_admin_tls_setting_fails_startup,
    invalid_admin_tls_setting_fails_startup,
    [
        wrong_password("ssl.quorum.keyStore.password", "swordfish", ["keytool17.p12", "password"]),
        missing_key_store(
            "ssl.quorum.keyStore.location",
            "/nonexistent/node.p12",
            ["/nonexistent/node.p12", "no such file"],
        ),
        client_auth_without_https(
            "admin.forceHttps",
            "false",
            ["admin.needClientAuth=true", "add admin.forceHttps=true"],
        ),
    ]
);
