//! Gives a stream the labels of its place, and splits it if only its lines say which pod they are from (ADR 50).

use std::{borrow::Cow, mem, sync::LazyLock};

use memchr::memmem::Finder;
use sextant_model::{
    LabelIter, Labels,
    place::{Meaning, Part, SHIPPER_OBJECT, Sent},
};

use super::{Intake, Pair};
use crate::{
    canonical::pairs_of,
    logs::{
        document::{each_member, value_text},
        service::{SERVICE_NAME, names_application},
    },
    place::{put_merged, value_bytes_max},
    scope::without_foreign_origin,
};

/// The fields of a shipper's object that mean anything are at most this deep.
const DEPTH_MAX: usize = 2;

static SHIPPER_KEY: LazyLock<Finder<'static>> =
    LazyLock::new(|| Finder::new(&format!("\"{SHIPPER_OBJECT}\"")).into_owned());

/// The place of the current stream.
#[derive(Debug, Default)]
pub(super) struct Placing {
    /// How many of its labels do not count toward the limit.
    pub added: usize,
    /// Whether the next line may say more about the place.
    pub reads_lines: bool,
    /// The labels as they were sent.
    sent: Vec<u8>,
    /// The encoded place of the whole stream, and that of the last line.
    of_stream: String,
    of_line: String,
    /// The shipper's object in the last line. A pod's lines come in runs, so few are parsed.
    object: String,
    has_namespace: bool,
    /// Set for the first line of one pod's stream. If a shipper has not described that line, it has described none.
    is_trial: bool,
}

impl Intake {
    /// Starts a stream with these canonical labels. The following lines belong to it.
    pub(crate) fn stream(&mut self, labels: &[u8]) {
        self.stream_at(labels, &Sent::default());
    }

