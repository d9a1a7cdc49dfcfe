//! Warnings about resource limits. Each must clear when its advice is followed.

use super::*;
use oxkeeper_compat_tests::clients::wire::{Request, Writer, acl, op, open, request};
use oxkeeper_testkit::ChildGuard;
use std::fs;
use std::net::TcpStream;

fn run(command: &mut Command) {
    assert!(command.status().expect("the tool runs").success(), "{command:?}");
}

impl MonitoredServer {
    fn expect_limit_warning(&self, kind: &str, text: &str) {
        self.expect_finding(kind, text, ClientAccess::ReadWrite);
        let ratio = format!("oxkeeper_limit_used_ratio{{kind=\"{kind}\"}} 0.");
        let metrics = self.query(Metrics);
        let digit = metrics.split_once(&ratio).and_then(|(_, rest)| rest.chars().next());
        assert!(matches!(digit, Some('8' | '9')), "{kind}: {digit:?}");
    }
}

#[test]
fn low_disk_space_and_inodes_cause_warnings() {
    let directory = TemporaryDirectory::new();
    let disk = SmallDisk::mount(directory.path.join("small"));
    disk.limit_inodes(100);
    let data = disk.path.join("data").display().to_string();
    let options = Options::test_defaults().line("preAllocSize", "64").line("dataDir", &data);
    let (server, monitored) = start_standalone(&directory, options);
    // The first session makes the server reserve the room for its log.
    drop(Client::connect(server.address()));
    monitored.expect("the disk was looked at", &[(Metrics, "oxkeeper_disk_free_bytes{")], || {});
    let junk = disk.path.join("junk");
    fs::create_dir(&junk).expect("a directory");
    fs::write(junk.join("gap"), vec![1; 2 << 20]).expect("a file");
    disk.fill();
    fs::remove_file(junk.join("gap")).expect("a file");
    monitored.expect_limit_warning("disk-low", "the disk of /");
    let expected =
        [(Readyz, &*format!("the disk of {data} is 8")), (Readyz, "at the current rate")];
    monitored.expect("the path and the time", &expected, || {});
    let mut preflight = Command::new(oxkeeper_compat_tests::servers::subject::oxkeeper_binary());
    let response =
        preflight.arg("preflight").arg(server.configuration()).output().expect("it runs");
    let warning = format!("the disk of {data} is 8");
    assert!(String::from_utf8_lossy(&response.stdout).contains(&warning), "{response:?}");
    disk.free_space();
    (0..80).for_each(|number| fs::write(junk.join(number.to_string()), "").expect("a file"));
    monitored.expect_limit_warning("inodes-low", "the disk of /");
    fs::remove_dir_all(junk).expect("a directory");
    monitored.wait_until_healthy();
}

#[test]
fn nearing_the_descriptor_limit_causes_a_warning() {
    let directory = TemporaryDirectory::new();
    let options = Options::test_defaults()
        .line("maxClientCnxns", "0")
        .property("zookeeper.nio.sessionlessCnxnTimeout", "600000");
    let (server, monitored) = start_standalone(&directory, options);
    let id = server.process_id().to_string();
    let limit = |files: u32| {
        run(Command::new("prlimit").args(["--pid", &id, &format!("--nofile={files}:")]))
    };
    limit(200);
    let open = fs::read_dir(format!("/proc/{id}/fd")).expect("the process runs").count();
    let _clients: Vec<TcpStream> =
        (open..168).map(|_| TcpStream::connect(server.address()).expect("a connection")).collect();
    monitored.expect_limit_warning("descriptors", "1");
    monitored.expect("the numbers", &[(Readyz, " of 200 file descriptors are in use")], || {});
    limit(400);
    monitored.wait_until_healthy();
}

