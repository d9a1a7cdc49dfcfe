//! Prepares ensembles for `clients/console/user.js`, which uses the console as a user who is not
//! the superuser, and as a caller on another machine.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::{acl, op, request};
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan};
use oxkeeper_compat_tests::servers::subject::Subject;
use oxkeeper_testkit::SetOnDrop;

use super::check_in_browser;

const CREATE: i32 = 4;
const ALL: i32 = 31;
const SEQUENTIAL: i32 = 2;
const EPHEMERAL_SEQUENTIAL: i32 = 3;
const WIDE_CHILDREN: usize = 300;
/// Outlasts the test, since nothing pings.
const SESSION_TIMEOUT_MS: i32 = 600_000;

fn plan() -> Plan {
    Plan::new(&[Subject::Oxkeeper; 3], &[]).with_admin()
}

/// Creates znodes as another user. Those that the console must not name are called `classified`.
fn create_znodes(other: &mut Client) {
    let only_other = [acl(ALL, "auth", "")];
    other.add_digest_auth("other:password");
    for path in ["/polled", "/queue", "/wide", "/wide/a  b", "/app", "/lock"] {
        other.call_ok(&request::create(path, ""));
    }
    for number in 0..WIDE_CHILDREN {
        other.call_ok(&request::create(&format!("/wide/child-{number}"), ""));
    }

    other.call_ok(&request::create_acl("/app/vault", &only_other));
    other.call_ok(&request::create("/app/vault/classified", ""));
    for path in ["/app/classified", "/classified"] {
        other.call_ok(&request::create_acl(path, &only_other));
        other.call_ok(&request::delete(path, -1));
    }
    other.call_ok(&request::create_acl("/unlisted", &[acl(CREATE, "world", "anyone")]));
}

fn send_load(client: &mut Client, round: usize) {
    let child = format!("/wide/child-{}", round % WIDE_CHILDREN);
    for path in
        ["/polled/absent", &child, "/app/vault/classified", "/app/classified", "/classified"]
    {
        client.exists(path);
    }
    client.call_ok(&request::create_flags("/queue/item-", SEQUENTIAL));
}

#[test]
fn console_works_for_a_user_who_is_not_the_superuser() {
    let plan = plan()
        .line("oxkeeper.console.edit", "true")
        .line("oxkeeper.endSession.enabled", "true")
        .line("maxSessionTimeout", &SESSION_TIMEOUT_MS.to_string());
    let mut ensemble = Ensemble::new("console-user", &plan);
    ensemble.start_all();
    ensemble.wait_for_leader();
    let connect =
        |member| Client::with_session_timeout(ensemble.address(member), SESSION_TIMEOUT_MS);

    let mut other = connect(0);
    create_znodes(&mut other);
    let mut user = connect(0);
    user.add_digest_auth("user:password");
    let only_user = [acl(ALL, "auth", "")];
    user.call_ok(&request::create_as(op::CREATE, "/private", Some(b"confidential"), &only_user, 0));
    let mut contenders = [connect(1), connect(2)];
    for contender in &mut contenders {
        for path in ["/lock/lock-", "/unlisted/lock-"] {
            contender.call_ok(&request::create_flags(path, EPHEMERAL_SEQUENTIAL));
        }
    }

    let consoles = [0, 1, 2].map(|member| format!("http://{}:8080", ensemble.address(member).ip()));
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _done = SetOnDrop(&done);
        scope.spawn(|| {
            for round in (0..).take_while(|_| !done.load(Ordering::Relaxed)) {
                send_load(&mut other, round);
                std::thread::sleep(Duration::from_millis(20));
            }
        });
        check_in_browser("user", &consoles.join(","));
    });
}

#[test]
fn console_shows_a_remote_caller_only_health_until_the_superuser_logs_in() {
    let plan = plan().line("oxkeeper.admin.hostNames", "zk1.test");
    let mut ensemble = Ensemble::new("console-remote", &plan);
    ensemble.start_all();
    ensemble.wait_for_leader();
    check_in_browser("remote", &format!("http://{}:8080", ensemble.address(0).ip()));
}
