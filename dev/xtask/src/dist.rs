//! `cargo xtask dist`: builds everything that is published, in `target/dist`. [`crate::install`]
//! decides which files there are; each module here wraps them in one format. Times, owners and the
//! order of files are fixed, so builds are reproducible.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::arch::Arch;
use crate::build::{self, Build};
use crate::clients::target;
use crate::debian_source;
use crate::install::{Layout, Request};
use crate::process::{output, text};
use crate::stage::{self, StagingDir, names_in, path_error};

mod debian_sources;
mod image;
mod packages;
mod source;

use debian_sources::BundledSources;
pub(crate) use image::digest;

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// Default of `SOURCE_DATE_EPOCH`: the date of this version's release.
const RELEASED_EPOCH_SECONDS: u64 = 1_799_452_800;
/// Version of ZooKeeper that the packages provide. It is above every 3.8 and 3.9 of Debian and Red
/// Hat.
pub(crate) const ZOOKEEPER_VERSION: &str = "3.9.7";

pub(crate) const USAGE: &str = "\
kinds; without one, all:
  source                  the sources with all crates, for dpkg-buildpackage and rpmbuild
  tarball, static         the layout of Apache's tarball, with the usual or the static program
  deb, rpm                the server and the C library
  image, debug-image      OCI images, without and with a shell
  kerberos-image          the OCI image with the GSSAPI library
  debian-sources          downloads the source of the Debian packages in the kinds before it
options:
  --out DIR               write there instead of target/dist
  --quick                 compress less
  --host-glibc            link against this machine's glibc instead of 2.17, as without micromamba
  --static-program FILE   take this static program for the images and the static tarball
  --build-static          build the static program also if --program is given";

type Kind = fn(&mut Dist) -> Result<(), String>;

const KINDS: &[(&str, Kind)] = &[
    ("source", source::tarball),
    ("tarball", Dist::tarball),
    ("static", Dist::static_tarball),
    ("deb", packages::deb),
    ("rpm", packages::rpm),
    ("image", image::plain),
    ("debug-image", image::with_shell),
    ("kerberos-image", image::with_kerberos),
    ("debian-sources", debian_sources::archive),
];

/// Inputs and settings of the packages.
struct Dist {
    root: PathBuf,
    out: PathBuf,
    build: Build,
    /// Whether `--program` was given. Then nothing is compiled unless an option asks for it.
    is_prebuilt: bool,
    builds_static: bool,
    static_program: Option<PathBuf>,
    bundled: BundledSources,
    is_quick: bool,
    epoch_seconds: String,
}

/// Builds the named kinds of packages, or all; see [`USAGE`].
///
/// # Errors
/// If a build fails.
pub(crate) fn run(root: &Path, arguments: &[String]) -> Result<(), String> {
    // Each of several targets gets a run of its own.
    let mut targets = (0..arguments.len()).filter(|index| arguments[*index] == "--target");
    if let (Some(first), Some(_)) = (targets.next(), targets.next()) {
        let (option, others) = (&arguments[first..first + 2], &arguments[first + 2..]);
        let others = [&arguments[..first], others].concat();
        // Of several --target, a run takes the last.
        run_for_one_target(root, &[&others, option].concat())?;
        return run(root, &others);
    }
    run_for_one_target(root, arguments)
}

fn run_for_one_target(root: &Path, arguments: &[String]) -> Result<(), String> {
    let mut dist = Dist {
        root: root.to_owned(),
        out: target().join("dist"),
        build: Build { uses_sysroot: true, ..Build::new() },
        is_prebuilt: false,
        builds_static: false,
        static_program: None,
        bundled: BundledSources::default(),
        is_quick: false,
        epoch_seconds: std::env::var("SOURCE_DATE_EPOCH")
            .unwrap_or_else(|_| RELEASED_EPOCH_SECONDS.to_string()),
    };
    let (mut wanted, mut rest) = (Vec::new(), arguments.iter());
    while let Some(argument) = rest.next() {
        match argument.as_str() {
            "--static-program" => dist.static_program = Some(build::path(argument, &mut rest)?),
            "--build-static" => dist.builds_static = true,
            "--host-glibc" => dist.build.uses_sysroot = false,
            "--quick" => dist.is_quick = true,
            "--out" => dist.out = build::path(argument, &mut rest)?,
            other => match KINDS.iter().find(|(kind, _)| *kind == other) {
                Some(kind) => wanted.push(kind),
                None => dist.build.take_option(other, &mut rest)?,
            },
        }
    }
    dist.is_prebuilt = dist.build.program.is_some();
    dist.build.uses_sysroot &= !dist.is_prebuilt;
    if dist.build.uses_sysroot && !crate::prerequisites::is_in_path("micromamba") {
        eprintln!(
            "warning: micromamba is missing, so the binaries will need this machine's glibc or a \
             newer one. Install micromamba to link against glibc 2.17, as a release must"
        );
        dist.build.uses_sysroot = false;
    }
    stage::reset_umask();
    for (name, build) in if wanted.is_empty() { KINDS.iter().collect() } else { wanted } {
        println!("== {name}");
        build(&mut dist)?;
    }
    Ok(())
}

impl Dist {
    /// Returns an empty directory in which one kind is put together.
    fn stage(&self, name: &str) -> Result<StagingDir, String> {
        StagingDir::empty(self.out.join("stage").join(name))
    }

