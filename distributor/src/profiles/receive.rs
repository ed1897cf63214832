//! Receives the profiles of each protocol, within the memory budget. `docs/reference/writes.md` has their contracts.

use std::{
    cell::Cell,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
};

use bytes::Bytes;
use opentelemetry_proto::tonic::collector::profiles::v1development::{
    ExportProfilesPartialSuccess, ExportProfilesServiceRequest, ExportProfilesServiceResponse,
};
use sextant_model::ErrorClass;
use sextant_profiles::{Batch, Error, Limits, otlp};
use sextant_proto::WriteError;
use sextant_tables::profiles::table;

use crate::{Caller, Distributor, memory::Budget, otlp::Payload, table::TableWrite, usage::Reason};

/// Decodes a request of `push.v1` or Parca, in JSON if the flag is set.
pub(crate) type Decoder = fn(Bytes, bool, &Limits<'_>) -> Result<Batch, Error>;

/// The profiles of a request that were not stored.
pub(super) struct Rejected {
    count: usize,
    reasons: String,
}

impl Rejected {
    /// For protocols without partial success. Clients log the error and do not retry.
    pub(super) fn into_error(self) -> Result<(), WriteError> {
        if self.count == 0 {
            return Ok(());
        }
        let reason = format!("rejected profiles (any others are stored): {}", self.reasons);
        Err(WriteError::new(ErrorClass::BadRequest, reason))
    }
}

pub(super) fn undecodable(error: Error) -> WriteError {
    let class =
        if matches!(error, Error::TooLarge(_)) { ErrorClass::TooLarge } else { ErrorClass::BadRequest };
    WriteError::new(class, error.to_string())
}

/// Also returns the bytes that it charged.
fn otlp_request(
    payload: &Payload,
    budget: &Budget,
) -> Result<(ExportProfilesServiceRequest, usize), WriteError> {
    let (signal, message) = (payload.signal, payload.message(budget)?);
    if payload.is_json {
        return signal.decode_whole(&message, budget);
    }
    budget.charge(message.len())?;
    let upgraded = sextant_otlp::profiles::upgrade(&message)
        .map_err(|e| signal.malformed(format_args!("{} at byte {}", e.reason, e.at)))?;
    let (request, charged) = signal.decode_whole(upgraded.as_deref().unwrap_or(&message), budget)?;
    Ok((request, charged + message.len()))
}

impl Distributor {
    /// Handles a decompressed message of `push.v1` or Parca.
    pub(crate) async fn push_profiles(
        &self,
        caller: Caller<'_>,
        message: Bytes,
        is_json: bool,
        decoder: Decoder,
    ) -> Result<(), WriteError> {
        let tenant = caller.tenant;
        self.usage().received(tenant, message.len());
        let decode = move |limits: &Limits<'_>, _: &Budget| {
            decoder(message.clone(), is_json, limits).map_err(undecodable)
        };
        self.receive_profiles(caller, decode).await?.into_error()
    }

    /// Handles an OTLP request of either transport.
    pub(crate) async fn export_profiles(
        &self,
        caller: Caller<'_>,
        payload: Payload,
    ) -> Result<ExportProfilesServiceResponse, WriteError> {
        let decode = move |limits: &Limits<'_>, budget: &Budget| {
            let (request, charged) = otlp_request(&payload, budget)?;
            let batch = otlp::decode(&request, limits).map_err(undecodable);
            drop(request);
            budget.release(charged);
            batch
        };
        let Rejected { count, reasons } = self.receive_profiles(caller, decode).await?;
        let partial_success = (count > 0).then_some(ExportProfilesPartialSuccess {
            rejected_profiles: count as i64,
            error_message: reasons,
        });
        Ok(ExportProfilesServiceResponse { partial_success })
    }

    /// Stores the valid profiles of a request. `decode` runs again if it had to wait for memory.
    pub(super) async fn receive_profiles(
        &self,
        caller: Caller<'_>,
        decode: impl Fn(&Limits<'_>, &Budget) -> Result<Batch, WriteError> + Sync,
    ) -> Result<Rejected, WriteError> {
        let tenant = caller.tenant;
        let (bytes_max, now_ns) = (self.max_request_bytes(tenant), self.now_ms().saturating_mul(1_000_000));
        let malformed = &AtomicUsize::new(0);
        let encode = move |write: &mut TableWrite| {
            let (budget, charged) = (write.budget.clone(), Cell::new(0));
            let reserve = |bytes| budget.charge(bytes).map(|()| charged.set(charged.get() + bytes)).is_ok();
            let mut batch = decode(&Limits::reserving(bytes_max, &reserve), &budget)?;
            batch.profiles.iter_mut().for_each(|profile| profile.correct_time(now_ns));
            malformed.store(batch.rejected, Relaxed);
            write.reject(Reason::Invalid, batch.rejected as u64, batch.reason.iter().map(Error::to_string));
            write.add_profiles(&batch.profiles)?;
            drop(batch);
            budget.release(charged.get());
            Ok(())
        };
        let reasons = self.ingest_rows(caller, table(), encode).await?.reasons;
        // The malformed profiles share one reason.
        let count = reasons.len() + malformed.load(Relaxed).saturating_sub(1);
        Ok(Rejected { count, reasons: reasons.join("; ") })
    }
}
