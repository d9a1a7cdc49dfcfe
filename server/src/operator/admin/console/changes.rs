//! `/api/changes`: the change history of a znode, reconstructed from this server's transaction logs
//! and snapshots.
//!
//! The caller needs READ on the current znode or, if it was deleted, on its nearest existing
//! ancestor. The history of deleted znodes stops at a [`VisibilityBarrier`], and each old value
//! requires READ in the ACL of its time. Seeing who made a change requires ADMIN in all of these
//! ACLs. Its address and identities come from the member that the client was connected to.

use super::barrier::{CacheKey, VisibilityBarrier, end_of, is_deletion};
use super::value;
use super::znode::permission_letters;
use crate::operator::admin::AttachedServer;
use crate::operator::client_admin::{Refusal, truncate};
use crate::operator::limits::bypasses_acls;
use oxkeeper_admin_api::Session;
use oxkeeper_admin_api::console::{self as api, Change, ChangeOrGap, Changes};
use oxkeeper_admin_api::members::Transaction;
use oxkeeper_admin_api::routes::ChangesQuery;
use oxkeeper_auth::{Identity, Schemes, user_name};
use oxkeeper_history::{
    Action, Bound, Budget, Data, Detail, Entry, Error, Event, History, Line, Query, Scope, Source,
    Value as Version, difference,
};
use oxkeeper_proto::acl::AclEntry;
use oxkeeper_proto::{AclList, SessionId, Zxid, path, perms};
use std::cell::Cell;
use std::time::{Duration, Instant};

const CHANGES_PER_PAGE: usize = 50;
/// Limits on a search. One that reaches them returns what it has found, and where to continue.
const SEARCH_TIME: Duration = Duration::from_secs(3);
const SEARCH_BYTES: usize = 16 << 20;
/// A search may use a quarter of its memory for the znode, so the budget grows by this many
/// maximum-size znodes.
const LARGEST_ZNODES: usize = 4;
/// Time budget for a page's diffs. The remaining changes are shown without one.
const DIFF_TIME: Duration = Duration::from_millis(500);
/// Limits on the displayed part of a value, an ACL and a diff.
const MAX_DATA_BYTES: usize = 16 << 10;
const MAX_ACL_ENTRIES: usize = 20;
const MAX_LINES: usize = 100;
const MAX_LINE_CHARS: usize = 500;

/// Answers with a page of changes, newest first.
pub(super) fn respond(
    attached: &AttachedServer,
    ids: &[Identity],
    parameters: &ChangesQuery,
) -> Result<Changes, Refusal> {
    let path = parameters.path.as_deref().unwrap_or("/");
    path::validate(path).map_err(|error| Refusal(400, format!("Invalid path: {error}.")))?;
    let until = parameters.until.as_deref().filter(|text| !text.is_empty()).map(parse_zxid);
    let until = until.transpose()?;

    let is_stopping = || attached.services.is_stopping();
    let mut page = attached.searches.run(is_stopping, || search(attached, ids, path, until))?;

    // This is outside the throttle, where waiting for a slow member would delay other searches.
    add_authors(attached, &mut page);
    Ok(page)
}

/// Names the clients of the changes that show their session. The same permission covers both.
fn add_authors(attached: &AttachedServer, page: &mut Changes) {
    // A multi may have any number of changes, but they share a transaction.
    let mut transactions: Vec<Transaction> =
        page.changes.iter().filter_map(transaction_of).collect();
    transactions.dedup();

    let found = attached.client_admin.authors(&transactions);
    page.missing = found.missing;
    for entry in &mut page.changes {
        let author = transaction_of(entry).and_then(|it| found.by_zxid.get(&it.zxid));
        if let (ChangeOrGap::Change(change), Some(author)) = (entry, author) {
            change.address = Some(author.item.address.clone());
            change.identities = Some(author.item.identities.clone());
            change.member = author.member;
        }
    }
}

/// Returns the transaction of a change that shows its session.
fn transaction_of(entry: &ChangeOrGap) -> Option<Transaction> {
    let ChangeOrGap::Change(change) = entry else { return None };
    let zxid = Zxid::from_hex(&change.zxid)?;
    Some(Transaction { session: change.session?, zxid: zxid.0, time_ms: change.time_ms })
}

