//! Limits each tenant's samples, log bytes and table bytes per second, fairly between its clusters and namespaces (ADR 39).
//!
//! A request is accepted or rejected whole, so it counts for one place, even if it has rows of several.

mod exchange;
#[cfg(test)]
mod tests;

use hashbrown::HashMap;
use parking_lot::Mutex;
use sextant_model::TenantId;
use sextant_proto::{ErrorClass, TenantLimits, WriteError};
use sextant_shares::{Bucket, Place};

use self::exchange::Unreported;
use crate::RequestError;

/// How often idle buckets are dropped.
const SWEEP_EVERY_MS: u64 = 60_000;
const RETRY_AFTER_S_MAX: f64 = 3600.0;

/// What a request counts against a limit.
#[derive(Clone, Copy)]
pub(crate) enum Cost {
    Samples(u64),
    Logs {
        lines: u64,
        bytes: u64,
    },
    /// A further part of a request that is already admitted. It is never rejected.
    MoreLogs {
        bytes: u64,
    },
    Table {
        name: &'static str,
        bytes: u64,
    },
}

/// The buckets of the tenants that have a limit and have written lately.
#[derive(Default)]
pub(crate) struct Rates(Mutex<State>);

#[derive(Default)]
struct State {
    /// By `TENANT/SIGNAL`.
    buckets: HashMap<String, Bucket>,
    /// Set if the limits apply to all distributors together.
    unreported: Option<Unreported>,
    swept_ms: i64,
}

impl Rates {
    /// Admits a request or rejects it. `place` is called only if the tenant has a limit.
    pub(crate) fn take(
        &self,
        tenant: &TenantId,
        limits: &TenantLimits,
        cost: Cost,
        place: impl FnOnce() -> Place,
        now_ms: i64,
    ) -> Result<(), WriteError> {
        let (signal, amount, rate, burst) = match cost {
            Cost::Samples(samples) => ("metrics", samples, limits.ingestion_rate, limits.ingestion_burst),
            Cost::Logs { bytes, .. } | Cost::MoreLogs { bytes } => {
                ("logs", bytes, limits.log_ingestion_rate, limits.log_ingestion_burst)
            }
            Cost::Table { name, bytes } => {
                (name, bytes, limits.table_ingestion_rate, limits.table_ingestion_burst)
            }
        };
        if rate <= 0.0 {
            return Ok(());
        }
        let burst = if burst == 0 { rate } else { burst as f64 };
        let (key, place) = (format!("{}/{signal}", tenant.as_str()), place());
        let mut state = self.0.lock();
        let bucket = state.bucket(&key, rate, now_ms);
        if let Err(wait_s) = bucket.take(place, amount as f64, burst) {
            match cost.rejection(rate, burst as u64, wait_s.ceil().clamp(1.0, RETRY_AFTER_S_MAX) as u32) {
                Some(error) => return Err(error),
                None => bucket.owe(place, amount as f64),
            }
        }
        if let Some(unreported) = &mut state.unreported {
            unreported.add(key, rate, place, amount);
        }
        Ok(())
    }
}

impl State {
    fn bucket(&mut self, key: &str, rate: f64, now_ms: i64) -> &mut Bucket {
        if now_ms.abs_diff(self.swept_ms) >= SWEEP_EVERY_MS {
            self.swept_ms = now_ms;
            self.buckets.retain(|_, bucket| {
                bucket.refill(bucket.rate(), now_ms);
                !bucket.is_idle()
            });
            if let Some(unreported) = &mut self.unreported {
                unreported.retain(|key| self.buckets.contains_key(key));
            }
        }
        let bucket = self.buckets.entry_ref(key).or_insert_with(|| Bucket::new(rate, now_ms));
        bucket.refill(rate, now_ms);
        bucket
    }
}

impl Cost {
    fn rejection(self, rate: f64, burst: u64, retry_after_s: u32) -> Option<WriteError> {
        Some(match self {
            Self::Samples(samples) => RequestError::Rate { rate, burst, samples, retry_after_s }.into(),
            Self::Logs { lines, bytes } => {
                RequestError::LogRate { rate, burst, lines, bytes, retry_after_s }.into()
            }
            Self::MoreLogs { .. } => return None,
            Self::Table { name, bytes } => {
                let reason = format!(
                    "limit table_ingestion_rate ({rate} bytes/s, burst {burst}) exceeded by {bytes} bytes of {name}; raise it with \
                     limits keys table_ingestion_rate and table_ingestion_burst"
                );
                let mut error = WriteError::new(ErrorClass::TooManyRequests, reason);
                error.retry_after_s = Some(retry_after_s);
                error
            }
        })
    }
}
