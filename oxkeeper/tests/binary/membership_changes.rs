//! Resizes and restores an ensemble of real processes with `oxkeeper.autoReconfig`. The simulator
//! covers the orders and faults; this covers the options, the threads and the health check.

use std::fs;
use std::process::Command;

use oxkeeper_testkit::ports::free_port;

use crate::ensemble::Ensemble;

#[test]
fn ensemble_grows_to_three_and_shrinks_when_the_size_file_changes() {
    let mut ensemble = Ensemble::new();
    ensemble.start(1, 1, "");
    ensemble.create(1, "/first");
    ensemble.kill_all();
    for id in [2, 3] {
        ensemble.start(id, 3, "oxkeeper.bootstrapTimeoutMs=0");
    }
    // A wait becomes critical only after the two have had ample time to elect a leader.
    ensemble.expect(3, "hlth", "critical");
    ensemble.expect(3, "hlth", "only together with server 1");
    ensemble.start(1, 3, "");
    ensemble.expect(3, "mntr", "zk_quorum_size\t3");
    ensemble.create(3, "/first/second");

    fs::write(ensemble.directory.path().join("size"), "1\n").unwrap();
    ensemble.expect(1, "mntr", "zk_quorum_size\t1");
    ensemble.create(1, "/first/second/third");
    ensemble.kill_all();
    ensemble.start(1, 1, "");
    ensemble.create(1, "/first/second/third/fourth");
}

#[test]
fn empty_servers_wait_for_the_one_with_the_data() {
    let mut ensemble = Ensemble::new();
    // A first installation comes up without server 2.
    for id in [1, 3] {
        ensemble.start(id, 3, "oxkeeper.bootstrapTimeoutMs=300");
    }
    ensemble.create(3, "/first");
    ensemble.kill_all();

    fs::remove_dir_all(ensemble.directory.path().join("1")).unwrap();
    ensemble.start(1, 3, "");
    ensemble.start(2, 3, "oxkeeper.bootstrapTimeoutMs=300000");
    let rest = ensemble.expect(1, "hlth", "waits for server 3");
    for text in ["without a time limit", "`initialize`", "lacks any data"] {
        assert!(rest.contains(text), "{rest}");
    }
    assert!(ensemble.expect(2, "hlth", "waits for server 3").contains("until 300 s"));
    ensemble.start(3, 3, "");
    ensemble.create(1, "/first/second");
}

#[test]
fn restored_members_do_not_overwrite_an_unrestored_member() {
    let mut ensemble = Ensemble::new();
    for id in [1, 2, 3] {
        ensemble.start(id, 3, "");
    }
    ensemble.create(3, "/kept");
    ensemble.kill_all();
    for id in [1, 2] {
        ensemble.restore(&format!("--from 3 --to {id} --to-zxid 0 --bump-epoch 1000"));
    }
    for id in [3, 1] {
        ensemble.start(id, 3, "");
    }
    ensemble.expect(1, "hlth", "but server 3 was not");
    ensemble.kill_all();

    for id in [1, 2] {
        ensemble.start(id, 3, "");
    }
    ensemble.create(1, "/restored");
    ensemble.kill_all();
    for id in [1, 2, 3] {
        ensemble.start(id, 3, "");
    }
    ensemble.expect(3, "hlth", "Its data is unchanged");
    ensemble.create(2, "/restored/child");
}

#[test]
fn autocreate_and_discard_membership_unblock_startup() {
    let mut ensemble = Ensemble::new();
    for id in [2, 3] {
        ensemble.start(id, 3, "db.autocreate=true");
    }
    ensemble.create(2, "/first");
    ensemble.start(1, 3, "");
    ensemble.create(1, "/first/second");
    ensemble.kill_all();

    ensemble.start(1, 1, "");
    let rest = ensemble.expect(1, "hlth", "oxkeeper.discardMembership=");
    let version: String = rest.chars().take_while(char::is_ascii_hexdigit).collect();
    ensemble.kill_all();
    ensemble.start(1, 1, &format!("oxkeeper.discardMembership={version}"));
    ensemble.create(1, "/first/third");
}

#[test]
fn preflight_and_health_warn_only_while_autocreate_is_true() {
    const WARNING: &str = "db.autocreate=true overrides";
    let mut ensemble = Ensemble::new();
    for (option, is_reported) in
        [("db.autocreate=true", true), ("", false), ("db.autocreate=false", false)]
    {
        ensemble.start(1, 1, option);
        ensemble.expect(1, "srvr", "Mode: leader");
        let health = ensemble.expect(1, "hlth", "{");
        assert_eq!(health.contains(WARNING), is_reported, "{option}: {health}");
        ensemble.kill_all();

        let mut preflight = Command::new(crate::binary());
        preflight.args(["preflight", "zoo.cfg"]).current_dir(ensemble.home(1));
        let report = String::from_utf8(preflight.output().unwrap().stdout).unwrap();
        assert_eq!(report.contains(WARNING), is_reported, "{option}: {report}");
    }
}

#[test]
fn a_new_ensemble_can_be_backed_up_before_its_first_write() {
    let (mut ensemble, port) = (Ensemble::new(), free_port().unwrap());
    let admin = "admin.enableServer=true\nadmin.serverAddress=127.0.0.1\nadmin.serverPort";
    ensemble.start(1, 1, &format!("{admin}={port}"));
    ensemble.expect(1, "srvr", "Mode: leader");
    let mut backup = Command::new(crate::binary());
    backup.args(["backup", "--server", &format!("127.0.0.1:{port}"), "--to", "saved"]);
    let output = backup.current_dir(&ensemble.directory).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn health_reports_a_differing_session_secret_until_it_is_corrected() {
    const SECRET: &str = "0123456789abcdef";
    let mut ensemble = Ensemble::new();
    let mut start = |id: usize, ending: &str| {
        ensemble.configure(id, 3, "oxkeeper.session.secretFile=secret");
        std::fs::write(ensemble.home(id).join("secret"), format!("{SECRET}{ending}")).unwrap();
        ensemble.spawn(id);
    };
    start(1, "\n");
    start(2, "\r\n");
    start(3, "\n\n");

    ensemble.expect(3, "hlth", "server 2 has another session secret");
    let rest = ensemble.expect(1, "hlth", "server 3 has another session secret");
    assert!(!rest.contains("server 2 has another"), "{rest}");

    ensemble.kill(3);
    std::fs::write(ensemble.home(3).join("secret"), SECRET).unwrap();
    ensemble.spawn(3);
    ensemble.expect(3, "srvr", "Mode: ");
    oxkeeper_testkit::wait_for("the end of the warning", || {
        let health = ensemble.expect(1, "hlth", "verdict");
        (!health.contains("member-differs")).then_some(())
    });
}
