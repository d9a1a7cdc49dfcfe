//! Queries with a short, fixed timeout: of an AdminServer, and of a server that opens no session.

use crate::formats::credentials::Credentials;
use crate::servers::address::Address;
use crate::servers::endpoint::{Endpoint, is_not_whitelisted};
use crate::servers::health::Health;
use crate::servers::http;
use crate::servers::srvr::Srvr;
use oxkeeper_admin_api::ErrorResponse;
use oxkeeper_admin_api::commands::Configuration;
use oxkeeper_driver::{Connection, Security};
use oxkeeper_java_text::os_error_text;
use serde::de::DeserializeOwned;
use std::io::{self, ErrorKind, Write};
use std::time::Duration;

/// Port of an AdminServer if its configuration names no other.
pub(crate) const ADMIN_PORT: u16 = 8080;
/// The timeout of the queries for which the caller gives none.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(2);

/// Sends a request, and reads the response until the server closes the connection.
fn exchange(security: &Security, server: &Address, request: &str) -> io::Result<String> {
    let mut connection = Connection::open_host(security, &server.host, server.port, TIMEOUT)?;
    connection.write_all(request.as_bytes())?;
    connection.flush()?;
    connection.read_answer()
}

/// The AdminServer port, and how to connect and authenticate there.
#[derive(Clone, Debug, Default)]
pub struct AdminPort {
    pub(crate) port: u16,
    /// If this has no TLS, AdminServers that accept only HTTPS cannot be queried.
    pub(crate) security: Security,
    /// The digest login. A client certificate needs no header: the handshake presents it.
    pub(crate) credentials: Option<Credentials>,
    /// Whether the client port is used with TLS, so that a password must not travel in plaintext.
    pub(crate) is_client_encrypted: bool,
}

impl AdminPort {
    /// Returns a port on which no password is sent.
    pub fn new(port: u16, security: Security) -> Self {
        Self { port, security, ..Self::default() }
    }
}

/// A client for the AdminServer of one server.
pub struct AdminServer {
    address: Address,
    security: Security,
    /// The header `Authorization`, which only a recognised server gets.
    authorization: Option<String>,
}

impl AdminServer {
    /// Finds the AdminServer of a server, trying HTTP and HTTPS. Several servers may share a
    /// machine, so the AdminServer on `admin.port` is accepted only if it reports the client port
    /// of `server`.
    ///
    /// # Errors
    /// The port does not respond, or it belongs to the AdminServer of another server.
    pub fn find(server: &Address, admin: &AdminPort) -> io::Result<Self> {
        let (mut found, configuration) = Self::connect(server, admin)?;

        let ports: Vec<i32> =
            configuration.client_port.into_iter().chain(configuration.secure_client_port).collect();
        match ports[..] {
            [] => Err(io::Error::other(format!("port {} is not an AdminServer port", admin.port))),
            // ZooKeeper reports -1 if it has only a TLS port, and does not report that port.
            [-1] if Security::of_process().has_tls() => Ok(found),
            _ if ports.contains(&i32::from(server.port)) => {
                if found.security.has_tls() || !admin.is_client_encrypted {
                    found.authorization = admin.credentials.as_ref().and_then(Credentials::header);
                }
                Ok(found)
            }
            [port, ..] => Err(io::Error::other(format!(
                "AdminServer port {} belongs to another server, with client port {port}",
                admin.port
            ))),
        }
    }

    /// Asks for the server's configuration, without credentials.
    fn connect(server: &Address, admin: &AdminPort) -> io::Result<(Self, Configuration)> {
        let ask = |security| {
            let address = Address::new(&server.host, admin.port);
            let found = Self { address, security, authorization: None };
            let configuration = found.command("configuration")?;
            Ok((found, configuration))
        };

        match ask(Security::default()) {
            Err(_) if admin.security.has_tls() => {
                ask(admin.security.clone()).map_err(explain_https_failure)
            }
            // The port may accept both, and only HTTPS carries this client's identities.
            Ok(plain) if admin.is_client_encrypted => ask(admin.security.clone()).or(Ok(plain)),
            plain => plain,
        }
    }

    /// Returns the answer to a command such as `monitor`.
    ///
    /// # Errors
    /// There is no answer in JSON.
    pub fn command<T: DeserializeOwned>(&self, name: &str) -> io::Result<T> {
        self.json(&format!("/commands/{name}"))
    }

