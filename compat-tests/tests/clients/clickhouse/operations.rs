//! The operations of flags 0 to 5 on one server. The expected replies are those of ClickHouse
//! Keeper, with ZooKeeper's rules for ACLs and quotas.

use crate::clickhouse::extensions::*;
use crate::clickhouse::start;
use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::{Request, acl, op, open, request};
use oxkeeper_compat_tests::servers::ensemble::{difference, read_tree};
use oxkeeper_compat_tests::servers::subject::{Options, TemporaryDirectory};

const READ: i32 = 1;
const CREATE: i32 = 4;
const DELETE: i32 = 8;

fn create_without_permission(path: &str, permission: i32) -> Request {
    request::create_acl(path, &[acl(31 - permission, "world", "anyone")])
}

#[test]
fn filtered_list_selects_persistent_or_ephemeral_children() {
    let server = start(Options::test_defaults().line("extendedTypesEnabled", "true"));
    let mut client = connect_as_clickhouse(server.address());
    client.create(&["/a", "/a/p"]);
    client.expect(request::create_flags("/a/e", 1), "/a/e");
    // Both have a mark in their ephemeralOwner, and belong to no session.
    let container = request::create_as(op::CREATE_CONTAINER, "/a/c", None, &open(), 4);
    client.expect(container, "/a/c v0");
    client.expect(request::create_ttl("/a/t", &open(), 5, 1 << 30), "/a/t v0");
    client.expect(filtered_list("/a", LIST_ALL, false), "[c e p t] of 4");
    client.expect(filtered_list("/a", LIST_PERSISTENT, false), "[c p t] of 4");
    client.expect(filtered_list("/a", LIST_EPHEMERAL, false), "[e] of 4");
    client.expect(filtered_list("/a/p", LIST_EPHEMERAL, false), "[] of 0");
    client.expect(filtered_list("/", LIST_PERSISTENT, false), "[a zookeeper] of 2");
    client.expect(filtered_list("/none", LIST_ALL, false), "-101");
    client.expect(filtered_list("/a", 3, false), "-8");
}

#[test]
fn an_oversized_request_is_rejected_and_its_limit_is_logged() {
    let server = start(Options::test_defaults());
    for (length, code, limit) in [
        (2 << 20, op::SET_DATA, "greater than jute.maxbuffer=1048575"),
        (33 << 20, op::MULTI_READ, "greater than 33554432, the limit for a ClickHouse multi-read"),
    ] {
        let mut client = connect_as_clickhouse(server.address());
        // The length and the header, without a body.
        client.connection.send([length, 2, code].map(i32::to_be_bytes).as_flattened());
        client.expect_close();
        server.wait_for_log(limit);
    }
}

#[test]
fn each_multi_read_operation_has_its_own_result() {
    let server = start(Options::test_defaults());
    let mut client = connect_as_clickhouse(server.address());
    client.create(&["/a", "/a/b"]);
    let of = |path: &str| {
        let children = |code| request::read(code, path, false);
        let lists = [
            children(op::CHILDREN),
            children(op::CHILDREN2),
            filtered_list(path, LIST_EPHEMERAL, false),
        ];
        [[exists(path), get(path)].as_slice(), &lists].concat()
    };
    let found = "3 v0, 4 'd' v0, 8 [b], 12 [b] of 1, 500 [] of 1";
    let missing = "3 -101, 4 -101, 8 -101, 12 -101, 500 -101";
    client.expect(multi_read(&[of("/none"), of("/a")].concat()), &format!("{missing}, {found}"));
    client.expect(multi_read(&[]), "");
    // ClickHouse's largest batch.
    client.expect(multi_read(&vec![exists("/none"); 10_000]), &vec!["3 -101"; 10_000].join(", "));

    // The same request of another client has ZooKeeper's form.
    let both = || multi_read(&[get("/none"), get("/a")]);
    connect_plain(server.address()).expect(both(), "error -101, 4 'd' v0");
    client.expect(both(), "4 -101, 4 'd' v0");
}

