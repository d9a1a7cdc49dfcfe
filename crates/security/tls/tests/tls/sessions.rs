//! Handshakes and data transfer between two in-memory TLS sessions.

use crate::common;

use crate::common::{context, exchange, options, stores};
use oxkeeper_tls::{Context, Family, Phase, PortMode, Session, SessionError, Side};

/// Encrypts on one side, and reads on the other.
fn transfer(from: &mut Session, to: &mut Session, data: &[u8]) {
    let (mut unsent, mut plain, mut answer) = (Vec::new(), Vec::new(), Vec::new());
    from.send(data, &mut unsent).unwrap();
    for piece in unsent.chunks_mut(20_000) {
        to.receive(piece, &mut plain, &mut answer).unwrap();
    }
    assert!(plain == data && answer.is_empty());
}

fn server(more: &[(&str, &str)]) -> Context {
    let stores = [
        ("ssl.keyStore.location", "server.pem"),
        ("ssl.trustStore.location", "trust.jks"),
        ("ssl.trustStore.password", "changeit"),
    ];
    context(Family::Client, Side::Server, &[&stores[..], more].concat())
}

fn client(more: &[(&str, &str)]) -> Context {
    let stores = [("ssl.keyStore.location", "client.pem"), ("ssl.trustStore.location", "ca.pem")];
    context(Family::Client, Side::Client, &[&stores[..], more].concat())
}

#[test]
fn fragmented_data_round_trips_in_each_tls_version() {
    for (protocol, piece) in
        [("TLSv1.3", 100_000), ("TLSv1.2", 100_000), ("TLSv1.3", 1), ("TLSv1.2", 7)]
    {
        let mut accepted = server(&[]).accept(PortMode::Tls, &[]);
        let mut dialled = client(&[("ssl.enabledProtocols", protocol)]).dial(&["localhost"]);
        assert_eq!((accepted.phase(), dialled.phase()), (Phase::Detecting, Phase::Handshake));
        let arrived = exchange(&mut accepted, &mut dialled, piece).unwrap();
        assert!(arrived.at_server.is_empty() && arrived.at_client.is_empty());
        assert_eq!((accepted.phase(), dialled.phase()), (Phase::Open, Phase::Open), "{protocol}");
        assert_eq!(accepted.peer().unwrap().subject(), "CN=client,O=Acme,C=DE");
        assert_eq!(dialled.peer().unwrap().subject(), "CN=server,O=Acme,C=DE");
        transfer(&mut accepted, &mut dialled, b"ruok");
        transfer(&mut dialled, &mut accepted, &vec![7; 100_000]);
        let (mut unsent, mut plain) = (Vec::new(), Vec::new());
        dialled.close(&mut unsent);
        assert_eq!(accepted.receive(&mut unsent, &mut plain, &mut Vec::new()), Ok(Phase::Ended));
        assert!(plain.is_empty());
        // The other side may still have something to say.
        transfer(&mut accepted, &mut dialled, b"bye");
    }
}

#[test]
fn handshake_succeeds_with_every_keytool_and_openssl_store() {
    for (store, password) in [
        ("keytool.jks", "changeit"),
        ("keytool8.p12", "changeit"),
        ("keytool17.p12", "changeit"),
        ("openssl1.p12", "changeit"),
        ("openssl3.p12", "changeit"),
        ("plain.p12", ""),
        ("server.pem", ""),
    ] {
        let key = [
            ("ssl.keyStore.location", store),
            ("ssl.keyStore.password", password),
            ("ssl.clientAuth", "none"),
        ];
        let mut accepted = context(Family::Client, Side::Server, &key).accept(PortMode::Tls, &[]);
        // A certificate that is trusted itself needs no authority: the key store of the server
        // serves as trust store.
        let own = common::as_trust_store(store, password);
        let trust =
            [("ssl.trustStore.location", own.path()), ("ssl.hostnameVerification", "false")];
        let mut dialled = context(Family::Client, Side::Client, &trust).dial(&["zk1"]);
        exchange(&mut accepted, &mut dialled, 4096)
            .unwrap_or_else(|error| panic!("{store}: {error}"));
        assert_eq!(
            (accepted.phase(), accepted.peer(), dialled.phase()),
            (Phase::Open, None, Phase::Open),
            "{store}"
        );
    }
}

