//! Auth packets, the superuser and the options of the schemes.

use oxkeeper_auth::{
    AuthOutcome, Ensemble, EnsembleNameCheck, EnsembleNameObserver, ExternalScheme, Identity,
    MAX_IDENTITIES, PermissionCache, SchemeOptions, Schemes, user_name,
};
use oxkeeper_proto::acl::{self, AclEntry, AclList};
use oxkeeper_proto::records::{Acl, Id};
use oxkeeper_proto::{ErrorCode, perms};
use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

fn peer() -> IpAddr {
    "::ffff:10.1.2.3".parse().unwrap()
}

fn with(change: impl FnOnce(&mut SchemeOptions)) -> Schemes {
    let mut options = SchemeOptions::default();
    change(&mut options);
    Schemes::new(&options).unwrap()
}

fn list(entries: &[(i32, &str, &str)]) -> AclList {
    entries
        .iter()
        .map(|(perms, scheme, id)| AclEntry {
            perms: *perms,
            scheme: (*scheme).into(),
            id: (*id).into(),
        })
        .collect()
}

#[test]
fn auth_packets_are_accepted_or_rejected_by_scheme() {
    let plain = with(|_| ());
    let no_digest = with(|o| o.digest_enabled = false);
    let any_ensemble = with(|o| o.ensemble = Some(Ensemble::from_option(None)));
    let ensembles = with(|o| o.ensemble = Some(Ensemble::from_option(Some("one, two"))));
    let cases: &[(&Schemes, &str, Option<&[u8]>, AuthOutcome)] = &[
        (&plain, "ip", None, AuthOutcome::Ok),
        (&plain, "digest", Some(b"u:p"), AuthOutcome::Ok),
        (&plain, "digest", Some(b"no colon"), AuthOutcome::Ok),
        (&plain, "digest", Some(b""), AuthOutcome::Ok),
        (&plain, "digest", None, AuthOutcome::Failed),
        (&no_digest, "digest", Some(b"u:p"), AuthOutcome::UnknownScheme),
        (&plain, "world", Some(b"anyone"), AuthOutcome::UnknownScheme),
        (&plain, "auth", Some(b""), AuthOutcome::UnknownScheme),
        (&plain, "super", Some(b""), AuthOutcome::UnknownScheme),
        (&plain, "sasl", Some(b""), AuthOutcome::UnknownScheme),
        (&plain, "x509", Some(b""), AuthOutcome::UnknownScheme),
        (&plain, "Digest", Some(b"u:p"), AuthOutcome::UnknownScheme),
        (&plain, "", None, AuthOutcome::UnknownScheme),
        (&plain, "ensemble", Some(b"one"), AuthOutcome::UnknownScheme),
        (&any_ensemble, "ensemble", Some(b"whatever"), AuthOutcome::Ok),
        (&ensembles, "ensemble", Some(b"two"), AuthOutcome::Ok),
        (&ensembles, "ensemble", Some(b""), AuthOutcome::Ok),
        (&ensembles, "ensemble", None, AuthOutcome::Ok),
        (&ensembles, "ensemble", Some(b"three"), AuthOutcome::Close),
    ];
    for (schemes, scheme, data, expected) in cases {
        let mut ids = vec![Identity::ip(peer())];
        assert_eq!(
            schemes.authenticate(scheme, *data, peer(), &mut ids),
            *expected,
            "{scheme} {data:?}"
        );
        let added_count = usize::from(*scheme == "digest" && *expected == AuthOutcome::Ok);
        assert_eq!(ids.len(), 1 + added_count, "{scheme} {data:?}");
    }

    let mut ids = vec![Identity::new("x509", "CN=app")];
    assert_eq!(plain.authenticate("x509", None, peer(), &mut ids), AuthOutcome::Ok);
}

#[test]
fn ensemble_name_checks_notify_the_observer() {
    #[derive(Debug, Default)]
    struct Seen(Mutex<Vec<EnsembleNameCheck>>);
    impl EnsembleNameObserver for Seen {
        fn checked(&self, check: EnsembleNameCheck) {
            self.0.lock().unwrap().push(check);
        }
    }
    let seen = Arc::new(Seen::default());
    let schemes = with(|o| {
        o.ensemble =
            Some(Ensemble { observer: Some(seen.clone()), ..Ensemble::from_option(Some("one")) })
    });
    for name in [Some(&b"one"[..]), Some(b"two"), Some(b""), None] {
        schemes.authenticate("ensemble", name, peer(), &mut Vec::new());
    }
    assert_eq!(
        *seen.0.lock().unwrap(),
        [
            EnsembleNameCheck::Same,
            EnsembleNameCheck::Other,
            EnsembleNameCheck::Skipped,
            EnsembleNameCheck::Skipped
        ]
    );
}

