//! Writes the dynamic configuration files after a reconfig.
//!
//! As in Java, `<zoo.cfg>.dynamic.<version>` holds the active configuration, zoo.cfg points to it,
//! and `<zoo.cfg>.dynamic.next` holds a proposed one. Both are also copied to the data directory
//! ([`MembershipRecord`]), in case the configuration directory is read-only.
//!
//! Files are replaced atomically and durably, so that Oxkeeper and ZooKeeper can start after a
//! crash at any point. [`super::load`] reads them.
//!
//! In this file, *the copy* is that record in the data directory.

use crate::build::is_quorum_key;
use crate::rows;
use log::{info, warn};
use oxkeeper_java_text::bounded;
use oxkeeper_java_text::properties::{self, trim};
use oxkeeper_kernel::files::{directory_of, with_suffix};
use oxkeeper_store::disk::Stored;
use oxkeeper_store::disk::atomic_file::write_atomically;
use oxkeeper_store::names::MEMBERS;
use oxkeeper_store::{DiskRef, RealDisk};
use oxkeeper_zab::{
    Config, ConfigFileStep, DynamicConfigFiles, KnownConfigs, MembershipRecord, Sid,
};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

/// The suffix of temporary files.
const TEMPORARY_SUFFIX: &str = ".oxkeeper-new";
/// The suffix of the copy of a zoo.cfg with `server.N` lines.
const BACKUP_SUFFIX: &str = ".bak";

/// Saves the active and the proposed configuration of one member.
pub struct DynamicFiles {
    /// The path of zoo.cfg.
    config_file: PathBuf,
    /// Decides which files next to zoo.cfg have to change, and in which order.
    config_dir_files: DynamicConfigFiles,
    /// The disk of the data directory.
    data: DiskRef,
    /// The path of the copy in the data directory.
    copy_file: PathBuf,
    /// The content of that copy.
    copy: MembershipRecord,
    /// Whether only the copy is written, and zoo.cfg and the files next to it are left alone. This
    /// is the case under `oxkeeper.autoReconfig`.
    is_data_dir_only: bool,
}

impl DynamicFiles {
    /// Prepares to save configurations next to zoo.cfg and in `snap_dir`. It also repairs what an
    /// earlier run left behind: it deletes temporary and outdated files, and updates zoo.cfg if the
    /// copy in the data directory is newer. `has_plain_port` says whether the server starts with a
    /// plaintext client port.
    #[must_use]
    pub fn new(
        config_file: PathBuf,
        data: DiskRef,
        snap_dir: PathBuf,
        me: Sid,
        known: KnownConfigs,
        has_plain_port: bool,
    ) -> Self {
        let KnownConfigs { active, last_seen, copy, is_from_record, .. } = known;
        let (config_dir_files, initial_steps) =
            DynamicConfigFiles::new(me, &active, last_seen.as_ref());
        let copy_file = snap_dir.join(MembershipRecord::NAME);
        let mut files =
            Self { config_file, config_dir_files, data, copy_file, copy, is_data_dir_only: false };

        if let Err(failure) = files.remove_temporary_files() {
            warn!("Cannot remove leftover temporary files next to zoo.cfg: {failure}");
        }
        if let Some(Err(failure)) = initial_steps.map(|step| files.execute(step)) {
            // The outdated file has no effect, so the server can start despite it.
            warn!("Cannot remove an outdated dynamic configuration file: {failure}");
        }

        // The server starts without a proposed configuration, so any `.dynamic.next` file is stale.
        if last_seen.is_none() {
            files.set_next_aside();
        }
        if is_from_record && files.copy.was_active(&active) {
            // The copy is newer than zoo.cfg, so zoo.cfg is brought up to date. An error is
            // ignored: `load` has already warned if the directory is not writable.
            //
            // If the copy has closed the plaintext port, `clientPort` is removed from zoo.cfg,
            // because it would reopen the port at the next start.
            let removes_port = !has_plain_port;
            let _ = files.activate_in_config_dir(&active, removes_port);
        }
        files
    }

    /// Leaves zoo.cfg and the files beside it as they are from now on.
    pub(crate) fn data_dir_only(self) -> Self {
        Self { is_data_dir_only: true, ..self }
    }

