//! Compares how the agent and Prometheus read the same configuration files.

use std::{collections::BTreeSet, fs, path::Path, sync::Arc, time::Duration};

use serde_json::{Value, json};
use sextant_agent::{Agent, AgentConfig, ScrapeConfigs, TargetStates, scrape::JobConfig};
use sextant_config::yaml;

use crate::{
    prometheus::Prometheus,
    running::Running,
    target_double::{Answer, Recorder, target},
};

const STARTER: &str = include_str!("prometheus_files/starter.yml");
const SERVER: &str = include_str!("prometheus_files/server.yml");
const TYPED: &str = include_str!("prometheus_files/typed.yml");
const EMPTY: &str = include_str!("prometheus_files/empty.yml");

async fn open(file: &Path) -> Running {
    let config =
        AgentConfig { host_metrics: false, scrape_config_file: Some(file.into()), ..AgentConfig::default() };
    let sink = Arc::new(Recorder::default());
    Running::of(Agent::open(config, sink.clone()).await.expect("a valid file"), sink)
}

async fn eventually<T>(what: &str, get: impl AsyncFn() -> Option<T>) -> T {
    sextant_testkit::eventually_async(async || get().await.ok_or_else(|| what.to_owned())).await
}

/// Drops the zeros and empty values of a mapping, as Prometheus does when it prints one.
fn without_zeros(mut mapping: Value) -> Value {
    let zeros = [json!(null), json!(0), json!(false), json!(""), json!([]), json!({})];
    if let Some(entries) = mapping.as_object_mut() {
        entries.retain(|_, value| !zeros.contains(value));
    }
    mapping
}

/// A job in the form that Prometheus prints.
fn printed(job: &JobConfig) -> Value {
    let duration = |d: Duration| sextant_promql::format_duration(d.as_millis() as i64);
    let units = [(20, "MiB"), (10, "KiB"), (0, "B")].map(|(shift, unit)| {
        match (job.body_size_limit >> shift) % 1024 {
            0 => String::new(),
            n => format!("{n}{unit}"),
        }
    });
    json!({
        "job_name": job.job_name,
        "scrape_interval": duration(job.scrape_interval),
        "scrape_timeout": duration(job.scrape_timeout),
        "metrics_path": job.metrics_path,
        "scheme": job.scheme,
        "params": job.params.iter().map(|(name, values)| (name.clone(), json!(values))).collect::<Value>(),
        "honor_labels": job.honor_labels,
        "honor_timestamps": job.honor_timestamps,
        "track_timestamps_staleness": job.track_timestamps_staleness,
        "enable_compression": job.enable_compression,
        "follow_redirects": job.follow_redirects,
        "scrape_protocols": job.scrape_protocols.iter().map(|p| p.name()).collect::<Value>(),
        "fallback_scrape_protocol": job.fallback_scrape_protocol.map(|p| p.name()),
        "relabel_configs": job.relabel_configs,
        "metric_relabel_configs": job.metric_relabel_configs,
        "body_size_limit": units.concat(),
        "sample_limit": job.sample_limit,
        "label_limit": job.label_limit,
        "label_name_length_limit": job.label_name_length_limit,
        "label_value_length_limit": job.label_value_length_limit,
        "target_limit": job.target_limit,
        "keep_dropped_targets": job.keep_dropped_targets,
    })
}

