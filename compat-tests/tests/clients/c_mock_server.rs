//! Runs the C library against a simulated server that sends split replies, garbage, floods and
//! refusals, or nothing. Each case lists the server's behaviour, the program's actions, and the
//! expected output.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use oxkeeper_compat_tests::cases;
use oxkeeper_compat_tests::clients::c_library::{
    Implementation, Threading, command_with_library, compile, compile_with_thread_sanitizer,
    output, output_within, tsan_command, under_valgrind,
};
use oxkeeper_testkit::{Rng, is_soak};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Operation codes.
const PING: i32 = 11;
const CLOSE: i32 = -11;

/// The server's side of a connection.
struct MockConnection {
    stream: TcpStream,
    /// Number of bytes in each write.
    chunk_size: usize,
}

impl MockConnection {
    /// Receives the client's next frame; `None` when it has disconnected.
    fn read_frame(&mut self) -> Option<Vec<u8>> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length).ok()?;
        let mut body = vec![0; u32::from_be_bytes(length) as usize];
        self.stream.read_exact(&mut body).ok()?;
        Some(body)
    }

    fn write_raw(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(self.chunk_size) {
            if self.stream.write_all(chunk).is_err() {
                return;
            }
        }
    }

    fn send(&mut self, body: &[u8]) {
        let mut frame = (body.len() as u32).to_be_bytes().to_vec();
        frame.extend_from_slice(body);
        self.write_raw(&frame);
    }

    /// Completes the handshake with the requested timeout.
    fn accept_handshake(&mut self, session: i64, with_read_only_byte: Option<bool>) -> Option<()> {
        let request = self.read_frame()?;
        let timeout = &request[12..16];
        let mut body = vec![0, 0, 0, 0];
        body.extend_from_slice(timeout);
        body.extend_from_slice(&session.to_be_bytes());
        body.extend_from_slice(&16_i32.to_be_bytes());
        body.extend_from_slice(&[7; 16]);
        body.extend(with_read_only_byte.map(u8::from));
        self.send(&body);
        Some(())
    }

    fn reply(&mut self, xid: i32, error: i32, body: &[u8]) {
        let mut frame = xid.to_be_bytes().to_vec();
        frame.extend_from_slice(&1_i64.to_be_bytes());
        frame.extend_from_slice(&error.to_be_bytes());
        frame.extend_from_slice(body);
        self.send(&frame);
    }

    /// Answers pings and closeSession, and passes other requests to `handle_request`.
    fn serve(&mut self, mut handle_request: impl FnMut(&mut MockConnection, i32, i32)) {
        while let Some(request) = self.read_frame() {
            let xid = i32::from_be_bytes(request[..4].try_into().expect("four"));
            let op = i32::from_be_bytes(request[4..8].try_into().expect("four"));
            match op {
                PING => self.reply(-2, 0, &[]),
                CLOSE => {
                    self.reply(xid, 0, &[]);
                    return;
                }
                _ => handle_request(self, xid, op),
            }
        }
    }

    /// Reads without answering until the client disconnects.
    fn ignore_requests(&mut self) {
        while self.read_frame().is_some() {}
    }
}

/// A reply with one byte of data and a Stat.
fn valid_data_reply() -> Vec<u8> {
    let mut body = vec![0, 0, 0, 1, b'x'];
    body.extend_from_slice(&[0; 68]);
    body
}

/// Starts a simulated server and returns its address. `handler` handles each connection, numbered
/// from 0, on a thread.
fn start_mock_server(
    handler: impl Fn(usize, &mut MockConnection) + Send + Sync + 'static,
) -> String {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
    let address = listener.local_addr().expect("bound").to_string();
    let handler = Arc::new(handler);
    thread::spawn(move || {
        for (number, stream) in listener.incoming().flatten().enumerate() {
            let handler = handler.clone();
            thread::spawn(move || {
                let _ = stream.set_nodelay(true);
                handler(number, &mut MockConnection { stream, chunk_size: usize::MAX });
            });
        }
    });
    address
}

/// Libraries that must produce the expected output. `zookeeper.h` lists where the
/// original does not.
const BOTH: &[Implementation] = &[Implementation::Apache, Implementation::Oxkeeper];
const OXKEEPER_ONLY: &[Implementation] = &[Implementation::Oxkeeper];

