//! `/api/node`: shows a znode with one page of its children, and creates, updates or deletes znodes
//! for the web console.
//!
//! As on the client port, data and children require READ, and the Stat and ACL require READ or
//! ADMIN. Every request carries its own credentials, which are not stored.

use super::value;
use crate::dispatch::dispatcher::Dispatcher;
use crate::operator::admin::authorization::Refusal;
use crate::operator::admin::{AttachedServer, answer, refuse};
use crate::operator::loopback::{self, Change, ChangeError};
use oxkeeper_admin_api::console::{EditResponse, Node, Stat, VisibleStat};
use oxkeeper_admin_api::routes::{EditQuery, NodeQuery};
use oxkeeper_auth::{Identity, user_name};
use oxkeeper_monitor::admin::http::{Body, Request, Response};
use oxkeeper_proto::{AclList, ErrorCode, perms};
use oxkeeper_tree::OwnerKind;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// What the parameter `parts` can select. The Stat is always included.
const PARTS: [&str; 4] = ["stat", "data", "acl", "children"];
/// Children on a page.
const PAGE: usize = 200;
/// Chunks of a child list to scan per acquisition of the tree lock: some ten thousand names, in
/// less than a millisecond.
const CHUNKS_PER_SLICE: usize = 32;
/// Longest data that is shown undecoded, or written.
const MAX_DATA_BYTES: usize = 64 << 10;
/// Longest data that is copied under the tree lock. The extra byte tells the decoder that the data
/// exceeds its limit.
const MAX_COPIED_BYTES: usize = oxkeeper_value::MAX_INPUT_BYTES + 1;
/// Longest decoded text. A hex dump of [`MAX_DATA_BYTES`] fits.
const MAX_VIEW_BYTES: usize = 512 << 10;

/// A substring filter and pagination cursors for child names. An empty string means unset.
struct PageRequest<'a> {
    filter: &'a str,
    after: &'a str,
    before: &'a str,
}

/// Children in the order of their names.
#[derive(Debug, Default, PartialEq, Eq)]
struct Page {
    names: Vec<String>,
    /// Number of all children with the text in their names.
    matching: usize,
    /// Number of those that come before this page.
    first: usize,
}

impl PageRequest<'_> {
    /// Selects the page in one pass over the children of a node. Transactions continue meanwhile.
    fn page(&self, dispatcher: &Dispatcher, path: &str, czxid: i64) -> Page {
        let mut page = Page::default();
        let mut part = 0;
        'all: loop {
            let tree = dispatcher.tree();
            let Some(node) = tree.get(path).filter(|node| node.stat().czxid == czxid) else {
                break;
            };
            for _ in 0..CHUNKS_PER_SLICE {
                let Some(names) = node.children_page(part) else { break 'all };
                self.add(&mut page, names);
                part += 1;
            }
        }
        self.finish(page)
    }

    /// Adds some of the children. The page holds no more names than it shows, whatever their
    /// number.
    fn add<'a>(&self, page: &mut Page, children: impl Iterator<Item = &'a str>) {
        let goes_back = !self.before.is_empty();
        // The names closest to the cursor. The farthest is on top of the heap and is evicted first.
        let (mut next, mut previous) = (BinaryHeap::new(), BinaryHeap::new());
        for name in children.filter(|name| self.filter.is_empty() || name.contains(self.filter)) {
            page.matching += 1;
            if goes_back && name < self.before {
                page.first += 1;
                keep_nearest(&mut previous, Reverse(name));
            } else if !goes_back && name > self.after {
                keep_nearest(&mut next, name);
            } else if !goes_back {
                page.first += 1;
            }
        }
        page.names.extend(
            next.into_iter()
                .chain(previous.into_iter().map(|Reverse(name)| name))
                .map(str::to_owned),
        );
        page.names.sort_unstable();
        let too_many = page.names.len().saturating_sub(PAGE);
        if goes_back {
            page.names.drain(..too_many);
        } else {
            page.names.truncate(PAGE);
        }
    }

    /// Corrects `first`, which includes the page's own names when paging backwards.
    fn finish(&self, page: Page) -> Page {
        let own = if self.before.is_empty() { 0 } else { page.names.len() };
        Page { first: page.first - own, ..page }
    }
}

fn keep_nearest<T: Ord>(nearest: &mut BinaryHeap<T>, name: T) {
    if nearest.len() < PAGE {
        nearest.push(name);
    } else if nearest.peek().is_some_and(|farthest| name < *farthest) {
        nearest.pop();
        nearest.push(name);
    }
}

pub const LOADING: &str = "The server is loading its data. Try again later.";

