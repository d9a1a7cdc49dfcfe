//! Compares certificate validation with ZooKeeper's trust manager in real handshakes, as server and
//! as client. `openssl` issues the certificates.
//!
//! The version of TLS matters only for the key that signs the handshake, and the role only for the
//! peer's own certificate. The other cases try both only in the soak.

mod chain_cases;
mod crl_scopes;
mod issuing;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::{ChildStdout, Command, Stdio};
use std::time::Duration;

use issuing::{CA_EXTENSIONS, CertificateFactory, EXPIRED, LEAF_EXTENSIONS};
use oxkeeper_compat_tests::clients::c_library::output_within;
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, class_path, four_letter, free_port, oxkeeper_binary,
};
use oxkeeper_compat_tests::support::jdk::jdk_command;
use oxkeeper_compat_tests::support::paths::workspace;
use oxkeeper_server_runtime::tls::{self, Context, Family, Phase, PortMode, Side};
use oxkeeper_testkit::{ChildGuard, is_soak, wait_for};

const TIMEOUT: Duration = Duration::from_secs(60);
const VERSIONS: [&str; 2] = ["TLSv1.3", "TLSv1.2"];

/// The cases that are judged otherwise than by Java, whether we accept them, and in which
/// versions. `docs/reference/compatibility.md` gives the reasons.
const DIFFERENCES: &[(&str, bool, &[&str])] = &[
    ("key ED448", false, &VERSIONS),
    ("key RSA-PSS:2048", false, &["TLSv1.2"]),
    ("signed with ED448", false, &VERSIONS),
    ("limit of the root broken", false, &VERSIONS),
    ("permitted domain, only /CN=alice", true, &VERSIONS),
    ("trusted issuer of version 1", false, &VERSIONS),
    ("leaf for Netscape's servers", true, &VERSIONS),
    ("signed with RSA:2048 -md sha224", true, &["TLSv1.3"]),
];

/// The key store and the trust store of one end.
type Stores<'a> = [&'a str; 2];

/// `Peer.java`.
struct Java {
    process: ChildGuard,
    answers: BufReader<ChildStdout>,
}

impl Java {
    fn start() -> Self {
        let mut command = jdk_command("java");
        command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp"]);
        command.arg(class_path(Subject::Java39));
        command
            .arg(workspace().join("compat-tests/tests/security/certificate_validation/Peer.java"));
        let mut process = ChildGuard::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
        Self { answers: BufReader::new(process.stdout.take().unwrap()), process }
    }

    fn send(&mut self, arguments: &[&str]) {
        writeln!(self.process.stdin.as_mut().unwrap(), "{}", arguments.join("\t")).unwrap();
    }

    fn verdict(&mut self) -> Result<(), String> {
        let mut line = String::new();
        assert_ne!(self.answers.read_line(&mut line).unwrap(), 0, "Java has ended");
        if line == "served\n" { Ok(()) } else { Err(line) }
    }

    /// Java is at both ends.
    fn handshake_with_itself(
        &mut self,
        version: &str,
        server: Stores,
        client: Stores,
    ) -> Result<(), String> {
        self.send(&[version, "both", server[0], server[1], client[0], client[1]]);
        self.verdict()
    }

    /// We are at one end.
    fn handshake_with_oxkeeper(
        &mut self,
        version: &str,
        side: Side,
        own: Stores,
        peer: Stores,
    ) -> Result<(), String> {
        let context = context(version, side, own)?;
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port().to_string();
        let role = if side == Side::Server { "dial" } else { "accept" };
        self.send(&[version, &port, role, peer[0], peer[1]]);
        let oxkeeper_result = exchange(&context, listener.accept().unwrap().0);
        oxkeeper_result.and(self.verdict())
    }
}

fn context(version: &str, side: Side, [keys, trust]: Stores) -> Result<Context, String> {
    let lookup = |name: &str| match name {
        "ssl.keyStore.location" => Some(keys.to_owned()),
        "ssl.trustStore.location" => Some(trust.to_owned()),
        "ssl.enabledProtocols" => Some(version.to_owned()),
        "ssl.hostnameVerification" => Some("false".to_owned()),
        _ => None,
    };
    let options = tls::Options::read(Family::Client, &lookup).unwrap();
    Context::open(options, side).map_err(|error| error.to_string())
}

