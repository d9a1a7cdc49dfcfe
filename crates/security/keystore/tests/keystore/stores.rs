//! Stores that keytool and OpenSSL have made (`stores/make.sh`), and those of Go programs and
//! Bouncy Castle (`stores/make-foreign.sh`).

use oxkeeper_keystore::{Contents, StoreError, StoreType, read, read_trusted, with_password_file};
use sha1::{Digest, Sha1};
use std::collections::BTreeSet;

const PASSWORD: &str = "changeit";

macro_rules! store {
    ($name:literal) => {
        ($name, &include_bytes!(concat!("../stores/", $name))[..])
    };
}

fn open((name, bytes): (&str, &[u8]), password: &str) -> Contents {
    read(bytes, password, StoreType::of_file_name(name))
        .unwrap_or_else(|error| panic!("{name}: {error}"))
}

fn refused((name, bytes): (&str, &[u8]), password: &str) -> StoreError {
    read(bytes, password, StoreType::of_file_name(name)).expect_err(name)
}

fn subjects(certificates: &[oxkeeper_keystore::Certificate]) -> Vec<String> {
    certificates.iter().map(|certificate| certificate.subject()).collect()
}

#[test]
fn keys_are_loaded_with_their_certificate_chains() {
    let of_ca = &["CN=client,O=Acme,C=DE", "CN=Test CA,O=Acme,C=DE"][..];
    let alone = &["CN=node,O=Acme,C=DE"][..];
    for (store, password, alias, chain) in [
        (store!("keytool.jks"), PASSWORD, "node", alone),
        (store!("keytool8.p12"), PASSWORD, "node", alone),
        (store!("keytool17.p12"), PASSWORD, "node", alone),
        (store!("openssl1.p12"), PASSWORD, "client", of_ca),
        (store!("openssl3.p12"), PASSWORD, "client", of_ca),
        (store!("plain.p12"), "", "client", of_ca),
        (store!("empty-password.p12"), "", "client", of_ca),
        (store!("client.pem"), "", "key", &of_ca[..1]),
        (store!("server.pem"), "", "key", &["CN=server,O=Acme,C=DE", "CN=Test CA,O=Acme,C=DE"]),
    ] {
        let contents = open(store, password);
        let [entry] = &contents.keys[..] else { panic!("{}: {contents:?}", store.0) };
        assert_eq!(
            (&*entry.alias, subjects(&entry.chain)),
            (alias, chain.iter().map(|&name| name.to_owned()).collect()),
            "{}",
            store.0
        );
        assert!(contents.trusted.is_empty() || store.0.ends_with("pem"), "{}", store.0);
        assert!(!contents.has_unused_password);
    }
}

/// All hold the key of the client's certificate, under each encryption and form.
#[test]
fn every_store_format_yields_the_same_key() {
    let expected = open(store!("client.pem"), "").keys[0].key.clone();
    for store in [
        store!("openssl1.p12"),
        store!("openssl3.p12"),
        store!("key-pbes2.pem"),
        store!("key-3des.pem"),
        store!("key-md5des.pem"),
    ] {
        assert!(open(store, PASSWORD).keys[0].key == expected, "{}", store.0);
    }
    for store in [store!("plain.p12"), store!("empty-password.p12"), store!("key-sec1.pem")] {
        assert!(open(store, "").keys[0].key == expected, "{}", store.0);
    }
}

#[test]
fn trust_stores_hold_what_keytool_has_imported() {
    for store in [
        store!("trust.jks"),
        store!("trust.jceks"),
        store!("trust8.p12"),
        store!("trust17.p12"),
        store!("ca.pem"),
    ] {
        let contents = open(store, PASSWORD);
        assert_eq!(subjects(&contents.trusted), ["CN=Test CA,O=Acme,C=DE"], "{}", store.0);
        assert!(contents.keys.is_empty());
    }
    // Java trusts nobody here either: OpenSSL does not write the attribute.
    assert_eq!(open(store!("openssl-nokeys.p12"), PASSWORD), Contents::default());
}

#[test]
fn concatenated_pem_files_and_byte_order_marks_are_accepted() {
    let ((name, server), (_, ca)) = (store!("server.pem"), store!("ca.pem"));
    let joined = [&b"\xef\xbb\xbf"[..], server.trim_ascii_end(), ca].concat();
    let (contents, expected) = (open((name, &joined), ""), open((name, server), ""));
    assert_eq!(contents.keys[0].key, expected.keys[0].key);
    let all = [subjects(&expected.trusted), vec!["CN=Test CA,O=Acme,C=DE".to_owned()]].concat();
    assert_eq!(subjects(&contents.trusted), all);
}

