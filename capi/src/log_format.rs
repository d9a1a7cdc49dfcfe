//! The parts of log lines that equal those of Apache's C client, because programs filter by them:
//! function names, request descriptions, and the formats of numbers and pointers.

use oxkeeper_client::{FailureCause, LogEvent, NotedRequest};
use oxkeeper_proto::{ControlKind, OpCode, OpKind, ReadKind, WriteKind, path};
use std::ffi::CStr;
use std::fmt;
use std::net::SocketAddr;

/// Returns the function that logs this event in Apache's C client.
pub(crate) fn function_name(event: &LogEvent) -> &'static CStr {
    match event {
        LogEvent::HostUnresolved => c"resolve_hosts",
        LogEvent::ConnectionFailed(failure) => match failure.cause {
            FailureCause::TlsHandshake | FailureCause::TlsUnanswered => c"init_ssl_for_socket",
            FailureCause::TimedOut => c"zookeeper_interest",
            FailureCause::UnexpectedResponse => c"zookeeper_process",
            _ => c"check_events",
        },
        LogEvent::RoundFailed | LogEvent::ReadWriteServerFound => c"zookeeper_interest",
        LogEvent::SessionEstablished => c"finalize_session_establishment",
        LogEvent::AuthAnswered => c"auth_completion_func",
        LogEvent::SaslRejected => c"_zsasl_fail",
        LogEvent::Closing => c"zookeeper_close",
        _ => c"check_events",
    }
}

/// The function name for requests that Apache's C client lacks.
const EXTENSION_FUNCTION: &CStr = c"zoo_arequest";

/// Returns the function that logs a submitted request in Apache's C client.
fn request_function(request: &NotedRequest) -> &'static CStr {
    match request.op.kind() {
        Some(OpKind::Read(kind)) => match kind {
            ReadKind::GetData if request.path == path::CONFIG.as_bytes() => c"zoo_awgetconfig",
            ReadKind::GetData => c"zoo_awget",
            ReadKind::Exists => c"zoo_awexists",
            ReadKind::GetChildren => c"zoo_awget_children_",
            ReadKind::GetChildren2 => c"zoo_awget_children2_",
            ReadKind::GetAcl => c"zoo_aget_acl",
            ReadKind::CheckWatches | ReadKind::RemoveWatches => c"aremove_watches",
            ReadKind::Ping
            | ReadKind::MultiRead
            | ReadKind::SetWatches
            | ReadKind::SetWatches2
            | ReadKind::GetEphemerals
            | ReadKind::GetAllChildrenNumber
            | ReadKind::AddWatch
            | ReadKind::WhoAmI
            | ReadKind::KeeperFlags
            | ReadKind::KeeperMultiRead
            | ReadKind::FilteredList => EXTENSION_FUNCTION,
        },
        Some(OpKind::Write(kind)) => match kind {
            WriteKind::Create | WriteKind::CreateContainer | WriteKind::CreateTtl => {
                c"zoo_acreate_ttl"
            }
            WriteKind::Create2 => c"zoo_acreate2_ttl",
            WriteKind::Delete => c"zoo_adelete",
            WriteKind::SetData => c"zoo_aset",
            WriteKind::SetAcl => c"zoo_aset_acl",
            WriteKind::Multi => c"zoo_amulti",
            WriteKind::Reconfig => c"zoo_areconfig",
            WriteKind::KeeperMulti
            | WriteKind::CheckNotExists
            | WriteKind::CreateIfNotExists
            | WriteKind::RemoveRecursive => EXTENSION_FUNCTION,
        },
        Some(OpKind::Control(ControlKind::Sync)) => c"zoo_async",
        Some(
            OpKind::Control(ControlKind::Auth | ControlKind::Sasl | ControlKind::CloseSession)
            | OpKind::Internal(_),
        )
        | None => EXTENSION_FUNCTION,
    }
}

/// Returns the function name and the log line for a submitted request.
pub(crate) fn describe_request(
    request: &NotedRequest,
    server: Option<SocketAddr>,
) -> (&'static CStr, String) {
    let xid = Hex(request.xid.into());
    let server = server.map_or_else(|| ":0".to_owned(), |server| server.to_string());
    let text = match request.op {
        OpCode::MULTI => format!("Sending multi request xid={xid} to {server}"),
        OpCode::RECONFIG => format!("Sending Reconfig request xid={xid} to {server}"),
        _ => format!(
            "Sending request xid={xid} for path [{}] to {server}",
            String::from_utf8_lossy(&request.path)
        ),
    };
    (request_function(request), text)
}

