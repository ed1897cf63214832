//! Receives the control plane and audit logs of EKS, GKE and AKS (`docs/collect/managed-control-planes.md`).
//!
//! Providers retry whatever is not acknowledged. So a record that can never be stored is counted and acknowledged, and a record's rows
//! depend only on the record and the request's options, which lets storage drop a retry through any distributor.
//! A record with neither a time nor an id is the exception: only the same distributor recognises its retry.

mod azure;
mod firehose;
mod gke_audit;
mod json;
mod options;
mod pubsub;
mod sink;

use bytes::Bytes;
use http::{HeaderMap, header::CONTENT_ENCODING};
use sextant_history::write_rows;
use sextant_kubernetes::{HashKey, Redactor};
use sextant_model::ErrorClass;
use sextant_proto::WriteError;
use sextant_runtime::fault;
use sextant_tables::kubernetes::audit_writes;

pub(crate) use self::options::Options;
use self::sink::{Sink, Writes};
use super::{Intake, decoded, fuzz_intake};
use crate::{
    Caller, Distributor,
    body::{EVERY_ENCODING, Encoding, decompress_within, text_of},
    memory::Budget,
    table::unencodable,
    usage::Reason,
};

const WARNINGS_MAX: usize = 10;
/// Firehose's records are compressed one by one. They are stored in parts of this size, so that a full batch fits in memory.
const PART_BYTES: usize = 4 << 20;
/// All decompressed records of a request, as a multiple of `max_request_bytes`.
const EXPANSION_MAX: usize = 32;

#[derive(Clone, Copy)]
pub(crate) enum Provider {
    Firehose,
    PubSub,
    Azure,
}

/// What a response reports.
#[derive(Clone, Default)]
pub(crate) struct Receipt {
    /// From the body of a Firehose request.
    pub request_id: String,
    pub rejected: u64,
    pub warnings: Vec<String>,
}

fn invalid(reason: impl Into<String>) -> WriteError {
    WriteError::new(ErrorClass::BadRequest, reason)
}

/// One request.
pub(crate) struct Delivery<'a> {
    pub distributor: &'a Distributor,
    pub redactor: &'a Redactor,
    pub caller: Caller<'a>,
    pub options: &'a Options,
    pub receipt: &'a mut Receipt,
    /// Fails the request once all else is stored. A provider reads no partial success, and backs up only what fails.
    pub over_limit: Option<WriteError>,
}

impl Delivery<'_> {
    /// Returns once every valid record is durable.
    pub(crate) async fn store(
        mut self,
        provider: Provider,
        headers: &HeaderMap,
        body: Bytes,
    ) -> Result<(), WriteError> {
        let (distributor, tenant) = (self.distributor, self.caller.tenant);
        distributor.usage().received(tenant, body.len());
        let decode = |budget: &Budget| {
            let encoding = Encoding::of(text_of(headers, CONTENT_ENCODING), EVERY_ENCODING)?;
            decompress_within(encoding, body.clone(), distributor.max_request_bytes(tenant), budget)
        };
        let (raw, _budget) =
            distributor.admit(decode).await.inspect_err(|e| distributor.usage().failed(tenant, e))?;
        match provider {
            Provider::Firehose => self.store_batch(&raw).await?,
            Provider::PubSub => self.store_part(true, |sink| pubsub::read(&raw, headers, sink)).await?,
            Provider::Azure => self.store_part(true, |sink| azure::read(&raw, sink)).await?,
        }
        self.over_limit.map_or(Ok(()), Err)
    }

    async fn store_batch(&mut self, body: &[u8]) -> Result<(), WriteError> {
        let (distributor, tenant) = (self.distributor, self.caller.tenant);
        let batch = firehose::Batch::parse(body, &mut self.receipt.request_id);
        let batch = batch.inspect_err(|e| distributor.usage().failed(tenant, e))?;
        let (mut next, mut total_bytes) = (0, 0);
        while next < batch.len() {
            // Not 413, at which Firehose drops the batch without a backup.
            if total_bytes / EXPANSION_MAX > distributor.max_request_bytes(tenant) {
                return Err(invalid(format!(
                    "the records expand to more than {EXPANSION_MAX} times max_request_bytes; lower Firehose's buffer size"
                )));
            }
            let (end, bytes) = self.store_part(next == 0, |sink| batch.read(next, PART_BYTES, sink)).await?;
            (next, total_bytes) = (end, total_bytes + bytes);
            // A part without valid lines awaits nothing.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// The rate limit admits a request by its first part, and the others leave a debt. Otherwise no retry might ever reach the last.
    async fn store_part<T: Send>(
        &mut self,
        is_first: bool,
        read: impl Fn(&mut Sink<'_>) -> Result<T, WriteError> + Sync,
    ) -> Result<T, WriteError> {
        let Self { distributor, redactor, caller, options, .. } = *self;
        let decode = |intake: &mut Intake| -> Result<(T, Writes), WriteError> {
            intake.demand.has_begun = !is_first;
            let mut sink = Sink::new(intake, redactor, options)?;
            Ok((read(&mut sink)?, sink.finish()))
        };
        let (sent, intake, (value, writes)) = Box::pin(distributor.ingest_lines(caller, decode)).await?;
        self.receipt.rejected += sent.summary.refused_lines;
        let reasons = Vec::from_iter(sent.summary.refused.into_iter().map(|refused| refused.reason));
        for (reason, _) in intake.rejected.with_total(sent.summary.refused_lines) {
            let is_only_flood = reason == Reason::RateLimit && sent.summary.lines == 0;
            if reason == Reason::StreamLimit || is_only_flood {
                let shown = reasons[..reasons.len().min(WARNINGS_MAX)].join("; ");
                self.over_limit = Some(WriteError::new(ErrorClass::TooManyRequests, shown));
            }
        }
        self.receipt.warnings.extend(reasons);
        fault::hit("distributor.cloud_lines")
            .map_err(|e| WriteError::new(ErrorClass::Unavailable, e.to_string()))?;
        for (cluster, writes) in writes {
            if cluster.is_empty() {
                self.receipt.warnings.push(
                    "audit events without a cluster cannot fill audit_user; add ?cluster=NAME to the URL"
                        .into(),
                );
                continue;
            }
            let rows = write_rows(&cluster, &writes).map_err(unencodable)?;
            self.receipt
                .warnings
                .extend(distributor.write_table(caller.tenant, audit_writes(), rows).await?.reasons);
        }
        self.receipt.warnings.truncate(WARNINGS_MAX);
        Ok(value)
    }
}

/// Fuzz target: reads the input as a request of each provider, as a Firehose record, and as options.
#[doc(hidden)]
pub fn fuzz_cloud(data: &[u8]) {
    let redactor = Redactor::new(HashKey::none(), Default::default());
    let _ = Options::parse(&decoded(data), None);
    let options = Options::parse("", Some(data)).unwrap_or_default();
    fuzz_intake(|intake| {
        let Ok(mut sink) = Sink::new(intake, &redactor, &options) else { return };
        let _ = pubsub::read(data, &HeaderMap::new(), &mut sink);
        let _ = azure::read(data, &mut sink);
        let _ = firehose::Batch::parse(data, &mut String::new())
            .and_then(|batch| batch.read(0, PART_BYTES, &mut sink));
        firehose::Batch::default().read_text(0, &decoded(data), &mut sink);
        sink.finish();
    });
}
