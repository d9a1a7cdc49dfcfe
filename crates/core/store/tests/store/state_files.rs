//! Missing, corrupt and unreadable state files, at startup and on a running server.

use crate::common::{self, payload, write_snapshot};
use oxkeeper_proto::{EpochStarts, Milestone, MismatchRange, Standing, Zxid};
use oxkeeper_store::format::epoch_record::EpochRecord;
use oxkeeper_store::names::{self, CLEAN_MARKER, Compression, EPOCH_RECORD, LOG_DIRECTORY};
use oxkeeper_store::recovery::diagnosis::{Diagnosis, ForeignData::CorruptStateFile};
use oxkeeper_store::recovery::evidence::Evidence;
use oxkeeper_store::recovery::read_opaque_body;
use oxkeeper_store::recovery::verdict::MemberVerdict;
use oxkeeper_store::{Directories, OpenOptions, RealDisk, Role, Store, mark_as_new_member};
use std::error::Error;
use std::fs;
use std::path::PathBuf;
use tempfile::TempDir;

type Outcome<T> = Result<T, Box<dyn Error>>;

const LAST: Zxid = Zxid::new(1, 1);

/// The directories of a stopped member in epoch 2, which has committed [`LAST`].
struct Files(TempDir);

impl Files {
    fn new() -> Self {
        let files = Self(tempfile::tempdir().unwrap());
        let (mut store, _) = files.start_member().unwrap();
        write_snapshot(&mut store, Zxid::ZERO, Compression::None, 40).unwrap();
        join(&store, 1);

        let mut log = store.txn_log(common::options()).unwrap();
        log.append(&[payload(LAST.0, b"data")]).unwrap();
        log.sync().unwrap();
        log.close().unwrap();
        join(&store, 2);
        record_last(&store, Some(1)).unwrap();
        files
    }

    fn directories(&self) -> Directories {
        Directories { data: self.0.path().join("data"), log: self.0.path().join("log") }
    }

    fn path(&self, name: &str) -> PathBuf {
        let is_beside_logs = name == CLEAN_MARKER || name.starts_with("log.");
        let directories = self.directories();
        if is_beside_logs { directories.logs() } else { directories.snapshots() }.join(name)
    }

    fn open(&self, is_member: bool) -> Outcome<Store> {
        let role = if is_member { Role::VOTER } else { Role::Standalone };
        let options = OpenOptions { role, ..OpenOptions::default() };
        let disk = RealDisk::shared();
        Ok(Store::open_with_reader(&disk, &self.directories(), &options, read_opaque_body)?.store)
    }

    fn start_member(&self) -> Outcome<(Store, MemberVerdict)> {
        let store = self.open(true)?;
        let epochs = common::start_as(&store, None)?;
        store.data_directories().remember_state_files(true);
        Ok((store, epochs))
    }

    fn start_standalone(&self) -> Outcome<Store> {
        let store = self.open(false)?;
        common::start_alone(&store)?;
        Ok(store)
    }

    fn standing(&self) -> Standing {
        self.start_member().unwrap().1.state().standing()
    }

    fn record(&self) -> EpochRecord {
        EpochRecord::parse(&fs::read(self.path(EPOCH_RECORD)).unwrap()).unwrap()
    }

    fn flip_bit(&self, name: &str) {
        let mut bytes = fs::read(self.path(name)).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        fs::write(self.path(name), bytes).unwrap();
    }

    fn move_away(&self, name: &str) {
        fs::rename(self.path(name), self.0.path().join(name)).unwrap();
    }

    fn move_back(&self, name: &str) {
        let _ = fs::remove_dir(self.path(name));
        fs::rename(self.0.path().join(name), self.path(name)).unwrap();
    }

    /// Unlike a file without permissions, a directory is unreadable for root too.
    fn make_unreadable(&self, name: &str) {
        self.move_away(name);
        fs::create_dir(self.path(name)).unwrap();
    }
}

fn join(store: &Store, epoch: i64) {
    store.epochs().set_accepted(epoch, false).unwrap();
    store.epochs().set_current(epoch).unwrap();
}

fn record_last(store: &Store, server: Option<i64>) -> std::io::Result<()> {
    let committed = Milestone::unmarked(LAST);
    store.epochs().record_committed(server, committed, &EpochStarts::default(), None)
}

#[test]
fn a_member_without_an_epoch_record_keeps_its_vote() {
    let files = Files::new();
    files.move_away(EPOCH_RECORD);

    assert_eq!(files.standing(), Standing::Whole);
}

#[test]
fn a_member_with_a_corrupt_epoch_record_is_new_until_it_has_synchronised() {
    let changes: [fn(&Files); 3] = [
        |files| files.flip_bit(EPOCH_RECORD),
        |files| fs::write(files.path(EPOCH_RECORD), "").unwrap(),
        |files| fs::File::create(files.path(EPOCH_RECORD)).unwrap().set_len(1 << 30).unwrap(),
    ];
    for corrupt in changes {
        let files = Files::new();
        corrupt(&files);

        let (_, epochs) = files.start_member().unwrap();
        assert_eq!(
            (epochs.state().standing(), epochs.record().accepted, epochs.record().current),
            (Standing::New, 2, 1)
        );
        assert_eq!(epochs.diagnosis(), Diagnosis::Foreign(CorruptStateFile(EPOCH_RECORD)));
        assert_eq!(files.standing(), Standing::New, "after a second start");

        files.start_member().unwrap().0.epochs().set_current(2).unwrap();
        assert_eq!(files.standing(), Standing::Whole);
    }
}

