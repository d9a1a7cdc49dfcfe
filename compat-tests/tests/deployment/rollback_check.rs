//! Compares the rollback check of `preflight` with real ZooKeeper servers: it must warn of a
//! configuration exactly if that version does not work with it.

mod settings;

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::servers::subject::Subject::{Java38, Java39, Java310, Old};
use oxkeeper_compat_tests::servers::subject::{
    OldRelease, Options, Server, Subject, TemporaryDirectory, free_port, oxkeeper_binary, serves,
};
use oxkeeper_compat_tests::servers::tools::{run, run_oxkeeper};
use oxkeeper_testkit::jdk_17_program;
use settings::{CASES, Case};

/// Derives stores and JAAS files in other formats from the output of `oxkeeper certs`.
const MAKE_FILES: &str = include_str!("rollback_check/files.sh");
/// What a ZooKeeper server logs if it cannot lead, although it keeps running.
const CANNOT_LEAD: &str = "must be positive";
/// The manifest of Debian's ZooKeeper lists only some of these.
const DEBIAN_NETTY: &str = "buffer codec common handler resolver transport transport-classes-epoll \
                            transport-native-epoll transport-native-unix-common";

/// A ZooKeeper server with the configuration of a case.
struct Trial<'a> {
    server: Server,
    case: &'a Case,
    files: &'a Path,
    tls_port: u16,
    flags: String,
    _directory: TemporaryDirectory,
}

impl<'a> Trial<'a> {
    fn new(subject: Subject, version: &str, case: &'a Case, files: &'a Path) -> Self {
        let directory = TemporaryDirectory::new();
        let mut server = Server::prepare(subject, &Options::default(), &directory.path);
        let tls_port = free_port();
        let peer_ports = format!("{}:{}", free_port(), free_port());
        let expand = |text: &str| {
            (text.replace("$CLIENT", &server.port.to_string()))
                .replace("$TLS", &tls_port.to_string())
                .replace("$PEER", &format!("127.0.0.1:{peer_ports}"))
                .replace("$PORTS", &peer_ports)
                .replace("$FILES", &files.display().to_string())
        };

        let mut lines: Vec<String> = Vec::new();
        let common = fs::read_to_string(server.configuration()).unwrap();
        let version = format!("initLimit=10\nsyncLimit=5\noxkeeper.compatibleWith={version}");
        let own = expand(&case.lines.join("\n"));
        for line in [common, version, own].iter().flat_map(|text| text.lines()) {
            let key = line.split('=').next();
            lines.retain(|earlier| earlier.split('=').next() != key);
            lines.extend(line.contains('=').then(|| line.to_owned()));
        }
        fs::write(server.configuration(), lines.join("\n")).unwrap();
        fs::write(directory.path.join("dynamic"), expand("server.1=$PEER")).unwrap();
        fs::create_dir_all(server.data_directory()).unwrap();
        fs::write(server.data_directory().join("myid"), "1").unwrap();

        let flags = expand(case.flags);
        let mut java_flags = flags.clone();
        if subject == Java38 {
            // Otherwise it has no logger.
            server.options.logs_info = true;
            let jars = DEBIAN_NETTY.split(' ').map(|it| format!(":/usr/share/java/netty-{it}.jar"));
            java_flags += &format!(" -Xbootclasspath/a{}", jars.collect::<String>());
        }
        server.options.environment.push(("JAVA_TOOL_OPTIONS".to_owned(), java_flags));

        // The check cannot know the JDK of a rollback, and Java 25 reads more key stores than 17.
        let java = jdk_17_program("java");
        let path = java.parent().unwrap().display().to_string();
        server.options.environment.push(("PATH".to_owned(), path));
        Self { server, case, files, tls_port, flags, _directory: directory }
    }

    /// Returns the warnings about a rollback. Oxkeeper itself must accept the configuration.
    fn warnings(&self) -> String {
        let mut command = Command::new(oxkeeper_binary());
        command.args(["preflight", "--offline", "zoo.cfg"]).env("SERVER_JVMFLAGS", &self.flags);
        let report = run(command, &self.server.directory, "");
        assert_eq!(report.code, Some(0), "{}: {report:#?}", self.case.name);
        report.output.lines().filter(|line| line.starts_with("warning  cannot roll back")).collect()
    }

