//! Writes `zoo.cfg` and `myid`.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::{fs, io};

use crate::ports::free_port;

/// Settings that bind the client port to 127.0.0.1 and disable the AdminServer.
pub const LOOPBACK_ONLY: &str = "clientPortAddress=127.0.0.1\nadmin.enableServer=false\n";

/// Splits `key=value` lines, and skips empty ones.
pub fn parse_settings(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let lines = text.lines().filter(|line| !line.is_empty());
    lines.map(|line| line.split_once('=').unwrap_or((line, "")))
}

/// Writes `directory/zoo.cfg`. A later setting replaces an earlier one with the same key.
pub fn write_config<'a>(
    directory: &Path,
    settings: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> io::Result<()> {
    let mut unique = Vec::new();
    for (key, value) in settings {
        unique.retain(|(earlier, _)| *earlier != key);
        unique.push((key, value));
    }
    let text: String = unique.iter().map(|(key, value)| format!("{key}={value}\n")).collect();
    fs::create_dir_all(directory)?;
    fs::write(directory.join("zoo.cfg"), text)
}

/// Writes `myid`, and creates the data directory if it is missing.
pub fn write_myid(data_directory: &Path, id: usize) -> io::Result<()> {
    fs::create_dir_all(data_directory)?;
    fs::write(data_directory.join("myid"), format!("{id}\n"))
}

/// The ports of an ensemble member on 127.0.0.1.
#[derive(Clone, Copy, Debug)]
pub struct MemberPorts {
    pub client: u16,
    pub quorum: u16,
    pub election: u16,
}

impl MemberPorts {
    /// Reserves free ports for each member.
    pub fn reserve(members: usize) -> io::Result<Vec<Self>> {
        (0..members)
            .map(|_| {
                Ok(Self { client: free_port()?, quorum: free_port()?, election: free_port()? })
            })
            .collect()
    }

    pub fn client_address(self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.client).into()
    }

    /// Returns the `server.N` line, to which a role or a client address can be appended.
    pub fn server_line(self, id: usize) -> String {
        format!("server.{id}=127.0.0.1:{}:{}", self.quorum, self.election)
    }
}
