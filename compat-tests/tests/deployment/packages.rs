//! The packages: built by `cargo xtask dist`, checked with the distributions' tools, installed and
//! started.
//!
//! These steps run its ignored tests:
//!
//! | step | what it does |
//! |---|---|
//! | `extended::deployment::packages` | boots systemd in a root of its own, installs the packages over Debian's with data in them, lets the watchdog, `kill -9` and a wrong configuration happen to the unit, runs Debian's C program on our library, rolls back, and purges |
//! | `package migration` | boots systemd with an ensemble of three ZooKeeper servers, and takes one member through installation, upgrade, rollback and purge: from Debian's packages, and from a tarball layout with the Debian package and with the RPM (whose scriptlets Debian's `rpm` runs) |
//! | `source packages` | builds Debian packages and RPMs from the source tarball with this machine's Rust and no network, runs lintian, and runs the service and the examples in a bare Debian |
//! | `cargo install` (soak only) | installs the last commit with `cargo install --locked --git`, and starts it |
//! | `static binary` | builds the binary with static glibc, runs it in an empty root, and reloads it in the default image |
//! | `arm64 packages` | builds for arm64, and runs the packages' program, the C library's tests and the image's program under qemu, the last with pages of 64 KiB |
//! | `arm64 unit tests` (soak only) | runs `cargo test` under qemu. It skips the test files that start an arm64 program, the three that are too slow there (`corruption`, `power_loss`, `standalone`), and two tests of `madvise`, which qemu ignores |
//! | `arm64 scripts` | compares the server under qemu with Java's |
//! | `arm64 ensembles` | kills members under load, each of which changes between arm64 and x86-64 at every start |

mod arm64;
mod backup_timer;
mod examples;
mod java_home;
mod migration;
mod purge;
mod reloads;
mod root;
mod service_user;
mod source;
mod static_binary;

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::Duration;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::c_library;
use oxkeeper_compat_tests::clients::c_library::{Implementation, Threading};
use oxkeeper_compat_tests::clients::wire::request;
use oxkeeper_compat_tests::comparisons::directory::dump;
use oxkeeper_compat_tests::comparisons::script_runner::ScriptRunner;
use oxkeeper_compat_tests::environment::small_disk::SmallDisk;
use oxkeeper_compat_tests::servers::subject::{
    Options, SUPER_DIGEST, Server, Subject, TemporaryDirectory, four_letter, free_port,
    oxkeeper_binary, serves,
};
use oxkeeper_compat_tests::servers::tools::{Outcome, run};
use oxkeeper_compat_tests::support::paths::workspace;
use oxkeeper_testkit::{ChildGuard, Wait, is_soak};

use root::{DebianRoot, Network};

/// Texts in the notices of the C library and of the binary.
const LIBRARY_NOTICES: &[&str] = &["The Rust Project Developers", "Unicode, Inc", "\nlibc v"];
const BINARY_NOTICES: &[&str] = &["The Rust Project Developers", "aws-lc/LICENSE", "\nsnap v"];

/// Runs `cargo xtask dist`.
fn build_into(directory: &Path, arguments: &[&str]) {
    run_ok("cargo", &[&["xtask", "dist", "--quick", "--out", text(directory)], arguments].concat());
}

/// Packages the binary and the C library under test.
fn package_into(directory: &Path, kinds: &[&str]) {
    let (program, libraries) = (oxkeeper_binary(), link_c_libraries());
    let given = ["--program", text(&program), "--libraries", text(&libraries.path)];
    build_into(directory, &[kinds, &given].concat());
}

/// Builds all binary packages once for all tests of this module.
fn dist() -> &'static Path {
    static DIST: OnceLock<PathBuf> = OnceLock::new();
    DIST.get_or_init(|| {
        // A static is never dropped, so each run replaces the packages of the previous one.
        let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join("packages");
        let _ = fs::remove_dir_all(&directory);
        fs::create_dir_all(&directory).expect("writable");
        package_into(&directory, &["tarball", "deb", "rpm", "image", "debug-image"]);
        fs::remove_dir_all(directory.join("stage")).expect("there");
        directory
    })
}

/// Links to the installed C libraries under cargo's file names, which `--libraries` expects.
fn link_c_libraries() -> TemporaryDirectory {
    let directory = TemporaryDirectory::new();
    for threading in Threading::BOTH {
        let shared = Implementation::Oxkeeper.library(threading);
        for (file, suffix) in [(shared, ".so"), (c_library::archive(threading), "_static.a")] {
            let link = directory.path.join(format!("lib{}{suffix}", threading.library()));
            let file = fs::canonicalize(file).expect("an installed library");
            std::os::unix::fs::symlink(file, link).expect("a link");
        }
    }
    directory
}

fn built_packages(ending: &str) -> Vec<PathBuf> {
    entries(dist(), ending)
}

/// Lists the entries of a directory whose names end like this, sorted. There must be one.
fn entries(directory: &Path, ending: &str) -> Vec<PathBuf> {
    let all = fs::read_dir(directory).expect("built").flatten().map(|entry| entry.path());
    let mut found: Vec<PathBuf> = all.filter(|path| text(path).ends_with(ending)).collect();
    found.sort();
    assert!(!found.is_empty(), "{} has no {ending}", directory.display());
    found
}

fn assert_notices(directory: &Path, expected: &[&str]) {
    let file = directory.join("NOTICES");
    let notices = fs::read_to_string(&file).unwrap_or_default();
    for text in expected {
        assert!(notices.contains(text), "{} lacks {text:?}", file.display());
    }
}

fn assert_lintian_passes(files: &[PathBuf]) {
    let mut arguments = vec!["--allow-root", "--fail-on", "error,warning"];
    arguments.extend(files.iter().map(|path| text(path)));
    run_ok("lintian", &arguments);
}

fn run_command(name: &str, arguments: &[&str]) -> Outcome {
    let mut command = Command::new(name);
    command.args(arguments);
    run(command, &workspace(), "")
}

fn run_ok(name: &str, arguments: &[&str]) -> String {
    let outcome = run_command(name, arguments);
    assert_eq!(outcome.code, Some(0), "{name} {arguments:?}: {}{}", outcome.output, outcome.errors);
    outcome.output
}

fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

fn wait_until_serving(port: u16, log: impl Fn() -> String) {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    assert!(Wait::DEFAULT.holds(|| serves(address)), "nothing serves on {port}: {}", log());
}

