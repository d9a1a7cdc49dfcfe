//! Compares the original zkServer.sh, running Java 3.9.6, with ours: output and exit codes, with
//! masked process ids, paths and times. The original's zkEnv.sh is replaced by one with the
//! reference server's jars. The originals come from Debian's 3.8 and, if
//! `cargo xtask prerequisites` could download it, 3.9. Also tests what only our scripts have: a
//! reload, and the service's files of variables.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::servers::ensemble::POLL;
use oxkeeper_compat_tests::servers::subject::{
    Subject, TemporaryDirectory, class_path, four_letter, free_port, oxkeeper_binary, serves,
};
use oxkeeper_compat_tests::servers::tools::{Outcome, first_difference, run, run_oxkeeper};
use oxkeeper_compat_tests::support::paths::{target_directory, workspace};
use oxkeeper_testkit::{ChildGuard, Wait, is_soak, wait_until};

/// Returns the directories of the original scripts, the newest last.
fn apache_scripts() -> Vec<PathBuf> {
    let later = target_directory().join("compat-scripts/3.9");
    assert!(
        later.join("zkServer.sh").exists(),
        "{} is missing: run `cargo xtask prerequisites`",
        later.display()
    );
    vec![PathBuf::from("/usr/share/zookeeper/bin"), later]
}

fn newest_apache_scripts() -> PathBuf {
    apache_scripts().pop().expect("there is one")
}

/// Returns the scripts to compare with: the newest, or all in the soak.
fn references() -> Vec<PathBuf> {
    if is_soak() { apache_scripts() } else { vec![newest_apache_scripts()] }
}

/// An installation in its own directory: `bin`, `conf`, `data`, `logs`.
struct Installation {
    subject: Subject,
    home: PathBuf,
    port: u16,
}

impl Installation {
    fn new(subject: Subject, home: PathBuf) -> Installation {
        Installation::with(subject, &newest_apache_scripts(), home)
    }

    /// As [`Installation::new`], with the scripts of this directory unless they are ours.
    fn with(subject: Subject, apache_scripts: &Path, home: PathBuf) -> Installation {
        for name in ["bin", "conf", "data"] {
            fs::create_dir_all(home.join(name)).expect("writable");
        }
        let installation = Installation { subject, home, port: free_port() };
        if subject == Subject::Oxkeeper {
            for entry in
                fs::read_dir(workspace().join("packaging/bin")).expect("our scripts").flatten()
            {
                fs::copy(entry.path(), installation.home.join("bin").join(entry.file_name()))
                    .expect("copy");
            }
        } else {
            for name in ["zkServer.sh", "zkCleanup.sh"] {
                fs::copy(apache_scripts.join(name), installation.home.join("bin").join(name))
                    .expect("the original's scripts");
            }
            let environment = format!(
                "ZOOCFGDIR=\"${{ZOOCFGDIR:-$ZOOBINDIR/../conf}}\"\nif [ \"$1\" = --config ] && [ \
                 $# -gt 1 ]; then ZOOCFGDIR=$2; shift 2; \
                 fi\nZOOCFG=\"$ZOOCFGDIR/${{ZOOCFG:-zoo.cfg}}\"\nZOO_LOG_DIR=\"${{ZOO_LOG_DIR:\
                 -$ZOOBINDIR/../logs}}\"\nJAVA=java\nCLASSPATH='{}'\ncygwin=false\nexport \
                 CLIENT_JVMFLAGS=\"-XX:TieredStopAtLevel=1 -XX:+UseSerialGC\" \
                 SERVER_JVMFLAGS=\"-XX:TieredStopAtLevel=1 -XX:+UseSerialGC \
                 $SERVER_JVMFLAGS\"\n",
                class_path(subject)
            );
            fs::write(installation.home.join("bin/zkEnv.sh"), environment).expect("writable");
        }
        installation.configure("zoo.cfg", "");
        installation
    }

    fn configure(&self, name: &str, more: &str) {
        let text = format!(
            "tickTime=500\ndataDir={}\nclientPort={}\nclientPortAddress=127.0.0.1\nadmin.\
             enableServer=false\nforceSync=no\n{more}",
            self.home.join("data").display(),
            self.port
        );
        fs::write(self.home.join("conf").join(name), text).expect("writable");
    }

    fn script(&self, name: &str, arguments: &[&str], variables: &[(&str, &str)]) -> Outcome {
        let mut command = Command::new("bash");
        command.arg(self.home.join("bin").join(name)).args(arguments);
        command
            .env_remove("ZOOCFGDIR")
            .env_remove("ZOO_LOG_DIR")
            .env_remove("JVMFLAGS")
            .env_remove("SERVER_JVMFLAGS");
        command
            .env("OXKEEPER", oxkeeper_binary())
            .env("USER", "tester")
            .env("HOSTNAME", "host")
            .envs(variables.iter().copied());
        run(command, &self.home, "")
    }

    /// Masks values that differ between installations.
    fn masked(&self, text: &str) -> String {
        let text = text
            .replace(&self.home.display().to_string(), "HOME")
            .replace(&self.port.to_string(), "PORT");
        match self.process_id() {
            Some(id) => text.replace(&id.to_string(), "PID"),
            None => text,
        }
    }

    fn process_id_file(&self) -> PathBuf {
        self.home.join("data/zookeeper_server.pid")
    }

    fn process_id(&self) -> Option<u32> {
        fs::read_to_string(self.process_id_file()).ok()?.parse().ok()
    }

    fn wait_until_serving(&self) {
        let has_started = Wait::DEFAULT.holds(|| serves((Ipv4Addr::LOCALHOST, self.port).into()));
        assert!(has_started, "{} does not serve: {}", self.subject, self.output_file());
    }

    fn wait_until_gone(&self, id: u32) {
        let binary = PathBuf::from(format!("/proc/{id}/exe"));
        wait_until(format!("the end of process {id}"), || !binary.exists());
    }

    fn output_file(&self) -> String {
        fs::read_to_string(self.home.join("logs/zookeeper-tester-server-host.out"))
            .unwrap_or_default()
    }
}

impl Drop for Installation {
    fn drop(&mut self) {
        if let Some(id) = self.process_id() {
            let _ = Command::new("kill").args(["-9", &id.to_string()]).output();
        }
    }
}

fn installations(directory: &Path, apache_scripts: &Path) -> [Installation; 2] {
    [(Subject::Java39, "java"), (Subject::Oxkeeper, "ours")]
        .map(|(subject, name)| Installation::with(subject, apache_scripts, directory.join(name)))
}

