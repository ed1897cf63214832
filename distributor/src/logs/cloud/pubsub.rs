//! Pub/Sub's push delivery of Cloud Logging's `LogEntry`. Every error status is retried, so no content fails a request.

use std::borrow::Cow;

use base64::{
    Engine,
    engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD},
};
use encoding_rs::UTF_8;
use http::HeaderMap;
use serde_json::Value;
use sextant_model::place::{Part, Sent};
use sextant_proto::WriteError;

use super::{
    gke_audit,
    json::Json,
    sink::{Record, Sink},
};
use crate::{body::text_of, logs::time};

/// Of the audit record of another service, which is parsed as a whole to be redacted.
const PAYLOAD_BYTES_MAX: usize = 512 << 10;

pub(super) fn read(body: &[u8], headers: &HeaderMap, sink: &mut Sink<'_>) -> Result<(), WriteError> {
    // The decoded data, and the copies of its payload.
    sink.intake.reserve(3 * body.len())?;
    sink.identify(body);
    let body = &*UTF_8.decode_with_bom_removal(body).0;
    let (message, header_id) =
        (Json::parse(body).get("message"), text_of(headers, "x-goog-pubsub-message-id"));
    if header_id.is_some() || !message.is_object() {
        let time_ns = text_of(headers, "x-goog-pubsub-publish-time").and_then(time::of_field);
        read_data(body, Record { id: header_id.unwrap_or(""), time_ns, ..Record::default() }, sink);
        return Ok(());
    }
    let [data, id, other_id, time, other_time] =
        message.fields(["data", "messageId", "message_id", "publishTime", "publish_time"]);
    let (data, id) = (data.text(), id.or(other_id).text());
    let message = Record { id: &id, time_ns: time.or(other_time).time_ns(), ..Record::default() };
    // Protobuf's JSON allows both alphabets, with or without padding.
    let data = data.trim_end_matches('=');
    match STANDARD_NO_PAD.decode(data).or_else(|_| URL_SAFE_NO_PAD.decode(data)) {
        Ok(data) => read_data(&UTF_8.decode_with_bom_removal(&data).0, message, sink),
        Err(_) => sink.reject("message.data is not Base64"),
    }
    Ok(())
}

fn read_data(data: &str, message: Record<'_>, sink: &mut Sink<'_>) {
    let entry = Json::parse(data);
    let [text, json, proto, resource] =
        entry.fields(["textPayload", "jsonPayload", "protoPayload", "resource"]);
    if !text.or(json).or(proto).exists() {
        // A part of an audit record cannot be redacted.
        let is_broken =
            !entry.exists() && data.trim_start().starts_with('{') || data.contains("protoPayload");
        return if is_broken {
            sink.reject("the message is not a valid LogEntry")
        } else {
            sink.add(message, data)
        };
    }
    let [id, time, received, severity, log, labels] =
        entry.fields(["insertId", "timestamp", "receiveTimestamp", "severity", "logName", "labels"]);
    let names = [
        "cluster_name",
        "component_name",
        "project_id",
        "location",
        "namespace_name",
        "pod_name",
        "container_name",
    ];
    let [cluster, component, project, location, namespace, pod, container] =
        resource.get("labels").fields(names).map(Json::text);
    let [id, severity, log] = [id, severity, log].map(Json::text);
    let component = match &*component {
        "apiserver" | "scheduler" | "controller-manager" => format!("kube-{component}").into(),
        _ => component,
    };
    let mut place = Sent::default();
    if !pod.is_empty() {
        place.set(Part::Pod, &*pod);
        place.set(Part::Container, container);
        place.set(Part::Node, labels.get("compute.googleapis.com/resource_name").text());
    }
    let record = Record {
        place: Some(&place),
        cluster: &cluster,
        component: &component,
        namespace: &namespace,
        time_ns: time.or(received).time_ns().or(message.time_ns),
        // A sink may publish an entry twice, as two messages.
        id: if id.is_empty() { message.id } else { &id },
        metadata: &[
            ("severity", &severity),
            ("log_name", &log),
            ("project", &project),
            ("location", &location),
            ("pod", &pod),
        ],
        ..message
    };
    if gke_audit::is_from_kubernetes(proto) {
        sink.add(Record { is_audit: true, ..record }, &gke_audit::event(entry, proto));
    } else if proto.exists() {
        read_other_audit(proto.raw(), record, sink);
    } else {
        sink.add(record, &line(text.or(json)));
    }
}

fn read_other_audit(payload: &str, record: Record<'_>, sink: &mut Sink<'_>) {
    let fits = payload.len() <= PAYLOAD_BYTES_MAX && sink.intake.reserve_record(payload.len());
    let Some(Ok(mut payload)) = fits.then(|| serde_json::from_str::<Value>(payload)) else {
        return sink.reject(format_args!("a protoPayload exceeds {PAYLOAD_BYTES_MAX} bytes or 128 levels"));
    };
    sink.redactor.object(&mut payload);
    sink.add(record, &payload.to_string());
}

/// The control plane's payloads are a `message` and a `pid`. One with more fields stays JSON.
fn line(payload: Json<'_>) -> Cow<'_, str> {
    let mut has_more = false;
    let _ = crate::logs::each_member(payload.raw(), |name, _| {
        has_more |= !matches!(&*name, "message" | "pid");
        Ok(())
    });
    if has_more { payload } else { payload.get("message").or(payload) }.text()
}
