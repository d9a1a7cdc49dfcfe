//! Filtered child lists and Keeper's `multiRead`.

use super::*;
use oxkeeper_replica::limits::rates::{Rule, Subject};
use std::num::NonZeroU64;

#[test]
fn a_filtered_list_separates_ephemeral_from_other_children() {
    let (mut world, _) =
        Ensemble::with_extensions([true; 3], |core| core.prepare.extended_types = true);
    let client = world.clickhouse(0);
    world.create_all(client, ["/a", "/a/p", "/a/ä", "/b"]);
    world.expect(
        client,
        [
            (Op::creation(1, "/a/e", EPHEMERAL, perms::ALL), "ok /a/e"),
            (Op::create_if_not_exists("/a/c", CONTAINER), "ok /a/c"),
            (Op::with_ttl("/a/t"), "ok /a/t v0"),
            (Op::filtered("/a", false, 0), "ok c e p t ä of 5"),
            (Op::filtered("/a", false, 1), "ok c p t ä of 5"),
            (Op::filtered("/a", false, 2), "ok e of 5"),
            (Op::filtered("/b", false, 2), "ok of 0"),
            (Op::filtered("/a", false, 3), "-8"),
            (Op::filtered("/none", true, 0), "-101"),
            (Op::read(500, "/a", false), "-5"),
            (Op::create_without("/b/secret", perms::READ), "ok /b/secret"),
            (Op::filtered("/b", false, 0), "ok secret of 1"),
            (Op::filtered("/b", true, 2), "-102"),
            (Op::filtered("/b/secret", true, 0), "-102"),
            (Op::filtered("/a", true, 2), "ok e of 5"),
        ],
    );
    let other = world.client(1, 30_000);
    world.create_all(other, ["/none", "/none/x", "/b/x", "/b/secret/x", "/a/x", "/a/y"]);
    assert_eq!(world.events(client), ["children /a"]);
}

#[test]
fn multi_read_replies_use_keeper_or_zookeeper_format_by_client() {
    let mut world = Ensemble::all_with_extensions();
    let (clickhouse, java) = (world.clickhouse(0), world.client(0, 30_000));
    world.create_all(java, ["/a", "/a/b"]);
    world.ask(java, Op::create_without("/secret", perms::READ));
    let plain = [(4, "/a"), (4, "/none"), (8, "/secret"), (8, "/a")];
    let plain = Op::multi_read(plain.map(|(code, path)| Op::read(code, path, false)));
    let wide = Op::multi_read([
        Op::read(3, "/a", false),
        Op::read(3, "/none", false),
        Op::read(3, "/secret", false),
        Op::read(12, "/a", false),
        Op::filtered("/a", false, 2),
        Op::filtered("/", false, 1),
        Op::filtered("/a", false, 1),
    ]);
    world.expect(
        clickhouse,
        [
            (plain.clone(), "4:ok 3B v0, 4:-101, 8:-102, 8:ok b"),
            (
                wide.clone(),
                "3:ok v0, 3:-101, 3:-102, 12:ok b of 1, 500:ok of 1, 500:-102, 500:ok b of 1",
            ),
            (Op::multi_read([]), ""),
            (Op::multi_read([Op::read(4, "/a", true), Op::delete("/a/b")]), "-5"),
        ],
    );
    world.expect(java, [(plain, "4:ok 3B v0, -1:-101, -1:-102, 8:ok b"), (wide, "-5")]);
    world.ask(java, Op::set("/a", b""));
    assert_eq!(world.events(clickhouse), [""; 0], "a request that is refused sets no watch");
}

