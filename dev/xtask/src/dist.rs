//! `cargo xtask dist`: builds the packages in `target/dist`: Debian packages, an RPM, a tarball in
//! the layout of Apache's, and an OCI image. `packaging` defines their content; this file assembles
//! them with the distribution's tools (`dpkg-deb`, `rpmbuild`, `tar`, `gzip`). Times, owners and
//! the order of files are fixed, so builds are reproducible.

use crate::capi;
use std::fmt::Write as _;
use std::fs;
use std::io::Write as _;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::clients::target;
use crate::process::output;

/// Default of `SOURCE_DATE_EPOCH`: the date of this version's release.
const RELEASED_EPOCH_SECONDS: &str = "1795392000";
/// Version of ZooKeeper that the packages provide. It is above every 3.8 and 3.9 of Debian and Red
/// Hat.
const ZOOKEEPER: &str = "3.9.6";
/// Required version of glibc if the program's symbols do not show it.
const LEAST_GLIBC: &str = "2.34";

type Build = fn(&Dist) -> Result<(), String>;

const KINDS: &[(&str, Build)] = &[
    ("tarball", Dist::tarball),
    ("static", Dist::static_tarball),
    ("deb", Dist::deb),
    ("rpm", Dist::rpm),
    ("image", Dist::image),
    ("debug-image", Dist::debug_image),
];

const USAGE: &str = "\
usage: cargo xtask dist [tarball|static|deb|rpm|image|debug-image]... [options]     builds packages in target/dist; all without a name
  --program FILE          package this program instead of building one
  --static-program FILE   the same for the static one, which the images and the static tarball have
  --build-static          build the static program also if --program is given
  --libraries DIR         directory of the C library's shared libraries and archives
  --debug                 build with debug assertions
  --quick                 compress less
  --out DIR               write there instead of target/dist";

/// Inputs and settings of the packages.
struct Dist {
    root: PathBuf,
    out: PathBuf,
    program: PathBuf,
    /// The statically linked program, if there is one.
    static_program: Option<PathBuf>,
    /// Directory of the C library's shared libraries and archives.
    libraries: PathBuf,
    /// Compression level of dpkg-deb.
    level: &'static str,
    version: String,
    epoch_seconds: String,
}

/// Builds the named kinds of packages, or all; see [`USAGE`].
///
/// # Errors
/// If a build fails.
pub fn run(root: &Path, arguments: &[String]) -> Result<(), String> {
    let (mut wanted, mut program, mut static_program, mut out) =
        (Vec::new(), None, None, target().join("dist"));
    let (mut libraries, mut level) = (None, "-z6");
    let (mut builds_static, mut profile, mut profile_of_libraries) = (false, RELEASE, SMALL);
    let mut rest = arguments.iter();
    while let Some(argument) = rest.next() {
        let mut value = || rest.next().map(PathBuf::from).ok_or(format!("{argument} needs a path"));
        match argument.as_str() {
            "--program" => program = Some(value()?),
            "--static-program" => static_program = Some(value()?),
            "--libraries" => libraries = Some(value()?),
            "--build-static" => builds_static = true,
            "--debug" => (profile, profile_of_libraries) = (DEBUG, DEBUG),
            "--quick" => level = "-z1",
            "--out" => out = value()?,
            "--help" => {
                println!("{USAGE}");
                return Ok(());
            }
            name => match KINDS.iter().find(|(kind, _)| *kind == name) {
                Some(kind) => wanted.push(kind),
                None => return Err(USAGE.to_owned()),
            },
        }
    }
    if static_program.is_none() && (builds_static || program.is_none()) {
        static_program = Some(build_statically(root, profile)?);
    }
    let program = match program {
        Some(program) => program,
        None => {
            let mut build = Command::new("cargo");
            output(
                build
                    .args(["build", "--profile", profile.name, "-p", "oxkeeper"])
                    .envs(commit(root))
                    .current_dir(root),
            )?;
            // The C library: shared libraries and static archives.
            let mut build = Command::new("cargo");
            build.args(["build", "--profile", profile_of_libraries.name]);
            for shell in ["mt-shared", "st-shared", "mt-static", "st-static"] {
                if root.join("capi").join(shell).join("Cargo.toml").exists() {
                    build.arg("-p").arg(format!("oxkeeper-capi-{shell}"));
                }
            }
            output(build.current_dir(root))?;
            target().join(profile.directory).join("oxkeeper")
        }
    };
    let libraries = libraries.unwrap_or_else(|| target().join(profile_of_libraries.directory));
    fs::create_dir_all(&out).map_err(|error| format!("{}: {error}", out.display()))?;
    let absolute = |path: &Path| std::path::absolute(path).map_err(|error| error.to_string());
    let dist = Dist {
        root: root.to_owned(),
        out: absolute(&out)?,
        program: absolute(&program)?,
        static_program: static_program.as_deref().map(absolute).transpose()?,
        libraries: absolute(&libraries)?,
        level,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        epoch_seconds: std::env::var("SOURCE_DATE_EPOCH")
            .unwrap_or_else(|_| RELEASED_EPOCH_SECONDS.to_owned()),
    };
    let wanted = if wanted.is_empty() { KINDS.iter().collect() } else { wanted };
    for (name, build) in wanted {
        println!("== {name}");
        build(&dist)?;
    }
    Ok(())
}

