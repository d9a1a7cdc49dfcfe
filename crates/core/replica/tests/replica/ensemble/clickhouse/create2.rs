//! A `create2` in a standard or an extended multi is logged as `create`, which an old ZooKeeper can
//! apply, and its reply still has the Stat.

use super::*;
use oxkeeper_proto::ZooKeeperVersion::{V3_8, V3_9};

fn create2(path: &str, flags: i32) -> Op {
    Op::creation(15, path, flags, perms::ALL)
}

#[test]
fn every_create_in_a_multi_gets_the_reply_of_its_request() {
    for version in [None, Some(V3_8), Some(V3_9)] {
        for at in [2, 0] {
            let (mut world, _) = Ensemble::with_extensions([true; 3], |options| {
                options.compatible_with = version;
                options.prepare.extended_types = true;
            });
            let client = world.clickhouse(at);

            for (parts, answer, logged) in [
                (
                    vec![create2("/a", PERSISTENT), Op::create("/b"), create2("/a/s", 3)],
                    "15:ok /a v0, 1:ok /b, 15:ok /a/s0000000000 v0",
                    "[create /a, create /b, create /a/s0000000000]",
                ),
                (
                    vec![Op::with_ttl("/t"), create2("/c", CONTAINER), create2("/d", PERSISTENT)],
                    "15:ok /t v0, 15:ok /c v0, 15:ok /d v0",
                    "[createTTL /t, createContainer /c, create /d]",
                ),
                (
                    vec![Op::check_not_exists("/e", -1), create2("/e", 0), Op::create("/f")],
                    "501:ok, 15:ok /e v0, 1:ok /f",
                    "[check /e, create /e, create /f]",
                ),
                (
                    vec![create2("/g", PERSISTENT), create2("/a", PERSISTENT)],
                    "-1:0, -1:-110",
                    "[create /g, -110]",
                ),
            ] {
                world.expect(client, [(Op::multi(parts), answer)]);
                assert_eq!(world.last_logged(2), logged, "{version:?} at member {at}");
            }
            world.check_log();
        }
    }
}

#[test]
fn a_create2_that_is_in_flight_during_an_election_gets_its_stat() {
    let mut world = Ensemble::all_with_extensions();
    let client = world.client(0, 30_000);
    let logged = Op::multi([create2("/logged", PERSISTENT)]);
    let resubmitted = Op::multi([create2("/resubmitted", PERSISTENT)]);

    world.hold_commits();
    world.send(client, &logged.frame());
    world.pause(2);
    world.send(client, &resubmitted.frame());
    world.kill(2);
    world.resume_log(0);
    world.resume_log(1);
    world.wait_for_leader_after(2);
    world.advance(200);

    let answers = world.answers(client, &[logged, resubmitted]);
    assert_eq!(answers, ["15:ok /logged v0", "15:ok /resubmitted v0"]);
    assert_eq!(world.last_logged(0), "[create /resubmitted]");
}
