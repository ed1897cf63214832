//! The scenarios of Prometheus' alert generator compliance suite, in simulated time.
//!
//! Samples are 15 seconds apart, and groups run every 30 seconds.

use sextant_proto::QueryLanguage;
use sextant_rules::{AlertState, ChangeKind, RuleAlert, parse_file};

use crate::simulation::Simulation;

/// Runs a group for 45 minutes. Each input is more labels, and values. Returns the changes as `MM:SS KIND RULE`, with their alerts.
async fn timeline(name: &str, inputs: &[(&str, &str)]) -> (Vec<String>, Vec<RuleAlert>) {
    let text = std::fs::read_to_string(sextant_testkit::suite("alert-generator/rules.yaml")).unwrap();
    let group =
        parse_file("", &text, QueryLanguage::PromQl).unwrap().into_iter().find(|g| g.name == name).unwrap();
    let series = |(labels, values): &(&str, &str)| {
        let labels = labels.replace("alertname='", &format!("alertname='{name}_"));
        format!("alert_generator_test_suite{{rulegroup='{name}', {labels}}} {values}")
    };
    let interval = group.interval.unwrap();
    let mut run = Simulation::new(group, 15, &inputs.iter().map(series).collect::<Vec<_>>());
    let mut changes = (Vec::new(), Vec::new());
    for time in (0..45 * 60_000).step_by(interval as usize) {
        let evaluation = run.evaluator.evaluate(&run.environment, time).await;
        assert_eq!(evaluation.failures, 0);
        for change in evaluation.changes {
            let rule = change.alert.labels.get("alertname").unwrap().rsplit('_').next().unwrap();
            changes.0.push(format!("{}:{:02} {:?} {rule}", time / 60_000, time / 1000 % 60, change.kind));
            if change.kind == ChangeKind::Resolved {
                assert!(change.alert.fired_at.is_some());
                assert_eq!(change.alert.resolved_at, Some(time));
            }
            changes.1.push(change.alert);
        }
        // ALERTS has exactly the pending and firing alerts.
        let series = |alert: &RuleAlert| {
            alert
                .labels
                .to_builder()
                .set("__name__", "ALERTS")
                .set("alertstate", alert.state().as_str())
                .build()
        };
        let alerts = run.alerts();
        let mut active: Vec<_> =
            alerts.iter().filter(|a| a.state() != AlertState::Inactive).map(series).collect();
        active.sort();
        assert_eq!(
            Vec::from_iter(run.backend.promql("ALERTS == 1", time).into_iter().map(|s| s.labels)),
            active
        );
    }
    changes
}

#[sextant_testkit::needs(suite = "alert-generator")]
#[tokio::test]
async fn pending_firing_and_resolved() {
    let values = "3 5x2 9x3 11x12 15x31 19x15 9x19 15x44 8x15";
    let (changes, alerts) =
        timeline("PendingAndFiringAndResolved", &[("alertname='SimpleAlert'", values)]).await;
    let expected = "2:00 Pending, 5:30 Updated, 8:00 Firing, 13:30 Updated, 17:30 Resolved, 22:30 Pending, 28:30 Firing, 33:30 Resolved";
    assert_eq!(changes.join(", ").replace(" SimpleAlert", ""), expected);
    assert_eq!(alerts[3].annotations["summary"], "The value is 19 19");
    assert_eq!((alerts[4].active_at, alerts[4].fired_at, alerts[4].value), (120_000, Some(480_000), 19.0));
    assert_eq!(alerts[6].active_at, 1_350_000);
}

#[sextant_testkit::needs(suite = "alert-generator")]
#[tokio::test]
async fn pending_and_never_firing() {
    let values = "3 5x2 9x3 11x10 9";
    let inputs = [("alertname='PendingAlert'", values), ("alertname='InactiveAlert'", values)];
    let (changes, alerts) = timeline("PendingAndResolved_AlwaysInactive", &inputs).await;
    assert_eq!(changes, ["2:00 Pending PendingAlert", "5:00 Inactive PendingAlert"]);
    assert!(alerts.iter().all(|alert| alert.fired_at.is_none()));
}

#[sextant_testkit::needs(suite = "alert-generator")]
#[tokio::test]
async fn zero_and_small_for() {
    let values = "3 5x2 9x3 15x12 9x71 11x12 9";
    let inputs = [
        ("alertname='ZeroFor'", values),
        ("alertname='SmallFor'", values),
        ("for='template', id='101'", "1x27 2x200"),
        ("for='template', id='102'", "2x27 4x200"),
        ("for='template', id='103'", "3x27 6x200"),
    ];
    let (changes, alerts) = timeline("ZeroFor_SmallFor", &inputs).await;
    let expected = "2:00 Firing ZeroFor, 2:00 Pending SmallFor, 2:30 Firing SmallFor, 5:30 Resolved ZeroFor, 5:30 Resolved SmallFor, \
                    21:00 Forgotten ZeroFor, 21:00 Forgotten SmallFor, 23:30 Firing ZeroFor, 26:30 Resolved ZeroFor, 42:00 Forgotten ZeroFor";
    assert_eq!(changes.join(", "), expected);
    for (index, name, text) in [
        (0, "template_test", "1.049M 1Mi 2m 15s 95.9% 2022-01-25 12:36:43 +0000 UTC"),
        (0, "template_query_test", "Args are: foo bar 99. first_id:101,101:1,102:2,103:3,"),
        (1, "template_test", "This Part IS TESTING the strings. ::1 127.0.0.1. 7815. replaced text. ."),
        (7, "template_query_test", "Args are: foo bar 99. first_id:101,101:2,102:4,103:6,"),
    ] {
        assert_eq!(alerts[index].annotations[name], text);
    }
}

#[sextant_testkit::needs(suite = "alert-generator")]
#[tokio::test]
async fn new_alerts_and_the_order_of_rules() {
    let inputs = [
        ("alertname='Rule1', variant='one'", "1x7 11x64 9x20"),
        ("alertname='Rule1', variant='two'", "1x31 11x32 9x20"),
    ];
    let (changes, alerts) = timeline("NewAlerts_OrderCheck", &inputs).await;
    let expected = "2:00 Pending Rule1, 5:00 Firing Rule1, 8:00 Pending Rule1, 11:00 Firing Rule1, 11:00 Firing Rule2, \
                    16:30 Resolved Rule1, 16:30 Resolved Rule2, 18:30 Resolved Rule1";
    assert_eq!(changes[..8].join(", "), expected);
    let description = "Based on ALERTS. Old alertname was NewAlerts_OrderCheck_Rule1. foo was bar.";
    assert_eq!(
        (alerts[4].annotations["description"].as_str(), alerts[4].labels.get("foo")),
        (description, Some("baz"))
    );
}
