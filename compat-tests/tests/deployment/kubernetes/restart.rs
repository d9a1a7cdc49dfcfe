//! Scenarios that restart pods and lose volumes.

use crate::kubernetes::release::Release;
use crate::kubernetes::volumes;

const ALL_PODS: &str = "pods --selector statefulset.kubernetes.io/pod-name";

#[test]
#[ignore = "needs `cargo xtask test kubernetes`"]
fn pod_restarts_and_a_lost_volume_lose_no_write() {
    let release = Release::install("restart", 3);
    release.check_tools("ip");
    release.rolling_restart();
    let delete =
        |name, objects: &str| release.run_and_check(name, || release.shell.delete(objects));
    delete("delete the leader", &format!("pod/{}", release.leader()));
    delete("delete all pods", ALL_PODS);

    // The first server is the one that may found an ensemble, so its loss is the riskiest.
    let volume = volumes::volume_of(release.shell, "zk-0");
    delete("delete a volume", "pvc/data-zk-0 pod/zk-0");
    assert_ne!(volumes::volume_of(release.shell, "zk-0"), volume);
}

#[test]
#[ignore = "needs `cargo xtask test kubernetes`"]
fn full_restart_forms_a_quorum_with_a_minority_missing() {
    let release = Release::install("minority", 5);
    // If the last two left the voters when they stopped, the remaining pods would have no quorum.
    let missing = ["zk-0", "zk-1"];
    release.run_and_check("restart all pods, two of five late", || {
        for pod in missing {
            volumes::take_offline(release.shell, pod);
        }
        release.shell.delete(ALL_PODS);
        release.check_ensemble(3, 5);
        for pod in missing {
            volumes::bring_online(release.shell, pod);
        }
    });
}
