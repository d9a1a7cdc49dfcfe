//! GSSAPI authentication with a local KDC, between Oxkeeper's client and server and with Java.

use oxkeeper_compat_tests::servers::kdc::{Kdc, REALM};
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject, TemporaryDirectory};
use oxkeeper_compat_tests::support::jdk::jdk_command;
use oxkeeper_driver::client::State;
use oxkeeper_driver::{Builder, Properties, Security};
use oxkeeper_kerberos::{Initiator, Kerberos};
use oxkeeper_sasl::{
    Acceptor, Authenticated, GssAcceptor, GssInitiator, Initiator as _, InitiatorStep,
    KerberosLogin, Verdict,
};
use oxkeeper_testkit::wait_until;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::process::{Child, Command};
use std::{env, fs, thread};

/// The keys of a principal in one of the KDC's keytabs.
fn login(kdc: &Kdc, principal: &str, keytab: &str) -> KerberosLogin {
    let keytab = kdc.file(keytab).display().to_string();
    KerberosLogin {
        principal: Some(format!("{principal}@{REALM}")),
        keytab: Some(keytab),
        ..KerberosLogin::default()
    }
}

/// Java, which connects to the listener twice: as a client, then as a server.
fn start_java(kdc: &Kdc, listener: &TcpListener) -> Child {
    let (alice, service) = (
        kdc.module("alice", "alice.keytab"),
        kdc.module("zookeeper/localhost", "zookeeper.keytab"),
    );
    let service = service.replace(';', " isInitiator=false;");
    let sections = format!(
        "com.sun.security.jgss.initiate {{ {alice} }};\ncom.sun.security.jgss.accept {{ {service} \
         }};\n"
    );
    fs::write(kdc.file("jaas.conf"), sections).unwrap();
    jdk_command("java")
        .args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"])
        .arg(format!("-Djava.security.krb5.conf={}", kdc.file("krb5.conf").display()))
        .arg(format!("-Djava.security.auth.login.config={}", kdc.file("jaas.conf").display()))
        .arg("-Djavax.security.auth.useSubjectCredsOnly=false")
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/security/kerberos_tokens/JavaPeer.java"))
        .arg(listener.local_addr().unwrap().port().to_string())
        .spawn()
        .unwrap()
}

/// Authenticates in memory. Returns the identity, and the client's first token.
fn authenticate(server: &mut GssAcceptor, initiator: &Initiator) -> (Authenticated, Vec<u8>) {
    let mut client = GssInitiator::new(initiator.context("zookeeper", "localhost").unwrap());
    let (mut token, mut first) = (Vec::new(), None);
    loop {
        let (InitiatorStep::Send(response) | InitiatorStep::SendLast(response)) =
            client.step(&token).unwrap()
        else {
            panic!("no answer")
        };
        first.get_or_insert_with(|| response.clone());
        match server.step(&response).unwrap() {
            Verdict::Continue(next) => token = next,
            Verdict::Done(identity) => return (identity, first.unwrap()),
        }
    }
}

fn send(stream: &mut TcpStream, token: &[u8]) {
    stream.write_all(&[&(token.len() as i32).to_be_bytes(), token].concat()).unwrap();
}

fn receive(stream: &mut TcpStream) -> Vec<u8> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).unwrap();
    let mut token = vec![0; usize::try_from(i32::from_be_bytes(length)).unwrap_or(0)];
    stream.read_exact(&mut token).unwrap();
    token
}

/// Runs the calling test again in a child process, and calls `test` there with a new KDC.
///
/// The GSSAPI library reads `KRB5_CONFIG` from the environment, and one test counts the threads and
/// descriptors of the whole process.
fn in_own_process(test: impl FnOnce(&mut Kdc, Kerberos)) {
    const CHILD_MARKER: &str = "OXKEEPER_TEST_CHILD";
    if env::var_os(CHILD_MARKER).is_some() {
        let mut kdc = Kdc::start();
        fs::copy(kdc.file("krb5.conf"), env::var_os("KRB5_CONFIG").unwrap()).unwrap();
        test(&mut kdc, Kerberos::load().unwrap());
        return;
    }
    let directory = TemporaryDirectory::new();
    let output = Command::new(env::current_exe().unwrap())
        .args(["--exact", thread::current().name().expect("the name of the test")])
        .env(CHILD_MARKER, "1")
        .env("KRB5_CONFIG", directory.path.join("krb5.conf"))
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    // A filter that matches no test would also exit with 0.
    assert!(output.status.success() && text.contains(" 1 passed;"), "{text}");
}

/// Returns a function that accepts one client with the keys of `zookeeper/localhost`.
fn acceptor_factory(kdc: &Kdc, kerberos: Kerberos) -> impl Fn() -> GssAcceptor {
    let acceptor =
        kerberos.acceptor(&login(kdc, "zookeeper/localhost", "zookeeper.keytab")).unwrap();
    move || GssAcceptor::new(acceptor.context())
}

