//! Chooses how to synchronise a learner: send the missing transactions (DIFF), truncate its log
//! first (TRUNC), or send a snapshot (SNAP). The choice depends on the last transaction that both
//! sides have in common (`common-prefix-decides`).
//!
//! A *mark* is the hash of a transaction's header, which distinguishes transactions of different
//! ensembles with the same zxid. A *tail* is the uncommitted end of a log.

use crate::config::options::PeerOptions;
use crate::history::{History, Lookup};
use crate::interface::output::{Output, PeerStep};
use crate::interface::sync_job::SyncJob;
use crate::role::learner::Learner;
use crate::role::shared::Shared;
use crate::wire::packet::{Packet, PacketKind, encode_milestones};
use bytes::Bytes;
use log::info;
use oxkeeper_proto::lineage::EpochStart;
use oxkeeper_proto::{Mark, Milestone, Zxid, mutant};

/// The first step of a catch-up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncPlan {
    /// The learner only appends. Its history is a prefix of the leader's.
    Diff {
        /// The learner's last transaction.
        after: Zxid,
    },
    /// The learner truncates its history.
    Trunc {
        /// The last transaction that stays.
        to: Zxid,
    },
    /// The learner gets a snapshot.
    Snap,
}

/// Where the transactions come from that a learner lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// From the transactions that the leader keeps in memory.
    Memory,
    /// From the files, by a [`SyncJob`].
    Files,
}

impl Source {
    pub(crate) fn of(plan: Option<SyncPlan>) -> Self {
        match plan {
            Some(SyncPlan::Diff { .. } | SyncPlan::Trunc { .. }) => Source::Memory,
            Some(SyncPlan::Snap) | None => Source::Files,
        }
    }

    /// The number of concurrent syncs from this source at which observers are refused.
    pub(crate) fn limit(self, options: &PeerOptions) -> usize {
        match self {
            Source::Memory => options.max_diff_syncs,
            Source::Files => options.max_snap_syncs,
        }
    }
}

/// Plans how to bring a learner to the zxid `through`. Returns `None` if the transactions in memory
/// do not suffice to decide, so that the storage layer must search the log.
pub(crate) fn plan(shared: &Shared, learner: &Learner, through: Zxid) -> Option<SyncPlan> {
    // Find the mark that this history has at the learner's last zxid.
    let learner_mark = last_mark(learner);
    let local_txn = shared.history.lookup(learner.last);
    let epoch_start = shared.history.epoch_starts().start_of_epoch(learner.last.epoch());
    let leader_mark = match (local_txn, epoch_start) {
        (Lookup::At(mark), _) if mark != Mark::UNKNOWN => mark,
        (_, EpochStart::At(begin)) if begin.zxid == learner.last => begin.mark,
        // A snapshot ends here, and only the log may tell what its last transaction was.
        (Lookup::At(_), _)
            if learner_mark != Mark::UNKNOWN && !shared.options.force_snapshot_sync =>
        {
            return None;
        }
        _ => Mark::UNKNOWN,
    };

    // `one-history`: the same zxid with another mark is another transaction. A DIFF would append
    // this leader's history to a different one.
    let is_other_history = leader_mark.differs(learner_mark) && !mutant!(HistoriesMixed);
    if shared.options.force_snapshot_sync || is_other_history {
        return Some(SyncPlan::Snap);
    }

    // ZooKeeper names the snapshot of an idle leader after its epoch. The storage layer knows
    // whether this leader's log begins with that snapshot.
    if !is_transaction(learner.last) && learner.last < through && digests_decide(shared, learner) {
        return None;
    }
    plan_from_memory(&shared.history, through, learner.last, learner.is_oxkeeper)
}

/// `no-needless-snap`: returns whether a learner may keep its data although no mark shows that it
/// has this history. A snapshot would replace a voter's tree unchecked, even if the leader's is the
/// wrong one.
fn digests_decide(shared: &Shared, learner: &Learner) -> bool {
    // A learner that wants a snapshot reports zxid 0 instead of the end of its history.
    let summary = learner.summary.filter(|summary| summary.last.zxid == learner.last);
    let Some(summary) = summary.filter(|_| learner.last > Zxid::ZERO) else { return false };

    let is_whole_voter =
        summary.was_member && !learner.is_observer && shared.quorum.is_voter(learner.sid);
    let have_digests = shared.options.digest_enabled && learner.supports_digest_polls;

    // A restore may have expired sessions, or used the backup of another ensemble.
    let epoch_starts = shared.history.epoch_starts();
    let is_restored = epoch_starts.restore_point() >= Some(learner.last);
    let began_differently =
        summary.begin.is_some_and(|begin| match epoch_starts.start_of_epoch(begin.zxid.epoch()) {
            EpochStart::At(own) => own.zxid != begin.zxid || own.mark.differs(begin.mark),
            EpochStart::Absent => true,
            EpochStart::Unknown => false,
        });

    is_whole_voter
        && have_digests
        && !is_restored
        && !began_differently
        && !mutant!(SnapWithoutHash)
}

