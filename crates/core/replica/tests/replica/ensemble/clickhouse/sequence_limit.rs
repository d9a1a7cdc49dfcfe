//! Sequential creates at the limit of their parent's counter: alone, and in standard and extended
//! multis.

use super::*;
use oxkeeper_proto::records::{CreateTxn, TxnHeader};
use oxkeeper_proto::txn;

const NODE_EXISTS: &str = "-110";

fn sequential(prefix: &str) -> Op {
    Op::creation(1, prefix, 2, perms::ALL)
}

/// Returns an ensemble in which the counters of `/p` and the root are at `counter`, and a client of
/// its leader.
fn ensemble_with_counter(counter: i32) -> (Ensemble, Client) {
    let start = |at: usize| {
        let mut member = member(at, 0, LocalSessions::Off, |core, peer| {
            core.prepare.extended_types = true;
            peer.keeper_features = Features::WRITES;
        });
        let extensions = Arc::new(KeeperExtensions::new(true));
        member.core.set_keeper_extensions(extensions.clone());
        member.front.set_keeper_extensions(extensions);

        for path in ["/p", "/p/first"] {
            let acl = open();
            let create = Txn::Create(CreateTxn {
                path: Some(path.into()),
                data: None,
                acl: Some(to_records(&acl)),
                ephemeral: false,
                parent_c_version: counter,
            });
            let header = TxnHeader { client_id: 0, cxid: 0, zxid: 0, time: 0, kind: create.op().0 };
            let payload = txn::encode(&header, &create, None);
            member.tree.apply(&LoggedTxn::read(&payload).unwrap(), &mut NoopSink);
        }
        member
    };

    let mut world = Ensemble::of((0..3).map(start).collect());
    let client = world.clickhouse(world.leader());
    (world, client)
}

#[test]
fn the_last_number_is_refused_in_every_mode_while_a_sibling_has_it() {
    let mut with_ttl = Op::creation(21, "/p/c-", 6, perms::ALL);
    with_ttl.1.long(60_000);

    let (mut world, client) = ensemble_with_counter(i32::MAX - 1);
    world.expect(
        client,
        [
            (sequential("/p/a-"), "ok /p/a-2147483646"),
            (sequential("/p/b-"), "ok /p/b-2147483647"),
            (sequential("/p/c-"), NODE_EXISTS),
            (sequential("/p/"), NODE_EXISTS),
            (Op::creation(15, "/p/c-", 3, perms::ALL), NODE_EXISTS),
            (with_ttl, NODE_EXISTS),
            (Op::multi([Op::check_not_exists("/x", -1), sequential("/p/c-")]), "-1:0, -1:-110"),
            (Op::create("/p/plain-2147483647"), "ok /p/plain-2147483647"),
            (Op::delete("/p/b-2147483647"), "ok"),
            (sequential("/p/c-"), NODE_EXISTS),
            (Op::delete("/p/plain-2147483647"), "ok"),
            (sequential("/p/c-"), "ok /p/c-2147483647"),
            (sequential("/a-"), "ok /a-2147483646"),
            (sequential("/b-"), "ok /b-2147483647"),
            (sequential("/c-"), NODE_EXISTS),
        ],
    );
}

#[test]
fn uncommitted_creates_and_deletes_of_siblings_count() {
    let (mut world, client) = ensemble_with_counter(i32::MAX);
    world.expect(client, [(sequential("/p/a-"), "ok /p/a-2147483647")]);

    let (ops, expected): (Vec<Op>, Vec<&str>) = [
        (Op::delete("/p/a-2147483647"), "ok"),
        (Op::multi([sequential("/p/b-"), Op::delete("/missing")]), "-1:0, -1:-101"),
        (sequential("/p/c-"), "ok /p/c-2147483647"),
        (Op::set("/p/c-2147483647", b"changed"), "ok v1"),
        (sequential("/p/d-"), NODE_EXISTS),
        (sequential("/d-"), "ok /d-2147483647"),
        (sequential("/e-"), NODE_EXISTS),
        (Op::delete("/p/c-2147483647"), "ok"),
        (sequential("/p/e-"), "ok /p/e-2147483647"),
    ]
    .into_iter()
    .unzip();

    world.hold_commits();
    world.send_all(client, &ops);
    assert!(world.replies(client).is_empty());
    world.commit();
    assert_eq!(world.answers(client, &ops), expected);
}

#[test]
fn numbers_that_wrap_around_within_a_multi_do_not_repeat() {
    let pair = |first, second| Op::multi([sequential(first), sequential(second)]);
    let (mut world, client) = ensemble_with_counter(i32::MAX);
    world.expect(
        client,
        [
            (pair("/p/a", "/p/b"), "1:ok /p/a2147483647, 1:ok /p/b-2147483648"),
            (pair("/p/c", "/p/d"), "-1:-110, -1:-2"),
            (Op::delete("/p/a2147483647"), "ok"),
            (pair("/p/c", "/p/d"), "-1:0, -1:-110"),
            (Op::multi([Op::create("/p/plain"), sequential("/p/d")]), "-1:0, -1:-110"),
            (
                Op::multi([Op::delete("/p/b-2147483648"), sequential("/p/c"), sequential("/p/d")]),
                "2:ok, 1:ok /p/c2147483647, 1:ok /p/d-2147483648",
            ),
        ],
    );
}
