//! Builds a [`ServerConfig`] from a [`Request`]: collects the settings, reads their values and
//! checks them against each other.
//!
//! All errors are collected and reported together. [`super::table`] has the options,
//! [`super::value`] the kinds of values.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, Ipv6Addr, SocketAddr, SocketAddrV6, ToSocketAddrs};
use std::path::{Path, PathBuf};

use log::Level;
use oxkeeper_java_text::properties::{self, trim};
use oxkeeper_zab::{Config, ConfigCopy, DynamicConfigFiles, HostPort, KnownConfigs, Member, Sid};

use super::args::{self, Request, Source};
use super::dynamic;
use super::ensemble;
use super::table::{self, OptionRow, Place, Status};
use super::value::{self, Kind, Value, clamp};
use super::wishes::Wish;
use super::{
    AdminConfig, AuthProviders, ConfigError, EXIT_INVALID_INVOCATION, EXIT_UNEXPECTED_ERROR,
    EffectiveProperties, EnsembleConfig, Loaded, MemberOptions, MetricsProvider, MetricsTls,
    Notice, OperatorConfig, Secret, SecurityOptions, ServerConfig, secrets, shown, shown_key,
};
use crate::four_letter::{Command, Whitelist};
use oxkeeper_tls::ClientAuth;

/// Options whose wrong values are errors, though Java takes them for false: a server must not start
/// without the protection that was meant.
const PROTECTING: [&str; 5] = [
    "enforce.auth.enabled",
    "sessionRequireClientSASLAuth",
    "ssl.hostnameVerification",
    "ssl.clientHostnameVerification",
    "client.portUnification",
];
/// Those of the links between servers. Java itself refuses their wrong values.
const PROTECTING_LINKS: [&str; 4] = [
    "sslQuorum",
    "quorum.auth.enableSasl",
    "quorum.auth.learnerRequireSasl",
    "quorum.auth.serverRequireSasl",
];
/// Session ids begin with the server's number. 255 marks the owners of TTL nodes.
const LARGEST_EXTENDED_ID: i64 = 254;

/// Reads the configuration that a command line asks for. It reads files and resolves host names,
/// and changes nothing.
///
/// # Errors
/// Exit code 2, with a line for each problem.
pub fn load(request: &Request) -> Result<Loaded, ConfigError> {
    let mut loader = Loader { notices: request.notices.clone(), ..Loader::default() };
    if let Source::File(path) = &request.source {
        loader.file.clone_from(path);
    }
    let mut config_file = None;
    let mut initial_config = None;
    loader.add_definitions(request);
    match &request.source {
        Source::Defaults => {
            loader.info(
                "no configuration given: standalone on port 2181, data in ./data, tickTime 2000"
                    .to_owned(),
            );
            for (key, text) in [("dataDir", "./data"), ("clientPort", "2181"), ("tickTime", "2000")]
            {
                loader.set(key, text, Origin::Default);
            }
        }
        Source::File(path) => {
            initial_config = Some(Secret(loader.add_file(path)?));
            config_file = Some(path.clone());
        }
        Source::Words(words) => loader.add_words(words)?,
    }
    loader.judge_protections();
    // Warnings about the text of the file often explain an error, and the log has not started yet.
    let odd: Vec<String> = loader
        .notices
        .iter()
        .filter(|notice| notice.level == Level::Warn)
        .map(|notice| notice.message.clone())
        .collect();
    let config = loader.build(config_file, initial_config);
    let refuse = |exit_code, mut lines: Vec<String>| {
        lines.extend(odd);
        Err(ConfigError { exit_code, message: lines.join("\n") })
    };
    match config {
        Some(mut config) if loader.problems.is_empty() => match loader.unexpected.take() {
            None => {
                config.security.dropped = loader.dropped_wishes(request, &config);
                Ok(Loaded { config, notices: loader.notices })
            }
            Some(message) => refuse(EXIT_UNEXPECTED_ERROR, vec![message]),
        },
        _ => refuse(EXIT_INVALID_INVOCATION, loader.problems),
    }
}

/// Where a setting comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Origin {
    /// A line of a file.
    File { path: PathBuf, line: usize },
    /// `-D` on the command line or in a variable.
    Definition(&'static str),
    /// A word of the command line.
    Word,
    /// The default of a server without configuration.
    Default,
}

impl fmt::Display for Origin {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::File { path, line } => write!(formatter, "{}:{line}", path.display()),
            Origin::Definition(origin) => write!(formatter, "-D ({origin})"),
            Origin::Word => formatter.write_str("command line"),
            Origin::Default => formatter.write_str("default"),
        }
    }
}

/// A setting whose value has not been read yet.
#[derive(Debug)]
struct Setting {
    row: &'static OptionRow,
    text: String,
    origin: Origin,
    /// The name of the property that it sets, if it sets one.
    property: Option<String>,
}

#[derive(Default)]
struct Loader {
    /// The zoo.cfg, for messages about missing settings.
    file: PathBuf,
    /// By the name of the option in zoo.cfg.
    settings: BTreeMap<String, Setting>,
    values: BTreeMap<String, Value>,
    raw: BTreeMap<String, String>,
    /// `server.N`, `group.N` and `weight.N` lines: key, text, origin.
    quorum_lines: BTreeMap<String, (String, Origin)>,
    /// dynamicConfigFile.
    dynamic_file: Option<PathBuf>,
    /// The configuration in `<zoo.cfg>.dynamic.next`.
    last_seen: Option<Config>,
    /// Both configurations, after a comparison with the copy beside the history.
    known: Option<KnownConfigs>,
    /// An error that Java notices after reading the configuration, with another exit code.
    unexpected: Option<String>,
    /// Options that a key without effect was to turn on, and what to say of that key.
    wanted_protections: Vec<(String, String)>,
    /// The protection that zoo.cfg and the `-D` words ask for, also by keys without effect.
    wishes: Vec<Wish>,
    notices: Vec<Notice>,
    problems: Vec<String>,
}

impl Loader {
    fn warn(&mut self, message: String) {
        self.notices.push(Notice { level: Level::Warn, message });
    }

    /// Warns of a key without effect. `meant` is the option that it stands for, which
    /// [`Self::judge_protections`] may miss.
    fn warn_in_vain(&mut self, meant: Option<&str>, text: &str, message: String) {
        let protects =
            |meant: &&str| PROTECTING.contains(meant) || PROTECTING_LINKS.contains(meant);
        match meant.filter(protects).filter(|_| text.eq_ignore_ascii_case("true")) {
            Some(meant) => self.wanted_protections.push((meant.to_owned(), message)),
            None => self.warn(message),
        }
    }

    /// Refuses keys without effect that were to turn on a protection, unless another key has turned
    /// it on. Call it when all keys are read.
    fn judge_protections(&mut self) {
        for (option, message) in std::mem::take(&mut self.wanted_protections) {
            if self
                .settings
                .get(&option)
                .is_some_and(|setting| setting.text.eq_ignore_ascii_case("true"))
            {
                self.warn(message);
            } else {
                self.problems.push(format!(
                    "{message}; correct it, or remove it to start without this protection"
                ));
            }
        }
    }

    /// Notes the protection that a setting asks for. `may_be_misspelled` is false for properties
    /// that may be those of other programs.
    fn note_wish(&mut self, key: &str, text: &str, origin: &Origin, may_be_misspelled: bool) {
        let key = key.trim_start_matches(properties::BYTE_ORDER_MARK);
        let (name, place) = (key.strip_prefix("zookeeper.").unwrap_or(key), origin.to_string());
        let meant =
            || table::nearest(name).filter(|_| may_be_misspelled && table::find(name).is_none());
        self.wishes
            .extend(Wish::of(name, text, &place).or_else(|| Wish::of(meant()?, text, &place)));
    }