#[test]
fn token_is_accepted_once_and_corrupt_copies_never() {
    in_own_process(|kdc, kerberos| {
        assert_eq!(kerberos.default_realm().unwrap(), REALM);
        let accept = acceptor_factory(kdc, kerberos);
        let alice = kerberos.initiator(&login(kdc, "alice", "alice.keytab")).unwrap();
        let (identity, ticket) = authenticate(&mut accept(), &alice);
        assert_eq!(
            (identity.name.as_str(), identity.authorization_id, identity.token),
            ("alice@TEST.LOCAL", None, None)
        );
        let error = accept().step(&ticket).unwrap_err().to_string();
        assert!(error.contains("a ticket was used a second time"), "{error}");
        assert_corrupt_tokens_are_rejected(&ticket, accept);
    });
}

#[test]
fn gssapi_interoperates_with_java_as_client_and_server() {
    in_own_process(|kdc, kerberos| {
        let accept = acceptor_factory(kdc, kerberos);
        let alice = kerberos.initiator(&login(kdc, "alice", "alice.keytab")).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut java = start_java(kdc, &listener);
        accept_java_client(&mut listener.accept().unwrap().0, &mut accept());
        authenticate_to_java(&mut listener.accept().unwrap().0, &alice);
        assert!(java.wait().unwrap().success());
    });
}

/// Only the CLI continues without SASL.
#[test]
fn rust_client_fails_without_a_ticket() {
    in_own_process(|kdc, _| {
        let (jaas, cache) = (kdc.file("client.conf"), kdc.file("nowhere.cache"));
        let module = "com.sun.security.auth.module.Krb5LoginModule required useTicketCache=true";
        fs::write(&jaas, format!("Client {{ {module} ticketCache={cache:?}; }};")).unwrap();
        let mut properties = Properties::default();
        properties.define(&format!("java.security.auth.login.config={}", jaas.display()));
        let server = Server::start(Subject::Java39, &Options::default());
        let builder = Builder::new(&server.address().to_string(), 30_000).unwrap();
        let client =
            builder.security(Security::from_properties(&properties).unwrap()).start().unwrap();
        wait_until("the state AuthFailed", || client.state() == State::AuthFailed);
    });
}

fn accept_java_client(stream: &mut TcpStream, server: &mut GssAcceptor) {
    let identity = loop {
        match server.step(&receive(stream)).unwrap() {
            Verdict::Continue(token) => send(stream, &token),
            Verdict::Done(identity) => break identity,
        }
    };
    assert_eq!(identity.name, "alice@TEST.LOCAL");
}

fn authenticate_to_java(stream: &mut TcpStream, alice: &Initiator) {
    let mut client = GssInitiator::new(alice.context("zookeeper", "localhost").unwrap());
    let mut token = Vec::new();
    loop {
        match client.step(&token).unwrap() {
            InitiatorStep::Send(response) => send(stream, &response),
            InitiatorStep::SendLast(response) => {
                send(stream, &response);
                break;
            }
            InitiatorStep::Done => panic!("the client has the last word"),
        }
        token = receive(stream);
    }
    assert!(receive(stream).is_empty(), "the last token is null");
    assert_eq!(receive(stream), b"alice@TEST.LOCAL");
}

/// What a stranger sends reaches the library as it came.
fn assert_corrupt_tokens_are_rejected(ticket: &[u8], accept: impl Fn() -> GssAcceptor) {
    let mut state = 15_u64;
    let mut below = |bound: usize| {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) as usize % bound
    };
    for _ in 0..300 {
        let mut token = ticket.to_vec();
        for _ in 0..1 + below(3) {
            let at = below(token.len());
            token[at] ^= 1 << below(8);
        }
        token.truncate(if below(3) == 0 { below(token.len()) } else { token.len() });
        assert!(accept().step(&token).is_err());
    }
}

#[test]
fn keytab_and_principal_errors_state_the_remedy() {
    in_own_process(|kdc, kerberos| {
        let refused = |login: &KerberosLogin| kerberos.acceptor(login).err().unwrap().to_string();
        for (principal, keytab, expected) in [
            ("zookeeper/other", "zookeeper.keytab", "the keytab has no such principal"),
            ("zookeeper/localhost", "nowhere.keytab", "correct keyTab in the JAAS file"),
        ] {
            let error = refused(&login(kdc, principal, keytab));
            assert!(error.contains(expected), "{error}");
        }
        assert!(refused(&KerberosLogin::default()).contains("the login module has no principal"));
        let alice = kerberos.initiator(&login(kdc, "alice", "alice.keytab")).unwrap();
        let error =
            alice.context("zookeeper", "nowhere").unwrap().step(&[]).unwrap_err().to_string();
        assert!(error.contains("add the principal to the KDC"), "{error}");
    });
}

