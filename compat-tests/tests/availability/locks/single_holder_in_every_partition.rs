//! Every set of members whose partition leaves a quorum, and every link to a learner. The release
//! check runs these cases on Oxkeeper, and the soak also on ZooKeeper.

use super::*;

/// Defines the tests `LAYOUT::PARTITION::FAULT::{oxkeeper, java39}`. A partition that is marked
/// `one_way` also gets the faults in a single direction.
macro_rules! partitions {
    ($module:ident, $layout:expr, { $($name:ident($partition:expr $(, $one_way:ident)?),)+ }) => {
        mod $module {
            use super::*;
            $(mod $name {
                use super::*;
                partitions!(@fault packets_dropped, $layout, $partition, Fault::DropAll);
                partitions!(@fault connections_reset, $layout, $partition, Fault::Reset);
                $(mod $one_way {
                    use super::*;
                    partitions!(@fault outbound_dropped, $layout, $partition, Fault::DropOutbound);
                    partitions!(@fault inbound_dropped, $layout, $partition, Fault::DropInbound);
                })?
            })+
        }
    };
    (@fault $module:ident, $layout:expr, $partition:expr, $fault:expr) => {
        cases!($module, cut_under_locks, [
            #[ignore = "part of the release check"]
            oxkeeper(Servers::AllOxkeeper, $layout, $partition, $fault),
            #[ignore = "soak: runs no Oxkeeper"]
            java39(Servers::AllJava, $layout, $partition, $fault),
        ]);
    };
}

partitions!(three_voters, THREE_VOTERS, {
    follower_partitioned(Minority(&[Follower]), one_way),
    leader_partitioned(Minority(&[Leader]), one_way),
    follower_loses_its_leader(Uplink(Follower), one_way),
});

partitions!(three_voters_with_observer, THREE_WITH_OBSERVER, {
    follower_partitioned(Minority(&[Follower])),
    leader_partitioned(Minority(&[Leader])),
    observer_partitioned(Minority(&[Observer])),
    follower_and_observer_partitioned(Minority(&[Follower, Observer])),
    follower_and_observer_isolated(Isolated(&[Follower, Observer])),
    leader_and_observer_partitioned(Minority(&[Leader, Observer])),
    leader_and_observer_isolated(Isolated(&[Leader, Observer])),
    observer_loses_its_leader(Uplink(Observer), one_way),
});

partitions!(three_voters_with_observer_master, THREE_WITH_OBSERVER_MASTER, {
    master_partitioned(Minority(&[Master])),
    follower_partitioned(Minority(&[Follower])),
    leader_partitioned(Minority(&[Leader])),
    observer_partitioned(Minority(&[Observer])),
    master_and_observer_partitioned(Minority(&[Master, Observer])),
    master_and_observer_isolated(Isolated(&[Master, Observer])),
    follower_and_observer_partitioned(Minority(&[Follower, Observer])),
    follower_and_observer_isolated(Isolated(&[Follower, Observer])),
    leader_and_observer_partitioned(Minority(&[Leader, Observer])),
    leader_and_observer_isolated(Isolated(&[Leader, Observer])),
    master_loses_its_leader(Uplink(Master), one_way),
    observer_loses_its_master(Uplink(Observer), one_way),
});

partitions!(five_voters, FIVE_VOTERS, {
    follower_partitioned(Minority(&[Follower]), one_way),
    two_followers_partitioned(Minority(&[Follower, Follower]), one_way),
    two_followers_isolated(Isolated(&[Follower, Follower])),
    leader_partitioned(Minority(&[Leader]), one_way),
    leader_and_follower_partitioned(Minority(&[Leader, Follower]), one_way),
    leader_and_follower_isolated(Isolated(&[Leader, Follower])),
    follower_loses_its_leader(Uplink(Follower), one_way),
});

partitions!(five_voters_with_observer, FIVE_WITH_OBSERVER, {
    follower_partitioned(Minority(&[Follower])),
    two_followers_partitioned(Minority(&[Follower, Follower])),
    two_followers_isolated(Isolated(&[Follower, Follower])),
    leader_partitioned(Minority(&[Leader])),
    leader_and_follower_partitioned(Minority(&[Leader, Follower])),
    leader_and_follower_isolated(Isolated(&[Leader, Follower])),
    observer_partitioned(Minority(&[Observer])),
    follower_and_observer_partitioned(Minority(&[Follower, Observer])),
    follower_and_observer_isolated(Isolated(&[Follower, Observer])),
    two_followers_and_observer_partitioned(Minority(&[Follower, Follower, Observer])),
    two_followers_and_observer_isolated(Isolated(&[Follower, Follower, Observer])),
    leader_and_observer_partitioned(Minority(&[Leader, Observer])),
    leader_and_observer_isolated(Isolated(&[Leader, Observer])),
    leader_and_follower_and_observer_partitioned(Minority(&[Leader, Follower, Observer])),
    leader_and_follower_and_observer_isolated(Isolated(&[Leader, Follower, Observer])),
    observer_loses_its_leader(Uplink(Observer), one_way),
});

partitions!(five_voters_with_observer_master, FIVE_WITH_OBSERVER_MASTER, {
    master_partitioned(Minority(&[Master])),
    follower_partitioned(Minority(&[Follower])),
    master_and_follower_partitioned(Minority(&[Master, Follower])),
    master_and_follower_isolated(Isolated(&[Master, Follower])),
    two_followers_partitioned(Minority(&[Follower, Follower])),
    two_followers_isolated(Isolated(&[Follower, Follower])),
    leader_partitioned(Minority(&[Leader])),
    leader_and_master_partitioned(Minority(&[Leader, Master])),
    leader_and_master_isolated(Isolated(&[Leader, Master])),
    leader_and_follower_partitioned(Minority(&[Leader, Follower])),
    leader_and_follower_isolated(Isolated(&[Leader, Follower])),
    observer_partitioned(Minority(&[Observer])),
    master_and_observer_partitioned(Minority(&[Master, Observer])),
    master_and_observer_isolated(Isolated(&[Master, Observer])),
    follower_and_observer_partitioned(Minority(&[Follower, Observer])),
    follower_and_observer_isolated(Isolated(&[Follower, Observer])),
    master_and_follower_and_observer_partitioned(Minority(&[Master, Follower, Observer])),
    master_and_follower_and_observer_isolated(Isolated(&[Master, Follower, Observer])),
    two_followers_and_observer_partitioned(Minority(&[Follower, Follower, Observer])),
    two_followers_and_observer_isolated(Isolated(&[Follower, Follower, Observer])),
    leader_and_observer_partitioned(Minority(&[Leader, Observer])),
    leader_and_observer_isolated(Isolated(&[Leader, Observer])),
    leader_and_master_and_observer_partitioned(Minority(&[Leader, Master, Observer])),
    leader_and_master_and_observer_isolated(Isolated(&[Leader, Master, Observer])),
    leader_and_follower_and_observer_partitioned(Minority(&[Leader, Follower, Observer])),
    leader_and_follower_and_observer_isolated(Isolated(&[Leader, Follower, Observer])),
    master_loses_its_leader(Uplink(Master), one_way),
    observer_loses_its_master(Uplink(Observer), one_way),
});
