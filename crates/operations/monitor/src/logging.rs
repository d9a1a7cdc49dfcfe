//! The server's logger. It writes to the console, to a rolling file or to both, in the layout of
//! ZooKeeper's logback.xml or as JSON. As in logback, a destination is called an appender.
//!
//! A line looks like `2026-11-23 01:39:00,123 [myid:1] - INFO  [main:server@42] - message`. The
//! second pair of brackets holds the thread name, the last segment of the Rust module path (where
//! ZooKeeper has the Java class), and the source line. Times are local, as in Java. Control
//! characters are escaped, so that a client cannot forge a log line with a newline in a path.

mod console;

pub use console::{Console, dropped_while_stalled, report_ended_stalls};

use oxkeeper_kernel::create;
use rustix::fs::{CWD, OFlags};
use std::borrow::Cow;
use std::cell::RefCell;
use std::fmt;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::{SystemTime, UNIX_EPOCH};

use log::{Level, LevelFilter, Log, Metadata, Record};
use oxkeeper_base::escape::{Escaped, Notation, is_unsafe};
use oxkeeper_base::unpoisoned;
use oxkeeper_java_text::{CivilDateTime, Zone};

/// Where and how the log is written.
#[derive(Clone, Debug, Default)]
pub struct LogOptions {
    /// The value of `-Dzookeeper.root.logger`: a level followed by appenders, such as
    /// `INFO,CONSOLE,ROLLINGFILE`. If it names neither of these appenders, the console is used.
    pub root_logger: Option<String>,
    /// Whether the rolling file replaces a console that is a regular file, which nothing rotates.
    pub avoids_unrotated_file: bool,
    /// `myid`, which each line contains.
    pub my_id: Option<i64>,
    /// The path for the appender `ROLLINGFILE`.
    pub file: PathBuf,
    /// The size at which the log file is rotated.
    pub file_bytes: u64,
    /// The number of rotated files that are kept.
    pub file_backups: u32,
    /// Writes one JSON object per line in place of ZooKeeper's layout.
    pub json: bool,
}

/// Makes the console appender write to standard output instead of standard error.
pub fn use_stdout() {
    USES_STDOUT.store(true, Ordering::Relaxed);
}

fn console() -> Console {
    if USES_STDOUT.load(Ordering::Relaxed) { Console::Output } else { Console::Error }
}

/// Returns whether the console has got only a part of the last line, because its reader stopped.
#[must_use]
pub fn has_unfinished_line() -> bool {
    console().has_unfinished_line()
}

/// Ends the line that was unfinished before a reload, so that the next one is not appended to it.
pub fn inherit_unfinished_line() {
    console().inherit_unfinished_line();
}

/// Returns the number of dropped lines that the log has not reported yet.
#[must_use]
pub fn dropped_lines() -> u64 {
    console().dropped_lines().map_or(0, |count| count.load(Ordering::Relaxed))
}

/// Adds the lines that the process before a reload has dropped to the next report.
pub fn inherit_dropped_lines(inherited: u64) {
    if let Some(count) = console().dropped_lines() {
        count.fetch_add(inherited, Ordering::Relaxed);
    }
}

/// Lets a panic abort the process even if nobody reads its message.
fn guard_panic_message() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if Console::Error.await_room() {
            print(panic);
        }
    }));
}

