//! The AdminServer and metrics ports. They open before the data is recovered, and stay open while a
//! snapshot restore replaces the server behind them.

use log::warn;
use oxkeeper_config::{Failure, ServerConfig};
use oxkeeper_monitor::health::UnservedPort;
use oxkeeper_server_node::clients::tasks::TaskQueues;
use oxkeeper_server_node::disk::restore::RestoreRequest;
use oxkeeper_server_node::disk::snapshots::SnapshotRequests;
use oxkeeper_server_node::dispatch::dispatcher::Dispatcher;
use oxkeeper_server_operator::admin::{AdminServer, AttachedServer};
use oxkeeper_server_operator::client_admin::ClientAdmin;
use oxkeeper_server_operator::metrics_server::MetricsServer;
use oxkeeper_server_operator::ports::{self, Sockets};
use std::net::TcpListener;
use std::sync::Arc;

pub(super) struct OperatorPorts {
    metrics: Option<Arc<MetricsServer>>,
    admin: Option<Arc<AdminServer>>,
    /// The listening sockets, each with the name of the option that configures it. A reload passes
    /// them to the new binary.
    pub sockets: Vec<(&'static str, Arc<TcpListener>)>,
    /// The configured ports that could not be opened, for the health checks.
    unserved: Vec<UnservedPort>,
}

impl OperatorPorts {
    pub(super) fn open(config: &ServerConfig, sockets: &mut Sockets) -> Result<Self, Failure> {
        let metrics = MetricsServer::start(config, sockets)?;
        let admin = match AdminServer::start(config, sockets) {
            // As in ZooKeeper, a member runs without its AdminServer if necessary.
            Err(failure) if config.ensemble.is_some() => {
                warn!("{}", failure.message);
                None
            }
            started => started?,
        };

        let unserved = std::mem::take(&mut sockets.unserved);
        Ok(Self { metrics, admin, sockets: std::mem::take(&mut sockets.http), unserved })
    }

    /// Lets the ports answer for a server that has started.
    pub(super) fn attach(
        &self,
        dispatcher: &Arc<Dispatcher>,
        snapshots: &SnapshotRequests,
        restore: &Arc<RestoreRequest>,
        tasks: &TaskQueues,
        client_admin: Arc<ClientAdmin>,
    ) {
        ports::record_http_ports(&dispatcher.services, &self.sockets, &self.unserved);
        if let Some(admin) = &self.admin {
            admin.attach(AttachedServer::new(
                dispatcher.clone(),
                tasks.clone(),
                snapshots.clone(),
                restore.clone(),
                client_admin,
            ));
        }
        if let Some(metrics) = &self.metrics {
            metrics.attach(dispatcher);
        }
    }

    pub(super) fn detach(&self) {
        if let Some(admin) = &self.admin {
            admin.detach();
        }
        if let Some(metrics) = &self.metrics {
            metrics.detach();
        }
    }
}