#[test]
fn check_not_exists_fails_only_for_a_matching_znode() {
    let server = start(Options::test_defaults());
    let mut client = connect_as_clickhouse(server.address());
    client.create(&["/a"]);
    client.expect(set("/a", "1"), "v1");
    let before = read_tree(server.address());
    for (path, version, expected) in [
        ("/none", -1, "ok"),
        ("/none/below", 3, "ok"),
        ("/a", -1, "-110"),
        ("/a", 1, "-110"),
        ("/a", 0, "ok"),
        ("/", -1, "-110"),
    ] {
        client.expect(check_not_exists(path, version), expected);
        let part = if expected == "ok" { "501" } else { "error" };
        client.expect(multi(&[check_not_exists(path, version)]), &format!("{part} {expected}"));
    }
    assert_eq!(difference(&before, &read_tree(server.address())), None);
}

#[test]
fn create_if_not_exists_leaves_an_existing_znode_unchanged() {
    let server = start(Options::test_defaults());
    let mut client = connect_as_clickhouse(server.address());
    client.expect(create_if_absent("/a", "first"), "/a");
    client.expect(create_if_absent_with_flags("/a/e", "", 1), "/a/e");
    let before = read_tree(server.address());
    for (path, flags, expected) in [
        ("/a", 0, "/a"),
        ("/a", 1, "/a"),
        ("/a/e", 0, "/a/e"),
        ("/a/e/below", 0, "-108"),
        ("/none/below", 0, "-101"),
        ("/a/s", 2, "-8"),
        ("/a/s", 3, "-8"),
        ("relative", 0, "-8"),
    ] {
        client.expect(create_if_absent_with_flags(path, "second", flags), expected);
        let part = if expected == path { "502" } else { "error" };
        client.expect(
            multi(&[create_if_absent_with_flags(path, "second", flags)]),
            &format!("{part} {expected}"),
        );
    }
    assert_eq!(difference(&before, &read_tree(server.address())), None);
    client.expect(get("/a"), "'first' v0");
    client.expect(request::without_body(op::CLOSE_SESSION), "ok");
    connect_plain(server.address()).expect(exists("/a/e"), "-101");
}

#[test]
fn remove_recursive_is_atomic() {
    let server = start(Options::test_defaults());
    let mut client = connect_as_clickhouse(server.address());
    let mut other = connect_plain(server.address());
    client.create(&["/a", "/a/b", "/a/b/c", "/ab"]);
    other.expect(request::create_flags("/a/e", 1), "/a/e");
    let before = read_tree(server.address());
    for (path, limit, expected) in [
        ("/a", 3, "-111"),
        ("/a/b", 1, "-111"),
        ("/none", 1, "ok"),
        ("/none/below", 1, "ok"),
        ("/", 100, "-8"),
        ("/zookeeper", 100, "-8"),
        ("/zookeeper/quota", 100, "-8"),
    ] {
        client.expect(remove_recursive(path, limit), expected);
        let part = if expected == "ok" { "503" } else { "error" };
        client.expect(multi(&[remove_recursive(path, limit)]), &format!("{part} {expected}"));
    }
    assert_eq!(difference(&before, &read_tree(server.address())), None);
    client.expect(remove_recursive("/a", 4), "ok");
    client.expect(filtered_list("/", LIST_ALL, false), "[ab zookeeper] of 2");
    // The end of its former owner's session must not take the new znode along.
    client.create(&["/a", "/a/e"]);
    other.expect(request::without_body(op::CLOSE_SESSION), "ok");
    client.expect(exists("/a/e"), "v0");
    // The limit has no sign.
    client.expect(remove_recursive("/a", u32::MAX), "ok");
    client.expect(exists("/a"), "-101");
}

