//! Builds a [`ServerConfig`] from a [`Request`].
//!
//! `sources` collects the settings as text, and `values` parses them and applies the setters of
//! [`crate::rows`]. The other modules each handle the options of one subject that depend on other
//! options, on files or on host names. All errors are collected and reported together, in the order
//! in which [`Loader::build`] finds them.
//!
//! A *setting* is an option that the operator has set, still as text, and a *value* is a parsed
//! setting. A *row* is the definition of an option. A *problem* is an error that prevents startup,
//! and a *notice* is a message that is only logged. The *own line* is this server's `server.N`
//! line.

mod addresses;
mod certificate_ids;
mod compatibility;
mod installed;
mod limits;
mod member_lists;
mod members;
mod operator;
mod partial_config;
mod paths;
mod recorded_members;
mod secure_line;
mod security;
mod sources;
mod unenforced;
mod values;

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;

use log::Level;
use oxkeeper_zab::{Config, KnownConfigs, Sid};

use crate::args::{Request, Source};
use crate::key::{FromValue, Key};
use crate::security_settings::SecuritySetting;
use crate::table::OptionRow;
use crate::value::Value;
use crate::{
    AUTOCREATE_REMEDY, AUTOCREATE_WARNING, EXIT_INVALID_INVOCATION, EXIT_UNEXPECTED_ERROR,
    EffectiveProperties, EnsembleConfig, Failure, LoadedConfig, Notice, Secret, ServerConfig,
    message_text, rows,
};

pub use installed::check_no_installed_member;
pub use member_lists::MemberLists;
pub use partial_config::{ClientPort, PartialConfig, PortSource};
pub(crate) use sources::is_quorum_key;

/// Reads the configuration that a command line asks for. It reads files and resolves host names,
/// and changes nothing.
///
/// # Errors
/// Exit code 2, with a line for each problem.
pub fn load(request: &Request) -> Result<LoadedConfig, Failure> {
    let mut loader = Loader { notices: request.notices.clone(), ..Loader::default() };
    if let Source::File(path) = &request.source {
        loader.file.clone_from(path);
        loader.verbatim.push(path.display().to_string());
    }
    let config = read(&mut loader, request);

    let readable = |message: &str| message_text::sanitize_message(message, &loader.verbatim);
    let notices = loader.notices.iter();
    let notices = notices.map(|notice| Notice { message: readable(&notice.message), ..*notice });
    match config {
        Ok(config) => Ok(LoadedConfig { config, notices: notices.collect() }),
        Err(error) => Err(Failure { message: readable(&error.message), ..error }),
    }
}

/// Collects the settings of a request, and builds the configuration from them. The messages in the
/// result are not yet sanitised.
fn read(loader: &mut Loader, request: &Request) -> Result<ServerConfig, Failure> {
    let mut config_file = None;
    let mut initial_config = None;
    loader.add_definitions(request);
    match &request.source {
        Source::Defaults => loader.add_defaults(),
        Source::File(path) => {
            initial_config = Some(Secret(loader.add_file(path, request.content.as_deref())?));
            config_file = Some(path.clone());
        }
        Source::Positional(words) => loader.add_positional(words)?,
    }
    loader.reject_ineffective_security();

    // Warnings about the text of the file often explain an error. After an error they would never
    // be logged, because logging has not started yet, so they are appended to the error message.
    let warnings: Vec<String> = loader
        .notices
        .iter()
        .filter(|notice| notice.level == Level::Warn)
        .map(|notice| notice.message.clone())
        .collect();

    let config = loader.build(config_file, initial_config);
    let refuse = |exit_code, mut lines: Vec<String>| {
        lines.extend(warnings);
        Err(Failure { exit_code, message: lines.join("\n") })
    };
    match config {
        Some(mut config) if loader.problems.is_empty() => match loader.startup_error.take() {
            None => {
                if request.source == Source::Defaults {
                    loader.restrict_to_loopback(&mut config);
                }
                config.security.unenforced = loader.unenforced_settings(request, &config);
                Ok(config)
            }
            Some(message) => refuse(EXIT_UNEXPECTED_ERROR, vec![message]),
        },
        _ => refuse(EXIT_INVALID_INVOCATION, std::mem::take(&mut loader.problems)),
    }
}

/// Where a setting comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Origin {
    /// A line of a file.
    File { path: PathBuf, line: usize },
    /// A `-D` flag. The text says where it was given: on the command line or in an environment
    /// variable.
    Definition(&'static str),
    /// A command-line argument.
    Argument,
    /// The default of a server without configuration.
    Default,
}

impl fmt::Display for Origin {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::File { path, line } => write!(formatter, "{}:{line}", path.display()),
            Origin::Definition(origin) => write!(formatter, "-D ({origin})"),
            Origin::Argument => formatter.write_str("command line"),
            Origin::Default => formatter.write_str("default"),
        }
    }
}

