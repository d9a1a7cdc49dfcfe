//! Answers the [inquiries](oxkeeper_proto::inquiry) of `oxkeeper cli`.

use super::{OnCall, Operator, Order, Refusal, parse_session};
use oxkeeper_replica::front::Inquiry;
use serde_json::{Value, json};

pub fn answer(on_call: &OnCall, inquiry: Inquiry) {
    let told = carry_out(on_call, &inquiry)
        .unwrap_or_else(|Refusal(status, error)| json!({"status": status, "error": error}));
    let dispatcher = &on_call.dispatcher;
    let reactor = &dispatcher.reactors[usize::from(inquiry.connection.front)];
    inquiry.answer(dispatcher.services.now(), &reactor.shared, told.to_string().as_bytes());
    reactor.wakeup.wake();
}

fn carry_out(on_call: &OnCall, inquiry: &Inquiry) -> Result<Value, Refusal> {
    let asked: Value = serde_json::from_slice(&inquiry.text).unwrap_or_default();
    let text = |key: &str| asked[key].as_str().unwrap_or_default();
    let (ids, session) = (&inquiry.identities[..], inquiry.session);
    let operator = Operator { ids, address: inquiry.peer.ip(), session };
    // The port has admitted the caller already.
    let order = |order| on_call.order(&operator, Ok(()), order, text("target"));
    match text("ask") {
        "who" => on_call.who(ids, session, text("path")),
        "disconnect" => order(Order::Disconnect),
        "end" => order(if asked["now"] == true { Order::EndNow } else { Order::End }),
        "has_ended" => {
            on_call.admit(ids)?;
            let session = parse_session(text("target"))?;
            let is_alive = on_call.dispatcher.tree().session_timeout_ms(session).is_some();
            Ok(json!({"has_ended": !is_alive}))
        }
        _ => Err(Refusal::new(400, "This server does not know the question: upgrade it.")),
    }
}
