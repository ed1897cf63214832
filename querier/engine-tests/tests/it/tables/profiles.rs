//! Profiles from the distributor to the query engine, compared with sums over the samples that were written.

use std::{collections::BTreeMap, path::PathBuf, process::Command};

use futures::TryStreamExt;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use sextant_model::Labels;
use sextant_profile_eval::{CallTree, Grouping, ProfileQuery, ProfileReader, Steps};
use sextant_profiles::{Frame, Profile, Sample, ValueType};
use sextant_querier_engine::{DataSource, Querier};
use sextant_storage_table::TableSource;
use sextant_tables::{
    Column, Detail, Selection,
    profiles::{column, table},
    texts,
};

use super::Fixture;
use crate::{
    shared::sql_of,
    stack::{Stack, counter, sharing},
};

const START_NS: i64 = 1_700_000_000_000_000_000;
const SECOND: i64 = 1_000_000_000;
const CPU: &str = "process_cpu:cpu:nanoseconds:cpu:nanoseconds";

fn labels<const N: usize>(pairs: [(&str, &str); N]) -> Labels {
    Labels::from_pairs(pairs).unwrap()
}

/// Frames repeat, differ only by line, or have no source. Samples repeat, and some stacks are empty.
fn profile(number: i64) -> Profile {
    let mut random = StdRng::seed_from_u64(number as u64);
    let frame = |_| Frame {
        function: format!("f{} \"é\";", random.random_range(0..6)),
        file: ["", "a.go", "c:/b.go"][random.random_range(0..3)].to_owned(),
        line: random.random_range(0..2),
    };
    let frames = (0..20).map(frame).collect();
    let sample = |_| Sample {
        stack: (0..random.random_range(0..5)).map(|_| random.random_range(0..20)).collect(),
        values: vec![random.random_range(0..3), random.random_range(0..1000)],
        labels: labels([("thread.name", ["main", "worker"][random.random_range(0..2)]), ("pod", "hidden")]),
        span_id: Some([random.random_range(0..3); 8]).filter(|id| id[0] > 0),
        trace_id: None,
    };
    Profile {
        name: "process_cpu".to_owned(),
        labels: labels([("service_name", &format!("s{}", number % 2)), ("pod", &format!("p{}", number % 3))]),
        time_ns: START_NS + number / 2 * 10 * SECOND,
        duration_ns: 10 * SECOND,
        period_type: ValueType::new("cpu", "nanoseconds"),
        period: 100,
        sample_types: vec![ValueType::new("samples", "count"), ValueType::new("cpu", "nanoseconds")],
        samples: (0..60).map(sample).collect(),
        frames,
        ..Profile::default()
    }
}

type Stacks = BTreeMap<Vec<(String, String, u32)>, i64>;

fn stacks_of(tree: &CallTree) -> Stacks {
    let (mut stacks, mut open) = (Stacks::new(), Vec::from_iter(tree.roots().map(|root| (root, Vec::new()))));
    while let Some((node, path)) = open.pop() {
        let mut below = 0;
        let own = tree.callees(node, |callee| {
            let place = tree.place(&callee);
            below += callee.total;
            open.push((
                callee,
                [&path[..], &[(place.function.to_owned(), place.file.to_owned(), place.line)]].concat(),
            ));
        });
        assert_eq!(own + below, node.total);
        *stacks.entry(path).or_default() += own as i64;
    }
    stacks.retain(|_, sum| *sum != 0);
    stacks
}

