//! `cargo xtask install`: the one place that knows which files Oxkeeper consists of and where they
//! go. `debian/rules` and the RPM spec run the command; tarballs and images call [`Request::run`].

use std::path::{Component, Path, PathBuf};
use std::process::Command;

use crate::build::{self, Build};
use crate::process::output;
use crate::stage::{self, StagingDir, fill, names_in, read};

mod archive;
mod c_library;
mod manual;
pub(crate) mod notices;

use notices::Notices;

pub(crate) const USAGE: &str = "\
parts; without one, all that are not in brackets:
  program                 bin/oxkeeper, its JAVA_HOME directory and its licence notices
  man                     manual pages and shell completions
  service                 the unit for systemd, ZooKeeper's scripts for it, a first configuration
  manual                  the manual with its examples
  c-library               libraries, archives, headers, files for pkg-config and CMake, notices
  [c-programs]            cli_mt, cli_st and load_gen; they need the installed c-library
  [scripts]               ZooKeeper's scripts and conf, in the layout of Apache's tarball
options:
  --destdir DIR           write below this directory, but name only the prefix in files; or $DESTDIR
  --prefix DIR            /usr/local by default
  --libdir DIR            for the C library, absolute or below the prefix; lib by default
  --strip                 remove the debug symbols";

/// What the manual's commands leave in `examples`.
pub(crate) const EXAMPLE_BUILD_OUTPUTS: &[&str] = &["build", "lock", "__pycache__", ".ruff_cache"];

type Part = fn(&mut Request, &Path) -> Result<(), String>;

/// Each part in the order of installation, and whether it is installed by default.
const PARTS: &[(&str, Part, bool)] = &[
    ("program", Request::program, true),
    ("man", Request::man, true),
    ("service", Request::service, true),
    ("manual", |request, root| manual::install(root, &request.layout.documents()), true),
    ("c-library", c_library::install, true),
    ("c-programs", c_library::install_programs, false),
    ("scripts", Request::scripts, false),
];

/// Where files go.
pub(crate) struct Layout {
    /// Stands before every path that is written. It is `/` unless a package is being built.
    destdir: PathBuf,
    prefix: PathBuf,
    /// Absolute, or relative to the prefix.
    libdir: PathBuf,
    /// Directory of the manual and the program's notices, relative to the prefix.
    pub docdir: &'static str,
    /// Directory whose `bin/java` links to the binary, relative to the prefix.
    pub java_home: &'static str,
}

impl Layout {
    pub(crate) fn new(destdir: &Path, prefix: &str) -> Self {
        let (destdir, prefix) = (destdir.to_owned(), prefix.into());
        Self {
            destdir,
            prefix,
            libdir: "lib".into(),
            docdir: "share/doc/oxkeeper",
            java_home: "lib/oxkeeper/java-home",
        }
    }

    /// Returns where a directory is written, which is absolute or relative to the prefix.
    pub(crate) fn stage(&self, directory: impl AsRef<Path>) -> StagingDir {
        let installed = self.prefix.join(directory);
        StagingDir(self.destdir.join(installed.strip_prefix("/").expect("the prefix is absolute")))
    }

    pub(crate) fn libraries(&self) -> StagingDir {
        self.stage(&self.libdir)
    }

    pub(crate) fn documents(&self) -> StagingDir {
        self.stage(self.docdir)
    }
}

/// What to install, and where.
pub(crate) struct Request {
    pub parts: Vec<&'static str>,
    pub layout: Layout,
    pub build: Build,
    pub should_strip: bool,
}

/// Runs `cargo xtask install`.
///
/// # Errors
/// If a build fails or a file cannot be written.
pub(crate) fn run(root: &Path, arguments: &[String]) -> Result<(), String> {
    let mut request = Request::parse(arguments)?;
    request.run(root)?;
    println!("installed below {}", request.layout.stage("").0.display());
    Ok(())
}

/// Runs `cargo xtask build`, for the step of a package's build that comes before the installation.
///
/// # Errors
/// If a build fails.
pub(crate) fn build_only(root: &Path, arguments: &[String]) -> Result<(), String> {
    Request::parse(arguments)?.compile(root)
}

