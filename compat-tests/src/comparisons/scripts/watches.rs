//! Watches: requests that set and trigger them, the order of events, and how they are checked,
//! removed and restored.

use super::{Script, Setup};
use crate::clients::wire::{Request, Writer, op, open, request};
use crate::comparisons::script_runner::ScriptRunner;

pub const SCRIPTS: &[Script] = &[
    Script::new("watches: each kind against each change", Setup::Standard, matrix),
    Script::new("watches: order of events", Setup::Standard, order),
    Script::new("watches: checkWatches and removeWatches", Setup::Standard, check_and_remove),
    Script::new("watches: setWatches", Setup::Standard, set_watches),
    Script::new("watches: setWatches2", Setup::Standard, set_watches2),
    Script::new("watches: setWatches relative to a zxid", Setup::Standard, relative),
    Script::new("watches: addWatch modes", Setup::Standard, add_watch),
    Script::new("watches: recursive at several depths", Setup::Standard, recursive),
    Script::new(
        "watches: one connection, many kinds on one path",
        Setup::Standard,
        many_kinds_on_one_path,
    ),
    Script::new("watches: container and root", Setup::EmptyTree, root),
    Script::new("watches: many watchers", Setup::Standard, many_watchers),
];

/// Requests that set a watch on `path`.
fn setters(path: &str) -> Vec<(&'static str, Request)> {
    vec![
        ("exists", request::read(op::EXISTS, path, true)),
        ("getData", request::read(op::DATA, path, true)),
        ("getChildren", request::read(op::CHILDREN, path, true)),
        ("getChildren2", request::read(op::CHILDREN2, path, true)),
        ("persistent", request::add_watch(path, 0)),
        ("recursive", request::add_watch(path, 1)),
    ]
}

/// Changes of `/w/n` and its neighbours. Each sequence restores the initial state.
fn changes() -> Vec<Vec<Request>> {
    vec![
        vec![request::set_data("/w/n", Some(b"x"), -1)],
        vec![request::set_data("/w/n", Some(b"x"), 77)],
        vec![request::set_acl("/w/n", &open(), -1)],
        vec![
            request::create("/w/n/c", ""),
            request::set_data("/w/n/c", None, -1),
            request::delete("/w/n/c", -1),
        ],
        vec![
            request::create("/w/n/c", ""),
            request::create("/w/n/c/d", ""),
            request::delete("/w/n/c/d", -1),
            request::delete("/w/n/c", -1),
        ],
        vec![request::delete("/w/n", -1), request::create("/w/n", "")],
        vec![request::set_data("/w/n", Some(b"1"), -1), request::set_data("/w/n", Some(b"2"), -1)],
        vec![request::create_flags("/w/n/e", 1), request::delete("/w/n/e", -1)],
        vec![request::create("/w/other", ""), request::delete("/w/other", -1)],
        vec![request::multi(
            op::MULTI,
            &[
                request::set_data("/w/n", None, -1),
                request::delete("/w/n", -1),
                request::create("/w/n", ""),
            ],
        )],
        vec![request::multi(
            op::MULTI,
            &[request::set_data("/w/n", None, -1), request::check("/none", 0)],
        )],
    ]
}

fn matrix(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/w", ""));
    client.call("a", &request::create("/w/n", ""));
    for path in ["/w/n", "/w", "/w/n/c", "/w/none", "/"] {
        for (name, setter) in setters(path) {
            for change in changes() {
                client.connect("w");
                client.note(format!("{name} on {path}"));
                client.call("w", &setter);
                client.call("w", &setter);
                for one in &change {
                    client.call("a", one);
                }
                client.drain("w");
                client.call("a", &request::set_data("/w/n", Some(b"y"), -1));
                client.drain("w");
                client.call("w", &request::without_body(op::CLOSE_SESSION));
                client.disconnect("w");
            }
        }
    }
    client.remove_tree("a", "/w");
}

