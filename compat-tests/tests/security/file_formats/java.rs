//! The JVMs that answer for all tests of file formats: `Readers.java`.

use oxkeeper_compat_tests::servers::subject::{Subject, class_path};
use oxkeeper_compat_tests::support::jdk::jdk_command;
use oxkeeper_testkit::jdk_17_program;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::{LazyLock, Mutex};

static JAVA: LazyLock<Mutex<Child>> = LazyLock::new(|| start(jdk_command("java")));
static JAVA_17: LazyLock<Mutex<Child>> =
    LazyLock::new(|| start(jdk_command(jdk_17_program("java"))));

/// The JVM exits at the end of its input, which is when this process exits.
fn start(mut command: Command) -> Mutex<Child> {
    command
        .args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dknown=yes", "-Dempty="])
        .arg("--add-exports=java.security.jgss/sun.security.krb5=ALL-UNNAMED")
        .args(["-cp", &class_path(Subject::Java39)])
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/security/file_formats/Readers.java"));
    Mutex::new(command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("java"))
}

pub(super) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns Java's answer, or its exception.
pub(super) fn call_java(request: &[&str]) -> Result<Vec<String>, String> {
    call(&JAVA, request)
}

/// Works like [`call_java`], where later JDKs differ from JDK 17, which Oxkeeper follows.
pub(super) fn call_java_17(request: &[&str]) -> Result<Vec<String>, String> {
    call(&JAVA_17, request)
}

fn call(jvm: &Mutex<Child>, request: &[&str]) -> Result<Vec<String>, String> {
    let mut java = jvm.lock().expect("a JVM that answers");
    let fields: Vec<String> = request.iter().map(|field| hex(field.as_bytes())).collect();
    writeln!(java.stdin.as_mut().expect("piped"), "{}", fields.join(",")).expect("a request");
    // Other lines are Java's log, and nothing follows an answer.
    let mut lines =
        BufReader::new(java.stdout.as_mut().expect("piped")).lines().map_while(Result::ok);
    let line = lines.find(|line| line.starts_with('=')).expect("an answer");
    let text = |field: &str| {
        let byte = |at| u8::from_str_radix(&field[at..at + 2], 16).expect("hexadecimal");
        String::from_utf8((0..field.len()).step_by(2).map(byte).collect()).expect("UTF-8")
    };
    let mut response: Vec<String> = line[1..].split(',').map(text).collect();
    if response[0] == "refused" { Err(response.remove(1)) } else { Ok(response) }
}
