//! What the handlers of both protocols share: the tenants of a request, and their queries.

use std::{collections::BTreeSet, ops::RangeInclusive, sync::Arc};

pub(crate) use sextant_connect::Error;
use sextant_model::{ErrorClass, Matcher, ScopedTenant, with_regex_budget};
use sextant_profile_eval::{Grouping, Merged, ProfileError, ProfileQuery, ProfileReader, Series, Steps};
use sextant_server::params::now_ns;

use crate::{
    ProfileApi,
    flame::{Flame, Levels},
    mean::Selection,
    selector::{self, PROFILE_TYPE, ProfileType},
    series::Aggregation,
    time::MILLISECOND,
};

pub type Result<T, E = Error> = std::result::Result<T, E>;

const SELECTORS_MAX: usize = 1000;

/// The reader and the tenants of one request.
pub struct Call {
    reader: Arc<dyn ProfileReader>,
    tenants: Vec<ScopedTenant>,
    regex_budget: usize,
    /// The strictest `max_query_range` of the tenants.
    range_max_ms: Option<i64>,
}

impl Call {
    pub fn new(api: &ProfileApi, tenants: Vec<ScopedTenant>) -> Self {
        let range_max_ms = tenants.iter().filter_map(|t| api.limits.of(t).max_query_range.get_ms()).min();
        Self { reader: api.reader.clone(), regex_budget: (api.regex_budget)(&tenants), range_max_ms, tenants }
    }

    /// The samples that match any of the selectors. A range without a start is as long as the tenants may query.
    pub fn select(&self, selectors: &[impl AsRef<str>], range: RangeInclusive<i64>) -> Result<ProfileQuery> {
        if selectors.len() > SELECTORS_MAX {
            return Err(Error::bad(format!("a request may have at most {SELECTORS_MAX} selectors")));
        }
        let range = match self.range_max_ms {
            Some(longest) if *range.start() == 0 => {
                let end = now_ns().min(*range.end());
                (end / MILLISECOND - longest + 1).max(0) * MILLISECOND..=end
            }
            _ => range,
        };
        let parse = || selectors.iter().map(|text| selector::parse(text.as_ref())).collect::<Result<_>>();
        Ok(ProfileQuery::new(with_regex_budget(self.regex_budget, parse).0?, range))
    }

    /// The samples of one profile type, since values of different types cannot be added. If `type_id` is empty, the selector
    /// must name the type.
    pub fn select_type(
        &self,
        type_id: &str,
        selector: &str,
        range: RangeInclusive<i64>,
    ) -> Result<Selection> {
        let mut query = self.select(&[selector], range)?;
        let matchers = &mut query.selectors[0];
        if !type_id.is_empty() {
            matchers.insert(0, Matcher::equal(PROFILE_TYPE, ProfileType::parse(type_id)?.id()));
        }
        let kind = ProfileType::named_by(matchers)?;
        let aggregation = if kind.is_gauge() { Aggregation::Gauge } else { Aggregation::Sum };
        Ok(Selection { kind, query, aggregation })
    }

    pub async fn merge(&self, query: ProfileQuery, with_sources: bool) -> Result<Merged> {
        self.reader.merge(&self.tenants, query, with_sources).await.map_err(failed)
    }

    /// The flame graph of two selections, whose values must have one unit.
    pub async fn diff(&self, left: Selection, right: Selection, limit: usize) -> Result<Levels<2>> {
        if left.kind.sample.unit != right.kind.sample.unit {
            let (left, right) = (left.kind.id(), right.kind.id());
            return Err(Error::bad(format!("cannot compare {left} with {right}: their units differ")));
        }
        // One after the other, so that a request takes one of its tenant's query slots.
        let (left, right) = (left.combine(self, false).await?, right.combine(self, false).await?);
        blocking(move || Ok(Flame::of([&left, &right], limit)?.levels())).await
    }

    /// The series by some labels, or by all.
    pub async fn series(
        &self,
        query: ProfileQuery,
        by: Option<Vec<String>>,
        steps: Steps,
    ) -> Result<Vec<Series>> {
        self.reader.series(&self.tenants, query, Grouping { by, steps }).await.map_err(failed)
    }

    pub async fn replicas(&self, query: ProfileQuery) -> Result<Vec<Vec<Series>>> {
        self.reader.replicas(&self.tenants, query).await.map_err(failed)
    }

    pub async fn label_names(&self, query: ProfileQuery) -> Result<Vec<String>> {
        let series = self.series(query, None, Steps::None).await?;
        let names: BTreeSet<_> = series.iter().flat_map(|s| s.labels.iter()).map(|(name, _)| name).collect();
        Ok(names.into_iter().map(str::to_owned).collect())
    }

    pub async fn label_values(&self, query: ProfileQuery, name: &str) -> Result<Vec<String>> {
        if name.is_empty() {
            return Err(Error::bad("the name of the label is required"));
        }
        let series = self.series(query, Some(vec![name.to_owned()]), Steps::None).await?;
        let values: BTreeSet<_> = series.iter().filter_map(|s| s.labels.get(name)).collect();
        Ok(values.into_iter().map(str::to_owned).collect())
    }
}

fn failed(ProfileError { class, message }: ProfileError) -> Error {
    if class == ErrorClass::Internal {
        tracing::warn!(error = message, "profile query failed");
    }
    Error { class, message }
}

/// Runs work that grows with the size of a profile, away from the threads that serve requests.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(|e| Error::new(ErrorClass::Internal, e))?
}

/// Parses span or trace ids. Leading zeros may be missing.
pub fn hex_ids<const N: usize>(kind: &str, ids: &[impl AsRef<str>]) -> Result<Vec<[u8; N]>> {
    let parse = |text: &str| {
        let mut id = [0; N];
        match hex::decode_to_slice(format!("{text:0>width$}", width = 2 * N), &mut id) {
            Ok(()) if !text.is_empty() => Ok(id),
            _ => Err(Error::bad(format!("invalid {kind} id \"{text:.64}\": expected {} hex digits", 2 * N))),
        }
    };
    ids.iter().map(|id| parse(id.as_ref().trim())).collect()
}
