//! Clients over TLS and SASL, as their users configure them, on Java 3.9.6 and ours.

mod client_libraries;

use std::fs;
use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};
use std::process::Stdio;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::connection::ConnectRequest;
use oxkeeper_compat_tests::clients::http::get;
use oxkeeper_compat_tests::clients::wire::{Reader, Request, Truncated, acl, op, request};
use oxkeeper_compat_tests::comparisons::script_runner::{ScriptRunner, differences};
use oxkeeper_compat_tests::servers::client_security::{
    JAAS, SecureServer, Tunnel, authenticate_with_sasl, identities, output, sasl_request,
    send_and_read_to_end, with_sasl_users,
};
use oxkeeper_compat_tests::servers::kdc::{Kdc, REALM};
use oxkeeper_compat_tests::servers::subject::tls::{key_store_path, with_tls};
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, class_path, four_letter, free_port,
};
use oxkeeper_compat_tests::servers::tools::short_lived_java;
use oxkeeper_compat_tests::support::paths::workspace;
use oxkeeper_testkit::{ChildGuard, TIMEOUT, wait_for_ok};

const BOTH: [Subject; 2] = [Subject::Java39, Subject::Oxkeeper];

/// The answer to a four-letter command. A Java server takes its time for the first TLS handshake.
fn send_command(address: SocketAddr, command: &str) -> String {
    String::from_utf8_lossy(&send_and_read_to_end(address, command.as_bytes(), TIMEOUT))
        .into_owned()
}

/// Compares what a script sees on both servers.
fn compare_on_both_servers(run: impl Fn(Subject) -> Vec<String>) -> Vec<String> {
    let [reference, oxkeeper_result] = BOTH.map(run);
    let found = differences(&reference, &oxkeeper_result);
    assert!(found.is_empty(), "{}", found.concat());
    oxkeeper_result
}

#[test]
fn client_certificate_gives_an_x509_identity_for_acls() {
    let transcript = compare_on_both_servers(|subject| {
        let secure = SecureServer::start(subject, |options| {
            options
                .property("zookeeper.X509AuthenticationProvider.superUser", "CN=node,O=Acme,C=DE")
        });
        let tunnel = Tunnel::with_certificate(secure.tls_port);
        assert_eq!(send_command(tunnel.address, "ruok"), "imok", "{subject}");
        let mut client = ScriptRunner::begin(tunnel.address);
        client.connect("known");
        client.call("known", &request::without_body(op::WHO_AM_I));
        client.call(
            "known",
            &request::create_acl("/own", &[acl(31, "x509", "CN=client,O=Acme,C=DE")]),
        );
        client.call("known", &request::create_acl("/auth", &[acl(31, "auth", "")]));
        client.call("known", &request::path(op::ACL, "/auth"));
        for id in ["cn=a", "CN=a, O=b", "EMAILADDRESS=a@b", "a", "CN"] {
            client.call("known", &request::create_acl("/other", &[acl(31, "x509", id)]));
            client.call("known", &request::delete("/other", -1));
        }
        client.call("known", &request::read(op::DATA, "/own", false));
        client.finish();
        // A client of the plain port has no certificate.
        let mut stranger = ScriptRunner::begin(secure.server.address());
        stranger.connect("stranger");
        stranger.call("stranger", &request::without_body(op::WHO_AM_I));
        stranger.call("stranger", &request::read(op::DATA, "/own", false));
        stranger.finish();
        [client.transcript, stranger.transcript].concat()
    });
    assert!(
        transcript.iter().any(|line| line.contains("CN=client,O=Acme,C=DE")),
        "{transcript:#?}"
    );
}

fn send_commands_over_tls(_case: &str, subject: Subject) {
    let secure = SecureServer::start(subject, |options| {
        options.line("ssl.enabledProtocols", "TLSv1.3,TLSv1.2")
    });
    for version in ["-tls1_3", "-tls1_2"] {
        let tunnel = Tunnel::to(
            secure.tls_port,
            &[
                "-cert",
                &key_store_path("client.crt"),
                "-key",
                &key_store_path("client.key"),
                version,
            ],
        );
        assert_eq!(send_command(tunnel.address, "ruok"), "imok", "{subject} {version}");
        let conf = send_command(tunnel.address, "conf");
        assert!(
            conf.contains(&format!("secureClientPort={}\n", secure.tls_port)),
            "{subject}: {conf}"
        );
    }
}

