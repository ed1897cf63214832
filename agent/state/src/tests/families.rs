//! The series of hand-written objects, and their agreement with the documentation of kube-state-metrics.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use sextant_agent_source::{WatchEvent, testing::Recorder};
use sextant_proto::SeriesWrite;
use sextant_testkit::{needs, suite};

use super::{allow_all, fixtures, take, values};
use crate::{
    exported::OWN_FAMILIES,
    kinds::KINDS,
    rule::{Kind, each, text},
    watcher::{Progress, Watcher},
    writer::Writer,
};

/// Writes one object, after giving it the metadata that every stored object has.
async fn written(object: &Value) -> (&'static Kind, Vec<SeriesWrite>) {
    let kind = KINDS.iter().find(|kind| object["kind"] == kind.kind).unwrap();
    let mut object = object.clone();
    let mut metadata = json!({"name": "a", "namespace": "shop", "uid": "u", "resourceVersion": "7", "generation": 2,
        "creationTimestamp": "2026-01-01T00:00:00Z", "deletionTimestamp": "2026-01-02T00:00:00Z",
        "labels": {"app": "x"}, "annotations": {"note": "y"}});
    if matches!(
        kind.kind,
        "Node"
            | "Namespace"
            | "PersistentVolume"
            | "StorageClass"
            | "VolumeAttachment"
            | "CertificateSigningRequest"
    ) {
        metadata["namespace"].take();
    }
    metadata.as_object_mut().unwrap().extend(object["metadata"].as_object().cloned().unwrap_or_default());
    object["metadata"] = metadata;
    let (watchers, recorder, mut progress) = ([Watcher::new(kind)], Recorder::default(), Progress::default());
    for event in [WatchEvent::Listing, WatchEvent::Listed(object), WatchEvent::ListDone] {
        watchers[0].handle(event, &mut progress, &allow_all());
    }
    Writer::new(&recorder, &watchers).write(1).await.unwrap();
    let mut series = take(&recorder);
    series.retain(|series| series.labels.metric_name().starts_with(kind.prefix));
    (kind, series)
}

#[tokio::test]
async fn objects_give_the_expected_series() {
    let family = |line: &str| line.split([' ', '{']).next().unwrap().to_owned();
    for fixture in fixtures() {
        let (kind, series) = written(&fixture["object"]).await;
        let hidden: Vec<_> = kind.identity.iter().map(|(name, _)| *name).chain(["namespace"]).collect();
        let lines = fixture["series"].as_str().unwrap().lines().map(|line| format!("{}{line}", kind.prefix));
        let mut expected: BTreeSet<_> = lines.collect();
        let families: BTreeSet<_> = expected.iter().map(|line| family(line)).collect();
        expected.retain(|line| !line.ends_with(" absent"));
        let actual = values(&series, &hidden).into_iter().map(|(name, value)| format!("{name} {value}"));
        let actual: BTreeSet<_> = actual.filter(|line| families.contains(&family(line))).collect();
        let (missing, extra): (Vec<_>, Vec<_>) =
            (expected.difference(&actual).collect(), actual.difference(&expected).collect());
        assert!(missing.is_empty() && extra.is_empty(), "missing: {missing:#?}\nunexpected: {extra:#?}");
        assert!(!format!("{series:?}").contains("hunter2"), "a password in the labels of {}", kind.kind);
    }
}

#[tokio::test]
async fn annotations_stay_within_the_limits_of_the_backend() {
    let annotations: BTreeMap<_, _> = (0..200).map(|i| (format!("k{i}"), "€".repeat(2000))).collect();
    let (_, series) = written(&json!({"kind": "Pod", "metadata": {"annotations": annotations}})).await;
    let labels = &series.iter().find(|s| s.labels.metric_name() == "kube_pod_annotations").unwrap().labels;
    assert_eq!((labels.len(), labels.get("annotation_k0").map(str::len)), (106, Some(4095)));
}

#[needs(suite = "kube-state-metrics")]
#[tokio::test]
async fn families_have_the_documented_types_and_labels() {
    let mut produced = BTreeMap::<String, (&str, BTreeSet<(String, String)>)>::new();
    for fixture in fixtures() {
        for SeriesWrite { labels, metadata, .. } in written(&fixture["object"]).await.1 {
            let family = produced.entry(labels.metric_name().to_owned());
            let (_, pairs) =
                family.or_insert_with(|| (metadata.unwrap().metric_type.as_str(), BTreeSet::new()));
            pairs.extend(labels.iter().map(|(name, value)| (name.to_owned(), value.to_owned())));
        }
    }
    let declared = KINDS.iter().flat_map(|k| k.families.iter().map(|family| [k.prefix, family.0].concat()));
    assert_eq!(
        declared.filter(|name| !produced.contains_key(name)).collect::<Vec<_>>(),
        [""; 0],
        "no fixture"
    );

    let file = std::fs::read(suite("kube-state-metrics/metrics.json")).unwrap();
    let documentation: Value = serde_json::from_slice(&file).unwrap();
    let is_fixed = |name: &&str| {
        !["__name__", "job", "instance"].contains(name)
            && !["label_", "annotation_"].iter().any(|prefix| name.starts_with(prefix))
    };
    for family in each(&documentation, "metrics") {
        let name = text(family, "name");
        let Some((metric_type, pairs)) = produced.remove(&name) else {
            let is_stable = family["stability"] == "stable" || family["stable_in_tests"] == true;
            assert!(!is_stable && family["used_by_kube_prometheus"] == false, "{name} is missing");
            continue;
        };
        assert_eq!(family["type"], metric_type, "{name}");
        let documented =
            each(family, if family["labels_in_tests"].is_null() { "labels" } else { "labels_in_tests" });
        let documented: BTreeSet<_> = documented.iter().filter_map(Value::as_str).filter(is_fixed).collect();
        assert_eq!(
            pairs.iter().map(|(n, _)| n.as_str()).filter(is_fixed).collect::<BTreeSet<_>>(),
            documented,
            "{name}"
        );
        for (label, value) in &pairs {
            let listed = family["values"][label].as_array();
            assert!(listed.is_none_or(|values| values.contains(&json!(value))), "{name}: {label}={value}");
        }
    }
    let is_own = |name: &str| OWN_FAMILIES.iter().any(|suffix| name.ends_with(suffix));
    produced.retain(|name, _| !is_own(name) && name != "kube_controllerrevision_number");
    assert!(produced.is_empty(), "not in kube-state-metrics: {:?}", produced.keys());
}
