//! The annotations `profiles.grafana.com/*` and the older `pyroscope.io/*` on the pods of this node.

use std::{collections::HashMap, net::IpAddr, sync::Arc, time::Duration};

use anyhow::Result;
use futures::StreamExt;
use serde_json::{Value, json};
use sextant_agent_logs::pod_labels;
use sextant_agent_source::{Cluster, Context, PodInfo, Resource, Selector, WatchEvent};
use sextant_kubernetes::{items, text};
use sextant_model::Labels;
use url::Url;

use super::{
    INTERVAL,
    endpoint::{Endpoint, KINDS, Kind, for_profiles},
    scraper::Scraper,
};
use crate::{
    discovery::host_port,
    scrape::{Fetcher, JobConfig, Target, generated},
};

const TIMEOUT: Duration = Duration::from_secs(10);

/// Follows the pods. It returns only if it cannot start.
pub(super) async fn run(context: &Context, cluster: &Cluster, mut scraper: Scraper) -> Result<()> {
    let (job, fetcher) = client()?;
    let selector = Selector { fields: format!("spec.nodeName={}", context.node_name), ..Selector::default() };
    let mut events = cluster.watch(&Resource::new("v1", "Pod", "pods"), &selector);
    // By UID. A list replaces them only when it is complete, so that deltas continue.
    let (mut pods, mut listed) = (HashMap::new(), HashMap::new());
    let entry = |pod: &Value| {
        let targets = targets(context, &job, pod).into_iter();
        let endpoints = targets.map(|(kind, target)| Endpoint::new(kind, target, fetcher.clone(), 0));
        (text(pod, "/metadata/uid").to_owned(), endpoints.collect::<Vec<_>>())
    };
    while let Some(event) = events.next().await {
        match event {
            WatchEvent::Listing => listed.clear(),
            WatchEvent::Listed(pod) => {
                listed.extend([entry(&pod)]);
                continue;
            }
            WatchEvent::ListDone => pods = std::mem::take(&mut listed),
            WatchEvent::Applied(pod) => pods.extend([entry(&pod)]),
            WatchEvent::Deleted(pod) => drop(pods.remove(text(&pod, "/metadata/uid"))),
            // The agent's index of pods has the same problem, and logs it.
            WatchEvent::Failed(_) => continue,
        }
        scraper.set(pods.values().flatten().cloned());
    }
    Ok(())
}

/// No certificate names a pod's address, and the client has no credentials to protect.
fn client() -> Result<(Arc<JobConfig>, Fetcher)> {
    let job = json!({"job_name": "profiles", "follow_redirects": false, "tls_config": {"insecure_skip_verify": true}});
    let job = for_profiles(generated(job).map_err(anyhow::Error::msg)?.config);
    let fetcher = Fetcher::new(&job)?;
    Ok((Arc::new(job), fetcher))
}

/// The annotations of a pod.
struct Annotated<'a>(&'a Value);

impl<'a> Annotated<'a> {
    fn get(&self, name: &str) -> Option<&'a str> {
        self.0["metadata"]["annotations"][name].as_str().map(str::trim).filter(|value| !value.is_empty())
    }

    fn is_on(&self, name: &str) -> Option<bool> {
        self.get(name).map(|value| value.eq_ignore_ascii_case("true"))
    }

    fn setting(&self, kind: Kind, name: &str) -> Option<&'a str> {
        let names = [
            format!("profiles.grafana.com/{}.{name}", kind.name),
            format!("pyroscope.io/profile-{}-{name}", kind.old_name),
            format!("pyroscope.io/{name}"),
        ];
        names.iter().find_map(|name| self.get(name))
    }

    fn wants(&self, kind: Kind) -> bool {
        let is_enabled = |kind: Kind| self.is_on(&format!("pyroscope.io/profile-{}-enabled", kind.old_name));
        let is_default =
            || matches!(kind.name, "cpu" | "memory") && KINDS.iter().all(|k| is_enabled(*k) != Some(true));
        self.is_on(&format!("profiles.grafana.com/{}.scrape", kind.name)).unwrap_or_else(|| {
            self.is_on("pyroscope.io/scrape") == Some(true) && is_enabled(kind).unwrap_or_else(is_default)
        })
    }

    /// The port, and the container if it is known. There is only one, since a process may serve its profiles on several.
    fn port(&self, kind: Kind) -> Result<(u16, &'a str), String> {
        let containers = items(self.0, "/spec/containers");
        let all = containers.iter().chain(items(self.0, "/spec/initContainers"));
        let ports = all.flat_map(|c| items(c, "/ports").iter().map(move |port| (port, text(c, "/name"))));
        let ports: Vec<_> = ports.filter(|(port, _)| matches!(text(port, "/protocol"), "" | "TCP")).collect();
        let named = |name: &str| ports.iter().find(|(port, _)| port["name"] == name);
        let declared = match self.setting(kind, "port").or_else(|| self.setting(kind, "port_name")) {
            None => {
                named("pprof").or(ports.first()).ok_or("it declares no port, and no annotation gives one")?
            }
            Some(given) => match given.parse::<u16>() {
                Ok(number) => {
                    let owner =
                        ports.iter().find(|(port, _)| port["containerPort"] == number).map(|found| found.1);
                    let sole =
                        || containers.first().filter(|_| containers.len() == 1).map(|c| text(c, "/name"));
                    return Ok((number, owner.or_else(sole).unwrap_or("")));
                }
                Err(_) => named(given).ok_or_else(|| format!("it has no port {given:?}"))?,
            },
        };
        Ok((declared.0["containerPort"].as_u64().unwrap_or(0) as u16, declared.1))
    }

    fn url(&self, kind: Kind, ip: IpAddr, port: u16) -> Result<Url, String> {
        let scheme = self.setting(kind, "scheme").unwrap_or("http").to_ascii_lowercase();
        if scheme != "http" && scheme != "https" {
            return Err(format!("the scheme {scheme:?} is neither http nor https"));
        }
        let path =
            self.setting(kind, "path").map_or_else(|| format!("debug/pprof/{}", kind.file), str::to_owned);
        // The slash keeps a path from changing the host.
        let url = format!("{scheme}://{}/{}", host_port(&ip.to_string(), port), path.trim_start_matches('/'));
        url.parse().map_err(|e| format!("the path {path:?} is invalid: {e}"))
    }
}

