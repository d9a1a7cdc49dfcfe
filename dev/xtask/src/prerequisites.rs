//! What tests need besides Rust, and how it is installed: Debian 12's packages, which takes root,
//! and downloads below the target directory. Only what is missing is installed. The toolchains are
//! only checked.

use std::process::Command;

use crate::process::{execute, output};
use crate::{capi, clients, secure_c};

pub(crate) mod apt;
mod toolchains;

pub(crate) use apt::install_packages;
use toolchains::Toolchain;

/// A prerequisite of tests.
pub(crate) struct Prerequisite {
    /// Its name in `cargo xtask prerequisites NAME`.
    pub name: &'static str,
    /// What must be installed before it.
    depends_on: &'static [&'static Prerequisite],
    toolchains: &'static [Toolchain],
    /// Debian's packages.
    packages: &'static [&'static str],
    /// Downloads or builds the rest, unless it is there.
    fetch: fn() -> Result<(), String>,
    /// Set if not every machine can get it, and a run passes without it.
    optional: Option<Optional>,
}

struct Optional {
    is_available: fn() -> bool,
    /// What is not tested without it.
    skip_reason: &'static str,
}

impl Prerequisite {
    const fn packages(name: &'static str, packages: &'static [&'static str]) -> Self {
        Self { name, depends_on: &[], toolchains: &[], packages, fetch: || Ok(()), optional: None }
    }

    const fn toolchains(name: &'static str, toolchains: &'static [Toolchain]) -> Self {
        Self { toolchains, ..Self::packages(name, &[]) }
    }

    /// Whether its packages can be found on other distributions too.
    #[cfg(test)]
    pub(crate) fn is_portable(&self) -> bool {
        self.packages.iter().all(|package| apt::program_of(package).is_some())
    }

    /// If it is optional and missing, says what is therefore not tested.
    pub(crate) fn skip_reason(&self) -> Option<&'static str> {
        self.optional
            .as_ref()
            .filter(|optional| !(optional.is_available)())
            .map(|it| it.skip_reason)
    }
}

/// `kill` and `ps`.
pub(crate) static KILL: Prerequisite = Prerequisite::packages("kill", &["procps"]);
/// For the C and C++ programs of the tests, and for libFuzzer.
pub(crate) static COMPILERS: Prerequisite = Prerequisite {
    toolchains: &[toolchains::GCC, toolchains::GXX],
    ..Prerequisite::packages("compilers", &["binutils"])
};
/// Namespaces with links that can be cut; Python delays packets on them.
pub(crate) static NETWORK: Prerequisite = Prerequisite {
    toolchains: &[toolchains::PYTHON],
    ..Prerequisite::packages("network", &["iproute2", "iptables"])
};
/// Makes certificates, and speaks HTTPS.
pub(crate) static TLS_TOOLS: Prerequisite =
    Prerequisite::packages("tls-tools", &["openssl", "curl"]);
/// Shows that no reply comes before its fsync, and lets system calls fail.
pub(crate) static STRACE: Prerequisite = Prerequisite::packages("strace", &["strace"]);
/// Counts instructions, and checks the C library's use of memory.
pub(crate) static VALGRIND: Prerequisite =
    Prerequisite::packages("valgrind", &["valgrind", "libc6-dbg"]);