struct Report(String);

impl Report {
    /// Runs a script in both installations and compares exit code, standard output and standard
    /// error.
    fn compare(
        &mut self,
        installations: &[Installation; 2],
        name: &str,
        arguments: &[&str],
        variables: &[(&str, &str)],
    ) -> [Outcome; 2] {
        let outcomes = [0, 1].map(|side| installations[side].script(name, arguments, variables));
        let what = format!("== {name} {arguments:?} {variables:?}");
        if outcomes[0].code != outcomes[1].code {
            self.0 += &format!(
                "{what}: exit code {:?}, ours {:?}\n{:?}\n",
                outcomes[0].code, outcomes[1].code, outcomes[1]
            );
        }
        for part in [
            |outcome: &Outcome| outcome.output.clone(),
            |outcome: &Outcome| without_shell_errors(&outcome.errors),
        ] {
            let [java_result, oxkeeper_result] =
                [0, 1].map(|side| installations[side].masked(&part(&outcomes[side])));
            if let Some(difference) = first_difference(&java_result, &oxkeeper_result) {
                self.0 += &format!("{what}: {difference}\n");
            }
        }
        outcomes
    }

    fn assert_no_difference(self) {
        assert!(self.0.is_empty(), "\n{}", self.0);
    }
}

/// Removes bash's own messages, and those about a missing zoo.cfg: the original has one for each
/// `grep` and `mkdir`, and ours has one of the binary.
fn without_shell_errors(text: &str) -> String {
    let is_of_missing_file = |line: &str| {
        let is_of_reader = line.starts_with("grep: ")
            || line.starts_with("mkdir: ")
            || line.contains(".cfg cannot be read: ");
        is_of_reader && line.contains("No such file or directory")
    };
    let lines = text.lines().filter(|line| !line.contains(": line ") && !is_of_missing_file(line));
    lines.map(|line| format!("{line}\n")).collect()
}

#[test]
fn start_status_and_stop_match_the_apache_script() {
    let directory = TemporaryDirectory::new();
    let installations = installations(&directory.path, &newest_apache_scripts());
    let mut report = Report(String::new());
    report.compare(&installations, "zkServer.sh", &["status"], &[]);
    report.compare(&installations, "zkServer.sh", &["stop"], &[]);
    let started = report.compare(&installations, "zkServer.sh", &["start"], &[]);
    assert!(started[0].output.contains("STARTED"), "{started:?}");
    installations.iter().for_each(Installation::wait_until_serving);
    let status = report.compare(&installations, "zkServer.sh", &["status"], &[]);
    assert!(status[1].output.contains("Mode: standalone"), "{status:?}");
    let again = report.compare(&installations, "zkServer.sh", &["start"], &[]);
    assert_eq!(again[1].code, Some(1));
    for installation in &installations {
        let text = fs::read_to_string(installation.process_id_file()).expect("written");
        assert!(text.bytes().all(|byte| byte.is_ascii_digit()), "no newline: {text:?}");
    }
    let before = [0, 1].map(|side| installations[side].process_id().expect("running"));
    report.compare(&installations, "zkServer.sh", &["restart"], &[]);
    installations
        .iter()
        .zip(before)
        .for_each(|(installation, id)| installation.wait_until_gone(id));
    installations.iter().for_each(Installation::wait_until_serving);
    let running = [0, 1].map(|side| installations[side].process_id().expect("running"));
    report.compare(&installations, "zkServer.sh", &["stop"], &[]);
    installations
        .iter()
        .zip(running)
        .for_each(|(installation, id)| installation.wait_until_gone(id));
    assert!(installations.iter().all(|installation| !installation.process_id_file().exists()));
    assert!(installations.iter().all(|installation| {
        installation.home.join("logs/zookeeper-tester-server-host.out").exists()
    }));
    assert!(
        installations[1].output_file().contains("binding to port"),
        "the log is written to the usual file"
    );
    report.assert_no_difference();
}

/// Starts a server that answers every connection with one text.
fn start_mock_server(port: u16, text: &'static str) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).expect("free");
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let mut stream = stream;
            let mut command = [0; 4];
            let _ = stream.read_exact(&mut command);
            let _ = stream.write_all(text.as_bytes());
        }
    });
}

#[test]
fn status_reports_roles_like_the_apache_script() {
    for scripts in apache_scripts() {
        compare_roles(&scripts);
    }
}

fn compare_roles(apache_scripts: &Path) {
    let directory = TemporaryDirectory::new();
    let mut installations = installations(&directory.path, apache_scripts);
    let mut report = Report(String::new());
    for (text, code) in [
        ("Zookeeper version: 3.9.6\nMode: leader\nNode count: 5\n", 0),
        ("Mode: follower\n", 0),
        ("Mode: observer\n", 0),
        ("Mode: read-only\n", 0),
        ("This ZooKeeper instance is not currently serving requests\n", 1),
        ("srvr is not executed because it is not in the whitelist.\n", 1),
        ("", 1),
    ] {
        for installation in &mut installations {
            installation.port = free_port();
            installation.configure("zoo.cfg", "");
            start_mock_server(installation.port, text);
        }
        let status = report.compare(&installations, "zkServer.sh", &["status"], &[]);
        assert_eq!(status[1].code, Some(code), "{text:?}: {status:?}");
    }
    report.assert_no_difference();
}

#[test]
fn arguments_and_variables_work_as_in_the_apache_script() {
    for scripts in references() {
        compare_arguments(&scripts);
    }
}

