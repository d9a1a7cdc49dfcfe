//! Compares the server list of a restore's target with its membership record and `myid`.

use oxkeeper_base::failure::Failure;
use oxkeeper_config::MemberLists;
use oxkeeper_datadir::restore::Restored;
use oxkeeper_kernel::files::{directory_of, with_suffix};
use oxkeeper_store::disk::Stored;
use oxkeeper_store::disk::atomic_file::set_aside;
use oxkeeper_store::store::restore::GIVEN_UP;
use oxkeeper_store::{Directories, RealDisk, names};
use oxkeeper_zab::{Config, DynamicConfigFiles};
use std::path::{Path, PathBuf};

/// The members that a restored server is going to have.
pub(super) struct Members {
    config_file: PathBuf,
    lists: MemberLists,
    /// Whether `--new-members` was given.
    are_new: bool,
}

impl Members {
    /// Reads the lists of a configuration, and changes nothing.
    ///
    /// # Errors
    /// The list is invalid or lacks this server, or it differs from the record without `are_new`.
    pub(super) fn check(file: &Path, to: &Directories, are_new: bool) -> Result<Self, Failure> {
        let lists = MemberLists::read(file, &to.data).map_err(|it| Failure::usage(it.message))?;
        let listed = &lists.listed;
        if let Some(me) = lists.my_id
            && !listed.members.is_empty()
            && !listed.members.contains_key(&me)
        {
            return Err(Failure::usage(format!(
                "{} has no line server.{me}, but myid is {me}. Correct the list or myid",
                file.display()
            )));
        }

        let recorded = match &lists.record {
            Stored::Missing => None,
            Stored::Valid(record) if record.has_members_of(listed) => None,
            Stored::Valid(record) => record.configs().next().map(lines),
            Stored::Corrupt => Some("  (the file is corrupt)".to_owned()),
            Stored::Unreadable(error) => Some(format!("  ({error})")),
        };
        if let Some(recorded) = recorded.filter(|_| !are_new) {
            return Err(Failure::unexpected(format!(
                "The configured members differ from the membership record.\n{} lists:\n{}\n{} \
                 has:\n{recorded}\nCorrect the configuration, or add --new-members to use its list",
                file.display(),
                lines(listed),
                to.snapshots().join(names::MEMBERS).display()
            )));
        }
        Ok(Self { config_file: file.to_owned(), lists, are_new })
    }

    pub(super) fn voters(&self) -> Vec<i64> {
        self.lists.listed.voters().map(|sid| sid.0).collect()
    }

    pub(super) fn has_others(&self) -> bool {
        self.lists.listed.members.len() > 1
    }

    /// The last member of an ensemble may continue standalone, with its `server.N` line.
    pub(super) fn may_have_epoch_files(&self) -> bool {
        !self.lists.listed.members.is_empty()
    }

    /// Sets a pending reconfiguration aside if the members are new, and says what would surprise
    /// the operator at the start.
    ///
    /// # Errors
    /// The directory of zoo.cfg cannot be changed.
    pub(super) fn finish(&self, restored: &Restored) -> Result<(), Failure> {
        let MemberLists { listed, is_standalone, my_id, pending, .. } = &self.lists;
        if *is_standalone && listed.voters().count() == 1 {
            eprintln!(
                "With one voter, the server will run standalone. To add members later with \
                 reconfig, set standaloneEnabled=false"
            );
        } else if !is_standalone && my_id.is_none() {
            eprintln!("Write this server's id into the file myid in dataDir before you start it");
        }

        if self.are_new {
            eprintln!(
                "Keep every server stopped that the list omits: they could form a second ensemble"
            );
            return self.set_pending_aside();
        }

        // A new machine has no record, but the state has the last list of a dynamic ensemble.
        let in_tree = restored.tree.get(oxkeeper_proto::path::CONFIG).and_then(|it| it.data());
        let in_tree = Config::parse(&String::from_utf8_lossy(in_tree.unwrap_or_default())).ok();
        let is_other =
            |other: &&Config| other.version > listed.version && !other.voters().eq(listed.voters());
        if let Some(other) =
            pending.iter().chain(&in_tree).find(is_other).filter(|_| !is_standalone)
        {
            eprintln!(
                "The ensemble may wait for the voters of a later reconfiguration. To use only the \
                 configured ones, restore every member with --new-members. That reconfiguration \
                 has:\n{}",
                lines(other)
            );
        }
        Ok(())
    }

    fn set_pending_aside(&self) -> Result<(), Failure> {
        let next = with_suffix(&self.config_file, DynamicConfigFiles::NEXT);
        if !next.exists() {
            return Ok(());
        }

        let disk = RealDisk::shared();
        set_aside(&disk, &next, GIVEN_UP)
            .and_then(|()| disk.sync_directory(directory_of(&next)))
            .map_err(|error| Failure::of_file(&next, &error))
    }
}

/// Returns the `server.N` lines, groups and weights, indented.
fn lines(config: &Config) -> String {
    let text = config.to_text();
    let lines = text.lines().filter(|line| !line.starts_with("version="));
    let lines: Vec<_> = lines.map(|line| format!("  {line}")).collect();
    if lines.is_empty() { "  (no servers)".to_owned() } else { lines.join("\n") }
}
