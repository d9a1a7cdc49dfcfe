//! DIGEST-MD5 (RFC 2831), compatible with the JDK. It only authenticates (`qop=auth`), without an
//! integrity or confidentiality layer.

use crate::Users;
use crate::mechanism::{DIGEST, KERBEROS, is_gssapi_token};
use crate::{Acceptor, Authenticated, Initiator, InitiatorStep, Refusal, Verdict};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest, Md5};
use oxkeeper_proto::java_string;
use std::sync::Arc;
use subtle::ConstantTimeEq;

// The size limits of RFC 2831, in bytes.
const MAX_RESPONSE: usize = 4096;
const MAX_CHALLENGE: usize = 2048;

/// Who authenticates to whom. It decides the realm and URI that both sides hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// A client to a server.
    Clients,
    /// A server to another one.
    Servers,
}

impl Service {
    fn realm(self) -> &'static str {
        match self {
            Self::Clients => "zk-sasl-md5",
            Self::Servers => "zk-quorum-sasl-md5",
        }
    }

    fn uri(self) -> &'static str {
        match self {
            Self::Clients => "zookeeper/zk-sasl-md5",
            Self::Servers => "zookeeper-quorum/zk-quorum-sasl-md5",
        }
    }
}

/// The server side of a DIGEST-MD5 exchange.
pub struct DigestAcceptor {
    service: Service,
    users: Arc<Users>,
    nonce: String,
    state: AcceptorState,
}

/// The state of the exchange. A challenge is valid for one response only.
enum AcceptorState {
    Challenge,
    Response,
    Finished,
}

impl DigestAcceptor {
    /// Starts an exchange. `random` must be fresh and unpredictable.
    pub fn new(service: Service, users: Arc<Users>, random: [u8; 30]) -> Self {
        Self { service, users, nonce: STANDARD.encode(random), state: AcceptorState::Challenge }
    }

    fn check(&self, response: &[u8]) -> Result<Verdict, Refusal> {
        if response.len() > MAX_RESPONSE {
            return Err(Refusal::Malformed("the response is too long"));
        }

        let directives = Directives::parse(response)?;
        if directives.charset.as_deref().is_some_and(|charset| charset != b"utf-8") {
            return Err(Refusal::Malformed("the charset is not utf-8"));
        }
        if directives.maxbuf.as_deref().is_some_and(|size| !is_number(size)) {
            return Err(Refusal::Malformed("maxbuf is not a number"));
        }
        let user =
            directives.username.as_deref().ok_or(Refusal::Malformed("username is missing"))?;
        let user = java_string::decode(user);
        if directives.realms != [self.service.realm().as_bytes()] {
            return Err(Refusal::Malformed("realm mismatch"));
        }
        if directives.nonce.as_deref() != Some(self.nonce.as_bytes()) {
            return Err(Refusal::Malformed("nonce mismatch"));
        }
        let cnonce = directives.cnonce.as_deref().ok_or(Refusal::Malformed("cnonce is missing"))?;
        if directives.qop.as_deref().is_some_and(|qop| qop != b"auth") {
            return Err(Refusal::Malformed("the quality of protection (qop) is not auth"));
        }
        let uri = directives
            .uri
            .as_deref()
            .filter(|uri| uri.eq_ignore_ascii_case(self.service.uri().as_bytes()));
        let uri = uri.ok_or(Refusal::Malformed("digest-uri mismatch"))?;
        let response =
            directives.response.as_deref().ok_or(Refusal::Malformed("response is missing"))?;

        // The hash is computed for an unknown user too, so that timing does not reveal who exists.
        let password = self.users.password(&user);
        // Our challenge always offers `charset=utf-8`.
        let is_utf8 = true;
        let exchange = Exchange {
            secret: &secret(&user, self.service.realm(), password.unwrap_or_default(), is_utf8),
            nonce: self.nonce.as_bytes(),
            cnonce,
            authzid: directives.authzid.as_deref(),
            uri,
        };
        let is_right = bool::from(exchange.response("AUTHENTICATE").as_bytes().ct_eq(response));
        if password.is_none() {
            return Err(Refusal::UnknownUser(user.into_owned()));
        }
        if !is_right {
            return Err(Refusal::WrongPassword(user.into_owned()));
        }

        Ok(Verdict::Done(Authenticated {
            name: user.into_owned(),
            authorization_id: directives
                .authzid
                .as_deref()
                .map(|name| java_string::decode(name).into_owned()),
            token: Some(format!("rspauth={}", exchange.response("")).into()),
        }))
    }
}

