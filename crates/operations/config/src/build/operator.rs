//! Validates the options of the AdminServer, the metrics provider, logging and the four-letter
//! command whitelist.

use std::collections::BTreeSet;

use oxkeeper_tls::ClientAuth;

use super::Loader;
use crate::four_letter::{Command, Whitelist};
use crate::key::Key;
use crate::{AdminConfig, Exposure, MetricsProvider, MetricsTls, OperatorConfig, rows};

impl Loader {
    /// Sets the AdminServer, metrics and logging options that have no setter in their row.
    pub(super) fn apply_operator_options(&mut self, config: &mut OperatorConfig) {
        match &mut config.admin {
            Some(admin) if self.get(rows::ADMIN_ENABLE_SERVER) => self.apply_admin_options(admin),
            _ => config.admin = None,
        }

        let log_dir = self.get(rows::LOG_DIR);
        config.audit_file = self.get(rows::AUDIT_LOG_FILE).map(|file| log_dir.join(file));
        config.metrics = self.metrics_provider();
        config.metrics_tls = self.metrics_tls();
        config.log_file = log_dir.join(self.get(rows::LOG_FILE));
        config.log_file_bytes = self.file_size(rows::LOG_MAX_FILE_SIZE, 1);
        // A size without its unit would rotate the whole audit trail away within a few writes.
        config.audit_file_bytes = self.file_size(rows::AUDIT_LOG_MAX_FILE_SIZE, 64 << 10);
    }

    fn apply_admin_options(&mut self, config: &mut AdminConfig) {
        let command_url = self.get(rows::ADMIN_COMMAND_URL);
        config.command_url = command_url.trim_end_matches('/').to_owned();
        if !config.command_url.starts_with('/') || config.command_url.contains(['?', '#', '%', '*'])
        {
            let origin = self.origin(rows::ADMIN_COMMAND_URL);
            self.problems.push(format!(
                "{origin}: admin.commandURL={command_url} is invalid; allowed: a path such as \
                 /commands"
            ));
        }

        config.address = self.resolve_host(rows::ADMIN_ADDRESS);
        config.host_names = self.get(rows::ADMIN_HOST_NAMES).unwrap_or_default();
        config.snapshot = self.exposure(rows::ADMIN_SNAPSHOT);
        config.restore = self.exposure(rows::ADMIN_RESTORE);
        config.console = self.exposure(rows::CONSOLE);
    }

    fn exposure(&self, key: Key<bool>) -> Exposure {
        match (self.get(key), self.has_value(key)) {
            (false, _) => Exposure::Disabled,
            (true, false) => Exposure::Implicit,
            (true, true) => Exposure::Explicit,
        }
    }

    fn metrics_provider(&mut self) -> MetricsProvider {
        let class = self.get(rows::METRICS_PROVIDER);
        match class.as_str() {
            "org.apache.zookeeper.metrics.impl.DefaultMetricsProvider" => MetricsProvider::Default,
            "org.apache.zookeeper.metrics.impl.NullMetricsProvider" => MetricsProvider::Null,
            "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider" => {
                MetricsProvider::Prometheus {
                    address: self.resolve_host(rows::METRICS_HOST),
                    port: port(self.get(rows::METRICS_HTTP_PORT)),
                    process_info: self.get(rows::METRICS_EXPORT_JVM_INFO),
                }
            }
            _ => {
                let origin = self.origin(rows::METRICS_PROVIDER);
                self.problems.push(format!(
                    "{origin}: unsupported metricsProvider.className={class}; allowed: \
                     DefaultMetricsProvider and NullMetricsProvider of \
                     org.apache.zookeeper.metrics.impl, \
                     org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
                ));
                MetricsProvider::Default
            }
        }
    }

    /// Returns the options of the HTTPS port for metrics, or `None` if `metricsProvider.httpsPort`
    /// is not set.
    fn metrics_tls(&self) -> Option<MetricsTls> {
        let port = port(self.get(rows::METRICS_HTTPS_PORT)?);
        let client_auth = match (
            self.get(rows::METRICS_NEED_CLIENT_AUTH),
            self.get(rows::METRICS_WANT_CLIENT_AUTH),
        ) {
            (true, _) => ClientAuth::Need,
            (false, true) => ClientAuth::Want,
            (false, false) => ClientAuth::None,
        };
        Some(MetricsTls {
            port,
            is_only_port: !self.has_value(rows::METRICS_HTTP_PORT),
            client_auth,
        })
    }

    /// Returns a size in bytes, which may be given with KB, MB or GB, as in logback. For an invalid
    /// size, it reports a problem and returns the placeholder 1.
    fn file_size(&mut self, key: Key<String>, min_bytes: u64) -> u64 {
        let name = key.name;
        let text = self.get(key);

        let upper = text.to_ascii_uppercase();
        let (digits, factor) = [("KB", 1u64 << 10), ("MB", 1 << 20), ("GB", 1 << 30)]
            .into_iter()
            .find_map(|(unit, factor)| Some((upper.strip_suffix(unit)?.trim_end(), factor)))
            .unwrap_or((&upper, 1));
        let bytes = digits
            .parse::<u64>()
            .ok()
            .and_then(|count| count.checked_mul(factor))
            .filter(|bytes| *bytes >= min_bytes);

        bytes.unwrap_or_else(|| {
            let origin = self.origin(key);
            self.problems.push(format!(
                "{origin}: {name}={text} is invalid; allowed: a number of bytes, optionally with \
                 KB, MB or GB, of at least {min_bytes} bytes"
            ));
            1
        })
    }

    /// Parses `4lw.commands.whitelist`, and warns about each unknown command in it.
    pub(super) fn four_letter_whitelist(&mut self) -> Whitelist {
        let key = rows::FOUR_LETTER_WHITELIST;
        let listed = self.get(key).unwrap_or_default();
        let unknown: BTreeSet<&String> = listed
            .iter()
            .filter(|command| *command != "*" && Command::find(command).is_none())
            .collect();
        for command in unknown {
            let origin = self.origin(key);
            let name = key.name;
            self.warn(format!("{origin}: {name}: unknown four-letter command {command}"));
        }
        Whitelist::new(Some(&listed.join(",")), self.get(rows::READ_ONLY_MODE_ENABLED))
    }
}

fn port(number: i64) -> u16 {
    u16::try_from(number).expect("a row whose range is that of ports")
}