fn assert_same_configuration(ours: &ScrapeConfigs, theirs: &Value) {
    let labels: Value =
        ours.external_labels.iter().map(|(name, value)| (name.clone(), json!(value))).collect();
    assert_eq!(labels, theirs["global"].get("external_labels").cloned().unwrap_or(json!({})));
    let jobs = theirs["scrape_configs"].as_array().expect("jobs");
    assert_eq!(ours.jobs.len(), jobs.len());
    for (ours, theirs) in ours.jobs.iter().map(printed).zip(jobs) {
        let mut theirs = theirs.clone();
        theirs.as_object_mut().expect("a job").retain(|key, _| ours.get(key).is_some());
        // By default the agent also asks for protobuf, to get native histograms.
        let protocols = theirs["scrape_protocols"].as_array_mut().expect("protocols");
        if protocols.len() == 4 {
            protocols.insert(0, json!("PrometheusProto"));
        }
        for key in ["relabel_configs", "metric_relabel_configs"] {
            for rule in theirs[key].as_array_mut().into_iter().flatten() {
                // Prometheus omits the default pattern, and prints an empty one as null.
                rule["regex"] = json!(rule.get("regex").map_or("(.*)", |regex| regex.as_str().unwrap_or("")));
            }
        }
        assert_eq!(without_zeros(ours), without_zeros(theirs));
    }
}

/// The targets, without the results of their scrapes.
fn targets(report: &Value) -> BTreeSet<String> {
    let keys = ["scrapePool", "discoveredLabels", "labels", "scrapeInterval", "scrapeTimeout"];
    let lists = ["activeTargets", "droppedTargets"].into_iter().filter_map(|state| report[state].as_array());
    // Parsing makes an empty path and `/` equal.
    let url = |target: &Value| {
        target["scrapeUrl"].as_str().map(|text| url::Url::parse(text).expect("a URL").to_string())
    };
    lists.flatten().map(|target| json!([url(target), keys.map(|key| &target[key])]).to_string()).collect()
}

/// The paths under `/auth/` that a client requested, each with its `Authorization` header.
fn credentials(requests: &[String], client: &str) -> BTreeSet<(String, Option<String>)> {
    let requests = requests.iter().filter(|head| head.starts_with("GET /auth/") && head.contains(client));
    let header = |head: &str| {
        head.lines().find_map(|line| Some(line.split_once("uthorization:")?.1.trim().to_owned()))
    };
    requests.map(|head| (head.lines().take(1).collect(), header(head))).collect()
}

/// Runs both on a file, and compares their configurations, targets and credentials.
async fn compare(text: &str, encode: fn(&str) -> Vec<u8>) {
    let folder = tempfile::tempdir().expect("a folder");
    let (address, requests) = target(|_, _| Answer::text("a 1\n")).await;
    let text = text.replace("TARGET", &address).replace("FOLDER", &folder.path().to_string_lossy());
    fs::write(folder.path().join("secret"), "from file\n").expect("a file");
    let prometheus = Prometheus::start(folder.path(), encode(&text));
    let running = open(&prometheus.file).await;

    let loaded = eventually("Prometheus", async || prometheus.loaded().await).await;
    let ours = ScrapeConfigs::from_yaml(&sextant_config::text::read(&prometheus.file).expect("a file"))
        .expect("valid");
    assert_same_configuration(&ours, &yaml::from_str(&loaded).expect("YAML"));
    let reread = ScrapeConfigs::from_yaml(&loaded).expect("what Prometheus prints is valid");
    assert_eq!(reread.jobs.len(), ours.jobs.len());

    let ours = targets(&running.agent.targets_json(TargetStates::Any, None));
    assert!(!ours.is_empty());
    let discovered =
        async || Some(targets(&prometheus.data("/targets").await)).filter(|t| t.len() >= ours.len());
    assert_eq!(ours, eventually("targets", discovered).await);

    let expected = ours.iter().filter(|target| target.contains(&format!("{address}/auth/"))).count();
    let sent = async |client| {
        let all = async || Some(credentials(&requests.lock().expect("not poisoned"), client));
        eventually(client, async || all().await.filter(|sent| sent.len() == expected)).await
    };
    assert_eq!(sent("Sextant/").await, sent("Prometheus/").await);
    running.end().await;
}