#[test]
fn client_auth_option_controls_client_certificates() {
    let nameless = [("ssl.keyStore.location", "")];
    let untrusted =
        [("ssl.keyStore.location", "keytool17.p12"), ("ssl.keyStore.password", "changeit")];
    for (client_auth, key, expected) in [
        ("need", &nameless[..], Err("presented no certificate")),
        ("want", &nameless, Ok(false)),
        ("none", &nameless, Ok(false)),
        ("need", &untrusted, Err("not signed by a CA")),
        ("want", &untrusted, Err("not signed by a CA")),
        ("none", &untrusted, Ok(false)),
        ("want", &[], Ok(true)),
        ("none", &[], Ok(false)),
    ] {
        let mut accepted = server(&[("ssl.clientAuth", client_auth)]).accept(PortMode::Tls, &[]);
        let mut dialled = client(key).dial(&["localhost"]);
        let result = exchange(&mut accepted, &mut dialled, 4096).map(|_| accepted.peer().is_some());
        match (result, expected) {
            (Ok(is_known), Ok(expected)) => assert_eq!(is_known, expected, "{client_auth}"),
            (Err(error), Err(text)) => assert!(error.to_string().contains(text), "{error}"),
            (result, expected) => panic!("{client_auth}: {result:?}, not {expected:?}"),
        }
    }
}

#[test]
fn hostnames_are_verified_when_enabled() {
    let off = ("ssl.hostnameVerification", "false");
    for (more, dialled_as, expected) in [
        (&[][..], &["localhost"][..], true),
        (&[], &["127.0.0.1"], true),
        (&[], &["zk1", "127.0.0.1"], true),
        (&[], &["zk_1"], false),
        (&[], &["10.0.0.1"], false),
        (&[], &[], false),
        (&[off], &["zk1"], true),
    ] {
        let mut accepted = server(&[]).accept(PortMode::Tls, &[]);
        let result = exchange(&mut accepted, &mut client(more).dial(dialled_as), 4096);
        assert_eq!(result.is_ok(), expected, "{dialled_as:?}");
        if let Err(error) = result {
            assert!(error.to_string().contains("CN=server,O=Acme,C=DE"), "{error}");
        }
    }
    let checks = [("ssl.clientHostnameVerification", "true")];
    for (more, accepted_from, expected) in [
        (&[][..], "10.0.0.1", true),
        (&checks, "10.0.0.1", false),
        (&checks, "client.example.org", true),
    ] {
        let mut accepted = server(more).accept(PortMode::Tls, &[accepted_from]);
        let result = exchange(&mut accepted, &mut client(&[]).dial(&["localhost"]), 4096);
        assert_eq!(result.is_ok(), expected, "{accepted_from}");
    }
}

/// The certificate names `localhost`, which is what reverse DNS says of the address
/// (CVE-2026-24281).
#[test]
fn hostname_verification_ignores_reverse_dns() {
    let key = ("ssl.keyStore.location", "localhost.pem");
    let more = [("ssl.allowReverseDnsLookup", "true"), ("ssl.clientHostnameVerification", "true")];
    for (name, expected) in [("localhost", true), ("127.0.0.1", false)] {
        let result = exchange(
            &mut server(&[key]).accept(PortMode::Tls, &[]),
            &mut client(&more).dial(&[name]),
            4096,
        );
        assert_eq!(
            result.is_ok(),
            expected,
            "a server that was dialled as {name}: {:?}",
            result.err()
        );
        let result = exchange(
            &mut server(&more).accept(PortMode::Tls, &[name]),
            &mut client(&[key]).dial(&["localhost"]),
            4096,
        );
        assert_eq!(result.is_ok(), expected, "a client from {name}: {:?}", result.err());
    }
}

