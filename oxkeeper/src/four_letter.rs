//! Client for four-letter commands, used by `oxkeeper 4lw`, `status`, `preflight` and the
//! replacement for ZooKeeper's FourLetterWordMain. Also parses `host:port` arguments.

use crate::security;
use oxkeeper_base::failure::Failure;
use oxkeeper_driver::client::ConnectString;
use oxkeeper_driver::{Properties, Security};
use std::io::ErrorKind;
use std::time::Duration;

/// The timeout of ZooKeeper's FourLetterWordMain.
pub const TIMEOUT_MS: u64 = 5000;

/// Returns a server's name and port; the defaults are `localhost` and 2181.
pub fn parse_address(text: &str) -> Result<(String, u16), Failure> {
    parse_address_with_default_port(text, 2181)
}

/// Like [`parse_address`], with another default port.
pub fn parse_address_with_default_port(
    text: &str,
    default_port: u16,
) -> Result<(String, u16), Failure> {
    ConnectString::reject_dns_srv(text.as_bytes())
        .map_err(|error| Failure::usage(error.to_string()))?;

    let invalid = || Failure::usage(format!("Invalid address {text}: expected host:port"));
    let port = |text: &str| text.parse::<u16>().ok().filter(|port| *port > 0).ok_or_else(invalid);
    if let Some(rest) = text.strip_prefix('[') {
        let (host, after) = rest.split_once(']').ok_or_else(invalid)?;
        return match after.strip_prefix(':') {
            Some(number) => Ok((host.to_owned(), port(number)?)),
            None if after.is_empty() => Ok((host.to_owned(), default_port)),
            None => Err(invalid()),
        };
    }
    match text.rsplit_once(':') {
        Some((host, number)) if !host.contains(':') => {
            Ok((if host.is_empty() { "localhost" } else { host }.to_owned(), port(number)?))
        }
        // An IPv6 address without a port.
        Some(_) => Ok((text.to_owned(), default_port)),
        None if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) => {
            Ok(("localhost".to_owned(), port(text)?))
        }
        None if text.is_empty() => Err(invalid()),
        None => Ok((text.to_owned(), default_port)),
    }
}

/// Sends a four-letter command and reads until the server closes the connection. Uses this
/// process's TLS settings.
///
/// # Errors
/// The server does not answer in time. The message has the remedy.
pub fn send_command(
    host: &str,
    port: u16,
    command: &str,
    timeout: Duration,
) -> Result<String, Failure> {
    send_command_with(&Security::of_process(), host, port, command, timeout)
}

/// Like [`send_command`], with other TLS settings.
///
/// # Errors
/// As [`send_command`].
pub fn send_command_with(
    security: &Security,
    host: &str,
    port: u16,
    command: &str,
    timeout: Duration,
) -> Result<String, Failure> {
    let display_address = format_address(host, port);
    let reason = match oxkeeper_driver::ask_host(security, host, port, command, timeout) {
        // Java's TLS ports close plain connections without an answer.
        Ok(response) if response.is_empty() && !security.has_tls() => format!(
            "{display_address}: connection closed without a response. Either the server does not \
             know the command {command}{}, or this is its secureClientPort, which needs {}",
            if command == "ftfl" { " (it needs oxkeeper.clickhouse.enabled=true)" } else { "" },
            security::TLS_HINT
        ),
        Ok(response) => return Ok(response),
        Err(error) => match error.kind() {
            ErrorKind::NotFound => format!("{host}: unknown host"),
            ErrorKind::ConnectionRefused => format!(
                "{display_address}: connection refused. Check that the server is running, and that \
                 this is its {}",
                if security.has_tls() { "TLS port" } else { "clientPort" }
            ),
            ErrorKind::TimedOut => {
                format!("{display_address}: timed out after {} ms", timeout.as_millis())
            }
            _ => format!("{display_address}: {error}"),
        },
    };
    Err(Failure::unexpected(reason))
}

/// Returns `host:port`, with an IPv6 address in brackets.
pub fn format_address(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Runs FourLetterWordMain: `<host> <port> <command> [secure]`. Of the JVM `flags`, only `-D`
/// options are used.
pub fn run_four_letter_word_main(flags: &[String], arguments: &[String]) -> Result<u8, Failure> {
    let [host, port, command, rest @ ..] = arguments else {
        say!("Usage: FourLetterWordMain <host> <port> <cmd> <secure(optional)>");
        return Ok(0);
    };
    if rest.len() > 1 {
        say!("Usage: FourLetterWordMain <host> <port> <cmd> <secure(optional)>");
        return Ok(0);
    }
    let mut properties = Properties::of_environment(|name| std::env::var(name).ok());
    let secure = rest.first().is_some_and(|secure| secure.eq_ignore_ascii_case("true"));
    flags
        .iter()
        .filter_map(|flag| flag.strip_prefix("-D"))
        .for_each(|definition| properties.define(definition));
    properties.define(&format!("zookeeper.client.secure={secure}"));
    security::apply_without_sasl(properties)?;
    let number =
        port.parse::<u16>().map_err(|_| Failure::unexpected(format!("Invalid port: {port}")))?;
    let response = send_command(host, number, command, Duration::from_millis(TIMEOUT_MS))?;
    // Java ends each line, and then the answer, with a newline.
    let end = if response.is_empty() || response.ends_with('\n') { "" } else { "\n" };
    say!("{response}{end}");
    Ok(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_addresses_are_parsed() {
        for (text, expected) in [
            ("host", Some(("host", 2181))),
            ("host:1", Some(("host", 1))),
            ("2182", Some(("localhost", 2182))),
            (":2183", Some(("localhost", 2183))),
            ("[::1]:5", Some(("::1", 5))),
            ("::1", Some(("::1", 2181))),
            ("[::1]", Some(("::1", 2181))),
            ("host:0", None),
            ("host:70000", None),
            ("host:x", None),
            ("[::1]5", None),
            ("", None),
        ] {
            assert_eq!(
                parse_address(text).ok(),
                expected.map(|(host, port)| (host.to_owned(), port)),
                "{text}"
            );
        }
    }
}
