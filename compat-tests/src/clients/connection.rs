//! A raw client connection, which sends bytes and receives frames. It sends no pings, retries
//! nothing and tracks no watches.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use crate::clients::wire::{Reader, Truncated, Writer, frame};

#[derive(Clone, Debug)]
pub struct ConnectRequest {
    pub protocol_version: i32,
    pub last_zxid_seen: i64,
    pub timeout_ms: i32,
    pub session: i64,
    pub password: Option<Vec<u8>>,
    /// `None` omits the byte, as clients before 3.4 do.
    pub read_only: Option<u8>,
}

impl Default for ConnectRequest {
    fn default() -> ConnectRequest {
        ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: 0,
            timeout_ms: 30_000,
            session: 0,
            password: Some(vec![0; 16]),
            read_only: Some(0),
        }
    }
}

impl ConnectRequest {
    /// Encodes the request as a frame with its length.
    pub fn frame(&self) -> Vec<u8> {
        let writer = Writer::new()
            .int(self.protocol_version)
            .long(self.last_zxid_seen)
            .int(self.timeout_ms)
            .long(self.session)
            .buffer(self.password.as_deref());
        let writer = match self.read_only {
            Some(byte) => writer.byte(byte),
            None => writer,
        };
        frame(&writer.bytes)
    }
}

/// A connect response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectResponse {
    pub protocol_version: i32,
    pub timeout_ms: i32,
    pub session: i64,
    pub password: Vec<u8>,
    /// Bytes after the password: none, or the read-only flag.
    pub rest: Vec<u8>,
}

impl ConnectResponse {
    /// Parses the payload of a connect response.
    ///
    /// # Errors
    /// `Truncated` if bytes are missing.
    pub fn parse(payload: &[u8]) -> Result<ConnectResponse, Truncated> {
        let mut reader = Reader::new(payload);
        Ok(ConnectResponse {
            protocol_version: reader.int()?,
            timeout_ms: reader.int()?,
            session: reader.long()?,
            password: reader.buffer()?.ok_or(Truncated)?.to_owned(),
            rest: reader.rest.to_owned(),
        })
    }
}

/// Why no frame was received.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReceiveError {
    /// The server closed the connection, by end of stream or reset.
    Closed,
    /// Nothing arrived in time.
    Timeout,
}

/// A socket with its receive buffer.
pub struct Connection {
    stream: TcpStream,
    inbox: Vec<u8>,
    read_up_to: usize,
}

impl Connection {
    /// Opens the socket and sends nothing.
    ///
    /// # Errors
    /// Errors of the socket.
    pub fn open(address: SocketAddr) -> io::Result<Connection> {
        let stream = TcpStream::connect_timeout(&address, Duration::from_secs(5))?;
        // Fails if the server has already closed the connection, which the first read reports.
        let _ = stream.set_nodelay(true);
        Ok(Connection { stream, inbox: Vec::new(), read_up_to: 0 })
    }

    /// Sends raw bytes. The next read reports an error.
    pub fn send(&mut self, bytes: &[u8]) {
        let _ = self.stream.write_all(bytes);
    }

    /// Closes the sending direction.
    pub fn shutdown_write(&mut self) {
        let _ = self.stream.shutdown(std::net::Shutdown::Write);
    }

    /// Returns a second handle to the socket, for writing while another thread reads.
    ///
    /// # Errors
    /// Errors of the socket.
    pub fn writer(&self) -> io::Result<TcpStream> {
        self.stream.try_clone()
    }

    /// Receives the payload of the next frame.
    ///
    /// # Errors
    /// `ReceiveError` if none arrives within `timeout`.
    pub fn receive(&mut self, timeout: Duration) -> Result<Vec<u8>, ReceiveError> {
        self.stream.set_read_timeout(Some(timeout)).map_err(|_| ReceiveError::Closed)?;
        loop {
            let waiting = &self.inbox[self.read_up_to..];
            if let Some(head) = waiting.first_chunk::<4>() {
                let length = u32::from_be_bytes(*head) as usize;
                if waiting.len() >= 4 + length {
                    let payload = waiting[4..4 + length].to_vec();
                    self.read_up_to += 4 + length;
                    return Ok(payload);
                }
            }
            self.inbox.drain(..self.read_up_to);
            self.read_up_to = 0;
            let mut chunk = [0; 65536];
            match self.stream.read(&mut chunk) {
                Ok(0) => return Err(ReceiveError::Closed),
                Ok(count) => self.inbox.extend_from_slice(&chunk[..count]),
                Err(error) => match error.kind() {
                    ErrorKind::WouldBlock | ErrorKind::TimedOut => {
                        return Err(ReceiveError::Timeout);
                    }
                    ErrorKind::Interrupted => {}
                    _ => return Err(ReceiveError::Closed),
                },
            }
        }
    }

    /// Returns the received bytes of an incomplete frame.
    pub fn incomplete_frame(&self) -> &[u8] {
        &self.inbox[self.read_up_to..]
    }
}
