//! Refuses a reload after which this server would refuse a running learner that no voter lists.
//!
//! The learner may be connected to any member, so the check asks the members, with the code of
//! `oxkeeper preflight`.

use oxkeeper_config::ServerConfig;
use serde_json::Value;
use std::sync::OnceLock;

/// Returns a message if a server with this configuration would refuse running learners.
pub type UnlistedSearch = fn(&ServerConfig) -> Option<String>;

static SEARCH: OnceLock<UnlistedSearch> = OnceLock::new();

/// Tells the pre-reload check how to query the members, for which this crate has no client.
pub fn set_unlisted_search(search: UnlistedSearch) {
    SEARCH.get_or_init(|| search);
}

/// Returns the field `admits_unlisted` of the check's input.
pub(super) fn are_admitted(config: &ServerConfig) -> bool {
    config.ensemble.as_ref().is_some_and(|ensemble| ensemble.options.admits_unlisted_servers)
}

pub(super) fn check(config: &ServerConfig, check_input: &Value) -> Result<(), String> {
    let were_admitted = check_input["admits_unlisted"] == true;
    // A check with a leader repeats one that has passed.
    let is_repeated = !check_input["leader"].is_null();
    let may_have_learners = config.ensemble.as_ref().is_some_and(|ensemble| !ensemble.is_observer);

    match SEARCH.get() {
        Some(search) if were_admitted && may_have_learners && !is_repeated => {
            search(config).map_or(Ok(()), Err)
        }
        _ => Ok(()),
    }
}
