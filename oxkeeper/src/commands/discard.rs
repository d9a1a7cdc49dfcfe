//! `oxkeeper discard`.

use super::actions::path;
use super::backup::print_notes;
use crate::common::locate::directories_of;
use crate::preflight::identify;
use clap::ArgMatches;
use oxkeeper_base::failure::Failure;
use oxkeeper_config::MemberLists;
use oxkeeper_datadir::discard::{Remains, discard};
use oxkeeper_datadir::loss::shell_word;
use oxkeeper_store::store::INITIALIZE;
use oxkeeper_store::{Directories, names};
use std::collections::BTreeSet;
use std::path::Path;

pub(super) fn run(matches: &ArgMatches) -> Result<u8, Failure> {
    let file = path(matches, "config").expect("required");
    let directories = directories_of(file)?;
    let lists =
        MemberLists::read(file, &directories.data).map_err(|it| Failure::usage(it.message))?;
    identify::check_is_stopped(file)?;
    let remains = choose_remains(&lists, &directories)?;

    let mut notes = Vec::new();
    let label = discard(&directories, remains, &mut notes)?;
    print_notes(notes);

    say!("Discarded the data. The old files are {}*.{label}", names::ASIDE_PREFIX);
    say!("They take up space until you delete them.");
    match remains {
        Remains::Gap => say!("This member has no vote until a leader has synchronised it."),
        Remains::Nothing => say!(
            "The other voters are no quorum without this one, so its epoch files were set aside \
             too. Two such members can found an empty ensemble: discard no other one until this \
             one has synchronised."
        ),
    }
    say!(
        "It copies whoever leads. After a digest mismatch, transfer leadership to a member with \
         the right data before you start this one."
    );
    say!("To undo this before the next start, run:\n  {}", undo_command(&directories, &label));
    Ok(0)
}

/// Decides whether the ensemble can elect a leader without this member's vote.
///
/// # Errors
/// No other server could send it the data.
fn choose_remains(lists: &MemberLists, directories: &Directories) -> Result<Remains, Failure> {
    const ADVICE: &str = "so no leader can send it the data. Use `oxkeeper restore` instead";
    if lists.is_standalone && lists.active.members.len() <= 1 {
        return Err(Failure::unexpected(format!("This server is standalone, {ADVICE}")));
    }
    let Some(me) = lists.my_id else {
        let path = directories.data.join(names::MY_ID);
        return Err(Failure::unexpected(format!("{} is missing or invalid", path.display())));
    };
    if lists.active.quorum().is_reached(|sid| sid == me) {
        let problem = "is the only voter, or a quorum by itself";
        return Err(Failure::unexpected(match lists.active.is_same(&lists.listed) {
            true => format!("This server {problem}, {ADVICE}"),
            false => format!(
                "By its membership record {}, this server {problem}, {ADVICE}. If it has split \
                 from an ensemble that has the right data, move its version-2 directories aside",
                names::MEMBERS
            ),
        }));
    }

    let mut configs = [&lists.active].into_iter().chain(&lists.pending);
    let is_dispensable = configs.all(|config| config.quorum().is_reached(|sid| sid != me));
    Ok(if is_dispensable { Remains::Gap } else { Remains::Nothing })
}

/// Returns a shell command that gives the old files their names again.
fn undo_command(directories: &Directories, label: &str) -> String {
    let word = |path: &Path| {
        shell_word(&std::path::absolute(path).unwrap_or(path.to_owned()).to_string_lossy())
    };
    let prefix = names::ASIDE_PREFIX;

    let mut patterns = BTreeSet::new();
    let initialize = format!("{prefix}{INITIALIZE}.{label}");
    if directories.log.join(&initialize).exists() {
        patterns.insert(word(&directories.log.join(initialize)));
    }
    for directory in [directories.snapshots(), directories.logs()] {
        patterns.insert(format!("{}/{prefix}*.{label}", word(&directory)));
    }

    let rename = format!(
        r#"for f in {}; do n=${{f##*/{prefix}}}; [ ! -e "$f" ] || mv "$f" "${{f%/*}}/${{n%.*}}"; done"#,
        Vec::from_iter(patterns).join(" ")
    );

    // ZooKeeper's directory has no record that could replace that of the discard.
    let record = directories.snapshots().join(names::EPOCH_RECORD);
    match record.with_file_name(format!("{prefix}{}.{label}", names::EPOCH_RECORD)).exists() {
        true => rename,
        false => format!("rm -f {}; {rename}", word(&record)),
    }
}
