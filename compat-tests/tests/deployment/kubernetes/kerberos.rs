//! The Kerberos image under the chart's read-only root, with GSSAPI for clients and the quorum.

use std::fs;

use oxkeeper_compat_tests::servers::kdc::{Kdc, REALM};

use crate::kubernetes::release::{Namespace, Release, client_security};
use crate::kubernetes::shell::Shell;

const KEYTAB: &str = "pods.keytab";

/// The JAAS sections of the pods, with their principals.
const SECTIONS: [(&str, &str); 4] = [
    ("Server", "zookeeper/zk"),
    ("Client", "operator"),
    ("QuorumServer", "zkquorum/${pod}.zk-members"),
    ("QuorumLearner", "zkquorum/${pod}.zk-members"),
];

#[test]
#[ignore = "needs `cargo xtask test kubernetes`"]
fn clients_and_quorum_authenticate_with_kerberos() {
    let namespace = Namespace::new("kerberos");
    let kdc = Kdc::start();
    expose_kdc(namespace.0);
    create_secret(namespace.0, &kdc);

    // KRB5_CONFIG names this file. A process with threads cannot change that variable.
    fs::copy(kdc.file("krb5.conf"), "krb5.conf").expect("krb5.conf");
    let jaas = kdc.jaas("Client", "alice", "alice.keytab");
    let security = client_security(&[
        &format!("java.security.auth.login.config={}", jaas.display()),
        "zookeeper.server.principal=zookeeper/zk",
    ]);
    fs::write("kerberos.yaml", include_str!("config/kerberos-values.yaml")).expect("the values");
    let version = env!("CARGO_PKG_VERSION");
    let arguments = format!("./chart -f kerberos.yaml --set image.tag={version}-kerberos");
    let release = Release::install_with(namespace, &arguments, security);
    release.assert_refuses_anonymous_clients();
    release.check_tools("operator");
    release.rolling_restart();
}

/// Gives the KDC, which listens on the node's loopback, the DNS name `kdc`. The pods find it only
/// if name resolution works in the image.
fn expose_kdc(shell: Shell) {
    shell.run(
        "address=$(kubectl create service clusterip kdc --tcp 88 -o jsonpath={.spec.clusterIP})
         echo 1 > /proc/sys/net/ipv4/conf/cni0/route_localnet
         nft add table kdc
         nft add chain kdc in '{ type nat hook prerouting priority -150; }'
         nft add rule kdc in ip daddr $address dnat to 127.0.0.1",
    );
}

fn create_secret(shell: Shell, kdc: &Kdc) {
    kdc.add_principal("zookeeper/zk", KEYTAB);
    kdc.add_principal("operator", KEYTAB);
    (0..3).for_each(|index| kdc.add_principal(&format!("zkquorum/zk-{index}.zk-members"), KEYTAB));
    let jaas = SECTIONS.map(|(section, principal)| {
        format!(
            "{section} {{ com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true \
             storeKey=true keyTab=\"/kerberos/{KEYTAB}\" principal=\"{principal}@{REALM}\"; }};\n"
        )
    });
    let profile = fs::read_to_string(kdc.file("krb5.conf")).expect("krb5.conf");
    shell.run(&format!(
        "kubectl create secret generic kerberos --from-file {} --from-literal jaas.conf='{}' \
         --from-literal krb5.conf='{}'",
        kdc.file(KEYTAB).display(),
        jaas.concat(),
        profile.replace("127.0.0.1", "kdc"),
    ));
}
