//! `backup --server`, the restore of its files, and `wait-voters`. Mock servers inject the faults.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;

use oxkeeper_datadir::{archive, snapshot};
use oxkeeper_driver::client::CreateMode;
use oxkeeper_driver::{Acl, ZooKeeper};
use oxkeeper_proto::Zxid;
use oxkeeper_store::RealDisk;
use oxkeeper_store::names::Compression;
use oxkeeper_store::snapshot::{SnapshotEncoder, SnapshotWriter, decode_snapshot_framing};
use oxkeeper_testkit::TIMEOUT;
use oxkeeper_testkit::launcher::Server;
use oxkeeper_testkit::ports::free_port;
use tempfile::TempDir;

pub(crate) struct Sandbox(TempDir);

impl Sandbox {
    pub(crate) fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    pub(crate) fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn command(&self, line: &str) -> Command {
        let mut command = Command::new(crate::binary());
        command.args(line.split_whitespace()).current_dir(&self.0);
        command
    }

    /// Runs `oxkeeper`, and checks its exit code and a part of its output.
    #[track_caller]
    pub(crate) fn expect(&self, line: &str, code: i32, part: &str) {
        let output = self.command(line).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.code() == Some(code) && text.contains(part), "{line}: {text}");
    }

    /// Starts a server on a dataDir. Returns it with a session and its AdminServer's address.
    pub(crate) fn start(&self, data: &str, options: &str) -> (Server, ZooKeeper, String) {
        let admin = free_port().unwrap();
        let text = format!(
            "dataDir={data}\nclientPortAddress=127.0.0.1\npreAllocSize=64\n\
             admin.serverAddress=127.0.0.1\nadmin.serverPort={admin}\n{options}"
        );
        let server = Server::start(crate::binary(), self.0.path(), &text).unwrap();
        // The AdminServer may start after the client port.
        oxkeeper_testkit::wait_for_ok("the AdminServer", || {
            TcpStream::connect(("127.0.0.1", admin))
        });
        let client = ZooKeeper::connect(&server.address.to_string(), 30_000).unwrap();
        assert!(client.wait_connected(TIMEOUT).is_connected());
        (server, client, format!("127.0.0.1:{admin}"))
    }

    /// Saves a snapshot with a persistent and an ephemeral znode in `backup`, and returns it.
    pub(crate) fn save(&self, options: &str) -> Vec<u8> {
        let (_server, client, admin) = self.start("source", options);
        for (path, mode) in [("/kept", CreateMode::PERSISTENT), ("/lock", CreateMode::EPHEMERAL)] {
            client.create(path, None, &Acl::open(), mode, -1).unwrap();
        }
        self.expect(&format!("backup --server {admin} --to backup"), 0, "zxid 0x3");
        fs::read(self.path("backup").join(&self.saved()[0])).unwrap()
    }

    pub(crate) fn saved(&self) -> Vec<String> {
        archive::list(&self.path("backup")).unwrap().iter().map(archive::Entry::name).collect()
    }
}

fn response(status_and_headers: &str, body: &[u8]) -> Vec<u8> {
    [format!("HTTP/1.1 {status_and_headers}\r\n\r\n").as_bytes(), body].concat()
}

/// Sends each response to one connection, and then stops listening. Returns its address.
fn mock(responses: Vec<Vec<u8>>) -> String {
    let listener = TcpListener::bind(("127.0.0.1", free_port().unwrap())).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for response in responses {
            let (mut stream, _) = listener.accept().unwrap();
            BufReader::new(&stream).lines().map(Result::unwrap).find(String::is_empty);
            stream.write_all(&response).unwrap();
        }
    });
    address
}

