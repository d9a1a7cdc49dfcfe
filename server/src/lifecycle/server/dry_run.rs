//! Predicts for `preflight` whether a server would accept its data. It calls the functions of a
//! start on a disk that tests permissions and discards all changes.

use super::open::{load_epochs, open_peer};
use crate::preflight::Finding;
use oxkeeper_config::{Failure, ServerConfig};
use oxkeeper_monitor::metrics::Metrics;
use oxkeeper_proto::Standing;
use oxkeeper_server_node::disk::locks::LockingDisk;
use oxkeeper_server_node::disk::recovery::{Recovered, recover_on};
use oxkeeper_server_runtime::system::clock;
use oxkeeper_store::recovery::check_log_copies;
use oxkeeper_store::{DiskRef, LogHandoff, Store, names};

/// How often a check is repeated whose files a running server has changed.
const MAX_ATTEMPTS: usize = 3;
const RUNBOOK: &str = "docs/runbooks/corrupt-data.md";

/// Loads the whole tree, so it must not run beside a server that shares its memory limit. Logs the
/// warnings that a start would log.
#[must_use]
pub fn check_data(config: &ServerConfig) -> Option<Finding> {
    unfinished_replacement(config)
        .or_else(|| start(config.clone()).unwrap_or_else(|failure| Some(Finding::Failed(failure))))
}

/// Checks the files of a running server without loading a tree, and so without their digests.
#[must_use]
pub fn check_data_in_use(config: &ServerConfig) -> Option<Finding> {
    // A purge or a write between two reads looks like a loss. Only a real fault repeats itself.
    let mut previous = None;
    for _ in 0..MAX_ATTEMPTS {
        if let Some(finding) = unfinished_replacement(config) {
            return Some(finding);
        }
        let failure = open_without_tree(config).err()?;
        if previous.as_ref() == Some(&failure.message) {
            return Some(Finding::Failed(failure));
        }
        previous = Some(failure.message);
    }
    Some(Finding::Warning("the data files were not checked, because they keep changing".to_owned()))
}

/// The dry run would not see the files that it has renamed.
fn unfinished_replacement(config: &ServerConfig) -> Option<Finding> {
    let disk: DiskRef = LockingDisk::dry_run();
    let directories = config.directories();
    let is_unfinished = directories.snapshots().join(names::ADOPTION_PLAN).exists()
        || matches!(check_log_copies(&disk, &directories), Ok(true));

    let text = "the logs and digests were not checked: the next start first finishes an interrupted \
                repair or replacement of files";
    is_unfinished.then(|| Finding::Warning(text.to_owned()))
}

fn open_without_tree(config: &ServerConfig) -> Result<(), Failure> {
    let disk: DiskRef = LockingDisk::dry_run();
    let options = config.open_options();
    let opened = Store::open_with_reader(&disk, &config.directories(), &options, |reader| {
        reader.verify(&|| {}).map(|end| ((), end))
    })?;
    load_epochs(config, &opened.store, None).map(drop)
}

/// Returns the verdict on the digests of a start that succeeds.
fn start(mut config: ServerConfig) -> Result<Option<Finding>, Failure> {
    let now = clock::now();
    let disk = LockingDisk::dry_run();
    let recovered = recover_on(disk, &config, &Metrics::new(), now, None, &LogHandoff::default())?;
    let peer = open_peer(&mut config, &recovered.store, &recovered.tree, recovered.replayed, now)?;
    if !config.nodes.digest_enabled {
        return Ok(None);
    }

    let mismatch = match peer {
        Some(peer) => member_mismatch(&recovered, peer.standing()),
        None => recovered.mismatch.map(|mismatch| {
            Finding::Warning(format!(
                "digest mismatch at zxid {}: the server will start, but a transaction log may be \
                 missing. Copy the files before a start, and see {RUNBOOK}",
                mismatch.zxid
            ))
        }),
    };
    let digests = recovered.digests;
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
fn member_mismatch(recovered: &Recovered, standing: Standing) -> Option<Finding> {
    let open = recovered.tree.open_mismatch().filter(|run| !run.is_excusable);
    let replayed = recovered.digests.mismatches.map(|(first, _)| first.zxid);
    let zxid = replayed.or(open.map(|run| run.range.first))?;

    let findings = recovered.store.startup_findings();
    let keeps_vote = !recovered.replayed.has_diverged && standing != Standing::Gap;
    let cause = "a transaction log may be missing, or the leader had other data";
    let text = match (keeps_vote, findings.is_written_by_zookeeper) {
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
    Some(match findings.is_initialized {
        true => Finding::Warning(text),
        false => Finding::Failed(Failure::unexpected(text)),
    })
}
