//! Invalid and unusual frames on an open session.

use super::{Script, Setup};
use crate::clients::wire::{Request, Writer, frame, op, op_name, open, request};
use crate::comparisons::script_runner::ScriptRunner;

pub const SCRIPTS: &[Script] = &[
    Script::new("frames: unknown operations", Setup::Standard, unknown),
    Script::new("frames: lengths", Setup::Standard, lengths),
    Script::new("frames: lengths under a small jute.maxbuffer", Setup::Limits, small_limit),
    Script::new("frames: lengths under a large jute.maxbuffer", Setup::LargeFrames, large_limit),
    Script::new("frames: records cut short", Setup::Standard, truncated_records),
    Script::new("frames: bytes behind the record", Setup::Standard, trailing),
    Script::new("frames: null strings and vectors", Setup::Standard, nulls),
    Script::new("frames: lengths inside records", Setup::Standard, inner_lengths),
    Script::new("frames: strings that are no UTF-8", Setup::Standard, strings),
    Script::new("frames: a character above U+FFFF", Setup::Standard, supplementary_character),
];

/// Sends each request alone: Java may answer unknown ones before earlier requests.
fn unknown(client: &mut ScriptRunner) {
    for code in
        [0, -1, 10, op::CHECK, 23, 24, 50, 99, 108, 109, 999, -2, -9, -12, i32::MAX, i32::MIN]
    {
        client.connect("a");
        client.call("a", &Request::raw(code, "", Writer::new().string("/x").int(0)));
        client.expect_close("a");
    }
}

fn lengths(client: &mut ScriptRunner) {
    for length in [-1, i32::MIN, 1_048_576, i32::MAX] {
        client.connect("a");
        client.send(
            "a",
            &Writer::new().int(length).int(1).bytes,
            &format!("frame length {length}"),
        );
        client.expect_close("a");
    }
    for length in 0..8 {
        client.connect("a");
        client.send("a", &frame(&[0; 8][..length]), &format!("frame of {length} bytes"));
        client.expect_close("a");
    }
    client.note("the longest allowed frame");
    client.connect("a");
    // Header 8, path 4 + 5, data length 4, ACL vector 4 + 4 + 4 + 5 + 4 + 6, flags 4.
    let overhead = 8 + 9 + 4 + 27 + 4;
    let data = vec![b'x'; 1_048_575 - overhead];
    client.call("a", &request::create_as(op::CREATE, "/long", Some(&data), &open(), 0));
    client.call("a", &request::read(op::DATA, "/long", false));
    client.call("a", &request::delete("/long", 0));
    let data = vec![b'x'; 1_048_576 - overhead];
    client.call("a", &request::create_as(op::CREATE, "/long", Some(&data), &open(), 0));
}

fn small_limit(client: &mut ScriptRunner) {
    for length in [4096, 4097] {
        client.connect("a");
        let data = vec![b'x'; length - (8 + 9 + 4 + 27 + 4)];
        client.call("a", &request::create_as(op::CREATE, "/long", Some(&data), &open(), 0));
        client.call("a", &request::read(op::DATA, "/long", false));
        client.call("a", &request::delete("/long", 0));
        client.call("a", &request::without_body(op::CLOSE_SESSION));
    }
}

fn large_limit(client: &mut ScriptRunner) {
    client.connect("a");
    let create = |path: &str, length: usize| {
        request::create_as(
            op::CREATE2,
            path,
            Some(&vec![b'x'; length]),
            &crate::clients::wire::open(),
            0,
        )
    };
    let around = create("/large", 0).frame(0).len() - 4;
    for length in [
        1_048_575,
        1_048_576,
        2_097_152,
        2_900_000,
        3_000_000 - around - 1,
        3_000_000 - around,
        3_000_000 - around + 1,
    ] {
        client.note(format!("data of {length} bytes"));
        client.call("a", &create("/large", length));
        if !client.connections.contains_key("a") {
            client.connect("a");
        }
        client.call("a", &request::set_data("/large", Some(b"small"), -1));
        client.call("a", &request::delete("/large", -1));
    }
    client.note("read again, and many in one reply");
    for name in ["/large1", "/large2"] {
        client.call("a", &create(name, 2_000_000));
        let reply = client.call("a", &request::read(op::EXISTS, name, false));
        client.note(format!("{:?}", reply.map(|reply| reply.frame.len())));
    }
    let both = ["/large1", "/large2"].map(|path| request::read(op::DATA, path, false));
    let mark = client.transcript.len();
    let reply = client.call("a", &request::multi(op::MULTI_READ, &both));
    // The data repeats one letter, so its length is enough.
    client.transcript.truncate(mark);
    client.note(format!("{:?}", reply.map(|reply| reply.frame.len())));
    for name in ["/large1", "/large2"] {
        client.call("a", &request::delete(name, -1));
    }
}