    /// Saves a proposed configuration. If `config` is the active configuration, an earlier proposal
    /// has failed, and its file is deleted.
    ///
    /// # Errors
    /// The configuration could be saved neither in the data directory nor next to zoo.cfg.
    pub fn propose(&mut self, config: &Config) -> io::Result<()> {
        self.copy.propose(config);
        let copied = self.write_copy();
        if self.is_data_dir_only {
            return copied;
        }
        let step = self.config_dir_files.propose(config);
        self.require_either(copied, self.execute(step))
    }

    /// Stores the active configuration in a file of its own, and then names that file in zoo.cfg.
    ///
    /// # Errors
    /// The configuration could be saved neither in the data directory nor next to zoo.cfg.
    pub fn activate(&mut self, config: &Config) -> io::Result<()> {
        self.copy.activate(config);
        let copied = self.write_copy();
        if self.is_data_dir_only {
            return copied;
        }
        let removes_port = false;
        let written = self.activate_in_config_dir(config, removes_port);
        self.require_either(copied, written)
    }

    fn write_copy(&mut self) -> io::Result<()> {
        // The backup is read now, and not at startup: a start with an edited list replaces it, and
        // the operator must be able to return to the list that it had before.
        if !self.is_data_dir_only
            && let Some(backup) = read_backup(&self.config_file)
        {
            self.copy.override_backup(&backup);
        }

        let text = self.copy.to_text();
        write_atomically(&self.data, directory_of(&self.copy_file), MEMBERS, text.as_bytes())
    }

    /// Succeeds if the copy in the data directory (`copied`) or the files next to zoo.cfg
    /// (`written`) were saved, and warns if only one of them was.
    fn require_either(&self, copied: io::Result<()>, written: io::Result<()>) -> io::Result<()> {
        let config_file = self.config_file.display();
        let copy_file = self.copy_file.display();

        match (copied, written) {
            (Ok(()), Ok(())) => Ok(()),
            (Ok(()), Err(failure)) => {
                warn!(
                    "Cannot write the dynamic configuration next to {config_file} ({failure}); a \
                     restart will use the copy in {copy_file}. Make the directory writable, or a \
                     rollback to Apache ZooKeeper would start with the old membership"
                );
                Ok(())
            }
            (Err(failure), Ok(())) => {
                warn!(
                    "Cannot copy the dynamic configuration to {copy_file} ({failure}); it is \
                     saved only next to {config_file}"
                );
                Ok(())
            }
            (Err(_), Err(failure)) => Err(failure),
        }
    }

    /// Renames a proposal that an earlier run left behind, so that it is ignored but not lost.
    fn set_next_aside(&self) {
        let next = with_suffix(&self.config_file, DynamicConfigFiles::NEXT);
        if next.exists() {
            let aside = with_suffix(&next, ".aside");
            match fs::rename(&next, &aside) {
                Ok(()) => warn!(
                    "Renamed stale proposed configuration {} to {}",
                    next.display(),
                    aside.display()
                ),
                Err(failure) => {
                    warn!(
                        "Cannot rename stale proposed configuration {}; ignoring it: {failure}",
                        next.display()
                    )
                }
            }
        }
    }

    /// Writes the dynamic file of `config`, and points zoo.cfg to it. With `removes_port`,
    /// `clientPort` is removed from zoo.cfg even if the server's `server.N` line has no client
    /// port.
    fn activate_in_config_dir(&mut self, config: &Config, removes_port: bool) -> io::Result<()> {
        for mut step in self.config_dir_files.activate(config) {
            if let ConfigFileStep::Point { has_client_port, .. } = &mut step {
                *has_client_port |= removes_port;
            }
            self.execute(step)?;
        }

        info!(
            "Saved dynamic configuration {:x} next to {}",
            config.version,
            self.config_file.display()
        );
        self.config_dir_files.activated(config).map_or(Ok(()), |step| self.execute(step))
    }

    fn execute(&self, step: ConfigFileStep) -> io::Result<()> {
        match step {
            ConfigFileStep::Replace { suffix, text } => {
                replace(&with_suffix(&self.config_file, &suffix), text.as_bytes())
            }
            ConfigFileStep::Point { suffix, has_client_port } => {
                let dynamic = fs::canonicalize(with_suffix(&self.config_file, &suffix))?;
                // If zoo.cfg is a symlink, its target is replaced, so that the symlink is
                // preserved.
                let config_file = fs::canonicalize(&self.config_file)?;
                let text =
                    rewrite_static_config(&bounded::read(&config_file)?, &dynamic, has_client_port);
                replace(&config_file, &text)
            }
            ConfigFileStep::RemoveNext => {
                let next = with_suffix(&self.config_file, DynamicConfigFiles::NEXT);
                // On a read-only file system, `remove_file` fails even if the file does not exist.
                if next.exists() { fs::remove_file(next) } else { Ok(()) }
            }
        }
    }

