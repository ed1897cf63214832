//! Limits each tenant's samples, log bytes and table bytes per second, fairly between its teams, clusters and namespaces (ADR 39).

mod demand;
mod exchange;
mod queues;
mod samples;
#[cfg(test)]
mod tests;

use hashbrown::HashMap;
use parking_lot::Mutex;
use sextant_limits::TenantLimits;
use sextant_model::{ErrorClass, TenantId};
use sextant_proto::WriteError;
use sextant_shares::{Bucket, Request, Verdict};
use sextant_tables::{profiles, spans};

pub(crate) use self::{
    demand::Demand,
    queues::{QueueId, remote_address},
};
use self::{
    exchange::Unreported,
    queues::{Queues, Source},
};
use crate::RequestError;

/// How often idle buckets are dropped.
const SWEEP_EVERY_MS: u64 = 60_000;
const RETRY_AFTER_S_MAX: f64 = 3600.0;

/// One of a tenant's rate limits. A token is a sample, or else a byte.
#[derive(Clone, Copy)]
pub(crate) enum Limit {
    Samples,
    Logs,
    Table(&'static str),
}

/// The buckets of the tenants that have a limit and have written lately.
#[derive(Default)]
pub(crate) struct Rates(Mutex<State>);

#[derive(Default)]
struct State {
    /// By `TENANT/SIGNAL`.
    buckets: HashMap<String, Bucket>,
    /// By the same key. They outlast an idle bucket.
    queues: HashMap<String, Queues>,
    /// Set if the limits apply to all distributors together.
    unreported: Option<Unreported>,
    swept_ms: i64,
}

impl Rates {
    /// The tenant must have this limit.
    fn admit(
        &self,
        tenant: &TenantId,
        limits: &TenantLimits,
        limit: Limit,
        mut request: Request<'_>,
        source: Source,
        now_ms: i64,
    ) -> Verdict {
        let ((_, rate, burst), key) = (limit.of(limits), format!("{}/{}", tenant.as_str(), limit.signal()));
        let mut state = self.0.lock();
        if let Source::Remote(id) = source {
            request.may_shed &=
                state.queues.entry_ref(key.as_str()).or_default().is_shared(id, request.parts, now_ms);
        }
        let verdict = state.bucket(&key, rate, now_ms).admit(request, burst);
        if let Some(unreported) = &mut state.unreported {
            for (index, &(place, tokens)) in request.parts.iter().enumerate() {
                if verdict.accepts(index) {
                    unreported.add(key.clone(), rate, place, tokens as u64);
                }
            }
        }
        verdict
    }
}

impl State {
    fn bucket(&mut self, key: &str, rate: f64, now_ms: i64) -> &mut Bucket {
        if now_ms.abs_diff(self.swept_ms) >= SWEEP_EVERY_MS {
            self.swept_ms = now_ms;
            self.queues.retain(|_, queues| queues.sweep(now_ms));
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

impl Limit {
    fn signal(self) -> &'static str {
        match self {
            Self::Samples => "metrics",
            Self::Logs => "logs",
            Self::Table(name) => name,
        }
    }

    /// Its key, rate and burst.
    fn of(self, limits: &TenantLimits) -> (&'static str, f64, f64) {
        let (key, rate, burst) = match self {
            Self::Samples => ("ingestion_rate", limits.ingestion_rate, limits.ingestion_burst),
            Self::Logs => ("log_ingestion_rate", limits.log_ingestion_rate, limits.log_ingestion_burst),
            Self::Table(_) => {
                ("table_ingestion_rate", limits.table_ingestion_rate, limits.table_ingestion_burst)
            }
        };
        (key, rate, if burst == 0 { rate } else { burst as f64 })
    }

    /// Without one of its rows, the history of objects would be wrong.
    fn may_shed(self) -> bool {
        !matches!(self, Self::Table(name) if name != spans::table().name() && name != profiles::table().name())
    }

    pub(crate) fn flood_reason(self, limits: &TenantLimits, who: &str) -> String {
        let (key, rate, _) = self.of(limits);
        format!(
            "limit {key} ({rate}) exceeded by {who}, which keeps sending more than its fair share; raise it with limits key {key}"
        )
    }

    fn rejection(self, limits: &TenantLimits, rows: u64, bytes: u64, wait_s: f64) -> WriteError {
        let (_, rate, burst) = self.of(limits);
        let (burst, retry_after_s) = (burst as u64, wait_s.ceil().clamp(1.0, RETRY_AFTER_S_MAX) as u32);
        match self {
            Self::Samples => RequestError::Rate { rate, burst, samples: rows, retry_after_s }.into(),
            Self::Logs => RequestError::LogRate { rate, burst, lines: rows, bytes, retry_after_s }.into(),
            Self::Table(name) => {
                let reason = format!(
                    "limit table_ingestion_rate ({rate} bytes/s, burst {burst}) exceeded by {bytes} bytes of {name}; raise it with \
                     limits keys table_ingestion_rate and table_ingestion_burst"
                );
                let mut error = WriteError::new(ErrorClass::TooManyRequests, reason);
                error.retry_after_s = Some(retry_after_s);
                error
            }
        }
    }
}
