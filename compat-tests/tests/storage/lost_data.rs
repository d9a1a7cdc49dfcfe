//! Members with files of another ensemble or an earlier time: they wait, refuse to join with a
//! message, or are synchronised, and acknowledged writes stay. `docs/internals/consensus.md` has
//! the rules.

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::checkers::assertions::assert_present;
use oxkeeper_compat_tests::clients::wire::request;
use oxkeeper_compat_tests::drills::interrupted_election;
use oxkeeper_compat_tests::loads::writer::SequentialWriter;
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan, server_under_test};
use oxkeeper_compat_tests::servers::reload;
use oxkeeper_compat_tests::servers::subject::{Subject, four_letter};
use oxkeeper_store::format::log::{FILE_HEADER, decode_log, write_record};
use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

fn three_members(name: &str, subject: Subject) -> Ensemble {
    Ensemble::new(name, &Plan::new(&[subject; 3], &[]))
}

/// Starts these members at the same time, since a single one does not serve.
fn start(ensemble: &mut Ensemble, members: &[usize]) {
    for index in members {
        ensemble.spawn(*index);
    }
    for index in members {
        ensemble.wait_until_serving(*index);
    }
}

fn stop(ensemble: &mut Ensemble, members: &[usize]) {
    for index in members {
        ensemble.terminate(*index);
    }
}

/// Waits until a member has logged one of these texts.
fn wait_for_log(ensemble: &Ensemble, index: usize, messages: &[&str]) {
    ensemble.wait_until(format!("{messages:?} in the log of server {}", index + 1), || {
        let log = ensemble.members[index].server.log();
        messages.iter().any(|messages| log.contains(messages))
    });
}

#[test]
fn oxkeeper_and_zookeeper_lose_nothing_after_a_power_cut_during_an_election() {
    for subject in [Subject::Oxkeeper, Subject::Java39] {
        interrupted_election::assert_nothing_is_lost(subject, None);
    }
}

#[test]
fn a_standalone_server_grows_into_an_ensemble_with_its_data() {
    let mut ensemble = three_members("one becomes three", server_under_test());
    // Its files have belonged to an ensemble before.
    start(&mut ensemble, &[0, 1]);
    let mut writer = SequentialWriter::open(&ensemble, 0, "together");
    writer.write(10);
    stop(&mut ensemble, &[0, 1]);
    ensemble.remove_data(1);
    ensemble.initialize(0);
    let mut standalone = ensemble.standalone(0, server_under_test());
    standalone.spawn();
    standalone.wait_until_serving();
    let mut writer = writer.reconnect(&ensemble, 0);
    writer.write(10);
    standalone.terminate();
    ensemble.write_configuration(0);
    start(&mut ensemble, &[0, 1]);
    ensemble.start(2);
    assert_present(&ensemble, &writer.acknowledged);
    ensemble.assert_same_tree_on_all();
}

#[test]
fn a_killed_member_starts_alone_only_after_zookeeper_has_done_so() {
    let mut ensemble = three_members("alone after ZooKeeper", Subject::Oxkeeper);
    ensemble.start_all();
    let mut writer = SequentialWriter::open(&ensemble, 0, "together");
    writer.write(10);
    let record = ensemble.members[0].server.data_directory().join("version-2/oxkeeper.epochs");
    ensemble.wait_until("the record", || {
        fs::read_to_string(&record).is_ok_and(|text| text.contains("other_quorum 1"))
    });
    ensemble.wait_until_logged(0, b"together0010");
    ensemble.kill(0);

    let mut oxkeeper = ensemble.standalone(0, Subject::Oxkeeper);
    oxkeeper.spawn();
    assert_eq!(oxkeeper.wait_for_exit().code(), Some(1));

    let mut zookeeper = ensemble.standalone(0, Subject::Java39);
    zookeeper.spawn();
    zookeeper.wait_until_serving();
    let mut writer = writer.reconnect(&ensemble, 0);
    writer.write(10);
    zookeeper.terminate();

    oxkeeper.spawn();
    oxkeeper.wait_until_serving();
    assert!(writer.reconnect(&ensemble, 0).client.exists("/together0020"));
}

