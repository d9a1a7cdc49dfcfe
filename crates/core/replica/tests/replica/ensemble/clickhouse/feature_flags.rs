//! Feature flag negotiation: which clients get which flags, that other clients are unaffected, and
//! how the flags change at an election.

use super::*;
use oxkeeper_replica::front::Flow;
use oxkeeper_replica::wire::clickhouse::{FeatureOffer, Restriction};

fn single_keeper_ops() -> [Op; 4] {
    [
        Op::filtered("/", false, 0),
        Op::check_not_exists("/a", -1),
        Op::create_if_not_exists("/a", PERSISTENT),
        Op::remove("/a", 1),
    ]
}

impl Ensemble {
    /// Checks that an operation is treated like the unknown operation 600.
    #[track_caller]
    fn expect_unknown(&mut self, client: Client, op: &Op) {
        let plain_client = self.client(client.member, 30_000);
        let now = self.now(client.member);
        let Member { front, tree, .. } = &mut self.members[client.member];
        let mut answer = |slot, op: &Op| {
            let mut out = Vec::new();
            (front.frame(now, tree, slot, &op.frame(), &mut out), out)
        };
        let expected = answer(plain_client.slot, &Op(600, op.1.clone()));
        assert_eq!((expected.0, answer(client.slot, op)), (Flow::Close, expected), "{}", op.0);
        assert!(front.submissions().is_empty());
    }
}

#[test]
fn keeper_operations_are_unknown_until_the_client_reads_the_feature_flags() {
    for (is_on, at) in [(false, 0), (false, 2), (true, 0), (true, 2)] {
        let (mut world, _) = Ensemble::with_extensions([is_on; 3], |_| {});
        for op in single_keeper_ops() {
            let client = world.client(at, 30_000);
            let unknown = Op(600, op.1.clone());
            world.expect(client, [(Op::read(4, FLAGS_PATH, is_on), "-101")]);
            for list in [Op::multi, Op::multi_read] {
                let expected = world.ask(client, list([unknown.clone()]));
                let logged = world.members[1].payloads.len();
                assert_eq!(
                    (world.ask(client, list([op.clone()])), &*expected),
                    (expected.clone(), "-5")
                );
                let is_logged = at == 2 && list([op.clone()]).0 == 14;
                assert_eq!(world.members[1].payloads.len(), logged + usize::from(is_logged));
            }
            world.expect_unknown(client, &op);
        }
    }
}

#[test]
fn clients_cannot_send_internal_opcodes() {
    let mut world = Ensemble::all_with_extensions();
    let Op(_, parts) = Op::multi([Op::remove("/a", 1)]);
    for op in [Op(497, vec![0xfc]), Op(498, Op::multi_read([]).1), Op(499, parts)] {
        for client in [world.client(2, 30_000), world.clickhouse(2)] {
            world.expect_unknown(client, &op);
        }
    }
}

#[test]
fn other_clients_see_no_flags_and_have_their_own_keeper_subtree() {
    let mut world = Ensemble::all_with_extensions();
    let (clickhouse, java) = (world.clickhouse(0), world.client(0, 30_000));
    world.expect(
        java,
        [
            (Op::read(12, "/", false), "ok zookeeper of 1"),
            (Op::read(3, "/keeper", false), "-101"),
            (Op::read(3, FLAGS_PATH, false), "-101"),
            (Op::read(4, FLAGS_PATH, true), "-101"),
            (Op::multi_read([Op::read(4, FLAGS_PATH, false)]), "-1:-101"),
            (Op::set(FLAGS_PATH, b""), "-101"),
            (Op::create("/keeper"), "ok /keeper"),
            (Op::create("/keeper/feature_flagz"), "ok /keeper/feature_flagz"),
            (Op::read(4, "/keeper/feature_flagz", false), "ok 3B v0"),
            (Op::multi_read([Op::read(4, "/none", false)]), "-1:-101"),
        ],
    );
    world.expect(clickhouse, [(Op::filtered("/keeper", false, 0), "ok feature_flagz of 1")]);
    assert!(!world.is_closed(clickhouse));
    world.clickhouse(0);
}