/// An option that is set, with its unparsed text.
#[derive(Debug)]
struct Setting {
    row: &'static OptionRow,
    text: String,
    origin: Origin,
    /// The name of the property that it sets, if it sets one.
    property: Option<String>,
}

/// The state of [`load`].
#[derive(Default)]
struct Loader {
    /// The zoo.cfg, for messages about missing settings.
    file: PathBuf,
    /// The options that are set, validly or not, by their names in zoo.cfg.
    settings: BTreeMap<String, Setting>,
    /// The parsed values of the valid settings, by their names in zoo.cfg.
    values: BTreeMap<String, Value>,
    /// The Java system properties as text, by their names for `-D`.
    properties: BTreeMap<String, String>,
    /// The `server.N`, `group.N` and `weight.N` lines. Maps each key to its text and origin.
    quorum_lines: BTreeMap<String, (String, Origin)>,
    /// The path in `dynamicConfigFile`.
    dynamic_file: Option<PathBuf>,
    /// The configuration that was proposed before the last shutdown, from `<zoo.cfg>.dynamic.next`.
    last_seen: Option<Config>,
    /// The active and the proposed configuration, after the files next to zoo.cfg have been
    /// compared with the membership record in the data directory.
    known_configs: Option<KnownConfigs>,
    /// An error that ZooKeeper detects only after it has read the configuration. It gives the exit
    /// code 1 instead of 2, and is reported only if `problems` is empty.
    startup_error: Option<String>,
    /// One entry for each misspelled or misplaced key that was meant to enable a security option:
    /// the name of that option, and the message about the key.
    intended_security_options: Vec<(String, String)>,
    /// The security settings that zoo.cfg and `-D` flags request, including by ineffective keys.
    security_settings: Vec<SecuritySetting>,
    /// Paths that messages must show unchanged. Elsewhere in a message, text that looks like UTF-8
    /// misread as ISO-8859-1 is repaired, but a repaired path would name a different file.
    verbatim: Vec<String>,
    notices: Vec<Notice>,
    /// The errors that prevent startup, one message each.
    problems: Vec<String>,
}

impl Loader {
    /// Reads all values and builds the configuration. Returns `None`, or fills `problems`, if
    /// something is wrong.
    fn build(
        &mut self,
        config_file: Option<PathBuf>,
        initial_config: Option<Secret>,
    ) -> Option<ServerConfig> {
        self.read_values();
        self.report_unsupported();
        if !self.is_set_explicitly(rows::DATA_DIR) {
            self.report_missing(
                "dataDir is not set",
                "add a line such as dataDir=/var/lib/zookeeper",
            );
        }

        let members = self.read_members();
        let data_dir = self.get(rows::DATA_DIR);
        let my_id = match (&config_file, &data_dir) {
            (Some(_), Some(data_dir)) => self.read_my_id(data_dir),
            _ => None,
        };

        // Under `oxkeeper.autoReconfig`, the members in zoo.cfg are only the wanted ones. They are
        // kept in `listed`, and the actual members come from the record in the data directory.
        let listed = if self.get(rows::AUTO_RECONFIG) { members.clone() } else { None };
        let members = match (members, &config_file, &data_dir, my_id) {
            (Some(files), Some(config_file), Some(data_dir), Some(my_id)) => {
                Some(self.members_at_start(files, Sid(my_id), config_file, data_dir))
            }
            (members, ..) => members,
        };
        self.check_membership_options();
        let is_alone_on_purpose = members
            .as_ref()
            .zip(data_dir.as_deref())
            .is_some_and(|(members, data_dir)| self.is_alone_on_purpose(members, my_id, data_dir));

        // Under `oxkeeper.autoReconfig`, a version other than 0 shows that the members come from
        // the record of an existing ensemble. Such a server stays a member even if it is the only
        // one left, so that the ensemble can grow again.
        let has_shrunk = |members: &Config| listed.is_some() && members.version != 0;
        let is_distributed = members
            .as_ref()
            .is_some_and(|members| self.is_distributed(members) || has_shrunk(members));

        // Under `oxkeeper.autoReconfig`, the client ports come from the line in zoo.cfg, not from
        // the record.
        let line_source = listed.as_ref().or(members.as_ref());
        let own_line = line_source.and_then(|members| members.members.get(&Sid(my_id?)));
        let (client_port, client_port_address) = self.client_address(own_line, my_id);
        let secure_client_address = self.secure_client_address();
        let secure_line_address = self.secure_line_address(own_line);
        // A port option that is set to an invalid value has been reported already, and does not
        // count as missing.
        let has_no_port = client_port.is_none()
            && secure_line_address.is_none()
            && !self.is_set_explicitly(rows::CLIENT_PORT)
            && !self.is_set_explicitly(rows::SECURE_CLIENT_PORT);
        if has_no_port {
            self.report_no_client_port(is_distributed, members.is_some());
        }
        self.reject_equal_client_ports(client_port, client_port_address, secure_client_address);

        let (mut config, member_options) = self.apply_setters();
        // Only members use `quorum.auth.*`. As in Java, a conflict between these options still
        // prevents a standalone server from starting.
        if let Some(conflict_reason) = member_options.sasl.conflict_reason() {
            self.problems.push(format!("{}: {conflict_reason}", self.file.display()));
        }

        let has_client_port = client_port.is_some();
        config.reconfig_enabled |= listed.is_some();
        let ensemble_members = if is_distributed { members } else { None };
        config.ensemble = ensemble_members
            .and_then(|members| self.build_ensemble(members, my_id, member_options))
            .map(|ensemble| EnsembleConfig { has_client_port, static_config: listed, ..ensemble });

        self.apply_limits(&mut config);
        self.restrict_to_version(&mut config);
        // A reconfiguration adds a server only after it has joined, and ZooKeeper admits any.
        if let Some(ensemble) = &mut config.ensemble {
            ensemble.options.admits_unlisted_servers |=
                config.reconfig_enabled || config.compatible_with.is_some();
        }
        config.four_letter_whitelist = self.four_letter_whitelist();
        config.access.super_digest = self.super_digest();

        config.security.secure_client_address = secure_client_address;
        config.security.is_secure_only = client_port.is_none()
            && (secure_client_address.is_some() || secure_line_address.is_some());
        config.security.secure_line_address = secure_line_address;
        self.apply_security_options(&mut config);
        self.apply_operator_options(&mut config.operator);

        config.clients.client_port = client_port.unwrap_or(0);
        config.clients.client_port_address = client_port_address.map(|address| address.ip());
        config.clients.client_port_zone = match client_port_address {
            Some(SocketAddr::V6(address)) => address.scope_id(),
            _ => 0,
        };

        config.storage.is_fsync_threshold_set = self.has_value(rows::FSYNC_WARNING_THRESHOLD);
        self.apply_autocreate(&mut config);

        let data_dir = data_dir?;
        Some(ServerConfig {
            config_file,
            initial_config,
            my_id,
            is_alone_on_purpose,
            data_log_dir: self.get(rows::DATA_LOG_DIR).unwrap_or_else(|| data_dir.clone()),
            data_dir,
            properties: EffectiveProperties(std::mem::take(&mut self.properties)),
            ..config
        })
    }

