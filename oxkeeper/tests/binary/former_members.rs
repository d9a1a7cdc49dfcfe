//! Starts a member's directory without the other voters.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use crate::ensemble::Ensemble;

const REFUSAL: &str = "lists no other voter";
const ONLY_VOTER: &str = "standaloneEnabled=false";

/// Returns stopped members that have `/kept`.
fn stopped(size: usize, options: &str) -> Ensemble {
    let mut ensemble = Ensemble::new();
    for id in 1..=size {
        ensemble.configure(id, size, options);
        ensemble.spawn(id);
    }
    ensemble.create(1, "/kept");
    ensemble.terminate(1);
    ensemble.kill_all();
    ensemble
}

fn configure_standalone(ensemble: &Ensemble, options: &str) {
    ensemble.configure(1, 0, &format!("clientPort={}\n{options}", ensemble.address(1).port()));
}

fn contents(ensemble: &Ensemble) -> BTreeMap<PathBuf, Vec<u8>> {
    let entries = fs::read_dir(ensemble.home(1).join("version-2")).unwrap();
    entries.flatten().map(|entry| (entry.path(), fs::read(entry.path()).unwrap())).collect()
}

fn assert_refused(ensemble: &Ensemble) {
    let before = contents(ensemble);
    for command in ["./zoo.cfg", "preflight --offline ./zoo.cfg"] {
        let (code, output) = ensemble.run(1, command);
        assert_eq!(code, 1, "{output}");
        for text in [REFUSAL, "Restore the server list", "--new-members", "`initialize`"] {
            assert!(output.contains(text), "{command}: {output}");
        }
    }
    assert!(contents(ensemble) == before);
}

fn assert_serves_its_data(ensemble: &mut Ensemble, child: &str) {
    ensemble.spawn(1);
    ensemble.create(1, &format!("/kept/{child}"));
    ensemble.kill(1);
}

#[test]
fn a_member_without_its_list_is_refused_until_the_list_is_back() {
    let mut ensemble = stopped(3, "preAllocSize=64");
    configure_standalone(&ensemble, "");
    assert_refused(&ensemble);
    ensemble.configure(1, 1, ONLY_VOTER);
    assert_refused(&ensemble);
    ensemble.configure(1, 1, &format!("{ONLY_VOTER}\nreconfigEnabled=true"));
    assert_refused(&ensemble);
    assert!(!ensemble.home(1).join("zoo.cfg.bak").exists());

    ensemble.configure(1, 3, "");
    ensemble.spawn(2);
    assert_serves_its_data(&mut ensemble, "child");
}

#[test]
fn each_deliberate_step_is_needed_only_once() {
    let steps: [fn(&Ensemble); 3] = [
        |ensemble| fs::write(ensemble.home(1).join("initialize"), "").unwrap(),
        |ensemble| configure_standalone(ensemble, "db.autocreate=true"),
        |ensemble| {
            let restore = "restore --from . --config zoo.cfg --move-aside --new-members";
            let (code, output) = ensemble.run(1, restore);
            assert!(code == 0 && output.contains("restart all clients"), "{output}");
        },
    ];
    for step in steps {
        let mut ensemble = stopped(3, "");
        configure_standalone(&ensemble, "");
        step(&ensemble);
        assert_serves_its_data(&mut ensemble, "first");

        configure_standalone(&ensemble, "");
        assert_serves_its_data(&mut ensemble, "second");
    }
}

#[test]
fn a_dynamic_file_that_lists_only_this_server_needs_no_override() {
    let mut ensemble = stopped(3, "");
    fs::write(ensemble.home(1).join("members"), ensemble.server_lines(1)).unwrap();
    ensemble.configure(1, 0, &format!("{ONLY_VOTER}\ndynamicConfigFile=members"));
    assert_serves_its_data(&mut ensemble, "child");
}

#[test]
fn one_of_two_voters_may_serve_alone_and_does_not_name_its_former_ensemble() {
    let mut ensemble = stopped(2, "");
    configure_standalone(&ensemble, "");
    ensemble.spawn(1);
    ensemble.create(1, "/kept/child");

    let (list, _) = ensemble.connect(1).get("/zookeeper/config", false).unwrap();
    assert!(list.is_none_or(|list| list.is_empty()));
}

#[test]
fn restore_check_prints_the_vote_of_a_start() {
    let ensemble = stopped(3, "");
    let vote = || {
        let (code, output) = ensemble.run(1, "restore --from . --check");
        assert_eq!(code, 0, "{output}");
        output.lines().find(|line| line.starts_with("Vote")).expect(&output).to_owned()
    };
    let whole = vote();
    let (rank, _) = whole.split_once('.').unwrap();
    assert!(rank.contains("epoch 1, zxid 0x1000000"), "{whole}");

    // The files of another server prove less.
    fs::write(ensemble.home(1).join("myid"), "2").unwrap();
    assert!(vote().contains("It would count as a new member"), "{}", vote());
    fs::write(ensemble.home(1).join("myid"), "1").unwrap();

    // A start takes the missing epoch from the other files.
    fs::remove_file(ensemble.home(1).join("version-2/acceptedEpoch")).unwrap();
    assert!(vote().starts_with(&format!("{rank}. It would count as a new member")), "{}", vote());
}
