//! Applies changed CRLs and trust stores to open connections.
//!
//! New connections use a file as soon as it is valid. But a file that is half written can be valid
//! too, and would disconnect everybody at once. So open connections are judged only after the files
//! have *settled*: several reloads in a row have found no further change.

use crate::role::Role;
use crate::trust::Validators;
use oxkeeper_base::unpoisoned;
use rustls::pki_types::CertificateDer;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

/// After this many reloads without a change, the files have settled.
const QUIET_RELOADS: u32 = 2;

/// The trust stores and CRLs of a context, as they were when they last settled.
#[derive(Default)]
pub(crate) struct SettledTrust {
    /// How often they have settled. Sessions read this for each record.
    generation: AtomicU64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    validators: Validators,
    /// The reloads since the last change; `None` before the first change.
    quiet_reloads: Option<u32>,
}

impl SettledTrust {
    /// Records the result of a reload, after which `validators` are active.
    pub(crate) fn record_reload(&self, has_changed: bool, validators: &Validators) {
        let mut state = unpoisoned(self.state.lock());
        state.quiet_reloads =
            if has_changed { Some(0) } else { state.quiet_reloads.map(|it| it.saturating_add(1)) };

        if state.quiet_reloads == Some(QUIET_RELOADS) {
            state.validators = validators.clone();
            self.generation.fetch_add(1, Ordering::Release);
        }
    }

    /// Returns whether the files have settled at the last reload, or at the one before it.
    pub(crate) fn is_fresh(&self) -> bool {
        let quiet_reloads = unpoisoned(self.state.lock()).quiet_reloads;
        quiet_reloads.is_some_and(|count| (QUIET_RELOADS..=QUIET_RELOADS + 1).contains(&count))
    }
}

/// Follows the settled files for one session.
pub(crate) struct TrustWatch {
    settled: Arc<SettledTrust>,
    /// The last generation that is known to accept the peer.
    generation: u64,
    peer_role: Role,
    is_member: bool,
}

impl TrustWatch {
    pub(crate) fn new(settled: Arc<SettledTrust>, peer_role: Role, is_member: bool) -> Self {
        let generation = settled.generation.load(Ordering::Acquire);
        Self { settled, generation, peer_role, is_member }
    }

    /// Returns whether the session with the peer that has presented `chain` may stay open.
    pub(crate) fn keeps(&mut self, chain: &[CertificateDer<'_>]) -> bool {
        let generation = self.settled.generation.load(Ordering::Acquire);
        if generation == self.generation {
            return true;
        }

        let state = unpoisoned(self.settled.state.lock());
        let validator = state.validators[self.peer_role as usize].clone();
        drop(state);

        // A mistake in the trust store must not cost the quorum: a member that was disconnected
        // could not connect again. So only a CRL that lists its own certificate closes its link.
        let is_kept = validator.is_none_or(|validator| {
            validator.still_trusts(chain, self.peer_role)
                || (self.is_member && !validator.lists_leaf(chain))
        });
        if is_kept {
            self.generation = generation;
        }
        is_kept
    }
}