#[test]
fn a_promise_does_not_turn_a_corrupt_epoch_record_into_a_full_vote() {
    let files = Files::new();
    files.flip_bit(EPOCH_RECORD);
    files.move_away(&names::log_name(LAST));

    let (store, epochs) = files.start_member().unwrap();
    assert_eq!(epochs.state().standing(), Standing::Gap);
    store.epochs().set_accepted(3, false).unwrap();
    drop(store);

    files.move_back(&names::log_name(LAST));
    assert_eq!(files.standing(), Standing::New);
}

#[test]
fn a_corrupt_logdir_file_costs_the_full_vote_only_without_logs() {
    let files = Files::new();
    files.flip_bit(LOG_DIRECTORY);
    assert_eq!(files.standing(), Standing::Whole);

    files.flip_bit(LOG_DIRECTORY);
    files.move_away(EPOCH_RECORD);
    files.move_away(&names::log_name(LAST));
    for _ in 0..2 {
        assert_eq!(files.standing(), Standing::New);
    }
}

#[test]
fn an_unreadable_file_that_steers_the_vote_stops_a_member_and_stays_unchanged() {
    for name in [EPOCH_RECORD, LOG_DIRECTORY] {
        let files = Files::new();
        files.make_unreadable(name);
        let refusal = files.start_member().err().expect(name).to_string();
        assert!(refusal.contains(name), "{refusal}");

        files.move_back(name);
        assert_eq!(files.standing(), Standing::Whole);
    }
}

#[test]
fn a_file_that_steers_no_vote_stops_no_start() {
    for damage in [Files::flip_bit, Files::make_unreadable] {
        let files = Files::new();
        damage(&files, CLEAN_MARKER);
        assert_eq!(files.standing(), Standing::Whole);

        for name in [EPOCH_RECORD, LOG_DIRECTORY] {
            let files = Files::new();
            damage(&files, name);
            assert_eq!(files.start_standalone().unwrap().log_summary().last.zxid, LAST);
        }
    }
}

#[test]
fn a_failed_read_never_rewrites_the_epoch_record() {
    let files = Files::new();
    let before = files.record();
    files.make_unreadable(EPOCH_RECORD);
    let store = files.start_standalone().unwrap();

    let epochs = store.epochs();
    let outcomes = [
        record_last(&store, None),
        epochs.set_accepted(3, false),
        epochs.set_current(3),
        epochs.record_utf8_epoch(3),
        mark_as_new_member(&RealDisk::shared(), &files.directories().snapshots()),
    ];
    for outcome in outcomes {
        assert!(outcome.unwrap_err().to_string().starts_with("cannot read"));
    }

    files.move_back(EPOCH_RECORD);
    record_last(&store, None).unwrap();
    assert_eq!(files.record(), EpochRecord { is_new: true, ..before });
}

#[test]
fn a_running_member_keeps_the_content_of_a_record_that_becomes_corrupt() {
    let files = Files::new();
    let (store, _) = files.start_member().unwrap();
    files.flip_bit(EPOCH_RECORD);

    store.epochs().set_accepted(3, false).unwrap();
    let record = files.record();
    assert_eq!((record.is_new, record.last_committed), (false, Some(Milestone::unmarked(LAST))));
}

/// Returns the recorded mismatch, and the first zxid at which one may be unrecorded.
fn known_mismatches(files: &Files) -> (Option<MismatchRange>, Option<Zxid>) {
    let store = files.open(true).unwrap();
    (store.evidence().recorded_mismatch(), store.evidence().unrecorded_from())
}

#[test]
fn a_recorded_mismatch_outlasts_restarts_but_not_a_run_of_zookeeper() {
    let files = Files::new();
    let range = MismatchRange { first: LAST, end: None };
    files.start_member().unwrap().0.epochs().record_mismatch(Some(range), false).unwrap();
    files.start_member().unwrap();
    assert_eq!(known_mismatches(&files), (Some(range), Some(LAST.next())));

    fs::write(files.path("acceptedEpoch"), "3").unwrap();
    files.start_member().unwrap();
    let known = known_mismatches(&files);
    assert_eq!(known, (Some(range), Some(LAST.next())), "after an interrupted promise");

    for name in ["acceptedEpoch", "currentEpoch"] {
        fs::write(files.path(name), "4").unwrap();
    }
    let mut log = files.open(true).unwrap().txn_log(common::options()).unwrap();
    log.append(&[payload(Zxid::new(4, 1).0, b"data")]).unwrap();
    log.close().unwrap();
    assert_eq!(known_mismatches(&files), (None, None));
    files.start_member().unwrap();
    assert_eq!(known_mismatches(&files), (None, None), "after a start");
}

#[test]
fn a_stale_last_committed_zxid_excuses_no_mismatch() {
    let files = Files::new();
    let store = files.open(true).unwrap();
    let evidence = Evidence { force_sync: false, ..store.reread_evidence() };
    common::start_on(&store, None, evidence, store.overrides()).unwrap();
    drop(store);

    files.start_member().unwrap();
    assert_eq!(known_mismatches(&files), (None, None));
}

#[test]
fn an_interrupted_promise_lets_no_record_excuse_a_lost_log() {
    let files = Files::new();
    let (store, _) = files.start_member().unwrap();
    store.epochs().record_mismatch(Some(MismatchRange { first: LAST, end: None }), false).unwrap();
    let mut log = store.txn_log(common::options()).unwrap();
    log.append(&[payload(Zxid::new(2, 1).0, b"data")]).unwrap();
    log.close().unwrap();
    drop(store);

    fs::write(files.path("acceptedEpoch"), "3").unwrap();
    files.move_away(&names::log_name(LAST));
    assert_eq!(known_mismatches(&files), (None, None));
    files.start_member().unwrap();
    assert_eq!(known_mismatches(&files), (None, None), "after a start");
}
