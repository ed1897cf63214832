//! Inheritance, keys, time intervals and inhibit rules.

use std::time::Duration;

use chrono::DateTime;
use sextant_alert_routing::Config;

use crate::labels;

pub const EXAMPLE: &str = "route:
  receiver: default
  group_by: [alertname, job]
  routes:
  - match_re: {team: a|b}
    mute_time_intervals: [weekend]
    routes:
    - matchers: [severity=page, env!=dev]
      receiver: pager
      group_wait: 1s
      group_by: ['...']
      active_time_intervals: [office, month-end]
      continue: true
    - group_by: []
    repeat_interval: 1d
receivers: [{name: default}, {name: pager}]
inhibit_rules:
- source_matchers: [severity=page]
  target_match_re: {severity: page|ticket}
  equal: [job]
time_intervals:
- name: weekend
  time_intervals:
  - weekdays: ['saturday', 'sunday']
- name: office
  time_intervals:
  - {times: [{start_time: '09:00', end_time: '17:00'}], location: Europe/Berlin}
- name: month-end
  time_intervals:
  - {days_of_month: ['-2:-1'], months: ['january:3'], years: ['2028:2029']}
";

#[test]
fn routes_inherit_and_name_their_groups() {
    let config = Config::parse(EXAMPLE).unwrap();
    let groups = |text: &str| -> Vec<_> {
        let alert = labels(text);
        config
            .route
            .matching(&alert)
            .iter()
            .map(|route| route.group_key(&route.group_labels(&alert)))
            .collect()
    };
    assert_eq!(groups("alertname=A job=\"é\t\u{200b} x=y"), [r#"{}:{alertname="A", job="\"é\t\u200b"}"#]);
    let expected = [
        r#"{}/{team=~"^(?:a|b)$"}/{env!="dev",severity="page"}:{severity="page", team="a"}"#,
        r#"{}/{team=~"^(?:a|b)$"}/{}:{}"#,
    ];
    assert_eq!(groups("team=a severity=page"), expected);

    let [_, _, pager, rest] = config.route.all()[..] else { panic!("four routes") };
    assert_eq!((&*rest.id, &*rest.receiver), (r#"{}/{team=~"^(?:a|b)$"}/0/{}/1"#, "default"));
    let timers = [pager.group_wait, rest.group_wait, pager.group_interval, pager.repeat_interval];
    assert_eq!(timers, [1, 30, 300, 86_400].map(Duration::from_secs));
}

#[test]
fn time_intervals_mute_only_their_own_route() {
    let config = Config::parse(EXAMPLE).unwrap();
    let [_, team, pager, rest] = config.route.all()[..] else { panic!("four routes") };
    let at = |time: &str| DateTime::parse_from_rfc3339(&format!("{time}:00Z")).unwrap().timestamp_millis();
    assert_eq!(team.muted_by(at("2028-01-02T23:59")), ["weekend"]);
    assert!(team.muted_by(at("2028-01-03T00:00")).is_empty());
    assert!(rest.muted_by(at("2028-01-02T23:59")).is_empty());

    // Berlin is one hour ahead in winter and two in summer. 2028 is a leap year.
    for time in
        ["2028-01-05T08:00", "2028-01-05T15:59", "2028-07-05T07:00", "2028-02-28T01:00", "2029-02-27T01:00"]
    {
        assert!(pager.muted_by(at(time)).is_empty(), "{time}");
    }
    for time in
        ["2028-01-05T07:59", "2028-07-05T15:00", "2028-02-27T01:00", "2028-04-30T01:00", "2030-01-31T01:00"]
    {
        assert_eq!(pager.muted_by(at(time)), ["office", "month-end"], "{time}");
    }
}
