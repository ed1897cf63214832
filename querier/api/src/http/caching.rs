//! How a request opts out of the result cache, and how a response reports its use.

use axum::http::{HeaderMap, header};
use sextant_promql_eval::QueryKind;
use sextant_querier_engine::{PromAnswer, PromQuery, Querier};

use super::{BadParameter, Params, answers::ApiError, prometheus::Ask};

/// Whether a request may use the result cache: it has neither `nocache=1` nor `Cache-Control: no-store`.
pub(super) fn allows_cache(params: &Params, headers: &HeaderMap) -> Result<bool, BadParameter> {
    let values = headers.get_all(header::CACHE_CONTROL).iter().filter_map(|value| value.to_str().ok());
    let no_store =
        values.flat_map(|value| value.split(',')).any(|d| d.trim().eq_ignore_ascii_case("no-store"));
    match params.get("nocache") {
        None | Some("" | "0" | "false") => Ok(!no_store),
        Some("1" | "true") => Ok(false),
        Some(other) => Err(BadParameter::invalid("nocache", format!("{other:?} is neither true nor false"))),
    }
}

/// Runs a PromQL query, through the result cache if the request allows it.
pub(super) async fn promql(
    querier: &Querier,
    ask: &Ask,
    query: PromQuery,
    per_step: bool,
) -> Result<PromAnswer, ApiError> {
    Ok(match query.kind == QueryKind::Range && allows_cache(&ask.params, &ask.headers)? {
        true => querier.promql_cached(&ask.tenants, query, per_step).await?,
        false => querier.promql_counted(&ask.tenants, query, per_step).await?,
    })
}

/// The member that `stats=detailed` adds to the statistics, after a comma.
pub(super) fn cache_stats(cached_steps: usize, steps: usize) -> String {
    let evaluated = steps.saturating_sub(cached_steps);
    format!(",\"resultCache\":{{\"cachedSteps\":{cached_steps},\"evaluatedSteps\":{evaluated}}}")
}
