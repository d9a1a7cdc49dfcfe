//! Validates the TLS, SASL and authentication provider options, including their dependencies on
//! each other.

use super::Loader;
use super::secure_line::expects_secure_line;
use crate::{AuthProviders, EffectiveProperties, Secret, ServerConfig, rows, table};

impl Loader {
    /// Sets the options of TLS and SASL that depend on each other.
    pub(super) fn apply_security_options(&mut self, server: &mut ServerConfig) {
        let expects_secure_line = expects_secure_line(server);
        let needs_x509 = self.needs_x509_for_lines(server);
        let config = &mut server.security;
        config.tls = self.tls_properties();
        config.sasl.super_users = self
            .values
            .iter()
            .filter(|(name, _)| {
                *name == rows::SUPER_USER.name || rows::MORE_SUPER_USERS.matches_prefix(name)
            })
            .filter_map(|(_, value)| value.non_empty_text())
            .collect();
        config.ensemble_names = self.get(rows::ENSEMBLE_AUTH_NAME).map(|names| names.join(","));
        config.x509_san_identity = self.certificate_id();

        config.providers = self.auth_providers();
        config.providers.x509 |= needs_x509;
        config.secure_line_refusal = self.secure_line_refusal();

        if config.requires_client_tls() {
            self.problems.extend(self.unknown_tls_auth_provider());
            config.providers.x509 = true;
        } else if self.has_value(rows::KEY_STORE)
            && !expects_secure_line
            && !self.is_set_explicitly(rows::SECURE_CLIENT_PORT)
        {
            let origin = self.origin(rows::KEY_STORE);
            self.warn(format!(
                "{origin}: ssl.keyStore.location has no effect without secureClientPort or \
                 client.portUnification=true"
            ));
        }

        if config.ensemble_names.is_some() && !config.providers.ensemble {
            let origin = self.origin(rows::ENSEMBLE_AUTH_NAME);
            self.warn(format!(
                "{origin}: ensembleAuthName has no effect without \
                 authProvider.ensemble=org.apache.zookeeper.server.auth.\
                 EnsembleAuthenticationProvider"
            ));
        }
        config.enforced_schemes = self.enforced_schemes(config.providers);
    }

    /// Returns the error if `ssl.authProvider` names no configured provider.
    pub(super) fn unknown_tls_auth_provider(&self) -> Option<String> {
        let name = self.get(rows::TLS_AUTH_PROVIDER);
        let provider = format!("{}{name}", rows::AUTH_PROVIDERS.prefix());
        if name == "x509" || self.values.contains_key(&provider) {
            return None;
        }

        let origin = self.origin(rows::TLS_AUTH_PROVIDER);
        Some(format!(
            "{origin}: ssl.authProvider={name}: No auth provider configured for the SSL \
             authentication scheme '{name}'."
        ))
    }

    /// Returns which authentication providers are configured, and reports the classes that Oxkeeper
    /// does not implement.
    fn auth_providers(&mut self) -> AuthProviders {
        let mut providers = AuthProviders::default();
        let mut problems = Vec::new();

        for (name, value) in
            self.values.iter().filter(|(name, _)| rows::AUTH_PROVIDERS.matches_prefix(name))
        {
            let class = value.text();
            match class.strip_prefix("org.apache.zookeeper.server.auth.") {
                Some("DigestAuthenticationProvider" | "IPAuthenticationProvider") => {}
                Some("SASLAuthenticationProvider") => providers.sasl = true,
                Some("X509AuthenticationProvider") => providers.x509 = true,
                Some("EnsembleAuthenticationProvider") => providers.ensemble = true,
                // Ignoring the comment could enable a provider that ZooKeeper has never loaded.
                _ if crate::value::strip_inline_comment(class).is_some() => problems.push(format!(
                    "{}: {name}={class}: inline comments are not supported, so ZooKeeper does not \
                     load this provider. Remove the comment to enable it, or remove the line",
                    self.origin_of(name)
                )),
                _ => problems.push(format!(
                    "{}: {name}={class} is an unsupported security setting: Java classes cannot \
                     be loaded. Use SASLAuthenticationProvider, X509AuthenticationProvider or \
                     EnsembleAuthenticationProvider of org.apache.zookeeper.server.auth",
                    self.origin_of(name)
                )),
            }
        }
        self.problems.append(&mut problems);
        providers
    }

    /// Returns the schemes of which a client must authenticate with at least one, or `None` if
    /// authentication is optional. As in Java, a scheme without a provider is an error.
    fn enforced_schemes(&mut self, providers: AuthProviders) -> Option<Vec<String>> {
        let (schemes, option) = if self.get(rows::REQUIRE_CLIENT_SASL) {
            (vec!["sasl".to_owned()], rows::REQUIRE_CLIENT_SASL.name)
        } else if self.get(rows::ENFORCE_AUTH_ENABLED) {
            match self.get(rows::ENFORCE_AUTH_SCHEMES) {
                Some(schemes) if !schemes.is_empty() => (schemes, rows::ENFORCE_AUTH_SCHEMES.name),
                _ => {
                    let origin = self.origin(rows::ENFORCE_AUTH_ENABLED);
                    self.problems.push(format!(
                        "{origin}: zookeeper.enforce.auth.enabled is true \
                         zookeeper.enforce.auth.schemes must be  configured."
                    ));
                    return None;
                }
            }
        } else {
            if self.has_value(rows::ENFORCE_AUTH_SCHEMES) {
                let origin = self.origin(rows::ENFORCE_AUTH_SCHEMES);
                self.warn(format!(
                    "{origin}: enforce.auth.schemes has no effect without \
                     enforce.auth.enabled=true"
                ));
            }
            return None;
        };

        for scheme in &schemes {
            // `class` is the beginning of the name of the provider class that the error recommends.
            // It is empty if no provider has this scheme.
            let (is_known, class) = match scheme.as_str() {
                "ip" => (true, "IP"),
                "digest" => (self.get(rows::DIGEST_AUTH_ENABLED), "Digest"),
                "sasl" => (providers.sasl, "SASL"),
                "x509" => (providers.x509, "X509"),
                _ => (false, ""),
            };
            if !is_known {
                let origin = self.origin_of(option);
                let remedy = match class {
                    "" => String::new(),
                    _ => format!(
                        " Add authProvider.{scheme}=org.apache.zookeeper.server.auth.\
                         {class}AuthenticationProvider"
                    ),
                };
                self.problems.push(format!(
                    "{origin}: {option}: Authentication scheme {scheme} is not available.{remedy}"
                ));
            }
        }
        Some(schemes)
    }

    /// Returns the TLS options of all ports as text, for `oxkeeper_tls` to parse.
    fn tls_properties(&self) -> EffectiveProperties {
        let texts = self
            .values
            .iter()
            .filter(|(name, _)| table::is_tls_option(name))
            .map(|(name, value)| (name.clone(), value.to_text()));
        EffectiveProperties(texts.collect())
    }

    /// Returns the superuser's digest, or `None` if it is unset or empty. Warns if it does not have
    /// the form `user:hash`.
    pub(super) fn super_digest(&mut self) -> Option<Secret> {
        let digest = self.get(rows::SUPER_DIGEST)?;
        if !digest.contains(':') {
            let origin = self.origin(rows::SUPER_DIGEST);
            let name = rows::SUPER_DIGEST.name;
            self.warn(format!(
                "{origin}: {name} is not in the form user:hash, so superuser authentication \
                 cannot succeed"
            ));
        }
        Some(Secret(digest)).filter(|digest| !digest.0.is_empty())
    }
}
