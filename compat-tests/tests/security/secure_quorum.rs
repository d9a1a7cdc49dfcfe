//! Ensembles of ZooKeeper and Oxkeeper servers with quorum TLS, DIGEST-MD5 or Kerberos.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::checkers::assertions::{assert_consistent, assert_present};
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::connection::{ConnectRequest, ConnectResponse, Connection};
use oxkeeper_compat_tests::clients::mask::session_password;
use oxkeeper_compat_tests::loads::recorded_load::{LoadOptions, RecordedLoad};
use oxkeeper_compat_tests::loads::writer::{DivergedWrites, kill_leader_with_uncommitted_writes};
use oxkeeper_compat_tests::servers::ensemble::{
    Ensemble, Mode, POLL, Plan, Synchronisation, server_under_test,
};
use oxkeeper_compat_tests::servers::quorum_security::{
    QuorumSecurity, SASL_OPTIONS, Secrets, digest_jaas_config, subject_alt_names,
};
use oxkeeper_compat_tests::servers::reload::{EXIT_INVALID, reload, try_reload};
use oxkeeper_compat_tests::servers::subject::Subject::Java39;
use oxkeeper_compat_tests::servers::subject::{Subject, TemporaryDirectory};
use oxkeeper_testkit::TIMEOUT;

/// Each kind of synchronisation under each leader, and an observer behind an observer master.
fn synchronise(name: &str, security: QuorumSecurity, voters: [Subject; 3], observer: Subject) {
    let mut plan = Plan::new(&voters, &[observer]).line("snapshotSizeFactor", "1000000");
    // With `_HOST` in the principal, a Java observer fails on the missing name of its master: a
    // NullPointerException.
    let has_master = observer == server_under_test() || security != QuorumSecurity::Kerberos;
    if has_master {
        plan = plan.line("observerMasterPort", "2191");
    }
    let (mut ensemble, secrets) = Secrets::prepare(name, plan, security);
    secrets.require_security(&mut ensemble, security);
    ensemble.start_with_leader(2);
    let master = ensemble.mntr(3).get("observer_master_id").and_then(|id| id.parse::<usize>().ok());
    assert_eq!(
        matches!(master, Some(1 | 2)),
        has_master,
        "a follower feeds the observer: {master:?}"
    );
    let load = RecordedLoad::begin(&ensemble.addresses(), &LoadOptions::light());
    load.wait_for(300, "all members serve");

    // A follower with an empty log would get a SNAP.
    ensemble.wait_until_logged(0, b"/registers");
    let positions = ensemble.log_positions();
    ensemble.kill(0);
    load.wait_for(100, "a follower is killed");
    ensemble.start(0);
    assert_eq!(
        ensemble.synchronisation(2, 0, &positions),
        Synchronisation::Diff,
        "a short absence"
    );
    let positions = ensemble.log_positions();
    ensemble.terminate(0);
    ensemble.remove_data(0);
    ensemble.start(0);
    assert_eq!(
        ensemble.synchronisation(2, 0, &positions),
        Synchronisation::Snap,
        "its files are gone"
    );
    load.wait_for(100, "the follower is back");

    ensemble.kill(2);
    load.wait_for(100, "the leader is killed");
    let leader = ensemble.wait_for_leader();
    ensemble.start(2);
    assert_eq!(ensemble.wait_for_leader(), leader, "the leader was not disturbed");
    ensemble.wait_until_serving(3);
    load.wait_for(200, "all are back");
    assert_consistent(&ensemble, load);
}

