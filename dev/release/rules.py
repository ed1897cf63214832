#!/usr/bin/env python3
"""Usage: dev/release/rules.py BINARY sextant/tests/releases/COMMIT-rules.tar.gz

Gives a released binary a PrometheusRule that is written for that release, and records its data with the alerts.
The inputs come from recording rules, so they continue whenever the data is opened.
"""

import json
import subprocess
import sys
import time
from typing import Any

from programs import SECOND, START, TENANT, main, send

RULES = "/api/v1/rules"
INTERVAL_SECONDS = 10
# The inputs, the census and the rules each need an evaluation.
SETTLING_SECONDS = 5 * INTERVAL_SECONDS
DATABASE = {"job": "db", "instance": "1"}
INPUTS: list[tuple[str, dict[str, str]]] = [
    ("depth", {"cluster": "eu", "job": "queue"}),
    ("depth", {"cluster": "us", "job": "queue"}),
    ("lag", {"cluster": "eu", "exported_cluster": "orders"}),
    ("nodes", {"cluster": "search", **DATABASE}),
    ("nodes", {"cluster": "eu", **DATABASE}),
    ("sextant_series_origin", {"cluster": "eu", "own_cluster": "search", **DATABASE}),
]
CLUSTER, BOTH = "{{ $labels.cluster }}", "{{ $labels.cluster }} {{ $labels.exported_cluster }}"
# Each has an expression, and a template for a label and an annotation.
COMMON = [
    ('depth{cluster="eu"}', CLUSTER),
    ('depth{cluster="us"}', CLUSTER),
    ('depth{cluster=~"e.*"}', CLUSTER),
    ("sum(depth)", CLUSTER),
    ("depth + on (job) depth", CLUSTER),
    ("depth", "{{ $externalLabels.cluster }}"),
    ('lag{exported_cluster="orders"}', BOTH),
    ("lag", BOTH),
    ('sum by (cluster) (depth{cluster!=""}) # exported_cluster', CLUSTER),
]
FOR_RELEASE = {
    "0.3.0": [
        ('depth{cluster!=""} > 0', CLUSTER),
        ('depth{cluster=~".+"}', "{{ .Labels.cluster }}"),
        ('absent(depth{cluster!=""})', CLUSTER),
        ("absent(none)", CLUSTER),
        ("sum by (cluster) (depth)", '{{ index $labels "cluster" }}'),
        ("depth / on (cluster) group_left max by (cluster) (depth)", CLUSTER),
        ('label_replace(depth, "site", "in-$1", "cluster", "(.+)")', "{{ $labels.site }}"),
        ('label_join(depth, "id", "/", "cluster", "job")', "{{ $labels.id }}"),
        ('depth * on (cluster) label_replace(vector(1), "cluster", "eu", "", "")', CLUSTER),
        ("depth", '{{ query "depth" | first | label "cluster" }}'),
        ("depth", '{{ printf "depth{cluster=%q}" $labels.cluster | query | first | value }}'),
    ],
    "0.4.0": [
        ('depth{cluster=""}', "{{ $labels }}"),
        ("depth / ignoring (job) sum(depth)", "{{ $value }}"),
        ('nodes{cluster="search"}', CLUSTER),
        ('nodes{cluster!=""}', CLUSTER),
        ('nodes{cluster=""}', CLUSTER),
        ("sum(nodes)", "{{ $value }}"),
        ('absent(nodes{cluster="search"})', CLUSTER),
        ('lag{cluster="orders"}', CLUSTER),
        ('label_replace(depth, "cluster", "none", "cluster", "")', CLUSTER),
    ],
}


def group(name: str, rules: list[Any]) -> dict[str, Any]:
    return {"name": name, "interval": f"{INTERVAL_SECONDS}s", "rules": rules}


def outline(rule: dict[str, Any]) -> dict[str, Any]:
    alerts = [{key: alert[key] for key in ["labels", "annotations", "state"]} for alert in rule["alerts"]]
    return {"query": rule["query"], "health": rule["health"], "alerts": alerts}


def fill(url: str, release: str) -> dict[str, Any]:
    send(f"{url}/prometheus/config/v1/rules/inputs",
         group("inputs", [{"record": name, "expr": "vector(1)", "labels": labels} for name, labels in INPUTS]))
    rules = [{"alert": f"A{n}", "expr": expr, "labels": {"route": f"to-{text}"}, "annotations": {"summary": f"of {text}"}}
             for n, (expr, text) in enumerate(COMMON + FOR_RELEASE[release])]
    api, kind, names = "monitoring.coreos.com/v1", "PrometheusRule", {"namespace": "shop", "name": "rules", "uid": "1"}
    whole = {"apiVersion": api, "kind": kind, "metadata": names, "spec": {"groups": [group("alerts", rules)]}}
    send(f"{url}/api/v1/kubernetes/upload", {"cluster": "eu", "versions": [
        {"id": {"api_version": api, "kind": kind, **names}, "action": "listed", "resource_version": "1",
         "time": START * SECOND, "written": START * SECOND, "manager": "kubectl", "diff": [], "object": json.dumps(whole)}]})
    time.sleep(SETTLING_SECONDS)
    [found] = send(f"{url}{RULES}?rule_group[]=alerts")["data"]["groups"]
    assert all(rule["health"] == "ok" for rule in found["rules"]), found
    return {"rules": [[TENANT, RULES, {"rule_group[]": "alerts"}, {"groups": [{"rules": [outline(rule) for rule in found["rules"]]}]}]]}


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    version = subprocess.check_output([sys.argv[1], "--version"], text=True).split()[1]
    main(sys.argv[1], sys.argv[2], lambda url: fill(url, version))
