//! Converts configurations of the ensemble for `config -c` and `reconfig -file`, by Java's rules
//! and with its messages.
//!
//! The server's parser (`oxkeeper_zab::Member::parse`) cannot serve here. It has its own messages,
//! reports errors in another order, and rejects or respells values that the shell only passes on.

use crate::formats::text;
use oxkeeper_java_text::number::NumberError;
use oxkeeper_java_text::properties::{self, trim};
use oxkeeper_proto::java_string;
use std::net::Ipv6Addr;

/// What is wrong with a list of members. It is shown as Java's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum MembersError {
    #[error("Malformed \\uxxxx encoding.")]
    MalformedEscape,
    #[error("Unrecognised parameter: {0}")]
    UnknownKey(String),
    #[error(transparent)]
    Number(#[from] NumberError),
    /// The value of a `server.N` line has too many or too few parts.
    #[error(
        "{0} does not have the form server_config or server_config;client_config where \
         server_config is the pipe separated list of host:port:port or host:port:port:type and \
         client_config is port or host:port"
    )]
    Form(String),
    #[error(
        "Multiple address feature is disabled, but multiple addresses were specified for sid {sid}"
    )]
    SeveralAddresses { sid: i64 },
    #[error(
        "Client and election port must be different! Please update the configuration file on \
         server.{sid}"
    )]
    SamePorts { sid: i64 },
    /// A port is not a number.
    #[error("Address unresolved: {host}:{port}")]
    Port { host: String, port: String },
    #[error("Unrecognised peertype: {0}")]
    UnknownRole(String),
    #[error("{0} starts with '[' but has no matching ']:'")]
    UnclosedBracket(String),
    #[error("{0} doesn't have a port after colon")]
    NoPortAfterBracket(String),
    #[error("Observers w/o participants is an invalid configuration")]
    ObserversWithoutVoters,
    #[error("Observers w/o quorum is an invalid configuration")]
    ObserversWithoutQuorum,
}

/// The value of a `server.N` line.
struct Member {
    host: String,
    quorum_port: i32,
    election_port: i32,
    is_observer: bool,
    /// The host and port for plaintext clients.
    client: Option<(String, i32)>,
    /// The host and port for TLS clients.
    secure_client: Option<(String, i32)>,
}

impl Member {
    /// Parses the value of a `server.N` line.
    fn parse(sid: i64, value: &str) -> Result<Self, MembersError> {
        let malformed = || MembersError::Form(value.to_owned());
        let parts = text::java_split(value, ';');
        let Some(server) = parts.first() else { return Err(malformed()) };

        let client_at = |index: usize| {
            let text = parts.get(index).filter(|text| !text.is_empty());
            text.map(|text| parse_client(text, malformed)).transpose()
        };
        let client = client_at(1)?;
        let secure_client = client_at(2)?;

        if server.contains('|') {
            return Err(MembersError::SeveralAddresses { sid });
        }
        let fields = host_and_rest(server)?;
        if parts.len() > 3 || !(3..=4).contains(&fields.len()) {
            return Err(malformed());
        }

        let port = |text: &str| {
            text::java_number(text, 10)
                .map_err(|_| MembersError::Port { host: fields[0].clone(), port: text.to_owned() })
        };
        let quorum_port = port(&fields[1])?;
        let election_port = port(&fields[2])?;
        if quorum_port == election_port {
            return Err(MembersError::SamePorts { sid });
        }

        let is_observer = match fields.get(3).map(|role| trim(role).to_lowercase()).as_deref() {
            None | Some("participant") => false,
            Some("observer") => true,
            Some(_) => return Err(MembersError::UnknownRole(fields[3].clone())),
        };
        Ok(Self {
            host: java_host(&fields[0]),
            quorum_port,
            election_port,
            is_observer,
            client,
            secure_client,
        })
    }

    /// Formats the value as servers do.
    fn text(&self) -> String {
        let role = if self.is_observer { "observer" } else { "participant" };
        let address = |(host, port): &(String, i32)| format!("{}:{port}", bracketed_if_ipv6(host));
        let plain = self.client.as_ref().map(address);
        let client = match (plain, self.secure_client.as_ref().map(address)) {
            (None, None) => String::new(),
            (Some(plain), None) => format!(";{plain}"),
            (plain, Some(secure)) => format!(";{};{secure}", plain.unwrap_or_default()),
        };

        format!(
            "{}:{}:{}:{role}{client}",
            bracketed_if_ipv6(&self.host),
            self.quorum_port,
            self.election_port
        )
    }
}

