//! Rules see the labels of their own Prometheus. The expected results are those of the same expressions over these labels.

use std::collections::BTreeSet;

use sextant_model::{Labels, Matcher, ScopedTenant, TenantId};
use sextant_rules::{GroupEvaluator, Origin, Origins, RuleGroup};

use crate::simulation::{Simulation, group};

/// What the Prometheus of `eu` has.
const OWN: [&str; 9] = [
    r#"up{job="db", instance="1"} 1x9"#,
    r#"up{job="app", instance="2"} 1x9"#,
    r#"db{job="db", instance="1", cluster="search"} 1+1x9"#,
    r#"db{job="db", instance="1", cluster="a.b"} 100+3x9"#,
    r#"db{job="db", instance="1"} 1000+7x9"#,
    r#"app{job="app", instance="2", le="1"} 5+5x9"#,
    r#"app{job="app", instance="2", le="+Inf"} 7+6x9"#,
    r#"total 20x9"#,
    r#"brief{job="db", instance="1", cluster="search"} _ _ _ _ 3 stale 4 stale 5 6"#,
];

const OPERANDS: &str = r#"db; app; total; vector(2); sum(db); sum by (cluster) (db); sum without (instance) (rate(db[3m]))
    db{cluster="search"}; db{cluster!="search"}; db{cluster=""}; db{cluster!=""}; db{cluster=~"a.*|"}; db{cluster!~".+"}
    absent(db{cluster="search"}); absent(db{cluster="none"}); absent_over_time(brief[5m]); absent(none); timestamp(db offset 90s)
    label_replace(app, "cluster", "search", "le", "1"); label_join(db, "id", "cluster", "cluster", "job"); count_values("cluster", up)
    sum_over_time((sum without (cluster, job, instance) (brief) or vector(1))[5m:1m]); count({job="db"}); topk by (cluster) (1, db)
    histogram_quantile(0.5, label_replace(sum by (job, instance, le) (app{le="1"}), "__name__", "app", "", "") or app); quantile_over_time(scalar(total) / 40, db[4m])"#;
const OPERATORS: &str = "or; unless; and on (cluster); and ignoring (cluster); or on ()";
const RATIOS: &str =
    "total / sum(db); db / on (cluster) sum by (cluster) (db); db / ignoring (cluster) group_left up
    total * on () group_left (cluster) brief; app / ignoring (instance, le) group_left sum by (job) (app)";

fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split([';', '\n']).map(str::trim)
}

fn expressions() -> Vec<String> {
    let mut all = Vec::from_iter(list(OPERANDS).chain(list(RATIOS)).map(str::to_owned));
    let operators = Vec::from_iter(list(OPERATORS));
    let pairs = list(OPERANDS).flat_map(|left| list(OPERANDS).take(7).map(move |right| (left, right)));
    all.extend(
        pairs
            .zip(operators.iter().cycle())
            .map(|((left, right), operator)| format!("{left} {operator} {right}")),
    );
    all
}

/// Adds labels to a series, unless it has `cluster`.
fn with(labels: &str, series: &str) -> String {
    match series.split_once('{') {
        _ if series.contains(" cluster=") => series.to_owned(),
        Some((name, rest)) => format!("{name}{{{labels}, {rest}"),
        None => series.replacen(' ', &format!("{{{labels}}} "), 1),
    }
}

fn in_eu(mut group: RuleGroup, inputs: &[impl AsRef<str>]) -> Simulation {
    group.restrict(Matcher::equal("cluster", "eu")).unwrap();
    group.label_cluster("eu");
    let mut run = Simulation::new(group, 60, inputs);
    run.evaluator.set_origin(Origins::default().cluster(&TenantId::anonymous().unrestricted(), 0, "eu"));
    run
}

fn server(label: &str) -> Origin {
    Origins::default().server(
        &TenantId::anonymous().unrestricted(),
        0,
        "",
        &Labels::from_pairs([(label, "eu")]).unwrap(),
        Labels::empty(),
    )
}

fn showing(expressions: impl IntoIterator<Item = impl AsRef<str>>) -> RuleGroup {
    let rule = |expr: &str| serde_json::json!({"alert": expr, "expr": expr, "annotations": {"seen": "{{ $labels }} {{ $value }}"}});
    let rules = Vec::from_iter(expressions.into_iter().map(|expr| rule(expr.as_ref())));
    group(&serde_json::json!({"name": "g", "rules": rules}).to_string())
}

