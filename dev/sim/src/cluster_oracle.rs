//! Checks the invariants of an ensemble. There is one list of committed transactions, of which
//! every member applies a prefix with the same digests. Each epoch has one leader. Whatever a
//! client has observed stays in the list permanently.

use crate::client::{ClientEvent, NUMBERED_DATA_PREFIX};
use crate::member::{Event, Serving};
use crate::model::Model;
use crate::observations::Observations;
use crate::quorums::is_quorum_of;
use crate::start::Recovery;
use crate::trace::trace;
use bytes::Bytes;
use oxkeeper_proto::lineage::EpochStart;
use oxkeeper_proto::txn::{LoggedTxn, Txn};
use oxkeeper_proto::{OpCode, SessionId, Zxid};
use oxkeeper_zab::{Config, Role, Sid};
use std::collections::{BTreeMap, BTreeSet};

const SESSION_EXPIRED: i32 = -112;
const SESSION_MOVED: i32 = -118;
const EPHEMERAL_ON_LOCAL_SESSION: i32 = -120;

/// What is known about a member.
#[derive(Default)]
struct MemberState {
    /// The log behind the snapshot with which it begins, durable or not.
    log: BTreeMap<Zxid, Bytes>,
    /// The last transaction in that snapshot.
    base: Zxid,
    /// The history that counts again if an installed snapshot is dropped.
    old: Option<(BTreeMap<Zxid, Bytes>, Zxid)>,
    /// The epoch is being committed, so that a crash may leave either history.
    is_adopting: bool,
    /// The end of the log when that began.
    adopted_through: Zxid,
    /// A snapshot of Java's that is about to be the history.
    installing: Option<Zxid>,
    /// The snapshots that Java has taken of a log with its uncommitted tail.
    java_snapshots: BTreeSet<Zxid>,
    /// The last transaction that the disk has reported as durable. It must be there after any crash
    /// (`fsync-is-never-retried`).
    durable: Zxid,
    /// Its files were replaced, and do not count before it has caught up with a leader.
    has_replaced_files: bool,
    /// Its files were replaced at some time, perhaps for a copy of a snapshot that Java has taken
    /// elsewhere.
    had_replaced_files: bool,
    /// What it had before its directory was emptied, since acknowledgements may still be in
    /// transit.
    before_wipe: Option<Box<MemberState>>,
    /// The transactions that a truncation has removed, in case it is refused.
    truncated_txns: BTreeMap<Zxid, Bytes>,
    /// Transactions that truncations have removed and a crash may bring back.
    may_return: BTreeMap<Zxid, Bytes>,
    /// The last transaction in the tree.
    applied: Zxid,
    /// Whether it serves, so that what it applies is committed.
    serves: bool,
    /// Whether it has connected to an observer master since it last began to serve.
    is_joining_observer_master: bool,
}

/// Tracks and checks the state of an ensemble.
pub(crate) struct ClusterOracle {
    members: Vec<MemberState>,
    /// The active configuration at the end of the list.
    config: Config,
    /// The voter of two that the ensemble's oracle lets continue alone.
    oracle_voter: Option<Sid>,
    /// The number of committed configurations.
    pub reconfigurations: usize,
    /// The list of committed transactions.
    committed: BTreeMap<Zxid, Bytes>,
    /// The zxid before the first one.
    origin: Zxid,
    /// The end of the backup with which the ensemble began, if it did.
    pub restore_point: Option<Zxid>,
    /// The counter that no transaction reaches.
    last_counter: u32,
    /// The content of Java's snapshots by their last zxid: a log, and the zxid before it.
    java_snapshot_logs: BTreeMap<Zxid, (BTreeMap<Zxid, Bytes>, Zxid)>,
    /// The digest of the tree at each zxid.
    digests: BTreeMap<Zxid, u64>,
    /// The leader of each epoch.
    leaders: BTreeMap<i64, usize>,
    /// The promises of members, each of which must be unique (`epoch-promised-once`).
    promises: BTreeSet<(usize, i64)>,
    /// Sessions whose end was proposed. A leader refuses such a session, as Java's does, though the
    /// proposal may be lost with its role.
    proposed_closes: BTreeSet<i64>,
    /// The zxid of each committed write by session and cxid, without errors.
    write_zxids: BTreeMap<(i64, i32), Zxid>,
    /// The committed errors by session and cxid.
    errors: BTreeSet<(i64, i32)>,
    /// The zxid of each answered request that was resubmitted to another leader, which gives its
    /// transaction another cxid.
    resubmitted: BTreeMap<(i64, i32), Zxid>,
    /// Transactions of requests that were resubmitted.
    resubmitted_commits: usize,
    /// The last number that each session has written into a znode.
    write_numbers: BTreeMap<i64, u64>,
    /// Counts acknowledged writes, and those that groups and weights have decided.
    pub acknowledged: usize,
    pub hierarchical_writes: usize,
    /// The highest zxid that any client has learned. Answers behind a sync show at least as much.
    pub max_seen_zxid: i64,
    /// Observers share the links of their observer master, so a session that moves among them may
    /// lose its order, as in Java.
    pub has_observer_masters: bool,
    /// Counts roles.
    pub leaders_established: usize,
    pub learners_synced: usize,
}

