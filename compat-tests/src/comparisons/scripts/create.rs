//! All create operations: modes, TTLs, containers, ephemerals, and the parent's counters.

use super::{Script, Setup};
use crate::clients::wire::{Request, acl, op, open, request};
use crate::comparisons::script_runner::ScriptRunner;

pub const SCRIPTS: &[Script] = &[
    Script::new("create: modes of each operation", Setup::Standard, modes),
    Script::new("create: modes with TTL nodes switched on", Setup::ExtendedTypes, modes),
    Script::new("create: modes with TTL nodes of 3.5.3", Setup::Emulate353, modes),
    Script::new("create: TTL values", Setup::ExtendedTypes, ttl_values),
    Script::new("create: TTL values in the encoding of 3.5.3", Setup::Emulate353, ttl_values),
    Script::new("create: TTL values with TTL nodes switched off", Setup::Standard, ttl_values),
    Script::new("create: order of checks", Setup::Standard, order),
    Script::new("create: order of checks with eager access checks", Setup::EagerAcl, order),
    Script::new("create: below an ephemeral", Setup::ExtendedTypes, below_ephemeral),
    Script::new("create: data", Setup::Standard, data),
    Script::new("create: Stat of node and parent", Setup::Standard, stats),
    Script::new("create: containers", Setup::Standard, containers),
];

/// Omits createTTL with another mode and a negative TTL, which crashes a Java server
/// (`tests/protocol/harmful_requests.rs`).
fn all_modes() -> Vec<Request> {
    let mut requests = Vec::new();
    for flags in [0, 1, 2, 3, 4, 5, 6, 7, 8, -1, 100, i32::MIN, i32::MAX] {
        for code in [op::CREATE, op::CREATE2, op::CREATE_CONTAINER] {
            requests.push(request::create_as(code, "/modes/n", Some(b"d"), &open(), flags));
        }
        requests.push(request::create_ttl("/modes/n", &open(), flags, 60_000));
    }
    requests
}

fn modes(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/modes", ""));
    for one in all_modes() {
        client.call("a", &one);
        client.call("a", &request::read(op::DATA, "/modes/n", false));
        client.call("a", &request::create("/modes/n/child", ""));
        client.call("a", &one);
        client.call("a", &request::read(op::CHILDREN2, "/modes", false));
        client.remove_tree("a", "/modes");
        client.call("a", &request::create("/modes", ""));
        client.note("in a multi");
        client.call("a", &request::multi(op::MULTI, std::slice::from_ref(&one)));
        client.call(
            "a",
            &request::multi(
                op::MULTI,
                &[request::check("/modes", 0), one, request::check("/modes", 1)],
            ),
        );
        client.remove_tree("a", "/modes");
        client.call("a", &request::create("/modes", ""));
    }
    client.remove_tree("a", "/modes");
}

fn ttl_values(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/ttl", ""));
    for flags in [5, 6] {
        for ttl_ms in
            [1_000_000, (1 << 40) - 1, 1 << 40, 0, -1, -2, i64::MIN, i64::MAX, 1 << 39, 60_000]
        {
            client.call("a", &request::create_ttl("/ttl/n", &open(), flags, ttl_ms));
            client.call("a", &request::read(op::CHILDREN, "/ttl", false));
            client.call("a", &request::read(op::EXISTS, "/ttl/n", false));
            client.call("a", &request::create("/ttl/n/child", ""));
            client.remove_tree("a", "/ttl");
            client.call("a", &request::create("/ttl", ""));
            client.call(
                "a",
                &request::multi(
                    op::MULTI,
                    &[request::create_ttl("/ttl/n", &open(), flags, ttl_ms)],
                ),
            );
            client.remove_tree("a", "/ttl");
            client.call("a", &request::create("/ttl", ""));
        }
    }
    for flags in [0, 1, 2, 3, 4] {
        for ttl_ms in [0, 1, 60_000, i64::MAX] {
            client.call("a", &request::create_ttl("/ttl/n", &open(), flags, ttl_ms));
            client.call(
                "a",
                &request::multi(
                    op::MULTI,
                    &[request::create_ttl("/ttl/n", &open(), flags, ttl_ms)],
                ),
            );
            client.remove_tree("a", "/ttl");
            client.call("a", &request::create("/ttl", ""));
        }
    }
    client.remove_tree("a", "/ttl");
}