cases!(
    secured_members_synchronise_and_fail_over,
    synchronise,
    [
        digest_all_oxkeeper(QuorumSecurity::Digest, [server_under_test(); 3], server_under_test()),
        kerberos_java39_led_by_oxkeeper(
            QuorumSecurity::Kerberos,
            [Java39, Java39, server_under_test()],
            Java39
        ),
        kerberos_java39_oxkeeper_led_by_java39(
            QuorumSecurity::Kerberos,
            [Java39, server_under_test(), Java39],
            server_under_test()
        ),
        #[ignore = "part of the release check"]
        digest_java39_led_by_oxkeeper(
            QuorumSecurity::Digest,
            [Java39, Java39, server_under_test()],
            Java39
        ),
        #[ignore = "part of the release check"]
        digest_oxkeeper_led_by_java39(
            QuorumSecurity::Digest,
            [server_under_test(), server_under_test(), Java39],
            server_under_test()
        ),
        #[ignore = "part of the release check"]
        digest_oxkeeper_java39_led_by_oxkeeper(
            QuorumSecurity::Digest,
            [server_under_test(), Java39, server_under_test()],
            server_under_test()
        ),
        #[ignore = "part of the release check"]
        digest_java39_oxkeeper_led_by_java39(
            QuorumSecurity::Digest,
            [Java39, server_under_test(), Java39],
            server_under_test()
        ),
        #[ignore = "part of the release check"]
        tls_java39_led_by_oxkeeper(
            QuorumSecurity::Tls,
            [Java39, Java39, server_under_test()],
            Java39
        ),
        #[ignore = "part of the release check"]
        tls_oxkeeper_led_by_java39(
            QuorumSecurity::Tls,
            [server_under_test(), server_under_test(), Java39],
            server_under_test()
        ),
        #[ignore = "part of the release check"]
        tls_oxkeeper_java39_led_by_oxkeeper(
            QuorumSecurity::Tls,
            [server_under_test(), Java39, server_under_test()],
            server_under_test()
        ),
        #[ignore = "part of the release check"]
        tls_java39_oxkeeper_led_by_java39(
            QuorumSecurity::Tls,
            [Java39, server_under_test(), Java39],
            server_under_test()
        ),
        #[ignore = "part of the release check"]
        tls_all_oxkeeper(QuorumSecurity::Tls, [server_under_test(); 3], server_under_test()),
        #[ignore = "part of the release check"]
        kerberos_oxkeeper_led_by_java39(
            QuorumSecurity::Kerberos,
            [server_under_test(), server_under_test(), Java39],
            server_under_test()
        ),
        #[ignore = "part of the release check"]
        kerberos_oxkeeper_java39_led_by_oxkeeper(
            QuorumSecurity::Kerberos,
            [server_under_test(), Java39, server_under_test()],
            server_under_test()
        ),
        #[ignore = "part of the release check"]
        kerberos_all_oxkeeper(
            QuorumSecurity::Kerberos,
            [server_under_test(); 3],
            server_under_test()
        ),
        #[ignore = "part of the release check"]
        tls_and_digest_java39_led_by_oxkeeper(
            QuorumSecurity::TlsAndDigest,
            [Java39, Java39, server_under_test()],
            Java39
        ),
        #[ignore = "part of the release check"]
        tls_and_digest_oxkeeper_led_by_java39(
            QuorumSecurity::TlsAndDigest,
            [server_under_test(), server_under_test(), Java39],
            server_under_test()
        ),
        #[ignore = "part of the release check"]
        tls_and_digest_oxkeeper_java39_led_by_oxkeeper(
            QuorumSecurity::TlsAndDigest,
            [server_under_test(), Java39, server_under_test()],
            server_under_test()
        ),
        #[ignore = "part of the release check"]
        tls_and_digest_java39_oxkeeper_led_by_java39(
            QuorumSecurity::TlsAndDigest,
            [Java39, server_under_test(), Java39],
            server_under_test()
        ),
        #[ignore = "part of the release check"]
        tls_and_digest_all_oxkeeper(
            QuorumSecurity::TlsAndDigest,
            [server_under_test(); 3],
            server_under_test()
        ),
    ]
);

/// A former leader has writes that nobody else has.
fn truncate(name: &str, security: QuorumSecurity, leader: Subject, learner: Subject) {
    let plan = Plan::new(&[leader, leader, learner], &[]).tick_ms(2000);
    let (mut ensemble, secrets) = Secrets::prepare(name, plan, security);
    secrets.require_security(&mut ensemble, security);
    let DivergedWrites { acknowledged, lost } = kill_leader_with_uncommitted_writes(&mut ensemble);
    let positions = ensemble.log_positions();
    ensemble.start(2);
    assert_eq!(ensemble.synchronisation(1, 2, &positions), Synchronisation::Trunc, "{lost:?}");
    assert_present(&ensemble, &acknowledged);
    ensemble.assert_same_tree_on_all();
}

