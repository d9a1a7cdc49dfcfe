//! Measures clients over TLS on ZooKeeper and Oxkeeper, and on the plaintext port for comparison.
//!
//! The servers of the loads run at the same time and each has both ports. A round measures
//! one port after the other, and ratios are taken within it.

use crate::compare::{self, NODES, SETTLE, Settings};
use crate::endpoint::{Certificates, Endpoint};
use crate::frame::op;
use crate::latency::Latencies;
use crate::machine_pauses;
use crate::pool::{ConnectOptions, Pace, Pool, Stop};
use crate::report::{Sample, Samples};
use crate::server::{ScratchDirectory, Server, ServerKind};
use crate::source;
use crate::workload::{Metric, Work, Workload};
use oxkeeper_testkit::ports::free_port;
use oxkeeper_tls::Context;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

const READERS: usize = 16;
const READS_PER_SECOND: f64 = 5_000.0;
/// Reads between two looks at whether all clients are back.
const READS_AT_ONCE: u64 = 250;
/// Clients run on other machines in reality. Here they must not delay the measured reads.
const NICENESS_OF_CLIENTS: i32 = 19;
/// Sessions that are opened and closed before memory is measured, for what a server allocates once.
const FIRST_SESSIONS: usize = 200;
/// Time after which a server has freed what opening a session took.
const SETTLE_TIME: Duration = Duration::from_secs(2);

/// A server that clients reach with and without TLS.
struct TlsServer {
    server: Server,
    tls: Endpoint,
}

impl TlsServer {
    fn start(
        kind: &ServerKind,
        settings: &Settings,
        certificates: &Certificates,
        context: &Arc<Context>,
    ) -> io::Result<Self> {
        let port = free_port()?;
        let mut server = Server::spawn(
            kind,
            ScratchDirectory::new(&settings.directory)?,
            &certificates.server_settings(port),
        )?;
        server.wait_ready(Duration::from_secs(60))?;
        let tls = Endpoint {
            address: SocketAddr::from((Ipv4Addr::LOCALHOST, port)),
            tls: Some(context.clone()),
        };
        Ok(Self { server, tls })
    }

    fn endpoint(&self, is_over_tls: bool) -> Endpoint {
        if is_over_tls { self.tls.clone() } else { self.server.address.into() }
    }
}

/// Runs the workloads and calls `done` after each.
///
/// # Errors
/// A server does not start.
pub fn run(settings: &Settings, mut done: impl FnMut(&Workload, &Samples)) -> io::Result<()> {
    let certificates = Certificates::write(&settings.directory)?;
    let context = certificates.client_context()?;
    let start = |kind: &ServerKind| TlsServer::start(kind, settings, &certificates, &context);
    let (idle, others): (Vec<&Workload>, Vec<&Workload>) =
        settings.workloads.iter().partition(|workload| matches!(workload.work, Work::Idle { .. }));
    if !others.is_empty() {
        let oxkeeper =
            settings.servers.iter().find(|kind| !kind.is_java()).unwrap_or(&settings.servers[0]);
        let bystander = Server::start(oxkeeper, &settings.directory)?;
        compare::populate(bystander.address)?;
        let mut servers = Vec::new();
        for kind in &settings.servers {
            eprintln!("starting and warming {}", kind.name());
            let server = start(kind)?;
            compare::populate(server.server.address)?;
            let warm_up = if kind.is_java() {
                settings.warm_up
            } else {
                settings.warm_up.min(Duration::from_secs(1))
            };
            compare::warm_up(server.tls.clone(), settings, warm_up)?;
            servers.push(server);
        }
        for workload in others {
            done(
                workload,
                &measure_servers(settings, workload, |index, is_over_tls| {
                    if let Work::Reconnect { sessions } = workload.work {
                        return reconnect(
                            &servers[index],
                            &bystander,
                            settings.connections.unwrap_or(sessions),
                            settings.duration,
                        );
                    }
                    measure(&servers[index], is_over_tls, workload.work, settings)
                }),
            );
        }
    }
    for workload in idle {
        done(
            workload,
            &measure_servers(settings, workload, |index, is_over_tls| {
                measure_idle(
                    &start(&settings.servers[index])?,
                    is_over_tls,
                    workload.work,
                    settings,
                )
            }),
        );
    }
    Ok(())
}

/// Measures the TLS port of each server and the plain one of ours in turn, beginning with another
/// one each time.
fn measure_servers(
    settings: &Settings,
    workload: &'static Workload,
    mut measure: impl FnMut(usize, bool) -> io::Result<Sample>,
) -> Samples {
    let mut ports: Vec<(usize, bool)> =
        (0..settings.servers.len()).map(|index| (index, true)).collect();
    if !matches!(workload.work, Work::Reconnect { .. }) {
        ports.extend(
            (0..settings.servers.len())
                .filter(|index| !settings.servers[*index].is_java())
                .map(|index| (index, false)),
        );
    }
    let name = |(index, is_over_tls): (usize, bool)| {
        format!(
            "{}{}",
            settings.servers[index].name(),
            if is_over_tls { "" } else { " without TLS" }
        )
    };
    let targets: Vec<_> = ports.into_iter().map(|port| (name(port), port)).collect();
    compare::measure_rounds(settings, workload, &targets, None, |(index, is_over_tls)| {
        measure(index, is_over_tls)
    })
}

