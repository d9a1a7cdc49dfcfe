//! Accessors for a peer's role, history and configuration.

use super::{Peer, State};
use crate::config::Config;
use crate::config::quorum::Sid;
use crate::config::reconfig::{self, Change, Refusal, Rules};
use crate::interface::input::LinkId;
use crate::interface::views::{LeaderView, LearnerView, PeerCounts, Role};
use crate::lease::state::Leases;
use crate::role::observer_master::ObserverMaster;
use crate::role::old_learners::SyncFailures;
use oxkeeper_proto::clickhouse::Features;
use oxkeeper_proto::{Standing, ZooKeeperVersion, Zxid};
use std::collections::BTreeMap;
use std::sync::Arc;

impl Peer {
    /// The role of this server.
    pub fn role(&self) -> Role {
        match &self.state {
            State::Ending { .. } | State::Pausing { .. } | State::Looking => Role::Looking,
            State::Leading(_) => Role::Leading,
            State::Following(following) if following.is_observer() => Role::Observing,
            State::Following(_) => Role::Following,
        }
    }

    /// Whether this server is not a member of an ensemble.
    pub fn is_standalone(&self) -> bool {
        self.election.is_none()
    }

    /// Whether an election is in progress. False while the last role ends or an observer pauses.
    pub fn is_looking(&self) -> bool {
        matches!(self.state, State::Looking)
    }

    /// The last time at which the leader of the previous role was known to be the leader,
    /// milliseconds. For a learner that is the leader's last message. For a leader it is the last
    /// PING that a quorum has answered. No other leader had a quorum before that time.
    pub fn confirmed_ms(&self) -> u64 {
        self.isolation.confirmed_ms()
    }

    /// Whether synchronising with the current leader has determined the outcome of all requests
    /// sent to earlier leaders (`resubmit-after-uptodate`). False behind an observer master, and
    /// with a quorum oracle.
    pub fn knows_request_outcomes(&self) -> bool {
        self.shared.oracle.is_none() && !self.uses_observer_master()
    }

    /// Whether the reply to a `sync` determines the outcome of requests that were sent to the same
    /// leader on an earlier connection. An Oxkeeper leader stops reading the old connection;
    /// ZooKeeper may not.
    pub fn sync_reveals_request_outcomes(&self) -> bool {
        self.knows_request_outcomes()
            && matches!(&self.state, State::Following(following) if following.is_upstream_oxkeeper())
    }

    /// Whether a zxid is of the epoch of the current leader, and that leader is known to run
    /// Oxkeeper. An observer master does not tell what its leader is.
    pub fn is_from_oxkeeper_leader(&self, zxid: Zxid) -> bool {
        let is_oxkeeper = match &self.state {
            State::Leading(_) => true,
            State::Following(following) => {
                following.is_upstream_oxkeeper() && !following.uses_observer_master()
            }
            State::Ending { .. } | State::Pausing { .. } | State::Looking => false,
        };
        self.is_standalone()
            || (is_oxkeeper && i64::from(zxid.epoch()) == self.shared.epochs.accepted())
    }

    /// The ClickHouse Keeper write operations that this member, its leader and any observer master
    /// between them all support, in the current or last role. The set cannot change within a role.
    pub fn keeper_features(&self) -> Features {
        self.shared.keeper_features
    }

    /// Whether the leader that this learner has joined last runs ZooKeeper 3.4.
    #[inline]
    pub fn is_upstream_3_4(&self) -> bool {
        self.shared.is_upstream_3_4
    }

    /// The learners on ZooKeeper whose last catch-up with this server has failed.
    pub fn sync_failures(&self) -> &BTreeMap<Sid, SyncFailures> {
        self.shared.failing_learners.all()
    }

    /// The last transaction since the start that a leader has sent although the version in
    /// [`crate::PeerOptions::compatible_with`] cannot read it.
    pub fn last_incompatible_txn(&self) -> Option<Zxid> {
        self.shared.diagnostics.last_incompatible_txn
    }

    /// Returns the first connection in this term of the learner on `link`. The leader uses it as
    /// the learner's identity, so that session ownership survives a reconnect.
    #[inline]
    pub fn first_link(&self, link: LinkId) -> LinkId {
        if let State::Leading(leading) = &self.state { leading.first_link(link) } else { link }
    }

    /// Returns the id of the learner at the other end of a leader's link, unless that has ended.
    pub fn learner(&self, link: LinkId) -> Option<Sid> {
        if let State::Leading(leading) = &self.state { leading.learner(link) } else { None }
    }

    /// The heartbeat and lease state, which a separate thread must drive.
    pub fn leases(&self) -> &Arc<Leases> {
        &self.shared.leases
    }

    /// Returns whether the other voters were a quorum without this server when it last served;
    /// `None` if it has not served since its start (`member-does-not-serve-alone`).
    pub fn had_other_quorum(&self) -> Option<bool> {
        if self.is_serving() {
            return Some(self.shared.has_other_quorum());
        }
        self.shared.has_served.then_some(self.shared.had_other_quorum)
    }

    /// Whether clients can be served: by an established leader, or by a learner that is up to date.
    pub fn is_serving(&self) -> bool {
        match &self.state {
            State::Ending { .. } | State::Pausing { .. } | State::Looking => false,
            State::Leading(leading) => leading.is_established(),
            State::Following(following) => following.is_serving(),
        }
    }

    /// The server that this one learns from, or this server if it leads. For an observer that uses
    /// an observer master it is that follower, as Java shows it.
    pub fn upstream(&self) -> Option<Sid> {
        match &self.state {
            State::Ending { .. } | State::Pausing { .. } | State::Looking => None,
            State::Leading(_) => Some(self.shared.me()),
            State::Following(following) => Some(following.upstream()),
        }
    }

