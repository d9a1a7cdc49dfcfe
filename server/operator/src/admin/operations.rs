//! The AdminServer's operations that ZooKeeper does not have: changing the log level, transferring
//! leadership, and closing connections and sessions. Each attempt is audited.

use super::{AdminServer, AttachedServer, answer, one_line};
use crate::client_admin::{EndAction, Operator};
use crate::refusal::Refusal;
use log::info;
use oxkeeper_admin_api::routes::{
    DisconnectQuery, LogLevel, LogLevelQuery, MoveLeaderResponse, Route,
};
use oxkeeper_auth::Identity;
use oxkeeper_monitor::admin::http::{Request, Response};
use oxkeeper_proto::SessionId;
use oxkeeper_server_node::dispatch::leadership_transfer::{self, RequestedRole};
use oxkeeper_server_runtime::system::locks::unpoisoned;
use std::time::{Duration, Instant};

/// The rate limit window: one leadership transfer and [`MAX_LEVEL_CHANGES`] log level changes.
pub(super) const OPERATION_INTERVAL: Duration = Duration::from_secs(10);
pub(super) const MAX_LEVEL_CHANGES: usize = 5;

/// The names of operations in the audit log.
pub(super) const SET_LOG_LEVEL: &str = "setLogLevel";
pub(super) const MOVE_LEADER: &str = "moveLeader";
pub(super) const SHED_CONNECTIONS: &str = "shedConnections";

/// A request to a running server, with the identities that its caller has proven.
pub(super) struct Call<'a> {
    pub attached: &'a AttachedServer,
    pub request: &'a Request,
    pub ids: &'a [Identity],
}

impl Call<'_> {
    /// Writes the outcome of an operation to the audit log, and returns it.
    pub(super) fn audit<T>(
        &self,
        operation: &str,
        outcome: Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        if let Some(audit) = &self.attached.services.audit {
            audit.log_admin_operation(self.ids, self.request.peer.ip(), operation, outcome.is_ok());
        }
        outcome
    }
}

impl AdminServer {
    /// Returns the log level. POST changes it until the server exits.
    pub(super) fn log_level(&self, call: &Call<'_>) -> Response {
        let outcome = match call.request.method.as_str() {
            "POST" => call.audit(SET_LOG_LEVEL, self.set_log_level(call.request)),
            _ => Ok(()),
        };

        let level = log::max_level().to_string().to_ascii_lowercase();
        answer(outcome.map(|()| LogLevel { level }))
    }

    fn set_log_level(&self, request: &Request) -> Result<(), Refusal> {
        if !self.config.log_level_enabled {
            return Err(Refusal::new(403, "disabled by oxkeeper.admin.logLevel.enabled=false"));
        }

        let name = request.parameters::<LogLevelQuery>().level.filter(|name| !name.is_empty());
        let level = name.map(|name| name.parse()).transpose().map_err(|_| {
            Refusal::new(
                400,
                "level must be off, error, warn, info, debug or trace, or empty to restore the \
                 startup level",
            )
        })?;
        if !unpoisoned(self.log_level_limiter.lock()).allow(Instant::now()) {
            return Err(Refusal::new(429, "too many log level changes: try again in 10 s"));
        }

        oxkeeper_monitor::logging::set_level(level);
        // The new level must not hide the line about its own change.
        let text = format!("Log level set to {}, requested by {}", log::max_level(), request.peer);
        oxkeeper_monitor::logging::log_unfiltered(log::Level::Info, module_path!(), &text);
        Ok(())
    }

    /// Transfers leadership away from this server if it leads, and to this server otherwise.
    pub(super) fn move_leader(&self, call: &Call<'_>) -> Response {
        let outcome = call.audit(MOVE_LEADER, self.request_transfer(call));
        answer(outcome.map(|leader| MoveLeaderResponse { leader }))
    }

    /// Returns which server is to lead.
    fn request_transfer(&self, call: &Call<'_>) -> Result<&'static str, Refusal> {
        if !self.config.move_leader_enabled {
            return Err(Refusal::new(403, "disabled by oxkeeper.admin.moveLeader.enabled=false"));
        }
        let mut transfer_limiter = unpoisoned(self.transfer_limiter.lock());
        if !transfer_limiter.allow(Instant::now()) {
            return Err(Refusal::new(429, "too many leadership transfers: try again in 10 s"));
        }

        let dispatcher = &call.attached.dispatcher;
        let requested =
            if dispatcher.orders_writes() { RequestedRole::Follow } else { RequestedRole::Lead };
        info!("Leadership transfer requested by {}", call.request.peer);
        if !leadership_transfer::request(dispatcher, requested) {
            transfer_limiter.refund();
            return Err(Refusal::new(
                409,
                "cannot transfer leadership: there is no leader, or a member runs ZooKeeper or an \
                 Oxkeeper version without leadership transfer",
            ));
        }
        Ok(if requested == RequestedRole::Lead { "this server" } else { "another server" })
    }
}

/// Closes a connection or a session. If `admission` is an error, it only audits the attempt.
pub(super) fn execute_end_action(
    call: &Call<'_>,
    admission: Result<(), Refusal>,
    route: Route,
) -> Response {
    let operator =
        Operator { ids: call.ids, address: call.request.peer.ip(), session: SessionId::NONE };

    let DisconnectQuery { session, address, now } = call.request.parameters();
    let action = match route {
        Route::EndSession if now.as_deref() == Some("true") => EndAction::EndNow,
        Route::EndSession => EndAction::End,
        _ => EndAction::Disconnect,
    };
    let target = session.or(address).unwrap_or_default();
    one_line(call.attached.client_admin.execute_end_action(&operator, admission, action, &target))
}
