//! The command `shed_connections` of ZooKeeper 3.10: closes a share of this server's connections,
//! so that their clients spread over the other members. Their sessions go on.

use super::guard::Refusal;
use super::{Attached, json, operate};
use crate::system::locks::unpoisoned;
use log::info;
use oxkeeper_config::AdminConfig;
use oxkeeper_monitor::admin::commands::{self, AdminCommand};
use oxkeeper_monitor::admin::http::{Body, Request, Response};
use std::hash::{BuildHasher, RandomState};

const LONGEST_BODY_BYTES: usize = 4096;

pub fn answer(
    config: &AdminConfig,
    attached: &Attached,
    request: &Request,
    body: &mut Body<'_, '_>,
) -> Response {
    let change = |attached: &Attached| {
        if !config.shed_connections_enabled {
            return Err((403, "this is off: oxkeeper.admin.shedConnections.enabled=false"));
        }
        let percentage = percentage(&body.read_all(LONGEST_BODY_BYTES).unwrap_or_default())?;
        let count = shed(attached, percentage);
        info!("Shed {count} connections ({percentage}%), as {} asked", request.peer);
        Ok((count, percentage))
    };
    let name = AdminCommand::ShedConnections.name();
    match operate(Some(attached), request, "shedConnections", change) {
        Ok((count, percentage)) => {
            let text = commands::answer(name, None, None, |json| {
                json.key("connections_shed").integer(count as i64);
                json.key("percentage_requested").integer(percentage);
            });
            json(200, text)
        }
        Err((status, error)) => json(status, commands::answer(name, None, Some(error), |_| {})),
    }
}

fn percentage(body: &[u8]) -> Result<u8, Refusal> {
    let fields: serde_json::Value = serde_json::from_slice(body)
        .map_err(|_| (400, "The body must be JSON, such as {\"percentage\": 25}"))?;
    let number = fields.get("percentage").ok_or((400, "Missing required field: percentage"))?;
    let number = number.as_u64().filter(|number| *number <= 100);
    Ok(number.ok_or((400, "Percentage must be between 0 and 100"))? as u8)
}

/// Closes each connection with this probability. Returns how many it has closed.
fn shed(attached: &Attached, percentage: u8) -> usize {
    let random = RandomState::new();
    let is_chosen = |session| random.hash_one(session) % 100 < u64::from(percentage);
    let mut count = 0;
    for reactor in &attached.dispatcher.reactors {
        count += unpoisoned(reactor.front.lock()).close_some(is_chosen);
        reactor.wakeup.wake();
    }
    count
}
