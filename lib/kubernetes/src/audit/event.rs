//! Reads an audit event, and removes what must not be stored. No error quotes its input.

use std::fmt;

use serde::{
    Deserialize, Deserializer,
    de::{Error, IgnoredAny, MapAccess, SeqAccess, Visitor},
};
use serde_json::{Map, Value, json, value::RawValue};

use crate::{AuditedWrite, Redactor, items, parse_time, text};

/// The fields that are forwarded. Nobody knows what others may hold.
const FIELDS: [&str; 17] = [
    "level",
    "auditID",
    "stage",
    "requestURI",
    "verb",
    "user",
    "impersonatedUser",
    "authenticationMetadata",
    "sourceIPs",
    "userAgent",
    "objectRef",
    "requestReceivedTimestamp",
    "stageTimestamp",
    "responseStatus",
    "annotations",
    "requestObject",
    "responseObject",
];
/// A larger field is left out.
const FIELD_BYTES_MAX: usize = 128 << 10;
/// Of a field of an [`AuditedWrite`].
const TEXT_BYTES_MAX: usize = 1024;
const EVENTS_MAX: usize = 100_000;
/// The annotation with which the API server marks an event that it has shortened.
const TRUNCATED: &str = "audit.k8s.io/truncated";
/// What EKS appends to an event that it has cut.
const CUT_MARK: &str = "[Truncated...]";
/// Prefixes of the annotations that cannot quote a request.
const HARMLESS_ANNOTATIONS: [&str; 4] =
    ["apiserver.latency.k8s.io/", "authentication.k8s.io/", "authorization.k8s.io/", TRUNCATED];

/// An `audit.k8s.io/v1` event, ready to be stored.
pub struct AuditEvent {
    pub time_ns: i64,
    pub namespace: String,
    /// The redacted event, as JSON.
    pub line: String,
    pub write: Option<AuditedWrite>,
}

impl AuditEvent {
    pub fn parse(json: &str, redactor: &Redactor) -> Result<Self, String> {
        Self::parse_record(json, None, redactor)
    }

    /// Also accepts an event that a cloud has cut short, if its record has a time. The fields before the cut are kept.
    pub fn parse_record(json: &str, record_ns: Option<i64>, redactor: &Redactor) -> Result<Self, String> {
        let mut fields = Fields::default();
        let Err(error) = fields.read(json) else { return Self::new(&fields, None, redactor) };
        // The parser reports an unfinished number as invalid.
        let start = json.strip_suffix(CUT_MARK).unwrap_or(json).trim_end_matches(['-', '+', '.', 'e', 'E']);
        let is_cut = fields.read(start).is_err_and(|error| error.is_eof());
        if !is_cut || record_ns.is_none() || !fields.has("auditID") {
            return Err(invalid("an event", &error));
        }
        Self::new(&fields, record_ns, redactor)
    }

    /// `cut_ns` is the time of the record, if the event was cut.
    fn new(fields: &Fields<'_>, cut_ns: Option<i64>, redactor: &Redactor) -> Result<Self, String> {
        let mut event = json!({"kind": "Event", "apiVersion": "audit.k8s.io/v1"});
        let (mut is_truncated, mut response) = (cut_ns.is_some(), None);
        for (name, raw) in FIELDS.into_iter().zip(fields.values) {
            let Some(raw) = raw.map(RawValue::get) else { continue };
            match Some(raw)
                .filter(|raw| raw.len() <= FIELD_BYTES_MAX)
                .and_then(|raw| serde_json::from_str(raw).ok())
            {
                Some(value) => event[name] = value,
                None => is_truncated = true,
            }
            if name == "responseObject" {
                response = Some(raw);
            }
        }
        let time = |name| parse_time(event[name].as_str()?);
        let received_ns = time("requestReceivedTimestamp");
        let time_ns = time("stageTimestamp").or(received_ns).or(cut_ns);
        let time_ns = time_ns.ok_or("an event has no valid stageTimestamp")?;
        // The options of a deletion say whether it was a dry run.
        let lacks_options = cut_ns.is_some()
            && event["level"] != "Metadata"
            && !(fields.has("requestObject") || fields.is_past_request);
        let write = write(&event, response, received_ns.unwrap_or(time_ns)).filter(|write| {
            !(lacks_options && (write.verb.starts_with("delete") || write.subresource == "eviction"))
        });
        if is_about_credentials(&event) {
            strip(&mut event);
        }
        redactor.audit_event(&mut event);
        if is_truncated {
            let mut annotations =
                event["annotations"].as_object_mut().map(std::mem::take).unwrap_or_default();
            annotations.insert(TRUNCATED.to_owned(), "true".into());
            event["annotations"] = annotations.into();
        }
        // Any client can put any text in a URL.
        let is_name =
            |name: &&str| name.len() <= 63 && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-');
        let namespace = Some(text(&event, "/objectRef/namespace")).filter(is_name).unwrap_or("").to_owned();
        Ok(Self { time_ns, namespace, line: event.to_string(), write })
    }
}

/// Whether the bodies may be credentials. That is assumed if the event does not name its resource.
fn is_about_credentials(event: &Value) -> bool {
    matches!(
        text(event, "/objectRef/resource"),
        "" | "secrets" | "tokenreviews" | "tokenrequests" | "tokencredentialrequests"
    ) || text(event, "/objectRef/subresource") == "token"
}

/// Removes the bodies, and the messages and annotations that may quote them.
fn strip(event: &mut Value) {
    let retain = |object: Option<&mut Value>, keep: &dyn Fn(&str) -> bool| match object {
        Some(Value::Object(fields)) => fields.retain(|name, _| keep(name)),
        Some(other) => *other = Map::new().into(),
        None => {}
    };
    retain(Some(event), &|name| !matches!(name, "requestObject" | "responseObject"));
    retain(event.get_mut("responseStatus"), &|name| matches!(name, "code" | "reason" | "status"));
    retain(event.get_mut("annotations"), &|name| {
        HARMLESS_ANNOTATIONS.iter().any(|prefix| name.starts_with(prefix))
    });
}