/// Installs the logger, and logs `first_line`. The level comes from `RUST_LOG` if that is set,
/// otherwise from [`LogOptions::root_logger`], and defaults to INFO. A second call logs its
/// `first_line`, but keeps the settings of the first call.
pub fn start(options: &LogOptions, first_line: &str) {
    let mut builder = env_logger::Builder::new();
    match std::env::var("RUST_LOG") {
        Ok(filter) if !filter.is_empty() => builder.parse_filters(&filter),
        _ => builder.filter_level(level_of(options.root_logger.as_deref())),
    };

    let configured = Appenders::parse(options.root_logger.as_deref());
    let is_redirected = configured == Appenders::Console
        && options.avoids_unrotated_file
        && console().is_regular_file();
    let appenders = if is_redirected { Appenders::File } else { configured };

    let mut file = None;
    let mut open_error = None;
    if appenders != Appenders::Console {
        match RollingFile::open(&options.file, options.file_bytes, options.file_backups, 0o666) {
            Ok(opened) => file = Some(opened),
            Err(error) => open_error = Some(error),
        }
    }

    if is_redirected && file.is_some() {
        let path = std::path::absolute(&options.file).unwrap_or_else(|_| options.file.clone());
        console().write(format!("Oxkeeper logs to {}\n", path.display()).as_bytes());
    }

    let server_log = ServerLog {
        filter: builder.build(),
        level_override: AtomicUsize::new(NO_LEVEL_OVERRIDE),
        // The console is also the fallback if the file cannot be opened.
        to_console: appenders != Appenders::File || file.is_none(),
        file: file.map(Mutex::new),
        json: options.json,
        my_id: options.my_id.map_or(String::new(), |my_id| my_id.to_string()),
        zone: Zone::local(),
    };

    let mut is_first_call = false;
    let server_log = LOG.get_or_init(|| {
        is_first_call = true;
        server_log
    });
    if is_first_call && log::set_logger(server_log).is_ok() {
        log::set_max_level(server_log.filter.filter());
        guard_panic_message();
    }

    log::info!("{first_line}");
    if let Some(error) = open_error {
        log::warn!(
            "Cannot write log file {}; logging to standard {}: {error}",
            options.file.display(),
            if USES_STDOUT.load(Ordering::Relaxed) { "output" } else { "error" }
        );
    }
}

/// Overrides the log level; `None` restores the startup level.
pub fn set_level(level: Option<LevelFilter>) {
    let Some(server_log) = LOG.get() else { return };
    server_log
        .level_override
        .store(level.map_or(NO_LEVEL_OVERRIDE, |level| level as usize), Ordering::Relaxed);
    log::set_max_level(level.unwrap_or_else(|| server_log.filter.filter()));
}

/// Logs a line regardless of the configured log level. `module` is shown as the line's origin.
pub fn log_unfiltered(level: Level, module: &str, text: &str) {
    let mut record = Record::builder();
    record.level(level).target(UNFILTERED_TARGET).module_path(Some(module)).line(Some(0));
    log::logger().log(&record.args(format_args!("{text}")).build());
}

/// Appends an audit line in the layout of the server's log.
pub(crate) fn format_audit(out: &mut Vec<u8>, level: Level, text: &str) {
    let Some(server_log) = LOG.get() else { return };
    let mut record = Record::builder();
    record.level(level).module_path(Some("Slf4jAuditLogger")).line(Some(0));
    let _ = server_log.format(out, &record.args(format_args!("{text}")).build());
}

/// Writes the lines of [`format_audit`]. It waits for a stalled console instead of dropping them.
pub(crate) fn write_audit(lines: &[u8]) {
    if let Some(server_log) = LOG.get() {
        server_log.write(lines, Console::write_always);
    }
}

/// The `log` target whose records bypass the filter.
const UNFILTERED_TARGET: &str = "unfiltered";

static USES_STDOUT: AtomicBool = AtomicBool::new(false);
static LOG: OnceLock<ServerLog> = OnceLock::new();
/// The value of `ServerLog::level_override` while the startup filter applies.
const NO_LEVEL_OVERRIDE: usize = usize::MAX;

/// The backend of the `log` macros.
struct ServerLog {
    /// The startup filter. It only decides which records are enabled, and never writes any.
    filter: env_logger::Logger,
    /// The [`LevelFilter`] from [`set_level`] as a number, or [`NO_LEVEL_OVERRIDE`].
    level_override: AtomicUsize,
    to_console: bool,
    file: Option<Mutex<RollingFile>>,
    json: bool,
    /// The server id as text; empty if there is none.
    my_id: String,
    zone: Zone,
}

