//! Receives, records, answers and sends notifications. `counting.rs` counts the queued ones.

use super::exclusions::RESTORED_EPOCH;
use super::records::Presence;
use super::{Election, ElectionOutput, Phase, vote_of};
use crate::config::quorum::Sid;
use crate::config::{AddressMatch, Config};
use crate::interface::waiting::Obstacle;
use crate::wire::notification::{
    Notification, Suspicion, UNVERSIONED, WireError, append_elected_epoch, encode_notification,
};
use crate::wire::vote::{PeerState, Vote};
use bytes::Bytes;
use log::{info, warn};

impl Election {
    /// Handles a message, without its length.
    ///
    /// # Errors
    /// When it cannot be read; nothing has changed then.
    pub fn receive(&mut self, now_ms: u64, from: Sid, message: &[u8]) -> Result<(), WireError> {
        self.notification(now_ms, from, Notification::decode(message)?);
        Ok(())
    }

    /// Handles a notification.
    pub fn notification(&mut self, now_ms: u64, from: Sid, mut notification: Notification) {
        let config = notification.config.as_ref().and_then(|config| config.as_ref().ok());
        self.records.record_role(from, vote_of(&notification, notification.version), config);
        self.record_other_list(from, &notification);

        // A silent leader that sends a notification is alive, so its vote is waited for again.
        self.silent.take_if(|silent| *silent == from);
        if notification.state == Some(PeerState::Looking) {
            self.exclusions.record_looking(from);
        }

        if let Some(Ok(config)) = notification.config.take()
            && config.version > self.config.version
            && !self.consider_config(from, config, &notification)
        {
            return;
        }

        self.answer_and_queue(from, notification);
        self.drain(now_ms);
        self.join_followed();
    }

    /// Passes on the later configuration of another server if it may be adopted. Returns whether
    /// the server's vote counts.
    ///
    /// The configuration may belong to an earlier deployment, or to the ensemble whose data was
    /// copied. So it must have this server at its present address (`config-lists-own-address`), or
    /// not at all if the sender has a leader.
    fn consider_config(&mut self, from: Sid, config: Config, notification: &Notification) -> bool {
        let sender_has_leader = notification.state.is_some_and(|state| state != PeerState::Looking);
        let may_adopt = match self.config.compare_address(self.me, &config) {
            AddressMatch::Here => true,
            // This server has left the ensemble, or is about to join it. With
            // `oxkeeper.autoReconfig` it must not vote by its list meanwhile: the voters may need
            // its vote for a proposed configuration, and would never agree with it on a candidate.
            AddressMatch::Absent => {
                sender_has_leader || (self.auto_reconfig && self.config.shares_a_member(&config))
            }
            AddressMatch::Elsewhere => {
                let offer = Some((from, config.version));
                // Remember the refusal, and log it only if it differs from the previous one.
                if std::mem::replace(&mut self.refused_config, offer) != offer {
                    warn!("{}", Obstacle::OtherAddress { from, version: config.version });
                }
                // The sender connects to another address, so it can neither elect nor follow this
                // server.
                return sender_has_leader && notification.leader != self.me;
            }
        };

        if may_adopt && !matches!(self.phase, Phase::Decided { .. }) {
            self.outputs.push_back(ElectionOutput::NewerConfig { from, config });
        }
        true
    }

    /// Answers a notification if its sender needs it, and queues one that counts.
    fn answer_and_queue(&mut self, from: Sid, notification: Notification) {
        if !self.voters.contains(&from) {
            // An observer, or an unknown server, only wants to know the leader. One that has a
            // leader gets no answer: two servers that answer such messages, as Java's do, write to
            // each other forever.
            // The same would happen between two joining servers while neither has a leader.
            let is_joining = self.auto_reconfig
                && !self.quorum.is_voter(self.me)
                && self.state() == PeerState::Looking;
            if notification.state == Some(PeerState::Looking) && !is_joining {
                self.reply(from, &notification, self.round);
            }
            return;
        }

        let Some(state) = notification.state else {
            return;
        };

        // Worded as Java's log line, which tools search for.
        info!(
            "Notification: my state:{}; n.sid:{from}, n.state:{state}, n.leader:{}, \
             n.round:{:#x}, n.peerEpoch:{:#x}, n.zxid:{:#x}, message format version:{:#x}",
            self.state(),
            notification.leader,
            notification.election_epoch,
            notification.peer_epoch,
            notification.zxid,
            notification.version.max(0),
        );

        self.record_vote(from, &notification);
        let is_looking = state == PeerState::Looking;

        match self.phase {
            Phase::Decided { vote, .. } => {
                if is_looking && from != self.me {
                    self.reply(from, &notification, vote.election_epoch);
                    if vote.leader == self.me && self.is_supporter(from) {
                        self.outputs.push_back(ElectionOutput::VoterLooking { from });
                    }
                    if self.is_withdrawal(&notification) {
                        self.records.forget_support(from);
                    }
                }
            }
            Phase::Idle => {
                self.waiting.retain(|(other, _)| *other != from);
                self.waiting.push_back((from, notification));
            }
            Phase::Voting | Phase::Finalizing { .. } => {
                if is_looking && notification.election_epoch < self.round && from != self.me {
                    self.send_correction(from);
                }
                self.waiting.push_back((from, notification));
            }
        }
    }

