//! Loads every `properties` block of the manual as a zoo.cfg.

use std::fs;

use oxkeeper_config::args::{Request, Source};
use oxkeeper_testkit::manual::Page;

const ENSEMBLE: &str = "server.1=zk1:2888:3888\nserver.2=zk2:2888:3888\nserver.3=zk3:2888:3888\n";

/// Completes a fragment to the configuration of an ensemble member, and loads it. Returns the
/// errors, the warnings and the notices about options without effect.
fn diagnostics(example: &str) -> Vec<String> {
    let directory = tempfile::tempdir().expect("a directory");
    let has_servers = example.lines().any(|line| line.starts_with("server."));
    let mut lines: Vec<&str> = example.lines().collect();
    for default in ["dataDir=/data", "initLimit=10", "syncLimit=5", "clientPort=2181"] {
        let key = default.split_inclusive('=').next().expect("a key");
        if !lines.iter().any(|line| line.starts_with(key)) {
            lines.push(default);
        }
    }
    lines.extend(ENSEMBLE.lines().filter(|_| !has_servers));

    // Hosts and paths are replaced, so that the test needs neither DNS nor the example's files.
    let localised = lines.iter().map(|line| {
        let Some((key, value)) = line.split_once('=') else { return format!("{line}\n") };
        if let Some(id) = key.strip_prefix("server.") {
            fs::write(directory.path().join("myid"), id).expect("myid");
            format!("{key}=127.0.0.{id}:{}\n", value.split_once(':').expect("ports").1)
        } else if key.ends_with("Dir") {
            format!("{key}={}\n", directory.path().display())
        } else if key.ends_with("File") || key.ends_with("Path") {
            let file = directory.path().join(key);
            fs::write(&file, "# A comment is valid in each of these files.\n").expect(key);
            format!("{key}={}\n", file.display())
        } else {
            format!("{line}\n")
        }
    });
    let file = directory.path().join("zoo.cfg");
    fs::write(&file, localised.collect::<String>()).expect("zoo.cfg");
    match oxkeeper_config::load(&Request { source: Source::File(file), ..Request::default() }) {
        Err(error) => vec![error.message],
        Ok(loaded) => (loaded.notices.into_iter())
            .filter(|it| it.level <= log::Level::Warn || it.message.contains("no effect"))
            // The TLS guide sets it for a rollback to ZooKeeper.
            .filter(|it| it.level <= log::Level::Warn || !it.message.contains("serverCnxnFactory="))
            .map(|it| it.message)
            .collect(),
    }
}

#[test]
fn every_configuration_example_loads_without_a_warning() {
    let pages = Page::all();
    let examples: Vec<_> = pages.iter().flat_map(|page| page.examples("properties")).collect();
    let mut faults = Vec::new();
    for example in &examples {
        faults.extend(
            diagnostics(&example.text).iter().map(|it| format!("{}: {it}", example.location)),
        );
    }
    assert!(faults.is_empty(), "{faults:#?}");
    assert!(examples.len() >= 10, "only {} examples were found", examples.len());
}

#[test]
fn invalid_configuration_examples_are_detected() {
    for example in
        ["tickTiem=2000", "tickTime=soon", "jute.maxbuffer=4000000", "nio.numWorkerThreads=4"]
    {
        let (key, _) = example.split_once('=').expect("a key");
        assert!(diagnostics(example).concat().contains(key), "{example}");
    }
}
