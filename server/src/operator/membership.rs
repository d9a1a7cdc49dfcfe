//! With `oxkeeper.autoReconfig`, each member makes the reconfigurations that concern it, so that
//! the voters follow the servers that an orchestrator starts and stops.
//!
//! A StatefulSet that shrinks from five pods to three stops two of them, and at the same moment a
//! third to give it the shorter list. The other two are no quorum of five. One that grows starts
//! the new pods first, whose majority need not overlap with that of the old ones. Lists in zoo.cfg
//! can therefore neither keep writes going nor keep them safe, and reconfigurations do both.
//!
//! A pod is not told whether it will be started again. So every member after the first three leaves
//! whenever it is stopped, and joins when it is back. The others never need more votes for that:
//! three of four or two of three, in place of three of five.

use super::loopback::{self, Change, ChangeError};
use crate::clients::tasks::Tasks;
use crate::dispatch::dispatcher::Dispatcher;
use crate::system::failure::Failure;
use crate::system::thread_group::{Place, ThreadGroup};
use log::{info, warn};
use oxkeeper_auth::Identity;
use oxkeeper_config::auto_reconfig;
use oxkeeper_monitor::admin::http::Response;
use oxkeeper_proto::{ErrorCode, path};
use oxkeeper_replica::core::Input;
use oxkeeper_zab::{Config, Departure, Role, Sid};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread::{self, Thread};
use std::time::Duration;

/// So many voters stay members while they are stopped. With fewer, one disk could be the only one
/// that has a write.
const PERMANENT_VOTERS: usize = 3;
/// How long a stop waits for the removal. Kubernetes kills a pod after 30 s by default.
const LEAVE_LIMIT: Duration = Duration::from_secs(15);
/// The pause before the next look at the configuration, when nothing is to be done.
const IDLE_PAUSE: Duration = Duration::from_millis(250);
/// The pause after a first failed attempt. It is doubled up to [`LONGEST_PAUSE`].
const SHORTEST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

/// The handle of the thread that keeps this server in the configuration.
pub struct Membership {
    thread: Thread,
    is_permanent: bool,
    is_leaving: Arc<AtomicBool>,
    /// Disconnects when the thread has ended.
    ended: Receiver<()>,
}

impl Membership {
    /// Starts the thread if the option is set. To be called before the first election.
    ///
    /// # Errors
    /// The data directory cannot be written, or there is no thread.
    pub fn start(
        threads: &mut ThreadGroup,
        dispatcher: &Arc<Dispatcher>,
        tasks: &Tasks,
    ) -> Result<Option<Self>, Failure> {
        let config = &dispatcher.services.config;
        let Some(ensemble) = &config.ensemble else { return Ok(None) };
        let Some(listed) = ensemble.listed.clone() else { return Ok(None) };
        let snap_dir = config.snap_dir();
        auto_reconfig::note_start(&snap_dir)
            .map_err(|error| Failure::unexpected(format!("{}: {error}", snap_dir.display())))?;
        let note_stop = move || {
            if let Err(error) = auto_reconfig::note_stop(&snap_dir) {
                warn!("The stop cannot be noted in {}: {error}", snap_dir.display());
            }
        };
        dispatcher.services.is_arriving.store(true, Ordering::SeqCst);
        let wish = Wish { me: ensemble.my_id, listed };
        let is_permanent = wish.is_permanent(wish.me);
        let is_leaving = Arc::new(AtomicBool::new(false));
        let (runs, ended) = mpsc::channel();
        let worker = Worker {
            dispatcher: dispatcher.clone(),
            tasks: tasks.clone(),
            wish,
            is_leaving: is_leaving.clone(),
            handed_over_epoch: None,
        };
        let body = move || {
            worker.run();
            drop(runs);
        };
        // After the transaction writer, which stores the epochs.
        let thread = threads.spawn_until(Place::Milestones, "Membership", note_stop, body)?;
        Ok(Some(Self { thread, is_permanent, is_leaving, ended }))
    }

    /// Takes this server out of the configuration unless it is a permanent member. It serves and
    /// votes until then, since the removal may need its vote.
    pub fn before_stop(&self) {
        if self.is_permanent {
            return;
        }
        self.is_leaving.store(true, Ordering::SeqCst);
        self.thread.unpark();
        if self.ended.recv_timeout(LEAVE_LIMIT) == Err(RecvTimeoutError::Timeout) {
            warn!(
                "This server stops as a member, since no quorum has agreed to its removal. The \
                 next member that starts without its server.N line removes it"
            );
        }
    }
}

