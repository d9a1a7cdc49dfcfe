//! `disconnect` and `endsession`: stop another client, whichever member it is connected to.

use super::inquiry::{self, cell, elements, span, table};
use super::{Arguments, Context};
use crate::failure::Failure;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// Interval at which the server is asked whether the session has ended.
const INTERVAL: Duration = Duration::from_millis(250);
/// How much longer than announced the end may take, for instance through an election.
const PATIENCE: Duration = Duration::from_secs(30);

fn ask(context: &Context<'_>, question: &Value) -> Result<Value, Failure> {
    let unable = "This server runs ZooKeeper or Oxkeeper 0.1.0, which cannot do that. Ask a \
                  member that runs Oxkeeper 0.2.0 or later.";
    inquiry::granted(inquiry::send(context, question)?.ok_or(Failure::refused(unable))?)
}

/// Returns the lines that name the closed connections.
fn closed(answer: &Value) -> Vec<String> {
    let row = |client: &Value| {
        let [session, address, identity, member] =
            ["session", "address", "identities", "member"].map(|key| cell(&client[key]));
        [session, address, identity, member, span(&client["connected_ms"])]
    };
    let mut lines = vec![format!("Connections closed: {}.", cell(&answer["closed_count"]))];
    if let clients @ [_, ..] = elements(&answer["closed"]) {
        let titles = ["SESSION", "ADDRESS", "IDENTITY", "MEMBER", "CONNECTED"];
        lines.extend(table(titles, clients.iter().map(row)));
    }
    lines.extend(inquiry::missing_members(answer));
    lines
}

pub(super) fn disconnect(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let answer = ask(context, &json!({"ask": "disconnect", "target": arguments.operand(1)}))?;
    context.say(|| closed(&answer).join("\n"), || answer.clone());
    Ok(())
}

pub(super) fn end_session(context: &Context<'_>, arguments: Arguments) -> Result<(), Failure> {
    let (target, is_now) = (arguments.operand(1), arguments.given.has("f"));
    let mut answer = ask(context, &json!({"ask": "end", "target": target, "now": is_now}))?;
    let session = cell(&answer["session"]);
    let mut lines = closed(&answer);
    let waits = answer["has_ended"] != true;
    if waits {
        let within = span(&answer["within_ms"]);
        lines.push(format!("Waiting until the client has noticed, for up to {within}."));
    }
    if waits && answer["is_told_first"] == false {
        lines.push("At a member that does not answer, the client gets no warning.".to_owned());
    }
    if !context.console.is_json {
        context.console.line(&lines.join("\n"));
        context.console.flush();
    }
    let within = Duration::from_millis(answer["within_ms"].as_u64().unwrap_or(0));
    let deadline = Instant::now() + within + PATIENCE;
    while answer["has_ended"] != true {
        if Instant::now() > deadline {
            return Err(Failure::refused(format!(
                "Session {session} has not ended. The log of the member that took the order will \
                 name the cause."
            )));
        }
        std::thread::sleep(INTERVAL);
        // The server goes on with the order while this client reconnects.
        match ask(context, &json!({"ask": "has_ended", "target": target})) {
            Ok(told) => answer["has_ended"] = told["has_ended"].clone(),
            Err(failure) if !context.session.is_alive() => return Err(failure),
            Err(_) => {}
        }
    }
    context.say(|| format!("Session {session} has ended."), || answer.clone());
    Ok(())
}
