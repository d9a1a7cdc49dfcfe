//! Replication among Oxkeeper and ZooKeeper servers: elections, synchronisation and membership.

mod elections;
mod local_sessions;
mod mixed;
mod quorum_options;
mod read_only;
mod reconfig;
mod roles;
mod wildcard_addresses;
