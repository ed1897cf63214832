#!/usr/bin/env python3
"""Usage: dev/release/programs.py BINARY sextant/tests/releases/COMMIT-programs.tar.gz

Fills a new installation of a released binary, and records its data with its answers to SQL statements and to every MCP tool.
"""

import contextlib
import json
import os
import socket
import subprocess
import sys
import tarfile
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

TENANT = "alpha"
END = 1_790_001_600
START = END - 3600
SECOND = 10**9
WAIT_SECONDS = 120
MCP, SQL, DIAGNOSIS = "/api/mcp", "/api/v1/sql", "/api/v1/diagnosis"
NAMESPACES = ["bank", "mail", "shop"]
RANGE = {"start": START, "end": END}
# As in sextant/tests/it/releases/server.rs.
FLAGS = ["--multi-tenancy", "--http.admin-api", "--ingester.shards=3", "--ruler.builtin-rules=off", "--agent.host-metrics=false",
         "--log.level=warn", *(f"--{name}.listen=off" for name in ["grpc", "otlp.grpc", "otlp.http", "postgres"])]

NUMBERS = "(VALUES (1), (2), (3)) t(m)"
TIME = "(SELECT to_timestamp(2641.5) t)"
STATEMENTS = [
    r"SELECT regexp_replace('web-7d9f-x2', '^(\w+)-.*', '$1') AS name",
    f"SELECT sum(m), sum(m) / 4 FROM {NUMBERS}",
    r"SELECT regexp_replace('ab', '(b)', '\1$')",
    "SELECT cast(599 / 100.0 AS int)",
    "SELECT 6 ^ 3, 2 * 3 ^ 2",
    f"SELECT extract(minute FROM t) / 15, extract(second FROM t) FROM {TIME}",
    f"SELECT t::text, concat(t, '') FROM {TIME}",
    f"SELECT to_char(t, '%H') FROM {TIME}",
    f"SELECT t AT TIME ZONE 'Europe/Berlin' AS z FROM {TIME}",
    "SELECT date '2026-01-01' + interval '1 day'",
    "SELECT (interval '90 minutes')::text",
    "SELECT 'abc' SIMILAR TO 'b'",
    f"SELECT -m AS m, rank() OVER (ORDER BY m) / 2 AS r FROM {NUMBERS} ORDER BY m + 0",
    "SELECT a.k, b.k, -x AS x FROM (VALUES (1, 1), (2, 2)) a(k, x) JOIN (VALUES (1), (2)) b(k) USING (k) ORDER BY x + 1",
    f"SELECT {', '.join(f'm * {n} AS a{n}' for n in range(34))} FROM {NUMBERS} ORDER BY {', '.join(f'-a{n}' for n in range(34))}",
    "SELECT extract(minute FROM time) / 15 AS quarter, count(*) FROM logs GROUP BY 1 ORDER BY 1",
    "SELECT pod, cast(max(value) AS int) AS top, max(time)::text AS last FROM samples WHERE name = 'depth' GROUP BY 1 ORDER BY 1",
    "SELECT time, line, labels FROM logs ORDER BY time",
    "SELECT name, object->'data'->>'size' AS size FROM resources WHERE kind = 'ConfigMap' ORDER BY time",
]

# Short results, long ones, and those that are cut by their limit or their size.
QUERIES: list[tuple[str, dict[str, Any]]] = [
    *(("promql", {"query": query, "time": END})
      for query in ["1.23456789", 'depth{pod="p00"}', 'depth{pod=~"p[0-3]."}', "depth", "sort_desc(depth)"]),
    ("promql", {"query": "depth", **RANGE}),
    ("promql", {"query": 'depth{pod=~"p0[0-4]"}', "step": "5s", **RANGE}),
    *(("logql", {"query": '{app="web"}', "limit": limit, **RANGE}) for limit in [3, 45, 1000]),
    ("logql", {"query": 'sum by (namespace) (rate({app="web"}[21m]))', **RANGE}),
    *(("traceql", {"query": "{ }", "limit": limit, **RANGE}) for limit in [2, 1000]),
    ("traceql", {"query": "{ status = error } | select(name, statusMessage)", **RANGE}),
    ("traceql", {"query": "{ } | rate() by (name)", **RANGE}),
]
CALLS: list[tuple[str, dict[str, Any]]] = [
    *QUERIES,
    *((tool, {**arguments, "detail": "full"}) for tool, arguments in QUERIES),
    *(("trace", {"trace_id": f"{trace:032x}"}) for trace in [1, 2]),
    *(("sql", {"query": statement}) for statement in STATEMENTS),
    ("alerts", {}),
    ("alerts", {"namespace": "shop"}),
    ("changes", {"namespace": "shop", "time": END}),
    ("resources", {"time": END, "limit": 40}),
    ("resources", {"kind": "configmaps", "name": "settings", "time": END}),
    ("resources", {"kind": "ConfigMap", "start": START, "time": END}),
    *(("list_names", {"kind": kind, "limit": 30, **RANGE}) for kind in ["namespaces", "workloads", "log_labels"]),
    ("list_names", {"kind": "metrics", "contains": "dep", **RANGE}),
    ("list_names", {"kind": "metric_labels", "name": "pod", **RANGE}),
    ("list_names", {"kind": "span_attributes", "name": "resource.service.name", **RANGE}),
    ("list_names", {"kind": "tables", "contains": "spans"}),
    ("workloads", {"namespace": "shop", **RANGE}),
    ("diagnose", {"cluster": "eu", "namespace": "shop", "time": END}),
]


