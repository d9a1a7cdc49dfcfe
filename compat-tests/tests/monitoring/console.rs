//! Tests the console page in Chromium with `clients/console/console.js`: on a server under load
//! whose nodes have names and data that are dangerous if interpreted as HTML, and on servers that
//! are unhealthy. The screenshots stay in `target/console-pictures`.

mod api;
mod user;

use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use oxkeeper_compat_tests::clients::connection::ConnectRequest;
use oxkeeper_compat_tests::clients::wire::{acl, op, request};
use oxkeeper_compat_tests::comparisons::script_runner::ScriptRunner;
use oxkeeper_compat_tests::environment::small_disk::SmallDisk;
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan};
use oxkeeper_compat_tests::servers::subject::{
    Options, Server, Subject, TemporaryDirectory, free_port,
};
use oxkeeper_compat_tests::support::paths::workspace;
use oxkeeper_testkit::{SetOnDrop, wait_until};

fn target() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| workspace().join("target"), PathBuf::from)
}

/// Looks at the console of a server, and fails with what the browser says.
fn check_in_browser(scenario: &str, address: &str) {
    let modules = target().join("clients/console/node_modules");
    assert!(modules.exists(), "{} is missing: run `cargo xtask prerequisites`", modules.display());
    let screenshots = target().join("console-pictures");
    std::fs::create_dir_all(&screenshots).expect("a directory");
    let script = workspace().join("compat-tests/clients/console/console.js");
    let output = Command::new("node")
        .env("NODE_PATH", &modules)
        .arg(script)
        .args([scenario, address])
        .arg(&screenshots)
        .output()
        .expect("node runs");
    let text = String::from_utf8_lossy(&output.stdout).into_owned()
        + &String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && text.contains("the console works"), "{text}");
}

fn with_console(port: u16) -> Options {
    Options::test_defaults()
        .line("admin.enableServer", "true")
        .line("admin.serverPort", &port.to_string())
}

/// Creates 100,000 children of `/many`.
fn create_many(client: &mut ScriptRunner) {
    client.call("a", &request::create("/many", ""));
    for first in (0..100_000).step_by(1000) {
        let creates: Vec<_> = (first..first + 1000)
            .map(|number| request::create(&format!("/many/c{number:07}"), ""))
            .collect();
        client.call("a", &request::multi(op::MULTI, &creates));
        client.transcript.clear();
    }
}

/// Creates the znodes for `values.js` that the console itself cannot write.
fn create_values(client: &mut ScriptRunner) {
    client.call("a", &request::create("/values", ""));
    client.call("a", &request::create("/values/null", ""));
    client.call("a", &request::set_data("/values/null", None, -1));
    // The limit of 64 KiB falls inside a character.
    let large = format!("[\"{}\",18446744073709551617]", "€".repeat(22_000));
    client.call("a", &request::create("/values/large", &large));
}

#[test]
fn tree_view_follows_changes_behind_a_proxy() {
    let port = free_port();
    let options = with_console(port).line("oxkeeper.console.edit", "true");
    let directory = TemporaryDirectory::new();
    let _server = Server::start_in(Subject::Oxkeeper, &options, &directory.path);
    check_in_browser("live", &format!("http://127.0.0.1:{port}"));
}

