//! Carries out the verdict on a member's files, and tells the operator what is wrong with them.

use super::{Start, StartError, Started};
use crate::members::{restore_proposed_config, write_config_znode};
use log::{info, warn};
use oxkeeper_proto::{DataState, Zxid};
use oxkeeper_store::recovery::diagnosis::{DataLoss, Diagnosis};
use oxkeeper_store::recovery::verdict::{MemberVerdict, TreeCheck};
use oxkeeper_store::{Role, Seat, Store};
use oxkeeper_tree::Tree;
use oxkeeper_zab::{Config, DurableState, KnownConfigs, Sid};

/// A member's id, and the server lists in its configuration files and its membership record.
#[derive(Clone, Debug)]
pub struct Membership {
    /// `myid`.
    pub me: Sid,
    /// The active and the proposed configuration at startup.
    pub known: KnownConfigs,
    /// `reconfigEnabled`.
    pub reconfig_enabled: bool,
}

impl Membership {
    /// Returns the role in which this member opens its directories.
    pub fn role(&self) -> Role {
        let KnownConfigs { active, last_seen, .. } = &self.known;
        let adds_voters =
            |next: &Config| next.version > active.version && next.voters().any(|it| it != self.me);
        let needs_others = self.reconfig_enabled && last_seen.as_ref().is_some_and(adds_voters);

        let seat = match (active.is_voter(self.me), active.voters().count()) {
            (false, _) => Seat::Other,
            (true, 1) if needs_others => Seat::Other,
            (true, 1) => Seat::OnlyVoter,
            (true, _) => Seat::AmongVoters,
        };
        Role::Member { id: Some(self.me.0), seat }
    }

    /// Writes the active configuration into `/zookeeper/config` of a tree that was just loaded.
    pub fn write_config_znode(&self, active: &Config, tree: &mut Tree, time_ms: i64) {
        if self.reconfig_enabled {
            let is_edited = self.known.is_edited && active.version == self.known.active.version;
            write_config_znode(self.me, active, is_edited, tree, time_ms);
        } else {
            tree.set_config_node(&active.to_text(), Zxid(active.version.cast_signed()), time_ms);
        }
    }

    /// Returns the last proposed configuration. `epoch` is the member's current epoch.
    fn last_seen(&self, tree: &Tree, epoch: i64) -> Option<Config> {
        let mut known = self.known.clone();
        if self.reconfig_enabled {
            restore_proposed_config(self.me, &mut known, tree, epoch);
        }
        known.last_seen
    }
}

impl Start<'_> {
    pub(super) fn finish_member(
        &mut self,
        verdict: MemberVerdict,
        needs_snapshot: bool,
    ) -> Result<(), StartError> {
        let Started { tree, replayed, last_seen, .. } = &mut self.started;
        if let TreeCheck::Disputed { first } = verdict.tree() {
            tree.resume_mismatch(first);
        }
        replayed.has_diverged = verdict.tree() == TreeCheck::Diverged;

        let record = verdict.record();
        if let Some(membership) = &self.options.membership {
            membership.write_config_znode(&membership.known.active, tree, self.options.wall_ms);
            *last_seen = membership.last_seen(tree, record.current);
        }

        // Neither ZooKeeper nor Oxkeeper starts from a log without a snapshot
        // (`snapshot-before-log`).
        if needs_snapshot {
            self.write_snapshot()?;
        }
        self.started.store.record_member(&verdict)?;

        warn_of_files(&verdict, &self.started.store);
        warn_of_tree(&verdict);
        info!(
            "Last zxid {}, accepted epoch {:x}, current epoch {:x}",
            verdict.last_zxid(),
            record.accepted,
            record.current
        );
        self.started.member = Some(verdict);
        Ok(())
    }
}

impl Started {
    /// Returns the state that a member's consensus starts from. `wall_offset_ms` is the wall-clock
    /// time minus the time on the peer's clock.
    pub fn durable_state(&self, wall_offset_ms: i64) -> Option<DurableState> {
        let verdict = self.member.as_ref()?;
        let record = verdict.record();
        let is_mismatch_open = record.mismatch.is_some_and(|range| range.end.is_none());

        Some(DurableState {
            last_zxid: verdict.last_zxid(),
            accepted: record.accepted,
            current: record.current,
            standing: verdict.state().standing(),
            is_allowed_by_operator: verdict.is_overridden(),
            had_other_quorum: record.had_other_quorum,
            has_diverged: verdict.needs_snapshot(),
            zookeeper_epoch: (is_mismatch_open && record.is_mismatch_from_zookeeper)
                .then(|| verdict.last_zxid().epoch()),
            is_copy: record.is_copy,
            last_mark: self.store.log_summary().last.mark,
            last_committed: record.last_committed,
            epoch_starts: verdict.epoch_starts().clone(),
            restore: self.store.restore_marker().cloned(),
            wall_offset_ms,
        })
    }
}

fn warn_of_files(verdict: &MemberVerdict, store: &Store) {
    const JOINS_AS_NEW: &str = "This server joins the ensemble like a new member.";
    match verdict.diagnosis() {
        Diagnosis::Whole | Diagnosis::New => {}
        Diagnosis::Foreign(foreign) => warn!("{foreign} {JOINS_AS_NEW}"),
        Diagnosis::Loss(loss) if verdict.record().is_new => warn!(
            "{loss} Accepting the data as it is, because the file `initialize` exists. \
             {JOINS_AS_NEW}"
        ),
        Diagnosis::Loss(loss @ DataLoss::Discarded) => {
            warn!("{loss} It cannot vote until it has synced with a leader.")
        }
        Diagnosis::Loss(loss) => warn!(
            "{loss} This server cannot vote until it has synced with a leader. Check that the \
             dataLogDir disk is mounted; if it is, start all other servers. If they cannot form a \
             quorum, see docs/runbooks/cannot-join.md."
        ),
    }

    if let Some(zxid) = store.evidence().corrupt_snapshot {
        warn!(
            "Cannot read snapshot {zxid}, and cannot verify that the older snapshot {} with the \
             transaction logs leads to the same state. This server cannot vote until it has \
             received a snapshot from the leader. Only if the other servers can never form a \
             quorum: move the corrupt snapshot out of version-2 and restart this server.",
            store.log_summary().snapshot_zxid
        );
    }
}

fn warn_of_tree(verdict: &MemberVerdict) {
    match verdict.tree() {
        TreeCheck::Matches => {}
        TreeCheck::Disputed { .. } | TreeCheck::DisputedUnderZooKeeper => warn!(
            "Digest mismatch after recovery, as before the restart: this server keeps its vote and \
             its data until a quorum has decided which tree is right"
        ),
        TreeCheck::Diverged if verdict.state() == DataState::Diverged => warn!(
            "Digest mismatch after recovery: this server will not vote until it has received a \
             snapshot from the leader. Only if the other servers can never form a quorum: create \
             the file `initialize` in dataLogDir (or dataDir, if that is not set) and restart"
        ),
        // If another server wins the election, its tree still replaces this one.
        TreeCheck::Diverged => warn!(
            "Digest mismatch after recovery: voting with the data as it is, because the file \
             `initialize` exists"
        ),
    }
}
