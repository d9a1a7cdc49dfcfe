//! Path rules: a table of paths, tried with every operation that has a path.

use super::{Script, Setup};
use crate::clients::wire::{op, open, request};
use crate::comparisons::script_runner::ScriptRunner;

pub const SCRIPTS: &[Script] = &[
    Script::new("paths: the rules", Setup::EmptyTree, rules),
    Script::new("paths: every character", Setup::Standard, characters),
    Script::new("paths: sequence suffixes", Setup::EmptyTree, suffixes),
    Script::new("paths: special nodes", Setup::Standard, special),
];

const PATHS: &[&str] = &[
    "",
    "/",
    "//",
    "///",
    "/.",
    "/..",
    "/./",
    "/../",
    "/a",
    "/a/",
    "a",
    "a/b",
    " ",
    "/ ",
    "/ /",
    "/a b",
    "\0",
    "/\0",
    "/a\0b",
    "/a/\0",
    ".",
    "..",
    "/...",
    "/.a",
    "/a.",
    "/..a",
    "/a..",
    "/p/.",
    "/p/..",
    "/p/./x",
    "/p/../x",
    "/p//x",
    "/p/x/",
    "//p",
    "//p/x",
    "/p/x//",
    "/p/ ",
    "/p/\t",
    "/p/\n",
    "/p/\r\n",
    "/p/x\ny",
    "/p/\u{1}",
    "/p/\u{1f}",
    "/p/\u{20}",
    "/p/\u{7e}",
    "/p/\u{7f}",
    "/p/\u{80}",
    "/p/\u{9f}",
    "/p/\u{a0}",
    "/p/ü",
    "/p/日本",
    "/p/\u{d7ff}",
    "/p/\u{e000}",
    "/p/\u{f8ff}",
    "/p/\u{f900}",
    "/p/\u{ffef}",
    "/p/\u{fff0}",
    "/p/\u{fffd}",
    "/p/\u{ffff}",
    "/p/\u{10000}",
    "/p/😀",
    "/p/x.y",
    "/p/-",
    "/p/0000000001",
    "/p/%2F",
    "/p/\\",
    "/p/'",
    "/p/\"",
    "/p/$",
    "/p/*",
    "/p/:",
    "/p/x/y",
    "/none/x",
    "/none/x/",
    "/none//x",
    "/p/e",
    "/p/e/x",
    "/p/e/x/",
    "/p/e/.",
    "/p/e/\u{1}",
];

fn rules(client: &mut ScriptRunner) {
    client.connect("a");
    for path in PATHS {
        client.call("a", &request::create("/p", ""));
        client.call("a", &request::create_flags("/p/e", 1));
        for code in [op::CREATE, op::CREATE2, op::CREATE_CONTAINER] {
            client.call(
                "a",
                &request::create_as(
                    code,
                    path,
                    Some(b"d"),
                    &open(),
                    if code == 19 { 4 } else { 0 },
                ),
            );
            client.call("a", &request::delete(path, -1));
        }
        for flags in [1, 2, 3] {
            client.call("a", &request::create_flags(path, flags));
        }
        client.call("a", &request::set_data(path, Some(b"d"), -1));
        client.call("a", &request::set_data(path, Some(b"d"), 99));
        client.call("a", &request::set_acl(path, &open(), 99));
        client.call("a", &request::set_acl(path, &[], 99));
        for code in [op::EXISTS, op::DATA, op::CHILDREN, op::CHILDREN2] {
            client.call("a", &request::read(code, path, true));
        }
        for code in [op::ACL, op::SYNC, op::EPHEMERALS, op::ALL_CHILDREN_NUMBER] {
            client.call("a", &request::path(code, path));
        }
        for mode in [0, 1] {
            client.call("a", &request::add_watch(path, mode));
        }
        for kind in [1, 2, 3, 4, 5] {
            client.call("a", &request::watches(op::CHECK_WATCHES, path, kind));
        }
        client.call("a", &request::watches(op::REMOVE_WATCHES, path, 3));
        client.call("a", &request::multi(op::MULTI, &[request::check(path, -1)]));
        client.call(
            "a",
            &request::multi(op::MULTI, &[request::create(path, "m"), request::delete(path, 0)]),
        );
        client.call("a", &request::multi(op::MULTI, &[request::set_data(path, None, 0)]));
        let reads =
            [request::read(op::DATA, path, false), request::read(op::CHILDREN, path, false)];
        client.call("a", &request::multi(op::MULTI_READ, &reads));
        client.call("a", &request::set_watches(0, &[&[path], &[path], &[path]]));
        client.call("a", &request::delete(path, 7));
        client.call("a", &request::delete(path, -1));
        client.remove_tree("a", "/p");
        // A new connection has no watch of this path.
        client.call("a", &request::without_body(op::CLOSE_SESSION));
        client.connect("a");
        client.add_superuser_auth("a");
    }
    for name in ["/a", "/ ", "/a b", "/...", "/.a", "/a.", "/..a", "/a.."] {
        client.remove_tree("a", name);
    }
    client.call("a", &request::read(op::CHILDREN, "/", false));
}

