//! Downloads ZooKeeper, and builds its command line with default or tuned settings.

use oxkeeper_testkit::launcher;
use std::path::Path;
use std::process::Command;
use std::{fs, io};

/// The optional libraries of ZooKeeper's server: group, artifact, version and classifier.
const LIBRARIES: [[&str; 4]; 7] = [
    ["io.dropwizard.metrics", "metrics-core", "4.1.12.1", ""],
    ["org.xerial.snappy", "snappy-java", "1.1.10.5", ""],
    ["org.slf4j", "slf4j-api", "2.0.13", ""],
    ["ch.qos.logback", "logback-classic", "1.5.37", ""],
    ["io.netty", "netty-handler", "4.1.137.Final", ""],
    ["io.netty", "netty-transport-native-epoll", "4.1.137.Final", "linux-x86_64"],
    ["io.netty", "netty-tcnative-boringssl-static", "2.0.81.Final", ""],
];

/// ZooKeeper logs at INFO, as Oxkeeper does. Debian's build uses log4j, and the others logback.
const LOG_CONFIGS: [(&str, &str); 2] = [
    (
        "logback.xml",
        r#"<configuration>
  <appender name="out" class="ch.qos.logback.core.ConsoleAppender">
    <encoder><pattern>%d %-5p [%t] %m%n</pattern></encoder>
  </appender>
  <root level="INFO"><appender-ref ref="out"/></root>
</configuration>"#,
    ),
    (
        "log4j.properties",
        "log4j.rootLogger=INFO,out\n\
         log4j.appender.out=org.apache.log4j.ConsoleAppender\n\
         log4j.appender.out.layout=org.apache.log4j.TTCCLayout\n",
    ),
];

/// The JVM flags of both tuned configurations. They save thread switches and garbage collection,
/// and change nothing about what is fsynced or when a write is acknowledged.
pub(crate) const TUNED_FLAGS: [&str; 5] = [
    "-XX:+UseParallelGC",
    "-Dzookeeper.commitProcessor.numWorkerThreads=0",
    "-Dzookeeper.commitProcessor.maxCommitBatchSize=100",
    "-Dzookeeper.maxResponseCacheSize=4000",
    "-Dzookeeper.forward_learner_requests_to_commit_processor_disabled=true",
];

/// A tuned configuration, named after its transport.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tuning {
    Nio,
    Netty,
}

impl Tuning {
    /// Returns the flag that this configuration adds to [`TUNED_FLAGS`].
    pub(crate) fn transport_flag(self) -> &'static str {
        match self {
            Self::Nio => "-Dzookeeper.nio.numWorkerThreads=0",
            Self::Netty => {
                "-Dzookeeper.serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory"
            }
        }
    }
}

/// A release of ZooKeeper, and its settings.
#[derive(Clone, Debug)]
pub struct Java {
    pub version: String,
    /// With a heap limit, an untuned server uses G1. Without one, the JVM chooses both.
    pub heap: Option<String>,
    pub tuning: Option<Tuning>,
    class_path: String,
}

impl Java {
    /// Uses Debian's package if it has this version, and Maven otherwise.
    pub(crate) fn fetch(version: &str, heap: Option<&str>, scratch: &Path) -> Result<Self, String> {
        let debian = Path::new("/usr/share/java");
        let class_path = if debian.join(format!("zookeeper-{version}.jar")).exists() {
            // The manifest omits a jar that TLS needs.
            format!("{0}/zookeeper.jar:{0}/netty-codec.jar", debian.display())
        } else {
            maven_class_path(version, scratch)?
        };

        let heap = heap.map(str::to_owned);
        Ok(Self { version: version.to_owned(), heap, tuning: None, class_path })
    }

    /// Returns the command that starts the server with its zoo.cfg.
    pub(crate) fn command(&self, server: &launcher::Server) -> io::Result<Command> {
        let directory = &server.directory;
        for (name, text) in LOG_CONFIGS {
            fs::write(directory.join(name), text)?;
        }

        let mut command = Command::new("java");
        command.args(self.heap.iter().map(|heap| format!("-Xmx{heap}")));
        match self.tuning {
            Some(tuning) => command.args(TUNED_FLAGS).arg(tuning.transport_flag()),
            None => command.args(self.heap.is_some().then_some("-XX:+UseG1GC")),
        };

        command.arg("-Dzookeeper.admin.enableServer=false");
        command.arg("-cp").arg(format!("{}:{}", directory.display(), self.class_path));
        command.arg("org.apache.zookeeper.server.quorum.QuorumPeerMain").arg(server.config_path());
        Ok(command)
    }
}

fn maven_class_path(version: &str, scratch: &Path) -> Result<String, String> {
    let mut dependencies = String::new();
    let zookeeper = ["org.apache.zookeeper", "zookeeper", version, ""];
    for [group, artifact, version, classifier] in [zookeeper].into_iter().chain(LIBRARIES) {
        dependencies += &format!(
            "<dependency><groupId>{group}</groupId><artifactId>{artifact}</artifactId>\
             <version>{version}</version><classifier>{classifier}</classifier></dependency>"
        );
    }

    let pom = scratch.join("pom.xml");
    let text = format!(
        "<project><modelVersion>4.0.0</modelVersion>\
         <groupId>bench</groupId><artifactId>bench</artifactId><version>1</version>\
         <dependencies>{dependencies}</dependencies></project>"
    );
    fs::write(&pom, text).map_err(|error| format!("{}: {error}", pom.display()))?;

    let list = scratch.join("class-path");
    let output = Command::new("mvn")
        .args(["-q", "-B", "dependency:build-classpath"])
        .arg(format!("-Dmdep.outputFile={}", list.display()))
        .arg("-f")
        .arg(&pom)
        .output()
        .map_err(|error| format!("mvn: {error}"))?;
    if !output.status.success() {
        let reason = String::from_utf8_lossy(&output.stdout);
        return Err(format!("mvn cannot download ZooKeeper {version}: {reason}"));
    }

    fs::read_to_string(&list)
        .map(|text| text.trim().to_owned())
        .map_err(|error| format!("{}: {error}", list.display()))
}
