//! Reads and validates the `server.N` lines, `myid`, and the options that an ensemble requires.
//!
//! The *record* ([`MembershipRecord`]) is a copy of the dynamic configuration in the data
//! directory. It is newer than the files next to zoo.cfg if those could not be written, or have
//! been reset.

use oxkeeper_kernel::files::directory_of;
use std::path::Path;

use oxkeeper_java_text::{bounded, properties};
use oxkeeper_store::disk::Stored;
use oxkeeper_zab::{Config, Member, MembershipRecord, Sid};

use super::Loader;
use super::values::likely_cause;
use crate::key::Key;
use crate::value::clamp;
use crate::{EnsembleConfig, MemberOptions, dynamic, ensemble, rows};

/// The largest server id with `extendedTypesEnabled`. The highest byte of a session id is the
/// server id, and the session id is the `ephemeralOwner` of its ephemeral nodes. An
/// `ephemeralOwner` whose highest byte is 255 marks a TTL node.
const MAX_EXTENDED_ID: i64 = 254;
/// ZooKeeper raises a smaller `commitLogCount` to this.
const MIN_COMMIT_LOG_COUNT: u32 = 500;
/// How to start with a server list that the record takes for an old one.
const OVERRIDE_ADVICE: &str = "If the older server list is intended, rebuild the ensemble with \
                               --new-members, as described in docs/runbooks/recover.md";

impl Loader {
    /// Reads members, groups and weights. Returns `None` after adding to `problems` if a line is
    /// wrong.
    pub(super) fn read_members(&mut self) -> Option<Config> {
        let problems = self.server_line_problems();
        if !problems.is_empty() {
            self.problems.extend(problems);
            return None;
        }

        let entries =
            self.quorum_lines.iter().map(|(key, (text, _))| (key.as_str(), text.as_str()));
        match Config::from_entries(entries) {
            Ok(config) => {
                let version = self.dynamic_file.as_deref().map_or(0, ensemble::version_of);
                Some(Config { version, ..config })
            }
            Err(error) => {
                // The `server.N` lines are valid, so the error concerns the groups and weights.
                // These are validated as a whole, so the message points to the last of their lines.
                let last_line =
                    self.quorum_lines.iter().rfind(|(key, _)| !rows::SERVERS.matches_prefix(key));
                let problem = match last_line {
                    Some((_, (_, origin))) => format!("{origin}: {error}"),
                    None => error.to_string(),
                };
                self.problems.push(problem);
                None
            }
        }
    }

    /// Returns a message for each invalid `server.N` line.
    fn server_line_problems(&self) -> Vec<String> {
        let is_multi_address = self.get(rows::MULTI_ADDRESS_ENABLED);
        let mut problems = Vec::new();
        for (key, (text, origin)) in &self.quorum_lines {
            let Some(number) = key.strip_prefix(rows::SERVERS.prefix()) else {
                continue;
            };

            match number.parse().map(|sid| Member::parse(Sid(sid), text)) {
                Ok(Ok(member)) if is_multi_address || member.addresses.len() == 1 => {}
                Ok(Ok(_)) => problems.push(format!(
                    "{origin}: {key}={text}: several addresses need multiAddress.enabled=true"
                )),
                Ok(Err(error)) => problems.push(format!("{origin}: {error}{}", likely_cause(text))),
                Err(_) => problems.push(format!(
                    "{origin}: {key}={text} is invalid; allowed: server.N, where N is the server \
                     id"
                )),
            }
        }
        problems
    }