impl Request {
    pub(crate) fn parse(arguments: &[String]) -> Result<Self, String> {
        let mut layout = Layout::new(Path::new("/"), "/usr/local");
        let mut destdir = PathBuf::from(std::env::var_os("DESTDIR").unwrap_or_default());
        let (mut parts, mut build, mut should_strip) = (Vec::new(), Build::new(), false);
        let mut rest = arguments.iter();
        while let Some(argument) = rest.next() {
            match argument.as_str() {
                "--destdir" => destdir = build::value(argument, &mut rest)?.into(),
                "--prefix" => layout.prefix = build::path(argument, &mut rest)?,
                "--libdir" => layout.libdir = build::value(argument, &mut rest)?.into(),
                "--strip" => should_strip = true,
                other => match PARTS.iter().find(|(name, ..)| *name == other) {
                    Some((name, ..)) => parts.push(*name),
                    None => build.take_option(other, &mut rest)?,
                },
            }
        }
        if !destdir.as_os_str().is_empty() {
            let libraries = layout.prefix.join(&layout.libdir);
            let mut steps = layout.prefix.components().chain(libraries.components());
            if steps.any(|step| step == Component::ParentDir) {
                return Err("`..` could lead out of DESTDIR; write the paths without it".to_owned());
            }
            layout.destdir = std::path::absolute(&destdir).map_err(stage::path_error(&destdir))?;
        }
        // Without a slash at its end, since it is written into files.
        layout.prefix = layout.prefix.components().collect();
        if parts.is_empty() {
            parts
                .extend(PARTS.iter().filter(|(.., is_default)| *is_default).map(|(name, ..)| name));
        }
        Ok(Self { parts, layout, build, should_strip })
    }

    /// Builds what is needed, and only then writes the first file.
    pub(crate) fn run(&mut self, root: &Path) -> Result<(), String> {
        self.compile(root)?;
        stage::reset_umask();
        for (name, install, _) in PARTS {
            if self.parts.contains(name) {
                install(self, root)?;
            }
        }
        Ok(())
    }

    fn compile(&mut self, root: &Path) -> Result<(), String> {
        self.build.arch.check_tools()?;
        if self.parts.contains(&"program") || self.parts.contains(&"man") {
            self.build.program(root)?;
        }
        if self.parts.contains(&"c-library") {
            self.build.libraries(root)?;
        }
        Ok(())
    }

    /// Copies compiled code. `how` is the option of `strip` that suits it.
    fn binary(&self, from: &Path, to: &StagingDir, name: &str, how: &str) -> Result<(), String> {
        let mode = 0o755;
        if !self.should_strip {
            return to.copy(from, name, mode);
        }
        to.make(name, |path| {
            let mut strip = Command::new(self.build.arch.tool("strip"));
            output(strip.args([how, "-o"]).arg(path).arg(from))?;
            stage::set_mode(path, mode)
        })
    }

    fn program(&mut self, root: &Path) -> Result<(), String> {
        let program = self.build.program(root)?;
        let mut notices = Notices::of(root, notices::PROGRAM, self.build.arch)?;
        notices.add_static_libc(&program, self.build.static_glibc.as_ref())?;
        notices.install(root, &self.layout.documents())?;
        self.binary(&program, &self.layout.stage("bin"), "oxkeeper", "--strip-all")?;
        // The link is relative, so that an unpacked tarball can be moved.
        let directory = Path::new(self.layout.java_home).join("bin");
        let to_prefix = "../".repeat(directory.components().count());
        self.layout.stage(directory).link(to_prefix + "bin/oxkeeper", "java")
    }

    /// Installs the manual pages and shell completions, which the program generates.
    fn man(&mut self, root: &Path) -> Result<(), String> {
        let (program, share) = (self.build.program(root)?, self.layout.stage("share"));
        let oxkeeper = || self.build.arch.run(&program);
        let pages = StagingDir::empty(share.path("man/oxkeeper.new"))?;
        output(oxkeeper().args(["man", "--to"]).arg(&pages.0))?;
        for name in names_in(&pages.0)? {
            let packed = output(Command::new("gzip").arg("-9nc").arg(pages.path(&name)))?;
            let section = name.rsplit('.').next().unwrap_or_default();
            share.put(&format!("man/man{section}/{name}.gz"), packed, 0o644)?;
        }
        std::fs::remove_dir_all(&pages.0).map_err(stage::path_error(&pages.0))?;
        for (shell, name) in [
            ("bash", "bash-completion/completions/oxkeeper"),
            ("zsh", "zsh/site-functions/_oxkeeper"),
            ("fish", "fish/vendor_completions.d/oxkeeper.fish"),
        ] {
            share.put(name, output(oxkeeper().args(["completions", shell]))?, 0o644)?;
        }
        Ok(())
    }

