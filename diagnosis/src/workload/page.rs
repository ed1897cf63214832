//! Says what one workload is: its row of the list, its pods and services, and the queries for its signals.

use std::collections::{BTreeMap, BTreeSet};

use futures::{FutureExt, future::join3};
use serde_json::{Value, json};
use sextant_model::quote::quote;
use sextant_server::Params;

use super::{
    Answer, SERVICES_MAX, Workload,
    filter::{Filter, label, union},
    health::Verdict,
    inventory::Detail,
    list::Row,
    names::{self, Sender},
    or_warn,
    owners::{self, escape},
    selectors::Selectors,
    subject::Subject,
    traffic,
};
use crate::{
    MINUTE, Result, SECOND, SignalReader,
    load::scope::{between, literal, literals},
    sources::{self, Charts},
};

const MATCHES_MAX: usize = 200;
const PODS_MAX: usize = 1000;
/// The end of the range in which spans are searched for more services and pods. The series of requests cover all of it.
const SPANS_WINDOW: i64 = 60 * MINUTE;

pub(super) async fn answer(reader: &dyn SignalReader, params: &Params) -> Answer {
    let filter = Filter::new(reader, params)?;
    let mut subject = Subject::find(&filter, params, Detail::Usage).boxed().await?;
    let mut warnings = std::mem::take(&mut subject.inventory.warnings);
    let (id, parts) = (&subject.id, subject.matches());
    let row = Row::new(&filter, &subject.inventory, id, &parts);

    let mut pods = subject.pods.clone();
    let pattern = |pods: &BTreeSet<String>| {
        let mut all = owners::alternatives(parts.iter().map(|(id, _)| *id), pods);
        all.truncate(PODS_MAX);
        Some(all.join("|")).filter(|pattern| !pattern.is_empty())
    };
    let narrowed = Some(escape(&subject.pod)).filter(|pod| !pod.is_empty());
    let mut services = BTreeSet::from_iter(row.services.iter().map(|service| (*service).to_owned()));
    if services.is_empty() {
        services.insert(id.name.clone());
    }
    let mut workload = Workload {
        reader,
        cluster: id.cluster.clone(),
        namespace: id.namespace.clone(),
        environment: id.environment.clone(),
        kind: id.kind.clone(),
        name: id.name.clone(),
        services: services.iter().take(SERVICES_MAX).cloned().collect(),
        pods: pattern(&pods).or(narrowed.clone()),
        range: filter.range(),
    };
    let senders = or_warn(senders(&filter, &workload).await, "the spans", &mut warnings);
    if workload.pods.is_none() {
        pods.extend(senders.iter().map(|sender| sender.pod.clone()).filter(|pod| !pod.is_empty()));
    }
    if row.services.is_empty() && !senders.is_empty() {
        services.clear();
    }
    services.extend(senders.iter().map(|sender| sender.service.clone()));
    workload.services = services.iter().take(SERVICES_MAX).cloned().collect();
    workload.pods = narrowed.or(pattern(&pods));

    let (counted, streams) = (subject.counted(), workload.streams());
    let timed = Vec::from_iter(parts.iter().flat_map(|(_, entry)| traffic::timed(&entry.requests)));
    let (streams, charts, coverage) = join3(
        reader.streams(&streams, filter.range()),
        async {
            if counted.is_empty() {
                Ok(None)
            } else {
                sources::charts(reader, &counted, &timed, filter.start).await.map(Some)
            }
        }
        .boxed(),
        coverage(&filter, &workload).boxed(),
    )
    .await;
    let streams = or_warn(streams.map(Some), "the log streams", &mut warnings);

    let mut matches = Vec::from_iter(
        parts.iter().map(|(id, entry)| (Verdict::of(entry, subject.inventory.unread).health, *id)),
    );
    matches.sort();
    let listed = matches.iter().take(MATCHES_MAX).map(|(health, id)| {
        let mut one = json!(id);
        one["health"] = json!(health);
        one
    });
    let alerts = BTreeSet::from_iter(parts.iter().flat_map(|(_, entry)| &entry.alerts));
    let has_signals = !senders.is_empty() || streams.as_ref().is_some_and(|streams| !streams.is_empty());
    let is_known = !parts.is_empty() || has_signals;
    if !is_known {
        warnings.push(format!("no workload or service is named {:?} in this time range", id.name));
    }
    let selectors = Selectors { workload: &workload, is_one_pod: !subject.pod.is_empty() };
    let mut data = filter.dated(json!(row));
    if parts.is_empty() && is_known {
        data["unknown"] = json!("no pods or requests in the last 5m");
    }
    data["known"] = json!(is_known);
    data["matches"] = listed.collect();
    data["truncated"] =
        json!(matches.len() > MATCHES_MAX || pods.len() > PODS_MAX || services.len() > SERVICES_MAX);
    data["pods"] = pods.iter().take(PODS_MAX).map(String::as_str).collect();
    data["alerts"] = alerts.into_iter().map(|labels| Value::from_iter(labels.iter())).collect();
    data["selectors"] = selectors.json(&senders, streams.as_deref());
    if !senders.is_empty() {
        data["services"] = json!(workload.services);
    }
    let charts: Option<Charts> = or_warn(charts, "the recorded requests", &mut warnings);
    let optional = [
        ("pod", json!(Some(&subject.pod).filter(|pod| !pod.is_empty()))),
        ("pod_pattern", json!(workload.pods)),
        ("coverage", json!(or_warn(coverage, "what eBPF cannot see", &mut warnings))),
        ("queries", json!(charts.as_ref().map(|charts| &charts.queries))),
        ("rules", json!(charts.as_ref().map(|charts| &charts.rules).filter(|rules| !rules.is_empty()))),
    ];
    for (name, value) in optional.into_iter().filter(|(_, value)| !value.is_null()) {
        data[name] = value;
    }
    Ok((data, warnings))
}

