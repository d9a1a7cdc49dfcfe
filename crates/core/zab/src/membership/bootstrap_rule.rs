//! Decides which new servers may found an ensemble.
//!
//! Empty servers cannot tell a first start from the loss of their volumes, after which any absent
//! voter may have the only copy of the data. So they wait for all voters, without a limit unless
//! `oxkeeper.bootstrapTimeoutMs` sets one (`founded-by-all-voters`).
//!
//! With `oxkeeper.autoReconfig`, a second rule applies (`no-second-ensemble`). New servers cannot
//! tell a first start from a scale-up, however long they wait. An existing ensemble would consist
//! of the first few listed servers, so the absent servers must not be a majority of any shorter
//! prefix of the list. The first server alone is such a prefix, so it must always be present.
//!
//! With five or more servers, a quorum that includes the first server is not always enough. For
//! example, 1, 4 and 5 may not found an ensemble: 2 and 3 could be the majority of an existing
//! ensemble of three, in which server 1 has lost its volume.

use crate::config::options::PeerOptions;
use crate::config::quorum::Sid;
use crate::membership::Wait;
use oxkeeper_proto::mutant;

/// The rule of `oxkeeper.autoReconfig` for a server that has never been part of an ensemble.
#[derive(Clone, Debug)]
pub(crate) struct BootstrapRule {
    /// The listed voters, by ascending id.
    pub listed: Vec<Sid>,
    /// Servers that are known not to run, and so cannot have a second leader.
    pub stopped: Vec<Sid>,
}

impl BootstrapRule {
    /// Returns whether these servers may found an ensemble.
    pub(crate) fn allows(&self, is_present: impl Fn(Sid) -> bool) -> bool {
        if mutant!(FounderNotAwaited) {
            return true;
        }

        // An absent server may be running in an existing ensemble, unless it is known to be
        // stopped. The first `size` servers could be such an ensemble if most of them are unknown.
        let is_unknown = |sid: &&Sid| !is_present(**sid) && !self.stopped.contains(sid);
        let could_be_an_ensemble =
            |size| 2 * self.listed[..size].iter().filter(is_unknown).count() > size;
        self.listed.first().is_none_or(|first| is_present(*first))
            && !(1..self.listed.len()).any(could_be_an_ensemble)
    }
}

/// The state of the bootstrap timeout. It exists from startup until `oxkeeper.bootstrapTimeoutMs`
/// has passed or an ensemble exists.
pub(crate) struct Bootstrap {
    /// When the timeout expires.
    pub until_ms: u64,
    /// The wait is not logged before this time, because servers that start together need a moment
    /// to find each other.
    quiet_until_ms: u64,
    /// The last wait that was logged.
    logged: Option<Wait>,
}

impl Bootstrap {
    /// Starts the timeout. Returns `None` if it is 0.
    pub(crate) fn begin(now_ms: u64, options: &PeerOptions) -> Option<Self> {
        let timeout_ms = options.bootstrap_timeout_ms.unwrap_or(u64::MAX);
        (timeout_ms > 0).then(|| Self {
            until_ms: now_ms.saturating_add(timeout_ms),
            quiet_until_ms: now_ms + options.tick_ms,
            logged: None,
        })
    }

    /// Records what the server waits for. Returns whether that is to be logged.
    pub(crate) fn record_wait(&mut self, now_ms: u64, wait: &Wait) -> bool {
        let is_due = now_ms >= self.quiet_until_ms && self.logged.as_ref() != Some(wait);
        if is_due {
            self.logged = Some(wait.clone());
        }
        is_due
    }
}
