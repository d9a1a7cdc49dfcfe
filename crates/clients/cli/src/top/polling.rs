//! Polls the servers for `top` with four-letter commands, falling back to the AdminServer for those
//! that are not whitelisted. Rates are computed from consecutive polls.

use super::sample::{Rates, Sample, rates};
use crate::servers::address::Address;
use crate::servers::endpoint::{Endpoint, is_not_whitelisted};
use crate::servers::health::Health;
use crate::servers::query::{AdminPort, AdminServer, TIMEOUT};
use crate::servers::srvr::Srvr;
use oxkeeper_java_text::os_error_text;
use std::cell::OnceCell;
use std::io;
use std::time::Instant;

/// A server with its last answer.
pub(super) struct Server {
    /// `host:port`
    pub name: String,
    /// Its AdminServer.
    pub admin: AdminPort,
    /// Last answer, or why there is none.
    pub sample: Result<Sample, String>,
    /// Rates between the last two answers.
    pub rates: Option<Rates>,
    /// The four-letter commands that the server has refused. A server logs each command, so these
    /// are not sent again. A failed poll clears the list, because the server may be restarting with
    /// another whitelist.
    unanswered: Vec<&'static str>,
}

/// Splits a connect string into servers with ports, without the chroot. An invalid entry stays as
/// it is, so that its row shows the error and the other servers are still polled.
pub(super) fn servers(list: &str) -> Vec<String> {
    let hosts = list.split('/').next().unwrap_or_default();
    let name = |entry: &str| match Address::parse_connect_string_entry(entry) {
        Ok(address) => address.to_string(),
        Err(_) => entry.to_owned(),
    };
    hosts.split(',').map(str::trim).filter(|entry| !entry.is_empty()).map(name).collect()
}

impl Server {
    /// Creates a server without an answer.
    pub(super) fn new(name: String, admin: AdminPort) -> Self {
        Self {
            name,
            admin,
            sample: Err("not polled yet".to_owned()),
            rates: None,
            unanswered: Vec::new(),
        }
    }

    /// Takes a new sample, and computes the rates since the previous one.
    fn update(&mut self) {
        let sample = poll(&self.name, &self.admin, &mut self.unanswered)
            .map_err(|error| os_error_text(&error));
        if sample.is_err() {
            self.unanswered.clear();
        }

        self.rates = match (&self.sample, &sample) {
            (Ok(before), Ok(after)) if before.not_serving_reason.is_none() => rates(before, after),
            _ => None,
        };
        self.sample = sample;
    }
}

/// Asks all servers at once.
pub(super) fn poll_all(servers: &mut [Server]) {
    std::thread::scope(|scope| {
        for server in servers {
            scope.spawn(|| server.update());
        }
    });
}

fn poll(name: &str, admin: &AdminPort, unanswered: &mut Vec<&'static str>) -> io::Result<Sample> {
    let server = &Endpoint::new(Address::parse(name).map_err(io::Error::other)?);

    let begin = Instant::now();
    let srvr = server.ask("srvr", TIMEOUT)?;
    let mut sample =
        Sample { at: Some(begin), response_time: begin.elapsed(), ..Sample::default() };
    sample.read_srvr(&srvr);

    if sample.role.is_empty() {
        if !Srvr(&srvr).is_not_serving() {
            return Err(io::Error::other("does not speak ZooKeeper"));
        }
        explain_not_serving(server, &mut sample, unanswered);
        return Ok(sample);
    }

    let hlth = server.query_health(Srvr(&srvr), TIMEOUT);
    if let Some(health) = hlth.as_deref().and_then(Health::read) {
        sample.findings = health.findings;
    }
    poll_details(server, admin, &mut sample, unanswered)?;
    Ok(sample)
}

/// Adds the reason why a server is not serving.
fn explain_not_serving(server: &Endpoint, sample: &mut Sample, unanswered: &mut Vec<&'static str>) {
    sample.not_serving_reason = Some("not serving: it is up, but has no leader".to_owned());
    if unanswered.contains(&"hlth") {
        return;
    }

    // A server that is not serving does not report its version, so it may not know the command.
    match server.ask("hlth", TIMEOUT).map(|text| Health::read(&text)) {
        Ok(Some(health)) => {
            sample.not_serving_reason = Some(health.summary);
            sample.findings = health.findings;
        }
        Err(error) if error.kind() == io::ErrorKind::TimedOut => {}
        Ok(None) | Err(_) => unanswered.push("hlth"),
    }
}

