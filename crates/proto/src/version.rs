//! The release lines of ZooKeeper that a server can stay compatible with
//! (`oxkeeper.compatibleWith`).

use std::fmt;

/// A release line of ZooKeeper. Older lines compare as less.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ZooKeeperVersion {
    /// 3.4.
    V3_4,
    /// 3.5, from its first stable release, 3.5.5.
    V3_5,
    /// 3.6.
    V3_6,
    /// 3.7.
    V3_7,
    /// 3.8.
    V3_8,
    /// 3.9.
    V3_9,
}

impl ZooKeeperVersion {
    /// All lines, oldest first.
    pub const ALL: [Self; 6] =
        [Self::V3_4, Self::V3_5, Self::V3_6, Self::V3_7, Self::V3_8, Self::V3_9];

    /// The names of [`Self::ALL`], in the same order.
    pub const NAMES: [&'static str; 6] = ["3.4", "3.5", "3.6", "3.7", "3.8", "3.9"];

    /// Returns the line of a version such as `3.4`, `3.4.14` or `3.4.5-cdh6.3.2--1`, if it is one
    /// of [`Self::ALL`].
    pub fn of_release(release: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|line| {
            let rest = release.strip_prefix(line.name());
            rest.is_some_and(|rest| !rest.starts_with(|next: char| next.is_ascii_digit()))
        })
    }

    /// Returns the value of the option for this line, such as `3.4`.
    pub const fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }
}

impl fmt::Display for ZooKeeperVersion {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::ZooKeeperVersion::{self, V3_4, V3_5, V3_9};

    #[test]
    fn a_release_belongs_to_its_line() {
        for (release, line) in [
            ("3.4", Some(V3_4)),
            ("3.4.5-cdh6.3.2--1", Some(V3_4)),
            ("3.5.5.7.1.6.0-297", Some(V3_5)),
            ("3.9.6", Some(V3_9)),
            ("3.3.6", None),
            ("3.40.1", None),
            ("", None),
        ] {
            assert_eq!(ZooKeeperVersion::of_release(release), line, "{release}");
        }
    }
}
