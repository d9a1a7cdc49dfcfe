//! The console's endpoints, without a browser: child lists, watches and the authors of changes.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::http;
use oxkeeper_compat_tests::clients::wire::{acl, op, open, request};
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan};
use oxkeeper_compat_tests::servers::subject::{Server, Subject, free_port};
use oxkeeper_testkit::wait_until;
use serde_json::{Value, json};

const ALICE: &str = "alice:secret";
const READ: i32 = 1;
const ADMIN: i32 = 16;
const ALL: i32 = 31;
const EPHEMERAL: i32 = 1;
const CONTAINER: i32 = 4;
const PERSISTENT_WATCH: i32 = 0;
const RECURSIVE_WATCH: i32 = 1;

/// Starts a standalone server, and returns it with its AdminServer's address and a client of Alice.
fn start() -> (Server, SocketAddr, Client) {
    let port = free_port();
    let server = Server::start(Subject::Oxkeeper, &super::with_console(port));
    let client = connect_as_alice(server.address());
    (server, (Ipv4Addr::LOCALHOST, port).into(), client)
}

fn connect_as_alice(address: SocketAddr) -> Client {
    let mut client = Client::with_session_timeout(address, 60_000);
    client.add_digest_auth(ALICE);

    // An identity counts for the changes from the next millisecond on.
    let authenticated = Instant::now();
    wait_until("a later millisecond", || authenticated.elapsed() > Duration::from_millis(2));
    client
}

/// Returns the JSON of a response, which may be an error.
pub(super) fn get(admin: SocketAddr, target: &str, credentials: Option<&str>) -> Value {
    let header = credentials.map_or(String::new(), |it| format!("Authorization: digest {it}\r\n"));
    let request =
        format!("GET {target} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{header}\r\n");
    let response = http::exchange_at(admin, request.as_bytes()).expect("a response");
    serde_json::from_slice(&http::parse(&response).expect("HTTP").body).expect("JSON")
}

#[test]
fn natural_order_of_children_is_optional_and_spans_pages() {
    let (_server, admin, mut client) = start();
    let creates: Vec<_> = (0..450).map(|at| request::create(&format!("/n/{at}"), "")).collect();
    client.call_ok(&request::create("/n", ""));
    client.call_ok(&request::multi(op::MULTI, &creates));
    let list = |query: &str| get(admin, &format!("/api/node?path=/n&{query}"), None);
    let numbers = |range: std::ops::Range<i32>| range.map(|at| at.to_string()).collect::<Value>();

    assert_eq!(list("order=natural")["children"], numbers(0..200));
    client.call_ok(&request::delete("/n/199", -1));
    assert_eq!(list("order=natural&after=199")["children"], numbers(200..400));
    assert_eq!(list("order=natural&before=400")["children"], numbers(200..400));
    assert_eq!(list("order=natural&filter=99&after=99")["children"], json!(["299", "399"]));

    assert_eq!(list("filter=99")["children"], json!(["299", "399", "99"]));
    assert_eq!(list("after=97")["children"], json!(["98", "99"]));
    assert!(list("order=size")["error"].as_str().is_some_and(|error| error.contains("`order`")));
}

#[test]
fn children_are_marked_only_if_the_caller_may_read_their_stat() {
    let (_server, admin, mut client) = start();
    let with_anyone = |permissions| [acl(ALL, "auth", ""), acl(permissions, "world", "anyone")];
    client.call_ok(&request::create("/m", ""));
    for (name, permissions) in [("admin", ADMIN), ("hidden", ALL - READ - ADMIN), ("read", READ)] {
        let acls = with_anyone(permissions);
        let ephemeral = format!("/m/{name}-ephemeral");
        client.call_ok(&request::create_as(op::CREATE, &ephemeral, None, &acls, EPHEMERAL));
        client.call_ok(&request::create_acl(&format!("/m/{name}-parent"), &acls));
        client.call_ok(&request::create(&format!("/m/{name}-parent/child"), ""));
    }
    client.call_ok(&request::create_as(op::CREATE_CONTAINER, "/m/z", None, &open(), CONTAINER));

    let marks = |credentials| get(admin, "/api/node?path=/m", credentials)["child_marks"].clone();
    let ephemeral = json!({"has_children": false, "is_ephemeral": true});
    let parent = json!({"has_children": true, "is_ephemeral": false});
    let plain = json!({"has_children": false, "is_ephemeral": false});
    assert_eq!(marks(None), json!([ephemeral, parent, plain, plain, ephemeral, parent, plain]));
    assert_eq!(
        marks(Some(ALICE)),
        json!([ephemeral, parent, ephemeral, parent, ephemeral, parent, plain])
    );
}

