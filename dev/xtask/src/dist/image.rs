//! OCI images with one layer, which take the place of the official image `zookeeper`.
//!
//! A run builds the image for one processor and leaves it in its stage. The archive's index lists
//! every image of the same commit that is found there, so two runs make one for both processors.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use super::{Dist, VERSION, suffix};
use crate::arch::Arch;
use crate::build::commit;
use crate::debian_source::{self, SourcePackage};
use crate::install::Layout;
use crate::process::{output, text};
use crate::stage::{StagingDir, files_below, names_in, path_error, read};

const ENVIRONMENT: &[&str] = &[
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
];

/// Links to the binary. The official image starts in its installation, so its users run `bin/...`.
const SCRIPTS: [&str; 5] = [
    "docker-entrypoint.sh",
    "bin/zkCli.sh",
    "bin/zkServer.sh",
    "usr/bin/zkCli.sh",
    "usr/bin/zkServer.sh",
];

const TIME_ZONES: &str = "usr/share/zoneinfo";

const BUSYBOX: &str = "/bin/busybox";
const BASH: &str = "/bin/bash";

/// Libraries that are loaded with `dlopen`, so `ldd` does not list them. Before version 2.34, glibc
/// needs the NSS modules to resolve host names.
const KERBEROS_LIBRARIES: [&str; 3] =
    ["libgssapi_krb5.so.2", "libnss_dns.so.2", "libnss_files.so.2"];

/// Files of an image in its stage.
const CONFIGURATION: &str = "config.json";
const LAYER: &str = "layer.tar.gz";

const PACKAGE_RECORDS: &str = "var/lib/dpkg/status.d";

const REVISION: &str = "org.opencontainers.image.revision";

pub(super) fn plain(dist: &mut Dist) -> Result<(), String> {
    let program = default_program(dist)?;
    let files = files(dist, &program, "/nologin", &[])?;
    publish(dist, &files, VERSION)
}

/// Builds the image with Debian's busybox and bash, for people who debug and for manifests that run
/// scripts.
pub(super) fn with_shell(dist: &mut Dist) -> Result<(), String> {
    if !dist.build.arch.is_native() {
        println!("skipped: the shell is this machine's, so build it on {}", dist.build.arch.0);
        return Ok(());
    }
    if !Path::new(BUSYBOX).exists() {
        println!("skipped: {BUSYBOX} does not exist; install Debian's package busybox-static");
        return Ok(());
    }
    let program = default_program(dist)?;
    let files = files(dist, &program, "/bin/sh", &[BUSYBOX, BASH])?;
    let commands = text(Command::new(BUSYBOX).arg("--list"))?;
    for name in commands.lines().filter(|name| !matches!(*name, "busybox" | "bash")) {
        files.link(BUSYBOX, &format!("bin/{name}"))?;
    }
    files.link(BUSYBOX, "usr/bin/env")?;
    publish(dist, &files, &format!("{VERSION}-debug"))
}

/// Builds the image with Debian's GSSAPI library, which only a dynamically linked binary can load.
///
/// It works with a read-only root, because the server keeps tickets and the replay cache in memory.
/// The user mounts `krb5.conf` and the keytab.
pub(super) fn with_kerberos(dist: &mut Dist) -> Result<(), String> {
    let arch = dist.build.arch;
    if !arch.is_native() {
        println!("skipped: the libraries are this machine's, so build it on {}", arch.0);
        return Ok(());
    }
    // The loader searches this directory by default, so the image needs no ld.so.cache.
    let libraries = KERBEROS_LIBRARIES.map(|name| format!("/lib/{}-linux-gnu/{name}", arch.0));
    if let Some(missing) = libraries.iter().find(|library| !Path::new(library).exists()) {
        println!("skipped: {missing} does not exist; install Debian's package libgssapi-krb5-2");
        return Ok(());
    }
    let program = dist.build.program(&dist.root)?;
    if shared_libraries(&program).is_empty() {
        println!("skipped: {} is statically linked, so it cannot load GSSAPI", program.display());
        return Ok(());
    }
    let files = files(dist, &program, "/nologin", &libraries.each_ref().map(String::as_str))?;
    publish(dist, &files, &format!("{VERSION}-kerberos"))
}

