//! Runs the C library while servers are killed and restarted at random: no completion is lost or
//! repeated, and no watch or memory is lost. `OXKEEPER_FIRE_SECONDS` and `OXKEEPER_FIRE_HANDLES`
//! set duration and size.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use oxkeeper_compat_tests::clients::c_library::{
    Implementation, Threading, command_with_library, compile, compile_with_thread_sanitizer,
    tsan_command,
};
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject};
use oxkeeper_testkit::{ChildGuard, rng};

fn number(variable: &str, default: u64) -> u64 {
    std::env::var(variable).ok().map_or(default, |text| text.parse().expect("a number"))
}

#[test]
fn c_clients_survive_server_kills() {
    let program = compile(
        "fire.c",
        Threading::Multi,
        Implementation::Oxkeeper,
        &["-fsanitize=address", "-fno-omit-frame-pointer"],
    );
    run_during_kills(
        command_with_library(&program.path, Threading::Multi, Implementation::Oxkeeper),
        number("OXKEEPER_FIRE_SECONDS", 8),
    );
}

#[test]
fn server_kills_cause_no_data_races_in_the_c_library() {
    let program = compile_with_thread_sanitizer("fire.c");
    run_during_kills(tsan_command(&program.path), number("OXKEEPER_FIRE_SECONDS", 5));
}

fn run_during_kills(mut command: Command, seconds: u64) {
    let handles = number("OXKEEPER_FIRE_HANDLES", 20);
    let options = Options::test_defaults().line("maxClientCnxns", "0");
    let mut server = Server::start(Subject::Oxkeeper, &options);
    let mut random = rng();
    // An unused port, so that the list always contains another server.
    command
        .arg(format!("{},127.0.0.1:1", server.address()))
        .args([handles.to_string(), seconds.to_string()]);
    let child = ChildGuard::spawn(
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()),
    );
    let deadline = Instant::now() + Duration::from_secs(seconds);
    let mut kills = 0;
    while Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(200 + random.u64(..1500)));
        server.kill();
        std::thread::sleep(Duration::from_millis(random.u64(..500)));
        server.spawn();
        server.wait_until_serving();
        kills += 1;
    }
    let output = child.wait_with_output().expect("waitable");
    let text = format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    println!("{kills} kills, {handles} handles: {text}");
    assert!(output.status.success(), "{}:\n{text}", output.status);
    assert!(kills >= 2 && text.contains(" lost 0"), "{kills} kills:\n{text}");
}
