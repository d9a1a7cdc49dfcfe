//! The steps of the black box: one for each file of `compat-tests/tests`, so that none is
//! forgotten. A file without a row in [`FILES`] gets every prerequisite and every build.

use std::path::Path;

use super::checks::{BUILDS, C_LIBRARY, DEBUG_BUILD, RELEASE_BUILD};
use super::step::{Lane, Programs, Scope, Step};
use crate::clients::target;
use crate::prerequisites::{
    BINDINGS, BROWSER, C_CLIENT, CHDB, COMPILERS, EXT4, FOR_CI, GO, HELM, JAVA, JAVA_3_4,
    JAVA_CLIENTS, KAZOO, KDC, KILL, LATER_SCRIPTS, NETWORK, NODE, Need, PACKAGING, PORCUPINE,
    PROMETHEUS, RUST_CLIENT, SECURE_C_CLIENT, STRACE, TLS_TOOLS, VALGRIND,
};

pub const PACKAGE: &str = "oxkeeper-compat-tests";

/// Prefix of the names of these steps.
pub const PREFIX: &str = "black box: ";

/// The longest files take a few minutes.
const LIMIT_MINUTES: u64 = 20;

/// What is special about a file.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trait {
    /// It starts whole ensembles or depends on the machine's speed: its tests run one at a time.
    Sequential,
    /// It bears a busy machine and builds nothing that another file uses, so it runs beside the
    /// other files.
    Patient,
    /// Its servers have short timers to keep, so it runs when the patient files have ended.
    Alone,
    /// It exercises most of the server's threads and locks, so CI gives it a server with debug
    /// assertions.
    DebugServer,
    /// It runs `oxkeeper bench`, which hands over to `oxkeeper-bench`.
    LoadGenerator,
    /// It uses our C library.
    CLibrary,
}

use Trait::{Alone, CLibrary, DebugServer, LoadGenerator, Patient, Sequential};

