//! The requests of the console's page, answered as JSON below `/api/`.
//!
//! | module | request |
//! |---|---|
//! | this one | `overview`, `watches`; `clients` of this member |
//! | [`on_call`] | `ensemble_clients`, `session`, `who`: the clients of all members |
//! | `changes` | `changes`: the history of a znode |
//! | `incarnations` | which ACL protects the history of a deleted znode |
//! | `history` | `history`: the last hour |
//! | `znode` | `node`: a znode with a page of its children, and changes if the configuration allows them |
//! | `largest` | `largest`: the znodes with the most data and children |

mod changes;
mod history;
mod incarnations;
mod largest;
mod znode;

pub use history::History;
pub use incarnations::Bookmarks;
pub use largest::Largest;

use crate::operator::admin::{Attached, guard, value};
use crate::operator::on_call;
use crate::system::locks::unpoisoned;
use oxkeeper_auth::Identity;
use oxkeeper_config::AdminConfig;
use oxkeeper_monitor::admin::commands::{ObserverView, QuorumView};
use oxkeeper_monitor::admin::http::{Body, Request, Response};
use oxkeeper_monitor::admin::page::Page;
use oxkeeper_monitor::four_letter::{Needs, ServerView};
use oxkeeper_monitor::json::Json;
use oxkeeper_monitor::metrics::{Reading, Summary, SummaryReading, SummarySet};
use oxkeeper_proto::SessionId;
use oxkeeper_replica::core::CoreCounts;
use std::cmp::Reverse;
use std::net::IpAddr;
use std::sync::Mutex;

/// Bounds on the lists in answers.
const MOST_CONNECTIONS: usize = 500;
const MOST_WATCHED_PATHS: usize = 200;
const MOST_NAMESPACES: usize = 20;
const MOST_BUSY_PATHS: usize = 20;
/// Paths with less than this part of the requests of the busiest one are not listed.
const LEAST_BUSY: f64 = 0.01;

/// Answers requests for anything but commands. `turn` lets one long answer at a time be printed.
pub fn handle(
    page: &Page,
    config: &AdminConfig,
    attached: Option<&Attached>,
    turn: &Mutex<()>,
    request: &Request,
    body: &mut Body<'_, '_>,
) -> Response {
    let path = request.path.as_str();
    if path == "/" || path == "/index.html" {
        return if request.method == "POST" {
            Response::empty(405).with("Allow", "GET, HEAD")
        } else {
            page.response()
        };
    }
    let Some(name) = path.strip_prefix("/api/") else {
        return Response::failure(404, "There is nothing here.");
    };
    let Some(attached) = attached.filter(|attached| !attached.services.is_stopping()) else {
        return refuse(503, "The server is not serving.");
    };
    let ids = match guard::caller(attached, request) {
        Ok(ids) => ids,
        Err((status, error)) => return refuse(status, error),
    };
    let parameter = |key| request.parameter(key).unwrap_or_default();
    match (request.method.as_str(), name) {
        ("POST", "node") if config.console_edit => znode::edit(attached, ids, request, body),
        ("POST", "node") => {
            refuse(403, "Changes are off: oxkeeper.console.edit=true in zoo.cfg allows them.")
        }
        ("POST", _) => Response::empty(405).with("Allow", "GET, HEAD"),
        (_, "overview") => {
            let _turn = unpoisoned(turn.lock());
            overview(attached, config, &ids, request.peer.ip())
        }
        (_, "watches") => {
            let _turn = unpoisoned(turn.lock());
            watches(attached, &ids)
        }
        (_, "history") => {
            let since_ms =
                request.parameter("since").and_then(|since| since.parse().ok()).unwrap_or(0);
            answer(200, |json| attached.history.write(since_ms, json))
        }
        (_, "clients") => match attached.on_call.admit(&ids) {
            Ok(()) => {
                let _turn = unpoisoned(turn.lock());
                attached.views.clients(request)
            }
            Err(refusal) => value(Err(refusal)),
        },
        (_, "ensemble_clients") => value(attached.on_call.heaviest(&ids)),
        (_, "session") => value(attached.on_call.client(&ids, parameter("id"))),
        (_, "who") => value(attached.on_call.who(&ids, SessionId::NONE, parameter("path"))),
        (_, "changes") => value(changes::answer(attached, &ids, request)),
        (_, "largest") => largest::answer(attached, &ids),
        (_, "node") => znode::show(attached, &ids, request),
        _ => Response::failure(404, "There is nothing here."),
    }
}

