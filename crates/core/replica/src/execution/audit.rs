//! Builds audit log entries (`audit.enable`) by pairing each write with its reply. This runs in the
//! front that owns the connection; the server formats and writes the entries.

mod clickhouse;

use crate::wire::request::{
    ConnId, CreateKind, Identities, KeeperWrite, MultiRequest, WriteRequest, create_flags,
    read_multi,
};
use bytes::Bytes;
use core::net::IpAddr;
use oxkeeper_auth::user_name;
use oxkeeper_proto::collections::HashMap;
use oxkeeper_proto::records::{Acl, MultiHeader, ReplyHeader, Stat};
use oxkeeper_proto::{OpCode, Reader, Record, SessionId, perms};
use std::collections::VecDeque;
use std::sync::Arc;

/// Length of a frame's length field.
const LENGTH_BYTES: usize = 4;
/// A multi gets one audit line per operation, and each line names the client's users. The first
/// line has all names, and later lines truncate them to this length. Otherwise many long names
/// times many operations would flood the log.
const MAX_REPEATED_USER_BYTES: usize = 512;

/// One line of the audit log. Fields that are `None` are left out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditLine {
    /// Session of the client.
    pub session: SessionId,
    /// User names of the connection's identities, separated by commas.
    pub users: Option<Arc<str>>,
    /// Address of the client.
    pub peer: IpAddr,
    /// `create`, `delete`, `setData`, `setAcl`, `reconfig` or `multiOperation`.
    pub operation: &'static str,
    /// Path of the znode, with its number if it is sequential.
    pub path: Option<String>,
    /// Requested kind of znode.
    pub mode: Option<&'static str>,
    /// Requested ACL.
    pub acl: Option<String>,
    /// Whether the operation has succeeded.
    pub success: bool,
}

/// Stores each write until its reply arrives, and then stores its audit lines until the server
/// takes them. The back-pressure on connections bounds both.
#[derive(Debug, Default)]
pub struct Auditor {
    /// The unanswered writes of each connection, oldest first. They stay after the connection has
    /// closed, because their replies still arrive and must be audited.
    waiting: HashMap<ConnId, VecDeque<PendingWrite>>,
    /// Finished lines, oldest first.
    pub lines: Vec<AuditLine>,
}

/// A write without a reply.
#[derive(Debug)]
struct PendingWrite {
    session: SessionId,
    identities: Identities,
    peer: IpAddr,
    op: OpCode,
    body: Vec<u8>,
    /// The logged transaction, if this is a successful ClickHouse Keeper write.
    payload: Option<Bytes>,
}

impl Auditor {
    /// Records a write that goes to the core.
    pub(crate) fn record_request(
        &mut self,
        connection: ConnId,
        session: SessionId,
        identities: &Identities,
        peer: IpAddr,
        op: OpCode,
        body: &[u8],
    ) {
        // `sync` and closeSession produce no audit line, so their bodies are not copied. They still
        // get an entry, because replies are matched to the entries by their order.
        let body = if op.is_write() { body.to_vec() } else { Vec::new() };
        let identities = identities.clone();
        let waiting = PendingWrite { session, identities, peer, op, body, payload: None };
        self.waiting.entry(connection).or_default().push_back(waiting);
    }

    /// Stores the transaction of the connection's oldest unanswered write. The audit lines of a
    /// ClickHouse Keeper write are built from that transaction when the reply arrives.
    pub(crate) fn record_txn(&mut self, connection: ConnId, payload: Bytes) {
        if let Some(write) = self.waiting.get_mut(&connection).and_then(VecDeque::front_mut) {
            write.payload = Some(payload);
        }
    }

    /// Builds the audit lines of the connection's oldest unanswered write, given the frame of its
    /// reply.
    pub(crate) fn answered(&mut self, connection: ConnId, frame: &[u8]) {
        let Some(queue) = self.waiting.get_mut(&connection) else { return };
        let write = queue.pop_front();
        if queue.is_empty() {
            self.waiting.remove(&connection);
        }

        if let Some(write) = write {
            write.finish(frame.get(LENGTH_BYTES..).unwrap_or_default(), &mut self.lines);
        }
    }
}

impl PendingWrite {
    fn line(&self, operation: &'static str, success: bool) -> AuditLine {
        let names: Vec<&str> =
            self.identities.iter().map(user_name).filter(|name| !name.trim().is_empty()).collect();
        let users = (!names.is_empty()).then(|| names.join(",").into());
        AuditLine {
            session: self.session,
            users,
            peer: self.peer,
            operation,
            path: None,
            mode: None,
            acl: None,
            success,
        }
    }

    /// Appends the lines of this write. A request that cannot be decoded has failed, and has no
    /// line.
    fn finish(&self, reply: &[u8], lines: &mut Vec<AuditLine>) {
        let mut reply = Reader::new(reply);
        let Ok(header) = ReplyHeader::read(&mut reply) else { return };
        let success = header.err == 0;
        if !self.op.is_write() {
            return;
        }

        let mut request = Reader::with_max_length(&self.body, i32::MAX);
        if self.op == OpCode::MULTI {
            return self.finish_multi(&mut request, success, &mut reply, lines);
        }
        if self.op == OpCode::RECONFIG {
            return lines.push(self.line("reconfig", success));
        }

        let Ok(request) = WriteRequest::read(self.op, &mut request) else { return };
        match request {
            WriteRequest::Create { request, .. } => {
                let Some(mode) = create_mode(request.flags) else { return };
                let created = if success { reply.ustring().ok().flatten() } else { request.path };
                lines.push(AuditLine {
                    path: created.map(Into::into),
                    mode: Some(mode),
                    ..self.line("create", success)
                });
            }
            WriteRequest::Delete(request) => {
                lines.push(AuditLine {
                    path: request.path.map(Into::into),
                    ..self.line("delete", success)
                });
            }
            WriteRequest::SetData(request) => {
                lines.push(AuditLine {
                    path: request.path.map(Into::into),
                    ..self.line("setData", success)
                });
            }
            WriteRequest::SetAcl(request) => {
                let acl = Some(acl_text(request.acl.as_deref().unwrap_or_default()));
                lines.push(AuditLine {
                    path: request.path.map(Into::into),
                    acl,
                    ..self.line("setAcl", success)
                });
            }
            WriteRequest::Keeper(request) => self.finish_keeper_write(&request, lines),
            WriteRequest::Check(_) | WriteRequest::Reconfig(_) | WriteRequest::Multi(_) => {}
        }
    }