impl MemberState {
    /// Checks that a start has found everything that was durable.
    fn assert_nothing_lost(&self, member: usize, recovery: &Recovery) {
        if (self.is_adopting && self.old.is_some()) || recovery.is_incomplete {
            return;
        }
        // A history without a transaction ends with 0, or with -1 once `snapshot.0` is lost.
        assert!(
            recovery.last.max(Zxid::ZERO) >= self.durable,
            "member {member}: {} was durable, and its history ends with {}",
            self.durable,
            recovery.last
        );

        let (log, base) =
            self.old.as_ref().map_or((&self.log, self.base), |(log, base)| (log, *base));
        for (zxid, payload) in &recovery.records {
            let is_same = log.get(zxid).is_none_or(|logged| logged == payload);
            assert!(
                is_same || *zxid > self.durable,
                "member {member}: {zxid} is another transaction than was durable"
            );
            let is_known =
                *zxid <= base || log.contains_key(zxid) || self.may_return.contains_key(zxid);
            assert!(is_known, "member {member}: {zxid} was cut off for good, and is back");
        }
    }

    /// Returns whether a member has a transaction, durable or not. What it had before its
    /// directory was emptied counts, since it has no vote until it holds that again.
    fn has(&self, zxid: Zxid, payload: &Bytes) -> bool {
        let has_had = self.before_wipe.as_ref().is_some_and(|before| before.has(zxid, payload));
        has_had || self.base >= zxid || self.log.get(&zxid) == Some(payload)
    }

    fn has_durably(&self, zxid: Zxid, payload: &Bytes) -> bool {
        let (log, base) =
            self.old.as_ref().map_or((&self.log, self.base), |(log, base)| (log, *base));
        let has_had =
            self.before_wipe.as_ref().is_some_and(|before| before.has_durably(zxid, payload));
        has_had || (self.durable >= zxid && (base >= zxid || log.get(&zxid) == Some(payload)))
    }
}

impl ClusterOracle {
    /// Returns the oracle for `members` servers, some of which `config` names. Their history starts
    /// empty at `origin`, and each epoch ends before `last_counter`.
    pub(crate) fn new(
        members: usize,
        config: Config,
        oracle_voter: Option<Sid>,
        origin: Zxid,
        last_counter: u32,
    ) -> Self {
        Self {
            config,
            oracle_voter,
            reconfigurations: 0,
            members: (0..members).map(|_| MemberState::default()).collect(),
            committed: BTreeMap::new(),
            origin,
            restore_point: None,
            last_counter,
            java_snapshot_logs: BTreeMap::new(),
            digests: BTreeMap::new(),
            leaders: BTreeMap::new(),
            promises: BTreeSet::new(),
            proposed_closes: BTreeSet::new(),
            write_zxids: BTreeMap::new(),
            errors: BTreeSet::new(),
            resubmitted: BTreeMap::new(),
            resubmitted_commits: 0,
            write_numbers: BTreeMap::new(),
            acknowledged: 0,
            hierarchical_writes: 0,
            max_seen_zxid: 0,
            has_observer_masters: false,
            leaders_established: 0,
            learners_synced: 0,
        }
    }

    /// Returns whether everything that a member has logged is committed.
    pub(crate) fn has_nothing_outstanding(&self, member: usize) -> bool {
        self.members[member]
            .log
            .last_key_value()
            .is_none_or(|(last, _)| *last <= self.last_committed())
    }

