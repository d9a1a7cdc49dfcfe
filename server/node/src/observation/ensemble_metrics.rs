//! Records ZooKeeper's ensemble-only metrics: proposal latency, ACK latency per voter, and the
//! `CommitProcessor` metrics. Oxkeeper has no such processor, so those are derived from each batch
//! of applied transactions.

use oxkeeper_monitor::metrics::{Counter, Recorder, Summary, SummarySet};
use oxkeeper_proto::records::TxnHeader;
use oxkeeper_proto::{Reader, Record, SessionId, Zxid};
use oxkeeper_replica::execution::apply::{Commit, Outcome};
use oxkeeper_replica::wire::request::Now;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_zab::Sid;
use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Returns the leader's timestamp of a transaction, in Unix milliseconds.
fn txn_time_ms(payload: &[u8]) -> Option<i64> {
    TxnHeader::read(&mut Reader::new(payload)).ok().map(|header| header.time)
}

/// Records a latency measured across two servers' clocks. As in ZooKeeper, negative values are
/// dropped.
fn observe_latency(recorder: &Recorder, summary: Summary, latency_ms: i64) {
    if latency_ms >= 0 {
        recorder.observe(summary, latency_ms);
    }
}

/// Records how long a proposal took to arrive here, and to be acknowledged. It was queued for the
/// log at `queued_ms`.
pub(crate) fn record_proposal(
    recorder: &Recorder,
    payload: &[u8],
    queued_ms: u64,
    is_learner: bool,
    now: Now,
) {
    let Some(txn_time_ms) = txn_time_ms(payload) else { return };
    if is_learner {
        // The arrival time is the present minus the wait for the log. Both clocks truncate to
        // milliseconds, so the latency could come out 1 ms too low, and be dropped as negative. The
        // wait is shortened by 1 ms to make up for that.
        let waited_ms = (now.mono_ms.saturating_sub(queued_ms) as i64 - 1).max(0);
        observe_latency(recorder, Summary::ProposalLatency, now.wall_ms - waited_ms - txn_time_ms);
    }
    observe_latency(recorder, Summary::ProposalAckCreationLatency, now.wall_ms - txn_time_ms);
}

/// The counts of one batch of commits that are applied together. ZooKeeper's `CommitProcessor`
/// handles commits one by one, so its metrics are approximated from these counts.
pub(crate) struct CommitBatch {
    start_ms: u64,
    txns: u64,
    /// Reads that clients had submitted between two of their writes.
    reads: u64,
    /// Sessions of this server's clients with a write in the batch.
    sessions: u64,
}

impl CommitBatch {
    /// Records the queueing metrics of a batch whose first commit was ready at `ready_ms`. As in
    /// ZooKeeper, a leader counts all writes as local.
    pub(crate) fn begin(
        recorder: &Recorder,
        commits: &[Commit],
        is_leading: bool,
        ready_ms: u64,
        now: Now,
    ) -> Self {
        let waited_ms = now.mono_ms.saturating_sub(ready_ms) as i64;
        let mut batch = Self { start_ms: now.mono_ms, txns: 0, reads: 0, sessions: 0 };
        let mut last_session = SessionId::NONE;

        for commit in commits.iter().filter(|commit| matches!(commit.outcome, Outcome::Txn { .. }))
        {
            batch.txns += 1;
            // Only a write from a client of this server has an origin.
            let Some(origin) = &commit.origin else {
                let time = if is_leading {
                    Summary::LocalWriteCommittedTime
                } else {
                    Summary::ServerWriteCommittedTime
                };
                recorder.observe(time, waited_ms);
                continue;
            };

            let reads = origin.before.len() as u64;
            recorder.observe(Summary::LocalWriteCommittedTime, waited_ms);
            recorder.observe(
                Summary::WriteCommitProcTime,
                now.mono_ms.saturating_sub(origin.received_ms) as i64,
            );
            recorder.observe(Summary::RequestsInSessionQueue, reads as i64 + 1);
            recorder.observe(Summary::ReadsAfterWriteInSessionQueue, reads as i64);
            batch.reads += reads;
            batch.sessions += u64::from(last_session != origin.session);
            last_session = origin.session;
        }

        if batch.txns > 0 {
            recorder.add(Counter::RequestCommitQueued, batch.txns);
            recorder.observe(Summary::CommitCommitProcRequestQueued, batch.txns as i64);
            recorder.observe(Summary::ReadCommitProcRequestQueued, batch.reads as i64);
        }
        batch
    }

    /// Records how long it took to apply them.
    pub(crate) fn end(self, recorder: &Recorder, now_ms: u64) {
        if self.txns == 0 {
            return;
        }

        let took_ms = now_ms.saturating_sub(self.start_ms) as i64;
        recorder.observe(Summary::WriteBatchTimeInCommitProcessor, took_ms);
        recorder.observe(Summary::CommitProcessTime, took_ms);
        recorder.observe(Summary::WriteCommitProcIssued, self.txns as i64);
        recorder.observe(Summary::ReadsIssuedFromSessionQueue, self.reads as i64);
        recorder.observe(Summary::SessionQueuesDrained, self.sessions as i64);
        recorder.observe_repeated(
            Summary::WriteFinalProcTime,
            took_ms / self.txns as i64,
            self.txns,
        );
    }
}