/// Its pods may send spans under names that serve no requests.
async fn senders(filter: &Filter<'_>, workload: &Workload<'_>) -> Result<Vec<Sender>> {
    let mut own = format!("service_name IN ({})", literals(&workload.services));
    if let Some(pods) = &workload.pods {
        own = format!("pod ~ {} OR pod IS NULL AND {own}", literal(&format!("^({pods})$")));
    }
    let time = between(&(filter.start.max(filter.end - SPANS_WINDOW)..=filter.end));
    let condition = format!("{time} AND ({own}){}{}", workload.and_place(), workload.and_environment());
    let mut found = names::senders(filter, &condition).await?;
    found.retain(|sender| !sender.service.is_empty());
    Ok(found)
}

/// The rates that tell how much of its traffic eBPF can follow. `None` without span metrics.
async fn coverage(
    filter: &Filter<'_>,
    workload: &Workload<'_>,
) -> Result<Option<BTreeMap<&'static str, f64>>> {
    const SERVED: &str = r#", span_kind=~"SPAN_KIND_(SERVER|CONSUMER)""#;
    const UNKNOWN: &str = r#", span_kind=~"SPAN_KIND_(SERVER|CONSUMER)", status_code="STATUS_CODE_UNKNOWN""#;
    const CALLED: &str = r#", span_kind="SPAN_KIND_CLIENT""#;
    const RATES: [(&str, &str, &str); 6] = [
        ("requests", "calls", SERVED),
        ("unknown", "calls", UNKNOWN),
        ("estimated_requests", "estimated_calls", SERVED),
        ("calls", "calls", CALLED),
        ("estimated_calls", "estimated_calls", CALLED),
        ("unlinked", "unlinked_calls", ""),
    ];
    let mut own = workload.service_matchers();
    if !workload.kind.is_empty() {
        own += &format!(", workload=~{}", quote(&(escape(&workload.name) + "|")));
    }
    let seconds = (filter.end - filter.start) / SECOND;
    let rates = RATES.map(|(name, metric, more)| {
        (name, format!("sum(rate(traces_spanmetrics_{metric}_total{{{own}{more}}}[{seconds}s]))"))
    });
    let found = filter.instant(&union(rates)).await?;
    let rate =
        |name| found.iter().find(|(labels, _)| label(labels, "part") == name).map_or(0.0, |(_, rate)| *rate);
    Ok((!found.is_empty()).then(|| RATES.iter().map(|(name, ..)| (*name, rate(*name))).collect()))
}
