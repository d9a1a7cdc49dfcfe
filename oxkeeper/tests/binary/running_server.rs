//! Checks what `preflight` reports about the server that it replaces, and how a server identifies
//! itself in its log. A shell with the command line of a JVM stands in for ZooKeeper.

use oxkeeper_testkit::ports::free_port;
use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

const QUORUM_PEER_MAIN: &str = "org.apache.zookeeper.server.quorum.QuorumPeerMain";
const HQUORUM_PEER: &str = "org.apache.hadoop.hbase.zookeeper.HQuorumPeer start";
/// The variables of the container image, in which the log goes to standard output.
const LOG_TO_STDOUT: [(&str, &str); 2] = [("ZOO_CONF_DIR", "."), ("ZOO_DATA_DIR", "data")];

struct Host {
    directory: TempDir,
    port: u16,
    process: Option<Child>,
}

impl Host {
    fn new() -> Self {
        Self { directory: tempfile::tempdir().unwrap(), port: free_port().unwrap(), process: None }
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.directory.path().join(name), text).unwrap();
    }

    fn write_config(&self, name: &str, lines: &str) {
        let common = "dataDir=data\nclientPortAddress=127.0.0.1\nadmin.enableServer=false";
        self.write(name, &format!("{common}\nclientPort={}\n{lines}", self.port));
    }

    fn command(&self, binary: &str) -> Command {
        let mut command = Command::new(binary);
        command
            .env_clear()
            .current_dir(&self.directory)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        command
    }

    /// Returns the standard output of the process up to the line with this text.
    fn read_until(&mut self, text: &str) -> String {
        let mut reader = BufReader::new(self.process.as_mut().unwrap().stdout.as_mut().unwrap());
        let mut output = String::new();
        while !output.contains(text) {
            assert_ne!(reader.read_line(&mut output).unwrap(), 0, "{output}");
        }
        output
    }

    fn start_jvm(&mut self, arguments: &str, (variable, value): (&str, &str)) {
        let mut command = self.command("/bin/sh");
        command.arg0("java").args(["-s", "--"]).args(arguments.split(' ')).env(variable, value);
        let process = self.process.insert(command.spawn().unwrap());
        process.stdin.as_mut().unwrap().write_all(b"echo started\n").unwrap();
        self.read_until("started");
    }

    fn preflight(&self, lines: &str, flags: &str) -> String {
        self.write_config("new.cfg", lines);
        let mut command = self.command(crate::binary());
        command.args(["preflight", "new.cfg"]).env("SERVER_JVMFLAGS", flags);
        let output = command.output().unwrap();
        let report = String::from_utf8(output.stdout).unwrap();
        assert!(output.status.success() && !report.contains("hunter2"), "{report}");
        report
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        if let Some(process) = &mut self.process {
            let _ = process.kill();
            let _ = process.wait();
        }
    }
}

/// Asserts that these are all the warnings about the running server.
#[track_caller]
fn assert_warnings(report: &str, expected: &[&str]) {
    let is_relevant = |line: &&str| line.starts_with("warning") && line.contains("server (process");
    let warnings: Vec<&str> = report.lines().filter(is_relevant).collect();
    assert_eq!(warnings.len(), expected.len(), "{report}");
    for (warning, expected) in warnings.iter().zip(expected) {
        assert!(warning.contains(expected), "{expected}: {report}");
    }
}

#[test]
fn lost_properties_are_named_without_their_values() {
    let mut host = Host::new();
    host.write_config("old.cfg", "maxClientCnxns=0");
    host.write(
        "flags",
        "-Djute.maxbuffer=0x400000 -Dzookeeper.log.dir=. -Dzookeeper.forceSync=yes",
    );
    let digest = "DigestAuthenticationProvider.superDigest=super:hunter2";
    host.start_jvm(
        &format!("@flags -Dother=hunter2 -cp a.jar {QUORUM_PEER_MAIN} old.cfg"),
        ("JAVA_TOOL_OPTIONS", &format!("'-Dzookeeper.{digest}'")),
    );
    let lost = ["superDigest, which", "sets jute.maxbuffer,", "set maxClientCnxns=0:"];
    assert_warnings(&host.preflight("", ""), &lost);
    let lines = format!("{digest}\nmaxClientCnxns=0");
    let report = host.preflight(&lines, "-Djute.maxbuffer=2000000");
    assert_warnings(&report, &["different value for jute.maxbuffer"]);
    let report = host.preflight(&lines, "-Djute.maxbuffer=4194304");
    assert_warnings(&report, &[]);
    assert!(report.contains("ok       compared properties and limits"), "{report}");
    host.port = free_port().unwrap();
    assert!(!host.preflight("", "").contains("jute.maxbuffer"), "it is another server");
}

