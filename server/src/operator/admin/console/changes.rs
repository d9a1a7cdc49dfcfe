//! The history of a znode in the console, searched in this member's logs and snapshots.
//!
//! The caller needs READ on the znode as it is today, or on the nearest one above it if it is gone.
//! The changes of a deleted znode also need READ by the last ACL that it had, and an old value needs
//! READ by the ACL of its time. Who made a change needs ADMIN by all of these.

use super::incarnations::{Incarnation, Incarnations, is_deletion};
use super::znode::letters;
use crate::operator::admin::Attached;
use crate::operator::on_call::{Refusal, shortened};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use oxkeeper_admin_api::Session;
use oxkeeper_admin_api::console::{self as api, Change, ChangeOrGap, Changes, Encoding};
use oxkeeper_admin_api::routes::ChangesQuery;
use oxkeeper_auth::{Identity, Schemes, user_name};
use oxkeeper_history::{
    Action, Bound, Budget, Data, Detail, Entry, Error, Event, History, Line, Query, Scope, Source,
    Value as Version, difference,
};
use oxkeeper_proto::acl::AclEntry;
use oxkeeper_proto::{AclList, SessionId, Zxid, path, perms};
use std::time::{Duration, Instant};

/// Changes on a page.
const PAGE: usize = 50;
/// Bounds on a search. One that reaches them returns what it has found, and where to go on.
const SEARCH_TIME: Duration = Duration::from_secs(3);
const SEARCH_BYTES: usize = 16 << 20;
/// A search holds the znode in a quarter of its memory, so it gets so many of the largest on top.
const LARGEST_ZNODES: usize = 4;
/// Time for the differences of a page. Later changes are shown with their values alone.
const COMPARING_TIME: Duration = Duration::from_millis(500);
/// Bounds on what is shown of a value, of an ACL and of a difference.
const MOST_DATA_BYTES: usize = 16 << 10;
const MOST_ACL_ENTRIES: usize = 20;
const MOST_LINES: usize = 100;
const LONGEST_LINE: usize = 500;

/// Answers with a page of changes, newest first.
pub fn answer(
    attached: &Attached,
    ids: &[Identity],
    asked: &ChangesQuery,
) -> Result<Changes, Refusal> {
    let services = &attached.services;
    let path = asked.path.as_deref().unwrap_or("/");
    path::validate(path).map_err(|error| Refusal(400, format!("Invalid path: {error}.")))?;
    let until = asked.until.as_deref().filter(|text| !text.is_empty()).map(parse_zxid);
    let until = until.transpose()?;
    let search = || {
        if !services.status.get().is_serving() {
            let text = "This member has no leader, so it cannot tell which changes were committed. \
                        `oxkeeper history` reads its files.";
            return Err(Refusal(503, text.to_owned()));
        }
        let (reader, czxid, last) = Reader::of_today(attached, ids, path)?;
        let deadline = Instant::now() + SEARCH_TIME;
        let proceed = || Instant::now() < deadline && !services.is_stopping();
        let source = Source::new(services.config.snap_dir(), services.config.log_dir());
        let largest = services.config.jute_max_buffer_bytes as usize;
        let budget =
            Budget { memory_bytes: SEARCH_BYTES + LARGEST_ZNODES * largest, proceed: &proceed };
        let failed = |error: Error| reader.explain(&error);
        let history = History::open(&source, budget).map_err(failed)?;
        let beginning = history.beginning().map_err(failed)?;
        let query = Query {
            scope: Scope::node(path),
            session: None,
            since: None,
            // The end of the log may not be committed.
            until: Some(Bound::Zxid(last)),
            detail: Detail::Differences,
            with_clients: reader.is_admin,
        };
        let until = until.map_or(last, |until| until.min(last));
        let mut incarnations = Incarnations::new(czxid, until);
        attached.bookmarks.restore(path, until, &mut incarnations);
        // Whoever is admitted by an unknown ACL is admitted by all.
        let mut looks_ahead = until < last && !reader.permits(None, perms::READ);
        let (mut changes, mut older) = (Vec::new(), Some(until));
        // A page that ended with hidden changes would reveal their number and zxids in `older`.
        while let Some(from) = older {
            let part = Query { until: Some(Bound::Zxid(from)), ..query.clone() };
            let page = match history.latest(&part, PAGE - changes.len()) {
                Err(Error::Stopped | Error::TooLarge) if from < until => break,
                page => page.map_err(failed)?,
            };
            let (compares_until, mut has_hidden) = (Instant::now() + COMPARING_TIME, false);
            for entry in &page.entries {
                match entry {
                    Entry::Event(event) => {
                        if std::mem::take(&mut looks_ahead) && !is_deletion(event) {
                            incarnations
                                .look_ahead(&history, &query, event.zxid)
                                .map_err(failed)?;
                        }
                        let compares = Instant::now() < compares_until;
                        let change = reader.change(event, &incarnations.of(event), compares);
                        has_hidden |= change.is_none();
                        changes.extend(change.map(Box::new).map(ChangeOrGap::Change));
                    }
                    Entry::Gap(gap) => {
                        incarnations.pass_gap();
                        changes.push(ChangeOrGap::Gap { gap: gap.to_string() });
                    }
                    Entry::Note(_) => {}
                }
            }
            older = page.older;
            let is_one_zxid = |last: &Event| matches!(page.entries.first(), Some(Entry::Event(first)) if first.zxid == last.zxid);
            // A page may have only the end of a large multi, whose rest could replace the znode.
            if matches!(page.entries.last(), Some(Entry::Event(event)) if event.is_in_multi && is_one_zxid(event))
            {
                incarnations.pass_gap();
            }
            if !has_hidden || changes.len() >= PAGE || !proceed() {
                break;
            }
        }
        if let Some(older) = older {
            attached.bookmarks.save(path, older, &incarnations);
        }
        Ok(Changes {
            path: path.to_owned(),
            changes,
            older: older.map(|zxid| zxid.to_string()),
            known_since_ms: beginning.as_ref().map(|moment| moment.time_ms),
            known_since_zxid: beginning.as_ref().map(|moment| moment.zxid.to_string()),
        })
    };
    attached.searches.pass(|| services.is_stopping(), search)
}