class Refused(Exception):
    """The release has no answer to record."""


def send(url: str, body: Any = None, tenant: str = TENANT) -> Any:
    is_text = isinstance(body, str)
    headers = {"X-Scope-OrgID": tenant, "Accept": "application/json, text/event-stream",
               "Content-Type": "text/plain" if is_text else "application/json"}
    data = None if body is None else (body if is_text else json.dumps(body)).encode()
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        with opener.open(urllib.request.Request(url, data, headers), timeout=WAIT_SECONDS) as response:
            return json.loads(response.read() or "null") if "json" in response.headers.get("Content-Type", "") else None
    except urllib.error.HTTPError as error:
        raise Refused(error.read().decode()) from error


def attributes(labels: dict[str, str]) -> list[Any]:
    return [{"key": key, "value": {"stringValue": value}} for key, value in labels.items()]


def write_metrics(url: str) -> None:
    def series(name: str, labels: dict[str, str], first: float, growth: float) -> Any:
        points = [{"timeUnixNano": str((START + 60 * n) * SECOND), "asDouble": first + growth * n,
                   "attributes": attributes({"cluster": "eu", **labels})} for n in range(61)]
        return {"name": name, "gauge": {"dataPoints": points}}

    metrics = [series("depth", {"namespace": NAMESPACES[n // 25], "pod": f"p{n:02}"}, 1234.56789 + n, 0) for n in range(75)]
    # This service has always failed half of its requests.
    served = {"namespace": "shop", "service": "w50", "span_kind": "SPAN_KIND_SERVER", "span_name": "GET"}
    metrics += [series("traces_spanmetrics_calls_total", {**served, "status_code": f"STATUS_CODE_{status}"}, 10**6, 600)
                for status in ["UNSET", "ERROR"]]
    send(f"{url}/v1/metrics", {"resourceMetrics": [{"scopeMetrics": [{"metrics": metrics}]}]})


def write_lines(url: str) -> None:
    streams = [{"stream": {"app": "web", "cluster": "eu", "namespace": NAMESPACES[n // 100]},
                "values": [[str((START + 11 * n + 1) * SECOND), f"served order {n} in {n % 17} ms"]]} for n in range(300)]
    send(f"{url}/loki/api/v1/push", {"streams": streams})


def write_spans(url: str) -> None:
    def span(trace: int, number: int) -> Any:
        start = (START + 10 * trace) * SECOND + number * 10**6
        return {"traceId": f"{trace:032x}", "spanId": f"{number:016x}", "parentSpanId": f"{1:016x}" if number > 1 else "",
                "name": f"step {trace % 3}", "kind": 1, "startTimeUnixNano": str(start), "endTimeUnixNano": str(start + number * 10**6),
                "attributes": attributes({"order": str(trace)}), "status": {"code": 2, "message": "no stock"} if number == 7 else {}}

    spans = [span(trace, 1) for trace in range(1, 200)] + [span(1, number) for number in range(2, 41)]
    send(f"{url}/v1/traces", {"resourceSpans": [{"resource": {"attributes": attributes({"service.name": "batch"})},
                                                 "scopeSpans": [{"spans": spans}]}]})


def write_objects(url: str) -> None:
    def version(api: str, kind: str, namespace: str, name: str, second: int, content: dict[str, Any]) -> dict[str, Any]:
        names = {"namespace": namespace, "name": name, "uid": f"uid-{name}"}
        whole = {"apiVersion": api, "kind": kind, "metadata": {**names, "resourceVersion": str(second)}, **content}
        return {"id": {"api_version": api, "kind": kind, **names}, "action": "listed", "resource_version": str(second),
                "time": second * SECOND, "written": second * SECOND, "manager": "kubectl", "diff": [], "object": json.dumps(whole)}

    healthy = {"spec": {"replicas": 1}, "status": dict.fromkeys(["replicas", "readyReplicas", "availableReplicas", "updatedReplicas"], 1)}
    versions = [{**version("apps/v1", "Deployment", NAMESPACES[n // 25], f"w{n:02}", START - 7200, healthy), "workload": f"w{n:02}"}
                for n in range(75)]
    for n in range(30):
        edit = {"action": "updated", "diff": [{"path": "data.size", "old": str(n - 1), "new": str(n)}]} if n else {}
        versions.append({**version("v1", "ConfigMap", "shop", "settings", START + 120 * n, {"data": {"size": str(n)}}), **edit})
    send(f"{url}/api/v1/kubernetes/upload", {"cluster": "eu", "versions": versions})


def write_alerts(url: str) -> None:
    send(f"{url}/alertmanager/api/v2/alerts", [
        {"labels": {"alertname": f"A{n}", "cluster": "eu", "namespace": NAMESPACES[n // 20], "severity": "warning" if n % 4 else "critical"},
         "annotations": {"summary": "posted"}, "startsAt": f"2026-09-21T14:{n:02}:00Z", "endsAt": "2200-01-01T00:00:00Z"} for n in range(60)])


def outline(diagnosis: dict[str, Any]) -> dict[str, Any]:
    """Later releases may word and rate a finding differently."""
    lists = [name for name in ["results", "findings", "standing"] if name in diagnosis]
    return {name: [{"cluster": one["cluster"], "object": one["object"]} for one in diagnosis[name]] for name in lists}


def answer(url: str, path: str, arguments: Any) -> Any:
    if path == SQL:
        return send(url + path, arguments)
    if path == DIAGNOSIS:
        return outline(send(f"{url}{path}?{urllib.parse.urlencode(arguments)}")["data"])
    result = send(url + path, {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": arguments})["result"]
    text = result["content"][0]["text"]
    if result.get("isError"):
        raise Refused(text)
    return outline(json.loads(text)) if arguments["name"] == "diagnose" else json.loads(text)


def record(url: str) -> list[Any]:
    requests: list[tuple[str, Any]] = [
        *((SQL, statement) for statement in STATEMENTS),
        *((MCP, {"name": tool, "arguments": arguments}) for tool, arguments in CALLS),
        (DIAGNOSIS, {"cluster": "eu", "namespace": "shop", "at": END}),
    ]
    answers: list[Any] = []
    for path, arguments in requests:
        try:
            answers.append([TENANT, path, arguments, answer(url, path, arguments)])
        except Refused as reason:
            print(f"not recorded: {arguments!s:.100}: {reason!s:.200}")
    tools = send(url + MCP, {"jsonrpc": "2.0", "id": 1, "method": "tools/list"})["result"]["tools"]
    missing = {tool["name"] for tool in tools} - {arguments["name"] for _, path, arguments, _ in answers if path == MCP}
    assert not missing, f"no call of {missing}"
    return answers


def wait_until_ready(url: str) -> None:
    for _ in range(WAIT_SECONDS):
        try:
            send(f"{url}/ready")
            send(f"{url}/alertmanager/api/v2/alerts")
            return
        except (OSError, Refused):
            time.sleep(1)
    sys.exit("the server has not started")


def fill(url: str) -> dict[str, Any]:
    for write in [write_metrics, write_lines, write_spans, write_objects, write_alerts]:
        write(url)
    return {"programs": record(url)}


@contextlib.contextmanager
def running(binary: str, data: Path, *flags: str, variables: dict[str, str] | None = None) -> Iterator[str]:
    """Yields the URL of a single process, and then kills it."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        address = f"127.0.0.1:{listener.getsockname()[1]}"
    command = [binary, "all", *FLAGS, *flags, f"--data-dir={data}", f"--http.listen={address}"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, env={**os.environ, **(variables or {})}) as server:
        try:
            wait_until_ready(f"http://{address}")
            yield f"http://{address}"
        finally:
            server.kill()
    # This object names the recording machine.
    (data / "objects/owner").unlink()


def pack(directory: Path, expected: dict[str, Any], archive: str) -> None:
    (directory / "expected.json").write_text(json.dumps(expected))
    with tarfile.open(archive, "w:gz") as tar:
        for path in sorted(directory.iterdir()):
            tar.add(path, path.name)


def main(binary: str, archive: str, run: Callable[[str], dict[str, Any]] = fill) -> None:
    """`run` gets the server's URL, and returns the content of expected.json."""
    with tempfile.TemporaryDirectory() as directory:
        with running(binary, Path(directory, "data")) as url:
            expected = run(url)
        pack(Path(directory), expected, archive)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(sys.argv[1], sys.argv[2])