fn compare_arguments(apache_scripts: &Path) {
    let directory = TemporaryDirectory::new();
    let installations = installations(&directory.path, apache_scripts);
    let mut report = Report(String::new());
    for installation in &installations {
        installation.configure("other.cfg", "");
        fs::create_dir(installation.home.join("elsewhere")).expect("writable");
        fs::copy(
            installation.home.join("conf/zoo.cfg"),
            installation.home.join("elsewhere/zoo.cfg"),
        )
        .expect("copy");
        let member = |name: &str, text: &str| {
            let text = format!("dataDir={}\n{text}", installation.home.join("member").display());
            fs::write(installation.home.join("conf").join(name), text).expect("writable");
        };
        fs::create_dir_all(installation.home.join("member")).expect("writable");
        fs::write(installation.home.join("member/myid"), "2").expect("writable");
        let port = installation.port;
        member(
            "static.cfg",
            &format!("server.1=h:1:2;9\nserver.2=127.0.0.1:1:2;127.0.0.1:{port}\n"),
        );
        member("bare.cfg", &format!("server.2=127.0.0.1:1:2;{port}\n"));
        member("six.cfg", &format!("server.2=127.0.0.1:1:2;[::1]:{port}\n"));
        let dynamic = installation.home.join("conf/dynamic");
        fs::write(&dynamic, format!("server.2=127.0.0.1:1:2:participant;127.0.0.1:{port}\n"))
            .expect("writable");
        member("dynamic.cfg", &format!("dynamicConfigFile={}\n", dynamic.display()));
        member("nothing.cfg", "server.2=127.0.0.1:1:2\n");
        member("blank.cfg", &format!("clientPort = {port}\nserver.2=127.0.0.1:1:2;{port}\n"));
    }
    type Arguments = &'static [&'static str];
    type Variables = &'static [(&'static str, &'static str)];
    let cases: &[(Arguments, Variables)] = &[
        (&[], &[]),
        (&["nonsense"], &[]),
        (&["--config", "elsewhere"], &[]),
        (&["--config", "elsewhere", "status"], &[]),
        (&["--config", "nowhere", "status"], &[]),
        (&["status", "other.cfg"], &[]),
        (&["status", "./elsewhere/zoo.cfg"], &[]),
        (&["status", "missing.cfg"], &[]),
        (&["status", "static.cfg"], &[]),
        (&["status", "bare.cfg"], &[]),
        (&["status", "six.cfg"], &[]),
        (&["status", "dynamic.cfg"], &[]),
        (&["status", "nothing.cfg"], &[]),
        (&["status", "blank.cfg"], &[]),
        (&["status"], &[("ZOOCFG", "other.cfg")]),
        (&["status"], &[("JMXDISABLE", "true")]),
        (&["status"], &[("JMXDISABLE", "false")]),
        (&["stop"], &[("ZOOPIDFILE", "run/deep/pid")]),
        (&["start"], &[("ZOO_DATADIR_AUTOCREATE_DISABLE", "1")]),
        (&["start-foreground"], &[("ZOO_DATADIR_AUTOCREATE_DISABLE", "1")]),
    ];
    for (arguments, variables) in cases {
        report.compare(&installations, "zkServer.sh", arguments, variables);
    }
    let missing = installations[1].script("zkServer.sh", &["status", "missing.cfg"], &[]);
    assert_eq!(missing.errors.matches("missing.cfg cannot be read").count(), 1, "{missing:?}");
    // The original announces JMX; our script adds a line that there is none.
    let port = [("JMXPORT", "9999"), ("JMXHOSTNAME", "h")];
    let [java_result, oxkeeper_result] =
        [0, 1].map(|side| installations[side].script("zkServer.sh", &["stop"], &port));
    let missing: Vec<&str> = java_result
        .errors
        .lines()
        .filter(|line| line.starts_with("ZooKeeper") && !oxkeeper_result.errors.contains(line))
        .collect();
    assert!(missing.is_empty(), "{missing:?}");
    for (installation, number) in installations.iter().zip(["3.9.6", "3.9.7"]) {
        let version = installation.script("zkServer.sh", &["version"], &[]);
        let expected = format!("Apache ZooKeeper, version {number} 20");
        assert!(version.output.contains(&expected), "{version:?}");
    }
    // The command is ours: it accepts -D options and contains the configuration and the log.
    let output = installations[1].script(
        "zkServer.sh",
        &["print-cmd"],
        &[
            ("SERVER_JVMFLAGS", "-Da=b"),
            ("JVMFLAGS", "-Dc=d"),
            ("ZOO_LOG4J_PROP", "INFO,ROLLINGFILE"),
        ],
    );
    for expected in [
        "-Da=b",
        "-Dc=d",
        "QuorumPeerMain",
        "conf/zoo.cfg\"",
        "-Dzookeeper.log.dir=",
        "-Dzookeeper.root.logger=INFO,ROLLINGFILE ",
        "zookeeper-tester-server-host.out\" 2>&1 < /dev/null",
    ] {
        assert!(output.output.contains(expected), "{expected}: {output:?}");
    }
    report.assert_no_difference();
}

#[test]
fn start_passes_properties_and_ignores_jvm_flags() {
    let directory = TemporaryDirectory::new();
    let installation = Installation::new(Subject::Oxkeeper, directory.path.join("ours"));
    let variables = [
        ("SERVER_JVMFLAGS", "-Xmx1g -XX:+UseG1GC -Dzookeeper.maxCnxns=7"),
        ("JVMFLAGS", "-Dzookeeper.4lw.commands.whitelist=*"),
    ];
    let started = installation.script("zkServer.sh", &["start"], &variables);
    assert!(started.output.contains("STARTED"), "{started:?}");
    installation.wait_until_serving();
    let response =
        four_letter((Ipv4Addr::LOCALHOST, installation.port).into(), b"ruok").expect("an answer");
    assert_eq!(response, "imok");
    let output = installation.output_file();
    assert!(output.contains("Ignoring JVM flag -Xmx1g"), "{output}");
    assert_eq!(output.matches("-Xmx1g").count(), 1, "once: {output}");
    // The server replaces the shell's process, so the file contains the server's id.
    let id = installation.process_id().expect("written");
    let binary = fs::read_link(format!("/proc/{id}/exe")).expect("running");
    assert_eq!(binary, fs::canonicalize(oxkeeper_binary()).expect("there"));
}

