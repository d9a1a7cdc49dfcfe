//! Reads the members' server logs, and finds how learners were synchronised.

use std::collections::BTreeMap;
use std::fs;

use super::{Ensemble, Member, POLL};

/// How a leader synchronised a learner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Synchronisation {
    Diff,
    Trunc,
    Snap,
}

/// Lengths of the members' log files at one moment.
#[derive(Clone, Debug)]
pub struct LogPositions(Vec<usize>);

impl Ensemble {
    /// Waits until a member has logged this text since `positions`.
    #[track_caller]
    pub fn wait_for_log(&self, index: usize, positions: &LogPositions, text: &str) {
        let is_logged = || self.log_since(index, positions).contains(text);
        let what = format!("{text:?} in the log of server {}", index + 1);
        self.members[index].server.wait_until(what, is_logged);
    }

    /// Returns the current end of each member's log, for [`Ensemble::log_since`].
    pub fn log_positions(&self) -> LogPositions {
        let length = |member: &Member| {
            fs::metadata(member.server.log_path()).map_or(0, |data| data.len() as usize)
        };
        LogPositions(self.members.iter().map(length).collect())
    }

    /// Returns what a member has logged since `positions`.
    pub fn log_since(&self, index: usize, positions: &LogPositions) -> String {
        let text = fs::read(self.members[index].server.log_path()).unwrap_or_default();
        String::from_utf8_lossy(text.get(positions.0[index]..).unwrap_or_default()).into_owned()
    }

    /// Waits until leader and learner have both logged how the learner was last synchronised since
    /// `positions`, and returns it.
    ///
    /// # Panics
    /// If they do not log it in time, or disagree.
    pub fn synchronisation(
        &self,
        leader: usize,
        learner: usize,
        positions: &LogPositions,
    ) -> Synchronisation {
        let agreed = POLL.poll(|| {
            let sent = sent_synchronisations(&self.log_since(leader, positions));
            let sent = sent
                .iter()
                .rev()
                .find(|(sid, _)| *sid == learner as i64 + 1)
                .map(|(_, kind)| *kind);
            let received =
                received_synchronisations(&self.log_since(learner, positions)).last().copied();
            match (sent, received) {
                (Some(sent), Some(received)) if sent == received => Ok(sent),
                differing => Err(differing),
            }
        });
        agreed.unwrap_or_else(|(sent, received)| {
            panic!(
                "server {} sent {sent:?}, server {} got {received:?}; {}\nlog of the leader:\n{}\nlog \
                 of the learner:\n{}",
                leader + 1,
                learner + 1,
                self.modes(),
                self.members[leader].server.log_tail(),
                self.members[learner].server.log_tail()
            )
        })
    }
}

/// Returns the last warnings and errors of a server's log, Java's or ours.
pub(super) fn last_warnings(log: &str) -> Vec<&str> {
    let is_warning = |line: &&str| line.contains(" WARN ") || line.contains(" ERROR ");
    let mut last: Vec<&str> = log.lines().rev().filter(is_warning).take(5).collect();
    last.reverse();
    last
}

/// Finds in a leader's log, Java's or ours, which learner was synchronised how, in order.
pub fn sent_synchronisations(log: &str) -> Vec<(i64, Synchronisation)> {
    let mut found = Vec::new();
    // Java's line about a snapshot does not name the learner, but each learner has its own thread.
    let mut served: BTreeMap<&str, i64> = BTreeMap::new();
    for line in log.lines() {
        let number_after = |text: &str| -> Option<i64> {
            let rest = line.split_once(text)?.1.trim_start();
            rest[..rest.find(|character: char| !character.is_ascii_digit()).unwrap_or(rest.len())]
                .parse()
                .ok()
        };
        let thread = line.split_once("LearnerHandler-").map_or("", |(_, rest)| {
            let end = rest
                .find(|character: char| !"0123456789.:/[".contains(character))
                .unwrap_or(rest.len());
            rest[..end].trim_end_matches(':')
        });
        if let Some(sid) = number_after("Synchronising learner ") {
            if line.contains("Some(Diff") {
                found.push((sid, Synchronisation::Diff));
            } else if line.contains("Some(Trunc") {
                found.push((sid, Synchronisation::Trunc));
            }
            // For a learner that needs the files, the thread that has read them logs the kind.
        } else if let Some(sid) = number_after("Synchronised learner ") {
            let kind = line
                .split_once(" with ")
                .map_or("", |(_, rest)| rest)
                .split(' ')
                .next()
                .and_then(synchronisation_kind);
            found.extend(kind.map(|kind| (sid, kind)));
        } else if let Some(sid) = number_after("Synchronizing with Learner sid:") {
            served.insert(thread, sid);
        } else if let Some(sid) = number_after("for peer sid:") {
            if line.contains("Sending DIFF") {
                found.push((sid, Synchronisation::Diff));
            } else if line.contains("Sending TRUNC") {
                found.push((sid, Synchronisation::Trunc));
            }
        } else if line.contains("Sending snapshot last zxid of peer")
            && let Some(sid) = served.get(thread)
        {
            found.push((*sid, Synchronisation::Snap));
        }
    }
    found
}

