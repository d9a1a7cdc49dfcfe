//! The manual, as packages carry it: in the repository's layout, so that its links work.

use std::path::Path;

use crate::stage::{Stage, files_below, names_in};

/// Directories with the examples, manifests, alerts and dashboards that the pages describe.
const DESCRIBED: &[&str] = &[
    "examples",
    "packaging/compose",
    "packaging/grafana",
    "packaging/helm",
    "packaging/jmx",
    "packaging/kubernetes",
    "packaging/prometheus",
];

pub fn install(root: &Path, to: &Stage) -> Result<(), String> {
    pages(root)?.iter().try_for_each(|page| to.copy(&root.join(page), page, 0o644))
}

/// Lists the manual's pages and the files that they describe.
fn pages(root: &Path) -> Result<Vec<String>, String> {
    let mut pages = Vec::new();
    for directory in DESCRIBED {
        let files = files_below(&root.join(directory), super::BUILT_EXAMPLES)?;
        pages.extend(files.iter().map(|name| format!("{directory}/{name}")));
    }
    for directory in ["", "docs/", "docs/internals/", "packaging/"] {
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
    use std::collections::BTreeMap;
    use std::fs;

    /// Returns the anchors of a page's headings, as code hosts name them.
    fn anchors(text: &str) -> Vec<String> {
        let titles = text
            .lines()
            .filter(|line| line.starts_with('#'))
            .map(|line| line.trim_start_matches('#').trim());
        let is_kept = |c: &char| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_');
        titles
            .map(|title| {
                title.to_lowercase().chars().filter(is_kept).collect::<String>().replace(' ', "-")
            })
            .collect()
    }

    #[test]
    fn links_of_the_manual_work_in_packages() {
        let root =
            Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("xtask lies in dev");
        let pages = pages(root).expect("the pages").into_iter();
        let pages: BTreeMap<String, String> = pages
            .map(|page| (page.clone(), fs::read_to_string(root.join(&page)).expect("a page")))
            .collect();
        let mut count = 0;
        for (page, text) in pages.iter().filter(|(page, _)| page.ends_with(".md")) {
            let prose: String = text.split('`').step_by(2).collect();
            let links = prose
                .split("](")
                .skip(1)
                .filter_map(|rest| rest.split_once(')'))
                .map(|(link, _)| link);
            for link in links.filter(|link| !link.contains("://")) {
                let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
                let mut place: Vec<&str> = page.split('/').collect();
                if !file.is_empty() {
                    place.pop();
                }
                for step in file.split('/').filter(|step| !step.is_empty()) {
                    match step {
                        ".." => _ = place.pop(),
                        _ => place.push(step),
                    }
                }
                let target = pages
                    .get(&place.join("/"))
                    .unwrap_or_else(|| panic!("{page}: {link} is not shipped"));
                assert!(
                    anchor.is_empty() || anchors(target).iter().any(|known| known == anchor),
                    "{page}: {link} has no such heading"
                );
                count += 1;
            }
        }
        assert!(count > 50, "only {count} links were found");
    }
}
