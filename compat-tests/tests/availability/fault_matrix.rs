//! A few scenarios of the fault matrix, on Oxkeeper alone. Only events are asserted, and only for
//! session timeouts that are long enough for a busy machine.

use oxkeeper_compat_tests::faults::measures::{Measure, Measures};
use oxkeeper_compat_tests::faults::run::run;
use oxkeeper_compat_tests::faults::scenarios::{self, BYSTANDER, FOLLOWER, LEADER};
use oxkeeper_compat_tests::subject::{TemporaryDirectory, oxkeeper_program};

const MIN_TIMEOUT_MS: u64 = 30_000;

/// Scenarios, with the servers whose clients stay connected.
const CASES: &[(&str, &[usize])] = &[
    ("kill-leader-permanent", &[BYSTANDER, FOLLOWER]),
    ("idle-silence-follower-permanent", &[BYSTANDER, LEADER]),
    ("silence-all-3s", &[BYSTANDER, FOLLOWER, LEADER]),
    ("offline-leader-3s", &[BYSTANDER, FOLLOWER, LEADER]),
];

#[test]
fn clients_ride_out_everyday_faults() {
    // The scenarios mostly wait, so they run concurrently.
    std::thread::scope(|scope| {
        for (name, connected) in CASES {
            scope.spawn(|| check(name, connected));
        }
    });
}

fn check(name: &str, connected: &[usize]) {
    let scenario = scenarios::all().into_iter().find(|it| it.name == name).expect(name);
    let events = run(&scenario, Some(&oxkeeper_program()), &TemporaryDirectory::new().path);
    let measures = Measures::parse(&events);
    let clients = |measure| measures.of_clients(measure).map(|(client, _)| client);
    let long = |measure| clients(measure).filter(|client| client.timeout_ms >= MIN_TIMEOUT_MS);
    let suspended = long(Measure::Disconnects).filter(|it| connected.contains(&it.server));
    assert_eq!(suspended.count(), 0, "{name}: clients were suspended\n{events}");
    assert_eq!(long(Measure::Expiries).count(), 0, "{name}: sessions expired\n{events}");
    assert_eq!(clients(Measure::Overlaps).count(), 0, "{name}: a lock had two holders\n{events}");
    assert!(!events.contains("unreleased"), "{name}: a dead client keeps its lock\n{events}");
}
