//! Keeper's writes: their replies on a leader and a follower, and the standard transactions that
//! they log.

use super::*;
use std::collections::BTreeSet;

/// Runs a test with a client of the leader, and with one of a follower.
fn on_leader_and_follower(change: impl Fn(&mut CoreOptions), test: impl Fn(&mut Ensemble, Client)) {
    for at in [2, 0] {
        let (mut world, _) = Ensemble::with_extensions([true; 3], &change);
        let client = world.clickhouse(at);
        test(&mut world, client);
        world.check_log();
    }
}

#[test]
fn each_keeper_write_is_answered_and_logged_as_a_standard_transaction() {
    on_leader_and_follower(
        |_| {},
        |world, client| {
            for (op, answer, logged) in [
                (Op::check_not_exists("/a/b", -1), "ok", "[check /a/b]"),
                (Op::create_if_not_exists("/a/b", PERSISTENT), "-101", "-101"),
                (Op::create_if_not_exists("/a", PERSISTENT), "ok /a", "[create /a]"),
                (Op::create_if_not_exists("/a", EPHEMERAL), "ok /a", "[check /a]"),
                (Op::create_if_not_exists("/", PERSISTENT), "ok /", "[check /]"),
                (Op::create_if_not_exists("/a/b", CONTAINER), "ok /a/b", "[createContainer /a/b]"),
                (Op::create_if_not_exists("/a/b/e", EPHEMERAL), "ok /a/b/e", "[create /a/b/e]"),
                (Op::create_if_not_exists("/a/b/e/x", PERSISTENT), "-108", "-108"),
                (Op::create_if_not_exists("/a/s", 2), "-8", "-8"),
                (Op::create_if_not_exists("/a/s", 3), "-8", "-8"),
                (Op::create_if_not_exists("/a/", PERSISTENT), "-8", "-8"),
                (Op::create_if_not_exists("/a/c", PERSISTENT), "ok /a/c", "[create /a/c]"),
                (Op::check_not_exists("/a", -1), "-110", "-110"),
                (Op::check_not_exists("/a", 0), "-110", "-110"),
                (Op::check_not_exists("/a", 1), "ok", "[check /a]"),
                (Op::check_not_exists("a", -1), "-8", "-8"),
                (Op::remove("/a", 3), "-111", "-111"),
                (Op::remove("/a/c", 0), "-111", "-111"),
                (Op::remove("/none/x", 0), "ok", "[check /none/x]"),
                (Op::remove("/a/\u{1f600}", 9), "ok", "[check /a/\u{fffd}\u{fffd}]"),
                (Op::remove("/", -1), "-8", "-8"),
                (Op::remove("/zookeeper", -1), "-8", "-8"),
                (Op::remove("/zookeeper/quota", -1), "-8", "-8"),
                (Op::remove("/zookeeper/config", -1), "-8", "-8"),
                (Op::remove("/a", 4), "ok", "[delete /a/b/e, delete /a/c, delete /a/b, delete /a]"),
                (Op::remove("/a", 4), "ok", "[check /a]"),
            ] {
                assert_eq!((&*world.ask(client, op), &*world.last_logged(1)), (answer, logged));
            }
            let null_path = Op(503, [[0xff; 4], [0; 4]].concat());
            world.expect(client, [(Op::new(503, "/a", |_| {}), "-5"), (null_path, "-5")]);
        },
    );
}

