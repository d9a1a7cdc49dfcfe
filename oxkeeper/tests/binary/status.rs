//! The table of `status` for a running ensemble.

use crate::ensemble::Ensemble;
use oxkeeper_testkit::wait_for_ok;
use std::process::Command;

/// Waits until `status --cluster` has these rows, given as id, vote and lag, and this fault
/// tolerance. `named` are the servers on its command line.
fn expect(ensemble: &Ensemble, named: &[usize], rows: &[(usize, &str)], fault_tolerance: &str) {
    let mut command = Command::new(crate::binary());
    command.args(["status", "--cluster"]);
    command.args(named.iter().map(|id| ensemble.address(*id).to_string()));

    wait_for_ok(fault_tolerance, || {
        let text = String::from_utf8(command.output().unwrap().stdout).unwrap();
        let has_row = |(id, cells): &(usize, &str)| {
            text.lines().any(|line| {
                let words: Vec<&str> = line.split_whitespace().collect();
                words[0] == ensemble.address(*id).to_string() && words[2..5].join(" ") == *cells
            })
        };

        let is_expected = text.starts_with("ADDRESS ")
            && rows.iter().all(has_row)
            && text.contains(&format!("\nfault tolerance: {fault_tolerance}\n"));
        if is_expected { Ok(()) } else { Err(text) }
    });
}

#[test]
fn table_follows_the_start_and_the_removal_of_a_voter() {
    let mut ensemble = Ensemble::new();
    for id in [1, 2, 3] {
        ensemble.configure(id, 3, "reconfigEnabled=true\nskipACL=yes");
    }

    ensemble.spawn(1);
    ensemble.spawn(2);
    let rows = [(1, "1 yes 0"), (2, "2 yes 0"), (3, "3 yes -")];
    expect(&ensemble, &[1], &rows, "0 more voters may fail (2 of 3 in sync)");

    ensemble.spawn(3);
    expect(&ensemble, &[1], &[(3, "3 yes 0")], "1 more voter may fail (3 of 3 in sync)");

    ensemble.connect(1).reconfig(None, Some("3"), None, -1).unwrap();
    expect(&ensemble, &[1, 3], &[(3, "3 no -")], "0 more voters may fail (2 of 2 in sync)");
}
