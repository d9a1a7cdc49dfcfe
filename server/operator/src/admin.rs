//! The AdminServer: routes HTTP requests for ZooKeeper's commands, the probes, the metrics and the
//! web console.
//!
//! It listens before the database is loaded and until shutdown completes, so that probes get a
//! response throughout. [`AdminServer::attach`] connects it to the running server.
//! `endpoint` finds what a request needs, and `authorization` checks it.

mod all_data;
mod authorization;
mod beans;
mod commands;
mod console;
mod download;
mod endpoint;
mod listable;
mod login_proxy;
mod operations;
mod probes;
mod shedding;
mod snapshot_commands;

use crate::client_admin::ClientAdmin;
use crate::client_admin::throttle::Throttle;
use crate::https;
use crate::ports::Sockets;
use crate::refusal::Refusal;
use crate::views::Views;
use authorization::{Denial, authorize, listing_identities, namespaces_for};
use endpoint::Endpoint;
use log::info;
use operations::{
    Call, MAX_LEVEL_CHANGES, MOVE_LEADER, OPERATION_INTERVAL, SET_LOG_LEVEL, execute_end_action,
};
use oxkeeper_admin_api::commands::TraceMask;
use oxkeeper_admin_api::routes::{Route, TraceMaskQuery};
use oxkeeper_admin_api::{ErrorResponse, to_line};
use oxkeeper_config::ports::ADMIN;
use oxkeeper_config::{AdminConfig, Failure, MetricsProvider, ServerConfig};
use oxkeeper_monitor::admin::access::Access;
use oxkeeper_monitor::admin::commands::{AdminCommand, AdminView, NOT_SERVING};
use oxkeeper_monitor::admin::http::{self, Body, Handler, Request, Response, TlsPort};
use oxkeeper_monitor::admin::metrics_page;
use oxkeeper_monitor::admin::page::Page;
use oxkeeper_monitor::admin::rate_limiter::RateLimiter;
use oxkeeper_monitor::admin::responses;
use oxkeeper_monitor::four_letter::environment;
use oxkeeper_monitor::health::UnservedPort;
use oxkeeper_monitor::json::pretty;
use oxkeeper_monitor::metrics::{Counter, prometheus};
use oxkeeper_server_node::clients::tasks::TaskQueues;
use oxkeeper_server_node::disk::restore::RestoreRequest;
use oxkeeper_server_node::disk::snapshots::SnapshotRequests;
use oxkeeper_server_node::dispatch::dispatcher::Dispatcher;
use oxkeeper_server_node::dispatch::services::Services;
use oxkeeper_server_runtime::system::locks::unpoisoned;
use probes::{health_of, liveness, quorum, readiness};
use serde::Serialize;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Condvar, Mutex, RwLock};
use std::time::Duration;

/// Java's exit code for an AdminServer that cannot start.
pub const EXIT_ADMIN_SERVER: i32 = 4;

/// The advice in the health report if the AdminServer could not start. The server does not retry in
/// the background: if another service owns the port, a retry could take the port while that service
/// restarts.
const UNSERVED_REMEDY: &str = "this server has no probes or console. Correct the cause, choose \
                               another admin.serverPort or set admin.enableServer=false; then \
                               reload or restart the server";

pub struct AdminServer {
    config: AdminConfig,
    /// The running server; `None` before [`Self::attach`] and after [`Self::detach`].
    attached: RwLock<Option<Arc<AttachedServer>>>,
    /// Counts calls of [`Self::attach`]. A restore restarts the server, and waits for this count
    /// to change before it responds.
    attachments: Mutex<u64>,
    /// Notified when `attachments` changes.
    attached_again: Condvar,
    /// Serialises the rendering of responses, since a large one needs much memory.
    response_lock: Mutex<()>,
    snapshot_limiter: Mutex<RateLimiter>,
    restore_limiter: Mutex<RateLimiter>,
    transfer_limiter: Mutex<RateLimiter>,
    log_level_limiter: Mutex<RateLimiter>,
    /// The name of this machine.
    host: String,
    /// The static files of the web console.
    page: Page,
}

