//! Finds the client ports on which `preflight` can query each member. An ensemble may mix plaintext
//! and TLS-only members, so the TLS settings belong to the port.

use oxkeeper_cli::servers::address::Address;
use oxkeeper_cli::servers::endpoint::Endpoint;
use oxkeeper_config::{EnsembleConfig, ServerConfig};
use oxkeeper_driver::Security;
use oxkeeper_zab::{Config, HostPort, Member, Sid};

/// Whether a line has a TLS port and no plaintext port.
pub(super) fn is_tls_only(member: &Member) -> bool {
    member.client.is_none() && member.secure_client.is_some()
}

/// Returns the ports to try for a member, the most likely one first. `tls` has the settings for the
/// TLS ports in `server.N` lines.
pub(super) fn find(
    config: &ServerConfig,
    ensemble: &EnsembleConfig,
    sid: Sid,
    tls: Option<&Security>,
) -> Vec<Endpoint> {
    let members = &ensemble.config;
    let member = &members.members[&sid];
    let Some(first) = member.addresses.first() else { return Vec::new() };
    let endpoint = |written: Option<&HostPort>, port: u16, security: Security| {
        let written = written.filter(|written| !written.is_wildcard());
        let host = written.map_or(&first.host, |it| &it.host);
        Endpoint { address: Address::new(host, port), security }
    };
    let guess = |own_port: u16| is_guessable(members, sid, ensemble.my_id).then_some(own_port);

    let own_plain = ensemble.has_client_port.then_some(config.clients.client_port);
    let plain_port = match &member.client {
        Some(client) => Some(client.port),
        None => own_plain.filter(|port| *port > 0).and_then(guess),
    };
    let own_secure = config.security.secure_line_address.as_ref();
    let secure_port = match &member.secure_client {
        Some(secure) => Some(secure.port),
        None if plain_port.is_none() => own_secure.and_then(|own| guess(own.port)),
        None => None,
    };

    let mut endpoints = Vec::new();
    let process = Security::of_process();
    if let Some((port, tls)) = secure_port.zip(tls)
        && (process.has_tls() || member.client.is_none())
    {
        endpoints.push(endpoint(member.secure_client.as_ref(), port, tls.clone()));
    }
    if let Some(port) = plain_port {
        // If this server's line has a separate TLS port, the TLS settings of this process are meant
        // for such ports. Without port unification, the plaintext port would reject a TLS
        // handshake.
        let rejects_tls = own_secure.is_some() && !config.security.client_port_unification;
        let security = if process.has_tls() && rejects_tls { Security::default() } else { process };
        endpoints.push(endpoint(member.client.as_ref(), port, security));
    }
    endpoints
}

/// Whether a member without a client port in its line probably uses the same port as this server.
/// This cannot be assumed if it shares its host with another member.
fn is_guessable(members: &Config, sid: Sid, me: Sid) -> bool {
    let host = |member: &Member| member.addresses.first().map(|address| address.host.clone());
    let own_host = host(&members.members[&sid]);
    let mut others = members.members.iter().filter(|(other, _)| **other != sid);
    sid == me || others.all(|(_, other)| host(other) != own_host)
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_config::args::{self, Invocation};

    /// Returns the addresses to try for each member, as server 1 sees them.
    fn addresses(lines: &str) -> Vec<String> {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path().display();
        let zoo_cfg = format!("{data}/zoo.cfg");
        let lines = lines.replace(' ', "\n");
        std::fs::write(format!("{data}/myid"), "1").unwrap();
        std::fs::write(&zoo_cfg, format!("dataDir={data}\ninitLimit=5\nsyncLimit=5\n{lines}"))
            .unwrap();
        let Ok(Invocation::Serve(request)) = args::parse([zoo_cfg], |_| None) else { panic!() };
        let config = oxkeeper_config::load(&request).unwrap().config;

        let ensemble = config.ensemble.as_ref().unwrap();
        let of_member = |sid: &Sid| {
            let endpoints = find(&config, ensemble, *sid, Some(&Security::default()));
            endpoints.iter().map(|it| it.address.to_string()).collect::<Vec<_>>().join(" ")
        };
        ensemble.config.members.keys().map(of_member).collect()
    }

    #[test]
    fn client_port_is_not_guessed_for_members_on_the_same_host() {
        let lines = "server.1=a:1:2 server.2=a:3:4 server.3=b:1:2 server.4=a:5:6;2184";
        assert_eq!(
            addresses(&format!("clientPort=2181 {lines}")),
            ["a:2181", "", "b:2181", "a:2184"]
        );
        assert_eq!(addresses(lines), ["", "", "", "a:2184"]);
    }

    #[test]
    fn members_without_a_plaintext_port_are_asked_on_their_tls_port() {
        let others = "server.2=b:1:2;12;22 server.3=c:1:2;;[::1]:23 server.4=d:1:2";
        assert_eq!(
            addresses(&format!("server.1=a:1:2;;21 {others}")),
            ["a:21", "b:12", "[0:0:0:0:0:0:0:1]:23", "d:21"]
        );
        // Its zoo.cfg may still have a `clientPort`.
        assert_eq!(
            addresses(&format!("clientPort=11 server.1=a:1:2 {others}")),
            ["a:11", "b:12", "[0:0:0:0:0:0:0:1]:23 c:11", "d:11"]
        );
    }
}
