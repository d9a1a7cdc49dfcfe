//! Writes exports, for `cli export` and `oxkeeper history`: a line of JSON for each znode, parents
//! before children.
//!
//! The first line identifies the format, and the last one has the number of znodes, so that an
//! incomplete file is not imported. Paths are relative to the exported znode, whose path is empty.

use crate::formats::{path, text};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use oxkeeper_driver::Acl;
use oxkeeper_proto::path::SYSTEM;
use oxkeeper_proto::perms;
use oxkeeper_proto::records::Stat;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Name and version of the format in the first line.
pub(crate) const FORMAT: &str = "oxkeeper-export";
pub(crate) const FORMAT_VERSION: u64 = 1;

/// The kind of a znode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The znode stays until a client deletes it.
    Persistent,
    /// The server deletes the znode after its last child is deleted.
    Container,
    /// The znode has this time to live, in milliseconds.
    Ttl(i64),
    /// The znode is deleted when the session with this id closes or expires.
    Ephemeral(i64),
}

impl Kind {
    /// Returns the kind as a client sees it. Servers show containers and TTL znodes as persistent.
    pub(crate) fn of(stat: &Stat) -> Self {
        match stat.ephemeral_owner {
            0 => Self::Persistent,
            session => Self::Ephemeral(session),
        }
    }
}

/// An exported znode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// Path relative to the exported root.
    pub path: String,
    /// Its data; `None` for null.
    pub data: Option<Vec<u8>>,
    pub acl: Vec<Acl>,
    pub kind: Kind,
    /// Number for the next sequential child; 0 if it is unknown.
    pub next_sequence: u32,
}

impl Node {
    /// Formats the line, without a newline.
    pub fn line(&self) -> String {
        let (key, data) = data_json_field(self.data.as_deref(), false);
        let mut object = json!({"path": self.path});
        object[key] = data;
        object["acl"] = acl_json(&self.acl);

        match self.kind {
            Kind::Persistent => {}
            Kind::Container => object["container"] = true.into(),
            Kind::Ttl(ttl_ms) => object["ttlMs"] = ttl_ms.into(),
            Kind::Ephemeral(session) => object["ephemeral"] = format!("{session:#x}").into(),
        }
        if self.next_sequence > 0 {
            object["nextSequence"] = self.next_sequence.into();
        }

        text::escape_controls(&object.to_string())
    }
}

/// Returns the first line. `root` is the exported path on the server, including any chroot.
pub fn header(root: &str) -> String {
    json!({"format": FORMAT, "version": FORMAT_VERSION, "root": root}).to_string()
}

/// The limits of quotas as the server stores them, by relative path.
pub type Quotas = BTreeMap<String, String>;

/// What the last line says about an export, apart from the number of znodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trailer {
    /// Whether the file has the whole subtree, so that an import may delete the znodes that it lacks.
    pub is_complete: bool,
    pub quotas: Quotas,
}

impl Trailer {
    /// Formats the last line of an export of `count` znodes.
    pub fn line(&self, count: u64) -> String {
        let mut object = json!({"end": count});
        // A file without even its root describes no subtree.
        if self.is_complete && count > 0 {
            object["complete"] = true.into();
        }
        if !self.quotas.is_empty() {
            object["quotas"] = json!(self.quotas);
        }
        text::escape_controls(&object.to_string())
    }
}

/// Returns the path of a znode relative to the exported one.
pub fn relative<'a>(root: &str, path: &'a str) -> &'a str {
    if root == "/" { path.trim_end_matches('/') } else { &path[root.len()..] }
}

/// Returns whether an export of `root` omits `path` because it is in `/zookeeper`, which does not
/// belong in another ensemble. Nothing is omitted if `root` itself begins with `/zookeeper`.
pub fn is_system_znode(root: &str, path: &str) -> bool {
    path::is_within(path, SYSTEM) && !root.starts_with(SYSTEM)
}

/// Returns data as a field of a JSON object: as text if it is UTF-8, otherwise in base64.
pub fn data_json_field(data: Option<&[u8]>, is_base64: bool) -> (&'static str, Value) {
    match data.map(|bytes| (bytes, std::str::from_utf8(bytes))) {
        None => ("data", Value::Null),
        Some((_, Ok(text))) if !is_base64 => ("data", text.into()),
        Some((bytes, _)) => ("dataBase64", STANDARD.encode(bytes).into()),
    }
}

/// Formats an ACL as JSON.
pub fn acl_json(acl: &[Acl]) -> Value {
    let entry = |Acl { scheme, id, perms }: &Acl| {
        let perms = perms::letters(*perms);
        json!({"scheme": scheme, "id": id, "perms": perms})
    };
    acl.iter().map(entry).collect()
}
