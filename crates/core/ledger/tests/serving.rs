//! Synchronising a learner from the leader's log or from a snapshot, in bounded memory. The
//! allocator counts for the whole process, so the tests run one at a time.

use bytes::BytesMut;
use oxkeeper_ledger::{
    Ledger, LedgerOptions, MAX_LOG_BYTES, ReplayTarget, SharedTree, SnapshotReceiver,
    SnapshotStream, StepOutcome, SyncError, SyncOutcome, SyncResources, open, replay_to,
    sync_learner, write_tree_snapshot,
};
use oxkeeper_proto::records::{CreateTxn, DeleteTxn, TxnHeader};
use oxkeeper_proto::txn::{LoggedTxn, Txn, encode};
use oxkeeper_proto::{Mark, Milestone, OpCode, Zxid};
use oxkeeper_store::disk::sim::SimDisk;
use oxkeeper_store::names::Compression;
use oxkeeper_store::snapshot::{SnapshotDigest, SnapshotEnd};
use oxkeeper_store::{Directories, Disk, DiskRef, LogOptions, OpenOptions, Store};
use oxkeeper_tree::{NoopSink, Tree, TreeOptions};
use oxkeeper_zab::packet::{decode_milestones, encode_milestones};
use oxkeeper_zab::{DiskStep, Packet, SyncJob, SyncPlan};
use peak_alloc::PeakAlloc;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};

#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;

static SERIAL: Mutex<()> = Mutex::new(());

const DIRECTORY: &str = "/data/version-2";

fn at(counter: u32) -> Zxid {
    Zxid::new(1, counter)
}

/// The creation of session 1, with data behind it that nobody reads.
fn txn(zxid: Zxid, more: usize) -> Vec<u8> {
    let parts = [
        &1i64.to_be_bytes()[..],
        &[0; 4],
        &zxid.0.to_be_bytes(),
        &[0; 8],
        &(-10i32).to_be_bytes(),
        &[0, 0, 16, 0],
    ];
    [parts.concat(), vec![7; more]].concat()
}

/// A learner whose history ends with `peer_last`, and lacks what a file has through `last`.
fn job(peer_last: Zxid, last: Zxid) -> SyncJob {
    SyncJob {
        digests_decide: false,
        is_tree_committed: true,
        reader: None,
        peer_last,
        is_oxkeeper: true,
        peer_mark: Mark::UNKNOWN,
        epoch_starts: None,
        must_snap: false,
        wants_diff: false,
        files_through: last,
        cached: Vec::new(),
        through: last,
    }
}

/// A leader's files: a snapshot of nothing, and a log of so many transactions behind it.
struct Leader {
    disk: SimDisk,
    store: Arc<Mutex<Store>>,
    last: Zxid,
}

impl Leader {
    fn new(count: u32, bytes: usize) -> Self {
        Self::with_snapshot_at(0, count, bytes)
    }

    /// With a snapshot of the history up to `base`.
    fn with_snapshot_at(base: u32, count: u32, bytes: usize) -> Self {
        let disk = SimDisk::new();
        let shared: DiskRef = Arc::new(disk.clone());
        let load = |reader: &mut _| oxkeeper_tree::snapshot::load(reader, TreeOptions::default());
        let open = || {
            Store::open(&shared, &Directories::single("/data"), &OpenOptions::default(), load)
                .expect("opens")
                .store
        };
        take(&mut open(), if base == 0 { Zxid::ZERO } else { at(base) });
        let store = open();
        let mut log = store
            .txn_log(LogOptions { pre_alloc_bytes: 4096, ..LogOptions::default() })
            .expect("lists");
        for counter in base + 1..=count {
            log.append(&[txn(at(counter), bytes)]).expect("there is room");
        }
        log.sync().expect("syncs");
        Self { disk, store: Arc::new(Mutex::new(store)), last: at(count) }
    }