    /// Returns what shows that ZooKeeper does not work, if anything.
    fn zookeeper_failure(&mut self) -> Option<String> {
        let address = self.server.address();
        // A standalone server opens its TLS port, or exits, after it has begun to serve.
        let zoo_cfg = fs::read_to_string(self.server.configuration()).unwrap();
        let opens_tls_port = zoo_cfg.contains("secureClientPort=")
            && self.server.subject != Old(OldRelease::V3_4_14);
        let has_tls_port =
            |port| !opens_tls_port || TcpStream::connect((address.ip(), port)).is_ok();

        self.server.spawn();
        let mut is_serving = false;
        let has_result = oxkeeper_testkit::Wait::DEFAULT.holds(|| {
            is_serving = serves(address) && has_tls_port(self.tls_port);
            is_serving
                || self.server.exit_status().is_some()
                || self.server.log().contains(CANNOT_LEAD)
        });
        assert!(has_result, "{}:\n{}", self.case.name, self.server.log_tail());
        if !is_serving {
            return Some(self.server.log_tail());
        }

        let probe = self.case.probe.replace("$FILES", &self.files.display().to_string());
        let probe = probe.replace("$CLIENT", &address.to_string());
        let probe = probe.replace("$TLS", &format!("127.0.0.1:{}", self.tls_port));
        let arguments: Vec<&str> = probe.split_whitespace().collect();
        let outcome = run_oxkeeper(&arguments, &self.server.directory);
        let works = outcome.code == Some(0) && outcome.output.contains(self.case.response);
        (!works).then(|| format!("{outcome:?}"))
    }
}

/// Runs the cases whose names begin with `filter`, and reports all that differ.
fn compare(_: &str, subject: Subject, version: &str, filter: &str) {
    let files = TemporaryDirectory::new();
    let mut script = Command::new("sh");
    script.args(["-ec", MAKE_FILES]).env("OXKEEPER", oxkeeper_binary());
    let made = run(script, &files.path, "");
    assert_eq!(made.code, Some(0), "{made:#?}");

    let mut compared = 0;
    let mut differences = Vec::new();
    for case in CASES.iter().filter(|case| case.name.starts_with(filter)) {
        let has_version = |list: &str| list.split(' ').any(|it| it == version);
        let should_work = has_version(case.works_on);
        if !should_work && !has_version(case.fails_on) {
            continue;
        }

        let mut trial = Trial::new(subject, version, case, &files.path);
        let warnings = trial.warnings();
        let failure = trial.zookeeper_failure();
        println!("{version}, {}: {failure:?}", case.name);
        let works = failure.is_none();
        let is_reported = !warnings.is_empty() && warnings.contains(case.warning);
        if works != should_work || !(if works { warnings.is_empty() } else { is_reported }) {
            differences.push(format!("{}: works: {works}; warnings: {warnings}", case.name));
        }
        compared += 1;
    }
    assert!(compared > 0 && differences.is_empty(), "{differences:#?}");
}

cases!(
    preflight_warns_exactly_of_what_zookeeper_rejects,
    compare,
    [
        client_port_on_v3_4_14(Old(OldRelease::V3_4_14), "3.4", "client port in a server line"),
        #[ignore = "part of the release check"]
        v3_4_14(Old(OldRelease::V3_4_14), "3.4", ""),
        #[ignore = "part of the release check"]
        v3_5_10(Old(OldRelease::V3_5_10), "3.5", ""),
        #[ignore = "part of the release check"]
        v3_6_4(Old(OldRelease::V3_6_4), "3.6", ""),
        #[ignore = "part of the release check"]
        v3_7_2(Old(OldRelease::V3_7_2), "3.7", ""),
        #[ignore = "part of the release check"]
        v3_8_0(Java38, "3.8", ""),
        #[ignore = "part of the release check"]
        v3_9_6(Java39, "3.9", ""),
        #[ignore = "part of the release check"]
        v3_10_0(Java310, "3.10", ""),
    ]
);
