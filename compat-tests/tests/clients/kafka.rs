//! Runs Kafka's brokers, which store their cluster in ZooKeeper, while the members of the ensemble
//! are replaced by ours and its leader and a broker are killed. No message is lost, and no broker
//! loses its session. `cargo xtask test clients::kafka` downloads Kafka and runs this.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};

use oxkeeper_compat_tests::servers::ensemble::{
    Ensemble, POLL, Plan, read_tree, server_under_test,
};
use oxkeeper_compat_tests::servers::subject::{Subject, TemporaryDirectory, free_port};
use oxkeeper_compat_tests::servers::tools::run;
use oxkeeper_compat_tests::support::jdk::jdk_command;
use oxkeeper_compat_tests::support::paths::target_directory;
use oxkeeper_testkit::ChildGuard;

/// Short, so that a dead broker is detected soon.
const SESSION_TIMEOUT_MS: u32 = 6_000;
const LOGGING: &str = "log4j.rootLogger=INFO,err\nlog4j.appender.err=org.apache.log4j.\
                       ConsoleAppender\nlog4j.appender.err.target=System.err\nlog4j.appender.err.\
                       layout=org.apache.log4j.PatternLayout\nlog4j.appender.err.layout.\
                       ConversionPattern=%d %p %c{1}: %m%n\n";

struct Broker {
    id: usize,
    port: u16,
    _child: ChildGuard,
}

/// Two brokers and the number of written messages.
struct Kafka {
    directory: TemporaryDirectory,
    zookeeper: String,
    brokers: Vec<Broker>,
    written: u32,
}

fn java(directory: &Path, heap: &str, class: &str) -> Command {
    let jars = target_directory().join("clients/kafka");
    assert!(
        jars.join("made-from").exists(),
        "{} is missing: run `cargo xtask test clients::kafka`",
        jars.display()
    );
    let mut command = jdk_command("java");
    command.args([heap, "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"]);
    command.arg(format!(
        "-Dlog4j.configuration=file:{}",
        directory.join("log4j.properties").display()
    ));
    command.arg("-cp").arg(format!("{}/*", jars.display())).arg(class);
    command
}

impl Kafka {
    fn start(addresses: &[SocketAddr]) -> Kafka {
        let directory = TemporaryDirectory::new();
        fs::write(directory.path.join("log4j.properties"), LOGGING).expect("writable");
        let hosts: Vec<String> = addresses.iter().map(SocketAddr::to_string).collect();
        let mut kafka = Kafka {
            directory,
            zookeeper: format!("{}/kafka", hosts.join(",")),
            brokers: Vec::new(),
            written: 0,
        };
        for id in 1..=2 {
            kafka.spawn(id, free_port());
        }
        kafka
    }

    fn spawn(&mut self, id: usize, port: u16) {
        let directory = &self.directory.path;
        let properties = directory.join(format!("broker{id}.properties"));
        let lines = [
            format!(
                "broker.id={id}\nlisteners=PLAINTEXT://127.0.0.1:{port}\nzookeeper.connect={}",
                self.zookeeper
            ),
            format!(
                "log.dirs={}\nzookeeper.session.timeout.ms={SESSION_TIMEOUT_MS}",
                directory.join(format!("data{id}")).display()
            ),
            "offsets.topic.replication.factor=2\noffsets.topic.num.partitions=2\ndefault.\
             replication.factor=2\n"
                .to_owned(),
        ];
        fs::write(&properties, lines.join("\n")).expect("writable");
        let log = File::options()
            .create(true)
            .append(true)
            .open(directory.join(format!("broker{id}.log")))
            .expect("writable");
        let mut command = java(directory, "-Xmx384m", "kafka.Kafka");
        command
            .arg(properties)
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a descriptor"))
            .stderr(log);
        self.brokers.push(Broker { id, port, _child: ChildGuard::spawn(&mut command) });
    }

    fn tool(&self, class: &str, arguments: &[&str], input: &str) -> String {
        let servers: Vec<String> =
            self.brokers.iter().map(|broker| format!("127.0.0.1:{}", broker.port)).collect();
        let mut command = java(&self.directory.path, "-Xmx192m", class);
        command.args(["--bootstrap-server", &servers.join(",")]).args(arguments);
        let outcome = run(command, &self.directory.path, input);
        assert!(
            outcome.code == Some(0) && !outcome.errors.contains(" ERROR "),
            "{class} {arguments:?}: {outcome:?}"
        );
        outcome.output
    }
}