/// The parts of the running server that the AdminServer uses, and the console's state about it.
pub struct AttachedServer {
    pub(crate) dispatcher: Arc<Dispatcher>,
    pub(crate) services: Arc<Services>,
    views: Views,
    largest: console::LargestNodes,
    timeline: console::RecordedTimeline,
    client_admin: Arc<ClientAdmin>,
    /// Throttles the console's searches in the transaction logs.
    searches: Throttle,
    barriers: console::BarrierCache,
    tasks: TaskQueues,
    downloads: download::Downloads,
    snapshots: SnapshotRequests,
    restore: Arc<RestoreRequest>,
}

impl AdminServer {
    /// Binds the port and starts serving, unless the AdminServer is disabled.
    ///
    /// # Errors
    /// The port cannot be bound (exit code 4, as in ZooKeeper), or its certificates cannot be used.
    /// An ensemble member keeps running without an AdminServer, so the failure is also recorded in
    /// `sockets`, for the health checks.
    pub fn start(
        config: &ServerConfig,
        sockets: &mut Sockets,
    ) -> Result<Option<Arc<Self>>, Failure> {
        let Some(admin) = &config.operator.admin else { return Ok(None) };
        let unserved = |reason: String| UnservedPort {
            port: admin.port,
            purpose: "AdminServer",
            reason,
            remedy: UNSERVED_REMEDY,
        };

        let tls = https::admin_server_tls(config, admin)
            .inspect_err(|failure| sockets.abandon(ADMIN, unserved(failure.message.clone())))?;
        let error = match Self::listen(admin, tls, sockets) {
            Ok(server) => return Ok(Some(server)),
            Err(error) => error,
        };
        sockets.abandon(ADMIN, unserved(error.to_string()));

        let outcome = match config.ensemble {
            Some(_) => "Continuing without an AdminServer",
            None => "Unable to start AdminServer, exiting abnormally",
        };
        Err(Failure {
            exit_code: EXIT_ADMIN_SERVER,
            message: format!(
                "{outcome}: Problem starting AdminServer on address {}, port {} and command URL \
                 {}: {error} (change admin.serverPort, or set admin.enableServer=false)",
                display_address(admin),
                admin.port,
                admin.command_url
            ),
        })
    }

    fn listen(
        config: &AdminConfig,
        tls: Option<TlsPort>,
        sockets: &mut Sockets,
    ) -> io::Result<Arc<Self>> {
        let listener = sockets.http_listener(ADMIN, config.address, config.port)?;
        let port = listener.local_addr()?.port();
        let mut listeners = vec![listener];
        if config.adds_ipv6_loopback {
            listeners.extend(oxkeeper_net::bind_ipv6_loopback(port)?.map(Arc::new));
        }

        // ZooKeeper reads the same configured interval as microseconds for `snapshot`, but as
        // milliseconds for `restore`. The two limiters below do the same.
        let interval = config.rate_limiter_interval;
        let server = Arc::new(Self {
            attached: RwLock::default(),
            attachments: Mutex::default(),
            attached_again: Condvar::new(),
            response_lock: Mutex::default(),
            snapshot_limiter: Mutex::new(RateLimiter::new(1, Duration::from_micros(interval))),
            restore_limiter: Mutex::new(RateLimiter::new(1, Duration::from_millis(interval))),
            transfer_limiter: Mutex::new(RateLimiter::new(1, OPERATION_INTERVAL)),
            log_level_limiter: Mutex::new(RateLimiter::new(MAX_LEVEL_CHANGES, OPERATION_INTERVAL)),
            host: environment::host_name().unwrap_or_default(),
            page: Page::new(),
            config: config.clone(),
        });

        let idle_time = Duration::from_millis(u64::from(config.idle_timeout_ms));
        let scheme = if tls.is_some() { "https" } else { "http" };
        for listener in listeners {
            let handler: Arc<dyn Handler> = server.clone();
            let tls = tls.clone();
            std::thread::Builder::new()
                .name("admin".to_owned())
                .spawn(move || http::serve(&listener, idle_time, &handler, tls.as_ref()))?;
        }

        info!(
            "Started AdminServer on address {}, port {port} and command URL {}",
            display_address(config),
            config.command_url
        );
        if config.console.is_enabled() {
            let address = config.address.filter(|address| !address.is_unspecified());
            let address = address.map_or_else(
                || format!("localhost:{port}"),
                |address| SocketAddr::new(address, port).to_string(),
            );
            info!("Web console available at {scheme}://{address}/");
        }
        Ok(server)
    }