    /// Returns whether a member is the leader of the latest epoch.
    pub(crate) fn is_last_leader(&self, member: usize) -> bool {
        self.leaders.last_key_value().is_some_and(|(_, last)| *last == member)
    }

    /// Returns the zxid of the last committed transaction.
    pub(crate) fn last_committed(&self) -> Zxid {
        self.committed.last_key_value().map_or(self.origin, |(zxid, _)| *zxid)
    }

    /// Returns the last transaction of a session that any member has logged behind `after`.
    pub(crate) fn last_txn_of(&self, session: i64, after: Zxid) -> Option<Zxid> {
        let is_own =
            |payload| LoggedTxn::read(payload).is_ok_and(|it| it.header.client_id == session);
        let logged = self.members.iter().flat_map(|member| member.log.range(after.next()..));
        logged.filter(|(_, payload)| is_own(payload)).map(|(zxid, _)| *zxid).max()
    }

    /// Checks what a member has recovered from its files at a start.
    pub(crate) fn check_start(&mut self, member: usize, recovery: &Recovery) {
        trace!(
            "{member}: starts: snapshot {}, records {:?}",
            recovery.snapshot,
            recovery.records.iter().map(|(z, _)| z.to_string()).collect::<Vec<_>>()
        );

        let last_committed = self.last_committed();
        let state = &mut self.members[member];
        if !state.has_replaced_files {
            state.assert_nothing_lost(member, recovery);
        }

        let records = recovery.records.iter().cloned();
        // It may have been adopted right before the end.
        state.java_snapshots.extend(state.installing.filter(|_| state.is_adopting));
        let is_copy = state.had_replaced_files
            && !state.has_replaced_files
            && self.java_snapshot_logs.contains_key(&recovery.snapshot);
        let is_java_snapshot = is_copy || state.java_snapshots.contains(&recovery.snapshot);
        if is_java_snapshot {
            // The log up to there is unchanged, even if the crash has prevented a requested
            // truncation.
            (state.log, state.base) = self.java_snapshot_logs[&recovery.snapshot].clone();
            state.log.extend(records);
        } else {
            state.base = recovery.snapshot;
            state.log = records.collect();
        }

        state.old = None;
        state.installing = None;
        state.may_return.clear();
        state.is_adopting = false;

        // A start makes durable what it reads, before it reads it.
        state.durable = recovery.last;
        let applied = &recovery.records
            [..recovery.records.len() - recovery.tail.as_ref().map_or(0, Vec::len)];
        state.applied = applied.last().map_or(recovery.snapshot, |(zxid, _)| *zxid);
        state.serves = false;

        // The content of a snapshot was committed, unless Java has taken it.
        assert!(
            is_java_snapshot || state.has_replaced_files || recovery.snapshot <= last_committed,
            "member {member}: a snapshot of {}, which was never committed",
            recovery.snapshot
        );
    }

    /// Notes that Java has run here and has taken a snapshot of the whole log.
    pub(crate) fn note_java_snapshot(&mut self, member: usize, last: Zxid) {
        let state = &mut self.members[member];
        state.java_snapshots.insert(last);
        self.java_snapshot_logs.insert(last, (state.log.clone(), state.base));
    }

    /// Forgets a member's promises above both `epoch` and its log, and returns whether there were
    /// any. Each epoch must still have only one leader.
    pub(crate) fn forget_promises_above(&mut self, member: usize, epoch: i64) -> bool {
        let kept = epoch.max(i64::from(self.members[member].durable.epoch()));
        let before = self.promises.len();
        self.promises.retain(|(of, promised)| *of != member || *promised <= kept);
        self.promises.len() < before
    }

    /// Notes that a member's directory was emptied.
    pub(crate) fn note_wiped(&mut self, member: usize) {
        self.promises.retain(|(of, _)| *of != member);
        let before = std::mem::take(&mut self.members[member]);
        self.members[member] = MemberState {
            durable: Zxid(-1),
            before_wipe: Some(Box::new(before)),
            ..MemberState::default()
        };
    }

    /// Notes that a member's files were replaced.
    pub(crate) fn note_files_replaced(&mut self, member: usize) {
        self.note_wiped(member);
        let state = &mut self.members[member];
        state.has_replaced_files = true;
        state.had_replaced_files = true;
    }

