//! Fuzzes the decoders of unauthenticated input, and the parsers of key stores, JAAS files and
//! `krb5.conf`.

use crate::assert_bounded_memory;
use crate::tls_script::Fixture;
use hmac::{Hmac, KeyInit, Mac};
use oxkeeper_java_text::pattern::Pattern;
use oxkeeper_kerberos::{Kerberos, Profile};
use oxkeeper_keystore::{Certificate, NameKind, SanIdentity, is_distinguished_name};
use oxkeeper_sasl::{
    Acceptor, DigestAcceptor, DigestInitiator, GssAcceptor, Initiator, InitiatorStep, JaasFile,
    KerberosLogin, Login, Members, PrincipalRules, Progress, QuorumAcceptor, QuorumInitiator,
    Refusal, Service, UnmappedPolicy, Users, Verdict,
};
use oxkeeper_tls::{Context, Family, FirstBytes, Options, Phase, PortMode, Side, first_bytes};
use sha1::{Digest, Sha1};
use std::sync::{Arc, LazyLock};

const STORES: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../crates/security/keystore/tests/stores/");

/// The beginning of a connection to a port with TLS. The first byte selects the port's mode and how
/// the rest is cut.
pub fn tls(bytes: &[u8]) {
    static SERVER: LazyLock<Context> = LazyLock::new(|| {
        let store = |name: &str| match name {
            "ssl.keyStore.location" => Some(format!("{STORES}server.pem")),
            "ssl.trustStore.location" => Some(format!("{STORES}ca.pem")),
            _ => None,
        };
        Context::open(Options::read(Family::Client, &store).expect("options"), Side::Server)
            .expect("stores")
    });
    let Some((control, bytes)) = bytes.split_first() else { return };
    // What the first bytes have told stays true.
    let detections: Vec<FirstBytes> =
        (0..=bytes.len().min(8)).map(|count| first_bytes(&bytes[..count])).collect();
    assert!(
        detections.windows(2).all(|pair| pair[0] == FirstBytes::Unclear || pair[0] == pair[1]),
        "{detections:?}"
    );
    let mode = if control & 1 == 0 { PortMode::Tls } else { PortMode::Either };
    let mut session = SERVER.accept(mode, &[]);
    let (mut plain, mut unsent, mut sent) = (Vec::new(), Vec::new(), 0);
    for piece in bytes.chunks(1 + usize::from(control >> 1)) {
        sent += piece.len();
        if session.receive(&mut piece.to_vec(), &mut plain, &mut unsent).is_err() {
            break;
        }
    }
    assert_ne!(session.phase(), Phase::Open, "clients need a certificate");
    assert_eq!(plain, if session.phase() == Phase::Plain { &bytes[..sent] } else { &[] });
    assert!(
        unsent.len() < 10_000 && session.waiting_bytes() <= 2 * sent.max(64),
        "{} {}",
        unsent.len(),
        session.waiting_bytes()
    );
}

/// The record layer after a completed handshake, against a model of TLS 1.2 and 1.3.
pub fn tls_records(bytes: &[u8]) {
    static FIXTURE: LazyLock<Fixture> = LazyLock::new(|| Fixture::new(STORES));
    FIXTURE.run(bytes);
}

/// A JAAS file. What was read is written in a plain form, and must mean the same.
pub fn jaas(bytes: &[u8]) {
    let property = |name: &str| (name.len() < 4).then(|| "value".to_owned());
    let Ok(file) = assert_bounded_memory(bytes, 192, |bytes| JaasFile::read(bytes, &property))
    else {
        return;
    };
    for section in ["Server", "Client", "QuorumServer", "QuorumLearner", ""] {
        let Some(modules) = file.section(section) else { continue };
        let mut written = format!("{} {{\n", quoted(section));
        for module in modules {
            written += &format!("{} required", quoted(&module.class));
            module.options.iter().for_each(|(name, value)| {
                written += &format!(" {}={}", quoted(name), quoted(value))
            });
            written += ";\n";
        }
        let _ = file.login(section);
        // A value that looks like a property would be replaced once more.
        if !written.contains("${") {
            let again = JaasFile::parse(&(written + "};"), &property).expect("our own text");
            assert_eq!(again.section(section), Some(modules));
        }
    }
}

fn quoted(text: &str) -> String {
    let escaped: String = text
        .chars()
        .map(|c| match c {
            '"' | '\\' => format!("\\{c}"),
            '\n' => "\\n".to_owned(),
            '\r' => "\\r".to_owned(),
            _ => c.to_string(),
        })
        .collect();
    format!("\"{escaped}\"")
}

