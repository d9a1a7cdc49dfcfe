//! Option definitions for TLS on the client ports.

use super::*;

options! {
    title: "TLS for clients",
    introduction: "These apply to `secureClientPort`, and to `clientPort` with \
        `client.portUnification`.",

    /// The address on which `secureClientPort` listens. Defaults to all addresses.
    "secureClientPortAddress" as SECURE_CLIENT_PORT_ADDRESS: Option<String> => {
        scope: File, kind: Host,
        status: Supported(ByKey),
    }

    /// `clientPort` accepts both TLS and plaintext connections.
    "client.portUnification" as CLIENT_PORT_UNIFICATION: bool => {
        scope: FileOrProperty, kind: Bool, default: "false", secure_when: TrueStrictly,
        status: Supported(Set(|c, v| c.security.client_port_unification = v.bool())),
    }

    /// The key store, with the server's key and certificate.
    "ssl.keyStore.location" as KEY_STORE: Option<PathBuf> => {
        scope: FileOrProperty, kind: Path,
        status: Supported(ByTls),
    }

    /// A PEM file with the private key, if `ssl.keyStore.location` has only the
    /// certificates. (Oxkeeper only.)
    "ssl.keyStore.keyLocation" => {
        scope: FileOrProperty, kind: Path,
        status: Supported(ByTls),
    }

    password_and_type("ssl.keyStore", "key store")

    /// The trust store, with the trusted certificates.
    "ssl.trustStore.location" => {
        scope: FileOrProperty, kind: Path,
        status: Supported(ByTls),
    }

    password_and_type("ssl.trustStore", "trust store")

    /// Replaces `ssl.keyStore.location` in the tools and other clients.
    "ssl.client.keyStore.location" => {
        scope: FileOrProperty, kind: Path,
        status: Supported(ByTls),
    }

    /// A PEM file with the private key of the client key store. (Oxkeeper only.)
    "ssl.client.keyStore.keyLocation" => {
        scope: FileOrProperty, kind: Path,
        status: Supported(ByTls),
    }

    password_and_type("ssl.client.keyStore", "client key store")

    /// Replaces `ssl.trustStore.location` for verifying clients.
    "ssl.server.trustStore.location" => {
        scope: FileOrProperty, kind: Path,
        status: Supported(ByTls),
    }

    password_and_type("ssl.server.trustStore", "server trust store")

    /// A CRL file for client certificates, reloaded when it changes. (Oxkeeper only.)
    "ssl.revocationList.location" => {
        scope: FileOrProperty, kind: Path, secure_when: Present,
        status: Supported(ByTls),
    }

    /// The protocol version, if `ssl.enabledProtocols` is not set.
    "ssl.protocol" => {
        scope: FileOrProperty, kind: Text,
        status: Supported(ByTls),
    }

    /// The allowed protocol versions. TLSv1.3 and TLSv1.2 if neither this nor `ssl.protocol` is
    /// set.
    "ssl.enabledProtocols" => {
        scope: FileOrProperty, kind: List, secure_when: Present,
        status: Supported(ByTls),
    }

    /// The allowed cipher suites.
    "ssl.ciphersuites" => {
        scope: FileOrProperty, kind: List, secure_when: Present,
        status: Supported(ByTls),
    }

    /// Whether clients are asked for a certificate (`want`) or must present one (`need`).
    "ssl.clientAuth" as TLS_CLIENT_AUTH: String => {
        scope: FileOrProperty, kind: Choice(&["none", "want", "need"]), default: "need",
        secure_when: Need,
        status: Supported(ByTls),
    }

    /// `false` also disables `ssl.clientHostnameVerification`.
    "ssl.hostnameVerification" => {
        scope: FileOrProperty, kind: Bool, default: "true", secure_when: TrueStrictly,
        status: Supported(ByTls),
    }

    /// A client's certificate must contain its IP address.
    "ssl.clientHostnameVerification" => {
        scope: FileOrProperty, kind: Bool, default: "false", secure_when: TrueStrictly,
        status: Supported(ByTls),
    }

    /// The `authProvider.*` that derives identities from certificates. Its class must be
    /// X509AuthenticationProvider.
    "ssl.authProvider" as TLS_AUTH_PROVIDER: String => {
        scope: FileOrProperty, kind: Text, default: "x509",
        status: Supported(ByKey),
    }

    /// The maximum number of concurrent TLS handshakes with clients; further connections are
    /// closed. 0 or less means 16384.
    "netty.server.outstandingHandshake.limit" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "-1", unit: "handshakes",
        guide_title: "outstandingHandshake.limit",
        status: Supported(Set(|c, v| c.security.max_handshakes = v.positive())),
    }

    /// Reloads changed certificates for the client port.
    "client.certReload" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: Ignored(ALWAYS_RELOADS),
    }

    /// Host name verification of clients may use reverse DNS.
    "ssl.allowReverseDnsLookup" => {
        scope: FileOrProperty, kind: Bool,
        status: Ignored("Reverse DNS is never trusted for hostname verification."),
    }

    /// Checks client certificates against CRLs from their distribution points.
    "ssl.crl" => {
        scope: FileOrProperty, kind: Bool, default: "false", secure_when: True,
        status: UnsupportedSecurity(NO_CRL),
    }

    /// Checks client certificates with OCSP.
    "ssl.ocsp" => {
        scope: FileOrProperty, kind: Bool, default: "false", secure_when: True,
        status: UnsupportedSecurity(NO_OCSP),
    }

    /// How long the client port waits to tell TLS from plaintext.
    "ssl.handshakeDetectionTimeoutMillis" => {
        scope: FileOrProperty, kind: ANY_INT, default: "5000", unit: "ms",
        status: Ignored("TLS is detected from the client's first bytes, without a separate \
                         timeout."),
    }

    /// A Java class that supplies the TLS context of the client port.
    "ssl.context.supplier.class" => {
        scope: FileOrProperty, kind: Class,
        status: UnsupportedSecurity(
            "Java classes cannot be loaded; remove the option, and set ssl.keyStore.location and \
             ssl.trustStore.location.",
        ),
    }

    /// The TLS library.
    "ssl.sslProvider" => {
        scope: FileOrProperty, kind: Text, default: "JDK",
        status: Ignored("The TLS library is built into the binary."),
    }
}
