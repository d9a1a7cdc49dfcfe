//! Debian's ClickHouse with a replicated table, which is read-only while ZooKeeper has not renewed
//! a lost session. One writer inserts all the time.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use super::{free_port, spawn, wait_until, write};

const PROGRAM: &str = "/usr/sbin/clickhouse-server";
const TABLE: &str = "CREATE TABLE load (day Date, number UInt64) ENGINE = \
                     ReplicatedMergeTree('/clickhouse/load', 'one', day, number, 8192)";

pub(super) fn run(
    scratch: &Path,
    hosts: &str,
    kill_leader: &mut dyn FnMut() -> Result<(), String>,
) -> Result<(), String> {
    install()?;
    let port = free_port()?;
    let directory = scratch.join("clickhouse");
    write(&directory.join("config.xml"), &configuration(&directory, port, free_port()?, hosts))?;
    write(&directory.join("users.xml"), USERS)?;
    let mut command = Command::new(PROGRAM);
    command.arg(format!("--config-file={}", directory.join("config.xml").display()));
    let _server = spawn(command, scratch, "clickhouse")?;
    wait_until("ClickHouse answers", || query(port, "SELECT 1").ok())?;
    query(port, TABLE)?;
    let (is_over, inserted) = (AtomicBool::new(false), AtomicU64::new(0));
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| insert(port, &inserted, &is_over));
        let first_inserts = wait_until("rows are inserted", || {
            (inserted.load(Ordering::Relaxed) >= 20 || writer.is_finished()).then_some(())
        });
        let killed = first_inserts.and_then(|()| kill_leader());
        is_over.store(true, Ordering::Relaxed);
        writer.join().expect("the writer does not panic").and(killed)
    })?;
    let inserted = inserted.into_inner();
    let state = query(port, "SELECT is_readonly, is_session_expired FROM system.replicas")?;
    let found = query(port, "SELECT count() FROM load")?;
    println!(
        "{inserted} rows inserted, {} found; read-only, session expired: {}",
        found.trim(),
        state.trim()
    );
    match (state.trim(), found.trim() == inserted.to_string()) {
        ("0\t0", true) => Ok(()),
        _ => Err("the table is read-only or incomplete".to_owned()),
    }
}

fn install() -> Result<(), String> {
    if Path::new(PROGRAM).exists() {
        return Ok(());
    }
    crate::process::execute(Command::new("apt-get").args(["-qq", "update"]))?;
    let mut install = Command::new("apt-get");
    // In the runlevel of a single user no service is started.
    install.env("DEBIAN_FRONTEND", "noninteractive").env("RUNLEVEL", "1");
    crate::process::execute(install.args([
        "-qq",
        "-y",
        "--no-install-recommends",
        "install",
        "clickhouse-server",
    ]))
}

/// Inserts a row every 20 ms and counts them.
fn insert(port: u16, inserted: &AtomicU64, is_over: &AtomicBool) -> Result<(), String> {
    while !is_over.load(Ordering::Relaxed) {
        let number = inserted.load(Ordering::Relaxed);
        query(port, &format!("INSERT INTO load VALUES ('2026-01-01', {number})"))
            .map_err(|error| format!("row {number}: {error}"))?;
        inserted.store(number + 1, Ordering::Relaxed);
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}

/// Sends a query over HTTP and returns the answer.
fn query(port: u16, text: &str) -> Result<String, String> {
    let exchange = || {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        stream.set_read_timeout(Some(Duration::from_secs(60)))?;
        write!(stream, "POST / HTTP/1.0\r\nContent-Length: {}\r\n\r\n{text}", text.len())?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).map(|_| answer)
    };
    let answer = exchange().map_err(|error: std::io::Error| error.to_string())?;
    match answer.split_once("\r\n\r\n") {
        Some((head, body))
            if head.lines().next().is_some_and(|status| status.contains(" 200 ")) =>
        {
            Ok(body.to_owned())
        }
        _ => Err(answer),
    }
}

fn configuration(directory: &Path, port: u16, tcp_port: u16, hosts: &str) -> String {
    let node = |host: &str| {
        let (host, port) = host.split_once(':').unwrap_or((host, "2181"));
        format!("<node><host>{host}</host><port>{port}</port></node>")
    };
    let nodes: String = hosts.split(',').map(node).collect();
    let directory = directory.display();
    format!(
        "<yandex><logger><level>information</level><console>1</console></logger><listen_host>127.\
         0.0.1</listen_host><http_port>{port}</http_port><tcp_port>{tcp_port}</\
         tcp_port><path>{directory}/data/</path><tmp_path>{directory}/tmp/</\
         tmp_path><users_config>{directory}/users.xml</users_config><default_profile>default</\
         default_profile><default_database>default</default_database><mark_cache_size>10000000</\
         mark_cache_size><zookeeper>{nodes}</zookeeper></yandex>\n"
    )
}

const USERS: &str = "<yandex><profiles><default/></profiles><quotas><default/></\
                     quotas><users><default><password/><networks><ip>127.0.0.1</ip></\
                     networks><profile>default</profile><quota>default</quota></default></users></\
                     yandex>\n";
