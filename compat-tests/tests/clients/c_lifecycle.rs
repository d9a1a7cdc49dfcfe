//! The life of a handle: fork, daemon, signals, memory, exceptions, DNS outages, probes and timeouts.

use std::process::Command;
use std::time::Duration;

use oxkeeper_compat_tests::clients::c_library::{
    Implementation, Threading, command_with_library, compile, compile_static, output,
    output_within, tsan_command_with_installed_library, under_valgrind,
};
use oxkeeper_compat_tests::servers::subject::{Options, Server, Subject, TemporaryDirectory};

/// Less than the program's session timeout, so that an expiry cannot pass for a close.
const TIMEOUT: Duration = Duration::from_secs(55);

fn run(mut command: Command) {
    let server = Server::start(Subject::Oxkeeper, &Options::test_defaults());
    let (code, text) = output_within(command.arg(server.address().to_string()), TIMEOUT);
    assert_eq!(code, 0, "{text}");
}

#[test]
fn handle_lifecycle_is_clean_under_valgrind() {
    let program = compile("lifecycle.cc", Threading::Multi, Implementation::Oxkeeper, &[]);
    run(under_valgrind(&program.path, Threading::Multi));
}

#[test]
fn handle_lifecycle_is_clean_under_thread_sanitizer() {
    let program =
        compile("lifecycle.cc", Threading::Multi, Implementation::Oxkeeper, &["-fsanitize=thread"]);
    run(tsan_command_with_installed_library(&program.path));
}

/// Exceptions need the unwinding support of Rust, of which the program then has two copies.
#[test]
fn static_library_works_beside_another_rust_library() {
    let directory = TemporaryDirectory::new();
    let (source, other) = (directory.path.join("other.rs"), directory.path.join("libother.a"));
    std::fs::write(&source, r#"#[no_mangle] pub extern "C" fn other() { println!(); }"#)
        .expect("written");
    output(Command::new("rustc").arg("--crate-type=staticlib").arg(source).arg("-o").arg(&other));
    let flags = ["-Wl,--undefined=other,--strip-debug", other.to_str().expect("text")];
    let program = compile_static("lifecycle.cc", Threading::Single, &flags);
    run(under_valgrind(&program.path, Threading::Single));
}

fn run_with_both_libraries(source: &str) {
    for threading in Threading::BOTH {
        let program = compile(source, threading, Implementation::Oxkeeper, &[]);
        run(command_with_library(&program.path, threading, Implementation::Oxkeeper));
    }
}

#[test]
fn signal_handler_closes_handles_while_a_request_is_sent() {
    run_with_both_libraries("signals.cc");
}

#[test]
fn idle_handle_frees_its_buffers() {
    run_with_both_libraries("buffers.cc");
}

#[test]
fn edge_triggered_loop_works_with_both_libraries() {
    for implementation in [Implementation::Apache, Implementation::Oxkeeper] {
        let program = compile("edge_triggered.cc", Threading::Single, implementation, &[]);
        for case in ["replies", "waits"] {
            let mut command =
                command_with_library(&program.path, Threading::Single, implementation);
            let (code, text) = output_within(command.arg(case), TIMEOUT);
            assert_eq!(code, 0, "{implementation:?}, {case}: {text}");
        }
    }
}

#[test]
fn large_replies_are_intact_aligned_and_terminated() {
    run_with_both_libraries("large_replies.cc");
}
