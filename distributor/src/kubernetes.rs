//! Receives the objects, events and audited writes of Kubernetes agents.

use std::{borrow::Cow, collections::HashSet};

use arrow_array::RecordBatch;
use bytes::Bytes;
use http::{HeaderMap, header::CONTENT_ENCODING};
use serde::de::IgnoredAny;
use sextant_history::{History, HistoryError, Pick, event_rows, version_rows, write_rows};
use sextant_kubernetes::{Event, ObjectFilter, Upload, Version};
use sextant_model::{ErrorClass, LabelsBuilder, Scope, ScopedTenant};
use sextant_proto::{LogEntryWrite, LogStreamWrite, LogWriteRequest, WriteError};
use sextant_runtime::memory::Reservation;
use sextant_storage_table::TableSource;
use sextant_tables::{ArrowError, Signal, Table, kubernetes};

use crate::{
    Distributor,
    body::{EVERY_ENCODING, Encoding, decompress_within, text_of},
    logs::put_with_service_name,
    rules::LineRules,
    scope::rows_outside,
    table::unencodable,
    usage::Reason,
};

/// The memory of a parsed JSON value besides its text.
const VALUE_BYTES: usize = 128;
/// Objects whose deletion is recorded at a time.
const DELETIONS_MAX: usize = 1000;

fn invalid(reason: impl std::fmt::Display) -> WriteError {
    WriteError::new(ErrorClass::BadRequest, format!("malformed upload: {reason}"))
}

/// Parses an upload and removes its invalid records. Returns why, for each.
fn parse(json: &[u8]) -> Result<(Upload, Vec<String>), WriteError> {
    let mut upload: Upload = serde_json::from_slice(json).map_err(invalid)?;
    if upload.cluster.is_empty() {
        return Err(invalid("it names no cluster"));
    }
    let is_valid = |v: &Version| {
        v.time > 0 && !v.id.uid.is_empty() && serde_json::from_str::<IgnoredAny>(&v.object).is_ok()
    };
    let versions = upload.versions.extract_if(.., |version| !is_valid(version));
    let mut reasons: Vec<_> = versions
        .map(|v| format!("the version of \"{:.100}\" lacks a time, a UID or an object in JSON", v.id.name))
        .collect();
    let events = upload.events.extract_if(.., |event| event.time <= 0 || event.event_uid.is_empty());
    reasons.extend(events.map(|e| format!("the event about \"{:.100}\" lacks a time or a UID", e.id.name)));
    Ok((upload, reasons))
}

/// The error for the first part of an upload that is outside a scope.
fn first_outside(upload: &Upload, scope: &Scope) -> Option<String> {
    let Upload { cluster, versions, events, writes, .. } = upload;
    let objects = versions.iter().map(|v| &v.id).chain(events.iter().map(|e| &e.id));
    let mut namespaces = objects.map(|id| &*id.namespace).chain(writes.iter().map(|w| &*w.namespace));
    let has_cluster =
        scope.entries().iter().any(|entry| entry.cluster.as_ref().is_none_or(|c| c.matches(cluster)));
    let namespace = namespaces.find(|namespace| !scope.contains(cluster, namespace));
    Some(rows_outside(cluster, namespace.or((!has_cluster).then_some(""))?))
}

