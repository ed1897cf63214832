//! Finds and ranks the changes around a time. The steps, each a module: `load` the history into a `graph`, read `entries` and
//! `symptoms` from it, `fold` consequences into their causes, choose the `focus`, and `rank`.

use std::{collections::BTreeSet, mem, slice};

use sextant_kubernetes::FieldChange;
use tokio::task::coop::consume_budget;

use crate::{
    HistoryReader, Pages, QueryError, SECOND, Service, ServiceCall, TimeRange,
    differences::parse,
    entries::{Entries, Entry},
    focus::is_scoped,
    fold::fold,
    load::{History, NAMESPACES_MAX, load},
    pages::Peak,
    rank::rank,
    sort_fairly,
    symptoms::{Observer, Symptom, Symptoms},
};

/// How often calls are followed into further namespaces: for a ranking, and for a survey.
const HOPS: usize = 2;
const SURVEY_HOPS: usize = 4;
/// Calls are read this far on both sides of the incident. They come from spans, which far outnumber changes.
const CALLS_WINDOW: i64 = 1800 * SECOND;

/// What to search. Times are Unix nanoseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangesRequest {
    /// When the incident started.
    pub around: i64,
    pub range: TimeRange,
    pub cluster: Option<String>,
    /// Where the symptom is. Related changes elsewhere are returned too.
    pub namespace: Option<String>,
    /// A name or `kind/name`.
    pub workload: Option<String>,
    pub limit: usize,
}

/// One action with its consequences, or the symptoms of one workload.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Change {
    /// Unix nanoseconds.
    pub time: i64,
    pub cluster: String,
    pub kind: String,
    pub namespace: String,
    pub name: String,
    pub uid: String,
    /// The workload that the object is or belongs to, if any.
    pub workload: String,
    /// Such as `image`, `config` or `symptom`.
    pub category: String,
    pub summary: String,
    pub diff: Vec<FieldChange>,
    /// `audit_user` if it is known, or else `manager`.
    pub actor: String,
    pub audit_user: String,
    pub manager: String,
    /// From 0 to 1. Scores are comparable only within one result.
    pub score: f64,
    /// Why it ranks here.
    pub reasons: Vec<String>,
}

/// The ranked changes, and where they were sought.
pub struct Survey {
    pub changes: Vec<Change>,
    /// The request's namespace and the related ones, nearest first. Without a scope, those with the latest warnings and changes.
    pub namespaces: Vec<String>,
    /// The inputs that the ranking lacks.
    pub warnings: Vec<String>,
    /// Says so if only the most relevant namespaces informed the ranking.
    pub reduced: Option<String>,
    /// When containers kept exiting, with the kind, namespace and name of their workload.
    pub crashes: Vec<([String; 3], TimeRange)>,
}

/// The changes in a range, the likeliest cause first.
pub async fn changes(
    reader: &dyn HistoryReader,
    request: &ChangesRequest,
) -> Result<Vec<Change>, QueryError> {
    Ok(search(reader, request).await?.changes)
}

/// Like [`changes`], but with the given calls, which it follows further.
pub async fn survey(
    reader: &dyn HistoryReader,
    request: &ChangesRequest,
    calls: Vec<ServiceCall>,
) -> Result<Survey, QueryError> {
    let called = called_namespaces(request, &calls);
    let history = load(reader, request, slice::from_ref(request), calls, SURVEY_HOPS).await?;
    let mut survey = rank_history(reader, request, history).await?;
    let mut known = BTreeSet::from_iter(survey.namespaces.clone());
    survey.namespaces.extend(called.into_iter().filter(|name| known.insert(name.clone())));
    Ok(survey)
}

/// Where the calls of the request's namespace lead, nearest first. The graph lacks those of a service that is named like no object.
fn called_namespaces(request: &ChangesRequest, calls: &[ServiceCall]) -> Vec<String> {
    let is_inside = |end: &Service| {
        let is_in_cluster =
            end.cluster.is_empty() || request.cluster.as_ref().is_none_or(|name| *name == end.cluster);
        is_in_cluster && !end.namespace.is_empty()
    };
    let mut rest =
        Vec::from_iter(calls.iter().filter(|call| is_inside(&call.client) && is_inside(&call.server)));
    let clients = rest.iter().map(|call| &call.client);
    let mut callers =
        BTreeSet::from_iter(clients.filter(|client| Some(&client.namespace) == request.namespace.as_ref()));
    let mut namespaces = Vec::new();
    for _ in 0..SURVEY_HOPS {
        callers =
            rest.extract_if(.., |call| callers.contains(&call.client)).map(|call| &call.server).collect();
        namespaces.extend(callers.iter().map(|server| server.namespace.clone()));
    }
    namespaces
}

