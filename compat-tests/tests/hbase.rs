//! Runs HBase 2.6: two masters and two region servers on a local directory and one server of ours,
//! and a cluster with Kerberos on a secure HDFS. `cargo xtask real hbase` and
//! `cargo xtask real hbase-kerberos` download what these need and run them; CI does not.
//!
//! `OXKEEPER_ENSEMBLE_SUBJECT` runs them on Java's server, for comparison.

#[path = "hbase/cluster.rs"]
mod cluster;
#[path = "hbase/secured.rs"]
mod secured;

use cluster::{Cluster, Settings, settings};
use oxkeeper_compat_tests::ensemble::ours;
use oxkeeper_compat_tests::subject::{Options, Server, free_port};

const ROLES: [(&str, &str); 2] = [
    ("master", "org.apache.hadoop.hbase.master.HMaster"),
    ("regionserver", "org.apache.hadoop.hbase.regionserver.HRegionServer"),
];

/// Settings that every process of HBase needs. `host` is the name of this machine for HBase.
fn common(cluster: &Cluster, process: &str, host: &str) -> Settings {
    let temporary = cluster.path(&format!("tmp-{process}")).display().to_string();
    settings([
        ("hbase.cluster.distributed", "true"),
        ("hbase.tmp.dir", &temporary),
        ("hbase.wal.provider", "filesystem"),
        ("zookeeper.session.timeout", "6000"),
        ("hbase.master.ipc.address", "127.0.0.1"),
        ("hbase.regionserver.ipc.address", "127.0.0.1"),
        ("hbase.master.hostname", host),
        ("hbase.regionserver.hostname", host),
        ("hbase.master.info.port", "-1"),
        ("hbase.regionserver.info.port", "-1"),
        ("hbase.client.registry.impl", "org.apache.hadoop.hbase.client.ZKConnectionRegistry"),
    ])
}

#[test]
#[ignore = "needs HBase: cargo xtask real hbase"]
fn regions_and_the_master_role_move_when_servers_are_killed() {
    let zookeeper = Server::start(ours(), &Options::default());
    let mut cluster = Cluster::new("hbase", |_, _| Vec::new());
    let configure = |cluster: &Cluster, process: &str| {
        let own = settings([
            ("hbase.rootdir", &cluster.url("root")),
            ("hbase.unsafe.stream.capability.enforce", "false"),
            ("hbase.zookeeper.quorum", "127.0.0.1"),
            ("hbase.zookeeper.property.clientPort", &zookeeper.port.to_string()),
        ]);
        [common(cluster, process, "127.0.0.1"), own].concat()
    };
    for (role, class) in ROLES {
        for _ in 0..2 {
            let port = free_port().to_string();
            // The client names servers by their ports.
            let own = settings([(&format!("hbase.{role}.port"), &port)]);
            cluster.configure(&port, "hbase-site.xml", &[configure(&cluster, &port), own].concat());
            cluster.start(&port, class, &["start"]);
        }
    }
    cluster.configure("client", "hbase-site.xml", &configure(&cluster, "client"));
    cluster.converse("Load", &[], |cluster, wish| {
        cluster.kill(wish.split(' ').nth(1).expect("a port"))
    });
}