/// Checks our metrics and alerts.
pub(crate) static PROMETHEUS: Prerequisite = Prerequisite::packages("prometheus", &["prometheus"]);
/// The library that the product loads for Kerberos.
pub(crate) static GSSAPI: Prerequisite = Prerequisite::packages("gssapi", &["libgssapi-krb5-2"]);
/// A Kerberos server with its tools, and Kerberos for the C client.
pub(crate) static KDC: Prerequisite = Prerequisite::packages(
    "kdc",
    &["krb5-kdc", "krb5-admin-server", "krb5-user", "libsasl2-modules-gssapi-mit"],
);
/// Builds, checks and installs our packages and images.
pub(crate) static PACKAGING: Prerequisite = Prerequisite {
    depends_on: &[&EXAMPLES],
    ..Prerequisite::packages(
        "packaging",
        &[
            "busybox-static",
            "debhelper",
            "debootstrap",
            "lintian",
            "rpm",
            "shellcheck",
            "skopeo",
            "systemd",
            "tzdata",
        ],
    )
};
pub(crate) static SHELLCHECK: Prerequisite = Prerequisite::packages("shellcheck", &["shellcheck"]);
/// Lints Python, and checks its types.
pub(crate) static PYTHON_TOOLS: Prerequisite = Prerequisite {
    fetch: capi::fetch_linter,
    ..Prerequisite::toolchains("python-tools", &[toolchains::PYTHON])
};
/// Builds and lints the examples.
static EXAMPLES: Prerequisite = Prerequisite {
    depends_on: &[&COMPILERS, &GO, &PYTHON_TOOLS],
    toolchains: &[toolchains::CMAKE],
    ..Prerequisite::packages("examples", &["make", "pkg-config"])
};
/// Builds programs for arm64, and runs them.
pub(crate) static ARM64: Prerequisite = Prerequisite {
    fetch: || crate::arch::add_rust_target("aarch64-unknown-linux-gnu"),
    ..Prerequisite::packages(
        "arm64",
        &["gcc-aarch64-linux-gnu", "libc6-dev-arm64-cross", "qemu-user"],
    )
};
/// A JDK, and the jars of the reference server, 3.9.6.
pub(crate) static JDK: Prerequisite = Prerequisite {
    fetch: fetch_reference,
    ..Prerequisite::toolchains("jdk", &[toolchains::JDK, toolchains::JAVA, toolchains::MAVEN])
};
/// Both reference servers: 3.9.6, and Debian's 3.8.0 with its scripts. It also installs
/// Debian's JDK 17, for `jdk_17_program`.
pub(crate) static JAVA: Prerequisite = Prerequisite {
    depends_on: &[&JDK],
    ..Prerequisite::packages("java", &["libzookeeper-java", "zookeeper", "openjdk-17-jdk-headless"])
};
/// The server of ZooKeeper 3.4.14.
pub(crate) static JAVA_3_4: Prerequisite = Prerequisite {
    depends_on: &[&JAVA],
    fetch: || fetch_old_release("3.4.14"),
    ..Prerequisite::packages("java-3.4", &[])
};
/// The old releases in `compat-tests/src/servers/subject.rs`.
pub(crate) const OLD_RELEASES: [&str; 6] = ["3.4.5", "3.4.6", "3.4.14", "3.5.10", "3.6.4", "3.7.2"];
/// Their servers.
pub(crate) static OLD_JAVA: Prerequisite = Prerequisite {
    depends_on: &[&JAVA],
    fetch: || OLD_RELEASES.into_iter().try_for_each(fetch_old_release),
    ..Prerequisite::packages("old-java", &[])
};
/// The server, client and shell of ZooKeeper 3.10.0.
pub(crate) static JAVA_3_10: Prerequisite = Prerequisite {
    depends_on: &[&JAVA],
    fetch: fetch_3_10,
    ..Prerequisite::packages("java-3.10", &[])
};
/// The Java client of 3.9.
pub(crate) static JAVA_CLIENT: Prerequisite = Prerequisite {
    depends_on: &[&JDK],
    fetch: clients::fetch_java_client,
    ..Prerequisite::packages("java-client", &[])
};
/// The Java clients of 3.8 and 3.9, and Curator.
pub(crate) static JAVA_CLIENTS: Prerequisite = Prerequisite {
    depends_on: &[&JAVA, &JAVA_CLIENT],
    fetch: clients::fetch_java_clients,
    ..Prerequisite::packages("java-clients", &[])
};
/// The Python client. Its part for Kerberos is compiled.
pub(crate) static KAZOO: Prerequisite = Prerequisite {
    depends_on: &[&COMPILERS],
    fetch: clients::fetch_kazoo,
    toolchains: &[toolchains::PYTHON],
    ..Prerequisite::packages("kazoo", &["libkrb5-dev"])
};
/// ClickHouse within a Python process.
pub(crate) static CHDB: Prerequisite = Prerequisite {
    fetch: clients::fetch_chdb,
    ..Prerequisite::toolchains("chdb", &[toolchains::PYTHON])
};
pub(crate) static NODE: Prerequisite = Prerequisite {
    fetch: || clients::fetch_modules("node"),
    ..Prerequisite::toolchains("node", &[toolchains::NODE])
};
/// The console's formatter, linter and type checker, and the library that controls the browser.
pub(crate) static CONSOLE_TOOLS: Prerequisite = Prerequisite {
    fetch: || clients::fetch_modules("console"),
    ..Prerequisite::toolchains("console-tools", &[toolchains::NODE])
};
/// For the console's test.
pub(crate) static BROWSER: Prerequisite = Prerequisite {
    depends_on: &[&CONSOLE_TOOLS],
    ..Prerequisite::packages("browser", &["chromium"])
};
/// The login proxy in front of the console, and the tool that gives Chromium a client certificate.
pub(crate) static LOGIN_PROXY: Prerequisite =
    Prerequisite::packages("login-proxy", &["nginx", "libnss3-tools"]);
