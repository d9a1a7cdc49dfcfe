//! Authentication and authorisation for the AdminServer. Every command and route passes
//! [`authorize`] before its handler runs.
//!
//! [`oxkeeper_monitor::admin::access::RULES`] says what each endpoint demands. Most routes under
//! `/api/` admit only callers whom a client port would admit ([`caller_identities`]), so HTTP cannot
//! bypass client authentication. [`reject_cross_site`] protects against cross-site request forgery
//! and DNS rebinding.

use super::endpoint::{Action, Endpoint};
use super::{AdminServer, AttachedServer, login_proxy};
use crate::https;
use crate::limits::{can_list_children, can_read_path};
use crate::refusal::Refusal;
use crate::views::Namespaces;
use log::warn;
use oxkeeper_auth::{AuthOutcome, Identity, add_identity, is_superuser};
use oxkeeper_config::{AdminConfig, Exposure};
use oxkeeper_monitor::admin::access::{Access, Grant, Remote, Rule};
use oxkeeper_monitor::admin::commands::NOT_SERVING;
use oxkeeper_monitor::admin::http::Request;
use oxkeeper_monitor::log_limiter::SharedLogLimiter;
use oxkeeper_proto::perms;
use oxkeeper_server_runtime::tls::{self, ClientAuth, Family};
use std::net::{IpAddr, SocketAddr};

pub(super) const ALL_PERMISSIONS: [i32; 5] =
    [perms::READ, perms::WRITE, perms::CREATE, perms::DELETE, perms::ADMIN];
const AUTH_MISSING: &str = "Auth info is missing for the command";
const AUTH_FAILED: &str = "Not authenticated";
const NOT_AUTHORIZED: &str = "Not authorized";
const REMOTE_CALLER: &str = "a remote caller must be the superuser";
const ANY_CALLER: &str = "oxkeeper.admin.requireAuth admits only the superuser";
const CROSS_SITE: &str = "Cross-site request rejected. Use curl, or a link on this server's own \
                          pages. A proxy must pass the browser's host and port in Host or \
                          X-Forwarded-Host";

/// Why [`authorize`] has rejected a request.
pub(super) enum Denial {
    /// Its method or its origin is wrong.
    Request(Refusal),
    /// Its caller is not admitted. The identities that it has proven are for the audit log.
    Caller(Refusal, Vec<Identity>),
}

/// Checks a request against what its endpoint demands. Returns the caller's identities, as far as
/// the endpoint needs them. `attached` is `None` while no server is running.
///
/// # Errors
/// The request must not reach its handler.
pub(super) fn authorize(
    server: &AdminServer,
    attached: Option<&AttachedServer>,
    endpoint: Endpoint,
    request: &Request,
) -> Result<Vec<Identity>, Denial> {
    let config = &server.config;
    let Some(rule) = endpoint.rule(config, request) else {
        return Err(Denial::Request(Refusal::new(500, "This endpoint has no access rule")));
    };

    let check_caller = || {
        let mut ids = Vec::new();
        let outcome = check_access(config, attached, rule.access, request, &mut ids)
            .and_then(|()| check_remote(config, attached, rule, request, &mut ids));
        match outcome {
            Ok(()) => Ok(ids),
            Err(refusal) => Err(Denial::Caller(refusal, ids)),
        }
    };
    let check_method = || match endpoint.method_error(request) {
        Some(error) => Err(Denial::Request(Refusal::new(405, error))),
        None => Ok(()),
    };
    let check_origin = || match endpoint.action(request) {
        Some(action) => {
            reject_cross_site(config, &server.host, request, action).map_err(Denial::Request)
        }
        None => Ok(()),
    };

    // The order decides the status of a request with several faults.
    match endpoint {
        // ZooKeeper checks these credentials before the method.
        Endpoint::Command(_) if rule.access == Access::AllData => {
            let ids = check_caller()?;
            check_method()?;
            check_origin()?;
            Ok(ids)
        }
        Endpoint::Command(_) => {
            check_method()?;
            check_origin()?;
            check_caller()
        }
        Endpoint::Route(_) => {
            check_origin()?;
            check_method()?;
            check_caller()
        }
    }
}

