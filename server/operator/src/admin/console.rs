//! Serves the web console: its page and modules, and the JSON routes under `/api/` that they call.
//!
//! | module | routes |
//! |---|---|
//! | `overview` | `overview`, `watches`: statistics of this server |
//! | [`crate::client_admin`] | `ensemble_clients`, `session`, `who`: clients; `consoles` |
//! | `changes` | `changes`: the change history of a znode |
//! | `barrier` | access control for that history |
//! | `timeline` | `timeline`: metrics and events of the last hour |
//! | `znode`, `children` | `node`: reads a znode and a page of its children |
//! | `edit` | `node`: edits a znode, if that is enabled |
//! | `value` | znode data in the responses of `node` and `changes` |
//! | `largest` | `largest`: the znodes with the most data and children |
//!
//! # Who sees what
//!
//! | Information | Required permission |
//! |---|---|
//! | Children in `who` | READ on the znode |
//! | Session that owns a child | READ or ADMIN on the child |
//! | Parent and ephemeral marks in a child list | READ or ADMIN on the child; otherwise it looks like a persistent znode without children |
//! | Other clients' addresses, identities and watches in `who` | ADMIN on the queried znode and on the owned or watched znode |
//! | Client lists and details | ADMIN on `/` |
//! | Change times | READ on the current znode or, if deleted, its nearest existing ancestor |
//! | Old data, size and ACL | Also READ in the ACL of that time; superuser if that ACL is unknown |
//! | Author of a change | ADMIN now, at that time, and in the last ACL of each znode deleted since at or above the path |
//!
//! Deleting or recreating a znode does not reveal its change history to users who could not read it
//! before. The console lists all changes to the znode that exists now. Unless you are the
//! superuser, it lists earlier znodes at that path only back to the most recent of these events:
//!
//! - deletion of the znode or an ancestor whose last ACL is unknown or denies you READ (the znode's
//!   own deletion is listed without details);
//! - a gap in the transaction logs, which could hide the deletion of a znode that you could not
//!   read;
//! - creation of the znode or an ancestor, if its parent now denies you READ.

mod barrier;
mod changes;
mod children;
mod edit;
mod largest;
mod overview;
mod timeline;
mod value;
mod znode;

pub(super) use barrier::BarrierCache;
pub(super) use largest::LargestNodes;
pub(super) use timeline::RecordedTimeline;

use crate::admin::operations::Call;
use crate::admin::{answer, one_line, refuse};
use oxkeeper_admin_api::routes::{HistoryQuery, Route, SessionQuery, WhoQuery};
use oxkeeper_config::AdminConfig;
use oxkeeper_monitor::admin::http::{Body, Request, Response};
use oxkeeper_monitor::admin::page::Page;
use oxkeeper_monitor::clients::Selection;
use oxkeeper_proto::SessionId;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use std::sync::Mutex;

/// Serves one of the console's files.
pub(super) fn serve_file(page: &Page, request: &Request) -> Response {
    match page.response(&request.path) {
        Some(_) if request.method == "POST" => {
            Response::empty(405).with_header("Allow", "GET, HEAD")
        }
        Some(file) => file,
        None => Response::error_page(404, "Not found."),
    }
}

/// Handles a request under `/api/`. `response_lock` ensures that only one large response is built
/// at a time.
pub(super) fn handle(
    config: &AdminConfig,
    response_lock: &Mutex<()>,
    call: &Call<'_>,
    body: &mut Body<'_, '_>,
) -> Response {
    let &Call { attached, request, ids } = call;
    let client_admin = &attached.client_admin;
    match (request.method.as_str(), Route::find(&request.path)) {
        ("POST", Some(Route::Node)) if config.console_edit => {
            edit::handle(attached, ids.to_vec(), request, body)
        }
        ("POST", Some(Route::Node)) => refuse(
            403,
            "Editing is disabled. Set oxkeeper.console.edit=true in zoo.cfg to enable it.",
        ),
        ("POST", _) => Response::empty(405).with_header("Allow", "GET, HEAD"),
        (_, Some(Route::Session | Route::Who | Route::Largest))
            if attached.dispatcher.tree().is_placeholder() =>
        {
            refuse(503, znode::LOADING)
        }
        (_, Some(Route::Overview)) => {
            let _response_guard = unpoisoned(response_lock.lock());
            answer(Ok(overview::overview(attached, config, ids, request.peer.ip())))
        }
        (_, Some(Route::Watches)) => {
            let _response_guard = unpoisoned(response_lock.lock());
            answer(Ok(overview::watches(attached, ids)))
        }
        (_, Some(Route::History)) => {
            let HistoryQuery { since } = request.parameters();
            answer(Ok(attached.timeline.since(since.and_then(|ms| ms.parse().ok()).unwrap_or(0))))
        }
        (_, Some(Route::Clients)) => {
            match (client_admin.authorize(ids), Selection::parse(&request.parameters())) {
                (Err(refusal), _) => one_line(Err::<(), _>(refusal)),
                (Ok(()), Err(error)) => refuse(400, &error.to_string()),
                (Ok(()), Ok(selection)) => {
                    let _response_guard = unpoisoned(response_lock.lock());
                    answer(Ok(attached.views.clients(selection)))
                }
            }
        }
        (_, Some(Route::EnsembleClients)) => one_line(client_admin.heaviest_clients(ids)),
        (_, Some(Route::Consoles)) => one_line(client_admin.consoles()),
        (_, Some(Route::Session)) => {
            let SessionQuery { id } = request.parameters();
            one_line(client_admin.session_details(ids, &id.unwrap_or_default()))
        }
        (_, Some(Route::Who)) => {
            let WhoQuery { path } = request.parameters();
            one_line(client_admin.who(ids, SessionId::NONE, &path.unwrap_or_default()))
        }
        (_, Some(Route::Changes)) => {
            one_line(changes::respond(attached, ids, &request.parameters()))
        }
        (_, Some(Route::Largest)) => answer(Ok(largest::respond(attached, ids))),
        (_, Some(Route::Node)) => answer(znode::show(attached, ids, &request.parameters())),
        _ => Response::error_page(404, "Not found."),
    }
}
