//! `top`: a live view of the ensemble with the role, latency and throughput of each server, and the
//! busiest paths and clients.
//!
//! `polling` asks the servers, `sample` parses the responses, `frame` formats them, and this module
//! handles time, keys and the terminal. No session is needed.

mod clients;
mod frame;
mod polling;
mod sample;
mod table;
mod units;

use crate::formats::credentials::Credentials;
use crate::formats::failure::Failure;
use crate::formats::text;
use crate::servers::query::{self, AdminPort};
use crate::terminal::files;
use crate::terminal::interrupt;
use clients::SortOrder;
use frame::{BATCH_HEIGHT, Frame};
use oxkeeper_driver::{Properties, Security};
use oxkeeper_java_text::commons_cli::{CliOption, OptionTable};
use polling::Server;
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use std::io::{Read, Write};
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

/// Arguments for the usage text.
pub(crate) const ARGUMENTS: &str = "[-i seconds] [-n count] [-b] [-a port] [-s order]";

/// The options.
pub(crate) const OPTIONS: OptionTable = OptionTable::non_exclusive(&[
    CliOption::with_value(
        "a",
        "Use this AdminServer port (default 8080), or one per server, separated by commas",
    ),
    CliOption::with_value("i", "Refresh at this interval in seconds; the default is 2"),
    CliOption::with_value("n", "Exit after this many refreshes"),
    CliOption::with_value(
        "s",
        "Sort the clients by cpu (default), requests, in, out, unsent, watches or ephemerals",
    ),
    CliOption::flag("b", "Batch mode: append each refresh, for a file or pipe"),
]);

const DEFAULT_INTERVAL_SECONDS: f64 = 2.0;
/// The size of a terminal that does not report one.
const DEFAULT_WIDTH: usize = 80;
const DEFAULT_HEIGHT: usize = 24;

const CTRL_C: u8 = 3;
const ESCAPE: u8 = 27;

const CURSOR_HOME: &str = "\x1b[H";
const CLEAR_TO_END_OF_LINE: &str = "\x1b[K";
const CLEAR_TO_END_OF_SCREEN: &str = "\x1b[J";
/// Switches to the alternate screen, hides the cursor and clears the screen.
const ENTER_SCREEN: &str = "\x1b[?1049h\x1b[?25l\x1b[2J";
/// Shows the cursor and switches back to the normal screen.
const LEAVE_SCREEN: &str = "\x1b[?25h\x1b[?1049l";

/// Runs the live view until the user quits. Without a terminal, prints once or `-n` times.
/// `properties` has the TLS settings for AdminServers, and `credentials` is the login there.
///
/// # Errors
/// The options are invalid, or the terminal cannot be set up. In batch mode: no server responds, or
/// none is serving at the last refresh.
pub(crate) fn run(
    servers: &str,
    tokens: &[String],
    properties: &Properties,
    credentials: Option<&Credentials>,
    is_terminal: bool,
) -> Result<(), Failure> {
    let usage = || Failure::skipped(format!("top {ARGUMENTS}\n{}", OPTIONS.help()));
    let options = OPTIONS
        .parse(tokens)
        .map_err(|error| Failure::invalid_option("top", &error).into_skipped())?;
    if !options.operands.is_empty() {
        return Err(usage());
    }

    let interval: f64 =
        options.value("i").map_or(Ok(DEFAULT_INTERVAL_SECONDS), str::parse).map_err(|_| usage())?;
    if !(0.1..=86_400.0).contains(&interval) {
        return Err(usage());
    }
    let interval = Duration::from_secs_f64(interval);

    let sort =
        options.value("s").map_or(Some(SortOrder::default()), SortOrder::find).ok_or_else(usage)?;
    let is_batch = options.has("b") || !is_terminal;
    let count: Option<u64> = options
        .value("n")
        .map(|count| text::java_number(count, 10))
        .transpose()
        .map_err(|_| usage())?
        .or((!is_terminal).then_some(1));
    let ports = options
        .value("a")
        .map_or(Ok(vec![query::ADMIN_PORT]), |ports| ports.split(',').map(str::parse).collect());
    let ports: Vec<u16> = ports.map_err(|_| usage())?;

    let security = admin_server_security(properties.clone())?;
    // The last port applies to all further servers.
    let admin = |at: usize| AdminPort {
        port: ports.get(at).or(ports.last()).copied().unwrap_or(query::ADMIN_PORT),
        security: security.clone(),
        credentials: credentials.cloned(),
        is_client_encrypted: Security::of_process().has_tls(),
    };
    let mut servers: Vec<Server> = polling::servers(servers)
        .into_iter()
        .enumerate()
        .map(|(at, name)| Server::new(name, admin(at)))
        .collect();
    if servers.is_empty() {
        return Err(Failure::refused("top: no server specified"));
    }

    if is_batch {
        print_frames(&mut servers, interval, count, sort)
    } else {
        run_live_view(&mut servers, interval, count, sort)
    }
}