#[test]
fn an_identity_is_added_once() {
    let schemes = with(|_| ());
    let mut ids = vec![Identity::ip(peer())];
    for _ in 0..3 {
        assert_eq!(schemes.authenticate("ip", Some(b"6.6.6.6"), peer(), &mut ids), AuthOutcome::Ok);
        assert_eq!(schemes.authenticate("digest", Some(b"u:p"), peer(), &mut ids), AuthOutcome::Ok);
    }
    assert_eq!(ids.len(), 2);
    assert!(ids.contains(&Identity::new("ip", "10.1.2.3")));
}

#[test]
fn the_superuser_has_all_permissions() {
    // The output of Java's generateDigest for super:admin with SHA-1.
    let schemes = with(|o| o.super_digest = Some("super:xQJmxLMiHGwaqBvst5y6rkB6HQs=".to_owned()));
    let acl = list(&[(perms::READ, "digest", "someone:else=")]);
    let (mut ids, mut wrong) = (Vec::new(), Vec::new());
    schemes.authenticate("digest", Some(b"super:admin"), peer(), &mut ids);
    schemes.authenticate("digest", Some(b"super:wrong"), peer(), &mut wrong);
    assert!(ids.contains(&Identity::super_user()) && ids.len() == 2);
    assert_eq!(user_name(&Identity::super_user()), "");
    assert!(!wrong.contains(&Identity::super_user()) && wrong.len() == 1);
    assert!(schemes.permits(&acl, perms::DELETE, &ids));
    assert!(!schemes.permits(&acl, perms::DELETE, &wrong));
}

#[test]
fn any_requested_permission_suffices() {
    // In CVE-2025-58457, one of several requested permissions was enough.
    let schemes = with(|_| ());
    for granted in [perms::READ, perms::WRITE, perms::CREATE, perms::DELETE, perms::ADMIN] {
        let acl = list(&[(granted, "world", "anyone")]);
        for requested in [perms::READ, perms::WRITE, perms::CREATE, perms::DELETE, perms::ADMIN] {
            assert_eq!(schemes.permits(&acl, requested, &[]), requested == granted);
        }
        assert!(schemes.permits(&acl, perms::ALL, &[]), "any bit of those asked for is enough");
    }
}

#[test]
fn scheme_options_affect_acl_validation_and_checks() {
    let ids = [Identity::new("digest", "u:h")];
    let acl = list(&[(perms::ALL, "digest", "u:h")]);
    let none = list(&[(0, "world", "anyone")]);
    assert!(with(|_| ()).permits(&acl, perms::READ, &ids));
    assert!(!with(|o| o.digest_enabled = false).permits(&acl, perms::READ, &ids));
    assert!(!with(|_| ()).permits(&none, perms::READ, &ids));
    assert!(with(|o| o.skip_acl = true).permits(&none, perms::READ, &ids));
    assert!(with(|_| ()).permits(&list(&[]), perms::ADMIN, &[]), "no ACL, no limits");

    let id = |scheme: &'static str, id: &'static str| Id {
        scheme: Some(scheme.into()),
        id: Some(id.into()),
    };
    let auth = [Acl { perms: perms::ALL, id: id("auth", "") }];
    assert_eq!(with(|_| ()).fix_acl(Some(&auth), &ids), Ok(acl));
    assert_eq!(
        with(|o| o.digest_enabled = false).fix_acl(Some(&auth), &ids),
        Err(ErrorCode::INVALID_ACL)
    );
    let ensemble = [Acl { perms: perms::ALL, id: id("ensemble", "one") }];
    assert_eq!(
        with(|o| o.ensemble = Some(Ensemble::default())).fix_acl(Some(&ensemble), &ids),
        Err(ErrorCode::INVALID_ACL)
    );
}

#[test]
fn an_acl_without_digests_is_not_copied() {
    let schemes = with(|_| ());
    let open = acl::open();
    assert!(Arc::ptr_eq(&open, &schemes.mask_digests(&open, &[])));
    let owned = list(&[(perms::ALL, "digest", "u:h"), (perms::READ, "world", "anyone")]);
    assert!(Arc::ptr_eq(&owned, &schemes.mask_digests(&owned, &[Identity::new("digest", "u:h")])));
    assert_eq!(
        schemes.mask_digests(&owned, &[]),
        list(&[(perms::ALL, "digest", "u:x"), (perms::READ, "world", "anyone")])
    );
}

#[test]
fn an_unknown_algorithm_is_an_error() {
    let options =
        SchemeOptions { digest_algorithm: "ROT13".to_owned(), ..SchemeOptions::default() };
    assert!(Schemes::new(&options).unwrap_err().to_string().contains("ROT13"));
}

