//! Commands for watches: `addWatch`, `removewatches`, and `watch`, which prints changes until it is
//! stopped.

use super::{Arguments, Context};
use crate::formats::export::data_json_field;
use crate::formats::failure::{CallError, Failure, Origin};
use crate::formats::text;
use crate::session::CallResult;
use crate::terminal::console::event_json;
use crate::terminal::files;
use crate::terminal::interrupt;
use oxkeeper_driver::Event;
use oxkeeper_driver::client::{AddWatchMode, WatchesToRemove};
use oxkeeper_java_text::JavaDate;
use oxkeeper_proto::records::Stat;
use oxkeeper_proto::{ErrorCode, EventType};
use serde_json::{Value, json};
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
        return Err(Failure::skipped("Use only one of -c, -d, -p, -r and -a"));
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

    let was_watched = context.session.has_watch(path, mode);
    let (sender, events) = channel();
    context.console.redirect_events(Some(sender));

    // If Ctrl-C abandons an addWatch, the watch cannot be removed, and its events would disturb
    // the prompt later. So send a read first: if the server is unresponsive, the command waits
    // here, and Ctrl-C abandons only the read. A later read could also count a change twice.
    let is_single = mode == AddWatchMode::Persistent;
    let versions =
        if is_single || context.is_terminal { Versions::read(context, path) } else { None };

    let mut reporter = Reporter {
        context,
        path,
        prints_data: arguments.parsed.has("d"),
        is_single,
        versions,
        lacks_data: false,
    };
    let added = context.session.call(path, |zk| zk.add_watch(path, mode));
    let is_added = added.is_ok();
    let outcome = added.map_err(Failure::from).and_then(|()| reporter.run(&events, count));

    let which =
        if is_single { WatchesToRemove::Persistent } else { WatchesToRemove::PersistentRecursive };
    if !was_watched && (is_added || interrupt::is_pending()) {
        context.session.discard_watch(path, which);
    }
    context.console.redirect_events(None);
    outcome
}

/// Returns whether the user has pressed Enter, or the input has ended. Consumes the line.
fn is_line_typed() -> bool {
    files::has_input(Duration::ZERO) && std::io::stdin().read_line(&mut String::new()).is_ok()
}

/// The fields of a Stat that change with each event of a persistent watch.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Versions {
    czxid: i64,
    data: i32,
    children: i32,
}

impl Versions {
    /// Returns `None` if the znode is missing or unreadable.
    fn read(context: &Context<'_>, path: &str) -> Option<Self> {
        let stat = context.session.call(path, |zk| zk.exists(path, false)).ok()??;
        Some(Self { czxid: stat.czxid, data: stat.version, children: stat.cversion })
    }

    /// Returns the versions after an event of the znode.
    fn after(before: Option<Self>, event: &Event) -> Option<Self> {
        if event.kind == EventType::NodeCreated as i32 {
            Some(Self { czxid: event.zxid, data: 0, children: 0 })
        } else if event.kind == EventType::NodeDataChanged as i32 {
            before.map(|it| Self { data: it.data.wrapping_add(1), ..it })
        } else if event.kind == EventType::NodeChildrenChanged as i32 {
            before.map(|it| Self { children: it.children.wrapping_add(1), ..it })
        } else {
            None
        }
    }
}

/// Prints the events of the `watch` command.
struct Reporter<'a> {
    context: &'a Context<'a>,
    path: &'a str,
    prints_data: bool,
    /// Whether only the znode itself is watched.
    is_single: bool,
    /// What the Stat of that znode shows if no event was missed.
    versions: Option<Versions>,
    /// Whether a lost connection has prevented the read of a value.
    lacks_data: bool,
}