/// Well-formed requests, one for each operation with a record.
fn examples() -> Vec<Request> {
    let path = "/frames/n";
    vec![
        request::create("/frames/c", "data"),
        request::create2("/frames/c2", "data"),
        request::create_as(op::CREATE_CONTAINER, "/frames/cc", Some(b"d"), &open(), 4),
        request::create_ttl("/frames/ct", &open(), 5, 60_000),
        request::delete("/frames/none", 0),
        request::read(op::EXISTS, path, false),
        request::read(op::DATA, path, false),
        request::set_data(path, Some(b"data"), -1),
        request::path(op::ACL, path),
        request::set_acl(path, &open(), -1),
        request::read(op::CHILDREN, path, false),
        request::read(op::CHILDREN2, path, false),
        request::path(op::SYNC, path),
        request::watches(op::CHECK_WATCHES, path, 3),
        request::watches(op::REMOVE_WATCHES, path, 3),
        request::path(op::EPHEMERALS, path),
        request::path(op::ALL_CHILDREN_NUMBER, path),
        request::add_watch(path, 0),
        request::set_watches(i64::MAX, &[&[path], &[], &[]]),
        request::set_watches(i64::MAX, &[&[path], &[], &[], &[], &[]]),
        request::multi(op::MULTI, &[request::check(path, -1)]),
        request::multi(op::MULTI_READ, &[request::read(op::DATA, path, false)]),
        Request::raw(
            op::RECONFIG,
            "null x3 0",
            Writer::new().buffer(None).buffer(None).buffer(None).long(0),
        ),
    ]
}

fn prepare(client: &mut ScriptRunner) {
    client.connect("a");
    client.call("a", &request::create("/frames", ""));
    client.call("a", &request::create("/frames/n", ""));
}

fn clean_up(client: &mut ScriptRunner) {
    client.connect("z");
    client.remove_tree("z", "/frames");
}

/// Sends a request on a new connection, since some requests close it.
fn call_on_new_connection(client: &mut ScriptRunner, request: &Request) {
    if !client.connections.contains_key("x") {
        client.connect("x");
    }
    client.call("x", request);
    client.drain("x");
}

fn truncated_records(client: &mut ScriptRunner) {
    prepare(client);
    for example in examples() {
        let length = example.body.len();
        for keep in [0, 1, 3, 4, 6, length / 2, length - 5, length - 1] {
            if keep >= length || client.is_unresponsive() {
                continue;
            }
            let cut = Request { body: example.body[..keep].to_vec(), ..example.clone() };
            client.note(format!("{} cut to {keep} of {length}", op_name(cut.op)));
            call_on_new_connection(client, &cut);
        }
    }
    clean_up(client);
}

fn trailing(client: &mut ScriptRunner) {
    prepare(client);
    for example in examples() {
        let mut longer = example.clone();
        longer.body.extend([1, 2, 3, 4]);
        longer.label += " + 4 bytes";
        call_on_new_connection(client, &longer);
    }
    clean_up(client);
}

