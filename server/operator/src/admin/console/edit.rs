//! `POST /api/node`: creates, updates or deletes a znode for the web console. The change goes
//! through a [`loopback`] session, so it is authorised and audited like a client's.

use super::znode::MAX_DATA_BYTES;
use crate::admin::{AttachedServer, answer, refuse};
use crate::loopback::{self, Change, ChangeError};
use oxkeeper_admin_api::console::EditResponse;
use oxkeeper_admin_api::routes::EditQuery;
use oxkeeper_auth::{Identity, user_name};
use oxkeeper_monitor::admin::http::{Body, Request, Response};
use oxkeeper_proto::{ErrorCode, perms};

/// Creates, changes or deletes a znode as the user of the request.
pub(super) fn handle(
    attached: &AttachedServer,
    ids: Vec<Identity>,
    request: &Request,
    body: &mut Body<'_, '_>,
) -> Response {
    let query: EditQuery = request.parameters();
    let (Some(path), Some(action)) = (query.path.as_deref(), query.action.as_deref()) else {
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
    if let Err(error) = oxkeeper_proto::path::validate(path) {
        return refuse(400, &format!("Invalid path: {error}."));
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

    let parent = oxkeeper_proto::path::parent(path);
    let change = match action {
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
        .filter(|identity| &*identity.scheme != "ip" && !identity.is_super())
        .map(user_name)
        .collect();
    log::info!("Console: {} {action}s {path} as {}", request.peer, users.join(","));

    // The change is sent right after the check.
    let mut was_sent = false;
    let check = || {
        if let Some(czxid) = czxid {
            check_czxid(attached, &ids, path, czxid)?;
        }
        was_sent = true;
        Ok(())
    };
    let tasks = &attached.tasks;
    let outcome =
        loopback::execute_checked_change(tasks, request.peer, ids.clone(), path, &change, check);
    response_for(outcome, was_sent)
}

fn response_for(outcome: Result<(), ChangeError>, was_sent: bool) -> Response {
    match outcome {
        Ok(()) => answer(Ok(EditResponse { done: true })),
        Err(ChangeError::Refused(ErrorCode::BAD_VERSION)) => refuse(
            409,
            "Version conflict: the znode has changed since you loaded it. Reload it and try again.",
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
        Err(ChangeError::Refused(ErrorCode::NO_CHILDREN_FOR_EPHEMERALS)) => {
            refuse(409, "An ephemeral znode cannot have children (NoChildrenForEphemerals).")
        }
        Err(ChangeError::Refused(code)) => {
            refuse(409, &format!("The server rejected the change: {}.", loopback::error_name(code)))
        }
        Err(ChangeError::Unreachable(error)) if was_sent => refuse(
            503,
            &format!(
                "The change was not confirmed: {error}. It may still take effect, so check the \
                 znode before you try again."
            ),
        ),
        Err(ChangeError::Unreachable(error)) => refuse(
            503,
            &format!(
                "Nothing was changed: {error}. Check that this server has a quorum and accepts \
                 writes."
            ),
        ),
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

    // The result reveals whether the czxid matches, so it requires READ or ADMIN, like the Stat.
    let permits = |permission| attached.services.schemes.permits(node.acl(), permission, ids);
    if !permits(perms::READ) && !permits(perms::ADMIN) {
        return Err(ErrorCode::NO_AUTH);
    }

    if node.stat().czxid == czxid { Ok(()) } else { Err(ErrorCode::BAD_VERSION) }
}
