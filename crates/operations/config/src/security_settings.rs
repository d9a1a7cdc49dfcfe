//! Finds requested security settings, including those in places that Oxkeeper does not read, such
//! as JVM properties and the variables of other container images. [`super::load`] compares them
//! with the active options, so that a migration never weakens security silently.

use super::args::{split_flags, split_words};
use super::rows;
use super::table::{self, SecureWhen};
use super::value::Value;
use oxkeeper_java_text::bounded;

/// Properties by which a JVM restricts TLS. They have no effect here.
const JVM_PROPERTIES: [&str; 9] = [
    "com.sun.net.ssl.checkRevocation",
    "com.sun.security.enableCRLDP",
    "java.security.properties",
    "jdk.certpath.disabledAlgorithms",
    "jdk.tls.disabledAlgorithms",
    "jdk.tls.namedGroups",
    "jdk.tls.server.cipherSuites",
    "jdk.tls.server.protocols",
    "ocsp.enable",
];

/// Variables whose `-D` flags the JVM, Kafka's scripts or other launchers obey.
const FLAG_VARIABLES: [&str; 8] = [
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "_JAVA_OPTIONS",
    "JAVA_OPTS",
    "JAVA_OPTIONS",
    "JVM_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
];
/// Prefixes of the environment variables of ZooKeeper container images. The rest of such a name
/// often spells an option, as in `ZOOKEEPER_SSL_QUORUM`.
const VARIABLE_PREFIXES: [&str; 4] = ["ZOOKEEPER_", "ZOO_CFG_", "ZOO_", "ZK_"];
/// Variables of container images whose names do not spell an option, each with the option that it
/// stands for.
const ALIASES: [(&str, &str); 8] = [
    ("ZOO_ADMINSERVER_ENABLED", rows::ADMIN_ENABLE_SERVER.name),
    ("ZOO_ENABLE_ADMIN_SERVER", rows::ADMIN_ENABLE_SERVER.name),
    ("ZOO_ENABLE_AUTH", rows::JAAS_FILE.name),
    ("ZOO_ENABLE_QUORUM_AUTH", rows::QUORUM_ENABLE_SASL.name),
    ("ZOO_TLS_CLIENT_AUTH", rows::TLS_CLIENT_AUTH.name),
    ("ZOO_TLS_CLIENT_ENABLE", rows::SECURE_CLIENT_PORT.name),
    ("ZOO_TLS_QUORUM_CLIENT_AUTH", rows::QUORUM_CLIENT_AUTH.name),
    ("ZOO_TLS_QUORUM_ENABLE", rows::SSL_QUORUM.name),
];

/// A requested security setting. Its value is not stored, since it may be a secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SecuritySetting {
    /// The option that would enforce it, or a JVM property.
    pub option: &'static str,
    /// Where the setting was requested, such as a line of a file or an environment variable.
    pub location: String,
}

impl SecuritySetting {
    /// Returns `None` unless the value enables a security setting. The key may start with
    /// `zookeeper.`.
    pub(super) fn from_option(key: &str, text: &str, location: &str) -> Option<Self> {
        let name = key.strip_prefix("zookeeper.").unwrap_or(key);
        // Many guides recommend `requireClientAuthScheme` to require SASL, but no ZooKeeper version
        // reads it. It counts as a request for the option that does require SASL.
        let name =
            if name == "requireClientAuthScheme" { rows::REQUIRE_CLIENT_SASL.name } else { name };
        let option = options().find(|option| *option == name)?;

        // The value is read leniently, without a comment or quotes, because what matters here is
        // what the operator meant.
        let word = text.split('#').next().unwrap_or(text).trim().trim_matches(['"', '\'']);
        let is_no = ["false", "no", "off", "0"].iter().any(|no| word.eq_ignore_ascii_case(no));
        let enables = match table::find(option).and_then(|row| row.secure_when) {
            Some(SecureWhen::True | SecureWhen::TrueStrictly) => !is_no && !word.is_empty(),
            Some(SecureWhen::False) => is_no,
            Some(SecureWhen::Need) => word.eq_ignore_ascii_case("need"),
            // `None` is a JVM property, which has no row. Any value enables such a setting, except
            // a negative, an empty value, and a wildcard address, which restricts nothing.
            Some(SecureWhen::Present) | None => !is_no && !["", "0.0.0.0", "::"].contains(&word),
        };
        enables.then(|| Self { option, location: location.to_owned() })
    }

    /// Describes the setting and where it was requested.
    #[must_use]
    pub fn description(&self) -> String {
        format!(
            "{} requests the security setting {}, which is not enforced",
            self.location, self.option
        )
    }