fn nulls(client: &mut ScriptRunner) {
    prepare(client);
    for code in [op::EXISTS, op::DATA, op::CHILDREN, op::CHILDREN2] {
        call_on_new_connection(
            client,
            &Request::raw(code, "null path", Writer::new().int(-1).boolean(false)),
        );
        call_on_new_connection(
            client,
            &Request::raw(code, "null path, watch", Writer::new().int(-1).boolean(true)),
        );
    }
    for code in [op::ACL, op::SYNC, op::EPHEMERALS, op::ALL_CHILDREN_NUMBER] {
        call_on_new_connection(client, &Request::raw(code, "null path", Writer::new().int(-1)));
    }
    for code in [op::DELETE, op::CHECK_WATCHES, op::REMOVE_WATCHES] {
        call_on_new_connection(
            client,
            &Request::raw(code, "null path", Writer::new().int(-1).int(3)),
        );
    }
    for mode in [0, 1] {
        call_on_new_connection(
            client,
            &Request::raw(
                op::ADD_WATCH,
                format!("null path mode {mode}"),
                Writer::new().int(-1).int(mode),
            ),
        );
    }
    for code in [op::CREATE, op::CREATE2, op::CREATE_CONTAINER] {
        let label = "null path";
        call_on_new_connection(
            client,
            &Request::raw(code, label, Writer::new().int(-1).string("d").acls(&open()).int(0)),
        );
        let label = "null data";
        call_on_new_connection(
            client,
            &Request::raw(
                code,
                label,
                Writer::new().string("/frames/d").int(-1).acls(&open()).int(0),
            ),
        );
        call_on_new_connection(client, &request::read(op::DATA, "/frames/d", false));
        call_on_new_connection(client, &request::delete("/frames/d", 0));
        let label = "null access list";
        call_on_new_connection(
            client,
            &Request::raw(code, label, Writer::new().string("/frames/d").int(-1).int(-1).int(0)),
        );
        let label = "null scheme and id";
        let writer = Writer::new().string("/frames/d").int(-1).int(1).int(31);
        call_on_new_connection(client, &Request::raw(code, label, writer.int(-1).int(-1).int(0)));
        let label = "null id";
        let writer = Writer::new().string("/frames/d").int(-1).int(1).int(31).string("world");
        call_on_new_connection(client, &Request::raw(code, label, writer.int(-1).int(0)));
        let label = "null id of digest";
        let writer = Writer::new().string("/frames/d").int(-1).int(1).int(31).string("digest");
        call_on_new_connection(client, &Request::raw(code, label, writer.int(-1).int(0)));
        let label = "null id of ip";
        let writer = Writer::new().string("/frames/d").int(-1).int(1).int(31).string("ip");
        call_on_new_connection(client, &Request::raw(code, label, writer.int(-1).int(0)));
        call_on_new_connection(client, &request::delete("/frames/d", 0));
    }
    call_on_new_connection(
        client,
        &Request::raw(op::SET_DATA, "null path", Writer::new().int(-1).int(-1).int(-1)),
    );
    call_on_new_connection(
        client,
        &Request::raw(op::SET_DATA, "null data", Writer::new().string("/frames/n").int(-1).int(-1)),
    );
    call_on_new_connection(client, &request::read(op::DATA, "/frames/n", false));
    call_on_new_connection(
        client,
        &Request::raw(op::SET_ACL, "null path", Writer::new().int(-1).acls(&open()).int(-1)),
    );
    call_on_new_connection(
        client,
        &Request::raw(op::SET_ACL, "null list", Writer::new().string("/frames/n").int(-1).int(-1)),
    );
    call_on_new_connection(
        client,
        &Request::raw(op::SET_WATCHES, "null lists", Writer::new().long(0).int(-1).int(-1).int(-1)),
    );
    call_on_new_connection(
        client,
        &Request::raw(
            op::SET_WATCHES2,
            "null lists",
            Writer::new().long(0).int(-1).int(-1).int(-1).int(-1).int(-1),
        ),
    );
    call_on_new_connection(
        client,
        &Request::raw(op::AUTH, "null scheme", Writer::new().int(0).int(-1).string("u:p")),
    );
    call_on_new_connection(
        client,
        &Request::raw(op::AUTH, "null data", Writer::new().int(0).string("digest").int(-1)),
    );
    call_on_new_connection(
        client,
        &Request::raw(op::AUTH, "null data, ip", Writer::new().int(0).string("ip").int(-1)),
    );
    for code in [op::CREATE, op::DELETE, op::CHECK] {
        let part = match code {
            op::CREATE => Writer::new().int(-1).string("d").acls(&open()).int(0),
            _ => Writer::new().int(-1).int(0),
        };
        let part = Request::raw(code, "null path", part);
        call_on_new_connection(client, &request::multi(op::MULTI, &[part]));
    }
    clean_up(client);
}

