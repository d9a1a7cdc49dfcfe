//! TLS and SASL of the subcommands that talk to servers: the properties of Java's client, from
//! where its tools take them.

use oxkeeper_config::{EnsembleConfig, ServerConfig};
use oxkeeper_datadir::Failure;
use oxkeeper_driver::{Properties, Security};
use oxkeeper_java_text::saved;
use std::path::Path;

/// What a server whose only port is secured asks for.
pub const HINT: &str = "-Dzookeeper.client.secure=true with \
                        -Dzookeeper.ssl.trustStore.location=FILE and, if it asks for a \
                        certificate, -Dzookeeper.ssl.keyStore.location=FILE";

/// Help for [`take`].
pub const HELP: &str = "Servers with TLS or SASL: -Dzookeeper.client.secure=true, \
                        -Dzookeeper.ssl.trustStore.location=FILE and the other properties of \
                        ZooKeeper's client, as options, in CLIENT_JVMFLAGS, or in a file that \
                        -client-configuration names.";

/// Takes `-Dname=value` and `-client-configuration FILE` out of the arguments of a subcommand, and
/// connects accordingly from now on.
///
/// # Errors
/// A file cannot be read, or something that is asked for cannot be honoured.
pub fn take(subcommand: &str, arguments: &[String]) -> Result<Vec<String>, Failure> {
    let mut properties = Properties::of_environment(|name| std::env::var(name).ok());
    let (mut rest, mut words) = (Vec::new(), arguments.iter());
    let mut file = None;
    while let Some(word) = words.next() {
        match word.as_str() {
            "-client-configuration" | "--client-configuration" => {
                file = Some(
                    words.next().ok_or_else(|| Failure::usage(format!("{word} needs a file")))?,
                );
            }
            _ => match word.strip_prefix("-D").filter(|definition| definition.contains('=')) {
                Some(definition) => properties.define(definition),
                None => rest.push(word.clone()),
            },
        }
    }
    if let Some(file) = file {
        properties.load_file(file).map_err(|error| Failure::usage(error.to_string()))?;
    }
    if matches!(subcommand, "preflight" | "bench") {
        set(&properties)?
    } else {
        set_for_words(properties)?
    }
    Ok(rest)
}

/// Connects according to these properties from now on, but for logins: four-letter words need none.
///
/// # Errors
/// As [`take`].
pub fn set_for_words(mut properties: Properties) -> Result<(), Failure> {
    properties.define("zookeeper.sasl.client=false");
    set(&properties)
}

/// Returns the TLS settings for an AdminServer. Host names are verified by default, because
/// requests carry credentials.
///
/// # Errors
/// As [`take`].
pub fn for_https<'a>(
    definitions: impl Iterator<Item = &'a String>,
    file: Option<&Path>,
) -> Result<Security, Failure> {
    let mut properties = Properties::of_environment(|name| std::env::var(name).ok());
    definitions.for_each(|definition| properties.define(definition));
    if let Some(file) = file {
        properties.load_file(file).map_err(|error| Failure::usage(error.to_string()))?;
    }
    if properties.get("zookeeper.ssl.hostnameVerification").is_none() {
        properties.define("zookeeper.ssl.hostnameVerification=true");
    }
    properties.define("zookeeper.client.secure=true");
    properties.define("zookeeper.sasl.client=false");
    load(&properties)
}

/// Reads `USER:PASSWORD` for the AdminServer's digest authentication from a file.
///
/// # Errors
/// The file is unreadable or has anything else. ZooKeeper rejects spaces in the header.
pub fn read_credentials(file: &Path) -> Result<String, Failure> {
    let bytes = std::fs::read(file).map_err(|error| Failure::of_file(file, &error))?;
    let text = saved::decode(&bytes);
    let text = text.trim();
    let has_both =
        text.split_once(':').is_some_and(|(user, password)| ![user, password].contains(&""));
    if has_both && text.chars().all(|c| c.is_ascii_graphic()) {
        return Ok(text.to_owned());
    }
    Err(Failure::usage(format!(
        "Invalid credentials file {}: expected one line USER:PASSWORD, in ASCII without spaces",
        file.display()
    )))
}

fn load(properties: &Properties) -> Result<Security, Failure> {
    let security =
        Security::from_properties(properties).map_err(|error| Failure::usage(error.to_string()))?;
    security.remarks().iter().for_each(|remark| eprintln!("{remark}"));
    Ok(security)
}

fn set(properties: &Properties) -> Result<(), Failure> {
    let security = load(properties)?;
    if security.has_tls() || security.has_login() {
        security.set_for_process();
    }
    Ok(())
}

/// Returns the configuration of a member with the ports at which the ensemble answers us: those for
/// TLS if we connect so, or if there are no others. The latter are asked with the certificates of
/// this member.
///
/// # Errors
/// These cannot be used.
pub fn as_reached(
    config: &ServerConfig,
    ensemble: &EnsembleConfig,
) -> Result<(ServerConfig, EnsembleConfig), String> {
    let (mut config, mut ensemble) = (config.clone(), ensemble.clone());
    let Some(secured) = config.security.secure_client_address else {
        return Ok((config, ensemble));
    };
    if !ensemble.takes_clients && !Security::of_process().has_tls() {
        let mut properties = Properties::default();
        config
            .security
            .tls
            .0
            .iter()
            .for_each(|(name, text)| properties.define(&format!("zookeeper.{name}={text}")));
        properties.define("zookeeper.client.secure=true");
        Security::from_properties(&properties)
            .map_err(|error| error.to_string())?
            .set_for_process();
    }
    if Security::of_process().has_tls() {
        ensemble.takes_clients = true;
        config.clients.client_port = secured.port();
        // The ports on the lines of members are plain ones.
        ensemble.config.members.values_mut().for_each(|member| member.client = None);
    }
    Ok((config, ensemble))
}
