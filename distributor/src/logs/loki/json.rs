//! Decodes a JSON push: `{"streams": [{"stream": {"name": "value"}, "values": [["<ns>", "line", {"name":
//! "value"}]]}]}`, and the legacy format, `{"streams": [{"labels": "{name=\"value\"}", "entries": [{"ts": "<RFC 3339>",
//! "line": "…"}]}]}`.
//!
//! Lines are added to their batch as they are parsed, with no intermediate buffer.

use std::{fmt, marker::PhantomData};

use serde::{
    Deserialize, Deserializer,
    de::{DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor},
};
use serde_json::value::RawValue;
use sextant_model::{ErrorClass, is_valid_label_name};
use sextant_proto::WriteError;

use super::{begin_stream, group, labels, reserve_stream};
use crate::logs::{
    Intake, Pair,
    document::value_text,
    intake::PAIRS_MAX,
    text::{JsonText, NoString, beginning},
    time::of_field,
};

/// In a larger array, the size of each line is measured before it is decoded.
const UNMEASURED_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Copy, Default)]
struct Stream<'a> {
    stream: Option<&'a RawValue>,
    values: Option<&'a RawValue>,
    labels: Option<&'a RawValue>,
    entries: Option<&'a RawValue>,
}

impl<'de> Deserialize<'de> for Stream<'de> {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        d.deserialize_any(NoString(Self::default()))
    }
}

impl<'de> Visitor<'de> for Stream<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a stream")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        let mut has_unknown = false;
        while let Some((JsonText(name), value)) = map.next_entry()? {
            let field = match &*name {
                "stream" => &mut self.stream,
                "values" => &mut self.values,
                "labels" => &mut self.labels,
                "entries" => &mut self.entries,
                _ => {
                    has_unknown = true;
                    continue;
                }
            };
            if std::mem::replace(field, value).is_some() {
                return Err(A::Error::custom(format!("duplicate field `{name}`")));
            }
        }
        if has_unknown && self.values.or(self.entries).is_none() {
            return Err(A::Error::custom("a stream has an unknown field and no `values`"));
        }
        Ok(self)
    }
}

impl<'a> Stream<'a> {
    fn labels_as_sent(self) -> &'a str {
        self.stream.or(self.labels).map_or("", RawValue::get)
    }
}

/// Decodes a push and returns its number of streams.
pub(super) fn read(raw: &[u8], intake: &mut Intake) -> Result<usize, WriteError> {
    let malformed = |e: serde_json::Error| {
        WriteError::new(ErrorClass::BadRequest, format!("malformed push request: {e}"))
    };
    let text = intake.body_text(raw)?;
    let (mut streams, mut room) = (Vec::new(), Ok(()));
    let mut json = serde_json::Deserializer::from_str(&text);
    let push = Push(|stream| {
        room = reserve_stream(streams.len(), intake);
        streams.push(stream);
        room.clone().map_err(Error::custom)
    });
    let parsed = json.deserialize_any(NoString(push)).and_then(|()| json.end());
    room.and(parsed.map_err(malformed))?;
    group(&mut streams, |stream| stream.labels_as_sent().as_bytes());
    let mut before = None;
    for stream in &streams {
        let text = stream.labels_as_sent();
        if !intake.reserve_record(text.len()) {
            break;
        }
        if before != Some(text) {
            before = Some(text);
            begin(stream, text, intake).map_err(malformed)?;
        }
        for lines in [stream.values, stream.entries].into_iter().flatten() {
            read_lines(lines.get(), intake).map_err(malformed)?;
        }
    }
    Ok(streams.len())
}

fn read_lines<'a>(lines: &'a str, intake: &mut Intake) -> serde_json::Result<()> {
    let add = |mut line: Line<'a>, intake: &mut Intake| {
        intake.entry(line.timestamp_ns, line.text.0, &mut line.pairs.0);
        Ok(())
    };
    let mut json = serde_json::Deserializer::from_str(lines);
    if lines.len() <= UNMEASURED_BYTES_MAX {
        return Each(|line| add(line, intake), PhantomData).deserialize(&mut json);
    }
    let measured = |line: &'a RawValue| match intake.reserve_record(line.get().len()) {
        true => add(serde_json::from_str(line.get())?, intake),
        false => Ok(()),
    };
    Each(measured, PhantomData).deserialize(&mut json)
}

fn begin(stream: &Stream<'_>, shown: &str, intake: &mut Intake) -> Result<(), serde_json::Error> {
    if let Some(object) = stream.stream {
        let Pairs(pairs) = Pairs::<true>::of(object.get())?;
        let bad = pairs.iter().find(|(name, _)| !is_valid_label_name(name));
        let checked = match bad {
            Some((name, _)) => Err(format!("{:?} is not a label name", beginning(name, 64))),
            None => Ok(pairs),
        };
        begin_stream(intake, shown, checked);
    } else {
        let JsonText(text) =
            stream.labels.map_or(Ok(JsonText::default()), |l| serde_json::from_str(l.get()))?;
        begin_stream(intake, &text, labels::parse(&text));
    }
    Ok(())
}

