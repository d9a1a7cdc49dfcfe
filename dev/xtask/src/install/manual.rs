//! The manual, as packages carry it: in the repository's layout, so that its links work.

use std::path::Path;

use crate::stage::{StagingDir, files_below, names_in};

/// The manual with its images, and the examples, manifests, alerts and dashboards it describes.
const DIRECTORIES: &[&str] = &[
    "docs",
    "examples",
    "packaging/compose",
    "packaging/grafana",
    "packaging/nginx",
    "packaging/helm",
    "packaging/jmx",
    "packaging/kubernetes",
    "packaging/prometheus",
];

pub(super) fn install(root: &Path, to: &StagingDir) -> Result<(), String> {
    pages(root)?.iter().try_for_each(|page| to.copy(&root.join(page), page, 0o644))
}

/// Lists the manual's pages and the files that they describe.
fn pages(root: &Path) -> Result<Vec<String>, String> {
    let mut pages = Vec::new();
    for directory in DIRECTORIES {
        let files = files_below(&root.join(directory), super::EXAMPLE_BUILD_OUTPUTS)?;
        pages.extend(files.iter().map(|name| format!("{directory}/{name}")));
    }
    for directory in ["", "capi/", "compat-tests/clients/", "packaging/"] {
        let names = names_in(&root.join(directory))?.into_iter();
        pages.extend(
            names.filter(|name| name.ends_with(".md")).map(|name| format!("{directory}{name}")),
        );
    }
    Ok(pages)
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_testkit::manual::{self, Page};
    use std::collections::BTreeMap;

    /// The installed files, by their paths.
    struct Installed(BTreeMap<String, Page>);

    impl Installed {
        fn new() -> Self {
            let directory = tempfile::tempdir().unwrap();
            install(manual::root(), &StagingDir(directory.path().into())).unwrap();
            let files = files_below(directory.path(), &[]).unwrap();
            Self(files.into_iter().map(|path| (path.clone(), Page::read(&path))).collect())
        }

        /// Returns whether a link on the page `from` leads to a file, and to a heading if it names
        /// one.
        fn resolves(&self, from: &str, link: &str) -> bool {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let mut place: Vec<&str> = from.split('/').collect();
            if !file.is_empty() {
                place.pop();
            }
            for step in file.split('/').filter(|step| !step.is_empty()) {
                if step != ".." {
                    place.push(step);
                } else if place.pop().is_none() {
                    return false;
                }
            }
            let target = self.0.get(&place.join("/"));
            target.is_some_and(|page| anchor.is_empty() || page.has_anchor(anchor))
        }

        fn assert_resolved(&self, links: &[Link]) {
            let broken = links.iter().filter(|link| !self.resolves(&link.base, &link.target));
            let broken: Vec<_> =
                broken.map(|link| format!("{}: {}", link.file, link.target)).collect();
            assert!(broken.is_empty(), "no such file or heading in the packages: {broken:#?}");
            assert!(links.len() > 20, "only {} links were found", links.len());
        }
    }

    struct Link {
        file: String,
        /// The page to which the target is relative; empty for the root.
        base: String,
        target: String,
    }

    #[test]
    fn links_of_the_manual_work_in_packages() {
        let (installed, mut links) = (Installed::new(), Vec::new());
        for (path, page) in installed.0.iter().filter(|(path, _)| path.ends_with(".md")) {
            let text = page.plain_text();
            let targets = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
            for target in targets.filter(|target| !target.contains("://")) {
                links.push(Link { file: path.clone(), base: path.clone(), target: target.into() });
            }
        }
        installed.assert_resolved(&links);
    }

    #[test]
    fn references_in_source_and_packaging_lead_to_the_manual() {
        let directories = "capi compat-tests crates dev docs examples oxkeeper packaging server";
        let mut files: Vec<String> = directories.split(' ').flat_map(manual::files).collect();
        files.extend(["Cargo.toml", "ARCHITECTURE.md", "CONTRIBUTING.md"].map(String::from));
        let is_delimiter = |c: char| !c.is_ascii_alphanumeric() && !"/.#-_".contains(c);
        let mut links = Vec::new();
        for file in files {
            let text = manual::read(&file);
            let paths = text
                .match_indices("docs/")
                .filter_map(|(at, _)| text[at..].split(is_delimiter).next());
            for path in paths.filter(|path| path.contains(".md")) {
                let target = path.trim_end_matches('.').into();
                links.push(Link { file: file.clone(), base: String::new(), target });
            }
        }
        Installed::new().assert_resolved(&links);
    }
}
