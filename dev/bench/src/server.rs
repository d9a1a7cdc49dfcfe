//! Starts and stops the compared servers, and reads their use of CPU, memory and disk.

use crate::frame;
use crate::java::Java;
use oxkeeper_testkit::Wait;
use oxkeeper_testkit::launcher::{self, Signal};
use std::fs;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A kind of server.
#[derive(Clone, Debug)]
pub enum ServerKind {
    Java(Java),
    Oxkeeper { binary: PathBuf, measures_lock_holds: bool },
    OtherBuild { binary: PathBuf, measures_lock_holds: bool },
    Echo { binary: PathBuf },
}

impl ServerKind {
    /// Parses a name of the command line: `java-<version>`, `oxkeeper`, `echo`, or the path of
    /// another build of Oxkeeper. Java runs with G1 and this heap, or without one with the default
    /// flags of its virtual machine.
    pub fn from_name(
        name: &str,
        oxkeeper: &Path,
        heap: Option<&str>,
        scratch: &Path,
    ) -> Result<Self, String> {
        match name {
            "oxkeeper" if oxkeeper.is_file() => {
                Ok(Self::Oxkeeper { binary: oxkeeper.to_path_buf(), measures_lock_holds: false })
            }
            "oxkeeper" => {
                Err(format!("{} does not exist: run cargo build --release", oxkeeper.display()))
            }
            "echo" => std::env::current_exe()
                .map(|binary| Self::Echo { binary })
                .map_err(|error| format!("own program: {error}")),
            _ if name.contains('/') && Path::new(name).is_file() => {
                Ok(Self::OtherBuild { binary: name.into(), measures_lock_holds: false })
            }
            _ => match name.strip_prefix("java-") {
                Some(version) => Java::fetch(version, heap, scratch).map(Self::Java),
                None => Err(format!(
                    "{name}: not java-<version>, oxkeeper, echo or the path of a program"
                )),
            },
        }
    }

    pub fn name(&self) -> String {
        match self {
            Self::Java(java) => format!("java-{}", java.version),
            Self::Oxkeeper { .. } => "oxkeeper".to_string(),
            Self::OtherBuild { binary, .. } => binary.display().to_string(),
            Self::Echo { .. } => "echo".to_string(),
        }
    }

    /// Returns the binary of an Oxkeeper build.
    pub fn oxkeeper_binary(&self) -> Option<&Path> {
        match self {
            Self::Oxkeeper { binary, .. } | Self::OtherBuild { binary, .. } => Some(binary),
            Self::Java(_) | Self::Echo { .. } => None,
        }
    }

    pub fn is_java(&self) -> bool {
        matches!(self, Self::Java(_))
    }

    pub fn is_echo(&self) -> bool {
        matches!(self, Self::Echo { .. })
    }

    /// Returns the same kind with another heap size, if it has one.
    pub fn with_heap(&self, heap: &str) -> Self {
        let mut kind = self.clone();
        if let Self::Java(java) = &mut kind {
            java.heap = Some(heap.to_owned());
        }
        kind
    }

    /// Returns the same kind, with servers of ours that report their longest holds in `mntr`. That
    /// costs them two system calls for each hold.
    pub fn with_lock_hold_metrics(&self) -> Self {
        let mut kind = self.clone();
        if let Self::Oxkeeper { measures_lock_holds, .. }
        | Self::OtherBuild { measures_lock_holds, .. } = &mut kind
        {
            *measures_lock_holds = true;
        }
        kind
    }

    /// Returns the command that starts the server with the directory's zoo.cfg.
    pub(crate) fn command(&self, server: &launcher::Server) -> io::Result<Command> {
        Ok(match self {
            Self::Java(java) => java.command(server)?,
            Self::Oxkeeper { binary, measures_lock_holds }
            | Self::OtherBuild { binary, measures_lock_holds } => {
                let mut command = Command::new(binary);
                command.envs(measures_lock_holds.then_some(("OXKEEPER_MEASURE_HOLDS", "1")));
                command.arg("-Dzookeeper.admin.enableServer=false").arg(server.config_path());
                command
            }
            Self::Echo { binary } => {
                let mut command = Command::new(binary);
                command
                    .arg("echo")
                    .arg("--port")
                    .arg(server.address.port().to_string())
                    .arg("--directory")
                    .arg(server.data_directory());
                command
            }
        })
    }
}

