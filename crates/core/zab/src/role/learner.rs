//! Per-learner state on a leader or observer master, like ZooKeeper's `LearnerHandler`: handshake,
//! synchronisation and timeouts.
//!
//! Both roles take a learner through the same stages. Only a leader makes it wait for a new epoch
//! ([`Stage::Registered`]) and tracks its ACKs.
//!
//! A *link* is the connection to a learner, and a *catch-up* is its synchronisation by DIFF, TRUNC
//! or SNAP. A learner *promises* an epoch by storing it in `acceptedEpoch` and answering with
//! ACKEPOCH.

pub(crate) mod catch_up;
pub(crate) mod pings;
mod session_key;
pub(crate) mod stall;

use crate::config::quorum::Sid;
use crate::interface::input::LinkId;
use crate::interface::output::{ClientEvent, Output, PeerStep};
use crate::interface::sync_job::OldReader;
use crate::interface::views::LearnerView;
use crate::role::learner::catch_up::Source;
use crate::role::learner::pings::PingTracker;
use crate::role::learner::session_key::KeyExchange;
use crate::role::learner::stall::StallCounter;
use crate::role::old_learners::SyncFailures;
use crate::role::shared::Shared;
use crate::timers::SILENT_FOLLOWER_INTERVAL_MS;
use crate::wire::packet::{
    self, HistoryMatch, HistorySummary, LeaderFlags, LeaderInfo, LearnerInfo, PROTOCOL_VERSION,
    Packet, PacketKind, epoch_of, epoch_zxid,
};
use bytes::Bytes;
use log::warn;
use oxkeeper_proto::{ZooKeeperVersion, Zxid};
use std::ops::{Deref, DerefMut};

const DUPLICATE_ID: &str = "another live server with the same id is connected. If two servers \
     share the id, correct the myid file of one of them";

/// How far the handshake with a learner is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// The link is open, and the learner has sent nothing.
    Connected,
    /// The learner has sent its server id and its promised epoch, and waits for LEADERINFO.
    Registered,
    /// LEADERINFO is sent.
    Informed,
    /// The learner has promised the epoch, and waits for its catch-up.
    Promised,
    /// The history and NEWLEADER are sent, or on their way from the files. Broadcasts follow them.
    CatchingUp,
    /// NEWLEADER is acknowledged.
    CaughtUp,
    /// UPTODATE is sent.
    Serving,
}

/// One learner and its link.
pub(crate) struct Learner {
    pub link: LinkId,
    /// The learner's first link under this leader. It identifies the learner across reconnects.
    pub first_link: LinkId,
    pub stage: Stage,
    pub sid: Sid,
    pub is_observer: bool,
    /// Whether the learner runs Oxkeeper, and so understands its protocol extensions.
    pub is_oxkeeper: bool,
    /// Whether the learner runs ZooKeeper 3.4, the only release series that sends no configuration
    /// version.
    pub is_3_4: bool,
    /// The learner's description of its history. ZooKeeper servers send none.
    pub summary: Option<HistorySummary>,
    /// Whether the learner holds a lease if the leader grants one.
    pub supports_leases: bool,
    /// See [`LearnerInfo::supports_probes`].
    pub supports_probes: bool,
    /// See [`LearnerInfo::supports_cumulative_commits`].
    pub supports_cumulative_commits: bool,
    /// See [`LearnerInfo::supports_digest_polls`].
    pub supports_digest_polls: bool,
    /// `None` without [`LearnerInfo::supports_session_key`].
    key_exchange: Option<KeyExchange>,
    /// The last zxid that the learner has reported in ACKEPOCH.
    pub last: Zxid,
    /// See [`crate::SyncJob::wants_diff`].
    pub wants_diff: bool,
    /// Whether the catch-up is sent from memory or from the files.
    source: Source,
    heard_ms: u64,
    /// The learner's accepted epoch when it connected.
    pub accepted: i64,
    /// Whether the learner's promise counts towards the quorum for the new epoch.
    pub has_promised: bool,
    /// Whether the learner has been part of an ensemble.
    pub was_member: bool,
    /// The last zxid of the committed history that the catch-up sends.
    caught_up_to: Zxid,
    /// The last transaction that it has acknowledged on this link. Earlier links do not count: the
    /// catch-up may have truncated what was acknowledged there.
    pub durable: Zxid,
    pub unacknowledged: AckTimer,
    /// The last uncommitted proposal that was sent with its catch-up.
    pub last_resent: Zxid,
    /// For how long proposals have waited while neither its ACKs nor a transfer advanced.
    pub log: StallCounter,
    pub pings: PingTracker,
}

