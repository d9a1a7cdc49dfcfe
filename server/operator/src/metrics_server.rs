//! Serves Prometheus metrics at `/metrics` on `metricsProvider.httpPort` and
//! `metricsProvider.httpsPort`, like ZooKeeper's `PrometheusMetricsProvider`. During startup and
//! restore it reports only process metrics.

use crate::https;
use crate::ports::Sockets;
use crate::views::{Namespaces, Views};
use log::info;
use oxkeeper_config::ports::{METRICS, SECURE_METRICS};
use oxkeeper_config::{Failure, MetricsProvider, ServerConfig};
use oxkeeper_monitor::admin::http::{self, Body, Handler, Request, Response, TlsPort};
use oxkeeper_monitor::admin::metrics_page;
use oxkeeper_monitor::metrics::prometheus;
use oxkeeper_server_node::dispatch::dispatcher::Dispatcher;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use oxkeeper_server_runtime::tls::PortMode;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, RwLock};
use std::time::Duration;

/// Idle connections are closed after this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// ZooKeeper's exit code for any unexpected error.
const EXIT_METRICS: i32 = 1;

pub struct MetricsServer {
    process_info: bool,
    views: RwLock<Option<Arc<Views>>>,
}

impl MetricsServer {
    /// Binds the ports and starts serving, if the Prometheus provider is configured.
    ///
    /// # Errors
    /// A port cannot be bound, or its certificates cannot be used.
    pub fn start(
        config: &ServerConfig,
        sockets: &mut Sockets,
    ) -> Result<Option<Arc<Self>>, Failure> {
        let MetricsProvider::Prometheus { address, process_info, .. } = config.operator.metrics
        else {
            return Ok(None);
        };
        let server = Arc::new(Self { process_info, views: RwLock::default() });

        let plain_port = config.plain_metrics_port();
        if let Some(port) = plain_port {
            server.listen(sockets, address, port, None)?;
        }
        if let Some(tls) = &config.operator.metrics_tls {
            // With the same number in both options, one socket serves both protocols.
            let is_shared = plain_port.is_none() && !tls.is_only_port;
            let mode = if is_shared { PortMode::Either } else { PortMode::Tls };
            let tls_port = https::metrics_tls(config, tls, mode)?;
            server.listen(sockets, address, tls.port, Some(tls_port))?;
        }
        Ok(Some(server))
    }

    fn listen(
        self: &Arc<Self>,
        sockets: &mut Sockets,
        address: Option<IpAddr>,
        port: u16,
        tls: Option<TlsPort>,
    ) -> Result<(), Failure> {
        let display_address = address.map_or("0.0.0.0".to_owned(), |address| address.to_string());
        let (scheme, option) =
            if tls.is_some() { ("HTTPS", SECURE_METRICS) } else { ("HTTP", METRICS) };
        let refuse = |error: io::Error| Failure {
            exit_code: EXIT_METRICS,
            message: format!(
                "Cannot boot MetricsProvider \
                 org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider on \
                 {display_address}, port {port}: {error} (set {option} to use another port)"
            ),
        };

        let listener = sockets.http_listener(option, address, port).map_err(refuse)?;
        let bound = listener.local_addr().map_err(refuse)?.port();
        let handler: Arc<dyn Handler> = self.clone();
        std::thread::Builder::new()
            .name("metrics".to_owned())
            .spawn(move || http::serve(&listener, IDLE_TIMEOUT, &handler, tls.as_ref()))
            .map_err(refuse)?;

        info!(
            "Starting /metrics {scheme} endpoint at host: {display_address}, port: {bound}, \
             exportJvmInfo: {}",
            self.process_info
        );
        Ok(())
    }

    /// Shows the metrics of this server from now on.
    pub fn attach(&self, dispatcher: &Arc<Dispatcher>) {
        *unpoisoned(self.views.write()) = Some(Arc::new(Views::new(dispatcher.clone())));
    }

    /// Shows only metrics of the process from now on.
    pub fn detach(&self) {
        *unpoisoned(self.views.write()) = None;
    }
}

impl Handler for MetricsServer {
    fn handle(&self, request: &Request, _body: &mut Body<'_, '_>) -> Response {
        match request.method.as_str() {
            "GET" | "HEAD" | "POST" => {}
            "TRACE" => return Response::empty(403),
            _ => return Response::empty(405).with_header("Allow", "GET, HEAD, POST"),
        }
        if request.path != "/metrics" {
            return Response::error_page(404, "Metrics are at <a href=\"/metrics\">/metrics</a>.");
        }

        let views = unpoisoned(self.views.read()).clone();
        let families = match views {
            Some(views) => views.families(self.process_info, Namespaces::Named),
            None if self.process_info => prometheus::process(),
            None => Vec::new(),
        };
        metrics_page::render(families, request)
    }
}