/// Like [`mock`], and answers the probe that precedes each download.
fn mock_admin(downloads: &[Vec<u8>]) -> String {
    let probe = response("200 OK", br#"{"read_only": false}"#);
    mock(downloads.iter().flat_map(|download| [probe.clone(), download.clone()]).collect())
}

#[test]
fn restore_if_empty_skips_a_directory_with_data() {
    let sandbox = Sandbox::new();
    sandbox.save("snapshot.compression.method=gz");
    let name = &sandbox.saved()[0];
    sandbox.expect(&format!("restore --from backup/{name} --check"), 0, "1 sessions");
    sandbox.expect("restore --from backup/typo --check", 1, name);
    sandbox.expect("restore --from backup --check --to-zxid 2", 2, "only the state at zxid 0x3");
    let restore = "restore --from backup --to new --if-empty --expire-sessions --bump-epoch 16";
    sandbox.expect(restore, 0, "snapshot.1000000000");
    let restored = snapshot::verify(&sandbox.path("new/version-2/snapshot.1000000000")).unwrap();
    assert_eq!((restored.sessions, restored.problem), (0, None));
    {
        let (_server, client, _) = sandbox.start("new", "");
        client.create("/newer", None, &Acl::open(), CreateMode::PERSISTENT, -1).unwrap();
    }
    sandbox.expect(restore, 0, "skipped");
    let (_server, client, _) = sandbox.start("new", "");
    let (mut names, stat) = client.children("/", false).unwrap();
    names.sort();
    assert_eq!(names, ["kept", "newer", "zookeeper"]);
    assert!(Zxid(stat.pzxid).epoch() >= 16);
}

#[test]
fn a_bad_download_changes_nothing_and_the_next_server_is_tried() {
    let sandbox = Sandbox::new();
    let good = sandbox.save("");
    let before = sandbox.saved();
    let mut corrupt = good.clone();
    corrupt[good.windows(4).position(|part| part == b"kept").unwrap()] ^= 1;
    let announced = format!("200 OK\r\nContent-Length: {}", good.len());
    let json = "200 OK\r\nContent-Type: application/json";
    for (download, cause) in [
        (response(&announced, &good[..good.len() - 1]), "truncated"),
        (response("200 OK", &good[..good.len() / 2]), "corrupt"),
        // Exactly the last section is missing, so all checksums are valid.
        (response("200 OK", &good[..good.len() - 21]), "truncated"),
        (response(&announced, &corrupt), "checksum"),
        (response("200 OK", b""), "corrupt"),
        (response(json, br#"{"error": "not serving"}"#), "not serving"),
        (response("403 Forbidden", b""), "--auth-file"),
    ] {
        let server = mock_admin(&[download]);
        sandbox.expect(&format!("backup --server {server} --to backup --retain 3"), 1, cause);
        assert_eq!(sandbox.saved(), before);
        assert_eq!(fs::read(sandbox.path("backup").join(&before[0])).unwrap(), good);
        assert!(!sandbox.path("backup/oxkeeper.tmp.download").exists());
    }
    let whole = response(&announced, &good);
    let servers = [
        format!("127.0.0.1:{}", free_port().unwrap()),
        mock(vec![response(json, br#"{"read_only": true}"#), whole.clone()]),
        mock_admin(&[response(&announced, &corrupt)]),
        mock_admin(&[response("429 Too Many Requests", b""), whole]),
    ];
    let line = format!("backup --server {} --to other", servers.join(","));
    sandbox.expect(&line, 0, &format!("from {}", servers[3]));
}

#[test]
fn backup_and_restore_of_a_fuzzy_snapshot_need_explicit_flags() {
    let sandbox = Sandbox::new();
    let good = sandbox.save("");
    let mut framing = decode_snapshot_framing(&good).unwrap();
    framing.end.digest.as_mut().unwrap().digest += 1;
    let (disk, directory) = (RealDisk::shared(), sandbox.0.path());
    let mut writer = SnapshotWriter::create(&disk, directory, Zxid(3), Compression::None).unwrap();
    writer.write_all(&good[framing.body]).unwrap();
    let fuzzy = fs::read(sandbox.path(writer.finish(framing.end).unwrap().name)).unwrap();
    for (flag, code) in [("", 1), ("--allow-fuzzy", 0)] {
        let server = mock_admin(&[response("200 OK", &fuzzy)]);
        sandbox.expect(&format!("backup --server {server} --to other {flag}"), code, "is fuzzy");
    }
    sandbox.expect("history --from other --export /kept", 1, "--ignore-digests");
    sandbox.expect("history --from other --export /kept --ignore-digests", 0, "is fuzzy");
    sandbox.expect("restore --from other --to new", 1, "--ignore-digests");
    sandbox.expect("restore --from other --to new --ignore-digests", 0, "is a fuzzy snapshot");
}

/// The name of a download from the start of a year.
fn name(year: u32, zxid: i64) -> String {
    format!("snapshot-{year}0101T000000Z-{zxid:#x}.snap")
}

/// Returns the same state under another zxid.
fn with_zxid(snapshot: &[u8], zxid: i64) -> Vec<u8> {
    let mut framing = decode_snapshot_framing(snapshot).unwrap();
    framing.end.last_zxid = Some(Zxid(zxid));
    let mut encoder = SnapshotEncoder::new(Vec::new(), Compression::None).unwrap();
    encoder.write_all(&snapshot[framing.body]).unwrap();
    encoder.finish(framing.end).unwrap()
}

#[test]
fn retention_keeps_the_new_snapshot_and_unrelated_files() {
    let sandbox = Sandbox::new();
    let server = mock_admin(&[response("200 OK", &sandbox.save(""))]);
    let old = [name(2997, 1), name(2998, 1), name(2999, 2)];
    let foreign = sandbox.path("backup/snapshot-mine-0x1.snap");
    for file in old.iter().map(|name| sandbox.path("backup").join(name)).chain([foreign.clone()]) {
        fs::write(file, "").unwrap();
    }
    sandbox.expect(&format!("backup --server {server} --to backup --retain 3"), 0, "Saved");
    let mut left = sandbox.saved();
    assert!(left.remove(0).ends_with("-0x3.snap") && foreign.exists());
    assert_eq!(left, old[1..]);
}

#[test]
fn retention_keeps_the_first_download_of_the_last_days() {
    let sandbox = Sandbox::new();
    let server = mock_admin(&[response("200 OK", &sandbox.save(""))]);
    fs::remove_file(sandbox.path("backup").join(&sandbox.saved()[0])).unwrap();
    let name = |(day, hour)| format!("snapshot-2001010{day}T0{hour}0000Z-0x1.snap");
    for day in 1..=4 {
        for hour in 0..4 {
            fs::write(sandbox.path("backup").join(name((day, hour))), "").unwrap();
        }
    }

    let line = format!("backup --server {server} --to backup --retain 3 --retain-days 3");
    sandbox.expect(&line, 0, "oldest restorable time: 2001-01-0");
    let left = sandbox.saved();
    assert_eq!(left[..left.len() - 1], [(3, 0), (4, 0), (4, 2), (4, 3)].map(name));
}

#[test]
fn a_download_without_kinship_fails_every_backup_until_it_is_acknowledged() {
    let sandbox = Sandbox::new();
    let good = sandbox.save("");
    let kept = sandbox.saved().remove(0);
    let (_server, _client, admin) = sandbox.start("wiped", "admin.rateLimiterIntervalInMS=0");
    let backup = format!("backup --server {admin} --to backup --retain 3");

    let acknowledge = format!("backup --to backup --acknowledge {kept}");
    for _ in 0..2 {
        sandbox.expect(&backup, 3, &acknowledge);
    }
    for point in ["", "--to-zxid 0x3"] {
        let offer = format!("oxkeeper restore --from backup/{kept} --check");
        sandbox.expect(&format!("restore --from backup --check {point}"), 1, &offer);
    }
    sandbox.expect("restore --from backup --to wiped --if-empty", 0, "skipped");
    sandbox.expect("backup --to backup --acknowledge other", 1, "Nothing to acknowledge");
    sandbox.expect(&format!("{backup} --acknowledge other"), 3, "Saved");

    sandbox.expect(&acknowledge, 0, "Acknowledged");
    sandbox.expect(&backup, 0, "Saved");
    sandbox.expect("restore --from backup --check", 0, "zxid 0x1:");
    assert_eq!(fs::read(sandbox.path("backup").join(kept)).unwrap(), good);
}

#[test]
fn only_a_saved_download_sets_the_age_of_the_last_backup() {
    let sandbox = Sandbox::new();
    let (server, _client, admin) = sandbox.start("source", "admin.rateLimiterIntervalInMS=0");
    let get = |path: &str| {
        let stream = TcpStream::connect(&admin).unwrap();
        let mut body = Vec::new();
        let response = oxkeeper_cli::servers::http::get(stream, &admin, path, Some("ip"));
        response.unwrap().read_to_end(&mut body).unwrap();
        String::from_utf8_lossy(&body).into_owned()
    };
    let ages = || {
        let metrics = get("/metrics");
        ["any", "scheduled"].map(|it| metrics.contains(&format!("age_seconds{{kind=\"{it}\"")))
    };

    get("/commands/snapshot?persist=false");
    assert_eq!(ages(), [false, false]);
    let backup = format!("backup --server {admin} --to backup --retain 3");
    sandbox.expect(&backup, 0, "Saved");
    assert_eq!(ages(), [true, false]);
    sandbox.expect(&format!("{backup} --retain-days 7"), 0, "Saved");
    assert_eq!(ages(), [true, true]);
    sandbox.expect(&format!("status {}", server.address), 0, "last backup: ");
}

#[test]
fn zxid_regression_fails_one_backup_and_retains_earlier_snapshots() {
    const EPOCH: i64 = 1 << 32;
    let good = Sandbox::new().save("");
    // What 0.3.0 has saved, the downloads, those that fail, and what is left.
    let cases: [[&[i64]; 4]; 4] = [
        [&[4, 9], &[5, 10, 11, 12, 13], &[5], &[4, 9, 11, 12, 13]],
        [&[9], &[6, 7, 3, 10, 11, 12], &[6, 3], &[9, 6, 7, 10, 11, 12]],
        [&[9, 3, 4], &[10, 11, 12], &[10], &[9, 10, 11, 12]],
        [&[EPOCH], &[3], &[], &[EPOCH, 3]],
    ];
    for [old, downloads, failing, left] in cases {
        let sandbox = Sandbox::new();
        let directory = sandbox.path("backup");
        fs::create_dir(&directory).unwrap();
        for (year, zxid) in (2001..).zip(old) {
            fs::write(directory.join(name(year, *zxid)), with_zxid(&good, *zxid)).unwrap();
        }
        for zxid in downloads {
            let server = mock_admin(&[response("200 OK", &with_zxid(&good, *zxid))]);
            let code = if failing.contains(zxid) { 3 } else { 0 };
            sandbox.expect(
                &format!("backup --server {server} --to backup --retain 3"),
                code,
                "Saved",
            );
            if *zxid == 5 {
                sandbox.expect("restore --from backup --check", 1, "higher zxid");
                sandbox.expect("history --from backup --export --before 0x8 /", 1, "ambiguous");
            }
        }
        let saved = archive::list(&directory).unwrap();
        assert_eq!(Vec::from_iter(saved.iter().map(|entry| entry.zxid.0)), left);
        if !failing.is_empty() {
            sandbox.expect("restore --from backup --check", 0, "The zxid fell after");
        }
    }
}

#[test]
fn history_exports_znodes_from_downloaded_snapshots() {
    let sandbox = Sandbox::new();
    let good = sandbox.save("");
    fs::write(sandbox.path("snapshot.20261229"), &good).unwrap();
    fs::write(sandbox.path("truncated"), &good[..good.len() - 21]).unwrap();
    fs::create_dir(sandbox.path("old")).unwrap();
    for (year, zxid) in [(2001, 3), (2003, 9)] {
        fs::write(sandbox.path("old").join(name(year, zxid)), with_zxid(&good, zxid)).unwrap();
    }
    for (source, code, part) in [
        ("old", 0, "1 znodes of /kept as of zxid 0x9"),
        ("old --at 0x3", 0, "as of zxid 0x3"),
        ("old --at 2001-01-01T00:00:00Z", 0, "as of zxid 0x3"),
        ("old --at 0x5", 1, "available: old/snapshot-2001"),
        ("old --before 0x9", 0, "0x3.snap, the newest snapshot before"),
        ("old --before 2003-01-01T00:00:00.5Z", 0, "as of zxid 0x3"),
        ("old --before 0x3", 1, "No snapshot"),
        ("snapshot.20261229", 0, "as of zxid 0x3;"),
        ("snapshot.20261229 --before now", 1, "No snapshot"),
        ("truncated", 1, "no last zxid"),
    ] {
        sandbox.expect(&format!("history --from {source} --export /kept"), code, part);
    }
    sandbox.expect("history --from old /kept", 2, "only --export");
    sandbox.expect("restore --from snapshot.20261229 --check", 0, "zxid 0x3:");
}

#[test]
fn snapshot_command_writes_a_file_unless_persist_is_false() {
    let sandbox = Sandbox::new();
    let options = "admin.rateLimiterIntervalInMS=0\nsnapshot.compression.method=snappy";
    let (_server, client, admin) = sandbox.start("source", options);
    client.create("/a", Some(&[7; 200_000]), &Acl::open(), CreateMode::PERSISTENT, -1).unwrap();
    let download = |query: &str| {
        let mut stream = TcpStream::connect(&admin).unwrap();
        write!(
            stream,
            "GET /commands/snapshot{query} HTTP/1.0\r\nHost: localhost\r\nAuthorization: ip\r\n\r\n"
        )
        .unwrap();
        let mut bytes = Vec::new();
        stream.read_to_end(&mut bytes).unwrap();
        bytes.split_off(bytes.windows(4).position(|it| it == b"\r\n\r\n").unwrap() + 4)
    };
    sandbox.expect(&format!("backup --server {admin} --to backup"), 0, "zxid 0x2");
    let saved = fs::read(sandbox.path("backup").join(&sandbox.saved()[0])).unwrap();
    // More than may run at once, so each must have released its permit.
    for _ in 0..5 {
        assert!(download("?persist=false") == saved);
    }
    let file = sandbox.path("source/version-2/snapshot.2.snappy");
    assert!(!file.exists());
    assert!(download("") == saved && fs::read(file).unwrap() == saved);
}

#[test]
fn a_restore_aborts_a_stalled_download() {
    let sandbox = Sandbox::new();
    let small = sandbox.save("");
    let (_server, client, admin) = sandbox.start("large", "forceSync=no");
    // More than the sockets buffer.
    let data = vec![0; 1_000_000];
    for number in 0..24 {
        let path = format!("/{number}");
        client.create(&path, Some(&data), &Acl::open(), CreateMode::PERSISTENT, -1).unwrap();
    }
    let connect = || TcpStream::connect(&admin).unwrap();
    let path = "/commands/snapshot?persist=false";
    let mut stalled =
        oxkeeper_cli::servers::http::get(connect(), &admin, path, Some("ip")).unwrap();
    let mut restore = connect();
    let head =
        "POST /commands/restore HTTP/1.0\r\nHost: localhost\r\nAuthorization: ip\r\nContent-Length";
    write!(restore, "{head}: {}\r\n\r\n", small.len()).unwrap();
    restore.write_all(&small).unwrap();
    assert!(std::io::read_to_string(restore).unwrap().contains("last_zxid"));
    let error = stalled.read_to_end(&mut Vec::new()).unwrap_err();
    assert_eq!(error.to_string(), "the response is truncated");
}

#[test]
fn backup_reads_credentials_from_the_auth_file() {
    let sandbox = Sandbox::new();
    let digest = sandbox.command("digest backup:secret").output().unwrap().stdout;
    let digest = String::from_utf8(digest).unwrap();
    let options = format!(
        "DigestAuthenticationProvider.superDigest={digest}oxkeeper.admin.snapshot.requireAuth=true"
    );
    let (_server, _client, admin) = sandbox.start("source", &options);
    let backup = format!("backup --server {admin} --to backup");
    sandbox.expect(&backup, 1, "HTTP 403");
    for (text, code, part) in [
        ("backup:wrong", 1, "HTTP 403"),
        ("backup:secret\nother:line", 2, "USER:PASSWORD"),
        ("\u{feff}backup:secret\r\n", 0, "Saved"),
    ] {
        fs::write(sandbox.path("credentials"), text).unwrap();
        sandbox.expect(&format!("{backup} --auth-file credentials"), code, part);
    }
}

#[test]
fn wait_voters_waits_only_for_a_shrink_that_can_happen() {
    let sandbox = Sandbox::new();
    // Voters and wanted voters at each poll. 0 stands for no service, or no size file.
    for (polls, timeout, code, part) in [
        (&[(3, 3)][..], "1", 0, "has at most 3"),
        (&[(5, 0)], "1", 0, "leave when they stop"),
        (&[], "1", 0, "no server is reachable"),
        (&[(5, 5), (0, 3), (3, 3)], "1m", 0, "has at most 3"),
        (&[(0, 3), (5, 3)], "1", 1, "5 voters, size file: 3"),
    ] {
        let page = |(voters, wanted): &(u8, u8)| {
            let serving = voters.min(&1);
            let text = format!(
                "quorum_size {voters}.0\noxkeeper_wanted_voters {wanted}\n\
                 oxkeeper_serving {serving}\n"
            );
            response("200 OK", text.as_bytes())
        };
        let server = mock(polls.iter().map(page).collect());
        sandbox.expect(&format!("wait-voters --max 3 --timeout {timeout} {server}"), code, part);
    }
}

#[test]
fn wait_voters_continues_if_every_server_answers_that_it_is_not_serving() {
    let sandbox = Sandbox::new();
    let server = |status, page: &str| mock(vec![response(status, page.as_bytes()); 4]);
    let down = "oxkeeper_serving 0.0\n";
    for (other, part) in [
        (server("200 OK", "process_open_fds 9.0\n"), "every server answers"),
        (server("200 OK", "oxkeeper_serving 1.0\n"), "without confirmation"),
        (server("503 Service Unavailable", down), "without confirmation"),
        (mock(Vec::new()), "without confirmation"),
    ] {
        let line = format!("wait-voters --max 3 --timeout 1 {} {other}", server("200 OK", down));
        sandbox.expect(&line, 0, part);
    }
}
