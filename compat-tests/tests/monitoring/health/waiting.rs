//! States in which a member cannot join the ensemble, or writes stall. Each test resolves the
//! problem by following the advice of the health check.

use super::*;
use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::checkers::assertions::assert_present;
use oxkeeper_compat_tests::clients::wire::request;
use oxkeeper_compat_tests::loads::writer::SequentialWriter;
use oxkeeper_compat_tests::servers::subject::copy_directory;
use std::fs;

const VOTE_WAITS: &str = "this server's vote does not count";

/// A leader that waits for votes starts again after `initLimit`, which is short here.
fn plan_with(observers: usize) -> Plan {
    let plan = Plan::new(&[Subject::Oxkeeper; 3], &vec![Subject::Oxkeeper; observers]);
    Plan { init_limit: 8, ..plan.with_admin() }
}

fn new_cluster(name: &str, plan: &Plan) -> MonitoredEnsemble {
    MonitoredEnsemble::unstarted(Ensemble::new(&format!("health: {name}"), plan))
}

impl MonitoredEnsemble {
    /// Lets the three voters commit some writes, and stops them. Returns the paths.
    fn write_and_stop(&mut self) -> Vec<String> {
        self.ensemble.start_with_leader(2);
        let mut writer = SequentialWriter::open(&self.ensemble, 2, "past");
        writer.write(3);
        self.ensemble.assert_same_tree_on_all();
        self.stop(&[0, 1, 2]);
        writer.acknowledged
    }

    fn stop(&mut self, members: &[usize]) {
        for index in members {
            self.ensemble.terminate(*index);
        }
    }

    fn spawn(&mut self, members: &[usize]) {
        for &index in members {
            self.ensemble.spawn(index);
        }
    }

    fn start(&mut self, members: &[usize]) {
        self.spawn(members);
        for &index in members {
            self.ensemble.wait_until_serving(index);
        }
    }

    fn file(&self, index: usize, name: &str) -> PathBuf {
        self.ensemble.members[index].server.data_directory().join(name)
    }

    fn move_aside(&self, index: usize) {
        fs::rename(self.file(index, "version-2"), self.file(index, "aside")).expect("a directory");
    }

    fn edit_configuration(&self, index: usize, edit: impl FnOnce(String) -> String) {
        let file = self.ensemble.members[index].server.configuration();
        fs::write(&file, edit(fs::read_to_string(&file).expect("zoo.cfg"))).expect("zoo.cfg");
    }

    fn host(&self, index: usize) -> String {
        self.ensemble.address(index).ip().to_string()
    }

    /// Follows the advice for a voter that is gone permanently.
    fn initialize(&mut self, index: usize) {
        self.servers[index].expect("the advice", &[(Readyz, "`initialize`")], || {});
        self.stop(&[index]);
        fs::write(self.file(index, "initialize"), "").expect("a file");
        self.start(&[index]);
    }

    fn wait_until_healthy(&self) {
        self.servers.iter().for_each(MonitoredServer::wait_until_healthy);
    }
}

/// Server 1 is empty and server 3 is down, so server 2 is elected in vain.
#[test]
fn wiped_member_reports_that_its_vote_does_not_count() {
    let mut cluster = new_cluster("emptied", &plan_with(0));
    let paths = cluster.write_and_stop();
    cluster.ensemble.remove_data(0);
    cluster.spawn(&[0, 1]);
    cluster.servers[0].expect_finding("vote-waits", VOTE_WAITS, ClientAccess::Refused);
    cluster.servers[1].expect_finding(
        "vote-uncounted:1",
        "the vote of server 1 does",
        ClientAccess::Refused,
    );
    let only = [(Hlth, "critical none vote-uncounted:1 member-missing:3.")];
    cluster.servers[1].expect("server 1 is not missing", &only, || {});
    assert_eq!([0, 1].map(|index| cluster.servers[index].status_cell("VOTE")), ["no", "yes"]);
    cluster.initialize(0);
    assert_eq!(cluster.servers[0].status_cell("VOTE"), "yes");
    assert_present(&cluster.ensemble, &paths);
}

