//! The fault matrix: what Curator clients notice of a fault, on ZooKeeper and on Oxkeeper.
//! `docs/internals/fault-matrix.md` explains the method, and `bin/faults.rs` is the command.
//!
//! # Expected reactions
//!
//! This is how three voters react. Clients on the quorum's side stay connected, unless T is too
//! short for a distant server to rejoin. Any client disconnects itself when a write hangs for 2T/3,
//! and Curator gives up its session after another T without a connection.
//!
//! | fault | ensemble | clients of the affected servers |
//! |---|---|---|
//! | leader killed | immediate election | fail over |
//! | leader stopped | transfer | fail over |
//! | transfer | no election | waiting |
//! | leader's connections reset | immediate election | disconnected after about 1 s |
//! | leader silent, in either direction | election at heartbeat timeout | isolated 1 s later |
//! | leader paused or offline | the same; tolerated if recurring | time out after 2T/3; closed on its return after `syncLimit` |
//! | any of these on a follower | no election | as on the leader |
//! | all connections reset | election afterwards | disconnected after about 1 s |
//! | all silent | leader stays until `syncLimit` | isolated |
//! | all paused | leader stays | kept below 2T/3 |
//! | leader's quorum port blocked | election after `syncLimit` | read; writes hang, and so do reconnects to followers |
//! | leader's MTU too small | `stuck-leader-resigns`, unless rejoins commit | read; writes hang, and writers may be disconnected |
//! | election ports blocked | leader stays; no election possible | unaffected until another fault |
//! | election connection forgotten | probes replace it | unaffected |
//! | leader's disk stalled | followers form the quorum | unaffected |
//! | follower's disk stalled | dropped after `syncLimit` | served until then; disconnected 1 s later |
//! | all disks stalled | roles end after `syncLimit` | writes hang; then waiting |
//! | delay, loss, low bandwidth, burst | leader stays while heard | slower; short T may disconnect or expire |
//!
//! With one voter already down, a fault of either remaining server leaves the other without a
//! quorum. That server is isolated if its peer is silent or paused, and disconnects its clients
//! after about 1 s if the peer is killed or resets. One stalled disk stops all writes.
//!
//! A fault can also delay the release of a dead client's lock.

pub mod check;
pub mod comparison;
pub mod known_worse;
pub mod measures;
pub mod page;
mod permutation;
pub mod reference;
pub mod report;
pub mod results;
pub mod run;
pub mod sample;
pub mod scenarios;
mod testbed;
pub mod topology;
mod wan;
