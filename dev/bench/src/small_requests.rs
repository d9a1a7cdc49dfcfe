//! Measures loads of small reads and writes on the znodes that `dataset` creates.

use crate::dataset::{DATA, NODES};
use crate::endpoint::Endpoint;
use crate::frame::op;
use crate::load_threads::LoadThreads;
use crate::metric::Metric;
use crate::pool::{LoadReport, Pace};
use crate::report::Sample;
use crate::source::{self, RequestSource};
use crate::{machine_pauses, server};
use std::io;
use std::time::Duration;

/// Time that a load runs before it is measured.
const SETTLE: Duration = Duration::from_millis(150);

/// The requests of a load.
#[derive(Clone, Copy)]
pub(crate) enum Requests {
    GetData,
    SetData,
}

impl Requests {
    fn source(self) -> Box<dyn RequestSource> {
        match self {
            Self::GetData => Box::new(source::reads(op::GET_DATA, NODES)),
            Self::SetData => Box::new(source::writes("/bench", NODES, &DATA)),
        }
    }
}

/// Measures one load. `server_cpu` returns the CPU time that the servers have used so far.
pub(crate) fn measure(
    servers: &[Endpoint],
    server_cpu: &dyn Fn() -> Duration,
    requests: Requests,
    sessions: usize,
    pace: Pace,
    duration: Duration,
) -> io::Result<Sample> {
    let mut threads = LoadThreads::open(servers, sessions, &|| requests.source())?;
    threads.run(pace, SETTLE)?;

    let server_before = server_cpu();
    let machine_before = server::machine_cpu();
    let (report, paused_percent) = machine_pauses::measure(|| threads.run(pace, duration));
    let report = report?;
    let used = server_cpu().saturating_sub(server_before);
    let others_percent = server::other_cpu_percent(machine_before, used + report.generator_cpu);

    let mut sample = sample_of(&report, used)?;
    sample.push((Metric::OthersCpuPercent, others_percent));
    sample.push((Metric::MachinePausedPercent, paused_percent));
    threads.close()?;
    Ok(sample)
}

pub(crate) fn sample_of(report: &LoadReport, server_cpu: Duration) -> io::Result<Sample> {
    if report.errors > 0 {
        return Err(io::Error::other(format!(
            "{} of {} requests answered with an error, the last with {}",
            report.errors, report.completed, report.last_error
        )));
    }
    if report.completed == 0 {
        return Err(io::Error::other("no request was answered in time"));
    }

    let per_op = |time: Duration| time.as_secs_f64() * 1e6 / report.completed as f64;
    let quantile = |fraction| report.latency.quantile_us(fraction);
    Ok(vec![
        (Metric::PerSecond, report.per_second()),
        (Metric::P50Us, quantile(0.5)),
        (Metric::P99Us, quantile(0.99)),
        (Metric::P999Us, quantile(0.999)),
        (Metric::ServerCpuUs, per_op(server_cpu)),
        (Metric::GeneratorCpuUs, per_op(report.generator_cpu)),
    ])
}