#[sextant_testkit::needs(program = "prometheus")]
#[tokio::test]
async fn files_mean_the_same() {
    let plain = |text: &str| text.as_bytes().to_vec();
    let notepad = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n")).into_bytes();
    let powershell = |text: &str| {
        format!("\u{feff}{}", text.replace('\n', "\r\n")).encode_utf16().flat_map(u16::to_le_bytes).collect()
    };
    tokio::join!(
        Box::pin(compare(STARTER, notepad)),
        Box::pin(compare(SERVER, plain)),
        Box::pin(compare(TYPED, powershell)),
        Box::pin(compare(EMPTY, plain)),
    );
}

/// Whole files, or keys of a job if they start with a space.
const BOTH_ACCEPT: &[&str] = &[
    "",
    "# nothing",
    "---\n",
    "{}",
    "global:\nscrape_configs:\n---\n",
    "global: {external_labels: {a.b: 'c'}}# comment",
    " kubernetes_sd_configs: []",
    " scheme: ''",
    "global: {metric_name_validation_scheme: legacy}",
    " static_configs: [{}, {targets: ['', ~]}]",
    " relabel_configs: [{action: labeldrop, regex: }]",
];

const BOTH_REJECT: &[&str] = &[
    "[]",
    "text",
    "global: {",
    "global:\n\tscrape_interval: 1s",
    "global: {}\nglobal: {}",
    "global: *absent",
    "base: &base {}",
    "global: {scrape_interval: 1s, scrape_timeout: 2s}",
    "global: {evaluation_interval: 1}",
    "global: {external_labels: {a: b, a: c}}",
    "global: {external_labels: {a: [b]}}",
    "global: {external_labels: [a]}",
    "scrape_configs: {job_name: a}",
    "scrape_configs: [~]",
    "scrape_configs: [{job_name: }]",
    "scrape_configs: [{job_name: 1}, {job_name: '1'}]",
    " scrape_intervall: 1s",
    " scrape_interval: 15",
    " scrape_interval: ''",
    " scrape_interval: 1.5s",
    " scrape_interval: 1s1m",
    " scrape_interval: -1s",
    " scrape_timeout: 2m",
    " honor_labels: 1",
    " honor_labels: 'yes'",
    " sample_limit: -1",
    " sample_limit: 1e30",
    " body_size_limit: 1 MB",
    " body_size_limit: ''",
    " params: {a: b}",
    " scrape_protocols: [Text]",
    " scrape_protocols: [PrometheusProto, PrometheusProto]",
    " fallback_scrape_protocol: Text",
    " metric_name_validation_scheme: other",
    " metric_name_escaping_scheme: other",
    " static_configs: [{targets: ''}]",
    " static_configs: [{targets: ['http://host/']}]",
    " basic_auth: {password: a, password_file: b}",
    " basic_auth: {username: a}, bearer_token: b",
    " bearer_token: a, bearer_token_file: b",
    " authorization: {type: Basic, credentials: a}",
    " tls_config: {cert_file: a}",
    " tls_config: {min_version: TLS14}",
    " relabel_configs: [~]",
    " relabel_configs: [{}]",
    " relabel_configs: [{action: ''}]",
    " relabel_configs: [{action: keep, regex: (}]",
    " relabel_configs: [{action: keep, source_labels: a}]",
    " relabel_configs: [{action: hashmod, target_label: a}]",
    " relabel_configs: [{action: labeldrop, replacement: ''}]",
    " relabel_configs: [{action: labelmap, replacement: ''}]",
];

/// Their meaning is clear, or they are from later versions of Prometheus.
const ONLY_PROMETHEUS_REJECTS: &[&str] = &[
    " sample_limit: '5'",
    " honor_labels: 'true'",
    " body_size_limit: 1000",
    " scrape_protocols: []",
    " metric_name_validation_scheme: legacy",
    " scrape_native_histograms: true",
    " static_configs: [~]",
    " relabel_configs: [{action: , target_label: a}]",
    " relabel_configs: [{action: labeldrop, replacement: }]",
];

