//! Finds the access rule of a request, and the methods and origins that its endpoint accepts.
//! [`super::authorization::authorize`] enforces them.

use oxkeeper_admin_api::routes::Route;
use oxkeeper_config::AdminConfig;
use oxkeeper_monitor::admin::access::{self, Access, Remote, Rule};
use oxkeeper_monitor::admin::commands::AdminCommand;
use oxkeeper_monitor::admin::http::Request;

/// The rule for the console's files, and for requests that get the status 404.
const NO_DATA: Rule = Rule { endpoints: &[], access: Access::Anybody, remote: Remote::Nothing };

/// The target of a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Endpoint {
    /// One of ZooKeeper's commands.
    Command(AdminCommand),
    /// One of our routes; `None` for the console's files and unknown paths.
    Route(Option<Route>),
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
    /// Returns `None` if [`access::RULES`] lacks the endpoint.
    pub(super) fn rule(self, config: &AdminConfig, request: &Request) -> Option<&'static Rule> {
        // Unless editing is enabled, an edit is refused to those who could see the znode.
        let is_post =
            |route| request.method == "POST" && (route != Route::Node || config.console_edit);
        let rule = match self {
            Self::Command(command) => access::Endpoint::Command(command).rule()?,
            Self::Route(Some(route)) if is_post(route) => access::Endpoint::Post(route).rule()?,
            Self::Route(Some(route)) => access::Endpoint::Route(route).rule()?,
            Self::Route(None) => &NO_DATA,
        };

        // Without the console, its routes answer 404 to everybody.
        let needs_console = matches!(rule.access, Access::Console | Access::ConsoleEdit);
        Some(if needs_console && !config.console.is_enabled() { &NO_DATA } else { rule })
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