impl Acceptor for DigestAcceptor {
    fn step(&mut self, token: &[u8]) -> Result<Verdict, Refusal> {
        match std::mem::replace(&mut self.state, AcceptorState::Finished) {
            AcceptorState::Challenge if is_gssapi_token(token) => {
                return Err(Refusal::OtherMechanism { remote: KERBEROS, local: DIGEST });
            }
            // Any other first token is ignored. A client may send one to resume an earlier
            // authentication (RFC 2831, 2.2), and then gets a normal challenge.
            AcceptorState::Challenge => self.state = AcceptorState::Response,
            AcceptorState::Response => return self.check(token),
            AcceptorState::Finished => {
                return Err(Refusal::Malformed("the SASL exchange has already finished"));
            }
        }

        let challenge = format!(
            "realm=\"{}\",nonce=\"{}\",charset=utf-8,algorithm=md5-sess",
            self.service.realm(),
            self.nonce
        );
        Ok(Verdict::Continue(challenge.into()))
    }
}

/// The client side of a DIGEST-MD5 exchange.
pub struct DigestInitiator {
    service: Service,
    user: String,
    password: String,
    authzid: Option<String>,
    cnonce: String,
    state: InitiatorState,
}

enum InitiatorState {
    /// Nothing has been sent yet.
    Start,
    /// The empty first token has been sent, and the server's challenge comes next.
    Challenged,
    /// Holds the `rspauth` value that the server must send.
    Answered(String),
    Finished,
}

impl DigestInitiator {
    /// Starts an exchange. Between servers, Java requires `authzid`, which repeats the user name;
    /// clients omit it. `random` must be fresh.
    pub fn new(
        service: Service,
        user: &str,
        password: &str,
        authzid: Option<&str>,
        random: [u8; 30],
    ) -> Self {
        Self {
            service,
            user: user.to_owned(),
            password: password.to_owned(),
            authzid: authzid.map(str::to_owned),
            cnonce: STANDARD.encode(random),
            state: InitiatorState::Start,
        }
    }

    /// Returns the response to a challenge, and the `rspauth` value that the server must send.
    fn answer(&self, challenge: &[u8]) -> Result<(Vec<u8>, String), Refusal> {
        if challenge.len() > MAX_CHALLENGE {
            return Err(Refusal::Malformed("the challenge is too long"));
        }

        let directives = Directives::parse(challenge)?;
        if directives.algorithm.as_deref() != Some(b"md5-sess") {
            return Err(Refusal::Malformed("the algorithm is not md5-sess"));
        }
        let is_utf8 = match directives.charset.as_deref() {
            None => false,
            Some(b"utf-8") => true,
            Some(_) => return Err(Refusal::Malformed("the charset is not utf-8")),
        };
        let offered = directives.qop.as_deref().unwrap_or(b"auth");
        if !offered.split(|byte| b", \t\r\n".contains(byte)).any(|qop| qop == b"auth") {
            return Err(Refusal::Malformed(
                "the server requires a SASL security layer, which is not supported",
            ));
        }
        let nonce = directives.nonce.as_deref().ok_or(Refusal::Malformed("nonce is missing"))?;
        let realm = java_string::decode(directives.realms.first().map_or(&[][..], Vec::as_slice));

        let authzid = self.authzid.as_ref().map(|name| encoded(name, is_utf8));
        let exchange = Exchange {
            secret: &secret(&self.user, &realm, &self.password, is_utf8),
            nonce,
            cnonce: self.cnonce.as_bytes(),
            authzid: authzid.as_deref(),
            uri: self.service.uri().as_bytes(),
        };

        let mut answer = Vec::new();
        if is_utf8 {
            answer.extend_from_slice(b"charset=utf-8,");
        }
        quote(&mut answer, "username", &encoded(&self.user, is_utf8));
        if !realm.is_empty() {
            answer.push(b',');
            quote(&mut answer, "realm", &encoded(&realm, is_utf8));
        }
        answer.push(b',');
        quote(&mut answer, "nonce", nonce);
        answer.extend_from_slice(b",nc=00000001,");
        quote(&mut answer, "cnonce", self.cnonce.as_bytes());
        let uri = self.service.uri();
        let response = exchange.response("AUTHENTICATE");
        answer.extend_from_slice(
            format!(",digest-uri=\"{uri}\",maxbuf=65536,response={response},qop=auth").as_bytes(),
        );
        if let Some(authzid) = &authzid {
            answer.push(b',');
            quote(&mut answer, "authzid", authzid);
        }
        Ok((answer, exchange.response("")))
    }
}