#[test]
fn debian_packages_pass_lintian() {
    let packages = built_packages(".deb");
    // lintian checks each of the thousand objects in the development packages' archives, which
    // takes too long for CI. The two libraries are packaged alike.
    let mut checked = packages.clone();
    checked
        .retain(|path| is_soak() || !["-dev_", "-st2_"].iter().any(|it| text(path).contains(it)));
    assert_lintian_passes(&checked);
    let server = packages
        .iter()
        .find(|path| text(path).contains("/oxkeeper_"))
        .expect("the server's package");
    let fields = run_ok("dpkg-deb", &["-f", text(server), "Provides", "Conflicts", "Replaces"]);
    for expected in [
        "Provides: zookeeper (= 3.9.7), zookeeperd",
        "Conflicts: zookeeper, zookeeperd",
        "Replaces: zookeeper, zookeeperd",
    ] {
        assert!(fields.contains(expected), "{expected}: {fields}");
    }
    let content = run_ok("dpkg-deb", &["-c", text(server)]);
    for expected in [
        "./usr/share/zookeeper/bin/zkServer.sh",
        "./lib/systemd/system/oxkeeper.service",
        "./lib/systemd/system/oxkeeper-backup.service",
        "./lib/systemd/system/oxkeeper-backup.timer",
        "./usr/lib/sysusers.d/oxkeeper.conf",
    ] {
        assert!(
            content.lines().any(|line| line.ends_with(expected) && line.contains("root/root")),
            "{expected}: {content}"
        );
    }
    let binary_package = packages
        .iter()
        .find(|path| text(path).contains("/oxkeeper-bin_"))
        .expect("the program's package");
    let content = run_ok("dpkg-deb", &["-c", text(binary_package)]);
    for expected in [
        "./usr/bin/oxkeeper",
        "man1/oxkeeper.1.gz",
        "man1/oxkeeper-backup.1.gz",
        "doc/oxkeeper-bin/NOTICES",
        "completions/oxkeeper",
    ] {
        assert!(content.lines().any(|line| line.ends_with(expected)), "{expected}: {content}");
    }
}

/// The C library's packages: replaced packages, content, and a program that is built with header
/// and library.
#[test]
fn c_library_packages_work_with_pkg_config_and_cmake() {
    let packages = built_packages(".deb");
    let directory = TemporaryDirectory::new();
    for kind in ["mt", "st"] {
        for (name, replaced_suffix) in
            [(format!("liboxkeeper-{kind}2_"), "2"), (format!("liboxkeeper-{kind}-dev_"), "-dev")]
        {
            let package = packages
                .iter()
                .find(|path| text(path).contains(&name))
                .unwrap_or_else(|| panic!("no {name}"));
            for field in ["Provides", "Conflicts", "Replaces"] {
                let value = run_ok("dpkg-deb", &["-f", text(package), field]);
                let expected = format!("libzookeeper-{kind}{replaced_suffix}");
                assert!(value.split([' ', ',', '\n']).any(|it| it == expected), "{field}: {value}");
            }
            run_ok("dpkg-deb", &["-x", text(package), text(&directory.path)]);
        }
    }
    for documents in entries(&directory.path.join("usr/share/doc"), "") {
        assert_notices(&documents, LIBRARY_NOTICES);
    }
    let code = "#include <stdio.h>\n#include <zookeeper/zookeeper.h>\nint main(void) { \
                puts(zoo_version_str()); return zerror(ZOK) == 0; }\n";
    fs::write(directory.path.join("version.c"), code).expect("writable");
    let project = "cmake_minimum_required(VERSION 3.16)\nproject(version C)\n\
                   find_package(ZooKeeper REQUIRED COMPONENTS st)\n\
                   add_executable(version version.c)\n\
                   target_link_libraries(version ZooKeeper::st_static)\n";
    fs::write(directory.path.join("CMakeLists.txt"), project).expect("writable");
    for build in [
        "cc -o version version.c $(pkg-config --cflags --libs libzookeeper_st)",
        "cc -o version version.c $(pkg-config --cflags --libs --static libzookeeper_mt | sed \
         s/-lzookeeper_mt/-l:libzookeeper_mt.a/)",
        "rm version; cmake . >&2; make >&2",
    ] {
        let shell = examples::shell_in_sysroot(&directory.path, &format!("{build}; ./version"));
        let outcome = run(shell, &directory.path, "");
        assert!(
            outcome.code == Some(0) && outcome.output.starts_with("3."),
            "{build}: {outcome:?}"
        );
    }
}

#[test]
fn package_builds_are_reproducible() {
    let again = TemporaryDirectory::new();
    let all = ["tarball", "image", "debug-image", "deb"];
    package_into(&again.path, if is_soak() { &all } else { &all[..2] });
    for path in entries(&again.path, "").iter().filter(|path| path.is_file()) {
        let first = dist().join(path.file_name().expect("a name"));
        let is_same = fs::read(path).expect("built") == fs::read(first).expect("built");
        assert!(is_same, "{} differs", path.display());
    }
}

#[test]
fn systemd_unit_is_valid_and_hardened() {
    let directory = TemporaryDirectory::new();
    let unit = directory.path.join("oxkeeper.service");
    // The program is not installed on this machine.
    let source =
        fs::read_to_string(workspace().join("packaging/systemd/oxkeeper.service")).expect("there");
    let source: String = source
        .replace("/usr/share/zookeeper/bin/zkServer.sh", "/bin/true")
        .replace("/usr/share/oxkeeper/before-start", "/bin/true")
        .replace("/usr/bin/oxkeeper", "/bin/true")
        .replace("Documentation=man:oxkeeper(1)\n", "");
    fs::write(&unit, source).expect("writable");
    let verdict = run_command("systemd-analyze", &["verify", "--man=no", text(&unit)]);
    assert!(verdict.code == Some(0) && !verdict.errors.contains("oxkeeper.service"), "{verdict:?}");
    // The scale is from 0 (secure) to 100; 30 is within systemd's level "OK".
    run_ok("systemd-analyze", &["security", "--offline=true", "--threshold=30", text(&unit)]);
}

