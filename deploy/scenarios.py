"""The part of deploy/check that tests what values and the state of a cluster do to the rendered chart."""

import base64
import json
import re
import shutil
import threading
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import yaml

Object = dict[str, Any]
# Takes values, a chart and flags for `helm template`. Returns the objects by `Kind/name`.
Render = Callable[[Object, Path, list[str]], dict[str, Object]]
# A claim, and whether it holds.
Results = Iterator[tuple[str, bool]]

GROUPS = {
    "": ["ConfigMap", "Secret", "PersistentVolumeClaim", "Pod", "Service", "ServiceAccount"],
    "apps": ["DaemonSet", "Deployment", "StatefulSet"],
    "batch": ["Job"],
    "policy": ["PodDisruptionBudget"],
    "scheduling.k8s.io": ["PriorityClass"],
    "networking.k8s.io": ["NetworkPolicy"],
    "rbac.authorization.k8s.io": ["ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding"],
}
OF_CLUSTER = {"ClusterRole", "ClusterRoleBinding", "PriorityClass"}
KINDS = {f"{kind.lower()}s": kind for kinds in GROUPS.values() for kind in kinds}
KEY = "Secret/sextant-hash-key"
LIMITS = "ConfigMap/sextant-single-limits"
DRAIN = "Job/sextant-drain"
FILL = "Job/sextant-secrets"
STOP = "Job/sextant-upgrade"
CHECK = "Job/sextant-check"
MOVE = {"Job/sextant-copy", "Job/sextant-move"}


class Refused(Exception):
    """The chart did not render."""