/// Answers with a znode: metadata, the beginning of its data, ACL, and a page of its children. If
/// `parts` is given, what it does not name stays empty, so that polling the Stat is cheap.
pub fn show(
    attached: &AttachedServer,
    ids: &[Identity],
    query: &NodeQuery,
) -> Result<Node, Refusal> {
    let path = query.path.as_deref().unwrap_or("/");
    let parts: Vec<&str> =
        query.parts.as_deref().map_or(PARTS.to_vec(), |parts| parts.split(',').collect());
    if parts.iter().any(|part| !PARTS.contains(part)) {
        return Err((400, "Invalid `parts` parameter: expected stat, data, acl or children."));
    }

    let schemes = &attached.services.schemes;
    let tree = attached.dispatcher.tree();
    if tree.is_placeholder() {
        return Err((503, LOADING));
    }
    let Some(node) = tree.get(path).filter(|_| path.starts_with('/')) else {
        return Err((404, "There is no such znode."));
    };
    let may_read = schemes.permits(node.acl(), perms::READ, ids);
    let may_see_acl = may_read || schemes.permits(node.acl(), perms::ADMIN, ids);
    let stat = node.stat();
    let is_ephemeral = may_see_acl && matches!(node.owner_kind(), OwnerKind::Ephemeral(_));
    let child_count = if may_see_acl { node.child_count() } else { 0 };
    let data: Option<Vec<u8>> = (may_read && parts.contains(&"data"))
        .then(|| node.data().map(|data| data[..data.len().min(MAX_COPIED_BYTES)].to_vec()))
        .flatten();
    let acl: Option<AclList> =
        (may_see_acl && parts.contains(&"acl")).then(|| schemes.mask_digests(node.acl(), ids));
    let page_request = PageRequest {
        filter: query.filter.as_deref().unwrap_or_default(),
        after: query.after.as_deref().unwrap_or_default(),
        before: query.before.as_deref().unwrap_or_default(),
    };
    drop(tree);
    let page = if may_read && parts.contains(&"children") {
        page_request.page(&attached.dispatcher, path, stat.czxid)
    } else {
        Page::default()
    };
    let data = data.as_deref();
    let is_truncated = data.is_some_and(|data| data.len() > MAX_DATA_BYTES);
    let view = data.map(|data| value::view(data, MAX_VIEW_BYTES));
    let hex =
        data.map(|data| oxkeeper_value::hex_dump(&data[..data.len().min(MAX_DATA_BYTES)]).text);
    let (encoding, data) = data.map(|data| value::encode(data, MAX_DATA_BYTES)).unzip();
    let stat = may_see_acl.then(|| Stat {
        czxid: format!("{:#x}", stat.czxid),
        mzxid: format!("{:#x}", stat.mzxid),
        pzxid: format!("{:#x}", stat.pzxid),
        ephemeral_owner: format!("{:#x}", stat.ephemeral_owner),
        ctime: stat.ctime,
        mtime: stat.mtime,
        version: stat.version,
        cversion: stat.cversion,
        acl_version: stat.aversion,
        data_length: stat.data_length,
        num_children: stat.num_children,
    });
    let entries = acl.iter().flat_map(|acl| acl.iter());
    Ok(Node {
        path: path.to_owned(),
        may_read,
        is_ephemeral,
        stat: VisibleStat { stat },
        encoding,
        data,
        is_cut_off: is_truncated,
        view,
        hex,
        acl: entries
            .map(|entry| {
                format!("{}:{}:{}", entry.scheme, entry.id, permission_letters(entry.perms))
            })
            .collect(),
        child_count,
        matching: page.matching,
        first: page.first,
        children: page.names,
    })
}

/// Returns permissions in the letters of zkCli.
pub(super) fn permission_letters(bits: i32) -> String {
    [
        (perms::CREATE, 'c'),
        (perms::DELETE, 'd'),
        (perms::READ, 'r'),
        (perms::WRITE, 'w'),
        (perms::ADMIN, 'a'),
    ]
    .into_iter()
    .filter(|(bit, _)| bits & bit != 0)
    .map(|(_, letter)| letter)
    .collect()
}

