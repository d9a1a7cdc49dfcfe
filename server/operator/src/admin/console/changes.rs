//! `/api/changes`: the change history of a znode, reconstructed from this server's transaction logs
//! and snapshots.
//!
//! The caller needs READ on the current znode or, if it was deleted, on its nearest existing
//! ancestor. The history of deleted znodes stops at a [`VisibilityBarrier`], and each old value
//! requires READ in the ACL of its time. Seeing who made a change requires ADMIN in all of these
//! ACLs. The address and identities of that client, the *author*, come from the member that the
//! client was connected to.
//!
//! A history entry is *unrestricted* if no barrier applies to it: it belongs to the znode that
//! exists now, or the caller bypasses all ACLs. All other entries are *restricted*.

use super::barrier::{CacheKey, VisibilityBarrier, end_of, is_deletion};
use super::value;
use crate::admin::AttachedServer;
use crate::client_admin::truncate;
use crate::limits::bypasses_acls;
use crate::refusal::Refusal;
use oxkeeper_admin_api::Session;
use oxkeeper_admin_api::console::{self as api, Change, ChangeOrGap, Changes};
use oxkeeper_admin_api::members::Transaction;
use oxkeeper_admin_api::routes::ChangesQuery;
use oxkeeper_auth::{Identity, Schemes, user_name};
use oxkeeper_history::{
    Action, Bound, Budget, CloseReason, Data, Detail, Entry, Error, Event, History, Line, Query,
    Scope, Source, Value as Version, difference,
};
use oxkeeper_proto::acl::AclEntry;
use oxkeeper_proto::{AclList, SessionId, Zxid, path, perms};
use std::cell::Cell;
use std::time::{Duration, Instant};

const CHANGES_PER_PAGE: usize = 50;
/// Limits on a search. A search that reaches a limit returns the changes found so far, and the zxid
/// at which to continue.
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
    path::validate(path).map_err(|error| Refusal::new(400, format!("Invalid path: {error}.")))?;
    let until = parameters.until.as_deref().filter(|text| !text.is_empty()).map(parse_zxid);
    let until = until.transpose()?;

    let is_stopping = || attached.services.is_stopping();
    let mut page = attached.searches.run(is_stopping, || search(attached, ids, path, until))?;

    // This is outside the throttle, where waiting for a slow member would delay other searches.
    add_authors(attached, &mut page);
    Ok(page)
}

