//! The web console: the files of `assets/`, compiled into the binary.
//!
//! They are public because they hold no data: the page logs in and uses the HTTP API like any other client.
//! `assets/app.js` is the entry point. Only `dom.js` and the libraries create elements, and only `api.js` makes requests.
use axum::response::{IntoResponse, Response};
use http::header;

/// Only the console's own files and API. Trusted Types make the browser refuse to parse a string as markup.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

macro_rules! assets {
    ($($name:literal),* $(,)?) => { &[$(($name, include_str!(concat!("assets/", $name)))),*] };
}

/// The name and content of each file below `/console/`.
const ASSETS: &[(&str, &str)] = assets![
    "api.js",
    "app.js",
    "base.css",
    "completion.js",
    "datasets.js",
    "dom.js",
    "download.js",
    "editor.js",
    "format.js",
    "history.js",
    "icon.svg",
    "input.js",
    "live.js",
    "login.js",
    "nodes.js",
    "pages.css",
    "profile.js",
    "queries.js",
    "query.js",
    "results.js",
    "saved.js",
    "script.js",
    "sessions.js",
    "shapes.js",
    "snapshots.js",
    "stages.js",
    "table.js",
    "tables.js",
    "tasks.js",
    "usage.js",
    "values.js",
    "widgets.js",
];

/// From `build.rs`. A library that the build did not find is empty.
const LIBRARIES: &[(&str, &str)] = &[
    ("chart.js", include_str!(concat!(env!("OUT_DIR"), "/chart.js"))),
    ("codemirror.css", include_str!(concat!(env!("OUT_DIR"), "/codemirror.css"))),
    ("codemirror.js", include_str!(concat!(env!("OUT_DIR"), "/codemirror.js"))),
];

/// The page at `/`.
pub(crate) fn page() -> Response {
    respond("text/html; charset=utf-8", include_str!("assets/index.html"))
}

/// A file below `/console/`, if it exists.
pub(crate) fn asset(name: &str) -> Option<Response> {
    let &(_, content) = ASSETS.iter().chain(LIBRARIES).find(|(known, _)| *known == name)?;
    let content_type = match name.rsplit_once('.')?.1 {
        "css" => "text/css; charset=utf-8",
        "svg" => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    Some(respond(content_type, content))
}

fn respond(content_type: &'static str, content: &'static str) -> Response {
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        // With `no-referrer`, browsers may send `Origin: null`, which fails the check for cross-origin requests.
        (header::REFERRER_POLICY, "same-origin"),
        // The files change with the binary, under the same names.
        (header::CACHE_CONTROL, "no-cache"),
    ];
    (headers, content).into_response()
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    use super::*;

    #[test]
    fn every_file_is_served_and_nothing_else() {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/console/assets");
        for entry in fs::read_dir(folder).unwrap() {
            let name = entry.unwrap().file_name().into_string().unwrap();
            assert_eq!(asset(&name).is_some(), name != "index.html", "{name}");
        }
        assert!(asset("../mod.rs").is_none());
    }

    #[test]
    fn responses_have_their_type_and_the_policy() {
        for (response, content_type) in [
            (page(), "text/html; charset=utf-8"),
            (asset("app.js").unwrap(), "text/javascript; charset=utf-8"),
            (asset("base.css").unwrap(), "text/css; charset=utf-8"),
            (asset("icon.svg").unwrap(), "image/svg+xml"),
        ] {
            assert_eq!(response.headers()[header::CONTENT_TYPE], content_type);
            assert_eq!(response.headers()[header::CONTENT_SECURITY_POLICY], CONTENT_SECURITY_POLICY);
        }
    }

    /// Not every browser enforces Trusted Types.
    #[test]
    fn no_script_parses_text_as_markup_or_code() {
        for (name, content) in ASSETS.iter().chain(LIBRARIES) {
            for sink in ["innerHTML", "outerHTML", "insertAdjacentHTML", "document.write", "DOMParser", "eval("] {
                assert!(!content.contains(sink), "{name} uses {sink}");
            }
        }
    }
}
