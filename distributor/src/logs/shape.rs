//! Picks the timestamp, line and stream labels from the fields of a document.
//!
//! The defaults are the field names of Fluent Bit, Filebeat, Vector, Logstash, rsyslog, journald and OpenTelemetry. A request
//! can name others, see `options`.

use std::borrow::Cow;

use sextant_limits::TenantLimits;
use sextant_model::place::{Meaning, Part, SHIPPER_OBJECT, Sent};

use super::{
    Pair,
    document::{edited, read_fields},
    intake::PAIRS_MAX,
    loki::labels,
    options::Options,
    text::{beginning, decolorize},
    time::{DAY_NS, Form, parse_time},
};

/// A guessed timestamp is not older than the year 2000.
const GUESS_MIN_NS: i64 = 946_684_800_000_000_000;

/// Fields that often hold the timestamp, but may hold a duration or a date of the application.
const GUESSED_TIME_FIELDS: [&str; 8] = [
    "@timestamp",
    "timestamp",
    "time",
    "date",
    "timereported",
    "timegenerated",
    "Timestamp",
    "__REALTIME_TIMESTAMP",
];
/// Where shippers and container runtimes put their time.
const SHIPPER_TIME_FIELDS: [&str; 4] = ["@timestamp", "time", "date", "timestamp"];
/// A time without a zone that is this far from its arrival may be a local time. Zones are 1 to 14 hours from UTC.
const ZONE_OFFSETS_NS: std::ops::Range<u64> = DAY_NS as u64 / 48..DAY_NS as u64 / 24 * 15;
const LINE_FIELDS: [&str; 8] = ["_msg", "message", "log", "msg", "MESSAGE", "body.text", "body", "Body"];

/// The default stream labels.
const LABELS: [&str; 7] = ["namespace", "pod", "container", "host", "service_name", "app", CLUSTER];
const CLUSTER: &str = "cluster";

/// The label that a field maps to, as an index into [`LABELS`], and the field's rank. If several fields map to one
/// label, the lowest rank wins.
fn label_of(field: &str) -> Option<(usize, u8)> {
    Some(match field {
        "container.name" => (2, 5),
        "container_name" => (2, 6),
        "host.name" => (3, 0),
        "host" => (3, 1),
        "hostname" => (3, 2),
        "host.hostname" => (3, 3),
        "_HOSTNAME" => (3, 4),
        "fromhost" => (3, 5),
        "service.name" => (4, 0),
        "service_name" => (4, 1),
        "SYSLOG_IDENTIFIER" => (5, 5),
        _ => match Meaning::of_field(field)? {
            (Meaning::Part(Part::Namespace), rank) => (0, rank),
            (Meaning::Part(Part::Pod), rank) => (1, rank),
            (Meaning::Part(Part::Container), rank) => (2, rank),
            (Meaning::Part(Part::Node), rank) if field.starts_with(SHIPPER_OBJECT) => (3, 5 + rank),
            (Meaning::App, rank) if field.starts_with("kubernetes.labels.") => (5, rank),
            (Meaning::Part(Part::Cluster), rank) => (6, rank),
            _ => return None,
        },
    })
}

/// The name of a resource's attribute, without the prefix of OpenTelemetry's Elasticsearch exporter.
fn of_resource(field: &str) -> Option<&str> {
    ["resource.attributes.", "Resource."].into_iter().find_map(|prefix| field.strip_prefix(prefix))
}

/// Who has said which pod a document is from. Its other fields are then the application's, and may have any number of values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Describer {
    Nobody,
    OpenTelemetry,
    Shipper,
}

impl Describer {
    /// Whether a field may become a label by default.
    fn vouches_for(self, field: &str) -> bool {
        match self {
            Self::Nobody => true,
            Self::OpenTelemetry => field.contains('.'),
            Self::Shipper => {
                field.starts_with(SHIPPER_OBJECT)
                    || matches!(Meaning::of_field(field), Some((Meaning::Part(Part::Cluster), _)))
            }
        }
    }
}

fn describer(fields: &[Pair<'_>]) -> Describer {
    let describers =
        fields.iter().map(|(name, value)| match Meaning::of_field(of_resource(name).unwrap_or(name)) {
            Some((Meaning::Part(Part::Namespace | Part::Pod), _)) if !value.is_empty() => {
                if name.starts_with(SHIPPER_OBJECT) { Describer::Shipper } else { Describer::OpenTelemetry }
            }
            _ => Describer::Nobody,
        });
    describers.max().unwrap_or(Describer::Nobody)
}

/// The settings for converting a request's documents to lines.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape<'a> {
    pub options: &'a Options,
    /// The protocol's own timestamp fields.
    pub time_fields: &'static [&'static str],
    pub now_ns: i64,
    pub is_scoped: bool,
}

/// A document's timestamp, if it has one, and its line.
#[derive(Debug)]
pub(crate) struct Shaped<'a> {
    pub timestamp_ns: Option<i64>,
    pub line: Cow<'a, str>,
    /// What its labels may not say.
    pub place: Sent<'a>,
}