#[test]
fn multi_operations_see_earlier_ones_and_a_failed_multi_changes_nothing() {
    on_leader_and_follower(
        |_| {},
        |world, client| {
            world.create_all(client, ["/a", "/a/old", "/ab"]);
            let parts = [
                Op::create_if_not_exists("/a", PERSISTENT),
                Op::creation(1, "/a/s", 2, perms::ALL),
                Op::creation(15, "/a/old/new", PERSISTENT, perms::ALL),
                Op::remove("/a", 4),
                Op::delete("/ab"),
                Op::check_not_exists("/a/old", -1),
                Op::remove("/a", 4),
                Op::create_if_not_exists("/a", PERSISTENT),
                Op::set("/a", b"x"),
                Op::check("/a", 1),
            ];
            let digest = world.members[1].tree.digest();
            let failing =
                parts.iter().cloned().chain([Op::check_not_exists("/a", 1), Op::remove("/a", 1)]);
            let expected = format!("{}-1:-110, -1:-2", "-1:0, ".repeat(10));
            assert_eq!(world.ask(client, Op::multi(failing)), expected);
            assert_eq!(world.members[1].tree.digest(), digest);
            assert_eq!(
                world.ask(client, Op::multi(parts)),
                "502:ok /a, 1:ok /a/s0000000001, 15:ok /a/old/new v0, 503:ok, 2:ok, 501:ok, \
             503:ok, 502:ok /a, 5:ok v1, 13:ok"
            );
            assert_eq!(
                world.last_logged(1),
                "[check /a, create /a/s0000000001, create /a/old/new, delete /a/old/new, \
             delete /a/s0000000001, delete /a/old, delete /a, delete /ab, check /a/old, check /a, \
             create /a, setData, check /a]"
            );
            let with_read = Op::multi([Op::check_not_exists("/x", -1), Op::read(4, "/a", false)]);
            world.expect(client, [(with_read, "-5")]);
        },
    );
}

/// Compares with a set of paths, while some transactions are pending and others are applied.
#[test]
fn random_keeper_writes_see_all_uncommitted_changes() {
    on_leader_and_follower(
        |_| {},
        |world, client| {
            let (mut random, mut paths) = (fastrand::Rng::with_seed(34), BTreeSet::<String>::new());
            for _ in 0..60 {
                let (mut ops, mut expected) = (Vec::new(), Vec::new());
                for _ in 0..random.usize(1..12) {
                    let (mut after, mut parts, mut error) = (paths.clone(), Vec::new(), None);
                    for _ in 0..random.usize(1..4) {
                        let (op, result) = random_write(&mut random, &mut after);
                        parts.push(op);
                        error = error.or(result.err());
                    }
                    if error.is_none() {
                        paths = after;
                    }
                    ops.push(Op::multi(parts));
                    expected.push(error);
                }
                world.hold_commits();
                world.send_all(client, &ops);
                world.commit();
                let first_error = |answer: String| {
                    let codes = answer.split(", ").filter_map(|part| part.strip_prefix("-1:"));
                    codes.map(|code| code.parse().unwrap()).find(|code: &i32| *code != 0)
                };
                let errors: Vec<_> =
                    world.answers(client, &ops).into_iter().map(first_error).collect();
                assert_eq!(errors, expected);
                let tree = &world.members[1].tree;
                assert!(paths.iter().all(|path| tree.get(path).is_some()));
                assert_eq!(tree.all_children_number("/"), paths.len() + 3);
            }
        },
    );
}

/// Draws a write, and executes it on the set.
fn random_write(random: &mut fastrand::Rng, paths: &mut BTreeSet<String>) -> (Op, Result<(), i32>) {
    let known = random.choice(paths.iter()).cloned();
    let parent = known.clone().filter(|_| random.u8(..5) > 0).unwrap_or_default();
    let child = format!("{parent}/{}", ["a", "ab", "b"][random.usize(..3)]);
    let some = known.filter(|_| random.u8(..5) > 0).unwrap_or(child.clone());
    let is_within = |path: &String| *path == some || path.starts_with(&format!("{some}/"));
    let count = paths.iter().filter(|path| is_within(path)).count();
    let fails = |is_failed, error| if is_failed { Err(error) } else { Ok(()) };
    match random.u8(..10) {
        0 => (Op::check_not_exists(&child, -1), fails(paths.contains(&child), -110)),
        1 => (Op::set(&some, b""), fails(count == 0, -101)),
        2 | 3 => {
            let limit = (count + random.usize(..4)).saturating_sub(1);
            paths.retain(|path| !is_within(path));
            (Op::remove(&some, limit as i32), fails(count > limit, -111))
        }
        _ => {
            paths.insert(child.clone());
            (Op::create_if_not_exists(&child, PERSISTENT), Ok(()))
        }
    }
}

