//! Where the logs of pods and of configured files are, and which labels each gets.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use sextant_agent_source::{Context, PodInfo};
use sextant_model::LabelsBuilder;

use crate::{
    Rules,
    config::{FILES, LABELS, POD_LABELS, parse_labels, parse_pod_labels},
    container::STREAMS,
    follower::{Finder, Globs, Notes, name_of, split_globs},
    node_labels, pod_labels,
    rules::FileSet,
};
use sextant_kubernetes::workload_of_name;

/// With the value `false`, a pod's lines are not collected.
const ANNOTATION: &str = "sextant.io/logs";
/// The same with the value `true`. It may end in `_STREAM`, `-CONTAINER` or both.
const FLUENT_BIT_ANNOTATION: &str = "fluentbit.io/exclude";
/// How long a log waits for the watch to report its pod. Then the API server must confirm that there is none.
const POD_WAIT: Duration = Duration::from_secs(5);
/// The logs of the control plane wait no longer, because they may tell why the API server does not answer.
const CONTROL_PLANE_WAIT: Duration = Duration::from_secs(30);

/// The files of `agent.logs.files`, then those of the rules file.
pub fn file_sets(context: &Context, rules: &Rules) -> Vec<FileSet> {
    let flag = FileSet { paths: split_globs(context.config.text(FILES)), ..FileSet::default() };
    rules.current().files.iter().cloned().chain([flag]).filter(|set| !set.paths.is_empty()).collect()
}

/// The labels of this host and of `agent.logs.labels`, then `more`.
pub fn host_labels(context: &Context, more: &BTreeMap<String, String>) -> LabelsBuilder {
    let mut labels = node_labels(context);
    for (name, value) in parse_labels(context.config.text(LABELS)).iter().flatten().chain(more) {
        labels.set(name, value);
    }
    if let (Some(pod), None) = (labels.get("pod").map(str::to_owned), labels.get("workload")) {
        labels.set("workload", workload_of_name(&pod, &context.node_name));
    }
    labels
}

pub enum Origin {
    Pods(PathBuf),
    /// The globs in use, each with its labels.
    Files(Vec<(Globs, BTreeMap<String, String>)>),
}

impl Origin {
    /// Reloads the globs.
    pub fn finder(&mut self, context: &Context, rules: &Rules) -> Finder {
        match self {
            Self::Pods(dir) => Finder::Pods(dir.clone()),
            Self::Files(sets) => {
                let compile = |set: FileSet| {
                    Some((Globs::new(&context.host_root, &set.paths, &set.exclude).ok()?, set.labels))
                };
                *sets = file_sets(context, rules).into_iter().filter_map(compile).collect();
                Finder::Globs(sets.iter().map(|(globs, _)| globs.clone()).collect())
            }
        }
    }

    /// The labels of a log, or `None` if it should wait.
    pub fn labels(
        &self,
        context: &Context,
        path: &Path,
        notes: &mut Notes,
        opened_at: Instant,
        now: Instant,
    ) -> Option<LabelsBuilder> {
        match self {
            Self::Pods(_) => container_labels(context, path, notes, opened_at, now),
            Self::Files(sets) => {
                let gzipped = path.with_added_extension("gz");
                let (_, more) =
                    sets.iter().find(|(globs, _)| globs.matches(path) || globs.matches(&gzipped))?;
                let mut labels = host_labels(context, more);
                if labels.get("filename").is_none() {
                    let on_host = Path::new("/").join(path.strip_prefix(&context.host_root).unwrap_or(path));
                    labels.set("filename", &on_host.to_string_lossy());
                }
                Some(labels)
            }
        }
    }
}

fn container_labels(
    context: &Context,
    path: &Path,
    notes: &mut Notes,
    opened_at: Instant,
    now: Instant,
) -> Option<LabelsBuilder> {
    let container = path.parent()?;
    let pod_dir = name_of(container.parent()?);
    let mut parts = pod_dir.splitn(3, '_');
    let [namespace, name, uid] = [(); 3].map(|()| parts.next().unwrap_or(""));
    if let Some(pods) = &context.pods {
        let find = || pods.find(|pod| pod.uid == uid || pod.static_uid.as_deref() == Some(uid));
        let is_overdue = notes.workload.is_empty() && now - opened_at >= POD_WAIT && find().is_none();
        let is_absent = is_overdue && pods.confirm(opened_at + POD_WAIT);
        // A static pod's UID is a hash, without dashes.
        let is_control_plane = namespace == "kube-system" && !uid.contains('-');
        // After the confirmation, since its list may have just added the pod.
        match find() {
            Some(pod) => note_pod(context, &pod, &name_of(container), notes),
            None if !notes.workload.is_empty() => {}
            None if is_absent || is_control_plane && now - opened_at >= CONTROL_PLANE_WAIT => {}
            None => return None,
        }
    }
    let (namespace, name, workload) = (namespace.to_owned(), name.to_owned(), notes.workload.clone());
    let mut labels = pod_labels(
        context,
        &PodInfo { namespace, name, workload, ..PodInfo::default() },
        &name_of(container),
    );
    for (name, value) in &notes.labels {
        labels.set(name, value);
    }
    Some(labels)
}

fn note_pod(context: &Context, pod: &PodInfo, container: &str, notes: &mut Notes) {
    notes.workload.clone_from(&pod.workload);
    let [stdout, stderr] = STREAMS.map(|stream| is_excluded(pod, container, stream));
    (notes.is_excluded, notes.excluded_stream) =
        (stdout && stderr, (stdout != stderr).then_some(u32::from(stderr)));
    notes.labels.clear();
    for (name, source) in parse_pod_labels(context.config.text(POD_LABELS)).into_iter().flatten() {
        if let Some(value) = pod.labels.get(&source).filter(|value| !value.is_empty()) {
            notes.labels.entry(name).or_insert_with(|| value.clone());
        }
    }
}

/// Our annotation decides, or else the most specific of Fluent Bit's.
fn is_excluded(pod: &PodInfo, container: &str, stream: &str) -> bool {
    if let Some(value) = pod.annotations.get(ANNOTATION) {
        return value.eq_ignore_ascii_case("false");
    }
    [format!("_{stream}-{container}"), format!("-{container}"), format!("_{stream}"), String::new()]
        .iter()
        .find_map(|end| pod.annotations.get(&format!("{FLUENT_BIT_ANNOTATION}{end}")))
        .is_some_and(|value| ["true", "on", "yes"].iter().any(|word| value.eq_ignore_ascii_case(word)))
}
