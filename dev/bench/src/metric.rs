//! The quantities that the benchmarks measure.

pub(crate) const MEGABYTE: f64 = 1e6;

/// A measured quantity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Metric {
    PerSecond,
    P50Us,
    P99Us,
    P999Us,
    ServerCpuUs,
    GeneratorCpuUs,
    /// Share of all processors' time used by other programs than server and generator.
    OthersCpuPercent,
    /// Share of the load's time during which the machine was paused, see `machine_pauses`.
    MachinePausedPercent,
    /// The slowest fsync of a probe beside the servers, see `disk_stalls`.
    SlowestFsyncMs,
    Milliseconds,
    Megabytes,
    ZnodeBytes,
    Disconnected,
    BeforeEventMs,
    Elections,
    ServerCpuMs,
    AddedMegabytes,
    LongestWaitMs,
    LongestHoldMs,
    SlowestReadMs,
    SlowestWriteMs,
    SnapshotFsyncs,
    SnapshotMegabytes,
    /// The reload pause of the same server before its log was filled.
    EmptyLogMs,
    /// The reload pause, divided by [`Metric::EmptyLogMs`].
    OfEmptyLog,
    /// Written to the block device for one operation, by all members together.
    DeviceKilobytes,
    Seconds,
    /// CPU time of an ensemble's JIT compilers, in percent of one core.
    CompilerPercent,
}

impl Metric {
    pub fn title(self) -> &'static str {
        match self {
            Self::PerSecond => "ops/s",
            Self::P50Us => "p50 us",
            Self::P99Us => "p99 us",
            Self::P999Us => "p99.9 us",
            Self::ServerCpuUs => "server CPU us/op",
            Self::GeneratorCpuUs => "generator CPU us/op",
            Self::OthersCpuPercent => "other CPU %",
            Self::MachinePausedPercent => "machine paused %",
            Self::SlowestFsyncMs => "slowest fsync ms",
            Self::Milliseconds => "ms",
            Self::Megabytes => "memory MB",
            Self::ZnodeBytes => "bytes/znode beside name and data",
            Self::EmptyLogMs => "ms with an empty log",
            Self::OfEmptyLog => "times the pause with an empty log",
            Self::DeviceKilobytes => "device kB/op",
            Self::Seconds => "s",
            Self::CompilerPercent => "JIT compiler %",
            Self::Disconnected => "sessions disconnected",
            Self::BeforeEventMs => "ms before the event",
            Self::Elections => "elections",
            Self::ServerCpuMs => "server CPU ms",
            Self::AddedMegabytes => "memory added MB",
            Self::LongestWaitMs => "longest wait ms",
            Self::LongestHoldMs => "longest hold ms",
            Self::SlowestReadMs => "slowest read ms",
            Self::SlowestWriteMs => "slowest write ms",
            Self::SnapshotFsyncs => "snapshot fsyncs",
            Self::SnapshotMegabytes => "snapshot MB",
        }
    }
}