#[test]
fn preflight_start_and_tools_take_the_same_jvm_flags() {
    let directory = TemporaryDirectory::new();
    let installation = Installation::new(Subject::Oxkeeper, directory.path.join("ours"));
    let flags = [("JVMFLAGS", "-verbose:gc --add-opens java.base/java.lang=ALL-UNNAMED @flags")];
    let script = |name: &str, arguments: &[&str]| installation.script(name, arguments, &flags);
    let write = |text: &str| fs::write(installation.home.join("flags"), text).expect("writable");
    let assert_refused = |code: i32, reason: &str| {
        let check = script("zkServer.sh", &["preflight"]);
        assert!(check.code == Some(code) && check.output.contains(reason), "{check:?}");
        let start = script("zkServer.sh", &["start-foreground"]);
        assert!(start.code == Some(code) && start.errors.contains(reason), "{start:?}");
    };
    assert_refused(1, "argument file flags");
    write("-Djute.maxbuffer=10M");
    assert_refused(2, "jute.maxbuffer=10M");

    write("# Monitoring\n-Dzookeeper.4lw.commands.whitelist=\"srvr, ruok\"\n");
    assert_eq!(script("zkServer.sh", &["preflight"]).code, Some(0));
    assert!(script("zkServer.sh", &["start"]).output.contains("STARTED"));
    installation.wait_until_serving();
    let response = four_letter((Ipv4Addr::LOCALHOST, installation.port).into(), b"ruok");
    assert_eq!(response.expect("an answer"), "imok");
    assert!(script("zkServer.sh", &["status"]).output.contains("Mode: standalone"));
    assert_eq!(script("zkCleanup.sh", &["-n", "3"]).code, Some(0));
    write("-Dzookeeper.client.secure=true -Dzookeeper.ssl.trustStore.location=missing.pem");
    let client =
        script("zkCli.sh", &["-server", &format!("127.0.0.1:{}", installation.port), "ls", "/"]);
    assert!(client.code != Some(0) && client.errors.contains("missing.pem"), "{client:?}");
}

#[test]
fn a_rolling_log_leaves_the_out_file_empty() {
    let directory = TemporaryDirectory::new();
    let installation = Installation::new(Subject::Oxkeeper, directory.path.join("ours"));
    let rolling = "<appender-ref ref=\"ROLLINGFILE\" />";
    for (name, content, is_rolling) in [
        ("logback.xml", format!("<!-- a --><root>\n<!-- b -->{rolling}\n</root><!-- c -->"), true),
        ("logback.xml", format!("<root><!--\n{rolling}\n--></root>"), false),
        ("log4j.properties", "log4j.rootLogger=INFO, ROLLINGFILE\n".to_owned(), true),
        ("log4j.properties", "#log4j.rootLogger=INFO, ROLLINGFILE\n".to_owned(), false),
    ] {
        let file = installation.home.join("conf").join(name);
        fs::write(&file, &content).expect("writable");
        let command = installation.script("zkServer.sh", &["print-cmd"], &[]).output;
        assert_eq!(command.contains("ROLLINGFILE"), is_rolling, "{content}: {command}");
        fs::remove_file(file).expect("written");
    }
    installation.script("zkServer.sh", &["start"], &[("ZOO_LOG4J_PROP", "INFO,ROLLINGFILE")]);
    installation.wait_until_serving();
    let log = fs::read_to_string(installation.home.join("logs/zookeeper-tester-server-host.log"));
    assert!(log.expect("written").contains("binding to port"));
    assert_eq!(installation.output_file(), "");
}

/// Two servers on one machine, as in tutorials: ids 0 and 1, a configuration each, and comments
/// behind values.
#[test]
fn two_servers_on_one_machine_elect_and_report_their_roles() {
    let directory = TemporaryDirectory::new();
    let installation = Installation::new(Subject::Oxkeeper, directory.path.join("ours"));
    let clients = [free_port(), free_port()];
    let members: String = (0..2)
        .map(|id| format!("server.{id}=127.0.0.1:{}:{}\n", free_port(), free_port()))
        .collect();
    for (id, port) in clients.iter().enumerate() {
        let data = installation.home.join(format!("data_{id}"));
        fs::create_dir(&data).expect("writable");
        // `echo 0 > myid`
        fs::write(data.join("myid"), format!("{id}\n")).expect("writable");
        let text = format!(
            "tickTime=500\ninitLimit=10\nsyncLimit=5\ndataDir={} # 新建个目录\n\
             clientPort={port} # 注意端口\nadmin.enableServer=false\nforceSync=no\n{members}",
            data.display()
        );
        fs::write(installation.home.join(format!("conf/zoo_{id}.cfg")), text).expect("writable");
    }
    /// Kills the remaining processes.
    struct Members<'a>(&'a Path);
    impl Drop for Members<'_> {
        fn drop(&mut self) {
            for id in 0..2 {
                if let Ok(process) =
                    fs::read_to_string(self.0.join(format!("data_{id}/zookeeper_server.pid")))
                {
                    let _ = Command::new("kill").args(["-9", &process]).output();
                }
            }
        }
    }
    let _members = Members(&installation.home);
    let script = |command: &str, id: usize| {
        installation.script("zkServer.sh", &[command, &format!("./conf/zoo_{id}.cfg")], &[])
    };
    for id in 0..2 {
        let started = script("start", id);
        assert!(started.output.contains("STARTED"), "{started:?}");
    }
    POLL.for_ok("a leader and a follower", || {
        let roles = [0, 1].map(|id| script("status", id));
        let count = |role: &str| {
            roles.iter().filter(|status| status.output.contains(&format!("Mode: {role}\n"))).count()
        };
        if count("leader") == 1 && count("follower") == 1 {
            assert!(roles.iter().all(|status| status.code == Some(0)), "{roles:?}");
            return Ok(());
        }
        Err(format!("{roles:?}"))
    });
    let log = installation.output_file();
    for port in clients {
        assert!(log.contains(&format!("clientPort={port} # 注意端口: inline comments")), "{log}");
    }
    let names = fs::read_dir(&installation.home).expect("a directory").flatten();
    let names: Vec<_> = names.map(|entry| entry.file_name()).collect();
    assert!(names.iter().all(|name| !name.to_string_lossy().contains('#')), "{names:?}");
    // One of two servers is no quorum and reports that it does not serve.
    assert!(script("stop", 0).output.contains("STOPPED"));
    POLL.until("the loss of the quorum", || script("status", 1).code != Some(0));
    assert!(script("stop", 1).output.contains("STOPPED"));
}

