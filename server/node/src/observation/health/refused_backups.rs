//! Remembers who was refused `snapshot` or `restore`, for the health check `backup-refused`.

use oxkeeper_monitor::health::RefusedBackup;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use std::net::IpAddr;
use std::sync::Mutex;

/// A little over a day, so that the warning about a daily job has no gap.
const RETENTION_MS: u64 = 25 * 3_600_000;
const MAX_CALLERS: usize = 16;

/// The last refusal of each command and caller, oldest first. One caller's success must not hide
/// another's failure.
#[derive(Default)]
pub struct RefusedBackups(Mutex<Vec<RefusedBackup>>);

impl RefusedBackups {
    pub fn record(&self, refused: RefusedBackup) {
        let mut all = unpoisoned(self.0.lock());
        all.retain(|known| known.command != refused.command || known.caller != refused.caller);
        if all.len() == MAX_CALLERS {
            all.remove(0);
        }
        all.push(refused);
    }

    /// Forgets the refusal of a caller that is now admitted.
    pub fn clear(&self, command: &str, caller: IpAddr) {
        unpoisoned(self.0.lock())
            .retain(|known| known.command != command || known.caller != Some(caller));
    }

    /// Returns the latest refusal of each command. The caller's address is included only if
    /// `shows_clients` is set.
    pub fn latest(&self, now_ms: u64, shows_clients: bool) -> Vec<RefusedBackup> {
        let mut latest: Vec<RefusedBackup> = Vec::new();
        for refused in unpoisoned(self.0.lock()).iter().rev() {
            let is_first = latest.iter().all(|known| known.command != refused.command);
            if is_first && now_ms < refused.last_ms + RETENTION_MS {
                let caller = refused.caller.filter(|_| shows_clients);
                latest.push(RefusedBackup { caller, ..refused.clone() });
            }
        }
        latest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_lasts_until_its_caller_succeeds_or_a_day_has_passed() {
        let address = |last| IpAddr::from([192, 0, 2, last]);
        let backups = RefusedBackups::default();
        for last in [1, 2] {
            backups.record(RefusedBackup {
                command: "snapshot",
                caller: Some(address(last)),
                last_ms: 5,
                reason: "",
                remedy: String::new(),
            });
        }
        let callers = |now_ms, shows_clients| -> Vec<_> {
            backups.latest(now_ms, shows_clients).iter().map(|refused| refused.caller).collect()
        };

        assert_eq!(callers(5, true), [Some(address(2))]);
        assert_eq!(callers(5, false), [None]);
        backups.clear("snapshot", address(2));
        backups.clear("restore", address(1));
        assert_eq!(callers(RETENTION_MS, true), [Some(address(1))]);
        assert_eq!(callers(RETENTION_MS + 5, true), []);
    }
}
