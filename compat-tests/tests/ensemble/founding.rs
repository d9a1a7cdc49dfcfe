//! Empty servers on several hosts. Each needs a network namespace, and so root: on loopback
//! addresses they do not wait.

use oxkeeper_compat_tests::checkers::assertions::assert_present;
use oxkeeper_compat_tests::environment::network::Network;
use oxkeeper_compat_tests::loads::writer::SequentialWriter;
use oxkeeper_compat_tests::servers::ensemble::{Ensemble, Plan};
use oxkeeper_compat_tests::servers::subject::{Subject, four_letter};

fn start_two_that_wait(ensemble: &mut Ensemble) {
    let positions = ensemble.log_positions();
    for index in [1, 2] {
        ensemble.spawn(index);
    }

    // The line comes after a tick, in which the two would have elected a leader.
    for index in [1, 2] {
        ensemble.wait_for_log(index, &positions, "waits for server 1");
        assert_eq!(ensemble.mode(index), None);
        assert_eq!(four_letter(ensemble.address(index), b"ruok").expect("an answer"), "imok");
    }
}

#[test]
fn empty_servers_wait_for_all_voters_by_default() {
    let network = Network::new(3);
    let plan = Plan::new(&[Subject::Oxkeeper; 3], &[]);
    let mut ensemble = Ensemble::at("founding", &plan, network.site());
    start_two_that_wait(&mut ensemble);
    ensemble.start_all();

    // An ensemble without a write fails over.
    let leader = ensemble.wait_for_leader();
    ensemble.kill(leader);
    ensemble.wait_for_leader();
    ensemble.start(leader);

    let mut writer = SequentialWriter::open(&ensemble, 0, "kept");
    writer.write(10);
    ensemble.assert_same_tree_on_all();
    for index in 0..3 {
        ensemble.terminate(index);
    }
    for index in [1, 2] {
        ensemble.remove_data(index);
    }

    start_two_that_wait(&mut ensemble);
    ensemble.start_all();
    assert_present(&ensemble, &writer.acknowledged);
}