pub(crate) static GO: Prerequisite =
    Prerequisite { fetch: clients::fetch_go, ..Prerequisite::toolchains("go", &[toolchains::GO]) };
/// The linearizability checker.
pub(crate) static PORCUPINE: Prerequisite = Prerequisite {
    fetch: build_porcupine,
    ..Prerequisite::toolchains("porcupine", &[toolchains::GO])
};
pub(crate) static RUST_CLIENT: Prerequisite =
    Prerequisite { fetch: clients::fetch_rust, ..Prerequisite::packages("rust-client", &[]) };
/// Debian's C client, with its headers and programs.
pub(crate) static C_CLIENT: Prerequisite = Prerequisite {
    depends_on: &[&COMPILERS],
    fetch: capi::unpack_original,
    ..Prerequisite::packages(
        "c-client",
        &["libzookeeper-mt2", "zookeeper-bin", "libssl-dev", "libsasl2-modules"],
    )
};
/// The same with TLS and SASL.
pub(crate) static SECURE_C_CLIENT: Prerequisite = Prerequisite {
    depends_on: &[&JAVA, &C_CLIENT],
    fetch: secure_c::build,
    ..Prerequisite::packages("secure-c-client", &[])
};
/// The sources of other languages' bindings to the C library.
pub(crate) static BINDINGS: Prerequisite = Prerequisite {
    depends_on: &[&C_CLIENT, &KAZOO, &NODE],
    fetch: capi::fetch_bindings,
    ..Prerequisite::packages("bindings", &[])
};
pub(crate) static HELM: Prerequisite = Prerequisite {
    fetch: || fetch_tool("helm", "kubernetes-helm"),
    optional: Some(Optional {
        is_available: || has_tool("helm"),
        skip_reason: "helm is missing, so the tests of the chart are skipped",
    }),
    ..Prerequisite::packages("helm", &[])
};
/// Lints the hosted workflows and their scripts.
pub(crate) static ACTIONLINT: Prerequisite = Prerequisite {
    fetch: || fetch_tool("actionlint", "actionlint"),
    optional: Some(Optional {
        is_available: || has_tool("actionlint"),
        skip_reason: "actionlint is missing, so the workflows are not linted",
    }),
    ..Prerequisite::packages("actionlint", &["shellcheck"])
};
/// The scripts of ZooKeeper 3.9.
pub(crate) static ZOOKEEPER_39_SCRIPTS: Prerequisite = Prerequisite {
    fetch: unpack_zookeeper_39_scripts,
    ..Prerequisite::packages("later-scripts", &[])
};
pub(crate) static EXT4: Prerequisite = Prerequisite::packages("ext4", &["e2fsprogs"]);
pub(crate) static XFS: Prerequisite = Prerequisite {
    optional: Some(Optional {
        is_available: || {
            std::fs::read_to_string("/proc/filesystems").is_ok_and(|it| it.contains("xfs"))
        },
        skip_reason: "the kernel has not loaded XFS, so the test of a full XFS is skipped",
    }),
    ..Prerequisite::packages("xfs", &["xfsprogs"])
};
pub(crate) static HUGE_PAGES: Prerequisite = Prerequisite {
    optional: Some(Optional {
        is_available: || {
            let read = |path| std::fs::read_to_string(path).unwrap_or_default();
            let release = read("/proc/sys/kernel/osrelease");
            let version = release.split('.').map_while(|number| number.parse::<u32>().ok());
            version.ge([6, 1])
                && !read("/sys/kernel/mm/transparent_hugepage/enabled").contains("[never]")
                && read("/sys/kernel/mm/transparent_hugepage/hpage_pmd_size") == "2097152\n"
        },
        skip_reason: "the test of huge pages needs Linux 6.1 and 2 MiB pages, so it is skipped",
    }),
    ..Prerequisite::packages("huge-pages", &[])
};
/// Tests install the API server of Kubernetes, and an old glibc, with micromamba.
pub(crate) static MICROMAMBA: Prerequisite = Prerequisite {
    optional: Some(Optional {
        is_available: || is_in_path("micromamba"),
        skip_reason: "micromamba is missing, so the tests with Kubernetes and glibc 2.17 are skipped",
    }),
    ..Prerequisite::packages("micromamba", &[])
};
/// A host that can install and run [`KUBERNETES`].
pub(crate) static CLUSTER_HOST: Prerequisite = Prerequisite {
    optional: Some(Optional {
        is_available: || {
            is_in_path("micromamba") && crate::real::kubernetes::Sandbox::check_host().is_ok()
        },
        skip_reason: "micromamba, user namespaces or cgroup v2 is missing, so Kubernetes is skipped",
    }),
    ..Prerequisite::packages("cluster-host", &[])
};
/// A one-node cluster.
pub(crate) static KUBERNETES: Prerequisite = Prerequisite {
    depends_on: &[&GSSAPI, &KDC, &NETWORK, &TLS_TOOLS],
    fetch: crate::real::kubernetes::tools::fetch,
    ..Prerequisite::packages("kubernetes", &["busybox-static", "libseccomp2", "nftables", "tzdata"])
};
pub(crate) static KAFKA: Prerequisite = Prerequisite {
    depends_on: &[&JAVA],
    fetch: || clients::fetch_jars("kafka", "kafka", &[]),
    ..Prerequisite::packages("kafka", &[])
};
pub(crate) static HBASE: Prerequisite = Prerequisite {
    depends_on: &[&JAVA],
    fetch: clients::fetch_hbase,
    ..Prerequisite::packages("hbase", &[])
};

