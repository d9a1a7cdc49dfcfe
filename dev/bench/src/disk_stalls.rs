//! Detects stalls of the disk during a sample. The probe has a file of its own, so a slow request
//! beside fast fsyncs of the probe is the server's fault.

use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

/// A stall is underestimated by at most this time. Servers fsync a hundred times as often.
const PROBE_INTERVAL: Duration = Duration::from_millis(25);
const BLOCK: [u8; 4096] = [7; 4096];

/// Runs `work`, and returns the slowest fsync of a file in `directory` during that time.
pub(crate) fn measure<T>(directory: &Path, work: impl FnOnce() -> T) -> io::Result<(T, Duration)> {
    // Overwriting an allocated block commits no journal, which would disturb the servers.
    let file = tempfile::tempfile_in(directory)?;
    file.write_all_at(&BLOCK, 0)?;
    file.sync_all()?;

    measure_with(work, || {
        file.write_all_at(&BLOCK, 0)?;
        file.sync_data()
    })
}

fn measure_with<T>(
    work: impl FnOnce() -> T,
    probe: impl Fn() -> io::Result<()> + Sync,
) -> io::Result<(T, Duration)> {
    thread::scope(|scope| {
        // Dropping the sender stops the probe, also if the work panics.
        let (running, stopped) = mpsc::channel::<()>();
        let probe = &probe;
        let prober = scope.spawn(move || -> io::Result<Duration> {
            let mut slowest = Duration::ZERO;
            loop {
                let started_at = Instant::now();
                probe()?;
                slowest = slowest.max(started_at.elapsed());
                if stopped.recv_timeout(PROBE_INTERVAL) != Err(RecvTimeoutError::Timeout) {
                    return Ok(slowest);
                }
            }
        });

        let result = work();
        drop(running);
        Ok((result, prober.join().expect("the probe does not panic")?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};

    #[test]
    fn the_probe_repeats_until_the_work_is_done() {
        let probes = AtomicUsize::new(0);
        let work = || {
            oxkeeper_testkit::wait_until("three probes", || probes.load(Ordering::SeqCst) >= 3);
            "done"
        };
        let probe = || {
            probes.fetch_add(1, Ordering::SeqCst);
            Ok(())
        };
        assert_eq!(measure_with(work, probe).unwrap().0, "done");
    }

    #[test]
    fn a_failed_probe_fails_the_sample() {
        let error = measure_with(|| (), || Err(io::ErrorKind::StorageFull.into())).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    }
}
