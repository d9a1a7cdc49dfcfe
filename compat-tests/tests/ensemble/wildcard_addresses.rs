//! Members that have a wildcard in their own `server.N` line. Each needs a network namespace, and
//! so root: on one machine a wildcard would lead to the right server.

use std::fs;

use oxkeeper_compat_tests::clients::client::Client;
use oxkeeper_compat_tests::environment::network::Network;
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan};
use oxkeeper_compat_tests::servers::subject::{Subject, four_letter};

#[test]
fn followers_do_not_adopt_the_wildcard_address_of_the_leader() {
    let network = Network::new(3);
    let plan = Plan::new(&[Subject::Oxkeeper; 3], &[]).line("reconfigEnabled", "true");
    let line = |index: usize| format!("0.0.0.0:2888:3888;{}:2181", network.site().hosts[index]);
    let plan = (0..3).fold(plan, |plan, index| {
        plan.member_line(index, &format!("server.{}", index + 1), &line(index))
    });
    let mut ensemble = Ensemble::at("wildcards", &plan, network.site());
    let start = ensemble.log_positions();
    let has_finding = |ensemble: &Ensemble| {
        four_letter(ensemble.address(0), b"hlth").expect("an answer").contains("member-address")
    };
    ensemble.start_with_leader(2);
    assert!(ensemble.log_since(2, &start).contains("server.3 has the wildcard 0.0.0.0"));
    let config = Client::connect(ensemble.address(0)).get_data("/zookeeper/config");
    assert!(
        String::from_utf8_lossy(&config).contains("server.3=0.0.0.0:2888:3888"),
        "clients read what they read on Java"
    );

    for is_restarted in [false, true] {
        if is_restarted {
            for index in 0..3 {
                ensemble.kill(index);
            }
            ensemble.start_all();
        }
        // When its leader is killed, the ensemble elects server 3 unless that was the one.
        for _ in 0..3 {
            let leader = ensemble.wait_for_leader();
            ensemble.kill(leader);
            ensemble.wait_for_leader_among(
                &(0..3).filter(|index| *index != leader).collect::<Vec<_>>(),
            );
            ensemble.start(leader);
        }
        assert!(!has_finding(&ensemble));
    }

    // The files of a server of ZooKeeper, or of Oxkeeper 0.1.0, have only the wildcard.
    ensemble.kill(0);
    fs::remove_file(ensemble.members[0].server.data_directory().join("version-2/oxkeeper.members"))
        .expect("the copy was written");
    let positions = ensemble.log_positions();
    ensemble.spawn(0);
    ensemble.wait_for_log(0, &positions, "server 3 has only the wildcard address");
    ensemble.wait_until("the health finding", || has_finding(&ensemble));
}
