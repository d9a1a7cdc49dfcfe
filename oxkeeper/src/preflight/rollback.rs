//! Warns of settings with which Oxkeeper works, but the ZooKeeper version in
//! `oxkeeper.compatibleWith` does not: it exits, or cannot serve a port or its peers.
//!
//! Options that ZooKeeper ignores without such a failure are not reported. The black-box tests of
//! `deployment::rollback_check` compare the rules with the real releases.
//!
//! The rules are those of 3.4.14, 3.5.10, 3.6.4, 3.7.2, 3.8.0, 3.9.6 and 3.10.0 on Java 17.

mod members;
pub(super) mod readiness;
mod sasl;
mod tls;
mod values;

use super::replacement;
use super::running::{Entries, parse_zoo_cfg};
use crate::ensemble::release::Release;
use oxkeeper_config::args::Request;
use oxkeeper_config::{ServerConfig, ZooKeeperVersion};
use oxkeeper_java_text::bounded;
use std::path::Path;

/// Returns a warning for each obstacle to a rollback. `running` is the release of the ZooKeeper
/// server to be replaced, if there is one.
pub(super) fn warnings(
    request: &Request,
    config: &ServerConfig,
    running: Option<Release>,
) -> Vec<String> {
    let Some(version) = config.compatible_with else { return Vec::new() };

    let definitions = request.definitions.iter();
    let properties: Entries = definitions.map(|it| (it.key.clone(), it.value.clone())).collect();
    let zoo_cfg = config.config_file.as_deref().map(read_entries).unwrap_or_default();
    let rollback = Rollback {
        version,
        release: running.filter(|release| release.compatible_with_value() == Some(version)),
        config,
        settings: replacement::settings(&properties, zoo_cfg),
        properties,
    };

    let checks = [values::check, members::check, tls::check, sasl::check];
    let reasons = checks.iter().flat_map(|check| check(&rollback));
    reasons.map(|reason| format!("cannot roll back: ZooKeeper {version} {reason}")).collect()
}

/// What the checks read. Each of their results continues the sentence "ZooKeeper 3.9 ".
struct Rollback<'a> {
    version: ZooKeeperVersion,
    /// The exact release, while it is still running. Otherwise a recent one is assumed.
    release: Option<Release>,
    config: &'a ServerConfig,
    /// The values in zoo.cfg and `-D` flags as they are written, by the names of the options.
    settings: Entries,
    /// The `-D` flags alone, by their keys.
    properties: Entries,
}

impl Rollback<'_> {
    fn get(&self, option: &str) -> Option<&str> {
        self.settings.get(option).map(String::as_str)
    }

    fn get_non_empty(&self, option: &str) -> Option<&str> {
        self.get(option).filter(|text| !text.is_empty())
    }

    fn uses_nio(&self) -> bool {
        self.get("serverCnxnFactory").is_none_or(|class| class == values::NIO_FACTORY)
    }
}

/// Reads the entries of a configuration file. Errors are ignored, since the same file has just been
/// loaded successfully.
fn read_entries(file: &Path) -> Entries {
    bounded::read(file).ok().and_then(|bytes| parse_zoo_cfg(&bytes)).unwrap_or_default()
}
