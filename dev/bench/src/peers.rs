//! Measures etcd beside Java's server and ours: the same work on one member and on three, in one
//! run.
//!
//! Each server has the load generator of its own protocol: etcd its `benchmark`, the others
//! [`Pool`](crate::pool::Pool). Both keep the same number of requests in flight on as many
//! connections. Reads are answered by the member that is asked, as in ZooKeeper
//! (`--consistency=s`).

use crate::command::Options;
use crate::compare::{self, MEGABYTE, Settings};
use crate::ensemble::Ensemble;
use crate::pool::Pace;
use crate::report::median;
use crate::server::{self, Kind, Scratch, Server};
use crate::workload::{Metric, Requests};
use oxkeeper_testkit::ports::free_port;
use std::fmt::Write as _;
use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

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

/// Number of written keys, as of the nodes that the other servers write.
const KEYS: usize = 1000;
/// Requests that show how many fill the wanted time.
const TRIAL: f64 = 500.0;
const READY_WITHIN: Duration = Duration::from_secs(60);
/// A put of 100 bytes at the key `read`, in the JSON of etcd's gateway.
const FIRST_PUT: &str = "{\"key\":\"cmVhZA==\",\"value\":\"";

/// What one server did in one measurement.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Figures {
    per_second: f64,
    p50_us: f64,
    p99_us: f64,
    server_cpu_us: f64,
    others_percent: f64,
}

enum Peer {
    One(Server),
    Three(Ensemble),
    Etcd(Etcd),
}

/// Measures all servers, and prints a table. `--etcd` and `--etcd-benchmark` name the programs.
pub(crate) fn run(options: &Options) -> Result<(), String> {
    let program = |name: &str| {
        options
            .text(name)
            .map(PathBuf::from)
            .ok_or(format!("--{name} is missing: use cargo xtask bench peers"))
    };
    let (etcd, generator) = (program("etcd")?, program("etcd-benchmark")?);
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
        "| work | members | server | ops/s | p50 us | p99 us | server CPU us/op | others' CPU % \
         |\n|---|---|---|---|---|---|---|---|"
    );
    for members in [1, 3] {
        let table =
            measure(&settings, &etcd, &generator, members).map_err(|error| error.to_string())?;
        print!("{table}");
    }
    Ok(())
}

