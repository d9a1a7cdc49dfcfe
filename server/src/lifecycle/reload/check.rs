//! The pre-reload check: runs the new binary as a child process to verify that it could take over,
//! because a failure after the exec cannot be undone.
//!
//! The child gets the server's original arguments, and a description of the running server on
//! standard input. It runs the startup checks without writing any file, and prints its verdict.
//! Both messages are JSON, and later releases may only add fields.

use super::launch_context::{Executable, exec_refusal};
use super::{
    Refusal, SignalRequests, certificates, ensemble, handoff, ports, tls_import, unlisted,
};
use crate::preflight::{self, Finding};
use oxkeeper_config::args::Request;
use oxkeeper_config::ports::{ADMIN, ConfiguredPort, SECURE_CLIENTS};
use oxkeeper_config::{LoadedConfig, ServerConfig};
use oxkeeper_kernel::exec::memory_file;
use oxkeeper_replica::reload;
use oxkeeper_server_node::clients::line_ports;
use oxkeeper_server_node::disk::recovery::check_lone_start;
use oxkeeper_server_node::dispatch::secure_port::SecurePortFailure;
use oxkeeper_server_runtime::sasl::kerberos_watch;
use oxkeeper_server_runtime::system::clock;
use oxkeeper_server_runtime::tls::ClientContext;
use oxkeeper_zab::Config;
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Value, json};
use std::fs::File;
use std::io::{self, Read as _, Seek as _, Write as _};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, ExitStatus};
use std::time::{Duration, Instant};

/// Prefix of the output line that holds the verdict.
const VERDICT_PREFIX: &str = "oxkeeper-reload-verdict ";
/// The timeout for the check. It is long because the child may wait for a name server and a KDC.
const TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(2);
const MAX_OUTPUT_BYTES: u64 = 1 << 20;
/// How much of the child's output to quote if it has no verdict.
const QUOTED_CHARACTERS: usize = 300;

/// Builds the child's input. `content` is the current zoo.cfg, `bound_ports` are the listening
/// sockets, and `members` is the active membership, which a reconfiguration may have changed.
pub(super) fn build_input(
    config: &ServerConfig,
    members: &Config,
    content: Option<&[u8]>,
    bound_ports: &[(&str, SocketAddr)],
) -> Value {
    let bound_ports =
        bound_ports.iter().map(|(option, address)| json!([option, address.to_string()]));
    let election = config.ensemble.as_ref().map(|own| ensemble::election_ports(own, members));
    // Other releases read these keys, so they must not be renamed. `state` and `parcel` are the
    // format versions of the session state and of the process-level state.
    json!({
        "state": reload::VERSION,
        "parcel": handoff::VERSION,
        "content": content.map(handoff::to_base64),
        "kerberos": kerberos_watch::export(),
        "fixed": immutable_settings(config),
        "ports": bound_ports.collect::<Vec<_>>(),
        "election_ports": election,
        "quorum_chains": certificates::active_chains(),
        "verifies_hostnames": certificates::verifies_hostnames(config),
        "admits_unlisted": unlisted::are_admitted(config),
    })
}

/// Lists the settings that only a restart can change, as `[label, value]` pairs. Other releases
/// compare the labels and rely on the order, so neither may change.
fn immutable_settings(config: &ServerConfig) -> Value {
    let canonical = |path: &Path| path.canonicalize().unwrap_or(path.into()).display().to_string();
    let my_id = config.ensemble.as_ref().map(|ensemble| ensemble.my_id.0.to_string());
    json!([
        ["the mode", if my_id.is_some() { "ensemble" } else { "standalone" }],
        ["dataDir", canonical(&config.data_dir)],
        ["dataLogDir", canonical(&config.data_log_dir)],
        ["myid", my_id.unwrap_or_default()],
    ])
}

/// Runs the new binary's check on this input. Returns its answer about TLS connections, which is
/// `null` if it cannot import them.
pub(super) fn run_new_binary(
    binary: &Executable<'_>,
    check_input: &Value,
    signal_requests: &mut SignalRequests,
) -> Result<Value, Refusal> {
    let broken = |problem: String| {
        Refusal::Broken(format!("the binary {} {problem}", binary.path.display()))
    };
    let (mut command, mut output) = prepare_command(binary, check_input)
        .map_err(|error| Refusal::Restart(format!("cannot create an in-memory file: {error}")))?;
    let spawned = command.process_group(0).spawn();
    let mut child = spawned.map_err(|error| exec_refusal(binary.path, &error))?;

    let exit_result = wait(&mut child, &output, signal_requests);
    if exit_result.is_err() {
        // Kill the whole group, in case the binary is a wrapper script.
        let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
        let _ = child.wait();
    }
    let status = exit_result.map_err(|problem| problem.map_or(Refusal::Stopped, broken))?;

    let mut bytes = Vec::new();
    let _ = output.rewind().and_then(|()| output.take(MAX_OUTPUT_BYTES).read_to_end(&mut bytes));
    read_verdict(&String::from_utf8_lossy(&bytes), status).map_err(|problem| match problem {
        CheckFailure::Refusal(refusal) => refusal,
        CheckFailure::NoVerdict(problem) => broken(problem),
    })
}