/// ZooKeeper's script, and that of Oxkeeper 0.1.0, keep the process id in a directory that has
/// the comment in its name.
#[test]
fn restart_finds_a_server_whose_pid_file_is_elsewhere() {
    let directory = TemporaryDirectory::new();
    let installation = Installation::new(Subject::Oxkeeper, directory.path.join("it's ours"));
    let other = installation.home.join("other");
    fs::rename(installation.home.join("conf"), &other).expect("writable");
    let text = fs::read_to_string(other.join("zoo.cfg")).expect("written");
    let text = text.replace("/data\n", "/data # the data\n");
    fs::write(other.join("zoo.cfg"), text).expect("writable");
    let mut command = Command::new(oxkeeper_binary());
    let mut earlier = ChildGuard::spawn(command.arg(other.join("zoo.cfg")).stderr(Stdio::null()));
    installation.wait_until_serving();
    let address = format!("127.0.0.1:{}", installation.port);
    let cli = |command| {
        run_oxkeeper(&["cli", "-server", &address, command, "/precious"], &installation.home)
    };
    assert_eq!(cli("create").code, Some(0));
    let former = installation.home.join("data # the data");
    fs::create_dir(&former).expect("writable");
    fs::write(former.join("zookeeper_server.pid"), earlier.id().to_string()).expect("writable");

    let script = |name: &str, arguments: &[&str]| {
        installation.script(name, &[&["--config", "other"], arguments].concat(), &[])
    };
    let second = script("zkServer.sh", &["start"]);
    assert!(second.output.contains("already running"), "{second:?}");
    let restarted = script("zkServer.sh", &["restart"]);
    assert!(
        restarted.output.contains("STOPPED") && restarted.output.contains("STARTED"),
        "{restarted:?}"
    );
    earlier.wait_for_exit();
    installation.wait_until_serving();
    assert!(installation.process_id().is_some());
    assert_eq!(cli("stat").code, Some(0));
    let cleaned = script("zkCleanup.sh", &["-n", "3"]);
    assert_eq!((cleaned.code, cleaned.errors.as_str()), (Some(0), ""), "{cleaned:?}");
}

#[test]
fn stop_waits_for_the_exit_and_counts_a_zombie_as_exited() {
    let directory = TemporaryDirectory::new();
    let installation = Installation::new(Subject::Oxkeeper, directory.path.join("home"));
    let finished = directory.path.join("finished");

    // This test is the parent, and does not reap the process while the script runs.
    let slow = "trap 'sleep 2; : >\"$0\"; exit' TERM; echo $$ >\"$1\"; while :; do sleep 0.1; done";
    let mut command = Command::new("bash");
    command.args(["-c", slow]).arg(&finished).arg(installation.process_id_file());
    command.arg("org.apache.zookeeper.server.quorum.QuorumPeerMain");
    command.arg(installation.home.join("conf/zoo.cfg"));
    let _process = ChildGuard::spawn(&mut command);
    wait_until("the PID file", || {
        fs::read_to_string(installation.process_id_file()).is_ok_and(|id| id.ends_with('\n'))
    });

    let outcome = installation.script("zkServer.sh", &["stop"], &[("POSIXLY_CORRECT", "1")]);
    assert!(outcome.code == Some(0) && outcome.output.contains("STOPPED"), "{outcome:?}");
    assert!(finished.exists() && !installation.process_id_file().exists());
}

/// Returns an installation whose server serves.
fn started(home: PathBuf) -> Installation {
    let installation = Installation::new(Subject::Oxkeeper, home);
    expect(&installation, &["start"], 0, "STARTED");
    installation.wait_until_serving();
    installation
}

#[track_caller]
fn expect(installation: &Installation, arguments: &[&str], code: i32, text: &str) {
    let outcome = installation.script("zkServer.sh", arguments, &[]);
    let has_text = outcome.output.contains(text) || outcome.errors.contains(text);
    assert!(outcome.code == Some(code) && has_text, "{code}, {text}: {outcome:?}");
}

#[test]
fn a_stale_pid_file_causes_no_signal_and_blocks_no_start() {
    let directory = TemporaryDirectory::new();
    let other_server = started(directory.path.join("other"));
    let other_id = other_server.process_id().expect("running");
    let mut other_program = ChildGuard::spawn(Command::new("cat").stdin(Stdio::piped()));
    let installation = Installation::new(Subject::Oxkeeper, directory.path.join("home"));

    let (config, renamed) = (other_server.home.join("conf"), other_server.home.join("renamed"));
    fs::rename(&config, &renamed).expect("writable");
    for id in [other_id, other_program.id()] {
        let make_stale = || fs::write(installation.process_id_file(), id.to_string());
        make_stale().expect("writable");
        expect(&installation, &["stop"], 0, "no signal was sent");
        assert!(!installation.process_id_file().exists());

        make_stale().expect("writable");
        expect(&installation, &["start"], 0, "STARTED");
        make_stale().expect("writable");
        expect(&installation, &["stop"], 0, "STOPPED");
    }

    fs::rename(&renamed, &config).expect("writable");
    expect(&other_server, &["status"], 0, "Mode: standalone");
    drop(other_program.stdin.take());
    assert!(other_program.wait_for_exit().success(), "it has got a signal");
}

#[test]
fn stop_finds_the_server_by_its_file_or_its_data_directory() {
    let directory = TemporaryDirectory::new();
    type Change = fn(&Installation) -> std::io::Result<()>;
    let changes: [(&str, Change); 4] = [
        ("zoo.cfg", |it| fs::write(it.process_id_file(), "")),
        ("zoo.cfg", |it| fs::write(it.home.join("conf/zoo.cfg"), "dataDir=\\u12")),
        ("zoo.cfg", |it| fs::remove_file(it.home.join("conf/zoo.cfg"))),
        ("copy.cfg", |it| {
            fs::remove_file(it.process_id_file())?;
            fs::rename(it.home.join("conf/zoo.cfg"), it.home.join("conf/copy.cfg"))
        }),
    ];

    for (number, (file, change)) in changes.into_iter().enumerate() {
        let installation = started(directory.path.join(number.to_string()));
        let id = installation.process_id().expect("running");
        change(&installation).expect("writable");
        let outcome = installation.script(
            "zkServer.sh",
            &["stop", file],
            &[("ZOO_DATADIR_AUTOCREATE_DISABLE", "1")],
        );

        let is_running = Path::new(&format!("/proc/{id}/exe")).exists();
        // A survivor is killed when the installation is dropped.
        let pid = if is_running { id.to_string() } else { String::new() };
        fs::write(installation.process_id_file(), pid).expect("writable");
        assert!(outcome.code == Some(0) && !is_running, "{number}: {outcome:?}");
    }
}

#[test]
fn stop_fails_if_it_cannot_tell_whether_a_server_runs() {
    let directory = TemporaryDirectory::new();
    let installation = started(directory.path.join("home"));
    let broken = installation.script("zkServer.sh", &["stop"], &[("OXKEEPER", "/bin/true")]);
    assert!(broken.code == Some(1) && broken.errors.contains("cannot tell"), "{broken:?}");
    expect(&installation, &["stop"], 0, "STOPPED");

    // This stands for a server in another PID namespace.
    let lock = fs::File::create(installation.home.join("data/version-2/oxkeeper.lock"));
    let lock = lock.expect("writable");
    lock.lock().expect("free");
    expect(&installation, &["stop"], 1, "an unknown process is using the data directory");
}

