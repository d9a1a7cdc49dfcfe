//! Identities from the alternative names of certificates.

use super::*;

options! {
    title: "Identities from certificates",
    introduction: "Which name of a client's certificate is its identity in the scheme `x509`, on \
        the client port and at the AdminServer. Apache ZooKeeper always takes the subject; these \
        options are those of LinkedIn's fork.",

    /// `SDN`: the subject. `SAN`: an alternative name; a certificate without exactly one that
    /// matches has no identity.
    "ssl.x509.clientCertIdType" as CERTIFICATE_ID_TYPE: String => {
        place: FileOrProperty, kind: Choice(&["SDN", "SAN"]), default: "SDN", protects: WhenSet,
        status: Supported(ByKey),
    }

    /// The kind of alternative name: 1 mail address, 2 DNS name, 4 directory name, 6 URI, 7 IP
    /// address, 8 object identifier.
    "ssl.x509.clientCertIdSanMatchType" as CERTIFICATE_ID_KIND: i64 => {
        place: FileOrProperty, kind: int(0, 8), default: "6", protects: WhenSet,
        status: Supported(ByKey),
    }

    /// A regular expression of Java that must be found in the name. Anchor it with `^` and `$`.
    "ssl.x509.clientCertIdSanMatchRegex" as CERTIFICATE_ID_MATCH: String => {
        place: FileOrProperty, kind: Text, default: ".*", protects: WhenSet,
        status: Supported(ByKey),
    }

    /// A regular expression of Java that finds the identity in the name.
    "ssl.x509.clientCertIdSanExtractRegex" as CERTIFICATE_ID_EXTRACT: String => {
        place: FileOrProperty, kind: Text, default: ".*", protects: WhenSet,
        status: Supported(ByKey),
    }

    /// The group of that expression which is the identity. 0 is all that it matches.
    "ssl.x509.clientCertIdSanExtractMatcherGroupIndex" as CERTIFICATE_ID_GROUP: i64 => {
        place: FileOrProperty, kind: int(0, i32::MAX as i64), default: "0", protects: WhenSet,
        status: Supported(ByKey),
    }
}