/// Makes the handshake, sends a byte and waits for one.
fn exchange(context: &Context, mut stream: TcpStream) -> Result<(), String> {
    stream.set_nodelay(true).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut session = match context.side() {
        Side::Server => context.accept(PortMode::Tls, &[]),
        _ => context.dial(&["localhost"]),
    };
    let (mut buffer, mut length) = ([0; 16_384], 0);
    let (mut plain, mut unsent, mut has_sent) = (Vec::new(), Vec::new(), false);
    loop {
        let result = session.receive(&mut buffer[..length], &mut plain, &mut unsent);
        if session.phase() == Phase::Open && !std::mem::replace(&mut has_sent, true) {
            session.send(&[1], &mut unsent).unwrap();
        }
        // A peer that has refused us may be gone already.
        let _ = stream.write_all(&std::mem::take(&mut unsent));
        result.map_err(|error| error.to_string())?;
        if !plain.is_empty() {
            return Ok(());
        }
        length = stream.read(&mut buffer).map_err(|error| error.to_string())?;
        if length == 0 {
            return Err("closed".to_owned());
        }
    }
}

#[test]
fn certificate_chains_are_validated_as_in_java() {
    let (files, mut java) = (CertificateFactory::new(), Java::start());
    let default = files.request("/CN=judge", None, LEAF_EXTENSIONS).issue();
    let (default_keys, default_trust) =
        (files.key_store(&[&default]), files.trust_store(&[&default]));
    let (chain_cases, mut failures, mut counts) = (chain_cases::all(&files), Vec::new(), [0, 0]);
    for chain_cases::ChainCase { name, trust_store, key_store } in &chain_cases {
        let (verifier, peer) = ([&*default_keys, trust_store], [&**key_store, &default_trust]);
        let is_key_case = name.starts_with("key ");
        for version in &VERSIONS[..if is_key_case || is_soak() { 2 } else { 1 }] {
            let different = DIFFERENCES.iter().find(|it| it.0 == name && it.2.contains(version));
            let roles = [(Side::Server, Side::Client), (Side::Client, Side::Server)];
            let is_leaf_case =
                is_key_case || name.starts_with("leaf ") || name.starts_with("pinned ");
            for &(side, other) in &roles[..if is_leaf_case || is_soak() { 2 } else { 1 }] {
                let java_result = match side {
                    Side::Server => java.handshake_with_itself(version, verifier, peer),
                    _ => java.handshake_with_itself(version, peer, verifier),
                };
                counts[usize::from(java_result.is_ok())] += 1;
                let expected = different.map_or(java_result.is_ok(), |it| it.1);
                let mut oxkeeper_result =
                    vec![java.handshake_with_oxkeeper(version, side, verifier, peer)];
                if is_key_case {
                    oxkeeper_result
                        .push(java.handshake_with_oxkeeper(version, other, peer, verifier));
                }
                // A difference that has gone must go from the list, too.
                let is_stale =
                    side == Side::Server && different.is_some() && expected == java_result.is_ok();
                if is_stale
                    || oxkeeper_result
                        .iter()
                        .any(|oxkeeper_result| oxkeeper_result.is_ok() != expected)
                {
                    failures.push(format!(
                        "{name}, {version}, {side:?}: Java {java_result:?}, we {oxkeeper_result:?}"
                    ));
                }
            }
        }
    }
    println!("{} set-ups; Java has refused and served {counts:?} handshakes", chain_cases.len());
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(counts[0] > 50 && counts[1] > 100, "{counts:?}");
}

