//! Reads stores from files, and notices when those change.

use crate::error::{Cause, OptionError};
use crate::options::{Options, StoreFile};
use oxkeeper_keystore::{Contents, KeyEntry};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// What a file is recognised by. Symbolic links are followed, since Kubernetes swaps one of a
/// directory above the files.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Mark {
    path: PathBuf,
    device: u64,
    inode: u64,
    modified: (i64, i64),
    length: u64,
}

impl Mark {
    fn of(path: &Path) -> Option<Self> {
        let path = path.canonicalize().ok()?;
        let data = path.metadata().ok()?;
        Some(Self {
            path,
            device: data.dev(),
            inode: data.ino(),
            modified: (data.mtime(), data.mtime_nsec()),
            length: data.len(),
        })
    }
}

/// The files behind some options, as they were at one time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Marks(Vec<Option<Mark>>);

impl Marks {
    pub fn of(options: &Options) -> Self {
        let stores = [&options.key_store, &options.trust_store];
        let files = stores
            .into_iter()
            .flatten()
            .flat_map(|store| [Some(&store.path), store.password_file.as_ref()]);
        Self(files.flatten().map(|path| Mark::of(path)).collect())
    }
}

impl StoreFile {
    pub fn error(&self, cause: Cause) -> OptionError {
        OptionError { option: self.option.clone(), file: Some(self.path.clone()), cause }
    }

    /// Something odd, as a line for the log.
    pub fn remark(&self, text: &str) -> String {
        format!("{}={}: {text}", self.option, self.path.display())
    }

    pub fn read(&self) -> Result<Contents, OptionError> {
        let password = match &self.password_file {
            Some(path) => {
                let text = std::fs::read_to_string(path).map_err(|error| OptionError {
                    option: self.option.replace(".location", ".passwordPath"),
                    file: Some(path.clone()),
                    cause: Cause::File(error.kind()),
                })?;
                text.strip_suffix('\n').unwrap_or(&text).to_owned()
            }
            None => self.password.0.clone(),
        };
        let bytes =
            std::fs::read(&self.path).map_err(|error| self.error(Cause::File(error.kind())))?;
        oxkeeper_keystore::read(&bytes, &password, self.kind)
            .map_err(|error| self.error(Cause::Store(error)))
    }

    /// The keys that have certificates. What is odd about the store, and no error, is added to
    /// `remarks`.
    pub fn read_keys(&self, remarks: &mut Vec<String>) -> Result<Vec<KeyEntry>, OptionError> {
        let mut contents = self.read()?;
        if contents.has_needless_password {
            remarks.push(
                self.remark("the private key is not encrypted, and its password is not used"),
            );
        }
        contents.keys.retain(|entry| !entry.chain.is_empty());
        Ok(contents.keys)
    }
}
