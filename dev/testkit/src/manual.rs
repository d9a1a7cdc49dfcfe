//! Reads the manual, for tests that run its commands or check its text. Paths are relative to the
//! root of the repository.

use std::fs;
use std::path::Path;

/// A Markdown page, split into its fenced code blocks and the rest.
#[derive(Debug, Default)]
pub struct Page {
    pub path: String,
    pub blocks: Vec<Block>,
    /// The lines outside the blocks.
    pub prose: String,
}

/// A fenced code block.
#[derive(Debug)]
pub struct Block {
    /// `PATH:LINE`, for messages.
    pub location: String,
    /// The last `##` heading before the block.
    pub section: String,
    pub language: String,
    /// The word in a `<!-- test: WORD -->` before the block.
    pub directive: Option<String>,
    /// The lines, without the indentation of the fence.
    pub text: String,
}

impl Page {
    pub fn read(path: &str) -> Self {
        Self::parse(path, &read(path))
    }

    /// Returns the README and every page below `docs`.
    pub fn all() -> Vec<Self> {
        let paths = files("docs").into_iter().filter(|path| path.ends_with(".md"));
        paths.chain(["README.md".to_owned()]).map(|path| Self::read(&path)).collect()
    }

    pub fn parse(path: &str, text: &str) -> Self {
        let mut page = Self { path: path.to_owned(), ..Self::default() };
        let mut section = "";
        let mut directive = None;

        let mut lines = text.lines().zip(1..);
        while let Some((line, number)) = lines.next() {
            let content = line.trim_start();
            if let Some(language) = content.strip_prefix("```") {
                let indentation = &line[..line.len() - content.len()];
                let body = lines.by_ref().take_while(|(line, _)| line.trim() != "```");
                let body = body.map(|(line, _)| line.strip_prefix(indentation).unwrap_or(line));
                page.blocks.push(Block {
                    location: format!("{path}:{number}"),
                    section: section.to_owned(),
                    language: language.to_owned(),
                    directive: directive.take(),
                    text: body.flat_map(|line| [line, "\n"]).collect(),
                });
            } else if let Some(rest) = content.strip_prefix("<!-- test:") {
                directive = rest.split_whitespace().next().map(str::to_owned);
            } else {
                section = line.strip_prefix("## ").unwrap_or(section);
                page.prose.extend([line, "\n"]);
            }
        }
        page
    }

    /// Returns the blocks in one language that are not marked `skip`.
    pub fn examples(&self, language: &str) -> impl Iterator<Item = &Block> {
        self.blocks.iter().filter(move |block| {
            block.language == language && block.directive.as_deref() != Some("skip")
        })
    }

    /// Returns the prose without its code spans.
    pub fn plain_text(&self) -> String {
        self.prose.split('`').step_by(2).collect()
    }

    /// Returns whether a heading has this anchor, as code hosts derive it.
    pub fn has_anchor(&self, anchor: &str) -> bool {
        let is_dropped = |c: char| !c.is_alphanumeric() && !matches!(c, ' ' | '-' | '_');
        self.prose.lines().filter(|line| line.starts_with('#')).any(|heading| {
            heading.replace(is_dropped, "").trim().to_lowercase().replace(' ', "-") == anchor
        })
    }
}

/// Returns the root of the repository.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the test kit is in dev")
}

/// Reads a file, and replaces what is not UTF-8.
pub fn read(path: &str) -> String {
    let bytes = fs::read(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"));
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Lists the files below a directory, without build output and downloaded packages.
pub fn files(directory: &str) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(root().join(directory)).expect(directory) {
        let entry = entry.expect(directory);
        let name = entry.file_name();
        let kind = entry.file_type().expect(directory);
        let path = format!("{directory}/{}", name.display());
        if kind.is_file() {
            found.push(path);
        } else if kind.is_dir() && name != "target" && name != "node_modules" {
            found.extend(files(&path));
        }
    }
    found.sort();
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markdown_parser_assigns_directives_and_headings_to_code_blocks() {
        let text =
            "## Edit `zoo.cfg`\n<!-- test: skip -->\n```sh\n## no\n```\n  ```sh\n  a\n    b\n  ```";
        let page = Page::parse("page", text);
        let found: Vec<_> =
            page.examples("sh").map(|it| [&it.location, &it.section, &it.text]).collect();
        assert_eq!(found, [["page:6", "Edit `zoo.cfg`", "a\n  b\n"]]);
        assert!(page.has_anchor("edit-zoocfg") && !page.has_anchor("no"));
    }
}
