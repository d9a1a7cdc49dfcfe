//! Parses the version of a running ZooKeeper server, and lists the known risks of migrating from
//! it.

use oxkeeper_config::ZooKeeperVersion;
use std::fmt;

/// Major, minor and patch number. Older releases compare as less.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Release(pub u32, pub u32, pub u32);

impl Release {
    /// Parses a version such as `3.4.14` or a vendor's `3.5.5.7.1.6.0`. `None` for Oxkeeper's.
    pub(crate) fn parse_zookeeper(version: &str) -> Option<Self> {
        if version.contains("-oxkeeper") {
            return None;
        }
        let mut numbers = version.split(|it: char| !it.is_ascii_digit()).map(|it| it.parse().ok());
        Some(Self(numbers.next()??, numbers.next()??, numbers.next().flatten().unwrap_or(0)))
    }

    /// Returns the value of `oxkeeper.compatibleWith` for this release, if there is one.
    pub(crate) fn compatible_with_value(self) -> Option<ZooKeeperVersion> {
        ZooKeeperVersion::from_release(&self.to_string())
    }

    /// Whether its quorum protocol predates the one that Oxkeeper speaks.
    pub(crate) fn is_too_old(self) -> bool {
        self < Self(3, 4, 0)
    }

    /// Returns a warning that continues the sentence "server.1 runs 3.9.3, ".
    pub(crate) fn caveat(self) -> Option<&'static str> {
        match self {
            Self(3, 9, 3) => Some(
                "which may drop committed transactions if it becomes leader after a sync \
                 (ZOOKEEPER-4925): replace or upgrade it first, and restart it before the leader \
                 is stopped",
            ),
            Self(3, 4, ..5) => Some(
                "but 3.4.5 is the oldest tested release: try an observer and a test ensemble first",
            ),
            Self(3, 5, ..5) => Some("an alpha or beta release: upgrade it to 3.5.5 or later first"),
            _ if self.compatible_with_value().is_none() => {
                Some("but migration is tested with 3.4 to 3.10 only")
            }
            _ => None,
        }
    }
}

impl fmt::Display for Release {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}.{}.{}", self.0, self.1, self.2)
    }
}

/// A release with its vendor's patches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Build {
    /// The Apache release whose options and defaults it has.
    pub features: Release,
    pub release: Release,
}

impl Build {
    /// Parses a full version such as `3.4.5-cdh6.3.2--1`. `None` for Oxkeeper's.
    pub(crate) fn parse(version: &str) -> Option<Self> {
        let release = Release::parse_zookeeper(version)?;
        let cdh = version.split_once("-cdh").and_then(|(_, cdh)| Release::parse_zookeeper(cdh));
        // Cloudera has backported quorum SASL and the whitelist of four-letter commands.
        let has_backports = cdh >= Some(Release(5, 11, 0));
        let features = if has_backports { release.max(Release(3, 4, 10)) } else { release };
        Some(Self { features, release })
    }
}

#[cfg(test)]
mod tests {
    use super::Release;

    #[test]
    fn versions_are_parsed() {
        for (version, expected) in [
            ("3.4.14", Some(Release(3, 4, 14))),
            ("3.5.5.7.1.6.0", Some(Release(3, 5, 5))),
            ("3.9.3-2", Some(Release(3, 9, 3))),
            ("3.6", Some(Release(3, 6, 0))),
            ("3.9.6-oxkeeper-0.3.0", None),
            ("v24.3", None),
            ("", None),
        ] {
            assert_eq!(Release::parse_zookeeper(version), expected, "{version}");
        }
    }

    #[test]
    fn only_untested_and_faulty_releases_have_a_caveat() {
        let has_caveat = |version| Release::parse_zookeeper(version).unwrap().caveat().is_some();
        assert_eq!(["3.4.4", "3.5.4", "3.9.3", "3.11.0"].map(has_caveat), [true; 4]);
        let sound =
            ["3.4.5", "3.5.5", "3.6.0", "3.7.2", "3.8.3", "3.9.2", "3.9.30", "3.9.4", "3.10.0"];
        assert_eq!(sound.map(has_caveat), [false; 9]);
    }
}