thread_local! {
    /// The buffer in which this thread formats a line. Reusing it avoids an allocation per line.
    static LINE_BUFFER: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

impl ServerLog {
    fn format(&self, out: &mut Vec<u8>, record: &Record<'_>) -> io::Result<()> {
        let thread = std::thread::current();
        let thread = thread.name().unwrap_or("unnamed");
        if self.json {
            write_json(out, SystemTime::now(), &self.my_id, thread, record)
        } else {
            write_line(out, SystemTime::now(), &self.zone, &self.my_id, thread, record)
        }
    }

    fn write(&self, lines: &[u8], write_to_console: fn(Console, &[u8])) {
        // The file comes first, because the console may block.
        if let Some(file) = &self.file {
            unpoisoned(file.lock()).write(lines);
        }
        if self.to_console {
            write_to_console(console(), lines);
        }
    }
}

impl Log for ServerLog {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        if metadata.target() == UNFILTERED_TARGET {
            return true;
        }

        match self.level_override.load(Ordering::Relaxed) {
            NO_LEVEL_OVERRIDE => {
                let target = logger_name(metadata.target());
                let renamed = Metadata::builder().level(metadata.level()).target(&target).build();
                self.filter.enabled(&renamed)
            }
            level => metadata.level() as usize <= level,
        }
    }

    fn log(&self, record: &Record<'_>) {
        if !self.enabled(record.metadata()) {
            return;
        }

        LINE_BUFFER.with(|line| {
            // The buffer is already borrowed if an argument of the message logs from its own
            // `Display` implementation. That nested message is dropped.
            let Ok(mut line) = line.try_borrow_mut() else { return };
            line.clear();

            if self.format(&mut line, record).is_ok() {
                self.write(&line, Console::write);
            }
        });
    }

    fn flush(&self) {}
}

/// A log file that is rotated by size. A rotation renames it to `<name>.1`, the previous `<name>.1`
/// to `<name>.2`, and so on up to `max_backups`.
pub struct RollingFile {
    path: PathBuf,
    max_bytes: u64,
    max_backups: u32,
    /// The mode of new files, before the umask applies.
    mode: u32,
    /// `None` after a rotation, until the file has been opened again.
    file: Option<File>,
    /// The current size of the file.
    bytes: u64,
}

impl RollingFile {
    /// Opens the file for appending, and creates its directory.
    ///
    /// # Errors
    /// The directory cannot be created, or the file cannot be opened.
    pub fn open(path: &Path, max_bytes: u64, max_backups: u32, mode: u32) -> io::Result<Self> {
        if let Some(directory) = path.parent().filter(|directory| !directory.as_os_str().is_empty())
        {
            create::directories(directory, 0o777)?;
        }
        let file = create::file_at(CWD, path, OFlags::WRONLY | OFlags::APPEND, mode)?;
        let bytes = file.metadata()?.len();
        Ok(Self { path: path.to_owned(), max_bytes, max_backups, mode, file: Some(file), bytes })
    }

    /// Appends whole lines. The file is rotated before a line that would make it exceed its maximum
    /// size, unless it is empty. Lines that cannot be written are lost.
    pub fn write(&mut self, lines: &[u8]) {
        if self.bytes + lines.len() as u64 <= self.max_bytes {
            return self.write_undivided(lines);
        }
        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            self.write_undivided(line);
        }
    }

    fn write_undivided(&mut self, line: &[u8]) {
        if self.bytes > 0 && self.bytes + line.len() as u64 > self.max_bytes {
            self.roll();
        }

        if self.file.is_none()
            && let Ok(reopened) =
                Self::open(&self.path, self.max_bytes, self.max_backups, self.mode)
        {
            *self = reopened;
        }

        if let Some(file) = &mut self.file
            && file.write_all(line).is_ok()
        {
            self.bytes += line.len() as u64;
        }
    }

    /// Closes the file and rotates it. [`Self::write`] then opens the path again. Errors are not
    /// reported: if the file cannot be renamed, the log continues in the same file.
    fn roll(&mut self) {
        let name = |number: u32| PathBuf::from(format!("{}.{number}", self.path.display()));
        for number in (1..self.max_backups).rev() {
            let _ = fs::rename(name(number), name(number + 1));
        }

        self.file = None;
        let rotated = if self.max_backups > 0 {
            fs::rename(&self.path, name(1))
        } else {
            fs::remove_file(&self.path)
        };
        if rotated.is_err() {
            // The file is still at its limit, so every further line would attempt another rotation
            // and shift the backups again. Doubling the limit postpones the next attempt.
            self.max_bytes = self.max_bytes.saturating_mul(2);
        }
    }
}

/// Where the log is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Appenders {
    Console,
    File,
    Both,
}

impl Appenders {
    /// Returns the appenders in a value of `zookeeper.root.logger`.
    fn parse(root_logger: Option<&str>) -> Self {
        let words: Vec<String> = root_logger
            .unwrap_or_default()
            .split(',')
            .skip(1)
            .map(|word| word.trim().to_ascii_uppercase())
            .collect();

        let has = |name: &str| words.iter().any(|word| word == name);
        match (has("CONSOLE"), has("ROLLINGFILE")) {
            (true, true) => Self::Both,
            (false, true) => Self::File,
            (_, false) => Self::Console,
        }
    }
}

