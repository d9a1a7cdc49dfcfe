//! What `cargo xtask dist --target aarch64` builds, run under qemu.

use std::fs::{self, File};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use oxkeeper_compat_tests::clients::c_library::{
    Implementation, Threading, command_with_library, compile, output, output_within,
};
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject, TemporaryDirectory};
use oxkeeper_compat_tests::support::paths::workspace;
use oxkeeper_testkit::ChildGuard;

use super::{
    BINARY_NOTICES, assert_notices, build_into, entries, package_into, run_ok, text,
    wait_until_serving,
};

/// The largest pages that Linux has on arm64, as in some of Red Hat's kernels.
const PAGE_BYTES: u64 = 65536;

const TIMEOUT: Duration = Duration::from_secs(600);

fn is_static(program: &Path) -> bool {
    !run_ok("readelf", &["-lW", text(program)]).contains("INTERP")
}

/// Returns the command that runs a program. A static one is told that pages are large. The dynamic
/// loader would crash then: it uses the rest of its last page, of which qemu maps only 4 KiB.
fn emulated(program: &Path) -> Command {
    let mut qemu = Command::new("qemu-aarch64");
    qemu.args(["-L", "/usr/aarch64-linux-gnu"]);
    if is_static(program) {
        qemu.args(["-p", &PAGE_BYTES.to_string()]);
    }
    qemu.arg(program);
    qemu
}

/// The kernel cannot load a file whose segments are aligned to less than its pages.
fn assert_fits_large_pages(file: &Path) {
    let headers = run_ok("readelf", &["-hlW", text(file)]);
    let segments = headers.lines().filter(|line| line.trim_start().starts_with("LOAD"));
    let alignment = |line: &str| u64::from_str_radix(line.rsplit_once("0x")?.1, 16).ok();
    let min_alignment = segments.map(alignment).min().flatten();
    assert!(headers.contains("AArch64") && min_alignment >= Some(PAGE_BYTES), "{headers}");
}

/// Starts a program as a server.
fn serve(program: &Path, directory: &Path) -> (Server, ChildGuard) {
    assert_fits_large_pages(program);
    let options = Options::test_defaults().property("zookeeper.extendedTypesEnabled", "true");
    let server = Server::prepare(Subject::Oxkeeper, &options, directory);
    let log = File::create(server.log_path()).expect("writable");
    let mut command = emulated(program);
    command.args(options.properties.iter().map(|(key, value)| format!("-D{key}={value}")));
    command.arg(server.configuration()).stdout(log.try_clone().expect("a file")).stderr(log);
    let running = ChildGuard::spawn(&mut command);
    wait_until_serving(server.port, || fs::read_to_string(server.log_path()).unwrap_or_default());
    (server, running)
}

#[test]
#[ignore = "the binary is built twice more; part of the release check"]
fn packages_image_and_c_library_work() {
    let directory = TemporaryDirectory::new();
    let (out, unpacked) = (directory.path.join("out"), directory.path.join("unpacked"));
    package_into(&out, &["image"]);
    let kinds = ["deb", "rpm", "static", "image"];
    build_into(&out, &[&kinds[..], &["--target", "aarch64"]].concat());

    let packages = entries(&out, "_arm64.deb");
    assert_eq!((packages.len(), entries(&out, ".aarch64.rpm").len()), (5, 4));
    for package in &packages {
        run_ok("dpkg-deb", &["-x", text(package), text(&unpacked)]);
        let needs = run_ok("dpkg-deb", &["-f", text(package), "Depends"]);
        assert!(text(package).contains("-dev_") || needs.contains("libc6 (>="), "{needs}");
    }
    let (server, _running) = serve(&unpacked.join("usr/bin/oxkeeper"), &directory.path.join("deb"));
    for threading in Threading::BOTH {
        c_library_works(&unpacked, threading, &server);
    }

    // Engines choose by the processor, and `docker load` has an archive of its own.
    let both = format!("oci-archive:{}", text(&entries(&out, "-image.tar")[0]));
    let docker = format!("docker-archive:{}", text(&entries(&out, "-image-aarch64.tar")[0]));
    for (image, processor) in [(&both, "amd64"), (&both, "arm64"), (&docker, "arm64")] {
        let arguments =
            ["--override-arch", processor, "inspect", "--format", "{{.Architecture}}", image];
        assert_eq!(run_ok("skopeo", &arguments).trim(), processor, "{image}");
    }
    let (blobs, files) = (directory.path.join("blobs"), directory.path.join("image"));
    let to = format!("dir:{}", text(&blobs));
    run_ok("skopeo", &["--override-arch", "arm64", "copy", "--insecure-policy", &both, &to]);
    let size = |path: &&std::path::PathBuf| fs::metadata(path).expect("there").len();
    let blobs = entries(&blobs, "");
    fs::create_dir(&files).expect("writable");
    run_ok(
        "tar",
        &["xzf", text(blobs.iter().max_by_key(size).expect("a layer")), "-C", text(&files)],
    );
    assert_notices(&files.join("usr/share/doc/oxkeeper"), BINARY_NOTICES);
    let program = files.join("usr/bin/oxkeeper");
    assert!(is_static(&program));
    serve(&program, &directory.path.join("static"));
}

/// Runs every function of the library, which must print what this machine's library prints, and
/// the checks of `beyond.c`.
fn c_library_works(unpacked: &Path, threading: Threading, server: &Server) {
    let libraries = unpacked.join("usr/lib/aarch64-linux-gnu");
    let library = libraries.join(format!("lib{}.so", threading.library()));
    assert_fits_large_pages(&library);
    let output_of = |mut command: Command, arguments: &[&str]| {
        command.arg(server.address().to_string()).args(arguments);
        let (code, transcript) = output_within(&mut command, TIMEOUT);
        assert_eq!(code, 0, "{command:?}: {transcript}");
        transcript
    };
    let arm64_command = |source: &str| {
        let program = unpacked.join(source).with_extension("");
        let mut gcc = Command::new("aarch64-linux-gnu-gcc");
        gcc.args((threading == Threading::Multi).then_some("-DTHREADED"));
        gcc.arg("-I").arg(unpacked.join("usr/include/zookeeper")).arg("-o").arg(&program);
        output(gcc.arg(workspace().join("compat-tests/c").join(source)).arg(&library));
        let mut command = emulated(&program);
        command.env("LD_LIBRARY_PATH", &libraries);
        command
    };
    let native = compile("api.c", threading, Implementation::Oxkeeper, &[]);
    let expected = output_of(
        command_with_library(&native.path, threading, Implementation::Oxkeeper),
        &["exact"],
    );
    assert!(expected.lines().count() > 300, "{expected}");
    assert_eq!(output_of(arm64_command("api.c"), &["exact"]), expected, "{threading:?}");
    let checks = output_of(arm64_command("beyond.c"), &[]);
    assert!(checks.trim_end().ends_with(" checks, 0 failures"), "{threading:?}: {checks}");
}
