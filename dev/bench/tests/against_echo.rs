//! Runs the generator on the echo server, briefly and in every mode. No test asserts a time.

use oxkeeper_bench::echo::Echo;
use oxkeeper_bench::frame::{self, op};
use oxkeeper_bench::load_threads::LoadThreads;
use oxkeeper_bench::pool::{ConnectOptions, Pace, Pool, Stop};
use oxkeeper_bench::server::{BlockingSession, ScratchDirectory};
use oxkeeper_bench::source::{self, Creates, RequestSource};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

struct Running {
    address: SocketAddr,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
    scratch: ScratchDirectory,
}

impl Running {
    fn start() -> Self {
        let scratch = ScratchDirectory::new(&std::env::temp_dir()).unwrap();
        let echo =
            Echo::bind(SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)), scratch.path()).unwrap();
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, echo.local_addr().unwrap().port()));
        let stop = Arc::new(AtomicBool::new(false));
        let stop_flag = stop.clone();
        let thread = std::thread::spawn(move || echo.run(&stop_flag).unwrap());
        Self { address, stop, thread: Some(thread), scratch }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.take().unwrap().join().unwrap();
    }
}

#[test]
fn each_request_gets_one_reply() {
    let echo = Running::start();
    let (mut pool, opened) = Pool::open(echo.address, ConnectOptions::throttled(7)).unwrap();
    assert_eq!(opened.retries, 0);
    let mut sources: Vec<Box<dyn RequestSource>> = vec![
        Box::new(source::reads(op::GET_DATA, 10)),
        Box::new(source::reads(op::EXISTS, 10)),
        Box::new(source::writes("/bench", 10, &[1; 1024])),
        Box::new(source::mixed("/bench", 10, &[1; 100])),
        Box::new(source::multis("/bench", 20, 10, &[1; 100])),
        Box::new(source::Repeat::new(vec![frame::read(op::GET_CHILDREN, "/children", false)])),
        Box::new(Creates::new("/fill/", true, &[1; 100], 1, 0)),
    ];
    for source in &mut sources {
        for outstanding in [1, 16] {
            let report =
                pool.run(&mut **source, Pace::Closed { outstanding }, Stop::Count(500)).unwrap();
            assert_eq!((report.completed, report.errors, report.latency.count()), (500, 0, 500));
        }
    }
    pool.close().unwrap();
}

#[test]
fn load_report_counts_the_requests_of_all_threads() {
    let echo = Running::start();
    let mut threads = LoadThreads::open(&[echo.address.into()], 250, &|| {
        Box::new(source::reads(op::GET_DATA, 10))
    })
    .unwrap();
    let report = threads.run(Pace::Closed { outstanding: 1 }, Duration::from_millis(500)).unwrap();
    assert!(report.completed > 0);
    assert_eq!((report.errors, report.latency.count()), (0, report.completed));
    threads.close().unwrap();
}

#[test]
fn open_loop_load_keeps_its_request_rate() {
    let echo = Running::start();
    let (mut pool, _) = Pool::open(echo.address, ConnectOptions::throttled(3)).unwrap();
    let mut reads = source::reads(op::GET_DATA, 10);
    let report =
        pool.run(&mut reads, Pace::Open { per_second: 5000.0 }, Stop::Count(1000)).unwrap();
    assert_eq!((report.completed, report.errors), (1000, 0));
    // A closed loop on the same sessions must not see replies of the open one.
    let report = pool
        .run(&mut reads, Pace::Closed { outstanding: 2 }, Stop::After(Duration::from_millis(50)))
        .unwrap();
    assert_eq!((report.completed > 0, report.errors), (true, 0));
}

#[test]
fn a_connection_storm_opens_all_sessions() {
    let echo = Running::start();
    let (pool, _) = Pool::open(echo.address, ConnectOptions::storm(300)).unwrap();
    assert_eq!(pool.len(), 300);
    pool.close().unwrap();
}

#[test]
fn echo_server_logs_acknowledged_writes_but_no_reads() {
    let echo = Running::start();
    let mut session = BlockingSession::open(echo.address).unwrap();
    session.call_ok(frame::set_data("/a", b"written down")).unwrap();
    session.call_ok(frame::read(op::GET_DATA, "/only read", false)).unwrap();
    assert_eq!(session.call(frame::read(999, "/a", false)).unwrap(), -6);
    let log = std::fs::read(echo.scratch.path().join("echo.log")).unwrap();
    let holds = |text: &[u8]| log.windows(text.len()).any(|window| window == text);
    assert!(holds(b"written down"));
    assert!(!holds(b"/only read"));
}

#[test]
fn load_fails_when_the_server_stops() {
    let echo = Running::start();
    let (mut pool, _) = Pool::open(echo.address, ConnectOptions::throttled(2)).unwrap();
    drop(echo);
    let mut reads = source::reads(op::GET_DATA, 10);
    assert!(pool.run(&mut reads, Pace::Closed { outstanding: 1 }, Stop::Count(100)).is_err());
}
