//! Reads that several APIs share: whole traces, and the values of a field as text.

use axum::http::{HeaderName, HeaderValue, header};
use sextant_tables::spans::TraceId;
use sextant_traceql::{Field, FieldExpr, Intrinsic, Number, Query};
use sextant_traceql_eval::reader::{Answer, SearchRequest, TagValue, TimeRange, Trace};

use crate::{
    call::{Call, Result},
    conditions::{is_service, service_name},
    otlp::UNKNOWN_SERVICE,
    params::trace_id,
};

impl Call {
    pub async fn trace(&self, id: &str, range: TimeRange) -> Result<Option<Trace>> {
        Ok(self.reader.lookup(&self.tenants, vec![trace_id(id)?], range).await?.pop())
    }

    /// The latest traces that match a query, with all of their spans, and why others may be missing.
    pub async fn matching_traces(
        &self,
        query: Query,
        range: TimeRange,
        limit: usize,
    ) -> Result<(Vec<Trace>, Option<String>)> {
        let request = SearchRequest { query, range, limit, spans_per_spanset: 1 };
        let Answer { value: found, warning, .. } = self.reader.search(&self.tenants, request).await?;
        let start = found.iter().map(|trace| trace.start_ns).min();
        let end = found.iter().map(|trace| trace.start_ns.saturating_add(trace.duration_ns.max(0))).max();
        let Some((start, end)) = start.zip(end) else { return Ok((Vec::new(), warning)) };
        let ids = found.into_iter().map(|trace| trace.id).collect();
        Ok((self.reader.traces(&self.tenants, ids, start..=end).await?, warning))
    }

    /// The names of services as Jaeger and Zipkin show them, sorted.
    pub async fn services(&self, range: TimeRange) -> Result<Vec<String>> {
        let mut names = self.texts(service_name(), None, range.clone()).await?;
        names.retain(|name| !name.is_empty());
        if let Err(index) = names.binary_search_by(|name| name.as_str().cmp(UNKNOWN_SERVICE))
            && !self
                .texts(Field::Intrinsic(Intrinsic::Kind), Some(is_service(UNKNOWN_SERVICE)), range)
                .await?
                .is_empty()
        {
            names.insert(index, UNKNOWN_SERVICE.to_owned());
        }
        Ok(names)
    }

    /// The distinct values of a field as text, sorted.
    pub async fn texts(
        &self,
        field: Field,
        filter: Option<FieldExpr>,
        range: TimeRange,
    ) -> Result<Vec<String>> {
        self.texts_up_to(field, filter, range, None).await
    }

    /// Like [`Self::texts`], but the search may end once it has `limit` values.
    pub async fn texts_up_to(
        &self,
        field: Field,
        filter: Option<FieldExpr>,
        range: TimeRange,
        limit: Option<usize>,
    ) -> Result<Vec<String>> {
        let values = self.reader.tag_values(&self.tenants, field, filter, range, limit).await?;
        let mut texts: Vec<String> = values.into_iter().map(|value| typed_text(value).1).collect();
        texts.sort_unstable();
        texts.dedup();
        Ok(texts)
    }
}

/// Parses trace ids, and keeps the first of equal ones.
pub fn distinct_ids<'a>(texts: impl Iterator<Item = &'a str>) -> Result<Vec<TraceId>> {
    let mut ids = texts.map(trace_id).collect::<Result<Vec<_>>>()?;
    let mut seen = std::collections::HashSet::new();
    ids.retain(|id| seen.insert(*id));
    Ok(ids)
}

/// Tempo's name for the type of a value, and the value as text.
pub fn typed_text(value: TagValue) -> (&'static str, String) {
    match value {
        TagValue::String(text) => ("string", text),
        TagValue::Int(n) => ("int", n.to_string()),
        TagValue::Float(n) => ("float", format!("{n:?}")),
        TagValue::Bool(value) => ("bool", value.to_string()),
        TagValue::Duration(nanos) => ("duration", Number::Duration(nanos).to_string()),
        TagValue::Keyword(name) => ("keyword", name),
    }
}

/// A `Warning` header, for the formats that have no place to say that a result is incomplete.
pub fn warning(reason: Option<impl AsRef<str>>) -> Option<[(HeaderName, HeaderValue); 1]> {
    Some([(header::WARNING, format!("199 - {:?}", reason?.as_ref()).into_bytes().try_into().ok()?)])
}

pub fn truncation_warning<'a>(
    traces: impl IntoIterator<Item = &'a Trace>,
) -> Option<[(HeaderName, HeaderValue); 1]> {
    warning(traces.into_iter().find_map(|trace| trace.truncated.as_ref()))
}
