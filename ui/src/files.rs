//! The embedded files, with validators, compression and security headers.

use std::{
    collections::HashMap,
    io::Read,
    sync::{LazyLock, OnceLock},
};

use axum::{
    http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use flate2::{Compression, read::GzEncoder};
use include_dir::{Dir, include_dir};
use xxhash_rust::xxh3::xxh3_64;

static DIRECTORY: Dir<'_> = include_dir!("$CARGO_MANIFEST_DIR/dist/assets");
const PAGE: &str = include_str!("../dist/index.html");

const HEADERS: [(&str, &str); 7] = [
    ("content-security-policy", include_str!("../csp.txt").trim_ascii()),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    // URLs hold queries. With `no-referrer`, some browsers would send `Origin: null` with the UI's own requests.
    ("referrer-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    // The names stay the same from one release to the next, so every use is revalidated.
    ("cache-control", "no-cache"),
    ("vary", "accept, accept-encoding"),
];

struct Asset {
    content: &'static [u8],
    etag: String,
    /// Compressed on first use.
    gzip: OnceLock<Option<Vec<u8>>>,
}

static ASSETS: LazyLock<HashMap<&'static str, Asset>> = LazyLock::new(|| {
    let asset = |content| Asset { content, etag: etag(content), gzip: OnceLock::new() };
    DIRECTORY.files().filter_map(|file| Some((file.path().to_str()?, asset(file.contents())))).collect()
});

/// Weak, because it also stands for the compressed form.
fn etag(content: &[u8]) -> String {
    format!("W/\"{:016x}\"", xxh3_64(content))
}

/// The one HTML page, with its links made relative to `path`.
pub(crate) fn page(path: &str, request: &HeaderMap) -> Response {
    let up = "../".repeat(path.matches('/').count().saturating_sub(1));
    let html = PAGE.replace("\"./assets/", &format!("\"./{up}ui/assets/"));
    conditional(request, &etag(html.as_bytes()), || {
        ([(header::CONTENT_TYPE, "text/html; charset=utf-8")], html).into_response()
    })
}

pub(crate) fn asset(name: &str, request: &HeaderMap) -> Response {
    let Some(asset) = ASSETS.get(name) else {
        return (StatusCode::NOT_FOUND, "the web UI has no such file").into_response();
    };
    let kind = match name.rsplit('.').next() {
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        Some("woff2") => "font/woff2",
        _ => "text/plain; charset=utf-8",
    };
    let wants_gzip =
        kind != "font/woff2" && items(request, header::ACCEPT_ENCODING).any(|item| item == "gzip");
    conditional(request, &asset.etag, || {
        let kind = [(header::CONTENT_TYPE, kind)];
        match wants_gzip.then(|| asset.gzip.get_or_init(|| compress(asset.content)).as_deref()).flatten() {
            Some(gzip) => (kind, [(header::CONTENT_ENCODING, "gzip")], gzip).into_response(),
            None => (kind, asset.content).into_response(),
        }
    })
}

fn compress(content: &[u8]) -> Option<Vec<u8>> {
    let mut compressed = Vec::new();
    GzEncoder::new(content, Compression::default()).read_to_end(&mut compressed).ok()?;
    Some(compressed)
}

fn items(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let lists = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
    lists.flat_map(|list| list.split(',')).map(str::trim)
}

fn conditional(request: &HeaderMap, etag: &str, full: impl FnOnce() -> Response) -> Response {
    let opaque = etag.trim_start_matches("W/");
    let is_fresh =
        items(request, header::IF_NONE_MATCH).any(|tag| tag == "*" || tag.trim_start_matches("W/") == opaque);
    let mut response = if is_fresh { StatusCode::NOT_MODIFIED.into_response() } else { full() };
    for (name, value) in HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    ([(header::ETAG, etag)], response).into_response()
}