/// The JDK cannot limit the curves of one connection, so the peer is OpenSSL.
#[test]
fn key_exchange_works_on_every_curve() {
    let files = CertificateFactory::new();
    for curve in ["X25519", "P-256", "P-384", "P-521"] {
        // In TLS 1.2 the curve of a certificate must be among those of the exchange.
        let key = if curve == "X25519" { "ED25519" } else { curve };
        let own = files.request("/CN=localhost", None, LEAF_EXTENSIONS).key(key).issue();
        let store = files.key_store(&[&own]);
        for (version, flag) in VERSIONS.into_iter().zip(["-tls1_3", "-tls1_2"]) {
            for side in [Side::Server, Side::Client] {
                let context = context(version, side, [&store, &store]).unwrap();
                let listener = TcpListener::bind("127.0.0.1:0").unwrap();
                let (tool, option, address) = match side {
                    Side::Server => ("s_client", "-connect", listener.local_addr().unwrap()),
                    _ => ("s_server", "-accept", ([127, 0, 0, 1], free_port()).into()),
                };
                let mut command = Command::new("openssl");
                command.args([tool, option, &address.to_string(), flag, "-quiet", "-cert", &store]);
                command.args(["-groups", curve]).stdin(Stdio::piped());
                let mut peer =
                    ChildGuard::spawn(command.stdout(Stdio::null()).stderr(Stdio::null()));
                peer.stdin.as_mut().unwrap().write_all(b"hello\n").unwrap();
                listener.set_nonblocking(true).unwrap();
                let stream = wait_for("openssl", || match side {
                    Side::Server => listener.accept().ok().map(|(stream, _)| stream),
                    _ => TcpStream::connect(address).ok(),
                });
                assert_eq!(exchange(&context, stream), Ok(()), "{curve} {version} {side:?}");
            }
        }
    }
}

#[test]
fn running_server_reloads_its_certificate_and_crl() {
    let files = CertificateFactory::new();
    let root = files.request("/CN=root", None, CA_EXTENSIONS).issue();
    let issue = |subject| files.request(subject, Some(&root), "subjectAltName=DNS:localhost");
    let (app, other, own) =
        (issue("/CN=app").issue(), issue("/CN=other").issue(), issue("/CN=zk").issue());
    let expired = issue("/CN=zk").key(&own.key).validity(EXPIRED).issue();
    let (crls, port) = (files.crl_revoking(&root, &other), free_port());
    let options = Options::default()
        .line("secureClientPort", &port.to_string())
        .line("secureClientPortAddress", "127.0.0.1")
        .line("ssl.keyStore.location", &expired.certificate)
        .line("ssl.keyStore.keyLocation", &own.key)
        .line("ssl.trustStore.location", &root.certificate)
        .line("ssl.revocationList.location", &crls);
    let server = Server::start(Subject::Oxkeeper, &options);
    let health = || four_letter(server.address(), b"hlth").unwrap();
    let call = |more: &[String]| {
        let mut command = Command::new(oxkeeper_binary());
        command.args(["4lw", "-Dzookeeper.client.secure=true"]).args(more);
        for (name, file) in [
            ("keyStore.location", &app.certificate),
            ("keyStore.keyLocation", &app.key),
            ("trustStore.location", &root.certificate),
        ] {
            command.arg(format!("-Dzookeeper.ssl.{name}={file}"));
        }
        output_within(command.args(["srvr", &format!("localhost:{port}")]), TIMEOUT).1
    };
    assert!(health().contains("expired on 2021-01-01 00:00:00 UTC"), "{}", health());
    assert!(call(&[]).contains("expired on 2021-01-01"), "{}", call(&[]));

    std::fs::rename(&own.certificate, &expired.certificate).unwrap();
    server.wait_until("the new certificate", || !health().contains("\"certificate\""));
    assert!(call(&[]).contains("Mode: standalone"), "{}", call(&[]));
    let against_server = files.crl_revoking(&root, &expired);
    let text = call(&[format!("-Dzookeeper.ssl.revocationList.location={against_server}")]);
    assert!(text.contains("has been revoked"), "{text}");

    std::fs::write(&crls, "not yet").unwrap();
    server.wait_until("the finding", || health().contains("the file contains no CRL"));
    assert!(call(&[]).contains("Mode: standalone"), "{}", call(&[]));
    std::fs::rename(files.crl_revoking(&root, &app), &crls).unwrap();
    server.wait_until("the new list", || !health().contains("\"certificate\""));
    assert!(!call(&[]).contains("Mode:"));
    server.wait_for_log("has been revoked");
}