    /// Connects the AdminServer with a running server.
    pub fn attach(&self, attached: AttachedServer) {
        *unpoisoned(self.attached.write()) = Some(Arc::new(attached));
        *unpoisoned(self.attachments.lock()) += 1;
        self.attached_again.notify_all();
    }

    /// Disconnects the server, and waits for the response that is being rendered.
    pub fn detach(&self) {
        *unpoisoned(self.attached.write()) = None;
        drop(unpoisoned(self.response_lock.lock()));
    }

    fn attached(&self) -> Option<Arc<AttachedServer>> {
        unpoisoned(self.attached.read()).clone()
    }

    /// Answers one of ZooKeeper's commands, under `admin.commandURL`.
    fn command(&self, name: &str, request: &Request, body: &mut Body<'_, '_>) -> Response {
        let Some(command) = AdminCommand::find(name) else {
            return refuse_command(name, &Refusal::new(200, format!("Unknown command: {name}")));
        };

        let attached = self.attached();
        let is_serving = attached.as_ref().is_some_and(|attached| {
            !attached.services.is_stopping() && attached.views.is_serving()
        });
        if !is_serving && (command.requires_serving() || command == AdminCommand::Monitor) {
            // ZooKeeper reports this error with status 200. Its `monitor` command instead throws a
            // NullPointerException when there is no server, which results in status 500.
            let status = if command.requires_serving() { 200 } else { 500 };
            return refuse_command(name, &Refusal::new(status, NOT_SERVING));
        }

        let endpoint = Endpoint::Command(command);
        match (authorize(self, attached.as_deref(), endpoint, request), command, attached) {
            (Err(Denial::Caller(refusal, ids)), AdminCommand::ShedConnections, Some(attached)) => {
                shedding::respond(&Call { attached: &attached, request, ids: &ids }, Err(refusal))
            }
            (Err(Denial::Caller(refusal, _) | Denial::Request(refusal)), ..) => {
                with_allow_header(refuse_command(name, &refusal), endpoint)
            }
            (Ok(ids), AdminCommand::Snapshot, Some(attached)) => {
                self.snapshot(&attached, request, &ids)
            }
            (Ok(ids), AdminCommand::Restore, Some(attached)) => {
                self.restore(attached, request, &ids, body)
            }
            (Ok(ids), AdminCommand::ShedConnections, Some(attached)) => {
                let call = Call { attached: &attached, request, ids: &ids };
                shedding::respond(&call, shedding::run(&self.config, &call, body))
            }
            (Ok(_), AdminCommand::SetTraceMask, attached) => {
                set_trace_mask(attached.as_deref(), request)
            }
            (Ok(_), _, attached) => self.render(command, attached.as_deref(), request),
        }
    }

    /// Answers a command that reports or resets statistics.
    fn render(
        &self,
        command: AdminCommand,
        attached: Option<&AttachedServer>,
        request: &Request,
    ) -> Response {
        let _response_guard = unpoisoned(self.response_lock.lock());
        let Some(attached) = attached else { return json(200, without_server(command)) };
        match command {
            AdminCommand::StatReset => attached.services.metrics.reset(),
            AdminCommand::ConnectionStatReset => attached.views.reset_connections(),
            AdminCommand::ObserverConnectionStatReset => attached.reset_traffic(),
            _ => {}
        }

        let rule = Endpoint::Command(command).rule(&self.config, request);
        let lists_paths = rule.is_some_and(|rule| rule.access == Access::Listing);
        let ids = lists_paths.then(|| listing_identities(attached, request)).flatten();
        json(200, attached.render(command, ids.as_deref()))
    }

