//! Reads the parts of zoo.cfg that scripts and tools need: the data directories and the client
//! port.
//!
//! It shares the server's parser, so both see the same values. Errors in other options are ignored
//! and hostnames are not resolved, because operators must be able to stop, query and back up a
//! running server whose configuration has become invalid.

use std::path::{Path, PathBuf};

use oxkeeper_zab::{Member, Sid};

use super::Loader;
use crate::{ConfigError, EffectiveProperties, message_text, rows};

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
    /// Whether the server is a member of an ensemble.
    pub is_member: bool,
    /// The plaintext client port, or else the TLS one.
    pub client_port: Option<ClientPort>,
    /// The properties that the file sets.
    pub properties: EffectiveProperties,
}

/// A client port.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClientPort {
    /// The host as it is written, without brackets; `None` if none is.
    pub host: Option<String>,
    /// The number of the port.
    pub port: u16,
    /// Where it is set.
    pub source: PortSource,
}

/// Where a client port is set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PortSource {
    /// clientPort.
    ClientPort,
    /// The server's own `server.N` line in zoo.cfg.
    StaticLine,
    /// That line in the dynamic configuration.
    DynamicLine,
    /// secureClientPort.
    SecureClientPort,
}

impl PartialConfig {
    /// Reads a zoo.cfg, and the files that it names.
    ///
    /// # Errors
    /// The zoo.cfg itself cannot be read or parsed.
    pub fn read(file: &Path) -> Result<Self, ConfigError> {
        let mut loader = Loader { file: file.to_owned(), ..Loader::default() };
        // With settings, the error is one of the dynamic file, which is read last.
        if let Err(error) = loader.add_file(file, None)
            && loader.settings.is_empty()
        {
            let verbatim = [file.display().to_string()];
            return Err(ConfigError {
                message: message_text::sanitize_message(&error.message, &verbatim),
                ..error
            });
        }
        loader.read_values();
        let data_dir = loader.get(rows::DATA_DIR);
        let my_id = data_dir.as_deref().and_then(|data_dir| loader.read_my_id(data_dir));
        let servers =
            loader.quorum_lines.keys().filter(|key| rows::SERVERS.matches_prefix(key)).count();
        let own = data_dir
            .as_deref()
            .zip(my_id)
            .and_then(|(data_dir, my_id)| loader.port_of_own_line(data_dir, Sid(my_id)));
        Ok(Self {
            data_log_dir: loader.get(rows::DATA_LOG_DIR),
            data_dir,
            my_id,
            is_member: servers > 1
                || loader.is_set_explicitly(rows::DYNAMIC_CONFIG_FILE)
                || !loader.get(rows::STANDALONE_ENABLED),
            client_port: loader.client_port(own),
            properties: EffectiveProperties(loader.raw),
        })
    }
}

impl Loader {
    fn client_port(&self, own: Option<ClientPort>) -> Option<ClientPort> {
        let from_options = |port, address, source| {
            let port: Option<i64> = self.get(port);
            let host: Option<String> = self.get(address);
            let host = host.as_deref().map(without_brackets);
            Some(ClientPort { host, port: u16::try_from(port?).ok()?, source })
        };
        match from_options(rows::CLIENT_PORT, rows::CLIENT_PORT_ADDRESS, PortSource::ClientPort) {
            // The server listens only on the host of its line, if that names one.
            Some(plain) => {
                let from_server_line =
                    own.and_then(|own| own.host).filter(|host| host != "0.0.0.0");
                Some(ClientPort { host: plain.host.or(from_server_line), ..plain })
            }
            None => own.or_else(|| {
                from_options(
                    rows::SECURE_CLIENT_PORT,
                    rows::SECURE_CLIENT_PORT_ADDRESS,
                    PortSource::SecureClientPort,
                )
            }),
        }
    }

    /// Returns the client port in the server's own `server.N` line. As at startup, the membership
    /// stored in the data directory wins if it is newer.
    fn port_of_own_line(&mut self, data_dir: &Path, me: Sid) -> Option<ClientPort> {
        if self.get(rows::RECONFIG_ENABLED)
            && let Some(files) = self.read_members()
        {
            let members = self.latest_members(files, me, &self.file.clone(), data_dir);
            if self.known.as_ref().is_some_and(|known| known.is_from_record) {
                let client = members.members.get(&me)?.client.clone()?;
                let source = PortSource::DynamicLine;
                return Some(ClientPort { host: Some(client.host), port: client.port, source });
            }
        }
        let is_own = |key: &str| {
            key.strip_prefix(rows::SERVERS.prefix()).is_some_and(|id| id.parse() == Ok(me.0))
        };
        let (_, (text, _)) = self.quorum_lines.iter().find(|(key, _)| is_own(key))?;
        let port = Member::parse(me, text).ok()?.client?.port;
        // `Member` has a wildcard where the line has no host, and `status` prints which it was.
        let host_and_port = text.split(';').nth(1).and_then(|client| client.rsplit_once(':'));
        let source = match self.dynamic_file {
            Some(_) => PortSource::DynamicLine,
            None => PortSource::StaticLine,
        };
        Some(ClientPort {
            host: host_and_port.map(|(host, _)| without_brackets(host)),
            port,
            source,
        })
    }
}

fn without_brackets(host: &str) -> String {
    host.trim().trim_matches(['[', ']']).to_owned()
}