#[test]
fn multi_operations_see_earlier_ones_and_fail_together() {
    let server = start(Options::test_defaults());
    let mut client = connect_as_clickhouse(server.address());
    client.create(&["/a", "/a/old", "/a/old/leaf"]);
    let parts = [
        create_if_absent("/a", "ignored"),
        create_if_absent("/a/new", "1"),
        create_if_absent("/a/new", "2"),
        request::create("/a/new/leaf", ""),
        request::delete("/a/old/leaf", 0),
        request::check("/a", 0),
        remove_recursive("/a", 4),
        check_not_exists("/a", -1),
        remove_recursive("/a", 1),
        create_if_absent("/a", "again"),
        set("/a", "set"),
        check_not_exists("/a", 0),
    ];
    let before = read_tree(server.address());
    let failing = [&parts[..], &[check_not_exists("/a", 1), create_if_absent("/b", "")]].concat();
    let errors = format!("{}error -110, error -2", "error 0, ".repeat(parts.len()));
    client.expect(multi(&failing), &errors);
    assert_eq!(difference(&before, &read_tree(server.address())), None);
    client.expect(
        multi(&parts),
        "502 /a, 502 /a/new, 502 /a/new, 1 /a/new/leaf, 2 ok, 13 ok, 503 ok, 501 ok, 503 ok, \
         502 /a, 5 v1, 501 ok",
    );
    client.expect(
        multi_read(&[get("/a"), filtered_list("/a", LIST_ALL, false)]),
        "4 'set' v1, 500 [] of 0",
    );
    // A removal ends with its own root, also where plain deletes stand around it.
    client.create(&["/a/x", "/a/x/y", "/a/z"]);
    let deletes =
        [request::delete("/a/x/y", -1), remove_recursive("/a/x", 1), request::delete("/a/z", -1)];
    client.expect(multi(&deletes), "2 ok, 503 ok, 2 ok");
}

#[test]
fn pipelined_requests_see_earlier_uncommitted_writes() {
    let server = start(Options::test_defaults().line("forceSync", "yes"));
    let mut client = connect_as_clickhouse(server.address());
    let round = [
        (create_if_absent("/a", ""), "/a"),
        (request::create("/a/b", ""), "/a/b"),
        (create_if_absent("/a/b/c", ""), "/a/b/c"),
        (check_not_exists("/a/b/c", -1), "-110"),
        (remove_recursive("/a", 2), "-111"),
        (remove_recursive("/a", 3), "ok"),
        (check_not_exists("/a/b", -1), "ok"),
        (create_if_absent("/a/b", ""), "-101"),
    ];
    let rounds = || round.iter().cycle().take(20 * round.len());
    for (request, _) in rounds() {
        client.send(request);
    }
    for (request, expected) in rounds() {
        assert_eq!(client.receive_text().as_deref(), Some(*expected), "{request:?}");
    }
}

fn check_acls(_name: &str, eager: &str) {
    let server = start(Options::test_defaults().property("zookeeper.enableEagerACLCheck", eager));
    let mut client = connect_as_clickhouse(server.address());
    client.create(&["/a", "/b", "/closed", "/closed/there"]);
    client.expect(create_without_permission("/a/secret", READ), "/a/secret");
    client.expect(create_without_permission("/b/keeps", DELETE), "/b/keeps");
    client.create(&["/b/keeps/child", "/b/free"]);
    let closed = [acl(31 - CREATE - DELETE, "world", "anyone")];
    client.expect(request::set_acl("/closed", &closed, -1), "v0");

    client.expect(filtered_list("/a", LIST_ALL, false), "[secret] of 1");
    client.expect(multi_read(&[get("/a/secret"), get("/a")]), "4 -102, 4 'd' v0");
    let lists =
        [filtered_list("/a/secret", LIST_ALL, false), filtered_list("/a", LIST_EPHEMERAL, false)];
    client.expect(multi_read(&lists), "500 -102, 500 -102");
    for list in lists {
        client.expect(list, "-102");
    }
    let before = read_tree(server.address());
    client.expect(create_if_absent("/closed/there", ""), "/closed/there");
    client.expect(multi(&[create_if_absent("/closed/there", "")]), "502 /closed/there");
    client.expect(check_not_exists("/a/secret", -1), "-110");
    let refused = [
        check_not_exists("/a/secret", 7),
        create_if_absent("/closed/new", ""),
        remove_recursive("/closed/there", 10),
        remove_recursive("/b", 10),
    ];
    for request in refused.clone() {
        client.expect(request.clone(), "-102");
        client.expect(multi(&[create_if_absent("/c", ""), request]), "error 0, error -102");
    }
    assert_eq!(difference(&before, &read_tree(server.address())), None);

    // As for a delete, only the parent's ACL counts.
    client.expect(create_without_permission("/b/leaf", DELETE), "/b/leaf");
    client.expect(remove_recursive("/b/leaf", 1), "ok");
    let own = [acl(31, "auth", "")];
    let ensure_own = request::create_as(CREATE_IF_NOT_EXISTS, "/own", None, &own, 0);
    client.expect(ensure_own.clone(), "-114");
    client.expect(request::auth("digest", b"super:secret"), "ok");
    client.expect(ensure_own, "/own");
    connect_as_clickhouse(server.address()).expect(multi_read(&[get("/own")]), "4 -102");
    client.expect(multi(&refused), "501 ok, 502 /closed/new, 503 ok, 503 ok");
}

