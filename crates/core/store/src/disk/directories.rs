//! The configured paths of `dataDir` and `dataLogDir`.

use crate::names::VERSION_DIRECTORY;
use std::path::PathBuf;

/// The data directories of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Directories {
    /// `dataDir`: snapshots, epochs, `myid`.
    pub data: PathBuf,
    /// `dataLogDir`: logs; the same as `data` unless configured.
    pub log: PathBuf,
}

impl Directories {
    /// Returns one directory for both.
    pub fn single(data: impl Into<PathBuf>) -> Self {
        let data = data.into();
        Self { log: data.clone(), data }
    }

    /// The directory of snapshots and epoch files.
    pub fn snapshots(&self) -> PathBuf {
        self.data.join(VERSION_DIRECTORY)
    }

    /// The directory of the logs.
    pub fn logs(&self) -> PathBuf {
        self.log.join(VERSION_DIRECTORY)
    }
}
