//! Prints the steps of a run and the log of its members to standard error, if `OXKEEPER_SIM_TRACE`
//! is set.

use std::sync::LazyLock;

/// Whether the variable is set; read once.
pub(crate) static IS_ENABLED: LazyLock<bool> = LazyLock::new(|| {
    let is_on = std::env::var_os("OXKEEPER_SIM_TRACE").is_some();
    if is_on && log::set_logger(&Lines).is_ok() {
        log::set_max_level(log::LevelFilter::Info);
    }
    is_on
});

/// Prints the log lines of all members. Each follows the input that has caused it.
struct Lines;

impl log::Log for Lines {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        eprintln!("     log: {}", record.args());
    }

    fn flush(&self) {}
}

/// Prints a line if tracing is on.
macro_rules! trace {
    ($($arguments:tt)*) => {
        if *crate::trace::IS_ENABLED {
            eprintln!($($arguments)*);
        }
    };
}

pub(crate) use trace;
