//! HBase with Kerberos on HDFS with two name nodes, as such clusters are configured: ZooKeeper's
//! clients log in with Kerberos over TLS, and its members do so among themselves. Certificates are
//! renewed, and the leader and the active name node killed, while HBase works. Another test follows
//! `docs/start/migrate.md` from ZooKeeper 3.5 to Oxkeeper and back under the same cluster.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;

use oxkeeper_compat_tests::drills::guide::{Deployment, MIGRATE, ROLL_BACK};
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan, read_tree, server_under_test};
use oxkeeper_compat_tests::servers::subject::{
    OldRelease, Subject, copy_directory, four_letter, free_port,
};

use super::cluster::{Cluster, Release, STARTUP, Settings, settings};
use super::{ROLES, common_settings};

use oxkeeper_compat_tests::servers::quorum_security::{
    KEYTAB, QuorumSecurity, Secrets, subject_alt_names,
};

const REALM: &str = "TEST.LOCAL";
const SECURE_PORT: u16 = 2281;
/// A third of it is left for connecting to a member. Java's client may stop permanently when its
/// first TLS handshake takes longer.
const SESSION_TIMEOUT_MS: &str = "40000";
const NAME_NODES: [&str; 2] = ["nn1", "nn2"];
/// The znodes of the name nodes' election.
const ELECTION: &str = "/hadoop-ha";