/// Creates, changes or deletes a znode as the user of the request.
pub fn edit(
    attached: &AttachedServer,
    ids: Vec<Identity>,
    request: &Request,
    body: &mut Body<'_, '_>,
) -> Response {
    let query: EditQuery = request.parameters();
    let (Some(path), Some(what)) = (query.path.as_deref(), query.action.as_deref()) else {
        return refuse(400, "The parameters `path` and `do` are required.");
    };
    // CSRF protection: a cross-site request also has the browser's address and certificate, but
    // cannot set this header.
    if !request.header("authorization").is_some_and(|authorization| {
        authorization.starts_with("digest ") || authorization == "x509"
    }) {
        return refuse(401, "Authentication is required to edit znodes.");
    }
    if !path.starts_with('/') || path.len() < 2 {
        return refuse(400, "The path must begin with a slash, and the root cannot be changed.");
    }
    let version = match query.version.as_deref().map_or(Ok(-1), str::parse) {
        Ok(version) => version,
        Err(_) => return refuse(400, "Invalid version: expected an integer."),
    };
    let czxid = match query.czxid.as_deref().map(parse_zxid) {
        Some(None) => return refuse(400, "Invalid czxid: expected a number such as 0x2a."),
        czxid => czxid.flatten(),
    };
    let Ok(data) = body.read_all(MAX_DATA_BYTES) else {
        return refuse(413, "The request body is unreadable or larger than 64 KB.");
    };
    let parent = match path.rfind('/') {
        Some(0) | None => "/",
        Some(slash) => &path[..slash],
    };
    let change = match what {
        "create" => match attached.dispatcher.tree().get(parent) {
            Some(node) => Change::Create { data: &data, acl: node.acl().clone() },
            None => return refuse(404, "The parent znode does not exist."),
        },
        "set" => Change::Set { data: &data, version },
        "delete" => Change::Delete { version },
        _ => return refuse(400, "Invalid `do` parameter: expected create, set or delete."),
    };
    let users: Vec<&str> = ids
        .iter()
        .filter(|identity| !matches!(&*identity.scheme, "ip" | "super"))
        .map(user_name)
        .collect();
    log::info!("Console: {} {what}s {path} as {}", request.peer, users.join(","));

    let tasks = &attached.tasks;
    let outcome = match czxid {
        Some(czxid) => {
            let check = || check_czxid(attached, &ids, path, czxid);
            loopback::execute_checked_change(tasks, request.peer, ids.clone(), path, &change, check)
        }
        None => loopback::execute_change(tasks, request.peer, ids, path, &change),
    };
    match outcome {
        Ok(()) => answer(Ok(EditResponse { done: true })),
        Err(ChangeError::Refused(ErrorCode::BAD_VERSION)) => refuse(
            409,
            "Version conflict: the znode has changed since you loaded it. Reload it and try \
                 again.",
        ),
        Err(ChangeError::Refused(ErrorCode::NODE_EXISTS)) => {
            refuse(409, "The znode already exists.")
        }
        Err(ChangeError::Refused(ErrorCode::NO_NODE)) => refuse(404, "There is no such znode."),
        Err(ChangeError::Refused(ErrorCode::NOT_EMPTY)) => {
            refuse(409, "Cannot delete a znode that has children.")
        }
        Err(ChangeError::Refused(ErrorCode::NO_AUTH)) => {
            refuse(403, "Permission denied by the ACL.")
        }
        Err(ChangeError::Refused(error)) => {
            refuse(409, &format!("The request failed with ZooKeeper error code {}.", error.0))
        }
        Err(ChangeError::Unreachable(error)) => {
            refuse(500, &format!("The request to the server failed: {error}."))
        }
    }
}

fn parse_zxid(text: &str) -> Option<i64> {
    u64::from_str_radix(text.strip_prefix("0x")?, 16).ok().map(u64::cast_signed)
}

/// Detects a znode that was deleted and created again, which can have the same version.
fn check_czxid(
    attached: &AttachedServer,
    ids: &[Identity],
    path: &str,
    czxid: i64,
) -> Result<(), ErrorCode> {
    let tree = attached.dispatcher.tree();
    let node = tree.get(path).ok_or(ErrorCode::NO_NODE)?;

    // The result would reveal a part of the Stat.
    let permits = |permission| attached.services.schemes.permits(node.acl(), permission, ids);
    if !permits(perms::READ) && !permits(perms::ADMIN) {
        return Err(ErrorCode::NO_AUTH);
    }

    if node.stat().czxid == czxid { Ok(()) } else { Err(ErrorCode::BAD_VERSION) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(
        filter: &str,
        after: &str,
        before: &str,
        names: &[String],
    ) -> (usize, usize, Option<String>, Option<String>) {
        let (page_request, mut page) = (PageRequest { filter, after, before }, Page::default());
        names
            .chunks(70)
            .for_each(|part| page_request.add(&mut page, part.iter().map(String::as_str)));
        let page = page_request.finish(page);
        assert!(page.names.len() <= PAGE && page.names.is_sorted());
        (page.matching, page.first, page.names.first().cloned(), page.names.last().cloned())
    }

    #[test]
    fn children_are_paginated_forwards_and_backwards() {
        // An order that is not that of the names.
        let names: Vec<String> =
            (0..1000).map(|number| format!("n{:03}", number * 7 % 1000)).collect();
        let name = |number: usize| Some(format!("n{number:03}"));
        assert_eq!(page("", "", "", &names), (1000, 0, name(0), name(199)));
        assert_eq!(page("", "n199", "", &names), (1000, 200, name(200), name(399)));
        assert_eq!(page("", "", "n400", &names), (1000, 200, name(200), name(399)));
        assert_eq!(page("", "", "n100", &names), (1000, 0, name(0), name(99)));
        assert_eq!(page("", "n999", "", &names), (1000, 1000, None, None));
        assert_eq!(page("99", "n500", "", &names), (19, 5, name(599), name(999)));
        assert_eq!(page("none", "", "", &names), (0, 0, None, None));
    }
}
