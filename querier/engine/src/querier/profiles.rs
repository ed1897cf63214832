//! Admits queries about profiles.

use async_trait::async_trait;
use sextant_model::ScopedTenant;
use sextant_profile_eval::{
    Aggregation, Aggregator, Grouping, Merged, ProfileError, ProfileQuery, ProfileReader, Series, Steps,
};
use sextant_tables::profiles;

use super::Querier;
use crate::{
    error::QueryError,
    metrics::Language,
    profiles::aggregate_profiles,
    table::{Footprint, TableSession, table_query},
};

/// What a node takes in a response.
const NODE_BYTES: usize = 512;

impl Querier {
    async fn profile_query<T: Footprint + Send + 'static>(
        &self,
        tenants: &[ScopedTenant],
        query: ProfileQuery,
        aggregation: Aggregation,
        finish: fn(Aggregator, &TableSession) -> Result<T, QueryError>,
    ) -> Result<T, ProfileError> {
        let run = move |session: TableSession| async move {
            aggregate_profiles(&session, &query, &aggregation)
                .await
                .and_then(|result| finish(result, &session))
        };
        let done = table_query(self, tenants, (profiles::table(), Language::Profiles), run).await;
        done.map_err(|error| ProfileError { class: error.class(), message: error.to_string() })
    }
}

#[async_trait]
impl ProfileReader for Querier {
    async fn merge(
        &self,
        tenants: &[ScopedTenant],
        query: ProfileQuery,
        with_sources: bool,
    ) -> Result<Merged, ProfileError> {
        self.profile_query(tenants, query, Aggregation::Merge { with_sources }, |result, session| {
            let mut merged = result.into_merged()?;
            merged.tree.nodes_max = session.memory.limit() / NODE_BYTES;
            Ok(merged)
        })
        .await
    }

    async fn series(
        &self,
        tenants: &[ScopedTenant],
        query: ProfileQuery,
        grouping: Grouping,
    ) -> Result<Vec<Series>, ProfileError> {
        self.profile_query(
            tenants,
            query,
            Aggregation::Series(grouping),
            |result, _| Ok(result.into_series()),
        )
        .await
    }

    async fn replicas(
        &self,
        tenants: &[ScopedTenant],
        query: ProfileQuery,
    ) -> Result<Vec<Vec<Series>>, ProfileError> {
        let grouping = Grouping { by: None, steps: Steps::EachProfile };
        self.profile_query(tenants, query, Aggregation::Series(grouping), |result, _| {
            Ok(result.into_replicas())
        })
        .await
    }
}