/// A temporary directory, removed when its last clone is dropped.
#[derive(Clone)]
pub struct ScratchDirectory(Arc<tempfile::TempDir>);

impl ScratchDirectory {
    pub fn new(parent: &Path) -> io::Result<Self> {
        fs::create_dir_all(parent)?;
        let directory = tempfile::Builder::new().prefix("oxkeeper-bench-").tempdir_in(parent)?;
        Ok(Self(Arc::new(directory)))
    }

    pub fn path(&self) -> &Path {
        self.0.path()
    }
}

/// A running server; killed when dropped.
pub struct Server {
    /// First, so that the process is killed before its directory is removed.
    inner: launcher::Server,
    pub kind: ServerKind,
    pub address: SocketAddr,
    pub directory: ScratchDirectory,
    pub started_at: Instant,
}

impl Server {
    /// Starts a server with default settings in an empty directory below `parent`, and waits until
    /// it answers.
    pub fn start(kind: &ServerKind, parent: &Path) -> io::Result<Self> {
        let mut server = Self::spawn(kind, ScratchDirectory::new(parent)?, "")?;
        server.wait_ready(Duration::from_secs(60))?;
        Ok(server)
    }

    /// Starts a server in a directory (its data is in `data`) with additional lines of zoo.cfg,
    /// without waiting.
    pub fn spawn(
        kind: &ServerKind,
        directory: ScratchDirectory,
        settings: &str,
    ) -> io::Result<Self> {
        let settings = format!("tickTime=2000\n4lw.commands.whitelist=*\n{settings}");
        let mut inner = launcher::Server::prepare(directory.path(), &settings)?;
        let mut command = kind.command(&inner)?;
        let started_at = Instant::now();
        inner.spawn(&mut command)?;
        Ok(Self { address: inner.address, inner, kind: kind.clone(), directory, started_at })
    }

    /// Waits until the server opens a session, and closes it.
    pub fn wait_ready(&mut self, time_limit: Duration) -> io::Result<()> {
        let mut session = self.first_session(time_limit)?;
        session.call(frame::close_session(0))?;
        Ok(())
    }

    /// Tries every half millisecond to open a session. A starting Java server may accept a connect
    /// request and never answer it, so attempts time out after 50 ms, later ones after longer.
    pub fn first_session(&mut self, time_limit: Duration) -> io::Result<BlockingSession> {
        let begin = Instant::now();
        let mut timeout = Duration::from_millis(50);
        loop {
            match BlockingSession::open_within(self.address, timeout) {
                Ok(session) => return Ok(session),
                Err(error) if begin.elapsed() > time_limit || !self.is_alive() => {
                    let tail = launcher::log_tail(&self.inner.log_path());
                    return Err(io::Error::new(
                        error.kind(),
                        format!(
                            "{} opened no session within {time_limit:?}: {error}; last output: {tail}",
                            self.kind.name()
                        ),
                    ));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    timeout = timeout.mul_f64(1.1)
                }
                Err(_) => std::thread::sleep(Duration::from_micros(500)),
            }
        }
    }

    pub fn pid(&self) -> u32 {
        self.inner.pid().expect("spawned")
    }

    /// CPU time of all threads so far, in steps of 10 ms.
    pub fn cpu(&self) -> Duration {
        process_cpu(self.pid()).unwrap_or_default()
    }

    /// Resident memory in bytes.
    pub fn memory(&self) -> u64 {
        resident_bytes(self.pid())
    }

    /// Returns whether the process is running.
    fn is_alive(&mut self) -> bool {
        self.inner.process().is_ok_and(|process| process.exit_status().is_none())
    }

    /// Kills the server with SIGKILL and returns its directory.
    pub fn kill(mut self) -> ScratchDirectory {
        self.inner.kill();
        self.directory
    }

    /// Stops the server with SIGTERM, or SIGKILL after 20 s, and returns its directory.
    pub fn stop(mut self) -> io::Result<ScratchDirectory> {
        let process = self.inner.process()?;
        process.signal(Signal::TERM)?;
        let _ = process.wait_for_exit(Wait::DEFAULT.within(Duration::from_secs(20)));
        Ok(self.kill())
    }
}