/// Returns the static binary, unless only `--program` was given.
fn default_program(dist: &mut Dist) -> Result<PathBuf, String> {
    match dist.static_program()? {
        Some(program) => Ok(program),
        None if dist.build.arch.is_native() => dist.build.program(&dist.root),
        None => Err("a foreign image needs --static-program or --build-static".to_owned()),
    }
}

fn shared_libraries(binary: &Path) -> Vec<PathBuf> {
    // An image takes Debian's libraries, whose notices and sources are known. The loader's cache
    // may prefer others, such as the libgcc_s of a newer compiler.
    let mut ldd = Command::new("ldd");
    ldd.env("LD_LIBRARY_PATH", format!("/lib/{}-linux-gnu", Arch::NATIVE.0));

    // ldd fails for a static binary.
    let listed = text(ldd.arg(binary)).unwrap_or_default();
    listed.split_whitespace().filter(|word| word.starts_with('/')).map(Into::into).collect()
}

/// Creates the files of an image: the binary, links with the names of the scripts, and `extras`,
/// which are binaries or libraries of this machine.
fn files(
    dist: &mut Dist,
    program: &Path,
    shell: &str,
    extras: &[&str],
) -> Result<StagingDir, String> {
    if crate::build::is_static(program)? && !crate::build::contains_glibc(program) {
        return Err(format!(
            "{} is not linked with glibc, and would not resolve all names that ZooKeeper does",
            program.display()
        ));
    }

    let stage = dist.stage("image")?;
    dist.install(&["program"], Layout::new(&stage.0, "/usr"), program)?;
    for name in SCRIPTS {
        stage.link("/usr/bin/oxkeeper", name)?;
    }
    copy_time_zones(&stage)?;
    dist.add_static_sources(program)?;
    if let Some(glibc) = &dist.build.static_glibc
        && crate::build::is_static(program)?
    {
        stage.text(&format!("{PACKAGE_RECORDS}/libc6"), &libc_record(glibc, dist.build.arch))?;
    }

    let mut host_files: BTreeSet<PathBuf> = extras.iter().map(PathBuf::from).collect();
    host_files.extend(extras.iter().map(Path::new).chain([program]).flat_map(shared_libraries));
    for package in copy_from_host(&stage, &host_files)? {
        dist.bundled.add(debian_source::of_package(&package));
    }

    let users =
        format!("root:x:0:0:root:/:{shell}\nzookeeper:x:1000:1000:ZooKeeper:/data:{shell}\n");
    stage.text("etc/passwd", &users)?;
    stage.text("etc/group", "root:x:0:\nzookeeper:x:1000:\n")?;
    // Container runtimes replace this file.
    stage.text("etc/hosts", "127.0.0.1 localhost\n::1 localhost\n")?;
    // Otherwise glibc resolves a name only to its first line there.
    stage.text("etc/host.conf", "multi on\n")?;
    stage.text("etc/nsswitch.conf", "passwd: files\ngroup: files\nhosts: files dns\n")?;
    let sample = "conf/zoo_sample.cfg";
    stage.copy(&dist.root.join("packaging").join(sample), sample, 0o644)?;
    // As in the official image: any user can own the directories, and the first start writes
    // zoo.cfg.
    for directory in ["conf", "data", "datalog", "logs"] {
        stage.directory(directory, 0o777)?;
    }
    stage.directory("tmp", 0o1777)?;
    Ok(stage)
}

/// Copies this machine's time zones, with the notice and the record of their Debian package.
fn copy_time_zones(stage: &StagingDir) -> Result<(), String> {
    let zones = Path::new("/").join(TIME_ZONES);
    // `localtime` is this machine's own zone, and the directories are variants of all zones.
    let names = files_below(&zones, &["localtime", "posix", "right"])
        .map_err(|error| format!("{error}; install the package tzdata"))?;
    for name in names {
        let from = zones.join(&name);
        let to = format!("{TIME_ZONES}/{name}");
        match fs::read_link(&from) {
            Ok(target) => stage.link(target, &to)?,
            Err(_) => stage.copy(&from, &to, 0o644)?,
        }
    }
    copy_package_record(stage, "tzdata")
}

