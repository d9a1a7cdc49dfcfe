//! Lets the tools in a container connect to a secure client port with the server's own certificate.

use oxkeeper_cli::servers::address::Address;
use oxkeeper_config::{PartialConfig, PortSource};
use oxkeeper_driver::Properties;
use std::net::IpAddr;
use std::path::Path;

const SECURE: &str = "zookeeper.client.secure";
const KEY_STORE: &str = "zookeeper.ssl.keyStore.";
const CLIENT_KEY_STORE: &str = "zookeeper.ssl.client.keyStore.";
const TRUST_STORE: &str = "zookeeper.ssl.trustStore.";

/// Returns the server's key store and trust store as client properties, in the form `name=value`.
pub(super) fn store_properties(partial_config: &PartialConfig) -> Vec<String> {
    let properties = || partial_config.properties.0.iter();
    let mut stores: Vec<String> = properties()
        .filter(|(name, _)| {
            [KEY_STORE, CLIENT_KEY_STORE, TRUST_STORE].iter().any(|store| name.starts_with(store))
        })
        .map(|(name, value)| format!("{name}={value}"))
        .collect();

    // With `ssl.clientAuth=none` the server has no trust store, but its Secret usually has the CA.
    if !stores.iter().any(|store| store.starts_with(TRUST_STORE)) {
        let own = properties().find(|(name, _)| name.strip_prefix(KEY_STORE) == Some("location"));
        let ca = own.map(|(_, file)| Path::new(file).with_file_name("ca.crt"));
        let ca = ca.filter(|file| file.exists());
        stores.extend(ca.map(|file| format!("{TRUST_STORE}location={}", file.display())));
    }
    stores
}

/// Returns the arguments to insert after the name of a subcommand. Returns `None` if it connects to
/// a plaintext port, or if the user has configured TLS in `arguments` or in the `environment`.
pub(super) fn options(
    arguments: &[String],
    zoo_cfg: &Path,
    environment: &Properties,
) -> Option<Vec<String>> {
    let (subcommand, rest) = arguments.split_first()?;
    let is_explicit =
        |argument: &String| argument.contains(SECURE) || argument.contains("-client-configuration");
    if environment.get(SECURE).is_some() || rest.iter().any(is_explicit) {
        return None;
    }

    let partial_config = PartialConfig::read(zoo_cfg).ok()?;
    let secure = partial_config.secure_client_port.as_ref()?;
    let port = format!(":{}", secure.port);
    let is_tls_only = partial_config.client_port.as_ref()?.is_secure;

    // If a `server.N` line names a host for the secure port, the server listens only on that host.
    // Otherwise it is reached on localhost.
    let host = secure.host.as_deref().filter(|_| secure.source != PortSource::SecureClientPort);
    let host = host.filter(|host| !host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()));
    let local = Address::new(host.unwrap_or("localhost"), secure.port).to_string();

    // Find the server that the subcommand will connect to. If the user has named none and the
    // server accepts only TLS, `options` starts with the arguments that name the secure port.
    let (server, mut options) = match (subcommand.as_str(), cli_server(rest)) {
        ("cli", Some(server)) => (server, vec![]),
        ("cli", None) if is_tls_only => (&*local, vec!["-server".to_owned(), local.clone()]),
        ("preflight", _) if is_tls_only => (&*local, vec![]),
        ("status", _)
            if is_tls_only
                && rest.iter().all(|argument| argument == "--cluster" || argument == "--json") =>
        {
            (&*local, vec![local.clone()])
        }
        ("status" | "4lw", Some(server)) if server.contains(&port) => (server, vec![]),
        ("status" | "4lw", _) => {
            (&**rest.iter().find(|argument| argument.ends_with(&port))?, vec![])
        }
        _ => return None,
    };
    let hosts = server.split('/').next().filter(|hosts| hosts.ends_with(&port))?;

    let mut definitions = store_properties(&partial_config);
    definitions.push(format!("{SECURE}=true"));
    // The certificate names the pod and its Service, but rarely localhost.
    if hosts.strip_suffix(&port) == Some("localhost") {
        definitions.push("zookeeper.ssl.hostnameVerification=false".to_owned());
    }
    // Properties that the user has set in the environment take precedence.
    definitions.retain(|it| it.split('=').next().and_then(|name| environment.get(name)).is_none());
    options.extend(definitions.iter().map(|definition| format!("-D{definition}")));
    Some(options)
}

/// Returns the value of `-server` or `--server`, which may follow after `=`.
fn cli_server(arguments: &[String]) -> Option<&str> {
    arguments.iter().enumerate().find_map(|(index, argument)| match argument.as_str() {
        "-server" | "--server" => arguments.get(index + 1).map(String::as_str),
        _ => argument.strip_prefix("--server=").or_else(|| argument.strip_prefix("-server=")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_certificate_is_added_only_for_the_secure_port() {
        let directory = tempfile::tempdir().unwrap();
        let zoo_cfg = directory.path().join("zoo.cfg");
        let tls = "-Dzookeeper.ssl.keyStore.location=/k/k -Dzookeeper.client.secure=true";
        let local = format!("{tls} -Dzookeeper.ssl.hostnameVerification=false");
        for (plain, line, expected) in [
            ("", "cli ls /", Some(format!("-server localhost:3181 {local}"))),
            ("", "preflight zoo.cfg", Some(local.clone())),
            ("", "status --json", Some(format!("localhost:3181 {local}"))),
            ("", "status", Some(format!("localhost:3181 {local}"))),
            ("", "status -server localhost:3181", Some(local.clone())),
            ("", "4lw srvr --server=localhost:3181", Some(local.clone())),
            ("", "cli -server other:2181 set /a b:3181", None),
            ("", "cli -Dzookeeper.client.secure=true ls /", None),
            ("clientPort=2181", "cli ls /", None),
            ("clientPort=2181", "cli --server=zk:3181/app ls /", Some(tls.to_owned())),
            ("clientPort=2181", "4lw srvr zk:3181", Some(tls.to_owned())),
        ] {
            let text = format!("secureClientPort=3181\nssl.keyStore.location=/k/k\n{plain}");
            std::fs::write(&zoo_cfg, text).unwrap();
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            let found = options(&words, &zoo_cfg, &Properties::default());
            assert_eq!(found.map(|words| words.join(" ")), expected, "{line}");
        }
    }

    #[test]
    fn tls_port_of_the_server_line_is_used() {
        let directory = tempfile::tempdir().unwrap();
        let zoo_cfg = directory.path().join("zoo.cfg");
        std::fs::write(directory.path().join("myid"), "1").unwrap();
        let tls = "-Dzookeeper.client.secure=true";
        let local = format!("localhost:2281 {tls} -Dzookeeper.ssl.hostnameVerification=false");
        for (ports, line, expected) in [
            (";;2281", "status", Some(local.clone())),
            (";;0.0.0.0:2281", "status", Some(local)),
            (";;zk1:2281", "status", Some(format!("zk1:2281 {tls}"))),
            (";2181;2281", "status", None),
            (";2181;2281", "4lw srvr zk2:2281", Some(tls.to_owned())),
        ] {
            let text = format!("dataDir={}\nserver.1=zk1:1:2{ports}", directory.path().display());
            std::fs::write(&zoo_cfg, text).unwrap();
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            let found = options(&words, &zoo_cfg, &Properties::default());
            assert_eq!(found.map(|words| words.join(" ")), expected, "{ports} {line}");
        }
    }
}
