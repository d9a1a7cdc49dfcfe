//! The limits of `docs/reference/limits.md`: input beyond one is refused, and below it memory grows
//! linearly.
//! Each server runs under a cap on its memory and its processor time, which end it if it needs
//! more. With `--nocapture` the tests print the page's table of growth.

use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::connection::ReceiveError;
use oxkeeper_compat_tests::clients::wire::{Request, Writer, acl, multi_errors, op, request};
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject};
use std::fs;
use std::process::Command;

const MARSHALLING_ERROR: i32 = -5;
const BAD_ARGUMENTS: i32 = -8;
const QUOTA_EXCEEDED: i32 = -125;
const EPHEMERAL: i32 = 1;
/// What a server may take beyond its idle size, and its processor time.
const CAP_KIB: u64 = 512 << 10;
const CAP_SECONDS: u64 = 60;

struct LimitedServer {
    server: Server,
    client: Client,
}

impl LimitedServer {
    fn start(options: &Options) -> Self {
        let server = Server::start(Subject::Oxkeeper, options);
        let client = Client::connect(server.address());
        let limited = Self { server, client };
        let data = format!("--data={}", (limited.kib("VmData:") + CAP_KIB) << 10);
        let process = limited.server.process_id().to_string();
        let limits = ["--pid", &process, &data, &format!("--cpu={CAP_SECONDS}")];
        assert!(Command::new("prlimit").args(limits).status().expect("prlimit runs").success());
        limited
    }

    fn kib(&self, key: &str) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.server.process_id()));
        let status = status.expect("the server runs");
        let value = status.lines().find_map(|line| line.strip_prefix(key)?.strip_suffix("kB"));
        value.and_then(|kib| kib.trim().parse().ok()).expect("Linux reports it")
    }

    fn cpu_ms(&self) -> f64 {
        let threads = fs::read_dir(format!("/proc/{}/task", self.server.process_id()));
        let ns = threads.expect("the server runs").flatten().filter_map(|thread| {
            let text = fs::read_to_string(thread.path().join("schedstat")).ok()?;
            text.split(' ').next()?.parse::<u64>().ok()
        });
        ns.sum::<u64>() as f64 / 1e6
    }

    /// Returns the first error of a multi, or 0.
    fn multi(&mut self, parts: impl Iterator<Item = Request>) -> i32 {
        let reply = self.client.call(&request::multi(op::MULTI, &parts.collect::<Vec<_>>()));
        match reply.error {
            0 => multi_errors(&reply.payload).into_iter().find(|error| *error != 0).unwrap_or(0),
            error => error,
        }
    }

    fn fill(&mut self, count: usize, flags: i32) {
        for first in (0..count).step_by(1000) {
            let create = |number| request::create_flags(&format!("/{number}"), flags);
            assert_eq!(self.multi((first..first + 1000).map(create)), 0);
        }
    }
}

#[test]
fn input_beyond_a_limit_is_refused() {
    let mut limited = LimitedServer::start(&Options::test_defaults());
    // Lengths and counts that only announce gigabytes.
    let huge = [
        (op::CREATE, Writer::new().int(i32::MAX)),
        (op::CREATE, Writer::new().string("/a").int(i32::MAX)),
        (op::CREATE, Writer::new().string("/a").buffer(None).int(i32::MAX)),
        (op::SET_WATCHES, Writer::new().long(0).int(i32::MAX)),
    ];
    for (op, body) in huge {
        assert_eq!(limited.client.call(&Request::raw(op, "huge", body)).error, MARSHALLING_ERROR);
    }
    let long = |number| format!("/{number}{}", "n".repeat(900_000));
    let errors = [0, 1, 2, 3]
        .map(|n| limited.client.call(&request::create_flags(&long(n), EPHEMERAL)).error);
    assert_eq!(errors, [0, 0, QUOTA_EXCEEDED, QUOTA_EXCEEDED]);
    assert_eq!(
        limited.client.call(&request::create("/zookeeper/quota/zookeeper_limits", "")).error,
        BAD_ARGUMENTS
    );
    let log = limited.server.log();
    assert_eq!(log.matches("set closeSessionTxn.enabled=false").count(), 1, "{log}");
    assert_eq!(log.matches("Set quotas on znodes below the root").count(), 1, "{log}");
    limited.client.call_ok(&request::without_body(op::CLOSE_SESSION));

    let mut client = Client::connect(limited.server.address());
    client.connection.send(&i32::MAX.to_be_bytes());
    assert_eq!(client.try_receive(), Err(ReceiveError::Closed));
    Client::connect(limited.server.address());
}

