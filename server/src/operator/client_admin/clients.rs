//! Ensemble-wide client queries for the admin API: the busiest connections of every server, and one
//! session's connection, ephemeral znodes and watches. Both require ADMIN on `/`.

use super::fan_out::FanOut;
use super::handlers::some_paths;
use super::{ClientAdmin, Refusal, parse_session};
use crate::dispatch::dispatcher::Dispatcher;
use crate::operator::limits::may_find;
use oxkeeper_admin_api::Session;
use oxkeeper_admin_api::clients::{EnsembleClients, Hosts, SessionDetails};
use oxkeeper_admin_api::members::{Client, Heaviest};
use oxkeeper_auth::Identity;
use oxkeeper_proto::perms;

/// Returns whether the caller may see the address and the identities of any client.
pub fn may_see_clients(dispatcher: &Dispatcher, ids: &[Identity]) -> bool {
    let tree = dispatcher.tree();
    let schemes = &dispatcher.services.schemes;
    tree.get("/").is_some_and(|root| schemes.permits(root.acl(), perms::ADMIN, ids))
}

impl ClientAdmin {
    /// # Errors
    /// The caller may not see other clients.
    pub fn admit(&self, ids: &[Identity]) -> Result<(), Refusal> {
        may_see_clients(&self.dispatcher, ids).then_some(()).ok_or_else(|| {
            Refusal::new(403, "Permission denied: authenticate as a user with ADMIN on /.")
        })
    }

    /// Returns the heaviest connections of each member.
    ///
    /// # Errors
    /// The caller may not see them, or too many queries are running.
    pub fn heaviest(&self, ids: &[Identity]) -> Result<EnsembleClients, Refusal> {
        self.admit(ids)?;
        let work = || {
            let mut survey = FanOut::new(self);
            let (mut clients, mut members) = (Vec::new(), Vec::new());
            for answer in survey.ask(&Heaviest {}) {
                let told = &answer.told;
                clients.extend(told.clients.iter().map(|client| answer.marked(client.clone())));
                let (connection_count, addresses) = (told.connection_count, told.addresses.clone());
                members.push(answer.marked(Hosts { connection_count, addresses }));
            }
            Ok(EnsembleClients { clients, members, missing: survey.missing() })
        };
        self.gate.pass(|| self.is_stopping(), work)
    }

    /// Returns a session's connection and its first ephemerals and watches, omitting paths that
    /// ACLs hide from the caller.
    ///
    /// # Errors
    /// The caller may not see it, too many queries are running, or there is no such session.
    pub fn client(&self, ids: &[Identity], session: &str) -> Result<SessionDetails, Refusal> {
        self.admit(ids)?;
        let (session, dispatcher) = (parse_session(session)?, &self.dispatcher);
        let may_see = |path: &str| may_find(&dispatcher.services, &dispatcher.tree(), ids, path);
        let work = || {
            let mut survey = FanOut::new(self);
            let answers = survey.ask(&Client { session: Session(session) });
            let home = answers.iter().find(|answer| answer.told.client.is_some());
            let tree = dispatcher.tree();
            let timeout_ms = tree.session_timeout_ms(session);
            let (ephemeral_count, _) = tree.ephemerals_of(session);
            let mut ephemerals: Vec<String> = some_paths(tree.ephemerals(session)).collect();
            drop(tree);
            if timeout_ms.is_none() && home.is_none() {
                return Err(super::end_session::unknown(session, &survey));
            }
            ephemerals.retain(|path| may_see(path));
            ephemerals.sort_unstable();
            let mut watches = home.and_then(|home| home.told.watches.clone()).unwrap_or_default();
            watches.retain(|watch| may_see(&watch.path));
            watches.sort_by(|one, other| one.path.cmp(&other.path));
            Ok(SessionDetails {
                session: Session(session),
                is_local: timeout_ms.is_none(),
                timeout_ms,
                client: home.and_then(|home| Some(home.marked(home.told.client.clone()?))),
                ephemeral_count,
                ephemerals,
                watches,
                is_ending: self.endings.contains(session),
                missing: survey.missing(),
            })
        };
        self.gate.pass(|| self.is_stopping(), work)
    }
}
