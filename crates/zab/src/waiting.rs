//! Why a member does not serve, as values. The log and the server's health both print them, so that
//! they cannot disagree. Nothing in the protocol depends on them.

use crate::quorum::Sid;
use oxkeeper_proto::Zxid;
use std::fmt;

/// The step that a member has reached on its way to serving. Each one ends by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinStep {
    /// The next election waits until what the last role wrote is durable.
    Flushing,
    /// No leader is elected.
    Electing,
    /// A learner connects to this server.
    Connecting(Sid),
    /// A learner waits until this leader has a quorum, or begins to send its history.
    AwaitingLeader(Sid),
    /// A learner receives the history of this server.
    Receiving(Sid),
    /// A leader waits until a quorum has connected and promised its epoch.
    AwaitingFollowers,
    /// A leader sends its history to a quorum.
    Synchronising,
}

/// What keeps a member from serving until another member, or the operator, does something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// This server is new, and its vote does not count while a voter is missing (`newcomer-waits`).
    Newcomer,
    /// This server has lost transactions, and has no vote (`gap-has-no-vote`).
    Gap,
    /// A quorum needs this other voter, whose vote does not count for one of these two reasons.
    VoteUncounted(Sid),
    /// The history of the leader lacks what is committed here (`committed-stays`).
    LeaderLacks {
        /// The leader.
        leader: Sid,
        /// The last transaction that is committed here.
        held: Zxid,
        /// The epoch of the history here.
        epoch: i64,
    },
    /// This server has promised a later epoch than the leader's (`stranger-deposes-nobody`).
    PromisedLater {
        /// The leader.
        leader: Sid,
        /// Its epoch.
        offered: i64,
        /// The epoch that was promised here.
        promised: i64,
    },
    /// This server was elected, and its port for learners does not answer.
    Unreachable(Sid),
    /// This leader has closed several links in a row without an answer.
    TurnedAway(Sid),
    /// A later configuration has this server at another address (`config-finds-me-here`).
    OtherAddress {
        /// The server that has the configuration.
        from: Sid,
        /// Its version.
        version: u64,
    },
}

impl Obstacle {
    /// Returns the other member that it is about.
    #[must_use]
    pub fn member(self) -> Option<Sid> {
        match self {
            Self::Newcomer | Self::Gap => None,
            Self::VoteUncounted(sid)
            | Self::LeaderLacks { leader: sid, .. }
            | Self::PromisedLater { leader: sid, .. }
            | Self::Unreachable(sid)
            | Self::TurnedAway(sid)
            | Self::OtherAddress { from: sid, .. } => Some(sid),
        }
    }

    /// Says what is wrong. The text begins in lower case and has no full stop.
    #[must_use]
    pub fn what(self) -> String {
        match self {
            Self::Newcomer => "the ensemble is older than this directory, and a voter is missing \
                               that may have later writes: this server's vote waits for it"
                .to_owned(),
            Self::Gap => "this server has lost transactions that it once had, so it has no vote \
                          and waits for a leader that the others elect"
                .to_owned(),
            Self::VoteUncounted(sid) => format!(
                "the vote of server {sid} does not count, since its files are new, copied or \
                 incomplete, and there is no quorum without it"
            ),
            Self::LeaderLacks { leader, held, epoch } => format!(
                "this server holds {held} of epoch {epoch}, which the ensemble led by {leader} \
                 lacks. Nothing was changed, and this server stays outside"
            ),
            Self::PromisedLater { leader, offered, promised } => format!(
                "leader {leader}'s epoch, {offered:x}, is lower than {promised:x}, which was \
                 promised here: this server stays outside until there is a later one"
            ),
            Self::Unreachable(sid) => {
                format!(
                    "server {sid} offers the latest history, but its quorum port does not answer"
                )
            }
            Self::TurnedAway(sid) => {
                format!("server {sid} closes each link of this server without an answer")
            }
            Self::OtherAddress { from, version } => format!(
                "server {from} has a later configuration, {version:x}, in which this server has \
                 another address. It is not taken over unless a leader sends it"
            ),
        }
    }

    /// Says what to do, in the same form. The advice never deletes anything
    /// (`advice-costs-nothing`).
    #[must_use]
    pub fn remedy(self) -> String {
        const INITIALIZE: &str =
            "create the empty file `initialize` in dataLogDir (dataDir without one)";
        const ASIDE: &str =
            "stop this server, move its version-2 directories aside, keep them, and start it again";
        match self {
            Self::Newcomer => format!(
                "start the missing voter. Only if it is gone for good: {INITIALIZE}, and start \
                 this server again"
            ),
            Self::Gap => format!(
                "bring the files back (is the disk of dataLogDir mounted?), or start all other \
                 voters. Only if files and voters are gone for good: start those that remain, \
                 {INITIALIZE}, and start this server again"
            ),
            Self::VoteUncounted(sid) => format!(
                "start the missing voters. Only if they are gone for good: {INITIALIZE} of server \
                 {sid}, and start that server again"
            ),
            Self::LeaderLacks { .. } => format!(
                "if the ensemble is right, {ASIDE}. If this server is right, stop all servers, \
                 move the version-2 directories of the others aside, keep them, start this \
                 server, and then all others"
            ),
            Self::PromisedLater { .. } => {
                format!("if its files come from another ensemble or an earlier life, {ASIDE}")
            }
            Self::Unreachable(sid) => format!(
                "correct the host and the first port in the line server.{sid}, and open that port \
                 in the firewalls between all members"
            ),
            Self::TurnedAway(sid) => format!(
                "the log of server {sid} says why. Give each server a number of its own in myid, \
                 and all of them the same options for TLS and SASL between members"
            ),
            Self::OtherAddress { from, .. } => format!(
                "if this server has moved, start the other voters, whose leader takes it in, and \
                 then give it its new address with reconfig. If server {from} belongs to another \
                 ensemble, or to an earlier one, stop it and correct its zoo.cfg and its dynamic \
                 file"
            ),
        }
    }
}

/// Both texts as sentences, for the log.
impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [mut what, mut remedy] = [self.what(), self.remedy()];
        what[..1].make_ascii_uppercase();
        remedy[..1].make_ascii_uppercase();
        write!(f, "{what}. {remedy}.")
    }
}

/// A member that has asked for a leader, and has not caught up with this server since.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applicant {
    /// When it asked first, milliseconds on the clock of [`crate::Peer::handle`].
    pub first_ms: u64,
    /// When it asked last.
    pub last_ms: u64,
}

/// Why a member does not serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Waiting {
    /// What it does at the moment.
    pub step: JoinStep,
    /// What stands in its way. An obstacle outlasts the attempt to join that has met it, since the
    /// member goes through elections and handshakes again and again.
    pub obstacle: Option<Obstacle>,
}
