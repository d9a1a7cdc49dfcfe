//! Implements the AdminServer command `shed_connections` of ZooKeeper 3.10. It closes a random
//! percentage of this server's client connections to rebalance the ensemble. Their sessions stay
//! valid.

use super::operations::{Call, SHED_CONNECTIONS};
use super::{AttachedServer, json, refuse_command};
use crate::refusal::Refusal;
use crate::slices::{self, ITEMS_PER_SLICE};
use crate::views::connections_of;
use log::{info, warn};
use oxkeeper_admin_api::commands::{ShedRequest, ShedResponse};
use oxkeeper_config::AdminConfig;
use oxkeeper_monitor::admin::commands::AdminCommand;
use oxkeeper_monitor::admin::http::{Body, Response};
use oxkeeper_monitor::admin::responses;
use oxkeeper_monitor::log_limiter::SharedLogLimiter;
use oxkeeper_proto::SessionId;
use oxkeeper_replica::execution::inbox::Item;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use std::hash::{BuildHasher, RandomState};

const MAX_BODY_BYTES: usize = 4096;

/// Audits the outcome of the command, and responds with it.
pub(super) fn respond(call: &Call<'_>, outcome: Result<ShedResponse, Refusal>) -> Response {
    let name = AdminCommand::ShedConnections.name();
    match call.audit(SHED_CONNECTIONS, outcome) {
        Ok(shed) => json(200, responses::success(name, shed)),
        Err(refusal) => refuse_command(name, &refusal),
    }
}

pub(super) fn run(
    config: &AdminConfig,
    call: &Call<'_>,
    body: &mut Body<'_, '_>,
) -> Result<ShedResponse, Refusal> {
    static LIMITER: SharedLogLimiter = SharedLogLimiter::new();
    let peer = call.request.peer;
    if !config.shed_connections_enabled {
        if let Some(suppressed) = LIMITER.allow() {
            warn!(
                "Rejected shed_connections from {peer}: the command is disabled. Set \
                 oxkeeper.admin.shedConnections.enabled=true to enable it{suppressed}"
            );
        }
        return Err(Refusal::new(
            403,
            "this command is disabled: oxkeeper.admin.shedConnections.enabled=false",
        ));
    }

    let percentage = parse_percentage(&body.read_all(MAX_BODY_BYTES).unwrap_or_default())?;
    let count = shed(call.attached, percentage);
    info!("Shed {count} connections ({percentage}%) at the request of {peer}");
    Ok(ShedResponse { connections_shed: count, percentage_requested: percentage })
}

fn parse_percentage(body: &[u8]) -> Result<u8, Refusal> {
    let fields: serde_json::Value = serde_json::from_slice(body)
        .map_err(|_| Refusal::new(400, "The body must be JSON, such as {\"percentage\": 25}"))?;
    let request =
        serde_json::from_value::<ShedRequest>(fields.clone()).ok().filter(|_| fields.is_object());
    let request = request.ok_or_else(|| Refusal::new(400, "Missing required field: percentage"))?;

    let number = request.percentage.as_u64().filter(|number| *number <= 100);
    Ok(number.ok_or_else(|| Refusal::new(400, "Percentage must be between 0 and 100"))? as u8)
}

/// Closes each connection with this probability. Returns how many it has closed.
fn shed(attached: &AttachedServer, percentage: u8) -> usize {
    let random = RandomState::new();
    let is_chosen = |session| random.hash_one(session) % 100 < u64::from(percentage);

    let mut count = 0;
    for reactor in &attached.dispatcher.reactors {
        let mut chosen = connections_of(reactor);
        chosen.retain(|info| info.session != SessionId::NONE && is_chosen(info.session));
        count += chosen.len();
        for slice in chosen.chunks(ITEMS_PER_SLICE) {
            let closes = slice.iter().map(|info| Item::Close { connection: info.id });
            unpoisoned(reactor.shared.inbox.lock()).items.extend(closes);
            reactor.wakeup.wake();
            slices::pause();
        }
    }
    count
}
