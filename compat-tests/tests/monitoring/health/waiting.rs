//! Each state in which a member waits or stays outside, or in which writes do not complete. Every
//! sickness ends by doing what the finding advises.

use super::*;
use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::subject::copy_directory;
use oxkeeper_compat_tests::wire::request;
use oxkeeper_compat_tests::writer::{SequentialWriter, assert_present};
use std::fs;

const VOTE_WAITS: &str = "this server's vote does not count";

/// A leader that waits for votes begins anew after `initLimit`, which is short here.
fn plan_with(observers: usize) -> Plan {
    let plan = Plan::new(&[Subject::Oxkeeper; 3], &vec![Subject::Oxkeeper; observers]);
    Plan { init_limit: 8, ..plan.with_admin() }
}

fn ward(name: &str, plan: &Plan) -> Ward {
    Ward::unstarted(Ensemble::new(&format!("health: {name}"), plan))
}

impl Ward {
    /// Lets the three voters commit some writes, and stops them. Returns the paths.
    fn with_past(&mut self) -> Vec<String> {
        self.ensemble.start_led_by(2);
        let mut writer = SequentialWriter::open(&self.ensemble, 2, "past");
        writer.write(3);
        self.ensemble.assert_same_everywhere();
        self.stop(&[0, 1, 2]);
        writer.acknowledged
    }

    fn stop(&mut self, members: &[usize]) {
        for index in members {
            self.ensemble.terminate(*index);
        }
    }

    fn spawn(&mut self, members: &[usize]) {
        members.iter().for_each(|index| self.ensemble.spawn(*index));
    }

    fn start(&mut self, members: &[usize]) {
        self.spawn(members);
        members.iter().for_each(|index| self.ensemble.wait_until_serving(*index));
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

    /// Follows the advice for a voter that is gone for good.
    fn initialize(&mut self, index: usize) {
        self.patients[index].expect("the advice", &[(Readyz, "`initialize`")], || {});
        self.stop(&[index]);
        fs::write(self.file(index, "initialize"), "").expect("a file");
        self.start(&[index]);
    }

    fn becomes_well(&self) {
        self.patients.iter().for_each(Patient::becomes_well);
    }
}

/// Server 1 is empty and server 3 is down, so server 2 is elected in vain.
#[test]
fn wiped_member_reports_that_its_vote_does_not_count() {
    let mut ward = ward("emptied", &plan_with(0));
    let paths = ward.with_past();
    ward.ensemble.remove_data(0);
    ward.spawn(&[0, 1]);
    ward.patients[0].reports("vote-waits", VOTE_WAITS, Clients::Refused);
    ward.patients[1].reports("vote-uncounted:1", "the vote of server 1 does", Clients::Refused);
    let only = [(Hlth, "critical none vote-uncounted:1 member-missing:3.")];
    ward.patients[1].expect("server 1 is not missing", &only, || {});
    ward.initialize(0);
    assert_present(&ward.ensemble, &paths);
}

/// Server 2 has a copy of the files of server 1, and is elected for its higher number.
#[test]
fn member_with_copied_data_reports_that_its_vote_does_not_count() {
    let mut ward = ward("copied", &plan_with(0));
    ward.with_past();
    ward.ensemble.remove_data(1);
    copy_directory(&ward.file(0, "version-2"), &ward.file(1, "version-2"));
    ward.spawn(&[0, 1]);
    ward.patients[1].reports("vote-waits", VOTE_WAITS, Clients::Refused);
    let told = [(Hlth, "vote-uncounted:2"), (Log, "`initialize`")];
    ward.patients[0].expect("its leader is new", &told, || {});
    ward.spawn(&[2]);
    ward.becomes_well();
}

#[test]
fn member_without_its_logs_reports_a_history_gap() {
    let mut ward = ward("lost logs", &plan_with(0));
    let paths = ward.with_past();
    for entry in fs::read_dir(ward.file(0, "version-2")).expect("a directory").flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with("log.") || name.starts_with("snapshot.") {
            fs::remove_file(entry.path()).expect("a file");
        }
    }
    ward.spawn(&[0, 1]);
    ward.patients[0].reports("history-gap", "this server has lost", Clients::Refused);
    ward.patients[1].expect("the other has no vote", &[(Hlth, "vote-uncounted:1")], || {});
    ward.initialize(0);
    assert_present(&ward.ensemble, &paths);
}