fn search(
    attached: &AttachedServer,
    ids: &[Identity],
    path: &str,
    until: Option<Zxid>,
) -> Result<Changes, Refusal> {
    let services = &attached.services;
    if !services.status.get().is_serving() {
        let text = "This server has no leader, so it cannot tell which changes were committed. \
                    Run `oxkeeper history` to read its data files directly.";
        return Err(Refusal(503, text.to_owned()));
    }
    let reader = Reader::authorize(attached, ids, path)?;

    let deadline = Cell::new(Instant::now() + SEARCH_TIME);
    let proceed = || Instant::now() < deadline.get() && !services.is_stopping();
    let source = Source::new(
        services.data.current_path(&services.config.snap_dir()),
        services.data.current_path(&services.config.log_dir()),
    );
    let largest = services.config.jute_max_buffer_bytes as usize;
    let budget =
        Budget { memory_bytes: SEARCH_BYTES + LARGEST_ZNODES * largest, proceed: &proceed };
    let failed = |error: Error| reader.refusal_for(&error);
    let history = History::open(&source, budget).map_err(failed)?;
    let history_start = history.first_txn().map_err(failed)?;

    // The end of the log may not be committed.
    let until = until.map_or(reader.last, |until| until.min(reader.last));
    let query = Query {
        scope: Scope::node(path),
        session: None,
        since: None,
        until: Some(Bound::Zxid(until)),
        detail: Detail::Differences,
        with_clients: reader.is_admin,
    };
    let page = history.latest(&query, CHANGES_PER_PAGE).map_err(failed)?;

    // Entries from before the current znode need a barrier, which takes a second search.
    let (live, past) = page.entries.split_at(reader.count_unrestricted(&page.entries));
    let past_older = page.older.filter(|older| !reader.is_unrestricted(*older));
    let mut barrier = reader.barrier;
    let oldest = past.iter().filter_map(zxid_of).chain(past_older).min();
    let since = oldest.map(|oldest| oldest.max(barrier.hides_all_through.next()));
    let mut is_postponed = false;
    if let Some(since) = since.filter(|since| *since <= reader.horizon) {
        deadline.set(Instant::now() + SEARCH_TIME);
        let cache_key = CacheKey { path: path.to_owned(), ids: ids.to_vec(), history_start };
        let permits = |acl: Option<&AclList>, permission| reader.permits(acl, permission);
        match attached.barriers.find(&history, cache_key, since..=reader.horizon, &permits) {
            Err(Error::Stopped | Error::TooLarge) if reader.is_unrestricted(until) => {
                is_postponed = true;
            }
            found => barrier = barrier.merge(found.map_err(failed)?),
        }
    }

    let mut older = page.older;
    if is_postponed {
        // The current znode needs no barrier. The next page continues the search.
        barrier.hides_all_through = reader.horizon;
        older = Some(Zxid(reader.horizon.0 - 1));
    } else if past_older.is_some_and(|at| at <= barrier.zxid() && !barrier.shows_deletion_at(at)) {
        older = None;
    }

    let diff_deadline = Instant::now() + DIFF_TIME;
    let mut changes = reader.changes(live, VisibilityBarrier::default(), diff_deadline);
    changes.extend(reader.changes(past, barrier, diff_deadline));
    Ok(Changes {
        path: path.to_owned(),
        changes,
        older: older.map(|zxid| zxid.to_string()),
        known_since_ms: history_start.as_ref().map(|moment| moment.time_ms),
        known_since_zxid: history_start.as_ref().map(|moment| moment.zxid.to_string()),
        missing: Vec::new(),
    })
}

fn zxid_of(entry: &Entry) -> Option<Zxid> {
    match entry {
        Entry::Event(event) => Some(event.zxid),
        Entry::Gap(gap) => Some(end_of(gap)),
        Entry::SessionLogEntry(_) => None,
    }
}

fn parse_zxid(text: &str) -> Result<Zxid, Refusal> {
    Zxid::from_hex(text).ok_or_else(|| {
        Refusal(400, "Invalid until parameter: expected a zxid such as 0x10000002a.".to_owned())
    })
}

