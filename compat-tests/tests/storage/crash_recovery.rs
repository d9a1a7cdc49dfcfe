//! Repeated kill -9 under write load on the same directory: no acknowledged write is lost or
//! applied twice, sessions keep their ephemerals, and expired ones lose them. A Java server takes
//! over the directory from time to time. Also tests SIGTERM and SIGSTOP.
//!
//! `OXKEEPER_KILL_CYCLES` sets the number of cycles (CI: 100), `OXKEEPER_SEED` the load. kill -9
//! does not test fsync: `fsync.rs` and the simulator do.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use oxkeeper_compat_tests::loads::load::{Load, wait_for_replies};
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject, TemporaryDirectory};
use oxkeeper_testkit::{Wait, rng, seed};

const CLIENTS: usize = 6;
const DEPTH: usize = 32;

fn number(variable: &str, default: u64) -> u64 {
    std::env::var(variable)
        .map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("{variable}={text}")))
}

/// Short logs and many snapshots, so that kills hit all of them.
fn options() -> Options {
    Options::test_defaults()
        .line("forceSync", "yes")
        .line("preAllocSize", "64")
        .line("snapCount", "500")
}

/// For tests in which ZooKeeper takes over at times, and must accept the sessions' passwords.
fn rollback_options() -> Options {
    options().line("oxkeeper.compatibleWith", "3.9")
}

/// Writes zoo.cfg again, since another server may have replaced it.
fn restart(server: &mut Server) {
    server.write_configuration();
    server.restart();
}

/// Runs a Java server on the directory: it must find our writes, and leave some of its own.
fn java_in_between(load: &mut Load, directory: &Path, replies: u64) {
    let mut java = Server::start_in(Subject::Java39, &options(), directory);
    load.verify(java.address());
    let address = java.address();
    load.run(address, |progress| {
        wait_for_replies(progress, replies);
        java.kill();
    });
}

#[test]
fn kill_9_neither_loses_nor_repeats_acknowledged_writes() {
    let cycles = number("OXKEEPER_KILL_CYCLES", 100);
    let mut random = rng();
    let directory = TemporaryDirectory::new();
    let mut load = Load::new(CLIENTS, DEPTH, seed());
    let mut server = Server::start_in(Subject::Oxkeeper, &rollback_options(), &directory.path);
    for cycle in 0..cycles {
        let address = server.address();
        load.verify(address);
        let is_long = cycle % 33 == 10;
        if cycle % 11 == 5 {
            load.abandon_session(address);
        }
        let replies = random.u64(..1500);
        load.run(address, |progress| {
            wait_for_replies(progress, replies);
            if is_long {
                // Long enough for some abandoned sessions to expire during the run.
                std::thread::sleep(Duration::from_millis(1200 + random.u64(..800)));
            }
            server.kill();
        });
        if cycle % 5 == 3 {
            // Kills the server again during its start.
            let mut early =
                Server::spawn_in(Subject::Oxkeeper, &rollback_options(), &directory.path);
            std::thread::sleep(Duration::from_millis(random.u64(..25)));
            early.kill();
        }
        if cycle % 33 == 20 {
            java_in_between(&mut load, &directory.path, 200 + random.u64(..500));
        }
        restart(&mut server);
    }
    // The abandoned sessions expire, and only their nodes are deleted.
    Wait::DEFAULT.every(Duration::from_millis(100)).until("the expiry of sessions", || {
        load.verify(server.address());
        !load.has_unexpired_sessions()
    });
    println!(
        "{cycles} kills, {} acknowledged writes, {} sessions expired",
        load.acknowledged(),
        load.expired_sessions()
    );
    assert!(
        load.acknowledged() > cycles * 100,
        "a load of {} writes is too small",
        load.acknowledged()
    );
    assert_eq!(server.terminate().code(), Some(0));
}

