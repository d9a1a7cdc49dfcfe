//! The output of `oxkeeper history --json`: one object per line, tagged by its `type` field. As in
//! `cli --json`, zxids and session ids are hexadecimal strings, and times appear both as text and
//! in milliseconds.

use super::{Printer, masked};
use crate::common::calendar::LocalZone;
use oxkeeper_cli::{escape_controls, formats::export};
use oxkeeper_history::{
    Action, Cause, Client, CloseReason, Data, Entry, Event, Gap, Kind, Line, SessionActivity,
    SessionLogEntry, TxnPosition, difference,
};
use serde_json::{Value, json};
use std::io::{self, Write};

pub(super) struct JsonLines<'a, W> {
    pub out: W,
    pub local: &'a LocalZone,
    /// Whether changes have `before` and `difference`.
    pub diff: bool,
}

/// Returns the line of an error, for standard error.
pub(super) fn error_line(message: &str) -> String {
    escape_controls(&json!({"type": "error", "message": message}).to_string())
}

/// Returns the JSON line for a remark, which is a message about the result as a whole.
pub(super) fn remark(message: &str) -> String {
    escape_controls(&json!({"type": "remark", "message": message}).to_string())
}

impl<W: Write> JsonLines<'_, W> {
    fn print(&mut self, value: &Value) -> io::Result<()> {
        writeln!(self.out, "{}", escape_controls(&value.to_string()))
    }

    /// Begins an object with its type, zxid and time. Unknown fields are null.
    fn object(&self, kind: &str, at: Option<TxnPosition>) -> Value {
        json!({
            "type": kind,
            "zxid": at.map(|at| at.zxid.to_string()),
            "time": at.map(|at| self.local.format_iso(at.time_ms)),
            "timeMs": at.map(|at| at.time_ms),
        })
    }

    fn event(&self, event: &Event) -> Value {
        let at = TxnPosition { zxid: event.zxid, time_ms: event.time_ms };
        let mut object = self.object("change", Some(at));
        object["operation"] = event.action.name().into();
        object["path"] = json!(Some(&event.path).filter(|path| !path.is_empty()));
        object["session"] = event.session.to_string().into();
        add_client(&mut object, event.client.as_deref());
        object["size"] = event.size.into();
        object["multi"] = event.is_in_multi.into();

        match &event.action {
            Action::Create(Kind::Persistent) | Action::Delete | Action::Reap | Action::Reconfig => {
            }
            Action::Create(Kind::Container) => object["container"] = true.into(),
            Action::Create(Kind::Ttl(ttl_ms)) => object["ttlMs"] = (*ttl_ms).into(),
            Action::Create(Kind::Ephemeral(_)) => object["ephemeral"] = true.into(),
            Action::SetData { version } => object["version"] = (*version).into(),
            Action::SetAcl { version } => object["aclVersion"] = (*version).into(),
            Action::Open { timeout_ms } => object["timeoutMs"] = (*timeout_ms).into(),
            Action::End(ending) | Action::DeleteWithSession(ending) => {
                object["sessionEnd"] = ending.name().into();
                if let CloseReason::Operator(name) = ending {
                    object["operator"] = name.as_str().into();
                }
            }
            Action::Refused(code) => {
                object["error"] = code.name().into();
                object["code"] = code.0.into();
            }
        }

        if let Some(after) = &event.after {
            add_value(&mut object, after);
        }
        if self.diff && !event.path.is_empty() {
            object["before"] = event.before.as_ref().map_or(Value::Null, |before| {
                let mut value = json!({});
                add_value(&mut value, before);
                value
            });
            object["difference"] = unified_diff(event).into();
        }
        object
    }

    /// Converts an entry of the session log.
    fn note(&self, SessionLogEntry { session, time_ms, activity }: &SessionLogEntry) -> Value {
        let mut object = json!({
            "type": "note",
            "session": session.to_string(),
            "time": self.local.format_iso(*time_ms),
            "timeMs": time_ms,
        });

        match activity {
            SessionActivity::Connected(client) | SessionActivity::Identified(client) => {
                add_client(&mut object, Some(client))
            }
            SessionActivity::Disconnected { address, .. } => {
                object["client"] = address.to_string().into()
            }
            SessionActivity::Closed => {}
            SessionActivity::Ended { by } => object["operator"] = by.as_str().into(),
        }
        object["operation"] = super::text::event_name(activity).into();
        object
    }
}

impl<W: Write> Printer for JsonLines<'_, W> {
    fn begin(&mut self, first: Option<TxnPosition>) -> io::Result<()> {
        self.print(&self.object("begin", first))
    }

    fn entry(&mut self, entry: &Entry) -> io::Result<()> {
        self.print(&match entry {
            Entry::Event(event) => self.event(event),
            Entry::SessionLogEntry(note) => self.note(note),
            Entry::Gap(gap) => gap_object(gap),
        })
    }

    fn remark(&mut self, message: &str) -> io::Result<()> {
        writeln!(self.out, "{}", remark(message))
    }

    fn end(&mut self, last: Option<TxnPosition>, events: u64) -> io::Result<()> {
        let mut object = self.object("end", last);
        object["changes"] = events.into();
        self.print(&object)
    }
}

fn gap_object(gap: &Gap) -> Value {
    let cause = match gap.cause {
        Cause::Missing | Cause::Truncated(_) | Cause::EndUnknown => "missing",
        Cause::Purged(_) => "purged",
        Cause::Corrupt { .. } => "damaged",
        Cause::Fork(_) => "fork",
    };
    json!({
        "type": "gap",
        "after": gap.after.to_string(),
        "afterMs": gap.after_ms,
        "before": gap.before.map(|zxid| zxid.to_string()),
        "beforeMs": gap.before_ms,
        "cause": cause,
        "message": gap.to_string(),
    })
}

fn add_client(object: &mut Value, client: Option<&Client>) {
    object["client"] = client.map(|client| client.address.to_string()).into();
    object["identities"] = json!(client.map(|client| &client.identities));
}

/// Adds the data and the ACL in the format of an export. Omits whichever is unknown.
fn add_value(object: &mut Value, value: &oxkeeper_history::Value) {
    if value.data != Data::Unknown {
        let bytes = value.data.bytes().filter(|_| value.data != Data::Null);
        let (key, data) = export::data_json_field(bytes, false);
        object[key] = data;
    }
    if let Some(acl) = &value.acl {
        object["acl"] = export::acl_json(&masked(acl));
    }
}

/// Returns the difference of the data as lines that begin with `-`, `+`, a space or `@`. `None` if
/// one side is unknown or not text.
fn unified_diff(event: &Event) -> Option<Vec<String>> {
    let before = match event.action {
        Action::Create(_) => &[],
        _ => event.before.as_ref()?.data.bytes()?,
    };
    let after = event.after.as_ref().map_or(Some(&[][..]), |after| after.data.bytes())?;
    let line = |line| match line {
        Line::Same(text) => format!(" {text}"),
        Line::Removed(text) => format!("-{text}"),
        Line::Added(text) => format!("+{text}"),
        Line::Skipped => "@".to_owned(),
    };
    Some(difference(before, after)?.into_iter().map(line).collect())
}
