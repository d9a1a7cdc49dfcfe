//! Translates the TLS and authentication variables of the image, most of them Bitnami's, into
//! zoo.cfg options and a JAAS file.
//!
//! Incomplete settings are a startup error, so that a server never runs unsecured by accident.

use super::Variable;
use super::variables::is_yes;
use crate::java;
use oxkeeper_base::failure::Failure;
use oxkeeper_cli::formats::credentials;
use oxkeeper_driver::Properties;
use oxkeeper_java_text::properties::escape_value;
use std::path::Path;

/// The name of the generated JAAS file.
pub(super) const JAAS_FILE: &str = "zoo_jaas.conf";

/// The port for TLS in Bitnami's image.
const TLS_PORT: &str = "3181";

/// Every variable that is read here.
pub(super) const VARIABLES: &[&str] = &[
    "ZOO_CLIENT_PASSWORD",
    "ZOO_CLIENT_USER",
    "ZOO_ENABLE_AUTH",
    "ZOO_ENABLE_QUORUM_AUTH",
    "ZOO_QUORUM_LEARNER_PASSWORD",
    "ZOO_QUORUM_LEARNER_USER",
    "ZOO_QUORUM_SERVER_PASSWORDS",
    "ZOO_QUORUM_SERVER_USERS",
    "ZOO_SERVER_PASSWORDS",
    "ZOO_SERVER_USERS",
    "ZOO_SUPER_CREDENTIALS_FILE",
    "ZOO_TLS_CLIENT_AUTH",
    "ZOO_TLS_CLIENT_ENABLE",
    "ZOO_TLS_CLIENT_KEYSTORE_FILE",
    "ZOO_TLS_CLIENT_KEYSTORE_PASSWORD",
    "ZOO_TLS_CLIENT_KEYSTORE_TYPE",
    "ZOO_TLS_CLIENT_TRUSTSTORE_FILE",
    "ZOO_TLS_CLIENT_TRUSTSTORE_PASSWORD",
    "ZOO_TLS_CLIENT_TRUSTSTORE_TYPE",
    "ZOO_TLS_PORT_NUMBER",
    "ZOO_TLS_QUORUM_CLIENT_AUTH",
    "ZOO_TLS_QUORUM_ENABLE",
    "ZOO_TLS_QUORUM_KEYSTORE_FILE",
    "ZOO_TLS_QUORUM_KEYSTORE_PASSWORD",
    "ZOO_TLS_QUORUM_KEYSTORE_TYPE",
    "ZOO_TLS_QUORUM_TRUSTSTORE_FILE",
    "ZOO_TLS_QUORUM_TRUSTSTORE_PASSWORD",
    "ZOO_TLS_QUORUM_TRUSTSTORE_TYPE",
];

fn is_enabled(variable: Variable<'_>, name: &str) -> bool {
    variable(name).is_some_and(|value| is_yes(&value))
}

/// Returns whether clients must authenticate.
pub(super) fn requires_client_sasl(variable: Variable<'_>) -> bool {
    is_enabled(variable, "ZOO_ENABLE_AUTH")
}

/// Returns the options that require SASL. Bitnami's image instead sets an ACL on `/` at its first
/// start.
pub(super) fn client_sasl_lines(variable: Variable<'_>) -> Vec<String> {
    let lines = [
        "authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider",
        "sessionRequireClientSASLAuth=true",
    ];
    if requires_client_sasl(variable) { lines.map(str::to_owned).into() } else { Vec::new() }
}

/// Returns the lines of zoo.cfg.
pub(super) fn zoo_cfg_lines(variable: Variable<'_>) -> Vec<String> {
    let mut lines = Vec::new();
    if is_enabled(variable, "ZOO_TLS_CLIENT_ENABLE") {
        lines.push(format!(
            "secureClientPort={}",
            variable("ZOO_TLS_PORT_NUMBER").unwrap_or_else(|| TLS_PORT.to_owned())
        ));
        lines.extend(stores(variable, "ZOO_TLS_CLIENT", "ssl"));
        lines.extend(variable("ZOO_TLS_CLIENT_AUTH").map(|auth| format!("ssl.clientAuth={auth}")));
    }

    if is_enabled(variable, "ZOO_TLS_QUORUM_ENABLE") {
        lines.push("sslQuorum=true".to_owned());
        lines.extend(stores(variable, "ZOO_TLS_QUORUM", "ssl.quorum"));
        lines.extend(
            variable("ZOO_TLS_QUORUM_CLIENT_AUTH")
                .map(|auth| format!("ssl.quorum.clientAuth={auth}")),
        );
    }

    lines.extend(client_sasl_lines(variable));
    if is_enabled(variable, "ZOO_ENABLE_QUORUM_AUTH") {
        lines.extend(
            ["enableSasl", "learnerRequireSasl", "serverRequireSasl"]
                .map(|option| format!("quorum.auth.{option}=true")),
        );
    }
    lines
}

