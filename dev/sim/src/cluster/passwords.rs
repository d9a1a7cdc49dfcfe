//! Checks `password-keeps-session` and `derived-password-is-refused`.
//!
//! A thief tries the derived password of secret sessions. `rollbacks` turns protection off and on.

use super::*;
use crate::member::TheftOutcome;
use oxkeeper_auth::PasswordCheck;
use oxkeeper_proto::records::ConnectRequest;
use oxkeeper_proto::{KeyPhase, KeyRecord, SessionId};

/// A thief's connection that waits for its answer.
struct Theft {
    place: (usize, usize, u32),
    session: SessionId,
    /// Whether the whole ensemble knew the session when the thief asked for it.
    was_global: bool,
}

pub(super) struct PasswordChecker {
    random: Random,
    /// The last generation that was opened in each range.
    opened: BTreeMap<u8, KeyRecord>,
    /// The ranges since whose opening there was a reason to turn protection off.
    exposed: BTreeSet<u8>,
    /// The record that each host's process has in memory.
    held: BTreeMap<usize, KeyRecord>,
    /// The last record that each host has written.
    written: BTreeMap<usize, KeyRecord>,
    /// Whether a quorum may lack the latest record: a copy was lost or not written, or belongs to
    /// an old release. It holds until all members have the same record again.
    may_lack_record: bool,
    /// The sessions whose passwords a leader has refused for that reason.
    excused: BTreeSet<SessionId>,
    /// The epoch of the latest leader that has served.
    latest_epoch: i64,
    /// A session that was opened or resumed in the last step.
    pub newest_session: Option<SessionId>,
    thefts: Vec<Theft>,
}

impl PasswordChecker {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            random: Random::new(seed ^ 0x5e55_10e5),
            held: BTreeMap::new(),
            opened: BTreeMap::new(),
            exposed: BTreeSet::new(),
            written: BTreeMap::new(),
            may_lack_record: false,
            excused: BTreeSet::new(),
            latest_epoch: 0,
            newest_session: None,
            thefts: Vec::new(),
        }
    }

    fn expose_all(&mut self) {
        self.exposed.extend(self.opened.keys());
    }

    pub(super) fn forget_thefts(&mut self, host: usize) {
        self.thefts.retain(|theft| theft.place.0 != host);
    }
}

impl Cluster {
    /// Notes whether a process has started without the last record that its host had written.
    pub(super) fn note_loaded_key(&mut self, host: usize) {
        let Some(member) = &self.hosts[host].member else { return };
        let checker = &mut self.passwords;
        let written = checker.written.get(&host);
        let loaded = member.loaded_key;

        checker.held.remove(&host);
        checker.held.extend(loaded.map(|loaded| (host, loaded)));

        let is_kept = match (written, loaded) {
            (Some(written), Some(loaded)) => loaded == *written || loaded.supersedes(written),
            (written, _) => written.is_none(),
        };
        let is_foreign = loaded
            .is_some_and(|loaded| checker.opened.values().all(|opened| opened.key != loaded.key));
        checker.may_lack_record |= !is_kept || is_foreign || member.release == Release::Old;
        self.note_reasons_to_close();
    }

    pub(super) fn note_key_event(&mut self, host: usize, event: &Event) {
        if let Event::KeyChanged(record) = *event {
            self.check_record_advances(host, record);
        }

        let checker = &mut self.passwords;
        match *event {
            Event::KeyChanged(record) if record.phase == KeyPhase::Opening => {
                // A second key leaves the sessions of the first without protection.
                let is_new_key = |opened: &KeyRecord| opened.key != record.key;
                if checker.may_lack_record && checker.opened.values().all(is_new_key) {
                    checker.expose_all();
                }
                if checker.opened.insert(record.range(), record) != Some(record) {
                    checker.exposed.remove(&record.range());
                    self.report[Counter::Generations] += 1;
                }
            }
            Event::KeyWritten(Some(record)) => _ = checker.written.insert(host, record),
            Event::Serving(ref serving) => {
                checker.latest_epoch = checker.latest_epoch.max(serving.epoch)
            }
            Event::KeyWritten(None) => checker.may_lack_record = true,
            _ => {}
        }
    }