fn inner_lengths(client: &mut ScriptRunner) {
    prepare(client);
    for length in [-2, i32::MIN, i32::MAX, 2_097_151, 100] {
        for (code, fields) in [
            (op::EXISTS, Writer::new().int(length).raw(b"/frames/n\0")),
            (op::SET_DATA, Writer::new().string("/frames/n").int(length).raw(b"data").int(-1)),
            (
                op::CREATE,
                Writer::new()
                    .string("/frames/l")
                    .string("d")
                    .int(length)
                    .int(31)
                    .string("world")
                    .string("anyone")
                    .int(0),
            ),
            (op::SET_WATCHES, Writer::new().long(0).int(length).string("/frames/n")),
            (op::AUTH, Writer::new().int(0).int(length).raw(b"digest")),
            (op::AUTH, Writer::new().int(0).string("digest").int(length).raw(b"u:p")),
        ] {
            call_on_new_connection(
                client,
                &Request::raw(code, format!("inner length {length}"), fields),
            );
        }
    }
    client.note("what is left of it");
    call_on_new_connection(client, &request::read(op::CHILDREN2, "/frames", false));
    clean_up(client);
}

/// A character beyond the basic plane: Java has two surrogates in memory, but writes other bytes to
/// its files.
fn supplementary_character(client: &mut ScriptRunner) {
    use_strings(client, &["/😀".as_bytes()]);
}

/// Java decodes strings with replacement characters and encodes each UTF-16 unit alone. Both are
/// visible in replies to sync, ids of ACLs, and paths.
fn strings(client: &mut ScriptRunner) {
    let samples: &[&[u8]] = &[
        "/ä/€".as_bytes(),
        b"/\xED\xA0\xBD\xED\xB8\x80",
        b"/\xED\xA0\x80",
        b"/\xC3",
        b"/\xC3\x28",
        b"/\xE2\x82",
        b"/\xE2\x28\xA1",
        b"/\xF0\x9F\x98",
        b"/\xF0\x28\x8C\xBC",
        b"/\xF8\x88\x80\x80\x80",
        b"/\xFF\xFE",
        b"/\xC0\x80",
        b"/\xC0\xAF",
        b"/\xE0\x80\xAF",
        b"/\xF4\x90\x80\x80",
        b"/\x80\x80\x80",
        b"/\xEF\xBF\xBD",
        b"/a\0b",
        b"\xEF\xBB\xBF/bom",
    ];
    use_strings(client, samples);
}

/// Uses each sample as a path and as an id, in requests and replies.
fn use_strings(client: &mut ScriptRunner, samples: &[&[u8]]) {
    prepare(client);
    for sample in samples {
        let shown = sample.escape_ascii().to_string();
        let with_path = |code, fields: Writer| Request::raw(code, shown.clone(), fields);
        call_on_new_connection(client, &with_path(op::SYNC, Writer::new().buffer(Some(sample))));
        call_on_new_connection(
            client,
            &with_path(op::EXISTS, Writer::new().buffer(Some(sample)).boolean(true)),
        );
        let below = [b"/frames", *sample].concat();
        let create = Writer::new().buffer(Some(&below)).string("d").acls(&open()).int(0);
        call_on_new_connection(client, &with_path(op::CREATE, create));
        call_on_new_connection(
            client,
            &with_path(op::DELETE, Writer::new().buffer(Some(&below)).int(-1)),
        );
        let id = [&sample[1..], b":h"].concat();
        let list =
            Writer::new().string("/frames/n").int(2).int(31).string("world").string("anyone");
        let list = list.int(1).string("digest").buffer(Some(&id)).int(-1);
        call_on_new_connection(client, &with_path(op::SET_ACL, list));
        call_on_new_connection(client, &request::path(op::ACL, "/frames/n"));
        client.connect("u");
        let auth =
            Writer::new().int(0).string("digest").buffer(Some(&[&sample[1..], b":pw"].concat()));
        client.call_with_xid("u", -4, &with_path(op::AUTH, auth));
        client.call("u", &request::without_body(op::WHO_AM_I));
        let mine = vec![
            crate::clients::wire::acl(31, "auth", ""),
            crate::clients::wire::acl(31, "world", "anyone"),
        ];
        client.call("u", &request::set_acl("/frames/n", &mine, -1));
        client.call("u", &request::path(op::ACL, "/frames/n"));
        client.call("u", &request::without_body(op::CLOSE_SESSION));
    }
    clean_up(client);
}
