//! The files in `web`, inside the program.

use axum::{Extension, Router, http::header, routing::get};
use sha2::{Digest, Sha256};

/// Lists files with their paths in the browser.
macro_rules! embed {
    ($($name:literal),* $(,)?) => {
        &[$((concat!("/", $name), include_str!(concat!("../web/", $name)))),*]
    };
}

const INDEX: &str = include_str!("../web/index.html");
/// Runs before all other scripts. The page installs no service worker, so one that is there belongs to another user, and could replace them.
const INLINE_SCRIPT: &str = "if (navigator.serviceWorker?.controller) { document.querySelector('meta[name=pass]').remove(); \
    navigator.serviceWorker.getRegistration().then(it => it?.unregister()).then(() => location.reload()); stop(); }";

pub(crate) const FILES: &[(&str, &str)] = embed![
    "albums.js",
    "api.js",
    "dom.js",
    "dropping.js",
    "format.js",
    "icon.svg",
    "lanes.js",
    "main.js",
    "media.js",
    "places.js",
    "seen.js",
    "state.js",
    "style.css",
    "texts.js",
    "widgets.js",
    "views/chooser.js",
    "views/circle.js",
    "views/circles.js",
    "views/downloads.js",
    "views/drafts.js",
    "views/folder.js",
    "views/friends.js",
    "views/headline.js",
    "views/invite.js",
    "views/items.js",
    "views/links.js",
    "views/look.js",
    "views/recovery.js",
    "views/services.js",
    "views/settings.js",
    "views/share.js",
    "views/viewer.js",
    "views/welcome.js",
];

/// Marks the only answers that a browser may store. They are the page's own files, which tell nothing about its user.
#[derive(Clone, Copy)]
pub(crate) struct Immutable;

/// The page loads its files from a path that is new in each run. Another user may have filled the browser's cache for all others.
pub(crate) fn build_router(run: &str) -> Router {
    FILES.iter().copied().fold(Router::new(), |router, (path, text)| {
        let send = move || ([(header::CONTENT_TYPE, find_media_type(path))], text);
        let of_this_run = get(async move || (Extension(Immutable), send()));
        router.route(path, get(async move || send())).route(&format!("/{run}{path}"), of_this_run)
    })
}

pub(crate) fn write_index(run: &str, pass: &str) -> String {
    // Otherwise, the browser learns of each module only from the one that imports it.
    let modules = FILES.iter().map(|(path, _)| path).filter(|path| path.ends_with(".js"));
    let preloads: String = modules.map(|path| format!(r#"<link rel="modulepreload" href="/{run}{path}">"#)).collect();
    INDEX
        .replace("{preloads}", &preloads)
        .replace("{run}", run)
        .replace("{pass}", pass)
        .replace("{check}", INLINE_SCRIPT)
}

/// Names the inline script in a content security policy.
pub(crate) fn hash_inline_script() -> String {
    format!("sha256-{}", data_encoding::BASE64.encode(&Sha256::digest(INLINE_SCRIPT)))
}

fn find_media_type(path: &str) -> &'static str {
    match path.rsplit_once('.') {
        Some((_, "js")) => "text/javascript; charset=utf-8",
        Some((_, "css")) => "text/css; charset=utf-8",
        Some((_, "svg")) => "image/svg+xml",
        _ => "text/html; charset=utf-8",
    }
}