/// Returns the variable that gives the program the commit for `--version`. A tree without git, or
/// with changes, has none.
fn commit(root: &Path) -> Option<(&'static str, String)> {
    let git = |arguments: &[&str]| {
        let output = Command::new("git")
            .args(arguments)
            .current_dir(root)
            .output()
            .ok()
            .filter(|output| output.status.success())?;
        Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    };
    git(&["status", "--porcelain", "--untracked-files=no"]).filter(String::is_empty)?;
    Some(("OXKEEPER_COMMIT", git(&["rev-parse", "--short=12", "HEAD"])?))
}

/// A profile of cargo and its output directory.
#[derive(Clone, Copy)]
struct Profile {
    name: &'static str,
    directory: &'static str,
}

const SMALL: Profile = Profile { name: capi::PROFILE, directory: capi::PROFILE };
const RELEASE: Profile = Profile { name: "release", directory: "release" };
const DEBUG: Profile = Profile { name: "dev", directory: "debug" };

/// Builds the static program with musl if there is a C compiler for it, and Rust's target is
/// installed or can be. Otherwise it takes this machine's static glibc, which resolves names by
/// files and DNS only (since 2.34).
fn build_statically(root: &Path, profile: Profile) -> Result<PathBuf, String> {
    let musl = format!("{}-unknown-linux-musl", std::env::consts::ARCH);
    let is_there = || {
        let library = output(
            Command::new("rustc")
                .args(["--print", "target-libdir", "--target", &musl])
                .current_dir(root),
        )
        .unwrap_or_default();
        Path::new(String::from_utf8_lossy(&library).trim()).exists()
    };
    // AWS-LC calls the C library, so it must be compiled with the headers of musl.
    let variable = format!("CC_{}", musl.replace('-', "_"));
    let compiler = std::env::var(&variable).unwrap_or_else(|_| "musl-gcc".to_owned());
    let has_compiler = output(Command::new(&compiler).arg("--version")).is_ok();
    if !has_compiler {
        println!("{compiler} is missing; for a program with musl, install the package musl-tools");
    }
    let has_musl = has_compiler
        && (is_there()
            || output(Command::new("rustup").args(["target", "add", &musl]).current_dir(root))
                .is_ok()
                && is_there());
    let triple =
        if has_musl { musl } else { format!("{}-unknown-linux-gnu", std::env::consts::ARCH) };
    println!("the static program is built for {triple}");
    let mut build = Command::new("cargo");
    build
        .args(["build", "--profile", profile.name, "-p", "oxkeeper", "--target", &triple])
        .envs(commit(root))
        .current_dir(root);
    if has_musl {
        build.env(variable, compiler);
    } else {
        build.env("RUSTFLAGS", "-C target-feature=+crt-static");
    }
    output(&mut build)?;
    Ok(target().join(triple).join(profile.directory).join("oxkeeper"))
}

/// Directories with manifests, alerts and dashboards, which the manual's pages describe.
const OPERATIONS: &[&str] = &[
    "packaging/compose",
    "packaging/grafana",
    "packaging/helm",
    "packaging/jmx",
    "packaging/kubernetes",
    "packaging/prometheus",
];

/// Lists all files below a directory of the workspace.
fn files_below(root: &Path, directory: &str) -> Result<Vec<String>, String> {
    let path = root.join(directory);
    let mut files = Vec::new();
    for entry in
        fs::read_dir(&path).map_err(|error| format!("{}: {error}", path.display()))?.flatten()
    {
        let name = format!("{directory}/{}", entry.file_name().to_string_lossy());
        if entry.path().is_dir() {
            files.extend(files_below(root, &name)?)
        } else {
            files.push(name)
        }
    }
    Ok(files)
}

