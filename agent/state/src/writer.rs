//! Writes the watchers' series in requests of bounded size, with staleness markers for those that have ended.

use std::{collections::HashSet, mem};

use sextant_model::{
    LabelIter, Labels, LabelsBuilder, METRIC_NAME, MetricMetadata, MetricType, NO_START, Sample, TenantId,
    stale_nan,
};
use sextant_proto::{SeriesWrite, WriteError, WriteRequest, WriteSink};

use crate::{
    exported::{Exported, is_own_family},
    rule::{Family, Kind},
    series::ObjectSeries,
    watcher::{Objects, State, Watcher},
};

/// Both `job` and `instance`. The instance names no agent, so that series continue after a failover.
const JOB: &str = "kube-state-metrics";
const REQUEST_SERIES_MAX: usize = 2000;
/// Annotations can make label sets large.
const REQUEST_LABEL_BYTES_MAX: usize = 1 << 20;

pub struct Writer<'a> {
    sink: &'a dyn WriteSink,
    /// Each watcher, with the objects that were last written.
    kinds: Vec<(&'a Watcher, Objects)>,
    pub exported: Exported,
    /// Whether the last round had `up` and the other series about the agent's watches.
    has_own_series: bool,
}

impl<'a> Writer<'a> {
    pub fn new(sink: &'a dyn WriteSink, watchers: &'a [Watcher]) -> Self {
        let kinds = watchers.iter().map(|watcher| (watcher, Objects::new())).collect();
        Self { sink, kinds, exported: Exported::default(), has_own_series: false }
    }

    /// Writes every series at `time`, in milliseconds. After an error, the next call repeats the missing markers.
    pub async fn write(&mut self, time: i64) -> Result<(), WriteError> {
        let own = match (self.exported.has_exporter(), self.has_own_series) {
            (false, _) => OwnSeries::Written,
            (true, true) => OwnSeries::Ended,
            (true, false) => OwnSeries::Skipped,
        };
        let mut batch = Batch {
            sink: self.sink,
            time,
            own,
            series: Vec::new(),
            label_bytes: 0,
            described: HashSet::new(),
        };
        // All kinds are copied at once, so that queries can join them.
        let mut states: Vec<State> =
            self.kinds.iter().map(|(watcher, _)| watcher.state.borrow().clone()).collect();
        let is_up = states.iter().any(|state| state.objects.is_some());
        for ((watcher, _), state) in self.kinds.iter().zip(&states) {
            if let Some(objects) = &state.objects {
                self.exported.count_shards(watcher.kind, objects);
            }
        }
        for ((watcher, _), state) in self.kinds.iter().zip(&mut states) {
            if let Some(objects) = &mut state.objects {
                self.remove_exported(watcher.kind, objects);
            }
        }
        let none = Objects::new();
        for ((watcher, written), state) in self.kinds.iter().zip(&states) {
            let kind = watcher.kind;
            batch.add_requests(kind, state).await?;
            let objects = state.objects.as_ref().unwrap_or(&none);
            for object in objects.values() {
                batch.add_object(kind, object, object.iter()).await?;
            }
            for (key, old) in written.iter().filter(|(key, old)| objects.get(*key) != Some(*old)) {
                let new = objects.get(key).filter(|new| new.identity().eq(old.identity()));
                let kept: HashSet<_> =
                    new.iter().flat_map(|new| new.iter()).map(|(f, l, _)| (f, l)).collect();
                let ended = old.iter().filter(|(family, labels, _)| !kept.contains(&(*family, *labels)));
                let markers: Vec<_> =
                    ended.map(|(family, labels, _)| (family, labels, stale_nan())).collect();
                batch.add_object(kind, old, markers.into_iter()).await?;
            }
        }
        let ordinal = [("shard_ordinal", "0")];
        batch.add_own("kube_state_metrics_shard_ordinal", "The only shard.", &ordinal, 0.0).await?;
        batch.add_own("kube_state_metrics_total_shards", "The number of shards.", &[], 1.0).await?;
        batch.add_own("up", "", &[], is_up.into()).await?;
        batch.flush().await?;
        for ((_, written), state) in self.kinds.iter_mut().zip(states) {
            *written = state.objects.unwrap_or_default();
        }
        self.has_own_series = own == OwnSeries::Written;
        Ok(())
    }