cases!(
    four_letter_commands_work_over_tls_1_2_and_1_3,
    send_commands_over_tls,
    [java39(Subject::Java39), oxkeeper(Subject::Oxkeeper),]
);

fn client_auth_setting_is_enforced(
    _case: &str,
    subject: Subject,
    client_auth: &str,
    serves_anonymous: bool,
) {
    let secure =
        SecureServer::start(subject, |options| options.line("ssl.clientAuth", client_auth));
    let anonymous = Tunnel::to(secure.tls_port, &[]);
    let response = send_and_read_to_end(anonymous.address, b"ruok", TIMEOUT);
    assert_eq!(response == b"imok", serves_anonymous, "{subject} {client_auth}: {response:?}");
    // Its certificate is of no CA that the server knows.
    let stranger = Tunnel::to(
        secure.tls_port,
        &["-cert", &key_store_path("first-version.pem"), "-key", &key_store_path("client.key")],
    );
    let response = send_and_read_to_end(stranger.address, b"ruok", TIMEOUT);
    assert_eq!(response == b"imok", client_auth == "none", "{subject} {client_auth}: {response:?}");
    assert!(
        send_and_read_to_end(
            ([127, 0, 0, 1], secure.tls_port).into(),
            &ConnectRequest::default().frame(),
            TIMEOUT
        )
        .is_empty()
    );
    assert!(
        four_letter(secure.server.address(), b"srvr")
            .expect("an answer")
            .contains("Mode: standalone")
    );
    if client_auth == "need" {
        // Tools look for this message.
        secure.server.wait_for_log("Unsuccessful handshake with session 0x0");
    }
}

cases!(
    client_auth_setting_is_enforced,
    client_auth_setting_is_enforced,
    [
        java39_need(Subject::Java39, "need", false),
        java39_want(Subject::Java39, "want", true),
        java39_none(Subject::Java39, "none", true),
        oxkeeper_need(Subject::Oxkeeper, "need", false),
        oxkeeper_want(Subject::Oxkeeper, "want", true),
        oxkeeper_none(Subject::Oxkeeper, "none", true),
    ]
);

fn unified_port_accepts_plaintext_and_tls(_case: &str, subject: Subject) {
    let secure =
        SecureServer::start(subject, |options| options.line("client.portUnification", "true"));
    let port = secure.server.port;
    let tunnel = Tunnel::with_certificate(port);
    assert_eq!(send_command(tunnel.address, "ruok"), "imok", "{subject}");
    for address in [secure.server.address(), tunnel.address] {
        let mut client = ScriptRunner::begin(address);
        client.connect("a");
        let reply = client.call("a", &request::without_body(op::WHO_AM_I)).expect("a reply");
        let is_known = String::from_utf8_lossy(&reply.frame).contains("CN=client");
        assert_eq!(is_known, address == tunnel.address, "{subject}");
        client.finish();
    }
}

cases!(
    unified_port_accepts_plaintext_and_tls,
    unified_port_accepts_plaintext_and_tls,
    [java39(Subject::Java39), oxkeeper(Subject::Oxkeeper),]
);

fn start_requiring_authentication(subject: Subject) -> SecureServer {
    SecureServer::start(subject, |options| {
        options
            .property("zookeeper.superUser", "super")
            .line("enforce.auth.enabled", "true")
            .line("enforce.auth.schemes", "sasl,x509")
    })
}

