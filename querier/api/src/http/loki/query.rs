//! Queries in LogQL.

use std::time::Instant;

use axum::{body::Body, http::StatusCode};
use sextant_logql::{Expr, parse_expr, prettify};
use sextant_logql_engine::{Direction, LinesOptions};
use sextant_logql_eval::EvalOptions;
use sextant_querier_engine::{LogQuery, Querier};

use super::{Answer, Ask, LokiError, answers, params::now};
use crate::http::{answers::json_response, caching::allows_cache, json::push_string};

const MILLI: i64 = 1_000_000;

/// `/query`: a metric query at one time.
pub(super) async fn instant(querier: Querier, ask: Ask) -> Answer {
    let begun = Instant::now();
    let expr = ask.parse(ask.query()?, parse_expr)?;
    if matches!(expr, Expr::Log(_)) {
        return Err(LokiError::bad(
            "log queries are not supported as an instant query type, please change your query to a range query type",
        ));
    }
    let at = ask.time_or("time", now())?;
    let answer = querier.log_samples_in(&ask.scope, expr, EvalOptions::instant(at)).await?;
    answers::samples(&ask, &answer.value, &answer.stats, begun.elapsed(), 0)
}

/// `/query_range`: the lines in a time range, or a metric query at each step.
pub(super) async fn range(querier: Querier, ask: Ask) -> Answer {
    let begun = Instant::now();
    match range_query(&querier, &ask)? {
        LogQuery::Samples(expr, options) => {
            let (answer, cached_steps) = match allows_cache(&ask.params, &ask.headers)? {
                true => querier.log_samples_cached(&ask.scope, *expr, options).await?,
                false => (querier.log_samples_in(&ask.scope, Expr::Sample(*expr), options).await?, 0),
            };
            answers::samples(&ask, &answer.value, &answer.stats, begun.elapsed(), cached_steps)
        }
        LogQuery::Lines(expr, options) => {
            let answer = querier.log_lines(&ask.scope, Expr::Log(expr), options).await?;
            answers::streams(&ask, answer.value, &answer.stats, begun.elapsed())
        }
    }
}

/// `/explain`, a Sextant extension: the plan of a `/query_range` request, or of a `/query` request if `time` is given.
/// Runs the query unless `analyze` is `false`.
pub(super) async fn explain(querier: Querier, ask: Ask) -> Answer {
    let mut query = range_query(&querier, &ask)?;
    if let (LogQuery::Samples(_, options), Some(_)) = (&mut query, ask.params.get("time")) {
        *options = EvalOptions::instant(ask.time_or("time", now())?);
    }
    let plan =
        querier.explain_logs(&ask.scope.tenants, query, ask.params.get("analyze") != Some("false")).await?;
    let answer = serde_json::json!({"status": "success", "data": {"plan": plan}});
    Ok(json_response(StatusCode::OK, Body::from(answer.to_string())))
}

fn range_query(querier: &Querier, ask: &Ask) -> Result<LogQuery, LokiError> {
    let expr = ask.parse(ask.query()?, parse_expr)?;
    let (start, end) = ask.query_range()?;
    let limits = querier.limits(&ask.scope.tenants);
    if let Some(longest) = limits.max_query_range.get()
        && u128::from(end.abs_diff(start)) > longest.as_nanos()
    {
        return Err(LokiError::bad(format!(
            "the query time range exceeds the limit (query length: {}s, limit max_query_range: {}s)",
            end.abs_diff(start) / 1_000_000_000,
            longest.as_secs()
        )));
    }
    let expr = match expr {
        Expr::Log(expr) => expr,
        Expr::Sample(expr) => {
            // Result timestamps have millisecond precision.
            let step = (ask.step((start, end))? / MILLI * MILLI).max(MILLI);
            // Grafana aligns the start and relies on Loki to round the end up, so that the newest lines are in a step. Any other
            // start asks for exactly the times given.
            let end = if start % step == 0 {
                end.saturating_add((step - end.rem_euclid(step)) % step)
            } else {
                end
            };
            return Ok(LogQuery::Samples(Box::new(expr), EvalOptions::range(start, end, step)));
        }
    };
    let limit = ask.limit(querier)?;
    let direction = match ask.params.get("direction").unwrap_or("").to_ascii_lowercase().as_str() {
        "" | "backward" => Direction::Backward,
        "forward" => Direction::Forward,
        other => return Err(LokiError::bad(format!("invalid direction '{other}'"))),
    };
    let categorize = ask.categorizes();
    let options = LinesOptions {
        start_ns: start,
        end_ns: end,
        limit,
        direction,
        interval_ns: ask.span("interval")?.unwrap_or(0).max(0),
        categorize,
    };
    Ok(LogQuery::Lines(expr, options))
}

/// `/format_query`: pretty-prints a query.
pub(super) async fn format(_: Querier, ask: Ask) -> Answer {
    let (status, key, text) = match ask.query().and_then(|query| Ok(prettify(&ask.parse(query, parse_expr)?)))
    {
        Ok(text) => (StatusCode::OK, "\"status\":\"success\",\"data\":", text),
        Err(e) => (StatusCode::BAD_REQUEST, "\"status\":\"invalid-query\",\"error\":", e.text),
    };
    let mut out = format!("{{{key}");
    push_string(&mut out, &text);
    out.push('}');
    Ok(json_response(status, Body::from(out)))
}
