//! Tests of the guards. They are not unit tests, because a child holds copies of all open files
//! until its `exec`, which would keep the locks that the tests of `ports` release.

use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use oxkeeper_testkit::{ChildGuard, SetOnDrop, wait_until};

#[test]
fn a_dropped_child_is_killed_and_reaped() {
    let mut child = ChildGuard::spawn(Command::new("sleep").arg("1000"));
    let entry = format!("/proc/{}", child.id());
    assert!(child.is_running());
    drop(child);
    assert!(!Path::new(&entry).exists());
}

#[test]
fn an_exited_child_is_not_running() {
    let mut child = ChildGuard::spawn(&mut Command::new("false"));
    assert_eq!(child.wait_for_exit().code(), Some(1));
    assert!(!child.is_running());
}

#[test]
#[should_panic(expected = "the test fails")]
fn set_on_drop_stops_scoped_threads_after_a_panic() {
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _stop = SetOnDrop(&stop);
        scope.spawn(|| wait_until("the flag", || stop.load(Ordering::SeqCst)));
        panic!("the test fails");
    });
}