fn parse_client(
    text: &str,
    malformed: impl Fn() -> MembersError,
) -> Result<(String, i32), MembersError> {
    let fields = host_and_rest(text)?;
    let (host, port) = match &fields[..] {
        [port] => ("0.0.0.0", port),
        [host, port] => (host.as_str(), port),
        _ => return Err(malformed()),
    };
    // Java's message prints the wrong variable as the host, and that variable is still null.
    let port = text::java_number(port, 10)
        .map_err(|_| MembersError::Port { host: "null".to_owned(), port: port.clone() })?;
    Ok((java_host(host), port))
}

/// Splits a text at its colons. The host may be in brackets.
fn host_and_rest(text: &str) -> Result<Vec<String>, MembersError> {
    let Some(bracketed) = text.strip_prefix('[') else {
        return Ok(text::java_split(text, ':').into_iter().map(str::to_owned).collect());
    };
    let Some((host, rest)) = bracketed.split_once(']') else {
        return Err(MembersError::UnclosedBracket(text.to_owned()));
    };

    let mut fields = vec![host.to_owned()];
    // Skip the character after `]`, without checking that it is a colon.
    match rest.char_indices().nth(1) {
        Some((at, _)) => {
            fields.extend(text::java_split(&rest[at..], ':').into_iter().map(str::to_owned))
        }
        None if rest.is_empty() => {}
        None => return Err(MembersError::NoPortAfterBracket(text.to_owned())),
    }
    Ok(fields)
}

/// Formats a host as Java does: IPv6 addresses with all groups.
fn java_host(host: &str) -> String {
    match host.parse::<Ipv6Addr>() {
        Ok(address) => address.segments().map(|group| format!("{group:x}")).join(":"),
        Err(_) => host.to_owned(),
    }
}

fn bracketed_if_ipv6(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.to_owned() }
}

/// Returns the version and the client addresses of a configuration:
/// `<version> host:port,host:port`. As in ZooKeeper 3.10, TLS ports are not listed.
pub(crate) fn client_addresses(configuration: &str) -> String {
    let entries = entries(configuration.as_bytes()).unwrap_or_default();
    let keys = entries.len();

    let mut version = String::new();
    let mut servers = Vec::new();
    for (key, value) in entries {
        if key == "version" {
            version = value;
        } else if key.starts_with("server.")
            && let Ok(member) = Member::parse(-1, &value)
        {
            let address = member.client.map(|(host, port)| format!("{host}:{port}"));
            servers.push((key, address.unwrap_or_default()));
        }
    }

    // zkCli lists the servers in the order of its hash table.
    servers.sort_by_key(|(key, _)| java_string::properties_bucket(key, keys));
    let addresses: Vec<String> = servers.into_iter().map(|(_, address)| address).collect();
    format!("{version} {}", addresses.join(","))
}

/// Converts the file of `reconfig -file` into the text that is sent: members and version as servers
/// write them.
///
/// # Errors
/// Java's client would refuse the file.
pub(crate) fn from_file(file: &[u8]) -> Result<String, MembersError> {
    let entries = entries(file)?;
    let mut version = 0;
    let mut members = Vec::new();
    let mut groups = Vec::new();
    let mut weights = Vec::new();
    let number = |key: &str| {
        text::java_number::<i64>(key.split_once('.').map_or("", |(_, number)| number), 10)
    };
    for (key, value) in entries {
        if key.starts_with("server.") {
            let sid = number(&key)?;
            members.push((sid, Member::parse(sid, &value)?));
        } else if key.starts_with("group") {
            groups.push((number(&key)?, value));
        } else if key.starts_with("weight") {
            weights.push((number(&key)?, text::java_number::<i64>(&value, 10)?));
        } else if key == "version" {
            version = text::java_number(&value, 16)?;
        } else {
            return Err(MembersError::UnknownKey(key));
        }
    }

    let observers = members.iter().filter(|(_, member)| member.is_observer).count();
    match members.len() - observers {
        0 if observers > 0 => {
            return Err(MembersError::ObserversWithoutVoters);
        }
        1 if observers > 0 => {
            return Err(MembersError::ObserversWithoutQuorum);
        }
        _ => {}
    }

    members.sort_by_key(|(sid, _)| *sid);
    groups.sort();
    weights.sort_unstable();
    let mut lines: Vec<String> =
        members.iter().map(|(sid, member)| format!("server.{sid}={}", member.text())).collect();
    lines.extend(groups.iter().map(|(group, value)| format!("group.{group}={value}")));
    lines.extend(weights.iter().map(|(sid, weight)| format!("weight.{sid}={weight}")));
    lines.push(format!("version={version:x}"));
    Ok(lines.join("\n"))
}

