//! Builds from the sources, as distributions and users of cargo do. Each test compiles the whole
//! program, without optimisation.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;

use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject, TemporaryDirectory};
use oxkeeper_compat_tests::support::paths::workspace;
use oxkeeper_testkit::ChildGuard;

use super::root::{DebianRoot, Network};
use super::{
    assert_lintian_passes, assert_rpms_install, build_into, entries, examples, run_ok, text,
    wait_until_serving,
};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Settings of both builds. They share their directories and flags, so that nothing is compiled
/// twice; the spec leaves the flags to the distribution.
const SETTINGS: &str = "
export CARGO_TARGET_DIR=/root/target CARGO_PROFILE_SHIPPED_DEBUG=false
export DEB_BUILD_OPTIONS='noopt noautodbgsym' DPKG_DEB_COMPRESSOR_LEVEL=0
cd /root/oxkeeper-*/
";
const RPMBUILD: &str = r#"
eval "$(DEB_BUILD_MAINT_OPTIONS=hardening=+all dpkg-buildflags --export=sh)"
export RUSTFLAGS='-Copt-level=0 -Cdebug-assertions=off'
export CARGO_PROFILE_SHIPPED_LTO=off CARGO_PROFILE_SMALL_LTO=off
export SOURCE_DATE_EPOCH=$(dpkg-parsechangelog -S Timestamp)
cd /root
unshare --net rpmbuild -tb --nodeps oxkeeper-*.tar.xz --define '_builddir /root' \
    --define '_binary_payload w1.gzdio'
"#;

/// Debian 12 has no Rust that is new enough. These packages stand in for those of a later release,
/// so that the build dependencies are still resolved and checked.
const RUST_PACKAGES: &str = r#"
cd /tmp
for name in rustc cargo; do
    mkdir -p $name/DEBIAN $name/usr/bin
    ln -s /opt/rust/bin/$name $name/usr/bin
    cat >$name/DEBIAN/control <<END
Package: $name
Version: $(/opt/rust/bin/$name --version | cut -d ' ' -f 2)
Architecture: $(dpkg --print-architecture)
Maintainer: The Oxkeeper project <oxkeeper@example.org>
Description: link to the toolchain in /opt/rust
END
    dpkg-deb --build $name
    dpkg --install $name.deb
done
"#;

/// Builds the packages from the source tarball, in a Debian that has only their build dependencies
/// and no network. Another bare Debian then installs them and follows the manual.
#[test]
#[ignore = "builds the binary in a bare Debian; part of the release check"]
fn packages_are_built_without_a_network_and_run_the_examples() {
    let out = TemporaryDirectory::new();
    build_into(&out.path, &["source"]);
    let builder = DebianRoot::create();
    builder.copy_in(&entries(&out.path, ".tar.xz"));
    install_rust(&builder);
    builder.run_ok(&format!(
        "apt-get -qq update; apt-get -qq install build-essential pkgconf rpm
        tar xf oxkeeper-{VERSION}.tar.xz
        ln oxkeeper-{VERSION}.tar.xz oxkeeper_{VERSION}.orig.tar.xz
        apt-get -qq build-dep ./oxkeeper-{VERSION}"
    ));
    builder.run_ok(&format!("{SETTINGS} unshare --net dpkg-buildpackage -us -uc"));
    builder.run_ok(&format!("{SETTINGS} {RPMBUILD}"));
    assert_built_packages_work(&builder.path.join("root"));
}

/// Installs this machine's Rust.
fn install_rust(root: &DebianRoot) {
    let toolchain = run_ok("rustc", &["--print", "sysroot"]);
    run_ok("cp", &["-rL", toolchain.trim(), text(&root.path.join("opt/rust"))]);
    root.run_ok(RUST_PACKAGES);
}

/// Installs the versions of Go and CMake that the examples require, which Debian 12 lacks.
fn install_example_tools(root: &DebianRoot) {
    let go = run_ok("go", &["env", "GOROOT"]);
    run_ok("cp", &["-rL", go.trim(), text(&root.path.join("opt/go"))]);

    let cmake = root.path.join("opt/cmake");
    let create = ["create", "-y", "-q", "--override-channels", "-c", "conda-forge", "-p"];
    run_ok("micromamba", &[&create[..], &[text(&cmake), "cmake=4.4"]].concat());

    root.run_ok("ln -s /opt/go/bin/go /opt/cmake/bin/cmake /usr/bin");
}

fn assert_built_packages_work(home: &Path) {
    assert_rpms_install(&entries(&entries(&home.join("rpmbuild/RPMS"), "")[0], ".rpm"));

    let mut user = DebianRoot::create();
    user.copy_in(&entries(home, ".deb"));
    user.run_ok("apt-get -qq update");
    for block in examples::documented_commands("apt-get install") {
        user.run_ok(&block);
    }
    install_example_tools(&user);
    user.run_ok(&examples::documented_commands("cp -r /usr/")[0]);
    user.boot(Network::Private);
    user.run_ok("apt-get install ./oxkeeper_*_all.deb ./oxkeeper-bin_*.deb");
    assert_eq!(user.service_property("ActiveState"), "active");
    let stop = || _ = user.run_ok("systemctl stop oxkeeper");
    examples::build_and_run_lock_examples(
        |script| user.shell(script),
        examples::SERVER_ADDRESS,
        stop,
    );

    // The source package and all binary ones.
    assert_lintian_passes(&entries(home, ".changes"));
}

/// Cargo takes what has been committed.
#[test]
#[ignore = "soak: the binary is built once more"]
fn cargo_install_from_git_builds_a_working_server() {
    let directory = TemporaryDirectory::new();
    let (url, prefix) = (format!("file://{}", text(&workspace())), text(&directory.path));
    run_ok(
        "cargo",
        &["install", "--locked", "--git", &url, "oxkeeper", "--debug", "--root", prefix],
    );
    let server = Server::prepare(Subject::Oxkeeper, &Options::default(), &directory.path);
    let log = File::create(server.log_path()).expect("writable");
    let mut command = Command::new(directory.path.join("bin/oxkeeper"));
    command.arg(server.configuration()).stdout(log.try_clone().expect("a file")).stderr(log);
    let _running = ChildGuard::spawn(&mut command);
    wait_until_serving(server.port, || fs::read_to_string(server.log_path()).unwrap_or_default());
}