/// Replaces a plan by a snapshot if a learner on an older ZooKeeper could not read it.
///
/// # Errors
/// A transaction that the learner cannot read, and that no snapshot can replace.
pub(crate) fn adapt_plan_to_version(
    shared: &Shared,
    learner: &Learner,
    plan: Option<SyncPlan>,
    through: Zxid,
) -> Result<Option<SyncPlan>, Zxid> {
    let Some(reader) = learner.old_reader(shared.options.compatible_with) else {
        return Ok(plan);
    };

    let after = match plan {
        Some(SyncPlan::Diff { after } | SyncPlan::Trunc { to: after }) => after,
        // The storage layer checks what it sends. Proposals follow from memory.
        Some(SyncPlan::Snap) | None => through,
    };
    let newest_first = shared.history.cached_through(shared.history.last_logged()).rev();
    let mut missing = newest_first.take_while(|(zxid, _)| *zxid > after);

    // A learner can also fail on transactions of known types, for example if one exceeds its size
    // limit. So a learner that keeps failing gets a snapshot, too.
    let keeps_failing = learner.persistent_failures(shared).is_some();
    // A snapshot can replace an unreadable transaction only if that is committed, and only if the
    // learner may get a snapshot for this purpose.
    match missing.find(|(_, payload)| !reader.version.can_read(payload)) {
        Some((zxid, _)) if *zxid > through || !reader.may_snap => Err(*zxid),
        Some(_) => Ok(Some(SyncPlan::Snap)),
        None if keeps_failing && reader.may_snap => Ok(Some(SyncPlan::Snap)),
        None => Ok(plan),
    }
}

/// `common-prefix-decides`: plans the catch-up of a learner by the transactions of the log,
/// oldest first, which are read only as far as needed.
///
/// `is_oxkeeper`: the learner truncates its snapshots, too. A ZooKeeper server may start from a
/// snapshot that holds what was truncated (ZOOKEEPER-4837), so it gets TRUNC only where Java's own
/// leader sends it: not once a later epoch has begun.
pub fn plan_from_log(
    last: Zxid,
    is_oxkeeper: bool,
    log: impl IntoIterator<Item = Zxid>,
) -> SyncPlan {
    if !is_transaction(last) {
        return SyncPlan::Snap;
    }

    let mut before = None;
    for zxid in log {
        if zxid == last {
            return SyncPlan::Diff { after: zxid };
        }
        if zxid > last {
            if zxid.epoch() > last.epoch() && !is_oxkeeper {
                return SyncPlan::Snap;
            }
            break;
        }
        before = Some(zxid);
    }

    // The learner has a tail that the log lacks. If `before` is of the tail's epoch, the learner
    // has it, too, since that epoch's leader proposed in order. If it is of an earlier epoch, the
    // learner may never have logged it, and would be left with a hole.
    match before {
        Some(before) if before.epoch() == last.epoch() && is_transaction(before) => {
            if mutant!(TailNotCut) {
                return SyncPlan::Diff { after: before };
            }
            SyncPlan::Trunc { to: before }
        }
        _ => SyncPlan::Snap,
    }
}

/// `common-prefix-decides`: does the same as [`plan_from_log`] with the transactions in memory, for
/// a committed history that ends with `through`; `None` if only the files can tell.
fn plan_from_memory(
    history: &History,
    through: Zxid,
    last: Zxid,
    is_oxkeeper: bool,
) -> Option<SyncPlan> {
    if last == through {
        return Some(SyncPlan::Diff { after: last });
    }
    if mutant!(EmptyGetsDiff) && last.counter() == 0 {
        return Some(SyncPlan::Diff { after: history.base() });
    }

    if !is_transaction(last) {
        return Some(SyncPlan::Snap);
    }
    if last < history.base() {
        return None;
    }

    // The learner ends with a proposal of this leader that is not committed yet. So it has all that
    // precedes it, whatever the epoch, and gets the proposal again after NEWLEADER.
    if last > through
        && is_transaction(through)
        && history.tail_after(through).any(|(zxid, _)| *zxid == last)
    {
        if mutant!(TailNotCut) {
            return Some(SyncPlan::Diff { after: through });
        }
        return Some(SyncPlan::Trunc { to: through });
    }

    let zxids = std::iter::once(history.base())
        .chain(history.cached_through(through).map(|(zxid, _)| *zxid));
    Some(plan_from_log(last, is_oxkeeper, zxids))
}