/// The overlay has dropped the creation of the children, and still has a later change of their
/// parent, which it made when the tree had neither.
#[test]
fn remove_recursive_finds_committed_children_of_a_parent_with_pending_changes() {
    let mut world = Ensemble::all_with_extensions();
    let client = world.clickhouse(2);
    world.hold_commits();
    let ops = [Op::create("/a"), Op::create("/a/b"), Op::set("/a", b""), Op::remove("/a", 2)];
    world.send_all(client, &ops[..3]);
    for at in 0..3 {
        let first_two: Vec<_> = world.members[at].unsynced.drain(..2).collect();
        for input in first_two {
            world.handle(at, input);
        }
    }
    assert!(world.members[2].tree.get("/a/b").is_some());
    world.send_all(client, &ops[3..]);
    world.commit();
    assert_eq!(world.answers(client, &ops), ["ok /a", "ok /a/b", "ok v1", "ok"]);
    assert_eq!(world.last_logged(0), "[delete /a/b, delete /a]");
}

#[test]
fn keeper_writes_check_acls_like_standard_operations() {
    for is_eager in [false, true] {
        on_leader_and_follower(
            |_| {},
            |world, client| {
                world.members[client.member].core.check_acls_eagerly(is_eager);
                let acl_without_create = |out: &mut Vec<u8>| {
                    let open = open();
                    let perms = perms::ALL & !perms::CREATE;
                    out.vector(Some(&to_records(&open)), |out, acl| {
                        Acl { perms, ..acl.clone() }.write(out)
                    });
                    out.int(-1);
                };
                world.create_all(client, ["/a", "/a/b", "/full", "/full/x"]);
                world.send(client, &Op::new(7, "/full", acl_without_create).frame());
                assert_eq!(world.replies(client)[0].1, 0);
                world.expect(
                    client,
                    [
                        (Op::create_without("/a/b/kept", perms::DELETE), "ok /a/b/kept"),
                        (Op::create_without("/a/b/kept/x", perms::READ), "ok /a/b/kept/x"),
                        (Op::check_not_exists("/a/b/kept/x", 7), "-102"),
                        (Op::check_not_exists("/a/b/kept/x", -1), "-110"),
                        (Op::create_if_not_exists("/full/x", PERSISTENT), "ok /full/x"),
                        (Op::create_if_not_exists("/full/y", PERSISTENT), "-102"),
                        (Op::remove("/a", 9), "-102"),
                        (Op::remove("/a/b/kept", 1), "-102"),
                        (Op::remove("/a/b/kept/none", 9), "-102"),
                        (Op::read(8, "/a", false), "ok b"),
                        // The ACL of a znode guards its children, not itself.
                        (Op::create_without("/full/x/leaf", perms::ALL), "ok /full/x/leaf"),
                        (Op::remove("/full", 9), "ok"),
                    ],
                );
            },
        );
    }
}

#[test]
fn keeper_writes_update_quota_usage() {
    on_leader_and_follower(
        |core| core.prepare.enforce_quota = true,
        |world, client| {
            const QUOTA: &str = "/zookeeper/quota/q";
            let with_data = |name: &str, data: &str| {
                Op::new(1, &format!("{QUOTA}/zookeeper_{name}"), |out| {
                    out.buffer(Some(data.as_bytes()));
                    oxkeeper_proto::acl::write(out, &open());
                    out.int(PERSISTENT);
                })
            };
            world.create_all(client, ["/q", QUOTA]);
            world.ask(client, with_data("limits", "count=-1,bytes=-1=;countHardLimit=3"));
            world.ask(client, with_data("stats", "count=0,bytes=0"));
            world.expect(
                client,
                [
                    (Op::create_if_not_exists("/q/a", PERSISTENT), "ok /q/a"),
                    (Op::create_if_not_exists("/q/a/b", PERSISTENT), "ok /q/a/b"),
                    (Op::create_if_not_exists("/q/c", PERSISTENT), "-125"),
                    (Op::create_if_not_exists("/q/a", PERSISTENT), "ok /q/a"),
                    (Op::remove("/q/a", 2), "ok"),
                ],
            );
            assert_eq!(
                world.data(1, &format!("{QUOTA}/zookeeper_stats")).unwrap(),
                "count=1,bytes=3"
            );
            world.expect(client, [(Op::remove(QUOTA, 3), "ok")]);
            assert_eq!(world.members[1].tree.quota_root("/q/a"), None);
        },
    );
}

