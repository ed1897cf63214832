//! Lets a querier serve the Alertmanager's API, with the causes of alerts.

use std::sync::Arc;

use anyhow::{Error, Result};
use sextant_alertmanager::Api;
use sextant_diagnosis::ReaderOf;
use sextant_kubernetes::RedactionRules;
use sextant_kv::{Leases, Store};
use sextant_process::Process;

use crate::{HistoryOf, context::ChangeContext, kubernetes::KnownTenants};

/// It does no work before its first request.
pub fn alertmanager_api(
    process: &mut Process,
    store: Store,
    history_of: HistoryOf,
    reader_of: ReaderOf,
) -> Result<Api> {
    let external_url = process.config.text("ruler.external_url").trim_end_matches('/').to_owned();
    let known = KnownTenants::default();
    let context = ChangeContext::new(
        history_of,
        Some(reader_of),
        known.clone(),
        external_url.clone(),
        process.tenancy(),
        RedactionRules::configured(|key| process.config.text(key)).map_err(Error::msg)?,
        Arc::default(),
        None,
    );
    let context = Arc::new(context.with_catalog(sextant_rule_scheduler::api_catalog(store.clone(), process)));
    let (followed, shutdown) = (store.clone(), process.until_shutdown());
    process.add_task(async move {
        tokio::select! {
            () = shutdown => {}
            () = known.follow(&followed) => {}
        }
    });
    let dependencies =
        sextant_alertmanager::Dependencies { store, leases: Leases::alone(), context, external_url };
    Api::without_dispatch(process, dependencies)
}