cases!(acls_are_enforced, check_acls, [default_acl_check("false"), eager_acl_check("true"),]);

#[test]
fn quotas_are_enforced() {
    let server = start(Options::test_defaults().line("enforceQuota", "true"));
    let mut client = connect_as_clickhouse(server.address());
    let limits = "/zookeeper/quota/q/zookeeper_limits";
    let usage = "/zookeeper/quota/q/zookeeper_stats";
    client.create(&["/q", "/zookeeper/quota/q"]);
    let quota = "count=-1,bytes=-1=;byteHardLimit=10;countHardLimit=3";
    client.expect(request::create(limits, quota), limits);
    client.expect(request::create(usage, "count=0,bytes=0"), usage);
    client.expect(create_if_absent("/q/a", "more than ten bytes"), "-125");
    client.expect(
        multi(&[create_if_absent("/q/a", "12"), create_if_absent("/q/a/b", "345")]),
        "502 /q/a, 502 /q/a/b",
    );
    client.expect(get(usage), "'count=3,bytes=6' v0");
    client.expect(create_if_absent("/q/c", ""), "-125");
    client.expect(multi(&[create_if_absent("/q/c", "")]), "error -125");
    client.expect(create_if_absent("/q/a", "what changes nothing needs no room"), "/q/a");
    client.expect(remove_recursive("/q/a", 2), "ok");
    client.expect(get(usage), "'count=1,bytes=1' v0");
    client.expect(create_if_absent("/q/c", ""), "/q/c");
}

#[test]
fn reads_set_watches_and_writes_fire_them() {
    let server = start(Options::test_defaults());
    let [mut writer, mut watcher] = [0; 2].map(|_| connect_as_clickhouse(server.address()));
    writer.create(&["/a", "/b", "/c", "/d", "/e", "/f", "/unwatched"]);
    let watch = |code, path| request::read(code, path, true);
    watcher.call_text(&multi_read(&[
        watch(op::EXISTS, "/a"),
        watch(op::DATA, "/b"),
        watch(op::CHILDREN, "/c"),
        watch(op::CHILDREN2, "/d"),
        filtered_list("/e", LIST_EPHEMERAL, true),
        get("/unwatched"),
        watch(op::EXISTS, "/awaited"),
        // As alone, these set no watch on a missing znode.
        watch(op::DATA, "/none"),
        filtered_list("/none", LIST_ALL, true),
    ]));
    watcher.expect(filtered_list("/f", LIST_PERSISTENT, true), "[] of 0");
    let idle = [
        create_if_absent("/a", ""),
        check_not_exists("/awaited", -1),
        check_not_exists("/c/x", -1),
        remove_recursive("/d/x", 1),
    ];
    writer.expect(multi(&idle), "502 /a, 501 ok, 501 ok, 503 ok");
    assert_eq!(watcher.events_after_sync(), [""; 0]);
    for expected in [
        "changed /a, changed /b, children /c, children /d, children /e, children /f, \
         created /awaited",
        "",
    ] {
        let sets = ["/a", "/b", "/unwatched"].map(|path| set(path, ""));
        let created = ["/c/x", "/d/x", "/e/x", "/f/x", "/awaited", "/none", "/none/x"];
        writer.call_text(&multi(
            &[&sets[..], &created.map(|path| create_if_absent(path, ""))].concat(),
        ));
        assert_eq!(watcher.events_after_sync().join(", "), expected);
    }

    // A plain client sees a removal as deletes, children first.
    let mut plain = connect_plain(server.address());
    writer.create(&["/c/x/y"]);
    plain.expect(request::add_watch("/c", 1), "0");
    plain.call_text(&watch(op::CHILDREN, "/"));
    writer.expect(remove_recursive("/c", 3), "ok");
    assert_eq!(
        plain.events_after_sync(),
        ["deleted /c/x/y", "deleted /c/x", "deleted /c", "children /"]
    );
}

