//! Downloads the binaries of the cluster.

use std::fs;
use std::process::Command;

use crate::clients::directory;
use crate::process::{execute, output};
use crate::stage::{StagingDir, names_in};

const CONDA_PACKAGES: [&str; 6] = [
    "kubernetes-server=1.34",
    "kubernetes-node=1.34",
    "kubernetes-client=1.34",
    "kubernetes-helm=4",
    "etcd",
    "coredns",
];

/// These are only unpacked: installing them would start containerd on the host.
const DEBIAN_PACKAGES: [&str; 3] = ["containerd", "runc", "containernetworking-plugins"];

const BINARY_DIRECTORIES: [&str; 4] =
    ["conda/bin", "debian/usr/bin", "debian/usr/sbin", "debian/usr/lib/cni"];

/// Downloads the packages, unless an earlier run has.
pub(crate) fn fetch() -> Result<(), String> {
    let wanted = [&CONDA_PACKAGES[..], &DEBIAN_PACKAGES].concat().join(" ");
    if fs::read_to_string(directory("cluster/made-from")).is_ok_and(|made| made == wanted) {
        return Ok(());
    }
    let tools = StagingDir::empty(directory("cluster"))?;
    execute(Command::new("apt-get").args(["-qq", "update"]))?;
    output(Command::new("apt-get").arg("download").args(DEBIAN_PACKAGES).current_dir(&tools.0))?;
    for package in names_in(&tools.0)? {
        execute(Command::new("dpkg-deb").args(["-x", &package, "debian"]).current_dir(&tools.0))?;
    }
    let mut create = Command::new("micromamba");
    create.args(["create", "-y", "-q", "--override-channels", "-c", "conda-forge", "-p"]);
    execute(create.arg(tools.path("conda")).args(CONDA_PACKAGES))?;
    tools.text("made-from", &wanted)
}

/// Puts all binaries into one directory, as hard links where the file system allows it.
pub(crate) fn copy_to(bin: &StagingDir) -> Result<(), String> {
    bin.directory("", 0o755)?;
    for source in BINARY_DIRECTORIES.map(|name| directory("cluster").join(name)) {
        for name in names_in(&source)? {
            let file = source.join(&name);
            fs::hard_link(&file, bin.path(&name)).or_else(|_| bin.copy(&file, &name, 0o755))?;
        }
    }
    Ok(())
}
