//! TLS and SASL settings for subcommands that connect to servers. They use the properties of
//! ZooKeeper's Java client, from `-D` arguments, JVM flag variables and a client configuration
//! file.

use oxkeeper_base::failure::Failure;
use oxkeeper_config::{EnsembleConfig, ServerConfig};
use oxkeeper_driver::{Properties, Security};
use std::path::Path;
use std::sync::OnceLock;

/// Help for [`extract_client_properties`].
pub(crate) const HELP: &str = "For TLS or SASL, set ZooKeeper's client properties, such as \
                        -Dzookeeper.client.secure=true and \
                        -Dzookeeper.ssl.trustStore.location=FILE. Pass them as arguments, in \
                        CLIENT_JVMFLAGS, or with -client-configuration FILE.";

/// Whether a subcommand authenticates with the SASL login in its client properties.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sasl {
    /// Never. It may serve as a health probe, which must work without a ticket or a KDC.
    Never,
    /// Only with this flag, and only once it needs a session: see [`optional_login`].
    WithFlag(&'static str),
    /// Always, because it opens sessions.
    Always,
}

/// The settings with SASL of `status --cluster`, or why they cannot be loaded.
static OPTIONAL_LOGIN: OnceLock<Result<Security, String>> = OnceLock::new();

/// Returns the settings for a session of a subcommand that otherwise needs no SASL, if the user has
/// configured a login.
pub(crate) fn optional_login() -> Option<Result<Security, String>> {
    OPTIONAL_LOGIN.get().filter(|login| login.as_ref().map_or(true, Security::has_login)).cloned()
}

/// Removes `-Dname=value` and `-client-configuration FILE` from the arguments, and applies them to
/// all later connections of this process.
///
/// # Errors
/// A file is unreadable, or a setting is invalid or unsupported.
pub(crate) fn extract_client_properties(
    arguments: &[String],
    sasl: Sasl,
) -> Result<Vec<String>, Failure> {
    let mut definitions = Vec::new();
    let mut file = None;
    let mut rest = Vec::new();
    let mut arguments = arguments.iter();
    while let Some(argument) = arguments.next() {
        match argument.as_str() {
            "-client-configuration" | "--client-configuration" => {
                let missing = || Failure::usage(format!("{argument} needs a file"));
                file = Some(Path::new(arguments.next().ok_or_else(missing)?));
            }
            _ => match argument.strip_prefix("-D").filter(|definition| definition.contains('=')) {
                Some(definition) => definitions.push(definition),
                None => rest.push(argument.clone()),
            },
        }
    }

    let properties = client_properties(definitions, file)?;
    // Kerberos must be configured before a thread starts. An error matters only once a member
    // turns out to need a session.
    if let Sasl::WithFlag(flag) = sasl
        && rest.iter().any(|argument| argument == flag)
    {
        let login = Security::from_properties(&properties).map_err(|error| error.to_string());
        OPTIONAL_LOGIN.get_or_init(|| login);
    }

    if sasl == Sasl::Always {
        apply(&properties)?
    } else {
        apply_without_sasl(properties)?
    }
    Ok(rest)
}

/// Applies these properties to all later connections, without SASL, which four-letter commands do
/// not use.
///
/// # Errors
/// As [`extract_client_properties`].
pub(crate) fn apply_without_sasl(mut properties: Properties) -> Result<(), Failure> {
    properties.define("zookeeper.sasl.client=false");
    apply(&properties)
}

/// Returns the properties of the environment, of `-D` definitions and of a file.
///
/// # Errors
/// The file is unreadable.
pub(crate) fn client_properties(
    definitions: impl IntoIterator<Item = impl AsRef<str>>,
    file: Option<&Path>,
) -> Result<Properties, Failure> {
    let mut properties = Properties::of_environment(|name| std::env::var(name).ok());
    for definition in definitions {
        properties.define(definition.as_ref());
    }
    if let Some(file) = file {
        properties.load_file(file).map_err(|error| Failure::usage(error.to_string()))?;
    }
    Ok(properties)
}

/// Returns the TLS settings for an AdminServer. Host names are verified by default, because
/// requests carry credentials.
///
/// # Errors
/// As [`extract_client_properties`].
pub(crate) fn for_https(mut properties: Properties) -> Result<Security, Failure> {
    if properties.get("zookeeper.ssl.hostnameVerification").is_none() {
        properties.define("zookeeper.ssl.hostnameVerification=true");
    }
    properties.define("zookeeper.client.secure=true");
    properties.define("zookeeper.sasl.client=false");
    load(&properties)
}

fn load(properties: &Properties) -> Result<Security, Failure> {
    let security =
        Security::from_properties(properties).map_err(|error| Failure::usage(error.to_string()))?;
    for remark in security.remarks() {
        eprintln!("{remark}");
    }
    Ok(security)
}

fn apply(properties: &Properties) -> Result<(), Failure> {
    properties.apply_address_preference();
    let security = load(properties)?;
    if security.has_tls() || security.has_login() {
        security.set_for_process();
    }
    Ok(())
}

/// Returns a member's configuration with the client ports that `preflight` should query. These are
/// the secure ports if this process uses TLS. If there is no plaintext port, TLS is enabled with
/// the member's own certificate.
///
/// # Errors
/// The member's key store or trust store is unusable.
pub(crate) fn with_reachable_ports(
    config: &ServerConfig,
    ensemble: &EnsembleConfig,
) -> Result<(ServerConfig, EnsembleConfig), String> {
    let mut config = config.clone();
    let mut ensemble = ensemble.clone();
    let Some(secured) = config.security.secure_client_address else {
        return Ok((config, ensemble));
    };

    if !ensemble.has_client_port && !Security::of_process().has_tls() {
        with_own_certificate(&config)?.set_for_process();
    }
    if Security::of_process().has_tls() {
        ensemble.has_client_port = true;
        config.clients.client_port = secured.port();
        // The first client port of a `server.N` line is a plaintext port.
        for member in ensemble.config.members.values_mut() {
            member.client = None;
        }
    }

    // `secureClientPort` overrides the TLS port in this server's own `server.N` line.
    if let Some(own) = ensemble.config.members.get_mut(&ensemble.my_id) {
        own.secure_client = None;
    }
    Ok((config, ensemble))
}

/// Returns the settings of a TLS client that uses a server's key store and trust store.
///
/// # Errors
/// One of them is unusable.
pub(crate) fn with_own_certificate(config: &ServerConfig) -> Result<Security, String> {
    let mut properties = Properties::default();
    for (name, text) in &config.security.tls.0 {
        properties.define(&format!("zookeeper.{name}={text}"));
    }
    properties.define("zookeeper.client.secure=true");
    Security::from_properties(&properties).map_err(|error| error.to_string())
}
