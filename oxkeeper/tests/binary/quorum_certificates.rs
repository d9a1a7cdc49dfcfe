//! `status`, `preflight` and `reload` when open connections have outlived their certificates.

use std::fs;

use oxkeeper_testkit::wait_for;

use crate::ensemble::Ensemble;

/// Installs a file of the certificates in `directory`.
fn install(ensemble: &Ensemble, id: usize, directory: &str, file: &str) {
    let home = ensemble.home(id);
    fs::copy(home.join("..").join(directory).join(file), home.join("new")).unwrap();
    fs::rename(home.join("new"), home.join(file)).unwrap();
}

const KEY_STORE: &str = "member-127.0.0.1.pem";

/// Starts voters with the certificates in `old`. Those in `new` have another CA.
fn start(voters: usize, client_auth: &str) -> Ensemble {
    let mut ensemble = Ensemble::new();
    let options = format!(
        "sslQuorum=true\nssl.quorum.keyStore.location={KEY_STORE}\n\
         ssl.quorum.trustStore.location=ca.pem\nssl.quorum.clientAuth={client_auth}"
    );
    for id in 1..=voters {
        ensemble.configure(id, voters, &options);
    }
    for directory in ["old", "new"] {
        let arguments = format!("certs --member 127.0.0.1 --dir ../{directory}");
        assert_eq!(ensemble.run(1, &arguments).0, 0);
    }
    for id in 1..=voters {
        install(&ensemble, id, "old", "ca.pem");
        install(&ensemble, id, "old", KEY_STORE);
        ensemble.spawn(id);
    }

    await_status(&ensemble, &format!("may fail ({voters} of {voters} in sync)"));
    ensemble
}

fn await_status(ensemble: &Ensemble, text: &str) -> String {
    let status = format!("status --cluster {}", ensemble.address(1));
    wait_for(text, || Some(ensemble.run(1, &status).1).filter(|it| it.contains(text)))
}

fn is_leader(ensemble: &Ensemble, id: usize) -> bool {
    ensemble.expect(id, "srvr", "Mode: ").starts_with("leader")
}

fn expect_refused_reload(ensemble: &Ensemble, leader: usize, reason: &str) {
    if cfg!(all(target_os = "linux", not(feature = "portable"))) {
        let arguments = format!("reload --pid {}", ensemble.pid(leader));
        let (code, text) = ensemble.run(leader, &arguments);
        assert!(code == 1 && text.contains(reason), "{text}");
        assert!(!text.contains("Restart") && is_leader(ensemble, leader), "{text}");
    }
}

#[test]
fn rejected_certificates_of_the_other_voters_prevent_a_stop_until_they_are_renewed() {
    let ensemble = start(3, "need");
    let leader = (1..=3).find(|id| is_leader(&ensemble, *id)).unwrap();
    let followers = [leader % 3 + 1, (leader + 1) % 3 + 1];
    let preflight = || ensemble.run(leader, "preflight --members ./zoo.cfg");

    // A new certificate that is rejected does not replace the one that works.
    install(&ensemble, followers[0], "new", KEY_STORE);
    ensemble.expect(followers[0], "hlth", "would reject certificate");
    let (code, text) = preflight();
    assert!(code == 0 && text.contains("this server can be stopped"), "{text}");
    install(&ensemble, followers[0], "old", KEY_STORE);

    for id in [1, 2, 3] {
        install(&ensemble, id, "new", "ca.pem");
    }
    await_status(&ensemble, "only 0 could take part in an election");
    expect_refused_reload(&ensemble, leader, "its active quorum certificate is unusable");

    install(&ensemble, leader, "new", KEY_STORE);
    let report = await_status(&ensemble, "only 1 could take part in an election");
    let (code, text) = preflight();
    assert_eq!(code, 1, "{text}");
    for id in followers {
        let obstacle = format!("server.{id} has an unusable quorum certificate (\"CN=127.0.0.1\"");
        assert!(report.contains(&obstacle) && text.contains(&obstacle), "{report}{text}");
    }
    expect_refused_reload(&ensemble, leader, "the leadership transfer timed out");

    for id in followers {
        install(&ensemble, id, "new", KEY_STORE);
    }
    await_status(&ensemble, "1 more voter may fail (3 of 3 in sync)");
    let (code, text) = preflight();
    assert!(code == 0 && !text.contains("quorum certificate"), "{text}");
}

#[test]
fn a_leader_does_not_transfer_to_a_follower_that_would_reject_most_voters() {
    let ensemble = start(5, "need");
    let leader = (1..=5).find(|id| is_leader(&ensemble, *id)).unwrap();

    for id in 1..=5 {
        install(&ensemble, id, "new", "ca.pem");
    }
    await_status(&ensemble, "only 0 could take part in an election");
    for id in [leader, leader % 5 + 1] {
        install(&ensemble, id, "new", KEY_STORE);
    }
    await_status(&ensemble, "only 2 could take part in an election");

    expect_refused_reload(&ensemble, leader, "the leadership transfer timed out");
}

