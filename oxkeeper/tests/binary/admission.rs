//! Which servers get an ensemble's data: those that a voter lists, and one for each id.

use std::fs;

use oxkeeper_testkit::{launcher, wait_until};

use crate::ensemble::Ensemble;

const OPTION: &str = "oxkeeper.allowUnlistedServers=true";
const CAN_RELOAD: bool = cfg!(all(target_os = "linux", not(feature = "portable")));

/// Starts servers 1 to 3, of which the last leads. Each lists `listed` servers.
fn start_voters(options: &str, listed: [usize; 3]) -> Ensemble {
    let mut ensemble = Ensemble::new();
    for id in [3, 2, 1] {
        ensemble.configure(
            id,
            3,
            &format!("{options}\n{}", observer_line(&ensemble, listed[id - 1])),
        );
        ensemble.spawn(id);
        if id == 2 {
            ensemble.expect(3, "srvr", "Mode: leader");
        }
    }

    ensemble.expect(1, "srvr", "Mode: follower");
    ensemble
}

/// Returns the line of server 4 if that is among the `listed` servers.
fn observer_line(ensemble: &Ensemble, listed: usize) -> String {
    let lines = ensemble.server_lines(listed);
    lines.lines().nth(3).unwrap_or_default().replace(';', ":observer;")
}

fn start_observer(ensemble: &mut Ensemble) {
    ensemble.configure(4, 3, &format!("peerType=observer\n{}", observer_line(ensemble, 4)));
    ensemble.spawn(4);
}

fn expect_in_log(ensemble: &Ensemble, id: usize, parts: &[&str]) {
    wait_until(format!("{parts:?} in the log of server {id}"), || {
        let log = fs::read_to_string(ensemble.home(id).join("log")).unwrap();
        log.lines().any(|line| parts.iter().all(|part| line.contains(part)))
    });
}

fn is_serving(ensemble: &Ensemble, id: usize) -> bool {
    launcher::four_letter(ensemble.address(id), b"srvr").unwrap().contains("Mode: ")
}

fn reload(ensemble: &Ensemble, id: usize) -> (i32, String) {
    ensemble.run(id, &format!("reload --pid {}", ensemble.pid(id)))
}

#[test]
fn an_unlisted_server_is_refused_and_both_sides_name_the_option() {
    let mut ensemble = start_voters("", [3; 3]);
    start_observer(&mut ensemble);

    expect_in_log(&ensemble, 3, &["Refused server 4", "no voter lists it", OPTION]);
    expect_in_log(&ensemble, 4, &["no voter lists it", OPTION]);
    assert!(!is_serving(&ensemble, 4));

    let (_, text) = ensemble.run(4, "preflight --members ./zoo.cfg");
    assert!(text.contains("no voter lists this server") && text.contains(OPTION), "{text}");
}

#[test]
fn the_list_of_one_follower_admits_a_server() {
    let mut ensemble = start_voters("", [4, 3, 3]);
    start_observer(&mut ensemble);
    ensemble.expect(4, "srvr", "Mode: observer");

    for id in [3, 4] {
        let (_, text) = ensemble.run(id, "preflight --members ./zoo.cfg");
        assert!(!text.contains("no voter lists"), "{text}");
    }
}

#[test]
fn each_exemption_admits_an_unlisted_server() {
    for option in [OPTION, "reconfigEnabled=true", "oxkeeper.compatibleWith=3.9"] {
        let mut ensemble = start_voters(option, [3; 3]);
        ensemble.create(3, "/data");

        start_observer(&mut ensemble);
        ensemble.expect(4, "srvr", "Mode: ");
        assert!(ensemble.connect(4).get("/data", false).is_ok(), "{option}");
    }
}

#[test]
fn preflight_and_reload_object_to_dropping_an_unlisted_learner() {
    let mut ensemble = start_voters(OPTION, [3; 3]);
    start_observer(&mut ensemble);
    ensemble.expect(4, "srvr", "Mode: observer");

    for id in [1, 3] {
        ensemble.configure(id, 3, "");
        let (_, text) = ensemble.run(id, "preflight --members ./zoo.cfg");
        assert!(text.contains("no voter lists server 4") && text.contains(OPTION), "{text}");

        if CAN_RELOAD {
            let (code, text) = reload(&ensemble, id);
            assert!(code == 1 && text.contains("no voter lists server 4"), "{text}");
        }
    }

    if CAN_RELOAD {
        ensemble.kill(4);
        wait_until("a reload without the learner", || reload(&ensemble, 1).0 == 0);
    }
}

#[test]
#[cfg(all(target_os = "linux", not(feature = "portable")))]
fn removing_the_line_of_a_running_server_is_not_refused() {
    let mut ensemble = start_voters("", [4; 3]);
    start_observer(&mut ensemble);
    ensemble.expect(4, "srvr", "Mode: observer");

    for id in 1..=3 {
        ensemble.configure(id, 3, "");
        let (code, text) = reload(&ensemble, id);
        assert_eq!(code, 0, "{text}");
    }
    expect_in_log(&ensemble, 4, &["no voter lists it", OPTION]);
}

#[test]
#[cfg(target_os = "linux")]
fn a_second_server_with_a_members_id_is_named_by_the_health_check() {
    let mut ensemble = start_voters("", [3; 3]);

    // Server 4 takes the id 1, on another address and its own ports.
    let lines = ensemble.server_lines(4);
    let lines: Vec<&str> = lines.lines().collect();
    let own_line = lines[3].replace("server.4=127.0.0.1", "server.1=127.0.0.2");
    ensemble.configure(4, 0, &[&own_line, lines[1], lines[2]].join("\n"));
    launcher::write_myid(&ensemble.home(4), 1).unwrap();
    ensemble.spawn(4);

    ensemble.expect(3, "hlth", "the server at 127.0.0.2:");
    ensemble.create(1, "/member");
}