/// Returns the level in a value of `zookeeper.root.logger`, else INFO.
#[must_use]
pub fn level_of(root_logger: Option<&str>) -> LevelFilter {
    let word = root_logger.and_then(|value| value.split(',').next()).unwrap_or_default().trim();
    match word.to_ascii_uppercase().as_str() {
        "ALL" => LevelFilter::Trace,
        "FATAL" => LevelFilter::Error,
        other => other.parse().unwrap_or(LevelFilter::Info),
    }
}

/// Returns the name of a module in `RUST_LOG` and in JSON lines. All crates below `server/` appear
/// as `oxkeeper_server`, so that filters and queries do not depend on how the server is divided.
fn logger_name(module: &str) -> Cow<'_, str> {
    let Some(path) = module.strip_prefix("oxkeeper_server_") else { return module.into() };
    let inner = path.strip_prefix("runtime::").or_else(|| path.strip_prefix("node::"));
    format!("oxkeeper_server::{}", inner.unwrap_or(path)).into()
}

/// Writes a record as one line in ZooKeeper's layout, without allocating.
fn write_line(
    out: &mut impl io::Write,
    at: SystemTime,
    zone: &Zone,
    my_id: &str,
    thread: &str,
    record: &Record<'_>,
) -> io::Result<()> {
    let module = record.module_path().unwrap_or_default();
    let module = module.rsplit("::").next().unwrap_or(module);

    write!(
        out,
        "{} [myid:{my_id}] - {:<5} [{}:{module}@{}] - ",
        Timestamp(at, zone),
        record.level(),
        escaped(format_args!("{thread}")),
        record.line().unwrap_or(0),
    )?;
    writeln!(out, "{}", escaped(*record.args()))
}

/// Writes one line of JSON, with the time in UTC.
fn write_json(
    out: &mut impl io::Write,
    at: SystemTime,
    my_id: &str,
    thread: &str,
    record: &Record<'_>,
) -> io::Result<()> {
    let since_epoch = at.duration_since(UNIX_EPOCH).unwrap_or_default();
    let CivilDateTime { year, month, day, hour, minute, second, .. } =
        CivilDateTime::from_epoch_seconds(since_epoch.as_secs() as i64);
    write!(
        out,
        "{{\"time\":\"{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{:03}Z\"",
        since_epoch.subsec_millis()
    )?;

    let module = logger_name(record.module_path().unwrap_or_default());
    write!(out, ",\"level\":\"{}\",\"myid\":\"{my_id}\"", record.level())?;
    write!(out, ",\"thread\":\"{}\"", JsonEscaped(format_args!("{thread}")))?;
    write!(out, ",\"module\":\"{}\"", JsonEscaped(format_args!("{module}")))?;
    writeln!(
        out,
        ",\"line\":{},\"message\":\"{}\"}}",
        record.line().unwrap_or(0),
        JsonEscaped(*record.args())
    )
}

/// Shows a text as a JSON string, without the quotes.
struct JsonEscaped<'a>(fmt::Arguments<'a>);

impl fmt::Display for JsonEscaped<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        struct Escaper<'a, 'b>(&'a mut fmt::Formatter<'b>);

        impl fmt::Write for Escaper<'_, '_> {
            fn write_str(&mut self, text: &str) -> fmt::Result {
                for character in text.chars() {
                    match character {
                        '"' | '\\' => write!(self.0, "\\{character}")?,
                        other if is_unsafe(other) => write!(self.0, "\\u{:04x}", u32::from(other))?,
                        other => fmt::Write::write_char(self.0, other)?,
                    }
                }
                Ok(())
            }
        }

        fmt::Write::write_fmt(&mut Escaper(formatter), self.0)
    }
}

/// Writes an audit line in the layout that ZooKeeper's logback.xml defines for the audit log file.
pub fn write_audit_line(
    out: &mut Vec<u8>,
    at: SystemTime,
    zone: &Zone,
    level: Level,
    message: &str,
) {
    let _ = writeln!(
        out,
        "{} {level} o.a.z.a.Slf4jAuditLogger: {}",
        Timestamp(at, zone),
        escaped(format_args!("{message}"))
    );
}

/// Shows a time as `2026-11-23 01:39:00,123` in a time zone.
pub struct Timestamp<'a>(pub SystemTime, pub &'a Zone);