    fn store(&self) -> MutexGuard<'_, Store> {
        self.store.lock().unwrap()
    }

    /// Serves a learner whose history ends here; how, how many bytes that took, and how often a new
    /// snapshot was taken.
    fn serve(
        &self,
        peer_last: Zxid,
        snapshot_size_factor: Option<f64>,
    ) -> (Result<SyncOutcome, SyncError>, usize, usize) {
        let job = job(peer_last, self.last);
        let (mut sent, mut snapshot_count) = (0, 0);
        let mut take = |through| {
            snapshot_count += 1;
            assert_eq!(through, self.last);
            let mut tree = Tree::new(TreeOptions::default());
            tree.set_last_zxid(self.last.next());
            Ok(SnapshotStream::buffered(&mut tree))
        };
        let resources = SyncResources {
            snapshot_size_factor,
            postponed_snapshot_bytes: None,
            waits_for_log: false,
            take: Some(&mut take),
            snapshot_refusal: None,
        };
        let served = sync_learner(&self.store, &job, resources, &mut |piece| {
            sent += piece.len();
            Ok(())
        });
        (served, sent, snapshot_count)
    }
}

/// Writes a snapshot of an empty tree as that of this zxid.
fn take(store: &mut Store, zxid: Zxid) {
    let writer = store.snapshot_writer(zxid, Compression::None).expect("there is room");
    let file =
        write_tree_snapshot(&mut Tree::new(TreeOptions::default()), writer, SnapshotEnd::default())
            .expect("there is room");
    store.mark_verified(&file);
}

fn snap(leader: &Leader) -> SyncOutcome {
    SyncOutcome { plan: SyncPlan::Snap, last: leader.last.next() }
}

#[test]
fn a_learner_too_far_behind_gets_a_new_snapshot() {
    let _serial = SERIAL.lock();
    let count = 900;
    let leader = Leader::new(count, 20_000);
    assert!(u64::from(count) * 20_000 > MAX_LOG_BYTES);
    let (served, sent, snapshot_count) = leader.serve(at(3), None);
    assert_eq!((served.unwrap(), snapshot_count), (snap(&leader), 1));
    assert!(sent < 10_000, "{sent} bytes for an empty tree");
    let before = leader.disk.counts();
    assert_eq!(leader.serve(Zxid::ZERO, None).0.unwrap(), snap(&leader));
    assert_eq!(leader.disk.counts().writes, before.writes, "no file is written for it");
    // A short way stays the shorter one, and is found without a look at the whole log.
    let read_before = leader.disk.counts().read_bytes;
    let (served, sent, snapshot_count) = leader.serve(at(count - 10), None);
    let read = leader.disk.counts().read_bytes - read_before;
    assert!(read < 12 << 20, "{read} bytes were read for ten transactions");
    assert_eq!(
        (served.unwrap(), snapshot_count),
        (SyncOutcome { plan: SyncPlan::Diff { after: at(count - 10) }, last: leader.last }, 0)
    );
    assert!((200_000..220_000).contains(&sent), "{sent} bytes for ten transactions");
}

#[test]
fn a_learner_with_clients_from_before_a_reload_gets_a_long_diff() {
    let _serial = SERIAL.lock();
    let leader = Leader::new(900, 20_000);
    let diff = SyncPlan::Diff { after: at(3) };
    for (snapshot_size_factor, expected) in
        [(None, diff), (Some(0.33), diff), (Some(-1.0), SyncPlan::Snap)]
    {
        let job = SyncJob { wants_diff: true, ..job(at(3), leader.last) };
        let resources = SyncResources { snapshot_size_factor, ..SyncResources::default() };
        let served = sync_learner(&leader.store, &job, resources, &mut |_| Ok(()));
        assert_eq!(served.unwrap().plan, expected, "snapshotSizeFactor {snapshot_size_factor:?}");
    }
}

#[test]
fn a_diff_may_be_as_long_as_a_postponed_snapshot() {
    let _serial = SERIAL.lock();
    let leader = Leader::new(900, 20_000);
    let diff = SyncPlan::Diff { after: at(3) };
    for (snapshot_size_factor, snapshot_bytes, expected) in [
        (None, 19_000_000, diff),
        (None, 17_000_000, SyncPlan::Snap),
        (Some(0.33), 57_000_000, diff),
        (Some(0.33), 51_000_000, SyncPlan::Snap),
    ] {
        let resources = SyncResources {
            snapshot_size_factor,
            postponed_snapshot_bytes: Some(snapshot_bytes),
            ..SyncResources::default()
        };
        let job = job(at(3), leader.last);
        let served = sync_learner(&leader.store, &job, resources, &mut |_| Ok(()));
        assert_eq!(served.unwrap().plan, expected, "{snapshot_size_factor:?} of {snapshot_bytes}");
    }
}

