//! The reasons why a server is not serving, with their remedies. The log and the health checks
//! share these texts. The protocol does not depend on them.

use crate::config::quorum::Sid;
use oxkeeper_proto::Zxid;
use std::fmt;

/// A server's current step in joining the ensemble. None needs operator action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinStep {
    /// The next election waits until what the last role wrote is durable.
    Flushing,
    /// No leader is elected.
    Electing,
    /// A learner connects to the given server.
    Connecting(Sid),
    /// A learner waits until this leader has a quorum, or begins to send its history.
    AwaitingLeader(Sid),
    /// A learner receives the history of the given server.
    Receiving(Sid),
    /// A leader waits until a quorum has connected and promised its epoch.
    AwaitingFollowers,
    /// A leader sends its history to a quorum.
    Synchronising,
}

/// What keeps a member from serving until another member, or the operator, does something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// This server has a new data directory. Its vote does not count while a voter is missing,
    /// because that voter may have newer writes (`newcomer-waits`).
    Newcomer,
    /// This server has a new data directory, and the given voter belongs to an ensemble in a later
    /// epoch than the elected leader's (`newcomer-waits`).
    VoterInLaterEpoch(Sid),
    /// This server has lost transactions, and has no vote (`gap-has-no-vote`).
    Gap,
    /// A quorum needs this other voter, whose vote does not count because that voter is new or has
    /// lost transactions.
    VoteUncounted(Sid),
    /// The history of the leader lacks what is committed here (`committed-stays`).
    LeaderLacksCommits {
        /// The leader.
        leader: Sid,
        /// The last transaction that this server must keep.
        last: Zxid,
        /// Whether it is known to be committed. Right after a restore, the whole log is kept.
        is_committed: bool,
        /// The current epoch here.
        epoch: i64,
    },
    /// This server has promised a later epoch than the leader's
    /// (`foreign-server-forces-no-election`).
    AcceptedLaterEpoch {
        /// The leader.
        leader: Sid,
        /// The leader's epoch.
        offered: i64,
        /// The epoch that was promised here.
        promised: i64,
    },
    /// This server was restored from a backup, but another member was not, and may have committed
    /// writes that the backup lacks (`restored-votes-lowest`).
    Restored {
        /// The zxid to which this server was restored.
        last: Zxid,
        /// The member that was not restored.
        unrestored: Sid,
    },
    /// The given server was elected, and its quorum port does not answer.
    Unreachable(Sid),
    /// The given leader has closed several quorum connections from this server in a row, without an
    /// answer.
    RejectedByLeader(Sid),
    /// A later configuration has this server at another address (`config-lists-own-address`).
    OtherAddress {
        /// The server that has the configuration.
        from: Sid,
        /// The version of that configuration.
        version: u64,
    },
    /// A voter with another server list was last heard supporting a server that is not listed here
    /// (`no-leader-beside-other-list`).
    OtherList {
        /// That voter.
        voter: Sid,
        /// The server that it supports.
        leader: Sid,
    },
}

impl Obstacle {
    /// How to rebuild an ensemble, as part of a remedy.
    pub const REBUILD: &str = "stop all members, run the same `oxkeeper restore` on each, and \
                               start them in any order (docs/runbooks/recover.md)";

    /// Returns the other member that causes the obstacle, if there is one.
    #[must_use]
    pub fn member(self) -> Option<Sid> {
        match self {
            // The last three name a member too, but they remain when that member stops, since its
            // data still exists. So the member is not returned.
            Self::Newcomer
            | Self::Gap
            | Self::VoterInLaterEpoch(_)
            | Self::Restored { .. }
            | Self::OtherList { .. } => None,
            Self::VoteUncounted(sid)
            | Self::LeaderLacksCommits { leader: sid, .. }
            | Self::AcceptedLaterEpoch { leader: sid, .. }
            | Self::Unreachable(sid)
            | Self::RejectedByLeader(sid)
            | Self::OtherAddress { from: sid, .. } => Some(sid),
        }
    }

    /// Says what is wrong. The text begins in lower case and has no full stop.
    #[must_use]
    pub fn problem(self) -> String {
        match self {
            Self::Newcomer => "this server's vote does not count yet: its data directory is new, \
                 and a missing voter may have newer writes"
                .to_owned(),
            Self::VoterInLaterEpoch(sid) => format!(
                "this server's vote does not count: its data directory is new, and server {sid} \
                 already belongs to an ensemble in a later epoch"
            ),
            Self::Gap => "this server has lost transactions, so it cannot vote and waits for the \
                 others to elect a leader"
                .to_owned(),
            Self::VoteUncounted(sid) => format!(
                "the vote of server {sid} does not count, since its files are new, copied or \
                 incomplete, and there is no quorum without it"
            ),
            Self::LeaderLacksCommits { leader, last, is_committed, epoch } => format!(
                "this server cannot join: it has {} {last} (epoch {epoch}), which the ensemble led \
                 by {leader} lacks. Its data is unchanged",
                if is_committed { "committed" } else { "logged" }
            ),
            Self::AcceptedLaterEpoch { leader, offered, promised } => format!(
                "this server cannot join: leader {leader}'s epoch, {offered:x}, is lower than the \
                 accepted epoch {promised:x}. It waits for a higher epoch"
            ),
            Self::Restored { last, unrestored } => format!(
                "this server waits: it was restored from a backup, with zxid {last}, but server \
                 {unrestored} was not, and may have committed writes that the backup lacks"
            ),
            Self::Unreachable(sid) => {
                format!("server {sid} won the election, but its quorum port does not answer")
            }
            Self::RejectedByLeader(sid) => {
                format!(
                    "server {sid} closes every quorum connection from this server without a reply"
                )
            }
            Self::OtherAddress { from, version } => format!(
                "server {from} has a newer configuration, {version:x}, that lists this server at \
                 another address. It is ignored unless a leader sends it"
            ),
            Self::OtherList { voter, leader } => format!(
                "this server elects no leader: server {voter} has another server list, and was \
                 last heard supporting server {leader}, which is not listed here. A second leader \
                 would lose acknowledged writes"
            ),
        }
    }

