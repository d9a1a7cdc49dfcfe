//! Writes a response, with a deadline that grows with its size.

use super::wire::HttpStream;
use super::{CHUNK_BYTES, Content, MIN_BYTES_PER_SECOND, RESPONSE_TIMEOUT, Response, Stream};
use jiff::Timestamp;
use std::fs::File;
use std::io::{self, Read};
use std::time::{Duration, Instant};

/// Security headers of every response. They disable MIME sniffing, framing, caching and referrers.
const SECURITY_HEADERS: &[(&str, &str)] = &[
    ("X-Content-Type-Options", "nosniff"),
    ("X-Frame-Options", "DENY"),
    ("Referrer-Policy", "no-referrer"),
    ("Cache-Control", "no-store"),
    ("Cross-Origin-Resource-Policy", "same-origin"),
    (
        "Content-Security-Policy",
        "default-src 'none'; frame-ancestors 'none'; base-uri 'none'; form-action 'none'",
    ),
];

/// What the request and the state of the connection require of a response.
#[derive(Clone, Copy)]
pub(super) struct ResponseMode {
    /// The method is HEAD.
    pub(super) omits_body: bool,
    pub(super) keep_alive: bool,
    pub(super) accepts_chunks: bool,
}

pub(super) fn write_response(
    wire: &mut HttpStream<'_>,
    response: Response,
    mode: ResponseMode,
) -> io::Result<()> {
    let (length, bytes_in_memory) = match &response.content {
        Content::Bytes(bytes) => (bytes.len() as u64, bytes.len()),
        Content::File(_, length) => (*length, 0),
        Content::Stream(_) => (0, 0),
    };
    wire.slot.begin_response(bytes_in_memory);

    let mut head = format_head(&response, length, mode, wire.tls.is_some()).into_bytes();
    let deadline =
        Instant::now() + RESPONSE_TIMEOUT + Duration::from_secs(length / MIN_BYTES_PER_SECOND);

    match response.content {
        _ if mode.omits_body => wire.send(&head, deadline),
        Content::Bytes(bytes) if bytes.len() <= CHUNK_BYTES => {
            head.extend_from_slice(&bytes);
            wire.send(&head, deadline)
        }
        Content::Bytes(bytes) => {
            wire.send(&head, deadline)?;
            wire.send(&bytes, deadline)
        }
        Content::File(file, length) => {
            wire.send(&head, deadline)?;
            send_file(wire, file, length, deadline)
        }
        Content::Stream(mut stream) => {
            wire.send(&head, deadline)?;
            send_stream(wire, &mut *stream, mode.accepts_chunks, deadline)
        }
    }
}

/// Returns the status line and the headers. `length` is ignored for a stream.
fn format_head(response: &Response, length: u64, mode: ResponseMode, is_tls: bool) -> String {
    let Response { status, headers, content } = response;
    let mut head = format!(
        "HTTP/1.1 {status} {}\r\nDate: {}\r\n",
        reason_phrase(*status),
        Timestamp::now().strftime("%a, %d %b %Y %H:%M:%S GMT")
    );

    for (name, value) in headers {
        head.push_str(&format!("{name}: {value}\r\n"));
    }
    for (name, value) in SECURITY_HEADERS {
        if !headers.iter().any(|(known, _)| known.eq_ignore_ascii_case(name)) {
            head.push_str(&format!("{name}: {value}\r\n"));
        }
    }
    if is_tls {
        // Like ZooKeeper's Jetty, tell browsers to use only HTTPS for this host from now on.
        head.push_str("Strict-Transport-Security: max-age=86400; includeSubDomains\r\n");
    }

    match content {
        Content::Stream(_) if mode.accepts_chunks => {
            head.push_str("Transfer-Encoding: chunked\r\n");
        }
        // The end of the connection marks the end of the body.
        Content::Stream(_) => {}
        _ => head.push_str(&format!("Content-Length: {length}\r\n")),
    }
    if !mode.keep_alive {
        head.push_str("Connection: close\r\n");
    }

    head.push_str("\r\n");
    head
}

fn send_file(
    wire: &mut HttpStream<'_>,
    mut file: File,
    length: u64,
    deadline: Instant,
) -> io::Result<()> {
    let mut chunk = vec![0; CHUNK_BYTES];
    let mut remaining = length;
    while remaining > 0 {
        let wanted = chunk.len().min(usize::try_from(remaining).unwrap_or(usize::MAX));
        file.read_exact(&mut chunk[..wanted])?;
        wire.send(&chunk[..wanted], deadline)?;
        remaining -= wanted as u64;
    }
    Ok(())
}

fn send_stream(
    wire: &mut HttpStream<'_>,
    stream: &mut dyn Stream,
    is_chunked: bool,
    mut deadline: Instant,
) -> io::Result<()> {
    loop {
        let requested_at = Instant::now();
        let Some(mut chunk) = stream.next_body_chunk()? else { break };

        // The deadline is extended by the time that the server took to produce the chunk, which is
        // not the client's fault, and by the time that the chunk takes at the minimum rate.
        deadline += requested_at.elapsed()
            + Duration::from_micros(chunk.len() as u64 * 1_000_000 / MIN_BYTES_PER_SECOND);

        // In chunked encoding, a chunk of size 0 marks the end of the body, so none is sent here.
        if is_chunked && !chunk.is_empty() {
            chunk = [format!("{:x}\r\n", chunk.len()).as_bytes(), &chunk, b"\r\n"].concat();
        }
        wire.send(&chunk, deadline)?;
    }

    if is_chunked { wire.send(b"0\r\n\r\n", deadline) } else { Ok(()) }
}

pub(super) fn reason_phrase(status: u16) -> &'static str {
    match status {
        200 => "OK",
        204 => "No Content",
        400 => "Bad Request",
        401 => "Unauthorized",
        403 => "Forbidden",
        404 => "Not Found",
        405 => "Method Not Allowed",
        408 => "Request Timeout",
        409 => "Conflict",
        413 => "Content Too Large",
        429 => "Too Many Requests",
        431 => "Request Header Fields Too Large",
        500 => "Server Error",
        501 => "Not Implemented",
        503 => "Service Unavailable",
        505 => "HTTP Version Not Supported",
        _ => "",
    }
}
