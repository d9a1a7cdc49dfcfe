//! Certificate revocation with CRL files.

use crate::common::handshake;
use crate::common::issued::{Files, LONG_VALIDITY, TestCertificate, connect};
use oxkeeper_net::fields::put_bytes;
use oxkeeper_tls::{Context, CredentialKind, Reload, Side};
use rustls::HandshakeKind;
use rustls::pki_types::{CertificateDer, pem::PemObject as _};

const CRL_OPTIONS: [(&str, &str); 1] = [("ssl.revocationList.location", "lists")];

#[test]
fn crls_apply_to_client_and_server_certificates() {
    let root = TestCertificate::ca("root", None);
    let intermediate = TestCertificate::ca("middle", Some(&root));
    let (own, direct, below) =
        (root.issue("own"), root.issue("direct"), intermediate.issue("below"));
    let namesake = TestCertificate::ca("middle", None);
    let (empty, chain) = (root.revoke(&[]), below.store() + &intermediate.pem());
    let outdated = |revoked: &[&TestCertificate]| root.crl(revoked, 2021).pem().unwrap();
    let (revoked, unknown) = (Some("has been revoked"), Some("no CRL is signed by"));
    let files = Files::new();
    files.write("key", &own.store());
    files.write("root", &root.pem());
    for (index, (trusted, peer, lists, expected)) in [
        (&[&root][..], direct.store(), empty.clone(), None),
        (&[&root], direct.store(), root.revoke(&[&own, &intermediate]), None),
        (&[&root], direct.store(), root.revoke(&[&own, &direct]), revoked),
        (&[&root], direct.store(), outdated(&[]), None),
        (&[&root], direct.store(), outdated(&[&direct]), revoked),
        // Another issuer's serial numbers mean other certificates.
        (&[&root], direct.store(), empty.clone() + &intermediate.revoke(&[&direct]), None),
        (&[&root], chain.clone(), intermediate.revoke(&[]), None),
        (&[&root], chain.clone(), empty.clone() + &intermediate.revoke(&[&below]), revoked),
        (
            &[&root],
            chain.clone(),
            root.revoke(&[&intermediate]) + &intermediate.revoke(&[]),
            revoked,
        ),
        (&[&root], chain.clone(), empty.clone(), unknown),
        (&[&root], chain.clone(), namesake.revoke(&[]), unknown),
        // Being in the trust store does not help.
        (&[&direct], direct.store(), empty.clone(), None),
        (&[&direct], direct.store(), root.revoke(&[&direct]), revoked),
        (
            &[&intermediate],
            below.store(),
            root.revoke(&[&intermediate]) + &intermediate.revoke(&[]),
            revoked,
        ),
    ]
    .into_iter()
    .enumerate()
    {
        files.write("trust", &trusted.iter().map(|one| one.pem()).collect::<String>());
        files.write("peer", &peer);
        files.write("lists", &lists);
        let verifier = files.open(Side::Both, &CRL_OPTIONS);
        let of_peer = [("ssl.keyStore.location", "peer"), ("ssl.trustStore.location", "root")];
        let peer = files.open(Side::Both, &of_peer);
        for result in [handshake(&verifier, &peer), handshake(&peer, &verifier)] {
            match (&result, expected) {
                (Ok(()), None) => {}
                (Err(error), Some(text)) if error.contains(text) => {}
                _ => panic!("row {index}: {result:?}, not {expected:?}"),
            }
        }
    }
}

#[test]
fn crl_file_is_loaded_completely_or_rejected() {
    let root = TestCertificate::ca("root", None);
    let own = root.issue("own");
    let (list, other) = (root.revoke(&[&own]), TestCertificate::ca("other", None).revoke(&[]));
    let der = root.crl(&[&own], 2100).der().to_vec();
    let files = Files::new();
    files.write("key", &own.store());
    files.write("trust", &root.pem());
    for content in [
        der.clone(),
        format!("\u{feff}{list}{other}").into(),
        format!("Lists\n\n{other}\n{list}\n\n").replace('\n', "\r\n").into(),
        format!("{}{}", other.trim_end(), list.trim_end()).into(),
        (root.pem() + &list).into(),
    ] {
        files.write("lists", &content);
        let both = files.open(Side::Both, &CRL_OPTIONS);
        assert!(handshake(&both, &both).unwrap_err().contains("has been revoked"));
    }
    let corrupt = "the file contains no CRL, or a corrupt one";
    for (content, expected) in [
        (Vec::new(), corrupt),
        (root.pem().into(), corrupt),
        (der[..der.len() - 1].to_vec(), corrupt),
        ([&der[..], &der].concat(), corrupt),
        (format!("{other}{}", &list[..100]).into(), corrupt),
        (list.encode_utf16().flat_map(u16::to_le_bytes).collect(), corrupt),
        (TestCertificate::ca("root", None).revoke(&[]).into(), "not signed by the trusted CA"),
    ] {
        files.write("lists", &content);
        let error = Context::open(files.options(&CRL_OPTIONS).unwrap(), Side::Both).err().unwrap();
        let text = error.to_string();
        assert!(
            text.starts_with("ssl.revocationList.location=") && text.contains(expected),
            "{text}"
        );
    }
}

