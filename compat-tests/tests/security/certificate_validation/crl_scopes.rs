//! A CRL counts only for the certificates and reasons within its scope (RFC 5280, 6.3.3).

use std::net::{TcpListener, TcpStream};

use oxkeeper_server_runtime::tls::{self, Context, Family, Side};

use super::exchange;
use super::issuing::{CA_EXTENSIONS, CertificateFactory, LEAF_EXTENSIONS};

const OUTSIDE: Option<&str> = Some("outside the scope");
const REVOKED: Option<&str> = Some("has been revoked");

fn open(side: Side, keys: &str, trust: &str, crls: Option<&str>) -> Context {
    let lookup = |name: &str| match name {
        "ssl.keyStore.location" => Some(keys.to_owned()),
        "ssl.trustStore.location" => Some(trust.to_owned()),
        "ssl.revocationList.location" => crls.map(str::to_owned),
        "ssl.hostnameVerification" => Some("false".to_owned()),
        _ => None,
    };
    Context::open(tls::Options::read(Family::Client, &lookup).unwrap(), side).unwrap()
}

/// Checks the verdict of a server with these CRLs on a peer with this key store.
#[track_caller]
fn assert_verdict(keys: &str, trust: &str, crls: &str, expected: Option<&str>, case: &str) {
    let server = open(Side::Server, keys, trust, Some(crls));
    let client = open(Side::Client, keys, trust, None);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let verdict = std::thread::scope(|scope| {
        scope.spawn(|| exchange(&client, stream));
        exchange(&server, listener.accept().unwrap().0)
    });
    match (&verdict, expected) {
        (Ok(()), None) => {}
        (Err(error), Some(text)) if error.contains(text) => {}
        _ => panic!("{case}: {verdict:?} instead of {expected:?}"),
    }
}

#[test]
fn crl_scope_must_cover_the_peer_certificate() {
    const ONE: &str = "crlDistributionPoints=URI:file:///one";
    const SOME: &str = "onlysomereasons=keyCompromise,CACompromise";
    const OTHERS: &str = "onlysomereasons=affiliationChanged,superseded,cessationOfOperation,\
                          certificateHold,privilegeWithdrawn,AACompromise";
    const RELATIVE: &str = "relativename=rdn\n[rdn]\nCN=one";
    let point = |fields: &str| format!("crlDistributionPoints=point\n[point]\n{fields}");
    let files = CertificateFactory::new();
    let root = files.request("/CN=root", None, CA_EXTENSIONS).issue();
    // The peer's extensions, the scope of each CRL with whether it lists the peer, and the verdict.
    for (extensions, scopes, expected) in [
        ("", &[("onlyuser=TRUE", false)][..], None),
        ("", &[("onlyuser=TRUE", true)], REVOKED),
        ("", &[("onlyCA=TRUE", false)], OUTSIDE),
        ("", &[("onlyAA=TRUE", false)], OUTSIDE),
        ("", &[("onlyCA=TRUE", true), ("onlyuser=TRUE", false)], None),
        ("", &[(SOME, false)], OUTSIDE),
        ("", &[(SOME, true)], REVOKED),
        ("", &[(SOME, false), (OTHERS, false)], None),
        ("", &[("fullname=URI:file:///one", false)], OUTSIDE),
        ("", &[("fullname=dirName:name\n[name]\nCN=ROOT", false)], None),
        ("issuerAltName=URI:file:///ca", &[("fullname=URI:file:///ca", false)], None),
        (ONE, &[("fullname=URI:file:///two,URI:file:///one", false)], None),
        (ONE, &[("fullname=URI:file:///two", false)], OUTSIDE),
        (ONE, &[("fullname=URI:file:///one\nonlyCA=TRUE", false)], OUTSIDE),
        (ONE, &[("fullname=URI:file:///two", false), ("fullname=URI:file:///one", true)], REVOKED),
        (&point(RELATIVE), &[(RELATIVE, false)], None),
        (&point(RELATIVE), &[("fullname=dirName:name\n[name]\n0.CN=root\n1.CN=one", false)], None),
        (&point(RELATIVE), &[("relativename=rdn\n[rdn]\nCN=two", false)], OUTSIDE),
        (
            &point("fullname=URI:file:///one\nreasons=keyCompromise"),
            &[("fullname=URI:file:///one", false)],
            OUTSIDE,
        ),
    ] {
        let peer = files
            .request("/CN=peer", Some(&root), &format!("{LEAF_EXTENSIONS}\n{extensions}"))
            .issue();
        let list = |&(scope, is_listed): &(&str, bool)| {
            files.scoped_crl(&root, scope, is_listed.then_some(&peer))
        };
        let crls = files.concatenate(scopes.iter().map(list).collect::<Vec<_>>().iter());
        let case = format!("{extensions:?} with {scopes:?}");
        assert_verdict(&files.key_store(&[&peer]), &root.certificate, &crls, expected, &case);
    }
}

#[test]
fn an_intermediate_ca_is_revoked_unless_a_crl_in_scope_says_otherwise() {
    let files = CertificateFactory::new();
    let root = files.request("/CN=root", None, CA_EXTENSIONS).issue();
    let middle = files.request("/CN=middle", Some(&root), CA_EXTENSIONS).issue();
    let peer = files.request("/CN=peer", Some(&middle), LEAF_EXTENSIONS).issue();
    let keys = files.key_store(&[&peer, &middle]);
    for (scopes, expected) in [
        (&[("onlyuser=TRUE", false)][..], None),
        (&[("onlyCA=TRUE", true)], REVOKED),
        (&[("onlyuser=TRUE", true)], REVOKED),
        (&[("onlyuser=TRUE", true), ("onlyCA=TRUE", false)], None),
    ] {
        let mut crls = vec![files.scoped_crl(&middle, "onlyuser=TRUE", None)];
        crls.extend(scopes.iter().map(|&(scope, is_listed)| {
            files.scoped_crl(&root, scope, is_listed.then_some(&middle))
        }));
        let crls = files.concatenate(crls.iter());
        assert_verdict(&keys, &root.certificate, &crls, expected, &format!("{scopes:?}"));
    }
}

/// Otherwise a current CRL would hide an outdated one of another scope from health.
#[test]
fn crl_expiry_is_tracked_per_scope() {
    let files = CertificateFactory::new();
    let root = files.request("/CN=root", None, CA_EXTENSIONS).issue();
    let scopes = ["onlyCA=TRUE", "onlyuser=TRUE", "onlyuser=TRUE"];
    let crls = files.concatenate(scopes.map(|scope| files.scoped_crl(&root, scope, None)).iter());
    let server = open(Side::Server, &files.key_store(&[&root]), &root.certificate, Some(&crls));
    assert_eq!(server.lifetimes().iter().filter(|it| it.name == crls).count(), 2);
}
