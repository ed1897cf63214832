//! Endpoints for query size statistics and for volumes by label.

use std::collections::BTreeMap;

use axum::{Json, response::IntoResponse};
use sextant_logql::{
    Expr, Grouping, LogExpr, RangeAggregation, RangeOp, SampleExpr, VectorAggregation, VectorOp,
    parse_log_expr,
};
use sextant_logql_engine::StreamCount;
use sextant_logql_eval::EvalOptions;
use sextant_model::{Labels, Matcher};
use sextant_promql_eval::QueryResult;
use sextant_querier_engine::Querier;

use super::{Answer, Ask, LokiError, answers, body::JsonBody, params::VOLUMES_MAX};
use crate::http::json::{push_labels, push_quoted_float, push_string, push_time};

async fn counts(
    querier: &Querier,
    ask: &Ask,
    matchers: Vec<Matcher>,
    range: (i64, i64),
) -> Result<Vec<StreamCount>, LokiError> {
    let found = querier.logs(&ask.scope, move |view| {
        let selectors = [matchers.clone()];
        async move { Ok(view.streams(&selectors, range).await?) }
    });
    Ok(found.await?.value)
}

pub(super) async fn stats(querier: Querier, ask: Ask) -> Answer {
    let matchers = ask.parse(ask.query()?, parse_log_expr)?.matchers;
    let streams = counts(&querier, &ask, matchers, ask.query_range()?).await?;
    let sum = |f: fn(&StreamCount) -> u64| streams.iter().map(f).sum::<u64>();
    Ok(Json(serde_json::json!({
        "streams": streams.len(), "chunks": sum(|s| s.chunks), "entries": sum(|s| s.rows), "bytes": sum(|s| s.bytes),
    }))
    .into_response())
}

/// How volumes are grouped.
enum Parts {
    /// By the combined values of these labels, or of all labels if `None`.
    Values(Option<Vec<String>>),
    /// By label name.
    Names(Option<Vec<String>>),
}

fn parts(ask: &Ask, matchers: &[Matcher]) -> Result<Parts, LokiError> {
    let named = ask.params.get("targetLabels").filter(|t| !t.is_empty());
    let targets = named.map(|t| t.split(',').map(|l| l.trim().to_owned()).collect::<Vec<_>>());
    // Default to the labels in the selector.
    let of_selector = || {
        let mut names: Vec<String> = matchers.iter().map(|m| m.name.clone()).collect();
        names.dedup();
        names
    };
    let targets = targets.or_else(|| (!matchers.is_empty()).then(of_selector));
    match ask.params.get("aggregateBy").unwrap_or("") {
        "" | "series" => Ok(Parts::Values(targets)),
        "labels" => Ok(Parts::Names(targets)),
        _ => Err(LokiError::bad("invalid aggregation option")),
    }
}

impl Parts {
    /// Returns the volumes that a stream belongs to, as their JSON label objects.
    fn of(&self, labels: &Labels) -> Vec<String> {
        let text = |labels: &Labels| {
            let mut out = String::new();
            push_labels(&mut out, labels);
            out
        };
        match self {
            Self::Values(None) => vec![text(labels)],
            Self::Values(Some(names)) => {
                let kept = labels.filter(|name| names.iter().any(|n| n == name));
                if kept.is_empty() { Vec::new() } else { vec![text(&kept)] }
            }
            Self::Names(targets) => {
                let wanted = |name: &str| targets.as_ref().is_none_or(|t| t.iter().any(|n| n == name));
                let named = |name: &str| {
                    let mut out = String::from("{");
                    push_string(&mut out, name);
                    out + ":\"\"}"
                };
                labels.iter().filter(|(name, _)| wanted(name)).map(|(name, _)| named(name)).collect()
            }
        }
    }
}

