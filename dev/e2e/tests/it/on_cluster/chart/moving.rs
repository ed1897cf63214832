//! A single process with a month of data becomes a cluster on MinIO, by docs/operate/move.md, while agents and a ledger write.

use serde_json::json;
use sextant_e2e::{Api, now};
use sextant_testkit::{
    eventually,
    kube::{BUSYBOX, Namespace, kube_up, output},
    manual, needs,
};

use super::{ALERTING, CHART, Release, found, ledger::Ledger, shows_the_alert};

const DAYS: usize = 29;
const COUNTER: &str = "n=0; while :; do echo $n; n=$((n+1)); sleep 1; done";

#[needs(cluster = "kubernetes", program = "strip")]
#[test]
fn a_pilot_becomes_a_cluster_without_losing_a_row_however_often_that_is_interrupted() {
    let release = Release(Namespace::new("chart-move"));
    let namespace = &release.0.0;
    output(kube_up("s3").arg("sextant"), "").unwrap();
    let spec = r#"--overrides={"spec": {"terminationGracePeriodSeconds": 0}}"#;
    let image = format!("--image={BUSYBOX}");
    release.0.kubectl(&[
        "run",
        "counter",
        &image,
        "--image-pull-policy=Never",
        spec,
        "--",
        "sh",
        "-c",
        COUNTER,
    ]);
    release.install(&[
        "--set=single.retention=30d,agents.cluster.replicas=1,agents.node.auditFiles=off",
        r"--set=agents.config.agent.scrape.components=kubelet,agents.config.agent.objects.include=Pod\,Event",
        &format!("--set-json=alerting={ALERTING}"),
    ]);
    let token =
        release.0.kubectl(&["get", "secret", "sextant-tokens", "--template={{base64decode .data.admin}}"]);
    let admin = || Api(release.url("query").replace("://", &format!("://admin:{token}@")));
    let (api, mut ledger) = (admin(), Ledger::default());
    for day in 0..DAYS {
        let time = |hour: usize| format!("{:.0}", (now() - (day * 24 + hour) as f64 * 3600.0) * 1e9);
        let values = Vec::from_iter((0..24).map(|hour| [time(hour), format!("{day} {hour}")]));
        let push = json!({"streams": [{"stream": {"service_name": "past"}, "values": values}]}).to_string();
        eventually(|| api.post("/loki/api/v1/push", &push));
    }
    let silence = json!({"matchers": [{"name": "alertname", "value": "Other", "isRegex": false}], "createdBy": "a",
        "comment": "kept", "startsAt": "2020-01-01T00:00:00Z", "endsAt": "2100-01-01T00:00:00Z"});
    api.post("/alertmanager/api/v2/silences", &silence.to_string()).unwrap();
    api.post("/api/v1/dashboards", r#"{"dashboard": {"uid": "own", "title": "Own"}}"#).unwrap();
    ledger.start(admin());
    shows_the_alert(&api);
    let since = || {
        api.json("/alertmanager/api/v2/alerts", &[("filter", "alertname=Always")]).unwrap()[0]["startsAt"]
            .clone()
    };
    let (agents, fired) = (agent_pods(&release), since());

    mistype_upgrades(&release);
    assert!(release.upgrade("--set=objectStore=s3://sextant").unwrap_err().contains("move=true"));
    let page = |heading| {
        manual::code("docs/operate/move.md", heading).replace("-n sextant", &format!("-n {namespace}"))
    };
    let commands = page("Move with the chart")
        .replace("KEY_ID", "testbed")
        .replace("SECRET_KEY", "testbed-secret")
        .replace(
            "--wait",
            &format!("--wait -f {CHART}/ci/small-values.yaml --set=ingester.minReadySeconds=0"),
        );
    let (secret, upgrade) = commands.trim().split_once('\n').unwrap();
    manual::run(secret).unwrap();
    let upgrade = |timeout: &str, fault: &str| {
        let fault =
            format!(r#"{timeout} --set-json='extraEnv=[{{"name": "SEXTANT_FAULT", "value": "{fault}"}}]'"#);
        manual::run(&upgrade.replace("bucket/prefix", &format!("sextant/{namespace}")).replace("24h", &fault))
    };
    // Helm gives up during the copy, and the later steps are killed.
    upgrade("60s", "backup.copy=sleep:300000").unwrap_err();
    assert!(release.0.kubectl(&["logs", "job/sextant-copy"]).contains("round 1"));
    for fault in ["move.paused=abort", "move.copied=abort"] {
        assert!(upgrade("5m", fault).unwrap_err().contains("sextant-move"), "{fault}");
    }
    upgrade("20s", "backup.before_commit=sleep:60000").unwrap_err();
    ledger.check(&api);
    ledger.longest_wait();
    // The Job's second attempt completes this one.
    upgrade("10m", "move.finished=abort").unwrap();
    ledger.check(&api);
    eprintln!("writes failed for {:?}", ledger.longest_wait());
    manual::run(&page("Delete the old volume")).unwrap();
    ledger.stop();

    assert_eq!(api.json("/api/v1/cluster/status", &[]).unwrap()["members"].as_array().unwrap().len(), 3);
    assert_eq!(
        api.sql("select count(*) as n from logs where service_name = 'past'").unwrap()[0]["n"],
        DAYS * 24
    );
    let latest: usize = release.0.kubectl(&["logs", "counter", "--tail=1"]).trim().parse().unwrap();
    let query = format!(
        "select cast(line as int) as n from logs where namespace = '{namespace}' and pod = 'counter' order by n"
    );
    let counted = eventually(|| {
        api.sql(&query).and_then(|rows| {
            if rows.len() > latest { Ok(rows) } else { Err(format!("{} of {latest}", rows.len())) }
        })
    });
    assert_eq!(counted.iter().enumerate().find(|(n, row)| row["n"] != *n), None);
    found(r#"up{job="sextant", component="ingester"} == 1"#, |q| api.promql(q));
    shows_the_alert(&api);
    assert_eq!((agent_pods(&release), since()), (agents, fired));
    assert_eq!(api.json("/alertmanager/api/v2/silences", &[]).unwrap()[0]["comment"], "kept");
    assert_eq!(api.json("/api/v1/dashboards/own", &[]).unwrap()["data"]["dashboard"]["title"], "Own");
    let usage = api.json("/api/v1/usage", &[]).unwrap();
    let logs =
        usage["data"][0]["signals"].as_array().unwrap().iter().find(|signal| signal["signal"] == "logs");
    assert_eq!(logs.unwrap()["retentionMs"], 30 * 86_400_000_i64);
}

fn agent_pods(release: &Release) -> String {
    release.0.kubectl(&[
        "get",
        "pods",
        "--selector=app.kubernetes.io/component in (node-agent, cluster-agent)",
        "--output=name",
    ])
}

/// The check stops each before the single process gets it.
fn mistype_upgrades(release: &Release) {
    let objects = || {
        release.0.kubectl(&[
            "get",
            "statefulset/sextant-single",
            "configmap/sextant-rule-files",
            "secret/sextant-alertmanager-config",
            "--output=jsonpath={.items[*].metadata.resourceVersion}",
        ])
    };
    let before = objects();
    for (values, text) in [
        ("--set=alerting.alertmanager.config.route.receiver=storefrnt", "storefrnt"),
        (
            r#"--set-json=alerting.ruleFiles={"bad.yml": {"groups": [{"name": "a", "rules": [{"alert": "A", "expr": "up =="}]}]}}"#,
            "bad.yml",
        ),
        (
            r#"--set-json=auth.credentials=[{"name": "a", "rights": ["read"], "token_sha256": "short"}]"#,
            "auth.file",
        ),
        ("--set=alerting.heartbeatSecret.name=absent", "heartbeat"),
    ] {
        release.upgrade(values).unwrap_err();
        let log = release.0.kubectl(&["logs", "job/sextant-check", "--container=backend"]);
        assert!(log.contains(text), "{values}: {log}");
        assert_eq!(objects(), before);
    }
}
