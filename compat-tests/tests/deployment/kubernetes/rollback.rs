//! A rollback whose hook cannot start, and the manual's way out of it.

use crate::kubernetes::manual;
use crate::kubernetes::release::Release;
use crate::kubernetes::shell::WAIT;

#[test]
#[ignore = "needs `cargo xtask real kubernetes`"]
fn under_a_full_quota() {
    let release = Release::install("rollback-quota", 3);
    let shell = release.shell;
    shell.run(
        "kubectl create quota full --hard pods=4
         kubectl wait quota/full --for jsonpath={.status.used.pods}=3
         helm upgrade zk ./chart --reuse-values --set members=5",
    );
    WAIT.for_ok("the fourth pod", || shell.try_run("kubectl get pod zk-3"));
    shell.try_run("helm rollback zk 1 --timeout 10s").expect_err("the quota rejects the hook");
    release.step("roll back without hooks", || {
        for block in manual::blocks("Unblock a rollback") {
            block.run(shell);
        }
    });
    release.check(3, 3);
    release.run("upgrade again", "helm upgrade zk ./chart --reuse-values");
}
