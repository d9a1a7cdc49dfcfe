//! Option definitions for the server log and the audit log.

use super::*;

options! {
    title: "Logging",
    introduction: "The server's log and the audit log.",

    /// `LEVEL[,APPENDER]` sets the log level; RUST_LOG takes precedence. It works only with `-D`,
    /// since logging starts before zoo.cfg is read.
    "root.logger" as ROOT_LOGGER: String => {
        scope: FileOrProperty, kind: Text, default: "INFO",
        status: Supported(ByKey),
    }

    /// The directory of the log file.
    "log.dir" as LOG_DIR: PathBuf => {
        scope: FileOrProperty, kind: Path, default: ".",
        status: Supported(ByKey),
    }

    /// The name of the log file, which is written if `zookeeper.root.logger` names ROLLINGFILE.
    "log.file" as LOG_FILE: PathBuf => {
        scope: FileOrProperty, kind: Path, default: "zookeeper.log",
        status: Supported(ByKey),
    }

    /// The size at which the log file is rotated.
    "log.maxfilesize" as LOG_MAX_FILE_SIZE: String => {
        scope: FileOrProperty, kind: Text, default: "256MB", unit: "bytes, or with KB, MB, GB",
        status: Supported(ByKey),
    }

    /// How many rotated log files are retained.
    "log.maxbackupindex" => {
        scope: FileOrProperty, kind: int(0, 1000), default: "20", unit: "files",
        status: Supported(Set(|c, v| c.operator.log_file_backups = v.u32())),
    }

    /// The format of the log: ZooKeeper's lines, or one JSON object per line. (Oxkeeper only.)
    "oxkeeper.log.format" => {
        scope: FileOrProperty, kind: Choice(&["text", "json"]), default: "text",
        status: Supported(Set(|c, v| c.operator.log_json = v.text() == "json")),
    }

    /// The time zone of the log and of all dates, such as `Europe/Berlin` or `GMT+2`. Defaults to
    /// `TZ`, or else the machine's. The tools obey it if they get the same flag.
    "user.timezone" => {
        scope: BareProperty, kind: Text,
        status: Supported(Set(|c, v| {
            c.time_zone = Some(v.text().to_owned()).filter(|name| !name.is_empty());
        })),
    }

    /// A request that takes longer is logged with the cause of the delay; 0 disables this.
    /// (Oxkeeper only.)
    "oxkeeper.slowRequestMs" => {
        scope: FileOrProperty, kind: int(0, i32::MAX as i64), default: "0", unit: "ms",
        status: Supported(Set(|c, v| c.operator.slow_request_ms = v.positive())),
    }

    /// Enables the audit log: a line for each change, with its author and outcome.
    "audit.enable" => {
        scope: FileOrProperty, kind: Bool, default: "false", secure_when: True,
        status: Supported(Set(|c, v| c.operator.audit = v.bool())),
    }

    /// The file of the audit log, in `log.dir`. If unset, audit lines go to the server's log.
    "auditlog.file" as AUDIT_LOG_FILE: Option<PathBuf> => {
        scope: FileOrProperty, kind: Path,
        status: Supported(ByKey),
    }

    /// The size at which `auditlog.file` is rotated; at least 64 KB. (Oxkeeper only.)
    "oxkeeper.auditlog.maxfilesize" as AUDIT_LOG_MAX_FILE_SIZE: String => {
        scope: FileOrProperty, kind: Text, default: "10MB", unit: "bytes, or with KB, MB, GB",
        status: Supported(ByKey),
    }

    /// How many rotated files of `auditlog.file` are retained. (Oxkeeper only.)
    "oxkeeper.auditlog.maxbackupindex" => {
        scope: FileOrProperty, kind: int(1, 1000), default: "10", unit: "files",
        status: Supported(Set(|c, v| c.operator.audit_file_backups = v.u32())),
    }

    /// When a connection between a learner and the leader closes, its last packets are logged.
    "messageTracker.Enabled" as MESSAGE_TRACKER_ENABLED: bool => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: EnsembleOnly(ByKey),
    }

    /// How many packets are logged for each direction.
    "messageTracker.BufferSize" as MESSAGE_TRACKER_SIZE: i64 => {
        scope: FileOrProperty, kind: POSITIVE, default: "10", unit: "packets",
        status: EnsembleOnly(ByKey),
    }

    /// The Java class that writes the audit log.
    "audit.impl.class" => {
        scope: FileOrProperty, kind: Class, default: "org.apache.zookeeper.audit.Slf4jAuditLogger",
        status: Unsupported("The audit log always has the format of Slf4jAuditLogger."),
    }

    /// The logback configuration of the Java server.
    "logback.configurationFile" => {
        scope: BareProperty, kind: Path,
        status: Unsupported(OWN_LOG),
    }

    /// The log4j configuration of the Java server, up to ZooKeeper 3.7.
    "log4j.configuration" => {
        scope: BareProperty, kind: Path,
        status: Unsupported(OWN_LOG),
    }

    /// Level of the log file.
    "log.threshold" => {
        scope: FileOrProperty, kind: Text,
        status: Ignored(ONE_LEVEL),
    }

    /// Level on the console.
    "console.threshold" => {
        scope: FileOrProperty, kind: Text,
        status: Ignored(ONE_LEVEL),
    }

    /// Level of the audit log.
    "auditlog.threshold" => {
        scope: FileOrProperty, kind: Text, default: "INFO",
        status: Ignored("All audit events are logged."),
    }

    /// Directory of the trace log.
    "tracelog.dir" => {
        scope: FileOrProperty, kind: Path,
        status: Ignored(LOGS_TO_STDERR),
    }

    /// Name of the trace log.
    "tracelog.file" => {
        scope: FileOrProperty, kind: Path,
        status: Ignored(LOGS_TO_STDERR),
    }
}
