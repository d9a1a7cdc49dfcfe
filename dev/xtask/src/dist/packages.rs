//! Debian packages and RPMs. They are built by the same `debian/rules` and spec as in the source
//! tarball, which are only told to take the programs that exist already.

use std::fs;
use std::process::Command;

use super::{Dist, VERSION, ZOOKEEPER_VERSION};
use crate::install::notices::{self, Notices};
use crate::prerequisites::is_in_path;
use crate::process::output;
use crate::stage::{StagingDir, files_below, fill, names_in, path_error, read};

/// The spec, in the repository and in the source tarball.
pub(super) const SPEC: &str = "packaging/rpm/oxkeeper.spec";

/// Writes the directory `debian`.
pub(super) fn write_debian(dist: &Dist, to: &StagingDir) -> Result<(), String> {
    let (from, debian) = (dist.root.join("packaging/deb"), to.subdirectory("debian"));
    for name in files_below(&from, &["environment", "zkEnv.sh"])? {
        let text = fill(&read(&from.join(&name))?, &[("@ZOOKEEPER@", ZOOKEEPER_VERSION)]);
        // debhelper looks for a package's `postinst` in `debian/PACKAGE.postinst`.
        debian.text(&name.replace("oxkeeper/", "oxkeeper."), &text)?;
    }
    let changelog = format!(
        "oxkeeper ({VERSION}-1) unstable; urgency=medium\n\n  * Oxkeeper {VERSION}. The upstream \
         changelog lists the changes.\n\n -- The Oxkeeper project <oxkeeper@example.org>  {}\n",
        dist.date("-R")?
    );
    debian.text("changelog", &changelog)
}

/// Writes the spec, with this version and the licences of what is linked.
pub(super) fn write_spec(dist: &Dist, to: &StagingDir) -> Result<(), String> {
    let licences = |package| {
        Notices::of(&dist.root, package, dist.build.arch).map(|notices| notices.expression())
    };
    let values = [
        ("@VERSION@", VERSION),
        ("@ZOOKEEPER@", ZOOKEEPER_VERSION),
        ("@DATE@", &dist.date("+%a %b %d %Y")?),
        ("@PROGRAM_LICENCES@", &licences(notices::PROGRAM)?),
        ("@LIBRARY_LICENCES@", &licences(notices::C_LIBRARY)?),
    ];
    to.text(SPEC, &fill(&read(&dist.root.join(SPEC))?, &values))
}

pub(super) fn deb(dist: &mut Dist) -> Result<(), String> {
    let (stage, mut command) = prepare(dist, "dpkg-buildpackage", ("dh", "debhelper"))?;
    let tree = stage.subdirectory(TREE);
    write_debian(dist, &tree)?;
    if dist.build.uses_sysroot {
        tree.text("debian/shlibs.local", &crate::sysroot::debian_dependencies())?;
    }
    command.args(["--no-check-builddeps", "--rules-target=binary"]);
    command.env("DEB_BUILD_OPTIONS", "noautodbgsym");
    command.env("DPKG_DEB_COMPRESSOR_TYPE", if dist.is_quick { "gzip" } else { "xz" });
    command.env("DPKG_DEB_COMPRESSOR_LEVEL", if dist.is_quick { "1" } else { "6" });
    if !dist.build.arch.is_native() {
        command.args(["--host-arch", dist.build.arch.debian_name()]);
    }
    if !tree.path("libraries").exists() {
        command.arg("--build-profiles=pkg.oxkeeper.nocapi");
    }
    output(&mut command)?;
    collect(dist, &stage, ".deb")
}

pub(super) fn rpm(dist: &mut Dist) -> Result<(), String> {
    let (stage, mut command) = prepare(dist, "rpmbuild", ("rpmbuild", "rpm"))?;
    let tree = stage.subdirectory(TREE);
    write_spec(dist, &tree)?;
    command.args(["-bb", "--build-in-place", "--nodeps", SPEC]);
    for (name, value) in [
        ("_topdir", &*stage.0.to_string_lossy()),
        ("_rpmdir", &stage.0.to_string_lossy()),
        ("_rpmfilename", "%%{NAME}-%%{VERSION}-%%{RELEASE}.%%{ARCH}.rpm"),
        ("_binary_payload", if dist.is_quick { "w1.gzdio" } else { "w9.gzdio" }),
        ("use_source_date_epoch_as_buildtime", "1"),
        ("clamp_mtime_to_source_date_epoch", "1"),
        ("_buildhost", "oxkeeper"),
    ] {
        command.arg("--define").arg(format!("{name} {value}"));
    }
    if !dist.build.arch.is_native() {
        command.args(["--target", &format!("{}-linux", dist.build.arch.0)]);
    }
    if !tree.path("libraries").exists() {
        command.args(["--without", "capi"]);
    }
    output(&mut command)?;
    collect(dist, &stage, ".rpm")
}

/// The directory of a stage that stands for the unpacked sources.
const TREE: &str = "tree";

/// Builds what the packages contain, and returns their stage and the command of their tool. That
/// finds the programs through links, whose names need no quotes for make, rpm or a shell.
fn prepare(
    dist: &mut Dist,
    tool: &str,
    (needed, package): (&str, &str),
) -> Result<(StagingDir, Command), String> {
    if !is_in_path(needed) {
        return Err(format!("{needed} is missing; Debian has it in the package {package}"));
    }
    let stage = dist.stage(tool)?;
    let tree = stage.subdirectory(TREE);
    tree.link(std::env::current_exe().map_err(|error| format!("xtask: {error}"))?, "xtask")?;
    tree.link(dist.build.program(&dist.root)?, "program")?;
    let libraries = match dist.is_prebuilt {
        true => dist.build.existing_libraries()?,
        false => Some(dist.build.libraries(&dist.root)?),
    };
    match libraries {
        Some(libraries) => tree.link(libraries, "libraries")?,
        None => println!("skipped the C library's packages: name its directory with --libraries"),
    }
    let mut command = Command::new(tool);
    command.current_dir(&tree.0).env("SOURCE_DATE_EPOCH", &dist.epoch_seconds);
    command.env("XTASK", "./xtask");
    command.env("XTASK_FLAGS", "--program program --libraries libraries --strip");
    Ok((stage, command))
}

/// Moves the finished packages to the output directory.
fn collect(dist: &Dist, stage: &StagingDir, extension: &str) -> Result<(), String> {
    for name in names_in(&stage.0)?.iter().filter(|name| name.ends_with(extension)) {
        let package = dist.out.join(name);
        fs::rename(stage.path(name), &package).map_err(path_error(&package))?;
        println!("{}", package.display());
    }
    Ok(())
}
