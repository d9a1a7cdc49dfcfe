//! `GET /api/node`: shows a znode with one page of its children.
//!
//! As on the client port, data and children require READ, and the Stat and ACL require READ or
//! ADMIN. Every request carries its own credentials, which are not stored.

use super::children::{self, Order, Page, PageRequest};
use super::value;
use crate::admin::AttachedServer;
use crate::refusal::Refusal;
use oxkeeper_admin_api::console::{Node, Stat, VisibleStat};
use oxkeeper_admin_api::routes::NodeQuery;
use oxkeeper_auth::Identity;
use oxkeeper_proto::{AclList, perms};
use oxkeeper_tree::OwnerKind;

/// What the parameter `parts` can select. The Stat is always included.
const PARTS: [&str; 4] = ["stat", "data", "acl", "children"];
/// Longest data that is shown undecoded, or written.
pub(super) const MAX_DATA_BYTES: usize = 64 << 10;
/// Longest data that is copied under the tree lock. The extra byte tells the decoder that the data
/// exceeds its limit.
const MAX_COPIED_BYTES: usize = oxkeeper_value::MAX_INPUT_BYTES + 1;
/// Longest decoded text. A hex dump of [`MAX_DATA_BYTES`] fits.
const MAX_VIEW_BYTES: usize = 512 << 10;

pub(super) const LOADING: &str = "The server is loading its data. Try again later.";

/// Answers with a znode: metadata, the beginning of its data, ACL, and a page of its children. If
/// `parts` is given, what it does not name stays empty, so that polling the Stat is cheap.
pub(super) fn show(
    attached: &AttachedServer,
    ids: &[Identity],
    query: &NodeQuery,
) -> Result<Node, Refusal> {
    let path = query.path.as_deref().unwrap_or("/");
    let parts: Vec<&str> =
        query.parts.as_deref().map_or(PARTS.to_vec(), |parts| parts.split(',').collect());
    if parts.iter().any(|part| !PARTS.contains(part)) {
        return Err(Refusal::new(
            400,
            "Invalid `parts` parameter: expected stat, data, acl or children.",
        ));
    }
    let order = match query.order.as_deref() {
        None | Some("bytes") => Order::Bytes,
        Some("natural") => Order::Natural,
        Some(_) => {
            return Err(Refusal::new(400, "Invalid `order` parameter: expected bytes or natural."));
        }
    };

    let schemes = &attached.services.schemes;
    let tree = attached.dispatcher.tree();
    if tree.is_placeholder() {
        return Err(Refusal::new(503, LOADING));
    }
    let Some(node) = tree.get(path).filter(|_| path.starts_with('/')) else {
        return Err(Refusal::new(404, "There is no such znode."));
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
        order,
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
    let child_marks = children::marks(&attached.dispatcher, ids, path, &page.names);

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
            .map(|entry| format!("{}:{}:{}", entry.scheme, entry.id, perms::letters(entry.perms)))
            .collect(),
        child_count,
        matching: page.matching,
        first: page.first,
        children: page.names,
        child_marks,
    })
}
