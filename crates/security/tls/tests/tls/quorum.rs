//! Quorum TLS: verification of a member's own certificates, per-role stores and host names.

use crate::common::issued::{Files, TestCertificate};
use crate::common::{exchange, handshake};
use oxkeeper_tls::{Context, Family, Options, PortMode, Problem, Reload, Side};
use rcgen::ExtendedKeyUsagePurpose::{self, ClientAuth, ServerAuth};
use rcgen::SanType;

const CRL: (&str, &str) = ("revocationList.location", "crl");
const PER_ROLE: [(&str, &str); 2] =
    [("client.keyStore.location", "client-key"), ("server.trustStore.location", "client-trust")];

/// `more` has options without their prefix.
fn options(files: &Files, family: Family, more: &[(&str, &str)]) -> Options {
    let defaults = [("keyStore.location", "key"), ("trustStore.location", "trust")];
    let lookup = |name: &str| {
        let name = name.strip_prefix(family.prefix())?;
        let &(_, value) = more.iter().chain(&defaults).find(|(option, _)| *option == name)?;
        let is_file = name.ends_with(".location");
        Some(if is_file { files.path(value).display().to_string() } else { value.to_owned() })
    };
    Options::read(family, &lookup).unwrap()
}

fn member(files: &Files, more: &[(&str, &str)]) -> Context {
    let context = Context::open(options(files, Family::Quorum, more), Side::Both).unwrap();
    context.set_local_hostnames(vec!["localhost".to_owned()]);
    context
}

fn files_of(ca: &TestCertificate) -> Files {
    let files = Files::new();
    files.write("trust", &ca.pem());
    files.write("key", &ca.issue("old").store());
    files
}

fn store_for(ca: &TestCertificate, usage: ExtendedKeyUsagePurpose) -> String {
    ca.issue_with("new", |fields| fields.extended_key_usages = vec![usage]).store()
}

fn store_for_other_host(ca: &TestCertificate) -> String {
    let names = vec![SanType::DnsName("other.test".try_into().unwrap())];
    ca.issue_with("new", |fields| fields.subject_alt_names = names).store()
}

fn presented(context: &Context) -> String {
    context.chains()[0][0].subject()
}

#[test]
fn working_certificate_is_not_replaced_by_one_that_peers_reject() {
    let ca = TestCertificate::ca("root", None);
    let revoked = ca.issue("new");
    let settings = [CRL, ("hostnameVerification", "true")];

    for (store, reason) in [
        (store_for(&ca, ServerAuth), "extendedKeyUsage=clientAuth"),
        (store_for(&ca, ClientAuth), "extendedKeyUsage=serverAuth"),
        (TestCertificate::ca("other", None).issue("new").store(), "not signed by a CA"),
        (TestCertificate::ca("omitted", Some(&ca)).issue("new").store(), "not signed by a CA"),
        (revoked.store(), "revoked"),
        (store_for_other_host(&ca), "hostname verification failed"),
    ] {
        let files = files_of(&ca);
        files.write("crl", &ca.revoke(&[]));
        let context = member(&files, &settings);

        files.write("key", &store);
        files.write("crl", &ca.revoke(&[&revoked]));
        assert!(matches!(context.reload(), Reload::Failed(_)), "{reason}");
        assert!(matches!(context.reload(), Reload::Unchanged), "{reason}");
        assert!(context.problems()[0].to_string().contains(reason), "{:?}", context.problems());
        assert_eq!(handshake(&context, &context), Ok(()));

        // A start succeeds, but a reload is refused.
        let refusal = member(&files, &settings).verify_replacement(&context.chains()).unwrap_err();
        assert!(refusal.to_string().contains(reason), "{refusal}");

        files.write("key", &ca.issue("repaired").store());
        member(&files, &settings).verify_replacement(&context.chains()).unwrap();
        context.reload();
        assert_eq!(presented(&context), "CN=repaired");
        assert!(context.problems().is_empty());
    }
}

#[test]
fn renewal_needs_only_what_peers_verify() {
    let ca = TestCertificate::ca("root", None);
    let files = files_of(&ca);
    let quorum = options(&files, Family::Quorum, &[]);
    let foreign = TestCertificate::ca("public", None).issue("new").store();

    for (options, side, store) in [
        (
            options(&files, Family::Quorum, &[("clientAuth", "none")]),
            Side::Both,
            store_for(&ca, ServerAuth),
        ),
        (quorum.clone().with_outgoing_tls(false), Side::Both, store_for(&ca, ServerAuth)),
        (
            options(&files, Family::Quorum, &[("hostnameVerification", "false")]),
            Side::Both,
            store_for_other_host(&ca),
        ),
        (quorum, Side::Server, foreign.clone()),
        (options(&files, Family::Client, &[]), Side::Server, foreign),
    ] {
        files.write("key", &ca.issue("old").store());
        let context = Context::open(options, side).unwrap();
        context.set_local_hostnames(vec!["localhost".to_owned()]);

        files.write("key", &store);
        context.reload();
        assert_eq!(presented(&context), "CN=new");
        assert!(context.problems().is_empty());
    }
}

