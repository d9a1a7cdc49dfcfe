//! Detects security settings that are configured but have no effect, for example because a key is
//! misspelled or misplaced. The most important ones prevent startup; the others cause a warning.
//!
//! A setting is *requested* if the operator has asked for it anywhere, even in a place that the
//! server does not read. It is *unenforced* if the final configuration does not apply it. A
//! *strict* setting is one with [`SecureWhen::TrueStrictly`].

use oxkeeper_java_text::properties;

use super::{Loader, Origin};
use crate::args::Request;
use crate::security_settings::SecuritySetting;
use crate::table::{self, SecureWhen};
use crate::{ServerConfig, rows};

impl Loader {
    /// Reports a key that has no effect. `intended` is the option that the operator probably meant,
    /// and `text` is the key's value. If the key was meant to turn on a strict security setting,
    /// the message is held back: [`Self::reject_ineffective_security`] later makes it a warning or
    /// an error.
    pub(super) fn warn_no_effect(&mut self, intended: Option<&str>, text: &str, message: String) {
        let is_strict_security = |intended: &&str| {
            table::find(intended)
                .is_some_and(|row| row.secure_when == Some(SecureWhen::TrueStrictly))
        };
        if let Some(option) = intended.filter(is_strict_security)
            && text.eq_ignore_ascii_case("true")
        {
            self.intended_security_options.push((option.to_owned(), message));
        } else {
            self.warn(message);
        }
    }

    /// Rejects ineffective keys that were meant to enable a security setting, unless another key
    /// enabled it. Call this after reading all keys.
    pub(super) fn reject_ineffective_security(&mut self) {
        for (option, message) in std::mem::take(&mut self.intended_security_options) {
            let is_enabled_by_other_key = self
                .settings
                .get(&option)
                .is_some_and(|setting| setting.text.eq_ignore_ascii_case("true"));
            if is_enabled_by_other_key {
                self.warn(message);
            } else {
                self.problems.push(format!(
                    "{message}; fix it, or remove it to start without this security setting"
                ));
            }
        }
    }

    /// Records the security setting that a key requests, if any. With `may_be_misspelled`, an
    /// unknown key counts as the closest option. Pass false for properties that may belong to other
    /// programs.
    pub(super) fn record_security_setting(
        &mut self,
        key: &str,
        text: &str,
        origin: &Origin,
        may_be_misspelled: bool,
    ) {
        let key = key.trim_start_matches(properties::BYTE_ORDER_MARK);
        let name = key.strip_prefix("zookeeper.").unwrap_or(key);
        let location = origin.to_string();

        let intended = || {
            if may_be_misspelled && table::find(name).is_none() {
                table::closest_option(name)
            } else {
                None
            }
        };
        self.security_settings.extend(
            SecuritySetting::from_option(name, text, &location)
                .or_else(|| SecuritySetting::from_option(intended()?, text, &location)),
        );
    }

    /// Returns the security settings that are not enforced, and warns about those not yet reported.
    pub(super) fn unenforced_settings(
        &mut self,
        request: &Request,
        config: &ServerConfig,
    ) -> Vec<SecuritySetting> {
        let has_quorum_tls = config.ensemble.as_ref().is_some_and(|ensemble| {
            ensemble.options.tls.ssl_quorum || ensemble.options.tls.port_unification
        });
        let has_tls = has_quorum_tls
            || config.security.accepts_tls_clients()
            || config.operator.metrics_tls.is_some()
            || config
                .operator
                .admin
                .as_ref()
                .is_some_and(|admin| admin.force_https || admin.port_unification);

        let mandatory_auth_options = [
            rows::ENFORCE_AUTH_SCHEMES.name,
            rows::ENFORCE_AUTH_ENABLED.name,
            rows::REQUIRE_CLIENT_SASL.name,
        ];
        let is_unenforced = |requested: &&SecuritySetting| match requested.option {
            // A JVM's TLS restrictions never apply here, which matters only if some port uses TLS.
            _ if requested.is_for_jvm() => has_tls,
            // Without any TLS port, there is nothing that a TLS option could fail to protect.
            option if option.starts_with("ssl.") && !has_tls => false,
            // These options all make authentication mandatory, so any of them satisfies a request
            // for another.
            option if mandatory_auth_options.contains(&option) => {
                config.security.enforced_schemes.is_none()
            }
            option => !requested.is_enforced_by(self.values.get(option)),
        };

        // `unapplied` are the settings in files such as `java.env` that never reached the server.
        let unapplied = request.unapplied_security_settings();
        let configured =
            self.security_settings.iter().filter(|requested| !self.is_overridden(requested));
        let mut unenforced: Vec<SecuritySetting> =
            configured.chain(&unapplied).filter(is_unenforced).cloned().collect();

        // The packaged scripts pass `JAVA_OPTS` on the command line. A setting from the environment
        // that is also a `-D` flag has therefore been checked above, and is skipped.
        let is_not_on_command_line = |requested: &&SecuritySetting| {
            !request
                .definitions
                .iter()
                .filter(|given| !given.is_foreign())
                .any(|given| given.key.strip_prefix("zookeeper.") == Some(requested.option))
        };
        let from_environment: Vec<SecuritySetting> = request
            .security_settings
            .iter()
            .filter(is_not_on_command_line)
            .filter(is_unenforced)
            .cloned()
            .collect();

        // Most unenforced settings caused a warning when their key was read. Those for a JVM did
        // not, so they get one now, as do the settings from the environment.
        for requested in unenforced.iter().filter(|it| it.is_for_jvm()).chain(&from_environment) {
            self.warn(format!("{}: {}", requested.description(), requested.remedy()));
        }
        unenforced.extend(from_environment);
        unenforced
    }

    /// Returns whether the operator has withdrawn a requested setting by giving its option another
    /// valid value, for example with a line in zoo.cfg that overrides a `-D` flag. Such a setting
    /// is not reported as unenforced.
    fn is_overridden(&self, requested: &SecuritySetting) -> bool {
        // `enforce.auth.schemes` applies only together with `enforce.auth.enabled`. Any valid value
        // of the latter is therefore the operator's decision, and overrides a request for schemes.
        let option = if requested.option == rows::ENFORCE_AUTH_SCHEMES.name {
            rows::ENFORCE_AUTH_ENABLED.name
        } else {
            requested.option
        };

        let is_valid = self
            .settings
            .get(option)
            .is_some_and(|setting| setting.row.kind.parse(&setting.text).is_some());
        is_valid
            && (option != requested.option || !requested.is_enforced_by(self.values.get(option)))
    }
}