fn characters(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/p", ""));
    let interesting = (0..0x180)
        .chain((0x2000..0x2070).step_by(7))
        .chain([0xd7fe, 0xd7ff, 0xe000, 0xe001, 0xf000, 0xf8fe, 0xf8ff, 0xf900, 0xfefe, 0xfeff])
        .chain(0xffe8..=0xffff)
        .chain([0x10000, 0x1f600, 0x10ffff]);
    for character in interesting.filter_map(char::from_u32) {
        client.call("a", &request::create(&format!("/p/x{character}"), ""));
    }
    client.call("a", &request::read(op::CHILDREN2, "/p", false));
    client.remove_tree("a", "/p");
}

fn suffixes(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/p", ""));
    for (name, flags) in [
        ("/p/s-", 2),
        ("/p/s-", 3),
        ("/p/", 2),
        ("/p/", 3),
        ("/p/n", 0),
        ("/p/s-", 2),
        ("/p//", 2),
        ("/p/..", 2),
        ("/p/.", 3),
        ("/p/s", 7),
        ("/p/\u{1}", 2),
        ("/", 2),
        ("/", 3),
        ("s", 2),
        ("", 2),
        ("/none/s-", 2),
    ] {
        client.call("a", &request::create_flags(name, flags));
    }
    client.note("deletions do not reset the counter");
    client.call("a", &request::delete("/p/n", 0));
    client.call("a", &request::create_flags("/p/s-", 2));
    client.call("a", &request::read(op::EXISTS, "/p", false));
    client.note("within a multi");
    client.call(
        "a",
        &request::multi(
            op::MULTI,
            &[
                request::create_flags("/p/m-", 2),
                request::create_flags("/p/m-", 3),
                request::create("/p/plain", ""),
                request::create_flags("/p/m-", 2),
            ],
        ),
    );
    client.note("a failed multi does not change the counter");
    client.call(
        "a",
        &request::multi(
            op::MULTI,
            &[request::create_flags("/p/f-", 2), request::delete("/none", 0)],
        ),
    );
    client.call("a", &request::create_flags("/p/after-", 2));
    client.note("pipelined");
    let many: Vec<_> =
        (0..16).map(|at| request::create_flags("/p/q-", if at % 2 == 0 { 2 } else { 3 })).collect();
    client.pipeline("a", &many);
    client.call("a", &request::read(op::CHILDREN2, "/p", false));
    client.remove_tree("a", "/p");
    client.call("a", &request::read(op::CHILDREN2, "/", false));
}

fn special(client: &mut ScriptRunner) {
    client.connect("a");
    for super_user in [false, true] {
        if super_user {
            client.add_superuser_auth("a");
        }
        for path in ["/", "/zookeeper", "/zookeeper/quota", "/zookeeper/config", "/zookeeper/other"]
        {
            client.call("a", &request::create(path, ""));
            client.call("a", &request::read(op::EXISTS, path, false));
            client.call("a", &request::path(op::ACL, path));
            client.call("a", &request::read(op::CHILDREN, path, false));
            client.call("a", &request::set_data(path, Some(b"x"), -1));
            client.call("a", &request::set_data(path, Some(b""), -1));
            client.call("a", &request::set_acl(path, &open(), 77));
            client.call("a", &request::delete(path, -1));
            client.call("a", &request::multi(op::MULTI, &[request::delete(path, -1)]));
            client.call("a", &request::multi(op::MULTI, &[request::check(path, -1)]));
        }
    }
}
