//! `oxkeeper history`: lists past changes to znodes and sessions, or exports a subtree as of a
//! point in time. This module parses the options and prints the results; `oxkeeper-history` reads
//! the logs and snapshots.

mod bound;
mod downloads;
mod export;
mod json;
mod location;
mod text;

use crate::common::calendar::LocalZone;
use crate::common::output;
use clap::ArgMatches;
use downloads::Downloads;
use location::Location;
use oxkeeper_base::failure::Failure;
use oxkeeper_cli::terminal::progress::Progress;
use oxkeeper_datadir::commit_warning;
use oxkeeper_datadir::restore::{CheckedState, check_state};
use oxkeeper_driver::Acl;
use oxkeeper_history::{
    Bound, Budget, Cause, Detail, Entry, Error, Export, Gap, History, Point, Query, Scope,
    TxnPosition,
};
use oxkeeper_proto::{AclEntry, SessionId, Zxid, path};
use std::io::{self, BufWriter, Write};
use std::ops::ControlFlow;

/// Prints search results. Client-supplied text is escaped even in a pipe, which usually leads to a
/// terminal.
trait Printer {
    /// Reports where the retained history starts.
    fn begin(&mut self, first: Option<TxnPosition>) -> io::Result<()>;
    fn entry(&mut self, entry: &Entry) -> io::Result<()>;
    /// Prints a remark about the list as a whole.
    fn remark(&mut self, remark: &str) -> io::Result<()>;
    /// Says how far the logs were read.
    fn end(&mut self, last: Option<TxnPosition>, events: u64) -> io::Result<()>;
}

pub(crate) fn run(matches: &ArgMatches) -> Result<u8, Failure> {
    execute(matches).map(|()| 0).map_err(|Failure { exit_code, message }| {
        let is_json = matches.get_flag("json") && !message.is_empty();
        Failure { exit_code, message: if is_json { json::error_line(&message) } else { message } }
    })
}

fn execute(matches: &ArgMatches) -> Result<(), Failure> {
    let path = matches.get_one::<String>("path").map_or("/", String::as_str);
    // A shell's completion, or habit, adds the slash.
    let path = path.strip_suffix('/').filter(|rest| !rest.is_empty()).unwrap_or(path);
    path::validate(path).map_err(|error| {
        Failure::usage(format!("Invalid znode path {}: {error}", text::escape_line(path)))
    })?;

    if let Some(downloads) = Downloads::find(matches)? {
        return downloads.export(matches, path);
    }

    let location = Location::find(matches)?;
    let progress = &Progress::bytes("Searching");
    let proceed = || {
        // This is called after each MiB.
        progress.add(1 << 20);
        true
    };
    let budget = Budget { proceed: &proceed, ..Budget::UNLIMITED };

    let history =
        History::open(&location.source, budget).map_err(|e| location.explain_error(&e))?;
    location.check_label(&history)?;
    let first = history.first_txn().map_err(|error| location.explain_error(&error))?;

    let search =
        Search { matches, path, location, history, first, local: LocalZone::new(), progress };
    if matches.get_flag("export") { search.export() } else { search.list() }
}

struct Search<'a> {
    matches: &'a ArgMatches,
    path: &'a str,
    location: Location,
    history: History<'a>,
    /// The oldest transaction in the logs; `None` if they are empty.
    first: Option<TxnPosition>,
    local: LocalZone,
    progress: &'a Progress,
}

