//! Handles the [admin requests](oxkeeper_proto::admin_rpc) that `oxkeeper cli` sends over the
//! client port (`who`, `disconnect`, `endsession`). They are JSON, and run with the identities of
//! the caller's connection.

use super::{ClientAdmin, EndAction, Operator, parse_session};
use crate::refusal::Refusal;
use oxkeeper_admin_api::client_admin::{ClientAdminRequest as Request, HasEnded};
use oxkeeper_admin_api::{ErrorResponse, to_line};
use oxkeeper_replica::front::AdminRequest;

pub(super) fn handle(client_admin: &ClientAdmin, admin_request: AdminRequest) {
    let response =
        execute(client_admin, &admin_request).unwrap_or_else(|Refusal { status, text: error }| {
            to_line(&ErrorResponse { error, status: Some(status) })
        });

    let dispatcher = &client_admin.dispatcher;
    let reactor = &dispatcher.reactors[usize::from(admin_request.connection.front)];
    admin_request.answer(dispatcher.services.now(), &reactor.shared, response.as_bytes());
    reactor.wakeup.wake();
}

fn execute(client_admin: &ClientAdmin, admin_request: &AdminRequest) -> Result<String, Refusal> {
    let request = serde_json::from_slice(&admin_request.text).map_err(|_| {
        Refusal::new(400, "This server does not support the request: upgrade the server.")
    })?;

    let ids = &admin_request.identities[..];
    let session = admin_request.session;
    let operator = Operator { ids, address: admin_request.peer.ip(), session };
    // The port has admitted the caller already.
    let run = |action, target: &str| {
        Ok(to_line(&client_admin.execute_end_action(&operator, Ok(()), action, target)?))
    };

    match request {
        Request::Who { path } => Ok(to_line(&client_admin.who(ids, session, &path)?)),
        Request::Disconnect { target } => run(EndAction::Disconnect, &target),
        Request::End { target, now } => {
            run(if now { EndAction::EndNow } else { EndAction::End }, &target)
        }
        Request::HasEnded { target } => {
            client_admin.authorize(ids)?;
            let session = parse_session(&target)?;
            let has_ended = client_admin.dispatcher.tree().session_timeout_ms(session).is_none();
            Ok(to_line(&HasEnded { has_ended }))
        }
    }
}