/// A caller who may read the znode today.
struct Reader<'a> {
    schemes: &'a Schemes,
    ids: &'a [Identity],
    /// Whether it has ADMIN today.
    is_admin: bool,
    bypasses_acls: bool,
    /// The last zxid to which the current ACLs apply.
    last: Zxid,
    /// The zxid that created the znode, if it exists.
    czxid: Option<Zxid>,
    /// Neither the path nor an ancestor was deleted after this transaction.
    horizon: Zxid,
    /// What the ACLs of the current ancestors hide.
    barrier: VisibilityBarrier,
}

impl<'a> Reader<'a> {
    /// Checks the current ACLs.
    fn authorize(
        attached: &'a AttachedServer,
        ids: &'a [Identity],
        path: &str,
    ) -> Result<Self, Refusal> {
        let schemes = &*attached.services.schemes;
        let tree = attached.dispatcher.tree();
        let nodes: Vec<_> =
            tree.nodes_on_path(path).map(|node| (node.acl().clone(), node.stat())).collect();
        let czxid = tree.get(path).map(|node| Zxid(node.stat().czxid));
        let last = tree.last_zxid();
        drop(tree);

        let nearest = nodes.last().filter(|(acl, _)| schemes.permits(acl, perms::READ, ids));
        let Some((acl, stat)) = nearest else {
            let text = "Permission denied: READ is required on this znode or, if it was deleted, \
                        on its nearest existing ancestor.";
            return Err(Refusal(403, text.to_owned()));
        };

        // An ancestor guarded the path until its child was created, which must not widen access.
        let denied_until = |permission| {
            let pair = nodes.windows(2).rfind(|pair| !schemes.permits(&pair[0].0, permission, ids));
            pair.map_or(Zxid::ZERO, |pair| Zxid(pair[1].1.czxid))
        };
        let barrier = VisibilityBarrier {
            hides_all_through: denied_until(perms::READ),
            hides_authors_through: denied_until(perms::ADMIN),
            ..VisibilityBarrier::default()
        };

        Ok(Self {
            schemes,
            ids,
            is_admin: schemes.permits(acl, perms::ADMIN, ids),
            bypasses_acls: bypasses_acls(schemes, ids),
            last,
            czxid,
            horizon: czxid.unwrap_or(Zxid(stat.pzxid)),
            barrier,
        })
    }

    /// Checks an old ACL. An unknown one admits only those whom every ACL admits.
    fn permits(&self, acl: Option<&AclList>, permission: i32) -> bool {
        acl.map_or(self.bypasses_acls, |acl| self.schemes.permits(acl, permission, self.ids))
    }

    /// Returns whether the state after a transaction needs no barrier.
    fn is_unrestricted(&self, zxid: Zxid) -> bool {
        self.bypasses_acls || self.czxid.is_some_and(|czxid| zxid >= czxid)
    }

    /// Returns how many of the newest entries need no barrier.
    fn count_unrestricted(&self, entries: &[Entry]) -> usize {
        // The multi that created the current znode may have deleted an earlier one.
        let is_past = |entry: &Entry| {
            zxid_of(entry).is_some_and(|zxid| !self.is_unrestricted(zxid))
                || (!self.bypasses_acls
                    && matches!(entry, Entry::Event(event) if is_deletion(event)))
        };
        entries.iter().position(is_past).unwrap_or(entries.len())
    }

    /// Returns the entries, which are sorted newest first, down to a barrier.
    fn changes(
        &self,
        entries: &[Entry],
        barrier: VisibilityBarrier,
        diff_deadline: Instant,
    ) -> Vec<ChangeOrGap> {
        let mut changes = Vec::new();
        for entry in entries {
            match entry {
                Entry::Event(event) => {
                    let is_visible = event.zxid > barrier.zxid();
                    if is_visible || (is_deletion(event) && barrier.shows_deletion_at(event.zxid)) {
                        let change = self.change(event, barrier, Instant::now() < diff_deadline);
                        changes.push(ChangeOrGap::Change(Box::new(change)));
                        if !is_visible {
                            break;
                        }
                    }
                }
                Entry::Gap(gap) if end_of(gap) >= barrier.zxid() => {
                    changes.push(ChangeOrGap::Gap { gap: gap.to_string() });
                }
                Entry::Gap(_) | Entry::SessionLogEntry(_) => {}
            }
        }
        changes
    }