    /// Returns the wishes that are not met, and warns of those that no other notice names.
    fn dropped_wishes(&mut self, request: &Request, config: &ServerConfig) -> Vec<Wish> {
        let has_links = config.ensemble.as_ref().is_some_and(|ensemble| {
            ensemble.options.tls.dials || ensemble.options.tls.accepts_both
        });
        let has_tls = has_links
            || config.security.takes_tls_clients()
            || config.operator.metrics_tls.is_some()
            || config
                .operator
                .admin
                .as_ref()
                .is_some_and(|admin| admin.force_https || admin.port_unification);
        let is_dropped = |wish: &&Wish| match wish.option {
            _ if wish.is_for_jvm() => has_tls,
            option if option.starts_with("ssl.") && !has_tls => false,
            "enforce.auth.schemes" | "enforce.auth.enabled" | "sessionRequireClientSASLAuth" => {
                config.security.enforced_schemes.is_none()
            }
            "ssl.quorum.clientHostnameVerification"
                if has_links && self.is_unchecked_by_default(config) =>
            {
                true
            }
            option => !wish.is_met_by(self.values.get(option)),
        };
        // A valid value may override an earlier one, as a line of zoo.cfg overrides a property.
        let is_overridden = |wish: &&Wish| {
            let option = if wish.option == "enforce.auth.schemes" {
                "enforce.auth.enabled"
            } else {
                wish.option
            };
            let is_valid = self
                .settings
                .get(option)
                .is_some_and(|setting| setting.row.kind.parse(&setting.text).is_some());
            is_valid && (option != wish.option || !wish.is_met_by(self.values.get(option)))
        };
        let (lost, own) =
            (request.lost_wishes(), self.wishes.iter().filter(|wish| !is_overridden(wish)));
        let mut dropped: Vec<Wish> = own.chain(&lost).filter(is_dropped).cloned().collect();
        // The scripts of the packages pass the words of `JAVA_OPTS` on, and those are judged
        // already.
        let is_new = |wish: &&Wish| {
            !request
                .definitions
                .iter()
                .any(|given| given.key.strip_prefix("zookeeper.") == Some(wish.option))
        };
        let of_variables: Vec<Wish> =
            request.wishes.iter().filter(is_new).filter(is_dropped).cloned().collect();
        let is_silent = |wish: &&Wish| {
            wish.is_for_jvm() || wish.option == "ssl.quorum.clientHostnameVerification"
        };
        for wish in dropped.iter().filter(is_silent).chain(&of_variables) {
            self.warn(format!("{}: {}", wish.text(), wish.remedy()));
        }
        dropped.extend(of_variables);
        dropped
    }

    /// Returns whether members check no host names only because `ssl.quorum.hostnameVerification`
    /// is not set.
    fn is_unchecked_by_default(&self, config: &ServerConfig) -> bool {
        config.security.fips_mode && !self.values.contains_key("ssl.quorum.hostnameVerification")
    }

    fn info(&mut self, message: String) {
        self.notices.push(Notice { level: Level::Info, message });
    }

    fn set(&mut self, name: &'static str, text: &str, origin: Origin) {
        let row = table::find(name).expect("only names of the table are set from inside");
        self.settings.insert(
            name.to_owned(),
            Setting { row, text: text.to_owned(), origin, property: None },
        );
    }

