//! Starts an etcd cluster, and loads it with etcd's own `benchmark` tool.
//!
//! The tool keeps as many requests in flight, on as many connections, as our generator does. Reads
//! are serializable (`--consistency=s`): one member answers them locally, as in ZooKeeper.

use crate::command::Options;
use crate::compare::NODES;
use crate::report::Sample;
use crate::server::{self, ScratchDirectory};
use crate::workload::{Metric, Requests};
use oxkeeper_testkit::launcher::Process;
use oxkeeper_testkit::ports::free_port;
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// Requests per second that are assumed before the first run of a load.
const INITIAL_RATE: f64 = 1000.0;
/// Makes it unlikely that a run is too short and has to be repeated.
const HEADROOM: f64 = 1.25;
const READY_WITHIN: Duration = Duration::from_secs(60);
/// A put of 100 bytes at the key `read`, in the JSON of etcd's gateway.
const FIRST_PUT: &str = "{\"key\":\"cmVhZA==\",\"value\":\"";

/// The server and its load generator.
pub struct Binaries {
    server: PathBuf,
    generator: PathBuf,
}

impl Binaries {
    pub fn from_options(options: &Options) -> Result<Self, String> {
        let path = |name: &str| {
            let file = options.text(name).map(PathBuf::from).filter(|path| path.is_file());
            file.ok_or(format!("--{name} must name a binary; cargo xtask bench builds it"))
        };
        Ok(Self { server: path("etcd")?, generator: path("etcd-benchmark")? })
    }

    pub fn version(&self) -> io::Result<String> {
        let output = Command::new(&self.server).arg("--version").output()?;
        let text = String::from_utf8_lossy(&output.stdout);
        let version = text.lines().find_map(|line| line.strip_prefix("etcd Version: "));
        version.map(str::to_owned).ok_or_else(|| io::Error::other("etcd printed no version"))
    }
}

/// Members of an etcd cluster; killed when dropped.
pub struct Etcd {
    generator: PathBuf,
    members: Vec<Process>,
    clients: Vec<SocketAddr>,
    /// The last rate of each load, by the arguments of the tool.
    rates: BTreeMap<String, f64>,
    scratch: ScratchDirectory,
}

