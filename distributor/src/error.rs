//! Errors that reject a whole request, classified by how the client should react.

use sextant_model::ErrorClass;
use sextant_proto::WriteError;

/// Why a request was rejected before any of it was sent to a shard.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum RequestError {
    /// A content type that is not remote write.
    #[error(
        "content type {0:?} is not accepted; expected application/x-protobuf, with proto=prometheus.WriteRequest \
         or proto=io.prometheus.write.v2.Request"
    )]
    ContentType(String),
    /// The content type names a protobuf message that is not remote write.
    #[error(
        "got {content_type} content type; unknown type for remote write protobuf message {message}, supported: \
         prometheus.WriteRequest, io.prometheus.write.v2.Request"
    )]
    Message {
        /// The whole header.
        content_type: String,
        /// Its `proto` parameter.
        message: String,
    },
    /// A content encoding other than snappy.
    #[error("{0} encoding (compression) is not accepted by this server; only snappy is acceptable")]
    ContentEncoding(String),
    /// The body is not a snappy block.
    #[error("body is not a snappy block: {0}")]
    Snappy(String),
    /// The body or its declared decompressed size is too large.
    #[error(
        "limit max_request_bytes ({limit}) exceeded by a request of {size} bytes; raise it with limits key \
         max_request_bytes"
    )]
    TooLarge {
        /// Bytes, as sent or as declared after decompression.
        size: u64,
        /// The tenant's limit.
        limit: u64,
    },
    /// The process has not discovered the cluster's shards yet.
    #[error("no ingester has been discovered yet; retry the request")]
    NoShards,
    /// The request is within the size limit but has too many items.
    #[error(
        "a request may hold at most {limit} series, samples, histograms and exemplars; send smaller requests"
    )]
    TooManyItems {
        /// The maximum number of items.
        limit: usize,
    },
    /// Repeated symbols expand to more label bytes than a request may have.
    #[error(
        "limit max_request_bytes ({limit}) exceeded by the labels of a request's series; raise it with limits key \
         max_request_bytes"
    )]
    TooManyLabelBytes {
        /// The tenant's limit.
        limit: u64,
    },
    /// The body is not a valid protobuf message of the expected type.
    #[error("malformed {message}: {reason} at byte {at}")]
    Protobuf {
        /// The message's name.
        message: &'static str,
        /// What is wrong.
        reason: &'static str,
        /// Byte offset in the decompressed body.
        at: usize,
    },
    /// The tenant exceeded its sample rate limit.
    #[error(
        "limit ingestion_rate ({rate} samples/s, burst {burst}) exceeded by a request of {samples} samples; raise it \
         with limits keys ingestion_rate and ingestion_burst"
    )]
    Rate {
        /// Samples per second.
        rate: f64,
        /// Burst size in samples.
        burst: u64,
        /// Samples in the request.
        samples: u64,
        /// Seconds until the request would be accepted.
        retry_after_s: u32,
    },
    /// The tenant exceeded its log rate limit.
    #[error(
        "ingestion rate limit exceeded (limit: {rate} bytes/sec, burst {burst}) while attempting to ingest '{lines}' lines \
         totaling '{bytes}' bytes; raise it with limits keys log_ingestion_rate and log_ingestion_burst"
    )]
    LogRate {
        /// Bytes per second.
        rate: f64,
        /// Burst size in bytes.
        burst: u64,
        /// Lines in the request.
        lines: u64,
        /// Size of the lines and their metadata in bytes.
        bytes: u64,
        /// Seconds until the request would be accepted.
        retry_after_s: u32,
    },
    /// A log request has too many streams.
    #[error("a request may hold at most {limit} streams; send smaller requests")]
    TooManyStreams {
        /// The maximum number of streams.
        limit: usize,
    },
}

impl RequestError {
    /// The error class, which tells the client how to react.
    pub fn class(&self) -> ErrorClass {
        match self {
            Self::ContentType(_) | Self::Message { .. } | Self::ContentEncoding(_) => {
                ErrorClass::UnsupportedMediaType
            }
            Self::Snappy(_) | Self::Protobuf { .. } => ErrorClass::BadRequest,
            Self::TooLarge { .. }
            | Self::TooManyItems { .. }
            | Self::TooManyLabelBytes { .. }
            | Self::TooManyStreams { .. } => ErrorClass::TooLarge,
            Self::Rate { .. } | Self::LogRate { .. } => ErrorClass::TooManyRequests,
            Self::NoShards => ErrorClass::Unavailable,
        }
    }
}

impl From<RequestError> for WriteError {
    fn from(e: RequestError) -> Self {
        let mut out = WriteError::new(e.class(), e.to_string());
        if let RequestError::Rate { retry_after_s, .. } | RequestError::LogRate { retry_after_s, .. } = e {
            out.retry_after_s = Some(retry_after_s);
        }
        out
    }
}