cases!(
    secured_former_leader_gets_trunc,
    truncate,
    [
        kerberos_oxkeeper_to_java39(QuorumSecurity::Kerberos, server_under_test(), Java39),
        #[ignore = "part of the release check"]
        digest_java39_to_oxkeeper(QuorumSecurity::Digest, Java39, server_under_test()),
        #[ignore = "part of the release check"]
        digest_oxkeeper_to_java39(QuorumSecurity::Digest, server_under_test(), Java39),
        #[ignore = "part of the release check"]
        tls_java39_to_oxkeeper(QuorumSecurity::Tls, Java39, server_under_test()),
        #[ignore = "part of the release check"]
        tls_oxkeeper_to_java39(QuorumSecurity::Tls, server_under_test(), Java39),
        #[ignore = "part of the release check"]
        kerberos_java39_to_oxkeeper(QuorumSecurity::Kerberos, Java39, server_under_test()),
        #[ignore = "part of the release check"]
        tls_and_digest_java39_to_oxkeeper(
            QuorumSecurity::TlsAndDigest,
            Java39,
            server_under_test()
        ),
        #[ignore = "part of the release check"]
        tls_and_digest_oxkeeper_to_java39(
            QuorumSecurity::TlsAndDigest,
            server_under_test(),
            Java39
        ),
    ]
);

/// A change of lines that all members make one after the other.
type Step = Vec<(&'static str, &'static str)>;

/// The documented steps, on and off again.
fn steps(security: QuorumSecurity) -> Vec<Step> {
    let on: Vec<Step> = match security {
        QuorumSecurity::Tls => vec![
            vec![("portUnification", "true")],
            vec![("sslQuorum", "true")],
            vec![("portUnification", "false")],
        ],
        _ => SASL_OPTIONS.map(|name| vec![(name, "true")]).to_vec(),
    };
    let undo = |step: &Step| -> Step {
        step.iter()
            .map(|(key, value)| (*key, if *value == "true" { "false" } else { "true" }))
            .collect()
    };
    let off: Vec<Step> = on.iter().rev().map(undo).collect();
    [on, off].concat()
}

fn toggle_security(name: &str, security: QuorumSecurity, voters: [Subject; 3]) {
    let (mut ensemble, secrets) = Secrets::prepare(name, Plan::new(&voters, &[]), security);
    if security == QuorumSecurity::Kerberos {
        for index in 0..3 {
            secrets.set(
                &mut ensemble,
                index,
                ("quorum.auth.kerberos.servicePrincipal", "zkquorum/_HOST"),
            );
        }
    }
    ensemble.start_with_leader(2);
    let load = RecordedLoad::begin(&ensemble.addresses(), &LoadOptions::light());
    load.wait_for(100, "all members serve");
    for step in steps(security) {
        println!("  {step:?}");
        for index in ensemble.all_members() {
            ensemble.terminate(index);
            for line in &step {
                secrets.set(&mut ensemble, index, *line);
            }
            ensemble.start(index);
            ensemble.wait_for_leader();
            // Otherwise the next restart could break the quorum.
            for member in ensemble.all_members() {
                ensemble.wait_until_serving(member);
            }
            load.wait_for(50, "a member has new options");
        }
    }
    assert_consistent(&ensemble, load);
}

cases!(
    rolling_restarts_enable_and_disable_security,
    toggle_security,
    [
        digest_all_oxkeeper(QuorumSecurity::Digest, [server_under_test(); 3]),
        #[ignore = "part of the release check"]
        tls_java39_oxkeeper_led_by_oxkeeper(
            QuorumSecurity::Tls,
            [Java39, server_under_test(), server_under_test()]
        ),
        #[ignore = "part of the release check"]
        tls_oxkeeper_java39_led_by_java39(
            QuorumSecurity::Tls,
            [server_under_test(), Java39, Java39]
        ),
        #[ignore = "part of the release check"]
        tls_all_oxkeeper(QuorumSecurity::Tls, [server_under_test(); 3]),
        #[ignore = "part of the release check"]
        digest_java39_oxkeeper_led_by_oxkeeper(
            QuorumSecurity::Digest,
            [Java39, server_under_test(), server_under_test()]
        ),
        #[ignore = "part of the release check"]
        digest_oxkeeper_java39_led_by_java39(
            QuorumSecurity::Digest,
            [server_under_test(), Java39, Java39]
        ),
        #[ignore = "part of the release check"]
        kerberos_java39_oxkeeper_led_by_oxkeeper(
            QuorumSecurity::Kerberos,
            [Java39, server_under_test(), server_under_test()]
        ),
        #[ignore = "part of the release check"]
        kerberos_oxkeeper_java39_led_by_java39(
            QuorumSecurity::Kerberos,
            [server_under_test(), Java39, Java39]
        ),
        #[ignore = "part of the release check"]
        kerberos_all_oxkeeper(QuorumSecurity::Kerberos, [server_under_test(); 3]),
    ]
);