#[test]
fn a_real_feature_flags_znode_disables_the_extensions() {
    let (mut world, all_extensions) = Ensemble::with_extensions([true; 3], |_| {});
    let marked = [0, 1, 2].map(|at| world.clickhouse(at));
    let java = world.client(0, 30_000);
    world.ask(java, Op::create("/keeper"));
    world.ask(java, Op::creation(1, FLAGS_PATH, EPHEMERAL, perms::ALL));
    assert!(marked.iter().all(|client| world.is_closed(*client)) && !world.is_closed(java));
    let Member { tree, front, .. } = &mut world.members[0];
    let expected =
        FeatureOffer { features: Features::NONE, restriction: Some(Restriction::FlagsZnodeExists) };
    assert_eq!(all_extensions[0].offer(tree), expected);
    assert!(!front.restore_keeper_features(tree, java.slot, Features::READS));

    let client = world.client(0, 30_000);
    world.expect(client, [(Op::read(4, FLAGS_PATH, false), "ok 3B v0")]);
    world.expect_unknown(client, &Op::filtered("/", false, 0));
    world.send(java, &close(1));
    let client = world.clickhouse(0);
    world.expect(client, [(Op::remove("/keeper", 1), "ok")]);
}

#[test]
fn a_reload_restores_feature_flags_only_if_the_extensions_are_enabled() {
    let (mut world, _) = Ensemble::with_extensions([true, false, true], |_| {});
    let clients = [0, 1].map(|at| world.client(at, 30_000));
    let mut restore = |client: Client, features| {
        let Member { tree, front, .. } = &mut world.members[client.member];
        (
            front.restore_keeper_features(tree, client.slot, features),
            front.keeper_features(client.slot),
        )
    };
    assert_eq!(restore(clients[1], Features::NONE), (true, Features::NONE));
    assert_eq!(restore(clients[1], Features::ALL), (false, Features::NONE));
    assert_eq!(restore(clients[0], Features(0xff)), (false, Features::NONE));
    assert_eq!(restore(clients[0], Features::ALL), (true, Features::ALL));
    world.expect(clients[0], [(Op::remove("/a", 1), "ok")]);
}

#[test]
fn only_read_features_are_offered_under_a_leader_without_the_extensions() {
    let (mut world, all_extensions) = Ensemble::with_extensions([true, true, false], |_| {});
    let offers = [0, 2].map(|at| all_extensions[at].offer(&world.members[at].tree).restriction);
    assert_eq!(offers, [Some(Restriction::Leader), Some(Restriction::Disabled)]);
    let reader = world.clickhouse_with(0, Features::READS);
    for op in &single_keeper_ops()[1..] {
        let client = world.clickhouse_with(0, Features::READS);
        let logged = world.members[2].logged.len();
        world.expect(client, [(Op::multi([op.clone()]), "-5")]);
        assert_eq!(world.members[2].logged.len(), logged);
        world.expect_unknown(client, op);
    }
    world.kill(2);
    world.wait_for_leader_after(2);
    world.expect(
        reader,
        [
            (Op::multi([Op::create("/a")]), "1:ok /a"),
            (Op::multi_read([Op::read(3, "/b", false)]), "3:-101"),
        ],
    );
    world.clickhouse(0);
}

#[test]
fn only_read_features_are_offered_in_read_only_mode() {
    let (mut world, all_extensions) =
        Ensemble::with_extensions([true; 3], |core| core.read_only_after_ms = Some(2000));
    world.kill(1);
    world.kill(2);
    let mut now = world.now(0);
    let Member { core, tree, .. } = &mut world.members[0];
    assert_eq!(all_extensions[0].offer(tree).features, Features::ALL, "during an election");
    now.mono_ms += 2000;
    core.handle(now, tree, Input::Tick);
    assert!(core.is_read_only());
    let expected =
        FeatureOffer { features: Features::READS, restriction: Some(Restriction::NoLeader) };
    assert_eq!(all_extensions[0].offer(tree), expected);
}

