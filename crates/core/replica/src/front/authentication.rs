//! Client authentication: handles `addauth` and SASL requests, and adds the identities from a TLS
//! client certificate. SASL steps that may block are passed to another thread while their
//! connection is paused.

use super::session_listener::SessionEvent;
use super::{ConnectionOutputs, Context, Flow, Front, Stage};
use crate::wire::frame;
use crate::wire::java_address::JavaAddress;
use crate::wire::request::ConnId;
use log::{error, info, warn};
use oxkeeper_auth::{
    AuthOutcome, Identity, MAX_IDENTITIES, MAX_IDENTITY_BYTES, MAX_TOTAL_IDENTITY_BYTES, Mechanism,
    MechanismStep, add_identity,
};
use oxkeeper_proto::records::{AuthPacket, GetSaslRequest, ReplyHeader, SetSaslResponse};
use oxkeeper_proto::{ErrorCode, Reader, Record};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The SASL exchanges of a front's connections.
#[derive(Default)]
pub(super) struct SaslExchanges {
    /// Connections that have sent a SASL request.
    by_slot: BTreeMap<u32, SaslExchange>,
    /// Steps that the reactor has yet to pass to another thread.
    blocking: Vec<SaslStep>,
}

enum SaslExchange {
    /// The exchange waits for the client's next token.
    Open(Box<dyn Mechanism>),
    /// A step is running on another thread.
    Offloaded,
    /// Finished. A connection gets only one SASL exchange.
    Finished,
}

impl SaslExchanges {
    /// Forgets the exchange of a closed connection.
    pub(super) fn close(&mut self, slot: u32) {
        self.by_slot.remove(&slot);
    }

    /// Returns whether a SASL exchange is in progress.
    pub(super) fn is_in_progress(&self, slot: u32) -> bool {
        matches!(self.by_slot.get(&slot), Some(SaslExchange::Open(_) | SaslExchange::Offloaded))
    }

    /// Returns whether the connection's only SASL exchange has finished.
    pub(super) fn is_finished(&self, slot: u32) -> bool {
        matches!(self.by_slot.get(&slot), Some(SaslExchange::Finished))
    }

    /// Marks the SASL exchange as finished, for a connection imported in a reload.
    pub(super) fn set_finished(&mut self, slot: u32) {
        self.by_slot.insert(slot, SaslExchange::Finished);
    }
}

/// A step of a SASL exchange that may block.
pub struct SaslStep {
    connection: ConnId,
    xid: i32,
    mechanism: Box<dyn Mechanism>,
    token: Vec<u8>,
    /// The outcome of `run`. It is `Failed` until the step has run.
    result: MechanismStep,
}

impl SaslStep {
    /// Runs the step.
    pub fn run(&mut self) {
        self.result = self.mechanism.step(&self.token);
    }
}

impl Front {
    /// Adds identities that the connection has proven before its first frame.
    pub fn add_identities(&mut self, slot: u32, identities: Vec<Identity>) {
        let known = Arc::make_mut(&mut self.connections[slot as usize].identities);
        for identity in identities {
            add_identity(known, identity);
        }
        self.notify_session_listener(slot, SessionEvent::Identified);
    }