/// The empty members have started an ensemble without the one with data. The remedy in its log
/// loses nothing.
#[test]
fn server_keeps_its_data_when_empty_members_form_a_quorum() {
    let mut ensemble = three_members("began without it", server_under_test());
    let mut standalone = ensemble.standalone(0, server_under_test());
    standalone.spawn();
    standalone.wait_until_serving();
    let mut writer = SequentialWriter::open(&ensemble, 0, "alone");
    writer.write(10);
    standalone.terminate();
    ensemble.write_configuration(0);
    start(&mut ensemble, &[1, 2]);
    ensemble.spawn(0);
    wait_for_log(&ensemble, 0, &["Its data is unchanged"]);
    stop(&mut ensemble, &[0, 1, 2]);
    for index in [1, 2] {
        ensemble.remove_data(index);
    }
    start(&mut ensemble, &[0, 1]);
    ensemble.start(2);
    assert_present(&ensemble, &writer.acknowledged);
}

/// Members 1 and 2 start empty; member 3 returns with its old data and a later epoch.
fn rejoin_with_old_data(name: &str, subject: Subject) {
    let mut ensemble = three_members(name, subject);
    for prefix in ["first", "second"] {
        start(&mut ensemble, &[0, 1, 2]);
        SequentialWriter::open(&ensemble, 2, prefix).write(5);
        stop(&mut ensemble, &[0, 1, 2]);
    }
    for index in [0, 1] {
        ensemble.remove_data(index);
    }
    start(&mut ensemble, &[0, 1]);
    let mut writer = SequentialWriter::open(&ensemble, 0, "anew");
    writer.write(20);
    ensemble.spawn(2);
    wait_for_log(&ensemble, 2, &["Its data is unchanged", "is less than accepted epoch"]);
    writer.write(20);
    if subject == server_under_test() {
        // Java's member would be elected now, and the others would lose their data.
        let leader = ensemble.wait_for_leader_among(&[0, 1]);
        stop(&mut ensemble, &[leader]);
        ensemble.start(leader);
        let mut writer = writer.reconnect(&ensemble, leader);
        writer.write(5);
        stop(&mut ensemble, &[2]);
        assert_present(&ensemble, &writer.acknowledged);
    }
}

cases!(
    a_member_of_an_earlier_ensemble_cannot_join,
    rejoin_with_old_data,
    [oxkeeper(server_under_test()), java39(Subject::Java39),]
);

/// Member 2 lacks writes that members 1 and 3 have acknowledged, and member 3 has lost its files.
#[test]
fn a_wiped_member_does_not_help_to_elect_a_stale_leader() {
    let mut ensemble = three_members("an emptied member", server_under_test());
    start(&mut ensemble, &[0, 1, 2]);
    let mut writer = SequentialWriter::open(&ensemble, 0, "all");
    writer.write(5);
    stop(&mut ensemble, &[1]);
    writer.write(5);
    stop(&mut ensemble, &[0, 2]);
    ensemble.remove_data(2);
    for index in [1, 2] {
        ensemble.spawn(index);
    }
    wait_for_log(&ensemble, 2, &["this server's vote does not count yet"]);
    assert_eq!([1, 2].map(|index| ensemble.mode(index)), [None, None]);
    start(&mut ensemble, &[0]);
    for index in [1, 2] {
        ensemble.wait_until_serving(index);
    }
    assert_present(&ensemble, &writer.acknowledged);
    ensemble.assert_same_tree_on_all();
}

/// Removes only the transaction logs and snapshots of a member.
fn remove_history(ensemble: &Ensemble, index: usize) {
    let directory = ensemble.members[index].server.data_directory().join("version-2");
    let mut removed = 0;
    for entry in fs::read_dir(directory).expect("a directory").flatten() {
        if ["log.", "snapshot."]
            .iter()
            .any(|prefix| entry.file_name().to_string_lossy().starts_with(prefix))
        {
            fs::remove_file(entry.path()).expect("removable");
            removed += 1;
        }
    }
    assert!(removed > 1, "it has a log and a snapshot");
}

