//! A rollback whose hook cannot start, and the manual's way out of it.

use crate::kubernetes::manual;
use crate::kubernetes::release::Release;
use crate::kubernetes::shell::CLUSTER_WAIT;

#[test]
#[ignore = "needs `cargo xtask test kubernetes`"]
fn rollback_blocked_by_a_pod_quota_succeeds_without_hooks() {
    let release = Release::install("rollback-quota", 3);
    let shell = release.shell;
    shell.run(
        "kubectl create quota full --hard pods=4
         kubectl wait quota/full --for jsonpath={.status.used.pods}=3
         helm upgrade zk ./chart --reuse-values --set members=5",
    );
    // The pods are created in parallel, so either can get the last place.
    CLUSTER_WAIT
        .for_ok("the fourth pod", || shell.try_run("kubectl get pod zk-3 || kubectl get pod zk-4"));
    shell.try_run("helm rollback zk 1 --timeout 10s").expect_err("the quota rejects the hook");
    release.run_and_check("roll back without hooks", || {
        for block in manual::command_blocks(manual::CHART_README, "Unblock a rollback") {
            block.run(shell);
        }
    });
    release.check_ensemble(3, 3);
    release.run("upgrade again", "helm upgrade zk ./chart --reuse-values");
}
