//! Decoded log lines of any protocol, as passed to the distributor by receivers, the agent and tests.

use std::borrow::Cow;

use async_trait::async_trait;
use sextant_model::{Labels, ScopedTenant};

use crate::WriteError;
use sextant_model::ErrorClass;

/// One request's lines. Strings borrow from the request body unless they had to be modified.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LogWriteRequest<'a> {
    /// The streams. The same labels may occur more than once.
    pub streams: Vec<LogStreamWrite<'a>>,
}

/// The lines written to one stream.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LogStreamWrite<'a> {
    /// The stream.
    pub labels: Labels,
    /// Its lines, in any order.
    pub entries: Vec<LogEntryWrite<'a>>,
}

/// One line.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LogEntryWrite<'a> {
    /// Nanoseconds since the Unix epoch.
    pub timestamp_ns: i64,
    /// The text, without a line terminator.
    pub line: Cow<'a, str>,
    /// Structured metadata, as name-value pairs in any order. For duplicate names, the first wins.
    pub metadata: Vec<(Cow<'a, str>, Cow<'a, str>)>,
}

/// Lines that were rejected while others were stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedLines {
    /// The stream's labels as a string, truncated if very long.
    pub stream: String,
    /// The reason. For a limit, it includes the limit's name, value and key.
    pub reason: String,
    /// [`ErrorClass::BadRequest`], [`ErrorClass::TooLarge`] or [`ErrorClass::TooManyRequests`].
    pub class: ErrorClass,
}

/// The outcome of a write. Every line that was not rejected is durable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogWriteSummary {
    /// Lines stored. A retried write counts as stored.
    pub lines: u64,
    /// The total size of their text, in bytes.
    pub bytes: u64,
    /// The first hundred rejections. See `refused_lines` for the total.
    pub refused: Vec<RefusedLines>,
    /// The number of rejected lines.
    pub refused_lines: u64,
}

/// Accepts decoded lines. Implemented by the distributor; called by receivers and the agent.
#[async_trait]
pub trait LogSink: Send + Sync + 'static {
    /// Returns once every accepted line is on disk on a majority of replicas.
    async fn write_logs(
        &self,
        tenant: &ScopedTenant,
        request: LogWriteRequest<'_>,
    ) -> Result<LogWriteSummary, WriteError>;
}
