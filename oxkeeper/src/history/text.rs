//! The table output of `oxkeeper history`. Rows start with a timestamp and znode data is indented,
//! so that data cannot be mistaken for a row.

use super::{Printer, masked};
use crate::common::calendar::LocalZone;
use oxkeeper_base::escape::{Escaped, Notation, is_unsafe};
use oxkeeper_cli::formats::export;
use oxkeeper_history::{
    Action, Client, CloseReason, Data, Entry, Event, Kind, Line, SessionActivity, SessionLogEntry,
    TxnPosition, Value, difference,
};
use oxkeeper_proto::{AclEntry, SessionId, perms};
use std::borrow::Cow;
use std::fmt::Write as _;
use std::io::{self, Write};
use std::sync::Arc;

/// The widths of zxid, operation, session, client and size, which longer values exceed.
const ZXID: usize = 11;
const OPERATION: usize = 15;
const SESSION: usize = 17;
const CLIENT: usize = 21;
const SIZE: usize = 7;

/// A session and its client, if that is known.
type Who = (SessionId, Option<Arc<Client>>);

pub(super) struct Table<'a, W> {
    out: W,
    local: &'a LocalZone,
    shows_data: bool,
    shows_differences: bool,
    /// Whether the column headings have been printed.
    has_heading: bool,
    /// The time of the previous row, and its formatted text. Most rows repeat the time and the
    /// client of the previous row, and formatting them again would take longer than the search.
    time: (Option<i64>, String),
    /// The session and client of the previous row, and their formatted text.
    who: (Option<Who>, String),
}

impl<'a, W: Write> Table<'a, W> {
    pub(super) fn new(
        out: W,
        local: &'a LocalZone,
        shows_data: bool,
        shows_differences: bool,
    ) -> Self {
        Self {
            out,
            local,
            shows_data,
            shows_differences,
            has_heading: false,
            time: Default::default(),
            who: Default::default(),
        }
    }

    /// Prints the columns before the size. `zxid` is `None` for an entry of the session log.
    fn begin_row(
        &mut self,
        time_ms: i64,
        zxid: Option<i64>,
        operation: &str,
        who: Who,
    ) -> io::Result<()> {
        if self.time.0 != Some(time_ms) {
            self.time = (Some(time_ms), self.local.format_iso(time_ms));
        }
        if self.who.0.as_ref() != Some(&who) {
            let session =
                if who.0 == SessionId::NONE { "server".into() } else { who.0.to_string() };
            let address = who.1.as_ref().map_or("-".into(), |client| client.address.to_string());
            self.who = (Some(who), format!("{session:SESSION$}  {address:CLIENT$}"));
        }

        let time = &self.time.1;
        let who = &self.who.1;
        if !self.has_heading {
            self.has_heading = true;
            writeln!(
                self.out,
                "{:1$}  {2:ZXID$}  {3:OPERATION$}  {4:SESSION$}  {5:CLIENT$}  {6:>SIZE$}  PATH",
                "TIME",
                time.len(),
                "ZXID",
                "OPERATION",
                "SESSION",
                "CLIENT",
                "SIZE"
            )?;
        }

        match zxid {
            Some(zxid) => {
                write!(self.out, "{time}  {zxid:<#ZXID$x}  {operation:OPERATION$}  {who}")
            }
            None => write!(self.out, "{time}  {:ZXID$}  {operation:OPERATION$}  {who}", "-"),
        }
    }

    fn event(&mut self, event: &Event) -> io::Result<()> {
        let who = (event.session, event.client.clone());
        self.begin_row(event.time_ms, Some(event.zxid.0), event.action.name(), who)?;
        let path = if event.path.is_empty() { "-".into() } else { escape_line(&event.path) };
        match event.size {
            Some(size) => write!(self.out, "  {size:SIZE$}  {path}"),
            None => write!(self.out, "  {:>SIZE$}  {path}", "-"),
        }?;
        match remarks(event).as_str() {
            "" => writeln!(self.out),
            remarks => writeln!(self.out, "  ({})", escape_line(remarks)),
        }?;

        if let Some(after) = &event.after
            && self.shows_data
            && event.size.is_some()
        {
            self.data('|', &after.data)?;
        }
        if self.shows_differences && !event.path.is_empty() {
            self.difference(event)?;
        }
        Ok(())
    }

