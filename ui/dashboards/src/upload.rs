//! Reads a request to save a dashboard, in any of the forms in which Grafana exports one.

use serde_json::{Map, Value};
use sextant_kubernetes::{Verdict, items};
use sextant_model::{ScopedTenant, TenantId};
use sextant_teams::Wish;
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    error::{Error, Result},
    schema_v2,
};

const UID_BYTES_MAX: usize = 128;
const TITLE_BYTES_MAX: usize = 1000;
const TAGS_MAX: usize = 50;
const TAG_BYTES_MAX: usize = 100;
/// Well below the limit of common JSON parsers, so that clients can read a response that wraps the dashboard.
const DEPTH_MAX: usize = 64;
/// The part of a derived uid that people can read. With the hash, it fits Grafana's 40 characters.
const SLUG_CHARS_MAX: usize = 23;

#[derive(Debug, PartialEq)]
pub(crate) struct Upload {
    pub uid: String,
    pub title: String,
    pub tags: Vec<String>,
    pub dashboard: Map<String, Value>,
    /// The version that it replaces: 0 if it must be new, and `None` for any.
    pub replaces: Option<u64>,
    /// The owner that the request names.
    pub wish: Wish,
}

fn invalid<T>(reason: impl Into<String>) -> Result<T> {
    Err(Error::Invalid(reason.into()))
}

impl Upload {
    pub(crate) fn parse(body: &[u8]) -> Result<Self> {
        Self::parse_for(body, &TenantId::anonymous().unrestricted(), Wish::default())
    }

    pub(crate) fn parse_for(body: &[u8], caller: &ScopedTenant, wish: Wish) -> Result<Self> {
        let text = sextant_config::text::decode(body).or_else(|e| invalid(e.to_string()))?;
        let mut outer: Value =
            serde_json::from_str(&text).or_else(|e| invalid(format!("not valid JSON: {e}")))?;
        let (mut dashboard, replaces) = if outer.get("title").is_none() && outer.get("dashboard").is_some() {
            (outer["dashboard"].take(), replaces(&outer)?)
        } else {
            (outer, Some(0))
        };
        let is_resource = matches!(dashboard["kind"].as_str(), Some("Dashboard" | "DashboardWithAccessInfo"));
        if is_resource && dashboard["spec"].is_object() && dashboard.get("title").is_none() {
            dashboard["spec"]["uid"] = dashboard["metadata"]["name"].clone();
            dashboard = dashboard["spec"].take();
        }
        if schema_v2::is_v2(&dashboard) {
            dashboard = schema_v2::to_classic(&dashboard).or_else(invalid)?;
        }
        if depth(&dashboard) > DEPTH_MAX {
            return invalid(format!("it is nested more than {DEPTH_MAX} levels deep"));
        }
        let Value::Object(dashboard) = dashboard else { return invalid("it must be a JSON object") };
        let title = dashboard.get("title").and_then(Value::as_str).unwrap_or_default().trim().to_owned();
        if title.is_empty() || title.len() > TITLE_BYTES_MAX {
            return invalid(format!("it needs a \"title\" of 1 to {TITLE_BYTES_MAX} bytes"));
        }
        let tags = dashboard.get("tags").and_then(Value::as_array).into_iter().flatten();
        let tags: Vec<_> = tags.filter_map(Value::as_str).map(str::to_owned).collect();
        if tags.len() > TAGS_MAX || tags.iter().any(|tag| tag.len() > TAG_BYTES_MAX) {
            return invalid(format!("it may have {TAGS_MAX} \"tags\" of {TAG_BYTES_MAX} bytes each"));
        }
        let uid = uid(
            dashboard.get("uid"),
            &title,
            wish.scope().or(caller.scope()).filter(|scope| !scope.contains("", "")),
        );
        Ok(Self { uid, title, tags, dashboard, replaces, wish })
    }

    pub(crate) fn uid_for(&self, owner: Option<impl std::fmt::Display>) -> String {
        uid(self.dashboard.get("uid"), &self.title, owner)
    }

    /// What the conversion from schema v2 has left out.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let parts = self.dashboard.get("sextant").into_iter().flat_map(|own| items(own, "/unsupported"));
        parts.filter_map(Value::as_str).map(|part| format!("unsupported: {part}")).collect()
    }
}

/// What an import of this file would result in. Panels are checked only when they are shown.
pub fn judge_file(body: &[u8]) -> Verdict {
    match Upload::parse(body) {
        Ok(upload) => Verdict::new(true, upload.warnings()),
        Err(error) => Verdict::rejected(error.to_string()),
    }
}

fn replaces(wrapper: &Value) -> Result<Option<u64>> {
    match (&wrapper["overwrite"], &wrapper["version"]) {
        (Value::Bool(true), _) => Ok(None),
        (Value::Bool(false) | Value::Null, Value::Null) => Ok(Some(0)),
        (Value::Bool(false) | Value::Null, version) => match version.as_u64() {
            Some(version) => Ok(Some(version)),
            None => invalid("\"version\" must be an integer that is not negative"),
        },
        _ => invalid("\"overwrite\" must be true or false"),
    }
}

/// The recursion is bounded, since `serde_json` parses at most 128 levels.
fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

/// Keeps a uid that survives as a segment of a URL. Another is derived, so that the same file always gets the same uid.
/// It depends on the owner, so that teams can use the same title.
fn uid(given: Option<&Value>, title: &str, owner: Option<impl std::fmt::Display>) -> String {
    let given = match given {
        Some(Value::String(text)) => text.trim().to_owned(),
        Some(Value::Number(number)) => number.to_string(),
        _ => String::new(),
    };
    let is_unsafe = |c: char| c.is_control() || matches!(c, '/' | '\\');
    if given.len() <= UID_BYTES_MAX && !matches!(&*given, "" | "." | "..") && !given.contains(is_unsafe) {
        return given;
    }
    let source = if given.is_empty() { title } else { &given };
    let words = source.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let slug: String = words.flat_map(|word| word.chars().chain(['-'])).take(SLUG_CHARS_MAX).collect();
    let source = owner.map_or_else(|| source.to_owned(), |scope| format!("{source}\n{scope}"));
    format!("{}{:016x}", slug.to_ascii_lowercase(), xxh3_64(source.as_bytes()))
}

/// For fuzzing: whatever is accepted must be accepted again as it is stored, under the same uid.
pub fn fuzz_upload(body: &[u8]) {
    let Ok(Upload { uid, mut dashboard, .. }) = Upload::parse(body) else { return };
    dashboard.insert("uid".to_owned(), uid.as_str().into());
    let again = Upload::parse(serde_json::json!({"dashboard": dashboard}).to_string().as_bytes());
    assert_eq!(again.ok().map(|upload| upload.uid), Some(uid));
}