impl Learner {
    fn new(link: LinkId, now_ms: u64) -> Self {
        Self {
            link,
            first_link: link,
            stage: Stage::Connected,
            sid: Sid(0),
            is_observer: false,
            is_oxkeeper: false,
            is_3_4: false,
            summary: None,
            supports_leases: false,
            supports_probes: false,
            supports_cumulative_commits: false,
            supports_digest_polls: false,
            key_exchange: None,
            last: Zxid::ZERO,
            wants_diff: false,
            source: Source::Memory,
            heard_ms: now_ms,
            accepted: 0,
            has_promised: false,
            was_member: false,
            caught_up_to: Zxid(-1),
            durable: Zxid(-1),
            unacknowledged: AckTimer::default(),
            last_resent: Zxid(-1),
            log: StallCounter::default(),
            pings: PingTracker::default(),
        }
    }

    /// Returns the ZooKeeper version whose limits apply to this learner, if any. Only 3.4 can be
    /// recognised on the wire. Any later release is assumed to be the one in `compatible_with`.
    fn old_reader(&self, compatible_with: Option<ZooKeeperVersion>) -> Option<OldReader> {
        let version = if self.is_3_4 { Some(ZooKeeperVersion::V3_4) } else { compatible_with };
        let version = version.filter(|_| !self.is_oxkeeper)?;
        Some(OldReader { version, may_snap: compatible_with == Some(version) })
    }

    /// Counts a failed catch-up, if it runs ZooKeeper.
    pub(crate) fn record_sync_failure(&self, now_ms: u64, shared: &mut Shared) {
        if !self.is_oxkeeper {
            shared.failing_learners.record_failure(now_ms, self.sid, self.is_3_4);
        }
    }

    /// Returns its failed catch-ups, if it runs ZooKeeper and they are persistent.
    pub(crate) fn persistent_failures<'a>(&self, shared: &'a Shared) -> Option<&'a SyncFailures> {
        shared.failing_learners.persistent_failures(self.sid).filter(|_| !self.is_oxkeeper)
    }

    /// Whether it gets what is broadcast.
    pub(crate) fn gets_broadcasts(&self) -> bool {
        self.stage >= Stage::CatchingUp
    }

    /// Records that something has arrived on its link.
    pub(crate) fn record_activity(&mut self, now_ms: u64) {
        self.heard_ms = now_ms;
    }

    /// When something last arrived.
    pub(crate) fn heard_ms(&self) -> u64 {
        self.heard_ms
    }

    /// Whether it has acknowledged the whole history up to this zxid, by its catch-up or since.
    pub(crate) fn has_acked_through(&self, zxid: Zxid) -> bool {
        self.durable.max(self.caught_up_to) >= zxid
    }

    /// Passes on the active sessions that a PING reply or a SESSIONS packet lists.
    pub(crate) fn handle_session_report(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        packet: &Packet,
    ) {
        self.pings.replied_ms = Some(now_ms);
        let sessions = packet::decode_touched(packet.data.as_ref());
        if !sessions.is_empty() {
            shared
                .outputs
                .push_back(Output::Client(ClientEvent::Touched { from: self.sid, sessions }));
        }
    }

    /// Returns for how many ticks the learner may make no progress after UPTODATE.
    ///
    /// That is normally `syncLimit`. A learner that cannot send PROGRESS, such as ZooKeeper, gets
    /// `initLimit` until it has acknowledged the proposals that followed its catch-up. A ZooKeeper
    /// leader also counts those as part of the catch-up.
    pub(crate) fn progress_limit(&self, shared: &Shared) -> u32 {
        if !self.supports_probes && self.durable < self.last_resent {
            shared.options.init_limit.max(shared.options.sync_limit)
        } else {
            shared.options.sync_limit
        }
    }

    /// Whether this learner, on a healthy link, reports progress within a round trip after its
    /// catch-up begins. That requires a catch-up from memory, which does not wait for this server's
    /// disk, and an Oxkeeper learner, which its support for cumulative commits identifies.
    pub(crate) fn reports_promptly(&self) -> bool {
        self.source == Source::Memory && self.supports_cumulative_commits
    }

    /// Returns the time at which the learner's link is closed unless something arrives on it.
    /// Returns `None` in the stages in which the learner waits for this server, and so has nothing
    /// to send. A serving follower is kept at least until `rejoin_ends_ms`.
    fn silence_ends_ms(&self, shared: &Shared, rejoin_ends_ms: u64) -> Option<u64> {
        let limit = match self.stage {
            Stage::Registered | Stage::Promised | Stage::CaughtUp => return None,
            Stage::Serving => self.progress_limit(shared),
            Stage::Connected | Stage::Informed | Stage::CatchingUp => shared.options.init_limit,
        };
        let end_ms = self.heard_ms + shared.ticks_ms(limit);
        Some(if self.is_serving_follower() { end_ms.max(rejoin_ends_ms) } else { end_ms })
    }

    fn is_serving_follower(&self) -> bool {
        self.stage == Stage::Serving && !self.is_observer
    }
}

