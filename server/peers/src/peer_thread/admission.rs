//! Keeps data from servers that are not members: those that no voter lists, and those that claim
//! another member's id. The core never sees their packets. This guards against mistakes such as a
//! copied zoo.cfg; only TLS or SASL keeps out an attacker, who can claim anything.
//!
//! One voter's list is enough. While a static list grows by a rolling restart, the new servers must
//! catch up before the leader restarts, because empty servers cannot help to elect its successor.

use super::Peers;
use crate::quorum::link::{Link, is_outgoing};
use crate::timers::{ADMISSION_INTERVAL_MS, REFUSAL_WARNING_INTERVAL_MS};
use log::warn;
use oxkeeper_base::log_limiter::LogLimiter;
use oxkeeper_replica::core::Input;
use oxkeeper_zab::packet::LearnerInfo;
use oxkeeper_zab::{LinkId, Notification, PacketKind, Sid};
use std::collections::{BTreeMap, BTreeSet};

const UNLISTED_REMEDY: &str = "If it belongs to this ensemble, add its server.N line on the voters, \
                               or set oxkeeper.allowUnlistedServers=true there; otherwise stop it";

#[derive(Default)]
pub(super) struct Admission {
    /// For each voter, the members in its last notification.
    lists: BTreeMap<Sid, BTreeSet<Sid>>,
    /// The refused links that are still open. Closing them later slows their learners' retries.
    refused: BTreeSet<LinkId>,
    /// The link to this server's leader or observer master, until a packet arrives on it.
    unanswered: Option<LinkId>,
    next_review_ms: u64,
    warnings: LogLimiter<REFUSAL_WARNING_INTERVAL_MS>,
}

impl Admission {
    fn is_listed_by_other_voter(&self, sid: Sid) -> bool {
        self.lists.values().any(|members| members.contains(&sid))
    }
}

impl Peers {
    /// Removes the packets of refused learners from the inputs for the core.
    pub(super) fn admit_learners(&mut self, now_ms: u64) {
        let mut inputs = std::mem::take(&mut self.inputs);
        inputs.retain(|input| self.admit(input));
        self.inputs = inputs;

        if now_ms >= self.admission.next_review_ms {
            self.admission.next_review_ms = now_ms + ADMISSION_INTERVAL_MS;
            self.close_refused();
        }
    }

    /// Returns whether the core may get an input.
    fn admit(&mut self, input: &Input) -> bool {
        match input {
            Input::Packet { link, .. } if is_outgoing(*link) => self.admission.unanswered = None,
            Input::Packet { link, packet } => {
                if matches!(packet.kind, PacketKind::FOLLOWERINFO | PacketKind::OBSERVERINFO) {
                    // A link that has closed since would pass unchecked.
                    let Some(link) = self.links.get(*link) else { return false };
                    self.review(&link, LearnerInfo::decode(packet.data.as_deref()).sid.map(Sid));
                }
                return !self.admission.refused.contains(link);
            }
            Input::Notification { from, message } => self.record_list(*from, message),
            Input::LinkUp { link } if self.upstream.is_some_and(|(id, _)| id == *link) => {
                self.admission.unanswered = Some(*link);
            }
            Input::LinkDown { link } if self.admission.unanswered == Some(*link) => {
                self.explain_rejection();
            }
            _ => {}
        }
        true
    }

    fn record_list(&mut self, from: Sid, message: &[u8]) {
        if self.ensemble.config.is_voter(from)
            && let Ok(Notification { config: Some(Ok(config)), .. }) = Notification::decode(message)
        {
            self.admission.lists.insert(from, config.members.into_keys().collect());
        }
    }

    /// Closes the refused links, and those whose learners have lost their place since they joined.
    fn close_refused(&mut self) {
        for (link, sid) in self.readers.learners().collect::<Vec<_>>() {
            self.review(&link, Some(sid));
        }
        for link in std::mem::take(&mut self.admission.refused) {
            self.readers.fail(self.poll.registry(), link, "it is not a member", &mut self.inputs);
        }
    }

    /// Refuses a link unless its learner may get data. `sid` is the id that the learner has sent.
    fn review(&mut self, link: &Link, sid: Option<Sid>) {
        let Some(reason) = self.refusal(link, sid) else { return };

        if self.admission.refused.insert(link.id)
            && let Some(suppressed) = self.admission.warnings.pass(self.host.now().mono_ms)
        {
            let server =
                sid.map_or("a server without an id".to_owned(), |it| format!("server {it}"));
            warn!("Refused {server} at {}: {reason}{suppressed}", link.peer);
        }
    }

    fn refusal(&self, link: &Link, sid: Option<Sid>) -> Option<String> {
        if sid.is_some_and(|sid| self.election.lock().claims().is_duplicate(sid, link.peer.ip())) {
            let reason =
                "its id belongs to the member at the listed address. Correct its myid file";
            return Some(reason.to_owned());
        }

        let is_listed = |sid| {
            self.ensemble.config.members.contains_key(&sid)
                || self.admission.is_listed_by_other_voter(sid)
        };
        let is_admitted = self.ensemble.options.admits_unlisted_servers
            || link.is_authenticated
            || sid.is_some_and(is_listed);
        (!is_admitted).then(|| format!("no voter lists it. {UNLISTED_REMEDY}"))
    }

    /// Logs why this server's link was closed without an answer, if the voters' lists show it.
    fn explain_rejection(&mut self) {
        let me = self.ensemble.my_id;

        if let Some((_, upstream)) = self.upstream
            && !self.admission.lists.is_empty()
            && !self.admission.is_listed_by_other_voter(me)
            && let Some(suppressed) = self.admission.warnings.pass(self.host.now().mono_ms)
        {
            warn!(
                "Server {upstream} has refused the connection of this server, server.{me}, and no \
                 voter lists it. {UNLISTED_REMEDY}{suppressed}"
            );
        }
    }
}
