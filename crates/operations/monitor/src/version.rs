//! The version that this server reports.
//!
//! `srvr`, `stat`, `mntr` and `envi` print `3.9.7-<revision>, built on <date>`, as ZooKeeper 3.9.7
//! does. Monitoring programs and clients parse this text, so the revision must not contain an
//! underscore, a space or a comma.
//!
//! The build reads `OXKEEPER_REVISION` (40 hexadecimal digits), `OXKEEPER_COMMIT` and
//! `SOURCE_DATE_EPOCH` (seconds since 1970), and nothing else of its machine, so that it can be
//! reproduced.

use oxkeeper_java_text::CivilDateTime;

/// The release of ZooKeeper whose behaviour this server has.
pub const ZOOKEEPER: &str = "3.9.7";
/// This server's own version, as in `Cargo.toml`.
pub const OXKEEPER: &str = env!("CARGO_PKG_VERSION");
/// The build date if `SOURCE_DATE_EPOCH` is not set: 2027-01-09 00:00 UTC.
const RELEASED_EPOCH_SECONDS: i64 = 1_799_452_800;

/// Returns `3.9.7-<revision>, built on <date>`, as ZooKeeper's `Version` does.
pub fn full() -> String {
    text(option_env!("OXKEEPER_REVISION"), option_env!("SOURCE_DATE_EPOCH"))
}

/// Returns the output of `oxkeeper --version`, without a newline. Packages name the commit that
/// they were built from.
pub fn banner() -> String {
    let commit =
        option_env!("OXKEEPER_COMMIT").map_or(String::new(), |commit| format!(", commit {commit}"));
    format!("oxkeeper {OXKEEPER}{commit} (Apache ZooKeeper {})", full())
}

fn text(revision: Option<&str>, built_epoch_seconds: Option<&str>) -> String {
    let revision = match revision {
        Some(hash) if hash.len() == 40 && hash.bytes().all(|byte| byte.is_ascii_hexdigit()) => {
            hash.to_owned()
        }
        _ => format!("oxkeeper-{OXKEEPER}"),
    };

    let built = built_epoch_seconds
        .and_then(|seconds| seconds.parse().ok())
        .unwrap_or(RELEASED_EPOCH_SECONDS);
    let CivilDateTime { year, month, day, hour, minute, .. } =
        CivilDateTime::from_epoch_seconds(built);
    format!(
        "{ZOOKEEPER}-{revision}, built on {year:04}-{month:02}-{day:02} {hour:02}:{minute:02} UTC"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_string_has_the_zookeeper_format() {
        let hash = "293c895a8d966a3ecb92872be4a1daf87d725da2";
        let default_version = format!("3.9.7-oxkeeper-{OXKEEPER}, built on 2027-01-09 00:00 UTC");
        for (revision, built, expected) in [
            // The form of ZooKeeper's own text.
            (
                Some(hash),
                Some("1770841080"),
                format!("3.9.7-{hash}, built on 2026-02-11 20:18 UTC"),
            ),
            (None, None, default_version.clone()),
            (Some("v1, dirty"), Some("yesterday"), default_version),
        ] {
            assert_eq!(text(revision, built), expected);
        }
    }

    #[test]
    fn version_string_has_a_parseable_number_and_build_date() {
        let full = full();
        let (version, date) = full.split_once(", built on ").expect("the separator");
        assert!(
            version
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'.' || byte == b'-'),
            "{version}"
        );
        let numbers: Vec<u32> = version
            .split('-')
            .next()
            .unwrap()
            .split('.')
            .map(|part| part.parse().unwrap())
            .collect();
        assert_eq!(numbers, [3, 9, 7]);
        assert_eq!(date.len(), "2026-02-11 20:18 UTC".len());
        assert!(banner().starts_with("oxkeeper ") && banner().contains(&full));
    }
}
