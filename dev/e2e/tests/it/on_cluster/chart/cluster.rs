//! A cluster with authentication, installed and operated under load with the commands of deploy/README.md.

use std::{collections::BTreeMap, fs, process::Command};

use serde_json::Value;
use sextant_e2e::Api;
use sextant_testkit::{
    eventually,
    kube::{self, Namespace, kube_up, kubectl, output},
    manual, needs,
};
use tempfile::TempDir;

use super::{ALERTING, CHART, IMAGE, Release, image, ledger::Ledger, shows_the_alert};

#[needs(cluster = "kubernetes", program = "strip")]
#[test]
fn a_cluster_keeps_every_row_while_it_is_operated_by_the_manual() {
    let release = install();
    let token =
        release.0.kubectl(&["get", "secret", "sextant-tokens", "--template={{base64decode .data.admin}}"]);
    let admin = |service| Api(release.url(service).replace("://", &format!("://admin:{token}@")));
    let (api, mut ledger) = (admin("query"), Ledger::default());
    ledger.start(admin("write"));
    ledger.check(&api);
    assert!(Api(release.url("query")).promql("ledger").unwrap_err().contains("error: 401"));
    shows_the_alert(&api);
    // It fails unless the queriers accept each other's certificates.
    eventually(|| {
        let plan = api.get("/api/v1/explain", &[("query", "sum(ledger)"), ("analyze", "true")])?;
        if plan.contains("DistributedExec") { Ok(()) } else { Err(plan) }
    });
    api.flush();
    assert!(fs::exists(kube::dir().join(format!("lib/s3/sextant/{}/tenants", release.0.0))).unwrap());
    let text = release.exec("deploy/sextant-querier", &["sextant", "status"]).unwrap();
    assert!(text.contains("distributor") && !text.contains("[::]"), "{text}");

    eventually(|| whole(&api, 5));
    let scale = section(&release, "Drain and scale").replace("1h", "3m");
    manual::run(&scale).unwrap();
    // Had they only been stopped, they would still be members.
    assert_eq!(eventually(|| status(&api))["members"].as_array().unwrap().len(), 3);
    ledger.check(&api);
    // The Job's command, for a pod that never started.
    let drain = ["sextant", "ingester", "drain", "sextant-ingester-9", "--wait", "--if-member"];
    release.exec("deploy/sextant-querier", &drain).unwrap();
    // The fourth returns with the volume that it left with.
    manual::run(&scale.replace("replicas=3", "replicas=4")).unwrap();
    let before = eventually(|| whole(&api, 4));
    ledger.check(&api);

    let replace = section(&release, "Replace a node");
    let are_replaced = |names: &[&str], before: &Members| {
        eventually(|| {
            let after = whole(&api, 4)?;
            let are_new = names.iter().all(|name| after[*name] != before[*name]);
            if are_new { Ok(after) } else { Err(format!("{names:?} are not replaced")) }
        })
    };
    manual::run(&replace).unwrap();
    let before = are_replaced(&["sextant-ingester-1"], &before);
    ledger.check(&api);

    // A recovery may give up what is not flushed. Three of four are a majority of every group.
    ledger.stop();
    api.flush();
    let lost = ["sextant-ingester-0", "sextant-ingester-1", "sextant-ingester-2"];
    let claims = lost.map(|name| format!("data-{name}")).join(" ");
    let replace = replace.replace("data-sextant-ingester-1", &claims);
    manual::run(&replace.replace("pod sextant-ingester-1", &format!("pod {}", lost.join(" ")))).unwrap();
    for name in lost {
        let pod = Api(format!("http://{name}.sextant-ingester.{}.svc:9009", release.0.0));
        eventually(|| release.exec(name, &["sextant", "--version"]).and_then(|_| pod.get("/healthz", &[])));
    }
    manual::run(&section(&release, "Recover a lost majority")).unwrap();
    are_replaced(&lost, &before);
    ledger.start(admin("write"));
    ledger.check(&api);
    shows_the_alert(&admin("ruler"));

    mistype_upgrades(&release);
    ledger.check(&api);
    ledger.stop();
}

fn section(release: &Release, heading: &str) -> String {
    manual::code("deploy/README.md", heading).replace("-n sextant", &format!("-n {}", release.0.0))
}