    fn remove_temporary_files(&self) -> io::Result<()> {
        let config_name = self.config_file.file_name().unwrap_or_default().as_encoded_bytes();
        for entry in fs::read_dir(directory_of(&self.config_file))? {
            let path = entry?.path();
            let name = path.file_name().unwrap_or_default().as_encoded_bytes();
            if name.starts_with(config_name) && name.ends_with(TEMPORARY_SUFFIX.as_bytes()) {
                fs::remove_file(&path)?;
            }
        }
        Ok(())
    }
}

/// Copies zoo.cfg to `<zoo.cfg>.bak`, as Java does. Call it for a zoo.cfg with `server.N` lines,
/// before a reconfiguration removes these lines from it.
pub fn back_up_static_config(config_file: &Path) {
    let backup = with_suffix(config_file, BACKUP_SUFFIX);
    let copied =
        bounded::read(config_file).and_then(|text| replace_like(&backup, &text, config_file));
    if let Err(failure) = copied {
        warn!("Cannot back up {} to .bak: {failure}", config_file.display());
    }
}

/// Returns the server list in `<zoo.cfg>.bak`, if that file has a valid one.
fn read_backup(config_file: &Path) -> Option<Config> {
    let text = bounded::read(with_suffix(config_file, BACKUP_SUFFIX)).ok()?;
    let entries = properties::parse(&text).ok()?;

    // As in zoo.cfg, the last entry with a key applies.
    let lines: BTreeMap<&str, &str> = entries
        .iter()
        .map(|entry| (trim(&entry.key), trim(&entry.value)))
        .filter(|(key, _)| is_quorum_key(key))
        .collect();
    Config::from_entries(lines).ok().filter(|config| !config.members.is_empty())
}

/// Returns the text of zoo.cfg without the entries that have moved to the file `dynamic`, and with
/// a `dynamicConfigFile` line that names that file. With `has_client_port`, `clientPort` and
/// `clientPortAddress` count as moved. Unlike in Java, comments, order and escapes are preserved.
fn rewrite_static_config(text: &[u8], dynamic: &Path, has_client_port: bool) -> Vec<u8> {
    let has_moved = |key: &str| {
        let is_membership_key = is_quorum_key(key)
            || key.starts_with(rows::DYNAMIC_CONFIG_FILE.name)
            || key.starts_with(rows::PEER_TYPE.name);
        let is_client_port =
            [rows::CLIENT_PORT.name, rows::CLIENT_PORT_ADDRESS.name].contains(&key);
        is_membership_key || (has_client_port && is_client_port)
    };
    // zoo.cfg was valid at startup. If it can no longer be parsed, no entry is removed.
    let entries = properties::parse(text).unwrap_or_default();
    let moved_line_numbers: BTreeSet<usize> = entries
        .iter()
        .filter(|entry| has_moved(trim(&entry.key)))
        .map(|entry| entry.line)
        .collect();

    let mut edited = Vec::with_capacity(text.len());
    // Whether the previous line ended with a backslash, so that this line belongs to its entry.
    let mut continues = false;
    let mut is_moved = false;
    for (index, line) in physical_lines(text).into_iter().enumerate() {
        if !continues {
            is_moved = moved_line_numbers.contains(&(index + 1));
        }
        if !is_moved {
            edited.extend_from_slice(line);
        }

        let content = line.trim_ascii_start();
        let is_comment = !continues && matches!(content.first(), Some(b'#' | b'!'));
        let bare: &[u8] = line
            .strip_suffix(b"\r\n")
            .or(line.strip_suffix(b"\n"))
            .or(line.strip_suffix(b"\r"))
            .unwrap_or(line);
        // An odd number of trailing backslashes continues the line. Pairs are escaped backslashes.
        let has_continuation =
            !is_comment && bare.iter().rev().take_while(|byte| **byte == b'\\').count() % 2 == 1;
        // A line that consists of only a backslash does not start an entry. The entry starts on the
        // next line, which must therefore be looked up in `moved_line_numbers` itself.
        continues = has_continuation && (continues || bare.trim_ascii_start() != b"\\");
    }

    if edited.last().is_some_and(|byte| !matches!(byte, b'\n' | b'\r')) {
        edited.push(b'\n');
    }
    // The last line ends with a backslash, which would join it with the line appended below, so an
    // empty line is inserted to end the entry. That takes two LFs: if the text ends with CR, the
    // first LF only completes that line ending.
    if continues {
        // The last line ends with a backslash, which would join it with the line appended below. An
        // empty line ends the entry. Two LFs are needed because the first may only complete a CR
        // LF.
        edited.extend_from_slice(b"\n\n");
    }

    edited.extend_from_slice(
        format!(
            "dynamicConfigFile={}\n",
            oxkeeper_java_text::properties::escape_value(&dynamic.to_string_lossy())
        )
        .as_bytes(),
    );
    edited
}

