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
        scope: File, kind: StrictBool, default: "false", secure_when: TrueStrictly,
        status: EnsembleOnly(Set(|m, v| m.tls.ssl_quorum = v.bool())),
    }

    /// The ports between servers accept both TLS and plaintext connections. `sslQuorum` decides
    /// which this server uses for outgoing connections.
    "portUnification" => {
        scope: File, kind: StrictBool, default: "false",
        status: EnsembleOnly(Set(|m, v| m.tls.port_unification = v.bool())),
    }

    /// The key store, with this server's key and certificate.
    "ssl.quorum.keyStore.location" => {
        scope: FileOrProperty, kind: Path,
        status: Supported(ByTls),
    }

    /// A PEM file with the private key, if `ssl.quorum.keyStore.location` has only the
    /// certificates. (Oxkeeper only.)
    "ssl.quorum.keyStore.keyLocation" => {
        scope: FileOrProperty, kind: Path,
        status: Supported(ByTls),
    }

    password_and_type("ssl.quorum.keyStore", "key store")

    /// The trust store, with the trusted certificates.
    "ssl.quorum.trustStore.location" => {
        scope: FileOrProperty, kind: Path,
        status: Supported(ByTls),
    }

    password_and_type("ssl.quorum.trustStore", "trust store")

    /// Replaces `ssl.quorum.keyStore.location` for outgoing connections.
    "ssl.quorum.client.keyStore.location" => {
        scope: FileOrProperty, kind: Path,
        status: Supported(ByTls),
    }

    /// A PEM file with the private key of the client key store. (Oxkeeper only.)
    "ssl.quorum.client.keyStore.keyLocation" => {
        scope: FileOrProperty, kind: Path,
        status: Supported(ByTls),
    }

    password_and_type("ssl.quorum.client.keyStore", "client key store")

    /// Replaces `ssl.quorum.trustStore.location` for verifying incoming quorum connections.
    "ssl.quorum.server.trustStore.location" => {
        scope: FileOrProperty, kind: Path,
        status: Supported(ByTls),
    }

    password_and_type("ssl.quorum.server.trustStore", "server trust store")

    /// A CRL file for server certificates, reloaded when it changes. (Oxkeeper only.)
    "ssl.quorum.revocationList.location" => {
        scope: FileOrProperty, kind: Path, secure_when: Present,
        status: Supported(ByTls),
    }

    /// `TLSv1.2` allows only that version. Any other value allows TLSv1.3 and TLSv1.2.
    "ssl.quorum.protocol" => {
        scope: FileOrProperty, kind: Text,
        status: Supported(ByTls),
    }

    /// The allowed protocol versions. Defaults to TLSv1.3 and TLSv1.2.
    "ssl.quorum.enabledProtocols" => {
        scope: FileOrProperty, kind: List, secure_when: Present,
        status: Supported(ByTls),
    }

    /// The allowed cipher suites.
    "ssl.quorum.ciphersuites" => {
        scope: FileOrProperty, kind: List, secure_when: Present,
        status: Supported(ByTls),
    }

    /// Whether a server that connects must present a certificate.
    "ssl.quorum.clientAuth" as QUORUM_CLIENT_AUTH: String => {
        scope: FileOrProperty, kind: Choice(&["none", "want", "need"]), default: "need",
        secure_when: Need,
        status: Supported(ByTls),
    }

    /// A server's certificate must contain its host name or address. If this option is unset, a
    /// member whose own certificate does not, exits at startup.
    "ssl.quorum.hostnameVerification" => {
        scope: FileOrProperty, kind: Bool, default: "true", secure_when: True,
        status: Supported(ByTls),
    }

    /// Applies host name verification to servers that connect, too.
    "ssl.quorum.clientHostnameVerification" => {
        scope: FileOrProperty, kind: Bool, default: "true", secure_when: True,
        status: Supported(ByTls),
    }

    /// An explicit `true` forbids DIGEST-MD5 between servers. With `false`, the certificate of an
    /// AdminServer client must contain its IP address.
    "fips-mode" => {
        scope: FileOrProperty, kind: Bool, default: "true",
        status: Supported(Set(|c, v| c.security.fips_mode = v.bool())),
    }

    /// How long a port between servers waits to tell TLS from plaintext.
    "ssl.quorum.handshakeDetectionTimeoutMillis" => {
        scope: FileOrProperty, kind: ANY_INT, default: "5000", unit: "ms",
        status: Supported(ByTls),
    }

    /// Servers that connect may authenticate with SASL, as configured in the JAAS file
    /// (`-Djava.security.auth.login.config`).
    "quorum.auth.enableSasl" as QUORUM_ENABLE_SASL: bool => {
        scope: File, kind: StrictBool, default: "false", secure_when: TrueStrictly,
        status: EnsembleOnly(Set(|m, v| m.sasl.enabled = v.bool())),
    }

    /// This server authenticates to the servers that it connects to.
    "quorum.auth.learnerRequireSasl" => {
        scope: File, kind: StrictBool, default: "false", secure_when: TrueStrictly,
        status: EnsembleOnly(Set(|m, v| m.sasl.learner_requires_sasl = v.bool())),
    }

    /// Servers that connect must authenticate.
    "quorum.auth.serverRequireSasl" => {
        scope: File, kind: StrictBool, default: "false", secure_when: TrueStrictly,
        status: EnsembleOnly(Set(|m, v| m.sasl.server_requires_sasl = v.bool())),
    }

    /// The JAAS section with which this server authenticates to others.
    "quorum.auth.learner.saslLoginContext" => {
        scope: File, kind: Text, default: "QuorumLearner",
        status: EnsembleOnly(Set(|m, v| v.text().clone_into(&mut m.sasl.learner_section))),
    }

    /// The JAAS section against which other servers authenticate.
    "quorum.auth.server.saslLoginContext" => {
        scope: File, kind: Text, default: "QuorumServer",
        status: EnsembleOnly(Set(|m, v| v.text().clone_into(&mut m.sasl.server_section))),
    }

    /// The Kerberos principal of the other servers. `_HOST` stands for each server's host.
    "quorum.auth.kerberos.servicePrincipal" => {
        scope: File, kind: Text, default: "zkquorum/localhost",
        status: EnsembleOnly(Set(|m, v| v.text().clone_into(&mut m.sasl.service_principal))),
    }

    /// Reloads changed certificates for the ports between servers.
    "sslQuorumReloadCertFiles" => {
        scope: File, kind: StrictBool, default: "false",
        status: Ignored(ALWAYS_RELOADS),
    }

    /// Host name verification between servers may use reverse DNS.
    "ssl.quorum.allowReverseDnsLookup" => {
        scope: FileOrProperty, kind: Bool,
        status: Ignored(
            "Reverse DNS is never trusted: a certificate must contain the host from the server.N \
             line, or the IP address.",
        ),
    }

    /// Checks server certificates against CRLs from their distribution points.
    "ssl.quorum.crl" => {
        scope: FileOrProperty, kind: Bool, default: "false", secure_when: True,
        status: UnsupportedSecurity(NO_CRL),
    }

    /// Checks the certificates of servers with OCSP.
    "ssl.quorum.ocsp" => {
        scope: FileOrProperty, kind: Bool, default: "false", secure_when: True,
        status: UnsupportedSecurity(NO_OCSP),
    }

    /// A Java class that supplies the TLS context between servers.
    "ssl.quorum.context.supplier.class" => {
        scope: FileOrProperty, kind: Class,
        status: UnsupportedSecurity(
            "Java classes cannot be loaded; remove the option, and set \
             ssl.quorum.keyStore.location and ssl.quorum.trustStore.location.",
        ),
    }
}
