//! `If-Match` and `If-None-Match`, with which a client changes a group only if nobody else has.

use axum::{
    http::{HeaderMap, HeaderName, StatusCode, header},
    response::Response,
};
use sextant_kv::Table;
use sextant_server::plain;
use xxhash_rust::xxh3::xxh3_128;

use crate::{keys, messages::Definition};

/// It depends only on the content, so it is the same on every process and after a restore.
fn version(group: &Definition) -> String {
    format!("{:032x}", xxh3_128(group.text().as_bytes()))
}

pub(super) fn etag(group: &Definition) -> String {
    format!("\"{}\"", version(group))
}

pub(super) fn are_present(headers: &HeaderMap) -> bool {
    headers.contains_key(header::IF_MATCH) || headers.contains_key(header::IF_NONE_MATCH)
}

/// The response if a precondition fails for the group at `key`. Call it in the transaction that writes that key.
pub(super) fn refusal(headers: &HeaderMap, table: &Table, key: &str) -> Option<Response> {
    if !are_present(headers) {
        return None;
    }
    let current = keys::read(table, key).as_ref().map(version);
    let names_current = |name| current.as_ref().is_some_and(|version| names(headers, name, version));
    let reason = if headers.contains_key(header::IF_MATCH) && !names_current(header::IF_MATCH) {
        "If-Match is not the group's ETag, so it has been changed or deleted; read it again"
    } else if names_current(header::IF_NONE_MATCH) {
        "the group exists, and If-None-Match excludes it"
    } else {
        return None;
    };
    Some(plain(StatusCode::PRECONDITION_FAILED, reason))
}

/// A proxy that compresses a response may mark its tag as weak, or add the encoding to it. The version is still the same.
fn names(headers: &HeaderMap, name: HeaderName, version: &str) -> bool {
    let mut lists = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
    lists.any(|tags| tags == "*" || tags.contains(version))
}