#[test]
fn the_console_works_in_a_browser() {
    let port = free_port();
    // With the default limit, the long list of children would be a finding.
    let options = with_console(port).property("jute.maxbuffer", "4000000");
    let options = options.line("oxkeeper.console.edit", "true");
    let options = options.line("oxkeeper.endSession.enabled", "true");
    let directory = TemporaryDirectory::new();
    let _disk = crate::mount_empty_disk(&directory.path);
    let server = Server::start_in(Subject::Oxkeeper, &options, &directory.path);
    let mut client = ScriptRunner::begin(server.address());
    client.connect("a");
    for path in
        ["/<script>window.hacked = 1", "/<img src=x onerror=\"window.hacked = 1\">", "/a?b#c%2F d"]
    {
        client.call("a", &request::create(path, "<b onclick=\"hacked = 1\">&amp;</b>"));
    }
    client.call("a", &request::create("/big", &"x".repeat(50_000)));
    client.call("a", &request::create("/load", ""));
    create_many(&mut client);
    create_values(&mut client);
    client.call("a", &request::auth("digest", b"user:password"));
    client.call("a", &request::create("/users", "of the user"));
    client.call(
        "a",
        &request::set_acl("/users", &[acl(31, "digest", "user:tpUq/4Pn5A64fVZyQ0gOJ8ZWqkY=")], -1),
    );
    client.call("a", &request::create("/config", "name=orders\nworkers=4\n"));
    client.call(
        "a",
        &request::set_data(
            "/config",
            Some("name=orders\nworkers=<img src=x>\u{202e}abc\n".as_bytes()),
            -1,
        ),
    );
    client.call("a", &request::delete("/config", -1));
    assert!(!client.is_unresponsive());
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _done = SetOnDrop(&done);
        scope.spawn(|| {
            let mut load = ScriptRunner::begin(server.address());
            load.connect("load");
            load.call("load", &request::auth("digest", b"<img src=x>:password"));
            load.call("load", &request::create("/lock", ""));
            load.call("load", &request::create_flags("/lock/<b>-lock-", 3));
            load.call("load", &request::read(op::DATA, "/load", true));
            // The console names a busy path only while its znode exists.
            load.call("load", &request::create("/load/x", "data"));
            while !done.load(Ordering::Relaxed) {
                load.call("load", &request::read(op::DATA, "/load/x", false));
                load.call("load", &request::set_data("/load/x", Some(b"data"), -1));
                load.transcript.clear();
                std::thread::sleep(Duration::from_millis(5));
            }
        });
        check_in_browser("alone", &format!("http://127.0.0.1:{port}"));
    });
}

#[test]
fn console_shows_a_missing_member_and_quorum_loss() {
    let mut ensemble = Ensemble::new(
        "console",
        &Plan::new(&[Subject::Oxkeeper; 3], &[])
            .with_admin()
            .line("oxkeeper.console.edit", "true")
            .line("oxkeeper.endSession.enabled", "true"),
    );
    ensemble.start_all();
    let leader = ensemble.wait_for_leader();
    let others: Vec<usize> =
        ensemble.voters().into_iter().filter(|member| *member != leader).collect();
    let address = format!("http://{}:8080", ensemble.address(leader).ip());
    let mut client = ScriptRunner::begin(ensemble.address(others[1]));
    client.connect_with("a", &ConnectRequest { timeout_ms: 60_000, ..ConnectRequest::default() });
    client.call("a", &request::auth("digest", b"elsewhere:password"));
    client.call("a", &request::create_flags("/held", 1));
    ensemble.kill(others[0]);
    // The first member misses this write, so it cannot win the election below.
    client.call("a", &request::create("/edited", ""));
    check_in_browser("missing", &address);
    ensemble.kill(others[1]);
    check_in_browser("without", &address);

    let elections = |ensemble: &Ensemble| {
        let timeline = api::get((ensemble.address(leader).ip(), 8080).into(), "/api/history", None);
        timeline.to_string().matches("is the leader").count()
    };
    let before = elections(&ensemble);
    ensemble.start(others[0]);
    wait_until("an event for the same leader's election", || elections(&ensemble) > before);
}

#[test]
fn console_shows_a_full_disk() {
    let directory = TemporaryDirectory::new();
    let disk = SmallDisk::mount(directory.path.join("small"));
    let port = free_port();
    let options = with_console(port)
        .line("preAllocSize", "64")
        .line("dataDir", &disk.path.join("data").display().to_string());
    let server = Server::start_in(Subject::Oxkeeper, &options, &directory.path);
    let mut client = ScriptRunner::begin(server.address());
    client.connect("a");
    disk.fill();
    // The log has some room that was taken before.
    for number in 0..20 {
        client.call("a", &request::create(&format!("/n{number}"), &"x".repeat(10_000)));
    }
    check_in_browser("full", &format!("http://127.0.0.1:{port}"));
}