#[test]
fn a_wrong_password_is_named_as_the_cause() {
    for store in [
        store!("keytool.jks"),
        store!("trust.jks"),
        store!("keytool8.p12"),
        store!("trust17.p12"),
        store!("openssl3.p12"),
        store!("key-pbes2.pem"),
        store!("key-3des.pem"),
    ] {
        let kind = StoreType::of_file_name(store.0).unwrap();
        assert_eq!(refused(store, "wrong"), StoreError::WrongPassword(kind), "{}", store.0);
        let without = if kind == StoreType::Pem {
            StoreError::PasswordMissing
        } else {
            StoreError::WrongPassword(kind)
        };
        assert_eq!(refused(store, ""), without, "{}", store.0);
    }
    assert!(open(store!("client.pem"), PASSWORD).has_unused_password);
}

#[test]
fn unsupported_store_errors_include_a_remedy() {
    let certificate = open(store!("ca.pem"), "").trusted[0].der().to_vec();
    // A store of Bouncy Castle with a signature in place of its MAC.
    let bcfks = [0x30, 4, 0x30, 0, 0xa0, 0];
    // One entry of kind 3, without alias and date.
    let secret = [&[0xce; 4][..], &[0, 0, 0, 2, 0, 0, 0, 1, 0, 0, 0, 3], &[0; 10]].concat();
    for (store, error, remedy) in [
        (("x.jceks", &secret[..]), StoreError::Jceks, "-deststoretype PKCS12"),
        (store!("key-traditional.pem"), StoreError::OldEncryption, "openssl pkcs8 -topk8"),
        (("ca.der", &certificate), StoreError::BareCertificate, "openssl x509 -inform der"),
        (("x.bcfks", &bcfks), StoreError::Bcfks, "signed BCFKS"),
        (("x.jks", b""), StoreError::Empty, "copy"),
        (("x.jks", b"hello"), StoreError::Unknown(Some(StoreType::Jks)), "not a JKS store"),
        (("x", b"hello"), StoreError::Unknown(None), "use JKS, PKCS12 or PEM"),
    ] {
        assert_eq!(refused(store, PASSWORD), error, "{}", store.0);
        assert!(error.to_string().contains(remedy), "{error}");
    }
}

#[test]
fn stores_of_other_producers_have_the_same_key_and_chain() {
    let expected = open(store!("openssl3.p12"), PASSWORD).keys.remove(0);
    let ca = &expected.chain[1..];
    for (store, trusted) in [
        (store!("go.jks"), ca),
        (store!("go-rc2.p12"), &[]),
        (store!("go-modern.p12"), &[]),
        (store!("go-pbmac1.p12"), &[]),
        (store!("keytool.jceks"), ca),
        (store!("bc.bcfks"), ca),
        (store!("bc.p12"), ca),
    ] {
        let contents = open(store, PASSWORD);
        let [entry] = &contents.keys[..] else { panic!("{}: {contents:?}", store.0) };
        assert_eq!((&entry.key, &entry.chain), (&expected.key, &expected.chain), "{}", store.0);
        assert_eq!(contents.trusted, trusted, "{}", store.0);
        assert!(matches!(refused(store, "wrong"), StoreError::WrongPassword(_)), "{}", store.0);
    }
    assert_eq!(open(store!("go-trust.p12"), "").trusted, ca);
}

fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(order).collect()
}

#[test]
fn pem_files_are_read_in_any_encoding_and_layout() {
    let (name, bytes) = store!("server.pem");
    let (text, expected) = (std::str::from_utf8(bytes).unwrap(), open((name, bytes), ""));
    let (ca, key) = (text.rfind("-----BEGIN CERT").unwrap(), text.rfind("-----BEGIN").unwrap());
    for saved in [
        text.replace('\n', "\r").into_bytes(),
        text.replace('\n', " \r\n\r\n  ").into_bytes(),
        text.replace('\n', " ").into_bytes(),
        format!("0 s:CN=server\n{text}").into_bytes(),
        utf16(&format!("\u{feff}{text}"), u16::to_le_bytes),
        utf16(text, u16::to_be_bytes),
        [&bytes[..key], &utf16(&text[key..], u16::to_le_bytes)].concat(),
    ] {
        assert_eq!(open((name, &saved), ""), expected, "{}", saved.escape_ascii());
    }
    let reversed = [&bytes[ca..], &bytes[..ca]].concat();
    assert_eq!(open((name, &reversed), "").keys, expected.keys);
    let disabled: String = text[ca..key].lines().map(|line| format!("# {line}\n")).collect();
    let contents = open((name, [&text[..ca], &disabled].concat().as_bytes()), "");
    assert_eq!(contents.trusted, expected.trusted[..1]);
    assert!(contents.remarks[0].starts_with("skipping certificate number 2"));
    assert_eq!(refused((name, &bytes[..100]), ""), StoreError::Damaged(StoreType::Pem));
}