pub(super) async fn volume(querier: Querier, ask: Ask) -> Answer {
    let matchers = selector(&ask)?;
    let (parts, (start, end), limit) =
        (parts(&ask, &matchers)?, ask.query_range()?, ask.count("limit", 100)?);
    let streams = counts(&querier, &ask, matchers, (start, end)).await?;
    let mut volumes: BTreeMap<String, u64> = BTreeMap::new();
    for stream in &streams {
        for part in parts.of(&stream.labels) {
            *volumes.entry(part).or_default() += stream.bytes;
        }
    }
    let mut volumes: Vec<(String, u64)> = volumes.into_iter().collect();
    volumes.sort_by(|a, b| b.1.cmp(&a.1).then_with(|| a.0.cmp(&b.0)));
    volumes.truncate(limit.min(VOLUMES_MAX));
    let mut out = JsonBody::success(&ask);
    out.push_str("{\"resultType\":\"vector\",\"result\":");
    out.list(&volumes, |out, (metric, bytes)| {
        out.push_str("{\"metric\":");
        out.push_str(metric);
        out.push_str(",\"value\":[");
        push_time(out, end / 1_000_000);
        out.push(',');
        push_quoted_float(out, *bytes as f64);
        out.push_str("]}");
    })?;
    out.finish("}}")
}

fn selector(ask: &Ask) -> Result<Vec<Matcher>, LokiError> {
    match ask.params.get("query") {
        None | Some("" | "{}") => Ok(Vec::new()),
        Some(query) => Ok(ask.parse(query, parse_log_expr)?.matchers),
    }
}

/// Volumes at each step: `sum by (…) (bytes_over_time(…[step]))`.
pub(super) async fn volume_range(querier: Querier, ask: Ask) -> Answer {
    let matchers = selector(&ask)?;
    let (range, limit) = (ask.query_range()?, ask.count("limit", 100)?);
    let step = (ask.step(range)? / 1_000_000).max(1) * 1_000_000;
    let parts = parts(&ask, &matchers)?;
    let grouping = match &parts {
        Parts::Values(Some(labels)) | Parts::Names(Some(labels)) => {
            Grouping { without: false, labels: labels.clone() }
        }
        Parts::Values(None) | Parts::Names(None) => Grouping { without: true, labels: Vec::new() },
    };
    let bytes = RangeAggregation {
        op: RangeOp::Bytes,
        param: None,
        log: LogExpr { matchers, stages: Vec::new() },
        unwrap: None,
        range_ns: step,
        offset_ns: 0,
        grouping: None,
    };
    let sum = VectorAggregation {
        op: VectorOp::Sum,
        param: None,
        grouping: Some(grouping),
        expr: SampleExpr::Range(Box::new(bytes)),
    };
    // Align the steps to the end, so the newest lines are included. If they do not divide the range, the first one
    // starts earlier.
    let steps = range.1.saturating_sub(range.0).saturating_add(step - 1) / step;
    let options = EvalOptions::range(range.1 - (steps - 1).max(0) * step, range.1, step);
    let expr = Expr::Sample(SampleExpr::Vector(Box::new(sum)));
    let answer = querier.log_samples_in(&ask.scope, expr, options).await?;
    let QueryResult::Matrix(block) = answer.value else {
        return Err(LokiError::bad("volume query did not return a matrix"));
    };
    // A row with several names is part of the volume of each.
    let mut volumes: BTreeMap<String, Vec<Option<f64>>> = BTreeMap::new();
    for (i, labels) in block.labels.iter().enumerate() {
        for part in parts.of(labels) {
            if !volumes.contains_key(&part) {
                ask.scope.results.grow(part.len() + block.steps.count * size_of::<Option<f64>>())?;
            }
            let sums = volumes.entry(part).or_insert_with(|| vec![None; block.steps.count]);
            for (step, sum) in
                sums.iter_mut().enumerate().filter(|(step, _)| block.row(i).get(*step).is_some())
            {
                *sum = Some(sum.unwrap_or_default() + block.row(i).values[step]);
            }
        }
    }
    let mut volumes: Vec<(String, Vec<Option<f64>>)> = volumes.into_iter().collect();
    let total = |sums: &[Option<f64>]| sums.iter().flatten().sum::<f64>();
    volumes.sort_by(|a, b| total(&b.1).total_cmp(&total(&a.1)));
    volumes.truncate(limit.min(VOLUMES_MAX));
    let mut out = JsonBody::success(&ask);
    out.push_str("{\"resultType\":\"matrix\",\"result\":");
    out.list(&volumes, |out, (metric, sums)| {
        out.push_str("{\"metric\":");
        out.push_str(metric);
        out.push_str(",\"values\":[");
        answers::push_steps(out, block.steps, |step| sums[step]);
        out.push_str("]}");
    })?;
    out.finish("}}")
}
