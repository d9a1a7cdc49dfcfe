//! The schemes `sasl` and `x509`: the identities that a client gets, the ids that are valid in
//! ACLs, and how both are matched.

use crate::principal::{NameError, Principal, PrincipalRules};
use oxkeeper_auth::{ExternalScheme, Identity};
use oxkeeper_keystore::{Certificate, SanIdentity, SanIdentityError};

/// Scheme `sasl`.
#[derive(Debug)]
pub struct SaslScheme {
    /// How ids are made.
    pub rules: PrincipalRules,
    /// Values of `superUser` and `superUser.*`: full ids.
    pub super_users: Vec<String>,
    /// The ACL id that matches every authenticated user (`letAnySaslUserDoX`).
    pub anybody: Option<String>,
}

impl SaslScheme {
    /// The identities of a user or principal, in the order in which they are added.
    pub fn identities(&self, name: &str) -> Result<Vec<Identity>, NameError> {
        let id = self.rules.id(name)?;
        let is_super = self.super_users.contains(&id);
        let identity = Identity::new("sasl", &id);
        Ok(if is_super { vec![identity, Identity::super_user()] } else { vec![identity] })
    }

    /// Whether an ACL may have this id.
    pub fn is_valid(id: &str) -> bool {
        Principal::parse(id).is_some()
    }

    /// Whether an entry of an ACL lets a client in.
    pub fn matches(&self, client: &str, entry: &str) -> bool {
        client == "super" || client == entry || self.anybody.as_deref() == Some(entry)
    }
}

impl ExternalScheme for SaslScheme {
    fn is_valid(&self, id: &str) -> bool {
        SaslScheme::is_valid(id)
    }

    fn matches(&self, client: &str, entry: &str) -> bool {
        SaslScheme::matches(self, client, entry)
    }
}

/// Scheme `x509`, whose ids are the subjects of certificates, or come from their alternative names.
#[derive(Clone, Debug, Default)]
pub struct X509Scheme {
    /// The value of `X509AuthenticationProvider.superUser`.
    pub super_user: Option<String>,
    /// Set if an alternative name is the id.
    pub alternative: Option<SanIdentity>,
}

impl X509Scheme {
    /// The id of a trusted certificate, on every port.
    ///
    /// If ids come from an alternative name, a certificate without a matching name has no id.
    /// Falling back to its subject would admit clients that the pattern is meant to exclude, and
    /// the subject could equal another client's id.
    pub fn id(&self, certificate: &Certificate) -> Result<String, SanIdentityError> {
        match &self.alternative {
            Some(alternative) => alternative.of(certificate),
            None => Ok(certificate.subject()),
        }
    }

    /// The identities of a certificate's id, in the order in which they are added.
    pub fn identities(&self, subject: &str) -> Vec<Identity> {
        let identity = Identity::new("x509", subject);
        if self.super_user.as_deref() == Some(subject) {
            vec![Identity::new("super", subject), identity]
        } else {
            vec![identity]
        }
    }

    /// Whether an ACL may have this subject as its id. Only those in the form that
    /// `Certificate::subject` gives ever match.
    pub fn is_valid(id: &str) -> bool {
        oxkeeper_keystore::is_distinguished_name(id)
    }
}

impl ExternalScheme for X509Scheme {
    fn is_valid(&self, id: &str) -> bool {
        // A part of an alternative name may be any text.
        self.alternative.is_some() || X509Scheme::is_valid(id)
    }

    fn matches(&self, client: &str, entry: &str) -> bool {
        client == entry
    }
}
