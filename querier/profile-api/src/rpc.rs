//! The methods of `querier.v1.QuerierService`.

use std::sync::Arc;

use axum::Router;
use serde::{Serialize, de::DeserializeOwned};
use sextant_connect::{Request, Service};
use sextant_model::Labels;
use sextant_profile_eval::Steps;
use sextant_profiles::{
    pprof::to_message,
    wire::{pprof, types},
};
use sextant_security::routes::{self, Mount};
use sextant_server::body::BodyKind;

use crate::{
    ProfileApi,
    call::{Call, Error, Result, blocking, hex_ids},
    export,
    flame::{Flame, NODES_DEFAULT, NODES_MAX, node_limit},
    mean::Selection,
    selector::{PROFILE_TYPE, ProfileType},
    series::{self, Aggregation},
    time::{MILLISECOND, SECOND, range_ms},
    v1 as wire,
};

/// The interval at which profiles are usually sent.
const STEP_DEFAULT: i64 = 15 * SECOND;
const ALL: &[&str] = &[];

pub fn routes(api: &ProfileApi, body_max: usize) -> Router {
    let service = Service {
        kind: BodyKind::Query,
        tenants: api.tenants.clone(),
        bytes_max: Arc::new(move |_| body_max),
        on_rejected: Arc::new(|_, _| {}),
    };
    Methods { api, service, router: Router::new() }
        .mount(routes::PROFILE_TYPES, profile_types)
        .mount(routes::PROFILE_LABEL_NAMES, label_names)
        .mount(routes::PROFILE_LABEL_VALUES, label_values)
        .mount(routes::PROFILE_SERIES, label_sets)
        .mount(routes::PROFILE_MERGE_STACKS, merge_stacktraces)
        .mount(routes::PROFILE_MERGE_SPANS, merge_span_profile)
        .mount(routes::PROFILE_MERGE, merge_profile)
        .mount(routes::PROFILE_SELECT_SERIES, select_series)
        .mount(routes::PROFILE_DIFF, diff)
        .mount(routes::PROFILE_STATS, profile_stats)
        .mount(routes::PROFILE_ANALYZE, analyze_query)
        // Without settings, Profiles Drilldown uses its defaults.
        .mount(routes::PROFILE_SETTINGS, |_, none: wire::NoSettings| async move { Ok(none) })
        .router
}

struct Methods<'a> {
    api: &'a ProfileApi,
    service: Service,
    router: Router,
}

impl Methods<'_> {
    fn mount<Q, F, R>(mut self, route: &routes::Route, handler: fn(Call, Q) -> F) -> Self
    where
        Q: prost::Message + Serialize + DeserializeOwned + Default + 'static,
        F: Future<Output = Result<R>> + Send + 'static,
        R: prost::Message + Serialize + 'static,
    {
        let api = self.api.clone();
        let unary = self.service.unary(move |request: Request| {
            let call = Call::new(&api, request.tenants.clone());
            async move {
                let query: Q = request.decode()?;
                sextant_security::audit::note_query(|| serde_json::to_string(&query).unwrap_or_default());
                handler(call, query).await
            }
        });
        self.router = self.router.mount(route, unary);
        self
    }
}

async fn profile_types(call: Call, r: wire::ProfileTypesRequest) -> Result<wire::ProfileTypesResponse> {
    let ids = call.label_values(call.select(ALL, range_ms(r.start, r.end)?)?, PROFILE_TYPE).await?;
    let types = ids.iter().filter_map(|id| ProfileType::parse(id).ok());
    Ok(wire::ProfileTypesResponse { profile_types: types.map(ProfileType::into_message).collect() })
}

async fn label_names(call: Call, r: types::LabelNamesRequest) -> Result<types::LabelNamesResponse> {
    let query = call.select(&r.matchers, range_ms(r.start, r.end)?)?;
    Ok(types::LabelNamesResponse { names: call.label_names(query).await? })
}

async fn label_values(call: Call, r: types::LabelValuesRequest) -> Result<types::LabelValuesResponse> {
    let query = call.select(&r.matchers, range_ms(r.start, r.end)?)?;
    Ok(types::LabelValuesResponse { names: call.label_values(query, &r.name).await? })
}

