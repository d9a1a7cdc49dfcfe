//! Measures the CPU time of idle ensembles, without sessions and with sessions that only ping.

use super::Recorder;
use super::loads::Target;
use super::parts::Run;
use crate::metric::Metric;
use crate::server::BlockingSession;
use std::time::{Duration, Instant};
use std::{io, thread};

pub(super) const IDLE: &str = "No sessions";
pub(super) const IDLE_SESSIONS: &str = "1,000 sessions";

const SESSIONS: u32 = 1000;
/// A client pings after a third of its session timeout, here 30 s.
const PING_INTERVAL: Duration = Duration::from_secs(10);
/// Pings per session before the samples, so that the JVM compiles their code.
const WARM_UP_PINGS: u32 = 30;

/// Measures all ensembles during the same periods.
pub(super) fn measure(
    run: &Run<'_>,
    recorder: &mut Recorder,
    targets: &[Target],
) -> io::Result<()> {
    let period = PING_INTERVAL / run.divisor.min(10);
    let sleep = || {
        thread::sleep(period);
        Ok(())
    };

    // Lets the servers finish what the loads have caused.
    sleep()?;
    for _ in 0..run.rounds {
        record_cpu(recorder, IDLE, targets, sleep)?;
    }

    let mut sessions = open_sessions(targets, SESSIONS / run.divisor)?;
    for _ in 0..WARM_UP_PINGS {
        ping_all(&mut sessions, Duration::ZERO)?;
    }
    ping_all(&mut sessions, period)?;

    for _ in 0..run.rounds {
        record_cpu(recorder, IDLE_SESSIONS, targets, || ping_all(&mut sessions, period))?;
    }
    Ok(())
}

/// Spreads each ensemble's sessions over its members. Neighbours in the result belong to different
/// ensembles, so that each ensemble's pings are evenly spaced.
fn open_sessions(targets: &[Target], count: u32) -> io::Result<Vec<BlockingSession>> {
    let ensembles = targets.iter().map(|target| target.deployment.addresses());
    let ensembles: Vec<_> = ensembles.collect::<io::Result<_>>()?;

    let mut sessions = Vec::new();
    for index in 0..count as usize {
        for members in &ensembles {
            sessions.push(BlockingSession::open(members[index % members.len()])?);
        }
    }
    Ok(sessions)
}

/// Pings each session once, evenly spread over `period`.
fn ping_all(sessions: &mut [BlockingSession], period: Duration) -> io::Result<()> {
    let spacing = period / sessions.len() as u32;
    let mut due_at = Instant::now();
    for session in sessions {
        due_at += spacing;
        thread::sleep(due_at.saturating_duration_since(Instant::now()));
        session.ping()?;
    }
    Ok(())
}

/// Records each ensemble's CPU time per second while `wait` runs.
fn record_cpu(
    recorder: &mut Recorder,
    title: &str,
    targets: &[Target],
    wait: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    let read_all = || targets.iter().map(|target| target.deployment.thread_cpu()).collect();
    let started_at = Instant::now();
    let before: Vec<_> = read_all();
    wait()?;
    let elapsed = started_at.elapsed();
    let after: Vec<_> = read_all();

    for ((target, before), after) in targets.iter().zip(before).zip(after) {
        let mut used = Duration::ZERO;
        for (thread, cpu) in after {
            used += cpu.saturating_sub(before.get(&thread).copied().unwrap_or_default());
        }
        let sample = vec![(Metric::ServerCpuMs, used.div_duration_f64(elapsed) * 1e3)];
        recorder.record(title, target.name, Ok(sample))?;
    }
    Ok(())
}
