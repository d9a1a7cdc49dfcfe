//! What a migration and a rollback rely on: the `rollback:` line, `status --wait`, the log under
//! the name `java`, and the refusal of `server.N` lines that ZooKeeper 3.9 cannot read.

use crate::ensemble::Ensemble;
use oxkeeper_proto::Zxid;
use oxkeeper_store::names;
use oxkeeper_testkit::ports::free_port;
use oxkeeper_testkit::{ChildGuard, wait_for_ok, wait_until};
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

const COMPATIBLE: &str = "oxkeeper.compatibleWith=3.9";

fn restart(ensemble: &mut Ensemble, id: usize, options: &str) {
    ensemble.kill(id);
    ensemble.configure(id, 3, &format!("maxSessionTimeout=4000\n{options}"));
    ensemble.spawn(id);
}

fn start(options: &str) -> Ensemble {
    let mut ensemble = Ensemble::new();
    for id in 1..=3 {
        restart(&mut ensemble, id, options);
    }
    wait_for_members(&ensemble);
    ensemble
}

fn wait_for_members(ensemble: &Ensemble) {
    let (code, text) = ensemble.run(1, &format!("status --wait {}", ensemble.address(1)));
    assert!(code == 0 && text.contains("(3 of 3 in sync)"), "{text}");
}

fn expect_rollback_line(ensemble: &Ensemble, id: usize, text: &str) {
    wait_for_ok(text, || {
        let (_, report) = ensemble.run(id, "preflight zoo.cfg");
        let lines: Vec<_> = report.lines().filter_map(|it| it.strip_prefix("rollback: ")).collect();
        assert_eq!(lines.len(), 1, "{report}");
        if lines[0].starts_with(text) { Ok(()) } else { Err(report) }
    });
}

/// Returns the zxids in the names of a server's files of one kind.
fn zxids(ensemble: &Ensemble, id: usize, parse: fn(&str) -> Option<Zxid>) -> Vec<Zxid> {
    let files = fs::read_dir(ensemble.home(id).join("version-2")).unwrap().flatten();
    files.filter_map(|file| parse(file.file_name().to_str()?)).collect()
}

#[test]
fn rollback_is_ready_once_all_have_the_option_and_no_earlier_log_is_needed() {
    let mut ensemble = start("");
    ensemble.create(1, "/earlier");
    expect_rollback_line(&ensemble, 1, "not prepared: oxkeeper.compatibleWith is not set");
    ensemble.configure(1, 3, COMPATIBLE);
    expect_rollback_line(&ensemble, 1, "not prepared: this server runs without");

    let last_earlier_log = zxids(&ensemble, 1, names::log_zxid).into_iter().max().unwrap();
    for id in 1..=2 {
        restart(&mut ensemble, id, COMPATIBLE);
        wait_for_members(&ensemble);
    }
    expect_rollback_line(&ensemble, 1, "not prepared: server.3 runs without");

    restart(&mut ensemble, 3, COMPATIBLE);
    expect_rollback_line(&ensemble, 1, "ready for ZooKeeper 3.9");
    let snapshot = zxids(&ensemble, 1, names::snapshot_zxid).into_iter().max().unwrap();
    let logs = zxids(&ensemble, 1, names::log_zxid);
    assert!(logs.iter().any(|first| last_earlier_log < *first && *first <= snapshot), "{logs:?}");

    ensemble.kill(2);
    expect_rollback_line(&ensemble, 1, "waiting");
    ensemble.configure(1, 3, "tickTime=x");
    expect_rollback_line(&ensemble, 1, "not prepared: the server would not start");
}

#[test]
fn status_waits_for_members_that_were_not_named() {
    let mut ensemble = start("");
    ensemble.kill(3);
    for id in 1..=2 {
        ensemble.expect(id, "srvr", "Mode: ");
        let (code, text) = ensemble.run(1, &format!("status --wait=1s {}", ensemble.address(id)));
        assert!(code == 1 && text.contains("warning: timed out: "), "{text}");
    }

    ensemble.spawn(3);
    wait_for_members(&ensemble);
}

#[test]
fn first_tls_port_needs_all_members_without_the_option() {
    const RECONFIG: &str = "reconfigEnabled=true\nskipACL=yes";
    let mut ensemble = start(RECONFIG);
    let line = ensemble.server_lines(1);
    let line = format!("{};{}", line.trim(), free_port().unwrap());
    let add = |ensemble: &Ensemble| {
        ensemble.run(1, &format!("cli -server {} reconfig -add {line}", ensemble.address(1))).0
    };
    let expect_refusal = |ensemble: &Ensemble, reason: &str| {
        wait_until(reason, || {
            assert_ne!(add(ensemble), 0);
            let log = |id: usize| fs::read_to_string(ensemble.home(id).join("log")).unwrap();
            (1..=3).any(|id| log(id).contains(&format!("server.N line, and {reason}")))
        });
    };

    ensemble.kill(3);
    expect_refusal(&ensemble, "server 3 is not connected");
    restart(&mut ensemble, 3, &format!("{RECONFIG}\noxkeeper.compatibleWith=3.9"));
    wait_for_members(&ensemble);
    expect_refusal(&ensemble, "server 3 has oxkeeper.compatibleWith");

    restart(&mut ensemble, 3, RECONFIG);
    wait_for_members(&ensemble);
    wait_until("the reconfiguration", || add(&ensemble) == 0);
}

#[test]
fn leader_for_3_10_accepts_a_tls_port_while_a_member_is_down() {
    let mut ensemble = start("reconfigEnabled=true\nskipACL=yes\noxkeeper.compatibleWith=3.10");
    ensemble.kill(3);

    let line = format!("{};{}", ensemble.server_lines(1).trim(), free_port().unwrap());
    let command = format!("cli -server {} reconfig -add {line}", ensemble.address(1));
    wait_until("the reconfiguration", || ensemble.run(1, &command).0 == 0);
}

#[test]
fn under_the_name_java_only_a_regular_file_is_replaced_by_the_rotated_log() {
    let directory = tempfile::tempdir().unwrap();
    let at = |name: &str| directory.path().join(name);
    let read = |name: &str| fs::read_to_string(at(name)).unwrap_or_default();
    let spawn = |name: &str, output: Stdio| {
        let options = format!(
            "dataDir=data\nclientPort={}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false",
            free_port().unwrap()
        );
        fs::write(at("zoo.cfg"), options).unwrap();
        let mut command = Command::new(crate::binary());
        command.arg0(name).args(["-Dzookeeper.root.logger=INFO,CONSOLE", "zoo.cfg"]);
        ChildGuard::spawn(command.current_dir(&directory).stderr(output))
    };

    let mut server = spawn("/home/bin/java", Stdio::piped());
    let mut lines = BufReader::new(server.stderr.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains("Serving on")));
    drop(server);

    let server = spawn("oxkeeper", File::create(at("out")).unwrap().into());
    wait_until("the log in the output", || read("out").contains("Serving on"));
    assert!(!at("zookeeper.log").exists());
    drop(server);

    let _server = spawn("/home/bin/java", File::create(at("out")).unwrap().into());
    wait_until("the rotated log", || read("zookeeper.log").contains("Serving on"));
    assert!(read("out").ends_with("/zookeeper.log\n") && read("out").lines().count() == 1);
}
