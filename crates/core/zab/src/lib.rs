//! Zab, ZooKeeper's consensus protocol, as a state machine without I/O.
//!
//! [`Peer`] represents one server. It elects a leader, synchronises and broadcasts;
//! `docs/internals/consensus.md` describes the roles and lists the invariants that comments cite by
//! name. A standalone server is the leader of an ensemble of one.
//!
//! Transactions are mostly opaque here. The crate hashes their headers, and decodes a `reconfig`
//! because it changes the quorums as soon as it is proposed.
//!
//! # Layers
//!
//! `timers` declares the durations for all modules. Each of the others uses only those before it,
//! which a test enforces:
//!
//! 1. `config`: servers, quorum rules, options, and the files that store them.
//! 2. `wire`: the messages between servers, and the order in which they are sent.
//! 3. `interface`: the inputs, outputs and status reports of a peer.
//! 4. `history`: the end of the transaction log, and its comparison with another server's.
//! 5. [`lease`]: heartbeats, and for how long a server may answer its clients.
//! 6. [`membership`]: when a server founds, joins or leaves an ensemble.
//! 7. `election`: votes, and the candidates that are excluded from them.
//! 8. `failover`: when a silent leader is replaced, and how long clients wait.
//! 9. `role`: leader, follower and observer.
//! 10. [`peer`]: the state machine that connects them.
//!
//! # Terms
//!
//! - *History*: the sequence of transactions that a server has. Its *tail* is logged but not
//!   committed.
//! - *Mark*: the hash of a transaction header ([`oxkeeper_proto::Mark`]). It distinguishes
//!   transactions with the same zxid.
//! - *Promise*: storing a leader's epoch in `acceptedEpoch` and replying with ACKEPOCH.
//! - *Catch-up*: the synchronisation of a learner by DIFF, TRUNC or SNAP.
//! - *Link*: the connection between a learner and its *upstream*, the leader or an observer
//!   master.
//! - *Established*: a leader whose NEWLEADER a quorum has acknowledged.

#![forbid(unsafe_code)]

mod config;
mod election;
mod failover;
mod history;
mod interface;
pub mod lease;
pub mod membership;
pub mod peer;
mod role;
mod timers;
mod wire;

pub use config::files::{ConfigFileStep, DynamicConfigFiles};
pub use config::options::{DurableState, PeerOptions, SessionKeyOptions};
pub use config::quorum::{Hierarchy, Quorum, Sid};
pub use config::reconfig::{Change, Refusal};
pub use config::record::{CorruptMembershipRecord, KnownConfigs, MembershipRecord};
pub use config::{AddressMatch, Config, ConfigError, HostPort, Member, MemberAddress, MemberRole};
pub use election::{Candidate, Election, ElectionOptions, ElectionOutput};
pub use history::restore::bumped_epoch;
pub use interface::input::{AfterTransfer, Input, LearnerPort, LinkId, SyncOrigin};
pub use interface::output::{ClientEvent, ConfigStep, DiskStep, Output, PeerStep, RoleChange};
pub use interface::role_end::{ElectionCause, ProtocolError, RoleEnd};
pub use interface::sync_job::{OldReader, SyncJob};
pub use interface::views::{
    DigestDispute, LeaderView, LearnerView, PeerCounts, Role, SessionProtection,
};
pub use interface::waiting::{JoinStep, JoiningServer, Obstacle, Waiting};
pub use lease::state::Leases;
pub use peer::{Peer, ServingState, Tail};
pub use role::learner::catch_up::{SyncPlan, committed_packets, plan_from_log};
pub use role::lost_disks::PossibleLoss;
pub use role::old_learners::SyncFailures;
pub use timers::stall_threshold_ms;
pub use wire::blocks::BumpAllocator;
pub use wire::heartbeat::LeaseMessage;
pub use wire::notification::{
    ANONYMOUS_SID, InitialMessage, MAX_ADDRESS_BYTES, MAX_MESSAGE_BYTES, Notification, Suspicion,
    WireError, encode_notification,
};
pub use wire::packet::{self, Packet, PacketError, PacketKind};
pub use wire::packet_queue::{DroppedProposals, MembersChanged, PacketQueue};
pub use wire::session_key::Blocker;
pub use wire::vote::{PeerState, Vote};
