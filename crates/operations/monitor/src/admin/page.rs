//! Serves the web console as one page, which is embedded in the binary.
//!
//! The Content-Security-Policy allows only the page's script and style sheet, by their hashes. Both
//! are inlined: browsers match no external style sheet against a hash, and Firefox ESR 115 matches
//! no external script.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use oxkeeper_admin_api::routes::Route;
use sha2::{Digest as _, Sha256};

use super::bundle::bundle;
use super::http::Response;

const HTML: &str = include_str!("../../console/index.html");
const STYLE: &str = include_str!("../../console/style.css");

macro_rules! modules {
    ($($name:literal,)*) => { &[$(($name, include_str!(concat!("../../console/", $name))),)*] };
}

/// The console's modules as `(path, source)`. Each must follow the modules that it imports.
const MODULES: &[(&str, &str)] = modules![
    "format.js",
    "dom.js",
    "api.js",
    "routes.js",
    "theme.js",
    "account.js",
    "blank_page.js",
    "chart.js",
    "client_table.js",
    "views/scope.js",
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
        let script = bundle(MODULES);
        let head = format!("<style>{STYLE}</style>\n<script type=\"module\">{script}</script>\n");
        let policy = format!(
            "default-src 'none'; script-src '{}'; style-src '{}'; connect-src 'self'; img-src \
             data:; frame-ancestors 'none'; base-uri 'none'; form-action 'none'",
            hash_source(&script),
            hash_source(STYLE)
        );
        Self { html: HTML.replacen("</head>", &(head + "</head>"), 1), policy }
    }

    /// Returns the page, if this is one of its paths.
    #[must_use]
    pub fn response(&self, path: &str) -> Option<Response> {
        matches!(Route::find(path), Some(Route::Console | Route::ConsoleIndex)).then(|| {
            Response::text(200, "text/html;charset=utf-8", self.html.as_str())
                .with_header("Content-Security-Policy", self.policy.as_str())
        })
    }
}

impl Default for Page {
    fn default() -> Self {
        Self::new()
    }
}

/// Returns the hash by which a Content-Security-Policy allows an inline script or style sheet.
fn hash_source(source: &str) -> String {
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
    fn page_has_one_script_and_loads_no_other() {
        let html = Page::new().html;
        assert_eq!(html.matches("<script").count(), 1);
        assert_eq!(html.matches("</script").count(), 1);
        assert!(html.contains("<script type=\"module\">"));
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
