//! Parses the text of each setting by its row, and applies the setters.

use log::Level;

use super::{Loader, Setting};
use crate::table::{self, OptionRow, Place, Protects, Reader, Status};
use crate::value::{self, Kind, Value};
use crate::{MemberOptions, Notice, ServerConfig, rows, shown};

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
        let path = (row.kind == Kind::Path).then(|| self.read_path(origin, name, text));
        let head = value::before_comment(text).filter(|_| row.kind.tail_is_comment());
        if let Some(head) = head {
            self.warn(format!(
                "{origin}: {name}={}: a comment cannot stand behind a value; read as {}",
                shown(name, text),
                shown(name, head)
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
        let (written, allowed) = (shown(name, text), row.kind.allowed());
        // A server must not start without the protection that was asked for. A member with a
        // jute.maxbuffer that is too small cannot read what the others write.
        let is_strict = matches!(row.status, Status::Protective(_))
            || row.protects == Some(Protects::WhenTrueStrictly)
            || name == rows::JUTE_MAX_BUFFER.name;
        if let Some(instead) = row.kind.instead(effective, row.default).filter(|_| !is_strict) {
            let counts = if instead.is_empty() { "the default" } else { instead };
            self.warn(format!(
                "{origin}: {name}={written} is wrong, and {counts} counts, as in Java; allowed: \
                 {allowed}"
            ));
            return row.kind.parse(instead);
        }
        let unit = unit_hint(row);
        self.problems.push(format!(
            "{origin}: {name}={written} is wrong; allowed: {allowed}{unit}{}",
            likely_cause(text)
        ));
        None
    }

    /// Reports options for protection that does not exist yet, and warns of other unsupported ones.
    pub(super) fn judge_statuses(&mut self) {
        let no_admin = !self.get(rows::ADMIN_ENABLE_SERVER);
        let no_tls_clients =
            !self.has_value(rows::SECURE_CLIENT_PORT) && !self.get(rows::CLIENT_PORT_UNIFICATION);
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

    /// Applies the setter of each row to its value, or to its default.
    pub(super) fn apply_setters(&self) -> (ServerConfig, MemberOptions) {
        let (mut config, mut member) = (ServerConfig::default(), MemberOptions::default());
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

/// Whether an option for protection has a value that asks for it.
fn asks_for_protection(name: &str, value: &Value) -> bool {
    match value {
        Value::Bool(asked) => *asked,
        Value::List(words) => !words.is_empty(),
        Value::Text(text) => !text.is_empty() && text != "none",
        // A timeout or a size gives no protection, and a port for TLS does.
        Value::Int(port) => name == rows::METRICS_HTTPS_PORT.name && *port > 0,
        Value::Real(_) | Value::DurationMs(_) => false,
    }
}

/// Returns the probable cause of a wrong value that looks right.
pub(super) fn likely_cause(text: &str) -> &'static str {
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
