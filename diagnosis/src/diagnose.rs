//! Runs one diagnosis: finds its clusters, and loads and checks a snapshot of each.

use std::{collections::HashMap, time::Duration};

use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use sextant_changes::sort_fairly;
use sextant_checks::FINDINGS_MAX;
use sextant_compile_once::compile_once;
use sextant_model::ErrorClass;
use tokio::time::Instant;

use crate::{
    Diagnosis, Name, QueryError, Result, SignalReader, SymptomQuery,
    cluster::{Found, Part, check},
    coverage::{Coverage, share},
    fleet::{self, Candidate},
    shared::Sharing,
};

/// How many clusters one request diagnoses: of those with a sign of trouble, and in all if these are fewer.
const TROUBLED_MAX: usize = 50;
const CLUSTERS_MIN: usize = 10;
/// Of clusters. One that hangs does not hold up the others.
const CONCURRENCY: usize = 2;
/// With less than the timeout divided by this, a diagnosis would only time out.
pub const USEFUL_DIVISOR: u32 = 5;
/// Of the skipped clusters in a warning.
const NAMED_MAX: usize = 10;
/// Names are repeated in every query of a snapshot.
const NAME_BYTES_MAX: usize = 512;

/// What to diagnose. An empty name stands for all.
#[derive(Clone, Debug)]
pub struct Request {
    /// Unix nanoseconds.
    pub at: i64,
    pub cluster: String,
    pub namespace: String,
    /// A name or `kind/name`.
    pub workload: String,
    /// The measure and the start of the symptom, as far as they are known.
    pub symptom_query: SymptomQuery,
    /// The alerts that the result will serve: the namespace and the workload of each, and its symptom.
    pub alerts: Vec<(Name, SymptomQuery)>,
    /// For all reads together.
    pub timeout: Duration,
    /// The part of the timeout that was spent in a queue.
    pub(crate) waited: Duration,
    pub(crate) keeps_snapshots: bool,
    pub(crate) sharing: Option<Sharing>,
}

impl Request {
    pub fn new(at: i64, cluster: &str, namespace: &str, workload: &str) -> Self {
        let [cluster, namespace, workload] = [cluster, namespace, workload].map(str::to_owned);
        // Many clients and proxies give up after 30 seconds.
        let timeout = Duration::from_secs(25);
        Self {
            at,
            cluster,
            namespace,
            workload,
            symptom_query: SymptomQuery::default(),
            alerts: Vec::new(),
            timeout,
            waited: Duration::ZERO,
            keeps_snapshots: false,
            sharing: None,
        }
    }

    fn validate(&self) -> Result<()> {
        let message = if [&self.cluster, &self.namespace, &self.workload]
            .iter()
            .any(|n| n.len() > NAME_BYTES_MAX)
        {
            format!("the name of a cluster, namespace or workload may have at most {NAME_BYTES_MAX} bytes")
        } else if self.at < 0 {
            "the time of a diagnosis must not be before 1970".to_owned()
        } else if self.symptom_query.since.is_some_and(|since| !(0..=self.at).contains(&since)) {
            "`since` must be between 1970 and the time of the diagnosis".to_owned()
        } else {
            return Ok(());
        };
        Err(QueryError { class: ErrorClass::BadRequest, message })
    }
}

/// Finds what is broken. A read that fails becomes a warning, unless no signal could be read.
pub async fn diagnose(reader: &dyn SignalReader, request: &Request) -> Result<Diagnosis> {
    request.validate()?;
    diagnose_anywhere(reader, request).await
}

/// The same without validation, for names that come from alerts.
#[compile_once]
pub async fn diagnose_anywhere(reader: &dyn SignalReader, request: &Request) -> Result<Diagnosis> {
    let deadline = Instant::now() + request.timeout.saturating_sub(request.waited);
    let mut listing = Coverage::new("", "clusters");
    let mut clusters = match &*request.cluster {
        "" => fleet::rank(reader, request, share(deadline, 2), &mut listing).boxed().await,
        name => vec![Candidate::new(name.to_owned())],
    };
    let mut diagnosis = Diagnosis {
        at: request.at,
        home: request.cluster.clone(),
        is_ranked: listing.problems.is_empty(),
        notes: listing.problems,
        gap: listing.first_error,
        ..Diagnosis::default()
    };
    if clusters.is_empty() {
        if request.namespace.is_empty() && request.workload.is_empty() {
            diagnosis.notes.push("no cluster or service was found".to_owned());
            return diagnosis.gap.take().map_or(Ok(diagnosis), Err);
        }
        clusters.push(Candidate::default());
    }
    let mut lists = Vec::new();
    for Part { found, rest } in check_each(reader, request, &clusters, deadline).boxed().await? {
        diagnosis.add(rest);
        lists.push(found);
    }
    diagnosis.findings = merge(lists).into_iter().map(|found| diagnosis.locate(found)).collect();
    diagnosis.clusters = clusters;
    if diagnosis.coverage.iter().all(|signal| signal.rows == 0 && signal.first_error.is_some())
        && let Some(error) = diagnosis.coverage.iter().find_map(|signal| signal.first_error.clone())
    {
        return Err(error);
    }
    // Lines that report no trouble are counted, but not kept.
    let has_lines = request.workload.is_empty() && !diagnosis.missing().contains(&"logs");
    let lacks_objects =
        diagnosis.coverage.iter().any(|read| read.signal == "resources" && read.first_error.is_some());
    let is_unnamed = [&request.cluster, &request.namespace, &request.workload].iter().all(|n| n.is_empty());
    diagnosis.is_known |= is_unnamed || has_lines || lacks_objects || !diagnosis.findings.is_empty();
    note_skipped(&mut diagnosis);
    if !diagnosis.is_known {
        let names = [
            ("cluster", &request.cluster),
            ("namespace", &request.namespace),
            ("workload", &request.workload),
        ];
        let given =
            names.iter().filter(|(_, name)| !name.is_empty()).map(|(noun, name)| format!("{noun} {name:?}"));
        diagnosis
            .notes
            .push(format!("no object or telemetry was found for {}", Vec::from_iter(given).join(", ")));
    }
    for (noun, list) in
        [("findings", &mut diagnosis.findings), ("standing problems", &mut diagnosis.standing)]
    {
        let found = list.len();
        if found > FINDINGS_MAX {
            sort_fairly(list, FINDINGS_MAX, |_, f| (0, [&f.cluster, &f.finding.object.namespace]));
            list.truncate(FINDINGS_MAX);
            diagnosis.notes.push(format!(
                "only {FINDINGS_MAX} of {found} {noun} are shown, the best of each cluster and namespace"
            ));
        }
    }
    Ok(diagnosis)
}

