//! Checks the invariants of an ensemble. There is one list of committed transactions, of which
//! every member applies a prefix with the same digests; each epoch has one leader; and whatever a
//! client was learned is in the list for good.

use crate::client::{Learned, MARK};
use crate::hearing::Hearing;
use crate::machine::Start;
use crate::member::{Event, Serving};
use crate::model::Model;
use crate::quorums::decide;
use crate::trace::trace;
use bytes::Bytes;
use oxkeeper_proto::txn::{LoggedTxn, Txn};
use oxkeeper_proto::{OpCode, SessionId, Zxid};
use oxkeeper_zab::{Config, Role, Sid};
use std::collections::{BTreeMap, BTreeSet};

const SESSION_EXPIRED: i32 = -112;
const SESSION_MOVED: i32 = -118;
const EPHEMERAL_ON_LOCAL_SESSION: i32 = -120;

/// What is known about a member.
#[derive(Default)]
struct Known {
    /// The log behind the snapshot with which it begins, durable or not.
    log: BTreeMap<Zxid, Bytes>,
    /// The last transaction in that snapshot.
    base: Zxid,
    /// The history that counts again if an installed snapshot is dropped.
    old: Option<(BTreeMap<Zxid, Bytes>, Zxid)>,
    /// The epoch is being committed, so that a crash may leave either history.
    is_adopting: bool,
    /// The end of the log when that began.
    settling: Zxid,
    /// A snapshot of Java's that is about to be the history.
    installing: Option<Zxid>,
    /// The snapshots that Java has taken of a log with its uncommitted tail.
    dirty: BTreeSet<Zxid>,
    /// The last transaction that the disk has reported as durable. It must be there after any crash
    /// (`first-sync-counts`).
    durable: Zxid,
    /// Its files were exchanged, and do not count before it has caught up with a leader.
    is_exchanged: bool,
    /// Its files were exchanged at some time, perhaps for a copy of a snapshot that Java has taken
    /// elsewhere.
    was_exchanged: bool,
    /// What it had before its directory was emptied, since acknowledgements may still be in
    /// transit.
    emptied: Option<Box<Known>>,
    /// The transactions that a truncation has removed, in case it is refused.
    cut: BTreeMap<Zxid, Bytes>,
    /// Transactions that truncations have removed and a crash may bring back.
    may_return: BTreeMap<Zxid, Bytes>,
    /// The last transaction in the tree.
    applied: Zxid,
    /// Whether it serves, so that what it applies is committed.
    serves: bool,
}

/// The knowledge about an ensemble.
pub struct ClusterOracle {
    members: Vec<Known>,
    /// The configuration in force at the end of the list.
    config: Config,
    /// The voter of two that the ensemble's oracle lets go on alone.
    oracle_favours: Option<Sid>,
    /// The number of committed configurations.
    pub reconfigurations: usize,
    /// The list of committed transactions.
    committed: BTreeMap<Zxid, Bytes>,
    /// The zxid before the first one.
    origin: Zxid,
    /// The counter that no transaction reaches.
    last_counter: u32,
    /// The content of Java's snapshots by their last zxid: a log, and the zxid before it.
    dirty_histories: BTreeMap<Zxid, (BTreeMap<Zxid, Bytes>, Zxid)>,
    /// The digest of the tree at each zxid.
    digests: BTreeMap<Zxid, u64>,
    /// The leader of each epoch.
    leaders: BTreeMap<i64, usize>,
    /// The promises of members, each of which must be unique (`epoch-promised-once`).
    promises: BTreeSet<(usize, i64)>,
    /// Sessions whose end was proposed. A leader refuses such a session, as Java's does, though the
    /// proposal may be lost with its role.
    ends_proposed: BTreeSet<i64>,
    /// The zxid of each committed write by session and cxid, without errors.
    names: BTreeMap<(i64, i32), Zxid>,
    /// The committed errors by session and cxid.
    errors: BTreeSet<(i64, i32)>,
    /// The zxid of each answered request that was handed on to another leader, which gives its
    /// transaction another cxid.
    handed_on: BTreeMap<(i64, i32), Zxid>,
    /// Transactions of requests that were handed on.
    committed_again: usize,
    /// The last number that each session has written into a znode.
    tokens: BTreeMap<i64, u64>,
    /// Counts acknowledged writes, and those that groups and weights have decided.
    pub acknowledged: usize,
    pub by_groups: usize,
    /// The highest zxid that any client has learned. Answers behind a sync show at least as much.
    pub highest_learned: i64,
    /// Observers share the links of their observer master, so a session that moves among them may
    /// lose its order, as in Java.
    pub shares_links: bool,
    /// Counts roles.
    pub leads: usize,
    pub follows: usize,
}

