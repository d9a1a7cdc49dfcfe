//! Revalidates authenticated connections after a reload, and decides which the new configuration no
//! longer accepts.
//!
//! A connection authenticates once and keeps its identities, so a changed password or superuser
//! would otherwise not affect it. Settings that are evaluated per request, such as `skipACL`, need
//! no handling here.
//!
//! | Change | Closed connections |
//! |---|---|
//! | Client port removed, rebound or made TLS-only | Those on that port |
//! | SASL user removed, or password changed | That user's |
//! | Kerberos server principal, keys or name mapping changed | Those authenticated with them |
//! | Superuser added or removed, or password changed | Those that gain or lose the privilege |
//! | `digest` or SASL disabled, or digest algorithm changed | Those with such an identity |
//! | Authentication made mandatory | Unauthenticated ones |
//! | Session secret changed | All |
//! | `maxClientCnxns` or `maxCnxns` lowered | The newest above the limit |
//! | `ensembleAuthName` changed | None |
//! | TLS settings, trust store, CRLs or `x509` identities changed | See `tls_import` |

use super::handoff;
use oxkeeper_auth::{Identity, Schemes};
use oxkeeper_config::ServerConfig;
use oxkeeper_proto::SessionId;
use oxkeeper_replica::reload::Connection;
use oxkeeper_server_runtime::sasl::SaslRegistry;
use oxkeeper_tls::Family;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Serialises the authentication settings under which these connections were accepted.
pub(super) fn auth_settings(
    config: &ServerConfig,
    schemes: &Schemes,
    sasl_registry: &SaslRegistry,
    connections: &[Connection],
) -> Value {
    let ids = connections.iter().flat_map(|connection| ids_of("sasl", &connection.identities));
    let mut auth_settings = options(config, schemes);
    auth_settings["sasl"] = sasl_registry.export(&ids.collect());
    auth_settings
}

fn options(config: &ServerConfig, schemes: &Schemes) -> Value {
    let access = &config.access;
    let security = &config.security;
    let tls = oxkeeper_server_runtime::tls::options(config, Family::Client);
    json!({
        "asks_for_certificate": tls.is_ok_and(|options| options.asks_for_certificate()),
        "digest": access.digest_auth_enabled.then_some(&access.digest_algorithm),
        "super_digest": access.super_digest.as_ref().map(|digest| digest.reveal()),
        "has_sasl_provider": security.providers.sasl,
        "enforced": security.enforced_schemes,
        // Only a fingerprint of the secret is passed on: the password that it gives for session id
        // 0, which no session has.
        "session_secret": handoff::to_base64(&schemes.passwords().ordinary(SessionId::NONE)),
    })
}

fn ids_of<'a>(scheme: &'a str, identities: &'a [Identity]) -> impl Iterator<Item = &'a str> {
    identities.iter().filter(move |identity| &*identity.scheme == scheme).map(|it| &*it.id)
}

/// Compares the authentication settings from before and after the reload.
pub(super) struct Revalidator<'a> {
    schemes: &'a Schemes,
    before: &'a Value,
    now: Value,
    /// For each SASL id from before the reload, the reason to close its connections, or `None` if
    /// it is still valid.
    sasl_close_reasons: BTreeMap<String, Option<&'static str>>,
}

impl<'a> Revalidator<'a> {
    pub(super) fn new(
        before: &'a Value,
        config: &ServerConfig,
        schemes: &'a Schemes,
        sasl_registry: &SaslRegistry,
    ) -> Self {
        Self {
            schemes,
            before,
            now: options(config, schemes),
            sasl_close_reasons: sasl_registry.revalidate(&before["sasl"]),
        }
    }

    /// Returns the reason to close a session's connection, if any. `is_sasl_finished` means that
    /// its SASL exchange has finished, successfully or not.
    pub(super) fn close_reason(
        &self,
        identities: &[Identity],
        is_sasl_finished: bool,
    ) -> Option<&'static str> {
        if self.has_changed("session_secret") {
            return Some(
                "oxkeeper.session.secretFile has changed, which invalidates the session password",
            );
        }

        let reason = self
            .digest_close_reason(identities)
            .or_else(|| self.sasl_close_reason(identities, is_sasl_finished));
        if reason.is_some() {
            return reason;
        }

