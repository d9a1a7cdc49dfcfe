//! Formats latencies and large numbers for the narrow columns of `top`.

/// Formats milliseconds that a server has printed as Java does, such as `1.0E-4`. Long times get a
/// unit of their own.
pub(super) fn latency(printed_ms: &str) -> String {
    match printed_ms.parse::<f64>() {
        Err(_) => "-".to_owned(),
        Ok(ms) if ms > 0.0 && ms < 0.1 => "<0.1".to_owned(),
        Ok(ms) if ms < 10_000.0 => abbreviate(ms),
        Ok(ms) if ms < 120_000.0 => format!("{:.0} s", ms / 1000.0),
        Ok(ms) => format!("{:.0} min", ms / 60_000.0),
    }
}

/// Formats a number in about five characters: `1234`, `12.3k`, `4.5M`.
pub(super) fn abbreviate(number: f64) -> String {
    match number {
        n if n < 10.0 && n.fract() != 0.0 => format!("{n:.1}"),
        n if n < 10_000.0 => format!("{n:.0}"),
        n if n < 1e6 => format!("{:.1}k", n / 1e3),
        n if n < 1e9 => format!("{:.1}M", n / 1e6),
        n => format!("{:.1}G", n / 1e9),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latencies_are_formatted_readably() {
        for (printed, shown) in [
            ("0.0", "0"),
            ("1.0E-4", "<0.1"),
            ("0.2567", "0.3"),
            ("12.3456", "12"),
            ("15200", "15 s"),
            ("1.2E6", "20 min"),
            ("", "-"),
        ] {
            assert_eq!(latency(printed), shown);
        }
    }

    #[test]
    fn large_numbers_are_abbreviated() {
        for (number, text) in [
            (0.0, "0"),
            (0.5, "0.5"),
            (12.0, "12"),
            (9999.0, "9999"),
            (12_345.0, "12.3k"),
            (4.5e6, "4.5M"),
            (2e9, "2.0G"),
        ] {
            assert_eq!(abbreviate(number), text);
        }
    }
}
