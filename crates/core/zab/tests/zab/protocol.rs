//! The quorum protocol of one server, packet by packet. Server 1 learns from server 3, or
//! server 3 leads.
//!
//! Each output of the server is written as a line, with zxids as `epoch:counter`.

mod batches;
mod closed_sessions;
mod cumulative;
mod digests;
mod founding;
mod observer_lease;
mod session_key;
mod standing;
mod syncs;

use crate::cluster::pseudo_cluster_options;
use bytes::Bytes;
use oxkeeper_proto::clickhouse::Features;
use oxkeeper_proto::records::{SetDataTxn, TxnHeader};
use oxkeeper_proto::txn::{self, Txn};
use oxkeeper_proto::{Mark, Milestone, OpCode, SessionId, Standing, Zxid};
use oxkeeper_zab::packet::{
    self, AuthIds, HistoryMatch, HistorySummary, LeaderInfo, LearnerInfo, PROTOCOL_VERSION,
    RequestData, RequestEncoder, encode_milestones,
};
use oxkeeper_zab::{
    ClientEvent, Config, ConfigStep, DiskStep, DurableState, Input, LearnerPort, LinkId, Member,
    MemberRole, Output, Packet, PacketKind, Peer, PeerOptions, PeerState, PeerStep, Role,
    RoleChange, Sid, SyncOrigin, encode_notification,
};

const TICK_MS: u64 = 1000;
/// The limits, in ticks.
const INIT_LIMIT: u32 = 10;
const SYNC_LIMIT: u32 = 5;

/// No output.
const NOTHING: [&str; 0] = [];

const fn z(epoch: u32, counter: u32) -> Zxid {
    Zxid::new(epoch, counter)
}

fn text(zxid: Zxid) -> String {
    format!("{}:{}", zxid.0 >> 32, zxid.counter())
}

fn payload(zxid: Zxid) -> Bytes {
    text(zxid).into()
}

struct Server {
    peer: Peer,
    now_ms: u64,
    /// The number of the last barrier.
    step: u64,
    dialled: LinkId,
}

impl Server {
    fn new(peer: Peer, now_ms: u64) -> Self {
        Self { peer, now_ms, step: 0, dialled: LinkId(0) }
    }

    fn member(me: i64, config: &Config, durable: DurableState, cache_entries: usize) -> Self {
        Self::member_with(
            config,
            durable,
            PeerOptions { cache_entries, ..PeerOptions::new(Sid(me)) },
        )
    }

    /// Returns a member with the ticks and limits of these tests.
    fn member_with(config: &Config, durable: DurableState, options: PeerOptions) -> Self {
        let options = PeerOptions {
            tick_ms: TICK_MS,
            init_limit: INIT_LIMIT,
            sync_limit: SYNC_LIMIT,
            ..options
        };
        let now_ms = 10_000;
        Self::new(Peer::member(options, config.clone(), durable, now_ms), now_ms)
    }

    fn poll(&mut self) -> Option<Output> {
        self.peer.poll().or_else(|| self.peer.poll_sync_ping().map(Output::Peer))
    }

    /// Returns its outputs as lines, without notifications.
    fn take_outputs(&mut self) -> Vec<String> {
        let mut lines = Vec::new();
        while let Some(output) = self.poll() {
            lines.push(match output {
                Output::Peer(PeerStep::Notify { .. }) => continue,
                Output::Disk(DiskStep::Barrier(step)) => {
                    self.step = step;
                    "barrier".to_owned()
                }
                Output::Peer(PeerStep::Dial { link, leader, port, .. }) => {
                    self.dialled = link;
                    let master_suffix =
                        if port == LearnerPort::Observers { " as an observer" } else { "" };
                    format!("dial {leader}{master_suffix}")
                }
                Output::Append { zxid, payload: bytes } => {
                    assert_eq!(bytes, payload(zxid));
                    format!("append {}", text(zxid))
                }
                Output::Commit { zxid, payload: bytes } => {
                    assert_eq!(bytes, payload(zxid));
                    format!("commit {}", text(zxid))
                }
                Output::Disk(DiskStep::SaveAccepted(epoch)) => format!("accept {epoch}"),
                Output::Disk(DiskStep::AnnounceEpoch(epoch)) => format!("announce {epoch}"),
                Output::Disk(DiskStep::CommitEpoch(epoch)) => format!("commit epoch {epoch}"),
                Output::Disk(DiskStep::Truncate(Milestone { zxid, mark: Mark::UNKNOWN })) => {
                    format!("truncate {}", text(zxid))
                }
                Output::Disk(DiskStep::Truncate(to)) => {
                    format!("truncate {} mark={}", text(to.zxid), to.mark.0)
                }
                Output::Disk(DiskStep::InstallSnapshot(zxid)) => format!("install {}", text(zxid)),
                Output::Disk(DiskStep::AbandonSnapshot) => "abandon".to_owned(),
                Output::Disk(DiskStep::Resume) => "resume".to_owned(),
                Output::Config(ConfigStep::Propose(config)) => format!("seen {}", config.version),
                Output::Config(ConfigStep::Activate(config)) => {
                    format!("active {}", config.version)
                }
                Output::ReadDigest { zxid } => format!("read digest {}", text(zxid)),
                Output::Withdrawn { zxid } => format!("withdrawn {}", text(zxid)),
                Output::Peer(PeerStep::Listen { on, port: LearnerPort::Quorum }) => {
                    format!("listen {on}")
                }
                Output::Peer(PeerStep::Listen { on, port }) => format!("listen {on} {port:?}"),
                Output::Peer(PeerStep::Send { link, packet }) => {
                    format!("{}{}", self.link_text(link), packet_text(&packet))
                }
                Output::Peer(PeerStep::Close { link }) => format!("{}close", self.link_text(link)),
                Output::Peer(PeerStep::Synchronise { link, job }) => format!(
                    "{}job {} snap={} files={} cached={:?} through={}",
                    self.link_text(link),
                    text(job.peer_last),
                    job.must_snap,
                    text(job.files_through),
                    job.cached.iter().map(|(zxid, _)| text(*zxid)).collect::<Vec<_>>(),
                    text(job.through)
                ),
                Output::Role(RoleChange::Look { reason }) => format!("look: {reason}"),
                Output::Role(RoleChange::Lead { epoch }) => format!("lead {epoch}"),
                Output::Role(RoleChange::Serve) => "serve".to_owned(),
                Output::Client(ClientEvent::Request { link, session, cxid, op, body, auth }) => {
                    let auth: Vec<_> = auth.iter().flat_map(AuthIds::iter).collect();
                    format!(
                        "{}request {} {cxid} {} {body:?} {auth:?}",
                        self.link_text(link),
                        session.0,
                        op.0
                    )
                }
                Output::Client(ClientEvent::Touched { sessions, .. }) => {
                    format!("touched {sessions:?}")
                }
                Output::Client(ClientEvent::Closed { from, sessions }) => {
                    format!("{} closed on {}", sessions.len(), from.0)
                }
                Output::Client(ClientEvent::Revalidate { link, session, timeout_ms }) => {
                    format!("{}revalidate {} {timeout_ms}", self.link_text(link), session.0)
                }
                Output::Client(ClientEvent::Ping { zxid }) => format!("ping {}", text(zxid)),
                Output::Client(ClientEvent::SessionReportDue) => "report sessions".to_owned(),
                Output::Client(ClientEvent::Revalidated { session, is_valid }) => {
                    format!("revalidated {} {is_valid}", session.0)
                }
                Output::Client(ClientEvent::ResumedElsewhere { session }) => {
                    format!("disowned {session}")
                }
                Output::Client(ClientEvent::Moved { session }) => format!("moved {}", session.0),
                Output::Client(ClientEvent::Synced) => "synced".to_owned(),
                Output::Client(ClientEvent::SyncDone { ticket }) => format!("sync {ticket} done"),
                Output::SaveConfirmation => "save confirmation".to_owned(),
                Output::SaveSessionKey(record) => format!("save key {:?}", record.phase),
                Output::Client(ClientEvent::RangeWanted) => "range wanted".to_owned(),
                Output::Client(ClientEvent::CloseOrphans) => "close orphans".to_owned(),
                Output::Client(ClientEvent::RetireSecretPasswords) => "retire passwords".to_owned(),
            });
        }
        lines
    }

    fn link_text(&self, link: LinkId) -> String {
        if link == self.dialled { String::new() } else { format!("{}> ", link.0) }
    }

    fn handle(&mut self, input: Input) -> Vec<String> {
        self.peer.handle(self.now_ms, input);
        self.take_outputs()
    }

    fn done(&mut self) -> Vec<String> {
        self.handle(Input::Done { step: self.step })
    }

    /// Gives it a packet of the leader.
    fn leader_sends(&mut self, packet: Packet) -> Vec<String> {
        let link = self.dialled;
        self.handle(Input::Packet { link, packet })
    }

    fn leader_sends_plain(&mut self, kind: PacketKind, zxid: Zxid) -> Vec<String> {
        self.leader_sends(Packet::new(kind, zxid))
    }

    fn proposed(&mut self, zxid: Zxid) -> Vec<String> {
        self.leader_sends(Packet::with_data(PacketKind::PROPOSAL, zxid, payload(zxid)))
    }

    /// Gives it a packet of a learner.
    fn learner_sends(&mut self, link: u64, packet: Packet) -> Vec<String> {
        self.handle(Input::Packet { link: LinkId(link), packet })
    }

    fn learner_sends_plain(&mut self, link: u64, kind: PacketKind, zxid: Zxid) -> Vec<String> {
        self.learner_sends(link, Packet::new(kind, zxid))
    }

    /// Lets time pass until the next timer.
    fn sleep(&mut self) -> Vec<String> {
        self.now_ms = self.peer.next_timer_ms().expect("a timer").max(self.now_ms);
        self.handle(Input::Tick)
    }

    fn notification(
        &mut self,
        from: i64,
        state: PeerState,
        leader: i64,
        zxid: Zxid,
        epoch: i64,
    ) -> Vec<String> {
        let message = encode_notification(state, Sid(leader), zxid.0, 1, epoch, "version=0");
        self.handle(Input::Notification { from: Sid(from), message })
    }

    /// Tells it that server 3 leads and server 2 follows.
    fn find_leader(&mut self) -> Vec<String> {
        self.notification(3, PeerState::Leading, 3, z(9, 9), 9);
        self.notification(2, PeerState::Following, 3, z(9, 9), 9)
    }

    /// Opens the link that it has dialled.
    fn link_up(&mut self) -> Vec<String> {
        self.handle(Input::LinkUp { link: self.dialled })
    }

    /// Lets it promise the leader's epoch, durably.
    fn accept_epoch(&mut self, epoch: u32) {
        self.leader_sends(leader_info(epoch));
        self.done();
    }

    fn propose(&mut self) -> Vec<String> {
        let zxid = self.peer.next_zxid();
        self.handle(Input::Propose { zxid, payload: payload(zxid) })
    }
}

fn packet_text(packet: &Packet) -> String {
    let mut line = format!("{} {}", packet.kind, text(packet.zxid));
    match (packet.kind, packet.data.as_deref()) {
        (_, None) => {}
        (PacketKind::ACKEPOCH, Some(data)) => {
            line += &format!(" {}", i32::from_be_bytes(data.try_into().unwrap()))
        }
        (PacketKind::PROPOSAL | PacketKind::INFORM, Some(data)) => {
            assert_eq!(data, payload(packet.zxid))
        }
        (_, Some(data)) => line += &format!(" {} bytes", data.len()),
    }
    line
}

fn three() -> Config {
    Config::majority(
        (1..=3).map(|sid| (Sid(sid), Member::participant("localhost", 2888, 3888))).collect(),
    )
}

fn durable(last_zxid: Zxid, accepted: i64, current: i64) -> DurableState {
    DurableState { last_zxid, accepted, current, ..DurableState::default() }
}

/// Returns server 1 with an open link to its leader, server 3.
fn learner(durable: DurableState) -> Server {
    learner_with(durable, PeerOptions::new(Sid(1)))
}

fn learner_with(durable: DurableState, options: PeerOptions) -> Server {
    let accepted = durable.accepted;
    let mut server = Server::member_with(&three(), durable, options);
    assert_eq!(server.take_outputs(), NOTHING);
    assert_eq!(server.find_leader(), ["dial 3"]);
    assert_eq!(server.peer.role(), Role::Following);
    let hello = server.link_up();
    assert_eq!(hello, [format!("FOLLOWERINFO {accepted}:0 86 bytes")]);
    server
}

fn leader_info(epoch: u32) -> Packet {
    Packet::with_data(PacketKind::LEADERINFO, z(epoch, 0), Bytes::from_static(&[0, 1, 0, 0]))
}

fn new_leader(epoch: u32) -> Packet {
    Packet::with_data(PacketKind::NEWLEADER, z(epoch, 0), Bytes::from_static(b"version=0"))
}

/// Returns a follower at 2:3 that has caught up with leader 3 in epoch 5.
fn serving() -> Server {
    let mut server = learner(durable(z(2, 3), 2, 2));
    assert_eq!(synchronised(&mut server), ["ACK 5:0", "serve"]);
    server
}

fn synchronised(server: &mut Server) -> Vec<String> {
    server.accept_epoch(5);
    server.leader_sends_plain(PacketKind::DIFF, z(2, 3));
    server.leader_sends(new_leader(5));
    server.done();
    server.leader_sends_plain(PacketKind::UPTODATE, Zxid(-1))
}