#[test]
fn largest_znodes_include_protected_subtrees_only_for_the_superuser() {
    let (_server, admin, mut client) = start();
    client.call_ok(&request::create_acl("/vault", &[acl(ALL, "auth", "")]));
    client.call_ok(&request::create("/vault/large", &"x".repeat(90_000)));

    let all = get(admin, "/api/largest", Some("super:secret"));
    assert_eq!(all["by_data"][0], json!({"path": "/vault/large", "size": 90_000}));
    assert_eq!(all["omits_protected"], false);

    // The superuser's cached search reveals neither names nor counts to others.
    for credentials in [None, Some(ALICE)] {
        let public = get(admin, "/api/largest", credentials);
        assert!(!public.to_string().contains("vault"), "{public}");
        assert_eq!(public["searched"].as_u64().map(|count| count + 2), all["searched"].as_u64());
        assert_eq!(public["omits_protected"], true);
    }
}

#[test]
fn reads_of_absent_paths_count_for_their_parent_unless_the_caller_is_the_superuser() {
    let (_server, admin, mut client) = start();
    client.call_ok(&request::create("/app", ""));
    for operation in [op::EXISTS, op::DATA, op::CHILDREN] {
        client.call(&request::read(operation, &format!("/app/absent-{operation}"), false));
    }
    client.call(&request::read(op::DATA, "/app/line\nbreak", false));

    let paths = |credentials| {
        let rows = get(admin, "/api/overview", credentials)["busy_paths"].clone();
        let rows = rows.as_array().expect("a list").iter();
        rows.map(|row| row["path"].as_str().expect("a path").to_owned()).collect::<Vec<_>>()
    };
    let absent = |paths: Vec<String>| paths.iter().filter(|path| path.contains("absent")).count();
    wait_until("all three reads", || absent(paths(Some("super:secret"))) == 3);
    assert_eq!(paths(Some(ALICE))[0], "/app/*");
    assert_eq!(absent(paths(Some(ALICE))), 0);
    assert!(paths(Some("super:secret")).iter().all(|path| !path.contains('\n')));
}

#[test]
fn console_counts_all_kinds_of_watches_and_watch_summary_does_not() {
    let (server, admin, mut alice) = start();
    alice.call_ok(&request::create("/all", ""));
    alice.call_ok(&request::create_acl("/private", &[acl(ALL, "auth", "")]));
    alice.call_ok(&request::create("/private/child", ""));
    alice.call_ok(&request::read(op::DATA, "/all", true));
    alice.call_ok(&request::read(op::CHILDREN, "/all", true));
    alice.call_ok(&request::read(op::CHILDREN, "/private/child", true));
    alice.call_ok(&request::add_watch("/private", RECURSIVE_WATCH));
    let mut other = Client::connect(server.address());
    other.call_ok(&request::read(op::CHILDREN, "/all", true));
    let mut third = Client::connect(server.address());
    third.call_ok(&request::add_watch("/all", PERSISTENT_WATCH));

    let row = |path: &str, [watchers, data, children, persistent, recursive]: [u32; 5]| {
        json!({
            "path": path, "watchers": watchers, "data": data, "children": children,
            "persistent": persistent, "recursive": recursive,
        })
    };
    let all = row("/all", [3, 1, 2, 1, 0]);
    let private = [row("/private", [1, 0, 0, 0, 1]), row("/private/child", [1, 0, 1, 0, 0])];
    assert_eq!(get(admin, "/api/watches", None), json!({"paths": 3, "watches": [all]}));
    assert_eq!(
        get(admin, "/api/watches", Some(ALICE))["watches"],
        json!([all, private[0], private[1]])
    );

    let overview = get(admin, "/api/overview", None);
    assert_eq!([&overview["watches"], &overview["watched_paths"]], [7, 3]);
    assert_eq!(get(admin, "/commands/monitor", None)["watch_count"], 7);
    let summary = get(admin, "/commands/watch_summary", None);
    assert_eq!([&summary["num_total_watches"], &summary["num_paths"]], [3, 2]);
}

