//! Admits queries about spans.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use sextant_model::ScopedTenant;
use sextant_tables::spans::{self, TraceId};
use sextant_traceql::{Field, FieldExpr, Pipeline, Scope};
use sextant_traceql_eval::{
    Aggregation,
    reader::{
        Answer, Dependency, FoundTrace, MetricsRequest, SearchRequest, Series, TagValue, TimeRange, Trace,
        TraceError, TraceReader,
    },
};

use super::Querier;
use crate::{
    error::QueryError,
    metrics::Language,
    table::{Footprint, TableSession, table_query},
    traces::{Session, reads_whole_traces},
};

impl Querier {
    /// Like [`TraceReader::metrics`], without the warning about stitching. A rule fails on any warning.
    pub(super) async fn trace_metrics_for_rule(
        &self,
        tenants: &[ScopedTenant],
        request: MetricsRequest,
    ) -> Result<Answer<Vec<Series>>, TraceError> {
        // A span is sent when it ends, so the interval of a long one's start has been evaluated by then.
        let is_by_end = tenants.iter().any(|tenant| self.allows_late_data(tenant));
        self.trace_query(tenants, move |session| async move {
            session.metrics_by(&request, is_by_end).await.map(|series| session.answer(series))
        })
        .await
    }

    async fn trace_query<T, F>(
        &self,
        tenants: &[ScopedTenant],
        query: impl FnOnce(Arc<Session>) -> F + Clone + Send + Sync + 'static,
    ) -> Result<T, TraceError>
    where
        T: Footprint + Send + 'static,
        F: Future<Output = Result<T, QueryError>> + Send,
    {
        let run = move |table: TableSession| query(Session::new(table));
        let done = table_query(self, tenants, (spans::table(), Language::TraceQl), run).await;
        done.map_err(|error| TraceError { class: error.class(), message: error.to_string() })
    }
}

#[async_trait]
impl TraceReader for Querier {
    async fn traces(
        &self,
        tenants: &[ScopedTenant],
        ids: Vec<TraceId>,
        range: TimeRange,
    ) -> Result<Vec<Trace>, TraceError> {
        let query = |session: Arc<Session>| async move { session.whole_traces(&ids, &range, false).await };
        Ok(self.trace_query(tenants, query).await?.0)
    }

    async fn lookup(
        &self,
        tenants: &[ScopedTenant],
        ids: Vec<TraceId>,
        range: TimeRange,
    ) -> Result<Vec<Trace>, TraceError> {
        let query = |session: Arc<Session>| async move { session.whole_traces(&ids, &range, true).await };
        Ok(self.trace_query(tenants, query).await?.0)
    }

    async fn search(
        &self,
        tenants: &[ScopedTenant],
        request: SearchRequest,
    ) -> Result<Answer<Vec<FoundTrace>>, TraceError> {
        self.trace_query(tenants, |session| async move {
            session.search(&request).await.map(|found| session.answer(found))
        })
        .await
    }

    async fn metrics(
        &self,
        tenants: &[ScopedTenant],
        request: MetricsRequest,
    ) -> Result<Answer<Vec<Series>>, TraceError> {
        self.trace_query(tenants, |session| async move {
            let series = session.metrics(&request).await?;
            if reads_whole_traces(&request)
                && let Some(warning) = session.unstitched_warning(&request.range).await?
            {
                session.warning.get_or_init(|| warning.to_owned());
            }
            Ok(session.answer(series))
        })
        .await
    }

    async fn tag_names(
        &self,
        tenants: &[ScopedTenant],
        scopes: Vec<Scope>,
        filter: Option<FieldExpr>,
        range: TimeRange,
    ) -> Result<BTreeMap<Scope, Vec<String>>, TraceError> {
        let filter = filter.unwrap_or(FieldExpr::TRUE);
        self.trace_query(tenants, |session| async move { session.tag_names(scopes, filter, range).await })
            .await
    }

    async fn tag_values(
        &self,
        tenants: &[ScopedTenant],
        field: Field,
        filter: Option<FieldExpr>,
        range: TimeRange,
        limit: Option<usize>,
    ) -> Result<Vec<TagValue>, TraceError> {
        let (pipeline, values) =
            (Pipeline::of_filter(filter.unwrap_or(FieldExpr::TRUE)), Aggregation::Values(field));
        self.trace_query(tenants, move |session| async move {
            Ok(session.aggregate(&pipeline, &values, range, limit).await?.0.into_values())
        })
        .await
    }

    async fn dependencies(
        &self,
        tenants: &[ScopedTenant],
        range: TimeRange,
    ) -> Result<Answer<Vec<Dependency>>, TraceError> {
        self.trace_query(tenants, |session| async move {
            session.dependencies(&range).await.map(|edges| session.answer(edges))
        })
        .await
    }
}
