//! Creates the TLS contexts for all ports from the `ssl.*` options. A background thread polls their
//! key stores, trust stores and CRLs, so that certificates can be rotated without a restart.

use crate::system::clock;
use crate::system::locks::unpoisoned;
use log::{Level, info, log, warn};
use oxkeeper_config::{EnsembleConfig, Failure, ServerConfig};
use oxkeeper_monitor::health::certificates::{CertificateStatus, check_certificates};
pub use oxkeeper_tls::{
    Certificate, ClientAuth, Context, Family, FirstBytes, HostnameMismatch, Options, Phase,
    PortMode, Reload, Session, SessionError, Side, first_bytes,
};
use oxkeeper_tls::{Problem, RejectedCertificate};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};
use std::thread::{self, Builder};
use std::time::Duration;

/// Polling interval for the files. ZooKeeper's client port reads them for each connection.
const POLL_INTERVAL: Duration = Duration::from_secs(3);

/// The contexts whose files are polled.
static WATCHED: Mutex<WatchedContexts> =
    Mutex::new(WatchedContexts { contexts: Vec::new(), has_thread: false, client_check: None });

/// Closes the client connections that the context of the client ports no longer trusts.
type ClientCheck = Arc<dyn Fn(&Context) + Send + Sync>;

struct WatchedContexts {
    contexts: Vec<Weak<Context>>,
    has_thread: bool,
    client_check: Option<ClientCheck>,
}

/// The context of the client ports. For the TLS port of a `server.N` line, it is loaded when that
/// port is first wanted, which may be long after startup.
#[derive(Default)]
pub struct ClientContext(OnceLock<Arc<Context>>);

impl ClientContext {
    /// Returns `None` until [`Self::load`] has succeeded.
    pub fn get(&self) -> Option<&Arc<Context>> {
        self.0.get()
    }

    /// Loads the stores, unless that has been done.
    ///
    /// # Errors
    /// Those of [`options`] and [`open`].
    pub fn load(&self, config: &ServerConfig) -> Result<(), Failure> {
        if self.get().is_none() {
            let context = open(options(config, Family::Client)?, Side::Server)?;
            self.0.get_or_init(|| context);
        }
        Ok(())
    }
}

/// Reads the options of one family from the configuration.
///
/// # Errors
/// An option that cannot be honoured.
pub fn options(config: &ServerConfig, family: Family) -> Result<Options, Failure> {
    let texts = &config.security.tls.0;
    Options::read(family, &|name| texts.get(name).cloned()).map_err(Failure::invalid)
}

/// Loads the stores, and reloads them on change for as long as the context is alive. If new files
/// are unusable, the previous certificates stay active.
///
/// # Errors
/// The files or options would make every handshake fail. The message is one line with the option,
/// the file, the cause and the remedy.
pub fn open(options: Options, side: Side) -> Result<Arc<Context>, Failure> {
    let context = Arc::new(Context::open(options, side).map_err(Failure::invalid)?);
    log_remarks(&context);
    // Log expiring certificates and file problems when the context is opened, so that `oxkeeper
    // preflight`, which runs no health checks, shows them too.
    for finding in check_certificates(&[certificate_status(&context, false)], clock::now().wall_ms)
    {
        warn!("{}: {}", finding.message, finding.remedy);
    }

    let mut watched = lock();
    watched.contexts.retain(|context| context.strong_count() > 0);
    watched.contexts.push(Arc::downgrade(&context));
    if !watched.has_thread {
        let thread = Builder::new().name("CertReload".to_owned()).spawn(watch_files);
        thread.map_err(Failure::with_context("cannot start the certificate reload thread"))?;
        watched.has_thread = true;
    }
    Ok(context)
}

/// Has `check` called, on the polling thread, when changed files of the client ports are stable.
pub fn set_client_check(check: ClientCheck) {
    lock().client_check = Some(check);
}

/// Returns the contexts that are in use.
pub fn active_contexts() -> Vec<Arc<Context>> {
    lock().contexts.iter().filter_map(Weak::upgrade).collect()
}

/// Returns the context of the quorum and election ports, if they use TLS.
pub fn quorum_context() -> Option<Arc<Context>> {
    active_contexts().into_iter().find(|context| context.side() == Side::Both)
}

/// Returns why the other members reject this one's certificate on new connections, if they do.
pub fn quorum_certificate_error(ensemble: &EnsembleConfig) -> Option<String> {
    let certificate = unusable_certificate(ensemble)?;
    Some(format!("{:?}: {}", certificate.subject, certificate.reason))
}

/// Returns whether a new leader would reject this member's certificate.
pub fn is_rejected_as_learner(ensemble: &EnsembleConfig) -> bool {
    unusable_certificate(ensemble).is_some_and(|certificate| certificate.prevents_following)
}

fn unusable_certificate(ensemble: &EnsembleConfig) -> Option<RejectedCertificate> {
    // With `portUnification` alone, this member connects without TLS.
    if !ensemble.options.tls.ssl_quorum {
        return None;
    }
    quorum_context()?.unusable_certificate_at(clock::now().wall_ms / 1000)
}

/// Returns a context's certificate lifetimes and file problems, for the health checks. `is_serving`
/// says whether this server is currently serving as part of a quorum.
pub fn certificate_status(context: &Context, is_serving: bool) -> CertificateStatus {
    let purpose = match (context.options().family(), context.side()) {
        (Family::Client, _) => "the client port",
        (Family::Quorum, Side::Server) => "the AdminServer",
        (Family::Quorum, _) => "the quorum and election ports",
        (Family::Metrics, _) => "the metrics port",
    };

    // A member's own trust store may reject its certificate while the trust stores of its peers
    // accept it. If the member is serving, they evidently do, so that problem is not reported.
    let mut problems = context.problems();
    if is_serving {
        problems.retain(|problem| {
            !matches!(problem, Problem::ActiveRejected { is_conclusive: false, .. })
        });
    }
    CertificateStatus { purpose, lifetimes: context.lifetimes(), problems }
}

fn log_remarks(context: &Context) {
    for remark in context.remarks() {
        warn!("{remark}");
    }
}

fn lock() -> MutexGuard<'static, WatchedContexts> {
    unpoisoned(WATCHED.lock())
}

/// Polls the files until the process exits. The thread holds nothing that a shutdown must wait for.
fn watch_files() {
    loop {
        thread::sleep(POLL_INTERVAL);
        for context in &active_contexts() {
            reload(context);

            if context.options().family() == Family::Client && context.has_just_settled() {
                let check = lock().client_check.clone();
                check.inspect(|check| check(context));
            }
        }
    }
}

fn reload(context: &Context) {
    let prefix = context.options().family().prefix();
    match context.reload() {
        Reload::Unchanged => {}
        Reload::Done => {
            info!("Reloaded the changed {prefix}* files; new connections use the new certificates");
            log_remarks(context);
        }
        Reload::Failed(error) => {
            log!(
                if error.is_not_yet_valid() { Level::Warn } else { Level::Error },
                "Certificate reload failed: {error}. The previous certificates stay in use, and \
                 the reload will be retried"
            );
        }
    }
}
