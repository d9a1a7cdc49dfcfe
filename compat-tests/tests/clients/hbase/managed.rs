//! Follows "HBase-managed ZooKeeper" in `docs/start/hadoop.md`: replaces three `HQuorumPeer`
//! servers and rolls back, while an HBase with Kerberos takes writes.

use std::fs;
use std::os::unix::fs::symlink;

use oxkeeper_compat_tests::drills::guide::{Deployment, Machine, WAIT_FOR_MEMBERS};
use oxkeeper_compat_tests::drills::hadoop_guide::{self, KERBEROS_OPTIONS, blocks};
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan};
use oxkeeper_compat_tests::servers::kdc::{Kdc, REALM};
use oxkeeper_compat_tests::servers::subject::{Subject, four_letter, free_port};
use oxkeeper_compat_tests::support::paths::workspace;

use super::cluster::{Cluster, Release, Settings, settings};
use super::secured::ephemerals;
use super::{ROLES, common_settings};

const QUORUM_PEER: &str = "org.apache.hadoop.hbase.zookeeper.HQuorumPeer";

#[test]
#[ignore = "needs HBase: cargo xtask test clients::hbase::managed"]
fn hquorumpeer_is_replaced_and_restored_under_a_running_hbase_2() {
    replace_and_restore_hquorumpeer(Release::HBase2);
}

#[test]
#[ignore = "needs HBase: cargo xtask test clients::hbase::managed"]
fn hquorumpeer_is_replaced_and_restored_under_a_running_hbase_3() {
    replace_and_restore_hquorumpeer(Release::HBase3);
}

fn replace_and_restore_hquorumpeer(release: Release) {
    let [_variables, unmanage, example, java_env, jaas, preflight, switch, switch_back, manage] =
        blocks("HBase-managed ZooKeeper");
    // It provides only addresses and directories.
    let ensemble = Ensemble::new("managed by HBase", &Plan::new(&[Subject::Oxkeeper; 3], &[]));
    let mut deployment = Deployment::prepare(&ensemble, "3.8");
    let kdc = hadoop_guide::start_kdc(&mut deployment);
    let mut cluster = start_cluster(release, &mut deployment, &kdc);
    let first = &deployment.members[0];
    let manages_zookeeper =
        || deployment.follow(first, ". $HBASE_HOME/conf/hbase-env.sh; echo $HBASE_MANAGES_ZK");

    cluster.run_client("MigrationLoad", &["migrate", "roll-back"], |_, action| {
        let before = (ephemerals(first.address), limits(first));
        assert!(before.0.iter().any(|(path, _)| path.starts_with("/hbase/rs/")), "{before:?}");
        let verify = |member: &Machine| {
            hadoop_guide::verify(&deployment, member);
            assert_eq!((ephemerals(member.address), limits(member)), before, "{action}");
        };
        verify(first);
        if action == "migrate" {
            deployment.follow(first, &unmanage);
            assert_eq!(manages_zookeeper(), "false\n");
            for member in deployment.leader_last() {
                member.append("zoo.cfg", &configuration(&example, &deployment, member));
                for block in [&java_env, &jaas, &preflight, &switch] {
                    print!("{}", deployment.follow(member, block));
                }
                verify(member);
            }
            deployment.assert_versions("oxkeeper");
        } else {
            for member in deployment.leader_last() {
                deployment.wait_for_rollback_line(member, "ready");
                deployment.follow(member, &switch_back);
                verify(member);
            }
            deployment.assert_versions("3.8.");
            deployment.follow(first, &manage);
            assert_eq!(manages_zookeeper(), "\n");
        }
    });
}

/// Returns the values that HBase sets implicitly, as the server reports them.
fn limits(member: &Machine) -> [String; 5] {
    let report = four_letter(member.address, b"conf").expect("a response to conf");
    ["tickTime", "initLimit", "syncLimit", "maxClientCnxns", "maxSessionTimeout"]
        .map(|key| report.lines().find(|line| line.starts_with(key)).expect(key).to_owned())
}

/// The site's `hbase.zookeeper.property.*` settings, without that prefix.
fn site_properties(member: &Machine) -> Settings {
    let own = settings([
        ("dataDir", &member.directory.join("data").display().to_string()),
        ("clientPortAddress", &member.address.ip().to_string()),
        ("4lw.commands.whitelist", "conf,dump"),
        ("admin.enableServer", "false"),
    ]);
    [own, settings(KERBEROS_OPTIONS)].concat()
}

/// Adapts the guide's zoo.cfg as the guide says.
fn configuration(example: &str, deployment: &Deployment, member: &Machine) -> String {
    let mut text = example.to_owned();
    for (index, peer) in deployment.members.iter().enumerate() {
        text = text.replace(&format!("=zk{}", index + 1), &format!("={}", peer.address.ip()));
    }
    for (key, value) in site_properties(member) {
        text = text.split_inclusive('\n').filter(|line| !line.starts_with(&key)).collect();
        text += &format!("{key}={value}\n");
    }
    text
}

