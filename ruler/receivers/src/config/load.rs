//! Reads a section by its schema. Errors never quote a value.

use std::{collections::BTreeMap, fmt, time::Duration};

use serde::{
    Deserialize, Deserializer,
    de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor},
};
use sextant_alert_templates::Templates;
use sextant_model::duration::{parse_go, parse_prometheus};
use url::Url;

use super::{Kind, SECRET, Schema, Section, Value};

pub(super) fn section<'de, D: Deserializer<'de>>(
    schema: &'static Schema,
    deserializer: D,
) -> Result<Section, D::Error> {
    match Kind::Nested(schema).deserialize(deserializer)? {
        Value::Section(section) => Ok(section),
        _ => Err(Error::custom("expected a mapping")),
    }
}

/// Parses an HTTP or HTTPS URL.
pub(crate) fn parse_url(text: &str) -> Result<Url, &'static str> {
    // Unlike Go, the parser would repair `http:host` and `http:///path`.
    let has_host = text.split_once("://").is_some_and(|(_, rest)| !rest.starts_with('/'));
    let url = Url::parse(text).ok().filter(|url| has_host && matches!(url.scheme(), "http" | "https"));
    url.ok_or("expected a URL that starts with http:// or https:// and a host")
}

/// Splits `host:port`. An IPv6 address keeps its brackets.
pub(crate) fn parse_host_port(text: &str) -> Result<(&str, &str), &'static str> {
    let is_valid = |(host, port): &(&str, &str)| {
        !port.is_empty() && (!host.contains([':', '[', ']']) || host.starts_with('[') && host.ends_with(']'))
    };
    text.rsplit_once(':').filter(is_valid).ok_or("expected a host and a port, such as smtp.example.org:587")
}

impl Kind {
    fn parse(self, text: String) -> Result<Value, String> {
        let duration = |parsed: Option<Duration>, example| {
            let duration = parsed.ok_or_else(|| format!("expected a duration such as {example}"))?;
            Ok(Value::Duration(text.clone(), duration))
        };
        match self {
            Self::GoDuration => {
                // Go reads a plain number as nanoseconds.
                let ns = parse_go(&text).ok().or_else(|| text.parse().ok());
                return duration(ns.map(|ns| Duration::from_nanos(ns.try_into().unwrap_or(0))), "10s");
            }
            Self::Duration => return duration(parse_prometheus(&text).ok().map(Duration::from_millis), "5m"),
            Self::Choice(choices) if !choices.contains(&text.as_str()) => {
                return Err(format!("expected one of {choices:?}"));
            }
            // amtool loads the configuration that the API shows.
            Self::SecretUrl | Self::TemplateUrl if text == SECRET => {}
            Self::TemplateUrl | Self::HostPort if text.is_empty() => {}
            Self::TemplateUrl if text.contains("{{") => {
                Templates::check("url", &text).map_err(|_| "the URL is not a valid template")?;
            }
            Self::Url(_) | Self::SecretUrl | Self::TemplateUrl => drop(parse_url(&text)?),
            Self::HostPort => _ = parse_host_port(&text)?,
            _ => {}
        }
        Ok(Value::Text(text))
    }
}

impl<'de> DeserializeSeed<'de> for Kind {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        match self {
            Self::Bool(_) => bool::deserialize(deserializer).map(Value::Bool),
            Self::Integer => i64::deserialize(deserializer).map(Value::Integer),
            Self::Count => {
                u64::deserialize(deserializer).map(|n| Value::Integer(n.try_into().unwrap_or(i64::MAX)))
            }
            Self::Any => Deserialize::deserialize(deserializer).map(Value::Any),
            Self::List(_) => deserializer.deserialize_seq(self),
            Self::Map(_) | Self::Nested(_) => deserializer.deserialize_map(self),
            Self::TextOrNested(_) => deserializer.deserialize_any(self),
            _ => self.parse(String::deserialize(deserializer)?).map_err(Error::custom),
        }
    }
}

impl<'de> Visitor<'de> for Kind {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if matches!(self, Self::List(_)) { "a list" } else { "a string or a mapping" })
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Value, E> {
        Ok(Value::Text(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let Self::List(kind) = self else { return Err(Error::custom("expected a string or a mapping")) };
        let mut items = Vec::new();
        while let Some(item) = access.next_element_seed(*kind)? {
            items.push(item);
        }
        Ok(Value::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        match self {
            Self::Map(kind) => {
                let mut entries = BTreeMap::new();
                while let Some(key) = access.next_key()? {
                    entries.insert(key, access.next_value_seed(*kind)?);
                }
                Ok(Value::Map(entries))
            }
            Self::Nested(schema) | Self::TextOrNested(schema) => {
                let mut section = Section::new(schema);
                while let Some((key, kind)) = access.next_key_seed(schema)? {
                    section.values.extend(access.next_value_seed(Optional(kind))?.map(|value| (key, value)));
                }
                Ok(Value::Section(section))
            }
            _ => Err(Error::custom("expected a list")),
        }
    }
}

/// Reads a key.
impl<'de> DeserializeSeed<'de> for &'static Schema {
    type Value = (&'static str, Kind);

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        let key = String::deserialize(deserializer)?;
        self.field(&key).ok_or_else(|| Error::unknown_field(&key, self.keys))
    }
}

/// Reads the value of a key. An empty one clears a template, and otherwise leaves the default.
struct Optional(Kind);

impl<'de> DeserializeSeed<'de> for Optional {
    type Value = Option<Value>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_option(self)
    }
}

impl<'de> Visitor<'de> for Optional {
    type Value = Option<Value>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_none<E: Error>(self) -> Result<Self::Value, E> {
        Ok(matches!(self.0, Kind::Template(_)).then(|| Value::Text(String::new())))
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        self.0.deserialize(deserializer).map(Some)
    }
}
