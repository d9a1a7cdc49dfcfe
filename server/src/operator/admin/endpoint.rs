//! What each command and route of the AdminServer demands of a request.
//! [`super::authorization::authorize`] enforces it.

use oxkeeper_admin_api::routes::Route;
use oxkeeper_config::AdminConfig;
use oxkeeper_monitor::admin::commands::AdminCommand;
use oxkeeper_monitor::admin::http::Request;

/// The target of a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Endpoint {
    /// One of ZooKeeper's commands.
    Command(AdminCommand),
    /// One of our routes; `None` for the console's files and unknown paths.
    Route(Option<Route>),
}

/// Who may use an endpoint.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Access {
    Anybody,
    /// Anybody, or an operator under `oxkeeper.admin.requireAuth`.
    Change,
    /// A caller whom a client port would serve.
    Client,
    /// The same, while the server is neither starting nor stopping.
    Console,
    /// [`Self::Console`] and [`Self::Change`]. The znode's ACL applies, too.
    ConsoleEdit,
    /// [`Self::Console`] without the client certificate. That is the JMX bridge's, and would
    /// authorise anyone who can reach the bridge.
    Bridge,
    /// ZooKeeper's rule: any credentials with all permissions on `/`.
    Snapshot,
    /// An authenticated client with all permissions on `/`.
    Operator,
    /// An authenticated client with ADMIN on `/`.
    SessionAdmin,
}

/// What a request would do, which decides whether a page of another site may cause it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    /// One of ZooKeeper's commands that changes nothing.
    Report,
    /// A route of our own, or a command that needs `Authorization`. A browser lets no other site
    /// send credentials of our schemes or read the answer.
    Guarded,
    /// A command that changes something with a mere GET.
    Change,
}

impl Endpoint {
    pub(super) fn access(self, config: &AdminConfig, request: &Request) -> Access {
        match self {
            Self::Command(AdminCommand::Snapshot | AdminCommand::Restore) => Access::Snapshot,
            Self::Command(command) if command.requires_auth() => Access::Operator,
            Self::Command(command) if command.has_side_effects() => Access::Change,
            Self::Command(_) => Access::Anybody,
            Self::Route(route) => route_access(route, config, request),
        }
    }

    /// Returns `None` for the probes, the metrics and the console's files, which any site may load.
    pub(super) fn action(self, request: &Request) -> Option<Action> {
        match self {
            Self::Command(command) if command.requires_auth() => Some(Action::Guarded),
            Self::Command(command) if command.has_side_effects() => Some(Action::Change),
            Self::Command(_) => Some(Action::Report),
            Self::Route(Some(Route::Health)) => None,
            Self::Route(_) => request.path.starts_with("/api/").then_some(Action::Guarded),
        }
    }

    /// Returns the header `Allow` for a request with the wrong method.
    pub(super) fn allowed_methods(self) -> &'static str {
        match self {
            Self::Command(command) if !command.requires_post() => "GET, HEAD",
            Self::Command(_) | Self::Route(_) => "POST",
        }
    }

    /// Returns the error for a request with the wrong method.
    pub(super) fn method_error(self, request: &Request) -> Option<String> {
        let is_post = request.method == "POST";
        match self {
            // ZooKeeper throws a NullPointerException here.
            Self::Command(command) if command.requires_post() != is_post => {
                let name = request.path.rsplit('/').next().unwrap_or_default();
                Some(format!("{name} requires method {}", self.allowed_methods()))
            }
            Self::Route(Some(Route::MoveLeader)) if !is_post => {
                Some("leadership transfer requires POST".to_owned())
            }
            Self::Route(Some(Route::Disconnect | Route::EndSession)) if !is_post => {
                Some("closing a connection or session requires POST".to_owned())
            }
            Self::Command(_) | Self::Route(_) => None,
        }
    }
}

/// The match has no `_` arm, so that a new route needs a decision.
fn route_access(route: Option<Route>, config: &AdminConfig, request: &Request) -> Access {
    let is_post = request.method == "POST";
    // Without the console, its routes answer 404 to everybody.
    let console = |access| if config.console_enabled { access } else { Access::Anybody };

    let Some(route) = route else {
        let is_api = request.path.starts_with("/api/");
        return console(if is_api { Access::Console } else { Access::Anybody });
    };
    match route {
        Route::Console
        | Route::ConsoleIndex
        | Route::Livez
        | Route::Readyz
        | Route::Quorumz
        | Route::Health
        | Route::Metrics => Access::Anybody,
        Route::Beans => Access::Bridge,
        Route::LogLevel if !is_post => Access::Client,
        Route::LogLevel | Route::MoveLeader => Access::Operator,
        Route::Disconnect | Route::EndSession => Access::SessionAdmin,
        Route::Node if is_post && config.console_edit => console(Access::ConsoleEdit),
        Route::Changes
        | Route::Clients
        | Route::EnsembleClients
        | Route::History
        | Route::Largest
        | Route::Node
        | Route::Overview
        | Route::Session
        | Route::Watches
        | Route::Who => console(Access::Console),
    }
}
