//! The HTTP endpoints beside ZooKeeper's commands, and their query parameters.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

macro_rules! routes {
    ($($variant:ident $path:literal;)*) => {
        /// An endpoint. The AdminServer dispatches on this, so it has no others.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Route { $(#[doc = concat!("`", $path, "`")] $variant,)* }

        impl Route {
            /// All endpoints.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)*];

            /// Returns the path of its URL.
            pub const fn path(self) -> &'static str {
                match self { $(Self::$variant => $path,)* }
            }
        }
    };
}

routes! {
    Console "/";
    ConsoleIndex "/index.html";
    Livez "/livez";
    Readyz "/readyz";
    Quorumz "/quorumz";
    Metrics "/metrics";
    Beans "/api/beans";
    Changes "/api/changes";
    Clients "/api/clients";
    Consoles "/api/consoles";
    Disconnect "/api/disconnect";
    EndSession "/api/end_session";
    EnsembleClients "/api/ensemble_clients";
    Health "/api/health";
    History "/api/history";
    Largest "/api/largest";
    LogLevel "/api/log_level";
    MoveLeader "/api/move_leader";
    Node "/api/node";
    Overview "/api/overview";
    Session "/api/session";
    Watches "/api/watches";
    Who "/api/who";
}

impl Route {
    /// Returns the endpoint with this path.
    pub fn find(path: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|route| route.path() == path)
    }
}

/// The query parameters of an endpoint. All are optional strings: the endpoint checks them after
/// the caller's permissions, and has its own message for each.
pub trait Query: DeserializeOwned + Default {
    /// Reads decoded parameters. Of repeated ones the first counts.
    fn from_pairs(pairs: &[(String, String)]) -> Self {
        let last_first = pairs.iter().rev().map(|(key, value)| (key.clone(), value.clone().into()));
        serde_json::from_value(Value::Object(Map::from_iter(last_first))).unwrap_or_default()
    }
}

macro_rules! queries {
    ($($(#[$doc:meta])* $name:ident { $($(#[$attribute:meta])* $field:ident),* })*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
        pub struct $name { $($(#[$attribute])* pub $field: Option<String>,)* }

        impl Query for $name {}
    )*};
}

queries! {
    /// For [`Route::Changes`].
    ChangesQuery { path, until }
    /// For [`Route::Clients`].
    ClientsQuery { sort, limit, session }
    /// For [`Route::History`].
    HistoryQuery { since }
    /// For a POST to [`Route::LogLevel`].
    LogLevelQuery { level }
    /// For a GET of [`Route::Node`].
    NodeQuery { path, order, filter, after, before, parts }
    /// For a POST to [`Route::Node`].
    EditQuery { path, #[serde(rename = "do")] action, version, czxid }
    /// For [`Route::Session`].
    SessionQuery { id }
    /// For the command `snapshot`.
    SnapshotQuery { streaming, persist, saved }
    /// For [`Route::Disconnect`] and [`Route::EndSession`].
    DisconnectQuery { session, address, now }
    /// For the command `set_trace_mask`.
    TraceMaskQuery { #[serde(rename = "traceMask")] trace_mask }
    /// For [`Route::Who`].
    WhoQuery { path }
}

impl SnapshotQuery {
    /// The header of a download whose server wants to know when it is saved. Any other server would
    /// take that report for a request for another snapshot.
    pub const REPORT_HEADER: &str = "accepts_saved";
    /// The value of `saved` for a backup that keeps daily states.
    pub const SCHEDULED: &str = "scheduled";
}

/// The response of [`Route::LogLevel`].
#[derive(Clone, Debug, Serialize)]
pub struct LogLevel {
    pub level: String,
}

/// The response of [`Route::MoveLeader`].
#[derive(Clone, Debug, Serialize)]
pub struct MoveLeaderResponse {
    /// `this server` or `another server`.
    pub leader: &'static str,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_query_parameter_wins_and_unknown_ones_are_ignored() {
        let pairs = [("do", "set"), ("other", "1"), ("path", ""), ("do", "delete")];
        let query = EditQuery::from_pairs(&pairs.map(|(key, value)| (key.into(), value.into())));
        let (path, action) = (Some(String::new()), Some("set".to_owned()));
        assert_eq!(query, EditQuery { path, action, version: None, czxid: None });
    }
}
