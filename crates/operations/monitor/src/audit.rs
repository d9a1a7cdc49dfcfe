//! The audit log: a line for each change with its author and its outcome, in the format of
//! ZooKeeper's `Slf4jAuditLogger`:
//! `session=0x..<TAB>user=..<TAB>ip=..<TAB>operation=..<TAB>znode=..<TAB>result=success`.
//!
//! Lines go to `auditlog.file` if that is set, and otherwise to the server's log, regardless of the
//! log level. Control characters are removed from values, as in ZooKeeper 3.9.6, so that no client
//! can forge a field or a line.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::io;
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::SystemTime;

use log::Level;
use oxkeeper_auth::{Identity, user_name};
use oxkeeper_base::unpoisoned;
use oxkeeper_java_text::Zone;
use oxkeeper_kernel::files::ATOMIC_PIPE_BYTES;
use oxkeeper_proto::SessionId;
use oxkeeper_replica::execution::audit::AuditLine;

use crate::logging::{self, RollingFile};
use oxkeeper_config::OperatorConfig;

/// Writes audit lines to their own file, or else to the server's log.
pub struct AuditLog {
    file: Option<Mutex<RollingFile>>,
    zone: Zone,
    /// The operating system user that runs the server.
    server_user: String,
}

impl AuditLog {
    /// Opens the audit log if the configuration asks for one.
    ///
    /// # Errors
    /// The file cannot be opened.
    pub fn open(config: &OperatorConfig) -> io::Result<Option<Self>> {
        if !config.audit {
            return Ok(None);
        }

        // The entries have paths, users and password hashes.
        let mode = oxkeeper_kernel::create::FILE_MODE;
        let open = |path| {
            RollingFile::open(path, config.audit_file_bytes, config.audit_file_backups, mode)
                .map(Mutex::new)
        };
        let file = config.audit_file.as_deref().map(open).transpose()?;

        let environment = crate::four_letter::environment::gather("");
        let user = environment
            .into_iter()
            .find(|(key, _)| *key == "user.name")
            .map_or_else(String::new, |(_, user)| user);
        Ok(Some(Self { file, zone: Zone::local(), server_user: user }))
    }

    /// Records clients' changes, with as few system calls as possible.
    pub fn log_changes(&self, changes: &[AuditLine]) {
        let mut text = String::new();
        let mut lines = Vec::new();
        let mut address = None;
        for change in changes {
            if address.as_ref().is_none_or(|(peer, _)| *peer != change.peer) {
                address = Some((change.peer, Identity::ip(change.peer).id));
            }
            let (level, result) = outcome(change.success);

            text.clear();
            let _ = write!(text, "session={}", change.session);
            for (key, value) in [
                ("user", change.users.as_deref()),
                ("ip", address.as_ref().map(|(_, text)| &**text)),
                ("operation", Some(change.operation)),
                ("znode", change.path.as_deref()),
                ("znode_type", change.mode),
                ("acl", change.acl.as_deref()),
                ("result", Some(result)),
            ] {
                if let Some(value) = value {
                    text.extend(["\t", key, "=", &sanitize(value)]);
                }
            }

            // Another writer of the same pipe could interrupt a longer write within a line.
            let earlier_bytes = lines.len();
            self.format(&mut lines, level, &text);
            if lines.len() > ATOMIC_PIPE_BYTES {
                self.write_lines(&lines[..earlier_bytes]);
                lines.drain(..earlier_bytes);
            }
        }
        self.write_lines(&lines);
    }

    /// Records an operator's request to the AdminServer, which has no session.
    pub fn log_admin_operation(
        &self,
        ids: &[Identity],
        peer: IpAddr,
        operation: &str,
        success: bool,
    ) {
        let names: Vec<&str> = ids.iter().map(user_name).filter(|name| !name.is_empty()).collect();
        let names = names.join(",");
        let users = sanitize(&names);
        let address = Identity::ip(peer).id;

        let (level, result) = outcome(success);
        self.write(
            level,
            &format!("user={users}\tip={address}\toperation={operation}\tresult={result}"),
        );
    }

    /// Records that an ephemeral node was deleted with its session.
    pub fn log_ephemeral_deletion(&self, session: SessionId, path: &str) {
        let user = &self.server_user;
        let operation = "ephemeralZNodeDeletionOnSessionCloseOrExpire";
        self.write(
            Level::Info,
            &format!(
                "session={session}\tuser={user}\toperation={operation}\tznode={path}\t\
                 result=success"
            ),
        );
    }

    /// Records that the server has started, or has failed to.
    pub fn log_server_start(&self, success: bool) {
        let (level, result) = outcome(success);
        self.write(
            level,
            &format!("user={}\toperation=serverStart\tresult={result}", self.server_user),
        );
    }

    /// Records that the server is stopping.
    pub fn log_server_stop(&self) {
        self.write(
            Level::Info,
            &format!("user={}\toperation=serverStop\tresult=invoked", self.server_user),
        );
    }

    fn write(&self, level: Level, text: &str) {
        let mut line = Vec::new();
        self.format(&mut line, level, text);
        self.write_lines(&line);
    }

    fn format(&self, out: &mut Vec<u8>, level: Level, text: &str) {
        match self.file {
            Some(_) => logging::write_audit_line(out, SystemTime::now(), &self.zone, level, text),
            None => logging::format_audit(out, level, text),
        }
    }

    fn write_lines(&self, lines: &[u8]) {
        match &self.file {
            _ if lines.is_empty() => {}
            Some(file) => unpoisoned(file.lock()).write(lines),
            None => logging::write_audit(lines),
        }
    }
}

/// Returns the log level and the value of `result`.
fn outcome(success: bool) -> (Level, &'static str) {
    if success { (Level::Info, "success") } else { (Level::Error, "failure") }
}

fn sanitize(value: &str) -> Cow<'_, str> {
    if value.bytes().all(|byte| byte >= b' ') {
        return value.into();
    }
    value.replace(|character| character < ' ', "").into()
}