/// Unsupported features, and values that Prometheus drops or truncates silently.
const ONLY_WE_REJECT: &[&str] = &[
    "scrape_config_files: [jobs/*.yml]",
    "global: {}\n---\nglobal: {}",
    " file_sd_configs: [{files: [targets.json]}]",
    " convert_classic_histograms_to_nhcb: true",
    " scheme: ftp",
    " sample_limit: 1.5",
    " bearer_token: !abc ",
];

#[sextant_testkit::needs(program = "prometheus")]
#[tokio::test]
async fn the_same_files_are_rejected() {
    let folder = tempfile::tempdir().expect("a folder");
    let prometheus = Prometheus::start(folder.path(), "");
    eventually("Prometheus", async || prometheus.loaded().await).await;
    let mut differences = Vec::new();
    for (cases, expected) in [
        (BOTH_ACCEPT, (true, true)),
        (BOTH_REJECT, (false, false)),
        (ONLY_PROMETHEUS_REJECTS, (true, false)),
        (ONLY_WE_REJECT, (false, true)),
    ] {
        for case in cases {
            let is_job = case.starts_with(' ');
            let text =
                if is_job { format!("scrape_configs: [{{job_name: a,{case}}}]") } else { (*case).to_owned() };
            let accepted = (ScrapeConfigs::from_yaml(&text).is_ok(), prometheus.reload(&text).await);
            if accepted != expected {
                differences.push((text, accepted));
            }
        }
    }
    assert!(differences.is_empty(), "accepted by (the agent, Prometheus): {differences:#?}");
}

#[test]
fn filled_sections_give_one_warning_and_empty_ones_none() {
    let warnings = |text: &str| {
        let log = tempfile::NamedTempFile::new().expect("a file");
        let subscriber = tracing_subscriber::fmt().with_writer(log.reopen().expect("a file")).finish();
        tracing::subscriber::with_default(subscriber, || ScrapeConfigs::from_yaml(text).expect("valid"));
        let log = fs::read_to_string(log).expect("a file");
        log.lines().filter(|line| line.contains("ignores")).map(str::to_owned).collect::<Vec<_>>()
    };
    // Registers the log statement, which another thread could otherwise register as disabled in the meantime.
    ScrapeConfigs::from_yaml(SERVER).expect("valid");
    assert!(warnings(STARTER).is_empty());
    let keys = "query_log_file, remote_read, remote_write, runtime, storage";
    assert!(matches!(&warnings(SERVER)[..], [warning] if warning.contains(keys)));
}

#[tokio::test]
async fn errors_name_the_file_the_line_and_the_key_but_no_secret() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("scrape.yml");
    for (line, message) in [
        ("scrape_timeout: 2m", "scrape_configs[0].scrape_timeout: "),
        ("basic_auth: hunter2", "scrape_configs[0].basic_auth: "),
        ("basic_auth: {password:hunter2}", "did you mean \"password\""),
        ("proxy_url: ftp://a:hunter2@b", "scrape_configs[0].proxy_url: "),
        ("static_configs: [{targets: ['http://a:hunter2@b']}]", "static_configs[0].targets[0]: "),
        ("relabel_configs: [{action: none}]", "relabel_configs[0]: "),
        ("bearer_token: 'hunter2", "invalid YAML"),
    ] {
        // The comment is not UTF-8.
        fs::write(&file, [b"scrape_configs: # caf\xe9\n- job_name: a\n  ", line.as_bytes()].concat())
            .expect("a file");
        let config = AgentConfig { scrape_config_file: Some(file.clone()), ..AgentConfig::default() };
        let error = Agent::open(config, Arc::new(Recorder::default())).await.map(drop).expect_err(line);
        let said = format!("{error} {error:?}");
        assert!(
            said.contains("scrape.yml: line 3: ") && said.contains(message) && !said.contains("hunter2"),
            "{said}"
        );
    }
}