/// Runs the program with both libraries of each implementation against a simulated server, and
/// compares its output line by line.
fn assert_output(
    name: &str,
    implementations: &[Implementation],
    handler: impl Fn(usize, &mut MockConnection) + Copy + Send + Sync + 'static,
    (timeout_ms, flags): (u32, u32),
    actions: &[&str],
    expected: &[&str],
) {
    for threading in Threading::BOTH {
        for implementation in implementations {
            for (mode, mut command) in run_modes(threading, *implementation, timeout_ms) {
                let address = start_mock_server(handler);
                command.args([&address, &timeout_ms.to_string(), &flags.to_string()]).args(actions);
                let (code, text) = output_within(&mut command, TIMEOUT);
                assert_eq!(code, 0, "{name} {threading:?} {implementation:?} {mode}:\n{text}");
                assert_eq!(
                    text.lines().collect::<Vec<_>>(),
                    expected,
                    "{name} {threading:?} {implementation:?} {mode}"
                );
            }
        }
    }
}

/// Returns the ways to run the program: directly and, in the soak, with our library
/// also under each checker of memory and threads. valgrind is thirty times slower, so cases with
/// timeouts below two seconds omit it.
fn run_modes(
    threading: Threading,
    implementation: Implementation,
    timeout_ms: u32,
) -> Vec<(&'static str, Command)> {
    let mut run_modes =
        vec![("as it is", command_with_library(&program(threading), threading, implementation))];
    if implementation == Implementation::Oxkeeper && is_soak() {
        run_modes.push((
            "with AddressSanitizer",
            command_with_library(
                &sanitized_program(Sanitizer::Address, threading),
                threading,
                implementation,
            ),
        ));
        if timeout_ms >= 2_000 {
            run_modes.push(("under valgrind", under_valgrind(&program(threading), threading)));
        }
        if threading == Threading::Multi {
            run_modes.push((
                "with ThreadSanitizer",
                tsan_command(&sanitized_program(Sanitizer::Thread, threading)),
            ));
        }
    }
    run_modes
}

/// A sanitizer in the program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sanitizer {
    None,
    Address,
    Thread,
}

/// Returns the program, compiled once for each library.
fn program(threading: Threading) -> PathBuf {
    sanitized_program(Sanitizer::None, threading)
}

/// Returns the program with a sanitizer.
fn sanitized_program(sanitizer: Sanitizer, threading: Threading) -> PathBuf {
    static COMPILED: Mutex<Vec<((Sanitizer, Threading), PathBuf)>> = Mutex::new(Vec::new());
    let mut compiled = COMPILED.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    if let Some((_, path)) = compiled.iter().find(|(of, _)| *of == (sanitizer, threading)) {
        return path.clone();
    }
    let program = match sanitizer {
        Sanitizer::None => compile("cases.c", threading, Implementation::Oxkeeper, &[]),
        Sanitizer::Address => compile(
            "cases.c",
            threading,
            Implementation::Oxkeeper,
            &["-fsanitize=address,undefined", "-fno-omit-frame-pointer"],
        ),
        Sanitizer::Thread => compile_with_thread_sanitizer("cases.c"),
    };
    // A static is never dropped, so it would leak the temporary directory.
    let path = PathBuf::from(env!("CARGO_TARGET_TMPDIR"))
        .join(format!("cases-{sanitizer:?}-{threading:?}"));
    output(Command::new("install").arg("-D").arg(&program.path).arg(&path));
    compiled.push(((sanitizer, threading), path.clone()));
    path
}

