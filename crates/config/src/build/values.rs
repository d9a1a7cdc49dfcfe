//! Parses each setting according to its definition in the option table, reports invalid and
//! unsupported values, and stores the result in the configuration.

use log::Level;

use super::{Loader, Setting};
use crate::table::{self, OptionRow, Reader, Scope, SecureWhen, Status};
use crate::value::{self, Kind, Value};
use crate::{MemberOptions, Notice, ServerConfig, mask_value, rows};

impl Loader {
    /// Reads the value of each setting, or reports a problem.
    pub(super) fn read_values(&mut self) {
        for (name, setting) in std::mem::take(&mut self.settings) {
            if let Some(value) = self.read_value(&name, &setting) {
                self.values.insert(name.clone(), value);
            }
            self.settings.insert(name, setting);
        }
    }

    fn read_value(&mut self, name: &str, setting: &Setting) -> Option<Value> {
        let Setting { row, text, origin, property } = setting;
        if text.is_empty() && (row.scope != Scope::File || row.kind == Kind::Host) {
            return self.read_empty_value(name, setting);
        }

        let path = (row.kind == Kind::Path).then(|| self.read_path(origin, name, text));
        let head = value::strip_inline_comment(text).filter(|_| row.kind.allows_inline_comment());
        if let Some(head) = head {
            self.warn(format!(
                "{origin}: {name}={}: inline comments are not supported; read as {}",
                mask_value(name, text),
                mask_value(name, head)
            ));
        }

        let effective = path.as_deref().or(head).unwrap_or(text);
        if let Some(property) = property.as_ref().filter(|_| effective != text) {
            self.raw.insert(property.clone(), effective.to_owned());
        }

        let read = row.kind.parse(effective);
        if read.is_some() {
            return read;
        }
        self.read_invalid_value(name, setting, effective)
    }

    fn read_empty_value(&mut self, name: &str, setting: &Setting) -> Option<Value> {
        let Setting { row, text, origin, .. } = setting;
        let read = row.kind.parse(text);

        match row.kind {
            // As InetAddress.getByName.
            Kind::Host => {
                self.warn(format!(
                    "{origin}: {name} is empty; using 127.0.0.1, as ZooKeeper does, so remote \
                     hosts cannot connect"
                ));
                Some(Value::Text("127.0.0.1".to_owned()))
            }
            // As Boolean.getBoolean and Boolean.parseBoolean, where everything but "true" is false.
            Kind::Bool => {
                self.warn(format!("{origin}: {name} is empty; using false, as ZooKeeper does"));
                Some(Value::Bool(false))
            }
            _ if read.is_some() => read,
            _ => {
                self.warn(format!("{origin}: {name} is empty; using the default"));
                None
            }
        }
    }

    /// Returns the value that ZooKeeper silently uses for an invalid one, or reports a problem.
    fn read_invalid_value(
        &mut self,
        name: &str,
        setting: &Setting,
        effective: &str,
    ) -> Option<Value> {
        let Setting { row, text, origin, .. } = setting;
        let masked_value = mask_value(name, text);
        let allowed = row.kind.describe_allowed();

        // A server must not start without a requested security setting. A member with a
        // jute.maxbuffer that is too small cannot read what the others write.
        let is_strict = matches!(row.status, Status::UnsupportedSecurity(_))
            || row.secure_when == Some(SecureWhen::TrueStrictly)
            || name == rows::JUTE_MAX_BUFFER.name;

        if let Some(fallback) =
            row.kind.java_fallback(effective, row.default).filter(|_| !is_strict)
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

    /// Rejects unsupported security settings, and warns about other unsupported options.
    pub(super) fn report_unsupported(&mut self) {
        let no_admin = !self.get(rows::ADMIN_ENABLE_SERVER);
        let no_tls_clients =
            !self.has_value(rows::SECURE_CLIENT_PORT) && !self.get(rows::CLIENT_PORT_UNIFICATION);
        let mut notices = Vec::new();

        for (name, setting) in &self.settings {
            let Some(value) = self.values.get(name) else {
                continue;
            };
            let Setting { row, text, origin, .. } = setting;
            let text = mask_value(name, text);
            match row.status {
                // Scripts share options of TLS between clients and servers.
                Status::UnsupportedSecurity(_) if no_tls_clients && is_client_tls_option(name) => {}
                // Without an AdminServer its security settings do not matter.
                Status::UnsupportedSecurity(reason)
                    if enables_security(name, value)
                        && !(no_admin && name.starts_with("admin.")) =>
                {
                    self.problems.push(format!(
                        "{origin}: {name}={text} is an unsupported security setting: {reason} \
                         Refusing to start"
                    ));
                }
                Status::Unsupported(reason)
                    if *value != Value::Bool(false)
                        && row.kind.parse(row.default).as_ref() != Some(value) =>
                {
                    notices.push(format!("{origin}: {name}={text} is not supported yet: {reason}"));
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

        for message in notices {
            self.warn(message);
        }
    }

    /// Describes the first security setting for TLS clients that cannot be enforced.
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

    /// Applies the setter of each row to its value, or to its default.
    pub(super) fn apply_setters(&self) -> (ServerConfig, MemberOptions) {
        let mut config = ServerConfig::default();
        let mut member = MemberOptions::default();

        for row in table::rows().filter(|row| !row.name.ends_with('*')) {
            let Some(value) =
                self.values.get(row.name).cloned().or_else(|| row.kind.parse(row.default))
            else {
                continue;
            };
            match row.status {
                Status::Supported(Reader::Set(set)) => set(&mut config, &value),
                Status::EnsembleOnly(Reader::Set(set)) => set(&mut member, &value),
                _ => {}
            }
        }
        (config, member)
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

/// Returns the probable cause of a wrong value that looks right.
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

fn is_client_tls_option(name: &str) -> bool {
    name.starts_with("ssl.") && !name.starts_with("ssl.quorum.")
}