#[test]
fn the_end_of_a_long_log_that_startup_has_not_read_is_compared_and_sent() {
    let _serial = SERIAL.lock();
    let Leader { disk, store, .. } = Leader::new(2000, 20_000);
    let last = at(2001);
    let mut log = store.lock().unwrap().txn_log(LogOptions::default()).unwrap();
    log.append(&[txn(last, 0)]).unwrap();
    log.close().unwrap();
    take(&mut store.lock().unwrap(), last);
    drop(store);

    let disk: DiskRef = Arc::new(disk);
    let directories = Directories::single("/data");
    let opened = open(&disk, &directories, &OpenOptions::default(), TreeOptions::default());
    let store = Mutex::new(opened.unwrap().store);

    let peer_last = at(1990);
    for (peer_mark, expected) in [
        (Mark::of(&txn(peer_last, 0)), SyncPlan::Diff { after: peer_last }),
        (Mark(7), SyncPlan::Snap),
    ] {
        let job = SyncJob { peer_mark, digests_decide: true, ..job(peer_last, last) };
        let served = sync_learner(&store, &job, SyncResources::default(), &mut |_| Ok(()));
        assert_eq!(served.unwrap().plan, expected);
    }
}

#[test]
fn replay_stops_only_at_a_transaction_that_is_in_the_files() {
    let _serial = SERIAL.lock();
    let Leader { disk, store, .. } = Leader::with_snapshot_at(3, 6, 0);
    drop(store);
    let disk: DiskRef = Arc::new(disk);
    let of = |counter| Milestone::of(at(counter), &txn(at(counter), 0));
    // The stop, whether a tail may follow, where the tree ends, and the length of the tail.
    for (stop, may_have_tail, end, tail) in [
        (of(4), true, 4, Some(2)),
        (of(3), true, 3, Some(3)),
        (of(6), true, 6, Some(0)),
        (of(6), false, 6, Some(0)),
        (of(4), false, 6, None),
        (of(2), true, 6, None),
        (of(7), true, 6, None),
        (Milestone { mark: of(5).mark, ..of(4) }, true, 6, None),
    ] {
        let (directories, options) = (Directories::single("/data"), OpenOptions::default());
        let opened = open(&disk, &directories, &options, TreeOptions::default()).expect("opens");
        let mut tree = opened.snapshot.expect("was taken").state;
        tree.set_last_zxid(at(3));
        let stop = Some(ReplayTarget { at: stop, may_have_tail });
        let reached = replay_to(&mut tree, &opened.store, &opened.log, stop, |_, _| {}, |_| {});
        let found = reached.unwrap().tail.map(|tail| tail.len());
        assert_eq!((tree.last_zxid(), found), (at(end), tail), "{stop:?}");
    }
}

#[test]
fn a_learner_gets_a_snapshot_if_its_last_transaction_hash_cannot_be_verified() {
    let _serial = SERIAL.lock();
    let leader = Leader::with_snapshot_at(3, 5, 10);
    for (peer_mark, digests_decide, expected) in [
        (Mark::UNKNOWN, false, SyncPlan::Diff { after: at(3) }),
        (Mark(7), false, SyncPlan::Snap),
        (Mark(7), true, SyncPlan::Diff { after: at(3) }),
    ] {
        let job = SyncJob { peer_mark, digests_decide, ..job(at(3), leader.last) };
        let resources = SyncResources {
            snapshot_size_factor: None,
            postponed_snapshot_bytes: None,
            waits_for_log: false,
            take: None,
            snapshot_refusal: None,
        };
        let served = sync_learner(&leader.store, &job, resources, &mut |_| Ok(()));
        assert_eq!(
            served.unwrap(),
            SyncOutcome { plan: expected, last: leader.last },
            "{peer_mark:?}"
        );
    }
}