/// Each file with its prerequisites. All files of ensembles have [`JAVA`], since
/// `OXKEEPER_ENSEMBLE_SUBJECT` can run them on Java's servers.
static FILES: &[(&str, &[&Need], &[Trait])] = &[
    ("admin", &[&JAVA], &[Patient]),
    ("alerts", &[&PROMETHEUS], &[Patient]),
    ("audit", &[&JAVA], &[Patient]),
    ("availability", &[&COMPILERS, &JAVA_CLIENTS, &NETWORK], &[Alone]),
    ("backup", &[&JAVA], &[Patient]),
    ("batches", &[], &[]),
    ("budgets", &[], &[]),
    ("capi", &[&JAVA, &C_CLIENT, &VALGRIND, &GO, &KAZOO], &[CLibrary]),
    ("capi_bindings", &[&JAVA, &BINDINGS], &[CLibrary]),
    ("capi_cases", &[&JAVA, &C_CLIENT, &VALGRIND], &[CLibrary]),
    ("capi_fire", &[&JAVA, &C_CLIENT, &VALGRIND], &[CLibrary]),
    ("capi_generated", &[&C_CLIENT, &VALGRIND], &[Patient, CLibrary]),
    ("capi_lifecycle", &[&C_CLIENT, &VALGRIND], &[CLibrary]),
    ("capi_options", &[&C_CLIENT, &KDC], &[Patient, CLibrary]),
    ("certificates", &[&JAVA, &TLS_TOOLS], &[Patient]),
    ("certs", &[&JAVA], &[Patient]),
    ("chaos", &[&JAVA, &NETWORK, &PORCUPINE], &[Sequential, Alone]),
    ("cli", &[&JAVA], &[Patient]),
    ("clickhouse", &[&JAVA, &CHDB], &[]),
    ("clients", &[&JAVA_CLIENTS, &KAZOO, &NODE, &GO, &RUST_CLIENT, &C_CLIENT], &[]),
    ("collectors", &[&JAVA, &GO], &[Patient]),
    ("console", &[&JAVA, &BROWSER], &[Patient]),
    ("containers", &[&NETWORK, &PROMETHEUS, &TLS_TOOLS], &[]),
    ("cves", &[&JAVA], &[]),
    ("damage", &[], &[]),
    ("dashboard", &[], &[LoadGenerator]),
    ("directories", &[&JAVA], &[Patient]),
    ("drills", &[], &[Patient]),
    ("driver", &[&JAVA], &[Patient]),
    ("elections", &[&JAVA], &[]),
    ("four_letter_words", &[&JAVA], &[Patient]),
    ("full_disk", &[], &[]),
    ("guards", &[&JAVA, &TLS_TOOLS], &[]),
    ("guides", &[&NETWORK], &[Patient]),
    ("hazards", &[&JAVA], &[]),
    ("hbase", &[&JAVA, &KDC, &TLS_TOOLS], &[Sequential]),
    ("health", &[&JAVA, &NETWORK, &STRACE, &TLS_TOOLS], &[]),
    ("healthy_leader", &[&JAVA, &NETWORK], &[Sequential, Alone]),
    ("histories", &[&JAVA], &[Patient]),
    ("kafka", &[&JAVA], &[]),
    ("kerberos_servers", &[&KDC], &[Patient]),
    ("kerberos_tokens", &[&JAVA, &KDC], &[Patient]),
    ("kill", &[&JAVA], &[]),
    ("limits", &[], &[]),
    ("links", &[&JAVA, &COMPILERS, &PORCUPINE], &[Sequential, Alone]),
    ("local_sessions", &[&JAVA], &[Sequential]),
    ("locks", &[&JAVA_CLIENTS, &KAZOO, &NETWORK], &[Sequential, Alone]),
    ("long_acls", &[&JAVA], &[]),
    ("members", &[&JAVA], &[Sequential, DebugServer]),
    ("memory", &[&JAVA], &[]),
    ("metrics", &[&JAVA, &PROMETHEUS, &STRACE], &[DebugServer]),
    ("migration", &[&JAVA_3_4, &KAZOO], &[Patient]),
    ("mixed", &[&JAVA, &PORCUPINE], &[Sequential]),
    ("old_versions", &[&JAVA_3_4, &PORCUPINE], &[Sequential, Patient]),
    ("on_call", &[&JAVA, &JAVA_CLIENTS, &KAZOO], &[]),
    ("packages", &[&JAVA, &C_CLIENT, &PACKAGING, &NETWORK], &[Patient, CLibrary]),
    ("past", &[&JAVA], &[Patient]),
    ("process", &[&JAVA], &[]),
    ("random", &[&JAVA], &[Patient]),
    ("read_only", &[&JAVA, &KAZOO, &C_CLIENT], &[Sequential, DebugServer]),
    ("readers", &[&JAVA, &KDC, &TLS_TOOLS], &[Patient]),
    ("reconfig", &[&JAVA, &C_CLIENT, &PORCUPINE], &[Sequential, DebugServer, CLibrary]),
    ("reload", &[&JAVA, &JAVA_CLIENTS, &KAZOO, &C_CLIENT, &TLS_TOOLS], &[CLibrary, Alone]),
    ("resources", &[&COMPILERS, &EXT4], &[]),
    ("scripts", &[&JAVA], &[Patient]),
    (
        "secure_clients",
        &[&JAVA_CLIENTS, &KAZOO, &GO, &SECURE_C_CLIENT, &KDC, &TLS_TOOLS],
        &[CLibrary],
    ),
    ("secure_http", &[&JAVA, &TLS_TOOLS], &[Patient]),
    ("secure_quorum", &[&JAVA, &KDC, &TLS_TOOLS, &PORCUPINE], &[Sequential, Patient]),
    ("secure_tools", &[&JAVA, &C_CLIENT, &KDC, &TLS_TOOLS], &[Patient, CLibrary]),
    ("sessions", &[&JAVA, &NETWORK], &[Sequential, Alone]),
    ("shapes", &[], &[LoadGenerator]),
    ("silence", &[&JAVA, &NETWORK, &PORCUPINE], &[Alone]),
    ("storm", &[], &[Sequential, Alone]),
    ("successions", &[&JAVA, &PORCUPINE], &[Alone]),
    ("swap", &[&JAVA_CLIENTS, &KAZOO, &PORCUPINE], &[Sequential]),
    ("syncs", &[&STRACE], &[]),
    ("threads", &[&JAVA], &[Alone]),
    ("tools", &[&JAVA], &[LoadGenerator, Patient]),
    ("unnoticed", &[&JAVA_CLIENTS, &KAZOO, &C_CLIENT], &[CLibrary, Alone]),
    ("upgrade", &[&COMPILERS, &PORCUPINE], &[Sequential]),
    ("wildcards", &[&JAVA, &NETWORK], &[]),
    ("zkserver", &[&JAVA, &LATER_SCRIPTS], &[]),
];