/// Rules of `security.auth_to_local`. The input is also tried as one expression, and as its own
/// text and replacement. Quoted, it must match itself.
pub fn rules(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    if let Ok(rules) = PrincipalRules::parse(&text, "R", UnmappedPolicy::Refused) {
        let _ = (rules.id("alice@R"), rules.id("zk/host.example@OTHER"));
    }
    if let Ok(pattern) = Pattern::new(&text) {
        let _ = (pattern.matches(&text), pattern.replace(&text, &text, true));
    }
    if !text.contains(r"\E") {
        let quoted = Pattern::new(&format!(r"\Q{text}\E")).expect("a quotation");
        assert_eq!(quoted.matches(&text), Ok(true));
    }
}

/// A `krb5.conf`, without the files that it includes.
pub fn krb5_conf(bytes: &[u8]) {
    let profile = assert_bounded_memory(bytes, 128, Profile::parse);
    let _ = profile.libdefaults_value("default_realm");
    assert!(profile.rewritten().is_none_or(|text| !text.contains('\r')));
}

/// A store of any format. JKS, JCEKS and BCFKS get the right checksum, so that their entries are
/// read. Memory is measured only for JKS and PEM, whose structures are not copied from layer to
/// layer.
pub fn key_store(bytes: &[u8]) {
    const PASSWORD: &str = "changeit";
    let mut store = bytes.to_vec();
    if (bytes.starts_with(&[0xfe, 0xed, 0xfe, 0xed]) || bytes.starts_with(&[0xce; 4]))
        && let Some((signed, checksum)) = store.split_last_chunk_mut::<20>()
    {
        let password: Vec<u8> = PASSWORD.encode_utf16().flat_map(u16::to_be_bytes).collect();
        *checksum = Sha1::new()
            .chain_update(password)
            .chain_update("Mighty Aphrodite")
            .chain_update(signed)
            .finalize()
            .into();
        let _ = assert_bounded_memory(&store, 32, |store| {
            oxkeeper_keystore::read(store, PASSWORD, None)
        });
    } else if bytes.first() == Some(&0x30) {
        let _ = oxkeeper_keystore::read(&store, PASSWORD, None);
        let _ = oxkeeper_keystore::read(&as_bcfks(&store), "", None);
    } else {
        let _ = assert_bounded_memory(&store, 32, |store| oxkeeper_keystore::read(store, "", None));
    }
}

fn element(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let body = parts.concat();
    [&[tag, 0x83], &(body.len() as u32).to_be_bytes()[1..], &body[..]].concat()
}

/// Puts the right MAC for the empty password under the content of a BCFKS store. Its key is one
/// block of PBKDF2 with SHA-1, one iteration and no salt.
fn as_bcfks(content: &[u8]) -> Vec<u8> {
    const PBKDF2: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x05\x0c";
    const HMAC_SHA1: &[u8] = b"\x06\x08\x2a\x86\x48\x86\xf7\x0d\x02\x07";
    let mac = |key: &[u8], data: &[u8]| {
        let keyed = Hmac::<Sha1>::new_from_slice(key).expect("any length");
        keyed.chain_update(data).finalize().into_bytes().to_vec()
    };
    let purpose: Vec<u8> = "INTEGRITY_CHECK\0".encode_utf16().flat_map(u16::to_be_bytes).collect();
    let derivation = element(0x30, &[PBKDF2, &element(0x30, &[&[4, 0, 2, 1, 1, 2, 1, 20]])]);
    let value = element(4, &[&mac(&mac(&purpose, &[0, 0, 0, 1]), content)]);
    element(0x30, &[content, &element(0x30, &[&element(0x30, &[HMAC_SHA1]), &derivation, &value])])
}

/// A certificate that a peer shows, and one whose subject is the input.
pub fn certificate(bytes: &[u8]) {
    let (time, empty) = (element(23, &[b"260101000000Z"]), element(0x30, &[]));
    let dates = element(0x30, &[&time, &time]);
    let named =
        element(0x30, &[&element(0x30, &[&[2, 1, 1], &empty, &empty, &dates, bytes, &empty])]);
    for der in [bytes, &named] {
        let Ok(certificate) = assert_bounded_memory(der, 32, Certificate::from_der) else {
            continue;
        };
        // A byte is at most an escaped character, and a number of an object identifier has up to 39
        // digits.
        let subject = assert_bounded_memory(der, 128, |_| certificate.subject());
        // Java does not read the escaped carriage return that it writes, either.
        assert!(
            subject.contains("\\\r") || is_distinguished_name(&subject),
            "no ACL could have the id {subject:?}"
        );
        static ANY: LazyLock<Pattern> = LazyLock::new(|| Pattern::new(".*").expect("a pattern"));
        for kind in (0..=8).filter_map(NameKind::from_number) {
            let choice = SanIdentity {
                kind,
                match_pattern: ANY.clone(),
                extract_pattern: ANY.clone(),
                group: 0,
            };
            assert_ne!(choice.of(&certificate).as_deref(), Ok(""));
        }
        let _ = (certificate.matches_host("localhost"), certificate.matches_host("127.0.0.1"));
    }
    let _ = is_distinguished_name(&String::from_utf8_lossy(bytes));
    crate::x509::decode(bytes);
}

