//! Tests of the table and the fault tolerance, on the responses of made-up ensembles.

use super::*;
use oxkeeper_admin_api::health::{self as api, Quorum};
use oxkeeper_base::failure::Failure;
use oxkeeper_cli::servers::address::Address;

fn address(id: i64) -> String {
    format!("192.0.2.{id}:2181")
}

fn zookeeper(id: i64, mode: &str) -> Responses {
    let srvr = format!(
        "Zookeeper version: 3.9.6, built\nLatency min/avg/max: 0/0.25/9\nConnections: 4\n\
         Zxid: 0x10000002a\nMode: {mode}\nNode count: 7\n"
    );
    Responses { address: Address::parse(&address(id)).unwrap(), srvr: Ok(srvr), hlth: None }
}

fn down(id: i64) -> Responses {
    Responses { srvr: Err(Failure::unexpected("timed out")), ..zookeeper(id, "") }
}

/// A server of the voters 1 to 5 and the observer 6. Server 1 leads, and server 3 lags by 12.
fn oxkeeper(id: i64, change: impl FnOnce(&mut api::Health)) -> Responses {
    let role = |sid| match sid {
        1 => "leader",
        6 => "observer",
        _ => "follower",
    };
    let member = |sid| api::Member {
        sid,
        is_self: sid == id,
        state: "up".to_owned(),
        role: role(sid).to_owned(),
        has_vote: role(sid) != "observer",
        behind: (id == 1 && (2..=5).contains(&sid)).then_some(if sid == 3 { 12 } else { 0 }),
        address: format!("192.0.2.{sid}:2888"),
        ..api::Member::default()
    };
    let quorum = Quorum { rule: Quorum::MAJORITY.to_owned(), in_sync: vec![1, 2, 3, 4, 5] };

    let mut health = api::Health {
        verdict: "well".to_owned(),
        serving: "all".to_owned(),
        role: role(id).to_owned(),
        sid: Some(id),
        leader: Some(1),
        is_writable: Some(true),
        members: (1..=6).map(member).collect(),
        quorum: (id == 1).then_some(quorum),
        ..api::Health::default()
    };
    change(&mut health);
    Responses { hlth: Some(json!(health).to_string()), ..zookeeper(id, &health.role) }
}

fn healthy(id: i64) -> Responses {
    oxkeeper(id, |_| {})
}

fn leader_with(change: impl FnOnce(&mut Quorum)) -> Responses {
    oxkeeper(1, |health| change(health.quorum.as_mut().unwrap()))
}

/// A server with the same ids, but other quorum ports.
fn unrelated(id: i64) -> Responses {
    let server = oxkeeper(id, |health| {
        for member in &mut health.members {
            member.address = member.address.replace(":2888", ":2889");
            member.behind = member.behind.map(|_| 99);
        }
    });
    Responses { address: Address { port: 2182, ..server.address.clone() }, ..server }
}

fn report(servers: Vec<Responses>) -> Report {
    let names = servers.iter().map(|server| server.address.to_string()).collect();
    Report { names, servers, ..Report::default() }
}

/// Returns the id, vote and lag of the last server.
fn standing(servers: Vec<Responses>) -> String {
    let voters = Voters::new(&servers);
    let last = servers.last().unwrap();
    row("", last, voters.standing(last))[2..5].join(" ")
}

#[test]
fn table_has_headings_aligned_rows_and_whole_reasons() {
    let not_serving = Responses { srvr: Ok("No leader here\n".to_owned()), ..zookeeper(9, "") };
    let slow = oxkeeper(3, |health| health.fsync_ms = Some(407.26));
    let servers = vec![slow, healthy(1), zookeeper(2, "follower"), down(4), not_serving];
    let expected = "\
ADDRESS         ROLE         ID  VOTE  LAG  ZXID         CONNECTIONS  NODES  LATENCY_MS  VERSION  FSYNC_MS
192.0.2.3:2181  follower     3   yes   12   0x10000002a  4            7      0/0.2/9     3.9.6    407.3
192.0.2.1:2181  leader       1   yes   0    0x10000002a  4            7      0/0.2/9     3.9.6    -
192.0.2.2:2181  follower     -   -     -    0x10000002a  4            7      0/0.2/9     3.9.6    -
192.0.2.4:2181  down         4   yes   0    -            -            -      -           -        -         (timed out)
192.0.2.9:2181  not serving  -   -     -    -            -            -      -           -        -         (No leader here)
fault tolerance: unknown how many more voters may fail (a failed server may be one of the voters)";
    assert_eq!(report(servers).summary().join("\n"), expected);
}

