//! Predicts for `preflight` whether a server would accept its data. It runs the start
//! on a disk that tests permissions and discards all changes.

use crate::preflight::Finding;
use oxkeeper_config::{Failure, ServerConfig};
use oxkeeper_ledger::Started;
use oxkeeper_monitor::metrics::Metrics;
use oxkeeper_proto::Standing;
use oxkeeper_server_node::disk::locks::LockingDisk;
use oxkeeper_server_node::disk::recovery::{check_without_tree, recover_on};
use oxkeeper_server_runtime::system::clock;
use oxkeeper_store::LogHandoff;
use oxkeeper_store::recovery::verdict::{MemberVerdict, TreeCheck};

/// How often a check is repeated whose files a running server has changed.
const MAX_ATTEMPTS: usize = 3;
const RUNBOOK: &str = "docs/runbooks/corrupt-data.md";

/// Loads the whole tree, so it must not run beside a server that shares its memory limit. Logs the
/// warnings that a start would log.
#[must_use]
pub fn check_data(config: &ServerConfig) -> Option<Finding> {
    start(config).unwrap_or_else(|failure| Some(Finding::Failed(failure)))
}

/// Checks the files of a running server without loading a tree, and so without their digests.
#[must_use]
pub fn check_data_in_use(config: &ServerConfig) -> Option<Finding> {
    // A purge or a write between two reads looks like a loss. Only a real fault repeats itself.
    let mut previous = None;
    for _ in 0..MAX_ATTEMPTS {
        let failure = check_without_tree(config, clock::now()).err()?;
        if previous.as_ref() == Some(&failure.message) {
            return Some(Finding::Failed(failure));
        }
        previous = Some(failure.message);
    }
    Some(Finding::Warning("the data files were not checked, because they keep changing".to_owned()))
}

/// Returns the verdict on the digests of a start that succeeds.
fn start(config: &ServerConfig) -> Result<Option<Finding>, Failure> {
    let disk = LockingDisk::dry_run();
    let logs = LogHandoff::default();
    let started = recover_on(disk, config, &Metrics::new(), clock::now(), None, logs)?.started;
    if !config.nodes.digest_enabled {
        return Ok(None);
    }

    let mismatch = match &started.member {
        Some(verdict) => member_mismatch(&started, verdict),
        None => started.mismatch.map(|mismatch| {
            Finding::Warning(format!(
                "digest mismatch at zxid {}: the server will start, but a transaction log may be \
                 missing. Copy the files before a start, and see {RUNBOOK}",
                mismatch.zxid
            ))
        }),
    };
    let digests = started.digests;
    Ok(mismatch.or_else(|| {
        if digests.is_unverified {
            let text = "digests could not be verified, because a path is not ASCII";
            return Some(Finding::Warning(text.to_owned()));
        }
        let zxid = digests.last_match.filter(|_| digests.mismatches.is_none())?;
        Some(Finding::Passed(format!("the digests match through zxid {zxid}")))
    }))
}

/// A member starts despite a mismatch. That is still a problem, unless it had the mismatch while it
/// was running, or the operator has accepted it.
fn member_mismatch(started: &Started, verdict: &MemberVerdict) -> Option<Finding> {
    let open = started.tree.open_mismatch().filter(|run| !run.is_excusable);
    let replayed = started.digests.mismatches.map(|(first, _)| first.zxid);
    let zxid = replayed.or(open.map(|run| run.range.first))?;

    let keeps_vote =
        verdict.tree() != TreeCheck::Diverged && verdict.state().standing() != Standing::Gap;
    let cause = "a transaction log may be missing, or the leader had other data";
    let text = match (keeps_vote, verdict.tree() == TreeCheck::DisputedUnderZooKeeper) {
        (true, false) => {
            return Some(Finding::Warning(format!(
                "digest mismatch at zxid {zxid}, which this server had while it was running: it \
                 keeps its vote and its data until a quorum decides. See {RUNBOOK}"
            )));
        }
        (true, true) => format!(
            "digest mismatch at zxid {zxid} in ZooKeeper's log: {cause}. This server keeps its \
             vote and its data until a quorum decides. See {RUNBOOK}"
        ),
        (false, _) => format!(
            "digest mismatch at zxid {zxid}: {cause}. A start replaces this server's data with \
             the leader's: copy the files first, and see {RUNBOOK}"
        ),
    };
    Some(match started.store.overrides().initialize {
        true => Finding::Warning(text),
        false => Finding::Failed(Failure::unexpected(text)),
    })
}