#[test]
fn a_learner_at_a_snapshot_before_the_one_that_the_log_continues_gets_no_diff() {
    let _serial = SERIAL.lock();
    let leader = Leader::with_snapshot_at(7, 7, 0);
    let (received, first) = (Zxid::new(2, 0), Zxid::new(2, 1));
    let mut log = leader.store().txn_log(LogOptions::default()).unwrap();
    log.append(&[txn(first, 0)]).unwrap();
    log.sync().unwrap();
    let plan = |peer_last, digests_decide| {
        let job = SyncJob { digests_decide, ..job(peer_last, first) };
        sync_learner(&leader.store, &job, SyncResources::default(), &mut |_| Ok(())).unwrap().plan
    };
    assert_eq!(plan(at(7), true), SyncPlan::Diff { after: at(7) });

    take(&mut leader.store(), received);
    assert_eq!(plan(at(7), true), SyncPlan::Snap);
    assert_eq!(plan(at(7), false), SyncPlan::Snap);
    assert_eq!(plan(received, true), SyncPlan::Diff { after: received });
}

#[test]
fn a_voter_that_lacks_nothing_gets_no_snapshot_although_the_log_must_not_be_sent() {
    let _serial = SERIAL.lock();
    let leader = Leader::with_snapshot_at(3, 3, 0);
    let job = SyncJob { peer_mark: Mark(7), digests_decide: true, ..job(at(3), at(3)) };
    let resources = SyncResources { snapshot_size_factor: Some(-1.0), ..SyncResources::default() };
    let served = sync_learner(&leader.store, &job, resources, &mut |_| Ok(()));
    assert_eq!(served.unwrap().plan, SyncPlan::Diff { after: at(3) });
}

#[test]
fn a_long_diff_is_sent_in_bounded_memory() {
    let _serial = SERIAL.lock();
    let leader = Leader::new(900, 20_000);
    let before = MEMORY.current_usage();
    MEMORY.reset_peak_usage();
    let (served, sent, _) = leader.serve(at(3), Some(1e9));
    let peak_bytes = MEMORY.peak_usage().saturating_sub(before);
    assert_eq!(served.unwrap().plan, SyncPlan::Diff { after: at(3) });
    assert!(sent > 897 * 20_000 && peak_bytes < 2 << 20, "{peak_bytes} bytes were held of {sent}");
}

#[test]
fn a_learner_is_synchronised_despite_missing_or_corrupt_leader_files() {
    let _serial = SERIAL.lock();
    let names = |leader: &Leader| {
        let disk: DiskRef = Arc::new(leader.disk.clone());
        let entries = disk.list(Path::new(DIRECTORY)).unwrap();
        entries
            .into_iter()
            .map(|entry| entry.name)
            .filter(|name| !name.starts_with("oxkeeper."))
            .collect::<Vec<_>>()
    };
    type Fault = fn(&Leader, &[String]);
    let cases: [(&str, Fault); 3] = [
        ("one byte of the log has changed", |leader, _| {
            leader
                .disk
                .corrupt_byte(&Path::new(DIRECTORY).join("log.100000001"), 900, |byte| byte ^ 1)
        }),
        ("all is removed", |leader, names| {
            let disk: DiskRef = Arc::new(leader.disk.clone());
            for name in names {
                disk.remove(&Path::new(DIRECTORY).join(name)).unwrap();
            }
        }),
        ("the log is removed, and a snapshot of another history is there", |leader, names| {
            let disk: DiskRef = Arc::new(leader.disk.clone());
            let foreign = disk.read(&Path::new(DIRECTORY).join("snapshot.0")).unwrap();
            leader.disk.put(&Path::new(DIRECTORY).join("snapshot.100000020"), &foreign);
            names
                .iter()
                .filter(|name| name.starts_with("log."))
                .for_each(|name| disk.remove(&Path::new(DIRECTORY).join(name)).unwrap());
        }),
    ];
    for (case, inject_fault) in cases {
        let leader = Leader::new(40, 100);
        inject_fault(&leader, &names(&leader));
        for peer_last in [Zxid::ZERO, at(5)] {
            let (served, ..) = leader.serve(peer_last, None);
            assert_eq!(
                served.unwrap_or_else(|error| panic!("{case}: {error}")),
                snap(&leader),
                "{case}"
            );
        }
    }
    // A snapshot that this process does not know is no fallback for the tree.
    let leader = Leader::new(40, 100);
    leader.disk.put(
        &Path::new(DIRECTORY).join("snapshot.100000020"),
        b"ZKSN, and of somebody else\0\0\0\x01/",
    );
    let (mut sent, mut take) = (0, |_| Err(std::io::Error::other("the tree lags")));
    let resources = SyncResources { take: Some(&mut take), ..SyncResources::default() };
    let job = SyncJob { must_snap: true, ..job(Zxid::ZERO, leader.last) };
    let served = sync_learner(&leader.store, &job, resources, &mut |piece| {
        sent += piece.len();
        Ok(())
    });
    assert_eq!(served.unwrap(), SyncOutcome { plan: SyncPlan::Snap, last: leader.last });
    assert!(sent > 40 * 100, "the log behind the leader's own snapshot");
}