/// Server 2 has a copy of the files of server 1, and is elected for its higher number.
#[test]
fn member_with_copied_data_reports_that_its_vote_does_not_count() {
    let mut cluster = new_cluster("copied", &plan_with(0));
    cluster.write_and_stop();
    cluster.ensemble.remove_data(1);
    copy_directory(&cluster.file(0, "version-2"), &cluster.file(1, "version-2"));
    cluster.spawn(&[0, 1]);
    cluster.servers[1].expect_finding("vote-waits", VOTE_WAITS, ClientAccess::Refused);
    let expected = [(Hlth, "vote-uncounted:2"), (Log, "`initialize`")];
    cluster.servers[0].expect("its leader is new", &expected, || {});
    cluster.spawn(&[2]);
    cluster.wait_until_healthy();
}

#[test]
fn member_without_its_logs_reports_a_history_gap() {
    let mut cluster = new_cluster("lost logs", &plan_with(0));
    let paths = cluster.write_and_stop();
    for entry in fs::read_dir(cluster.file(0, "version-2")).expect("a directory").flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with("log.") || name.starts_with("snapshot.") {
            fs::remove_file(entry.path()).expect("a file");
        }
    }
    cluster.spawn(&[0, 1]);
    cluster.servers[0].expect_finding("history-gap", "this server has lost", ClientAccess::Refused);
    cluster.servers[1].expect("the other has no vote", &[(Hlth, "vote-uncounted:1")], || {});
    cluster.initialize(0);
    assert_present(&cluster.ensemble, &paths);
}

cases!(
    diverged_history_is_reported_and_resolved,
    resolve_diverged_history,
    [keeping_the_ensembles_data(false), keeping_the_servers_data(true),]
);

/// Servers 2 and 3 start empty while server 1 has the old data.
fn resolve_diverged_history(case: &str, is_server_right: bool) {
    let mut cluster = new_cluster(case, &plan_with(0));
    let mut paths = cluster.write_and_stop();
    for index in [1, 2] {
        cluster.ensemble.remove_data(index);
    }
    cluster.start(&[1, 2]);
    let mut writer = SequentialWriter::open(&cluster.ensemble, 2, "anew");
    writer.write(3);
    cluster.spawn(&[0]);
    cluster.servers[0].expect_finding(
        "history-differs:3",
        "this server cannot join: it has",
        ClientAccess::Refused,
    );
    if is_server_right {
        // If this server ran on, the last of the others could elect it while stopping. It would
        // then wait for followers, and the emptied members would elect one of themselves.
        cluster.stop(&[0, 1, 2]);
        for index in [1, 2] {
            cluster.move_aside(index);
        }
        cluster.spawn(&[0]);
        cluster.servers[0].expect("it is started", &[(Hlth, "no-quorum")], || {});
        cluster.spawn(&[1, 2]);

        let text = "writes after zxid";
        cluster.servers[0].expect_finding("disks-lost", text, ClientAccess::ReadWrite);
        cluster.ensemble.assert_same_tree_on_all();
        cluster.stop(&[0]);
        cluster.spawn(&[0]);
    } else {
        cluster.servers[2].expect_finding(
            "member-outside:1",
            "server 1 is running but",
            ClientAccess::ReadWrite,
        );
        cluster.stop(&[0]);
        cluster.move_aside(0);
        cluster.spawn(&[0]);
        paths = writer.acknowledged;
    }
    cluster.wait_until_healthy();
    assert_present(&cluster.ensemble, &paths);
}

#[test]
fn accepted_epoch_above_the_leaders_is_reported() {
    let mut cluster = new_cluster("later epoch", &plan_with(0));
    cluster.write_and_stop();
    // No leader resigns for an epoch in the upper half of the range.
    fs::write(cluster.file(0, "version-2/acceptedEpoch"), "2000000000").expect("a file");
    cluster.start(&[1, 2]);
    cluster.spawn(&[0]);
    cluster.servers[0].expect_finding(
        "epoch-promised:3",
        "this server cannot join: leader 3's epoch, ",
        ClientAccess::Refused,
    );
    cluster.stop(&[0]);
    cluster.move_aside(0);
    cluster.spawn(&[0]);
    cluster.wait_until_healthy();
}

