//! Maps OTLP log records to lines, as Loki does. A tenant's `otlp_config` changes these defaults.
//!
//! Resource attributes that identify the source become stream labels. All other resource, scope and record attributes
//! become metadata. A non-string body is stored as JSON. A record without a timestamp uses its observed time, or else
//! the current time.
//!
//! The decoder is hand-written because exporters send invalid UTF-8, for which a generated decoder rejects the whole
//! message.

use std::{borrow::Cow, ops::Range};

use opentelemetry_proto::tonic::collector::logs::v1::{ExportLogsPartialSuccess, ExportLogsServiceResponse};
use sextant_limits::{AttributeAction, OtlpLogs};
use sextant_model::{ErrorClass, is_valid_label_name, place::Part};
use sextant_otlp::LABEL_PREFIX;
use sextant_proto::WriteError;

use super::values::{Nested, Value, flatten, read_attribute};
use crate::{
    Caller, Distributor,
    logs::{Intake, PAIRS_MAX, Pair, Row, canonical_labels, decoded},
    wire::{Field, Wire, WireError, wire_error},
};

type Result<T> = std::result::Result<T, WireError>;

/// Resource attributes that become labels, with `_` for `.`.
const LABELS: [&str; 18] = [
    "cloud.availability_zone",
    "cloud.region",
    "container.name",
    "deployment.environment",
    "deployment.environment.name",
    Part::Cluster.attribute(),
    Part::Container.attribute(),
    "k8s.cronjob.name",
    "k8s.daemonset.name",
    "k8s.deployment.name",
    "k8s.job.name",
    Part::Namespace.attribute(),
    Part::Pod.attribute(),
    "k8s.replicaset.name",
    "k8s.statefulset.name",
    "service.instance.id",
    "service.name",
    "service.namespace",
];

/// The fallback label for records whose resource has no identifying attributes.
const NO_LABELS: (&str, &str) = ("service_name", "unknown_service");

/// Writes an encoded `ExportLogsServiceRequest`; shared by both transports.
pub(super) async fn write(
    distributor: &Distributor,
    caller: Caller<'_>,
    payload: &super::Payload,
) -> std::result::Result<ExportLogsServiceResponse, WriteError> {
    let tenant = caller.tenant;
    let naming = distributor.naming_of(tenant);
    let decode = |intake: &mut Intake| {
        let raw = payload.message(&intake.memory.budget)?;
        intake.identify(&[b"otlp", &raw]);
        intake.expect_nanoseconds();
        read(&raw, &naming.otlp_config, intake).map_err(|e| {
            let reason = format!("malformed OTLP logs request: {} at byte {}", e.reason, e.at);
            WriteError::new(ErrorClass::BadRequest, reason)
        })
    };
    let summary = distributor.ingest_lines(caller, decode).await?.0.summary;
    let reasons: Vec<&str> = summary.refused.iter().take(20).map(|r| &*r.reason).collect();
    let error_message = reasons.join("; ");
    let rejected_log_records = summary.refused_lines as i64;
    let partial_success = (!summary.refused.is_empty())
        .then_some(ExportLogsPartialSuccess { rejected_log_records, error_message });
    Ok(ExportLogsServiceResponse { partial_success })
}

/// Calls `each` with the ranges of a message's fields of one number.
fn each_message(
    raw: &[u8],
    message: Range<usize>,
    number: u32,
    mut each: impl FnMut(Range<usize>) -> Result<()>,
) -> Result<()> {
    let mut wire = Wire::new(raw, message);
    while let Some((found, field)) = wire.next()? {
        if let Field::Bytes(inner) = field
            && found == number
        {
            each(inner)?;
        }
    }
    Ok(())
}

/// Decodes a request into batches.
pub(crate) fn read(raw: &[u8], config: &OtlpLogs, intake: &mut Intake) -> Result<()> {
    each_message(raw, 0..raw.len(), 1, |resource_logs| read_resource(raw, resource_logs, config, intake))
}

/// Reserves memory to decode a message, and stops decoding if there is none; the intake then holds the real error.
/// Reserves extra because nested values grow when converted to JSON.
fn reserve(bytes: usize, intake: &mut Intake) -> Result<()> {
    intake.reserve_record(2 * bytes).then_some(()).ok_or(wire_error("out of memory", 0))
}