/// Why a document is rejected. The message follows the document's name.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ShapeError {
    #[error("is not a JSON object: {0}")]
    Json(#[from] serde_json::Error),
    #[error(
        "has an invalid timestamp {value:?} in field {field:?}; expected RFC 3339, or Unix time in seconds, \
         milliseconds, microseconds or nanoseconds"
    )]
    Time { field: String, value: String },
}

impl<'a> Shape<'a> {
    /// Splits a document. Fields that are neither timestamp, line nor label become metadata. A document without a message, or with
    /// more metadata than the limits allow, is stored whole as the line.
    pub(crate) fn apply(
        &self,
        json: &'a str,
        limits: &TenantLimits,
        metadata: &mut Vec<Pair<'a>>,
        labels: &mut Vec<Pair<'a>>,
    ) -> Result<Shaped<'a>, ShapeError> {
        let options = self.options;
        metadata.clear();
        labels.clear();
        read_fields(json, options, metadata)?;
        let is_cut = metadata.len() > PAIRS_MAX;
        let describer = describer(metadata);
        let timestamp_ns = self.take_time(metadata, describer)?;
        if options.has_edits() {
            metadata.retain(|(name, _)| !options.drops(name));
            let coloured = metadata.iter_mut().filter(|(name, _)| options.decolorized.matches(name));
            coloured.for_each(|(_, value)| decolorize(value));
        }
        let mut line = names(&options.line, &LINE_FIELDS).find_map(|name| {
            position(metadata, name).map(|i| without_line_end(std::mem::take(&mut metadata[i].1)))
        });
        // VictoriaLogs calls the message `_msg`, whichever field it came from.
        if let Some(line) = line.as_mut().filter(|_| options.decolorized.matches("_msg")) {
            decolorize(line);
        }
        metadata.extend(options.extra.iter().map(|(n, v)| (Cow::Borrowed(&**n), Cow::Borrowed(&**v))));
        let place = self.place(metadata, describer);
        self.take_labels(metadata, labels, describer);
        metadata.retain(|(_, value)| !value.is_empty());
        let bytes: usize = metadata.iter().map(|(name, value)| name.len() + value.len()).sum();
        let (names_max, bytes_max) =
            (limits.max_structured_metadata_entries, limits.max_structured_metadata_size);
        let is_above =
            names_max > 0 && metadata.len() > names_max || bytes_max > 0 && bytes as u64 > bytes_max;
        let line = match line {
            Some(line) if !is_above && !is_cut => line,
            _ => {
                metadata.retain(|(name, _)| options.is_extra(name));
                edited(json.trim(), "", options)?
            }
        };
        Ok(Shaped { timestamp_ns, line, place })
    }

    /// Removes the timestamp from the fields. A field that the request or the protocol names must be valid.
    fn take_time(&self, fields: &mut [Pair<'_>], describer: Describer) -> Result<Option<i64>, ShapeError> {
        if describer == Describer::Shipper
            && self.options.time.is_empty()
            && position(fields, "_time").is_none()
            && let Some(i) = position(fields, "@timestamp")
            // Shippers write UTC, so the application's field has replaced theirs.
            && !fields[i].1.ends_with('Z')
            && let own @ (None | Some((_, Form::Local | Form::Date))) = parse_time(&fields[i].1)
        {
            let of_shipper = self.take_shipper_time(fields);
            let is_doubtful = own.is_none_or(|(t, _)| ZONE_OFFSETS_NS.contains(&t.abs_diff(self.now_ns)));
            if of_shipper.is_some() || is_doubtful {
                return Ok(of_shipper);
            }
        }
        if let Some(i) = names(&self.options.time, self.time_fields).find_map(|name| position(fields, name)) {
            let value = std::mem::take(&mut fields[i].1);
            return match parse_time(&value) {
                Some((timestamp_ns, _)) => Ok(Some(timestamp_ns)),
                // These values request the arrival time.
                None if value == "0" || value == "-" => Ok(None),
                None => {
                    let shown = |text| beginning(text, 64).to_owned();
                    Err(ShapeError::Time { field: shown(&fields[i].0), value: shown(&value) })
                }
            };
        }
        let guess = if self.options.time.is_empty() { self.guess_time(fields) } else { None };
        Ok(guess.map(|(i, timestamp_ns)| {
            fields[i].1 = Cow::default();
            timestamp_ns
        }))
    }

    fn take_shipper_time(&self, fields: &mut [Pair<'_>]) -> Option<i64> {
        let plausible = GUESS_MIN_NS..=self.now_ns.saturating_add(DAY_NS);
        for wanted in SHIPPER_TIME_FIELDS {
            for (_, value) in fields.iter_mut().filter(|(name, _)| name == wanted) {
                if let Some((t, form)) = parse_time(value)
                    && (form == Form::Zoned || form == Form::Number && wanted == "date")
                    && plausible.contains(&t)
                {
                    *value = Cow::default();
                    return Some(t);
                }
            }
        }
        None
    }

    /// The first field that is clearly a timestamp, otherwise the plausible one closest to the current time.
    fn guess_time(&self, fields: &[Pair<'_>]) -> Option<(usize, i64)> {
        let mut nearest: Option<(usize, i64)> = None;
        for name in GUESSED_TIME_FIELDS {
            let Some(i) = position(fields, name) else { continue };
            let Some((t, form)) = parse_time(&fields[i].1) else { continue };
            let is_plausible = (GUESS_MIN_NS..=self.now_ns.saturating_add(DAY_NS)).contains(&t);
            let age = |t: i64| t.abs_diff(self.now_ns);
            match form {
                _ if name == "@timestamp" && (!matches!(form, Form::Number) || t >= GUESS_MIN_NS) => {
                    return Some((i, t));
                }
                _ if !is_plausible => {}
                Form::Zoned => return Some((i, t)),
                Form::Number if age(t) < 30 * DAY_NS as u64 => return Some((i, t)),
                // Probably a duration in nanoseconds.
                Form::Number if name == "time" => {}
                Form::Number | Form::Local if nearest.is_none_or(|(_, other)| age(t) < age(other)) => {
                    nearest = Some((i, t));
                }
                _ => {}
            }
        }
        nearest
    }

    /// The parts of the place that [`Self::take_labels`] does not take. A request that lists its labels gets only the owner besides.
    fn place(&self, fields: &[Pair<'a>], describer: Describer) -> Sent<'a> {
        let has_list = !self.options.labels.is_empty();
        let mut place = Sent::default();
        for (name, value) in fields {
            if let Some((meaning, rank)) = Meaning::of_field(of_resource(name).unwrap_or(name))
                && (has_list || matches!(meaning, Meaning::Part(Part::Node) | Meaning::App))
                && describer.vouches_for(name)
            {
                place.offer(meaning, rank, value.clone());
            }
        }
        for (name, value) in &self.options.extra {
            if let Some(part) = Part::named(name) {
                place.set(part, &**value);
            }
        }
        if has_list {
            place.keep_owner();
        }
        place
    }

    /// Moves fields that become labels.
    fn take_labels(&self, metadata: &mut [Pair<'a>], labels: &mut Vec<Pair<'a>>, describer: Describer) {
        if !self.options.labels.is_empty() {
            let named = metadata.iter_mut().filter(|(name, _)| self.options.labels.iter().any(|l| l == name));
            return labels.extend(named.map(std::mem::take));
        }
        // An export of VictoriaLogs lists its stream fields in `_stream`.
        if let Some(i) = position(metadata, "_stream")
            && (describer == Describer::Nobody || metadata.iter().any(|(name, _)| name == "_msg"))
            && let Ok(mut stream) = labels::parse(&metadata[i].1.clone())
        {
            stream.retain(|(name, _)| !self.options.drops(name));
            stream.sort();
            metadata[i].1 = Cow::default();
            for (name, value) in metadata.iter_mut() {
                if stream.binary_search_by(|(n, v)| (&**n, &**v).cmp(&(name, value))).is_ok() {
                    *value = Cow::default();
                }
            }
            return labels
                .extend(stream.into_iter().map(|(n, v)| (n.into_owned().into(), v.into_owned().into())));
        }
        let mut best = [(u8::MAX, 0); LABELS.len()];
        for (i, (name, value)) in metadata.iter().enumerate() {
            let found = match &**name {
                CLUSTER if self.options.is_extra(name) => Some((6, 0)),
                // Applications use this name too, with any number of values. Only a scoped writer depends on the label.
                CLUSTER => self.is_scoped.then_some((6, 3)),
                name => label_of(of_resource(name).unwrap_or(name))
                    .filter(|_| describer.vouches_for(name) || self.options.is_extra(name)),
            };
            if let Some((label, rank)) = found
                // A shipper appends its fields to the application's.
                && (rank < best[label].0 || rank == best[label].0 && describer == Describer::Shipper)
                && !value.is_empty()
            {
                best[label] = (rank, i);
            }
        }
        for (label, (rank, i)) in LABELS.iter().zip(best) {
            if rank == u8::MAX {
                continue;
            }
            let (name, value) = &mut metadata[i];
            // Existing queries filter by the cluster's field.
            let is_kept = *label == CLUSTER && name != CLUSTER;
            labels.push(((*label).into(), if is_kept { value.clone() } else { std::mem::take(value) }));
        }
    }
}

/// The position of the first non-empty field with this name.
fn position(fields: &[Pair<'_>], name: &str) -> Option<usize> {
    fields.iter().position(|(known, value)| known == name && !value.is_empty())
}

/// The names that the request specifies, or the defaults if it has none.
fn names<'n>(named: &'n [String], usual: &'n [&'n str]) -> impl Iterator<Item = &'n str> {
    let usual = if named.is_empty() { usual } else { &[] };
    named.iter().map(|name| &**name).chain(usual.iter().copied())
}

/// Strips the trailing line ending that some clients leave.
fn without_line_end(line: Cow<'_, str>) -> Cow<'_, str> {
    let len = line.trim_end_matches(['\n', '\r']).len();
    match line {
        Cow::Borrowed(line) => line[..len].into(),
        Cow::Owned(mut line) => {
            line.truncate(len);
            line.into()
        }
    }
}
