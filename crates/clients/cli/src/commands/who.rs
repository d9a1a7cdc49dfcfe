//! `who`: shows a lock's holder, waiters and watchers. On servers without this extension it falls
//! back to ordinary reads, which reveal the owning sessions but not their connections.

use super::admin_rpc::{
    self, client_cells, format_cell, format_duration, format_list, format_optional, table,
};
use super::{Arguments, Context};
use crate::formats::failure::{CallError, Failure};
use crate::formats::path;
use oxkeeper_admin_api::client_admin::{ClientAdminRequest, Owner, Watcher, Who};
use oxkeeper_admin_api::{ErrorResponse, Session, to_value};
use oxkeeper_driver::client::{Operation, reply, wire_text};
use oxkeeper_proto::lock_recipe::{LockNodeName, LockRoles};
use oxkeeper_proto::records::Stat;
use oxkeeper_proto::{ErrorCode, SessionId};
use std::time::{SystemTime, UNIX_EPOCH};

/// Number of requests in flight.
const WINDOW: usize = 128;

pub(super) fn who(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let session = context.session;
    let path = arguments.operand(1);
    let chroot = session.call(path, |zk| Ok(zk.handle().chroot().prefix().to_vec()))?;
    let chroot = crate::formats::text::data(&chroot).into_owned();

    // Sync first, because a server that lags behind the leader would report an earlier holder.
    // Without a leader the sync returns an error code. That code is ignored, because this server's
    // own state is then the best that is available.
    session.sync(path)?;

    let full_path =
        if path == "/" && !chroot.is_empty() { chroot.clone() } else { chroot.clone() + path };
    let refused = |code| Failure::from(CallError::Keeper(code, Some(path.to_owned())));
    let request = ClientAdminRequest::Who { path: full_path };
    let mut response = match admin_rpc::send(context, &request)? {
        Some(Err(ErrorResponse { status: Some(404), .. })) => {
            return Err(refused(ErrorCode::NO_NODE));
        }
        Some(Err(ErrorResponse { status: Some(403), .. })) => {
            return Err(refused(ErrorCode::NO_AUTH));
        }
        Some(response) => without_chroot(admin_rpc::into_result(response)?, &chroot),
        None => from_tree(context, path)?,
    };

    // The id of a session begins with the number of the member that has opened it.
    for row in &mut response.ephemerals {
        row.opened_on = row.session.map(|session| session.0.server_id());
    }
    context.print_result(|| lines(&response).join("\n"), || to_value(&response));
    Ok(())
}

/// Removes the chroot from the paths of a response. A watch above the chroot shows as one on `/`.
fn without_chroot(mut response: Who, chroot: &str) -> Who {
    let owned = response.ephemerals.iter_mut().map(|row| &mut row.path);
    let watched = response.watchers.iter_mut().map(|row| &mut row.path);
    for path in owned.chain(watched).chain([&mut response.path]) {
        let below = path.strip_prefix(chroot).filter(|below| below.starts_with('/'));
        *path = below.unwrap_or("/").to_owned();
    }
    response
}

