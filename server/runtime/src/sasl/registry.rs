//! A registry of the users and principals that have authenticated by SASL, so that a reload can
//! revalidate them against the new configuration.
//!
//! A connection stores only its mapped id, so the original names are kept here. If several names
//! map to one id and any of them fails revalidation, all connections with that id are closed.

use crate::system::locks::unpoisoned;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use oxkeeper_auth::is_superuser;
use oxkeeper_java_text::bounded;
use oxkeeper_sasl::{Acceptor, KerberosLogin, Refusal, SaslScheme, Users, Verdict};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex};

/// The credentials against which clients are authenticated.
pub(crate) enum CredentialSource {
    /// SASL is disabled.
    Nobody,
    Passwords(Arc<Users>),
    Keytab {
        principal: String,
        /// The content of the keytab at startup.
        keys: Vec<u8>,
    },
}

impl CredentialSource {
    pub(crate) fn from_keytab(login: &KerberosLogin) -> Self {
        let keys = login.keytab.as_ref().and_then(|file| bounded::read(file).ok());
        let principal = login.principal.clone().unwrap_or_default();
        Self::Keytab { principal, keys: keys.unwrap_or_default() }
    }
}

pub struct SaslRegistry {
    credentials: CredentialSource,
    scheme: Arc<SaslScheme>,
    /// Holds only authenticated names, so the JAAS file or the KDC bounds its size.
    names: Mutex<BTreeSet<String>>,
}

impl fmt::Debug for SaslRegistry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LoginBook").finish_non_exhaustive()
    }
}

impl SaslRegistry {
    pub(crate) fn new(credentials: CredentialSource, scheme: Arc<SaslScheme>) -> Arc<Self> {
        Arc::new(Self { credentials, scheme, names: Mutex::default() })
    }

    /// Wraps an acceptor so that it records each authenticated name.
    pub(crate) fn wrap_acceptor(
        self: &Arc<Self>,
        acceptor: impl Acceptor + 'static,
    ) -> Box<dyn Acceptor> {
        Box::new(RecordingAcceptor { acceptor, sasl_registry: self.clone() })
    }

    /// Serialises the users with these ids for [`Self::revalidate`] in the new binary. Includes the
    /// Kerberos replay cache, so that used tokens cannot be replayed after a reload.
    pub fn export(&self, ids: &BTreeSet<&str>) -> Value {
        let describe = |name: &String| {
            let (id, is_super) = self.rights_of(name).filter(|(id, _)| ids.contains(&**id))?;
            let password = self.password_hash(name);
            Some(json!({"name": name, "id": id, "is_super": is_super, "password": password}))
        };
        let logins: Vec<Value> =
            unpoisoned(self.names.lock()).iter().filter_map(describe).collect();

        let keytab = match &self.credentials {
            CredentialSource::Keytab { principal, keys } => {
                json!({"principal": principal, "bytes": keys.len(), "hash": hash(keys)})
            }
            CredentialSource::Nobody | CredentialSource::Passwords(_) => Value::Null,
        };
        let replay_cache = STANDARD.encode(oxkeeper_kerberos::export_replay_cache());
        json!({"logins": logins, "keytab": keytab, "replay_cache": replay_cache})
    }

    /// Revalidates the users from before a reload, and records those that are still valid. Returns
    /// each id, with a reason if its connections must be closed.
    pub fn revalidate(&self, exported: &Value) -> BTreeMap<String, Option<&'static str>> {
        let replay_cache = exported["replay_cache"].as_str().unwrap_or_default();
        oxkeeper_kerberos::import_replay_cache(&STANDARD.decode(replay_cache).unwrap_or_default());

        let keytab_reason = self.keytab_close_reason(&exported["keytab"]);
        let mut verdicts = BTreeMap::new();
        for login in exported["logins"].as_array().into_iter().flatten() {
            let (Some(name), Some(id)) = (login["name"].as_str(), login["id"].as_str()) else {
                continue;
            };
            let close_reason = keytab_reason.or_else(|| self.close_reason(name, login));
            if close_reason.is_none() {
                unpoisoned(self.names.lock()).insert(name.to_owned());
            }
            let verdict: &mut Option<_> = verdicts.entry(id.to_owned()).or_default();
            *verdict = verdict.or(close_reason);
        }
        verdicts
    }

    fn keytab_close_reason(&self, before: &Value) -> Option<&'static str> {
        match &self.credentials {
            CredentialSource::Nobody => Some("SASL authentication is now disabled"),
            CredentialSource::Passwords(_) => {
                (!before.is_null()).then_some("Kerberos authentication is now disabled")
            }
            CredentialSource::Keytab { .. } if before.is_null() => {
                Some("SASL authentication now requires Kerberos")
            }
            CredentialSource::Keytab { principal, .. } if before["principal"] != **principal => {
                Some("the server's Kerberos principal has changed")
            }
            CredentialSource::Keytab { keys, .. } => {
                // A key rotation appends keys to the keytab, and tickets for the earlier keys stay
                // valid. So the keytab counts as unchanged if its previous content is a prefix of
                // the current one.
                let length = before["bytes"].as_u64().and_then(|bytes| bytes.try_into().ok());
                let prefix = length.and_then(|length| keys.get(..length));
                let has_keys = prefix.is_some_and(|prefix| before["hash"] == hash(prefix));
                (!has_keys).then_some("the server's keytab has been replaced")
            }
        }
    }

    fn close_reason(&self, name: &str, login: &Value) -> Option<&'static str> {
        match (login["password"].as_str(), self.password_hash(name)) {
            (Some(_), None) => return Some("its SASL user has been removed"),
            (Some(before), Some(now)) if before != now => {
                return Some("the password of its SASL user has changed");
            }
            _ => {}
        }

        match self.rights_of(name) {
            Some((id, is_super)) if login["id"] == *id => {
                (login["is_super"] != is_super).then_some("superUser has changed for this user")
            }
            _ => Some("the principal mapping rules no longer give it the same SASL id"),
        }
    }

    /// Returns the id of a name, and whether it is a superuser.
    fn rights_of(&self, name: &str) -> Option<(Box<str>, bool)> {
        let identities = self.scheme.identities(name).ok()?;
        // The first identity is the SASL id.
        Some((identities.first()?.id.clone(), is_superuser(&identities)))
    }

    /// Returns the hash of a user's password.
    fn password_hash(&self, name: &str) -> Option<String> {
        let CredentialSource::Passwords(users) = &self.credentials else { return None };
        users.password(name).map(|password| hash(password.as_bytes()))
    }
}

