//! `oxkeeper backup --server`: downloads a snapshot from the AdminServer of Oxkeeper or of
//! ZooKeeper 3.9. Servers are tried in order until one delivers a snapshot that passes
//! verification.

use crate::common::calendar::LocalZone;
use crate::common::security;
use crate::common::url::Url;
use clap::ArgMatches;
use jiff::{civil::DateTime, tz::Offset};
use oxkeeper_admin_api::routes::SnapshotQuery;
use oxkeeper_base::failure::Failure;
use oxkeeper_cli::formats::credentials;
use oxkeeper_cli::servers::http::{self, Response};
use oxkeeper_cli::terminal::progress::Progress;
use oxkeeper_datadir::archive::{self, Archive, Saved};
use oxkeeper_datadir::{Retention, loss};
use oxkeeper_driver::{Connection, Properties, Security};
use oxkeeper_java_text::os_error_text;
use serde_json::Value;
use std::io::{self, BufReader};
use std::path::{Path, PathBuf};
use std::time::Duration;

const DEFAULT_PORT: u16 = 8080;
/// The AdminServer command that streams a snapshot. ZooKeeper ignores `persist=false`, and also
/// keeps the snapshot in its dataDir.
const COMMAND: &str = "snapshot?streaming=true&persist=false";
/// An unresponsive server is skipped after this time, not after the much longer `--timeout`.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// Attempts per server while it is rate limited or its snapshots are fuzzy.
const MAX_ATTEMPTS: usize = 3;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) fn run(matches: &ArgMatches, retention: Option<Retention>) -> Result<u8, Failure> {
    let texts = |name| matches.get_many::<String>(name).into_iter().flatten();
    let path = |name| matches.get_one::<PathBuf>(name).map(PathBuf::as_path);
    let servers = texts("server").map(|text| Url::parse(text, DEFAULT_PORT));
    let servers = servers.collect::<Result<Vec<_>, _>>()?;

    let has_https = servers.iter().any(|server| server.is_https);
    let has_tls_flags = texts("define").any(|definition| !definition.starts_with("java.net."))
        || path("client-configuration").is_some();
    if !has_https && (has_tls_flags || matches.get_flag("x509")) {
        return Err(Failure::usage("TLS options need a server URL that begins with https://"));
    }

    let properties = security::client_properties(texts("define"), path("client-configuration"))?;
    properties.apply_address_preference();
    let client = Client::new(matches, properties, has_https)?;

    let mut archive = Archive::open(client.directory, retention)?;
    let outcome = client.save_from_any(servers, &mut archive);
    for note in archive.take_notes() {
        eprintln!("{note}");
    }

    // No other failure may hide a loss of data.
    let (saved, reporting_server) = outcome.or_else(|failure| {
        loss::check(client.directory).inspect_err(|_| eprintln!("{failure}")).and(Err(failure))
    })?;
    let retained = if saved.exempted.is_empty() { archive.retain(&saved.entry) } else { Ok(()) };
    if let Some(second) = archive::list(client.directory)?.first().and_then(second_of) {
        print_oldest_time(second * 1000);
    }
    loss::check(client.directory)?;

    // The snapshot is saved, so a retry would succeed and hide the fall.
    if let Some(last) = saved.exempted.last() {
        let message = format!(
            "The zxid has fallen since {}: the ensemble may have lost data, or was restored. The \
             download is saved. That snapshot and all earlier ones are now exempt from --retain: \
             restore one by its file name, or delete them if they are obsolete",
            client.directory.join(last.name()).display()
        );
        return Err(Failure { exit_code: loss::EXIT_NEEDS_ATTENTION, message });
    }

    if let Some(server) = reporting_server {
        client.report(&server, retention.is_some_and(|retention| retention.days > 0));
    }
    retained.map(|()| 0)
}

/// Says how far a backup of either kind reaches back.
pub(crate) fn print_oldest_time(time_ms: i64) {
    say!("oldest restorable time: {}", LocalZone::new().format_iso(time_ms));
}

/// Returns the Unix time in the name of a download, in seconds.
pub(crate) fn second_of(entry: &archive::Entry) -> Option<i64> {
    let time = DateTime::strptime(archive::TIME_FORMAT, &entry.time).ok()?;
    Some(Offset::UTC.to_timestamp(time).ok()?.as_second())
}

/// Why one attempt has failed.
struct AttemptError {
    reason: String,
    /// Whether another attempt on the same server may succeed.
    is_transient: bool,
}

impl From<Failure> for AttemptError {
    fn from(failure: Failure) -> Self {
        Self { reason: failure.message, is_transient: false }
    }
}

impl From<io::Error> for AttemptError {
    fn from(error: io::Error) -> Self {
        Self { reason: os_error_text(&error), is_transient: false }
    }
}

struct Client<'a> {
    tls: Security,
    /// The value of the `Authorization` header.
    authorization: String,
    timeout: Duration,
    allows_fuzzy: bool,
    directory: &'a Path,
}

impl<'a> Client<'a> {
    fn new(
        matches: &'a ArgMatches,
        properties: Properties,
        has_https: bool,
    ) -> Result<Self, Failure> {
        let path = |name| matches.get_one::<PathBuf>(name).map(PathBuf::as_path);
        Ok(Self {
            tls: if has_https { security::for_https(properties)? } else { Security::default() },
            authorization: match path("auth-file") {
                Some(file) => format!("digest {}", credentials::read(file)?),
                None if matches.get_flag("x509") => "x509".to_owned(),
                // The header is mandatory, even if the ACL of `/` is open.
                None => "ip".to_owned(),
            },
            timeout: Duration::from_millis(*matches.get_one("timeout").expect("it has a default")),
            allows_fuzzy: matches.get_flag("allow-fuzzy"),
            directory: path("to").expect("required"),
        })
    }