#[test]
fn zkcli_authenticates_with_digest_md5_over_tls() {
    compare_on_both_servers(|subject| {
        let secure = start_requiring_authentication(subject);
        let mut observations = Vec::new();
        let mut note = |text: String, parts: &[&str]| {
            let found: Vec<&str> =
                parts.iter().copied().filter(|part| text.contains(part)).collect();
            assert!(!found.is_empty(), "{subject}: {text}\n{}", secure.server.log_tail());
            observations.push(format!("{found:?}"));
        };
        let [bob, wrong, admin] =
            [("bob", "bobsecret"), ("bob", "guess"), ("super", "adminsecret")];
        note(secure.zkcli(Some(bob), &["whoami"]), &["sasl: bob", "x509: CN=client,O=Acme,C=DE"]);
        note(
            secure.zkcli(Some(bob), &["create", "/bob", "secret", "sasl:bob:cdrwa"]),
            &["Created /bob"],
        );
        note(secure.zkcli(None, &["get", "/bob"]), &["Insufficient permission"]);
        note(secure.zkcli(Some(admin), &["get", "/bob"]), &["secret"]);
        note(secure.zkcli(Some(wrong), &["get", "/bob"]), &["SASL authentication failed"]);
        observations
    });
}

#[test]
fn kazoo_authenticates_with_digest_md5_over_tls() {
    let transcript = compare_on_both_servers(|subject| {
        let secure = start_requiring_authentication(subject);
        let mut observations = Vec::new();
        let tls = [("ca", "ca.pem"), ("cert", "client.crt"), ("key", "client.key")]
            .map(|(name, file)| format!("{name}={}", key_store_path(file)));
        let auth_options = |password: &str| {
            [
                "mechanism=DIGEST-MD5".to_owned(),
                "username=bob".to_owned(),
                format!("password={password}"),
            ]
        };
        for (port, node, options) in [
            (secure.tls_port, "/python-both", [&tls[..], &auth_options("bobsecret")].concat()),
            (secure.tls_port, "/python-tls", tls.to_vec()),
            (secure.server.port, "/python-sasl", auth_options("bobsecret").to_vec()),
            (secure.server.port, "/python-wrong", auth_options("guess").to_vec()),
        ] {
            let kazoo_output = secure.kazoo(port, node, &options);
            // Two threads of kazoo report an authentication failure, in any order.
            let is_refused = ["SessionClosedRequireSaslError", "authentication failed"]
                .iter()
                .any(|text| kazoo_output.contains(text));
            observations.push(format!(
                "{node} {}",
                if is_refused { "authentication failed" } else { &kazoo_output }
            ));
        }
        observations
    });
    let expected = [
        "/python-both read 100000 0",
        "/python-tls read 100000 0",
        "/python-sasl read 100000 0",
        "/python-wrong authentication failed",
    ];
    for expected in expected {
        assert!(
            transcript.iter().any(|line| line.starts_with(expected)),
            "{expected}: {transcript:#?}"
        );
    }
}

/// Identities belong to a connection: a session that moves to another one leaves them behind.
/// `whoAmI` and the audit log show them by the same ids.
#[test]
fn resumed_session_does_not_inherit_connection_identities() {
    let observations = compare_on_both_servers(|subject| {
        let logback = workspace().join("compat-tests/java/logback-audit.xml").display().to_string();
        let mut secure = SecureServer::start(subject, |options| {
            options.line("audit.enable", "true").property("logback.configurationFile", &logback)
        });
        let tunnel = Tunnel::with_certificate(secure.tls_port);
        let mut first = Client::connect(tunnel.address);
        let mut observations = vec![identities(&mut first.connection)];
        authenticate_with_sasl(&mut first.connection, "bob", "bobsecret");
        observations.push(identities(&mut first.connection));
        first.call_ok(&request::create_acl("/bob", &[acl(31, "sasl", "bob")]));
        let mut second = Client::resume(secure.server.address(), &first.session);
        assert_eq!(second.session.id, first.session.id, "{subject}");
        observations.push(identities(&mut second.connection));
        observations.push(second.call(&request::read(op::DATA, "/bob", false)).error.to_string());
        drop((first, second));
        let _ = secure.server.terminate();
        let log = fs::read_to_string(secure.server.log_path()).expect("a log");
        let line = log
            .lines()
            .find(|line| line.contains("Slf4jAuditLogger") && line.contains("/bob"))
            .expect("an audit line");
        observations.push(
            line.split('\t').find(|field| field.starts_with("user=")).unwrap_or(line).to_owned(),
        );
        observations
    });
    assert!(
        observations[0].contains("x509:CN=client,O=Acme,C=DE") && !observations[0].contains("sasl"),
        "{observations:?}"
    );
    assert!(
        observations[1].contains("x509:CN=client,O=Acme,C=DE")
            && observations[1].contains("sasl:bob"),
        "{observations:?}"
    );
    assert_eq!(observations[2], "ip:127.0.0.1");
    assert_eq!(observations[3], "-102", "others may not read it");
    assert!(observations[4].contains("bob"), "{observations:?}");
}