fn hash(bytes: &[u8]) -> String {
    STANDARD.encode(Sha256::digest(bytes))
}

struct RecordingAcceptor<A> {
    acceptor: A,
    sasl_registry: Arc<SaslRegistry>,
}

impl<A: Acceptor> Acceptor for RecordingAcceptor<A> {
    fn step(&mut self, token: &[u8]) -> Result<Verdict, Refusal> {
        let verdict = self.acceptor.step(token)?;
        if let Verdict::Done(client) = &verdict {
            unpoisoned(self.sasl_registry.names.lock()).insert(client.name.clone());
        }
        Ok(verdict)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_sasl::{JaasFile, Login, PrincipalRules, UnmappedPolicy};

    fn sasl_registry(
        credentials: CredentialSource,
        removes_host: bool,
        super_users: &[&str],
    ) -> Arc<SaslRegistry> {
        let mut rules =
            PrincipalRules::parse("DEFAULT", "A", UnmappedPolicy::WholeName).expect("valid");
        rules.removes_host = removes_host;
        let super_users = super_users.iter().map(|&id| id.to_owned()).collect();
        SaslRegistry::new(credentials, Arc::new(SaslScheme { rules, super_users, anybody: None }))
    }

    fn passwords(users: &str) -> CredentialSource {
        let text = format!(
            "Server {{ org.apache.zookeeper.server.auth.DigestLoginModule required {users}; }};"
        );
        let file = JaasFile::read(text.as_bytes(), &|_| None).expect("valid");
        let open = |login: &Login, _| match login {
            Login::Digest(users) => Ok(CredentialSource::Passwords(Arc::new(users.clone()))),
            Login::Kerberos(_) => Err("no users"),
        };
        file.logins("Server").expect("the section").open(open).expect("users")
    }

    fn keytab(principal: &str, keys: &str) -> CredentialSource {
        CredentialSource::Keytab { principal: principal.to_owned(), keys: keys.into() }
    }

    /// Returns why the second registry rejects a user of the first.
    fn close_reason(before: &SaslRegistry, name: &str, after: &SaslRegistry) -> &'static str {
        before.names.lock().expect("no panic").insert(name.to_owned());
        let (id, _) = before.rights_of(name).expect("an id");
        let ids = BTreeSet::from([&*id]);
        let verdict = after.revalidate(&before.export(&ids))[&*id];
        let is_entered = after.export(&ids)["logins"] != json!([]);
        assert_eq!(is_entered, verdict.is_none(), "the next reload has to know it");
        verdict.unwrap_or("none")
    }

    #[test]
    fn sasl_user_survives_a_reload_unless_password_or_privileges_change() {
        let before = sasl_registry(passwords(r#"user_a="1" user_b="2""#), false, &[]);
        for (credentials, super_users, expected) in [
            (passwords(r#"user_a="1" user_c="3""#), &["b"][..], "none"),
            (passwords(r#"user_a="9" user_b="2""#), &[], "password of its SASL user"),
            (passwords(r#"user_b="2""#), &[], "removed"),
            (passwords(r#"user_a="1""#), &["a"], "superUser"),
            (keytab("zk/h", "keys"), &[], "requires Kerberos"),
            (CredentialSource::Nobody, &[], "SASL authentication is now disabled"),
        ] {
            let found = close_reason(&before, "a", &sasl_registry(credentials, false, super_users));
            assert!(found.contains(expected), "{found:?} instead of {expected:?}");
        }
    }

    #[test]
    fn principal_survives_a_reload_unless_keytab_or_mapped_id_changes() {
        for (name, credentials, removes_host, expected) in [
            ("app/h@A", keytab("zk/h", "keys and newer ones"), false, "none"),
            ("app@A", keytab("zk/h", "keys"), true, "none"),
            ("app/h@A", keytab("zk/h", "keys"), true, "same SASL id"),
            ("app@A", keytab("zk/h", "other keys"), false, "replaced"),
            ("app@A", keytab("zk/h", "key"), false, "replaced"),
            ("app@A", keytab("zk/g", "keys"), false, "Kerberos principal has changed"),
            ("app@A", passwords(r#"user_app="1""#), false, "Kerberos authentication is now"),
        ] {
            let before = sasl_registry(keytab("zk/h", "keys"), false, &[]);
            let found = close_reason(&before, name, &sasl_registry(credentials, removes_host, &[]));
            assert!(found.contains(expected), "{name}: {found:?} instead of {expected:?}");
        }
    }
}
