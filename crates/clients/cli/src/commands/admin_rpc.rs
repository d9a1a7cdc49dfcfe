//! Sends Oxkeeper's [admin requests](oxkeeper_proto::admin_rpc) over the client session, for `who`,
//! `disconnect` and `endsession`. Also has the table formatting that these commands share.

use super::Context;
use crate::formats::failure::{CallError, Failure, Origin};
use oxkeeper_admin_api::client_admin::{ClientAdminRequest, Connection};
use oxkeeper_admin_api::{ErrorResponse, MissingMember, OnMember, to_line};
use oxkeeper_base::duration;
use oxkeeper_base::escape::{Escaped, Notation};
use oxkeeper_driver::client::Operation;
use oxkeeper_proto::admin_rpc::{MAGIC, MAX_BYTES};
use oxkeeper_proto::{ErrorCode, OpCode};
use serde::de::DeserializeOwned;
use std::fmt::Display;
use unicode_width::UnicodeWidthStr as _;

/// Sends an admin request, and returns the server's response or refusal. Returns `None` if the
/// server does not support admin requests, because it runs ZooKeeper.
pub(super) fn send<T: DeserializeOwned>(
    context: &Context<'_>,
    request: &ClientAdminRequest,
) -> Result<Option<Result<T, ErrorResponse>>, Failure> {
    let text = to_line(request);
    if text.len() > MAX_BYTES {
        return Err(Failure::refused("The argument is too long."));
    }

    let body = [MAGIC, text.as_bytes()].concat();
    let operation = Operation::Raw { op: OpCode::WHO_AM_I, body: &body, watch: None };
    let result = context.session.call_unchecked("", |zk| zk.call(&operation));
    let reply = match result.inspect_err(|error| note_change(context, request, Some(error))) {
        Ok(reply) => reply,
        // ZooKeeper before 3.7.
        Err(error) if error.is(ErrorCode::UNIMPLEMENTED) => return Ok(None),
        Err(error) if error.is(ErrorCode::THROTTLED_OP) => {
            return Err(Failure::refused(
                "The server has too many pending admin requests: try again shortly.",
            ));
        }
        Err(error) => return Err(error.into()),
    };

    // A server without this extension answers the request as an ordinary whoAmI.
    let Some(json) = reply.strip_prefix(MAGIC) else { return Ok(None) };
    if let Ok(refusal) = serde_json::from_slice(json) {
        return Ok(Some(Err(refusal)));
    }
    let response = serde_json::from_slice(json).map_err(|error| {
        Failure::refused(format!("Invalid JSON response from the server: {error}"))
    })?;

    note_change(context, request, None);
    Ok(Some(Ok(response)))
}

/// Records the result of a request that changes something, for the report after a signal.
fn note_change(context: &Context<'_>, request: &ClientAdminRequest, error: Option<&CallError>) {
    match request {
        ClientAdminRequest::Disconnect { target } => {
            context.session.note_change("disconnect", target, error)
        }
        ClientAdminRequest::End { target, .. } => {
            context.session.note_change("endsession", target, error)
        }
        _ => {}
    }
}

/// Turns a refusal into a failure.
pub(super) fn into_result<T>(response: Result<T, ErrorResponse>) -> Result<T, Failure> {
    response.map_err(|refusal| Failure::new(format_cell(refusal.error), 1, Origin::Server))
}

/// Formats a value as a table cell, with all control characters escaped, even if the output is a
/// file. Other clients choose the names and identities, and could use a line feed to forge a row.
pub(super) fn format_cell(value: impl Display) -> String {
    Escaped::new(value, Notation::Json).controls_only(true).to_string()
}

/// Formats a value that may be unknown.
pub(super) fn format_optional(value: Option<impl Display>) -> String {
    value.map_or("-".to_owned(), format_cell)
}

pub(super) fn format_list(values: &[String]) -> String {
    format_optional((!values.is_empty()).then(|| values.join(",")))
}

/// Returns the cells SESSION, ADDRESS, IDENTITY, MEMBER and CONNECTED.
pub(super) fn client_cells(OnMember { item, member }: &OnMember<Connection>) -> [String; 5] {
    [
        format_optional(item.session.map(|session| session.0)),
        format_cell(&item.address),
        format_list(&item.identities),
        format_optional(*member),
        format_duration(item.connected_ms.try_into().ok()),
    ]
}

/// Formats milliseconds in their two largest units.
pub(super) fn format_duration(ms: Option<u64>) -> String {
    format_optional(ms.map(duration::compact))
}

/// Returns the lines of a table. Nothing is truncated, since paths and ids are there to be copied.
pub(super) fn table<const N: usize>(
    titles: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) -> Vec<String> {
    let rows: Vec<[String; N]> = [titles.map(str::to_owned)].into_iter().chain(rows).collect();
    let widths: [usize; N] =
        std::array::from_fn(|at| rows.iter().map(|row| row[at].width()).max().unwrap_or(0));

    let line = |row: &[String; N]| {
        let padded = row
            .iter()
            .zip(widths)
            .map(|(cell, width)| format!("{cell}{}", " ".repeat(width + 2 - cell.width())));
        padded.collect::<String>().trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

/// Returns a sentence for each member that has not answered.
pub(super) fn missing_members(missing: &[MissingMember]) -> impl Iterator<Item = String> {
    missing.iter().map(|missing| {
        let member = missing.member;
        let cause = format_cell(&missing.cause);
        format!("Server {member} is not responding, so its clients are not listed: {cause}.")
    })
}
