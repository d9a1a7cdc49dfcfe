//! Noisy clients: each does something heavy that the protocol allows, beside bystanders.
//!
//! Acts that need the same large tree are one shape. A step that is aborted ends its shape, so the
//! one that takes Java longest comes last.

use super::clients::Clients;
use super::request::Mode::{Ephemeral, Persistent};
use super::request::{
    count_descendants, create, create_empty, data, delete, ephemerals, list, multi, set,
    set_exist_watches, watch_recursively,
};
use super::runner::Runner;
use crate::report::grouped;
use crate::server::BlockingSession;
use std::io;
use std::iter::repeat_n;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

fn ensure(is_right: bool, otherwise: &str) -> io::Result<()> {
    if is_right { Ok(()) } else { Err(io::Error::other(otherwise)) }
}

/// Writes of the largest size.
pub(super) fn large_writes(runner: &mut Runner<'_>) -> io::Result<()> {
    let (count, root) = (runner.size(100), runner.root.clone());
    let mut clients = runner.connect_to_leader(1)?;
    let title = format!("{count} writes of 1 MB at once");
    runner.measure_with_bystanders(("large-writes", title), &mut clients, |clients| {
        clients.queue(0, repeat_n(set(&root, &data(1_000_000)), count));
        clients.pipeline(count, 0)
    })?;
    let parts = runner.size(10_000);
    let paths = || (0..parts).map(|at| format!("{root}/{at:05}"));
    let pair =
        [multi(paths().map(|path| create_empty(&path))), multi(paths().map(|path| delete(&path)))];
    let title = format!("10 multis of {} operations", grouped(parts));
    runner.measure_with_bystanders(("multis", title), &mut clients, |clients| {
        clients.queue(0, pair.into_iter().cycle().take(10));
        clients.wait(0)
    })?;
    clients.close()
}

