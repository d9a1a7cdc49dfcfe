//! TLS clients stay connected through a reload, unless the new configuration would refuse them.

use std::fs;
use std::io::Write as _;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::time::Duration;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::connection::ConnectRequest;
use oxkeeper_compat_tests::clients::wire::request;
use oxkeeper_compat_tests::loads::background::{BackgroundClient, Library};
use oxkeeper_compat_tests::servers::client_security::{Tunnel, identities};
use oxkeeper_compat_tests::servers::ensemble::Ensemble;
use oxkeeper_compat_tests::servers::reload::{EXIT_INVALID, Installation, reload, try_reload};
use oxkeeper_compat_tests::servers::subject::tls::{CIPHER_SUITES, key_store_path, with_tls};
use oxkeeper_compat_tests::servers::subject::{
    Server, TemporaryDirectory, free_port, oxkeeper_binary,
};
use oxkeeper_compat_tests::support::released::run_ok;
use oxkeeper_testkit::{ChildGuard, wait_until};

use crate::reload::pause::PausedReload;
use crate::reload::sessions::{connect, is_connected};
use crate::reload::{OXKEEPER, Standalone, assert_reload_preserves_state_at, configure, plan};

/// Gives each member a TLS port, and returns their addresses.
pub(super) fn add_tls_ports(ensemble: &mut Ensemble) -> Vec<SocketAddr> {
    let mut addresses = Vec::new();
    for member in &mut ensemble.members {
        let port = free_port();
        member.server.options = with_tls(member.server.options.clone(), port);
        // The test certificate names this address.
        configure(&mut member.server, &[("secureClientPortAddress", "127.0.0.1")]);
        addresses.push(([127, 0, 0, 1], port).into());
    }
    addresses
}

/// Starts a server whose TLS port has only one cipher suite.
fn start_with_suite(suite: &str, client_auth: &str) -> (Standalone, u16) {
    let port = free_port();
    let version = if suite.contains("_WITH_") { "TLSv1.2" } else { "TLSv1.3" };
    let key_store = if suite.contains("_RSA_") { "server-rsa.pem" } else { "server.pem" };
    let standalone = Standalone::start(|options| {
        with_tls(options, port)
            .line("ssl.keyStore.location", &key_store_path(key_store))
            .line("ssl.enabledProtocols", version)
            .line("ssl.ciphersuites", suite)
            .line("ssl.clientAuth", client_auth)
    });
    (standalone, port)
}

/// The clients have no certificate, because a shared identity would open their ACLs to each other.
#[test]
fn openssl_clients_keep_their_state_with_each_cipher_suite() {
    for suite in CIPHER_SUITES {
        println!("{suite}");
        let (Standalone { server, installation, .. }, port) = &start_with_suite(suite, "none");
        let tunnel = Tunnel::to(*port, &[]);
        assert_reload_preserves_state_at(server, tunnel.address, installation, None, "/tls");
    }
}

fn reload_under_java_and_go(_case: &str, suites: &[&str]) {
    for suite in suites {
        let (Standalone { server, .. }, port) = &start_with_suite(suite, "need");
        let address = ([127, 0, 0, 1], *port).into();
        let mut clients =
            [Library::Java, Library::Go].map(|it| BackgroundClient::over_tls(it, address));
        // The second reload exports connections that were imported.
        for _ in 0..2 {
            assert!(reload(server).contains(" 0 closed"), "{suite}\n{}", server.log_tail());
            for client in &mut clients {
                client.wait_for(10, "after a reload");
            }
        }

        for client in clients {
            let name = format!("{} with {suite}", client.name());
            let report = client.end();
            assert_eq!(report.violations(&name), [""; 0], "{report:?}");
            assert!(report.disconnections == 0 && report.errors.is_empty(), "{name}: {report:?}");
        }
    }
}

