//! Definitions of options that only the Java implementation uses. They are accepted and ignored, so
//! that existing configurations keep working.

use super::*;

options! {
    title: "Java internals",
    introduction: "Options of the JVM, of the Java server's internals, of its tests and of the \
        Java client.",

    /// Watches for pauses of the JVM.
    "jvm.pause.monitor" => {
        scope: File, kind: StrictBool, default: "false",
        status: Ignored(JVM_ONLY),
    }

    /// A longer pause of the JVM is logged.
    "jvm.pause.info-threshold.ms" => {
        scope: File, kind: int(i64::MIN, i64::MAX), default: "1000", unit: "ms",
        status: Ignored(JVM_ONLY),
    }

    /// A longer pause of the JVM is logged as a warning.
    "jvm.pause.warn-threshold.ms" => {
        scope: File, kind: int(i64::MIN, i64::MAX), default: "10000", unit: "ms",
        status: Ignored(JVM_ONLY),
    }

    /// The time between checks for pauses.
    "jvm.pause.sleep.time.ms" => {
        scope: File, kind: int(i64::MIN, i64::MAX), default: "500", unit: "ms",
        status: Ignored(JVM_ONLY),
    }

    /// Disables the JMX beans of log4j.
    "jmx.log4j.disable" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: Ignored(JVM_ONLY),
    }

    /// The name of log4j's JMX bean.
    "jmx.log4j.mbean" => {
        scope: FileOrProperty, kind: Text,
        status: Ignored(JVM_ONLY),
    }

    /// How long writes are collected for one fsync.
    "flushDelay" => {
        scope: FileOrProperty, kind: LONG, default: "0", unit: "ms",
        status: Ignored(OWN_BATCHES),
    }

    /// How long to wait for one more write. Defaults to a third of `flushDelay`.
    "maxWriteQueuePollTime" => {
        scope: FileOrProperty, kind: LONG, unit: "ms",
        status: Ignored(OWN_BATCHES),
    }

    /// The maximum number of writes in one fsync.
    "maxBatchSize" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "1000", unit: "transactions",
        status: Ignored(OWN_BATCHES),
    }

    /// The initial size of a buffer.
    "intBufferStartingSizeBytes" => {
        scope: FileOrProperty, kind: java_int(32, i32::MAX as i64), default: "1024", unit: "bytes",
        status: Ignored("Buffers grow on demand."),
    }

    /// Cache of encoded getData replies.
    "maxResponseCacheSize" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "400", unit: "entries",
        status: Ignored(NO_REPLY_CACHE),
    }

    /// Cache of encoded getChildren replies.
    "maxGetChildrenResponseCacheSize" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "400", unit: "entries",
        status: Ignored(NO_REPLY_CACHE),
    }

    /// Class of the watch tables.
    "watchManagerName" => {
        scope: FileOrProperty, kind: Class,
        status: Ignored(
            "The built-in watch manager is compact and supports persistent watches.",
        ),
    }

    /// Cache of a watch set.
    "bitHashCacheSize" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "10",
        status: Ignored("The built-in watch manager needs no such cache."),
    }

    /// How many dead watchers may await removal.
    "maxInProcessingDeadWatchers" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "-1",
        status: Ignored(NO_DEAD_WATCHERS),
    }

    /// How many dead watchers trigger a cleanup.
    "watcherCleanThreshold" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "1000",
        status: Ignored(NO_DEAD_WATCHERS),
    }

    /// The time between cleanups of dead watchers.
    "watcherCleanIntervalInSeconds" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "600", unit: "s",
        status: Ignored(NO_DEAD_WATCHERS),
    }

    /// Threads that remove dead watchers.
    "watcherCleanThreadsNum" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "2", unit: "threads",
        status: Ignored(NO_DEAD_WATCHERS),
    }

    /// Class of the network layer.
    "serverCnxnFactory" => {
        scope: FileOrProperty, kind: Class,
        default: "org.apache.zookeeper.server.NIOServerCnxnFactory",
        status: Ignored("The built-in network layer is always used, and supports TLS."),
    }

    /// Threads that wait for sockets.
    "nio.numSelectorThreads" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, unit: "threads",
        status: Ignored(OWN_THREADS),
    }

    /// Threads that read and write sockets.
    "nio.numWorkerThreads" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, unit: "threads",
        status: Ignored(OWN_THREADS),
    }

    /// The buffer for gathered writes.
    "nio.directBufferBytes" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "65536", unit: "bytes",
        status: Ignored(OWN_THREADS),
    }

    /// How long shutdown waits for the network threads.
    "nio.shutdownTimeout" => {
        scope: FileOrProperty, kind: LONG, default: "5000", unit: "ms",
        status: Ignored(OWN_THREADS),
    }

    /// Netty's flow control.
    "netty.advancedFlowControl.enabled" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        guide_title: "advancedFlowControlEnabled",
        status: Ignored(NO_NETTY),
    }

    /// Drops TLS handshakes early.
    "netty.server.earlyDropSecureConnectionHandshakes" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: Ignored(NO_NETTY),
    }

    /// Allows gaps in zxids.
    "test.allowDiscontinuousProposals" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: Ignored(TEST_ONLY),
    }

    /// Port of the fault-injection server.
    "controllerPort" => {
        scope: FileOrProperty, kind: java_int(0, 65535),
        status: Ignored(TEST_ONLY),
    }

    /// A client uses TLS.
    "client.secure" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: Ignored(CLIENT_ONLY),
    }

    /// A client's network layer.
    "clientCnxnSocket" => {
        scope: FileOrProperty, kind: Class,
        status: Ignored(CLIENT_ONLY),
    }

    /// A client does not restore its watches after reconnecting.
    "disableAutoWatchReset" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: Ignored(CLIENT_ONLY),
    }

    /// The time between a client's lookups of DNS SRV records.
    "hostProvider.dnsSrvRefreshIntervalSeconds" => {
        scope: FileOrProperty, kind: LONG, default: "60",
        status: Ignored(CLIENT_ONLY),
    }

    /// A client picks a random address of each host.
    "shuffleDnsResponse" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: Ignored(CLIENT_ONLY),
    }

    /// A client's request timeout.
    "request.timeout" => {
        scope: FileOrProperty, kind: LONG, default: "0", unit: "ms",
        status: Ignored(CLIENT_ONLY),
    }

    /// A client uses SASL.
    "sasl.client" => {
        scope: FileOrProperty, kind: Bool, default: "true",
        status: Ignored(CLIENT_ONLY),
    }

    /// A client's SASL options.
    "sasl.client.*" => {
        scope: FileOrProperty, kind: Text,
        status: Ignored(CLIENT_ONLY),
    }

    /// A client's JAAS section.
    "sasl.clientconfig" => {
        scope: FileOrProperty, kind: Text, default: "Client",
        status: Ignored(CLIENT_ONLY),
    }

    /// The principal that a client expects. Only with `-D`.
    "server.principal" => {
        scope: FileOrProperty, kind: Text,
        status: Ignored(CLIENT_ONLY),
    }

    /// The Kerberos realm of the server. Only with `-D`, since in zoo.cfg `server.` declares a
    /// member.
    "server.realm" => {
        scope: FileOrProperty, kind: Text,
        status: Ignored(CLIENT_ONLY),
    }
}
