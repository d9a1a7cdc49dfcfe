//! Quorum SASL authentication (`quorum.auth.*`): frames the tokens that servers exchange before any
//! Zab traffic.
//!
//! A packet has a magic number, a status and a length-prefixed token. On election connections, the
//! initial message precedes this exchange.

use crate::{Acceptor, Authenticated, Initiator, InitiatorStep, Refusal, Verdict};

/// The magic number of every packet. No other message between servers begins with it.
pub const MAGIC: [u8; 8] = 0x5f24_3501_3501_edcc_i64.to_be_bytes();
/// The magic number, the status and the token's length.
const HEADER_BYTES: usize = 16;
/// The maximum token length. The largest real tokens are Active Directory tickets of users who are
/// in many groups.
const MAX_TOKEN: usize = 64 * 1024;
/// The maximum number of round trips in one exchange, as in Java.
const MAX_ROUNDS: u8 = 5;

// The values of a packet's status.
const IN_PROGRESS: i32 = 0;
const SUCCESS: i32 = 1;
const ERROR: i32 = -1;

/// Appends a packet.
fn write(unsent: &mut Vec<u8>, status: i32, token: Option<&[u8]>) {
    unsent.extend_from_slice(&MAGIC);
    unsent.extend_from_slice(&status.to_be_bytes());
    let length = token.map_or(-1, |token| i32::try_from(token.len()).expect("a token is short"));
    unsent.extend_from_slice(&length.to_be_bytes());
    unsent.extend_from_slice(token.unwrap_or_default());
}

/// Whether the bytes received so far agree with [`MAGIC`].
fn matches_magic(received: &[u8]) -> bool {
    received.iter().zip(&MAGIC).all(|(byte, expected)| byte == expected)
}

/// Removes the first packet if it is complete, and returns its status and token. A null token
/// (length -1) is returned as an empty one.
fn read(received: &mut Vec<u8>) -> Result<Option<(i32, Vec<u8>)>, QuorumError> {
    if !matches_magic(received) {
        return Err(QuorumError::Malformed);
    }

    let Some(head) = received.first_chunk::<HEADER_BYTES>() else { return Ok(None) };
    let field = |at: usize| i32::from_be_bytes(head[at..at + 4].try_into().expect("four bytes"));
    let status = field(8);
    let length = field(12);
    let length = if length == -1 {
        0
    } else {
        usize::try_from(length).map_err(|_| QuorumError::Malformed)?
    };
    if length > MAX_TOKEN {
        return Err(QuorumError::Malformed);
    }

    if received.len() < HEADER_BYTES + length {
        return Ok(None);
    }
    let token = received[HEADER_BYTES..HEADER_BYTES + length].to_vec();
    received.drain(..HEADER_BYTES + length);
    Ok(Some((status, token)))
}

/// Why a link must be closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QuorumError {
    /// The peer does not authenticate, although that is required. The text is Java's.
    #[error("Learner not trying to authenticate and authentication is required")]
    AuthRequired,
    /// The bytes are no packet.
    #[error("the peer sent an invalid quorum authentication packet")]
    Malformed,
    /// The other side has refused us.
    #[error("the peer rejected this server's authentication; see the peer's log for the reason")]
    RefusedByPeer,
    /// The peer cannot be authenticated, or is not authorized.
    #[error("{0}")]
    Refused(Refusal),
}

/// The state of an authentication. The bytes that follow the exchange stay in the buffer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// More bytes are needed.
    Waiting,
    /// The peer has proven who it is. An initiator learns no name.
    Authenticated(Option<String>),
    /// The peer is not authenticated, which is allowed. Holds the reason if it has tried.
    Anonymous(Option<Refusal>),
}

/// Who may join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Members {
    /// Whoever has a password (DIGEST-MD5).
    AnyUser,
    /// Principals `service/host@REALM` with one of these hosts, those of the `server.N` lines
    /// (Kerberos).
    Hosts(Vec<String>),
}

impl Members {
    /// The authorization id must equal the authentication id, and a principal without a host is
    /// never a member (CVE-2023-44981).
    fn admit(&self, peer: &Authenticated) -> Result<(), Refusal> {
        if let Some(authorization_id) = peer
            .authorization_id
            .as_ref()
            .filter(|&authorization_id| *authorization_id != peer.name)
        {
            return Err(Refusal::ActsAsOther {
                name: peer.name.clone(),
                authorization_id: authorization_id.clone(),
            });
        }

        let Self::Hosts(hosts) = self else { return Ok(()) };
        let parts: Vec<&str> = peer.name.split(['/', '@']).collect();
        let is_member = matches!(parts[..], [service, host, realm]
            if peer.name == format!("{service}/{host}@{realm}") && hosts.iter().any(|known| known == host));
        if is_member { Ok(()) } else { Err(Refusal::NotAdmitted(peer.name.clone())) }
    }
}

