//! Builds responses in the formats that Prometheus and Loki clients expect.

use std::fmt::Write;

use axum::{
    body::Body,
    http::{HeaderName, HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use sextant_model::ErrorClass;

fn status(code: u16) -> StatusCode {
    StatusCode::from_u16(code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

/// An error in the Prometheus API's JSON format.
pub fn error(class: ErrorClass, message: &str) -> Response {
    let mut body = format!("{{\"status\":\"error\",\"errorType\":\"{}\",\"error\":", class.prometheus());
    push_string(&mut body, message);
    body.push('}');
    (status(class.http()), [(header::CONTENT_TYPE, "application/json")], body).into_response()
}

/// A temporary redirect. Unlike axum's, it takes a target with the raw UTF-8 that `curl` sends.
pub fn redirect(target: &str) -> Response {
    (StatusCode::TEMPORARY_REDIRECT, [(header::LOCATION, target.as_bytes())]).into_response()
}

/// An error as a line of text.
pub fn plain_error(class: ErrorClass, message: &str) -> Response {
    plain(status(class.http()), message)
}

/// A line of text, as Go's `http.Error` sends it.
pub fn plain(status: StatusCode, text: &str) -> Response {
    let mut response = Response::new(Body::from(format!("{text}\n")));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// The handler for unknown paths.
pub async fn not_found() -> Response {
    plain(StatusCode::NOT_FOUND, "404 page not found")
}

/// A response from a receiver's status, headers and body.
pub fn from_parts(
    code: u16,
    headers: impl IntoIterator<Item = (impl TryInto<HeaderName>, impl TryInto<HeaderValue>)>,
    body: impl Into<Body>,
) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status(code);
    for (name, value) in headers {
        if let (Ok(name), Ok(value)) = (name.try_into(), value.try_into()) {
            response.headers_mut().insert::<HeaderName>(name, value);
        }
    }
    response
}

/// Appends a JSON string.
pub fn push_string(out: &mut String, s: &str) {
    out.push('"');
    // Almost no string needs escapes. Without an early exit, this compiles to a few vector instructions.
    let is_plain = s.bytes().fold(true, |plain, b| plain & (b >= b' ') & (b != b'"') & (b != b'\\'));
    if is_plain {
        out.push_str(s);
        out.push('"');
        return;
    }
    let mut plain = 0;
    for (i, b) in s.bytes().enumerate() {
        let escape = match b {
            b'"' => "\\\"",
            b'\\' => "\\\\",
            b'\n' => "\\n",
            b'\r' => "\\r",
            b'\t' => "\\t",
            0..=0x1f => "",
            _ => continue,
        };
        out.push_str(&s[plain..i]);
        if escape.is_empty() {
            let _ = write!(out, "\\u{b:04x}");
        } else {
            out.push_str(escape);
        }
        plain = i + 1;
    }
    out.push_str(&s[plain..]);
    out.push('"');
}
