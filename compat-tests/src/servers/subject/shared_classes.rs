//! Archives of the classes that a Java server loads, for the JVM's class data sharing. With one, a
//! start takes a third less processor time, and the tests start hundreds of servers and tools.

use std::collections::HashSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use crate::servers::subject::tls::with_tls;
use crate::servers::subject::{Options, Server, Subject, TemporaryDirectory, free_port, jars};
use crate::support::jdk::jdk_command;
use crate::support::paths::target_directory;

const RECORD: &str = "-XX:DumpLoadedClassList=";

/// Returns the JVM's options for a server.
pub(crate) fn options(subject: Subject, server: &Options) -> Vec<String> {
    let is_recording = server.environment.iter().any(|(_, value)| value.starts_with(RECORD));
    // Other releases start too seldom to pay for an archive.
    let is_rare = matches!(subject, Subject::Old(_) | Subject::Java310);
    if is_recording || is_rare { Vec::new() } else { vec![option(subject)] }
}

/// Returns the JVM's option for the archive, which is made when it is first needed. The class path
/// has to begin with the release's jars; otherwise the JVM starts without the archive.
pub(crate) fn option(subject: Subject) -> String {
    static ARCHIVES: [OnceLock<PathBuf>; 2] = [OnceLock::new(), OnceLock::new()];
    let archive = ARCHIVES[usize::from(subject == Subject::Java38)].get_or_init(|| {
        let archive = target_directory().join(format!("compat-java/{subject}-servers.jsa"));
        if !archive.exists() {
            make(subject, &archive);
        }
        archive
    });
    format!("-XX:SharedArchiveFile={}", archive.display())
}

fn make(subject: Subject, archive: &Path) {
    let directory = TemporaryDirectory::new();
    let list = directory.path.join("classes");
    let mut options = Options::test_defaults();
    options.environment.push(("JAVA_TOOL_OPTIONS".into(), format!("{RECORD}{}", list.display())));
    Server::start(subject, &options).terminate();
    if subject == Subject::Java39 {
        // A second run adds the classes of Netty, TLS and Jetty.
        let plain = fs::read_to_string(&list).expect("a class list");
        let options = with_tls(options, free_port())
            .line("admin.enableServer", "true")
            .line("admin.serverAddress", "127.0.0.1")
            .line("admin.serverPort", &free_port().to_string());
        Server::start(subject, &options).terminate();
        let both = plain + &fs::read_to_string(&list).expect("a class list");
        // Newer JDKs number the classes, and reject a repeated number.
        let mut seen = HashSet::new();
        let entries = both.lines().filter_map(|line| line.split(" id: ").next());
        let entries: Vec<&str> = entries.filter(|entry| seen.insert(*entry)).collect();
        fs::write(&list, entries.join("\n") + "\n").expect("a class list");
    }

    // Another test program may be making the same archive, and a JVM crashes on half of one.
    let unfinished = archive.with_extension(std::process::id().to_string());
    fs::create_dir_all(archive.parent().expect("a directory")).expect("the archive's directory");
    let log = directory.path.join("log");
    let status = jdk_command("java")
        .args(["-Xshare:dump", "-XX:+UseSerialGC", "-cp", &jars(subject)])
        .arg(format!("-XX:SharedClassListFile={}", list.display()))
        .arg(format!("-XX:SharedArchiveFile={}", unfinished.display()))
        .stdout(File::create(&log).expect("a log"))
        .status()
        .expect("java runs");
    assert!(status.success(), "{}", fs::read_to_string(log).unwrap_or_default());
    fs::rename(unfinished, archive).expect("the archive gets its name");
}