    /// Returns whether the list begins after zxid 0.
    pub(crate) fn has_nonzero_origin(&self) -> bool {
        self.origin != Zxid::ZERO
    }

    pub(crate) fn last_durable(&self, member: usize) -> Zxid {
        self.members[member].durable
    }

    /// Returns the committed transactions up to `last`, and the zxid before them.
    pub(crate) fn history_through(&self, last: Zxid) -> (BTreeMap<Zxid, Bytes>, Zxid) {
        (
            self.committed.range(..=last).map(|(zxid, payload)| (*zxid, payload.clone())).collect(),
            self.origin,
        )
    }

    /// Continues the list of an earlier ensemble.
    pub(crate) fn set_initial_history(&mut self, committed: BTreeMap<Zxid, Bytes>, origin: Zxid) {
        // The earlier ensemble was judged by its own rules.
        let has_observer_masters = std::mem::replace(&mut self.has_observer_masters, true);
        for (zxid, payload) in &committed {
            self.check_request_order(*zxid, payload);
        }
        self.has_observer_masters = has_observer_masters;
        self.committed = committed;
        self.origin = origin;
        self.max_seen_zxid = self.last_committed().0;
    }

    /// Returns whether the first transaction that a member has logged after a restore was never
    /// committed.
    pub(crate) fn has_uncommitted_start_after_restore(&self, member: usize) -> bool {
        let state = &self.members[member];
        let point = self.restore_point.filter(|point| state.base <= *point);
        let first = point.and_then(|point| state.log.range(point.next()..).next());
        first.is_some_and(|(zxid, _)| !self.committed.contains_key(zxid))
    }

    /// Returns whether a member has everything committed, durably.
    pub(crate) fn has_all_commits(&self, member: usize) -> bool {
        self.members[member].durable >= self.last_committed()
    }

    /// Takes an event of a member.
    pub(crate) fn handle_event(&mut self, member: usize, event: Event) {
        trace!("{member}: {event:?}");
        match event {
            Event::Appended(zxid, payload) => self.appended(member, zxid, payload),
            Event::Truncated(to) => self.truncated(member, to),
            Event::Installing(zxid) => {
                let state = &mut self.members[member];
                state.installing = None;
                let old =
                    (std::mem::take(&mut state.log), std::mem::replace(&mut state.base, zxid));
                state.old.get_or_insert(old);
                // A leader that is not established may send a snapshot of Java's.
                if let Some((log, base)) = self.java_snapshot_logs.get(&zxid) {
                    state.log = log.clone();
                    state.base = *base;
                    state.installing = Some(zxid);
                }
            }
            Event::Installed(zxid, digest) => {
                self.members[member].applied = zxid;
                self.assert_same_digest(member, zxid, digest);
            }
            Event::EpochCommitted => {
                let state = &mut self.members[member];
                state.is_adopting = true;
                state.adopted_through =
                    state.log.last_key_value().map_or(state.base, |(zxid, _)| *zxid);
            }
            Event::EpochDurable => {
                let state = &mut self.members[member];
                state.is_adopting = false;
                state.has_replaced_files = false;
                state.may_return.clear();
                if state.old.take().is_some() {
                    state.durable = Zxid::ZERO;
                    state.java_snapshots = state.installing.into_iter().collect();
                }
                state.durable = state.durable.max(state.adopted_through);
            }
            // Not reported for a staged history, which does not count before its epoch.
            Event::Synced(through) => {
                let state = &mut self.members[member];
                state.durable = state.durable.max(through);
                state.may_return.clear();
            }
            Event::Resumed(..) | Event::KeyChanged(_) | Event::KeyWritten(_) => {}
            Event::Abandoned => {
                let state = &mut self.members[member];
                if let Some((log, base)) = state.old.take() {
                    state.log = log;
                    state.base = base;
                    state.serves = false;
                    state.applied = state.log.last_key_value().map_or(base, |(zxid, _)| *zxid);
                }
            }
            Event::TruncateRefused => {
                let state = &mut self.members[member];
                let mut truncated_txns = std::mem::take(&mut state.truncated_txns);
                state.log.append(&mut truncated_txns);
            }
            Event::Rebuilt(zxid, digest) => {
                self.members[member].applied = zxid;
                // Replaced files are back if the snapshot that would have replaced them is
                // dropped.
                if !self.members[member].has_replaced_files {
                    self.assert_same_digest(member, zxid, digest);
                }
            }
            Event::Applied(zxid, payload, digest) => self.applied(member, zxid, &payload, digest),
            Event::Promised(epoch) => {
                assert!(
                    self.promises.insert((member, epoch)),
                    "member {member} has promised epoch {epoch} twice"
                );
            }
            Event::Serving(serving) => {
                self.members[member].is_joining_observer_master = false;
                self.serving(member, &serving);
            }
        }
    }

