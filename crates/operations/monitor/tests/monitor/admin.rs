//! Compares the AdminServer responses of ensemble members with those of ZooKeeper 3.9.5 (see
//! `vectors/admin/capture.sh`). `compat-tests` compares those of a standalone server live.

use std::collections::BTreeSet;
use std::path::Path;

use oxkeeper_admin_api::routes::Route;
use oxkeeper_monitor::admin::commands::{
    AdminCommand, AdminView, LearnerTraffic, MemberView, ObserverView, QuorumView,
};
use oxkeeper_monitor::admin::responses;
use oxkeeper_monitor::four_letter::{MetricsView, Mode, ServerView, Statistics};
use oxkeeper_monitor::metrics::{GaugeValues, Metrics};
use oxkeeper_proto::Zxid;
use serde_json::Value;

fn member(sid: i64) -> MemberView {
    MemberView {
        sid,
        server_addresses: vec![format!("127.0.0.1:{}", 21880 + sid)],
        election_addresses: vec![format!("127.0.0.1:{}", 21890 + sid)],
        client_address: format!("127.0.0.1:{}", 21820 + sid),
        is_observer: false,
    }
}

fn quorum(my_id: i64) -> QuorumView {
    let port = |base: u16| vec![("127.0.0.1".to_owned(), base + my_id as u16)];
    QuorumView {
        my_id,
        is_leader: my_id == 2,
        leader_id: 2,
        leader_host: "127.0.0.1".to_owned(),
        zab_state: "broadcast".to_owned(),
        is_voting: my_id < 3,
        quorum_addresses: port(21880),
        election_addresses: port(21890),
        client_address: format!("127.0.0.1:{}", 21820 + my_id),
        voters: vec![member(1), member(2)],
        observers: Vec::new(),
    }
}

fn response(command: AdminCommand, quorum: &QuorumView, server: &ServerView<'_>) -> String {
    let view = AdminView {
        server,
        quorum: Some(quorum),
        initial_configuration: None,
        properties: &[],
        last_snapshot: None,
        uptime_ms: 0,
        monotonic_offset_ms: 0,
    };
    responses::render(command, &view)
}

fn captured(role: &str, command: AdminCommand) -> String {
    let name = format!("tests/vectors/admin/3.9.5-{role}-{}.json", command.name());
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(name)).expect("captured")
}

#[test]
fn ensemble_admin_commands_match_zookeeper() {
    for (role, my_id, zxid) in
        [("follower", 1, 0), ("leader", 2, 0x1_0000_0000), ("observer", 3, 0x1_0000_0000)]
    {
        let server = ServerView {
            statistics: Statistics { zxid: Zxid(zxid), ..Statistics::default() },
            ..ServerView::default()
        };
        let quorum = quorum(my_id);
        for command in [AdminCommand::Leader, AdminCommand::VotingView] {
            assert_eq!(response(command, &quorum, &server), captured(role, command), "{role}");
        }
        // The order of an address's parts is that of Java's reflection, which no run promises to
        // the next.
        let actual: Value =
            serde_json::from_str(&response(AdminCommand::ZabState, &quorum, &server))
                .expect("JSON");
        let expected: Value =
            serde_json::from_str(&captured(role, AdminCommand::ZabState)).expect("JSON");
        assert_eq!(actual, expected, "{role}");
    }
}

#[test]
fn observers_command_lists_the_observers_of_a_leader() {
    let expected: Value =
        serde_json::from_str(&captured("leader", AdminCommand::Observers)).expect("JSON");
    let observer = &expected["observers"][0];
    let number = |key: &str| observer[key].as_i64().expect("a number");
    let mut quorum = quorum(2);
    quorum.observers.push(ObserverView {
        remote_address: observer["remote_socket_address"].as_str().expect("a text").to_owned(),
        sid: 3,
        traffic: LearnerTraffic {
            established_ms: number("established"),
            queued_packets: 0,
            queued_bytes: 0,
            received: number("packets_received") as u64,
            sent: number("packets_sent") as u64,
            requests: 0,
            last_zxid: Zxid(number("last_zxid")),
        },
    });
    let actual = response(AdminCommand::Observers, &quorum, &ServerView::default());
    // Java counts its queue's bytes below zero: packets that never were in it are taken out.
    let size = number("queued_packets_size");
    assert_eq!(
        actual,
        captured("leader", AdminCommand::Observers)
            .replace(&format!("\"queued_packets_size\" : {size}"), "\"queued_packets_size\" : 0")
    );
    for role in ["follower", "observer"] {
        let actual =
            response(AdminCommand::Observers, &QuorumView::default(), &ServerView::default());
        assert_eq!(actual, captured(role, AdminCommand::Observers));
    }
}

#[test]
fn leader_reports_proposal_statistics() {
    let (reading, gauges) = (Metrics::new().read(), GaugeValues::default());
    let metrics = MetricsView {
        reading: &reading,
        gauges: &gauges,
        families: None,
        peer_state: Some("leading - broadcast"),
        observer_master_id: None,
    };
    let statistics = Statistics { proposal_sizes: [-1; 3], ..Statistics::default() };
    let server = ServerView {
        mode: Mode::Leader,
        metrics: Some(metrics),
        statistics,
        ..ServerView::default()
    };
    let actual: Value =
        serde_json::from_str(&response(AdminCommand::ServerStats, &quorum(2), &server))
            .expect("JSON");
    let expected: Value =
        serde_json::from_str(&captured("leader", AdminCommand::ServerStats)).expect("JSON");
    let keys =
        |value: &Value| value.as_object().expect("an object").keys().cloned().collect::<Vec<_>>();
    assert_eq!(keys(&actual), keys(&expected));
    assert_eq!(keys(&actual["server_stats"]), keys(&expected["server_stats"]));
    for key in ["proposal_stats", "client_response", "error", "command", "read_only"] {
        assert_eq!(actual[key], expected[key], "{key}");
    }
    assert_eq!(actual["server_stats"]["server_state"], expected["server_stats"]["server_state"]);
    let monitor: Value =
        serde_json::from_str(&response(AdminCommand::Monitor, &quorum(2), &server)).expect("JSON");
    assert_eq!(monitor["peer_state"], Value::String("leading - broadcast".to_owned()));
}

#[test]
fn the_reference_lists_every_endpoint_and_no_other() {
    let rows = include_str!("../../../../../docs/reference/admin-api.md")
        .lines()
        .filter(|line| line.starts_with("| `"));
    let first_cells = rows.filter_map(|row| row.split('|').nth(1));
    let listed: BTreeSet<&str> =
        first_cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect();
    let names = AdminCommand::ALL.iter().map(|command| command.names()[0]);
    let served = Route::ALL.iter().map(|route| route.path()).chain(names).collect();
    assert_eq!(listed, served);
}