fn java_options(cluster: &Cluster, process: &str) -> Vec<String> {
    let path = |name: &str| cluster.path(name).display().to_string();
    let mut options = vec![
        format!("-Djava.security.krb5.conf={}", path("krb5.conf")),
        "--add-opens=java.security.jgss/sun.security.krb5=ALL-UNNAMED".to_owned(),
    ];
    if process.starts_with("peer") {
        options.push(format!("-Djdk.net.hosts.file={}", path(&format!("{process}.hosts"))));
    } else {
        options.push(format!("-Djava.security.auth.login.config={}", path("client.jaas")));
        options.push(format!("-Dzookeeper.server.principal=zookeeper/localhost@{REALM}"));
    }
    options
}

fn site_settings(cluster: &Cluster, deployment: &Deployment, kdc: &Kdc) -> Settings {
    let hosts: Vec<_> = deployment.members.iter().map(|it| it.address.ip().to_string()).collect();
    let principal = format!("hbase/localhost@{REALM}");
    let keytab = |name: &str| kdc.file(&format!("{name}.keytab")).display().to_string();
    let mut site = settings([
        ("hbase.rootdir", &cluster.url("root")),
        ("hbase.unsafe.stream.capability.enforce", "false"),
        ("hbase.zookeeper.quorum", &hosts.join(",")),
        ("hbase.security.authentication", "kerberos"),
        ("hbase.zookeeper.server.kerberos.principal", &format!("zookeeper/localhost@{REALM}")),
        ("hbase.zookeeper.server.keytab.file", &keytab("zookeeper")),
        ("hbase.client.keytab.principal", &principal),
        ("hbase.client.keytab.file", &keytab("hbase")),
    ]);
    for (role, _) in ROLES {
        site.push((format!("hbase.{role}.kerberos.principal"), principal.clone()));
        site.push((format!("hbase.{role}.keytab.file"), keytab("hbase")));
        site.push((format!("hbase.{role}.port"), free_port().to_string()));
    }
    site
}

fn configure(cluster: &Cluster, process: &str, site: &Settings) {
    let mut all = common_settings(cluster, process, "localhost");
    // The guide has HBase's default.
    all.retain(|(key, _)| key != "zookeeper.session.timeout");
    all.extend_from_slice(site);
    cluster.configure(process, "hbase-site.xml", &all);
    let hadoop = settings([("hadoop.security.authentication", "kerberos")]);
    cluster.configure(process, "core-site.xml", &hadoop);
}

fn start_cluster(release: Release, deployment: &mut Deployment, kdc: &Kdc) -> Cluster {
    let mut cluster = Cluster::new(release, java_options);
    deployment.export("HBASE_HOME", cluster.path(""));
    fs::create_dir(cluster.path("conf")).expect("a directory");
    for (target, name) in [
        (workspace().join("compat-tests/tests/clients/hbase"), "bin"),
        (kdc.file("krb5.conf"), "krb5.conf"),
        (kdc.jaas("Client", "hbase/localhost", "hbase.keytab"), "client.jaas"),
    ] {
        symlink(target, cluster.path(name)).expect("a link");
    }
    let site = site_settings(&cluster, deployment, kdc);
    for member in &deployment.members {
        start_quorum_peer(&cluster, deployment, member, site.clone());
    }
    deployment.follow(&deployment.members[0], WAIT_FOR_MEMBERS);
    for (role, class) in ROLES {
        configure(&cluster, role, &site);
        cluster.start(role, class, &["start"]);
    }
    configure(&cluster, "client", &site);
    cluster
}

fn start_quorum_peer(
    cluster: &Cluster,
    deployment: &Deployment,
    member: &Machine,
    mut site: Settings,
) {
    let process = format!("peer-{}", member.address.ip());
    for (key, value) in site_properties(member) {
        site.push((format!("hbase.zookeeper.property.{key}"), value));
    }
    configure(cluster, &process, &site);
    let java = cluster.java(&process, QUORUM_PEER, &["start"]);
    for word in std::iter::once(java.get_program()).chain(java.get_args()) {
        member.append("java-command", &format!("{}\n", word.display()));
    }
    // HQuorumPeer derives its ID from the machine's canonical name, so each needs its own.
    let start = format!(
        r#"echo "$HOSTNAME $HOSTNAME $(uname -n)" >"$HBASE_HOME/{process}.hosts"
        rm zoo.cfg data/myid
        "$HBASE_HOME/bin/hbase-daemon.sh" start zookeeper"#
    );
    deployment.follow(member, &start);
}
