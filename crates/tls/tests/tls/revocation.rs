//! Revocation lists from a file.

use crate::common::issued::{Files, Issued, connect};
use crate::common::meet;
use oxkeeper_tls::{Context, Part, Reload, Side};
use rustls::HandshakeKind;

const LISTS: [(&str, &str); 1] = [("ssl.revocationList.location", "lists")];

#[test]
fn lists_decide_on_clients_and_on_servers() {
    let root = Issued::authority("root", None);
    let middle = Issued::authority("middle", Some(&root));
    let (own, direct, below) = (root.issue("own"), root.issue("direct"), middle.issue("below"));
    let namesake = Issued::authority("middle", None);
    let (empty, chain) = (root.revoke(&[]), below.store() + &middle.pem());
    let outdated = |revoked: &[&Issued]| root.list(revoked, 2021).pem().unwrap();
    let (revoked, unknown) = (Some("has been revoked"), Some("no CRL is signed by"));
    let files = Files::new();
    files.write("key", &own.store());
    files.write("root", &root.pem());
    for (index, (trusted, peer, lists, expected)) in [
        (&[&root][..], direct.store(), empty.clone(), None),
        (&[&root], direct.store(), root.revoke(&[&own, &middle]), None),
        (&[&root], direct.store(), root.revoke(&[&own, &direct]), revoked),
        (&[&root], direct.store(), outdated(&[]), None),
        (&[&root], direct.store(), outdated(&[&direct]), revoked),
        // Another issuer's serial numbers mean other certificates.
        (&[&root], direct.store(), empty.clone() + &middle.revoke(&[&direct]), None),
        (&[&root], chain.clone(), middle.revoke(&[]), None),
        (&[&root], chain.clone(), empty.clone() + &middle.revoke(&[&below]), revoked),
        (&[&root], chain.clone(), root.revoke(&[&middle]) + &middle.revoke(&[]), revoked),
        (&[&root], chain.clone(), empty.clone(), unknown),
        (&[&root], chain.clone(), namesake.revoke(&[]), unknown),
        // Being in the trust store does not help.
        (&[&direct], direct.store(), empty.clone(), None),
        (&[&direct], direct.store(), root.revoke(&[&direct]), revoked),
        (&[&middle], below.store(), root.revoke(&[&middle]) + &middle.revoke(&[]), revoked),
    ]
    .into_iter()
    .enumerate()
    {
        files.write("trust", &trusted.iter().map(|one| one.pem()).collect::<String>());
        files.write("peer", &peer);
        files.write("lists", &lists);
        let judge = files.open(Side::Both, &LISTS);
        let of_peer = [("ssl.keyStore.location", "peer"), ("ssl.trustStore.location", "root")];
        let peer = files.open(Side::Both, &of_peer);
        for result in [meet(&judge, &peer), meet(&peer, &judge)] {
            match (&result, expected) {
                (Ok(()), None) => {}
                (Err(error), Some(text)) if error.contains(text) => {}
                _ => panic!("row {index}: {result:?}, not {expected:?}"),
            }
        }
    }
}

#[test]
fn a_file_is_read_whole_or_refused() {
    let root = Issued::authority("root", None);
    let own = root.issue("own");
    let (list, other) = (root.revoke(&[&own]), Issued::authority("other", None).revoke(&[]));
    let der = root.list(&[&own], 2100).der().to_vec();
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
        let both = files.open(Side::Both, &LISTS);
        assert!(meet(&both, &both).unwrap_err().contains("has been revoked"));
    }
    let damaged = "the file contains no CRL, or a corrupt one";
    for (content, expected) in [
        (Vec::new(), damaged),
        (root.pem().into(), damaged),
        (der[..der.len() - 1].to_vec(), damaged),
        ([&der[..], &der].concat(), damaged),
        (format!("{other}{}", &list[..100]).into(), damaged),
        (list.encode_utf16().flat_map(u16::to_le_bytes).collect(), damaged),
        (Issued::authority("root", None).revoke(&[]).into(), "not signed by the trusted CA"),
    ] {
        files.write("lists", &content);
        let error = Context::open(files.options(&LISTS).unwrap(), Side::Both).err().unwrap();
        let text = error.to_string();
        assert!(
            text.starts_with("ssl.revocationList.location=") && text.contains(expected),
            "{text}"
        );
    }
}

#[test]
fn a_new_list_ends_resumption_even_beside_a_broken_key_store() {
    let root = Issued::authority("root", None);
    let (own, app) = (root.issue("own"), root.issue("app"));
    for version in [&rustls::version::TLS13, &rustls::version::TLS12] {
        let files = Files::new();
        files.write("key", &own.store());
        files.write("trust", &root.pem());
        files.write("lists", &root.list(&[], 2099).pem().unwrap());
        let server = files.open(Side::Server, &LISTS);
        let client = app.client(&app, &root, version, None);
        let kind = || connect(&server, &client).map(|done| done.handshake_kind().unwrap());
        assert_eq!([kind(), kind()], [Ok(HandshakeKind::Full), Ok(HandshakeKind::Resumed)]);
        files.write("key", "broken");
        files.write("lists", &root.revoke(&[&app]));
        assert!(matches!(server.reload(), Reload::Failed(_)));
        assert!(kind().unwrap_err().contains("has been revoked"));
        let list = server.lifetimes().pop().unwrap();
        assert_eq!((list.part, list.ends), (Part::RevocationList, 4_102_444_800));
        // The list stays in force without its file.
        std::fs::remove_file(files.path("lists")).unwrap();
        assert!(matches!(server.reload(), Reload::Failed(_)));
        assert!(kind().is_err() && server.problems().len() == 2);
    }
}