/// What a reply says: its error, and the length of its token. A token may be null, and must not be
/// left out.
type SaslReply = (i32, Result<Option<usize>, Truncated>);

/// Sends requests on one connection. Returns the replies; `None` where the server has closed.
fn call_each(server: &Server, requests: &[Request]) -> Vec<Option<SaslReply>> {
    let mut client = Client::connect(server.address());
    let call = |request| {
        let reply = client.try_call(request).ok()?;
        Some((
            reply.error,
            Reader::new(reply.body()).buffer().map(|sasl_request| sasl_request.map(<[u8]>::len)),
        ))
    };
    requests.iter().map(call).collect()
}

fn failed_sasl_auth_is_handled_as_in_java(_case: &str, lines: &[(&str, &str)]) {
    let digest = |user: &str| {
        format!(
            "username=\"{user}\",realm=\"zk-sasl-md5\",nonce=\"x\",cnonce=\"y\",response=00,\
             digest-uri=\"zookeeper/zk-sasl-md5\""
        )
    };
    let (empty, bad, read) = (
        sasl_request(Some(b"")),
        sasl_request(Some(digest("bob").as_bytes())),
        request::read(op::DATA, "/zookeeper", false),
    );
    let [reference, oxkeeper_result] = BOTH.map(|subject| {
        let files = TemporaryDirectory::new();
        let jaas = files.path.join("server.jaas");
        fs::write(&jaas, JAAS).expect("a JAAS file");
        let options = lines.iter().fold(
            with_sasl_users(subject, Options::test_defaults(), &jaas),
            |options, (key, value)| options.line(key, value),
        );
        let server = Server::start(subject, &options);
        [
            call_each(&server, &[empty.clone(), bad.clone(), read.clone()]),
            call_each(&server, &[empty.clone(), read.clone(), bad.clone(), empty.clone()]),
            call_each(&server, &[read.clone(), read.clone()]),
        ]
    });
    assert_eq!(reference, oxkeeper_result);
    let refusals = oxkeeper_result
        .iter()
        .flatten()
        .flatten()
        .filter(|(error, sasl_request)| *error == -115 && *sasl_request == Ok(None))
        .count();
    assert!(
        refusals > 0 || !lines.is_empty(),
        "a refused login gets a null token: {oxkeeper_result:?}"
    );
}

cases!(
    failed_sasl_auth_is_handled_as_in_java,
    failed_sasl_auth_is_handled_as_in_java,
    [
        by_default(&[]),
        failed_clients_allowed(&[("allowSaslFailedClients", "true")]),
        sasl_required(&[("sessionRequireClientSASLAuth", "true")]),
        failed_clients_allowed_but_sasl_required(&[
            ("allowSaslFailedClients", "true"),
            ("sessionRequireClientSASLAuth", "true")
        ],),
    ]
);