impl Etcd {
    pub fn start(binaries: &Binaries, parent: &Path, members: usize) -> io::Result<Self> {
        let scratch = ScratchDirectory::new(parent)?;
        let url = |port: &u16| format!("http://127.0.0.1:{port}");
        let clients: Vec<u16> = (0..members).map(|_| free_port()).collect::<io::Result<_>>()?;
        let peers: Vec<u16> = (0..members).map(|_| free_port()).collect::<io::Result<_>>()?;
        let cluster: Vec<String> = peers
            .iter()
            .enumerate()
            .map(|(index, port)| format!("m{index}={}", url(port)))
            .collect();
        let mut etcd = Self {
            generator: binaries.generator.clone(),
            members: Vec::new(),
            clients: clients
                .iter()
                .map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, *port)))
                .collect(),
            rates: BTreeMap::new(),
            scratch,
        };
        for index in 0..members {
            let directory = etcd.scratch.path().join(format!("m{index}"));
            let mut command = Command::new(&binaries.server);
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
            etcd.members.push(Process::spawn(&mut command, &directory.with_extension("log"))?);
        }
        let started_at = Instant::now();
        while let Err(error) = etcd.put_first() {
            if started_at.elapsed() > READY_WITHIN {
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

    fn cpu(&self) -> Duration {
        self.members.iter().filter_map(|member| server::process_cpu(member.id()).ok()).sum()
    }

    /// Measures a load for at least `duration`. The tool takes a request count and no duration, so
    /// the count comes from the previous rate, and a run that finishes too soon is repeated.
    pub fn measure(
        &mut self,
        requests: Requests,
        sessions: usize,
        outstanding: usize,
        duration: Duration,
    ) -> io::Result<Sample> {
        let operation = match requests {
            Requests::GetData => "range read --consistency=s".to_owned(),
            Requests::SetData(bytes) => {
                format!("put --key-size=8 --val-size={bytes} --key-space-size={NODES}")
            }
            other => return Err(io::Error::other(format!("etcd has no load like {other:?}"))),
        };
        let load = format!("--conns={sessions} --clients={} {operation}", sessions * outstanding);
        loop {
            let expected = self.rates.get(&load).copied().unwrap_or(INITIAL_RATE);
            // The tool prints no p99 for very few requests.
            let total = (expected * duration.as_secs_f64() * HEADROOM).max(500.0).ceil();
            let (cpu, generator, machine) = (self.cpu(), children_cpu(), server::machine_cpu());
            let [rate, p50_us, p99_us] = self.run(&load, total)?;
            let cpu = self.cpu().saturating_sub(cpu);
            let generator = children_cpu().saturating_sub(generator);
            self.rates.insert(load.clone(), rate);
            if total / rate >= duration.as_secs_f64() {
                return Ok(vec![
                    (Metric::PerSecond, rate),
                    (Metric::P50Us, p50_us),
                    (Metric::P99Us, p99_us),
                    (Metric::ServerCpuUs, cpu.as_secs_f64() * 1e6 / total),
                    (Metric::GeneratorCpuUs, generator.as_secs_f64() * 1e6 / total),
                    (Metric::OthersCpuPercent, server::other_cpu_percent(machine, cpu + generator)),
                ]);
            }
        }
    }

    fn run(&self, load: &str, total: f64) -> io::Result<[f64; 3]> {
        let mut command = Command::new(&self.generator);
        command.arg(format!("--endpoints={}", self.leader()?)).args(load.split(' '));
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

/// Sends a request to the JSON gateway of etcd, and returns the whole answer.
fn post(member: SocketAddr, path: &str, body: &str) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&member, Duration::from_secs(1))?;
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    let head = format!(
        "POST {path} HTTP/1.1\r\nHost: {member}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all((head + body).as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    if response.starts_with("HTTP/1.1 200") {
        Ok(response)
    } else {
        Err(io::Error::other(response.lines().next().unwrap_or("no answer").to_owned()))
    }
}

/// Returns the CPU time of all children that have exited.
fn children_cpu() -> Duration {
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let fields =
        stat.rsplit_once(')').map_or("", |(_, rest)| rest).split_whitespace().skip(13).take(2);
    Duration::from_millis(fields.filter_map(|field| field.parse::<u64>().ok()).sum::<u64>() * 10)
}

/// Returns the rate, and p50 and p99 in microseconds, of a run in which no request failed.
fn figures_of(text: &str) -> Option<[f64; 3]> {
    if text.contains("Error distribution") {
        return None;
    }
    let value = |from: &str, to: &str| -> Option<f64> {
        let line = text.lines().find_map(|line| line.trim().strip_prefix(from))?;
        line.trim().trim_end_matches(to).trim().parse().ok()
    };
    let percentile =
        |name: &str| value(&format!("{name} in "), "secs.").map(|seconds| seconds * 1e6);
    Some([value("Requests/sec:", "")?, percentile("50%")?, percentile("99%")?])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn etcd_benchmark_summary_is_parsed() {
        let text = "\nSummary:\n  Total:\t0.3241 secs.\n  Slowest:\t0.0218 secs.\n  \
                    Requests/sec:\t30851.2\n\nResponse time histogram:\n\nLatency distribution:\n  \
                    10% in 0.0040 secs.\n  50% in 0.0078 secs.\n  99% in 0.0188 secs.\n  99.9% in \
                    0.0210 secs.\n";
        let figures = figures_of(text).expect("a summary");
        assert_eq!(
            (figures[0], figures[1].round(), figures[2].round()),
            (30851.2, 7800.0, 18800.0)
        );
        assert_eq!(figures_of(&format!("{text}Error distribution:\n  [3]\ttimeout")), None);
        assert_eq!(figures_of("Error: no endpoint"), None);
    }
}