    /// Checks that a voter never goes back to an earlier record, which it may have confirmed.
    fn check_record_advances(&mut self, host: usize, record: KeyRecord) {
        let before = self.passwords.held.insert(host, record);
        let peer_of = |host: usize| self.hosts[host].member.as_ref().map(Member::peer);
        let Some(peer) = peer_of(host) else { return };
        let leader = peer.upstream().and_then(|sid| peer_of(sid.0 as usize - 1));
        let is_voter = leader.is_some_and(|leader| leader.config().is_voter(peer.me()));

        let is_later = |before: KeyRecord| before.key == record.key && before.supersedes(&record);
        assert!(
            !(is_voter && peer.role() != Role::Observing && before.is_some_and(is_later)),
            "seed {}: password-keeps-session: member {host} goes back from {before:?} to {record:?}",
            self.scenario.seed
        );
        if peer.role() == Role::Leading {
            self.rollbacks.change = Some((host, record.phase));
        }
    }

    /// Returns whether a running server must keep new sessions from being secret.
    fn has_reason_to_close(&self) -> bool {
        let running = || self.hosts.iter().filter_map(|host| host.member.as_ref());
        // An unlisted observer names itself in its own configuration, so only a leader's counts.
        let is_listed = |sid: Sid| {
            let leaders = running().map(Member::peer).filter(|peer| peer.role() == Role::Leading);
            let configs = leaders.flat_map(|peer| [peer.config(), peer.last_seen_config()]);
            configs.chain([self.oracle.config()]).any(|config| config.members.contains_key(&sid))
        };
        running().any(|member| match member.release {
            Release::Old => true,
            Release::Compatible => is_listed(member.peer().me()),
            Release::Current => false,
        })
    }

    fn note_reasons_to_close(&mut self) {
        let checker = &self.passwords;
        if checker.exposed.len() < checker.opened.len() && self.has_reason_to_close() {
            self.passwords.expose_all();
        }
    }

    /// Returns whether all members open secret sessions, unless there is a reason not to.
    pub(super) fn is_protection_settled(&self) -> bool {
        let is_protecting = |sid: &Sid| {
            let member = self.hosts[sid.0 as usize - 1].member.as_ref();
            member.is_some_and(|member| member.peer().session_range().is_some())
        };
        self.oracle.config().members.keys().all(is_protecting) || self.has_reason_to_close()
    }

    /// Runs the checks of one step.
    pub(super) fn check_passwords(&mut self) {
        self.note_reasons_to_close();
        if self.passwords.random.one_in(8) {
            self.check_leader_accepts_passwords();
        }

        let index = self.passwords.random.below(CLIENTS as u64) as usize;
        if !self.is_healing && self.passwords.random.one_in(40) {
            let host = self.passwords.random.below(self.hosts.len() as u64) as usize;
            self.steal(host, self.clients[index].session);
        }
        // Other servers may not have heard of a session that was just opened.
        if let Some(session) = self.passwords.newest_session.take().filter(|_| !self.is_healing) {
            for host in 0..self.hosts.len() {
                self.steal(host, session);
            }
        }
    }

