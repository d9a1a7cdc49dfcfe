//! The procedures of `docs/runbooks` and the backup guide. A server that has lost no files must
//! come back without any step that discards data.

use std::fs::File;

use oxkeeper_compat_tests::servers::ensemble::POLL;

use crate::drills::cluster::Cluster;
use crate::drills::plan::{RestoreOptions, Volumes, Wipe};

/// The health checks of "Diverged data" in cannot-join.md.
const DIVERGED: &[&str] = &["history-differs", "epoch-promised"];

/// Removes all faults, and returns when every server acknowledges writes.
pub(super) fn recover(cluster: &mut Cluster) {
    remove_obstacles(cluster);
    for index in cluster.indices() {
        if cluster.machines[index].is_moved || cluster.machines[index].is_wiped {
            cluster.stop(index);
        }
    }
    // A running server may still exit because of an earlier fault. Each gets one start.
    let mut is_started = vec![false; cluster.machines.len()];
    let mut is_resynchronised = is_started.clone();
    let mut first_write = cluster.workload.next_write();
    POLL.until("every server to acknowledge writes after the runbook's steps", || {
        cluster.reap();
        if !cluster.oracle.has_intact_quorum() {
            recover_from_disaster(cluster);
            is_started.fill(false);
        }
        for index in cluster.indices() {
            if !cluster.machines[index].is_running && !is_started[index] {
                is_started[index] = true;
            } else if needs_resynchronisation(cluster, index) {
                assert!(!is_resynchronised[index], "server {} cannot resynchronise", index + 1);
                is_resynchronised[index] = true;
                cluster.note(format!("  resynchronising server {}", index + 1));
                cluster.stop(index);
                cluster.machines[index].wipe(Wipe::RenameVersion2);
            } else {
                continue;
            }
            first_write = cluster.workload.next_write();
            cluster.machines[index].start();
        }
        cluster.indices().all(|index| cluster.workload.has_progressed(index, first_write))
    });
}

/// Restores every member from the last backup. Leaves the servers stopped.
pub(super) fn restore_all(cluster: &mut Cluster, options: RestoreOptions) {
    cluster.stop_all();
    let (path, contents) = cluster.latest_backup();
    for machine in &mut cluster.machines {
        machine.restore(&path, options);
    }
    cluster.oracle.record_restore(&contents, cluster.workload.next_write());
}

pub(super) fn restore_and_wipe_others(
    cluster: &mut Cluster,
    index: usize,
    options: RestoreOptions,
) {
    cluster.stop_all();
    remove_obstacles(cluster);
    let (path, contents) = cluster.latest_backup();
    cluster.machines[index].restore(&path, options);
    cluster.oracle.record_restore(&contents, cluster.workload.next_write());
    rebuild_from(cluster, index);
}

/// disk-full.md, and "Inaccessible directory" in startup-failure.md.
fn remove_obstacles(cluster: &mut Cluster) {
    for machine in &mut cluster.machines {
        machine.free();
        if machine.volumes.iter().any(|volume| volume.restriction.is_some()) {
            machine.chown(Volumes::Both, None);
        }
    }
}

/// Whether a member must be emptied, which is safe only while all others serve.
fn needs_resynchronisation(cluster: &Cluster, index: usize) -> bool {
    let machine = &cluster.machines[index];
    let has_lost = cluster.oracle.has_lost(index);
    assert!(
        machine.is_running || has_lost,
        "server {} lost no files, but cannot start",
        machine.id
    );
    let may_diverge = has_lost || cluster.oracle.has_unrepaired_loss();
    let is_stuck = !machine.is_running || (may_diverge && machine.has_failed_check(DIVERGED));
    is_stuck && cluster.machines.iter().all(|other| other.serves() == (other.id != machine.id))
}

/// "Disaster recovery" in no-quorum.md.
fn recover_from_disaster(cluster: &mut Cluster) {
    cluster.stop_all();
    if let Some(survivor) = cluster.indices().find(|index| !cluster.oracle.has_lost(*index)) {
        cluster.note(format!("  rebuilding from server {}", survivor + 1));
        cluster.oracle.record_rebuild(cluster.workload.next_write());
        rebuild_from(cluster, survivor);
    } else {
        cluster.note("  restoring all servers");
        restore_all(cluster, RestoreOptions::default());
    }
}

/// Keeps one server's data without `restore`, as ZooKeeper's operators do. Starts a majority of the stopped servers.
fn rebuild_from(cluster: &mut Cluster, source: usize) {
    let others: Vec<usize> = cluster.indices().filter(|index| *index != source).collect();
    for &index in &others {
        cluster.machines[index].wipe(Wipe::RenameVersion2);
    }
    cluster.machines[source].start();
    for &index in &others[..others.len() / 2] {
        let machine = &mut cluster.machines[index];
        File::create(machine.select(Volumes::Log)[0].directory.join("initialize")).expect("touch");
        machine.start();
    }
    POLL.until(format!("server {} to lead", source + 1), || cluster.machines[source].serves());
}
