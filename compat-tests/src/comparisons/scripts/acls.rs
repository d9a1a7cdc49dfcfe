//! ACLs: every scheme, permission and operation, addauth, and which ids getACL reveals.

use super::{Script, Setup};
use crate::clients::wire::{Acl, Request, Writer, acl, op, open, request};
use crate::comparisons::script_runner::ScriptRunner;

pub const SCRIPTS: &[Script] = &[
    Script::new("access: valid and invalid lists", Setup::Standard, lists),
    Script::new("access: valid and invalid lists, checked eagerly", Setup::EagerAcl, lists),
    Script::new("access: valid and invalid lists, none checked", Setup::SkipAcl, lists),
    Script::new("access: valid and invalid lists without digest", Setup::NoDigestScheme, lists),
    Script::new("access: each permission for each operation", Setup::Standard, permissions),
    Script::new("access: each permission, checked eagerly", Setup::EagerAcl, permissions),
    Script::new("access: each permission, none checked", Setup::SkipAcl, permissions),
    Script::new("access: addauth", Setup::Standard, add_auth),
    Script::new("access: addauth with SHA-256", Setup::DigestSha256, add_auth),
    Script::new("access: addauth without digest", Setup::NoDigestScheme, add_auth),
    Script::new("access: addauth without a super user", Setup::Defaults, add_auth),
    Script::new("access: ip ranges", Setup::Standard, ip_ranges),
    Script::new("access: getACL shows hashes to admins only", Setup::Standard, masking),
    Script::new("access: setACL versions", Setup::Standard, versions),
    Script::new("access: super", Setup::Standard, super_user),
    Script::new("access: delivery of events", Setup::Standard, events),
];

/// Scheme and id of ACL entries, valid and invalid.
const IDS: &[(&str, &str)] = &[
    ("world", "anyone"),
    ("world", "Anyone"),
    ("world", ""),
    ("world", "anyone "),
    ("World", "anyone"),
    ("", ""),
    ("ip", "127.0.0.1"),
    ("ip", "127.0.0.1/8"),
    ("ip", "10.0.0.0/33"),
    ("ip", "10.0.0.0/32"),
    ("ip", "10.0.0.0/-1"),
    ("ip", "10.0.0.0/0"),
    ("ip", "10.0.0.0/"),
    ("ip", "10.0.0.0/x"),
    ("ip", "10.0.0.256"),
    ("ip", "10.0.0"),
    ("ip", "10.0.0.0.0"),
    ("ip", "::1"),
    ("ip", "::1/128"),
    ("ip", "::1/129"),
    ("ip", "fe80::1/64"),
    ("ip", "1::2::3"),
    ("ip", ""),
    ("ip", "localhost"),
    ("ip", "10.0.0.0/8/8"),
    ("ip", "010.0.0.1"),
    ("ip", "+1.0.0.1"),
    ("ip", " 1.0.0.1"),
    ("ip", "::ffff:1.2.3.4"),
    ("ip", "2001:db8:0:0:0:0:0:1"),
    ("ip", "2001:db8::g"),
    ("ip", "/8"),
    ("ip", "%eth0"),
    ("digest", "u:p"),
    ("digest", "u"),
    ("digest", ""),
    ("digest", ":"),
    ("digest", "u:"),
    ("digest", ":p"),
    ("digest", "a:b:c"),
    ("digest", "::"),
    ("digest", "u:p:"),
    ("digest", "u::"),
    ("digest", "a b:c d"),
    ("auth", ""),
    ("auth", "anything"),
    ("sasl", "user"),
    ("sasl", "user@REALM"),
    ("sasl", "user/host@REALM"),
    ("sasl", ""),
    ("sasl", "a/b/c@d"),
    ("sasl", "@"),
    ("x509", "CN=a"),
    ("x509", "nonsense"),
    ("x509", ""),
    ("x509", "CN=a,O=b,C=DE"),
    ("super", ""),
    ("super", "x"),
    ("ensemble", "x"),
    ("key", "1"),
    ("nonsense", "x"),
];