/// Adds what `srvr` does not report, from further commands or else from the AdminServer.
fn poll_details(
    server: &Endpoint,
    admin: &AdminPort,
    sample: &mut Sample,
    unanswered: &mut Vec<&'static str>,
) -> io::Result<()> {
    let commands = [
        ("mntr", Sample::read_mntr as fn(&mut Sample, &str)),
        ("clts", Sample::read_clts),
        ("cons", Sample::read_cons),
        ("wchs", Sample::read_wchs),
        ("busy", Sample::read_busy),
    ];
    // Only Oxkeeper gets `busy` and `clts`: ZooKeeper would read these unknown commands as the
    // length of a packet. `cons` is needed only if `clts` gave no clients, and `wchs` only if
    // `mntr` gave no watch count.
    let is_needed = |command: &str, sample: &Sample| match command {
        "busy" | "clts" => sample.is_oxkeeper(),
        "cons" => !sample.has_usage,
        "wchs" => sample.watches.is_none(),
        _ => true,
    };

    // The AdminServer is looked for at the first refusal. Once it is known it is asked first, since
    // the whitelist probably lacks the further commands, too.
    let admin_server: OnceCell<Option<AdminServer>> = OnceCell::new();
    for (command, read) in commands {
        if !is_needed(command, sample) {
            continue;
        }

        let known = admin_server.get().and_then(Option::as_ref);
        if known.is_some_and(|admin| sample.read_admin(admin, command)) {
            continue;
        }

        if !unanswered.contains(&command) {
            match server.ask(command, TIMEOUT) {
                Ok(text) if is_not_whitelisted(command, &text) => {}
                text => {
                    read(sample, &text?);
                    continue;
                }
            }
            unanswered.push(command);
        }

        let find = || {
            AdminServer::find(&server.address, admin)
                .inspect_err(|it| sample.record_admin_error(it))
                .ok()
        };
        let admin = admin_server.get_or_init(find).as_ref();
        if known.is_some() || admin.is_none_or(|admin| !sample.read_admin(admin, command)) {
            sample.disallowed_commands.push(command);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::tests::SRVR;
    use super::*;

    #[test]
    fn connect_string_is_split_into_servers() {
        assert_eq!(servers("a, b:5,[::1],[::1]:7,/x"), ["a:2181", "b:5", "[::1]:2181", "[::1]:7"]);
        assert!(servers("").is_empty());
    }

    #[test]
    fn bare_number_in_a_connect_string_is_a_port() {
        assert_eq!(
            servers("2182,:2183,::1:2184"),
            ["localhost:2182", "localhost:2183", "[::1]:2184"]
        );
    }

    #[test]
    fn invalid_entry_fails_only_its_own_row() {
        let names = servers("a:x,b");
        assert_eq!(names, ["a:x", "b:2181"]);

        let admin = AdminPort::new(1, oxkeeper_driver::Security::default());
        let error = poll(&names[0], &admin, &mut Vec::new()).unwrap_err();
        assert_eq!(error.to_string(), "Invalid address a:x: expected host:port");
    }

    #[test]
    fn unanswered_four_letter_command_is_not_repeated() {
        use std::io::{Read, Write};
        let not_serving = "This ZooKeeper instance is not currently serving requests\n";
        for (srvr, expected) in [
            (SRVR, &["srvr", "hlth", "mntr", "clts", "cons", "wchs", "busy", "srvr", "hlth"][..]),
            (not_serving, &["srvr", "hlth", "srvr"]),
        ] {
            let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
            let name = listener.local_addr().expect("bound").to_string();
            let (sender, receiver) = std::sync::mpsc::channel();
            std::thread::spawn(move || {
                for mut stream in listener.incoming().flatten() {
                    let mut command = String::new();
                    stream.read_to_string(&mut command).expect("a word");
                    let sample = match command.as_str() {
                        "srvr" => srvr.to_owned(),
                        "hlth" if srvr == SRVR => r#"{"verdict":"well"}"#.to_owned(),
                        "hlth" => String::new(),
                        _ => {
                            format!("{command} is not executed because it is not in the whitelist.")
                        }
                    };
                    sender.send(command).expect("the test waits");
                    stream.write_all(sample.as_bytes()).expect("an open connection");
                }
            });
            let admin = AdminPort::new(0, oxkeeper_driver::Security::default());
            let mut servers = [Server::new(name, admin)];
            poll_all(&mut servers);
            poll_all(&mut servers);
            assert_eq!(receiver.try_iter().collect::<Vec<_>>(), expected);
            let sample = servers[0].sample.as_ref().expect("an answer");
            assert_eq!(sample.not_serving_reason.is_some(), srvr == not_serving);
        }
    }

    #[test]
    fn unreachable_server_reports_the_error() {
        let mut servers = [Server::new(
            "127.0.0.1:1".to_owned(),
            AdminPort::new(1, oxkeeper_driver::Security::default()),
        )];
        poll_all(&mut servers);
        assert_eq!(
            servers[0].sample.as_ref().err().map(String::as_str),
            Some("Connection refused")
        );
    }
}