/// A session on a blocking socket, for preparations and for the first reply of a starting server.
pub struct BlockingSession {
    stream: TcpStream,
    xid: i32,
}

impl BlockingSession {
    pub fn open(address: SocketAddr) -> io::Result<Self> {
        Self::open_within(address, Duration::from_secs(20))
    }

    /// Opens a session; the error is `WouldBlock` if the reply does not arrive in time.
    pub fn open_within(address: SocketAddr, timeout: Duration) -> io::Result<Self> {
        let mut stream = TcpStream::connect_timeout(&address, Duration::from_secs(2))?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.write_all(&frame::connect(30_000))?;
        let response = read_frame(&mut stream)?;
        match response.get(4..8) {
            Some(timeout) if timeout != [0; 4] => {
                stream.set_read_timeout(Some(Duration::from_secs(20)))?;
                Ok(Self { stream, xid: 0 })
            }
            _ => Err(io::ErrorKind::ConnectionRefused.into()),
        }
    }

    /// Sends a request; returns the error code of its reply.
    pub fn call(&mut self, mut request: Vec<u8>) -> io::Result<i32> {
        self.xid += 1;
        frame::set_xid(&mut request, self.xid);
        self.stream.write_all(&request)?;
        let reply = read_frame(&mut self.stream)?;
        if reply.len() < 16 || reply[..4] != self.xid.to_be_bytes() {
            return Err(io::Error::other("unexpected reply"));
        }
        Ok(i32::from_be_bytes(reply[12..16].try_into().expect("4 bytes")))
    }

    /// Sends a ping, and waits for its reply.
    pub fn ping(&mut self) -> io::Result<()> {
        self.stream.write_all(&frame::ping())?;
        if !read_frame(&mut self.stream)?.starts_with(&frame::PING_XID.to_be_bytes()) {
            return Err(io::Error::other("unexpected reply"));
        }
        Ok(())
    }

    /// As `call`, but turns an error code into an error.
    pub fn call_ok(&mut self, request: Vec<u8>) -> io::Result<()> {
        match self.call(request)? {
            0 => Ok(()),
            code => Err(io::Error::other(format!("error {code} from the server"))),
        }
    }
}

fn read_frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut body = vec![0; u32::from_be_bytes(length) as usize & 0xff_ffff];
    stream.read_exact(&mut body)?;
    Ok(body)
}

fn kilobytes(status: &str, key: &str) -> u64 {
    status
        .lines()
        .find_map(|line| line.strip_prefix(key))
        .and_then(|rest| rest.split_whitespace().next())
        .and_then(|number| number.parse().ok())
        .unwrap_or(0)
}

/// Returns the resident memory of a process, or 0 if it has ended.
pub fn resident_bytes(pid: u32) -> u64 {
    status_bytes(pid, "VmRSS:")
}

/// Returns the most resident memory that a process has had since its start or
/// [`reset_peak_memory`].
pub fn peak_bytes(pid: u32) -> u64 {
    status_bytes(pid, "VmHWM:")
}

/// Lowers the peak of a process to its present resident memory.
pub fn reset_peak_memory(pid: u32) -> io::Result<()> {
    fs::write(format!("/proc/{pid}/clear_refs"), "5")
}

fn status_bytes(pid: u32, key: &str) -> u64 {
    kilobytes(&fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default(), key) * 1024
}

/// Returns the CPU time of a process, in steps of 10 ms.
pub fn process_cpu(pid: u32) -> io::Result<Duration> {
    let text = fs::read_to_string(format!("/proc/{pid}/stat"))?;
    ticks(&text)
        .map(|ticks| Duration::from_millis(ticks * 10))
        .ok_or_else(|| io::ErrorKind::InvalidData.into())
}

/// Returns the bytes that all processes have written to the block device of a directory, if it has
/// one. A process's own counter would miss the file system's journal.
pub fn device_written_bytes(directory: &Path) -> Option<u64> {
    let device = fs::metadata(directory).ok()?.dev();
    let name = format!("{}:{}", rustix::fs::major(device), rustix::fs::minor(device));
    let stat = fs::read_to_string(format!("/sys/dev/block/{name}/stat")).ok()?;
    let sectors: u64 = stat.split_whitespace().nth(6)?.parse().ok()?;
    Some(sectors * 512)
}

