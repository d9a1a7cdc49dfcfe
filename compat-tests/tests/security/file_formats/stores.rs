//! Key and trust stores that Java and OpenSSL write during the test.

use crate::file_formats::java::{call_java, hex};
use crate::file_formats::{encoding_variants, pick, rounds, write_file};
use oxkeeper_compat_tests::servers::subject::TemporaryDirectory;
use oxkeeper_keystore::{StoreError, read, read_trusted, with_password_file};
use oxkeeper_testkit::rng;
use std::process::Command;

pub(super) const STORE_DIRECTORY: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../crates/security/keystore/tests/stores");

/// Runs `openssl` in a directory. The arguments are separated by blanks.
pub(super) fn openssl(directory: &TemporaryDirectory, arguments: &str) {
    let mut command = Command::new("openssl");
    let output = command.args(arguments.split_whitespace()).current_dir(&directory.path).output();
    let output = output.expect("openssl");
    assert!(output.status.success(), "{arguments}: {}", String::from_utf8_lossy(&output.stderr));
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
    let answers = ["keys", "trusted"].map(|part| call_java(&[part, file, password, kind]));
    assert!(answers.iter().any(Result::is_ok), "{what}: {answers:?}");
    let mut java_result = answers.map(Result::unwrap_or_default);
    java_result[0].retain(|key| !key.is_empty());
    java_result[1].dedup();
    let oxkeeper_result = contents(&std::fs::read(file).expect("a store"), password);
    assert!(oxkeeper_result == java_result, "{what}: {oxkeeper_result:?}\nJava: {java_result:?}");
    oxkeeper_result
}

#[test]
fn key_stores_written_by_java_are_read_as_in_java() {
    let (mut random, directory) = (rng(), TemporaryDirectory::new());
    let file = &write_file(&directory, "store", "");
    let ciphers: Vec<_> = "NONE PBEWithMD5AndDES PBEWithSHA1AndDESede PBEWithSHA1AndRC2_40
        PBEWithSHA1AndRC2_128 PBEWithSHA1AndRC4_40 PBEWithSHA1AndRC4_128 PBEWithHmacSHA1AndAES_128
        PBEWithHmacSHA224AndAES_256 PBEWithHmacSHA384AndAES_128 PBEWithHmacSHA512AndAES_256"
        .split_whitespace()
        .collect();
    let macs = ["NONE", "HmacPBESHA1", "HmacPBESHA384", "HmacPBESHA512/224", "HmacPBESHA512/256"];
    let sources =
        ["server.pem", "client.pem", "ca.pem"].map(|name| format!("{STORE_DIRECTORY}/{name}"));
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
        call_java(&request).unwrap_or_else(|refusal| panic!("{request:?}: {refusal}"));
        if random.bool() {
            write_file(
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
        compare(&format!("{STORE_DIRECTORY}/{name}"), password, "", name);
    }
}

#[test]
fn separate_key_password_error_names_the_alias() {
    let directory = TemporaryDirectory::new();
    let (file, key) =
        (write_file(&directory, "store", ""), format!("{STORE_DIRECTORY}/client.pem"));
    for kind in ["JKS", "JCEKS", "PKCS12"] {
        call_java(&["write", &file, kind, "store", "", "", "own", &key, "key"]).expect("a store");
        let result = read(&std::fs::read(&file).expect("a store"), "store", None);
        assert_eq!(result, Err(StoreError::KeyPassword("own".to_owned())), "{kind}");
    }
}

/// The CA has had another key before, and the leaf spells its name in other letters.
#[test]
fn chains_in_openssl_pkcs12_stores_are_built_as_in_java() {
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
        write_file(&directory, "others.pem", order.map(text).concat());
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
fn pem_files_are_parsed_as_in_java() {
    let directory = TemporaryDirectory::new();
    let text = std::fs::read_to_string(format!("{STORE_DIRECTORY}/server.pem")).expect("a store");
    let ca =
        std::fs::read_to_string(format!("{STORE_DIRECTORY}/chains/sha1-ca.pem")).expect("a store");
    for edited in [
        text.clone(),
        text.replace("-----", "-"),
        text.replace("BEGIN CERTIFICATE", "begin  x509 certificate"),
        text.replace("-----BEGIN", "subject: -----BEGIN"),
        text.replace("\n-----END", "-----END"),
        text.replace("PRIVATE KEY", "EC PRIVATE KEY"),
        text.replace('=', ""),
        format!("0\n-----BEGIN EC PARAMETERS-----\n?\n-----END EC PARAMETERS-----\n{text}"),
        format!("{text}{}", &ca[..200]),
        format!("{text}#{}", ca.replace('\n', "\n#")),
    ] {
        let expected = compare(&write_file(&directory, "store.pem", &edited), "", "", &edited);
        assert_eq!((expected[0].len(), expected[1].len()), (1, 2), "{edited}");
        for variant in encoding_variants(&edited) {
            assert!(contents(&variant, "") == expected, "{:?}", String::from_utf8_lossy(&variant));
        }
    }
}

/// A store may have a password with a line end in it, if Java has read the same file to make it.
#[test]
fn password_files_are_read_as_in_java() {
    let directory = TemporaryDirectory::new();
    let (file, ca) = (write_file(&directory, "store", ""), format!("{STORE_DIRECTORY}/ca.pem"));
    for variant in
        ["pä", "pä\n", " p\n"].into_iter().flat_map(encoding_variants).chain([b"p\xe4\n".to_vec()])
    {
        let password = call_java(&["secret", &write_file(&directory, "password", &variant)])
            .expect("a password");
        call_java(&["write", &file, "JKS", &password[0], "", "", "ca", &ca, ""]).expect("a store");
        let store = std::fs::read(&file).expect("a store");
        let opened = with_password_file(&variant, |password| read_trusted(&store, password, None));
        assert!(opened.is_ok(), "{variant:?}");
    }
}