/// The best finding of each cluster, then the second of each, and so on. Within a round, the checks' own weight decides.
fn merge(lists: Vec<Vec<Found>>) -> Vec<Found> {
    let mut all: Vec<_> = lists.into_iter().flat_map(|list| list.into_iter().enumerate()).collect();
    let weight = |found: &Found| found.explained.account.weight;
    all.sort_by(|a, b| a.0.cmp(&b.0).then(weight(&b.1).total_cmp(&weight(&a.1))));
    let (mut merged, mut positions) = (Vec::<Found>::new(), HashMap::new());
    for (_, mut found) in all {
        let finding = &found.explained.finding;
        let key = (found.cluster.clone(), finding.object.clone(), finding.category.to_string());
        let position = *positions.entry(key).or_insert(merged.len());
        // A cause is found in its own cluster, and again through each cluster that calls it.
        match merged
            .get_mut(position)
            .filter(|first| !first.elsewhere.is_empty() || !found.elsewhere.is_empty())
        {
            Some(first) => {
                if first.elsewhere.is_empty() {
                    std::mem::swap(first, &mut found);
                }
                let affected = &mut first.explained.finding.affected;
                affected.extend(found.explained.finding.affected);
                affected.sort();
                affected.dedup();
                found.elsewhere.append(&mut first.elsewhere);
                first.elsewhere = found.elsewhere;
            }
            None => merged.push(found),
        }
    }
    merged
}

/// Diagnoses the first clusters while the time lasts. The results are in their order.
async fn check_each(
    reader: &dyn SignalReader,
    request: &Request,
    clusters: &[Candidate],
    deadline: Instant,
) -> Result<Vec<Part>> {
    let troubled = clusters.iter().take(TROUBLED_MAX).take_while(|cluster| !cluster.signs.is_empty()).count();
    let count = troubled.max(CLUSTERS_MIN).min(clusters.len());
    let parts = stream::iter(0..count).map(|index| async move {
        if index > 0 && Instant::now() + request.timeout / USEFUL_DIVISOR > deadline {
            return Ok((index, Part::default()));
        }
        // A reader stays charged for all that it has read, so the first clusters would use up the memory of the others.
        let origin = reader.origin().filter(|_| count > 1 && !request.keeps_snapshots);
        let own = origin.map(|(tenants, reader_of)| reader_of(tenants));
        let deadline = share(deadline, if count - index > CONCURRENCY { 2 } else { 1 });
        check(own.as_deref().unwrap_or(reader), request, &clusters[index].name, deadline, 0)
            .await
            .map(|part| (index, part))
    });
    let mut parts: Vec<_> = parts.buffer_unordered(CONCURRENCY).try_collect().await?;
    parts.sort_by_key(|(index, _)| *index);
    Ok(parts.into_iter().map(|(_, part)| part).collect())
}

fn note_skipped(diagnosis: &mut Diagnosis) {
    let (checked, all) = (diagnosis.counts.len(), diagnosis.clusters.len());
    if checked == all {
        return;
    }
    let skipped = diagnosis.clusters.iter().filter(|cluster| !diagnosis.counts.contains_key(&cluster.name));
    let troubled = Vec::from_iter(skipped.filter(|c| !c.signs.is_empty()).map(|c| c.name.as_str()));
    let rest = match troubled.len() {
        0 if !diagnosis.is_ranked => "the state of the others is unknown".to_owned(),
        0 => "the others show no sign of trouble".to_owned(),
        count => format!(
            "signs of trouble remain in {count}, led by {}",
            troubled[..count.min(NAMED_MAX)].join(", ")
        ),
    };
    let message = format!("only {checked} of {all} clusters were checked; {rest}");
    diagnosis.notes.insert(0, message.clone());
    diagnosis.gap.get_or_insert(QueryError { class: ErrorClass::Unprocessable, message });
}
