//! Tests the options that take a client's identity from a subject alternative name (SAN).

use oxkeeper_config::args::{self, Invocation};
use oxkeeper_config::{Failure, LoadedConfig};
use oxkeeper_keystore::NameKind;

fn load(options: &[&str]) -> Result<LoadedConfig, Failure> {
    let directory = tempfile::tempdir().unwrap();
    let mut text = format!("dataDir={}\nsecureClientPort=2281\n", directory.path().display());
    text.extend(options.iter().map(|option| format!("ssl.x509.clientCertId{option}\n")));
    let file = directory.path().join("zoo.cfg");
    std::fs::write(&file, text).unwrap();
    let parsed = args::parse([file.display().to_string()], |_| None).unwrap();
    let Invocation::Serve(request) = parsed else { panic!("{parsed:?}") };
    oxkeeper_config::load(&request)
}

#[test]
fn san_identity_defaults_to_the_uri_name() {
    let security = load(&["Type=SAN"]).unwrap().config.security;
    let identity = security.x509_san_identity.unwrap();
    assert_eq!(
        (identity.kind, identity.group, security.unenforced),
        (NameKind::Uri, 0, Vec::new())
    );
}

#[test]
fn ineffective_san_option_is_reported_as_unenforced() {
    for options in [&["SanMatchRegex=^spiffe:"][..], &["Typ=SAN"]] {
        let security = load(options).unwrap().config.security;
        let unenforced: Vec<_> =
            security.unenforced.iter().map(|requested| requested.option).collect();
        assert_eq!(
            (security.x509_san_identity, unenforced),
            (None, vec!["ssl.x509.clientCertIdType"])
        );
    }
}

#[test]
fn invalid_san_options_fail_startup() {
    for (option, expected) in [
        ("Type=URI", "allowed: SDN, SAN"),
        ("SanMatchType=0", "has no text form"),
        ("SanMatchType=URI", "clientCertIdSanMatchType=URI is invalid"),
        ("SanMatchRegex=a(b", "`(b` is not closed"),
        ("SanExtractMatcherGroupIndex=1", "has no such group; allowed: 0 to 0"),
    ] {
        let error = load(&["Type=SAN", option]).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