cases!(
    java_and_go_clients_stay_connected_with_each_cipher_suite,
    reload_under_java_and_go,
    [
        tls_1_3(&CIPHER_SUITES[..3]),
        tls_1_2_with_ecdsa(&CIPHER_SUITES[3..6]),
        #[ignore = "part of the release check"]
        tls_1_2_with_rsa(&CIPHER_SUITES[6..]),
    ]
);

/// A server with both client ports, and a client of each kind in [`Site::CLIENTS`].
struct Site {
    standalone: Standalone,
    clients: [Client; 5],
    _tunnels: [Tunnel; 4],
}

impl Site {
    /// `client` and `unified` have the same certificate, the latter on the plaintext port. `tls12`
    /// has another one, which names its address.
    const CLIENTS: [&str; 5] = ["client", "tls12", "anonymous", "unified", "plain"];
    const TLS_CLIENTS: [&str; 4] = ["client", "tls12", "anonymous", "unified"];

    /// `prepare` runs before the clients connect.
    fn start(prepare: impl FnOnce(&mut Standalone)) -> Site {
        let port = free_port();
        let mut standalone = Standalone::start(|options| {
            let options = with_tls(options, port).line("ssl.clientAuth", "want");
            options.line("client.portUnification", "true")
        });
        prepare(&mut standalone);

        let [certificate, key] = ["server.crt", "server.key"].map(key_store_path);
        let tunnels = [
            Tunnel::with_certificate(port),
            Tunnel::to(port, &["-tls1_2", "-cert", &certificate, "-key", &key]),
            Tunnel::to(port, &["-ciphersuites", "TLS_AES_128_GCM_SHA256"]),
            Tunnel::with_certificate(standalone.server.port),
        ];
        let [client, tls12, anonymous, unified] = tunnels.each_ref().map(|it| connect(it.address));
        let clients = [client, tls12, anonymous, unified, connect(standalone.server.address())];
        Site { standalone, clients, _tunnels: tunnels }
    }

    /// Checks that a reload with this result has closed exactly the `expected` clients.
    #[track_caller]
    fn assert_closed(&mut self, result: &str, expected: &[&str]) {
        let kept = self.clients.each_mut().map(is_connected);
        let names = Site::CLIENTS.into_iter().zip(kept);
        let closed: Vec<&str> = names.filter(|(_, is_kept)| !is_kept).map(|it| it.0).collect();
        assert_eq!(closed, expected, "{}", self.standalone.server.log_tail());
        assert!(result.contains(&format!(" {} closed", closed.len())), "{result}");
    }
}

fn reload_with_lines(_case: &str, lines: &[(&str, &str)], expected: &[&str]) {
    let mut site = Site::start(|_| ());
    // The change then meets connections that have been imported once.
    let result = reload(&site.standalone.server);
    site.assert_closed(&result, &[]);

    configure(&mut site.standalone.server, lines);
    let result = reload(&site.standalone.server);
    site.assert_closed(&result, expected);
}

cases!(
    a_reload_closes_the_tls_clients_that_the_new_configuration_refuses,
    reload_with_lines,
    [
        renewed_server_certificate(
            &[("ssl.keyStore.location", &key_store_path("server-rsa.pem"))],
            &[]
        ),
        trust_store_without_the_ca(
            &[("ssl.trustStore.location", &key_store_path("server.crt"))],
            &["client", "unified"]
        ),
        certificates_required(&[("ssl.clientAuth", "need")], &["anonymous"]),
        certificates_ignored(&[("ssl.clientAuth", "none")], &["client", "tls12", "unified"]),
        version_disabled(&[("ssl.enabledProtocols", "TLSv1.3")], &["tls12"]),
        suite_disabled(
            &[("ssl.ciphersuites", &[CIPHER_SUITES[0], CIPHER_SUITES[3]].join(","))],
            &["anonymous"]
        ),
        host_names_verified(
            &[("ssl.hostnameVerification", "true"), ("ssl.clientHostnameVerification", "true")],
            &["client", "unified"]
        ),
        superuser_added(
            &[("X509AuthenticationProvider.superUser", "CN=server,O=Acme,C=DE")],
            &["tls12"]
        ),
        port_unification_disabled(&[("client.portUnification", "false")], &["unified"]),
        tls_port_moved(
            &[("secureClientPort", &free_port().to_string())],
            &["client", "tls12", "anonymous"]
        ),
        limit_of_each_port_lowered(&[("maxClientCnxns", "2")], &["anonymous"]),
    ]
);