/// Simulates a cleanup script that deletes old files; then restarts the members one by one.
fn remove_files_and_restart(name: &str, subject: Subject) {
    let mut ensemble = three_members(name, subject);
    ensemble.start_with_leader(2);
    let mut writer = SequentialWriter::open(&ensemble, 0, "before");
    writer.write(20);
    ensemble.assert_same_tree_on_all();
    for index in 0..3 {
        remove_history(&ensemble, index);
    }
    for index in 0..3 {
        stop(&mut ensemble, &[index]);
        ensemble.start(index);
        ensemble.wait_for_leader();
    }
    assert_present(&ensemble, &writer.acknowledged);
}

cases!(
    files_removed_from_running_members_are_written_again,
    remove_files_and_restart,
    [oxkeeper(server_under_test()), java39(Subject::Java39),]
);

/// A member has lost its logs but not its epoch files, and another one has missed the last epoch.
#[test]
fn a_member_that_lost_its_logs_wins_no_election() {
    let mut ensemble = three_members("a lost disk", server_under_test());
    start(&mut ensemble, &[0, 1, 2]);
    let mut writer = SequentialWriter::open(&ensemble, 0, "all");
    writer.write(10);
    stop(&mut ensemble, &[0, 1, 2]);
    start(&mut ensemble, &[0, 2]);
    let mut writer = writer.reconnect(&ensemble, 0);
    writer.write(10);
    stop(&mut ensemble, &[0, 2]);
    remove_history(&ensemble, 2);
    for index in [1, 2] {
        ensemble.spawn(index);
    }
    wait_for_log(&ensemble, 2, &["but had reached"]);
    start(&mut ensemble, &[0]);
    for index in [1, 2] {
        ensemble.wait_until_serving(index);
    }
    assert_present(&ensemble, &writer.acknowledged);
    ensemble.assert_same_tree_on_all();
}

/// Cuts the record that contains `text` out of a member's only log, and returns that log.
fn remove_record(ensemble: &Ensemble, index: usize, text: &str) -> PathBuf {
    let directory = ensemble.members[index].server.data_directory().join("version-2");
    let mut files = fs::read_dir(directory).expect("a directory").flatten();
    let log = files.find(|it| it.file_name().to_string_lossy().starts_with("log."));
    let log = log.expect("a log").path();
    let mut bytes = fs::read(&log).expect("readable");
    let mut record = 16..16;
    while !String::from_utf8_lossy(&bytes[record.clone()]).contains(text) {
        let length = u32::from_be_bytes(bytes[record.end + 8..][..4].try_into().expect("four"));
        record = record.end..record.end + 13 + length as usize;
    }
    bytes.drain(record);
    fs::write(&log, bytes).expect("writable");
    log
}

/// Returns a stopped ensemble whose logged digests are wrong from the first znode with this prefix.
fn with_wrong_digests(name: &str, prefix: &'static str) -> (Ensemble, Vec<String>) {
    let mut ensemble = three_members(name, Subject::Oxkeeper);
    start(&mut ensemble, &[0, 1]);
    let mut writer = SequentialWriter::open(&ensemble, 0, prefix);
    writer.write(10);
    stop(&mut ensemble, &[0, 1]);

    for index in [0, 1] {
        let mut is_wrong = false;
        rewrite_log(&ensemble, index, |payload| {
            is_wrong |= String::from_utf8_lossy(payload).contains(prefix);
            *payload.last_mut().expect("a digest") ^= u8::from(is_wrong);
        });
    }
    (ensemble, writer.acknowledged)
}

/// Changes each transaction in a member's only log, and corrects the checksums.
fn rewrite_log(ensemble: &Ensemble, index: usize, mut change: impl FnMut(&mut [u8])) {
    let directory = ensemble.members[index].server.data_directory().join("version-2");
    let mut files = fs::read_dir(directory).expect("a directory").flatten();
    let log = files.find(|it| it.file_name().to_string_lossy().starts_with("log."));
    let log = log.expect("a log").path();
    let bytes = fs::read(&log).expect("readable");

    let mut changed = FILE_HEADER.to_vec();
    for record in decode_log(&bytes).0 {
        let mut payload = record.payload.to_vec();
        change(&mut payload);
        write_record(&mut changed, &payload);
    }
    fs::write(log, changed).expect("writable");
}

