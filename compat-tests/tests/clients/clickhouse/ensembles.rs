//! The dialect in ensembles: Java's members apply its writes, it is withdrawn under a leader that
//! lacks it, and an election repeats none of its writes. A reload keeps it.

use crate::clickhouse::extensions::*;
use crate::clickhouse::operations::create_long_children;
use crate::clickhouse::operator::enabled_feature_flags;
use crate::clickhouse::{OPTION, plan, start};
use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::wire::{Request, op, request};
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Synchronisation, difference, read_tree};
use oxkeeper_compat_tests::servers::reload::reload;
use oxkeeper_compat_tests::servers::subject::Subject::{Java39, Oxkeeper};
use oxkeeper_compat_tests::servers::subject::{Options, Subject, applied_zxid};

/// Makes each kind of transaction that the dialect logs, and leaves three znodes.
fn write_everything(ensemble: &Ensemble, member: usize, root: &str) {
    let mut client = connect_as_clickhouse(ensemble.address(member));
    let at = |path: &str| format!("{root}/{path}");
    client.expect(create_if_absent(root, "first"), root);
    client.expect(create_if_absent(root, "second"), root);
    // These are logged as checks of znodes that do not exist.
    client.expect(check_not_exists(&at("none/below"), -1), "ok");
    client.expect(remove_recursive(&at("none"), 1), "ok");
    client.expect(check_not_exists(root, -1), "-110");
    client.expect(
        multi(&[create_if_absent(&at("lost"), ""), remove_recursive(root, 1)]),
        "error 0, error -111",
    );
    let parts = [
        create_if_absent(&at("a"), ""),
        create_if_absent_with_flags(&at("a/e"), "", 1),
        remove_recursive(&at("a"), 2),
        check_not_exists(&at("a"), -1),
        create_if_absent(&at("a"), "again"),
        create_if_absent(&at("a/b"), ""),
        create_if_absent_with_flags(&at("e"), "", 1),
    ];
    assert!(client.call_text(&multi(&parts)).starts_with("502 "));
    // Nearly the largest removal, which must fit into the buffer of Java's learner.
    create_long_children(&mut client, &at("large"), 500);
    client.expect(remove_recursive(&at("large"), 10_000), "ok");
    client.expect(filtered_list(root, LIST_EPHEMERAL, false), "[e] of 2");
    client.expect(request::without_body(op::CLOSE_SESSION), "ok");
}

fn restart_java_follower(name: &str, takes_snapshot: bool) {
    const JAVA: usize = 1;
    const LEADER: usize = 2;
    let plan = plan(&[Oxkeeper, Java39, Oxkeeper], &[Oxkeeper]);
    let mut ensemble = Ensemble::new(name, &plan);
    ensemble.start_with_leader(LEADER);
    let empty = ensemble.assert_same_tree_on_all();
    let mut watcher = connect_plain(ensemble.address(JAVA));
    watcher.expect(request::read(op::EXISTS, "/follower/a/b", true), "-101");
    write_everything(&ensemble, 0, "/follower");
    write_everything(&ensemble, LEADER, "/leader");
    write_everything(&ensemble, 3, "/observer");
    assert_eq!(watcher.events_after_sync(), ["created /follower/a/b"]);
    assert_eq!(ensemble.assert_same_tree_on_all(), empty + 9);

    // It replays its own log, or starts empty, and gets what it has missed.
    ensemble.kill(JAVA);
    write_everything(&ensemble, 0, "/missed");
    if takes_snapshot {
        ensemble.remove_data(JAVA);
    }
    let mark = ensemble.log_positions();
    ensemble.start(JAVA);
    let expected = if takes_snapshot { Synchronisation::Snap } else { Synchronisation::Diff };
    assert_eq!(ensemble.synchronisation(LEADER, JAVA, &mark), expected);
    assert_eq!(ensemble.assert_same_tree_on_all(), empty + 12);
    if takes_snapshot {
        // Alone, Java has nothing but the files that our member has written.
        let tree = read_tree(ensemble.address(0));
        ensemble.terminate(0);
        let mut java = ensemble.standalone(0, Java39);
        java.spawn();
        java.wait_until_serving();
        let found = read_tree(java.address());
        assert_eq!(difference(&tree, &found), None);
    }
}

cases!(
    a_java_follower_applies_the_writes,
    restart_java_follower,
    [
        diff_sync(false),
        #[ignore = "part of the release check"]
        snap_sync_and_data_directory(true),
    ]
);

/// Kills the leader once the members 0 and `next` have the same history, so that `next` wins by its
/// higher number.
fn elect(ensemble: &mut Ensemble, next: usize) {
    let leader = ensemble.wait_for_leader();
    ensemble.wait_until("equal histories", || {
        let zxids = [0, next].map(|member| applied_zxid(ensemble.address(member)));
        zxids[0].is_some() && zxids[0] == zxids[1]
    });
    ensemble.kill(leader);
    assert_eq!(ensemble.wait_for_leader(), next);
}

