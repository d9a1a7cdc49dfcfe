//! Spark as a standalone cluster: two masters that are elected through ZooKeeper, a worker, and
//! an application. A master that loses its connection loses its leadership and ends. The
//! application is `compat-tests/clients/spark/src/Load.java`.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::{free_port, java, java_program, log_path, run_client, spawn, wait_until};

/// Packages that Spark accesses by reflection, which the JVM must be told to allow.
const ADD_OPENS: &[&str] = &[
    "--add-opens=java.base/java.lang=ALL-UNNAMED",
    "--add-opens=java.base/java.lang.invoke=ALL-UNNAMED",
    "--add-opens=java.base/java.lang.reflect=ALL-UNNAMED",
    "--add-opens=java.base/java.io=ALL-UNNAMED",
    "--add-opens=java.base/java.net=ALL-UNNAMED",
    "--add-opens=java.base/java.nio=ALL-UNNAMED",
    "--add-opens=java.base/java.util=ALL-UNNAMED",
    "--add-opens=java.base/java.util.concurrent=ALL-UNNAMED",
    "--add-opens=java.base/java.util.concurrent.atomic=ALL-UNNAMED",
    "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED",
    "--add-opens=java.base/sun.nio.cs=ALL-UNNAMED",
    "--add-opens=java.base/sun.security.action=ALL-UNNAMED",
    "--add-opens=java.base/sun.util.calendar=ALL-UNNAMED",
];
/// What a master logs when it leads, and when it does no longer.
const ELECTED: &str = "I have been elected leader";
const REVOKED: &str = "Leadership has been revoked";

/// A command of Spark's, with what its start scripts set.
fn home_of(command: &mut Command, scratch: &Path) {
    command
        .env("SPARK_HOME", scratch.join("home"))
        .env("SPARK_SCALA_VERSION", "2.13")
        .env("SPARK_LOCAL_IP", "127.0.0.1");
}

pub(super) fn run(
    scratch: &Path,
    hosts: &str,
    kill_leader: &mut dyn FnMut() -> Result<(), String>,
) -> Result<(), String> {
    crate::prerequisites::install(&[&crate::prerequisites::JDK])?;
    crate::clients::fetch_jars("spark", "spark", &[])?;
    let home = scratch.join("home");
    let jars = std::path::absolute(crate::clients::directory("spark"))
        .map_err(|error| error.to_string())?;
    fs::create_dir_all(&home)
        .and_then(|()| std::os::unix::fs::symlink(jars, home.join("jars")))
        .map_err(|error| error.to_string())?;
    let recovery = [
        "-Dspark.deploy.recoveryMode=ZOOKEEPER".to_owned(),
        format!("-Dspark.deploy.zookeeper.url={hosts}"),
        "-Dspark.deploy.zookeeper.dir=/spark".to_owned(),
    ];
    let start = |name: &str, class: &str, options: &[String], arguments: &[&str]| {
        let mut command = java("spark", &[ADD_OPENS, &["-Xmx256m"]].concat());
        home_of(&mut command, scratch);
        command.args(options).arg(format!("org.apache.spark.deploy.{class}")).args(arguments);
        spawn(command, scratch, name)
    };
    let names = ["master-1", "master-2"];
    let (mut masters, mut addresses) = (Vec::new(), Vec::new());
    for name in names {
        let port = free_port()?.to_string();
        masters.push(start(
            name,
            "master.Master",
            &recovery,
            &["--host", "127.0.0.1", "--port", &port, "--webui-port", "0"],
        )?);
        addresses.push(format!("127.0.0.1:{port}"));
    }
    let logged = |name: &str, text: &str| {
        fs::read_to_string(log_path(scratch, name)).is_ok_and(|log| log.contains(text))
    };
    let leader =
        wait_until("a master leads", || names.iter().position(|name| logged(name, ELECTED)))?;
    let url = format!("spark://{}", addresses.join(","));
    let _worker = start(
        "worker",
        "worker.Worker",
        &[],
        &["--host", "127.0.0.1", "--webui-port", "0", "--cores", "1", "--memory", "512m", &url],
    )?;

    let mut application =
        java_program(scratch, "spark", "Load", &[ADD_OPENS, &["-Xmx512m"]].concat())?;
    home_of(&mut application, scratch);
    application.arg(&url);
    run_client(application, scratch, "application", kill_leader)?;
    if let Some(name) = names.iter().find(|name| logged(name, REVOKED)) {
        return Err(format!("{name}: {REVOKED}"));
    }
    match masters[leader].exit_status() {
        None if !logged(names[1 - leader], ELECTED) => Ok(()),
        ended => Err(format!("{} leads no longer: {ended:?}", names[leader])),
    }
}
