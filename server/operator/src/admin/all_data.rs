//! Decides who may download or replace all data, with `snapshot` and `restore`.
//!
//! ZooKeeper asks only for all permissions on `/`, which the default ACL gives to any password. So
//! the caller must also be the superuser, or a client that gains nothing, because no ACL keeps from
//! it what the command reveals or replaces.

use super::AttachedServer;
use super::authorization::{ALL_PERMISSIONS, client_identities, opens_to};
use super::operations::Call;
use crate::refusal::Refusal;
use oxkeeper_auth::{Identity, Schemes, is_superuser};
use oxkeeper_config::AdminConfig;
use oxkeeper_monitor::admin::access::{Endpoint, Remote};
use oxkeeper_monitor::admin::commands::AdminCommand;
use oxkeeper_monitor::health::RefusedBackup;
use oxkeeper_proto::{AclList, perms};
use oxkeeper_tree::Tree;
use std::io;
use std::net::IpAddr;

const REMEDY: &str = "authenticate as the superuser (DigestAuthenticationProvider.superDigest or \
                      X509AuthenticationProvider.superUser in zoo.cfg)";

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
    effect: Effect,
    caller: IpAddr,
    /// The identities that the ACLs must permit; `None` if the caller needs no permission.
    client_ids: Option<Vec<Identity>>,
}

impl Admission {
    /// Admits a request that has passed ZooKeeper's checks.
    ///
    /// # Errors
    /// The caller is neither of the two kinds. That also raises a health warning.
    pub(super) fn new(
        config: &AdminConfig,
        call: &Call<'_>,
        command: AdminCommand,
        effect: Effect,
    ) -> Result<Self, Refusal> {
        let &Call { attached, request, ids } = call;
        let services = &attached.services;
        let remote = Endpoint::Command(command).rule().map(|rule| rule.remote);
        let Some(Remote::SuperuserUnless(grant)) = remote else {
            return Err(Refusal::new(403, "Not authorized"));
        };
        let mut this = Self { command, effect, caller: request.peer.ip(), client_ids: None };

        if !is_superuser(ids) {
            if config.requires_auth || config.snapshot_requires_auth {
                return Err(this.refuse(attached, "a requireAuth option admits only the superuser"));
            }
            if !opens_to(config, grant, request, ids) {
                let reason = "the caller did not connect to localhost";
                let option = grant.option();
                let remedy =
                    format!("{REMEDY}, or set {option}=true if no ACL restricts the caller");
                return Err(this.refuse_with(attached, reason, remedy));
            }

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
        self.refuse_with(attached, reason, REMEDY.to_owned())
    }

    fn refuse_with(
        &self,
        attached: &AttachedServer,
        reason: &'static str,
        remedy: String,
    ) -> Refusal {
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