    /// Appends the lines of a ClickHouse Keeper write.
    fn finish_keeper_write(&self, request: &KeeperWrite<'_>, lines: &mut Vec<AuditLine>) {
        let whole = self.line("multiOperation", true);
        let users = whole.users.as_ref().map(truncate_users);
        let line = |operation, success| AuditLine {
            operation,
            success,
            users: users.clone(),
            ..whole.clone()
        };

        let mut parts = clickhouse::lines(request, self.payload.as_deref(), line);
        // Only the first line has the untruncated user names.
        if let Some(first) = parts.first_mut() {
            first.users = whole.users;
        }
        lines.append(&mut parts);
    }

    /// Appends a line for each part of a multi, or a single one if it has failed.
    fn finish_multi(
        &self,
        request: &mut Reader<'_>,
        success: bool,
        reply: &mut Reader<'_>,
        lines: &mut Vec<AuditLine>,
    ) {
        let Ok(MultiRequest::Writes(writes)) = read_multi(request) else { return };

        let mut parts = Vec::new();
        let whole = self.line("multiOperation", true);
        let repeated = whole.users.as_ref().map(truncate_users);
        let line = |operation| AuditLine { operation, users: repeated.clone(), ..whole.clone() };

        for write in &writes {
            let header = MultiHeader::read(reply);
            // The reply to a failed multi has an error in its header, or an error result for each
            // part.
            if !success
                || !header.is_ok_and(|header| !header.done && header.kind != OpCode::ERROR.0)
            {
                return lines.push(self.line("multiOperation", false));
            }

            match write {
                WriteRequest::Create { op, request } => {
                    let path = reply.ustring().ok().flatten().map(Into::into);
                    // Only a plain `create` has no Stat in its result. Skip it for the others.
                    if *op != CreateKind::Create {
                        let _ = Stat::read(reply);
                    }
                    let mode = mode_in_multi(*op, request.flags);
                    parts.push(AuditLine { path, mode, ..line("create") });
                }
                WriteRequest::Delete(request) => {
                    parts.push(AuditLine {
                        path: request.path.as_deref().map(Into::into),
                        ..line("delete")
                    });
                }
                WriteRequest::SetData(request) => {
                    let _ = Stat::read(reply);
                    parts.push(AuditLine {
                        path: request.path.as_deref().map(Into::into),
                        ..line("setData")
                    });
                }
                WriteRequest::Check(_) => {}
                WriteRequest::SetAcl(_)
                | WriteRequest::Reconfig(_)
                | WriteRequest::Multi(_)
                | WriteRequest::Keeper(_) => {
                    unreachable!("no part of a multi")
                }
            }
        }

        // Only the first line has the untruncated user names.
        if let Some(first) = parts.first_mut() {
            first.users = whole.users;
        }
        lines.append(&mut parts);
    }
}

/// Truncates user names to [`MAX_REPEATED_USER_BYTES`].
fn truncate_users(users: &Arc<str>) -> Arc<str> {
    if users.len() <= MAX_REPEATED_USER_BYTES {
        return Arc::clone(users);
    }
    let beginning = users
        .char_indices()
        .take_while(|(at, _)| *at < MAX_REPEATED_USER_BYTES)
        .map(|(_, character)| character);
    beginning.chain("...".chars()).collect::<String>().into()
}

/// Returns the mode to log for a create in a multi. Like ZooKeeper, it logs none for a `createTTL`
/// or a sequential znode. ZooKeeper stores the modes by requested path, and the created path of a
/// sequential znode differs from that.
fn mode_in_multi(op: CreateKind, flags: i32) -> Option<&'static str> {
    let is_looked_up = !create_flags::is_sequential(flags) && op != CreateKind::Ttl;
    if is_looked_up { create_mode(flags) } else { None }
}

fn create_mode(flags: i32) -> Option<&'static str> {
    Some(match flags {
        create_flags::PERSISTENT => "persistent",
        create_flags::EPHEMERAL => "ephemeral",
        create_flags::PERSISTENT_SEQUENTIAL => "persistent_sequential",
        create_flags::EPHEMERAL_SEQUENTIAL => "ephemeral_sequential",
        create_flags::CONTAINER => "container",
        create_flags::PERSISTENT_WITH_TTL => "persistent_with_ttl",
        create_flags::PERSISTENT_SEQUENTIAL_WITH_TTL => "persistent_sequential_with_ttl",
        _ => return None,
    })
}

/// Formats an ACL as Java does: entries of `scheme:id:perms` without a separator.
fn acl_text(acl: &[Acl<'_>]) -> String {
    let mut text = String::new();
    for entry in acl {
        text.push_str(entry.id.scheme.as_deref().unwrap_or("null"));
        text.push(':');
        text.push_str(entry.id.id.as_deref().unwrap_or("null"));
        text.push(':');
        text.push_str(&perms::letters(entry.perms));
    }
    text
}
