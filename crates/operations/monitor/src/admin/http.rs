//! A small HTTP/1.1 server with optional TLS. It enforces limits and timeouts, and passes requests
//! to a [`Handler`].
//!
//! Each connection has a thread. There are at most [`MAX_CONNECTIONS`], fewer when file
//! descriptors are scarce; at the limit, a new connection evicts the slowest one. Request headers
//! must arrive within `HEAD_TIMEOUT`, and bodies have a minimum transfer rate. If a thread cannot
//! be spawned, the accepting thread serves the request, so that health probes still work.

mod body;
mod head;
mod locality;
pub mod pause;
mod response;
mod slots;
mod wire;

pub use body::Body;

use crate::log_limiter::SharedLogLimiter;
use log::{debug, warn};
use oxkeeper_admin_api::routes::Query;
use oxkeeper_net::DescriptorHeadroom;
use oxkeeper_tls::{Certificate, Context, PortMode, SessionError};
use pause::RequestGuard;
use response::reason_phrase;
use slots::{Slot, Slots};
use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use wire::{HttpStream, serve_requests};

/// The connection limit of a port. It is low because operators, probes and metrics collectors need
/// few connections.
pub const MAX_CONNECTIONS: usize = 64;
/// Maximum size of the request line and headers.
const MAX_HEAD_BYTES: usize = 16 << 10;
/// Maximum number of request headers.
const MAX_HEADERS: usize = 64;
/// Timeout for receiving the request line and headers, counted from their first byte.
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for receiving a request body, unless the handler extends it.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for sending a response, extended by the time its body takes at the minimum rate.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// The minimum transfer rate, from which response deadlines and the eviction order are computed.
const MIN_BYTES_PER_SECOND: u64 = 64 << 10;
/// If more than this remains of an unread body, the connection is closed instead of drained.
const DRAINED_BYTES: usize = 64 << 10;
/// Bytes of a file that are read and sent at once.
const CHUNK_BYTES: usize = 64 << 10;
/// A connection is closed after this many requests.
const MAX_REQUESTS: usize = 10_000;
/// Idle timeout for a connection that the accepting thread serves itself, because no thread could
/// be spawned. It is short, since no other connection is accepted in the meantime.
const INLINE_IDLE_TIMEOUT: Duration = Duration::from_secs(1);
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);
const THREAD_STACK_BYTES: usize = 1 << 20;

/// A request without its body.
#[derive(Clone, Debug)]
pub struct Request {
    /// In upper case.
    pub method: String,
    /// Decoded, and beginning with a slash.
    pub path: String,
    /// Decoded keys and values, in order.
    pub query: Vec<(String, String)>,
    /// Names in lower case, and values.
    headers: Vec<(String, String)>,
    /// The socket's peer address, never taken from a header. IPv4-mapped addresses appear as IPv4.
    pub peer: SocketAddr,
    /// Whether both ends of the connection are loopback addresses.
    is_over_loopback: bool,
    /// The client's certificate, verified against the port's trust store.
    pub certificate: Option<Certificate>,
}

impl Request {
    /// Returns the first header of this name. `name` must be in lower case.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// Returns a copy in which this header has the given value, or is absent. `name` must be in
    /// lower case.
    #[must_use]
    pub fn with_header(&self, name: &str, value: Option<&str>) -> Self {
        let mut request = self.clone();
        request.headers.retain(|(known, _)| known != name);
        if let Some(value) = value {
            request.headers.push((name.to_owned(), value.to_owned()));
        }
        request
    }

    /// Returns the parameters of the query.
    #[must_use]
    pub fn parameters<Q: Query>(&self) -> Q {
        Q::from_pairs(&self.query)
    }
}

/// The body of a response.
#[derive(Debug)]
pub enum Content {
    /// Bytes in memory.
    Bytes(Vec<u8>),
    /// A file, and how many of its bytes to send.
    File(File, u64),
    /// Bytes of unknown length.
    Stream(Box<dyn Stream>),
}

/// A body that is produced while it is sent.
pub trait Stream: std::fmt::Debug {
    /// Returns the next bytes, or `None` at the end.
    ///
    /// # Errors
    /// The body cannot be completed. The connection is then closed without the last chunk.
    fn next_body_chunk(&mut self) -> io::Result<Option<Vec<u8>>>;
}

