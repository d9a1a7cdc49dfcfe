//! A small file system that a test can fill. Needs root.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

const DEFAULT_SIZE_MIB: u32 = 16;

#[derive(Clone, Copy, Debug)]
pub enum FileSystem {
    Tmpfs,
    Overlay,
    Ext4,
    Xfs,
}

/// A mounted file system, unmounted when dropped.
pub struct SmallDisk {
    pub path: PathBuf,
    /// The tmpfs that holds the layers of an overlay.
    layers: Option<Box<SmallDisk>>,
}

impl SmallDisk {
    /// Mounts a tmpfs of 16 MiB.
    pub fn mount(path: PathBuf) -> SmallDisk {
        SmallDisk::with_size(path, DEFAULT_SIZE_MIB)
    }

    /// Mounts a tmpfs.
    pub fn with_size(path: PathBuf, size_mib: u32) -> SmallDisk {
        SmallDisk::run_mount(path, "tmpfs", &format!("size={size_mib}m"), Path::new("tmpfs"))
    }

    /// Mounts any kind of file system. Its image or its layers are created beside `path`.
    pub fn with_file_system(path: PathBuf, file_system: FileSystem) -> SmallDisk {
        match file_system {
            FileSystem::Tmpfs => SmallDisk::mount(path),
            FileSystem::Overlay => SmallDisk::mount_overlay(path),
            FileSystem::Ext4 => SmallDisk::mount_image(path, "ext4", 32),
            // The minimum of mkfs.xfs. The image is sparse.
            FileSystem::Xfs => SmallDisk::mount_image(path, "xfs", 320),
        }
    }

    fn mount_overlay(path: PathBuf) -> SmallDisk {
        let layers = SmallDisk::mount(path.with_extension("layers"));
        let options = ["lower", "upper", "work"].map(|name| {
            let layer = layers.path.join(name);
            fs::create_dir(&layer).expect("a layer");
            format!("{name}dir={}", layer.display())
        });
        let mut disk =
            SmallDisk::run_mount(path, "overlay", &options.join(","), Path::new("overlay"));
        disk.layers = Some(Box::new(layers));
        disk
    }

    /// Creates a file system in a sparse image beside `path`, and mounts it.
    pub fn mount_image(path: PathBuf, kind: &str, size_mib: u64) -> SmallDisk {
        let image = path.with_extension("image");
        File::create(&image).and_then(|file| file.set_len(size_mib << 20)).expect("an image");
        run(Command::new(format!("mkfs.{kind}")).arg("-q").arg(&image));
        SmallDisk::run_mount(path, kind, "loop", &image)
    }

    fn run_mount(path: PathBuf, kind: &str, options: &str, source: &Path) -> SmallDisk {
        fs::create_dir_all(&path).expect("a mount point");
        run(Command::new("mount").args(["-t", kind, "-o", options]).arg(source).arg(&path));
        SmallDisk { path, layers: None }
    }

    /// Limits the number of inodes of a tmpfs.
    pub fn limit_inodes(&self, count: u32) {
        let options = format!("remount,nr_inodes={count}");
        run(Command::new("mount").args(["-o", &options]).arg(&self.path));
    }

    /// Makes ext4 read-only even for open files, as a device error does, but without losing data.
    pub fn abort(&self) {
        run(Command::new("sync").arg("-f").arg(&self.path));
        run(Command::new("mount").args(["-o", "remount,abort"]).arg(&self.path));
    }

    /// Unmounts an image and mounts it again, which undoes [`Self::abort`].
    pub fn remount_image(&self) {
        let image = self.path.with_extension("image");
        run(Command::new("umount").arg(&self.path));

        // A mount namespace that was created meanwhile keeps the aborted file system alive, and
        // `mount` would reuse its loop device for the same inode.
        let copy = self.path.with_extension("copy");
        run(Command::new("cp").arg("--sparse=always").arg(&image).arg(&copy));
        fs::rename(copy, &image).expect("mv");

        run(Command::new("mount").args(["-o", "loop"]).arg(image).arg(&self.path));
    }

    fn ballast(&self) -> PathBuf {
        self.path.join("ballast")
    }

    /// Fills the disk completely.
    pub fn fill(&self) {
        let mut file =
            File::options().create(true).append(true).open(self.ballast()).expect("ballast");
        for size in [1 << 20, 1 << 12, 1] {
            let block = vec![1; size];
            loop {
                match file.write(&block) {
                    Ok(_) => {}
                    Err(error) if error.kind() == ErrorKind::StorageFull => break,
                    Err(error) => panic!("{error}"),
                }
            }
        }
    }

    pub fn is_filled(&self) -> bool {
        self.ballast().exists()
    }

    pub fn free_space(&self) {
        fs::remove_file(self.ballast()).expect("ballast");
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.path).status();
    }
}

fn run(command: &mut Command) {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?} failed; this test needs root: {stderr}");
}
