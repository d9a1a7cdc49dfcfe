//! What `cargo xtask dist` builds, run with the dynamic loader and the libraries of glibc 2.17.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use oxkeeper_compat_tests::servers::kdc::Kdc;
use oxkeeper_compat_tests::servers::subject::{Server, TemporaryDirectory};
use oxkeeper_compat_tests::servers::tools::run;
use oxkeeper_compat_tests::support::paths::{target_directory, workspace};

use super::KerberosFixture;

const ARCH: &str = std::env::consts::ARCH;

/// Red Hat 7 has MIT Kerberos 1.15, and Red Hat 8 has 1.18. conda-forge has neither, so these are
/// the releases around them.
const KERBEROS_VERSIONS: [&str; 3] = ["1.14", "1.17", "1.19"];

fn run_ok(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Installs packages from conda-forge once, and returns their prefix.
fn environment(name: &str, packages: &[&str]) -> PathBuf {
    let prefix = target_directory().join("clients").join(name);
    if !prefix.join("installed").exists() {
        let _ = fs::remove_dir_all(&prefix);
        let mut create = Command::new("micromamba");
        create.args(["create", "-y", "-q", "--override-channels", "-c", "conda-forge", "-p"]);
        run_ok(create.arg(&prefix).args(packages));
        fs::write(prefix.join("installed"), "").unwrap();
    }
    prefix
}

/// The sysroot that `cargo xtask dist` has installed.
struct OldSystem {
    compiler: PathBuf,
    libraries: PathBuf,
    /// Has patchelf, and a libgcc_s that runs on the old glibc.
    tools: PathBuf,
}

impl OldSystem {
    fn new() -> Self {
        let prefix = target_directory().join(format!("glibc-2.17/sysroot-{ARCH}"));
        Self {
            compiler: prefix.join("cc"),
            libraries: prefix.join(format!("{ARCH}-conda-linux-gnu/sysroot/lib64")),
            tools: environment("patchelf", &["patchelf", "libgcc-ng"]),
        }
    }

    /// Makes the kernel start a binary with the old loader, also in a reload.
    fn set_loader(&self, binary: &Path) {
        let mut patchelf = Command::new(self.tools.join("bin/patchelf"));
        run_ok(
            patchelf.arg("--set-interpreter").arg(self.libraries.join("ld-2.17.so")).arg(binary),
        );
    }

    fn library_path(&self, more: &Path) -> String {
        let directories = [&self.libraries, more, &self.tools.join("lib")];
        directories.map(|directory| directory.display().to_string()).join(":")
    }

    /// Runs the lock example with the shared libraries, and with the static archive.
    fn c_library_works(&self, unpacked: &Path, server: &Server) {
        let (libraries, lock) =
            (unpacked.join(format!("usr/lib/{ARCH}-linux-gnu")), unpacked.join("lock"));
        for flags in [
            &["-Wl,--no-as-needed", "-lzookeeper_mt", "-lzookeeper_st"][..],
            &["-l:libzookeeper_mt.a", "-ldl", "-lm"],
        ] {
            let mut compile = Command::new(&self.compiler);
            compile
                .args(["-DTHREADED", "-o"])
                .arg(&lock)
                .arg(workspace().join("examples/c/lock.c"));
            compile.arg("-I").arg(unpacked.join("usr/include/zookeeper")).arg("-L").arg(&libraries);
            run_ok(compile.args(flags).arg("-lpthread"));
            self.set_loader(&lock);
            let mut command = Command::new(&lock);
            command.args([&server.address().to_string(), "/lock"]);
            command.env("LD_LIBRARY_PATH", self.library_path(&libraries)).env("LD_BIND_NOW", "1");
            let outcome = run(command, unpacked, "");
            assert!(
                outcome.code == Some(0) && outcome.output.contains("holding /lock/"),
                "{outcome:?}"
            );
        }
    }
}

/// Asserts that a package's dependencies name a glibc 2.x after `prefix`, and none above 2.17.
fn assert_old_glibc_suffices(dependencies: &str, prefix: &str) {
    let minor = |rest: &str| rest.split(|c: char| !c.is_ascii_digit()).next()?.parse::<u32>().ok();
    let newest = dependencies.split(prefix).skip(1).filter_map(minor).max();
    assert!(newest.is_some_and(|minor| minor <= 17), "{dependencies}");
}

#[test]
#[ignore = "needs micromamba, and builds the server and the C library again"]
fn releases_run_on_the_oldest_glibc() {
    let directory = TemporaryDirectory::new();
    let (out, unpacked) = (directory.path.join("out"), directory.path.join("unpacked"));
    let mut dist = Command::new("cargo");
    dist.args(["xtask", "dist", "deb", "rpm", "--quick", "--out"]).arg(&out);
    run_ok(dist.current_dir(workspace()));
    let (mut deb_dependencies, mut rpm_dependencies) = (String::new(), String::new());
    for package in fs::read_dir(&out).unwrap().map(|entry| entry.unwrap().path()) {
        match package.extension().and_then(|extension| extension.to_str()) {
            Some("deb") => {
                run_ok(Command::new("dpkg-deb").arg("-x").arg(&package).arg(&unpacked));
                deb_dependencies +=
                    &run_ok(Command::new("dpkg-deb").arg("-f").arg(&package).arg("Depends"));
            }
            Some("rpm") => {
                rpm_dependencies += &run_ok(Command::new("rpm").arg("-qpR").arg(&package))
            }
            _ => {}
        }
    }
    assert_old_glibc_suffices(&deb_dependencies, "libc6 (>= 2.");
    assert_old_glibc_suffices(&rpm_dependencies, "(GLIBC_2.");

    let (system, program) = (OldSystem::new(), unpacked.join("usr/bin/oxkeeper"));
    system.set_loader(&program);
    for version in KERBEROS_VERSIONS {
        println!("MIT Kerberos {version}");
        let kerberos = environment(&format!("krb5-{version}"), &[&format!("krb5={version}")]);
        let fixture = || KerberosFixture {
            kdc: Kdc::start(),
            program: program.clone(),
            library_path: Some(system.library_path(&kerberos.join("lib"))),
        };
        for scenario in [
            super::check_key_versions,
            super::check_quorum,
            super::check_replays,
            super::check_ticket_cache,
            super::outages::check_broken_configuration,
            super::outages::check_kdc_outage,
        ] {
            scenario(&fixture());
        }
        let fixture = fixture();
        let server = fixture.standalone();
        let maps = fs::read_to_string(format!("/proc/{}/maps", server.process_id())).unwrap();
        for file in ["/libc-2.17.so".to_owned(), format!("/krb5-{version}/lib/libgssapi_krb5")] {
            assert!(maps.contains(&file), "{file} is not loaded:\n{maps}");
        }
        system.c_library_works(&unpacked, &server);
    }
}
