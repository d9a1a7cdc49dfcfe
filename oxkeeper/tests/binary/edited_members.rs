//! Shortens the server list by hand after a lost quorum: in a dynamic file, as for ZooKeeper, and
//! with the commands of the runbook.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};

use oxkeeper_testkit::manual::Page;
use oxkeeper_testkit::wait_for;

use crate::ensemble::Ensemble;

const RECONFIG: &str = "reconfigEnabled=true\nskipACL=yes";

/// Returns a stopped ensemble that began with server 1 alone, and was reconfigured to three.
fn grown_ensemble() -> Ensemble {
    let mut ensemble = Ensemble::new();
    let options = format!("{RECONFIG}\nstandaloneEnabled=false");
    ensemble.configure(1, 1, &options);
    ensemble.spawn(1);
    ensemble.create(1, "/kept");

    for id in [2, 3] {
        ensemble.configure(id, id, &options);
        ensemble.spawn(id);
        ensemble.expect(id, "srvr", "Mode: follower");
        let members = ensemble.server_lines(id).trim().replace('\n', ",");
        ensemble.connect(1).reconfig(None, None, Some(&members), -1).unwrap();
    }

    for id in [1, 2, 3] {
        wait_for(format!("the dynamic file of server {id}"), || {
            let text = fs::read_to_string(dynamic_file(&ensemble, id)?).ok()?;
            let is_settled = !ensemble.home(id).join("zoo.cfg.dynamic.next").exists();
            (is_settled && text.contains("server.3")).then_some(())
        });
    }
    ensemble.kill_all();
    ensemble
}

fn dynamic_file(ensemble: &Ensemble, id: usize) -> Option<PathBuf> {
    let text = fs::read_to_string(ensemble.home(id).join("zoo.cfg")).ok()?;
    text.lines().find_map(|line| line.strip_prefix("dynamicConfigFile=")).map(PathBuf::from)
}

fn use_dynamic_file(ensemble: &Ensemble, name: &str, lines: &str) {
    let config = ensemble.home(1).join("zoo.cfg");
    let before = dynamic_file(ensemble, 1).unwrap().display().to_string();
    fs::write(ensemble.home(1).join(name), lines).unwrap();
    fs::write(&config, fs::read_to_string(&config).unwrap().replace(&before, name)).unwrap();
}

fn move_record_aside(ensemble: &Ensemble) {
    let record = ensemble.home(1).join("version-2/oxkeeper.members");
    fs::rename(&record, record.with_extension("members.aside")).unwrap();
}

/// Starts server 1 twice. It must lead alone, with its data, and list only itself.
fn assert_serves_alone(ensemble: &mut Ensemble) {
    for start in ["first", "second"] {
        ensemble.spawn(1);
        ensemble.expect(1, "srvr", "Mode: leader");
        ensemble.create(1, &format!("/kept/{start}"));

        let (data, _) = ensemble.connect(1).get("/zookeeper/config", false).unwrap();
        let text = String::from_utf8(data.unwrap()).unwrap();
        assert_eq!(text.matches("server.").count(), 1, "{start} start: {text}");
        ensemble.kill_all();
    }
}

#[test]
fn a_dynamic_file_that_is_edited_in_place_takes_effect() {
    let mut ensemble = grown_ensemble();
    fs::write(dynamic_file(&ensemble, 1).unwrap(), ensemble.server_lines(1)).unwrap();
    assert_serves_alone(&mut ensemble);
}

#[test]
fn a_dynamic_file_with_a_date_in_its_name_takes_effect() {
    let mut ensemble = grown_ensemble();
    use_dynamic_file(&ensemble, "zoo.cfg.dynamic.20270101", &ensemble.server_lines(1));
    assert_serves_alone(&mut ensemble);
}

#[test]
fn an_edit_survives_a_copy_of_the_data_directory() {
    let mut ensemble = grown_ensemble();
    use_dynamic_file(&ensemble, "zoo.cfg.dynamic.20270101", &ensemble.server_lines(1));
    // As after `cp -r`, the record is the file that was modified last.
    let record = fs::File::open(ensemble.home(1).join("version-2/oxkeeper.members")).unwrap();
    record.set_modified(SystemTime::now() + Duration::from_secs(60)).unwrap();
    assert_serves_alone(&mut ensemble);
}