#[test]
fn multi_read_operations_set_watches_like_single_reads() {
    let mut world = Ensemble::all_with_extensions();
    let (clickhouse, java) = (world.clickhouse(0), world.client(0, 30_000));
    world.create_all(java, ["/3", "/4", "/8", "/12", "/500", "/unwatched"]);
    let watching = [(3, "/3"), (4, "/4"), (8, "/8"), (12, "/12"), (3, "/none3"), (4, "/none4")];
    let watching = watching.map(|(code, path)| Op::read(code, path, true));
    world.ask(java, Op::multi_read([watching[1].clone(), watching[2].clone()]));
    let others = [Op::filtered("/500", true, 1), Op::read(4, "/unwatched", false)];
    world.ask(clickhouse, Op::multi_read(watching.into_iter().chain(others)));
    let writer = world.client(1, 30_000);
    world.ask(writer, Op::multi(["/3", "/4", "/8", "/unwatched"].map(|path| Op::set(path, b""))));
    world.create_all(writer, ["/none3", "/none4", "/8/x", "/12/x", "/500/x", "/4/x"]);
    assert_eq!(
        world.events(clickhouse),
        ["set /3", "set /4", "created /none3", "children /8", "children /12", "children /500"]
    );
    assert_eq!(world.events(java), [""; 0]);
}

#[test]
fn keeper_reads_between_writes_keep_their_order_and_format() {
    for at in [0, 2] {
        let mut world = Ensemble::all_with_extensions();
        let client = world.client(at, 30_000);
        let reads = Op::multi_read([Op::read(3, "/a/b", false), Op::filtered("/a", false, 1)]);
        let ops = [
            Op::create("/a"),
            Op::read(4, FLAGS_PATH, false),
            reads.clone(),
            Op::create_if_not_exists("/a/b", PERSISTENT),
            reads.clone(),
            Op::remove("/a", 2),
            reads,
        ];
        world.hold_commits();
        world.send_all(client, &ops);
        world.commit();
        let expected = [
            "ok /a",
            "ok 1B v0",
            "3:-101, 500:ok of 0",
            "ok /a/b",
            "3:ok v0, 500:ok b of 1",
            "ok",
            "3:-101, 500:-101",
        ];
        assert_eq!(world.answers(client, &ops), expected);
    }
}

#[test]
fn operations_beyond_the_reply_size_limit_fail_in_keeper_format() {
    let mut world = Ensemble::all_with_extensions();
    let client = world.clickhouse(0);
    world.create_all(client, ["/a"]);
    world.ask(client, Op::set("/a", &[7; 4000]));
    let answer = world.ask(client, Op::multi_read(vec![Op::read(4, "/a", false); 16_500]));
    let expected = [vec!["4:ok 4000B v1"; 16_445], vec!["4:-127"; 55]].concat().join(", ");
    assert!(answer == expected, "{} parts have failed", answer.matches("-127").count());
    assert_eq!(world.ask(client, Op::multi_read(vec![Op::read(3, "/", false); 250_001])), "-5");

    // A filter makes short replies of long lists, and they count all the same.
    world.create_all(client, (0..5).map(|number| format!("/a/{number}{}", "x".repeat(49_999))));
    let answer = world.ask(client, Op::multi_read(vec![Op::filtered("/a", false, 2); 300]));
    let expected = [vec!["500:ok of 5"; 268], vec!["500:-127"; 32]].concat().join(", ");
    assert_eq!(answer, expected);
}

#[test]
fn rate_limits_count_each_multi_operation_and_each_removed_znode() {
    let hundred = |op: Op| std::iter::repeat_n(op, 100);
    for (op, is_delayed) in [
        (Op::multi_read(hundred(Op::filtered("/a", false, 0))), true),
        (Op::multi_read(hundred(Op::read(3, "/other", false))), false),
        (Op::multi(hundred(Op::check_not_exists("/a/none", -1))), true),
        (Op::remove("/a", 1000), true),
        (Op::remove("/a", 2), false),
        (Op::remove("/a/0", 1000), false),
    ] {
        let mut world = Ensemble::all_with_extensions();
        let client = world.clickhouse(0);
        world.create_all(client, ["/a"]);
        world.create_all(client, (0..100).map(|number| format!("/a/{number}")));
        let (subject, rate) = (Subject::Path("/a".to_owned()), NonZeroU64::new(50));
        let rule = Rule { subject, reads: rate, writes: rate, bytes: None, is_count_only: false };
        let Member { limits, front, sockets, .. } = &mut world.members[0];
        limits.rates.replace(&[rule]);
        front.refresh_rate_limits(sockets);
        world.send(client, &op.frame());
        assert_eq!(world.replies(client).is_empty(), is_delayed, "operation {}", op.0);
    }
}
