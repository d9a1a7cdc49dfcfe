//! Collects raw settings from `-D` flags, zoo.cfg, the dynamic configuration files and positional
//! arguments, with ZooKeeper's precedence. Warns about unknown and misplaced keys.

use crate::ServerConfig;
use oxkeeper_kernel::files::with_suffix;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use oxkeeper_java_text::bounded;
use oxkeeper_java_text::properties::{self, trim};
use oxkeeper_zab::{Config, DynamicConfigFiles};

use super::{Loader, Origin, Setting};
use crate::args::{self, Request};
use crate::table::{self, OptionRow, Scope};
use crate::{Failure, mask_key, rows, secrets};

impl Loader {
    /// Sets up the standalone server that runs when there is no configuration at all.
    pub(super) fn add_defaults(&mut self) {
        self.info(
            "no configuration given: standalone on port 2181, data in ./data, tickTime 2000"
                .to_owned(),
        );
        self.set(rows::DATA_DIR.name, "./data", Origin::Default);
        self.set(rows::CLIENT_PORT.name, "2181", Origin::Default);
        self.set(rows::TICK_TIME.name, "2000", Origin::Default);
    }

    /// Keeps other machines from reaching a server that has no configuration. A property can still
    /// choose the address of the AdminServer.
    pub(super) fn restrict_to_loopback(&mut self, config: &mut ServerConfig) {
        config.clients.client_port_address = Some(Ipv4Addr::LOCALHOST.into());
        config.clients.adds_ipv6_loopback = true;
        if let Some(admin) = &mut config.operator.admin
            && !self.is_set_explicitly(rows::ADMIN_ADDRESS)
        {
            admin.address = Some(Ipv4Addr::LOCALHOST.into());
            admin.adds_ipv6_loopback = true;
        }

        self.info(
            "Listening on loopback only. To serve other machines, run `oxkeeper 2181 ./data` or \
             pass a zoo.cfg"
                .to_owned(),
        );
    }

    /// Sets an option that does not come from a file or a property.
    fn set(&mut self, name: &'static str, text: &str, origin: Origin) {
        let row = table::find(name).expect("the name of a key");
        self.settings.insert(
            name.to_owned(),
            Setting { row, text: text.to_owned(), origin, property: None },
        );
    }

