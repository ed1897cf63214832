//! Azure Monitor's diagnostic records, as a forwarder reads them from an event hub, a storage account or a Log Analytics export.

use sextant_model::place::{Part, Sent};
use sextant_proto::WriteError;

use super::{
    invalid,
    json::{Json, object},
    sink::{Record, Sink},
};
use crate::logs::time;

/// Enough for a list of events, each a string with a list of records.
const DEPTH_MAX: usize = 5;

/// Where services put a record's time, the schema's name first.
const TIME_FIELDS: [&str; 8] = [
    "time",
    "TimeGenerated",
    "timeStamp",
    "EventTimeString",
    "EventTimestamp",
    "EventTime",
    "CreatedDateTime",
    "startTime",
];

/// The fields of an audit event that the tables `AKSAudit` and `AKSAuditAdmin` have under the same name, in another case.
const AUDIT_COLUMNS: [&str; 14] = [
    "level",
    "auditID",
    "stage",
    "requestURI",
    "verb",
    "user",
    "impersonatedUser",
    "sourceIPs",
    "userAgent",
    "objectRef",
    "responseStatus",
    "requestObject",
    "responseObject",
    "annotations",
];

pub(super) fn read(body: &[u8], sink: &mut Sink<'_>) -> Result<(), WriteError> {
    sink.identify(body);
    let text = sink.intake.body_text(body)?;
    let mut has_documents = false;
    for value in Json::sequence(&text) {
        has_documents |= value.is_object() || value.is_array() || value.raw().starts_with("\"{");
        read_value(value, 0, sink);
    }
    match has_documents {
        true => Ok(()),
        false => Err(invalid(
            "the body must be JSON: {\"records\": [...]}, a list of records, or one record per line",
        )),
    }
}

fn read_value(value: Json<'_>, depth: usize, sink: &mut Sink<'_>) {
    let value = value.get("records").or(value);
    match value.raw().bytes().next() {
        _ if depth > DEPTH_MAX => {
            sink.reject(format_args!("records are nested in more than {DEPTH_MAX} levels"))
        }
        Some(b'[') => value.each(|item| read_value(item, depth + 1, sink)),
        Some(b'{' | b'"') if !sink.intake.reserve_record(value.raw().len()) => {}
        Some(b'"') => read_value(Json::parse(&value.text()), depth + 1, sink),
        Some(b'{') => read_record(value, sink),
        _ => sink.reject("a record is not a valid JSON object"),
    }
}

fn read_record(record: Json<'_>, sink: &mut Sink<'_>) {
    // The names in upper case are the columns of Log Analytics.
    let [
        time,
        resource,
        row_resource,
        category,
        properties,
        message,
        row_log,
        row_pod,
        audit_id,
        level,
        namespace,
        container,
        node,
    ] = record.fields([
        "time",
        "resourceId",
        "_ResourceId",
        "category",
        "properties",
        "Message",
        "log_s",
        "PodName",
        "AuditId",
        "level",
        "PodNamespace",
        "ContainerName",
        "Computer",
    ]);
    // Azure writes the same id in different cases.
    let resource = resource.or(row_resource).text().to_lowercase();
    let cluster = resource.split_once("/managedclusters/").and_then(|(_, rest)| rest.split('/').next());
    // Some exports quote the properties.
    let properties = properties.text();
    let [log, pod, stream] = Json::parse(&properties).fields(["log", "pod", "stream"]);
    let [category, pod, stream, level] = [category, pod.or(row_pod), stream, level].map(Json::text);
    let is_control_plane = cluster.is_some() || category.starts_with("kube-");
    let mut place = Sent::default();
    // Only the table `ContainerLogV2` has this column.
    if namespace.exists() {
        place.set(Part::Namespace, namespace.text());
        place.set(Part::Pod, &*pod);
        place.set(Part::Container, container.text());
        place.set(Part::Node, node.text());
    }
    let shared = Record {
        place: Some(&place),
        cluster: cluster.unwrap_or(""),
        component: if is_control_plane { &category } else { "" },
        is_audit: audit_id.exists() || category.to_ascii_lowercase().starts_with("kube-audit"),
        time_ns: time_ns(time).or_else(|| record.fields(TIME_FIELDS).into_iter().find_map(time_ns)),
        metadata: &[("resource_id", &resource), ("pod", &pod), ("stream", &stream), ("severity", &level)],
        ..Record::default()
    };
    if audit_id.exists() {
        sink.add(shared, &audit_event(record));
    } else {
        sink.add(
            shared,
            &if is_control_plane { log.or(row_log).or(message).or(record) } else { record }.text(),
        );
    }
}

/// A time in 1970 or before stands for a missing one.
fn time_ns(field: Json<'_>) -> Option<i64> {
    field.time_ns().or_else(|| american_time_ns(&field.text())).filter(|ns| *ns >= time::UNIX_TIME_MIN_NS)
}

