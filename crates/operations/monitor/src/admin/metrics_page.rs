//! Renders `/metrics`, which both the Prometheus port and the AdminServer serve.

use crate::admin::http::{Request, Response};
use crate::metrics::{Family, prometheus};

/// Prints metrics, or those that the request asks for with `name[]`.
pub fn render(mut families: Vec<Family>, request: &Request) -> Response {
    let requested_names: Vec<&str> = request
        .query
        .iter()
        .filter(|(key, _)| key == "name[]")
        .map(|(_, name)| name.as_str())
        .collect();

    if !requested_names.is_empty() {
        for family in &mut families {
            let name = family.name.clone();
            family.samples.retain(|sample| {
                requested_names.contains(&format!("{name}{}", sample.suffix).as_str())
            });
        }
        families.retain(|family| !family.samples.is_empty());
    }

    Response::text(200, "text/plain; version=0.0.4; charset=utf-8", prometheus::text(&families))
}