    /// Returns the members to start with: those of the record if it is newer, and otherwise
    /// `files`, the members in zoo.cfg or its dynamic file.
    pub(super) fn latest_members(
        &mut self,
        files: Config,
        me: Sid,
        config_file: &Path,
        data_dir: &Path,
    ) -> Config {
        let version = files.version;
        let files_directory = directory_of(config_file).to_owned();
        let path = data_dir.join("version-2").join(MembershipRecord::NAME);
        let stored = dynamic::read_recorded_membership(&path);
        let is_record_corrupt = matches!(stored, Stored::Corrupt);
        let copy = self.usable_record(stored, &path);

        let had_client_port = files.members.get(&me).is_some_and(|line| line.client.is_some());
        let recorded = copy.as_ref().and_then(|copy| copy.configs().next()).cloned();
        let mut known = MembershipRecord::begin(me, files, self.last_seen.take(), copy);
        known.is_record_corrupt = is_record_corrupt;

        if known.is_from_record {
            self.warn(format!(
                "{} has the outdated configuration version {version:x}; using the newer one in \
                 {}. {OVERRIDE_ADVICE}",
                config_file.display(),
                path.display()
            ));
        } else if known.is_edited {
            self.warn(format!(
                "The server list was edited; using it instead of the one in {}. If that was not \
                 intended, stop this server: it could found a second ensemble",
                path.display()
            ));
        } else if let Some(recorded) = recorded.filter(|recorded| version < recorded.version) {
            let current_file = format!("{}.dynamic.{:x}", config_file.display(), recorded.version);
            self.warn(format!(
                "{} names an old dynamic file, with version {version:x}, whose servers could found \
                 a second ensemble. Set dynamicConfigFile to the current file, {current_file}. \
                 {OVERRIDE_ADVICE}",
                config_file.display()
            ));

            // The election also needs a quorum of the current members. `/zookeeper/config` names
            // them too, but counts as another ensemble's if this server's address has changed. The
            // file shows that the record is not a copy from another ensemble.
            let is_latest = known.last_seen.as_ref().is_none_or(|it| it.version < recorded.version);
            if is_latest && Path::new(&current_file).exists() {
                known.last_seen = Some(recorded);
            }
        }

        if !dynamic::is_writable(&files_directory) {
            self.warn(format!(
                "{} is not writable: reconfigurations are saved only in {}, and Apache ZooKeeper \
                 would start with the old members. Give this user write access",
                files_directory.display(),
                path.display()
            ));
        }

        let active = known.active.clone();
        // Whether this server's line in the record supersedes `clientPort`. It does if it has a
        // plaintext port itself. It also does if it has only a TLS port while the line in the files
        // had a plaintext port, because a reconfiguration has then closed that port.
        let is_port_replaced = |line: &Member| {
            line.client.is_some() || (had_client_port && line.secure_client.is_some())
        };
        if known.is_from_record && active.members.get(&me).is_some_and(is_port_replaced) {
            // A reconfiguration moves `clientPort` and `clientPortAddress` from zoo.cfg to this
            // server's `server.N` line. This zoo.cfg is outdated and may still contain them, so
            // they are dropped here. Otherwise they could reopen a plaintext port that a later
            // reconfiguration has closed.
            for name in [rows::CLIENT_PORT.name, rows::CLIENT_PORT_ADDRESS.name] {
                self.settings.remove(name);
                self.values.remove(name);
            }
        }

        // The line in the record has only a TLS port, but zoo.cfg still sets `clientPort`. Either
        // the operator wants both ports, or a reconfiguration closed the plaintext port and zoo.cfg
        // is outdated. The record does not say which, so the port stays open, with a warning.
        let is_tls_only = active.members.get(&me).is_some_and(|line| line.secure_client.is_some());
        if known.is_from_record && is_tls_only && self.is_set_explicitly(rows::CLIENT_PORT) {
            let origin = self.origin(rows::CLIENT_PORT);
            self.warn(format!(
                "{origin}: clientPort opens a plaintext port, although this server's server.N line \
                 has only a TLS port; remove the option if that is not intended"
            ));
        }

        self.known_configs = Some(known);
        active
    }

    /// Returns the record if it is valid, and reports it if it is corrupt or unreadable.
    pub(super) fn usable_record(
        &mut self,
        stored: Stored<MembershipRecord>,
        path: &Path,
    ) -> Option<MembershipRecord> {
        match stored {
            Stored::Valid(record) => return Some(record),
            Stored::Missing => {}
            Stored::Corrupt => self.warn(format!(
                "{} is corrupt; using the configured server list. If /zookeeper/config has a later \
                 one, an election needs a quorum of both. The next reconfiguration rewrites the file",
                path.display()
            )),
            // The record may be intact. The server would vote by an outdated list, and would later
            // replace the record with one that no longer recognises old lists.
            Stored::Unreadable(error) => {
                self.startup_error = Some(format!(
                    "Cannot read {}: {error}. It may have a later server list than the \
                     configuration. Correct the owner and permissions of that file and its \
                     directory, or check the disk",
                    path.display()
                ));
            }
        }
        None
    }