impl fmt::Display for Timestamp<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(time, zone) = self;

        // A clock before 1970 is shown as 1970.
        let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
        let seconds = since_epoch.as_secs() as i64;
        let local = seconds + i64::from(zone.offset_seconds(seconds));
        let CivilDateTime { year, month, day, hour, minute, second, .. } =
            CivilDateTime::from_epoch_seconds(local);

        write!(
            formatter,
            "{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02},{:03}",
            since_epoch.subsec_millis()
        )
    }
}

/// Displays text from a client as one field of a tab-separated line. Control characters are
/// escaped, including tabs.
pub struct EscapedField<'a>(pub &'a str);

impl EscapedField<'_> {
    /// Writes the field, and bypasses the formatter if nothing needs to be escaped.
    pub(crate) fn write_to(&self, out: &mut impl fmt::Write) -> fmt::Result {
        // Unlike `all`, a fold is vectorised.
        let is_plain = self.0.bytes().fold(true, |all, byte| all & matches!(byte, b' '..=b'~'));
        if is_plain { out.write_str(self.0) } else { write!(out, "{self}") }
    }
}

impl fmt::Display for EscapedField<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        Escaped::new(self.0, Notation::Rust).fmt(formatter)
    }
}

/// Escapes the control characters in a log message. Tabs are kept, because some lines contain them
/// in ZooKeeper too, such as the purge task's `Removing file:`.
fn escaped(message: fmt::Arguments<'_>) -> impl fmt::Display {
    Escaped::new(message, Notation::Rust).except(&['\t'])
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn line(at_ms: u64, my_id: &str, thread: &str, level: Level, message: &str) -> String {
        let mut out = Vec::new();
        let at = UNIX_EPOCH + Duration::from_millis(at_ms);
        write_line(
            &mut out,
            at,
            &Zone::utc(),
            my_id,
            thread,
            &Record::builder()
                .level(level)
                .module_path(Some("oxkeeper_server::config::build"))
                .line(Some(42))
                .args(format_args!("{message}"))
                .build(),
        )
        .unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn log_lines_match_the_zookeeper_layout() {
        assert_eq!(
            line(1_795_397_940_007, "1", "main", Level::Info, "binding to port 2181"),
            "2026-11-23 01:39:00,007 [myid:1] - INFO  [main:build@42] - binding to port 2181\n"
        );
        assert_eq!(
            line(0, "", "log", Level::Error, "a\\b é"),
            "1970-01-01 00:00:00,000 [myid:] - ERROR [log:build@42] - a\\b é\n"
        );
    }

    #[test]
    fn line_breaks_in_messages_are_escaped() {
        for (message, expected) in [
            ("a\nb", "a\\nb"),
            ("\r\n", "\\r\\n"),
            ("x\u{1b}[2Jy\0", "x\\u{1b}[2Jy\\u{0}"),
            ("\u{85}\u{2028}\u{202e}é", "\\u{85}\\u{2028}\\u{202e}é"),
            ("tab\there\u{7f}", "tab\there\\u{7f}"),
        ] {
            let line = line(0, "", "a\nb", Level::Warn, message);
            assert!(line.ends_with(&format!("[a\\nb:build@42] - {expected}\n")), "{line:?}");
            assert_eq!(line.matches('\n').count(), 1);
        }
    }

    #[test]
    fn json_log_record_is_one_valid_line() {
        let mut out = Vec::new();
        let record = Record::builder()
            .level(Level::Warn)
            .module_path(Some("oxkeeper_server::config"))
            .line(Some(7))
            .args(format_args!("a \"b\" \\ \n\t\u{1b}\u{2028}é"))
            .build();
        write_json(
            &mut out,
            UNIX_EPOCH + Duration::from_millis(1_795_397_940_007),
            "1",
            "main",
            &record,
        )
        .unwrap();
        assert_eq!(
            String::from_utf8(out).unwrap(),
            "{\"time\":\"2026-11-23T01:39:00.007Z\",\"level\":\"WARN\",\"myid\":\"1\",\"thread\":\"\
             main\",\"module\":\"oxkeeper_server::config\",\"line\":7,\"message\":\"a \\\"b\\\" \
             \\\\ \\u000a\\u0009\\u001b\\u2028é\"}\n"
        );
    }

    #[test]
    fn server_crates_are_filtered_and_logged_as_one() {
        let log = ServerLog {
            filter: env_logger::Builder::new().parse_filters("oxkeeper_server::=debug").build(),
            level_override: AtomicUsize::new(NO_LEVEL_OVERRIDE),
            to_console: false,
            file: None,
            json: true,
            my_id: String::new(),
            zone: Zone::utc(),
        };
        for (module, name) in [
            ("oxkeeper_server_runtime::tls", "oxkeeper_server::tls"),
            ("oxkeeper_server_peers::quorum::link", "oxkeeper_server::peers::quorum::link"),
            ("oxkeeper_server_node::disk::purge", "oxkeeper_server::disk::purge"),
            ("oxkeeper_server_operator::admin", "oxkeeper_server::operator::admin"),
            ("oxkeeper_server::lifecycle", "oxkeeper_server::lifecycle"),
        ] {
            let mut record = Record::builder();
            let record =
                record.level(Level::Debug).target(module).module_path(Some(module)).build();
            assert!(log.enabled(record.metadata()), "{module}");

            let mut out = Vec::new();
            log.format(&mut out, &record).unwrap();
            assert!(String::from_utf8(out).unwrap().contains(&format!("\"module\":\"{name}\"")));
        }
        assert!(!log.enabled(&Metadata::builder().target("oxkeeper_store::store").build()));
    }

    #[test]
    fn appenders_are_parsed_from_the_root_logger() {
        for (value, appenders) in [
            (None, Appenders::Console),
            (Some("INFO"), Appenders::Console),
            (Some("INFO,CONSOLE"), Appenders::Console),
            (Some("INFO, rollingfile"), Appenders::File),
            (Some("INFO,CONSOLE,ROLLINGFILE"), Appenders::Both),
            (Some("ROLLINGFILE"), Appenders::Console),
            (Some("INFO,TRACEFILE"), Appenders::Console),
        ] {
            assert_eq!(Appenders::parse(value), appenders, "{value:?}");
        }
    }

    #[test]
    fn log_files_are_rotated() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("deep/zookeeper.log");
        let mut file = RollingFile::open(&path, 10, 2, 0o666).unwrap();
        for line in [
            "one\n",
            "two\n",
            "three\n",
            "a line that is too long for any file\n",
            "four\n",
            "five\n",
        ] {
            file.write(line.as_bytes());
        }
        let read = |suffix: &str| fs::read_to_string(format!("{}{suffix}", path.display())).ok();
        assert_eq!(read("").as_deref(), Some("four\nfive\n"));
        assert_eq!(read(".1").as_deref(), Some("a line that is too long for any file\n"));
        assert_eq!(read(".2").as_deref(), Some("three\n"));
        assert_eq!(read(".3"), None);
        drop(file);
        // A later run appends to the file, and a deleted file is created again.
        let mut file = RollingFile::open(&path, 10, 2, 0o666).unwrap();
        file.write(b"six\n");
        assert_eq!(read("").as_deref(), Some("six\n"));
        assert_eq!(read(".1").as_deref(), Some("four\nfive\n"));

        // A write of several lines is divided where the file is full.
        file.write(b"seven\neight\n");
        assert_eq!(read("").as_deref(), Some("eight\n"));
        assert_eq!(read(".1").as_deref(), Some("six\nseven\n"));
    }

    #[test]
    fn timestamps_use_the_local_time_zone() {
        // Two hours east in summer, one in winter.
        let zone = Zone::named("CET-1CEST,M3.5.0,M10.5.0/3").expect("a rule");
        for (seconds, text) in [
            (1_795_397_940, "2026-11-23 02:39:00,000"),
            (1_782_863_999, "2026-07-01 01:59:59,000"),
            (1_798_757_999, "2026-12-31 23:59:59,000"),
        ] {
            assert_eq!(
                Timestamp(UNIX_EPOCH + Duration::from_secs(seconds), &zone).to_string(),
                text
            );
        }
    }

    #[test]
    fn log4j_level_names_are_parsed() {
        for (value, level) in [
            (None, LevelFilter::Info),
            (Some("DEBUG,CONSOLE"), LevelFilter::Debug),
            (Some("warn, ROLLINGFILE"), LevelFilter::Warn),
            (Some("ALL"), LevelFilter::Trace),
            (Some("FATAL"), LevelFilter::Error),
            (Some("OFF"), LevelFilter::Off),
            (Some("frobnicate"), LevelFilter::Info),
        ] {
            assert_eq!(level_of(value), level, "{value:?}");
        }
    }
}
