//! Replaces the shell scripts of the official `zookeeper` image, since our image has no shell.
//! `docker-entrypoint.sh`, `zkServer.sh` and `zkCli.sh` are symlinks to this binary.
//!
//! The entrypoint generates a missing zoo.cfg, myid and JAAS file from environment variables. If it
//! starts as root, it changes the owner of the data directories to user 1000 and runs the server as
//! that user. `zookeeper-env.sh` and `java.env` may contain only assignments.

mod client_tls;
mod entrypoint;
mod other_images;
mod security_settings;
mod variables;
mod zk_server;

use crate::common::calendar;
use crate::common::output::to_exit_code;
use oxkeeper_base::failure::Failure;
use oxkeeper_config::environment;
use oxkeeper_driver::Properties;
use oxkeeper_java_text::bounded;
use oxkeeper_monitor::version;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{fs, io};

/// Looks up an environment variable by name. Returns `None` if it is not set.
type Variable<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Suffix of a variable whose value is read from a file, such as a mounted Secret.
const FILE_SUFFIX: &str = "_FILE";

/// Returns an environment variable, or the content of the file named by `<name>_FILE`.
fn variable_or_file(name: &str) -> Option<String> {
    let of_process = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let file =
        if name.starts_with("ZOO_") { of_process(&format!("{name}{FILE_SUFFIX}")) } else { None };
    let Some(file) = file else { return of_process(name) };

    match bounded::read_to_string(&file) {
        Ok(value) => {
            Some(value.trim_end_matches(['\r', '\n']).to_owned()).filter(|value| !value.is_empty())
        }
        Err(error) => {
            eprintln!("{name}{FILE_SUFFIX}={file}: {error}");
            None
        }
    }
}

/// Runs the script that the binary was called as. Returns `None` for other names.
pub(crate) fn run(invoked_as: &str, arguments: &[String]) -> Option<ExitCode> {
    let name = Path::new(invoked_as).file_name()?.to_str()?;
    let (directory, arguments) = match name {
        "zkServer.sh" | "zkCli.sh" => split_config_option(arguments),
        _ => (None, arguments),
    };
    let variable = with_config_directory(directory, &variable_or_file);
    if name == "zkServer.sh" || is_image(&variable) {
        // The official image logs to standard output, where Testcontainers waits for log lines.
        oxkeeper_monitor::logging::use_stdout();
    }
    if is_image(&variable) {
        // The tools use the server's time zone. Only a server fails on an invalid file.
        let set = sourced_variables(&configuration_file(&variable), &variable).unwrap_or_default();
        calendar::apply_user_timezone(&[], |name| {
            set.get(name).cloned().or_else(|| variable(name))
        });
    }

    Some(match name {
        "docker-entrypoint.sh" => to_exit_code(entrypoint::run(arguments, &variable)),
        "zkServer.sh" => zk_server::run(arguments, &variable),
        "zkCli.sh" => {
            let mut arguments = [&["cli".to_owned()], arguments].concat();
            insert_credentials(&mut arguments, &variable);
            oxkeeper_cli::main(arguments.split_off(1), &version::full())
        }
        _ => return None,
    })
}

/// Splits the arguments of a script into the directory of a leading `--config`, and the rest.
fn split_config_option(arguments: &[String]) -> (Option<&str>, &[String]) {
    match arguments {
        [option, directory, rest @ ..] if option == "--config" => (Some(directory), rest),
        _ => (None, arguments),
    }
}

/// Lets the directory of `--config` replace `ZOOCFGDIR`, as zkEnv.sh does.
fn with_config_directory(
    directory: Option<&str>,
    variable: Variable<'_>,
) -> impl Fn(&str) -> Option<String> {
    move |name| match directory {
        Some(directory) if name == "ZOOCFGDIR" => Some(directory.to_owned()),
        _ => variable(name),
    }
}

/// Inside the image, adds the container's SASL and TLS settings to the arguments of `cli`,
/// `preflight`, `status` and `4lw`.
pub(crate) fn add_auth_options(arguments: &mut Vec<String>) {
    insert_auth_options(arguments, &variable_or_file);
}

/// Whether this process runs in the container image, judging by the variables that the image sets.
fn is_image(variable: Variable<'_>) -> bool {
    ["ZOO_CONF_DIR", "ZOO_DATA_DIR"].iter().all(|name| variable(name).is_some())
}

fn insert_auth_options(arguments: &mut Vec<String>, variable: Variable<'_>) {
    if is_image(variable) {
        insert_credentials(arguments, variable);
    }
}

/// Inserts the container's SASL and TLS options after the subcommand, which is the first argument.
/// `preflight` gets them only if it checks the container's own zoo.cfg.
fn insert_credentials(arguments: &mut Vec<String>, variable: Variable<'_>) {
    let zoo_cfg = configuration_file(variable);
    let is_own_file = |argument: &String| {
        let file = argument.strip_prefix(oxkeeper_config::args::CONFIG_PREFIX).unwrap_or(argument);
        let files = [Path::new(file), &zoo_cfg].map(fs::canonicalize);
        matches!(files, [Ok(named), Ok(own)] if named == own)
    };

    let mut options = match arguments.first().map(String::as_str) {
        Some("cli") => Vec::from_iter(jaas_option("Client {", variable)),
        Some("preflight") if arguments.iter().any(is_own_file) => server_auth_options(variable),
        Some("status" | "4lw") => Vec::new(),
        _ => return,
    };
    if arguments.iter().any(|argument| argument.starts_with(JAAS_OPTION)) {
        options.clear();
    }

    let environment = Properties::of_environment(variable);
    options.extend(client_tls::options(arguments, &zoo_cfg, &environment).unwrap_or_default());
    arguments.splice(1..1, options);
}