/// Checks what every caller needs. `ids` receives its identities, even after a refusal.
fn check_access(
    config: &AdminConfig,
    attached: Option<&AttachedServer>,
    access: Access,
    request: &Request,
    ids: &mut Vec<Identity>,
) -> Result<(), Refusal> {
    let server = || attached.ok_or_else(|| Refusal::new(503, NOT_SERVING));
    let running_server = || {
        attached
            .filter(|attached| !attached.services.is_stopping())
            .ok_or_else(|| Refusal::new(503, "The server is starting or stopping."))
    };

    match access {
        Access::Anybody | Access::Listing => {}
        Access::Change | Access::Operator | Access::SessionAdmin if config.requires_auth => {
            check_superuser(server()?, request, ids).map_err(|it| it.with_remedy(ANY_CALLER))?;
        }
        Access::Change => {}
        Access::Client => *ids = caller_identities(server()?, request)?,
        Access::Console | Access::ConsoleEdit => {
            *ids = caller_identities(running_server()?, request)?;
        }
        Access::Bridge => {
            let mut without_certificate = request.clone();
            without_certificate.certificate = None;
            *ids = caller_identities(running_server()?, &without_certificate)?;
        }
        Access::AllData => *ids = check_snapshot_user(server()?, request)?,
        Access::Operator => check_operator(server()?, request, ids, &ALL_PERMISSIONS)?,
        Access::SessionAdmin => {
            check_operator(server()?, request, ids, &[perms::ADMIN]).map_err(|refusal| {
                refusal.with_remedy("authenticate as a user with ADMIN permission on /.")
            })?;
        }
    }
    Ok(())
}

/// Checks what a remote caller needs in addition.
fn check_remote(
    config: &AdminConfig,
    attached: Option<&AttachedServer>,
    rule: &Rule,
    request: &Request,
    ids: &mut Vec<Identity>,
) -> Result<(), Refusal> {
    match rule.remote {
        Remote::Superuser if !request.is_local() => {
            let attached = attached.ok_or_else(|| Refusal::new(503, NOT_SERVING))?;
            check_superuser(attached, request, ids).map_err(|it| it.with_remedy(REMOTE_CALLER))
        }
        // `all_data` checks this later, so that ZooKeeper's refusals keep their status codes.
        Remote::SuperuserUnless(_) if rule.access == Access::AllData => Ok(()),
        Remote::SuperuserUnless(grant) if !opens_to(config, grant, request, ids) => {
            Err(Refusal::new(
                403,
                format!(
                    "The console and its API show znodes and clients only on localhost and to the \
                     superuser. To open them to other machines, set {}=true in zoo.cfg.",
                    grant.option()
                ),
            ))
        }
        Remote::Nothing | Remote::Superuser | Remote::SuperuserUnless(_) => Ok(()),
    }
}

/// Returns whether a caller meets [`Remote::SuperuserUnless`].
pub(super) fn opens_to(
    config: &AdminConfig,
    grant: Grant,
    request: &Request,
    ids: &[Identity],
) -> bool {
    let exposure = match grant {
        Grant::Console => config.console,
        Grant::Snapshot => config.snapshot,
        Grant::Restore => config.restore,
    };
    request.is_local() || is_superuser(ids) || exposure == Exposure::Explicit
}

/// Authenticates the header `Authorization: scheme data`. Returns `None` on failure.
fn authenticate(
    attached: &AttachedServer,
    request: &Request,
    authorization: &str,
) -> Option<Vec<Identity>> {
    static LIMITER: SharedLogLimiter = SharedLogLimiter::new();
    let identities = proven_identities(attached, request, authorization);
    if identities.is_none()
        && let Some(suppressed) = LIMITER.allow()
    {
        // No part of the header is logged: a malformed one may begin with the password.
        warn!(
            "AdminServer authentication failed for {}. The Authorization header needs an enabled \
             scheme: digest USER:PASSWORD, ip, or x509 with a client certificate{suppressed}",
            request.peer
        );
    }
    identities
}

fn proven_identities(
    attached: &AttachedServer,
    request: &Request,
    authorization: &str,
) -> Option<Vec<Identity>> {
    let (scheme, data) = authorization
        .split_once(' ')
        .map_or((authorization, None), |(scheme, data)| (scheme, Some(data)));
    if scheme == "x509" {
        return https::identities(&attached.services.config, request.certificate.as_ref()?);
    }

    let mut ids = Vec::new();
    let is_ok = scheme != "ensemble"
        && attached.services.schemes.authenticate(
            scheme,
            data.map(str::as_bytes),
            request.peer.ip(),
            &mut ids,
        ) == AuthOutcome::Ok;
    (is_ok && !ids.is_empty()).then_some(ids)
}

