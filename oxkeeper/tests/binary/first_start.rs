//! Starts empty servers: with each other, and beside a member that has kept its data.

use std::fs;

use crate::ensemble::Ensemble;

const ALL: [usize; 3] = [1, 2, 3];

/// On loopback addresses, empty servers wait only with this line.
const WAIT: &str = "oxkeeper.bootstrapTimeoutMs=-1";

fn start(ensemble: &mut Ensemble, ids: &[usize], options: &str) {
    for id in ids {
        ensemble.configure(*id, 3, options);
        ensemble.spawn(*id);
    }
}

/// Returns three stopped members that have `/kept`.
fn stopped_with_data() -> Ensemble {
    let mut ensemble = Ensemble::new();
    start(&mut ensemble, &ALL, WAIT);
    for id in ALL {
        ensemble.expect(id, "srvr", "Mode: ");
    }
    ensemble.create(1, "/kept");
    for id in ALL {
        ensemble.wait_until_logged(id, "/kept");
        assert!(!ensemble.expect(id, "hlth", "{").contains("disks-lost"));
    }
    for id in ALL {
        ensemble.terminate(id);
    }
    ensemble
}

#[test]
fn two_of_three_empty_servers_found_a_pseudo_cluster() {
    let mut ensemble = Ensemble::new();
    start(&mut ensemble, &[2, 3], "");
    ensemble.create(2, "/first");
}

#[test]
fn initialize_ends_the_wait_for_all_voters() {
    let mut ensemble = Ensemble::new();
    start(&mut ensemble, &[1, 2], WAIT);
    for id in [1, 2] {
        let advice = ensemble.expect(id, "hlth", "waits for server 3");
        assert!(advice.contains("`initialize`") && advice.contains("lacks any data"), "{advice}");
        ensemble.expect(id, "ruok", "imok");
        ensemble.expect(id, "srvr", "not currently serving");
    }

    ensemble.kill_all();
    for id in [1, 2] {
        fs::write(ensemble.home(id).join("initialize"), "").unwrap();
        ensemble.spawn(id);
    }
    ensemble.create(1, "/first");

    // Servers that have data do not wait.
    ensemble.create(2, "/second");
    ensemble.kill_all();
    start(&mut ensemble, &[1, 2], WAIT);
    ensemble.create(1, "/first/child");
}

#[test]
fn a_recovery_from_two_lost_disks_keeps_the_data_and_is_reported_until_the_restart() {
    let mut ensemble = stopped_with_data();
    for id in [2, 3] {
        fs::remove_dir_all(ensemble.home(id).join("version-2")).unwrap();
        ensemble.spawn(id);
    }
    ensemble.expect(3, "hlth", "waits for server 1");

    ensemble.spawn(1);
    ensemble.create(3, "/kept/child");
    assert!(ensemble.expect(1, "hlth", "disks-lost").contains("writes after zxid 0x1000000"));
    let log = fs::read_to_string(ensemble.home(1).join("log")).unwrap();
    assert_eq!(log.matches("may be lost").count(), 1, "{log}");

    if cfg!(all(target_os = "linux", not(feature = "portable"))) {
        let (code, output) = ensemble.run(1, &format!("reload --pid {}", ensemble.pid(1)));
        assert_eq!(code, 0, "{output}");
        ensemble.expect(1, "hlth", "disks-lost");
    }

    ensemble.terminate(1);
    ensemble.spawn(1);
    ensemble.create(1, "/kept/other");
    for id in ALL {
        assert!(!ensemble.expect(id, "hlth", "{").contains("disks-lost"));
    }
}

#[test]
fn initialize_starts_members_that_have_only_their_epoch_files() {
    let mut ensemble = stopped_with_data();
    for id in ALL {
        for entry in fs::read_dir(ensemble.home(id).join("version-2")).unwrap().flatten() {
            let name = entry.file_name().into_string().unwrap();
            if name.starts_with("log.") || name.starts_with("snapshot.") {
                fs::remove_file(entry.path()).unwrap();
            }
        }
        fs::write(ensemble.home(id).join("initialize"), "").unwrap();
        ensemble.spawn(id);
    }

    for id in ALL {
        ensemble.create(id, &format!("/through-{id}"));
    }
    assert!(ensemble.connect(1).get("/kept", false).is_err());
}