#[test]
fn member_with_a_wildcard_address_keeps_one_of_its_hosts() {
    let ca = TestCertificate::ca("root", None);
    let store = |subject: &str, hosts: &str| {
        let names = hosts.split(' ').map(|host| match host.parse() {
            Ok(address) => SanType::IpAddress(address),
            Err(_) => SanType::DnsName(host.try_into().unwrap()),
        });
        ca.issue_with(subject, |fields| fields.subject_alt_names = names.collect()).store()
    };

    for (old, new, expected) in [
        ("a.test", "b.test", "CN=old"),
        ("a.test 192.0.2.1", "b.test 192.0.2.2", "CN=old"),
        ("a.test 192.0.2.1", "b.test 192.0.2.1", "CN=new"),
        ("a.test b.test", "A.test", "CN=new"),
        ("a.test", "*.test", "CN=new"),
        ("*.test", "a.test", "CN=new"),
        ("*.test", "*.test", "CN=new"),
        ("a.test", "192.0.2.1", "CN=new"),
        ("192.0.2.1", "a.test", "CN=new"),
    ] {
        let files = files_of(&ca);
        files.write("key", &store("old", old));
        let options = options(&files, Family::Quorum, &[("hostnameVerification", "true")]);
        let context = Context::open(options, Side::Both).unwrap();

        files.write("key", &store("new", new));
        context.reload();
        assert_eq!(presented(&context), expected, "{old} to {new}");
    }
}

#[test]
fn ca_rotation_completes_in_any_order() {
    let old = TestCertificate::ca("old root", None);
    let new = TestCertificate::ca("new root", None);
    let key = ("key", new.issue("new").store());
    let trust = ("trust", new.pem());
    let trust_both = ("trust", old.pem() + &new.pem());

    // Each step has the files that change, and the number of problems after it.
    for steps in [
        vec![(vec![&trust_both], 0), (vec![&key], 0), (vec![&trust], 0)],
        vec![(vec![&key, &trust], 0)],
        vec![(vec![&key], 1), (vec![&trust_both], 0)],
        vec![(vec![&trust], 1), (vec![&key], 0)],
    ] {
        let files = files_of(&old);
        let context = member(&files, &[]);
        for (changes, problems) in steps {
            for (name, content) in changes {
                files.write(name, content);
            }
            context.reload();
            assert_eq!(context.problems().len(), problems, "{:?}", context.problems());
        }
        assert_eq!(presented(&context), "CN=new");
        assert_eq!(handshake(&context, &context), Ok(()));
    }
}

#[test]
fn failing_active_certificate_is_reported_and_can_be_replaced() {
    let ca = TestCertificate::ca("root", None);
    let other = TestCertificate::ca("other", None);
    let is_conclusive = |context: &Context| match context.problems()[0] {
        Problem::ActiveRejected { is_conclusive, .. } => is_conclusive,
        ref problem => panic!("{problem:?}"),
    };

    let files = files_of(&ca);
    let running = member(&files, &[]);
    files.write("trust", &other.pem());
    running.reload();
    assert!(is_conclusive(&running));

    let never_trusted = member(&files, &[]);
    files.write("key", &ca.issue("new").store());
    never_trusted.reload();
    assert_eq!(presented(&never_trusted), "CN=new");
    assert!(!is_conclusive(&never_trusted));

    files.write("key", &store_for(&other, ServerAuth));
    assert!(is_conclusive(&member(&files, &[])));
}

#[test]
fn certificate_is_unusable_only_if_peers_certainly_reject_it() {
    let ca = TestCertificate::ca("root", None);
    let own = ca.issue_with("own", |fields| fields.not_after = rcgen::date_time_ymd(2200, 1, 1));
    let other = TestCertificate::ca("other", None);

    for (name, trusted, family, is_unusable) in [
        ("expired", ca.pem(), Family::Quorum, true),
        ("expired, but itself trusted", own.pem(), Family::Quorum, false),
        ("only other members are trusted", other.pem(), Family::Quorum, false),
        ("client port", ca.pem(), Family::Client, false),
    ] {
        let files = Files::new();
        files.write("trust", &trusted);
        files.write("key", &own.store());
        let context = Context::open(options(&files, family, &[]), Side::Both).unwrap();
        let expiry = context.not_after().unwrap();
        let is_unusable_at = |now| {
            let before_reload = context.unusable_certificate_at(now).is_some();
            context.reload_at(now);
            assert_eq!(context.unusable_certificate_at(now).is_some(), before_reload, "{name}");
            context.problems().iter().any(|problem| problem.unusable_certificate().is_some())
        };

        assert!(!is_unusable_at(expiry - 1), "{name}: {:?}", context.problems());
        assert_eq!(is_unusable_at(expiry + 1), is_unusable, "{name}");
    }
}