    /// Says what the operator should do, in lower case and without a full stop. The advice never
    /// deletes anything (`advice-deletes-nothing`).
    #[must_use]
    pub fn remedy(self) -> String {
        const INITIALIZE: &str =
            "create the empty file `initialize` in dataLogDir (default: dataDir)";
        const CORRUPT_SNAPSHOT: &str =
            "move any snapshot that the server logs as unreadable out of version-2";
        const DISCARD: &str =
            "stop this server, run `oxkeeper discard --config ZOO_CFG`, and start it again";
        match self {
            Self::Newcomer => format!(
                "start the missing voter. Only if it is permanently lost: {INITIALIZE}, and \
                 restart this server"
            ),
            Self::VoterInLaterEpoch(sid) => format!(
                "compare the server list (the server.N lines) of this server with that of server \
                 {sid}. To join its ensemble, list all voters, {DISCARD}. To found another \
                 ensemble, remove server {sid} from the list, and restart this server"
            ),
            Self::Gap => format!(
                "start all other voters, and check that the disk of dataLogDir is mounted. \
                 Only if files and voters are permanently lost: start the remaining \
                 voters, {INITIALIZE}, {CORRUPT_SNAPSHOT}, and restart this server"
            ),
            Self::VoteUncounted(sid) => format!(
                "start the missing voters. Only if they are permanently lost: {INITIALIZE} of \
                 server {sid}, {CORRUPT_SNAPSHOT}, and restart that server"
            ),
            Self::LeaderLacksCommits { .. } => format!(
                "if the ensemble has the correct data, {DISCARD}. If this server has the correct \
                 data, rebuild the ensemble from a copy of its files: {}",
                Self::REBUILD
            ),
            Self::AcceptedLaterEpoch { .. } => {
                format!(
                    "if its files come from another ensemble or an earlier deployment, {DISCARD}"
                )
            }
            Self::Restored { unrestored, .. } => format!(
                "to return to the backup, stop server {unrestored}, and run the same `oxkeeper \
                 restore` there. To keep the ensemble's data, {DISCARD}. See \
                 docs/runbooks/cannot-join.md"
            ),
            Self::Unreachable(sid) => format!(
                "check that the host in the line server.{sid} resolves on this server (DNS), that \
                 the host and the first port are correct, and that no firewall blocks that port"
            ),
            Self::RejectedByLeader(sid) => format!(
                "see the log of server {sid} for the reason. Give each server a unique id in \
                 myid, and use the same quorum TLS and SASL options on all. If no voter lists this \
                 server, add its server.N line there, or set oxkeeper.allowUnlistedServers=true \
                 there"
            ),
            Self::OtherAddress { from, .. } => format!(
                "if this server has moved, start the other voters so that it can join their \
                 leader, then update its address with reconfig. If server {from} belongs to \
                 another ensemble or an earlier deployment, stop it and correct its zoo.cfg and \
                 its dynamic configuration file"
            ),
            Self::OtherList { voter, .. } => format!(
                "restart server {voter} with the new server list, or this server if its list is \
                 the old one. Only if server {voter} is permanently lost: stop the servers that \
                 the new list omits, and restart the waiting members"
            ),
        }
    }
}

/// Writes the problem and the remedy as sentences, for the log.
impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut what = self.problem();
        let mut remedy = self.remedy();
        what[..1].make_ascii_uppercase();
        remedy[..1].make_ascii_uppercase();
        write!(f, "{what}. {remedy}.")
    }
}

/// A member that has asked for a leader, and has not caught up with this server since.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JoiningServer {
    /// When the member first asked for a leader, milliseconds on the clock of
    /// [`crate::Peer::handle`].
    pub first_ms: u64,
    /// When the member last asked, on the same clock.
    pub last_ms: u64,
}

/// Why a member does not serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Waiting {
    /// The member's current step in joining the ensemble.
    pub step: JoinStep,
    /// What prevents the member from joining. The obstacle remains set after the attempt that found
    /// it, since the member keeps repeating elections and handshakes.
    pub obstacle: Option<Obstacle>,
}
