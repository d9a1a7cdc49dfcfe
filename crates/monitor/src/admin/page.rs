//! Serves the web console's page and JavaScript modules, which are embedded in the binary.
//!
//! The Content-Security-Policy allows only these modules and the style sheet, by their hashes. So a
//! page also never runs a module of another release.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use oxkeeper_admin_api::routes::Route;
use sha2::{Digest as _, Sha256};

use super::http::Response;

const HTML: &str = include_str!("../../console/index.html");
/// Inlined, because browsers do not match external style sheets against the policy's hashes.
const STYLE: &str = include_str!("../../console/style.css");
const MODULE_PREFIX: &str = "/console-modules/";

macro_rules! modules {
    ($($name:literal,)*) => { &[$(($name, include_str!(concat!("../../console/", $name))),)*] };
}

/// Names and sources. An `import` carries no hash, so the policy blocks it unless an earlier script
/// element has requested that module. Each module must therefore follow those that it imports.
const MODULES: &[(&str, &str)] = modules![
    "format.js",
    "dom.js",
    "api.js",
    "routes.js",
    "theme.js",
    "account.js",
    "chart.js",
    "client_table.js",
    "views/health.js",
    "views/overview.js",
    "views/clients.js",
    "views/session.js",
    "views/watches.js",
    "views/top_znodes.js",
    "tree/edit_format.js",
    "tree/notices.js",
    "tree/live_znode.js",
    "tree/value_pane.js",
    "tree/children.js",
    "tree/data_tab.js",
    "tree/owners_tab.js",
    "tree/history_tab.js",
    "views/tree.js",
    "main.js",
];

/// The page and its policy, computed once.
pub struct Page {
    html: String,
    policy: String,
}

impl Page {
    /// Adds the style sheet and the modules to the embedded page.
    #[must_use]
    pub fn new() -> Self {
        let mut head = format!("<style>{STYLE}</style>\n");
        let mut script_hashes = String::new();
        for (name, source) in MODULES {
            let hash = integrity_hash(source);
            // The URL is relative, because a proxy may add a path prefix.
            let attributes = format!(r#"src=".{MODULE_PREFIX}{name}" integrity="{hash}""#);
            head += &format!("<script type=\"module\" {attributes}></script>\n");
            script_hashes += &format!(" '{hash}'");
        }

        let policy = format!(
            "default-src 'none'; script-src{script_hashes}; style-src '{}'; connect-src 'self'; \
             img-src data:; frame-ancestors 'none'; base-uri 'none'; form-action 'none'",
            integrity_hash(STYLE)
        );
        Self { html: HTML.replacen("</head>", &(head + "</head>"), 1), policy }
    }

    /// Returns the page or the module at this path.
    #[must_use]
    pub fn response(&self, path: &str) -> Option<Response> {
        if matches!(Route::find(path), Some(Route::Console | Route::ConsoleIndex)) {
            let page = Response::text(200, "text/html;charset=utf-8", self.html.as_str());
            return Some(page.with_header("Content-Security-Policy", self.policy.as_str()));
        }

        let requested = path.strip_prefix(MODULE_PREFIX)?;
        let (_, source) = MODULES.iter().find(|(name, _)| *name == requested)?;
        Some(Response::text(200, "text/javascript;charset=utf-8", *source))
    }
}

impl Default for Page {
    fn default() -> Self {
        Self::new()
    }
}

fn integrity_hash(source: &str) -> String {
    format!("sha256-{}", STANDARD.encode(Sha256::digest(source)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn modules_follow_their_imports() {
        let mut import_count = 0;
        for (index, (name, source)) in MODULES.iter().enumerate() {
            let lines = source.lines();
            for (_, path) in lines.filter_map(|line| line.strip_suffix("';")?.split_once(" from '"))
            {
                let file = path.trim_start_matches(['.', '/']);
                let is_loaded =
                    MODULES[..index].iter().any(|(earlier, _)| Path::new(earlier).ends_with(file));
                assert!(is_loaded, "list {file} before {name}");
                import_count += 1;
            }
        }
        assert!(import_count >= MODULES.len());
    }

    #[test]
    fn policy_allows_scripts_and_styles_only_by_hash() {
        let policy = Page::new().policy;
        for directive in ["script-src ", "style-src "] {
            let sources = policy.split("; ").find_map(|part| part.strip_prefix(directive)).unwrap();
            assert!(sources.split(' ').all(|source| source.starts_with("'sha256-")), "{sources}");
        }
    }
}