impl Known {
    /// Checks that a start has found everything that was durable.
    fn has_retained(&self, member: usize, begun: &Start) {
        if (self.is_adopting && self.old.is_some()) || begun.is_short {
            return;
        }
        assert!(
            begun.last >= self.durable,
            "member {member}: {} was durable, and its history ends with {}",
            self.durable,
            begun.last
        );
        let (log, base) =
            self.old.as_ref().map_or((&self.log, self.base), |(log, base)| (log, *base));
        for (zxid, payload) in &begun.records {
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
        let has_had = self.emptied.as_ref().is_some_and(|before| before.has(zxid, payload));
        has_had || self.base >= zxid || self.log.get(&zxid) == Some(payload)
    }

    fn has_durably(&self, zxid: Zxid, payload: &Bytes) -> bool {
        let (log, base) =
            self.old.as_ref().map_or((&self.log, self.base), |(log, base)| (log, *base));
        let has_had = self.emptied.as_ref().is_some_and(|before| before.has_durably(zxid, payload));
        has_had || (self.durable >= zxid && (base >= zxid || log.get(&zxid) == Some(payload)))
    }
}

impl ClusterOracle {
    /// Of so many servers whose history ends here without a single transaction, and of which the
    /// configuration names some. Epochs end before this counter.
    pub fn new(
        members: usize,
        config: Config,
        oracle_favours: Option<Sid>,
        origin: Zxid,
        last_counter: u32,
    ) -> Self {
        Self {
            config,
            oracle_favours,
            reconfigurations: 0,
            members: (0..members).map(|_| Known::default()).collect(),
            committed: BTreeMap::new(),
            origin,
            last_counter,
            dirty_histories: BTreeMap::new(),
            digests: BTreeMap::new(),
            leaders: BTreeMap::new(),
            promises: BTreeSet::new(),
            ends_proposed: BTreeSet::new(),
            names: BTreeMap::new(),
            errors: BTreeSet::new(),
            handed_on: BTreeMap::new(),
            committed_again: 0,
            tokens: BTreeMap::new(),
            acknowledged: 0,
            by_groups: 0,
            highest_learned: 0,
            shares_links: false,
            leads: 0,
            follows: 0,
        }
    }

    /// Whether everything that it has logged is committed.
    pub fn has_nothing_outstanding(&self, member: usize) -> bool {
        self.members[member]
            .log
            .last_key_value()
            .is_none_or(|(last, _)| *last <= self.last_committed())
    }

    /// Whether nobody has led since this one began to.
    pub fn is_last_leader(&self, member: usize) -> bool {
        self.leaders.last_key_value().is_some_and(|(_, last)| *last == member)
    }

    /// The end of the list.
    pub fn last_committed(&self) -> Zxid {
        self.committed.last_key_value().map_or(self.origin, |(zxid, _)| *zxid)
    }

    /// A member has started from its files.
    pub fn begun(&mut self, member: usize, begun: &Start) {
        trace!(
            "{member}: starts: snapshot {}, records {:?}",
            begun.snapshot,
            begun.records.iter().map(|(z, _)| z.to_string()).collect::<Vec<_>>()
        );
        let last_committed = self.last_committed();
        let known = &mut self.members[member];
        if !known.is_exchanged {
            known.has_retained(member, begun);
        }
        let records = begun.records.iter().cloned();
        // It may have been adopted right before the end.
        known.dirty.extend(known.installing.filter(|_| known.is_adopting));
        let is_copy = known.was_exchanged
            && !known.is_exchanged
            && self.dirty_histories.contains_key(&begun.snapshot);
        let is_dirty = is_copy || known.dirty.contains(&begun.snapshot);
        if is_dirty {
            // The log up to there is what it was, even if a cut was asked for that the crash has
            // forestalled.
            (known.log, known.base) = self.dirty_histories[&begun.snapshot].clone();
            known.log.extend(records);
        } else {
            known.base = begun.snapshot;
            known.log = records.collect();
        }
        (known.old, known.installing) = (None, None);
        known.may_return.clear();
        known.is_adopting = false;
        // A start makes durable what it reads, before it reads it.
        known.durable = begun.last;
        let applied =
            &begun.records[..begun.records.len() - begun.tail.as_ref().map_or(0, Vec::len)];
        known.applied = applied.last().map_or(begun.snapshot, |(zxid, _)| *zxid);
        known.serves = false;
        // The content of a snapshot was committed, unless Java has taken it.
        assert!(
            is_dirty || known.is_exchanged || begun.snapshot <= last_committed,
            "member {member}: a snapshot of {}, which was never committed",
            begun.snapshot
        );
    }