/// With a secret in `oxkeeper.session.secretFile`, a session moves between the members, and its id
/// is not enough to take it over.
#[test]
fn session_passwords_from_a_secret_file_work_on_all_members_and_cannot_be_guessed() {
    let files = TemporaryDirectory::new();
    let secret = files.path.join("session.secret");
    std::fs::write(&secret, "f2a1c4d6e8b90713f2a1c4d6e8b90713\n").expect("a secret");
    let plan = Plan::new(&[Subject::Oxkeeper; 3], &[])
        .line("oxkeeper.session.secretFile", &secret.display().to_string());
    let mut ensemble = Ensemble::new("sessions with a secret", &plan);
    ensemble.start_all();
    let addresses = ensemble.addresses();
    let mut owner = Client::connect(addresses[0]);
    let session = owner.session.clone();
    let guess = session_password(session.id).to_vec();
    assert_ne!(session.password, guess);
    let hijack =
        ConnectRequest { session: session.id, password: Some(guess), ..ConnectRequest::default() };
    let assert_guess_is_refused = |address: SocketAddr| {
        let mut connection = Connection::open(address).expect("the port is open");
        connection.send(&hijack.frame());
        let response = ConnectResponse::parse(&connection.receive(TIMEOUT).expect("a response"));
        assert_eq!(response.expect("readable").session, 0, "{address} accepts the guess");
    };
    for &address in &addresses {
        assert_guess_is_refused(address);
        assert!(owner.exists("/"), "the owner keeps its connection");
    }
    for &address in &addresses[1..] {
        owner = Client::resume(address, &session);
        assert_eq!(owner.session, session, "{address}");
        assert!(owner.exists("/"));
    }
    // Each start reads the secret again.
    ensemble.kill(0);
    ensemble.start(0);
    owner = Client::resume(addresses[0], &session);
    assert!(owner.session == session && owner.exists("/"));
    assert_guess_is_refused(addresses[1]);
}

/// What a member logs of a connection without TLS to a port that takes nothing else.
const BLOCKED: &str = "Blocked insecure connection attempt";

/// Sends an HTTP request to the election port, closes a connection without data, and leaves one
/// silent.
fn connect_without_tls(name: &str, subject: Subject) {
    let plan =
        Plan::new(&[subject; 2], &[]).line("ssl.quorum.handshakeDetectionTimeoutMillis", "1000");
    let (mut ensemble, secrets) = Secrets::prepare(name, plan, QuorumSecurity::Tls);
    secrets.require_security(&mut ensemble, QuorumSecurity::Tls);
    ensemble.spawn(0);
    let port = SocketAddr::new(ensemble.address(0).ip(), 3888);
    let mut silent = POLL.for_ok(format!("the port of {subject}"), || TcpStream::connect(port));
    let mut answer = Vec::new();
    silent.set_read_timeout(Some(TIMEOUT)).expect("a time limit");
    silent.read_to_end(&mut answer).expect("the port closes it");
    let mut empty = TcpStream::connect(port).expect("the port is open");
    empty.shutdown(Shutdown::Write).expect("the port is open");
    empty.set_read_timeout(Some(TIMEOUT)).expect("a time limit");
    empty.read_to_end(&mut answer).expect("the port closes it");
    let mut plain = TcpStream::connect(port).expect("the port is open");
    plain.write_all(b"GET / HTTP/1.1\r\n\r\n").expect("the port is open");
    let server = &ensemble.members[0].server;
    if subject == Subject::Oxkeeper {
        let refusal = format!("{}: {BLOCKED}", plain.local_addr().expect("an address"));
        server.wait_until("the refusal", || server.log().contains(&refusal));
        assert_eq!(server.log().matches(BLOCKED).count(), 1, "an empty connection is no plaintext");
    } else {
        server.wait_until("three refusals", || server.log().matches(BLOCKED).count() >= 3);
    }
    assert!(answer.is_empty(), "{subject}: {answer:?}");
}