/// Measures ensembles of this size in turn. Returns the rows of the table.
fn measure(
    settings: &Settings,
    etcd: &Path,
    generator: &Path,
    members: usize,
) -> io::Result<String> {
    let mut peers = Vec::new();
    for kind in &settings.servers {
        eprintln!("starting {} with {members} members", kind.name());
        let duration = if kind.is_java() {
            settings.warm_up
        } else {
            settings.warm_up.min(Duration::from_secs(1))
        };
        let peer = if members == 1 {
            Peer::One(Server::start(kind, &settings.directory)?)
        } else {
            Peer::Three(Ensemble::start(kind, &settings.directory, None, "")?)
        };
        compare::populate(peer.address()?)?;
        compare::warm(peer.address()?, settings, duration)?;
        peers.push((kind.name(), peer));
    }
    eprintln!("starting etcd with {members} members");
    peers.push((
        "etcd".to_owned(),
        Peer::Etcd(Etcd::start(etcd, generator, &settings.directory, members)?),
    ));
    let mut rows = String::new();
    for work in WORK {
        let mut all: Vec<Vec<Figures>> = vec![Vec::new(); peers.len()];
        for turn in 0..settings.alternations {
            for step in 0..peers.len() {
                let at = (turn + step) % peers.len();
                all[at].push(peers[at].1.measure(work, settings.duration)?);
            }
        }
        for ((name, _), figures) in peers.iter().zip(&all) {
            let median =
                |value: fn(&Figures) -> f64| median(&figures.iter().map(value).collect::<Vec<_>>());
            let (per_second, p50, p99) =
                (median(|f| f.per_second), median(|f| f.p50_us), median(|f| f.p99_us));
            let (cpu, others) = (median(|f| f.server_cpu_us), median(|f| f.others_percent));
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
    /// Returns the address of the only member, or of the leader.
    fn address(&self) -> io::Result<SocketAddr> {
        match self {
            Self::One(server) => Ok(server.address),
            Self::Three(ensemble) => Ok(ensemble.address(ensemble.leader()?)),
            Self::Etcd(etcd) => Ok(etcd.clients[0]),
        }
    }

    fn cpu(&self) -> Duration {
        match self {
            Self::One(server) => server.cpu(),
            Self::Three(ensemble) => ensemble.cpu(),
            Self::Etcd(etcd) => {
                etcd.members.iter().filter_map(|member| server::process_cpu(member.id()).ok()).sum()
            }
        }
    }

    fn memory(&self) -> u64 {
        match self {
            Self::One(server) => server.memory().0,
            Self::Three(ensemble) => ensemble.memory(),
            Self::Etcd(etcd) => {
                etcd.members.iter().map(|member| server::resident_bytes(member.id())).sum()
            }
        }
    }

    fn measure(&self, work: &PeerWork, duration: Duration) -> io::Result<Figures> {
        if let Self::Etcd(etcd) = self {
            let trial = etcd.load(work, TRIAL as u64)?;
            let total = (trial.per_second * duration.as_secs_f64()).max(TRIAL);
            let (cpu, children, (busy, all)) = (self.cpu(), children_cpu(), server::machine_cpu());
            let figures = etcd.load(work, total as u64)?;
            let (cpu, children) =
                (self.cpu().saturating_sub(cpu), children_cpu().saturating_sub(children));
            let (busy_after, all_after) = server::machine_cpu();
            // In ticks of 10 ms, the unit of /proc.
            let others = (busy_after - busy) as f64 - (cpu + children).as_secs_f64() * 100.0;
            let others_percent = others.max(0.0) * 100.0 / (all_after - all).max(1) as f64;
            return Ok(Figures {
                server_cpu_us: cpu.as_secs_f64() * 1e6 / total,
                others_percent,
                ..figures
            });
        }
        let pace = Pace::Closed { outstanding: work.outstanding };
        let sample = compare::measure_load(
            self.address()?,
            &|| self.cpu(),
            work.requests,
            work.sessions,
            pace,
            duration,
        )?;
        let value = |wanted| {
            sample
                .iter()
                .find(|(metric, _)| *metric == wanted)
                .map_or(f64::NAN, |(_, value)| *value)
        };
        Ok(Figures {
            per_second: value(Metric::PerSecond),
            p50_us: value(Metric::P50Us),
            p99_us: value(Metric::P99Us),
            server_cpu_us: value(Metric::ServerCpuUs),
            others_percent: value(Metric::OthersCpuPercent),
        })
    }
}

/// Returns the CPU time of all children that have ended.
fn children_cpu() -> Duration {
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let fields =
        stat.rsplit_once(')').map_or("", |(_, rest)| rest).split_whitespace().skip(13).take(2);
    Duration::from_millis(fields.filter_map(|field| field.parse::<u64>().ok()).sum::<u64>() * 10)
}

/// Members of an etcd cluster; killed when dropped.
struct Etcd {
    generator: PathBuf,
    members: Vec<Child>,
    clients: Vec<SocketAddr>,
    _scratch: Scratch,
}

impl Etcd {
    fn start(program: &Path, generator: &Path, parent: &Path, members: usize) -> io::Result<Self> {
        let scratch = Scratch::new(parent)?;
        let url = |port: &u16| format!("http://127.0.0.1:{port}");
        let clients: Vec<u16> = (0..members).map(|_| free_port()).collect::<io::Result<_>>()?;
        let peers: Vec<u16> = (0..members).map(|_| free_port()).collect::<io::Result<_>>()?;
        let cluster: Vec<String> = peers
            .iter()
            .enumerate()
            .map(|(index, port)| format!("m{index}={}", url(port)))
            .collect();
        let mut etcd = Self {
            generator: generator.to_path_buf(),
            members: Vec::new(),
            clients: clients
                .iter()
                .map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, *port)))
                .collect(),
            _scratch: scratch,
        };
        for index in 0..members {
            let directory = etcd._scratch.path().join(format!("m{index}"));
            let log = fs::File::create(directory.with_extension("log"))?;
            let mut command = Command::new(program);
            command
                .arg("--name")
                .arg(format!("m{index}"))
                .arg("--data-dir")
                .arg(&directory)
                .args(["--log-level", "error"]);
            for (option, port) in [
                ("--listen-client-urls", &clients[index]),
                ("--advertise-client-urls", &clients[index]),
                ("--listen-peer-urls", &peers[index]),
                ("--initial-advertise-peer-urls", &peers[index]),
            ] {
                command.arg(option).arg(url(port));
            }
            command.args([
                "--initial-cluster-state",
                "new",
                "--initial-cluster",
                &cluster.join(","),
            ]);
            etcd.members
                .push(command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?);
        }
        let begun = Instant::now();
        while let Err(error) = etcd.put_first() {
            if begun.elapsed() > READY_WITHIN {
                return Err(io::Error::new(error.kind(), format!("etcd takes no write: {error}")));
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        Ok(etcd)
    }

    /// Writes the key that the reads ask for, through every member.
    fn put_first(&self) -> io::Result<()> {
        let body = format!("{FIRST_PUT}{}eA==\"}}", "eHh4".repeat(33));
        self.clients.iter().try_for_each(|client| post(*client, "/v3/kv/put", &body).map(|_| ()))
    }

    /// Returns the address of the leader, through which the other servers get their load, too.
    fn leader(&self) -> io::Result<SocketAddr> {
        for client in &self.clients {
            let status = post(*client, "/v3/maintenance/status", "{}")?;
            let text = |key: &str| {
                status
                    .split_once(&format!("\"{key}\":\""))
                    .and_then(|(_, rest)| rest.split('"').next())
            };
            if text("leader").is_some() && text("leader") == text("member_id") {
                return Ok(*client);
            }
        }
        Err(io::Error::other("etcd has no leader"))
    }

    fn load(&self, work: &PeerWork, total: u64) -> io::Result<Figures> {
        let mut command = Command::new(&self.generator);
        command.arg(format!("--endpoints={}", self.leader()?));
        command
            .arg(format!("--conns={}", work.sessions))
            .arg(format!("--clients={}", work.sessions * work.outstanding));
        match work.requests {
            Requests::GetData => command.args(["range", "read", "--consistency=s"]),
            _ => command
                .args(["put", "--key-size=8", "--val-size=100"])
                .arg(format!("--key-space-size={KEYS}")),
        };
        let output = command.arg(format!("--total={total}")).stdin(Stdio::null()).output()?;
        let text = String::from_utf8_lossy(&output.stdout);
        figures_of(&text).filter(|_| output.status.success()).ok_or_else(|| {
            io::Error::other(format!(
                "{command:?}: {}\n{text}\n{}",
                output.status,
                String::from_utf8_lossy(&output.stderr)
            ))
        })
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        for member in &mut self.members {
            let _ = member.kill();
            let _ = member.wait();
        }
    }
}

/// Sends a request to the JSON gateway of etcd, and returns the whole answer.
fn post(member: SocketAddr, path: &str, body: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&member, Duration::from_secs(1))?;
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    let head = format!(
        "POST {path} HTTP/1.1\r\nHost: {member}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all((head + body).as_bytes())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    if answer.starts_with("HTTP/1.1 200") {
        Ok(answer)
    } else {
        Err(io::Error::other(answer.lines().next().unwrap_or("no answer").to_owned()))
    }
}