    /// Tries the servers in order until one delivers a snapshot. Each further round retries only
    /// the servers whose error was transient. Also returns that server if it accepts a report.
    fn save_from_any(
        &self,
        mut servers: Vec<Url>,
        archive: &mut Archive,
    ) -> Result<(Saved, Option<Url>), Failure> {
        for attempt in 0..MAX_ATTEMPTS {
            if attempt > 0 && !servers.is_empty() {
                std::thread::sleep(RETRY_INTERVAL);
            }
            for server in std::mem::take(&mut servers) {
                match self.save(&server, archive) {
                    Ok((saved, accepts_report)) => {
                        return Ok((saved, accepts_report.then_some(server)));
                    }
                    Err(AttemptError { reason, is_transient }) => {
                        eprintln!("{server}: {}", oxkeeper_cli::escape_controls(&reason));
                        if is_transient {
                            servers.push(server);
                        }
                    }
                }
            }
        }
        Err(Failure::unexpected(
            "Backup failed: no snapshot was saved. The newest backups are unchanged",
        ))
    }

    /// Tells a server that its download is saved. The backup is good even if that fails.
    fn report(&self, server: &Url, is_scheduled: bool) {
        let kind = if is_scheduled { SnapshotQuery::SCHEDULED } else { "manual" };
        let command = format!("snapshot?saved={kind}");
        let response = self.get(server, &command, Some(&self.authorization), PROBE_TIMEOUT);
        if let Err(error) = response.map_err(AttemptError::from).and_then(read_json) {
            let reason = oxkeeper_cli::escape_controls(&error.reason);
            eprintln!("{server}: cannot report the backup, so its age is not updated: {reason}");
        }
    }

    fn save(&self, server: &Url, archive: &mut Archive) -> Result<(Saved, bool), AttemptError> {
        let probe = self.get(server, "is_read_only", None, PROBE_TIMEOUT.min(self.timeout));
        let probe = probe.map_err(|error| {
            let mut error = AttemptError::from(error);
            if server.is_https && server.address.port == DEFAULT_PORT {
                error.reason += " (the default port is 8080 with HTTPS too; a proxy may need :443)";
            }
            error
        })?;
        if read_json(probe)?["read_only"] == true {
            return Err(
                Failure::unexpected("the server is read-only, so its data may be stale").into()
            );
        }

        let progress = Progress::step("Downloading and verifying the snapshot");
        let mut response = self.get(server, COMMAND, Some(&self.authorization), self.timeout)?;
        if response.status != 200 || response.is_json {
            // If the response is an error, this returns its reason.
            read_json(response)?;
            return Err(Failure::unexpected("the response contains no snapshot").into());
        }
        let download = archive.receive(&mut response)?;
        drop(progress);

        if let Some(evidence) = &download.snapshot.inconsistency {
            let reason = format!("the snapshot is fuzzy ({evidence})");
            if !self.allows_fuzzy {
                let reason = format!(
                    "{reason}, as ZooKeeper's are while clients write. Use --config on the server \
                     to include the transaction logs, or accept it with --allow-fuzzy"
                );
                return Err(AttemptError { reason, is_transient: true });
            }
            eprintln!("{server}: {reason}; restoring it needs --ignore-digests");
        }

        let now = || jiff::Timestamp::now().strftime(archive::TIME_FORMAT).to_string();
        let saved = download.commit(now)?;
        let state = &download.snapshot.state;
        for note in &state.notes {
            eprintln!("{note}");
        }
        if state.may_lack_changes {
            eprintln!("{}", oxkeeper_datadir::restore::NEEDS_OVERRIDE);
        }
        say!(
            "Saved {}: zxid {}, {} nodes, from {server}",
            self.directory.join(saved.entry.name()).display(),
            state.zxid,
            // `node_count` counts the root twice, as in Java.
            state.tree.node_count() - 1
        );
        Ok((saved, response.header_names.iter().any(|name| name == SnapshotQuery::REPORT_HEADER)))
    }

    fn get(
        &self,
        server: &Url,
        command: &str,
        authorization: Option<&str>,
        timeout: Duration,
    ) -> io::Result<Response<BufReader<Connection>>> {
        let security = if server.is_https { &self.tls } else { &Security::default() };
        let connection =
            Connection::open_host(security, &server.address.host, server.address.port, timeout)?;
        let commands = if server.path.is_empty() { "/commands" } else { &server.path };
        http::get(connection, server, &format!("{commands}/{command}"), authorization)
    }
}

/// Reads a command's response. The AdminServer reports some errors with status 200, and others
/// with a status but no text.
fn read_json(response: Response<BufReader<Connection>>) -> Result<Value, AttemptError> {
    let status = response.status;
    let json: Value = serde_json::from_str(&response.text()?).unwrap_or_default();
    let advice = match (status, json["error"].as_str()) {
        (200, None) if json.is_object() => return Ok(json),
        (200, Some(error)) if error.starts_with("Unknown command") => {
            "unknown command; this needs ZooKeeper 3.9 or later, and a URL without a command name"
        }
        // ZooKeeper's texts name no remedy.
        (401, _) | (403, None | Some("Not authorized")) => {
            "access denied; use --auth-file or --x509 to authenticate as the superuser"
        }
        (_, Some(error)) => error,
        (429, _) => "rate limited by admin.rateLimiterIntervalInMS",
        (503, _) => "unavailable; check that admin.snapshot.enabled is true",
        (500, _) => "the server could not take a snapshot; see its log",
        _ => "not an AdminServer response; check the scheme, admin.serverPort and admin.commandURL",
    };
    Err(AttemptError { reason: format!("HTTP {status}: {advice}"), is_transient: status == 429 })
}
