//! Counts how many round trips and sequential fsyncs each operation waits for, on ZooKeeper and on
//! Oxkeeper. It needs root, `/dev/net/tun` and two idle cores.
//!
//! `rows` lists what is measured. `requests` and `recovery` time one operation on a `testbed`,
//! `count` turns the times into waits, `verdict` compares them, and `report` prints them.
//!
//! # Method
//!
//! **Rows.** Single requests, sessions, watches, locks and pipelines run through the leader, a
//! follower and an observer, with three and five voters. Some also run with an observer master or
//! local sessions. Further rows kill or stop the leader, also with quorum TLS and SASL, or restart
//! a follower, or a leader that has a `dataLogDir`.
//!
//! **Counting.** Each operation is timed without a delay, with a round trip of 200 ms between all
//! servers, and with fsyncs of 200 ms. The count is the additional time divided by the delay, so a
//! one-way message counts 0.5. Each time is the shortest of up to nine samples that a second one
//! confirms, within a fifth of the delay or 5 %. Sampling stops when the two shortest agree. CPU
//! time can overlap with waits. If the undelayed time exceeds a fifth of the delay and 5 % of the
//! delayed time, the count is therefore the growth from 200 to 500 ms, within the bounds that the
//! three times give. All samples are printed to standard error.
//!
//! **Emulation.** The links use the emulator of the fault matrix, without TCP slow start. The disks
//! use `dev/bench/slow_disk.c`, with the files in memory. Links to clients are not delayed.
//!
//! **Leader changes and rejoining.** These rows use round trips of 300 ms and fsyncs of 600 ms, and
//! no second delay. A leader change counts the longest write of a client that writes continuously
//! and reconnects at once. After SIGTERM, Oxkeeper transfers leadership and ZooKeeper holds an
//! election. Rejoining lasts from the start of a killed server until its first write, with one
//! log to replay on Oxkeeper; for ZooKeeper, it starts when the JVM has bound the client port.
//! Fixed timers and CPU time are subtracted, even where they overlap with waits. That lowers the
//! counts, ZooKeeper's most, and hides a new fixed timer.
//!
//! **Verdict.** Oxkeeper's count is bold if it exceeds ZooKeeper's by more than 0.4 and by more
//! than 15 %. The command fails for such a row, unless `waits/verdict.rs` lists it
//! with a guarantee and it exceeds that entry's limit by at most 0.4. It also fails if a row could
//! not be measured: after an error or an unplanned change of the leader, if no two samples agree,
//! or if the machine is so busy that the undelayed time exceeds 0.6 s, or 1.5 s for leader changes
//! and rejoining.
//!
//! A burst of writes needs only one fsync instead of two if it arrives before that fsync starts. If
//! that happens twice to ZooKeeper and not to Oxkeeper, the row fails. This makes the fsync counts
//! of `10 writes of 100 kB` unreliable, so the performance page omits them.
//!
//! The round trips of `dataLogDir/rejoin/leader` vary by two on both servers, and the row can fail
//! for them. The other Oxkeeper members are still dialling their former leader, and connections
//! that cross its own are replaced. No guarantee needs that, so it has no exception.

pub mod count;
mod recovery;
pub mod report;
mod requests;
pub mod rows;
pub mod testbed;
pub mod verdict;