fn lists(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/lists", ""));
    for authenticated in [false, true] {
        if authenticated {
            client.call_with_xid("a", -4, &request::auth("digest", b"u:p"));
            client.call_with_xid("a", -4, &request::auth("digest", b"v:q"));
            if !client.connections.contains_key("a") {
                client.connect("a");
            }
        }
        for (scheme, id) in IDS {
            let list = [acl(31, scheme, id)];
            client.call("a", &request::create_acl("/lists/n", &list));
            client.call("a", &request::path(op::ACL, "/lists/n"));
            client.call("a", &request::delete("/lists/n", -1));
            client.call("a", &request::create("/lists/o", ""));
            client.call("a", &request::set_acl("/lists/o", &list, -1));
            client.call("a", &request::path(op::ACL, "/lists/o"));
            client.call("a", &request::set_acl("/lists/o", &open(), -1));
            client.call("a", &request::delete("/lists/o", -1));
            client.call(
                "a",
                &request::multi(
                    op::MULTI,
                    &[request::create_acl("/lists/m", &list), request::delete("/lists/m", 0)],
                ),
            );
        }
    }
    let one = |permissions| acl(permissions, "world", "anyone");
    let combinations: [Vec<Acl>; 9] = [
        vec![],
        vec![one(0)],
        vec![one(-1)],
        vec![one(32)],
        vec![one(i32::MAX), one(31)],
        vec![one(31), one(31), one(1)],
        vec![acl(31, "auth", ""), acl(1, "auth", "x"), one(1)],
        vec![acl(31, "digest", "u:p"), acl(31, "digest", "u:p"), acl(30, "digest", "u:p"), one(31)],
        vec![one(31), acl(31, "nonsense", "x")],
    ];
    for list in combinations {
        client.call("a", &request::create_acl("/lists/n", &list));
        client.call("a", &request::path(op::ACL, "/lists/n"));
        client.call("a", &request::create("/lists/o", ""));
        client.call("a", &request::set_acl("/lists/o", &list, -1));
        client.call("a", &request::path(op::ACL, "/lists/o"));
        client.call("a", &request::delete("/lists/o", -1));
        client.call("a", &request::delete("/lists/n", -1));
    }
    client.try_superuser_auth("a");
    client.remove_tree("a", "/lists");
}

/// Requests of every kind for a node and its child, in an order that leaves both as they were.
fn operations(path: &str) -> Vec<Request> {
    let child = format!("{path}/child");
    let new = format!("{path}/new");
    vec![
        request::read(op::EXISTS, path, true),
        request::read(op::DATA, path, true),
        request::read(op::CHILDREN, path, true),
        request::read(op::CHILDREN2, path, true),
        request::path(op::ACL, path),
        request::path(op::ALL_CHILDREN_NUMBER, path),
        request::watches(op::CHECK_WATCHES, path, 3),
        request::add_watch(path, 0),
        request::watches(op::REMOVE_WATCHES, path, 3),
        request::set_data(path, Some(b"x"), 99),
        request::set_data(path, Some(b"x"), -1),
        request::set_acl(path, &open(), 99),
        request::create(&new, ""),
        request::create_flags(&new, 2),
        request::create(&child, ""),
        request::delete(&new, -1),
        request::delete(&child, 99),
        request::delete(&format!("{path}/none"), -1),
        request::multi(op::MULTI, &[request::check(path, -1)]),
        request::multi(op::MULTI, &[request::check(path, 99)]),
        request::multi(op::MULTI, &[request::set_data(path, Some(b"x"), -1)]),
        request::multi(op::MULTI, &[request::create(&new, ""), request::delete(&new, -1)]),
        request::multi(
            op::MULTI_READ,
            &[
                request::read(op::DATA, path, false),
                request::read(op::CHILDREN, path, false),
                request::read(op::DATA, &child, false),
            ],
        ),
    ]
}

fn permissions(client: &mut ScriptRunner) {
    client.connect("admin");
    client.add_superuser_auth("admin");
    client.connect("plain");
    client.connect("user");
    client.call_with_xid("user", -4, &request::auth("digest", b"u:p"));
    client.call("admin", &request::create("/perm", ""));
    for bits in [0, 1, 2, 4, 8, 16, 30, 29, 27, 23, 15, 31, 32] {
        client.note(format!("permissions {bits}"));
        let hashed = "u:Jq7wMyA/w2Vd5WIDAKdu4OIIFEQ=";
        client.call(
            "admin",
            &request::create_acl(
                "/perm/n",
                &[acl(bits, "digest", hashed), acl(1, "ip", "10.0.0.0/8")],
            ),
        );
        client.call("admin", &request::create("/perm/n/child", ""));
        for one in operations("/perm/n") {
            client.call("user", &one);
            client.call("plain", &one);
        }
        client.call("admin", &request::read(op::CHILDREN2, "/perm/n", false));
        client.remove_tree("admin", "/perm/n");
        client.drain("user");
        client.drain("plain");
        client.call("admin", &request::create_acl("/perm/n", &[acl(bits, "ip", "127.0.0.0/8")]));
        for one in operations("/perm/n") {
            client.call("plain", &one);
        }
        client.remove_tree("admin", "/perm/n");
        client.drain("plain");
    }
    client.remove_tree("admin", "/perm");
}