    /// Returns whether the members form an ensemble rather than a standalone server. Also reports
    /// the errors and warnings that ZooKeeper gives for the number of voters and observers.
    pub(super) fn is_distributed(&mut self, members: &Config) -> bool {
        let voters = members.voters().count();
        let observers = members.observers().count();
        let standalone_enabled = self.get(rows::STANDALONE_ENABLED);

        if voters == 0 && !standalone_enabled {
            self.problems
                .push("standaloneEnabled=false requires at least one voting server.N".to_owned());
        } else if voters <= 1 && standalone_enabled && observers > 0 {
            self.problems.push(format!(
                "{observers} observers are configured without an ensemble of voters; with a single \
                 voter, set standaloneEnabled=false"
            ));
        } else if voters == 1 && standalone_enabled {
            self.warn("only one server.N line: ignoring it and running standalone".to_owned());
        } else if voters == 1 || voters == 2 {
            self.warn(format!("{voters} voting servers tolerate no failure; use at least 3"));
        } else if voters > 0 && voters.is_multiple_of(2) {
            self.warn(format!(
                "{voters} voting servers tolerate no more failures than {}; use an odd number",
                voters - 1
            ));
        }

        voters > 1 || (voters == 1 && !standalone_enabled)
    }

    /// Builds a member's configuration. Returns `None` after adding to `problems` if something is
    /// missing.
    pub(super) fn build_ensemble(
        &mut self,
        config: Config,
        my_id: Option<i64>,
        options: MemberOptions,
    ) -> Option<EnsembleConfig> {
        let init_limit = self.required_ticks(rows::INIT_LIMIT);
        let sync_limit = self.required_ticks(rows::SYNC_LIMIT);
        let Some(my_id) = my_id.map(Sid) else {
            self.report_missing_my_id(&config);
            return None;
        };

        self.check_my_id(&config, my_id);
        self.warn_of_wildcard(&config, my_id);
        let is_observer = config.observers().any(|sid| sid == my_id);
        self.check_peer_type(is_observer);

        let tick_time_ms = clamp(self.get(rows::TICK_TIME));
        let election_port_bind_retry = u32::try_from(self.get(rows::ELECTION_PORT_BIND_RETRY))
            .unwrap_or_else(|_| {
                let origin = self.origin(rows::ELECTION_PORT_BIND_RETRY);
                self.warn(format!("{origin}: electionPortBindRetry is negative; using 3"));
                3
            });
        if options.oracle_path.is_some() && config.is_hierarchical() {
            let origin = self.origin(rows::ORACLE_PATH);
            self.warn(format!(
                "{origin}: oraclePath has no effect with groups; it applies to two voters"
            ));
        }

        // `known_configs` is set only if reconfiguration is enabled. Otherwise the membership
        // record has not been read, and the configuration files alone decide.
        let known = self.known_configs.take().unwrap_or_else(|| {
            MembershipRecord::begin(my_id, config.clone(), self.last_seen.take(), None)
        });
        Some(EnsembleConfig {
            my_id,
            config,
            last_seen: known.last_seen,
            copy: known.copy,
            is_from_record: known.is_from_record,
            is_edited: known.is_edited,
            is_record_corrupt: known.is_record_corrupt,
            dynamic_config_file: self.dynamic_file.clone(),
            is_observer,
            // The caller overwrites this field and the next.
            has_client_port: true,
            static_config: None,
            options: MemberOptions {
                init_limit,
                sync_limit,
                standalone_enabled: self.get(rows::STANDALONE_ENABLED)
                    && !self.get(rows::AUTO_RECONFIG),
                election_port_bind_retry,
                quorum_cnxn_timeout_ms: self
                    .positive(rows::QUORUM_CNXN_TIMEOUT)
                    .unwrap_or_else(|| tick_time_ms.saturating_mul(sync_limit)),
                commit_log_count: self.at_least(rows::COMMIT_LOG_COUNT, MIN_COMMIT_LOG_COUNT),
                message_tracker_size: if self.get(rows::MESSAGE_TRACKER_ENABLED) {
                    self.positive(rows::MESSAGE_TRACKER_SIZE)
                } else {
                    None
                },
                ..options
            },
        })
    }

