//! Renders the chart with helm, and reads manifests as JSON.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use oxkeeper_compat_tests::servers::subject::TemporaryDirectory;
use oxkeeper_compat_tests::support::paths::{target_directory, workspace};
use oxkeeper_compat_tests::support::released;
use serde_json::Value;

/// The name of each release, as in `packaging/kubernetes`.
pub(super) const RELEASE: &str = "oxkeeper";

pub(super) fn chart_directory() -> PathBuf {
    workspace().join("packaging/helm/oxkeeper")
}

/// Returns the chart of the previous release.
pub(super) fn previous_chart_directory() -> PathBuf {
    released::previous_sources().join("packaging/helm/oxkeeper")
}

/// Returns the manifests that the previous release's chart makes of its defaults.
pub(super) fn previous_manifests() -> String {
    helm_template(&previous_chart_directory(), &[]).expect("a released chart")
}

/// Returns what `helm template` prints, or its error.
pub(super) fn helm_template(chart: &Path, arguments: &[&str]) -> Result<String, String> {
    let installed = target_directory().join("clients/helm/bin/helm");
    let mut command = Command::new(if installed.exists() { installed } else { "helm".into() });
    let output = command.args(["template", RELEASE]).arg(chart).args(arguments).output();
    let output = output.expect("helm is installed");
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
}

/// Writes a file and the directories above it. Returns its path.
pub(super) fn write_file(directory: &Path, name: &str, text: &str) -> String {
    let file = directory.join(name);
    fs::create_dir_all(file.parent().expect("a directory")).expect("writable");
    fs::write(&file, text).expect("writable");
    file.display().to_string()
}

/// Makes a chart that has no templates yet.
pub(super) fn empty_chart() -> TemporaryDirectory {
    let directory = TemporaryDirectory::new();
    write_file(&directory.path, "Chart.yaml", "apiVersion: v2\nname: test\nversion: 1.0.0\n");
    directory
}

/// The objects of a release.
#[derive(Clone)]
pub(super) struct Manifests(pub Vec<Value>);

impl Manifests {
    /// Renders the chart with a values file of this text, and with further arguments.
    pub(super) fn render(values: &str, arguments: &[&str]) -> Self {
        let directory = TemporaryDirectory::new();
        let values = write_file(&directory.path, "values.yaml", values);
        let rendered = helm_template(&chart_directory(), &[&["-f", &values], arguments].concat());
        Self::parse(&rendered.unwrap_or_else(|error| panic!("{error}")))
    }

    /// Lets helm translate the YAML, so that it is read as Kubernetes reads it.
    pub(super) fn parse(text: &str) -> Self {
        const TRANSLATION: &str = "{{ range .Files.Get \"text\" | splitList \"\\n---\\n\" }}\n\
                                   # {{ fromYaml . | toJson }}\n{{ end }}\nkind: Translation\n";
        let translator = empty_chart();
        write_file(&translator.path, "text", text);
        write_file(&translator.path, "templates/json.yaml", TRANSLATION);
        let lines = helm_template(&translator.path, &[]).expect("a chart");
        let objects = lines.lines().filter_map(|line| line.strip_prefix("# {"));
        Self(
            objects.map(|rest| serde_json::from_str(&format!("{{{rest}")).expect("JSON")).collect(),
        )
    }

    /// Returns the last object of a kind.
    pub(super) fn object(&self, kind: &str) -> &Value {
        self.0.iter().rfind(|object| object["kind"] == kind).unwrap_or_else(|| panic!("no {kind}"))
    }

    /// Returns the `spec` of the StatefulSet.
    pub(super) fn stateful_set_spec(&self) -> &Value {
        &self.object("StatefulSet")["spec"]
    }

    pub(super) fn pod(&self) -> &Value {
        &self.stateful_set_spec()["template"]["spec"]
    }

    pub(super) fn container(&self) -> &Value {
        &self.pod()["containers"][0]
    }

    /// Returns the container's variables, each of which it must have only once.
    pub(super) fn variables(&self) -> BTreeMap<&str, &str> {
        let all = array_items(&self.container()["env"]);
        let variables: BTreeMap<_, _> =
            all.iter().map(|one| (text(&one["name"]), text(&one["value"]))).collect();
        assert_eq!(variables.len(), all.len(), "{all:?}");
        variables
    }
}

/// Returns the items of a list, which may be missing.
pub(super) fn array_items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

#[track_caller]
pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is no string"))
}