/// Returns a member's history of a znode, once that has this many changes.
fn history(ensemble: &Ensemble, member: usize, path: &str, count: usize) -> Value {
    let admin = SocketAddr::new(ensemble.address(member).ip(), 8080);
    ensemble.wait_for("the changes", || {
        let page = get(admin, &format!("/api/changes?path={path}"), Some(ALICE));
        (page["changes"].as_array()?.len() == count).then_some(page)
    })
}

/// Returns the address and the server of each change's client, newest first.
fn authors(page: &Value) -> Vec<Value> {
    let changes = page["changes"].as_array().expect("changes");
    changes.iter().map(|change| json!([change["address"], change["member"]])).collect()
}

/// Sets the data of `/a`, and returns the author that the history should name.
fn write(client: &mut Client, member: usize) -> Value {
    client.call_ok(&request::set_data("/a", Some(b"data"), -1));
    let address = client.connection.writer().and_then(|socket| socket.local_addr());
    json!([address.expect("an address").to_string(), member + 1])
}

#[test]
fn history_names_the_clients_of_other_members() {
    let plan = Plan::new(&[Subject::Oxkeeper; 3], &[]).with_admin();
    let mut ensemble = Ensemble::new("console-authors", &plan);
    ensemble.start_all();
    let leader = ensemble.wait_for_leader();
    let first = (leader + 1) % 3;
    let second = (leader + 2) % 3;

    // One client exits without closing its session. Another moves, and leaves its connection open.
    let mut exiting = connect_as_alice(ensemble.address(first));
    let acls = [acl(ALL, "auth", ""), acl(ALL - ADMIN, "world", "anyone")];
    exiting.call_ok(&request::create_acl("/a", &acls));
    let exited = write(&mut exiting, first);
    drop(exiting);
    let mut moving = connect_as_alice(ensemble.address(first));
    let before_move = write(&mut moving, first);
    let mut moved = Client::resume(ensemble.address(second), &moving.session);
    let after_move = write(&mut moved, second);

    let mut expected = [after_move, before_move, exited.clone(), exited];
    for member in ensemble.all_members() {
        let page = history(&ensemble, member, "/a", 4);
        assert_eq!(authors(&page), expected, "on member {member}");
        assert_eq!(page["changes"][1]["identities"], json!(["digest:alice"]));
        assert_eq!(page["missing"], json!([]));
    }

    // ADMIN today is not enough for the changes from before it was granted.
    moved.add_digest_auth(ALICE);
    moved.call_ok(&request::set_acl("/a", &open(), -1));
    let granted = write(&mut moved, second);
    history(&ensemble, leader, "/a", 6);
    let admin = SocketAddr::new(ensemble.address(leader).ip(), 8080);
    let page = get(admin, "/api/changes?path=/a", None);
    assert_eq!(authors(&page)[0], granted);
    for change in &page["changes"].as_array().expect("changes")[1..] {
        for field in ["session", "address", "identities", "member"] {
            assert!(change[field].is_null(), "{change}");
        }
    }

    // The abandoned connection must not take the place of the one on the dead member.
    ensemble.kill(second);
    let page = history(&ensemble, leader, "/a", 6);
    expected[0] = json!([null, null]);
    assert_eq!(authors(&page)[2..], expected);
    assert_eq!(page["missing"][0]["member"], second + 1);
}

#[test]
#[ignore = "part of the release check"]
fn history_names_no_client_for_a_change_made_through_zookeeper() {
    let subjects = [Subject::Oxkeeper, Subject::Oxkeeper, Subject::Java39];
    let mut ensemble =
        Ensemble::new("console-authors-mixed", &Plan::new(&subjects, &[]).with_admin());
    ensemble.start_with_leader(2);

    let mut moving = connect_as_alice(ensemble.address(1));
    moving.call_ok(&request::create("/a", ""));
    let before_move = write(&mut moving, 1);
    let mut moved = Client::resume(ensemble.address(2), &moving.session);
    write(&mut moved, 2);

    for member in [0, 1] {
        let page = history(&ensemble, member, "/a", 3);
        assert_eq!(authors(&page), [json!([null, null]), before_move.clone(), before_move.clone()]);
        assert_eq!(page["missing"][0]["member"], 3);
    }
}
