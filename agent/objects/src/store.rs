//! The last version of each object, redacted and compressed, from which the next one's record follows.

use std::{
    collections::HashMap,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use serde_json::Value;
use sextant_agent_source::now_ns;
use sextant_kubernetes::{Action, ObjectRef, Redactor, Version, controller, diff, shorten, text, workload};

use crate::{
    managers::{Writer, Written, last_writer, manager_of_update},
    metrics::Counters,
};

/// With a diff and its paths, a row stays below the backend's default `max_row_size`.
const OBJECT_BYTES_MAX: usize = 3 << 19;

/// The controllers of pods whose owner, if they have one, is the workload.
pub const OWNED: [&str; 3] = ["apps/ReplicaSet", "batch/Job", "/ReplicationController"];

pub struct Store {
    pub redactor: Redactor,
    /// By UID.
    objects: HashMap<Box<str>, Known>,
    compressor: zstd::bulk::Compressor<'static>,
    counters: Arc<Counters>,
}

struct Known {
    /// `group/Kind`.
    kind: Arc<str>,
    /// The API version and then the resource version.
    version: Box<str>,
    /// Of the last record.
    time: i64,
    /// Whether a list of the kind has begun and not yet shown the object.
    is_missing: bool,
    workload: Box<str>,
    writers: Box<[Writer]>,
    compressed: Box<[u8]>,
}

impl Known {
    fn object(&self) -> Option<Value> {
        serde_json::from_slice(&zstd::decode_all(&*self.compressed).ok()?).ok()
    }

    /// The time and the workload of its next record. The time increases even if the clock steps back.
    fn next_record(&mut self, now: i64) -> (i64, String) {
        self.time = now.max(self.time + 1);
        (self.time, self.workload.to_string())
    }
}

impl Store {
    pub fn new(redactor: Redactor, counters: Arc<Counters>) -> Self {
        let mut compressor = zstd::bulk::Compressor::default();
        // The default level would do as well.
        let _ = compressor.set_compression_level(1);
        Self { redactor, objects: HashMap::new(), compressor, counters }
    }

    pub fn count(&self) -> usize {
        self.objects.len()
    }

    pub fn uids(&self) -> Vec<String> {
        self.objects.keys().map(|uid| uid.to_string()).collect()
    }

    /// Takes the current version of an object. An unknown one was just created if `is_new`, and otherwise has an unknown past.
    pub fn apply(&mut self, kind: &Arc<str>, mut object: Value, is_new: bool) -> Option<Version> {
        let uid = uid_of(kind, &object);
        let resource_version = text(&object, "/metadata/resourceVersion");
        let version = format!("{} {resource_version}", text(&object, "/apiVersion")).into();
        if let Some(known) = self.objects.get_mut(&*uid) {
            // Two groups may serve one object.
            if known.kind != *kind {
                return None;
            }
            known.is_missing = false;
            if known.version == version && !resource_version.is_empty() {
                return None;
            }
        }
        let entries = self.clean(&mut object);
        let json = object.to_string();
        let mut known = Known {
            kind: kind.clone(),
            version,
            time: 0,
            is_missing: false,
            workload: self.workload_of(&uid, &object).into(),
            writers: entries.iter().map(Writer::of).collect(),
            compressed: self.compressor.compress(json.as_bytes()).unwrap_or_default().as_slice().into(),
        };
        let previous = self.objects.remove(&*uid);
        known.time = previous.as_ref().map_or(0, |previous| previous.time);
        let version =
            match previous.as_ref().and_then(|previous| Some((previous.object()?, &previous.writers))) {
                Some((old, writers)) => {
                    let diff = diff(&old, &object);
                    self.counters.unchanged.fetch_add(diff.is_empty().into(), Relaxed);
                    (!diff.is_empty()).then(|| {
                        let new = Written { object: &object, writers: &known.writers };
                        let manager =
                            manager_of_update(Written { object: &old, writers }, new, &entries).to_owned();
                        Version { action: Action::Updated, manager, diff, ..Default::default() }
                    })
                }
                None if is_new => Some(Version { action: Action::Created, written: None, ..listed(&known) }),
                None => Some(listed(&known)),
            };
        let version =
            version.map(|version| self.complete(version, known.next_record(now_ns()), &uid, object, json));
        self.objects.insert(uid.into(), known);
        version
    }

    /// Takes the final version of an object.
    pub fn delete(&mut self, kind: &Arc<str>, mut object: Value) -> Option<Version> {
        let uid = uid_of(kind, &object);
        self.objects.get(&*uid).filter(|known| known.kind == *kind)?;
        let record = self.objects.remove(&*uid)?.next_record(now_ns());
        self.clean(&mut object);
        let json = object.to_string();
        Some(self.complete(
            Version { action: Action::Deleted, ..Default::default() },
            record,
            &uid,
            object,
            json,
        ))
    }

    /// Counts the objects of a kind as missing until they are applied again.
    pub fn begin_list(&mut self, kind: &str) {
        self.objects
            .values_mut()
            .filter(|known| *known.kind == *kind)
            .for_each(|known| known.is_missing = true);
    }

    /// The UIDs of a kind's missing objects.
    pub fn missing(&self, kind: &str) -> Vec<String> {
        let missing = self.objects.iter().filter(|(_, known)| known.is_missing && *known.kind == *kind);
        missing.map(|(uid, _)| uid.to_string()).collect()
    }

    /// Forgets an object that was gone at `time`.
    pub fn vanished(&mut self, uid: &str, time: i64) -> Option<Version> {
        let mut known = self.objects.remove(uid)?;
        let object = known.object()?;
        let (version, json) = (Version { action: Action::Deleted, ..Default::default() }, object.to_string());
        Some(self.complete(version, known.next_record(time), uid, object, json))
    }

    /// The record of an object as if it had just been found.
    pub fn listed(&mut self, uid: &str) -> Option<Version> {
        let known = self.objects.get_mut(uid)?;
        let (version, record, object) = (listed(known), known.next_record(now_ns()), known.object()?);
        let json = object.to_string();
        Some(self.complete(version, record, uid, object, json))
    }

    /// A pod has the workload of its controller, and keeps it when that is deleted first.
    fn workload_of<'a>(&'a self, uid: &str, object: &'a Value) -> &'a str {
        let is_owned =
            |owner: &&Value| OWNED.iter().any(|kind| kind.rsplit('/').next() == owner["kind"].as_str());
        let owner = controller(object).filter(|_| object["kind"] == "Pod").filter(is_owned);
        let known =
            owner.and_then(|owner| self.objects.get(text(owner, "/uid")).or_else(|| self.objects.get(uid)));
        known.map_or_else(|| workload(object).map_or("", |workload| workload.name), |known| &known.workload)
    }

    /// Redacts an object, and takes out its `managedFields`.
    fn clean(&self, object: &mut Value) -> Vec<Value> {
        let metadata = object.get_mut("metadata").and_then(Value::as_object_mut);
        let entries = metadata.and_then(|metadata| metadata.remove("managedFields"));
        self.redactor.object(object);
        if let Some(Value::Array(entries)) = entries { entries } else { Vec::new() }
    }

    /// Adds what follows from the object, whose text is `json`.
    fn complete(
        &self,
        version: Version,
        (time, workload): (i64, String),
        uid: &str,
        mut object: Value,
        mut json: String,
    ) -> Version {
        let field = |pointer| text(&object, pointer).to_owned();
        let id = ObjectRef {
            cluster: String::new(),
            api_version: field("/apiVersion"),
            kind: field("/kind"),
            namespace: field("/metadata/namespace"),
            name: field("/metadata/name"),
            uid: uid.to_owned(),
        };
        let resource_version = field("/metadata/resourceVersion");
        if json.len() > OBJECT_BYTES_MAX {
            self.counters.shortened.fetch_add(1, Relaxed);
            shorten(&mut object, OBJECT_BYTES_MAX);
            json = object.to_string();
        }
        Version { time, id, resource_version, workload, object: json, ..version }
    }
}

fn listed(known: &Known) -> Version {
    let (manager, written) = last_writer(&known.writers).map_or(("", None), |w| (&w.manager, w.time));
    Version { action: Action::Listed, manager: manager.to_owned(), written, ..Default::default() }
}

/// Some aggregated APIs give their objects no UID.
fn uid_of(kind: &str, object: &Value) -> String {
    match text(object, "/metadata/uid") {
        "" => format!("{kind}/{}/{}", text(object, "/metadata/namespace"), text(object, "/metadata/name")),
        uid => uid.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_pod_has_the_workload_of_its_controller() {
        let object = |kind: &str, name: &str, version: &str, [owner_kind, owner]: [&str; 2]| {
            let owner =
                json!({"kind": owner_kind, "name": owner, "uid": owner, "controller": owner_kind != "-"});
            json!({"kind": kind, "metadata": {"name": name, "uid": name, "resourceVersion": version, "ownerReferences": [owner]}, "spec": version})
        };
        let (jobs, pods) = ("batch/Job".into(), "/Pod".into());
        for (job, owner, expected) in [
            ("backup-by-hand", ["CronJob", "backup"], "backup"),
            ("import-20270110", ["-", ""], "import-20270110"),
            ("queue-x7k2p", ["ScaledJob", "queue"], "queue"),
        ] {
            let mut store = Store::new(crate::fuzz::redactor(), Arc::default());
            let pod = |version| object("Pod", "pod", version, ["Job", job]);
            store.apply(&jobs, object("Job", job, "1", owner), true);
            assert_eq!(store.apply(&pods, pod("1"), true).unwrap().workload, expected);
            store.delete(&jobs, object("Job", job, "2", owner));
            assert_eq!(store.apply(&pods, pod("2"), true).unwrap().workload, expected);
            assert_eq!(store.delete(&pods, pod("3")).unwrap().workload, expected);
        }
        let mut store = Store::new(crate::fuzz::redactor(), Arc::default());
        let guessed = store.apply(&pods, object("Pod", "pod", "1", ["Job", "backup-29970741"]), true);
        assert_eq!(guessed.unwrap().workload, "backup");
    }

    #[test]
    fn a_large_prometheus_rule_is_recorded_whole() {
        let rule =
            json!({"alert": "A", "expr": "up{token=~\"a\"}", "annotations": {"token": "x".repeat(500)}});
        let spec = json!({"groups": [{"name": "a", "rules": vec![rule; 1000]}]});
        let object = json!({"kind": "PrometheusRule", "metadata": {"uid": "1"}, "spec": spec});
        let mut store = Store::new(crate::fuzz::redactor(), Arc::default());
        let version = store.apply(&"a/PrometheusRule".into(), object.clone(), false).unwrap();
        let text = object.to_string();
        assert!(text.len() > 500_000 && version.object == text);
    }

    #[test]
    fn an_oversized_object_is_shortened_and_recorded_once() {
        let mut store = Store::new(crate::fuzz::redactor(), Arc::default());
        let object =
            |end: &str| json!({"metadata": {"uid": "1"}, "spec": {"a": "x".repeat(2 << 20) + end, "b": 1}});
        let kind = "a/Large".into();
        let first = store.apply(&kind, object("a"), false).unwrap();
        let stored: Value = serde_json::from_str(&first.object).unwrap();
        assert!(
            first.object.len() <= OBJECT_BYTES_MAX && text(&stored, "/spec/a").contains("[shortened from")
        );
        assert_eq!(stored["spec"]["b"], 1);
        assert_eq!(store.apply(&"mirror/Large".into(), object("b"), false), None);

        let second = store.apply(&kind, object("b"), false).unwrap();
        assert!(second.time > first.time && second.object != first.object);
        assert!(second.diff.len() == 1 && serde_json::to_vec(&second).unwrap().len() < 3 << 20);
    }
}