/// Lists the manual's pages, which are those in the root and `docs`, and the files that they
/// describe.
fn manual_pages(root: &Path) -> Result<Vec<String>, String> {
    let mut pages = Vec::new();
    for directory in OPERATIONS {
        pages.extend(files_below(root, directory)?);
    }
    for directory in ["", "docs/", "docs/internals/"] {
        let path = root.join(directory);
        let entries =
            fs::read_dir(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        let names = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
        pages.extend(
            names.filter(|name| name.ends_with(".md")).map(|name| format!("{directory}{name}")),
        );
    }
    pages.sort();
    Ok(pages)
}

/// A directory with the content of a package.
struct Stage(PathBuf);

impl Stage {
    fn new(path: PathBuf) -> Result<Self, String> {
        let _ = fs::remove_dir_all(&path);
        fs::create_dir_all(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        Ok(Self(path))
    }

    fn failed(&self, name: &str) -> impl Fn(std::io::Error) -> String {
        let path = self.0.join(name).display().to_string();
        move |error| format!("{path}: {error}")
    }

    fn directory(&self, name: &str, mode: u32) -> Result<(), String> {
        fs::create_dir_all(self.0.join(name)).map_err(self.failed(name))?;
        fs::set_permissions(self.0.join(name), fs::Permissions::from_mode(mode))
            .map_err(self.failed(name))
    }

    fn put(&self, name: &str, bytes: &[u8], mode: u32) -> Result<(), String> {
        let path = self.0.join(name);
        fs::create_dir_all(path.parent().expect("below the stage")).map_err(self.failed(name))?;
        fs::write(&path, bytes).map_err(self.failed(name))?;
        fs::set_permissions(&path, fs::Permissions::from_mode(mode)).map_err(self.failed(name))
    }

    fn copy(&self, from: &Path, name: &str, mode: u32) -> Result<(), String> {
        self.put(
            name,
            &fs::read(from).map_err(|error| format!("{}: {error}", from.display()))?,
            mode,
        )
    }

    fn link(&self, to: &str, name: &str) -> Result<(), String> {
        let path = self.0.join(name);
        fs::create_dir_all(path.parent().expect("below the stage")).map_err(self.failed(name))?;
        symlink(to, path).map_err(self.failed(name))
    }

    /// Sums up the files' sizes in KiB, as dpkg does.
    fn size_kib(&self) -> Result<u64, String> {
        fn walk(path: &Path) -> std::io::Result<u64> {
            let mut sum = 0;
            for entry in fs::read_dir(path)? {
                let entry = entry?;
                sum += if entry.file_type()?.is_dir() {
                    1 + walk(&entry.path())?
                } else {
                    entry.metadata()?.len().div_ceil(1024)
                };
            }
            Ok(sum)
        }
        walk(&self.0).map_err(self.failed(""))
    }
}

impl Dist {
    fn packaging(&self, name: &str) -> PathBuf {
        self.root.join("packaging").join(name)
    }

    fn read(&self, name: &str) -> Result<String, String> {
        let path = self.packaging(name);
        fs::read_to_string(&path).map_err(|error| format!("{}: {error}", path.display()))
    }

    /// Lists the scripts of `bin` by name. All are executable except the one that others source.
    fn scripts(&self) -> Result<Vec<(String, PathBuf, u32)>, String> {
        let directory = self.packaging("bin");
        let mut scripts = Vec::new();
        for entry in fs::read_dir(&directory)
            .map_err(|error| format!("{}: {error}", directory.display()))?
            .flatten()
        {
            let name = entry.file_name().to_string_lossy().into_owned();
            let mode = if name == "zkEnv.sh" { 0o644 } else { 0o755 };
            scripts.push((name, entry.path(), mode));
        }
        scripts.sort();
        Ok(scripts)
    }

    /// Returns the program without debug symbols.
    fn stripped(&self) -> Result<Vec<u8>, String> {
        self.without_symbols(&self.program)
    }

    fn without_symbols(&self, program: &Path) -> Result<Vec<u8>, String> {
        self.stripped_of("--strip-all", program)
    }

    /// Strips a file with this option of `strip`.
    fn stripped_of(&self, option: &str, file: &Path) -> Result<Vec<u8>, String> {
        let copy = self.out.join("oxkeeper.stripped");
        // Archives would otherwise contain times and owners of the build.
        output(
            Command::new("strip")
                .args([option, "--enable-deterministic-archives", "-o"])
                .arg(&copy)
                .arg(file),
        )?;
        let bytes = fs::read(&copy).map_err(|error| error.to_string());
        let _ = fs::remove_file(copy);
        bytes
    }

    /// Adds manual pages and shell completions, which the program generates, below a directory such
    /// as `usr/share`.
    fn documents(&self, stage: &Stage, below: &str) -> Result<(), String> {
        let pages = self.out.join("man");
        let _ = fs::remove_dir_all(&pages);
        output(Command::new(&self.program).arg("man").arg("--to").arg(&pages))?;
        let mut names: Vec<_> = fs::read_dir(&pages)
            .map_err(|error| error.to_string())?
            .flatten()
            .map(|entry| entry.path())
            .collect();
        names.sort();
        for page in names {
            let packed = output(Command::new("gzip").args(["-9nc"]).arg(&page))?;
            let name = page.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let section = name.rsplit('.').next().unwrap_or_default();
            stage.put(&format!("{below}/man/man{section}/{name}.gz"), &packed, 0o644)?;
        }
        let _ = fs::remove_dir_all(pages);
        for (shell, name) in [
            ("bash", "bash-completion/completions/oxkeeper"),
            ("zsh", "zsh/site-functions/_oxkeeper"),
            ("fish", "fish/vendor_completions.d/oxkeeper.fish"),
        ] {
            let text = output(Command::new(&self.program).args(["completions", shell]))?;
            stage.put(&format!("{below}/{name}"), &text, 0o644)?;
        }
        Ok(())
    }

    /// Adds the manual's pages below a directory, in the repository's layout, so that their links
    /// work.
    fn manual(&self, stage: &Stage, below: &str) -> Result<(), String> {
        for page in manual_pages(&self.root)? {
            stage.copy(&self.root.join(&page), &format!("{below}/{page}"), 0o644)?;
        }
        Ok(())
    }

    /// Adds the files of the server's package except maintainer scripts and configuration.
    fn service(&self, stage: &Stage, systemd: &str) -> Result<(), String> {
        for (name, path, mode) in self.scripts()? {
            let from = if name == "zkEnv.sh" { self.packaging("deb/zkEnv.sh") } else { path };
            stage.copy(&from, &format!("usr/share/zookeeper/bin/{name}"), mode)?;
        }
        stage.copy(
            &self.packaging("systemd/oxkeeper.service"),
            &format!("{systemd}/oxkeeper.service"),
            0o644,
        )?;
        stage.copy(
            &self.packaging("systemd/oxkeeper.sysusers"),
            "usr/lib/sysusers.d/oxkeeper.conf",
            0o644,
        )?;
        stage.copy(
            &self.packaging("systemd/oxkeeper.tmpfiles"),
            "usr/lib/tmpfiles.d/oxkeeper.conf",
            0o644,
        )
    }

    /// Adds the configuration of a new installation below a directory.
    fn configuration(&self, stage: &Stage, below: &str) -> Result<(), String> {
        let sample = self.read("conf/zoo_sample.cfg")?;
        let text: String = sample
            .lines()
            .filter(|line| !line.contains("/tmp is for trying"))
            .map(|line| {
                if line.starts_with("dataDir=") {
                    "dataDir=/var/lib/zookeeper\n".to_owned()
                } else {
                    format!("{line}\n")
                }
            })
            .collect();
        stage.put(&format!("{below}/zoo.cfg"), text.as_bytes(), 0o644)?;
        stage.copy(&self.packaging("deb/environment"), &format!("{below}/environment"), 0o644)
    }

    fn pack(&self, directory: &Path, names: &[&str], to: &Path) -> Result<(), String> {
        let mut command = Command::new("tar");
        command.args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner", "--format=gnu"]);
        command
            .arg(format!("--mtime=@{}", self.epoch_seconds))
            .arg("-cf")
            .arg(to)
            .arg("-C")
            .arg(directory)
            .args(names);
        output(&mut command)?;
        output(Command::new("gzip").arg("-9nf").arg(to))?;
        Ok(())
    }

    fn tarball(&self) -> Result<(), String> {
        self.tarball_of(&self.program, &format!("oxkeeper-{}-bin", self.version))
    }

    fn static_tarball(&self) -> Result<(), String> {
        match &self.static_program {
            Some(program) => self.tarball_of(
                program,
                &format!("oxkeeper-{}-static-{}", self.version, std::env::consts::ARCH),
            ),
            None => {
                println!("skipped: there is no static program");
                Ok(())
            }
        }
    }

    fn tarball_of(&self, program: &Path, name: &str) -> Result<(), String> {
        let stage = Stage::new(self.out.join("stage-tarball"))?;
        stage.put(&format!("{name}/bin/oxkeeper"), &self.without_symbols(program)?, 0o755)?;
        for (script, path, mode) in self.scripts()? {
            stage.copy(&path, &format!("{name}/bin/{script}"), mode)?;
        }
        stage.copy(
            &self.packaging("conf/zoo_sample.cfg"),
            &format!("{name}/conf/zoo_sample.cfg"),
            0o644,
        )?;
        stage.copy(&self.root.join("LICENSE"), &format!("{name}/LICENSE.txt"), 0o644)?;
        self.manual(&stage, name)?;
        // `man` looks there for each `bin` in the PATH.
        self.documents(&stage, &format!("{name}/share"))?;
        let tar = self.out.join(format!("{name}.tar"));
        self.pack(&stage.0, &[name], &tar)?;
        println!("{}.gz", tar.display());
        Ok(())
    }

    /// Returns Debian's name of the architecture, such as `amd64`.
    fn architecture(&self) -> Result<String, String> {
        Ok(String::from_utf8_lossy(&output(Command::new("dpkg").arg("--print-architecture"))?)
            .trim()
            .to_owned())
    }

    /// Returns a dependency such as `libc6 (>= 2.34)`, from the newest glibc symbol that a file
    /// needs.
    fn libc(&self, file: &Path) -> String {
        let symbols = output(Command::new("objdump").arg("-T").arg(file)).unwrap_or_default();
        let symbols = String::from_utf8_lossy(&symbols).into_owned();
        let versions = symbols.split("GLIBC_").skip(1).filter_map(|rest| {
            let text = rest.split(|c: char| !c.is_ascii_digit() && c != '.').next()?;
            let mut numbers = text.split('.').map(|number| number.parse::<u32>().unwrap_or(0));
            Some((numbers.next()?, numbers.next()?))
        });
        let least = versions
            .max()
            .map_or(LEAST_GLIBC.to_owned(), |(major, minor)| format!("{major}.{minor}"));
        format!("libc6 (>= {least}), libgcc-s1 (>= 4.2)")
    }

    fn deb(&self) -> Result<(), String> {
        let architecture = self.architecture()?;
        let program = |stage: &Stage| {
            stage.put("usr/bin/oxkeeper", &self.stripped()?, 0o755)?;
            self.documents(stage, "usr/share")
        };
        self.deb_package("oxkeeper-bin", &architecture, &self.libc(&self.program), program)?;
        self.deb_package("oxkeeper", "all", "", |stage| {
            self.service(stage, "lib/systemd/system")?;
            self.manual(stage, "usr/share/doc/oxkeeper")?;
            self.configuration(stage, "usr/share/oxkeeper/conf")
        })?;
        for kind in ["mt", "st"] {
            self.deb_libraries(kind, &architecture)?;
        }
        Ok(())
    }

    /// Builds the C library's packages if the library has been built.
    fn deb_libraries(&self, kind: &str, architecture: &str) -> Result<(), String> {
        let shared = self.libraries.join(format!("libzookeeper_{kind}.so"));
        if !shared.exists() {
            println!("skipped the packages of {}, which does not exist", shared.display());
            return Ok(());
        }
        let triplet = output(Command::new("dpkg-architecture").arg("-qDEB_HOST_MULTIARCH"))
            .map_or_else(
                |_| format!("{}-linux-gnu", std::env::consts::ARCH),
                |text| String::from_utf8_lossy(&text).trim().to_owned(),
            );
        let directory = format!("usr/lib/{triplet}");
        let libc = self.libc(&shared);
        self.deb_package(&format!("liboxkeeper-{kind}2"), architecture, &libc, |stage| {
            stage.put(
                &format!("{directory}/libzookeeper_{kind}.so.2.0.0"),
                &self.stripped_of("--strip-unneeded", &shared)?,
                0o644,
            )?;
            stage.link(
                &format!("libzookeeper_{kind}.so.2.0.0"),
                &format!("{directory}/libzookeeper_{kind}.so.2"),
            )?;
            // Programs built with this package also run with Debian's.
            let shlibs = format!("libzookeeper_{kind} 2 libzookeeper-{kind}2\n");
            stage.put("DEBIAN/shlibs", shlibs.as_bytes(), 0o644)?;
            stage.put("DEBIAN/triggers", b"activate-noawait ldconfig\n", 0o644)
        })?;
        self.deb_package(&format!("liboxkeeper-{kind}-dev"), architecture, &libc, |stage| {
            stage.link(
                &format!("libzookeeper_{kind}.so.2"),
                &format!("{directory}/libzookeeper_{kind}.so"),
            )?;
            let archive = self.libraries.join(format!("libzookeeper_{kind}_static.a"));
            if archive.exists() {
                stage.put(
                    &format!("{directory}/libzookeeper_{kind}.a"),
                    &self.stripped_of("--strip-debug", &archive)?,
                    0o644,
                )?;
            }
            let headers = self.root.join("include/zookeeper");
            for entry in fs::read_dir(&headers)
                .map_err(|error| format!("{}: {error}", headers.display()))?
                .flatten()
            {
                let name = entry.file_name().to_string_lossy().into_owned();
                if name.ends_with(".h") {
                    stage.copy(&entry.path(), &format!("usr/include/zookeeper/{name}"), 0o644)?;
                }
            }
            Ok(())
        })
    }

    fn deb_package(
        &self,
        name: &str,
        architecture: &str,
        libc: &str,
        fill: impl Fn(&Stage) -> Result<(), String>,
    ) -> Result<(), String> {
        let stage = Stage::new(self.out.join(format!("stage-deb-{name}")))?;
        fill(&stage)?;
        let version = format!("{}-1", self.version);
        stage.copy(
            &self.packaging("deb/copyright"),
            &format!("usr/share/doc/{name}/copyright"),
            0o644,
        )?;
        let date = output(Command::new("date").args([
            "-R",
            "-u",
            "-d",
            &format!("@{}", self.epoch_seconds),
        ]))?;
        let changelog = format!(
            "{name} ({version}) unstable; urgency=medium\n\n  * See CHANGELOG.md of the \
             project.\n\n -- The Oxkeeper project <oxkeeper@example.org>  {}",
            String::from_utf8_lossy(&date)
        );
        stage.put("changelog", changelog.as_bytes(), 0o644)?;
        let packed = output(Command::new("gzip").args(["-9nc"]).arg(stage.0.join("changelog")))?;
        fs::remove_file(stage.0.join("changelog")).map_err(stage.failed("changelog"))?;
        stage.put(&format!("usr/share/doc/{name}/changelog.Debian.gz"), &packed, 0o644)?;
        let size = stage.size_kib()?;
        let mut sums = String::new();
        for path in sorted_files(&stage.0)? {
            let relative = path.strip_prefix(&stage.0).expect("below").display().to_string();
            if !relative.starts_with("DEBIAN/") && !path.is_symlink() {
                let sum = output(Command::new("md5sum").arg(&path))?;
                let _ = writeln!(sums, "{}  {relative}", String::from_utf8_lossy(&sum[..32]));
            }
        }
        stage.put("DEBIAN/md5sums", sums.as_bytes(), 0o644)?;
        let control = self
            .read(&format!("deb/{name}/control"))?
            .replace("@VERSION@", &version)
            .replace("@ARCH@", architecture)
            .replace("@LIBC@", libc)
            .replace("@ZOOKEEPER@", ZOOKEEPER)
            .replace("Section:", &format!("Installed-Size: {size}\nSection:"));
        stage.put("DEBIAN/control", control.as_bytes(), 0o644)?;
        for script in ["preinst", "postinst", "prerm", "postrm"] {
            let path = self.packaging(&format!("deb/{name}/{script}"));
            if path.exists() {
                stage.copy(&path, &format!("DEBIAN/{script}"), 0o755)?;
            }
        }
        let file = self.out.join(format!("{name}_{version}_{architecture}.deb"));
        let mut build = Command::new("dpkg-deb");
        build.env("SOURCE_DATE_EPOCH", &self.epoch_seconds);
        output(
            build
                .args(["--root-owner-group", "-Zxz", self.level, "--build"])
                .arg(&stage.0)
                .arg(&file),
        )?;
        println!("{}", file.display());
        Ok(())
    }

    fn rpm(&self) -> Result<(), String> {
        let stage = Stage::new(self.out.join("stage-rpm"))?;
        stage.put("usr/bin/oxkeeper", &self.stripped()?, 0o755)?;
        self.documents(&stage, "usr/share")?;
        self.service(&stage, "usr/lib/systemd/system")?;
        self.configuration(&stage, "etc/zookeeper/conf_oxkeeper")?;
        self.manual(&stage, "usr/share/doc/oxkeeper")?;
        stage.copy(&self.root.join("LICENSE"), "usr/share/doc/oxkeeper/LICENSE", 0o644)?;
        for directory in ["var/lib/zookeeper", "var/log/zookeeper"] {
            stage.directory(directory, 0o750)?;
        }
        let top = self.out.join("rpmbuild");
        let mut build = Command::new("rpmbuild");
        build.env("SOURCE_DATE_EPOCH", &self.epoch_seconds).arg("-bb");
        for (name, value) in [
            ("_topdir", top.display().to_string()),
            ("stage", stage.0.display().to_string()),
            ("package_version", self.version.clone()),
            ("zookeeper_version", ZOOKEEPER.to_owned()),
            ("_rpmdir", self.out.display().to_string()),
            ("_rpmfilename", "%{NAME}-%{VERSION}-%{RELEASE}.%{ARCH}.rpm".to_owned()),
            ("use_source_date_epoch_as_buildtime", "1".to_owned()),
            ("clamp_mtime_to_source_date_epoch", "1".to_owned()),
            ("_buildhost", "oxkeeper".to_owned()),
        ] {
            build.arg("--define").arg(format!("{name} {value}"));
        }
        output(build.arg(self.packaging("rpm/oxkeeper.spec")))?;
        println!(
            "{}",
            self.out
                .join(format!("oxkeeper-{}-1.{}.rpm", self.version, std::env::consts::ARCH))
                .display()
        );
        Ok(())
    }

    /// Creates the files of the image: the program, its shared libraries, and links with the names
    /// of the scripts. There is no shell.
    fn image_files(&self) -> Result<Stage, String> {
        let stage = Stage::new(self.out.join("stage-image"))?;
        let program = self.static_program.as_ref().unwrap_or(&self.program);
        stage.put("usr/bin/oxkeeper", &self.without_symbols(program)?, 0o755)?;
        for name in ["docker-entrypoint.sh", "usr/bin/zkServer.sh", "usr/bin/zkCli.sh"] {
            stage.link("/usr/bin/oxkeeper", name)?;
        }
        copy_libraries(&stage, program)?;
        stage.put(
            "etc/passwd",
            b"root:x:0:0:root:/:/nologin\nzookeeper:x:1000:1000:ZooKeeper:/data:/nologin\n",
            0o644,
        )?;
        stage.put("etc/group", b"root:x:0:\nzookeeper:x:1000:\n", 0o644)?;
        // Container runtimes replace this file.
        stage.put("etc/hosts", b"127.0.0.1 localhost\n::1 localhost\n", 0o644)?;
        stage.put(
            "etc/nsswitch.conf",
            b"passwd: files\ngroup: files\nhosts: files dns\n",
            0o644,
        )?;
        stage.put("conf/zoo_sample.cfg", self.read("conf/zoo_sample.cfg")?.as_bytes(), 0o644)?;
        // As in the official image: any user can own the directories, and the first start writes
        // zoo.cfg.
        for (directory, mode) in
            [("conf", 0o777), ("data", 0o777), ("datalog", 0o777), ("logs", 0o777), ("tmp", 0o1777)]
        {
            stage.directory(directory, mode)?;
        }
        Ok(stage)
    }

    /// Adds a shell, `nc` and the other commands of Debian's busybox, and bash for scripts that
    /// name it.
    fn add_shell(&self, stage: &Stage, busybox: &Path) -> Result<(), String> {
        stage.copy(busybox, "bin/busybox", 0o755)?;
        let listed = output(Command::new(busybox).arg("--list"))?;
        for name in String::from_utf8_lossy(&listed)
            .lines()
            .filter(|name| !matches!(*name, "busybox" | "bash"))
        {
            stage.link("/bin/busybox", &format!("bin/{name}"))?;
        }
        stage.copy(Path::new("/bin/bash"), "bin/bash", 0o755)?;
        copy_libraries(stage, Path::new("/bin/bash"))?;
        stage.put(
            "etc/passwd",
            b"root:x:0:0:root:/:/bin/sh\nzookeeper:x:1000:1000:ZooKeeper:/data:/bin/sh\n",
            0o644,
        )?;
        for package in ["busybox-static", "bash"] {
            let name = format!("usr/share/doc/{package}/copyright");
            stage.copy(&Path::new("/").join(&name), &name, 0o644)?;
        }
        Ok(())
    }

    /// The image's configuration, in JSON. `digest` is that of the uncompressed layer.
    fn image_configuration(&self, architecture: &str, digest: &str) -> Result<String, String> {
        let created = output(Command::new("date").args([
            "-u",
            "-d",
            &format!("@{}", self.epoch_seconds),
            "+%Y-%m-%dT%H:%M:%SZ",
        ]))?;
        let created = String::from_utf8_lossy(&created).trim().to_owned();
        let environment = [
            "PATH=/usr/bin:/bin",
            "ZOOCFGDIR=/conf",
            "ZOO_CONF_DIR=/conf",
            "ZOO_DATA_DIR=/data",
            "ZOO_DATA_LOG_DIR=/datalog",
            "ZOO_LOG_DIR=/logs",
            "ZOO_TICK_TIME=2000",
            "ZOO_INIT_LIMIT=5",
            "ZOO_SYNC_LIMIT=2",
            "ZOO_AUTOPURGE_PURGEINTERVAL=0",
            "ZOO_AUTOPURGE_SNAPRETAINCOUNT=3",
            "ZOO_MAX_CLIENT_CNXNS=60",
            "ZOO_STANDALONE_ENABLED=true",
            "ZOO_ADMINSERVER_ENABLED=true",
        ]
        .map(|variable| format!("\"{variable}\""))
        .join(",");
        let configuration = format!(
            "{{\"created\":\"{created}\",\"architecture\":\"{architecture}\",\"os\":\"linux\",\"\
             config\":{{\"Env\":[{environment}],\"Entrypoint\":[\"/docker-entrypoint.sh\"],\"Cmd\"\
             :[\"zkServer.sh\",\"start-foreground\"],\"WorkingDir\":\"/\",\"ExposedPorts\":{{\"\
             2181/tcp\":{{}},\"2888/tcp\":{{}},\"3888/tcp\":{{}},\"7000/tcp\":{{}},\"8080/tcp\":\
             {{}}}},\"Volumes\":{{\"/data\":{{}},\"/datalog\":{{}},\"/logs\":{{}}}},\"Labels\":{{\"\
             org.opencontainers.image.title\":\"oxkeeper\",\"org.opencontainers.image.version\":\"\
             {}\"}}}},\"rootfs\":{{\"type\":\"layers\",\"diff_ids\":[\"sha256:{digest}\"]}},\"\
             history\":[{{\"created\":\"{created}\",\"created_by\":\"cargo xtask dist image\"}}]}}",
            self.version
        );
        Ok(configuration)
    }

    fn image(&self) -> Result<(), String> {
        self.image_of(&self.image_files()?, &self.version)
    }

    /// Builds the image with a shell, for people who debug and for manifests that run scripts.
    fn debug_image(&self) -> Result<(), String> {
        let busybox = Path::new("/bin/busybox");
        if !busybox.exists() {
            println!(
                "skipped: {} does not exist; install Debian's package busybox-static",
                busybox.display()
            );
            return Ok(());
        }
        let stage = self.image_files()?;
        self.add_shell(&stage, busybox)?;
        self.image_of(&stage, &format!("{}-debug", self.version))
    }

    /// Writes an OCI image layout with one layer. `manifest.json` makes it an archive for
    /// `docker load`, too.
    fn image_of(&self, stage: &Stage, tag: &str) -> Result<(), String> {
        let image = Stage::new(self.out.join(format!("oxkeeper-{tag}-image")))?;
        let tar = self.out.join("layer.tar");
        let names: Vec<String> = {
            let entries = fs::read_dir(&stage.0).map_err(|error| error.to_string())?.flatten();
            let mut names: Vec<String> =
                entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
            names.sort();
            names
        };
        let mut command = Command::new("tar");
        command.args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner", "--format=gnu"]);
        command
            .arg(format!("--mtime=@{}", self.epoch_seconds))
            .arg("-cf")
            .arg(&tar)
            .arg("-C")
            .arg(&stage.0)
            .args(&names);
        output(&mut command)?;
        let plain = digest(&fs::read(&tar).map_err(|error| error.to_string())?)?;
        let layer = output(Command::new("gzip").args(["-9nc"]).arg(&tar))?;
        let _ = fs::remove_file(&tar);
        let architecture = self.architecture()?;
        let config = self.image_configuration(&architecture, &plain)?;
        let put = |bytes: &[u8]| -> Result<String, String> {
            let sum = digest(bytes)?;
            image.put(&format!("blobs/sha256/{sum}"), bytes, 0o644)?;
            Ok(sum)
        };
        let reference =
            |sum: &str, length: usize| format!("\"digest\":\"sha256:{sum}\",\"size\":{length}");
        let (config_sum, layer_sum) = (put(config.as_bytes())?, put(&layer)?);
        let kind = |name: &str| format!("\"mediaType\":\"application/vnd.oci.image.{name}\"");
        let manifest = format!(
            "{{\"schemaVersion\":2,{},\"config\":{{{},{}}},\"layers\":[{{{},{}}}]}}",
            kind("manifest.v1+json"),
            kind("config.v1+json"),
            reference(&config_sum, config.len()),
            kind("layer.v1.tar+gzip"),
            reference(&layer_sum, layer.len())
        );
        let index = format!(
            "{{\"schemaVersion\":2,{},\"manifests\":[{{{},{},\"platform\":{{\"architecture\":\"\
             {architecture}\",\"os\":\"linux\"}},\"annotations\":{{\"io.containerd.image.name\":\"\
             docker.io/library/oxkeeper:{tag}\",\"org.opencontainers.image.ref.name\":\"{tag}\"\
             }}}}]}}",
            kind("index.v1+json"),
            kind("manifest.v1+json"),
            reference(&put(manifest.as_bytes())?, manifest.len()),
        );
        let docker = format!(
            "[{{\"Config\":\"blobs/sha256/{config_sum}\",\"RepoTags\":[\"oxkeeper:{tag}\"],\"\
             Layers\":[\"blobs/sha256/{layer_sum}\"]}}]"
        );
        image.put("manifest.json", docker.as_bytes(), 0o644)?;
        image.put("index.json", index.as_bytes(), 0o644)?;
        image.put("oci-layout", b"{\"imageLayoutVersion\":\"1.0.0\"}", 0o644)?;
        let archive = self.out.join(format!("oxkeeper-{tag}-image.tar"));
        let mut pack = Command::new("tar");
        pack.args(["--sort=name", "--owner=0", "--group=0", "--numeric-owner"])
            .arg(format!("--mtime=@{}", self.epoch_seconds));
        output(pack.arg("-cf").arg(&archive).arg("-C").arg(&image.0).args([
            "blobs",
            "index.json",
            "manifest.json",
            "oci-layout",
        ]))?;
        println!("{}", archive.display());
        Ok(())
    }
}

/// Adds the shared libraries of a program; none for a static one.
fn copy_libraries(stage: &Stage, program: &Path) -> Result<(), String> {
    let listed = output(Command::new("ldd").arg(program)).unwrap_or_default();
    let listed = String::from_utf8_lossy(&listed).into_owned();
    for word in listed.split_whitespace().filter(|word| word.starts_with('/')) {
        stage.copy(Path::new(word), word.trim_start_matches('/'), 0o755)?;
    }
    Ok(())
}

fn sorted_files(directory: &Path) -> Result<Vec<PathBuf>, String> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)
        .map_err(|error| format!("{}: {error}", directory.display()))?
        .flatten()
    {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            files.extend(sorted_files(&entry.path())?);
        } else {
            files.push(entry.path());
        }
    }
    files.sort();
    Ok(files)
}