/// Returns the answer to `/readyz`, which is not 200 before the server has made its
/// reconfiguration.
///
/// A rollout stops the next pod as soon as this one is ready. If this one did not vote yet, or a
/// server that is gone still counted, the rest could be too few for a quorum.
pub fn readiness(answer: Response, dispatcher: Option<&Dispatcher>) -> Response {
    let is_arriving = dispatcher.is_some_and(|it| it.services.is_arriving.load(Ordering::SeqCst));
    if answer.status == 200 && is_arriving {
        return Response::text(503, "text/plain;charset=utf-8", "changing the members\n");
    }
    answer
}

/// What a member wants of the configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Aim {
    /// To have its own line in it, and no server that it does not list. This holds only after a
    /// start: later, the members that have started since have the more recent list.
    Arrive,
    /// To be in it.
    Stay,
    /// Not to be in it.
    Leave,
    /// To have only permanent members in it. Others that still run join again.
    LeaveWithOthers,
}

/// A server and the members in its zoo.cfg.
struct Wish {
    me: Sid,
    listed: Config,
}

impl Wish {
    fn is_permanent(&self, sid: Sid) -> bool {
        self.listed.voters().take(PERMANENT_VOTERS).any(|voter| voter == sid)
    }

    /// Returns the configuration that meets an aim; `None` if the present one does.
    fn next(&self, config: &Config, aim: Aim) -> Option<Config> {
        let own = self.listed.members.get(&self.me)?;
        if aim == Aim::Stay && config.members.contains_key(&self.me) {
            return None;
        }
        let mut members = config.members.clone();
        members.insert(self.me, own.clone());
        members.retain(|sid, _| match aim {
            Aim::Arrive => self.listed.members.contains_key(sid),
            Aim::Stay => true,
            Aim::Leave => *sid != self.me,
            Aim::LeaveWithOthers => self.is_permanent(*sid),
        });
        (members != config.members).then(|| Config { members, ..config.clone() })
    }
}

struct Worker {
    dispatcher: Arc<Dispatcher>,
    tasks: Tasks,
    wish: Wish,
    is_leaving: Arc<AtomicBool>,
    /// The last epoch in which this server has asked another one to lead.
    handed_over_epoch: Option<i64>,
}

/// What has come of one look at the configuration.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    Reached,
    /// The leader does not reconfigure, since it runs without the option.
    Impossible,
    /// There is no leader, or a change is under way.
    Waiting,
    Failed,
}

impl Worker {
    /// Runs until the server has left or stops.
    fn run(mut self) {
        let (mut aim, mut pause) = (Aim::Arrive, SHORTEST_PAUSE);
        while !self.dispatcher.services.is_stopping() {
            if aim != Aim::Leave && self.is_leaving.load(Ordering::SeqCst) {
                (aim, pause) = (Aim::Leave, SHORTEST_PAUSE);
            }
            let progress = self.pursue(aim);
            if matches!(progress, Progress::Reached | Progress::Impossible) {
                self.dispatcher.services.is_arriving.store(false, Ordering::SeqCst);
            }
            match progress {
                Progress::Reached | Progress::Impossible if aim == Aim::Leave => return,
                Progress::Reached => {
                    (aim, pause) = (Aim::Stay, SHORTEST_PAUSE);
                    thread::park_timeout(IDLE_PAUSE);
                }
                Progress::Impossible => thread::park_timeout(IDLE_PAUSE),
                Progress::Waiting => thread::park_timeout(SHORTEST_PAUSE),
                Progress::Failed => {
                    thread::park_timeout(pause);
                    pause = LONGEST_PAUSE.min(pause * 2);
                }
            }
        }
    }

