//! Response types for per-client resource usage: `/api/clients`, `/api/ensemble_clients` and
//! `/api/session`.

use crate::{MissingMember, OnMember, Session};
use serde::{Deserialize, Serialize};

/// The response of `/api/clients` and of the four-letter command `clts`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Clients {
    pub connection_count: u64,
    pub sort: String,
    /// The top clients by each measure.
    pub clients: Vec<Usage>,
    pub addresses: Vec<Host>,
}

/// A connection with its totals and rates.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Usage {
    pub address: String,
    pub session: Session,
    pub identities: Vec<String>,
    pub established_ms: i64,
    pub timeout_ms: i32,
    pub last_operation: String,
    pub average_ms: i64,
    pub max_ms: i64,
    pub queued: u64,
    pub requests: u64,
    pub cpu_us: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub unsent_bytes: u64,
    pub delayed_ms: u64,
    pub watches: u64,
    pub ephemerals: u64,
    pub cpu_percent: f64,
    pub requests_per_s: f64,
    pub bytes_in_per_s: f64,
    pub bytes_out_per_s: f64,
}

/// One of the hosts with the most connections.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Host {
    pub host: String,
    pub connections: u64,
}

/// The response of `/api/ensemble_clients`.
#[derive(Clone, Debug, Default, Serialize)]
pub struct EnsembleClients {
    pub clients: Vec<OnMember<Usage>>,
    pub members: Vec<OnMember<ConnectionsByHost>>,
    pub missing: Vec<MissingMember>,
}

/// The connections of a member, by host.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ConnectionsByHost {
    pub connection_count: u64,
    pub addresses: Vec<Host>,
}

/// The response of `/api/session`.
#[derive(Clone, Debug, Default, Serialize)]
pub struct SessionDetails {
    pub session: Session,
    pub is_local: bool,
    /// `None` for a local session.
    pub timeout_ms: Option<i32>,
    pub client: Option<OnMember<Usage>>,
    pub ephemeral_count: usize,
    pub ephemerals: Vec<String>,
    pub watches: Vec<Watch>,
    /// Whether an `endsession` request is pending.
    pub is_ending: bool,
    pub missing: Vec<MissingMember>,
}

/// The watches of a client on one path.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Watch {
    pub path: String,
    /// `data`, `children`, `persistent` or `recursive`.
    pub kinds: Vec<String>,
}
