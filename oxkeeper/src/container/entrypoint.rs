//! `docker-entrypoint.sh`: prepares the directories and the configuration, and runs a command.

use super::{
    Variable, configuration_file, jaas_files, named_file, names_jaas_file, other_images,
    security_settings, sourced_variables, split_config_option, variables, with_config_directory,
};
use oxkeeper_base::failure::Failure;
use oxkeeper_config::PartialConfig;
use oxkeeper_datadir::initialize::{create_data_directory, create_directories, sync_parent};
use oxkeeper_java_text::properties;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, chown, fchown, lchown};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The user and group of the official image.
const USER: u32 = 1000;
/// The exit code of a shell for a command that it cannot run.
const EXIT_CANNOT_RUN: u8 = 127;

/// Prepares the directories and runs the command.
pub(super) fn run(arguments: &[String], variable: Variable<'_>) -> Result<u8, Failure> {
    let default = ["zkServer.sh".to_owned(), "start-foreground".to_owned()];
    let arguments = if arguments.is_empty() { &default[..] } else { arguments };
    let value = |name: &str, default: &str| {
        PathBuf::from(variable(name).unwrap_or_else(|| default.to_owned()))
    };
    let data = value("ZOO_DATA_DIR", "/data");

    let is_server = Path::new(&arguments[0]).file_name().is_some_and(|name| name == "zkServer.sh");
    let (directory, operands) = split_config_option(&arguments[1..]);
    let starts_server = is_server && operands.first().is_some_and(|it| it == "start-foreground");
    let server_variable = with_config_directory(directory, variable);
    let named = named_file(operands, &server_variable);
    let is_root = rustix::process::geteuid().is_root();
    let drops_root = is_server && is_root;

    let file = configuration_file(variable);
    let generated = (!file.exists()).then(|| generate_zoo_cfg(variable)).transpose()?;
    if starts_server {
        let data_dir = match generated.as_deref().filter(|_| named == file) {
            Some(text) => data_dir_in(text),
            None => PartialConfig::read(&named).ok().and_then(|config| config.data_dir),
        };
        other_images::check(data_dir.as_deref())?;
    }

    let mut command = Command::new(&arguments[0]);
    command.args(&arguments[1..]);
    if drops_root {
        for directory in
            [&data, &value("ZOO_DATA_LOG_DIR", "/datalog"), &value("ZOO_LOG_DIR", "/logs")]
        {
            create_data_directory(directory)
                .map_err(|error| Failure::of_file(directory, &error))?;
            chown_recursive(directory).map_err(|error| Failure::of_file(directory, &error))?;
        }
        command.uid(USER).gid(USER);
    }

    if let Some(text) = &generated {
        write_configuration(&file, text, variable, drops_root)?;
    }
    let server_file = configuration_file(&server_variable);
    let is_generated = generated.is_some() && server_file == file;
    if starts_server && !is_generated && security_settings::requires_client_sasl(variable) {
        write_jaas_file(&server_file, &server_variable, is_root)?;
    }

    let id_file = data.join("myid");
    if !id_file.exists() {
        let host = variable("HOSTNAME")
            .or_else(|| fs::read_to_string("/etc/hostname").ok())
            .unwrap_or_default();
        let my_id = variables::my_id(variable, host.trim().split('.').next().unwrap_or_default());
        write_once(&id_file, &format!("{my_id}\n"), drops_root)?;
    }
    if starts_server && variables::specifies_my_id(variable) {
        copy_my_id(&id_file, &named, is_root)?;
    }

    warn_of_unsupported_variables();

    // This returns only if the command cannot be run.
    let error = command.exec();
    Err(Failure { exit_code: EXIT_CANNOT_RUN, message: format!("{}: {error}", arguments[0]) })
}

/// Returns the zoo.cfg that the variables describe. Those that it needs must be UTF-8, since leaving
/// one out could disable a security setting.
fn generate_zoo_cfg(variable: Variable<'_>) -> Result<String, Failure> {
    let mut extra_lines = Vec::new();
    for (name, value) in std::env::vars_os() {
        let Some(name) = name.to_str() else { continue };
        match value.to_str() {
            Some(value) => extra_lines.extend(variables::generic_option_line(name, value)),
            None if variables::is_read(name) => {
                return Err(Failure::usage(format!("The variable {name} is not UTF-8")));
            }
            None => {}
        }
    }
    Ok(variables::generate_zoo_cfg(variable, extra_lines.into_iter()))
}

/// Returns the last `dataDir` in the text of a zoo.cfg.
fn data_dir_in(zoo_cfg: &str) -> Option<PathBuf> {
    let entries = properties::parse(zoo_cfg.as_bytes()).ok()?;
    let entry = entries.iter().rfind(|entry| entry.key == "dataDir")?;
    Some(PathBuf::from(properties::trim(&entry.value)))
}

/// Writes zoo.cfg and, if SASL is enabled, a JAAS file beside it.
fn write_configuration(
    zoo_cfg: &Path,
    text: &str,
    variable: Variable<'_>,
    needs_chown: bool,
) -> Result<(), Failure> {
    if let Some(jaas) = security_settings::jaas_content(variable)? {
        write_once(&zoo_cfg.with_file_name(security_settings::JAAS_FILE), &jaas, needs_chown)?;
    }
    write_once(zoo_cfg, text, needs_chown)
}

fn warn_of_unsupported_variables() {
    for (name, _) in
        std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(variables::is_unsupported))
    {
        eprintln!(
            "Ignoring unsupported variable {}: set zoo.cfg options in ZOO_CFG_EXTRA, and the \
             server id in ZOO_MY_ID",
            name.display()
        );
    }
}

/// Writes the JAAS file for `ZOO_ENABLE_AUTH` if zoo.cfg was not generated at this start. Does
/// nothing if a JAAS file exists beside zoo.cfg or is named in the JVM flags. The file goes into
/// the data directory, and is rewritten at each start.
fn write_jaas_file(
    zoo_cfg: &Path,
    variable: Variable<'_>,
    needs_chown: bool,
) -> Result<(), Failure> {
    let [default_file, fallback_file] = jaas_files(variable);
    let set = sourced_variables(zoo_cfg, variable)?;
    if default_file.exists()
        || names_jaas_file(&|name| set.get(name).cloned().or_else(|| variable(name)))
    {
        return Ok(());
    }

    // Leave out the quorum sections: quorum SASL also needs options in zoo.cfg, which is not
    // generated here. The server warns if these options are missing.
    let without_quorum_auth =
        |name: &str| variable(name).filter(|_| name != "ZOO_ENABLE_QUORUM_AUTH");
    let Some(jaas) = security_settings::jaas_content(&without_quorum_auth)? else { return Ok(()) };

    let _ = fs::remove_file(&fallback_file);
    write_once(&fallback_file, &jaas, needs_chown)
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

/// Creates a file with this text, unless the file exists.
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
    let created = if file.ends_with("myid") {
        oxkeeper_kernel::create::new_public_file(file)
    } else {
        File::options().write(true).create_new(true).mode(mode).open(file)
    };
    let mut created = created.map_err(failed)?;
    created.write_all(text.as_bytes()).map_err(failed)?;
    if needs_chown {
        fchown(&created, Some(USER), Some(USER)).map_err(failed)?;
    }

    // Without fsync, a power failure could leave an empty file. Later starts would see that the
    // file exists, and never write it again.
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
            lchown(entry.path(), Some(USER), Some(USER))?;
        }
    }
    Ok(())
}