/// Tracks since when a follower has owed an ACK. Only two unacknowledged proposals are timed, the
/// oldest and the newest, so the memory needed is constant.
#[derive(Default)]
pub(crate) struct AckTimer {
    /// The zxid of the oldest timed proposal, and when it was sent, milliseconds.
    oldest: Option<(Zxid, u64)>,
    /// The newest proposal after `oldest`, in the same form. It replaces `oldest` when that is
    /// acknowledged.
    next: Option<(Zxid, u64)>,
}

impl AckTimer {
    pub(crate) fn record_sent(&mut self, now_ms: u64, zxid: Zxid) {
        let slot = if self.oldest.is_none() { &mut self.oldest } else { &mut self.next };
        *slot = Some((zxid, now_ms));
    }

    /// Begins to count the time again: until now the follower was busy with its catch-up.
    pub(crate) fn restart(&mut self, now_ms: u64) {
        for (_, sent_ms) in self.oldest.iter_mut().chain(&mut self.next) {
            *sent_ms = now_ms;
        }
    }

    pub(crate) fn handle_ack(&mut self, zxid: Zxid) {
        if self.oldest.is_some_and(|(oldest, _)| oldest <= zxid) {
            self.oldest = self.next.take().filter(|(next, _)| *next > zxid);
        }
    }

    /// When the oldest one was sent, milliseconds.
    pub(crate) fn since_ms(&self) -> Option<u64> {
        self.oldest.map(|(_, sent_ms)| sent_ms)
    }
}

/// The state to which a learner is synchronised.
pub(crate) struct CatchUpTarget {
    /// The epoch in NEWLEADER.
    pub epoch: i64,
    /// The end of the committed history.
    pub through: Zxid,
    /// The text of the configuration in NEWLEADER.
    pub config: String,
}

/// All learners of a leader or an observer master, in the order of their links.
#[derive(Default)]
pub(crate) struct Learners {
    list: Vec<Learner>,
    /// The number of learners that had no server id.
    anonymous_count: i64,
    /// Until when the last follower that timed out may rejoin before the next one times out.
    rejoin_ends_ms: u64,
}

impl Deref for Learners {
    type Target = [Learner];

    fn deref(&self) -> &[Learner] {
        &self.list
    }
}

impl DerefMut for Learners {
    fn deref_mut(&mut self) -> &mut [Learner] {
        &mut self.list
    }
}

impl Learners {
    pub(crate) fn connect(&mut self, now_ms: u64, link: LinkId) {
        let index = self.list.partition_point(|learner| learner.link < link);
        self.list.insert(index, Learner::new(link, now_ms));
    }

    /// Forgets a learner whose link is gone.
    pub(crate) fn disconnect(&mut self, link: LinkId) {
        if let Some(index) = self.find(link) {
            self.list.remove(index);
        }
    }

    pub(crate) fn find(&self, link: LinkId) -> Option<usize> {
        self.list.binary_search_by_key(&link, |learner| learner.link).ok()
    }

    pub(crate) fn links(&self) -> impl Iterator<Item = LinkId> {
        self.list.iter().map(|learner| learner.link)
    }