fn java_client_authenticates_with_kerberos(_case: &str, lines: &[(&str, &str)], expected: String) {
    let kdc = Kdc::start();
    let server_jaas = kdc.jaas("Server", "zookeeper/localhost", "zookeeper.keytab");
    let client_jaas = kdc.jaas("Client", "alice", "alice.keytab");
    let krb5 = kdc.file("krb5.conf").display().to_string();
    for subject in BOTH {
        let options = with_sasl_users(subject, Options::test_defaults(), &server_jaas)
            .property("java.security.krb5.conf", &krb5);
        let server = Server::start(
            subject,
            &lines.iter().fold(options, |options, (key, value)| options.line(key, value)),
        );
        let mut java = short_lived_java(Subject::Java39);
        java.arg("-Xmx128m");
        java.arg(format!("-Djava.security.krb5.conf={krb5}"))
            .arg(format!("-Djava.security.auth.login.config={}", client_jaas.display()));
        java.arg("-cp")
            .arg(class_path(Subject::Java39))
            .args(["org.apache.zookeeper.ZooKeeperMain", "-server"]);
        let text = output(java.arg(format!("localhost:{}", server.port)).arg("whoami"));
        assert!(
            text.lines().any(|line| line.trim() == expected),
            "{subject}: {text}\n{}",
            server.log_tail()
        );
    }
}

cases!(
    java_client_authenticates_with_kerberos,
    java_client_authenticates_with_kerberos,
    [
        keeping_the_realm(&[], format!("sasl: alice@{REALM}")),
        removing_the_realm(
            &[("kerberos.removeRealmFromPrincipal", "true")],
            "sasl: alice".to_owned()
        ),
    ]
);

/// A client counts from the end of its handshake on, so that silent ones lock out nobody. The
/// AdminServer lists clients by their ports.
fn check_tls_connection_limit(_case: &str, subject: Subject) {
    const MAX: usize = 3;
    let admin = free_port();
    let secure = SecureServer::start(subject, |options| {
        let options =
            options.line("maxClientCnxns", &MAX.to_string()).line("admin.enableServer", "true");
        options
            .line("admin.serverAddress", "127.0.0.1")
            .line("admin.serverPort", &admin.to_string())
    });
    let connect = Client::try_connect;
    let silent: Vec<_> = (0..2 * MAX)
        .map(|_| TcpStream::connect(("127.0.0.1", secure.tls_port)).expect("the port is open"))
        .collect();
    let tunnel = Tunnel::with_certificate(secure.tls_port);
    let served: Vec<_> = (0..MAX).filter_map(|_| connect(tunnel.address)).collect();
    assert_eq!(served.len(), MAX, "{subject}: {}", secure.server.log_tail());
    assert!(connect(tunnel.address).is_none(), "{subject} serves more than {MAX}");
    let _plain = connect(secure.server.address()).expect("the other port has a limit of its own");
    let response = get(admin, "/commands/connections").expect("an answer");
    let lists: serde_json::Value = serde_json::from_slice(&response.body).expect("JSON");
    let sessions = |key: &str| {
        let list = lists[key].as_array().expect("a list");
        list.iter().filter(|connection| connection["session_id"].as_i64() != Some(0)).count()
    };
    assert_eq!(
        (sessions("secure_connections"), sessions("connections")),
        (MAX, 1),
        "{subject}: {lists}"
    );
    drop(silent);
}

cases!(
    connections_over_tls_are_counted_after_their_handshakes,
    check_tls_connection_limit,
    [java39(Subject::Java39), oxkeeper(Subject::Oxkeeper),]
);

#[test]
fn stalled_tls_handshakes_do_not_block_other_clients() {
    let secure = SecureServer::start(Subject::Oxkeeper, |options| {
        options.line("maxClientCnxns", "0").line("nio.sessionlessCnxnTimeout", "3000")
    });
    let connect = || TcpStream::connect(("127.0.0.1", secure.tls_port)).expect("the port is open");
    let silent: Vec<TcpStream> = (0..300).map(|_| connect()).collect();
    // A record that never becomes complete.
    let slow: Vec<TcpStream> = (0..300)
        .map(|_| {
            let mut stream = connect();
            stream.write_all(&[0x16, 3, 1, 0x40, 0, 1, 0, 0x3f]).expect("the server reads");
            stream
        })
        .collect();
    let tunnel = Tunnel::with_certificate(secure.tls_port);
    assert_eq!(send_command(tunnel.address, "ruok"), "imok");
    for mut stream in silent.into_iter().chain(slow) {
        stream.set_read_timeout(Some(TIMEOUT)).expect("a time limit");
        let result = std::io::Read::read_to_end(&mut stream, &mut Vec::new());
        assert!(result.is_ok_and(|_| true), "the server closes it in the end");
    }
    // The server counts each a moment after it has closed the connection.
    wait_for_ok("the count of all handshakes", || {
        let text = four_letter(secure.server.address(), b"mntr").expect("an answer");
        let is_counted = text.contains("zk_unsuccessful_handshake\t600\n")
            && text.contains("zk_outstanding_tls_handshake\t0\n");
        if is_counted { Ok(()) } else { Err(text) }
    });
}