fn answer(status: u16, fill: impl FnOnce(&mut Json)) -> Response {
    let mut json = Json::default();
    json.object(fill);
    Response::text(status, "application/json", json.into_text())
}

fn refuse(status: u16, error: &str) -> Response {
    answer(status, |json| json.key("error").text(error))
}

fn overview(attached: &Attached, config: &AdminConfig, ids: &[Identity], peer: IpAddr) -> Response {
    let (dispatcher, services) = (&attached.dispatcher, &attached.services);
    let only_from = (!on_call::may_see_clients(dispatcher, ids)).then_some(peer);
    let needs = Needs {
        connections: true,
        statistics: true,
        watch_summary: true,
        directory_sizes: true,
        ..Needs::default()
    };
    let (sessions, ephemerals, data_bytes) = {
        let tree = dispatcher.tree();
        (tree.session_count(), tree.ephemeral_count(), tree.approximate_data_size())
    };
    let counts = dispatcher.core().counts();
    let reading = services.metrics.read();
    let quorum = attached.quorum();
    // `gather` holds locks, so the tree is asked before.
    let mut busy_paths = services.busy_paths.busiest(services.now().mono_ms, MOST_BUSY_PATHS);
    busy_paths.retain(|busy| guard::may_see(attached, ids, &busy.path));
    let namespaces = busiest(&reading, |path| guard::may_see(attached, ids, path));
    attached.views.gather(needs, |view| {
        answer(200, |json| {
            let statistics = &view.statistics;
            json.key("version").text(view.version);
            json.key("serving").boolean(view.serving);
            json.key("mode").text(view.mode.word());
            json.key("edit").boolean(config.console_edit);
            json.key("ends_sessions").boolean(services.config.operator.ends_sessions);
            json.key("commands").text(&config.command_url);
            json.key("uptime_ms").integer(services.uptime_ms());
            json.key("zxid").text(&statistics.zxid.to_string());
            json.key("nodes").integer(statistics.nodes);
            json.key("ephemerals").integer(ephemerals as u64);
            json.key("data_bytes").integer(data_bytes);
            // Both sizes are those of the same directory if there is only one.
            let has_two = services.config.data_dir != services.config.data_log_dir;
            json.key("disk_bytes").integer(
                view.data_dir_size_bytes + if has_two { view.log_dir_size_bytes } else { 0 },
            );
            json.key("snapshot_dir_bytes").integer(view.data_dir_size_bytes);
            json.key("log_dir_bytes").integer(view.log_dir_size_bytes);
            json.key("sessions").integer(sessions as u64);
            json.key("outstanding").integer(statistics.outstanding);
            json.key("received").integer(statistics.packets_received);
            json.key("sent").integer(statistics.packets_sent);
            json.key("watches").integer(view.watch_summary.watches as u64);
            json.key("watched_paths").integer(view.watch_summary.paths as u64);
            for (key, summary) in [
                ("reads", Summary::ReadLatency),
                ("updates", Summary::UpdateLatency),
                ("fsyncs", Summary::FsyncTime),
            ] {
                distribution(json, key, reading.summary(summary));
            }
            connections(json, view, only_from);
            json.key("busiest").array(|json| {
                for (path, row) in &namespaces {
                    json.object(|json| {
                        json.key("path").text(path);
                        for (key, value) in
                            ["reads", "read_bytes", "writes", "write_bytes"].iter().zip(row)
                        {
                            json.key(key).integer(*value);
                        }
                    });
                }
            });
            json.key("busy_paths_on").boolean(services.busy_paths.is_on());
            json.key("busy_paths").array(|json| {
                let least =
                    busy_paths.first().map_or(0.0, |busy| (busy.reads + busy.writes) * LEAST_BUSY);
                for busy in busy_paths.iter().filter(|busy| busy.reads + busy.writes >= least) {
                    json.object(|json| {
                        json.key("path").text(&busy.path);
                        json.key("reads").decimal(busy.reads);
                        json.key("writes").decimal(busy.writes);
                    });
                }
            });
            members(json, quorum.as_ref());
            if quorum.is_some() {
                elections(json, &counts);
            }
        })
    })
}

/// Writes what elections have cost since the start.
fn elections(json: &mut Json, counts: &CoreCounts) {
    json.key("elections").object(|json| {
        json.key("last_ms").integer(counts.peer.last_election_ms);
        json.key("last_leaderless_ms").integer(counts.peer.last_leaderless_ms);
        json.key("kept").integer(counts.kept);
        json.key("handed_on").integer(counts.handed_on);
    });
}

