//! Writes the events of the audit trail to its table, from every role.

mod spool;

use std::{
    iter,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use arrow_array::{ArrayRef, Int64Array, RecordBatch, StringArray};
use sextant_config::{Key, Kind};
use sextant_distributor::{Distributor, DistributorConfig};
use sextant_kubernetes::{ObjectRef, redact_message};
use sextant_limits::{Limits, LimitsHandle, TenantLimits};
use sextant_model::{ErrorClass, Tenancy, TenantId};
use sextant_process::Process;
use sextant_runtime::memory::{MemoryPool, MemoryUse};
use sextant_security::audit::{Event, Settings, Trail};
use sextant_shard::ShardClient;
use sextant_tables::{ArrowError, audit};

use self::spool::Spool;

const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// How long events wait before they are saved to the local disk. A change is acknowledged later than that, even in an outage.
const SAVE_PAUSE: Duration = Duration::from_millis(200);
/// Never reached, since the queue bounds a batch.
const WRITE_BYTES_MAX: usize = 256 << 20;

pub const KEYS: &[Key] = &[
    Key::new(
        "audit.enabled",
        Kind::Bool,
        "true",
        "Whether sign-ins, refusals, changes and deletions are recorded in the table `audit_trail`. Applies only with `auth.file`.",
    ),
    Key::new(
        "audit.queries",
        Kind::Bool,
        "false",
        "Whether the audit trail also records every query, with its text.",
    ),
];

/// Turns the trail on. `member` names this process in its rows.
pub fn start(process: &Process, shards: Arc<dyn ShardClient>, member: String) {
    if !process.config.flag("audit.enabled") || process.authenticator.is_open_to_all() {
        return;
    }
    let trail = process.authenticator.trail();
    trail.turn_on(Settings {
        multi_tenancy: process.tenancy() != Tenancy::Off,
        queries: process.config.flag("audit.queries"),
    });
    // Neither tenants' limits nor the ingest pool apply: a querier has none, and writers can fill a distributor's.
    let limits = LimitsHandle::new(Limits::new(TenantLimits::default()));
    let writer = Distributor::new(DistributorConfig::default(), limits, shards.clone())
        .with_memory_pool(MemoryPool::new(MemoryUse::Ingest, WRITE_BYTES_MAX));
    let writer = Arc::new(writer);
    let (mut spool, left) = Spool::open(&Path::new(process.config.text("data_dir")).join("audit"));
    tokio::spawn(store_left(writer.clone(), left));
    // Not a task of the process, because it must outlive the requests that end during a shutdown.
    tokio::spawn(async move {
        loop {
            let batch = trail.next_batch().await;
            let stored = store_events(&writer, &batch.0, &trail, &mut spool, &member).await;
            if let Err(error) = &stored {
                tracing::error!(%error, events = batch.0.len(), "dropped events of the audit trail");
            }
            trail.finish(batch, stored.is_ok());
        }
    });
}

/// Stores the files of earlier processes.
async fn store_left(writer: Arc<Distributor>, files: Vec<PathBuf>) {
    for path in files {
        let stored = async {
            let rows = spool::read(&path).await?;
            Box::pin(store(&writer, rows)).await?;
            spool::remove(&path).await
        };
        if let Err(error) = stored.await {
            tracing::error!(%error, path = %path.display(), "cannot store saved events of the audit trail");
        }
    }
}

/// Stores a batch. While that is delayed, the spool has a copy of it and of the events behind it.
async fn store_events(
    writer: &Distributor,
    events: &[Event],
    trail: &Trail,
    spool: &mut Spool,
    member: &str,
) -> anyhow::Result<()> {
    let mut storing = Box::pin(store(writer, rows(events, member)?));
    let (mut copied, mut saved) = (Arc::<Vec<Event>>::default(), 0);
    loop {
        if let Ok(stored) = tokio::time::timeout(SAVE_PAUSE, &mut storing).await {
            if saved <= events.len() {
                spool.clear().await;
            }
            return stored;
        }
        let all = Arc::make_mut(&mut copied);
        if all.is_empty() {
            all.extend_from_slice(events);
        }
        let waiting = trail.waiting(all.len() - events.len());
        all.extend(waiting);
        if copied.len() > saved {
            let (all, member) = (copied.clone(), member.to_owned());
            if spool.save(move || rows(&all, &member)).await {
                saved = copied.len();
            }
        }
    }
}

/// Retries with the same rows, which a shard stores once.
async fn store(writer: &Distributor, rows: RecordBatch) -> anyhow::Result<()> {
    let mut has_warned = false;
    while let Err(error) =
        writer.write_table(&TenantId::audit().unrestricted(), audit::table(), rows.clone()).await
    {
        if matches!(error.class, ErrorClass::BadRequest | ErrorClass::TooLarge) {
            return Err(error.into());
        }
        if !std::mem::replace(&mut has_warned, true) {
            tracing::warn!(%error, "cannot store the audit trail; retrying");
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    Ok(())
}

/// A row for each tenant of an event, or one without a tenant.
fn rows(events: &[Event], member: &str) -> Result<RecordBatch, ArrowError> {
    let copies = |event: &Event| event.tenants.len().max(1);
    let text = |of: &dyn Fn(&Event) -> String| -> ArrayRef {
        Arc::new(StringArray::from(Vec::from_iter(
            events.iter().flat_map(|e| iter::repeat_n(of(e), copies(e))),
        )))
    };
    let number = |of: fn(&Event) -> i64| -> ArrayRef {
        Arc::new(Int64Array::from(Vec::from_iter(
            events.iter().flat_map(|e| iter::repeat_n(of(e), copies(e))),
        )))
    };
    let tenants =
        events.iter().flat_map(|e| e.tenants.iter().map(TenantId::as_str).chain([""]).take(copies(e)));
    let ip = |address: Option<IpAddr>| address.map(|address| address.to_string()).unwrap_or_default();
    let redacted = |text: &str| redact_message(text, &ObjectRef::default());
    let columns = [
        number(|e| e.time_ns),
        Arc::new(StringArray::from(Vec::from_iter(tenants))),
        text(&|e| e.kind.as_str().to_owned()),
        text(&|e| e.user.clone()),
        text(&|e| e.action.clone()),
        text(&|e| redacted(&e.object)),
        text(&|e| redacted(&e.query)),
        text(&|e| e.request.clone()),
        text(&|e| e.reason.clone()),
        text(&|e| e.protocol.to_owned()),
        text(&|e| ip(e.address)),
        text(&|e| ip(e.forwarded_for)),
        text(&|_| member.to_owned()),
        number(|e| e.status.into()),
        number(|e| e.count as i64),
    ];
    let schema = audit::table().spec.schema.clone();
    let columns = iter::zip(&columns, schema.fields())
        .map(|(column, field)| arrow_cast::cast(column, field.data_type()));
    RecordBatch::try_new(schema.clone(), columns.collect::<Result<_, _>>()?)
}
