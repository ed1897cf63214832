//! Turns the records of any provider into lines and audited writes. Whatever may be an audit event is redacted or rejected.

use std::collections::BTreeMap;

use sextant_kubernetes::{AuditEvent, AuditedWrite, Redactor};
use sextant_model::{ErrorClass, place::Sent};
use sextant_proto::WriteError;

use super::{Options, invalid};
use crate::logs::{
    Intake, Pair, Row,
    gather::Gather,
    identity::{RowKey, hash_all},
};

/// By cluster.
pub(super) type Writes = BTreeMap<String, Vec<AuditedWrite>>;

/// The most labels and metadata that a record has by itself.
const OWN_LABELS: usize = 3;
const OWN_METADATA: usize = 6;

#[derive(Clone, Copy, Default)]
pub(super) struct Record<'r> {
    pub cluster: &'r str,
    /// Empty unless a control plane wrote the record.
    pub component: &'r str,
    /// Of a workload's record.
    pub namespace: &'r str,
    /// What else is known about a workload's place.
    pub place: Option<&'r Sent<'r>>,
    pub is_audit: bool,
    pub time_ns: Option<i64>,
    /// Whether the time is that of the request, which a retry may change.
    pub has_request_time: bool,
    /// The provider's id, if it has one.
    pub id: &'r str,
    pub metadata: &'r [(&'static str, &'r str)],
}

pub(super) struct Sink<'a> {
    pub intake: &'a mut Intake,
    pub redactor: &'a Redactor,
    options: &'a Options,
    gather: Gather<'a>,
    writes: Writes,
    /// The hash of the request.
    request: u64,
}

impl<'a> Sink<'a> {
    /// Fails if the options would have every line rejected, so that the provider keeps the data.
    pub fn new(
        intake: &'a mut Intake,
        redactor: &'a Redactor,
        options: &'a Options,
    ) -> Result<Self, WriteError> {
        for (pairs, own, limit, key) in [
            (&options.labels, OWN_LABELS, intake.limits.max_labels_per_stream, "max_labels_per_stream"),
            (
                &options.metadata,
                OWN_METADATA,
                intake.limits.max_structured_metadata_entries,
                "max_structured_metadata_entries",
            ),
        ] {
            if !pairs.is_empty() && limit > 0 && pairs.len() + own > limit {
                return Err(invalid(format!("limit {key} ({limit}) exceeded with the common attributes")));
            }
        }
        let mut gather = Gather::default();
        gather.has_unread_lines = true;
        Ok(Self { intake, redactor, options, gather, writes: Writes::new(), request: 0 })
    }

    /// Takes what a retry of the request repeats, to recognise its records that have neither a time nor an id.
    pub fn identify(&mut self, request: &[u8]) {
        self.request = hash_all(0, [request]);
    }

    /// The reason must not quote the record.
    pub fn reject(&mut self, reason: impl std::fmt::Display) {
        self.intake.summary.refused_lines += 1;
        self.intake.name(ErrorClass::BadRequest, |_| (String::new(), reason.to_string()));
    }

    pub fn add(&mut self, record: Record<'_>, text: &str) {
        let (text, options) = (text.trim_end_matches(['\r', '\n']), self.options);
        if text.is_empty() || !self.intake.reserve_record(text.len()) {
            return;
        }
        let cluster = if options.cluster.is_empty() { record.cluster } else { &options.cluster };
        let record = Record { cluster, ..record };
        if record.is_audit || resembles_audit_event(text) {
            return self.add_audit_event(record, text);
        }
        let id = (!record.id.is_empty()).then(|| hash_all(0, [record.id]));
        let (timestamp_ns, key) = match (record.time_ns, id) {
            (None, None) => self.intake.identity.next_untimed(self.request),
            (Some(time_ns), Some(id)) if record.has_request_time => (time_ns, RowKey::UntimedId(id)),
            // The request has no identity, so a forwarder may regroup its records when it retries.
            (time_ns, id) => self.intake.identity.next(time_ns, id),
        };
        let (job, origin) = match record.component {
            "" => ("cloud-logs", ("namespace", record.namespace)),
            component => ("kubernetes-control-plane", ("component", component)),
        };
        let labels = [("job", job), ("cluster", record.cluster), origin];
        self.gather.set_place(record.place.unwrap_or(&Sent::default()));
        self.put(Row { timestamp_ns, key, item: None }, text.to_owned(), labels, record.metadata);
    }

    fn add_audit_event(&mut self, record: Record<'_>, text: &str) {
        let event = match AuditEvent::parse_record(text, record.time_ns, self.redactor) {
            Ok(event) => event,
            Err(reason) => return self.reject(format_args!("audit log: {reason}")),
        };
        if let Some(write) = event.write {
            // Covers the write and its row. A failure fails the request when the intake finishes.
            let _ = self.intake.reserve(2 * size_of::<AuditedWrite>() + 2 * text.len().min(8 << 10));
            self.writes.entry(record.cluster.to_owned()).or_default().push(write);
        }
        // Without the record's id and metadata, an event that two exports deliver is stored once.
        let row = Row { timestamp_ns: event.time_ns, key: RowKey::Content, item: None };
        let labels =
            [("job", "kubernetes-audit"), ("cluster", record.cluster), ("namespace", &event.namespace)];
        self.gather.set_place(&Sent::default());
        self.put(row, event.line, labels, &[]);
    }

    fn put(
        &mut self,
        row: Row,
        line: String,
        labels: [(&str, &str); OWN_LABELS],
        metadata: &[(&'static str, &str)],
    ) {
        let shared = |pairs: &'a [Pair<'static>]| pairs.iter().map(|(name, value)| (&**name, &**value));
        let mut labels: Vec<Pair<'_>> = labels.map(|(name, value)| (name.into(), value.into())).into();
        labels.retain(|(_, value)| !value.is_empty());
        labels.extend(shared(&self.options.labels).map(|(name, value)| (name.into(), value.into())));
        let mut metadata: Vec<Pair<'a>> =
            metadata.iter().map(|&(name, value)| (name.into(), value.to_owned().into())).collect();
        metadata.extend(shared(&self.options.metadata).map(|(name, value)| (name.into(), value.into())));
        self.gather.add(row, line.into(), &mut labels, &mut metadata);
        if self.gather.is_full() {
            self.gather.flush(self.intake, |_, _| {});
        }
    }

    pub fn finish(mut self) -> Writes {
        self.gather.flush(self.intake, |_, _| {});
        self.writes
    }
}

/// Also true of an event that is cut short, or quoted in an unknown envelope.
fn resembles_audit_event(text: &str) -> bool {
    text.trim_start().starts_with(['{', '['])
        && ["\"audit.k8s.io/v1", "\"stageTimestamp", "\"requestObject", "\"responseObject"]
            .iter()
            .any(|mark| text.contains(mark))
}