/// Returns whether a zxid names a transaction, so that two histories can be compared by it. A zxid
/// with counter 0 only names an epoch. Zxid 0 means that no transaction is logged, which does not
/// prove that two servers have the same data.
fn is_transaction(zxid: Zxid) -> bool {
    zxid.0 > 0 && zxid.counter() != 0
}

/// The mark of a learner's last transaction, if the learner has said it.
fn last_mark(learner: &Learner) -> Mark {
    learner
        .summary
        .filter(|summary| summary.last.zxid == learner.last)
        .map_or(Mark::UNKNOWN, |summary| summary.last.mark)
}

/// Sends a learner the history up to `through`, or asks for a [`SyncJob`] that does.
pub(crate) fn begin(shared: &mut Shared, learner: &Learner, plan: Option<SyncPlan>, through: Zxid) {
    let digests_decide = digests_decide(shared, learner);
    let Shared { history, outputs, counts, options, .. } = shared;
    let Learner { link, sid, last, is_oxkeeper, .. } = *learner;
    let reads_marks = learner.summary.is_some();

    let (kind, zxid, after) = match plan {
        Some(SyncPlan::Diff { after }) => (PacketKind::DIFF, through, after),
        Some(SyncPlan::Trunc { to }) => (PacketKind::TRUNC, to, to),
        Some(SyncPlan::Snap) | None => {
            info!(
                "Synchronising learner {sid} from disk: its last zxid is {last}, the last \
                 committed zxid is {through}"
            );
            let job = SyncJob {
                peer_last: last,
                is_oxkeeper,
                peer_mark: last_mark(learner),
                digests_decide,
                epoch_starts: reads_marks.then(|| encode_milestones(history.epoch_starts().list())),
                must_snap: plan.is_some(),
                wants_diff: learner.wants_diff,
                files_through: history.base().min(through),
                cached: history.cached_through(through).cloned().collect(),
                through,
                is_tree_committed: history.is_tree_committed(),
                reader: learner.old_reader(options.compatible_with),
            };
            return outputs.push_back(Output::Peer(PeerStep::Synchronise { link, job }));
        }
    };

    // Worded as Java's log line, which tools search for.
    info!("Sending {kind} zxid={zxid}  for peer sid: {sid}");
    counts.diffs += 1;
    let mut packet = Packet::new(kind, zxid);
    if kind == PacketKind::TRUNC
        && reads_marks
        && let Lookup::At(mark) = history.lookup(zxid)
    {
        packet.data = Some(encode_milestones(&[Milestone { zxid, mark }]));
    }
    outputs.push_back(Output::Peer(PeerStep::Send { link, packet }));

    // `only-committed-is-served`: each transaction goes out with its COMMIT, so the learner applies
    // it at UPTODATE. A proposal among them could be read there and still be lost in an election.
    let through = if mutant!(UncommittedServed) { history.last_logged() } else { through };
    for (zxid, payload) in history.cached_through(through).filter(|(zxid, _)| *zxid > after) {
        if mutant!(HoleInMemory) && zxid.epoch() < through.epoch() {
            continue;
        }
        outputs.extend(
            committed_packets(*zxid, payload.clone())
                .map(|packet| Output::Peer(PeerStep::Send { link, packet })),
        );
    }
}