#[test]
fn a_static_list_from_before_the_record_is_not_an_edit() {
    let mut ensemble = grown_ensemble();
    // Without the record, these are the files of an ensemble that grew under ZooKeeper.
    let record = ensemble.home(1).join("version-2/oxkeeper.members");
    fs::remove_file(&record).unwrap();
    ensemble.spawn(1);
    ensemble.spawn(2);
    let members = ensemble.server_lines(3).trim().replace('\n', ",");
    ensemble.connect(1).reconfig(None, None, Some(&members), -1).unwrap();
    wait_for("the record", || record.exists().then_some(()));
    ensemble.kill_all();

    fs::copy(ensemble.home(1).join("zoo.cfg.bak"), ensemble.home(1).join("zoo.cfg")).unwrap();
    ensemble.spawn(1);
    let rest = ensemble.expect(1, "hlth", "servers 2 and 3 are missing");
    assert!(rest.contains("--new-members"), "{rest}");
    ensemble.kill_all();

    assert!(run_step(&ensemble, WRITE_LIST));
    move_record_aside(&ensemble);
    assert!(ensemble.run(1, "./zoo.cfg").1.contains("lists no other voter"));
    fs::write(ensemble.home(1).join("initialize"), "").unwrap();
    assert_serves_alone(&mut ensemble);
}

#[test]
fn a_corrupt_record_does_not_revive_an_old_static_list() {
    let mut ensemble = grown_ensemble();
    fs::write(ensemble.home(1).join("version-2/oxkeeper.members"), "corrupt").unwrap();
    fs::copy(ensemble.home(1).join("zoo.cfg.bak"), ensemble.home(1).join("zoo.cfg")).unwrap();
    assert!(ensemble.run(1, "./zoo.cfg").1.contains("lists no other voter"));

    // Even if that refusal is overridden, the tree has the later list.
    fs::write(ensemble.home(1).join("initialize"), "").unwrap();
    ensemble.spawn(1);
    ensemble.expect(1, "hlth", "but servers 2 and 3 are missing");
    let log = fs::read_to_string(ensemble.home(1).join("log")).unwrap();
    assert!(log.contains("oxkeeper.members is corrupt"), "{log}");

    ensemble.spawn(2);
    ensemble.spawn(3);
    ensemble.create(1, "/kept/rejoined");
}

#[test]
fn a_one_voter_record_from_before_an_edit_does_not_admit_a_lone_start() {
    let mut ensemble = Ensemble::new();
    let options = format!("{RECONFIG}\nstandaloneEnabled=false");
    ensemble.configure(1, 1, &options);
    ensemble.spawn(1);
    ensemble.create(1, "/kept");
    ensemble.terminate(1);

    for id in [1, 2, 3] {
        ensemble.configure(id, 3, "");
        ensemble.spawn(id);
    }
    ensemble.create(1, "/kept/grown");
    ensemble.terminate(1);

    ensemble.configure(1, 1, &options);
    let (code, output) = ensemble.run(1, "preflight --offline ./zoo.cfg");
    assert!(code == 1 && output.contains("lists no other voter"), "{output}");
}

#[test]
fn an_unreadable_record_stops_the_start() {
    let ensemble = Ensemble::new();
    ensemble.configure(1, 3, RECONFIG);
    let record = ensemble.home(1).join("version-2/oxkeeper.members");
    fs::create_dir_all(record.parent().unwrap()).unwrap();
    // Even root cannot read a link to itself.
    std::os::unix::fs::symlink(&record, &record).unwrap();

    let mut preflight = Command::new(crate::binary());
    let output = preflight.args(["preflight", "zoo.cfg"]).current_dir(ensemble.home(1)).output();
    let output = output.unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stdout).contains("may have a later server list"));
}