/// An event in logfmt.
fn event_stream<'a>(cluster: &str, event: &Event) -> LogStreamWrite<'a> {
    let mut labels = LabelsBuilder::default();
    labels.set("job", "kubernetes-events").set("cluster", cluster).set("namespace", &event.id.namespace);
    let level = if event.r#type == "Warning" { "warn" } else { "info" };
    let count = event.count.to_string();
    let fields = [
        ("level", level),
        ("type", &event.r#type),
        ("reason", &event.reason),
        ("kind", &event.id.kind),
        ("name", &event.id.name),
        ("container", &event.container),
        ("node", &event.node),
        ("source", &event.source),
        ("count", &count),
        ("msg", &event.message),
    ];
    let field = |(name, value): &(&str, &str)| match value
        .bytes()
        .all(|b| b.is_ascii_graphic() && !b"\"=\\".contains(&b))
    {
        true => format!("{name}={value}"),
        false => format!("{name}={}", serde_json::Value::from(*value)),
    };
    let line = fields.iter().filter(|(_, value)| !value.is_empty()).map(field).collect::<Vec<_>>().join(" ");
    // Distinguishes events that look the same.
    let metadata = vec![(Cow::from("event_uid"), Cow::from(event.event_uid.clone()))];
    let entry = LogEntryWrite { timestamp_ns: event.time, line: line.into(), metadata };
    LogStreamWrite { labels: labels.build(), entries: vec![entry] }
}

/// The steps of one upload. Each can be repeated, so the agent simply sends a failed upload again.
struct Receiving<'a> {
    distributor: &'a Distributor,
    source: &'a TableSource,
    tenant: &'a ScopedTenant,
    /// Why records were rejected.
    reasons: Vec<String>,
}