    /// Handles `addauth`: adds identities to the connection, or closes it if the credentials are
    /// wrong.
    pub(super) fn auth(&mut self, context: &mut Context<'_>, xid: i32, r: &mut Reader<'_>) -> Flow {
        let slot = context.slot;
        let connection = &mut self.connections[slot as usize];
        let Ok(packet) = AuthPacket::read(r) else {
            warn!(
                "Closing the connection of session {}: malformed auth packet from {}",
                connection.session,
                JavaAddress(connection.peer)
            );
            return Flow::Drop;
        };

        info!("got auth packet {}", JavaAddress(connection.peer));
        let scheme = packet.scheme.as_deref().unwrap_or_default();

        // Queued reads must keep the identities that they arrived with. If they share the list,
        // `Arc::make_mut` below copies it, and the old list stays in memory only for them. So its
        // size is charged to the queued reads.
        let is_copied = !self.flow.pipeline(context.slot).queued_reads().is_empty()
            && Arc::strong_count(&connection.identities) > 1;
        if is_copied {
            let bytes = connection.identities.iter().map(Identity::length).sum();
            self.flow.charge_queued_reads(context.slot, bytes);
        }

        let count_before = connection.identities.len();
        let outcome = self.schemes.authenticate(
            scheme,
            packet.auth,
            connection.peer.ip(),
            Arc::make_mut(&mut connection.identities),
        );

        let session = connection.session;
        let peer = JavaAddress(connection.peer);
        match outcome {
            AuthOutcome::Ok => {
                info!("Session {session}: auth success for scheme {scheme} and address {peer}");
                let has_new_identity = connection.identities.len() > count_before;
                self.send_header(context, xid, 0, ErrorCode::OK);
                if has_new_identity {
                    self.notify_session_listener(slot, SessionEvent::Identified);
                    self.send_hidden_events(slot, context.out);
                }
                return if is_copied { self.pause_if_full(slot) } else { Flow::Continue };
            }
            AuthOutcome::UnknownScheme => warn!("No authentication provider for scheme: {scheme}"),
            AuthOutcome::Failed => warn!("Authentication failed for scheme: {scheme}"),
            AuthOutcome::TooMany => {
                if let Some(suppressed) = self.log_limiters.identities.pass(context.now.mono_ms) {
                    warn!(
                        "Closing the connection of session {session} from {peer}: auth identity \
                         limit exceeded ({MAX_IDENTITIES} identities per connection, \
                         {MAX_IDENTITY_BYTES} bytes each, {MAX_TOTAL_IDENTITY_BYTES} bytes in \
                         total). Use fewer or shorter identities, or several \
                         connections{suppressed}"
                    );
                }
            }
            AuthOutcome::Close => {
                if let Some(suppressed) = self.log_limiters.ensemble_name.pass(context.now.mono_ms)
                {
                    warn!(
                        "Unexpected ensemble name from {peer}; closing the connection of session \
                         {session}. Correct the client's connect string, or add its name to \
                         ensembleAuthName{suppressed}"
                    );
                }
                return Flow::Drop;
            }
        }

        self.send_header(context, xid, 0, ErrorCode::AUTH_FAILED);
        self.connections[slot as usize].stage = Stage::Closing;
        Flow::Close
    }

    /// Refuses a request of a client that lacks the identity that `enforce.auth.schemes` asks for.
    pub(super) fn reject_unauthenticated(&mut self, context: &mut Context<'_>, xid: i32) -> Flow {
        let connection = &mut self.connections[context.slot as usize];
        let schemes: Vec<&str> =
            connection.identities.iter().map(|identity| &*identity.scheme).collect();
        error!(
            "Client authentication scheme(s) {schemes:?} does not match with any of the expected \
             authentication scheme(s), closing session of {}",
            JavaAddress(connection.peer)
        );

        connection.stage = Stage::Closing;
        self.send_header(context, xid, 0, ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH);
        Flow::Close
    }

    /// Handles a token of a SASL exchange.
    pub(super) fn sasl(&mut self, context: &mut Context<'_>, xid: i32, r: &mut Reader<'_>) -> Flow {
        let slot = context.slot;
        let Ok(GetSaslRequest { token: Some(token) }) = GetSaslRequest::read(r) else {
            let connection = &self.connections[slot as usize];
            warn!(
                "Closing the connection of session {}: malformed SASL packet from {}",
                connection.session,
                JavaAddress(connection.peer)
            );
            return Flow::Drop;
        };

        let Some(mechanism_factory) =
            self.schemes.sasl().map(|sasl| sasl.mechanism_factory.clone())
        else {
            self.stats.unconfigured_sasl.push(self.connections[slot as usize].peer);
            // Reply with a null token and add no identity, like a ZooKeeper server without a JAAS
            // section.
            return self.send_sasl_token(context.out, slot, xid, None);
        };

        let exchange = self
            .sasl_exchanges
            .by_slot
            .entry(slot)
            .or_insert_with(|| SaslExchange::Open(mechanism_factory.begin()));
        // Take the mechanism out of the table. `Finished` is a placeholder, which is replaced again
        // if the exchange continues.
        match std::mem::replace(exchange, SaslExchange::Finished) {
            SaslExchange::Open(mechanism) if mechanism_factory.may_block() => {
                *exchange = SaslExchange::Offloaded;
                let connection = self.id(slot);
                let step = SaslStep {
                    connection,
                    xid,
                    mechanism,
                    token: token.to_vec(),
                    result: MechanismStep::Failed,
                };
                self.sasl_exchanges.blocking.push(step);
                self.flow.set_authenticating(slot, true);
                Flow::Pause
            }
            SaslExchange::Open(mut mechanism) => {
                let result = mechanism.step(token);
                self.handle_sasl_result(context.out, slot, xid, mechanism, result)
            }
            SaslExchange::Finished | SaslExchange::Offloaded => {
                self.reject_sasl(context.out, slot, xid, "the SASL exchange has already finished")
            }
        }
    }