/// A response. `Date`, `Content-Length` and the security headers are added when it is sent.
#[derive(Debug)]
pub struct Response {
    pub status: u16,
    /// Further headers. They replace security headers of the same name.
    pub headers: Vec<(&'static str, String)>,
    pub content: Content,
}

impl Response {
    /// Returns a text of this content type.
    pub fn text(status: u16, content_type: &str, text: impl Into<Vec<u8>>) -> Self {
        Self {
            status,
            headers: vec![("Content-Type", content_type.to_owned())],
            content: Content::Bytes(text.into()),
        }
    }

    /// Returns a response without a body.
    pub fn empty(status: u16) -> Self {
        Self { status, headers: Vec::new(), content: Content::Bytes(Vec::new()) }
    }

    /// Returns a page with an error. `message` is not escaped, so it must not come from the
    /// request.
    pub fn error_page(status: u16, message: &str) -> Self {
        let reason_phrase = reason_phrase(status);
        let page = format!(
            "<!doctype html><html lang=\"en\"><title>{status} {reason_phrase}</title><h1>{status} \
             {reason_phrase}</h1><p>{message}</p></html>\n"
        );
        Self::text(status, "text/html;charset=utf-8", page)
    }

    /// Adds a header. Control characters are removed from the value, since a CR or LF would end the
    /// header and allow another one to be injected.
    #[must_use]
    pub fn with_header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        let value: String = value.into();
        self.headers
            .push((name, value.chars().filter(|character| !character.is_control()).collect()));
        self
    }
}

/// Answers requests, on many threads.
pub trait Handler: Send + Sync + 'static {
    /// Returns the response to a request. `body` is empty if the request has none.
    fn handle(&self, request: &Request, body: &mut Body<'_, '_>) -> Response;

    /// Called for a plaintext connection to a port that also accepts TLS.
    fn on_plaintext_connection(&self) {}
}

/// Listens on `address`, or on all interfaces if it is `None`.
///
/// # Errors
/// The socket cannot be bound, for instance because the port is in use.
pub fn bind(address: Option<IpAddr>, port: u16) -> io::Result<TcpListener> {
    match address {
        Some(address) => TcpListener::bind(SocketAddr::new(address, port)),
        None if oxkeeper_net::is_ipv4_only() => {
            TcpListener::bind(SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), port))
        }
        // As in Java, one socket for IPv6 and IPv4, or IPv4 alone on a machine without IPv6.
        None => match TcpListener::bind(SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), port)) {
            Err(error)
                if error.kind() != io::ErrorKind::AddrInUse
                    && error.kind() != io::ErrorKind::PermissionDenied =>
            {
                TcpListener::bind(SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), port))
            }
            bound => bound,
        },
    }
}

/// TLS on a port.
#[derive(Clone)]
pub struct TlsPort {
    /// The port's certificates and TLS settings.
    pub context: Arc<Context>,
    /// Whether it also accepts plaintext connections.
    pub mode: PortMode,
}

/// Serves connections until the process exits.
pub fn serve(
    listener: &TcpListener,
    idle_time: Duration,
    handler: &Arc<dyn Handler>,
    tls: Option<&TlsPort>,
) {
    let slots = Arc::new(Slots::default());
    let accept_error_limiter = SharedLogLimiter::new();
    let spawn_error_limiter = SharedLogLimiter::new();

    loop {
        oxkeeper_net::wait_for_connection(listener);
        let first_request = RequestGuard::after_pause();
        let (stream, peer) = match listener.accept() {
            Ok((stream, peer)) => (Arc::new(stream), peer),
            Err(error) => {
                // The usual cause is that the process has no free file descriptors. An immediate
                // retry would fail too, so the loop sleeps first.
                if let Some(suppressed) = accept_error_limiter.allow() {
                    warn!("Cannot accept an HTTP connection: {error}{suppressed}");
                }
                std::thread::sleep(ACCEPT_RETRY_DELAY);
                continue;
            }
        };

        let peer = SocketAddr::new(peer.ip().to_canonical(), peer.port());
        let max_connections = DescriptorHeadroom::at(&stream).max_unidentified(MAX_CONNECTIONS);
        let slot = slots.acquire(&stream, peer, max_connections);
        let connection = Arc::new(Connection {
            stream,
            peer,
            slot,
            handler: handler.clone(),
            tls: tls.cloned(),
            first_request: Mutex::new(Some(first_request)),
        });

        let on_thread = connection.clone();
        let spawned = std::thread::Builder::new()
            .name("admin".to_owned())
            .stack_size(THREAD_STACK_BYTES)
            .spawn(move || on_thread.serve(idle_time, MAX_REQUESTS));
        if let Err(error) = spawned {
            if let Some(suppressed) = spawn_error_limiter.allow() {
                warn!(
                    "Cannot start an HTTP thread; serving requests one at a time: \
                     {error}{suppressed}"
                );
            }
            connection.serve(idle_time.min(INLINE_IDLE_TIMEOUT), 1);
        }
    }
}

