//! Backup and restore by the manual's procedure.

use std::fs;

use crate::kubernetes::manual;
use crate::kubernetes::release::{Namespace, Release, client_security};
use crate::kubernetes::shell::CLUSTER_WAIT;

const JAAS: &str = r#"Client {
    org.apache.zookeeper.server.auth.DigestLoginModule required username="bob" password="two";
};"#;

const CREATE_SECRETS: &str = "
    kubectl create secret generic zk-passwords \
        --from-literal server-password=one,two --from-literal client-password=one \
        --from-literal quorum-server-password=three --from-literal quorum-learner-password=three
    openssl req -x509 -noenc -subj /CN=ca -keyout ca.key -out ca.crt
    openssl req -x509 -noenc -subj /CN=zk -keyout tls.key -out tls.crt -CA ca.crt -CAkey ca.key \
        -addext basicConstraints=CA:FALSE -addext 'subjectAltName=DNS:zk,DNS:*.zk-members'
    kubectl create secret generic zk-tls --from-file tls.crt,tls.key,ca.crt";

#[test]
#[ignore = "needs `cargo xtask test kubernetes`"]
fn backup_is_restored_without_authentication() {
    back_up_and_restore(Release::install("backup", 3));
}

#[test]
#[ignore = "needs `cargo xtask test kubernetes`"]
fn backup_is_restored_with_tls_and_sasl() {
    let namespace = Namespace::new("backup-auth");
    namespace.0.run(CREATE_SECRETS);
    fs::write("secure.yaml", include_str!("config/secure-values.yaml")).expect("the values");
    fs::write("bob.conf", JAAS).expect("the JAAS file");
    let security = client_security(&["java.security.auth.login.config=bob.conf"]);
    let release = Release::install_with(namespace, "./chart -f secure.yaml", security);
    release.check_tools("alice");

    let release = back_up_and_restore(release);
    release.assert_refuses_anonymous_clients();
    assert_refuses_wrong_password(&release);
}

fn back_up_and_restore(release: Release) -> Release {
    let shell = release.shell;
    shell.run(&format!("kubectl create -f - <<< '{}'", include_str!("config/backup-claim.yaml")));
    let mut set_up = manual::command_blocks(manual::GUIDE, "Back up");
    let back_up = set_up.pop().expect("a block");
    release.run_and_check("enable backups", || set_up.iter().for_each(|block| block.run(shell)));
    let saved = release.load.acknowledged();
    release.run_and_check("back up", || back_up.run(shell));

    // A write that no backup has shows that the data does not come from a surviving volume.
    shell.run(
        "kubectl delete cronjob zk-backup --cascade=foreground
         kubectl exec zk-0 -- oxkeeper cli create /after-the-backup",
    );
    let mut restore = manual::command_blocks(manual::GUIDE, "Restore");
    let grow = restore.pop().expect("a block");
    let release = release.reinstall(|| restore.iter().for_each(|block| block.run(shell)));
    release.run_and_check("grow after the restore", || grow.run(shell));
    release.check_ensemble(3, 3);
    release.assert_present(&saved);
    assert!(!shell.run("kubectl exec zk-0 -- oxkeeper cli ls /").contains("after-the-backup"));
    release
}

fn assert_refuses_wrong_password(release: &Release) {
    release.shell.run(
        "kubectl create secret generic wrong --from-literal backup-credentials=backup:wrong
         kubectl create job wrong --from cronjob/zk-backup --dry-run=client -o yaml |
             sed 's/secretName: zk-backup$/secretName: wrong/' | kubectl create -f -",
    );
    let log =
        CLUSTER_WAIT.for_ok("the job's log", || release.shell.try_run("kubectl logs -f job/wrong"));
    let is_refused = log.contains("HTTP 401") || log.contains("HTTP 403");
    assert!(is_refused && !log.contains("Saved"), "{log}");
}
