//! Option definitions for taking x509 identities from subject alternative names.

use super::*;

options! {
    title: "Identities from certificates",
    introduction: "These select the certificate field that becomes a client's `x509` identity, on \
                   the client port and the AdminServer. Apache ZooKeeper always uses the subject; \
                   the options come from LinkedIn's fork.",

    /// `SDN`: the subject. `SAN`: a subject alternative name; exactly one must match, or the client
    /// has no identity.
    "ssl.x509.clientCertIdType" as CERTIFICATE_ID_TYPE: String => {
        scope: FileOrProperty, kind: Choice(&["SDN", "SAN"]), default: "SDN", secure_when: Present,
        status: Supported(ByKey),
    }

    /// The SAN type: 1 email address, 2 DNS name, 4 directory name, 6 URI, 7 IP address, 8 object
    /// identifier.
    "ssl.x509.clientCertIdSanMatchType" as CERTIFICATE_ID_KIND: i64 => {
        scope: FileOrProperty, kind: int(0, 8), default: "6", secure_when: Present,
        status: Supported(ByKey),
    }

    /// A Java regular expression that must match part of the SAN. Anchor it with `^` and `$`.
    "ssl.x509.clientCertIdSanMatchRegex" as CERTIFICATE_ID_MATCH: String => {
        scope: FileOrProperty, kind: Text, default: ".*", secure_when: Present,
        status: Supported(ByKey),
    }

    /// A Java regular expression that extracts the identity from the SAN.
    "ssl.x509.clientCertIdSanExtractRegex" as CERTIFICATE_ID_EXTRACT: String => {
        scope: FileOrProperty, kind: Text, default: ".*", secure_when: Present,
        status: Supported(ByKey),
    }

    /// The capture group that holds the identity; 0 is the whole match.
    "ssl.x509.clientCertIdSanExtractMatcherGroupIndex" as CERTIFICATE_ID_GROUP: i64 => {
        scope: FileOrProperty, kind: int(0, i32::MAX as i64), default: "0", secure_when: Present,
        status: Supported(ByKey),
    }
}
