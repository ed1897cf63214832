//! HTTP responses to log writes.

use sextant_proto::{LogWriteSummary, WriteError};

use crate::refusal::{REJECTED_ROWS, retry_headers};

/// The HTTP response to a log write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogAnswer {
    /// The HTTP status.
    pub status: u16,
    /// Headers.
    pub headers: Vec<(&'static str, String)>,
    /// The body, which may be empty.
    pub body: String,
}

impl LogAnswer {
    /// A response without a body.
    pub(crate) fn empty(status: u16) -> Self {
        Self { status, headers: Vec::new(), body: String::new() }
    }

    /// A plain text response.
    pub(crate) fn text(status: u16, body: String) -> Self {
        let headers = vec![("Content-Type", "text/plain; charset=utf-8".to_owned())];
        Self { status, headers, body }
    }

    /// A JSON response.
    pub(crate) fn json(status: u16, body: String) -> Self {
        Self { status, headers: vec![("Content-Type", "application/json".to_owned())], body }
    }

    pub(crate) fn retry_after(mut self, seconds: Option<u32>) -> Self {
        self.headers.extend(seconds.map(|s| ("Retry-After", s.to_string())));
        self
    }

    /// Responds with `success` if everything was stored, otherwise with 400 and one reason per line.
    pub(crate) fn of_summary(summary: &LogWriteSummary, success: u16) -> Self {
        if summary.refused.is_empty() {
            return Self::empty(success);
        }
        let mut body = String::new();
        for refused in &summary.refused {
            body.push_str(&refused.reason);
            body.push('\n');
        }
        if summary.refused_lines > 1 {
            let (refused, stored) = (summary.refused_lines, summary.lines);
            body.push_str(&format!("{refused} lines refused in all, {stored} stored\n"));
        }
        Self::text(REJECTED_ROWS.http(), body)
    }

    /// The response to a request that failed as a whole.
    pub(crate) fn of_error(e: &WriteError) -> Self {
        let mut answer = Self::text(e.class.http(), format!("{}\n", e.reason));
        answer.headers.extend(retry_headers(e));
        answer
    }
}
