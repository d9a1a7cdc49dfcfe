//! Decides who may download or replace all data, with `snapshot` and `restore`.
//!
//! ZooKeeper asks only for all permissions on `/`. The default ACL gives those to any password, and
//! lets any client name itself there. So the caller must also be one of these:
//!
//! - the superuser;
//! - an identity that the ACL of `/` names, if the command is enabled explicitly;
//! - a client that gains nothing, because no ACL keeps from it what the command reveals or replaces.

use super::AttachedServer;
use super::authorization::{
    ALL_PERMISSIONS, client_identities, is_granted, is_superuser, opens_to,
};
use super::operations::Call;
use crate::operator::refusal::Refusal;
use oxkeeper_auth::{Identity, Schemes};
use oxkeeper_config::AdminConfig;
use oxkeeper_monitor::admin::access::{Endpoint, Grant, Remote};
use oxkeeper_monitor::admin::commands::AdminCommand;
use oxkeeper_monitor::health::RefusedBackup;
use oxkeeper_proto::{AclList, perms};
use oxkeeper_tree::Tree;
use std::io;
use std::net::IpAddr;

/// What a request does with the data.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Effect {
    /// A snapshot that stays in `dataDir`.
    Saves,
    Reveals,
    Replaces,
}

/// An admitted request. Its caller may depend on ACLs, which can change while the request waits.
#[derive(Clone)]
pub(super) struct Admission {
    command: AdminCommand,
    grant: Grant,
    effect: Effect,
    caller: IpAddr,
    /// The identities that the ACLs must permit; `None` if the caller needs no permission.
    client_ids: Option<Vec<Identity>>,
}

impl Admission {
    /// Admits a request that has passed ZooKeeper's checks.
    ///
    /// # Errors
    /// The caller is none of the three kinds. That also raises a health warning.
    pub(super) fn new(
        config: &AdminConfig,
        call: &Call<'_>,
        command: AdminCommand,
        effect: Effect,
    ) -> Result<Self, Refusal> {
        let &Call { attached, request, ids } = call;
        let services = &attached.services;
        let Some(Remote::Superuser(grant)) = Endpoint::Command(command).rule().map(|it| it.remote)
        else {
            return Err(Refusal::new(403, "Not authorized"));
        };
        let mut this = Self { command, grant, effect, caller: request.peer.ip(), client_ids: None };

        if !opens_to(config, grant, request, ids) {
            return Err(this.refuse(attached, "the caller did not connect to localhost"));
        }

        let is_named =
            attached.dispatcher.tree().get("/").is_some_and(|root| {
                services.schemes.grants_explicitly(root.acl(), perms::ALL, ids)
            });
        let is_trusted = is_superuser(ids) || (is_named && is_granted(config, grant));
        if !is_trusted {
            let Some(client_ids) = client_identities(attached, request) else {
                return Err(this.refuse(attached, "the client port would not admit the caller"));
            };
            this.client_ids = Some(client_ids);
            this.check(attached, &attached.dispatcher.tree())?;
        }

        // A job that needs the data is not repaired by a request that gets none.
        if effect != Effect::Saves {
            services.health.refused_backups.clear(command.name(), this.caller);
        }
        Ok(this)
    }

    /// Checks the ACLs again, at the moment when the data is taken or replaced.
    ///
    /// # Errors
    /// An error that wraps the [`Refusal`].
    pub(super) fn confirm(&self, attached: &AttachedServer, tree: &Tree) -> io::Result<()> {
        self.check(attached, tree).map_err(io::Error::other)
    }

    /// Reads each distinct ACL once, and stops at the first that denies the caller something.
    fn check(&self, attached: &AttachedServer, tree: &Tree) -> Result<(), Refusal> {
        let Some(ids) = &self.client_ids else { return Ok(()) };
        let schemes = &attached.services.schemes;

        let gains_nothing = match self.effect {
            Effect::Saves => true,
            Effect::Reveals => tree.acls().all(|acl| hides_nothing(schemes, acl, ids)),
            Effect::Replaces => tree.acls_outside("/zookeeper").all(|acl| {
                ALL_PERMISSIONS.iter().all(|permission| schemes.permits(acl, *permission, ids))
            }),
        };
        if gains_nothing {
            Ok(())
        } else {
            Err(self.refuse(attached, "ACLs protect some znodes from the caller"))
        }
    }

    fn refuse(&self, attached: &AttachedServer, reason: &'static str) -> Refusal {
        let mut remedy = "authenticate as the superuser (DigestAuthenticationProvider.superDigest \
                          in zoo.cfg). Or name the caller in the ACL of /, and remove ADMIN from \
                          world:anyone there"
            .to_owned();
        let admin = attached.services.config.operator.admin.as_ref();
        if !admin.is_some_and(|admin| is_granted(admin, self.grant)) {
            remedy = format!("{remedy}, and set {}=true", self.grant.option());
        }
        let refusal = Refusal::new(403, format!("Not authorized: {reason}; {remedy}"));

        let services = &attached.services;
        services.health.refused_backups.record(RefusedBackup {
            command: self.command.name(),
            caller: Some(self.caller),
            last_ms: services.now().mono_ms,
            reason,
            remedy,
        });
        refusal
    }
}

/// Returns whether a client may read the znodes with this ACL, and the password hashes in it.
fn hides_nothing(schemes: &Schemes, acl: &AclList, ids: &[Identity]) -> bool {
    schemes.permits(acl, perms::READ, ids) && !schemes.hides_hashes(acl, ids)
}