/// Each of them has another answer if it is executed a second time, or out of order.
fn sequence() -> ([Op; 7], [&'static str; 7]) {
    let ops = [
        Op::check_not_exists("/a", -1),
        Op::multi([
            Op::check_not_exists("/a", -1),
            Op::create_if_not_exists("/a", PERSISTENT),
            Op::create("/a/b"),
        ]),
        Op::create_if_not_exists("/a/b/c", PERSISTENT),
        Op::remove("/a", 2),
        Op::multi([Op::remove("/a/b", 2), Op::check_not_exists("/a", -1)]),
        Op::multi([Op::check("/a/b/c", 0), Op::remove("/a/b", 2), Op::set("/a", b"once")]),
        Op::remove("/a/b", 1),
    ];
    let answers = [
        "ok",
        "501:ok, 502:ok /a, 1:ok /a/b",
        "ok /a/b/c",
        "-111",
        "-1:0, -1:-110",
        "13:ok, 503:ok, 5:ok v1",
        "ok",
    ];
    (ops, answers)
}

#[test]
fn an_election_keeps_connections_and_executes_each_keeper_write_once() {
    let (ops, answers) = sequence();
    // The client's member follows or leads afterwards. The old leader has proposed the first
    // writes.
    for (at, proposed) in [0, 1].into_iter().flat_map(|at| (0..=7).map(move |count| (at, count))) {
        let mut world = Ensemble::all_with_extensions();
        let client = world.clickhouse(at);
        let before = world.members[at].logged.len();
        (0..2).for_each(|follower| world.members[follower].is_log_stalled = true);
        world.send_all(client, &ops[..proposed]);
        world.pause(2);
        world.send_all(client, &ops[proposed..]);
        world.kill(2);
        (0..2).for_each(|follower| world.resume_log(follower));
        world.wait_for_leader_after(2);
        assert_eq!(world.answers(client, &ops), answers, "member {at}, {proposed} proposed");
        assert_eq!(world.members[at].logged.len() - before, ops.len());
        assert_eq!(
            (world.resubmitted_count(at), world.is_closed(client)),
            (7 - proposed as u64, false)
        );
        world.check_log();
    }
}

#[test]
fn a_resigned_leader_answers_its_keeper_writes_from_the_new_leaders_log() {
    let (ops, answers) = sequence();
    let mut world = Ensemble::all_with_extensions();
    let client = world.clickhouse(2);
    world.hold_commits();
    world.send_all(client, &ops[..4]);
    (0..2).for_each(|at| world.pause(at));
    world.reset_links(2);
    world.send_all(client, &ops[4..]);
    (0..2).for_each(|at| world.resume(at, None));
    world.commit();
    world.wait_for_leader_after(3);
    assert_eq!(
        (world.answers(client, &ops), world.is_closed(client)),
        (answers.map(String::from).to_vec(), false)
    );
}

#[test]
fn a_keeper_write_is_not_resubmitted_to_a_leader_without_the_extensions() {
    // A front that is busy hears of the new leader only after it has submitted the writes.
    for is_front_busy in [false, true] {
        for local_sessions in [LocalSessions::Off, LocalSessions::On] {
            let (mut world, _) = Ensemble::with_extensions([true, false, true], |core| {
                core.local_sessions = local_sessions
            });
            let (client, idle, java) =
                (world.clickhouse(0), world.clickhouse(0), world.client(0, 30_000));
            let ops = [Op::create_if_not_exists("/a", PERSISTENT), Op::create("/behind")];
            let logged = world.members[1].logged.len();
            world.pause(2);
            if !is_front_busy {
                world.send_all(client, &ops);
            }
            world.set_front_busy(0, is_front_busy);
            world.kill(2);
            world.wait_for_leader_after(2);
            assert_eq!(world.leader(), 1);
            if is_front_busy {
                world.send_all(client, &ops);
                let connection = world.members[0].front.connections().next().unwrap().id;
                world.handle(0, Input::StillOpen { connection });
                world.set_front_busy(0, false);
            }
            assert_eq!(world.answers(client, &ops), [""; 0]);
            assert_eq!([client, idle, java].map(|one| world.is_closed(one)), [true, true, false]);
            assert_eq!(world.members[1].logged.len(), logged);
            world.expect(java, [(Op::create("/behind"), "ok /behind")]);
            world.clickhouse_with(0, Features::READS);
        }
    }
}

/// A connection at a member on ZooKeeper may use the same session and cxid.
#[test]
fn a_keeper_write_is_not_answered_from_another_requests_transaction() {
    let create = Op::create_if_not_exists("/a/x", PERSISTENT);
    for (requested, executed) in [
        (Op::remove("/a", 9), Op::multi([Op::delete("/a/b")])),
        (Op::remove("/a", 9), Op::multi([Op::delete("/ab"), Op::delete("/a/b"), Op::delete("/a")])),
        (Op::remove("/a/b", 9), Op::multi([Op::delete("/a/b"), Op::delete("/a")])),
        (Op::check_not_exists("/a", 7), Op::multi([Op::check("/a", 0)])),
        (create.clone(), Op::multi([Op::create("/a/xy")])),
        (create, Op::create("/a/x")),
    ] {
        let mut world = Ensemble::all_with_extensions();
        let client = world.clickhouse(0);
        world.create_all(client, ["/a", "/a/b", "/ab"]);
        world.pause(2);
        world.send(client, &requested.frame());
        let Some(QueuedInput::Core(Input::Packet { packet, .. })) =
            world.members[2].queued_inputs.back_mut()
        else {
            panic!("the request is on its way")
        };
        let session_and_cxid = &packet.data.as_ref().unwrap()[..12];
        let other = [session_and_cxid, &executed.0.to_be_bytes(), &executed.1].concat();
        packet.data = Some(other.into());
        world.resume(2, None);
        assert_eq!((world.replies(client), world.is_closed(client)), (vec![], true));
    }
}

#[test]
fn a_leader_without_the_extensions_rejects_a_forwarded_keeper_write() {
    let (mut world, _) = Ensemble::with_extensions([true, true, false], |_| {});
    let client = world.client(0, 30_000);
    world.pause(2);
    world.send(client, &Op::delete("/a").frame());
    let Some(QueuedInput::Core(Input::Packet { packet, .. })) =
        world.members[2].queued_inputs.back_mut()
    else {
        panic!("the request is on its way")
    };
    let mut data = packet.data.as_ref().unwrap().to_vec();
    data[12..16].copy_from_slice(&503_i32.to_be_bytes());
    packet.data = Some(data.into());
    world.resume(2, None);
    assert_eq!(world.last_logged(0), "-6");
}

#[test]
fn unsupported_handshake_versions_are_disconnected_if_the_extensions_are_enabled() {
    for is_on in [false, true] {
        let (mut world, _) = Ensemble::with_extensions([is_on; 3], |_| {});
        for (version, extra) in [(0, 0), (10, 0), (11, 1), (12, 2), (13, 0), (-1, 0)] {
            let mut frame = i32::to_be_bytes(version).to_vec();
            frame.resize(4 + extra + 8, 0);
            frame.int(30_000);
            frame.long(0);
            frame.buffer(Some(&[0; 16]));
            frame.push(1);
            // The length of the frame does not count the extra bytes.
            frame.truncate(45);
            let now = world.now(0);
            let Member { front, tree, .. } = &mut world.members[0];
            let (slot, mut out) = (front.accept(now, "127.0.0.1:1".parse().unwrap()), Vec::new());
            let flow = front.frame(now, tree, slot, &frame, &mut out);
            // ZooKeeper takes a part of the timeout for a session, and answers that it has expired.
            let expected = match extra {
                0 => (Flow::Pause, 0),
                _ if is_on => (Flow::Drop, 0),
                _ => (Flow::Close, 41),
            };
            assert_eq!((flow, out.len()), expected, "version {version}");
        }
    }
}