/// An object of strings. With `ANY`, non-string values are kept verbatim: Loki accepts them as labels, but not as
/// metadata.
struct Pairs<'a, const ANY: bool>(Vec<Pair<'a>>);

impl<'a, const ANY: bool> Pairs<'a, ANY> {
    fn of(json: &'a str) -> Result<Self, serde_json::Error> {
        serde_json::from_str(json)
    }
}

impl<'de: 'a, 'a, const ANY: bool> Deserialize<'de> for Pairs<'a, ANY> {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        struct Texts<const ANY: bool>;
        impl<'de, const ANY: bool> Visitor<'de> for Texts<ANY> {
            type Value = Pairs<'de, ANY>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object of strings")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let mut out = Vec::new();
                while let Some(JsonText(name)) = map.next_key::<JsonText<'de>>()? {
                    let value = if ANY {
                        value_text(map.next_value()?).map_err(A::Error::custom)?
                    } else {
                        map.next_value::<JsonText<'de>>()?.0
                    };
                    // One pair over the limit is enough to reject the line.
                    if out.len() <= PAIRS_MAX {
                        out.push((name, value));
                    }
                }
                Ok(Pairs(out))
            }
        }
        d.deserialize_any(NoString(Texts::<ANY>))
    }
}

/// Calls a function with each stream of a push.
struct Push<F>(F);

impl<'de, F: FnMut(Stream<'de>) -> serde_json::Result<()>> Visitor<'de> for Push<F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object with streams")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<(), A::Error> {
        while let Some(JsonText(name)) = map.next_key()? {
            match &*name {
                "streams" => map.next_value_seed(Each(&mut self.0, PhantomData))?,
                _ => _ = map.next_value::<IgnoredAny>()?,
            }
        }
        Ok(())
    }
}

/// Calls a function with each element of an array, without collecting them. Null is an empty array.
struct Each<T, F>(F, PhantomData<T>);

impl<'de, T: Deserialize<'de>, F: FnMut(T) -> serde_json::Result<()>> DeserializeSeed<'de> for Each<T, F> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, d: D) -> Result<(), D::Error> {
        d.deserialize_any(NoString(self))
    }
}

impl<'de, T: Deserialize<'de>, F: FnMut(T) -> serde_json::Result<()>> Visitor<'de> for Each<T, F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a sequence")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut elements: A) -> Result<(), A::Error> {
        while let Some(element) = elements.next_element()? {
            self.0(element).map_err(A::Error::custom)?;
        }
        Ok(())
    }
}

struct Line<'a> {
    timestamp_ns: i64,
    text: JsonText<'a>,
    pairs: Pairs<'a, false>,
}

impl<'de: 'a, 'a> Deserialize<'de> for Line<'a> {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        d.deserialize_any(NoString(OneLine))
    }
}

struct OneLine;

impl<'de> Visitor<'de> for OneLine {
    type Value = Line<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a line as [\"<nanoseconds>\", \"text\"]")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Line<'de>, A::Error> {
        let JsonText(time) = items.next_element()?.ok_or_else(|| A::Error::invalid_length(0, &self))?;
        let timestamp_ns = time.parse().map_err(|_| {
            A::Error::custom(format!("timestamp {:?} is not a string of nanoseconds", beginning(&time, 64)))
        })?;
        let text = items.next_element()?.ok_or_else(|| A::Error::invalid_length(1, &self))?;
        let pairs: Option<Option<Pairs<'de, false>>> = items.next_element()?;
        if items.next_element::<IgnoredAny>()?.is_some() {
            return Err(A::Error::custom("an entry has at most a timestamp, a line and one metadata object"));
        }
        Ok(Line { timestamp_ns, text, pairs: pairs.flatten().unwrap_or(Pairs(Vec::new())) })
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Line<'de>, A::Error> {
        let (mut timestamp_ns, mut text, mut pairs) = (None, JsonText::default(), None);
        while let Some(JsonText(name)) = fields.next_key()? {
            match &*name {
                "ts" | "timestamp" => {
                    let JsonText(time) = fields.next_value()?;
                    let bad = || {
                        A::Error::custom(format!(
                            "timestamp {:?} is not in RFC 3339 format",
                            beginning(&time, 64)
                        ))
                    };
                    timestamp_ns = Some(of_field(&time).ok_or_else(bad)?);
                }
                "line" => text = fields.next_value()?,
                "structuredMetadata" => pairs = fields.next_value()?,
                _ => _ = fields.next_value::<IgnoredAny>()?,
            }
        }
        let timestamp_ns = timestamp_ns.ok_or_else(|| A::Error::missing_field("ts"))?;
        Ok(Line { timestamp_ns, text, pairs: pairs.unwrap_or(Pairs(Vec::new())) })
    }
}
