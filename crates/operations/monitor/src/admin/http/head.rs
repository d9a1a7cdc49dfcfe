//! Reads and parses the head of a request: the request line and the headers.

use super::body::Framing;
use super::wire::HttpStream;
use super::{MAX_HEAD_BYTES, MAX_HEADERS, Request};
use std::io;
use std::net::SocketAddr;
use std::time::Instant;

/// A request with the framing of its body.
pub(super) struct Head {
    pub(super) request: Request,
    pub(super) framing: Framing,
    pub(super) keep_alive: bool,
    /// HTTP/1.0, which nginx sends by default, has no chunked encoding.
    pub(super) accepts_chunks: bool,
    pub(super) expects_continue: bool,
}

/// Why the head of a request could not be read.
pub(super) enum HeadError {
    /// The request is invalid or too slow, and is answered with this HTTP status.
    Refused(u16),
    /// The connection was closed or has failed, so no response is sent.
    Broken(io::Error),
}

pub(super) fn read_head(
    wire: &mut HttpStream<'_>,
    peer: SocketAddr,
    deadline: Instant,
) -> Result<Head, HeadError> {
    loop {
        match parse_head(&wire.buffer, peer) {
            Ok(Some((mut head, length))) => {
                wire.buffer.drain(..length);
                head.request.certificate = wire.certificate();
                head.request.is_over_loopback = peer.ip().is_loopback()
                    && wire
                        .stream
                        .local_addr()
                        .is_ok_and(|at| at.ip().to_canonical().is_loopback());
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

/// Parses a head, and returns it with its length in bytes; `None` if it is incomplete. The error is
/// the HTTP status with which the request is rejected.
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
    let is_http_1_1 = version == 1;

    let mut headers = Vec::with_capacity(parsed.headers.len());
    for header in &*parsed.headers {
        let value = String::from_utf8_lossy(header.value).trim().to_owned();
        headers.push((header.name.to_ascii_lowercase(), value));
    }

    let framing = parse_framing(&headers)?;
    if is_http_1_1 && values(&headers, "host").count() != 1 {
        return Err(400);
    }

    let asks_to_close = values(&headers, "connection")
        .any(|value| value.split(',').any(|part| part.trim().eq_ignore_ascii_case("close")));
    // HTTP/1.0 connections are always closed. Such a client reuses a connection only if the
    // response has `Connection: keep-alive`, and this server never sends that header.
    let keep_alive = is_http_1_1 && !asks_to_close;
    let expects_continue = is_http_1_1
        && values(&headers, "expect").any(|value| value.eq_ignore_ascii_case("100-continue"));

    let (path, query) = split_target(target).ok_or(400u16)?;
    let request = Request {
        method: method.to_owned(),
        path,
        query,
        headers,
        peer,
        is_over_loopback: false,
        certificate: None,
    };
    let head = Head { request, framing, keep_alive, accepts_chunks: is_http_1_1, expects_continue };
    Ok(Some((head, length)))
}

/// Returns the values of all headers of this name.
fn values<'a>(headers: &'a [(String, String)], name: &'a str) -> impl Iterator<Item = &'a str> {
    headers.iter().filter(move |(known, _)| known == name).map(|(_, value)| value.as_str())
}

/// Returns how the body is delimited. The error is the HTTP status with which the request is
/// rejected.
fn parse_framing(headers: &[(String, String)]) -> Result<Framing, u16> {
    let lengths: Vec<&str> = values(headers, "content-length").collect();
    let codings: Vec<&str> = values(headers, "transfer-encoding").collect();

    // Two lengths, or a length beside chunks, are a sign of request smuggling.
    match (lengths.as_slice(), codings.as_slice()) {
        ([], []) => Ok(Framing::Done),
        ([length], []) if length.bytes().all(|byte| byte.is_ascii_digit()) => {
            match length.parse::<u64>() {
                Ok(0) => Ok(Framing::Done),
                Ok(length) => Ok(Framing::Length(length)),
                Err(_) => Err(400),
            }
        }
        ([], [coding]) if coding.eq_ignore_ascii_case("chunked") => {
            Ok(Framing::ChunkSize { after_chunk: false })
        }
        ([], [_]) => Err(501),
        _ => Err(400),
    }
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
                let high = digit(rest.next())?;
                let low = digit(rest.next())?;
                (high * 16 + low) as u8
            }
            b'+' if plus_is_space => b' ',
            other => other,
        });
    }
    String::from_utf8(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_http_1_1_connections_are_kept_open() {
        for (version, connection, is_kept) in [
            ("1.0", "keep-alive", false),
            ("1.0", "close", false),
            ("1.1", "keep-alive", true),
            ("1.1", "TE, Close", false),
        ] {
            let text =
                format!("GET / HTTP/{version}\r\nHost: h\r\nConnection: {connection}\r\n\r\n");
            let peer = SocketAddr::from(([127, 0, 0, 1], 1));
            let (head, _) = parse_head(text.as_bytes(), peer).unwrap().unwrap();
            assert_eq!(head.keep_alive, is_kept, "{text}");
        }
    }
}
