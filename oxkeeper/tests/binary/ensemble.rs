//! Up to five servers as real processes, for the tests of membership changes.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use oxkeeper_driver::client::CreateMode;
use oxkeeper_driver::{Acl, ZooKeeper};
use oxkeeper_testkit::launcher::{self, MemberPorts, Process};
use oxkeeper_testkit::{TIMEOUT, Wait, wait_for};

pub(crate) struct Ensemble {
    pub directory: tempfile::TempDir,
    ports: Vec<MemberPorts>,
    running: BTreeMap<usize, Process>,
}

impl Ensemble {
    pub(crate) fn new() -> Self {
        let ports = MemberPorts::reserve(5).unwrap();
        Self { directory: tempfile::tempdir().unwrap(), ports, running: BTreeMap::new() }
    }

    /// Starts a server with `oxkeeper.autoReconfig`, whose zoo.cfg lists the first servers.
    pub(crate) fn start(&mut self, id: usize, listed: usize, option: &str) {
        let options = format!(
            "standaloneEnabled=false\noxkeeper.autoReconfig=true\n\
             oxkeeper.ensembleSizeFile=../size\n{option}"
        );
        self.configure(id, listed, &options);
        self.spawn(id);
    }

    pub(crate) fn configure(&self, id: usize, listed: usize, options: &str) {
        let text = format!(
            "dataDir=.\ntickTime=500\ninitLimit=40\nsyncLimit=20\nadmin.enableServer=false\n\
             4lw.commands.whitelist=*\n{options}\n{}",
            self.server_lines(listed)
        );
        launcher::write_myid(&self.home(id), id).unwrap();
        launcher::write_config(&self.home(id), launcher::parse_settings(&text)).unwrap();
    }

    /// Starts a server on its files as they are.
    pub(crate) fn spawn(&mut self, id: usize) {
        self.spawn_with(id, &[]);
    }

    /// Does the same as [`Self::spawn`], with flags such as `-Dname=value`.
    pub(crate) fn spawn_with(&mut self, id: usize, flags: &[&str]) {
        let home = self.home(id);
        let mut command = Command::new(crate::binary());
        command.args(flags).arg("./zoo.cfg").current_dir(&home);
        self.running.insert(id, Process::spawn(&mut command, &home.join("log")).unwrap());
    }

    /// Returns the directory with a server's zoo.cfg and data.
    pub(crate) fn home(&self, id: usize) -> PathBuf {
        self.directory.path().join(id.to_string())
    }

    /// Returns the `server.N` lines of the first servers.
    pub(crate) fn server_lines(&self, count: usize) -> String {
        let lines = (1..=count).zip(&self.ports);
        lines
            .map(|(id, ports)| format!("{};{}\n", ports.server_line(id), ports.client_address()))
            .collect()
    }

    pub(crate) fn pid(&self, id: usize) -> u32 {
        self.running[&id].id()
    }

    pub(crate) fn kill(&mut self, id: usize) {
        self.running.remove(&id);
    }

    /// Stops a server with SIGTERM, and waits until it has exited.
    pub(crate) fn terminate(&mut self, id: usize) {
        let mut process = self.running.remove(&id).expect("it runs");
        process.signal(launcher::Signal::TERM).unwrap();
        process.wait_for_exit(Wait::DEFAULT).unwrap();
    }

    pub(crate) fn kill_all(&mut self) {
        self.running.clear();
    }

    /// Returns the exit code and all output of a command in a server's directory.
    pub(crate) fn run(&self, id: usize, arguments: &str) -> (i32, String) {
        let mut command = Command::new(crate::binary());
        let output =
            command.args(arguments.split(' ')).current_dir(self.home(id)).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.code().unwrap(), text)
    }

    pub(crate) fn restore(&self, arguments: &str) {
        let mut command = Command::new(crate::binary());
        command.args(["restore", "--member", "--move-aside"]).args(arguments.split(' '));
        let output = command.current_dir(&self.directory).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    pub(crate) fn address(&self, id: usize) -> SocketAddr {
        self.ports[id - 1].client_address()
    }

    /// Waits until the response to a four-letter command contains a text. Returns what follows it.
    pub(crate) fn expect(&self, id: usize, command: &str, text: &str) -> String {
        wait_for(format!("{text:?} in {command} of server {id}"), || {
            let response = launcher::four_letter(self.address(id), command.as_bytes()).ok()?;
            Some(response.split_once(text)?.1.to_owned())
        })
    }

    pub(crate) fn connect(&self, id: usize) -> ZooKeeper {
        let client = ZooKeeper::connect(&self.address(id).to_string(), 10_000).unwrap();
        assert!(client.wait_connected(TIMEOUT).is_connected());
        client
    }

    /// Creates a znode through a server, and waits until it is in that server's log. The other
    /// two servers are a quorum, so the response can come first.
    pub(crate) fn create(&self, id: usize, path: &str) {
        self.connect(id).create(path, None, &Acl::open(), CreateMode::PERSISTENT, -1).unwrap();
        self.wait_until_logged(id, path);
    }

    pub(crate) fn wait_until_logged(&self, id: usize, path: &str) {
        wait_for(format!("{path} in the log of server {id}"), || {
            let files = fs::read_dir(self.home(id).join("version-2")).ok()?.flatten();
            let mut logs =
                files.filter(|it| it.file_name().as_encoded_bytes().starts_with(b"log."));
            logs.any(|log| mentions(&log.path(), path)).then_some(())
        });
    }
}

/// Searches only the start of a log, because the rest is preallocated space.
fn mentions(log: &Path, text: &str) -> bool {
    let mut start = Vec::new();
    let read = fs::File::open(log).and_then(|file| file.take(64 << 10).read_to_end(&mut start));
    read.is_ok() && start.windows(text.len()).any(|window| window == text.as_bytes())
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