/// Copies the notice and the status of an installed Debian package, whose name may be qualified by
/// its architecture. The version tells users which sources and security advisories apply.
fn copy_package_record(stage: &StagingDir, qualified: &str) -> Result<(), String> {
    let package = qualified.split(':').next().unwrap_or_default();
    let notice = format!("usr/share/doc/{package}/copyright");
    stage.copy(&Path::new("/").join(&notice), &notice, 0o644)?;

    let status = output(Command::new("dpkg-query").args(["--status", qualified]))?;
    stage.put(&format!("{PACKAGE_RECORDS}/{package}"), status, 0o644)
}

/// Describes the glibc in a static program as an installed package, which scanners look for.
fn libc_record(SourcePackage { name, version }: &SourcePackage, arch: Arch) -> String {
    format!(
        "Package: libc6\nStatus: install ok installed\nArchitecture: {}\nSource: {name}\n\
         Version: {version}\nDescription: GNU C Library, linked into /usr/bin/oxkeeper\n",
        arch.debian_name()
    )
}

/// Copies programs and shared libraries of this machine, with the notices of their Debian packages.
/// Returns those packages.
fn copy_from_host(stage: &StagingDir, files: &BTreeSet<PathBuf>) -> Result<Vec<String>, String> {
    let copy = |file: &Path, mode| stage.copy(file, &file.to_string_lossy()[1..], mode);
    let mut packages = Vec::new();
    if files.is_empty() {
        return Ok(packages);
    }
    let mut search = Command::new("dpkg-query");
    search.arg("--search");
    for file in files {
        copy(file, 0o755)?;
        // dpkg knows a file either below /usr or without it.
        let file = file.canonicalize().map_err(path_error(file))?;
        search.arg(format!("*{}", file.to_string_lossy().trim_start_matches("/usr")));
    }
    for line in text(&mut search)?.lines().filter(|line| !line.contains("diversion ")) {
        let qualified = line.split(": ").next().unwrap_or_default();
        copy_package_record(stage, qualified)?;
        packages.push(qualified.to_owned());
    }
    // The notices refer to these texts.
    let licences = Path::new("/usr/share/common-licenses");
    names_in(licences)?.iter().try_for_each(|name| copy(&licences.join(name), 0o644))?;
    Ok(packages)
}

fn publish(dist: &Dist, files: &StagingDir, tag: &str) -> Result<(), String> {
    let arch = dist.build.arch;
    let place = |arch: Arch| format!("image-{tag}-{}", arch.0);
    let image = dist.stage(&place(arch))?;
    let layer = image.path("layer.tar");
    dist.pack(files, &layer)?;
    let configuration = configuration(dist, &digest(&layer)?)?;
    output(Command::new("gzip").arg(if dist.is_quick { "-1n" } else { "-9n" }).arg(&layer))?;
    image.text(CONFIGURATION, &configuration.to_string())?;

    let mut images = Vec::new();
    let labels = |configuration: &Value| configuration["config"]["Labels"].clone();
    for other in Arch::all() {
        let image = StagingDir(image.0.with_file_name(place(other)));
        let Ok(text) = read(&image.path(CONFIGURATION)) else { continue };
        if serde_json::from_str(&text).is_ok_and(|theirs| labels(&theirs) == labels(&configuration))
        {
            images.push((other, image));
        } else {
            println!("left out the image for {}, which is of another commit", other.0);
        }
    }
    archive(dist, &images, tag, &format!("oxkeeper-{tag}-image"))?;
    if arch.is_native() {
        return Ok(());
    }
    archive(dist, &[(arch, image)], tag, &format!("oxkeeper-{tag}-image{}", suffix(arch)))
}

