//! Writes trees of files with fixed modes, for installations and packages.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

/// A directory that is being filled. Missing parents of its files are created.
pub(crate) struct StagingDir(pub PathBuf);

impl StagingDir {
    /// Creates the directory, and removes what an earlier run has left in it.
    pub(crate) fn empty(path: PathBuf) -> Result<Self, String> {
        let _ = fs::remove_dir_all(&path);
        fs::create_dir_all(&path).map_err(path_error(&path))?;
        Ok(Self(path))
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    pub(crate) fn subdirectory(&self, name: &str) -> Self {
        Self(self.path(name))
    }

    pub(crate) fn directory(&self, name: &str, mode: u32) -> Result<(), String> {
        let path = self.path(name);
        fs::create_dir_all(&path).map_err(path_error(&path))?;
        set_mode(&path, mode)
    }

    /// Lets `write` make a file under a temporary name, and renames it. A running server keeps the
    /// program that it has, and a reload never finds half of the new one.
    pub(crate) fn make(
        &self,
        name: &str,
        write: impl FnOnce(&Path) -> Result<(), String>,
    ) -> Result<(), String> {
        let (path, temporary) = (self.path(name), self.path(&format!("{name}.new")));
        let parent = path.parent().expect("below the stage");
        fs::create_dir_all(parent).map_err(path_error(parent))?;
        let _ = fs::remove_file(&temporary);
        let made = write(&temporary)
            .and_then(|()| fs::rename(&temporary, &path).map_err(path_error(&path)));
        if made.is_err() {
            let _ = fs::remove_file(&temporary);
        }
        made
    }

    pub(crate) fn put(&self, name: &str, bytes: impl AsRef<[u8]>, mode: u32) -> Result<(), String> {
        self.make(name, |path| {
            fs::write(path, bytes).map_err(path_error(path))?;
            set_mode(path, mode)
        })
    }

    pub(crate) fn copy(&self, from: &Path, name: &str, mode: u32) -> Result<(), String> {
        self.make(name, |path| {
            fs::copy(from, path)
                .map_err(|error| format!("{} to {}: {error}", from.display(), path.display()))?;
            set_mode(path, mode)
        })
    }

    /// Writes a text, which is executable if it begins with `#!`.
    pub(crate) fn text(&self, name: &str, text: &str) -> Result<(), String> {
        self.put(name, text, if text.starts_with("#!") { 0o755 } else { 0o644 })
    }

    pub(crate) fn link(&self, to: impl AsRef<Path>, name: &str) -> Result<(), String> {
        self.make(name, |path| symlink(to, path).map_err(path_error(path)))
    }
}

/// Makes new directories readable for everybody, whatever the caller's umask is.
pub(crate) fn reset_umask() {
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
}

pub(crate) fn set_mode(path: &Path, mode: u32) -> Result<(), String> {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).map_err(path_error(path))
}

/// Adds a path to an error.
pub(crate) fn path_error(path: &Path) -> impl Fn(std::io::Error) -> String {
    move |error| format!("{}: {error}", path.display())
}

pub(crate) fn read(path: &Path) -> Result<String, String> {
    Ok(String::from_utf8_lossy(&fs::read(path).map_err(path_error(path))?).into_owned())
}

/// Replaces the first text of each pair by the second.
pub(crate) fn fill(template: &str, values: &[(&str, &str)]) -> String {
    values.iter().fold(template.to_owned(), |text, (name, value)| text.replace(name, value))
}

/// Lists the entries of a directory, sorted.
pub(crate) fn names_in(directory: &Path) -> Result<Vec<String>, String> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory).map_err(path_error(directory))? {
        names
            .push(entry.map_err(path_error(directory))?.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}

/// Lists all files and links below a directory, sorted and relative to it. Files and directories
/// with one of the names in `except` are left out.
pub(crate) fn files_below(directory: &Path, except: &[&str]) -> Result<Vec<String>, String> {
    let mut files = Vec::new();
    for name in names_in(directory)?.into_iter().filter(|name| !except.contains(&name.as_str())) {
        let path = directory.join(&name);
        if path.is_dir() && !path.is_symlink() {
            files.extend(files_below(&path, except)?.iter().map(|file| format!("{name}/{file}")));
        } else {
            files.push(name);
        }
    }
    Ok(files)
}
