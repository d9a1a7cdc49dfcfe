//! The checks of an ensemble after a load.

use crate::checkers::consistency::{SyncGuarantee, find_violations};
use crate::loads::recorded_load::{RecordedLoad, lost_writes_on_server};
use crate::servers::ensemble::{Ensemble, read_tree};
use crate::servers::subject::Subject;

/// Reads after a sync must be linearizable if no Java server can lead.
fn syncs(ensemble: &Ensemble) -> SyncGuarantee {
    let is_all_oxkeeper = ensemble.plan.voters.iter().all(|subject| *subject == Subject::Oxkeeper);
    if is_all_oxkeeper { SyncGuarantee::Linearizable } else { SyncGuarantee::AsJava }
}

/// Checks the history of a load and the trees of all running members.
///
/// # Panics
/// At any violation.
pub fn assert_consistent(ensemble: &Ensemble, load: RecordedLoad) {
    let running: Vec<usize> =
        ensemble.all_members().into_iter().filter(|index| ensemble.is_running(*index)).collect();
    assert_consistent_among(ensemble, load, &running);
}

/// As [`assert_consistent`], with the members that accept clients.
///
/// # Panics
/// At any violation.
pub fn assert_consistent_among(ensemble: &Ensemble, load: RecordedLoad, members: &[usize]) {
    let history = load.end();
    let mut violations = find_violations(&history, syncs(ensemble));
    for index in members {
        violations.extend(lost_writes_on_server(ensemble.address(*index), &history));
    }
    assert!(violations.is_empty(), "{}\n{}", ensemble.modes(), violations.join("\n"));
    let nodes = ensemble.assert_same_tree_on(members);
    let reconnections: u64 = history.summaries.iter().map(|summary| summary.reconnections).sum();
    println!(
        "  {} writes acknowledged, {} requests, {reconnections} reconnections, {nodes} nodes",
        history.acknowledged(),
        history.events.len()
    );
}

/// Asserts that every running member has these nodes.
///
/// # Panics
/// If a node is missing.
pub fn assert_present(ensemble: &Ensemble, paths: &[String]) {
    for index in ensemble.all_members().into_iter().filter(|index| ensemble.is_running(*index)) {
        let tree = read_tree(ensemble.address(index));
        let missing: Vec<&String> = paths.iter().filter(|path| !tree.contains_key(*path)).collect();
        assert!(missing.is_empty(), "server {} lacks {missing:?}; {}", index + 1, ensemble.modes());
    }
}
