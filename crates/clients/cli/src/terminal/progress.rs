//! Shows the progress of long work on standard error, if that is a terminal.

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use rustix::fs::FileType;
use std::io::{self, IsTerminal as _, Write};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// Work that takes less than this shows nothing. Longer work is redrawn at this interval.
const INTERVAL: Duration = Duration::from_millis(200);

/// A line of progress, which is erased when this is dropped.
pub struct Progress {
    bar: ProgressBar,
    /// The thread that draws. It exits when the sender is dropped.
    painter: Option<(Sender<()>, JoinHandle<()>)>,
}

impl Progress {
    /// Counts znodes, with a bar if their total is known.
    pub fn znodes(label: &str, total: Option<u64>) -> Self {
        let amount = match total {
            Some(_) => "[{bar:30}] {human_pos}/{human_len} znodes",
            None => "{human_pos} znodes",
        };
        Self::start(label, amount, total)
    }

    /// Counts bytes.
    pub fn bytes(label: &str) -> Self {
        Self::start(label, "{bytes}", None)
    }

    /// Shows only the elapsed time.
    pub fn step(label: &str) -> Self {
        Self::start(label, "running", None)
    }

    /// Shows nothing.
    pub fn hidden() -> Self {
        Self { bar: ProgressBar::hidden(), painter: None }
    }

    fn start(label: &str, amount: &str, total: Option<u64>) -> Self {
        // The next program in a pipeline, such as a pager, may draw on the same terminal.
        let is_piped = rustix::fs::fstat(io::stdout()).is_ok_and(|stat| {
            matches!(FileType::from_raw_mode(stat.st_mode), FileType::Fifo | FileType::Socket)
        });
        if is_piped || !io::stderr().is_terminal() {
            return Self::hidden();
        }

        let style = ProgressStyle::with_template(&format!("{label}: {amount}, {{elapsed}}"));
        let bar = ProgressBar::with_draw_target(total, ProgressDrawTarget::hidden())
            .with_style(style.expect("a valid template").progress_chars("=> "));

        let (stop, stopped) = mpsc::channel();
        let shown = bar.clone();
        let paint = move || {
            let is_due = || stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout);
            if is_due() {
                shown.set_draw_target(ProgressDrawTarget::stderr());
                shown.tick();
                while is_due() {
                    shown.tick();
                }
            }
        };
        let painter = thread::Builder::new().name("Progress".to_owned()).spawn(paint);
        Self { bar, painter: painter.ok().map(|thread| (stop, thread)) }
    }

    /// Adds to the work that is done.
    pub fn add(&self, amount: u64) {
        if self.painter.is_some() {
            self.bar.inc(amount);
        }
    }

    /// Erases the line while `print` writes to the terminal.
    pub fn suspend<T>(&self, print: impl FnOnce() -> T) -> T {
        self.bar.suspend(print)
    }

    /// Erases the line permanently.
    pub fn finish(&self) {
        self.bar.finish_and_clear();
    }

    /// Returns standard output, wrapped so that its lines appear above the progress.
    pub fn stdout(&self) -> impl Write {
        AboveProgress(self)
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.painter.take() {
            drop(stop);
            let _ = thread.join();
            self.finish();
        }
    }
}

struct AboveProgress<'a>(&'a Progress);

impl Write for AboveProgress<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // Standard output keeps an incomplete last line in its buffer, so no redraw erases it.
        self.0.suspend(|| io::stdout().write_all(bytes)).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.suspend(|| io::stdout().flush())
    }
}