    fn report_missing_my_id(&mut self, config: &Config) {
        // If `myid` exists but is invalid, `read_my_id` has reported that already.
        let data_dir = self.get(rows::DATA_DIR);
        if data_dir.as_ref().is_some_and(|directory| directory.join("myid").is_file()) {
            return;
        }

        let path = data_dir.unwrap_or_default().join("myid");
        if let Err(error) = path.try_exists() {
            return self.problems.push(format!("{} cannot be read: {error}", path.display()));
        }

        let numbers: Vec<String> = config.members.keys().map(Sid::to_string).collect();
        self.problems.push(format!(
            "myid file is missing: write this server's id, the N of its server.N line ({}), \
             into {}",
            numbers.join(", "),
            path.display()
        ));
    }

    /// Checks that the id is listed, and that it fits into the first byte of a session id.
    fn check_my_id(&mut self, config: &Config, my_id: Sid) {
        if !config.members.contains_key(&my_id) {
            self.startup_error = Some(format!(
                "My id {my_id} not in the peer list: {}",
                config.to_text().replace('\n', ", ")
            ));
        }

        if my_id.0 > MAX_EXTENDED_ID && self.get(rows::EXTENDED_TYPES_ENABLED) {
            self.problems.push(format!(
                "extendedTypesEnabled is true but Server ID is too large: myid is {my_id}. Cannot \
                 be larger than {MAX_EXTENDED_ID}: its ephemeral nodes would be mistaken for \
                 TTL nodes. Change the id in myid and in server.N"
            ));
        } else if !(0..=255).contains(&my_id.0) {
            self.warn(format!(
                "myid {my_id} is not from 0 to 255: session ids of different servers may collide"
            ));
        }
    }

    /// Warns if this server's `server.N` line has a wildcard address, which a reconfiguration could
    /// propagate to the other servers.
    fn warn_of_wildcard(&mut self, config: &Config, my_id: Sid) {
        if self.get(rows::RECONFIG_ENABLED)
            && let Some(own_line) = config.members.get(&my_id)
            && let Some(wildcard) = own_line.addresses.iter().find(|address| address.is_wildcard())
        {
            self.warn(format!(
                "server.{my_id} has the wildcard {}: with reconfigEnabled this line can propagate \
                 to all servers. ZooKeeper servers, and servers that never knew the real address, \
                 then cannot follow this one. Write the real address, and set \
                 quorumListenOnAllIPs=true if it cannot be bound",
                wildcard.host
            ));
        }
    }

    /// Warns if `peerType` contradicts the role in this server's `server.N` line, which takes
    /// precedence.
    fn check_peer_type(&mut self, is_observer: bool) {
        let peer_type = self.get(rows::PEER_TYPE);
        if (peer_type == "observer") != is_observer {
            let role = if is_observer { "observer" } else { "participant" };
            self.warn(format!(
                "peerType={peer_type} conflicts with the server list; using the listed role, {role}"
            ));
        }
    }

    /// Returns initLimit or syncLimit, which a member must set.
    fn required_ticks(&mut self, key: Key<i64>) -> u32 {
        let name = key.name;
        let ticks = self.positive(key);

        // An unparsable value has been reported already. What remains is an option that is not set,
        // or whose value is 0 or less.
        let is_unparsable = self.is_set_explicitly(key) && !self.has_value(key);
        if ticks.is_none() && !is_unparsable {
            self.report_missing(
                &format!("{name} is not set"),
                &format!("add a line such as {name}=10"),
            );
        }
        // The 1 is a placeholder: a problem has been reported, so the server does not start.
        ticks.unwrap_or(1)
    }

    /// Reads `<dataDir>/myid`. Returns `None` if it is missing or wrong.
    pub(super) fn read_my_id(&mut self, data_dir: &Path) -> Option<i64> {
        let path = data_dir.join("myid");
        if !path.is_file() {
            return None;
        }
        let bytes = match bounded::read(&path) {
            Ok(bytes) => bytes,
            Err(error) => {
                self.problems.push(format!("{} cannot be read: {error}", path.display()));
                return None;
            }
        };

        let text = String::from_utf8_lossy(&bytes);
        let first_line = text.split(['\n', '\r']).next().unwrap_or_default();
        let my_id = first_line.parse().ok();
        if my_id.is_none() {
            let encoding_hint = if properties::is_utf16(&bytes) {
                "; the file is saved as UTF-16: save it as ASCII"
            } else if text.starts_with('\u{feff}') {
                "; the file begins with a byte order mark: save it without one"
            } else {
                ""
            };
            self.problems.push(format!(
                "{}:1: {first_line:?} is invalid; allowed: only a number on the \
                 line{encoding_hint}",
                path.display()
            ));
        }
        my_id
    }
}