/// Adds the author's address and identities to each change that shows its session id. No further
/// check is needed, because the session id is shown only to a caller who may see the author.
fn add_authors(attached: &AttachedServer, page: &mut Changes) {
    // A multi may have any number of changes, but they share a transaction.
    let mut transactions: Vec<Transaction> =
        page.changes.iter().filter_map(transaction_of).collect();
    transactions.dedup();

    let authors = attached.client_admin.authors(&transactions);
    page.missing = authors.missing;
    for entry in &mut page.changes {
        let author = transaction_of(entry).and_then(|txn| authors.by_zxid.get(&txn.zxid));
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
    Some(Transaction {
        session: change.session?,
        zxid: zxid.0,
        time_ms: change.time_ms,
        ends_session: change.with_session.is_some_and(|how| how != CloseReason::Closed.name()),
    })
}

/// Reads the newest changes to `path` up to the zxid `until`, and returns what the caller may see
/// of them. The authors are not filled in yet.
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
        return Err(Refusal::new(503, text.to_owned()));
    }
    let reader = Reader::authorize(attached, ids, path)?;

    let deadline = Cell::new(Instant::now() + SEARCH_TIME);
    let proceed = || Instant::now() < deadline.get() && !services.is_stopping();
    let source = Source::new(
        services.data.current_path(&services.config.snap_dir()),
        services.data.current_path(&services.config.log_dir()),
    );
    let max_znode_bytes = services.config.jute_max_buffer_bytes as usize;
    let budget =
        Budget { memory_bytes: SEARCH_BYTES + LARGEST_ZNODES * max_znode_bytes, proceed: &proceed };
    let to_refusal = |error: Error| reader.refusal_for(&error);
    let history = History::open(&source, budget).map_err(to_refusal)?;
    let history_start = history.first_txn().map_err(to_refusal)?;

    // Read one page. The end of the log may not be committed, so the search stops at the last
    // transaction that this server has applied.
    let until = until.map_or(reader.last_applied, |until| until.min(reader.last_applied));
    let query = Query {
        scope: Scope::node(path),
        session: None,
        since: None,
        until: Some(Bound::Zxid(until)),
        detail: Detail::Differences,
        with_clients: reader.is_admin,
    };
    let page = history.latest(&query, CHANGES_PER_PAGE).map_err(to_refusal)?;

    // The entries are sorted newest first, so the unrestricted ones come first.
    let (unrestricted, restricted) =
        page.entries.split_at(reader.count_unrestricted(&page.entries));
    let restricted_next_page = page.older.filter(|older| !reader.is_unrestricted(*older));

    // Restricted entries need a barrier, which takes a second search, for deletions of the path
    // and its ancestors. That search covers the start of the next page too, to decide whether to
    // offer that page. It skips the zxids that the current ancestors already hide.
    let mut barrier = reader.barrier;
    let oldest_restricted = restricted.iter().filter_map(zxid_of).chain(restricted_next_page).min();
    let since = oldest_restricted.map(|oldest| oldest.max(barrier.hides_all_through.next()));
    let mut is_barrier_postponed = false;
    if let Some(since) = since
        && since <= reader.last_possible_deletion
    {
        deadline.set(Instant::now() + SEARCH_TIME);
        let cache_key = CacheKey { path: path.to_owned(), ids: ids.to_vec(), history_start };
        let permits = |acl: Option<&AclList>, permission| reader.permits(acl, permission);
        let range = since..=reader.last_possible_deletion;
        match attached.barriers.find(&history, cache_key, range, &permits) {
            // The search is incomplete, but the page starts in the unrestricted part of the
            // history, which can be returned without a barrier.
            Err(Error::Stopped | Error::TooLarge) if reader.is_unrestricted(until) => {
                is_barrier_postponed = true;
            }
            outcome => barrier = barrier.merge(outcome.map_err(to_refusal)?),
        }
    }

    // Decide where the next page starts.
    let mut next_page = page.older;
    if is_barrier_postponed {
        // The barrier is unknown, so this page hides all restricted entries. The next page starts
        // just before the creation of the current znode, and continues the barrier search.
        barrier.hides_all_through = reader.last_possible_deletion;
        next_page = Some(Zxid(reader.last_possible_deletion.0 - 1));
    } else if let Some(start) = restricted_next_page
        && start <= barrier.zxid()
        && !barrier.shows_deletion_at(start)
    {
        // The barrier would hide the whole next page.
        next_page = None;
    }

    let diff_deadline = Instant::now() + DIFF_TIME;
    let mut changes = reader.changes(unrestricted, VisibilityBarrier::default(), diff_deadline);
    changes.extend(reader.changes(restricted, barrier, diff_deadline));
    Ok(Changes {
        path: path.to_owned(),
        changes,
        older: next_page.map(|zxid| zxid.to_string()),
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
        Refusal::new(
            400,
            "Invalid until parameter: expected a zxid such as 0x10000002a.".to_owned(),
        )
    })
}