/// Sends requests with several errors: the reply shows which check comes first.
fn order(client: &mut ScriptRunner) {
    let nobody = vec![acl(31, "digest", "nobody:x")];
    client.connect("a");
    client.call("a", &request::create("/order", ""));
    client.call("a", &request::create("/order/node", ""));
    client.call("a", &request::create_acl("/order/closed", &nobody));
    client.call("a", &request::create_flags("/order/e", 1));
    let bad_lists: [&[crate::clients::wire::Acl]; 3] =
        [&[], &[acl(31, "nonsense", "x")], &[acl(31, "world", "somebody")]];
    for path in [
        "/order/node",
        "/order/closed/x",
        "/order/closed",
        "/order/e/x",
        "/order/none/x",
        "/order/node/",
        "/order//x",
        "order",
        "",
        "/order/closed/.",
        "/order/e/.",
        "/order/e/../x",
        "/order/node\0",
        "/order/x/",
        "/order/\u{1}",
    ] {
        for flags in [0, 1, 2, 3, 4, 5, 9] {
            client.call("a", &request::create_flags(path, flags));
            client.call("a", &request::create_as(op::CREATE2, path, None, bad_lists[0], flags));
            client.call(
                "a",
                &request::create_as(op::CREATE_CONTAINER, path, None, bad_lists[1], flags),
            );
            client.call("a", &request::create_as(op::CREATE, path, None, bad_lists[2], flags));
            client.call(
                "a",
                &request::multi(
                    op::MULTI,
                    &[request::create_as(op::CREATE, path, None, bad_lists[1], flags)],
                ),
            );
        }
        for (flags, ttl_ms) in [(5, 1000), (5, 0), (6, -1), (0, 5), (9, 5)] {
            client.call("a", &request::create_ttl(path, &open(), flags, ttl_ms));
            client.call("a", &request::create_ttl(path, bad_lists[0], flags, ttl_ms));
        }
    }
    client.call("a", &request::read(op::CHILDREN2, "/order", false));
    client.add_superuser_auth("a");
    client.remove_tree("a", "/order");
}

fn below_ephemeral(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/below", ""));
    client.call("a", &request::create_flags("/below/e", 1));
    client.call("a", &request::create_as(op::CREATE_CONTAINER, "/below/c", Some(b"c"), &open(), 4));
    client.call("a", &request::create_ttl("/below/t", &open(), 5, 60_000));
    for parent in ["/below/e", "/below/c", "/below/t"] {
        for one in [
            request::create(&format!("{parent}/x"), ""),
            request::create_flags(&format!("{parent}/e"), 1),
            request::create_flags(&format!("{parent}/s-"), 2),
            request::create_as(op::CREATE_CONTAINER, &format!("{parent}/c"), None, &open(), 4),
            request::create_ttl(&format!("{parent}/t"), &open(), 5, 60_000),
        ] {
            client.call("a", &one);
            client.call("a", &request::multi(op::MULTI, &[one]));
        }
        client.call("a", &request::read(op::CHILDREN2, parent, false));
    }
    client.note("an ephemeral that the same multi makes");
    client.call(
        "a",
        &request::multi(
            op::MULTI,
            &[request::create_flags("/below/m", 1), request::create("/below/m/x", "")],
        ),
    );
    client.remove_tree("a", "/below");
}

fn data(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/data", ""));
    for (at, data) in [None, Some(0), Some(1), Some(1000), Some(500_000)].into_iter().enumerate() {
        let bytes = data.map(|length| (0..length).map(|at| (at * 7) as u8).collect::<Vec<u8>>());
        for code in [op::CREATE, op::CREATE2] {
            let path = format!("/data/{at}-{code}");
            client.call("a", &request::create_as(code, &path, bytes.as_deref(), &open(), 0));
            client.call("a", &request::read(op::DATA, &path, false));
            client.call("a", &request::read(op::EXISTS, &path, false));
            client.call("a", &request::set_data(&path, bytes.as_deref(), 0));
            client.call("a", &request::read(op::DATA, &path, false));
        }
    }
    client.remove_tree("a", "/data");
}

fn stats(client: &mut ScriptRunner) {
    client.connect("a");
    client.connect("b");
    client.call("a", &request::create2("/stats", "1"));
    for one in [
        request::create2("/stats/a", "22"),
        request::create_flags("/stats/e", 1),
        request::create_flags("/stats/s", 2),
        request::create2("/stats/a/b", ""),
        request::delete("/stats/a/b", 0),
        request::set_data("/stats", Some(b"333"), 0),
        request::set_acl("/stats", &open(), 0),
        request::set_data("/stats/a", Some(b"4"), -1),
        request::delete("/stats/e", -1),
        request::create("/stats/a", ""),
        request::delete("/stats/none", -1),
    ] {
        client.call("a", &one);
        for path in ["/stats", "/stats/a", "/stats/e"] {
            client.call("b", &request::read(op::EXISTS, path, false));
        }
        client.call("b", &request::read(op::CHILDREN2, "/stats", false));
    }
    client.note("versions at their limits: see scripts/counter_overflow.rs");
    for version in 1..4 {
        client.call("a", &request::set_data("/stats", Some(b"x"), version));
        client.call("a", &request::set_acl("/stats", &open(), version));
    }
    client.remove_tree("a", "/stats");
}

fn containers(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/containers", ""));
    for (code, flags) in
        [(op::CREATE_CONTAINER, 4), (op::CREATE_CONTAINER, 4), (op::CREATE, 4), (op::CREATE2, 4)]
    {
        client.call("a", &request::create_as(code, "/containers/c", Some(b"data"), &open(), flags));
        client.call("a", &request::read(op::DATA, "/containers/c", false));
        client.call("a", &request::create("/containers/c/x", ""));
        client.call("a", &request::delete("/containers/c", -1));
        client.call("a", &request::delete("/containers/c/x", -1));
        client.call("a", &request::set_data("/containers/c", Some(b"more"), 0));
        client.call("a", &request::delete("/containers/c", 1));
    }
    client.remove_tree("a", "/containers");
}