/// Returns the steps that CI runs.
pub fn checks(root: &Path, scope: Scope) -> Result<Vec<Step>, String> {
    let helpers = Step::tests(&format!("{PREFIX}helpers"), scope, PACKAGE, Programs::Library);
    let mut steps =
        vec![helpers.needs(&[&JAVA, &KILL, &NETWORK, &PORCUPINE]).after(&[RELEASE_BUILD])];
    for file in files(root)? {
        let mut step = step(&file, scope);
        if has(&file, DebugServer) {
            step = step.env("OXKEEPER_BIN", target().join("debug/oxkeeper")).after(&[DEBUG_BUILD]);
        }
        step.is_alone = has(&file, Alone);
        steps.push(if has(&file, Patient) { step.lane(Lane::Waiting) } else { step });
    }
    steps.push(optional("containers", "helm", &HELM, scope));
    steps.sort_by_key(|step| step.is_alone);
    Ok(steps.into_iter().map(|step| step.limit_minutes(LIMIT_MINUTES)).collect())
}

/// Returns the names of the files, without `.rs`, and of the directories with a row in [`FILES`].
pub fn files(root: &Path) -> Result<Vec<String>, String> {
    let directory = root.join("compat-tests/tests");
    let entries = std::fs::read_dir(&directory)
        .map_err(|error| format!("{}: {error}", directory.display()))?;
    let mut names: Vec<String> = entries
        .flatten()
        .filter_map(|entry| Some(entry.file_name().to_str()?.strip_suffix(".rs")?.to_owned()))
        .collect();
    let rows = FILES.iter().map(|(name, ..)| (*name).to_owned());
    names.extend(rows.filter(|name| directory.join(name).join("main.rs").exists()));
    names.sort();
    Ok(names)
}

/// Returns the step of a file, with the release build as its server.
pub fn step(file: &str, scope: Scope) -> Step {
    let inherited = std::env::var_os("PATH").unwrap_or_default();
    let mut path = target().join("debug:").into_os_string();
    path.push(inherited);
    let mut step = Step::tests(&format!("{PREFIX}{file}"), scope, PACKAGE, Programs::File(file))
        .env("PATH", path);
    let Some((_, needs, _)) = FILES.iter().find(|(name, ..)| *name == file) else {
        return step.needs(FOR_CI).after(BUILDS);
    };
    step = step.needs(needs).needs(&[&KILL]).after(&[RELEASE_BUILD]);
    if has(file, LoadGenerator) {
        step = step.after(&[DEBUG_BUILD]);
    }
    if has(file, CLibrary) {
        step = step.after(&[C_LIBRARY]);
    }
    if has(file, Sequential) {
        step = step.args(&["--test-threads=1"]);
    }
    step
}

/// Returns the step for the ignored tests of a file that have a word in their names, because they
/// need something that not every machine can get.
pub fn optional(file: &str, word: &str, need: &'static Need, scope: Scope) -> Step {
    let step = step(file, scope).args(&["--ignored", word]).only_with(need);
    Step { name: format!("{PREFIX}{word}"), ..step }
}

fn has(file: &str, wanted: Trait) -> bool {
    FILES.iter().any(|(name, _, traits)| *name == file && traits.contains(&wanted))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clients::workspace;

    #[test]
    fn every_file_is_a_step() {
        let steps = checks(&workspace(), Scope::Package).unwrap();
        for file in ["scripts", "random", "directories", "clients", "drills"] {
            assert!(steps.iter().any(|step| step.name == format!("{PREFIX}{file}")), "{file}");
        }
    }

    #[test]
    fn a_file_without_a_row_gets_everything() {
        let step = step("brand_new", Scope::Package);
        assert_eq!((step.needs.len(), step.after.as_slice()), (FOR_CI.len(), BUILDS));
    }
}
