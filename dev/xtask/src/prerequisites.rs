//! Installs what the tests need besides Rust: Debian packages and the jars of the reference release
//! of ZooKeeper. A new Debian 12 is enough; the run fails if something cannot be installed.

use std::process::Command;

use crate::clients;
use crate::process::{execute, output};

/// Debian packages and their purpose.
const PACKAGES: &[(&str, &str)] = &[
    ("libzookeeper-java", "the server and client of 3.8.0"),
    ("zookeeper", "its scripts"),
    ("zookeeper-bin", "the C client's command line"),
    ("openjdk-17-jre-headless", "runs the reference server"),
    ("openjdk-17-jdk-headless", "compiles the Java clients of the tests"),
    ("maven", "downloads Java libraries"),
    ("python3-venv", "the Python client"),
    ("g++", "compiles the engine of the fuzzers"),
    (
        "llvm-22",
        "reports the lines that the simulator has executed; must have the version of rustc's LLVM",
    ),
    ("prometheus", "promtool checks our metrics and alerts"),
    ("chromium", "runs the console's test"),
    ("busybox-static", "the shell of the image for debugging"),
    ("skopeo", "reads the images as container engines do"),
    ("iproute2", "creates the network of the chaos tests"),
    ("iptables", "drops packets in it"),
    ("strace", "shows that no reply comes before its sync"),
    ("valgrind", "counts the instructions of the server"),
    ("lintian", "checks the Debian packages"),
    ("shellcheck", "checks the scripts"),
    ("rpm", "builds and installs the RPM"),
    ("systemd", "checks the unit"),
    ("debootstrap", "creates the system that packages are installed on"),
    ("krb5-kdc", "the Kerberos server of the tests"),
    ("krb5-admin-server", "creates its principals"),
    ("libkrb5-dev", "compiles the Python client's part for Kerberos"),
    ("libsasl2-modules-gssapi-mit", "Kerberos in the C client"),
];

/// Directory of the reference server's jars below the target directory, where `compat-tests`
/// expects them.
const REFERENCE: &str = "compat-java/3.9.5";

/// Directory of ZooKeeper 3.9's scripts below the target directory, and the Debian release that
/// contains them.
const SCRIPTS: &str = "compat-scripts/3.9";
const LATER_DEBIAN: &str = "trixie";

/// Installs everything that is missing.
///
/// # Errors
/// The command that failed, or the package that is missing.
pub fn install() -> Result<(), String> {
    let missing: Vec<&str> = PACKAGES
        .iter()
        .map(|(package, _)| *package)
        .filter(|package| !is_installed(package))
        .collect();
    if !missing.is_empty() {
        println!("installing {}", missing.join(" "));
        execute(Command::new("apt-get").args(["-qq", "update"]))?;
        let mut install = Command::new("apt-get");
        install.env("DEBIAN_FRONTEND", "noninteractive").args([
            "-qq",
            "-y",
            "--no-install-recommends",
            "install",
        ]);
        execute(install.args(&missing))?;
    }
    if let Some((package, purpose)) = PACKAGES.iter().find(|(package, _)| !is_installed(package)) {
        return Err(format!("the package {package} is missing: {purpose}"));
    }
    if let Err(reason) = fetch_helm() {
        println!("cannot install helm, so the chart is not compared with the manifests: {reason}");
    }
    let reference = clients::target().join(REFERENCE);
    let wanted = [
        "zookeeper-3.9.5.jar",
        "logback-classic-1.3.15.jar",
        "zookeeper-prometheus-metrics-3.9.4.jar",
    ];
    if wanted.iter().any(|jar| !reference.join(jar).exists()) {
        let pom = clients::workspace().join("compat-tests/java/pom.xml").display().to_string();
        let directory = format!(
            "-DoutputDirectory={}",
            std::path::absolute(&reference).map_err(|error| error.to_string())?.display()
        );
        execute(Command::new("mvn").args([
            "-q",
            "-B",
            "-f",
            &pom,
            "dependency:copy-dependencies",
            &directory,
        ]))?;
    }
    if let Err(reason) = unpack_later_scripts() {
        println!(
            "cannot download the scripts of ZooKeeper 3.9, so the tests compare only with those \
             of 3.8: {reason}"
        );
    }
    if !reference.join("zookeeper-3.9.5.jar").exists() {
        return Err(format!(
            "maven did not copy the reference server's jars to {}",
            reference.display()
        ));
    }
    Ok(())
}

