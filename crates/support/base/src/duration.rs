//! Formats durations, given in milliseconds, for people.

/// Formats a duration with two or three digits: `850 ms`, `2.5 s`, `40 min`, `3 h`, `12 days`.
pub fn precise(ms: u64) -> String {
    match ms / 1000 {
        0 => format!("{ms} ms"),
        seconds @ ..10 => format!("{seconds}.{} s", ms % 1000 / 100),
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds @ ..172_800 => format!("{} h", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

/// Formats a duration as a whole number with a unit of at least seconds: `12 s`, `4 min`, `3 h`,
/// `2 d`.
pub fn coarse(ms: u64) -> String {
    match ms / 1000 {
        seconds @ ..10 => format!("{seconds} s"),
        10..172_800 => precise(ms),
        seconds => format!("{} d", seconds / 86_400),
    }
}

/// Formats a duration as one word for a table: `12s`, `4m05s`, `3h00m`, `2d01h`.
pub fn compact(ms: u64) -> String {
    match ms / 1000 {
        s @ ..60 => format!("{s}s"),
        s @ ..3600 => format!("{}m{:02}s", s / 60, s % 60),
        s @ ..86_400 => format!("{}h{:02}m", s / 3600, s / 60 % 60),
        s => format!("{}d{:02}h", s / 86_400, s / 3600 % 24),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_formatted_in_a_unit_that_fits_their_size() {
        let times = [999, 2_599, 119_000, 120_000, 7_200_000, 172_800_000];
        assert_eq!(times.map(precise), ["999 ms", "2.5 s", "119 s", "2 min", "2 h", "2 days"]);
        assert_eq!(times.map(coarse), ["0 s", "2 s", "119 s", "2 min", "2 h", "2 d"]);
        assert_eq!(times.map(compact), ["0s", "2s", "1m59s", "2m00s", "2h00m", "2d00h"]);
    }
}