/// Like [`changes`] for several requests about one cluster and similar times, but it reads their history once and omits diffs.
/// Calls `each` with the index of a request and its changes. Returns the number of versions that it read.
pub async fn changes_of_each(
    reader: &dyn HistoryReader,
    requests: &[ChangesRequest],
    mut each: impl FnMut(usize, Vec<Change>),
) -> Result<usize, QueryError> {
    let Some(mut all) = requests.first().cloned() else { return Ok(0) };
    let mut scopes = Vec::<ChangesRequest>::new();
    for request @ ChangesRequest { range, namespace, .. } in requests {
        all.range = *range.start().min(all.range.start())..=*range.end().max(all.range.end());
        match scopes.iter_mut().find(|scope| namespace.is_some() && scope.namespace == *namespace) {
            Some(scope) => scope.workload = None,
            None => scopes.push(request.clone()),
        }
    }
    let mut history = load_with_calls(reader, &all, &scopes).await?;
    let (symptoms, mut entries) = interpret(reader, &all, &mut history).await?;
    let without_diff = |change: &mut Change| {
        let diff = mem::take(&mut change.diff);
        let copy = change.clone();
        change.diff = diff;
        copy
    };
    for (index, request) in requests.iter().enumerate() {
        let mut changes = rank(&history.graph, request, &symptoms, &mut entries, without_diff);
        changes.retain(|change| request.range.contains(&change.time));
        changes.truncate(request.limit);
        each(index, changes);
        tokio::task::yield_now().await;
    }
    Ok(history.outlines.len())
}

pub(crate) async fn search(
    reader: &dyn HistoryReader,
    request: &ChangesRequest,
) -> Result<Survey, QueryError> {
    rank_history(reader, request, load_with_calls(reader, request, slice::from_ref(request)).await?).await
}

async fn load_with_calls(
    reader: &dyn HistoryReader,
    request: &ChangesRequest,
    scopes: &[ChangesRequest],
) -> Result<History, QueryError> {
    let range = request.around.saturating_sub(CALLS_WINDOW).max(*request.range.start())
        ..=request.around.saturating_add(CALLS_WINDOW).min(*request.range.end());
    let cluster = request.cluster.as_deref().unwrap_or_default();
    let calls = if range.is_empty() { Ok(Vec::new()) } else { reader.calls_in(cluster, range).await };
    let warning = calls.as_ref().err().map(|e| format!("ranked without the calls in traces: {e}"));
    let mut history = load(reader, request, scopes, calls.unwrap_or_default(), HOPS).await?;
    history.warnings.extend(warning);
    Ok(history)
}

async fn rank_history(
    reader: &dyn HistoryReader,
    request: &ChangesRequest,
    mut history: History,
) -> Result<Survey, QueryError> {
    let (symptoms, mut entries) = interpret(reader, request, &mut history).await?;
    let History { graph, namespaces, warnings, skipped, .. } = history;
    let reduced = skipped.iter().any(|name| !namespaces.contains(name)).then(|| format!("changes were ranked with the objects of only the {NAMESPACES_MAX} most relevant namespaces per step"));
    let mut changes = rank(&graph, request, &symptoms, &mut entries, mem::take);
    choose(&mut changes, request, request.limit);
    changes.truncate(request.limit);
    let crashes = symptoms.episodes.iter().flat_map(|(node, episodes)| {
        let key = graph.key(*node);
        let exits = episodes.iter().filter(|e| matches!(e.symptom, Symptom::Crash | Symptom::OutOfMemory));
        exits.map(|e| ([&key.kind, &key.namespace, &key.name].map(String::clone), e.onset..=e.end))
    });
    Ok(Survey { changes, namespaces, warnings, reduced, crashes: crashes.collect() })
}

/// Moves the changes to keep to the front. Without a symptom to rank by, half are the best, and all places share the other half.
pub(crate) fn choose(changes: &mut Vec<Change>, request: &ChangesRequest, limit: usize) {
    if !is_scoped(request) {
        sort_fairly(changes, limit, |rank, c| (u8::from(rank > limit / 2), [&c.cluster, &c.namespace]));
    }
}

/// What went wrong and what was done in the range, whatever the request's scope.
async fn interpret(
    reader: &dyn HistoryReader,
    request: &ChangesRequest,
    History { graph, outlines, events, warnings, .. }: &mut History,
) -> Result<(Symptoms, Vec<Entry>), QueryError> {
    let (mut entries, mut observer) = (Entries::new(request.range.clone()), Observer::default());
    let (mut pages, mut memory) = (Pages::default(), Peak::default());
    while let Some(page) = pages.next(reader, outlines).await? {
        for version in &page.versions {
            let object = parse(version);
            entries.add(graph, version, &object);
            match version.id.kind.as_str() {
                "Pod" => observer.add_pod(graph, version, &object),
                "EndpointSlice" => observer.add_endpoints(graph, version, &object),
                _ => {}
            }
            consume_budget().await;
        }
        memory.reach(reader, entries.fit(reader.memory_limit() / 8))?;
    }
    if entries.is_shortened {
        warnings.push("large diffs are shortened to fit max_query_memory_bytes; /api/v1/resources/history has them whole".to_owned());
    }
    events.iter().for_each(|event| observer.add_event(graph, event));
    Ok((observer.finish(graph, request.around, &request.range), fold(graph, entries)))
}
