//! Changes `members` while clients write. After each end of pods, the next pod starts only when
//! further writes have been acknowledged, so a change that stops writes never ends.

use std::collections::BTreeSet;
use std::fs;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use oxkeeper_client::CreateMode;
use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::servers::subject::four_letter;
use oxkeeper_driver::{Acl, ZooKeeper};
use oxkeeper_testkit::{SetOnDrop, TIMEOUT};

use crate::containers::cluster::{Cluster, MAX_PODS, POLL};
use crate::containers::helm::Manifests;

const SESSION_TIMEOUT_MS: i32 = 10_000;
const WRITE_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Installs or upgrades the release with so many members.
    Members(usize),
    /// The same with one more value.
    MembersWith(usize, &'static str),
    /// The same from or to fewer than three members, which need each other for a quorum.
    BelowThree(usize),
    /// Makes this pod the leader.
    Lead(usize),
    /// The node of this pod fails.
    Kill(usize),
    /// Deletes the volume of a pod that does not run.
    WipeVolume(usize),
}
use Step::{BelowThree, Kill, Lead, Members, MembersWith, WipeVolume};

/// All six changes.
const RESIZE_SEQUENCE: [usize; 6] = [4, 5, 3, 5, 4, 3];

/// Returns the steps of [`RESIZE_SEQUENCE`], with those of `before_each(from, to)` before each
/// change.
fn all_resizes(before_each: impl Fn(usize, usize) -> Vec<Step>) -> Vec<Step> {
    let before = [3].into_iter().chain(RESIZE_SEQUENCE);
    let steps = before
        .zip(RESIZE_SEQUENCE)
        .flat_map(|(from, to)| [before_each(from, to), vec![Members(to)]]);
    [Members(3)].into_iter().chain(steps.flatten()).collect()
}

cases!(
    helm_scaling_loses_no_write,
    run,
    [
        #[ignore = "needs helm"]
        up_and_down_removing_the_leader(&[Members(3), Members(5), Lead(4), Members(3), Members(4)]),
    ]
);

cases!(
    helm_scaling_loses_no_write_extended,
    run,
    [
        #[ignore = "needs helm; part of the release check"]
        onto_old_volumes_with_the_last_pod_leading(&all_resizes(|from, _| vec![Lead(from - 1)])),
        #[ignore = "needs helm; part of the release check"]
        onto_empty_volumes_with_the_leader_replaced_first(&all_resizes(|from, to| {
            (from..to).map(WipeVolume).chain([Lead(from.min(to) - 1)]).collect()
        })),
        #[ignore = "needs helm; part of the release check"]
        with_a_failed_surplus_pod(&[
            Members(5),
            Lead(0),
            Kill(4),
            Members(3),
            Members(5),
            Kill(4),
            Members(4)
        ],),
        #[ignore = "needs helm; part of the release check"]
        when_two_of_five_lose_their_disks(&[
            Members(3),
            Members(5),
            Kill(0),
            Kill(1),
            WipeVolume(0),
            WipeVolume(1),
            Members(5)
        ],),
        #[ignore = "needs helm; part of the release check"]
        down_to_one_member_and_back(&[
            Members(3),
            BelowThree(2),
            BelowThree(1),
            BelowThree(2),
            Members(3)
        ],),
        #[ignore = "needs helm; part of the release check"]
        with_fully_qualified_names(&[
            Members(4),
            MembersWith(4, "clusterDomain=cluster.local"),
            Members(3)
        ],),
    ]
);

fn render(members: usize, more: &str) -> Manifests {
    let values = format!("members: {members}\noptions: {{4lw.commands.whitelist: [srvr, rqld]}}");
    Manifests::render(&values, &["--set", more])
}

/// Creates znodes through one member, and notes those that are acknowledged.
fn write(address: &str, acknowledged: &Mutex<BTreeSet<String>>, is_over: &AtomicBool) {
    let connect = || ZooKeeper::connect(address, SESSION_TIMEOUT_MS).expect("an address");
    let mut client = connect();
    for number in (0..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
        let state = client.wait_connected(WRITE_INTERVAL);
        let path = format!("/{address}-{number}");
        if state.is_over() {
            client = connect();
        } else if state.is_connected() {
            if client.create(&path, None, &Acl::open(), CreateMode::PERSISTENT, -1).is_ok() {
                acknowledged.lock().expect("no panic").insert(path[1..].to_owned());
            }
            thread::sleep(WRITE_INTERVAL);
        }
    }
}

fn assert_present(cluster: &Cluster, acknowledged: &BTreeSet<String>) {
    for ordinal in cluster.ordinals() {
        let address = cluster.address(ordinal, 2181).to_string();
        let client = ZooKeeper::connect(&address, SESSION_TIMEOUT_MS).expect("an address");
        assert!(client.wait_connected(TIMEOUT).is_connected(), "{}", cluster.logs());
        client.sync("/").expect("a leader");
        let names = BTreeSet::from_iter(client.children("/", false).expect("the root").0);
        let lost: Vec<_> = acknowledged.difference(&names).collect();
        assert!(lost.is_empty(), "pod {ordinal} lacks {lost:?}: {}", cluster.logs());
    }
}

fn run(_case: &str, steps: &[Step]) {
    let (mut cluster, start_time) = (Cluster::new(), Instant::now());
    let (acknowledged, is_over) = (Mutex::new(BTreeSet::new()), AtomicBool::new(false));
    let count = || acknowledged.lock().expect("no panic").len();
    let await_writes = |cluster: &Cluster| {
        // Each writer may have been answered just before.
        let enough = count() + MAX_PODS + 1;
        assert!(POLL.holds(|| count() >= enough), "writes have stopped: {}", cluster.logs());
    };
    thread::scope(|scope| {
        let _stop_writers = SetOnDrop(&is_over);
        for ordinal in 0..MAX_PODS {
            let (address, acknowledged, is_over) =
                (cluster.address(ordinal, 2181).to_string(), &acknowledged, &is_over);
            scope.spawn(move || write(&address, acknowledged, is_over));
        }
        for step in steps {
            println!("{step:?}, after {} writes and {:.1?}", count(), start_time.elapsed());
            match *step {
                Members(members) => cluster.apply(&render(members, ""), await_writes),
                MembersWith(members, value) => cluster.apply(&render(members, value), await_writes),
                BelowThree(members) => cluster.apply(&render(members, ""), |_| ()),
                Lead(ordinal) => POLL.until(format!("pod {ordinal} leads"), || {
                    let call = |command| four_letter(cluster.address(ordinal, 2181), command);
                    let _ = call(b"rqld");
                    call(b"srvr").is_ok_and(|response| response.contains("Mode: leader"))
                }),
                Kill(ordinal) => cluster.kill(ordinal),
                WipeVolume(ordinal) => drop(fs::remove_dir_all(cluster.volume("data", ordinal))),
            }
            await_writes(&cluster);
            if !matches!(step, Lead(_) | Kill(_) | WipeVolume(_)) {
                cluster.wait_for_voters();
                let so_far = acknowledged.lock().expect("no panic").clone();
                assert_present(&cluster, &so_far);
            }
        }
    });
}