    pub(crate) fn note_connection(&mut self, member: usize, is_to_observer_master: bool) {
        self.members[member].is_joining_observer_master = is_to_observer_master;
    }

    fn appended(&mut self, member: usize, zxid: Zxid, payload: Bytes) {
        let state = &mut self.members[member];
        let last = state.log.last_key_value().map_or(state.base, |(zxid, _)| *zxid);
        // Files of an earlier run may begin behind the end of a truncation, which is refused then.
        // A snapshot follows.
        let is_refused = state.has_replaced_files && zxid <= state.base;
        assert!(
            is_refused
                || zxid.0 == last.0 + 1
                || (zxid.epoch() > last.epoch() && zxid.counter() == 1),
            "member {member}: {zxid} is appended behind {last}"
        );
        assert!(
            zxid.counter() < self.last_counter,
            "member {member}: {zxid} is appended after the last counter of its epoch"
        );

        let header = LoggedTxn::read(&payload).expect("a transaction").header;
        if header.kind == OpCode::CLOSE_SESSION.0 {
            self.proposed_closes.insert(header.client_id);
        }
        state.log.insert(zxid, payload);
    }

    fn truncated(&mut self, member: usize, to: Zxid) {
        let state = &mut self.members[member];

        // As in ZooKeeper, an observer master that lags truncates an observer below its snapshot.
        if state.is_joining_observer_master && to < state.base && !state.has_replaced_files {
            let in_snapshot = self.committed.range(to.next()..=state.base);
            state.log.extend(in_snapshot.map(|(zxid, payload)| (*zxid, payload.clone())));
            state.base = to;
        }

        state.durable = state.durable.min(to);
        let gone = state.log.split_off(&Zxid(to.0 + 1));
        state.truncated_txns = gone.clone();
        state.may_return.extend(gone.clone());

        // A proposal may be committed while a learner that has it is truncated, in order to get it
        // again.
        for (zxid, payload) in
            gone.iter().filter(|(zxid, payload)| self.committed.get(zxid) == Some(payload))
        {
            assert!(
                self.has_quorum(|sid| self.members[sid.0 as usize - 1].has(*zxid, payload)),
                "member {member}: {zxid} was committed and is truncated, and no quorum has it"
            );
        }
    }

    /// Checks that trees with the same last committed transaction are equal.
    fn assert_same_digest(&mut self, member: usize, zxid: Zxid, digest: u64) {
        if zxid > self.last_committed() {
            return;
        }
        let state = *self.digests.entry(zxid).or_insert(digest);
        assert_eq!(state, digest, "member {member}: the digest at {zxid}");
    }

    fn applied(&mut self, member: usize, zxid: Zxid, payload: &Bytes, digest: u64) {
        let state = &mut self.members[member];
        assert!(zxid > state.applied, "member {member}: {zxid} is applied after {}", state.applied);
        let logged = state.log.get(&zxid);
        assert!(
            logged == Some(payload),
            "member {member}: {zxid} is applied and was not logged so"
        );
        let next = state.log.range(Zxid(state.applied.0 + 1)..).next().map(|(zxid, _)| *zxid);
        assert_eq!(next, Some(zxid), "member {member}: what is applied after {}", state.applied);

        state.applied = zxid;
        if state.serves {
            self.commit(member, zxid, payload);
        }
        self.assert_same_digest(member, zxid, digest);
    }

    fn commit(&mut self, member: usize, zxid: Zxid, payload: &Bytes) {
        if let Some(committed) = self.committed.get(&zxid) {
            assert!(
                committed == payload,
                "member {member}: another {zxid} is committed than before"
            );
            return;
        }

        assert!(
            zxid > self.last_committed(),
            "member {member}: {zxid} is committed behind {}",
            self.last_committed()
        );
        self.check_request_order(zxid, payload);
        // This must hold even before a client gets a reply or a crash shows it
        // (`fsync-is-never-retried`).
        self.assert_durable_on_quorum(zxid, payload, "committed");

        if let Some(config) = configuration(payload) {
            self.activate(config);
            self.assert_durable_on_quorum(zxid, payload, "committed as the new ensemble");
        }
        self.committed.insert(zxid, payload.clone());
    }

