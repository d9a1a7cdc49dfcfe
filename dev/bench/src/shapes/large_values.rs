//! Loads that mostly move bytes: a changing list, and reads and writes of large values. Their
//! znodes are ephemeral, so that later snapshots do not contain them.

use super::applications::uuid;
use super::clients::Clients;
use super::request::Mode::Ephemeral;
use super::request::{Request, create, data, delete, get, list, set};
use super::runner::Runner;
use std::io;
use std::time::{Duration, Instant};

const WRITERS: usize = 12;
const WRITTEN_BYTES_PER_SECOND: f64 = 30e6;
/// Unmeasured writes, during which the transaction log adapts to their size.
const LEAD_IN: Duration = Duration::from_millis(500);

/// Service discovery: an instance leaves or joins, and every watcher lists the directory again.
pub(super) fn discovery(runner: &mut Runner<'_>) -> io::Result<()> {
    const WATCHERS: usize = 200;
    const INSTANCES: usize = 200;
    let root = runner.root.clone();
    let is_echo = runner.is_echo();
    let name_bytes = uuid(0).len();
    let path = |instance: usize| format!("{root}/{}", uuid(instance));
    let register = |instance: usize| create(&path(instance), b"10.20.30.40:8080", Ephemeral);

    let change = |clients: &mut Clients, round: usize, events: usize| {
        let (mut write, names) = match round % 2 {
            0 => (delete(&path(round / 2)), INSTANCES - 1),
            _ => (register(INSTANCES + round / 2), INSTANCES),
        };
        let mut read = list(&root, names, name_bytes, true);
        // The echo server has no tree, so it serves a value with the length of the list.
        if is_echo {
            let list_bytes = names * (4 + name_bytes);
            write = set(&root, &data(list_bytes));
            read = get(&root, list_bytes, true);
        }

        clients.queue(0, [write]);
        clients.wait(events)?;
        // Without an event, a follower may not have applied the write yet.
        if events == 0 {
            clients.sync()?;
        }
        send_on_all(clients, WATCHERS, &read)
    };

    let mut clients = runner.connect_to_all(WATCHERS)?;
    clients.queue(0, (0..INSTANCES).map(register));
    clients.pipeline(100, 0)?;
    change(&mut clients, 0, 0)?;

    let title = format!("Discovery: {WATCHERS} watchers list {INSTANCES} instances");
    runner.repeat(("discovery", title), &mut clients, usize::MAX, |clients, round| {
        change(clients, round + 1, WATCHERS)
    })?;
    clients.close()
}

pub(super) fn reads(runner: &mut Runner<'_>) -> io::Result<()> {
    const READERS: usize = 48;
    const VALUE_BYTES: usize = 500_000;
    let path = format!("{}/value", runner.root);
    let mut clients = runner.connect_to_all(READERS)?;
    clients.queue(0, [create(&path, b"", Ephemeral), set(&path, &data(VALUE_BYTES))]);
    clients.wait(0)?;
    clients.sync()?;

    let read = get(&path, VALUE_BYTES, false);
    let title = format!("{READERS} clients read 500 kB");
    runner.repeat(("get-500k", title), &mut clients, usize::MAX, |clients, _| {
        send_on_all(clients, READERS, &read)
    })?;
    clients.close()
}

pub(super) fn writes(
    runner: &mut Runner<'_>,
    key: &'static str,
    value_bytes: usize,
) -> io::Result<()> {
    let mut clients = runner.connect_to_all(WRITERS)?;
    let mut requests = Vec::new();
    for session in 0..WRITERS {
        let path = format!("{}/value-{session}", runner.root);
        clients.queue(session, [create(&path, b"", Ephemeral)]);
        requests.push(set(&path, &data(value_bytes)));
    }
    clients.wait(0)?;

    let interval = Duration::from_secs_f64(value_bytes as f64 / WRITTEN_BYTES_PER_SECOND);
    write_paced(&mut clients, &requests, interval, LEAD_IN)?;

    let duration = runner.sizing.duration;
    let title = format!("Writes of {} kB at 30 MB/s", value_bytes / 1000);
    runner.measure((key, title), &mut clients, |clients| {
        write_paced(clients, &requests, interval, duration)
    })?;
    clients.close()
}

fn send_on_all(clients: &mut Clients, sessions: usize, request: &Request) -> io::Result<()> {
    for session in 0..sessions {
        clients.queue(session, [request.clone()]);
    }
    clients.wait(0)
}

/// Sends each session's request in turn. Overdue requests are sent together.
fn write_paced(
    clients: &mut Clients,
    requests: &[Request],
    interval: Duration,
    duration: Duration,
) -> io::Result<()> {
    let mut due_at = Instant::now();
    let end = due_at + duration;
    let mut sessions = (0..requests.len()).cycle();
    clients.deadline += duration;

    while Instant::now() < end {
        std::thread::sleep(due_at.saturating_duration_since(Instant::now()));
        for session in sessions.by_ref().take(requests.len()) {
            clients.queue(session, [requests[session].clone()]);
            due_at += interval;
            if due_at > Instant::now() {
                break;
            }
        }
        clients.wait(0)?;
    }
    Ok(())
}