    /// Answers the routes that ZooKeeper does not have.
    fn route(&self, request: &Request, body: &mut Body<'_, '_>) -> Response {
        let route = Route::find(&request.path);
        let attached = self.attached();
        let attached = attached.as_deref();
        let ids = match authorize(self, attached, Endpoint::Route(route), request) {
            Ok(ids) => ids,
            Err(denial) => return deny_route(route, attached, request, denial),
        };

        let has_console = self.config.console.is_enabled();
        let call = attached.map(|attached| Call { attached, request, ids: &ids });
        match (route, call) {
            (Some(Route::Livez), _) => liveness(attached),
            (Some(Route::Readyz), _) => readiness(attached, request),
            (Some(Route::Quorumz), _) => quorum(attached, request),
            (Some(Route::Health), _) => json(200, health_of(attached, request).to_json()),
            (Some(Route::Metrics), _) => metrics(attached, request),
            (Some(Route::Beans), Some(call)) => {
                let _response_guard = unpoisoned(self.response_lock.lock());
                beans::respond(Ok(call.attached))
            }
            (Some(Route::LogLevel), Some(call)) => self.log_level(&call),
            (Some(Route::MoveLeader), Some(call)) => self.move_leader(&call),
            (Some(route @ (Route::Disconnect | Route::EndSession)), Some(call)) => {
                execute_end_action(&call, Ok(()), route)
            }
            (Some(_), Some(call)) if has_console && request.path.starts_with("/api/") => {
                console::handle(&self.config, &self.response_lock, &call, body)
            }
            _ if has_console => console::serve_file(&self.page, request),
            _ => Response::error_page(404, "Not found."),
        }
    }
}

/// Answers a rejected request to one of our routes. An attempted operation is audited.
fn deny_route(
    route: Option<Route>,
    attached: Option<&AttachedServer>,
    request: &Request,
    denial: Denial,
) -> Response {
    let (refusal, ids) = match denial {
        Denial::Request(Refusal { status, text }) => {
            return with_allow_header(refuse(status, &text), Endpoint::Route(route));
        }
        Denial::Caller(refusal, ids) => (refusal, ids),
    };

    let call = attached.map(|attached| Call { attached, request, ids: &ids });
    match (route, call) {
        (Some(Route::Beans), _) => beans::respond(Err(refusal)),
        (Some(Route::LogLevel), Some(call)) if request.method == "POST" => {
            answer(call.audit::<()>(SET_LOG_LEVEL, Err(refusal)))
        }
        (Some(Route::MoveLeader), Some(call)) => {
            answer(call.audit::<()>(MOVE_LEADER, Err(refusal)))
        }
        (Some(route @ (Route::Disconnect | Route::EndSession)), Some(call)) => {
            execute_end_action(&call, Err(refusal), route)
        }
        _ => refuse(refusal.status, &refusal.text),
    }
}

fn with_allow_header(response: Response, endpoint: Endpoint) -> Response {
    match response.status {
        405 => response.with_header("Allow", endpoint.allowed_methods()),
        _ => response,
    }
}

impl Handler for AdminServer {
    fn on_plaintext_connection(&self) {
        if let Some(attached) = self.attached() {
            attached
                .services
                .metrics
                .record(|recorder| recorder.add(Counter::InsecureAdminCount, 1));
        }
    }

    fn handle(&self, request: &Request, body: &mut Body<'_, '_>) -> Response {
        let commands = self.config.command_url.as_str();
        let path = request.path.as_str();
        // The rest of the path after `admin.commandURL`; `None` for all other routes.
        let command_path =
            path.strip_prefix(commands).filter(|rest| rest.is_empty() || rest.starts_with('/'));

        match request.method.as_str() {
            "GET" | "HEAD" | "POST" => {}
            "OPTIONS" if command_path.is_some() => {
                return Response::empty(200).with_header("Allow", "GET, HEAD, POST, OPTIONS");
            }
            "TRACE" => return Response::empty(403),
            _ => return Response::empty(405).with_header("Allow", "GET, HEAD, POST, OPTIONS"),
        }

        match command_path {
            Some("" | "/") => command_index(commands),
            Some(rest) => self.command(&rest[1..], request, body),
            None => login_proxy::handle(request, |request| self.route(request, body)),
        }
    }
}

fn json(status: u16, text: String) -> Response {
    Response::text(status, "application/json", text)
}

/// Returns the page that links to all commands, as in Java.
fn command_index(commands: &str) -> Response {
    let line = |command: &AdminCommand| {
        format!("<a href=\"{commands}/{name}\">{name}</a>\n<br/>\n", name = command.name())
    };
    let page: String = AdminCommand::ALL.iter().map(line).collect();
    // This policy makes a browser send `Referer` when the user follows one of the links.
    // `reject_cross_site` uses that header to recognise a request from this server's own page.
    Response::text(200, "text/html;charset=utf-8", page)
        .with_header("Referrer-Policy", "same-origin")
}