#[test]
fn requests_are_served_across_key_updates_of_openssl() {
    let tls_port = free_port();
    let options = with_tls(Options::test_defaults(), tls_port).line("ssl.clientAuth", "none");
    let server = Server::start(Subject::Oxkeeper, &options);
    let files = TemporaryDirectory::new();

    for suite in ["AES_128_GCM_SHA256", "AES_256_GCM_SHA384", "CHACHA20_POLY1305_SHA256"] {
        let path = files.path.join(suite);
        let transcript = fs::File::create(&path).expect("a file");
        let count = |text: &str| {
            String::from_utf8_lossy(&fs::read(&path).expect("a file")).matches(text).count()
        };
        let mut openssl = ChildGuard::spawn(
            std::process::Command::new("openssl")
                .args(["s_client", "-msg", "-tls1_3", "-ciphersuites", &format!("TLS_{suite}")])
                .args(["-connect", &format!("127.0.0.1:{tls_port}")])
                .stdin(Stdio::piped())
                .stderr(transcript.try_clone().expect("a second handle"))
                .stdout(transcript),
        );
        let mut input = openssl.stdin.take().expect("a pipe");
        input.write_all(&ConnectRequest::default().frame()).expect("a pipe");

        // `k` updates the client's key, and `K` also asks the server to update its own.
        for (round, command) in ["", "K\n", "k\n", "K\n", "K\n", "k\n"].iter().enumerate() {
            input.write_all(command.as_bytes()).expect("a pipe");
            server.wait_until("the key update", || count("KEYUPDATE") == round);

            let znode = format!("/{suite}-{round}");
            input.write_all(&request::create(&znode, "").frame(round as i32 + 1)).expect("a pipe");
            server.wait_until("the response", || count(&znode) == 1);
        }
        let updates =
            |arrow| count(&format!("{arrow} TLS 1.3, Handshake [length 0005], KeyUpdate"));
        assert_eq!([">>>", "<<<"].map(updates), [5, 3], "{suite}");
    }
}

#[test]
fn certificates_are_reloaded_unless_invalid() {
    let files = TemporaryDirectory::new();
    let (current, old, new) =
        (files.path.join("current"), files.path.join("1"), files.path.join("2"));
    for (directory, key) in [(&old, "server.pem"), (&new, "keytool17.p12")] {
        fs::create_dir(directory).expect("a directory");
        fs::copy(key_store_path(key), directory.join("key.store")).expect("a copy");
    }
    // As Kubernetes does it: a link to a directory is exchanged.
    std::os::unix::fs::symlink(&old, &current).expect("a link");
    let location = current.join("key.store").display().to_string();
    let tls_port = free_port();
    let options = with_tls(Options::test_defaults(), tls_port)
        .line("ssl.keyStore.location", &location)
        .line("ssl.clientAuth", "none");
    // The first store has no password and does not mind one.
    let server =
        Server::start(Subject::Oxkeeper, &options.line("ssl.keyStore.password", "changeit"));
    let subject = || {
        let mut openssl = std::process::Command::new("openssl");
        let text = output(openssl.args(["s_client", "-connect", &format!("127.0.0.1:{tls_port}")]));
        text.lines()
            .find_map(|line| line.strip_prefix("subject="))
            .unwrap_or_else(|| panic!("no certificate:\n{text}"))
            .to_owned()
    };
    assert!(subject().contains("server"));
    let next = files.path.join("next");
    std::os::unix::fs::symlink(&new, &next).expect("a link");
    fs::rename(&next, &current).expect("an exchange");
    server.wait_until("the new certificate", || subject().contains("node"));
    fs::write(new.join("key.store"), "rubbish").expect("a file");
    server.wait_for_log("The previous certificates stay in use");
    assert!(subject().contains("node"));
}

