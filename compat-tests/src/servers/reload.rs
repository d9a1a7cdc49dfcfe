//! Reloads our server as an operator does, and replaces the binary that it reloads.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};

use crate::servers::subject::{Server, oxkeeper_binary};
use crate::servers::tools::{Outcome, run_oxkeeper};

/// Exit code of `oxkeeper reload` if the configuration or the new binary is broken.
pub const EXIT_INVALID: i32 = 1;
/// Exit code of `oxkeeper reload` if it takes a restart.
pub const EXIT_RESTART_REQUIRED: i32 = 3;
/// Exit code of `oxkeeper reload` if the server has exited meanwhile.
pub const EXIT_NO_RESULT: i32 = 5;

/// Runs `oxkeeper reload`, which waits for the result.
pub fn try_reload(process: u32) -> Outcome {
    run_oxkeeper(&["reload", "--pid", &process.to_string()], Path::new("/"))
}

/// Reloads a server, and returns the line with the result.
///
/// # Panics
/// If the reload is refused or fails.
#[track_caller]
pub fn reload(server: &Server) -> String {
    let outcome = try_reload(server.process_id());
    assert_eq!(outcome.code, Some(0), "{outcome:?}\n{}", server.log_tail());
    outcome.output
}

/// Reloads a server unless a session is too short for the pause. Returns whether it was reloaded.
///
/// # Panics
/// If the reload fails, or is refused for another reason.
pub fn reload_if_possible(process: u32) -> bool {
    let outcome = try_reload(process);
    let is_too_short =
        outcome.code == Some(EXIT_RESTART_REQUIRED) && outcome.errors.contains("session timeout");
    assert!(outcome.code == Some(0) || is_too_short, "{outcome:?}");
    !is_too_short
}

/// Sorts the lists of children in a line of a transcript. Their order is that of a hash table, and
/// changes when the tree is loaded from a snapshot: by a reload as by a restart, ZooKeeper's too.
pub fn sort_children(line: &mut String) {
    let sorted = |part: &str| {
        let Some((list, rest)) = part.split_once('}') else { return part.to_owned() };
        let mut names: Vec<&str> = list.split(' ').collect();
        names.sort_unstable();
        format!("{}}}{rest}", names.join(" "))
    };
    *line = line.split('{').map(sorted).collect::<Vec<_>>().join("{");
}

/// The path by which a server is started, and so the place of the binary that it reloads.
pub struct Installation {
    pub path: PathBuf,
}

impl Installation {
    /// Gives a server that has not started yet a binary of its own, as a link to ours.
    pub fn of(server: &mut Server) -> Installation {
        let directory = server.directory.join("bin");
        fs::create_dir_all(&directory).expect("writable");
        let installation = Installation { path: directory.join("oxkeeper") };
        installation.link(&oxkeeper_binary());
        server.binary = Some(installation.path.clone());
        installation
    }

    /// Replaces the binary by a link to another one.
    pub fn link(&self, binary: &Path) {
        self.replace(|new| symlink(binary, new).expect("writable"));
    }

    /// Replaces the binary by a file with this content and mode.
    pub fn write(&self, content: &[u8], mode: u32) {
        self.replace(|new| {
            let source = new.with_extension("content");
            fs::write(&source, content).expect("writable");
            // A child that another test has just forked may hold this descriptor for a moment, and
            // a file that is open for writing cannot be executed. So another process writes it.
            let copied = std::process::Command::new("cp").args([&source, new]).status();
            assert!(copied.expect("cp runs").success());
            fs::remove_file(source).expect("written");
            fs::set_permissions(new, fs::Permissions::from_mode(mode)).expect("ours");
        });
    }

    /// Renames a new file over the old one, as package managers do.
    fn replace(&self, make: impl FnOnce(&Path)) {
        let new = self.path.with_extension("new");
        make(&new);
        fs::rename(new, &self.path).expect("writable");
    }
}
