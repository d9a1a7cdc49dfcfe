//! Key and trust stores that Java and OpenSSL write during the test.

use crate::file_formats::java::{ask, hex};
use crate::file_formats::{as_saved, pick, put, rounds};
use oxkeeper_compat_tests::subject::TemporaryDirectory;
use oxkeeper_keystore::{StoreError, read, read_trusted, with_password_file};
use oxkeeper_testkit::rng;
use std::process::Command;

pub const STORES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/keystore/tests/stores");

/// Runs `openssl` in a directory. The words are separated by blanks.
pub fn openssl(directory: &TemporaryDirectory, words: &str) {
    let mut command = Command::new("openssl");
    let output = command.args(words.split_whitespace()).current_dir(&directory.path).output();
    let output = output.expect("openssl");
    assert!(output.status.success(), "{words}: {}", String::from_utf8_lossy(&output.stderr));
}

/// The keys with their chains, and the trusted certificates, in the form of Java's answers.
fn contents(bytes: &[u8], password: &str) -> [Vec<String>; 2] {
    let keys = read(bytes, password, None).map(|contents| contents.keys).unwrap_or_default();
    let keys = keys.iter().map(|key| {
        key.chain.iter().fold(key.alias.to_lowercase(), |line, one| line + " " + &hex(one.der()))
    });
    let trusted = read_trusted(bytes, password, None).map(|contents| contents.trusted);
    let mut trusted: Vec<_> = trusted.iter().flatten().map(|one| hex(one.der())).collect();
    trusted.sort();
    trusted.dedup();
    [keys.collect(), trusted]
}

/// Compares a store that Java can use, and returns what it holds.
fn compare(file: &str, password: &str, kind: &str, what: &str) -> [Vec<String>; 2] {
    let answers = ["keys", "trusted"].map(|part| ask(&[part, file, password, kind]));
    assert!(answers.iter().any(Result::is_ok), "{what}: {answers:?}");
    let mut theirs = answers.map(Result::unwrap_or_default);
    theirs[0].retain(|key| !key.is_empty());
    theirs[1].dedup();
    let ours = contents(&std::fs::read(file).expect("a store"), password);
    assert!(ours == theirs, "{what}: {ours:?}\nJava: {theirs:?}");
    ours
}

#[test]
fn stores_that_java_writes_are_read_as_java_reads_them() {
    let (mut random, directory) = (rng(), TemporaryDirectory::new());
    let file = &put(&directory, "store", "");
    let ciphers: Vec<_> = "NONE PBEWithMD5AndDES PBEWithSHA1AndDESede PBEWithSHA1AndRC2_40
        PBEWithSHA1AndRC2_128 PBEWithSHA1AndRC4_40 PBEWithSHA1AndRC4_128 PBEWithHmacSHA1AndAES_128
        PBEWithHmacSHA224AndAES_256 PBEWithHmacSHA384AndAES_128 PBEWithHmacSHA512AndAES_256"
        .split_whitespace()
        .collect();
    let macs = ["NONE", "HmacPBESHA1", "HmacPBESHA384", "HmacPBESHA512/224", "HmacPBESHA512/256"];
    let sources = ["server.pem", "client.pem", "ca.pem"].map(|name| format!("{STORES}/{name}"));
    for round in 0..rounds(66) {
        let kind = if round % 3 == 0 { "JKS" } else { "PKCS12" };
        let password =
            pick(&mut random, &["changeit", "", " a b ", if kind == "JKS" { "ä€" } else { "~" }]);
        let mut request = vec![
            "write",
            file,
            kind,
            password,
            ciphers[round % ciphers.len()],
            pick(&mut random, &macs),
        ];
        let aliases: Vec<_> =
            (0..random.usize(1..24)).map(|at| format!("Key{}-{at}", random.u16(..))).collect();
        for (at, alias) in aliases.iter().enumerate() {
            let own = if at > 0 && random.usize(..5) == 0 { "another" } else { password };
            request.extend([alias, &sources[random.usize(..3)], own]);
        }
        ask(&request).unwrap_or_else(|refusal| panic!("{request:?}: {refusal}"));
        if random.bool() {
            put(
                &directory,
                "store",
                [std::fs::read(file).expect("a store"), b"\n".to_vec()].concat(),
            );
        }
        // Java looks at the content, whichever of the two types is named.
        compare(file, password, pick(&mut random, &["JKS", "PKCS12"]), &format!("{request:?}"));
    }
    for (name, password) in [
        ("go.jks", "changeit"),
        ("go-rc2.p12", "changeit"),
        ("go-modern.p12", "changeit"),
        ("go-trust.p12", ""),
        ("bc.p12", "changeit"),
    ] {
        compare(&format!("{STORES}/{name}"), password, "", name);
    }
}