#[test]
fn fragmented_and_coalesced_replies_are_parsed() {
    assert_output(
        "one byte at a time",
        BOTH,
        |_, peer| {
            peer.chunk_size = 1;
            peer.accept_handshake(5, Some(false));
            peer.serve(|peer, xid, _| peer.reply(xid, 0, &valid_data_reply()));
        },
        (10_000, 0),
        &["event", "get:20", "all", "state", "close"],
        &["session 3", "rc 0 x 20", "state 3", "closed: 0, completions 20 of 20"],
    );
    assert_output(
        "all in one piece, behind the handshake",
        BOTH,
        |_, peer| {
            peer.accept_handshake(5, Some(false));
            let mut waiting = Vec::new();
            peer.serve(|peer, xid, _| {
                waiting.push(xid);
                if waiting.len() == 50 {
                    let mut all = Vec::new();
                    for xid in waiting.drain(..) {
                        let mut frame = xid.to_be_bytes().to_vec();
                        frame.extend_from_slice(&[0; 12]);
                        frame.extend_from_slice(&valid_data_reply());
                        all.extend_from_slice(&(frame.len() as u32).to_be_bytes());
                        all.extend_from_slice(&frame);
                    }
                    peer.write_raw(&all);
                }
            });
        },
        (10_000, 0),
        &["get:50", "all", "close"],
        &["session 3", "rc 0 x 50", "closed: 0, completions 50 of 50"],
    );
}

#[test]
fn connect_response_without_read_only_flag_is_accepted() {
    assert_output(
        "40 bytes",
        BOTH,
        |_, peer| {
            peer.accept_handshake(5, None);
            peer.serve(|peer, xid, _| peer.reply(xid, -101, &[]));
        },
        (10_000, 0),
        &["event", "exists", "get", "all"],
        &["session 3", "rc -101 x 2"],
    );
}

#[test]
fn read_only_flag_in_connect_response_sets_the_state() {
    assert_output(
        "read-only",
        BOTH,
        |_, peer| {
            if peer.accept_handshake(5, Some(true)).is_some() {
                peer.serve(|peer, xid, _| peer.reply(xid, -119, &[]));
            }
        },
        (10_000, 1),
        &["event", "state", "delete", "all"],
        &["session 5", "state 5", "rc -119 x 1"],
    );
}

#[test]
fn unexpected_pings_and_events_are_tolerated() {
    assert_output(
        "unasked",
        BOTH,
        |_, peer| {
            peer.accept_handshake(5, Some(false));
            peer.serve(|peer, xid, _| {
                for _ in 0..10 {
                    peer.reply(-2, 0, &[]);
                }
                // An event for a path without a watch.
                peer.reply(-1, 0, &[0, 0, 0, 1, 0, 0, 0, 3, 0, 0, 0, 2, b'/', b'q']);
                peer.reply(xid, 0, &valid_data_reply());
            });
        },
        (10_000, 0),
        &["event", "get:3", "all", "state"],
        &["session 3", "rc 0 x 3", "state 3"],
    );
}

#[test]
fn out_of_order_reply_closes_the_connection() {
    assert_output(
        "wrong xid",
        BOTH,
        |number, peer| {
            if peer.accept_handshake(5, Some(false)).is_none() {
                return;
            }
            // Waits until all three requests are in flight.
            let mut waiting = 0;
            peer.serve(|peer, xid, _| {
                waiting += 1;
                // Replies to the third request first.
                if number > 0 || waiting == 3 {
                    peer.reply(xid, 0, &valid_data_reply());
                }
            });
        },
        (10_000, 0),
        &["event", "get:3", "all", "event", "event", "get", "all"],
        &["session 3", "session 1", "rc -2 x 3", "session 3", "rc 0 x 1"],
    );
}

cases!(
    invalid_frames_close_the_connection,
    send_invalid_frame,
    [
        negative_length(&[0xff, 0xff, 0xff, 0xff, 0, 0]),
        minimum_length(&[0x80, 0, 0, 0]),
        maximum_length(&[0x7f, 0xff, 0xff, 0xff, 1, 2, 3]),
        empty(&[0, 0, 0, 0]),
        truncated_header(&[0, 0, 0, 7, 1, 2, 3, 4, 5, 6, 7]),
    ]
);

fn send_invalid_frame(case: &str, bytes: &'static [u8]) {
    assert_output(
        case,
        OXKEEPER_ONLY,
        move |number, peer| {
            if peer.accept_handshake(5, Some(false)).is_none() {
                return;
            }
            let mut waiting = 0;
            peer.serve(|peer, xid, _| {
                waiting += 1;
                if number > 0 {
                    peer.reply(xid, 0, &valid_data_reply());
                } else if waiting == 2 {
                    peer.write_raw(bytes);
                }
            });
        },
        (2_000, 0),
        &["event", "get:2", "all", "event", "event", "get", "all"],
        &["session 3", "session 1", "rc -4 x 2", "session 3", "rc 0 x 1"],
    );
}