#[test]
fn a_tree_that_may_hold_uncommitted_transactions_is_not_streamed() {
    let leader = Leader::new(40, 100);
    let mut take = |_| panic!("the learner could not truncate this snapshot");
    let resources = SyncResources { take: Some(&mut take), ..SyncResources::default() };
    let job = SyncJob { must_snap: true, is_tree_committed: false, ..job(Zxid::ZERO, leader.last) };
    let served = sync_learner(&leader.store, &job, resources, &mut |_| Ok(()));
    assert_eq!(served.unwrap(), SyncOutcome { plan: SyncPlan::Snap, last: leader.last });
}

/// A leader that is not established may need this learner for its quorum.
#[test]
fn a_tree_that_may_hold_uncommitted_transactions_is_streamed_if_no_snapshot_file_is_left() {
    let _serial = SERIAL.lock();
    let leader = Leader::new(40, 100);
    let disk: DiskRef = Arc::new(leader.disk.clone());
    disk.remove(&Path::new(DIRECTORY).join("snapshot.0")).unwrap();

    let mut take = |_| {
        let mut tree = Tree::new(TreeOptions::default());
        tree.set_last_zxid(leader.last);
        Ok(SnapshotStream::buffered(&mut tree))
    };
    let resources = SyncResources { take: Some(&mut take), ..SyncResources::default() };
    let job = SyncJob { must_snap: true, is_tree_committed: false, ..job(Zxid::ZERO, leader.last) };
    let served = sync_learner(&leader.store, &job, resources, &mut |_| Ok(()));
    assert_eq!(served.unwrap(), SyncOutcome { plan: SyncPlan::Snap, last: leader.last });
}

#[test]
fn a_snapshot_names_the_start_of_an_epoch_that_began_after_the_job() {
    let _serial = SERIAL.lock();
    let leader = Leader::new(40, 100);
    let origin = Milestone::default();
    let first = Milestone::of(at(1), &txn(at(1), 100));

    // The second job was made when the first transaction was proposed, but not committed.
    for (listed, snapshot, expected) in [
        (&[origin][..], at(7), &[origin, first][..]),
        (&[origin, first], at(7), &[origin, first]),
        (&[origin], Zxid::ZERO, &[origin]),
        (&[], at(7), &[]),
    ] {
        let mut take = |_| {
            let mut tree = Tree::new(TreeOptions::default());
            tree.set_last_zxid(snapshot);
            Ok(SnapshotStream::buffered(&mut tree))
        };
        let resources = SyncResources { take: Some(&mut take), ..SyncResources::default() };
        let epoch_starts = Some(encode_milestones(listed));
        let job = SyncJob { must_snap: true, epoch_starts, ..job(Zxid::ZERO, Zxid::ZERO) };

        let mut sent = BytesMut::new();
        let served = sync_learner(&leader.store, &job, resources, &mut |piece| {
            sent.extend_from_slice(piece);
            Ok(())
        });
        assert_eq!(served.unwrap().last, snapshot);
        let snap = Packet::decode(&mut sent, 1024).unwrap().unwrap();
        assert_eq!(decode_milestones(snap.data.as_deref()), expected);
    }
}