    /// Requests a path, and parses the response as JSON.
    ///
    /// # Errors
    /// There is no answer in JSON. A denial has the kind `PermissionDenied` and the server's text.
    pub(crate) fn json<T: DeserializeOwned>(&self, path: &str) -> io::Result<T> {
        let Address { host, port } = &self.address;
        let connection = Connection::open_host(&self.security, host, *port, TIMEOUT)?;
        let response = http::get(connection, &self.address, path, self.authorization.as_deref())?;
        let is_denied = matches!(response.status, 401 | 403);
        let text = response.text()?;

        if is_denied && let Ok(ErrorResponse { error, .. }) = serde_json::from_str(&text) {
            let reason = format!("The AdminServer says: {error}");
            return Err(io::Error::new(ErrorKind::PermissionDenied, reason));
        }
        serde_json::from_str(&text)
            .map_err(|_| io::Error::other(format!("{} did not return JSON", self.address)))
    }
}

/// Turns a failed TLS handshake into a denial, so that it is shown.
fn explain_https_failure(error: io::Error) -> io::Error {
    if !matches!(error.kind(), ErrorKind::Other | ErrorKind::ConnectionReset) {
        return error;
    }
    let reason = format!(
        "HTTPS to the AdminServer failed: {error}. Check its port (top -a PORT), and the \
         certificates: it uses the server's ssl.quorum.keyStore and ssl.quorum.trustStore."
    );
    io::Error::new(ErrorKind::PermissionDenied, reason)
}

/// Returns a message that explains why a server accepts connections but opens no session. The
/// client protocol carries no reason, so this function asks with four-letter commands.
pub(crate) fn diagnose_session_failure(server: &str) -> String {
    let unexplained = |reason: String| {
        format!("{server} accepts connections, but no session could be established ({reason})")
    };
    let endpoint = match Address::parse_connect_string_entry(server) {
        Ok(address) => Endpoint::new(address),
        Err(failure) => return unexplained(failure.message),
    };

    let response = match endpoint.ask("srvr", TIMEOUT) {
        Ok(response) => response,
        // A web server takes `srvr` for the start of an HTTP request and waits for the rest, so the
        // query times out. The empty response leads to "does not speak ZooKeeper".
        Err(_) if is_web_server(&endpoint.address) => String::new(),
        Err(error) => return unexplained(os_error_text(&error)),
    };

    let is_serving = Srvr(&response).mode().is_some();
    if !is_serving && !Srvr(&response).is_not_serving() && !is_not_whitelisted("srvr", &response) {
        return format!(
            "{server} does not speak ZooKeeper: is this the client port? (secureClientPort needs \
             -Dzookeeper.client.secure=true)"
        );
    }

    match endpoint.try_send("hlth", TIMEOUT).as_deref().and_then(Health::read) {
        Some(health) if !health.is_healthy => {
            let remedy = health
                .findings
                .first()
                .map_or(String::new(), |finding| format!("; {}", finding.remedy));
            format!("{server} is up, but {}{remedy}", health.summary)
        }
        _ if is_serving => {
            format!("{server} is up, but did not accept the session: see its log for the reason")
        }
        _ => format!(
            "{server} is up, but has no leader: it cannot reach a quorum, or an election is in \
             progress"
        ),
    }
}