/// Topics and messages.
impl Kafka {
    /// Creates a topic with a replica on each running broker.
    fn create_topic(&self, name: &str) {
        let replicas = self.brokers.len().to_string();
        let arguments =
            ["--create", "--topic", name, "--partitions", "4", "--replication-factor", &replicas];
        let output = self.tool("org.apache.kafka.tools.TopicCommand", &arguments, "");
        assert!(output.contains(&format!("Created topic {name}.")), "{output}");
    }

    /// Appends the next numbers to the topic `numbers`, acknowledged by all replicas.
    fn write(&mut self, count: u32) {
        let lines: String =
            (self.written..self.written + count).map(|number| format!("{number}\n")).collect();
        self.tool(
            "kafka.tools.ConsoleProducer",
            &["--topic", "numbers", "--producer-property", "acks=all"],
            &lines,
        );
        self.written += count;
    }

    /// Returns all messages of the topic `numbers`, sorted.
    fn read(&self) -> Vec<u32> {
        let count = self.written.to_string();
        let arguments = [
            "--topic",
            "numbers",
            "--from-beginning",
            "--timeout-ms",
            "30000",
            "--max-messages",
            &count,
        ];
        let output = self.tool("org.apache.kafka.tools.consumer.ConsoleConsumer", &arguments, "");
        let mut numbers: Vec<u32> = output
            .lines()
            .map(|line| line.parse().unwrap_or_else(|_| panic!("{line:?}")))
            .collect();
        numbers.sort_unstable();
        numbers
    }
}

/// Returns the znode that registers a broker, with its Stat and owner.
fn registration(address: SocketAddr, id: usize) -> Option<Vec<u8>> {
    read_tree(address).remove(&format!("/kafka/brokers/ids/{id}"))
}

#[test]
#[ignore = "needs Kafka: cargo xtask test clients::kafka"]
fn brokers_survive_the_replacement_of_their_ensemble() {
    let mut ensemble = Ensemble::new("under Kafka", &Plan::new(&[Subject::Java38; 3], &[]));
    ensemble.start_all();
    let mut kafka = Kafka::start(&ensemble.addresses());
    POLL.until("the registration of both brokers", || {
        (1..=2).all(|id| registration(ensemble.address(0), id).is_some())
    });
    let brokers = [1, 2].map(|id| registration(ensemble.address(0), id));
    kafka.create_topic("numbers");
    kafka.write(1000);

    let leader = ensemble.wait_for_leader();
    let order: Vec<usize> = ensemble
        .all_members()
        .into_iter()
        .filter(|index| *index != leader)
        .chain([leader])
        .collect();
    for index in order {
        ensemble.terminate(index);
        kafka.write(1000);
        ensemble.replace_binary(index, server_under_test());
        ensemble.start(index);
        ensemble.wait_for_leader();
        kafka.create_topic(&format!("with-server-{}-of-ours", index + 1));
        println!("  server {} is ours, {} messages", index + 1, kafka.written);
    }
    let leader = ensemble.wait_for_leader();
    ensemble.kill(leader);
    kafka.create_topic("without-its-leader");
    kafka.write(1000);
    ensemble.start(leader);
    assert_eq!(
        [1, 2].map(|id| registration(ensemble.address(0), id)),
        brokers,
        "the brokers' first sessions are open"
    );

    // Kills the controller: the other broker leads all partitions when its session has expired.
    let tree = read_tree(ensemble.address(0));
    let controller = String::from_utf8_lossy(&tree["/kafka/controller"]).into_owned();
    let id = if controller.contains("\"brokerid\":1") { 1 } else { 2 };
    let controller_index =
        kafka.brokers.iter().position(|broker| broker.id == id).expect("it runs");
    let port = kafka.brokers.remove(controller_index).port;
    POLL.until("the end of the controller's session", || {
        registration(ensemble.address(1), id).is_none()
    });
    kafka.write(1000);
    kafka.create_topic("with-one-broker");
    kafka.spawn(id, port);
    POLL.until("the new registration of the broker", || {
        registration(ensemble.address(2), id).is_some()
    });
    kafka.create_topic("with-both-brokers");
    kafka.write(1000);
    assert_eq!(kafka.read(), (0..kafka.written).collect::<Vec<_>>(), "each message once");
    ensemble.assert_same_tree_on_all();
}
