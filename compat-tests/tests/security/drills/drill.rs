//! Applies a plan to a secured ensemble, and compares its health with the outcome of a failover.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use oxkeeper_compat_tests::drills::workload::list_writes;
use oxkeeper_compat_tests::servers::ensemble::POLL;
use oxkeeper_compat_tests::servers::reload::try_reload;
use oxkeeper_testkit::{TIMEOUT, Wait};

use crate::drills::actions;
use crate::drills::plan::{Action, Plan, Target};
use crate::drills::site::{MEMBERS, Site};

/// How long health may take to report an action.
const DETECTION_TIME: Duration = Duration::from_secs(15);
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(30);
/// One per second, for longer than a failing ticket renewal takes to be reported.
const CLEAN_POLLS: u32 = 6;
const CLIENT_RETRY: Wait = Wait::DEFAULT.every(Duration::from_millis(500));

/// Runs the drill of a seed. Returns the number of acknowledged writes, or a report of the failure.
pub(super) fn run(seed: u64, binary: &Path) -> Result<usize, String> {
    let Plan { layout, steps } = Plan::generate(seed);
    let needs_disks = steps.iter().any(|(action, _)| *action == Action::FailDataDisk);
    let mut drill = Drill { site: Site::prepare(layout, needs_disks, binary), journal: Vec::new() };

    let outcome = catch_unwind(AssertUnwindSafe(|| {
        drill.start();
        for (action, target) in steps {
            drill.run_step(action, target);
        }
        drill.site.workload.acknowledged().len()
    }));

    outcome.map_err(|panic| {
        let reason = panic.downcast_ref::<String>().map_or("panic", String::as_str);
        let journal = drill.journal.join("\n");
        format!(
            "OXKEEPER_SEED={seed} failed: {reason}\n{layout:?}\n{journal}{}",
            drill.site.report()
        )
    })
}

struct Drill {
    site: Site,
    journal: Vec<String>,
}

impl Drill {
    fn start(&mut self) {
        for member in &mut self.site.members {
            member.server.spawn();
        }
        self.check_recovery();
    }

    fn run_step(&mut self, action: Action, target: Target) {
        let leader = self.site.leader();
        let affected = match target {
            Target::Leader => vec![leader],
            Target::Follower => vec![(leader + 1) % MEMBERS],
            Target::All => (0..MEMBERS).collect(),
        };
        self.journal.push(format!("{action:?} on {target:?}; server {} leads", leader + 1));
        actions::apply(&mut self.site, action, &affected);
        sleep(DETECTION_TIME);

        let reports: Vec<bool> =
            self.site.members.iter().map(|member| member.reports(action.health_checks())).collect();
        self.journal.push(format!("  reported by each server: {reports:?}"));
        if action.is_correct() {
            assert_eq!(self.site.check_health(), Ok(()), "warning after a correct operation");
        }

        let must_survive = !reports.contains(&true) || action.must_survive();
        let killed = must_survive.then(|| self.fail_over());

        for &index in &affected {
            assert!(
                reports[index] || !action.must_be_reported(),
                "server {} did not warn",
                index + 1
            );
            if let Some(cause) = action.reload_refusal()
                && killed != Some(index)
            {
                self.check_reload_is_refused(index, cause);
            }
        }

        self.journal.push("  repair".to_owned());
        actions::repair(&mut self.site, action, &affected);
        if let Some(index) = killed {
            self.site.members[index].server.spawn();
        }
        self.check_recovery();

        for _ in 0..CLEAN_POLLS {
            sleep(Duration::from_secs(1));
            assert_eq!(self.site.check_health(), Ok(()), "warning after the repair");
        }
    }

    /// Kills the leader and returns its index. The client must then write on each other member.
    fn fail_over(&mut self) -> usize {
        let leader = self.site.leader();
        self.journal.push(format!("  kill server {}", leader + 1));
        self.site.members[leader].server.kill();

        self.check_client_writes((0..MEMBERS).filter(|index| *index != leader), FAILOVER_TIMEOUT);
        leader
    }

    fn check_client_writes(&self, indices: impl Iterator<Item = usize>, timeout: Duration) {
        let deadline = Instant::now() + timeout;
        let remaining = || deadline.saturating_duration_since(Instant::now());

        for member in indices.map(|index| &self.site.members[index]) {
            // The last attempt is only cut short by the deadline, so the first error says more.
            let mut first_error = None;
            let what = format!("a write with Kerberos on server {}", member.id);
            CLIENT_RETRY.within(remaining()).for_ok(what, || {
                let result = self.site.realm.write_as_client(member.server.address(), remaining());
                result.map_err(|error| first_error.get_or_insert(error).clone())
            });
        }
    }

    fn check_reload_is_refused(&self, index: usize, cause: &str) {
        let outcome = try_reload(self.site.members[index].server.process_id());
        assert_eq!(outcome.code, Some(1), "reload of server {}: {outcome:?}", index + 1);
        assert!(outcome.errors.contains(cause), "the refusal does not name {cause:?}: {outcome:?}");
    }

    /// Waits until all members serve without a warning, and checks that they have every write.
    fn check_recovery(&self) {
        let site = &self.site;
        let first = site.workload.next_write();
        POLL.until("writes on all members", || {
            (0..MEMBERS).all(|index| site.workload.has_progressed(index, first))
        });
        POLL.for_ok("all warnings to clear", || site.check_health());

        site.fetch_client_tickets();
        self.check_client_writes(0..MEMBERS, TIMEOUT);

        let acknowledged = site.workload.acknowledged();
        for member in &site.members {
            let stored =
                POLL.for_some("the list of writes", || list_writes(member.server.address()));
            let lost: Vec<_> = acknowledged.difference(&stored).collect();
            assert!(lost.is_empty(), "server {} has lost writes {lost:?}", member.id);
        }
    }
}
