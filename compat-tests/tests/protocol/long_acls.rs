//! Long ACLs and many identities: what fits into a transaction is served with linear work, and the
//! rest is refused before it is built.

use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::{Request, acl, op, request};
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject};
use std::fs;

const BAD_ARGUMENTS: i32 = -8;
const AUTH_FAILED: i32 = -115;

fn auth_request(number: usize) -> Request {
    request::auth("digest", format!("user{number}:password").as_bytes())
}

fn peak_memory_mib(server: &Server) -> u64 {
    let status = fs::read_to_string(format!("/proc/{}/status", server.process_id()))
        .expect("the server runs");
    let kib = status.lines().find_map(|line| {
        line.strip_prefix("VmHWM:")?.trim().strip_suffix(" kB")?.parse::<u64>().ok()
    });
    kib.expect("Linux reports it") >> 10
}

#[test]
fn an_auth_acl_that_expands_beyond_the_transaction_limit_is_rejected() {
    let server = Server::start(Subject::Oxkeeper, &Options::test_defaults());
    let mut client = Client::connect(server.address());
    assert!((0..500).all(|number| client.call(&auth_request(number)).error == 0));
    let auth = |count: usize| {
        (0..count).map(|number| acl(31, "auth", &number.to_string())).collect::<Vec<_>>()
    };
    assert_eq!(client.call(&request::create_acl("/fits", &auth(50))).error, 0);
    let creates: Vec<Request> =
        (0..100).map(|number| request::create_acl(&format!("/n{number}"), &auth(50))).collect();
    for request in [
        request::create_acl("/n", &auth(5000)),
        request::set_acl("/fits", &auth(5000), -1),
        request::multi(op::MULTI, &creates),
    ] {
        assert_eq!(client.call(&request).error, BAD_ARGUMENTS);
    }
    assert_eq!(
        client.call(&request::create("/n0", "")).error,
        0,
        "the multi has left nothing behind"
    );
    assert!(peak_memory_mib(&server) < 150, "{} MiB", peak_memory_mib(&server));
    assert_eq!(
        fs::read_to_string(server.log_path())
            .expect("a log")
            .matches("Rejected a request of session ")
            .count(),
        3
    );
}

#[test]
fn exceeding_the_identity_limit_affects_only_that_connection() {
    let server = Server::start(Subject::Oxkeeper, &Options::test_defaults());
    let mut client = Client::connect(server.address());
    let mut other = Client::connect(server.address());
    // The client's address is its first identity.
    let requests: Vec<Request> = (0..8191).map(auth_request).collect();
    for batch in requests.chunks(500) {
        client.call_all_ok(batch);
    }
    assert_eq!(client.call(&auth_request(8191)).error, AUTH_FAILED);
    assert!(server.log_tail().contains("8192 identities per connection"));
    assert_eq!(other.call(&request::create("/n", "")).error, 0);
}

/// With work in proportion to entries times operations, each of the multis here would block the
/// server for minutes.
#[test]
fn large_multis_succeed_on_a_znode_with_a_long_acl() {
    const OPERATIONS: usize = 30_000;
    let server = Server::start(Subject::Oxkeeper, &Options::test_defaults());
    let mut client = Client::connect(server.address());
    let other_hosts =
        (0..38_000).map(|number| acl(31, "ip", &format!("10.0.{}.{}", number >> 8, number & 255)));
    let entries: Vec<_> = other_hosts.chain([acl(31, "ip", "127.0.0.0/8")]).collect();
    assert_eq!(client.call(&request::create_acl("/n", &entries)).error, 0);
    assert_eq!(client.call(&request::add_watch("/n", 0)).error, 0);
    let many = |one: fn() -> Request| (0..OPERATIONS).map(|_| one()).collect::<Vec<_>>();
    assert_eq!(
        client
            .call(&request::multi(op::MULTI_READ, &many(|| request::read(op::DATA, "/n", false))))
            .error,
        0
    );
    assert!(
        client
            .call(&request::multi(op::MULTI, &many(|| request::set_data("/n", None, -1))))
            .is_ok()
    );
}