fn parse_zxid(text: &str) -> Result<Zxid, Refusal> {
    Zxid::from_hex(text)
        .ok_or_else(|| Refusal(400, "until is a zxid, such as 0x10000002a.".to_owned()))
}

/// A caller who may read the znode today.
struct Reader<'a> {
    schemes: &'a Schemes,
    ids: &'a [Identity],
    /// Whether it has ADMIN today.
    is_admin: bool,
}

impl<'a> Reader<'a> {
    /// Checks today's ACL. Also returns the zxid that created the znode, if it exists, and the
    /// last zxid to which that ACL applies.
    fn of_today(
        attached: &'a Attached,
        ids: &'a [Identity],
        path: &str,
    ) -> Result<(Self, Option<Zxid>, Zxid), Refusal> {
        let (schemes, tree) = (&*attached.services.schemes, attached.dispatcher.tree());
        let downwards = path.match_indices('/').map(|(at, _)| &path[..at.max(1)]).chain([path]);
        let nearest = downwards.map_while(|path| tree.get(path)).last();
        let (acl, last) = (nearest.map(|node| node.acl().clone()), tree.last_zxid());
        let czxid = tree.get(path).map(|node| Zxid(node.stat().czxid));
        drop(tree);
        let permits = |perm| acl.as_ref().is_some_and(|acl| schemes.permits(acl, perm, ids));
        if !permits(perms::READ) {
            let text = "Today's ACL does not let you read this znode, or the one above it.";
            return Err(Refusal(403, text.to_owned()));
        }
        Ok((Self { schemes, ids, is_admin: permits(perms::ADMIN) }, czxid, last))
    }

    /// Checks an old ACL. An unknown one admits only those whom every ACL admits.
    fn permits(&self, acl: Option<&AclList>, permission: i32) -> bool {
        let nobody = [AclEntry { perms: 0, scheme: "world".into(), id: "anyone".into() }];
        self.schemes.permits(acl.map_or(&nobody[..], |acl| acl), permission, self.ids)
    }

    fn explain(&self, error: &Error) -> Refusal {
        let cause = match error {
            Error::Stopped | Error::TooLarge => {
                "The search has reached its limit of time or memory.".to_owned()
            }
            _ => format!("The logs cannot be searched: {error}."),
        };
        Refusal(503, format!("{cause} Try `oxkeeper history` on this member's machine."))
    }