    /// Returns the SASL steps that may block, for example to read a keytab. The caller removes them
    /// from the vector, runs them on another thread, and passes them to
    /// [`Front::finish_sasl_step`]. Their connections are paused meanwhile.
    #[inline]
    pub fn sasl_steps(&mut self) -> &mut Vec<SaslStep> {
        &mut self.sasl_exchanges.blocking
    }

    /// Replies to the client after another thread has run a step, and resumes reading.
    pub fn finish_sasl_step(&mut self, step: SaslStep, outputs: &mut impl ConnectionOutputs) {
        let SaslStep { connection: id, xid, mechanism, result, .. } = step;
        if self.connection(id).is_none_or(|connection| connection.stage != Stage::Open) {
            return;
        }

        self.flow.set_authenticating(id.slot, false);
        match self.handle_sasl_result(outputs.out(id.slot), id.slot, xid, mechanism, result) {
            Flow::Continue => outputs.resume(id.slot),
            Flow::Pause | Flow::Drop | Flow::Close => outputs.close(id.slot),
        }
    }

    fn handle_sasl_result(
        &mut self,
        out: &mut Vec<u8>,
        slot: u32,
        xid: i32,
        mechanism: Box<dyn Mechanism>,
        result: MechanismStep,
    ) -> Flow {
        match result {
            MechanismStep::Continue(token) => {
                self.sasl_exchanges.by_slot.insert(slot, SaslExchange::Open(mechanism));
                self.send_sasl_token(out, slot, xid, Some(&token))
            }
            MechanismStep::Done { token, identities } => {
                let session = self.connections[slot as usize].session;
                let name = identities.first().map_or("", |identity| &identity.id);
                info!("Session {session}: adding SASL authorization for authorizationID: {name}");
                self.add_identities(slot, identities);
                self.sasl_exchanges.by_slot.insert(slot, SaslExchange::Finished);

                let flow = self.send_sasl_token(out, slot, xid, token.as_deref());
                self.send_hidden_events(slot, out);
                flow
            }
            MechanismStep::Failed => {
                self.reject_sasl(out, slot, xid, mechanism.failure().unwrap_or_default())
            }
        }
    }

    fn reject_sasl(&mut self, out: &mut Vec<u8>, slot: u32, xid: i32, reason: &str) -> Flow {
        self.sasl_exchanges.by_slot.insert(slot, SaslExchange::Finished);
        let connection = &mut self.connections[slot as usize];
        warn!("Client {} failed to SASL authenticate: {reason}", JavaAddress(connection.peer));

        let is_required = self.schemes.enforces("sasl");
        if !is_required && self.schemes.sasl().is_some_and(|sasl| sasl.allows_failed_clients) {
            warn!("Maintaining client connection despite SASL authentication failure.");
            return self.send_sasl_token(out, slot, xid, None);
        }

        connection.stage = Stage::Closing;
        let error = if is_required {
            ErrorCode::SESSION_CLOSED_REQUIRE_SASL_AUTH
        } else {
            ErrorCode::AUTH_FAILED
        };
        // The Java client decodes a token even from an error reply, so the reply needs a body.
        frame::frame(out, |out| {
            ReplyHeader { xid, zxid: 0, err: error.0 }.write(out);
            SetSaslResponse { token: None }.write(out);
        });
        self.count_sent(slot);
        Flow::Close
    }

    fn send_sasl_token(
        &mut self,
        out: &mut Vec<u8>,
        slot: u32,
        xid: i32,
        token: Option<&[u8]>,
    ) -> Flow {
        frame::reply(out, xid, 0, |out| SetSaslResponse { token }.write(out));
        self.count_sent(slot);
        Flow::Continue
    }
}