#[test]
fn a_key_with_its_own_password_is_named() {
    let directory = TemporaryDirectory::new();
    let (file, key) = (put(&directory, "store", ""), format!("{STORES}/client.pem"));
    for kind in ["JKS", "JCEKS", "PKCS12"] {
        ask(&["write", &file, kind, "store", "", "", "own", &key, "key"]).expect("a store");
        let result = read(&std::fs::read(&file).expect("a store"), "store", None);
        assert_eq!(result, Err(StoreError::KeyPassword("own".to_owned())), "{kind}");
    }
}

/// The authority has had another key before, and the leaf spells its name in other letters.
#[test]
fn chains_in_stores_of_openssl_are_linked_as_in_java() {
    let directory = TemporaryDirectory::new();
    let new = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
    for (name, more) in [
        ("root", "-subj /CN=root"),
        ("old", "-subj /CN=middle -CA root.crt -CAkey root.key"),
        ("middle", "-subj /CN=middle -CA root.crt -CAkey root.key"),
    ] {
        openssl(&directory, &format!("{new} -keyout {name}.key -out {name}.crt {more}"));
    }
    openssl(&directory, "req -x509 -key middle.key -subj /CN=MIDDLE -out loud.crt");
    openssl(
        &directory,
        &format!(
            "{new} -keyout leaf.key -out leaf.crt -subj /CN=leaf -CA loud.crt -CAkey middle.key"
        ),
    );
    let text = |name: &str| std::fs::read(directory.path.join(format!("{name}.crt"))).expect(name);
    for (order, more) in [
        (["old", "root", "middle"], "-name Zk"),
        (["middle", "old", "root"], "-legacy"),
        (["root", "old", "middle"], "-certpbe NONE -nomac"),
        (["old", "middle", "root"], "-nomaciter -noiter -keyex -CSP Microsoft -LMK"),
    ] {
        put(&directory, "others.pem", order.map(text).concat());
        let export =
            "pkcs12 -export -in leaf.crt -inkey leaf.key -certfile others.pem -passout pass:pw";
        openssl(&directory, &format!("{export} -out store.p12 {more}"));
        let [keys, _] =
            compare(&directory.path.join("store.p12").display().to_string(), "pw", "", more);
        assert!(keys[0].ends_with(
            &["middle", "root"].map(|name| contents(&text(name), "")[1].concat()).join(" ")
        ));
    }
}

#[test]
fn pem_files_have_the_blocks_that_java_finds() {
    let directory = TemporaryDirectory::new();
    let text = std::fs::read_to_string(format!("{STORES}/server.pem")).expect("a store");
    let authority =
        std::fs::read_to_string(format!("{STORES}/chains/sha1-ca.pem")).expect("a store");
    for edited in [
        text.clone(),
        text.replace("-----", "-"),
        text.replace("BEGIN CERTIFICATE", "begin  x509 certificate"),
        text.replace("-----BEGIN", "subject: -----BEGIN"),
        text.replace("\n-----END", "-----END"),
        text.replace("PRIVATE KEY", "EC PRIVATE KEY"),
        text.replace('=', ""),
        format!("0\n-----BEGIN EC PARAMETERS-----\n?\n-----END EC PARAMETERS-----\n{text}"),
        format!("{text}{}", &authority[..200]),
        format!("{text}#{}", authority.replace('\n', "\n#")),
    ] {
        let expected = compare(&put(&directory, "store.pem", &edited), "", "", &edited);
        assert_eq!((expected[0].len(), expected[1].len()), (1, 2), "{edited}");
        for saved in as_saved(&edited) {
            assert!(contents(&saved, "") == expected, "{:?}", String::from_utf8_lossy(&saved));
        }
    }
}

/// A store may have a password with a line end in it, if Java has read the same file to make it.
#[test]
fn the_password_that_java_reads_from_a_file_opens_the_store() {
    let directory = TemporaryDirectory::new();
    let (file, authority) = (put(&directory, "store", ""), format!("{STORES}/ca.pem"));
    for saved in ["pä", "pä\n", " p\n"].into_iter().flat_map(as_saved).chain([b"p\xe4\n".to_vec()])
    {
        let password = ask(&["secret", &put(&directory, "password", &saved)]).expect("a password");
        ask(&["write", &file, "JKS", &password[0], "", "", "ca", &authority, ""]).expect("a store");
        let store = std::fs::read(&file).expect("a store");
        let opened = with_password_file(&saved, |password| read_trusted(&store, password, None));
        assert!(opened.is_ok(), "{saved:?}");
    }
}
