//! Sends [inquiries](oxkeeper_proto::inquiry) to the session's server, and formats what all their
//! answers have in common.

use super::Context;
use crate::failure::Failure;
use oxkeeper_driver::client::Operation;
use oxkeeper_proto::inquiry::{LONGEST_BYTES, MARK};
use oxkeeper_proto::{ErrorCode, OpCode};
use serde_json::Value;
use unicode_width::UnicodeWidthStr as _;

/// Returns the server's answer or its refusal. `None`: it runs ZooKeeper or Oxkeeper 0.1.0.
pub(super) fn send(context: &Context<'_>, question: &Value) -> Result<Option<Value>, Failure> {
    let text = question.to_string();
    if text.len() > LONGEST_BYTES {
        return Err(Failure::refused("The argument is too long."));
    }
    let body = [MARK, text.as_bytes()].concat();
    let operation = Operation::Raw { op: OpCode::WHO_AM_I, body: &body, watch: None };
    match context.session.call_unchecked("", |zk| zk.call(&operation)) {
        Ok(reply) => {
            reply.strip_prefix(MARK).map(serde_json::from_slice).transpose().map_err(|error| {
                Failure::refused(format!("The server's answer is no JSON: {error}"))
            })
        }
        // ZooKeeper before 3.7.
        Err(error) if error.is(ErrorCode::UNIMPLEMENTED) => Ok(None),
        Err(error) if error.is(ErrorCode::THROTTLED_OP) => {
            Err(Failure::refused("The server has too many such questions: try again in a moment."))
        }
        Err(error) => Err(error.into()),
    }
}

/// Turns a refusal into a failure.
pub(super) fn granted(answer: Value) -> Result<Value, Failure> {
    match answer["error"].is_string() {
        true => Err(Failure::refused(cell(&answer["error"]))),
        false => Ok(answer),
    }
}

pub(super) fn elements(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// Formats a value for one line. Clients choose names and identities, so no control character
/// stays: a line feed would forge a row, also in a file.
pub(super) fn cell(value: &Value) -> String {
    let escaped = |character: char| match character.is_control() {
        true => format!("\\u{:04x}", u32::from(character)),
        false => character.to_string(),
    };
    match value {
        Value::String(text) => text.chars().map(escaped).collect(),
        Value::Array(all) if !all.is_empty() => all.iter().map(cell).collect::<Vec<_>>().join(","),
        Value::Null | Value::Array(_) => "-".to_owned(),
        other => other.to_string(),
    }
}

/// Formats milliseconds in their two largest units.
pub(super) fn span(ms: &Value) -> String {
    match ms.as_u64().map(|ms| ms / 1000) {
        None => "-".to_owned(),
        Some(s @ ..60) => format!("{s}s"),
        Some(s @ ..3600) => format!("{}m{:02}s", s / 60, s % 60),
        Some(s @ ..86_400) => format!("{}h{:02}m", s / 3600, s / 60 % 60),
        Some(s) => format!("{}d{:02}h", s / 86_400, s / 3600 % 24),
    }
}

/// Returns the lines of a table. Nothing is cut off, since paths and ids are there to be copied.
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
pub(super) fn missing_members(answer: &Value) -> impl Iterator<Item = String> {
    elements(&answer["missing"]).iter().map(|missing| {
        let (member, cause) = (cell(&missing["member"]), cell(&missing["cause"]));
        format!("Member {member} does not answer, so its clients are unknown: {cause}.")
    })
}