fn measure(
    server: &TlsServer,
    is_over_tls: bool,
    work: Work,
    settings: &Settings,
) -> io::Result<Sample> {
    match work {
        Work::Closed { requests, sessions, outstanding } => {
            let (endpoint, pace) = (server.endpoint(is_over_tls), Pace::Closed { outstanding });
            compare::measure_load(
                endpoint,
                &|| server.server.cpu(),
                requests,
                sessions,
                pace,
                settings.duration,
            )
        }
        _ => unreachable!("the table has no other workloads"),
    }
}

/// Clients that read on the plain port.
struct Readers {
    pool: Pool,
    /// The latency of the reads that count.
    latency: Latencies,
}

impl Readers {
    fn open(server: &Server) -> io::Result<Self> {
        let (mut pool, _) = Pool::open(server.address, ConnectOptions::throttled(READERS))?;
        pool.run(
            &mut source::reads(op::GET_DATA, NODES),
            Pace::Open { per_second: READS_PER_SECOND },
            Stop::After(SETTLE),
        )?;
        Ok(Self { pool, latency: Latencies::default() })
    }

    /// Makes some reads, which count unless the host has stopped the machine meanwhile. It does
    /// that when all processors are busy, and it says nothing about a server. Returns the
    /// percentage of the time that it took.
    ///
    /// The end is a number of reads and not a time, so that the latest replies count as well.
    fn read(&mut self) -> io::Result<f64> {
        let (mut reads, pace) =
            (source::reads(op::GET_DATA, NODES), Pace::Open { per_second: READS_PER_SECOND });
        let (part, paused_percent) =
            machine_pauses::measure(|| self.pool.run(&mut reads, pace, Stop::Count(READS_AT_ONCE)));
        let part = part?;
        if paused_percent == 0.0 {
            self.latency.merge(&part.latency);
        }
        Ok(paused_percent)
    }

    /// Returns the 99th percentile in microseconds since the last call.
    fn p99_us(&mut self) -> io::Result<f64> {
        match std::mem::take(&mut self.latency) {
            latency if latency.count() == 0 => {
                Err(io::Error::other("the machine stood still again and again"))
            }
            latency => Ok(latency.quantile_us(0.99)),
        }
    }
}

/// Opens sessions over TLS all at once, and compares the latency of plain reads meanwhile with that
/// before, and with that of another server that has nothing else to do.
fn reconnect(
    server: &TlsServer,
    bystander: &Server,
    sessions: usize,
    duration: Duration,
) -> io::Result<Sample> {
    let mut readers = Readers::open(&server.server)?;
    let mut others = Readers::open(bystander)?;
    let end = Instant::now() + duration;
    while Instant::now() < end {
        readers.read()?;
    }
    let before = readers.p99_us()?;
    let mut pauses = Vec::new();
    let cpu = server.server.cpu();
    let (clients, opened) = std::thread::scope(|scope| {
        let clients = scope.spawn(|| {
            // Without it the reads are slower, on both servers.
            let _ = rustix::process::nice(NICENESS_OF_CLIENTS);
            Pool::open(server.tls.clone(), ConnectOptions::storm(sessions))
        });
        while !clients.is_finished() {
            pauses.push(readers.read()?);
            pauses.push(others.read()?);
        }
        clients.join().expect("clients do not panic")
    })?;
    let cpu = server.server.cpu().saturating_sub(cpu);
    clients.close()?;
    let (during, meanwhile) = (readers.p99_us()?, others.p99_us()?);
    readers.pool.close()?;
    others.pool.close()?;
    Ok(vec![
        (Metric::Milliseconds, opened.elapsed.as_secs_f64() * 1e3),
        (Metric::Retries, opened.retries as f64),
        (Metric::ServerCpuUs, cpu.as_secs_f64() * 1e6 / sessions as f64),
        (Metric::P99Us, during),
        (Metric::P99Growth, during / before),
        (Metric::P99OfBystander, during / meanwhile),
        (Metric::MachinePausedPercent, pauses.iter().sum::<f64>() / pauses.len().max(1) as f64),
    ])
}

/// Measures how much the memory of a new server grows with each idle session.
fn measure_idle(
    server: &TlsServer,
    is_over_tls: bool,
    work: Work,
    settings: &Settings,
) -> io::Result<Sample> {
    let Work::Idle { sessions } = work else {
        unreachable!("the other workloads share their servers")
    };
    let sessions = settings.connections.unwrap_or(sessions);
    let endpoint = server.endpoint(is_over_tls);
    let open = |sessions| Pool::open(endpoint.clone(), ConnectOptions::throttled(sessions));
    open(FIRST_SESSIONS)?.0.close()?;
    std::thread::sleep(SETTLE_TIME);
    let (before, _) = server.server.memory();
    let (pool, _) = open(sessions)?;
    std::thread::sleep(SETTLE_TIME);
    let (after, _) = server.server.memory();
    pool.close()?;
    Ok(vec![(Metric::ConnectionBytes, after.saturating_sub(before) as f64 / sessions as f64)])
}