    fn difference(&mut self, event: &Event) -> io::Result<()> {
        let unknown = Value::default();
        let before = event.before.as_ref().unwrap_or(&unknown);
        let after = match (&event.action, &event.after) {
            (Action::SetAcl { .. }, Some(after)) => {
                match &before.acl {
                    Some(acl) => self.lines('-', &acl_text(acl)),
                    None => self.lines('?', "the previous ACL is not in these files"),
                }?;
                return after.acl.iter().try_for_each(|acl| self.lines('+', &acl_text(acl)));
            }
            (Action::Create(_), Some(after)) => return self.data('+', &after.data),
            (_, Some(after)) => &after.data,
            (_, None) => &Data::Null,
        };

        let (Some(old), Some(new)) = (before.data.bytes(), after.bytes()) else {
            self.lines('?', "the previous value is not in these files")?;
            return self.data('+', after);
        };
        if old == new {
            return if event.size.is_some() { self.lines('=', "unchanged") } else { Ok(()) };
        }
        let Some(lines) = difference(old, new) else {
            return self.data('-', &before.data).and_then(|()| self.data('+', after));
        };

        // If only one value ends with a newline, mark the line that lacks it. Otherwise the removed
        // and the added line would look the same.
        let shows_ends = !new.is_empty() && old.ends_with(b"\n") != new.ends_with(b"\n");
        for line in lines {
            let (sign, text) = match line {
                Line::Same(text) => (' ', text),
                Line::Removed(text) => ('-', text),
                Line::Added(text) => ('+', text),
                Line::Skipped => ('@', "...\n"),
            };
            self.lines(sign, text)?;
            if shows_ends && !old.is_empty() && !text.ends_with('\n') {
                self.lines('\\', "no trailing newline")?;
            }
        }
        Ok(())
    }

    fn data(&mut self, sign: char, data: &Data) -> io::Result<()> {
        let (key, value) = export::data_json_field(data.bytes(), false);
        let text = value.as_str().unwrap_or_default();
        self.lines(sign, &if key == "data" { text.into() } else { format!("(base64) {text}") })
    }

    fn lines(&mut self, sign: char, text: &str) -> io::Result<()> {
        let mut lines = text.split_terminator('\n');
        lines.try_for_each(|line| writeln!(self.out, "    {sign} {}", escaped(line, true)))
    }

    /// Prints an entry of the session log.
    fn note(&mut self, note: &SessionLogEntry) -> io::Result<()> {
        let (client, remark) = match &note.activity {
            SessionActivity::Connected(client) | SessionActivity::Identified(client) => {
                (Some(client.clone()), identities(client))
            }
            SessionActivity::Disconnected { address, .. } => {
                (Some(Client { address: *address, identities: Vec::new() }), None)
            }
            SessionActivity::Closed => (None, Some(close_reason(&CloseReason::Closed))),
            SessionActivity::Ended { by } => {
                (None, Some(close_reason(&CloseReason::Operator(by.clone()))))
            }
        };

        let who = (note.session, client.map(Arc::new));
        self.begin_row(note.time_ms, None, event_name(&note.activity), who)?;
        let remark = remark.map_or(String::new(), |remark| format!("  ({})", escape_line(&remark)));
        writeln!(self.out, "  {:>SIZE$}  -{remark}", "-")
    }
}

impl<W: Write> Printer for Table<'_, W> {
    fn begin(&mut self, first: Option<TxnPosition>) -> io::Result<()> {
        writeln!(self.out, "{}", describe_history_start(first, self.local))
    }

    fn entry(&mut self, entry: &Entry) -> io::Result<()> {
        match entry {
            Entry::Event(event) => self.event(event),
            Entry::SessionLogEntry(note) => self.note(note),
            Entry::Gap(gap) => {
                let time = |time_ms: Option<i64>| {
                    time_ms.map_or("?".into(), |ms| self.local.format_iso(ms))
                };
                let from = time(gap.after_ms);
                let to = time(gap.before_ms);
                writeln!(self.out, "--- gap from {from} to {to}. {gap}.")
            }
        }
    }

    fn remark(&mut self, remark: &str) -> io::Result<()> {
        writeln!(self.out, "{}", escape_line(remark))
    }

    fn end(&mut self, last: Option<TxnPosition>, events: u64) -> io::Result<()> {
        let found = match events {
            0 => "No changes".to_owned(),
            1 => "1 change".to_owned(),
            _ => format!("{events} changes"),
        };
        let Some(TxnPosition { zxid, time_ms }) = last else {
            return writeln!(self.out, "{found}.");
        };
        writeln!(self.out, "{found} up to zxid {zxid} ({}).", self.local.format_iso(time_ms))
    }
}