/// Builds the response from ordinary reads, which reveal the owners but not their connections.
fn from_tree(context: &Context<'_>, path: &str) -> Result<Who, Failure> {
    let (names, stat) = context.session.call(path, |zk| zk.children(path, false))?;
    // Names with their Stats. The empty name stands for the znode at `path` itself.
    let mut owned = vec![("", Some(stat))];
    owned.extend(child_stats(context, path, &names)?);

    let lock_name = |name: &str| LockNodeName::of(name, &stat);
    let owner = |stat: &Option<Stat>| {
        stat.map(|stat| SessionId(stat.ephemeral_owner)).filter(|id| *id != SessionId::NONE)
    };
    let is_lock =
        owned.iter().any(|(name, stat)| owner(stat).is_some() && lock_name(name).is_contender());
    // Keep znodes with an owner, persistent znodes that their names identify as part of a lock, and
    // unreadable znodes whose names have a sequence number.
    owned.retain(|(name, stat)| match stat {
        Some(stat) if stat.ephemeral_owner != 0 => true,
        Some(_) => lock_name(name).is_unambiguous() || (is_lock && lock_name(name).is_contender()),
        None => lock_name(name).sequence.is_some(),
    });
    owned.sort_by_key(|(name, stat)| {
        lock_name(name).rank(stat.as_ref().map_or(0, |stat| stat.czxid))
    });

    let now_ms =
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64;
    // Only its siblings show whether a sequential znode holds a lock or waits for it.
    let may_be_sequential = path.ends_with(|last: char| last.is_ascii_digit());
    let own_role = if may_be_sequential { "owner" } else { "holder" };
    let mut roles = LockRoles::default();
    let row = |(name, stat): &(&str, Option<Stat>)| Owner {
        role: if name.is_empty() { own_role } else { roles.next(lock_name(name), owner(stat)) }
            .to_owned(),
        path: if name.is_empty() { path.to_owned() } else { path::child(path, name) },
        sequence: lock_name(name).sequence,
        session: owner(stat).map(Session),
        age_ms: stat.map(|stat| (now_ms - stat.ctime).max(0)),
        ..Owner::default()
    };
    let ephemerals: Vec<Owner> = owned.iter().map(row).collect();
    let ephemeral_count = count_ephemerals(&ephemerals);
    Ok(Who { path: path.to_owned(), ephemerals, ephemeral_count, ..Who::default() })
}

/// Returns the children that still exist. A Stat is `None` if the ACL hides it.
fn child_stats<'a>(
    context: &Context<'_>,
    path: &str,
    names: &'a [String],
) -> Result<Vec<(&'a str, Option<Stat>)>, CallError> {
    let session = context.session;
    let mut stats = Vec::new();
    for names in names.chunks(WINDOW) {
        let send = |name: &String| {
            let child = path::child(path, name);
            session.send(&Operation::Exists { path: &wire_text(&child), watch: None }, path)
        };
        let in_flight = names.iter().map(send).collect::<Result<Vec<_>, _>>()?;

        for (name, pending) in names.iter().zip(in_flight) {
            match pending.wait().map_err(session.error_at(path)) {
                Ok(body) => stats.push((name.as_str(), reply::stat(&body).ok())),
                Err(error) if error.is(ErrorCode::NO_AUTH) => stats.push((name.as_str(), None)),
                Err(error) if error.is(ErrorCode::NO_NODE) => {}
                Err(error) => return Err(error),
            }
        }
    }
    Ok(stats)
}

fn count_ephemerals(rows: &[Owner]) -> usize {
    rows.iter().filter(|row| !row.is_persistent()).count()
}

fn lines(response: &Who) -> Vec<String> {
    let path = format_cell(&response.path);
    let ephemerals = &response.ephemerals[..];
    let watchers = &response.watchers;
    let parent = format!("{}/", response.path.trim_end_matches('/'));
    let name = |full_path: &str| {
        format_cell(
            full_path.strip_prefix(&parent).filter(|name| !name.is_empty()).unwrap_or(full_path),
        )
    };

    let owner = |row: &Owner| {
        let (member, address) = match (row.is_connected, row.opened_on) {
            (Some(false), _) => ("-".to_owned(), "disconnected".to_owned()),
            (None, Some(first)) => (format!("{first}?"), "-".to_owned()),
            _ => (format_optional(row.member), format_optional(row.address.as_ref())),
        };
        let session = format_optional(row.session.map(|session| session.0));
        let identity = format_list(row.identities.as_deref().unwrap_or_default());
        let age = format_duration(row.age_ms.and_then(|ms| ms.try_into().ok()));
        [format_cell(&row.role), session, address, identity, member, age, name(&row.path)]
    };
    let watcher = |row: &Watcher| {
        let [session, address, identity, member, connected] = client_cells(&row.client);
        [format_cell(&row.kind), session, address, identity, member, connected, name(&row.path)]
    };

    let mut lines = match ephemerals {
        [] => vec![format!("Nobody holds {path}: neither it nor its children are ephemeral.")],
        _ => table(
            ["ROLE", "SESSION", "ADDRESS", "IDENTITY", "MEMBER", "AGE", "ZNODE"],
            ephemerals.iter().map(owner),
        ),
    };
    if let more @ 1.. = response.ephemeral_count.saturating_sub(count_ephemerals(ephemerals)) {
        lines.push(format!("Ephemeral znodes not listed: {more}."));
    }

    if !watchers.is_empty() {
        lines.push(String::new());
        let titles = ["WATCH", "SESSION", "ADDRESS", "IDENTITY", "MEMBER", "CONNECTED", "ZNODE"];
        lines.extend(table(titles, watchers.iter().map(watcher)));
    }
    lines.extend(omissions(response));
    lines
}