/// Attributes, by what becomes of them.
#[derive(Default)]
struct Attributes<'r> {
    labels: Vec<Pair<'r>>,
    metadata: Vec<Pair<'r>>,
    nested: Nested,
}

impl<'r> Attributes<'r> {
    fn add(
        &mut self,
        action: AttributeAction,
        raw: &'r [u8],
        name: Cow<'r, str>,
        value: &Value,
    ) -> Result<()> {
        self.nested.note(&name, value);
        match action {
            AttributeAction::Drop => {}
            AttributeAction::IndexLabel if self.labels.len() < PAIRS_MAX && !name.is_empty() => {
                let mut label = name.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
                if !is_valid_label_name(&label) {
                    label.insert_str(0, "key_");
                }
                let text = value.text(raw)?;
                self.labels.extend((!text.is_empty()).then(|| (label.into(), text)));
            }
            _ => flatten(raw, name, value, &mut self.metadata)?,
        }
        Ok(())
    }
}

/// A record's label overrides that of its resource.
fn start_stream(of_record: &[Pair<'_>], of_resource: &Attributes<'_>, intake: &mut Intake) {
    let mut labels = Vec::from_iter(of_record.iter().chain(&of_resource.labels).map(borrowed));
    if labels.is_empty() {
        labels.push((NO_LABELS.0.into(), NO_LABELS.1.into()));
    }
    let mut canonical = Vec::new();
    canonical_labels(&mut labels, &mut canonical);
    intake.stream_of_resource(&canonical, &of_resource.metadata);
}

fn read_resource(raw: &[u8], message: Range<usize>, config: &OtlpLogs, intake: &mut Intake) -> Result<()> {
    let mut bytes = 0;
    let mut attributes = Attributes::default();
    each_message(raw, message.clone(), 1, |resource| {
        bytes += resource.len();
        reserve(bytes, intake)?;
        each_message(raw, resource, 1, |attribute| {
            let (name, value) = read_attribute(raw, attribute)?;
            match name.strip_prefix(LABEL_PREFIX).filter(|label| is_valid_label_name(label)) {
                Some(label) => {
                    attributes.add(AttributeAction::IndexLabel, raw, label.to_owned().into(), &value)
                }
                None => {
                    attributes.add(config.of_resource(&name, LABELS.contains(&&*name)), raw, name, &value)
                }
            }
        })
    })?;
    start_stream(&[], &attributes, intake);
    each_message(raw, message, 2, |scope_logs| {
        read_scope(raw, scope_logs, &attributes, config, bytes, intake)
    })
}

/// `bytes` is the encoded size of the resource.
fn read_scope(
    raw: &[u8],
    message: Range<usize>,
    of_resource: &Attributes<'_>,
    config: &OtlpLogs,
    mut bytes: usize,
    intake: &mut Intake,
) -> Result<()> {
    let mut shared: Vec<Pair<'_>> = Vec::new();
    let mut of_scope = Nested::default();
    each_message(raw, message.clone(), 1, |scope| {
        bytes += scope.len();
        reserve(bytes, intake)?;
        let mut wire = Wire::new(raw, scope);
        while let Some((number, field)) = wire.next()? {
            match (number, field) {
                _ if shared.len() > PAIRS_MAX => {}
                (1, Field::Bytes(name)) => shared.push(("scope_name".into(), decoded(&raw[name]))),
                (2, Field::Bytes(version)) => shared.push(("scope_version".into(), decoded(&raw[version]))),
                (3, Field::Bytes(attribute)) => {
                    let (name, value) = read_attribute(raw, attribute)?;
                    if config.of_scope(&name) != AttributeAction::Drop {
                        of_scope.note(&name, &value);
                        flatten(raw, name, &value, &mut shared)?;
                    }
                }
                _ => {}
            }
        }
        Ok(())
    })?;
    shared.retain(|(_, value)| !value.is_empty());
    let is_cut = intake.cuts_inheritance(&shared, &of_resource.metadata);
    let (mut metadata, mut attributes, mut last_labels) = (Vec::new(), Attributes::default(), Vec::new());
    each_message(raw, message, 2, |record| {
        reserve(bytes + record.len(), intake)?;
        metadata.clear();
        let record = read_record(raw, record, config, &mut metadata, &mut attributes)?;
        if config.severity_text_as_label {
            attributes.labels.extend(metadata.iter().find(|(name, _)| name == "severity_text").cloned());
        }
        if attributes.labels != last_labels {
            start_stream(&attributes.labels, of_resource, intake);
            last_labels.clone_from(&attributes.labels);
        }
        attributes.labels.clear();
        if intake.rules.selects_stream() {
            intake.rules.hints = Nested::hints(raw, [&attributes.nested, &of_scope, &of_resource.nested]);
        }
        attributes.nested.clear();
        let time = record.time.map(|t| i64::try_from(t).unwrap_or(i64::MAX));
        let (timestamp_ns, key) = intake.identity.next(time, None);
        metadata.append(&mut attributes.metadata);
        // A record's attribute overrides the same attribute of its scope, and that one the resource's.
        let inherited = metadata.len();
        metadata.extend(shared.iter().chain(&of_resource.metadata).map(borrowed));
        let row = Row { timestamp_ns, key, item: None };
        // Rejections are in the summary.
        let _ = if is_cut {
            intake.row_with_cut_inheritance(row, record.line, &mut metadata, inherited)
        } else {
            intake.row(row, record.line, &mut metadata, inherited)
        };
        Ok(())
    })?;
    if !last_labels.is_empty() {
        start_stream(&[], of_resource, intake);
    }
    Ok(())
}

fn borrowed<'p>((name, value): &'p Pair<'_>) -> Pair<'p> {
    (Cow::Borrowed(&**name), Cow::Borrowed(&**value))
}

struct Record<'r> {
    time: Option<u64>,
    line: Cow<'r, str>,
}

