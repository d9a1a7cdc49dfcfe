//! Configurations that Oxkeeper accepts, and the ZooKeeper versions that work with them.
//!
//! `$CLIENT` and `$TLS` are the client ports, `$PORTS` those of a member, `$PEER` its whole
//! address, and `$FILES` the directory that `files.sh` fills.

pub(super) struct Case {
    pub name: &'static str,
    /// Lines of zoo.cfg, which override earlier ones. A key without `=` removes the option.
    pub lines: &'static [&'static str],
    pub flags: &'static str,
    /// Versions, separated by spaces. Those in neither list are not tried.
    pub fails_on: &'static str,
    pub works_on: &'static str,
    /// A part of the warning.
    pub warning: &'static str,
    /// The arguments of a client, and what it prints if the server works.
    pub probe: &'static str,
    pub response: &'static str,
}

const PLAIN: Case = Case {
    name: "",
    lines: &[],
    flags: "",
    fails_on: "",
    works_on: "",
    warning: "",
    probe: "4lw srvr $CLIENT",
    response: "Mode: ",
};
const TLS: Case = Case {
    probe: "4lw -Dzookeeper.client.secure=true -Dzookeeper.ssl.trustStore.location=$FILES/ca.pem \
            -Dzookeeper.ssl.keyStore.location=$FILES/client-client.pem --timeout 30s srvr $TLS",
    ..PLAIN
};
const SASL: Case = Case {
    probe: "cli -Djava.security.auth.login.config=$FILES/client.jaas -server $CLIENT \
            create /a data auth::cdrwa",
    response: "",
    ..PLAIN
};
const UNIFIED_PROBE: &str = "4lw -Dzookeeper.client.secure=true \
                             -Dzookeeper.ssl.trustStore.location=$FILES/ca.pem \
                             -Dzookeeper.ssl.keyStore.location=$FILES/client-client.pem \
                             --timeout 30s srvr $CLIENT";

const MEMBER: &str = "standaloneEnabled=false\nserver.1=$PEER";
const NO_CLIENT_PORT: &str = "clientPort\nclientPortAddress";
const NIO: &str = "serverCnxnFactory=org.apache.zookeeper.server.NIOServerCnxnFactory";
const NETTY: &str = "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory";
const SECURE_PORT: &str = "secureClientPort=$TLS\nsecureClientPortAddress=127.0.0.1";
const TLS_LINE: &str = "server.1=$PEER;127.0.0.1:$CLIENT;127.0.0.1:$TLS";
const STORES: &str =
    "ssl.keyStore.location=$FILES/member.pem\nssl.trustStore.location=$FILES/ca.pem";
const PASSWORD: &str = "ssl.keyStore.password=secret";
const SASL_PROVIDER: &str =
    "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider";