/// Returns the SHA-256 in hexadecimal.
fn digest(bytes: &[u8]) -> Result<String, String> {
    let mut child = Command::new("sha256sum")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .map_err(|error| format!("sha256sum: {error}"))?;
    child.stdin.take().expect("piped").write_all(bytes).map_err(|error| error.to_string())?;
    let output = child.wait_with_output().map_err(|error| error.to_string())?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    text.get(..64).map(str::to_owned).ok_or_else(|| "sha256sum printed nothing".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    /// Returns the anchors of a page's headings, as code hosts name them.
    fn anchors(text: &str) -> Vec<String> {
        let titles = text
            .lines()
            .filter(|line| line.starts_with('#'))
            .map(|line| line.trim_start_matches('#').trim());
        let is_kept = |c: &char| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_');
        titles
            .map(|title| {
                title.to_lowercase().chars().filter(is_kept).collect::<String>().replace(' ', "-")
            })
            .collect()
    }

    #[test]
    fn links_of_the_manual_work_in_packages() {
        let root =
            Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("xtask lies in dev");
        let pages = manual_pages(root).expect("the pages").into_iter();
        let pages: BTreeMap<String, String> = pages
            .map(|page| (page.clone(), fs::read_to_string(root.join(&page)).expect("a page")))
            .collect();
        let mut count = 0;
        for (page, text) in &pages {
            let prose: String = text.split('`').step_by(2).collect();
            let links = prose
                .split("](")
                .skip(1)
                .filter_map(|rest| rest.split_once(')'))
                .map(|(link, _)| link);
            for link in links.filter(|link| !link.contains("://")) {
                let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
                let mut place: Vec<&str> = page.split('/').collect();
                if !file.is_empty() {
                    place.pop();
                }
                for step in file.split('/').filter(|step| !step.is_empty()) {
                    match step {
                        ".." => _ = place.pop(),
                        _ => place.push(step),
                    }
                }
                let target = pages
                    .get(&place.join("/"))
                    .unwrap_or_else(|| panic!("{page}: {link} is not shipped"));
                assert!(
                    anchor.is_empty() || anchors(target).iter().any(|known| known == anchor),
                    "{page}: {link} has no such heading"
                );
                count += 1;
            }
        }
        assert!(count > 50, "only {count} links were found");
    }
}