#[test]
fn a_dynamic_file_from_before_the_record_is_not_an_edit() {
    let mut ensemble = grown_ensemble();
    let current = dynamic_file(&ensemble, 1).unwrap();
    // The record knows the first version by its content, so this file has other lines.
    use_dynamic_file(&ensemble, "zoo.cfg.dynamic.100000000", &ensemble.server_lines(2));

    for _ in 0..2 {
        ensemble.spawn(1);
        let rest = ensemble.expect(1, "hlth", "but servers 2 and 3 are missing");
        let version = current.extension().unwrap().display();
        assert!(rest.contains(&format!("ends in .dynamic.{version},")), "{rest}");
        assert!(rest.contains("--new-members"), "{rest}");
        ensemble.kill_all();
    }

    ensemble.spawn(1);
    ensemble.spawn(2);
    ensemble.create(1, "/kept/rejoined");
}

#[test]
fn reconfig_fails_while_the_file_name_gives_a_version_above_the_data() {
    let mut ensemble = grown_ensemble();
    let line = ensemble.server_lines(1);
    use_dynamic_file(&ensemble, "zoo.cfg.dynamic.202701011200", &line);
    let is_accepted = |ensemble: &mut Ensemble| {
        ensemble.spawn(1);
        let outcome = ensemble.connect(1).reconfig(None, None, Some(line.trim()), -1);
        ensemble.kill_all();
        outcome.is_ok()
    };
    assert!(!is_accepted(&mut ensemble));

    assert!(run_step(&ensemble, WRITE_LIST));
    move_record_aside(&ensemble);
    assert!(is_accepted(&mut ensemble));
}

#[test]
fn health_names_a_pending_configuration_and_the_runbook_discards_it() {
    let mut ensemble = grown_ensemble();
    use_dynamic_file(&ensemble, "zoo.cfg.dynamic.20270101", &ensemble.server_lines(1));
    // Without the record, the list in the data may be an acknowledged proposal.
    fs::remove_file(ensemble.home(1).join("version-2/oxkeeper.members")).unwrap();

    ensemble.spawn(1);
    let rest = ensemble.expect(1, "hlth", "a quorum of the pending configuration ");
    assert!(rest.contains("but servers 2 and 3 are missing"), "{rest}");
    ensemble.kill_all();

    assert!(run_step(&ensemble, WRITE_LIST));
    assert!(run_step(&ensemble, RESTORE));
    assert_serves_alone(&mut ensemble);
}

#[test]
fn a_member_that_had_missed_a_discarded_reconfiguration_shows_the_new_list() {
    let mut ensemble = grown_ensemble();
    ensemble.spawn(1);
    ensemble.spawn(2);
    ensemble.create(1, "/kept/before");
    ensemble.connect(1).reconfig(None, Some("3"), None, -1).unwrap();
    ensemble.create(2, "/kept/after");
    ensemble.kill_all();

    for id in [1, 2, 3] {
        ensemble.configure(id, 3, RECONFIG);
        fs::remove_file(ensemble.home(id).join("version-2/oxkeeper.members")).unwrap();
    }
    ensemble.spawn(1);
    ensemble.spawn(2);
    ensemble.create(1, "/kept/edited");
    ensemble.spawn(3);
    ensemble.create(3, "/kept/rejoined");

    let shown = |id| {
        let (data, _) = ensemble.connect(id).get("/zookeeper/config", false).unwrap();
        String::from_utf8(data.unwrap()).unwrap()
    };
    assert_eq!(shown(1).matches("server.").count(), 3);
    assert_eq!(shown(3), shown(1));
}

/// Runs a block of the runbook on server 1, the only survivor. Returns whether it has succeeded.
fn run_step(ensemble: &Ensemble, step: usize) -> bool {
    let page = Page::read("docs/runbooks/recover.md");
    let examples = page.examples("sh").filter(|block| block.section == "Change the server list");
    let blocks: Vec<_> = examples.map(|block| block.text.clone()).collect();
    assert_eq!(blocks.len(), 3, "each block of the runbook needs a test");

    let binaries = Path::new(crate::binary()).parent().unwrap();
    let mut shell = Command::new("sh");
    shell
        .args(["-ec", &blocks[step]])
        .env("PATH", format!("{}:{}", binaries.display(), std::env::var("PATH").unwrap()))
        .env("CONFIG", ensemble.home(1).join("zoo.cfg"))
        .env("SOURCE", ensemble.home(1))
        .current_dir(ensemble.home(1))
        .env("SERVERS", ensemble.server_lines(1).trim())
        .env("SURVIVOR", ensemble.address(1).to_string());
    let output = shell.output().unwrap();
    println!("{output:?}");
    output.status.success()
}

