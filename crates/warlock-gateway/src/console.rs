//! Serves the files of the console, which are in the crate's folder `console`.
//!
//! The console has no route to the node: it is a client of the public API (U1).

use axum::Router;
use axum::http::header::{CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, X_FRAME_OPTIONS};
use axum::response::Redirect;
use axum::routing::get;

/// Nothing is loaded from elsewhere, no page may frame it, and no text can become markup (U5).
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; \
                      frame-ancestors 'none'; require-trusted-types-for 'script'; \
                      trusted-types 'none'";

const INDEX: &str = "index.html";

macro_rules! files {
    ($($name:literal)*) => { &[$(($name, include_str!(concat!("../console/", $name)))),*] };
}

const FILES: &[(&str, &str)] = files![
    "index.html" "icon.svg" "style/base.css" "style/layout.css" "style/parts.css" "style/pages.css"
    "main.js" "shell.js" "login.js"
    "lib/api.js" "lib/bytes.js" "lib/chart.js" "lib/dialog.js" "lib/dom.js" "lib/format.js"
    "lib/paging.js" "lib/parts.js" "lib/rights.js" "lib/view.js"
    "pages/access.js" "pages/changes.js" "pages/clients.js" "pages/cluster.js" "pages/edits.js"
    "pages/force.js" "pages/history.js" "pages/key.js" "pages/keys.js" "pages/live.js"
    "pages/lock.js" "pages/locks.js" "pages/session-locks.js" "pages/sessions.js" "pages/speed.js"
    "pages/topology.js" "pages/unchanged.js" "pages/usage.js" "pages/values.js"
];

/// The routes under `/ui/`.
pub(crate) fn router() -> Router {
    // A relative target keeps the prefix of a proxy.
    let router = Router::new().route("/ui", get(async || Redirect::temporary("ui/")));
    FILES.iter().fold(router, |router, &(name, text)| {
        let headers = [
            (CONTENT_TYPE, media_type(name)),
            (CONTENT_SECURITY_POLICY, POLICY),
            (X_FRAME_OPTIONS, "DENY"),
            (REFERRER_POLICY, "no-referrer"),
        ];
        let path = format!("/ui/{}", if name == INDEX { "" } else { name });
        router.route(&path, get(async move || (headers, text)))
    })
}

fn media_type(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    #[test]
    fn every_file_is_embedded_and_all_are_under_200_kib() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("console");
        for folder in ["", "lib", "pages", "style"] {
            for entry in fs::read_dir(root.join(folder)).unwrap() {
                let path = entry.unwrap().path();
                let name = path.strip_prefix(&root).unwrap().to_str().unwrap();
                let is_needed = path.is_file() && !name.ends_with(".d.ts");
                assert!(!is_needed || FILES.iter().any(|it| it.0 == name), "list {name} in FILES");
            }
        }
        assert!(FILES.iter().map(|(_, text)| text.len()).sum::<usize>() < 200 * 1024);
    }
}
