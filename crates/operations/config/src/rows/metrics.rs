//! Option definitions for metrics providers and the Prometheus endpoint.

use super::*;

options! {
    title: "Metrics",
    introduction: "The options `metricsProvider.*`, other than the class, configure the \
        Prometheus endpoint `/metrics`.",

    /// Where metrics are published. `org.apache.zookeeper.metrics.impl.DefaultMetricsProvider`: in
    /// `mntr` and the AdminServer.
    /// `org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider`: there, under that
    /// provider's names, and at `/metrics`.
    /// `org.apache.zookeeper.metrics.impl.NullMetricsProvider`: nowhere.
    "metricsProvider.className" as METRICS_PROVIDER: String => {
        scope: File, kind: Class,
        default: "org.apache.zookeeper.metrics.impl.DefaultMetricsProvider",
        status: Supported(ByKey),
    }

    /// The address on which `/metrics` listens.
    "metricsProvider.httpHost" as METRICS_HOST: String => {
        scope: File, kind: Host, default: "0.0.0.0",
        status: Supported(ByKey),
    }

    /// The plaintext port of `/metrics`; 0 picks a free one. If unset, it is 7000, or closed if
    /// `metricsProvider.httpsPort` is set.
    "metricsProvider.httpPort" as METRICS_HTTP_PORT: i64 => {
        scope: File, kind: PORT, default: "7000",
        widens_if_written: true,
        status: Supported(ByKey),
    }

    /// Includes the metrics of the process, `process_*`. There are no `jvm_*` metrics, since there
    /// is no JVM.
    "metricsProvider.exportJvmInfo" as METRICS_EXPORT_JVM_INFO: bool => {
        scope: File, kind: Bool, default: "true",
        status: Supported(ByKey),
    }

    /// The TLS port of `/metrics`, as in ZooKeeper 3.10; 0 picks a free one. Unless
    /// `metricsProvider.httpPort` is also set, there is no plaintext port. If both are equal, that
    /// port accepts both.
    "metricsProvider.httpsPort" as METRICS_HTTPS_PORT: Option<i64> => {
        scope: File, kind: PORT, secure_when: Present,
        status: Supported(ByKey),
    }

    /// The key store for `/metrics`.
    "metricsProvider.ssl.keyStore.location" => {
        scope: File, kind: Path,
        status: Supported(ByTls),
    }

    /// The password of the key store.
    "metricsProvider.ssl.keyStore.password" => {
        scope: File, kind: Secret,
        status: Supported(ByTls),
    }

    /// A PEM file with the private key, if `metricsProvider.ssl.keyStore.location` has only the
    /// certificates. (Oxkeeper only.)
    "metricsProvider.ssl.keyStore.keyLocation" => {
        scope: File, kind: Path,
        status: Supported(ByTls),
    }

    /// The format of the key store: `JKS`, `PKCS12` or `PEM`. The content overrides it.
    "metricsProvider.ssl.keyStore.type" => {
        scope: File, kind: Text,
        status: Supported(ByTls),
    }

    /// The trust store for `/metrics`.
    "metricsProvider.ssl.trustStore.location" => {
        scope: File, kind: Path,
        status: Supported(ByTls),
    }

    /// The password of the trust store.
    "metricsProvider.ssl.trustStore.password" => {
        scope: File, kind: Secret,
        status: Supported(ByTls),
    }

    /// The format of the trust store.
    "metricsProvider.ssl.trustStore.type" => {
        scope: File, kind: Text,
        status: Supported(ByTls),
    }

    /// A CRL file for client certificates, reloaded when it changes. (Oxkeeper only.)
    "metricsProvider.ssl.revocationList.location" => {
        scope: File, kind: Path, secure_when: Present,
        status: Supported(ByTls),
    }

    /// Clients must present a certificate.
    "metricsProvider.ssl.need.client.auth" as METRICS_NEED_CLIENT_AUTH: bool => {
        scope: File, kind: StrictBool, default: "true",
        status: Supported(ByKey),
    }

    /// Clients are asked for a certificate.
    "metricsProvider.ssl.want.client.auth" as METRICS_WANT_CLIENT_AUTH: bool => {
        scope: File, kind: StrictBool, default: "true",
        status: Supported(ByKey),
    }

    /// The allowed protocol versions. Defaults to TLSv1.3 and TLSv1.2.
    "metricsProvider.ssl.enabledProtocols" => {
        scope: File, kind: List,
        status: Supported(ByTls),
    }

    /// The allowed cipher suites.
    "metricsProvider.ssl.ciphersuites" => {
        scope: File, kind: List,
        status: Supported(ByTls),
    }

    /// Threads that add samples to summaries.
    "metricsProvider.numWorkerThreads" => {
        scope: File, kind: ANY_INT, default: "1", unit: "threads",
        status: Ignored(OWN_THREADS),
    }

    /// How many samples may wait for those threads.
    "metricsProvider.maxQueueSize" => {
        scope: File, kind: ANY_INT, default: "1000000", unit: "values",
        status: Ignored(OWN_THREADS),
    }

    /// How long shutdown waits for those threads.
    "metricsProvider.workerShutdownTimeoutMs" => {
        scope: File, kind: ANY_INT, default: "1000", unit: "ms",
        status: Ignored(OWN_THREADS),
    }

    /// One in this many proposals is timed for the metric `ack_latency`; 0 means none.
    "leader.ackLoggingFrequency" => {
        scope: FileOrProperty, kind: ANY_JAVA_INT, default: "1000", unit: "ACKs",
        status: EnsembleOnly(Set(|m, v| m.ack_logging_frequency = v.int())),
    }

    /// Tracks the busiest paths for the four-letter command `busy`, `oxkeeper cli top` and the
    /// console. (Oxkeeper only.)
    "oxkeeper.busyPaths.enabled" => {
        scope: FileOrProperty, kind: Bool, default: "true",
        status: Supported(Set(|c, v| c.operator.busy_paths_enabled = v.bool())),
    }

    /// Logs statistics of the busiest paths.
    "pathStats.enabled" => {
        scope: FileOrProperty, kind: Bool, default: "false",
        status: Unsupported(OWN_PATH_STATS),
    }

    /// Options of the path statistics.
    "pathStats.*" => {
        scope: FileOrProperty, kind: Text,
        status: Unsupported(OWN_PATH_STATS),
    }
}
