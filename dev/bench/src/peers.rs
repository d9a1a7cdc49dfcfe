//! Measures etcd beside ZooKeeper and Oxkeeper: the same loads on one server and on three.

use crate::command::Options;
use crate::compare::{self, MEGABYTE, Sample, Settings};
use crate::ensemble::Ensemble;
use crate::etcd::{Binaries, Etcd};
use crate::pool::Pace;
use crate::report::median;
use crate::server::{Kind, Scratch, Server};
use crate::workload::{Metric, Requests};
use std::fmt::Write as _;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

struct PeerWork {
    title: &'static str,
    requests: Requests,
    sessions: usize,
    outstanding: usize,
}

const WORK: &[PeerWork] = &[
    PeerWork {
        title: "read 100 B, 16 x 16",
        requests: Requests::GetData,
        sessions: 16,
        outstanding: 16,
    },
    PeerWork {
        title: "write 100 B, 16 x 16",
        requests: Requests::SetData(100),
        sessions: 16,
        outstanding: 16,
    },
    PeerWork {
        title: "write 100 B, one outstanding",
        requests: Requests::SetData(100),
        sessions: 1,
        outstanding: 1,
    },
];

enum Peer {
    One(Server),
    Three(Ensemble),
    Etcd(Etcd),
}

/// Measures all servers, and prints a table. `--etcd` and `--etcd-benchmark` name the programs.
pub(crate) fn run(options: &Options) -> Result<(), String> {
    let etcd = Binaries::from_options(options)?;
    let directory = options.text("directory").map_or_else(std::env::temp_dir, PathBuf::from);
    let scratch = Scratch::new(&directory).map_err(|error| error.to_string())?;
    let oxkeeper = PathBuf::from(options.text("oxkeeper").unwrap_or("target/release/oxkeeper"));
    let servers = ["java-3.8.0", "oxkeeper"]
        .map(|name| Kind::named(name, &oxkeeper, Some("1g"), scratch.path()));
    let settings = Settings {
        connections: None,
        servers: servers.into_iter().collect::<Result<_, _>>()?,
        workloads: Vec::new(),
        alternations: options.value("alternations", 3)?,
        heavy_alternations: 1,
        duration: options.seconds("seconds", 3.0)?,
        warm_up: options.seconds("warm", 20.0)?,
        directory,
    };
    println!(
        "| work | members | server | ops/s | p50 us | p99 us | server CPU us/op | other CPU % \
         |\n|---|---|---|---|---|---|---|---|"
    );
    for members in [1, 3] {
        let table = measure(&settings, &etcd, members).map_err(|error| error.to_string())?;
        print!("{table}");
    }
    Ok(())
}

/// Measures ensembles of this size in turn. Returns the rows of the table.
fn measure(settings: &Settings, etcd: &Binaries, members: usize) -> io::Result<String> {
    let mut peers = Vec::new();
    for kind in &settings.servers {
        eprintln!("starting {} with {members} members", kind.name());
        let duration = if kind.is_java() {
            settings.warm_up
        } else {
            settings.warm_up.min(Duration::from_secs(1))
        };
        let (address, peer) = if members == 1 {
            let server = Server::start(kind, &settings.directory)?;
            (server.address, Peer::One(server))
        } else {
            let ensemble = Ensemble::start(kind, &settings.directory, None, "")?;
            (ensemble.address(ensemble.leader()?), Peer::Three(ensemble))
        };
        compare::populate(address)?;
        compare::warm(address, settings, duration)?;
        peers.push((kind.name(), peer));
    }
    eprintln!("starting etcd with {members} members");
    peers.push(("etcd".to_owned(), Peer::Etcd(Etcd::start(etcd, &settings.directory, members)?)));
    let mut rows = String::new();
    for work in WORK {
        let mut all: Vec<Vec<Sample>> = vec![Vec::new(); peers.len()];
        for turn in 0..settings.alternations {
            for step in 0..peers.len() {
                let at = (turn + step) % peers.len();
                all[at].push(peers[at].1.measure(work, settings.duration)?);
            }
        }
        for ((name, _), figures) in peers.iter().zip(&all) {
            let metrics = [
                Metric::PerSecond,
                Metric::P50Us,
                Metric::P99Us,
                Metric::ServerCpuUs,
                Metric::OthersCpuPercent,
            ];
            let [per_second, p50, p99, cpu, others] = metrics.map(|wanted| {
                let found = figures.iter().flatten().filter(|(metric, _)| *metric == wanted);
                median(&found.map(|(_, value)| *value).collect::<Vec<_>>())
            });
            let row = format!(
                "| {} | {members} | {name} | {per_second:.0} | {p50:.0} | {p99:.0} | {cpu:.1} | \
                 {others:.0} |",
                work.title
            );
            writeln!(rows, "{row}").expect("a string takes all");
        }
    }
    for (name, peer) in &peers {
        eprintln!("{name}, {members} members: {:.0} MB of memory", peer.memory() as f64 / MEGABYTE);
    }
    Ok(rows)
}

impl Peer {
    fn memory(&self) -> u64 {
        match self {
            Self::One(server) => server.memory().0,
            Self::Three(ensemble) => ensemble.memory(),
            Self::Etcd(etcd) => etcd.memory(),
        }
    }

    fn measure(&mut self, work: &PeerWork, duration: Duration) -> io::Result<Sample> {
        let PeerWork { requests, sessions, outstanding, .. } = *work;
        let load = |address, cpu: &dyn Fn() -> Duration| {
            let pace = Pace::Closed { outstanding };
            compare::measure_load(address, cpu, requests, sessions, pace, duration)
        };
        match self {
            Self::One(server) => load(server.address, &|| server.cpu()),
            Self::Three(ensemble) => load(ensemble.address(ensemble.leader()?), &|| ensemble.cpu()),
            Self::Etcd(etcd) => etcd.measure(requests, sessions, outstanding, duration),
        }
    }
}
