//! The audit log: a line for each change with its author and its outcome, in the format of
//! ZooKeeper's `Slf4jAuditLogger`:
//! `session=0x..<TAB>user=..<TAB>ip=..<TAB>operation=..<TAB>znode=..<TAB>result=success`.
//!
//! Lines go to `auditlog.file` if that is set, and otherwise to the server's log, regardless of the
//! log level. Control characters are removed from values, as in ZooKeeper 3.9.6, so that no client
//! can forge a field or a line.

use std::fmt::Write as _;
use std::io;
use std::net::IpAddr;
use std::sync::Mutex;
use std::time::SystemTime;

use log::Level;
use oxkeeper_auth::{Identity, user_name};
use oxkeeper_base::unpoisoned;
use oxkeeper_java_text::Zone;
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

    /// Records a client's change.
    pub fn log_change(&self, line: &AuditLine) {
        let mut text = format!("session={}", line.session);
        let mut add = |key: &str, value: &str| {
            let _ = write!(text, "\t{key}={}", sanitize(value));
        };

        if let Some(users) = &line.users {
            add("user", users);
        }
        add("ip", &Identity::ip(line.peer).id);
        add("operation", line.operation);
        for (key, value) in [
            ("znode", line.path.as_deref()),
            ("znode_type", line.mode),
            ("acl", line.acl.as_deref()),
        ] {
            if let Some(value) = value {
                add(key, value);
            }
        }

        let (level, result) = outcome(line.success);
        add("result", result);
        self.write(level, &text);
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
        let users = sanitize(&names.join(","));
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
        match &self.file {
            Some(file) => {
                let mut line = Vec::with_capacity(text.len() + 64);
                logging::write_audit_line(&mut line, SystemTime::now(), &self.zone, level, text);
                unpoisoned(file.lock()).write(&line);
            }
            None => logging::log_audit(level, text),
        }
    }
}

/// Returns the log level and the value of `result`.
fn outcome(success: bool) -> (Level, &'static str) {
    if success { (Level::Info, "success") } else { (Level::Error, "failure") }
}

fn sanitize(value: &str) -> String {
    value.replace(|character| character < ' ', "")
}
