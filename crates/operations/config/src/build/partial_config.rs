//! Reads the parts of zoo.cfg that scripts and tools need: the data directories and the client
//! port.
//!
//! It shares the server's parser, so both see the same values. Errors in other options are ignored
//! and hostnames are not resolved, because operators must be able to stop, query and back up a
//! running server whose configuration has become invalid.

use std::path::{Path, PathBuf};

use oxkeeper_zab::{HostPort, Member, Sid};

use super::Loader;
use crate::{EffectiveProperties, Failure, message_text, rows};

/// The parts of a configuration that scripts and tools need.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartialConfig {
    /// dataDir.
    pub data_dir: Option<PathBuf>,
    /// dataLogDir, if it is set.
    pub data_log_dir: Option<PathBuf>,
    /// The number in `myid`.
    pub my_id: Option<i64>,
    /// Whether zoo.cfg describes an ensemble: it has several `server.N` lines, a
    /// `dynamicConfigFile`, or `standaloneEnabled=false`.
    pub is_member: bool,
    /// The plaintext client port, or else the TLS one.
    pub client_port: Option<ClientPort>,
    /// The client port that requires TLS.
    pub secure_client_port: Option<ClientPort>,
    /// The properties that the file sets.
    pub properties: EffectiveProperties,
}

/// A client port.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClientPort {
    /// The host as it is written, without brackets; `None` if no host is given.
    pub host: Option<String>,
    /// The number of the port.
    pub port: u16,
    /// Where it is set.
    pub source: PortSource,
    /// Whether it requires TLS.
    pub is_secure: bool,
}

/// Where a client port is set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PortSource {
    /// clientPort.
    ClientPort,
    /// The server's own `server.N` line in zoo.cfg.
    StaticLine,
    /// The server's own `server.N` line in the dynamic configuration.
    DynamicLine,
    /// secureClientPort.
    SecureClientPort,
}

impl PartialConfig {
    /// Reads a zoo.cfg, and the files that it names.
    ///
    /// # Errors
    /// The zoo.cfg itself cannot be read or parsed.
    pub fn read(file: &Path) -> Result<Self, Failure> {
        let mut loader = Loader { file: file.to_owned(), ..Loader::default() };
        // `add_file` reads the dynamic file after zoo.cfg. So if there are settings, zoo.cfg was
        // readable and the error concerns only the dynamic file. Such an error is ignored.
        if let Err(error) = loader.add_file(file, None)
            && loader.settings.is_empty()
        {
            let verbatim = [file.display().to_string()];
            return Err(Failure {
                message: message_text::sanitize_message(&error.message, &verbatim),
                ..error
            });
        }

        loader.read_values();
        let data_dir = loader.get(rows::DATA_DIR);
        let my_id = data_dir.as_deref().and_then(|data_dir| loader.read_my_id(data_dir));
        let servers =
            loader.quorum_lines.keys().filter(|key| rows::SERVERS.matches_prefix(key)).count();
        let line_ports = data_dir
            .as_deref()
            .zip(my_id)
            .and_then(|(data_dir, my_id)| loader.ports_of_own_line(data_dir, Sid(my_id)))
            .unwrap_or_default();
        let secure_client_port =
            loader.port_of_options(PortSource::SecureClientPort).or(line_ports.secure);

        Ok(Self {
            data_log_dir: loader.get(rows::DATA_LOG_DIR),
            data_dir,
            my_id,
            is_member: servers > 1
                || loader.is_set_explicitly(rows::DYNAMIC_CONFIG_FILE)
                || !loader.get(rows::STANDALONE_ENABLED),
            client_port: loader
                .plaintext_port(line_ports.plain)
                .or_else(|| secure_client_port.clone()),
            secure_client_port,
            properties: EffectiveProperties(loader.properties),
        })
    }
}

/// The client ports in a `server.N` line.
#[derive(Default)]
struct LinePorts {
    plain: Option<ClientPort>,
    secure: Option<ClientPort>,
}

impl Loader {
    /// Returns the port and host from `secureClientPort` and its address option if `source` is
    /// `SecureClientPort`, and otherwise from `clientPort` and its address option.
    fn port_of_options(&self, source: PortSource) -> Option<ClientPort> {
        let is_secure = source == PortSource::SecureClientPort;
        let port = if is_secure { rows::SECURE_CLIENT_PORT } else { rows::CLIENT_PORT };
        let address =
            if is_secure { rows::SECURE_CLIENT_PORT_ADDRESS } else { rows::CLIENT_PORT_ADDRESS };

        let port = u16::try_from(self.get(port)?).ok()?;
        let host = self.get(address).as_deref().map(without_brackets);
        Some(ClientPort { host, port, source, is_secure })
    }

    /// Returns `clientPort` if it is set, and otherwise the plaintext port of the server's own
    /// `server.N` line.
    fn plaintext_port(&self, line_port: Option<ClientPort>) -> Option<ClientPort> {
        let Some(plain) = self.port_of_options(PortSource::ClientPort) else { return line_port };

        // Without `clientPortAddress`, the server listens on the client host of its `server.N`
        // line, unless that is the wildcard.
        let from_server_line =
            line_port.and_then(|port| port.host).filter(|host| host != "0.0.0.0");
        Some(ClientPort { host: plain.host.or(from_server_line), ..plain })
    }

    /// Returns the client ports in the server's own `server.N` line. As at startup, the membership
    /// stored in the data directory wins if it is newer.
    fn ports_of_own_line(&mut self, data_dir: &Path, me: Sid) -> Option<LinePorts> {
        if self.get(rows::RECONFIG_ENABLED)
            && let Some(files) = self.read_members()
        {
            let members = self.latest_members(files, me, &self.file.clone(), data_dir);
            if self.known_configs.as_ref().is_some_and(|known| known.is_from_record) {
                let text = members.members.get(&me)?.to_string();
                return LinePorts::parse(me, &text, PortSource::DynamicLine);
            }
        }

        let is_own = |key: &str| {
            key.strip_prefix(rows::SERVERS.prefix()).is_some_and(|id| id.parse() == Ok(me.0))
        };
        let (_, (text, _)) = self.quorum_lines.iter().find(|(key, _)| is_own(key))?;
        let source = match self.dynamic_file {
            Some(_) => PortSource::DynamicLine,
            None => PortSource::StaticLine,
        };
        LinePorts::parse(me, text, source)
    }
}

impl LinePorts {
    /// Extracts the client ports from `text`, the value of a `server.N` line. Returns `None` if the
    /// line is invalid.
    fn parse(me: Sid, text: &str, source: PortSource) -> Option<Self> {
        let member = Member::parse(me, text).ok()?;
        let port = |address: Option<HostPort>, is_secure: bool| {
            // `Member` replaces a missing host with the wildcard, but `oxkeeper status` prints
            // whether a host was given. So the host is taken from the text, which has the form
            // `addresses;plaintext port;TLS port`.
            let field = text.split(';').nth(if is_secure { 2 } else { 1 })?;
            let host = field.rsplit_once(':').map(|(host, _)| without_brackets(host));
            Some(ClientPort { host, port: address?.port, source, is_secure })
        };
        Some(Self { plain: port(member.client, false), secure: port(member.secure_client, true) })
    }
}

fn without_brackets(host: &str) -> String {
    host.trim().trim_matches(['[', ']']).to_owned()
}
