//! Scenarios that change the number of members. A pod that returns finds its old volume.

use crate::kubernetes::release::Release;

#[test]
#[ignore = "needs `cargo xtask test kubernetes`"]
fn scales_from_three_to_five_and_back() {
    let release = Release::install("scale-five", 3);
    release.scale(5);
    release.scale(3);
}

#[test]
#[ignore = "needs `cargo xtask test kubernetes`"]
fn scales_from_three_to_one_and_back() {
    let release = Release::install("scale-one", 3);
    release.scale(1);
    release.scale(3);
}

/// In both steps up, the new and empty servers are a majority of the new size.
#[test]
#[ignore = "needs `cargo xtask test kubernetes`"]
fn scales_from_one_to_seven_and_back() {
    let release = Release::install("scale-seven", 1);
    release.scale(3);
    release.scale(7);
    release.scale(1);
}
