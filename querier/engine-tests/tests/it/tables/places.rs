//! A query of one place returns what was written in any layout, and reads about as much among many clusters as among few.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_changes::Wanted;
use sextant_history::{event_rows, version_rows};
use sextant_kubernetes::{Action, Event, ObjectFilter, ObjectRef, Version};
use sextant_querier_engine::DataSource;
use sextant_storage::{BlockCache, GuardedStore, METRICS, ManifestOptions, Manifests, StoreMetrics};
use sextant_tables::{kubernetes, spans};
use sextant_testkit_fixtures::traceql::data::{self, MS, Span, T0, text};

use super::Fixture;

impl Fixture {
    /// The bytes that some work reads from the store, with empty caches.
    async fn cold_bytes(&self, work: impl AsyncFnOnce(DataSource)) -> u64 {
        let metrics = Arc::new(StoreMetrics::default());
        let store =
            GuardedStore::new(self.stack.source.store.clone(), Duration::from_secs(60), metrics.clone());
        let manifests = Arc::new(Manifests::new(Arc::new(store), METRICS, ManifestOptions::default()));
        work(DataSource { manifests, cache: BlockCache::new(64 << 20), ..self.stack.source.clone() }).await;
        metrics.snapshot().bytes_read
    }
}

/// The diagnosis uses this condition, because rows without a cluster belong to any.
#[tokio::test(flavor = "multi_thread")]
async fn spans_of_a_cluster_or_of_none_skip_the_other_clusters() {
    const SPANS: u64 = 8192;
    let folder = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(folder.path(), spans::table()).await;
    let (random, mut names) = (&mut StdRng::seed_from_u64(1), BTreeMap::new());
    for cluster in 0..9 {
        let span = |number: u64| {
            let name = hex::encode(random.random::<[u8; 32]>());
            names.entry(cluster).or_insert_with(BTreeSet::new).insert(name.clone());
            Span {
                trace: u128::from(1 + cluster),
                id: 1 + number,
                start: T0 + number as i64 * MS,
                end: T0 + number as i64 * MS,
                attributes: vec![("order", text(&name))],
                resource: Vec::from_iter(
                    (cluster > 0).then(|| ("k8s.cluster.name", text(&format!("c{cluster}")))),
                ),
                ..Span::default()
            }
        };
        let own = Vec::from_iter((0..if cluster == 0 { 10 } else { SPANS }).map(span));
        let rows = spans::from_otlp(&data::to_otlp(&own).resource_spans).unwrap().batch;
        fixture.stack.distributor.write_table(&fixture.tenant, fixture.table, rows).await.unwrap();
    }
    fixture.compact().await;
    let bytes_of = async |condition: &str, clusters: &[u64]| {
        let own = || clusters.iter().flat_map(|cluster| &names[cluster]);
        let expected = [format!("{}|{}", own().count(), own().max().unwrap())];
        let sql = format!("SELECT count(*), max(attributes['order']) FROM spans WHERE {condition}");
        let read = async |source| {
            assert_eq!(fixture.ask(&fixture.querier_of(source), &sql).await.unwrap(), expected)
        };
        fixture.cold_bytes(read).await
    };
    let one = bytes_of("cluster = 'c3' OR cluster IS NULL", &[0, 3]).await;
    let all = bytes_of("cluster = 'c3' OR namespace IS NULL", &Vec::from_iter(0..9)).await;
    bytes_of("cluster IS NULL", &[0]).await;
    assert!(one < all / 2, "{one} of {all}");
}

/// The objects of a cluster, and an event for each.
fn objects(cluster: u64) -> (Vec<Version>, Vec<Event>) {
    let (random, mut versions, mut events) = (&mut StdRng::seed_from_u64(cluster), Vec::new(), Vec::new());
    for number in 0..1500 {
        let id = ObjectRef {
            cluster: format!("c{cluster:02}"),
            api_version: "v1".to_owned(),
            kind: ["ConfigMap", "Pod"][number % 2].to_owned(),
            namespace: ["", "bank", "shop"][number % 3].to_owned(),
            name: format!("o{number}"),
            uid: format!("{:08x}-{number}", random.random::<u32>()),
        };
        let (time, noise) = (T0 + number as i64, hex::encode(random.random::<[u8; 96]>()));
        let (object, action) = (format!(r#"{{"data":"{noise}"}}"#), Action::Created);
        let event_uid = id.uid.clone();
        events.push(Event { time, id: id.clone(), event_uid, message: noise, count: 1, ..Event::default() });
        versions.push(Version {
            time,
            id,
            resource_version: "1".to_owned(),
            action,
            object,
            ..Version::default()
        });
    }
    (versions, events)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_state_and_the_events_of_a_cluster_skip_the_other_clusters() {
    let folder = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(folder.path(), kubernetes::resources()).await;
    let (tenant, (versions, events)) = (&fixture.tenant, objects(2));
    let texts = |texts: &[&str]| Vec::from_iter(texts.iter().map(|text| (*text).to_owned()));
    let cluster = ObjectFilter { clusters: texts(&["c02", "absent"]), ..ObjectFilter::default() };
    let part = ObjectFilter { namespaces: texts(&["", "shop"]), kinds: texts(&["Pod"]), ..cluster.clone() };
    let check = async |source| {
        let history = fixture.querier_of(source).history_reader(vec![tenant.clone()]);
        assert!(history.events(&cluster, i64::MIN..=i64::MAX).await.unwrap() == events);
        let mut expected = versions.clone();
        expected.sort_by(|a, b| a.id.cmp(&b.id));
        assert!(history.state(&cluster, i64::MAX).await.unwrap() == expected);

        expected.retain(|version| version.id.kind == "Pod" && version.id.namespace != "bank");
        let outlines = history.outlines(&part, Wanted::State(i64::MAX), usize::MAX).await.unwrap();
        assert!(history.page(&outlines).await.unwrap().versions == expected);
    };
    let mut bytes = Vec::new();
    for clusters in [0..10, 10..40] {
        for number in clusters {
            let ((versions, events), name) = (objects(number), format!("c{number:02}"));
            let rows = [
                (kubernetes::resources(), version_rows(&name, &versions)),
                (kubernetes::events(), event_rows(&name, &events)),
            ];
            for (table, rows) in rows {
                fixture.stack.distributor.write_table(tenant, table, rows.unwrap()).await.unwrap();
            }
        }
        fixture.compact().await;
        bytes.push(fixture.cold_bytes(&check).await);
    }
    println!("{bytes:?} among 10 and 40");
    assert!(2 * bytes[1] <= 3 * bytes[0], "{bytes:?}");
}
