//! `oxkeeper status`: the role and health of each server. [`Responses`] asks the servers, [`view`]
//! finds out what one knows of its ensemble, and [`split_brain`] compares these views. [`voters`]
//! derives votes, lags and the fault tolerance, and [`report`] prints the result.

mod cluster;
mod report;
mod sessions;
mod split_brain;
mod table;
mod view;
mod voters;
pub(crate) mod wait;

use oxkeeper_base::failure::Failure;
use oxkeeper_cli::servers::address::Address;
use oxkeeper_cli::servers::state::Responses;
use report::Report;
use split_brain::Conflict;
use std::time::Duration;
use view::ServerView;

/// How often the servers are queried again before a conflict is reported, and the pause before each
/// round. A deposed ZooKeeper leader needs up to half a tick, 1 s by default, to notice that its
/// followers have disconnected. Until then it still reports itself as leader.
const CONFIRMATIONS: usize = 2;
const CONFIRMATION_PAUSE: Duration = Duration::from_secs(1);

/// Returns the servers of arguments that may be connection strings: `zk1:2181,zk2:2181/chroot`.
pub(crate) fn listed_servers(arguments: &[String]) -> Vec<&str> {
    arguments
        .iter()
        .flat_map(|list| {
            // A scheme is no chroot: keep it for the error message.
            let with_chroot = list.split_once('/').filter(|_| !list.contains("dns-srv://"));
            with_chroot.map_or(list.as_str(), |(servers, _)| servers).split(',')
        })
        .collect()
}

/// Queries the given servers and all members that they list.
fn query_cluster(arguments: &[String], timeout: Duration) -> Result<Report, Failure> {
    let cluster::Cluster { servers, problems } =
        cluster::discover(&listed_servers(arguments), timeout)?;
    Ok(Report { warnings: problems, ..query(&servers, timeout)? })
}

/// Prints each server's role and state, and what is wrong. The exit code is 1 if one does not serve
/// reads and writes, or if they form a split brain.
pub(crate) fn run(
    arguments: &[String],
    timeout: Duration,
    is_cluster: bool,
    is_json: bool,
) -> Result<u8, Failure> {
    let report =
        if is_cluster { query_cluster(arguments, timeout) } else { query(arguments, timeout) };
    Ok(report?.print(is_json))
}

fn query(arguments: &[String], timeout: Duration) -> Result<Report, Failure> {
    let names: Vec<String> = listed_servers(arguments).into_iter().map(str::to_owned).collect();
    let addresses = names.iter().map(|name| Address::parse(name)).collect::<Result<Vec<_>, _>>()?;

    let servers = Responses::query_all(&addresses, timeout);
    let conflicts = persistent_conflicts(servers.iter().filter_map(view_of).collect(), timeout);
    Ok(Report { names, servers, conflicts, warnings: Vec::new() })
}

fn view_of(server: &Responses) -> Option<ServerView> {
    ServerView::new(&server.address, server.srvr.as_ref().ok()?, server.hlth.as_deref())
}

/// Returns the conflicts that persist. The servers do not answer at the same instant, so around
/// an election a single round can show both the old leader and the new one.
fn persistent_conflicts(mut views: Vec<ServerView>, timeout: Duration) -> Vec<Conflict> {
    let mut conflicts = find_conflicts(&mut views, timeout);
    for _ in 0..CONFIRMATIONS {
        if conflicts.is_empty() {
            break;
        }
        std::thread::sleep(CONFIRMATION_PAUSE);

        let query_again = |view: &ServerView| view_of(&Responses::query(&view.address, timeout));
        views = views.iter().filter_map(query_again).collect();
        let current = find_conflicts(&mut views, timeout);
        conflicts.retain(|conflict| current.contains(conflict));
    }
    conflicts
}

fn find_conflicts(views: &mut [ServerView], timeout: Duration) -> Vec<Conflict> {
    // Monitoring runs `status` often, so the extra queries for the members are sent only if the
    // roles suggest a split brain.
    if split_brain::is_suspected(views) {
        for view in views.iter_mut() {
            view.query_members(timeout);
        }
    }
    split_brain::conflicts(views, &view::resolve)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::io::{Read as _, Write as _};
    use std::net::TcpListener;

    #[test]
    fn server_arguments_accept_addresses_and_connection_strings() {
        let arguments = ["zk1", "zk2:1,[::1]:2,zk3/kafka/a,b"].map(str::to_owned);
        assert_eq!(listed_servers(&arguments), ["zk1", "zk2:1", "[::1]:2", "zk3"]);
        let error = Address::parse(listed_servers(&["dns-srv://zk".to_owned()])[0]).unwrap_err();
        assert!(error.message.contains("dns-srv:// is not supported"), "{}", error.message);
        assert!(
            listed_servers(&["zk1,,zk2".to_owned()])
                .iter()
                .any(|server| Address::parse(server).is_err()),
            "a comma too many is told"
        );
    }

    /// Serves `srvr` and `hlth` as member `id` of two. It leads in the first `rounds` rounds of
    /// requests, and then follows the other one.
    fn member(listener: TcpListener, id: usize, ports: [u16; 2], rounds: usize) {
        let line = |sid: usize| {
            let client = format!("127.0.0.1:{}", ports[sid - 1]);
            json!({"sid": sid, "is_self": sid == id, "address": client, "client": client})
        };
        for (index, stream) in listener.incoming().enumerate() {
            let (mut stream, mut command) = (stream.unwrap(), [0; 4]);
            stream.read_exact(&mut command).unwrap();
            let (mode, leader) =
                if index / 2 < rounds { ("leader", id) } else { ("follower", 3 - id) };
            let answer = match &command {
                b"srvr" => format!("Zookeeper version: 3.9.6-oxkeeper\nMode: {mode}\n"),
                _ => json!({"leader": leader, "members": [line(1), line(2)]}).to_string(),
            };
            stream.write_all(answer.as_bytes()).unwrap();
        }
    }

    #[test]
    fn status_fails_on_two_leaders_only_if_both_persist() {
        for (rounds, code) in [(1, 0), (usize::MAX, 1)] {
            let listeners = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
            let ports = listeners.each_ref().map(|it| it.local_addr().unwrap().port());
            let [old, new] = listeners;
            std::thread::spawn(move || member(old, 1, ports, rounds));
            std::thread::spawn(move || member(new, 2, ports, usize::MAX));
            let servers = ports.map(|port| format!("127.0.0.1:{port}"));
            assert_eq!(run(&servers, Duration::from_secs(60), false, false).ok(), Some(code));
        }
    }
}