#[test]
fn an_expiry_is_noticed_before_the_next_reload() {
    let files = files_of(&TestCertificate::ca("root", None));
    let context = member(&files, &[]);
    let not_after = context.not_after().unwrap();

    assert!(context.unusable_certificate_at(not_after).is_none());
    let certificate = context.unusable_certificate_at(not_after + 1).unwrap();
    assert!(certificate.reason.contains("expired"), "{certificate}");
    assert!(certificate.prevents_following);
}

#[test]
fn two_expired_key_stores_prevent_following() {
    let ca = TestCertificate::ca("root", None);
    let files = files_of(&ca);
    files.write("client-key", &store_for(&ca, ClientAuth));
    let context = member(&files, &[PER_ROLE[0]]);

    let now = context.not_after().unwrap() + 1;
    context.reload_at(now);

    assert_eq!(context.problems().len(), 2);
    assert!(context.unusable_certificate_at(now).unwrap().prevents_following);
}

#[test]
fn fault_that_lets_a_member_follow_but_not_lead_is_conclusive() {
    let ca = TestCertificate::ca("root", None);
    let other = TestCertificate::ca("other", None);

    for (setting, file, content) in [
        (PER_ROLE[0], "key", other.issue("new").store()),
        (PER_ROLE[1], "client-trust", other.pem()),
        (("clientAuth", "none"), "key", other.issue("new").store()),
    ] {
        let files = files_of(&ca);
        files.write("client-key", &store_for(&ca, ClientAuth));
        files.write(file, &content);

        let problem = &member(&files, &[setting]).problems()[0];
        assert!(
            matches!(problem, Problem::ActiveRejected { is_conclusive: true, .. }),
            "{setting:?}"
        );

        // A leader with this trust store would reject the member's client certificate.
        let prevents_following = problem.unusable_certificate().unwrap().prevents_following;
        assert_eq!(prevents_following, file == "client-trust", "{setting:?}");
    }
}

#[test]
fn each_role_uses_its_own_stores() {
    let servers = TestCertificate::ca("servers", None);
    let clients = TestCertificate::ca("clients", None);
    let files = files_of(&servers);
    files.write("client-trust", &clients.pem());
    files.write("client-key", &store_for(&clients, ClientAuth));
    let open =
        |family, side, more: &[_]| Context::open(options(&files, family, more), side).unwrap();

    let intended = open(Family::Client, Side::Client, &PER_ROLE);
    let other = open(Family::Client, Side::Client, &[]);
    let admits =
        |server: &Context| [&intended, &other].map(|client| handshake(server, client).is_ok());
    let context = member(&files, &PER_ROLE);
    assert_eq!(admits(&context), [true, false]);
    assert_eq!(admits(&open(Family::Client, Side::Server, &PER_ROLE)), [true, false]);
    assert_eq!(
        admits(&open(Family::Quorum, Side::Server, &PER_ROLE)),
        [false, true],
        "AdminServer"
    );

    // A faulty renewal of one store does not hold up the other.
    files.write("key", &store_for(&servers, ServerAuth));
    files.write("client-key", &store_for(&servers, ClientAuth));
    context.reload();
    let faulty: Vec<_> =
        context.problems().iter().map(|problem| problem.option().to_owned()).collect();
    assert_eq!(faulty, ["ssl.quorum.client.keyStore.location"]);
    assert_eq!(presented(&context), "CN=new");
    assert_eq!(handshake(&context, &context), Ok(()));

    files.write("client-trust", &servers.pem());
    context.reload();
    assert!(context.problems().is_empty());
    assert_eq!(admits(&context), [false, true]);
}

#[test]
fn incoming_peer_without_a_member_name_is_rejected() {
    let files = files_of(&TestCertificate::ca("root", None));
    for (option, host, is_accepted) in [
        (None, "zk.test", false),
        (None, "localhost", true),
        (Some(("hostnameVerification", "false")), "zk.test", true),
        (Some(("clientHostnameVerification", "false")), "zk.test", true),
    ] {
        let context = member(&files, option.as_slice());
        let mut accepted = context.accept(PortMode::Tls, &[host, "192.0.2.1"]);
        let outcome = exchange(&mut accepted, &mut context.dial(&["localhost"]), 4096);
        assert_eq!(outcome.is_ok(), is_accepted, "{option:?} {host}");
    }
}