#[test]
fn long_addresses_are_not_truncated() {
    let name = format!("[{}]:2181", ["2001"; 8].join(":")).repeat(3);
    let report = Report { names: vec![name.clone()], ..report(vec![healthy(1)]) };
    assert!(report.summary()[1].starts_with(&format!("{name}  leader")));
}

#[test]
fn lag_comes_only_from_the_leader_of_the_same_ensemble() {
    let joining = oxkeeper(1, |health| health.members[2].state = "joining".to_owned());
    let other_leader = oxkeeper(3, |health| health.leader = Some(2));
    let behind_proxy = oxkeeper(3, |health| health.members[0].address = "proxy:1".to_owned());

    for (name, servers, expected) in [
        ("leader", vec![healthy(1), healthy(3)], "3 yes 12"),
        ("leader twice", vec![healthy(1), healthy(1), healthy(3)], "3 yes 12"),
        ("two ensembles", vec![unrelated(1), healthy(1), healthy(3)], "3 yes 12"),
        ("proxy", vec![healthy(1), behind_proxy], "3 yes 12"),
        ("no leader", vec![healthy(2), healthy(3)], "3 yes -"),
        ("ZooKeeper leads", vec![zookeeper(1, "leader"), healthy(3)], "3 yes -"),
        ("unrelated leader", vec![unrelated(1), healthy(3)], "3 yes -"),
        ("split brain", vec![healthy(1), other_leader], "3 yes -"),
        ("synchronising", vec![joining, healthy(3)], "3 yes -"),
    ] {
        assert_eq!(standing(servers), expected, "{name}");
    }
}

#[test]
fn observers_and_unlisted_servers_have_no_vote() {
    let without_five = |health: &mut api::Health| health.members.retain(|member| member.sid != 5);
    let standalone = oxkeeper(1, |health| {
        health.role = "standalone".to_owned();
        health.sid = None;
        health.members.clear();
    });

    for (name, servers, expected) in [
        ("observer", vec![healthy(1), healthy(6)], "6 no -"),
        ("observer alone", vec![healthy(6)], "6 no -"),
        ("removed", vec![healthy(1), healthy(7)], "7 no -"),
        ("only in its own lines", vec![oxkeeper(1, without_five), healthy(5)], "5 no -"),
        ("standalone", vec![standalone], "- - -"),
    ] {
        assert_eq!(standing(servers), expected, "{name}");
    }
}

#[test]
fn vote_that_does_not_count_is_not_shown_as_yes() {
    let uncounted = |id| oxkeeper(id, |health| health.members[4].has_vote = false);
    assert_eq!(standing(vec![uncounted(5)]), "5 no -");
    assert_eq!(standing(vec![healthy(1), uncounted(5)]), "5 no 0");
    assert_eq!(standing(vec![uncounted(1), down(5)]), "5 no 0");

    for kind in ["vote-waits", "history-gap", "awaiting-disk", "non-voter"] {
        let finding = api::Finding { kind: kind.to_owned(), ..api::Finding::default() };
        assert_eq!(standing(vec![oxkeeper(5, |it| it.findings = vec![finding])]), "5 no -");
    }
}

#[test]
fn member_behind_an_open_election_connection_is_in_contact() {
    let is_in_contact = |state: &str, is_connected| {
        let follower = oxkeeper(2, |health| {
            health.members[2].state = state.to_owned();
            health.members[2].is_connected = is_connected;
        });
        crate::status::view::members_in_health(&follower.health().unwrap()).1[&3].is_up
    };
    assert!(is_in_contact("up", false) && is_in_contact("unknown", true));
    assert!(!is_in_contact("unknown", false) && !is_in_contact("missing", true));
}

#[test]
fn fault_tolerance_counts_the_voters_that_are_in_sync() {
    let full_disk = oxkeeper(2, |health| health.serving = "reads".to_owned());
    let alias = Responses { address: Address::new("alias", 2181), ..healthy(1) };

    for (name, servers, expected) in [
        ("leader alone", vec![healthy(1)], 2),
        ("leader twice", vec![healthy(1), alias], 2),
        ("no voter is down", vec![healthy(1), down(6)], 2),
        ("under another name", vec![leader_with(|it| it.in_sync.truncate(4)), down(9)], 1),
        ("one is missing", vec![leader_with(|it| it.in_sync.truncate(4)), down(5)], 1),
        ("no quorum", vec![leader_with(|it| it.in_sync.truncate(2))], 0),
        ("the leader has not noticed", vec![healthy(1), down(5), down(5), full_disk], 0),
        ("standalone", vec![zookeeper(1, "standalone")], 0),
    ] {
        assert_eq!(report(servers).json()["fault_tolerance"], expected, "{name}");
    }

    let line = report(vec![healthy(1), down(4)]).summary().pop().unwrap();
    assert_eq!(line, "fault tolerance: 1 more voter may fail (4 of 5 in sync)");

    let even = FaultTolerance::Majority { in_sync: 4, electors: 4, voters: 4 };
    assert_eq!(even.to_string(), "1 more voter may fail (4 of 4 in sync)");
}

