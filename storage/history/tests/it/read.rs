//! Whole reads, slices and outlines return what was written.

use std::collections::BTreeMap;

use serde_json::{from_value, json};
use sextant_history::{
    Bodies, History, HistoryError, Pick, Slice, event_rows, merge_events, merge_states, write_rows,
};
use sextant_kubernetes::{Action::*, Event, ObjectFilter, Version};
use sextant_shard::ShardId;
use sextant_tables::{Signal, kubernetes};

use crate::{ALWAYS, CLUSTER, SECOND, Store, version};

/// A version each second, in turn in two blocks and the head. Two of four objects end with a deletion.
async fn filled() -> (Store, Vec<Version>) {
    let action = |i| {
        if i <= 4 {
            Created
        } else if i <= 14 {
            Updated
        } else {
            Deleted
        }
    };
    let all = Vec::from_iter((1..=16).map(|i| version(i, action(i), &(i % 4).to_string(), i)));
    let store = Store::new().await;
    for part in 0..3 {
        store.ingester.flush_now().await.unwrap();
        store.write(&Vec::from_iter(all.iter().skip(part).step_by(3).cloned())).await;
    }
    (store, all)
}

#[tokio::test]
async fn states_and_versions_equal_a_replay_at_any_time() {
    let ((store, all), any) = (filled().await, &ObjectFilter::default());
    let manifests = store.source.manifests.of(Signal::Table(kubernetes::resources()));
    let (history, manifest) = (store.history(), manifests.refresh(&store.tenant).await.unwrap().version);
    for count in 0..=all.len() {
        let (at, past) = (count as i64 * SECOND, &all[..count]);
        let latest = BTreeMap::from_iter(past.iter().map(|v| (&v.id, v.clone())));
        let state = Vec::from_iter(latest.into_values().filter(|v| v.action != Deleted));
        assert_eq!(history.state(any, at).await.unwrap(), state);
        assert_eq!(history.versions(any, 0..=at).await.unwrap(), past);

        let (mut states, mut versions) = (Vec::new(), Vec::new());
        for index in 0..3 {
            let slice = Slice { manifest, shards: vec![ShardId(0)], index, count: 3 };
            states.extend(history.state_slice(any, at, &slice).await.unwrap());
            versions.extend(history.versions_slice(any, 0..=at, &slice).await.unwrap());
        }
        assert_eq!((&merge_states(states), versions.len()), (&state, count));
        assert_eq!(history.merge_versions([&versions, &past[..count / 2]].concat()).await.unwrap(), past);

        for (pick, expected) in [(Pick::All, past), (Pick::Existing, &state)] {
            let outlines = history.outlines(any, (pick, 0..=at), 3, None).await.unwrap();
            for (bytes, fitting) in [(1 << 20, 3), (1, 1)] {
                let mut bodies = Bodies::new(outlines.len(), bytes);
                history.read_bodies(&outlines.iter().enumerate().collect(), &mut bodies).await.unwrap();
                assert_eq!(bodies.finish().unwrap(), expected[..expected.len().min(fitting)], "{pick:?}");
            }
        }
    }
}

#[tokio::test]
async fn a_scoped_history_has_only_its_objects() {
    let (store, any) = (Store::new().await, &ObjectFilter::default());
    let own = [version(1, Created, "a", 1), version(2, Updated, "a", 2)];
    for (one, namespace) in own.iter().zip(["bank", ""]) {
        let mut other = version(1, Created, namespace, 1);
        other.id.namespace = namespace.to_owned();
        store.ingester.flush_now().await.unwrap();
        store.write(&[one.clone(), other]).await;
    }
    let history = History { tenant: &store.tenant.with_scope("one/s*".parse().unwrap()), ..store.history() };
    assert_eq!(history.versions(any, ALWAYS).await.unwrap(), own);
    assert_eq!(history.state(any, i64::MAX).await.unwrap(), own[1..]);
    assert_eq!(history.outlines(any, (Pick::Existing, ALWAYS), 1, None).await.unwrap()[0].id, own[0].id);
    let by_uid = ObjectFilter { uids: vec!["uid-bank".into(), "uid-".into()], ..any.clone() };
    assert_eq!(history.versions(&by_uid, ALWAYS).await.unwrap(), []);
    assert_eq!(store.history().versions(&by_uid, ALWAYS).await.unwrap().len(), 2);
}

#[tokio::test]
async fn filters_and_the_memory_limit_apply() {
    let (store, _) = filled().await;
    for (lists, count) in [
        (["one", "ConfigMap", "shop", "1 2", ""], 8),
        (["", "", "", "1 2", "uid-2 uid-3"], 4),
        (["two", "", "", "", ""], 0),
        (["", "Pod", "", "", ""], 0),
        (["", "", "bank", "", ""], 0),
    ] {
        let [clusters, kinds, namespaces, names, uids] =
            lists.map(|list| list.split_whitespace().map(Into::into).collect());
        let filter = ObjectFilter { clusters, kinds, namespaces, names, uids };
        assert_eq!(store.history().versions(&filter, ALWAYS).await.unwrap().len(), count, "{filter:?}");
    }
    let small = History { reserve: &|bytes| bytes < 100, ..store.history() };
    assert!(matches!(small.versions(&ObjectFilter::default(), ALWAYS).await, Err(HistoryError::Memory)));
}

#[tokio::test]
async fn events_keep_their_fields_and_versions_get_their_audit_user() {
    let (store, any, update) = (Store::new().await, &ObjectFilter::default(), version(20, Updated, "a", 2));
    let events: [Event; 2] = [2, 3].map(|count| {
        let event = json!({"time": count * SECOND, "first_time": 1, "id": update.id, "event_uid": "e", "count": count, "type": "Warning",
            "reason": "BackOff", "message": "again", "source": "kubelet", "node": "n", "container": "c", "attributes": {"action": "Pull"}});
        from_value(event).unwrap()
    });
    store.append(kubernetes::events(), event_rows(CLUSTER, &events).unwrap()).await;
    assert_eq!(store.history().events(any, ALWAYS).await.unwrap(), events);
    assert_eq!(merge_events([&events[1..], &events].concat()), events);

    store.write(&[version(19, Listed, "a", 1), update]).await;
    for (cluster, user) in [("two", ""), (CLUSTER, "ann")] {
        let write = json!({"time": 20 * SECOND - 1000, "resource": "configmaps", "namespace": "shop", "name": "a",
            "verb": "patch", "user": "ann", "user_agent": "kubectl/v1.34"});
        let rows = write_rows(cluster, &[from_value(write).unwrap()]).unwrap();
        store.append(kubernetes::audit_writes(), rows).await;
        let versions = store.history().versions(any, ALWAYS).await.unwrap();
        assert_eq!(Vec::from_iter(versions.iter().map(|v| &v.audit_user)), ["", user]);
    }
}