/// Returns the child's command, and the file that gets its output. Unlike pipes, files cannot block
/// either process.
fn prepare_command(binary: &Executable<'_>, check_input: &Value) -> io::Result<(Command, File)> {
    let mut input = memory_file()?;
    let output = memory_file()?;
    input.write_all(check_input.to_string().as_bytes())?;
    input.rewind()?;

    let mut command = binary.check_command();
    command.stdin(input).stdout(output.try_clone()?).stderr(output.try_clone()?);
    Ok((command, output))
}

/// Waits for the child and returns its exit status, if known. The error describes its misbehaviour,
/// or is `None` if the server is shutting down.
fn wait(
    child: &mut Child,
    output: &File,
    signal_requests: &mut SignalRequests,
) -> Result<Option<ExitStatus>, Option<String>> {
    let started = Instant::now();
    loop {
        match child.try_wait() {
            Ok(None) => {}
            // The status is lost if this process was started with SIGCHLD ignored.
            exit_result => return Ok(exit_result.ok().flatten()),
        }

        if signal_requests.stop_reason().is_some() {
            return Err(None);
        }
        if started.elapsed() > TIMEOUT {
            return Err(Some(format!(
                "did not finish the pre-reload check within {} s",
                TIMEOUT.as_secs()
            )));
        }
        if output.metadata().is_ok_and(|file| file.len() > MAX_OUTPUT_BYTES) {
            return Err(Some("printed too much output during the pre-reload check".to_owned()));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Why a child's output does not allow the reload.
#[derive(Debug, PartialEq, Eq)]
enum CheckFailure {
    Refusal(Refusal),
    /// The child printed no verdict. The text describes what happened instead.
    NoVerdict(String),
}

fn read_verdict(output: &str, status: Option<ExitStatus>) -> Result<Value, CheckFailure> {
    let line = output.lines().rev().find_map(|line| line.strip_prefix(VERDICT_PREFIX));
    let verdict: Value = line.and_then(|line| serde_json::from_str(line).ok()).unwrap_or_default();
    let reason = || verdict["reason"].as_str().unwrap_or_default().to_owned();
    match verdict["verdict"].as_str().filter(|_| status.is_none_or(|status| status.success())) {
        Some("good") => return Ok(verdict["tls"].clone()),
        Some("broken") => return Err(CheckFailure::Refusal(Refusal::Broken(reason()))),
        Some(_) => return Err(CheckFailure::Refusal(Refusal::Restart(reason()))),
        None => {}
    }

    let status = status.map_or(String::new(), |status| format!(" ({status})"));
    let quoted: String = output.trim().chars().take(QUOTED_CHARACTERS).collect();
    let quoted = if quoted.is_empty() { quoted } else { format!(": {quoted:?}") };
    Err(CheckFailure::NoVerdict(format!(
        "is corrupt or is not Oxkeeper: the pre-reload check returned no result{status}{quoted}"
    )))
}

/// The child's entry point: reads the input and prints the verdict.
pub(crate) fn check_in_child(request: Request) {
    let started = Instant::now();
    // Parsing from a reader takes a call per byte, which is slow with many certificate chains.
    let input = io::read_to_string(io::stdin().lock()).unwrap_or_default();
    let check_input: Value = serde_json::from_str(&input).unwrap_or_default();

    let verdict = match validate(request, &check_input) {
        Ok(config) => {
            let tls = tls_import::check_chains(&config, &check_input["tls"], started);
            json!({"verdict": "good", "tls": tls})
        }
        Err(Refusal::Broken(reason)) => json!({"verdict": "broken", "reason": reason}),
        Err(refusal) => json!({"verdict": "restart", "reason": refusal.to_string()}),
    };
    println!("\n{VERDICT_PREFIX}{verdict}");
}

/// Returns the new configuration if this binary could take over with it.
fn validate(mut request: Request, check_input: &Value) -> Result<ServerConfig, Refusal> {
    request.content = handoff::from_base64(&check_input["content"]);
    let LoadedConfig { config, .. } =
        oxkeeper_config::load(&request).map_err(|error| Refusal::Broken(error.message))?;
    config.apply_address_preference();

    // Check for startup errors first. The later checks advise a restart when they fail, which is
    // good advice only if the server can start.
    check_start(&config, check_input).map_err(Refusal::Broken)?;
    check_state_format(check_input)?;
    check_immutable_settings(&config, check_input)?;
    Ok(config)
}

fn check_state_format(check_input: &Value) -> Result<(), Refusal> {
    let version = |name: &str| check_input[name].as_u64().and_then(|number| number.try_into().ok());
    if version("state") != Some(reload::VERSION) || version("parcel") != Some(handoff::VERSION) {
        return Err(Refusal::Restart(format!(
            "the new binary does not support this server's reload state format (version {}.{})",
            check_input["state"], check_input["parcel"]
        )));
    }
    Ok(())
}

fn check_immutable_settings(config: &ServerConfig, check_input: &Value) -> Result<(), Refusal> {
    let new_settings = immutable_settings(config);
    let mut pairs =
        handoff::as_array(&check_input["fixed"]).iter().zip(handoff::as_array(&new_settings));
    let Some((old, new)) = pairs.find(|(old, new)| old != new) else {
        return Ok(());
    };

    // Each setting is a `[label, value]` pair.
    let name = new[0].as_str().unwrap_or_default();
    Err(Refusal::Restart(format!(
        "{name} has changed from {} to {}, which requires a restart",
        old[1], new[1]
    )))
}

/// Runs the checks of a startup, as far as they can run beside the running server.
fn check_start(config: &ServerConfig, check_input: &Value) -> Result<(), String> {
    let port = |port: &Value| Some((port[0].as_str()?.to_owned(), port[1].as_str()?.parse().ok()?));
    let bound_ports: Vec<(String, SocketAddr)> =
        handoff::as_array(&check_input["ports"]).iter().filter_map(port).collect();
    // An ensemble member can start without its AdminServer, but a reload must not lose a working
    // one.
    let needs_admin =
        config.ensemble.is_none() || bound_ports.iter().any(|(option, _)| option == ADMIN);

    config.check_directories().map_err(|error| error.message)?;
    check_lone_start(config, clock::now()).map_err(|error| error.message)?;
    kerberos_watch::check_reload(config, &check_input["kerberos"])?;
    for finding in preflight::check_startup_files(config) {
        match finding {
            Finding::Failed(failure) => return Err(failure.message),
            Finding::Warning(message) if needs_admin => return Err(message),
            Finding::Warning(_) | Finding::Passed(_) => {}
        }
    }
    let was_verifying = check_input["verifies_hostnames"] == true;
    certificates::check(config, &check_input["quorum_chains"], was_verifying)?;

    check_ports(config, check_input, bound_ports, needs_admin)?;
    unlisted::check(config, check_input)?;
    ensemble::check_leader(config, &check_input["leader"])
}

/// Checks that the new binary can bind its ports. `bound_ports` are those of the running server.
fn check_ports(
    config: &ServerConfig,
    check_input: &Value,
    mut bound_ports: Vec<(String, SocketAddr)>,
    needs_admin: bool,
) -> Result<(), String> {
    let mut wanted = config.configured_ports();
    wanted.retain(|wanted| wanted.option != ADMIN || needs_admin);

    // A server can start without the TLS port of its `server.N` line, but a reload must not lose a
    // working one.
    if bound_ports.iter().any(|(option, _)| option == SECURE_CLIENTS)
        && let Some(prepared) =
            line_ports::prepare_configured_port(config, &ClientContext::default())
    {
        let address = prepared.map_err(|SecurePortFailure { port, reason }| {
            format!("cannot serve the TLS port {port} of this server's server.N line: {reason}")
        })?;
        wanted.push(ConfiguredPort { option: SECURE_CLIENTS, address });
    }

    bound_ports.extend(ensemble::bound_election_ports(check_input));
    match &config.ensemble {
        Some(ensemble) => ensemble::check_ports(ensemble, &wanted, &bound_ports),
        None => ports::check_bindable(&wanted, &bound_ports),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::ExitStatusExt as _;

    #[test]
    fn reload_requires_the_new_binary_to_pass_its_check_and_exit_cleanly() {
        let (success, crash) = (Some(ExitStatus::from_raw(0)), Some(ExitStatus::from_raw(11)));
        let good = format!("noise\n{VERDICT_PREFIX}{{\"verdict\":\"good\"}}\n");
        assert_eq!(read_verdict(&good, success), Ok(Value::Null));
        assert_eq!(read_verdict(&good, None), Ok(Value::Null));
        for (output, status) in
            [(&*good, crash), ("", success), (VERDICT_PREFIX, success), ("hi", None)]
        {
            assert!(
                matches!(read_verdict(output, status), Err(CheckFailure::NoVerdict(_))),
                "{output}"
            );
        }
        let later = format!("{VERDICT_PREFIX}{{\"verdict\":\"unheard of\",\"reason\":\"why\"}}");
        let refusal = Refusal::Restart("why".to_owned());
        assert_eq!(read_verdict(&later, success), Err(CheckFailure::Refusal(refusal)));
    }
}
