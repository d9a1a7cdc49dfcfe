//! Predicts whether a stopped server would accept its data. It runs the recovery and the verdict of
//! a start on a disk that ignores all changes.

use super::Finding;
use oxkeeper_config::{Failure, ServerConfig};
use oxkeeper_ledger::ReplayedDigests;
use oxkeeper_proto::{Standing, Zxid};
use oxkeeper_store::disk::DryRunDisk;
use oxkeeper_store::recovery::check_log_copies;
use oxkeeper_store::{DiskRef, OpenError, Opened, Store, names};
use oxkeeper_tree::Tree;
use std::fmt::Display;
use std::sync::Arc;

/// Loads the whole tree, so it must not run beside a server that shares its memory limit.
#[must_use]
pub fn check_standalone_data(config: &ServerConfig) -> Vec<Finding> {
    let disk: DiskRef = Arc::new(DryRunDisk);
    let directories = config.directories();
    let unchecked = |reason: &dyn Display| {
        vec![Finding::Warning(format!("digests were not checked: {reason}"))]
    };

    let plan = directories.snapshots().join(names::ADOPTION_PLAN);
    if plan.exists() || !matches!(check_log_copies(&disk, &directories), Ok(false)) {
        return unchecked(&"a start must first finish an interrupted replacement of files");
    }

    let options = config.open_options();
    match oxkeeper_ledger::open(&disk, &directories, &options, config.tree_options()) {
        Ok(opened) => check_opened(config, opened)
            .unwrap_or_else(|reason| vec![Finding::Failed(Failure::unexpected(reason))]),
        Err(error @ OpenError::Corrupt(_)) => vec![Finding::Failed(error.into())],
        // The other checks report directories that cannot be used.
        Err(error) => unchecked(&error),
    }
}

/// Why a member keeps its vote and its data despite a digest mismatch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KnownMismatch {
    /// Oxkeeper had it at run time.
    AtRunTime,
    /// It is in a log that ZooKeeper wrote last.
    FromZooKeeper,
}

/// Returns why a member's digest mismatch would cost it nothing; `None` if a start would replace its
/// data. Loads the whole tree.
#[must_use]
pub fn known_mismatch(config: &ServerConfig) -> Option<KnownMismatch> {
    let disk: DiskRef = Arc::new(DryRunDisk);
    let options = config.open_options();
    let opened =
        oxkeeper_ledger::open(&disk, &config.directories(), &options, config.tree_options());
    let (store, mut tree, _) = replay(config, opened.ok()?).ok()?;

    if !oxkeeper_ledger::accept_known_mismatch(&mut tree, &store, config.storage.force_sync) {
        return None;
    }
    if store.startup_findings().is_written_by_zookeeper {
        return Some(KnownMismatch::FromZooKeeper);
    }

    // A record of a mismatch does not excuse a loss that other files show.
    let me = config.ensemble.as_ref()?.my_id;
    let durable =
        oxkeeper_ledger::load_durable_state(&store, me, config.storage.new_member_votes, None);
    let is_whole = durable.is_ok_and(|it| it.standing != Standing::Gap && !it.has_diverged);
    is_whole.then_some(KnownMismatch::AtRunTime)
}

fn replay(
    config: &ServerConfig,
    opened: Opened<Tree>,
) -> Result<(Store, Tree, ReplayedDigests), String> {
    let Opened { store, snapshot, log, .. } = opened;
    let mut tree = match snapshot {
        Some(mut snapshot) => {
            oxkeeper_ledger::set_snapshot_zxid(&mut snapshot.state, snapshot.zxid, snapshot.digest);
            snapshot.state
        }
        None => Tree::new(config.tree_options()),
    };

    let replayed = oxkeeper_ledger::replay_to(&mut tree, &store, &log, None, |_, _| {}, |_| {});
    let digests = replayed.map_err(|error| error.reason)?.digests;
    Ok((store, tree, digests))
}

/// The error is the message with which a start would exit.
fn check_opened(config: &ServerConfig, opened: Opened<Tree>) -> Result<Vec<Finding>, String> {
    let snapshot_digest = opened.snapshot.as_ref().and_then(|snapshot| snapshot.digest);
    let (store, tree, digests) = replay(config, opened)?;
    let losses = oxkeeper_ledger::check_standalone(&store, &tree, snapshot_digest, &digests)
        .map_err(|refusal| refusal.to_string())?;

    let mut findings = Vec::new();
    for loss in losses {
        findings.push(Finding::Warning(format!(
            "{} The server will start anyway, because the file `initialize` exists.",
            loss.reason()
        )));
    }
    if let Some(zxid) = store.epochs().standalone_evidence().reported_mismatch {
        findings.push(Finding::Warning(format!(
            "digest mismatch at zxid {zxid}, which an earlier start has found: data may be missing \
             or wrong. See docs/runbooks/corrupt-data.md"
        )));
    }
    if findings.is_empty() && config.nodes.digest_enabled {
        findings.extend(describe(&digests, snapshot_digest.map(|digest| digest.zxid)));
    }
    Ok(findings)
}

/// Describes digests that stop no start. Those before `fuzzy_until` were not compared.
fn describe(digests: &ReplayedDigests, fuzzy_until: Option<Zxid>) -> Option<Finding> {
    if let Some((first, _)) = digests.mismatches {
        return Some(Finding::Warning(format!(
            "digest mismatch at zxid {}: the server will start, but a transaction log may be \
             missing. Copy the files before a start, and see docs/runbooks/corrupt-data.md",
            first.zxid
        )));
    }
    if digests.is_unverified {
        let text = "digests could not be verified, because a path is not ASCII";
        return Some(Finding::Warning(text.to_owned()));
    }

    let zxid = digests.last_match.filter(|zxid| Some(*zxid) >= fuzzy_until)?;
    Some(Finding::Passed(format!("the digests match through zxid {zxid}")))
}