/// Parses the name of a packet that starts a synchronisation.
fn synchronisation_kind(name: &str) -> Option<Synchronisation> {
    match name {
        "DIFF" => Some(Synchronisation::Diff),
        "TRUNC" => Some(Synchronisation::Trunc),
        "SNAP" => Some(Synchronisation::Snap),
        _ => None,
    }
}

/// Finds in a learner's log, Java's or ours, how it was synchronised, in order.
pub fn received_synchronisations(log: &str) -> Vec<Synchronisation> {
    let kind = |line: &str| {
        if line.contains("Getting a diff from") {
            Some(Synchronisation::Diff)
        } else if line.contains("Getting a snapshot from") {
            Some(Synchronisation::Snap)
        } else if line.contains("Truncating log to get in sync with the leader") {
            Some(Synchronisation::Trunc)
        } else {
            let (_, rest) = line.split_once("Synchronising with leader ")?;
            synchronisation_kind(rest.split_once(" using ")?.1.split(' ').next()?)
        }
    };
    log.lines().filter_map(kind).collect()
}

#[cfg(test)]
mod tests {
    use super::{Synchronisation, last_warnings, received_synchronisations, sent_synchronisations};

    #[test]
    fn warnings_are_parsed_from_java_and_oxkeeper_logs() {
        let log = "\
            2026-11-23 05:00:00,000 [myid:3] - WARN  [main:o.a.z.s.q.QuorumPeer@806] - newer\n\tat \
                   a.trace\n12 [main] ERROR org.apache.zookeeper.server.quorum.QuorumPeer - \
                   older\n2026-11-23 05:00:00,000 [myid:3] - ERROR [main:oxkeeper@1] - ours\n";
        let ends: Vec<&str> =
            last_warnings(log).into_iter().filter_map(|line| line.rsplit(' ').next()).collect();
        assert_eq!(ends, ["newer", "older", "ours"]);
        let many = "- WARN  a\n".repeat(9);
        assert_eq!(last_warnings(&many).len(), 5);
    }

    #[test]
    fn diff_trunc_and_snap_are_parsed_from_java_and_oxkeeper_logs() {
        let newer = "\
            2026-11-23 05:00:00,000 [myid:3] - INFO  \
             [LearnerHandler-/127.1.2.3:41234:o.a.z.s.q.LearnerHandler@806] - Synchronizing with \
             Learner sid: 1 maxCommittedLog=0x0\n2026-11-23 05:00:00,000 [myid:3] - INFO  \
             [LearnerHandler-/127.1.2.3:41235:o.a.z.s.q.LearnerHandler@806] - Synchronizing with \
             Learner sid: 2 maxCommittedLog=0x0\n2026-11-23 05:00:00,000 [myid:3] - INFO  \
             [LearnerHandler-/127.1.2.3:41235:o.a.z.s.q.LearnerHandler@573] - Sending snapshot \
             last zxid of peer is 0x0, zxid of leader\n2026-11-23 05:00:00,000 [myid:3] - INFO  \
             [LearnerHandler-/127.1.2.3:41234:o.a.z.s.q.LearnerHandler@851] - Sending DIFF \
             zxid=0x0 for peer sid: 1\n2026-11-23 05:00:00,000 [myid:3] - DEBUG \
             [LearnerHandler-/127.1.2.3:41234:o.a.z.s.q.LearnerHandler@861] - Sending TRUNC to \
             follower zxidToSend=0x4 for peer sid:1\n";
        use Synchronisation::{Diff, Snap, Trunc};
        assert_eq!(sent_synchronisations(newer), [(2, Snap), (1, Diff), (1, Trunc)]);
        let older = "\
            12 [LearnerHandler-/127.1.2.3:41234] INFO \
                     org.apache.zookeeper.server.quorum.LearnerHandler - Synchronizing with \
                     Learner sid: 5 maxCommittedLog=0x0\n12 [LearnerHandler-/127.1.2.3:41234] \
                     INFO org.apache.zookeeper.server.quorum.LearnerHandler - Sending snapshot \
                     last zxid of peer is 0x0\n";
        assert_eq!(sent_synchronisations(older), [(5, Snap)]);
        let oxkeeper = "\
            INFO zab - Synchronising learner 1 from 0x0 to 0x100000012: None\nINFO zab - \
                    Synchronising learner 2 from 0x100000015 to 0x100000012: Some(Trunc { to: \
                    Zxid(4294967314) })\nINFO links - Synchronised learner 1 at 127.1.2.3:41234 \
                    with SNAP 0x100000012: its history ended with 0x0, ours with \
                    0x100000012\nINFO zab - Synchronising learner 1 from 0x100000012 to \
                    0x100000012: Some(Diff { after: Zxid(1) })\n";
        assert_eq!(sent_synchronisations(oxkeeper), [(2, Trunc), (1, Snap), (1, Diff)]);
        let learner = "Getting a snapshot from leader 0x1\nx Truncating log to get in sync with \
                       the leader 0x0\ny Getting a diff from the leader 0x5\nSynchronising \
                       with leader 3 from 0x0 using SNAP 0x5";
        assert_eq!(received_synchronisations(learner), [Snap, Trunc, Diff, Snap]);
    }
}