impl Initiator for DigestInitiator {
    fn step(&mut self, token: &[u8]) -> Result<InitiatorStep, Refusal> {
        match std::mem::replace(&mut self.state, InitiatorState::Finished) {
            InitiatorState::Start => {
                self.state = InitiatorState::Challenged;
                Ok(InitiatorStep::Send(Vec::new()))
            }
            InitiatorState::Challenged => {
                let (answer, expected) = self.answer(token)?;
                self.state = InitiatorState::Answered(expected);
                Ok(InitiatorStep::Send(answer))
            }
            InitiatorState::Answered(expected) => {
                let proof = Directives::parse(token)?.proof.unwrap_or_default();
                if bool::from(proof.ct_eq(expected.as_bytes())) {
                    Ok(InitiatorStep::Done)
                } else {
                    Err(Refusal::UnprovenServer)
                }
            }
            InitiatorState::Finished => {
                Err(Refusal::Malformed("the SASL exchange has already finished"))
            }
        }
    }
}

/// What both sides hash.
struct Exchange<'a> {
    /// The hash of user, realm and password.
    secret: &'a [u8],
    nonce: &'a [u8],
    cnonce: &'a [u8],
    authzid: Option<&'a [u8]>,
    uri: &'a [u8],
}

impl Exchange<'_> {
    /// Computes the `response-value` of RFC 2831. `method` is `AUTHENTICATE` for the client's
    /// `response`, and empty for the server's `rspauth`.
    fn response(&self, method: &str) -> String {
        let mut session = Md5::new()
            .chain_update(self.secret)
            .chain_update(":")
            .chain_update(self.nonce)
            .chain_update(":")
            .chain_update(self.cnonce);
        if let Some(authzid) = self.authzid {
            session = session.chain_update(":").chain_update(authzid);
        }
        let target = Md5::new().chain_update(method).chain_update(":").chain_update(self.uri);
        let response = Md5::new()
            .chain_update(hex(&session.finalize()))
            .chain_update(":")
            .chain_update(self.nonce)
            .chain_update(":00000001:")
            .chain_update(self.cnonce)
            .chain_update(":auth:")
            .chain_update(hex(&target.finalize()));
        hex(&response.finalize())
    }
}

fn secret(user: &str, realm: &str, password: &str, is_utf8: bool) -> Vec<u8> {
    let parts = [user, realm, password].map(|part| encoded_for_hash(part, is_utf8));
    Md5::digest(parts.join(&b':')).to_vec()
}

/// Encodes a text for hashing. RFC 2831 requires ISO-8859-1 if that can represent the text, even
/// with `charset=utf-8`. Any other text is encoded as on the wire.
fn encoded_for_hash(text: &str, is_utf8: bool) -> Vec<u8> {
    match text.chars().map(|c| u8::try_from(c).ok()).collect() {
        Some(bytes) => bytes,
        None => encoded(text, is_utf8),
    }
}