    /// Tells the operator how to enforce or remove the setting.
    #[must_use]
    pub fn remedy(&self) -> String {
        match self.option {
            _ if self.is_for_jvm() => {
                "it only applies to a JVM; replace it with the ssl.* options in zoo.cfg".to_owned()
            }
            option if option.starts_with("java.") => {
                format!("set -D{option}=FILE in SERVER_JVMFLAGS, or remove the ineffective setting")
            }
            option => format!("set {option} in zoo.cfg, or remove the ineffective setting"),
        }
    }

    /// Returns whether this is a JVM property, which has no effect here.
    pub(super) fn is_for_jvm(&self) -> bool {
        JVM_PROPERTIES.contains(&self.option)
    }

    /// Returns whether the option is enforced with this value, which is `None` if it is not set.
    pub(super) fn is_enforced_by(&self, value: Option<&Value>) -> bool {
        let Some(row) = table::find(self.option) else { return false };
        let default = row.kind.parse(row.default);
        match value.or(default.as_ref()) {
            _ if row.secure_when == Some(SecureWhen::Present) => value.is_some(),
            // Host name verification between members is enforced only if it is set explicitly. With
            // the default, a certificate for the wrong host may be accepted.
            _ if value.is_none()
                && self.option.starts_with("ssl.quorum.")
                && self.option.ends_with("Verification") =>
            {
                false
            }
            // A `SecureWhen::False` option is enforced by false, and any other boolean by true.
            Some(Value::Bool(is_on)) => *is_on != (row.secure_when == Some(SecureWhen::False)),
            // The remaining options are those with `SecureWhen::Need`.
            Some(other) => other.to_text().eq_ignore_ascii_case("need"),
            None => false,
        }
    }
}

/// Returns the names of all options and JVM properties that are security settings.
fn options() -> impl Iterator<Item = &'static str> {
    table::rows().filter(|row| row.secure_when.is_some()).map(|row| row.name).chain(JVM_PROPERTIES)
}

/// Returns the security settings requested in environment variables that a JVM or a ZooKeeper
/// container image would obey. `variable` looks up the value of a variable by its name.
pub(super) fn from_environment(variable: impl Fn(&str) -> Option<String>) -> Vec<SecuritySetting> {
    let normalize = |name: &str| name.to_ascii_lowercase().replace(['.', '_'], "");
    let image_variables = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let image_variables = image_variables
        .filter(|name| VARIABLE_PREFIXES.iter().any(|prefix| name.starts_with(prefix)));
    let known = FLAG_VARIABLES.into_iter().chain(ALIASES.map(|(name, _)| name)).map(str::to_owned);

    let mut security_settings = Vec::new();

    // With this value, Bitnami's image starts only if client authentication is enabled. So it
    // counts as a request for a JAAS file.
    if variable("ALLOW_ANONYMOUS_LOGIN")
        .is_some_and(|value| matches!(value.as_str(), "no" | "false"))
    {
        security_settings.extend(SecuritySetting::from_option(
            rows::JAAS_FILE.name,
            "yes",
            "ALLOW_ANONYMOUS_LOGIN",
        ));
    }

    for name in known.chain(image_variables).collect::<std::collections::BTreeSet<_>>() {
        let Some(value) = variable(&name).filter(|value| !value.is_empty()) else { continue };

        // The variable may itself stand for an option: by an alias, or because its name spells the
        // option when case, dots and underscores are ignored.
        let unprefixed_name =
            VARIABLE_PREFIXES.iter().find_map(|prefix| name.strip_prefix(prefix)).map(normalize);
        let spelled = options()
            .chain(["requireClientAuthScheme"])
            .find(|option| unprefixed_name == Some(normalize(option)));
        let alias = ALIASES.iter().find(|(alias, _)| *alias == name).map(|(_, option)| *option);
        security_settings.extend(
            alias
                .or(spelled)
                .and_then(|option| SecuritySetting::from_option(option, &value, &name)),
        );

        // The value may also contain `-D` flags, directly or in argument files.
        let mut words = split_flags(&name, &value);
        words.extend(words_in_files(&words));
        for word in words {
            // `ZOO_CFG_EXTRA` contains zoo.cfg entries, which have no `-D`.
            let setting = word.strip_prefix("-D").or((name == "ZOO_CFG_EXTRA").then_some(&word));
            security_settings.extend(
                setting
                    .and_then(|setting| setting.split_once('='))
                    .and_then(|(key, text)| SecuritySetting::from_option(key, text, &name)),
            );
        }
    }
    security_settings
}

/// Returns the flags in the JVM argument files that `words` name with `@file` or
/// `-XX:VMOptionsFile=file`.
fn words_in_files(words: &[String]) -> Vec<String> {
    let files = words.iter().filter_map(|word| {
        word.strip_prefix('@').or_else(|| word.strip_prefix("-XX:VMOptionsFile="))
    });
    let text: String = files
        .filter_map(|file| bounded::read_to_string(file).ok())
        .map(|text| text + "\n")
        .collect();
    text.lines().filter(|line| !line.trim_start().starts_with('#')).flat_map(split_words).collect()
}
