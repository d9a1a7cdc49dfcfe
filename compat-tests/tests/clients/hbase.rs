//! Runs HBase 2 and 3: two masters and two region servers on a local directory and one server of
//! ours, the same on three members that are reloaded, and a cluster with Kerberos on a secure HDFS.
//! `cargo xtask test clients::hbase` downloads what these need and runs them.
//!
//! `OXKEEPER_ENSEMBLE_SUBJECT` runs them on Java's server, for comparison.

mod cluster;
mod managed;
mod secured;

use std::net::SocketAddr;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use cluster::{Cluster, Release, Settings, settings};
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan, server_under_test};
use oxkeeper_compat_tests::servers::reload::reload_if_possible;
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject, free_port};

const ROLES: [(&str, &str); 2] = [
    ("master", "org.apache.hadoop.hbase.master.HMaster"),
    ("regionserver", "org.apache.hadoop.hbase.regionserver.HRegionServer"),
];

/// Settings that every process of HBase needs. `host` is the name of this machine for HBase.
fn common_settings(cluster: &Cluster, process: &str, host: &str) -> Settings {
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

/// Starts two masters and two region servers, and configures the client. Returns the names of the
/// servers, too.
fn start_cluster(release: Release, members: &[SocketAddr]) -> (Cluster, Vec<String>) {
    let quorum: Vec<String> = members.iter().map(ToString::to_string).collect();
    let (mut cluster, mut names) = (Cluster::new(release, |_, _| Vec::new()), Vec::new());
    let configure = |cluster: &Cluster, process: &str| {
        let own = settings([
            ("hbase.rootdir", &cluster.url("root")),
            ("hbase.unsafe.stream.capability.enforce", "false"),
            ("hbase.zookeeper.quorum", &quorum.join(",")),
        ]);
        [common_settings(cluster, process, "127.0.0.1"), own].concat()
    };
    for (role, class) in ROLES {
        for _ in 0..2 {
            let port = free_port().to_string();
            // The client names servers by their ports.
            let own = settings([(&format!("hbase.{role}.port"), &port)]);
            cluster.configure(&port, "hbase-site.xml", &[configure(&cluster, &port), own].concat());
            cluster.start(&port, class, &["start"]);
            names.push(port);
        }
    }
    cluster.configure("client", "hbase-site.xml", &configure(&cluster, "client"));
    (cluster, names)
}

#[test]
#[ignore = "needs HBase: cargo xtask test clients::hbase"]
fn hbase_2_moves_regions_and_the_master_role_when_servers_are_killed() {
    kill_servers(Release::HBase2);
}

#[test]
#[ignore = "needs HBase: cargo xtask test clients::hbase"]
fn hbase_3_moves_regions_and_the_master_role_when_servers_are_killed() {
    kill_servers(Release::HBase3);
}

fn kill_servers(release: Release) {
    let zookeeper = Server::start(server_under_test(), &Options::default());
    let (mut cluster, _) = start_cluster(release, &[zookeeper.address()]);
    cluster.run_client("Load", &[], |cluster, action| {
        cluster.kill(action.split(' ').nth(1).expect("a port"))
    });
}

#[test]
#[ignore = "needs HBase: cargo xtask test clients::hbase"]
fn hbase_2_is_not_disconnected_while_members_are_reloaded() {
    reload_members(Release::HBase2);
}

#[test]
#[ignore = "needs HBase: cargo xtask test clients::hbase"]
fn hbase_3_is_not_disconnected_while_members_are_reloaded() {
    reload_members(Release::HBase3);
}

/// The members are reloaded in turn all the while: when tables are made, rows are written, and
/// HBase recovers from the loss of its servers, which it learns of by watches.
fn reload_members(release: Release) {
    /// Time between two reloads. A new leader gives every session its whole timeout again, and the
    /// sessions of killed servers must expire.
    const INTERVAL: Duration = Duration::from_secs(8);
    let mut ensemble = Ensemble::new("hbase reloads", &Plan::new(&[Subject::Oxkeeper; 3], &[]));
    ensemble.start_with_leader(2);
    let (mut cluster, names) = start_cluster(release, &ensemble.addresses());
    let (stop, stopped) = mpsc::channel::<()>();
    let reloads = std::thread::scope(|scope| {
        let ensemble = &ensemble;
        let reloader = scope.spawn(move || {
            let mut reloads = 0;
            while stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let process = ensemble.members[reloads % 3].server.process_id();
                reloads += usize::from(reload_if_possible(process));
            }
            reloads
        });
        let stop = stop;
        cluster.run_client("Load", &[], |cluster, action| {
            cluster.kill(action.split(' ').nth(1).expect("a port"))
        });
        drop(stop);
        reloader.join().expect("no reload has failed")
    });
    println!("{reloads} reloads");
    assert!(reloads >= 3, "HBase was done after {reloads} reloads");
    for name in names {
        let log = cluster.log(&name);
        assert!(log.contains("Session establishment complete"), "{name} logs no connections");
        // What the Java client logs when it gives up a connection.
        let lost: Vec<&str> =
            log.lines().filter(|line| line.contains("Attempting reconnect")).collect();
        assert_eq!(lost, [""; 0], "{name} has lost a connection");
    }
}