#[test]
fn watches_fire_for_each_changed_znode_and_for_no_other() {
    on_leader_and_follower(
        |_| {},
        |world, client| {
            let watcher = world.client(1, 30_000);
            world.create_all(client, ["/a", "/a/b", "/a/b/c"]);
            let watches = [(3, "/a"), (3, "/a/b/c"), (8, "/a/b"), (8, "/"), (3, "/new")];
            for (code, path) in watches {
                world.ask(watcher, Op::read(code, path, true));
            }
            let idle = [
                Op::create_if_not_exists("/a", PERSISTENT),
                Op::check_not_exists("/new", -1),
                Op::remove("/new", 9),
            ];
            world.ask(client, Op::multi(idle));
            world.ask(client, Op::multi([Op::remove("/a", 9), Op::check("/a", -1)]));
            assert_eq!(world.events(watcher), [""; 0]);
            world.ask(
                client,
                Op::multi([Op::remove("/a", 9), Op::create_if_not_exists("/new", PERSISTENT)]),
            );
            assert_eq!(
                world.events(watcher),
                ["deleted /a/b/c", "children /a/b", "deleted /a", "children /", "created /new"]
            );
        },
    );
}

#[test]
fn ephemerals_upgrade_a_local_session_and_are_deleted_with_it() {
    for is_multi in [false, true] {
        let form = |op| if is_multi { Op::multi([op]) } else { op };
        on_leader_and_follower(
            |core| core.local_sessions = LocalSessions::Upgraded,
            |world, client| {
                let is_global = |world: &Ensemble| world.members[1].tree.session_count() == 1;
                world.ask(client, form(Op::create_if_not_exists("/a", PERSISTENT)));
                assert!(world.data(1, "/a").is_some() && !is_global(world));
                world.ask(client, form(Op::create_if_not_exists("/a/e", EPHEMERAL)));
                world.ask(client, form(Op::create_if_not_exists("/e", EPHEMERAL)));
                assert!(world.data(1, "/e").is_some() && is_global(world));
                // The end of the session lists no znode that a pending removal takes.
                let other = world.clickhouse(2);
                world.hold_commits();
                world.send_all(other, &[Op::remove("/a", 2), Op::create("/a"), Op::create("/a/e")]);
                world.send(client, &close(1));
                world.commit();
                assert_eq!(["/e", "/a/e"].map(|path| world.data(1, path).is_some()), [false, true]);
            },
        );
        on_leader_and_follower(
            |core| core.local_sessions = LocalSessions::On,
            |world, client| {
                assert!(
                    world
                        .ask(client, form(Op::create_if_not_exists("/e", EPHEMERAL)))
                        .ends_with("-120")
                );
            },
        );
    }
}

#[test]
fn recursive_removals_are_limited_to_512_kib_per_request() {
    on_leader_and_follower(
        |_| {},
        |world, client| {
            // Each delete takes 1,024 bytes in the log, and that of a root 14.
            for (root, count) in [("/a", 300), ("/b", 211), ("/c", 1)] {
                world.create_all(client, [root]);
                world.create_all(client, (0..count).map(|number| format!("{root}/{number:01009}")));
            }
            let all = ["/a", "/b", "/c"].map(|root| Op::remove(root, -1));
            assert_eq!(world.ask(client, Op::multi(all.clone())), "-1:0, -1:0, -1:-111");
            assert_eq!(world.members[1].tree.all_children_number("/"), 3 + 515);
            assert_eq!(world.ask(client, Op::multi(all[..2].to_vec())), "503:ok, 503:ok");
            let logged = world.members[1].payloads.last().unwrap().len();
            assert_eq!(logged, 511 * 1024 + 2 * 14 + 48);

            // What the request itself creates counts, too.
            let name = format!("/{}", "x".repeat(10_000));
            let again = [Op::create(&name), Op::remove(&name, 1)].into_iter().cycle().take(120);
            let expected =
                [vec!["-1:0"; 105], vec!["-1:-111"], vec!["-1:-2"; 14]].concat().join(", ");
            assert_eq!(world.ask(client, Op::multi(again)), expected);
        },
    );
}

