//! Elections with ZooKeeper 3.4.5. The ids decide who opens a connection, and the mix of members
//! decides which votes a restarted server has to reconcile.

use super::{COMPATIBLE_WITH, plan, replace};
use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::clients::wire::request;
use oxkeeper_compat_tests::servers::ensemble::Ensemble;
use oxkeeper_compat_tests::servers::subject::OldRelease::{V3_4_5, V3_4_14};
use oxkeeper_compat_tests::servers::subject::Subject::{self, Old, Oxkeeper};

/// Replaces members in the given steps. After each step a follower restarts, and must rejoin the
/// same leader. One session writes throughout.
fn replace_and_restart(name: &str, steps: &[(usize, Subject)]) {
    let plan = plan(&[Old(V3_4_5); 3], &[]).line(COMPATIBLE_WITH, "3.4");
    let mut ensemble = Ensemble::new(name, &plan);
    ensemble.start_with_leader(2);
    let mut owner = Client::connect(ensemble.address(0));
    owner.call_ok(&request::create_flags("/owned", 1));
    for (step, &(index, subject)) in steps.iter().enumerate() {
        replace(&mut ensemble, index, subject);
        owner = Client::resume(ensemble.address(index), &owner.session);
        owner.call_ok(&request::create(&format!("/step-{step}"), ""));
        let leader = ensemble.wait_for_leader();
        let follower = (0..3).find(|other| ![index, leader].contains(other)).expect("three voters");
        ensemble.terminate(follower);
        ensemble.start(follower);
        assert_eq!(ensemble.wait_for_leader(), leader);
        assert!(owner.exists("/owned"));
    }
    assert!((0..steps.len()).all(|step| owner.exists(&format!("/step-{step}"))));
    owner.close();
    ensemble.assert_same_tree_on_all();
}

fn migrate_and_roll_back(name: &str, ids: [usize; 3]) {
    let steps = [Oxkeeper, Old(V3_4_5)].map(|subject| ids.map(|id| (id - 1, subject)));
    replace_and_restart(name, steps.as_flattened());
}

cases!(
    members_migrate_in_any_order,
    migrate_and_roll_back,
    [
        #[ignore = "part of the release check"]
        v3_4_5_ids_123([1, 2, 3]),
        #[ignore = "part of the release check"]
        v3_4_5_ids_132([1, 3, 2]),
        #[ignore = "part of the release check"]
        v3_4_5_ids_213([2, 1, 3]),
        #[ignore = "part of the release check"]
        v3_4_5_ids_231([2, 3, 1]),
        #[ignore = "part of the release check"]
        v3_4_5_ids_312([3, 1, 2]),
        #[ignore = "part of the release check"]
        v3_4_5_ids_321([3, 2, 1]),
    ]
);

cases!(
    later_3_4_release_shares_the_ensemble,
    replace_and_restart,
    [
        #[ignore = "part of the release check"]
        v3_4_5(&[(1, Old(V3_4_14)), (0, Oxkeeper), (2, Oxkeeper), (1, Old(V3_4_5))]),
    ]
);
