//! A small HTTP client for the AdminServer and the metrics port: one GET per connection.
//!
//! It speaks HTTP/1.1, because proxies such as Envoy reject 1.0. The body is streamed, and a body
//! that ends before its announced length is an error.

use std::fmt;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};

const MAX_HEAD_BYTES: usize = 64 << 10;
const MAX_HEADERS: usize = 100;
const MAX_TEXT_BYTES: u64 = 64 << 20;

/// Sends a GET request, and reads the head of the response. `server` is `host:port`.
///
/// # Errors
/// The connection fails, or the response is not HTTP.
pub fn get<S: Read + Write>(
    mut stream: S,
    server: &impl fmt::Display,
    path: &str,
    authorization: Option<&str>,
) -> io::Result<Response<BufReader<S>>> {
    let header = authorization.map_or(String::new(), |value| format!("Authorization: {value}\r\n"));
    let request =
        format!("GET {path} HTTP/1.1\r\nHost: {server}\r\nConnection: close\r\n{header}\r\n");
    stream.write_all(request.as_bytes())?;
    stream.flush()?;
    Response::read_head(BufReader::new(stream))
}

/// A response. [`Read`] returns its body.
pub struct Response<R> {
    /// The status code.
    pub status: u16,
    /// Whether the content type is JSON.
    pub is_json: bool,
    /// The names of the headers, in lower case.
    pub header_names: Vec<String>,
    stream: R,
    /// Bytes left in the body or the current chunk; `None` if the body ends with the connection.
    remaining: Option<u64>,
    has_more_chunks: bool,
}

impl<R: BufRead> Response<R> {
    fn read_head(mut stream: R) -> io::Result<Self> {
        let not_http =
            || io::Error::other("no HTTP response; check the port and http:// or https://");
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            let mut limited = (&mut stream).take((MAX_HEAD_BYTES - head.len()) as u64);
            if limited.read_until(b'\n', &mut head)? == 0 {
                return Err(not_http());
            }
        }

        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut parsed = httparse::Response::new(&mut headers);
        parsed.parse(&head).map_err(|_| not_http())?;
        let header = |name| {
            let found = parsed.headers.iter().find(|it| it.name.eq_ignore_ascii_case(name))?;
            std::str::from_utf8(found.value).ok()
        };

        let is_chunked =
            header("Transfer-Encoding").is_some_and(|it| it.eq_ignore_ascii_case("chunked"));
        let length =
            header("Content-Length").map(str::parse).transpose().map_err(|_| not_http())?;
        Ok(Self {
            status: parsed.code.ok_or_else(not_http)?,
            is_json: header("Content-Type").is_some_and(|it| it.starts_with("application/json")),
            header_names: parsed.headers.iter().map(|it| it.name.to_lowercase()).collect(),
            stream,
            remaining: if is_chunked { Some(0) } else { length },
            has_more_chunks: is_chunked,
        })
    }

    /// Reads the body, up to 64 MiB.
    ///
    /// # Errors
    /// The body is truncated or not UTF-8.
    pub fn text(self) -> io::Result<String> {
        io::read_to_string(self.take(MAX_TEXT_BYTES))
    }

    fn read_chunk_size(&mut self) -> io::Result<u64> {
        let mut limited = (&mut self.stream).take(MAX_HEAD_BYTES as u64);
        let mut line = Vec::new();
        limited.read_until(b'\n', &mut line)?;
        // Skip the CRLF that ends the previous chunk.
        if line == b"\r\n" {
            line.clear();
            limited.read_until(b'\n', &mut line)?;
        }

        match httparse::parse_chunk_size(&line) {
            Ok(httparse::Status::Complete((_, size))) => Ok(size),
            Ok(httparse::Status::Partial) => Err(truncated()),
            Err(_) => Err(io::Error::other("invalid chunk size in the response")),
        }
    }
}

impl<R: BufRead> Read for Response<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.has_more_chunks && self.remaining == Some(0) {
            let size = self.read_chunk_size()?;
            self.remaining = Some(size);
            self.has_more_chunks = size > 0;
        }

        let Some(remaining) = &mut self.remaining else { return self.stream.read(buffer) };
        let count = (&mut self.stream).take(*remaining).read(buffer)?;
        if count == 0 && *remaining > 0 && !buffer.is_empty() {
            return Err(truncated());
        }
        *remaining -= count as u64;
        Ok(count)
    }
}

fn truncated() -> io::Error {
    io::Error::new(ErrorKind::UnexpectedEof, "the response is truncated")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_truncation_of_a_response_is_an_error() {
        for rest in [
            "content-length: 5\r\n\r\nhello",
            "Transfer-Encoding: chunked\r\n\r\n2\r\nhe\r\n3;x=y\r\nllo\r\n0\r\n",
        ] {
            let whole = format!("HTTP/1.1 200 OK\r\n{rest}");
            let body = |length| Response::read_head(&whole.as_bytes()[..length])?.text();
            assert_eq!(body(whole.len()).unwrap(), "hello");
            for length in 0..whole.len() {
                assert!(body(length).is_err(), "{length}");
            }
        }
    }
}