#[cfg(test)]
pub(crate) static NEVER_AVAILABLE: Prerequisite = Prerequisite {
    optional: Some(Optional { is_available: || false, skip_reason: "nothing is tested" }),
    ..Prerequisite::packages("kill", &[])
};

static ALL: &[&Prerequisite] = &[
    &KILL,
    &COMPILERS,
    &NETWORK,
    &TLS_TOOLS,
    &STRACE,
    &VALGRIND,
    &PROMETHEUS,
    &GSSAPI,
    &KDC,
    &PACKAGING,
    &SHELLCHECK,
    &PYTHON_TOOLS,
    &EXAMPLES,
    &ARM64,
    &JDK,
    &JAVA,
    &JAVA_3_4,
    &OLD_JAVA,
    &JAVA_3_10,
    &JAVA_CLIENT,
    &JAVA_CLIENTS,
    &KAZOO,
    &CHDB,
    &NODE,
    &CONSOLE_TOOLS,
    &BROWSER,
    &LOGIN_PROXY,
    &GO,
    &PORCUPINE,
    &RUST_CLIENT,
    &C_CLIENT,
    &SECURE_C_CLIENT,
    &BINDINGS,
    &HELM,
    &ACTIONLINT,
    &ZOOKEEPER_39_SCRIPTS,
    &EXT4,
    &XFS,
    &HUGE_PAGES,
    &MICROMAMBA,
    &CLUSTER_HOST,
    &KUBERNETES,
    &KAFKA,
    &HBASE,
];