#[test]
fn scripts_pass_shellcheck() {
    let packaging = workspace().join("packaging");
    let mut files: Vec<PathBuf> = fs::read_dir(packaging.join("bin"))
        .expect("there")
        .flatten()
        .map(|entry| entry.path())
        .collect();
    files.extend(
        ["preinst", "postinst", "prerm", "postrm"]
            .map(|name| packaging.join("deb/oxkeeper").join(name)),
    );
    let systemd_files = entries(&packaging.join("systemd"), "").into_iter();
    files.extend(systemd_files.filter(|file| file.extension().is_none()));
    files.extend(
        ["deb/zkEnv.sh", "deb/purge-zookeeper", "systemd/as-root.sh"]
            .map(|name| packaging.join(name)),
    );
    files.push(workspace().join("compat-tests/qemu/oxkeeper"));
    let test_scripts = [
        "clients/hbase/hbase-daemon.sh",
        "deployment/migration_guide/manager.sh",
        "deployment/packages/purge.sh",
        "deployment/packages/service_user.sh",
    ];
    files.extend(test_scripts.map(|name| workspace().join("compat-tests/tests").join(name)));
    for file in files {
        // Excludes warnings about sourced files, intended word splitting, and variables of sourced
        // files.
        let shell = if text(&file).ends_with(".sh") { "--shell=bash" } else { "--shell=sh" };
        run_ok(
            "shellcheck",
            &[shell, "--exclude=SC1090,SC1091,SC2034,SC2048,SC2086,SC2154,SC2206", text(&file)],
        );
    }
}

/// Changes a package's scripts to use another root directory.
fn install_scripts_under(root: &Path) {
    let bin = root.join("usr/share/zookeeper/bin");
    for directory in [
        &bin,
        &root.join("etc/zookeeper/conf_mine"),
        &root.join("etc/default"),
        &root.join("usr/share/oxkeeper"),
        &root.join("var/log/zookeeper"),
    ] {
        fs::create_dir_all(directory).expect("writable");
    }
    for (from, name) in [
        ("bin/zkServer.sh", "zkServer.sh"),
        ("deb/zkEnv.sh", "zkEnv.sh"),
        ("deb/oxkeeper/preinst", "preinst"),
        ("deb/oxkeeper/postinst", "postinst"),
        ("systemd/prepare-settings", "../../oxkeeper/prepare-settings"),
        ("systemd/service-user", "../../oxkeeper/service-user"),
    ] {
        let script = fs::read_to_string(workspace().join("packaging").join(from)).expect("there");
        let script = script.replace("/usr/bin/oxkeeper", text(&oxkeeper_binary()));
        let below = ["/etc/", "/var/", "/usr/share/", "/run/", "/lib/"].iter().fold(
            script,
            |script, directory| {
                // Only at the beginning of a path.
                [" ", "=", "\"", "-", "`"].iter().fold(script, |script, before| {
                    script.replace(
                        &format!("{before}{directory}"),
                        &format!("{before}{}{directory}", root.display()),
                    )
                })
            },
        );
        fs::write(bin.join(name), below).expect("writable");
        run_ok("chmod", &["755", text(&bin.join(name))]);
    }
}

/// Starts the service with typical files: the variables of Debian's package, edited by hand.
#[test]
fn service_reads_environment_files_with_shell_syntax() {
    let directory = TemporaryDirectory::new();
    let root = &directory.path;
    install_scripts_under(root);
    let (port, conf, logs) = (free_port(), root.join("etc/zookeeper/conf"), root.join("logs"));
    std::os::unix::fs::symlink("conf_mine", &conf).expect("a link");
    let elsewhere = root.join("mine.cfg");
    let lines = format!(
        "dataDir={}\nclientPort={port}\nclientPortAddress=127.0.0.1\nadmin.enableServer=false\n",
        root.join("data").display()
    );
    fs::write(&elsewhere, lines).expect("writable");
    fs::write(conf.join("zoo.cfg"), "dataDir=/nonexistent\nclientPort=1\n").expect("writable");
    // One file has Windows line endings.
    let environment = format!(
        "ZOOMAIN=org.apache.zookeeper.server.quorum.QuorumPeerMain\r\nZOOCFGDIR={}\r\nZOOCFG={}\r\n\
         ZOO_LOG_DIR={}\r\nZOO_LOG4J_PROP=INFO,ROLLINGFILE\r\nJAVA_OPTS=\"\"\r\nJAVA_OPTS=\"\
         $JAVA_OPTS -Djute.maxbuffer=4000000\"\r\n",
        conf.display(),
        elsewhere.display(),
        logs.display()
    );
    fs::write(conf.join("environment"), environment).expect("writable");
    fs::write(
        root.join("etc/default/zookeeper"),
        "export SERVER_JVMFLAGS=-Dzookeeper.snapCount=777\n",
    )
    .expect("writable");
    fs::write(
        conf.join("java.env"),
        "export JVMFLAGS=\"-Xmx1g -Dzookeeper.maxCnxns=99 $JVMFLAGS\"\n",
    )
    .expect("writable");
    let printed = root.join("printed");
    let output = fs::File::create(&printed).expect("writable");
    let mut command = Command::new("bash");
    command
        .arg(root.join("usr/share/zookeeper/bin/zkServer.sh"))
        .arg("start-foreground")
        .env_clear()
        .env("PATH", "/usr/bin:/bin");
    let running =
        ChildGuard::spawn(command.stdout(output.try_clone().expect("a file")).stderr(output));
    wait_until_serving(port, || fs::read_to_string(&printed).unwrap_or_default());
    let line = fs::read_to_string(format!("/proc/{}/cmdline", running.id()))
        .expect("it runs")
        .replace('\0', " ");
    for expected in [
        "-Djute.maxbuffer=4000000",
        "-Dzookeeper.snapCount=777",
        "-Dzookeeper.maxCnxns=99",
        "QuorumPeerMain",
        "/mine.cfg",
    ] {
        assert!(line.contains(expected), "{expected}: {line}");
    }
    // Tools that read the log file continue to work, and the journal has the same lines.
    for log in [logs.join("zookeeper.log"), printed] {
        let text = fs::read_to_string(&log).unwrap_or_default();
        assert!(
            text.contains("binding to port") && !text.contains("would miss"),
            "{}: {text}",
            log.display()
        );
    }
}