    /// Adds `-D` flags. The last value of a key wins, and `zookeeper.x` overrides `x`.
    pub(super) fn add_definitions(&mut self, request: &Request) {
        let mut last_by_key: BTreeMap<&str, (&str, &'static str)> = BTreeMap::new();
        for definition in &request.definitions {
            self.properties.insert(definition.key.clone(), trim(&definition.value).to_owned());
            // A flag that is meant for another program is kept as a property above, but sets no
            // option.
            if !definition.is_foreign() {
                last_by_key.insert(&definition.key, (&definition.value, definition.origin));
            }
        }

        for (&key, &(text, origin)) in &last_by_key {
            let is_overridden = last_by_key.contains_key(format!("zookeeper.{key}").as_str());
            self.add_definition(key, trim(text), Origin::Definition(origin), is_overridden);
        }
    }

    /// Adds one `-D` flag. `is_overridden` says that `zookeeper.<key>` is defined too.
    fn add_definition(&mut self, key: &str, text: &str, location: Origin, is_overridden: bool) {
        // An unknown key without `zookeeper.` may belong to the JVM or another program, so it is
        // not treated as a misspelled option.
        let may_be_misspelled = key.starts_with("zookeeper.");
        self.record_security_setting(key, text, &location, may_be_misspelled);

        let (name, prefixed) = match key.strip_prefix("zookeeper.") {
            Some(name) => (name, true),
            None => (key, false),
        };

        match table::find(name) {
            Some(row) if prefixed => match row.scope {
                Scope::FileOrProperty | Scope::FileOrEitherProperty => {
                    self.insert_property(name, row, text, location, key);
                }
                Scope::File => {
                    self.warn_no_effect(
                        Some(name),
                        text,
                        format!(
                            "{location}: {key} has no effect: {name} is read from zoo.cfg only"
                        ),
                    );
                }
                Scope::BareProperty => {
                    self.warn(format!("{location}: {key} has no effect: use -D{name}"))
                }
            },
            None if prefixed => self.warn_unknown(&location, key, name, text),
            Some(row) if row.scope == Scope::BareProperty => {
                self.insert_property(name, row, text, location, key);
            }
            Some(row) if row.scope == Scope::FileOrEitherProperty => {
                if !is_overridden {
                    self.insert_property(name, row, text, location, key);
                }
            }
            // The next two arms warn about an option that lacks its `zookeeper.` prefix. Patterns
            // such as `server.*` are left out, and are treated as properties of other programs.
            Some(row) if row.scope == Scope::FileOrProperty && !row.name.ends_with('*') => {
                self.warn_no_effect(
                    Some(name),
                    text,
                    format!("{location}: {key} has no effect: use -Dzookeeper.{name}"),
                );
            }
            Some(row) if row.scope == Scope::File && !row.name.ends_with('*') => {
                self.warn_no_effect(
                    Some(name),
                    text,
                    format!("{location}: {key} has no effect: it is read from zoo.cfg only"),
                );
            }
            // Properties of the JVM or of other programs.
            Some(_) | None => {}
        }
    }

    /// Stores a setting that is also the Java system property `property`.
    fn insert_property(
        &mut self,
        name: &str,
        row: &'static OptionRow,
        text: &str,
        origin: Origin,
        property: &str,
    ) {
        self.settings.insert(
            name.to_owned(),
            Setting { row, text: text.to_owned(), origin, property: Some(property.to_owned()) },
        );
    }

    /// Warns about an unknown key, and suggests the closest option. `name` is the key without the
    /// `zookeeper.` of a `-D` flag.
    fn warn_unknown(&mut self, location: &Origin, key: &str, name: &str, text: &str) {
        // If `=` is missing, the key may contain a password. Only its safe part is logged.
        let readable = mask_key(key, text);
        if readable != key {
            let option = table::find(readable.strip_prefix("zookeeper.").unwrap_or(readable));
            let remedy = option.map_or_else(String::new, |option| {
                format!("; is = missing after {}?", option.name)
            });
            self.warn(format!("{location}: unknown option {readable}...{remedy}"));
            return;
        }

        let nearest = table::closest_option(name);
        let suggestion =
            nearest.map_or_else(String::new, |nearest| format!("; did you mean {nearest}?"));
        self.warn_no_effect(nearest, text, format!("{location}: unknown option {key}{suggestion}"));
    }

    /// Adds the settings of a zoo.cfg and of its dynamic configuration files. zoo.cfg is read from
    /// `path` unless `content` is given. Returns the text of zoo.cfg with masked secrets.
    pub(super) fn add_file(
        &mut self,
        path: &Path,
        content: Option<&[u8]>,
    ) -> Result<String, Failure> {
        if path.is_relative() && !path.starts_with(".") {
            self.info(format!(
                "{} is a relative path; prefix it with ./ if that is intended",
                path.display()
            ));
        }

        let (bytes, entries) = read_properties(path, content)?;
        self.warn_of_bom(path, &entries);
        let mut last_by_key: BTreeMap<&str, (&str, usize)> = BTreeMap::new();
        for entry in &entries {
            let key = trim(&entry.key);
            let text = trim(&entry.value);
            if let Some((earlier, line)) = last_by_key.insert(key, (text, entry.line))
                && earlier != text
            {
                let key = mask_key(key, text);
                self.warn(format!(
                    "{}:{}: {key} is already set on line {line}; the last one wins",
                    path.display(),
                    entry.line
                ));
            }
        }

        let dynamic =
            last_by_key.get(rows::DYNAMIC_CONFIG_FILE.name).map(|&(text, _)| PathBuf::from(text));
        for (&key, &(text, line)) in &last_by_key {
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
        Ok(secrets::mask_config(&String::from_utf8_lossy(&bytes)))
    }

    /// Warns of a byte order mark. As in Java, it counts as a part of the first key, whose line
    /// then has no effect.
    fn warn_of_bom(&mut self, path: &Path, entries: &[properties::Entry]) {
        let Some(first) = entries.first() else { return };
        let Some(key) = first.key.strip_prefix(properties::BYTE_ORDER_MARK).map(trim) else {
            return;
        };
        // A byte order mark before a comment or an empty line hides no option, and is harmless.
        if table::find(key).is_some() || is_quorum_key(key) {
            self.warn(format!(
                "{}:{}: this line does not set {key}: the file begins with a byte order mark, \
                 which is read as part of the first key; save the file as UTF-8 without one",
                path.display(),
                first.line
            ));
        }
    }

    /// Adds one entry of zoo.cfg. `has_dynamic_file` says that zoo.cfg sets `dynamicConfigFile`, in
    /// which case it must not list members itself.
    fn add_file_entry(&mut self, key: &str, text: &str, origin: Origin, has_dynamic_file: bool) {
        let may_be_misspelled = true;
        self.record_security_setting(key, text, &origin, may_be_misspelled);

        if is_quorum_key(key) {
            if has_dynamic_file {
                self.problems.push(format!("{origin}: {key} must be in the dynamicConfigFile"));
            } else {
                self.quorum_lines.insert(key.to_owned(), (text.to_owned(), origin));
            }
            return;
        }

        match table::find(key) {
            Some(row) if row.scope == Scope::File => {
                self.settings.insert(
                    key.to_owned(),
                    Setting { row, text: text.to_owned(), origin, property: None },
                );
            }
            Some(row) if row.scope != Scope::BareProperty => {
                let property = format!("zookeeper.{key}");
                if let Some(earlier) = self.settings.get(key).filter(|earlier| earlier.text != text)
                {
                    let message =
                        format!("{origin}: {key} overrides the value from {}", earlier.origin);
                    self.info(message);
                }
                self.properties.insert(property.clone(), text.to_owned());
                self.insert_property(key, row, text, origin, &property);
            }
            // The key is unknown, or is an option that works only as `-D<name>`. It sets no option.
            bare_or_unknown => {
                // As in Java, `metricsProvider.*` keys do not become system properties.
                if !key.starts_with("metricsProvider.") {
                    self.properties.insert(format!("zookeeper.{key}"), text.to_owned());
                }
                let unprefixed_option =
                    key.strip_prefix("zookeeper.").filter(|name| table::find(name).is_some());
                if bare_or_unknown.is_some() {
                    self.warn(format!(
                        "{origin}: {key} has no effect in zoo.cfg; pass it as -D{key}=..."
                    ));
                } else if let Some(name) = unprefixed_option {
                    self.warn_no_effect(
                        Some(name),
                        text,
                        format!("{origin}: {key} has no effect in zoo.cfg; use {name}"),
                    );
                } else if !key.starts_with(properties::BYTE_ORDER_MARK) {
                    self.warn_unknown(&origin, key, key, text);
                }
            }
        }
    }

    /// Reads the dynamic configuration, which may contain `server.N`, `group.N` and `weight.N`
    /// only.
    fn add_dynamic_file(&mut self, path: &Path) -> Result<(), Failure> {
        let (_, entries) = read_properties(path, None)?;
        self.warn_of_bom(path, &entries);
        if entries.is_empty() {
            self.warn(format!("{} is empty: no ensemble members are configured", path.display()));
        }

        for entry in entries {
            let key = trim(&entry.key);
            let text = trim(&entry.value);
            let origin = Origin::File { path: path.to_owned(), line: entry.line };
            if is_quorum_key(key) {
                self.quorum_lines.insert(key.to_owned(), (text.to_owned(), origin));
            } else {
                let key = mask_key(key, text);
                self.problems.push(format!(
                    "{origin}: {key} is not allowed in a dynamic configuration: only server.N, \
                     group.N, weight.N"
                ));
            }
        }
        Ok(())
    }

    /// Reads `<zoo.cfg>.dynamic.next`, the configuration that was proposed before the last
    /// shutdown. As in ZooKeeper, an unreadable file is ignored, but an invalid configuration in it
    /// is an error.
    fn read_last_seen(&mut self, config_file: &Path) {
        let path = with_suffix(config_file, DynamicConfigFiles::NEXT);
        if !path.exists() {
            return;
        }
        match read_properties(&path, None) {
            Ok((_, entries)) => {
                let pairs = entries.iter().map(|entry| (trim(&entry.key), trim(&entry.value)));
                match Config::from_entries(pairs) {
                    Ok(config) => self.last_seen = Some(config),
                    Err(error) => self.problems.push(format!("{}: {error}", path.display())),
                }
            }
            Err(error) => self.warn(format!("{error}; continuing without it")),
        }
    }

    /// Adds the arguments `<port> <dataDir> [tickTime] [maxClientCnxns]`. As in Java,
    /// `maxClientCnxns` defaults to 0 (no limit) in this form, unlike in zoo.cfg.
    pub(super) fn add_positional(&mut self, arguments: &[String]) -> Result<(), Failure> {
        self.set(rows::MAX_CLIENT_CNXNS.name, "0", Origin::Default);
        let options = [
            (rows::CLIENT_PORT.name, rows::CLIENT_PORT.kind),
            (rows::DATA_DIR.name, rows::DATA_DIR.kind),
            (rows::TICK_TIME.name, rows::TICK_TIME.kind),
            (rows::MAX_CLIENT_CNXNS.name, rows::MAX_CLIENT_CNXNS.kind),
        ];
        for ((name, kind), text) in options.into_iter().zip(arguments) {
            if kind.parse(text).is_none() {
                return Err(args::usage_error(&format!(
                    "{name}={text} is invalid; allowed: {}",
                    kind.describe_allowed()
                )));
            }
            self.set(name, text, Origin::Argument);
        }
        Ok(())
    }
}

/// Whether a key belongs to the list of members: `server.N`, `group.N` or `weight.N`.
pub(crate) fn is_quorum_key(key: &str) -> bool {
    [rows::SERVERS, rows::GROUPS, rows::WEIGHTS].iter().any(|family| family.matches_prefix(key))
}

/// Returns the bytes and the entries of a file.
fn read_properties(
    path: &Path,
    content: Option<&[u8]>,
) -> Result<(Vec<u8>, Vec<properties::Entry>), Failure> {
    let bytes = content
        .map_or_else(|| bounded::read(path), |content| Ok(content.to_vec()))
        .map_err(|error| {
            let advice = crate::dynamic::lost_file_advice(path);
            Failure::invalid(format!("{} cannot be read: {error}{advice}", path.display()))
        })?;

    if properties::is_utf16(&bytes) {
        return Err(Failure::invalid(format!(
            "{} is saved as UTF-16 and cannot be read: save it as UTF-8 without a byte order mark",
            path.display()
        )));
    }

    let entries = properties::parse(&bytes)
        .map_err(|error| Failure::invalid(format!("{}:{}: {error}", path.display(), error.line)))?;
    Ok((bytes, entries))
}