    /// Tells a voter that its round is over, or that there is a better vote.
    ///
    /// If this server is not a voter, it sends nothing now, and instead notifies all voters again
    /// after the shortest wait. A voter answers every notification of a non-voter with its
    /// unchanged vote. With an immediate correction, the two would therefore exchange messages at
    /// network speed until the voter has a leader, as ZooKeeper servers do. Each answer would also
    /// restart the wait, so this server would never ask the other voters, which may have a leader.
    pub(super) fn send_correction(&mut self, voter: Sid) {
        if self.voters.contains(&self.me) {
            self.send(voter, self.round);
        } else {
            self.wait_ms = self.options.min_notification_ms;
        }
    }

    /// Updates the record of a voter with its notification.
    fn record_vote(&mut self, from: Sid, notification: &Notification) {
        let vote = vote_of(notification, 0);
        let is_for_unlisted = self.is_unlisted(vote.leader);
        let record = self.records.get_mut(from);
        record.last = Some(vote);
        record.is_for_unlisted = is_for_unlisted;

        // The vote of a server that leads or follows carries an outdated zxid, so it is no offer.
        if vote.state == PeerState::Looking {
            record.original = None;
            record.presence = if vote.zxid == -1 { Presence::WithGap } else { Presence::Looking };
            self.record_offer(from, notification);
        } else if let Some(peer_epoch) = notification.elected_epoch {
            record.original = Some(Vote { peer_epoch, ..vote });
        }
    }

    /// Records the history that a vote offers. A voter's own offer replaces the known one; what
    /// others say of it may be older.
    fn record_offer(&mut self, from: Sid, notification: &Notification) {
        let offer = (notification.peer_epoch, notification.zxid);
        if notification.zxid == -1 {
            self.records.get_mut(from).offer = None;
        } else if notification.leader == from {
            self.records.get_mut(from).offer = Some(offer);
        } else if self.voters.contains(&notification.leader) {
            let known = self.records.get_mut(notification.leader).offer.get_or_insert_default();
            *known = (*known).max(offer);
            // A server with an ensemble's data never votes for a restored server. So the sender has
            // been emptied or restored since its recorded offer. Its new vote for itself never
            // arrived, because a later notification replaces an unsent one. Lower its recorded
            // offer to the one that it now supports.
            if notification.peer_epoch == RESTORED_EPOCH
                && let Some(own) = &mut self.records.get_mut(from).offer
            {
                *own = offer.min(*own);
            }
        }
    }

    /// Sends the proposal to every voter, this server included.
    pub(super) fn notify_all(&mut self) {
        self.proposal.election_epoch = self.round;
        self.notify_others();

        if self.voters.contains(&self.me) {
            let own = self.proposal;
            self.waiting.push_back((
                self.me,
                Notification {
                    state: Some(PeerState::Looking),
                    leader: own.leader,
                    zxid: own.zxid,
                    election_epoch: own.election_epoch,
                    peer_epoch: own.peer_epoch,
                    version: 2,
                    elected_epoch: None,
                    config: None,
                },
            ));
        }
    }

    pub(super) fn notify_others(&mut self) {
        for to in self.voters.clone() {
            if to != self.me {
                self.send(to, self.round);
            }
        }
    }

    /// Answers a server that looks for a leader.
    fn reply(&mut self, to: Sid, request: &Notification, election_epoch: i64) {
        match self.original_vote() {
            // ZooKeeper 3.4.5 needs the vote that elected the leader, see `original_vote.rs`.
            Some(vote) if request.version == UNVERSIONED => {
                let message = self.encode(vote, vote.election_epoch);
                self.outputs.push_back(ElectionOutput::Send { to, message });
            }
            _ => self.send(to, election_epoch),
        }
    }

    fn send(&mut self, to: Sid, election_epoch: i64) {
        let mut message = self.encode(self.vote(), election_epoch);
        if self.shares_original_vote
            && let Some(vote) = self.original_vote()
        {
            message = append_elected_epoch(&message, vote.peer_epoch);
        }
        self.outputs.push_back(ElectionOutput::Send { to, message });
    }

    fn encode(&self, vote: Vote, election_epoch: i64) -> Bytes {
        encode_notification(
            self.state(),
            vote.leader,
            vote.zxid,
            election_epoch,
            vote.peer_epoch,
            &self.config_text,
        )
    }

    /// Sends the vote with a suspicion about a leader appended.
    pub(crate) fn send_suspicion(&mut self, to: Sid, suspicion: Suspicion) {
        let message = suspicion.append_to(&self.encode(self.vote(), self.vote().election_epoch));
        self.outputs.push_back(ElectionOutput::Send { to, message });
    }
}