#[test]
fn restart_keeps_the_server_if_the_new_one_would_fail() {
    let directory = TemporaryDirectory::new();
    let installation = started(directory.path.join("home"));
    let id = installation.process_id().expect("running");
    let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, free_port())).expect("free");
    let taken_port = taken.local_addr().expect("bound").port();

    for (line, reason) in [
        ("maxClientCnxns=1OO".to_owned(), "maxClientCnxns"),
        (format!("secureClientPort={}\nssl.keyStore.location=none.pem", free_port()), "none.pem"),
        (format!("clientPort={taken_port}"), "cannot be bound"),
        (format!("dataDir={}/dta", installation.home.display()), "has its data in"),
    ] {
        installation.configure("zoo.cfg", &line);
        expect(&installation, &["restart"], 1, reason);
        assert_eq!(installation.process_id(), Some(id));
        installation.wait_until_serving();
    }

    // A hung server is not asked, and can be restarted.
    installation.configure("zoo.cfg", "");
    Command::new("kill").args(["-STOP", &id.to_string()]).status().expect("kill");
    let flags = [("JVMFLAGS", "-Djute.maxbuffer=2000000")];
    assert_eq!(installation.script("zkServer.sh", &["restart"], &flags).code, Some(0));
    installation.wait_until_gone(id);
    expect(&installation, &["restart"], 0, "sets jute.maxbuffer, which this configuration lacks");
}

#[test]
fn cleanup_of_a_named_directory_needs_no_configuration() {
    let directory = TemporaryDirectory::new();
    let installation = Installation::new(Subject::Oxkeeper, directory.path.join("home"));
    let clean = |arguments: &[&str]| installation.script("zkCleanup.sh", arguments, &[]);
    let zoo_cfg = installation.home.join("conf/zoo.cfg");

    fs::write(&zoo_cfg, "tickTime=500").expect("writable");
    assert_eq!(clean(&["data", "-n", "3"]).code, Some(1));

    fs::remove_file(&zoo_cfg).expect("written");
    assert_eq!(clean(&["data", "-n", "3"]).code, Some(0));
    let unnamed = clean(&["-n", "3"]);
    assert!(unnamed.code == Some(1) && unnamed.errors.contains("zoo.cfg"), "{unnamed:?}");
}

#[test]
fn cleanup_of_another_directory_keeps_the_configured_logs() {
    let directory = TemporaryDirectory::new();
    let installation = Installation::new(Subject::Oxkeeper, directory.path.join("home"));
    let own = installation.home.join("data/version-2");
    let other = installation.home.join("other/version-2");
    for directory in [&own, &other] {
        fs::create_dir_all(directory).expect("writable");
    }
    for zxid in 1..=5 {
        fs::write(own.join(format!("log.{zxid}")), "").expect("writable");
    }

    let outcome = installation.script("zkCleanup.sh", &["other", "3"], &[]);
    assert_ne!(outcome.code, Some(0), "this form takes the logs from zoo.cfg: {outcome:?}");
    assert_eq!(installation.script("zkCleanup.sh", &["other", "-n", "3"], &[]).code, Some(0));
    assert_eq!(fs::read_dir(own).expect("created").count(), 5);
}

#[test]
fn a_failed_start_is_reported() {
    let directory = TemporaryDirectory::new();
    let installation = Installation::new(Subject::Oxkeeper, directory.path.join("ours"));
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, installation.port)).expect("free");
    let failed = installation.script("zkServer.sh", &["start"], &[]);
    assert_eq!(failed.code, Some(1), "{failed:?}");
    assert!(
        failed.output.contains("FAILED TO START") && failed.errors.contains("cannot bind"),
        "{failed:?}"
    );
    // The same listener now stands for a silent server. Closing it and binding the port again can
    // fail, since a child that another test has just forked still holds the socket.
    let status = installation.script("zkServer.sh", &["status"], &[]);
    assert!(
        status.code == Some(1)
            && status.output.contains("Error contacting service. It is probably not running."),
        "{status:?}"
    );
    drop(listener);
    let no_binary =
        installation.script("zkServer.sh", &["status"], &[("OXKEEPER", "/nowhere/oxkeeper")]);
    assert!(
        no_binary.code == Some(1) && no_binary.errors.contains("set OXKEEPER"),
        "{no_binary:?}"
    );
}

#[test]
fn data_directories_are_initialised_and_cleaned() {
    let directory = TemporaryDirectory::new();
    let installation = Installation::new(Subject::Oxkeeper, directory.path.join("ours"));
    let data = installation.home.join("data");
    let initialize =
        |arguments: &[&str]| installation.script("zkServer-initialize.sh", arguments, &[]);
    for (arguments, code, output) in [
        (&["--myid=7"][..], 0, "Using myid of 7\n".to_owned()),
        (
            &[],
            1,
            format!(
                "ZooKeeper data directory already exists at {} (or use --force to force \
                 re-initialization)\n",
                data.display()
            ),
        ),
        (
            &["--force", "--myid", "8"],
            0,
            "Force enabled, data/txnlog directories will be re-initialized\nUsing myid of 8\n"
                .to_owned(),
        ),
        (&["--configfile=/nowhere"], 1, "Unable to find config file at /nowhere\n".to_owned()),
        (
            &["--force"],
            0,
            format!(
                "Force enabled, data/txnlog directories will be re-initialized\nNo myid provided, \
                 be sure to specify it in {}/myid if using non-standalone\n",
                data.display()
            ),
        ),
    ] {
        let outcome = initialize(arguments);
        assert_eq!(
            (outcome.code, outcome.output.as_str()),
            (Some(code), output.as_str()),
            "{arguments:?} {}",
            outcome.errors
        );
        if arguments.contains(&"--myid=7") {
            assert_eq!(fs::read_to_string(data.join("myid")).expect("written"), "7\n");
            assert!(data.join("initialize").exists() && data.join("version-2").is_dir());
            fs::write(data.join("version-2/log.1"), "old").expect("writable");
        }
    }
    assert!(!data.join("myid").exists() && !data.join("version-2/log.1").exists());
    for wrong in [&["-h"][..], &["--help"], &["--nonsense"]] {
        let outcome = initialize(wrong);
        assert!(
            outcome.code == Some(1) && outcome.output.contains("usage: "),
            "{wrong:?}: {outcome:?}"
        );
    }
    // The script refuses to delete a running server's directory.
    let started = installation.script("zkServer.sh", &["start"], &[]);
    assert!(started.output.contains("STARTED"), "{started:?}");
    installation.wait_until_serving();
    let refused = initialize(&["--force"]);
    assert!(
        refused.code == Some(1) && refused.output.contains("in use by a running server"),
        "{refused:?}"
    );
    // Cleaning another directory works.
    let cleaned = installation.script("zkCleanup.sh", &["-n", "3"], &[]);
    assert_eq!((cleaned.code, cleaned.output.as_str()), (Some(0), ""), "{cleaned:?}");
    let wrong = installation.script("zkCleanup.sh", &["-n", "1"], &[]);
    assert!(
        wrong.code == Some(1)
            && wrong.errors.contains("count should be greater than or equal to 3"),
        "{wrong:?}"
    );
}