#[test]
fn a_trust_store_needs_no_password_for_its_key() {
    let both = [store!("ca.pem").1, store!("key-pbes2.pem").1].concat();
    assert_eq!(refused(("both.pem", &both), ""), StoreError::PasswordMissing);
    assert_eq!(read_trusted(&both, "", None), Ok(open(store!("ca.pem"), "")));
}

#[test]
fn password_files_are_read_in_any_encoding() {
    let open =
        |file: &[u8]| with_password_file(file, |password| read(store!("go.jks").1, password, None));
    for text in ["changeit", "changeit\n", "changeit\r\n", "changeit\r", "\nchangeit \n\n"] {
        let marked = format!("\u{feff}{text}");
        for file in [
            text.into(),
            utf16(text, u16::to_be_bytes),
            utf16(&marked, u16::to_le_bytes),
            marked.into(),
        ] {
            assert!(open(&file).is_ok(), "{file:?}");
        }
    }
    assert_eq!(open(b"changeit\nmore\n"), Err(StoreError::WrongPassword(StoreType::Jks)));
}

#[test]
fn debug_output_hides_private_keys() {
    let contents = open(store!("client.pem"), "");
    let shown = format!("{contents:?}");
    assert!(shown.contains("PrivateKey(..)") && shown.contains("CN=client"), "{shown}");
}

/// Puts the right checksum under a corrupt JKS store, so that what is behind it is read, too.
fn signed_again(store: &mut [u8]) {
    if let Some((signed, checksum)) = store.split_last_chunk_mut::<20>() {
        let password: Vec<u8> = PASSWORD.encode_utf16().flat_map(u16::to_be_bytes).collect();
        *checksum = Sha1::new()
            .chain_update(password)
            .chain_update("Mighty Aphrodite")
            .chain_update(signed)
            .finalize()
            .into();
    }
}

/// Stores that cost little to open.
#[test]
fn corrupt_stores_do_not_panic() {
    let mut random = fastrand::Rng::with_seed(15);
    let mut results = BTreeSet::new();
    for (name, bytes) in [
        store!("plain.p12"),
        store!("client.pem"),
        store!("key-sec1.pem"),
        store!("keytool.jks"),
        store!("key-3des.pem"),
        store!("go-trust.p12"),
    ] {
        for _ in 0..1500 {
            let mut corrupt = bytes.to_vec();
            for _ in 0..1 + random.usize(..3) {
                let at = random.usize(..corrupt.len());
                match random.usize(..4) {
                    0 => corrupt[at] = random.usize(..256) as u8,
                    1 => corrupt[at] ^= 1 << random.usize(..8),
                    2 => corrupt.truncate(at + 1),
                    _ => drop(corrupt.remove(at)),
                }
                if corrupt.is_empty() {
                    break;
                }
            }
            if name.ends_with("jks") {
                signed_again(&mut corrupt);
            }
            let result = read(&corrupt, PASSWORD, None);
            results.insert(result.map_or_else(|error| error.to_string(), |_| "read".to_owned()));
        }
    }
    assert!(results.len() > 8, "{results:?}");
}

/// What Java's `X509TrustManager` says to the same certificates.
#[test]
fn key_usage_extensions_are_parsed() {
    for (store, digital_signature, server_auth, client_auth) in [
        (store!("chains/p256-sha256.pem"), true, true, true),
        (store!("chains/use-any.pem"), true, true, true),
        (store!("chains/use-client.pem"), true, false, true),
        (store!("chains/use-server.pem"), true, true, false),
        (store!("chains/use-mail.pem"), true, false, false),
        (store!("chains/use-signature.pem"), true, true, true),
        (store!("chains/use-encipherment.pem"), false, true, true),
    ] {
        let usage = open(store, "").trusted[0].usage();
        assert_eq!(
            (usage.digital_signature, usage.server_auth, usage.client_auth),
            (digital_signature, server_auth, client_auth),
            "{}",
            store.0
        );
    }
}
