//! The AdminServer's operations that ZooKeeper does not have: changing the log level, transferring
//! leadership, and closing connections and sessions. Each attempt is audited.

use super::authorization::{self, Refusal};
use super::{AdminServer, AttachedServer, answer, one_line, refuse};
use crate::dispatch::leadership_transfer::{self, RequestedRole};
use crate::operator::client_admin::{self, EndAction, Operator};
use crate::system::locks::unpoisoned;
use log::info;
use oxkeeper_admin_api::routes::{DisconnectQuery, LogLevel, LogLevelQuery, MoveLeaderResponse};
use oxkeeper_monitor::admin::commands::NOT_SERVING;
use oxkeeper_monitor::admin::http::{Request, Response};
use oxkeeper_proto::{SessionId, perms};
use std::time::{Duration, Instant};

/// The rate limit window: one leadership transfer and [`MAX_LEVEL_CHANGES`] log level changes.
pub(super) const OPERATION_INTERVAL: Duration = Duration::from_secs(10);
pub(super) const MAX_LEVEL_CHANGES: usize = 5;

impl AdminServer {
    /// Returns the log level. POST changes it until the server exits.
    pub(super) fn log_level(
        &self,
        attached: Option<&AttachedServer>,
        request: &Request,
    ) -> Response {
        let change = |_: &AttachedServer| self.set_log_level(request);
        let outcome = match request.method.as_str() {
            "POST" => run_operation(attached, request, "setLogLevel", change),
            _ => attached
                .ok_or((503, NOT_SERVING))
                .and_then(|attached| authorization::caller_identities(attached, request))
                .map(drop),
        };

        let level = log::max_level().to_string().to_ascii_lowercase();
        answer(outcome.map(|()| LogLevel { level }))
    }

    fn set_log_level(&self, request: &Request) -> Result<(), Refusal> {
        if !self.config.log_level_enabled {
            return Err((403, "disabled by oxkeeper.admin.logLevel.enabled=false"));
        }

        let name = request.parameters::<LogLevelQuery>().level.filter(|name| !name.is_empty());
        let level = name.map(|name| name.parse()).transpose().map_err(|_| {
            (
                400,
                "level must be off, error, warn, info, debug or trace, or empty to restore the \
                 startup level",
            )
        })?;
        if !unpoisoned(self.log_level_limiter.lock()).allow(Instant::now()) {
            return Err((429, "too many log level changes: try again in 10 s"));
        }

        oxkeeper_monitor::logging::set_level(level);
        // The new level must not hide the line about its own change.
        let text = format!("Log level set to {}, requested by {}", log::max_level(), request.peer);
        oxkeeper_monitor::logging::log_unfiltered(log::Level::Info, module_path!(), &text);
        Ok(())
    }

    /// Transfers leadership away from this server if it leads, and to this server otherwise.
    pub(super) fn move_leader(
        &self,
        attached: Option<&AttachedServer>,
        request: &Request,
    ) -> Response {
        if request.method != "POST" {
            return refuse(405, "leadership transfer requires POST").with_header("Allow", "POST");
        }

        let change = |attached: &AttachedServer| {
            if !self.config.move_leader_enabled {
                return Err((403, "disabled by oxkeeper.admin.moveLeader.enabled=false"));
            }
            let mut transfer_limiter = unpoisoned(self.transfer_limiter.lock());
            if !transfer_limiter.allow(Instant::now()) {
                return Err((429, "too many leadership transfers: try again in 10 s"));
            }

            let requested = if attached.dispatcher.orders_writes() {
                RequestedRole::Follow
            } else {
                RequestedRole::Lead
            };
            info!("Leadership transfer requested by {}", request.peer);
            if !leadership_transfer::request(&attached.dispatcher, requested) {
                transfer_limiter.refund();
                return Err((
                    409,
                    "cannot transfer leadership: there is no leader, or a member runs ZooKeeper \
                     or an Oxkeeper version without leadership transfer",
                ));
            }
            Ok(if requested == RequestedRole::Lead { "this server" } else { "another server" })
        };

        answer(
            run_operation(attached, request, "moveLeader", change)
                .map(|leader| MoveLeaderResponse { leader }),
        )
    }
}

/// Closes a connection or a session.
pub(super) fn execute_end_action(
    attached: Option<&AttachedServer>,
    request: &Request,
    action: EndAction,
) -> Response {
    if request.method != "POST" {
        return refuse(405, "closing a connection or session requires POST")
            .with_header("Allow", "POST");
    }
    let Some(attached) = attached else { return refuse(503, NOT_SERVING) };

    let mut ids = Vec::new();
    let admission =
        authorization::authorize_with_permissions(attached, request, &mut ids, &[perms::ADMIN])
            .map_err(|(status, error)| {
                let remedy = "authenticate as a user with ADMIN permission on /";
                client_admin::Refusal(status, format!("{}: {remedy}.", error.trim_end_matches('.')))
            });
    let operator = Operator { ids: &ids, address: request.peer.ip(), session: SessionId::NONE };

    let DisconnectQuery { session, address, now } = request.parameters();
    let is_now = action == EndAction::End && now.as_deref() == Some("true");
    let action = if is_now { EndAction::EndNow } else { action };
    let target = session.or(address).unwrap_or_default();
    one_line(attached.client_admin.execute_end_action(&operator, admission, action, &target))
}

/// Authorises and runs an operation, and writes each attempt to the audit log.
pub(super) fn run_operation<T>(
    attached: Option<&AttachedServer>,
    request: &Request,
    operation: &str,
    change: impl FnOnce(&AttachedServer) -> Result<T, Refusal>,
) -> Result<T, Refusal> {
    let attached = attached.ok_or((503, NOT_SERVING))?;
    let mut ids = Vec::new();
    let outcome = authorization::authorize_operator(attached, request, &mut ids)
        .and_then(|()| change(attached));
    if let Some(audit) = &attached.services.audit {
        audit.log_admin_operation(&ids, request.peer.ip(), operation, outcome.is_ok());
    }
    outcome
}
