//! Measures writes in a large tree, for long enough to include their share of the snapshots.

use super::parts::Run;
use super::{Recorder, TUNED_NIO};
use crate::dataset::{self, DATA};
use crate::endpoint::Endpoint;
use crate::ensemble::Ensemble;
use crate::java::Tuning;
use crate::metric::Metric;
use crate::pool::{ConnectOptions, Pace, Pool, Stop};
use crate::report::Sample;
use crate::server::{self, ServerKind};
use crate::shapes::deployment::Deployment;
use crate::small_requests::sample_of;
use crate::source::Overwrites;
use std::io;

pub(super) const LARGE_TREE: &str = "Writes in 1,000,000 znodes";

const ZNODES: u64 = 1_000_000;
const WRITES: u64 = 2_000_000;
const SESSIONS: usize = 16;
const PACE: Pace = Pace::Closed { outstanding: 16 };

pub(super) fn measure(run: &Run<'_>, recorder: &mut Recorder) -> io::Result<()> {
    for (name, kind) in &run.servers {
        recorder.measure(LARGE_TREE, name, run.directory, || sample(run, kind, ""))?;

        if let ServerKind::Java(java) = kind {
            let mut java = java.clone();
            java.tuning = Some(Tuning::Nio);
            let settings = format!("snapCount={ZNODES}\n");
            let tuned = || sample(run, &ServerKind::Java(java), &settings);
            recorder.measure(LARGE_TREE, TUNED_NIO, run.directory, tuned)?;
        }
    }
    Ok(())
}

fn sample(run: &Run<'_>, kind: &ServerKind, settings: &str) -> io::Result<Sample> {
    let znodes = ZNODES / u64::from(run.divisor);
    let writes = WRITES / u64::from(run.divisor);

    let ensemble = Ensemble::start(kind, run.directory, None, settings)?;
    let deployment = Deployment::from_ensemble(ensemble)?;
    let addresses = deployment.addresses()?;
    dataset::fill(addresses[0], znodes)?;
    server::wait_for_idle_machine()?;

    let endpoints: Vec<_> =
        addresses.into_iter().map(|address| Endpoint { address, tls: None }).collect();
    let (mut pool, _) = Pool::open_round_robin(&endpoints, ConnectOptions::throttled(SESSIONS))?;
    let cpu_before = deployment.cpu();
    let device_before = server::device_written_bytes(run.directory);
    let report =
        pool.run(&mut Overwrites::new("/fill/", &DATA, znodes), PACE, Stop::Count(writes))?;
    pool.close()?;

    // Running snapshots finish first. ZooKeeper does not fsync its own, so flush them after that.
    server::wait_for_idle_machine()?;
    rustix::fs::sync();

    let mut sample = sample_of(&report, deployment.cpu().saturating_sub(cpu_before))?;
    if let Some((before, after)) = device_before.zip(server::device_written_bytes(run.directory)) {
        sample.push((Metric::DeviceKilobytes, (after - before) as f64 / 1e3 / writes as f64));
    }
    Ok(sample)
}