#[test]
fn a_log_that_is_still_being_written_is_waited_for() {
    let _serial = SERIAL.lock();
    let leader = Leader::new(40, 100);
    let later = leader.last.next();
    for peer_last in [Zxid::ZERO, at(5)] {
        let job = job(peer_last, later);
        let mut take = |_| panic!("a snapshot costs more than patience");
        let resources = SyncResources {
            snapshot_size_factor: None,
            postponed_snapshot_bytes: None,
            waits_for_log: true,
            take: Some(&mut take),
            snapshot_refusal: None,
        };
        let served =
            sync_learner(&leader.store, &job, resources, &mut |_| panic!("nothing is sent"));
        assert!(matches!(served, Err(SyncError::TooEarly(_))), "{served:?}");
    }
}

/// A body that ends as one, with a node whose parent is missing.
#[test]
fn an_invalid_received_snapshot_is_refused_without_stopping_the_server() {
    let _serial = SERIAL.lock();
    let leader = Leader::new(40, 100);
    let options = LedgerOptions { tree: TreeOptions::default(), log: LogOptions::default() };
    let mut ledger = Ledger::new(leader.store.clone(), options).expect("lists");
    let mut receiver = SnapshotReceiver::new(&leader.store(), at(99)).expect("there is room");
    let node = [&4i32.to_be_bytes()[..], b"/a/b", &(-1i32).to_be_bytes(), &[0; 8 + 60]].concat();
    let body = [&[0; 8][..], &node, b"\0\0\0\x01/", b"\0\0\0\x0aBenWasHere"].concat();
    assert_eq!(receiver.feed(&body).expect("it has the form of one"), Some(body.len()));
    let refused = ledger
        .step(DiskStep::InstallSnapshot(at(99)), Some(receiver.finish()), leader.last, &mut || {})
        .expect("nothing is in doubt");
    assert!(matches!(refused, StepOutcome::SnapshotRefused { .. }));
    // What was to follow is passed over, until the core has given it up.
    assert!(ledger.is_ignoring_appends());
    assert!(matches!(
        ledger.step(DiskStep::AnnounceEpoch(7), None, leader.last, &mut || {}),
        Ok(StepOutcome::Unchanged)
    ));
    let given_up = ledger
        .step(DiskStep::AbandonSnapshot, None, leader.last, &mut || {})
        .expect("nothing is in doubt");
    assert!(matches!(given_up, StepOutcome::Replaced(tree) if tree.last_zxid() == leader.last));
    assert!(!ledger.is_ignoring_appends());
    ledger.append(&[txn(leader.last.next(), 0)]).expect("the old history goes on");
    ledger.sync().expect("syncs");
}

/// The creation of a node, with the digest that the tree has after it; and the tree goes on.
fn created(tree: &mut Tree, zxid: Zxid, data: &[u8], paths: Paths) -> Vec<u8> {
    let header = TxnHeader { client_id: 1, cxid: 1, zxid: zxid.0, time: 1, kind: OpCode::CREATE.0 };
    let prefix = if paths == Paths::Ascii { "/n" } else { "/Zürich" };
    let path = format!("{prefix}{}", zxid.counter());
    let txn = Txn::Create(CreateTxn {
        path: Some(path.into()),
        data: Some(data),
        acl: None,
        ephemeral: false,
        parent_c_version: -1,
    });
    tree.apply(
        &LoggedTxn::read(&encode(&header, &txn, None)).expect("a transaction"),
        &mut NoopSink,
    );
    encode(&header, &txn, Some(tree.digest() ^ u64::from(paths == Paths::OtherCharset)))
}

/// The paths of a history, and how its leader has hashed them.
#[derive(Clone, Copy, PartialEq)]
enum Paths {
    Ascii,
    Utf8,
    OtherCharset,
}

