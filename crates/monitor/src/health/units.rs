//! Durations and sizes as people read them.

/// Formats a duration with two or three digits: `850 ms`, `2.5 s`, `40 min`, `3 h`, `12 days`.
pub fn duration(ms: u64) -> String {
    match ms / 1000 {
        0 => format!("{ms} ms"),
        seconds @ ..10 => format!("{seconds}.{} s", ms % 1000 / 100),
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7200 => format!("{} min", seconds / 60),
        seconds @ ..172_800 => format!("{} h", seconds / 3600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

/// Formats a size: `512 bytes`, `3.5 MiB`.
pub fn size(bytes: u64) -> String {
    let units = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)];
    match units.into_iter().find(|(_, bits)| bytes >> bits > 0) {
        Some((unit, bits)) => format!("{:.1} {unit}", bytes as f64 / (1u64 << bits) as f64),
        None => format!("{bytes} bytes"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_range_has_its_unit() {
        assert_eq!(
            [999, 2_599, 119_000, 120_000, 7_200_000, 172_800_000].map(duration),
            ["999 ms", "2.5 s", "119 s", "2 min", "2 h", "2 days"]
        );
        assert_eq!(
            [0, 1023, 1536, 5 << 30].map(size),
            ["0 bytes", "1023 bytes", "1.5 KiB", "5.0 GiB"]
        );
    }
}