#[test]
fn quorum_hostnames_are_verified_and_reported_unless_disabled() {
    for (option, host, is_taken, is_reported) in [
        ("", "10.0.0.1", false, true),
        ("", "127.0.0.1", true, false),
        ("false", "10.0.0.1", true, false),
        ("true", "10.0.0.1", false, true),
        ("true", "127.0.0.1", true, false),
    ] {
        let (key, trust) = (
            ("ssl.quorum.keyStore.location", "server.pem"),
            ("ssl.quorum.trustStore.location", "ca.pem"),
        );
        let values = stores(&[key, trust, ("ssl.quorum.hostnameVerification", option)]);
        let context = Context::open(options(Family::Quorum, &values).unwrap(), Side::Both).unwrap();
        let result = exchange(
            &mut context.accept(PortMode::Tls, &["localhost"]),
            &mut context.dial(&[host]),
            4096,
        );
        assert_eq!(
            (result.is_ok(), !context.hostname_mismatches().is_empty()),
            (is_taken, is_reported),
            "{option} {host}"
        );
    }
}

#[test]
fn rejected_peer_receives_a_tls_alert() {
    let mut accepted = server(&[]).accept(PortMode::Tls, &[]);
    let mut dialled = client(&[("ssl.keyStore.location", "")]).dial(&["localhost"]);
    let (mut to_server, mut to_client, mut plain) = (Vec::new(), Vec::new(), Vec::new());
    dialled.receive(&mut [], &mut plain, &mut to_server).unwrap();
    accepted.receive(&mut to_server, &mut plain, &mut to_client).unwrap();
    to_server.clear();
    dialled.receive(&mut to_client, &mut plain, &mut to_server).unwrap();
    // The client believes in an open session, and sends.
    dialled.send(b"ruok", &mut to_server).unwrap();
    to_client.clear();
    assert!(accepted.receive(&mut to_server, &mut plain, &mut to_client).is_err());
    let error = dialled.receive(&mut to_client, &mut plain, &mut to_server).unwrap_err();
    assert!(matches!(error, SessionError::Protocol(rustls::Error::AlertReceived(_))), "{error:?}");
    assert!(plain.is_empty(), "nothing counts that came with a refused handshake");
    assert_eq!(
        (accepted.phase(), dialled.phase(), dialled.peer()),
        (Phase::Failed, Phase::Failed, None)
    );
}

/// Else the server would believe in a client that has found the wrong host.
#[test]
fn a_handshake_with_the_wrong_host_is_not_completed() {
    let mut accepted = server(&[]).accept(PortMode::Tls, &[]);
    let mut dialled = client(&[]).dial(&["zk1"]);
    let (mut to_server, mut to_client, mut plain) = (Vec::new(), Vec::new(), Vec::new());
    dialled.receive(&mut [], &mut plain, &mut to_server).unwrap();
    accepted.receive(&mut to_server, &mut plain, &mut to_client).unwrap();
    to_server.clear();
    assert!(matches!(
        dialled.receive(&mut to_client, &mut plain, &mut to_server),
        Err(SessionError::OtherHost { .. })
    ));
    assert!(to_server.is_empty());
    assert_eq!((accepted.phase(), dialled.phase()), (Phase::Handshake, Phase::Failed));
}

#[test]
fn plain_connections_are_recognised_by_their_first_byte() {
    let context = server(&[]);
    let (mut plain, mut unsent) = (Vec::new(), Vec::new());
    for first in [
        &b"r"[..],
        b"ruok",
        &[0, 0, 0, 44, 0],
        &0x5f24_3501_3501_edcc_i64.to_be_bytes(),
        &[0xff; 8],
        &[0x16, 2],
        &[0x16, 3, 1, 0, 0, 0],
    ] {
        let mut session = context.accept(PortMode::Either, &[]);
        let is_tls = first == [0x16, 3, 1, 0, 0, 0];
        plain.clear();
        match session.receive(&mut first.to_vec(), &mut plain, &mut unsent) {
            Ok(phase) => assert_eq!((phase, &plain[..], is_tls), (Phase::Plain, first, false)),
            Err(error) => assert!(is_tls, "{error}"),
        }
        let refused = context.accept(PortMode::Tls, &[]).receive(
            &mut first.to_vec(),
            &mut plain,
            &mut unsent,
        );
        assert!(is_tls || refused == Err(SessionError::NotTls));
    }
    // A silent peer, and one that has said too little.
    for first in [&[][..], &[0x16, 3]] {
        let mut session = context.accept(PortMode::Either, &[]);
        plain.clear();
        assert_eq!(
            session.receive(&mut first.to_vec(), &mut plain, &mut unsent),
            Ok(Phase::Detecting)
        );
        assert_eq!(session.end_detection(&mut plain), Ok(Phase::Plain));
        assert_eq!(session.receive(&mut [1, 2], &mut plain, &mut unsent), Ok(Phase::Plain));
        assert_eq!(plain, [first, &[1, 2]].concat());
    }
    let mut accepted = context.accept(PortMode::Either, &[]);
    exchange(&mut accepted, &mut client(&[]).dial(&["localhost"]), 1).unwrap();
    assert_eq!(accepted.phase(), Phase::Open);
}