    fn static_program(&mut self) -> Result<Option<PathBuf>, String> {
        if self.static_program.is_none() && (self.builds_static || !self.is_prebuilt) {
            self.static_program = Some(self.build.static_program(&self.root)?);
        }
        Ok(self.static_program.clone())
    }

    /// Records the sources of the libraries in a program, if it is static.
    fn add_static_sources(&mut self, program: &Path) -> Result<(), String> {
        if build::is_static(program)? {
            let unknown = || format!("the version of the C library in {}", program.display());
            let glibc = self.build.static_glibc.clone().ok_or_else(unknown);
            let libgcc = debian_source::of_static_libgcc(self.build.arch);
            self.bundled.add(glibc.and_then(|glibc| Ok([glibc, libgcc?])));
        }
        Ok(())
    }

    /// Installs parts with this program, which loses its debug symbols.
    fn install(
        &self,
        parts: &[&'static str],
        layout: Layout,
        program: &Path,
    ) -> Result<(), String> {
        let (arch, program) = (self.build.arch, Some(program.to_owned()));
        let static_glibc = self.build.static_glibc.clone();
        let build = Build { arch, program, static_glibc, ..Build::new() };
        Request { parts: parts.to_vec(), layout, build, should_strip: true }.run(&self.root)
    }

    fn tarball(&mut self) -> Result<(), String> {
        let program = self.build.program(&self.root)?;
        self.tarball_of(&program, &format!("oxkeeper-{VERSION}-bin{}", suffix(self.build.arch)))
    }

    fn static_tarball(&mut self) -> Result<(), String> {
        let Some(program) = self.static_program()? else {
            println!("skipped: there is no static program");
            return Ok(());
        };
        self.add_static_sources(&program)?;
        self.tarball_of(&program, &format!("oxkeeper-{VERSION}-static-{}", self.build.arch.0))
    }

    fn tarball_of(&self, program: &Path, name: &str) -> Result<(), String> {
        let stage = self.stage("tarball")?;
        let mut layout = Layout::new(&stage.path(name), "/");
        layout.docdir = "";
        layout.java_home = "java-home";
        self.install(&["program", "man", "manual", "scripts"], layout, program)?;
        // Its name in Apache's tarball.
        let licence = stage.path(name).join("LICENSE");
        fs::rename(&licence, licence.with_extension("txt")).map_err(path_error(&licence))?;
        self.publish(&stage, &format!("{name}.tar.gz"))
    }

    /// Packs the content of a stage into the output directory.
    fn publish(&self, stage: &StagingDir, name: &str) -> Result<(), String> {
        self.pack(stage, &self.out.join(name))?;
        println!("{}", self.out.join(name).display());
        Ok(())
    }

    /// Writes a tar archive, compressed as its name says.
    fn pack(&self, stage: &StagingDir, archive: &Path) -> Result<(), String> {
        let mut tar = Command::new("tar");
        tar.args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner", "--format=gnu"]);
        tar.arg(format!("--mtime=@{}", self.epoch_seconds));
        match (archive.extension().and_then(|extension| extension.to_str()), self.is_quick) {
            (Some("gz"), false) => tar.args(["-I", "gzip -9n"]),
            (Some("gz"), true) => tar.args(["-I", "gzip -1n"]),
            (Some("xz"), false) => tar.args(["-I", "xz -6 -T1"]),
            (Some("xz"), true) => tar.args(["-I", "xz -0 -T1"]),
            _ => &mut tar,
        };
        output(tar.arg("-cf").arg(archive).arg("-C").arg(&stage.0).args(names_in(&stage.0)?))?;
        Ok(())
    }

    /// Returns the date of the packages in a format of the program `date`.
    fn date(&self, format: &str) -> Result<String, String> {
        let mut date = Command::new("date");
        text(date.env("LC_ALL", "C").args([
            "-u",
            "-d",
            &format!("@{}", self.epoch_seconds),
            format,
        ]))
    }
}

/// Returns what tells a file for a foreign processor from that for this machine's.
fn suffix(arch: Arch) -> String {
    if arch.is_native() { String::new() } else { format!("-{}", arch.0) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::workspace;

    #[test]
    fn every_copy_of_the_version_and_its_date_is_current() {
        let copies = [
            ("CHANGELOG.md", format!("\n## {VERSION} ")),
            ("packaging/compose/compose.yaml", format!("oxkeeper:{VERSION}\n")),
            ("packaging/helm/oxkeeper/Chart.yaml", format!("\nversion: {VERSION}\n")),
            ("packaging/helm/oxkeeper/Chart.yaml", format!("\nappVersion: \"{VERSION}\"")),
            ("packaging/kubernetes/oxkeeper.yaml", format!("oxkeeper:{VERSION}\"")),
            ("crates/operations/monitor/src/version.rs", format!("= {RELEASED_EPOCH_SECONDS};")),
            (
                "crates/operations/monitor/src/version.rs",
                format!("ZOOKEEPER: &str = \"{ZOOKEEPER_VERSION}\""),
            ),
        ];
        // Rust writes long numbers with underscores.
        let text = |file: &str| stage::read(&workspace().join(file)).unwrap().replace('_', "");
        let stale: Vec<_> =
            copies.iter().filter(|(file, wanted)| !text(file).contains(wanted)).collect();
        assert!(stale.is_empty(), "these files lack these texts: {stale:#?}");
    }
}