    /// Checks that each request of a session is committed once, and in order.
    fn check_request_order(&mut self, zxid: Zxid, payload: &Bytes) {
        let request = request_id(payload);
        // Whatever becomes of its cxid, the data of a request tells which one it is.
        if let Some(write_number) = write_number(payload) {
            let last = self.write_numbers.insert(request.0, write_number).unwrap_or(0);
            assert!(
                last != write_number,
                "session {:#x}: write {write_number} is committed twice, at last at {zxid}",
                request.0
            );
            assert!(
                last < write_number || self.has_observer_masters,
                "session {:#x}: write {write_number} is committed at {zxid}, behind {last}",
                request.0
            );
        }

        // The leader's own transactions have cxid 0, and requests that were resubmitted have
        // negative ones.
        if request.1 <= 0 {
            self.resubmitted_commits += usize::from(request.1 < 0);
            return;
        }

        let is_error = is_session_txn(payload, request.0, OpCode::ERROR);
        let is_new = if is_error {
            self.errors.insert(request)
        } else {
            self.write_zxids.insert(request, zxid).is_none()
        };
        assert!(
            is_new && !(self.errors.contains(&request) && self.write_zxids.contains_key(&request)),
            "session {:#x} cxid {} is committed twice",
            request.0,
            request.1
        );

        if !(is_error || self.has_observer_masters)
            && let Some(((_, later), at)) =
                self.write_zxids.range((request.0, request.1 + 1)..=(request.0, i32::MAX)).next()
        {
            panic!(
                "session {:#x}: cxid {} is committed at {zxid}, and cxid {later} before it, at \
                 {at}",
                request.0, request.1
            );
        }
    }

    /// Returns how many requests of clients are committed, less those that were acknowledged.
    pub(crate) fn unacknowledged_commits(&self) -> isize {
        (self.write_zxids.len() + self.errors.len() + self.resubmitted_commits) as isize
            - self.acknowledged as isize
    }

    /// Returns the zxid of a write.
    pub(crate) fn zxid_of(&self, request: (i64, i32)) -> Option<Zxid> {
        self.write_zxids.get(&request).or_else(|| self.resubmitted.get(&request)).copied()
    }

    /// Checks the answer to a request that was resubmitted: no other transaction is of that
    /// request, and none of a later one comes before it.
    fn check_resubmitted(&mut self, request: (i64, i32), zxid: Zxid) {
        let other = self.resubmitted.insert(request, zxid).filter(|other| *other != zxid);
        let is_once = other.is_none()
            && !self.write_zxids.contains_key(&request)
            && !self.errors.contains(&request);
        assert!(
            is_once,
            "session {:#x}: request {} is carried out twice, at last at {zxid}",
            request.0, request.1
        );

        let later = self
            .write_zxids
            .range((request.0, request.1 + 1)..=(request.0, i32::MAX))
            .find(|(_, at)| **at < zxid);
        assert!(
            later.is_none() || self.has_observer_masters,
            "session {:#x}: {later:?} is committed before request {}",
            request.0,
            request.1
        );
    }

    fn activate(&mut self, config: Config) {
        trace!("in force: {}", config.to_text().replace('\n', " "));
        assert!(
            config.version > self.config.version,
            "version {:x} follows {:x}",
            config.version,
            self.config.version
        );
        self.reconfigurations += 1;
        self.config = config;
    }

    /// The active configuration.
    pub(crate) fn config(&self) -> &Config {
        &self.config
    }

    /// Returns whether the members in favour are a quorum of the active configuration.
    fn has_quorum(&self, in_favour: impl Fn(Sid) -> bool) -> bool {
        let are_two = self.config.voters().count() == 2;
        self.oracle_voter.is_some_and(|sid| are_two && in_favour(sid))
            || is_quorum_of(&self.config, in_favour)
    }