/// Splits a text into lines with their ends: CR, LF or both.
fn physical_lines(text: &[u8]) -> Vec<&[u8]> {
    let mut lines = Vec::new();
    let mut rest = text;
    while let Some(at) = rest.iter().position(|byte| matches!(byte, b'\n' | b'\r')) {
        let end = at + if rest[at..].starts_with(b"\r\n") { 2 } else { 1 };
        let (line, remainder) = rest.split_at(end);
        lines.push(line);
        rest = remainder;
    }
    if !rest.is_empty() {
        lines.push(rest);
    }
    lines
}

/// Replaces a file durably and keeps its permissions.
fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    replace_like(path, bytes, path)
}

/// Replaces a file durably. If `model` exists, the file gets its permissions and, from root, its
/// owner: zoo.cfg may have passwords, and the service user must still be able to read it.
fn replace_like(path: &Path, bytes: &[u8], model: &Path) -> io::Result<()> {
    let temporary = with_suffix(path, TEMPORARY_SUFFIX);

    // The service user could have placed a symlink at this path, and a server that runs as root
    // must not write through it. So the path is removed, and `create_new` refuses any file that
    // reappears.
    let _ = fs::remove_file(&temporary);
    let model = fs::metadata(model).ok();
    let mode = if model.is_some() { 0o600 } else { 0o666 };
    let mut file = File::options().write(true).create_new(true).mode(mode).open(&temporary)?;
    if let Some(model) = &model {
        oxkeeper_kernel::create::copy_owner(model, &file)?;
        file.set_permissions(fs::Permissions::from_mode(model.mode() & 0o777))?;
    }

    file.write_all(bytes)?;
    file.sync_all()?;
    oxkeeper_kernel::files::replace(&temporary, path)?;
    File::open(directory_of(path))?.sync_all()
}

/// Returns the advice for an unreadable file, if a failed rename has left only its new version.
pub(crate) fn lost_file_advice(path: &Path) -> String {
    let temporary = with_suffix(path, TEMPORARY_SUFFIX);
    if path.exists() || !temporary.exists() {
        return String::new();
    }
    format!(". If it was not removed on purpose, restore it from {}", temporary.display())
}

/// Reads the copy in the data directory.
pub(super) fn read_recorded_membership(path: &Path) -> Stored<MembershipRecord> {
    Stored::read(&RealDisk, path, |bytes| str::from_utf8(bytes).ok()?.parse().ok())
}