cases!(
    connections_without_tls_are_blocked_and_logged,
    connect_without_tls,
    [
        #[ignore = "part of the release check"]
        java39(Java39),
        oxkeeper(server_under_test()),
    ]
);

/// What is wrong about a member.
#[derive(Clone, Copy, Debug)]
enum Fault {
    WrongPassword,
    /// It speaks no TLS.
    NoTls,
    /// Its certificate is of a CA that nobody trusts.
    UntrustedCa,
    /// Its certificate is for another address.
    WrongHost,
    /// Its principal is that of no member.
    UnknownPrincipal,
}

fn prepare_for(name: &str, fault: Fault, voters: [Subject; 2]) -> (Ensemble, Secrets) {
    let security = match fault {
        Fault::WrongPassword => QuorumSecurity::Digest,
        Fault::UnknownPrincipal => QuorumSecurity::Kerberos,
        Fault::NoTls | Fault::UntrustedCa | Fault::WrongHost => QuorumSecurity::Tls,
    };
    let plan = Plan::new(&[voters[0], voters[1], server_under_test()], &[]);
    let (mut ensemble, secrets) = Secrets::prepare(name, plan, security);
    secrets.require_security(&mut ensemble, security);
    (ensemble, secrets)
}

/// Gives the third member this fault.
fn inject(fault: Fault, ensemble: &mut Ensemble, secrets: &Secrets) {
    match fault {
        Fault::WrongPassword => {
            std::fs::write(secrets.path("jaas3.conf"), digest_jaas_config("guess"))
                .expect("a JAAS file")
        }
        Fault::UnknownPrincipal => {
            let path = secrets.path("jaas3.conf");
            secrets.add_principal("zkquorum/stranger");
            let own = format!("zkquorum/{}@", ensemble.address(2).ip());
            let text = std::fs::read_to_string(&path).expect("a JAAS file");
            std::fs::write(&path, text.replace(&own, "zkquorum/stranger@")).expect("a JAAS file");
        }
        Fault::NoTls => secrets.set(ensemble, 2, ("sslQuorum", "false")),
        Fault::UntrustedCa => {
            secrets.make_ca("other");
            secrets.make_key_store(
                "other",
                "member3",
                &subject_alt_names(&ensemble.address(2).ip().to_string()),
            );
        }
        Fault::WrongHost => {
            secrets.make_key_store("ca", "member3", "IP:127.0.0.99");
            // With the option unset, the member would exit before the others could refuse it.
            secrets.set(ensemble, 2, ("ssl.quorum.hostnameVerification", "true"));
        }
    }
}

/// Two members serve, and a third one is refused.
fn join_with_fault(name: &str, fault: Fault, voters: [Subject; 2]) {
    let (mut ensemble, secrets) = prepare_for(name, fault, voters);
    inject(fault, &mut ensemble, &secrets);
    ensemble.spawn(0);
    ensemble.spawn(1);
    ensemble.wait_until_serving(0);
    ensemble.wait_until_serving(1);
    let leader = ensemble.wait_for_leader_among(&[0, 1]);
    let load = RecordedLoad::begin(&ensemble.addresses()[..2], &LoadOptions::default());
    load.wait_for(100, "two members serve");
    let positions = ensemble.log_positions();
    ensemble.spawn(2);
    let expected = match fault {
        Fault::WrongPassword | Fault::UnknownPrincipal => "ailed to authenticate",
        Fault::NoTls => BLOCKED,
        Fault::UntrustedCa | Fault::WrongHost => "ertificate",
    };
    ensemble.members[1].server.wait_until(format!("{expected:?} in a log"), || {
        (0..2).any(|index| ensemble.log_since(index, &positions).contains(expected))
    });
    if matches!(fault, Fault::NoTls) && server_under_test() == Subject::Oxkeeper {
        let server = &ensemble.members[2].server;
        for cause in [1, 2].map(|id| format!("server {id} requires quorum TLS")) {
            server.wait_until(&cause, || server.log().contains(&cause));
        }
    }
    load.wait_for(500, "a third member is refused");
    assert_eq!(ensemble.mode(2), None, "it does not serve");
    assert_eq!(ensemble.mode(leader), Some(Mode::Leader), "the leader was not disturbed");
    ensemble.kill(2);
    assert_consistent(&ensemble, load);
}