async fn label_sets(call: Call, r: wire::SeriesRequest) -> Result<wire::SeriesResponse> {
    let query = call.select(&r.matchers, range_ms(r.start, r.end)?)?;
    let by = Some(r.label_names).filter(|names| !names.is_empty());
    let series = call.series(query, by, Steps::None).await?;
    let labels_set = series.iter().map(|s| types::Labels { labels: pairs(&s.labels) }).collect();
    Ok(wire::SeriesResponse { labels_set })
}

async fn merge_span_profile(
    call: Call,
    r: wire::SelectMergeSpanProfileRequest,
) -> Result<wire::FlameGraphResponse> {
    if r.span_selector.is_empty() {
        return Err(Error::bad("spanSelector must name at least one span"));
    }
    let request = wire::SelectMergeStacktracesRequest {
        profile_type_id: r.profile_type_id,
        label_selector: r.label_selector,
        span_selector: r.span_selector,
        start: r.start,
        end: r.end,
        max_nodes: r.max_nodes,
        format: r.format,
        ..Default::default()
    };
    merge_stacktraces(call, request).await
}

async fn merge_stacktraces(
    call: Call,
    r: wire::SelectMergeStacktracesRequest,
) -> Result<wire::FlameGraphResponse> {
    let (max_nodes, format) = (r.max_nodes, r.format());
    let selection = stacktraces_query(&call, r)?;
    if format == wire::ProfileFormat::Pprof {
        let profile = Some(merged_pprof(&call, selection, max_nodes).await?);
        return Ok(wire::FlameGraphResponse {
            flamegraph: None,
            pprof: Some(wire::PprofProfile { profile }),
        });
    }
    let (merged, limit) = (selection.combine(&call, false).await?, node_limit(max_nodes, NODES_DEFAULT));
    let graph = blocking(move || Ok(Flame::of([&merged], limit)?.levels())).await?;
    let flamegraph = wire::FlameGraph {
        total: graph.total(),
        max_self: graph.max_self,
        names: graph.names,
        levels: levels(graph.levels),
    };
    Ok(wire::FlameGraphResponse { flamegraph: Some(flamegraph), pprof: None })
}

async fn diff(call: Call, r: wire::DiffRequest) -> Result<wire::DiffResponse> {
    let (Some(left), Some(right)) = (r.left, r.right) else {
        return Err(Error::bad("a diff needs both left and right"));
    };
    let limit = node_limit(left.max_nodes.or(right.max_nodes), NODES_DEFAULT)
        .max(node_limit(right.max_nodes.or(left.max_nodes), NODES_DEFAULT));
    let graph = call.diff(stacktraces_query(&call, left)?, stacktraces_query(&call, right)?, limit).await?;
    let flamegraph = wire::FlameGraphDiff {
        total: graph.total(),
        max_self: graph.max_self,
        left_ticks: graph.totals[0],
        right_ticks: graph.totals[1],
        names: graph.names,
        levels: levels(graph.levels),
    };
    Ok(wire::DiffResponse { flamegraph: Some(flamegraph) })
}

async fn merge_profile(call: Call, r: wire::SelectMergeProfileRequest) -> Result<pprof::Profile> {
    check_no_ids(&r.profile_id_selector)?;
    let mut selection = call.select_type(&r.profile_type_id, &r.label_selector, range_ms(r.start, r.end)?)?;
    selection.query.call_site = call_site(r.stack_trace_selector)?;
    selection.query.trace_ids = hex_ids("trace", &r.trace_id_selector)?;
    merged_pprof(&call, selection, r.max_nodes).await
}

async fn merged_pprof(call: &Call, selection: Selection, max_nodes: Option<i64>) -> Result<pprof::Profile> {
    let (merged, limit) = (selection.combine(call, true).await?, node_limit(max_nodes, NODES_MAX));
    blocking(move || export::pprof(selection.kind, &merged, limit, to_message)).await
}

