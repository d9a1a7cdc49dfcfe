//! Reads the commands of the pages on Kubernetes, so that scenarios run them as printed.

use std::fs;

use crate::kubernetes::shell::Shell;

pub(super) const GUIDE: &str = "docs/operate/kubernetes.md";
pub(super) const CHART_README: &str = "chart/README.md";

/// An `sh` block, with the `text` block that follows it, if any.
pub(super) struct CommandBlock {
    script: String,
    expected: String,
}

pub(super) fn command_blocks(path: &str, heading: &str) -> Vec<CommandBlock> {
    let page = fs::read_to_string(path).expect(path);
    let (_, rest) = page.split_once(&format!("\n## {heading}\n")).expect(heading);
    let section = rest.split("\n## ").next().unwrap_or_default();
    let mut blocks: Vec<CommandBlock> = Vec::new();
    for fenced in section.split("```").skip(1).step_by(2) {
        match (fenced.split_once('\n'), blocks.last_mut()) {
            (Some(("sh", script)), _) => {
                blocks.push(CommandBlock { script: script.into(), expected: String::new() })
            }
            (Some(("text", expected)), Some(block)) => block.expected = expected.into(),
            _ => {}
        }
    }
    assert!(!blocks.is_empty(), "the section {heading:?} has no commands");
    blocks
}

impl CommandBlock {
    /// Runs the commands in the scenario's own directory, and checks their output.
    pub(super) fn run(&self, shell: Shell) {
        let script = self.script.replace("packaging/helm/oxkeeper", "~/chart");
        let output = shell.run(&format!("mkdir -p {0}; cd {0}\n{script}", shell.namespace));
        for part in self.expected.lines().flat_map(|line| line.split("...")) {
            assert!(output.contains(part.trim()), "`{script}` did not print {part:?}:\n{output}");
        }
    }
}
