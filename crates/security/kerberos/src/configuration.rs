//! Keeps the last valid `krb5.conf` active in a running server.
//!
//! The system's GSSAPI library parses its files again for each authentication, and fails if one is
//! broken. It is therefore given in-memory copies, with all includes resolved. A copy is replaced
//! only after the changed files have been validated.

use crate::context::c_string;
use crate::library::Library;
use crate::memory_file::MemoryFile;
use crate::{KerberosError, Profile, krb5};

/// The files that the library reads. It must outlive all uses of the library.
pub struct Configuration {
    /// The path of the in-memory file with the realm and KDCs from system properties, if set.
    overrides: Option<String>,
    /// The path of each original file, with its active copy.
    copies: Vec<(String, MemoryFile)>,
}

/// The settings that a configuration must not lose. The library accepts a missing, empty or
/// truncated file without an error, so a change is also checked against these.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Essentials {
    /// The files that have settings.
    pub files: Vec<String>,
    /// Whether `default_realm` is set.
    pub has_default_realm: bool,
    /// Whether a KDC is listed, or may be looked up in DNS.
    pub has_kdc: bool,
}

impl Essentials {
    /// Checks that the files and their includes can be read.
    pub fn check_readable(&self) -> Result<(), String> {
        self.files.iter().try_for_each(|file| Profile::flatten(file.as_ref(), true).map(drop))
    }
}

impl Configuration {
    /// Returns `None` if a file cannot be copied. The library must then read the originals, and
    /// report what is wrong with them.
    pub(crate) fn copy(overrides: Option<String>, files: Vec<String>) -> Option<Self> {
        // The library expands `~` in a path, but this code does not, so it cannot copy that file.
        if files.iter().any(|file| file.starts_with("~/")) {
            return None;
        }

        let mut copies = Vec::new();
        for file in files {
            let content = Profile::flatten(file.as_ref(), false).ok()?;
            copies.push((file, MemoryFile::new(content.as_bytes()).ok()?));
        }
        Some(Self { overrides, copies })
    }

    /// Returns the value for `KRB5_CONFIG`.
    pub(crate) fn paths(&self) -> String {
        let copies = self.copies.iter().map(|(_, copy)| copy.path());
        self.overrides.as_deref().into_iter().chain(copies).collect::<Vec<_>>().join(":")
    }

    /// Returns what the active configuration provides.
    pub fn essentials(&self) -> Essentials {
        let used = self.copies.iter().filter(|(_, copy)| !copy.content().is_empty());
        let contents: Vec<&[u8]> = used.clone().map(|(_, copy)| copy.content()).collect();
        let profile = Profile::parse(&contents.concat());
        let has_overrides = self.overrides.is_some();
        Essentials {
            files: used.map(|(file, _)| file.clone()).collect(),
            has_default_realm: has_overrides
                || profile.libdefaults_value("default_realm").is_some(),
            has_kdc: has_overrides || profile.can_locate_kdc(),
        }
    }

    /// Reads the files again, and activates them if they are valid and provide what is `required`.
    /// Returns whether they have changed.
    ///
    /// # Errors
    /// Which file is broken, and why. The previous configuration stays active.
    pub fn refresh(&mut self, required: &Essentials) -> Result<bool, String> {
        let mut candidate = Self { overrides: self.overrides.clone(), copies: Vec::new() };
        let mut has_changed = false;
        for (file, active) in &self.copies {
            let content = Profile::flatten(file.as_ref(), required.files.contains(file))?;
            has_changed |= content.as_bytes() != active.content();
            let copy = MemoryFile::new(content.as_bytes())
                .map_err(|error| format!("cannot copy {file}: {error}"))?;
            candidate.copies.push((file.clone(), copy));
        }

        if let Some(fault) = candidate.fault(required).map_err(|error| error.to_string())? {
            let files: Vec<&str> = self.copies.iter().map(|(file, _)| file.as_str()).collect();
            return Err(format!("{} or an included file: {fault}", files.join(", ")));
        }

        if has_changed {
            for ((file, active), (_, copy)) in self.copies.iter_mut().zip(candidate.copies) {
                active.replace(copy).map_err(|error| format!("cannot copy {file}: {error}"))?;
            }
        }
        Ok(has_changed)
    }

    /// Returns why this configuration must not be activated: the library rejects it, or it lacks
    /// something that is `required`.
    fn fault(&self, required: &Essentials) -> Result<Option<String>, KerberosError> {
        let calls = Library::get()?.open()?;
        let found = self.essentials();
        let loss = if required.has_default_realm && !found.has_default_realm {
            Some("default_realm is no longer set")
        } else if required.has_kdc && !found.has_kdc {
            Some("no kdc is listed, and dns_lookup_kdc is off")
        } else {
            None
        };
        Ok(krb5::configuration_error(&calls, &c_string(&self.paths())?).or(loss.map(str::to_owned)))
    }
}