#[test]
fn a_follower_is_synchronised_by_diff() {
    let mut server = learner(durable(z(2, 3), 2, 2));
    assert_eq!(server.leader_sends(leader_info(5)), ["accept 5", "barrier"]);
    assert_eq!(server.done(), ["ACKEPOCH 2:3 2"]);
    assert_eq!(server.leader_sends_plain(PacketKind::DIFF, z(4, 1)), NOTHING);
    assert_eq!(server.proposed(z(2, 4)), ["append 2:4"]);
    assert_eq!(
        server.leader_sends_plain(PacketKind::COMMIT, z(2, 4)),
        NOTHING,
        "nothing reaches the tree before UPTODATE"
    );
    assert_eq!(
        server.proposed(z(2, 4)),
        NOTHING,
        "a proposal that the catch-up has brought already"
    );
    assert_eq!(server.proposed(z(4, 1)), ["announce 4", "append 4:1"]);
    assert_eq!(server.leader_sends_plain(PacketKind::COMMIT, z(4, 1)), NOTHING);
    assert_eq!(server.leader_sends(new_leader(5)), ["commit epoch 5", "barrier"]);
    assert_eq!(server.proposed(z(5, 1)), ["append 5:1"], "the epoch is announced by then");
    assert_eq!(
        server.handle(Input::LogSynced { through: z(5, 1) }),
        NOTHING,
        "no proposal is acknowledged before NEWLEADER"
    );
    assert_eq!(server.peer.epoch(), 2, "not before it is durable");
    assert_eq!(server.done(), ["ACK 5:0", "ACK 5:1"]);
    assert_eq!(server.peer.epoch(), 5);
    assert_eq!(
        server.leader_sends_plain(PacketKind::PING, z(5, 1)),
        NOTHING,
        "Java does not answer it yet"
    );
    assert_eq!(
        server.leader_sends_plain(PacketKind::COMMIT, z(5, 1)),
        NOTHING,
        "newleader-first: it finds its place"
    );
    assert!(!server.peer.is_serving());
    assert_eq!(
        server.leader_sends_plain(PacketKind::UPTODATE, Zxid(-1)),
        ["ACK 5:0", "commit 2:4", "commit 4:1", "commit 5:1", "serve"]
    );
    assert!(server.peer.is_serving());
    assert_eq!((server.peer.upstream(), server.peer.last_committed()), (Some(Sid(3)), z(5, 1)));
}

#[test]
fn a_follower_acknowledges_each_proposal_once_it_is_durable() {
    let mut server = serving();
    for counter in 1..=3 {
        assert_eq!(server.proposed(z(5, counter)), [format!("append 5:{counter}")]);
    }
    assert_eq!(
        server.leader_sends_plain(PacketKind::COMMIT, z(5, 1)),
        ["commit 5:1"],
        "a quorum of others was faster"
    );
    assert_eq!(server.handle(Input::LogSynced { through: z(5, 2) }), ["ACK 5:1", "ACK 5:2"]);
    assert_eq!(server.handle(Input::LogSynced { through: z(5, 2) }), NOTHING);
    assert_eq!(server.leader_sends_plain(PacketKind::COMMIT, z(5, 2)), ["commit 5:2"]);
    assert_eq!(
        server.leader_sends_plain(PacketKind::COMMIT, z(5, 2)),
        NOTHING,
        "nothing of it is pending"
    );
    assert_eq!(server.handle(Input::LogSynced { through: z(5, 3) }), ["ACK 5:3"]);
    assert_eq!(server.peer.outstanding(), 1);
}

#[test]
fn a_follower_answers_pings_and_forwards_syncs_and_requests() {
    let mut server = serving();
    assert_eq!(server.leader_sends_plain(PacketKind::PING, z(5, 0)), ["ping 5:0"]);
    server.peer.answer_ping(z(5, 0), &[(SessionId(7), 4000)]);
    assert_eq!(server.take_outputs(), ["PING 5:0 12 bytes"]);
    server.peer.request(SessionId(7), 1, OpCode::SYNC, Bytes::from_static(b"/a"), None);
    assert_eq!(server.take_outputs(), ["REQUEST -1:4294967295 18 bytes"]);
    assert_eq!(server.leader_sends_plain(PacketKind::SYNC, Zxid::ZERO), ["synced"]);
    server.peer.revalidate(SessionId(7), 4000);
    assert_eq!(server.take_outputs(), ["REVALIDATE -1:4294967295 12 bytes"]);
    let answer = Packet::with_data(
        PacketKind::REVALIDATE,
        Zxid(-1),
        packet::encode_revalidated(SessionId(7), true),
    );
    assert_eq!(server.leader_sends(answer), ["revalidated 7 true"]);
}

#[test]
fn a_follower_leaves_its_leader_after_a_protocol_error() {
    let broken = [
        (z(5, 2), PacketKind::PROPOSAL, "a gap in the leader's proposals"),
        (z(6, 1), PacketKind::PROPOSAL, "a gap in the leader's proposals"),
        (z(5, 2), PacketKind::COMMIT, "a commit that does not match the proposals"),
    ];
    for (zxid, kind, reason) in broken {
        let mut server = serving();
        let outputs = server.leader_sends(Packet::with_data(kind, zxid, payload(zxid)));
        assert_eq!(outputs, ["close".to_owned(), format!("look: {reason}"), "barrier".to_owned()]);
        assert_eq!(server.peer.role(), Role::Looking);
    }
    let mut server = serving();
    server.proposed(z(5, 1));
    server.proposed(z(5, 2));
    assert_eq!(
        server.leader_sends_plain(PacketKind::COMMIT, z(5, 2))[1],
        "look: a commit that does not match the proposals"
    );
}

#[test]
fn the_next_election_waits_for_the_disk() {
    let mut server = serving();
    server.proposed(z(5, 1));
    let link = server.dialled;
    assert_eq!(
        server.handle(Input::LinkDown { link }),
        ["look: lost the connection to the leader", "barrier"]
    );
    server.notification(3, PeerState::Leading, 3, z(9, 9), 9);
    assert_eq!(
        server.notification(2, PeerState::Following, 3, z(9, 9), 9),
        NOTHING,
        "nothing before the log is durable"
    );
    assert_eq!(server.peer.next_timer_ms(), None);
    assert_eq!(server.done(), ["dial 3"]);
    assert_eq!(server.peer.last_logged(), z(5, 1), "what was appended counts, committed or not");
}

#[test]
fn a_follower_answers_leaderinfo_according_to_its_accepted_epoch() {
    // The promised epoch, that of the history, whether it has a gap; the leader's epoch; the
    // answer.
    for (accepted, current, has_gap, epoch, answer) in [
        (2, 2, false, 5, vec!["accept 5", "barrier", "ACKEPOCH 2:3 2"]),
        (4, 2, false, 5, vec!["accept 5", "barrier", "ACKEPOCH 2:3 2"]),
        // The epoch was promised before, perhaps to another leader (`epoch-promised-once`).
        (5, 2, false, 5, vec!["ACKEPOCH 2:3 -1"]),
        (
            6,
            2,
            false,
            5,
            vec!["close", "look: the leader's epoch is lower than the accepted epoch", "barrier"],
        ),
        (2, 2, true, 5, vec!["accept 5", "barrier", "ACKEPOCH 2:3 -1"]),
    ] {
        let mut server = learner(DurableState {
            standing: if has_gap { Standing::Gap } else { Standing::Whole },
            ..durable(z(2, 3), accepted, current)
        });
        let mut outputs = server.leader_sends(leader_info(epoch));
        if outputs.last().is_some_and(|last| last == "barrier") && outputs.len() == 2 {
            outputs.extend(server.done());
        }
        assert_eq!(outputs, answer, "promised {accepted}");
    }
}

#[test]
fn a_follower_truncates_its_uncommitted_transactions() {
    let mut server = learner(durable(z(2, 3), 2, 2));
    server.accept_epoch(5);
    assert_eq!(server.leader_sends_plain(PacketKind::TRUNC, z(2, 1)), ["truncate 2:1"]);
    assert_eq!(server.peer.last_logged(), z(2, 1));
    assert_eq!(server.proposed(z(3, 1)), ["announce 3", "append 3:1"]);
    server.leader_sends_plain(PacketKind::COMMIT, z(3, 1));
    assert_eq!(server.leader_sends(new_leader(5)), ["commit epoch 5", "barrier"]);
    assert_eq!(server.done(), ["ACK 5:0"]);
    assert_eq!(
        server.leader_sends_plain(PacketKind::UPTODATE, Zxid(-1)),
        ["ACK 5:0", "commit 3:1", "serve"]
    );

    let mut server = learner(durable(z(2, 3), 2, 2));
    server.accept_epoch(5);
    assert_eq!(
        server.leader_sends_plain(PacketKind::TRUNC, z(2, 4))[1],
        "look: the leader sent TRUNC with a zxid that this server does not have"
    );
}

#[test]
fn a_log_that_cannot_be_truncated_is_replaced_by_a_snapshot() {
    let mut server = learner(durable(z(2, 3), 2, 2));
    server.accept_epoch(5);
    server.leader_sends_plain(PacketKind::TRUNC, z(2, 1));
    server.proposed(z(3, 1));
    assert_eq!(server.handle(Input::TruncateRefused), ["resume", "close", "dial 3"]);
    assert_eq!(server.peer.last_logged(), z(2, 3));
    assert_eq!(server.link_up(), ["FOLLOWERINFO 5:0 86 bytes"]);
    assert_eq!(
        server.leader_sends(leader_info(5)),
        ["ACKEPOCH 0:0 -1"],
        "the promise was made; now only a snapshot will do"
    );
    assert_eq!(
        server.leader_sends_plain(PacketKind::DIFF, z(3, 1)),
        ["install 0:0"],
        "everything there is, instead"
    );
    assert_eq!(server.proposed(z(1, 1)), ["append 1:1"]);
    let link = server.dialled;
    let lost = server.handle(Input::LinkDown { link });
    assert_eq!(lost, ["abandon", "look: lost the connection to the leader", "barrier"]);
    assert_eq!(server.peer.last_logged(), z(2, 3), "the old history is what counts");
}

#[test]
fn a_learner_that_cannot_store_a_snapshot_retries_after_one_tick() {
    let mut server = learner(durable(z(2, 3), 2, 2));
    server.accept_epoch(5);
    server.leader_sends_plain(PacketKind::SNAP, z(4, 7));
    let link = server.dialled;
    assert_eq!(server.handle(Input::SnapshotNotStored { link: LinkId(link.0 + 1) }), NOTHING);
    assert_eq!(
        server.handle(Input::SnapshotNotStored { link }),
        ["close", "look: the leader's snapshot cannot be stored", "barrier"]
    );

    server.done();
    assert_eq!(server.peer.next_timer_ms(), Some(server.now_ms + TICK_MS));
    server.now_ms += TICK_MS;
    server.handle(Input::Tick);
    assert_eq!(server.find_leader(), ["dial 3"]);
}

#[test]
fn a_follower_is_synchronised_by_snapshot() {
    let mut server = learner(durable(z(2, 3), 2, 2));
    server.accept_epoch(5);
    assert_eq!(server.leader_sends_plain(PacketKind::SNAP, z(4, 7)), NOTHING);
    let link = server.dialled;
    assert_eq!(server.handle(Input::SnapshotReceived { link }), ["install 4:7"]);
    assert_eq!(
        server.proposed(z(4, 8)),
        ["append 4:8"],
        "the old history is what a restart begins with: its epoch stays"
    );
    server.leader_sends_plain(PacketKind::COMMIT, z(4, 8));
    assert_eq!(server.leader_sends(new_leader(5)), ["commit epoch 5", "barrier"]);
    assert_eq!(server.done(), ["ACK 5:0"]);
    assert_eq!(
        server.leader_sends_plain(PacketKind::UPTODATE, Zxid(-1)),
        ["ACK 5:0", "commit 4:8", "serve"]
    );
    let link = server.dialled;
    assert_eq!(
        server.handle(Input::LinkDown { link }).first().unwrap(),
        "look: lost the connection to the leader",
        "nothing to abandon"
    );
}

#[test]
fn out_of_order_packets_make_a_follower_leave_its_leader() {
    for (packet, reason) in [
        (Packet::new(PacketKind::UPTODATE, Zxid(-1)), "the leader's packets are out of order"),
        (new_leader(6), "NEWLEADER has the wrong epoch"),
    ] {
        let mut server = learner(durable(z(2, 3), 2, 2));
        server.accept_epoch(5);
        server.leader_sends_plain(PacketKind::DIFF, z(2, 3));
        assert_eq!(server.leader_sends(packet)[1], format!("look: {reason}"));
    }
    let mut server = learner(durable(z(2, 3), 2, 2));
    assert_eq!(server.leader_sends(new_leader(5))[1], "look: expected LEADERINFO from the leader");
}

#[test]
fn connecting_to_an_unreachable_leader_is_retried_with_backoff() {
    let mut server = Server::member(1, &three(), durable(z(2, 3), 2, 2), 500);
    server.find_leader();
    for pause_ms in [10, 20, 40, 80, 100, 100, 100, 100] {
        let (link, before_ms) = (server.dialled, server.now_ms);
        assert_eq!(server.handle(Input::LinkDown { link }), NOTHING);
        assert_eq!(server.sleep(), ["dial 3"]);
        assert_eq!(server.now_ms, before_ms + pause_ms);
    }
    let link = server.dialled;
    assert_eq!(
        server.handle(Input::LinkDown { link }),
        ["look: the leader cannot be reached", "barrier"]
    );
}

#[test]
fn a_follower_leaves_an_unresponsive_leader() {
    let mut server = learner(durable(z(2, 3), 2, 2));
    let started_ms = server.now_ms;
    assert_eq!(
        server.sleep(),
        ["close", "look: timed out synchronising with the leader", "barrier"]
    );
    assert_eq!(server.now_ms, started_ms + u64::from(INIT_LIMIT) * TICK_MS);

    let mut server = serving();
    server.now_ms += 3000;
    server.leader_sends_plain(PacketKind::PING, z(5, 0));
    let heard_ms = server.now_ms;
    assert_eq!(
        server.sleep(),
        ["close", "look: no packet from the leader within syncLimit", "barrier"]
    );
    assert_eq!(server.now_ms, heard_ms + u64::from(SYNC_LIMIT) * TICK_MS);
}

/// Progress alone would keep the observer connected while its sessions expire.
#[test]
fn an_observer_reports_progress_only_if_it_can_also_report_its_sessions() {
    let mut config = three();
    let voter = Member::participant("localhost", 2888, 3888);
    config.members.insert(Sid(4), Member { role: MemberRole::Observer, ..voter });
    for (request, reports) in [
        (packet::REPORT_WHILE_SERVING, &["report sessions", "PROGRESS -1:4294967295"][..]),
        (Zxid(-1), &[]),
    ] {
        let mut server = Server::member(4, &config, durable(z(2, 3), 2, 2), 500);
        server.find_leader();
        server.link_up();
        server.accept_epoch(5);
        server.leader_sends_plain(PacketKind::PROGRESS, request);
        server.leader_sends_plain(PacketKind::DIFF, z(2, 3));
        server.leader_sends(new_leader(5));
        server.done();
        server.leader_sends_plain(PacketKind::UPTODATE, Zxid(-1));
        server.now_ms += TICK_MS;
        let link = server.dialled;
        assert_eq!(server.handle(Input::Progress { link }), reports);
        assert_eq!(server.handle(Input::Progress { link }), NOTHING);
    }
}