const FETCH_ATTEMPTS: u32 = 3;

/// Directory of the reference server's jars below the target directory, where `compat-tests`
/// expects them.
const REFERENCE: &str = "compat-java/3.9.6";

/// Directory of ZooKeeper 3.9's scripts below the target directory, and the Debian release that
/// contains them.
const SCRIPTS: &str = "compat-scripts/3.9";
const LATER_DEBIAN: &str = "trixie";

/// Runs `cargo xtask prerequisites NAME...`.
///
/// # Errors
/// An unknown name, or the command that failed.
pub(crate) fn install_named(names: &[String]) -> Result<(), String> {
    let all = || ALL.iter().copied();
    let find = |name: &String| {
        all().find(|need| need.name == name).ok_or_else(|| {
            let known: Vec<&str> = all().map(|need| need.name).collect();
            format!("unknown prerequisite {name:?}; there are: {}", known.join(", "))
        })
    };
    install(&names.iter().map(find).collect::<Result<Vec<_>, _>>()?)
}

/// Installs what is missing of these, with one call of apt for all packages.
///
/// # Errors
/// The command that failed, unless the prerequisite is optional.
pub(crate) fn install(needs: &[&'static Prerequisite]) -> Result<(), String> {
    let needs = in_dependency_order(needs.iter().copied());
    check_installable(&needs)?;
    install_packages(&packages_of(&needs))?;
    for need in needs {
        match fetch_with_retries(need.name, need.fetch) {
            Ok(()) => {}
            Err(reason) if need.optional.is_some() => {
                println!("cannot install {}, which is optional: {reason}", need.name);
            }
            Err(reason) => return Err(format!("cannot install {}: {reason}", need.name)),
        }
    }
    Ok(())
}

/// Fetches a prerequisite, and begins again after a failure. The package managers keep what they
/// have downloaded, so one lost connection among hundreds costs little and does not end the run.
fn fetch_with_retries(
    name: &str,
    mut fetch: impl FnMut() -> Result<(), String>,
) -> Result<(), String> {
    println!("{name}");
    for _ in 1..FETCH_ATTEMPTS {
        match fetch() {
            Ok(()) => return Ok(()),
            Err(reason) => println!("fetching {name} again: {reason}"),
        }
    }
    fetch()
}

/// Returns each of these once, behind all that it builds on.
pub(crate) fn in_dependency_order(
    needs: impl Iterator<Item = &'static Prerequisite>,
) -> Vec<&'static Prerequisite> {
    fn add(need: &'static Prerequisite, ordered: &mut Vec<&'static Prerequisite>) {
        if ordered.iter().all(|known| known.name != need.name) {
            need.depends_on.iter().for_each(|base| add(base, ordered));
            ordered.push(need);
        }
    }
    let mut ordered = Vec::new();
    needs.for_each(|need| add(need, &mut ordered));
    ordered
}

/// Lets a run fail before its builds, instead of minutes later. `needs` includes the dependencies.
///
/// # Errors
/// The missing toolchains, or the missing packages if this process cannot install them.
pub(crate) fn check_installable(needs: &[&Prerequisite]) -> Result<(), String> {
    toolchains::check(needs.iter().flat_map(|need| need.toolchains))?;
    apt::check_installable(&packages_of(needs))
}

fn packages_of(needs: &[&Prerequisite]) -> Vec<&'static str> {
    needs.iter().flat_map(|need| need.packages).copied().collect()
}

/// Installs rustfmt and Clippy, which rustup's minimal profile lacks.
///
/// # Errors
/// If one is missing and rustup cannot add it.
pub(crate) fn add_rust_components() -> Result<(), String> {
    for (component, subcommand) in [("rustfmt", "fmt"), ("clippy", "clippy")] {
        if output(Command::new("cargo").args([subcommand, "--version"])).is_err() {
            execute(Command::new("rustup").args(["component", "add", component]))
                .map_err(|reason| format!("{component} is missing; install it. {reason}"))?;
        }
    }
    Ok(())
}

