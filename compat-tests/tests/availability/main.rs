//! What clients see while servers crash, pause or lose the network.

mod chaos;
mod failover;
mod failure_detection;
mod fault_matrix;
mod healthy_leader;
mod leader_kills;
mod locks;
mod session_failover;

/// Raises the soft limit on open files. All tests share it, so they must set the same value.
fn raise_open_file_limit() {
    let limit = if oxkeeper_testkit::is_soak() { 13_000 } else { 4000 };
    let status = std::process::Command::new("prlimit")
        .args(["--pid", &std::process::id().to_string(), &format!("--nofile={limit}:")])
        .status()
        .expect("prlimit of util-linux runs");
    assert!(status.success(), "{limit} open files exceed the hard limit: raise it");
}