#[test]
fn tls_clients_reconnect_when_the_server_begins_to_ask_for_certificates() {
    let mut site = Site::start(|Standalone { server, .. }| {
        configure(server, &[("ssl.clientAuth", "none")]);
        reload(server);
    });
    configure(&mut site.standalone.server, &[("ssl.clientAuth", "want")]);
    let result = reload(&site.standalone.server);
    site.assert_closed(&result, &Site::TLS_CLIENTS);
}

/// Writes the server's CRL, in which the test CA revokes these certificates.
fn write_crl(server: &Server, revoked: &[&str]) -> String {
    let files = TemporaryDirectory::new();
    let settings = "[ca]\ndefault_ca=test\n[test]\ndatabase=index\ndefault_md=sha256\n";
    fs::write(files.path.join("settings"), settings).expect("writable");
    fs::write(files.path.join("index"), "").expect("writable");
    let openssl_ca = |arguments: &[&str]| {
        let [certificate, key] = ["ca.pem", "ca.key"].map(key_store_path);
        let mut openssl = Command::new("openssl");
        openssl.args(["ca", "-config", "settings", "-cert", &certificate, "-keyfile", &key]);
        run_ok(openssl.args(arguments).current_dir(&files.path));
    };

    for certificate in revoked {
        openssl_ca(&["-revoke", &key_store_path(certificate)]);
    }
    openssl_ca(&["-gencrl", "-crldays", "30", "-out", "crl"]);
    let path = server.directory.join("crl.pem");
    fs::copy(files.path.join("crl"), &path).expect("writable");
    path.display().to_string()
}

#[test]
fn a_reload_closes_revoked_clients_even_if_the_crl_changes_after_the_check() {
    let mut site = Site::start(|_| ());
    let crl = write_crl(&site.standalone.server, &[]);
    configure(&mut site.standalone.server, &[("ssl.revocationList.location", &crl)]);
    let result = reload(&site.standalone.server);
    site.assert_closed(&result, &[]);

    write_crl(&site.standalone.server, &["server.crt"]);
    let result = reload(&site.standalone.server);
    site.assert_closed(&result, &["tls12"]);

    let Standalone { server, installation, .. } = &site.standalone;
    let pause = PausedReload::begin(server, installation);
    write_crl(server, &["server.crt", "client.crt"]);
    let outcome = pause.resume();
    assert!(outcome.output.contains("2 connections kept, 2 closed"), "{outcome:?}");
    let [client, _, anonymous, unified, _] = &mut site.clients;
    assert_eq!([client, anonymous, unified].map(is_connected), [false, true, false]);
}

#[test]
fn a_changed_crl_closes_revoked_clients_without_a_reload() {
    let mut earlier = Vec::new();
    let mut site = Site::start(|Standalone { server, .. }| {
        let crl = write_crl(server, &[]);
        configure(server, &[("ssl.revocationList.location", &crl)]);
        configure(server, &[("oxkeeper.reactors", "1"), ("maxClientCnxns", "0")]);
        reload(server);
        // The reactor needs several turns to get past these.
        earlier.extend((0..150).map(|_| connect(server.address())));
    });

    write_crl(&site.standalone.server, &["client.crt"]);
    let [client, tls12, anonymous, unified, plain] = &mut site.clients;
    for revoked in [client, unified] {
        wait_until("the disconnect", || !is_connected(revoked));
    }
    assert_eq!([tls12, anonymous, plain].map(is_connected), [true; 3]);
}