/// Decodes a record. Its own fields go to `metadata` and its attributes to `attributes`.
fn read_record<'r>(
    raw: &'r [u8],
    message: Range<usize>,
    config: &OtlpLogs,
    metadata: &mut Vec<Pair<'r>>,
    attributes: &mut Attributes<'r>,
) -> Result<Record<'r>> {
    let (mut time, mut observed, mut line) = (0, 0, Cow::default());
    let mut wire = Wire::new(raw, message);
    while let Some((number, field)) = wire.next()? {
        let (name, value): (&'static str, Cow<'r, str>) = match (number, field) {
            (1, Field::Fixed64(t)) => {
                time = t;
                continue;
            }
            (5, Field::Bytes(body)) => {
                let body = Value::read(raw, body)?;
                attributes.nested.note("", &body);
                line = body.text(raw)?;
                continue;
            }
            (6, Field::Bytes(attribute)) => {
                let (name, value) = read_attribute(raw, attribute)?;
                attributes.add(config.of_record(&name), raw, name, &value)?;
                continue;
            }
            (11, Field::Fixed64(t)) => {
                observed = t;
                ("observed_timestamp", number_text(t))
            }
            (2, Field::Varint(n)) => ("severity_number", number_text(n)),
            (3, Field::Bytes(text)) => ("severity_text", decoded(&raw[text])),
            (7, Field::Varint(n)) => ("dropped_attributes_count", number_text(n)),
            (8, Field::Fixed32(n)) => ("flags", number_text(n.into())),
            (9, Field::Bytes(id)) => ("trace_id", id_text(&raw[id])),
            (10, Field::Bytes(id)) => ("span_id", id_text(&raw[id])),
            (12, Field::Bytes(text)) => ("event_name", decoded(&raw[text])),
            _ => continue,
        };
        if !value.is_empty() && metadata.len() <= PAIRS_MAX {
            metadata.push((name.into(), value));
        }
    }
    Ok(Record { time: [time, observed].into_iter().find(|t| *t > 0), line })
}

/// Formats a number. Zero becomes an empty string.
fn number_text(n: u64) -> Cow<'static, str> {
    if n == 0 { Cow::default() } else { n.to_string().into() }
}

/// Formats an id in hexadecimal. An all-zero id becomes an empty string.
fn id_text(id: &[u8]) -> Cow<'static, str> {
    if id.iter().all(|b| *b == 0) { Cow::default() } else { hex::encode(id).into() }
}
