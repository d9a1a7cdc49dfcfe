//! Consensus: how transactions are ordered and committed.
//!
//! This crate does not know what a transaction does to the tree. It looks into one for two reasons:
//! it hashes the header to tell histories apart ([`oxkeeper_proto::Mark`]), and it decodes a
//! `reconfig`, since that changes the quorums as soon as it is proposed.
//!
//! [`Peer`] is the state machine of one server. It elects a leader, leads or learns, and
//! broadcasts; `docs/internals/consensus.md` describes the roles and names the rules. A standalone
//! server is the leader of an ensemble of one.

#![forbid(unsafe_code)]

mod beat;
mod catch_up;
mod config;
mod config_copy;
mod config_files;
mod election;
mod established;
mod feeding;
mod following;
mod history;
mod input;
mod leading;
mod learner;
pub mod lease;
mod lineage;
mod masters;
pub mod membership;
mod notification;
mod old_learners;
mod options;
mod output;
pub mod packet;
pub mod peer;
mod probe;
mod quorum;
mod reconfig;
mod shared;
mod silence;
mod views;
mod vitals;
mod vote;
mod waiting;

pub use beat::Beat;
pub use catch_up::{SyncJob, SyncPlan, committed_packets, plan_from_log};
pub use config::{AddressMatch, Config, ConfigError, HostPort, Member, MemberAddress, MemberRole};
pub use config_copy::{ConfigCopy, DamagedCopy, KnownConfigs};
pub use config_files::{ConfigFileStep, DynamicConfigFiles};
pub use election::{Candidate, Election, ElectionOptions, ElectionOutput};
pub use leading::stall_ms;
pub use notification::{
    ANONYMOUS, Doubt, MAX_ADDRESS_BYTES, MAX_MESSAGE_BYTES, Notification, Opening, WireError,
    encode_notification,
};
pub use old_learners::{OldReader, SyncFailures};
pub use output::{ClientEvent, ConfigStep, DiskStep, Output, PeerStep, RoleChange};
pub use packet::{Packet, PacketError, PacketKind};
pub use peer::{
    Departure, Durable, ElectionCause, Input, LeaderView, LearnerPort, LearnerView, LinkId, Peer,
    PeerCounts, PeerOptions, Role, SyncOrigin, Tail, Tenure,
};
pub use quorum::{Hierarchy, Quorum, Sid};
pub use reconfig::{Change, Refusal};
pub use vitals::Vitals;
pub use vote::{PeerState, Vote};
pub use waiting::{Applicant, JoinStep, Obstacle, Waiting};