fn is_web_server(server: &Address) -> bool {
    exchange(&Security::default(), server, "GET / HTTP/1.0\r\n\r\n")
        .is_ok_and(|response| response.starts_with("HTTP/"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;
    use std::net::TcpListener;
    use std::thread;

    fn port_of(server: &str) -> u16 {
        server.rsplit_once(':').and_then(|(_, port)| port.parse().ok()).expect("a port")
    }

    fn configuration(client_port: u16) -> String {
        format!("{{\"client_port\":{client_port},\"error\":null}}")
    }

    /// Serves each connection with the answer to its request, and returns `host:port`.
    fn serve(response: impl Fn(&str) -> String + Send + 'static) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let address = listener.local_addr().expect("bound");
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let mut request = [0; 512];
                let length = stream.read(&mut request).unwrap_or(0);
                let _ = stream
                    .write_all(response(&String::from_utf8_lossy(&request[..length])).as_bytes());
            }
        });
        address.to_string()
    }

    #[test]
    fn session_failure_is_diagnosed() {
        let no_quorum = r#"{"verdict":"critical","summary":"not serving: no quorum","findings":[{"remedy":"start them"}]}"#;
        let full =
            r#"{"verdict":"critical","summary":"the disk is full: reads only","findings":[]}"#;
        let not_serving = "This ZooKeeper instance is not currently serving requests\n";
        let mode = "Zookeeper version: 3.9.6\nMode: standalone\n";
        for (srvr, health, cause) in [
            (not_serving, "", "is up, but has no leader"),
            (not_serving, no_quorum, "is up, but not serving: no quorum; start them"),
            ("HTTP/1.1 400 Bad Request\r\n\r\n", "", "does not speak ZooKeeper"),
            ("", "", "does not speak ZooKeeper"),
            (mode, full, "is up, but the disk is full: reads only"),
            (mode, r#"{"verdict":"well"}"#, "did not accept the session"),
        ] {
            let server =
                serve(move |command| if command == "hlth" { health } else { srvr }.to_owned());
            let why = diagnose_session_failure(&server);
            assert!(why.starts_with(&server) && why.contains(cause), "{srvr:?}: {why}");
        }
    }

    #[test]
    fn empty_response_is_accepted_only_from_a_server_that_knows_the_command() {
        for (version, command, is_accepted) in [
            (Some("3.9.6-oxkeeper-0.5.0"), "hash", true),
            (Some("3.9.6-oxkeeper-0.5.0"), "busy", true),
            (Some("3.9.6-oxkeeper-0.5.0"), "what", false),
            (Some("3.9.6-oxkeeper-0.5.0"), "mntr", false),
            (Some("3.6.4--d65253d"), "hash", true),
            (Some("3.6.4--d65253d"), "busy", false),
            (Some("3.5.10-34db9c3"), "hash", false),
            // A TLS port, or a server that drops every connection.
            (None, "hash", false),
        ] {
            let server = serve(move |request| match version {
                Some(version) if request == "srvr" => format!("Zookeeper version: {version}, x\n"),
                _ => String::new(),
            });
            let endpoint = Endpoint::new(Address::parse(&server).unwrap());
            let response = endpoint.send(command, TIMEOUT * 30);
            assert_eq!(response.is_ok(), is_accepted, "{version:?} {command}");
        }
    }

    #[test]
    fn http_port_is_recognised_by_its_response() {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let server = listener.local_addr().expect("bound").to_string();
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                thread::spawn(move || {
                    let mut request = Vec::new();
                    let mut byte = [0];
                    while !request.ends_with(b"\r\n\r\n")
                        && stream.read(&mut byte).is_ok_and(|length| length == 1)
                    {
                        request.push(byte[0]);
                    }
                    let _ = stream.write_all(b"HTTP/1.1 404 Not Found\r\n\r\n");
                });
            }
        });
        let why = diagnose_session_failure(&server);
        assert!(why.contains("does not speak ZooKeeper"), "{why}");
    }

    #[test]
    fn password_goes_only_to_a_recognised_server_and_not_in_plaintext_beside_tls() {
        for (client_port, is_client_encrypted, login, expected) in [
            (2181, false, "super:secret", 1),
            (2182, false, "super:secret", 0),
            (2181, true, "super:secret", 0),
            (2181, false, "super:secret\r\nHost: other", 0),
        ] {
            let (sender, requests) = std::sync::mpsc::channel();
            let port = port_of(&serve(move |request| {
                sender.send(request.to_owned()).expect("the test waits");
                format!("HTTP/1.1 200 OK\r\n\r\n{}", configuration(client_port))
            }));
            let credentials = Some(Credentials(login.to_owned()));
            let admin = AdminPort { port, credentials, is_client_encrypted, ..Default::default() };

            if let Ok(found) = AdminServer::find(&Address::new("127.0.0.1", 2181), &admin) {
                found.json::<Configuration>("/api/clients").expect("a response");
            }
            let logins = requests.try_iter().filter(|request| request.contains("super:secret"));
            assert_eq!(logins.count(), expected, "{client_port} {is_client_encrypted} {login:?}");
        }
    }

    #[test]
    fn admin_server_of_another_server_is_rejected() {
        let admin = port_of(&serve(|request| {
            assert!(request.starts_with("GET /commands/configuration HTTP/1.1\r\n"), "{request}");
            format!(
                "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\n\r\n{}",
                configuration(2181)
            )
        }));
        let at = |port| AdminPort::new(port, Security::default());
        assert!(AdminServer::find(&Address::new("127.0.0.1", 2181), &at(admin)).is_ok());
        let other = AdminServer::find(&Address::new("127.0.0.1", 2182), &at(admin))
            .err()
            .map(|error| error.to_string());
        assert_eq!(
            other,
            Some(format!(
                "AdminServer port {admin} belongs to another server, with client port 2181"
            ))
        );
        assert!(
            AdminServer::find(
                &Address::new("127.0.0.1", 2181),
                &at(port_of(&serve(|_| "imok".to_owned())))
            )
            .is_err()
        );
    }
}