#[test]
fn remove_recursive_is_scheduled_by_subtree_size() {
    on_leader_and_follower(
        |_| {},
        |world, client| {
            for root in ["/a", "/b"] {
                world.create_all(client, [root]);
                world.create_all(client, (0..40).map(|number| format!("{root}/{number}")));
            }
            world.set_slice_limits(SliceLimits { heavy: 16, slice: 32, window: 32 });
            let (other, light) = (world.clickhouse(client.member), world.clickhouse(client.member));
            let logged = |world: &Ensemble| world.members[2].logged.len();
            let before = logged(world);
            world.hold_commits();
            world.send_all(client, &[Op::remove("/a", 99)]);
            world.send_all(other, &[Op::multi([Op::remove("/b", 99)])]);
            world.send_all(light, &[Op::remove("/none", 99)]);
            assert_eq!((logged(world) - before, &*world.last_logged(2)), (2, "[check /none]"));
            world.commit();
            assert_eq!((logged(world) - before, world.data(1, "/b")), (3, None));
        },
    );
}

#[test]
fn a_failed_remove_recursive_is_charged_for_its_search() {
    let mut world = Ensemble::all_with_extensions();
    let client = world.clickhouse(0);
    world.create_all(client, ["/a"]);
    world.create_all(client, (0..100).map(|number| format!("/a/{number}")));
    world.create_all(client, ["/a/0/x"]);
    for (limit, searched) in [(100, 0), (101, 100)] {
        let before = world.members[2].core.work();
        world.expect(client, [(Op::remove("/a", limit), "-111")]);
        // Committing the error transaction costs one more.
        assert_eq!(world.members[2].core.work() - before, searched + 1);
    }
}

#[test]
fn the_audit_log_names_each_znode_that_has_changed() {
    on_leader_and_follower(
        |_| {},
        |world, client| {
            world.members[client.member].front.enable_audit();
            let mixed = [
                Op::create_if_not_exists("/a/b", EPHEMERAL),
                Op::check_not_exists("/x", -1),
                Op::set("/a", b""),
            ];
            for (op, expected) in [
                (Op::create_if_not_exists("/a", PERSISTENT), "create /a persistent true"),
                (Op::create_if_not_exists("/a", PERSISTENT), ""),
                (Op::create_if_not_exists("/x/y", PERSISTENT), "create /x/y persistent false"),
                (Op::check_not_exists("/a", -1), ""),
                (Op::multi(mixed), "create /a/b ephemeral true; setData /a true"),
                (Op::multi([Op::remove("/a", 2), Op::check("/a", 0)]), "multiOperation false"),
                (Op::remove("/a", 1), "delete /a false"),
                (Op::remove("/a", 2), "delete /a/b true; delete /a true"),
                (Op::remove("/a", 2), ""),
            ] {
                world.ask(client, op);
                let audit = world.members[client.member].front.audit().unwrap();
                let lines = audit.lines.drain(..).map(|line| {
                    let success = line.success.to_string();
                    let fields =
                        [Some(line.operation), line.path.as_deref(), line.mode, Some(&success)];
                    fields.into_iter().flatten().collect::<Vec<_>>().join(" ")
                });
                assert_eq!(lines.collect::<Vec<_>>().join("; "), expected);
            }
        },
    );
}

#[test]
fn a_write_beyond_the_default_limit_is_answered_and_audited_at_a_follower() {
    let (mut world, _) = Ensemble::with_extensions([false; 3], |core| core.max_length = 4 << 20);
    world.members[0].front.enable_audit();
    let client = world.client(0, 30_000);
    world.expect(client, [(Op::set("/", &vec![7; 3 << 20]), "ok v1")]);
    assert_eq!(world.members[0].front.audit().unwrap().lines.len(), 1);
}
