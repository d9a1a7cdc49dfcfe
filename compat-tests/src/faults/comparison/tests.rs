use super::Verdict::{self, Better, BrokenPromise, Equal, NewExpiry, Overlap, Worse};
use super::{Comparison, compare};
use crate::faults::known_worse::{Cause, KnownWorse};
use crate::faults::measures::{Measure, Measures};
use crate::faults::sample::{Key, RUNS, Sample};
use crate::faults::scenarios;

const LAN: &str = "silence-all-2s";
const OVERLAP: &str = "0 acquired 2/4 1\n5 acquired 2/4 1\n9 told 2/4 1";

/// `|` separates the events of runs. Without it, all runs have the same events.
fn sample(events: &str) -> Sample {
    let runs = if events.contains('|') { events.split('|').collect() } else { vec![events; RUNS] };
    Sample { runs: runs.into_iter().map(Measures::parse).collect(), clients_per_timeout: 3 }
}

fn judge(
    name: &str,
    [ours, zookeeper]: [&str; 2],
    previous: Option<&str>,
    known_worse: &[KnownWorse],
) -> Verdict {
    let all = scenarios::all();
    let comparison = Comparison {
        scenario: all.iter().find(|it| it.name == name).unwrap(),
        ours: sample(ours),
        zookeeper: sample(zookeeper),
        previous: previous.map(sample),
        known_worse,
    };
    comparison.verdict()
}

fn verdict(ours: &str, zookeeper: &str) -> Verdict {
    judge(LAN, [ours, zookeeper], None, &[])
}

fn five_times(events: &str) -> String {
    [events; 5].join("|")
}

#[test]
fn losing_a_different_session_in_each_run_is_worse() {
    assert_eq!(verdict("1 LOST 1/4|1 LOST 2/4|1 LOST 3/4", ""), Worse);
    assert_eq!(verdict("1 LOST 1/4|1 LOST 1/10|1 LOST 1/30", ""), Worse);
}

#[test]
fn always_losing_a_session_is_worse_than_losing_it_once() {
    assert_eq!(verdict("1 LOST 1/4", "1 LOST 1/4||"), Worse);
    assert_eq!(verdict(&five_times("1 LOST 1/4"), "1 LOST 1/4||||"), Worse);
}

#[test]
fn a_rare_long_outage_is_worse_despite_fewer_disconnects() {
    let disconnect = "1 SUSPENDED 1/10";
    for outage in ["60000 outage all 60000", "60000 outage 1/120 60000"] {
        assert_eq!(verdict(&format!("{outage}||"), disconnect), Worse);
        assert_eq!(verdict(&format!("{outage}|{outage}|||"), &five_times(disconnect)), Worse);
    }
}

#[test]
fn fifty_disconnects_in_a_short_outage_are_worse_despite_the_list() {
    let disconnects = "1 SUSPENDED 1/4\n".repeat(50);
    let list = crate::faults::known_worse::all();
    assert_eq!(judge(LAN, [&disconnects, ""], None, &list), Worse);
}

#[test]
fn a_saved_session_does_not_excuse_a_second_disconnect() {
    let twice = "1 SUSPENDED 1/10\n2 RECONNECTED 1/10\n3 SUSPENDED 1/10";
    assert_eq!(verdict(twice, "1 SUSPENDED 1/10\n2 LOST 1/10"), Worse);
}

#[test]
fn swapping_the_subjects_mirrors_each_result() {
    let mut random = oxkeeper_testkit::rng();
    let mut random_run = || {
        let client = format!("{}/4", random.u8(1..=3));
        let ms = random.u64(..20_000);
        format!("{ms} outage {client} {ms}\n{ms} outage all {ms}\n{ms} released {client}\n")
            + &format!("1 SUSPENDED {client}\n").repeat(random.usize(..4))
            + &format!("1 LOST {client}\n").repeat(random.usize(..2))
    };

    let mut pairs = std::collections::BTreeSet::new();
    for _ in 0..200 {
        let one = sample(&[(); RUNS].map(|()| random_run()).join("|"));
        let other = sample(&[(); RUNS].map(|()| random_run()).join("|"));
        for key in &one.keys() | &other.keys() {
            pairs.insert((compare(&one, &other, key), compare(&other, &one, key)));
        }
    }
    assert_eq!(pairs, [(Equal, Equal), (Better, Worse), (Worse, Better)].into());
}

#[test]
fn one_overlap_fails_even_if_zookeeper_has_more() {
    assert_eq!(verdict(&format!("{OVERLAP}||"), OVERLAP), Overlap);
    assert_eq!(verdict("0 acquired 2/4 1\n5 told 2/4 1\n9 acquired 2/4 1", OVERLAP), Better);
}

#[test]
fn the_list_excuses_only_the_named_result_up_to_its_ceiling() {
    let list = [Measure::Disconnects, Measure::Overlaps].map(|measure| KnownWorse {
        scenario: LAN,
        key: Key { measure, timeout_s: Some(4) },
        ceiling: 3,
        cause: Cause::LapsedLease,
    });
    let cases = [
        (LAN, "1 SUSPENDED 1/4", Verdict::KnownWorse),
        (LAN, "", Equal),
        (LAN, "1 SUSPENDED 1/4\n1 SUSPENDED 2/4", Worse),
        (LAN, "1 SUSPENDED 1/10", Worse),
        (LAN, "1 SUSPENDED 1/4\n2 LOST 1/4", Worse),
        (LAN, OVERLAP, Overlap),
        ("silence-all-1s", "1 SUSPENDED 1/4", Worse),
    ];
    for (name, events, expected) in cases {
        assert_eq!(judge(name, [events, ""], None, &list), expected, "{name}: {events}");
    }
}

#[test]
fn an_expiry_that_the_previous_release_never_has_fails() {
    let cases = [
        (LAN, "", NewExpiry),
        (LAN, "1 LOST 1/4", NewExpiry),
        (LAN, "1 LOST 2/4||", Equal),
        ("recurring-pause-leader-5s", "1 LOST 1/4", Equal),
        ("recurring-pause-leader-5s", "1 LOST 2/10", NewExpiry),
    ];
    for (name, previous, expected) in cases {
        let actual = judge(name, ["1 LOST 2/4"; 2], Some(previous), &[]);
        assert_eq!(actual, expected, "{name}: {previous}");
    }
}

#[test]
fn a_promise_applies_where_zookeeper_is_as_bad() {
    let cases = [
        ("wan-sites-kill-leader", "1 SUSPENDED 6/30||", BrokenPromise),
        ("wan-sites-kill-leader", "1 SUSPENDED 6/10", Equal),
        ("wan-sites-kill-leader", "1 SUSPENDED 3/30", Equal),
        ("wan-sites-kill-leader", "1 SUSPENDED 4/30", BrokenPromise),
        ("wan-sites-offline-leader-site", "1 SUSPENDED 4/30", Equal),
        ("wan-firewall-transfer", "1 SUSPENDED 3/120", BrokenPromise),
        ("wan-mtu-black-hole-leader", "1 outage all 70000||", BrokenPromise),
        ("wan-mtu-black-hole-leader", "1 outage all 30000", Equal),
        ("wan-mtu-black-hole-through-followers", "1 outage all 70000\n1 LOST 1/30", Equal),
        ("kill-leader-permanent", "1 SUSPENDED 1/30", Equal),
    ];
    for (name, events, expected) in cases {
        assert_eq!(judge(name, [events; 2], None, &[]), expected, "{name}: {events}");
    }
}