/// The server gets a directory of ours in place of the kernel's files for control groups.
#[test]
fn nearing_the_cgroup_memory_limit_causes_a_warning() {
    let directory = TemporaryDirectory::new();
    let (mut server, monitored) = start_standalone(&directory, Options::test_defaults());
    server.terminate();
    let groups = directory.path.join("groups");
    fs::create_dir_all(groups.join("memory")).expect("a directory");
    let write = |names: [&str; 2], mebibytes: u64| {
        for name in names {
            fs::write(groups.join(name), (mebibytes << 20).to_string()).expect("a file");
        }
    };
    let limit = ["memory.max", "memory/memory.limit_in_bytes"];
    write(limit, 100);
    write(["memory.current", "memory/memory.usage_in_bytes"], 85);
    let _server = ChildGuard::spawn(
        Command::new("unshare")
            .args(["-m", "sh", "-c", r#"mount --bind "$0" /sys/fs/cgroup && exec "$@""#])
            .args([groups.clone(), oxkeeper_binary(), server.configuration()])
            .envs(server.options.environment.iter().cloned())
            .stderr(fs::File::options().append(true).open(server.log_path()).expect("a log")),
    );
    monitored.expect_limit_warning("memory", "the container uses 85 %");
    write(limit, 200);
    monitored.wait_until_healthy();
}

#[test]
fn long_child_list_causes_a_warning() {
    let directory = TemporaryDirectory::new();
    let (server, monitored) = start_standalone(&directory, Options::test_defaults());
    let mut session = Client::connect(server.address());
    let path = |number: usize| format!("/many/{number:09996}");
    let creates = |numbers: std::ops::Range<usize>| -> Vec<Request> {
        numbers.map(|number| request::create(&path(number), "")).collect()
    };
    session.call_all_ok(&[request::create("/many", "")]);
    session.call_all_ok(&creates(0..83));
    assert_eq!(monitored.query(Hlth), "well all.");
    session.call_all_ok(&creates(83..84));
    monitored.expect_limit_warning("child-list", "the child list of");
    session.call_all_ok(&[request::read(op::CHILDREN, "/many", false)]);
    monitored.expect_limit_warning("reply-size", "the reply to getChildren");
    let named = [(Readyz, "of znode /many is 820.4 KiB, 80 %"), (Readyz, "/many from 127.0.0.1")];
    monitored.expect("path and client", &named, || {});
    session.call_all_ok(&creates(84..105));
    monitored.expect("it cannot be listed", &[(Hlth, "critical all child-list")], || {});
    let deletes: Vec<Request> = (0..30).map(|number| request::delete(&path(number), -1)).collect();
    session.call_all_ok(&deletes);
    monitored.wait_until_healthy();
}

#[test]
fn large_znodes_and_requests_cause_warnings() {
    let directory = TemporaryDirectory::new();
    let (server, monitored) =
        start_standalone(&directory, Options::test_defaults().property("jute.maxbuffer", "10000"));
    let mut session = Client::connect(server.address());
    let set = |bytes: usize| request::set_data("/secret", Some(&vec![0; bytes]), -1);
    session.call_all_ok(&[request::create("/secret", ""), set(8000)]);
    monitored.expect_limit_warning("data-size", "znode /secret holds 7.8 KiB");
    session.add_superuser_auth();
    session.call_all_ok(&[request::set_acl("/secret", &[acl(31, "ip", "10.1.2.3")], -1)]);
    let address = server.address();
    for response in [monitored.query(Readyz), four_letter(address, b"hlth").expect("an answer")] {
        assert!(
            response.contains("(name hidden; see the server log)") && !response.contains("secret"),
            "{response}"
        );
    }
    session.call_all_ok(&[set(7999)]);
    monitored.wait_until_healthy();
    session.call_all_ok(&[request::multi(op::MULTI, &[set(4500), set(4500)])]);
    monitored.expect_limit_warning("request-size", "the request multi from");
}

#[test]
fn nearing_the_ephemeral_limit_causes_a_warning() {
    const EPHEMERAL: i32 = 1;
    const QUOTA_EXCEEDED: i32 = -125;
    let directory = TemporaryDirectory::new();
    let options = Options::test_defaults()
        .property("jute.maxbuffer", "10000")
        .property("zookeeper.jute.maxbuffer.extrasize", "10000");
    let (server, monitored) = start_standalone(&directory, options);
    let mut session = Client::connect(server.address());
    let creates: Vec<Request> = (0..20)
        .map(|number| request::create_flags(&format!("/{number:0995}"), EPHEMERAL))
        .collect();
    session.call_all_ok(&creates[..15]);
    assert_eq!(monitored.query(Hlth), "well all.");
    session.call_all_ok(&creates[15..16]);
    monitored.expect_limit_warning("ephemerals", "the ephemeral znode paths");
    // The warning is about the limit that is really enforced.
    assert_eq!(session.call_all(&creates[16..]).last().expect("replies").error, QUOTA_EXCEEDED);
    session.call_all_ok(&[request::without_body(op::CLOSE_SESSION)]);
    monitored.wait_until_healthy();
}

#[test]
fn ephemeral_limit_is_announced_while_compatible_with_disables_it() {
    const EPHEMERAL: i32 = 1;
    let directory = TemporaryDirectory::new();
    let options = Options::test_defaults()
        .line("oxkeeper.compatibleWith", "3.5")
        .property("jute.maxbuffer", "10000")
        .property("zookeeper.jute.maxbuffer.extrasize", "10000");
    let (server, monitored) = start_standalone(&directory, options);
    let mut session = Client::connect(server.address());
    let creates: Vec<Request> = (0..30)
        .map(|number| request::create_flags(&format!("/{number:0995}"), EPHEMERAL))
        .collect();

    session.call_all_ok(&creates[..15]);
    assert_eq!(monitored.query(Hlth), "well all.");

    session.call_all_ok(&creates[15..]);
    assert_eq!(monitored.query(Hlth), "warning all ephemerals.");
    assert!(monitored.query(Status).contains("once oxkeeper.compatibleWith is removed"));

    session.call_all_ok(&[request::without_body(op::CLOSE_SESSION)]);
    monitored.wait_until_healthy();
}

/// Returns a transaction log with these operations and records.
fn log_of(txns: Vec<(i32, Writer)>) -> Vec<u8> {
    let adler32 = |bytes: &[u8]| {
        let sums = |(a, b): (i64, i64), byte: &u8| {
            let a = (a + i64::from(*byte)) % 65_521;
            (a, (b + a) % 65_521)
        };
        let (a, b) = bytes.iter().fold((1, 0), sums);
        b << 16 | a
    };
    let mut log = Writer::new().raw(b"ZKLG").int(2).long(0);
    for (zxid, (code, record)) in (1..).zip(txns) {
        let txn =
            Writer::new().long(1).int(0).long(zxid).long(0).int(code).raw(&record.bytes).bytes;
        log = log.long(adler32(&txn)).buffer(Some(&txn)).byte(b'B');
    }
    log.bytes
}

/// Two thousand million writes are put into a log, since no test can wait for them.
#[test]
fn sequence_and_version_counters_warn_before_overflow() {
    const HIGH: i32 = 2_000_000_000;
    let directory = TemporaryDirectory::new();
    let (mut server, monitored) = start_standalone(&directory, Options::test_defaults());
    server.terminate();
    let create = |path: &str, cversion: i32| {
        let record = Writer::new().string(path).buffer(None).acls(&open()).boolean(false);
        (op::CREATE, record.int(cversion))
    };
    let log = log_of(vec![
        create("/lock", 1),
        create("/lock/a", HIGH),
        create("/count", 2),
        (op::SET_DATA, Writer::new().string("/count").buffer(None).int(HIGH)),
    ]);
    fs::write(server.data_directory().join("version-2/log.1"), log).expect("a file");
    server.restart();
    monitored.expect_limit_warning("sequence-counter", "the sequence counter of");
    monitored.expect_limit_warning("version-counter", "the version of znode /count");
    let mut session = Client::connect(server.address());
    session.call_all_ok(&["/lock/a", "/lock", "/count"].map(|path| request::delete(path, -1)));
    session.call_all_ok(&["/lock", "/count"].map(|path| request::create(path, "")));
    monitored.wait_until_healthy();
}
