//! GSSAPI in SASL (RFC 4752). Once the Kerberos context is established, both sides negotiate a
//! security layer. Only "no protection" is supported.

use crate::mechanism::{DIGEST, KERBEROS};
use crate::{Acceptor, Authenticated, Initiator, InitiatorStep, Refusal, Verdict};

/// The layer "no protection", the only one that we offer and choose.
const NO_LAYER: u8 = 1;
/// The security layer offer, as Java's servers send it: a bit mask of layers, then the maximum
/// message size in three bytes (64 KiB). The size is irrelevant without a security layer.
const OFFER: [u8; 4] = [NO_LAYER, 1, 0, 0];

/// A security context of a Kerberos library, on either side.
pub trait GssContext: Send {
    /// Processes the peer's token; an initiator's first one is empty. An initiator may block on the
    /// KDC.
    fn step(&mut self, token: &[u8]) -> Result<GssStep, Refusal>;

    /// Signs a message without encrypting it. The context must be established.
    fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, Refusal>;

    /// Verifies and unwraps a message. The context must be established.
    fn unwrap(&mut self, token: &[u8]) -> Result<Vec<u8>, Refusal>;

    /// Returns the initiator's principal. The context must be established.
    fn initiator(&mut self) -> Result<String, Refusal>;
}

/// The result of [`GssContext::step`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GssStep {
    /// Token for the peer, if there is one.
    pub token: Option<Vec<u8>>,
    /// Whether the context is established, with both sides authenticated.
    pub is_established: bool,
}

#[derive(Clone, Copy)]
enum State {
    /// Tokens are being exchanged to establish the Kerberos context.
    Context,
    /// The acceptor has sent its last context token, and waits for the client's empty answer.
    Opened,
    /// The security layer is being negotiated: the peer's offer or selection comes next.
    Layers,
    Finished,
}

/// The server side of a GSSAPI exchange.
pub struct GssAcceptor {
    context: Box<dyn GssContext>,
    state: State,
}

impl GssAcceptor {
    /// Starts an exchange over an acceptor's context.
    pub fn new(context: Box<dyn GssContext>) -> Self {
        Self { context, state: State::Context }
    }

    fn offer(&mut self) -> Result<Verdict, Refusal> {
        self.state = State::Layers;
        self.context.wrap(&OFFER).map(Verdict::Continue)
    }

    fn finish(&mut self, token: &[u8]) -> Result<Verdict, Refusal> {
        let answer = self.context.unwrap(token)?;
        let (choice, authorization_id) = answer
            .split_first_chunk::<4>()
            .ok_or(Refusal::Malformed("the security layer selection is too short"))?;
        if choice[0] != NO_LAYER {
            return Err(Refusal::Malformed(
                "the client selected a security layer that was not offered",
            ));
        }

        let authorization_id = std::str::from_utf8(authorization_id)
            .map_err(|_| Refusal::Malformed("the authorization id is not valid UTF-8"))?;
        let authorization_id = Some(authorization_id.to_owned()).filter(|name| !name.is_empty());
        Ok(Verdict::Done(Authenticated {
            name: self.context.initiator()?,
            authorization_id,
            token: None,
        }))
    }
}

impl Acceptor for GssAcceptor {
    fn step(&mut self, token: &[u8]) -> Result<Verdict, Refusal> {
        match std::mem::replace(&mut self.state, State::Finished) {
            // Kerberos clients send the first token; DIGEST-MD5 clients wait for our challenge.
            State::Context if token.is_empty() => {
                Err(Refusal::OtherMechanism { remote: DIGEST, local: KERBEROS })
            }
            State::Context => {
                let step = self.context.step(token)?;
                match step.token.filter(|token| !token.is_empty()) {
                    Some(answer) => {
                        self.state =
                            if step.is_established { State::Opened } else { State::Context };
                        Ok(Verdict::Continue(answer))
                    }
                    // Without mutual authentication there is no last token, so the offer of
                    // security layers is sent at once.
                    None if step.is_established => self.offer(),
                    // MIT's library reports no error for some tokens that are not Kerberos tokens.
                    None => Err(Refusal::Malformed(
                        "GSSAPI produced no response; it may not be a Kerberos token",
                    )),
                }
            }
            State::Opened if token.is_empty() => self.offer(),
            State::Opened => Err(Refusal::Malformed("expected an empty token")),
            State::Layers => self.finish(token),
            State::Finished => Err(Refusal::Malformed("the SASL exchange has already finished")),
        }
    }
}

/// The client side of a GSSAPI exchange.
pub struct GssInitiator {
    context: Box<dyn GssContext>,
    state: State,
}

impl GssInitiator {
    /// Starts an exchange over an initiator's context.
    pub fn new(context: Box<dyn GssContext>) -> Self {
        Self { context, state: State::Context }
    }
}

impl Initiator for GssInitiator {
    fn step(&mut self, token: &[u8]) -> Result<InitiatorStep, Refusal> {
        match std::mem::replace(&mut self.state, State::Finished) {
            // A DIGEST-MD5 server ignores our first token, and answers with its challenge.
            State::Context if token.starts_with(b"realm=") => {
                Err(Refusal::OtherMechanism { remote: DIGEST, local: KERBEROS })
            }
            State::Context => {
                let step = self.context.step(token)?;
                self.state = if step.is_established { State::Layers } else { State::Context };
                Ok(InitiatorStep::Send(step.token.unwrap_or_default()))
            }
            State::Layers | State::Opened => {
                let offer = self.context.unwrap(token)?;
                if offer.len() != 4 || offer[0] & NO_LAYER == 0 {
                    return Err(Refusal::Malformed(
                        "the server requires a SASL security layer, which is not supported",
                    ));
                }
                // Select "no protection" with a maximum message size of 0. No authorization id
                // follows, so the server uses the authentication id.
                self.context.wrap(&[NO_LAYER, 0, 0, 0]).map(InitiatorStep::SendLast)
            }
            State::Finished => Err(Refusal::Malformed("the SASL exchange has already finished")),
        }
    }
}
