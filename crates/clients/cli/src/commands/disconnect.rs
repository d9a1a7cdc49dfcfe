//! `disconnect` and `endsession`: close another client's connection or session, on any server of
//! the ensemble.

use super::admin_rpc::{self, client_cells, format_duration, table};
use super::{Arguments, Context};
use crate::formats::failure::Failure;
use crate::terminal::interrupt;
use oxkeeper_admin_api::client_admin::{ClientAdminRequest, ClosedConnections, HasEnded};
use oxkeeper_admin_api::to_value;
use serde::de::DeserializeOwned;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// Interval at which the server is asked whether the session is closed.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How much longer than announced the closing may take, for instance because of an election.
const EXTRA_WAIT: Duration = Duration::from_secs(30);

fn send_request<T: DeserializeOwned>(
    context: &Context<'_>,
    request: &ClientAdminRequest,
) -> Result<T, Failure> {
    let unsupported = "This server runs ZooKeeper, which does not support this command. Connect to \
                       a server that runs Oxkeeper.";
    admin_rpc::into_result(admin_rpc::send(context, request)?.ok_or(Failure::refused(unsupported))?)
}

/// Returns the lines that name the closed connections.
fn closed_lines(response: &ClosedConnections) -> Vec<String> {
    let mut lines = vec![format!("Connections closed: {}.", response.closed_count)];
    if !response.closed.is_empty() {
        let titles = ["SESSION", "ADDRESS", "IDENTITY", "MEMBER", "CONNECTED"];
        lines.extend(table(titles, response.closed.iter().map(client_cells)));
    }
    lines.extend(admin_rpc::missing_members(&response.missing));
    lines
}

pub(super) fn disconnect(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let target = arguments.operand(1);
    let response =
        send_request(context, &ClientAdminRequest::Disconnect { target: target.to_owned() })?;
    context.print_result(|| closed_lines(&response).join("\n"), || to_value(&response));

    // A server that has not answered may have a matching connection. Only an address without a port
    // can match more than one.
    let may_match_more = target.trim().trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    if may_match_more && !response.missing.is_empty() { Err(Failure::Reported) } else { Ok(()) }
}

pub(super) fn end_session(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let target = arguments.operand(1);
    let is_forced = arguments.parsed.has("f");
    let mut response: ClosedConnections = send_request(
        context,
        &ClientAdminRequest::End { target: target.to_owned(), now: is_forced },
    )?;

    let mut lines = closed_lines(&response);
    let ending =
        response.ending.as_mut().ok_or(Failure::refused("Incomplete response from the server."))?;

    let session = ending.session.0;
    if !ending.has_ended {
        context
            .session
            .summarize_changes(format!("The server continues to close session {session}"));
        let within = format_duration(Some(ending.within_ms));
        lines.push(format!("Waiting up to {within} for the client to notice the disconnect."));
        if !ending.is_told_first {
            lines.push(
                "If the client is connected to a server that is not responding, it is not \
                 notified first."
                    .to_owned(),
            );
        }
    }

    if !context.console.is_json() {
        context.console.line(&lines.join("\n"));
        context.console.flush();
    }

    let within = Duration::from_millis(ending.within_ms);
    let deadline = Instant::now() + within + EXTRA_WAIT;
    while !ending.has_ended {
        if Instant::now() > deadline {
            return Err(Failure::refused(format!(
                "Timed out waiting for session {session} to close. See the log of the server that \
                 received the request."
            )));
        }
        interrupt::sleep(POLL_INTERVAL)?;

        // The server continues to close the session while this client reconnects.
        match send_request(context, &ClientAdminRequest::HasEnded { target: target.to_owned() }) {
            Ok(HasEnded { has_ended }) => ending.has_ended = has_ended,
            Err(failure) if !context.session.is_alive() => return Err(failure),
            Err(_) => {}
        }
    }

    context.print_result(|| format!("Session {session} is closed."), || to_value(&response));
    Ok(())
}
