//! Reads the response to the four-letter command `srvr`.

use oxkeeper_proto::Zxid;

/// The text of a response from ZooKeeper or Oxkeeper. The response of a server that is not serving
/// has none of the fields.
#[derive(Clone, Copy, Debug)]
pub struct Srvr<'a>(pub &'a str);

impl<'a> Srvr<'a> {
    /// Returns the value of the line `name: value`.
    pub fn field(self, name: &str) -> Option<&'a str> {
        self.0.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    /// Returns `standalone`, `leader`, `follower`, `observer` or `read-only`.
    pub fn mode(self) -> Option<&'a str> {
        self.field("Mode")
    }

    /// Returns the last zxid.
    pub fn zxid(self) -> Option<Zxid> {
        Zxid::from_hex(self.field("Zxid")?)
    }

    /// Returns the version with its build, without the date.
    pub fn version(self) -> Option<&'a str> {
        self.field("Zookeeper version")?.split(',').next()
    }

    /// Returns the ZooKeeper release, such as `3.9.6`. For Oxkeeper, this is the release that it
    /// emulates.
    pub fn release(self) -> Option<&'a str> {
        self.version()?.split('-').next()
    }

    /// Returns whether the version is Oxkeeper's.
    pub fn is_oxkeeper(self) -> bool {
        self.version().is_some_and(|version| version.contains("-oxkeeper"))
    }

    /// Returns whether the server says that it is not serving, as it does without a leader.
    pub fn is_not_serving(self) -> bool {
        self.0.contains("not currently serving requests")
    }
}
