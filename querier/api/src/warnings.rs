//! Warnings in headers, for the results of SQL, which have no other place for them.

use axum::http::{HeaderMap, header::WARNING};

pub(crate) fn headers(warnings: &[String]) -> HeaderMap {
    // gRPC allows only printable ASCII.
    let printable = |text: &str| text.replace(|c| !matches!(c, ' '..='~') || matches!(c, '"' | '\\'), "?");
    warnings
        .iter()
        .filter_map(|text| Some((WARNING, format!("199 - \"{}\"", printable(text)).try_into().ok()?)))
        .collect()
}
