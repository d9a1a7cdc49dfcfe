//! Replication among Oxkeeper and ZooKeeper servers: elections, synchronisation and membership.
//!
//! A case such as `oxkeeper_java39_led_by_java39` names the followers in the order of their ids,
//! then the initial leader. `java38` and `java39` are ZooKeeper 3.8 and 3.9.
//! `OXKEEPER_ENSEMBLE_SUBJECT=java396` replaces Oxkeeper by ZooKeeper, to check the tests
//! themselves.

mod elections;
mod founding;
mod local_sessions;
mod mixed;
mod quorum_options;
mod read_only;
mod reconfig;
mod roles;
mod wildcard_addresses;

use oxkeeper_compat_tests::loads::recorded_load::{LoadOptions, RecordedLoad};
use oxkeeper_compat_tests::servers::ensemble::Ensemble;
use oxkeeper_compat_tests::servers::subject::Subject;

/// Starts a load on all members. With ZooKeeper members it is lighter, because it then mostly runs
/// while JVMs start.
fn start_load(ensemble: &Ensemble) -> RecordedLoad {
    let has_java = ensemble.members.iter().any(|member| member.server.subject != Subject::Oxkeeper);
    let options = if has_java { LoadOptions::light() } else { LoadOptions::default() };
    RecordedLoad::begin(&ensemble.addresses(), &options)
}
