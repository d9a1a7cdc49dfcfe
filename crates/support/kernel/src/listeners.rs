//! Lists the listening TCP sockets of this network namespace, and tells which process holds them.

use crate::linux_file;
use crate::process::Process;
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

/// The value of `TCP_LISTEN` in `/proc/net/tcp`.
const LISTEN: &str = "0A";

/// A listening socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listener {
    /// The address to which it is bound. An IPv4-mapped one is given as IPv4.
    pub address: SocketAddr,
    /// Whether the process that was passed to [`list`] has this socket open. False if that process
    /// may not be inspected.
    pub is_held: bool,
}

/// Returns all listening sockets; none if the system does not list them.
pub fn list(holder: &Process) -> Vec<Listener> {
    let descriptors = holder.descriptors();
    let targets: Vec<PathBuf> = descriptors.filter_map(|path| fs::read_link(path).ok()).collect();

    let mut listeners = Vec::new();
    for table in ["/proc/self/net/tcp", "/proc/self/net/tcp6"] {
        for (address, inode) in linux_file(table).unwrap_or_default().lines().filter_map(parse) {
            let is_held = targets.contains(&format!("socket:[{inode}]").into());
            listeners.push(Listener { address, is_held });
        }
    }
    listeners
}

/// Parses a line of `/proc/net/tcp` or `tcp6`. Returns the local address and the inode, if the
/// socket is listening.
fn parse(line: &str) -> Option<(SocketAddr, &str)> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let [_, local, _, LISTEN, _, _, _, _, _, inode, ..] = fields[..] else { return None };
    let (host, port) = local.split_once(':')?;

    // The kernel prints each four bytes of the address as a number in the machine's byte order.
    let mut bytes = Vec::new();
    for start in (0..host.len()).step_by(8) {
        bytes.extend(u32::from_str_radix(host.get(start..start + 8)?, 16).ok()?.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(v4) => IpAddr::from(v4),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(bytes).ok()?).to_canonical(),
    };
    Some((SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?), inode))
}