    /// Applies `db.autocreate`, for which `true` differs from the default.
    fn apply_autocreate(&mut self, config: &mut ServerConfig) {
        config.storage.db_autocreate = self.get(rows::DB_AUTOCREATE);
        if config.storage.db_autocreate == Some(true) {
            let origin = self.origin(rows::DB_AUTOCREATE);
            self.warn(format!("{origin}: {AUTOCREATE_WARNING}; {AUTOCREATE_REMEDY}"));
        }
    }

    /// Reports a missing client port: an error on a standalone server, a warning on a member.
    fn report_no_client_port(&mut self, is_distributed: bool, has_valid_members: bool) {
        if is_distributed {
            self.warn(format!(
                "{}: clientPort is not set, so clients cannot connect to this server: add the \
                 line clientPort=2181, or append ;2181 to its server.N line",
                self.file.display()
            ));
        } else if has_valid_members || self.quorum_lines.is_empty() {
            // This error is omitted if a `server.N` line is invalid: that line may contain the
            // port, and has been reported already.
            self.report_missing("clientPort is not set", "add the line clientPort=2181");
        }
    }

    fn warn(&mut self, message: String) {
        self.notices.push(Notice { level: Level::Warn, message });
    }

    fn info(&mut self, message: String) {
        self.notices.push(Notice { level: Level::Info, message });
    }

    /// Reports a setting that zoo.cfg must contain.
    fn report_missing(&mut self, what: &str, remedy: &str) {
        self.problems.push(format!("{}: {what}: {remedy}", self.file.display()));
    }

    /// Returns the value of an option, or its default.
    fn get<T: FromValue>(&self, key: Key<T>) -> T {
        key.read(self.values.get(key.name))
    }

    /// Returns the value of an integer option, or `None` if it is 0 or less.
    fn positive(&self, key: Key<i64>) -> Option<u32> {
        Value::Int(self.get(key)).positive()
    }

    /// Whether an option was set, even if to a wrong value.
    fn is_set_explicitly<T>(&self, key: Key<T>) -> bool {
        self.settings.contains_key(key.name)
    }

    /// Whether an option was set to a usable value. A default does not count.
    fn has_value<T>(&self, key: Key<T>) -> bool {
        self.values.contains_key(key.name)
    }

    fn origin<T>(&self, key: Key<T>) -> Origin {
        self.origin_of(key.name)
    }

    fn origin_of(&self, name: &str) -> Origin {
        self.settings.get(name).map_or(Origin::Default, |setting| setting.origin.clone())
    }
}