/// Returns the ticks that all processors have spent on programs (or that the host has taken), and
/// all ticks, since boot.
pub fn machine_cpu() -> (u64, u64) {
    machine_ticks(&fs::read_to_string("/proc/stat").unwrap_or_default())
}

/// Returns the share of the machine that was busy since a reading of [`machine_cpu`], less the CPU
/// time that is `accounted` for.
pub fn other_cpu_percent((busy_before, total_before): (u64, u64), accounted: Duration) -> f64 {
    let (busy, total) = machine_cpu();
    // In ticks of 10 ms, the unit of /proc.
    let others = (busy - busy_before) as f64 - accounted.as_secs_f64() * 100.0;
    others.max(0.0) * 100.0 / (total - total_before).max(1) as f64
}

/// Waits for the write-back of all files, and then for up to 30 s until the processors are idle.
/// A JIT compiler continues after the load that has started it.
pub(crate) fn wait_for_idle_machine() -> io::Result<()> {
    const INTERVAL: Duration = Duration::from_millis(200);
    const MAX_INTERVALS: usize = 150;
    const MAX_BUSY_PERCENT: f64 = 15.0;

    rustix::fs::sync();
    for _ in 0..MAX_INTERVALS {
        let before = machine_cpu();
        std::thread::sleep(INTERVAL);
        if other_cpu_percent(before, Duration::ZERO) <= MAX_BUSY_PERCENT {
            return Ok(());
        }
    }
    Err(io::Error::other("the machine is not idle"))
}

/// Parses the first line of /proc/stat: user, nice, system, idle, iowait, irq, softirq, steal
/// (guest time is within user).
fn machine_ticks(stat: &str) -> (u64, u64) {
    let fields = stat.lines().next().unwrap_or_default().split_whitespace().skip(1).take(8);
    let ticks: Vec<u64> = fields.filter_map(|field| field.parse().ok()).collect();
    let total: u64 = ticks.iter().sum();
    // Excludes interrupts, which come mostly from the load's own traffic.
    let busy = [0, 1, 2, 7].iter().filter_map(|field| ticks.get(*field)).sum();
    (busy, total)
}

/// Adds fields 14 and 15 of /proc/<pid>/stat. The name may contain anything and ends at the last
/// parenthesis.
fn ticks(stat: &str) -> Option<u64> {
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
    Some(fields.next()?.parse::<u64>().ok()? + fields.next()?.parse::<u64>().ok()?)
}

/// Measures the median time of 200 fdatasyncs, each after 4 KiB appended to a file below `parent`.
pub fn disk_sync_p50(parent: &Path) -> io::Result<Duration> {
    let scratch = ScratchDirectory::new(parent)?;
    let mut file = fs::File::create(scratch.path().join("sync"))?;
    let mut times = Vec::new();
    for _ in 0..200 {
        file.write_all(&[7; 4096])?;
        let begin = Instant::now();
        file.sync_data()?;
        times.push(begin.elapsed());
    }
    times.sort();
    Ok(times[times.len() / 2])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_and_memory_are_parsed_from_proc_files() {
        let stat = "42 (a (b) c) S 1 42 42 0 -1 4194560 1 2 3 4 150 25 6 7 20 0 30 0 99";
        assert_eq!(ticks(stat), Some(175));
        assert_eq!(kilobytes("Name:\tx\nVmHWM:\t  2048 kB\nVmRSS:\t    12 kB\n", "VmRSS:"), 12);
        assert_eq!(machine_ticks("cpu  10 1 5 100 7 2 3 4 9 9\ncpu0 1 1"), (20, 132));
        assert!(process_cpu(std::process::id()).is_ok());
    }

    #[test]
    fn a_scratch_directory_is_removed_when_dropped() {
        let scratch = ScratchDirectory::new(&std::env::temp_dir()).unwrap();
        let path = scratch.path().to_path_buf();
        fs::create_dir(path.join("inner")).unwrap();
        fs::write(path.join("inner/file"), "x").unwrap();
        let copy = ScratchDirectory::new(&std::env::temp_dir()).unwrap();
        oxkeeper_testkit::copy_directory(&path, copy.path()).unwrap();
        assert_eq!(fs::read_to_string(copy.path().join("inner/file")).unwrap(), "x");
        drop(scratch);
        assert!(!path.exists());
    }
}
