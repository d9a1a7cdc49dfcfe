//! TLS and SASL between servers.

use super::*;

#[rustfmt::skip] // One row, one line.
pub(super) const QUORUM_SECURITY: &[OptionRow] = &[
    row("sslQuorum", File, StrictBool, "false", "", "TLS between servers, on the ports for elections, learners and observers. `ssl.quorum.keyStore.location` and `ssl.quorum.trustStore.location` have the certificates.", EnsembleOnly(|m, v| m.tls.dials = v.bool())),
    row("portUnification", File, StrictBool, "false", "", "The ports between servers take TLS and plain connections. `sslQuorum` says what this server uses where it connects.", EnsembleOnly(|m, v| m.tls.accepts_both = v.bool())),
    row("sslQuorumReloadCertFiles", File, StrictBool, "false", "", "Read changed certificates anew.", Ignored("Changed certificates are always read anew.")),
    row("quorum.auth.enableSasl", File, StrictBool, "false", "", "Servers that connect may log in by SASL, as the JAAS file says (`-Djava.security.auth.login.config`).", EnsembleOnly(|m, v| m.logins.enabled = v.bool())),
    row("quorum.auth.learnerRequireSasl", File, StrictBool, "false", "", "This server logs in to the servers that it connects to.", EnsembleOnly(|m, v| m.logins.learner_requires = v.bool())),
    row("quorum.auth.serverRequireSasl", File, StrictBool, "false", "", "Servers that connect must log in.", EnsembleOnly(|m, v| m.logins.server_requires = v.bool())),
    row("quorum.auth.learner.saslLoginContext", File, Text, "QuorumLearner", "", "JAAS section with which this server logs in.", EnsembleOnly(|m, v| v.text().clone_into(&mut m.logins.learner_section))),
    row("quorum.auth.server.saslLoginContext", File, Text, "QuorumServer", "", "JAAS section by which others log in.", EnsembleOnly(|m, v| v.text().clone_into(&mut m.logins.server_section))),
    row("quorum.auth.kerberos.servicePrincipal", File, Text, "zkquorum/localhost", "", "Kerberos principal of the other servers; `_HOST` stands for the host of each.", EnsembleOnly(|m, v| v.text().clone_into(&mut m.logins.service_principal))),
    row("ssl.quorum.keyStore.location", FileOrProperty, Path, "", "", "TLS, between servers: key store.", Supported(in_build)),
    row("ssl.quorum.keyStore.password", FileOrProperty, Secret, "", "", "TLS, between servers: its password.", Supported(in_build)),
    row("ssl.quorum.keyStore.passwordPath", FileOrProperty, Path, "", "", "TLS, between servers: file with its password.", Supported(in_build)),
    row("ssl.quorum.keyStore.type", FileOrProperty, Text, "", "", "TLS, between servers: its type.", Supported(in_build)),
    row("ssl.quorum.trustStore.location", FileOrProperty, Path, "", "", "TLS, between servers: trust store.", Supported(in_build)),
    row("ssl.quorum.trustStore.password", FileOrProperty, Secret, "", "", "TLS, between servers: its password.", Supported(in_build)),
    row("ssl.quorum.trustStore.passwordPath", FileOrProperty, Path, "", "", "TLS, between servers: file with its password.", Supported(in_build)),
    row("ssl.quorum.trustStore.type", FileOrProperty, Text, "", "", "TLS, between servers: its type.", Supported(in_build)),
    row("ssl.quorum.protocol", FileOrProperty, Text, "", "", "TLS, between servers: `TLSv1.2` allows only that version; otherwise both are allowed.", Supported(in_build)),
    row("ssl.quorum.enabledProtocols", FileOrProperty, List, "", "", "TLS, between servers: protocols; TLSv1.3 and TLSv1.2 if not set.", Supported(in_build)),
    row("ssl.quorum.ciphersuites", FileOrProperty, List, "", "", "TLS, between servers: cipher suites.", Supported(in_build)),
    row("ssl.quorum.clientAuth", FileOrProperty, Kind::Choice(&["none", "want", "need"]), "need", "", "TLS, between servers: whether the other side must show a certificate.", Supported(in_build)),
    row("ssl.quorum.hostnameVerification", FileOrProperty, Bool, "true", "", "TLS, between servers: certificates must name the host or the address. If it is not set and `fips-mode` is true, others are accepted and reported.", Supported(in_build)),
    row("ssl.quorum.clientHostnameVerification", FileOrProperty, Bool, "true", "", "TLS, between servers: the same for servers that connect.", Supported(in_build)),
    row("ssl.quorum.allowReverseDnsLookup", FileOrProperty, Bool, "", "", "TLS, between servers: host names may come from reverse DNS.", Ignored("Reverse DNS proves no host name: a certificate must name the host of the server line, or the address.")),
    row("ssl.quorum.crl", FileOrProperty, Bool, "false", "", "TLS, between servers: revocation lists.", Protective("Revocation lists are not supported; remove the option, and issue certificates with a short life.")),
    row("ssl.quorum.ocsp", FileOrProperty, Bool, "false", "", "TLS, between servers: revocation by OCSP.", Protective("OCSP is not supported; remove the option, and issue certificates with a short life.")),
    row("ssl.quorum.handshakeDetectionTimeoutMillis", FileOrProperty, ANY_INT, "5000", "ms", "TLS, between servers: time to tell TLS from plain.", Supported(in_build)),
    row("ssl.quorum.context.supplier.class", FileOrProperty, Class, "", "", "TLS, between servers: class that supplies the TLS context.", Protective("Java classes cannot be loaded; remove the option, and name the stores with ssl.quorum.keyStore.location and ssl.quorum.trustStore.location.")),
];
