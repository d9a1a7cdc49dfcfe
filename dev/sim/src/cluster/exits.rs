//! Demands that every exit and failed start names a fault that was injected on that server.

use super::*;

impl Cluster {
    /// Checks why a member has exited, or has refused to start.
    pub(super) fn check_exit(&mut self, host: usize, reason: &ExitReason) {
        let state = &self.hosts[host];
        let message = reason.message();
        let names_any = |files: &[String]| files.iter().any(|name| names_file(message, name));

        // A running server knows a removed log only by its transactions.
        let names_deletion =
            state.has_deleted_files && message.contains("removed while the server was running");
        let has_other_files = state.has_deleted_files || state.has_replaced_files;
        // Nor can a start know the names of the snapshots that are gone.
        let names_lost_snapshots = message.starts_with("No snapshot found, but there are log")
            && state.replaced_files.iter().any(|name| name.starts_with("snapshot."));
        // It knows a log that is missing between two others by the zxids around the gap.
        let files = file_faults::read_files(&state.disk);
        let is_gone = |name: &&String| files.iter().all(|(present, _)| present != *name);
        let names_lost_log =
            state.replaced_files.iter().filter(is_gone).any(|name| names_gap_at(message, name));
        let names_other_file =
            names_lost_snapshots || names_lost_log || names_any(&state.replaced_files);

        // A failed write or a full disk must not be reported as corruption.
        let is_disk_error = !matches!(reason, ExitReason::Corrupt(_));

        let excuse = if is_disk_error && reason.names_io_error() {
            Counter::ExitAfterIoError
        } else if is_disk_error && state.is_full && reason.names_full_disk() {
            Counter::ExitOnFullDisk
        } else if names_any(&state.corrupt_files) {
            Counter::ExitOnCorruptFile
        } else if names_deletion || (has_other_files && names_other_file) {
            Counter::ExitOnReplacedFile
        } else if is_torn_checksum(&state.disk, message) {
            Counter::TornChecksum
        } else {
            panic!(
                "seed {}: the exit of member {host} names no injected fault: {reason:?}; corrupt: \
                 {:?}, replaced: {:?}",
                self.scenario.seed, state.corrupt_files, state.replaced_files
            )
        };
        self.report.note_excuse(excuse);
    }
}

/// Returns the name that a file has once the installation of a snapshot is finished.
pub(super) fn installed_name(name: &str) -> String {
    name.trim_start_matches(oxkeeper_store::names::STAGED_PREFIX).replace(".adopted", "")
}

/// Returns whether a message has a file's whole name, and not only the beginning of another one.
fn names_file(message: &str, name: &str) -> bool {
    let words = message.split(|it: char| !it.is_alphanumeric() && it != '.');
    words.map(|word| word.trim_end_matches('.')).any(|word| word == name)
}

/// Returns whether a message reports missing transactions that include the first one of this log.
fn names_gap_at(message: &str, name: &str) -> bool {
    let zxid_after = |label: &str| {
        let (_, rest) = message.split_once(label)?;
        let digits = rest.split(|it: char| !it.is_ascii_hexdigit()).next()?;
        i64::from_str_radix(digits, 16).ok()
    };
    let gap = zxid_after(" comes after 0x").zip(zxid_after(": zxid 0x"));
    let first = oxkeeper_store::names::log_zxid(name);
    gap.zip(first).is_some_and(|((before, after), first)| before < first.0 && first.0 < after)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_is_explained_only_by_a_log_inside_it() {
        let message = "transactions are missing in log.14 at offset 16: zxid 0x14 comes after 0x2.";
        for (name, expected) in
            [("log.3", true), ("log.2", false), ("log.14", false), ("snapshot.3", false)]
        {
            assert_eq!(names_gap_at(message, name), expected, "{name}");
        }
    }

    #[test]
    fn an_installation_renames_only_its_own_files() {
        for (name, expected) in [
            ("snapshot.5.adopted", "snapshot.5"),
            ("oxkeeper.tmp.staged.log.6", "log.6"),
            ("oxkeeper.aside.log.1.replaced-5", "oxkeeper.aside.log.1.replaced-5"),
        ] {
            assert_eq!(installed_name(name), expected);
        }
    }

    #[test]
    fn an_exit_must_name_a_fault_of_its_own_server() {
        let is_accepted = |host: usize, message: &str| {
            let mut cluster = Cluster::new(1, Some(ClusterFaults::default()));
            cluster.hosts[0].corrupt_files.push("log.1a".to_owned());
            cluster.hosts[0].is_full = true;

            let reason = ExitReason::Log(message.to_owned());
            let check = std::panic::AssertUnwindSafe(|| cluster.check_exit(host, &reason));
            std::panic::catch_unwind(check).is_ok()
        };

        for message in ["cannot read /data/log.1a.", "cannot write: no storage space"] {
            assert!(is_accepted(0, message), "{message}");
            assert!(!is_accepted(1, message), "{message}");
        }
        for message in ["cannot read log.1a2", "a log was removed while the server was running"] {
            assert!(!is_accepted(0, message), "{message}");
        }
    }
}