#[test]
fn unreachable_quorum_port_is_reported() {
    let mut cluster = new_cluster("closed quorum port", &plan_with(0));
    let leader = cluster.host(2);
    cluster.edit_configuration(0, |text| {
        text.replace(&format!("{leader}:2888"), &format!("{leader}:2889"))
    });
    cluster.start(&[1, 2]);
    cluster.spawn(&[0]);
    cluster.servers[0].expect_finding(
        "leader-unreachable:3",
        "server 3 won the election",
        ClientAccess::Refused,
    );
    cluster.stop(&[0]);
    cluster.ensemble.write_configuration(0);
    cluster.spawn(&[0]);
    cluster.wait_until_healthy();
}

/// The machine of the observer is set up as a second server 3.
#[test]
fn duplicate_server_id_is_reported() {
    let mut network = Network::new(4);
    // The test reads the console from another address.
    let plan = plan_with(1).line("oxkeeper.console.enabled", "true");
    let plan = plan.line("oxkeeper.bootstrapTimeoutMs", "0");
    let ensemble = Ensemble::at("health: same number", &plan, network.site());
    let mut cluster = MonitoredEnsemble::unstarted(ensemble);
    cluster.start(&[0, 1]);
    cluster.start(&[2]);
    let (third, fourth) = (cluster.host(2), cluster.host(3));
    cluster.edit_configuration(3, |text| {
        let lines = text.lines().filter(|line| !line.contains("observer"));
        lines.map(|line| line.replace(&third, &fourth) + "\n").collect()
    });
    fs::write(cluster.file(3, "myid"), "3").expect("a file");

    // Once the member has claimed its id again, the duplicate can no longer find the leader.
    network.block_port_from(2, 3888);
    cluster.spawn(&[3]);
    cluster.servers[3].expect_finding(
        "link-refused:2",
        "server 2 closes every quorum",
        ClientAccess::Refused,
    );
    cluster.servers[1].expect("the leader says why", &[(Log, "correct the myid file")], || {});

    network.heal();
    cluster.servers[1].expect("the member is back", &[(Hlth, "duplicate-id")], || {});
    cluster.servers[3].expect("it still says why", &[(Hlth, "link-refused:2")], || {});

    cluster.stop(&[3]);
    cluster.ensemble.write_configuration(3);
    fs::write(cluster.file(3, "myid"), "4").expect("a file");
    cluster.spawn(&[3]);
    cluster.servers[3].wait_until_healthy();
}

/// Server 3 comes back empty with other ports, which the dynamic files of the others do not know.
#[test]
fn changed_member_address_is_reported() {
    let mut cluster = new_cluster("moved", &plan_with(0).line("reconfigEnabled", "true"));
    cluster.write_and_stop();
    cluster.ensemble.remove_data(2);
    cluster.ensemble.write_configuration(2);
    let host = cluster.host(2);
    let (old, new) = (format!("{host}:2888:3888"), format!("{host}:2889:3889"));
    cluster.edit_configuration(2, |text| text.replace(&old, &new));
    cluster.spawn(&[1, 2]);
    cluster.servers[2].expect_finding(
        "address-differs:2",
        "server 2 has a newer",
        ClientAccess::Refused,
    );
    cluster.start(&[0]);
    cluster.ensemble.wait_until_serving(2);
    let mut session = Client::connect(cluster.ensemble.address(0));
    session.add_superuser_auth();
    let line = format!("server.3={new}:participant;{host}:2181");
    session.call_ok(&request::reconfig(Some(&line), None, None, -1));
    cluster.servers[2].wait_until_healthy();
}

/// Starts three voters and an observer, of which one has its log on a disk that is then filled.
fn with_full_disk(name: &str, index: usize, disk: &SmallDisk) -> MonitoredEnsemble {
    let plan = plan_with(1).line("preAllocSize", "64").member_line(
        index,
        "dataLogDir",
        &disk.path.join("log").display().to_string(),
    );
    let mut cluster = new_cluster(name, &plan);
    cluster.ensemble.start_with_leader(2);
    let mut session = Client::connect(cluster.ensemble.address(2));
    session.call(&request::create("/a", ""));
    disk.fill();
    cluster.servers[index].expect("its disk is full", &[(Hlth, "disk-full")], || {
        session.call(&request::set_data("/a", Some(&[0; 200_000]), -1));
    });
    cluster
}