/// A repeated or skipped sequence number would fail the client's decryption.
#[test]
fn tls_clients_continue_after_a_failed_exec_and_after_the_next_reload() {
    let mut site = Site::start(|_| ());
    // It passes the check, but can then not be executed again.
    let script = format!("#!/bin/bash\nchmod a-x \"$0\"\nexec {:?} \"$@\"\n", oxkeeper_binary());
    site.standalone.installation.write(script.as_bytes(), 0o755);
    let process = site.standalone.server.process_id();
    let outcome = try_reload(process);
    assert!(outcome.code == Some(EXIT_INVALID) && outcome.errors.contains("denied"), "{outcome:?}");
    assert_eq!(site.clients.each_mut().map(is_connected), [true; 5]);

    let has_handoff_state = || {
        let descriptors = fs::read_dir(format!("/proc/{process}/fd")).expect("it runs").flatten();
        let mut targets = descriptors.filter_map(|entry| fs::read_link(entry.path()).ok());
        targets.any(|target| target.to_string_lossy().starts_with("/memfd:oxkeeper-reload"))
    };
    assert!(!has_handoff_state());

    site.standalone.installation.link(&oxkeeper_binary());
    let result = reload(&site.standalone.server);
    site.assert_closed(&result, &[]);
    assert!(!has_handoff_state());
    assert!(identities(&mut site.clients[3].connection).contains("x509:CN=client,O=Acme,C=DE"));
}

#[test]
fn an_overrun_closes_only_the_tls_clients_whose_sessions_are_at_risk() {
    const SHORT_TIMEOUT_MS: u16 = 9000;
    let files = TemporaryDirectory::new();
    let mut ensemble = Ensemble::new("TLS overrun", &plan(&files.path, &[OXKEEPER; 3], &[]));
    let tunnel = Tunnel::with_certificate(add_tls_ports(&mut ensemble)[0].port());
    let installation = Installation::of(&mut ensemble.members[0].server);
    ensemble.start_with_leader(2);
    let mut long = connect(tunnel.address);
    let mut short = Client::with_session_timeout(tunnel.address, SHORT_TIMEOUT_MS.into());

    let pause = PausedReload::begin(&ensemble.members[0].server, &installation);
    long.send(&request::create("/during-the-pause", ""));
    std::thread::sleep(Duration::from_millis(u64::from(SHORT_TIMEOUT_MS) * 2 / 3));
    let outcome = pause.resume();

    assert!(outcome.code == Some(0) && outcome.output.contains(" 1 closed"), "{outcome:?}");
    assert_eq!(long.receive().error, 0);
    assert!(!is_connected(&mut short));
}

#[test]
fn a_key_update_after_a_reload_closes_the_connection_cleanly() {
    let (Standalone { server, .. }, port) = &start_with_suite(CIPHER_SUITES[0], "none");
    // `k` updates the client's key, and `K` also asks the server to update its own.
    for command in ["k", "K"] {
        let path = server.directory.join(format!("transcript-{command}"));
        let transcript = fs::File::create(&path).expect("a file");
        let wait_for = |text: &str| {
            let read = || String::from_utf8_lossy(&fs::read(&path).expect("a file")).into_owned();
            server.wait_until(text, || read().contains(text));
        };
        let mut openssl = ChildGuard::spawn(
            Command::new("openssl")
                .args(["s_client", "-msg", "-connect", &format!("127.0.0.1:{port}")])
                .stdin(Stdio::piped())
                .stderr(transcript.try_clone().expect("a second handle"))
                .stdout(transcript),
        );
        let mut input = openssl.stdin.take().expect("a pipe");
        let mut send = |bytes: &[u8]| input.write_all(bytes).expect("a pipe");

        send(&ConnectRequest::default().frame());
        send(&request::create(&format!("/before-{command}"), "").frame(1));
        wait_for("/before-");
        reload(server);
        send(&request::create(&format!("/after-{command}"), "").frame(2));
        wait_for("/after-");

        send(format!("{command}\n").as_bytes());
        wait_for("<<< TLS 1.3, Alert [length 0002], warning close_notify");
    }
}