/// Returns the zoo.cfg lines for a key store and a trust store. `prefix` starts the names of the
/// variables, and `option` those of the options.
fn stores(variable: Variable<'_>, prefix: &str, option: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for (store, store_option) in [("KEYSTORE", "keyStore"), ("TRUSTSTORE", "trustStore")] {
        for (part, suffix) in [("FILE", "location"), ("PASSWORD", "password"), ("TYPE", "type")] {
            let value = variable(&format!("{prefix}_{store}_{part}"));
            lines.extend(
                value.map(|value| {
                    format!("{option}.{store_option}.{suffix}={}", escape_value(&value))
                }),
            );
        }
    }
    lines
}

/// Returns the option that makes the user in `ZOO_SUPER_CREDENTIALS_FILE` the super user. A
/// `superDigest` in zoo.cfg or in the JVM flags takes precedence.
///
/// # Errors
/// The file is unreadable or malformed.
pub(super) fn super_digest_option(
    zoo_cfg: &Path,
    variable: Variable<'_>,
) -> Result<Option<String>, Failure> {
    let Some(file) = variable("ZOO_SUPER_CREDENTIALS_FILE") else { return Ok(None) };
    let credentials = credentials::read(Path::new(&file))?;

    // `of_environment` asks for `CLIENT_JVMFLAGS`, but the server's flags are needed here.
    let mut properties =
        Properties::of_environment(|name| variable(&name.replace("CLIENT_", "SERVER_")));
    // The server reports an unreadable zoo.cfg.
    let _ = properties.load_file(zoo_cfg);
    let algorithm = properties
        .get("DigestAuthenticationProvider.digestAlg")
        .or_else(|| properties.get("zookeeper.DigestAuthenticationProvider.digestAlg"));
    let digest = java::digest(algorithm.unwrap_or("SHA1"), &credentials)?;
    Ok(Some(format!("-Dzookeeper.DigestAuthenticationProvider.superDigest={digest}")))
}

/// Returns the content of the JAAS file, if client or quorum SASL is enabled.
///
/// # Errors
/// Users or passwords are missing, or cannot be represented in a JAAS file.
pub(super) fn jaas_content(variable: Variable<'_>) -> Result<Option<String>, Failure> {
    let mut text = String::new();
    if is_enabled(variable, "ZOO_ENABLE_AUTH") {
        text += &server_section(variable, "Server", ["ZOO_SERVER_USERS", "ZOO_SERVER_PASSWORDS"])?;
        if variable("ZOO_CLIENT_USER").is_some() {
            text +=
                &client_section(variable, "Client", ["ZOO_CLIENT_USER", "ZOO_CLIENT_PASSWORD"])?;
        }
    }

    if is_enabled(variable, "ZOO_ENABLE_QUORUM_AUTH") {
        text += &server_section(
            variable,
            "QuorumServer",
            ["ZOO_QUORUM_SERVER_USERS", "ZOO_QUORUM_SERVER_PASSWORDS"],
        )?;
        text += &client_section(
            variable,
            "QuorumLearner",
            ["ZOO_QUORUM_LEARNER_USER", "ZOO_QUORUM_LEARNER_PASSWORD"],
        )?;
    }
    Ok(Some(text).filter(|text| !text.is_empty()))
}

/// Returns a JAAS section with the accepted users. `names` are the variable with the list of users,
/// and the variable with the list of their passwords.
fn server_section(
    variable: Variable<'_>,
    section: &str,
    names: [&str; 2],
) -> Result<String, Failure> {
    let list = |name: &str| -> Vec<String> {
        let text = variable(name).unwrap_or_default();
        text.split([',', ';', ' ', '\t', '\n'])
            .filter(|item| !item.is_empty())
            .map(str::to_owned)
            .collect()
    };

    let [users, passwords] = names.map(list);
    if users.is_empty() || users.len() != passwords.len() {
        return Err(Failure::usage(format!(
            "{} and {} must list at least one user, and a password for each",
            names[0], names[1]
        )));
    }

    let is_plain = |user: &str| {
        user.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte))
    };
    if let Some(invalid) = users.iter().find(|user| !is_plain(user)) {
        return Err(Failure::usage(format!(
            "{}: invalid user name {invalid}; use only letters, digits and _ - .",
            names[0]
        )));
    }

    let entries = users
        .iter()
        .zip(&passwords)
        .map(|(user, password)| Ok((format!("user_{user}"), quoted(names[1], password)?)));
    Ok(section_of(section, &entries.collect::<Result<Vec<_>, Failure>>()?))
}

/// Returns a JAAS section with the credentials of a learner or a local client. `names` are the
/// variable with the user, and the variable with the password.
fn client_section(
    variable: Variable<'_>,
    section: &str,
    names: [&str; 2],
) -> Result<String, Failure> {
    let value =
        |name: &str| variable(name).ok_or_else(|| Failure::usage(format!("{name} is not set")));
    let entry =
        |key: &str, name: &str| Ok::<_, Failure>((key.to_owned(), quoted(name, &value(name)?)?));
    Ok(section_of(section, &[entry("username", names[0])?, entry("password", names[1])?]))
}

