//! Certificates of all kinds that Java takes: `chains/make.sh` in the stores of the crate
//! `keystore`.

use crate::common;

use crate::common::issued::{Files, TestCertificate};
use crate::common::{STORES, context, exchange, options, stores, with_first_certificate};
use oxkeeper_tls::{Context, Family, Phase, PortMode, Side};

fn chain(name: &str) -> String {
    format!("chains/{name}.pem")
}

/// What a client with this chain gets from a server that trusts the authority, and a server with it
/// from a client.
fn handshake(name: &str, ca: &str) -> [Result<(), String>; 2] {
    let (own, ca) = (
        if name.starts_with('/') { name.to_owned() } else { chain(name) },
        chain(&format!("{ca}-ca")),
    );
    let defaults = [("ssl.keyStore.location", "server.pem"), ("ssl.trustStore.location", "ca.pem")];
    let special = [("ssl.keyStore.location", own.as_str()), ("ssl.trustStore.location", "ca.pem")];
    let trusting = [defaults[0], ("ssl.trustStore.location", ca.as_str())];
    let try_to = |accepts: &[(&str, &str)], dials: &[(&str, &str)]| {
        let context = |side, values| {
            Context::open(options(Family::Client, &stores(values)).unwrap(), side)
                .map_err(|e| e.to_string())
        };
        let (mut accepted, mut dialled) = (
            context(Side::Server, accepts)?.accept(PortMode::Tls, &[]),
            context(Side::Client, dials)?.dial(&["localhost"]),
        );
        exchange(&mut accepted, &mut dialled, 4096).map_err(|error| error.to_string())?;
        assert_eq!((accepted.phase(), dialled.phase()), (Phase::Open, Phase::Open));
        Ok(())
    };
    [try_to(&trusting, &special), try_to(&special, &trusting)]
}

/// How certificates are signed.
const SIGNED: [&str; 21] = [
    "sha1",
    "sha224",
    "p256-sha256",
    "p256-sha384",
    "p256-sha512",
    "p384-sha256",
    "p384-sha384",
    "p384-sha512",
    "p521-sha256",
    "p521-sha384",
    "p521-sha512",
    "rsa1024-sha256",
    "rsa1024-sha512",
    "rsa2048-sha384",
    "pss1024",
    "pss2048",
    "pss3072",
    "pss-digest",
    "pss1024-digest",
    "pss-20",
    "pss-key",
];

#[test]
fn all_signature_algorithms_of_java_are_verified() {
    for name in SIGNED {
        assert_eq!(handshake(name, name), [Ok(()), Ok(())], "{name}");
    }
}

#[test]
fn a_certificate_with_a_wrong_signature_is_refused() {
    for name in SIGNED {
        let own = with_first_certificate(&chain(name), |bytes| *bytes.last_mut().unwrap() ^= 1);
        for result in handshake(own.path(), name) {
            assert!(
                result.as_ref().is_err_and(|error| error.contains("does not verify the signature")),
                "{name}: {result:?}"
            );
        }
    }
}

#[test]
fn unsupported_algorithm_errors_include_a_remedy() {
    let expected = "all trusted certificates have unsupported key types (Ed448); use";
    for result in handshake("ed448", "ed448") {
        assert!(result.as_ref().is_err_and(|error| error.contains(expected)), "{result:?}");
    }
    for (name, expected) in
        [("ed448", "signed with Ed448, which"), ("own-rsa1024", "only 1024 bits")]
    {
        let own_chain = [("ssl.keyStore.location", &*chain(name)), ("ssl.clientAuth", "none")];
        let remarks = context(Family::Client, Side::Server, &own_chain).remarks();
        assert!(remarks.len() == 1 && remarks[0].contains(expected), "{remarks:?}");
    }
    assert_eq!(handshake("own-rsa1024", "own-rsa1024"), [Ok(()), Ok(())]);
    // One that can be used makes the others a mere remark.
    let read = |name: &str| std::fs::read_to_string(format!("{STORES}{name}")).unwrap();
    let both = common::PemFile::new(&(read("chains/ed448-ca.pem") + &read("ca.pem")));
    let values =
        [("ssl.keyStore.location", "server.pem"), ("ssl.trustStore.location", both.path())];
    let remarks = context(Family::Client, Side::Server, &values).remarks();
    assert!(
        remarks.len() == 1
            && remarks[0].contains("\"CN=CA ed448\": unsupported key type or size (Ed448)"),
        "{remarks:?}"
    );
}

#[test]
fn keys_on_the_curve_p521_sign_handshakes() {
    for protocol in ["TLSv1.3", "TLSv1.2"] {
        let own = chain("own-p521");
        let trust = chain("own-p521-ca");
        let values = [
            ("ssl.keyStore.location", &*own),
            ("ssl.trustStore.location", &trust),
            ("ssl.protocol", protocol),
        ];
        let (server, client) = (
            context(Family::Client, Side::Server, &values),
            context(Family::Client, Side::Client, &values),
        );
        let (mut accepted, mut dialled) =
            (server.accept(PortMode::Tls, &[]), client.dial(&["localhost"]));
        exchange(&mut accepted, &mut dialled, 4096)
            .unwrap_or_else(|error| panic!("{protocol}: {error}"));
        assert_eq!(accepted.peer().unwrap().subject(), "CN=own-p521");
    }
}

