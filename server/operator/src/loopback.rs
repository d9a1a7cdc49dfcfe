//! An in-process client that executes console writes and closes sessions.
//!
//! A reactor gets one end of a socket pair, with the address and identities of the console user.
//! The request is thus authorised and audited like any other, and needs no port.

use oxkeeper_auth::Identity;
use oxkeeper_net::{ConnectionLimits, mio};
use oxkeeper_proto::acl::{self, AclList};
use oxkeeper_proto::records::{
    ConnectRequest, ConnectResponse, CreateRequest, DeleteRequest, ReconfigRequest, ReplyHeader,
    RequestHeader, SetDataRequest, SyncRequest,
};
use oxkeeper_proto::{ErrorCode, OpCode, Reader, Record, SessionId};
use oxkeeper_server_node::clients::connection::Accepted;
use oxkeeper_server_node::clients::tasks::{ReactorTask, TaskQueues};
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::time::Duration;

/// Timeout for each read and write.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
const SESSION_TIMEOUT_MS: i32 = 10_000;
/// Limit on a response frame. The expected responses contain little more than a path and a Stat.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

const SYNC_XID: i32 = 1;
const CHANGE_XID: i32 = 2;
const CLOSE_XID: i32 = 3;

/// A change of a znode.
pub(super) enum Change<'a> {
    /// Creates a persistent znode.
    Create { data: &'a [u8], acl: AclList },
    /// Sets the znode's data if the version matches.
    Set { data: &'a [u8], version: i32 },
    /// Deletes the znode if the version matches.
    Delete { version: i32 },
    /// Replaces the members of the ensemble if the version of the configuration matches.
    Members { lines: &'a str, version: i64 },
}

/// Why a change was not executed.
pub(super) enum ChangeError {
    Refused(ErrorCode),
    /// The server does not answer.
    Unreachable(io::Error),
}

impl From<io::Error> for ChangeError {
    fn from(error: io::Error) -> Self {
        Self::Unreachable(error)
    }
}

/// Returns ZooKeeper's name for an error.
pub(super) fn error_name(code: ErrorCode) -> String {
    code.name().map_or_else(|| format!("unknown error {}", code.0), str::to_owned)
}

/// Executes a change for the user with this address and these identities.
///
/// # Errors
/// The server refuses the change or does not answer.
pub(super) fn execute_change(
    tasks: &TaskQueues,
    peer: SocketAddr,
    identities: Vec<Identity>,
    path: &str,
    change: &Change<'_>,
) -> Result<(), ChangeError> {
    in_session(tasks, peer, identities, |stream| submit(stream, path, change))
}

/// Like [`execute_change`], but first catches up with the leader and calls `check`. The check and
/// the change are not atomic, so everything slow happens before the check.
///
/// # Errors
/// As [`execute_change`], or the error of `check`.
pub(super) fn execute_checked_change(
    tasks: &TaskQueues,
    peer: SocketAddr,
    identities: Vec<Identity>,
    path: &str,
    change: &Change<'_>,
    check: impl FnOnce() -> Result<(), ErrorCode>,
) -> Result<(), ChangeError> {
    in_session(tasks, peer, identities, |stream| {
        let record = SyncRequest { path: Some("/".into()) };
        request(stream, SYNC_XID, OpCode::SYNC, |out| record.write(out))?;
        check().map_err(ChangeError::Refused)?;
        submit(stream, path, change)
    })
}

/// Opens a session, sends requests in it, and closes it.
fn in_session(
    tasks: &TaskQueues,
    peer: SocketAddr,
    identities: Vec<Identity>,
    requests: impl FnOnce(&mut UnixStream) -> Result<(), ChangeError>,
) -> Result<(), ChangeError> {
    let mut stream = connect(tasks, peer, identities, SessionId::NONE, &[0; 16])?
        .ok_or_else(|| io::Error::other("the server refused to create a session"))?;
    let outcome = requests(&mut stream);

    if !matches!(outcome, Err(ChangeError::Unreachable(_))) {
        // Otherwise the session would stay open until it expires.
        let _ = request(&mut stream, CLOSE_XID, OpCode::CLOSE_SESSION, |_| {});
    }
    outcome
}

fn submit(stream: &mut UnixStream, path: &str, change: &Change<'_>) -> Result<(), ChangeError> {
    let path = Some(path.into());
    match change {
        Change::Create { data, acl } => {
            let record =
                CreateRequest { path, data: Some(data), acl: Some(acl::to_records(acl)), flags: 0 };
            request(stream, CHANGE_XID, OpCode::CREATE, |out| record.write(out))
        }
        Change::Set { data, version } => {
            let record = SetDataRequest { path, data: Some(data), version: *version };
            request(stream, CHANGE_XID, OpCode::SET_DATA, |out| record.write(out))
        }
        Change::Delete { version } => {
            let record = DeleteRequest { path, version: *version };
            request(stream, CHANGE_XID, OpCode::DELETE, |out| record.write(out))
        }
        Change::Members { lines, version } => {
            let record = ReconfigRequest {
                joining_servers: None,
                leaving_servers: None,
                new_members: Some((*lines).into()),
                cur_config_id: *version,
            };
            request(stream, CHANGE_XID, OpCode::RECONFIG, |out| record.write(out))
        }
    }
}

/// Resumes a session and closes it, unless it is closed or has expired already.
///
/// # Errors
/// As [`execute_change`].
pub(super) fn close_session(
    tasks: &TaskQueues,
    identities: Vec<Identity>,
    session: SessionId,
    password: &[u8],
) -> Result<(), ChangeError> {
    match connect(tasks, ([127, 0, 0, 1], 0).into(), identities, session, password)? {
        Some(mut stream) => request(&mut stream, 1, OpCode::CLOSE_SESSION, |_| {}),
        None => Ok(()),
    }
}

/// Opens or resumes a session. Returns `None` if the server denies it.
fn connect(
    tasks: &TaskQueues,
    peer: SocketAddr,
    identities: Vec<Identity>,
    session: SessionId,
    password: &[u8],
) -> io::Result<Option<UnixStream>> {
    let (mut stream, server_end) = UnixStream::pair()?;
    server_end.set_nonblocking(true)?;
    let accepted = Accepted {
        // A reactor only polls, reads, writes and closes it, which is the same for both kinds of
        // socket.
        stream: mio::net::TcpStream::from_std(OwnedFd::from(server_end).into()).into(),
        peer,
        // No connection limits apply here (0 means unlimited), because the AdminServer already
        // bounds the number of its requests.
        admission: ConnectionLimits::new(0, 0)
            .admit(peer.ip())
            .map_err(|_| io::Error::other("too many connections"))?,
        limits_after_handshake: None,
        is_on_secure_port: false,
        identities,
    };
    tasks[0]
        .push(ReactorTask::Serve(accepted))
        .map_err(|_| io::Error::other("too many connections at once"))?;

    stream.set_read_timeout(Some(STEP_TIMEOUT))?;
    stream.set_write_timeout(Some(STEP_TIMEOUT))?;
    let connect_request = ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: 0,
        time_out: SESSION_TIMEOUT_MS,
        session_id: session.0,
        passwd: Some(password),
    };
    send(&mut stream, |out| connect_request.write(out))?;

    let connect_response = receive(&mut stream)?;
    let connect_response =
        ConnectResponse::read(&mut Reader::new(&connect_response)).map_err(io::Error::other)?;
    Ok((connect_response.session_id != 0).then_some(stream))
}

fn request(
    stream: &mut UnixStream,
    xid: i32,
    op: OpCode,
    fill: impl FnOnce(&mut Vec<u8>),
) -> Result<(), ChangeError> {
    send(stream, |out| {
        RequestHeader { xid, kind: op.0 }.write(out);
        fill(out);
    })?;

    loop {
        let response = receive(stream)?;
        let header = ReplyHeader::read(&mut Reader::new(&response)).map_err(io::Error::other)?;
        if header.xid == xid {
            return if header.err == 0 {
                Ok(())
            } else {
                Err(ChangeError::Refused(ErrorCode(header.err)))
            };
        }
    }
}

fn send(stream: &mut UnixStream, fill: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
    let mut frame = vec![0; 4];
    fill(&mut frame);
    let length = u32::try_from(frame.len() - 4).map_err(io::Error::other)?;
    frame[..4].copy_from_slice(&length.to_be_bytes());
    stream.write_all(&frame).map_err(explain)
}

fn receive(stream: &mut UnixStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).map_err(explain)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > MAX_RESPONSE_BYTES {
        return Err(io::ErrorKind::InvalidData.into());
    }

    let mut response = vec![0; length];
    stream.read_exact(&mut response).map_err(explain)?;
    Ok(response)
}

/// Replaces texts such as "failed to fill whole buffer" with what has happened.
fn explain(error: io::Error) -> io::Error {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, TimedOut, UnexpectedEof, WouldBlock};

    let text = match error.kind() {
        UnexpectedEof | BrokenPipe | ConnectionReset => "the server closed the connection",
        WouldBlock | TimedOut => "the server did not respond in time",
        _ => return error,
    };
    io::Error::new(error.kind(), text)
}