/// Writes the configured members. Whether they are there is told by `/api/health`.
fn members(json: &mut Json, quorum: Option<&QuorumView>) {
    let observer = |json: &mut Json, of: &ObserverView, own: i64| {
        json.key("sid").integer(of.sid);
        json.key("address").text(&of.remote_address);
        json.key("client").text("");
        json.key("role").text("observer");
        json.key("self").boolean(of.sid == own);
    };
    json.key("members").array(|json| {
        let Some(quorum) = quorum else { return };
        for member in &quorum.voters {
            json.object(|json| {
                json.key("sid").integer(member.sid);
                json.key("address")
                    .text(member.server_addresses.first().map_or("", String::as_str));
                json.key("client").text(&member.client_address);
                json.key("role").text(if member.sid == quorum.leader_id {
                    "leader"
                } else {
                    "follower"
                });
                json.key("self").boolean(member.sid == quorum.my_id);
            });
        }
        quorum.observers.iter().for_each(|of| json.object(|json| observer(json, of, quorum.my_id)));
    });
}

/// Writes the connections of this member, or only those from one address.
fn connections(json: &mut Json, view: &ServerView<'_>, only_from: Option<IpAddr>) {
    json.key("connection_count").integer(view.connections.len() as u64);
    json.key("connections").array(|json| {
        // If there are too many, those with the most requests.
        let mut connections: Vec<_> = view.connections.iter().collect();
        connections.retain(|connection| {
            only_from.is_none_or(|own| own == connection.address.ip().to_canonical())
        });
        if connections.len() > MOST_CONNECTIONS {
            connections.sort_by_key(|connection| Reverse(connection.received));
        }
        for connection in connections.into_iter().take(MOST_CONNECTIONS) {
            json.object(|json| {
                json.key("address").text(&connection.address.to_string());
                json.key("queued").integer(connection.queued);
                json.key("received").integer(connection.received);
                json.key("sent").integer(connection.sent);
                let session = connection.session.as_ref();
                json.key("session")
                    .text(&session.map_or("none".to_owned(), |session| session.id.to_string()));
                json.key("last_operation")
                    .text(session.map_or("NA", |session| session.last_operation));
                json.key("timeout_ms").integer(session.map_or(0, |session| session.timeout_ms));
                json.key("average_ms")
                    .integer(session.map_or(0, |session| session.average_latency_ms));
                json.key("max_ms").integer(session.map_or(0, |session| session.max_latency_ms));
            });
        }
    });
}

fn distribution(json: &mut Json, key: &str, summary: &SummaryReading) {
    json.key(key).object(|json| {
        json.key("count").integer(summary.count);
        json.key("sum_ms").integer(summary.sum);
        json.key("max_ms").integer(summary.max);
        if let Some([p50, p95, p99, p999]) = summary.percentiles {
            for (key, value) in
                [("p50_ms", p50), ("p95_ms", p95), ("p99_ms", p99), ("p999_ms", p999)]
            {
                json.key(key).integer(value);
            }
        }
    });
}

/// Returns the first components of paths by the number of their requests, each with its reads,
/// their bytes, its writes and their bytes.
fn busiest(reading: &Reading, may_see: impl Fn(&str) -> bool) -> Vec<(String, [i128; 4])> {
    let mut names: std::collections::BTreeMap<&str, [i128; 4]> = Default::default();
    for (set, at) in [(SummarySet::ReadPerNamespace, 0), (SummarySet::WritePerNamespace, 2)] {
        for (name, summary) in reading.summary_set(set) {
            let row = names.entry(name).or_default();
            row[at] = i128::from(summary.count);
            row[at + 1] = i128::from(summary.sum);
        }
    }
    let mut sorted: Vec<_> = names.into_iter().collect();
    sorted.sort_by_key(|(_, row)| Reverse(row[0] + row[2]));
    sorted
        .into_iter()
        .map(|(name, row)| (format!("/{name}"), row))
        .filter(|(path, _)| may_see(path))
        .take(MOST_NAMESPACES)
        .collect()
}

fn watches(attached: &Attached, ids: &[Identity]) -> Response {
    // Some of them may be hidden from this caller.
    let (paths, counts) = attached.views.most_watched(5 * MOST_WATCHED_PATHS);
    answer(200, |json| {
        json.key("paths").integer(paths as u64);
        json.key("watches").array(|json| {
            for (path, watchers) in counts
                .iter()
                .filter(|(path, _)| guard::may_see(attached, ids, path))
                .take(MOST_WATCHED_PATHS)
            {
                json.object(|json| {
                    json.key("path").text(path);
                    json.key("watchers").integer(*watchers);
                });
            }
        });
    })
}