/// The change to an object that an event reports, if any.
fn write(event: &Value, response: Option<&str>, time: i64) -> Option<AuditedWrite> {
    let field = |pointer| {
        let text = text(event, pointer);
        &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
    };
    let [verb, group, resource, subresource] =
        ["/verb", "/objectRef/apiGroup", "/objectRef/resource", "/objectRef/subresource"].map(field);
    let query = text(event, "/requestURI").split_once('?').map_or("", |(_, query)| query);
    // A deletion has its options in the body.
    let is_dry_run = form_urlencoded::parse(query.as_bytes()).any(|(name, _)| name == "dryRun")
        || (verb.starts_with("delete") && !items(event, "/requestObject/dryRun").is_empty())
        || (subresource == "eviction" && !items(event, "/requestObject/deleteOptions/dryRun").is_empty());
    let is_ignored = matches!(
        (group, resource),
        (_, "")
            | ("" | "events.k8s.io", "events")
            | ("coordination.k8s.io", "leases")
            | ("authentication.k8s.io" | "authorization.k8s.io", _)
    ) || matches!(subresource, "token" | "attach" | "exec" | "portforward" | "proxy");
    let is_done = event["stage"] == "ResponseComplete"
        && matches!(event["responseStatus"]["code"].as_u64(), Some(200..300));
    if !matches!(verb, "create" | "update" | "patch" | "delete" | "deletecollection")
        || !is_done
        || is_dry_run
        || is_ignored
    {
        return None;
    }
    let name = match field("/objectRef/name") {
        "" if verb == "create" => response.and_then(generated_name).unwrap_or_default(),
        name => name.to_owned(),
    };
    // The API server reports a namespace as lying in itself.
    let namespace = if (group, resource) == ("", "namespaces") { "" } else { field("/objectRef/namespace") };
    let user = Some(field("/impersonatedUser/username")).filter(|user| !user.is_empty());
    Some(AuditedWrite {
        time,
        audit_id: field("/auditID").to_owned(),
        api_group: group.to_owned(),
        resource: resource.to_owned(),
        subresource: subresource.to_owned(),
        namespace: namespace.to_owned(),
        name,
        verb: verb.to_owned(),
        user: user.unwrap_or_else(|| field("/user/username")).to_owned(),
        user_agent: field("/userAgent").to_owned(),
    })
}

fn generated_name(response: &str) -> Option<String> {
    #[derive(Deserialize)]
    struct Object {
        metadata: Metadata,
    }
    #[derive(Deserialize)]
    struct Metadata {
        name: String,
    }
    Some(serde_json::from_str::<Object>(response).ok()?.metadata.name)
        .filter(|name| name.len() <= TEXT_BYTES_MAX)
}

/// The events of an `EventList`.
pub fn audit_events_of(list: &str) -> Result<Vec<&RawValue>, String> {
    #[derive(Deserialize)]
    struct List<'a> {
        #[serde(borrow)]
        items: Option<Items<'a>>,
        kind: Option<String>,
    }
    match serde_json::from_str(list).map_err(|e| invalid("the EventList", &e))? {
        List { items: Some(Items(items)), .. } => Ok(items),
        List { kind, .. } if kind.as_deref() == Some("EventList") => Ok(Vec::new()),
        _ => Err("expected an EventList with `items`".to_owned()),
    }
}

/// The parser's own message may quote a value.
fn invalid(what: &str, error: &serde_json::Error) -> String {
    let problem = match error.classify() {
        serde_json::error::Category::Eof => "is cut short",
        serde_json::error::Category::Data => "has a value of the wrong type or size",
        _ => "is not valid JSON",
    };
    format!("{what} {problem}, at line {} column {}", error.line(), error.column())
}

/// The values of [`FIELDS`].
#[derive(Default)]
struct Fields<'a> {
    values: [Option<&'a RawValue>; FIELDS.len()],
    /// Whether a field has begun that the API server writes after the request's body.
    is_past_request: bool,
}

impl<'a> Fields<'a> {
    /// Keeps the fields that precede an error.
    fn read(&mut self, json: &'a str) -> serde_json::Result<()> {
        let mut parser = serde_json::Deserializer::from_str(json);
        parser.deserialize_map(self)?;
        parser.end()
    }

    fn has(&self, name: &str) -> bool {
        FIELDS.into_iter().zip(self.values).any(|(known, value)| known == name && value.is_some())
    }
}

impl<'de> Visitor<'de> for &mut Fields<'de> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(name) = map.next_key::<String>()? {
            self.is_past_request |= matches!(&*name, "responseObject" | "requestReceivedTimestamp");
            match FIELDS.iter().zip(&mut self.values).find(|(known, _)| **known == name) {
                Some((_, value)) => *value = map.next_value()?,
                None => _ = map.next_value::<IgnoredAny>()?,
            }
        }
        Ok(())
    }
}

/// Up to [`EVENTS_MAX`] values.
struct Items<'a>(Vec<&'a RawValue>);

impl<'de: 'a, 'a> Deserialize<'de> for Items<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Self(Vec::new()))
    }
}

impl<'de: 'a, 'a> Visitor<'de> for Items<'a> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut seq: A) -> Result<Self, A::Error> {
        while let Some(item) = seq.next_element()? {
            if self.0.len() == EVENTS_MAX {
                return Err(A::Error::custom("too many events"));
            }
            self.0.push(item);
        }
        Ok(self)
    }
}