#[test]
fn clickhouse_writes_appear_in_the_audit_log() {
    let mut server = start(Options::test_defaults().line("audit.enable", "true"));
    let mut client = connect_as_clickhouse(server.address());
    for request in [
        create_if_absent("/a", ""),
        create_if_absent("/a", ""),
        check_not_exists("/b", -1),
        multi(&[
            create_if_absent("/a", ""),
            create_if_absent("/a/b", ""),
            set("/a", "x"),
            remove_recursive("/none", 1),
        ]),
        multi_read(&[get("/a"), filtered_list("/a", LIST_ALL, false)]),
        create_if_absent("/none/below", ""),
        remove_recursive("/a", 1),
        multi(&[create_if_absent("/c", ""), check_not_exists("/a", -1)]),
        remove_recursive("/a", 2),
    ] {
        client.call_text(&request);
    }
    server.terminate();
    let log = server.log();
    let lines = log.lines().filter(|line| line.contains("session=0x") && line.contains("result="));
    let shown = lines.map(|line| {
        assert!(line.contains("\tuser=127.0.0.1\tip=127.0.0.1\t"), "{line}");
        let value = |name: &str| line.split('\t').find_map(|field| field.strip_prefix(name));
        ["operation=", "znode=", "result="].map(|name| value(name).unwrap_or("-")).join(" ")
    });
    let expected = [
        "create /a success",
        "create /a/b success",
        "setData /a success",
        "create /none/below failure",
        "delete /a failure",
        "multiOperation - failure",
        "delete /a/b success",
        "delete /a success",
    ];
    assert_eq!(shown.collect::<Vec<_>>(), expected);
}

/// Creates so many children with names of 1,000 bytes.
pub(super) fn create_long_children(client: &mut Client, parent: &str, count: usize) {
    client.create(&[parent]);
    let creates: Vec<Request> =
        (0..count).map(|n| create_if_absent(&format!("{parent}/{n:01000}"), "")).collect();
    for chunk in creates.chunks(100) {
        assert!(client.call_text(&multi(chunk)).starts_with("502 "));
    }
}

#[test]
fn transactions_and_replies_are_bounded() {
    let server = start(Options::test_defaults());
    let mut client = connect_as_clickhouse(server.address());
    // Each of these removals fits into a transaction, and both together do not.
    create_long_children(&mut client, "/a", 400);
    create_long_children(&mut client, "/b", 400);
    let a = remove_recursive("/a", 10_000);
    let b = remove_recursive("/b", 10_000);
    client.expect(multi(&[a.clone(), b]), "error 0, error -111");
    create_long_children(&mut client, "/b/more", 400);
    client.expect(remove_recursive("/b", 10_000), "-111");
    client.expect(a, "ok");

    // Only data that are copied count towards the limit of a reply.
    for (bytes, count, is_cut) in
        [(4000, 20_000, true), (4090, 10_000, false), (7000, 10_000, false), (1_000_000, 80, false)]
    {
        let path = format!("/{bytes}");
        client.expect(request::create(&path, &"x".repeat(bytes)), &path);
        let reply = client.call_text(&multi_read(&vec![get(&path); count]));
        let mut parts: Vec<&str> = reply.split(", ").collect();
        assert_eq!(parts.len(), count);
        parts.dedup();
        let whole = format!("4 '{bytes} bytes' v0");
        assert_eq!(parts, [whole.as_str(), "4 -127"][..=usize::from(is_cut)]);
    }
    client.expect(multi_read(&vec![get("/1000000"); 2200]), "-5");
}

