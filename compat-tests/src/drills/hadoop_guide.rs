//! The blocks of `docs/start/hadoop.md`, and the steps that its procedures share.

use oxkeeper_testkit::manual::Page;

use crate::drills::guide::{Deployment, Machine, WAIT_FOR_MEMBERS};
use crate::servers::kdc::{Kdc, REALM};

/// The lines of zoo.cfg with which Hadoop sites enable Kerberos.
pub const KERBEROS_OPTIONS: [(&str, &str); 3] = [
    ("authProvider.1", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"),
    ("kerberos.removeHostFromPrincipal", "true"),
    ("kerberos.removeRealmFromPrincipal", "true"),
];

/// Returns all blocks of a section. Their number is fixed, so that none can be added untested.
pub fn blocks<const N: usize>(section: &str) -> [String; N] {
    let page = Page::read("docs/start/hadoop.md");
    let blocks = page.blocks.into_iter().filter(|block| block.section == section);
    let texts: Vec<String> = blocks.map(|block| block.text).collect();
    texts.try_into().unwrap_or_else(|texts| panic!("{section} needs {N} blocks: {texts:#?}"))
}

/// Starts a KDC that also has `hbase/localhost`, and configures the operator's shell for it.
pub fn start_kdc(deployment: &mut Deployment) -> Kdc {
    let kdc = Kdc::start();
    kdc.add_principal("hbase/localhost", "hbase.keytab");
    let principal = format!("zookeeper/localhost@{REALM}");
    deployment.export("KRB5_CONFIG", kdc.file("krb5.conf"));
    deployment.export("CLIENT_JAAS", kdc.jaas("Client", "hbase/localhost", "hbase.keytab"));
    deployment.export("CLIENT_JVMFLAGS", format!("-Dzookeeper.server.principal={principal}"));
    deployment.export("KEYTAB", kdc.file("zookeeper.keytab"));
    deployment.export("PRINCIPAL", principal);
    kdc
}

/// Waits for all members, follows "Test Kerberos", and checks that its read needs authentication.
pub fn verify(deployment: &Deployment, member: &Machine) {
    let [read] = blocks("Test Kerberos");
    deployment.follow(member, WAIT_FOR_MEMBERS);
    let children = deployment.follow(member, &read);
    assert!(children.lines().any(|line| line == "[]"), "{children}");
    let anonymous = deployment.run(member, "oxkeeper cli -server $HOSTNAME:2181 ls /hbase/running");
    assert!(anonymous.errors.contains("Insufficient permission"), "{anonymous:?}");
}