/// Nobody tries to write after the follower is killed, so the others know only the leader's report.
#[test]
fn full_leader_disk_and_dead_follower_are_reported_as_stalled_writes() {
    let directory = TemporaryDirectory::new();
    let disk = SmallDisk::mount(directory.path.join("small"));
    let mut cluster = with_full_disk("full leader", 2, &disk);
    cluster.servers[1].expect("two followers are a quorum", &[(Quorumz, "200 ")], || {});
    cluster.ensemble.kill(0);
    for monitored in &cluster.servers[1..] {
        monitored.expect_finding("writes-stalled", "writes are stalled", ClientAccess::ReadOnly);
    }
    cluster.spawn(&[0]);
    for index in [1, 3] {
        cluster.servers[index].wait_until_healthy();
    }
    disk.free_space();
    cluster.wait_until_healthy();
}

/// The leader drops a follower that acknowledges nothing, which then cannot even vote.
#[test]
fn follower_with_a_full_disk_reports_that_it_cannot_vote() {
    let directory = TemporaryDirectory::new();
    let disk = SmallDisk::mount(directory.path.join("small"));
    let cluster = with_full_disk("full follower", 0, &disk);
    cluster.servers[0].expect_finding(
        "awaiting-disk",
        "this server cannot vote",
        ClientAccess::Refused,
    );
    let only = [(Hlth, "critical none disk-full awaiting-disk.")];
    cluster.servers[0].expect("nobody else is blamed", &only, || {});
    cluster.servers[1].expect("the others go on", &[(Quorumz, "200 ")], || {});
    disk.free_space();
    cluster.wait_until_healthy();
}

/// The disk has room for the epoch files and the log, so only the snapshot fails.
#[test]
fn follower_without_room_for_the_snapshot_reports_it_and_joins_later() {
    let directory = TemporaryDirectory::new();
    let disk = SmallDisk::mount(directory.path.join("small"));
    fs::write(disk.path.join("myid"), "1").expect("myid");
    let plan = plan_with(0)
        .line("forceSnapshotSync", "true")
        .member_line(0, "dataDir", &disk.path.display().to_string())
        .member_line(0, "dataLogDir", &directory.path.join("log").display().to_string());
    let mut cluster = new_cluster("no room for a snapshot", &plan);
    cluster.ensemble.start_with_leader(2);
    cluster.stop(&[0]);
    let mut session = Client::connect(cluster.ensemble.address(2));
    session.call_ok(&request::set_data("/", Some(&[7; 500_000]), -1));

    let spare = disk.path.join("spare");
    fs::write(&spare, [1; 100_000]).expect("there is room");
    disk.fill();
    fs::remove_file(spare).expect("it was written");

    cluster.spawn(&[0]);
    let text = "the leader's snapshot could not be stored in dataDir: No space";
    cluster.servers[0].expect_finding("disk-errors", text, ClientAccess::Refused);

    disk.free_space();
    cluster.wait_until_healthy();
    cluster.ensemble.assert_same_tree_on_all();
}

#[test]
fn hanging_fsync_is_reported_as_stalled_writes() {
    let directory = TemporaryDirectory::new();
    let (server, monitored) = start_standalone(&directory, Options::test_defaults());
    let mut session = Client::connect(server.address());
    let hang = Strace::delay_syncs(server.process_id(), Duration::from_secs(600));
    std::thread::scope(|scope| {
        // The first writes may be faster than strace attaches.
        scope.spawn(|| {
            while !server.log().contains("Health: writes are stalled") {
                session.call(&request::set_data("/", None, -1));
            }
        });
        monitored.expect_finding("writes-stalled", "writes are stalled", ClientAccess::ReadOnly);
        drop(hang);
    });
    monitored.expect("the sync has ended", &[(Quorumz, "200 ")], || {});
}