/// Runs a load at one size and at ten times that size, each on a new server.
fn assert_linear_growth(label: &str, size: usize, load: fn(&mut LimitedServer, usize)) {
    let [(ms, kib), (ten_ms, ten_kib)] = [size, 10 * size].map(|size| {
        let mut limited = LimitedServer::start(&Options::test_defaults());
        let ms = limited.cpu_ms();
        let kib = limited.kib("VmHWM:");
        load(&mut limited, size);
        (limited.cpu_ms() - ms, limited.kib("VmHWM:").saturating_sub(kib))
    });
    println!("| {label} | {size} | {ms:.0} ms, {kib} KiB | {ten_ms:.0} ms, {ten_kib} KiB |");
    // Tables double, and the allocator takes memory in pieces.
    assert!(ten_kib <= 20 * kib.max(1024), "{label}: {kib} KiB, and then {ten_kib} KiB");
}

#[test]
fn memory_grows_linearly_with_children() {
    assert_linear_growth("children of one znode, created and listed", 5000, |limited, count| {
        limited.fill(count, 0);
        limited.client.call_ok(&request::read(op::CHILDREN, "/", false));
    });
}

#[test]
fn memory_grows_linearly_with_ephemerals() {
    assert_linear_growth(
        "ephemerals of one session, created and closed",
        5000,
        |limited, count| {
            limited.fill(count, EPHEMERAL);
            limited.client.call_ok(&request::without_body(op::CLOSE_SESSION));
        },
    );
}

#[test]
fn memory_grows_linearly_with_multi_operations() {
    assert_linear_growth("operations of one multi", 1500, |limited, count| {
        assert_eq!(limited.multi((0..count).map(|n| request::create(&format!("/{n}"), ""))), 0);
    });
}

#[test]
fn memory_grows_linearly_with_data_size() {
    assert_linear_growth("bytes of data, set 20 times", 100_000, |limited, bytes| {
        let set = request::set_data("/", Some(&vec![7; bytes]), -1);
        for _ in 0..20 {
            limited.client.call_ok(&set);
        }
    });
}

#[test]
fn memory_grows_linearly_with_path_depth() {
    assert_linear_growth("levels of a path, set 200 times", 50, |limited, levels| {
        assert_eq!(limited.multi((1..=levels).map(|n| request::create(&"/a".repeat(n), ""))), 0);
        let set = |n| request::set_data(&"/a".repeat(levels), Some(&vec![7; n]), -1);
        for n in 0..200 {
            limited.client.call_ok(&set(n));
        }
    });
}

#[test]
fn memory_grows_linearly_with_acl_entries() {
    assert_linear_growth("entries of an ACL", 2000, |limited, count| {
        let entries: Vec<_> = (0..count).map(|n| acl(31, "digest", &format!("{n}:x"))).collect();
        limited.client.call_ok(&request::create_acl("/a", &entries));
    });
}

#[test]
fn memory_grows_linearly_with_watches() {
    assert_linear_growth("watches of one connection", 5000, |limited, count| {
        let paths: Vec<String> = (0..count).map(|n| format!("/absent/{n}")).collect();
        let paths: Vec<&str> = paths.iter().map(String::as_str).collect();
        limited.client.call_ok(&request::set_watches(0, &[&[], &paths, &[]]));
    });
}