#[test]
fn without_flags_those_of_the_running_server_are_taken_and_named() {
    let mut host = Host::new();
    host.write_config("zoo.cfg", "");
    let module = r#"org.apache.zookeeper.server.auth.DigestLoginModule required user_a="hunter2";"#;
    host.write("jaas", &format!("Server {{ {module} }};"));
    let flags = "-Djute.maxbuffer=4194304 -Djava.security.auth.login.config=jaas -Dother=hunter2 \
                 -Dzookeeper.DigestAuthenticationProvider.superDigest=super:hunter2";
    host.start_jvm(&format!("{flags} {QUORUM_PEER_MAIN} zoo.cfg"), ("CLASSPATH", "."));
    let check = |first: &[&str]| {
        let mut command = host.command(crate::binary());
        command.args(first).arg(host.directory.path().join("zoo.cfg")).current_dir("/");
        String::from_utf8(command.output().unwrap().stdout).unwrap()
    };

    let report = check(&["preflight"]);
    for taken in ["working directory /", "-Djute.maxbuffer\n", "login.config=jaas\n", "-Dother\n"] {
        assert!(report.contains(taken), "{taken}: {report}");
    }
    assert!(report.contains("authentication files loaded successfully"), "{report}");
    assert!(!report.contains("hunter2") && !report.contains("lacks"), "{report}");

    // These check the next start, whose flags may differ.
    for first in [&["preflight", "-Da=b"][..], &["--preflight"], &["--preflight", "--restart"]] {
        let report = check(first);
        assert!(report.contains("sets jute.maxbuffer,") && !report.contains("taken"), "{report}");
    }
}

#[test]
fn hquorumpeer_has_the_limits_of_hbase() {
    let mut host = Host::new();
    let entries = [
        ("hbase.zookeeper.property.clientPort", "${port}"),
        ("hbase.zookeeper.property.dataDir", "<![CDATA[data]]>"),
        ("hbase.zookeeper.property.maxSessionTimeout", "1000"),
        ("hbase.zookeeper.property.autopurge.purgeInterval", "${unknown}"),
        ("hbase.zookeeper.server.keytab.file", "/hunter2"),
    ];
    let entries = entries.map(|(name, value)| {
        format!("<property><name>{name}</name><value>{value}</value></property>")
    });
    host.write("hbase-site.xml", &format!("<configuration>{}</configuration>", entries.concat()));
    let flags = format!("-Dport={} -Dcom.sun.management.jmxremote.port=10104", host.port);
    host.start_jvm(&format!("{flags} {HQUORUM_PEER}"), ("CLASSPATH", "a.jar:."));
    let expected = [
        "the JMX port will be closed",
        "sets autopurge.purgeInterval,",
        "authenticates with hbase.zookeeper.server.keytab.file",
        "autopurge.purgeInterval depends on a variable",
        "set maxSessionTimeout=90000:",
        "set maxClientCnxns=300:",
    ];
    assert_warnings(&host.preflight("", ""), &expected);
    let report = host.preflight("maxSessionTimeout=120000\nmaxClientCnxns=0", "");
    assert_warnings(&report, &expected[..4]);

    host.write("hbase-site.xml", "<configuration>&hunter2;");
    let report = host.preflight("", "");
    assert!(report.contains("hbase-site.xml: invalid XML at 1:"), "{report}");
    assert!(report.contains("cannot compare session and connection limits"), "{report}");
}

#[test]
fn image_logs_to_stdout_and_conf_overrides_an_edited_file() {
    let mut host = Host::new();
    host.write_config("new.cfg", "maxSessionTimeout=90000\n4lw.commands.whitelist=conf");
    let mut command = host.command(crate::binary());
    command.arg("new.cfg").envs(LOG_TO_STDOUT);
    let pid = host.process.insert(command.spawn().unwrap()).id();
    let log = host.read_until("Serving on");
    let file = host.directory.path().canonicalize().unwrap().join("new.cfg");
    let version = env!("CARGO_PKG_VERSION");
    let expected = format!("Oxkeeper {version} with configuration {}, PID {pid}", file.display());
    assert!(log.lines().next().unwrap().ends_with(&expected), "{log}");
    let report = host.preflight("", "");
    assert!(report.contains("warning  set maxSessionTimeout=90000: "), "{report}");
}

