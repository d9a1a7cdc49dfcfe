//! Operations on nodes: delete, setData, reads, sync, ephemerals, counts, and the content of a new
//! tree.

use super::{Script, Setup};
use crate::clients::wire::{op, open, request};
use crate::comparisons::script_runner::ScriptRunner;

pub const SCRIPTS: &[Script] = &[
    Script::new("nodes: a fresh tree", Setup::EmptyTree, fresh),
    Script::new("nodes: the golden conversation", Setup::EmptyTree, golden),
    Script::new("nodes: delete", Setup::Standard, delete),
    Script::new("nodes: setData", Setup::Standard, set_data),
    Script::new("nodes: reads", Setup::Standard, reads),
    Script::new("nodes: many children", Setup::Standard, many_children),
    Script::new("nodes: getEphemerals", Setup::Standard, ephemerals),
    Script::new("nodes: getAllChildrenNumber", Setup::EmptyTree, all_children),
    Script::new("nodes: sync", Setup::Standard, sync),
    Script::new("nodes: pipelined", Setup::Standard, pipelined),
];

const READS: [i32; 4] = [op::EXISTS, op::DATA, op::CHILDREN, op::CHILDREN2];

fn fresh(client: &mut ScriptRunner) {
    client.connect("a");
    for path in ["/", "", "/zookeeper", "/zookeeper/quota", "/zookeeper/config"] {
        for code in READS {
            client.call("a", &request::read(code, path, false));
        }
        client.call("a", &request::path(op::ACL, path));
        client.call("a", &request::path(op::ALL_CHILDREN_NUMBER, path));
    }
    client.note("the first nodes");
    client.call("a", &request::create_flags("/", 2));
    client.call("a", &request::create_flags("/s-", 2));
    client.call("a", &request::create2("/a", "x"));
    client.call("a", &request::read(op::CHILDREN2, "/", false));
    client.call("a", &request::delete("/a", -1));
    client.call("a", &request::read(op::CHILDREN2, "/", false));
}

fn golden(client: &mut ScriptRunner) {
    client.connect("a");
    for one in [
        request::create("/a", "hello"),
        request::create2("/a/b", "x"),
        request::create_flags("/a/s-", 2),
        request::create_as(op::CREATE2, "/a/s-", None, &open(), 3),
        request::read(op::DATA, "/a/s-0000000002", false),
        request::set_data("/a", Some(b"w"), 0),
        request::set_data("/a", Some(b"w"), 0),
        request::delete("/a", -1),
        request::delete("/nope", -1),
        request::read(op::EXISTS, "/nope", false),
        request::path(op::SYNC, "/a"),
        request::without_body(op::WHO_AM_I),
        request::add_watch("/a", 1),
        request::multi(op::MULTI, &[]),
        request::multi(
            op::MULTI,
            &[request::create("/m", ""), request::delete("/nope", -1), request::create("/m2", "")],
        ),
    ] {
        client.call("a", &one);
    }
}

fn delete(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/delete", ""));
    client.call("a", &request::create("/delete/n", ""));
    client.call("a", &request::create("/delete/n/child", ""));
    for version in [1, i32::MAX, i32::MIN, -2] {
        client.call("a", &request::delete("/delete/n", version));
        client.call("a", &request::delete("/delete/n/child", version));
        client.call("a", &request::delete("/delete/none", version));
        client.call("a", &request::delete("/none/none", version));
    }
    for version in [0, -1] {
        client.call("a", &request::delete("/delete/n", version));
        client.call("a", &request::delete("/delete/none", version));
    }
    client.call("a", &request::set_data("/delete/n/child", None, 0));
    client.call("a", &request::delete("/delete/n/child", 0));
    client.call("a", &request::delete("/delete/n/child", 1));
    client.call("a", &request::delete("/delete/n/child", 1));
    client.call("a", &request::delete("/delete/n", 0));
    client.call("a", &request::read(op::CHILDREN2, "/delete", false));
    client.call("a", &request::delete("/delete", -1));
}

fn set_data(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::set_data("/set", Some(b"x"), -1));
    client.call("a", &request::create("/set", "0"));
    for (version, data) in [
        (-1, Some(&b"1"[..])),
        (1, Some(b"22")),
        (1, Some(b"x")),
        (2, None),
        (0, None),
        (-2, None),
        (i32::MIN, None),
        (i32::MAX, None),
        (3, Some(b"")),
        (4, Some(b"22")),
        (-1, None),
    ] {
        client.call("a", &request::set_data("/set", data, version));
        client.call("a", &request::read(op::DATA, "/set", false));
    }
    client.call(
        "a",
        &request::multi(
            op::MULTI,
            &[
                request::set_data("/set", Some(b"m1"), 6),
                request::set_data("/set", Some(b"m2"), 7),
                request::check("/set", 8),
                request::set_data("/set", Some(b"m3"), -1),
            ],
        ),
    );
    client.call("a", &request::read(op::DATA, "/set", false));
    client.call("a", &request::delete("/set", 9));
}