/// The limit on proposals that are timed at once.
const MAX_TIMED: usize = 8;
/// A sampled proposal is forgotten at this age, so later ACKs of it are not recorded.
const MAX_AGE_MS: i64 = 60_000;

/// Times how long each voter takes to acknowledge a proposal of this leader: one proposal in
/// `leader.ackLoggingFrequency`.
pub(crate) struct AckLatencyTracker {
    /// The sampling interval; 0 disables sampling.
    sample_interval: i64,
    timed: Mutex<VecDeque<TimedProposal>>,
    /// The length of `timed`, readable without the lock.
    count: AtomicUsize,
}

struct TimedProposal {
    zxid: Zxid,
    txn_time_ms: i64,
    /// The voters whose latency for this proposal has been recorded.
    acknowledged: Vec<Sid>,
}

impl AckLatencyTracker {
    pub(crate) fn new(sample_interval: i64) -> Self {
        Self {
            sample_interval: sample_interval.max(0),
            timed: Mutex::default(),
            count: AtomicUsize::new(0),
        }
    }

    /// Starts timing a proposal, if it is among the sampled ones.
    pub(crate) fn record_proposal(&self, zxid: Zxid, payload: &[u8]) {
        if self.sample_interval == 0 || zxid.0 % self.sample_interval != 0 {
            return;
        }
        let Some(txn_time_ms) = txn_time_ms(payload) else { return };

        let mut timed = unpoisoned(self.timed.lock());
        if timed.len() >= MAX_TIMED {
            timed.pop_front();
        }
        timed.push_back(TimedProposal { zxid, txn_time_ms, acknowledged: Vec::new() });
        self.count.store(timed.len(), Ordering::Relaxed);
    }

    /// Returns whether any proposal is being timed.
    pub(crate) fn is_running(&self) -> bool {
        self.count.load(Ordering::Relaxed) > 0
    }

    /// Records that a voter has acknowledged everything through this zxid.
    pub(crate) fn record_ack(&self, recorder: &Recorder, voter: Sid, through: Zxid, now_ms: i64) {
        let mut timed = unpoisoned(self.timed.lock());
        for proposal in timed
            .iter_mut()
            .filter(|proposal| proposal.zxid <= through && !proposal.acknowledged.contains(&voter))
        {
            proposal.acknowledged.push(voter);
            if now_ms >= proposal.txn_time_ms {
                recorder.observe_for_key(
                    SummarySet::AckLatency,
                    &voter.0.to_string(),
                    now_ms - proposal.txn_time_ms,
                );
            }
        }

        timed.retain(|proposal| now_ms - proposal.txn_time_ms < MAX_AGE_MS);
        self.count.store(timed.len(), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_monitor::metrics::Metrics;

    fn payload(time: i64) -> Vec<u8> {
        let mut payload = Vec::new();
        TxnHeader { client_id: 1, cxid: 2, zxid: 3, time, kind: -1 }.write(&mut payload);
        payload
    }

    #[test]
    fn ack_latency_is_recorded_once_per_voter_and_proposal() {
        let metrics = Metrics::new();
        let recorder = metrics.recorder();
        let acks = AckLatencyTracker::new(10);
        acks.record_proposal(Zxid(11), &payload(1_000));
        assert!(!acks.is_running());
        acks.record_proposal(Zxid(20), &payload(1_000));
        assert!(acks.is_running());
        for (voter, through, now_ms) in
            [(1, 19, 1_001), (1, 21, 1_005), (1, 22, 1_090), (2, 20, 1_007), (3, 20, 999)]
        {
            acks.record_ack(&recorder, Sid(voter), Zxid(through), now_ms);
        }
        let recorded: Vec<(String, u64, i64)> = metrics
            .read()
            .summary_set(SummarySet::AckLatency)
            .iter()
            .map(|(sid, summary)| (sid.clone(), summary.count, summary.sum))
            .collect();
        assert_eq!(recorded, [("1".to_owned(), 1, 5), ("2".to_owned(), 1, 7)]);
        acks.record_ack(&recorder, Sid(1), Zxid(30), 1_000 + MAX_AGE_MS);
        assert!(!acks.is_running());
    }

    #[test]
    fn clock_skew_does_not_cause_negative_latencies() {
        let metrics = Metrics::new();
        let recorder = metrics.recorder();
        let now = Now { mono_ms: 500, wall_ms: 10_000 };
        for txn_time_ms in [9_990, 9_998, 10_001] {
            record_proposal(&recorder, &payload(txn_time_ms), 495, true, now);
        }
        let reading = metrics.read();
        let recorded = |summary| (reading.summary(summary).count, reading.summary(summary).sum);
        assert_eq!(recorded(Summary::ProposalLatency), (1, 6));
        assert_eq!(recorded(Summary::ProposalAckCreationLatency), (2, 12));
    }
}
