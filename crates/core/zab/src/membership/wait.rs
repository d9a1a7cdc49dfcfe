//! Why a first start or `oxkeeper.autoReconfig` holds a server back, with the texts for the health
//! check.

use crate::config::quorum::Sid;
use std::collections::BTreeSet;

/// What a server waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wait {
    /// The server has no data, and waits for all listed voters.
    Bootstrap {
        /// The voters that do not support its candidate.
        absent: BTreeSet<Sid>,
        /// `oxkeeper.bootstrapTimeoutMs`; `None` for no limit.
        timeout_ms: Option<u64>,
    },
    /// The server is new, and founds no ensemble without the first listed server, whose id this is.
    Founder(Sid),
    /// The server needs a quorum of its recorded voters, some of which are no longer listed.
    RecordedVoters {
        /// The voters of the active and the proposed configuration.
        voters: BTreeSet<Sid>,
        /// The version of the active configuration.
        version: u64,
    },
    /// The smaller ensemble would have no quorum while these servers are down.
    Remaining(BTreeSet<Sid>),
    /// The server is not needed for this wanted number of voters, and waits to be stopped.
    Surplus(usize),
    /// The server has not been able to bind its election port.
    OwnAddress,
    /// These serving voters cannot connect to the server.
    Unreachable(BTreeSet<Sid>),
    /// A listed server serves under another leader.
    OtherLeader {
        /// The listed server.
        server: Sid,
        /// Its leader.
        leader: Sid,
    },
}

impl Wait {
    /// Returns the problem and the remedy, each in lower case and without a final period.
    pub fn describe(&self) -> (String, String) {
        const DNS: &str = "wait until cached DNS entries expire. If this persists, check that the \
                           host in this server's server.N line resolves to this server, and that \
                           firewalls allow its election port";
        const START_ALL: &str = "start all listed servers. If they run, check their health, the \
                                 network, and that all have the same server list and quorum TLS \
                                 and SASL options. A server that reports history-gap cannot help to \
                                 found an ensemble. Only to found an ensemble without the missing \
                                 servers: create the empty file `initialize` in dataLogDir \
                                 (default: dataDir) of the others and restart them, or restart \
                                 them with db.autocreate=true and remove that option afterwards. \
                                 The new ensemble then lacks any data that the missing servers \
                                 have, and they cannot join with it";
        match self {
            Self::Bootstrap { absent, timeout_ms } => (
                format!(
                    "this server is empty and waits for {}, which may have the ensemble's data. \
                     It waits {} (oxkeeper.bootstrapTimeoutMs)",
                    named(absent),
                    match timeout_ms {
                        Some(ms) => format!("until {} s after its start", ms.div_ceil(1000)),
                        None => "without a time limit".to_owned(),
                    }
                ),
                START_ALL.to_owned(),
            ),
            Self::Founder(first) => (
                format!(
                    "this server is new and waits for a leader. It founds an ensemble only \
                     together with server {first}, and not while the missing servers could be an \
                     existing ensemble"
                ),
                START_ALL.to_owned(),
            ),
            Self::RecordedVoters { voters, version } => (
                format!(
                    "waiting for a quorum of the recorded voters ({}); those that are no longer \
                     listed may hold acknowledged writes",
                    named(voters)
                ),
                format!(
                    "start them again, and shrink the ensemble while they run. To give up their \
                     writes instead, move the data directories of the unlisted servers aside, and \
                     restart all listed servers together with \
                     oxkeeper.discardMembership={version:x}"
                ),
            ),
            Self::Remaining(down) => (
                format!(
                    "cannot shrink the ensemble: the remaining voters have no quorum without {}",
                    named(down)
                ),
                format!("start {}, or return to the previous size", named(down)),
            ),
            Self::Surplus(size) => (
                format!("this server is not wanted as a voter: the wanted ensemble size is {size}"),
                "stop this server, or raise the number in oxkeeper.ensembleSizeFile".to_owned(),
            ),
            Self::OwnAddress => {
                ("not ready: the election port cannot be bound yet".to_owned(), DNS.to_owned())
            }
            Self::Unreachable(servers) => (
                format!("not ready: {} cannot connect to this server", named(servers)),
                DNS.to_owned(),
            ),
            Self::OtherLeader { server, leader } => (
                format!(
                    "possible split brain: server {server} serves under a different leader, \
                     server {leader}"
                ),
                "compare the servers with `oxkeeper status`. If there are two ensembles, stop the \
                 one with the wrong data, move its version-2 directories aside, and start its \
                 servers again"
                    .to_owned(),
            ),
        }
    }
}

fn named(servers: &BTreeSet<Sid>) -> String {
    let ids: Vec<String> = servers.iter().map(Sid::to_string).collect();
    format!("{} {}", if ids.len() == 1 { "server" } else { "servers" }, ids.join(", "))
}
