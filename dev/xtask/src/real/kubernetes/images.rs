//! Builds the image archives that the cluster imports. It has no registry.

use std::path::{Path, PathBuf};
use std::process::Command;

use oxkeeper_testkit::released::{self, PREVIOUS_VERSION};
use serde_json::json;

use crate::arch::Arch;
use crate::clients::target;
use crate::dist;
use crate::process::{cargo, execute};
use crate::stage::StagingDir;

/// The release that the upgrade starts from.
pub(super) struct Previous {
    pub sources: PathBuf,
    pub image: PathBuf,
}

/// Runs `dist`, and returns the plain image and the one with Kerberos.
pub(super) fn current(
    root: &Path,
    out: &StagingDir,
    options: &[String],
) -> Result<[PathBuf; 2], String> {
    let out = StagingDir::empty(out.path("dist"))?;
    let fixed = ["image", "kerberos-image", "--quick", "--out", &out.0.to_string_lossy()]
        .map(str::to_owned);
    dist::run(root, &[&fixed, options].concat())?;
    let version = env!("CARGO_PKG_VERSION");
    Ok(["", "-kerberos"].map(|kind| out.path(&format!("oxkeeper-{version}{kind}-image.tar"))))
}

/// Unpacks the previous release from the history, and runs its own `dist`.
pub(super) fn previous(root: &Path, program: Option<&Path>) -> Result<Previous, String> {
    let sources = StagingDir(released::unpack(root, &target()));

    let mut dist = cargo(&sources.0);
    dist.args(["xtask", "dist", "image", "--quick"]).env_remove("CARGO_TARGET_DIR");
    // That release fails on a library without a Debian package, such as a newer GCC's libgcc_s.
    dist.env("LD_LIBRARY_PATH", format!("/lib/{}-linux-gnu", Arch::NATIVE.0));
    let program = program.map_or_else(|| released::previous(root, &target()), Path::to_owned);
    execute(dist.arg("--program").arg(program))?;
    let image = sources.path(&format!("target/dist/oxkeeper-{PREVIOUS_VERSION}-image.tar"));
    Ok(Previous { sources: sources.0, image })
}

/// Builds the image whose process holds the namespaces of each pod, in the format of `docker save`.
pub(super) fn pause(out: &StagingDir) -> Result<PathBuf, String> {
    let stage = StagingDir::empty(out.path("pause"))?;
    let tar =
        |arguments: &[&str]| execute(Command::new("tar").args(arguments).current_dir(&stage.0));
    tar(&["-cf", "layer.tar", "-C", "/bin", "busybox"])?;
    let layer = format!("sha256:{}", dist::digest(&stage.path("layer.tar"))?);
    let configuration = json!({
        "architecture": Arch::NATIVE.debian_name(),
        "os": "linux",
        "config": { "Entrypoint": ["/busybox", "sleep", "365d"] },
        "rootfs": { "type": "layers", "diff_ids": [layer] },
    });
    let manifest =
        json!([{ "Config": "config.json", "RepoTags": ["pause:1"], "Layers": ["layer.tar"] }]);
    stage.text("config.json", &configuration.to_string())?;
    stage.text("manifest.json", &manifest.to_string())?;
    tar(&["-cf", "image.tar", "manifest.json", "config.json", "layer.tar"])?;
    Ok(stage.path("image.tar"))
}