fn elect_plain_leader(name: &str, other: Subject) {
    let plan = plan(&[Oxkeeper, other, Oxkeeper], &[]).member_line(1, OPTION, "false");
    let mut ensemble = Ensemble::new(name, &plan);
    ensemble.start_with_leader(2);
    let member = ensemble.address(0);
    let mut clickhouse_client = connect_as_clickhouse(member);
    let mut plain = connect_plain(member);
    clickhouse_client.expect(create_if_absent("/a", ""), "/a");
    // A member with the option off offers nothing, whoever leads.
    connect_expecting_flags(ensemble.address(1), "-101").events_after_sync();

    elect(&mut ensemble, 1);
    clickhouse_client.expect_close();
    if other == Oxkeeper {
        plain.expect(set("/a", "its connection has outlasted the election"), "v1");
    }
    assert_eq!(enabled_feature_flags(member), "filtered_list multi_read multi_watches");
    let mut reader = connect_expecting_flags(member, READ_ONLY_FLAGS);
    reader.expect(
        multi_read(&[exists("/none"), filtered_list("/a", LIST_ALL, false)]),
        "3 -101, 500 [] of 0",
    );
    reader.expect(multi(&[request::create("/a/b", "")]), "1 /a/b");
    reader.expect(multi(&[remove_recursive("/a", 2)]), "-5");
    for write in [check_not_exists("/b", -1), create_if_absent("/b", ""), remove_recursive("/a", 2)]
    {
        connect_expecting_flags(member, READ_ONLY_FLAGS).expect(write, "-6");
    }

    ensemble.start(2);
    connect_expecting_flags(ensemble.address(2), READ_ONLY_FLAGS).create(&["/a/c"]);
    elect(&mut ensemble, 2);
    connect_as_clickhouse(member).expect(remove_recursive("/a", 3), "ok");
    ensemble.assert_same_tree_on_all();
}

cases!(
    write_flags_are_disabled_under_a_leader_without_the_dialect,
    elect_plain_leader,
    [
        oxkeeper_with_option_off(Oxkeeper),
        #[ignore = "part of the release check"]
        java39(Java39),
    ]
);

/// Returns a write of an endless series, with its reply. A repeated, lost or overtaken write makes
/// a later one fail, or shows in the sequential children of `root`.
fn nth_write(root: &str, number: usize) -> (Request, String) {
    let round = number / 4;
    let work = format!("{root}/work");
    match number % 4 {
        0 => (create_if_absent(&work, ""), work),
        1 => {
            let entry = format!("{root}/log/{round}-");
            let parts = [
                check_not_exists(&format!("{work}/done"), -1),
                create_if_absent(&format!("{work}/done"), ""),
                request::create_flags(&entry, 2),
            ];
            (multi(&parts), format!("501 ok, 502 {work}/done, 1 {entry}{round:010}"))
        }
        2 => (remove_recursive(&work, 2), "ok".to_owned()),
        _ => (check_not_exists(&work, -1), "ok".to_owned()),
    }
}

/// Kills the leader while a follower's client has writes in flight. Returns whether the client has
/// kept its connection, so that these writes were answered across the election.
fn write_through_an_election(ensemble: &mut Ensemble, root: &str) -> bool {
    const IN_FLIGHT: usize = 64;
    const KILLED_AT: usize = 200;
    const WRITES: usize = 400;
    let leader = ensemble.wait_for_leader();
    let member = ensemble.address((leader + 1) % 3);
    let mut client = connect_as_clickhouse(member);
    client.create(&[root, &format!("{root}/log")]);
    for number in 0..IN_FLIGHT {
        client.send(&nth_write(root, number).0);
    }
    let mut answered = 0;
    let first_epoch = client.last_zxid >> 32;
    while answered < WRITES {
        if answered + IN_FLIGHT < WRITES {
            client.send(&nth_write(root, answered + IN_FLIGHT).0);
        }
        if answered == KILLED_AT {
            ensemble.kill(leader);
        }
        let (_, expected) = nth_write(root, answered);
        let Some(reply) = client.receive_text() else { break };
        assert_eq!(reply, expected, "write {answered}");
        answered += 1;
    }
    ensemble.wait_for_leader();
    ensemble.start(leader);
    ensemble.assert_same_tree_on_all();
    let entries = connect_plain(member).call_text(&request::read(
        op::CHILDREN,
        &format!("{root}/log"),
        false,
    ));
    let count = entries.split(' ').count();
    let mut expected: Vec<String> =
        (0..count).map(|round| format!("{round}-{round:010}")).collect();
    expected.sort();
    assert_eq!(entries, format!("[{}]", expected.join(" ")));
    assert!(count >= answered / 4, "{count} entries after {answered} writes");
    answered == WRITES && client.last_zxid >> 32 > first_epoch
}

fn write_through_elections(name: &str, wanted: usize) {
    let mut ensemble = Ensemble::new(name, &plan(&[Oxkeeper; 3], &[]));
    ensemble.start_all();
    // On a busy machine a member may let its clients go before there is a new leader. Such a
    // round is checked, too, but proves less and does not count.
    let kept = (0..wanted + 5)
        .filter(|round| write_through_an_election(&mut ensemble, &format!("/round{round}")))
        .take(wanted);
    assert_eq!(kept.count(), wanted, "elections that a connection has outlasted");
}

cases!(
    writes_are_applied_once_across_elections,
    write_through_elections,
    [
        one_election(1),
        #[ignore = "part of the release check"]
        ten_elections(10),
    ]
);

#[test]
fn a_reload_keeps_clickhouse_connections_unless_the_option_is_disabled() {
    let mut server = start(Options::test_defaults());
    let mut clickhouse_client = connect_as_clickhouse(server.address());
    let mut plain = connect_plain(server.address());
    clickhouse_client.expect(create_if_absent("/a", ""), "/a");
    reload(&server);
    clickhouse_client.expect(
        multi_read(&[exists("/none"), filtered_list("/a", LIST_ALL, false)]),
        "3 -101, 500 [] of 0",
    );
    clickhouse_client.expect(remove_recursive("/a", 1), "ok");

    server.options = server.options.clone().line(OPTION, "false");
    server.write_configuration();
    reload(&server);
    clickhouse_client.expect_close();
    plain.expect(exists("/a"), "-101");
}