#[test]
fn an_observer_logs_and_commits_inform_packets() {
    let mut config = three();
    config.members.insert(
        Sid(4),
        Member { role: MemberRole::Observer, ..Member::participant("localhost", 2888, 3888) },
    );
    let mut server = Server::member(4, &config, durable(z(2, 3), 2, 2), 500);
    assert_eq!(server.find_leader(), ["dial 3"]);
    assert_eq!(server.peer.role(), Role::Observing);
    let link = server.dialled;
    assert_eq!(server.link_up(), ["OBSERVERINFO 2:0 86 bytes"]);
    server.accept_epoch(5);
    server.leader_sends_plain(PacketKind::DIFF, z(2, 3));
    server.leader_sends(new_leader(5));
    let informed = Packet::with_data(PacketKind::INFORM, z(5, 1), payload(z(5, 1)));
    assert_eq!(server.leader_sends(informed), ["append 5:1"]);
    assert_eq!(server.done(), ["ACK 5:0"]);
    assert_eq!(
        server.leader_sends_plain(PacketKind::UPTODATE, Zxid(-1)),
        ["ACK 5:0", "commit 5:1", "serve"]
    );
    let informed = Packet::with_data(PacketKind::INFORM, z(5, 2), payload(z(5, 2)));
    assert_eq!(server.leader_sends(informed), ["append 5:2", "commit 5:2"]);
    let counts = server.peer.counts();
    assert_eq!(
        (counts.proposals_received, counts.commits_received),
        (0, 1),
        "what came before UPTODATE is not counted"
    );
    assert_eq!((counts.elections, counts.follower_syncs, counts.observer_syncs), (0, 0, 1));
    assert_eq!(
        server.handle(Input::LogSynced { through: z(5, 2) }),
        NOTHING,
        "an observer acknowledges nothing"
    );
    // It pauses, so that the voters find each other first.
    server.handle(Input::LinkDown { link });
    let ended_ms = server.now_ms;
    assert_eq!(server.done(), NOTHING);
    server.sleep();
    assert!(server.now_ms < ended_ms + 200 && server.peer.role() == Role::Looking);
    assert_eq!(server.find_leader(), ["dial 3"]);
}

/// It may have promised an epoch that never came about and nobody else knows.
#[test]
fn an_observer_accepts_a_leader_below_its_accepted_epoch_but_not_its_current_epoch() {
    let mut config = three();
    config.members.insert(
        Sid(4),
        Member { role: MemberRole::Observer, ..Member::participant("localhost", 2888, 3888) },
    );
    let registered = |current: i64| {
        let mut server = Server::member(4, &config, durable(z(2, 3), 7, current), 500);
        server.find_leader();
        assert_eq!(server.link_up(), ["OBSERVERINFO 7:0 86 bytes"]);
        server
    };
    let mut server = registered(5);
    assert_eq!(server.leader_sends(leader_info(5)), ["ACKEPOCH 2:3 -1"], "and promises nothing");
    server.leader_sends_plain(PacketKind::DIFF, z(2, 3));
    server.leader_sends(new_leader(5));
    server.done();
    assert!(
        server.leader_sends_plain(PacketKind::UPTODATE, Zxid(-1)).contains(&"serve".to_owned())
    );

    let mut server = registered(6);
    let reply = server.leader_sends(leader_info(5));
    assert_eq!(
        reply,
        ["close", "look: the leader's epoch is lower than the accepted epoch", "barrier"]
    );
}

// --- The leader ---

/// Returns server 3, which was elected.
fn elected(durable: DurableState, cache_entries: usize) -> Server {
    elected_in(&three(), durable, cache_entries)
}

fn elected_in(config: &Config, durable: DurableState, cache_entries: usize) -> Server {
    let (last_zxid, current) = (durable.last_zxid, durable.current);
    let mut server = Server::member(3, config, durable, cache_entries);
    server.take_outputs();
    server.notification(1, PeerState::Looking, 3, last_zxid, current);
    assert_eq!(server.sleep(), ["listen true"]);
    assert_eq!(server.peer.role(), Role::Leading);
    server
}

fn info(kind: PacketKind, sid: i64, accepted: u32) -> Packet {
    let info = LearnerInfo {
        sid: Some(sid),
        protocol_version: PROTOCOL_VERSION,
        config_version: Some(0),
        is_oxkeeper: false,
        summary: None,
        supports_leases: false,
        supports_probes: false,
        supports_cumulative_commits: false,
        supports_digest_polls: false,
        supports_session_key: false,
    };
    Packet::with_data(kind, z(accepted, 0), info.encode())
}

fn ack_epoch(last: Zxid, current: i32) -> Packet {
    Packet::with_data(PacketKind::ACKEPOCH, last, Bytes::copy_from_slice(&current.to_be_bytes()))
}

fn joins(server: &mut Server, link: u64, sid: i64, accepted: u32) -> Vec<String> {
    server.handle(Input::LinkUp { link: LinkId(link) });
    server.learner_sends(link, info(PacketKind::FOLLOWERINFO, sid, accepted))
}

/// Returns server 3, which leads epoch 3 from 2:3. Server 1 follows on link 1.
fn established(cache_entries: usize) -> Server {
    established_in(&three(), cache_entries)
}

fn established_in(config: &Config, cache_entries: usize) -> Server {
    let mut server = elected_in(config, durable(z(2, 3), 2, 2), cache_entries);
    assert_eq!(joins(&mut server, 1, 1, 2), ["accept 3", "barrier", "1> LEADERINFO 3:0 4 bytes"]);
    assert_eq!(server.done(), NOTHING);
    let synchronised = server.learner_sends(1, ack_epoch(z(2, 3), 2));
    assert_eq!(synchronised[..3], ["commit epoch 3", "barrier", "1> DIFF 2:3"]);
    assert!(synchronised[3].starts_with("1> NEWLEADER 3:0 "), "{synchronised:?}");
    assert_eq!(
        server.learner_sends_plain(1, PacketKind::ACK, z(3, 0)),
        NOTHING,
        "our own epoch is not durable"
    );
    assert_eq!(server.done(), ["lead 3", "1> UPTODATE -1:4294967295"]);
    assert_eq!(server.learner_sends_plain(1, PacketKind::ACK, z(3, 0)), NOTHING);
    server
}

#[test]
fn a_leader_is_established_by_a_quorum() {
    let mut server = established(500);
    assert!(server.peer.is_serving());
    assert_eq!(
        (server.peer.epoch(), server.peer.last_proposed(), server.peer.next_zxid()),
        (3, z(3, 0), z(3, 1))
    );
    assert_eq!(server.propose(), ["1> PROPOSAL 3:1", "append 3:1"]);
    assert_eq!(server.propose(), ["1> PROPOSAL 3:2", "append 3:2"]);
    assert_eq!(
        server.learner_sends_plain(1, PacketKind::ACK, z(3, 1)),
        NOTHING,
        "its own log is not durable"
    );
    assert_eq!(
        server.handle(Input::LogSynced { through: z(3, 2) }),
        ["commit 3:1", "1> COMMIT 3:1"]
    );
    assert_eq!(
        server.learner_sends_plain(1, PacketKind::ACK, z(3, 2)),
        ["commit 3:2", "1> COMMIT 3:2"]
    );
    assert_eq!(server.peer.outstanding(), 0);
}

#[test]
fn a_leader_reports_its_counters_and_its_state() {
    let mut server = established(500);
    let view = server.peer.leading().expect("it leads");
    assert_eq!((view.since_ms, view.pending_syncs, view.proposal_sizes), (server.now_ms, 0, None));
    let counts = server.peer.counts();
    assert_eq!(
        (counts.looking_count, counts.elections, counts.diffs, counts.proposals, counts.commits),
        (1, 1, 1, 0, 0)
    );
    assert_eq!(counts.last_election_ms, 200, "a winning vote stands for so long");
    server.propose();
    assert_eq!(server.peer.leading().and_then(|view| view.proposal_sizes), Some([3; 3]), "\"3:1\"");
    for _ in 2..=10 {
        server.propose();
    }
    assert_eq!(
        server.peer.leading().and_then(|view| view.proposal_sizes),
        Some([4, 3, 4]),
        "\"3:10\""
    );
    server.handle(Input::Sync { origin: SyncOrigin::Local(1) });
    assert_eq!(server.peer.leading().map(|view| view.pending_syncs), Some(1));
    server.handle(Input::LogSynced { through: z(3, 10) });
    server.learner_sends_plain(1, PacketKind::ACK, z(3, 2));
    let counts = server.peer.counts();
    assert_eq!((counts.proposals, counts.commits, counts.revalidations), (10, 2, 0));
    server.learner_sends(
        1,
        Packet::with_data(
            PacketKind::REVALIDATE,
            Zxid(-1),
            packet::encode_revalidate(SessionId(7), 4000),
        ),
    );
    assert_eq!(server.peer.counts().revalidations, 1);
    server.peer.reset_proposal_sizes();
    assert_eq!(server.peer.leading().and_then(|view| view.proposal_sizes), None);
    server.handle(Input::LinkDown { link: LinkId(1) });
    while server.peer.role() == Role::Leading {
        server.sleep();
    }
    assert_eq!(server.peer.leading(), None);
    server.done();
    assert_eq!(server.peer.counts().looking_count, 2);
}

#[test]
fn an_uncommitted_tail_is_committed_with_the_new_epoch() {
    // Server 3 has followed in epoch 3 and holds a proposal that was never committed.
    let mut server = established(500);
    server.propose();
    server.handle(Input::LogSynced { through: z(3, 1) });
    assert_eq!(
        server.handle(Input::LinkDown { link: LinkId(1) }),
        ["listen false", "look: not enough followers are synchronised", "barrier"]
    );
    server.done();
    server.notification(1, PeerState::Looking, 3, z(3, 1), 3);
    // Its second election is its second round.
    let message = encode_notification(PeerState::Looking, Sid(3), z(3, 1).0, 2, 3, "version=0");
    server.handle(Input::Notification { from: Sid(1), message });
    assert_eq!(server.sleep(), ["listen true"]);
    joins(&mut server, 2, 1, 3);
    server.done();
    let synchronised = server.learner_sends(2, ack_epoch(z(2, 3), 3));
    // A Java follower logs before NEWLEADER only what is followed by COMMIT.
    assert_eq!(synchronised[2..5], ["2> DIFF 3:1", "2> PROPOSAL 3:1", "2> COMMIT 3:1"]);
    server.done();
    assert_eq!(
        server.learner_sends_plain(2, PacketKind::ACK, z(4, 0)),
        ["commit 3:1", "lead 4", "2> UPTODATE -1:4294967295"]
    );
}

#[test]
fn a_late_learner_gets_commits_then_newleader_then_pending_proposals() {
    let mut server = established(500);
    for _ in 0..3 {
        server.propose();
    }
    server.handle(Input::LogSynced { through: z(3, 3) });
    server.learner_sends_plain(1, PacketKind::ACK, z(3, 1));
    let cases = [
        (PacketKind::FOLLOWERINFO, 2, z(2, 3), vec!["DIFF 3:1", "PROPOSAL 3:1", "COMMIT 3:1"]),
        (PacketKind::FOLLOWERINFO, 2, z(3, 1), vec!["DIFF 3:1"]),
        // It has an uncommitted transaction, and is truncated to the committed ones.
        (PacketKind::FOLLOWERINFO, 2, z(3, 2), vec!["TRUNC 3:1"]),
        // Java's server may keep what it should truncate, once a later epoch has begun.
        (
            PacketKind::FOLLOWERINFO,
            2,
            z(2, 9),
            vec!["job 2:9 snap=true files=2:3 cached=[\"3:1\"] through=3:1"],
        ),
        (
            PacketKind::FOLLOWERINFO,
            2,
            z(2, 1),
            vec!["job 2:1 snap=false files=2:3 cached=[\"3:1\"] through=3:1"],
        ),
        (
            PacketKind::FOLLOWERINFO,
            2,
            z(0, 0),
            vec!["job 0:0 snap=true files=2:3 cached=[\"3:1\"] through=3:1"],
        ),
        (PacketKind::OBSERVERINFO, 7, z(3, 1), vec!["DIFF 3:1"]),
    ];
    for (number, (kind, sid, last, first)) in (10..).zip(cases) {
        server.handle(Input::LinkUp { link: LinkId(number) });
        assert_eq!(
            server.learner_sends(number, info(kind, sid, 2)),
            [format!("{number}> LEADERINFO 3:0 4 bytes")]
        );
        let mut lines = server.learner_sends(number, ack_epoch(last, -1));
        lines.retain(|line| !line.ends_with("close"));
        let lines: Vec<String> =
            lines.iter().map(|line| line.replace(&format!("{number}> "), "")).collect();
        let (sent, rest) = lines.split_at(first.len());
        assert_eq!(sent, first, "from {last}");
        assert!(rest[0].starts_with("NEWLEADER 3:0 "), "{rest:?}");
        let outstanding: &[&str] =
            if kind == PacketKind::OBSERVERINFO { &[] } else { &["PROPOSAL 3:2", "PROPOSAL 3:3"] };
        assert_eq!(rest[1..], *outstanding);
    }
    assert_eq!(
        server.learner_sends_plain(16, PacketKind::ACK, z(3, 0)),
        ["16> UPTODATE -1:4294967295"]
    );
    let committed = server.learner_sends_plain(1, PacketKind::ACK, z(3, 2));
    assert_eq!(committed, ["commit 3:2", "1> COMMIT 3:2", "15> COMMIT 3:2", "16> INFORM 3:2"]);
}

