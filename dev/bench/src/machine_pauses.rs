//! Detects pauses of the machine during a load. A host may stop a processor of a virtual machine
//! for some milliseconds when the machine has used up its share. The kernel does not count this
//! time, but it appears in the tail of every latency.

use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

const PROBE_INTERVAL: Duration = Duration::from_millis(1);
/// With the highest priority, a delay of this length is not caused by other programs: the kernel
/// lets none run longer.
const LATE: Duration = Duration::from_millis(3);

/// Runs `work` and returns the percentage of its time during which a processor was paused.
pub fn measure<T>(work: impl FnOnce() -> T) -> (T, f64) {
    let is_over = AtomicBool::new(false);
    let allowed = sched_getaffinity(None).unwrap_or_default();
    let processors = (0..CpuSet::MAX_CPU).filter(|processor| allowed.is_set(*processor));
    thread::scope(|scope| {
        let watchers: Vec<_> = processors
            .map(|processor| {
                let is_over = &is_over;
                scope.spawn(move || watch(processor, is_over))
            })
            .collect();
        let done = work();
        is_over.store(true, Ordering::Relaxed);
        (
            done,
            watchers
                .into_iter()
                .map(|watcher| watcher.join().expect("it does not panic"))
                .fold(0.0, f64::max),
        )
    })
}

fn watch(processor: usize, is_over: &AtomicBool) -> f64 {
    let mut only = CpuSet::new();
    only.set(processor);
    // Without it the watcher may move away from a processor that is paused.
    let _ = sched_setaffinity(None, &only);
    // Affects only this thread. Without the permission, some delays by programs are counted too.
    let _ = rustix::process::setpriority_process(None, -20);
    let begin = Instant::now();
    let mut paused_percent = Duration::ZERO;
    while !is_over.load(Ordering::Relaxed) {
        let before = Instant::now();
        thread::sleep(PROBE_INTERVAL);
        paused_percent += Some(before.elapsed().saturating_sub(PROBE_INTERVAL))
            .filter(|late| *late >= LATE)
            .unwrap_or_default();
    }
    paused_percent.as_secs_f64() * 100.0 / begin.elapsed().as_secs_f64()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_measurement_returns_the_result_and_a_percentage() {
        let (response, percent) = measure(|| {
            thread::sleep(PROBE_INTERVAL * 20);
            7
        });
        assert_eq!(response, 7);
        assert!((0.0..=100.0).contains(&percent), "{percent}");
    }
}
