//! Reports digest mismatches to the health checks and to the storage layer.

use super::{Peer, State};
use crate::interface::views::DigestDispute;
use oxkeeper_proto::{MismatchRun, Standing, Zxid};

impl Peer {
    /// The value of the last [`crate::Input::Mismatch`].
    pub fn mismatch(&self) -> Option<MismatchRun> {
        self.shared.dispute.mismatch
    }

    /// Returns whether this server, as leader, must write no digests
    /// (`leader-keeps-its-mismatch`). They would match its own tree, and so end its mismatch before
    /// a quorum has confirmed that tree.
    #[inline]
    pub fn withholds_digests(&self) -> bool {
        self.shared.dispute.withholds_digests()
    }

    /// Returns whether the last digest of a run is from a ZooKeeper leader, or precedes one.
    pub fn is_from_zookeeper(&self, run: MismatchRun) -> bool {
        self.shared.dispute.is_from_zookeeper(run)
    }

    /// Sets whether the tree came from a leader's snapshot. Such a copy is wrong if that leader's
    /// tree was, so it counts in no poll until one has confirmed it (`copy-is-no-witness`).
    pub fn set_copy(&mut self, is_copy: bool) {
        self.shared.dispute.is_copy = is_copy;
    }

    /// Reports that the tree has orphaned ephemeral znodes, when this server begins to serve. Their
    /// sessions may be alive on the other voters, so a poll compares the trees. A leader then gets
    /// [`crate::ClientEvent::CloseOrphans`] unless a voter differs (`orphans-are-logged`).
    pub fn report_orphans(&mut self) {
        match &mut self.state {
            State::Leading(leading) => leading.report_orphans(&mut self.shared),
            State::Following(following) => following.request_confirmation(&mut self.shared),
            State::Ending { .. } | State::Pausing { .. } | State::Looking => {}
        }
    }

    /// Returns whether the tree is a copy that no poll has confirmed.
    pub fn is_copy(&self) -> bool {
        self.shared.dispute.is_copy
    }

    /// Returns a difference between this tree and another member's that no quorum has settled. A
    /// member with a gap has none: it takes the tree of its next leader.
    pub fn digest_dispute(&self) -> Option<DigestDispute> {
        if let State::Leading(leading) = &self.state
            && let Some(dispute) = leading.digest_dispute()
        {
            return Some(dispute);
        }
        self.own_dispute().filter(|_| self.shared.standing != Standing::Gap)
    }

    /// Returns the zxid of a digest mismatch that a snapshot would settle if it replaced the tree
    /// now. The replaced files may then have the only right copy of some znodes.
    pub fn disputed_zxid(&self) -> Option<Zxid> {
        self.own_dispute().filter(|dispute| !dispute.is_excusable).map(|dispute| dispute.zxid)
    }

    /// Whether the tree's mismatches are to be recorded, so that they do not cost the vote after a
    /// restart. A member that needs a snapshot anyway must find the evidence again. While one
    /// arrives, the record still describes the old files.
    pub fn records_mismatches(&self) -> bool {
        let shared = &self.shared;
        let needs_snapshot = shared.has_diverged || shared.standing == Standing::Gap;
        !self.is_standalone() && !needs_snapshot && !shared.is_replacing()
    }

    fn own_dispute(&self) -> Option<DigestDispute> {
        let dispute = &self.shared.dispute;
        let differs_since = match &self.state {
            State::Following(following) => following.differs_since(),
            _ => None,
        };
        if let Some(zxid) = dispute.outvoted().or(differs_since) {
            return Some(DigestDispute { zxid, is_excusable: false, followers: Vec::new() });
        }

        // Under a ZooKeeper leader, a short run may only be that leader's wrong digests.
        let is_leader_oxkeeper = match &self.state {
            State::Leading(_) => true,
            State::Following(following) => following.is_upstream_oxkeeper(),
            State::Ending { .. } | State::Pausing { .. } | State::Looking => false,
        };
        let run = dispute.unconfirmed_mismatch()?;
        (run.is_persistent || is_leader_oxkeeper || self.shared.has_diverged).then(|| {
            DigestDispute {
                zxid: run.range.first,
                is_excusable: run.is_excusable,
                followers: Vec::new(),
            }
        })
    }
}