/// Lines of zoo.cfg, system properties, the JAAS file, and a part of the expected error.
type StartupError<'a> = ([(&'a str, &'a str); 3], &'a [(&'a str, &'a str)], &'a str, &'a str);

fn assert_startup_errors(jaas: &std::path::Path, cases: &[StartupError<'_>]) {
    let mut failures = Vec::new();
    for (lines, properties, text, expected) in cases {
        fs::write(jaas, text).expect("a JAAS file");
        let options = lines
            .iter()
            .fold(Options::test_defaults(), |options, (key, value)| options.line(key, value));
        let options =
            properties.iter().fold(options, |options, (key, value)| options.property(key, value));
        let directory = TemporaryDirectory::new();
        let mut server = Server::spawn_in(Subject::Oxkeeper, &options, &directory.path);
        let status = server.wait_for_exit();
        let log = server.log_tail();
        let has_secret = log.contains("swordfish") || log.contains("bobsecret");
        if status.success() || !log.contains(expected) || has_secret {
            failures.push(format!("expected {expected:?} and no secret: {status}\n{log}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn startup_errors_state_the_cause_without_secrets() {
    let files = TemporaryDirectory::new();
    let jaas = files.path.join("server.jaas");
    let location = jaas.display().to_string();
    let auth_options = ("java.security.auth.login.config", location.as_str());
    let key = key_store_path("keytool17.p12");
    let tls = [("secureClientPort", "0"), ("ssl.clientAuth", "none")];
    assert_startup_errors(
        &jaas,
        &[
            (
                [tls[0], tls[1], ("ssl.keyStore.location", "/nonexistent/a.jks")],
                &[][..],
                "",
                "no such file",
            ),
            (
                [
                    tls[0],
                    ("ssl.keyStore.location", key.as_str()),
                    ("ssl.keyStore.password", "swordfish"),
                ],
                &[],
                "",
                "password",
            ),
            (
                [tls[0], tls[1], ("ssl.context.supplier.class", "my.Supplier")],
                &[],
                "",
                "Java classes cannot be loaded",
            ),
            ([tls[0], tls[1], ("ssl.crl", "true")], &[], "", "CRLs are not fetched"),
            (
                [("sasl.serverconfig", "Other"), ("tickTime", "500"), ("maxCnxns", "0")],
                &[auth_options],
                JAAS,
                "'Other' was found in",
            ),
            (
                [("tickTime", "500"); 3],
                &[auth_options],
                "Server { a required x='swordfish'; };",
                "'Server' was found in",
            ),
            (
                [("tickTime", "500"); 3],
                &[auth_options],
                "Server { my.Module required; };",
                "my.Module is not supported",
            ),
        ],
    );
}

#[test]
fn kerberos_startup_errors_state_the_cause() {
    let files = TemporaryDirectory::new();
    let jaas = files.path.join("server.jaas");
    let location = jaas.display().to_string();
    let auth_options = ("java.security.auth.login.config", location.as_str());
    let no_realms = ("java.security.krb5.conf", "/nonexistent/krb5.conf");
    let kerberos = "Server { com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true \
                    keyTab=\"/nonexistent/a.keytab\" \
                    principal=\"zookeeper/localhost@TEST.LOCAL\"; };";
    assert_startup_errors(
        &jaas,
        &[
            ([("tickTime", "500"); 3], &[auth_options], kerberos, "/nonexistent/a.keytab"),
            (
                [("tickTime", "500"); 3],
                &[auth_options, no_realms],
                kerberos,
                "/nonexistent/krb5.conf: there is no such file",
            ),
        ],
    );
}