fn reads(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/reads", "data"));
    for name in ["b", "a", "c"] {
        client.call("a", &request::create(&format!("/reads/{name}"), name));
    }
    client.call("a", &request::create_flags("/reads/e", 1));
    for path in ["/reads", "/reads/a", "/reads/e", "/reads/none", "/none/none", "/", ""] {
        for code in READS {
            client.call("a", &request::read(code, path, false));
            client.call("a", &request::read(code, path, false));
        }
        client.call("a", &request::path(op::ACL, path));
    }
    client.note("a read after a change returns the new state");
    for data in ["1", "2"] {
        client.call("a", &request::set_data("/reads/a", Some(data.as_bytes()), -1));
        client.call("a", &request::read(op::DATA, "/reads/a", false));
        client.call("a", &request::delete("/reads/c", -1));
        client.call("a", &request::read(op::CHILDREN2, "/reads", false));
        client.call("a", &request::create("/reads/c", data));
        client.call("a", &request::read(op::CHILDREN2, "/reads", false));
        client.call("a", &request::read(op::DATA, "/reads/c", false));
    }
    client.note("boolean bytes that are neither 0 nor 1");
    for byte in [2, 255] {
        let body = crate::clients::wire::Writer::new().string("/reads/a").byte(byte);
        client.call(
            "a",
            &crate::clients::wire::Request::raw(op::DATA, format!("watch byte {byte}"), body),
        );
        client.call("a", &request::watches(op::CHECK_WATCHES, "/reads/a", 2));
        client.call("a", &request::watches(op::REMOVE_WATCHES, "/reads/a", 2));
    }
    client.remove_tree("a", "/reads");
}

fn many_children(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/many", ""));
    let creates: Vec<_> =
        (0..500).map(|at| request::create(&format!("/many/child-{at}"), "x")).collect();
    client.pipeline("a", &creates);
    client.call("a", &request::read(op::CHILDREN, "/many", false));
    client.call("a", &request::read(op::CHILDREN2, "/many", false));
    client.call("a", &request::path(op::ALL_CHILDREN_NUMBER, "/many"));
    let deletes: Vec<_> =
        (0..500).step_by(2).map(|at| request::delete(&format!("/many/child-{at}"), -1)).collect();
    client.pipeline("a", &deletes);
    client.call("a", &request::read(op::CHILDREN2, "/many", false));
    client.remove_tree("a", "/many");
}

fn ephemerals(client: &mut ScriptRunner) {
    client.connect("a");
    client.connect("b");
    client.call("a", &request::create("/eph", ""));
    client.call("a", &request::create("/eph/x", ""));
    for path in ["/eph/a1", "/eph/a2", "/eph/x/a3", "/ephemeral-top"] {
        client.call("a", &request::create_flags(path, 1));
    }
    client.call("b", &request::create_flags("/eph/b1", 1));
    for prefix in [
        "/",
        "",
        " ",
        "/eph",
        "/eph/",
        "/eph/a",
        "/eph/x",
        "/e",
        "eph",
        "/none",
        "/eph/b1",
        "/eph/a1/x",
        "\t",
    ] {
        client.call("a", &request::path(op::EPHEMERALS, prefix));
        client.call("b", &request::path(op::EPHEMERALS, prefix));
    }
    client.note("an ephemeral that another session deletes");
    client.call("b", &request::delete("/eph/a1", -1));
    client.call("a", &request::path(op::EPHEMERALS, "/"));
    client.call("a", &request::delete("/ephemeral-top", -1));
    client.remove_tree("a", "/eph");
}

fn all_children(client: &mut ScriptRunner) {
    client.connect("a");
    for path in ["/n", "/n/a", "/n/a/b", "/n/ab", "/nn", "/nn/x"] {
        client.call("a", &request::create(path, ""));
        for path in
            ["/", "", "/n", "/n/", "/n/a", "/nn", "/none", "n", "/zookeeper", "/zookeeper/quota"]
        {
            client.call("a", &request::path(op::ALL_CHILDREN_NUMBER, path));
        }
    }
}

fn sync(client: &mut ScriptRunner) {
    client.connect("a");
    for path in ["/", "/none", "", "not a path", "/zookeeper"] {
        client.call("a", &request::path(op::SYNC, path));
    }
    client.pipeline(
        "a",
        &[
            request::create("/sync", ""),
            request::path(op::SYNC, "/sync"),
            request::read(op::EXISTS, "/sync", false),
            request::delete("/sync", -1),
            request::path(op::SYNC, "/sync"),
        ],
    );
}

/// Sends writes and reads together: each read sees exactly the writes before it.
fn pipelined(client: &mut ScriptRunner) {
    client.connect("a");
    client.connect("b");
    client.call("a", &request::create("/pipe", ""));
    for round in 0..5 {
        let value = round.to_string();
        client.pipeline(
            "a",
            &[
                request::set_data("/pipe", Some(value.as_bytes()), -1),
                request::read(op::DATA, "/pipe", true),
                request::set_data("/pipe", Some(b"next"), -1),
                request::read(op::DATA, "/pipe", false),
                request::set_data("/pipe", Some(b"wrong"), 9999),
                request::read(op::EXISTS, "/pipe", false),
                request::create("/pipe/c", ""),
                request::read(op::CHILDREN2, "/pipe", true),
                request::ping(),
                request::delete("/pipe/c", 0),
                request::read(op::CHILDREN2, "/pipe", false),
                request::multi(
                    op::MULTI,
                    &[request::set_data("/pipe", Some(b"m"), -1), request::check("/none", 0)],
                ),
                request::read(op::DATA, "/pipe", false),
                request::path(op::SYNC, "/pipe"),
                request::read(op::EXISTS, "/pipe/c", true),
            ],
        );
        client.drain("b");
    }
    client.remove_tree("a", "/pipe");
}