/// Closes sessions, and checks that their ephemerals are gone.
fn close(
    runner: &mut Runner<'_>,
    name: (&'static str, String),
    owners: &mut Clients,
) -> io::Result<()> {
    runner.measure_with_bystanders(name, owners, Clients::close)?;
    let mut witness = runner.connect_to_leader(1)?;
    witness.queue(0, [list(&runner.root, 0, 0, false)]);
    witness.wait(0)?;
    witness.close()
}

/// A session with nearly as many ephemerals as the transaction that closes it can name.
pub(super) fn large_session(runner: &mut Runner<'_>) -> io::Result<()> {
    let (count, root) = (runner.size(130_000), runner.root.clone());
    let path = |at: usize| format!("{root}/{at:06}");
    let mut clients = runner.connect_to_leader(1)?;
    clients.write_in_batches(0, (0..count).map(|at| create(&path(at), b"", Ephemeral)))?;
    let title = format!("getEphemerals of {} ephemerals", grouped(count));
    runner.measure_with_bystanders(("ephemerals", title), &mut clients, |clients| {
        clients.queue(0, [ephemerals(&root, count, path(0).len())]);
        clients.wait(0)
    })?;
    close(runner, ("close", "their session closes".to_string()), &mut clients)
}

/// Many sessions with many ephemerals.
pub(super) fn many_sessions(runner: &mut Runner<'_>) -> io::Result<()> {
    const EACH: usize = 1000;
    let (count, root) = (runner.size(1000), runner.root.clone());
    let mut clients = runner.connect_to_leader(count)?;
    for session in 0..count {
        let paths = (0..EACH).map(|at| format!("{root}/{session:04}-instance-{at}"));
        clients.queue(session, [multi(paths.map(|path| create(&path, b"", Ephemeral)))]);
        if session % 4 == 3 || session + 1 == count {
            clients.wait(0)?;
        }
    }
    let title = format!("`dump` of {} ephemerals", grouped(count * EACH));
    runner.measure_with_bystanders(("dump", title), &mut clients, |clients| {
        let listed = clients.four_letter("dump")?.matches("-instance-").count();
        ensure(listed == count * EACH, "dump does not list each ephemeral once")
    })?;
    let title = format!("their {} sessions close at once", grouped(count));
    close(runner, ("closes", title), &mut clients)
}

/// Asks a cheap question again and again, since CPU time is counted in steps of 10 ms.
fn repeat_for(
    clients: &mut Clients,
    duration: Duration,
    mut ask: impl FnMut(&mut Clients) -> io::Result<()>,
) -> io::Result<()> {
    const MAX: usize = 200;
    let end = Instant::now() + duration;
    clients.deadline += duration;
    for _ in 0..MAX {
        ask(clients)?;
        if Instant::now() > end {
            break;
        }
    }
    Ok(())
}

/// Many watches, and the operator's tools beside them.
pub(super) fn many_watches(runner: &mut Runner<'_>) -> io::Result<()> {
    /// Paths in 128 KB, which Java's client puts into one request.
    const PER_REQUEST: usize = 5000;
    let (count, root, sizing) = (runner.size(1_500_000), runner.root.clone(), runner.sizing);
    let paths: Vec<String> = (0..count).map(|at| format!("{root}/tables/t{at:07}/state")).collect();
    let mut clients = runner.connect_to_leader(2)?;
    let title = format!("two clients reconnect with {} watches", grouped(count));
    runner.measure_with_bystanders(("set-watches", title), &mut clients, |clients| {
        for (at, part) in paths.chunks(PER_REQUEST).enumerate() {
            clients.queue(at % 2, [set_exist_watches(part)]);
        }
        clients.pipeline(usize::MAX, 0)
    })?;
    runner.measure_with_bystanders(
        ("wchs", "`wchs` beside them, each".to_string()),
        &mut clients,
        |clients| {
            repeat_for(clients, sizing.duration / 2, |clients| {
                let is_right =
                    clients.four_letter("wchs")?.contains(&format!("Total watches:{count}\n"));
                ensure(is_right, "wchs does not count each watch once")
            })
        },
    )?;
    let mut top = Command::new(sizing.oxkeeper);
    top.args(["cli", "-server", &runner.leader()?.to_string(), "top", "-b", "-n", "1"]);
    top.stdin(Stdio::null()).stdout(Stdio::null());
    let title = "a picture of `top` beside them, each".to_string();
    runner.measure_with_bystanders(("top", title), &mut clients, |clients| {
        repeat_for(clients, sizing.duration / 2, |clients| {
            ensure(top.status()?.success(), "top has failed")?;
            clients.answered += 1;
            Ok(())
        })
    })?;
    runner.measure_with_bystanders(
        ("wchp", "`wchp` of them".to_string()),
        &mut clients,
        |clients| {
            let listed = clients.four_letter("wchp")?.matches("/state\n").count();
            ensure(listed == count, "wchp does not list each path once")
        },
    )?;
    runner.measure_with_bystanders(
        ("unwatch", "the two clients leave".to_string()),
        &mut clients,
        Clients::close,
    )
}

/// A client with a recursive watch that takes no event.
pub(super) fn slow_watcher(runner: &mut Runner<'_>) -> io::Result<()> {
    const PER_MULTI: usize = 100;
    let (multis, path) = (runner.size(9300), format!("{}/{}", runner.root, "n".repeat(395)));
    let mut clients = runner.connect_to_leader(1)?;
    clients.write_in_batches(0, [create_empty(&path)])?;
    let mut stalled_watcher = BlockingSession::open(runner.leader()?)?;
    stalled_watcher.call_ok(watch_recursively(&runner.root).frame)?;
    let change = multi(repeat_n(set(&path, b""), PER_MULTI));
    let title = format!("a watcher takes none of {} events of 400 B", grouped(multis * PER_MULTI));
    runner.measure_with_bystanders(("watcher", title), &mut clients, |clients| {
        clients.queue(0, repeat_n(change, multis));
        clients.pipeline(20, 0)
    })?;
    clients.close()
}

/// Reads that walk a subtree.
pub(super) fn subtree_reads(runner: &mut Runner<'_>) -> io::Result<()> {
    let (znodes, reads, root) = (runner.size(100_000), runner.size(2000), runner.root.clone());
    let mut clients = runner.connect_to_leader(1)?;
    clients.write_in_batches(0, (0..znodes).map(|at| create_empty(&format!("{root}/n{at}"))))?;
    let title =
        format!("{} getAllChildrenNumber of {} znodes at once", grouped(reads), grouped(znodes));
    runner.measure_with_bystanders(("long-reads", title), &mut clients, |clients| {
        clients.queue(0, repeat_n(count_descendants(&root), reads));
        clients.pipeline(reads, 0)
    })?;
    clients.close()
}

/// A znode with very many children.
pub(super) fn many_children(runner: &mut Runner<'_>) -> io::Result<()> {
    let (left, deleted, pairs) = (runner.size(500_000), runner.size(25_000), runner.size(100));
    let root = runner.root.clone();
    let path = |at: usize| format!("{root}/task-{at:010}");
    let all = |names: usize| list(&root, names, path(0).len() - root.len() - 1, false);
    let mut clients = runner.connect_to_leader(1)?;
    let mut order: Vec<usize> = (0..2 * deleted + left).collect();
    clients.write_in_batches(0, order.iter().map(|at| create_empty(&path(*at))))?;
    fastrand::Rng::with_seed(1).shuffle(&mut order[deleted..]);
    let (gone, kept) = order.split_at(2 * deleted);
    let title = format!(
        "{} of {} children are deleted, half from the front and half at random",
        grouped(gone.len()),
        grouped(order.len())
    );
    runner.measure_with_bystanders(("deletes", title), &mut clients, |clients| {
        clients.queue(0, gone.iter().map(|at| delete(&path(*at))));
        clients.pipeline(500, 0)
    })?;
    let quota = format!("/zookeeper/quota{root}");
    let files = [("limits", "count=100000000,bytes=-1"), ("stats", "count=0,bytes=0")]
        .map(|(name, text)| (format!("{quota}/zookeeper_{name}"), text.as_bytes()));
    let title = format!("a quota is set on the other {}", grouped(left));
    runner.measure_with_bystanders(("quota", title), &mut clients, |clients| {
        clients.queue(0, [create_empty(&quota)]);
        clients.queue(0, files.iter().map(|(path, text)| create(path, text, Persistent)));
        clients.wait(0)
    })?;
    clients.queue(0, files.iter().map(|(path, _)| delete(path)));
    clients.wait(0)?;
    let title = "they are listed 4 times, each after a create or a delete".to_string();
    runner.measure_with_bystanders(("lists", title), &mut clients, |clients| {
        let round = [create_empty(&path(0)), all(left + 1), delete(&path(0)), all(left)];
        clients.queue(0, round.into_iter().cycle().take(8));
        clients.wait(0)
    })?;
    let title = format!("{pairs} pairs of delete and list on them at once");
    runner.measure_with_bystanders(("pairs", title), &mut clients, |clients| {
        for (result, at) in kept.iter().take(pairs).enumerate() {
            clients.queue(0, [delete(&path(*at)), all(left - result - 1)]);
        }
        clients.pipeline(usize::MAX, 0)
    })?;
    clients.close()
}
