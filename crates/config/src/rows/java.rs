//! Definitions of options that only the Java implementation uses. They are accepted and ignored, so
//! that existing configurations keep working.

use super::*;

options! {
    title: "Java internals",
    introduction: "Options of the JVM, of the Java server's internals, of its tests and of the \
        Java client.",

    /// Watches for pauses of the JVM.
    "jvm.pause.monitor" => {
        place: File, kind: StrictBool, default: "false",
        status: Ignored(JVM_ONLY),
    }

    /// A longer pause of the JVM is logged.
    "jvm.pause.info-threshold.ms" => {
        place: File, kind: int(i64::MIN, i64::MAX), default: "1000", unit: "ms",
        status: Ignored(JVM_ONLY),
    }

    /// A longer pause of the JVM is logged as a warning.
    "jvm.pause.warn-threshold.ms" => {
        place: File, kind: int(i64::MIN, i64::MAX), default: "10000", unit: "ms",
        status: Ignored(JVM_ONLY),
    }

    /// The time between checks for pauses.
    "jvm.pause.sleep.time.ms" => {
        place: File, kind: int(i64::MIN, i64::MAX), default: "500", unit: "ms",
        status: Ignored(JVM_ONLY),
    }

    /// Disables the JMX beans of log4j.
    "jmx.log4j.disable" => {
        place: FileOrProperty, kind: Bool, default: "false",
        status: Ignored(JVM_ONLY),
    }

    /// The name of log4j's JMX bean.
    "jmx.log4j.mbean" => {
        place: FileOrProperty, kind: Text,
        status: Ignored(JVM_ONLY),
    }

    /// How long writes are collected for one fsync.
    "flushDelay" => {
        place: FileOrProperty, kind: LONG, default: "0", unit: "ms",
        status: Ignored(OWN_BATCHES),
    }

    /// How long to wait for one more write. Defaults to a third of `flushDelay`.
    "maxWriteQueuePollTime" => {
        place: FileOrProperty, kind: LONG, unit: "ms",
        status: Ignored(OWN_BATCHES),
    }

    /// The maximum number of writes in one fsync.
    "maxBatchSize" => {
        place: FileOrProperty, kind: ANY_JAVA_INT, default: "1000", unit: "transactions",
        status: Ignored(OWN_BATCHES),
    }

    /// The initial size of a buffer.
    "intBufferStartingSizeBytes" => {
        place: FileOrProperty, kind: java_int(32, i32::MAX as i64), default: "1024", unit: "bytes",
        status: Ignored("Buffers grow on demand."),
    }

    /// Cache of encoded getData replies.
    "maxResponseCacheSize" => {
        place: FileOrProperty, kind: ANY_JAVA_INT, default: "400", unit: "entries",
        status: Ignored(NO_REPLY_CACHE),
    }

    /// Cache of encoded getChildren replies.
    "maxGetChildrenResponseCacheSize" => {
        place: FileOrProperty, kind: ANY_JAVA_INT, default: "400", unit: "entries",
        status: Ignored(NO_REPLY_CACHE),
    }

    /// Class of the watch tables.
    "watchManagerName" => {
        place: FileOrProperty, kind: Class,
        status: Ignored(
            "The built-in watch manager is compact and supports persistent watches.",
        ),
    }

    /// Cache of a watch set.
    "bitHashCacheSize" => {
        place: FileOrProperty, kind: ANY_JAVA_INT, default: "10",
        status: Ignored("The built-in watch manager needs no such cache."),
    }

    /// How many dead watchers may await removal.
    "maxInProcessingDeadWatchers" => {
        place: FileOrProperty, kind: ANY_JAVA_INT, default: "-1",
        status: Ignored(NO_DEAD_WATCHERS),
    }

    /// How many dead watchers trigger a cleanup.
    "watcherCleanThreshold" => {
        place: FileOrProperty, kind: ANY_JAVA_INT, default: "1000",
        status: Ignored(NO_DEAD_WATCHERS),
    }

    /// The time between cleanups of dead watchers.
    "watcherCleanIntervalInSeconds" => {
        place: FileOrProperty, kind: ANY_JAVA_INT, default: "600", unit: "s",
        status: Ignored(NO_DEAD_WATCHERS),
    }

    /// Threads that remove dead watchers.
    "watcherCleanThreadsNum" => {
        place: FileOrProperty, kind: ANY_JAVA_INT, default: "2", unit: "threads",
        status: Ignored(NO_DEAD_WATCHERS),
    }

    /// Class of the network layer.
    "serverCnxnFactory" => {
        place: FileOrProperty, kind: Class,
        default: "org.apache.zookeeper.server.NIOServerCnxnFactory",
        status: Ignored("The built-in network layer is always used, and supports TLS."),
    }

    /// Threads that wait for sockets.
    "nio.numSelectorThreads" => {
        place: FileOrProperty, kind: ANY_JAVA_INT, unit: "threads",
        status: Ignored(OWN_THREADS),
    }

    /// Threads that read and write sockets.
    "nio.numWorkerThreads" => {
        place: FileOrProperty, kind: ANY_JAVA_INT, unit: "threads",
        status: Ignored(OWN_THREADS),
    }

    /// The buffer for gathered writes.
    "nio.directBufferBytes" => {
        place: FileOrProperty, kind: ANY_JAVA_INT, default: "65536", unit: "bytes",
        status: Ignored(OWN_THREADS),
    }

    /// How long shutdown waits for the network threads.
    "nio.shutdownTimeout" => {
        place: FileOrProperty, kind: LONG, default: "5000", unit: "ms",
        status: Ignored(OWN_THREADS),
    }

    /// Netty's flow control.
    "netty.advancedFlowControl.enabled" => {
        place: FileOrProperty, kind: Bool, default: "false",
        guide_title: "advancedFlowControlEnabled",
        status: Ignored(NO_NETTY),
    }

    /// Drops TLS handshakes early.
    "netty.server.earlyDropSecureConnectionHandshakes" => {
        place: FileOrProperty, kind: Bool, default: "false",
        status: Ignored(NO_NETTY),
    }

    /// Allows gaps in zxids.
    "test.allowDiscontinuousProposals" => {
        place: FileOrProperty, kind: Bool, default: "false",
        status: Ignored(TEST_ONLY),
    }

    /// Port of the fault-injection server.
    "controllerPort" => {
        place: FileOrProperty, kind: java_int(0, 65535),
        status: Ignored(TEST_ONLY),
    }

    /// A client uses TLS.
    "client.secure" => {
        place: FileOrProperty, kind: Bool, default: "false",
        status: Ignored(CLIENT_ONLY),
    }

    /// A client's network layer.
    "clientCnxnSocket" => {
        place: FileOrProperty, kind: Class,
        status: Ignored(CLIENT_ONLY),
    }

    /// A client does not restore its watches after reconnecting.
    "disableAutoWatchReset" => {
        place: FileOrProperty, kind: Bool, default: "false",
        status: Ignored(CLIENT_ONLY),
    }

    /// A client's request timeout.
    "request.timeout" => {
        place: FileOrProperty, kind: LONG, default: "0", unit: "ms",
        status: Ignored(CLIENT_ONLY),
    }

    /// A client uses SASL.
    "sasl.client" => {
        place: FileOrProperty, kind: Bool, default: "true",
        status: Ignored(CLIENT_ONLY),
    }

    /// A client's SASL options.
    "sasl.client.*" => {
        place: FileOrProperty, kind: Text,
        status: Ignored(CLIENT_ONLY),
    }

    /// A client's JAAS section.
    "sasl.clientconfig" => {
        place: FileOrProperty, kind: Text, default: "Client",
        status: Ignored(CLIENT_ONLY),
    }

    /// The principal that a client expects. Only with `-D`.
    "server.principal" => {
        place: FileOrProperty, kind: Text,
        status: Ignored(CLIENT_ONLY),
    }

    /// The Kerberos realm of the server. Only with `-D`, since in zoo.cfg `server.` declares a
    /// member.
    "server.realm" => {
        place: FileOrProperty, kind: Text,
        status: Ignored(CLIENT_ONLY),
    }
}
