//! Separates the caller's credentials from those of a login proxy in front of the AdminServer.
//!
//! Such a proxy may forward `Authorization: Basic` or `Bearer`, which prove nothing here. A request
//! has only one `Authorization` header, so the console sends its credentials in [`CONSOLE_HEADER`].
//! A browser never adds that header by itself, and lets no other site set it.

use oxkeeper_monitor::admin::http::{Request, Response};

/// `digest USER:PASSWORD`, or `none` while nobody is logged in to the console.
const CONSOLE_HEADER: &str = "x-oxkeeper-authorization";
const PROXY_SCHEMES: [&str; 2] = ["Basic", "Bearer"];

/// Calls `handler` with a request whose `Authorization` header holds only the caller's own
/// credentials.
pub(super) fn handle(request: &Request, handler: impl FnOnce(&Request) -> Response) -> Response {
    let mut response = handler(&without_proxy_credentials(request));

    // A browser takes 401 as the rejection of the proxy's password, and asks for it again. The
    // proxy may have removed that password, so this cannot depend on `Authorization`.
    if response.status == 401 && request.header(CONSOLE_HEADER).is_some() {
        response.status = 403;
    }
    response
}

/// Returns a copy whose `Authorization` header holds only the caller's own credentials.
pub(super) fn without_proxy_credentials(request: &Request) -> Request {
    // The console's header may carry only `digest`. The schemes `ip` and `x509` authenticate the
    // connection, which is the proxy's. Any user could then act as the proxy, even if the proxy
    // removes `Authorization` to prevent that.
    let from_console = request.header(CONSOLE_HEADER).filter(|value| value.starts_with("digest "));
    let direct = request.header("authorization").filter(|value| !is_for_proxy(value));
    request.with_header("authorization", from_console.or(direct))
}

fn is_for_proxy(authorization: &str) -> bool {
    let scheme = authorization.split_whitespace().next().unwrap_or_default();
    PROXY_SCHEMES.iter().any(|known| known.eq_ignore_ascii_case(scheme))
}