#[test]
fn a_leader_with_a_rejected_certificate_refuses_a_reload_without_client_authentication() {
    let ensemble = start(3, "none");
    let leader = (1..=3).find(|id| is_leader(&ensemble, *id)).unwrap();

    install(&ensemble, leader, "new", "ca.pem");
    await_status(&ensemble, &format!("server.{leader} has an unusable quorum certificate"));

    expect_refused_reload(&ensemble, leader, "its active quorum certificate is unusable");
}

const REMEDY: &str = "ssl.quorum.hostnameVerification=false";

/// Writes a member's configuration, with the key store of this host.
fn configure_host(ensemble: &Ensemble, id: usize, host: &str, option: &str) {
    let options = format!(
        "sslQuorum=true\nssl.quorum.keyStore.location=../certs/member-{host}.pem\n\
         ssl.quorum.trustStore.location=../certs/ca.pem\n{option}"
    );
    ensemble.configure(id, 3, &options);
}

/// Returns an ensemble with certificates for 127.0.0.1 and for two other hosts.
fn with_hosts() -> Ensemble {
    let ensemble = Ensemble::new();
    ensemble.configure(1, 3, "");
    let arguments = "certs --dir ../certs --member 127.0.0.1 --member shop.test --member 192.0.2.1";
    assert_eq!(ensemble.run(1, arguments).0, 0);
    ensemble
}

#[test]
fn a_member_does_not_start_if_the_others_must_reject_its_names() {
    let ensemble = with_hosts();
    let client_store = "ssl.quorum.client.keyStore.location=../certs/member";
    for (host, option, is_refused) in [
        ("127.0.0.1", "", false),
        ("shop.test", "", true),
        ("shop.test", "fips-mode=false", true),
        ("shop.test", REMEDY, false),
        ("shop.test", "ssl.quorum.hostnameVerification=true", false),
        ("shop.test", "sslQuorum=false\nportUnification=true", false),
        ("127.0.0.1", &format!("{client_store}-shop.test.pem"), true),
        ("127.0.0.1", &format!("{client_store}-shop.test.pem\nssl.quorum.clientAuth=none"), false),
        // This may be the source address that the others see.
        ("127.0.0.1", &format!("{client_store}-192.0.2.1.pem"), false),
    ] {
        configure_host(&ensemble, 1, host, option);
        let (code, text) = ensemble.run(1, "preflight --offline ./zoo.cfg");
        assert_eq!(code, if is_refused { 2 } else { 0 }, "{host} {option}: {text}");
        if is_refused {
            let (code, text) = ensemble.run(1, "./zoo.cfg");
            assert!(code == 2 && text.contains(REMEDY), "{text}");
        }
    }

    for own_host in ["0.0.0.0", "unresolved.invalid"] {
        configure_host(&ensemble, 1, "shop.test", "quorumListenOnAllIPs=true");
        let file = ensemble.home(1).join("zoo.cfg");
        let text = fs::read_to_string(&file).unwrap();
        fs::write(file, text.replace("server.1=127.0.0.1", &format!("server.1={own_host}")))
            .unwrap();
        let (code, text) = ensemble.run(1, "preflight --offline ./zoo.cfg");
        assert_eq!(code, 0, "{own_host}: {text}");
    }
}

#[test]
fn a_member_without_peers_starts_with_a_certificate_for_another_host() {
    let mut ensemble = with_hosts();
    let options = "standaloneEnabled=false\nsslQuorum=true\n\
                   ssl.quorum.keyStore.location=../certs/member-shop.test.pem\n\
                   ssl.quorum.trustStore.location=../certs/ca.pem";
    ensemble.configure(1, 1, options);

    ensemble.spawn(1);
    assert!(is_leader(&ensemble, 1));
    ensemble.expect(1, "hlth", "CN=shop.test");
}

#[test]
fn preflight_and_reload_refuse_to_begin_rejecting_a_running_member() {
    let mut ensemble = with_hosts();
    for (id, host) in [(1, "127.0.0.1"), (2, "127.0.0.1"), (3, "shop.test")] {
        configure_host(&ensemble, id, host, REMEDY);
        ensemble.spawn(id);
    }
    await_status(&ensemble, "(3 of 3 in sync)");

    configure_host(&ensemble, 1, "127.0.0.1", "");
    let (code, text) = ensemble.run(1, "preflight --members ./zoo.cfg");
    let is_problem = |line: &str| line.starts_with("PROBLEM") && line.contains("CN=shop.test");
    assert!(code == 1 && text.lines().any(is_problem) && text.contains(REMEDY), "{text}");

    if cfg!(all(target_os = "linux", not(feature = "portable"))) {
        let (code, text) = ensemble.run(1, &format!("reload --pid {}", ensemble.pid(1)));
        assert!(code == 1 && text.contains("CN=shop.test") && text.contains(REMEDY), "{text}");
    }
}