    /// Notes that Java has run here and has taken a snapshot of the whole log.
    pub fn java_was_here(&mut self, member: usize, last: Zxid) {
        let known = &mut self.members[member];
        known.dirty.insert(last);
        self.dirty_histories.insert(last, (known.log.clone(), known.base));
    }

    /// Notes that a member's directory was emptied.
    pub fn emptied(&mut self, member: usize) {
        self.promises.retain(|(of, _)| *of != member);
        let before = std::mem::take(&mut self.members[member]);
        self.members[member] =
            Known { durable: Zxid(-1), emptied: Some(Box::new(before)), ..Known::default() };
    }

    /// Notes that a member's files were exchanged.
    pub fn exchanged(&mut self, member: usize) {
        self.emptied(member);
        let known = &mut self.members[member];
        (known.is_exchanged, known.was_exchanged) = (true, true);
    }

    /// Returns whether the list begins late, behind zxid 0.
    pub fn begins_late(&self) -> bool {
        self.origin != Zxid::ZERO
    }

    /// Returns the committed transactions that a member has, and the zxid before them.
    pub fn history_of(&self, member: usize) -> (BTreeMap<Zxid, Bytes>, Zxid) {
        let last = self.members[member].durable;
        (
            self.committed.range(..=last).map(|(zxid, payload)| (*zxid, payload.clone())).collect(),
            self.origin,
        )
    }

    /// Continues the list of an earlier ensemble.
    pub fn begins_with(&mut self, committed: BTreeMap<Zxid, Bytes>, origin: Zxid) {
        // The earlier ensemble was judged by its own rules.
        let shares_links = std::mem::replace(&mut self.shares_links, true);
        for (zxid, payload) in &committed {
            self.name(*zxid, payload);
        }
        self.shares_links = shares_links;
        (self.committed, self.origin) = (committed, origin);
        self.highest_learned = self.last_committed().0;
    }

    /// Returns whether a member has everything committed, durably.
    pub fn holds_all(&self, member: usize) -> bool {
        self.members[member].durable >= self.last_committed()
    }

    /// Takes an event of a member.
    pub fn event(&mut self, member: usize, event: Event) {
        trace!("{member}: {event:?}");
        match event {
            Event::Appended(zxid, payload) => self.appended(member, zxid, payload),
            Event::Truncated(to) => self.truncated(member, to),
            Event::Installing(zxid) => {
                let known = &mut self.members[member];
                known.installing = None;
                let old =
                    (std::mem::take(&mut known.log), std::mem::replace(&mut known.base, zxid));
                known.old.get_or_insert(old);
                // A leader that is not established may send a snapshot of Java's.
                if let Some((log, base)) = self.dirty_histories.get(&zxid) {
                    (known.log, known.base) = (log.clone(), *base);
                    known.installing = Some(zxid);
                }
            }
            Event::Installed(zxid, digest) => {
                self.members[member].applied = zxid;
                self.same_digest(member, zxid, digest);
            }
            Event::EpochCommitted => {
                let known = &mut self.members[member];
                known.is_adopting = true;
                known.settling = known.log.last_key_value().map_or(known.base, |(zxid, _)| *zxid);
            }
            Event::EpochDurable => {
                let known = &mut self.members[member];
                (known.is_adopting, known.is_exchanged) = (false, false);
                known.may_return.clear();
                if known.old.take().is_some() {
                    known.durable = Zxid::ZERO;
                    known.dirty = known.installing.into_iter().collect();
                }
                known.durable = known.durable.max(known.settling);
            }
            // Not reported for a staged history, which does not count before its epoch.
            Event::Synced(through) => {
                let known = &mut self.members[member];
                known.durable = known.durable.max(through);
                known.may_return.clear();
            }
            Event::Resumed(..) => {}
            Event::Abandoned => {
                let known = &mut self.members[member];
                if let Some((log, base)) = known.old.take() {
                    (known.log, known.base, known.serves) = (log, base, false);
                    known.applied = known.log.last_key_value().map_or(base, |(zxid, _)| *zxid);
                }
            }
            Event::TruncateRefused => {
                let known = &mut self.members[member];
                let mut cut = std::mem::take(&mut known.cut);
                known.log.append(&mut cut);
            }
            Event::Rebuilt(zxid, digest) => {
                self.members[member].applied = zxid;
                // Exchanged files are back if the snapshot that would have replaced them is
                // dropped.
                if !self.members[member].is_exchanged {
                    self.same_digest(member, zxid, digest);
                }
            }
            Event::Applied(zxid, payload, digest) => self.applied(member, zxid, &payload, digest),
            Event::Promised(epoch) => {
                assert!(
                    self.promises.insert((member, epoch)),
                    "member {member} has promised epoch {epoch} twice"
                );
            }
            Event::Serving(serving) => self.serving(member, &serving),
        }
    }