/// Parses properties, and trims keys and values. The last value of a key counts.
fn entries(text: &[u8]) -> Result<Vec<(String, String)>, MembersError> {
    let mut entries: Vec<(String, String)> = Vec::new();
    for entry in properties::parse(text).map_err(|_| MembersError::MalformedEscape)? {
        let key = trim(&entry.key).to_owned();
        let value = trim(&entry.value).to_owned();
        match entries.iter_mut().find(|(known, _)| *known == key) {
            Some((_, last)) => *last = value,
            None => entries.push((key, value)),
        }
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_addresses_are_extracted_from_the_configuration() {
        let text = "server.1=a:2888:3888:participant;0.0.0.0:2181\nserver.2=b:2888:3888:observer;\
                    [::1]:2182\nserver.3=c:1:2\nversion=1f\n";
        assert_eq!(client_addresses(text), "1f 0:0:0:0:0:0:0:1:2182,0.0.0.0:2181,");
        assert_eq!(client_addresses(""), " ");
        // The order in which Java 17 lists fourteen servers.
        let fourteen: String =
            (1..=14).map(|n| format!("server.{n}=a:2888:3888:participant;b:{n}\n")).collect();
        let order =
            [10, 11, 2, 14, 1, 12, 13, 6, 5, 4, 3, 9, 8, 7].map(|n| format!("b:{n}")).join(",");
        assert_eq!(client_addresses(&(fourteen + "version=0")), format!("0 {order}"));
    }

    #[test]
    fn lines_may_have_a_tls_port() {
        let file = "server.1=a:1:2;2181;2281\nserver.2=b:1:2;;[::1]:2282\n";
        let text = from_file(file.as_bytes()).unwrap();
        assert_eq!(
            text,
            "server.1=a:1:2:participant;0.0.0.0:2181;0.0.0.0:2281\n\
             server.2=b:1:2:participant;;[0:0:0:0:0:0:0:1]:2282\nversion=0"
        );
        assert_eq!(client_addresses(&text), "0 ,0.0.0.0:2181");
    }

    #[test]
    fn reconfig_file_is_parsed_and_validated() {
        let file = b"server.2=b:2888:3888:OBSERVER\nserver.1=a:2888:3888;2181\nserver.3=[::1]:1:2\nversion=ff\n";
        assert_eq!(
            from_file(file).as_deref(),
            Ok("server.1=a:2888:3888:participant;0.0.0.0:2181\nserver.2=b:2888:3888:observer\n\
                server.3=[0:0:0:0:0:0:0:1]:1:2:participant\nversion=ff")
        );
        for (file, message) in [
            ("tickTime=1", "Unrecognised parameter: tickTime"),
            ("server.x=a:1:2", "For input string: \"x\""),
            (
                "server.1=a:1:1",
                "Client and election port must be different! Please update the configuration file \
                 on server.1",
            ),
            ("server.1=a:1:2:king", "Unrecognised peertype: king"),
            ("server.1=a:1:2:observer", "Observers w/o participants is an invalid configuration"),
            ("server.1=a:x:2", "Address unresolved: a:x"),
            ("server.1=a:1:2;x", "Address unresolved: null:x"),
            ("server.1=[::1", "[::1 starts with '[' but has no matching ']:'"),
        ] {
            assert_eq!(from_file(file.as_bytes()).unwrap_err().to_string(), message, "{file}");
        }
        assert!(
            from_file(b"server.1=a:1")
                .unwrap_err()
                .to_string()
                .starts_with("a:1 does not have the form server_config")
        );
    }
}
