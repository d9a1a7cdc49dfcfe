//! Finds the voters that accept election connections, but have sent no vote
//! (`unheard-voter-is-awaited`).
//!
//! Such a voter may be running in an existing ensemble. If the id of an empty server is still in
//! use there, that voter connects back to the old address, and the empty server never hears it.

use crate::config::quorum::Sid;
use std::collections::BTreeMap;

/// What is known of the other voters. It has at most one entry for each.
#[derive(Debug, Default)]
pub(crate) struct UnheardVoters {
    contacts: BTreeMap<Sid, Contact>,
}

#[derive(Debug)]
enum Contact {
    /// The voter's election port has accepted every connection since this time.
    Accepting { since_ms: u64, is_logged: bool },
    /// The voter has sent a vote. That outlasts its connection, as the vote's effect does.
    Heard,
}

impl UnheardVoters {
    /// Records whether the last attempt to connect to a voter's election port has succeeded.
    pub(crate) fn record_port(&mut self, now_ms: u64, voter: Sid, is_accepting: bool) {
        if is_accepting {
            let contact = Contact::Accepting { since_ms: now_ms, is_logged: false };
            self.contacts.entry(voter).or_insert(contact);
        } else if let Some(Contact::Accepting { .. }) = self.contacts.get(&voter) {
            self.contacts.remove(&voter);
        }
    }

    pub(crate) fn record_vote(&mut self, voter: Sid) {
        self.contacts.insert(voter, Contact::Heard);
    }

    /// Returns the unheard voters, by ascending id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Sid> {
        let unheard = self.contacts.iter().filter(|(_, it)| !matches!(it, Contact::Heard));
        unheard.map(|(voter, _)| *voter)
    }

    /// Whether a voter has been unheard for `quiet_ms`. Every voter is unheard for a moment,
    /// between the connection and its first vote.
    pub(crate) fn is_overdue(&self, voter: Sid, now_ms: u64, quiet_ms: u64) -> bool {
        matches!(
            self.contacts.get(&voter),
            Some(Contact::Accepting { since_ms, .. }) if now_ms >= since_ms + quiet_ms
        )
    }

    /// Returns the voters that have been unheard for `quiet_ms`, each only once.
    pub(crate) fn take_overdue(&mut self, now_ms: u64, quiet_ms: u64) -> Vec<Sid> {
        let mut overdue = Vec::new();
        for (voter, contact) in &mut self.contacts {
            if let Contact::Accepting { since_ms, is_logged } = contact
                && !*is_logged
                && now_ms >= *since_ms + quiet_ms
            {
                *is_logged = true;
                overdue.push(*voter);
            }
        }
        overdue
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_is_unheard_while_it_accepts_connections_and_has_not_voted() {
        let mut voters = UnheardVoters::default();
        for sid in [1, 2, 3] {
            voters.record_port(0, Sid(sid), true);
        }
        voters.record_port(0, Sid(1), false);
        voters.record_vote(Sid(2));
        assert_eq!(voters.iter().collect::<Vec<_>>(), [Sid(3)]);

        // Server 2 restarts.
        voters.record_port(0, Sid(2), false);
        voters.record_port(0, Sid(2), true);
        assert_eq!(voters.iter().collect::<Vec<_>>(), [Sid(3)]);
    }

    #[test]
    fn an_unheard_voter_is_overdue_once() {
        let mut voters = UnheardVoters::default();
        voters.record_port(100, Sid(3), true);
        let counts = [599, 600, 601].map(|now_ms| voters.take_overdue(now_ms, 500).len());
        assert_eq!(counts, [0, 1, 0]);
    }
}