/// The writer has a watch too: its event precedes its reply.
fn order(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/w", ""));
    let watch_all = |client: &mut ScriptRunner| {
        for path in ["/w", "/w/n"] {
            for code in [op::EXISTS, op::CHILDREN] {
                client.call("a", &request::read(code, path, true));
            }
        }
    };
    watch_all(client);
    client.call("a", &request::add_watch("/w", 1));
    client.call("a", &request::add_watch("/w", 0));
    client.call("a", &request::add_watch("/w/n", 0));
    for one in [
        request::create("/w/n", ""),
        request::set_data("/w/n", None, -1),
        request::create("/w/n/c", ""),
        request::delete("/w/n/c", -1),
        request::delete("/w/n", -1),
    ] {
        watch_all(client);
        client.pipeline(
            "a",
            &[request::ping(), one, request::read(op::EXISTS, "/w", false), request::ping()],
        );
    }
    client.note("pipelined: set, watch, set");
    client.pipeline(
        "a",
        &[
            request::create("/w/n", ""),
            request::read(op::DATA, "/w/n", true),
            request::set_data("/w/n", Some(b"1"), -1),
            request::read(op::DATA, "/w/n", true),
            request::set_data("/w/n", Some(b"2"), -1),
            request::read(op::CHILDREN, "/w", true),
            request::delete("/w/n", -1),
            request::ping(),
        ],
    );
    client.remove_tree("a", "/w");
}

fn check_and_remove(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/w", ""));
    for (name, setter) in setters("/w").into_iter().chain(setters("/w/none")) {
        for remove in [0, 1, 2, 3, 4, 5, 6, -1, i32::MAX] {
            client.connect("w");
            client.note(format!("{name}, remove type {remove}"));
            let path = if setter.label.contains("none") { "/w/none" } else { "/w" };
            client.call("w", &setter);
            for kind in 0..7 {
                client.call("w", &request::watches(op::CHECK_WATCHES, path, kind));
            }
            client.call("w", &request::watches(op::REMOVE_WATCHES, path, remove));
            for kind in 1..6 {
                client.call("w", &request::watches(op::CHECK_WATCHES, path, kind));
            }
            client.call("w", &request::watches(op::REMOVE_WATCHES, path, remove));
            client.call("a", &request::set_data("/w", None, -1));
            client.call("a", &request::create("/w/c", ""));
            client.call("a", &request::delete("/w/c", -1));
            client.drain("w");
            client.call("w", &request::without_body(op::CLOSE_SESSION));
            client.disconnect("w");
        }
    }
    client.note("all kinds at once");
    for remove in [1, 2, 3, 4, 5] {
        client.connect("w");
        for (_, setter) in setters("/w") {
            client.call("w", &setter);
        }
        client.call("w", &request::watches(op::REMOVE_WATCHES, "/w", remove));
        for kind in 1..6 {
            client.call("w", &request::watches(op::CHECK_WATCHES, "/w", kind));
        }
        client.call("a", &request::set_data("/w", None, -1));
        client.call("a", &request::create("/w/c", ""));
        client.call("a", &request::delete("/w/c", -1));
        client.drain("w");
        client.call("w", &request::without_body(op::CLOSE_SESSION));
        client.disconnect("w");
    }
    client.note("watches belong to one connection");
    client.connect("w");
    client.connect("v");
    client.call("w", &request::read(op::DATA, "/w", true));
    client.call("v", &request::watches(op::CHECK_WATCHES, "/w", 2));
    client.call("v", &request::watches(op::REMOVE_WATCHES, "/w", 2));
    client.call("w", &request::watches(op::CHECK_WATCHES, "/w", 2));
    client.remove_tree("a", "/w");
    client.drain("w");
}

fn set_watches(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/w", ""));
    client.call("a", &request::create("/w/n", ""));
    for relative_zxid in [0, i64::MAX, -1, i64::MIN] {
        for lists in [
            [&["/w", "/w/none"][..], &["/w/n", "/w/none"], &["/w", "/w/none"]],
            [&[], &["/w"], &["/w"]],
            [&["/w"], &["/w"], &["/w"]],
            [&["/w", "/w"], &["/w/x", "/w/x"], &["/w", "/w"]],
            [&["", "/", "nonsense"], &["", "/", "nonsense"], &["", "/", "nonsense"]],
            [&[], &[], &[]],
        ] {
            client.connect("w");
            client.call_with_xid("w", -8, &request::set_watches(relative_zxid, &lists));
            for path in ["/w", "/w/n", "/w/none", "/w/x", "/", ""] {
                for kind in [1, 2] {
                    client.call("w", &request::watches(op::CHECK_WATCHES, path, kind));
                }
            }
            client.call("a", &request::set_data("/w", None, -1));
            client.call("a", &request::create("/w/x", ""));
            client.call("a", &request::delete("/w/x", -1));
            client.drain("w");
            client.call("w", &request::without_body(op::CLOSE_SESSION));
            client.disconnect("w");
        }
    }
    client.remove_tree("a", "/w");
}

