//! Tests the creation of TLS contexts from zoo.cfg, and the startup errors for bad settings.

use oxkeeper_config::args::{self, Invocation};
use oxkeeper_config::{self as config, ServerConfig};
use oxkeeper_server_runtime::tls::{self, ClientAuth, Family, PortMode, Side};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(30);
const STORES: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../crates/security/keystore/tests/stores");

fn load(name: &str, lines: &str) -> ServerConfig {
    let path: PathBuf = [env!("CARGO_TARGET_TMPDIR"), name].iter().collect();
    std::fs::write(
        &path,
        format!("dataDir=/nonexistent\nclientPort=2181\n{}", lines.replace("STORES", STORES)),
    )
    .unwrap();
    match args::parse([path.display().to_string()], |_| None).unwrap() {
        Invocation::Serve(request) => config::load(&request).unwrap().config,
        other => panic!("{other:?}"),
    }
}

#[test]
fn quorum_and_metrics_options_create_separate_tls_contexts() {
    let config = load(
        "families.cfg",
        "ssl.quorum.keyStore.location=STORES/keytool.jks\nssl.quorum.keyStore.password=changeit\n\
         ssl.quorum.trustStore.location=STORES/trust.jks\nssl.quorum.trustStore.\
         password=changeit\nmetricsProvider.ssl.keyStore.location=STORES/server.pem\n",
    );
    let quorum = tls::open(tls::options(&config, Family::Quorum).unwrap(), Side::Both).unwrap();
    let metrics =
        tls::options(&config, Family::Metrics).unwrap().with_client_auth(ClientAuth::None);
    let metrics = tls::open(metrics, Side::Server).unwrap();
    assert!(quorum.not_after().is_some() && metrics.not_after().is_some());
    assert_eq!(quorum.dial(&["localhost"]).phase(), tls::Phase::Handshake);
    // The list is process-wide, so it also holds the contexts of other tests.
    let weak = Arc::downgrade(&metrics);
    let is_active = || tls::active_contexts().iter().any(|it| Arc::as_ptr(it) == weak.as_ptr());
    assert!(is_active());
    drop(metrics);
    // The reload thread keeps a context alive while it checks the files.
    let started = Instant::now();
    while is_active() {
        assert!(started.elapsed() < TIMEOUT, "a dropped context is still watched");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Java forgets about the client's host as soon as `ssl.authProvider` is set (ZOOKEEPER-4958).
#[test]
fn client_host_names_are_verified_with_any_auth_provider() {
    let stores = "secureClientPort=2281\nssl.keyStore.location=STORES/server.pem\nssl.trustStore.\
                  location=STORES/ca.pem\n";
    let checks = format!("{stores}ssl.clientHostnameVerification=true\n");
    let provider = "ssl.authProvider=mine\nauthProvider.mine=org.apache.zookeeper.server.auth.\
                    X509AuthenticationProvider\n";
    for (name, lines, expected) in [
        ("unchecked.cfg", stores.to_owned(), true),
        ("checked.cfg", checks.clone(), false),
        ("provided.cfg", format!("{checks}{provider}"), false),
    ] {
        let config = load(name, &lines);
        let server =
            tls::open(tls::options(&config, Family::Client).unwrap(), Side::Server).unwrap();
        let key = load("client.cfg", &stores.replace("server.pem", "client.pem"));
        let client = tls::open(tls::options(&key, Family::Client).unwrap(), Side::Client).unwrap();
        // The client's certificate names client.example.org.
        let (mut accepted, mut dialled) =
            (server.accept(PortMode::Tls, &["127.0.0.1"]), client.dial(&["localhost"]));
        let (mut to_server, mut to_client, mut plain) = (Vec::new(), Vec::new(), Vec::new());
        dialled.receive(&mut [], &mut plain, &mut to_server).unwrap();
        accepted.receive(&mut to_server, &mut plain, &mut to_client).unwrap();
        to_server.clear();
        dialled.receive(&mut to_client, &mut plain, &mut to_server).unwrap();
        assert_eq!(
            accepted.receive(&mut to_server, &mut plain, &mut to_client).is_ok(),
            expected,
            "{name}"
        );
    }
}

#[test]
fn unusable_key_or_trust_store_fails_startup_with_a_one_line_error() {
    let key = "ssl.keyStore.location=STORES/keytool17.p12\nssl.keyStore.password=changeit\n";
    for (name, lines, parts) in [
        ("missing.cfg", String::new(), ["ssl.keyStore.location: ", "not set"]),
        ("untrusted.cfg", key.to_owned(), ["ssl.trustStore.location: ", "not set"]),
        (
            "file.cfg",
            "ssl.keyStore.location=/nonexistent/key.jks".to_owned(),
            ["ssl.keyStore.location=/nonexistent/key.jks", "no such file"],
        ),
        ("password.cfg", key.replace("changeit", "swordfish"), ["keytool17.p12", "password"]),
        (
            "crl.cfg",
            format!("{key}ssl.enabledProtocols=SSLv3"),
            ["ssl.enabledProtocols", "TLSv1.2"],
        ),
    ] {
        let config = load(name, &lines);
        let failure = tls::options(&config, Family::Client)
            .and_then(|options| tls::open(options, Side::Server))
            .map(drop)
            .unwrap_err();
        assert_eq!(failure.exit_code, 2);
        for part in parts {
            assert!(failure.message.contains(part), "{name}: {}", failure.message);
        }
        assert!(
            !failure.message.contains('\n') && !failure.message.contains("swordfish"),
            "{}",
            failure.message
        );
        assert!(!format!("{config:?}").contains("swordfish"));
    }
}