cases!(
    a_member_with_invalid_credentials_is_refused,
    join_with_fault,
    [
        wrong_password_in_mixed_ensemble(Fault::WrongPassword, [Java39, server_under_test()]),
        untrusted_ca_in_oxkeeper_ensemble(Fault::UntrustedCa, [server_under_test(); 2]),
        wrong_host_in_oxkeeper_ensemble(Fault::WrongHost, [server_under_test(); 2]),
        #[ignore = "part of the release check"]
        wrong_password_in_oxkeeper_ensemble(Fault::WrongPassword, [server_under_test(); 2]),
        #[ignore = "part of the release check"]
        no_tls_in_oxkeeper_ensemble(Fault::NoTls, [server_under_test(); 2]),
        #[ignore = "part of the release check"]
        no_tls_in_mixed_ensemble(Fault::NoTls, [Java39, server_under_test()]),
        #[ignore = "part of the release check"]
        untrusted_ca_in_mixed_ensemble(Fault::UntrustedCa, [Java39, server_under_test()]),
        #[ignore = "part of the release check"]
        wrong_host_in_mixed_ensemble(Fault::WrongHost, [Java39, server_under_test()]),
        #[ignore = "part of the release check"]
        unknown_principal_in_oxkeeper_ensemble(Fault::UnknownPrincipal, [server_under_test(); 2]),
        #[ignore = "part of the release check"]
        unknown_principal_in_mixed_ensemble(Fault::UnknownPrincipal, [Java39, server_under_test()]),
    ]
);

fn reload_with_fault(name: &str, fault: Fault, leader: Subject) {
    let (mut ensemble, secrets) = prepare_for(name, fault, [server_under_test(), leader]);
    let has_untrusted_ca = matches!(fault, Fault::UntrustedCa);
    let trust_store = secrets.path("trust3.pem");
    if has_untrusted_ca {
        std::fs::copy(secrets.path("ca.pem"), &trust_store).expect("a trust store");
        secrets.set(&mut ensemble, 2, ("ssl.quorum.trustStore.location", &trust_store));
    }
    ensemble.start_with_leader(1);
    reload(&ensemble.members[2].server);

    inject(fault, &mut ensemble, &secrets);
    let assert_refused = |cause: &str| {
        let outcome = try_reload(ensemble.members[2].server.process_id());
        let is_refused = outcome.errors.contains(cause);
        assert!(outcome.code == Some(EXIT_INVALID) && is_refused, "{name}: {outcome:?}");
        assert_eq!(ensemble.mode(2), Some(Mode::Follower));
    };
    if has_untrusted_ca {
        assert_refused("would reject certificate");

        // Once the member trusts the new CA, only the leader can reject the certificate.
        let cas = ["ca.pem", "other.pem"].map(|ca| std::fs::read(secrets.path(ca)).expect("a CA"));
        std::fs::write(&trust_store, cas.concat()).expect("a trust store");
    }
    assert_refused("cannot join the leader");
}

cases!(
    a_reload_with_invalid_credentials_is_refused,
    reload_with_fault,
    [
        #[ignore = "part of the release check"]
        wrong_password_with_oxkeeper_leader(Fault::WrongPassword, server_under_test()),
        #[ignore = "part of the release check"]
        wrong_password_with_java39_leader(Fault::WrongPassword, Java39),
        #[ignore = "part of the release check"]
        untrusted_ca_with_oxkeeper_leader(Fault::UntrustedCa, server_under_test()),
        #[ignore = "part of the release check"]
        untrusted_ca_with_java39_leader(Fault::UntrustedCa, Java39),
        #[ignore = "part of the release check"]
        unknown_principal_with_oxkeeper_leader(Fault::UnknownPrincipal, server_under_test()),
        #[ignore = "part of the release check"]
        unknown_principal_with_java39_leader(Fault::UnknownPrincipal, Java39),
    ]
);
