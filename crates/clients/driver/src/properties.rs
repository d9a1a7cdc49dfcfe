//! Collects client properties from the same sources as ZooKeeper's tools: `-D` flags, the scripts'
//! environment variables, and a properties file.

use oxkeeper_java_text::properties::{self, PropertiesError, trim};
use oxkeeper_java_text::{bounded, encoding, jvm, os_error_text, system};
use std::path::{Path, PathBuf};
use std::{fmt, io};

const QUOTES: [char; 2] = ['"', '\''];

/// Properties by their full names, such as `zookeeper.client.secure`. The last value of a name
/// counts.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Properties(Vec<(String, String)>);

/// A file of properties that cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub struct PropertiesFileError {
    /// The path, as it was passed to [`Properties::load_file`].
    pub file: PathBuf,
    /// What is wrong with it.
    pub cause: PropertiesFileCause,
}

/// What is wrong with a file of properties.
#[derive(Debug)]
#[non_exhaustive]
pub enum PropertiesFileCause {
    /// It cannot be read.
    Io(io::Error),
    /// It is in UTF-16 only in part, as after an append by PowerShell.
    Utf16,
    /// The entry that begins in this line has a malformed `\uXXXX`.
    MalformedEscape(usize),
}

impl fmt::Display for PropertiesFileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Error while processing {}: ", self.file.display())?;
        match self.cause {
            PropertiesFileCause::Io(ref error) => f.write_str(&os_error_text(error)),
            PropertiesFileCause::Utf16 => {
                f.write_str("the file is only partly in UTF-16; save all of it as UTF-8")
            }
            PropertiesFileCause::MalformedEscape(line) => {
                write!(f, "line {line}: {}", PropertiesError { line })
            }
        }
    }
}

/// Shows only the names, since some values are passwords.
impl fmt::Debug for Properties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.iter().map(|(name, _)| name)).finish()
    }
}

impl Properties {
    /// Returns the properties in `CLIENT_JVMFLAGS` and `JVMFLAGS`, where ZooKeeper's scripts have
    /// them, and in the variables that a JVM reads by itself, in its order. Other flags are
    /// ignored.
    pub fn of_environment(variable: impl Fn(&str) -> Option<String>) -> Self {
        let [tool, launcher, overriding] =
            jvm::VARIABLES.map(|name| jvm::variable_arguments(&variable(name).unwrap_or_default()));

        let of_scripts = ["CLIENT_JVMFLAGS", "JVMFLAGS"]
            .map(|name| variable(name).unwrap_or_default())
            .join(" ");
        let of_scripts = of_scripts.split_whitespace().map(|argument| {
            if argument.starts_with(QUOTES) { argument.trim_matches(QUOTES) } else { argument }
        });

        let flags = [tool, launcher, of_scripts.map(str::to_owned).collect(), overriding].concat();
        let mut properties = Self::default();
        for definition in flags.iter().filter_map(|flag| flag.strip_prefix("-D")) {
            properties.define(definition);
        }
        properties
    }

    /// Adds a property in the form `name=value`.
    pub fn define(&mut self, definition: &str) {
        let (name, value) = definition.split_once('=').unwrap_or((definition, ""));
        self.0.push((name.to_owned(), value.to_owned()));
    }

    /// Adds the properties of a file, such as that of the option `-client-configuration`. As in
    /// Java it is in ISO-8859-1, unless it is in UTF-16 or begins with the byte order mark of
    /// UTF-8.
    ///
    /// # Errors
    /// The file cannot be read, or is malformed.
    pub fn load_file(&mut self, file: impl AsRef<Path>) -> Result<(), PropertiesFileError> {
        const PREFIX: &[u8] = b"zookeeper.";

        let failed = |cause| PropertiesFileError { file: file.as_ref().to_owned(), cause };
        let bytes = bounded::read(&file).map_err(|error| failed(PropertiesFileCause::Io(error)))?;
        let text = encoding::decode(&bytes);

        // Reject a file that mixes UTF-16 with single-byte text, because the lines in the second
        // encoding would be lost silently. If the file begins in UTF-16, single-byte text shows as
        // an odd length or as the ASCII bytes of `zookeeper.`. If it begins with single bytes,
        // UTF-16 shows as NUL characters.
        let has_ascii_name = || bytes.windows(PREFIX.len()).any(|part| part == PREFIX);
        let is_mixed = properties::is_utf16(&bytes) && (bytes.len() % 2 == 1 || has_ascii_name());
        if is_mixed || text.contains('\0') {
            return Err(failed(PropertiesFileCause::Utf16));
        }

        let entries = if encoding::declares_encoding(&bytes) {
            properties::parse_text(&text)
        } else {
            properties::parse(&bytes)
        };
        let entries =
            entries.map_err(|error| failed(PropertiesFileCause::MalformedEscape(error.line)))?;

        for entry in &entries {
            // In concatenated files, a byte order mark can precede a later name. Its form depends
            // on whether the file was decoded as ISO-8859-1 or as Unicode.
            let name = entry.key.trim_start_matches(properties::BYTE_ORDER_MARK);
            let name = name.trim_start_matches(encoding::BYTE_ORDER_MARK);
            self.0.push((trim(name).to_owned(), trim(&entry.value).to_owned()));
        }
        Ok(())
    }

    /// Applies `java.net.preferIPv4Stack` and `java.net.preferIPv6Addresses` to all later
    /// connections of this process. If neither is set, they try IPv4 first.
    pub fn apply_address_preference(&self) {
        oxkeeper_net::set_ipv4_only(self.is_true("java.net.preferIPv4Stack", false));
        let order = self.get("java.net.preferIPv6Addresses").unwrap_or_default();
        oxkeeper_net::AddressOrder::from_property(trim(order)).set_for_process();
    }

    /// Returns the name of a property that seems to ask for TLS, as `client.secure` or Kafka's
    /// `zookeeper.ssl.client.enable` do.
    pub(crate) fn asks_for_tls(&self) -> Option<&str> {
        let is_tls_switch = |name: &str| {
            ["clientsecure", "sslclientenable"]
                .iter()
                .any(|end| name.to_ascii_lowercase().replace(['.', '_', '-'], "").ends_with(end))
        };
        self.0
            .iter()
            .map(|(name, _)| name.as_str())
            .find(|name| is_tls_switch(name) && self.is_true(name, false))
    }

    /// Returns the value of a property. An empty one counts as none.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0
            .iter()
            .rev()
            .find(|(known, _)| known == name)
            .map(|(_, value)| value.as_str())
            .filter(|value| !value.is_empty())
    }

    /// Returns a property as `System.getProperty` would: also an empty one, and those of a JVM.
    pub(crate) fn system_property(&self, name: &str) -> Option<String> {
        let given = self.0.iter().rev().find(|(known, _)| known == name);
        given.map(|(_, value)| value.clone()).or_else(|| system::property(name))
    }

    /// Returns whether a property is `true`, ignoring case.
    pub fn is_true(&self, name: &str, default: bool) -> bool {
        self.get(name).map_or(default, |value| trim(value).eq_ignore_ascii_case("true"))
    }

    /// Returns the value of a property that is neither true nor false. Java takes it for false.
    pub fn neither_true_nor_false(&self, name: &str) -> Option<&str> {
        self.get(name).filter(|value| {
            !["true", "false"].iter().any(|known| trim(value).eq_ignore_ascii_case(known))
        })
    }

    /// Returns these properties, with those of `first` as defaults.
    #[must_use]
    pub fn after(self, first: Self) -> Self {
        Self(first.0.into_iter().chain(self.0).collect())
    }
}
