//! Collects the queries of rules, dashboards and the diagnosis, whose metrics count as used even before they run.

use std::sync::Arc;

use anyhow::Result;
use futures::FutureExt;
use sextant_dashboards::Dashboards;
use sextant_kv::Store;
use sextant_process::Process;
use sextant_querier_usage::{Mentions, Users};
use sextant_ruler::api_catalog;

pub fn users(process: &Process, alerting: Store, dashboards: Dashboards) -> Result<Users> {
    let inputs = sextant_querier::diagnosis_sources(&process.config)?.inputs();
    let shared = Arc::new((api_catalog(alerting, process), dashboards, inputs));
    Ok(Arc::new(move |caller| {
        let shared = shared.clone();
        async move {
            let (catalog, dashboards, inputs) = &*shared;
            let [mut of_rules, mut of_dashboards, mut of_diagnosis] = <[Mentions; 3]>::default();
            let queries = catalog.metric_queries(&caller).await.map_err(|e| e.to_string())?;
            queries.iter().for_each(|text| of_rules.add_query(text));
            // The ruler takes these as the agents' heartbeats.
            of_rules.add_query("sextant_agent_leader or sextant_agent_target_interval_seconds");
            let templates = catalog.rule_templates(&caller).await.map_err(|e| e.to_string())?;
            templates.iter().for_each(|text| of_rules.add_template(text));
            dashboards
                .visit(&caller, &mut |json| of_dashboards.add_dashboard(&json))
                .await
                .map_err(|e| e.to_string())?;
            inputs.iter().for_each(|text| of_diagnosis.add_query(text));
            Ok(vec![("rule", of_rules), ("dashboard", of_dashboards), ("diagnosis", of_diagnosis)])
        }
        .boxed()
    }))
}