/// Whether this process may create files in a directory.
pub(super) fn is_writable(directory: &Path) -> bool {
    rustix::fs::access(directory, rustix::fs::Access::WRITE_OK).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record_in(directory: &Path) -> Option<MembershipRecord> {
        match read_recorded_membership(&directory.join(MembershipRecord::NAME)) {
            Stored::Valid(record) => Some(record),
            Stored::Missing => None,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_backup_of_a_private_zoo_cfg_is_private() {
        let directory = tempfile::tempdir().unwrap();
        let config_file = directory.path().join("zoo.cfg");
        fs::write(&config_file, "ssl.keyStore.password=secret").unwrap();
        fs::set_permissions(&config_file, fs::Permissions::from_mode(0o640)).unwrap();

        back_up_static_config(&config_file);

        let backup = fs::metadata(with_suffix(&config_file, BACKUP_SUFFIX)).unwrap();
        assert_eq!(backup.mode() & 0o777, 0o640);
    }

    #[test]
    fn a_link_in_place_of_the_temporary_file_is_not_followed() {
        let directory = tempfile::tempdir().unwrap();
        let config_file = directory.path().join("zoo.cfg");
        let other = directory.path().join("other");
        fs::write(&other, "kept").unwrap();
        std::os::unix::fs::symlink(&other, with_suffix(&config_file, TEMPORARY_SUFFIX)).unwrap();

        replace(&config_file, b"new").unwrap();

        assert_eq!(fs::read(config_file).unwrap(), b"new");
        assert_eq!(fs::read(other).unwrap(), b"kept");
    }

    #[test]
    fn rewriting_zoo_cfg_removes_only_entries_moved_to_the_dynamic_file() {
        let text = b"# members \\\nserver.1=a:1:2\\\n  ;3\ntickTime=2000\r\n  clientPort : 2181\r\
                     clientPortListenBacklog=7\nx=\\\n  server.2\ngroup.1=1";
        for (has_client_port, port_line) in [(true, ""), (false, "  clientPort : 2181\r")] {
            let expected = format!(
                "# members \\\ntickTime=2000\r\n{port_line}clientPortListenBacklog=7\n\
                 x=\\\n  server.2\ndynamicConfigFile=/d\\\\e/\\u00e4.5\n"
            );
            let expected = expected.as_bytes();
            let edited = rewrite_static_config(text, Path::new("/d\\e/\u{e4}.5"), has_client_port);
            assert_eq!(edited.escape_ascii().to_string(), expected.escape_ascii().to_string());
            let again = properties::parse(&edited).unwrap();
            assert_eq!(again.last().map(|entry| entry.value.as_str()), Some("/d\\e/\u{e4}.5"));
        }
    }

    /// Random files: all other entries keep their meaning, and the last entry names the dynamic
    /// file.
    #[test]
    fn rewriting_a_random_zoo_cfg_loses_no_entry() {
        const PIECES: &[&str] = &[
            "server.1",
            "clientPort",
            "group.1",
            "tickTime",
            "a",
            "=",
            ":",
            " ",
            "\\",
            "\\\\",
            "\n",
            "\r\n",
            "\r",
            "#",
            "!",
            "\\\n",
            "\\\r\n  ",
            "1",
            "\t",
            "\u{e4}",
        ];
        let mut random = fastrand::Rng::with_seed(7);
        for round in 0..5000 {
            let text: String =
                (0..random.usize(..14)).map(|_| PIECES[random.usize(..PIECES.len())]).collect();
            let read = |text: &[u8]| -> Vec<(String, String)> {
                let entries = properties::parse(text).unwrap();
                entries
                    .into_iter()
                    .map(|entry| (trim(&entry.key).to_owned(), trim(&entry.value).to_owned()))
                    .collect()
            };
            let mut expected = read(text.as_bytes());
            expected.retain(|(key, _)| {
                !["server.", "group", "clientPort"].iter().any(|start| key.starts_with(start))
            });
            expected.push(("dynamicConfigFile".to_owned(), "/d".to_owned()));
            let mut found = read(&rewrite_static_config(text.as_bytes(), Path::new("/d"), true));
            // An unfinished last line is an entry without a name, which has no effect.
            for entries in [&mut expected, &mut found] {
                entries.retain(|(key, _)| !key.is_empty());
            }
            // `clientPortx` is another key.
            if !text.contains("clientPort")
                || text.split("clientPort").skip(1).all(|rest| rest.starts_with(['=', ':', ' ']))
            {
                assert_eq!(found, expected, "round {round}: {text:?}");
            }
        }
    }

    #[test]
    fn activating_a_configuration_replaces_the_proposed_file() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = temporary.path().to_owned();
        let config_file = directory.join("zoo.cfg");
        fs::write(&config_file, "server.1=a:1:2\nclientPort=5\n").unwrap();
        let parse = |text: &str| Config::parse(text).unwrap();
        let (first, second) = (
            parse("server.1=a:1:2\nversion=0"),
            parse("server.2=b:1:2\nserver.1=a:1:2;7\nversion=1f"),
        );
        let names = || {
            let mut names: Vec<String> = fs::read_dir(&directory)
                .unwrap()
                .map(|entry| entry.unwrap().file_name().into_string().unwrap())
                .collect();
            names.sort();
            names
        };
        let data = directory.join("data");
        fs::create_dir_all(&data).unwrap();
        let begin = |files: &Config, next: Option<&Config>| {
            let copy = record_in(&data);
            DynamicFiles::new(
                config_file.clone(),
                RealDisk::shared(),
                data.clone(),
                Sid(1),
                MembershipRecord::begin(Sid(1), files.clone(), next.cloned(), copy),
                true,
            )
        };
        let mut files = begin(&first, None);
        files.propose(&second).unwrap();
        let proposed =
            "server.1=a:1:2:participant;0.0.0.0:7\nserver.2=b:1:2:participant\nversion=1f";
        assert_eq!(fs::read_to_string(directory.join("zoo.cfg.dynamic.next")).unwrap(), proposed);
        files.propose(&first).unwrap();
        assert_eq!(names(), ["data", "zoo.cfg"]);
        files.propose(&second).unwrap();
        files.activate(&second).unwrap();
        assert_eq!(names(), ["data", "zoo.cfg", "zoo.cfg.dynamic.1f"]);
        fs::write(directory.join("zoo.cfg.dynamic.next"), proposed).unwrap();
        fs::write(directory.join("zoo.cfg.dynamic.20.oxkeeper-new"), "serv").unwrap();
        let _ = begin(&second, Some(&second));
        assert_eq!(names(), ["data", "zoo.cfg", "zoo.cfg.dynamic.1f"]);
        let stored = fs::read_to_string(directory.join("zoo.cfg.dynamic.1f")).unwrap();
        assert_eq!(stored, proposed.rsplit_once('\n').unwrap().0);
        let pointer = fs::canonicalize(&directory).unwrap().join("zoo.cfg.dynamic.1f");
        assert_eq!(
            fs::read_to_string(&config_file).unwrap(),
            format!("dynamicConfigFile={}\n", pointer.display())
        );
        // zoo.cfg has been reset. The copy is later, and is written there again.
        fs::write(&config_file, "server.1=a:1:2\nclientPort=5\n").unwrap();
        let _ = begin(&first, None);
        assert_eq!(
            fs::read_to_string(&config_file).unwrap(),
            format!("dynamicConfigFile={}\n", pointer.display())
        );
        // A proposal of an earlier run is neither counted nor deleted.
        fs::write(directory.join("zoo.cfg.dynamic.next"), proposed).unwrap();
        let _ = begin(&second, None);
        assert_eq!(
            names(),
            ["data", "zoo.cfg", "zoo.cfg.dynamic.1f", "zoo.cfg.dynamic.next.aside"]
        );
    }

    #[test]
    fn membership_is_stored_if_the_config_or_data_directory_is_writable() {
        let temporary = tempfile::tempdir().unwrap();
        let directory = temporary.path().to_owned();
        let parse = |text: &str| Config::parse(text).unwrap();
        let (first, second) = (
            parse("server.1=a:1:2\nversion=0"),
            parse("server.1=a:1:2\nserver.2=b:1:2\nversion=1f"),
        );
        // Even root cannot write to a missing directory.
        let absent = directory.join("absent");
        for (config_file, data, is_stored) in [
            (absent.join("zoo.cfg"), directory.clone(), true),
            (directory.join("zoo.cfg"), absent.clone(), true),
            (absent.join("zoo.cfg"), absent.clone(), false),
        ] {
            fs::write(directory.join("zoo.cfg"), "server.1=a:1:2\n").unwrap();
            let mut files = DynamicFiles::new(
                config_file,
                RealDisk::shared(),
                data,
                Sid(1),
                MembershipRecord::begin(Sid(1), first.clone(), None, None),
                true,
            );
            assert_eq!(
                (files.propose(&second).is_ok(), files.activate(&second).is_ok()),
                (is_stored, is_stored)
            );
        }
        let copy = record_in(&directory);
        assert_eq!(MembershipRecord::begin(Sid(1), first, None, copy).active, second);
    }

    #[test]
    fn a_backup_without_a_valid_server_list_is_ignored() {
        let directory = tempfile::tempdir().unwrap();
        let config_file = directory.path().join("zoo.cfg");
        assert_eq!(read_backup(&config_file), None);

        for text in ["dynamicConfigFile=zoo.cfg.dynamic.1f\n", "server.1=a\n", "server.1=\\u12"] {
            fs::write(with_suffix(&config_file, BACKUP_SUFFIX), text).unwrap();
            assert_eq!(read_backup(&config_file), None, "{text}");
        }
    }

    #[test]
    fn the_new_version_is_named_only_if_the_file_is_gone() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("zoo.cfg");
        assert_eq!(lost_file_advice(&path), "");

        fs::write(with_suffix(&path, TEMPORARY_SUFFIX), "new").unwrap();
        assert!(lost_file_advice(&path).ends_with("zoo.cfg.oxkeeper-new"));

        fs::write(&path, "old").unwrap();
        assert_eq!(lost_file_advice(&path), "");
    }
}