cases!(
    invalid_replies_fail_one_request_each,
    send_invalid_replies,
    [
        get(
            "get",
            &[&[], &[0, 0], &[0x7f, 0xff, 0xff, 0xff, 1], &[0x80, 0, 0, 0], &[0, 0, 0, 1, b'x', 0],],
        ),
        exists("exists", &[&[], &[0; 67]]),
        children(
            "children",
            &[
                &[],
                &[0x7f, 0xff, 0xff, 0xff],
                &[0, 0, 0, 2, 0, 0, 0, 1, b'a'],
                &[0x80, 0, 0, 1],
                &[0, 0, 0, 1, 0x7f, 0, 0, 0],
            ],
        ),
        children2(
            "children2",
            &[&[], &[0x7f, 0xff, 0xff, 0xff], &[0, 0, 0, 0], &[0, 0, 0, 1, 0, 0, 0, 9]],
        ),
        acl("acl", &[&[], &[0x7f, 0xff, 0xff, 0xff], &[0, 0, 0, 1, 0, 0, 0, 1], &[0, 0, 0, 0]]),
        create("create", &[&[], &[0, 0, 0, 9, b'/'], &[0x7f, 0xff, 0xff, 0xff]]),
        multi(
            "multi",
            &[
                &[],
                &[0, 0, 0, 1],
                &[0, 0, 0, 99, 0, 0, 0, 0, 0],
                &[0xff, 0xff, 0xff, 0xff, 1, 0, 0, 0, 0],
                &[0, 0, 0, 2, 0, 0, 0, 0, 0],
            ],
        ),
    ]
);

fn send_invalid_replies(case: &str, operation: &str, bodies: &'static [&[u8]]) {
    let count = bodies.len();
    assert_output(
        case,
        OXKEEPER_ONLY,
        move |_, peer| {
            peer.accept_handshake(5, Some(false));
            let mut bodies = bodies.iter().map(|body| body.to_vec());
            peer.serve(|peer, xid, _| {
                peer.reply(xid, 0, &bodies.next().unwrap_or_else(valid_data_reply))
            });
        },
        (10_000, 0),
        &["event", &format!("{operation}:{count}"), "all", "get", "all", "state"],
        &["session 3", &format!("rc -5 x {count}"), "rc 0 x 1", "state 3"],
    );
}

#[test]
fn requests_to_an_unresponsive_server_time_out() {
    assert_output(
        "silence",
        BOTH,
        |number, peer| {
            peer.accept_handshake(5, Some(false));
            if number == 0 {
                peer.ignore_requests()
            } else {
                peer.serve(|peer, xid, _| peer.reply(xid, 0, &valid_data_reply()))
            }
        },
        (900, 0),
        &["event", "get:5", "all", "event", "event", "get", "all"],
        &["session 3", "session 1", "rc -7 x 5", "session 3", "rc 0 x 1"],
    );
}

#[test]
fn unanswered_handshake_times_out() {
    assert_output(
        "no handshake",
        BOTH,
        |number, peer| {
            if number == 0 {
                peer.ignore_requests();
            } else if number == 1 {
                peer.read_frame();
                peer.write_raw(&[0, 0, 0, 3, 1, 2, 3]);
                peer.ignore_requests();
            } else {
                peer.accept_handshake(5, Some(false));
                peer.serve(|peer, xid, _| peer.reply(xid, 0, &valid_data_reply()));
            }
        },
        (900, 0),
        &["event", "get", "all"],
        &["session 3", "rc 0 x 1"],
    );
}

