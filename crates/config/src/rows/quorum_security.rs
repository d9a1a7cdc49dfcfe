//! Option definitions for TLS and SASL on the quorum and election ports.

use super::*;

options! {
    title: "TLS and SASL between servers",
    introduction: "These secure the quorum and election ports. The [TLS](../operate/tls.md) and \
                   [authentication](../operate/authentication.md) guides show how to enable them \
                   with rolling restarts.",

    /// Uses TLS between servers, on the election, quorum and observer master ports. The
    /// certificates come from `ssl.quorum.keyStore.location` and `ssl.quorum.trustStore.location`.
    "sslQuorum" as SSL_QUORUM: bool => {
        place: File, kind: StrictBool, default: "false", protects: WhenTrueStrictly,
        status: EnsembleOnly(Set(|m, v| m.tls.dials = v.bool())),
    }

    /// The ports between servers accept both TLS and plaintext connections. `sslQuorum` decides
    /// which this server uses for outgoing connections.
    "portUnification" => {
        place: File, kind: StrictBool, default: "false",
        status: EnsembleOnly(Set(|m, v| m.tls.accepts_both = v.bool())),
    }

    /// The key store, with this server's key and certificate.
    "ssl.quorum.keyStore.location" => {
        place: FileOrProperty, kind: Path,
        status: Supported(ByTls),
    }

    /// A PEM file with the private key, if `ssl.quorum.keyStore.location` has only the
    /// certificates. (Oxkeeper only.)
    "ssl.quorum.keyStore.keyLocation" => {
        place: FileOrProperty, kind: Path,
        status: Supported(ByTls),
    }

    /// The password of the key store.
    "ssl.quorum.keyStore.password" => {
        place: FileOrProperty, kind: Secret,
        status: Supported(ByTls),
    }

    /// A file that contains the password of the key store.
    "ssl.quorum.keyStore.passwordPath" => {
        place: FileOrProperty, kind: Path,
        status: Supported(ByTls),
    }

    /// The format of the key store.
    "ssl.quorum.keyStore.type" => {
        place: FileOrProperty, kind: Text,
        status: Supported(ByTls),
    }

    /// The trust store, with the trusted certificates.
    "ssl.quorum.trustStore.location" => {
        place: FileOrProperty, kind: Path,
        status: Supported(ByTls),
    }

    /// The password of the trust store.
    "ssl.quorum.trustStore.password" => {
        place: FileOrProperty, kind: Secret,
        status: Supported(ByTls),
    }

    /// A file that contains the password of the trust store.
    "ssl.quorum.trustStore.passwordPath" => {
        place: FileOrProperty, kind: Path,
        status: Supported(ByTls),
    }

    /// The format of the trust store.
    "ssl.quorum.trustStore.type" => {
        place: FileOrProperty, kind: Text,
        status: Supported(ByTls),
    }

    /// A CRL file for server certificates, reloaded when it changes. (Oxkeeper only.)
    "ssl.quorum.revocationList.location" => {
        place: FileOrProperty, kind: Path, protects: WhenSet,
        status: Supported(ByTls),
    }

    /// `TLSv1.2` allows only that version. Any other value allows TLSv1.3 and TLSv1.2.
    "ssl.quorum.protocol" => {
        place: FileOrProperty, kind: Text,
        status: Supported(ByTls),
    }

    /// The allowed protocol versions. Defaults to TLSv1.3 and TLSv1.2.
    "ssl.quorum.enabledProtocols" => {
        place: FileOrProperty, kind: List, protects: WhenSet,
        status: Supported(ByTls),
    }

    /// The allowed cipher suites.
    "ssl.quorum.ciphersuites" => {
        place: FileOrProperty, kind: List, protects: WhenSet,
        status: Supported(ByTls),
    }

    /// Whether a server that connects must present a certificate.
    "ssl.quorum.clientAuth" as QUORUM_CLIENT_AUTH: String => {
        place: FileOrProperty, kind: Choice(&["none", "want", "need"]), default: "need",
        protects: WhenNeed,
        status: Supported(ByTls),
    }

    /// A server's certificate must contain its host name or address. If this option is unset and
    /// `fips-mode` is true, a certificate that does not is accepted and reported.
    "ssl.quorum.hostnameVerification" as QUORUM_HOSTNAME_VERIFICATION: bool => {
        place: FileOrProperty, kind: Bool, default: "true", protects: WhenTrue,
        status: Supported(ByTls),
    }

    /// Applies host name verification to servers that connect, too.
    "ssl.quorum.clientHostnameVerification" as QUORUM_CLIENT_HOSTNAME_VERIFICATION: bool => {
        place: FileOrProperty, kind: Bool, default: "true", protects: WhenTrue,
        status: Supported(ByTls),
    }

    /// With `false`, host names are verified between servers even if
    /// `ssl.quorum.hostnameVerification` is unset.
    "fips-mode" => {
        place: FileOrProperty, kind: Bool, default: "true",
        status: Supported(Set(|c, v| c.security.fips_mode = v.bool())),
    }

    /// How long a port between servers waits to tell TLS from plaintext.
    "ssl.quorum.handshakeDetectionTimeoutMillis" => {
        place: FileOrProperty, kind: ANY_INT, default: "5000", unit: "ms",
        status: Supported(ByTls),
    }

    /// Servers that connect may authenticate with SASL, as configured in the JAAS file
    /// (`-Djava.security.auth.login.config`).
    "quorum.auth.enableSasl" as QUORUM_ENABLE_SASL: bool => {
        place: File, kind: StrictBool, default: "false", protects: WhenTrueStrictly,
        status: EnsembleOnly(Set(|m, v| m.logins.enabled = v.bool())),
    }

    /// This server authenticates to the servers that it connects to.
    "quorum.auth.learnerRequireSasl" => {
        place: File, kind: StrictBool, default: "false", protects: WhenTrueStrictly,
        status: EnsembleOnly(Set(|m, v| m.logins.learner_requires = v.bool())),
    }

    /// Servers that connect must authenticate.
    "quorum.auth.serverRequireSasl" => {
        place: File, kind: StrictBool, default: "false", protects: WhenTrueStrictly,
        status: EnsembleOnly(Set(|m, v| m.logins.server_requires = v.bool())),
    }

    /// The JAAS section with which this server authenticates to others.
    "quorum.auth.learner.saslLoginContext" => {
        place: File, kind: Text, default: "QuorumLearner",
        status: EnsembleOnly(Set(|m, v| v.text().clone_into(&mut m.logins.learner_section))),
    }

    /// The JAAS section against which other servers authenticate.
    "quorum.auth.server.saslLoginContext" => {
        place: File, kind: Text, default: "QuorumServer",
        status: EnsembleOnly(Set(|m, v| v.text().clone_into(&mut m.logins.server_section))),
    }

    /// The Kerberos principal of the other servers. `_HOST` stands for each server's host.
    "quorum.auth.kerberos.servicePrincipal" => {
        place: File, kind: Text, default: "zkquorum/localhost",
        status: EnsembleOnly(Set(|m, v| v.text().clone_into(&mut m.logins.service_principal))),
    }

    /// Reloads changed certificates for the ports between servers.
    "sslQuorumReloadCertFiles" => {
        place: File, kind: StrictBool, default: "false",
        status: Ignored(ALWAYS_RELOADS),
    }

    /// Host name verification between servers may use reverse DNS.
    "ssl.quorum.allowReverseDnsLookup" => {
        place: FileOrProperty, kind: Bool,
        status: Ignored(
            "Reverse DNS is never trusted: a certificate must contain the host from the server.N \
             line, or the IP address.",
        ),
    }

    /// Checks server certificates against CRLs from their distribution points.
    "ssl.quorum.crl" => {
        place: FileOrProperty, kind: Bool, default: "false", protects: WhenTrue,
        status: UnsupportedSecurity(NO_CRL),
    }

    /// Checks the certificates of servers with OCSP.
    "ssl.quorum.ocsp" => {
        place: FileOrProperty, kind: Bool, default: "false", protects: WhenTrue,
        status: UnsupportedSecurity(NO_OCSP),
    }

    /// A Java class that supplies the TLS context between servers.
    "ssl.quorum.context.supplier.class" => {
        place: FileOrProperty, kind: Class,
        status: UnsupportedSecurity(
            "Java classes cannot be loaded; remove the option, and set \
             ssl.quorum.keyStore.location and ssl.quorum.trustStore.location.",
        ),
    }
}