#[test]
fn rejected_and_unchecked_certificates_are_named() {
    let with_tls = |id, is_usable| {
        oxkeeper(id, |health| {
            let port = api::Port {
                purpose: "members".into(),
                tls: "required".into(),
                ..api::Port::default()
            };
            health.ports = vec![port];
            health.quorum_certificate =
                Some(api::QuorumCertificate { is_usable, reason: "expired".into() });
        })
    };

    let rejected = report(vec![with_tls(1, true), with_tls(2, false), with_tls(6, false)]);
    assert_eq!(rejected.json()["fault_tolerance"], 1);
    assert_eq!(
        rejected.certificate_lines(),
        [
            "critical: server.2 has an unusable quorum certificate (expired), so it cannot take part in an election"
        ]
    );

    let mixed = report(vec![with_tls(1, true), healthy(2), zookeeper(3, "follower")]);
    assert!(mixed.is_ok() && mixed.json()["fault_tolerance"] == 2);
    let names = format!("warning: the quorum certificates of {} ", mixed.names[1..].join(", "));
    assert!(mixed.certificate_lines().concat().starts_with(&names));

    assert_eq!(report(vec![healthy(1), zookeeper(3, "follower")]).certificate_lines(), [""; 0]);
}

#[test]
fn fault_tolerance_counts_only_voters_that_could_elect_a_leader() {
    let misses =
        |id, other: usize| oxkeeper(id, |it| it.members[other - 1].state = "missing".into());
    let unwritable = |id| oxkeeper(id, |health| health.is_writable = Some(false));

    for (name, others, expected) in [
        ("one link", vec![misses(2, 3)], 1),
        ("one link, from both ends", vec![misses(2, 3), misses(3, 2)], 1),
        ("two links of one voter", vec![misses(2, 3), misses(4, 3)], 1),
        ("two separate links", vec![misses(2, 3), misses(4, 5)], 0),
        ("unwritable", vec![unwritable(2)], 1),
        ("the unwritable voter is cut off", vec![unwritable(2), misses(3, 2)], 1),
        ("observer", vec![misses(2, 6), misses(6, 3), unwritable(6)], 2),
        ("stopped voter", vec![misses(2, 5), down(5)], 1),
        ("ZooKeeper", vec![zookeeper(2, "follower")], 2),
    ] {
        let servers = [healthy(1)].into_iter().chain(others).collect();
        assert_eq!(report(servers).json()["fault_tolerance"], expected, "{name}");
    }

    let line = report(vec![unwritable(1)]).summary().pop().unwrap();
    assert!(
        line.ends_with("(5 of 5 in sync, but only 4 could take part in an election)"),
        "{line}"
    );
}

#[test]
fn fault_tolerance_is_unknown_without_one_leader_of_a_majority_quorum() {
    let with_rule = |rule: &str| report(vec![leader_with(|it| it.rule = rule.to_owned())]);
    let conflict = Conflict::Standalone { lister: address(1), server: address(2) };

    for (report, reason) in [
        (report(vec![healthy(2), down(1)]), "none of these servers leads"),
        (report(vec![healthy(1), unrelated(1)]), "several"),
        (report(vec![healthy(1), zookeeper(2, "leader")]), "several"),
        (report(vec![zookeeper(1, "leader"), healthy(2)]), "does not report"),
        (report(vec![oxkeeper(1, |it| it.quorum = None)]), "does not report"),
        (report(vec![oxkeeper(1, |it| it.serving = "reads".to_owned())]), "writes"),
        (Report { conflicts: vec![conflict], ..report(vec![healthy(1)]) }, "split brain"),
        (report(vec![healthy(1), down(9)]), "may be one of the voters"),
        (with_rule(Quorum::GROUPS), "groups or weights"),
        (with_rule(Quorum::ORACLE), "oracle"),
        (with_rule(Quorum::RECONFIGURATION), "reconfiguration"),
        (with_rule(Quorum::DISPUTED), "different voters"),
        (with_rule("of a later release"), "newer version"),
    ] {
        let line = report.summary().pop().unwrap();
        assert!(line.starts_with("fault tolerance: unknown") && line.contains(reason), "{line}");
        assert!(!line.contains("leader"), "{line}");
        assert_eq!(report.json()["fault_tolerance"], Value::Null, "{line}");
    }
}
