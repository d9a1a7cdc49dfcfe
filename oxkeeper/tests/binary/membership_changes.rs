//! Resizes and restores an ensemble of real processes with `oxkeeper.autoReconfig`. The simulator
//! covers the orders and faults; this covers the options, the threads and the health check.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::process::Command;

use oxkeeper_driver::client::CreateMode;
use oxkeeper_driver::{Acl, ZooKeeper};
use oxkeeper_testkit::launcher::{self, MemberPorts, Process};
use oxkeeper_testkit::ports::free_port;
use oxkeeper_testkit::{TIMEOUT, wait_for};

struct Ensemble {
    directory: tempfile::TempDir,
    ports: Vec<MemberPorts>,
    running: BTreeMap<usize, Process>,
}

impl Ensemble {
    fn new() -> Self {
        let ports = MemberPorts::reserve(3).unwrap();
        Self { directory: tempfile::tempdir().unwrap(), ports, running: BTreeMap::new() }
    }

    fn start(&mut self, id: usize, listed: usize, option: &str) {
        let home = self.directory.path().join(id.to_string());
        launcher::write_myid(&home, id).unwrap();
        let mut text = format!(
            "dataDir=.\ntickTime=500\ninitLimit=40\nsyncLimit=20\nadmin.enableServer=false\n\
             standaloneEnabled=false\n4lw.commands.whitelist=*\noxkeeper.autoReconfig=true\n\
             oxkeeper.ensembleSizeFile=../size\n{option}\n"
        );
        for (id, ports) in (1..=listed).zip(&self.ports) {
            text += &format!("{};{}\n", ports.server_line(id), ports.client_address());
        }
        launcher::write_config(&home, launcher::parse_settings(&text)).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_oxkeeper"));
        command.arg("./zoo.cfg").current_dir(&home);
        self.running.insert(id, Process::spawn(&mut command, &home.join("log")).unwrap());
    }

    fn kill_all(&mut self) {
        self.running.clear();
    }

    fn restore(&self, arguments: &str) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_oxkeeper"));
        command.args(["restore", "--member", "--move-aside"]).args(arguments.split(' '));
        let output = command.current_dir(&self.directory).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    fn address(&self, id: usize) -> SocketAddr {
        self.ports[id - 1].client_address()
    }

    /// Waits until the response to a four-letter command contains a text. Returns what follows it.
    fn expect(&self, id: usize, command: &str, text: &str) -> String {
        wait_for(format!("{text:?} in {command} of server {id}"), || {
            let response = launcher::four_letter(self.address(id), command.as_bytes()).ok()?;
            Some(response.split_once(text)?.1.to_owned())
        })
    }

    fn connect(&self, id: usize) -> ZooKeeper {
        let client = ZooKeeper::connect(&self.address(id).to_string(), 10_000).unwrap();
        assert!(client.wait_connected(TIMEOUT).is_connected());
        client
    }

    fn create(&self, id: usize, path: &str) {
        self.connect(id).create(path, None, &Acl::open(), CreateMode::PERSISTENT, -1).unwrap();
    }
}

impl Drop for Ensemble {
    fn drop(&mut self) {
        self.kill_all();
        for id in (1..=3).filter(|_| std::thread::panicking()) {
            let log = fs::read_to_string(self.directory.path().join(format!("{id}/log")));
            eprintln!("server {id}:\n{}", log.unwrap_or_default());
        }
    }
}

#[test]
fn ensemble_grows_to_three_and_shrinks_when_the_size_file_changes() {
    let mut ensemble = Ensemble::new();
    ensemble.start(1, 1, "");
    ensemble.create(1, "/first");
    ensemble.kill_all();
    for id in [2, 3] {
        ensemble.start(id, 3, "oxkeeper.bootstrapTimeoutMs=0");
    }
    // A wait becomes critical only after the two have had ample time to elect a leader.
    ensemble.expect(3, "hlth", "critical");
    ensemble.expect(3, "hlth", "only together with server 1");
    ensemble.start(1, 3, "");
    ensemble.expect(3, "mntr", "zk_quorum_size\t3");
    ensemble.create(3, "/first/second");

    fs::write(ensemble.directory.path().join("size"), "1\n").unwrap();
    ensemble.expect(1, "mntr", "zk_quorum_size\t1");
    ensemble.create(1, "/first/second/third");
    ensemble.kill_all();
    ensemble.start(1, 1, "");
    ensemble.create(1, "/first/second/third/fourth");
}

#[test]
fn empty_servers_wait_for_the_one_with_the_data() {
    let mut ensemble = Ensemble::new();
    // A first installation comes up without server 2.
    for id in [1, 3] {
        ensemble.start(id, 3, "oxkeeper.bootstrapTimeoutMs=300");
    }
    ensemble.create(3, "/first");
    ensemble.kill_all();

    fs::remove_dir_all(ensemble.directory.path().join("1")).unwrap();
    ensemble.start(1, 3, "oxkeeper.bootstrapTimeoutMs=-1");
    ensemble.start(2, 3, "");
    assert!(ensemble.expect(1, "hlth", "waits for server 3").contains("without a time limit"));
    assert!(ensemble.expect(2, "hlth", "waits for server 3").contains("until 300 s"));
    ensemble.start(3, 3, "");
    ensemble.create(1, "/first/second");
}

#[test]
fn restored_members_do_not_overwrite_an_unrestored_member() {
    let mut ensemble = Ensemble::new();
    for id in [1, 2, 3] {
        ensemble.start(id, 3, "");
    }
    ensemble.create(3, "/kept");
    ensemble.kill_all();
    for id in [1, 2] {
        ensemble.restore(&format!("--from 3 --to {id} --to-zxid 0 --bump-epoch 1000"));
    }
    for id in [3, 1] {
        ensemble.start(id, 3, "");
    }
    ensemble.expect(1, "hlth", "but server 3 was not");
    ensemble.kill_all();

    for id in [1, 2] {
        ensemble.start(id, 3, "");
    }
    ensemble.create(1, "/restored");
    ensemble.kill_all();
    for id in [1, 2, 3] {
        ensemble.start(id, 3, "");
    }
    ensemble.expect(3, "hlth", "Its data is unchanged");
    ensemble.create(2, "/restored/child");
}

#[test]
fn autocreate_and_discard_membership_unblock_startup() {
    let mut ensemble = Ensemble::new();
    for id in [2, 3] {
        ensemble.start(id, 3, "db.autocreate=true");
    }
    ensemble.create(2, "/first");
    ensemble.start(1, 3, "");
    ensemble.create(1, "/first/second");
    ensemble.kill_all();

    ensemble.start(1, 1, "");
    let rest = ensemble.expect(1, "hlth", "oxkeeper.discardMembership=");
    let version: String = rest.chars().take_while(char::is_ascii_hexdigit).collect();
    ensemble.kill_all();
    ensemble.start(1, 1, &format!("oxkeeper.discardMembership={version}"));
    ensemble.create(1, "/first/third");
}

#[test]
fn a_new_ensemble_can_be_backed_up_before_its_first_write() {
    let (mut ensemble, port) = (Ensemble::new(), free_port().unwrap());
    let admin = "admin.enableServer=true\nadmin.serverAddress=127.0.0.1\nadmin.serverPort";
    ensemble.start(1, 1, &format!("{admin}={port}"));
    ensemble.expect(1, "srvr", "Mode: leader");
    let mut backup = Command::new(env!("CARGO_BIN_EXE_oxkeeper"));
    backup.args(["backup", "--server", &format!("127.0.0.1:{port}"), "--to", "saved"]);
    let output = backup.current_dir(&ensemble.directory).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}