const WRITE_LIST: usize = 0;
const RESTORE: usize = 1;
const DISCARD_MEMBERSHIP: usize = 2;

#[test]
fn the_runbook_recovers_a_reconfigured_ensemble() {
    let mut ensemble = grown_ensemble();
    assert!(run_step(&ensemble, WRITE_LIST));

    // The ensemble began with this list, so the record takes it for an outdated file.
    ensemble.spawn(1);
    ensemble.expect(1, "hlth", "servers 2 and 3 are missing");
    ensemble.kill_all();

    assert!(run_step(&ensemble, WRITE_LIST));
    let (code, output) = ensemble.run(1, "restore --from . --config zoo.cfg --move-aside");
    assert_eq!((code, output.matches("server.").count()), (1, 4), "both lists: {output}");

    let next = ensemble.home(1).join("zoo.cfg.dynamic.next");
    fs::write(&next, format!("{}version=100000001\n", ensemble.server_lines(4))).unwrap();
    assert!(run_step(&ensemble, RESTORE));
    assert!(!next.exists());
    assert_serves_alone(&mut ensemble);
}

#[test]
fn a_rebuild_refuses_a_list_with_which_the_server_cannot_start() {
    let ensemble = grown_ensemble();
    let config = ensemble.home(1).join("zoo.cfg");
    let original = fs::read_to_string(&config).unwrap();
    let is_kept = |line: &&str| !line.starts_with("dynamic") && !line.starts_with("standalone");
    let others: Vec<_> = original.lines().filter(is_kept).collect();

    let observer = "server.1=127.0.0.1:2888:3888:observer";
    for (list, reason) in [
        ("standaloneEnabled=false".to_owned(), "at least one voting server"),
        (format!("standaloneEnabled=false\n{observer}"), "at least one voting server"),
        (observer.to_owned(), "without an ensemble of voters"),
    ] {
        fs::write(&config, format!("{}\n{list}\n", others.join("\n"))).unwrap();
        let restore = "restore --from ../3 --config zoo.cfg --move-aside --new-members";
        let (code, output) = ensemble.run(1, restore);
        assert!(code == 2 && output.contains(reason), "{list}: {output}");
        assert!(ensemble.home(1).join("version-2/oxkeeper.members").exists());
    }
}

#[test]
fn a_rebuild_with_the_same_members_keeps_the_record() {
    let ensemble = grown_ensemble();
    let (code, output) = ensemble.run(1, "restore --from ../3 --config zoo.cfg --move-aside");
    assert_eq!(code, 0, "{output}");
    assert!(ensemble.home(1).join("version-2/oxkeeper.members").exists());

    ensemble.configure(1, 3, "oxkeeper.autoReconfig=true");
    let (code, output) = ensemble.run(1, "restore --from ../3 --config zoo.cfg --move-aside");
    assert_eq!(code, 0, "{output}");
}

#[test]
fn the_runbook_recovers_an_ensemble_without_reconfiguration() {
    let mut ensemble = Ensemble::new();
    for id in [1, 2, 3] {
        ensemble.configure(id, 3, "");
        ensemble.spawn(id);
    }
    ensemble.create(1, "/kept");
    ensemble.kill_all();

    assert!(run_step(&ensemble, WRITE_LIST));
    assert!(run_step(&ensemble, RESTORE));
    assert_serves_alone(&mut ensemble);
}

#[test]
fn the_runbook_discards_the_voters_of_auto_reconfig() {
    let mut ensemble = Ensemble::new();
    for id in [1, 2, 3] {
        ensemble.start(id, 3, "");
    }
    ensemble.create(1, "/kept");
    ensemble.kill_all();

    assert!(run_step(&ensemble, WRITE_LIST));
    ensemble.spawn(1);
    ensemble.expect(1, "hlth", "oxkeeper.discardMembership=");
    assert!(run_step(&ensemble, DISCARD_MEMBERSHIP));
    ensemble.kill_all();
    assert_serves_alone(&mut ensemble);
}