/// Returns the image's configuration. `layer` is the digest of the uncompressed layer.
fn configuration(dist: &Dist, layer: &str) -> Result<Value, String> {
    let created = dist.date("+%Y-%m-%dT%H:%M:%SZ")?;
    let mut labels = json!({
        "org.opencontainers.image.title": "oxkeeper",
        "org.opencontainers.image.version": VERSION,
    });
    if let Some(commit) = commit(&dist.root) {
        labels[REVISION] = commit.into();
    }
    Ok(json!({
        "created": created,
        "architecture": dist.build.arch.debian_name(),
        "os": "linux",
        "config": {
            "Env": ENVIRONMENT,
            "Entrypoint": ["/docker-entrypoint.sh"],
            "Cmd": ["zkServer.sh", "start-foreground"],
            "WorkingDir": "/",
            "ExposedPorts": {
                "2181/tcp": {}, "2888/tcp": {}, "3888/tcp": {}, "7000/tcp": {}, "8080/tcp": {},
            },
            "Volumes": { "/data": {}, "/datalog": {}, "/logs": {} },
            "Labels": labels,
        },
        "rootfs": { "type": "layers", "diff_ids": [format!("sha256:{layer}")] },
        "history": [{ "created": created, "created_by": "cargo xtask dist image" }],
    }))
}

/// Writes an OCI image layout and its archive. `manifest.json` makes that an archive for
/// `docker load`, too; its format has no processors, so it names only the first image.
fn archive(
    dist: &Dist,
    images: &[(Arch, StagingDir)],
    tag: &str,
    name: &str,
) -> Result<(), String> {
    let layout = StagingDir::empty(dist.out.join(name))?;
    let media_type = |kind: &str| format!("application/vnd.oci.image.{kind}");
    let blob = |file: &Path, kind: &str| {
        let (sum, size) = (digest(file)?, fs::metadata(file).map_err(path_error(file))?.len());
        layout.copy(file, &format!("blobs/sha256/{sum}"), 0o644)?;
        let digest = format!("sha256:{sum}");
        Ok::<_, String>(json!({ "mediaType": media_type(kind), "digest": digest, "size": size }))
    };
    let scratch = dist.stage("manifest")?;
    let json_blob = |value: Value, kind: &str| {
        scratch.text(kind, &value.to_string())?;
        blob(&scratch.path(kind), kind)
    };
    let index = |manifests: &[Value]| {
        let kind = media_type("index.v1+json");
        json!({ "schemaVersion": 2, "mediaType": kind, "manifests": manifests })
    };
    let path = |blob: &Value| {
        format!("blobs/{}", blob["digest"].as_str().unwrap_or_default().replace(':', "/"))
    };

    let mut manifests = Vec::new();
    for (arch, image) in images {
        let configuration = blob(&image.path(CONFIGURATION), "config.v1+json")?;
        let layer = blob(&image.path(LAYER), "layer.v1.tar+gzip")?;
        if manifests.is_empty() {
            let docker = json!([{
                "Config": path(&configuration),
                "RepoTags": [format!("oxkeeper:{tag}")],
                "Layers": [path(&layer)],
            }]);
            layout.text("manifest.json", &docker.to_string())?;
        }
        let kind = "manifest.v1+json";
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": media_type(kind),
            "config": configuration,
            "layers": [layer],
        });
        let mut manifest = json_blob(manifest, kind)?;
        manifest["platform"] = json!({ "architecture": arch.debian_name(), "os": "linux" });
        manifests.push(manifest);
    }
    // A tag names one entry of `index.json`, so several images need an index of their own.
    let mut tagged = match &manifests[..] {
        [only] => only.clone(),
        all => json_blob(index(all), "index.v1+json")?,
    };
    tagged["annotations"] = json!({
        "io.containerd.image.name": format!("docker.io/library/oxkeeper:{tag}"),
        "org.opencontainers.image.ref.name": tag,
    });
    layout.text("index.json", &index(&[tagged]).to_string())?;
    layout.text("oci-layout", r#"{"imageLayoutVersion":"1.0.0"}"#)?;
    dist.publish(&layout, &format!("{name}.tar"))
}

/// Returns the SHA-256 of a file in hexadecimal.
pub(crate) fn digest(file: &Path) -> Result<String, String> {
    let line = text(Command::new("sha256sum").arg("--zero").arg(file))?;
    line.get(..64).map(str::to_owned).ok_or_else(|| "sha256sum printed nothing".to_owned())
}