/// Installs helm, which Debian does not have, from conda-forge.
fn fetch_helm() -> Result<(), String> {
    let directory = clients::target().join("clients/helm");
    if directory.join("bin/helm").exists() {
        return Ok(());
    }
    let mut install = Command::new("micromamba");
    execute(
        install
            .args(["create", "-y", "-q", "-c", "conda-forge", "-p"])
            .arg(&directory)
            .arg("kubernetes-helm"),
    )
}

/// Unpacks the scripts of 3.9 from the package of a later Debian release, without installing it.
fn unpack_later_scripts() -> Result<(), String> {
    let wanted =
        std::path::absolute(clients::target().join(SCRIPTS)).map_err(|error| error.to_string())?;
    if wanted.join("zkServer.sh").exists() {
        return Ok(());
    }
    let targets = output(Command::new("apt-get").args([
        "indextargets",
        "--format",
        "$(ORIGIN) $(COMPONENT) $(REPO_URI)",
        "Created-By: Packages",
    ]))?;
    let targets = String::from_utf8_lossy(&targets).into_owned();
    let archive = targets
        .lines()
        .find_map(|line| line.strip_prefix("Debian main "))
        .ok_or("no Debian archive is configured")?;
    let place = wanted.with_file_name("apt");
    let failed = |error: std::io::Error| format!("{}: {error}", place.display());
    std::fs::create_dir_all(place.join("lists/partial")).map_err(failed)?;
    std::fs::create_dir_all(place.join("cache/archives/partial")).map_err(failed)?;
    let list = place.join("sources.list");
    let source = format!(
        "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] {archive} {LATER_DEBIAN} \
         main\n"
    );
    std::fs::write(&list, source).map_err(failed)?;
    let apt = |words: &[&str]| {
        let mut command = Command::new("apt-get");
        let set = |key: &str, value: String| ["-o".to_owned(), format!("{key}={value}")];
        command
            .args(set("Dir::Etc::sourcelist", list.display().to_string()))
            .args(set("Dir::Etc::sourceparts", "/dev/null".to_owned()));
        command.args(set("Dir::State::lists", place.join("lists").display().to_string()));
        command.args(set("Dir::Cache", place.join("cache").display().to_string()));
        command.args(set("Acquire::Languages", "none".to_owned()));
        command.args(set("Acquire::IndexTargets::deb::DEP-11::DefaultEnabled", "false".to_owned()));
        output(command.args(words).current_dir(&place))
    };
    apt(&["-qq", "update"])?;
    apt(&["-qq", "download", "zookeeper"])?;
    let files = std::fs::read_dir(&place).map_err(failed)?.flatten().map(|entry| entry.path());
    let package = files
        .into_iter()
        .find(|path| path.extension().is_some_and(|end| end == "deb"))
        .ok_or("apt-get downloaded no package")?;
    output(Command::new("dpkg-deb").arg("-x").arg(&package).arg(place.join("unpacked")))?;
    std::fs::rename(place.join("unpacked/usr/share/zookeeper/bin"), &wanted).map_err(failed)?;
    std::fs::remove_dir_all(&place).map_err(failed)
}

fn is_installed(package: &str) -> bool {
    let query = Command::new("dpkg-query").args(["-W", "-f", "${Status}", package]).output();
    query.is_ok_and(|output| output.stdout.starts_with(b"install ok"))
}
