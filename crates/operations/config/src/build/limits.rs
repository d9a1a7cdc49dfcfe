//! Validates timeouts, sizes and counts that depend on other options or are raised to a minimum.

use super::Loader;
use crate::key::Key;
use crate::value::clamp;
use crate::{ServerConfig, rate_limits, rows};

// The minimums of `snapCount`, `autopurge.snapRetainCount` and `jute.maxbuffer.extrasize`.
// ZooKeeper raises a smaller value to the minimum.
const MIN_SNAP_COUNT: u32 = 2;
const MIN_SNAP_RETAIN_COUNT: u32 = 3;
const MIN_EXTRA_BYTES: u32 = 1024;

impl Loader {
    /// Sets the limits that depend on each other or have a minimum.
    pub(super) fn apply_limits(&mut self, config: &mut ServerConfig) {
        let (min_ms, max_ms) = self.session_timeouts();
        config.clients.min_session_timeout_ms = min_ms;
        config.clients.max_session_timeout_ms = max_ms;

        config.storage.snap_count = self.at_least(rows::SNAP_COUNT, MIN_SNAP_COUNT);
        config.storage.is_snap_count_set = self.has_value(rows::SNAP_COUNT);
        config.storage.autopurge_snap_retain_count =
            self.at_least(rows::SNAP_RETAIN_COUNT, MIN_SNAP_RETAIN_COUNT);
        config.jute_max_buffer_extra_bytes = match self.get(rows::JUTE_MAX_BUFFER_EXTRA) {
            Some(bytes) => {
                self.raise_to_minimum(rows::JUTE_MAX_BUFFER_EXTRA, bytes, MIN_EXTRA_BYTES)
            }
            None => config.jute_max_buffer_bytes.max(MIN_EXTRA_BYTES),
        };
        self.check_limits();

        config.clients.rate_limits_file = self.get(rows::RATE_LIMITS_FILE);
        match config.clients.rate_limits_file.as_deref().map(rate_limits::read) {
            None => {}
            Some(Ok(rules)) => config.clients.rate_limits = rules,
            Some(Err(error)) => {
                let origin = self.origin(rows::RATE_LIMITS_FILE);
                self.problems.push(format!("{origin}: oxkeeper.rateLimitsFile: {error}"));
            }
        }
    }

    /// Rejects `snapSizeLimitInKb=0`, which crashes ZooKeeper. Warns about out-of-range values of
    /// `maxCnxns` and `largeRequestThreshold`, which are treated as "no limit".
    fn check_limits(&mut self) {
        if self.get(rows::SNAP_SIZE_LIMIT) == 0 {
            let origin = self.origin(rows::SNAP_SIZE_LIMIT);
            self.problems.push(format!(
                "{origin}: snapSizeLimitInKb=0 is invalid (ZooKeeper fails with a division by \
                 zero); allowed: a positive number, or a negative one for no limit"
            ));
        }

        if self.get(rows::MAX_CNXNS) < 0 {
            self.warn(format!(
                "{}: maxCnxns is negative; using 0 (no limit)",
                self.origin(rows::MAX_CNXNS)
            ));
        }

        let threshold = self.get(rows::LARGE_REQUEST_THRESHOLD);
        if threshold == 0 || threshold < -1 {
            let origin = self.origin(rows::LARGE_REQUEST_THRESHOLD);
            self.warn(format!(
                "{origin}: largeRequestThreshold={threshold} is not positive; using -1 (disabled)"
            ));
        }
    }

    /// Returns the minimum and the maximum session timeout in ms. A value of -1 selects the
    /// default, which is 2 ticks for the minimum and 20 ticks for the maximum.
    fn session_timeouts(&mut self) -> (u32, u32) {
        let tick = self.get(rows::TICK_TIME);
        let min = match self.get(rows::MIN_SESSION_TIMEOUT) {
            -1 => tick * 2,
            ms => ms,
        };
        let max = match self.get(rows::MAX_SESSION_TIMEOUT) {
            -1 => tick * 20,
            ms => ms,
        };

        if min > max {
            self.problems.push(format!(
                "minSessionTimeout ({min} ms) must not be larger than maxSessionTimeout ({max} ms)"
            ));
        }
        (clamp(min), clamp(max))
    }

    /// Returns the value of an option. If it is below `minimum`, warns and returns `minimum`, as
    /// ZooKeeper does.
    pub(super) fn at_least(&mut self, key: Key<i64>, minimum: u32) -> u32 {
        self.raise_to_minimum(key, self.get(key), minimum)
    }

    fn raise_to_minimum<T>(&mut self, key: Key<T>, value: i64, minimum: u32) -> u32 {
        if value < i64::from(minimum) {
            let origin = self.origin(key);
            let name = key.name;
            self.warn(format!("{origin}: {name}={value} is too small; raised to {minimum}"));
        }
        clamp(value).max(minimum)
    }
}