async fn select_series(call: Call, r: wire::SelectSeriesRequest) -> Result<wire::SelectSeriesResponse> {
    let Selection { mut query, aggregation, .. } =
        call.select_type(&r.profile_type_id, &r.label_selector, range_ms(r.start, r.end)?)?;
    query.call_site = call_site(r.stack_trace_selector)?;
    let step_ns = match r.step {
        0.0 => STEP_DEFAULT,
        0.001..=1e9 => (r.step * 1e3).round() as i64 * MILLISECOND,
        step => return Err(Error::bad(format!("invalid step {step}: expected 0.001 to 1e9 seconds"))),
    };
    let aggregation = aggregation_or(r.aggregation, aggregation)?;
    let limit = r.limit.and_then(|n| usize::try_from(n).ok()).filter(|&n| n > 0);
    // A point's millisecond belongs to it as a whole.
    let origin_ns = query.range.start().saturating_add(MILLISECOND - 1);
    let options = series::Options { by: r.group_by, origin_ns, step_ns, aggregation, limit };
    let point = |(time_ns, value): (i64, f64)| types::Point { value, timestamp: time_ns / MILLISECOND };
    let series = series::over_time(&call, query, options).await?.into_iter();
    let series = series.map(|s| types::Series {
        labels: pairs(&s.labels),
        points: s.points.into_iter().map(point).collect(),
    });
    Ok(wire::SelectSeriesResponse { series: series.collect() })
}

async fn profile_stats(
    call: Call,
    _: types::GetProfileStatsRequest,
) -> Result<types::GetProfileStatsResponse> {
    let all = call.series(call.select(ALL, range_ms(0, 0)?)?, Some(Vec::new()), Steps::None).await?;
    Ok(all.first().map_or_else(Default::default, |all| types::GetProfileStatsResponse {
        data_ingested: true,
        oldest_profile_time: all.time.start() / MILLISECOND,
        newest_profile_time: all.time.end() / MILLISECOND,
    }))
}

async fn analyze_query(call: Call, r: wire::AnalyzeQueryRequest) -> Result<wire::AnalyzeQueryResponse> {
    let series = call.series(call.select(&[r.query], range_ms(r.start, r.end)?)?, None, Steps::None).await?;
    let impact = wire::QueryImpact { total_queried_series: series.len() as u64 };
    Ok(wire::AnalyzeQueryResponse { query_impact: Some(impact) })
}

fn stacktraces_query(call: &Call, r: wire::SelectMergeStacktracesRequest) -> Result<Selection> {
    check_format(r.format)?;
    check_no_ids(&r.profile_id_selector)?;
    let mut selection = call.select_type(&r.profile_type_id, &r.label_selector, range_ms(r.start, r.end)?)?;
    selection.query.call_site = call_site(r.stack_trace_selector)?;
    selection.query.span_ids = hex_ids("span", &r.span_selector)?;
    selection.query.trace_ids = hex_ids("trace", &r.trace_id_selector)?;
    Ok(Selection { aggregation: aggregation_or(r.aggregation, selection.aggregation)?, ..selection })
}

fn aggregation_or(requested: Option<i32>, default: Aggregation) -> Result<Aggregation> {
    match requested.map(types::TimeSeriesAggregationType::try_from) {
        None => Ok(default),
        Some(Ok(types::TimeSeriesAggregationType::Sum)) => Ok(Aggregation::Sum),
        Some(Ok(types::TimeSeriesAggregationType::Average)) => Ok(Aggregation::Average),
        Some(Err(error)) => Err(Error::bad(format!("invalid aggregation: {error}"))),
    }
}

fn call_site(selector: Option<types::StackTraceSelector>) -> Result<Vec<String>> {
    let selector = selector.unwrap_or_default();
    if selector.go_pgo.is_some() {
        return Err(Error::bad("goPgo is not supported: the first lines of functions are not stored"));
    }
    Ok(selector.call_site.into_iter().map(|location| location.name).collect())
}

fn check_format(format: i32) -> Result<()> {
    match wire::ProfileFormat::try_from(format) {
        Ok(
            wire::ProfileFormat::Unspecified | wire::ProfileFormat::Flamegraph | wire::ProfileFormat::Pprof,
        ) => Ok(()),
        _ => Err(Error::bad("only PROFILE_FORMAT_FLAMEGRAPH and PROFILE_FORMAT_PPROF are supported")),
    }
}

fn check_no_ids(ids: &[String]) -> Result<()> {
    if ids.is_empty() { Ok(()) } else { Err(Error::bad("profileIdSelector is not supported")) }
}

fn levels(levels: Vec<Vec<i64>>) -> Vec<wire::Level> {
    levels.into_iter().map(|values| wire::Level { values }).collect()
}

fn pairs(labels: &Labels) -> Vec<types::LabelPair> {
    labels.iter().map(|(name, value)| types::LabelPair { name: name.into(), value: value.into() }).collect()
}
