//! Who may use each endpoint of the AdminServer. The server enforces [`RULES`], and the manual
//! shows them. Two principles decide each rule:
//!
//! - HTTP gives no caller more than ACLs give it on the client port, unless `zoo.cfg` grants that.
//! - By default, another machine gets only health, metrics and ZooKeeper's monitoring commands.

use super::commands::AdminCommand as C;
use Endpoint::{Command, Post, Route};
use oxkeeper_admin_api::routes::Route as R;

/// The target of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Endpoint {
    /// One of ZooKeeper's commands.
    Command(C),
    /// One of our routes, with any method that has no rule of its own.
    Route(R),
    /// A POST to one of our routes.
    Post(R),
}

/// What every caller needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Anybody,
    /// Anybody, but the response has only the paths that the caller could list.
    Listing,
    /// Anybody, or the superuser under `oxkeeper.admin.requireAuth`.
    Change,
    /// A caller whom a client port would serve.
    Client,
    /// The same, while the server is neither starting nor stopping.
    Console,
    /// [`Self::Console`]. The handler demands credentials, and the znode's ACL applies.
    ConsoleEdit,
    /// [`Self::Console`] without the client certificate. That is the JMX bridge's, and would
    /// authorise anyone who can reach the bridge.
    Bridge,
    /// ZooKeeper's rule, any credentials with all permissions on `/`, and a right to all data.
    AllData,
    /// An authenticated client with all permissions on `/`, or the superuser under
    /// `oxkeeper.admin.requireAuth`.
    Operator,
    /// The same, but ADMIN on `/` is enough.
    SessionAdmin,
}

/// What a caller that is not [local](super::http::Request::is_local) needs in addition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remote {
    Nothing,
    /// To be the superuser. The ACL of `/` cannot grant this, since by default any client may
    /// change it.
    Superuser,
    /// To be the superuser, unless this option is explicitly true.
    SuperuserUnless(Grant),
}

/// An option that opens endpoints to more callers if it is explicitly true.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grant {
    Console,
    Snapshot,
    Restore,
}

impl Grant {
    /// Returns the option's name.
    #[must_use]
    pub const fn option(self) -> &'static str {
        match self {
            Self::Console => "oxkeeper.console.enabled",
            Self::Snapshot => "admin.snapshot.enabled",
            Self::Restore => "admin.restore.enabled",
        }
    }
}

/// What some endpoints demand of their callers.
#[derive(Debug)]
pub struct Rule {
    pub endpoints: &'static [Endpoint],
    pub access: Access,
    pub remote: Remote,
}