#[test]
fn only_the_replaced_servers_ports_and_directories_are_ok() {
    let mut host = Host::new();
    host.write_config("old.cfg", "");
    host.process =
        Some(host.command(crate::binary()).arg("old.cfg").envs(LOG_TO_STDOUT).spawn().unwrap());
    host.read_until("Serving on");
    let report = host.preflight("", "");
    let own_port = format!("ok       clientPort {} is in use by the server", host.port);
    assert!(report.contains(&own_port) && !report.contains("warning"), "{report}");

    let foreign = TcpListener::bind(("127.0.0.1", free_port().unwrap())).unwrap();
    let port = foreign.local_addr().unwrap().port();
    let admin = "admin.enableServer=true\nadmin.serverAddress=127.0.0.1\nadmin.serverPort";
    let report = host.preflight(&format!("{admin}={port}"), "");
    let warning = format!("warning  admin.serverPort {port} cannot be bound");
    assert!(report.contains(&own_port) && report.contains(&warning), "{report}");

    // With other data, this may be a second server whose port was not changed.
    let report = host.preflight("dataDir=other", "");
    assert!(report.contains("warning  clientPort"), "{report}");

    // A process with the same configuration that holds nothing.
    let mut other = Host::new();
    other.port = host.port;
    let data = host.directory.path().join("data");
    other.start_jvm(&format!("{QUORUM_PEER_MAIN} new.cfg"), ("CLASSPATH", "."));
    let report = other.preflight(&format!("dataDir={}", data.display()), "");
    let warnings: Vec<&str> = report.lines().filter(|line| line.starts_with("warning")).collect();
    for expected in ["is in use by a running server", "cannot be bound"] {
        assert!(warnings.iter().any(|line| line.contains(expected)), "{report}");
    }
}

#[test]
fn rollback_check_covers_quorum_stores_and_needs_compatible_with() {
    let host = Host::new();
    assert!(host.command(crate::binary()).arg("certs").output().unwrap().status.success());
    let certs = host.directory.path().join("certs");
    fs::rename(certs.join("ca.pem"), certs.join("ca.crt")).unwrap();
    fs::create_dir(host.directory.path().join("data")).unwrap();
    host.write("data/myid", "1");
    let lines = format!(
        "initLimit=5\nsyncLimit=2\nstandaloneEnabled=false\nserver.1=127.0.0.1:{}:{}\n\
         sslQuorum=true\nssl.quorum.keyStore.location=certs/member-localhost.pem\n\
         ssl.quorum.trustStore.location=certs/ca.crt\ndataLogDir=data # the same",
        free_port().unwrap(),
        free_port().unwrap()
    );

    assert!(!host.preflight(&lines, "").contains("cannot roll back"));
    let report = host.preflight(&lines, "-Dzookeeper.oxkeeper.compatibleWith=3.9");
    assert_eq!(report.matches("warning  cannot roll back: ZooKeeper 3.9").count(), 2, "{report}");
    assert!(report.contains("set ssl.quorum.trustStore.type=PEM"), "{report}");
    assert!(report.contains("another path in dataLogDir"), "{report}");
}

#[test]
fn server_without_a_configuration_does_not_impersonate_the_tarballs_member() {
    let host = Host::new();
    for directory in ["bin", "conf", "data"] {
        fs::create_dir(host.directory.path().join(directory)).unwrap();
    }
    let link = host.directory.path().join("bin/oxkeeper");
    std::os::unix::fs::symlink(crate::binary(), &link).unwrap();
    host.write("bin/zkServer.sh", "");
    host.write("data/myid", "1");
    host.write("conf/zoo.cfg", "dataDir=data\nserver.1=a:2888:3888;2181\nserver.2=b:2888:3888");

    // If the refusal were missing, this value would stop the server before it opens port 2181.
    let invalid = "-Djute.maxbuffer=x";
    for arguments in [&[][..], &["server"], &["-Dzookeeper.forceSync=no"], &[QUORUM_PEER_MAIN]] {
        let mut command = host.command(link.to_str().unwrap());
        let output = command.args(arguments).env("JVMFLAGS", invalid).output().unwrap();
        let message = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(2), "{message}");
        assert!(message.contains("/bin/zkServer.sh start"), "{arguments:?}: {message}");
    }
}

#[test]
fn sasl_provider_without_a_jaas_section_is_reported() {
    let host = Host::new();
    let provider = "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider";
    let is_reported = |flags| host.preflight(provider, flags).contains("without a JAAS section");
    assert!(is_reported(""));
    let module = r#"org.apache.zookeeper.server.auth.DigestLoginModule required user_a="hunter2";"#;
    for (section, expected) in [("Client", true), ("Server", false)] {
        host.write("jaas", &format!("{section} {{ {module} }};"));
        assert_eq!(is_reported("-Djava.security.auth.login.config=jaas"), expected, "{section}");
    }
}
