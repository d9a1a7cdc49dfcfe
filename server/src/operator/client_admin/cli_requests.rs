//! Handles the [admin requests](oxkeeper_proto::admin_rpc) that `oxkeeper cli` sends over the
//! client port (`who`, `disconnect`, `endsession`). They are JSON, and run with the identities of
//! the caller's connection.

use super::{ClientAdmin, EndAction, Operator, Refusal, parse_session};
use oxkeeper_admin_api::on_call::{HasEnded, Inquiry as Request};
use oxkeeper_admin_api::{ErrorResponse, to_line};
use oxkeeper_replica::front::AdminRequest;

pub fn answer(on_call: &ClientAdmin, inquiry: AdminRequest) {
    let told = carry_out(on_call, &inquiry).unwrap_or_else(|Refusal(status, error)| {
        to_line(&ErrorResponse { error, status: Some(status) })
    });
    let dispatcher = &on_call.dispatcher;
    let reactor = &dispatcher.reactors[usize::from(inquiry.connection.front)];
    inquiry.answer(dispatcher.services.now(), &reactor.shared, told.as_bytes());
    reactor.wakeup.wake();
}

fn carry_out(on_call: &ClientAdmin, inquiry: &AdminRequest) -> Result<String, Refusal> {
    let request = serde_json::from_slice(&inquiry.text).map_err(|_| {
        Refusal::new(400, "This server does not support the request: upgrade the server.")
    })?;
    let (ids, session) = (&inquiry.identities[..], inquiry.session);
    let operator = Operator { ids, address: inquiry.peer.ip(), session };
    // The port has admitted the caller already.
    let order =
        |order, target: &str| Ok(to_line(&on_call.order(&operator, Ok(()), order, target)?));
    match request {
        Request::Who { path } => Ok(to_line(&on_call.who(ids, session, &path)?)),
        Request::Disconnect { target } => order(EndAction::Disconnect, &target),
        Request::End { target, now } => {
            order(if now { EndAction::EndNow } else { EndAction::End }, &target)
        }
        Request::HasEnded { target } => {
            on_call.admit(ids)?;
            let session = parse_session(&target)?;
            let has_ended = on_call.dispatcher.tree().session_timeout_ms(session).is_none();
            Ok(to_line(&HasEnded { has_ended }))
        }
    }
}