/// Once a Java leader has proposed something, it sends a snapshot to whoever has a tail of an
/// earlier epoch. What comes instead if the learner leaves that tail out: each row has the packets
/// and what they cause.
#[test]
fn a_learner_truncates_its_own_log_to_avoid_a_snapshot_from_zookeeper() {
    let rows: [(&[Zxid], &[&str], &[&str]); 4] = [
        (&[z(6, 1)], &["truncate 5:1", "announce 6", "append 6:1"], &["commit epoch 7", "barrier"]),
        (
            &[z(5, 2), z(6, 1)],
            &["truncate 5:2", "announce 6", "append 6:1"],
            &["commit epoch 7", "barrier"],
        ),
        (
            &[z(5, 2), z(5, 3), z(6, 1)],
            &["announce 6", "append 6:1"],
            &["commit epoch 7", "barrier"],
        ),
        (&[z(5, 2)], &[], &["truncate 5:2", "commit epoch 7", "barrier"]),
    ];
    for (history, early, late) in rows {
        let mut server = serving();
        (1..=3).for_each(|counter| drop(server.proposed(z(5, counter))));
        server.leader_sends_plain(PacketKind::COMMIT, z(5, 1));
        let link = server.dialled;
        server.handle(Input::LinkDown { link });
        server.find_leader();
        assert_eq!(server.done(), ["dial 3"]);
        server.link_up();
        server.leader_sends(leader_info(7));
        assert_eq!(server.done(), ["ACKEPOCH 5:3 5"]);
        assert_eq!(
            server.leader_sends_plain(PacketKind::SNAP, z(6, 1)).last().map(String::as_str),
            Some("dial 3")
        );
        server.link_up();
        assert_eq!(server.leader_sends(leader_info(7)), ["ACKEPOCH 5:1 -1"]);
        assert_eq!(server.leader_sends_plain(PacketKind::DIFF, z(6, 1)), NOTHING);
        let mut outputs = Vec::new();
        for zxid in history {
            outputs.extend(server.proposed(*zxid));
            outputs.extend(server.leader_sends_plain(PacketKind::COMMIT, *zxid));
        }
        assert_eq!(outputs, early);
        assert_eq!(server.leader_sends(new_leader(7)), late);
        assert_eq!(server.done(), ["ACK 7:0"]);
        let committed: Vec<String> =
            history.iter().map(|zxid| format!("commit {}", text(*zxid))).collect();
        assert_eq!(
            server.leader_sends_plain(PacketKind::UPTODATE, Zxid(-1)),
            [&["ACK 7:0".to_owned()], &committed[..], &["serve".to_owned()]].concat()
        );
    }
}

#[test]
fn an_oxkeeper_learner_is_truncated_across_epochs() {
    let mut server = established(500);
    server.propose();
    server.handle(Input::LogSynced { through: z(3, 1) });
    server.learner_sends_plain(1, PacketKind::ACK, z(3, 1));
    server.handle(Input::LinkUp { link: LinkId(2) });
    let oxkeeper_info = LearnerInfo {
        sid: Some(2),
        protocol_version: PROTOCOL_VERSION,
        config_version: Some(0),
        is_oxkeeper: true,
        summary: None,
        supports_leases: false,
        supports_probes: false,
        supports_cumulative_commits: false,
        supports_digest_polls: false,
        supports_session_key: false,
    };
    server.learner_sends(
        2,
        Packet::with_data(PacketKind::FOLLOWERINFO, z(2, 0), oxkeeper_info.encode()),
    );
    assert_eq!(
        server.learner_sends(2, ack_epoch(z(2, 9), 2))[..3],
        ["2> TRUNC 2:3", "2> PROPOSAL 3:1", "2> COMMIT 3:1"]
    );
}

/// The same zxid with another mark means another history.
#[test]
fn a_learner_with_a_diverged_history_gets_a_snapshot() {
    for (oxkeeper_info, mark, first) in [
        (Mark(5), Mark(5), "1> DIFF 2:3"),
        (Mark(5), Mark(7), "1> job 2:3 snap=true files=2:3 cached=[] through=2:3"),
        // The log may tell more than the memory.
        (Mark::UNKNOWN, Mark(7), "1> job 2:3 snap=false files=2:3 cached=[] through=2:3"),
    ] {
        let mut server =
            elected(DurableState { last_mark: oxkeeper_info, ..durable(z(2, 3), 2, 2) }, 500);
        let summary = HistorySummary {
            was_member: true,
            current: 2,
            last: Milestone { zxid: z(2, 3), mark },
            ..HistorySummary::default()
        };
        let info = LearnerInfo {
            sid: Some(1),
            protocol_version: PROTOCOL_VERSION,
            config_version: Some(0),
            is_oxkeeper: true,
            summary: Some(summary),
            supports_leases: false,
            supports_probes: false,
            supports_cumulative_commits: false,
            supports_digest_polls: false,
            supports_session_key: false,
        };
        server.handle(Input::LinkUp { link: LinkId(1) });
        server
            .learner_sends(1, Packet::with_data(PacketKind::FOLLOWERINFO, z(2, 0), info.encode()));
        server.done();
        let lines = server.learner_sends(1, ack_epoch(z(2, 3), 2));
        assert!(lines.iter().any(|line| line == first), "{lines:?}");
    }
}

/// After a start only the end of the history is in memory, so the disk compares what it cuts.
#[test]
fn trunc_carries_the_hash_of_the_last_kept_transaction() {
    for (at_truncation, expected) in [
        (Milestone { zxid: z(2, 1), mark: Mark(7) }, &["truncate 2:1 mark=7"][..]),
        (Milestone { zxid: z(2, 3), mark: Mark(7) }, &["truncate 2:1"]),
        (Milestone { zxid: z(2, 3), mark: Mark(8) }, &["close", "dial 3"]),
    ] {
        let mut server = learner(DurableState { last_mark: Mark(7), ..durable(z(2, 3), 2, 2) });
        server.accept_epoch(5);
        assert_eq!(
            server.leader_sends(Packet::with_data(
                PacketKind::TRUNC,
                z(2, 1),
                encode_milestones(&[at_truncation])
            )),
            expected,
            "{at_truncation:?}"
        );
    }
}

/// The simulator seldom meets these situations.
#[test]
#[cfg(debug_assertions)]
fn each_injected_history_check_bug_is_detected() {
    use oxkeeper_proto::{Mutant, mutant};

    let tests: [(Mutant, fn()); 3] = [
        (Mutant::CommittedGivenUp, a_learner_never_discards_committed_transactions),
        (Mutant::HistoriesMixed, a_learner_with_a_diverged_history_gets_a_snapshot),
        (Mutant::StrangerDeposes, a_member_that_accepted_a_later_epoch_triggers_an_election),
    ];
    assert_eq!(
        tests.map(|(bug, _)| bug),
        [
            Mutant::DIVERGED_HISTORY_MUTANTS[0].0,
            Mutant::DIVERGED_HISTORY_MUTANTS[1].0,
            Mutant::DIVERGED_HISTORY_MUTANTS[2].0
        ]
    );
    for (bug, test) in tests {
        mutant::select(Some(bug));
        let outcome = std::panic::catch_unwind(test);
        mutant::select(None);
        assert!(outcome.is_err(), "{bug:?}");
    }
}

/// Java's followers before 3.9.3 log the transactions of a DIFF like any proposal.
#[test]
fn a_follower_may_acknowledge_the_transactions_of_its_catch_up() {
    let mut server = established(500);
    server.propose();
    server.handle(Input::LogSynced { through: z(3, 1) });
    server.learner_sends_plain(1, PacketKind::ACK, z(3, 1));
    joins(&mut server, 2, 2, 2);
    server.learner_sends(2, ack_epoch(z(2, 3), 2));
    // The acknowledgements may come before the one of NEWLEADER, or after it.
    for early in [z(2, 2), z(3, 1)] {
        assert_eq!(server.learner_sends_plain(2, PacketKind::ACK, early), NOTHING, "{early}");
    }
    assert_eq!(
        server.learner_sends_plain(2, PacketKind::ACK, z(3, 0)),
        ["2> UPTODATE -1:4294967295"]
    );
    for late in [z(2, 3), z(3, 1)] {
        assert_eq!(server.learner_sends_plain(2, PacketKind::ACK, late), NOTHING, "{late}");
    }
    server.propose();
    server.handle(Input::LogSynced { through: z(3, 2) });
    assert_eq!(
        server.learner_sends_plain(2, PacketKind::ACK, z(3, 2)),
        ["commit 3:2", "1> COMMIT 3:2", "2> COMMIT 3:2"]
    );
}

#[test]
fn the_ack_timeout_for_proposals_during_a_catch_up_starts_after_it() {
    let mut server = established(500);
    joins(&mut server, 2, 2, 2);
    server.learner_sends(2, ack_epoch(z(2, 3), 2));
    server.propose();
    server.handle(Input::LogSynced { through: z(3, 1) });
    server.learner_sends_plain(1, PacketKind::ACK, z(3, 1));
    let limit_ms = u64::from(SYNC_LIMIT) * TICK_MS;
    // Waits until it is dropped, while the other follower answers.
    let wait = |server: &mut Server, until_ms: u64| {
        while server.now_ms < until_ms {
            if server.sleep().iter().any(|line| line == "2> close") {
                break;
            }
            server.learner_sends_plain(1, PacketKind::PING, z(3, 1));
        }
        server.now_ms
    };
    let proposed_ms = server.now_ms;
    let synchronised_ms = wait(&mut server, proposed_ms + limit_ms + TICK_MS);
    assert_eq!(
        server.learner_sends_plain(2, PacketKind::ACK, z(3, 0)),
        ["2> UPTODATE -1:4294967295"]
    );
    server.learner_sends_plain(2, PacketKind::PING, z(3, 1));
    assert!(wait(&mut server, synchronised_ms + 2 * limit_ms) >= synchronised_ms + limit_ms);
}

#[test]
fn a_follower_stays_while_it_works_off_the_backlog_of_a_long_catch_up() {
    let mut server = established(500);
    server.handle(Input::LinkUp { link: LinkId(2) });
    let mut oxkeeper_info = info(PacketKind::FOLLOWERINFO, 2, 2);
    let described =
        LearnerInfo { is_oxkeeper: true, ..LearnerInfo::decode(oxkeeper_info.data.as_deref()) };
    oxkeeper_info.data = Some(described.encode());
    server.learner_sends(2, oxkeeper_info);
    server.learner_sends(2, ack_epoch(z(2, 3), 2));
    let limit_ms = u64::from(SYNC_LIMIT) * TICK_MS;
    // Both followers answer pings. Returns whether the second one stays.
    let stays_for = |server: &mut Server, ms: u64, links: &[u64]| {
        let until_ms = server.now_ms + ms;
        while server.now_ms < until_ms {
            if server.sleep().iter().any(|line| line == "2> close") {
                return false;
            }
            for link in links {
                server.learner_sends_plain(*link, PacketKind::PING, z(3, 1));
            }
        }
        true
    };
    let commit = |server: &mut Server, counter| {
        server.propose();
        server.handle(Input::LogSynced { through: z(3, counter) });
        server.learner_sends_plain(1, PacketKind::ACK, z(3, counter));
    };
    (1..=10).for_each(|counter| commit(&mut server, counter));
    assert!(stays_for(&mut server, limit_ms + TICK_MS, &[1]));
    server.learner_sends_plain(2, PacketKind::ACK, z(3, 0));
    for counter in 1..=8 {
        server.learner_sends_plain(2, PacketKind::ACK, z(3, counter));
        commit(&mut server, 10 + counter);
        assert!(stays_for(&mut server, limit_ms / 2, &[1, 2]), "at {counter}");
    }
    assert!(!stays_for(&mut server, limit_ms, &[1, 2]), "it makes no progress");
}

#[test]
fn a_follower_stays_while_it_acknowledges_a_burst_and_is_dropped_when_it_stops() {
    let mut server = established(500);
    for _ in 0..10 {
        server.propose();
    }
    let limit_ms = u64::from(SYNC_LIMIT) * TICK_MS;
    let stays_for = |server: &mut Server, ms: u64| {
        let until_ms = server.now_ms + ms;
        while server.now_ms < until_ms {
            if server.sleep().iter().any(|line| line == "1> close") {
                return false;
            }
            server.learner_sends_plain(1, PacketKind::PING, z(3, 1));
        }
        true
    };
    for counter in 1..=8 {
        server.learner_sends_plain(1, PacketKind::ACK, z(3, counter));
        assert!(stays_for(&mut server, limit_ms - TICK_MS), "at {counter}");
    }
    assert!(!stays_for(&mut server, 2 * TICK_MS), "it only answers PINGs");
}

#[test]
fn a_zookeeper_follower_gets_init_limit_for_the_proposals_after_its_catch_up() {
    let mut server = established(500);
    server.propose();
    server.handle(Input::LinkUp { link: LinkId(2) });
    server.learner_sends(2, info(PacketKind::FOLLOWERINFO, 2, 2));
    server.learner_sends(2, ack_epoch(z(2, 3), 2));
    server.learner_sends_plain(2, PacketKind::ACK, z(3, 0));
    let joined_ms = server.now_ms;
    while !server.sleep().iter().any(|line| line == "2> close") {}
    assert_eq!(server.now_ms, joined_ms + u64::from(INIT_LIMIT) * TICK_MS);
}

#[test]
fn acknowledgements_on_an_older_link_do_not_count() {
    let mut server = established(500);
    server.propose();
    server.learner_sends_plain(1, PacketKind::ACK, z(3, 1));
    // Another server with its number is refused as long as the old link answers.
    server.handle(Input::LinkUp { link: LinkId(2) });
    assert_eq!(server.learner_sends(2, info(PacketKind::FOLLOWERINFO, 1, 3)), ["2> close"]);
    // It connects again, before its old link is closed, and is truncated.
    server.now_ms += TICK_MS;
    joins(&mut server, 3, 1, 3);
    let lines = server.learner_sends(3, ack_epoch(z(3, 1), -1));
    assert_eq!(lines[..2], ["1> close", "3> TRUNC 2:3"]);
    assert_eq!(
        server.handle(Input::LogSynced { through: z(3, 1) }),
        NOTHING,
        "server 1 may have cut it off"
    );
    server.learner_sends_plain(3, PacketKind::ACK, z(3, 0));
    assert_eq!(
        server.learner_sends_plain(3, PacketKind::ACK, z(3, 1)),
        ["commit 3:1", "3> COMMIT 3:1"]
    );
}

