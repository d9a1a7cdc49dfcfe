//! Parses each setting according to its definition in the option table, reports invalid and
//! unsupported values, and stores the result in the configuration.
//!
//! A *setting* is the text that the operator gave for an option, and a *row* ([`OptionRow`]) is the
//! option's definition. Where ZooKeeper silently replaces an empty or invalid text, Oxkeeper uses
//! the same replacement and logs a warning, so that existing configurations behave as before. Other
//! invalid texts are added to `Loader::problems`, which prevents startup.

use log::Level;

use super::{Loader, Setting};
use crate::table::{self, OptionRow, Reader, Scope, SecureWhen, Status};
use crate::value::{self, Kind, Value};
use crate::{MemberOptions, Notice, ServerConfig, mask_value, rows};

impl Loader {
    /// Parses each entry of `self.settings`, and stores the valid results in `self.values`.
    pub(super) fn read_values(&mut self) {
        // `read_value` needs `&mut self`, so the settings are moved out and put back one by one.
        for (name, setting) in std::mem::take(&mut self.settings) {
            if let Some(value) = self.read_value(&name, &setting) {
                self.values.insert(name.clone(), value);
            }
            self.settings.insert(name, setting);
        }
    }

    /// Parses one setting. Returns `None` if the default applies, or after reporting a problem.
    fn read_value(&mut self, name: &str, setting: &Setting) -> Option<Value> {
        let Setting { row, text, origin, property } = setting;
        // An empty value is tolerated for hosts, and for options that can be system properties. For
        // the other options, which exist only in zoo.cfg, it is parsed like any text below.
        if text.is_empty() && (row.scope != Scope::File || row.kind == Kind::Host) {
            return self.read_empty_value(name, setting);
        }

        // Java keeps a trailing `# comment` as part of the value. For a path, `read_path` decides
        // whether to remove it. For numbers and booleans, it is removed with a warning.
        let path =
            if row.kind == Kind::Path { Some(self.read_path(origin, name, text)) } else { None };
        let without_comment =
            if row.kind.allows_inline_comment() { value::strip_inline_comment(text) } else { None };
        if let Some(without_comment) = without_comment {
            self.warn(format!(
                "{origin}: {name}={}: inline comments are not supported; read as {}",
                mask_value(name, text),
                mask_value(name, without_comment)
            ));
        }

        let effective_text = path.as_deref().or(without_comment).unwrap_or(text);

        // The server exposes its properties, so they must show the text that is really used.
        if let Some(property) = property
            && effective_text != text
        {
            self.properties.insert(property.clone(), effective_text.to_owned());
        }

        let parsed = row.kind.parse(effective_text);
        if parsed.is_some() {
            return parsed;
        }
        self.read_invalid_value(name, setting, effective_text)
    }

    /// Returns the value that an empty text stands for, or `None` if the default applies.
    fn read_empty_value(&mut self, name: &str, setting: &Setting) -> Option<Value> {
        let Setting { row, text, origin, .. } = setting;
        let parsed = row.kind.parse(text);

        match row.kind {
            // Java's `InetAddress.getByName` resolves an empty host to the loopback address.
            Kind::Host => {
                self.warn(format!(
                    "{origin}: {name} is empty; using 127.0.0.1, as ZooKeeper does, so remote \
                     hosts cannot connect"
                ));
                Some(Value::Text("127.0.0.1".to_owned()))
            }
            // Java's `Boolean.getBoolean` and `Boolean.parseBoolean` read any text other than
            // "true" as false, even if the option defaults to true.
            Kind::Bool => {
                self.warn(format!("{origin}: {name} is empty; using false, as ZooKeeper does"));
                Some(Value::Bool(false))
            }
            // For some kinds, such as lists and free text, the empty text is a valid value.
            _ if parsed.is_some() => parsed,
            _ => {
                self.warn(format!("{origin}: {name} is empty; using the default"));
                None
            }
        }
    }

    /// Handles a text that cannot be parsed. If ZooKeeper silently uses a fallback for it, this
    /// warns and returns the fallback. Otherwise it reports a problem and returns `None`.
    ///
    /// `effective_text` is the text that was parsed, without an inline comment.
    fn read_invalid_value(
        &mut self,
        name: &str,
        setting: &Setting,
        effective_text: &str,
    ) -> Option<Value> {
        let Setting { row, text, origin, .. } = setting;
        let masked_value = mask_value(name, text);
        let allowed = row.kind.describe_allowed();

        // The fallback of a security setting could turn it off although the operator asked for it.
        let is_strict_security_setting = matches!(row.status, Status::UnsupportedSecurity(_))
            || row.secure_when == Some(SecureWhen::TrueStrictly);

        // The fallback of `jute.maxbuffer` is its default, which may be smaller than the limit of
        // the other members. This server could then not read their larger transactions.
        let is_max_buffer = name == rows::JUTE_MAX_BUFFER.name;

        let allows_fallback = !is_strict_security_setting && !is_max_buffer;

        if allows_fallback
            && let Some(fallback) = row.kind.java_fallback(effective_text, row.default)
        {
            let used = if fallback.is_empty() { "the default" } else { fallback };
            self.warn(format!(
                "{origin}: {name}={masked_value} is invalid; using {used}, as ZooKeeper does; \
                 allowed: {allowed}"
            ));
            return row.kind.parse(fallback);
        }

        let unit = unit_hint(row);
        self.problems.push(format!(
            "{origin}: {name}={masked_value} is invalid; allowed: {allowed}{unit}{}",
            likely_cause(text)
        ));
        None
    }

