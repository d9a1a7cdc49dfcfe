//! Replaces the shell scripts of the official `zookeeper` image, since our image has no shell.
//! `docker-entrypoint.sh`, `zkServer.sh` and `zkCli.sh` are symlinks to this binary.
//!
//! The entrypoint generates a missing zoo.cfg, myid and JAAS file from environment variables. If it
//! starts as root, it changes the owner of the data directories to user 1000 and runs the server as
//! that user. `zookeeper-env.sh` and `java.env` may contain only assignments.

mod client_tls;
mod security_settings;
mod variables;

use crate::locate::{self, StatusTarget};
use crate::{java, security, to_exit_code};
use oxkeeper_base::failure::Failure;
use oxkeeper_cli::address::Address;
use oxkeeper_cli::query;
use oxkeeper_config::{PartialConfig, environment};
use oxkeeper_datadir::initialize::{create_directories, sync_parent};
use oxkeeper_driver::Properties;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

/// The user and group of the official image.
const USER: u32 = 1000;

/// Returns the value of a variable, if it has one.
type Variable<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Suffix of a variable whose value is read from a file, such as a mounted Secret.
const FILE_SUFFIX: &str = "_FILE";

/// Returns an environment variable, or the content of the file named by `<name>_FILE`.
fn variable_or_file(name: &str) -> Option<String> {
    let of_process = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let Some(file) =
        name.starts_with("ZOO_").then(|| of_process(&format!("{name}{FILE_SUFFIX}"))).flatten()
    else {
        return of_process(name);
    };
    match fs::read_to_string(&file) {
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
pub fn run(invoked_as: &str, arguments: &[String]) -> Option<ExitCode> {
    let name = Path::new(invoked_as).file_name()?.to_str()?;
    let variable = variable_or_file;
    if name == "zkServer.sh" || is_image(&variable) {
        // As the official image does. Testcontainers waits for log lines there.
        oxkeeper_monitor::logging::use_stdout();
    }
    Some(match name {
        "docker-entrypoint.sh" => to_exit_code(enter(arguments, &variable)),
        "zkServer.sh" => server(arguments, &variable),
        "zkCli.sh" => {
            let mut words = [&["cli".to_owned()], arguments].concat();
            insert_credentials(&mut words, &variable);
            crate::commands::run(&words).unwrap_or_else(|| {
                eprintln!("zkCli.sh: this build has no command line client");
                ExitCode::FAILURE
            })
        }
        _ => return None,
    })
}

/// Inside the image, adds the container's SASL and TLS settings to the arguments of `cli`,
/// `preflight`, `status` and `4lw`.
pub fn add_auth_options(arguments: &mut Vec<String>) {
    insert_auth_options(arguments, &variable_or_file);
}

fn is_image(variable: Variable<'_>) -> bool {
    ["ZOO_CONF_DIR", "ZOO_DATA_DIR"].iter().all(|name| variable(name).is_some())
}

fn insert_auth_options(arguments: &mut Vec<String>, variable: Variable<'_>) {
    if is_image(variable) {
        insert_credentials(arguments, variable);
    }
}

fn insert_credentials(arguments: &mut Vec<String>, variable: Variable<'_>) {
    let zoo_cfg = configuration_file(variable);
    let is_own_file = |word: &String| {
        let files = [Path::new(word), &zoo_cfg].map(fs::canonicalize);
        matches!(files, [Ok(named), Ok(own)] if named == own)
    };
    let mut options = match arguments.first().map(String::as_str) {
        Some("cli") => Vec::from_iter(jaas_option("Client {", variable)),
        Some("preflight") if arguments.iter().any(is_own_file) => server_auth_options(variable),
        Some("status" | "4lw") => Vec::new(),
        _ => return,
    };
    if arguments.iter().any(|word| word.starts_with(JAAS_OPTION)) {
        options.clear();
    }
    let environment = Properties::of_environment(variable);
    options.extend(client_tls::options(arguments, &zoo_cfg, &environment).unwrap_or_default());
    arguments.splice(1..1, options);
}

fn server_auth_options(variable: Variable<'_>) -> Vec<String> {
    // A zoo.cfg that was not made from the variables lacks these lines.
    let lines = security_settings::client_sasl_lines(variable).into_iter();
    let lines = lines.map(|line| format!("-Dzookeeper.{line}"));
    jaas_option("Server {", variable).into_iter().chain(lines).collect()
}

const JAAS_OPTION: &str = "-Djava.security.auth.login.config=";

/// Returns the option that names the JAAS file of this container, if there is one with this section
/// and the flags name no other.
fn jaas_option(section: &str, variable: Variable<'_>) -> Option<String> {
    let has_section =
        |file: &PathBuf| fs::read_to_string(file).is_ok_and(|text| text.contains(section));
    let [default_file, fallback_file] = jaas_files(variable);
    let files = [
        Some(fallback_file).filter(|_| security_settings::requires_client_sasl(variable)),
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

/// Returns the places of the JAAS file: beside zoo.cfg, and in the data directory, since a mounted
/// configuration is often read-only.
fn jaas_files(variable: Variable<'_>) -> [PathBuf; 2] {
    let data = variable("ZOO_DATA_DIR").unwrap_or_else(|| "/data".to_owned());
    [
        configuration_file(variable).with_file_name(security_settings::JAAS_FILE),
        Path::new(&data).join(security_settings::JAAS_FILE),
    ]
}

/// Writes the JAAS file for `ZOO_ENABLE_AUTH` when zoo.cfg is there already, unless there is one. A
/// file in the data directory is written again at each start.
fn write_jaas_file(
    zoo_cfg: &Path,
    variable: Variable<'_>,
    needs_chown: bool,
) -> Result<(), Failure> {
    let [default_file, fallback_file] = jaas_files(variable);
    let set = settings(zoo_cfg, variable)?;
    if default_file.exists()
        || names_jaas_file(&|name| set.get(name).cloned().or_else(|| variable(name)))
    {
        return Ok(());
    }
    // Quorum SASL needs options in zoo.cfg. The server warns if they are missing.
    let Some(jaas) = security_settings::jaas_content(&|name| {
        variable(name).filter(|_| name != "ZOO_ENABLE_QUORUM_AUTH")
    })?
    else {
        return Ok(());
    };
    let _ = fs::remove_file(&fallback_file);
    write_once(&fallback_file, &jaas, needs_chown)
}

fn configuration_file(variable: Variable<'_>) -> PathBuf {
    let directory = variable("ZOOCFGDIR")
        .or_else(|| variable("ZOO_CONF_DIR"))
        .unwrap_or_else(|| "/conf".to_owned());
    Path::new(&directory).join("zoo.cfg")
}

/// Prepares the directories and runs the command.
fn enter(arguments: &[String], variable: Variable<'_>) -> Result<u8, Failure> {
    let default = ["zkServer.sh".to_owned(), "start-foreground".to_owned()];
    let arguments = if arguments.is_empty() { &default[..] } else { arguments };
    let value = |name: &str, default: &str| {
        PathBuf::from(variable(name).unwrap_or_else(|| default.to_owned()))
    };
    let data = value("ZOO_DATA_DIR", "/data");
    let is_server = Path::new(&arguments[0]).file_name().is_some_and(|name| name == "zkServer.sh");
    let starts = is_server && arguments.get(1).is_some_and(|word| word == "start-foreground");
    let mut command = Command::new(&arguments[0]);
    command.args(&arguments[1..]);
    let is_root = rustix::process::geteuid().is_root();
    if is_server && is_root {
        for directory in
            [&data, &value("ZOO_DATA_LOG_DIR", "/datalog"), &value("ZOO_LOG_DIR", "/logs")]
        {
            fs::create_dir_all(directory).map_err(|error| Failure::of_file(directory, &error))?;
            chown_recursive(directory).map_err(|error| Failure::of_file(directory, &error))?;
        }
        command.uid(USER).gid(USER);
    }
    let file = configuration_file(variable);
    if !file.exists() {
        if let Some(jaas) = security_settings::jaas_content(variable)? {
            write_once(
                &file.with_file_name(security_settings::JAAS_FILE),
                &jaas,
                is_server && is_root,
            )?;
        }
        let extra_lines = std::env::vars()
            .filter_map(|(name, value)| variables::generic_option_line(&name, &value));
        write_once(
            &file,
            &variables::generate_zoo_cfg(variable, extra_lines),
            is_server && is_root,
        )?;
    } else if starts && security_settings::requires_client_sasl(variable) {
        write_jaas_file(&file, variable, is_root)?;
    }
    let id_file = data.join("myid");
    if !id_file.exists() {
        let host = variable("HOSTNAME")
            .or_else(|| fs::read_to_string("/etc/hostname").ok())
            .unwrap_or_default();
        let my_id = variables::my_id(variable, host.trim().split('.').next().unwrap_or_default());
        write_once(&id_file, &format!("{my_id}\n"), is_server && is_root)?;
    }
    if starts && variables::specifies_my_id(variable) {
        copy_my_id(&id_file, &named_file(&arguments[1..], variable), is_root)?;
    }
    for (name, _) in
        std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(variables::is_unsupported))
    {
        eprintln!(
            "Ignoring unsupported variable {}: set zoo.cfg options in ZOO_CFG_EXTRA, and the \
             server id in ZOO_MY_ID",
            name.display()
        );
    }
    // This returns only if the command cannot be run.
    let error = command.exec();
    Err(Failure { exit_code: 127, message: format!("{}: {error}", arguments[0]) })
}

/// Copies `myid` if zoo.cfg has a dataDir other than `ZOO_DATA_DIR`. A missing dataDir is not
/// created, since its volume may not be mounted.
fn copy_my_id(id_file: &Path, zoo_cfg: &Path, needs_chown: bool) -> Result<(), Failure> {
    // The server reports what is wrong with its configuration.
    let partial_config =
        PartialConfig::read(zoo_cfg).ok().filter(|partial_config| partial_config.is_member);
    let data = partial_config.and_then(|partial_config| partial_config.data_dir);
    let Some(data) = data.filter(|data| data.is_dir() && !data.join("myid").exists()) else {
        return Ok(());
    };
    let my_id = fs::read_to_string(id_file).map_err(|error| Failure::of_file(id_file, &error))?;
    write_once(&data.join("myid"), &my_id, needs_chown)
}

fn write_once(file: &Path, text: &str, needs_chown: bool) -> Result<(), Failure> {
    if file.exists() {
        return Ok(());
    }
    let failed = |error: io::Error| Failure::of_file(file, &error);
    if let Some(directory) = file.parent() {
        create_directories(directory).map_err(failed)?;
    }

    // Only the owner may read a file with passwords.
    let mode = if text.contains("password") || file.ends_with(security_settings::JAAS_FILE) {
        0o600
    } else {
        0o666
    };
    let mut created =
        File::options().write(true).create_new(true).mode(mode).open(file).map_err(failed)?;
    created.write_all(text.as_bytes()).map_err(failed)?;
    if needs_chown {
        chown(file, Some(USER), Some(USER)).map_err(failed)?;
    }

    // A power cut could leave an empty file, which no later start would write again.
    created.sync_all().and_then(|()| sync_parent(file)).map_err(failed)
}

/// Recursively changes the owner to the server's user. Symlinks are not followed.
fn chown_recursive(directory: &Path) -> io::Result<()> {
    chown(directory, Some(USER), Some(USER))?;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            chown_recursive(&entry.path())?;
        } else if !entry.file_type()?.is_symlink() {
            chown(entry.path(), Some(USER), Some(USER))?;
        }
    }
    Ok(())
}

/// Returns the zoo.cfg that the arguments of zkServer.sh name.
fn named_file(arguments: &[String], variable: Variable<'_>) -> PathBuf {
    match arguments.get(1) {
        Some(path) if path.contains('/') => PathBuf::from(path),
        Some(name) => configuration_file(variable).with_file_name(name),
        None => configuration_file(variable),
    }
}

/// Runs the commands of zkServer.sh that make sense in a container.
fn server(arguments: &[String], variable: Variable<'_>) -> ExitCode {
    let file = named_file(arguments, variable);
    match arguments.first().map(String::as_str) {
        Some("start-foreground") => {
            eprintln!("ZooKeeper JMX enabled by default\nUsing config: {}", file.display());
            start(&file, variable).unwrap_or_else(|failure| to_exit_code(Err(failure)))
        }
        Some("status") => {
            eprintln!("ZooKeeper JMX enabled by default\nUsing config: {}", file.display());
            to_exit_code(status(&file))
        }
        Some("version") => java::run(&["org.apache.zookeeper.version.VersionInfoMain".to_owned()])
            .expect("a known class"),
        _ => {
            eprintln!("Usage: zkServer.sh {{start-foreground|status|version}} [zoo.cfg]");
            ExitCode::from(2)
        }
    }
}

fn start(zoo_cfg: &Path, variable: Variable<'_>) -> Result<ExitCode, Failure> {
    let set = settings(zoo_cfg, variable)?;
    let variable = |name: &str| set.get(name).cloned().or_else(|| variable(name));
    let mut arguments = log_options(&variable);
    arguments.extend(server_auth_options(&variable));
    arguments.extend(security_settings::super_digest_option(zoo_cfg, &variable)?);
    arguments.push(zoo_cfg.display().to_string());
    Ok(oxkeeper_server::main_with(arguments, variable))
}

/// Returns the variables in the files beside zoo.cfg that zkEnv.sh sources.
fn settings(zoo_cfg: &Path, variable: Variable<'_>) -> Result<BTreeMap<String, String>, Failure> {
    let mut set = BTreeMap::new();
    for name in ["zookeeper-env.sh", "java.env"] {
        let file = zoo_cfg.with_file_name(name);
        let text = match fs::read_to_string(&file) {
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

/// Returns the options for the log from the variables of the scripts. Those in `JVMFLAGS` come
/// later and win.
fn log_options(variable: Variable<'_>) -> Vec<String> {
    let Some(logger) = variable("ZOO_LOG4J_PROP").or_else(|| variable("ZOO_LOG_LEVEL")) else {
        return Vec::new();
    };
    let directory = variable("ZOO_LOG_DIR").unwrap_or_else(|| "/logs".to_owned());
    // The log of a container is read from its console, even if there is a file.
    let mut options = vec![
        format!("-Dzookeeper.root.logger={logger},CONSOLE"),
        format!("-Dzookeeper.log.dir={directory}"),
    ];
    options.extend(variable("ZOO_LOG_FILE").map(|file| format!("-Dzookeeper.log.file={file}")));
    options
}

/// Enables TLS for four-letter commands. Settings missing from `CLIENT_JVMFLAGS` are taken from the
/// server, since one CA usually signs both server and client certificates.
fn use_server_certificate(partial_config: &PartialConfig) -> Result<(), Failure> {
    let mut own = Properties::default();
    client_tls::store_properties(partial_config)
        .iter()
        .for_each(|definition| own.define(definition));
    let mut all = Properties::of_environment(|name| std::env::var(name).ok()).after(own);
    all.define("zookeeper.client.secure=true");
    security::apply_without_sasl(all)
}

fn status(file: &Path) -> Result<u8, Failure> {
    // A probe fails with 1 whatever the reason is: Docker reserves the exit code 2.
    let partial_config = locate::read_partial_config(file)
        .map_err(|failure| Failure::unexpected(failure.message))?;
    say!("{}", locate::port_search_report(Some(&partial_config)));
    let Some(StatusTarget { host, port, is_secure }) = StatusTarget::from_config(&partial_config)
    else {
        return Ok(1);
    };
    if is_secure {
        use_server_certificate(&partial_config)?;
    }
    let server = Address { host, port };
    let response =
        query::send_command(&server, "srvr", java::FOUR_LETTER_TIMEOUT).unwrap_or_default();
    match oxkeeper_cli::srvr::Srvr(&response).mode() {
        Some(mode) => {
            say!("Mode: {mode}");
            Ok(0)
        }
        None => {
            say!("Error contacting service. It is probably not running.");
            Ok(1)
        }
    }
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
