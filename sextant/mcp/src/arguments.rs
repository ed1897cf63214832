//! The parameters of tools. One declaration yields both the JSON schema and the checks.

use std::collections::HashMap;

use serde_json::{Map, Value, json};
use sextant_server::{
    params::{now_ns, parse_ago},
    parse_time,
};

use crate::PatternOf;
use crate::detail::Detail;

pub const MILLISECOND: i64 = 1_000_000;
pub const SECOND: i64 = 1000 * MILLISECOND;
/// Of all arguments together. Percent-encoded, they must fit a URI.
const BYTES_MAX: usize = 20 << 10;
const LIMIT_MAX: usize = 1000;
const TIME_FORMS: &str = "RFC 3339, Unix seconds, `now` or such as `now-15m`";

/// A name, a kind and a description.
pub struct Parameter(pub &'static str, pub Kind, pub &'static str);

#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    Required,
    Text,
    Time,
    /// The first is the default.
    OneOf(&'static [&'static str]),
    /// The number of results, with its default.
    Limit(usize),
    Detail,
}

/// Valid arguments. Null and the empty string count as absent, since some models fill in every parameter.
pub struct Arguments {
    texts: HashMap<&'static str, String>,
    times: HashMap<&'static str, i64>,
    pub limit: usize,
    pub detail: Detail,
    pub now: i64,
    pub pattern_of: PatternOf,
}

pub fn schema(parameters: &[Parameter], detail: Detail) -> Map<String, Value> {
    let property = |&Parameter(name, kind, description): &Parameter| {
        let mut schema = match kind {
            Kind::OneOf(choices) => json!({"type": "string", "enum": choices, "default": choices[0]}),
            Kind::Limit(n) => json!({"type": "integer", "minimum": 1, "maximum": LIMIT_MAX, "default": n}),
            Kind::Detail => {
                json!({"type": "string", "enum": Detail::ALL.map(Detail::name), "default": detail.name()})
            }
            _ => json!({"type": "string"}),
        };
        schema["description"] = match kind {
            Kind::Time => format!("{description} {TIME_FORMS}.").into(),
            _ => description.into(),
        };
        (name, schema)
    };
    let fields = [
        ("type", json!("object")),
        ("properties", parameters.iter().map(property).collect()),
        ("required", parameters.iter().filter(|p| p.1 == Kind::Required).map(|p| p.0).collect()),
        ("additionalProperties", json!(false)),
    ];
    fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

impl Arguments {
    /// `detail` applies unless the call has its own.
    pub fn new(
        parameters: &[Parameter],
        given: &Value,
        detail: Detail,
        pattern_of: PatternOf,
    ) -> Result<Self, String> {
        let names = Vec::from_iter(parameters.iter().map(|parameter| parameter.0));
        if let Some(name) =
            given.as_object().into_iter().flat_map(Map::keys).find(|n| !names.contains(&n.as_str()))
        {
            return Err(format!("unknown argument {name:?}; the arguments are {}", names.join(", ")));
        }
        let now = now_ns() / MILLISECOND * MILLISECOND + MILLISECOND;
        let mut this =
            Self { texts: HashMap::new(), times: HashMap::new(), limit: LIMIT_MAX, detail, now, pattern_of };
        for &Parameter(name, kind, _) in parameters {
            this.add(name, kind, &given[name]).map_err(|reason| format!("the argument {name:?} {reason}"))?;
        }
        if this.texts.values().map(String::len).sum::<usize>() > BYTES_MAX {
            return Err(format!("the arguments may have at most {BYTES_MAX} bytes"));
        }
        if this.time("start") > this.time("end").or(this.time("time")).or(Some(now)) {
            return Err("the argument \"start\" is after the end of the range".to_owned());
        }
        Ok(this)
    }

    fn add(&mut self, name: &'static str, kind: Kind, value: &Value) -> Result<(), String> {
        let mut text = match value {
            Value::Null => String::new(),
            Value::String(text) => text.clone(),
            // JSON Schema counts 5.0 as an integer.
            Value::Number(number) => number.to_string().trim_end_matches(".0").to_owned(),
            _ => return Err("must be a string or a number".to_owned()),
        };
        match (kind, text.as_str()) {
            (Kind::Required, "") => return Err("is required".to_owned()),
            (Kind::OneOf(choices), "") => choices[0].clone_into(&mut text),
            (Kind::OneOf(choices), text) if !choices.contains(&text) => {
                return Err(format!("must be one of {}", choices.join(", ")));
            }
            (Kind::Detail, text) => self.detail = Detail::parse(text)?.unwrap_or(self.detail),
            (Kind::Limit(default), "") => self.limit = default,
            (Kind::Limit(_), text) => {
                let limit = text.parse().ok().filter(|limit| (1..=LIMIT_MAX).contains(limit));
                self.limit = limit.ok_or_else(|| format!("must be an integer from 1 to {LIMIT_MAX}"))?;
            }
            (Kind::Time, text) if !text.is_empty() => {
                let time = self.parse_time(text).filter(|time| *time >= 0);
                self.times.insert(
                    name,
                    time.ok_or_else(|| format!("must be a time from 1970 to 2261: {TIME_FORMS}"))?,
                );
            }
            _ => {}
        }
        self.texts.insert(name, text);
        Ok(())
    }

    fn parse_time(&self, text: &str) -> Option<i64> {
        match parse_ago(text) {
            Some(ago) => self.now.checked_sub(ago.checked_mul(MILLISECOND)?),
            None => sextant_kubernetes::parse_time(text)
                .or_else(|| parse_time(text).ok()?.checked_mul(MILLISECOND)),
        }
    }

    /// Empty if it is absent.
    pub fn text(&self, name: &str) -> &str {
        self.texts.get(name).map_or("", String::as_str)
    }

    /// Unix nanoseconds.
    pub fn time(&self, name: &str) -> Option<i64> {
        self.times.get(name).copied()
    }

    /// `start` and `end`. By default the range ends now and is an hour long.
    pub fn range(&self) -> [i64; 2] {
        let end = self.time("end").unwrap_or(self.now);
        [self.time("start").unwrap_or(0.max(end - 3600 * SECOND)), end]
    }
}