/// Snapshots at 0 and 10, a log of 20 nodes; every byte of data is this one.
fn history(data: u8, paths: Paths) -> (SimDisk, u64) {
    let disk = SimDisk::new();
    let shared: DiskRef = Arc::new(disk.clone());
    let open = || {
        oxkeeper_ledger::open(
            &shared,
            &Directories::single("/data"),
            &OpenOptions::default(),
            TreeOptions::default(),
        )
    };
    let mut store = open().expect("opens").store;
    let mut tree = Tree::new(TreeOptions::default());
    let snapshot = |store: &mut Store, tree: &mut Tree, zxid| {
        let digest = SnapshotDigest { zxid, version: 2, digest: tree.digest() };
        let writer = store.snapshot_writer(zxid, Compression::None).expect("there is room");
        let file = write_tree_snapshot(
            tree,
            writer,
            SnapshotEnd { digest: Some(digest), last_zxid: Some(zxid) },
        )
        .expect("there is room");
        store.mark_verified(&file);
    };
    snapshot(&mut store, &mut tree, Zxid::ZERO);
    let mut log = store
        .txn_log(LogOptions { pre_alloc_bytes: 4096, ..LogOptions::default() })
        .expect("lists");
    for counter in 1..=20 {
        log.append(&[created(&mut tree, at(counter), &[data; 10], paths)]).expect("there is room");
        if counter == 10 {
            snapshot(&mut store, &mut tree, at(10));
        }
    }
    log.sync().expect("syncs");
    (disk, tree.digest())
}

#[test]
fn startup_skips_a_snapshot_of_another_history() {
    let _serial = SERIAL.lock();
    for own in [Paths::Ascii, Paths::Utf8] {
        for foreign in [Paths::Ascii, Paths::Utf8] {
            assert_foreign_snapshot_is_skipped(own, foreign);
        }
    }
}

#[test]
fn startup_keeps_a_snapshot_if_the_leader_used_another_charset() {
    let _serial = SERIAL.lock();
    let disk: DiskRef = Arc::new(history(1, Paths::OtherCharset).0);
    let directories = Directories::single("/data");
    let opened = open(&disk, &directories, &OpenOptions::default(), TreeOptions::default());
    assert_eq!(opened.expect("opens").snapshot.expect("the newest").zxid, at(10));
}

fn assert_foreign_snapshot_is_skipped(own: Paths, foreign: Paths) {
    let (own_disk, digest) = history(1, own);
    let (foreign_disk, other) = history(2, foreign);
    assert_ne!(digest, other);
    let path = Path::new(DIRECTORY).join("snapshot.10000000a");
    let foreign = (&foreign_disk as &dyn Disk).read(&path).expect("it is there");
    for (zxid, expected) in [(at(10), digest), (at(15), digest), (at(20), digest)] {
        let disk = own_disk.fork();
        disk.put(&Path::new(DIRECTORY).join(format!("snapshot.{zxid:x}")), &foreign);
        let shared: DiskRef = Arc::new(disk);
        let opened = oxkeeper_ledger::open(
            &shared,
            &Directories::single("/data"),
            &OpenOptions::default(),
            TreeOptions::default(),
        )
        .expect("opens");
        let snapshot = opened.snapshot.expect("an older one");
        let mut tree = snapshot.state;
        oxkeeper_ledger::set_snapshot_zxid(&mut tree, snapshot.zxid, snapshot.digest);
        oxkeeper_ledger::replay(
            &mut tree,
            &opened.log,
            |_, _| {},
            |digest_mismatch| panic!("{digest_mismatch:?}"),
        )
        .expect("reads");
        assert_eq!((tree.digest(), tree.last_zxid()), (expected, at(20)), "as snapshot {zxid}");
    }
}

struct LockedTree(Mutex<Tree>);

impl SharedTree for LockedTree {
    fn with_tree<R>(&self, read: impl FnOnce(&Tree) -> R) -> R {
        read(&self.0.lock().unwrap())
    }

    fn with_tree_mut<R>(&self, change: impl FnOnce(&mut Tree) -> R) -> R {
        change(&mut self.0.lock().unwrap())
    }
}