fn targets(context: &Context, job: &Arc<JobConfig>, json: &Value) -> Vec<(Kind, Target)> {
    let annotated = Annotated(json);
    let ip = text(json, "/status/podIP").parse().ok().filter(|_| json["status"]["phase"] == "Running");
    let Some(ip) = ip else { return Vec::new() };
    let pod = PodInfo::of(json);
    let names = [
        "profiles.grafana.com/service_name",
        "pyroscope.io/service_name",
        "pyroscope.io/application-name",
        "resource.opentelemetry.io/service.name",
    ];
    let service = names.iter().find_map(|name| annotated.get(name));
    let service = service.or(pod.labels.get("app.kubernetes.io/name").map(String::as_str));
    let target = |kind| -> Result<Target, String> {
        let (port, container) = annotated.port(kind)?;
        let mut labels = pod_labels(context, &pod, container);
        let service = service.or(labels.get("workload")).unwrap_or("").to_owned();
        Ok(Target {
            job: job.clone(),
            discovered: Labels::empty(),
            labels: labels.set("service_name", &service).build(),
            url: annotated.url(kind, ip, port)?,
            interval: context.config.duration(INTERVAL),
            timeout: TIMEOUT,
        })
    };
    let wanted = KINDS.into_iter().filter(|kind| annotated.wants(*kind)).filter_map(|kind| {
        let report = |reason: &String| {
            tracing::warn!(
                namespace = pod.namespace,
                pod = pod.name,
                kind = kind.name,
                reason,
                "cannot scrape a pod's profile"
            );
        };
        Some((kind, target(kind).inspect_err(report).ok()?))
    });
    wanted.collect()
}

#[cfg(test)]
mod tests {
    use sextant_agent_source::testing::Recorder;

    use super::*;

    #[test]
    fn annotations_choose_the_endpoints() {
        let context = Arc::new(Recorder::default()).context(super::super::KEYS, &[], "".as_ref()).unwrap();
        let (job, _) = client().unwrap();
        let containers = json!([
            {"name": "proxy", "ports": [{"containerPort": 53, "protocol": "UDP"}, {"containerPort": 81}]},
            {"name": "app", "ports": [{"containerPort": 6060, "name": "debug"}]},
        ]);
        for (annotations, expected) in [
            ("", ""),
            ("G/cpu.scrape=true", "shop proxy http://127.0.0.1:81/debug/pprof/profile"),
            (
                "G/memory.scrape=True G/memory.port_name=debug",
                "shop app http://127.0.0.1:6060/debug/pprof/heap",
            ),
            (
                "G/mutex.scrape=true G/mutex.port=7 G/mutex.scheme=https G/mutex.path=@a/b?c",
                "shop  https://127.0.0.1:7/@a/b?c",
            ),
            ("G/block.scrape=true G/block.port_name=other G/cpu.scrape=true G/cpu.scheme=file", ""),
            (
                "P/scrape=true P/port=6060 P/application-name=cart G/cpu.scrape=false",
                "cart app http://127.0.0.1:6060/debug/pprof/heap",
            ),
            (
                "P/scrape=true P/profile-goroutines-enabled=true",
                "shop proxy http://127.0.0.1:81/debug/pprof/goroutine",
            ),
            ("P/profile-cpu-enabled=true", ""),
        ] {
            let written = annotations.replace("G/", "profiles.grafana.com/").replace("P/", "pyroscope.io/");
            let pairs: HashMap<_, _> = written.split(' ').filter_map(|pair| pair.split_once('=')).collect();
            let pod = json!({
                "metadata": {"name": "shop-0", "annotations": pairs, "labels": {"app.kubernetes.io/name": "shop"}},
                "spec": {"containers": containers},
                "status": {"phase": "Running", "podIP": "127.0.0.1"},
            });
            let describe = |(_, target): (Kind, Target)| {
                let [service, container] =
                    ["service_name", "container"].map(|name| target.labels.get(name).unwrap_or(""));
                format!("{service} {container} {}", target.url)
            };
            let found: String = targets(&context, &job, &pod).into_iter().map(describe).collect();
            assert_eq!(found, expected, "{annotations}");
        }
    }
}