    fn appended(&mut self, member: usize, zxid: Zxid, payload: Bytes) {
        let known = &mut self.members[member];
        let last = known.log.last_key_value().map_or(known.base, |(zxid, _)| *zxid);
        // Files of an earlier life may begin behind the end of a truncation, which is refused then.
        // A snapshot follows.
        let is_refused = known.is_exchanged && zxid <= known.base;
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
            self.ends_proposed.insert(header.client_id);
        }
        known.log.insert(zxid, payload);
    }

    fn truncated(&mut self, member: usize, to: Zxid) {
        let known = &mut self.members[member];
        known.durable = known.durable.min(to);
        let gone = known.log.split_off(&Zxid(to.0 + 1));
        known.cut = gone.clone();
        known.may_return.extend(gone.clone());
        // A proposal may be committed while a learner that has it is truncated, in order to get it
        // again.
        for (zxid, payload) in
            gone.iter().filter(|(zxid, payload)| self.committed.get(zxid) == Some(payload))
        {
            assert!(
                self.decides(|sid| self.members[sid.0 as usize - 1].has(*zxid, payload)),
                "member {member}: {zxid} was committed and is truncated, and no quorum has it"
            );
        }
    }

    /// Checks that trees with the same last committed transaction are equal.
    fn same_digest(&mut self, member: usize, zxid: Zxid, digest: u64) {
        if zxid > self.last_committed() {
            return;
        }
        let known = *self.digests.entry(zxid).or_insert(digest);
        assert_eq!(known, digest, "member {member}: the digest at {zxid}");
    }

    fn applied(&mut self, member: usize, zxid: Zxid, payload: &Bytes, digest: u64) {
        let known = &mut self.members[member];
        assert!(zxid > known.applied, "member {member}: {zxid} is applied after {}", known.applied);
        let logged = known.log.get(&zxid);
        assert!(
            logged == Some(payload),
            "member {member}: {zxid} is applied and was not logged so"
        );
        let next = known.log.range(Zxid(known.applied.0 + 1)..).next().map(|(zxid, _)| *zxid);
        assert_eq!(next, Some(zxid), "member {member}: what is applied after {}", known.applied);
        known.applied = zxid;
        if known.serves {
            self.commit(member, zxid, payload);
        }
        self.same_digest(member, zxid, digest);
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
        self.name(zxid, payload);
        // This must hold even before a client is learned or a crash shows it (`first-sync-counts`).
        self.is_on_a_quorum(zxid, payload, "committed");
        if let Some(config) = configuration(payload) {
            self.activate(config);
            self.is_on_a_quorum(zxid, payload, "committed as the new ensemble");
        }
        self.committed.insert(zxid, payload.clone());
    }