#[test]
fn incoming_wildcard_needs_the_same_wildcard_or_the_members_address() {
    let ca = TestCertificate::ca("root", None);
    let with_host = |host: &str| {
        let names = ["localhost", host].map(|name| SanType::DnsName(name.try_into().unwrap()));
        let files = files_of(&ca);
        files.write("key", &ca.issue_with("own", |it| it.subject_alt_names = names.into()).store());
        member(&files, &[])
    };
    let resolve = |host: &str| match host {
        "zk2.a.test" => vec![[192, 0, 2, 2].into()],
        _ => vec![[192, 0, 2, 3].into()],
    };

    for (own, peer, source, is_accepted) in [
        ("zk1.a.test", "zk2.a.test", "192.0.2.9", true),
        ("zk1.a.test", "*.a.test", "192.0.2.9", false),
        ("*.a.test", "*.a.test", "192.0.2.9", true),
        ("*.b.test", "*.a.test", "192.0.2.9", false),
        ("zk1.a.test", "*.a.test", "192.0.2.2", true),
        // This is the address of a member that the wildcard does not match.
        ("zk1.a.test", "*.a.test", "192.0.2.3", false),
    ] {
        let hosts = ["zk2.a.test", "zk3.b.test", source];
        let mut accepted = with_host(own).accept(PortMode::Tls, &hosts).with_resolver(resolve);
        let outcome = exchange(&mut accepted, &mut with_host(peer).dial(&["localhost"]), 4096);
        assert_eq!(outcome.is_ok(), is_accepted, "{own} accepts {peer} from {source}");
    }
}

#[test]
fn fips_mode_does_not_disable_the_verification_of_members() {
    let files = files_of(&TestCertificate::ca("root", None));
    for fips_mode in ["true", "false"] {
        let lookup = |name: &str| match name {
            "fips-mode" => Some(fips_mode.to_owned()),
            "ssl.quorum.keyStore.location" => Some(files.path("key").display().to_string()),
            "ssl.quorum.trustStore.location" => Some(files.path("trust").display().to_string()),
            _ => None,
        };
        let options = Options::read(Family::Quorum, &lookup).unwrap();
        let context = Context::open(options, Side::Both).unwrap();

        for (incoming, outgoing) in [("zk.test", "localhost"), ("localhost", "zk.test")] {
            let mut accepted = context.accept(PortMode::Tls, &[incoming, "192.0.2.1"]);
            let outcome = exchange(&mut accepted, &mut context.dial(&[outgoing]), 4096);
            assert!(outcome.is_err(), "fips-mode={fips_mode}, {incoming}");
        }
    }
}

/// Returns whether a session that `server` has accepted survives a change of its files.
fn survives(server: &Context, client: &Context, change: impl FnOnce()) -> bool {
    let mut accepted = server.accept(PortMode::Tls, &["localhost"]);
    exchange(&mut accepted, &mut client.dial(&["localhost"]), 4096).unwrap();

    change();
    for _ in 0..3 {
        assert!(accepted.check_trust().is_ok(), "the files have not settled yet");
        server.reload();
    }
    accepted.check_trust().is_ok()
}

#[test]
fn settled_files_close_untrusted_clients_and_only_revoked_members() {
    let root = TestCertificate::ca("root", None);
    let middle = TestCertificate::ca("middle", Some(&root));
    let other = TestCertificate::ca("other", None);
    let peer = middle.issue("peer");
    let peer_files = files_of(&root);
    peer_files.write("key", &(peer.store() + &middle.pem()));
    let client = member(&peer_files, &[]);
    let unrevoked = root.revoke(&[]) + &middle.revoke(&[]);

    for (change, file, content, keeps_client, keeps_member) in [
        ("another CA is added", "trust", root.pem() + &other.pem(), true, true),
        ("its CA is removed", "trust", other.pem(), false, true),
        ("the trust store is broken", "trust", "garbage".to_owned(), true, true),
        ("it is revoked", "crl", root.revoke(&[]) + &middle.revoke(&[&peer]), false, false),
        ("its CA is revoked", "crl", root.revoke(&[&middle]) + &middle.revoke(&[]), false, true),
        ("its CRL is missing", "crl", root.revoke(&[]), true, true),
        ("its CRL is outdated", "crl", middle.crl(&[], 2021).pem().unwrap(), true, true),
    ] {
        for (side, expected) in [(Side::Server, keeps_client), (Side::Both, keeps_member)] {
            let files = files_of(&root);
            files.write("crl", &unrevoked);
            let server = Context::open(options(&files, Family::Quorum, &[CRL]), side).unwrap();

            let is_kept = survives(&server, &client, || files.write(file, &content));
            assert_eq!(is_kept, expected, "{change}, {side:?}");
        }
    }
}