    fn remove_exported(&self, kind: &Kind, objects: &mut Objects) {
        objects.retain(|key, object| {
            let namespace = key.split_once('/').unwrap_or_default().0;
            if !self.exported.has_object(kind, namespace, object.shard_key) {
                return true;
            }
            object.only(|family| is_own_family(kind, family)).map(|rest| *object = rest).is_some()
        });
    }
}

/// What a round does with the series that kube-state-metrics has about itself.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OwnSeries {
    Written,
    Ended,
    Skipped,
}

struct Batch<'a> {
    sink: &'a dyn WriteSink,
    time: i64,
    own: OwnSeries,
    series: Vec<SeriesWrite>,
    label_bytes: usize,
    /// The metrics whose metadata this round has sent.
    described: HashSet<String>,
}

impl Batch<'_> {
    async fn add_object<'o>(
        &mut self,
        kind: &Kind,
        object: &ObjectSeries,
        series: impl Iterator<Item = (u8, &'o [u8], f64)>,
    ) -> Result<(), WriteError> {
        let mut builder = target_labels(object.identity());
        for (family, labels, value) in series {
            let Some(Family(suffix, _, help)) = kind.families.get(usize::from(family)) else { continue };
            let name = [kind.prefix, suffix].concat();
            for (label, value) in LabelIter::over(labels) {
                builder.set(label, value);
            }
            self.add(&name, help, builder.set(METRIC_NAME, &name).build(), value).await?;
            for (label, _) in LabelIter::over(labels) {
                builder.remove(label);
            }
        }
        Ok(())
    }

    async fn add_requests(&mut self, kind: &Kind, state: &State) -> Result<(), WriteError> {
        // The name of the Go type, which is what dashboards show.
        let resource = format!("*{}.{}", kind.api_version.rsplit('/').next().unwrap_or(""), kind.kind);
        for (name, help, requests) in [
            ("kube_state_metrics_list_total", "Lists of a resource.", state.lists),
            ("kube_state_metrics_watch_total", "Watches of a resource.", state.watches),
        ] {
            for (result, count) in [("success", requests.succeeded), ("error", requests.failed)] {
                self.add_own(name, help, &[("resource", &resource), ("result", result)], count as f64)
                    .await?;
            }
        }
        Ok(())
    }

    async fn add_own(
        &mut self,
        name: &str,
        help: &str,
        labels: &[(&str, &str)],
        v: f64,
    ) -> Result<(), WriteError> {
        let v = match self.own {
            OwnSeries::Written => v,
            OwnSeries::Ended => stale_nan(),
            OwnSeries::Skipped => return Ok(()),
        };
        let labels = target_labels(labels.iter().copied()).set(METRIC_NAME, name).build();
        self.add(name, help, labels, v).await
    }

    async fn add(&mut self, name: &str, help: &str, labels: Labels, v: f64) -> Result<(), WriteError> {
        let metadata = (!help.is_empty() && !self.described.contains(name)).then(|| {
            self.described.insert(name.to_owned());
            let metric_type = if name.ends_with("_total") { MetricType::Counter } else { MetricType::Gauge };
            MetricMetadata { metric_type, help: help.to_owned(), unit: String::new() }
        });
        self.label_bytes += labels.as_bytes().len();
        let samples = vec![Sample { t: self.time, v, start: NO_START }];
        self.series.push(SeriesWrite { labels, samples, metadata, ..SeriesWrite::default() });
        if self.series.len() >= REQUEST_SERIES_MAX || self.label_bytes >= REQUEST_LABEL_BYTES_MAX {
            self.flush().await?;
        }
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), WriteError> {
        if !self.series.is_empty() {
            self.label_bytes = 0;
            let request = WriteRequest { series: mem::take(&mut self.series), ..WriteRequest::default() };
            self.sink.write(&TenantId::anonymous().unrestricted(), request).await?;
            // A round takes long in a large cluster, and the watches share this task.
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}

fn target_labels<'a>(labels: impl Iterator<Item = (&'a str, &'a str)>) -> LabelsBuilder {
    let mut builder = LabelsBuilder::default();
    for (name, value) in labels.chain([("job", JOB), ("instance", JOB)]) {
        builder.set(name, value);
    }
    builder
}