/// Returns the TLS settings for AdminServers. These may accept only HTTPS while clients connect in
/// plaintext, so a trust store in the properties is enough to enable TLS.
fn admin_server_security(mut properties: Properties) -> Result<Security, Failure> {
    if properties.get("zookeeper.ssl.trustStore.location").is_some() {
        properties.define("zookeeper.client.secure=true");
    }
    properties.define("zookeeper.sasl.client=false");
    Security::from_properties(&properties)
        .map_err(|error| Failure::invalid_invocation(error.to_string()))
}

fn print_frames(
    servers: &mut Vec<Server>,
    interval: Duration,
    count: Option<u64>,
    sort: SortOrder,
) -> Result<(), Failure> {
    let mut printed = 0;
    while count.is_none_or(|count| printed < count) {
        if printed > 0 {
            interrupt::sleep(interval)?;
        }
        if !refresh(servers, interrupt::is_pending) {
            return Ok(());
        }
        if let Some(reason) = no_server_responds(servers) {
            return Err(Failure::refused(reason));
        }

        let frame = Frame {
            servers,
            width: printed_width(),
            height: BATCH_HEIGHT,
            interval,
            has_colours: false,
            sort,
        };
        let mut out = std::io::stdout().lock();
        let written = frame.lines().iter().try_for_each(|line| writeln!(out, "{line}"));
        if written.and_then(|()| out.flush()).is_err() {
            // The reader of the output has finished.
            return Ok(());
        }
        printed += 1;
    }

    let serves = |server: &Server| {
        server.sample.as_ref().is_ok_and(|sample| sample.not_serving_reason.is_none())
    };
    if printed == 0 || servers.iter().any(serves) {
        Ok(())
    } else {
        Err(Failure::refused("top: no server is serving requests"))
    }
}

/// Returns the width of batch output: that of the terminal, or else what `COLUMNS` says. A file or
/// a pipe has no limit.
fn printed_width() -> usize {
    let of_terminal = tcgetwinsize(std::io::stdout()).ok().map(|size| usize::from(size.ws_col));
    let of_variable = || std::env::var("COLUMNS").ok()?.parse().ok().filter(|width| *width > 0);
    let default = if of_terminal.is_some() { DEFAULT_WIDTH } else { usize::MAX };
    of_terminal.filter(|width| *width > 0).or_else(of_variable).unwrap_or(default)
}

/// Returns the reasons if no server answers.
fn no_server_responds(servers: &[Server]) -> Option<String> {
    let reasons: Vec<String> = servers
        .iter()
        .map(|server| {
            server.sample.as_ref().err().map(|reason| format!("{}: {reason}", server.name))
        })
        .collect::<Option<_>>()?;
    Some(format!("top: no server is responding ({})", reasons.join("; ")))
}

