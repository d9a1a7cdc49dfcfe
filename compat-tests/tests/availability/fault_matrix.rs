//! A few scenarios of the fault matrix, on Oxkeeper alone. Only events are asserted, and only for
//! session timeouts that are long enough for a busy machine.

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::measurements::faults::measures::{Measure, Measures};
use oxkeeper_compat_tests::measurements::faults::run::Run;
use oxkeeper_compat_tests::measurements::faults::scenarios::{self, BYSTANDER, FOLLOWER, LEADER};
use oxkeeper_compat_tests::servers::subject::{TemporaryDirectory, oxkeeper_binary};

const MIN_TIMEOUT_MS: u64 = 30_000;

cases!(
    sessions_and_locks_survive_common_faults,
    run_scenario,
    [
        leader_killed("kill-leader-permanent", &[BYSTANDER, FOLLOWER]),
        idle_follower_partitioned("idle-silence-follower-permanent", &[BYSTANDER, LEADER]),
        all_members_partitioned_for_3s("silence-all-3s", &[BYSTANDER, FOLLOWER, LEADER]),
        leader_offline_for_3s("offline-leader-3s", &[BYSTANDER, FOLLOWER, LEADER]),
    ]
);

/// `connected` lists the servers whose clients must stay connected.
fn run_scenario(_case: &str, name: &str, connected: &[usize]) {
    let scenario = scenarios::all().into_iter().find(|it| it.name == name).expect(name);
    let directory = TemporaryDirectory::new();
    let run = Run::set_up(&scenario, Some(&oxkeeper_binary()), &directory.path);
    let events = run.without_early_death().execute();
    let measures = Measures::parse(&events);
    let clients = |measure| measures.of_clients(measure).map(|(client, _)| client);
    let long_sessions =
        |measure| clients(measure).filter(|client| client.timeout_ms >= MIN_TIMEOUT_MS);
    let suspended = long_sessions(Measure::Disconnects).filter(|it| connected.contains(&it.server));
    assert_eq!(suspended.count(), 0, "{name}: clients were suspended\n{events}");
    assert_eq!(long_sessions(Measure::Expiries).count(), 0, "{name}: sessions expired\n{events}");
    assert_eq!(clients(Measure::Overlaps).count(), 0, "{name}: a lock had two holders\n{events}");
    assert!(!events.contains("unreleased"), "{name}: a dead client keeps its lock\n{events}");
}