/// Returns the identities that the caller would have on a client port: its address, its
/// certificate and its credentials.
///
/// # Errors
/// Authentication fails, or no client port would serve this caller.
fn caller_identities(
    attached: &AttachedServer,
    request: &Request,
) -> Result<Vec<Identity>, Refusal> {
    let services = &attached.services;
    let peer = request.peer.ip();
    let config = &services.config;

    let tls_options = tls::options(config, Family::Client).ok();
    let checks_name = tls_options.as_ref().is_none_or(tls::Options::verifies_client_hostname);
    let certificate = request
        .certificate
        .as_ref()
        .filter(|certificate| !checks_name || certificate.matches_host(&peer.to_string()));
    let certificate_ids = certificate
        .filter(|_| https::shares_client_trust_store(config))
        .and_then(|certificate| https::identities(config, certificate));
    let needs_certificate =
        tls_options.is_none_or(|options| options.client_auth() == ClientAuth::Need);

    // A reconfiguration may have moved either port since the start.
    let is_reachable = |bound: SocketAddr| !bound.ip().is_loopback() || peer.is_loopback();
    let by_plain_port = services.client_address().is_some_and(is_reachable);
    let by_secure_port = services.secure_port.address().is_some_and(is_reachable);
    if !by_plain_port && !by_secure_port {
        return Err(Refusal::new(
            403,
            "Access denied: no client port is reachable from your address.",
        ));
    }
    if !by_plain_port && needs_certificate && certificate_ids.is_none() {
        return Err(Refusal::new(
            403,
            "A client certificate is required. The AdminServer requests it only with \
             admin.needClientAuth=true.",
        ));
    }

    let authorization = request.header("authorization");
    let header_ids = authorization
        .map(|authorization| {
            authenticate(attached, request, authorization)
                .ok_or_else(|| Refusal::new(401, "Authentication failed."))
        })
        .transpose()?;
    let mut ids = vec![Identity::ip(peer)];
    for identity in certificate_ids.into_iter().chain(header_ids).flatten() {
        add_identity(&mut ids, identity);
    }

    match &services.schemes {
        schemes if schemes.admits(&ids) => Ok(ids),
        schemes if schemes.enforces("digest") => {
            Err(Refusal::new(401, "Authentication is required on this server."))
        }
        _ => Err(Refusal::new(
            403,
            "This server requires SASL or certificate authentication. Use `oxkeeper cli`.",
        )),
    }
}

/// Returns the caller's identities if a client port would serve it. The probes answer everybody,
/// but hide details from other callers.
pub(super) fn client_identities(
    attached: &AttachedServer,
    request: &Request,
) -> Option<Vec<Identity>> {
    caller_identities(attached, request).ok()
}

/// Returns the identities for which a command lists paths, or `None` if the caller may see none.
/// The superuser needs no client access, as in [`check_operator`].
pub(super) fn listing_identities(
    attached: &AttachedServer,
    request: &Request,
) -> Option<Vec<Identity>> {
    let request = &login_proxy::without_proxy_credentials(request);
    client_identities(attached, request).or_else(|| {
        let ids = proven_identities(attached, request, request.header("authorization")?)?;
        is_superuser(&ids).then_some(ids)
    })
}

/// Decides whether the metrics name the top-level znodes to a caller with these
/// [`listing_identities`].
pub(super) fn namespaces_for(attached: &AttachedServer, ids: Option<&[Identity]>) -> Namespaces {
    let may_list =
        |ids| can_list_children(&attached.services, &attached.dispatcher.tree(), ids, "/");
    if ids.is_some_and(may_list) { Namespaces::Named } else { Namespaces::Merged }
}

/// Returns the identities that the header `Authorization` proves.
///
/// # Errors
/// ZooKeeper's status and text for missing or wrong credentials.
fn login(attached: &AttachedServer, request: &Request) -> Result<Vec<Identity>, Refusal> {
    let authorization =
        request.header("authorization").ok_or_else(|| Refusal::new(401, AUTH_MISSING))?;
    authenticate(attached, request, authorization).ok_or_else(|| Refusal::new(401, AUTH_FAILED))
}

/// Returns the identities of a user of `snapshot` or `restore`, who needs all permissions on `/`.
///
/// # Errors
/// ZooKeeper's status and text for missing or wrong credentials, or a missing permission.
fn check_snapshot_user(
    attached: &AttachedServer,
    request: &Request,
) -> Result<Vec<Identity>, Refusal> {
    let ids = login(attached, request)?;
    // ZooKeeper accepts no space in the credentials.
    if request.header("authorization").is_some_and(|value| value.matches(' ').count() > 1) {
        return Err(Refusal::new(401, AUTH_FAILED));
    }

    check_root_permissions(attached, &ids, &ALL_PERMISSIONS)?;
    Ok(ids)
}

/// Checks that the caller is the superuser. `ids` receives the authenticated identities even after
/// a refusal, for the audit log.
fn check_superuser(
    attached: &AttachedServer,
    request: &Request,
    ids: &mut Vec<Identity>,
) -> Result<(), Refusal> {
    *ids = login(attached, request)?;
    if is_superuser(ids) { Ok(()) } else { Err(Refusal::new(403, NOT_AUTHORIZED)) }
}

