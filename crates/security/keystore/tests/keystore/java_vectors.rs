//! Names as Java writes, reads and matches them: `vectors/README.md`.

use oxkeeper_keystore::{Certificate, is_distinguished_name};

const VECTORS: &str =
    concat!(include_str!("../vectors/names.tsv"), include_str!("../vectors/hosts.tsv"));

fn bytes(hex: &str) -> Vec<u8> {
    hex.as_bytes()
        .chunks(2)
        .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap())
        .collect()
}

fn text(hex: &str) -> String {
    String::from_utf8(bytes(hex)).unwrap()
}

fn element(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let body = parts.concat();
    let length = u16::try_from(body.len()).unwrap().to_be_bytes();
    [&[tag, 0x82, length[0], length[1]], &body[..]].concat()
}

/// A certificate that has nothing but its subject.
fn certificate(subject: &[u8]) -> Vec<u8> {
    let time = element(23, &[b"260101000000Z"]);
    let empty = element(0x30, &[]);
    element(
        0x30,
        &[&element(
            0x30,
            &[&[2, 1, 1], &empty, &empty, &element(0x30, &[&time, &time]), subject, &empty],
        )],
    )
}

fn lines<'a>(kind: &str) -> Vec<(&'a str, &'a str)> {
    let fields = VECTORS.lines().map(|line| line.split('\t').collect::<Vec<_>>());
    fields
        .filter(|fields| fields[0] == kind)
        .map(|fields| (fields[1], *fields.get(2).unwrap_or(&"")))
        .collect()
}

#[test]
fn subjects_are_written_as_java_writes_them() {
    let subjects = lines("subject");
    assert!(subjects.len() > 200);
    for (der, name) in subjects {
        let certificate =
            Certificate::from_der(&certificate(&bytes(der))).unwrap_or_else(|_| panic!("{der}"));
        assert_eq!(certificate.subject(), text(name), "{der}");
    }
}

#[test]
fn distinguished_names_are_validated_as_in_java() {
    let texts = lines("text");
    assert!(texts.len() > 400);
    let wrong: Vec<_> = texts
        .iter()
        .filter(|(name, valid)| is_distinguished_name(&text(name)).to_string() != *valid)
        .collect();
    let shown: Vec<_> = wrong.iter().map(|(name, valid)| (text(name), valid)).collect();
    assert!(wrong.is_empty(), "{} differ: {shown:#?}", wrong.len());
}

#[test]
fn hostname_verification_matches_zookeeper() {
    let (hosts, _) = lines("hosts")[0];
    let certificates = lines("certificate");
    assert!(certificates.len() > 80);
    for (der, expected) in certificates {
        let certificate = Certificate::from_der(&bytes(der)).unwrap();
        let named: Vec<_> =
            hosts.split(' ').filter(|host| certificate.matches_host(host)).collect();
        assert_eq!(named.join(" "), expected, "{der}");
    }
}

/// Whatever a peer's certificate says: its subject is an id that ACLs can have, or the certificate
/// is refused.
#[test]
fn corrupt_subjects_are_rejected_or_yield_valid_names() {
    let mut random = fastrand::Rng::with_seed(15);
    let (mut read, mut refused) = (0, 0);
    for (der, _) in lines("subject").into_iter().cycle().take(5_000) {
        let mut subject = bytes(der);
        for _ in 0..=random.usize(..3) {
            let at = random.usize(..subject.len());
            subject[at] = if random.usize(..2) == 0 {
                random.usize(..256) as u8
            } else {
                subject[at] ^ 1 << random.usize(..8)
            };
        }
        match Certificate::from_der(&certificate(&subject)) {
            Ok(certificate) => {
                let name = certificate.subject();
                // Java does not read the escaped carriage return that it writes, either.
                assert!(name.contains("\\\r") || is_distinguished_name(&name), "{name:?}");
                read += 1;
            }
            Err(_) => refused += 1,
        }
    }
    assert!(read > 1000 && refused > 1000, "{read} {refused}");
}
