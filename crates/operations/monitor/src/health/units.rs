//! Formats byte counts with binary units, for health messages.

/// Formats a size: `512 bytes`, `3.5 MiB`.
pub(super) fn format_size(bytes: u64) -> String {
    // Each unit with its size as a power of two.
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
    fn byte_sizes_are_formatted_with_a_suitable_unit() {
        assert_eq!(
            [0, 1023, 1536, 5 << 30].map(format_size),
            ["0 bytes", "1023 bytes", "1.5 KiB", "5.0 GiB"]
        );
    }
}
