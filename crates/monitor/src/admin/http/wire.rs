//! HTTP/1.1 framing for one connection: parses request headers, streams bodies and writes
//! responses, each with a deadline.

use super::pause::{self, RequestGuard};
use super::*;
use oxkeeper_base::unpoisoned;

/// A socket with the bytes that have been read and not used yet.
pub(super) struct HttpStream<'a> {
    pub(super) stream: &'a TcpStream,
    pub(super) buffer: Vec<u8>,
    pub(super) idle_time: Duration,
    /// `None` on a plain connection.
    pub(super) tls: Option<Session>,
    pub(super) handler: &'a dyn Handler,
    pub(super) slot: &'a Slot,
}

impl HttpStream<'_> {
    /// Reads more. Returns false at the end of the stream.
    fn fill(&mut self, deadline: Instant) -> io::Result<bool> {
        let mut chunk = [0; 16 << 10];
        loop {
            let remaining = deadline.saturating_duration_since(Instant::now()).min(self.idle_time);
            if remaining.is_zero() {
                return Err(io::ErrorKind::TimedOut.into());
            }
            self.stream.set_read_timeout(Some(remaining))?;
            match self.stream.read(&mut chunk).inspect(|count| self.slot.record_transfer(*count)) {
                Ok(0) => return Ok(false),
                Ok(count) if self.tls.is_some() => {
                    let before = self.buffer.len();
                    let phase = self.decrypt(&mut chunk[..count], deadline)?;
                    if self.buffer.len() > before || phase == Phase::Ended {
                        return Ok(self.buffer.len() > before);
                    }
                }
                Ok(count) => {
                    self.buffer.extend_from_slice(&chunk[..count]);
                    return Ok(true);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Err(io::ErrorKind::TimedOut.into());
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Decrypts received bytes into the buffer, and answers what belongs to the handshake.
    fn decrypt(&mut self, received: &mut [u8], deadline: Instant) -> io::Result<Phase> {
        let Some(session) = &mut self.tls else { return Ok(Phase::Plain) };
        let mut unsent = Vec::new();
        let outcome = session.receive(received, &mut self.buffer, &mut unsent);
        if let Ok(Phase::Plain) = outcome {
            self.handler.on_plaintext_connection();
            self.tls = None;
        }
        // After an error this is the alert that tells the client why.
        self.write(&unsent, deadline)?;
        outcome.map_err(io::Error::other)
    }

    /// Returns the client's certificate.
    pub(super) fn certificate(&self) -> Option<Certificate> {
        self.tls.as_ref().and_then(Session::peer)
    }

    fn send(&mut self, bytes: &[u8], deadline: Instant) -> io::Result<()> {
        for chunk in bytes.chunks(CHUNK_BYTES) {
            match &mut self.tls {
                None => self.write(chunk, deadline)?,
                Some(session) => {
                    let mut encrypted = Vec::with_capacity(chunk.len() + 1024);
                    session.send(chunk, &mut encrypted).map_err(io::Error::other)?;
                    self.write(&encrypted, deadline)?;
                }
            }
        }
        Ok(())
    }

    pub(super) fn write(&self, bytes: &[u8], deadline: Instant) -> io::Result<()> {
        let mut stream = self.stream;
        for chunk in bytes.chunks(CHUNK_BYTES) {
            let mut remaining = chunk;
            while !remaining.is_empty() {
                let time = deadline.saturating_duration_since(Instant::now()).min(self.idle_time);
                if time.is_zero() {
                    return Err(io::ErrorKind::TimedOut.into());
                }
                self.stream.set_write_timeout(Some(time))?;
                match stream.write(remaining).inspect(|count| self.slot.record_transfer(*count)) {
                    Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                    Ok(count) => remaining = &remaining[count..],
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }
}

/// A request with the framing of its body.
struct Head {
    request: Request,
    framing: Framing,
    keep_alive: bool,
    /// HTTP/1.0, which nginx sends by default, has no chunked encoding.
    accepts_chunks: bool,
    expects_continue: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Framing {
    /// This many bytes are left.
    Length(u64),
    /// The size of a chunk follows, behind the end of the previous chunk if `true`.
    ChunkSize { after_chunk: bool },
    /// This many bytes of a chunk are left.
    Chunk(u64),
    /// The body is complete.
    Done,
}

/// Answers requests until one side closes the connection.
pub(super) fn serve_requests(
    wire: &mut HttpStream<'_>,
    connection: &Connection,
    max_requests: usize,
) -> io::Result<()> {
    let Connection { peer, slot, handler, .. } = connection;
    wire.stream.set_nodelay(true)?;
    let mut busy = unpoisoned(connection.first_request.lock()).take();
    for remaining in (0..max_requests).rev() {
        slot.begin_request();
        if wire.buffer.is_empty() {
            match wire.fill(Instant::now() + wire.idle_time) {
                Ok(true) => {}
                Ok(false) => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::TimedOut => return Ok(()),
                Err(error) => return Err(error),
            }
        }
        busy.get_or_insert_with(RequestGuard::begin);
        let head_time = if max_requests == 1 { wire.idle_time } else { HEAD_TIMEOUT };
        let head = match read_head(wire, *peer, Instant::now() + head_time) {
            Ok(head) => head,
            Err(HeadError::Broken(error)) => return Err(error),
            Err(HeadError::Refused(status)) => {
                write_response(
                    wire,
                    Response::error_page(status, "Invalid request."),
                    false,
                    false,
                    false,
                )?;
                return close_gracefully(wire);
            }
        };
        let priority = Priority::for_path(&head.request.path);
        slot.begin_work(priority)?;
        let is_head = head.request.method == "HEAD";
        let mut body = Body {
            wire,
            framing: head.framing,
            expects_continue: head.expects_continue,
            deadline: Instant::now() + BODY_TIMEOUT,
            read_timeout: None,
            priority: Some(priority),
        };
        let response = handler.handle(&head.request, &mut body);
        body.priority = None;
        slot.end_work();
        let ends_by_closing =
            matches!(response.content, Content::Stream(_)) && !head.accepts_chunks;
        // The answer does not wait for a body that the handler has not needed.
        let keep_alive = head.keep_alive
            && !ends_by_closing
            && remaining > 0
            && body.may_be_drained()
            && !pause::is_active();
        write_response(body.wire, response, is_head, keep_alive, head.accepts_chunks)?;
        busy = None;
        if !keep_alive || !body.drain() {
            return close_gracefully(wire);
        }
    }
    Ok(())
}

/// Closes the connection after the peer has had time to read the answer. Unread input would cause a
/// reset, which destroys it.
fn close_gracefully(wire: &mut HttpStream<'_>) -> io::Result<()> {
    if let Some(session) = &mut wire.tls {
        let mut close_notify = Vec::new();
        session.close(&mut close_notify);
        wire.write(&close_notify, Instant::now() + wire.idle_time)?;
    }
    wire.stream.shutdown(Shutdown::Write)?;
    let deadline = Instant::now() + Duration::from_secs(1);
    for _ in 0..64 {
        wire.buffer.clear();
        if !wire.fill(deadline)? {
            break;
        }
    }
    Ok(())
}

/// Why a request has no head.
enum HeadError {
    /// It is answered with this status.
    Refused(u16),
    /// The connection has ended.
    Broken(io::Error),
}

fn read_head(
    wire: &mut HttpStream<'_>,
    peer: SocketAddr,
    deadline: Instant,
) -> Result<Head, HeadError> {
    loop {
        match parse_head(&wire.buffer, peer) {
            Ok(Some((mut head, length))) => {
                wire.buffer.drain(..length);
                head.request.certificate = wire.certificate();
                return Ok(head);
            }
            Ok(None) if wire.buffer.len() >= MAX_HEAD_BYTES => {
                return Err(HeadError::Refused(431));
            }
            Ok(None) => {}
            Err(status) => return Err(HeadError::Refused(status)),
        }
        match wire.fill(deadline) {
            Ok(true) => {}
            Ok(false) => return Err(HeadError::Broken(io::ErrorKind::UnexpectedEof.into())),
            Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                return Err(HeadError::Refused(408));
            }
            Err(error) => return Err(HeadError::Broken(error)),
        }
    }
}

/// Parses a head and returns its length; `None` if it is incomplete. The error is the status of a
/// refusal.
fn parse_head(bytes: &[u8], peer: SocketAddr) -> Result<Option<(Head, usize)>, u16> {
    let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
    let mut parsed = httparse::Request::new(&mut headers);
    let length = match parsed.parse(bytes) {
        Ok(httparse::Status::Complete(length)) if length <= MAX_HEAD_BYTES => length,
        Ok(httparse::Status::Complete(_)) | Err(httparse::Error::TooManyHeaders) => {
            return Err(431);
        }
        Ok(httparse::Status::Partial) => return Ok(None),
        Err(httparse::Error::Version) => return Err(505),
        Err(_) => return Err(400),
    };
    let (Some(method), Some(target), Some(version)) = (parsed.method, parsed.path, parsed.version)
    else {
        return Err(400);
    };
    let headers: Vec<(String, String)> = parsed
        .headers
        .iter()
        .map(|header| {
            (
                header.name.to_ascii_lowercase(),
                String::from_utf8_lossy(header.value).trim().to_owned(),
            )
        })
        .collect();
    let all = |name: &'static str| {
        headers.iter().filter(move |(known, _)| known == name).map(|(_, value)| value.as_str())
    };
    // Two lengths, or a length beside chunks, are a sign of request smuggling.
    let framing = match (
        all("content-length").collect::<Vec<_>>().as_slice(),
        all("transfer-encoding").collect::<Vec<_>>().as_slice(),
    ) {
        ([], []) => Framing::Done,
        ([length], []) if length.bytes().all(|byte| byte.is_ascii_digit()) => {
            match length.parse::<u64>() {
                Ok(0) => Framing::Done,
                Ok(length) => Framing::Length(length),
                Err(_) => return Err(400),
            }
        }
        ([], [coding]) if coding.eq_ignore_ascii_case("chunked") => {
            Framing::ChunkSize { after_chunk: false }
        }
        ([], [_]) => return Err(501),
        _ => return Err(400),
    };
    if version == 1 && all("host").count() != 1 {
        return Err(400);
    }
    let has_token = |token: &str| {
        all("connection")
            .any(|value| value.split(',').any(|part| part.trim().eq_ignore_ascii_case(token)))
    };
    let keep_alive = if version == 1 { !has_token("close") } else { has_token("keep-alive") };
    let expects_continue =
        version == 1 && all("expect").any(|value| value.eq_ignore_ascii_case("100-continue"));
    let (path, query) = split_target(target).ok_or(400u16)?;
    let request =
        Request { method: method.to_owned(), path, query, headers, peer, certificate: None };
    Ok(Some((
        Head { request, framing, keep_alive, accepts_chunks: version == 1, expects_continue },
        length,
    )))
}

type Query = Vec<(String, String)>;

/// Returns the decoded path and query of a target.
fn split_target(target: &str) -> Option<(String, Query)> {
    let relative = match target.strip_prefix("http://").or_else(|| target.strip_prefix("https://"))
    {
        // The absolute form, which proxies receive.
        Some(rest) => rest.find('/').map_or("/", |slash| &rest[slash..]),
        None => target,
    };
    let relative = relative.split('#').next().unwrap_or_default();
    let (path, query) = relative.split_once('?').unwrap_or((relative, ""));
    let query = query
        .split('&')
        .filter(|pair| !pair.is_empty())
        .map(|pair| {
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            Some((decode(key, true)?, decode(value, true)?))
        })
        .collect::<Option<_>>()?;
    Some((decode(path, false)?, query))
}

/// Decodes `%41`, and `+` in a query. Returns `None` if the result is not UTF-8.
fn decode(text: &str, plus_is_space: bool) -> Option<String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        bytes.push(match byte {
            b'%' => {
                let digit = |byte: Option<u8>| char::from(byte?).to_digit(16);
                let (high, low) = (digit(rest.next())?, digit(rest.next())?);
                (high * 16 + low) as u8
            }
            b'+' if plus_is_space => b' ',
            other => other,
        });
    }
    String::from_utf8(bytes).ok()
}

/// The body of a request, which is read from the connection on demand.
pub struct Body<'a, 'w> {
    wire: &'a mut HttpStream<'w>,
    framing: Framing,
    expects_continue: bool,
    deadline: Instant,
    /// Limit for one read; by default that of the connection.
    read_timeout: Option<Duration>,
    /// That of the request, as long as the handler works on it.
    priority: Option<Priority>,
}

impl Body<'_, '_> {
    /// Whether the request has no body.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.framing == Framing::Done
    }

    /// Extends the limit for the body, counted from now.
    pub fn extend_deadline(&mut self, time: Duration) {
        self.deadline = Instant::now() + time;
    }

    /// Lets a read end with [`io::ErrorKind::TimedOut`] when nothing has arrived for so long. It
    /// can be repeated.
    pub fn set_read_timeout(&mut self, read_timeout: Duration) {
        self.read_timeout = Some(read_timeout);
    }

    /// Reads the whole body.
    ///
    /// # Errors
    /// [`io::ErrorKind::FileTooLarge`] if it is longer than `most`, or those of the connection.
    pub fn read_all(&mut self, max_bytes: usize) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        self.take(max_bytes as u64 + 1).read_to_end(&mut bytes)?;
        if bytes.len() > max_bytes { Err(io::ErrorKind::FileTooLarge.into()) } else { Ok(bytes) }
    }

    /// Returns false if it is known that the rest of the body cannot be skipped.
    fn may_be_drained(&self) -> bool {
        match self.framing {
            Framing::Done => true,
            Framing::Length(remaining) | Framing::Chunk(remaining)
                if remaining > DRAINED_BYTES as u64 =>
            {
                false
            }
            // A client that waits for `100 Continue` has not sent its body.
            _ => !self.expects_continue && Instant::now() < self.deadline,
        }
    }

    /// Discards the rest of the body. Returns false if it is too long, and the connection has to
    /// end.
    fn drain(&mut self) -> bool {
        let drained = io::copy(&mut self.by_ref().take(DRAINED_BYTES as u64), &mut io::sink());
        drained.is_ok() && self.is_empty()
    }

    pub(super) fn read_line(&mut self) -> io::Result<Vec<u8>> {
        /// Reads a line: the size of a chunk or a trailing field.
        const MAX_LINE_BYTES: usize = 4096;
        loop {
            if let Some(end) = self.wire.buffer.windows(2).position(|pair| pair == b"\r\n") {
                let line = self.wire.buffer.drain(..end + 2).take(end).collect();
                return Ok(line);
            }
            if self.wire.buffer.len() > MAX_LINE_BYTES {
                return Err(io::ErrorKind::InvalidData.into());
            }
            self.fill()?;
        }
    }

    fn fill(&mut self) -> io::Result<()> {
        if Instant::now() >= self.deadline {
            return Err(io::Error::other("request timed out"));
        }
        let deadline = self
            .read_timeout
            .map_or(self.deadline, |read_timeout| self.deadline.min(Instant::now() + read_timeout));
        let has_more = self.wait_for_client(|wire| wire.fill(deadline))?;
        if has_more { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }

    /// Lets the connection be replaced while the handler waits for the socket.
    fn wait_for_client<T>(
        &mut self,
        wait: impl FnOnce(&mut HttpStream<'_>) -> io::Result<T>,
    ) -> io::Result<T> {
        let slot = self.wire.slot;
        slot.end_work();
        let outcome = wait(self.wire);
        self.priority.map_or(Ok(()), |priority| slot.begin_work(priority)).and(outcome)
    }

    /// Continues with the next chunk, or ends the body.
    fn next_chunk(&mut self, after_chunk: bool) -> io::Result<()> {
        if after_chunk && !self.read_line()?.is_empty() {
            return Err(io::ErrorKind::InvalidData.into());
        }
        // Reading continues here after a timeout.
        self.framing = Framing::ChunkSize { after_chunk: false };
        let line = self.read_line()?;
        let digits = line.split(|byte| *byte == b';').next().unwrap_or_default();
        let size = std::str::from_utf8(digits)
            .ok()
            .map(str::trim)
            .filter(|text| text.bytes().all(|byte| byte.is_ascii_hexdigit()));
        let size = size
            .and_then(|text| u64::from_str_radix(text, 16).ok())
            .ok_or(io::ErrorKind::InvalidData)?;
        if size > 0 {
            self.framing = Framing::Chunk(size);
            return Ok(());
        }
        // Trailing fields are ignored.
        self.read_timeout = None;
        for _ in 0..MAX_HEADERS {
            if self.read_line()?.is_empty() {
                self.framing = Framing::Done;
                return Ok(());
            }
        }
        Err(io::ErrorKind::InvalidData.into())
    }
}

impl Read for Body<'_, '_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if std::mem::take(&mut self.expects_continue) {
            let deadline = self.deadline;
            self.wait_for_client(|wire| wire.send(b"HTTP/1.1 100 Continue\r\n\r\n", deadline))?;
        }
        loop {
            match self.framing {
                Framing::Done => return Ok(0),
                Framing::ChunkSize { after_chunk } => self.next_chunk(after_chunk)?,
                Framing::Length(remaining) | Framing::Chunk(remaining) => {
                    if out.is_empty() {
                        return Ok(0);
                    }
                    if self.wire.buffer.is_empty() {
                        self.fill()?;
                    }
                    let count = self
                        .wire
                        .buffer
                        .len()
                        .min(out.len())
                        .min(usize::try_from(remaining).unwrap_or(usize::MAX));
                    out[..count].copy_from_slice(&self.wire.buffer[..count]);
                    self.wire.buffer.drain(..count);
                    let remaining = remaining - count as u64;
                    self.framing = match self.framing {
                        Framing::Length(_) if remaining == 0 => Framing::Done,
                        Framing::Length(_) => Framing::Length(remaining),
                        _ if remaining == 0 => Framing::ChunkSize { after_chunk: true },
                        _ => Framing::Chunk(remaining),
                    };
                    return Ok(count);
                }
            }
        }
    }
}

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

pub(super) fn write_response(
    wire: &mut HttpStream<'_>,
    response: Response,
    is_head: bool,
    keep_alive: bool,
    accepts_chunks: bool,
) -> io::Result<()> {
    let Response { status, headers, content } = response;
    let length = match &content {
        Content::Bytes(bytes) => bytes.len() as u64,
        Content::File(_, length) => *length,
        Content::Stream(_) => 0,
    };
    wire.slot.begin_response(if let Content::Bytes(bytes) = &content { bytes.len() } else { 0 });
    let mut head = format!(
        "HTTP/1.1 {status} {}\r\nDate: {}\r\n",
        reason_phrase(status),
        http_date(SystemTime::now())
    );
    let has_header = |name: &str| headers.iter().any(|(known, _)| known.eq_ignore_ascii_case(name));
    for (name, value) in headers
        .iter()
        .map(|(name, value)| (*name, value.as_str()))
        .chain(SECURITY_HEADERS.iter().filter(|(name, _)| !has_header(name)).copied())
    {
        head.push_str(&format!("{name}: {value}\r\n"));
    }
    if wire.tls.is_some() {
        // As Jetty: browsers come back over TLS only.
        head.push_str("Strict-Transport-Security: max-age=86400; includeSubDomains\r\n");
    }
    match content {
        Content::Stream(_) if accepts_chunks => head.push_str("Transfer-Encoding: chunked\r\n"),
        Content::Stream(_) => {}
        _ => head.push_str(&format!("Content-Length: {length}\r\n")),
    }
    if !keep_alive {
        head.push_str("Connection: close\r\n");
    }
    head.push_str("\r\n");
    let deadline =
        Instant::now() + RESPONSE_TIMEOUT + Duration::from_secs(length / MIN_BYTES_PER_SECOND);
    let mut head = head.into_bytes();
    match content {
        _ if is_head => wire.send(&head, deadline),
        Content::Bytes(bytes) if bytes.len() <= CHUNK_BYTES => {
            head.extend_from_slice(&bytes);
            wire.send(&head, deadline)
        }
        Content::Bytes(bytes) => {
            wire.send(&head, deadline)?;
            wire.send(&bytes, deadline)
        }
        Content::File(mut file, length) => {
            wire.send(&head, deadline)?;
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
        Content::Stream(mut stream) => {
            wire.send(&head, deadline)?;
            send_stream(wire, &mut *stream, accepts_chunks, deadline)
        }
    }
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
        // Only the time spent waiting for the client counts against its minimum rate.
        deadline += requested_at.elapsed()
            + Duration::from_micros(chunk.len() as u64 * 1_000_000 / MIN_BYTES_PER_SECOND);
        // An empty chunk would end the body.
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

/// Shows a time as `Mon, 23 Nov 2026 04:43:36 GMT`.
fn http_date(at: SystemTime) -> String {
    let seconds = at.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs() as i64;
    let CivilDateTime { year, month, day, weekday, hour, minute, second } =
        CivilDateTime::from_epoch_seconds(seconds);
    let (weekday, month) = (WEEKDAYS[weekday as usize], MONTHS[month as usize - 1]);
    format!("{weekday}, {day:02} {month} {year:04} {hour:02}:{minute:02}:{second:02} GMT")
}
