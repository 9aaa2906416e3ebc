//! The files in `web`, inside the program.

use axum::{Router, http::header, routing::get};

/// Lists files with their paths in the browser.
macro_rules! embed {
    ($($name:literal),* $(,)?) => {
        &[$((concat!("/", $name), include_str!(concat!("../web/", $name)))),*]
    };
}

const INDEX: &str = include_str!("../web/index.html");

pub(crate) const FILES: &[(&str, &str)] = embed![
    "api.js",
    "dom.js",
    "dropping.js",
    "format.js",
    "icon.svg",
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
    "views/services.js",
    "views/settings.js",
    "views/share.js",
    "views/viewer.js",
    "views/welcome.js",
];

pub(crate) fn build_router() -> Router {
    let files = FILES.iter().copied().chain([("/", INDEX)]);
    files.fold(Router::new(), |router, (path, text)| {
        router.route(path, get(async move || ([(header::CONTENT_TYPE, find_media_type(path))], text)))
    })
}

fn find_media_type(path: &str) -> &'static str {
    match path.rsplit_once('.') {
        Some((_, "js")) => "text/javascript; charset=utf-8",
        Some((_, "css")) => "text/css; charset=utf-8",
        Some((_, "svg")) => "image/svg+xml",
        _ => "text/html; charset=utf-8",
    }
}