/// Downloads the jars of the reference release.
fn fetch_reference() -> Result<(), String> {
    let reference = clients::target().join(REFERENCE);
    let wanted = [
        "zookeeper-3.9.6.jar",
        "logback-classic-1.3.15.jar",
        "zookeeper-prometheus-metrics-3.9.4.jar",
    ];
    if wanted.iter().any(|jar| !reference.join(jar).exists()) {
        let pom = clients::workspace().join("compat-tests/java/pom.xml");
        execute(&mut clients::copy_jars(&pom, &reference))?;
    }
    if !reference.join("zookeeper-3.9.6.jar").exists() {
        return Err(format!(
            "maven did not copy the reference server's jars to {}",
            reference.display()
        ));
    }
    Ok(())
}

/// Downloads the two jars of 3.10.0. The tests run them with the reference server's libraries.
fn fetch_3_10() -> Result<(), String> {
    let jars = clients::target().join("compat-java/3.10.0");
    for name in ["zookeeper-jute", "zookeeper"] {
        if !jars.join(format!("{name}-3.10.0.jar")).exists() {
            let artifact = format!("-Dartifact=org.apache.zookeeper:{name}:3.10.0");
            execute(clients::maven("dependency:copy", &jars).arg(artifact))?;
        }
    }
    Ok(())
}

/// Downloads the jars of a release before 3.8, such as `3.5.10`.
pub(crate) fn fetch_old_release(version: &str) -> Result<(), String> {
    let pom = clients::workspace().join("compat-tests/java/old-releases.xml");
    let jars = clients::target().join("compat-java").join(version);
    clients::refresh(&jars, &pom, || {
        execute(clients::copy_jars(&pom, &jars).arg(format!("-Dzookeeper.version={version}")))
    })
}

/// Builds the checker where `compat-tests` expects it. Go skips the build if nothing has changed.
fn build_porcupine() -> Result<(), String> {
    let mut build = Command::new("go");
    build.args(["build", "-buildvcs=false", "-o"]).arg(clients::target().join("porcupine"));
    execute(build.current_dir(clients::workspace().join("compat-tests/porcupine")))
}

fn has_tool(name: &str) -> bool {
    clients::directory(name).join("bin").join(name).exists() || is_in_path(name)
}

/// Installs a tool that Debian does not have from conda-forge.
fn fetch_tool(name: &str, package: &str) -> Result<(), String> {
    if has_tool(name) {
        return Ok(());
    }
    let directory = clients::directory(name);
    let mut install = Command::new("micromamba");
    execute(
        install
            .args(["create", "-y", "-q", "-c", "conda-forge", "-p"])
            .arg(&directory)
            .arg(package),
    )
}

/// Unpacks the scripts of 3.9 from the package of a later Debian release, without installing it.
fn unpack_zookeeper_39_scripts() -> Result<(), String> {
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

pub(crate) fn is_in_path(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path).any(|directory| directory.join(program).is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prerequisites_are_deduplicated_and_follow_their_dependencies() {
        let ordered = in_dependency_order([&SECURE_C_CLIENT, &JAVA, &KAZOO].into_iter());
        let names: Vec<&str> = ordered.iter().map(|need| need.name).collect();
        assert_eq!(names, ["jdk", "java", "compilers", "c-client", "secure-c-client", "kazoo"]);
    }

    #[test]
    fn a_fetch_is_tried_three_times_at_most() {
        for (failures, attempts, result) in
            [(0, 1, Ok(())), (2, 3, Ok(())), (9, 3, Err("lost 3".to_owned()))]
        {
            let mut made = 0;
            let fetched = fetch_with_retries("jars", || {
                made += 1;
                if made <= failures { Err(format!("lost {made}")) } else { Ok(()) }
            });
            assert_eq!((made, fetched), (attempts, result));
        }
    }

    #[test]
    fn names_are_unique() {
        let all = ALL.iter().copied();
        assert_eq!(in_dependency_order(all.clone()).len(), all.count());
    }
}