#[test]
fn session_expiry_invalidates_the_handle() {
    assert_output(
        "expired",
        BOTH,
        |number, peer| {
            if number == 0 {
                peer.accept_handshake(5, Some(false));
                peer.read_frame();
                peer.read_frame();
            } else {
                peer.accept_handshake(0, Some(false));
                peer.ignore_requests();
            }
        },
        (3_000, 0),
        &["event", "get:2", "all", "event", "event", "state", "get", "auth", "close"],
        &[
            "session 3",
            "session 1",
            "rc -4 x 2",
            "session -112",
            "state -112",
            "get refused: -9",
            "auth refused: -9",
            "closed: 0, completions 2 of 2",
        ],
    );
}

#[test]
fn auth_failure_invalidates_the_handle() {
    assert_output(
        "auth failed",
        BOTH,
        |_, peer| {
            peer.accept_handshake(5, Some(false));
            // Waits for both requests, since the client would refuse the second without sending it.
            let mut credentials = 0;
            peer.serve(|peer, _, op| {
                credentials += u32::from(op == 100);
                if op == 100 && credentials > 1 {
                    peer.reply(-4, -115, &[]);
                }
            });
        },
        (10_000, 0),
        &["event", "auth:2", "event", "state", "get", "close"],
        &[
            "session 3",
            "rc -115 x 2",
            "session -113",
            "state -113",
            "get refused: -9",
            "closed: 0, completions 2 of 2",
        ],
    );
}

#[test]
fn close_completes_all_pending_requests() {
    // The original sometimes drops completions.
    assert_output(
        "close with requests under way",
        OXKEEPER_ONLY,
        |_, peer| {
            peer.accept_handshake(5, Some(false));
            // closeSession is not answered either.
            peer.ignore_requests();
        },
        (30_000, 0),
        &["event", "get:500", "close"],
        &["session 3", "rc -116 x 500", "closed: 0, completions 500 of 500"],
    );
    assert_output(
        "close before the connection",
        OXKEEPER_ONLY,
        |_, peer| peer.ignore_requests(),
        (30_000, 0),
        &["get:10", "auth", "close"],
        &["rc -116 x 11", "closed: 0, completions 11 of 11"],
    );
}

#[test]
fn handle_can_be_closed_from_a_completion_callback() {
    for (threading, implementation) in Threading::BOTH
        .into_iter()
        .flat_map(|threading| BOTH.iter().map(move |implementation| (threading, *implementation)))
    {
        let address = start_mock_server(|_, peer| {
            peer.accept_handshake(5, Some(false));
            // The first is answered when all are under way: the program does not use a handle that
            // it has closed.
            let mut waiting = Vec::new();
            peer.serve(|peer, xid, _| {
                waiting.push(xid);
                if waiting.len() == 100 {
                    peer.reply(waiting[0], 0, &valid_data_reply());
                }
            });
        });
        let mut command = command_with_library(&program(threading), threading, implementation);
        command.args([&address, "10000", "0", "event", "closing:100"]);
        let (code, text) = output_within(&mut command, TIMEOUT);
        assert_eq!(code, 0, "{threading:?} {implementation:?}:\n{text}");
        let expected = [
            "session 3",
            "rc 0 x 1",
            "rc -116 x 99",
            "completions: 100 of 100",
            "close within a completion: 0",
        ];
        for line in expected {
            assert!(
                text.lines().any(|output| output == line),
                "{threading:?} {implementation:?}: no {line:?} in\n{text}"
            );
        }
    }
}

