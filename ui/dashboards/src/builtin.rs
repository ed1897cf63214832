//! The dashboards in `builtin/`. They are never stored: a tenant sees those whose metrics it has, unless it has saved one with the same uid.

use std::{sync::LazyLock, time::Duration};

use serde::Deserialize;
use serde_json::value::RawValue;
use sextant_model::{METRIC_NAME, ScopedTenant, clock};
use sextant_proto::{InstantQuery, QueryClient, QueryLanguage};

use crate::store::{Stored, Summary};

pub(crate) const FILES: &[&str] = &[
    include_str!("../builtin/connection-pools.json"),
    include_str!("../builtin/kafka.json"),
    include_str!("../builtin/control-plane.json"),
    include_str!("../builtin/mysql.json"),
    include_str!("../builtin/nginx.json"),
    include_str!("../builtin/postgresql.json"),
    include_str!("../builtin/redis.json"),
    include_str!("../builtin/right-sizing.json"),
    include_str!("../builtin/sextant.json"),
];

/// A busy querier must not hold up the tenant's own dashboards.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Deserialize)]
struct Header {
    uid: String,
    title: String,
    tags: Vec<String>,
    sextant: Extension,
}

#[derive(Deserialize)]
struct Extension {
    /// The dashboard is listed if one of these metrics exists.
    markers: Vec<String>,
    updated: String,
}

static ALL: LazyLock<Vec<(Header, &RawValue)>> = LazyLock::new(|| {
    let parse = |text: &'static str| serde_json::from_str(text).ok().zip(serde_json::from_str(text).ok());
    FILES.iter().map(|text| parse(text).expect("a valid built-in dashboard")).collect()
});

/// Its version is 0, so saving it creates the tenant's own copy.
pub(crate) fn get(uid: &str) -> Option<Stored> {
    let (header, json) = ALL.iter().find(|(header, _)| header.uid == uid)?;
    Some(Stored {
        dashboard: (*json).to_owned(),
        version: 0,
        updated: header.sextant.updated.clone(),
        scope: None,
        source: None,
        teams: Vec::new(),
    })
}

pub(crate) async fn list(queries: &dyn QueryClient, tenant: &ScopedTenant) -> Result<Vec<Summary>, String> {
    let names = Vec::from_iter(ALL.iter().map(|(header, _)| header.sextant.markers.join("|"))).join("|");
    let text = &format!("group by (__name__) (last_over_time({{__name__=~\"{names}\"}}[1h]))");
    let query = InstantQuery { language: QueryLanguage::PromQl, text, time: clock::now_ms(), window: 0 };
    let found = tokio::time::timeout(QUERY_TIMEOUT, queries.query(tenant, query)).await;
    let found = found.map_err(|_| format!("no result within {QUERY_TIMEOUT:?}"))?.map_err(|e| e.message)?;
    let exists =
        |name: &String| found.iter().any(|series| series.labels.get(METRIC_NAME) == Some(name.as_str()));
    let summary = |Header { uid, title, tags, sextant }: &Header| Summary {
        uid: uid.clone(),
        title: title.clone(),
        tags: tags.clone(),
        version: 0,
        updated: sextant.updated.clone(),
        ..Summary::default()
    };
    Ok(ALL
        .iter()
        .map(|(header, _)| header)
        .filter(|header| header.sextant.markers.iter().any(exists))
        .map(summary)
        .collect())
}
