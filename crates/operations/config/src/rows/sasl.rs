//! Option definitions for SASL and Kerberos authentication.

use super::*;

options! {
    title: "SASL and Kerberos",
    introduction: "SASL for clients. The JAAS file and `krb5.conf` also apply between servers.",

    /// The JAAS file: users and passwords for DIGEST-MD5, or the keytab for Kerberos. Defaults to
    /// `.java.login.config` in the user's home directory, if that exists.
    "java.security.auth.login.config" as JAAS_FILE: Option<PathBuf> => {
        scope: BareProperty, kind: Path, secure_when: Present,
        status: Supported(Set(|c, v| c.security.sasl.jaas_file = Some(jaas_path(v.text())))),
    }

    /// The section of the JAAS file against which clients authenticate.
    "sasl.serverconfig" => {
        scope: FileOrProperty, kind: Text, default: "Server",
        status: Supported(Set(|c, v| v.text().clone_into(&mut c.security.sasl.section))),
    }

    /// Serves only clients that have authenticated with SASL. Overrides `enforce.auth.*`.
    "sessionRequireClientSASLAuth" as REQUIRE_CLIENT_SASL: bool => {
        scope: FileOrProperty, kind: Bool, default: "false", secure_when: TrueStrictly,
        status: Supported(ByKey),
    }

    /// A client whose SASL authentication fails is served without an identity, unless SASL is
    /// required.
    "allowSaslFailedClients" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: Supported(Set(|c, v| c.security.sasl.allows_failed_clients = v.bool())),
    }

    /// The password of the DIGEST-MD5 user `super`. It replaces the one in the JAAS file.
    "SASLAuthenticationProvider.superPassword" => {
        scope: FileOrProperty, kind: Secret,
        status: Supported(Set(|c, v| c.security.sasl.super_password = v.secret())),
    }

    /// The SASL identity of the superuser.
    "superUser" as SUPER_USER: Option<String> => {
        scope: FileOrProperty, kind: Text,
        status: Supported(ByKey),
    }

    /// Additional SASL superusers.
    "superUser.*" as MORE_SUPER_USERS: Option<String> => {
        scope: FileOrProperty, kind: Text,
        status: Supported(ByKey),
    }

    /// An id that, in an ACL, matches every client with a SASL identity.
    "letAnySaslUserDoX" => {
        scope: FileOrProperty, kind: Text,
        status: Supported(Set(|c, v| c.security.sasl.let_any_user_do = v.non_empty_text())),
    }

    /// The Kerberos configuration file. Defaults to the file in the environment variable
    /// KRB5_CONFIG, and then to the system's.
    "java.security.krb5.conf" as KRB5_CONF: Option<PathBuf> => {
        scope: BareProperty, kind: Path,
        status: Supported(ByKey),
    }

    /// The default realm, in place of that of `krb5.conf`. It needs `java.security.krb5.kdc`.
    "java.security.krb5.realm" as KRB5_REALM: Option<String> => {
        scope: BareProperty, kind: Text,
        status: Supported(ByKey),
    }

    /// The KDCs of `java.security.krb5.realm`, separated by colons.
    "java.security.krb5.kdc" as KRB5_KDC: Option<String> => {
        scope: BareProperty, kind: Text,
        status: Supported(ByKey),
    }

    /// The server refuses to start if `krb5.conf` has no default realm.
    "requireKerberosConfig" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: Supported(Set(|c, v| c.security.sasl.requires_realm = v.bool())),
    }

    /// Rules that map Kerberos principals to short names. A principal that matches no rule keeps
    /// its full name, subject to `oxkeeper.kerberos.allowUnmappedPrincipals`.
    "security.auth_to_local" => {
        scope: FileOrProperty, kind: Text, default: "DEFAULT",
        status: Supported(Set(|c, v| {
            v.text().clone_into(&mut c.security.sasl.auth_to_local_rules);
        })),
    }

    /// Accepts a Kerberos principal that matches no rule, under its full name. Defaults to `false`
    /// if authentication is mandatory or `letAnySaslUserDoX` is set, and otherwise to `true`. Has no
    /// effect if `security.auth_to_local` is empty.
    "oxkeeper.kerberos.allowUnmappedPrincipals" => {
        scope: FileOrProperty, kind: StrictBool,
        status: Supported(Set(|c, v| c.security.sasl.allows_unmapped = Some(v.bool()))),
    }

    /// Removes the principal's host from the SASL identity.
    "kerberos.removeHostFromPrincipal" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: Supported(Set(|c, v| c.security.sasl.removes_host = v.bool())),
    }

    /// Removes the principal's realm from the SASL identity.
    "kerberos.removeRealmFromPrincipal" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: Supported(Set(|c, v| c.security.sasl.removes_realm = v.bool())),
    }

    /// Canonicalizes host names for Kerberos by a lookup.
    "kerberos.canonicalizeHostNames" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: Unsupported("A peer's host name is canonicalised as krb5.conf says, unless \
            quorum.auth.kerberos.servicePrincipal has a realm."),
    }

    /// How long a shutdown waits for the ticket renewal thread.
    "kerberos.shutdownTimeoutMs" => {
        scope: FileOrProperty, kind: LONG, default: "5000", unit: "ms",
        status: Ignored(OWN_TICKETS),
    }

    /// The minimum time between Kerberos logins.
    "kerberos.minReLoginTimeMs" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "60000", unit: "ms",
        status: Ignored(OWN_TICKETS),
    }

    /// The command that renews Kerberos tickets.
    "kinit" => {
        scope: FileOrProperty, kind: Path, default: "/usr/bin/kinit",
        status: Ignored(OWN_TICKETS),
    }
}