/// Functions, Service Bus and some other services write .NET's `1/2/2006 3:04:05 PM +00:00` instead of the schema's form. Without a zone, it is UTC.
fn american_time_ns(text: &str) -> Option<i64> {
    let formats = ["%m/%d/%Y %I:%M:%S%.f %p", "%m/%d/%Y %T%.f", "%m/%d/%Y %I:%M %p", "%m/%d/%Y %R"];
    let parse = |format: &str| chrono::NaiveDateTime::parse_and_remainder(text.trim(), format).ok();
    let (local, zone) = formats.into_iter().find_map(parse)?;
    time::of_field(&format!("{}{zone}", local.format("%FT%T%.f")))
}

fn audit_event(row: Json<'_>) -> String {
    let [received, staged, own_received, own_staged, generated] = row.fields([
        "RequestReceivedTime",
        "StageReceivedTime",
        "requestReceivedTimestamp",
        "stageTimestamp",
        "TimeGenerated",
    ]);
    let times = [
        ("requestReceivedTimestamp", received.or(own_received)),
        ("stageTimestamp", staged.or(own_staged).or(generated)),
    ];
    let columns = row.fields(AUDIT_COLUMNS).map(|value| (value, value.text()));
    // The query API returns dynamic columns as strings.
    let values =
        columns.iter().map(
            |(value, text)| if text.starts_with(['{', '[']) { Json::parse(text).or(*value) } else { *value },
        );
    object(AUDIT_COLUMNS.into_iter().zip(values).chain(times))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use sextant_kubernetes::{HashKey, Redactor};
    use sextant_model::TenantId;
    use sextant_shard::{LogBatch, Routes, ShardId};

    use super::{super::Options, *};
    use crate::logs::{
        Intake,
        identity::{Arrivals, Identity},
    };

    const TIME_NS: i64 = 1_700_000_040_000_000_000;
    const NOW_MS: i64 = 1_700_000_100_000;

    /// The time and the metadata of each line, none of which may be rejected.
    fn rows(body: &str, now_ms: i64, arrivals: &Arc<Arrivals>, fails: bool) -> Vec<(i64, String)> {
        let mut intake = Intake::new(
            &TenantId::anonymous().unrestricted(),
            Routes::fixed([ShardId(0)]),
            Arc::default(),
            now_ms,
        );
        intake.identity = Identity::new(arrivals.clone(), intake.now_ns);
        let (redactor, options) = (Redactor::new(HashKey::none(), Default::default()), Options::default());
        let mut sink = Sink::new(&mut intake, &redactor, &options).unwrap();
        read(body.as_bytes(), &mut sink).unwrap();
        sink.finish();
        intake.finish().unwrap();
        intake.identity.sending();
        if !fails {
            intake.identity.acknowledged();
        }
        assert_eq!(intake.summary.refused_lines, 0, "{body}");
        let batch = LogBatch::parse(intake.parts[0].batches[0].bytes.clone()).unwrap();
        let row = |row| (batch.timestamp(row), format!("{:?}", Vec::from_iter(batch.metadata(row))));
        (0..batch.rows()).map(row).collect()
    }

    #[test]
    fn a_time_is_read_in_every_field_and_form() {
        for fields in [
            r#""time": "11/14/2023 22:14:00""#,
            r#""time": "11/14/2023 22:14:00.000Z""#,
            r#""time": "11/14/2023 10:14:00 PM""#,
            r#""time": "11/14/2023 10:14:00\u202fPM UTC""#,
            r#""time": "11/14/2023 22:14 +00:00""#,
            r#""EventTimeString": "11/14/2023 10:14:00 PM +00:00""#,
            r#""EventTimeString": "11/15/2023 3:44:00 AM +05:30""#,
            r#""time": "", "timeStamp": "2023-11-14T22:14:00+00:00""#,
            r#""time": "1970-01-01T00:00:00Z", "TimeGenerated": "11/14/2023 2:14:00.0000000 PM -08:00""#,
            r#""startTime": "2020-01-01T00:00:00Z", "EventTimestamp": 1700000040"#,
        ] {
            assert_eq!(
                rows(&format!("{{{fields}}}"), NOW_MS, &Arc::default(), false)[0].0,
                TIME_NS,
                "{fields}"
            );
        }
    }

    #[test]
    fn a_record_without_a_time_gets_that_of_its_arrival_and_an_id_for_retries() {
        let body = r#"[{"a": 1}, {"a": 1}, {"time": ""}, {"time": "28/12/2023 10:00:00"}, {"time": "0001-01-01T00:00:00Z"}]"#;
        let arrivals = Arc::default();
        let failed = rows(body, NOW_MS, &arrivals, true);
        assert_eq!(
            Vec::from_iter(failed.iter().map(|row| row.0)),
            [0, 1, 2, 3, 4].map(|ns| NOW_MS * 1_000_000 + ns)
        );
        assert_ne!(rows(r#"{"a": 1}"#, NOW_MS, &arrivals, false)[0].1, failed[0].1);
        assert_eq!(rows(body, NOW_MS + 5, &arrivals, false), failed);
        // After its acknowledgement, the same body is a new event.
        assert_ne!(rows(body, NOW_MS + 60_000, &arrivals, false)[0].1, failed[0].1);
    }
}