#[test]
fn preflight_reports_unusable_data_directories() {
    let directory = TemporaryDirectory::new();
    let installation = Installation::new(Subject::Oxkeeper, directory.path.join("ours"));
    let check = || {
        let mut command = Command::new(oxkeeper_binary());
        command.arg("preflight").arg(installation.home.join("conf/zoo.cfg"));
        run(command, &installation.home, "")
    };
    let empty = check();
    assert!(
        empty.code == Some(0) && empty.output.contains("does not exist: the server will create it"),
        "{empty:?}"
    );
    let started = installation.script("zkServer.sh", &["start"], &[]);
    assert!(started.output.contains("STARTED"), "{started:?}");
    installation.wait_until_serving();
    let while_running = check();
    assert!(
        while_running.code == Some(0)
            && while_running.output.contains("is in use by a running server"),
        "{while_running:?}"
    );
    let id = installation.process_id().expect("running");
    installation.script("zkServer.sh", &["stop"], &[]);
    installation.wait_until_gone(id);
    let snapshot = installation.home.join("data/version-2/snapshot.0");
    let healthy = check();
    assert!(
        healthy.code == Some(0) && healthy.output.contains("snapshot.0: 4 nodes"),
        "{healthy:?}"
    );
    let mut bytes = fs::read(&snapshot).expect("there");
    bytes[60] ^= 1;
    fs::write(&snapshot, bytes).expect("writable");
    let corrupt = check();
    assert!(
        corrupt.code == Some(1) && corrupt.output.contains("PROBLEM  no valid snapshot"),
        "{corrupt:?}"
    );
    installation.configure("zoo.cfg", "tickTime=abc\n");
    assert_eq!(check().code, Some(2));
    let missing = run_preflight(&installation.home.join("conf/none.cfg"));
    assert_eq!(missing.code, Some(2), "{missing:?}");
}

fn run_preflight(config: &Path) -> Outcome {
    let mut command = Command::new(oxkeeper_binary());
    command.arg("preflight").arg(config);
    run(command, Path::new("/"), "")
}

/// Runs the unit's command with the packages' zkEnv.sh, after `text` was written to one of its
/// files of variables. Returns the server's arguments and its variables.
fn service_invocation(
    installation: &Installation,
    file: &str,
    text: &str,
) -> (Vec<String>, Vec<String>) {
    let home = &installation.home;
    let script = fs::read_to_string(workspace().join("packaging/deb/zkEnv.sh")).expect("there");
    let script = script.replace("/etc/default/", &format!("{}/", home.display()));
    fs::write(home.join("bin/zkEnv.sh"), script).expect("writable");
    // A function in the place of `exec` prints what the program would get.
    let report = "exec() { shift; printf '%s\\0' \"$@\" ''; env -0; }; . \"$0\" \"$1\"";
    let mut command = Command::new("bash");
    command.args(["-c", report]);
    command.arg(home.join("bin/zkServer.sh")).arg("start-foreground");
    command.env_clear().env("PATH", "/usr/bin:/bin").env("OXKEEPER", "/bin/true");
    command.env("ZOOCFGDIR", home.join("conf")).env("ZOO_LOG_DIR", home).env("known", "value");
    fs::write(home.join(file), text).expect("writable");
    let outcome = run(command, home, "");
    fs::remove_file(home.join(file)).expect("written");
    let (arguments, variables) =
        outcome.output.split_once("\0\0").unwrap_or_else(|| panic!("{text:?}: {outcome:?}"));
    let split_at_nul = |text: &str| text.split('\0').map(str::to_owned).collect();
    (split_at_nul(arguments), split_at_nul(variables))
}

/// Statements, and the value that each gives `V`. Those for systemd were compared with its parser.
const ASSIGNMENTS: &[(&str, &str)] = &[
    // Both read them alike.
    ("V=warn", "warn"),
    ("V=", ""),
    ("  V=\"a b\"  ", "a b"),
    ("V='a $b \"c\"'", "a $b \"c\""),
    ("V=\"a \\\n b\nW=c d\"", "a  b\nW=c d"),
    ("V=a#b", "a#b"),
    ("V=a\\ b\\\\", "a b\\"),
    // For systemd.
    ("V=a b  c ", "a b  c"),
    ("V = a", "a"),
    ("V= a", "a"),
    ("V\t=\t\"a \\\"b\\\" \\n \\$\"", "a \"b\" \\n $"),
    ("V=a \\\n  b \\\n  c", "a   b   c"),
    ("V=a b\r", "a b"),
    ("V=a\r", "a"),
    ("V=it's\nW=it's", "it's"),
    ("V=a \"b\" 'c' $PATH `d`", "a \"b\" 'c' $PATH `d`"),
    ("V=\"a\" 'b'", "ab"),
    ("V=a;nothing", "a;nothing"),
    ("V=a=1;b=2", "a=1;b=2"),
    ("V=a=1 b=2", "a=1 b=2"),
    ("V=a&b|c", "a&b|c"),
    ("V=a>b", "a>b"),
    ("V=^(a|b)$", "^(a|b)$"),
    ("V=pa$word", "pa$word"),
    ("V=\"Outer$Inner pa$$word $2y$10\"", "Outer$Inner pa$$word $2y$10"),
    ("V=grüß dich", "grüß dich"),
    ("; it's a comment\nV=a", "a"),
    ("[Service]\ndon't edit\nV=a", "a"),
    ("UID=7\nV=a b", "a b"),
    // systemd would take the rest of the file for the value.
    ("V=\"a b", "a b"),
    // For a shell.
    ("export V=\"a b\"", "a b"),
    ("V=a; export V", "a"),
    ("V=a # a comment, isn't it", "a"),
    ("V=a W=b", "a"),
    ("W=a; V=$W", "a"),
    ("V=a\nV=\"$V b$UNSET\"", "a b"),
    ("V=$known/${UNSET:-a b}", "value/a b"),
    ("false && more=b\nV=a$more", "a"),
    ("V=$(echo a b) # c", "a b"),
    ("V=`echo a b`", "a b"),
    ("V=$(false) || V=a", "a"),
    ("V=a\"b c\"'d'", "ab cd"),
    ("V=$'a\\tb'", "a\tb"),
    ("W=(a b)\nV=${W[1]}", "b"),
    ("declare V=a\nW=b c", "a"),
    ("if false; then\n  V=a\nelse\n  V=b\nfi", "b"),
    ("case a in\n  a) V=b\n  ;;\nesac", "b"),
    ("read -r V <<END\nW=a b\nEND", "W=a b"),
    ("export V=\"a\nW=b c\"", "a\nW=b c"),
    ("export V=\"a\"\\\nW=b", "aW=b"),
];