#[test]
fn sigterm_under_load_exits_with_0_and_loses_no_write() {
    let directory = TemporaryDirectory::new();
    let mut load = Load::new(CLIENTS, DEPTH, 7);
    let mut server = Server::start_in(Subject::Oxkeeper, &rollback_options(), &directory.path);
    for round in 0..5 {
        let address = server.address();
        load.run(address, |progress| {
            wait_for_replies(progress, 300 * round);
            let status = server.terminate();
            assert_eq!(status.code(), Some(0), "{}", server.log_tail());
        });
        if round == 2 {
            java_in_between(&mut load, &directory.path, 300);
        }
        restart(&mut server);
        load.verify(server.address());
    }
}

#[test]
fn a_paused_server_resumes() {
    let mut load = Load::new(CLIENTS, DEPTH, 8);
    let mut server = Server::start(Subject::Oxkeeper, &options());
    let address = server.address();
    for _ in 0..3 {
        load.run(address, |progress| {
            wait_for_replies(progress, 300);
            server.pause();
            let before = progress.load(Ordering::Relaxed);
            // Longer than the shortest session timeout, shorter than that of the load.
            std::thread::sleep(Duration::from_millis(1500));
            server.resume();
            wait_for_replies(progress, before + 1000);
        });
        load.verify(address);
    }
    server.kill();
    server.restart();
    load.verify(address);
}

#[test]
fn a_second_server_on_the_same_port_or_directory_does_not_start() {
    let directory = TemporaryDirectory::new();
    let server = Server::start_in(Subject::Oxkeeper, &options(), &directory.path);
    let other = TemporaryDirectory::new();
    let taken = options().line("clientPort", &server.port.to_string());
    let status = Server::spawn_in(Subject::Oxkeeper, &taken, &other.path).wait_for_exit();
    assert_eq!(status.code(), Some(1), "a used port, as in Java");
    let mut second = Server::spawn_in(Subject::Oxkeeper, &options(), &directory.path);
    assert_eq!(second.wait_for_exit().code(), Some(3), "a directory in use: {}", second.log_tail());
    // The first server is not affected.
    let mut load = Load::new(2, 8, 9);
    load.run(server.address(), |progress| wait_for_replies(progress, 100));
    load.verify(server.address());
}

#[test]
fn a_start_is_refused_while_another_process_has_the_log_open_for_writing() {
    let mut load = Load::new(2, 8, 10);
    let mut server = Server::start(Subject::Oxkeeper, &Options::test_defaults());
    load.run(server.address(), |progress| wait_for_replies(progress, 100));
    server.kill();

    let log = server.data_directory().join("version-2/log.1");
    let writer = fs::File::options().write(true).open(&log).expect("the only log");
    server.spawn();
    assert_eq!(server.wait_for_exit().code(), Some(3), "{}", server.log_tail());

    drop(writer);
    server.restart();
    load.verify(server.address());
}

#[test]
fn the_service_user_starts_after_a_start_as_root() {
    const NOBODY: u32 = 65534;
    let mut load = Load::new(2, 8, 11);
    let mut server = Server::start(Subject::Oxkeeper, &options());
    load.run(server.address(), |progress| wait_for_replies(progress, 100));
    server.kill();

    // The build directory may be private.
    let binary = server.directory.join("oxkeeper");
    fs::copy(oxkeeper_compat_tests::servers::subject::oxkeeper_binary(), &binary).expect("a copy");
    server.binary = Some(binary);
    server.user = Some(NOBODY);
    server.spawn();
    assert_eq!(server.wait_for_exit().code(), Some(3), "the directory is not writable");

    let files = server.data_directory().join("version-2");
    let entries = || fs::read_dir(&files).expect("a directory").map(|it| it.expect("an entry"));
    for path in entries().map(|entry| entry.path()).chain([files.clone(), server.data_directory()])
    {
        chown(path, Some(NOBODY), None).expect("root");
    }

    // Root adds logs and snapshots to the directory of the service user.
    for user in [None, Some(NOBODY)] {
        server.user = user;
        server.restart();
        load.run(server.address(), |progress| wait_for_replies(progress, 1000));
        load.verify(server.address());
        server.kill();
        for entry in entries() {
            assert_eq!(entry.metadata().expect("a file").uid(), NOBODY, "{entry:?}");
        }
    }
}
