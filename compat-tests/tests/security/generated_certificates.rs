//! Secures an ensemble of Java's server and ours with nothing but the files of `oxkeeper certs`.

use std::fs;
use std::path::Path;
use std::process::Command;

use oxkeeper_compat_tests::servers::ensemble::{Ensemble, MemberHosts, Plan};
use oxkeeper_compat_tests::servers::subject::{
    Subject, TemporaryDirectory, class_path, free_port, oxkeeper_binary,
};
use oxkeeper_compat_tests::servers::tools::short_lived_java;

fn output(command: &mut Command) -> String {
    let output = command.output().expect("it runs");
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn certs(directory: &Path, arguments: &[&str]) {
    output(
        Command::new(oxkeeper_binary()).arg("certs").arg("--dir").arg(directory).args(arguments),
    );
}

#[test]
fn generated_certificates_work_for_java_and_oxkeeper() {
    let (directory, site) = (TemporaryDirectory::new(), MemberHosts::loopback(2));
    let mut plan = Plan::new(&[Subject::Java39, Subject::Oxkeeper], &[]);
    let mut servers = Vec::new();
    for (index, host) in site.hosts.iter().enumerate() {
        let port = free_port().to_string();
        // Java dials other loopback addresses from 127.0.0.1.
        certs(&directory.path, &["--member", &format!("{host},127.0.0.1"), "--port", &port]);
        let lines = fs::read_to_string(directory.path.join(format!("member-{host}.cfg")));
        for line in lines.expect("its lines").lines().filter(|line| !line.starts_with('#')) {
            let (key, value) = line.split_once('=').expect("a setting");
            plan = plan.member_line(index, key, value);
        }
        plan = plan.member_line(index, "secureClientPortAddress", &host.to_string());
        servers.push(format!("{host}:{port}"));
    }
    certs(&directory.path, &["--client", "app,spiffe://example.org/app"]);
    let mut ensemble = Ensemble::at("certs", &plan, site);
    ensemble.start_all();

    let status =
        output(Command::new(oxkeeper_binary()).args(["status", &ensemble.address(1).to_string()]));
    let secure_port = servers[1].rsplit(':').next().expect("a port");
    let ports = format!(
        "ports: clients {}: plain; clients {secure_port}: TLS with certificate; members: TLS with \
         certificate\n",
        ensemble.address(1).port()
    );
    assert!(status.contains(&ports), "{status}");

    let shell = |is_java: bool, server: &str, arguments: &[&str]| {
        let mut command = if is_java {
            short_lived_java(Subject::Java39)
        } else {
            Command::new(oxkeeper_binary())
        };
        if is_java {
            command.arg("-cp").arg(class_path(Subject::Java39));
        }
        command.arg(if is_java { "org.apache.zookeeper.ZooKeeperMain" } else { "cli" });
        command.arg("-client-configuration").arg(directory.path.join("client-app.properties"));
        output(command.args(["-server", server, "-waitforconnection"]).args(arguments))
    };
    shell(false, &servers[0], &["create", "/mine", "secret", "auth::cdrwa"]);
    shell(false, &servers[1], &["sync", "/mine"]);
    let acl = shell(true, &servers[1], &["getAcl", "/mine"]);
    assert!(acl.contains("'x509,'CN=app\n"), "{acl}");
}
