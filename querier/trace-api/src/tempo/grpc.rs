//! The gRPC service `tempopb.StreamingQuerier`. A stream starts when its result is complete.

use axum::Router;
use futures::stream::{BoxStream, iter};
use sextant_security::{
    audit::note_parameter,
    routes::{self, Mount},
};
use tonic::{Request, Response, Status};

use super::{
    metrics::Metrics,
    pb::{
        self,
        streaming_querier_server::{StreamingQuerier, StreamingQuerierServer},
    },
    search::Search,
    split::Split,
    tags::Lookup,
};
use crate::{
    TraceApi,
    call::{Call, Result},
    params::{Bounds, MILLISECOND, SECOND},
};

type Stream<T> = BoxStream<'static, Result<T, Status>>;
type Reply<T> = Result<Response<Stream<T>>, Status>;

pub fn grpc_routes(api: TraceApi) -> Router {
    Router::new()
        .mount(routes::TEMPO_STREAMING, axum::routing::any_service(StreamingQuerierServer::new(Service(api))))
}

struct Service(TraceApi);

impl Service {
    fn open<T>(&self, request: Request<T>) -> Result<(Call, T)> {
        let (metadata, extensions, message) = request.into_parts();
        Ok((Call::new(&self.0, &metadata.into_headers(), &extensions)?, message))
    }
}

fn streamed<T: Split + Send + 'static>(result: T) -> Response<Stream<T>> {
    Response::new(Box::pin(iter(result.split().into_iter().map(Ok))))
}

fn nanos(n: impl Into<u64>, unit: i64) -> Option<i64> {
    Some(i64::try_from(n.into()).unwrap_or(i64::MAX).saturating_mul(unit))
}

fn lookup(query: &str, start: u32, end: u32, limit: u32) -> Result<Lookup<'_>> {
    note_parameter("query", query);
    Ok(Lookup {
        query,
        bounds: Bounds::new(nanos(start, SECOND), nanos(end, SECOND))?,
        limit: limit as usize,
    })
}

fn metrics(query: &str, start: u64, end: u64, max_series: u32) -> Result<Metrics<'_>> {
    let bounds = Bounds::new(nanos(start, 1), nanos(end, 1))?;
    note_parameter("query", query);
    Ok(Metrics { query, bounds, since: None, max_series: max_series as usize })
}

#[tonic::async_trait]
impl StreamingQuerier for Service {
    type SearchStream = Stream<pb::SearchResponse>;
    type SearchTagsStream = Stream<pb::SearchTagsResponse>;
    type SearchTagsV2Stream = Stream<pb::SearchTagsV2Response>;
    type SearchTagValuesStream = Stream<pb::SearchTagValuesResponse>;
    type SearchTagValuesV2Stream = Stream<pb::SearchTagValuesV2Response>;
    type MetricsQueryRangeStream = Stream<pb::QueryRangeResponse>;
    type MetricsQueryInstantStream = Stream<pb::QueryInstantResponse>;

    async fn search(&self, request: Request<pb::SearchRequest>) -> Reply<pb::SearchResponse> {
        let (call, r) = self.open(request)?;
        note_parameter("query", &r.query);
        let search = Search {
            query: Some(r.query.as_str()).filter(|query| !query.is_empty()),
            tags: r.tags.into_iter().collect(),
            min_duration: nanos(r.min_duration_ms, MILLISECOND),
            max_duration: nanos(r.max_duration_ms, MILLISECOND),
            limit: Some(r.limit as usize),
            spans_per_spanset: Some(r.spans_per_span_set as usize),
            bounds: Bounds::new(nanos(r.start, SECOND), nanos(r.end, SECOND))?,
        };
        let (found, reason) = search.run(&call).await?;
        let mut response = streamed(found);
        if let Some(reason) = reason.and_then(|reason| reason.as_bytes().try_into().ok()) {
            response.metadata_mut().insert("warning", reason);
        }
        Ok(response)
    }

    async fn search_tags(&self, request: Request<pb::SearchTagsRequest>) -> Reply<pb::SearchTagsResponse> {
        let (call, r) = self.open(request)?;
        Ok(streamed(lookup(&r.query, r.start, r.end, r.max_tags_per_scope)?.names(&call, &r.scope).await?))
    }

    async fn search_tags_v2(
        &self,
        request: Request<pb::SearchTagsRequest>,
    ) -> Reply<pb::SearchTagsV2Response> {
        let (call, r) = self.open(request)?;
        let lookup = lookup(&r.query, r.start, r.end, r.max_tags_per_scope)?;
        Ok(streamed(lookup.names_by_scope(&call, &r.scope).await?))
    }

    async fn search_tag_values(
        &self,
        request: Request<pb::SearchTagValuesRequest>,
    ) -> Reply<pb::SearchTagValuesResponse> {
        let (call, r) = self.open(request)?;
        Ok(streamed(lookup(&r.query, r.start, r.end, r.max_tag_values)?.values(&call, &r.tag_name).await?))
    }

    async fn search_tag_values_v2(
        &self,
        request: Request<pb::SearchTagValuesRequest>,
    ) -> Reply<pb::SearchTagValuesV2Response> {
        let (call, r) = self.open(request)?;
        let lookup = lookup(&r.query, r.start, r.end, r.max_tag_values)?;
        Ok(streamed(lookup.typed_values(&call, &r.tag_name).await?))
    }

    async fn metrics_query_range(
        &self,
        request: Request<pb::QueryRangeRequest>,
    ) -> Reply<pb::QueryRangeResponse> {
        let (call, r) = self.open(request)?;
        let exemplars = Some(r.exemplars as usize).filter(|&n| n > 0);
        let metrics = metrics(&r.query, r.start, r.end, r.max_series)?;
        Ok(streamed(metrics.over_range(&call, nanos(r.step, 1), exemplars).await?))
    }

    async fn metrics_query_instant(
        &self,
        request: Request<pb::QueryInstantRequest>,
    ) -> Reply<pb::QueryInstantResponse> {
        let (call, r) = self.open(request)?;
        Ok(streamed(metrics(&r.query, r.start, r.end, 0)?.instant(&call).await?))
    }
}