/// Reports where the retained history starts.
pub(super) fn describe_history_start(first: Option<TxnPosition>, local: &LocalZone) -> String {
    first.map_or("No history available: the logs contain no transactions.".to_owned(), |first| {
        format!("History starts at zxid {} ({}).", first.zxid, local.format_iso(first.time_ms))
    })
}

/// Returns what the operation column shows for an entry of the session log.
pub(super) fn event_name(activity: &SessionActivity) -> &'static str {
    match activity {
        SessionActivity::Connected(_) => "connected",
        SessionActivity::Identified(_) => "identified",
        SessionActivity::Disconnected { .. } => "disconnected",
        SessionActivity::Closed => "closing",
        SessionActivity::Ended { .. } => "ending",
    }
}

/// Returns the details of an event that have no column.
fn remarks(event: &Event) -> String {
    let mut text = match &event.action {
        Action::Create(Kind::Persistent) | Action::Delete | Action::Reconfig => String::new(),
        Action::Create(Kind::Container) => "container".to_owned(),
        Action::Create(Kind::Ttl(ttl_ms)) => format!("ttl {ttl_ms} ms"),
        Action::Create(Kind::Ephemeral(_)) => "ephemeral".to_owned(),
        Action::SetData { version } => format!("version {version}"),
        Action::SetAcl { .. } => {
            event.after.iter().flat_map(|after| &after.acl).map(|acl| acl_text(acl)).collect()
        }
        Action::Reap => "empty container or expired TTL".to_owned(),
        Action::DeleteWithSession(reason) => {
            format!("ephemeral, its session {}", short_close_reason(reason))
        }
        Action::Open { timeout_ms } => format!("opened, timeout {timeout_ms} ms"),
        Action::End(reason) => close_reason(reason),
        Action::Refused(code) => code.name().map_or_else(|| format!("code {}", code.0), Into::into),
    };

    let identities = event.client.as_deref().and_then(identities);
    for part in event.is_in_multi.then_some("in a multi").into_iter().chain(identities.as_deref()) {
        // Writing to a string cannot fail.
        let _ = write!(text, "{}{part}", if text.is_empty() { "" } else { "; " });
    }
    text
}

fn identities(client: &Client) -> Option<String> {
    (!client.identities.is_empty()).then(|| format!("as {}", client.identities.join(", ")))
}

fn close_reason(reason: &CloseReason) -> String {
    match reason {
        CloseReason::Closed => "closed by its client".to_owned(),
        CloseReason::ClosedAfterResume => {
            "closed by a reconnected client or an operator".to_owned()
        }
        CloseReason::Expired => "expired: no heartbeat within the session timeout".to_owned(),
        CloseReason::Operator(name) if name.is_empty() => "closed by an operator".to_owned(),
        CloseReason::Operator(name) => format!("closed by operator {name}"),
    }
}

fn short_close_reason(reason: &CloseReason) -> &'static str {
    match reason {
        CloseReason::Closed | CloseReason::ClosedAfterResume => "was closed",
        CloseReason::Expired => "expired",
        CloseReason::Operator(_) => "was closed by an operator",
    }
}

/// Formats an ACL as `setAcl` takes it.
fn acl_text(acl: &[AclEntry]) -> String {
    let entries = masked(acl).into_iter();
    let entries = entries
        .map(|entry| format!("{}:{}:{}", entry.scheme, entry.id, perms::letters(entry.perms)));
    escape_line(&entries.collect::<Vec<_>>().join(",")).into_owned()
}

/// Escapes whatever would end a line, or make a terminal do more than show the text.
pub(super) fn escape_line(text: &str) -> Cow<'_, str> {
    escaped(text, false)
}

fn escaped(text: &str, keeps_tabs: bool) -> Cow<'_, str> {
    if !text.contains(is_unsafe) {
        return text.into();
    }
    let kept: &[char] = if keeps_tabs { &['\t'] } else { &[] };
    Escaped::new(text, Notation::Json).except(kept).to_string().into()
}
