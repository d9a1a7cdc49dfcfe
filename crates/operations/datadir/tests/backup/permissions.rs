//! Copies are no more open than their source.

use super::{Server, back_up, build, files};
use oxkeeper_datadir::restore::{self, AllowedContent, Point};
use oxkeeper_store::Directories;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

fn chmod(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode()
}

#[test]
fn copies_deny_what_a_source_file_or_directory_denies() {
    for (restricted, source_mode, denied) in [
        ("parent", 0o700, 0o077),
        ("parent/data", 0o750, 0o027),
        ("parent/data/version-2", 0o744, 0o077),
        ("parent/data/version-2/log.1", 0o640, 0o027),
        ("parent/data/version-2/snapshot.0", 0o604, 0o077),
    ] {
        let scratch = tempfile::tempdir().unwrap();
        chmod(scratch.path(), 0o755);
        let [data, backup, target] =
            ["parent/data", "backup", "target"].map(|name| scratch.path().join(name));
        let data = Directories::single(data);
        Server::start(&data, 0).create(3);
        chmod(&scratch.path().join(restricted), source_mode);

        back_up(&data, &backup);
        let copies = backup.join("version-2");
        for name in files(&backup) {
            assert_eq!(mode(&copies.join(&name)) & denied, 0, "{restricted}: {name}");
        }

        let mut restored = build(&backup, Point::End).unwrap();
        let written =
            restore::write(&mut restored, &Directories::single(target), AllowedContent::default());
        assert_eq!(mode(&written.unwrap()) & denied, 0, "{restricted}");

        // As 0.4.0 left it.
        chmod(&copies, 0o755);
        back_up(&data, &backup);
        assert_eq!(mode(&copies) & denied, 0, "{restricted}");
    }
}