#[test]
fn digests_in_another_charset_do_not_prevent_an_election() {
    let (mut ensemble, paths) = with_wrong_digests("another charset", "Zürich");
    // ZooKeeper writes no epoch record, which here would prove that these digests are wrong.
    for member in &ensemble.members[..2] {
        let record = member.server.data_directory().join("version-2/oxkeeper.epochs");
        fs::remove_file(record).expect("a record");
    }

    ensemble.start_all();
    assert_present(&ensemble, &paths);
    assert_eq!(ensemble.members[0].server.log().matches("Digests ").count(), 1);
}

/// The lost log ends an epoch and changes few znodes, so its digests look like another charset.
fn lose_log_with_non_ascii_paths(name: &str, force_sync: &str) {
    let plan = Plan::new(&[Subject::Oxkeeper; 3], &[]).line("forceSync", force_sync);
    let mut ensemble = Ensemble::new(name, &plan);
    ensemble.start_with_leader(1);
    let mut writer = SequentialWriter::open(&ensemble, 0, "José");
    writer.write(12);
    let path = writer.acknowledged[0].clone();
    ensemble.assert_same_tree_on_all();

    // A restart begins a log.
    stop(&mut ensemble, &[2]);
    let earlier_logs = logs(&ensemble, 2);
    ensemble.start(2);
    writer.client.call_ok(&request::set_data(&path, Some(b"new"), -1));
    ensemble.assert_same_tree_on_all();
    let later_logs = logs(&ensemble, 2);
    stop(&mut ensemble, &[2, 0, 1]);

    ensemble.start_with_leader(1);
    SequentialWriter::open(&ensemble, 0, "next-epoch").write(1);
    ensemble.assert_same_tree_on_all();
    stop(&mut ensemble, &[2, 0, 1]);
    for lost in later_logs.difference(&earlier_logs) {
        fs::remove_file(lost).expect("ours");
    }

    // The second start must find the evidence, too.
    for _ in 0..2 {
        fs::write(ensemble.members[2].server.log_path(), "").expect("ours");
        ensemble.spawn(2);
        wait_for_log(&ensemble, 2, &["Digest mismatch after recovery: this server will not"]);
        stop(&mut ensemble, &[2]);
    }

    start(&mut ensemble, &[2, 0, 1]);
    ensemble.assert_same_tree_on_all();
    for index in 0..3 {
        let mut reader = SequentialWriter::open(&ensemble, index, "reader");
        assert_eq!(reader.client.get_data(&path), b"new", "server {}", index + 1);
    }

    reload::reload(&ensemble.members[2].server);
    let health = |index| four_letter(ensemble.address(index), b"hlth").expect("a response");
    let directory = ensemble.members[2].server.data_directory().join("version-2");
    let newest_log = fs::read_dir(directory)
        .expect("a directory")
        .flatten()
        .map(|file| file.file_name().to_string_lossy().into_owned())
        .filter(|name| name.starts_with("oxkeeper.aside.log."))
        .max();
    assert!(health(2).contains(&newest_log.expect("an old log")), "{}", health(2));
    assert_eq!(
        [0, 1, 2].map(|index| health(index).contains("data-replaced")),
        [false, false, true]
    );
}

cases!(
    a_lost_log_is_detected_despite_non_ascii_paths,
    lose_log_with_non_ascii_paths,
    [with_fsync("yes"), without_fsync("no"),]
);

fn logs(ensemble: &Ensemble, index: usize) -> BTreeSet<PathBuf> {
    let directory = ensemble.members[index].server.data_directory().join("version-2");
    let files = fs::read_dir(directory).expect("a directory").flatten();
    let logs = files.filter(|file| file.file_name().to_string_lossy().starts_with("log."));
    logs.map(|file| file.path()).collect()
}

#[test]
fn initialize_overrides_a_digest_mismatch() {
    let (mut ensemble, paths) = with_wrong_digests("wrong digests", "Bern");
    for index in [0, 1] {
        ensemble.spawn(index);
        wait_for_log(&ensemble, index, &["Digest mismatch after recovery: this server will not"]);
        stop(&mut ensemble, &[index]);
        let marker = ensemble.members[index].server.data_directory().join("initialize");
        fs::write(marker, "").expect("ours");
    }

    ensemble.start_all();
    assert_present(&ensemble, &paths);
}

