//! Process exit while other threads still use the GSSAPI library.
//!
//! Not every system has the library, so these tests are ignored. CI installs it and runs the
//! ignored tests with `kerberos` in their names.

use oxkeeper_kerberos::{Initiator, Kerberos};
use oxkeeper_sasl::KerberosLogin;
use std::io::Read;
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::mpsc::channel;

/// The child's work; unset in the test itself.
const WORK: &str = "OXKEEPER_TEST_WORK";

/// Runs a test of this file as a process of its own. Returns its exit code and what it has written
/// to standard error.
fn run(work: &str, configuration: &str) -> (Option<i32>, String) {
    let file = PathBuf::from(env!("CARGO_TARGET_TMPDIR"))
        .join(format!("krb5-{}-{work}.conf", std::process::id()));
    std::fs::write(&file, configuration).expect("krb5.conf");
    let child = Command::new(std::env::current_exe().expect("this program"))
        .args(["--exact", "child_process_exits_during_gssapi_calls", "--ignored", "--nocapture"])
        .env("KRB5_CONFIG", &file)
        .env(WORK, work)
        .stdout(Stdio::null())
        .output()
        .expect("a child");
    (child.status.code(), String::from_utf8_lossy(&child.stderr).into_owned())
}

/// Not a test by itself: exits with code 7 while its threads are at work.
#[test]
#[ignore = "the other tests run it as their child process"]
fn child_process_exits_during_gssapi_calls() {
    let work = std::env::var(WORK).expect("the parent names the work");
    let kerberos = Kerberos::load().expect("the library");
    let (ready, is_ready) = channel();
    match work.as_str() {
        "busy" => {
            for _ in 0..4 {
                let ready = ready.clone();
                std::thread::spawn(move || {
                    loop {
                        // The library has work at the end of each thread, too.
                        let short = std::thread::spawn(move || {
                            for _ in 0..5 {
                                drop(kerberos.default_realm());
                            }
                        });
                        let _ = ready.send(short.join());
                    }
                });
            }
            for _ in 0..20 {
                is_ready.recv().expect("a thread").expect("no panic");
            }
        }
        _ => {
            // Waits for a KDC that takes the connection and says nothing.
            let kdc = TcpListener::bind("127.0.0.1:0").expect("a free port");
            let port = kdc.local_addr().expect("it is bound").port();
            let file = std::env::var("KRB5_CONFIG").expect("the configuration");
            let text = std::fs::read_to_string(&file)
                .expect("krb5.conf")
                .replace("PORT", &port.to_string());
            std::fs::write(&file, text).expect("krb5.conf");
            std::thread::spawn(move || {
                initiator(kerberos).context("zookeeper", "localhost").map(drop)
            });
            let (mut stream, _) = kdc.accept().expect("the library asks");
            stream.read_exact(&mut [0; 4]).expect("a question");
        }
    }
    std::process::exit(7);
}

fn initiator(kerberos: Kerberos) -> Initiator {
    let keytab = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/tickets/zookeeper.keytab").to_owned();
    let principal = Some("zookeeper/localhost@TEST.LOCAL".to_owned());
    kerberos
        .initiator(&KerberosLogin { principal, keytab: Some(keytab), ..KerberosLogin::default() })
        .expect("a login")
}

/// The library's own exit handlers destroy its locks, after which a call aborts the process.
#[test]
#[ignore = "needs libgssapi_krb5"]
fn process_exits_cleanly_while_threads_use_kerberos() {
    for _ in 0..30 {
        assert_eq!(
            run("busy", "[libdefaults]\n default_realm=TEST.LOCAL\n"),
            (Some(7), String::new())
        );
    }
}

#[test]
#[ignore = "needs libgssapi_krb5"]
fn unresponsive_kerberos_server_does_not_delay_exit() {
    let configuration = "[libdefaults]\n default_realm=TEST.LOCAL\n dns_lookup_kdc=false\n \
                         rdns=false\n dns_canonicalize_hostname=false\n \
                         udp_preference_limit=1\n[realms]\n TEST.LOCAL = {\n  \
                         kdc=127.0.0.1:PORT\n }\n";
    assert_eq!(run("waiting", configuration), (Some(7), String::new()));
}
