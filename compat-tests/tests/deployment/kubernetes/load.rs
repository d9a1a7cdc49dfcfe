//! The write load: one client of the Service, and one for each pod. The latter ignore readiness, so
//! a server that wrongly accepts writes gets some, and the check finds them missing.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use oxkeeper_driver::client::CreateMode;
use oxkeeper_driver::{Acl, Builder, ErrorCode, Security, ZooKeeper};

use crate::kubernetes::leaders::Leaders;
use crate::kubernetes::pods::Pods;
use crate::kubernetes::shell::CLUSTER_WAIT;

/// The parent of all written znodes.
pub(super) const PARENT_ZNODE: &str = "/load";

/// The load is light, because dozens of servers share the host with the control plane. But after
/// `MAX_SILENCE` without a reply, all clients write, so that a pause is not one client's reconnect.
const SERVICE_INTERVAL: Duration = Duration::from_millis(200);
const POD_INTERVAL: Duration = Duration::from_secs(1);
const MAX_SILENCE: Duration = Duration::from_millis(250);
const TICK: Duration = Duration::from_millis(100);
const MAX_MEMBERS: usize = 7;

/// Runs until it is dropped.
pub(super) struct Load(Arc<Shared>);

#[derive(Default)]
struct Shared {
    is_stopped: AtomicBool,
    /// In the order of the replies.
    acknowledged: Mutex<Vec<Write>>,
    split_brain: Mutex<Option<Leaders>>,
}

struct Write {
    znode: String,
    time: Instant,
    route: Route,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    Service,
    Pod,
}

pub(super) fn connect(address: SocketAddr, security: &Security) -> ZooKeeper {
    let builder = Builder::new(&address.to_string(), 30_000).expect("an address");
    builder.security(security.clone()).start().expect("a client")
}

impl Load {
    pub(super) fn start(service: SocketAddr, pods: &Arc<Pods>, security: &Security) -> Self {
        let load = Self(Arc::default());
        load.add_client(Route::Service, security.clone(), move || Some(service));
        for index in 0..MAX_MEMBERS {
            let (pods, name) = (Arc::clone(pods), format!("zk-{index}"));
            load.add_client(Route::Pod, security.clone(), move || pods.address(&name));
        }
        let (shared, pods) = (Arc::clone(&load.0), Arc::clone(pods));
        thread::spawn(move || shared.watch_leaders(&pods));
        load
    }

    /// Returns the names of the acknowledged znodes.
    pub(super) fn acknowledged(&self) -> BTreeSet<String> {
        self.0.acknowledged.lock().unwrap().iter().map(|write| write.znode.clone()).collect()
    }

    pub(super) fn wait_for_write(&self) {
        let now = Instant::now();
        CLUSTER_WAIT.until("a write through the Service", || {
            !self.times(now, &[Route::Service]).is_empty()
        });
    }

    /// Returns the longest time in which no write on these routes was acknowledged.
    pub(super) fn longest_pause(&self, since: Instant, routes: &[Route]) -> Duration {
        let times = [vec![since], self.times(since, routes), vec![Instant::now()]].concat();
        times.windows(2).map(|pair| pair[1] - pair[0]).max().expect("two times")
    }

    pub(super) fn assert_no_split_brain(&self) {
        let leaders = self.0.split_brain.lock().unwrap().take();
        assert!(leaders.is_none(), "two leaders committed at the same time: {leaders:?}");
    }

    fn times(&self, since: Instant, routes: &[Route]) -> Vec<Instant> {
        let writes = self.0.acknowledged.lock().unwrap();
        let selected = writes.iter().filter(|it| it.time >= since && routes.contains(&it.route));
        selected.map(|write| write.time).collect()
    }

    fn add_client(
        &self,
        route: Route,
        security: Security,
        target: impl Fn() -> Option<SocketAddr> + Send + 'static,
    ) {
        let shared = Arc::clone(&self.0);
        thread::spawn(move || {
            while shared.tick() {
                let Some(address) = target() else { continue };
                let client = connect(address, &security);
                let mut last_attempt = Instant::now();
                while target() == Some(address) && !client.state().is_over() && shared.tick() {
                    if client.state().is_connected() && shared.is_due(route, last_attempt) {
                        last_attempt = Instant::now();
                        shared.write(&client, route);
                    }
                }
                // Closing a session waits for a server that may be gone.
                thread::spawn(move || drop(client));
            }
        });
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.0.is_stopped.store(true, Relaxed);
    }
}

impl Shared {
    /// Sleeps for one tick, and returns whether to continue.
    fn tick(&self) -> bool {
        thread::sleep(TICK);
        !self.is_stopped.load(Relaxed)
    }

    fn is_due(&self, route: Route, last_attempt: Instant) -> bool {
        let interval = if route == Route::Service { SERVICE_INTERVAL } else { POD_INTERVAL };
        let last_reply = self.acknowledged.lock().unwrap().last().map(|write| write.time);
        last_attempt.elapsed() >= interval || last_reply.is_none_or(|it| it.elapsed() > MAX_SILENCE)
    }

    fn write(&self, client: &ZooKeeper, route: Route) {
        // No name is used twice, so a later write cannot hide the loss of an earlier one.
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let znode = format!("w{}", NEXT.fetch_add(1, Relaxed));
        let create =
            |path: &str| client.create(path, None, &Acl::open(), CreateMode::PERSISTENT, -1);
        match create(&format!("{PARENT_ZNODE}/{znode}")) {
            Ok(_) => {
                let mut writes = self.acknowledged.lock().unwrap();
                writes.push(Write { znode, time: Instant::now(), route });
            }
            // Any client does this, so that a second, empty ensemble would get writes too.
            Err(error) if error.code() == ErrorCode::NO_NODE => drop(create(PARENT_ZNODE)),
            Err(_) => {}
        }
    }

    fn watch_leaders(&self, pods: &Pods) {
        let mut earlier = Leaders::default();
        while self.tick() {
            let leaders = Leaders::query(pods);
            if leaders.is_split_brain_since(&earlier) {
                *self.split_brain.lock().unwrap() = Some(leaders);
                return;
            }
            earlier = leaders;
            // Gives each leader time to commit a write of its client.
            thread::sleep(POD_INTERVAL);
        }
    }
}
