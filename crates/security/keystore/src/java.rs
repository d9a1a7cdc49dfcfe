//! Finds out why ZooKeeper could not load a store that [`crate::read`] accepts, for the check
//! before a rollback.

use crate::der::{self, Reader};
use crate::{StoreType, jks, oid, pem};

const ED25519: &str = "1.3.101.112";

/// How ZooKeeper is told to open a store.
#[derive(Clone, Copy)]
pub struct JavaLoader<'a> {
    /// The option `location`.
    pub file_name: &'a str,
    /// The option `type`.
    pub store_type: Option<StoreType>,
    /// The store password; empty if none is configured.
    pub password: &'a str,
    /// Whether it is a key store, not a trust store.
    pub needs_key: bool,
}

/// Why ZooKeeper cannot use a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JavaObstacle {
    /// The file has this format, but neither the option `type` nor the file extension selects it.
    Type(StoreType),
    /// The password does not open it.
    Password,
    /// There is a password, but the PEM key is not encrypted.
    UnusedPassword,
    /// The content of the file must be changed; the text says how.
    Content(&'static str),
}

impl JavaObstacle {
    /// Returns the remedy. `store` is the prefix of the options, such as `ssl.keyStore`.
    pub fn describe(self, store: &str) -> String {
        match self {
            Self::Type(actual) => format!("set {store}.type={actual}"),
            Self::Password => "check the password. A password file must be UTF-8, with at most a \
                               line feed after the password"
                .to_owned(),
            Self::UnusedPassword => {
                "remove its password, since the key is not encrypted".to_owned()
            }
            Self::Content(remedy) => remedy.to_owned(),
        }
    }
}

impl JavaLoader<'_> {
    /// Returns the first obstacle, if any is known.
    pub fn obstacle(&self, bytes: &[u8]) -> Option<JavaObstacle> {
        if bytes.starts_with(&jks::JCEKS_MAGIC) {
            return Some(JavaObstacle::Content("convert it from JCEKS to PKCS12"));
        }

        let actual = format_of(bytes);
        // The JDK's JKS loader also reads PKCS12 files, and the reverse.
        let is_jdk_format = |format| matches!(format, StoreType::Jks | StoreType::Pkcs12);
        let fits =
            |declared| declared == actual || is_jdk_format(declared) && is_jdk_format(actual);
        if !self.declared_type().is_some_and(fits) {
            return Some(JavaObstacle::Type(actual));
        }

        let read = if self.needs_key { crate::read } else { crate::read_trusted };
        let Ok(contents) = read(bytes, self.password, Some(actual)) else {
            return Some(JavaObstacle::Password);
        };
        if actual == StoreType::Pkcs12 && !self.password.is_ascii() {
            return Some(JavaObstacle::Content("give it an ASCII password"));
        }
        if actual != StoreType::Pem {
            return None;
        }

        let blocks = pem::blocks(bytes);
        if bytes.contains(&0) || blocks.iter().any(|block| block.has_spaces) {
            return Some(JavaObstacle::Content("save it as ASCII, without spaces in its Base64"));
        }
        if !self.needs_key {
            return None;
        }
        if contents.has_unused_password {
            return Some(JavaObstacle::UnusedPassword);
        }

        let Some(entry) = contents.keys.first() else {
            return Some(JavaObstacle::Content("add the private key to it"));
        };
        if entry.chain.first() != contents.trusted.first() {
            return Some(JavaObstacle::Content("put the key's own certificate first"));
        }
        let key = blocks.iter().filter(|block| block.is_key()).find_map(|it| it.bytes.as_ref())?;
        pem_key_remedy(key, entry.key.pkcs8()).map(JavaObstacle::Content)
    }

    /// Returns the format that ZooKeeper assumes: the option `type`, or else the file extension.
    /// ZooKeeper knows fewer extensions than [`StoreType::of_file_name`].
    fn declared_type(&self) -> Option<StoreType> {
        let extensions = [".jks", ".pem", ".p12", ".bcfks"];
        let is_known = extensions.iter().any(|extension| self.file_name.ends_with(extension));
        let by_extension = if is_known { StoreType::of_file_name(self.file_name) } else { None };
        self.store_type.or(by_extension)
    }
}

fn format_of(bytes: &[u8]) -> StoreType {
    let first_inside = Reader::new(bytes).enter(der::SEQUENCE).ok().and_then(|inner| inner.peek());
    if bytes.starts_with(&jks::MAGIC) {
        StoreType::Jks
    } else if first_inside == Some(der::INTEGER) {
        StoreType::Pkcs12
    } else if pem::blocks(bytes).is_empty() {
        StoreType::Bcfks
    } else {
        StoreType::Pem
    }
}

/// Returns the remedy if ZooKeeper cannot load a PEM key. `stored` is the key as it is in the file,
/// and `pkcs8` is the same key after decryption and conversion.
fn pem_key_remedy(stored: &[u8], pkcs8: &[u8]) -> Option<&'static str> {
    match algorithm_of(stored).as_deref() {
        None => Some("convert its key to PKCS#8 with `openssl pkcs8 -topk8 -nocrypt`"),
        Some(oid::PBES2) => {
            Some("Java 17 cannot decrypt its PBES2 key; convert the file to PKCS12")
        }
        _ if algorithm_of(pkcs8)? == ED25519 => {
            Some("it reads no Ed25519 key from PEM; convert the file to PKCS12")
        }
        _ => None,
    }
}

/// Returns the algorithm of a PKCS#8 key, or that of its encryption; `None` for PKCS#1 and SEC 1.
fn algorithm_of(key: &[u8]) -> Option<String> {
    let mut fields = Reader::new(key).enter(der::SEQUENCE).ok()?;
    fields.optional(der::INTEGER).ok()?;
    der::oid_text(fields.enter(der::SEQUENCE).ok()?.expect(der::OID).ok()?).ok()
}