#[test]
fn a_flood_of_events_does_not_starve_the_pings() {
    static PINGS: AtomicUsize = AtomicUsize::new(0);
    PINGS.store(0, Ordering::Relaxed);
    for (threading, implementation) in Threading::BOTH
        .into_iter()
        .flat_map(|threading| BOTH.iter().map(move |implementation| (threading, *implementation)))
    {
        let before = PINGS.load(Ordering::Relaxed);
        let address = start_mock_server(|_, peer| {
            peer.accept_handshake(5, Some(false));
            let mut writer = MockConnection {
                stream: peer.stream.try_clone().expect("a second handle"),
                chunk_size: usize::MAX,
            };
            let flood = thread::spawn(move || {
                let mut event = (-1_i32).to_be_bytes().to_vec();
                event.extend_from_slice(&[0; 12]);
                event.extend_from_slice(&[0, 0, 0, 3, 0, 0, 0, 3, 0, 0, 0, 2, b'/', b'x']);
                let mut frame = (event.len() as u32).to_be_bytes().to_vec();
                frame.extend_from_slice(&event);
                let many = frame.repeat(1000);
                while writer.stream.write_all(&many).is_ok() {}
            });
            while let Some(request) = peer.read_frame() {
                if request[4..8] == PING.to_be_bytes() {
                    PINGS.fetch_add(1, Ordering::Relaxed);
                }
                if request[4..8] == CLOSE.to_be_bytes() {
                    break;
                }
            }
            let _ = peer.stream.shutdown(std::net::Shutdown::Both);
            let _ = flood.join();
        });
        let mut command = command_with_library(&program(threading), threading, implementation);
        command.args([&address, "1500", "0", "event", "linger:3000", "state", "close"]);
        let (code, text) = output_within(&mut command, TIMEOUT);
        assert_eq!(
            (code, text.as_str()),
            (0, "session 3\nstate 3\nclosed: 0, completions 0 of 0\n"),
            "{threading:?} {implementation:?}"
        );
        assert!(
            PINGS.load(Ordering::Relaxed) - before >= 2,
            "{threading:?} {implementation:?}: no pings under the flood"
        );
    }
}

#[test]
fn reconnect_tries_every_server_with_backoff() {
    for threading in Threading::BOTH {
        let attempts: Arc<[AtomicUsize; 2]> = Arc::new([AtomicUsize::new(0), AtomicUsize::new(0)]);
        let refuse = |which: usize| {
            let attempts = attempts.clone();
            start_mock_server(move |_, _| {
                attempts[which].fetch_add(1, Ordering::Relaxed);
            })
        };
        let hosts = format!("{},{}", refuse(0), refuse(1));
        let mut command =
            command_with_library(&program(threading), threading, Implementation::Oxkeeper);
        command.args([&hosts, "6000", "0", "linger:1500", "close"]);
        let (code, text) = output_within(&mut command, TIMEOUT);
        assert_eq!(code, 0, "{text}");
        let counts = [attempts[0].load(Ordering::Relaxed), attempts[1].load(Ordering::Relaxed)];
        // Each pass over the list is followed by a delay of 6000 / 60 ms, so there are at most 15
        // passes in that time.
        assert!(counts.iter().all(|count| (1..=20).contains(count)), "{threading:?}: {counts:?}");
    }
}

cases!(
    clients_spread_evenly_when_servers_come_and_go,
    change_server_list,
    [
        one_added((1, 9), (1, 10)),
        doubled((1, 9), (1, 18)),
        halved((1, 10), (1, 5)),
        all_replaced((1, 5), (6, 10)),
        half_replaced((1, 6), (4, 9)),
    ]
);

fn change_server_list(_case: &str, before: (usize, usize), after: (usize, usize)) {
    let program = compile("balance.c", Threading::Single, Implementation::Oxkeeper, &[]);
    let list = |from: usize, to: usize| {
        (from..=to).map(|last| format!("127.0.0.{last}:1")).collect::<Vec<_>>().join(",")
    };
    const CLIENTS: usize = 10_000;
    let spread = |implementation: Implementation| {
        let mut command = command_with_library(&program.path, Threading::Single, implementation);
        command.args([
            CLIENTS.to_string(),
            "1".to_owned(),
            list(before.0, before.1),
            list(after.0, after.1),
        ]);
        let (code, text) = output_within(&mut command, 5 * TIMEOUT);
        assert_eq!(code, 0, "{implementation:?}: {text}");
        text
    };
    let servers = after.1 - after.0 + 1;
    let expected = CLIENTS as f64 / servers as f64;
    // Allows six standard deviations.
    let slack = 6.0 * expected.sqrt();
    // The original is slow with many handles, so only the soak runs it, on two cases.
    let implementations = if is_soak() && before == (1, 9) { BOTH } else { OXKEEPER_ONLY };
    for implementation in implementations {
        let text = spread(*implementation);
        let counts: Vec<(usize, f64)> = text
            .lines()
            .filter_map(|line| line.split_once(' '))
            .map(|(server, count)| {
                (server.parse().expect("a number"), count.parse().expect("a number"))
            })
            .collect();
        assert_eq!(counts.len(), servers, "{implementation:?} {before:?} -> {after:?}:\n{text}");
        for (server, count) in counts {
            assert!(
                (after.0..=after.1).contains(&server) && (count - expected).abs() < slack,
                "{implementation:?} {before:?} -> {after:?}: {server} has {count}"
            );
        }
    }
}

