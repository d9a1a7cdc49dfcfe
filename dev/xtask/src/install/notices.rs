//! The file `NOTICES`: the licences and copyright notices of everything that is linked into the
//! program or the C library. Those of crates are the files that the crates bring, at any depth,
//! since `aws-lc-sys` has those of AWS-LC beside its C code.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;

use serde_json::Value;

use crate::arch::Arch;
use crate::build;
use crate::debian_source::SourcePackage;
use crate::process::{cargo, output, text};
use crate::stage::{StagingDir, files_below, read};

/// The package of the program.
pub(crate) const PROGRAM: &str = "oxkeeper";
/// The package that has the dependencies of all four forms of the C library.
pub(crate) const C_LIBRARY: &str = "oxkeeper-capi-mt-static";

/// Cargo does not list the standard library, and not every toolchain brings its notices.
const RUST_NOTICE: &str = "packaging/rust-library.txt";
const RUST_LICENCES: &str = "Apache-2.0 WITH LLVM-exception AND MIT AND Unicode-3.0";

/// How the names of files with notices begin, in upper case.
const FILE_NAMES: &[&str] = &["COPYING", "COPYRIGHT", "LICENCE", "LICENSE", "NOTICE", "UNLICENSE"];

/// Where Debian and Fedora keep the notices of glibc and of musl.
const GLIBC_FILES: &[&str] = &[
    "/usr/share/doc/libc6/copyright",
    "/usr/share/common-licenses/LGPL-2.1",
    "/usr/share/licenses/glibc/LICENSES",
    "/usr/share/licenses/glibc/COPYING.LIB",
];
const GLIBC_SOURCE: &str = "\
The source of this version is in the archive oxkeeper-VERSION-debian-sources-PROCESSOR.tar, which is
published beside this release. To link Oxkeeper with another glibc, run `cargo xtask dist static` in
Oxkeeper's source on a machine that has that glibc.";
const MUSL_FILES: &[&str] =
    &["/usr/share/doc/musl/copyright", "/usr/share/licenses/musl-libc/COPYRIGHT"];

#[derive(Default)]
pub(crate) struct Notices {
    /// Name and SPDX expression of each component.
    components: Vec<(String, String)>,
    /// Each text once, with the places in which it was found.
    texts: Vec<(Vec<String>, String)>,
}

impl Notices {
    /// Collects the notices of what is linked into a package of the workspace.
    pub(crate) fn of(root: &Path, package: &str, arch: Arch) -> Result<Self, String> {
        let triple = arch.triple()?;
        // `cargo metadata` knows where crates lie, but also lists those that only tests use.
        let mut tree = cargo(root);
        tree.args(["tree", "--locked", "--edges=normal,no-proc-macro", "--prefix=none"]);
        let linked = text(tree.args(["-p", package, "--target", &triple]))?;
        let linked: BTreeSet<&str> =
            linked.lines().filter_map(|line| line.split(" (").next()).collect();
        let mut metadata = cargo(root);
        metadata.args(["metadata", "--locked", "--format-version=1", "--filter-platform", &triple]);
        let metadata: Value = serde_json::from_slice(&output(&mut metadata)?)
            .map_err(|error| format!("cargo metadata: {error}"))?;

        let mut notices = Self::default();
        let name = "Rust's standard library";
        notices.components.push((name.to_owned(), RUST_LICENCES.to_owned()));
        notices.add_text(name, &read(&root.join(RUST_NOTICE))?);
        notices.add_standard_texts(name, RUST_LICENCES);
        for known in metadata["packages"].as_array().into_iter().flatten() {
            let field = |name: &str| known[name].as_str().unwrap_or_default();
            let name = format!("{} v{}", field("name"), field("version"));
            let is_ours = metadata["workspace_members"]
                .as_array()
                .is_some_and(|members| members.contains(&known["id"]));
            if linked.contains(name.as_str()) && !is_ours {
                notices.add_crate(&name, known)?;
            }
        }
        Ok(notices)
    }

    fn add_crate(&mut self, name: &str, metadata: &Value) -> Result<(), String> {
        // Older crates write "MIT/Apache-2.0".
        let licence = metadata["license"].as_str().map(|it| it.replace('/', " OR "));
        let licence = licence.ok_or(format!("{name} names no licence"))?;
        let manifest = Path::new(metadata["manifest_path"].as_str().unwrap_or_default());
        let directory = manifest.parent().ok_or(format!("{name} has no directory"))?;
        let mut files = files_below(directory, &[])?;
        files.retain(|file| {
            let last = file.rsplit('/').next().unwrap_or_default().to_uppercase();
            FILE_NAMES.iter().any(|start| last.starts_with(start)) && !last.ends_with(".RS")
        });
        for file in &files {
            self.add_text(&format!("{name}: {file}"), &read(&directory.join(file))?);
        }
        if files.is_empty() {
            let authors = metadata["authors"].as_array().into_iter().flatten();
            let authors: Vec<&str> = authors.filter_map(Value::as_str).collect();
            self.add_text(
                name,
                &format!("Copyright the authors of {name}\n{}", authors.join("\n")),
            );
            self.add_standard_texts(name, &licence);
        }
        self.components.push((name.to_owned(), licence));
        Ok(())
    }