        // A connection without a required identity is closed only if the required schemes have
        // changed. Otherwise it belongs to a new client that is about to authenticate.
        (self.has_changed("enforced") && !self.schemes.admits(identities))
            .then_some("it has not authenticated with a scheme that is now required")
    }

    /// Returns whether TLS clients are now asked for a certificate, but were not before.
    pub(super) fn newly_asks_for_certificate(&self) -> bool {
        self.has_changed("asks_for_certificate") && self.now["asks_for_certificate"] == true
    }

    fn digest_close_reason(&self, identities: &[Identity]) -> Option<&'static str> {
        for id in ids_of("digest", identities) {
            if self.has_changed("digest") {
                return Some("digest authentication was disabled, or its algorithm has changed");
            }
            // Close the connection if this id has become the superuser, or is no longer the
            // superuser.
            if (self.before["super_digest"] == id) != (self.now["super_digest"] == id) {
                return Some("superDigest has changed for this user");
            }
        }
        None
    }

    fn sasl_close_reason(
        &self,
        identities: &[Identity],
        is_sasl_finished: bool,
    ) -> Option<&'static str> {
        for id in ids_of("sasl", identities) {
            match self.sasl_close_reasons.get(id) {
                Some(None) => {}
                Some(reason) => return *reason,
                None => return Some("its SASL identity cannot be revalidated"),
            }
        }

        if ids_of("sasl", identities).next().is_some() {
            let has_lost_provider =
                self.has_changed("has_sasl_provider") && self.now["has_sasl_provider"] == false;
            has_lost_provider.then_some("the new configuration has no SASL authProvider")
        } else {
            let refuses_failed = self.schemes.sasl().is_some_and(|it| !it.allows_failed_clients);
            (is_sasl_finished && refuses_failed)
                .then_some("its SASL authentication failed, and allowSaslFailedClients is disabled")
        }
    }

    fn has_changed(&self, setting: &str) -> bool {
        self.before[setting] != self.now[setting]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_config::args::{self, Invocation};
    use oxkeeper_monitor::metrics::Metrics;
    use oxkeeper_server_runtime::sasl::scheme_options_with_registry;
    use std::sync::Arc;

    fn server(properties: &str) -> (ServerConfig, Schemes, Arc<SaslRegistry>) {
        let flags = properties.split_whitespace().map(|it| format!("-Dzookeeper.{it}"));
        let Ok(Invocation::Serve(request)) = args::parse(flags, |_| None) else { panic!() };
        let config = oxkeeper_config::load(&request).expect("valid").config;
        let (options, sasl_registry) =
            scheme_options_with_registry(&config, &Metrics::new()).expect("valid");
        (config, Schemes::new(&options).expect("valid"), sasl_registry)
    }

    #[test]
    fn reload_closes_only_connections_affected_by_changed_auth_settings() {
        let enforced = "enforce.auth.enabled=true enforce.auth.schemes=digest";
        let (a, b) = (
            "DigestAuthenticationProvider.superDigest=a:x",
            "DigestAuthenticationProvider.superDigest=b:x",
        );
        // Whether a client without identity, one with a:x and one with c:x are closed.
        for (before, after, expected) in [
            (a, a, [false, false, false]),
            (a, b, [false, true, false]),
            (a, "", [false, true, false]),
            ("", a, [false, true, false]),
            ("", "DigestAuthenticationProvider.enabled=false", [false, true, true]),
            ("", "DigestAuthenticationProvider.digestAlg=SHA-256", [false, true, true]),
            ("", enforced, [true, false, false]),
            (enforced, enforced, [false, false, false]),
            ("skipACL=yes", "", [false, false, false]),
        ] {
            let (config, schemes, sasl_registry) = server(before);
            let auth_settings = auth_settings(&config, &schemes, &sasl_registry, &[]);
            let (config, schemes, sasl_registry) = server(after);
            let revalidator = Revalidator::new(&auth_settings, &config, &schemes, &sasl_registry);
            let is_closed = |id: Option<&str>| {
                let identity = id.map(|id| Identity::new("digest", id));
                revalidator.close_reason(identity.as_slice(), false).is_some()
            };
            assert_eq!(
                [None, Some("a:x"), Some("c:x")].map(is_closed),
                expected,
                "{before} {after}"
            );
        }
    }
}