    /// Reports the options that are set but not implemented: an error for a security setting, a
    /// warning for another unsupported option, and an info message for an ignored one.
    pub(super) fn report_unsupported(&mut self) {
        let has_admin_server = self.get(rows::ADMIN_ENABLE_SERVER);
        let has_tls_client_port =
            self.has_value(rows::SECURE_CLIENT_PORT) || self.get(rows::CLIENT_PORT_UNIFICATION);
        let mut warnings = Vec::new();

        for (name, setting) in &self.settings {
            let Some(value) = self.values.get(name) else {
                continue;
            };
            let Setting { row, text, origin, .. } = setting;
            let text = mask_value(name, text);
            match row.status {
                // The scripts pass the same `ssl.*` flags to clients and to the server. If the
                // server has no TLS client port, these flags do not concern it.
                Status::UnsupportedSecurity(_)
                    if !has_tls_client_port && is_client_tls_option(name) => {}
                // Without an AdminServer its security settings do not matter.
                Status::UnsupportedSecurity(reason)
                    if enables_security(name, value)
                        && (has_admin_server || !name.starts_with("admin.")) =>
                {
                    self.problems.push(format!(
                        "{origin}: {name}={text} is an unsupported security setting: {reason} \
                         Refusing to start"
                    ));
                }
                // A value of false, or the default, asks for nothing that is missing.
                Status::Unsupported(reason)
                    if *value != Value::Bool(false)
                        && row.kind.parse(row.default).as_ref() != Some(value) =>
                {
                    warnings
                        .push(format!("{origin}: {name}={text} is not supported yet: {reason}"));
                }
                Status::Ignored(reason) => {
                    self.notices.push(Notice {
                        level: Level::Info,
                        message: format!("{origin}: {name}={text} has no effect: {reason}"),
                    });
                }
                _ => {}
            }
        }

        for message in warnings {
            self.warn(message);
        }
    }

    /// Returns a message about the first enabled but unsupported security setting of the TLS client
    /// port, or `None` if there is no such setting.
    pub(super) fn unsupported_client_tls_setting(&self) -> Option<String> {
        for (name, Setting { row, text, origin, .. }) in &self.settings {
            if let Status::UnsupportedSecurity(reason) = row.status
                && is_client_tls_option(name)
                && self.values.get(name).is_some_and(|value| enables_security(name, value))
            {
                let text = mask_value(name, text);
                return Some(format!(
                    "{origin}: {name}={text} is an unsupported security setting: {reason}"
                ));
            }
        }
        None
    }

    /// Creates the server's and the member's options by calling the setter of each row with the
    /// option's value, or else with its default. The caller fills in the options without a setter.
    pub(super) fn apply_setters(&self) -> (ServerConfig, MemberOptions) {
        let mut config = ServerConfig::default();
        let mut member_options = MemberOptions::default();

        // A name that ends with `*`, such as `server.*`, is a pattern and has no single value.
        for row in table::rows().filter(|row| !row.name.ends_with('*')) {
            let Some(value) =
                self.values.get(row.name).cloned().or_else(|| row.kind.parse(row.default))
            else {
                continue;
            };
            match row.status {
                Status::Supported(Reader::Set(set)) => set(&mut config, &value),
                Status::EnsembleOnly(Reader::Set(set)) => set(&mut member_options, &value),
                _ => {}
            }
        }
        (config, member_options)
    }
}

/// Whether this value enables a security setting.
fn enables_security(name: &str, value: &Value) -> bool {
    match value {
        Value::Bool(is_enabled) => *is_enabled,
        Value::List(words) => !words.is_empty(),
        Value::Text(text) => !text.is_empty() && text != "none",
        // Among the numeric options, only the HTTPS port enables anything.
        Value::Int(port) => name == rows::METRICS_HTTPS_PORT.name && *port > 0,
        Value::Real(_) | Value::DurationMs(_) => false,
    }
}

/// Returns a hint to append to the error for a text that looks valid but is not. The hint is empty
/// if no common mistake is found.
pub(super) fn likely_cause(text: &str) -> &'static str {
    if text.starts_with(['"', '\'']) {
        "; remove the quotes, which are read as part of the value"
    } else if value::strip_inline_comment(text).is_some() {
        "; inline comments are not supported"
    } else if !text.is_ascii() {
        "; the value contains a non-ASCII character, such as a no-break space"
    } else {
        ""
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

/// Whether an option configures TLS on the client ports, and not between servers.
fn is_client_tls_option(name: &str) -> bool {
    name.starts_with("ssl.") && !name.starts_with("ssl.quorum.")
}
