//! Plans updates of the dynamic configuration files in ZooKeeper's layout:
//! `<zoo.cfg>.dynamic.<version>` for the active configuration, to which zoo.cfg points, and
//! `<zoo.cfg>.dynamic.next` for a pending one. The caller performs the writes.

use crate::config::Config;
use crate::config::quorum::Sid;

/// A change of a file next to zoo.cfg, which must be durable before the next change begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigFileStep {
    /// Replace the file atomically.
    Replace {
        /// The end of the file's name, after that of zoo.cfg.
        suffix: String,
        /// The text.
        text: String,
    },
    /// Let zoo.cfg name this file as its `dynamicConfigFile`, and remove from zoo.cfg what the file
    /// contains.
    Point {
        /// The end of the file's name, after that of zoo.cfg.
        suffix: String,
        /// Whether the file contains this server's client port.
        has_client_port: bool,
    },
    /// Remove the file with the proposed configuration, if there is one.
    RemoveNext,
}

/// Tracks which configuration versions a member's dynamic configuration files contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DynamicConfigFiles {
    me: Sid,
    /// The version of the active configuration.
    active: u64,
    /// The version of the last proposed configuration.
    last_seen: u64,
}

impl DynamicConfigFiles {
    /// The end of the name for the proposed configuration.
    pub const NEXT: &str = ".dynamic.next";

    /// Records what the files contain at startup. Also returns a step that removes `.dynamic.next`,
    /// if that file is outdated.
    pub fn new(
        me: Sid,
        active: &Config,
        last_seen: Option<&Config>,
    ) -> (Self, Option<ConfigFileStep>) {
        let active = active.version;
        let files =
            Self { me, active, last_seen: last_seen.map_or(active, |config| config.version) };
        let is_next_outdated = last_seen.is_some_and(|config| config.version <= active);
        (files, is_next_outdated.then_some(ConfigFileStep::RemoveNext))
    }

    /// Records a proposed configuration. If it is the active one, an earlier proposal has failed.
    pub fn propose(&mut self, config: &Config) -> ConfigFileStep {
        self.last_seen = config.version;
        if config.version <= self.active {
            ConfigFileStep::RemoveNext
        } else {
            ConfigFileStep::Replace {
                suffix: Self::NEXT.to_owned(),
                text: sorted_text(config, true),
            }
        }
    }

    /// Returns how to record that a configuration is active. Call [`DynamicConfigFiles::activated`]
    /// when it is done.
    pub fn activate(&self, config: &Config) -> [ConfigFileStep; 2] {
        let suffix = format!(".dynamic.{:x}", config.version);
        let has_client_port =
            config.members.get(&self.me).is_some_and(|member| member.client.is_some());
        [
            ConfigFileStep::Replace { suffix: suffix.clone(), text: sorted_text(config, false) },
            ConfigFileStep::Point { suffix, has_client_port },
        ]
    }

    /// Records that the changes of [`DynamicConfigFiles::activate`] are done. Returns a step that
    /// removes `.dynamic.next`, unless a later configuration is still proposed.
    pub fn activated(&mut self, config: &Config) -> Option<ConfigFileStep> {
        self.active = config.version;
        (self.last_seen <= self.active).then_some(ConfigFileStep::RemoveNext)
    }

    /// Returns the version in the name of a dynamic file: the hexadecimal number after the last
    /// dot, or 0.
    pub fn version_of(dynamic_file: &str) -> u64 {
        let version = dynamic_file
            .rsplit_once('.')
            .and_then(|(_, version)| i64::from_str_radix(version, 16).ok());
        version.and_then(|version| u64::try_from(version).ok()).unwrap_or(0)
    }
}

/// Returns the text with its lines in Java's order. The file of an active configuration has the
/// version in its name only.
fn sorted_text(config: &Config, with_version: bool) -> String {
    let text = config.to_text();
    let mut lines: Vec<&str> =
        text.lines().filter(|line| with_version || !line.starts_with("version=")).collect();
    lines.sort_unstable();
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_active_configuration_replaces_the_proposed_one() {
        let parse = |text: &str| Config::parse(text).unwrap();
        let first = parse("server.1=a:1:2\nversion=0");
        let second = parse("server.2=b:1:2\nserver.1=a:1:2;7\nversion=1f");
        let (mut files, at_once) = DynamicConfigFiles::new(Sid(1), &first, None);
        assert_eq!(at_once, None);
        let text = "server.1=a:1:2:participant;0.0.0.0:7\nserver.2=b:1:2:participant";
        let next = ConfigFileStep::Replace {
            suffix: ".dynamic.next".to_owned(),
            text: format!("{text}\nversion=1f"),
        };
        assert_eq!(files.propose(&second), next);
        assert_eq!(files.propose(&first), ConfigFileStep::RemoveNext);
        assert_eq!(files.propose(&second), next);
        let suffix = ".dynamic.1f".to_owned();
        let pointer = ConfigFileStep::Point { suffix: suffix.clone(), has_client_port: true };
        assert_eq!(
            files.activate(&second),
            [ConfigFileStep::Replace { suffix, text: text.to_owned() }, pointer]
        );
        assert_eq!(files.activated(&second), Some(ConfigFileStep::RemoveNext));
        // A later one that was proposed meanwhile stays.
        files.propose(&Config { version: 0x20, ..second.clone() });
        assert_eq!(files.activated(&second), None);
        assert_eq!(
            DynamicConfigFiles::new(Sid(1), &second, Some(&second)).1,
            Some(ConfigFileStep::RemoveNext)
        );
        assert_eq!(DynamicConfigFiles::new(Sid(1), &first, Some(&second)).1, None);
    }

    #[test]
    fn the_version_is_parsed_from_the_dynamic_file_name() {
        for (name, version) in [
            ("zoo.cfg.dynamic.1f", 0x1f),
            ("zoo.cfg.dynamic", 0),
            ("zoo.cfg.dynamic.-1", 0),
            ("x", 0),
        ] {
            assert_eq!(DynamicConfigFiles::version_of(name), version, "{name}");
        }
    }
}