fn add_auth(client: &mut ScriptRunner) {
    let cases: &[(&str, &[u8])] = &[
        ("digest", b"u:p"),
        ("digest", b"u:p"),
        ("digest", b"v:q"),
        ("digest", b"nocolon"),
        ("digest", b""),
        ("digest", b":"),
        ("digest", b"a:b:c"),
        ("digest", b"super:wrong"),
        ("digest", b"super:secret"),
        ("digest", b"\xff\xfe:x"),
        ("ip", b""),
        ("ip", b"10.0.0.1"),
        ("auth", b"x"),
        ("world", b"anyone"),
        ("sasl", b""),
        ("sasl", b"user"),
        ("x509", b"CN=a"),
        ("super", b""),
        ("nonsense", b"x"),
        ("", b""),
        ("Digest", b"u:p"),
        ("ensemble", b"x"),
        ("key", b"1"),
    ];
    for (scheme, data) in cases {
        client.connect("a");
        client.call_with_xid("a", -4, &request::auth(scheme, data));
        client.call("a", &request::without_body(op::WHO_AM_I));
        client.call("a", &request::create_acl("/auth", &[acl(31, "auth", "")]));
        client.call("a", &request::path(op::ACL, "/auth"));
        client.call("a", &request::delete("/auth", -1));
        client.connect("b");
        client.call("b", &request::without_body(op::CLOSE_SESSION));
    }
    client.note("ids add up");
    client.connect("a");
    for (scheme, data) in cases.iter().take(4) {
        client.call("a", &request::auth(scheme, data));
        client.call("a", &request::without_body(op::WHO_AM_I));
    }
    client.note("other xids and packet types");
    client.connect("a");
    for (xid, kind) in [(-4, 1), (5, -1), (0, 100), (-2, 0)] {
        let body = Writer::new().int(kind).string("digest").string("u:p");
        client.call_with_xid("a", xid, &Request::raw(op::AUTH, format!("type {kind}"), body));
    }
    client.call("a", &request::without_body(op::WHO_AM_I));
    client.note("a failure closes the connection, not the session");
    client.call("a", &request::create_flags("/auth-e", 1));
    let kept = client.connections.get("a").map(|line| (line.session, line.password.clone()));
    client.call_with_xid("a", -4, &request::auth("nonsense", b"x"));
    client.expect_close("a");
    if let Some((session, password)) = kept {
        let connect = crate::clients::connection::ConnectRequest {
            session,
            password: Some(password),
            ..Default::default()
        };
        client.connect_with("a", &connect);
        client.call("a", &request::read(op::EXISTS, "/auth-e", false));
        client.call("a", &request::delete("/auth-e", -1));
    }
}

fn ip_ranges(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/ip", ""));
    for (at, range) in [
        "127.0.0.1",
        "127.0.0.2",
        "127.0.0.1/32",
        "127.0.0.0/31",
        "127.0.0.2/31",
        "127.255.0.0/8",
        "128.0.0.0/1",
        "0.0.0.0/1",
        "255.0.0.0/0",
        "126.0.0.0/7",
        "::1",
        "::ffff:127.0.0.1",
        "0:0:0:0:0:ffff:7f00:1",
        "::/0",
        "127.1.2.3/9",
    ]
    .iter()
    .enumerate()
    {
        let path = format!("/ip/{at}");
        client.call(
            "a",
            &request::create_acl(&path, &[acl(1, "ip", range), acl(24, "world", "anyone")]),
        );
        client.call("a", &request::read(op::DATA, &path, false));
        client.call("a", &request::path(op::ACL, &path));
    }
    client.remove_tree("a", "/ip");
}

fn masking(client: &mut ScriptRunner) {
    client.connect("admin");
    client.add_superuser_auth("admin");
    client.connect("plain");
    client.connect("user");
    client.call_with_xid("user", -4, &request::auth("digest", b"u:p"));
    for (at, client_names) in [0, 1, 2, 16, 17, 31].into_iter().enumerate() {
        let path = format!("/mask{at}");
        let list = [
            acl(client_names, "world", "anyone"),
            acl(31, "digest", "u:Jq7wMyA/w2Vd5WIDAKdu4OIIFEQ="),
            acl(1, "digest", ":odd"),
            acl(1, "digest", "other:hash"),
            acl(1, "ip", "10.0.0.1/8"),
            acl(1, "sasl", "somebody"),
        ];
        client.call("admin", &request::create_acl(&path, &list));
        for name in ["admin", "plain", "user"] {
            client.call(name, &request::path(op::ACL, &path));
        }
        client.call("admin", &request::delete(&path, -1));
    }
}