    /// Checks that a quorum of the active configuration has a transaction durably.
    fn assert_durable_on_quorum(&self, zxid: Zxid, payload: &Bytes, what: &str) {
        let has_it = |sid: Sid| self.members[sid.0 as usize - 1].has_durably(zxid, payload);
        assert!(self.has_quorum(has_it), "{zxid} was {what} and is not durable on a quorum");
    }

    /// Checks the history of a member that begins to serve: the list or a prefix of it, and for a
    /// leader all of it.
    fn serving(&mut self, member: usize, serving: &Serving) {
        let Serving { role, epoch, last: zxid, digest, ref config, .. } = *serving;
        if role == Role::Leading {
            self.leaders_established += 1;
            let leader = *self.leaders.entry(epoch).or_insert(member);
            assert_eq!(leader, member, "epoch {epoch} has two leaders");
        } else {
            self.learners_synced += 1;
        }

        let state = &mut self.members[member];
        state.serves = true;
        assert_eq!(state.applied, zxid, "member {member}: where the tree ends");

        let history: Vec<(Zxid, Bytes)> =
            state.log.range(..=zxid).map(|(zxid, payload)| (*zxid, payload.clone())).collect();
        let base = state.base;
        let mut expected = self
            .committed
            .range(Zxid(base.0 + 1)..)
            .map(|(zxid, payload)| (*zxid, payload.clone()));
        let mut uncommitted = Vec::new();
        for (zxid, payload) in history {
            if zxid <= base {
                continue;
            }
            match expected.next() {
                Some((next, committed)) => {
                    assert_eq!(
                        next, zxid,
                        "member {member}: its history has {zxid} where {next} is committed"
                    );
                    assert!(
                        committed == payload,
                        "member {member}: its history has another {zxid} than is committed"
                    );
                }
                None => uncommitted.push((zxid, payload)),
            }
        }

        let missing = expected.next().map(|(zxid, _)| zxid);
        drop(expected);
        if role == Role::Leading {
            assert_eq!(
                missing, None,
                "member {member} leads epoch {epoch} without what was committed"
            );
        }

        // Transactions beyond the list are committed now, by the quorum of a new leader or by the
        // leader of a learner.
        for (zxid, payload) in uncommitted {
            self.commit(member, zxid, &payload);
        }
        self.assert_same_digest(member, zxid, digest);
        self.assert_epochs_listed(member, serving);

        if config.version > self.config.version {
            // A proposed configuration, even if only this server has it, is committed with the
            // epoch, as in Java.
            assert!(
                role == Role::Leading,
                "member {member}: version {:x} is in force and was never committed",
                config.version
            );
            self.activate(config.clone());
            if let Some((zxid, payload)) = self.committed.last_key_value() {
                self.assert_durable_on_quorum(
                    *zxid,
                    payload,
                    "the end of a history that a new ensemble began with,",
                );
            }
        }
    }

    /// Checks that a member does not take an epoch of its history for one without writes. As a
    /// leader, it would refuse the members that have them.
    fn assert_epochs_listed(&self, member: usize, serving: &Serving) {
        for (zxid, _) in self.committed.range(..=serving.last).filter(|(it, _)| it.counter() == 1) {
            assert_ne!(
                serving.epoch_starts.start_of_epoch(zxid.epoch()),
                EpochStart::Absent,
                "member {member}: the epoch of {zxid} is missing in {:?}",
                serving.epoch_starts
            );
        }
    }

    /// Notes that a server which has left the ensemble was emptied, and is a new one.
    pub(crate) fn note_recreated(&mut self, member: usize) {
        self.members[member] = MemberState::default();
        self.promises.retain(|(of, _)| *of != member);
    }

    /// Notes that a member has stopped or no longer serves.
    pub(crate) fn note_not_serving(&mut self, member: usize) {
        self.members[member].serves = false;
    }