#[test]
fn learners_that_violate_the_protocol_are_dropped() {
    let later_config = LearnerInfo {
        sid: Some(2),
        protocol_version: PROTOCOL_VERSION,
        config_version: Some(1),
        is_oxkeeper: false,
        summary: None,
        supports_leases: false,
        supports_probes: false,
        supports_cumulative_commits: false,
        supports_digest_polls: false,
        supports_session_key: false,
    };
    let old_protocol = LearnerInfo {
        sid: Some(2),
        protocol_version: 1,
        config_version: Some(0),
        is_oxkeeper: false,
        summary: None,
        supports_leases: false,
        supports_probes: false,
        supports_cumulative_commits: false,
        supports_digest_polls: false,
        supports_session_key: false,
    };
    let cases: [(&str, Vec<Packet>); 5] = [
        (
            "a later configuration",
            vec![Packet::with_data(PacketKind::FOLLOWERINFO, z(2, 0), later_config.encode())],
        ),
        (
            "an old protocol",
            vec![Packet::with_data(PacketKind::FOLLOWERINFO, z(2, 0), old_protocol.encode())],
        ),
        ("something else first", vec![Packet::new(PacketKind::ACK, z(3, 0))]),
        (
            "no ACKEPOCH",
            vec![info(PacketKind::FOLLOWERINFO, 2, 2), Packet::new(PacketKind::ACK, z(3, 0))],
        ),
        (
            "another epoch's acknowledgement",
            vec![
                info(PacketKind::FOLLOWERINFO, 2, 2),
                ack_epoch(z(2, 3), 2),
                Packet::new(PacketKind::ACK, z(2, 0)),
            ],
        ),
    ];
    for (what, packets) in cases {
        let mut server = established(500);
        server.handle(Input::LinkUp { link: LinkId(2) });
        let last = packets
            .into_iter()
            .map(|packet| server.learner_sends(2, packet))
            .last()
            .expect("one at least");
        assert_eq!(last, ["2> close"], "{what}");
    }
    let mut server = established(500);
    assert_eq!(
        server.learner_sends_plain(1, PacketKind::ACK, z(3, 1)),
        ["1> close"],
        "it acknowledges what was not proposed"
    );
}

#[test]
fn a_follower_ahead_of_the_leader_does_not_count_towards_its_quorum() {
    for (last, current) in [(z(2, 4), 2), (z(1, 1), 3)] {
        let mut server = elected(durable(z(2, 3), 2, 2), 500);
        joins(&mut server, 1, 1, 3);
        server.done();
        assert_eq!(
            server.learner_sends(1, ack_epoch(last, current)),
            ["1> close"],
            "{last} {current}"
        );
    }
    // A promise that was given to another leader does not count either.
    let mut server = elected(durable(z(2, 3), 2, 2), 500);
    joins(&mut server, 1, 1, 3);
    server.done();
    assert_eq!(server.learner_sends(1, ack_epoch(z(2, 3), -1)), NOTHING);
    joins(&mut server, 2, 2, 2);
    assert_eq!(server.learner_sends(2, ack_epoch(z(2, 3), 2))[0], "commit epoch 4");
}

#[test]
fn a_member_that_accepted_a_later_epoch_triggers_an_election() {
    let promised = |sid, summary| {
        let info = LearnerInfo {
            sid: Some(sid),
            protocol_version: PROTOCOL_VERSION,
            config_version: Some(0),
            is_oxkeeper: true,
            summary,
            supports_leases: false,
            supports_probes: false,
            supports_cumulative_commits: false,
            supports_digest_polls: false,
            supports_session_key: false,
        };
        Packet::with_data(PacketKind::FOLLOWERINFO, z(6, 0), info.encode())
    };
    let connect = |server: &mut Server, packet| {
        server.handle(Input::LinkUp { link: LinkId(2) });
        server.learner_sends(2, packet)
    };
    let member = HistorySummary {
        was_member: true,
        current: 2,
        last: Milestone { zxid: z(2, 3), mark: Mark::UNKNOWN },
        ..HistorySummary::default()
    };
    // A server with an unknown or later history deposes no leader
    // (`foreign-server-forces-no-election`).
    let mut server = established(500);
    assert_eq!(
        connect(&mut server, info(PacketKind::FOLLOWERINFO, 2, 6)),
        ["2> LEADERINFO 3:0 4 bytes"],
        "as Java"
    );
    let mut server = established(500);
    assert_eq!(
        connect(&mut server, promised(2, None)),
        ["2> LEADERINFO 3:0 4 bytes"],
        "an Oxkeeper that does not describe its history"
    );
    let mut server = established(500);
    assert_eq!(
        connect(&mut server, promised(2, Some(HistorySummary { current: 6, ..member }))),
        ["2> LEADERINFO 3:0 15 bytes"]
    );
    let mut server = established(500);
    assert_eq!(
        connect(&mut server, promised(2, Some(member))),
        [
            "1> close",
            "2> close",
            "listen false",
            "look: a follower has accepted a higher epoch",
            "barrier"
        ]
    );
    server.done();
    let message = encode_notification(PeerState::Looking, Sid(3), z(2, 3).0, 2, 3, "version=0");
    server.handle(Input::Notification { from: Sid(1), message });
    server.sleep();
    assert_eq!(joins(&mut server, 3, 1, 3), ["accept 7", "barrier", "3> LEADERINFO 7:0 4 bytes"]);
    // No election is held for an observer.
    let mut config = three();
    config.members.insert(
        Sid(9),
        Member { role: MemberRole::Observer, ..Member::participant("localhost", 2888, 3888) },
    );
    let mut server = established_in(&config, 500);
    server.handle(Input::LinkUp { link: LinkId(2) });
    assert_eq!(
        server.learner_sends(2, info(PacketKind::OBSERVERINFO, 9, 6))[0],
        "2> LEADERINFO 3:0 4 bytes"
    );
    // An epoch that would use up all others is ignored.
    let mut server = established(500);
    assert_eq!(joins(&mut server, 2, 2, i32::MAX as u32), ["2> LEADERINFO 3:0 4 bytes"]);
}

fn leader_info_with(epoch: u32, reply: LeaderInfo) -> Packet {
    Packet::with_data(PacketKind::LEADERINFO, z(epoch, 0), reply.encode())
}

/// Returns server 1, which is new and has elected server 3 before it has heard of server 2.
fn newcomer(leader_vote: (Zxid, i64)) -> Server {
    let mut server = Server::member_with(
        &three(),
        DurableState { standing: Standing::New, ..DurableState::default() },
        pseudo_cluster_options(1),
    );
    server.notification(3, PeerState::Looking, 3, leader_vote.0, leader_vote.1);
    assert_eq!(server.sleep(), ["dial 3"]);
    server.link_up();
    server
}

/// A new server gives up a leader that lacks what a voter has.
const LEFT: [&str; 3] = ["close", "look: a voter has newer data than the leader", "barrier"];

#[test]
fn a_new_server_waits_for_voters_that_may_have_newer_data() {
    // In a new ensemble nobody has a history. A server that becomes an ensemble has one, and may be
    // heard late.
    let mut server = newcomer((Zxid::ZERO, 0));
    assert_eq!(server.leader_sends(leader_info(1)), ["accept 1", "barrier"]);
    assert_eq!(server.done(), NOTHING);
    assert_eq!(
        server.notification(2, PeerState::Looking, 2, Zxid::ZERO, 0),
        ["ACKEPOCH 0:0 0"],
        "nobody has anything"
    );
    let mut server = newcomer((Zxid::ZERO, 0));
    server.leader_sends(leader_info(1));
    server.done();
    assert_eq!(server.sleep(), ["ACKEPOCH 0:0 0"], "server 2 is not there");
    let mut server = newcomer((Zxid::ZERO, 0));
    server.leader_sends(leader_info(1));
    server.done();
    assert_eq!(
        server.notification(2, PeerState::Looking, 2, z(0, 7), 0),
        LEFT,
        "server 2 has served alone"
    );
    // The leader has been part of an ensemble, and server 2 may hold what only those two have
    // acknowledged.
    let mut server = newcomer((z(2, 3), 2));
    server.leader_sends(leader_info(5));
    assert_eq!(server.done(), NOTHING);
    assert_eq!(
        server.notification(2, PeerState::Looking, 2, z(2, 1), 2),
        ["ACKEPOCH 0:0 0"],
        "it has not"
    );
    let mut server = newcomer((z(2, 3), 2));
    server.accept_epoch(5);
    assert_eq!(server.notification(2, PeerState::Looking, 2, z(2, 4), 2), LEFT, "it has");
    let mut server = newcomer((z(2, 3), 2));
    server.accept_epoch(5);
    assert_eq!(server.sleep(), ["ACKEPOCH 0:0 -1"], "it does not say");
    // A restored leader has not been part of one, and an established leader needs no promise.
    let leader_info_for = |was_member, is_established| {
        let (answer, keeper_features) = (HistoryMatch::Unknown, Features::NONE);
        leader_info_with(5, LeaderInfo { was_member, is_established, answer, keeper_features })
    };
    let mut server = newcomer((z(2, 3), 2));
    server.leader_sends(leader_info_for(false, false));
    assert_eq!(server.done(), NOTHING);
    assert_eq!(server.sleep(), ["ACKEPOCH 0:0 0"]);
    let mut server = newcomer((z(2, 3), 2));
    server.leader_sends(leader_info_for(true, true));
    assert_eq!(server.done(), ["ACKEPOCH 0:0 -1"]);
    // The operator has confirmed that server 2 is gone permanently.
    let durable = DurableState {
        standing: Standing::New,
        is_allowed_by_operator: true,
        ..DurableState::default()
    };
    let mut server = Server::member_with(&three(), durable, PeerOptions::new(Sid(1)));
    server.notification(3, PeerState::Looking, 3, z(2, 3), 2);
    server.sleep();
    server.link_up();
    server.leader_sends(leader_info(5));
    assert_eq!(server.done(), ["ACKEPOCH 0:0 0"]);
}