/// What Java's trust manager says to the same chains.
#[test]
fn key_usage_is_enforced() {
    let (purpose, signature) = (
        Some("wrong extended key usage; reissue it with extendedKeyUsage="),
        Some("does not permit signing"),
    );
    let issuer = Some("is not a valid CA");
    for (name, of_client, of_server) in [
        ("use-any", None, None),
        ("use-client", None, purpose),
        ("use-server", purpose, None),
        ("use-mail", purpose, purpose),
        ("use-signature", None, None),
        ("use-encipherment", signature, signature),
        ("middle-default", None, None),
        ("middle-for-mail", None, None),
        ("middle-for-servers", None, None),
        ("middle-without-signing", issuer, issuer),
        ("issuer-peer", issuer, issuer),
        ("issuer-unconstrained", issuer, issuer),
        ("issuer-without-signing", issuer, issuer),
        ("issuer-first-version", None, None),
    ] {
        for (result, expected) in handshake(name, name).into_iter().zip([of_client, of_server]) {
            match (&result, expected) {
                (Ok(()), None) => {}
                (Err(error), Some(text)) if error.contains(text) => {}
                _ => panic!("{name}: {result:?}, not {expected:?}"),
            }
        }
    }
    let values = [("ssl.keyStore.location", "chains/use-client.pem"), ("ssl.clientAuth", "none")];
    let remarks = context(Family::Client, Side::Server, &values).remarks();
    assert!(
        remarks.len() == 1 && remarks[0].contains("reissue it with extendedKeyUsage=serverAuth"),
        "{remarks:?}"
    );
}

/// Java chooses the same: the first key for the purpose whose certificate is valid.
#[test]
fn most_suitable_certificate_of_a_key_store_is_presented() {
    for (store, of_server, of_client, remark) in [
        (
            "entries.p12",
            "CN=second",
            "CN=second",
            "using key \"second\", because the certificate of key \"first\" is expired or not yet \
             valid",
        ),
        (
            "purposes.p12",
            "CN=server",
            "CN=client",
            "using key \"server\", because the certificate of key \"client\" has the wrong key \
             usage",
        ),
    ] {
        let trust = common::as_trust_store(store, "changeit");
        let values = [
            ("ssl.keyStore.location", store),
            ("ssl.keyStore.password", "changeit"),
            ("ssl.trustStore.location", trust.path()),
        ];
        let (server, client) = (
            context(Family::Client, Side::Server, &values),
            context(Family::Client, Side::Client, &values),
        );
        assert!(server.remarks()[0].contains(remark), "{:?}", server.remarks());
        let (mut accepted, mut dialled) =
            (server.accept(PortMode::Tls, &[]), client.dial(&["localhost"]));
        exchange(&mut accepted, &mut dialled, 4096).unwrap();
        assert_eq!(
            (dialled.peer().unwrap().subject(), accepted.peer().unwrap().subject()),
            (of_server.to_owned(), of_client.to_owned())
        );
    }
}

/// A certificate is public, so presenting it proves nothing without its key.
#[test]
fn a_peer_must_hold_the_key_of_its_certificate() {
    let root = TestCertificate::ca("root", None);
    let (own, other) = (root.issue("own"), root.issue("other"));
    let files = Files::new();
    files.write("trust", &root.pem());
    files.write("key", &own.store());
    let server = files.open(Side::Server, &[]);
    for version in [&rustls::version::TLS13, &rustls::version::TLS12] {
        for (key, is_served) in [(&own, true), (&other, false)] {
            let client = own.client(key, &root, version, None);
            let result = common::issued::connect(&server, &client);
            assert_eq!(result.is_ok(), is_served, "{result:?}");
            assert!(result.err().is_none_or(|error| error.contains("BadSignature")));
        }
    }
}

/// The client sends a key for its first curve only.
#[test]
fn key_exchange_needs_no_hello_retry_request() {
    use rustls::crypto::aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519};
    let root = TestCertificate::ca("root", None);
    let (own, files) = (root.issue("own"), Files::new());
    files.write("trust", &root.pem());
    files.write("key", &own.store());
    let server = files.open(Side::Server, &[]);
    for version in [&rustls::version::TLS13, &rustls::version::TLS12] {
        let defaults = [X25519, SECP256R1, SECP384R1];
        for groups in (0..defaults.len()).map(|first| defaults[first..].to_vec()) {
            let client = own.client(&own, &root, version, Some(groups.clone()));
            let done = common::issued::connect(&server, &client).unwrap();
            assert_eq!(done.handshake_kind(), Some(rustls::HandshakeKind::Full));
            assert_eq!(done.negotiated_key_exchange_group().unwrap().name(), groups[0].name());
        }
    }
}

#[test]
fn certificates_may_have_the_name_of_their_issuer() {
    let root = TestCertificate::ca("same", None);
    let (intermediate, untrusted) =
        (TestCertificate::ca("same", Some(&root)), TestCertificate::ca("same", None));
    // The search among these must end, although they can be put in any order.
    let many: String =
        (0..15).map(|_| TestCertificate::ca("same", Some(&untrusted)).pem()).collect();
    let files = Files::new();
    files.write("trust", &root.pem());
    for (store, is_served) in [
        (root.issue("same").store(), true),
        (intermediate.issue("same").store() + &intermediate.pem(), true),
        (intermediate.issue("same").store(), false),
        (untrusted.store(), false),
        (untrusted.issue("same").store() + &untrusted.pem(), false),
        (untrusted.issue("same").store() + &many, false),
    ] {
        files.write("key", &store);
        let both = files.open(Side::Both, &[]);
        assert_eq!(common::handshake(&both, &both).is_ok(), is_served, "{store}");
    }
}
