//! Option definitions for authentication providers and ACL checks.

use super::*;

options! {
    title: "Authentication and ACLs",
    introduction: "See the [authentication guide](../operate/authentication.md) for examples.",

    /// With `yes`, ACLs are not checked. Dangerous.
    "skipACL" => {
        scope: FileOrProperty, kind: YesNo, default: "no",
        status: Supported(Set(|c, v| c.access.skip_acl = v.bool())),
    }

    /// A member checks a write against the ACLs of its committed tree before the write is ordered,
    /// so a refused write uses no zxid.
    "enableEagerACLCheck" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: EnsembleOnly(Set(|m, v| m.eager_acl_check = v.bool())),
    }

    /// Adds an authentication scheme for ACLs: SASLAuthenticationProvider,
    /// X509AuthenticationProvider or EnsembleAuthenticationProvider of
    /// `org.apache.zookeeper.server.auth`. With any other class the server refuses to start. A TLS
    /// client port adds `x509` automatically.
    "authProvider.*" as AUTH_PROVIDERS: Option<String> => {
        scope: FileOrProperty, kind: Class,
        status: Supported(ByKey),
    }

    /// Serves only clients that have authenticated with one of `enforce.auth.schemes`.
    "enforce.auth.enabled" as ENFORCE_AUTH_ENABLED: bool => {
        scope: FileOrProperty, kind: Bool, default: "false", secure_when: TrueStrictly,
        status: Supported(ByKey),
    }

    /// The schemes that satisfy `enforce.auth.enabled`.
    "enforce.auth.schemes" as ENFORCE_AUTH_SCHEMES: Option<Vec<String>> => {
        scope: FileOrProperty, kind: List, secure_when: Present,
        status: Supported(ByKey),
    }

    /// Enables the scheme `digest`.
    "DigestAuthenticationProvider.enabled" as DIGEST_AUTH_ENABLED: bool => {
        scope: FileOrProperty, kind: Bool, default: "true", secure_when: False,
        status: Supported(Set(|c, v| c.access.digest_auth_enabled = v.bool())),
    }

    /// The hash function of the scheme `digest`.
    "DigestAuthenticationProvider.digestAlg" => {
        scope: FileOrProperty,
        kind: Choice(&[
            "SHA1", "SHA-1", "SHA-224", "SHA-256", "SHA-384", "SHA-512", "SHA-512/224",
            "SHA-512/256", "SHA3-224", "SHA3-256", "SHA3-384", "SHA3-512", "MD5", "SHA", "SHA224",
            "SHA256", "SHA384", "SHA512", "SHA512/224", "SHA512/256",
        ]),
        default: "SHA1",
        status: Supported(Set(|c, v| c.access.digest_algorithm = v.text().to_owned())),
    }

    /// The superuser's digest, as `super:<hash>`. The superuser bypasses ACLs.
    "DigestAuthenticationProvider.superDigest" as SUPER_DIGEST: Option<String> => {
        scope: FileOrProperty, kind: Secret,
        status: Supported(ByKey),
    }

    /// The certificate subject of the superuser.
    "X509AuthenticationProvider.superUser" => {
        scope: FileOrProperty, kind: Text,
        status: Supported(Set(|c, v| c.security.x509_super_user = v.non_empty_text())),
    }

    /// The AdminServer takes the client's address from X-Forwarded-For.
    "IPAuthenticationProvider.usexforwardedfor" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: Unsupported("The header is never trusted, because clients can forge it."),
    }

    /// With EnsembleAuthenticationProvider, the names by which clients may ask for this ensemble.
    /// If unset, any name is accepted.
    "ensembleAuthName" as ENSEMBLE_AUTH_NAME: Option<Vec<String>> => {
        scope: FileOrProperty, kind: List,
        status: Supported(ByKey),
    }

    /// A file with a secret from which session passwords are derived, in place of the key that
    /// an ensemble generates by itself. All members must have the same file, and none may
    /// run Apache ZooKeeper. (Oxkeeper only.)
    "oxkeeper.session.secretFile" => {
        scope: FileOrProperty, kind: Path, secure_when: Present,
        status: Supported(Set(|c, v| c.security.session_secret_file = Some(v.text().into()))),
    }
}