fn run_live_view(
    servers: &mut Vec<Server>,
    interval: Duration,
    count: Option<u64>,
    mut sort: SortOrder,
) -> Result<(), Failure> {
    let _screen = Screen::enter()
        .map_err(|error| Failure::refused(format!("top: cannot set up the terminal: {error}")))?;

    let mut shown = 0;
    while count.is_none_or(|count| shown < count) {
        let next = Instant::now() + interval;
        let quits = || {
            interrupt::is_pending()
                || wait_for_key(Duration::ZERO)
                    .is_some_and(|key| handle_key(key, &mut sort).is_break())
        };
        if !refresh(servers, quits) {
            return Ok(());
        }
        draw(servers, interval, sort);
        shown += 1;

        while let Some(left) = next.checked_duration_since(Instant::now()) {
            interrupt::check()?;
            match wait_for_key(left.min(interrupt::POLL_INTERVAL)) {
                Some(b' ') => break,
                Some(key) if handle_key(key, &mut sort).is_break() => return Ok(()),
                // Any other key draws again, since the size of the window may have changed.
                Some(_) => draw(servers, interval, sort),
                None => {}
            }
        }
    }
    Ok(())
}

/// Polls the servers on another thread. If `quits` returns true meanwhile, that thread is abandoned
/// with the servers: `servers` is then empty, and the result is false.
fn refresh(servers: &mut Vec<Server>, quits: impl FnMut() -> bool) -> bool {
    let mut polled = std::mem::take(servers);
    let poll = move || {
        polling::poll_all(&mut polled);
        polled
    };
    *servers = interrupt::run_until(poll, quits).unwrap_or_default();
    !servers.is_empty()
}

/// Changes the sort order, or quits on `q`, Ctrl-C and Escape.
fn handle_key(key: u8, sort: &mut SortOrder) -> ControlFlow<()> {
    if matches!(key, b'q' | b'Q' | CTRL_C | ESCAPE) {
        return ControlFlow::Break(());
    }
    *sort = SortOrder::find(&char::from(key).to_string()).unwrap_or(*sort);
    ControlFlow::Continue(())
}

fn draw(servers: &[Server], interval: Duration, sort: SortOrder) {
    let size = tcgetwinsize(std::io::stdout()).ok();
    let known = |length: u16| (length > 0).then_some(usize::from(length));
    let width = size.and_then(|size| known(size.ws_col)).unwrap_or(DEFAULT_WIDTH);
    let height = size.and_then(|size| known(size.ws_row)).unwrap_or(DEFAULT_HEIGHT);
    let lines = Frame { servers, width, height, interval, has_colours: true, sort }.lines();

    let mut text = String::from(CURSOR_HOME);
    for line in lines.iter().take(height) {
        text += line;
        text += CLEAR_TO_END_OF_LINE;
        text += "\r\n";
    }
    // A newline after the last line would scroll the screen.
    text.truncate(text.len() - 2);
    text += CLEAR_TO_END_OF_SCREEN;

    let mut out = std::io::stdout().lock();
    // If the terminal is closed, its SIGHUP kills the process.
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}

/// Waits for a key. The end of the input counts as `q`.
fn wait_for_key(timeout: Duration) -> Option<u8> {
    if !files::has_input(timeout) {
        return None;
    }

    let mut keys = [0; 64];
    let length = std::io::stdin().lock().read(&mut keys).unwrap_or(0);
    match &keys[..length] {
        [] => Some(b'q'),
        typed if typed.contains(&CTRL_C) => Some(CTRL_C),
        // Arrow keys and the like send an escape and further bytes. They count as an unbound key.
        [ESCAPE, _, ..] => Some(b'.'),
        [key, ..] => Some(*key),
    }
}

/// The terminal during the live view: the alternate screen without a cursor, in raw mode.
struct Screen {
    /// The terminal settings to restore on drop.
    before: Termios,
}

impl Screen {
    fn enter() -> std::io::Result<Self> {
        let before = tcgetattr(std::io::stdin())?;
        let mut raw = before.clone();
        raw.make_raw();
        tcsetattr(std::io::stdin(), OptionalActions::Flush, &raw)?;

        print!("{ENTER_SCREEN}");
        let _ = std::io::stdout().flush();
        Ok(Self { before })
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        print!("{LEAVE_SCREEN}");
        let _ = std::io::stdout().flush();
        let _ = tcsetattr(std::io::stdin(), OptionalActions::Flush, &self.before);
    }
}
