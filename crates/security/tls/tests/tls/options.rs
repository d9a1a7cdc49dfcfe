//! Parsing of the `ssl.*` options, with their errors and warnings.

use crate::common;

use crate::common::{STORES, options, stores};
use oxkeeper_tls::{ClientAuth, Context, Family, Reload, Side};
use std::fs;
use std::os::unix::fs::symlink;

fn open(values: &[(&str, &str)], side: Side) -> Result<Context, String> {
    let options = options(Family::Client, &stores(values)).map_err(|error| error.to_string())?;
    Context::open(options, side).map_err(|error| error.to_string())
}

#[test]
fn invalid_option_errors_include_a_remedy() {
    let key = ("ssl.keyStore.location", "server.pem");
    let trust = ("ssl.trustStore.location", "ca.pem");
    let rsa = [("ssl.keyStore.location", "keytool.jks"), ("ssl.keyStore.password", "changeit")];
    for (values, expected) in [
        (&[][..], "ssl.keyStore.location: the option is not set"),
        (&[key], "ssl.trustStore.location: the option is not set"),
        (&[key, ("ssl.clientAuth", "need")], "ssl.trustStore.location: the option is not set"),
        (&[key, ("ssl.clientAuth", "want")], "ssl.trustStore.location: the option is not set"),
        (
            &[key, trust, ("ssl.crl", "true")],
            "ssl.crl: fetching CRLs from distribution points is not supported; remove",
        ),
        (&[key, trust, ("ssl.ocsp", "TRUE")], "ssl.ocsp: OCSP is not supported; remove the option"),
        (
            &[key, trust, ("ssl.context.supplier.class", "a.B")],
            "ssl.context.supplier.class: Java classes cannot be loaded",
        ),
        (
            &[key, trust, ("ssl.keyStore.type", "x")],
            "ssl.keyStore.type: invalid value; use JKS, PKCS12 or PEM",
        ),
        (
            &[key, trust, ("ssl.clientAuth", "maybe")],
            "ssl.clientAuth: invalid value; use none, want or need",
        ),
        (&[key, trust, ("ssl.crl", "yes")], "ssl.crl: invalid value; use true or false"),
        (
            &[key, trust, ("ssl.hostnameVerification", "on")],
            "ssl.hostnameVerification: invalid value; use true or false",
        ),
        (
            &[
                key,
                trust,
                ("ssl.hostnameVerification", " false "),
                ("ssl.clientHostnameVerification", "1"),
            ],
            "ssl.clientHostnameVerification: invalid value; use true or false",
        ),
        (
            &[key, trust, ("ssl.enabledProtocols", "TLSv1.1")],
            "ssl.enabledProtocols: invalid value; use TLSv1.3 or TLSv1.2",
        ),
        (
            &[key, trust, ("ssl.ciphersuites", "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256")],
            "ssl.ciphersuites: none of these cipher suites is supported",
        ),
        (
            &[
                key,
                trust,
                ("ssl.protocol", "TLSv1.3"),
                ("ssl.ciphersuites", "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"),
            ],
            "ssl.ciphersuites: none of these cipher suites is supported with the enabled protocols",
        ),
        (
            &[
                rsa[0],
                rsa[1],
                trust,
                ("ssl.protocol", "TLSv1.2"),
                ("ssl.ciphersuites", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"),
            ],
            "ssl.ciphersuites: all enabled cipher suites require an ECDSA key, but the key store \
             has an RSA key; add TLS_ECDHE_RSA_WITH",
        ),
        (
            // A suite for TLS 1.3 does not help if only TLS 1.2 is enabled.
            &[
                key,
                trust,
                ("ssl.protocol", "TLSv1.2"),
                (
                    "ssl.ciphersuites",
                    "TLS_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
                ),
            ],
            "ssl.ciphersuites: all enabled cipher suites require an RSA key, but the key store has \
             an EC key; add TLS_ECDHE_ECDSA_WITH",
        ),
        (
            &[("ssl.keyStore.location", "nowhere.p12"), trust],
            "nowhere.p12: there is no such file; correct the path",
        ),
        (
            &[key, trust, ("ssl.keyStore.passwordPath", "/nowhere")],
            "ssl.keyStore.passwordPath=/nowhere: there is no such file",
        ),
        (
            &[
                ("ssl.keyStore.location", "keytool17.p12"),
                ("ssl.keyStore.password", "hunter2"),
                trust,
            ],
            "keytool17.p12: wrong password for this",
        ),
        (
            &[("ssl.keyStore.location", "ca.pem"), trust],
            "ca.pem: the key store has no private key with a certificate",
        ),
        (
            &[
                key,
                ("ssl.trustStore.location", "openssl-nokeys.p12"),
                ("ssl.trustStore.password", "changeit"),
            ],
            "openssl-nokeys.p12: the trust store has no trusted certificate",
        ),
    ] {
        let error = open(values, Side::Server).err().unwrap_or_else(|| panic!("{expected}"));
        assert!(
            error.contains(expected) && !error.contains("hunter2") && !error.contains('\n'),
            "{error}"
        );
    }
}

/// `metricsProvider.ssl.want.client.auth` is true by default, and most of these ports have no trust
/// store.
#[test]
fn metrics_port_needs_no_trust_store_by_default() {
    let key = stores(&[("metricsProvider.ssl.keyStore.location", "server.pem")]);
    let options = options(Family::Metrics, &key).unwrap();
    assert!(
        Context::open(options.clone().with_client_auth(ClientAuth::Want), Side::Server).is_ok()
    );
    assert!(Context::open(options.with_client_auth(ClientAuth::Need), Side::Server).is_err());
}

#[test]
fn certificates_and_keys_are_checked_at_the_start() {
    let text = |name: &str| fs::read_to_string(format!("{STORES}{name}")).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let mixed = directory.path().join("mixed.pem");
    fs::write(&mixed, text("client.crt") + &text("server.key")).unwrap();
    let with = |store: &str| {
        let key = [("ssl.keyStore.location", store), ("ssl.keyStore.password", "changeit")];
        open(&[key[0], key[1], ("ssl.clientAuth", "none")], Side::Server)
    };
    let error = with(mixed.to_str().unwrap()).err().unwrap();
    assert!(error.contains("the private key does not match the first certificate"), "{error}");
    for (store, expected) in
        [("expired.p12", "expired on 20"), ("future.p12", "is not valid before 2")]
    {
        let remarks = with(store).unwrap().remarks();
        assert!(remarks.len() == 1 && remarks[0].contains(expected), "{remarks:?}");
    }
}

#[test]
fn a_certificate_and_its_key_may_be_two_files() {
    let with = |certificate: &str, key: &str, password: &str| {
        let key = format!("{STORES}{key}");
        let values = [
            ("ssl.keyStore.location", certificate),
            ("ssl.keyStore.keyLocation", &key),
            ("ssl.keyStore.password", password),
            ("ssl.clientAuth", "none"),
        ];
        open(&values, Side::Server)
    };
    for (key, password) in [("client.key", ""), ("key-sec1.pem", ""), ("key-pbes2.pem", "changeit")]
    {
        let server = with("client.crt", key, password).unwrap();
        let trust = [("ssl.trustStore.location", "ca.pem"), ("ssl.hostnameVerification", "false")];
        let client = open(&trust, Side::Client).unwrap();
        assert_eq!(common::handshake(&server, &client), Ok(()), "{key}");
        assert_eq!(server.remarks(), [""; 0]);
    }
    for (certificate, key, expected) in [
        ("server.crt", "client.key", "the private key does not match the first certificate"),
        ("server.crt", "ca.pem", "ssl.keyStore.keyLocation="),
        ("server.crt", "nowhere.key", "nowhere.key: there is no such file"),
        ("server.key", "server.key", "no private key with a certificate"),
        ("", "server.key", "ssl.keyStore.location: the option is not set"),
    ] {
        let error = with(certificate, key, "").err().unwrap();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn ignored_settings_produce_warnings() {
    let suites = "TLS_AES_128_GCM_SHA256,TLS_RSA_WITH_AES_128_CBC_SHA";
    let values = [
        ("ssl.ciphersuites", suites),
        ("ssl.enabledProtocols", "TLSv1.3, TLSv1.1"),
        ("ssl.allowReverseDnsLookup", "true"),
        ("ssl.keyStore.location", "server.pem"),
        ("ssl.keyStore.password", "needless"),
        ("ssl.clientAuth", "none"),
    ];
    let context = open(&values, Side::Server).unwrap();
    let remarks = context.remarks().join("\n");
    for word in [
        "unsupported cipher suite TLS_RSA_WITH_AES_128_CBC_SHA",
        "unsupported protocol TLSv1.1",
        "does not trust reverse DNS",
        "server.pem: the private key is not encrypted",
    ] {
        assert!(remarks.contains(word), "{remarks}");
    }
    assert_eq!((context.remarks().len(), context.options().detection_timeout_ms()), (4, 5000));
}

#[test]
fn debug_output_hides_passwords() {
    let values =
        stores(&[("ssl.keyStore.location", "server.pem"), ("ssl.keyStore.password", "hunter2")]);
    let shown = format!("{:?}", options(Family::Client, &values).unwrap());
    assert!(shown.contains("server.pem") && !shown.contains("hunter2"), "{shown}");
}

/// Kubernetes keeps the files behind a symbolic link to a directory, and swaps it.
#[test]
fn changed_stores_are_reloaded_unless_invalid() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path();
    let publish = |version: &str, store: &str| {
        fs::create_dir(root.join(version)).unwrap();
        fs::copy(format!("{STORES}{store}"), root.join(version).join("tls.pem")).unwrap();
        let _ = fs::remove_file(root.join("next"));
        symlink(version, root.join("next")).unwrap();
        fs::rename(root.join("next"), root.join("data")).unwrap();
    };
    publish("1", "server.pem");
    let path = root.join("data/tls.pem").display().to_string();
    let context =
        open(&[("ssl.keyStore.location", &path), ("ssl.clientAuth", "none")], Side::Server)
            .unwrap();
    let served = || {
        let trust = [("ssl.trustStore.location", "ca.pem"), ("ssl.hostnameVerification", "false")];
        let mut client = common::context(Family::Client, Side::Client, &trust).dial(&["localhost"]);
        let (mut to_server, mut to_client, mut plain) = (Vec::new(), Vec::new(), Vec::new());
        client.receive(&mut [], &mut plain, &mut to_server).unwrap();
        context
            .accept(oxkeeper_tls::PortMode::Tls, &[])
            .receive(&mut to_server, &mut plain, &mut to_client)
            .unwrap();
        client.receive(&mut to_client, &mut plain, &mut to_server).unwrap();
        client.peer().unwrap().subject()
    };
    assert!(matches!(context.reload(), Reload::Unchanged));
    publish("2", "client.pem");
    assert_eq!(served(), "CN=server,O=Acme,C=DE");
    assert!(matches!(context.reload(), Reload::Done));
    assert_eq!(served(), "CN=client,O=Acme,C=DE");
    publish("3", "ca.pem");
    assert!(
        matches!(context.reload(), Reload::Failed(error) if error.to_string().contains("no private key"))
    );
    assert!(matches!(context.reload(), Reload::Unchanged));
    assert_eq!(served(), "CN=client,O=Acme,C=DE");
    fs::remove_file(root.join("data")).unwrap();
    assert!(
        matches!(context.reload(), Reload::Failed(error) if error.to_string().contains("no such file"))
    );
    publish("4", "server.pem");
    assert!(matches!(context.reload(), Reload::Done));
    assert_eq!(served(), "CN=server,O=Acme,C=DE");
    assert!(context.not_after().unwrap() > 4_000_000_000);
}