/// Reads the summary that etcd's `benchmark` prints.
fn figures_of(text: &str) -> Option<Figures> {
    let value = |from: &str, to: &str| -> Option<f64> {
        let line = text.lines().find_map(|line| line.trim().strip_prefix(from))?;
        line.trim().trim_end_matches(to).trim().parse().ok()
    };
    let percentile =
        |name: &str| value(&format!("{name} in "), "secs.").map(|seconds| seconds * 1e6);
    Some(Figures {
        per_second: value("Requests/sec:", "")?,
        p50_us: percentile("50%")?,
        p99_us: percentile("99%")?,
        ..Figures::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_of_etcds_benchmark() {
        let text = "\nSummary:\n  Total:\t0.3241 secs.\n  Slowest:\t0.0218 secs.\n  \
                    Requests/sec:\t30851.2\n\nResponse time histogram:\n\nLatency distribution:\n  \
                    10% in 0.0040 secs.\n  50% in 0.0078 secs.\n  99% in 0.0188 secs.\n  99.9% in \
                    0.0210 secs.\n";
        let figures = figures_of(text).expect("a summary");
        assert_eq!(
            (figures.per_second, figures.p50_us.round(), figures.p99_us.round()),
            (30851.2, 7800.0, 18800.0)
        );
        assert_eq!(figures_of("Error: no endpoint"), None);
    }
}