#[test]
fn new_crl_stops_session_resumption_even_if_the_key_store_is_broken() {
    let root = TestCertificate::ca("root", None);
    let (own, app) = (root.issue("own"), root.issue("app"));
    for version in [&rustls::version::TLS13, &rustls::version::TLS12] {
        let files = Files::new();
        files.write("key", &own.store());
        files.write("trust", &root.pem());
        files.write("lists", &root.crl(&[], 2099).pem().unwrap());
        let server = files.open(Side::Server, &CRL_OPTIONS);
        let client = app.client(&app, &root, version, None);
        let kind = || connect(&server, &client).map(|done| done.handshake_kind().unwrap());
        assert_eq!([kind(), kind()], [Ok(HandshakeKind::Full), Ok(HandshakeKind::Resumed)]);
        files.write("key", "broken");
        files.write("lists", &root.revoke(&[&app]));
        assert!(matches!(server.reload(), Reload::Failed(_)));
        assert!(kind().unwrap_err().contains("has been revoked"));
        let list = server.lifetimes().pop().unwrap();
        assert_eq!((list.part, list.ends), (CredentialKind::RevocationList, 4_102_444_800));
        // The CRL stays active without its file.
        std::fs::remove_file(files.path("lists")).unwrap();
        assert!(matches!(server.reload(), Reload::Failed(_)));
        assert!(kind().is_err() && server.problems().len() == 2);
    }
}

#[test]
fn client_policy_validates_whole_chains_and_its_fingerprint_follows_the_stores() {
    let root = TestCertificate::ca("root", None);
    let valid = TestCertificate::ca("valid", Some(&root));
    let revoked = TestCertificate::ca("revoked", Some(&root));
    let first_day = LONG_VALIDITY.start..LONG_VALIDITY.start + 86_400;
    let expired = TestCertificate::new("expired", Some(&root), true, first_day);
    let issuers = [&valid, &revoked, &expired];

    let files = Files::new();
    let policy_with = |trusted: &str, by_root: &[&TestCertificate]| {
        files.write("key", &root.issue("own").store());
        files.write("trust", trusted);
        files.write("lists", &(root.revoke(by_root) + &issuers.map(|it| it.revoke(&[])).concat()));
        files.open(Side::Server, &CRL_OPTIONS)
    };
    let chains = issuers.map(|issuer| {
        let mut chain = Vec::new();
        for pem in [issuer.issue("client").pem(), issuer.pem()] {
            put_bytes(&mut chain, &CertificateDer::from_pem_slice(pem.as_bytes()).unwrap());
        }
        chain
    });
    let trusts = |context: &Context| chains.each_ref().map(|it| context.client_policy().trusts(it));
    let fingerprint = |context: &Context| context.client_policy().fingerprint();

    let before = policy_with(&root.pem(), &[]);
    assert_eq!(trusts(&before), [true, true, false]);
    files.write("key", &root.issue("renewed").store());
    assert_eq!(fingerprint(&files.open(Side::Server, &CRL_OPTIONS)), fingerprint(&before));
    files.write("trust", &(root.pem() + &valid.pem()));
    assert_ne!(fingerprint(&files.open(Side::Server, &CRL_OPTIONS)), fingerprint(&before));

    let after = policy_with(&root.pem(), &[&revoked]);
    assert_eq!(trusts(&after), [true, false, false]);
    assert_ne!(fingerprint(&after), fingerprint(&before));

    // Of a large trust store, only the CAs in use are reported.
    let bundle: String = (0..20).map(|_| TestCertificate::ca("public", None).pem()).collect();
    let checked = policy_with(&(bundle + &valid.pem()), &[]);
    assert_eq!(trusts(&checked), [true, false, false]);
    let reloaded = files.open(Side::Server, &CRL_OPTIONS);
    assert_ne!(reloaded.lifetimes(), checked.lifetimes());
    reloaded.client_policy().mark_anchors_used(&checked.client_policy().used_anchors());
    assert_eq!(reloaded.lifetimes(), checked.lifetimes());
}