    /// Returns what the caller may know of an event.
    fn change(&self, event: &Event, of: &Incarnation, compares: bool) -> Option<Change> {
        let permitted_last = |permission| match of {
            Incarnation::Live => true,
            Incarnation::Deleted(acl) => self.permits(acl.as_ref(), permission),
        };
        let may_read = permitted_last(perms::READ);
        // That a znode was deleted is no secret to those who may list its parent.
        if !may_read && !is_deletion(event) {
            return None;
        }
        let action = if may_read { &event.action } else { &Action::Delete };
        let sides = [event.before.as_ref(), event.after.as_ref()];
        let [before, after] =
            sides.map(|side| side.filter(|side| self.permits(side.acl.as_ref(), perms::READ)));
        let mut known = sides.into_iter().flatten().peekable();
        let sees_author = self.is_admin
            && may_read
            && permitted_last(perms::ADMIN)
            && known.peek().is_some()
            && known.all(|side| self.permits(side.acl.as_ref(), perms::ADMIN));
        let client = event.client.as_ref().filter(|_| sees_author);
        let has_session = sees_author && event.session != SessionId::NONE;
        let (version, ending) = match action {
            Action::SetData { version } => (after.map(|_| *version), None),
            Action::DeleteWithSession(ending) => (None, Some(ending.name())),
            _ => (None, None),
        };
        let is_acl = matches!(event.action, Action::SetAcl { .. });
        let data = |side: Option<&Version>| side.filter(|_| !is_acl).map(|side| data(&side.data));
        let acl = |side: Option<&Version>| Some(acl_texts(side.filter(|_| is_acl)?.acl.as_ref()?));
        let bytes = before.zip(after).filter(|_| compares && !is_acl);
        let lines = bytes.and_then(|(old, new)| difference(old.data.bytes()?, new.data.bytes()?));
        Some(Change {
            zxid: event.zxid.to_string(),
            time_ms: event.time_ms,
            operation: action.name(),
            is_in_multi: event.is_in_multi,
            with_session: ending,
            session: has_session.then_some(Session(event.session)),
            address: client.map(|client| client.address.to_string()),
            identities: client.map(|client| client.identities.clone()),
            size: after.and(event.size),
            version,
            is_hidden: !may_read
                || sides.iter().flatten().count() > before.iter().chain(&after).count(),
            before: data(before),
            after: data(after),
            acl_before: acl(before),
            acl_after: acl(after),
            difference: lines.as_deref().map(line_texts),
        })
    }
}

/// Returns the beginning of a value.
fn data(data: &Data) -> api::Data {
    let Some(bytes) = data.bytes() else { return api::Data::default() };
    let shown = &bytes[..bytes.len().min(MOST_DATA_BYTES)];
    let (encoding, text) = match std::str::from_utf8(bytes) {
        Ok(_) => (Encoding::Text, shown.utf8_chunks().map(|chunk| chunk.valid()).collect()),
        Err(_) => (Encoding::Base64, STANDARD.encode(shown)),
    };
    api::Data { encoding, data: Some(text), is_cut_off: Some(shown.len() < bytes.len()) }
}

/// Returns the entries of an ACL. Hashes of passwords are masked for every caller.
fn acl_texts(acl: &AclList) -> Vec<String> {
    let text = |entry: &AclEntry| {
        let identity = Identity::new(&entry.scheme, &entry.id);
        let name = shortened(user_name(&identity), LONGEST_LINE);
        let mask = if &*entry.scheme == "digest" { ":x" } else { "" };
        format!("{}:{name}{mask}:{}", entry.scheme, letters(entry.perms))
    };
    let more = (acl.len() > MOST_ACL_ENTRIES).then(|| "...".to_owned());
    acl.iter().take(MOST_ACL_ENTRIES).map(text).chain(more).collect()
}

/// Returns the first lines of a difference, each behind its sign. `@` stands for lines left out.
fn line_texts(lines: &[Line<'_>]) -> Vec<String> {
    let text = |line: &Line<'_>| {
        let (sign, text) = match line {
            Line::Same(text) => (' ', *text),
            Line::Removed(text) => ('-', *text),
            Line::Added(text) => ('+', *text),
            Line::Skipped => ('@', ""),
        };
        format!("{sign}{}", shortened(text.strip_suffix('\n').unwrap_or(text), LONGEST_LINE))
    };
    let more = (lines.len() > MOST_LINES).then(|| "@".to_owned());
    lines.iter().take(MOST_LINES).map(text).chain(more).collect()
}
