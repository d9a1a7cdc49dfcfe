//! The faults of an ensemble and their rates, in one table for drawing, counting, reporting and
//! shrinking.

use crate::random::Random;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// A member loses its power.
    PowerCut,
    /// A member loses its power between two operations of its disk.
    PowerCutDuringIo,
    /// All members lose their power.
    PowerCutAll,
    /// `kill -9` of a member.
    Kill,
    /// A member is paused.
    Pause,
    /// A direction between two members is cut, or works again.
    Partition,
    /// A link between two members is reset.
    ConnectionReset,
    /// A later fsync fails.
    FsyncError,
    /// A later write fails.
    WriteError,
    /// A disk is slow.
    SlowDisk,
    /// A disk is full, or has room again.
    DiskFull,
    /// A clock is set.
    ClockStep,
    /// A byte on the disk of a stopped member is corrupted, if the ensemble can do without it.
    Corruption,
    /// Java runs on a member's directory for a while, and takes a snapshot of the whole log.
    JavaRun,
    /// A member loses its power at a rare moment, the next time that it comes to it.
    PowerCutAtPoint,
    /// A leader is paused and partitioned from all others, so that it does not know of another
    /// leader when it continues.
    Isolation,
    /// The requests of a client are stuck in one server, and it goes to another one or comes back.
    StuckRequests,
    /// The files of a member are replaced or removed.
    FileReplacement,
    /// An operator wants the leader to transfer leadership, or a follower to lead.
    LeadershipTransfer,
    /// A client asks for a reconfiguration, or a server that has left is recreated.
    Reconfig,
}

/// A moment at which the power fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CrashPoint {
    /// Between two operations of the disk during a catch-up of this kind.
    During(&'static str),
    /// From NEWLEADER on, after a truncation, once for each member.
    AfterTruncation,
    /// Right before a file gets this name, or one with this beginning if it ends with a dot.
    Rename(&'static str),
}

impl CrashPoint {
    /// The moments for [`FaultKind::PowerCutAtPoint`]; the rarest are repeated.
    pub(crate) const ALL: [Self; 19] = [
        Self::During("DIFF"),
        Self::During("TRUNC"),
        Self::During("TRUNC"),
        Self::During("TRUNC"),
        Self::During("TRUNC"),
        Self::During("SNAP"),
        Self::AfterTruncation,
        Self::AfterTruncation,
        Self::Rename("acceptedEpoch"),
        Self::Rename("currentEpoch"),
        Self::Rename("currentEpoch.tmp"),
        Self::Rename("oxkeeper.epochs"),
        Self::Rename("oxkeeper.adopting"),
        Self::Rename("oxkeeper.aside.snapshot."),
        Self::Rename("oxkeeper.tmp.staged.snapshot."),
        Self::Rename("snapshot."),
        Self::Rename("log."),
        Self::Rename("zoo.cfg"),
        Self::Rename("zoo.cfg.dynamic."),
    ];
}

impl FaultKind {
    /// Each kind with its name, `n` if one run in `n` is without it, and the mean number of steps
    /// between two faults. Reconfigurations occur in only a third of the remaining runs.
    pub const ALL: [(Self, &'static str, u64, u64); 20] = [
        (Self::PowerCut, "power cuts", 3, 600),
        (Self::PowerCutDuringIo, "power cuts inside", 3, 500),
        (Self::PowerCutAll, "blackouts", 2, 2000),
        (Self::Kill, "kills", 3, 500),
        (Self::Pause, "pauses", 2, 600),
        (Self::Partition, "cuts of links", 3, 300),
        (Self::ConnectionReset, "resets", 3, 400),
        (Self::FsyncError, "failed syncs", 2, 1500),
        (Self::WriteError, "failed writes", 2, 2000),
        (Self::SlowDisk, "slow disks", 2, 600),
        (Self::DiskFull, "full disks", 3, 1200),
        (Self::ClockStep, "clock steps", 2, 800),
        (Self::Corruption, "rotten bytes", 2, 1500),
        (Self::JavaRun, "starts of Java", 2, 1000),
        (Self::PowerCutAtPoint, "power cuts at a moment", 3, 500),
        (Self::Isolation, "leaders cut off", 3, 1200),
        (Self::StuckRequests, "requests overtaken", 3, 600),
        (Self::FileReplacement, "changes of files", 2, 900),
        (Self::LeadershipTransfer, "hand-overs", 3, 600),
        (Self::Reconfig, "changes of the ensemble", 10, 40),
    ];
    /// The number of kinds.
    pub const COUNT: usize = Self::ALL.len();
}

/// The mean number of steps between two faults of each kind; 0 for never.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClusterFaults(pub [u64; FaultKind::COUNT]);

impl ClusterFaults {
    /// Draws kinds and rates, so that no two runs are alike and none has everything.
    pub fn draw(random: &mut Random) -> Self {
        let mut drawn = FaultKind::ALL.map(|(_, _, absent, steps)| {
            if random.one_in(absent) { 0 } else { steps / 2 + random.below(steps) }
        });

        let (all_others, reconfig) = drawn.split_at_mut(FaultKind::Reconfig as usize);
        let changes = random.one_in(3);
        if !changes {
            reconfig[0] = 0;
        }

        // In some runs faults are rarer, so that the ensemble makes progress between them. A
        // reconfiguration needs that more often.
        if random.one_in(if changes { 2 } else { 5 }) {
            for steps in all_others {
                *steps *= 4;
            }
        }
        Self(drawn)
    }

    /// Draws a few kinds that are ten times as frequent as otherwise, for one seed in twelve. So
    /// faults meet that seldom do, such as one during the repair of another.
    pub fn draw_high_rate(seed: u64) -> Option<Self> {
        const STEPS: [u64; 5] = [40, 60, 100, 150, 250];
        let mut random = Random::new(seed ^ 0xf4e9_0e47);
        if !random.one_in(12) {
            return None;
        }

        let mut faults = Self::default();
        let mut add = |kind: FaultKind, random: &mut Random| {
            faults.0[kind as usize] = STEPS[random.below(STEPS.len() as u64) as usize]
        };
        for _ in 0..1 + random.below(4) {
            let (kind, ..) = FaultKind::ALL[random.below(FaultKind::COUNT as u64 - 1) as usize];
            add(kind, &mut random);
        }

        if random.one_in(2) {
            add(FaultKind::FileReplacement, &mut random);
        }
        if random.one_in(5) {
            add(FaultKind::Reconfig, &mut random);
        }
        Some(faults)
    }

    /// Returns the mean number of steps between two faults of a kind.
    pub fn mean_interval(&self, kind: FaultKind) -> u64 {
        self.0[kind as usize]
    }
}