    /// The leader. It is not the upstream of an observer that an observer master feeds.
    pub fn leader(&self) -> Option<Sid> {
        match &self.state {
            State::Following(following) => Some(following.leader()),
            _ => self.upstream(),
        }
    }

    /// The epoch of the history (`currentEpoch`). For a standalone server it is that of the last
    /// zxid.
    pub fn epoch(&self) -> i64 {
        match &self.state {
            State::Leading(leading) if self.election.is_none() => leading.last_proposed().0 >> 32,
            _ => self.shared.epochs.current(),
        }
    }

    /// The zxid of the next proposal.
    pub fn next_zxid(&self) -> Zxid {
        match &self.state {
            State::Leading(leading) => leading.next_zxid(),
            _ => self.shared.history.last_logged().next(),
        }
    }

    /// The last zxid that was proposed, or logged by a learner; (epoch,0) before the first proposal
    /// of a leader.
    pub fn last_proposed(&self) -> Zxid {
        match &self.state {
            State::Leading(leading) => leading.last_proposed(),
            _ => self.shared.history.last_logged(),
        }
    }

    /// The last zxid of the log, whether it is durable yet or not.
    pub fn last_logged(&self) -> Zxid {
        self.shared.history.last_logged()
    }

    /// The zxid of the last [`crate::Output::Commit`].
    pub fn last_committed(&self) -> Zxid {
        self.shared.history.last_committed()
    }

    /// The number of transactions that are logged and not committed.
    pub fn outstanding(&self) -> usize {
        self.shared.history.outstanding()
    }

    /// The active configuration.
    pub fn config(&self) -> &Config {
        &self.shared.config
    }

    /// The last configuration that was proposed. While it is not the active one, no other may be
    /// proposed.
    pub fn last_seen_config(&self) -> &Config {
        self.shared.last_seen()
    }

    /// Returns the configuration that a change makes, with the proposal's zxid as its version. The
    /// checks are Java's, in its order.
    ///
    /// # Errors
    /// The reason why the change may not be proposed now.
    pub fn plan_reconfig(&self, change: &Change<'_>, zxid: Zxid) -> Result<Config, Refusal> {
        let last_seen = self.shared.last_seen();
        if self.election.is_none() {
            return Err(Refusal::Standalone);
        }
        if last_seen.version != self.shared.config.version {
            return Err(Refusal::InProgress);
        }

        let options = &self.shared.options;
        let rules = Rules {
            standalone_enabled: options.standalone_enabled,
            multi_address_enabled: options.multi_address_enabled,
        };
        let config = Config {
            version: zxid.0.cast_unsigned(),
            ..reconfig::apply_change(last_seen, change, rules)?
        };

        // A ZooKeeper 3.9 member could neither follow nor restart with a TLS client port in a
        // `server.N` line. If the active configuration already has such a line, no member can be
        // that old, so further lines are allowed.
        if config.has_secure_client_port()
            && !last_seen.has_secure_client_port()
            && options.compatible_with < Some(ZooKeeperVersion::V3_10)
            && let State::Leading(leading) = &self.state
            && let Some((sid, reason)) = leading.find_possibly_old_server(&self.shared, &config)
        {
            return reconfig::refuse(&format!(
                "ZooKeeper 3.9 and older cannot read a TLS port in a server.N line, and server \
                 {sid} {reason}. Finish the migration and start all members, or use \
                 secureClientPort"
            ));
        }

        // Every member would ignore a configuration with a lower version as outdated, although the
        // client would have been told that the change had succeeded.
        if config.version <= last_seen.version {
            return reconfig::refuse(&format!(
                "the active configuration has the version {:x}, which is later than the data. It \
                 comes from the name of dynamicConfigFile; rebuild the ensemble with its server \
                 list, as described in docs/runbooks/recover.md",
                last_seen.version
            ));
        }

        if self.has_synced_quorum(&config) { Ok(config) } else { Err(Refusal::NoQuorum) }
    }

    /// Returns whether a quorum of this configuration follows this leader, which a new
    /// configuration needs before it is proposed.
    pub fn has_synced_quorum(&self, config: &Config) -> bool {
        match &self.state {
            State::Leading(leading) => {
                leading.is_established()
                    && leading.has_synced_quorum(&self.shared, &config.quorum())
            }
            _ => false,
        }
    }

    /// The id of this server.
    pub fn me(&self) -> Sid {
        self.shared.me()
    }

    /// Whether this member's history is complete, which decides whether its vote counts.
    pub fn standing(&self) -> Standing {
        self.shared.standing
    }

    /// The learners that have identified themselves, while leading or feeding observers.
    pub fn learners(&self) -> Vec<LearnerView> {
        match &self.state {
            State::Leading(leading) => leading.views().collect(),
            State::Following(following) => {
                following.observer_master().into_iter().flat_map(ObserverMaster::views).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Whether this server is an observer master.
    pub fn is_observer_master(&self) -> bool {
        matches!(&self.state, State::Following(following) if following.observer_master().is_some())
    }

    /// The counters since the start.
    pub fn counts(&self) -> PeerCounts {
        self.shared.counts
    }

    /// The state of an established leader.
    pub fn leading(&self) -> Option<LeaderView> {
        match &self.state {
            State::Leading(leading) if leading.is_established() => Some(leading.view()),
            _ => None,
        }
    }

    /// Resets the sizes in [`LeaderView`], as `srst` does.
    pub fn reset_proposal_sizes(&mut self) {
        if let State::Leading(leading) = &mut self.state {
            leading.reset_proposal_sizes();
        }
    }
}
