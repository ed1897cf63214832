//! Selects what Sextant has from one Prometheus' cluster, and removes the labels that say so (ADR 42).

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::json;
use sextant_model::place::{ORIGIN_LABEL, Part};

use super::server::{Labels, Series, Server};

const CLUSTER: &str = Part::Cluster.label();
const OWN_CLUSTER: &str = "own_cluster";
/// The targets whose series record their origin. `cluster` is that origin, and [`OWN_CLUSTER`] the series' own label.
const RECORDED: &str = r#"label_replace(label_replace(group by (sextant_cluster, cluster, job, instance) ({sextant_cluster!=""}),
    "own_cluster", "$1", "cluster", "(.*)"), "cluster", "$1", "sextant_cluster", "(.*)")"#;
/// The operator's external labels. In Sextant, only what Prometheus itself has sent has them.
const OPERATOR_LABELS: [&str; 2] = ["prometheus", "prometheus_replica"];

#[derive(Default)]
pub struct Origin {
    /// The external labels and the cluster. An empty value stands for a label that must be absent.
    added: Labels,
    /// The `cluster`, `job` and `instance` of its series that have a `cluster` of their own.
    marked: BTreeSet<[String; 3]>,
    /// Whether the tenant has no other cluster, so that every other value of `cluster` is a series' own.
    is_alone: bool,
    /// Prometheus' default, or 0 if it is unknown.
    pub scrape_interval_s: f64,
    pub ignored: Vec<String>,
    pub notes: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Config {
    global: Global,
    remote_write: Vec<IgnoredAny>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Global {
    external_labels: Labels,
    scrape_interval: String,
}

async fn config(prometheus: &Server) -> Result<Config> {
    #[derive(Deserialize)]
    struct Status {
        yaml: String,
    }
    Ok(sextant_config::yaml::from_str(&prometheus.get::<Status>("/api/v1/status/config").await?.data.yaml)?)
}

impl Origin {
    pub async fn find(prometheus: &Server, sextant: &Server, cluster: Option<String>) -> Result<Self> {
        const JOBS: &str = "group by (cluster, job) (up)";
        let (theirs, ours, mut notes) =
            (prometheus.query(JOBS).await?, sextant.query(JOBS).await?, Vec::new());
        let config = config(prometheus).await.unwrap_or_else(|error| {
            notes.push(format!("Prometheus' external labels are unknown: {error:#}"));
            Config::default()
        });
        let scrape_interval_s =
            sextant_promql::parse_duration(&config.global.scrape_interval).unwrap_or(0) as f64 / 1000.0;
        let mut added = config.global.external_labels;
        if !config.remote_write.is_empty() {
            if OPERATOR_LABELS.iter().all(|name| added.contains_key(*name)) {
                added.extend(OPERATOR_LABELS.map(|name| (name.to_owned(), String::new())));
            } else {
                notes.push(
                    "Prometheus has remote_write. What it sends to Sextant is compared with itself."
                        .to_owned(),
                );
            }
        }
        let (jobs, own) = (values(&theirs, "job"), values(&theirs, CLUSTER));
        let clusters = ours
            .iter()
            .filter(|series| jobs.contains(series.label("job")))
            .map(|series| series.label(CLUSTER));
        let targets = sextant.query(RECORDED).await?;
        let marked = &values(&targets, OWN_CLUSTER) - &values(&targets, CLUSTER);
        let all = BTreeSet::from_iter(clusters);
        let candidates = Vec::from_iter(
            all.iter()
                .copied()
                .filter(|name| name.is_empty() || !(own.contains(name) || marked.contains(name))),
        );
        let cluster = match (cluster.or_else(|| added.remove(CLUSTER)), &candidates[..]) {
            (Some(name), _) => name,
            (None, []) if all.len() == 1 => all.iter().copied().collect(),
            (None, [] | [_]) => candidates.concat(),
            (None, _) => {
                bail!("Sextant has these jobs in the clusters {candidates:?}; choose one with --cluster")
            }
        };
        if !candidates.is_empty() && !all.contains(cluster.as_str()) {
            notes.push(format!("Sextant has these jobs only in the clusters {candidates:?}; see --cluster."));
        }
        added.insert(CLUSTER.to_owned(), cluster);
        let mut origin =
            Self { added, scrape_interval_s, ignored: vec!["__name__".to_owned()], notes, ..Self::default() };
        origin.survey(&values(&ours, CLUSTER) - &own, &targets);
        Ok(origin)
    }

    /// Tells other clusters from series' own labels. `others` has the values of `cluster` that only Sextant's targets have.
    fn survey<'a>(&mut self, mut others: BTreeSet<&'a str>, targets: &'a [Series]) {
        let own = targets.iter().filter(|target| target.label(CLUSTER) == self.cluster());
        self.marked = own
            .map(|target| [OWN_CLUSTER, "job", "instance"].map(|name| target.label(name).to_owned()))
            .collect();
        others = &(&others - &values(targets, OWN_CLUSTER)) | &values(targets, CLUSTER);
        others.retain(|name| !["", self.cluster()].contains(name));
        self.is_alone = others.is_empty();
        if !self.is_alone {
            self.notes.push(format!("Sextant also has the clusters {others:?}, which are not compared."));
        }
    }

    pub fn cluster(&self) -> &str {
        &self.added[CLUSTER]
    }

    /// Selects Sextant's counterparts of `theirs`. A series keeps its own value of an added label, so those values match too.
    pub fn selector(&self, metric: &str, theirs: &[Series]) -> String {
        let matchers = self.telling().map(|(name, value)| {
            let mut values = values(theirs, name);
            values.extend(["", value]);
            values.extend(self.marked.iter().filter(|_| name == CLUSTER).map(|[own, ..]| own.as_str()));
            format!(
                ",{}=~{}",
                json!(name),
                json!(Vec::from_iter(values.into_iter().map(regex::escape)).join("|"))
            )
        });
        format!("{{__name__={}{}}}", json!(metric), String::from_iter(matchers))
    }

    /// Whether a stored series certainly comes from this origin.
    pub fn has_series(&self, labels: &Labels) -> bool {
        (self.cluster().is_empty() || labels.contains_key(CLUSTER)) && self.has_alert(labels)
    }

    /// Whether an alert names no other origin.
    pub fn has_alert(&self, labels: &Labels) -> bool {
        if labels.get(ORIGIN_LABEL).is_some_and(|origin| origin != self.cluster()) {
            return false;
        }
        let target = [CLUSTER, "job", "instance"].map(|name| labels.get(name).cloned().unwrap_or_default());
        self.telling().all(|(name, value)| {
            labels.get(name).is_none_or(|own| own == value)
                || (name == CLUSTER && self.marked.contains(&target))
        })
    }

    /// The added labels that tell this origin from others.
    fn telling(&self) -> impl Iterator<Item = (&String, &String)> {
        self.added.iter().filter(|(name, _)| !(self.is_alone && *name == CLUSTER))
    }

    /// The labels by which both sides are matched.
    pub fn strip(&self, mut labels: Labels) -> Labels {
        labels.retain(|name, value| {
            self.added.get(if name == ORIGIN_LABEL { CLUSTER } else { name }) != Some(value)
        });
        let mut free = CLUSTER.to_owned();
        while !labels.contains_key(&free)
            && let Some((name, own)) = labels.remove_entry(&format!("exported_{free}"))
        {
            labels.insert(std::mem::replace(&mut free, name), own);
        }
        labels.retain(|name, _| !self.ignored.contains(name));
        labels
    }
}

fn values<'a>(series: &'a [Series], name: &str) -> BTreeSet<&'a str> {
    series.iter().map(|series| series.label(name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_with_its_own_cluster_belongs_to_the_cluster_of_its_target() {
        let series = |labels| serde_json::from_value::<Series>(json!({"metric": labels})).unwrap();
        let targets =
            ["eu", "us"].map(|name| series(json!({"cluster": name, "instance": name, "own_cluster": "db"})));
        let stored = ["eu", "us"].map(|name| series(json!({"cluster": "db", "instance": name})).metric);
        let mut origin = Origin { added: [(CLUSTER.into(), "eu".into())].into(), ..Origin::default() };
        origin.survey(["eu", "us", "db"].into(), &targets);
        assert_eq!(origin.selector("up", &[]), r#"{__name__="up","cluster"=~"|db|eu"}"#);
        assert!(origin.has_series(&stored[0]) && !origin.has_series(&stored[1]));

        origin.survey(["eu"].into(), &[]);
        assert!(origin.selector("a", &[]) == r#"{__name__="a"}"# && origin.has_series(&stored[1]));
    }
}