/// A snapshot without such ephemerals would hide the mismatch from the second start.
#[test]
fn orphaned_ephemerals_do_not_hide_a_digest_mismatch() {
    let mut ensemble = three_members("orphans", Subject::Oxkeeper);
    start(&mut ensemble, &[0, 1]);
    let mut writer = SequentialWriter::open(&ensemble, 0, "node");
    writer.client.call_ok(&request::create_flags("/orphan", 1));
    stop(&mut ensemble, &[0, 1]);

    // Another session id in the header changes both the owner and the digest.
    rewrite_log(&ensemble, 0, |payload| {
        let is_create = String::from_utf8_lossy(payload).contains("/orphan");
        payload[7] ^= u8::from(is_create);
    });

    for _ in 0..2 {
        let server = &ensemble.members[0].server;
        fs::write(server.log_path(), "").expect("ours");
        ensemble.spawn(0);
        wait_for_log(&ensemble, 0, &["Digest mismatch after recovery: this server will not"]);
        ensemble.kill(0);
    }
}

/// Follows "Gap in the log" in the upgrade notes. The member without a gap lacks acknowledged writes.
#[test]
fn the_runbook_recovers_two_members_with_a_log_gap() {
    let mut ensemble = three_members("gaps in two logs", server_under_test());
    ensemble.start_with_leader(1);
    let mut writer = SequentialWriter::open(&ensemble, 0, "kept");
    writer.write(5);
    stop(&mut ensemble, &[2]);
    writer.write(5);
    SequentialWriter::open(&ensemble, 0, "dropped").write(2);
    stop(&mut ensemble, &[0, 1]);
    for index in [0, 1] {
        let log = remove_record(&ensemble, index, "dropped");
        let server = &mut ensemble.members[index].server;
        server.spawn();
        assert_eq!(server.wait_for_exit().code(), Some(1));
        let text = server.log();
        assert!(text.contains("Gap in the log"), "{text}");
        let offset = text.rsplit(" at offset ").next().and_then(|rest| rest.split(':').next());
        let offset = offset.expect("an offset").parse().expect("a number");
        fs::File::options().write(true).open(log).and_then(|it| it.set_len(offset)).expect("ours");
    }
    for index in [2, 0, 1] {
        ensemble.spawn(index);
    }
    for index in [0, 1] {
        wait_for_log(&ensemble, index, &["but had reached"]);
    }
    stop(&mut ensemble, &[0]);
    fs::write(ensemble.members[0].server.data_directory().join("initialize"), "").expect("ours");
    ensemble.start(0);
    wait_for_log(&ensemble, 1, &["Its data is unchanged"]);
    stop(&mut ensemble, &[1]);
    ensemble.remove_data(1);
    ensemble.start_all();
    assert_present(&ensemble, &writer.acknowledged);
    ensemble.assert_same_tree_on_all();
}

/// Extends `zoo.cfg` from three servers to five, machine by machine: the third one first, together
/// with the new ones.
#[test]
fn adding_members_by_rolling_restart_causes_no_split_brain() {
    let mut ensemble =
        Ensemble::new("three become five", &Plan::new(&[server_under_test(); 5], &[]));
    for member in &ensemble.members[..3] {
        let file = member.server.configuration();
        let text = fs::read_to_string(&file).expect("zoo.cfg");
        let is_old = |line: &&str| !line.starts_with("server.4") && !line.starts_with("server.5");
        fs::write(
            &file,
            text.lines().filter(is_old).map(|line| format!("{line}\n")).collect::<String>(),
        )
        .expect("writable");
    }
    start(&mut ensemble, &[0, 1]);
    ensemble.start(2);
    let mut writer = SequentialWriter::open(&ensemble, 0, "three");
    writer.write(10);
    stop(&mut ensemble, &[2]);
    ensemble.write_configuration(2);
    start(&mut ensemble, &[2, 3, 4]);
    // There is exactly one leader.
    ensemble.wait_for_leader();
    let mut other = SequentialWriter::open(&ensemble, 4, "five");
    other.write(10);
    writer.write(10);
    assert_present(&ensemble, &other.acknowledged);
    assert_present(&ensemble, &writer.acknowledged);
    ensemble.assert_same_tree_on_all();
}
