//! Commands for watches: `addWatch`, `removewatches`, and `watch`, which prints changes until it is
//! stopped.

use super::{Arguments, Context};
use crate::formats::export::data_json_field;
use crate::formats::failure::{CallError, Failure};
use crate::formats::text;
use crate::session::CallResult;
use crate::terminal::console::event_json;
use crate::terminal::files;
use crate::terminal::interrupt;
use oxkeeper_driver::Event;
use oxkeeper_driver::client::{AddWatchMode, WatchesToRemove};
use oxkeeper_java_text::JavaDate;
use oxkeeper_proto::{ErrorCode, EventType};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub(super) fn add_watch(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let mode = match arguments.parsed.value("m").map(str::to_uppercase).as_deref() {
        None | Some("PERSISTENT_RECURSIVE") => AddWatchMode::PersistentRecursive,
        Some("PERSISTENT") => AddWatchMode::Persistent,
        Some(_) => return Err(arguments.usage()),
    };

    let path = arguments.operand(1);
    context.session.write("addWatch", path, |zk| zk.add_watch(path, mode)).map_err(|error| {
        match error {
            // zkCli does not catch this exception.
            CallError::Path(error) => {
                Failure::uncaught("IllegalArgumentException", &error.to_string())
            }
            error => error.into(),
        }
    })
}

pub(super) fn remove_watches(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let options = &arguments.parsed;
    let kinds = [
        ("c", WatchesToRemove::Children),
        ("d", WatchesToRemove::Data),
        ("p", WatchesToRemove::Persistent),
        ("r", WatchesToRemove::PersistentRecursive),
        ("a", WatchesToRemove::Any),
    ];
    let mut chosen = kinds.iter().filter(|(name, _)| options.has(name));
    let which = chosen.next().map_or(WatchesToRemove::Any, |(_, which)| *which);
    if chosen.next().is_some() {
        return Err(Failure::refused("Use only one of -c, -d, -p, -r and -a"));
    }

    Ok(context.session.remove_watches(arguments.operand(1), which, options.has("l"))?)
}

/// Prints all changes below a path until the user presses Enter, the requested number is reached,
/// or the session is lost.
pub(super) fn watch(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let path = arguments.operand(1);
    let count: Option<u64> = arguments
        .parsed
        .value("n")
        .map(|count| text::java_number(count, 10))
        .transpose()
        .map_err(|_| Failure::refused("-n argument must be a number"))?;
    let mode = if arguments.parsed.has("o") {
        AddWatchMode::Persistent
    } else {
        AddWatchMode::PersistentRecursive
    };

    if context.is_terminal {
        // If Ctrl-C abandons an addWatch, the watch cannot be removed, and its events would disturb
        // the prompt later. So send a read first: if the server is unresponsive, the command waits
        // here, and Ctrl-C abandons only the read.
        let _ = context.session.call(path, |zk| zk.exists(path, false));
    }

    let was_watched = context.session.has_watch(path, mode);
    let (sender, events) = channel();
    context.console.redirect_events(Some(sender));
    let reporter = Reporter { context, path, prints_data: arguments.parsed.has("d") };
    let added = context.session.call(path, |zk| zk.add_watch(path, mode));
    let outcome = added.map_err(Failure::from).and_then(|()| reporter.run(&events, count));

    let which = if mode == AddWatchMode::Persistent {
        WatchesToRemove::Persistent
    } else {
        WatchesToRemove::PersistentRecursive
    };
    if !was_watched && (outcome.is_ok() || interrupt::is_pending()) {
        context.session.discard_watch(path, which);
    }
    context.console.redirect_events(None);
    outcome
}

/// Returns whether the user has pressed Enter, or the input has ended. Consumes the line.
fn is_line_typed() -> bool {
    files::has_input(Duration::ZERO) && std::io::stdin().read_line(&mut String::new()).is_ok()
}

/// Prints the events of the `watch` command.
struct Reporter<'a> {
    context: &'a Context<'a>,
    path: &'a str,
    prints_data: bool,
}

impl Reporter<'_> {
    fn run(&self, events: &Receiver<Event>, count: Option<u64>) -> Result<(), Failure> {
        if self.context.is_terminal {
            self.context.console.error("Watching; press Enter to stop.");
        }

        let mut seen = 0;
        while count.is_none_or(|count| seen < count) && !self.context.console.has_lost_reader() {
            interrupt::check()?;
            let event = match events.recv_timeout(interrupt::POLL_INTERVAL) {
                Ok(event) => event,
                Err(RecvTimeoutError::Timeout) if self.context.is_terminal && is_line_typed() => {
                    return Ok(());
                }
                Err(RecvTimeoutError::Timeout) => continue,
                Err(RecvTimeoutError::Disconnected) => return Ok(()),
            };

            if event.kind != text::SESSION_EVENT && !self.is_below(&event.path) {
                continue;
            }
            self.report(&event)?;
            if event.state.is_over() {
                return Err(Failure::refused(format!(
                    "Session lost: {}",
                    text::event_state(event.state)
                )));
            }
            seen += u64::from(event.kind != text::SESSION_EVENT);
        }
        Ok(())
    }

    /// Returns whether a path belongs to the watched subtree. The shell may have other watches.
    fn is_below(&self, path: &str) -> bool {
        let rest = path.strip_prefix(self.path);
        self.path == "/" || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    fn report(&self, event: &Event) -> Result<(), Failure> {
        let console = self.context.console;
        let now_ms =
            SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as i64);
        let date = JavaDate { epoch_ms: now_ms, zone: self.context.zone };
        let data = self.read_data(event)?;

        if console.is_json() {
            let mut value = event_json(event);
            value["timeMs"] = now_ms.into();
            if let Some(data) = data {
                let (key, data) = data_json_field(data.as_deref(), false);
                value[key] = data;
            }
            console.value(&value);
        } else if event.kind == text::SESSION_EVENT {
            console.line(&format!("{date} session {}", text::event_state(event.state)));
        } else {
            let zxid =
                if event.zxid < 0 { String::new() } else { format!(" zxid {:#x}", event.zxid) };
            let kind = text::event_type(event.kind);
            let path = text::escape_controls(&event.path);
            console.line(&format!("{date} {kind} {path}{zxid}"));
            if let Some(data) = data {
                console
                    .line(&text::escape_controls(&text::data(data.as_deref().unwrap_or(b"null"))));
            }
        }
        console.flush();
        Ok(())
    }

    /// Reads the data of a znode that an event has changed. Returns `None` if there is nothing to
    /// print, and `Some(None)` for null data.
    fn read_data(&self, event: &Event) -> CallResult<Option<Option<Vec<u8>>>> {
        let changes_data = event.kind == EventType::NodeCreated as i32
            || event.kind == EventType::NodeDataChanged as i32;
        if !self.prints_data || !changes_data {
            return Ok(None);
        }

        match self.context.session.call(&event.path, |zk| zk.get(&event.path, false)) {
            Ok((data, _)) => Ok(Some(data)),
            Err(error) if error.is(ErrorCode::NO_NODE) || error.is(ErrorCode::NO_AUTH) => Ok(None),
            Err(error) => Err(error),
        }
    }
}