cases!(diverged_history_is_reported_and_resolved, resolve_diverged_history, {
    keeping_the_ensembles_data(false),
    keeping_the_servers_data(true),
});

/// Servers 2 and 3 start empty while server 1 has the old data.
fn resolve_diverged_history(case: &str, is_server_right: bool) {
    let mut ward = ward(case, &plan_with(0));
    let mut paths = ward.with_past();
    [1, 2].iter().for_each(|index| ward.ensemble.remove_data(*index));
    ward.start(&[1, 2]);
    let mut writer = SequentialWriter::open(&ward.ensemble, 2, "anew");
    writer.write(3);
    ward.spawn(&[0]);
    ward.patients[0].reports(
        "history-differs:3",
        "this server cannot join: it has",
        Clients::Refused,
    );
    if is_server_right {
        // If this server ran on, the last of the others could elect it while stopping. It would
        // then wait for followers, and the emptied members would elect one of themselves.
        ward.stop(&[0, 1, 2]);
        [1, 2].iter().for_each(|index| ward.move_aside(*index));
        ward.spawn(&[0]);
        ward.patients[0].expect("it is started", &[(Hlth, "no-quorum")], || {});
        ward.spawn(&[1, 2]);
    } else {
        ward.patients[2].reports("member-outside:1", "server 1 is running but", Clients::Served);
        ward.stop(&[0]);
        ward.move_aside(0);
        ward.spawn(&[0]);
        paths = writer.acknowledged;
    }
    ward.becomes_well();
    assert_present(&ward.ensemble, &paths);
}

#[test]
fn accepted_epoch_above_the_leaders_is_reported() {
    let mut ward = ward("later epoch", &plan_with(0));
    ward.with_past();
    // No leader resigns for an epoch in the upper half of the range.
    fs::write(ward.file(0, "version-2/acceptedEpoch"), "2000000000").expect("a file");
    ward.start(&[1, 2]);
    ward.spawn(&[0]);
    ward.patients[0].reports(
        "epoch-promised:3",
        "this server cannot join: leader 3's epoch, ",
        Clients::Refused,
    );
    ward.stop(&[0]);
    ward.move_aside(0);
    ward.spawn(&[0]);
    ward.becomes_well();
}

#[test]
fn unreachable_quorum_port_is_reported() {
    let mut ward = ward("closed quorum port", &plan_with(0));
    let leader = ward.host(2);
    ward.edit_configuration(0, |text| {
        text.replace(&format!("{leader}:2888"), &format!("{leader}:2889"))
    });
    ward.start(&[1, 2]);
    ward.spawn(&[0]);
    ward.patients[0].reports("leader-unreachable:3", "server 3 won the election", Clients::Refused);
    ward.stop(&[0]);
    ward.ensemble.write_configuration(0);
    ward.spawn(&[0]);
    ward.becomes_well();
}

/// The machine of the observer is set up as a second server 3.
#[test]
fn duplicate_server_id_is_reported() {
    let mut ward = ward("same number", &plan_with(1));
    ward.start(&[0, 1]);
    ward.start(&[2]);
    let (third, fourth) = (ward.host(2), ward.host(3));
    ward.edit_configuration(3, |text| {
        let lines = text.lines().filter(|line| !line.contains("observer"));
        lines.map(|line| line.replace(&third, &fourth) + "\n").collect()
    });
    fs::write(ward.file(3, "myid"), "3").expect("a file");
    ward.spawn(&[3]);
    ward.patients[3].reports("link-refused:2", "server 2 closes every quorum", Clients::Refused);
    ward.patients[1].expect("the leader says why", &[(Log, "correct the myid file")], || {});
    ward.stop(&[3]);
    ward.ensemble.write_configuration(3);
    fs::write(ward.file(3, "myid"), "4").expect("a file");
    ward.spawn(&[3]);
    ward.patients[3].becomes_well();
}