    /// Checks what a client has learned from this member.
    pub(crate) fn check_client_event(&mut self, member: usize, event: ClientEvent) {
        if let ClientEvent::Write { zxid, .. }
        | ClientEvent::Read { zxid, .. }
        | ClientEvent::Zxid(zxid) = event
        {
            self.max_seen_zxid = self.max_seen_zxid.max(zxid);
        }
        match event {
            // These answers have no transaction of their own.
            ClientEvent::Write { error: SESSION_EXPIRED | SESSION_MOVED, .. }
            | ClientEvent::Read { .. }
            | ClientEvent::Zxid(_) => {}
            ClientEvent::Write { session, error: EPHEMERAL_ON_LOCAL_SESSION, .. } => {
                assert!(
                    !self.is_global(session),
                    "{session} is known to all, and was learned that it is not"
                );
            }
            // A local session has no transaction.
            ClientEvent::Write { session, error: 0, closes_session: true, .. }
                if !self.is_global(session) => {}
            ClientEvent::Write { session, xid, zxid, .. } => {
                self.acknowledged += 1;
                self.hierarchical_writes += usize::from(self.config.is_hierarchical());
                let payload = self.committed.get(&Zxid(zxid));
                let payload = payload.unwrap_or_else(|| {
                    panic!(
                        "member {member}: {zxid:#x} was acknowledged and is not committed \
                         ({event:?})"
                    )
                });

                let request = request_id(payload);
                let is_own =
                    request == (session.0, xid) || (request.0 == session.0 && request.1 < 0);
                assert!(
                    is_own,
                    "{zxid:#x}, of {request:x?}, was acknowledged to another ({event:?})"
                );

                self.assert_durable_on_quorum(Zxid(zxid), payload, "acknowledged");
                if request.1 < 0 {
                    self.check_resubmitted((session.0, xid), Zxid(zxid));
                }
            }
            ClientEvent::Session(_) => {}
            ClientEvent::NoSession(session) => {
                assert!(
                    !self.is_alive(session),
                    "{session} lives and was denied by member {member}"
                );
            }
        }
    }

    /// Returns whether a session is global, and its end was never proposed.
    pub(crate) fn is_alive(&self, session: SessionId) -> bool {
        let is_close = |payload: &Bytes| is_session_txn(payload, session.0, OpCode::CLOSE_SESSION);
        self.is_global(session)
            && !self.proposed_closes.contains(&session.0)
            && !self.committed.values().any(is_close)
    }

    /// Returns whether the whole ensemble knows the session, or has known it.
    pub(crate) fn is_global(&self, session: SessionId) -> bool {
        self.committed
            .values()
            .any(|payload| is_session_txn(payload, session.0, OpCode::CREATE_SESSION))
    }

    /// Replays the list on the naive tree, and compares what clients have observed with it.
    pub(crate) fn replay(&self, clients: &[&Observations]) -> Model {
        Model::replay(self.committed.iter().map(|(zxid, payload)| (zxid.0, payload)), clients)
    }

    /// Checks that all members of the ensemble hold the whole list.
    pub(crate) fn assert_converged(&self) {
        for sid in self.config.members.keys() {
            let member = sid.0 - 1;
            let state = &self.members[sid.0 as usize - 1];
            assert_eq!(state.applied, self.last_committed(), "member {member} has not caught up");
        }
    }
}

/// Returns the configuration that a transaction makes.
fn configuration(payload: &[u8]) -> Option<Config> {
    match LoggedTxn::read(payload).expect("a transaction").txn {
        Txn::Reconfig(change) => {
            let text = String::from_utf8(change.data.expect("a text").to_vec()).expect("text");
            Some(Config::parse(&text).expect("a configuration"))
        }
        _ => None,
    }
}

fn is_session_txn(payload: &[u8], session: i64, kind: OpCode) -> bool {
    let header = LoggedTxn::read(payload).expect("a transaction").header;
    header.client_id == session && header.kind == kind.0
}

/// Returns the session and cxid of a transaction.
fn request_id(payload: &[u8]) -> (i64, i32) {
    let header = LoggedTxn::read(payload).expect("a transaction").header;
    (header.client_id, header.cxid)
}

/// Returns the number that a client has written into a znode, see
/// [`client::numbered_data`](crate::client::numbered_data).
fn write_number(payload: &[u8]) -> Option<u64> {
    fn of(txn: &Txn<'_>) -> Option<u64> {
        let data = match txn {
            Txn::Create(t) | Txn::Create2(t) => t.data,
            Txn::SetData(t) => t.data,
            Txn::Multi(parts) => return parts.iter().find_map(of),
            _ => return None,
        };
        let (mark, rest) = data?.split_first()?;
        (*mark == NUMBERED_DATA_PREFIX)
            .then(|| rest.first_chunk().map(|number| u64::from_be_bytes(*number)))?
    }
    of(&LoggedTxn::read(payload).expect("a transaction").txn)
}