fn set_watches2(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/w", ""));
    client.call("a", &request::create("/w/n", ""));
    for relative_zxid in [0, i64::MAX] {
        for lists in [
            [&[][..], &[], &[], &["/w"], &[]],
            [&[], &[], &[], &[], &["/w"]],
            [&[], &[], &[], &["/w", "/w/none"], &["/w", "/w/none"]],
            [&["/w"], &["/w/x"], &["/w"], &["/w/n"], &["/w"]],
            [&["/w/none"], &["/w"], &["/w/none"], &["/", ""], &["", "nonsense"]],
        ] {
            client.connect("w");
            client.call_with_xid("w", -8, &request::set_watches(relative_zxid, &lists));
            for path in ["/w", "/w/n", "/w/none", "/"] {
                for kind in 1..6 {
                    client.call("w", &request::watches(op::CHECK_WATCHES, path, kind));
                }
            }
            client.call("a", &request::set_data("/w", None, -1));
            client.call("a", &request::create("/w/x", ""));
            client.call("a", &request::set_data("/w/n", None, -1));
            client.call("a", &request::delete("/w/x", -1));
            client.drain("w");
            client.call("w", &request::without_body(op::CLOSE_SESSION));
            client.disconnect("w");
        }
    }
    client.remove_tree("a", "/w");
}

/// Restores watches with every last zxid from before the first change until after the last.
fn relative(client: &mut ScriptRunner) {
    client.connect("a");
    let Some(first) = client.call("a", &request::create("/w", "")) else {
        return;
    };
    for one in [
        request::create("/w/n", ""),
        request::set_data("/w", None, -1),
        request::set_data("/w/n", None, -1),
        request::create("/w/n/c", ""),
        request::delete("/w/n/c", -1),
        request::set_acl("/w/n", &open(), -1),
    ] {
        client.call("a", &one);
    }
    client.connect("w");
    for offset in -1..9 {
        client.note(format!("relative zxid z{offset}"));
        let relative_zxid = first.header.zxid + offset;
        let lists: [&[&str]; 5] = [
            &["/w", "/w/n", "/w/n/c"],
            &["/w/n", "/w/n/c"],
            &["/w", "/w/n", "/w/n/c"],
            &["/w"],
            &["/w"],
        ];
        for request in [
            request::set_watches(relative_zxid, &lists[..3]),
            request::set_watches(relative_zxid, &lists),
        ] {
            client.call_with_xid("w", -8, &request);
            for path in ["/w", "/w/n", "/w/n/c"] {
                for kind in [1, 2] {
                    client.call("w", &request::watches(op::CHECK_WATCHES, path, kind));
                }
                client.call("w", &request::watches(op::REMOVE_WATCHES, path, 3));
            }
        }
    }
    client.remove_tree("a", "/w");
}

fn add_watch(client: &mut ScriptRunner) {
    client.connect("a");
    for mode in [-1, 0, 1, 2, 3, i32::MIN, i32::MAX] {
        for path in ["/", "", "/none", "nonsense", "/zookeeper", "/none/"] {
            client.call("a", &request::add_watch(path, mode));
            for kind in 1..6 {
                client.call("a", &request::watches(op::CHECK_WATCHES, path, kind));
            }
            client.call("a", &request::watches(op::REMOVE_WATCHES, path, 3));
        }
    }
    client.note("the same path in both modes");
    client.call("a", &request::add_watch("/w", 0));
    client.call("a", &request::add_watch("/w", 1));
    client.call("a", &request::create("/w", ""));
    client.call("a", &request::create("/w/c", ""));
    client.call("a", &request::watches(op::REMOVE_WATCHES, "/w", 4));
    client.call("a", &request::delete("/w/c", -1));
    client.call("a", &request::watches(op::REMOVE_WATCHES, "/w", 5));
    client.call("a", &request::delete("/w", -1));
}