    /// Describes the learners that have identified themselves. A learner is reported as
    /// synchronised if it has reached the stage `caught_up`.
    pub(crate) fn views(&self, caught_up: Stage) -> impl Iterator<Item = LearnerView> {
        self.list.iter().filter(|learner| learner.stage > Stage::Connected).map(move |learner| {
            LearnerView {
                link: learner.link,
                sid: learner.sid,
                is_observer: learner.is_observer,
                is_synced: learner.stage >= caught_up,
                heard_ms: learner.heard_ms,
                acknowledged: learner.durable,
                lags_since_ms: learner.unacknowledged.since_ms(),
            }
        })
    }

    /// Closes the link to a learner.
    pub(crate) fn close(&mut self, shared: &mut Shared, index: usize, reason: &str) {
        let learner = self.list.remove(index);
        warn!("Closing the connection to learner {}: {reason}", learner.sid.0);
        shared.outputs.push_back(Output::Peer(PeerStep::Close { link: learner.link }));
    }

    /// Closes the link to a learner whose version of ZooKeeper cannot read a transaction.
    #[cold]
    pub(crate) fn close_too_old(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        index: usize,
        zxid: Zxid,
    ) {
        self.list[index].record_sync_failure(now_ms, shared);
        let reason = format!(
            "its ZooKeeper version cannot read transaction {zxid}; see oxkeeper.compatibleWith"
        );
        self.close(shared, index, &reason);
    }

    /// Closes the links on which nothing has arrived for too long.
    pub(crate) fn close_silent(&mut self, now_ms: u64, shared: &mut Shared) {
        while let Some(index) = self.list.iter().position(|learner| {
            let end_ms = learner.silence_ends_ms(shared, self.rejoin_ends_ms);
            end_ms.is_some_and(|end_ms| now_ms >= end_ms)
        }) {
            if self.list[index].is_serving_follower() {
                self.rejoin_ends_ms = now_ms + SILENT_FOLLOWER_INTERVAL_MS;
            }
            self.close(shared, index, "read timed out");
        }
    }

    /// When [`Learners::close_silent`] is due.
    pub(crate) fn next_timer_ms(&self, shared: &Shared) -> Option<u64> {
        self.iter().filter_map(|learner| learner.silence_ends_ms(shared, self.rejoin_ends_ms)).min()
    }

    /// Handles FOLLOWERINFO or OBSERVERINFO. Returns false if the learner is refused and its link
    /// closed.
    pub(crate) fn register(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        index: usize,
        packet: &Packet,
    ) -> bool {
        let info = LearnerInfo::decode(packet.data.as_deref());
        let sid = match self.identify(now_ms, shared, &info) {
            Ok(sid) => sid,
            Err(reason) => {
                // The warning names the server that is refused.
                self.list[index].sid = Sid(info.sid.unwrap_or_default());
                self.close(shared, index, reason);
                return false;
            }
        };

        let learner = &mut self.list[index];
        learner.sid = sid;
        learner.stage = Stage::Registered;
        learner.is_observer = packet.kind == PacketKind::OBSERVERINFO;
        learner.is_oxkeeper = info.is_oxkeeper;
        learner.summary = info.summary;
        learner.supports_leases = info.supports_leases;
        learner.supports_probes = info.supports_probes;
        learner.supports_cumulative_commits = info.supports_cumulative_commits;
        learner.supports_digest_polls = info.supports_digest_polls;
        learner.key_exchange = info.supports_session_key.then(KeyExchange::default);
        learner.is_3_4 = info.config_version.is_none();
        learner.was_member = info.summary.is_some_and(|summary| summary.was_member);
        learner.accepted = epoch_of(packet.zxid);
        true
    }

    /// Returns the learner's id, or a new negative one if it has none.
    ///
    /// # Errors
    /// Why it is refused.
    fn identify(
        &mut self,
        now_ms: u64,
        shared: &Shared,
        info: &LearnerInfo,
    ) -> Result<Sid, &'static str> {
        if info.protocol_version < PROTOCOL_VERSION {
            return Err("its protocol is older than ZooKeeper 3.4");
        }
        if info.config_version.is_some_and(|version| version > shared.config.version.cast_signed())
        {
            return Err("its configuration version is newer");
        }

        let Some(sid) = info.sid.map(Sid) else {
            self.anonymous_count += 1;
            return Ok(Sid(-self.anonymous_count));
        };

