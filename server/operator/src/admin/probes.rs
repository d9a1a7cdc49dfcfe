//! Answers the probes `/livez`, `/readyz` and `/quorumz`.

use super::{AttachedServer, authorization};
use crate::limits::Audience;
use crate::{health, membership};
use oxkeeper_monitor::admin::http::{Request, Response};
use oxkeeper_monitor::health::{Health, Serving};
use oxkeeper_server_runtime::system::clock;

/// `/livez` fails if one iteration of a reactor's event loop takes longer. The systemd watchdog has
/// the same timeout.
const MAX_REACTOR_STALL_MS: u64 = 30_000;
const PLAIN: &str = "text/plain;charset=utf-8";

/// Returns the server's health, which is "starting" until it is attached.
pub(super) fn health_of(attached: Option<&AttachedServer>, request: &Request) -> Health {
    match attached {
        Some(attached) => {
            let ids = authorization::client_identities(attached, request);
            let audience = ids.as_deref().map_or(Audience::Unauthorized, Audience::Client);
            health::check_for(&attached.dispatcher, audience)
        }
        None => Health::starting(clock::wall_ms()),
    }
}

/// Answers the liveness probe. It takes no lock, so it responds even while the core is stuck.
pub(super) fn liveness(attached: Option<&AttachedServer>) -> Response {
    let now_ms = clock::now_ms();
    match attached.map_or(0, |attached| health::longest_turn_ms(&attached.dispatcher, now_ms)) {
        ..=MAX_REACTOR_STALL_MS => Response::text(200, PLAIN, "ok\n"),
        turn_ms => Response::text(
            503,
            PLAIN,
            format!("a client I/O thread has been stalled for {} s\n", turn_ms / 1000),
        ),
    }
}

/// Answers `/readyz`, which succeeds while requests are served.
pub(super) fn readiness(attached: Option<&AttachedServer>, request: &Request) -> Response {
    let health = health_of(attached, request);
    let response = verdict_response(&health, health.is_ready(), &health.verdict_line());
    membership::readiness(response, attached.map(|attached| &*attached.dispatcher))
}

/// Answers `/quorumz`, which succeeds while a quorum commits writes.
pub(super) fn quorum(attached: Option<&AttachedServer>, request: &Request) -> Response {
    let health = health_of(attached, request);
    verdict_response(&health, health.serving == Serving::All, &health.quorum_line())
}

fn verdict_response(health: &Health, is_ok: bool, verdict: &str) -> Response {
    Response::text(
        if is_ok { 200 } else { 503 },
        PLAIN,
        format!("{verdict}\n{}", health.finding_lines()),
    )
}