/// A session that a client takes up again skips the handshake's checks, and keeps its identity.
#[test]
fn resumed_session_keeps_the_peer_certificate() {
    let context = server(&[]);
    let config = common::resuming_client();
    for kind in [rustls::HandshakeKind::Full, rustls::HandshakeKind::Resumed] {
        let mut client =
            rustls::ClientConnection::new(config.clone(), "localhost".try_into().unwrap()).unwrap();
        let mut accepted = context.accept(PortMode::Tls, &[]);
        for _ in 0..4 {
            let (mut to_server, mut to_client, mut plain) = (Vec::new(), Vec::new(), Vec::new());
            while client.wants_write() {
                client.write_tls(&mut to_server).unwrap();
            }
            accepted.receive(&mut to_server, &mut plain, &mut to_client).unwrap();
            let mut rest = &to_client[..];
            while !rest.is_empty() {
                client.read_tls(&mut rest).unwrap();
                client.process_new_packets().unwrap();
            }
        }
        assert_eq!(client.handshake_kind(), Some(kind));
        assert_eq!(accepted.peer().unwrap().subject(), "CN=client,O=Acme,C=DE");
        // The server remembers no session, so it does not matter how many others come in between.
        let others = self::client(&[]);
        for _ in 0..300 {
            exchange(
                &mut context.accept(PortMode::Tls, &[]),
                &mut others.dial(&["localhost"]),
                4096,
            )
            .unwrap();
        }
    }
}

/// Whatever a stranger sends, the session refuses it or waits, without panic, and keeps little of
/// it.
#[test]
fn corrupt_handshakes_do_not_panic() {
    let context = server(&[]);
    let (mut hello, mut plain) = (Vec::new(), Vec::new());
    client(&[]).dial(&["localhost"]).receive(&mut [], &mut plain, &mut hello).unwrap();
    let mut random = fastrand::Rng::with_seed(15);
    let (mut refused, mut waiting) = (0, 0);
    for _ in 0..3000 {
        let mut bytes = match random.usize(..3) {
            0 => (0..random.usize(..600)).map(|_| random.usize(..256) as u8).collect(),
            _ => hello.clone(),
        };
        for _ in 0..random.usize(..4) {
            let at = random.usize(..bytes.len().max(1));
            if let Some(byte) = bytes.get_mut(at) {
                *byte = random.usize(..256) as u8;
            }
        }
        if random.usize(..2) == 0 {
            // A record header before anything.
            bytes.splice(..0, [0x16, 3, 1 + random.usize(..3) as u8, 0, random.usize(..256) as u8]);
        }
        let mut session = context.accept(PortMode::Tls, &[]);
        let mut unsent = Vec::new();
        let piece = 1 + random.usize(..300);
        let result = bytes
            .chunks_mut(piece)
            .try_for_each(|piece| session.receive(piece, &mut plain, &mut unsent).map(drop));
        if result.is_err() {
            refused += 1
        } else {
            waiting += 1
        }
        assert!(plain.is_empty() && unsent.len() < 10_000 && session.phase() != Phase::Open);
    }
    assert!(refused > 500 && waiting > 100, "{refused} {waiting}");
}

/// A handshake message in records of one byte would cost six times its length.
#[test]
fn excessively_fragmented_handshake_is_rejected() {
    let mut session = server(&[]).accept(PortMode::Tls, &[]);
    let (mut plain, mut unsent) = (Vec::new(), Vec::new());
    let mut message = vec![1, 0, 0xff, 0xff];
    message.resize(60_000, 0);
    let result = message.iter().try_for_each(|&byte| {
        session.receive(&mut [0x16, 3, 1, 0, 1, byte], &mut plain, &mut unsent).map(drop)
    });
    assert!(matches!(result, Err(SessionError::TooLong | SessionError::Protocol(_))), "{result:?}");
}