/// An accepted connection.
struct Connection {
    stream: Arc<TcpStream>,
    peer: SocketAddr,
    slot: Slot,
    handler: Arc<dyn Handler>,
    tls: Option<TlsPort>,
    /// Counts the first request as in progress from the accept on. Otherwise a reload could see no
    /// request in progress, and close the connection before the request has arrived.
    first_request: Mutex<Option<RequestGuard>>,
}

impl Connection {
    fn serve(&self, idle_time: Duration, max_requests: usize) {
        let tls = self
            .tls
            .as_ref()
            .map(|tls| tls.context.accept(tls.mode, &[&self.peer.ip().to_string()]));
        let mut wire = HttpStream {
            stream: &self.stream,
            buffer: Vec::new(),
            idle_time,
            tls,
            handler: &*self.handler,
            slot: &self.slot,
        };

        if let Err(error) = serve_requests(&mut wire, self, max_requests) {
            static TLS_FAILED: SharedLogLimiter = SharedLogLimiter::new();
            let is_tls_error = error.get_ref().is_some_and(|inner| inner.is::<SessionError>());
            if is_tls_error && let Some(suppressed) = TLS_FAILED.allow() {
                warn!("HTTPS connection from {} failed: {error}{suppressed}", self.peer);
            } else {
                debug!("HTTP connection from {} closed: {error}", self.peer);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::sync::RwLock;
    use std::sync::mpsc::{self, Sender};

    /// Reports each request that it gets. `/stuck` waits as long as the test holds `lock`.
    struct Pages {
        entered: Mutex<Sender<()>>,
        lock: RwLock<()>,
    }

    impl Handler for Pages {
        fn handle(&self, request: &Request, body: &mut Body<'_, '_>) -> Response {
            let _ = self.entered.lock().expect("no panic").send(());
            match request.path.as_str() {
                "/reads" => drop(body.read_all(100)),
                "/stuck" => drop(self.lock.read()),
                "/long" => {
                    let content = Content::File(File::open("/dev/zero").expect("Linux"), 1 << 40);
                    return Response { status: 200, headers: Vec::new(), content };
                }
                _ => {}
            }
            Response::text(200, "text/plain", "ok")
        }
    }

    /// Each row: what the slow clients send, and how many of them reach the handler.
    #[test]
    fn health_probes_are_answered_during_a_connection_flood() {
        let (all, body) = (MAX_CONNECTIONS + 6, "HTTP/1.1\r\nHost: h\r\nContent-Length: 9\r\n\r\n");
        for (request, handled) in [
            (String::new(), 0),
            ("GET /livez HT".to_owned(), 0),
            (format!("POST /ignores {body}"), all),
            (format!("POST /reads {body}"), all),
            ("GET /long HTTP/1.0\r\n\r\n".to_owned(), all),
            ("GET /stuck HTTP/1.0\r\n\r\n".to_owned(), MAX_CONNECTIONS * 7 / 8),
        ] {
            let listener = bind(Some(Ipv4Addr::LOCALHOST.into()), 0).expect("a port");
            let address = listener.local_addr().expect("bound");
            let (entered, entries) = mpsc::channel();
            let pages = Arc::new(Pages { entered: Mutex::new(entered), lock: RwLock::new(()) });
            let _held = pages.lock.write().expect("free");
            let handler: Arc<dyn Handler> = pages.clone();
            std::thread::spawn(move || serve(&listener, Duration::MAX / 4, &handler, None));
            let send = |request: &str| {
                let mut stream = TcpStream::connect(address).expect("it listens");
                stream.write_all(request.as_bytes()).expect("it is open");
                stream
            };
            let mut flood = Vec::new();
            for number in 0..all {
                flood.push(send(&request));
                if number < handled {
                    entries.recv_timeout(BODY_TIMEOUT).expect(&request);
                }
            }
            for probe in ["/livez", "/readyz"] {
                let mut response = String::new();
                let _ =
                    send(&format!("GET {probe} HTTP/1.0\r\n\r\n")).read_to_string(&mut response);
                assert!(
                    response.starts_with("HTTP/1.1 200"),
                    "{probe} beside {request:?}: {response}"
                );
            }
        }
    }
}