    /// Like [`Self::stream`], for an OTLP resource with these attributes that are not labels.
    pub(crate) fn stream_of_resource(&mut self, labels: &[u8], attributes: &[Pair<'_>]) {
        let value = |key: &str| attributes.iter().find(|(name, _)| name == key).map(|(_, value)| &**value);
        let mut place = Sent::default();
        for part in Part::ALL {
            place.set(part, part.attributes().into_iter().find_map(value).unwrap_or(""));
        }
        // These are labels by default, so the tenant has asked for fewer streams.
        if value(Part::Pod.attribute()).or(value(Part::Container.attribute())).is_some() {
            place.keep_owner();
        }
        self.stream_at(labels, &place);
    }

    /// Like [`Self::stream`], with what else is known about its place.
    pub(crate) fn stream_at(&mut self, labels: &[u8], known: &Sent<'_>) {
        let renamed = self.header.tenant.scope().and_then(|scope| without_foreign_origin(scope, labels));
        let labels = renamed.as_ref().map_or(labels, Labels::as_bytes);
        let mut place = Sent::of_stream(LabelIter::over(labels));
        fill(&mut place, known);
        self.start_placed(labels, &place);
        let placing = &mut self.stream.placing;
        placing.reads_lines = !is_read_by_agent(labels);
        if placing.reads_lines {
            labels.clone_into(&mut placing.sent);
            placing.of_stream.clear();
            place.encode(&mut placing.of_stream);
            placing.of_line.clear();
            placing.object.clear();
            placing.has_namespace = place.has(Part::Namespace);
            placing.is_trial = place.has(Part::Pod);
        }
    }

    /// Says that the lines of the current stream were already searched for a place.
    pub(crate) fn keep_stream_whole(&mut self) {
        self.stream.placing.reads_lines = false;
    }

    fn start_placed(&mut self, labels: &[u8], place: &Sent<'_>) {
        let placing = &mut self.stream.placing;
        placing.added = 0;
        if place.is_empty() {
            return self.start_stream(labels);
        }
        let limits = &self.limits;
        let mut more = Vec::from(Part::ALL.map(|part| (part.label(), place.get(part))));
        if limits.discover_service_name && !place.app().is_empty() && !names_application(labels) {
            more.push((SERVICE_NAME, place.app()));
        }
        more.retain(|(name, value)| {
            let is_long_name = (1..name.len()).contains(&limits.max_label_name_length);
            !is_long_name && value.len() <= value_bytes_max(limits) && !value.contains('\0')
        });
        more.sort_unstable();
        let mut placed = Vec::with_capacity(2 * labels.len());
        placing.added = put_merged(pairs_of(labels), more, &mut placed);
        self.start_stream(&placed);
    }

    /// Continues in the stream of the pod that a line names, in a shipper's object or in its metadata.
    pub(super) fn follow_line(&mut self, line: &str, metadata: &[Pair<'_>]) {
        let placing = &mut self.stream.placing;
        let from_object = from_shipper_object(line);
        if !placing.object.is_empty() && from_object.is_some_and(|text| text.starts_with(&placing.object)) {
            return;
        }
        placing.object.clear();
        let mut of_line = String::new();
        if let Some(object) = from_object.and_then(|_| shipper_object(line)) {
            placing.object.push_str(object);
            let mut place = Sent::default();
            read_object(object, &mut SHIPPER_OBJECT.to_owned(), 1, &mut place);
            place.encode(&mut of_line);
        } else if metadata.iter().any(|(name, _)| Meaning::of_field(name).is_some()) {
            of_metadata(metadata, placing.has_namespace).encode(&mut of_line);
        }
        if mem::take(&mut placing.is_trial) && of_line.is_empty() {
            placing.reads_lines = false;
        }
        if of_line == placing.of_line {
            return;
        }
        placing.of_line.clone_from(&of_line);
        let (labels, of_stream) = (placing.sent.clone(), placing.of_stream.clone());
        let (mut place, told) = (Sent::decode(&of_stream), Sent::decode(&of_line));
        // A line that contradicts its stream is about another pod.
        let agrees = |part| !place.has(part) || !told.has(part) || place.get(part) == told.get(part);
        if (placing.has_namespace || told.has(Part::Namespace))
            && agrees(Part::Namespace)
            && agrees(Part::Pod)
        {
            fill(&mut place, &told);
        }
        self.start_placed(&labels, &place);
    }
}

/// Adds what `place` lacks.
fn fill<'a>(place: &mut Sent<'a>, other: &'a Sent<'_>) {
    for part in Part::ALL {
        place.offer(Meaning::Part(part), u8::MAX, other.get(part).into());
    }
    place.offer(Meaning::App, u8::MAX, other.app().into());
}

/// Only our agent sets `workload`. Unless it forwards a shipper's records, which have a `tag`, the lines are the application's own.
fn is_read_by_agent(labels: &[u8]) -> bool {
    let has = |wanted: &[u8]| pairs_of(labels).any(|(name, _)| name == wanted);
    has(b"workload") && !has(b"tag")
}

/// The rest of a line from what may be a shipper's object, found without parsing.
fn from_shipper_object(line: &str) -> Option<&str> {
    if !line.starts_with('{') {
        return None;
    }
    let values = SHIPPER_KEY.find_iter(line.as_bytes()).filter_map(|at| {
        let rest = line[at + SHIPPER_KEY.needle().len()..].trim_ascii_start();
        Some(rest.strip_prefix(':')?.trim_ascii_start())
    });
    values.filter(|value| value.starts_with('{')).last()
}

fn shipper_object(line: &str) -> Option<&str> {
    let mut object = None;
    let parsed = each_member(line, |name, value| {
        if name == SHIPPER_OBJECT && value.get().starts_with('{') {
            object = Some(value.get());
        }
        Ok(())
    });
    parsed.ok().and(object)
}

fn read_object<'a>(object: &'a str, name: &mut String, depth: usize, place: &mut Sent<'a>) {
    let outer = name.len();
    // The line has been parsed, so the object is valid.
    let _ = each_member(object, |key, value| {
        name.truncate(outer);
        name.extend([".", &key]);
        if value.get().starts_with('{') && depth < DEPTH_MAX {
            read_object(value.get(), name, depth + 1, place);
        } else if let Some((meaning, rank)) = Meaning::of_field(name).filter(|_| value.get().starts_with('"'))
        {
            place.offer(meaning, rank, value_text(value)?);
        }
        Ok(())
    });
}

/// In a stream that has a namespace, OpenTelemetry's attributes of a record are the application's.
fn of_metadata<'a>(metadata: &'a [Pair<'_>], has_namespace: bool) -> Sent<'a> {
    let mut place = Sent::default();
    for (name, value) in metadata {
        if let Some((meaning, rank)) = Meaning::of_field(name)
            && (!has_namespace || name.starts_with(SHIPPER_OBJECT))
        {
            place.offer(meaning, rank, Cow::Borrowed(&**value));
        }
    }
    place
}