/// Returns the packets by which a learner gets a committed transaction while it catches up.
pub fn committed_packets(zxid: Zxid, payload: Bytes) -> [Packet; 2] {
    [Packet::with_data(PacketKind::PROPOSAL, zxid, payload), Packet::new(PacketKind::COMMIT, zxid)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::VecDeque;

    const fn z(epoch: u32, counter: u32) -> Zxid {
        Zxid::new(epoch, counter)
    }

    #[test]
    fn the_sync_plan_from_the_log_starts_at_the_common_prefix() {
        let log = [z(1, 3), z(1, 4), z(2, 1), z(2, 2), z(4, 1)];
        for (peer, plan) in [
            (z(1, 3), SyncPlan::Diff { after: z(1, 3) }),
            (z(2, 2), SyncPlan::Diff { after: z(2, 2) }),
            (z(4, 1), SyncPlan::Diff { after: z(4, 1) }),
            // Its own tail, never committed.
            (z(1, 5), SyncPlan::Trunc { to: z(1, 4) }),
            (z(2, 9), SyncPlan::Trunc { to: z(2, 2) }),
            (z(4, 2), SyncPlan::Trunc { to: z(4, 1) }),
            // Of an epoch that we know nothing of.
            (z(3, 1), SyncPlan::Snap),
            (z(5, 1), SyncPlan::Snap),
            // Before the log.
            (z(1, 2), SyncPlan::Snap),
            (z(0, 7), SyncPlan::Snap),
            // No transactions.
            (z(2, 0), SyncPlan::Snap),
            (z(0, 0), SyncPlan::Snap),
            (Zxid(-1), SyncPlan::Snap),
        ] {
            assert_eq!(plan_from_log(peer, true, log), plan, "{peer}");
        }
        assert_eq!(plan_from_log(z(1, 1), true, []), SyncPlan::Snap);
        // ZooKeeper servers are cut until a later epoch has begun.
        assert_eq!(plan_from_log(z(4, 2), false, log), SyncPlan::Trunc { to: z(4, 1) });
        assert_eq!(plan_from_log(z(2, 9), false, log), SyncPlan::Snap);
        assert_eq!(plan_from_log(z(2, 2), false, log), SyncPlan::Diff { after: z(2, 2) });
    }

    #[test]
    fn the_sync_plan_comes_from_memory_if_the_cache_reaches_the_learner() {
        let mut history = History::new(z(1, 2), 3, 1000);
        let mut outputs = VecDeque::new();
        for zxid in [z(1, 3), z(1, 4), z(2, 1), z(2, 2), z(4, 1), z(4, 2)] {
            history.append(zxid, Bytes::new(), &mut outputs);
        }
        history.commit_through(z(4, 1), &mut outputs);
        // Base (1,4); committed (2,1) (2,2) (4,1); tail (4,2).
        for (through, peer, plan) in [
            (z(4, 1), z(4, 1), Some(SyncPlan::Diff { after: z(4, 1) })),
            (z(4, 1), z(1, 4), Some(SyncPlan::Diff { after: z(1, 4) })),
            (z(4, 1), z(2, 1), Some(SyncPlan::Diff { after: z(2, 1) })),
            // A proposal that is not committed is not a common prefix yet.
            (z(4, 1), z(4, 2), Some(SyncPlan::Trunc { to: z(4, 1) })),
            // For a leader that is not established its whole log is the history.
            (z(4, 2), z(4, 2), Some(SyncPlan::Diff { after: z(4, 2) })),
            (z(4, 2), z(4, 1), Some(SyncPlan::Diff { after: z(4, 1) })),
            (z(4, 1), z(1, 5), Some(SyncPlan::Trunc { to: z(1, 4) })),
            (z(4, 1), z(2, 3), Some(SyncPlan::Trunc { to: z(2, 2) })),
            (z(4, 1), z(3, 1), Some(SyncPlan::Snap)),
            (z(4, 1), z(5, 1), Some(SyncPlan::Snap)),
            (z(4, 1), z(4, 0), Some(SyncPlan::Snap)),
            (z(4, 1), z(0, 0), Some(SyncPlan::Snap)),
            (z(4, 1), z(1, 3), None),
            (z(4, 1), z(0, 3), None),
        ] {
            assert_eq!(
                plan_from_memory(&history, through, peer, true),
                plan,
                "{peer} against {through}"
            );
        }
        history.append(z(5, 1), Bytes::new(), &mut outputs);
        assert_eq!(
            plan_from_memory(&history, z(4, 2), z(5, 1), true),
            Some(SyncPlan::Trunc { to: z(4, 2) }),
            "our own proposal"
        );
        let empty = History::new(z(0, 0), 3, 1000);
        assert_eq!(
            plan_from_memory(&empty, z(0, 0), z(0, 0), true),
            Some(SyncPlan::Diff { after: z(0, 0) })
        );
        assert_eq!(
            plan_from_memory(&empty, z(0, 0), z(0, 5), true),
            Some(SyncPlan::Snap),
            "nothing of ours to cut it to"
        );
        let from_java = History::new(z(3, 0), 3, 1000);
        assert_eq!(
            plan_from_memory(&from_java, z(3, 0), z(3, 0), true),
            Some(SyncPlan::Diff { after: z(3, 0) })
        );
        assert_eq!(
            plan_from_memory(&from_java, z(3, 0), z(3, 2), true),
            Some(SyncPlan::Snap),
            "(3,0) is in no log"
        );
    }
}
