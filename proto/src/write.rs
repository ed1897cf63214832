//! A decoded write of any protocol, as passed to the distributor by OTLP, remote write 2.0, the agent and tests.

use async_trait::async_trait;
use sextant_model::{ErrorClass, Exemplar, HistogramSample, Labels, MetricMetadata, Sample, ScopedTenant};

use crate::WriteFence;

/// Whether a series' samples are running totals or increments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Hash)]
pub enum Temporality {
    /// Samples are stored as received.
    #[default]
    Cumulative,
    /// Samples are increments; the ingester adds them up (OTLP delta sums and histograms).
    Delta,
}

/// Says `false` on every 429, which tells agents of 0.5.0 that a retry can succeed.
pub const LASTING_LIMIT_HEADER: &str = "x-sextant-lasting-limit";

/// The data written to one series.
#[derive(Clone, Debug, Default)]
pub struct SeriesWrite {
    /// The series.
    pub labels: Labels,
    /// Float samples, in any order.
    pub samples: Vec<Sample>,
    /// Native histograms, in any order.
    pub histograms: Vec<HistogramSample>,
    /// Exemplars.
    pub exemplars: Vec<Exemplar>,
    /// The metric family's metadata, if the sender provides it.
    pub metadata: Option<MetricMetadata>,
    /// Running totals or increments.
    pub temporality: Temporality,
}

/// One request's series, and metadata by metric family name.
#[derive(Clone, Debug, Default)]
pub struct WriteRequest {
    /// The series. The same labels may occur more than once.
    pub series: Vec<SeriesWrite>,
    /// Metadata that is not tied to a series of the request.
    pub metadata: Vec<(String, MetricMetadata)>,
    /// Identifies the request's content, so that a retry is applied once; `None` computes it from the content.
    pub write_id: Option<u128>,
}

/// A series, or some of its samples, that was rejected while the rest was stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedSeries {
    /// The series' labels as a string, truncated if very long.
    pub series: String,
    /// The reason. For a limit, it includes the limit's name, value and key.
    pub reason: String,
    /// [`ErrorClass::BadRequest`] or [`ErrorClass::TooManyRequests`].
    pub class: ErrorClass,
}

/// The outcome of a write. Everything that was not rejected is durable.
#[derive(Clone, Debug, Default)]
pub struct WriteSummary {
    /// Float samples stored. A retried write counts as stored.
    pub samples: u64,
    /// Histograms stored.
    pub histograms: u64,
    /// Exemplars stored.
    pub exemplars: u64,
    /// The first hundred rejections. See `refused_samples` for the total.
    pub refused: Vec<RefusedSeries>,
    /// The number of rejected samples, histograms and exemplars.
    pub refused_samples: u64,
}

/// Why a whole write failed. Nothing is acknowledged, but parts may be durable. Retrying is safe.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{reason}")]
pub struct WriteError {
    /// The error class, which tells the sender how to react.
    pub class: ErrorClass,
    /// The reason. For a limit, it includes the limit's name, value and key.
    pub reason: String,
    /// Seconds to wait before a retry, for retryable classes.
    pub retry_after_s: Option<u32>,
}

impl WriteError {
    /// Creates an error of a class.
    pub fn new(class: ErrorClass, reason: impl Into<String>) -> Self {
        let retry_after_s = match class {
            ErrorClass::TooManyRequests | ErrorClass::Unavailable => Some(1),
            _ => None,
        };
        Self { class, reason: reason.into(), retry_after_s }
    }
}

/// Accepts decoded writes. Implemented by the distributor; called by the agent and by receivers.
#[async_trait]
pub trait WriteSink: Send + Sync + 'static {
    /// Returns once all accepted data is on disk on a majority of replicas.
    async fn write(&self, tenant: &ScopedTenant, request: WriteRequest) -> Result<WriteSummary, WriteError>;

    /// Like [`Self::write`], but stores nothing after the tenant's deletion. The default ignores the fence, so a wrapper
    /// must pass it on, and a sink without shards should call [`WriteFence::check`].
    async fn write_fenced(
        &self,
        tenant: &ScopedTenant,
        request: WriteRequest,
        fence: &WriteFence,
    ) -> Result<WriteSummary, WriteError> {
        let _ = fence;
        self.write(tenant, request).await
    }
}