    /// Installs the service. Its files are written for the prefix `/usr`, and get the chosen one.
    fn service(&mut self, root: &Path) -> Result<(), String> {
        let (packaging, to) = (root.join("packaging"), self.layout.stage(""));
        let install = |from: &str, name: &str| {
            let mut text = read(&packaging.join(from))?;
            for own in ["bin/oxkeeper", "share/oxkeeper", "share/zookeeper"] {
                let installed = self.layout.prefix.join(own);
                text = fill(&text, &[(&format!("/usr/{own}"), &installed.to_string_lossy())]);
            }
            to.text(name, &text)
        };
        for name in names_in(&packaging.join("bin"))? {
            let from = if name == "zkEnv.sh" { "deb" } else { "bin" };
            install(&format!("{from}/{name}"), &format!("share/zookeeper/bin/{name}"))?;
        }
        for name in names_in(&packaging.join("systemd"))? {
            let installed = match name.as_str() {
                "oxkeeper.service" | "oxkeeper-backup.service" | "oxkeeper-backup.timer" => {
                    format!("lib/systemd/system/{name}")
                }
                "oxkeeper.sysusers" => "lib/sysusers.d/oxkeeper.conf".to_owned(),
                "oxkeeper.tmpfiles" => "lib/tmpfiles.d/oxkeeper.conf".to_owned(),
                _ => format!("share/oxkeeper/{name}"),
            };
            install(&format!("systemd/{name}"), &installed)?;
        }
        install("deb/environment", "share/oxkeeper/conf/environment")?;
        let sample = read(&packaging.join("conf/zoo_sample.cfg"))?;
        let changes = [
            (" /tmp is for trying things out only.", ""),
            ("dataDir=/tmp/zookeeper", "dataDir=/var/lib/zookeeper"),
        ];
        to.text("share/oxkeeper/conf/zoo.cfg", &fill(&sample, &changes))
    }

    fn scripts(&mut self, root: &Path) -> Result<(), String> {
        for directory in ["bin", "conf"] {
            let from = root.join("packaging").join(directory);
            for name in names_in(&from)? {
                self.layout.stage(directory).text(&name, &read(&from.join(&name))?)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::workspace;

    fn parsed(line: &str) -> Result<Request, String> {
        Request::parse(&line.split(' ').map(String::from).collect::<Vec<_>>())
    }

    #[test]
    fn the_library_directory_is_absolute_or_below_the_prefix() {
        for (libdir, expected) in [("lib64", "/d/opt/x/lib64"), ("/usr/lib64", "/d/usr/lib64")] {
            let request = parsed(&format!("--destdir /d --prefix /opt/x --libdir {libdir}"));
            assert_eq!(request.unwrap().layout.libraries().0, Path::new(expected));
        }
    }

    #[test]
    fn errors_name_the_invalid_argument() {
        for (line, expected) in [
            ("--prefix", "--prefix needs a value"),
            ("--prefix --strip", "--prefix needs a value"),
            ("servce", "\"servce\""),
            ("--destdir /d --libdir ../../../lib", "out of DESTDIR"),
        ] {
            assert!(parsed(line).err().expect(line).contains(expected), "{line}");
        }
    }

    #[test]
    fn the_service_names_the_prefix_and_never_the_destdir() {
        let directory = tempfile::tempdir().unwrap();
        let destdir = directory.path().to_str().unwrap();
        let mut request = parsed(&format!("service --prefix /opt/x/ --destdir {destdir}")).unwrap();
        request.run(&workspace()).unwrap();
        let installed = |name: &str| read(&directory.path().join(name)).unwrap();
        for name in stage::files_below(directory.path(), &[]).unwrap() {
            assert!(name.starts_with("opt/x/") && !installed(&name).contains(destdir), "{name}");
        }
        let unit = installed("opt/x/lib/systemd/system/oxkeeper.service");
        assert!(unit.contains("ExecStart=/opt/x/share/zookeeper/bin/zkServer.sh"), "{unit}");
        let backup = installed("opt/x/lib/systemd/system/oxkeeper-backup.service");
        assert!(backup.contains("ExecStart=/opt/x/bin/oxkeeper backup"), "{backup}");
        assert!(installed("opt/x/share/zookeeper/bin/zkEnv.sh").contains("/opt/x/bin/oxkeeper"));
        let configuration = installed("opt/x/share/oxkeeper/conf/zoo.cfg");
        assert!(configuration.contains("\ndataDir=/var/lib/zookeeper\n"), "{configuration}");
        assert!(!configuration.contains("/tmp"), "{configuration}");
    }
}