fn query(selector: &str) -> ProfileQuery {
    let selector = format!(r#"{{__profile_type__="{CPU}",{selector}}}"#);
    ProfileQuery::new(vec![sextant_promql::parse_metric_selector(&selector).unwrap()], i64::MIN..=i64::MAX)
}

impl Fixture {
    async fn write_profiles(&self, profiles: &[Profile]) {
        let summary = self.stack.distributor.write_profiles(&self.tenant, profiles.to_vec()).await.unwrap();
        assert_eq!(summary.reasons, [""; 0]);
    }

    async fn expect_profiles(&self, querier: &Querier, place: &str, profiles: &[Profile]) {
        let tenants = std::slice::from_ref(&self.tenant);
        // The threads of a process share its profiles, unlike other processes that report at the same times.
        let replicas = querier.replicas(tenants, query("")).await.unwrap();
        assert!(!replicas.is_empty(), "{place}");
        for replica in replicas {
            let threads =
                Vec::from_iter(replica.iter().filter_map(|series| series.labels.get("thread.name")));
            assert_eq!(threads, ["main", "worker"], "{place}");
        }
        let first = |profile: &Profile, sample: &Sample| {
            sample.stack.first().map(|&frame| profile.frames[frame as usize].function.clone())
        };
        let cases: [(ProfileQuery, &dyn Fn(&Profile, &Sample) -> bool); 6] = [
            (query(""), &|_, _| true),
            (query(r#"service_name="s1",__unit__=~"nano.+""#), &|p, _| {
                p.labels.get("service_name") == Some("s1")
            }),
            (query(r#""thread.name"!="main",pod=~"p[01]",absent="""#), &|p, s| {
                s.labels.get("thread.name") == Some("worker") && p.labels.get("pod") != Some("p2")
            }),
            (
                ProfileQuery { range: START_NS + 10 * SECOND..=START_NS + 30 * SECOND, ..query("") },
                &|p, _| (10..=30).contains(&((p.time_ns - START_NS) / SECOND)),
            ),
            (ProfileQuery { span_ids: vec![[2; 8]], ..query("") }, &|_, s| s.span_id == Some([2; 8])),
            (ProfileQuery { call_site: vec!["f1 \"é\";".to_owned()], ..query("") }, &|p, s| {
                first(p, s).is_some_and(|function| function.starts_with("f1"))
            }),
        ];
        for (query, is_selected) in cases {
            let all = profiles
                .iter()
                .flat_map(|profile| profile.samples.iter().map(move |sample| (profile, sample)));
            let selected: Vec<_> = all.filter(|(p, s)| is_selected(p, s) && s.values[1] != 0).collect();
            assert!(!selected.is_empty());
            for with_sources in [false, true] {
                let mut expected = Stacks::new();
                for (profile, sample) in &selected {
                    let frame = |&index: &u32| match profile.frames[index as usize].clone() {
                        Frame { function, file, line } if with_sources => (function, file, line),
                        Frame { function, .. } => (function, String::new(), 0),
                    };
                    *expected.entry(sample.stack.iter().map(frame).collect()).or_default() +=
                        sample.values[1];
                }
                let merged = querier.merge(tenants, query.clone(), with_sources).await.unwrap();
                assert_eq!((stacks_of(&merged.tree), merged.period), (expected, 100), "{place}: {query:?}");
            }

            let mut expected = BTreeMap::new();
            for (profile, sample) in &selected {
                let step = ((profile.time_ns - START_NS) as u64).div_ceil(25 * SECOND as u64) as i64;
                let key = (profile.labels.get("pod").unwrap().to_owned(), START_NS + step * 25 * SECOND);
                *expected.entry(key).or_default() += sample.values[1];
            }
            let steps = Steps::Every { origin_ns: START_NS, step_ns: 25 * SECOND };
            let grouping = Grouping { by: Some(vec!["pod".to_owned()]), steps };
            let mut found = Vec::new();
            for series in querier.series(tenants, query.clone(), grouping).await.unwrap() {
                let pod = series.labels.get("pod").unwrap();
                found
                    .extend(series.points.iter().map(|point| ((pod.to_owned(), point.time_ns), point.value)));
            }
            assert_eq!(found, Vec::from_iter(expected), "{place}: {query:?}");
        }

        for position in [1i64, 3, -1, -4, 0, 9, i64::MIN + 1] {
            let mut expected = BTreeMap::<String, i64>::new();
            for (profile, sample) in profiles.iter().flat_map(|p| p.samples.iter().map(move |s| (p, s))) {
                let stack = Vec::from_iter(
                    sample.stack.iter().map(|&frame| &profile.frames[frame as usize].function),
                );
                let at = if position < 0 { stack.len() as i64 + position } else { position - 1 };
                if sample.values[1] != 0
                    && stack.iter().any(|name| name.starts_with("f2"))
                    && !stack.iter().any(|name| name.starts_with("f3"))
                {
                    let name = stack.get(at as usize).map_or("", |name| name);
                    *expected.entry(name.to_owned()).or_default() += sample.values[1];
                }
            }
            let statement = format!(
                r#"SELECT stack[{position}], sum(value) FROM profiles WHERE profile_type = '{CPU}'
                   AND array_has(stack, 'f2 "é";') AND NOT array_has(stack, 'f3 "é";') GROUP BY 1 ORDER BY 1 NULLS FIRST"#
            );
            let expected = String::from_iter(expected.iter().map(|(name, sum)| format!("{name},{sum}\n")));
            assert_eq!(sql_of(querier, tenants, &statement).await.unwrap(), expected, "{place}: {position}");
        }
        let plan =
            sql_of(querier, tenants, "EXPLAIN SELECT stack[-1], sum(value) FROM profiles GROUP BY 1").await;
        assert!(plan.as_ref().unwrap().contains("columns=[stack[-1], value]"), "{plan:?}");

        let each = Grouping { by: Some(Vec::new()), steps: Steps::EachProfile };
        let each = querier.series(tenants, query(""), each).await.unwrap();
        assert_eq!((each.len(), each[0].points.len()), (1, profiles.len()), "{place}");
        let everything = ProfileQuery::new(Vec::new(), i64::MIN..=i64::MAX);
        let all =
            querier.series(tenants, everything, Grouping { by: None, steps: Steps::None }).await.unwrap();
        // Two types, two services, three pods and two threads.
        assert_eq!((all.len(), all[0].labels.get("__name__")), (24, Some("process_cpu")), "{place}");
        assert!(querier.merge(tenants, query(r#"pod="none""#), false).await.unwrap().time.is_none());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sums_are_the_same_wherever_the_samples_are_and_however_often_they_come() {
    let folder = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(folder.path(), table()).await;
    let profiles: Vec<_> = (0..48).map(profile).collect();
    fixture.write_profiles(&profiles[..12]).await;
    // A retry may list the samples in another order, and come with other profiles.
    let mut again = profiles[6..18].to_vec();
    again.iter_mut().for_each(|profile| profile.samples.reverse());
    fixture.write_profiles(&again).await;
    fixture.expect_profiles(&fixture.stack.querier, "head", &profiles[..18]).await;

    let fixture = fixture.restart().await;
    fixture.flush().await;
    fixture.write_profiles(&profiles[18..30]).await;
    fixture.flush().await;
    fixture.write_profiles(&profiles[30..]).await;
    let three = sharing(3, &fixture.stack.source, &fixture.stack.limits, &[]).await;
    fixture.expect_profiles(&three, "blocks and head", &profiles).await;
    assert!(counter(&three, "queries_shared") > 0 && counter(&three, "queries_unshared") == 0);

    fixture.forget_rows().await;
    fixture.write_profiles(&profiles[..4]).await;
    fixture.compact().await;
    fixture.expect_profiles(&fixture.querier_of(fixture.cold_source()), "merged", &profiles).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn blocks_without_trees_are_read_beside_new_ones_and_merged_with_them() {
    let folder = tempfile::tempdir().unwrap();
    let (fixture, other) = (Fixture::open(folder.path(), table()).await, Stack::start(1).await);
    let profiles: Vec<_> = (0..24).map(profile).collect();
    for part in profiles[12..].chunks(3) {
        fixture.write_profiles(part).await;
        fixture.flush().await;
    }
    other.distributor.write_profiles(&fixture.tenant, profiles[..12].to_vec()).await.unwrap();
    fixture.stack.add_released_block(&other, &fixture.tenant, table()).await;
    for (place, old_blocks) in [("beside", 1), ("merged", 0)] {
        let is_old = |file: &&PathBuf| file.with_file_name("symbols.json.zst").exists();
        assert_eq!(fixture.files().iter().filter(is_old).count(), old_blocks);
        fixture.expect_profiles(&fixture.querier_of(fixture.cold_source()), place, &profiles).await;
        fixture.compact().await;
        fixture.remove_replaced_blocks().await;
    }
}

/// Long names fill several trees, and many samples a profile make summaries worth storing.
#[tokio::test(flavor = "multi_thread")]
async fn a_large_block_has_several_trees_and_sums_that_save_reads() {
    let folder = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(folder.path(), table()).await;
    let large = |number: i64| {
        let (mut profile, random) = (profile(number), &mut StdRng::seed_from_u64(number as u64));
        let frame = |n| Frame { function: format!("g{number}.{n:0>900}"), ..Frame::default() };
        profile.frames.extend((0..1000).map(frame));
        for own in 20..1020 {
            let mut sample = profile.samples[own as usize % 60].clone();
            sample.stack.extend([random.random_range(0..20), own]);
            profile.samples.push(sample);
        }
        profile
    };
    let profiles: Vec<_> = (0..24).map(large).collect();
    for part in profiles.chunks(6) {
        fixture.write_profiles(part).await;
        fixture.flush().await;
    }
    fixture.compact().await;
    fixture.remove_replaced_blocks().await;
    let trees = |file: &PathBuf| {
        let stacks = std::fs::read(file.with_file_name("stacks.parquet")).unwrap();
        let size = stacks.len() as u64;
        sextant_storage::footer_in(stacks.into(), size).unwrap().num_row_groups()
    };
    assert!(fixture.files().iter().any(|file| trees(file) > 2));
    fixture.expect_profiles(&fixture.stack.querier, "large", &profiles).await;

    let DataSource { manifests, shards, cache, .. } = fixture.cold_source();
    let view = TableSource { manifests, shards, cache }.view(&fixture.tenant, table(), None).await.unwrap();
    let (columns, mut sums) = ([column::POD, column::VALUE].map(Column::Stored), 0);
    for meta in &view.manifest.blocks {
        let block = view.open(meta).await.unwrap();
        let scan = block.summary_scan(Detail::Sums, &columns, &[], &Selection::default()).unwrap();
        for group in block.row_groups(None) {
            sums += block.read_summary(group.index, &scan).await.unwrap().unwrap().0.num_rows() as u64;
        }
    }
    assert!(sums > 0 && sums < fixture.block_rows().await / 100, "{sums}");
}

#[tokio::test(flavor = "multi_thread")]
async fn whole_services_are_read_from_sums_whatever_their_number_of_samples() {
    let mut read = Vec::new();
    for count in [60, 2400] {
        let folder = tempfile::tempdir().unwrap();
        let fixture = Fixture::open(folder.path(), table()).await;
        let repeated = |number| Profile { time_ns: START_NS + number * SECOND, ..profile(number % 6) };
        let profiles = Vec::from_iter((0..count).map(repeated));
        fixture.write_profiles(&profiles).await;
        fixture.flush().await;
        fixture.compact().await;
        let querier = fixture.querier_of(fixture.cold_source());
        let everything = ProfileQuery { range: i64::MIN..=i64::MAX, ..query("") };
        let merged = querier.merge(std::slice::from_ref(&fixture.tenant), everything, false).await.unwrap();
        let samples = profiles.iter().flat_map(|profile| &profile.samples);
        let total: i128 = merged.tree.roots().map(|root| root.total).sum();
        assert_eq!(total, samples.map(|sample| i128::from(sample.values[1])).sum::<i128>());

        let DataSource { manifests, shards, cache, .. } = fixture.cold_source();
        let view =
            TableSource { manifests, shards, cache }.view(&fixture.tenant, table(), None).await.unwrap();
        let columns = sextant_profile_eval::Aggregation::Merge { with_sources: false }.columns();
        let (columns, mut rows) = (Vec::from_iter(columns.into_iter().map(Column::Stored)), 0);
        for meta in &view.manifest.blocks {
            let block = view.open(meta).await.unwrap();
            let scan = block.summary_scan(Detail::Trees, &columns, &[], &Selection::default()).unwrap();
            for group in block.row_groups(None) {
                rows += block.read_summary(group.index, &scan).await.unwrap().unwrap().0.num_rows();
            }
        }
        read.push(rows);
    }
    assert!(read[0] > 0 && read[0] == read[1], "{read:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scope_has_the_profiles_with_any_spelling_of_its_namespace() {
    let folder = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(folder.path(), table()).await;
    let placed = |namespace, number| {
        let (profile, names) = (profile(number), ["namespace", "k8s.namespace.name", "k8s_namespace_name"]);
        let pairs = profile.labels.iter().chain([(names[number as usize % 3], namespace)]);
        Profile { labels: Labels::from_pairs(pairs).unwrap(), ..profile.clone() }
    };
    let [own, others] =
        ["shop", "bank"].map(|namespace| Vec::from_iter((0..12).map(|n| placed(namespace, n))));
    for half in [0..6, 6..12] {
        fixture.flush().await;
        fixture.write_profiles(&[&others[half.clone()], &own[half]].concat()).await;
    }
    fixture.tenant = fixture.tenant.with_scope("/shop".parse().unwrap());
    fixture.expect_profiles(&fixture.stack.querier, "scoped", &own).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_place_skips_other_row_groups_and_none_of_its_samples() {
    let folder = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(folder.path(), table()).await;
    let blocks: [&[(&str, &str)]; 3] = [
        &[("cluster", "a"), ("cluster", "c"), ("namespace", "a"), ("namespace", "c")],
        &[("cluster", "b"), ("namespace", "b")],
        &[("k8s_cluster_name", "b"), ("k8s.namespace.name", "c"), ("other", "a")],
    ];
    let mut profiles = Vec::new();
    for places in blocks {
        for place in places {
            let plain = profile(profiles.len() as i64);
            let labels = Labels::from_pairs(plain.labels.iter().chain([*place])).unwrap();
            profiles.push(Profile { labels, ..plain });
        }
        fixture.write_profiles(&profiles[profiles.len() - places.len()..]).await;
        fixture.flush().await;
    }
    let tenants = std::slice::from_ref(&fixture.tenant);
    for name in ["cluster", "namespace", "pod"] {
        for value in ["", "a", "b", "c", "p0", "p2"] {
            let selected = query(&format!("{name}={value:?}"));
            let found = fixture.stack.querier.merge(tenants, selected, false).await.unwrap();
            // A matcher with several values prunes nothing.
            let scanned = query(&format!(r#"{name}=~"{value}|absent""#));
            let expected = fixture.stack.querier.merge(tenants, scanned, false).await.unwrap();
            assert_eq!(stacks_of(&found.tree), stacks_of(&expected.tree), "{name}={value}");
        }
    }
    let own = fixture.stack.querier.merge(tenants, query(r#"cluster="a""#), false).await.unwrap();
    let sum = profiles[0].samples.iter().map(|sample| sample.values[1]).sum::<i64>();
    assert_eq!(stacks_of(&own.tree).values().sum::<i64>(), sum);

    let DataSource { manifests, shards, cache, .. } = fixture.cold_source();
    let view = TableSource { manifests, shards, cache }.view(&fixture.tenant, table(), None).await.unwrap();
    assert!(view.manifest.blocks.len() >= blocks.len());
    for meta in &view.manifest.blocks {
        let block = view.open(meta).await.unwrap();
        for column in [column::CLUSTER, column::NAMESPACE].map(Column::Stored) {
            let rows = block.read(std::slice::from_ref(&column), &Selection::default(), 4 << 20);
            let rows: Vec<_> = rows.try_collect().await.unwrap();
            for name in ["a", "b", "c"] {
                let has_name = rows
                    .iter()
                    .any(|batch| texts(batch.column(0)).unwrap().iter().any(|own| own == Some(name)));
                let is_read = block.rows_with_text(0, &column, name).is_none_or(|rows| rows.selects_any());
                assert_eq!(is_read, has_name, "{column:?} {name}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn profiles_count_apart_unless_all_is_equal_and_a_bad_one_spoils_no_other() {
    let folder = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(folder.path(), table()).await;
    fixture.limit(sextant_limits::TenantLimits { max_label_value_length: 4096, ..Default::default() });
    let with = |samples: &[(u32, i64)]| {
        let sample = |&(frame, value): &(u32, i64)| Sample {
            stack: vec![frame],
            values: vec![0, value],
            ..Sample::default()
        };
        Profile { samples: samples.iter().map(sample).collect(), labels: Labels::empty(), ..profile(0) }
    };
    let profiles = vec![
        with(&[(0, 1), (0, 1)]),
        Profile { id: "another".to_owned(), ..with(&[(0, 2)]) },
        with(&[(0, 2), (1, 10)]),
        with(&[(0, 100), (20, 1)]),
        Profile { labels: labels([("long", &"x".repeat(5000))]), ..with(&[(0, 100)]) },
    ];
    let summary = fixture.stack.distributor.write_profiles(&fixture.tenant, profiles).await.unwrap();
    let [frame, label] = &summary.reasons[..] else { panic!("{summary:?}") };
    assert!(
        frame.contains("frame that does not exist") && label.contains("max_label_value_length"),
        "{summary:?}"
    );
    let sql = "SELECT service_name, sum(value), count(DISTINCT profile_id) FROM profiles GROUP BY 1";
    assert_eq!(fixture.sql(sql).await, ["unknown_service|16|3"]);
}

/// Its symbols alone exceed a batch, and its stacks share most of them.
#[tokio::test(flavor = "multi_thread")]
async fn a_large_profile_is_split_and_stored_whole() {
    let folder = tempfile::tempdir().unwrap();
    let fixture = Fixture::open(folder.path(), table()).await;
    let frames = (0..9000).map(|n| Frame { function: format!("{n:0>500}"), ..Frame::default() }).collect();
    let sample =
        |n| Sample { stack: (0..40).chain([n]).collect(), values: vec![0, n.into()], ..Sample::default() };
    fixture
        .write_profiles(&[Profile { frames, samples: (40..9000).map(sample).collect(), ..profile(0) }])
        .await;
    for _ in ["head", "block"] {
        let sql = "SELECT count(*) FROM profiles WHERE stack[-1]::bigint = value AND cardinality(stack) = 41";
        assert_eq!(fixture.sql(sql).await, ["8960"]);
        fixture.flush().await;
    }
}

#[sextant_testkit::needs(python = "duckdb")]
#[test]
fn duckdb_reads_the_stacks() {
    const SCRIPT: &str = r#"
import duckdb, sys
print(*duckdb.execute('''
    WITH RECURSIVE stacks AS (FROM read_parquet(?)),
    whole AS (
        SELECT tree, stack, frames, symbols FROM stacks WHERE stack = 0
        UNION ALL
        SELECT s.tree, s.stack, w.frames[:s.depth] || s.frames, w.symbols
        FROM stacks s JOIN whole w ON (s.tree, s.parent) = (w.tree, w.stack) AND s.stack > 0)
    SELECT array_to_string([symbols[frame + 1] FOR frame IN frames], ' ') AS names, sum(value)
    FROM read_parquet(?) JOIN whole USING (tree, stack) WHERE len(frames) > 2 GROUP BY 1 ORDER BY 2 DESC LIMIT 1''',
    [sys.argv[1].replace('rows.parquet', 'stacks.parquet'), sys.argv[1]]).fetchone(), sep='|')"#;
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let folder = tempfile::tempdir().unwrap();
        let fixture = Fixture::open(folder.path(), table()).await;
        fixture.write_profiles(&[profile(0)]).await;
        fixture.flush().await;
        let output = Command::new("python3").args(["-c", SCRIPT]).args(fixture.files()).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let sql = "SELECT array_to_string(stack, ' '), sum(value) FROM profiles WHERE cardinality(stack) > 2 GROUP BY 1 ORDER BY 2 DESC LIMIT 1";
        assert_eq!([String::from_utf8_lossy(&output.stdout).trim()], &fixture.sql(sql).await[..]);
    });
}