/// Each endpoint is in one rule. The server refuses an endpoint that is in none.
pub const RULES: &[Rule] = &[
    Rule {
        endpoints: &[
            Route(R::Livez),
            Route(R::Readyz),
            Route(R::Quorumz),
            Route(R::Health),
            Route(R::Console),
            Route(R::ConsoleIndex),
            Command(C::Configuration),
            Command(C::Connections),
            Command(C::Dirs),
            Command(C::Environment),
            Command(C::GetTraceMask),
            Command(C::Hash),
            Command(C::InitialConfiguration),
            Command(C::IsReadOnly),
            Command(C::LastSnapshot),
            Command(C::Leader),
            Command(C::Observers),
            Command(C::Ruok),
            Command(C::ServerStats),
            Command(C::Stats),
            Command(C::SystemProperties),
            Command(C::VotingView),
            Command(C::WatchSummary),
            Command(C::ZabState),
        ],
        access: Access::Anybody,
        remote: Remote::Nothing,
    },
    Rule {
        endpoints: &[
            Route(R::Metrics),
            Command(C::Monitor),
            Command(C::Dump),
            Command(C::Watches),
            Command(C::WatchesByPath),
        ],
        access: Access::Listing,
        remote: Remote::Nothing,
    },
    Rule { endpoints: &[Route(R::Beans)], access: Access::Bridge, remote: Remote::Nothing },
    // Collectors and the JMX bridge reset the statistics that they have read.
    Rule {
        endpoints: &[
            Command(C::StatReset),
            Command(C::ConnectionStatReset),
            Command(C::ObserverConnectionStatReset),
        ],
        access: Access::Change,
        remote: Remote::Nothing,
    },
    Rule {
        endpoints: &[Command(C::SetTraceMask)],
        access: Access::Change,
        remote: Remote::Superuser,
    },
    Rule { endpoints: &[Route(R::LogLevel)], access: Access::Client, remote: Remote::Superuser },
    Rule {
        endpoints: &[Post(R::LogLevel), Route(R::MoveLeader), Command(C::ShedConnections)],
        access: Access::Operator,
        remote: Remote::Superuser,
    },
    Rule {
        endpoints: &[Route(R::Disconnect), Route(R::EndSession)],
        access: Access::SessionAdmin,
        remote: Remote::Superuser,
    },
    Rule {
        endpoints: &[
            Route(R::Node),
            Route(R::Changes),
            Route(R::Largest),
            Route(R::Who),
            Route(R::Watches),
            Route(R::Clients),
            Route(R::EnsembleClients),
            Route(R::Session),
            Route(R::Overview),
            Route(R::History),
            Route(R::Consoles),
        ],
        access: Access::Console,
        remote: Remote::SuperuserUnless(Grant::Console),
    },
    Rule {
        endpoints: &[Post(R::Node)],
        access: Access::ConsoleEdit,
        remote: Remote::SuperuserUnless(Grant::Console),
    },
    Rule {
        endpoints: &[Command(C::Snapshot)],
        access: Access::AllData,
        remote: Remote::SuperuserUnless(Grant::Snapshot),
    },
    Rule {
        endpoints: &[Command(C::Restore)],
        access: Access::AllData,
        remote: Remote::SuperuserUnless(Grant::Restore),
    },
];

impl Endpoint {
    /// Returns the rule for this endpoint, or `None` if [`RULES`] lacks it.
    #[must_use]
    pub fn rule(self) -> Option<&'static Rule> {
        let own = RULES.iter().find(|rule| rule.endpoints.contains(&self));
        match self {
            Post(route) => own.or_else(|| Route(route).rule()),
            Command(_) | Route(_) => own,
        }
    }
}

/// Returns [`RULES`] as a table for the manual.
#[must_use]
pub fn render_markdown() -> String {
    let mut table =
        "| Endpoints | Every caller needs | A remote caller also needs |\n|---|---|---|\n"
            .to_owned();

    for rule in RULES {
        let names = rule.endpoints.iter().map(|endpoint| match endpoint {
            Command(command) => format!("`{}`", command.name()),
            Route(route) => format!("`{}`", route.path()),
            Post(route) => format!("`POST {}`", route.path()),
        });
        let names = names.collect::<Vec<_>>().join(", ");
        let access = match rule.access {
            Access::Anybody | Access::Change => "Nothing",
            Access::Listing => "Nothing; hidden paths are omitted",
            Access::Client | Access::Bridge => "Client access",
            Access::Console => "Client access; [ACLs apply](#diagnostic-permissions)",
            Access::ConsoleEdit => "Client access, credentials, `oxkeeper.console.edit=true`",
            Access::AllData => "[A right to all data](#snapshot-and-restore)",
            Access::Operator => "Client access, all permissions on `/`",
            Access::SessionAdmin => {
                "Client access, ADMIN on `/`, `oxkeeper.endSession.enabled=true`"
            }
        };
        let remote = match rule.remote {
            Remote::Nothing => "Nothing".to_owned(),
            Remote::Superuser => "Superuser".to_owned(),
            Remote::SuperuserUnless(grant) => {
                format!("Superuser, or explicit `{}=true`", grant.option())
            }
        };
        table += &format!("| {names} | {access} | {remote} |\n");
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_endpoint_is_in_exactly_one_rule() {
        let count = |endpoint| {
            RULES.iter().flat_map(|rule| rule.endpoints).filter(|it| **it == endpoint).count()
        };
        for &command in C::ALL {
            assert_eq!(count(Command(command)), 1, "{command:?}");
        }
        for &route in R::ALL {
            assert_eq!(count(Route(route)), 1, "{route:?}");
            assert!(count(Post(route)) <= 1, "{route:?}");
        }
    }
}
