//! Real instrumentation with its default settings goes through an outage, and the client's own counts are the truth.

use std::{
    collections::BTreeMap,
    fs,
    io::{Read, Write},
    net::TcpStream,
    path::Path,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use sextant_e2e::{Api, Process, free_address, now};
use sextant_testkit::{eventually, manual, needs, program, within};
use tempfile::TempDir;

type Child = sextant_testkit::Process;

/// Both fail their orders while the file `BROKEN` exists.
const FLASK: &str = "
import flask, os
app = flask.Flask('shop')
app.add_url_rule('/orders', 'orders', lambda: ('', 500 if os.path.exists(os.environ['BROKEN']) else 200))
app.add_url_rule('/healthz', 'health', lambda: '')
app.run(*os.environ['ADDRESS'].split(':'))";
const EXPRESS: &str = "
const app = require('express')(), [host, port] = process.env.ADDRESS.split(':');
app.get('/orders', (_, response) => response.sendStatus(require('fs').existsSync(process.env.BROKEN) ? 500 : 200));
app.get('/healthz', (_, response) => response.sendStatus(200));
app.listen(port, host);";
/// Each is a tenant.
const TRANSLATIONS: [&str; 3] =
    ["UnderscoreEscapingWithoutSuffixes", "NoUTF8EscapingWithSuffixes", "NoTranslation"];
/// Seconds. The SDKs export once a minute.
const ONSET: u64 = 75;
const END: u64 = 260;
const ORDER_EVERY: u64 = 10;
const ALLOWED: f64 = 120.0;

struct Service {
    tenant: &'static str,
    name: &'static str,
    address: String,
    /// A proxy does not see its backend's probes.
    is_probed: bool,
    /// What the client has counted.
    requests: u32,
    failures: u32,
}

fn status(address: &str, path: &str) -> u16 {
    let (mut stream, mut response) = (TcpStream::connect(address).unwrap(), String::new());
    write!(stream, "GET {path} HTTP/1.1\r\nHost: shop\r\nConnection: close\r\n\r\n").unwrap();
    stream.read_to_string(&mut response).unwrap();
    response[9..12].parse().unwrap()
}

fn listening(command: &mut Command, address: &str, dir: &Path) -> Child {
    let mut child = Child::logged(command, &dir.join(address)).unwrap();
    child.ready(|| TcpStream::connect(address)).unwrap();
    child
}

fn python() -> Command {
    let bin = program("opentelemetry-instrument").canonicalize().unwrap().with_file_name("");
    let mut command = Command::new(bin.join("opentelemetry-instrument"));
    command.arg(bin.join("python")).args(["-c", FLASK]);
    command
}

fn node() -> Command {
    let mut command = Command::new(program("node-with-opentelemetry"));
    command
        .args(["-e", EXPRESS])
        .env("NODE_OPTIONS", "--require @opentelemetry/auto-instrumentations-node/register");
    // The others would call the metadata services of clouds.
    command.env("OTEL_NODE_RESOURCE_DETECTORS", "env");
    command
}

fn get(api: &Api, tenant: &str, path: &str, params: &[(&str, &str)]) -> Result<Value, String> {
    let mut curl = Command::new("curl");
    curl.args(["-sS", "--fail-with-body", "--noproxy", "*", "-G", "-H", &format!("X-Scope-OrgID: {tenant}")]);
    curl.args(
        params.iter().flat_map(|(name, value)| ["--data-urlencode".to_owned(), format!("{name}={value}")]),
    );
    let text = sextant_testkit::kube::output(curl.arg(format!("{}{path}", api.0)), "")?;
    Ok(serde_json::from_str::<Value>(&text).unwrap()["data"].take())
}

#[needs(
    program = "opentelemetry-instrument",
    program = "node-with-opentelemetry",
    program = "otelcol",
    program = "traefik"
)]
#[test]
fn every_sender_pages_in_time_and_counts_what_its_client_did() {
    let dir = TempDir::new().unwrap();
    let (path, [proxy, proxy_metrics, receiver]) =
        (|name: &str| dir.path().join(name), [(); 3].map(|()| free_address()));
    let write = |name: &str, text: String| {
        fs::write(path(name), text).map(|()| path(name).display().to_string()).unwrap()
    };
    let overrides =
        Value::from_iter(TRANSLATIONS.map(|name| (name, json!({"otel_translation_strategy": name}))));
    let scrapes = json!({"scrape_configs": [{"job_name": "traefik", "static_configs": [{"targets": [proxy_metrics]}]}]});
    let backend = Process::backend(&[
        &format!("--limits-file={}", write("limits.yaml", json!({"overrides": overrides}).to_string())),
        &format!("--agent.scrape-config={}", write("scrapes.yaml", scrapes.to_string())),
        "--agent.host-metrics=false",
    ]);
    let config = manual::code("docs/collect/sending-data.md", "OpenTelemetry Collector")
        .replace("http://sextant-write.sextant.svc:9009", &backend.url)
        .replace("sextant-write.sextant.svc:4317", &free_address())
        .replace("0.0.0.0:4317", &free_address())
        .replace("0.0.0.0:4318", &receiver);
    let mut collector = Command::new(program("otelcol"));
    collector.args([
        "--config",
        &write("collector.yaml", config),
        "--set=service.telemetry.metrics.level=none",
    ]);
    let mut children = vec![listening(&mut collector, &receiver, dir.path())];

    let (both, collected) = (("OTEL_SEMCONV_STABILITY_OPT_IN", "http/dup"), format!("http://{receiver}"));
    let exponential =
        ("OTEL_EXPORTER_OTLP_METRICS_DEFAULT_HISTOGRAM_AGGREGATION", "base2_exponential_bucket_histogram");
    let (mut services, [bare, dotted, untranslated]) = (Vec::new(), TRANSLATIONS);
    for (tenant, name, mut command, variables) in [
        ("anonymous", "python", python(), &[][..]),
        ("anonymous", "python-twice", python(), &[both, exponential]),
        ("anonymous", "node", node(), &[("OTEL_EXPORTER_OTLP_ENDPOINT", &*collected)]),
        (
            "anonymous",
            "node-traced",
            node(),
            &[("OTEL_TRACES_EXPORTER", "otlp"), ("OTEL_METRICS_EXPORTER", "none")],
        ),
        (bare, "python", python(), &[both]),
        (dotted, "node", node(), &[]),
        (untranslated, "python", python(), &[]),
        // Only Traefik reports this one.
        ("anonymous", "proxied", node(), &[("OTEL_SDK_DISABLED", "true")]),
    ] {
        let address = free_address();
        command.env("ADDRESS", &address).env("BROKEN", path("broken")).env("OTEL_SERVICE_NAME", name);
        command
            .env("OTEL_EXPORTER_OTLP_ENDPOINT", &backend.url)
            .env("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf");
        command.env("OTEL_EXPORTER_OTLP_HEADERS", format!("x-scope-orgid={tenant}"));
        command
            .env("OTEL_TRACES_EXPORTER", "none")
            .env("OTEL_LOGS_EXPORTER", "none")
            .envs(variables.iter().copied());
        children.push(listening(&mut command, &address, dir.path()));
        services.push(Service {
            tenant,
            name,
            address,
            is_probed: name != "proxied",
            requests: 0,
            failures: 0,
        });
    }
    let servers =
        json!([{"url": format!("http://{}", std::mem::replace(&mut services[7].address, proxy.clone()))}]);
    let routes = json!({"http": {
        "routers": {"all": {"rule": "PathPrefix(`/orders`)", "service": "proxied"}},
        "services": {"proxied": {"loadBalancer": {"servers": servers}}},
    }});
    let mut traefik = Command::new(program("traefik"));
    traefik.args([
        &format!("--providers.file.filename={}", write("routes.yaml", routes.to_string())),
        &format!("--entrypoints.web.address={proxy}"),
        &format!("--entrypoints.metrics.address={proxy_metrics}"),
        "--metrics.prometheus.entrypoint=metrics",
        "--global.checknewversion=false",
        "--global.sendanonymoususage=false",
    ]);
    children.push(listening(&mut traefik, &proxy, dir.path()));
    // Its first response to an order shows that it has read its routes.
    eventually(|| (status(&proxy, "/orders") == 200).then_some(()).ok_or("no route".to_owned()));
    services[7].requests += 1;

    let (start, mut onset) = (Instant::now(), 0.0);
    for second in 0..END {
        thread::sleep(Duration::from_secs(second).saturating_sub(start.elapsed()));
        if second == ONSET {
            write("broken", String::new());
            onset = now();
        }
        for service in &mut services {
            if service.is_probed {
                assert_eq!(status(&service.address, "/healthz"), 200);
            }
            if second % ORDER_EVERY == 0 {
                service.requests += 1;
                service.failures += u32::from(status(&service.address, "/orders") >= 500);
            }
        }
    }

    let api = backend.api();
    for tenant in ["anonymous", bare, dotted, untranslated] {
        let own = || services.iter().filter(|service| service.tenant == tenant);
        let first = |series: &str| {
            let query = format!("min by (workload, alertname) (ts_of_first_over_time({series}[1h]))");
            let found = get(&api, tenant, "/api/v1/query", &[("query", &query)]).unwrap();
            BTreeMap::from_iter(found["result"].as_array().unwrap().iter().map(|one| {
                let name = Vec::from_iter(
                    ["workload", "alertname"].iter().filter_map(|label| one["metric"][label].as_str()),
                );
                (name.join(" "), one["value"][1].as_str().unwrap().parse::<f64>().unwrap())
            }))
        };
        let pages = first(r#"ALERTS{alertstate="firing"}"#);
        let arrivals = first(r#"sextant:source_requests:increase30s{quantity="failures"}"#);
        assert_eq!(pages.len(), own().count(), "{tenant}: {pages:?}");
        for Service { name, .. } in own() {
            // The rules see a failure up to one evaluation after it has arrived.
            let (page, arrival) = (pages[&format!("{name} ServiceOutage")], arrivals[*name] - 10.0);
            println!(
                "{tenant} {name}: paged {:.0} s after the onset, {:.0} s after its first failures",
                page - onset,
                page - arrival
            );
            assert!(page > onset && page - arrival <= ALLOWED, "{tenant} {name}");
        }
        let expected =
            BTreeMap::from_iter(own().map(|one| (one.name.to_owned(), [one.requests, one.failures])));
        let counted = within(Duration::from_secs(90), || {
            let data = get(&api, tenant, "/api/v1/workloads", &[])?;
            let rows = data["workloads"].as_array().unwrap().iter().map(|row| {
                let counts = ["rate", "failures"]
                    .map(|name| (3600.0 * row["requests"][name].as_f64().unwrap_or(0.0)).round() as u32);
                (row["name"].as_str().unwrap().to_owned(), counts)
            });
            let found = BTreeMap::from_iter(rows);
            (found == expected).then_some(()).ok_or(format!("{tenant}: {found:?} instead of {expected:?}"))
        });
        counted.unwrap();
    }
}
