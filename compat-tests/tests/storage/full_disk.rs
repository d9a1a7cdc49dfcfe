//! Fills a real disk: a small tmpfs, which needs root. Writes fail, reads continue, no acknowledged
//! write is lost, even if the server is killed and restarted in this state, and it recovers by
//! itself when there is space again.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::sync::atomic::Ordering;

use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::request;
use oxkeeper_compat_tests::environment::small_disk::SmallDisk;
use oxkeeper_compat_tests::loads::load::{Load, wait_for_replies};
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject, TemporaryDirectory};

/// No session expires during the test: its end would be a write at an arbitrary moment, and the
/// test counts the refusals in the log.
const SESSION_TIMEOUT_MS: i32 = 600_000;
const NO_SPACE: &str = "No space left for the transaction log";

fn count(server: &Server, text: &str) -> usize {
    server.log().lines().filter(|line| line.contains(text)).count()
}

/// Makes every snapshot larger than the space that a restart gains when it cuts the log's prepared
/// end off.
fn create_large_node(address: SocketAddr) {
    let mut client = try_connect(address).expect("a session");
    client.call_ok(&request::create("/large", &"l".repeat(512 << 10)));
}

fn try_connect(address: SocketAddr) -> Option<Client> {
    Client::try_connect_with(address, None, SESSION_TIMEOUT_MS)
}

/// Fills the disk while no snapshot is being written. That one would fail and give its space back.
fn fill_between_snapshots(server: &Server, disk: &SmallDisk) {
    server.wait_until("a moment without a snapshot", || {
        server.pause();
        let files = fs::read_dir(disk.path.join("data/version-2")).expect("the data directory");
        let is_quiet = !files.map(|file| file.expect("a file").file_name()).any(|name| {
            name.to_str().is_some_and(|name| name.starts_with("oxkeeper.tmp.snapshot."))
        });
        if is_quiet {
            disk.fill();
        }
        server.resume();
        is_quiet
    });
}

#[test]
fn a_full_disk_stops_only_writes() {
    let directory = TemporaryDirectory::new();
    let disk = SmallDisk::mount(directory.path.join("small"));
    let data = disk.path.join("data");
    let options = Options::test_defaults()
        .line("forceSync", "yes")
        .line("maxSessionTimeout", &SESSION_TIMEOUT_MS.to_string())
        .line("preAllocSize", "64")
        .line("snapCount", "2000")
        .line("dataDir", &data.display().to_string());
    let mut server = Server::start_in(Subject::Oxkeeper, &options, &directory.path);
    let address = server.address();
    create_large_node(address);
    let mut reader = Client::connect(address);
    let mut load = Load::new(4, 16, 31);
    load.run(address, |progress| wait_for_replies(progress, 1000));
    load.verify_with(&mut reader);

    for round in 1..=3 {
        let refused = load.refused();
        load.run(address, |progress| {
            fill_between_snapshots(&server, &disk);
            server.wait_until("a refusal", || count(&server, NO_SPACE) >= round);
            wait_for_replies(progress, progress.load(Ordering::Relaxed) + 300);
        });
        assert!(load.refused() > refused, "round {round}: no write was refused");
        // Reads continue and return exactly the acknowledged writes.
        load.verify_with(&mut reader);
        assert!(try_connect(address).is_none(), "opening a session needs a write");
        if round == 2 {
            server.kill();
            server.restart();
            reader = Client::resume(address, &reader.session);
            load.verify_with(&mut reader);
            // The snapshot at the start fails, but the server runs.
            server.wait_for_log("Failed to write snapshot");
        }
        assert_eq!(count(&server, NO_SPACE), round, "one log line for all writes");
        disk.free_space();
        server.wait_until("the recovery", || try_connect(address).is_some());
        let acknowledged = load.acknowledged();
        load.run(address, |progress| wait_for_replies(progress, 1000));
        assert!(load.acknowledged() > acknowledged + 500, "writes succeed again");
        load.verify_with(&mut reader);
    }
    server.kill();
    server.restart();
    load.verify(address);
    assert_eq!(server.terminate().code(), Some(0));
}

/// The free bytes are the same before and after the cure.
#[test]
fn writes_resume_when_inodes_are_freed() {
    let directory = TemporaryDirectory::new();
    let disk = SmallDisk::mount(directory.path.join("small"));
    disk.limit_inodes(64);
    let options = Options::test_defaults()
        .line("preAllocSize", "64")
        .line("dataDir", &disk.path.join("data").display().to_string());
    let mut server = Server::start_in(Subject::Oxkeeper, &options, &directory.path);
    let address = server.address();
    let others = disk.path.join("others");
    fs::create_dir(&others).expect("a directory");
    let is_made = |number: &u32| File::create(others.join(number.to_string())).is_ok();
    assert!((0..64).take_while(is_made).count() < 64, "the inodes have no limit");

    // The first transaction needs a new log.
    assert!(try_connect(address).is_none(), "a session needs a write");
    server.wait_for_log(NO_SPACE);
    fs::remove_dir_all(&others).expect("removable");
    server.wait_until("the recovery", || try_connect(address).is_some());
    assert_eq!(server.terminate().code(), Some(0));
}
