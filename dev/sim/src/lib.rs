//! A deterministic simulator. It runs the state machines of `server` and of the client in one
//! thread, on simulated disks, networks and clocks.
//!
//! - `cluster`, `standalone`: schedule the steps and inject the faults of an ensemble or a single
//!   server.
//! - `member`, `process`: the server processes, built from `start`, `server_parts` and `reactors`.
//! - `client`: clients with a random workload. `observations` records their reads and watch events,
//!   for comparison with the reference tree in `model`.
//! - `cluster_oracle`, `oracle`: check the invariants of replication and recovery.
//! - `session_timeouts`, `lease_checker`, `read_your_writes`: check the session guarantees.
//! - `shrink`: minimises a failing run.
//!
//! Nothing here opens a socket or a file, starts a thread, or reads a clock, so the seed determines
//! the run.
//!
//! # What is simulated and checked
//!
//! | area | simulated cases |
//! |---|---|
//! | ensembles | 3 or 5 voters, 2 with an oracle, observers, observer masters, weights, read-only mode, local sessions |
//! | initial state | empty, with or without each override; one server that grows or has survived; ZooKeeper's files; a backup restored on old or new machines; emptied members with `initialize` |
//! | power loss | between any two disk operations, or targeted; unsynced data kept, lost or torn at 512 bytes |
//! | disks | write and fsync errors, slow or full disks, corruption, separate log disks |
//! | files | wiped, outdated or foreign directories; files deleted at run time, and power loss during their repair |
//! | processes | crashes, pauses, slow transactions, clock drift and jumps, a model of ZooKeeper taking over |
//! | network | one-way and two-way partitions, resets, blocked quorum ports, latency, one distant voter, sudden delay, limited bandwidth, the send queue with its overtaking and dropping, a firewall that forgets idle connections |
//! | clients | delayed requests of moved sessions, connection limits |
//! | operations | reconfiguration, automatic scaling, server replacement, leadership transfer, members with `oxkeeper.compatibleWith` or without the session key |
//!
//! One simulator run in six includes reloads. One in four uses the ClickHouse extensions, half of
//! them with servers that sometimes run with the extensions disabled. One in three stresses flow
//! control with up to 64 reactors, a tiny memory budget, full sockets and changing rate limits. One
//! in twelve makes some faults ten times as frequent, so that they overlap with recovery.
//!
//! Simulated data loss affects one server at a time, and never the only copy. Where an operator
//! must decide, a simulated operator follows the advice in the server's log. Members with corrupt,
//! deleted or foreign files are wiped before convergence is checked.
//!
//! The simulator checks that:
//!
//! - All servers apply a prefix of the same transactions, with the same digests. Each epoch has one
//!   leader and is accepted once per server, unless corruption hits the only copy of that promise.
//! - Committed or acknowledged writes are durable on a quorum of the active configuration, and
//!   synced data survives crashes.
//! - A session's writes commit in order, and it reads the writes that it sent to the same server.
//!   Reads after `sync` are linearizable.
//! - An idle session lasts its timeout, and at most three ticks more unless a lease covers it. With
//!   leases, a client that pings on time is disconnected before its session expires (invariant
//!   `disconnect-before-expiry`, checked in `dev/sim/src/lease_checker.rs`).
//! - Every leader accepts the password of each client, and a thief cannot resume a secret session
//!   (`dev/sim/src/cluster/passwords.rs`).
//! - A write is resubmitted after at most one leader failure, and nothing is proposed after a
//!   leadership transfer has named the successor.
//! - Every disconnect has a permitted reason (`dev/sim/src/cluster/disconnects.rs`).
//! - Reads, watches, ephemerals, containers and TTL znodes match a simple reference model
//!   (`dev/sim/src/model.rs`).
//! - The tools see what a start would, and a former member does not start alone without an override
//!   (`dev/sim/src/cluster/verdicts.rs`).
//! - Every exit and failed start names a fault that was injected on that server
//!   (`dev/sim/src/cluster/exits.rs`).
//! - All servers converge once the faults are repaired, unless no quorum can elect a leader
//!   (`dev/sim/src/cluster/stuck_runs.rs`), or a torn checksum stops a server that cannot be wiped.
//!
//! For a sample of faults, the simulator leaves the fault in place and checks that a connected
//! quorum resumes committing (`dev/sim/src/cluster/recovery.rs`). It must do so within `syncLimit`
//! plus two ticks and 5 s. If a server was joining, `initLimit` replaces `syncLimit`. Each broken
//! path of a partial partition adds another 5 s, and `dev/sim/src/cluster/known_delays.rs` has
//! six rare exceptions. Recovery is not timed with an oracle, a short epoch counter, bad files, a
//! full disk, a reload, a pending configuration or a member that is refused after a restore.
//!
//! About half of the runs end with one isolated fault, to check a documented availability guarantee
//! (`dev/sim/src/cluster/quiet_phase.rs`). For example, a 500 ms pause, one bad link or a slow
//! write must cause no election, and an unresponsive leader must be replaced within 1.5 s. Before
//! that fault, every member must hold a lease. Some runs also restart an observer across a leader
//! change; only there does the network repeat old votes on new connections, as real servers do.
//! This quiet phase needs leases, no oracle, a full epoch counter, a `syncLimit` of 1.5 s or more,
//! and an ensemble that tolerates the failure of any voter.
//!
//! One quiet phase in five gives a member a wrong tree instead, which must spread to no voter and
//! be repaired once a quorum can decide (`dev/sim/src/cluster/digest_disputes.rs`).
//!
//! The report counts the runs that use each excuse, and `docs/internals/testing.md` lists what is
//! not simulated.

#![forbid(unsafe_code)]

mod client;
mod clock;
mod cluster;
mod cluster_oracle;
mod config_files;
mod faults;
mod layout;
mod lease_checker;
mod member;
mod model;
mod mutants;
mod observations;
mod oracle;
mod overload;
mod process;
mod quorums;
mod random;
mod reactors;
mod read_your_writes;
mod server_parts;
mod session_timeouts;
mod shrink;
mod standalone;
mod start;
mod torn_checksum;
mod trace;
mod wrong_tree;

pub use cluster::{Cluster, ClusterReport, Counter, Experiment, FaultLog, Scaling, Scenario};
pub use faults::{ClusterFaults, FaultKind};
pub use model::ClickHouseCounts;
pub use random::Random;
pub use shrink::{Failure, shrink};
pub use standalone::{Faults, Report, Standalone};
