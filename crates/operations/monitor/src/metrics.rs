//! The metrics of the server, under ZooKeeper's names.
//!
//! | module | content |
//! |---|---|
//! | `table` | every metric with its name, kind and meaning |
//! | `registry` | records values in each thread, and merges them |
//! | `operations` | which counter counts an operation |
//! | `histogram` | the distributions behind percentiles |
//! | `report` | keys and values for `mntr` and the AdminServer |
//! | `prometheus` | the names and the text format of ZooKeeper's Prometheus provider |
//! | `paths` | the busiest paths |
//! | `number` | numbers as Java prints them |
//!
//! Each thread gets a [`Recorder`] from [`Metrics::recorder`] and keeps it: recording needs no
//! locked instruction. Rare events without a recorder go through [`Metrics::record`].

pub mod histogram;
mod namespaces;
pub mod number;
mod operations;
pub mod paths;
pub mod prometheus;
pub mod registry;
pub mod report;
pub mod table;

pub use histogram::Distribution;
pub use number::JavaDouble;
pub use paths::{BusyPaths, PathRate};
pub use prometheus::{Exporter, Family};
pub use registry::{
    Batch, Distributions, LifetimeCounter, Metrics, Reading, Recorder, RequestKind, ResponseSizes,
    Stage, SummaryReading,
};
pub use report::{GaugeValues, Value, report, report_oxkeeper_keys, report_provider_keys};
pub use table::{Counter, CounterSet, Detail, Gauge, GaugeKind, GaugeSet, Summary, SummarySet};
