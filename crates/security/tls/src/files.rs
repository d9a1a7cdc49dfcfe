//! Loads key stores and trust stores from files, and detects changes for certificate reloading.

use crate::context::Reload;
use crate::error::{Cause, OptionError};
use crate::options::StoreFile;
use crate::problem::Problem;
use oxkeeper_java_text::bounded;
use oxkeeper_keystore::{Contents, KeyEntry, StoreError, StoreType};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The metadata that shows whether a file has changed. Symbolic links are followed, since
/// Kubernetes updates a secret by swapping the link of a parent directory.
#[derive(Clone, Debug, PartialEq, Eq)]
struct FileStamp {
    path: PathBuf,
    device: u64,
    inode: u64,
    /// The mtime, as seconds and nanoseconds.
    modified: (i64, i64),
    /// The ctime, as seconds and nanoseconds. It changes even if a copy preserves the mtime.
    changed: (i64, i64),
    length: u64,
}

impl FileStamp {
    fn of(path: &Path) -> Option<Self> {
        let path = path.canonicalize().ok()?;
        let data = path.metadata().ok()?;
        Some(Self {
            path,
            device: data.dev(),
            inode: data.ino(),
            modified: (data.mtime(), data.mtime_nsec()),
            changed: (data.ctime(), data.ctime_nsec()),
            length: data.len(),
        })
    }
}

/// A value that is parsed from files, and parsed again when they change.
pub(crate) struct WatchedFiles<T> {
    files: Vec<PathBuf>,
    /// The state of each file at the last attempt to read it; `None` if it was inaccessible.
    stamps: Vec<Option<FileStamp>>,
    /// The result of the last successful read.
    pub value: T,
    /// Why the current content of the files is not in use.
    pub problem: Option<Problem>,
}

impl<T> WatchedFiles<T> {
    pub(crate) fn open(
        files: Vec<PathBuf>,
        read: impl FnOnce() -> Result<T, OptionError>,
    ) -> Result<Self, OptionError> {
        // Record the state of the files before reading them, so that a change during the read is
        // noticed next time.
        let stamps = files.iter().map(|path| FileStamp::of(path)).collect();
        Ok(Self { files, stamps, value: read()?, problem: None })
    }

    /// Reads the files again if they have changed. `read` gets the value in use.
    ///
    /// Files that could not be used are read again even if they have not changed, because the cause
    /// may be outside of them: a certificate that was not valid yet, a lack of file descriptors, or
    /// the content of another store.
    pub(crate) fn refresh<E: Into<Problem>>(
        &mut self,
        read: impl FnOnce(&T) -> Result<T, E>,
    ) -> Reload {
        let stamps: Vec<_> = self.files.iter().map(|path| FileStamp::of(path)).collect();
        let has_changed = stamps != self.stamps;
        if !has_changed && self.problem.is_none() {
            return Reload::Unchanged;
        }

        self.stamps = stamps;
        match read(&self.value).map_err(E::into) {
            Ok(value) => {
                self.value = value;
                self.problem = None;
                Reload::Done
            }
            Err(error) => {
                // Report a failure again only if the files or the error message have changed.
                let previous_message =
                    self.problem.replace(error.clone()).map(|known| known.to_string());
                if has_changed || previous_message != Some(error.to_string()) {
                    Reload::Failed(error)
                } else {
                    Reload::Unchanged
                }
            }
        }
    }
}

impl StoreFile {
    /// All files that [`Self::read_keys`] reads.
    pub(crate) fn files(&self) -> Vec<PathBuf> {
        [&self.path].into_iter().chain(&self.password_file).chain(&self.key_file).cloned().collect()
    }

    pub(crate) fn error(&self, cause: Cause) -> OptionError {
        OptionError { option: self.option.clone(), file: Some(self.path.clone()), cause }
    }

    /// Formats a warning about this store for the log.
    pub(crate) fn remark(&self, text: &str) -> String {
        format!("{}={}: {text}", self.option, self.path.display())
    }

    /// Reads the file with `oxkeeper_keystore::read` or `read_trusted`.
    pub(crate) fn read(
        &self,
        reader: impl Fn(&[u8], &str, Option<StoreType>) -> Result<Contents, StoreError>,
        remarks: &mut Vec<String>,
    ) -> Result<Contents, OptionError> {
        let password_bytes = self.password_file.as_ref().map(|path| {
            bounded::read(path).map_err(|error| OptionError {
                option: self.option.replace(".location", ".passwordPath"),
                file: Some(path.clone()),
                cause: Cause::File(error.kind()),
            })
        });
        let password_bytes = password_bytes.transpose()?;

        let bytes =
            bounded::read(&self.path).map_err(|error| self.error(Cause::File(error.kind())))?;

        let open = |password: &str| reader(&bytes, password, self.kind);
        let contents = match password_bytes {
            Some(file) => oxkeeper_keystore::with_password_file(&file, open),
            None => open(&self.password.0),
        };
        let contents = contents.map_err(|error| self.error(Cause::Store(error)))?;

        remarks.extend(contents.remarks.iter().map(|remark| self.remark(remark)));
        Ok(contents)
    }

    /// Returns the keys that have certificates, and adds warnings to `remarks`.
    pub(crate) fn read_keys(
        &self,
        remarks: &mut Vec<String>,
    ) -> Result<Vec<KeyEntry>, OptionError> {
        let mut contents = self.read(oxkeeper_keystore::read, remarks)?;

        // With `keyLocation`, the store's own file has only the certificates. They become the chain
        // of the first key in the key file.
        if let Some(path) = &self.key_file {
            let chain = contents.trusted;
            let option = self.option.replace(".location", ".keyLocation");
            let key_file = Self { option, path: path.clone(), kind: None, ..self.clone() };
            contents = key_file.read(oxkeeper_keystore::read, remarks)?;
            contents.keys.truncate(1);
            contents.keys.first_mut().ok_or_else(|| key_file.error(Cause::NoKey))?.chain = chain;
        }

        if contents.has_unused_password {
            remarks.push(
                self.remark(
                    "the private key is not encrypted, so the configured password is ignored",
                ),
            );
        }

        contents.keys.retain(|entry| !entry.chain.is_empty());
        Ok(contents.keys)
    }
}
