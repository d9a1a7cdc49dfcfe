//! The dialect of ClickHouse Keeper (`oxkeeper.clickhouse.enabled`).
//!
//! | module | content |
//! |---|---|
//! | `extensions` | its requests and replies, which share no code with the server |
//! | `operations` | each operation, with ACLs, quotas, watches, audit log and limits |
//! | `other_clients` | what other clients notice, beside Java; handshakes |
//! | `operator` | `ftfl`, and a tree that was copied from Keeper |
//! | `ensembles` | Java members, leaders without the dialect, and elections |
//! | `end_to_end` | ClickHouse itself |
//!
//! Some features are tested only with requests built from a description of Keeper's protocol, not
//! with a real ClickHouse client: filtered lists, lists and watches in multi-reads, writes outside
//! a `multi`, other ACLs, quotas, auditing, limits and protocol versions 10 to 12. No test compares
//! against a running ClickHouse Keeper.

mod end_to_end;
mod ensembles;
mod extensions;
mod operations;
mod operator;
mod other_clients;

use oxkeeper_compat_tests::servers::ensemble::Plan;
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject};

const OPTION: &str = "oxkeeper.clickhouse.enabled";
/// The clients do not ping, and some are idle for a whole test.
const SESSION_TIMEOUT_MS: i32 = 600_000;

/// Starts a server that speaks the dialect.
fn start(options: Options) -> Server {
    let options = options.line("maxSessionTimeout", &SESSION_TIMEOUT_MS.to_string());
    Server::start(Subject::Oxkeeper, &options.line(OPTION, "true"))
}

/// Returns the plan of an ensemble in which all of our members speak the dialect.
fn plan(voters: &[Subject], observers: &[Subject]) -> Plan {
    Plan::new(voters, observers)
        .with_sample_config_timeouts()
        .line("maxSessionTimeout", &SESSION_TIMEOUT_MS.to_string())
        .line(OPTION, "true")
}
