//! The rules of a team's object. The expected results are those of the same rules without a team.

use std::collections::BTreeSet;

use serde_json::json;
use sextant_model::{Scope, ScopedTenant, TenantId};
use sextant_rules::Origins;

use crate::simulation::{Simulation, group};

const INPUTS: [&str; 2] = [
    r#"q{cluster="eu", namespace="shop", app="a"} 2x9"#,
    r#"q{cluster="eu", namespace="cart", app="a"} 5x9"#,
];
const RECORDINGS: [(&str, &str); 3] =
    [("whole", "sum by (app) (q)"), ("part", r#"sum by (app) (q{namespace="shop"})"#), ("total", "sum(q)")];
const OPERANDS: &str = "whole; part; total; q; sum by (app) (q); vector(3); absent(none); avg_over_time(part[2m]); topk(1, whole)
    sum without (namespace) (whole); sum without (app) (part); (2 * part / whole); (total or vector(0)); (whole / on (app) part)
    (total * on () group_right part); (q / ignoring (namespace) group_left whole)";

async fn run(expressions: &[String], scope: Option<Scope>) -> Simulation {
    let recordings = RECORDINGS.iter().map(|(name, expr)| json!({"record": name, "expr": expr}));
    let alerts = expressions
        .iter()
        .map(|expr| json!({"alert": expr, "expr": expr, "annotations": {"value": "{{ $value }}"}}));
    let mut rules =
        group(&json!({"name": "g", "rules": Vec::from_iter(recordings.chain(alerts))}).to_string());
    rules.label_cluster("eu");
    let mut run = Simulation::new(rules, 60, &INPUTS);
    let home = if scope.is_some() { "shop" } else { "" };
    run.environment.tenant = ScopedTenant::of_owner(&TenantId::anonymous(), scope);
    run.evaluator.set_origin(Origins::default().cluster(&run.environment.tenant, 0, "eu").with_home(home));
    run.at(60).await;
    assert_eq!(run.errors(), [""; 0]);
    run
}

fn values(run: &Simulation) -> BTreeSet<String> {
    let alerts = run.alerts().into_iter();
    alerts
        .map(|alert| format!("{} = {}", alert.labels.get("alertname").unwrap(), alert.annotations["value"]))
        .collect()
}

#[tokio::test]
async fn recorded_aggregates_match_as_they_do_without_a_team() {
    let operands = || OPERANDS.split([';', '\n']).map(str::trim);
    let pairs = operands().flat_map(|left| operands().map(move |right| (left, right)));
    let all = Vec::from_iter(
        pairs.flat_map(|(left, right)| ["/", "unless", "or"].map(|op| format!("{left} {op} {right}"))),
    );
    let expected = values(&run(&all, None).await);
    assert!(expected.contains("whole / part = 3.5"));
    let found = values(&run(&all, "eu/cart,eu/shop".parse().ok()).await);
    assert_eq!(Vec::from_iter(expected.symmetric_difference(&found)), [""; 0]);
}

#[tokio::test]
async fn a_team_with_many_namespaces_sees_its_aggregates() {
    let scope = |cluster: &str| -> Scope {
        let others = Vec::from_iter((0..200).map(|n| format!("{cluster}/preview-{n}")));
        format!("{cluster}/shop,{}", others.join(",")).parse().unwrap()
    };
    let alerts = run(&["sum(q)".to_owned()], Some(scope("eu"))).await.alerts();
    assert!(scope("").contains_labels(|name| alerts[0].labels.get(name)));
}