/// As in Java, a section may name both, and either will do.
#[test]
fn either_ticket_cache_or_keytab_suffices() {
    in_own_process(|kdc, kerberos| {
        let accept = acceptor_factory(kdc, kerberos);
        let with = |keytab: &str, cache: &str| {
            let ticket_cache = Some(kdc.file(cache).display().to_string());
            kerberos
                .initiator(&KerberosLogin {
                    uses_ticket_cache: true,
                    ticket_cache,
                    ..login(kdc, "alice", keytab)
                })
                .unwrap()
        };
        let get_ticket = |principal: &str, keytab: &str, cache: &str| {
            let mut kinit = Command::new("kinit");
            kinit
                .arg("-k")
                .arg("-t")
                .arg(kdc.file(keytab))
                .arg("-c")
                .arg(kdc.file(cache))
                .arg(principal);
            assert!(kinit.status().unwrap().success());
        };
        get_ticket("alice", "alice.keytab", "alice.cache");
        get_ticket("zookeeper/localhost", "zookeeper.keytab", "other.cache");
        for (keytab, cache) in [
            ("nowhere.keytab", "alice.cache"),
            ("zookeeper.keytab", "alice.cache"),
            ("alice.keytab", "nowhere.cache"),
            ("alice.keytab", "other.cache"),
        ] {
            assert_eq!(
                authenticate(&mut accept(), &with(keytab, cache)).0.name,
                "alice@TEST.LOCAL",
                "{keytab} {cache}"
            );
        }
        for (keytab, remedy) in [
            ("nowhere.keytab", "correct keyTab in the JAAS file"),
            ("zookeeper.keytab", "the keytab has no such principal"),
        ] {
            let file = kdc.file(keytab).display().to_string();
            for initiator in [
                kerberos.initiator(&login(kdc, "alice", keytab)).unwrap(),
                with(keytab, "nowhere.cache"),
            ] {
                let error = initiator.context("zookeeper", "localhost").err().unwrap().to_string();
                assert!(
                    error.contains(&format!("keyTab={file}: ")) && error.contains(remedy),
                    "{error}"
                );
            }
        }
    });
}

/// Java has a thread for each login, which renews its ticket and stays after a change of role
/// (ZOOKEEPER-5059).
#[test]
fn kerberos_logins_leak_no_threads_or_descriptors() {
    in_own_process(|kdc, kerberos| {
        let count = |what: &str| fs::read_dir(format!("/proc/self/{what}")).unwrap().count();
        let log_in = || {
            let acceptor =
                kerberos.acceptor(&login(kdc, "zookeeper/localhost", "zookeeper.keytab")).unwrap();
            let alice = kerberos.initiator(&login(kdc, "alice", "alice.keytab")).unwrap();
            assert_eq!(
                authenticate(&mut GssAcceptor::new(acceptor.context()), &alice).0.name,
                "alice@TEST.LOCAL"
            );
        };
        log_in();
        let before = (count("task"), count("fd"));
        (0..20).for_each(|_| log_in());
        assert_eq!((count("task"), count("fd")), before, "threads and open files");
    });
}

/// The KDC's port is open, and nobody answers.
#[test]
fn unresponsive_kdc_is_reported() {
    in_own_process(|kdc, kerberos| {
        let port = kdc.stop();
        let _silent = (
            TcpListener::bind(("127.0.0.1", port)).unwrap(),
            UdpSocket::bind(("127.0.0.1", port)).unwrap(),
        );
        let alice = kerberos.initiator(&login(kdc, "alice", "alice.keytab")).unwrap();
        let error = match alice.context("zookeeper", "localhost") {
            Ok(mut context) => context.step(&[]).unwrap_err().to_string(),
            Err(error) => error.to_string(),
        };
        assert!(
            error.contains("TEST.LOCAL") && error.contains("check krb5.conf and the KDC"),
            "{error}"
        );
    });
}

/// The token in `tickets` was made when the clock showed another year, and its ticket is still
/// good.
#[test]
fn clock_skew_is_reported() {
    in_own_process(|_, kerberos| {
        const TICKETS: &str =
            concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/security/kerberos/tests/tickets");
        let principal = Some("zookeeper/localhost@TEST.LOCAL".to_owned());
        let keys = KerberosLogin {
            principal,
            keytab: Some(format!("{TICKETS}/zookeeper.keytab")),
            ..KerberosLogin::default()
        };
        let acceptor = kerberos.acceptor(&keys).unwrap();
        for file in ["plain", "mutual"] {
            let error = GssAcceptor::new(acceptor.context())
                .step(&fs::read(format!("{TICKETS}/{file}")).unwrap())
                .unwrap_err()
                .to_string();
            assert!(error.contains("synchronize the clocks of both machines"), "{error}");
        }
    });
}