/// Server 3 comes back empty with other ports, which the dynamic files of the others do not know.
#[test]
fn changed_member_address_is_reported() {
    let mut ward = ward("moved", &plan_with(0).line("reconfigEnabled", "true"));
    ward.with_past();
    ward.ensemble.remove_data(2);
    ward.ensemble.write_configuration(2);
    let host = ward.host(2);
    let (old, new) = (format!("{host}:2888:3888"), format!("{host}:2889:3889"));
    ward.edit_configuration(2, |text| text.replace(&old, &new));
    ward.spawn(&[1, 2]);
    ward.patients[2].reports("address-differs:2", "server 2 has a newer", Clients::Refused);
    ward.start(&[0]);
    ward.ensemble.wait_until_serving(2);
    let mut session = Client::connect(ward.ensemble.address(0));
    session.add_superuser_auth();
    let line = format!("server.3={new}:participant;{host}:2181");
    session.call_ok(&request::reconfig(Some(&line), None, None, -1));
    ward.patients[2].becomes_well();
}

/// Starts three voters and an observer, of which one has its log on a disk that is then filled.
fn with_full_disk(name: &str, index: usize, disk: &SmallDisk) -> Ward {
    let plan = plan_with(1).line("preAllocSize", "64").own_line(
        index,
        "dataLogDir",
        &disk.path.join("log").display().to_string(),
    );
    let mut ward = ward(name, &plan);
    ward.ensemble.start_led_by(2);
    let mut session = Client::connect(ward.ensemble.address(2));
    session.call(&request::create("/a", ""));
    disk.fill();
    ward.patients[index].expect("its disk is full", &[(Hlth, "disk-full")], || {
        session.call(&request::set_data("/a", Some(&[0; 200_000]), -1));
    });
    ward
}

/// Nobody tries to write after the follower is killed, so the others know only the leader's word.
#[test]
fn full_leader_disk_and_dead_follower_are_reported_as_stalled_writes() {
    let directory = TemporaryDirectory::new();
    let disk = SmallDisk::mount(directory.path.join("small"));
    let mut ward = with_full_disk("full leader", 2, &disk);
    ward.patients[1].expect("two followers are a quorum", &[(Quorumz, "200 ")], || {});
    ward.ensemble.kill(0);
    for patient in &ward.patients[1..] {
        patient.reports("writes-stalled", "writes are stalled", Clients::Reading);
    }
    ward.spawn(&[0]);
    for index in [1, 3] {
        ward.patients[index].becomes_well();
    }
    disk.make_room();
    ward.becomes_well();
}

/// The leader drops a follower that acknowledges nothing, which then cannot even vote.
#[test]
fn follower_with_a_full_disk_reports_that_it_cannot_vote() {
    let directory = TemporaryDirectory::new();
    let disk = SmallDisk::mount(directory.path.join("small"));
    let ward = with_full_disk("full follower", 0, &disk);
    ward.patients[0].reports("awaiting-disk", "this server cannot vote", Clients::Refused);
    let only = [(Hlth, "critical none disk-full awaiting-disk.")];
    ward.patients[0].expect("nobody else is blamed", &only, || {});
    ward.patients[1].expect("the others go on", &[(Quorumz, "200 ")], || {});
    disk.make_room();
    ward.becomes_well();
}

#[test]
fn hanging_fsync_is_reported_as_stalled_writes() {
    let directory = TemporaryDirectory::new();
    let (server, patient) = alone(&directory, Options::usual());
    let mut session = Client::connect(server.address());
    let hang = Strace::delay_syncs(server.process_id(), Duration::from_secs(600));
    std::thread::scope(|scope| {
        // The first writes may be faster than strace attaches.
        scope.spawn(|| {
            while !server.log().contains("Health: writes are stalled") {
                session.call(&request::set_data("/", None, -1));
            }
        });
        patient.reports("writes-stalled", "writes are stalled", Clients::Reading);
        drop(hang);
    });
    patient.expect("the sync has ended", &[(Quorumz, "200 ")], || {});
}