fn install() -> Release {
    let release = Release(Namespace::new("chart-cluster"));
    let namespace = &release.0.0;
    kubectl(&["label", "namespace", namespace, "pod-security.kubernetes.io/enforce=restricted"]);
    output(kube_up("s3").arg("sextant"), "").unwrap();
    certify_roles(&release);
    let flags = format!(
        "--wait -f {CHART}/ci/small-values.yaml --set-json='alerting={ALERTING}' \
         --set=ingester.replicas=5,ingester.minReadySeconds=0,ingester.resources.requests.cpu=50m \
         --set=clusterTls.enabled=true,ruler.enabled=true,querier.replicas=2,config.querier.distribute_samples=1"
    );
    let commands = section(&release, "Install a cluster")
        .replace("kubectl create namespace sextant", "")
        .replace("KEY_ID", "testbed")
        .replace("SECRET_KEY", "testbed-secret")
        .replace("bucket/prefix", &format!("sextant/{namespace}"))
        .replace(
            "registry.example.org/sextant",
            &format!("{IMAGE},image.tag={},image.pullPolicy=Never", image()),
        )
        .replace("--wait", &flags);
    manual::run(&commands).unwrap();
    release
}

/// Creates the secrets of `clusterTls` as deploy/README.md describes them: only ingesters have a host name.
fn certify_roles(release: &Release) {
    let dir = TempDir::new().unwrap();
    let openssl = |args: &str| {
        let new = "req -x509 -days 1 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256";
        output(Command::new("openssl").current_dir(&dir).args(new.split(' ')).args(args.split(' ')), "")
            .unwrap()
    };
    openssl("-subj /CN=ca -keyout ca.key -out ca.crt");
    let files =
        ["tls.crt", "tls.key", "ca.crt"].map(|f| format!("--from-file={}", dir.path().join(f).display()));
    for role in ["ingester", "distributor", "querier", "compactor", "ruler"] {
        let mut names = format!("URI:sextant://role/{role}");
        if role == "ingester" {
            names += &format!(",DNS:*.sextant-ingester.{}.svc.cluster.local", release.0.0);
        }
        openssl(&format!(
            "-subj /CN={role} -CA ca.crt -CAkey ca.key -keyout tls.key -out tls.crt \
             -addext basicConstraints=CA:FALSE -addext subjectAltName={names}"
        ));
        release.secret(&format!("sextant-{role}-cluster-tls"), &files.each_ref().map(String::as_str));
    }
}

fn status(api: &Api) -> Result<Value, String> {
    api.json("/api/v1/cluster/status", &[])
}

/// The ingesters' node ids, by name.
type Members = BTreeMap<String, Value>;

/// Succeeds if there are `count` ingesters, each holds replicas, and every group has all its voters.
fn whole(api: &Api, count: usize) -> Result<Members, String> {
    let status = status(api)?;
    let members = status["members"].as_array().unwrap();
    if members.len() != count
        || members.iter().any(|m| m["holds"] == 0)
        || status["redundancy"]["is_full"] != true
    {
        return Err(status.to_string());
    }
    Ok(members.iter().map(|m| (m["name"].as_str().unwrap().to_owned(), m["node"].clone())).collect())
}

fn mistype_upgrades(release: &Release) {
    let generations = "--output=jsonpath={range .items[*]}{.metadata.name}={.metadata.generation} {end}";
    let objects = || release.0.kubectl(&["get", "statefulsets,deployments,configmaps", generations]);
    let before = objects();
    for (values, key) in
        [("config.querier.timout=1m", "timout"), ("limits.defaults.retension=1d", "retension")]
    {
        release.upgrade(&format!("--set={values}")).unwrap_err();
        let log = release.0.kubectl(&["logs", "job/sextant-check", "--all-containers"]);
        assert!(log.contains(key), "{log}");
        assert_eq!(objects(), before);
    }

    // Without the check, the new pods fail while the old ones keep their file and serve.
    release.upgrade("--set=config.querier.timout=1m,configCheck.enabled=false").unwrap();
    eventually(|| {
        let messages = "--output=jsonpath={..terminated.message}";
        let said = release.0.kubectl(&[
            "get",
            "pods",
            "--selector=app.kubernetes.io/component=distributor",
            messages,
        ]);
        if said.contains("timout") { Ok(()) } else { Err(format!("the pods' status has {said:?}")) }
    });
    let config_map = release.0.kubectl(&[
        "get",
        "pod",
        "sextant-ingester-0",
        "--output=jsonpath={.spec.volumes[*].configMap.name}",
    ]);
    assert!(!release.0.kubectl(&["get", "configmap", &config_map, "--output=yaml"]).contains("timout"));
}