impl Search<'_> {
    fn parse_bound(&self, option: &str) -> Result<Option<Bound>, Failure> {
        // An unreadable log is reported by the search itself.
        let zxids = || {
            let last = self.history.last_zxid().unwrap_or(self.history.files.max_file_zxid());
            self.first.map_or(last, |first| first.zxid)..=last
        };
        bound::parse(self.matches, option, zxids)
    }

    /// Builds an error that also says where the history starts and where else to look.
    fn failure(&self, cause: &str) -> Failure {
        let known = text::describe_history_start(self.first, &self.local);
        let lines =
            [format!("{cause}."), known].into_iter().chain(self.location.hints(&self.history));
        Failure::unexpected(lines.collect::<Vec<_>>().join("\n"))
    }

    fn query(&self) -> Result<Query, Failure> {
        let is_set = |name| self.matches.get_flag(name);
        let since = self.parse_bound("since")?;
        let until = self.parse_bound("until")?;
        if let (Some(Bound::Zxid(Zxid(since))), Some(Bound::Zxid(Zxid(until))))
        | (Some(Bound::Time(since)), Some(Bound::Time(until))) = (since, until)
            && since > until
        {
            return Err(Failure::usage("--since is later than --until"));
        }

        let session = self.matches.get_one::<String>("session");
        Ok(Query {
            scope: if is_set("only") { Scope::node(self.path) } else { Scope::subtree(self.path) },
            session: session.map(|id| parse_session(id)).transpose()?,
            since,
            until,
            detail: match (is_set("diff"), is_set("data")) {
                (true, _) => Detail::Differences,
                (false, true) => Detail::Values,
                (false, false) => Detail::Changes,
            },
            with_clients: true,
        })
    }

    fn list(&self) -> Result<(), Failure> {
        let query = self.query()?;
        self.location.check_logs()?;
        let data = self.matches.get_flag("data");
        let diff = self.matches.get_flag("diff");
        let mut out =
            output::wrap_stdout(BufWriter::with_capacity(64 << 10, self.progress.stdout()));
        let done = if self.matches.get_flag("json") {
            self.print(&query, &mut json::JsonLines { out: &mut out, local: &self.local, diff })
        } else {
            self.print(&query, &mut text::Table::new(&mut out, &self.local, data, diff))
        };
        out.flush()?;
        done
    }

    fn print(&self, query: &Query, printer: &mut impl Printer) -> Result<(), Failure> {
        printer.begin(self.first)?;

        let mut events = 0;
        let mut newest = None;
        let mut corruption = None;
        let mut printed = Ok(());
        let searched = self.history.search(query, &mut |entry| {
            match &entry {
                Entry::Event(event) => {
                    events += 1;
                    newest = Some(event.zxid);
                }
                Entry::Gap(gap @ Gap { cause: Cause::Corrupt { .. }, .. }) => {
                    corruption.get_or_insert_with(|| gap.to_string());
                }
                Entry::Gap(_) | Entry::SessionLogEntry(_) => {}
            }
            printed = printer.entry(&entry);
            if printed.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        printed?;
        let searched = searched.map_err(|error| self.failure(&error.to_string()))?;

        if !searched.has_txn_in_range && query.until.is_some_and(|until| self.is_before_logs(until))
        {
            return Err(self.failure(&format!("--until: {}", Error::BeforeHistory)));
        }

        // `--since` beyond the end of the logs is an error. The zxid directly after the last one is
        // allowed, because a caller that polls for new changes asks for it.
        if let (Some(Bound::Zxid(wanted)), Some(last), None) =
            (query.since, searched.last, &corruption)
            && query.until.is_none()
            && wanted.0 - 1 > last.zxid.0
        {
            let error = Error::NoSuchZxid { wanted, below: last.zxid, above: None };
            return Err(self.failure(&format!("--since: {error}")));
        }

        for remark in self.remarks(query, searched.has_session, newest)? {
            printer.remark(&remark)?;
        }
        printer.end(searched.last, events)?;

        corruption.map_or(Ok(()), |corruption| {
            Err(Failure::unexpected(format!(
                "The list is incomplete. {corruption}. Another server or a backup may have the \
                 rest."
            )))
        })
    }

    /// Returns what to print below the list. `newest` is the zxid of the last listed change.
    fn remarks(
        &self,
        query: &Query,
        has_session: bool,
        newest: Option<Zxid>,
    ) -> Result<Vec<String>, Failure> {
        let mut remarks = Vec::new();
        if let Some(session) = query.session
            && !has_session
        {
            let open_in = self.history.last_snapshot_with(session);
            match open_in.map_err(|error| self.failure(&error.to_string()))? {
                Some(zxid) => remarks.push(format!(
                    "The session was open at zxid {zxid}, but has no transactions in the searched \
                     logs."
                )),
                None => return Err(self.failure(&unknown_session(session, query))),
            }
        }

        if query.since.is_some_and(|since| self.is_before_logs(since)) {
            remarks
                .push("--since is earlier than the oldest transaction in these files.".to_owned());
        }
        remarks.extend(newest.and_then(|zxid| commit_warning(&self.history.files, zxid)));
        let unread = self.history.session_log_errors().iter();
        remarks
            .extend(unread.map(|reason| format!("Cannot read the session records in {reason}.")));
        remarks.extend(self.location.hints(&self.history));
        Ok(remarks)
    }

    fn is_before_logs(&self, bound: Bound) -> bool {
        self.first.is_some_and(|first| match bound {
            Bound::Zxid(zxid) => zxid < first.zxid,
            Bound::Time(time_ms) => time_ms < first.time_ms,
        })
    }

    fn export(&self) -> Result<(), Failure> {
        let point = match (self.parse_bound("at")?, self.parse_bound("before")?) {
            (Some(Bound::Zxid(zxid)), _) => Point::Zxid(zxid),
            (Some(Bound::Time(time_ms)), _) => Point::Time(time_ms),
            (None, Some(Bound::Zxid(zxid))) => Point::Before(zxid),
            (None, Some(Bound::Time(time_ms))) => Point::Time(time_ms - 1),
            (None, None) => Point::End,
        };

        // If logs were missing, the export would silently present the newest snapshot as the state
        // at the requested time.
        if matches!(point, Point::End | Point::Time(_)) {
            self.location.check_logs()?;
        }

        let mut exported_state = self.read_state(&self.history, point)?;
        let zxid = exported_state.zxid;
        let checked = self.check_state(zxid)?;

        // Only the first digest of an epoch shows that the end of the previous one is missing.
        if let (Point::Time(_) | Point::Before(_), Some(next)) = (point, exported_state.next)
            && next.epoch() != zxid.epoch()
            && !self.matches.get_flag("ignore-digests")
        {
            self.check_state(next)?;
        }

        // A restore may have found that only an older snapshot agrees with the logs.
        let mut files = self.history.files.clone();
        let newest = files.snapshots.iter().rfind(|file| file.zxid <= zxid);
        if newest.is_some_and(|newest| newest.name != checked.snapshot) {
            files.snapshots.retain(|file| file.name == checked.snapshot);
            let history = History::of_files(files, Budget::UNLIMITED);
            exported_state = self.read_state(&history, Point::Zxid(zxid))?;
        }
        self.progress.finish();

        // Without digests, a contradiction is the only sign of a missing log.
        if let Some(inconsistent) = exported_state.inconsistent_zxid
            && !checked.is_confirmed
            && !self.matches.get_flag("ignore-digests")
        {
            return Err(self.failure(&format!(
                "Transaction {inconsistent} is inconsistent with the preceding state; a log is \
                 probably missing. Use --before {inconsistent}, or accept it with --ignore-digests"
            )));
        }

        let mut remarks = checked.notes;
        remarks.extend(commit_warning(&self.history.files, zxid));
        remarks.extend(self.location.hints(&self.history));
        export::print(self.matches, self.path, &exported_state, checked.is_overridden, remarks)
    }

    fn read_state(&self, history: &History<'_>, point: Point) -> Result<Export, Failure> {
        history.export(self.path, point).map_err(|error| {
            let advice = match &error {
                Error::NoNode(..) => {
                    "Run without --export to see when it was created and deleted".to_owned()
                }
                Error::InGap(Gap { after, .. }) => match self.check_state(*after) {
                    Ok(_) => format!("To accept the loss of all later changes, use --at {after}"),
                    Err(failure) => failure.message,
                },
                _ => return self.failure(&error.to_string()),
            };
            self.failure(&format!("{error}. {advice}"))
        })
    }

    /// Checks the digests as a restore of that state would.
    fn check_state(&self, zxid: Zxid) -> Result<CheckedState, Failure> {
        let ignores_digests = self.matches.get_flag("ignore-digests");
        let progress = |bytes| self.progress.add(bytes);
        check_state(&self.history.files, zxid, ignores_digests, "--at", &progress)
    }
}

fn unknown_session(session: SessionId, query: &Query) -> String {
    let has_range = query.since.is_some() || query.until.is_some();
    format!(
        "Session {session} not found{}: it appears in no transaction, snapshot or session record. \
         It may predate the retained history, be a local session, or belong to another ensemble",
        if has_range { " in that range" } else { "" }
    )
}

fn parse_session(argument: &str) -> Result<SessionId, Failure> {
    argument.parse().map_err(|_| {
        Failure::usage(format!("Invalid session id {argument}: use the form 0x100001234560000"))
    })
}

fn to_driver_acl(entry: &AclEntry) -> Acl {
    Acl { perms: entry.perms, scheme: entry.scheme.to_string(), id: entry.id.to_string() }
}

/// Returns an ACL without its password hashes, since users paste this output into tickets.
fn masked(acl: &[AclEntry]) -> Vec<Acl> {
    let mask = |entry: &AclEntry| match &*entry.scheme {
        "digest" => Acl { id: oxkeeper_auth::mask_digest(&entry.id), ..to_driver_acl(entry) },
        _ => to_driver_acl(entry),
    };
    acl.iter().map(mask).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_ids_are_parsed_as_servers_print_them() {
        for (argument, id) in [
            ("0x100001234ab0000", Some(0x100_0012_34ab_0000)),
            (" 0X0100001234AB0000", Some(0x100_0012_34ab_0000)),
            ("100001234ab0000", Some(0x100_0012_34ab_0000)),
            ("72057672230961152", Some(72_057_672_230_961_152)),
            ("0xfffffffffffffffe", Some(-2)),
            ("18446744073709551614", Some(-2)),
            ("-2", Some(-2)),
            ("0x", None),
            ("/lock", None),
            ("0x1ffffffffffffffff", None),
        ] {
            assert_eq!(parse_session(argument).ok(), id.map(SessionId), "{argument}");
        }
    }
}