pub(super) const CASES: &[Case] = &[
    // Values.
    Case {
        name: "harmless settings",
        lines: &[
            "oxkeeper.reactors=2 # two",
            "snapCount=0x1000",
            "autopurge.purgeInterval=1",
            "minSessionTimeout=1000",
            "maxSessionTimeout=9000",
            "ssl.keyStore.location=unused.crt",
            "metricsProvider.httpPort=1",
            "flushDelay=",
            NIO,
            MEMBER,
        ],
        works_on: "3.4 3.5 3.6 3.7 3.8 3.9 3.10",
        ..PLAIN
    },
    Case {
        name: "inline comment",
        lines: &["maxClientCnxns=10 # ten"],
        fails_on: "3.4 3.5 3.6 3.7 3.8 3.9 3.10",
        warning: "maxClientCnxns",
        ..PLAIN
    },
    Case {
        name: "interval with a unit",
        lines: &["autopurge.purgeInterval=30m"],
        fails_on: "3.4 3.5 3.6 3.7 3.8 3.9",
        works_on: "3.10",
        warning: "autopurge.purgeInterval",
        ..PLAIN
    },
    Case {
        name: "minimum session timeout alone",
        lines: &["minSessionTimeout=1000"],
        fails_on: "3.4",
        works_on: "3.5 3.9",
        warning: "set maxSessionTimeout=10000",
        ..PLAIN
    },
    Case {
        name: "unknown factory",
        lines: &["serverCnxnFactory=NettyServerCnxnFactory"],
        fails_on: "3.4 3.5 3.6 3.7 3.8 3.9 3.10",
        warning: "serverCnxnFactory",
        ..PLAIN
    },
    Case {
        name: "unknown watch manager",
        lines: &["watchManagerName=WatchManagerOptimized"],
        fails_on: "3.6 3.7 3.8 3.9 3.10",
        works_on: "3.5",
        warning: "watchManagerName",
        ..PLAIN
    },
    Case {
        name: "no selector thread",
        lines: &["nio.numSelectorThreads=0"],
        fails_on: "3.5 3.6 3.7 3.8 3.9 3.10",
        works_on: "3.4",
        warning: "nio.numSelectorThreads",
        ..PLAIN
    },
    Case {
        name: "no selector thread with Netty",
        lines: &["nio.numSelectorThreads=0", NETTY],
        works_on: "3.9",
        ..PLAIN
    },
    Case {
        name: "no commit batch",
        lines: &[MEMBER, "commitProcessor.maxCommitBatchSize=0"],
        fails_on: "3.6 3.7 3.8 3.9 3.10",
        works_on: "3.5",
        warning: "maxCommitBatchSize",
        ..PLAIN
    },
    Case {
        name: "no snapshot sync",
        lines: &[MEMBER, "leader.maxConcurrentSnapSyncs=0"],
        fails_on: "3.6 3.7 3.8 3.9 3.10",
        works_on: "3.5",
        warning: "maxConcurrentSnapSyncs",
        ..PLAIN
    },
    Case {
        name: "no diff sync",
        lines: &[MEMBER, "leader.maxConcurrentDiffSyncs=0"],
        fails_on: "3.6 3.10",
        works_on: "3.5",
        warning: "maxConcurrentDiffSyncs",
        ..PLAIN
    },
    Case {
        name: "negative tokens",
        lines: &["connection_throttle_tokens=-1"],
        fails_on: "3.6 3.10",
        works_on: "3.5",
        warning: "connection_throttle_tokens",
        probe: "cli -timeout 3000 -server $CLIENT ls /",
        response: "[zookeeper]",
        ..PLAIN
    },
    Case {
        name: "empty election timeout",
        lines: &[MEMBER, "server.2=127.0.0.2:$PORTS", "cnxTimeout="],
        fails_on: "3.4 3.5 3.10",
        warning: "cnxTimeout",
        ..PLAIN
    },
    Case {
        name: "empty increase",
        lines: &["connection_throttle_drop_increase="],
        fails_on: "3.6",
        works_on: "3.5",
        warning: "connection_throttle_drop_increase",
        ..PLAIN
    },
    Case {
        name: "empty decrease",
        lines: &["connection_throttle_drop_decrease="],
        fails_on: "3.6",
        works_on: "3.5",
        warning: "connection_throttle_drop_decrease",
        ..PLAIN
    },
    Case {
        name: "empty ratio",
        lines: &["connection_throttle_decrease_ratio="],
        fails_on: "3.6",
        works_on: "3.5",
        warning: "connection_throttle_decrease_ratio",
        ..PLAIN
    },
    Case {
        name: "empty multiAddress",
        lines: &["multiAddress.enabled="],
        fails_on: "3.7",
        works_on: "3.6",
        warning: "multiAddress.enabled",
        ..PLAIN
    },
    Case {
        name: "empty reachability check",
        lines: &["multiAddress.reachabilityCheckEnabled="],
        fails_on: "3.7",
        works_on: "3.6",
        warning: "multiAddress.reachabilityCheckEnabled",
        ..PLAIN
    },
    Case {
        name: "empty reachability timeout",
        lines: &["multiAddress.reachabilityCheckTimeoutMs="],
        fails_on: "3.6",
        works_on: "3.5",
        warning: "multiAddress.reachabilityCheckTimeoutMs",
        ..PLAIN
    },
    Case {
        name: "empty digest algorithm",
        lines: &["DigestAuthenticationProvider.digestAlg="],
        fails_on: "3.7",
        works_on: "3.6",
        warning: "digestAlg",
        ..PLAIN
    },
    // Members.
    Case {
        name: "client port in a server line",
        lines: &[MEMBER, "server.1=$PEER;127.0.0.1:$CLIENT"],
        fails_on: "3.4",
        works_on: "3.5 3.6 3.7 3.8 3.9 3.10",
        warning: "client port in server.1",
        ..PLAIN
    },
    Case {
        name: "no clientPort",
        lines: &[MEMBER, NO_CLIENT_PORT, "server.1=$PEER;127.0.0.1:$CLIENT"],
        fails_on: "3.4",
        works_on: "3.5",
        warning: "without clientPort",
        ..PLAIN
    },
    Case {
        name: "dynamic file",
        lines: &["standaloneEnabled=false", "dynamicConfigFile=dynamic"],
        fails_on: "3.4",
        works_on: "3.5 3.6 3.7 3.8 3.9 3.10",
        warning: "dynamicConfigFile",
        response: "Mode: leader",
        ..PLAIN
    },
    Case {
        name: "observer beside one voter",
        lines: &[MEMBER, "server.2=127.0.0.2:$PORTS:observer"],
        fails_on: "3.4",
        works_on: "3.5",
        warning: "observers",
        ..PLAIN
    },
    Case {
        name: "observer in a group",
        lines: &[
            MEMBER,
            "server.2=127.0.0.2:$PORTS",
            "server.3=127.0.0.3:$PORTS:observer",
            "group.1=1:2:3",
            "weight.3=0",
        ],
        fails_on: "3.4",
        warning: "group.N",
        ..PLAIN
    },
    Case {
        name: "several addresses",
        lines: &[MEMBER, "multiAddress.enabled=true", "server.1=$PEER|127.0.0.2:$PORTS"],
        fails_on: "3.6 3.7 3.8 3.9 3.10",
        warning: "-Dzookeeper.multiAddress.enabled",
        ..PLAIN
    },
    Case {
        name: "several addresses with the property",
        lines: &[MEMBER, "server.1=$PEER|127.0.0.2:$PORTS"],
        works_on: "3.6 3.7 3.8 3.9 3.10",
        flags: "-Dzookeeper.multiAddress.enabled=true",
        ..PLAIN
    },
    // TLS ports.
    Case {
        name: "TLS without Netty",
        lines: &[SECURE_PORT, STORES],
        fails_on: "3.5 3.6 3.7 3.8 3.9",
        works_on: "3.10",
        warning: "set serverCnxnFactory=",
        ..TLS
    },
    Case {
        name: "TLS with NIO",
        lines: &[SECURE_PORT, STORES, NIO],
        fails_on: "3.10",
        warning: "set serverCnxnFactory=",
        ..TLS
    },
    Case {
        name: "TLS with Netty",
        lines: &[SECURE_PORT, STORES, NETTY],
        fails_on: "3.4",
        works_on: "3.5 3.6 3.7 3.8 3.9 3.10",
        warning: "has no TLS",
        ..TLS
    },
    Case {
        name: "port unification without Netty",
        lines: &["client.portUnification=true", SECURE_PORT, STORES],
        fails_on: "3.10",
        warning: "Netty for client.portUnification",
        probe: UNIFIED_PROBE,
        ..PLAIN
    },
    Case {
        name: "port unification alone",
        lines: &["client.portUnification=true", STORES],
        fails_on: "3.5 3.9",
        warning: "set serverCnxnFactory=",
        probe: UNIFIED_PROBE,
        ..PLAIN
    },
    Case {
        name: "port unification with Netty",
        lines: &["client.portUnification=true", STORES, NETTY],
        fails_on: "3.7 3.8 3.9 3.10",
        works_on: "3.5 3.6",
        warning: "set authProvider.x509=",
        probe: UNIFIED_PROBE,
        ..PLAIN
    },
    Case {
        name: "port unification with its provider",
        lines: &[
            "client.portUnification=true",
            STORES,
            NETTY,
            "authProvider.1=org.apache.zookeeper.server.auth.X509AuthenticationProvider",
        ],
        works_on: "3.7 3.10",
        probe: UNIFIED_PROBE,
        ..PLAIN
    },
    Case {
        name: "port unification without client certificates",
        lines: &["client.portUnification=true", STORES, NETTY, "ssl.clientAuth=none"],
        works_on: "3.7 3.10",
        probe: UNIFIED_PROBE,
        ..PLAIN
    },
    Case {
        name: "TLS port in a server line",
        lines: &[MEMBER, TLS_LINE, STORES, NETTY],
        fails_on: "3.5 3.6 3.7 3.8 3.9",
        works_on: "3.10",
        warning: "TLS port in server.1",
        ..TLS
    },
    Case {
        name: "TLS port in a server line without Netty",
        lines: &[MEMBER, TLS_LINE, STORES],
        works_on: "3.10",
        ..TLS
    },
    Case {
        name: "TLS port in a server line with NIO",
        lines: &[MEMBER, TLS_LINE, STORES, NIO],
        fails_on: "3.10",
        warning: "set serverCnxnFactory=",
        ..TLS
    },
    Case {
        name: "TLS port in both places",
        lines: &[MEMBER, TLS_LINE, SECURE_PORT, STORES, NETTY],
        works_on: "3.10",
        ..TLS
    },
    Case {
        name: "different TLS ports",
        lines: &[
            MEMBER,
            "server.1=$PEER;127.0.0.1:$CLIENT;127.0.0.1:1",
            SECURE_PORT,
            STORES,
            NETTY,
        ],
        fails_on: "3.10",
        warning: "differs",
        ..TLS
    },
    // TLS options.
    Case {
        name: "space in a list",
        lines: &[SECURE_PORT, STORES, NETTY, "ssl.enabledProtocols=TLSv1.2, TLSv1.3"],
        fails_on: "3.5 3.6 3.7 3.8 3.9 3.10",
        warning: "ssl.enabledProtocols",
        ..TLS
    },
    Case {
        name: "OpenSSL name of a cipher suite",
        lines: &[
            SECURE_PORT,
            STORES,
            NETTY,
            "ssl.ciphersuites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,AES128-SHA",
        ],
        fails_on: "3.5 3.9 3.10",
        warning: "ssl.ciphersuites",
        ..TLS
    },
    Case {
        name: "valid lists",
        lines: &[
            SECURE_PORT,
            STORES,
            NETTY,
            "ssl.enabledProtocols=TLSv1.2,TLSv1.3",
            "ssl.ciphersuites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,",
        ],
        works_on: "3.5 3.9",
        ..TLS
    },
    Case {
        name: "TLS 1.3 without a suite",
        lines: &[SECURE_PORT, STORES, NETTY, "ssl.enabledProtocols=TLSv1.3"],
        fails_on: "3.5 3.7 3.8",
        works_on: "3.9",
        warning: "no cipher suite",
        ..TLS
    },
    Case {
        name: "TLS 1.3 as the protocol",
        lines: &[SECURE_PORT, STORES, NETTY, "ssl.protocol=TLSv1.3"],
        fails_on: "3.5 3.7",
        works_on: "3.9",
        warning: "no cipher suite",
        ..TLS
    },
    Case {
        name: "TLS 1.3 suite alone",
        lines: &[SECURE_PORT, STORES, NETTY, "ssl.ciphersuites=TLS_AES_128_GCM_SHA256"],
        fails_on: "3.5 3.7 3.8",
        works_on: "3.9",
        warning: "no cipher suite",
        ..TLS
    },
    Case {
        name: "TLS 1.3 with its suite",
        lines: &[
            SECURE_PORT,
            STORES,
            NETTY,
            "ssl.enabledProtocols=TLSv1.3",
            "ssl.ciphersuites=TLS_AES_128_GCM_SHA256",
        ],
        works_on: "3.5 3.7 3.8",
        ..TLS
    },
    Case {
        name: "TLS of any version",
        lines: &[SECURE_PORT, STORES, NETTY, "ssl.protocol=TLS"],
        fails_on: "3.5 3.7 3.8",
        works_on: "3.9",
        warning: "no cipher suite",
        ..TLS
    },
    Case {
        name: "provider in lower case",
        lines: &[SECURE_PORT, STORES, NETTY, "ssl.sslProvider=jdk"],
        fails_on: "3.9 3.10",
        works_on: "3.8",
        warning: "ssl.sslProvider",
        ..TLS
    },
    Case {
        name: "trust store for one role",
        lines: &[
            SECURE_PORT,
            STORES,
            NETTY,
            "ssl.trustStore.location",
            "ssl.server.trustStore.location=$FILES/ca.pem",
        ],
        fails_on: "3.5 3.9",
        works_on: "3.10",
        warning: "ssl.server.trustStore",
        ..TLS
    },
    // Stores.
    Case {
        name: "separate key",
        lines: &[
            SECURE_PORT,
            STORES,
            NETTY,
            "ssl.keyStore.location=$FILES/certificate.pem",
            "ssl.keyStore.keyLocation=$FILES/key.pem",
        ],
        fails_on: "3.5 3.9 3.10",
        warning: "keyLocation",
        ..TLS
    },
    Case {
        name: "password file",
        lines: &[
            SECURE_PORT,
            STORES,
            NETTY,
            "ssl.keyStore.location=$FILES/member.p12",
            "ssl.keyStore.passwordPath=$FILES/password",
        ],
        fails_on: "3.5 3.6 3.7",
        works_on: "3.8 3.9 3.10",
        warning: "passwordPath",
        ..TLS
    },
    Case {
        name: "password file with CRLF",
        lines: &[
            SECURE_PORT,
            STORES,
            NETTY,
            "ssl.keyStore.location=$FILES/member.p12",
            "ssl.keyStore.passwordPath=$FILES/password-crlf",
        ],
        fails_on: "3.8 3.10",
        warning: "line feed",
        ..TLS
    },
    Case {
        name: "unknown extension",
        lines: &[SECURE_PORT, STORES, NETTY, "ssl.keyStore.location=$FILES/member.pfx", PASSWORD],
        fails_on: "3.5 3.9 3.10",
        warning: "set ssl.keyStore.type=PKCS12",
        ..TLS
    },
    Case {
        name: "unknown extension of a trust store",
        lines: &[SECURE_PORT, STORES, NETTY, "ssl.trustStore.location=$FILES/ca.crt"],
        fails_on: "3.5 3.10",
        warning: "set ssl.trustStore.type=PEM",
        ..TLS
    },
    Case {
        name: "wrong extension",
        lines: &[SECURE_PORT, STORES, NETTY, "ssl.keyStore.location=$FILES/pem.p12"],
        fails_on: "3.5 3.10",
        warning: "set ssl.keyStore.type=PEM",
        ..TLS
    },
    Case {
        name: "explicit type",
        lines: &[
            SECURE_PORT,
            STORES,
            NETTY,
            "ssl.keyStore.location=$FILES/pem.p12",
            "ssl.keyStore.type=pem",
        ],
        works_on: "3.5 3.10",
        ..TLS
    },
    Case {
        name: "PKCS12 named like JKS",
        lines: &[SECURE_PORT, STORES, NETTY, "ssl.keyStore.location=$FILES/p12.jks", PASSWORD],
        works_on: "3.5 3.10",
        ..TLS
    },
    Case {
        name: "non-ASCII password",
        lines: &[
            SECURE_PORT,
            STORES,
            NETTY,
            "ssl.keyStore.location=$FILES/umlaut.p12",
            "ssl.keyStore.password=geheim\\u00e4",
        ],
        fails_on: "3.5 3.9",
        warning: "ASCII password",
        ..TLS
    },
    Case {
        name: "SEC 1 key",
        lines: &[SECURE_PORT, STORES, NETTY, "ssl.keyStore.location=$FILES/sec1.pem"],
        fails_on: "3.5 3.10",
        warning: "PKCS#8",
        ..TLS
    },
    Case {
        name: "PKCS#8 under an older label",
        lines: &[SECURE_PORT, STORES, NETTY, "ssl.keyStore.location=$FILES/relabelled.pem"],
        works_on: "3.5 3.10",
        ..TLS
    },
    Case {
        name: "PBES1 key",
        lines: &[SECURE_PORT, STORES, NETTY, "ssl.keyStore.location=$FILES/pbes1.pem", PASSWORD],
        works_on: "3.5 3.10",
        ..TLS
    },
    Case {
        name: "PBES2 key",
        lines: &[SECURE_PORT, STORES, NETTY, "ssl.keyStore.location=$FILES/pbes2.pem", PASSWORD],
        fails_on: "3.5 3.10",
        warning: "PBES2",
        ..TLS
    },
    Case {
        name: "Ed25519 key",
        lines: &[SECURE_PORT, STORES, NETTY, "ssl.keyStore.location=$FILES/ed25519.pem"],
        fails_on: "3.5 3.10",
        warning: "Ed25519",
        ..TLS
    },
    Case {
        name: "password for a plain key",
        lines: &[SECURE_PORT, STORES, NETTY, "ssl.keyStore.location=$FILES/member.pem", PASSWORD],
        fails_on: "3.5 3.10",
        warning: "not encrypted",
        ..TLS
    },
    Case {
        name: "CA before the certificate",
        lines: &[SECURE_PORT, STORES, NETTY, "ssl.keyStore.location=$FILES/ca-first.pem"],
        fails_on: "3.5 3.10",
        warning: "first",
        ..TLS
    },
    Case {
        name: "indented PEM",
        lines: &[SECURE_PORT, STORES, NETTY, "ssl.keyStore.location=$FILES/indented.pem"],
        fails_on: "3.5 3.10",
        warning: "spaces",
        ..TLS
    },
    // SASL.
    Case {
        name: "DIGEST-MD5 in FIPS mode",
        lines: &[SASL_PROVIDER],
        fails_on: "3.9 3.10",
        works_on: "3.4 3.8",
        warning: "set fips-mode=false",
        flags: "-Djava.security.auth.login.config=$FILES/server.jaas",
        ..SASL
    },
    Case {
        name: "DIGEST-MD5 without FIPS mode",
        lines: &[SASL_PROVIDER, "fips-mode=false"],
        works_on: "3.9 3.10",
        flags: "-Djava.security.auth.login.config=$FILES/block.jaas",
        ..SASL
    },
    Case {
        name: "JAAS comment with a hash",
        lines: &[SASL_PROVIDER, "fips-mode=false"],
        fails_on: "3.4 3.10",
        warning: "instead of #",
        flags: "-Djava.security.auth.login.config=$FILES/hash.jaas",
        ..SASL
    },
    Case {
        name: "JAAS file with a byte order mark",
        lines: &[SASL_PROVIDER, "fips-mode=false"],
        fails_on: "3.4 3.10",
        warning: "byte order mark",
        flags: "-Djava.security.auth.login.config=$FILES/bom.jaas",
        ..SASL
    },
];