    /// Adds `-D` words. The last of equal keys counts, and `zookeeper.x` counts before `x`.
    fn add_definitions(&mut self, request: &Request) {
        let mut last: BTreeMap<&str, (&str, &'static str)> = BTreeMap::new();
        for definition in &request.definitions {
            last.insert(&definition.key, (&definition.value, definition.origin));
        }
        for (&key, &(text, origin)) in &last {
            let text = trim(text);
            let place = Origin::Definition(origin);
            self.raw.insert(key.to_owned(), text.to_owned());
            self.note_wish(key, text, &place, key.starts_with("zookeeper."));
            let (name, prefixed) = match key.strip_prefix("zookeeper.") {
                Some(name) => (name, true),
                None => (key, false),
            };
            match table::find(name) {
                Some(row) if prefixed => match row.place {
                    Place::FileOrProperty | Place::FileOrEitherProperty => {
                        self.insert(name, row, text, place, key);
                    }
                    Place::File => {
                        self.warn_in_vain(
                            Some(name),
                            text,
                            format!(
                                "{place}: {key} has no effect: {name} is read from zoo.cfg only"
                            ),
                        );
                    }
                    Place::BareProperty => self.warn(format!(
                        "{place}: {key} has no effect: its name is {name}, as -D{name}"
                    )),
                },
                None if prefixed => self.warn_unknown(&place, key, name, text),
                Some(row) if row.place == Place::BareProperty => {
                    self.insert(name, row, text, place, key);
                }
                Some(row) if row.place == Place::FileOrEitherProperty => {
                    if !last.contains_key(format!("zookeeper.{name}").as_str()) {
                        self.insert(name, row, text, place, key);
                    }
                }
                Some(row) if row.place == Place::FileOrProperty && !row.name.ends_with('*') => {
                    self.warn_in_vain(
                        Some(name),
                        text,
                        format!("{place}: {key} has no effect: its name is zookeeper.{name}"),
                    );
                }
                Some(row) if row.place == Place::File && !row.name.ends_with('*') => {
                    self.warn_in_vain(
                        Some(name),
                        text,
                        format!("{place}: {key} has no effect: it is read from zoo.cfg only"),
                    );
                }
                // Properties of the JVM or of other programs.
                Some(_) | None => {}
            }
        }
    }

    fn insert(
        &mut self,
        name: &str,
        row: &'static OptionRow,
        text: &str,
        origin: Origin,
        key: &str,
    ) {
        self.settings.insert(
            name.to_owned(),
            Setting { row, text: text.to_owned(), origin, property: Some(key.to_owned()) },
        );
    }

    fn warn_unknown(&mut self, place: &Origin, key: &str, name: &str, text: &str) {
        let readable = shown_key(key, text);
        if readable != key {
            let option = table::find(readable.strip_prefix("zookeeper.").unwrap_or(readable));
            let remedy = option.map_or_else(String::new, |option| {
                format!("; is = missing behind {}?", option.name)
            });
            self.warn(format!(
                "{place}: {readable}... is not an option that ZooKeeper knows{remedy}"
            ));
            return;
        }
        let nearest = table::nearest(name);
        let question = nearest.map_or_else(String::new, |nearest| format!("; is {nearest} meant?"));
        self.warn_in_vain(
            nearest,
            text,
            format!("{place}: {key} is not an option that ZooKeeper knows{question}"),
        );
    }

    /// Reads a zoo.cfg. Returns its text with masked secrets.
    fn add_file(&mut self, path: &Path) -> Result<String, ConfigError> {
        if path.is_relative() && !path.starts_with(".") {
            self.info(format!(
                "{} is a relative path; ./ in front says that it is meant",
                path.display()
            ));
        }
        let (bytes, entries) = read_properties(path)?;
        self.warn_of_mark(path, &entries);
        let mut last: BTreeMap<&str, (&str, usize)> = BTreeMap::new();
        for entry in &entries {
            let (key, text) = (trim(&entry.key), trim(&entry.value));
            if let Some((earlier, line)) = last.insert(key, (text, entry.line))
                && earlier != text
            {
                let key = shown_key(key, text);
                self.warn(format!(
                    "{}:{}: {key} was set before on line {line}; the last one wins",
                    path.display(),
                    entry.line
                ));
            }
        }
        let dynamic = last.get("dynamicConfigFile").map(|&(text, _)| PathBuf::from(text));
        for (&key, &(text, line)) in &last {
            self.add_file_entry(
                key,
                text,
                Origin::File { path: path.to_owned(), line },
                dynamic.is_some(),
            );
        }
        if let Some(dynamic) = dynamic {
            self.add_dynamic_file(&dynamic)?;
            self.dynamic_file = Some(dynamic);
            self.read_last_seen(path);
        }
        Ok(secrets::masked(&String::from_utf8_lossy(&bytes)))
    }

    /// Warns of a byte order mark. As in Java, it counts as a part of the first key, whose line
    /// then has no effect.
    fn warn_of_mark(&mut self, path: &Path, entries: &[properties::Entry]) {
        let Some(first) = entries.first() else { return };
        let Some(key) = first.key.strip_prefix(properties::BYTE_ORDER_MARK).map(trim) else {
            return;
        };
        // Before a comment or an empty line it is harmless.
        if table::find(key).is_some() || is_quorum_key(key) {
            self.warn(format!(
                "{}:{}: this line does not set {key}: the file begins with a byte order mark, \
                 which counts as a part of the first key; save the file as UTF-8 without one",
                path.display(),
                first.line
            ));
        }
    }

    fn add_file_entry(&mut self, key: &str, text: &str, origin: Origin, has_dynamic_file: bool) {
        self.note_wish(key, text, &origin, true);
        if is_quorum_key(key) {
            if has_dynamic_file {
                self.problems.push(format!("{origin}: {key} must stand in the dynamicConfigFile"));
            } else {
                self.quorum_lines.insert(key.to_owned(), (text.to_owned(), origin));
            }
            return;
        }
        match table::find(key) {
            Some(row) if row.place == Place::File => {
                self.settings.insert(
                    key.to_owned(),
                    Setting { row, text: text.to_owned(), origin, property: None },
                );
            }
            Some(row) if row.place != Place::BareProperty => {
                let property = format!("zookeeper.{key}");
                if let Some(earlier) = self.settings.get(key).filter(|earlier| earlier.text != text)
                {
                    let message =
                        format!("{origin}: {key} overrides the one of {}", earlier.origin);
                    self.info(message);
                }
                self.raw.insert(property.clone(), text.to_owned());
                self.insert(key, row, text, origin, &property);
            }
            bare_or_unknown => {
                // As in Java, the options of metrics providers are no properties.
                if !key.starts_with("metricsProvider.") {
                    self.raw.insert(format!("zookeeper.{key}"), text.to_owned());
                }
                let short =
                    key.strip_prefix("zookeeper.").filter(|name| table::find(name).is_some());
                if bare_or_unknown.is_some() {
                    self.warn(format!(
                        "{origin}: {key} has no effect in zoo.cfg; give it as -D{key}=..."
                    ));
                } else if let Some(name) = short {
                    self.warn_in_vain(
                        Some(name),
                        text,
                        format!(
                            "{origin}: {key} has no effect in zoo.cfg; its name there is {name}"
                        ),
                    );
                } else if !key.starts_with(properties::BYTE_ORDER_MARK) {
                    self.warn_unknown(&origin, key, key, text);
                }
            }
        }
    }

    /// Reads the dynamic configuration, which may contain `server.N`, `group.N` and `weight.N`
    /// only.
    fn add_dynamic_file(&mut self, path: &Path) -> Result<(), ConfigError> {
        let (_, entries) = read_properties(path)?;
        self.warn_of_mark(path, &entries);
        if entries.is_empty() {
            self.warn(format!(
                "{} is empty: this server would belong to no ensemble",
                path.display()
            ));
        }
        for entry in entries {
            let (key, text) = (trim(&entry.key), trim(&entry.value));
            let origin = Origin::File { path: path.to_owned(), line: entry.line };
            if is_quorum_key(key) {
                self.quorum_lines.insert(key.to_owned(), (text.to_owned(), origin));
            } else {
                let key = shown_key(key, text);
                self.problems.push(format!(
                    "{origin}: {key} is not allowed in a dynamic configuration: only server.N, \
                     group.N, weight.N"
                ));
            }
        }
        Ok(())
    }

    /// Reads the configuration that was proposed before the last stop. As in Java, an unreadable
    /// file is ignored, and a wrong one is an error.
    fn read_last_seen(&mut self, config_file: &Path) {
        let path = dynamic::beside(config_file, DynamicConfigFiles::NEXT);
        if !path.exists() {
            return;
        }
        match read_properties(&path) {
            Ok((_, entries)) => {
                let pairs = entries.iter().map(|entry| (trim(&entry.key), trim(&entry.value)));
                match Config::from_entries(pairs) {
                    Ok(config) => self.last_seen = Some(config),
                    Err(error) => self.problems.push(format!("{}: {error}", path.display())),
                }
            }
            Err(error) => self.warn(format!("{error}; going on without it")),
        }
    }

    /// Reads `<port> <dataDir> [tickTime] [maxClientCnxns]`. As in Java, connections of one address
    /// are not limited by default.
    fn add_words(&mut self, words: &[String]) -> Result<(), ConfigError> {
        self.set("maxClientCnxns", "0", Origin::Default);
        for (name, text) in
            ["clientPort", "dataDir", "tickTime", "maxClientCnxns"].iter().zip(words)
        {
            let row = table::find(name).expect("a name of the table");
            if row.kind.parse(text).is_none() {
                return Err(args::usage(&format!(
                    "{name}={text} is wrong; allowed: {}",
                    row.kind.allowed()
                )));
            }
            self.set(name, text, Origin::Word);
        }
        Ok(())
    }

    /// Reads all values and builds the configuration. Returns `None`, or fills `problems`, if
    /// something is wrong.
    fn build(
        &mut self,
        config_file: Option<PathBuf>,
        initial_config: Option<Secret>,
    ) -> Option<ServerConfig> {
        self.read_values();
        self.judge_statuses();
        if self.optional("dataDir").is_none() && !self.settings.contains_key("dataDir") {
            self.miss("dataDir is not set", "add a line such as dataDir=/var/lib/zookeeper");
        }
        let members = self.read_members();
        let data_dir = self.path("dataDir");
        let my_id = match (&config_file, &data_dir) {
            (Some(_), Some(data_dir)) => self.read_my_id(data_dir),
            _ => None,
        };
        let members = match (members, &config_file, &data_dir, my_id) {
            (Some(files), Some(config_file), Some(data_dir), Some(my_id))
                if self.bool("reconfigEnabled") =>
            {
                Some(self.later_members(files, Sid(my_id), config_file, data_dir))
            }
            (members, ..) => members,
        };
        let is_distributed = members.as_ref().is_some_and(|members| self.is_distributed(members));
        let own = members.as_ref().and_then(|members| members.members.get(&Sid(my_id?)));
        let (client_port, client_port_address) = self.client_address(own, my_id);
        let secure_client_address = self.secure_client_address();
        let is_set = |name| self.settings.contains_key(name);
        let has_no_port =
            client_port.is_none() && !is_set("clientPort") && !is_set("secureClientPort");
        if has_no_port && !is_distributed && (members.is_some() || self.quorum_lines.is_empty()) {
            self.miss("clientPort is not set", "add the line clientPort=2181");
        }
        if has_no_port && is_distributed {
            self.warn(format!(
                "{}: clientPort is not set, so that no client can connect to this member: add the \
                 line clientPort=2181, or ;2181 to the end of its server.N line",
                self.file.display()
            ));
        }
        self.compare_ports(client_port, client_port_address, secure_client_address);
        let (mut config, member) = self.apply_setters();
        // As in Java, a standalone server does not start with it either.
        if let Some(contradiction) = member.logins.contradiction() {
            self.problems.push(format!("{}: {contradiction}", self.file.display()));
        }
        let takes_clients = client_port.is_some();
        config.ensemble = members
            .filter(|_| is_distributed)
            .and_then(|members| self.ensemble(members, my_id, member))
            .map(|ensemble| EnsembleConfig { takes_clients, ..ensemble });
        (config.clients.min_session_timeout_ms, config.clients.max_session_timeout_ms) =
            self.session_timeouts();
        config.storage.snap_count = self.at_least("snapCount", 2);
        config.storage.autopurge_snap_retain_count = self.at_least("autopurge.snapRetainCount", 3);
        config.jute_max_buffer_extra_bytes = match self.optional("jute.maxbuffer.extrasize") {
            Some(_) => self.at_least("jute.maxbuffer.extrasize", 1024),
            None => config.jute_max_buffer_bytes.max(1024),
        };
        self.check_limits();
        config.four_letter_whitelist = self.four_letter_whitelist();
        config.access.super_digest = self.super_digest();
        config.security.secure_client_address = secure_client_address;
        config.security.is_secure_only = client_port.is_none() && secure_client_address.is_some();
        self.security(&mut config.security);
        self.operator(&mut config.operator);
        self.compare_guards(&config);
        config.clients.client_port = client_port.unwrap_or(0);
        config.clients.client_port_address = client_port_address.map(|address| address.ip());
        config.clients.client_port_zone = match client_port_address {
            Some(SocketAddr::V6(address)) => address.scope_id(),
            _ => 0,
        };
        config.storage.new_member_votes =
            matches!(self.optional("db.autocreate"), Some(Value::Bool(true)));
        let data_dir = data_dir?;
        Some(ServerConfig {
            config_file,
            initial_config,
            my_id,
            data_log_dir: self.path("dataLogDir").unwrap_or_else(|| data_dir.clone()),
            data_dir,
            raw: EffectiveProperties(std::mem::take(&mut self.raw)),
            ..config
        })
    }

    /// Reports limits that Java cannot use, and warns of those that it takes for none.
    fn check_limits(&mut self) {
        if self.int("snapSizeLimitInKb") == 0 {
            let origin = self.origin("snapSizeLimitInKb");
            self.problems.push(format!(
                "{origin}: snapSizeLimitInKb=0 is wrong (it stops Java with a division by zero); \
                 allowed: a positive number, or a negative one for no limit"
            ));
        }
        if self.int("maxCnxns") < 0 {
            self.warn(format!(
                "{}: maxCnxns is negative; taken as 0, no limit",
                self.origin("maxCnxns")
            ));
        }
        let threshold = self.int("largeRequestThreshold");
        if threshold == 0 || threshold < -1 {
            let origin = self.origin("largeRequestThreshold");
            self.warn(format!(
                "{origin}: largeRequestThreshold={threshold} is not positive; taken as -1, off"
            ));
        }
    }

    /// Applies the setter of each row to its value, or to its default.
    fn apply_setters(&self) -> (ServerConfig, MemberOptions) {
        let (mut config, mut member) = (ServerConfig::default(), MemberOptions::default());
        for row in table::rows().filter(|row| !row.name.ends_with('*')) {
            let Some(value) = self.optional(row.name).or_else(|| row.kind.parse(row.default))
            else {
                continue;
            };
            match row.status {
                Status::Supported(set) => set(&mut config, &value),
                Status::EnsembleOnly(set) => set(&mut member, &value),
                Status::KnownNotYet(_) | Status::Protective(_) | Status::Ignored(_) => {}
            }
        }
        (config, member)
    }

    /// Reads the value of each setting, or reports a problem.
    fn read_values(&mut self) {
        for (name, setting) in std::mem::take(&mut self.settings) {
            if let Some(value) = self.read_value(&name, &setting) {
                self.values.insert(name.clone(), value);
            }
            self.settings.insert(name, setting);
        }
    }

    fn read_value(&mut self, name: &str, setting: &Setting) -> Option<Value> {
        let Setting { row, text, origin, property } = setting;
        if text.is_empty() && (row.place != Place::File || row.kind == Kind::Host) {
            let read = row.kind.parse(text);
            return match row.kind {
                // As InetAddress.getByName.
                Kind::Host => {
                    self.warn(format!(
                        "{origin}: {name} is empty, which Java takes for 127.0.0.1: nobody else \
                         can connect"
                    ));
                    Some(Value::Text("127.0.0.1".to_owned()))
                }
                // As Boolean.getBoolean and Boolean.parseBoolean, where everything but "true" is
                // false.
                Kind::Bool => {
                    self.warn(format!("{origin}: {name} is empty, which Java takes for false"));
                    Some(Value::Bool(false))
                }
                _ if read.is_some() => read,
                _ => {
                    self.warn(format!("{origin}: {name} is empty; its default stands"));
                    None
                }
            };
        }
        let head = value::before_comment(text);
        let mut kept = text.as_str();
        if row.kind == Kind::Path {
            match head {
                Some(head)
                    if !head.is_empty()
                        && !Path::new(kept).exists()
                        && Path::new(head).exists() =>
                {
                    kept = head;
                }
                Some(_) if !Path::new(kept).exists() => self.warn(format!(
                    "{origin}: {name}={kept}: a comment cannot stand behind a value; this is a \
                     path with # in it"
                )),
                _ => {}
            }
        } else if let (Some(head), true) = (head, row.kind.tail_is_comment()) {
            kept = head;
        }
        if kept.len() < text.len() {
            self.warn(format!(
                "{origin}: {name}={}: a comment cannot stand behind a value; read as {}",
                shown(name, text),
                shown(name, kept)
            ));
            if let Some(property) = property {
                self.raw.insert(property.clone(), kept.to_owned());
            }
        }
        if row.kind == Kind::Path {
            self.judge_path(origin, name, kept);
        }
        let read = row.kind.parse(kept);
        if read.is_some() {
            return read;
        }
        let (written, allowed) = (shown(name, text), row.kind.allowed());
        // A server must not start without the protection that was asked for. A member with a
        // jute.maxbuffer that is too small cannot read what the others write.
        let is_strict = matches!(row.status, Status::Protective(_))
            || PROTECTING.contains(&name)
            || name == "jute.maxbuffer";
        if let Some(instead) = row.kind.instead(kept, row.default).filter(|_| !is_strict) {
            let counts = if instead.is_empty() { "the default" } else { instead };
            self.warn(format!(
                "{origin}: {name}={written} is wrong, and {counts} counts, as in Java; allowed: \
                 {allowed}"
            ));
            return row.kind.parse(instead);
        }
        let unit = if name == "autopurge.purgeInterval" { "" } else { unit_hint(row) };
        self.problems.push(format!(
            "{origin}: {name}={written} is wrong; allowed: {allowed}{unit}{}",
            likely_cause(text)
        ));
        None
    }

    /// Warns of a path that probably names another place than its author meant. Java accepts any
    /// text.
    fn judge_path(&mut self, origin: &Origin, name: &str, path: &str) {
        if path.starts_with(['"', '\'']) {
            self.warn(format!(
                "{origin}: {name}={path}: the quotes are a part of the path; leave them out"
            ));
        }
        if path.starts_with('~') || path.contains('$') {
            self.warn(format!(
                "{origin}: {name}={path}: no shell reads this value, so ~ and $ are a part of the \
                 path; write it out"
            ));
        }
        if let Some(meant) = properties::as_utf8(path) {
            self.warn(format!(
                "{origin}: {name}={path}: the file is read as ISO-8859-1, as in Java, and this is \
                 the path that counts; if {meant} is meant, write what is not ASCII as \\uXXXX"
            ));
        }
    }

    /// Reports a setting that zoo.cfg must contain.
    fn miss(&mut self, what: &str, remedy: &str) {
        self.problems.push(format!("{}: {what}: {remedy}", self.file.display()));
    }

    /// Reports options for protection that does not exist yet, and warns of other unsupported ones.
    fn judge_statuses(&mut self) {
        let no_admin = self.values.get("admin.enableServer") == Some(&Value::Bool(false));
        let no_tls_clients =
            !self.values.contains_key("secureClientPort") && !self.bool("client.portUnification");
        let mut notices = Vec::new();
        for (name, setting) in &self.settings {
            let Some(value) = self.values.get(name) else {
                continue;
            };
            let Setting { row, text, origin, .. } = setting;
            let text = shown(name, text);
            match row.status {
                // Scripts share options of TLS between clients and servers.
                Status::Protective(_)
                    if no_tls_clients
                        && name.starts_with("ssl.")
                        && !name.starts_with("ssl.quorum.") => {}
                // Without an AdminServer its protection does not matter.
                Status::Protective(why)
                    if asks_for_protection(name, value)
                        && !(no_admin && name.starts_with("admin.")) =>
                {
                    self.problems.push(format!(
                        "{origin}: {name}={text} asks for protection that this version cannot \
                         give: {why} The server does not start without it"
                    ));
                }
                Status::KnownNotYet(why)
                    if *value != Value::Bool(false)
                        && row.kind.parse(row.default).as_ref() != Some(value) =>
                {
                    notices.push(format!("{origin}: {name}={text} is not supported yet: {why}"));
                }
                Status::Ignored(why) => {
                    self.notices.push(Notice {
                        level: Level::Info,
                        message: format!("{origin}: {name}={text} has no effect: {why}"),
                    });
                }
                _ => {}
            }
        }
        notices.into_iter().for_each(|message| self.warn(message));
    }

    /// Reads members, groups and weights. Returns `None` after adding to `problems` if a line is
    /// wrong.
    fn read_members(&mut self) -> Option<Config> {
        let several = self.bool("multiAddress.enabled");
        let mut problems = Vec::new();
        for (key, (text, origin)) in &self.quorum_lines {
            let Some(number) = key.strip_prefix("server.") else {
                continue;
            };
            match number.parse().map(|sid| Member::parse(Sid(sid), text)) {
                Ok(Ok(member)) if several || member.addresses.len() == 1 => {}
                Ok(Ok(_)) => problems.push(format!(
                    "{origin}: {key}={text}: several addresses need multiAddress.enabled=true"
                )),
                Ok(Err(error)) => problems.push(format!("{origin}: {error}{}", likely_cause(text))),
                Err(_) => problems.push(format!(
                    "{origin}: {key}={text} is wrong; allowed: server.N, with a number"
                )),
            }
        }
        if problems.is_empty() {
            match Config::from_entries(
                self.quorum_lines.iter().map(|(key, (text, _))| (key.as_str(), text.as_str())),
            ) {
                Ok(config) => {
                    let version = self.dynamic_file.as_deref().map_or(0, ensemble::version_of);
                    return Some(Config { version, ..config });
                }
                // Groups and weights are checked together, so the last of their lines is named.
                Err(error) => {
                    let origin = self
                        .quorum_lines
                        .iter()
                        .rfind(|(key, _)| !key.starts_with("server."))
                        .map(|(_, (_, origin))| origin);
                    problems.push(
                        origin.map_or_else(
                            || error.to_string(),
                            |origin| format!("{origin}: {error}"),
                        ),
                    );
                }
            }
        }
        self.problems.append(&mut problems);
        None
    }

    /// Returns the members in the files beside zoo.cfg, or in the copy beside the history if that
    /// is later.
    fn later_members(
        &mut self,
        files: Config,
        me: Sid,
        config_file: &Path,
        data_dir: &Path,
    ) -> Config {
        let (version, files_directory) =
            (files.version, dynamic::directory_of(config_file).to_owned());
        let path = data_dir.join("version-2").join(ConfigCopy::NAME);
        let copy = dynamic::read_copy(&path).unwrap_or_else(|reason| {
            self.warn(format!(
                "{}: {reason}; the files beside {} count",
                path.display(),
                config_file.display()
            ));
            None
        });
        let known = ConfigCopy::begin(me, files, self.last_seen.take(), copy);
        if known.is_from_copy {
            self.warn(format!(
                "{} names the servers of version {version:x}, and a reconfiguration has made a \
                 later one: {} counts. To go back to {} all the same, stop all members and move \
                 that copy aside on each",
                config_file.display(),
                path.display(),
                config_file.display()
            ));
        }
        if !dynamic::is_writable(&files_directory) {
            self.warn(format!(
                "{} cannot be written to: a reconfiguration is kept in {} only, and a server of \
                 Apache ZooKeeper would begin with the old members. Let this user write there",
                files_directory.display(),
                path.display()
            ));
        }
        let in_force = known.in_force.clone();
        if known.is_from_copy && in_force.members.get(&me).is_some_and(|own| own.client.is_some()) {
            // A reconfiguration has moved them to the server's own line, as in a zoo.cfg that could
            // be written.
            for name in ["clientPort", "clientPortAddress"] {
                self.settings.remove(name);
                self.values.remove(name);
            }
        }
        self.known = Some(known);
        in_force
    }

    /// Returns whether the members form an ensemble, with Java's checks of their list.
    fn is_distributed(&mut self, members: &Config) -> bool {
        let (voters, observers) = (members.voters().count(), members.observers().count());
        let standalone_enabled = self.bool("standaloneEnabled");
        if voters == 0 && !standalone_enabled {
            self.problems
                .push("standaloneEnabled=false without any server.N that votes".to_owned());
        } else if voters <= 1 && standalone_enabled && observers > 0 {
            self.problems
                .push(format!("{observers} observers without an ensemble that they could observe"));
        } else if voters == 1 && standalone_enabled {
            self.warn("only one server.N: it runs standalone, and the line is ignored".to_owned());
        } else if voters == 1 || voters == 2 {
            self.warn(format!(
                "{voters} servers that vote: none of them may fail. At least 3 are needed"
            ));
        } else if voters > 0 && voters % 2 == 0 {
            self.warn(format!(
                "{voters} servers that vote tolerate no more failures than {}; an odd number is \
                 better",
                voters - 1
            ));
        }
        voters > 1 || (voters == 1 && !standalone_enabled)
    }

    /// Builds a member's configuration. Returns `None` after adding to `problems` if something is
    /// missing.
    fn ensemble(
        &mut self,
        config: Config,
        my_id: Option<i64>,
        options: MemberOptions,
    ) -> Option<EnsembleConfig> {
        let init_limit = self.limit("initLimit");
        let sync_limit = self.limit("syncLimit");
        let Some(my_id) = my_id else {
            // A wrong file has been reported already.
            if !self.problems.iter().any(|problem| problem.contains("myid")) {
                let path = self.path("dataDir").unwrap_or_default().join("myid");
                let numbers: Vec<String> = config.members.keys().map(Sid::to_string).collect();
                self.problems.push(format!(
                    "myid file is missing: write this server's number, that of its server.N line \
                     ({}), into {}",
                    numbers.join(", "),
                    path.display()
                ));
            }
            return None;
        };
        let my_id = Sid(my_id);
        if !config.members.contains_key(&my_id) {
            self.unexpected = Some(format!(
                "My id {my_id} not in the peer list: {}",
                config.to_text().replace('\n', ", ")
            ));
        }
        if my_id.0 > LARGEST_EXTENDED_ID && self.bool("extendedTypesEnabled") {
            self.problems.push(format!(
                "extendedTypesEnabled is true but Server ID is too large: myid is {my_id}. Cannot \
                 be larger than {LARGEST_EXTENDED_ID}: ephemeral nodes of its sessions would read \
                 as TTL nodes. Give this server another number, in myid and in server.N"
            ));
        } else if !(0..=255).contains(&my_id.0) {
            self.warn(format!(
                "myid {my_id} is not from 0 to 255: sessions of several servers may get the same \
                 number"
            ));
        }
        let wildcard = config
            .members
            .get(&my_id)
            .and_then(|own| own.addresses.iter().find(|address| address.is_wildcard()));
        if let Some(wildcard) = wildcard.filter(|_| self.bool("reconfigEnabled")) {
            self.warn(format!(
                "server.{my_id} has the wildcard {}: with reconfigEnabled this line can become \
                 everybody's, and then neither servers of ZooKeeper nor members that never knew \
                 its real address can follow this one. Write the real address, and set \
                 quorumListenOnAllIPs=true if it cannot be bound",
                wildcard.host
            ));
        }
        let is_observer = config.observers().any(|sid| sid == my_id);
        let named = self.text("peerType");
        if (named == "observer") != is_observer {
            let role = if is_observer { "observer" } else { "participant" };
            self.warn(format!(
                "peerType={named} does not fit the list of servers, by which this is a {role}; \
                 the list counts"
            ));
        }
        let tick_time_ms = self.value("tickTime").u32();
        let election_port_bind_retry = u32::try_from(self.int("electionPortBindRetry"))
            .unwrap_or_else(|_| {
                let origin = self.origin("electionPortBindRetry");
                self.warn(format!("{origin}: electionPortBindRetry is negative; taken as 3"));
                3
            });
        if options.oracle_path.is_some() && config.is_hierarchical() {
            let origin = self.origin("oraclePath");
            self.warn(format!(
                "{origin}: oraclePath is for two servers that vote; with groups it has no effect"
            ));
        }
        let known = self.known.take().unwrap_or_else(|| {
            ConfigCopy::begin(my_id, config.clone(), self.last_seen.take(), None)
        });
        Some(EnsembleConfig {
            my_id,
            config,
            last_seen: known.last_seen,
            copy: known.copy,
            is_from_copy: known.is_from_copy,
            dynamic_config_file: self.dynamic_file.clone(),
            is_observer,
            takes_clients: true,
            options: MemberOptions {
                init_limit,
                sync_limit,
                standalone_enabled: self.bool("standaloneEnabled"),
                election_port_bind_retry,
                quorum_cnxn_timeout_ms: self
                    .positive("quorumCnxnTimeoutMs")
                    .unwrap_or_else(|| tick_time_ms.saturating_mul(sync_limit)),
                commit_log_count: self.at_least("commitLogCount", 500),
                tracked_packets: if self.bool("messageTracker.Enabled") {
                    self.positive("messageTracker.BufferSize")
                } else {
                    None
                },
                ..options
            },
        })
    }

    /// Returns initLimit or syncLimit, which a member must set.
    fn limit(&mut self, name: &'static str) -> u32 {
        let ticks = self.positive(name);
        // A wrong value has been reported already.
        if ticks.is_none() && self.values.contains_key(name) == self.settings.contains_key(name) {
            self.miss(&format!("{name} is not set"), &format!("add a line such as {name}=10"));
        }
        ticks.unwrap_or(1)
    }

    fn read_my_id(&mut self, data_dir: &Path) -> Option<i64> {
        let path = data_dir.join("myid");
        if !path.is_file() {
            return None;
        }
        let bytes = match std::fs::read(&path) {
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
            let saved = match () {
                () if properties::is_utf16(&bytes) => {
                    "; the file is saved as UTF-16: save it as ASCII"
                }
                () if text.starts_with('\u{feff}') => {
                    "; the file begins with a byte order mark: save it without one"
                }
                () => "",
            };
            self.problems.push(format!(
                "{}:1: {first_line:?} is wrong; allowed: a number, and nothing else on the \
                 line{saved}",
                path.display()
            ));
        }
        my_id
    }

    /// Returns the port and address for clients, from zoo.cfg or from this server's own line.
    /// Without a port there are no clients.
    fn client_address(
        &mut self,
        own: Option<&Member>,
        my_id: Option<i64>,
    ) -> (Option<u16>, Option<SocketAddr>) {
        let port = self.optional_int("clientPort").and_then(|port| u16::try_from(port).ok());
        let set = self.settings.contains_key("clientPort");
        let host = self.optional("clientPortAddress").map(|_| self.text("clientPortAddress"));
        let address = host.and_then(|host| {
            let origin = self.origin("clientPortAddress");
            if !set {
                self.problems
                    .push(format!("{origin}: clientPortAddress is set but clientPort is not"));
                return None;
            }
            self.resolve(&origin, "clientPortAddress", &host)
        });
        let Some(HostPort { host: own_host, port: own_port }) =
            own.and_then(|own| own.client.as_ref())
        else {
            return (port, address);
        };
        let key = format!("server.{}", my_id.unwrap_or_default());
        let line = self.quorum_lines.iter().find(|(line, _)| **line == key);
        let origin = line.map_or(Origin::Default, |(_, (_, origin))| origin.clone());
        let own_address = self.resolve(&origin, &key, own_host);
        // The remaining part of Java's check: an address in the file must be that of the line.
        if port.is_some_and(|port| port != *own_port)
            || (address.is_some() && address != own_address)
        {
            let origin = self.origin("clientPort");
            self.problems.push(format!(
                "{origin}: clientPort and clientPortAddress differ from those of this server's \
                 server.N line"
            ));
        }
        (Some(*own_port), own_address)
    }

    /// Resolves a host name to its first IPv4 address, as Java does, or else to its first address.
    /// A wildcard becomes `None`.
    fn resolve(&mut self, origin: &Origin, name: &str, host: &str) -> Option<SocketAddr> {
        let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        let found: Vec<SocketAddr> = match (bare, 0).to_socket_addrs() {
            Ok(addresses) => addresses.collect(),
            Err(_) => zoned(bare).into_iter().collect(),
        };
        let chosen = found.iter().find(|address| address.is_ipv4()).or(found.first()).copied();
        if chosen.is_none() {
            self.problems.push(format!("{origin}: {name}: the host {host} has no address"));
        }
        chosen.filter(|address| !address.ip().is_unspecified())
    }

    /// Returns both limits; the defaults are 2 and 20 ticks.
    fn session_timeouts(&mut self) -> (u32, u32) {
        let tick = self.int("tickTime");
        let min = Some(self.int("minSessionTimeout")).filter(|&ms| ms != -1).unwrap_or(tick * 2);
        let max = Some(self.int("maxSessionTimeout")).filter(|&ms| ms != -1).unwrap_or(tick * 20);
        if min > max {
            self.problems.push(format!(
                "minSessionTimeout ({min} ms) must not be larger than maxSessionTimeout ({max} ms)"
            ));
        }
        (clamp(min), clamp(max))
    }

    fn four_letter_whitelist(&mut self) -> Whitelist {
        const NAME: &str = "4lw.commands.whitelist";
        let listed = match self.optional(NAME) {
            Some(Value::List(words)) => words,
            _ => Vec::new(),
        };
        let unknown: BTreeSet<&String> =
            listed.iter().filter(|word| *word != "*" && Command::find(word).is_none()).collect();
        for word in unknown {
            let origin = self.origin(NAME);
            self.warn(format!("{origin}: {NAME}: there is no four-letter word {word}"));
        }
        Whitelist::new(Some(&listed.join(",")), self.bool("readonlymode.enabled"))
    }

    fn super_digest(&mut self) -> Option<Secret> {
        const NAME: &str = "DigestAuthenticationProvider.superDigest";
        self.optional(NAME)?;
        let digest = self.text(NAME);
        if !digest.contains(':') {
            let origin = self.origin(NAME);
            self.warn(format!("{origin}: {NAME} is not user:hash, so nobody can be super"));
        }
        Some(Secret(digest)).filter(|digest| !digest.0.is_empty())
    }

    /// Returns the address of the port for clients that takes TLS alone.
    fn secure_client_address(&mut self) -> Option<SocketAddr> {
        let port = self.optional_int("secureClientPort").and_then(|port| u16::try_from(port).ok());
        let origin = self.origin("secureClientPortAddress");
        let address = match self.optional("secureClientPortAddress") {
            Some(_) if !self.settings.contains_key("secureClientPort") => {
                self.problems.push(format!(
                    "{origin}: secureClientPortAddress is set but secureClientPort is not set"
                ));
                None
            }
            Some(host) => self.resolve(&origin, "secureClientPortAddress", host.text()),
            None => None,
        };
        let mut address =
            address.unwrap_or_else(|| SocketAddr::new(IpAddr::V6(Ipv6Addr::UNSPECIFIED), 0));
        address.set_port(port?);
        Some(address)
    }

    /// Refuses a port for clients that is to be plain and secured. In Java the second one cannot be
    /// bound.
    fn compare_ports(
        &mut self,
        port: Option<u16>,
        address: Option<SocketAddr>,
        secured: Option<SocketAddr>,
    ) {
        let Some(secured) =
            secured.filter(|secured| port == Some(secured.port()) && secured.port() > 0)
        else {
            return;
        };
        if address
            .is_none_or(|address| secured.ip().is_unspecified() || address.ip() == secured.ip())
        {
            let (origin, port) = (self.origin("secureClientPort"), secured.port());
            self.unexpected = Some(format!(
                "{origin}: secureClientPort={port} is the port of clientPort, too: change one of \
                 them, or let clientPort take both with client.portUnification=true and without \
                 secureClientPort"
            ));
        }
    }

    /// Sets the options of TLS and SASL that depend on each other.
    fn security(&mut self, config: &mut SecurityOptions) {
        config.tls = self.tls_texts();
        config.sasl.super_users = self
            .values
            .iter()
            .filter(|(name, _)| *name == "superUser" || name.starts_with("superUser."))
            .filter_map(|(_, value)| value.some_text())
            .collect();
        config.ensemble_names = self.optional("ensembleAuthName").map(|names| names.written());
        config.providers = self.auth_providers();
        if config.takes_tls_clients() {
            let name = self.text("ssl.authProvider");
            let is_known =
                name == "x509" || self.values.contains_key(&format!("authProvider.{name}"));
            if !is_known {
                let origin = self.origin("ssl.authProvider");
                self.problems.push(format!(
                    "{origin}: ssl.authProvider={name}: No auth provider configured for the SSL \
                     authentication scheme '{name}'."
                ));
            }
            config.providers.x509 = true;
        } else if self.values.contains_key("ssl.keyStore.location")
            && !self.settings.contains_key("secureClientPort")
        {
            let origin = self.origin("ssl.keyStore.location");
            self.warn(format!(
                "{origin}: ssl.keyStore.location has no effect without secureClientPort or \
                 client.portUnification=true"
            ));
        }
        if config.ensemble_names.is_some() && !config.providers.ensemble {
            let origin = self.origin("ensembleAuthName");
            self.warn(format!(
                "{origin}: ensembleAuthName has no effect without \
                 authProvider.ensemble=org.apache.zookeeper.server.auth.\
                 EnsembleAuthenticationProvider"
            ));
        }
        config.enforced_schemes = self.enforced_schemes(config.providers);
    }

    /// Returns which authentication providers are configured, and reports those that do not exist
    /// here.
    fn auth_providers(&mut self) -> AuthProviders {
        let mut providers = AuthProviders::default();
        let mut problems = Vec::new();
        for (name, value) in
            self.values.iter().filter(|(name, _)| name.starts_with("authProvider."))
        {
            let class = value.text();
            match class.strip_prefix("org.apache.zookeeper.server.auth.") {
                Some("DigestAuthenticationProvider" | "IPAuthenticationProvider") => {}
                Some("SASLAuthenticationProvider") => providers.sasl = true,
                Some("X509AuthenticationProvider") => providers.x509 = true,
                Some("EnsembleAuthenticationProvider") => providers.ensemble = true,
                _ => problems.push(format!(
                    "{}: {name}={class} asks for protection that this version cannot give: Java \
                     classes cannot be loaded. Use SASLAuthenticationProvider, \
                     X509AuthenticationProvider or EnsembleAuthenticationProvider of \
                     org.apache.zookeeper.server.auth",
                    self.origin(name)
                )),
            }
        }
        self.problems.append(&mut problems);
        providers
    }

    /// Returns the schemes of which a client must have an identity, after Java's checks.
    fn enforced_schemes(&mut self, providers: AuthProviders) -> Option<Vec<String>> {
        let (schemes, option) = if self.bool("sessionRequireClientSASLAuth") {
            (vec!["sasl".to_owned()], "sessionRequireClientSASLAuth")
        } else if self.bool("enforce.auth.enabled") {
            match self.optional("enforce.auth.schemes") {
                Some(Value::List(schemes)) if !schemes.is_empty() => {
                    (schemes, "enforce.auth.schemes")
                }
                _ => {
                    let origin = self.origin("enforce.auth.enabled");
                    self.problems.push(format!(
                        "{origin}: zookeeper.enforce.auth.enabled is true \
                         zookeeper.enforce.auth.schemes must be  configured."
                    ));
                    return None;
                }
            }
        } else {
            if self.values.contains_key("enforce.auth.schemes") {
                let origin = self.origin("enforce.auth.schemes");
                self.warn(format!(
                    "{origin}: enforce.auth.schemes has no effect without \
                     enforce.auth.enabled=true"
                ));
            }
            return None;
        };
        for scheme in &schemes {
            let (is_known, class) = match scheme.as_str() {
                "ip" => (true, "IP"),
                "digest" => (self.bool("DigestAuthenticationProvider.enabled"), "Digest"),
                "sasl" => (providers.sasl, "SASL"),
                "x509" => (providers.x509, "X509"),
                _ => (false, ""),
            };
            if !is_known {
                let origin = self.origin(option);
                let remedy = match class {
                    "" => String::new(),
                    _ => format!(
                        " Add authProvider.{scheme}=org.apache.zookeeper.server.auth.\
                         {class}AuthenticationProvider"
                    ),
                };
                self.problems.push(format!(
                    "{origin}: {option}: Authentication scheme {scheme} is not available.{remedy}"
                ));
            }
        }
        Some(schemes)
    }

    /// Returns the options of TLS for all ports as texts, which the crate for TLS reads.
    fn tls_texts(&self) -> EffectiveProperties {
        let is_of_tls =
            |name: &str| name.starts_with("ssl.") || name.starts_with("metricsProvider.ssl.");
        let texts = self
            .values
            .iter()
            .filter(|(name, _)| is_of_tls(name))
            .map(|(name, value)| (name.clone(), value.written()));
        EffectiveProperties(texts.collect())
    }

    /// Sets the options for operators that have no setter in their row.
    fn operator(&mut self, config: &mut OperatorConfig) {
        match &mut config.admin {
            Some(admin) if self.bool("admin.enableServer") => self.admin(admin),
            _ => config.admin = None,
        }
        let log_dir = PathBuf::from(self.text("log.dir"));
        config.audit_file = self.path("auditlog.file").map(|file| log_dir.join(file));
        config.metrics = self.metrics_provider();
        config.metrics_tls = self.metrics_tls();
        config.log_file = log_dir.join(self.text("log.file"));
        config.log_file_bytes = self.file_size("log.maxfilesize");
    }

    fn admin(&mut self, config: &mut AdminConfig) {
        let written = self.text("admin.commandURL");
        config.command_url = written.trim_end_matches('/').to_owned();
        if !config.command_url.starts_with('/') || config.command_url.contains(['?', '#', '%', '*'])
        {
            let origin = self.origin("admin.commandURL");
            self.problems.push(format!(
                "{origin}: admin.commandURL={written} is wrong; allowed: a path such as /commands"
            ));
        }
        config.address = self.host("admin.serverAddress");
        if let Some(Value::List(names)) = self.optional("oxkeeper.admin.hostNames") {
            config.host_names = names;
        }
    }

    /// Warns if `snapshot` and `restore`, which keep ZooKeeper's guard, ask for less than the port
    /// for clients does.
    fn compare_guards(&mut self, config: &ServerConfig) {
        let Some(admin) = &config.operator.admin else { return };
        let needs_login = config.security.enforced_schemes.is_some();
        let needs_certificate = config.security.is_secure_only
            && self.text("ssl.clientAuth").eq_ignore_ascii_case("need");
        let is_open =
            needs_login || needs_certificate && !(admin.force_https && admin.need_client_auth);
        for (name, is_enabled) in
            [("snapshot", admin.snapshot_enabled), ("restore", admin.restore_enabled)]
        {
            if is_open && is_enabled {
                self.warn(format!(
                    "the AdminServer's command {name} goes around the login or certificate that \
                     clients need: it takes any name and password unless / has an ACL. Set one, \
                     or admin.{name}.enabled=false"
                ));
            }
        }
    }

    fn metrics_provider(&mut self) -> MetricsProvider {
        let class = self.text("metricsProvider.className");
        match class.as_str() {
            "org.apache.zookeeper.metrics.impl.DefaultMetricsProvider" => MetricsProvider::Default,
            "org.apache.zookeeper.metrics.impl.NullMetricsProvider" => MetricsProvider::Null,
            "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider" => {
                MetricsProvider::Prometheus {
                    address: self.host("metricsProvider.httpHost"),
                    port: self.value("metricsProvider.httpPort").port(),
                    process_info: self.bool("metricsProvider.exportJvmInfo"),
                }
            }
            _ => {
                let origin = self.origin("metricsProvider.className");
                self.problems.push(format!(
                    "{origin}: there is no metricsProvider.className={class}; allowed: \
                     DefaultMetricsProvider and NullMetricsProvider of \
                     org.apache.zookeeper.metrics.impl, \
                     org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
                ));
                MetricsProvider::Default
            }
        }
    }

    fn metrics_tls(&self) -> Option<MetricsTls> {
        let port = self.optional("metricsProvider.httpsPort")?.port();
        let client_auth = match (
            self.bool("metricsProvider.ssl.need.client.auth"),
            self.bool("metricsProvider.ssl.want.client.auth"),
        ) {
            (true, _) => ClientAuth::Need,
            (false, true) => ClientAuth::Want,
            (false, false) => ClientAuth::None,
        };
        Some(MetricsTls {
            port,
            is_only_port: self.optional("metricsProvider.httpPort").is_none(),
            client_auth,
        })
    }

    fn host(&mut self, name: &'static str) -> Option<IpAddr> {
        let (origin, host) = (self.origin(name), self.text(name));
        self.resolve(&origin, name, &host).map(|address| address.ip())
    }

    /// Returns a size in bytes, which may be given with KB, MB or GB, as in logback.
    fn file_size(&mut self, name: &'static str) -> u64 {
        let text = self.text(name);
        let upper = text.to_ascii_uppercase();
        let (digits, factor) = [("KB", 1u64 << 10), ("MB", 1 << 20), ("GB", 1 << 30)]
            .into_iter()
            .find_map(|(unit, factor)| Some((upper.strip_suffix(unit)?.trim_end(), factor)))
            .unwrap_or((&upper, 1));
        let bytes = digits
            .parse::<u64>()
            .ok()
            .and_then(|count| count.checked_mul(factor))
            .filter(|bytes| *bytes > 0);
        bytes.unwrap_or_else(|| {
            let origin = self.origin(name);
            self.problems.push(format!(
                "{origin}: {name}={text} is wrong; allowed: a number of bytes, or with KB, MB or \
                 GB"
            ));
            1
        })
    }

    /// Returns a value, raised to the least allowed one with a warning, as Java does.
    fn at_least(&mut self, name: &'static str, smallest: u32) -> u32 {
        let value = self.int(name);
        if value < i64::from(smallest) {
            let origin = self.origin(name);
            self.warn(format!("{origin}: {name}={value} is too small; raised to {smallest}"));
        }
        clamp(value).max(smallest)
    }

    fn origin(&self, name: &str) -> Origin {
        self.settings.get(name).map_or(Origin::Default, |setting| setting.origin.clone())
    }

    /// Returns a value if it was set.
    fn optional(&self, name: &'static str) -> Option<Value> {
        self.values.get(name).cloned()
    }

    fn optional_int(&self, name: &'static str) -> Option<i64> {
        match self.optional(name) {
            Some(Value::Int(value)) => Some(value),
            _ => None,
        }
    }

    /// Returns a value or its default.
    fn value(&self, name: &'static str) -> Value {
        self.optional(name).unwrap_or_else(|| {
            let row = table::find(name).expect("an option of the table");
            row.kind.parse(row.default).expect("a default that its own row allows")
        })
    }

    fn int(&self, name: &'static str) -> i64 {
        self.value(name).int()
    }

    fn positive(&self, name: &'static str) -> Option<u32> {
        self.value(name).positive()
    }

    fn bool(&self, name: &'static str) -> bool {
        self.value(name).bool()
    }

    fn text(&self, name: &'static str) -> String {
        self.value(name).text().to_owned()
    }

    fn path(&self, name: &'static str) -> Option<PathBuf> {
        self.optional(name).map(|_| PathBuf::from(self.text(name)))
    }
}

/// Reads an IPv6 address with the name of a zone, such as `::1%lo`. Java accepts zones behind any
/// address, the system only behind link-local ones; so the number of the zone is read from such an
/// address.
fn zoned(host: &str) -> Option<SocketAddr> {
    let (address, zone) = host.split_once('%')?;
    let address: Ipv6Addr = address.parse().ok()?;
    match (format!("fe80::1%{zone}"), 0).to_socket_addrs().ok()?.next()? {
        SocketAddr::V6(there) => Some(SocketAddrV6::new(address, 0, 0, there.scope_id()).into()),
        SocketAddr::V4(_) => None,
    }
}

/// Whether a key belongs to the list of members.
fn is_quorum_key(key: &str) -> bool {
    ["server.", "group", "weight"].iter().any(|beginning| key.starts_with(beginning))
}

/// Returns the bytes and the entries of a file.
fn read_properties(path: &Path) -> Result<(Vec<u8>, Vec<properties::Entry>), ConfigError> {
    let refuse = |message: String| ConfigError { exit_code: EXIT_INVALID_INVOCATION, message };
    let bytes = std::fs::read(path)
        .map_err(|error| refuse(format!("{} cannot be read: {error}", path.display())))?;
    if properties::is_utf16(&bytes) {
        return Err(refuse(format!(
            "{} is saved as UTF-16 and cannot be read: save it as UTF-8 without a byte order mark",
            path.display()
        )));
    }
    let entries = properties::parse(&bytes)
        .map_err(|error| refuse(format!("{}:{}: {error}", path.display(), error.line)))?;
    Ok((bytes, entries))
}

/// Whether an option for protection has a value that asks for it.
fn asks_for_protection(name: &str, value: &Value) -> bool {
    match value {
        Value::Bool(asked) => *asked,
        Value::List(words) => !words.is_empty(),
        Value::Text(text) => !text.is_empty() && text != "none",
        // A timeout or a size gives no protection, and a port for TLS does.
        Value::Int(port) => name == "metricsProvider.httpsPort" && *port > 0,
        Value::Real(_) | Value::DurationMs(_) => false,
    }
}

/// Returns the probable cause of a wrong value that looks right.
fn likely_cause(text: &str) -> &'static str {
    match () {
        () if text.starts_with(['"', '\'']) => {
            "; leave the quotes out, they are a part of the value"
        }
        () if value::before_comment(text).is_some() => "; a comment cannot stand behind a value",
        () if !text.is_ascii() => {
            "; there is a character that is not ASCII, perhaps a blank of another kind"
        }
        () => "",
    }
}

fn unit_hint(row: &OptionRow) -> &'static str {
    match row.unit {
        "ms" => " (milliseconds)",
        "bytes" => " (bytes)",
        "KB" => " (kilobytes)",
        "ticks" => " (ticks)",
        _ => "",
    }
}
