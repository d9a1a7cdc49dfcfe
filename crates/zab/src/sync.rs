//! How a learner is synchronised: with the transactions behind its history (DIFF), after truncating
//! that (TRUNC), or with a snapshot (SNAP). `rules.rs` decides which.

use crate::history::Lookup;
use crate::learner::Learner;
use crate::output::{Output, PeerStep};
use crate::packet::{Packet, PacketKind, encode_milestones};
use crate::peer::PeerOptions;
use crate::rules;
use crate::shared::Shared;
use bytes::Bytes;
use log::info;
use oxkeeper_proto::lineage::EpochBegin;
use oxkeeper_proto::{Mark, Milestone, Zxid};

/// The synchronisation of a learner from the files, because the leader's memory does not reach back
/// far enough.
///
/// The owner of the files sends DIFF{through}, TRUNC{to} or SNAP{zxid} with a body, then all
/// transactions behind it up to `through` as [`committed_packets`]: from the log up to
/// `files_through`, and behind it from `cached`. A snapshot must not be newer than `through`, and
/// transactions that it holds are left out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncJob {
    /// The last transaction of the learner.
    pub peer_last: Zxid,
    /// Whether the learner is an Oxkeeper server, see [`plan_from_log`](crate::plan_from_log).
    pub is_ours: bool,
    /// The mark of its last transaction: with another one at that zxid only a snapshot will do
    /// (`one-history`).
    pub peer_mark: Mark,
    /// The data of the SNAP packet for a learner that reads it: the first transaction of each
    /// epoch.
    pub begins: Option<Bytes>,
    /// Whether only a snapshot will do. Otherwise [`plan_from_log`](crate::plan_from_log) decides.
    pub must_snap: bool,
    /// The last transaction that may be read from the files.
    pub files_through: Zxid,
    /// The transactions behind `files_through`, without a hole.
    pub cached: Vec<(Zxid, Bytes)>,
    /// The end of the committed history, to which the learner is brought.
    pub through: Zxid,
}

/// The first step of a synchronisation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncPlan {
    /// Nothing: the learner's history is a prefix of the leader's.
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
    pub fn of(plan: Option<SyncPlan>) -> Self {
        match plan {
            Some(SyncPlan::Diff { .. } | SyncPlan::Trunc { .. }) => Source::Memory,
            Some(SyncPlan::Snap) | None => Source::Files,
        }
    }

    /// How many learners may be synchronised from here before an observer is refused.
    pub fn limit(self, options: &PeerOptions) -> usize {
        match self {
            Source::Memory => options.max_diff_syncs,
            Source::Files => options.max_snap_syncs,
        }
    }
}

/// Plans the synchronisation of a learner with the history up to `through`; `None` if only the
/// files can tell.
pub(crate) fn plan(shared: &Shared, learner: &Learner, through: Zxid) -> Option<SyncPlan> {
    let theirs = last_mark(learner);
    let ours = match (
        shared.history.seek(learner.last),
        shared.history.begins().of_epoch(learner.last.epoch()),
    ) {
        (Lookup::At(mark), _) if mark != Mark::UNKNOWN => mark,
        (_, EpochBegin::At(begin)) if begin.zxid == learner.last => begin.mark,
        // A snapshot ends here, and only the log may tell what its last transaction was.
        (Lookup::At(_), _) if theirs != Mark::UNKNOWN && !shared.options.force_snapshot_sync => {
            return None;
        }
        _ => Mark::UNKNOWN,
    };
    match shared.options.force_snapshot_sync || rules::are_two_histories(ours, theirs) {
        true => Some(SyncPlan::Snap),
        false => rules::plan_from_memory(&shared.history, through, learner.last, learner.is_ours),
    }
}

/// The mark of a learner's last transaction, if the learner has said it.
fn last_mark(learner: &Learner) -> Mark {
    learner
        .past
        .filter(|past| past.last.zxid == learner.last)
        .map_or(Mark::UNKNOWN, |past| past.last.mark)
}

/// Sends a learner the history up to `through`, or asks for a [`SyncJob`] that does.
pub(crate) fn begin(shared: &mut Shared, learner: &Learner, plan: Option<SyncPlan>, through: Zxid) {
    let Shared { history, outputs, counts, .. } = shared;
    let Learner { link, sid, last, is_ours, .. } = *learner;
    let reads_marks = learner.past.is_some();
    let (kind, zxid, after) = match plan {
        Some(SyncPlan::Diff { after }) => (PacketKind::DIFF, through, after),
        Some(SyncPlan::Trunc { to }) => (PacketKind::TRUNC, to, to),
        Some(SyncPlan::Snap) | None => {
            info!(
                "Synchronising learner {sid} from the files: its history ends with {last}, the \
                 committed one with {through}"
            );
            let job = SyncJob {
                peer_last: last,
                is_ours,
                peer_mark: last_mark(learner),
                begins: reads_marks.then(|| encode_milestones(history.begins().list())),
                must_snap: plan.is_some(),
                files_through: history.base().min(through),
                cached: history.known(through).cloned().collect(),
                through,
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
        && let Lookup::At(mark) = history.seek(zxid)
    {
        packet.data = Some(encode_milestones(&[Milestone { zxid, mark }]));
    }
    outputs.push_back(Output::Peer(PeerStep::Send { link, packet }));
    for (zxid, payload) in rules::missing(history, after, through) {
        outputs.extend(
            committed_packets(*zxid, payload.clone())
                .map(|packet| Output::Peer(PeerStep::Send { link, packet })),
        );
    }
}

/// Returns the packets by which a learner gets a committed transaction while it is synchronised.
pub fn committed_packets(zxid: Zxid, payload: Bytes) -> [Packet; 2] {
    [Packet::with_data(PacketKind::PROPOSAL, zxid, payload), Packet::new(PacketKind::COMMIT, zxid)]
}