#[test]
fn only_clickhouse_multi_reads_may_exceed_jute_maxbuffer() {
    let server = start(Options::test_defaults());
    let path = format!("/{}", "x".repeat(1000));
    let long = multi_read(&vec![get(&path); 10_000]);
    connect_as_clickhouse(server.address())
        .expect(long.clone(), &vec!["4 -101"; 10_000].join(", "));
    connect_plain(server.address()).expect(long, "closed");
    connect_as_clickhouse(server.address()).expect(multi_read(&vec![get(&path); 34_000]), "closed");
    connect_as_clickhouse(server.address())
        .expect(create_if_absent("/a", &"x".repeat(1 << 20)), "closed");
    connect_plain(server.address()).expect(exists("/a"), "-101");
}

#[test]
fn rate_limits_count_each_multi_operation_and_removed_znode() {
    let directory = TemporaryDirectory::new();
    let file = directory.path.join("rates");
    let paths = ["/lists", "/reads", "/checks", "/creates", "/removals"];
    let rules = paths.map(|path| format!("path {path} reads=20 writes=20 mode=count\n"));
    std::fs::write(&file, rules.concat()).expect("writable");
    let mut server = start(
        Options::test_defaults().line("oxkeeper.rateLimitsFile", &file.display().to_string()),
    );
    let mut client = connect_as_clickhouse(server.address());
    client.create(&["/removals"]);
    let children: Vec<Request> =
        (0..500).map(|n| create_if_absent(&format!("/removals/{n}"), "")).collect();
    client.call_text(&multi(&children));
    // The creates must not count against the rule for the removal.
    server.terminate();
    std::fs::remove_file(server.log_path()).expect("a log");
    server.restart();
    let mut client = connect_as_clickhouse(server.address());
    for (path, request) in paths.into_iter().zip([
        multi_read(&vec![filtered_list("/lists", LIST_ALL, false); 500]),
        multi_read(&vec![exists("/reads"); 500]),
        multi(&vec![check_not_exists("/checks", -1); 500]),
        multi(&vec![create_if_absent("/creates", ""); 500]),
        remove_recursive("/removals", 1000),
    ]) {
        // The second request finds the rate used up.
        client.call_text(&request);
        client.call_text(&request);
        server.wait_for_log(&format!("Rate limit exceeded for path {path}:"));
    }
}

#[test]
fn a_truncated_request_changes_nothing() {
    let server = start(Options::test_defaults());
    connect_plain(server.address()).create(&["/a"]);
    let before = read_tree(server.address());
    for whole in [
        filtered_list("/a", LIST_ALL, false),
        check_not_exists("/b", -1),
        create_if_absent("/b", ""),
        remove_recursive("/a", 1),
        multi(&[create_if_absent("/b", ""), remove_recursive("/a", 1)]),
        multi_read(&[exists("/a"), filtered_list("/a", LIST_ALL, false)]),
    ] {
        for length in 0..whole.body.len() {
            let cut = Request { body: whole.body[..length].to_vec(), ..whole.clone() };
            connect_as_clickhouse(server.address()).expect(cut, "-5");
        }
    }
    // Neither kind of multi takes the parts of the other.
    connect_as_clickhouse(server.address()).expect(multi_read(&[remove_recursive("/a", 1)]), "-5");
    connect_as_clickhouse(server.address())
        .expect(multi(&[remove_recursive("/a", 1), filtered_list("/a", LIST_ALL, false)]), "-5");
    assert_eq!(difference(&before, &read_tree(server.address())), None);
}

#[test]
fn unsupported_keeper_operations_return_unimplemented() {
    let server = start(Options::test_defaults());
    for code in (497..=499).chain(504..=508).chain([997]) {
        let mut client = connect_as_clickhouse(server.address());
        client.expect(Request { op: code, ..request::delete("/a", -1) }, "-6");
        client.expect_close();
    }
}
