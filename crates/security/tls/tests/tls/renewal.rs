//! Certificate expiry and renewal at run time, with a simulated clock.

use crate::common;

use crate::common::issued::{Files, LONG_VALIDITY, TestCertificate};
use oxkeeper_tls::{Cause, Context, CredentialKind, Problem, Reload, Side};

/// 2026-12-23 16:15:00 UTC.
const START: i64 = 1_798_042_500;

fn presented(context: &Context) -> String {
    context.lifetimes().remove(0).name
}

#[test]
fn a_valid_certificate_stays_until_its_successor_is_valid() {
    let root = TestCertificate::ca("root", None);
    let store = |name, validity| TestCertificate::new(name, Some(&root), false, validity).store();
    let early = TestCertificate::new("early", Some(&root), true, START + 8..LONG_VALIDITY.end);
    // The new store, and the time at which it is taken. The old certificate ends after 100 s.
    for (new, taken_at) in [
        (store("new", START + 8..LONG_VALIDITY.end), 8),
        (early.issue("new").store() + &early.pem(), 8),
        (store("new", START + 500..LONG_VALIDITY.end), 101),
        (store("new", LONG_VALIDITY.start..START - 1), 101),
    ] {
        let files = Files::new();
        files.write("trust", &root.pem());
        files.write("key", &store("old", LONG_VALIDITY.start..START + 100));
        let context = Context::open_at(files.options(&[]).unwrap(), Side::Both, START).unwrap();
        files.write("key", &new);
        let Reload::Failed(Problem::Unusable(error)) = context.reload_at(START) else {
            panic!("{taken_at}")
        };
        assert!(matches!(error.cause, Cause::NotYetValid(_) | Cause::Expired(_)), "{error}");
        assert!(error.to_string().contains(" 2026-12-23 16:"), "{error}");
        assert!(matches!(context.reload_at(START + taken_at - 1), Reload::Unchanged));
        assert_eq!((presented(&context).as_str(), context.problems().len()), ("CN=old", 1));
        assert!(matches!(context.reload_at(START + taken_at), Reload::Done));
        assert_eq!((presented(&context).as_str(), context.problems().len()), ("CN=new", 0));
    }
}

#[test]
fn renewed_certificate_is_not_used_until_its_key_arrives() {
    let root = TestCertificate::ca("root", None);
    let (old, new, files) = (root.issue("old"), root.issue("new"), Files::new());
    files.write("trust", &root.pem());
    files.write("key", &old.pem());
    files.write("secret", &old.key_pem());
    let context = files.open(Side::Both, &[("ssl.keyStore.keyLocation", "secret")]);
    files.write("key", &new.pem());
    assert!(
        matches!(context.reload(), Reload::Failed(Problem::Unusable(it)) if matches!(it.cause, Cause::OtherKey))
    );
    assert_eq!(
        (presented(&context).as_str(), common::handshake(&context, &context)),
        ("CN=old", Ok(()))
    );
    files.write("secret", &new.key_pem());
    assert!(matches!(context.reload(), Reload::Done));
    assert_eq!(
        (presented(&context).as_str(), common::handshake(&context, &context)),
        ("CN=new", Ok(()))
    );
}

#[test]
fn validity_periods_of_relevant_certificates_are_reported() {
    let root = TestCertificate::ca("root", None);
    let intermediate = TestCertificate::new(
        "middle",
        Some(&root),
        true,
        LONG_VALIDITY.start..LONG_VALIDITY.end - 1,
    );
    let ended = |name: &str| {
        TestCertificate::new(name, None, true, LONG_VALIDITY.start..LONG_VALIDITY.start + 1).pem()
    };
    let files = Files::new();
    files.write("key", &(intermediate.issue("own").store() + &intermediate.pem()));
    let found = |trusted: String| {
        files.write("trust", &trusted);
        let lifetimes = files.open(Side::Both, &[]).lifetimes().into_iter();
        lifetimes.map(|it| (it.part, it.name, it.ends)).collect::<Vec<_>>()
    };
    let mut expected = vec![
        (CredentialKind::Own, "CN=own".to_owned(), LONG_VALIDITY.end),
        (CredentialKind::Issuer, "CN=middle".to_owned(), LONG_VALIDITY.end - 1),
        (CredentialKind::Trusted, "CN=root".to_owned(), LONG_VALIDITY.end),
    ];
    // Neither a predecessor counts, nor what a large bundle has besides.
    assert_eq!(found(ended("root") + &root.pem()), expected);
    let bundle: String = (0..20).map(|number| ended(&format!("public {number}"))).collect();
    assert_eq!(found(bundle + &root.pem()), expected);
    expected.push((CredentialKind::Trusted, "CN=second".to_owned(), LONG_VALIDITY.start + 1));
    assert_eq!(found(ended("second") + &root.pem()), expected);
}