/// Checks the user of an operation that needs these permissions on `/`. `ids` is as in
/// [`check_superuser`].
///
/// # Errors
/// The user lacks a permission on `/`, or is neither the superuser nor one whom a client port
/// would serve.
fn check_operator(
    attached: &AttachedServer,
    request: &Request,
    ids: &mut Vec<Identity>,
    permissions: &[i32],
) -> Result<(), Refusal> {
    *ids = login(attached, request)?;
    // HTTP has no SASL. Without this exception nobody could operate a server that demands it.
    if !is_superuser(ids) {
        caller_identities(attached, request)?;
    }
    check_root_permissions(attached, ids, permissions)?;

    // Every caller has an address, so `ip` is no login unless the ACL has an entry for it.
    let tree = attached.dispatcher.tree();
    let acl = tree.get("/").map_or(&[][..], |root| root.acl());
    let has_entry = |perm: &i32| attached.services.schemes.grants_explicitly(acl, *perm, ids);
    let is_only_address = ids.iter().all(|identity| &*identity.scheme == "ip");
    if is_only_address && !permissions.iter().all(has_entry) {
        return Err(Refusal::new(403, NOT_AUTHORIZED));
    }
    Ok(())
}

fn check_root_permissions(
    attached: &AttachedServer,
    ids: &[Identity],
    permissions: &[i32],
) -> Result<(), Refusal> {
    let tree = attached.dispatcher.tree();
    let root = tree.get("/").ok_or_else(|| Refusal::new(500, "Error occurred during auth"))?;
    let has = |perm: &i32| attached.services.schemes.permits(root.acl(), *perm, ids);
    if permissions.iter().all(has) { Ok(()) } else { Err(Refusal::new(403, NOT_AUTHORIZED)) }
}

/// Returns whether the caller [can read](can_read_path) a path. Lists leave out other paths.
pub(super) fn may_see(attached: &AttachedServer, ids: &[Identity], path: &str) -> bool {
    can_read_path(&attached.services, &attached.dispatcher.tree(), ids, path)
}

/// Like [`may_see`], but the znode must exist, since the ACL of a deleted one is unknown.
pub(super) fn may_see_existing(attached: &AttachedServer, ids: &[Identity], path: &str) -> bool {
    let tree = attached.dispatcher.tree();
    tree.get(path).is_some() && can_read_path(&attached.services, &tree, ids, path)
}

/// Refuses requests that a page of another site may have caused.
///
/// Browsers send `Sec-Fetch-Site` only to https and localhost, and a page can suppress `Origin` and
/// `Referer`. So a browser has to show that a change comes from our own page. A site can also point
/// its own name at this server (DNS rebinding), which only `Host` reveals.
///
/// # Errors
/// The request may come from such a page.
fn reject_cross_site(
    config: &AdminConfig,
    own_host: &str,
    request: &Request,
    action: Action,
) -> Result<(), Refusal> {
    let is_browser = request
        .header("user-agent")
        .is_some_and(|agent| agent.starts_with("Mozilla/") && !agent.contains("PowerShell"))
        || request.header("accept").is_some_and(|accept| accept.starts_with("image/"));

    let knows_own_names = config.address.is_some_and(|address| address.is_loopback())
        || !config.host_names.is_empty();
    let is_other_host = knows_own_names
        && request.header("host").is_some_and(|host| !is_own_host(config, own_host, host));
    if is_other_host && (is_browser || request.path.starts_with("/api/")) {
        return Err(Refusal::new(
            403,
            "Host header not allowed: add the name to oxkeeper.admin.hostNames",
        ));
    }

    let source = request.header("origin").or_else(|| request.header("referer"));
    let is_foreign = match (request.header("sec-fetch-site"), source) {
        _ if action == Action::Report => false,
        (Some(site), _) => !matches!(site, "same-origin" | "none"),
        (None, Some(url)) => {
            let site = url.split('/').nth(2).unwrap_or(url);
            // A proxy may have replaced `Host`.
            let mut hosts =
                ["host", "x-forwarded-host"].into_iter().filter_map(|name| request.header(name));
            !hosts.any(|host| host.eq_ignore_ascii_case(site))
        }
        (None, None) => is_browser && action == Action::Change,
    };
    if is_foreign { Err(Refusal::new(403, CROSS_SITE)) } else { Ok(()) }
}

/// Returns whether a `Host` header is safe from DNS rebinding.
fn is_own_host(config: &AdminConfig, own_host: &str, field: &str) -> bool {
    let host = field.split(':').next().unwrap_or(field).trim_end_matches('.');
    let mut names = ["localhost", own_host, own_host.split('.').next().unwrap_or(own_host)]
        .into_iter()
        .chain(config.host_names.iter().map(String::as_str));
    field.starts_with('[')
        || host.parse::<IpAddr>().is_ok()
        || names.any(|name| name == "*" || name.eq_ignore_ascii_case(host))
}