    fn refusal_for(&self, error: &Error) -> Refusal {
        let cause = match error {
            Error::Stopped | Error::TooLarge => {
                "The history search reached its time or memory limit. A retry may get further."
                    .to_owned()
            }
            _ => format!("Cannot search the transaction logs: {error}."),
        };
        Refusal(503, format!("{cause} Try `oxkeeper history` on this server's host."))
    }

    /// Returns what the caller may know of an event.
    fn change(&self, event: &Event, barrier: VisibilityBarrier, with_diff: bool) -> Change {
        let may_read = event.zxid > barrier.zxid();
        let action = if may_read { &event.action } else { &Action::Delete };
        let versions = [event.before.as_ref(), event.after.as_ref()];
        let [before, after] = versions.map(|version| {
            version.filter(|version| may_read && self.permits(version.acl.as_ref(), perms::READ))
        });

        let mut known = versions.into_iter().flatten().peekable();
        let sees_author = self.is_admin
            && may_read
            && event.zxid > barrier.hides_authors_through
            && known.peek().is_some()
            && known.all(|version| self.permits(version.acl.as_ref(), perms::ADMIN));
        let has_session = sees_author && event.session != SessionId::NONE;

        let (new_version, ending) = match action {
            Action::SetData { version } => (after.map(|_| *version), None),
            Action::DeleteWithSession(ending) => (None, Some(ending.name())),
            _ => (None, None),
        };
        let is_acl = matches!(event.action, Action::SetAcl { .. });
        let data = |version: Option<&Version>| {
            version.filter(|_| !is_acl).map(|version| data(&version.data))
        };
        let acl =
            |version: Option<&Version>| Some(acl_texts(version.filter(|_| is_acl)?.acl.as_ref()?));
        let bytes = before.zip(after).filter(|_| with_diff && !is_acl);
        let lines = bytes.and_then(|(old, new)| difference(old.data.bytes()?, new.data.bytes()?));

        Change {
            zxid: event.zxid.to_string(),
            time_ms: event.time_ms,
            operation: action.name(),
            is_in_multi: event.is_in_multi,
            with_session: ending,
            session: has_session.then_some(Session(event.session)),
            // `add_authors` fills these in.
            address: None,
            identities: None,
            member: None,
            size: after.and(event.size),
            version: new_version,
            is_hidden: !may_read
                || versions.iter().flatten().count() > before.iter().chain(&after).count(),
            before: data(before),
            after: data(after),
            acl_before: acl(before),
            acl_after: acl(after),
            difference: lines.as_deref().map(line_texts),
        }
    }
}

/// Returns the beginning of a value.
fn data(data: &Data) -> api::Data {
    let Some(bytes) = data.bytes() else { return api::Data::default() };
    let (encoding, text) = value::encode(bytes, MAX_DATA_BYTES);
    api::Data {
        encoding,
        data: Some(text),
        is_cut_off: Some(bytes.len() > MAX_DATA_BYTES),
        view: Some(value::view(bytes, MAX_DATA_BYTES)),
    }
}

/// Returns the entries of an ACL. Hashes of passwords are masked for every caller.
fn acl_texts(acl: &AclList) -> Vec<String> {
    let text = |entry: &AclEntry| {
        let identity = Identity::new(&entry.scheme, &entry.id);
        let name = truncate(user_name(&identity), MAX_LINE_CHARS);
        let mask = if &*entry.scheme == "digest" { ":x" } else { "" };
        format!("{}:{name}{mask}:{}", entry.scheme, permission_letters(entry.perms))
    };
    let ellipsis = (acl.len() > MAX_ACL_ENTRIES).then(|| "...".to_owned());
    acl.iter().take(MAX_ACL_ENTRIES).map(text).chain(ellipsis).collect()
}

/// Returns the first lines of a diff, each prefixed with its sign. `@` marks omitted lines.
fn line_texts(lines: &[Line<'_>]) -> Vec<String> {
    let text = |line: &Line<'_>| {
        let (sign, text) = match line {
            Line::Same(text) => (' ', *text),
            Line::Removed(text) => ('-', *text),
            Line::Added(text) => ('+', *text),
            Line::Skipped => ('@', ""),
        };
        format!("{sign}{}", truncate(text.strip_suffix('\n').unwrap_or(text), MAX_LINE_CHARS))
    };
    let ellipsis = (lines.len() > MAX_LINES).then(|| "@".to_owned());
    lines.iter().take(MAX_LINES).map(text).chain(ellipsis).collect()
}
