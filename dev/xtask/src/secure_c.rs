//! Builds the original C client with OpenSSL and Cyrus SASL, for the tests. Debian's package has
//! neither, so its source is compiled here.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::clients;
use crate::process::{execute, output};

/// Directory below the target directory, where `compat-tests` expects the library.
const PLACE: &str = "capi-secure";

/// What the original's `configure` finds on Linux, and both options. The source includes a system
/// header only if it is listed here, and since version 14 GCC rejects undeclared functions.
const DEFINITIONS: &[&str] = &[
    "-DTHREADED",
    "-D_GNU_SOURCE",
    "-DHAVE_OPENSSL_H",
    "-DHAVE_CYRUS_SASL_H",
    "-DHAVE_ARPA_INET_H",
    "-DHAVE_NETDB_H",
    "-DHAVE_NETINET_IN_H",
    "-DHAVE_STRING_H",
    "-DHAVE_SYS_SOCKET_H",
    "-DHAVE_SYS_TIME_H",
    "-DHAVE_UNISTD_H",
    "-DHAVE_GETPWUID_R",
    "-DHAVE_GETLOGIN",
    "-DHAVE_SYS_UTSNAME_H",
    "-DHAVE_POLL",
    "-DPACKAGE_STRING=\"zookeeper\"",
    // OpenSSL 3 has no such function.
    "-DFIPS_mode()=0",
];

/// Builds the library once. Needs the other prerequisites.
///
/// # Errors
/// The command that failed.
pub(crate) fn build() -> Result<(), String> {
    let place =
        std::path::absolute(clients::target().join(PLACE)).map_err(|error| error.to_string())?;
    let library = place.join("libzookeeper_mt.so.2");
    if library.exists() {
        return Ok(());
    }
    let source = download(&place.join("source"))?;
    let generated = place.join("generated");
    create(&generated)?;
    let jars = std::path::absolute(clients::target().join("compat-java/3.9.6"))
        .map_err(|error| error.to_string())?;
    let mut jute = Command::new("java");
    jute.arg("-cp").arg(format!("{}/*", jars.display())).args([
        "org.apache.jute.compiler.generated.Rcc",
        "-l",
        "c",
    ]);
    output(
        jute.arg(source.join("zookeeper-jute/src/main/resources/zookeeper.jute"))
            .current_dir(&generated),
    )?;
    // All that the original's own would define is in `DEFINITIONS`.
    fs::write(generated.join("config.h"), "").map_err(|error| format!("config.h: {error}"))?;

    let client = source.join("zookeeper-client/zookeeper-client-c");
    let mut compile = Command::new("gcc");
    compile
        .args(["-shared", "-fPIC", "-O1", "-w", "-Wl,-soname,libzookeeper_mt.so.2"])
        .args(DEFINITIONS);
    for directory in [
        &generated,
        &client.join("include"),
        &client.join("src"),
        &clients::target().join("capi-debian/libsasl2-dev/usr/include"),
    ] {
        compile.arg("-I").arg(std::path::absolute(directory).map_err(|error| error.to_string())?);
    }
    for file in [
        "addrvec",
        "mt_adaptor",
        "recordio",
        "zk_hashtable",
        "zk_log",
        "zk_sasl",
        "zookeeper",
        "hashtable/hashtable",
    ] {
        compile.arg(client.join(format!("src/{file}.c")));
    }
    compile
        .arg(client.join("src/hashtable/hashtable_itr.c"))
        .arg(generated.join("zookeeper.jute.c"));
    let built = place.join("built.so");
    execute(compile.arg("-o").arg(&built).args([
        "-lssl",
        "-lcrypto",
        "-l:libsasl2.so.2",
        "-lpthread",
        "-lm",
    ]))?;

    let headers = place.join("include");
    create(&headers)?;
    for directory in [&client.join("include"), &generated] {
        let entries =
            fs::read_dir(directory).map_err(|error| format!("{}: {error}", directory.display()))?;
        for path in entries
            .flatten()
            .map(|entry| entry.path())
            .filter(|path| path.extension().is_some_and(|end| end == "h"))
        {
            let name = path.file_name().unwrap_or_default();
            fs::copy(&path, headers.join(name))
                .map_err(|error| format!("{}: {error}", path.display()))?;
        }
    }
    fs::rename(&built, &library).map_err(|error| format!("{}: {error}", library.display()))
}

/// Downloads Debian's source package, and returns the directory of the original's source.
fn download(place: &Path) -> Result<PathBuf, String> {
    create(&place.join("lists/partial"))?;
    let formats = [
        "indextargets",
        "--format",
        "$(ORIGIN) $(COMPONENT) $(CODENAME) $(REPO_URI)",
        "Created-By: Packages",
    ];
    let targets =
        String::from_utf8_lossy(&output(Command::new("apt-get").args(formats))?).into_owned();
    let (release, archive) = targets
        .lines()
        .find_map(|line| line.strip_prefix("Debian main ")?.split_once(' '))
        .ok_or("no Debian archive is configured")?;
    let list = place.join("sources.list");
    let line = format!(
        "deb-src [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] {archive} {release} \
         main\n"
    );
    fs::write(&list, line).map_err(|error| format!("{}: {error}", list.display()))?;
    for words in [&["update"][..], &["source", "--download-only", "zookeeper"]] {
        let mut apt = Command::new("apt-get");
        for (key, value) in [
            ("Etc::sourcelist", &list),
            ("State::lists", &place.join("lists")),
            ("Cache", &place.join("cache")),
        ] {
            apt.arg("-o").arg(format!("Dir::{key}={}", value.display()));
        }
        apt.args(["-o", "Dir::Etc::sourceparts=/dev/null", "-o", "Acquire::Languages=none", "-qq"]);
        output(apt.args(words).current_dir(place))?;
    }
    let entries = fs::read_dir(place).map_err(|error| format!("{}: {error}", place.display()))?;
    let is_source = |path: &PathBuf| {
        path.to_string_lossy().contains(".orig.tar.")
            && path.extension().is_some_and(|end| end != "asc")
    };
    let archive = entries
        .flatten()
        .map(|entry| entry.path())
        .find(is_source)
        .ok_or("apt-get downloaded no source")?;
    let unpacked = place.join("unpacked");
    create(&unpacked)?;
    execute(
        Command::new("tar")
            .arg("-xf")
            .arg(archive)
            .args(["--strip-components=1", "-C"])
            .arg(&unpacked),
    )?;
    Ok(unpacked)
}

fn create(directory: &Path) -> Result<(), String> {
    fs::create_dir_all(directory).map_err(|error| format!("{}: {error}", directory.display()))
}
