//! The clients of the whole ensemble: the heaviest of each member, and one with its ephemerals and
//! watches.

use super::own::some_paths;
use super::survey::Survey;
use super::{OnCall, Refusal, elements, parse_session};
use crate::dispatch::dispatcher::Dispatcher;
use crate::operator::limits::may_find;
use oxkeeper_auth::Identity;
use oxkeeper_proto::perms;
use serde_json::{Value, json};

/// Returns whether the caller may see the address and the identities of any client.
pub fn may_see_clients(dispatcher: &Dispatcher, ids: &[Identity]) -> bool {
    let tree = dispatcher.tree();
    let schemes = &dispatcher.services.schemes;
    tree.get("/").is_some_and(|root| schemes.permits(root.acl(), perms::ADMIN, ids))
}

impl OnCall {
    /// # Errors
    /// The caller may not see other clients.
    pub fn admit(&self, ids: &[Identity]) -> Result<(), Refusal> {
        may_see_clients(&self.dispatcher, ids).then_some(()).ok_or_else(|| {
            Refusal::new(403, "This needs the permission ADMIN on /: log in as a user who has it.")
        })
    }

    /// Returns the heaviest connections of each member.
    ///
    /// # Errors
    /// The caller may not see them, or too many others ask.
    pub fn heaviest(&self, ids: &[Identity]) -> Result<Value, Refusal> {
        self.admit(ids)?;
        let work = || {
            let mut survey = Survey::new(self);
            let (mut clients, mut members) = (Vec::new(), Vec::new());
            for answer in survey.ask(&json!({"ask": "heaviest"})) {
                clients.extend(elements(&answer.told["clients"]).iter().map(|c| answer.marked(c)));
                members.push(answer.marked(&json!({
                    "connection_count": answer.told["connection_count"],
                    "addresses": answer.told["addresses"],
                })));
            }
            Ok(json!({"clients": clients, "members": members, "missing": survey.missing()}))
        };
        self.gate.pass(|| self.is_stopping(), work)
    }

    /// Returns the connection of a session, and those of its first ephemerals and watches whose
    /// paths the caller could have found.
    ///
    /// # Errors
    /// The caller may not see it, too many others ask, or there is no such session.
    pub fn client(&self, ids: &[Identity], session: &str) -> Result<Value, Refusal> {
        self.admit(ids)?;
        let (session, dispatcher) = (parse_session(session)?, &self.dispatcher);
        let may_see = |path: &str| may_find(&dispatcher.services, &dispatcher.tree(), ids, path);
        let work = || {
            let mut survey = Survey::new(self);
            let answers = survey.ask(&json!({"ask": "client", "session": session.to_string()}));
            let home = answers.iter().find(|answer| answer.told["client"].is_object());
            let tree = dispatcher.tree();
            let timeout_ms = tree.session_timeout_ms(session);
            let (ephemeral_count, _) = tree.ephemerals_of(session);
            let mut ephemerals: Vec<String> = some_paths(tree.ephemerals(session)).collect();
            drop(tree);
            if timeout_ms.is_none() && home.is_none() {
                return Err(super::ending::unknown(session, &survey));
            }
            ephemerals.retain(|path| may_see(path));
            ephemerals.sort_unstable();
            let mut watches = home.map_or(&[][..], |home| elements(&home.told["watches"])).to_vec();
            watches.retain(|watch| watch["path"].as_str().is_some_and(may_see));
            watches.sort_by(|one, other| one["path"].as_str().cmp(&other["path"].as_str()));
            Ok(json!({
                "session": session.to_string(),
                "is_local": timeout_ms.is_none(),
                "timeout_ms": timeout_ms,
                "client": home.map(|home| home.marked(&home.told["client"])),
                "ephemeral_count": ephemeral_count,
                "ephemerals": ephemerals,
                "watches": watches,
                "is_ending": self.endings.contains(session),
                "missing": survey.missing(),
            }))
        };
        self.gate.pass(|| self.is_stopping(), work)
    }
}