/// A caller who has READ on the current znode or, if there is none, on its nearest existing
/// ancestor.
struct Reader<'a> {
    schemes: &'a Schemes,
    ids: &'a [Identity],
    /// Whether the caller also has ADMIN on that znode or ancestor.
    is_admin: bool,
    /// Whether no ACL can deny the caller anything, as for the super user.
    bypasses_acls: bool,
    /// The tree's last zxid at the time when the current ACLs were checked.
    last_applied: Zxid,
    /// The zxid that created the znode, if it exists.
    czxid: Option<Zxid>,
    /// Neither the path nor an ancestor was deleted after this transaction. It is the znode's
    /// czxid or, if the znode does not exist, the pzxid of its nearest existing ancestor.
    last_possible_deletion: Zxid,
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
        let last_applied = tree.last_zxid();
        drop(tree);

        let nearest = nodes.last().filter(|(acl, _)| schemes.permits(acl, perms::READ, ids));
        let Some((acl, stat)) = nearest else {
            let text = "Permission denied: READ is required on this znode or, if it was deleted, \
                        on its nearest existing ancestor.";
            return Err(Refusal::new(403, text.to_owned()));
        };

        // Before a znode on the path was created, its parent was the nearest existing ancestor, so
        // the parent's ACL protected the history. Creating the child must not widen access. If a
        // parent denies a permission, it therefore stays denied up to the child's czxid. The
        // deepest such parent decides.
        let denied_until = |permission| {
            let parents_and_children = nodes.iter().zip(nodes.iter().skip(1));
            for ((parent_acl, _), (_, child_stat)) in parents_and_children.rev() {
                if !schemes.permits(parent_acl, permission, ids) {
                    return Zxid(child_stat.czxid);
                }
            }
            Zxid::ZERO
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
            last_applied,
            czxid,
            last_possible_deletion: czxid.unwrap_or(Zxid(stat.pzxid)),
            barrier,
        })
    }

    /// Checks a permission in an old ACL. If the ACL is unknown (`None`), only a caller who
    /// bypasses all ACLs has the permission.
    fn permits(&self, acl: Option<&AclList>, permission: i32) -> bool {
        acl.map_or(self.bypasses_acls, |acl| self.schemes.permits(acl, permission, self.ids))
    }

    /// Returns whether the state after a transaction needs no barrier.
    fn is_unrestricted(&self, zxid: Zxid) -> bool {
        self.bypasses_acls || self.czxid.is_some_and(|czxid| zxid >= czxid)
    }

    /// Returns how many of the newest entries need no barrier.
    fn count_unrestricted(&self, entries: &[Entry]) -> usize {
        // The multi that created the current znode may also have deleted an earlier znode at this
        // path. That deletion has the current czxid, so the zxid alone does not restrict it.
        let is_restricted = |entry: &Entry| {
            zxid_of(entry).is_some_and(|zxid| !self.is_unrestricted(zxid))
                || (!self.bypasses_acls
                    && matches!(entry, Entry::Event(event) if is_deletion(event)))
        };
        entries.iter().position(is_restricted).unwrap_or(entries.len())
    }

    /// Converts the entries, which are sorted newest first, and omits those that `barrier` hides.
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
                        let with_diff = Instant::now() < diff_deadline;
                        let change = self.change(event, barrier, with_diff);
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
        Refusal::new(503, format!("{cause} Try `oxkeeper history` on this server's host."))
    }

    /// Returns what the caller may know of an event.
    fn change(&self, event: &Event, barrier: VisibilityBarrier, with_diff: bool) -> Change {
        // Of an event behind the barrier, the caller learns only that the znode was deleted.
        let is_visible = event.zxid > barrier.zxid();
        let action = if is_visible { &event.action } else { &Action::Delete };

        // The versions before and after the event each require READ in their own ACL.
        let is_readable =
            |version: &&Version| is_visible && self.permits(version.acl.as_ref(), perms::READ);
        let before = event.before.as_ref().filter(is_readable);
        let after = event.after.as_ref().filter(is_readable);
        let hides_before = event.before.is_some() && before.is_none();
        let hides_after = event.after.is_some() && after.is_none();

        // The author requires ADMIN now, and in the ACL of each known version. If neither version
        // is known, there is no ACL to check and the author stays hidden.
        let mut known_versions = event.before.iter().chain(&event.after).peekable();
        let sees_author = self.is_admin
            && is_visible
            && event.zxid > barrier.hides_authors_through
            && known_versions.peek().is_some()
            && known_versions.all(|version| self.permits(version.acl.as_ref(), perms::ADMIN));
        let shows_session = sees_author && event.session != SessionId::NONE;

        let (new_version, session_ending) = match action {
            Action::SetData { version } if after.is_some() => (Some(*version), None),
            Action::DeleteWithSession(ending) => (None, Some(ending.name())),
            _ => (None, None),
        };

        // A setACL shows the ACLs of the readable versions. Any other event shows their data.
        let is_set_acl = matches!(event.action, Action::SetAcl { .. });
        let shown_data = |version: Option<&Version>| {
            if is_set_acl { None } else { version.map(|version| data(&version.data)) }
        };
        let shown_acl = |version: Option<&Version>| {
            if is_set_acl { version?.acl.as_ref().map(acl_texts) } else { None }
        };
        let compared = if with_diff && !is_set_acl { before.zip(after) } else { None };
        let lines =
            compared.and_then(|(old, new)| difference(old.data.bytes()?, new.data.bytes()?));

        Change {
            zxid: event.zxid.to_string(),
            time_ms: event.time_ms,
            operation: action.name(),
            is_in_multi: event.is_in_multi,
            with_session: session_ending,
            session: shows_session.then_some(Session(event.session)),
            // `add_authors` fills these in.
            address: None,
            identities: None,
            member: None,
            size: if after.is_some() { event.size } else { None },
            version: new_version,
            is_hidden: !is_visible || hides_before || hides_after,
            before: shown_data(before),
            after: shown_data(after),
            acl_before: shown_acl(before),
            acl_after: shown_acl(after),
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
        format!("{}:{name}{mask}:{}", entry.scheme, perms::letters(entry.perms))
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
