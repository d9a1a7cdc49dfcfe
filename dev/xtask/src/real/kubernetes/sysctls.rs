//! Checks that a run has not changed the host's sysctls.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use crate::stage::files_below;

/// Writable files that are not settings: a counter, and a file whose read triggers an action.
const IGNORED: &[&str] = &["ns_last_pid", "stat_refresh"];

/// The values of the writable files below `/proc/sys`. The read-only ones are statistics.
pub(super) struct Sysctls(BTreeMap<String, String>);

impl Sysctls {
    pub(super) fn read() -> Result<Self, String> {
        let root = Path::new("/proc/sys");
        let settings = files_below(root, IGNORED)?.into_iter().filter_map(|name| {
            let file = root.join(&name);
            fs::metadata(&file).ok().filter(|it| !it.permissions().readonly())?;
            Some((name, fs::read_to_string(file).ok()?.trim().to_owned()))
        });
        Ok(Self(settings.collect()))
    }

    pub(super) fn check_unchanged(&self) -> Result<(), String> {
        let changes = self.changes(&Self::read()?);
        if !changes.is_empty() {
            return Err(format!("sysctls of the host changed: {}", changes.join(", ")));
        }
        println!("the host's {} sysctls are unchanged", self.0.len());
        Ok(())
    }

    /// Ignores sysctls that appear or disappear, as they do with other processes' interfaces.
    fn changes(&self, later: &Self) -> Vec<String> {
        let change = |(name, old): (&String, &String)| {
            let new = later.0.get(name).filter(|new| *new != old)?;
            Some(format!("{name} from {old} to {new}"))
        };
        self.0.iter().filter_map(change).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changed_sysctls_are_reported() {
        let of =
            |pairs: [(&str, &str); 3]| Sysctls(pairs.map(|(a, b)| (a.into(), b.into())).into());
        let before = of([("kernel/panic", "0"), ("same", "1"), ("removed", "1")]);
        let after = of([("kernel/panic", "10"), ("same", "1"), ("added", "1")]);
        assert_eq!(before.changes(&after), ["kernel/panic from 0 to 10"]);
    }
}