/// Returns the `-D` options that give the server its JAAS file and make it require SASL.
fn server_auth_options(variable: Variable<'_>) -> Vec<String> {
    // A zoo.cfg that was not generated from the variables lacks the SASL options, so they are
    // passed as properties.
    let lines = security_settings::client_sasl_lines(variable).into_iter();
    let lines = lines.map(|line| format!("-Dzookeeper.{line}"));
    jaas_option("Server {", variable).into_iter().chain(lines).collect()
}

const JAAS_OPTION: &str = "-Djava.security.auth.login.config=";

/// Returns the `-D` option that names this container's JAAS file. Returns `None` if no such file
/// contains `section`, or if the JVM flag variables already name a JAAS file.
fn jaas_option(section: &str, variable: Variable<'_>) -> Option<String> {
    let has_section =
        |file: &PathBuf| bounded::read_to_string(file).is_ok_and(|text| text.contains(section));
    let [default_file, fallback_file] = jaas_files(variable);
    let files = [
        security_settings::requires_client_sasl(variable).then_some(fallback_file),
        Some(default_file),
    ];
    let file =
        files.into_iter().flatten().find(has_section).filter(|_| !names_jaas_file(variable))?;
    Some(format!("{JAAS_OPTION}{}", file.display()))
}

fn names_jaas_file(variable: Variable<'_>) -> bool {
    ["JVMFLAGS", "SERVER_JVMFLAGS", "CLIENT_JVMFLAGS"]
        .iter()
        .any(|name| variable(name).is_some_and(|flags| flags.contains(JAAS_OPTION)))
}

/// Returns the default path of the JAAS file, beside zoo.cfg, and the fallback path in the data
/// directory. The fallback exists because a mounted configuration directory is often read-only.
fn jaas_files(variable: Variable<'_>) -> [PathBuf; 2] {
    let data = variable("ZOO_DATA_DIR").unwrap_or_else(|| "/data".to_owned());
    [
        configuration_file(variable).with_file_name(security_settings::JAAS_FILE),
        Path::new(&data).join(security_settings::JAAS_FILE),
    ]
}

fn configuration_file(variable: Variable<'_>) -> PathBuf {
    let directory = variable("ZOOCFGDIR")
        .or_else(|| variable("ZOO_CONF_DIR"))
        .unwrap_or_else(|| "/conf".to_owned());
    Path::new(&directory).join("zoo.cfg")
}

/// Returns the zoo.cfg that the arguments of zkServer.sh name.
fn named_file(arguments: &[String], variable: Variable<'_>) -> PathBuf {
    match arguments.get(1) {
        Some(path) if path.contains('/') => PathBuf::from(path),
        Some(name) => configuration_file(variable).with_file_name(name),
        None => configuration_file(variable),
    }
}

/// Returns the variables in the files beside zoo.cfg that zkEnv.sh sources.
fn sourced_variables(
    zoo_cfg: &Path,
    variable: Variable<'_>,
) -> Result<BTreeMap<String, String>, Failure> {
    let mut set = BTreeMap::new();
    for name in ["zookeeper-env.sh", "java.env"] {
        let file = zoo_cfg.with_file_name(name);
        let text = match bounded::read_to_string(&file) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(Failure::of_file(&file, &error)),
        };
        environment::read(&text, variable, &mut set).map_err(|error| {
            Failure::usage(format!(
                "{}:{}: {error} (the entrypoint does not run a shell)",
                file.display(),
                error.line
            ))
        })?;
    }
    Ok(set)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tools_in_the_image_get_its_jaas_file() {
        let directory = tempfile::tempdir().unwrap();
        let conf = directory.path().display().to_string();
        fs::write(directory.path().join("zoo.cfg"), "").unwrap();
        fs::write(directory.path().join(security_settings::JAAS_FILE), "Server {};Client {};")
            .unwrap();
        let in_image = |name: &str| name.ends_with("_DIR").then(|| conf.clone());
        let option = format!("{JAAS_OPTION}{conf}/{}", security_settings::JAAS_FILE);
        for (line, variable, is_added) in [
            ("cli ls /".to_owned(), &in_image as Variable<'_>, true),
            (format!("preflight {conf}/zoo.cfg"), &in_image, true),
            (format!("preflight --config={conf}/zoo.cfg"), &in_image, true),
            ("preflight other.cfg".to_owned(), &in_image, false),
            (format!("cli {JAAS_OPTION}own ls /"), &in_image, false),
            ("cli ls /".to_owned(), &|_| None, false),
        ] {
            let mut words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            insert_auth_options(&mut words, variable);
            assert_eq!(words[1] == option, is_added, "{line}");
        }
    }
}