impl Reporter<'_> {
    fn run(&mut self, events: &Receiver<Event>, count: Option<u64>) -> Result<(), Failure> {
        if self.context.is_terminal {
            self.context.console.error("Watching; press Enter to stop.");
        }

        let mut seen = 0;
        // The first event of the session may be that of its first connection, which is no gap.
        let mut has_session_event = false;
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
                let message = format!("Session lost: {}", text::event_state(event.state));
                return Err(Failure::new(message, 1, Origin::Server));
            }

            if event.kind != text::SESSION_EVENT {
                seen += 1;
                if event.path == self.path {
                    self.versions = Versions::after(self.versions, &event);
                }
                continue;
            }
            let is_reconnect = has_session_event && event.state.is_connected();
            has_session_event = true;
            if is_reconnect && self.may_have_missed_changes() {
                self.report_gap(&event);
                if count.is_some() {
                    let message = format!("Stopped after {seen} changes: others may be missing");
                    return Err(Failure::new(message, 1, Origin::Server));
                }
            }
        }
        if self.lacks_data { Err(Failure::Reported) } else { Ok(()) }
    }

    /// Decides after a reconnect whether there is a gap. Servers replay no events of persistent
    /// watches. Without a Stat, the znode may have been created and deleted meanwhile.
    fn may_have_missed_changes(&mut self) -> bool {
        let is_known = self.is_single && self.versions.is_some();
        if is_known && Versions::read(self.context, self.path) == self.versions {
            return false;
        }

        // A Stat that was read now could include changes whose events are still queued.
        self.versions = None;
        true
    }

    /// Returns whether a path belongs to the watched subtree. The shell may have other watches.
    fn is_below(&self, path: &str) -> bool {
        let rest = path.strip_prefix(self.path);
        self.path == "/" || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// Prints a line with the present time, or in JSON output the object.
    fn print(&self, text: &str, mut object: Value) {
        let now_ms =
            SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as i64);
        let date = JavaDate { epoch_ms: now_ms, zone: self.context.zone };
        object["timeMs"] = now_ms.into();
        self.context.print_result(|| format!("{date} {text}"), || object);
        self.context.console.flush();
    }

    fn report_gap(&self, reconnect: &Event) {
        let mut object = event_json(reconnect);
        object["event"] = "Gap".into();
        object["path"] = self.path.into();
        let text = format!("gap: changes of {} during the reconnect may be missing", self.path);
        self.print(&text, object);
    }

    fn report(&mut self, event: &Event) -> Result<(), Failure> {
        let mut object = event_json(event);
        if event.kind == text::SESSION_EVENT {
            self.print(&format!("session {}", text::event_state(event.state)), object);
            return Ok(());
        }

        let has_zxid = event.zxid >= 0;
        let mut line = format!("{} {}", text::event_type(event.kind), event.path);
        if has_zxid {
            line += &format!(" zxid {:#x}", event.zxid);
        }

        if let Some((data, stat)) = self.read_data(event)? {
            // The data is read after the event, so it may be that of a later change.
            let is_later = has_zxid.then_some(stat.mzxid > event.zxid);
            match is_later {
                Some(true) => line += &format!(" (later value, of zxid {:#x})", stat.mzxid),
                Some(false) => {}
                None => line += &format!(" (value of zxid {:#x})", stat.mzxid),
            }
            line += &format!("\n{}", text::data(data.as_deref().unwrap_or(b"null")));

            let (key, data) = data_json_field(data.as_deref(), false);
            object[key] = data;
            object["dataZxid"] = format!("{:#x}", stat.mzxid).into();
            object["dataIsLater"] = json!(is_later);
        }
        self.print(&text::escape_controls(&line), object);
        Ok(())
    }

    /// Reads the data of a znode that an event has changed. Returns `None` if there is nothing to
    /// print.
    fn read_data(&mut self, event: &Event) -> CallResult<Option<(Option<Vec<u8>>, Stat)>> {
        let changes_data = event.kind == EventType::NodeCreated as i32
            || event.kind == EventType::NodeDataChanged as i32;
        if !self.prints_data || !changes_data {
            return Ok(None);
        }

        match self.context.session.call(&event.path, |zk| zk.get(&event.path, false)) {
            Ok(read) => Ok(Some(read)),
            Err(error) if error.is(ErrorCode::NO_NODE) || error.is(ErrorCode::NO_AUTH) => Ok(None),
            // The session may survive, and the watch with it.
            Err(error) if error.is(ErrorCode::CONNECTION_LOSS) => {
                self.lacks_data = true;
                self.context.console.failure(&error.into());
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}