/// Returns the number and the name of the completion type of an operation.
pub(crate) fn completion_type(op: OpCode) -> (i32, &'static str) {
    const VOID: (i32, &str) = (0, "VOID");
    match op.kind() {
        Some(OpKind::Read(kind)) => match kind {
            ReadKind::Exists => (1, "STAT"),
            ReadKind::GetData => (2, "DATA"),
            ReadKind::GetChildren => (3, "STRINGLIST"),
            ReadKind::GetChildren2 => (4, "STRINGLIST_STAT"),
            ReadKind::GetAcl => (5, "ACLLIST"),
            ReadKind::Ping
            | ReadKind::CheckWatches
            | ReadKind::RemoveWatches
            | ReadKind::MultiRead
            | ReadKind::SetWatches
            | ReadKind::SetWatches2
            | ReadKind::GetEphemerals
            | ReadKind::GetAllChildrenNumber
            | ReadKind::AddWatch
            | ReadKind::WhoAmI
            | ReadKind::KeeperFlags
            | ReadKind::KeeperMultiRead
            | ReadKind::FilteredList => VOID,
        },
        Some(OpKind::Write(kind)) => match kind {
            WriteKind::SetData => (1, "STAT"),
            WriteKind::Reconfig => (2, "DATA"),
            WriteKind::Create => (6, "STRING"),
            WriteKind::Multi => (7, "MULTI"),
            WriteKind::Create2 | WriteKind::CreateContainer | WriteKind::CreateTtl => {
                (8, "STRING_STAT")
            }
            WriteKind::Delete
            | WriteKind::SetAcl
            | WriteKind::KeeperMulti
            | WriteKind::CheckNotExists
            | WriteKind::CreateIfNotExists
            | WriteKind::RemoveRecursive => VOID,
        },
        Some(OpKind::Control(ControlKind::Sync)) => (6, "STRING"),
        Some(
            OpKind::Control(ControlKind::Auth | ControlKind::Sasl | ControlKind::CloseSession)
            | OpKind::Internal(_),
        )
        | None => VOID,
    }
}

/// Formats a number like `%#llx`.
pub(crate) struct Hex(pub i64);

impl fmt::Display for Hex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 == 0 { f.write_str("0") } else { write!(f, "{:#x}", self.0) }
    }
}

/// Formats a pointer like `%p`.
pub(crate) struct Pointer<T>(pub *const T);

impl<T> fmt::Display for Pointer<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_null() { f.write_str("(nil)") } else { write!(f, "{:p}", self.0) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_client::ConnectionFailure;

    #[test]
    fn requests_are_logged_as_in_c() {
        let server = Some(SocketAddr::from(([127, 0, 0, 1], 2181)));
        let line = |op, path: &str| {
            let (function, text) =
                describe_request(&NotedRequest { xid: 26, op, path: path.into() }, server);
            format!("{}: {text}", function.to_string_lossy())
        };
        assert_eq!(
            line(OpCode::GET_DATA, "/a"),
            "zoo_awget: Sending request xid=0x1a for path [/a] to 127.0.0.1:2181"
        );
        assert_eq!(line(OpCode::GET_DATA, path::CONFIG).split(':').next(), Some("zoo_awgetconfig"));
        assert_eq!(
            line(OpCode::RECONFIG, ""),
            "zoo_areconfig: Sending Reconfig request xid=0x1a to 127.0.0.1:2181"
        );
        assert_eq!(
            line(OpCode::MULTI, ""),
            "zoo_amulti: Sending multi request xid=0x1a to 127.0.0.1:2181"
        );
    }

    #[test]
    fn lines_have_the_function_name_of_the_c_client() {
        let failed = |cause| {
            let (server, reason) = Default::default();
            LogEvent::ConnectionFailed(ConnectionFailure { server, cause, errno: 0, reason })
        };
        for (event, name) in [
            (LogEvent::Closing, c"zookeeper_close"),
            (LogEvent::Other, c"check_events"),
            (failed(FailureCause::TimedOut), c"zookeeper_interest"),
            (failed(FailureCause::Socket), c"check_events"),
        ] {
            assert_eq!(function_name(&event), name, "{event:?}");
        }
    }

    #[test]
    fn numbers_and_pointers_print_as_in_c() {
        assert_eq!(
            [Hex(0), Hex(26), Hex(-1)].map(|number| number.to_string()),
            ["0", "0x1a", "0xffffffffffffffff"]
        );
        assert_eq!(Pointer::<u8>(std::ptr::null()).to_string(), "(nil)");
        assert_eq!(Pointer(std::ptr::without_provenance::<u8>(0x10)).to_string(), "0x10");
    }
}
