//! The requests whose transactions differ between ZooKeeper versions, with their expected replies.

use std::net::SocketAddr;

use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::{Reader, Request, acl, op, open, request};

const UNIMPLEMENTED: i32 = -6;
const NO_AUTH: i32 = -102;
const EPHEMERAL: i32 = 1;
const CONTAINER: i32 = 4;
const WITH_TTL: i32 = 5;
const STAT_BYTES: usize = 68;

pub(super) fn create_container(path: &str) -> Request {
    request::create_as(op::CREATE_CONTAINER, path, Some(b""), &open(), CONTAINER)
}

/// Writes what every version knows below `root`: multis, ephemerals and ACLs.
pub(super) fn write_with_3_4_requests(address: SocketAddr, root: &str) {
    let child = |name: &str| format!("{root}/{name}");
    let mut client = Client::connect(address);
    let read_and_admin = [acl(17, "world", "anyone"), acl(31, "ip", "192.0.2.1")];
    let multi = [
        request::create(&child("multi"), "1"),
        request::check(&child("multi"), 0),
        request::set_data(&child("multi"), Some(b"2"), 0),
        request::create_flags(&child("ephemeral"), EPHEMERAL),
        request::delete(&child("deleted"), -1),
    ];
    let failing = [request::create(&child("never"), ""), request::check(root, 99)];
    client.call_all_ok(&[
        request::create(root, ""),
        request::create(&child("deleted"), ""),
        request::multi(op::MULTI, &multi),
        request::create_acl(&child("protected"), &read_and_admin),
        request::set_acl(&child("multi"), &read_and_admin, 0),
    ]);
    client.call(&request::multi(op::MULTI, &failing));
    assert!(client.exists(&child("ephemeral")) && !client.exists(&child("never")));
    assert_eq!(client.call(&request::set_data(&child("protected"), None, -1)).error, NO_AUTH);
    client.close();
}

/// Sends `create2`, alone and in a multi, to an Oxkeeper server. Each reply must have its Stat.
pub(super) fn write_create2(address: SocketAddr, root: &str) {
    let mut client = Client::connect(address);
    let first = format!("{root}/first");
    let second = format!("{root}/second");
    let multi = [request::create2(&first, "1"), request::create(&second, "2")];
    let replies = client.call_all_ok(&[
        request::create2(root, "x"),
        request::read(op::EXISTS, root, false),
        request::multi(op::MULTI, &multi),
        request::read(op::EXISTS, &first, false),
    ]);
    let mut single = Reader::new(replies[0].body());
    assert_eq!(single.buffer(), Ok(Some(root.as_bytes())));
    assert_eq!(single.take(STAT_BYTES), Ok(replies[1].body()));
    let mut parts = Reader::new(replies[2].body());
    for (kind, path, stat) in [(op::CREATE2, &first, replies[3].body()), (op::CREATE, &second, &[])]
    {
        assert_eq!((parts.int(), parts.byte(), parts.int()), (Ok(kind), Ok(0), Ok(0)));
        assert_eq!(parts.buffer(), Ok(Some(path.as_bytes())));
        assert_eq!(parts.take(stat.len()), Ok(stat));
    }
    client.close();
}

/// Sends containers and TTL nodes to an Oxkeeper server. With 3.4 they must be refused, in their
/// turn and without closing the connection.
pub(super) fn write_containers(address: SocketAddr, root: &str, is_3_4: bool) {
    let child = |name: &str| format!("{root}/{name}");
    let mut client = Client::connect(address);
    let multi = [request::create(&child("beside"), ""), create_container(&child("in-multi"))];
    let replies = client.call_all(&[
        request::create(root, ""),
        create_container(&child("container")),
        request::create_ttl(&child("ttl"), &open(), WITH_TTL, 3_600_000),
        request::multi(op::MULTI, &multi),
        request::create(&child("after"), ""),
    ]);
    let error = if is_3_4 { UNIMPLEMENTED } else { 0 };
    let errors: Vec<i32> = replies.iter().map(|reply| reply.error).collect();
    assert_eq!(errors, [0, error, error, error, 0]);
    assert_eq!(client.exists(&child("beside")), !is_3_4);
    client.close();
}

/// Closes a session whose ephemeral paths together exceed the size limit of 3.4 and 3.5.
pub(super) fn close_large_session(address: SocketAddr, root: &str) {
    let mut client = Client::connect(address);
    client.call_ok(&request::create(root, ""));
    let create = |n| request::create_flags(&format!("{root}/{n:010000}"), EPHEMERAL);
    client.call_all_ok(&(0..120).map(create).collect::<Vec<_>>());
    client.close();
}
