//! Ensemble-wide client queries for the admin API: the busiest connections of every server, and one
//! session's connection, ephemeral znodes and watches. Both require ADMIN on `/`.

use super::fan_out::FanOut;
use super::handlers::limit_paths;
use super::{ClientAdmin, parse_session};
use crate::limits::can_read_path;
use crate::refusal::Refusal;
use oxkeeper_admin_api::Session;
use oxkeeper_admin_api::clients::{ConnectionsByHost, EnsembleClients, SessionDetails};
use oxkeeper_admin_api::members::{Client, Heaviest};
use oxkeeper_auth::Identity;
use oxkeeper_proto::perms;
use oxkeeper_server_node::dispatch::dispatcher::Dispatcher;

/// Returns whether the caller may see the address and the identities of any client.
pub(crate) fn may_see_clients(dispatcher: &Dispatcher, ids: &[Identity]) -> bool {
    let tree = dispatcher.tree();
    let schemes = &dispatcher.services.schemes;
    tree.get("/").is_some_and(|root| schemes.permits(root.acl(), perms::ADMIN, ids))
}

impl ClientAdmin {
    /// # Errors
    /// The caller may not see other clients.
    pub(crate) fn authorize(&self, ids: &[Identity]) -> Result<(), Refusal> {
        may_see_clients(&self.dispatcher, ids).then_some(()).ok_or_else(|| {
            Refusal::new(403, "Permission denied: authenticate as a user with ADMIN on /.")
        })
    }

    /// Returns the heaviest connections of each member.
    ///
    /// # Errors
    /// The caller may not see them, or too many queries are running.
    pub(crate) fn heaviest_clients(&self, ids: &[Identity]) -> Result<EnsembleClients, Refusal> {
        self.authorize(ids)?;

        let work = || {
            let mut fan_out = FanOut::new(self);
            let mut clients = Vec::new();
            let mut members = Vec::new();
            for answer in fan_out.query_all(&Heaviest {}) {
                let response = &answer.response;
                clients.extend(
                    response.clients.iter().map(|client| answer.with_member(client.clone())),
                );
                members.push(answer.with_member(ConnectionsByHost {
                    connection_count: response.connection_count,
                    addresses: response.addresses.clone(),
                }));
            }
            Ok(EnsembleClients { clients, members, missing: fan_out.missing() })
        };
        self.throttle.run(|| self.is_stopping(), work)
    }

    /// Returns a session's connection and its first ephemerals and watches, omitting paths that
    /// ACLs hide from the caller.
    ///
    /// # Errors
    /// The caller may not see it, too many queries are running, or there is no such session.
    pub(crate) fn session_details(
        &self,
        ids: &[Identity],
        session: &str,
    ) -> Result<SessionDetails, Refusal> {
        self.authorize(ids)?;
        let session = parse_session(session)?;
        let dispatcher = &self.dispatcher;
        let may_see =
            |path: &str| can_read_path(&dispatcher.services, &dispatcher.tree(), ids, path);

        let work = || {
            let mut fan_out = FanOut::new(self);
            let answers = fan_out.query_all(&Client { session: Session(session) });
            let owner = answers.iter().find(|answer| answer.response.client.is_some());

            let tree = dispatcher.tree();
            let timeout_ms = tree.session_timeout_ms(session);
            let (ephemeral_count, _) = tree.ephemeral_count_and_bytes(session);
            let mut ephemerals: Vec<String> = limit_paths(tree.ephemerals(session)).collect();
            drop(tree);
            if timeout_ms.is_none() && owner.is_none() {
                return Err(super::end_session::unknown_session(session, &fan_out));
            }

            ephemerals.retain(|path| may_see(path));
            ephemerals.sort_unstable();
            let mut watches =
                owner.and_then(|owner| owner.response.watches.clone()).unwrap_or_default();
            watches.retain(|watch| may_see(&watch.path));
            watches.sort_by(|one, other| one.path.cmp(&other.path));

            Ok(SessionDetails {
                session: Session(session),
                is_local: timeout_ms.is_none(),
                timeout_ms,
                client: owner
                    .and_then(|owner| Some(owner.with_member(owner.response.client.clone()?))),
                ephemeral_count,
                ephemerals,
                watches,
                is_ending: self.terminations.contains(session),
                missing: fan_out.missing(),
            })
        };
        self.throttle.run(|| self.is_stopping(), work)
    }
}