fn section_of(section: &str, entries: &[(String, String)]) -> String {
    let entries: String =
        entries.iter().map(|(key, value)| format!("\n    {key}={value}")).collect();
    format!(
        "{section} {{\n    org.apache.zookeeper.server.auth.DigestLoginModule \
         required{entries};\n}};\n"
    )
}

/// Quotes a value for a JAAS file. JAAS expands `${...}` in values, and has no escape for it.
fn quoted(name: &str, value: &str) -> Result<String, Failure> {
    if value.contains("${") || value.contains(char::is_control) {
        return Err(Failure::usage(format!(
            "{name}: a value in a JAAS file cannot contain ${{ or control characters"
        )));
    }
    Ok(format!("\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\"")))
}

#[cfg(test)]
mod tests {
    use super::super::variables::tests::fake_environment;
    use super::*;

    const STORES: &[(&str, &str)] = &[
        ("ZOO_TLS_CLIENT_ENABLE", "true"),
        ("ZOO_TLS_CLIENT_KEYSTORE_FILE", "/certs/server.p12"),
        ("ZOO_TLS_CLIENT_KEYSTORE_PASSWORD", "a\\bä"),
        ("ZOO_TLS_CLIENT_TRUSTSTORE_FILE", "/certs/ca.pem"),
        ("ZOO_TLS_CLIENT_AUTH", "want"),
    ];

    #[test]
    fn tls_variables_become_zoo_cfg_options() {
        assert_eq!(
            zoo_cfg_lines(&fake_environment(STORES)),
            [
                "secureClientPort=3181",
                "ssl.keyStore.location=/certs/server.p12",
                "ssl.keyStore.password=a\\\\b\\u00e4",
                "ssl.trustStore.location=/certs/ca.pem",
                "ssl.clientAuth=want"
            ]
        );
        let quorum = [
            ("ZOO_TLS_QUORUM_ENABLE", "yes"),
            ("ZOO_TLS_QUORUM_KEYSTORE_FILE", "/k"),
            ("ZOO_TLS_QUORUM_KEYSTORE_TYPE", "PEM"),
        ];
        assert_eq!(
            zoo_cfg_lines(&fake_environment(&quorum)),
            ["sslQuorum=true", "ssl.quorum.keyStore.location=/k", "ssl.quorum.keyStore.type=PEM"]
        );
        assert!(
            zoo_cfg_lines(&fake_environment(&[
                ("ZOO_TLS_CLIENT_ENABLE", "false"),
                ("ZOO_ENABLE_AUTH", "no")
            ]))
            .is_empty()
        );
        assert!(STORES.iter().chain(&quorum).all(|(name, _)| VARIABLES.contains(name)));
    }

    #[test]
    fn sasl_user_variables_generate_a_jaas_file() {
        let users = [
            ("ZOO_ENABLE_AUTH", "yes"),
            ("ZOO_SERVER_USERS", "alice,bob"),
            ("ZOO_SERVER_PASSWORDS", "won\"der;pass\\word"),
        ];
        let text = jaas_content(&fake_environment(&users)).expect("valid").expect("a file");
        let file = oxkeeper_sasl::JaasFile::parse(&text, &|_| None).expect("a JAAS file");
        let options = &file.section("Server").expect("a section")[0].options;
        assert_eq!(
            (options["user_alice"].as_str(), options["user_bob"].as_str()),
            ("won\"der", "pass\\word")
        );
        assert!(file.section("Client").is_none());
        assert_eq!(jaas_content(&|_| None).expect("valid"), None);
    }

    #[test]
    fn invalid_sasl_variables_fail_startup() {
        for (variables, cause) in [
            (&[("ZOO_ENABLE_AUTH", "yes")][..], "ZOO_SERVER_USERS"),
            (
                &[
                    ("ZOO_ENABLE_AUTH", "yes"),
                    ("ZOO_SERVER_USERS", "a b"),
                    ("ZOO_SERVER_PASSWORDS", "c"),
                ],
                "a password for each",
            ),
            (
                &[
                    ("ZOO_ENABLE_AUTH", "yes"),
                    ("ZOO_SERVER_USERS", "a=b"),
                    ("ZOO_SERVER_PASSWORDS", "c"),
                ],
                "a=b",
            ),
            (
                &[
                    ("ZOO_ENABLE_AUTH", "yes"),
                    ("ZOO_SERVER_USERS", "a"),
                    ("ZOO_SERVER_PASSWORDS", "${user.home}"),
                ],
                "JAAS file",
            ),
            (
                &[
                    ("ZOO_ENABLE_QUORUM_AUTH", "yes"),
                    ("ZOO_QUORUM_SERVER_USERS", "a"),
                    ("ZOO_QUORUM_SERVER_PASSWORDS", "b"),
                ],
                "ZOO_QUORUM_LEARNER_USER is not set",
            ),
        ] {
            let refused = jaas_content(&fake_environment(variables)).expect_err(cause).to_string();
            assert!(refused.contains(cause) && !refused.contains("user.home"), "{refused}");
        }
    }
}
