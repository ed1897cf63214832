//! The URL parameters and headers of VictoriaLogs' ingestion API. Unsupported ones are rejected.

use http::HeaderMap;
use sextant_model::ErrorClass;
use sextant_proto::WriteError;

use super::{
    document::EDIT_DEPTH_MAX,
    identity::hash_all,
    text::{beginning, decoded},
};

/// The parameter name and header name of each list option.
const LISTS: [(&str, &str); 8] = [
    ("_time_field", "vl-time-field"),
    ("_msg_field", "vl-msg-field"),
    ("_stream_fields", "vl-stream-fields"),
    ("ignore_fields", "vl-ignore-fields"),
    ("decolorize_fields", "vl-decolorize-fields"),
    ("preserve_json_keys", "vl-preserve-json-keys"),
    ("extra_fields", "vl-extra-fields"),
    ("debug", "vl-debug"),
];

/// Lists are limited because every field of every document is compared with each entry.
const LIST_LEN_MAX: usize = 256;

/// A request's options for storing its documents. Names are flattened with `.`.
#[derive(Debug, Default)]
pub(crate) struct Options {
    pub time: Vec<String>,
    pub line: Vec<String>,
    pub labels: Vec<String>,
    pub ignored: Patterns,
    pub decolorized: Patterns,
    preserved: Vec<String>,
    pub extra: Vec<(String, String)>,
    /// A hash of all of the above.
    pub hash: u64,
}

/// Field names, or prefixes that end with `*`. The name of an object matches all fields in it.
#[derive(Debug, Default)]
pub(crate) struct Patterns(Vec<String>);

impl Patterns {
    pub(crate) fn matches(&self, name: &str) -> bool {
        self.0.iter().any(|pattern| match pattern.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix),
            None => name
                .strip_prefix(pattern.as_str())
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('.')),
        })
    }
}

impl Options {
    /// Parses a request's options. `other` checks the parameters that are not VictoriaLogs'.
    pub(crate) fn parse(
        query: &str,
        headers: &HeaderMap,
        mut other: impl FnMut(&str, &str) -> Result<(), String>,
    ) -> Result<Self, WriteError> {
        check_headers(headers, &LISTS)?;
        let items = |text: &str| -> Vec<String> {
            text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
        };
        let mut lists: [Vec<String>; LISTS.len()] = Default::default();
        for (name, value) in form_urlencoded::parse(query.as_bytes()) {
            match LISTS.iter().position(|(parameter, _)| *parameter == name) {
                Some(i) => lists[i].extend(items(&value)),
                None => other(&name, &value).map_err(bad_request)?,
            }
        }
        let mut hash = 0;
        for (list, (parameter, header)) in lists.iter_mut().zip(LISTS) {
            if list.is_empty() {
                list.extend(
                    headers.get_all(header).iter().flat_map(|value| items(&decoded(value.as_bytes()))),
                );
            }
            let depth =
                |item: &String| item.bytes().take_while(|b| *b != b'=').filter(|b| *b == b'.').count();
            if list.len() > LIST_LEN_MAX || list.iter().any(|item| depth(item) > EDIT_DEPTH_MAX) {
                return Err(bad_request(format!(
                    "{parameter} takes at most {LIST_LEN_MAX} names, nested at most {EDIT_DEPTH_MAX} deep"
                )));
            }
            hash = hash_all(hash, [list.join(",")]);
        }
        let [time, line, labels, ignored, decolorized, preserved, extra, debug] = lists;
        if debug.iter().any(|value| value != "0" && !value.eq_ignore_ascii_case("false")) {
            return Err(bad_request(unsupported("debug")));
        }
        let extra = extra.iter().map(|field| match field.split_once('=') {
            Some((name, value)) if !name.is_empty() && !value.is_empty() => Ok((name.into(), value.into())),
            _ => Err(bad_request(format!("extra_fields: {field:?} is not of the form name=value"))),
        });
        let extra = extra.collect::<Result<_, _>>()?;
        let (ignored, decolorized) = (Patterns(ignored), Patterns(decolorized));
        Ok(Self { time, line, labels, ignored, decolorized, preserved, extra, hash })
    }

    /// Whether any field may be dropped or changed.
    pub(crate) fn has_edits(&self) -> bool {
        !(self.ignored.0.is_empty() && self.decolorized.0.is_empty() && self.extra.is_empty())
    }

    /// Whether a field of a document is ignored, or replaced by an extra field.
    pub(crate) fn drops(&self, name: &str) -> bool {
        self.ignored.matches(name) || self.is_extra(name)
    }

    /// Whether an object is kept unflattened. An object named as the timestamp field is kept so that it is found and
    /// rejected.
    pub(crate) fn keeps_whole(&self, name: &str) -> bool {
        self.preserved.iter().chain(self.time.last()).any(|whole| whole == name)
    }

    pub(crate) fn is_extra(&self, name: &str) -> bool {
        self.extra.iter().any(|(extra, _)| extra == name)
    }
}

/// Rejects URL parameters and VictoriaLogs' headers, for the protocols that accept none: remote write, Loki push and OTLP.
pub fn reject_options(query: &str, headers: &HeaderMap) -> Result<(), WriteError> {
    match form_urlencoded::parse(query.as_bytes()).next() {
        Some((name, _)) => Err(bad_request(unsupported(&name))),
        None => check_headers(headers, &[]),
    }
}

fn check_headers(headers: &HeaderMap, supported: &[(&str, &str)]) -> Result<(), WriteError> {
    for (name, value) in headers {
        let name = name.as_str();
        // Example configurations of shippers name VictoriaLogs' default tenant, 0.
        if matches!(name, "accountid" | "projectid") && !matches!(value.as_bytes(), b"" | b"0") {
            return Err(bad_request(format!(
                "header {name} is not supported; name the tenant in X-Scope-OrgID"
            )));
        }
        if name.starts_with("vl-") && !supported.iter().any(|(_, header)| *header == name) {
            return Err(bad_request(format!("header {name} is not supported on this route")));
        }
    }
    Ok(())
}

/// The error for a parameter. It omits the value, which may be a credential.
pub(crate) fn unsupported(parameter: &str) -> String {
    format!("parameter {:?} is not supported on this route", beginning(parameter, 64))
}

fn bad_request(reason: String) -> WriteError {
    WriteError::new(ErrorClass::BadRequest, reason)
}