/// Returns a line for each thing that the tables do not show.
fn omissions(response: &Who) -> Vec<String> {
    let Who { ephemerals, watchers, .. } = response;
    let mut lines = Vec::new();
    match response.watch_count.map(|count| count.saturating_sub(watchers.len())) {
        None => lines.push(
            "This server runs ZooKeeper, which does not report addresses or watchers. Connect to a \
             server that runs Oxkeeper, or look up the session with `cons`."
                .to_owned(),
        ),
        Some(0) if watchers.is_empty() => lines.push("No watches were found.".to_owned()),
        Some(0) => {}
        Some(more) => lines.push(format!("Watches not listed: {more}.")),
    }

    if response.may_see_all == Some(false) {
        lines.push(
            "Addresses, identities and watchers require ADMIN permission on these znodes: \
             authenticate to see them."
                .to_owned(),
        );
    }

    lines.extend(admin_rpc::missing_members(&response.missing));
    if ephemerals.iter().any(|row| row.is_connected.is_none() && row.opened_on.is_some()) {
        lines.push(
            "A ? marks the server that created the session. The client may have moved since."
                .into(),
        );
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partial_response_lists_omissions_and_escapes_control_characters() {
        let response = serde_json::json!({
            "path": "/app/l",
            "ephemerals": [
                {"role": "holder", "path": "/app/l/目-1", "session": "0x1", "age_ms": 61_000,
                 "is_connected": true, "member": 1, "address": "10.0.0.7:5",
                 "identities": ["digest:a\n\u{1b}[2J"]},
                {"role": "waiter", "path": "/app/l/b-2", "session": "0x2", "age_ms": 90_000_000,
                 "opened_on": 3},
                {"role": "waiter", "path": "/app/l/c-3", "age_ms": 0},
            ],
            "ephemeral_count": 5,
            "watchers": [{"kind": "recursive", "path": "/", "session": "0x4", "member": 2,
                          "address": "[::1]:6", "identities": [], "connected_ms": 999}],
            "watch_count": 2,
            "missing": [{"member": 3, "cause": "it is down"}],
        });
        let expected = r"ROLE    SESSION  ADDRESS     IDENTITY                 MEMBER  AGE    ZNODE
holder  0x1      10.0.0.7:5  digest:a\u000a\u001b[2J  1       1m01s  目-1
waiter  0x2      -           -                        3?      1d01h  b-2
waiter  -        -           -                        -       0s     c-3
Ephemeral znodes not listed: 3.

WATCH      SESSION  ADDRESS  IDENTITY  MEMBER  CONNECTED  ZNODE
recursive  0x4      [::1]:6  -         2       0s         /
Watches not listed: 1.
Server 3 is not responding, so its clients are not listed: it is down.
A ? marks the server that created the session. The client may have moved since.";
        let response = without_chroot(serde_json::from_value(response).expect("an answer"), "/app");
        assert_eq!(response.ephemerals[1].path, "/l/b-2");
        assert_eq!(lines(&response).join("\n"), expected);
    }
}
