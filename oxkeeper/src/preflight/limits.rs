//! Compares the session and connection limits of a configuration with those of running servers.

use super::running::Entries;
use oxkeeper_config::ServerConfig;

/// The options that are compared. [`warnings`] lists its own values in the same order.
pub(super) const KEYS: [&str; 4] =
    ["minSessionTimeout", "maxSessionTimeout", "maxClientCnxns", "maxCnxns"];

/// Adds ZooKeeper's defaults for the limits that these options do not set.
pub(super) fn with_defaults(mut options: Entries) -> Entries {
    let tick_ms = options.get("tickTime").map_or(Ok(3000), |text| text.parse::<u32>());
    for (key, ticks) in [("minSessionTimeout", 2), ("maxSessionTimeout", 20)] {
        if let Ok(tick_ms) = tick_ms
            && options.get(key).is_none_or(|text| text == "-1")
        {
            options.insert(key.to_owned(), (u64::from(tick_ms) * ticks).to_string());
        }
    }

    for (key, default) in [("maxClientCnxns", "60"), ("maxCnxns", "0")] {
        options.entry(key.to_owned()).or_insert_with(|| default.to_owned());
    }
    options
}

/// Returns a warning for each limit that is higher on a running server than in `config`. `servers`
/// has the name and the options of each server. The warning names the server with the highest
/// value, or the last of several such servers.
pub(super) fn warnings(config: &ServerConfig, servers: &[(String, Entries)]) -> Vec<String> {
    let clients = &config.clients;
    let own_values: [i64; 4] = [
        clients.min_session_timeout_ms.into(),
        clients.max_session_timeout_ms.into(),
        clients.max_client_cnxns.into(),
        clients.max_cnxns.unwrap_or(0).into(),
    ];

    let warning = |(key, own): (&str, i64)| {
        let is_unlimited = |value: i64| key.ends_with("Cnxns") && value <= 0;
        let rank = |value: i64| if is_unlimited(value) { i64::MAX } else { value };
        let (name, value) = (servers.iter())
            .filter_map(|(name, options)| Some((name, options.get(key)?.parse::<i64>().ok()?)))
            .max_by_key(|(_, value)| rank(*value))
            .filter(|(_, value)| rank(*value) > rank(own))?;
        let limit = if is_unlimited(value) { "no limit" } else { "this limit" };
        Some(format!(
            "set {key}={}: {name} has {limit}, but this configuration has {own}",
            value.max(0)
        ))
    };
    KEYS.into_iter().zip(own_values).filter_map(warning).collect()
}