#[test]
fn identities_are_ordered_as_in_zookeeper() {
    // The reply to whoAmI of ZooKeeper 3.9.5 after addauth("digest", "super:admin") from the
    // loopback address.
    let schemes = with(|o| o.super_digest = Some("super:xQJmxLMiHGwaqBvst5y6rkB6HQs=".to_owned()));
    let mut ids = vec![Identity::ip("127.0.0.1".parse().unwrap())];
    schemes.authenticate("digest", Some(b"super:admin"), peer(), &mut ids);
    let shown: Vec<_> =
        ids.iter().map(|identity| (&*identity.scheme, user_name(identity))).collect();
    assert_eq!(shown, [("digest", "super"), ("super", ""), ("ip", "127.0.0.1")]);
}

#[test]
fn the_identities_of_a_connection_are_limited() {
    let schemes = with(|_| ());
    for (user_bytes, accepted) in [(5, MAX_IDENTITIES - 1), (60_000, 17), (70_000, 0)] {
        let mut ids = vec![Identity::ip(peer())];
        let mut add = |number: usize| {
            let login = format!("{number:05}{}:p", "u".repeat(user_bytes - 5));
            schemes.authenticate("digest", Some(login.as_bytes()), peer(), &mut ids)
        };
        assert!((0..accepted).all(|number| add(number) == AuthOutcome::Ok));
        assert_eq!(add(accepted), AuthOutcome::TooMany);
        assert!(accepted == 0 || add(0) == AuthOutcome::Ok, "a known identity takes no room");
        assert_eq!(ids.len(), 1 + accepted);
    }
}

#[test]
fn an_acl_that_outgrows_a_transaction_is_refused() {
    let ids: Vec<Identity> =
        (0..100).map(|number| Identity::new("digest", &format!("{number:030}:h"))).collect();
    let auth: Vec<AclEntry> =
        (0..101).map(|perms| AclEntry { perms, scheme: "auth".into(), id: "".into() }).collect();
    let schemes = with(|o| o.max_length_bytes = 100 * 100 * 50);
    let fix =
        |entries| schemes.fix_acl(Some(&acl::to_records(entries)), &ids).map(|fixed| fixed.len());
    assert_eq!((fix(&auth[..100]), fix(&auth)), (Ok(10_000), Err(ErrorCode::BAD_ARGUMENTS)));
}

#[test]
fn permission_checks_stay_correct_with_long_acls_and_many_identities() {
    let schemes = with(|_| ());
    let digest = |number: usize| format!("u{number}:h");
    let ids: Vec<Identity> = (0..100)
        .map(|number| Identity::new("digest", &digest(number)))
        .chain([Identity::ip(peer())])
        .collect();
    let others = (100..200).map(|number| AclEntry {
        perms: perms::ALL,
        scheme: "digest".into(),
        id: digest(number).into(),
    });
    let mut permissions = PermissionCache::default();
    for (scheme, id, applies) in [
        ("digest", "u57:h", true),
        ("digest", "u57:i", false),
        ("sasl", "u57:h", false),
        ("ip", "10.0.0.0/8", true),
        ("ip", "11.0.0.0/8", false),
        ("world", "anyone", true),
    ] {
        let acl: AclList =
            others.clone().chain(list(&[(perms::READ, scheme, id)]).iter().cloned()).collect();
        for (perm, expected) in [(perms::READ, applies), (perms::WRITE, false)] {
            let verdicts = [
                schemes.permits(&acl, perm, &ids),
                permissions.permits(&schemes, &acl, perm, &ids),
            ];
            assert_eq!(verdicts, [expected; 2], "{scheme}:{id}");
        }
        assert!(schemes.permits(
            &acl,
            perms::WRITE,
            &[&ids[..], &[Identity::super_user()]].concat()
        ));
    }
}

#[test]
fn a_long_acl_is_evaluated_once_for_many_operations() {
    #[derive(Debug, Default)]
    struct Counted(AtomicUsize);
    impl ExternalScheme for Counted {
        fn is_valid(&self, _: &str) -> bool {
            true
        }

        fn matches(&self, client: &str, entry: &str) -> bool {
            self.0.fetch_add(1, Ordering::Relaxed);
            client == entry
        }
    }
    let counted = Arc::new(Counted::default());
    let schemes = with(|o| o.external_schemes = vec![("sasl", counted.clone())]);
    let acl: AclList = (0..100)
        .map(|number| AclEntry {
            perms: perms::ALL,
            scheme: "sasl".into(),
            id: number.to_string().into(),
        })
        .collect();
    let (ids, mut permissions) = ([Identity::new("sasl", "99")], PermissionCache::default());
    assert!((0..50).all(|_| permissions.permits(&schemes, &acl, perms::READ, &ids)));
    assert_eq!(counted.0.load(Ordering::Relaxed), 100);
}
