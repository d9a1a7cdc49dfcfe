//! Running servers under KDC outages, key rotations and broken Kerberos files.

use super::{KerberosFixture, SERVICE, assert_is_alice};
use oxkeeper_compat_tests::servers::subject::{Server, four_letter};
use std::fs;
use std::process::Command;

fn ask(server: &Server, command: &[u8; 4]) -> String {
    four_letter(server.address(), command).unwrap_or_default()
}

fn wait_for_warning(server: &Server, text: &str) {
    server.wait_until(format!("a warning about {text}"), || {
        let health = ask(server, b"hlth");
        health.contains("\"kerberos\"") && health.contains(text)
    });
}

fn wait_for_no_warning(server: &Server) {
    server.wait_until("the warning to clear", || {
        let health = ask(server, b"hlth");
        health.contains("findings") && !health.contains("\"kerberos\"")
    });
}

/// Kills the leader, and waits for the next one.
fn fail_over(servers: &mut Vec<Server>) {
    let is_leader = |server: &Server| ask(server, b"srvr").contains("Mode: leader");
    let leader = servers.iter().position(is_leader).expect("a leader");
    servers.remove(leader).kill();
    servers[0].wait_until("a new leader", || servers.iter().any(is_leader));
}

/// Breaks a file, and checks that only health and reloads are affected until it is restored.
fn check_broken_file(
    fixture: &KerberosFixture,
    server: &Server,
    file: &str,
    content: Option<&[u8]>,
    cause: &str,
) {
    let path = fixture.kdc.file(file);
    let original = fs::read(&path).unwrap();
    content.map_or_else(|| fs::remove_file(&path), |text| fs::write(&path, text)).unwrap();

    wait_for_warning(server, cause);
    assert_is_alice(&fixture.whoami(server, &fixture.alice()), server);
    let outcome = fixture.try_reload(server);
    assert!(outcome.code == Some(1) && outcome.errors.contains("is unusable"), "{outcome:?}");

    fs::write(&path, original).unwrap();
    wait_for_no_warning(server);
}

pub(super) fn check_broken_configuration(fixture: &KerberosFixture) {
    // The library closes braces at the end of each file, and allows includes between them.
    fs::write(fixture.kdc.file("drop-in"), "[realms]\nA = {\n").unwrap();
    let [drop_in, main] =
        ["drop-in", "krb5.conf"].map(|it| format!("include {}\n", fixture.path(it)));
    let text = format!("[realms]\nB = {{\n{drop_in}}}\n{main}");
    fs::write(fixture.kdc.file("server.conf"), text).unwrap();

    let server = fixture.standalone();
    for (file, content, cause) in [
        ("drop-in", Some("[libdefaults\n"), "Syntax error"),
        ("drop-in", Some(&*drop_in), "cycle"),
        ("drop-in", None, "cannot read"),
        ("server.conf", Some(""), "default_realm"),
    ] {
        check_broken_file(fixture, &server, file, content.map(str::as_bytes), cause);
    }
    fixture.reload(&server);
}

pub(super) fn check_kdc_outage(fixture: &KerberosFixture) {
    let mut servers = fixture.ensemble(3);
    let path = fixture.kdc.file("krb5.conf");
    let original = fs::read_to_string(&path).unwrap();
    let closed_port = format!("kdc=127.0.0.1:{}\n#", super::free_port());
    fs::write(&path, original.replace("kdc=127.0.0.1:", &closed_port)).unwrap();
    for server in &servers {
        wait_for_warning(server, "cannot be renewed");
    }

    fail_over(&mut servers);

    fs::write(&path, original).unwrap();
    for server in &servers {
        wait_for_no_warning(server);
    }
}

#[test]
fn broken_krb5_conf_is_reported_and_does_not_stop_logins() {
    check_broken_configuration(&KerberosFixture::new());
}

#[test]
fn broken_keytab_is_reported_and_does_not_stop_logins() {
    let fixture = KerberosFixture::new();
    let server = fixture.standalone();
    check_broken_file(&fixture, &server, "zookeeper.keytab", Some(b"text"), "is not a keytab");

    // The copy of a rotated keytab ends within the new key.
    let path = fixture.kdc.file("zookeeper.keytab");
    let old_length = fs::read(&path).unwrap().len();
    fixture.kdc.add_principal(SERVICE, "zookeeper.keytab");
    assert_is_alice(&fixture.whoami(&server, &fixture.alice()), &server);
    let truncated = &fs::read(&path).unwrap()[..old_length + 30];
    check_broken_file(&fixture, &server, "zookeeper.keytab", Some(truncated), "is truncated");
}

#[test]
fn failover_needs_no_kdc() {
    check_kdc_outage(&KerberosFixture::new());
}

#[test]
fn outdated_key_does_not_lock_the_account() {
    let fixture = KerberosFixture::new();
    let apply_policy = format!("modprinc -policy lockout +requires_preauth {SERVICE}");
    for query in ["addpol -maxfailure 5 lockout", &apply_policy] {
        let mut kadmin = Command::new("/usr/sbin/kadmin.local");
        kadmin.env("KRB5_CONFIG", fixture.path("krb5.conf"));
        kadmin.env("KRB5_KDC_PROFILE", fixture.path("kdc.conf"));
        assert!(kadmin.args(query.split(' ')).status().unwrap().success());
    }
    let servers = fixture.ensemble(2);

    // A changed configuration starts a renewal before the new keytab is installed.
    fixture.kdc.add_principal(SERVICE, "new.keytab");
    let path = fixture.kdc.file("krb5.conf");
    fs::write(&path, fs::read_to_string(&path).unwrap() + "[appdefaults]\n").unwrap();
    for server in &servers {
        wait_for_warning(server, "lacks the principal's current key");
    }

    fs::rename(fixture.kdc.file("new.keytab"), fixture.kdc.file("zookeeper.keytab")).unwrap();
    for server in &servers {
        wait_for_no_warning(server);
    }
}

#[test]
fn failover_succeeds_before_the_new_key_is_installed() {
    let fixture = KerberosFixture::new();
    let learner_keytab = fixture.kdc.file("QuorumLearner.keytab");
    fs::copy(fixture.kdc.file("zookeeper.keytab"), &learner_keytab).unwrap();
    let mut servers = fixture.ensemble(3);
    let wait_for_tickets = |key_version: u32| {
        for server in &servers {
            server.wait_for_log(&format!("ticket for {SERVICE} with key version {key_version}"));
        }
    };
    wait_for_tickets(2);

    // Each new learner keytab starts a renewal, but the members accept only the first key.
    for key_version in [3, 4] {
        fixture.kdc.add_principal(SERVICE, "new.keytab");
        fs::rename(fixture.kdc.file("new.keytab"), &learner_keytab).unwrap();
        wait_for_tickets(key_version);
    }

    fail_over(&mut servers);
}

#[test]
fn rejected_ticket_is_replaced() {
    let fixture = KerberosFixture::new();
    let mut servers = fixture.ensemble(2);
    servers[0].kill();

    // No file of server 2 changes, so only a rejection reveals the new key to it.
    fixture.kdc.add_principal(SERVICE, "new.keytab");
    let jaas = fixture.kdc.file("1.jaas");
    let rotated = fs::read_to_string(&jaas).unwrap().replace("zookeeper.keytab", "new.keytab");
    fs::write(jaas, rotated).unwrap();

    fs::remove_file(servers[0].log_path()).unwrap();
    servers[0].spawn();
    servers[0].wait_for_log("Successfully completed the authentication using SASL. learner");
}
