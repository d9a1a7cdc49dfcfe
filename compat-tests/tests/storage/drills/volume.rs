//! A `dataDir` or `dataLogDir` on a small disk of its own, and the shell commands that change it.

use std::fs;
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::process::Command;

use oxkeeper_compat_tests::environment::small_disk::SmallDisk;
use oxkeeper_testkit::wait_until;

use crate::drills::plan::{Access, Files, Wipe};

/// The servers run as `nobody`, because permissions do not bind root.
pub(super) const SERVER_UID: u32 = 65534;
/// Enough that only the operator fills a disk.
const DISK_MIB: u32 = 128;

pub(super) struct Volume {
    pub disk: SmallDisk,
    pub directory: PathBuf,
    /// Set while the directory belongs to root.
    pub restriction: Option<Access>,
    names_used: u32,
}

impl Volume {
    pub(super) fn mount(path: PathBuf) -> Volume {
        let disk = SmallDisk::with_size(path, DISK_MIB);
        let directory = disk.path.join("zookeeper");
        let mut volume = Volume { disk, directory, restriction: None, names_used: 0 };
        volume.create_directory();
        volume
    }

    pub(super) fn version_2(&self) -> PathBuf {
        self.directory.join("version-2")
    }

    pub(super) fn free(&self) {
        if self.disk.is_filled() {
            self.disk.free_space();
        }
    }

    pub(super) fn rename(&mut self) {
        let target = self.unused_path("moved");
        fs::rename(&self.directory, &target).expect("mv");
        self.directory = target;
    }

    pub(super) fn set_restriction(&mut self, restriction: Option<Access>) {
        self.restriction = restriction;
        let owner = if restriction.is_some() { 0 } else { SERVER_UID };
        let mode = if restriction == Some(Access::Denied) { "o=" } else { "o=rX" };
        run_until_success(
            Command::new("chown").args(["-R", &format!("{owner}:{owner}")]).arg(&self.directory),
        );
        run_until_success(Command::new("chmod").args(["-R", mode]).arg(&self.directory));
    }

    pub(super) fn wipe(&mut self, wipe: Wipe) {
        match wipe {
            Wipe::RenameVersion2 if self.version_2().exists() => {
                fs::rename(self.version_2(), self.unused_path("saved")).expect("mv");
            }
            Wipe::RenameVersion2 => {}
            Wipe::ReplaceDirectories => {
                run_until_success(Command::new("rm").arg("-rf").arg(&self.directory));
                self.create_directory();
            }
        }
    }

    /// Returns whether there was anything to delete.
    pub(super) fn delete(&self, files: Files) -> bool {
        let paths = self.find(files);
        run_until_success(Command::new("rm").arg("-rf").args(&paths));
        !paths.is_empty()
    }

    pub(super) fn hard_link(&mut self) {
        let target = self.unused_path("linked");
        run_until_success(Command::new("cp").arg("-alfT").arg(&self.directory).arg(target));
    }

    pub(super) fn copy_into(&self, target: &Path) {
        run_until_success(Command::new("cp").arg("-rT").arg(&self.directory).arg(target));
    }

    pub(super) fn find(&self, files: Files) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.version_2()).into_iter().flatten().flatten();
        let paths = entries.map(|entry| entry.path());
        let with_zxid = |path: PathBuf, prefix| {
            let digits = path.file_name()?.to_str()?.strip_prefix(prefix)?;
            Some((u64::from_str_radix(digits, 16).ok()?, path))
        };
        let path = match files {
            Files::All => return paths.collect(),
            Files::Newest(prefix) => paths.filter_map(|it| with_zxid(it, prefix)).max().unzip().1,
            Files::Oldest(prefix) => paths.filter_map(|it| with_zxid(it, prefix)).min().unzip().1,
            Files::Named(name) => Some(self.version_2().join(name)),
            Files::Version2 => Some(self.version_2()),
        };
        path.into_iter().filter(|path| path.exists()).collect()
    }

    /// Returns the rescue snapshots. If `version-2` was unusable, they are in one of its parents.
    pub(super) fn rescue_snapshots(&self) -> Vec<PathBuf> {
        let places = [self.version_2(), self.directory.clone(), self.disk.path.clone()];
        let entries = places.iter().flat_map(fs::read_dir).flatten().flatten();
        let is_rescue = |entry: &fs::DirEntry| {
            entry.file_name().to_string_lossy().starts_with("oxkeeper.rescue.snapshot.")
        };
        entries.filter(is_rescue).map(|entry| entry.path()).collect()
    }

    fn create_directory(&mut self) {
        fs::create_dir_all(&self.directory).expect("mkdir");
        chown(&self.directory, Some(SERVER_UID), Some(SERVER_UID)).expect("chown");
        self.restriction = None;
    }

    fn unused_path(&mut self, stem: &str) -> PathBuf {
        self.names_used += 1;
        self.disk.path.join(format!("{stem}-{}", self.names_used))
    }
}

/// Repeats a recursive command, which fails if the server creates or renames a file meanwhile.
fn run_until_success(command: &mut Command) {
    wait_until(format!("{command:?}"), || command.output().expect("coreutils").status.success());
}
