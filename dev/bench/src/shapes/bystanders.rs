//! Well-behaved clients beside a noisy one: how long they wait, and whether they are dropped.
//!
//! Two read and two write, every 20 ms and with a session timeout of 4 s.

use crate::dataset::DATA;
use crate::frame::{self, op};
use crate::pool::{ConnectOptions, Pool};
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Every second one writes, and the others read.
pub(super) const BYSTANDERS: usize = 4;
/// Their znode.
pub(super) const PATH: &str = "/bystander";
/// The shortest timeout that a server grants by default.
const SESSION_TIMEOUT_MS: i32 = 4000;
/// Each sends a request this often, whether or not it has a reply, so it is never silent.
const REQUEST_INTERVAL: Duration = Duration::from_millis(20);
/// Time that they go on waiting for their last replies.
const GRACE: Duration = Duration::from_secs(2);

/// What the bystanders have noticed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ClientImpact {
    pub longest_wait: Duration,
    /// Those who lost their connection or got an error. That includes all whose session expired.
    pub disconnected: usize,
}

/// Runs `work` beside bystanders, which are dealt out to the servers in turn.
pub(super) fn measure_impact<T>(
    servers: &[SocketAddr],
    work: impl FnOnce() -> T,
) -> io::Result<(T, ClientImpact)> {
    let opening = ConnectOptions { timeout_ms: SESSION_TIMEOUT_MS, ..ConnectOptions::throttled(1) };
    let requests = [frame::read(op::GET_DATA, PATH, false), frame::set_data(PATH, &DATA)];
    let open = |index: usize| Ok(Pool::open(servers[index % servers.len()], opening)?.0);
    let pools: Vec<Pool> = (0..BYSTANDERS).map(open).collect::<io::Result<_>>()?;
    let is_over = &AtomicBool::new(false);
    std::thread::scope(|scope| {
        let threads: Vec<_> = (pools.into_iter().zip(requests.iter().cycle()))
            .map(|(pool, request)| scope.spawn(move || run_bystander(pool, request, is_over)))
            .collect();
        let result = work();
        is_over.store(true, Ordering::Relaxed);
        let mut all = ClientImpact::default();
        for thread in threads {
            let one = thread.join().expect("bystanders do not panic");
            all.longest_wait = all.longest_wait.max(one.longest_wait);
            all.disconnected += one.disconnected;
        }
        Ok((result, all))
    })
}

fn run_bystander(mut pool: Pool, request: &[u8], is_over: &AtomicBool) -> ClientImpact {
    let mut longest_ns = 0;
    let served = send_until(&mut pool, request, is_over, &mut longest_ns);
    if let Some(sent_ns) = pool.connection(0).oldest_ns() {
        longest_ns = longest_ns.max(pool.now_ns() - sent_ns);
    }
    pool.begin_close();
    ClientImpact {
        longest_wait: Duration::from_nanos(longest_ns),
        disconnected: served.is_err().into(),
    }
}

fn send_until(
    pool: &mut Pool,
    request: &[u8],
    is_over: &AtomicBool,
    longest_ns: &mut u64,
) -> io::Result<()> {
    let mut last_sent: Option<Instant> = None;
    loop {
        let (now_ns, idle) =
            (pool.now_ns(), last_sent.map_or(REQUEST_INTERVAL, |time| time.elapsed()));
        let connection = pool.connection(0);
        if last_sent.is_some() && is_over.load(Ordering::Relaxed) {
            if connection.outstanding() == 0 || idle > GRACE {
                return Ok(());
            }
        } else if idle >= REQUEST_INTERVAL {
            connection.push_frame(request, now_ns);
            connection.flush()?;
            last_sent = Some(Instant::now());
        }
        let rest = REQUEST_INTERVAL
            .checked_sub(idle)
            .filter(|rest| !rest.is_zero())
            .unwrap_or(REQUEST_INTERVAL);
        pool.poll_replies(rest, |_, connection, reply, now_ns| {
            *longest_ns = (*longest_ns).max(now_ns - connection.match_reply(&reply)?);
            match reply.err {
                0 => Ok(()),
                code => Err(io::Error::other(format!("error {code} from the server"))),
            }
        })?;
    }
}