        // `one-connection-per-sid`: refuse a learner whose id is in use on a live link. A live
        // learner answers two PINGs per tick, so a link that has been silent for a tick counts as
        // dead, and its learner may connect again.
        let is_live_duplicate = |learner: &Learner| {
            learner.sid == sid
                && learner.stage == Stage::Serving
                && now_ms < learner.heard_ms + shared.options.tick_ms
        };
        if self.list.iter().any(is_live_duplicate) { Err(DUPLICATE_ID) } else { Ok(sid) }
    }

    /// Sends LEADERINFO. `is_established`: this server is a leader that no longer needs promises.
    pub(crate) fn send_leader_info(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        index: usize,
        epoch: i64,
        is_established: bool,
    ) {
        let learner = &mut self.list[index];
        learner.stage = Stage::Informed;
        learner.heard_ms = now_ms;
        learner.request_key_reports(shared);

        let info = shared.leader_info(learner.summary.as_ref(), is_established);
        if LeaderInfo::decode(Some(&info)).is_some_and(|info| info.answer == HistoryMatch::Lacks) {
            warn!(
                "Server {} cannot join: its data diverges from this ensemble's or is ahead of it. \
                 See its log for the remedy",
                learner.sid.0
            );
        }
        shared
            .send(learner.link, Packet::with_data(PacketKind::LEADERINFO, epoch_zxid(epoch), info));
    }

    /// Sends a learner what it lacks and NEWLEADER. Returns `None` if it is refused and its link
    /// closed.
    pub(crate) fn catch_up(
        &mut self,
        now_ms: u64,
        shared: &mut Shared,
        index: usize,
        target: CatchUpTarget,
    ) -> Option<&mut Learner> {
        let link = self.list[index].link;
        let sid = self.list[index].sid;

        // Acknowledgements on an older link would count for transactions that are about to be
        // truncated.
        while let Some(older) = self.list.iter().position(|learner| {
            learner.sid == sid && learner.link < link && learner.stage > Stage::Connected
        }) {
            self.close(shared, older, "a newer connection replaces it");
        }
        let index = self.find(link).expect("only older links were closed");

        let plan = catch_up::plan(shared, &self.list[index], target.through);
        let plan = catch_up::adapt_plan_to_version(shared, &self.list[index], plan, target.through);
        let plan = match plan {
            Ok(plan) => plan,
            Err(zxid) => {
                self.close_too_old(now_ms, shared, index, zxid);
                return None;
            }
        };

        let source = Source::of(plan);
        if self.list[index].is_observer
            && self.count_catching_up(source) >= source.limit(&shared.options)
        {
            self.close(shared, index, "too many concurrent learner syncs");
            return None;
        }

        let learner = &mut self.list[index];
        if learner.supports_probes {
            shared.send_without_data(link, PacketKind::PROGRESS, packet::REPORT_WHILE_SERVING);
        }
        // The learner then stores the record before it acknowledges NEWLEADER.
        learner.announce_session_key(shared);
        catch_up::begin(shared, learner, plan, target.through);

        // NEWLEADER precedes the proposals that are not committed: a follower of 3.8 forgets those
        // that come before it (ZOOKEEPER-4394), and must not acknowledge them first
        // (ZOOKEEPER-4685).
        let config = Bytes::from(target.config);
        shared
            .send(link, Packet::with_data(PacketKind::NEWLEADER, epoch_zxid(target.epoch), config));

        learner.source = source;
        learner.stage = Stage::CatchingUp;
        learner.heard_ms = now_ms;
        learner.durable = Zxid(-1);
        learner.caught_up_to = target.through;
        Some(learner)
    }

    fn count_catching_up(&self, source: Source) -> usize {
        self.list
            .iter()
            .filter(|learner| learner.stage == Stage::CatchingUp && learner.source == source)
            .count()
    }

    /// Sends UPTODATE, with the lease flags for a learner that takes them.
    pub(crate) fn send_up_to_date(
        &mut self,
        shared: &mut Shared,
        index: usize,
        flags: LeaderFlags,
    ) {
        let learner = &mut self.list[index];
        learner.stage = Stage::Serving;
        let data = learner.supports_leases.then(|| flags.encode());
        shared.send(learner.link, Packet { data, ..Packet::new(PacketKind::UPTODATE, Zxid(-1)) });
    }

    /// Returns whether a learner serves clients without a lease.
    pub(crate) fn has_unleased_learner(&self) -> bool {
        self.list.iter().any(|learner| learner.stage == Stage::Serving && !learner.supports_leases)
    }
}
