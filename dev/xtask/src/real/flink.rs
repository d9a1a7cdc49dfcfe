//! Flink, whose dispatcher, resource manager and job master are elected through ZooKeeper. A
//! leader that loses its connection gives up its role, and the job restarts from a checkpoint.
//! The job is `compat-tests/clients/flink/src/Job.java`.

use std::path::Path;

use super::{java_program, run_client};

pub(super) fn run(
    scratch: &Path,
    hosts: &str,
    kill_leader: &mut dyn FnMut() -> Result<(), String>,
) -> Result<(), String> {
    crate::prerequisites::install(&[&crate::prerequisites::JDK])?;
    crate::clients::fetch_jars("flink", "flink", &[])?;
    let opened = [
        "--add-opens",
        "java.base/java.util=ALL-UNNAMED",
        "--add-opens",
        "java.base/java.lang=ALL-UNNAMED",
        "-Xmx768m",
    ];
    let mut job = java_program(scratch, "flink", "Job", &opened)?;
    job.arg(hosts).arg(scratch.join("flink"));
    run_client(job, scratch, "job", kill_leader)
}