/// Encodes a text for the wire: as UTF-8, or else as ISO-8859-1 with `?` for other characters, as
/// Java does.
fn encoded(text: &str, is_utf8: bool) -> Vec<u8> {
    if is_utf8 {
        text.into()
    } else {
        text.chars().map(|c| u8::try_from(c).unwrap_or(b'?')).collect()
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Appends `name="value"`. Quotes, backslashes and control characters other than tab, CR and LF are
/// escaped.
fn quote(text: &mut Vec<u8>, name: &str, value: &[u8]) {
    text.extend_from_slice(name.as_bytes());
    text.extend_from_slice(b"=\"");
    for &byte in value {
        if matches!(byte, b'"' | b'\\' | 127 | 0..=8 | 11 | 12 | 14..=31) {
            text.push(b'\\');
        }
        text.push(byte);
    }
    text.push(b'"');
}

fn is_number(text: &[u8]) -> bool {
    std::str::from_utf8(text).is_ok_and(|text| text.parse::<i32>().is_ok())
}

/// The `name=value` directives of a challenge or response. Unknown directives are ignored. So is
/// the nonce count `nc`: each nonce is used once, so the hash always includes the count 1.
#[derive(Default)]
struct Directives {
    username: Option<Vec<u8>>,
    realms: Vec<Vec<u8>>,
    nonce: Option<Vec<u8>>,
    cnonce: Option<Vec<u8>>,
    qop: Option<Vec<u8>>,
    uri: Option<Vec<u8>>,
    response: Option<Vec<u8>>,
    /// `rspauth`, by which the server proves that it knows the password.
    proof: Option<Vec<u8>>,
    maxbuf: Option<Vec<u8>>,
    charset: Option<Vec<u8>>,
    algorithm: Option<Vec<u8>>,
    authzid: Option<Vec<u8>>,
}

impl Directives {
    fn parse(text: &[u8]) -> Result<Self, Refusal> {
        let mut directives = Self::default();
        let mut rest = text.trim_ascii_start();
        while !rest.is_empty() {
            if let Some(after) = rest.strip_prefix(b",") {
                rest = after.trim_ascii_start();
                continue;
            }

            let Some(end) =
                rest.iter().position(|byte| matches!(byte, b'=' | b',') || is_whitespace(*byte))
            else {
                // Java treats a trailing name as a name with an empty value.
                directives.set(rest, Vec::new())?;
                break;
            };

            let name = &rest[..end];
            rest = rest[end..]
                .trim_ascii_start()
                .strip_prefix(b"=")
                .ok_or(Refusal::Malformed("a directive has no value"))?
                .trim_ascii_start();
            if name.is_empty() || rest.is_empty() {
                return Err(Refusal::Malformed("a directive has no name or no value"));
            }

            let value = take_value(&mut rest)?;
            directives.set(name, value)?;
        }
        Ok(directives)
    }

    fn set(&mut self, name: &[u8], value: Vec<u8>) -> Result<(), Refusal> {
        let field = match name.to_ascii_lowercase().as_slice() {
            b"username" => &mut self.username,
            // `realm` may be repeated, because a server's challenge can offer several realms.
            b"realm" => {
                self.realms.push(value);
                return Ok(());
            }
            b"nonce" => &mut self.nonce,
            b"cnonce" => &mut self.cnonce,
            b"qop" => &mut self.qop,
            b"digest-uri" => &mut self.uri,
            b"response" => &mut self.response,
            b"rspauth" => &mut self.proof,
            b"maxbuf" => &mut self.maxbuf,
            b"charset" => &mut self.charset,
            b"algorithm" => &mut self.algorithm,
            b"authzid" => &mut self.authzid,
            _ => return Ok(()),
        };
        if field.replace(value).is_some() {
            Err(Refusal::Malformed("duplicate directive"))
        } else {
            Ok(())
        }
    }
}

fn is_whitespace(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t' | b'\r' | b'\n')
}

/// Consumes a quoted or unquoted value from the front of `rest`, and the separator after it.
fn take_value(rest: &mut &[u8]) -> Result<Vec<u8>, Refusal> {
    let mut value = Vec::new();
    let mut bytes = rest.iter();
    if rest.starts_with(b"\"") {
        bytes.next();
        loop {
            match bytes.next() {
                Some(b'"') => break,
                Some(b'\\') => value
                    .push(*bytes.next().ok_or(Refusal::Malformed("unterminated quoted value"))?),
                Some(byte) => value.push(*byte),
                None => return Err(Refusal::Malformed("unterminated quoted value")),
            }
        }
        if bytes.as_slice().first().is_some_and(|&byte| byte != b',' && !is_whitespace(byte)) {
            return Err(Refusal::Malformed("unexpected text after a quoted value"));
        }
    } else {
        let end =
            rest.iter().position(|&byte| byte == b',' || is_whitespace(byte)).unwrap_or(rest.len());
        value.extend_from_slice(&rest[..end]);
        bytes = rest[end..].iter();
    }

    // Skip the comma or whitespace byte that ends the value, and any whitespace after it.
    *rest = bytes.as_slice().get(1..).unwrap_or_default().trim_ascii_start();
    Ok(value)
}