/// Sends random bytes, or valid replies with changed bytes. The program must end, with one
/// completion for each request. `OXKEEPER_HOSTILE_ROUNDS` sets the number of rounds.
#[test]
fn corrupt_replies_cause_no_crash_or_lost_completion() {
    let rounds: u64 =
        std::env::var("OXKEEPER_HOSTILE_ROUNDS").map_or(20, |text| text.parse().expect("a number"));
    let mut run_modes: Vec<(Sanitizer, Threading)> =
        Threading::BOTH.map(|threading| (Sanitizer::Address, threading)).to_vec();
    if is_soak() {
        run_modes.push((Sanitizer::Thread, Threading::Multi));
    }
    for (sanitizer, threading) in run_modes {
        let program = sanitized_program(sanitizer, threading);
        for seed in 0..rounds {
            let address = start_mock_server(move |number, peer| {
                let mut random = Rng::with_seed(seed * 1000 + number as u64 + 1);
                if seed % 4 == 0 {
                    let bytes: Vec<u8> = (0..random.u64(..5000)).map(|_| random.u8(..)).collect();
                    let _ = peer.read_frame();
                    peer.write_raw(&bytes);
                    return;
                }
                peer.chunk_size = 1 + random.usize(..200);
                if peer.accept_handshake(5, Some(false)).is_none() {
                    return;
                }
                peer.serve(|peer, xid, op| {
                    let mut frame = xid.to_be_bytes().to_vec();
                    frame.extend_from_slice(&[0; 12]);
                    frame.extend_from_slice(&valid_reply_body(op));
                    let mut frame = [&(frame.len() as u32).to_be_bytes()[..], &frame].concat();
                    if random.u64(..4) == 0 {
                        for _ in 0..=random.u64(..4) {
                            let at = random.usize(..frame.len());
                            frame[at] = random.u8(..);
                        }
                    }
                    peer.write_raw(&frame);
                });
            });
            let mut command = if sanitizer == Sanitizer::Thread {
                tsan_command(&program)
            } else {
                command_with_library(&program, threading, Implementation::Oxkeeper)
            };
            command.args([
                &address,
                "300",
                "0",
                "get:20",
                "children:20",
                "acl:20",
                "multi:20",
                "children2:20",
                "watch:20",
                "auth:2",
            ]);
            command.args(["linger:150", "exists:20", "create:20", "get:20", "linger:150", "close"]);
            let (code, text) = output_within(&mut command, TIMEOUT);
            assert_eq!(code, 0, "{threading:?} {sanitizer:?} seed {seed}:\n{text}");
            let last = text.lines().last().unwrap_or_default();
            let counts: Vec<&str> = last.rsplit(' ').collect();
            assert!(
                last.starts_with("closed: 0") && counts[0] == counts[2],
                "{threading:?} {sanitizer:?} seed {seed}:\n{text}"
            );
        }
    }
}

/// The body of a valid reply.
fn valid_reply_body(op: i32) -> Vec<u8> {
    let stat = [0; 68];
    let name = [0, 0, 0, 2, b'/', b'x'];
    match op {
        1 => name.to_vec(),
        8 => [&[0, 0, 0, 2][..], &name, &name].concat(),
        12 => [&[0, 0, 0, 2][..], &name, &name, &stat].concat(),
        6 => [&[0, 0, 0, 1, 0, 0, 0, 31][..], &name, &name, &stat].concat(),
        14 => [
            &[0, 0, 0, 1, 0, 0, 0, 0, 0][..],
            &name,
            &[0, 0, 0, 2, 0, 0, 0, 0, 0],
            &[0xff, 0xff, 0xff, 0xff, 1, 0, 0, 0, 0],
        ]
        .concat(),
        3 => stat.to_vec(),
        100 => Vec::new(),
        _ => valid_data_reply(),
    }
}