    /// Checks that each request of a session is committed once, and in order.
    fn name(&mut self, zxid: Zxid, payload: &Bytes) {
        let name = name(payload);
        // Whatever becomes of its cxid, the data of a request tells which one it is.
        if let Some(token) = token(payload) {
            let last = self.tokens.insert(name.0, token).unwrap_or(0);
            assert!(
                last != token,
                "session {:#x}: write {token} is committed twice, at last at {zxid}",
                name.0
            );
            assert!(
                last < token || self.shares_links,
                "session {:#x}: write {token} is committed at {zxid}, behind {last}",
                name.0
            );
        }
        // The leader's own transactions have cxid 0, and requests that were handed on have negative
        // ones.
        if name.1 <= 0 {
            self.committed_again += usize::from(name.1 < 0);
            return;
        }
        let is_error = is(payload, name.0, OpCode::ERROR);
        let is_new = if is_error {
            self.errors.insert(name)
        } else {
            self.names.insert(name, zxid).is_none()
        };
        assert!(
            is_new && !(self.errors.contains(&name) && self.names.contains_key(&name)),
            "session {:#x} cxid {} is committed twice",
            name.0,
            name.1
        );
        if !(is_error || self.shares_links)
            && let Some(((_, later), at)) =
                self.names.range((name.0, name.1 + 1)..=(name.0, i32::MAX)).next()
        {
            panic!(
                "session {:#x}: cxid {} is committed at {zxid}, and cxid {later} before it, at \
                 {at}",
                name.0, name.1
            );
        }
    }

    /// Returns how many requests of clients are committed, less those that were acknowledged.
    pub fn undecided(&self) -> isize {
        (self.names.len() + self.errors.len() + self.committed_again) as isize
            - self.acknowledged as isize
    }

    /// Returns the zxid of a write.
    pub fn zxid_of(&self, name: (i64, i32)) -> Option<Zxid> {
        self.names.get(&name).or_else(|| self.handed_on.get(&name)).copied()
    }

    /// Checks the answer to a request that was handed on: no other transaction is of that request,
    /// and none of a later one comes before it.
    fn is_handed_on(&mut self, request: (i64, i32), zxid: Zxid) {
        let other = self.handed_on.insert(request, zxid).filter(|other| *other != zxid);
        let is_once = other.is_none()
            && !self.names.contains_key(&request)
            && !self.errors.contains(&request);
        assert!(
            is_once,
            "session {:#x}: request {} is carried out twice, at last at {zxid}",
            request.0, request.1
        );
        let later = self
            .names
            .range((request.0, request.1 + 1)..=(request.0, i32::MAX))
            .find(|(_, at)| **at < zxid);
        assert!(
            later.is_none() || self.shares_links,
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

    /// The configuration in force.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Returns whether the members in favour are a quorum of the configuration in force.
    fn decides(&self, in_favour: impl Fn(Sid) -> bool) -> bool {
        let are_two = self.config.voters().count() == 2;
        self.oracle_favours.is_some_and(|sid| are_two && in_favour(sid))
            || decide(&self.config, in_favour)
    }

    /// Checks that a quorum of the configuration in force has a transaction durably.
    fn is_on_a_quorum(&self, zxid: Zxid, payload: &Bytes, what: &str) {
        let has_it = |sid: Sid| self.members[sid.0 as usize - 1].has_durably(zxid, payload);
        assert!(self.decides(has_it), "{zxid} was {what} and is not durable on a quorum");
    }

    /// Checks the history of a member that begins to serve: the list or a prefix of it, and for a
    /// leader all of it.
    fn serving(&mut self, member: usize, serving: &Serving) {
        let Serving { role, epoch, last: zxid, digest, ref config } = *serving;
        if role == Role::Leading {
            self.leads += 1;
            let leader = *self.leaders.entry(epoch).or_insert(member);
            assert_eq!(leader, member, "epoch {epoch} has two leaders");
        } else {
            self.follows += 1;
        }
        let known = &mut self.members[member];
        known.serves = true;
        assert_eq!(known.applied, zxid, "member {member}: where the tree ends");
        let history: Vec<(Zxid, Bytes)> =
            known.log.range(..=zxid).map(|(zxid, payload)| (*zxid, payload.clone())).collect();
        let base = known.base;
        let mut expected = self
            .committed
            .range(Zxid(base.0 + 1)..)
            .map(|(zxid, payload)| (*zxid, payload.clone()));
        let mut behind = Vec::new();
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
                None => behind.push((zxid, payload)),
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
        for (zxid, payload) in behind {
            self.commit(member, zxid, &payload);
        }
        self.same_digest(member, zxid, digest);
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
                self.is_on_a_quorum(
                    *zxid,
                    payload,
                    "the end of a history that a new ensemble began with,",
                );
            }
        }
    }