fn versions(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/versions", ""));
    for version in [-1, 0, 1, 1, 2, -2, i32::MAX, i32::MIN, -1] {
        client.call("a", &request::set_acl("/versions", &open(), version));
        client.call("a", &request::path(op::ACL, "/versions"));
    }
    client.call("a", &request::set_acl("/versions/none", &open(), -1));
    client.call("a", &request::set_acl("/versions/none", &[], -1));
    client.call("a", &request::delete("/versions", 0));
}

fn super_user(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create_acl("/super", &[acl(0, "world", "anyone")]));
    for one in operations("/super") {
        client.call("a", &one);
    }
    client.add_superuser_auth("a");
    client.call("a", &request::without_body(op::WHO_AM_I));
    for one in operations("/super") {
        client.call("a", &one);
    }
    client.call("a", &request::create_acl("/super/auth", &[acl(31, "auth", "")]));
    client.call("a", &request::path(op::ACL, "/super/auth"));
    client.remove_tree("a", "/super");
}

/// Sends events only to clients that may read the node, but uses up their one-shot watches in any
/// case.
fn events(client: &mut ScriptRunner) {
    let hashed = "u:Jq7wMyA/w2Vd5WIDAKdu4OIIFEQ=";
    let private = [acl(31, "digest", hashed)];
    client.connect("writer");
    client.call_with_xid("writer", -4, &request::auth("digest", b"u:p"));
    client.connect("reader");
    client.call_with_xid("reader", -4, &request::auth("digest", b"u:p"));
    client.connect("stranger");
    client.call("writer", &request::create("/ev", ""));
    let client_names = ["reader", "stranger"];
    client.note("a missing node, then created with a restrictive ACL");
    for name in client_names {
        client.call(name, &request::read(op::EXISTS, "/ev/n", true));
        client.call(name, &request::read(op::CHILDREN, "/ev", true));
    }
    client.call("writer", &request::create_acl("/ev/n", &private));
    for name in &client_names {
        client.drain(name);
    }
    client.note("the watch without permission is used up");
    for name in client_names {
        client.call(name, &request::watches(op::CHECK_WATCHES, "/ev/n", 3));
    }
    client.note("an ACL that is restricted after the watch was set");
    client.call("writer", &request::create("/ev/m", ""));
    for name in client_names {
        client.call(name, &request::read(op::DATA, "/ev/m", true));
        client.call(name, &request::read(op::CHILDREN, "/ev/m", true));
        client.call(name, &request::add_watch("/ev", 1));
        client.call(name, &request::add_watch("/ev/m", 0));
    }
    for one in [
        request::set_acl("/ev/m", &private, -1),
        request::set_data("/ev/m", Some(b"secret"), -1),
        request::create_acl("/ev/m/child", &open()),
        request::create_acl("/ev/m/hidden", &private),
        request::set_data("/ev/m/child", Some(b"x"), -1),
        request::set_data("/ev/m/hidden", Some(b"x"), -1),
        request::delete("/ev/m/child", -1),
        request::delete("/ev/m/hidden", -1),
        request::multi(
            op::MULTI,
            &[request::set_data("/ev/m", None, -1), request::create_acl("/ev/m/k", &private)],
        ),
        request::delete("/ev/m/k", -1),
        request::delete("/ev/m", -1),
        request::delete("/ev/n", -1),
    ] {
        client.call("writer", &one);
        for name in &client_names {
            client.drain(name);
        }
    }
    client.note("an identity added later applies to later events");
    client.call("writer", &request::create_acl("/ev/l", &private));
    client.call_with_xid("stranger", -4, &request::auth("digest", b"u:p"));
    client.call("writer", &request::set_data("/ev/l", None, -1));
    for name in &client_names {
        client.drain(name);
    }
    client.note("WRITE alone does not show an event");
    client.call(
        "writer",
        &request::create_acl("/ev/w", &[acl(2, "world", "anyone"), acl(31, "digest", "z:z")]),
    );
    for name in &client_names {
        client.drain(name);
    }
    client.add_superuser_auth("writer");
    client.remove_tree("writer", "/ev");
    for name in &client_names {
        client.drain(name);
    }
}
