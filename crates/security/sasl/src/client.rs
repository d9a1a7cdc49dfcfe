//! The server side of client SASL authentication: runs a mechanism and maps its result to ACL
//! identities.

use crate::{Acceptor, SaslScheme, Verdict};
use oxkeeper_auth::{Mechanism, MechanismStep};
use std::sync::Arc;

/// One client's SASL exchange on the client port, for any mechanism.
pub struct ClientAuthenticator {
    acceptor: Box<dyn Acceptor>,
    scheme: Arc<SaslScheme>,
    failure: Option<String>,
}

impl ClientAuthenticator {
    /// Starts an exchange. `scheme` maps the authenticated name to ACL identities.
    pub fn new(acceptor: Box<dyn Acceptor>, scheme: Arc<SaslScheme>) -> Self {
        Self { acceptor, scheme, failure: None }
    }
}

impl Mechanism for ClientAuthenticator {
    fn step(&mut self, token: &[u8]) -> MechanismStep {
        let result = match self.acceptor.step(token) {
            Ok(Verdict::Continue(token)) => return MechanismStep::Continue(token),
            // The authorization id is ignored, as up to ZooKeeper 3.9.6.
            Ok(Verdict::Done(client)) => self
                .scheme
                .identities(&client.name)
                .map(|identities| (client.token, identities))
                .map_err(|error| error.to_string()),
            Err(refusal) => Err(refusal.to_string()),
        };
        match result {
            Ok((token, identities)) => MechanismStep::Done { token, identities },
            Err(failure) => {
                self.failure = Some(failure);
                MechanismStep::Failed
            }
        }
    }

    fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }
}