impl Receiving<'_> {
    async fn write(&mut self, table: Table, rows: Result<RecordBatch, ArrowError>) -> Result<(), WriteError> {
        let rows = rows.map_err(unencodable)?;
        if rows.num_rows() > 0 {
            self.reasons.extend(self.distributor.write_table(self.tenant, table, rows).await?.reasons);
        }
        Ok(())
    }

    /// Tells the agent to retry, by which time the manifest is fresh.
    async fn unreadable(&self, error: HistoryError) -> WriteError {
        let _ = self.source.manifests.of(Signal::Table(kubernetes::resources())).refresh(self.tenant).await;
        WriteError::new(
            ErrorClass::Unavailable,
            format!("cannot compare the objects with their history: {error}"),
        )
    }

    /// Reads the history. The result keeps its memory.
    async fn read<T>(
        &self,
        read: impl AsyncFnOnce(History<'_>) -> Result<T, HistoryError>,
    ) -> Result<(T, Reservation), WriteError> {
        let memory = self.distributor.memory().reservation();
        let reserve = |bytes| memory.try_grow(bytes).is_ok();
        match read(History { source: self.source, tenant: self.tenant, reserve: &reserve }).await {
            Ok(value) => Ok((value, memory)),
            Err(error) => Err(self.unreadable(error).await),
        }
    }

    /// Removes the versions that would take effect outside the scope: rule objects, which read their whole cluster, and those with
    /// the UID of another's object. Returns the error for them, or for records that the tables will reject.
    async fn confine(&self, upload: &mut Upload) -> Result<Option<String>, WriteError> {
        let Some(scope) = self.tenant.scope().filter(|scope| !scope.contains(&upload.cluster, "")) else {
            return Ok(None);
        };
        let (error, Upload { cluster, versions, .. }) = (first_outside(upload, scope), upload);
        let is_inside = |v: &&Version| scope.contains(cluster, &v.id.namespace);
        let uids = Vec::from_iter(versions.iter().filter(is_inside).map(|v| v.id.uid.clone()));
        if uids.is_empty() {
            return Ok(error);
        }
        let filter = ObjectFilter { clusters: vec![cluster.clone()], uids, ..ObjectFilter::default() };
        let whole = Receiving { tenant: &self.tenant.unrestricted(), reasons: Vec::new(), ..*self };
        // The history of a deleted object stays its team's.
        let last = (Pick::Last, i64::MIN..=i64::MAX);
        let (stored, _memory) =
            whole.read(async |history| history.outlines(&filter, last, usize::MAX, None).await).await?;
        let foreign: HashSet<_> = stored.iter().filter(|v| !is_inside(v)).map(|v| &v.id.uid).collect();
        let is_rule = |v: &Version| sextant_kubernetes::RULE_KINDS.contains(&v.id.kind.as_str());
        let removed = Vec::from_iter(versions.extract_if(.., |v| is_rule(v) || foreign.contains(&v.id.uid)));
        self.distributor.usage().update_table(self.tenant, kubernetes::resources().name(), |usage| {
            usage.rejected.add(Reason::OutsideScope, removed.len() as u64);
        });
        if !removed.is_empty() {
            crate::scope::audit_refusal();
        }
        let reason = |v: &Version| {
            let cause = if is_rule(v) { "has rules that read" } else { "has the UID of an object" };
            format!("\"{:.100}\" {cause} outside the credential's scope", v.id.name)
        };
        Ok(error.or_else(|| removed.first().map(reason)))
    }

    /// An event is stored as a row and as a line. What the tenant's rules mask in the line must not remain in the row.
    fn redact(&self, events: &mut [Event], streams: &[LogStreamWrite<'_>]) {
        let naming = self.distributor.naming_of(self.tenant);
        if naming.log_rules.is_empty() {
            return;
        }
        let mut rules = LineRules::new(naming);
        for (event, stream) in events.iter_mut().zip(streams) {
            let mut labels = Vec::new();
            put_with_service_name(stream.labels.as_bytes(), &mut labels);
            rules.select(&labels);
            for mask in stream.entries.iter().flat_map(|entry| rules.masks(&entry.line, &entry.metadata)) {
                if let Some(redacted) = mask.redacted_column("message", &event.message) {
                    event.message = redacted;
                }
            }
        }
    }

    /// The history is read in the writer's scope, so an inventory deletes nothing outside it.
    async fn store(&mut self, upload: Upload) -> Result<(), WriteError> {
        let Upload { cluster, versions, mut events, writes, inventory } = upload;
        let now = self.distributor.now_ms().saturating_mul(1_000_000);
        let (versions, memory) =
            self.read(async |history| history.news(&cluster, versions, now).await).await?;
        self.write(kubernetes::resources(), version_rows(&cluster, &versions)).await?;
        drop((versions, memory));
        self.write(kubernetes::audit_writes(), write_rows(&cluster, &writes)).await?;
        let streams = Vec::from_iter(events.iter().map(|event| event_stream(&cluster, event)));
        self.redact(&mut events, &streams);
        self.write(kubernetes::events(), event_rows(&cluster, &events)).await?;
        if !events.is_empty() {
            // The table's rate limit has admitted these, and a flood of other lines must not hold up the agent's objects.
            let summary =
                self.distributor.write_lines(self.tenant, LogWriteRequest { streams }, false).await?;
            self.reasons.extend(
                summary.refused.into_iter().map(|lines| format!("an event's log line: {}", lines.reason)),
            );
        }
        let Some(inventory) = inventory else { return Ok(()) };
        let (missing, _) = self.read(async |history| history.missing(&cluster, &inventory).await).await?;
        for uids in missing.chunks(DELETIONS_MAX) {
            let (deletions, _memory) =
                self.read(async |history| history.deletions(&cluster, uids, inventory.time).await).await?;
            self.write(kubernetes::resources(), version_rows(&cluster, &deletions)).await?;
        }
        Ok(())
    }
}

impl Distributor {
    /// Stores an [`Upload`]. Returns why records were rejected, if any were; the others are stored.
    pub(crate) async fn upload(
        &self,
        source: &TableSource,
        tenant: &ScopedTenant,
        headers: &HeaderMap,
        body: Bytes,
    ) -> Result<Vec<String>, WriteError> {
        self.usage().received(tenant, body.len());
        let decoded = self.admit(|budget| {
            let encoding = Encoding::of(text_of(headers, CONTENT_ENCODING), EVERY_ENCODING)?;
            let json = decompress_within(encoding, body.clone(), self.max_request_bytes(tenant), budget)?;
            budget.charge(2 * json.len() + VALUE_BYTES * memchr::memchr2_iter(b',', b'{', &json).count())?;
            parse(&json)
        });
        let ((mut upload, reasons), _budget) =
            decoded.await.inspect_err(|e| self.usage().failed(tenant, e))?;
        let mut receiving = Receiving { distributor: self, source, tenant, reasons };
        let outside = Box::pin(receiving.confine(&mut upload)).await?;
        Box::pin(receiving.store(upload)).await?;
        // Agents report errors, but not warnings.
        match outside {
            Some(reason) => Err(WriteError::new(
                ErrorClass::BadRequest,
                format!("{reason}; any records inside are stored"),
            )),
            None => Ok(receiving.reasons),
        }
    }
}