    /// Checks that the latest leader accepts the password of each client whose session it has.
    fn check_leader_accepts_passwords(&mut self) {
        let members = || self.hosts.iter().filter_map(|host| host.member.as_ref());
        let Some(leader) = members().find(|member| {
            let peer = member.peer();
            member.is_serving
                && peer.role() == Role::Leading
                && peer.epoch() >= self.passwords.latest_epoch
                && member.release != Release::Old
        }) else {
            return;
        };

        let checker = &mut self.passwords;
        for client in &self.clients {
            let session = client.session;
            if session.range().is_none() || leader.tree().session_timeout_ms(session).is_none() {
                continue;
            }
            let check = leader.passwords().check(session, &client.password(), true);
            if matches!(check, PasswordCheck::Accepted { .. }) || checker.excused.contains(&session)
            {
                continue;
            }

            assert!(
                checker.may_lack_record,
                "seed {}: password-keeps-session: leader {} with {:?} refuses the client of {session}",
                self.scenario.seed,
                leader.peer().me(),
                leader.peer().session_key()
            );
            checker.excused.insert(session);
            self.report.note_excuse(Counter::RecordLost);
        }

        let record = leader.peer().session_key();
        let has_record = |sid: &Sid| {
            let host = sid.0 as usize - 1;
            let member = self.hosts[host].member.as_ref();
            member.is_some_and(|member| member.is_serving && member.peer().session_key() == record)
                && checker.written.get(&host) == record.as_ref()
        };
        if record.is_some() && self.oracle.config().members.keys().all(has_record) {
            checker.may_lack_record = false;
        }
    }

    /// Asks a server for a session with the derived password.
    fn steal(&mut self, host: usize, session: SessionId) {
        let Some(range) = session.range() else { return };
        let now = self.local_now(host);
        let Host { member: Some(member), reload: None, paused_since_ms: None, .. } =
            &mut self.hosts[host]
        else {
            return;
        };
        if !member.is_serving {
            return;
        }

        let derived_password = session.password();
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: 0,
            time_out: 10_000,
            session_id: session.0,
            passwd: Some(&derived_password),
        };
        let slot = member.accept(now, 0);
        let was_global = self.oracle.is_global(session);
        let theft = Theft { place: (host, 0, slot), session, was_global };
        let outcome = member.read_thief(now, slot, &request.to_bytes());
        let record = member.peer().session_key();
        match outcome {
            TheftOutcome::Accepted => self.check_exposed(&theft, range, record),
            TheftOutcome::Expired => self.check_ended(&theft),
            TheftOutcome::Closed => self.report[Counter::DerivedRefused] += 1,
            TheftOutcome::Pending => self.passwords.thefts.push(theft),
        }
        self.process_outputs(host);
    }

    /// Checks that a server with this record may accept the derived password.
    fn check_exposed(&mut self, theft: &Theft, range: u8, record: Option<KeyRecord>) {
        self.report[Counter::DerivedAccepted] += 1;
        let checker = &self.passwords;
        if checker.exposed.contains(&range) {
            return;
        }

        // Without their key, secret sessions cannot be told from released ones.
        let lacks_key = record.map(|it| it.key) != checker.opened.get(&range).map(|it| it.key);
        assert!(
            lacks_key && checker.may_lack_record,
            "seed {}: derived-password-is-refused: member {} with {record:?} gives {} away",
            self.scenario.seed,
            theft.place.0,
            theft.session
        );
        self.report.note_excuse(Counter::RecordLost);
    }

    /// Checks that a server may tell a thief that the session has expired.
    fn check_ended(&mut self, theft: &Theft) {
        self.report[Counter::DerivedExpired] += 1;
        assert!(
            !(theft.was_global && self.oracle.is_alive(theft.session)),
            "seed {}: password-keeps-session: member {} calls {} expired",
            self.scenario.seed,
            theft.place.0,
            theft.session
        );
    }

    /// Notes that a server answers or closes a connection, which may be a thief's. The only answer
    /// to a thief is "expired".
    pub(super) fn finish_theft(&mut self, place: (usize, usize, u32), is_answered: bool) {
        let thefts = &mut self.passwords.thefts;
        let Some(at) = thefts.iter().position(|theft| theft.place == place) else { return };
        let theft = thefts.swap_remove(at);
        if is_answered {
            self.check_ended(&theft);
        } else {
            self.report[Counter::DerivedRefused] += 1;
        }
    }
}
