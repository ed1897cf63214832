//! Amazon Data Firehose's HTTP endpoint delivery, with the records of a CloudWatch Logs subscription.

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use sextant_model::{
    ErrorClass,
    place::{Part, Sent},
};
use sextant_proto::WriteError;

use super::{
    invalid,
    json::Json,
    sink::{Record, Sink},
};
use crate::{
    body::{Encoding, decompress_within},
    logs::{beginning, identity::hash_all},
};

/// Firehose's own limits.
const RECORDS_MAX: usize = 10_000;
const ENCODED_BYTES_MAX: usize = 1_365_336;
/// Of a decompressed record.
const RECORD_BYTES_MAX: usize = 8 << 20;
/// CloudWatch Logs' limit for the name of a group or stream. Each line repeats both.
const NAME_BYTES_MAX: usize = 512;

/// EKS appends an id to these names of log streams.
const COMPONENTS: [&str; 6] = [
    "kube-apiserver-audit",
    "kube-apiserver",
    "authenticator",
    "kube-controller-manager",
    "cloud-controller-manager",
    "kube-scheduler",
];

#[derive(Default)]
pub(super) struct Batch<'a> {
    id: u64,
    time_ns: Option<i64>,
    records: Vec<Json<'a>>,
}

impl<'a> Batch<'a> {
    /// Sets `request_id` even if the rest is invalid.
    pub fn parse(body: &'a [u8], request_id: &mut String) -> Result<Self, WriteError> {
        let mark_len = encoding_rs::Encoding::for_bom(body).map_or(0, |(_, len)| len);
        let json = Json::parse(str::from_utf8(&body[mark_len..]).unwrap_or_default());
        let [id, time, list] = json.fields(["requestId", "timestamp", "records"]);
        beginning(&id.text(), NAME_BYTES_MAX).clone_into(request_id);
        if !list.is_array() {
            return Err(invalid("the body must be a JSON object in UTF-8 with a list of records"));
        }
        let mut records = Vec::new();
        list.each(|record| records.extend((records.len() <= RECORDS_MAX).then_some(record)));
        if records.len() > RECORDS_MAX {
            return Err(invalid(format!("a request may have {RECORDS_MAX} records")));
        }
        Ok(Self { id: hash_all(0, [id.or(time).raw(), list.raw()]), time_ns: time.time_ns(), records })
    }

    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Reads records from `next` on until they exceed `bytes_max`. Returns the index of the following one, and their size.
    pub fn read(
        &self,
        mut next: usize,
        bytes_max: usize,
        sink: &mut Sink<'_>,
    ) -> Result<(usize, usize), WriteError> {
        sink.identify(format!("{}/{next}", self.id).as_bytes());
        let mut bytes = 0;
        while next < self.len() && bytes < bytes_max {
            match data(self.records[next].get("data"), sink) {
                Ok(data) => {
                    bytes += data.len();
                    match sink.intake.body_text(&data) {
                        Ok(text) => self.read_text(next, &text, sink),
                        Err(error) => sink.reject(format_args!("record {next}: {}", error.reason)),
                    }
                }
                Err(error) if error.class == ErrorClass::Unavailable => return Err(error),
                Err(error) if error.class == ErrorClass::TooLarge => {
                    bytes += RECORD_BYTES_MAX;
                    sink.reject(format_args!(
                        "record {next} exceeds {RECORD_BYTES_MAX} bytes when decompressed"
                    ));
                }
                Err(error) => {
                    // Stands for the work of decompressing up to the error.
                    bytes += RECORD_BYTES_MAX.min(32 * self.records[next].raw().len());
                    sink.reject(format_args!("record {next}: {}", error.reason));
                }
            }
            next += 1;
        }
        Ok((next, bytes))
    }

    pub fn read_text(&self, index: usize, text: &str, sink: &mut Sink<'_>) {
        if text.trim_start().starts_with('{')
            && (text.contains("\"logEvents\"") || text.contains("\"CONTROL_MESSAGE\""))
        {
            return Json::sequence(text).for_each(|message| read_message(message, index, sink));
        }
        // Firehose's message extraction leaves bare lines, and so do other producers. One JSON value may span lines.
        let lines_max =
            if text.lines().next() == Some("{") || Json::parse(text).exists() { 1 } else { usize::MAX };
        for (number, line) in text.splitn(lines_max, '\n').enumerate() {
            let id = &format!("{}/{index}/{number}", self.id);
            sink.add(Record { time_ns: self.time_ns, has_request_time: true, id, ..Record::default() }, line);
        }
    }
}

fn data(value: Json<'_>, sink: &Sink<'_>) -> Result<Bytes, WriteError> {
    // AWS's own example has an object here.
    if value.is_object() && value.raw().len() <= ENCODED_BYTES_MAX {
        return Ok(Bytes::copy_from_slice(value.raw().as_bytes()));
    }
    let encoded =
        value.raw().starts_with('"').then(|| value.text()).filter(|text| text.len() <= ENCODED_BYTES_MAX);
    let data = encoded.and_then(|text| STANDARD.decode(&*text).ok());
    let data = data
        .ok_or_else(|| invalid(format!("its data is not Base64 of up to {ENCODED_BYTES_MAX} characters")))?;
    let encoding = if data.starts_with(&[0x1f, 0x8b]) { Encoding::Gzip } else { Encoding::Identity };
    decompress_within(encoding, data.into(), RECORD_BYTES_MAX, &sink.intake.memory.budget)
}

fn read_message(message: Json<'_>, index: usize, sink: &mut Sink<'_>) {
    let [kind, owner, group, stream, events] =
        message.fields(["messageType", "owner", "logGroup", "logStream", "logEvents"]);
    let [kind, owner, group, stream] = [kind, owner, group, stream].map(Json::text);
    if kind == "CONTROL_MESSAGE" {
        return;
    }
    if !events.is_array() || owner.len().max(group.len()).max(stream.len()) > NAME_BYTES_MAX {
        return sink.reject(format_args!("record {index} is not a valid message of CloudWatch Logs"));
    }
    let cluster = group.strip_prefix("/aws/eks/").and_then(|rest| rest.strip_suffix("/cluster"));
    let component = COMPONENTS.into_iter().find(|name| stream.starts_with(name));
    let mut place = Sent::default();
    if let Some((cluster, _)) =
        group.strip_prefix("/aws/containerinsights/").and_then(|rest| rest.split_once('/'))
    {
        place.set(Part::Cluster, cluster);
    }
    let shared = Record {
        place: Some(&place),
        cluster: cluster.unwrap_or(""),
        component: component.or_else(|| cluster.map(|_| "other")).unwrap_or(""),
        is_audit: component == Some("kube-apiserver-audit"),
        metadata: &[("account", &owner), ("log_group", &group), ("log_stream", &stream)],
        ..Record::default()
    };
    events.each(|event| match event.fields(["id", "timestamp", "message"]) {
        [id, time, text] if text.exists() => {
            sink.add(Record { id: &id.text(), time_ns: time.time_ns(), ..shared }, &text.text())
        }
        _ => sink.reject(format_args!("record {index} has an event without a message")),
    });
}
