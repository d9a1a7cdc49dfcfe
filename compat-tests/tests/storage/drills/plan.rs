//! Generates a drill from a seed: the layout of the servers, and the operator's actions.
//!
//! A drill has one or three servers, with or without `dataLogDir` and `reconfigEnabled`, and a
//! `snapCount` of 40, 300 or 100,000. After a backup, it has up to three rounds of overlapping
//! actions, on one server or on all:
//!
//! | subject | actions |
//! |---|---|
//! | disks | fill, free |
//! | directories | `mv`, `chown` and back, rename `version-2`, delete and recreate |
//! | files | delete a log, a snapshot, a metadata file, all files or `version-2`; purge |
//! | copies | `cp -r`, `cp -al`, `backup --once`, `backup --server` |
//! | restores | one server, all, or one with the others wiped; on old or new machines; `--bump-epoch`, `--keep-sessions` |
//! | processes | stop, kill, start, restart, reload |
//!
//! Each round ends with the runbooks' steps and a check of every server's data. Finally all servers
//! are stopped or killed, started, and checked again.

use oxkeeper_testkit::Rng;

#[derive(Debug)]
pub(super) struct Plan {
    pub layout: Layout,
    pub actions: Vec<Action>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Layout {
    pub servers: usize,
    /// Whether each server has a `dataLogDir` on a second disk.
    pub has_log_disk: bool,
    pub snap_count: u32,
    pub reconfig_enabled: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Acts on the server with this id.
    On(usize, Operation),
    OnAll(Operation),
    /// Stops all servers, and restores the latest backup on each.
    RestoreAll(RestoreOptions),
    /// Stops all servers, restores the one with this id, and wipes the others.
    RestoreAndWipeOthers(usize, RestoreOptions),
    /// Keeps writing until the periodic file check has run.
    AwaitFileCheck,
    /// Follows the runbooks, and checks the data of every server.
    Recover,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Fill(Volumes),
    Free,
    /// Renames directories within their file system, and updates `zoo.cfg`.
    Move(Volumes),
    /// Gives directories to root.
    Chown(Volumes, Access),
    ChownBack,
    Wipe(Wipe),
    Delete(Files),
    /// Copies the directories with `cp -al`.
    HardLink,
    BackUp(Method),
    Purge,
    /// Stops the server, restores the latest backup, and starts it.
    Restore(RestoreOptions),
    Stop,
    Kill,
    Start,
    Restart,
    Reload,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Volumes {
    Data,
    Log,
    Both,
}

/// What the server can still do with directories that belong to root.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    ReadOnly,
    Denied,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wipe {
    RenameVersion2,
    /// Deletes `dataDir` and `dataLogDir`, and creates them again.
    ReplaceDirectories,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Files {
    /// The file with this prefix and the highest zxid.
    Newest(&'static str),
    Oldest(&'static str),
    Named(&'static str),
    All,
    Version2,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Method {
    /// `oxkeeper backup --once`.
    Local,
    /// `oxkeeper backup --server`.
    Network,
    /// `cp -r`, even while the server runs.
    Copy,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct RestoreOptions {
    /// Whether the directories are empty, as on a new machine.
    pub new_machine: bool,
    pub bump_epoch: bool,
    pub expire_sessions: bool,
}

impl Plan {
    /// Generates a backup, up to three rounds of overlapping faults, and a restart of all servers.
    pub(super) fn generate(seed: u64) -> Plan {
        let rng = &mut Rng::with_seed(seed);
        let layout = Layout {
            servers: pick(rng, &[1, 3, 3]),
            has_log_disk: rng.bool(),
            snap_count: pick(rng, &[40, 300, 100_000]),
            reconfig_enabled: rng.bool(),
        };
        let method = pick(rng, &[Method::Local, Method::Network]);
        let mut actions = vec![Action::On(1, Operation::BackUp(method))];
        for _ in 0..rng.usize(1..=3) {
            actions.extend(round(rng, layout.servers));
            actions.push(Action::Recover);
        }
        // Until they restart, servers answer from memory whatever their files contain.
        actions.push(Action::OnAll(pick(rng, &[Operation::Stop, Operation::Kill])));
        actions.push(Action::Recover);
        Plan { layout, actions }
    }
}

fn round(rng: &mut Rng, servers: usize) -> Vec<Action> {
    // Most faults hit one server, so that they overlap and a quorum keeps its files.
    let victim = rng.usize(1..=servers);
    let mut actions = Vec::new();
    let mut remedies = Vec::new();
    for _ in 0..rng.usize(2..=7) {
        if !remedies.is_empty() && rng.usize(..4) == 0 {
            actions.push(remedies.swap_remove(rng.usize(..remedies.len())));
        }
        let operation = operation(rng);
        let discards_data = matches!(operation, Operation::Wipe(_) | Operation::Restore(_));
        let target = match rng.usize(..4) {
            0 if !discards_data => None,
            1 => Some(rng.usize(1..=servers)),
            _ => Some(victim),
        };
        let aim = |it| target.map_or(Action::OnAll(it), |id| Action::On(id, it));
        actions.push(aim(operation));
        match operation {
            Operation::Fill(_) => remedies.push(aim(Operation::Free)),
            Operation::Chown(..) => remedies.push(aim(Operation::ChownBack)),
            Operation::Stop | Operation::Kill => remedies.push(aim(Operation::Start)),
            Operation::Wipe(_) | Operation::Move(_) => remedies.push(aim(Operation::Restart)),
            _ => {}
        }
        let changes_files =
            matches!(operation, Operation::Move(_) | Operation::Chown(..) | Operation::Delete(_));
        if rng.usize(..if changes_files { 3 } else { 12 }) == 0 {
            actions.push(Action::AwaitFileCheck);
        }
    }
    match rng.usize(..16) {
        0 => actions.push(Action::RestoreAll(restore_options(rng))),
        1 => actions.push(Action::RestoreAndWipeOthers(victim, restore_options(rng))),
        _ => {}
    }
    actions
}

fn operation(rng: &mut Rng) -> Operation {
    let volumes = pick(rng, &[Volumes::Data, Volumes::Log, Volumes::Both]);
    match rng.usize(..32) {
        0..4 => Operation::Fill(volumes),
        4..7 => Operation::Move(volumes),
        7..10 => Operation::Chown(volumes, pick(rng, &[Access::ReadOnly, Access::Denied])),
        10 => Operation::Wipe(Wipe::RenameVersion2),
        11 => Operation::Wipe(Wipe::ReplaceDirectories),
        12..17 => Operation::Delete(files(rng)),
        17 => Operation::HardLink,
        18..20 => Operation::BackUp(pick(rng, &[Method::Local, Method::Network, Method::Copy])),
        20..22 => Operation::Purge,
        22..24 => Operation::Restore(restore_options(rng)),
        24..26 => Operation::Stop,
        26..28 => Operation::Kill,
        28..30 => Operation::Restart,
        _ => Operation::Reload,
    }
}

fn files(rng: &mut Rng) -> Files {
    const NAMES: &[&str] = &[
        "../myid",
        "acceptedEpoch",
        "currentEpoch",
        "oxkeeper.epochs",
        "oxkeeper.lock",
        "oxkeeper.logdir",
        "oxkeeper.members",
    ];
    let prefix = pick(rng, &["log.", "log.", "snapshot."]);
    match rng.usize(..8) {
        0..3 => Files::Newest(prefix),
        3 => Files::Oldest(prefix),
        4..6 => Files::Named(pick(rng, NAMES)),
        6 => Files::All,
        _ => Files::Version2,
    }
}

fn restore_options(rng: &mut Rng) -> RestoreOptions {
    RestoreOptions { new_machine: rng.bool(), bump_epoch: rng.bool(), expire_sessions: rng.bool() }
}

fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.usize(..choices.len())]
}