/// Users of whom nobody knows the password.
fn users() -> Arc<Users> {
    static USERS: LazyLock<Arc<Users>> = LazyLock::new(|| {
        let file = "Server { org.apache.zookeeper.server.auth.DigestLoginModule required \
                    user_bob=\"nobody knows\"; };";
        match JaasFile::parse(file, &|_| None).expect("a file").login("Server").expect("a section")
        {
            Login::Digest(users) => Arc::new(users),
            Login::Kerberos(_) => unreachable!("the module is another one"),
        }
    });
    USERS.clone()
}

/// DIGEST-MD5: a client's response, and a server's challenge. Neither proves anything.
pub fn digest_login(bytes: &[u8]) {
    let mut server = DigestAcceptor::new(Service::Clients, users(), [7; 30]);
    // The first token is ignored, unless it begins with the tag of GSSAPI.
    match (server.step(bytes), bytes.first() == Some(&0x60)) {
        (Ok(Verdict::Continue(_)), false) | (Err(Refusal::OtherMechanism { .. }), true) => {}
        (other, _) => panic!("the first token has led to {other:?}"),
    }
    assert!(assert_bounded_memory(bytes, 8, |bytes| server.step(bytes)).is_err());
    let mut client = DigestInitiator::new(Service::Clients, "bob", "guess", None, [7; 30]);
    client.step(b"").expect("the beginning");
    if let Ok(InitiatorStep::Send(answer)) =
        assert_bounded_memory(bytes, 8, |bytes| client.step(bytes))
    {
        assert!(answer.len() <= 4 * bytes.len() + 400);
        assert!(client.step(bytes).is_err(), "the server has not proven itself");
    }
}

/// Packets of a login between servers. The first byte says whether a login is required, and how the
/// rest is cut, which must make no difference.
pub fn quorum_login(bytes: &[u8]) {
    let Some((control, bytes)) = bytes.split_first() else { return };
    let accept = |piece: usize| {
        let digest = DigestAcceptor::new(Service::Servers, users(), [7; 30]);
        let mut server = QuorumAcceptor::new(Box::new(digest), Members::AnyUser, control & 1 == 0);
        let (mut received, mut unsent, mut progress) =
            (Vec::new(), Vec::new(), Ok(Progress::Waiting));
        for part in bytes.chunks(piece) {
            received.extend_from_slice(part);
            progress = server.receive(&mut received, &mut unsent);
            if progress != Ok(Progress::Waiting) {
                break;
            }
        }
        assert!(!matches!(progress, Ok(Progress::Authenticated(_))));
        (progress, unsent)
    };
    let whole = assert_bounded_memory(bytes, 8, |bytes| accept(bytes.len().max(1)));
    assert_eq!(accept(1 + usize::from(control >> 1)), whole);
    let digest = DigestInitiator::new(Service::Servers, "bob", "guess", Some("bob"), [7; 30]);
    let (mut client, mut unsent) = (QuorumInitiator::new(Box::new(digest)), Vec::new());
    assert!(!matches!(
        client.receive(&mut bytes.to_vec(), &mut unsent),
        Ok(Progress::Authenticated(_))
    ));
}

/// A client's first token for Kerberos, as the system's library gets it. The keytab opens the
/// tickets among the seeds, which come years too late.
pub fn kerberos_token(bytes: &[u8]) {
    static ACCEPTOR: LazyLock<oxkeeper_kerberos::Acceptor> = LazyLock::new(|| {
        let keytab = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../crates/security/kerberos/tests/tickets/zookeeper.keytab"
        )
        .to_owned();
        let principal = "zookeeper/localhost@TEST.LOCAL".to_owned();
        let login = KerberosLogin {
            principal: Some(principal),
            keytab: Some(keytab),
            ..KerberosLogin::default()
        };
        Kerberos::load()
            .and_then(|library| library.acceptor(&login))
            .unwrap_or_else(|error| panic!("{error}"))
    });
    let mut server = GssAcceptor::new(ACCEPTOR.context());
    if let Ok(Verdict::Continue(_)) = server.step(bytes) {
        assert!(!matches!(server.step(bytes), Ok(Verdict::Done(_))));
    }
}