/// Answers `/metrics`, which needs no metrics provider.
fn metrics(attached: Option<&AttachedServer>, request: &Request) -> Response {
    match attached {
        Some(attached) if attached.services.config.operator.metrics == MetricsProvider::Null => {
            Response::error_page(404, "Metrics are disabled by metricsProvider.className.")
        }
        Some(attached) => {
            let with_process_info = true;
            let ids = listing_identities(attached, request);
            let namespaces = namespaces_for(attached, ids.as_deref());
            metrics_page::render(attached.views.families(with_process_info, namespaces), request)
        }
        None => metrics_page::render(prometheus::process(), request),
    }
}

/// Responds with indented JSON, formatted as by Jackson, the JSON library of ZooKeeper.
fn answer(outcome: Result<impl Serialize, Refusal>) -> Response {
    match outcome {
        Ok(response) => json(200, pretty(&response)),
        Err(Refusal { status, text }) => refuse(status, &text),
    }
}

/// Responds with the error of one of ZooKeeper's commands.
fn refuse_command(name: &str, refusal: &Refusal) -> Response {
    json(refusal.status, responses::failure(name, &refusal.text))
}

/// Responds with the error of one of our routes.
fn refuse(status: u16, error: &str) -> Response {
    json(status, pretty(&ErrorResponse::new(error)))
}

/// Responds with JSON on a single line. The routes that share their responses with `oxkeeper cli`
/// use this format.
fn one_line(outcome: Result<impl Serialize, Refusal>) -> Response {
    match outcome {
        Ok(response) => json(200, to_line(&response) + "\n"),
        Err(Refusal { status, text }) => json(status, to_line(&ErrorResponse::new(text)) + "\n"),
    }
}

fn set_trace_mask(attached: Option<&AttachedServer>, request: &Request) -> Response {
    let name = AdminCommand::SetTraceMask.name();
    let fail = |error: String| json(200, responses::command_failure(name, &error));

    let Some(text) = request.parameters::<TraceMaskQuery>().trace_mask else {
        return fail("setTraceMask requires long traceMask argument".to_owned());
    };
    let Ok(mask) = text.parse::<i64>() else {
        return fail(format!("setTraceMask requires long traceMask argument, got {text}"));
    };

    if let Some(attached) = attached {
        attached.services.trace_mask.store(mask, Ordering::Relaxed);
    }
    json(200, responses::success(name, TraceMask { tracemask: mask }))
}

/// Renders a command while no server is attached. Only commands that need no server get here.
fn without_server(command: AdminCommand) -> String {
    let version = oxkeeper_monitor::version::full();
    let environment = environment::gather(&version);
    let server = oxkeeper_monitor::four_letter::ServerView {
        version: &version,
        environment,
        trace_mask: oxkeeper_monitor::four_letter::TRACE_MASK_DEFAULT,
        ..Default::default()
    };

    let view = AdminView {
        server: &server,
        quorum: None,
        initial_configuration: None,
        properties: &[],
        last_snapshot: None,
        uptime_ms: 0,
        monotonic_offset_ms: 0,
    };
    responses::render(command, &view)
}

impl AttachedServer {
    pub fn new(
        dispatcher: Arc<Dispatcher>,
        tasks: TaskQueues,
        snapshots: SnapshotRequests,
        restore: Arc<RestoreRequest>,
        client_admin: Arc<ClientAdmin>,
    ) -> Self {
        let services = dispatcher.services.clone();
        let views = Views::new(dispatcher.clone());
        let timeline = console::RecordedTimeline::start(&dispatcher);
        Self {
            dispatcher,
            services,
            views,
            timeline,
            largest: Default::default(),
            client_admin,
            searches: Throttle::by_elapsed_time(),
            barriers: Default::default(),
            tasks,
            downloads: Default::default(),
            snapshots,
            restore,
        }
    }
}

fn display_address(config: &AdminConfig) -> String {
    config.address.map_or("0.0.0.0".to_owned(), |address| address.to_string())
}