async fn seen(mut run: Simulation) -> BTreeSet<String> {
    run.at(540).await;
    assert_eq!(run.errors(), [""; 0]);
    run.alerts()
        .iter()
        .map(|alert| format!("{}: {}", alert.labels.get("alertname").unwrap(), alert.annotations["seen"]))
        .collect()
}

#[tokio::test]
async fn every_stored_form_gives_the_results_of_the_own_labels() {
    let rules = showing(expressions());
    let expected = seen(Simulation::new(rules.clone(), 60, &OWN)).await;
    let honored = OWN.map(|series| with(r#"cluster="eu""#, series)).to_vec();
    let exported =
        OWN.map(|series| with(r#"cluster="eu""#, &series.replace(" cluster=", " exported_cluster=")));
    // An agent of 0.5.0 also sends a marker, which no rule must see.
    let marker = r#"sextant_series_origin{cluster="eu", job="db", instance="1", own_cluster="search"} 1x9"#;
    let marked = [honored.clone(), vec![marker.to_owned()]].concat();
    // Another cluster has the same names, and one of the same addresses.
    let mut others = OWN
        .map(|series| with(r#"cluster="us""#, &series.replace(r#"instance="1""#, r#"instance="3""#)))
        .to_vec();
    others.push(r#"db{job="db", instance="1", cluster="logs", sextant_cluster="us"} 9x9"#.to_owned());

    // One of its exporters reports on this cluster.
    others.extend([
        r#"db{job="db", instance="3", cluster="eu", sextant_cluster="us"} 9x9"#.to_owned(),
        r#"none{job="db", instance="3", cluster="eu", sextant_cluster="us"} 9x9"#.to_owned(),
    ]);

    let record = |series: &String, origin| {
        series.replace(" cluster=", &format!(r#" sextant_cluster="{origin}", cluster="#))
    };
    let mut recorded = Vec::from_iter(honored.iter().map(|series| record(series, "eu")));
    // Recorded series may have any address and any `cluster` in common.
    let copies =
        honored.iter().filter(|series| series.contains(" cluster=")).map(|series| record(series, "us"));
    let mut recording_file = Simulation::new(rules.clone(), 60, &recorded);
    recorded.extend(
        copies.chain([r#"db{job="db", instance="1", cluster="eu", sextant_cluster="us"} 9x9"#.to_owned()]),
    );
    let added = Labels::from_pairs([("cluster", "eu")]).unwrap();
    recording_file.evaluator.set_origin(Origins::default().server(
        &TenantId::anonymous().unrestricted(),
        0,
        "eu",
        &added,
        Labels::empty(),
    ));
    // A Prometheus has both as external labels.
    let external =
        Vec::from_iter(honored.iter().map(|series| series.replacen('{', r#"{sextant_cluster="eu", "#, 1)));

    let mut file = Simulation::new(rules.clone(), 60, &honored);
    file.evaluator.set_origin(server("cluster"));
    let objects = [&honored[..], &exported, &marked, &recorded, &external]
        .map(|own| in_eu(rules.clone(), &[own, &others].concat()));
    for (form, run) in objects.into_iter().chain([file, recording_file]).enumerate() {
        let found = seen(run).await;
        assert!(
            found == expected,
            "form {form} lacks {:#?} and has {:#?}",
            &expected - &found,
            &found - &expected
        );
    }
}

#[tokio::test]
async fn a_stored_marker_shows_a_target_that_has_no_up() {
    let inputs = [
        r#"sextant_series_origin{cluster="eu", job="db", instance="1", own_cluster="search"} 1x9"#,
        r#"m{cluster="search", job="db", instance="1"} 2x9"#,
        r#"m{cluster="search", job="db", instance="2"} 4x9"#,
    ];
    let found = seen(in_eu(showing(["sum by (cluster) (m)"]), &inputs)).await;
    assert_eq!(Vec::from_iter(found), ["sum by (cluster) (m): map[cluster:search] 2"]);
}

/// Rules for 0.3.0 saw the stored labels of their cluster.
#[tokio::test]
async fn a_rule_that_asks_for_the_added_label_gets_it() {
    let selectors = r#"m; m{cluster!=""}; m{cluster=~".+"}; m{cluster!~""}; m{cluster=~".*"}; m{cluster!="us"}; m{cluster!="", cluster!="eu"}"#;
    let uses = r#"X > 1; rate(X[3m]); sum(X); sum by (cluster) (X); sum without (job) (X); sum without (cluster) (X); topk(1, X); sum(absent(X))
        X + on (job) m; X + on (cluster, job) m; X + ignoring (cluster) m; X / on () group_left sum(m); sum(m) / on () group_right X
        sum by (job) (m) * on (job) group_left (cluster) X; X and on (job) m; vector(scalar(sum(X)))
        label_replace(X, "id", "in-$1", "cluster", "(.+)"); label_join(sum by (cluster, job) (X), "id", "/", "cluster", "job")
        label_replace(sum(X), "id", "in-$1", "cluster", "(.*)"); X * on (cluster) group_left label_replace(vector(2), "cluster", "eu", "", "")"#;
    let mut rules =
        showing(list(uses).flat_map(|text| list(selectors).map(move |selector| text.replace('X', selector))));
    for rule in &mut rules.rules {
        let text = r#"{{ $labels.cluster }} {{ $labels.job }} {{ $labels.id }} {{ $value }} {{ query "m" | first | label "cluster" }}"#;
        rule.annotations.insert("seen".to_owned(), text.to_owned());
    }
    let own = [r#"m{cluster="eu", job="a"} 1+1x9"#, r#"m{cluster="eu", job="b"} 5+2x9"#];
    let others =
        [r#"m{cluster="us", exported_cluster="db"} 9x9"#, r#"m{cluster="db", sextant_cluster="us"} 9x9"#];
    let expected = seen(Simulation::new(rules.clone(), 60, &own)).await;
    let [open, mut confined] = [(); 2].map(|()| in_eu(rules.clone(), &[own, others].concat()));
    confined.environment.tenant = ScopedTenant::from_qualified("a{eu/}").unwrap();
    confined.evaluator.set_origin(Origins::default().cluster(&confined.environment.tenant, 0, "eu"));
    let mut file = Simulation::new(rules, 60, &own);
    file.evaluator.set_origin(server("cluster"));
    for (at, run) in [open, confined, file].into_iter().enumerate() {
        let found = seen(run).await;
        assert!(
            found == expected,
            "run {at} lacks {:#?} and has {:#?}",
            &expected - &found,
            &found - &expected
        );
    }
}

#[tokio::test]
async fn annotations_and_comments_change_no_result() {
    let inputs =
        OWN.map(|series| with(r#"cluster="eu""#, &series.replace(" cluster=", " exported_cluster=")));
    let mut results = BTreeSet::new();
    for (comment, note) in [
        ("", ""),
        (" # exported_cluster", ""),
        ("", "see exported_cluster"),
        ("", "{{ $labels.exported_cluster }}"),
    ] {
        let mut rules = showing(list(OPERANDS).chain(list(RATIOS)));
        for rule in &mut rules.rules {
            rule.expr.push_str(comment);
            rule.annotations.insert("note".to_owned(), note.to_owned());
        }
        let mut run = in_eu(rules, &inputs);
        let changes = run.at(540).await;
        assert_eq!(
            run.alerts()
                .iter()
                .any(|alert| alert.annotations.get("note").is_some_and(|note| note == "search")),
            note.contains("{{")
        );
        results.insert((changes, seen(run).await));
    }
    assert_eq!(results.len(), 1);
}

#[tokio::test]
async fn a_rule_is_told_what_its_matcher_misses() {
    let inputs =
        [r#"m{cluster="eu"} 1"#, r#"m{cluster="us"} 1"#, r#"db{cluster="search", sextant_cluster="eu"} 1"#];
    for (expr, expected) in [
        ("m + m{cluster='eu'} + m{cluster=''} + db{cluster='search'}", ""),
        ("m{cluster='us'}", r#"selects nothing with cluster="us""#),
        ("m{cluster!='eu'}", "selects nothing"),
        ("db{cluster='logs'}", "selects nothing"),
        ("m{cluster!=''}", r#"falls back on cluster="eu""#),
        ("db{cluster!=''}", "only the series of db that have their own cluster"),
        ("m # exported_cluster", ""),
    ] {
        let mut run = in_eu(showing([expr]), &inputs);
        run.at(0).await;
        let remarks = run.evaluator.rules().next().unwrap().1.remarks().concat();
        assert!(remarks.contains(expected) && remarks.is_empty() == expected.is_empty(), "{expr}: {remarks}");
    }
}

#[tokio::test]
async fn a_rule_may_name_its_cluster_or_the_stored_label() {
    let inputs = [
        r#"m{cluster="eu"} 1x9"#,
        r#"m{cluster="eu", exported_cluster="search"} 2x9"#,
        r#"m{cluster="us"} 4x9"#,
        r#"same{cluster="eu", job="db"} 8x9"#,
    ];
    for (expr, expected) in [
        ("m{cluster='eu'} * 1", "map[cluster:eu] 1"),
        ("m{cluster!='eu'} * 1", "map[cluster:search] 2"),
        ("m{exported_cluster='search'} * 1", "map[cluster:eu exported_cluster:search] 2"),
        ("absent(m{cluster='us'})", "map[cluster:us] 1"),
        ("same{cluster!=''} * 1", "map[job:db] 8"),
        ("sum by (cluster) (same)", "map[] 8"),
        ("sum by (job) (same)", "map[job:db] 8"),
        ("sum by (id) (label_replace(same, 'id', '$1', 'cluster', '(.*)'))", "map[id:eu] 8"),
        ("label_join(sum by (cluster) (same), 'id', '-', 'cluster', 'cluster')", "map[id:eu-eu] 8"),
        ("label_join(m * 1 < 2, 'id', '-', 'cluster', 'job')", "map[id:-] 1"),
        ("same * on (cluster) label_replace(vector(2), 'cluster', 'eu', '', '')", "map[] 16"),
        ("label_replace(vector(2), 'cluster', 'eu', '', '') + sum by (cluster) (same)", "map[] 10"),
        ("sum by (cluster) (m{cluster!='', exported_cluster=~'.*'})", "map[cluster:eu] 3"),
    ] {
        assert_eq!(
            Vec::from_iter(seen(in_eu(showing([expr]), &inputs)).await),
            [format!("{expr}: {expected}")]
        );
    }
}

#[tokio::test]
async fn series_without_a_cluster_count_only_if_they_are_nobody_elses() {
    let inputs = [
        r#"m{job="pushed"} 1x9"#,
        r#"m{job="pushed", k8s_cluster_name="eu"} 2x9"#,
        r#"m{job="copied", cluster="eu"} 4x9"#,
        r#"m{job="pushed", k8s_cluster_name="us"} 8x9"#,
        r#"m{job="copied", prometheus="old"} 16x9"#,
        r#"m{job="scraped"} 32x9"#,
        r#"up{job="scraped"} 1x9"#,
    ];
    assert_eq!(Vec::from_iter(seen(in_eu(showing(["sum(m)"]), &inputs)).await), ["sum(m): map[] 7"]);
}

#[tokio::test]
async fn a_confined_group_raises_alerts_only_in_its_cluster() {
    let mut run = in_eu(showing(["m"]), &[r#"m{cluster="eu", exported_cluster="us"} 1"#]);
    run.environment.tenant = ScopedTenant::from_qualified("a{eu/}").unwrap();
    run.evaluator.set_origin(Origins::default().cluster(&run.environment.tenant, 0, "eu"));
    assert_eq!(run.at(0).await, [r#"Firing {alertname="m", cluster="eu", exported_cluster="us"}"#]);
    assert_eq!(run.alerts()[0].annotations["seen"], "map[__name__:m cluster:us] 1");
}

#[tokio::test]
async fn an_alert_cannot_name_another_origin() {
    let mut run = in_eu(
        group("{name: g, rules: [{alert: m, expr: m, labels: {sextant_cluster: us}}]}"),
        &[r#"m{cluster="eu"} 1"#],
    );
    assert_eq!(run.at(0).await, [r#"Firing {alertname="m", cluster="eu", exported_sextant_cluster="us"}"#]);
}

#[tokio::test]
async fn a_recording_keeps_an_exported_label_that_equals_its_origin() {
    let rules = group("{name: g, rules: [{record: twice, expr: m * 2}, {record: ratio, expr: twice / m}]}");
    let mut run = in_eu(rules, &[r#"m{cluster="eu", exported_cluster="eu"} 3"#]);
    run.at(0).await;
    assert_eq!(
        run.writes().concat(),
        [
            r#"twice{cluster="eu", exported_cluster="eu"} 6 @0"#,
            r#"ratio{cluster="eu", exported_cluster="eu"} 2 @0"#
        ]
    );
}

#[tokio::test]
async fn an_upgrade_resolves_no_alert_of_an_object() {
    for labels in ["{}", "{cluster: production}"] {
        let rules = group(&format!("{{name: g, rules: [{{alert: A, expr: m, labels: {labels}}}]}}"));
        let inputs = [
            r#"m{cluster="eu", job="a"} 1x9"#,
            r#"m{cluster="eu", job="b", exported_cluster="eu"} 1x9"#,
            r#"m{cluster="eu", job="c", exported_cluster="search"} 1x9"#,
        ];
        let [mut old, mut new] = [(); 2].map(|()| in_eu(rules.clone(), &inputs));
        old.evaluator.set_origin(Origin::default());
        assert_eq!(old.at(0).await.len(), inputs.len());
        new.evaluator.restore(old.alerts().into_iter().map(|alert| (rules.rule_ids()[0], alert)));
        assert_eq!([new.at(60).await, new.at(120).await].concat(), [""; 0], "{labels}");
        assert_eq!(new.errors(), [""; 0]);
    }
}

#[tokio::test]
async fn an_outage_before_the_first_census_raises_no_absence() {
    let mut run = in_eu(
        showing(["absent(db)"]),
        &[r#"up{cluster="eu", job="db"} 1"#, r#"db{cluster="search", job="db"} 1"#],
    );
    for (second, is_broken, errors) in [(0, true, 1), (60, false, 0), (120, true, 0)] {
        *run.backend.broken.lock() = is_broken.then_some("count by");
        assert_eq!((run.at(second).await.len(), run.errors().len()), (0, errors));
    }
}

#[tokio::test]
async fn an_upgrade_renames_no_recording_and_resolves_no_alert() {
    let rules = "{record: total, expr: sum(m)}, {record: twice, expr: m * 2}, {alert: A, expr: m > 0}";
    let mut run = Simulation::new(
        group(&format!("{{name: g, rules: [{rules}]}}")),
        60,
        &[r#"m{region="eu"} 1 1 1 0 1"#],
    );
    assert_eq!(run.at(0).await, [r#"Firing {alertname="A", region="eu"}"#]);
    let stored = (run.evaluator.group().rule_ids()[2], run.alerts().remove(0));
    run.evaluator = GroupEvaluator::new(group(&format!(
        "{{name: g, rules: [{rules}, {{record: new, expr: twice / total}}]}}"
    )));
    run.evaluator.restore([stored]);
    run.evaluator.set_origin(server("region"));
    assert_eq!([run.at(60).await, run.at(120).await].concat(), [""; 0]);
    let recorded = run.writes().concat().into_iter().filter(|line| !line.starts_with("ALERTS"));
    assert_eq!(
        Vec::from_iter(recorded),
        ["total 1 @120", r#"twice{region="eu"} 2 @120"#, r#"new{region="eu"} 2 @120"#]
    );
    assert_eq!(run.at(180).await, [r#"Resolved {alertname="A", region="eu"}"#]);
    assert_eq!(run.at(240).await, [r#"Firing {alertname="A"}"#]);
}

#[tokio::test]
async fn the_deepest_expression_is_rewritten() {
    let expr = vec!["m"; sextant_promql::MAX_DEPTH - 1].join(" + ");
    assert_eq!(seen(in_eu(showing([expr]), &[r#"m{cluster="eu"} 1x9"#])).await.len(), 1);
}

#[test]
fn a_manifest_is_checked_without_series() {
    for (expr, expected) in [
        ("m + m{cluster=''} + m{exported_cluster='db'}", ""),
        ("rate(m{cluster='us'}[5m])", r#"selects nothing with cluster="us""#),
        ("m # exported_cluster", ""),
    ] {
        let warnings = String::from_iter(showing([expr]).rules[0].object_warnings());
        assert!(
            warnings.contains(expected) && warnings.is_empty() == expected.is_empty(),
            "{expr}: {warnings}"
        );
    }
    let texts = ["# A comment\n---\nkind: PrometheusRule\nspec: {}", "# kind: PrometheusRule\ngroups: []"];
    assert_eq!(texts.map(sextant_rules::has_manifest), [true, false]);
}