/// The side that accepts a quorum or election connection, and authenticates the peer.
pub struct QuorumAcceptor {
    acceptor: Box<dyn Acceptor>,
    members: Members,
    is_required: bool,
    rounds: u8,
}

impl QuorumAcceptor {
    /// Starts an exchange. `is_required` is `quorum.auth.serverRequireSasl`.
    pub fn new(acceptor: Box<dyn Acceptor>, members: Members, is_required: bool) -> Self {
        Self { acceptor, members, is_required, rounds: 0 }
    }

    /// Takes packets from the front of what was received, and appends answers to `unsent`. Send
    /// them even after an error.
    pub fn receive(
        &mut self,
        received: &mut Vec<u8>,
        unsent: &mut Vec<u8>,
    ) -> Result<Progress, QuorumError> {
        if self.rounds == 0 && !matches_magic(received) {
            return if self.is_required {
                Err(QuorumError::AuthRequired)
            } else {
                Ok(Progress::Anonymous(None))
            };
        }

        while let Some((_, token)) = read(received)? {
            self.rounds += 1;
            let verdict = self.acceptor.step(&token).and_then(|verdict| {
                if let Verdict::Done(peer) = &verdict {
                    self.members.admit(peer)?;
                } else if self.rounds > MAX_ROUNDS {
                    return Err(Refusal::Malformed("too many SASL rounds"));
                }
                Ok(verdict)
            });

            match verdict {
                Ok(Verdict::Continue(token)) => write(unsent, IN_PROGRESS, Some(&token)),
                Ok(Verdict::Done(peer)) => {
                    write(unsent, SUCCESS, peer.token.as_deref());
                    return Ok(Progress::Authenticated(Some(peer.name)));
                }
                Err(refusal) => {
                    write(unsent, ERROR, Some(&[]));
                    return if self.is_required {
                        Err(QuorumError::Refused(refusal))
                    } else {
                        Ok(Progress::Anonymous(Some(refusal)))
                    };
                }
            }
        }
        Ok(Progress::Waiting)
    }
}

/// The connecting side. It authenticates only with `quorum.auth.learnerRequireSasl`; otherwise
/// nothing is sent.
pub struct QuorumInitiator {
    initiator: Box<dyn Initiator>,
    is_started: bool,
    /// Whether the mechanism has authenticated the peer, so that only `SUCCESS` is outstanding.
    is_proven: bool,
    rounds: u8,
}

impl QuorumInitiator {
    /// Starts an exchange.
    pub fn new(initiator: Box<dyn Initiator>) -> Self {
        Self { initiator, is_started: false, is_proven: false, rounds: 0 }
    }

    /// Takes packets from the front of what was received, and appends answers to `unsent`. Begin
    /// with a call without bytes.
    pub fn receive(
        &mut self,
        received: &mut Vec<u8>,
        unsent: &mut Vec<u8>,
    ) -> Result<Progress, QuorumError> {
        if !self.is_started {
            self.is_started = true;
            self.step(&[], unsent)?;
        }

        while let Some((status, token)) = read(received)? {
            self.rounds += 1;
            match status {
                SUCCESS if self.is_proven => return Ok(Progress::Authenticated(None)),
                SUCCESS => {
                    return match self.initiator.step(&token).map_err(QuorumError::Refused)? {
                        InitiatorStep::Done => Ok(Progress::Authenticated(None)),
                        _ => Err(QuorumError::Refused(Refusal::UnprovenServer)),
                    };
                }
                IN_PROGRESS if !self.is_proven && self.rounds <= MAX_ROUNDS => {
                    self.step(&token, unsent)?
                }
                ERROR => return Err(QuorumError::RefusedByPeer),
                _ => return Err(QuorumError::Malformed),
            }
        }
        Ok(Progress::Waiting)
    }

    fn step(&mut self, token: &[u8], unsent: &mut Vec<u8>) -> Result<(), QuorumError> {
        let token = match self.initiator.step(token).map_err(QuorumError::Refused)? {
            InitiatorStep::Send(token) => token,
            InitiatorStep::SendLast(token) => {
                self.is_proven = true;
                token
            }
            // The server's confirmation is outstanding, and it only answers when it gets a packet.
            InitiatorStep::Done => {
                self.is_proven = true;
                Vec::new()
            }
        };
        write(unsent, IN_PROGRESS, Some(&token));
        Ok(())
    }
}
