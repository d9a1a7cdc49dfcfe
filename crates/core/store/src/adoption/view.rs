//! Shows a tool the files of an unfinished adoption as a start would leave them
//! (`tools-see-the-start`). Read as they are, they can look like an older or an empty state.

use super::execute_plan;
use crate::disk::{Disk as _, DiskRef, DryRunDisk, Entry};
use crate::names;
use oxkeeper_proto::mutant;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The names that the files of two `version-2` directories have once their plan is executed.
pub struct FinishedView {
    disk: DiskRef,
    /// The result of the plan; `None` without one.
    finished: Option<Arc<DryRunDisk>>,
}

impl FinishedView {
    /// Executes the plan in memory, if there is one.
    ///
    /// # Errors
    /// The plan, a directory or a log cannot be read.
    pub fn of(disk: &DiskRef, snapshots: &Path, logs: &Path) -> io::Result<Self> {
        let plan = snapshots.join(names::ADOPTION_PLAN);
        if !disk.exists(&plan)? || mutant!(ToolIgnoresPlan) {
            return Ok(Self { disk: disk.clone(), finished: None });
        }

        let finished = DryRunDisk::over(disk.clone());
        execute_plan(&(finished.clone() as DiskRef), snapshots, logs, || Ok(()))?;
        Ok(Self { disk: disk.clone(), finished: Some(finished) })
    }

    /// Lists a directory with the final names.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn list(&self, directory: &Path) -> io::Result<Vec<Entry>> {
        match &self.finished {
            Some(finished) => finished.list(directory),
            None => self.disk.list(directory),
        }
    }

    /// Returns where the file with this final path is now. A file that the plan has set aside, or
    /// that does not exist, gets a path at which there is none.
    pub fn stored_path(&self, path: &Path) -> PathBuf {
        match &self.finished {
            Some(finished) => finished.source_of(path).unwrap_or_default(),
            None => path.to_owned(),
        }
    }
}
