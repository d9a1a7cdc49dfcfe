//! The archive with the source of every Debian package in the static tarball and the images.
//!
//! It exists only if it is complete, which the release workflow checks.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use super::{Dist, VERSION};
use crate::debian_source::SourcePackage;
use crate::process::output;
use crate::stage::{StagingDir, names_in};

/// What the kinds that were built so far contain from this machine.
#[derive(Default)]
pub(super) struct BundledSources {
    known: BTreeSet<SourcePackage>,
    is_incomplete: bool,
}

impl BundledSources {
    /// Adds sources, or warns with the reason why they are unknown.
    pub(super) fn add(&mut self, sources: Result<impl IntoIterator<Item = SourcePackage>, String>) {
        match sources {
            Ok(sources) => self.known.extend(sources),
            Err(reason) => {
                eprintln!("warning: do not publish this build: a source is unknown: {reason}");
                self.is_incomplete = true;
            }
        }
    }
}

pub(super) fn archive(dist: &mut Dist) -> Result<(), String> {
    let name = format!("oxkeeper-{VERSION}-debian-sources-{}.tar", dist.build.arch.0);
    // An earlier run's archive may be for other versions.
    let _ = fs::remove_file(dist.out.join(&name));

    if dist.bundled.is_incomplete {
        eprintln!("warning: {name} is not written, because a source is unknown");
        return Ok(());
    }
    if dist.bundled.known.is_empty() {
        println!("skipped: name this kind after a static tarball or an image");
        return Ok(());
    }

    let stage = dist.stage("debian-sources")?;
    match download(&dist.bundled.known, &dist.stage("apt")?, &stage.0) {
        Ok(()) => dist.publish(&stage, &name),
        Err(reason) => {
            eprintln!(
                "warning: {name} is not written, so do not publish this build. Debian removes \
                 superseded versions; upgrade this machine's packages and build again: {reason}"
            );
            Ok(())
        }
    }
}

/// Downloads sources from this machine's repositories. apt keeps all its state in `apt`.
fn download(sources: &BTreeSet<SourcePackage>, apt: &StagingDir, to: &Path) -> Result<(), String> {
    let parts = Path::new("/etc/apt/sources.list.d");
    let lists = names_in(parts).unwrap_or_default().into_iter().map(|name| parts.join(name));
    for list in lists.chain(["/etc/apt/sources.list".into()]) {
        if let (Ok(text), Some(name)) = (fs::read_to_string(&list), list.file_name()) {
            apt.text(&format!("sources/{}", name.to_string_lossy()), &for_sources(&text))?;
        }
    }
    apt.directory("lists/partial", 0o755)?;
    apt.directory("cache/archives/partial", 0o755)?;

    // The hooks of an update would change the machine's own caches.
    let settings = format!(
        "Dir::Etc::SourceList \"/dev/null\";\nDir::Etc::SourceParts \"{0}/sources\";\n\
         Dir::State::Lists \"{0}/lists\";\nDir::Cache \"{0}/cache\";\n\
         #clear APT::Update::Pre-Invoke;\n#clear APT::Update::Post-Invoke;\n\
         #clear APT::Update::Post-Invoke-Success;\n",
        apt.0.display()
    );
    apt.text("apt.conf", &settings)?;
    let apt_get = || {
        let mut command = Command::new("apt-get");
        command.arg("-qq").arg("--config-file").arg(apt.path("apt.conf")).current_dir(to);
        command
    };

    // This fails if any repository has no sources, so only the download decides.
    let update = output(apt_get().arg("update"));
    let mut download = apt_get();
    download.args(["source", "--download-only", "--only-source"]);
    output(download.args(sources.iter().map(ToString::to_string)))
        .map(drop)
        .map_err(|error| error + &update.err().unwrap_or_default())
}

/// Turns a list of repositories, in either of apt's formats, into that of their sources.
fn for_sources(list: &str) -> String {
    let convert = |line: &str| match line.split_whitespace().next() {
        Some("deb") => line.replacen("deb", "deb-src", 1),
        Some("Types:") => "Types: deb-src".to_owned(),
        _ => line.to_owned(),
    };
    list.lines().map(|line| convert(line) + "\n").collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_formats_of_repository_lists_are_converted() {
        let line = "# deb off\ndeb [arch=amd64] file:/debian stable main\n";
        assert_eq!(for_sources(line), "# deb off\ndeb-src [arch=amd64] file:/debian stable main\n");
        let stanza = "Types: deb deb-src\nURIs: file:/debian\n";
        assert_eq!(for_sources(stanza), "Types: deb-src\nURIs: file:/debian\n");
    }
}