    fn pursue(&mut self, aim: Aim) -> Progress {
        let core = self.dispatcher.core();
        let peer = core.peer();
        let config = peer.config();
        // A member that has left still waits for a leader. Otherwise it could end before the others
        // know that its removal is committed, and they would need its vote to find out.
        if !peer.is_serving() || peer.last_seen_config().version != config.version {
            return Progress::Waiting;
        }
        // A leader that reconfigures gives the configuration a version.
        if config.version == 0 {
            return Progress::Impossible;
        }
        let Some(next) = self.wish.next(config, aim) else { return Progress::Reached };
        // A leader that removes itself is followed by any member, even one that is stopping, and
        // the others would dial that one for seconds. The lowest number is restarted last. A leader
        // that takes no clients cannot send itself the request.
        let must_follow = peer.role() == Role::Leading
            && (aim == Aim::Leave || !self.dispatcher.services.status.get().takes_clients())
            && self.handed_over_epoch != Some(peer.epoch());
        let may_lead = |sid: &Sid| must_follow && peer.may_hand_over(Some(*sid));
        let successor = config.voters().filter(|sid| *sid != self.wish.me).find(may_lead);
        let (config, epoch) = (config.clone(), peer.epoch());
        drop(core);
        if successor.is_some() {
            self.handed_over_epoch = Some(epoch);
            let hand_over = Input::HandOver { departure: Departure::Follow, to: successor };
            self.dispatcher.handle(self.dispatcher.services.now(), [hand_over]);
            return Progress::Waiting;
        }
        let mut outcome = self.reconfigure(&next);
        // Another member has failed, and the rest is no quorum as long as that one counts.
        if aim == Aim::Leave
            && matches!(outcome, Err(ChangeError::Refused(ErrorCode::NEW_CONFIG_NO_QUORUM)))
            && let Some(fewer) = self.wish.next(&config, Aim::LeaveWithOthers)
        {
            outcome = self.reconfigure(&fewer);
        }
        match outcome {
            // Another member's change came first.
            Ok(())
            | Err(ChangeError::Refused(ErrorCode::BAD_VERSION | ErrorCode::RECONFIG_IN_PROGRESS)) =>
            {
                return Progress::Waiting;
            }
            Err(ChangeError::Refused(ErrorCode::NEW_CONFIG_NO_QUORUM)) => {
                warn!("The members cannot be changed yet: too few of the new ones run");
            }
            Err(ChangeError::Refused(code)) => {
                warn!(
                    "The leader refuses to change the members, with error {}: see its log",
                    code.0
                );
            }
            Err(ChangeError::Unreachable(error)) => {
                info!("The change of the members got no answer ({error}): trying again");
            }
        }
        Progress::Failed
    }

    /// Asks the leader for a configuration in place of the one whose version it has.
    fn reconfigure(&self, next: &Config) -> Result<(), ChangeError> {
        let numbers: Vec<String> = next.members.keys().map(Sid::to_string).collect();
        info!("Asking for the members {} (oxkeeper.autoReconfig)", numbers.join(", "));
        let lines: Vec<String> =
            next.members.iter().map(|(sid, member)| format!("server.{sid}={member}")).collect();
        // A server that demands a login demands it of the super user, too.
        let schemes = &self.dispatcher.services.schemes;
        let logins = ["sasl", "x509", "digest"].into_iter().filter(|name| schemes.enforces(name));
        let logins = logins.map(|scheme| Identity::new(scheme, "oxkeeper.autoReconfig"));
        loopback::change(
            &self.tasks,
            ([127, 0, 0, 1], 0).into(),
            logins.chain([Identity::super_user()]).collect(),
            path::CONFIG,
            &Change::Members { lines: &lines.join(","), version: next.version.cast_signed() },
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the members with these digits as numbers.
    fn members(numbers: &str, client: &str) -> Config {
        let line = |sid| format!("server.{sid}=zk{sid}:1:2{client}\n");
        Config::parse(&numbers.chars().map(line).collect::<String>()).unwrap()
    }

    #[test]
    fn a_member_changes_only_what_its_aim_needs() {
        for (me, listed, present, aim, expected) in [
            (4, "12345", "123", Aim::Arrive, Some("1234")),
            (3, "12345", "123", Aim::Arrive, None),
            (3, "123", "1235", Aim::Arrive, Some("123")),
            (4, "1234", "1235", Aim::Arrive, Some("1234")),
            (3, "123", "12345", Aim::Stay, None),
            (4, "1234", "1235", Aim::Stay, Some("12345")),
            (4, "12345", "12345", Aim::Leave, Some("1235")),
            (4, "12345", "1235", Aim::Leave, None),
            (4, "1234", "12345", Aim::LeaveWithOthers, Some("123")),
        ] {
            let wish = Wish { me: Sid(me), listed: members(listed, "") };
            assert_eq!(
                wish.next(&members(present, ""), aim),
                expected.map(|numbers| members(numbers, "")),
                "{me} of {listed}: {aim:?} in {present}"
            );
        }
    }

    #[test]
    fn a_member_corrects_its_own_line_after_a_start() {
        let (wish, present) =
            (Wish { me: Sid(2), listed: members("123", "") }, members("123", ";3"));
        let next = wish.next(&present, Aim::Arrive).unwrap();
        let has_port: Vec<bool> = next.members.values().map(|one| one.client.is_some()).collect();
        assert_eq!(has_port, [true, false, true]);
        assert_eq!(wish.next(&present, Aim::Stay), None);
    }
}