fn recursive(client: &mut ScriptRunner) {
    client.connect("a");
    for path in ["/w", "/w/1", "/w/1/2", "/w/12", "/wx"] {
        client.call("a", &request::create(path, ""));
    }
    for path in ["/", "/w", "/w/1", "/w/1/2", "/w/1/2/3"] {
        client.connect("w");
        client.note(format!("recursive on {path}"));
        client.call("w", &request::add_watch(path, 1));
        client.call("w", &request::read(op::DATA, "/w/1", true));
        client.call("w", &request::read(op::CHILDREN, "/w/1", true));
        for one in [
            request::set_data("/w", None, -1),
            request::set_data("/w/1", None, -1),
            request::set_data("/w/12", None, -1),
            request::set_data("/wx", None, -1),
            request::create("/w/1/2/3", ""),
            request::create("/w/1/2/3/4", ""),
            request::set_data("/w/1/2/3/4", None, -1),
            request::delete("/w/1/2/3/4", -1),
            request::delete("/w/1/2/3", -1),
            request::delete("/w/1/2", -1),
            request::create("/w/1/2", ""),
        ] {
            client.call("a", &one);
        }
        client.drain("w");
        client.call("w", &request::without_body(op::CLOSE_SESSION));
        client.disconnect("w");
    }
    client.remove_tree("a", "/w");
    client.remove_tree("a", "/wx");
}

/// A connection gets an event once, however many of its watches match.
fn many_kinds_on_one_path(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/w", ""));
    client.call("a", &request::create("/w/n", ""));
    client.connect("w");
    for path in ["/w", "/w/n"] {
        for (_, setter) in setters(path) {
            client.call("w", &setter);
        }
    }
    for one in [
        request::set_data("/w/n", None, -1),
        request::create("/w/n/c", ""),
        request::delete("/w/n/c", -1),
        request::delete("/w/n", -1),
        request::create("/w/n", ""),
        request::set_data("/w", None, -1),
        request::delete("/w/n", -1),
        request::delete("/w", -1),
    ] {
        client.call("a", &one);
        client.drain("w");
    }
}

fn root(client: &mut ScriptRunner) {
    client.connect("a");
    for (name, setter) in setters("/").into_iter().chain(setters("")) {
        client.connect("w");
        client.note(name);
        client.call("w", &setter);
        for one in [
            request::create("/top", ""),
            request::set_data("/top", None, -1),
            request::create("/top/c", ""),
            request::delete("/top/c", -1),
            request::set_data("/", Some(b"x"), -1),
            request::set_data("/zookeeper", Some(b"x"), -1),
            request::create_as(op::CREATE_CONTAINER, "/container", None, &open(), 4),
            request::create("/container/c", ""),
            request::delete("/container/c", -1),
            request::delete("/container", -1),
            request::delete("/top", -1),
        ] {
            client.call("a", &one);
            client.drain("w");
        }
    }
    client.note("null paths in setWatches2");
    let body = Writer::new().long(0).int(1).int(-1).int(0).int(0).int(0).int(0);
    client.call("w", &Request::raw(op::SET_WATCHES2, "null in data watches", body));
    client.drain("w");
}

fn many_watchers(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/w", ""));
    let names: Vec<String> = (0..20).map(|at| format!("w{at}")).collect();
    for name in &names {
        client.connect(name);
        client.call(name, &request::read(op::DATA, "/w", true));
        client.call(name, &request::add_watch("/w", 1));
    }
    client.disconnect("w3");
    for name in ["w5", "w6"] {
        client.call(name, &request::watches(op::REMOVE_WATCHES, "/w", 3));
    }
    for one in [
        request::set_data("/w", None, -1),
        request::create("/w/c", ""),
        request::delete("/w/c", -1),
        request::delete("/w", -1),
    ] {
        client.call("a", &one);
        for name in names.iter().filter(|name| *name != "w3") {
            client.drain(name);
        }
    }
}
