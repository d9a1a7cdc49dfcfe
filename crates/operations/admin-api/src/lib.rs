//! The requests and responses of the admin API. `docs/reference/admin-api.md` is its reference.
//!
//! | module | content |
//! |---|---|
//! | [`routes`] | the HTTP endpoints beside `/commands`, and their query parameters |
//! | [`commands`] | ZooKeeper's commands below `/commands` |
//! | [`health`] | `/api/health` and `hlth` |
//! | [`clients`] | resource usage per client |
//! | [`client_admin`] | `who`, `disconnect` and `endsession`, over HTTP and on the client port |
//! | [`console`] | the other views of the console |
//! | [`members`] | the messages between servers |
//!
//! Field names are stable, and ZooKeeper's layout shows the fields in the order of their
//! declaration. Releases differ in the fields that they know, so readers ignore unknown fields and
//! take defaults for missing ones. For the same reason a set of values that may grow is a `String`.

#![forbid(unsafe_code)]

pub mod client_admin;
pub mod clients;
pub mod commands;
pub mod console;
pub mod health;
pub mod members;
pub mod routes;

use oxkeeper_proto::SessionId;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// The body of an error response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorResponse {
    /// The cause, and what to do.
    pub error: String,
    /// The HTTP status. It is sent only on the client port.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<u16>,
}

impl ErrorResponse {
    /// Returns the body for an HTTP response.
    pub fn new(error: impl Into<String>) -> Self {
        Self { error: error.into(), status: None }
    }
}

/// A session id that is written as `"0x100000a2b3c0001"`, since numbers in a browser have 53 bits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Session(pub SessionId);

impl Serialize for Session {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Session {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map(Self).map_err(de::Error::custom)
    }
}

/// Something that one member has reported.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct OnMember<T> {
    #[serde(flatten)]
    pub item: T,
    /// The server id; `None` on a standalone server.
    pub member: Option<i64>,
}

/// A member that has not answered, so that its clients are missing from a response.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MissingMember {
    pub member: i64,
    pub cause: String,
}

/// Converts a message to a JSON value, whose keys are sorted.
///
/// # Panics
/// If it has a map whose keys are neither strings nor numbers. No type of this crate has one.
pub fn to_value(message: &impl Serialize) -> serde_json::Value {
    serde_json::to_value(message).expect("the keys of maps are strings or numbers")
}

/// Writes a message on one line, with sorted keys.
pub fn to_line(message: &impl Serialize) -> String {
    to_value(message).to_string()
}