    /// Adds the notices of this machine's glibc or musl, if a program contains one of them.
    pub(crate) fn add_static_libc(
        &mut self,
        program: &Path,
        glibc: Option<&SourcePackage>,
    ) -> Result<(), String> {
        if !build::is_static(program)? {
            return Ok(());
        }
        let glibc_name = match glibc {
            Some(SourcePackage { version, .. }) => format!("glibc {version} (Debian)"),
            None => "glibc (version unknown)".to_owned(),
        };
        let (name, licence, files) = if build::contains_glibc(program) {
            (glibc_name.as_str(), "LGPL-2.1-or-later", GLIBC_FILES)
        } else {
            ("musl", "MIT", MUSL_FILES)
        };
        let found: Vec<&Path> = files.iter().map(Path::new).filter(|file| file.exists()).collect();
        if found.is_empty() {
            return Err(format!(
                "{} contains {name}, whose notices are missing; install the package with {}",
                program.display(),
                files[0]
            ));
        }
        self.components.push((name.to_owned(), licence.to_owned()));
        for file in found {
            self.add_text(name, &read(file)?);
        }
        if glibc.is_some() {
            self.add_text(name, GLIBC_SOURCE);
        }
        Ok(())
    }

    fn add_standard_texts(&mut self, name: &str, expression: &str) {
        for word in expression.split([' ', '(', ')']) {
            let text = spdx::license_id(word).map(spdx::LicenseId::text);
            if let Some(text) = text.or(spdx::exception_id(word).map(spdx::ExceptionId::text)) {
                self.add_text(&format!("{name}: {word}"), text);
            }
        }
    }

    fn add_text(&mut self, place: &str, text: &str) {
        let is_same = |known: &str| known.split_whitespace().eq(text.split_whitespace());
        match self.texts.iter_mut().find(|(_, known)| is_same(known)) {
            Some((places, _)) => places.push(place.to_owned()),
            None => self.texts.push((vec![place.to_owned()], text.to_owned())),
        }
    }

    /// Returns the SPDX expression for our code together with all components, as an RPM states it.
    pub(crate) fn expression(&self) -> String {
        let ours = env!("CARGO_PKG_LICENSE");
        let all = self.components.iter().map(|(_, licence)| licence.as_str()).chain([ours]);
        // Each term appears once. An AND inside a choice would be taken as always required.
        let terms: BTreeSet<String> = all
            .flat_map(|licence| licence.split(" AND "))
            .map(|term| {
                let choices = term.split(" OR ").map(|choice| choice.trim_matches(['(', ')']));
                match &Vec::from_iter(BTreeSet::from_iter(choices))[..] {
                    [only] => (*only).to_owned(),
                    several => format!("({})", several.join(" OR ")),
                }
            })
            .collect();
        Vec::from_iter(terms).join(" AND ")
    }

    /// Writes `NOTICES`, and our own `LICENSE` beside it.
    pub(crate) fn install(&self, root: &Path, to: &StagingDir) -> Result<(), String> {
        to.copy(&root.join("LICENSE"), "LICENSE", 0o644)?;
        to.put("NOTICES", self.render(), 0o644)
    }

    fn render(&self) -> String {
        let mut page = "Oxkeeper is licensed under the Apache License, version 2.0. The following \
                        software is linked into it.\nThe licences and notices are below the list.\n\n"
            .to_owned();
        for (name, licence) in &self.components {
            let _ = writeln!(page, "{name}: {licence}");
        }
        let rule = "=".repeat(80);
        for (places, text) in &self.texts {
            let _ =
                writeln!(page, "\n{rule}\n{}\n{rule}\n\n{}", places.join("\n"), text.trim_end());
        }
        page
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::workspace;
    use crate::stage::names_in;

    fn notices(package: &str) -> Notices {
        Notices::of(&workspace(), package, Arch::NATIVE).unwrap()
    }

    fn names(notices: &Notices) -> BTreeSet<&str> {
        notices.components.iter().map(|(name, _)| name.as_str()).collect()
    }

    #[test]
    fn notices_list_exactly_the_linked_crates() {
        let notices = notices(PROGRAM);
        for name in names(&notices) {
            let mut places = notices.texts.iter().flat_map(|(places, _)| places);
            assert!(places.any(|place| place.starts_with(&format!("{name}: "))), "{name}");
        }
        let page = notices.render();
        for wanted in ["aws-lc/LICENSE", "The OpenSSL Project", "Unicode, Inc", "\nsubtle v"] {
            assert!(page.contains(wanted), "{wanted}");
        }
        for of_tests_or_builds in ["\ncbindgen v", "\ntempfile v", "\ncc v", "\nsyn v"] {
            assert!(!page.contains(of_tests_or_builds), "{of_tests_or_builds}");
        }
        let expression = notices.expression();
        assert!(spdx::Expression::parse(&expression).is_ok(), "{expression}");
        assert!(expression.contains("AND BSD-3-Clause AND"), "{expression}");
    }

    #[test]
    fn one_notice_covers_all_c_library_variants() {
        let (all, other) = (notices(C_LIBRARY), notices("oxkeeper-capi-st-static"));
        assert!(names(&all).is_superset(&names(&other)) && names(&other).len() > 1);
    }

    #[test]
    fn the_notice_of_the_standard_library_names_its_crates() {
        let directory =
            text(std::process::Command::new("rustc").arg("--print=target-libdir")).unwrap();
        let notice = read(&workspace().join(RUST_NOTICE)).unwrap().replace('-', "_");
        let words: Vec<&str> = notice.split([' ', ',', '\n']).collect();
        // The compiler links these into tests and macros only, or they have no code.
        let unlinked = [
            "getopts",
            "proc_macro",
            "profiler_",
            "rustc_literal",
            "rustc_std_",
            "sysroot",
            "test",
            "unicode_width",
        ];
        for file in names_in(Path::new(&directory)).unwrap() {
            let Some((name, _)) = file.strip_suffix(".rlib").and_then(|it| it[3..].split_once('-'))
            else {
                continue;
            };
            let is_covered =
                words.contains(&name) || unlinked.iter().any(|it| name.starts_with(it));
            assert!(is_covered, "add the crate {name} to {RUST_NOTICE}");
        }
    }
}