/// Configures three members that take clients over TLS and Kerberos, and write all of each
/// principal's name but the first part in ACLs, as guides for HBase say.
fn prepare_ensemble(subject: Subject) -> (Ensemble, Secrets) {
    let plan = Plan::new(&[subject; 3], &[])
        .tick_ms(2000)
        .line("secureClientPort", &SECURE_PORT.to_string())
        .line("serverCnxnFactory", "org.apache.zookeeper.server.NettyServerCnxnFactory")
        .line("authProvider.sasl", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider")
        .line("kerberos.removeHostFromPrincipal", "true")
        .line("kerberos.removeRealmFromPrincipal", "true");
    let (mut ensemble, secrets) =
        Secrets::prepare("under secure HBase", plan, QuorumSecurity::Kerberos);
    secrets.make_ca("ca");
    secrets.make_key_store("ca", "client", "DNS:localhost");
    for principal in ["zookeeper/localhost", "hdfs/localhost", "HTTP/localhost", "hbase/localhost"]
    {
        secrets.add_principal(principal);
    }
    secrets.require_security(&mut ensemble, QuorumSecurity::Kerberos);
    for index in ensemble.all_members() {
        renew_certificate(&ensemble, &secrets, index);
        let (host, store) = (
            ensemble.address(index).ip().to_string(),
            secrets.path(&format!("member{}.pem", index + 1)),
        );
        for line in [
            ("sslQuorum", "true"),
            ("secureClientPortAddress", &host),
            ("ssl.keyStore.location", &store),
            ("ssl.trustStore.location", &secrets.path("ca.pem")),
        ] {
            secrets.set(&mut ensemble, index, line);
        }
        let jaas = secrets.path(&format!("jaas{}.conf", index + 1));
        let text = fs::read_to_string(&jaas).expect("a JAAS file")
            + &jaas_section(&secrets, "Server", "zookeeper");
        fs::write(&jaas, text).expect("a JAAS file");
    }
    (ensemble, secrets)
}

fn renew_certificate(ensemble: &Ensemble, secrets: &Secrets, index: usize) {
    secrets.make_key_store(
        "ca",
        &format!("member{}", index + 1),
        &subject_alt_names(&ensemble.address(index).ip().to_string()),
    );
}

/// A section of a JAAS file.
fn jaas_section(secrets: &Secrets, section: &str, service: &str) -> String {
    format!(
        "{section} {{\n  com.sun.security.auth.module.Krb5LoginModule required\n  useKeyTab=true \
         storeKey=true useTicketCache=false\n  keyTab=\"{}\" \
         principal=\"{service}/localhost@{REALM}\";\n}};\n",
        secrets.kdc_path(KEYTAB)
    )
}

/// Options of a JVM: how its ZooKeeper client speaks TLS and logs in.
fn java_options(cluster: &Cluster, process: &str) -> Vec<String> {
    let service = if is_hbase_process(process) { "hbase" } else { "hdfs" };
    let secret = |name: &str| cluster.path("secrets").join(name).display().to_string();
    vec![
        format!("-Djava.security.krb5.conf={}", cluster.path("krb5.conf").display()),
        format!(
            "-Djava.security.auth.login.config={}",
            cluster.path(&format!("{service}.jaas")).display()
        ),
        format!("-Dzookeeper.server.principal=zookeeper/localhost@{REALM}"),
        "-Dzookeeper.client.secure=true".to_owned(),
        "-Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty".to_owned(),
        format!("-Dzookeeper.ssl.keyStore.location={}", secret("client.pem")),
        format!("-Dzookeeper.ssl.trustStore.location={}", secret("ca.pem")),
    ]
}

fn is_hbase_process(process: &str) -> bool {
    ["master", "regionserver", "client"].contains(&process)
}

/// Ports of a cluster, each with the option that names it.
struct Ports(Settings);

impl Ports {
    fn choose() -> Ports {
        let mut ports = Vec::new();
        for name in NAME_NODES {
            for option in ["namenode.rpc-address", "namenode.http-address"] {
                ports.push((
                    format!("dfs.{option}.cluster.{name}"),
                    format!("localhost:{}", free_port()),
                ));
            }
            ports.push((format!("dfs.ha.zkfc.port.cluster.{name}"), free_port().to_string()));
        }
        for option in ["address", "ipc.address", "http.address"] {
            ports.push((format!("dfs.datanode.{option}"), format!("localhost:{}", free_port())));
        }
        ports
            .extend(ROLES.map(|(role, _)| (format!("hbase.{role}.port"), free_port().to_string())));
        Ports(ports)
    }
}

/// Settings of the whole cluster.
fn shared_settings(cluster: &Cluster, hosts: &str, keytab: &str, ports: &Ports) -> Settings {
    let [hdfs, http, hbase] =
        ["hdfs", "HTTP", "hbase"].map(|service| format!("{service}/localhost@{REALM}"));
    let ha = settings([
        ("fs.defaultFS", "hdfs://cluster"),
        ("hadoop.security.authentication", "kerberos"),
        ("hadoop.tmp.dir", &cluster.path("tmp").display().to_string()),
        (
            "ha.zookeeper.quorum",
            &format!("{}:{SECURE_PORT}", hosts.replace(',', &format!(":{SECURE_PORT},"))),
        ),
        ("ha.zookeeper.acl", "sasl:hdfs:rwcda"),
        ("ha.zookeeper.session-timeout.ms", SESSION_TIMEOUT_MS),
        ("dfs.nameservices", "cluster"),
        ("dfs.ha.namenodes.cluster", &NAME_NODES.join(",")),
        ("dfs.ha.automatic-failover.enabled", "true"),
        ("dfs.ha.fencing.methods", "shell(/bin/true)"),
        (
            "dfs.client.failover.proxy.provider.cluster",
            "org.apache.hadoop.hdfs.server.namenode.ha.ConfiguredFailoverProxyProvider",
        ),
        ("dfs.namenode.shared.edits.dir", &cluster.url("edits")),
        ("dfs.ha.standby.checkpoints", "false"),
        ("dfs.replication", "1"),
        ("dfs.permissions.enabled", "false"),
        ("dfs.datanode.data.dir", &cluster.url("blocks")),
    ]);
    let security = settings([
        ("dfs.block.access.token.enable", "true"),
        ("dfs.data.transfer.protection", "authentication"),
        // Data nodes otherwise insist on ports below 1024 or on certificates for their pages.
        ("ignore.secure.ports.for.testing", "true"),
        ("dfs.namenode.kerberos.principal", &hdfs),
        ("dfs.namenode.keytab.file", keytab),
        ("dfs.datanode.kerberos.principal", &hdfs),
        ("dfs.datanode.keytab.file", keytab),
        ("dfs.web.authentication.kerberos.principal", &http),
        ("dfs.web.authentication.kerberos.keytab", keytab),
        ("hbase.security.authentication", "kerberos"),
        ("hbase.master.kerberos.principal", &hbase),
        ("hbase.master.keytab.file", keytab),
        ("hbase.regionserver.kerberos.principal", &hbase),
        ("hbase.regionserver.keytab.file", keytab),
        ("hbase.client.keytab.principal", &hbase),
        ("hbase.client.keytab.file", keytab),
    ]);
    let hbase = settings([
        ("hbase.rootdir", "hdfs://cluster/hbase"),
        ("hbase.zookeeper.quorum", hosts),
        ("hbase.zookeeper.property.clientPort", &SECURE_PORT.to_string()),
        ("zookeeper.session.timeout", SESSION_TIMEOUT_MS),
    ]);
    [ha, security, hbase, ports.0.clone()].concat()
}

/// Writes both files of Hadoop. Each overrides the defaults of its own part only.
fn configure_hadoop(cluster: &Cluster, process: &str, settings: &Settings) {
    for file in ["core-site.xml", "hdfs-site.xml"] {
        cluster.configure(process, file, settings);
    }
}

/// Starts HDFS and HBase.
fn start_cluster(release: Release, ensemble: &Ensemble, secrets: &Secrets) -> Cluster {
    let mut cluster = Cluster::new(release, java_options);
    for pages in ["hdfs", "datanode"] {
        // HDFS does not start without these directories, which its libraries lack.
        fs::create_dir_all(cluster.path("classes/webapps").join(pages)).expect("a directory");
    }
    std::os::unix::fs::symlink(secrets.path(""), cluster.path("secrets")).expect("a link");
    std::os::unix::fs::symlink(secrets.kdc_path("krb5.conf"), cluster.path("krb5.conf"))
        .expect("a link");
    for service in ["hdfs", "hbase"] {
        fs::write(
            cluster.path(&format!("{service}.jaas")),
            jaas_section(secrets, "Client", service),
        )
        .expect("a JAAS file");
    }
    let hosts: Vec<String> =
        ensemble.addresses().iter().map(|address| address.ip().to_string()).collect();
    let shared =
        shared_settings(&cluster, &hosts.join(","), &secrets.kdc_path(KEYTAB), &Ports::choose());
    for name in NAME_NODES {
        let own =
            settings([("dfs.ha.namenode.id", name), ("dfs.namenode.name.dir", &cluster.url(name))]);
        for process in [name.to_owned(), format!("{name}-controller")] {
            configure_hadoop(&cluster, &process, &[shared.clone(), own.clone()].concat());
        }
    }
    configure_hadoop(&cluster, "datanode", &shared);
    for process in ["master", "regionserver", "client"] {
        configure_hadoop(&cluster, process, &shared);
        cluster.configure(
            process,
            "hbase-site.xml",
            &[common_settings(&cluster, process, "localhost"), shared.clone()].concat(),
        );
    }

    const NAME_NODE: &str = "org.apache.hadoop.hdfs.server.namenode.NameNode";
    const CONTROLLER: &str = "org.apache.hadoop.hdfs.tools.DFSZKFailoverController";
    let [first, second] = NAME_NODES;
    cluster.run(first, NAME_NODE, &["-format", "-force", "-nonInteractive"]);
    copy_directory(&cluster.path(first), &cluster.path(second));
    cluster.run(
        &format!("{first}-controller"),
        CONTROLLER,
        &["-formatZK", "-force", "-nonInteractive"],
    );
    let controllers = NAME_NODES.map(|name| format!("{name}-controller"));
    for (name, controller) in NAME_NODES.into_iter().zip(&controllers) {
        cluster.start(name, NAME_NODE, &[]);
        cluster.start(controller, CONTROLLER, &[]);
    }
    // A controller that reaches no member in time ends.
    STARTUP.until("the roles of the name nodes", || {
        for controller in &controllers {
            cluster.restart_if_exited(controller, CONTROLLER);
        }
        NAME_NODES.iter().all(|name| role_of(&cluster, name).is_some())
    });
    cluster.start("datanode", "org.apache.hadoop.hdfs.server.datanode.DataNode", &[]);
    for (role, class) in ROLES {
        cluster.start(role, class, &["start"]);
    }
    cluster
}

/// Returns what the election has last made of a name node: `active` or `standby`.
fn role_of(cluster: &Cluster, name: &str) -> Option<String> {
    let log = cluster.log(&format!("{name}-controller"));
    let line =
        log.lines().rev().find(|line| line.contains("Successfully transitioned NameNode"))?;
    line.strip_suffix(" state")?.rsplit(' ').next().map(str::to_owned)
}

/// Replaces the certificates of all members, and waits until they are in use.
fn renew_certificates(ensemble: &Ensemble, secrets: &Secrets) {
    let mark = ensemble.log_positions();
    ensemble
        .all_members()
        .into_iter()
        .for_each(|index| renew_certificate(ensemble, secrets, index));
    for index in ensemble.all_members() {
        for ports in ["ssl.*", "ssl.quorum.*"] {
            let expected = format!(
                "Reloaded the changed {ports} files; new connections use the new certificates"
            );
            ensemble.wait_for_log(index, &mark, &expected);
        }
    }
}

#[test]
#[ignore = "needs HBase and HDFS: cargo xtask test clients::hbase::secured"]
fn hbase_2_survives_new_certificates_and_lost_servers() {
    renew_certificates_and_kill_servers(Release::HBase2);
}

#[test]
#[ignore = "needs HBase and HDFS: cargo xtask test clients::hbase::secured"]
fn hbase_3_survives_new_certificates_and_lost_servers() {
    renew_certificates_and_kill_servers(Release::HBase3);
}

fn renew_certificates_and_kill_servers(release: Release) {
    let (mut ensemble, secrets) = prepare_ensemble(server_under_test());
    ensemble.start_all();
    let mut cluster = start_cluster(release, &ensemble, &secrets);
    let mut killed = None;
    let actions = ["renew-certificates", "kill-leader", "kill-name-node"];
    cluster.run_client("SecureLoad", &actions, |cluster, action| match action {
        "renew-certificates" => renew_certificates(&ensemble, &secrets),
        "kill-leader" => {
            let leader = ensemble.wait_for_leader();
            ensemble.kill(leader);
            ensemble.wait_for_leader();
            killed = Some(leader);
        }
        "kill-name-node" => {
            let active = NAME_NODES
                .into_iter()
                .find(|name| role_of(cluster, name).as_deref() == Some("active"));
            cluster.kill(active.expect("a name node is active"));
        }
        other => panic!("the client asks for {other:?}"),
    });
    ensemble.start(killed.expect("the leader was killed"));
    // Strangers read what HBase shows to its clients, with an ACL behind the data, and nothing of
    // the election.
    let tree = read_tree(ensemble.address(0));
    assert!(
        String::from_utf8_lossy(&tree["/hbase"]).contains("sasl\0\0\0\u{5}hbase"),
        "/hbase has no ACL for hbase"
    );
    assert!(tree[ELECTION].is_empty(), "{ELECTION} is open");
    ensemble.assert_same_tree_on_all();
}

/// Returns the ephemeral znodes on a server, each with the session that owns it.
pub(super) fn ephemerals(address: SocketAddr) -> BTreeSet<(String, String)> {
    let dump = four_letter(address, b"dump").expect("an answer to dump");
    let (_, list) = dump.split_once("Sessions with Ephemerals").expect("a list of ephemerals");
    let (mut session, mut found) = ("", BTreeSet::new());
    for line in list.lines().skip(1).take_while(|line| !line.starts_with("Connections dump")) {
        match line.strip_prefix('\t') {
            Some(path) => drop(found.insert((path.to_owned(), session.to_owned()))),
            None => session = line,
        }
    }
    found
}

#[test]
#[ignore = "needs HBase and HDFS: cargo xtask test clients::hbase::secured"]
fn hbase_2_keeps_rows_and_sessions_through_migration_and_rollback() {
    migrate_and_roll_back(Release::HBase2);
}

#[test]
#[ignore = "needs HBase and HDFS: cargo xtask test clients::hbase::secured"]
fn hbase_3_keeps_rows_and_sessions_through_migration_and_rollback() {
    migrate_and_roll_back(Release::HBase3);
}

fn migrate_and_roll_back(release: Release) {
    let (ensemble, secrets) = prepare_ensemble(Subject::Old(OldRelease::V3_5_10));
    let deployment = Deployment::start(&ensemble);
    let mut cluster = start_cluster(release, &ensemble, &secrets);
    let mut before = BTreeSet::new();
    cluster.run_client("MigrationLoad", &["migrate", "roll-back"], |_, action| {
        if before.is_empty() {
            before = ephemerals(ensemble.address(0));
            for owned in ["/hbase/master", "/hbase/rs/", "/hadoop-ha/"] {
                assert!(before.iter().any(|(path, _)| path.starts_with(owned)), "{before:?}");
            }
        }
        let (section, version) = match action {
            "migrate" => (MIGRATE, "oxkeeper"),
            "roll-back" => (ROLL_BACK, "3.5.10"),
            other => panic!("the client asks for {other:?}"),
        };
        deployment.on_each_member(section, || {});
        deployment.assert_versions(version);
        for address in ensemble.addresses() {
            assert_eq!(ephemerals(address), before, "on {address} after {action}");
        }
    });
    // The standby's controller has a session without an ephemeral znode.
    for process in ["master", "regionserver", "nn1-controller", "nn2-controller"] {
        let log = cluster.log(process);
        assert!(log.contains("Session establishment complete"), "{process} logs no connections");
        let is_expiry =
            |line: &&str| line.contains("has expired") || line.contains("Session expired");
        assert_eq!(log.lines().find(is_expiry), None, "{process} has lost a session");
    }
}