#[test]
fn environment_files_accept_systemd_and_shell_syntax() {
    let directory = TemporaryDirectory::new();
    let installation = Installation::new(Subject::Oxkeeper, directory.path.join("ours"));
    let mut wrong = Vec::new();
    for (number, (statement, value)) in ASSIGNMENTS.iter().enumerate() {
        let file = ["zookeeper", "conf/environment", "oxkeeper"][number % 3];
        // No statement may swallow what follows it.
        let (_, variables) =
            service_invocation(&installation, file, &format!("{statement}\nLAST=z"));
        let mut found: Vec<&String> =
            variables.iter().filter(|one| one.starts_with("V=") || *one == "LAST=z").collect();
        found.sort();
        if found != ["LAST=z", &format!("V={value}")] {
            wrong.push(format!("{statement:?}: {found:?}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert!(!installation.home.join("b").exists(), "a value was taken for a redirection");
}

#[test]
fn jvm_flags_are_split_with_systemd_quoting() {
    let directory = TemporaryDirectory::new();
    let installation = Installation::new(Subject::Oxkeeper, directory.path.join("ours"));
    let cases: &[(&str, &[&str])] = &[
        ("JAVA_OPTS=-Da=b -Dc=*", &["-Da=b", "-Dc=*"]),
        ("JAVA_OPTS=-Da=\"b, c\"", &["-Da=b, c"]),
        ("JAVA_OPTS=-Da='b c' \"-Dd=e f\" -Xmx1g", &["-Da=b c", "-Dd=e f", "-Xmx1g"]),
        ("JAVA_OPTS=\"-Da='b c' -Dd=it's -De=\\d\"", &["-Da=b c", "-Dd=it's", "-De=\\d"]),
        ("JAVA_OPTS='-Da=b\\ c'", &["-Da=b c"]),
        ("JAVA_OPTS=-Da=b -Dc=d # -De=f", &["-Da=b", "-Dc=d"]),
        ("JAVA_OPTS=-Da=b\nJAVA_OPTS=\"$JAVA_OPTS -Dc=pa$word\"", &["-Da=b", "-Dc=pa$word"]),
        (
            "JVMFLAGS=-De=f -Dg=h\nSERVER_JVMFLAGS=-verbose:gc -Dc=d\nJAVA_OPTS=-Da=b",
            &["-Da=b", "-verbose:gc", "-Dc=d", "-De=f", "-Dg=h"],
        ),
    ];
    for (text, flags) in cases {
        let (arguments, variables) = service_invocation(&installation, "zookeeper", text);
        // Two options for the log come first, and the class and the file last.
        assert_eq!(&arguments[2..arguments.len() - 2], *flags, "{text:?}");
        assert!(!variables.iter().any(|variable| variable.contains("JVMFLAGS=")), "{text:?}");
    }
}

#[test]
fn reload_keeps_clients_connected_or_reports_its_failure() {
    let directory = TemporaryDirectory::new();
    let installation = Installation::new(Subject::Oxkeeper, directory.path.join("ours"));
    let address = (Ipv4Addr::LOCALHOST, installation.port).into();
    let reload = |variables: &[(&str, &str)], code: i32, text: &str| {
        let outcome = installation.script("zkServer.sh", &["reload"], variables);
        let has_text = outcome.output.contains(text) || outcome.errors.contains(text);
        assert!(outcome.code == Some(code) && has_text, "{code}, {text}: {outcome:?}");
    };
    reload(&[], 4, "no zookeeper to reload");
    installation.configure("zoo.cfg", "maxSessionTimeout=60000\n");
    assert!(installation.script("zkServer.sh", &["start"], &[]).output.contains("STARTED"));
    installation.wait_until_serving();
    let mut client = Client::connect(address);
    installation.configure("zoo.cfg", "maxSessionTimeout=60000\n4lw.commands.whitelist=ruok\n");
    reload(&[], 0, "... RELOADED\nReloaded after a pause of");
    assert_eq!(four_letter(address, b"ruok").expect("an answer"), "imok");
    assert_eq!(installation.script("zkServer.sh", &["preflight"], &[]).code, Some(0));

    // Without dataDir the script does not find the file with the id, as for a service.
    fs::write(installation.home.join("conf/zoo.cfg"), "tickTime=abc\n").expect("writable");
    reload(&[], 1, "tickTime");
    assert_eq!(installation.script("zkServer.sh", &["preflight"], &[]).code, Some(2));
    installation.configure("zoo.cfg", "");
    reload(&[("OXKEEPER", "/bin/true")], 1, "FAILED TO RELOAD");
    assert!(client.exists("/zookeeper"));

    // The PID file is stale, and its process would exit on the signal.
    let mut other = ChildGuard::spawn(Command::new("cat").stdin(Stdio::piped()));
    fs::write(installation.home.join("other.pid"), other.id().to_string()).expect("writable");
    reload(&[("ZOOPIDFILE", "other.pid")], 0, "RELOADED");
    drop(other.stdin.take());
    assert!(other.wait_for_exit().success(), "it has got a signal");
}