/// A configuration of Debian's server, without AdminServer and with settings that only root can
/// read.
fn postinst_opens_no_port_and_keeps_settings(
    _case: &str,
    configuration: &str,
    arguments: &[&str],
    is_closed: bool,
) {
    let directory = TemporaryDirectory::new();
    let root = &directory.path;
    install_scripts_under(root);
    let (conf, stubs) = (root.join("etc/zookeeper/conf"), root.join("stubs"));
    fs::create_dir_all(root.join("etc/zookeeper").join(configuration)).expect("writable");
    std::os::unix::fs::symlink(root.join("etc/zookeeper").join(configuration), &conf)
        .expect("a link");
    // The script creates it.
    let data = root.join("data");
    fs::write(conf.join("zoo.cfg"), format!("dataDir={}\nclientPort=2181\n", data.display()))
        .expect("writable");
    fs::write(conf.join("environment"), "JAVA_OPTS=-Da=b\n").expect("writable");
    run_ok("chmod", &["600", text(&conf.join("environment"))]);
    // Replaces the commands that would change users and services of this machine.
    fs::create_dir(&stubs).expect("writable");
    for name in [
        "getent",
        "dpkg-divert",
        "dpkg-query",
        "chown",
        "chgrp",
        "update-alternatives",
        "deb-systemd-helper",
        "deb-systemd-invoke",
        "systemctl",
    ] {
        fs::write(stubs.join(name), "#!/bin/sh\nexit 0\n").expect("writable");
        run_ok("chmod", &["755", text(&stubs.join(name))]);
    }
    fs::copy(stubs.join("getent"), root.join("usr/share/oxkeeper/find-zookeeper")).expect("copy");
    let mut command = Command::new("sh");
    command.arg(root.join("usr/share/zookeeper/bin/postinst")).args(arguments);
    command.env("PATH", format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", stubs.display()));
    let outcome = run(command, root, "");
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
    let settings = root.join("etc/default/oxkeeper");
    assert_eq!(settings.exists(), is_closed, "{configuration} {arguments:?}: {outcome:?}");
    assert_eq!(
        run_ok("stat", &["-c", "%a", text(&conf.join("environment"))]).trim(),
        "640",
        "{outcome:?}"
    );
    if is_closed {
        let mut print = Command::new("bash");
        print
            .arg(root.join("usr/share/zookeeper/bin/zkServer.sh"))
            .arg("print-cmd")
            .env_clear()
            .env("PATH", "/usr/bin:/bin");
        let printed = run(print, root, "");
        assert!(
            printed.output.contains("-Dzookeeper.admin.enableServer=false -Da=b"),
            "{printed:?}"
        );
    }
}

cases!(
    postinst_opens_no_port_and_keeps_settings,
    postinst_opens_no_port_and_keeps_settings,
    [
        replacing_zookeeper("conf_mine", &["configure"], true),
        upgrading_oxkeeper("conf_mine", &["configure", "0.1.0"], false),
        fresh_install("conf_oxkeeper", &["configure"], false),
    ]
);

/// Files on the machine, the configuration to start with, and what speaks against it.
#[test]
fn installer_detects_an_existing_zookeeper() {
    let (member, standalone) = ("server.1 = a:2888:3888\n", "#server.1=a:2888:3888\n");
    let (sample, epoch) = ("etc/conf_example/zoo.cfg", "var/lib/zookeeper/version-2/currentEpoch");
    let tarball = "opt/zookeeper-3.4/conf/zoo.cfg";
    let unit = "etc/systemd/system/zookeeper.service";
    let renamed = ("etc/conf_example/environment", "ZOOCFG=\"$ZOOCFGDIR/a.cfg\"\n");
    let cases: &[(&[(&str, &str)], &str)] = &[
        (&[], ""),
        (&[("var/lib/zookeeper/data/myid", "1")], "myid belongs to an existing"),
        (&[(tarball, member)], "zoo.cfg configures an ensemble member"),
        (&[(tarball, standalone)], ""),
        (&[(sample, standalone), (epoch, "1")], "currentEpoch belongs to an ensemble member"),
        (&[(sample, standalone), ("var/lib/zookeeper/version-2/log.1", "")], ""),
        (&[(sample, member), (epoch, "1"), (tarball, member)], ""),
        (&[(sample, standalone), renamed, ("etc/conf_example/a.cfg", member), (epoch, "1")], ""),
        (&[(sample, member), (unit, "")], "zookeeper.service starts another"),
        (&[("proc/net/tcp6", "0: 00:0885 00:0000 0A 0")], "port 2181 is in use"),
        (&[("proc/net/tcp", "0: 00:0885 01:9C40 06 0")], ""),
        (&[(sample, "clientPort=2182\n"), ("proc/net/tcp", "0: 00:0885 00:0000 0A 0")], ""),
    ];
    let script = fs::read_to_string(workspace().join("packaging/systemd/find-zookeeper"));
    let script = script.expect("there");
    for (files, reason) in cases {
        let directory = TemporaryDirectory::new();
        let root = &directory.path;
        for (name, content) in *files {
            fs::create_dir_all(root.join(name).parent().expect("a parent")).expect("writable");
            fs::write(root.join(name), content).expect("writable");
        }
        let below = [" ", "=", "\""].iter().fold(script.clone(), |script, before| {
            script.replace(&format!("{before}/"), &format!("{before}{}/", text(root)))
        });
        let below = below.replace(&format!("{}//", text(root)), "//");
        let found = run_ok("sh", &["-c", &below, "sh", text(&root.join("etc/conf_example"))]);
        assert!(
            found.contains(reason) && found.is_empty() == reason.is_empty(),
            "{files:?}: {found}"
        );
    }
}

#[test]
fn tarball_works_like_the_apache_distribution() {
    let directory = TemporaryDirectory::new();
    let archive = &built_packages("-bin.tar.gz")[0];
    run_ok("tar", &["xzf", text(archive), "-C", text(&directory.path)]);
    let home = fs::read_dir(&directory.path)
        .expect("unpacked")
        .flatten()
        .next()
        .expect("one directory")
        .path();
    for expected in [
        "bin/oxkeeper",
        "bin/zkCli.sh",
        "conf/zoo_sample.cfg",
        "docs/images/console.png",
        "docs/operate/monitor.md",
        "share/man/man1/oxkeeper.1.gz",
        "share/man/man5/zoo.cfg.5.gz",
        "LICENSE.txt",
    ] {
        assert!(home.join(expected).exists(), "{expected} is missing");
    }
    assert_notices(&home, BINARY_NOTICES);
    java_home::assert_installed(&home, "java-home");
    // As in tutorials: two configurations, `myid` in each data directory, ids 0 and 1.
    let port = free_port();
    let data = directory.path.join("data");
    fs::create_dir(&data).expect("writable");
    let sample = fs::read_to_string(home.join("conf/zoo_sample.cfg")).expect("there");
    let configuration = sample
        .replace("dataDir=/tmp/zookeeper", &format!("dataDir={}", data.display()))
        .replace("2181", &port.to_string());
    fs::write(home.join("conf/zoo.cfg"), configuration + "admin.enableServer=false\n")
        .expect("writable");
    let script = |arguments: &[&str]| {
        let mut command = Command::new(home.join("bin/zkServer.sh"));
        command.args(arguments).env_remove("OXKEEPER");
        run(command, &directory.path, "")
    };
    let started = script(&["start"]);
    assert!(started.output.contains("STARTED"), "{started:?}");
    wait_until_serving(port, || format!("{started:?}"));
    let status = script(&["status"]);
    assert!(status.code == Some(0) && status.output.contains("Mode: standalone"), "{status:?}");
    assert!(home.join("logs").is_dir(), "logs lie beside bin");
    assert!(script(&["stop"]).output.contains("STOPPED"));
}

/// Returns whether this process is root, which chroot needs.
fn is_root() -> bool {
    run_ok("id", &["-u"]).trim() == "0"
}

#[test]
fn the_images_run_in_a_chroot() {
    assert!(is_root(), "this test needs root for its chroot");
    let images = built_packages("-image.tar");
    assert_eq!(images.len(), 2, "{images:?}");
    for image in &images {
        assert_runs_in_chroot(image);
    }
}

fn assert_runs_in_chroot(image: &Path) {
    let directory = TemporaryDirectory::new();
    assert_skopeo_reads(image, &directory.path);
    let layout = directory.path.join("image");
    fs::create_dir(&layout).expect("writable");
    run_ok("tar", &["xf", text(image), "-C", text(&layout)]);
    let blob = |digest: &str| layout.join("blobs/sha256").join(digest);
    // Each blob has the digest in its name.
    for entry in fs::read_dir(layout.join("blobs/sha256")).expect("there").flatten() {
        let sum = run_ok("sha256sum", &[text(&entry.path())]);
        assert!(sum.starts_with(&*entry.file_name().to_string_lossy()), "{sum}");
    }
    let digest_after = |json: &str, key: &str| {
        let rest = &json[json.find(key).expect("a key")..];
        rest.split("sha256:").nth(1).expect("a digest")[..64].to_owned()
    };
    let index = fs::read_to_string(layout.join("index.json")).expect("there");
    let manifest = fs::read_to_string(blob(&digest_after(&index, "manifests"))).expect("there");
    let config = fs::read_to_string(blob(&digest_after(&manifest, "\"config\""))).expect("there");
    // What `docker load` reads.
    let docker = fs::read_to_string(layout.join("manifest.json")).expect("there");
    let [config_digest, layer_digest] =
        ["\"config\"", "layers"].map(|key| digest_after(&manifest, key));
    assert!(
        docker.contains(&config_digest)
            && docker.contains(&layer_digest)
            && docker.contains("\"oxkeeper:"),
        "{docker}"
    );
    for expected in [
        "\"ZOO_DATA_DIR=/data\"",
        "\"/docker-entrypoint.sh\"",
        "\"2181/tcp\"",
        "\"7000/tcp\"",
        "\"/datalog\"",
    ] {
        assert!(config.contains(expected), "{expected}: {config}");
    }
    let root = directory.path.join("root");
    fs::create_dir(&root).expect("writable");
    run_ok("tar", &["xzf", text(&blob(&digest_after(&manifest, "layers"))), "-C", text(&root)]);
    let sum = run_ok(
        "sh",
        &[
            "-c",
            &format!("gzip -dc {} | sha256sum", text(&blob(&digest_after(&manifest, "layers")))),
        ],
    );
    assert_eq!(sum[..64], digest_after(&config, "diff_ids"), "the layer's digest");
    assert_notices(&root.join("usr/share/doc/oxkeeper"), BINARY_NOTICES);
    // CI's program is linked dynamically, so the image has this machine's glibc.
    assert!(root.join("usr/share/doc/libc6/copyright").exists());
    let port = free_port();
    let servers = format!("server.3=localhost:2888:3888;{port}");
    let log = directory.path.join("log");
    let enter = |arguments: &[&str]| {
        let mut command = Command::new("chroot");
        command.arg(&root).args(arguments).env_clear().env("PATH", "/usr/bin:/usr/sbin:/bin:/sbin");
        command.envs([
            ("ZOO_MY_ID", "3"),
            ("ZOO_SERVERS", &servers),
            ("ZOO_CFG_EXTRA", "forceSync=no snapCount=777"),
            ("ZOO_ADMINSERVER_ENABLED", "false"),
        ]);
        command
    };
    let out = fs::File::create(&log).expect("writable");
    let running = ChildGuard::spawn(
        enter(&["/docker-entrypoint.sh"]).stdout(out.try_clone().expect("a file")).stderr(out),
    );
    wait_until_serving(port, || fs::read_to_string(&log).unwrap_or_default());
    let configured = fs::read_to_string(root.join("conf/zoo.cfg")).expect("written");
    assert!(
        configured.contains("snapCount=777\n") && configured.contains(&format!("{servers}\n")),
        "{configured}"
    );
    assert_eq!(fs::read_to_string(root.join("data/myid")).expect("written"), "3\n");
    for script in [&["/usr/bin/zkServer.sh"][..], &["./bin/zkServer.sh", "--config", "/conf"]] {
        let status = run(enter(&[script, &["status"]].concat()), &workspace(), "");
        assert!(status.code == Some(0) && status.output.contains("Mode: standalone"), "{status:?}");
    }
    let shell = enter(&["bin/zkCli.sh", "-server", &format!("127.0.0.1:{port}"), "stat", "/"]);
    // `run` sets `TZ=Europe/Berlin`.
    let stat = run(shell, &workspace(), "");
    assert!(stat.output.contains("Jan 01 01:00:00 CET 1970"), "{stat:?}");
    // The server does not run as root.
    let owner = run_ok("stat", &["-c", "%u", text(&root.join("data/version-2/snapshot.0"))]);
    assert_eq!(owner.trim(), "1000");
    if text(image).contains("debug") {
        let srvr = run(
            enter(&["sh", "-c", &format!("echo srvr | nc 127.0.0.1 {port}")]),
            &workspace(),
            "",
        );
        assert!(srvr.output.contains("Mode: standalone"), "{srvr:?}");
        let ordinal = run(
            enter(&["/usr/bin/env", "bash", "-c", "HOSTNAME=zk-4; echo $((${HOSTNAME##*-}+1))"]),
            &workspace(),
            "",
        );
        assert_eq!(ordinal.output, "5\n", "{ordinal:?}");
    } else {
        assert!(!root.join("bin/sh").exists(), "the plain image has no shell");
    }
    let id = running.id();
    run_ok("kill", &["-TERM", &id.to_string()]);
    drop(running);
    // An existing configuration is kept.
    fs::write(root.join("conf/zoo.cfg"), configured.replace("777", "778")).expect("writable");
    let version =
        run(enter(&["/docker-entrypoint.sh", "zkServer.sh", "version"]), &workspace(), "");
    assert!(version.output.starts_with("Apache ZooKeeper, version 3.9.7"), "{version:?}");
    assert!(fs::read_to_string(root.join("conf/zoo.cfg")).expect("there").contains("778"));
}

/// The library of Podman, Buildah and others takes the archive for one of Docker's and for one of
/// OCI.
fn assert_skopeo_reads(image: &Path, directory: &Path) {
    for kind in ["docker-archive", "oci-archive"] {
        let (from, to) =
            (format!("{kind}:{}", text(image)), format!("oci:{}:tag", text(&directory.join(kind))));
        run_ok("skopeo", &["copy", "--insecure-policy", &from, &to]);
        let read = run_ok("skopeo", &["inspect", "--config", &to]);
        assert!(read.contains("\"/docker-entrypoint.sh\""), "{kind}: {read}");
    }
}

/// The static program serves and resolves names in a directory with only itself and `/etc/hosts`.
#[test]
#[ignore = "the binary is built once more; part of the release check"]
fn static_binary_runs_in_an_empty_chroot() {
    assert!(is_root(), "this test needs root for its chroot");
    let directory = TemporaryDirectory::new();
    let dynamic_binary = oxkeeper_binary();
    let out = directory.path.join("out");
    build_into(&out, &["static", "--build-static", "--program", text(&dynamic_binary)]);
    let unpacked = directory.path.join("unpacked");
    fs::create_dir(&unpacked).expect("writable");
    run_ok("tar", &["xzf", text(&entries(&out, ".tar.gz")[0]), "-C", text(&unpacked)]);
    let found = run_ok("find", &[text(&unpacked), "-path", "*/bin/oxkeeper", "-type", "f"]);
    assert_notices(
        entries(&unpacked, "")[0].as_path(),
        &["aws-lc/LICENSE", &format!("\nglibc {} (Debian): LGPL", static_binary::glibc_version())],
    );
    let root = directory.path.join("root");
    fs::create_dir_all(root.join("etc")).expect("writable");
    fs::copy(found.trim(), root.join("oxkeeper")).expect("copy");
    fs::write(root.join("etc/hosts"), "127.0.0.1 localhost member.example\n").expect("writable");
    let port = free_port();
    let lines = format!(
        "dataDir=/data\nadmin.enableServer=false\nclientPort={port}\nclientPortAddress=member.\
         example\n"
    );
    fs::write(root.join("zoo.cfg"), lines).expect("writable");
    let log = directory.path.join("log");
    let file = fs::File::create(&log).expect("writable");
    let enter = |arguments: &[&str]| {
        let mut command = Command::new("chroot");
        command
            .arg(&root)
            .arg("/oxkeeper")
            .args(arguments)
            .env_clear()
            .env("PATH", "/usr/sbin:/usr/bin");
        command
    };
    let _running = ChildGuard::spawn(
        enter(&["server", "/zoo.cfg"]).stdout(file.try_clone().expect("a file")).stderr(file),
    );
    wait_until_serving(port, || fs::read_to_string(&log).unwrap_or_default());
    let status = run(enter(&["status", &format!("member.example:{port}")]), &directory.path, "");
    assert!(status.code == Some(0) && status.output.contains("standalone"), "{status:?}");
    let read = run(
        enter(&["cli", "-server", &format!("member.example:{port}"), "ls", "/"]),
        &directory.path,
        "",
    );
    assert!(read.code == Some(0) && read.output.contains("[zookeeper]"), "{read:?}");
}

#[test]
fn rpms_install_verify_and_uninstall() {
    assert_rpms_install(&built_packages(".rpm"));
}

fn assert_rpms_install(packages: &[PathBuf]) {
    let directory = TemporaryDirectory::new();
    let root = directory.path.join("root");
    fs::create_dir(&root).expect("writable");
    let [package, _bin, devel, libs] = packages else { panic!("four are built: {packages:?}") };
    let licences = run_ok("rpm", &["-qp", "--qf", "%{LICENSE}", text(package)]);
    assert!(licences.contains("AND BSD-3-Clause AND ISC AND MIT"), "{licences}");
    let provided = run_ok("rpm", &["-qp", "--provides", text(libs), text(devel)]);
    for expected in ["libzookeeper_mt.so.2()", "pkgconfig(libzookeeper_st) = 3.9.7"] {
        assert!(provided.contains(expected), "{expected}: {provided}");
    }
    let provided = run_ok("rpm", &["-qp", "--provides", text(package)]);
    assert!(provided.contains("zookeeper-server = 3.9.7"), "{provided}");
    // rpm's scripts would create this user.
    fs::create_dir(root.join("etc")).expect("writable");
    fs::write(root.join("etc/passwd"), "zookeeper:x:990:990::/:\n").expect("writable");
    fs::write(root.join("etc/group"), "zookeeper:x:990:\n").expect("writable");
    let owners = "[%{FILENAMES} %{FILEMODES:perms} %{FILEUSERNAME}:%{FILEGROUPNAME}\n]";
    let owners = run_ok("rpm", &["-qp", "--qf", owners, text(package)]);
    for expected in [
        "/etc/zookeeper/conf_oxkeeper drwxrwxr-t root:zookeeper",
        "/var/lib/zookeeper drwxr-xr-x zookeeper:zookeeper",
    ] {
        assert!(owners.contains(expected), "{expected}: {owners}");
    }
    // The root directory has neither a shell for scripts nor the required packages.
    for package in [package, libs, devel] {
        run_ok("rpm", &["--root", text(&root), "--nodeps", "--noscripts", "-i", text(package)]);
    }
    java_home::assert_installed(&root.join("usr"), java_home::IN_PACKAGES);
    let licences = root.join("usr/share/licenses");
    assert_notices(&licences.join("oxkeeper"), BINARY_NOTICES);
    assert_notices(&licences.join("oxkeeper-libs"), LIBRARY_NOTICES);
    assert_notices(&licences.join("oxkeeper-devel"), LIBRARY_NOTICES);
    let version = run_command(text(&root.join("usr/bin/oxkeeper")), &["--version"]);
    assert!(version.output.contains("Apache ZooKeeper 3.9.7"), "{version:?}");
    for expected in [
        "etc/zookeeper/conf_oxkeeper/zoo.cfg",
        "usr/lib/systemd/system/oxkeeper.service",
        "usr/lib/systemd/system/oxkeeper-backup.service",
        "usr/lib/systemd/system/oxkeeper-backup.timer",
        "usr/lib64/cmake/zookeeper/zookeeper-config.cmake",
    ] {
        assert!(root.join(expected).exists(), "{expected}");
    }
    run_ok("rpm", &["--root", text(&root), "--noscripts", "-V", "--nodeps", "oxkeeper"]);
    run_ok("rpm", &["--root", text(&root), "--noscripts", "-e", "oxkeeper"]);
    assert!(!root.join("usr/bin/oxkeeper").exists());
}

#[test]
fn systemd_is_notified_of_start_health_and_stop() {
    let directory = TemporaryDirectory::new();
    // The status would mention the host's disk if that were nearly full.
    let _disk = SmallDisk::with_size(directory.path.clone(), 1024);
    let path = directory.path.join("notify");
    for name in [text(&path).to_owned(), format!("@oxkeeper-test-{}", std::process::id())] {
        let socket = match name.strip_prefix('@') {
            Some(name) => {
                use std::os::linux::net::SocketAddrExt as _;
                let address =
                    std::os::unix::net::SocketAddr::from_abstract_name(name).expect("short");
                UnixDatagram::bind_addr(&address).expect("free")
            }
            None => UnixDatagram::bind(&path).expect("free"),
        };
        socket.set_read_timeout(Some(Duration::from_secs(60))).expect("a socket");
        let home = directory.path.join(name.trim_start_matches('@').replace('/', "-"));
        let server = Server::prepare(Subject::Oxkeeper, &Options::default(), &home);
        let mut command = server.command();
        command
            .arg(server.configuration())
            .env("NOTIFY_SOCKET", &name)
            .env("WATCHDOG_USEC", "200000");
        let log = fs::File::create(home.join("log")).expect("writable");
        let running =
            ChildGuard::spawn(command.stdout(log.try_clone().expect("a file")).stderr(log));
        let mut printed = Vec::new();
        let mut receive = || {
            let mut buffer = [0; 512];
            let n = socket.recv(&mut buffer).unwrap_or_else(|error| panic!("{error}: {printed:?}"));
            printed.push(String::from_utf8_lossy(&buffer[..n]).into_owned());
            printed.last().expect("pushed").clone()
        };
        let first = receive();
        assert!(first.starts_with("READY=1\n"), "{first}");
        assert!(
            four_letter(server.address(), b"srvr").is_ok_and(|text| text.contains("Mode:")),
            "ready, but does not serve"
        );
        let next: Vec<String> = (0..4).map(|_| receive()).collect();
        let (health, heartbeats): (Vec<&String>, Vec<&String>) =
            next.iter().partition(|text| text.starts_with("STATUS="));
        assert!(
            health.iter().all(|text| *text == "STATUS=ok, standalone")
                && heartbeats.iter().all(|text| *text == "WATCHDOG=1"),
            "{next:?}"
        );
        assert!(heartbeats.len() > 1, "{next:?}");
        run_ok("kill", &["-TERM", &running.id().to_string()]);
        while receive() != "STOPPING=1" {}
        drop(running);
    }
}

/// Tests the unit under systemd: it is ready when the server serves, runs as its user, is restarted
/// after a hang, a kill, or a corrected configuration, and stops cleanly.
fn check_systemd_service(root: &DebianRoot, port: u16) {
    let serves = || {
        four_letter((Ipv4Addr::LOCALHOST, port).into(), b"srvr")
            .is_ok_and(|text| text.contains("Mode:"))
    };
    assert_eq!(root.service_property("ActiveState"), "active");
    assert!(serves(), "Type=notify: active is ready");
    let pid = root.service_property("MainPID");
    assert_eq!(root.run_ok(&format!("stat -c %U /proc/{pid}")).trim(), "zookeeper");
    assert_eq!(root.run_ok("systemctl is-enabled oxkeeper zookeeper").trim(), "enabled\nalias");
    root.run_ok(
        "mkdir -p /run/systemd/system/oxkeeper.service.d; printf '[Service]\\nWatchdogSec=2\\n' > \
         /run/systemd/system/oxkeeper.service.d/test.conf; systemctl daemon-reload; systemctl \
         restart oxkeeper",
    );
    let pid = root.service_property("MainPID");
    let last_heartbeat = || {
        let micros = root.service_property("WatchdogTimestampMonotonic").parse();
        Duration::from_micros(micros.expect("a time"))
    };
    let first_heartbeat = last_heartbeat();
    root.wait_until("watchdog pings come for more than twice the watchdog's time", || {
        last_heartbeat() > first_heartbeat + Duration::from_secs(5)
    });
    assert_eq!(
        (root.service_property("MainPID"), root.service_property("NRestarts").as_str()),
        (pid.clone(), "0"),
        "the watchdog is satisfied"
    );
    root.run_ok(&format!("kill -STOP {pid}"));
    root.wait_until("who hangs is started again", || {
        root.service_property("NRestarts") == "1"
            && root.service_property("ActiveState") == "active"
            && serves()
    });
    assert_ne!(root.service_property("MainPID"), pid);
    root.run_ok(&format!("kill -9 {}", root.service_property("MainPID")));
    root.wait_until("who was killed is started again", || {
        root.service_property("NRestarts") == "2"
            && root.service_property("ActiveState") == "active"
            && serves()
    });
    root.run_ok("systemctl stop oxkeeper");
    assert_eq!(
        (
            root.service_property("Result").as_str(),
            root.service_property("ExecMainStatus").as_str(),
            serves()
        ),
        ("success", "0", false)
    );
    root.run_ok(
        "cp /etc/zookeeper/conf/zoo.cfg /root/right; echo tickTime=abc >> \
         /etc/zookeeper/conf/zoo.cfg",
    );
    assert_ne!(root.run("systemctl start oxkeeper").code, Some(0));
    // More often than systemd's default limit of 5 starts in 10 seconds.
    root.wait_until("it is tried again", || {
        root.service_property("NRestarts").parse::<u32>().is_ok_and(|count| count > 5)
    });
    root.run_ok("cat /root/right > /etc/zookeeper/conf/zoo.cfg");
    root.wait_until("it serves as soon as it can", || {
        root.service_property("ActiveState") == "active" && serves()
    });
}

/// Replaces Debian's packages and their data by ours in a running system, and back, in a new root
/// directory.
#[test]
#[ignore = "a debootstrap and a JRE are fetched; part of the release check"]
fn debian_zookeeper_packages_are_replaced_and_restored() {
    let mut root = DebianRoot::create();
    root.run_ok(
        "apt-get -qq update; apt-get -qq -y --no-install-recommends install zookeeper zookeeperd \
         zookeeper-bin",
    );
    // A custom configuration, and data of Debian's server.
    let port = free_port();
    let own = "dataDir=/var/lib/zookeeper\ntickTime=2000\nadmin.enableServer=false\n# mine\n";
    fs::create_dir(root.path.join("etc/zookeeper/conf_mine")).expect("writable");
    fs::write(
        root.path.join("etc/zookeeper/conf_mine/zoo.cfg"),
        format!("{own}clientPort={port}\n"),
    )
    .expect("writable");
    let super_user = format!(
        "JAVA_OPTS=\"-Dzookeeper.DigestAuthenticationProvider.superDigest={SUPER_DIGEST}\"\n"
    );
    fs::write(root.path.join("etc/zookeeper/conf_mine/environment"), super_user).expect("writable");
    root.run_ok(
        "update-alternatives --install /etc/zookeeper/conf zookeeper-conf \
         /etc/zookeeper/conf_mine 50",
    );
    let java_server = Server::start(Subject::Java38, &Options::test_defaults());
    let mut client = ScriptRunner::begin(java_server.address());
    client.connect("a");
    client.call("a", &request::create("/kept", "from Debian's"));
    client.disconnect("a");
    let expected: Vec<String> = dump(java_server.address());
    run_ok(
        "cp",
        &[
            "-r",
            text(&java_server.data_directory().join("version-2")),
            text(&root.path.join("var/lib/zookeeper/")),
        ],
    );
    drop(java_server);
    root.run_ok("chown -R zookeeper:zookeeper /var/lib/zookeeper");
    root.copy_in(&built_packages(".deb"));
    root.boot(Network::Host);
    let installed = root.run_ok(
        "apt-get -y --no-install-recommends install /root/oxkeeper_*.deb /root/oxkeeper-bin_*.deb",
    );
    assert!(
        installed.contains("using the existing configuration in /etc/zookeeper/conf_mine"),
        "{installed}"
    );
    let states = root.run_ok(
        "dpkg-query -W -f '${Package} ${db:Status-Status}\\n' | grep -E \
         '^(zookeeper|zookeeperd|oxkeeper)'",
    );
    assert!(
        states.contains("oxkeeper installed") && !states.contains("zookeeper installed"),
        "{states}"
    );
    // The package has started the service on the old data.
    wait_until_serving(port, || root.run("journalctl --no-pager -u oxkeeper").output);
    let kept: Vec<String> = dump((Ipv4Addr::LOCALHOST, port).into());
    let kept_lines = |lines: &[String]| {
        lines.iter().filter(|line| line.starts_with("/kept")).cloned().collect::<Vec<_>>()
    };
    assert_eq!(kept_lines(&kept), kept_lines(&expected));
    let status = root.run_ok("/usr/share/zookeeper/bin/zkServer.sh status");
    assert!(status.contains("Mode: standalone"), "{status}");
    let read = root.run_ok(&format!(
        "/usr/share/zookeeper/bin/zkCli.sh -server 127.0.0.1:{port} get /kept 2>&1"
    ));
    assert!(read.contains("from Debian's"), "{read}");
    // Debian's C program, linked with Debian's library, runs with ours.
    root.run_ok(
        "apt-get -qq -y --no-install-recommends install /root/liboxkeeper-mt2_*.deb \
         /root/liboxkeeper-st2_*.deb",
    );
    // Debian's package requires its exact revision, which ours provides too.
    root.run_ok(
        "test -x /usr/lib/zookeeper/bin/cli_mt; ldd /usr/lib/zookeeper/bin/cli_mt | grep -q \
         'libzookeeper_mt.so.2 => /'",
    );
    let library = root.run_ok("dpkg-query -S libzookeeper_mt.so.2");
    assert!(library.starts_with("liboxkeeper-mt2"), "{library}");
    let read = root
        .run_ok(&format!("/usr/lib/zookeeper/bin/cli_mt 127.0.0.1:{port} 'cmd:get /kept' 2>&1"));
    assert!(read.contains("from Debian's"), "{read}");
    for dev in ["mt", "st"] {
        root.run_ok(&format!(
            "dpkg -i /root/liboxkeeper-{dev}-dev_*.deb; test -e \
             /usr/include/zookeeper/zookeeper.h; dpkg --purge liboxkeeper-{dev}-dev"
        ));
    }
    root.run_ok(
        "apt-get -qq -y --no-install-recommends install libzookeeper-mt2; apt-get -qq -y purge \
         liboxkeeper-st2 zookeeper-bin",
    );
    reloads::check_service_reloads(&root, port);
    check_systemd_service(&root, port);
    root.run_ok("systemctl stop oxkeeper");
    root.forbid_service_starts();
    // Replaces our packages by Debian's, with the same data. `migration` also starts its server.
    root.run_ok("apt-get -qq -y --no-install-recommends install zookeeper");
    let states = root.run_ok(
        "dpkg-query -W -f '${Package} ${db:Status-Status}\\n' | grep -E '^(zookeeper|oxkeeper) '",
    );
    assert!(states.contains("zookeeper installed"), "{states}");
    root.run_ok(
        "dpkg --purge oxkeeper; test -d /var/lib/zookeeper/version-2; test -e \
         /etc/zookeeper/conf/zoo.cfg; getent passwd zookeeper",
    );
    // Purging our packages on a system without Debian's leaves nothing behind.
    root.run_ok("apt-get -qq -y purge zookeeper zookeeperd; rm -rf /etc/zookeeper");
    // Debian's purge can leave the user, and ours deletes only one that it has created.
    root.run_ok("! getent passwd zookeeper || userdel zookeeper");
    // The package creates no configuration if it sees a listener on port 2181 of this machine.
    root.run_ok(
        "unshare --net apt-get -qq install /root/oxkeeper_*.deb; ls -d \
         /etc/zookeeper/conf/zoo.cfg /var/lib/zookeeper/; getent passwd zookeeper",
    );
    root.run_ok("apt-get -qq -y purge oxkeeper oxkeeper-bin");
    let left = root.run_ok(
        "find / -xdev \\( -name '*oxkeeper*' -o -path '*/etc/zookeeper*' -o -path \
         /var/lib/zookeeper -o -path /var/log/zookeeper \\) -not -path '/root/*' -not -path \
         '/proc/*' -not -path '/var/log/*' -not -path '/var/cache/*'",
    );
    assert_eq!(left.trim(), "", "purging leaves these behind");
    assert_ne!(root.run("getent passwd zookeeper").code, Some(0), "the user still exists");
}
