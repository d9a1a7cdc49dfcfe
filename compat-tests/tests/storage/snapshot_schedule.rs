//! Snapshots of a large tree are postponed. The data is on a tmpfs, which needs root, so that the
//! result does not depend on the free space of the host.

use std::fs;

use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::request;
use oxkeeper_compat_tests::environment::small_disk::SmallDisk;
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan, Synchronisation};
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, free_port,
};

const DISK_MIB: u32 = 1024;
const MEGABYTE: usize = 1_000_000;
/// The smallest tree whose snapshots are postponed.
const TREE_MEGABYTES: usize = 17;

/// Creates znodes of one megabyte.
fn grow_tree(client: &mut Client, megabytes: usize) {
    const PERSISTENT_SEQUENTIAL: i32 = 2;
    for _ in 0..megabytes {
        let reply = client.call_ok(&request::create_flags("/value", PERSISTENT_SEQUENTIAL));
        let path = String::from_utf8_lossy(reply.data()).into_owned();
        client.call_ok(&request::set_data(&path, Some(&[b'x'; MEGABYTE]), -1));
    }
}

fn overwrite(client: &mut Client, megabytes: usize) {
    for _ in 0..megabytes {
        client.call_ok(&request::set_data("/", Some(&[b'y'; MEGABYTE]), -1));
    }
    client.call_ok(&request::set_data("/", None, -1));
}

/// Logs 7.1 MB, in more transactions than the default `snapCount`.
fn exceed_snap_count(client: &mut Client) {
    let writes: Vec<_> = (0..1000).map(|_| request::set_data("/", None, -1)).collect();
    for _ in 0..102 {
        client.call_all_ok(&writes);
    }
}

/// A single server whose newest snapshot has the whole tree.
struct LargeTree {
    client: Client,
    server: Server,
    disk: SmallDisk,
    _directory: TemporaryDirectory,
}

impl LargeTree {
    fn start(options: Options) -> LargeTree {
        let directory = TemporaryDirectory::new();
        let disk = SmallDisk::with_size(directory.path.join("disk"), DISK_MIB);
        fs::write(disk.path.join("myid"), "1").expect("myid");
        let options = options.line("dataDir", &disk.path.display().to_string());
        let mut server = Server::start_in(Subject::Oxkeeper, &options, &directory.path);
        grow_tree(&mut Client::connect(server.address()), TREE_MEGABYTES);

        // A server takes a snapshot when it restarts alone, or has become the leader.
        server.kill();
        server.restart();
        let client = Client::connect(server.address());
        let tree = LargeTree { client, server, disk, _directory: directory };
        tree.wait_for_snapshots(1);
        tree
    }

    fn wait_for_snapshots(&self, count: usize) {
        let is_taken = || self.server.log().matches("Snapshot taken").count() >= count;
        self.server.wait_until(format!("{count} snapshots"), is_taken);
    }

    /// Counts the snapshots that were due. Each has rolled the log, and so has the restart.
    fn due_snapshots(&self) -> usize {
        let files = fs::read_dir(self.disk.path.join("version-2")).expect("the data directory");
        let names = files.map(|file| file.expect("a file").file_name());
        names.filter(|name| name.to_string_lossy().starts_with("log.")).count() - 2
    }
}

#[test]
fn a_snapshot_is_postponed_until_the_log_is_as_long() {
    let mut tree = LargeTree::start(Options::test_defaults());
    exceed_snap_count(&mut tree.client);
    overwrite(&mut tree.client, 9);
    assert_eq!(tree.due_snapshots(), 0);

    overwrite(&mut tree.client, 3);
    assert_eq!(tree.due_snapshots(), 1);
    tree.wait_for_snapshots(2);
}

#[test]
fn an_explicit_snap_count_or_a_lack_of_space_prevents_postponing() {
    for (key, value) in [("snapCount", "100000"), ("autopurge.snapRetainCount", "50")] {
        let mut tree = LargeTree::start(Options::test_defaults().line(key, value));
        exceed_snap_count(&mut tree.client);
        assert!(tree.due_snapshots() > 0, "{key}");
    }
}

#[test]
#[ignore = "part of the release check"]
fn a_member_that_may_become_read_only_postpones_nothing() {
    let options = Options::test_defaults().property("readonlymode.enabled", "true");
    let server = format!("127.0.0.1:{}:{}", free_port(), free_port());
    let options = options.line("standaloneEnabled", "false").line("server.1", &server);
    let options = options.line("initLimit", "10").line("syncLimit", "5");

    // The log that has built the tree still counts, so the first snapshot is never postponed.
    let mut tree = LargeTree::start(options);
    for _ in 0..2 {
        exceed_snap_count(&mut tree.client);
    }
    assert!(tree.due_snapshots() >= 2);
}

#[test]
#[ignore = "part of the release check"]
fn a_follower_gets_a_diff_although_the_newest_snapshot_is_of_a_smaller_tree() {
    let plan = Plan::new(&[Subject::Oxkeeper; 3], &[]).with_sample_config_timeouts();
    let mut ensemble = Ensemble::new("postponed", &plan);
    ensemble.start_all();
    let leader = ensemble.wait_for_leader();
    let follower = (leader + 1) % 3;

    // The log that builds the tree is as long as its snapshot, so that one is not postponed.
    let mut client = Client::connect(ensemble.address(leader));
    grow_tree(&mut client, TREE_MEGABYTES);
    let positions = ensemble.log_positions();
    exceed_snap_count(&mut client);
    ensemble.wait_for_log(leader, &positions, "Snapshot taken");
    Client::connect(ensemble.address(follower)).sync();
    ensemble.kill(follower);

    // The follower misses more than that file's size, but less than the new tree's.
    grow_tree(&mut client, 12);
    exceed_snap_count(&mut client);
    let positions = ensemble.log_positions();
    ensemble.start(follower);
    assert_eq!(ensemble.synchronisation(leader, follower, &positions), Synchronisation::Diff);
}

#[test]
#[ignore = "part of the release check"]
fn a_tree_that_is_smaller_than_the_leaders_snapshot_is_not_postponed() {
    let plan = Plan::new(&[Subject::Oxkeeper; 3], &[]).with_sample_config_timeouts();
    let mut ensemble = Ensemble::new("shrunk", &plan);
    ensemble.start_with_leader(2);
    ensemble.kill(0);
    ensemble.remove_data(0);

    let mut client = Client::connect(ensemble.address(2));
    let paths = ["/a", "/b", "/c", "/d", "/e"];
    for path in paths {
        client.call_ok(&request::create(path, ""));
        client.call_ok(&request::set_data(path, Some(&[b'x'; MEGABYTE]), -1));
    }
    grow_tree(&mut client, TREE_MEGABYTES);
    let positions = ensemble.log_positions();
    ensemble.start(0);
    assert_eq!(ensemble.synchronisation(2, 0, &positions), Synchronisation::Snap);
    Client::connect(ensemble.address(0)).sync();

    for path in paths {
        client.call_ok(&request::set_data(path, None, -1));
    }
    let positions = ensemble.log_positions();
    exceed_snap_count(&mut client);
    ensemble.wait_for_log(0, &positions, "Snapshotting");
}