#[test]
fn a_new_server_founds_no_ensemble_beside_a_voter_in_a_later_epoch() {
    use PeerState::{Following, Leading, Looking, Observing};

    // The notifications of server 2: its state, its leader and its epoch. Server 7 is not listed.
    type Notifications<'a> = &'a [(PeerState, i64, i64)];
    let cases: [(Notifications<'_>, bool); 8] = [
        (&[(Leading, 2, 1)], false),
        (&[(Following, 7, 1)], false),
        (&[(Following, 3, 1)], false),
        (&[(Observing, 7, 1)], false),
        (&[(Following, 7, 1), (Looking, 7, 1)], false),
        // It takes part in the same first start, or was emptied.
        (&[(Following, 3, 0)], true),
        (&[(Following, 7, 1), (Looking, 2, 0)], true),
        (&[(Following, 7, 1), (Looking, 3, 0)], true),
    ];
    for (notifications, counts) in cases {
        for is_allowed_by_operator in [false, true] {
            let standing = Standing::New;
            let durable = DurableState { standing, is_allowed_by_operator, ..Default::default() };
            let mut server = Server::member_with(&three(), durable, pseudo_cluster_options(1));
            for (state, leader, epoch) in notifications {
                server.notification(2, *state, *leader, Zxid::ZERO, *epoch);
            }
            server.notification(3, Looking, 3, Zxid::ZERO, 0);
            server.sleep();
            server.link_up();
            server.leader_sends(leader_info(1));

            let mut answer = server.done();
            if answer.is_empty() {
                answer = server.sleep();
            }
            let expected = if counts { "ACKEPOCH 0:0 0" } else { "ACKEPOCH 0:0 -1" };
            assert_eq!(answer, [expected], "{notifications:?} {is_allowed_by_operator}");

            let obstacle = server.peer.waiting(server.now_ms).and_then(|it| it.obstacle);
            let expected = (!counts).then_some(oxkeeper_zab::Obstacle::VoterInLaterEpoch(Sid(2)));
            assert_eq!(obstacle, expected, "{notifications:?}");
        }
    }
}

#[test]
fn a_new_server_as_leader_waits_for_voters_that_may_have_newer_data() {
    let new = DurableState { standing: Standing::New, ..durable(z(2, 3), 2, 2) };
    for (was_member, established) in [(false, true), (true, false)] {
        let mut server = elected(new.clone(), 500);
        let summary = HistorySummary {
            was_member,
            current: 2,
            last: Milestone { zxid: z(2, 3), mark: Mark::UNKNOWN },
            ..HistorySummary::default()
        };
        let info = LearnerInfo {
            sid: Some(1),
            protocol_version: PROTOCOL_VERSION,
            config_version: Some(0),
            is_oxkeeper: true,
            summary: Some(summary),
            supports_leases: false,
            supports_probes: false,
            supports_cumulative_commits: false,
            supports_digest_polls: false,
            supports_session_key: false,
        };
        server.handle(Input::LinkUp { link: LinkId(1) });
        server
            .learner_sends(1, Packet::with_data(PacketKind::FOLLOWERINFO, z(2, 0), info.encode()));
        server.done();
        let lines = server.learner_sends(1, ack_epoch(z(2, 3), 2));
        assert_eq!(
            lines.first().is_some_and(|line| line == "commit epoch 3"),
            established,
            "{lines:?}"
        );
        if !established {
            assert_eq!(
                server.notification(2, PeerState::Looking, 2, z(2, 1), 2)[0],
                "commit epoch 3",
                "all are known now"
            );
        }
    }
}

fn restored(last: Zxid) -> DurableState {
    let (epoch, epoch_starts) =
        (last.epoch().into(), oxkeeper_proto::EpochStarts::for_restored_snapshot(last));
    DurableState { standing: Standing::New, epoch_starts, ..durable(last, epoch, epoch) }
}

#[test]
fn restored_servers_wait_until_the_last_member_is_restored() {
    let bumped = z(1002, 0);
    let mut server = Server::member(3, &three(), restored(bumped), 500);
    server.notification(1, PeerState::Looking, 1, z(2, 9), 2);
    server.notification(2, PeerState::Looking, 3, bumped, 0);
    server.handle(Input::ElectionLink { peer: Sid(1), is_up: false });
    assert_eq!(server.sleep(), NOTHING);
    let obstacle = |server: &Server| server.peer.waiting(server.now_ms).unwrap().obstacle;
    assert!(obstacle(&server).unwrap().problem().contains("server 1 was not"));
    assert_eq!(server.notification(1, PeerState::Looking, 3, bumped, 0), ["listen true"]);
    assert_eq!(obstacle(&server), None);
}

#[test]
fn a_restored_server_requests_a_snapshot_from_an_unrestored_leader() {
    let mut server = learner(restored(z(2, 3)));
    server.accept_epoch(9);
    server.sleep();
    assert_eq!(server.leader_sends_plain(PacketKind::DIFF, z(9, 9)), ["close", "dial 3"]);
    server.link_up();
    assert_eq!(server.leader_sends(leader_info(9)), ["ACKEPOCH 0:0 -1"]);
}

#[test]
fn a_restored_server_keeps_its_tree_only_if_the_leader_says_that_it_is_restored_too() {
    let last = z(1, 3);
    let oxkeeper = |was_member| {
        let info = LeaderInfo {
            was_member,
            is_established: was_member,
            answer: HistoryMatch::Unknown,
            keeper_features: Default::default(),
        };
        leader_info_with(2, info)
    };

    for (info, wants_snapshot) in
        [(oxkeeper(true), true), (leader_info(2), true), (oxkeeper(false), false)]
    {
        // A restored leader votes with epoch 0. So did any other in its first election.
        let mut server = Server::member(1, &three(), restored(last), 500);
        server.notification(2, PeerState::Looking, 3, last, 0);
        server.notification(3, PeerState::Looking, 3, last, 0);
        server.sleep();
        assert_eq!(server.peer.role(), Role::Following);
        server.link_up();
        server.leader_sends(info);
        server.done();

        let outputs = server.leader_sends_plain(PacketKind::DIFF, last);
        assert_eq!(outputs == ["close", "dial 3"], wants_snapshot, "{outputs:?}");
    }
}

#[test]
fn an_empty_server_does_not_elect_a_member_that_is_behind_a_restored_one() {
    let mut server = newcomer((z(2, 3), 2));
    server.accept_epoch(5);
    assert_eq!(server.notification(2, PeerState::Looking, 2, z(2, 4), 0), LEFT);
}

#[test]
fn a_learner_never_discards_committed_transactions() {
    let last_committed = Some(Milestone { zxid: z(2, 3), mark: Mark(7) });
    let member = || DurableState { last_committed, ..durable(z(2, 3), 2, 2) };
    let cannot_join =
        ["close", "look: the leader lacks transactions that this server has committed", "barrier"];
    let mut server = learner(member());
    let lacks = LeaderInfo {
        was_member: true,
        is_established: true,
        answer: HistoryMatch::Lacks,
        keeper_features: Features::NONE,
    };
    assert_eq!(server.leader_sends(leader_info_with(5, lacks)), cannot_join);
    server.done();
    // The server does not follow it again, though the others do.
    assert_eq!(server.find_leader(), NOTHING);
    assert_eq!(server.notification(2, PeerState::Following, 3, z(9, 9), 8), NOTHING);
    // A Java leader sends no answer, and is judged by what it sends.
    let mut server = learner(member());
    server.accept_epoch(5);
    assert_eq!(server.leader_sends_plain(PacketKind::TRUNC, z(2, 2)), cannot_join);
    let mut server = learner(member());
    server.accept_epoch(5);
    server.leader_sends_plain(PacketKind::SNAP, z(1, 9));
    let link = server.dialled;
    server.handle(Input::SnapshotReceived { link });
    let lines = server.leader_sends(new_leader(5));
    assert_eq!(lines, ["close", "abandon", cannot_join[1], "barrier"]);
    assert_eq!(server.peer.last_logged(), z(2, 3));
}

#[test]
fn an_observer_keeps_its_commits_under_a_leader_that_was_not_established() {
    let mut config = three();
    let member =
        Member { role: MemberRole::Observer, ..Member::participant("localhost", 2888, 3888) };
    config.members.insert(Sid(4), member);
    let last_committed = Some(Milestone { zxid: z(2, 3), mark: Mark(7) });
    let mut server =
        Server::member(4, &config, DurableState { last_committed, ..durable(z(2, 3), 2, 2) }, 500);
    server.find_leader();
    server.link_up();
    let (answer, keeper_features) = (HistoryMatch::Unknown, Features::NONE);
    server.leader_sends(leader_info_with(
        5,
        LeaderInfo { was_member: false, is_established: false, answer, keeper_features },
    ));
    server.done();
    server.leader_sends_plain(PacketKind::SNAP, z(1, 9));
    server.handle(Input::SnapshotReceived { link: server.dialled });
    assert_eq!(server.leader_sends(new_leader(5))[..2], ["close", "abandon"]);
    assert_eq!(server.peer.last_logged(), z(2, 3));
}

#[test]
fn a_learner_ahead_in_the_leaders_own_epoch_is_treated_as_foreign() {
    for (last, is_refused) in [(z(3, 9), true), (z(3, 0), false), (z(2, 9), false)] {
        let mut server = established(500);
        let mut hello = info(PacketKind::FOLLOWERINFO, 2, 3);
        let summary =
            HistorySummary { last: Milestone::unmarked(last), ..HistorySummary::default() };
        let learner = LearnerInfo {
            sid: Some(2),
            protocol_version: PROTOCOL_VERSION,
            config_version: Some(0),
            is_oxkeeper: true,
            summary: Some(summary),
            supports_leases: false,
            supports_probes: false,
            supports_cumulative_commits: false,
            supports_digest_polls: false,
            supports_session_key: false,
        };
        hello.data = Some(learner.encode());
        server.handle(Input::LinkUp { link: LinkId(2) });
        server.peer.handle(server.now_ms, Input::Packet { link: LinkId(2), packet: hello });
        let reply = std::iter::from_fn(|| server.peer.poll()).find_map(|output| match output {
            Output::Peer(PeerStep::Send { packet, .. }) => {
                LeaderInfo::decode(packet.data.as_deref())
            }
            _ => None,
        });
        assert_eq!(reply.unwrap().answer == HistoryMatch::Lacks, is_refused, "{last}");
    }
}

/// No charset excuses a digest mismatch in such an epoch.
#[test]
fn only_the_epoch_of_a_connected_oxkeeper_leader_is_attributed_to_it() {
    for (server, epoch) in [(established(500), 3), (cumulative::follower_of_oxkeeper(0), 5)] {
        assert!(server.peer.is_from_oxkeeper_leader(z(epoch, 1)));
        assert!(!server.peer.is_from_oxkeeper_leader(z(2, 4)));
    }
    assert!(!serving().peer.is_from_oxkeeper_leader(z(5, 1)), "ZooKeeper leads");
}

/// What is not committed is in the log and not in the tree. It has to be committed later if no
/// snapshot comes after all.
#[test]
fn a_refused_truncation_forgets_no_proposal() {
    let reconnect = |server: &mut Server| {
        server.done();
        server.find_leader();
        server.link_up();
        server.leader_sends(leader_info(5))
    };
    let mut server = serving();
    assert_eq!(server.proposed(z(5, 1)), ["append 5:1"]);
    server.handle(Input::LinkDown { link: server.dialled });
    assert_eq!(reconnect(&mut server), ["ACKEPOCH 5:1 -1"]);
    assert_eq!(server.leader_sends_plain(PacketKind::TRUNC, z(2, 3)), ["truncate 2:3"]);
    assert_eq!(server.handle(Input::TruncateRefused), ["resume", "close", "dial 3"]);
    let link = server.dialled;
    server.link_up();
    server.handle(Input::LinkDown { link });
    assert_eq!(reconnect(&mut server), ["ACKEPOCH 5:1 -1"]);
    server.leader_sends_plain(PacketKind::DIFF, z(5, 1));
    server.leader_sends(new_leader(5));
    server.done();
    assert_eq!(
        server.leader_sends_plain(PacketKind::UPTODATE, Zxid(-1)),
        ["ACK 5:0", "commit 5:1", "serve"]
    );
}

#[test]
fn the_epoch_never_exceeds_its_maximum() {
    let last = i64::from(i32::MAX);
    let mut server = elected(durable(z(2, 3), last, 2), 500);
    assert_eq!(
        joins(&mut server, 1, 1, 2),
        ["1> close", "listen false", "look: the epoch has reached its maximum", "barrier"]
    );
}

#[test]
fn a_leader_without_a_quorum_gives_up() {
    let mut server = elected(durable(z(2, 3), 2, 2), 500);
    let started_ms = server.now_ms;
    while server.peer.role() == Role::Leading {
        server.sleep();
    }
    assert_eq!(server.now_ms, started_ms + u64::from(INIT_LIMIT) * TICK_MS);

    let mut server = established(500);
    let started_ms = server.now_ms;
    let mut lines = Vec::new();
    while server.peer.role() == Role::Leading {
        lines.extend(server.sleep());
    }
    let pings = lines.iter().filter(|line| *line == "1> PING 3:0").count();
    assert_eq!(
        pings as u64,
        2 * u64::from(SYNC_LIMIT) - 1,
        "twice a tick, until the follower was given up: {lines:?}"
    );
    assert!(server.now_ms <= started_ms + u64::from(SYNC_LIMIT + 1) * TICK_MS);
}

#[test]
fn a_leader_without_a_quorum_steps_down_when_its_voter_is_looking_again() {
    let with_epoch_timeout = |timeout_ms| {
        let options = PeerOptions { epoch_timeout_ms: timeout_ms, ..PeerOptions::new(Sid(3)) };
        let mut server = Server::member_with(&three(), durable(z(2, 3), 2, 2), options);
        server.take_outputs();
        server.notification(1, PeerState::Looking, 3, z(2, 3), 2);
        assert_eq!(server.sleep(), ["listen true"]);
        server
    };
    let looking_vote =
        |server: &mut Server, sid| server.notification(sid, PeerState::Looking, sid, z(2, 3), 2);
    let steps_down =
        ["listen false", "look: a server that voted for this leader is LOOKING again", "barrier"];

    let mut server = with_epoch_timeout(Some(300));
    server.now_ms += 300;
    assert_eq!(looking_vote(&mut server, 1), NOTHING, "not longer than that");
    server.now_ms += 1;
    assert_eq!(looking_vote(&mut server, 2), NOTHING, "server 2 has not elected it");
    assert_eq!(looking_vote(&mut server, 1), steps_down);
    assert_eq!(server.peer.counts().disloyal_voters, 1);

    let mut server = with_epoch_timeout(Some(0));
    assert_eq!(joins(&mut server, 1, 1, 2), ["accept 3", "barrier", "1> LEADERINFO 3:0 4 bytes"]);
    server.now_ms += 500;
    assert_eq!(looking_vote(&mut server, 1), NOTHING, "a quorum has come");

    let mut server = with_epoch_timeout(None);
    server.now_ms += 500;
    assert_eq!(looking_vote(&mut server, 1), NOTHING);
    assert_eq!(server.peer.role(), Role::Leading);
}

#[test]
fn a_leader_that_won_against_its_own_vote_steps_down_when_its_voters_have_left() {
    let members = (1..=5).map(|sid| (Sid(sid), Member::participant("localhost", 2888, 3888)));
    let five = Config::majority(members.collect());
    let mut server = Server::member(1, &five, durable(z(2, 3), 2, 2), 500);

    // It has switched to server 5 when it learns that three others follow it.
    server.notification(5, PeerState::Looking, 5, z(2, 4), 2);
    server.notification(2, PeerState::Following, 1, z(2, 3), 2);
    server.notification(3, PeerState::Following, 1, z(2, 3), 2);
    assert_eq!(server.notification(4, PeerState::Following, 1, z(2, 3), 2), ["listen true"]);

    server.handle(Input::ElectionLink { peer: Sid(3), is_up: false });
    assert_eq!(server.notification(5, PeerState::Looking, 5, z(2, 4), 2), NOTHING);
    assert_eq!(
        server.notification(2, PeerState::Looking, 5, z(2, 4), 2),
        ["listen false", "look: the remaining followers do not form a quorum", "barrier"]
    );
}

#[test]
fn a_follower_that_answers_pings_but_acknowledges_nothing_is_dropped() {
    let mut server = established(500);
    server.propose();
    let proposed_ms = server.now_ms;
    loop {
        let lines = server.sleep();
        if lines.iter().any(|line| line == "1> close") {
            break;
        }
        server.learner_sends_plain(1, PacketKind::PING, z(3, 1));
    }
    // The time counts from the next round of PINGs.
    assert_eq!(server.now_ms, proposed_ms + u64::from(SYNC_LIMIT) * TICK_MS + TICK_MS / 2);
}

#[test]
fn requests_of_learners_are_passed_on() {
    let mut server = established(500);
    let data = RequestData {
        session: SessionId(7),
        cxid: 2,
        op: OpCode::CREATE,
        body: Bytes::from_static(b"body"),
    };
    let auth = Some(AuthIds::new(&[("ip", "127.0.0.1")]));
    let request = RequestEncoder::default().encode(&data, auth);
    assert_eq!(
        server.learner_sends(1, request),
        ["1> request 7 2 1 b\"body\" [(\"ip\", \"127.0.0.1\")]"]
    );
    let question = Packet::with_data(
        PacketKind::REVALIDATE,
        Zxid(-1),
        packet::encode_revalidate(SessionId(7), 4000),
    );
    assert_eq!(server.learner_sends(1, question), ["1> revalidate 7 4000"]);
    server.peer.answer_revalidate(LinkId(1), SessionId(7), false);
    server.peer.answer_revalidate(LinkId(2), SessionId(7), false);
    assert_eq!(server.take_outputs(), ["1> REVALIDATE -1:4294967295 9 bytes"]);
    let touched = packet::encode_touched(&[(SessionId(7), 4000)]);
    let answer = Packet::with_data(PacketKind::PING, z(3, 0), touched);
    assert_eq!(server.learner_sends(1, answer), ["touched [(SessionId(7), 4000)]"]);
    assert_eq!(server.learner_sends_plain(1, PacketKind::REQUEST, Zxid(-1)), ["1> close"]);
}

/// Returns a follower that feeds observers. The first one, number 9, is up to date on link 7.
fn observer_master() -> Server {
    let mut server = learner_with(
        durable(z(2, 3), 2, 2),
        PeerOptions { observer_masters: true, ..PeerOptions::new(Sid(1)) },
    );
    assert_eq!(synchronised(&mut server), ["ACK 5:0", "serve", "listen true Observers"]);
    server.proposed(z(5, 1));
    assert_eq!(server.leader_sends_plain(PacketKind::COMMIT, z(5, 1)), ["commit 5:1"]);
    assert_eq!(server.proposed(z(5, 2)), ["append 5:2"]);
    server.handle(Input::LinkUp { link: LinkId(7) });
    assert_eq!(
        server.learner_sends(7, info(PacketKind::OBSERVERINFO, 9, 2)),
        ["7> LEADERINFO 5:0 4 bytes"]
    );
    let history = ["7> DIFF 5:1", "7> PROPOSAL 5:1", "7> COMMIT 5:1"].map(str::to_owned);
    let outputs = server.learner_sends(7, ack_epoch(z(2, 3), 2));
    assert_eq!(outputs[..3], history, "no more than what is committed");
    assert!(outputs[3].starts_with("7> NEWLEADER 5:0 ") && outputs.len() == 4, "{outputs:?}");
    assert_eq!(
        server.leader_sends_plain(PacketKind::COMMIT, z(5, 2)),
        ["commit 5:2", "7> INFORM 5:2"],
        "before NEWLEADER is acknowledged, too"
    );
    assert_eq!(
        server.learner_sends_plain(7, PacketKind::ACK, z(5, 0)),
        ["7> UPTODATE -1:4294967295"]
    );
    assert_eq!(
        server.learner_sends_plain(7, PacketKind::ACK, z(5, 0)),
        NOTHING,
        "Java sends it twice"
    );
    server
}

#[test]
fn an_observer_master_serves_observers_and_relays_their_requests() {
    let mut server = observer_master();
    let request = |op, cxid| {
        let data =
            RequestData { session: SessionId(70), cxid, op, body: Bytes::from_static(b"body") };
        RequestEncoder::default().encode(&data, None)
    };
    assert_eq!(
        server.learner_sends(7, request(OpCode::CREATE, 1)),
        ["REQUEST -1:4294967295 20 bytes"]
    );
    // Answers to syncs go to their origins in the order of the requests.
    server.learner_sends(7, request(OpCode::SYNC, 2));
    server.peer.request(SessionId(1), 3, OpCode::SYNC, Bytes::new(), None);
    server.take_outputs();
    server.learner_sends(7, request(OpCode::SYNC, 4));
    for answer in ["7> SYNC 0:0", "synced", "7> SYNC 0:0"] {
        assert_eq!(server.leader_sends_plain(PacketKind::SYNC, Zxid::ZERO), [answer]);
    }
    // So do answers about sessions. A live session is touched here, and has moved to the observer.
    let ask = |session| {
        Packet::with_data(
            PacketKind::REVALIDATE,
            Zxid(-1),
            packet::encode_revalidate(SessionId(session), 4000),
        )
    };
    let answer = |session, lives| {
        Packet::with_data(
            PacketKind::REVALIDATE,
            Zxid(-1),
            packet::encode_revalidated(SessionId(session), lives),
        )
    };
    assert_eq!(server.learner_sends(7, ask(70)), ["REVALIDATE -1:4294967295 12 bytes"]);
    server.peer.revalidate(SessionId(71), 4000);
    server.take_outputs();
    server.learner_sends(7, ask(72));
    let touched = format!("touched {:?}", [(SessionId(70), 4000)]);
    assert_eq!(
        server.leader_sends(answer(70, true)),
        [&touched, "moved 70", "7> REVALIDATE -1:4294967295 9 bytes"]
    );
    assert_eq!(server.leader_sends(answer(71, true)), ["revalidated 71 true"]);
    assert_eq!(server.leader_sends(answer(72, false)), ["7> REVALIDATE -1:4294967295 9 bytes"]);
    let sessions = [(SessionId(70), 4000)];
    for kind in [PacketKind::PING, PacketKind::SESSIONS] {
        let report = Packet::with_data(kind, z(5, 2), packet::encode_touched(&sessions));
        assert_eq!(server.learner_sends(7, report), [touched.as_str()]);
    }
    // The answer for an observer that has gone is dropped.
    server.learner_sends(7, request(OpCode::SYNC, 5));
    server.learner_sends(7, ask(70));
    server.handle(Input::LinkDown { link: LinkId(7) });
    assert_eq!(server.leader_sends_plain(PacketKind::SYNC, Zxid::ZERO), NOTHING);
    assert_eq!(server.leader_sends(answer(70, false)), NOTHING);
}

#[test]
fn an_observer_master_offers_only_keeper_features_shared_with_its_leader() {
    let (all, none) = (Features::WRITES, Features::NONE);
    // `None` stands for a leader on ZooKeeper.
    for (leader_vote, own, offered) in
        [(Some(all), all, all), (Some(all), none, none), (Some(none), all, none), (None, all, none)]
    {
        let options = PeerOptions {
            observer_masters: true,
            keeper_features: own,
            ..PeerOptions::new(Sid(1))
        };
        let mut server = learner_with(durable(z(2, 3), 2, 2), options);
        server.leader_sends(leader_vote.map_or(leader_info(5), |keeper_features| {
            let (was_member, is_established, answer) = (true, true, HistoryMatch::Unknown);
            leader_info_with(5, LeaderInfo { was_member, is_established, answer, keeper_features })
        }));
        server.done();
        server.leader_sends_plain(PacketKind::DIFF, z(2, 3));
        server.leader_sends(new_leader(5));
        server.done();
        server.leader_sends_plain(PacketKind::UPTODATE, Zxid(-1));
        assert!(server.peer.is_observer_master() && server.peer.keeper_features() == offered);

        let zookeeper_info = info(PacketKind::OBSERVERINFO, 9, 2);
        let mut oxkeeper_info = LearnerInfo::decode(zookeeper_info.data.as_deref());
        (oxkeeper_info.sid, oxkeeper_info.is_oxkeeper, oxkeeper_info.summary) =
            (Some(8), true, Some(HistorySummary::default()));
        let oxkeeper_info = Packet { data: Some(oxkeeper_info.encode()), ..zookeeper_info.clone() };
        for (link, hello, bytes) in
            [(7, zookeeper_info, 4), (8, oxkeeper_info, 15 + u8::from(offered == all))]
        {
            server.handle(Input::LinkUp { link: LinkId(link) });
            assert_eq!(
                server.learner_sends(link, hello),
                [format!("{link}> LEADERINFO 5:0 {bytes} bytes")]
            );
        }
    }
}

#[test]
fn an_observer_master_refuses_and_drops_observers() {
    let mut server = observer_master();
    let observers = server.peer.learners();
    assert_eq!(
        (observers.len(), observers[0].sid, observers[0].is_observer, observers[0].is_synced),
        (1, Sid(9), true, true)
    );
    // A follower, and packets out of order.
    for (link, packet) in [
        (8, info(PacketKind::FOLLOWERINFO, 2, 2)),
        (9, ack_epoch(z(2, 3), 2)),
        (10, Packet::new(PacketKind::PING, z(5, 2))),
    ] {
        server.handle(Input::LinkUp { link: LinkId(link) });
        assert_eq!(server.learner_sends(link, packet), [format!("{link}> close")]);
    }
    // Another server with the number of an observer that answers; then that observer itself.
    server.handle(Input::LinkUp { link: LinkId(13) });
    assert_eq!(server.learner_sends(13, info(PacketKind::OBSERVERINFO, 9, 5)), ["13> close"]);
    server.now_ms += TICK_MS;
    server.handle(Input::LinkUp { link: LinkId(11) });
    server.learner_sends(11, info(PacketKind::OBSERVERINFO, 9, 5));
    let outputs = server.learner_sends(11, ack_epoch(z(5, 2), 5));
    assert_eq!(outputs[..2], ["7> close".to_owned(), "11> DIFF 5:2".to_owned()]);
    assert_eq!(
        server.learner_sends_plain(11, PacketKind::ACK, z(5, 0)),
        ["11> UPTODATE -1:4294967295"]
    );
    // It sends PINGs every half tick, and drops observers that are silent for syncLimit.
    let mut closed = Vec::new();
    let begun_ms = server.now_ms;
    for _ in 0..12 {
        // The leader is alive.
        server.leader_sends_plain(PacketKind::PING, z(5, 2));
        closed = server.sleep();
        if closed == ["11> close"] {
            break;
        }
        assert_eq!(closed, ["11> PING 5:2"]);
    }
    assert_eq!(
        (closed, server.now_ms - begun_ms),
        (vec!["11> close".to_owned()], u64::from(SYNC_LIMIT) * TICK_MS)
    );
    // The end of the role closes all links.
    server.handle(Input::LinkUp { link: LinkId(12) });
    let link = server.dialled;
    let ended = server.handle(Input::LinkDown { link });
    assert!(
        ended.contains(&"12> close".to_owned())
            && ended.contains(&"listen false Observers".to_owned()),
        "{ended:?}"
    );
}

#[test]
fn an_observer_tries_each_master_and_then_the_leader() {
    let mut config = three();
    config.members.insert(
        Sid(4),
        Member { role: MemberRole::Observer, ..Member::participant("localhost", 2888, 3888) },
    );
    let mut asked = Vec::new();
    for seed in 0..20 {
        let options = PeerOptions {
            observer_masters: true,
            seed,
            observer_delay_ms: 0,
            ..PeerOptions::new(Sid(4))
        };
        let mut server = Server::member_with(&config, durable(z(2, 3), 2, 2), options);
        server.take_outputs();
        let mut turns = Vec::new();
        while turns.len() < 6 {
            turns.extend(server.find_leader());
            // No master can be reached.
            while server.peer.role() == Role::Observing {
                let link = server.dialled;
                server.handle(Input::LinkDown { link });
                if server.peer.role() == Role::Observing {
                    server.sleep();
                }
            }
            server.done();
        }
        assert_eq!(
            turns[4], "dial 3",
            "who leads is asked when all others have been asked twice: {turns:?}"
        );
        assert!(
            turns[0] != turns[1] && turns[..2] == turns[2..4] && turns[5] == turns[0],
            "{turns:?}"
        );
        asked.push(turns[0].clone());
    }
    asked.sort();
    asked.dedup();
    assert_eq!(
        asked,
        ["dial 1 as an observer", "dial 2 as an observer"],
        "chance decides who is first"
    );
}

#[test]
fn concurrent_observer_syncs_are_limited() {
    let join = |server: &mut Server, link: u64, kind: PacketKind, last: Zxid| {
        server.handle(Input::LinkUp { link: LinkId(link) });
        server.learner_sends(link, info(kind, link as i64, 5));
        server.learner_sends(link, ack_epoch(last, 5))[0].clone()
    };
    let first = |line: String| line.split(' ').take(2).collect::<Vec<_>>().join(" ");
    let options = PeerOptions {
        observer_masters: true,
        max_diff_syncs: 1,
        max_snap_syncs: 1,
        ..PeerOptions::new(Sid(1))
    };
    let mut server = learner_with(durable(z(2, 3), 2, 2), options);
    synchronised(&mut server);
    // One of each kind is synchronised at a time.
    assert_eq!(first(join(&mut server, 7, PacketKind::OBSERVERINFO, z(2, 3))), "7> DIFF");
    assert_eq!(first(join(&mut server, 8, PacketKind::OBSERVERINFO, z(0, 0))), "8> job");
    assert_eq!(join(&mut server, 9, PacketKind::OBSERVERINFO, z(2, 3)), "9> close");
    assert_eq!(join(&mut server, 10, PacketKind::OBSERVERINFO, z(0, 0)), "10> close");
    server.learner_sends_plain(7, PacketKind::ACK, z(5, 0));
    assert_eq!(first(join(&mut server, 11, PacketKind::OBSERVERINFO, z(2, 3))), "11> DIFF");
    // Every learner gets a snapshot.
    let options = PeerOptions {
        observer_masters: true,
        force_snapshot_sync: true,
        ..PeerOptions::new(Sid(1))
    };
    let mut server = learner_with(durable(z(2, 3), 2, 2), options);
    synchronised(&mut server);
    assert!(join(&mut server, 7, PacketKind::OBSERVERINFO, z(2, 3)).contains("snap=true"));
}

#[test]
fn an_ensemble_of_one_member_elects_itself() {
    let config = Config::majority([(Sid(1), Member::participant("localhost", 2888, 3888))].into());
    let mut server = Server::member(1, &config, durable(z(0, 0), 0, 0), 500);
    assert_eq!(server.sleep(), ["listen true", "accept 1", "barrier"]);
    assert_eq!(server.done(), ["commit epoch 1", "barrier"]);
    assert_eq!(server.done(), ["lead 1"]);
    assert_eq!(server.propose(), ["append 1:1"]);
    assert_eq!(server.handle(Input::LogSynced { through: z(1, 1) }), ["commit 1:1"]);
    assert_eq!(server.handle(Input::Sync { origin: SyncOrigin::Local(1) }), ["sync 1 done"]);
}

#[test]
fn one_of_two_voters_continues_alone_only_with_a_quorum_oracle() {
    let two = Config::majority(
        (1..=2).map(|sid| (Sid(sid), Member::participant("localhost", 2888, 3888))).collect(),
    );
    for answer in [None, Some(false), Some(true)] {
        let mut server = Server::member(2, &two, durable(z(2, 3), 2, 2), 500);
        server.notification(1, PeerState::Looking, 2, z(2, 3), 2);
        server.sleep();
        joins(&mut server, 1, 1, 2);
        server.done();
        server.learner_sends(1, ack_epoch(z(2, 3), 2));
        server.done();
        assert_eq!(server.learner_sends_plain(1, PacketKind::ACK, z(3, 0))[0], "lead 3");
        server.handle(Input::Oracle { answer });
        server.propose();
        assert_eq!(
            server.handle(Input::LogSynced { through: z(3, 1) }),
            NOTHING,
            "the other is there"
        );
        let mut lines = server.handle(Input::LinkDown { link: LinkId(1) });
        for _ in 0..2 {
            if server.peer.role() == Role::Leading {
                lines.extend(server.sleep());
            }
        }
        match answer {
            Some(true) => assert_eq!(lines, ["commit 3:1"]),
            _ => assert_eq!(
                lines,
                ["listen false", "look: not enough followers are synchronised", "barrier"]
            ),
        }
    }
}

// --- Reconfiguration ---

/// The sessions of its clients belong to its first link.
#[test]
fn a_server_outside_the_configuration_is_recognised_after_a_reconnect() {
    let mut server = established(500);
    let mut first_link = |link: u64, sid: i64| {
        let info = LearnerInfo {
            sid: Some(sid),
            protocol_version: PROTOCOL_VERSION,
            config_version: Some(0),
            is_oxkeeper: true,
            summary: None,
            supports_leases: false,
            supports_probes: false,
            supports_cumulative_commits: false,
            supports_digest_polls: false,
            supports_session_key: false,
        };
        server.handle(Input::LinkUp { link: LinkId(link) });
        server.learner_sends(
            link,
            Packet::with_data(PacketKind::FOLLOWERINFO, z(3, 0), info.encode()),
        );
        let first = server.peer.first_link(LinkId(link));
        server.handle(Input::LinkDown { link: LinkId(link) });
        first.0
    };
    assert_eq!([first_link(10, 9), first_link(11, 9)], [10, 10]);
    // After a crowd of others, only new strangers are forgotten.
    for number in 100..2000 {
        assert_eq!(first_link(number, number as i64), number);
    }
    assert_eq!([first_link(12, 8), first_link(13, 8)], [12, 13]);
    assert_eq!([first_link(14, 2), first_link(15, 2), first_link(16, 9)], [14, 14, 10]);
}

/// The others could otherwise form a quorum without what one server has committed alone.
#[test]
fn the_quorum_oracle_does_not_apply_to_a_proposed_configuration() {
    let mut server = Server::member_with(
        &four(&[2, 3]),
        durable(z(2, 3), 2, 2),
        PeerOptions { reconfig_enabled: true, ..PeerOptions::new(Sid(3)) },
    );
    server.notification(2, PeerState::Looking, 3, z(2, 3), 2);
    server.sleep();
    joins(&mut server, 2, 2, 2);
    server.done();
    server.learner_sends(2, ack_epoch(z(2, 3), 2));
    server.done();
    assert_eq!(server.learner_sends_plain(2, PacketKind::ACK, z(3, 0))[0], "lead 3");
    server.peer.handle(server.now_ms, Input::Propose { zxid: z(3, 1), payload: payload(z(3, 1)) });
    server.peer.handle(
        server.now_ms,
        Input::Propose { zxid: z(3, 2), payload: reconfiguration(z(3, 2), &[2, 3, 4]) },
    );
    kinds(&mut server.peer);
    server.handle(Input::Oracle { answer: Some(true) });
    server.handle(Input::LogSynced { through: z(3, 2) });
    let mut lines = server.handle(Input::LinkDown { link: LinkId(2) });
    (0..3).for_each(|_| lines.extend(server.sleep()));
    lines.retain(|line| line.starts_with("commit"));
    assert_eq!(lines, ["commit 3:1"]);
    assert_eq!((server.peer.role(), server.peer.outstanding()), (Role::Leading, 1));
}

/// Returns the transaction that makes these servers the voters among servers 1 to 4. The others are
/// observers.
fn reconfiguration(zxid: Zxid, voters: &[i64]) -> Bytes {
    let mut config = four(voters);
    config.version = zxid.0 as u64;
    let text = config.to_text();
    let header =
        TxnHeader { client_id: 1, cxid: 1, zxid: zxid.0, time: 0, kind: OpCode::RECONFIG.0 };
    let change = SetDataTxn {
        path: Some("/zookeeper/config".into()),
        data: Some(text.as_bytes()),
        version: -1,
    };
    txn::encode(&header, &Txn::Reconfig(change), None).into()
}

fn four(voters: &[i64]) -> Config {
    let role = |sid: &i64| {
        if voters.contains(sid) { MemberRole::Participant } else { MemberRole::Observer }
    };
    let member =
        |sid: i64| Member { role: role(&sid), ..Member::participant("localhost", 2888, 3888) };
    Config { version: 1, ..Config::majority((1..=4).map(|sid| (Sid(sid), member(sid))).collect()) }
}

/// Returns a member at 2:3 of an ensemble with voters 1 to 3 and observer 4, which can be changed.
fn reconfigurable(options: PeerOptions) -> Server {
    let options = PeerOptions { reconfig_enabled: true, ..options };
    Server::member_with(&four(&[1, 2, 3]), durable(z(2, 3), 2, 2), options)
}

/// The kinds and zxids of the outputs, without payloads.
fn kinds(peer: &mut Peer) -> Vec<String> {
    let mut lines = Vec::new();
    while let Some(output) = peer.poll() {
        lines.push(match output {
            Output::Peer(PeerStep::Send { link, packet }) => {
                format!("{}> {} {}", link.0, packet.kind, text(packet.zxid))
            }
            Output::Append { zxid, .. } => format!("append {}", text(zxid)),
            Output::Commit { zxid, .. } => format!("commit {}", text(zxid)),
            Output::Config(ConfigStep::Propose(config)) => format!("seen {:x}", config.version),
            Output::Config(ConfigStep::Activate(config)) => format!("active {:x}", config.version),
            Output::Role(RoleChange::Look { reason }) => format!("look: {reason}"),
            Output::Peer(PeerStep::Close { .. }) => "close".to_owned(),
            Output::Role(RoleChange::Lead { epoch }) => format!("lead {epoch}"),
            Output::Peer(PeerStep::Listen { .. } | PeerStep::Notify { .. })
            | Output::Disk(
                DiskStep::Barrier(_) | DiskStep::CommitEpoch(_) | DiskStep::SaveAccepted(_),
            ) => {
                continue;
            }
            other => format!("{other:?}"),
        });
    }
    lines
}

/// Returns server 3, which leads epoch 3 with voters 1 to 3. Servers 1 and 2 follow on links 1 and
/// 2, observer 4 on link 4.
fn dynamic() -> Server {
    let mut server = reconfigurable(PeerOptions::new(Sid(3)));
    server.take_outputs();
    server.notification(1, PeerState::Looking, 3, z(2, 3), 2);
    server.sleep();
    for (link, kind) in [
        (1, PacketKind::FOLLOWERINFO),
        (2, PacketKind::FOLLOWERINFO),
        (4, PacketKind::OBSERVERINFO),
    ] {
        server.handle(Input::LinkUp { link: LinkId(link) });
        server.learner_sends(link, info(kind, link as i64, 2));
        if link == 1 {
            server.done();
        }
        server.learner_sends(link, ack_epoch(z(2, 3), 2));
    }
    server.done();
    for link in [1, 2, 4] {
        server.learner_sends_plain(link, PacketKind::ACK, z(3, 0));
    }
    assert!(server.peer.is_serving());
    server
}

#[test]
fn a_reconfiguration_needs_the_quorums_of_both_configurations() {
    let mut server = dynamic();
    assert!(
        server.peer.has_synced_quorum(&four(&[1, 2, 3, 4])),
        "three of the four, and they follow"
    );
    assert!(!server.peer.has_synced_quorum(&four(&[3, 4])), "an observer acknowledges nothing");
    assert_eq!((server.peer.config().version, server.peer.last_seen_config().version), (1, 1));
    server.peer.handle(
        server.now_ms,
        Input::Propose { zxid: z(3, 1), payload: reconfiguration(z(3, 1), &[1, 2, 3, 4]) },
    );
    let proposed = ["seen 300000001", "1> PROPOSAL 3:1", "2> PROPOSAL 3:1", "append 3:1"];
    assert_eq!(kinds(&mut server.peer), proposed);
    assert_eq!(
        (server.peer.config().version, server.peer.last_seen_config().version),
        (1, 0x3_0000_0001)
    );
    server.peer.handle(server.now_ms, Input::LogSynced { through: z(3, 1) });
    server.learner_sends_plain(1, PacketKind::ACK, z(3, 1));
    assert_eq!(server.peer.outstanding(), 1, "two are a quorum of the three, and not of the four");
    server.peer.handle(
        server.now_ms,
        Input::Packet { link: LinkId(2), packet: Packet::new(PacketKind::ACK, z(3, 1)) },
    );
    let activated = [
        "commit 3:1",
        "1> COMMITANDACTIVATE 3:1",
        "2> COMMITANDACTIVATE 3:1",
        "4> INFORMANDACTIVATE 3:1",
        "active 300000001",
    ];
    assert_eq!(kinds(&mut server.peer), activated);
    assert_eq!(server.peer.config().version, 0x3_0000_0001);
    // From now on the new quorum counts.
    server.propose();
    server.handle(Input::LogSynced { through: z(3, 2) });
    assert_eq!(server.learner_sends_plain(1, PacketKind::ACK, z(3, 2)), NOTHING);
    assert_eq!(server.learner_sends_plain(2, PacketKind::ACK, z(3, 2))[0], "commit 3:2");
}

#[test]
fn a_leader_outside_the_new_configuration_transfers_leadership() {
    let mut server = dynamic();
    server.peer.handle(
        server.now_ms,
        Input::Propose { zxid: z(3, 1), payload: reconfiguration(z(3, 1), &[1, 2]) },
    );
    server.peer.handle(server.now_ms, Input::LogSynced { through: z(3, 1) });
    kinds(&mut server.peer);
    server.learner_sends_plain(1, PacketKind::ACK, z(3, 1));
    server.peer.handle(
        server.now_ms,
        Input::Packet { link: LinkId(2), packet: Packet::new(PacketKind::ACK, z(3, 1)) },
    );
    let mut designated = None;
    while let Some(output) = server.peer.poll() {
        if let Output::Peer(PeerStep::Send {
            packet: Packet { kind: PacketKind::COMMITANDACTIVATE, data: Some(data), .. },
            ..
        }) = output
        {
            designated = Some(i64::from_be_bytes(data[..].try_into().unwrap()));
        }
    }
    assert!(matches!(designated, Some(1 | 2)), "{designated:?}");
    server.propose();
    server.handle(Input::LogSynced { through: z(3, 2) });
    server.learner_sends_plain(1, PacketKind::ACK, z(3, 2));
    assert_eq!(
        server.learner_sends_plain(2, PacketKind::ACK, z(3, 2)),
        NOTHING,
        "its successor commits that"
    );
    let lines = server.sleep();
    assert!(lines.contains(&"look: a reconfiguration changed the leader".to_owned()), "{lines:?}");
}

#[test]
fn a_follower_activates_a_configuration() {
    for (voters, designated, stays_connected) in
        [(&[1, 2, 3, 4][..], 3, true), (&[1, 2], 2, false), (&[2, 3], 3, false)]
    {
        let mut server = reconfigurable(PeerOptions::new(Sid(1)));
        server.find_leader();
        let link = server.dialled;
        server.link_up();
        server.accept_epoch(5);
        server.leader_sends_plain(PacketKind::DIFF, z(2, 3));
        let numbered = Config { version: 0x5_0000_0000, ..four(&[1, 2, 3]) };
        let new_leader =
            Packet::with_data(PacketKind::NEWLEADER, z(5, 0), numbered.to_text().into());
        assert_eq!(server.leader_sends(new_leader)[0], format!("seen {}", 0x5_0000_0000_u64));
        server.done();
        let up = server.leader_sends_plain(PacketKind::UPTODATE, Zxid(-1));
        assert_eq!(
            up,
            [format!("active {}", 0x5_0000_0000_u64), "ACK 5:0".to_owned(), "serve".to_owned()]
        );

        let packet =
            Packet::with_data(PacketKind::PROPOSAL, z(5, 1), reconfiguration(z(5, 1), voters));
        server.peer.handle(server.now_ms, Input::Packet { link, packet });
        assert_eq!(kinds(&mut server.peer), ["seen 500000001", "append 5:1"]);
        let leader = Bytes::copy_from_slice(&i64::to_be_bytes(designated));
        let packet = Packet::with_data(PacketKind::COMMITANDACTIVATE, z(5, 1), leader);
        server.peer.handle(server.now_ms, Input::Packet { link, packet });
        let lines = kinds(&mut server.peer);
        assert_eq!(lines[..2], ["commit 5:1", "active 500000001"]);
        assert_eq!(lines.len() == 2, stays_connected, "{voters:?}: {lines:?}");
        assert_eq!(server.peer.role() == Role::Following, stays_connected);
    }
}

/// An observer master is never the leader that a reconfiguration names.
#[test]
fn an_observer_keeps_its_master_across_a_reconfig_unless_the_leader_changes() {
    for (designated, stays_connected) in [(3, true), (2, false)] {
        let options = PeerOptions {
            observer_masters: true,
            observer_delay_ms: 0,
            ..PeerOptions::new(Sid(4))
        };
        let mut server = reconfigurable(options);
        let dialled = server.find_leader();
        assert!(dialled[0].ends_with(" as an observer"), "{dialled:?}");
        let link = server.dialled;
        server.link_up();
        server.accept_epoch(5);
        server.leader_sends_plain(PacketKind::DIFF, z(2, 3));
        server.leader_sends(Packet::with_data(
            PacketKind::NEWLEADER,
            z(5, 0),
            four(&[1, 2, 3]).to_text().into(),
        ));
        server.done();
        server.leader_sends_plain(PacketKind::UPTODATE, Zxid(-1));
        let data = [&i64::to_be_bytes(designated)[..], &reconfiguration(z(5, 1), &[2, 3])].concat();
        let packet = Packet::with_data(PacketKind::INFORMANDACTIVATE, z(5, 1), data.into());
        server.peer.handle(server.now_ms, Input::Packet { link, packet });
        assert_eq!(
            server.peer.role() == Role::Observing,
            stays_connected,
            "{:?}",
            kinds(&mut server.peer)
        );
    }
}

// --- Standalone ---

fn standalone(last: Zxid) -> Server {
    Server::new(Peer::standalone(Sid(1), last), 0)
}

#[test]
fn a_standalone_server_is_established_and_has_no_timers() {
    let mut server = standalone(Zxid(4));
    assert!(server.peer.is_serving());
    assert_eq!(server.peer.next_timer_ms(), None);
    assert_eq!(server.propose(), ["append 0:5"]);
    assert_eq!(server.propose(), ["append 0:6"]);
    assert_eq!(server.handle(Input::Sync { origin: SyncOrigin::Local(1) }), NOTHING);
    assert_eq!(server.handle(Input::LogSynced { through: z(0, 5) }), ["commit 0:5"]);
    assert_eq!(server.handle(Input::LogSynced { through: z(0, 6) }), ["commit 0:6", "sync 1 done"]);
    assert_eq!(server.peer.last_committed(), z(0, 6));
    assert_eq!(server.handle(Input::LinkUp { link: LinkId(1) }), ["1> close"]);
}

#[test]
fn zxids_of_refused_transactions_are_used_again() {
    let mut server = standalone(Zxid::ZERO);
    for _ in 0..3 {
        server.propose();
    }
    server.handle(Input::Sync { origin: SyncOrigin::Local(1) });
    assert_eq!(server.handle(Input::LogRefused { from: z(0, 2) }), ["withdrawn 0:2"]);
    assert_eq!(server.peer.next_zxid(), z(0, 2));
    assert_eq!(
        server.handle(Input::LogSynced { through: z(0, 1) }),
        ["commit 0:1", "sync 1 done"],
        "nothing else is left to wait for"
    );
    server.propose();
    server.handle(Input::Sync { origin: SyncOrigin::Local(2) });
    assert_eq!(
        server.handle(Input::LogRefused { from: z(0, 2) }),
        ["withdrawn 0:2", "sync 2 done"]
    );
}

#[test]
fn the_counter_of_a_standalone_server_rolls_over_into_the_next_epoch() {
    let mut server = standalone(z(3, u32::MAX - 1));
    assert_eq!(server.propose(), [format!("append 3:{}", u32::MAX)]);
    assert_eq!(server.propose(), ["append 4:1"]);
    assert_eq!(server.peer.epoch(), 4);
}