    /// Notes that a server which has left the ensemble was emptied, and is a new one.
    pub fn replaced(&mut self, member: usize) {
        self.members[member] = Known::default();
        self.promises.retain(|(of, _)| *of != member);
    }

    /// Notes that a member has stopped or no longer serves.
    pub fn retired(&mut self, member: usize) {
        self.members[member].serves = false;
    }

    /// Checks what a client has learned from this member.
    pub fn learned(&mut self, member: usize, learned: Learned) {
        if let Learned::Write { zxid, .. } | Learned::Read { zxid, .. } | Learned::Zxid(zxid) =
            learned
        {
            self.highest_learned = self.highest_learned.max(zxid);
        }
        match learned {
            // These answers have no transaction of their own.
            Learned::Write { error: SESSION_EXPIRED | SESSION_MOVED, .. }
            | Learned::Read { .. }
            | Learned::Zxid(_) => {}
            Learned::Write { session, error: EPHEMERAL_ON_LOCAL_SESSION, .. } => {
                assert!(
                    !self.is_global(session),
                    "{session} is known to all, and was learned that it is not"
                );
            }
            // A local session has no transaction.
            Learned::Write { session, error: 0, ends: true, .. } if !self.is_global(session) => {}
            Learned::Write { session, xid, zxid, .. } => {
                self.acknowledged += 1;
                self.by_groups += usize::from(self.config.is_hierarchical());
                let payload = self.committed.get(&Zxid(zxid));
                let payload = payload.unwrap_or_else(|| {
                    panic!(
                        "member {member}: {zxid:#x} was acknowledged and is not committed \
                         ({learned:?})"
                    )
                });
                let name = name(payload);
                let is_own = name == (session.0, xid) || (name.0 == session.0 && name.1 < 0);
                assert!(
                    is_own,
                    "{zxid:#x}, of {name:x?}, was acknowledged to another ({learned:?})"
                );
                self.is_on_a_quorum(Zxid(zxid), payload, "acknowledged");
                if name.1 < 0 {
                    self.is_handed_on((session.0, xid), Zxid(zxid));
                }
            }
            Learned::Session(_) => {}
            Learned::NoSession(session) => {
                let of = |kind: OpCode| {
                    self.committed.values().any(|payload| is(payload, session.0, kind))
                };
                assert!(
                    !self.is_global(session)
                        || of(OpCode::CLOSE_SESSION)
                        || self.ends_proposed.contains(&session.0),
                    "{session} lives and was denied by member {member}"
                );
            }
        }
    }

    /// Returns whether the whole ensemble knows the session, or has known it.
    pub fn is_global(&self, session: SessionId) -> bool {
        self.committed.values().any(|payload| is(payload, session.0, OpCode::CREATE_SESSION))
    }

    /// Replays the list on the naive tree, and compares what clients have read and heard with it.
    pub fn replay(&self, heard: &[&Hearing]) -> Model {
        Model::replay(self.committed.iter().map(|(zxid, payload)| (zxid.0, payload)), heard)
    }

    /// Checks that all members of the ensemble hold the whole list.
    pub fn all_equal(&self) {
        for sid in self.config.members.keys() {
            let (member, known) = (sid.0 - 1, &self.members[sid.0 as usize - 1]);
            assert_eq!(known.applied, self.last_committed(), "member {member} has not caught up");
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

fn is(payload: &[u8], session: i64, kind: OpCode) -> bool {
    let header = LoggedTxn::read(payload).expect("a transaction").header;
    header.client_id == session && header.kind == kind.0
}

/// Returns the session and cxid of a transaction.
fn name(payload: &[u8]) -> (i64, i32) {
    let header = LoggedTxn::read(payload).expect("a transaction").header;
    (header.client_id, header.cxid)
}

/// Returns the number that a client has written into a znode, see
/// [`client::marked`](crate::client::marked).
fn token(payload: &[u8]) -> Option<u64> {
    fn of(txn: &Txn<'_>) -> Option<u64> {
        let data = match txn {
            Txn::Create(t) | Txn::Create2(t) => t.data,
            Txn::SetData(t) => t.data,
            Txn::Multi(parts) => return parts.iter().find_map(of),
            _ => return None,
        };
        let (mark, rest) = data?.split_first()?;
        (*mark == MARK).then(|| rest.first_chunk().map(|number| u64::from_be_bytes(*number)))?
    }
    of(&LoggedTxn::read(payload).expect("a transaction").txn)
}