/// Returns a tree of 1 MB with the znodes `/n1` to `/n100`.
fn locked_tree() -> Arc<LockedTree> {
    let mut tree = Tree::new(TreeOptions::default());
    for counter in 1..=100 {
        created(&mut tree, at(counter), &[counter as u8; 10_000], Paths::Ascii);
    }
    Arc::new(LockedTree(Mutex::new(tree)))
}

fn body(chunks: impl Iterator<Item = std::io::Result<Vec<u8>>>) -> Vec<u8> {
    chunks.flat_map(Result::unwrap).collect()
}

#[test]
fn a_slow_snapshot_stream_blocks_no_other_and_spills_to_disk() {
    let _serial = SERIAL.lock();
    let (leader, tree) = (Leader::new(0, 0), locked_tree());
    let begin = || {
        SnapshotStream::begin(tree.clone(), leader.store.clone(), 100_000, 0, Box::new(|| true))
            .chunks
    };
    let files = || leader.disk.list(Path::new(DIRECTORY)).unwrap();
    let (writes, files_before) = (leader.disk.counts().writes, files());
    let mut slow = begin();
    let mut sent = body(slow.by_ref().take(2));
    let expected = body(begin());
    assert_eq!(leader.disk.counts().writes, writes, "nothing is spilled within the bound");

    delete_all(&tree);
    sent.extend(body(slow.by_ref().take(2)));
    assert!(sent.len() < expected.len() / 2 && !tree.with_tree(Tree::has_view));
    assert_eq!(files(), files_before, "a crash would leave no file behind");
    sent.extend(body(slow));
    assert!(sent == expected);
}

#[test]
fn a_spill_leaves_the_required_space_free() {
    let _serial = SERIAL.lock();
    for (free_bytes, is_sent) in [(50 << 20, false), (150 << 20, true)] {
        let (leader, tree) = (Leader::new(0, 0), locked_tree());
        leader.disk.set_capacity(Some(free_bytes));
        let mut stream = SnapshotStream::begin(
            tree.clone(),
            leader.store.clone(),
            100_000,
            100 << 20,
            Box::new(|| true),
        );
        delete_all(&tree);
        assert_eq!(stream.chunks.all(|chunk| chunk.is_ok()), is_sent);
    }
}

fn delete_all(tree: &Arc<impl SharedTree>) {
    for counter in 1..=100 {
        let header = TxnHeader { zxid: at(100 + counter).0, ..TxnHeader::default() };
        let txn = Txn::Delete(DeleteTxn { path: Some(format!("/n{counter}").into()) });
        let logged = LoggedTxn { header, txn, digest: None };
        tree.with_tree_mut(|tree| tree.apply(&logged, &mut NoopSink));
    }
}

#[test]
fn a_snapshot_stream_spills_to_disk_while_its_learner_is_stalled() {
    let _serial = SERIAL.lock();
    let (leader, tree) = (Leader::new(0, 0), locked_tree());
    let expected = body(tree.with_tree_mut(SnapshotStream::buffered).chunks);
    let changed = std::cell::Cell::new(Some(tree.clone()));
    let stall = Box::new(move || {
        delete_all(&changed.take().expect("the view ends after one wait"));
        false
    });
    assert!(
        body(SnapshotStream::begin(tree, leader.store.clone(), 100_000, 0, stall).chunks)
            == expected
    );
}

#[test]
fn a_snapshot_stream_stops_when_dropped_or_when_the_tree_is_replaced() {
    let _serial = SERIAL.lock();
    let (leader, tree) = (Leader::new(0, 0), locked_tree());
    let begin = || {
        SnapshotStream::begin(tree.clone(), leader.store.clone(), 100_000, 0, Box::new(|| true))
            .chunks
    };
    drop(begin());
    assert!(!tree.with_tree(Tree::has_view));

    let mut old = begin();
    tree.with_tree_mut(|tree| *tree = Tree::new(TreeOptions::default()));
    let mut new = begin();
    assert!(old.next().unwrap().is_err());
    drop(old);
    assert!(new.next().unwrap().is_ok());
}
