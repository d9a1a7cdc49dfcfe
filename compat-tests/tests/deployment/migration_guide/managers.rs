//! Follows the cluster managers' procedures in `docs/start/hadoop.md`, with Kerberos and under a
//! client's load. `manager.sh` stands in for the managers.

use std::fs;
use std::os::unix::fs::symlink;

use oxkeeper_compat_tests::drills::guide::{
    self, Deployment, Machine, WAIT_FOR_MEMBERS, recommended_settings,
};
use oxkeeper_compat_tests::drills::hadoop_guide::{self, KERBEROS_OPTIONS, blocks};
use oxkeeper_compat_tests::loads::background::BackgroundClient;
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan};
use oxkeeper_compat_tests::servers::kdc::Kdc;
use oxkeeper_compat_tests::servers::subject::{OldRelease, Subject, class_path};
use oxkeeper_compat_tests::support::paths::{target_directory, workspace};

use super::assert_session_and_writes_survived;

const SECTION: &str = "Ambari, Bigtop and CDH";
const RESTART: &str = "service zookeeper-server restart";
const CREATE_HBASE_ZNODES: &str = "oxkeeper cli -server $ENSEMBLE create /hbase
    oxkeeper cli -server $ENSEMBLE create /hbase/running up sasl:hbase:cdrwa";

/// The blocks of a procedure.
struct Procedure {
    java_home: String,
    /// The manager's file that gets `java_home`.
    java_home_file: &'static str,
    restart: String,
}

#[test]
#[ignore = "part of the release check"]
fn ambari_and_bigtop_procedure_migrates_and_rolls_back() {
    let [java_home, _, restart] = blocks(SECTION);
    let java_home_file = "manager/zookeeper-env.sh";
    let procedure = Procedure { java_home, java_home_file, restart };
    follow(&procedure, OldRelease::V3_5_10);
}

#[test]
#[ignore = "part of the release check"]
fn cdh_procedure_migrates_and_rolls_back() {
    let [_, java_home, restart] = blocks(SECTION);
    let java_home_file = "manager/environment";
    let procedure = Procedure { java_home, java_home_file, restart };
    follow(&procedure, OldRelease::V3_4_5);
}

fn follow(procedure: &Procedure, release: OldRelease) {
    let subject = Subject::Old(release);
    let mut plan = Plan::new(&[subject; 3], &[]).with_sample_config_timeouts();
    plan.options.lines.retain(|(key, _)| key != "4lw.commands.whitelist");
    for (key, value) in KERBEROS_OPTIONS {
        plan = plan.line(key, value);
    }
    let ensemble = Ensemble::new("managed", &plan.line("jaasLoginRenew", "3600000"));
    let mut deployment = Deployment::prepare(&ensemble, release.line());
    let kdc = hadoop_guide::start_kdc(&mut deployment);
    start_manager(&mut deployment, subject, &kdc, procedure.java_home_file);
    let mut kazoo = BackgroundClient::kazoo(&ensemble.addresses());
    kazoo.wait_for(5, "the start");
    let mut restart = |member: &Machine| {
        deployment.follow(member, &procedure.restart);
        hadoop_guide::verify(&deployment, member);
        kazoo.wait_for(5, "a member's restart");
    };

    let installation = deployment.installation().display().to_string();
    let java_home = procedure.java_home.replace("/opt/oxkeeper", &installation);
    for member in &deployment.members {
        hadoop_guide::verify(&deployment, member);
        member.append("manager/zoo.cfg", &preflight(&deployment, member));
        member.append(procedure.java_home_file, &java_home);
    }
    for member in deployment.leader_last() {
        restart(member);
    }
    // A later restart must not undo the migration.
    restart(&deployment.members[0]);
    deployment.assert_versions("oxkeeper");
    deployment.follow(&deployment.members[0], "grep 'binding to port' logs/*.log");

    for member in deployment.leader_last() {
        deployment.wait_for_rollback_line(member, "ready");
        let file = member.directory.join(procedure.java_home_file);
        fs::write(&file, fs::read_to_string(&file).unwrap().replace(&java_home, "")).unwrap();
        restart(member);
    }
    deployment.assert_versions(release.version());
    assert_session_and_writes_survived(kazoo, &ensemble);
}

/// Returns the settings that preflight asks for. It must find no other problem.
fn preflight(deployment: &Deployment, member: &Machine) -> String {
    let report = deployment.run(member, &guide::blocks(guide::MIGRATE, "sh")[0]).output;
    println!("{report}");
    assert!(report.contains("this server can be stopped"));
    assert_eq!(report.matches("PROBLEM").count(), report.matches("PROBLEM  set ").count());
    recommended_settings(&report, "PROBLEM") + &recommended_settings(&report, "warning")
}

/// Gives the members' configurations to the manager, and has it start ZooKeeper.
fn start_manager(deployment: &mut Deployment, subject: Subject, kdc: &Kdc, variables_file: &str) {
    // Debian's binary package replaces Apache's zkEnv.sh, which is what reads JAVA_HOME.
    deployment.export("APACHE_SCRIPTS", target_directory().join("capi-secure/source/unpacked/bin"));
    let manager = workspace().join("compat-tests/tests/deployment/migration_guide/manager.sh");
    symlink(manager, deployment.installation().join("bin/service")).unwrap();
    let jaas = kdc.jaas("Server", "zookeeper/localhost", "zookeeper.keytab");
    for member in &deployment.members {
        deployment.follow(member, "mkdir manager; mv zoo.cfg data/myid manager");
        deployment.follow(member, "touch manager/{environment,zookeeper-env.sh}");
        fs::copy(&jaas, member.directory.join("manager/jaas.conf")).unwrap();
        let flags = format!(
            "-Djava.security.krb5.conf={} -Djava.security.auth.login.config={} \
             --add-opens=java.security.jgss/sun.security.krb5=ALL-UNNAMED",
            kdc.file("krb5.conf").display(),
            member.directory.join("jaas.conf").display()
        );
        let quote = if variables_file.ends_with(".sh") { "'" } else { "" };
        for (name, value) in [
            ("JAVA_HOME", "/usr"),
            ("CLASSPATH", &class_path(subject)),
            ("JVMFLAGS", "-XX:+UseSerialGC -XX:TieredStopAtLevel=1"),
            ("SERVER_JVMFLAGS", &flags),
        ] {
            member.append(variables_file, &format!("{name}={quote}{value}{quote}\n"));
        }
        deployment.follow(member, RESTART);
    }
    deployment.follow(&deployment.members[0], WAIT_FOR_MEMBERS);
    deployment.follow(&deployment.members[0], CREATE_HBASE_ZNODES);
}