def api_server(objects: dict[str, Object]) -> ThreadingHTTPServer:
    """Serves `objects` to Helm's `lookup`."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body: Object | None = None
            match self.path.partition("?")[0].split("/")[1:]:
                case ["version"]:
                    body = {"gitVersion": "v1.35.0", "major": "1", "minor": "35"}
                case ["api"]:
                    body = {"versions": ["v1"]}
                case ["apis"]:
                    body = {"groups": [{"name": g, "versions": [{"groupVersion": f"{g}/v1", "version": "v1"}]} for g in GROUPS if g]}
                case ["api" | "apis", *group, "v1"]:
                    kinds = GROUPS["".join(group)]
                    body = {"resources": [{"name": f"{k.lower()}s", "kind": k, "namespaced": k not in OF_CLUSTER} for k in kinds]}
                case [*_, "v1", "namespaces", _, plural]:
                    items = [o for o in objects.values() if o["kind"] == KINDS[plural]]
                    body = {"apiVersion": "v1", "kind": f"{KINDS[plural]}List", "items": items}
                case [*_, "v1", "namespaces", _, plural, name]:
                    body = objects.get(f"{KINDS[plural]}/{name}")
            self.send_response(200 if body else 404)
            self.send_header("Content-Type", "application/json")
            self.end_headers()
            self.wfile.write(json.dumps(body).encode())

        def log_message(self, format: str, *args: object) -> None:
            pass

    class Server(ThreadingHTTPServer):
        # Helm asks for all API groups at once. Beyond the default of 5, a connection waits a second for its retry.
        request_queue_size = 64

    server = Server(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server


def online(server: ThreadingHTTPServer, is_upgrade: bool) -> list[str]:
    """The flags with which Helm looks objects up in `server`."""
    address = f"http://127.0.0.1:{server.server_port}"
    return ["--dry-run=server", f"--kube-apiserver={address}", f"--is-upgrade={is_upgrade}", "--disable-openapi-validation"]


def discarded(objects: dict[str, Object]) -> tuple[set[str], int, bool]:
    """The tables that expire, how many agents trim, and whether host metrics have a pod."""
    limits = yaml.safe_load(objects[LIMITS]["data"]["limits.yaml"])
    tables = {table for table, period in limits["defaults"]["table_retention"].items() if period == "15d"}
    return tables, str(objects).count("'SEXTANT_AGENT_SCRAPE_TRIM'"), "'SEXTANT_AGENT_HOST_POD'" in str(objects)


def upgrades(render: Render, chart: Path, reused: Path, tables: set[str]) -> Results:
    """`reused` is the chart with the defaults of an earlier release, as `--reuse-values` renders it."""
    cluster: dict[str, Object] = {}
    server = api_server(cluster)

    def apply(values: Object, source: Path = chart, is_upgrade: bool = True) -> tuple[set[str], int, bool]:
        objects = render(values, source, online(server, is_upgrade))
        cluster.clear()
        cluster.update(objects)
        return discarded(objects)

    def refusal(remembered: Object, values: Object) -> str:
        """Why the upgrade of a release whose ConfigMap remembers these choices fails, or nothing."""
        metadata = {"name": "sextant-data-defaults"}
        cluster["ConfigMap/sextant-data-defaults"] = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": remembered}
        try:
            apply(values)
        except Refused as error:
            return str(error)
        return ""

    default = (tables, 2, True)
    yield "an install expires every table, trims, and labels host metrics", apply({}, is_upgrade=False) == default
    key = cluster[KEY]["data"]
    yield "an upgrade does the same", apply({}) == apply({}, reused) == default and cluster[KEY]["data"] == key
    for value in ("auto", True):
        values = {"single": {"expireAllTables": value}, "agents": {"trimMetrics": value, "hostPodLabels": value}}
        yield f"{value} is the default, also for the removed values", apply(values) == default
    yield "an agent's own setting wins", apply({"agents": {"config": {"agent.scrape.trim": False}}}) == (tables, 0, True)
    kept = {
        "limits": {"defaults": {"table_retention": {table: "0s" for table in tables - {"spans"}}}},
        "agents": {"trimMetrics": False, "node": {"config": {"agent": {"host_pod": ""}}}},
    }
    yield "what the refusals advise turns each off", apply(kept) == ({"spans"}, 0, False)

    advice = {"expireAllTables": "table_retention", "trimMetrics": "set agents.trimMetrics=false", "hostPodLabels": "agent.host_pod"}
    for name, replacement in advice.items():
        error = refusal({name: "false"}, {})
        yield f"a remembered {name}=false stops the upgrade", replacement in error and "delete configmap sextant-data-defaults" in error
    yield "remembered defaults do not", refusal(dict.fromkeys(advice, "true"), {}) == ""
    yield "nor does a choice that the values repeat", refusal({"trimMetrics": "false"}, {"agents": {"trimMetrics": False}}) == ""

    apply({})
    cluster[LIMITS]["metadata"]["annotations"] = {"meta.helm.sh/release-name": "sextant"}
    cluster["Pod/single"] = {"apiVersion": "v1", "kind": "Pod", "spec": cluster["StatefulSet/sextant-single"]["spec"]["template"]["spec"]}
    yield "limits change while a pod mounts them", apply({"single": {"retention": "30d"}})[0] == set()
    server.shutdown()

    offline = render({}, chart, [])
    yield "a rendering has the same defaults", discarded(offline) == discarded(render({}, chart, ["--is-upgrade"])) == default
    yield "an older pod does not get these limits", "ConfigMap/sextant-limits" not in offline
    confirmed = render({"objectStore": "s3://b", "agents": {"enabled": True}, "upgrade": {"confirmRules": True}}, reused, [])
    roles = {name.rpartition("-")[2] for name, o in confirmed.items() if "SEXTANT_UPGRADE_CONFIRM_RULES" in str(o)} - {"check"}
    yield "each role of the backend gets a confirmation", roles == {"ingester", "distributor", "querier", "ruler", "compactor"}
    yield "there is none by default", "CONFIRM_RULES" not in str(offline)
    yield "a volume has a retention by size", "RETENTION_SIZE', 'value': 'auto'" in str(offline)
    yield "a bucket has none", "RETENTION_SIZE" not in str(render({"backend": "single", "objectStore": "s3://b"}, chart, []))
    yield "renderings are equal", offline == render({}, chart, []) == render({}, reused, [])
    yield "the agent makes their key", "data" not in offline[KEY] and "hash_key_secret: sextant/sextant-hash-key" in str(offline)


def credentials(render: Render, chart: Path, reused: Path) -> Results:
    cluster: dict[str, Object] = {}
    server = api_server(cluster)

    def tokens(auth: Object, source: Path = chart) -> Object:
        cluster.update(render({"auth": auth}, source, online(server, is_upgrade=True)))
        return dict(cluster["Secret/sextant-tokens"]["data"])

    first = tokens({}, reused)
    yield "the defaults make three different tokens", set(first) == {"admin", "agents", "metrics"} and len(set(first.values())) == 3
    more = tokens({"clusters": ["b"], "credentials": [{"name": "grafana", "rights": ["read"]}]})
    yield "an upgrade keeps them and adds others", more | first == more and set(more) - set(first) == {"agents-b", "grafana"}
    file = base64.b64decode(cluster["Secret/sextant-credentials"]["data"]["auth.yaml"]).decode()
    yield "agents write only their own cluster", re.findall(r"rights:\s+- write\s+scope:\s+- cluster: (\w+)", file) == ["default", "b"]
    node = json.dumps(cluster["DaemonSet/sextant-node-agent"]["spec"]["template"]["spec"]["volumes"])
    yield "node agents get no other token", re.findall(r'"key": "(\w+)"', node) == ["agents"]
    yield "a removed credential loses its token", tokens({}) == first
    yield "Helm needs no Job for that", FILL not in cluster
    server.shutdown()

    def is_protected(values: Object) -> bool:
        return "file: /etc/sextant/auth/auth.yaml" in str(render(values, chart, []))

    yield "a single process and a cluster require credentials", is_protected({}) and is_protected({"objectStore": "s3://a"})
    yield "auth.enabled=false wins", not is_protected({"auth": {"enabled": False}})
    yield "so does a file of your own", "sextant-tokens" not in str(render({"config": {"auth.file": "/own/auth.yaml"}}, chart, []))
    yield "the plain manifests require them", "auth.yaml" in (chart.parents[1] / "kubernetes" / "sextant.yaml").read_text()
    offline = render({"auth": {"clusters": ["b"]}}, chart, [])
    (filler,) = offline[FILL]["spec"]["template"]["spec"]["containers"]
    is_filled = filler["args"][2:] == ["sextant-tokens", "admin", "metrics", "agents", "agents-b"]
    yield "without a lookup, a Job makes the tokens", is_filled and "data" not in offline["Secret/sextant-tokens"]
    for config, tenant in [({}, "shop"), ({"multi_tenancy": True}, "shop"), ({"multi_tenancy": False}, "anonymous")]:
        secret = render({"agents": {"tenant": "shop"}, "config": config}, chart, [])["Secret/sextant-credentials"]
        entries = yaml.safe_load(base64.b64decode(secret["data"]["auth.yaml"]))["credentials"]
        yield f"with {config}, the agents' token is for {tenant}", [e["tenants"] for e in entries if e["name"] == "agents"] == [[tenant]]
    for variables, wanted in [([], "shop"), ([{"name": "SEXTANT_MULTI_TENANCY", "value": "false"}], None)]:
        objects = render({"agents": {"tenant": "shop"}, "extraEnv": variables}, chart, [])
        (settings,) = [o["data"]["sextant.yaml"] for name, o in objects.items() if name.startswith("ConfigMap/sextant-backend-")]
        yield f"with {variables}, rule files have the tenant {wanted}", yaml.safe_load(settings)["ruler"].get("tenant") == wanted

    values = {"auth": {"enabled": True, "tokenSecret": "own"}, "objectStore": "s3://a", "agents": {"enabled": True}}
    own = render(values, chart, [])
    yield "renderings with given tokens are equal", own == render(values, chart, []) and "sextant-tokens" not in str(own)

    size, timeout = (f"nginx.ingress.kubernetes.io/proxy-{key}" for key in ["body-size", "read-timeout"])
    exposed = render({"auth": {"enabled": True}, "ingress": {"enabled": True, "host": "a", "annotations": {timeout: "9"}}}, chart, [])
    annotations = exposed["Ingress/sextant-http"]["metadata"]["annotations"]
    yield "an Ingress takes large writes, and given annotations win", (annotations[size], annotations[timeout]) == ("64m", "9")


def cluster_key(render: Render, chart: Path, reused: Path) -> Results:
    cluster: dict[str, Object] = {}
    server = api_server(cluster)
    values: Object = {"objectStore": "s3://a", "agents": {"enabled": True}}
    secret, policy = "Secret/sextant-cluster-key", "NetworkPolicy/sextant-ingester"

    def holders(objects: dict[str, Object]) -> set[str]:
        workloads = [o for o in objects.values() if o["kind"] in GROUPS["apps"] and "sextant-cluster-key" in str(o)]
        return {o["metadata"]["name"].removeprefix("sextant-") for o in workloads}

    cluster.update(render(values, chart, online(server, is_upgrade=False)))
    yield "every role gets the key, and no agent", holders(cluster) == {"ingester", "distributor", "querier", "ruler", "compactor"}
    yield "that needs no network policy", not any(name.startswith("NetworkPolicy/") for name in cluster)
    ours = {"name": "sextant-ingester", "annotations": {"meta.helm.sh/release-name": "sextant"}}
    cluster[policy] = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": ours, "spec": {"podSelector": {}}}
    cluster["Pod/a"] = {"apiVersion": "v1", "kind": "Pod"} | cluster["Deployment/sextant-distributor"]["spec"]["template"]
    upgraded = render(values, reused, online(server, is_upgrade=True))
    yield "an upgrade keeps the key, and removes the earlier policies", upgraded[secret] == cluster[secret] and policy not in upgraded
    cluster["Pod/b"] = cluster["Pod/a"] | {"spec": {"containers": []}}
    yield "they stay while a pod has no key", policy in render(values, reused, online(server, is_upgrade=True))
    server.shutdown()

    offline = render(values | {"auth": {"enabled": False}}, chart, [])
    (filler,) = offline[FILL]["spec"]["template"]["spec"]["containers"]
    yield "without a lookup, a Job makes the key", filler["args"][2:] == ["sextant-cluster-key", "key"] and "data" not in offline[secret]
    own = {"extraEnv": [{"name": "SEXTANT_CLUSTER_KEY", "valueFrom": {"secretKeyRef": {"name": "own", "key": "a"}}}]}
    for more in (own, {"clusterTls": {"enabled": True}}):
        yield f"{more} replaces it", "sextant-cluster-key" not in str(render(values | more, chart, []))


def advice_of_job(rendered: dict[str, Object], cluster: dict[str, Object]) -> str:
    """What the Job that stops an upgrade prints, with the variables that the kubelet would give it."""
    job, advice = rendered.get(STOP), ""
    services = [o["metadata"]["name"] for o in cluster.values() if o["kind"] == "Service"]
    for container in job["spec"]["template"]["spec"]["containers"] if job else []:
        variables = {f"{name.upper().replace('-', '_')}_SERVICE_HOST" for name in services}
        for variable in container.get("env", []):
            source = variable["valueFrom"]["configMapKeyRef"]
            if source["key"] in cluster.get(f"ConfigMap/{source['name']}", {}).get("data", {}):
                variables.add(variable["name"])
        _, installed, in_effect, text = container["args"]
        advice += text if installed in variables and in_effect not in variables else ""
    return advice


def moves(render: Render, chart: Path) -> Results:
    """Changes of the backend, by Helm and by Argo CD."""
    cluster: dict[str, Object] = {}
    server = api_server(cluster)

    def install(values: Object) -> None:
        cluster.clear()
        cluster.update(render(values, chart, online(server, is_upgrade=False)))

    def upgraded(values: Object) -> dict[str, Object]:
        return render(values, chart, online(server, is_upgrade=True))

    def refusal(values: Object) -> str:
        try:
            upgraded(values)
        except Refused as error:
            return str(error)
        return ""

    def is_refused(values: Object, reason: str = "leave its data behind") -> bool:
        return reason in refusal(values) and reason in advice_of_job(render(values, chart, []), cluster)

    def is_accepted(values: Object) -> bool:
        return not refusal(values) and not advice_of_job(render(values, chart, []), cluster)

    pilot: Object = {"single": {"retention": "30d", "service": {"type": "LoadBalancer"}}}
    bucket: Object = {"objectStore": "s3://a"}
    install(pilot)
    yield "a bucket alone strands a single process' data", is_refused(pilot | bucket)
    yield "also if the process stays", is_refused(bucket | {"backend": "single"})
    yield "so does a backend elsewhere", is_refused({"agents": {"url": "http://a", "clusterName": "a"}})
    yield "a move that has not run is not done", is_refused(bucket | {"move": "done"})
    moving = pilot | bucket | {"move": True}
    moved = upgraded(moving)
    yield "a move runs both Jobs", is_accepted(moving) and moved.keys() >= MOVE
    yield "it restarts no agent", all(moved[name] == cluster[name] for name in ["DaemonSet/sextant-node-agent", "Deployment/sextant-cluster-agent"])
    yield "it keeps the retention", moved["ConfigMap/sextant-limits"]["data"] == cluster[LIMITS]["data"]
    yield "and the load balancers", {moved[f"Service/sextant-{name}"]["spec"]["type"] for name in ["query", "write"]} == {"LoadBalancer"}
    cluster.update(moved)
    yield "it is repeated while the single process exists", upgraded(moving).keys() >= MOVE
    del cluster["StatefulSet/sextant-single"]
    yield "and then no more", is_accepted(moving) and not upgraded(moving).keys() & MOVE
    yield "`done` runs no Job under Argo CD", is_accepted(moving | {"move": "done"}) and not render(moving | {"move": "done"}, chart, []).keys() & MOVE
    yield "values that lose `move` stop", is_refused(pilot | bucket, "keeps the agents")
    yield "unless they state what it kept", is_accepted(bucket | {"agents": {"enabled": True}, "limits": {"defaults": {"retention": "1y"}}})
    install(bucket | {"ebpf": {"tracing": True}})
    yield "agents do not vanish with another value", "remove the agents" in refusal(bucket)
    install(bucket)
    yield "a cluster keeps its bucket", is_refused({"objectStore": "s3://b"}) and is_accepted({"objectStore": "s3://a/"})
    yield "and does not become a single process", is_refused(bucket | {"backend": "single"})
    install(bucket | {"backend": "single"})
    yield "a single process on a bucket has unflushed rows", is_refused(bucket)
    yield "its move adds no retention and no agents", is_refused(bucket | {"move": True}, "would add")
    stated = bucket | {"move": True, "single": {"retention": ""}, "agents": {"enabled": False}}
    yield "once both are stated", is_accepted(stated) and upgraded(stated).keys() >= MOVE and "retention" not in str(upgraded(stated).get(LIMITS))

    monitor: Object = {"backend": "single", "serviceMonitor": {"enabled": True}} | bucket
    yield "a ServiceMonitor needs its definition", "ServiceMonitor/sextant" in render(monitor, chart, []).keys() - upgraded(monitor).keys()
    for source, wanted in [("auto", "ScheduleAnyway"), ("label", "DoNotSchedule")]:
        ingesters = render(bucket | {"zones": {"from": source}}, chart, [])["StatefulSet/sextant-ingester"]
        yield f"zones from {source} are {wanted}", ingesters["spec"]["template"]["spec"]["topologySpreadConstraints"][0]["whenUnsatisfiable"] == wanted
    policy: Object = bucket | {"networkPolicy": {"enabled": True, "writersFrom": [{"podSelector": {}}]}}
    yield "only queriers without credentials are read-only", ["read_only" in str(render(policy | {"auth": {"enabled": has}}, chart, [])) for has in [False, True]] == [True, False]
    secret = {"alerting": {"alertmanager": {"config": "hidden"}}}
    yield "the check gets the routes, but not as plain text", "hidden" not in str(render(secret, chart, [])) and "alertmanager.yml" in str(render(secret, chart, [])[CHECK])
    server.shutdown()


def stops(render: Render, chart: Path, directory: Path) -> Results:
    """Upgrades that would give a running release credentials or tenants."""
    cluster: dict[str, Object] = {}
    server = api_server(cluster)
    both = {"auth.enabled", "config.multi_tenancy"}
    kept: Object = {"auth": {"enabled": False}, "config": {"multi_tenancy": False}}

    def install(values: Object, is_earlier: bool = False) -> None:
        cluster.clear()
        cluster.update(render(values, chart, online(server, is_upgrade=False)))
        if is_earlier:
            del cluster["ConfigMap/sextant-defaults"]

    def named(text: str) -> set[str]:
        return {value for value in both if f"{value}=false" in text}

    def by_helm(values: Object, source: Path = chart) -> set[str] | None:
        """The values that the refusal asks for, if there is one."""
        try:
            render(values, source, online(server, is_upgrade=True))
        except Refused as error:
            return named(str(error))
        return None

    def by_job(values: Object) -> set[str]:
        """The same for Argo CD, with the variables that the kubelet would give the Job."""
        return named(advice_of_job(render(values, chart, []), cluster))

    def asks(values: Object, wanted: set[str]) -> bool:
        return by_helm(values) == (wanted or None) and by_job(values) == wanted

    yield "a new installation states nothing", asks({}, set())
    install({})
    yield "nor do its upgrades", asks({}, set())
    yield "the chart never states multi_tenancy", "multi_tenancy" not in str(cluster).lower()
    yield "the backend is told that credentials are unstated", "unstated_auth: true" in str(cluster)
    install(kept)
    yield "stated ones are no reason to stop it", "unstated_auth" not in str(cluster)
    yield "values that lose auth.enabled=false stop", asks({}, {"auth.enabled"})
    install(kept | {"objectStore": "s3://a"}, is_earlier=True)
    yield "an earlier cluster states both", asks({"objectStore": "s3://a"}, both)
    install(kept, is_earlier=True)
    yield "so does an earlier single process", asks({}, both)
    yield "one of them is not enough", asks({"auth": {"enabled": True}}, {"config.multi_tenancy"})
    yield "a variable states a setting too", asks({"extraEnv": [{"name": "SEXTANT_MULTI_TENANCY", "value": "true"}]}, {"auth.enabled"})
    yield "false wins", asks(kept, set())
    earlier = shutil.copytree(chart, directory / "earlier")
    (earlier / "values.yaml").write_text((chart / "values.yaml").read_text().replace("keep.\n  enabled: auto", "keep.\n  enabled: false"))
    yield "--reuse-values stops for tenants", by_helm({}, earlier) == {"config.multi_tenancy"}

    def checks_record(values: Object) -> bool:
        """Whether a Job asks Helm's record of the new revision if auth.enabled was stated."""
        job = str(render(values, earlier, online(server, is_upgrade=True)).get(STOP))
        return all(part in job for part in ["require-stated", "/auth/enabled", "auth.enabled=false", "sh.helm.release.v1.sextant.v1"])

    # `helm template` renders the first revision.
    previous = "sh.helm.release.v1.sextant.v0"
    record = {f"Secret/{previous}": {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": previous}}}
    cluster.update(record)
    tenants: Object = {"config": {"multi_tenancy": False}}
    yield "and for credentials, unless they were stated", checks_record(tenants)
    yield "credentials need no such check", not checks_record(tenants | {"auth": {"enabled": True}})
    install(kept)
    cluster.update(record)
    yield "nor do later upgrades", not checks_record(tenants)
    server.shutdown()


def renames(render: Render, chart: Path, reused: Path) -> Results:
    cluster: dict[str, Object] = {}
    server = api_server(cluster)

    def upgrade(name: str, auth: Object | None = None) -> tuple[str, list[str]]:
        """The key of the agents' token, and the clusters that it may write. Afterwards, all pods run the new revision."""
        objects = render({"auth": {"enabled": True} | (auth or {}), "agents": {"clusterName": name}}, reused, online(server, is_upgrade=True))
        cluster.clear()
        cluster.update(objects)
        for o in objects.values():
            if o["kind"] == "ConfigMap":
                o["metadata"]["annotations"] = {"meta.helm.sh/release-name": "sextant"}
        pod = objects["DaemonSet/sextant-node-agent"]["spec"]["template"]["spec"]
        cluster["Pod/agent"] = {"apiVersion": "v1", "kind": "Pod", "spec": pod}
        (key,) = re.findall(r'"key": "([\w.]+)"', json.dumps(pod["volumes"]))
        file = yaml.safe_load(base64.b64decode(objects["Secret/sextant-credentials"]["data"]["auth.yaml"]))
        scopes = {entry["name"]: entry.get("scope") for entry in file["credentials"]}
        return key, [part["cluster"] for part in scopes[key] if part in scopes["agents"]]

    yield "an upgrade without a rename adds no name", upgrade("") == upgrade("default") == ("agents", ["default"])
    tokens = cluster["Secret/sextant-tokens"]["data"]
    key, names = upgrade("production")
    yield "after a rename, the agents may deliver their buffers", names == ["production", "default"]
    now = cluster["Secret/sextant-tokens"]["data"]
    yield "they get a token that the backend does not know yet, and the others stay", set(now) - set(tokens) == {key} and now | tokens == now
    yield "that lasts for another upgrade", [upgrade("production") for _ in "ab"] == [(key, names), ("agents", ["production"])]
    yield "your own tokens need no new key", upgrade("eu", {"tokenSecret": "own"}) == ("agents", ["eu", "production"])
    cluster.clear()
    yield "a value lists names where there is no lookup", upgrade("eu", {"agentClusters": ["eu", "us"]}) == ("agents", ["eu", "us"])
    server.shutdown()
    example = yaml.safe_load((chart.parents[1] / "examples" / "alerting.yaml").read_text())
    yield "the example of alerting renames nothing", "clusterName" not in example["agents"]


def nodes(render: Render, chart: Path, reused: Path) -> Results:
    def pods(values: Object, source: Path = chart) -> dict[str, Object]:
        workloads = [o for o in render(values, source, []).values() if o["kind"] in GROUPS["apps"]]
        return {o["metadata"]["name"].removeprefix("sextant-"): o["spec"]["template"]["spec"] | o["spec"] for o in workloads}

    agent = pods({})["cluster-agent"]
    (spread,) = agent["topologySpreadConstraints"]
    is_apart = (spread["whenUnsatisfiable"], spread["nodeTaintsPolicy"]) == ("DoNotSchedule", "Honor") and "affinity" not in agent
    yield "two cluster agents share a node only if no other is usable", agent["replicas"] == 2 and is_apart
    longer = {"key": "node.kubernetes.io/unreachable", "operator": "Exists", "tolerationSeconds": 600}
    for given, waits in [(longer, [600, 30]), ({"operator": "Exists"}, [None]), ({"operator": "Exists", "effect": "NoSchedule"}, [None, 30, 30])]:
        tolerations = pods({"agents": {"cluster": {"tolerations": [given]}}})["cluster-agent"]["tolerations"]
        yield f"the toleration {given} gives waits of {waits}", [t.get("tolerationSeconds") for t in tolerations] == waits
    own = {"priorityClassName": "own"}
    for agents, count in [({"node": own}, 1), ({"node": own, "cluster": own}, 0), ({"createPriorityClass": False}, 0)]:
        text = str(render({"agents": agents}, reused, []))
        yield f"{agents} leaves the chart's class to {count} agents", text.count("'agents.sextant.sextant'") == 2 * count

    url = "https://heartbeat.example.org/hunter2"
    objects = render({"alerting": {"heartbeatUrl": url}}, reused, [])
    is_hidden = "hunter2" not in str(objects) and base64.b64decode(objects["Secret/sextant-heartbeat"]["data"]["url"]).decode() == url
    yield "the heartbeat's URL is only in a Secret", is_hidden and "SEXTANT_RULER_HEARTBEAT_URL_FILE" in str(objects)
    roles = pods({"objectStore": "s3://a", "alerting": {"heartbeatSecret": {"name": "my-beat"}}}, reused)
    yield "only rulers mount your own", [role for role, pod in roles.items() if "my-beat" in str(pod)] == ["ruler"]

    requests = [pod["containers"][0]["resources"]["requests"] for pod in roles.values() for _ in range(pod["replicas"])]
    cpus = sum(float(r["cpu"].replace("m", "e-3")) for r in requests)
    gibibytes = sum(int(r["memory"][:-2]) / {"Mi": 1024, "Gi": 1}[r["memory"][-2:]] for r in requests)
    yield "the README states a cluster's requests", f"{cpus:g} CPUs and {gibibytes:g} GiB" in (chart.parents[1] / "README.md").read_text()


def scaling(render: Render, chart: Path, reused: Path) -> Results:
    cluster: dict[str, Object] = {}
    server = api_server(cluster)

    def sized(replicas: int, zones: str = "") -> Object:
        placement = {"from": "names", "names": list(zones)} if zones else {}
        return {"objectStore": "s3://a", "ingester": {"replicas": replicas}, "zones": placement}

    def install(values: Object, *unready: str) -> None:
        cluster.clear()
        cluster.update(render(values, chart, []) | render(values | {"fullnameOverride": "another"}, chart, []))
        sets = [o for o in cluster.values() if o["kind"] == "StatefulSet"]
        for name in (f"{s['metadata']['name']}-{n}" for s in sets for n in range(s["spec"]["replicas"])):
            status = {"conditions": [{"type": "Ready", "status": str(not name.endswith(unready))}]}
            cluster[f"Pod/{name}"] = {"apiVersion": "v1", "kind": "Pod", "spec": {}, "status": status}

    def job(values: Object) -> Object:
        objects = render(values, reused, online(server, is_upgrade=True))
        return objects[DRAIN]["spec"]["template"]["spec"] if DRAIN in objects else {"containers": []}

    def drained(values: Object) -> str:
        try:
            return " ".join(c["args"][2].removeprefix("sextant-ingester-") for c in job(values)["containers"])
        except Refused as error:
            return str(error)

    install(sized(6), "5")
    yield "an upgrade drains just those that it removes", [drained(sized(n)) for n in (3, 6, 7)] == ["3 4 5", "", ""]
    yield "it does not replace all ingesters at once", "keeps 0 ingesters" in drained(sized(6, "abc"))
    own = {"auth": {"secret": "own"}}
    yield "without a token, they are drained by hand", drained(sized(5) | own) == "" and "adminTokenKey" in drained(sized(4) | own)
    pod = job(sized(5) | {"auth": {"secret": "own", "adminTokenKey": "t"}, "tls": {"secret": "pair", "caKey": "ca"}})
    (container,) = pod["containers"]
    mounts = {m["name"]: m["mountPath"] for m in container["volumeMounts"]}
    files = {f"{mounts[v['name']]}/{i['path']}": v["secret"]["secretName"] for v in pod["volumes"] for i in v["secret"]["items"]}
    env = {e["name"]: e["value"] for e in container["env"]}
    yield "the Job gets the token and the CA only", files == {env["SEXTANT_TOKEN_FILE"]: "own", env["SEXTANT_CA_FILE"]: "pair"}
    install(sized(6, "abc"))
    yield "each zone is scaled down", drained(sized(3, "abc")) == "a-1 b-1 c-1"
    yield "a removed zone is drained", drained(sized(6, "abd")) == "c-0 c-1"
    install(sized(3, "abc"), "c-0")
    yield "a lost zone does not hold up its replacement", drained(sized(3, "abd")) == ""
    server.shutdown()


def platforms(render: Render, chart: Path, directory: Path) -> Results:
    required = "requiredDuringSchedulingIgnoredDuringExecution"
    pools = [{"matchExpressions": [{"key": pool, "operator": "Exists"}]} for pool in "ab"]
    node = {
        "affinity": {"nodeAffinity": {required: {"nodeSelectorTerms": pools}}},
        "appArmorProfile": {"type": "Unconfined"},
        "securityContext": {"privileged": True, "readOnlyRootFilesystem": False, "capabilities": {"add": ["KILL"]}},
    }
    values = {"agents": {"node": node, "redact": {"keepNames": ["a", "b"]}}, "ebpf": {"profiling": True, "sysAdmin": True}}
    objects = render(values, chart, [])
    pod = objects["DaemonSet/sextant-node-agent"]["spec"]["template"]["spec"]
    keys = [[e["key"] for e in term["matchExpressions"]] for term in pod["affinity"]["nodeAffinity"][required]["nodeSelectorTerms"]]
    yield "each affinity term excludes Fargate", keys == [[pool, "eks.amazonaws.com/compute-type", "type"] for pool in "ab"]
    context = dict(pod["containers"][0]["securityContext"])
    yield "capabilities add up", {"BPF", "SYS_ADMIN", "KILL"} <= set(context.pop("capabilities")["add"])
    merged = {"privileged": True, "readOnlyRootFilesystem": False, "appArmorProfile": {"type": "Unconfined"}}
    yield "the security context is merged", context == merged
    files = "".join(o.get("data", {}).get("sextant.yaml", "") for o in objects.values())
    yield "both agents and the backend get redaction patterns", len(re.findall(r"keep_names: \|\s+a\s+b\n", files)) == 3

    tracer = render({"ebpf": {"tracing": True}}, chart, [])["DaemonSet/sextant-node-agent"]["spec"]["template"]["spec"]["containers"][0]
    yield "TLS tracing may take leases", "LEASE" in tracer["securityContext"]["capabilities"]["add"]

    variable = {"name": "SEXTANT_AGENT_LOGS_JOURNAL_UNITS", "value": "kubelet,k3s,k3s-agent"}
    yield "agents collect the kubelet's journal", variable in tracer["env"]

    parent = directory / "parent"
    shutil.copytree(chart, parent / "charts" / "sextant")
    dependency = {"name": "sextant", "version": "*", "condition": "sextant.enabled"}
    (parent / "Chart.yaml").write_text(json.dumps({"apiVersion": "v2", "name": "parent", "version": "1.0.0", "dependencies": [dependency]}))
    yield "it renders as a dependency", render({"sextant": values | {"enabled": True}}, parent, []) == objects
