//! The upgrade from the chart and the image of the previous release.

use oxkeeper_compat_tests::support::released::PREVIOUS_VERSION;
use oxkeeper_driver::Security;

use crate::kubernetes::release::{Namespace, Release};

const MEMBERS: usize = 5;

#[test]
#[ignore = "needs `cargo xtask test kubernetes`"]
fn previous_release_is_upgraded_and_rolled_back() {
    // Beyond three members, a stopping server could leave the voters.
    let arguments = format!("./previous-chart --set members={MEMBERS}");
    let release = Release::install_with(Namespace::new("upgrade"), &arguments, Security::default());
    assert_version(&release, PREVIOUS_VERSION);
    release.run("upgrade", "helm upgrade zk ./chart --reuse-values");
    assert_version(&release, env!("CARGO_PKG_VERSION"));
    release.run("roll back", "helm rollback zk");
    assert_version(&release, PREVIOUS_VERSION);
}

fn assert_version(release: &Release, version: &str) {
    for index in 0..MEMBERS {
        let banner = release.shell.run(&format!("kubectl exec zk-{index} -- oxkeeper --version"));
        assert!(banner.starts_with(&format!("oxkeeper {version}")), "zk-{index}: {banner}");
    }
}
