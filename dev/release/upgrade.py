#!/usr/bin/env python3
"""Usage: dev/release/upgrade.py BINARY sextant/tests/releases/ac168fb7-upgrade.tar.gz

Records what the main recording of release 0.5.0 lacks: an installation at compatibility level 0.4, backups, incidents, the leases of
HA targets, and log blocks that are laid out by place. It fails unless each is in the stored files. It also records how a new
installation labels and answers new data, and fails unless level 0.4 differs. It needs cramjam, duckdb and Debian's libfaketime.
"""

import json
import shutil
import struct
import subprocess
import sys
import tarfile
import time
import urllib.parse
import urllib.request
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import cramjam
import duckdb
from programs import SECOND, SQL, START, WAIT_SECONDS, attributes, pack, running, send

RELEASES = Path(__file__).resolve().parents[2] / "sextant/tests/releases"
# A backup names its source, so this path is the same on every machine.
WORK = Path("/tmp/sextant-recording")
# Replaced blocks and WAL segments go soon, which keeps the recording small. No grace period runs, so none can hide a fault of an upgrade.
FLAGS = ["--ingester.wal-segment-size=1MiB", "--compactor.delete-delay=0s", "--compactor.interval=1s", "--compactor.retention-grace=0s",
         "--cluster.node-name=node-1", "--ruler.external-url=http://localhost"]
# The level that 0.5.0 gives an installation of 0.4.0.
LEVEL_0_4 = {"level": "0.4", "exceptions": {"otlp_section": True}}
LAID_OUT_LEVEL = 64
# An alert gets checkpoints once it has been stored for ten minutes.
CHECKPOINT_AGE_SECONDS = 660
# The least that is laid out: four flushes, more than 256 streams, and 131,072 lines.
FLUSHES, STREAMS, LINES = 4, 300, 112
LOGQL, ALERTS = "/loki/api/v1/query_range", "/alertmanager/api/v2/alerts"
RANGE = {"start": START, "end": START + 1800}

# A tenant, a path, and query parameters or SQL text.
Question = tuple[str, str, Any]
VERSIONS = "SELECT time, name, resource_version FROM resources WHERE action = 'updated' ORDER BY time, name"
# Each result has rows that the defaults of level 0.5 expire.
EXPIRING: list[Question] = [
    ("tables", SQL, "SELECT time, stack, value FROM profiles ORDER BY time, value"),
    ("tables", SQL, VERSIONS),
    ("tables", SQL, "SELECT time, name, reason FROM events ORDER BY time"),
    ("tables", SQL, "SELECT time, name, username FROM audit_writes ORDER BY time"),
    ("selectors", SQL, "SELECT time, labels, value FROM samples WHERE name = 'depth' ORDER BY value"),
    ("selectors", SQL, "SELECT time, labels, line FROM logs ORDER BY line"),
    ("silent", SQL, VERSIONS),
]
PLACES: list[Question] = [
    ("places", SQL, "SELECT cluster, namespace, count(*) AS n, min(time) AS first, max(line) AS line FROM logs GROUP BY 1, 2 ORDER BY 1, 2"),
    ("places", LOGQL, {"query": '{cluster="eu", namespace="n4", pod="p4"}', "limit": 1000, "direction": "forward", **RANGE}),
    ("places", LOGQL, {"query": '{namespace="n7"} |= "order 77 "', "limit": 1000, **RANGE}),
    ("places", LOGQL, {"query": '{workload="w1"}', "limit": 5, **RANGE}),
    ("places", LOGQL, {"query": 'sum by (namespace) (count_over_time({cluster="us"}[5m]))', "step": 300, **RANGE}),
]
# Each result differs at level 0.4, except the last, which differs at level 0.3.
FRESH: list[Question] = [
    ("fresh", SQL, "SELECT labels, value FROM samples WHERE name = 'workers' ORDER BY value"),
    ("fresh", "/api/v1/query", {"query": "sum by (namespace) (workers)", "time": START}),
    ("fresh", LOGQL, {"query": '{app="till"}', **RANGE}),
    ("fresh", SQL, "SELECT DISTINCT labels['service'] AS service, labels['workload'] AS workload FROM samples WHERE name = 'traces_spanmetrics_calls_total'"),
    ("fresh", SQL, "SELECT cast(599 / 100.0 AS int) AS rounded, 6 ^ 3 AS power"),
]


def wait(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"gave up waiting for {what}")
        time.sleep(0.2)


def clock_behind(seconds: int) -> dict[str, str]:
    """The environment variables that set a process's clock back."""
    [library] = Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")
    return {"LD_PRELOAD": str(library), "FAKETIME": f"-{seconds}", "FAKETIME_DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1"}


def ask(url: str, tenant: str, path: str, arguments: Any) -> Any:
    if path == SQL:
        return send(url + path, arguments, tenant)
    data = send(f"{url}{path}?{urllib.parse.urlencode(arguments)}", tenant=tenant)["data"]
    return data["result"] if "result" in data else data


def record(url: str, questions: list[Question]) -> list[Any]:
    answers = [[*question, ask(url, *question)] for question in questions]
    assert all(result for *_, result in answers), f"an empty result proves nothing: {answers}"
    return answers


def flush(url: str, tenant: str, *, compact: bool = False) -> None:
    send(f"{url}/api/v1/admin/flush?compact={str(compact).lower()}", "", tenant)


def back_up(binary: str, data: Path, target: Path, how: str) -> None:
    target.mkdir(parents=True)
    subprocess.run([binary, "backup", target, f"--data-dir={data}", how], check=True)
    subprocess.run([binary, "backup", target, "--verify"], check=True)


def version(kind: str, name: str, second: int, content: dict[str, Any]) -> dict[str, Any]:
    names = {"namespace": "shop", "name": name, "uid": f"uid-{name}"}
    return {"id": {"api_version": "v1", "kind": kind, **names}, "action": "updated", "resource_version": str(second),
            "time": second * SECOND, "object": json.dumps({"apiVersion": "v1", "kind": kind, "metadata": names, **content})}


def write_expiring(url: str, part: int) -> None:
    second, upload = START + 60 * part, f"{url}/api/v1/kubernetes/upload"
    settings = version("ConfigMap", "settings", second, {"data": {"part": str(part)}})
    event = {"time": second * SECOND, "first_time": second * SECOND, "id": settings["id"], "event_uid": f"event-{part}", "count": 1,
             "type": "Warning", "reason": "Rejected", "message": "invalid"}
    write = {"time": second * SECOND, "audit_id": f"write-{part}", "resource": "configmaps", "namespace": "shop", "name": "settings",
             "verb": "patch", "user": "deployer"}
    send(upload, {"cluster": "eu", "versions": [settings], "events": [event], "writes": [write]}, "tables")
    send(f"{url}/ingest?name=cart.cpu&from={second}&until={second + 10}&format=folded", f"main;serve {part + 1}\n", "tables")
    # Each object has one version, which no retention expires while the object exists.
    send(upload, {"cluster": "eu", "versions": [version("ConfigMap", f"settings-{part}", second, {})]}, "silent")
    for number, namespace in enumerate(["dev", "prod"]):
        labels = {"k8s_namespace_name": namespace}
        point = {"timeUnixNano": str(second * SECOND), "asDouble": 2 * part + number, "attributes": attributes(labels)}
        metric = {"name": "depth", "gauge": {"dataPoints": [point]}}
        send(f"{url}/v1/metrics", {"resourceMetrics": [{"scopeMetrics": [{"metrics": [metric]}]}]}, "selectors")
        stream = {"stream": labels, "values": [[str(second * SECOND), f"{namespace} {part}"]]}
        send(f"{url}/loki/api/v1/push", {"streams": [stream]}, "selectors")


def set_level_0_4(data: Path) -> None:
    (data / "objects").mkdir(parents=True)
    (data / "objects/compatibility").write_text(json.dumps(LEVEL_0_4))


def record_level_0_4(binary: str, directory: Path) -> dict[str, Any]:
    data = directory / "level-0.4/data"
    set_level_0_4(data)
    flags = [f"--limits-file={RELEASES}/upgrade/limits.yaml", f"--upgraded-limits-file={RELEASES}/upgrade/upgraded.yaml"]
    # So the cluster has long been silent, however soon a test opens the recording.
    with running(binary, data, *FLAGS, *flags, "--compactor.retention-size=auto", variables=clock_behind(30 * 86400)) as url:
        for part in range(2):
            write_expiring(url, part)
            for tenant in ["tables", "selectors", "silent"]:
                flush(url, tenant, compact=True)
        back_up(binary, data, directory / "backups/level-0.4", f"--url={url}")
        backed_up = record(url, EXPIRING)
        # This part stays in the WAL.
        write_expiring(url, 2)
        # The objects of a silent cluster end when it was last heard.
        wait("the ruler's record of the cluster", lambda: ask(url, "silent", "/api/v1/clusters", {}))
        answers = record(url, EXPIRING)
        assert send(f"{url}/api/v1/compatibility")["level"] == "0.4"
    assert [len(result) for *_, result in answers] == [6, 3, 3, 3, 6, 6, 3], answers
    assert '"namespace"' not in json.dumps(answers), "the rows have the labels of level 0.5"
    policies = json.loads((data / "objects/retention_policies").read_text())
    assert policies["size"]["current"] == "off" and "until_ms" not in json.dumps(policies), policies
    return {"level_0_4": answers, "backups": {"level-0.4": backed_up}}


def write_places(url: str) -> None:
    for part in range(FLUSHES):
        streams = [{"stream": {"cluster": ["eu", "us"][n % 2], "namespace": f"n{n % 25}", "workload": f"w{n % 3}", "pod": f"p{n}"},
                    "values": [[str((START + 4 * number) * SECOND + n), f"served order {number} in {n % 7} ms"]
                               for number in range(LINES * part, LINES * (part + 1))]} for n in range(STREAMS)]
        send(f"{url}/loki/api/v1/push", {"streams": streams}, "places")
        flush(url, "places")
    flush(url, "places", compact=True)


def check_places(data: Path) -> None:
    manifest = json.loads(max(data.glob("objects/tenants/places/logs/manifest/*")).read_text())["manifest"]
    assert all(block["level"] >= LAID_OUT_LEVEL for block in manifest["blocks"]), manifest
    print("laid out:", [list(block["objects"]) for block in manifest["blocks"]])


def post_alerts(url: str, start: int, end: int) -> None:
    times = {name: datetime.fromtimestamp(second, UTC).isoformat() for name, second in [("startsAt", start), ("endsAt", end)]}
    alerts = [{"labels": {"alertname": "PodDown", "severity": "critical", "cluster": "eu", "namespace": "shop", "pod": pod}, **times}
              for pod in ["cart", "web"]]
    send(url + ALERTS, alerts, "incidents")


def begin_incident(url: str, start: int) -> None:
    waiting = {"reason": "CreateContainerConfigError", "message": 'secret "db" not found'}
    pod = {"spec": {"nodeName": "a", "containers": [{"name": "app", "envFrom": [{"secretRef": {"name": "db"}}]}]},
           "status": {"phase": "Pending", "containerStatuses": [{"name": "app", "state": {"waiting": waiting}}]}}
    versions = [version("Pod", name, start - 60, pod) for name in ["cart", "web"]]
    send(f"{url}/api/v1/kubernetes/upload", {"cluster": "eu", "versions": versions}, "incidents")
    post_alerts(url, start, start + 3600)


def has_state(url: str, data: Path, state: str) -> bool:
    """Whether a block of the table `alerts` has a row of this state, which SQL may hide."""
    flush(url, "incidents")
    files = [str(path) for path in data.glob("objects/tenants/incidents/alerts/blocks/*/rows.parquet")]
    return bool(files and duckdb.execute("SELECT 1 FROM read_parquet(?) WHERE state = ?", [files, state]).fetchall())


def write_replica(url: str, replica: str, job: str) -> bool:
    """Sends a sample of an HA pair by remote write, and returns whether it was stored."""
    def field(number: int, content: bytes) -> bytes:
        return bytes([number << 3 | 2, len(content)]) + content

    labels = {"__name__": "up", "__replica__": replica, "cluster": "eu", "job": job}
    series = b"".join(field(1, field(1, name.encode()) + field(2, value.encode())) for name, value in labels.items())
    now_ms = time.time_ns() // 10**6
    varint = bytes(now_ms >> 7 * n & 127 | (128 if n < 5 else 0) for n in range(6))
    message = field(1, series + field(2, b"\x09" + struct.pack("<d", 1) + b"\x10" + varint))
    headers = {"X-Scope-OrgID": "pairs", "Content-Type": "application/x-protobuf"}
    request = urllib.request.Request(f"{url}/api/v1/push", bytes(cramjam.snappy.compress_raw(message)), headers)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=WAIT_SECONDS) as response:
        return bool(response.status == 204)


def record_level_0_5(binary: str, directory: Path, scratch: Path) -> dict[str, Any]:
    data, lasting, brief = directory / "level-0.5/data", RELEASES / "upgrade/ha.yaml", scratch / "ha.yaml"
    start = int(time.time()) - CHECKPOINT_AGE_SECONDS
    during = f"incidents_during(to_timestamp({start - 60}), to_timestamp({start + 3600}))"
    incidents: list[Question] = [("incidents", SQL, f"SELECT * FROM {during} ORDER BY time")]
    brief.write_text(lasting.read_text().replace("100y", "2s"))
    with running(binary, data, *FLAGS, variables=clock_behind(CHECKPOINT_AGE_SECONDS)) as url:
        begin_incident(url, start)
        # Listing the alerts makes the ruler search for their cause.
        wait("the cause", lambda: send(url + ALERTS, tenant="incidents") and has_state(url, data, "diagnosed"))
    # A ruler writes checkpoints when it starts.
    with running(binary, data, *FLAGS, f"--limits-file={brief}") as url:
        wait("a checkpoint", lambda: has_state(url, data, "checkpoint"))
        write_places(url)
        # Replica a is elected and keeps its target, while b gets the lease of a target that only it scrapes.
        wait("a lease", lambda: write_replica(url, "a", "first") and write_replica(url, "b", "second"))
        brief.write_text(lasting.read_text())
        # Both renew their leases with the long timeout, once the file has been reloaded.
        for _ in range(20):
            assert write_replica(url, "a", "first") and write_replica(url, "b", "second")
            time.sleep(0.3)
    with running(binary, data, *FLAGS, f"--limits-file={lasting}") as url:
        post_alerts(url, start, int(time.time()))
        wait("the incident's end", lambda: all(one.get("end_time") for one in ask(url, *incidents[0])))
        assert not write_replica(url, "b", "first") and not write_replica(url, "a", "second"), "the leases are not stored"
        rows = record(url, PLACES + incidents)
        assert [one["cause_object"] for one in rows[-1][-1]] == ["Secret shop/db in eu"], rows[-1]
        back_up(binary, data, directory / "backups/level-0.5", f"--url={url}")
        elected = record(url, [("pairs", "/api/v1/ha_tracker", {})])
    check_places(data)
    return {"level_0_5": rows + elected, "backups": {"level-0.5": rows}}


def back_up_0_4_0(binary: str, directory: Path, scratch: Path) -> list[Any]:
    """Such a backup lists the files in which 0.4.0 kept its defaults. Its rows are those of that release's blocks."""
    with tarfile.open(RELEASES / "3bab7c0c.tar.gz") as tar:
        tar.extractall(scratch, filter="data")
    backup = directory / "backups/0.4.0"
    back_up(binary, scratch / "policies/data", backup, "--no-flush")
    subprocess.run([binary, "restore", backup, f"--data-dir={scratch}/restored"], check=True)
    assert (scratch / "restored/otlp-identify-resources").exists(), "the backup has no marker"
    with running(binary, scratch / "restored", *FLAGS) as url:
        return record(url, [
            ("alpha", SQL, "SELECT namespace, count(*) AS n, max(line) AS line FROM logs GROUP BY 1 ORDER BY 1"),
            ("alpha", SQL, "SELECT namespace, count(*) AS n, max(value) AS top FROM samples WHERE name = 'stock' GROUP BY 1 ORDER BY 1"),
            ("alpha", SQL, "SELECT time, namespace, name FROM spans ORDER BY 1, 2"),
        ])


def fresh_writes() -> list[tuple[str, Any]]:
    def resource(pod: int) -> dict[str, Any]:
        place = {"k8s.namespace.name": "shop", "k8s.deployment.name": "checkout", "k8s.pod.name": f"checkout-{pod}"}
        return {"attributes": attributes({"service.name": "till", **place})}

    at = str(START * SECOND)
    gauges = [{"resource": resource(n), "scopeMetrics": [{"metrics": [
        {"name": "workers", "gauge": {"dataPoints": [{"timeUnixNano": at, "asDouble": n}]}}]}]} for n in [1, 2]]
    stream = {"stream": {"app": "till", "k8s_namespace_name": "shop"}, "values": [[at, "paid"]]}
    span = {"traceId": f"{1:032x}", "spanId": f"{1:016x}", "name": "pay", "kind": 2, "startTimeUnixNano": at, "endTimeUnixNano": at}
    return [("/v1/metrics", {"resourceMetrics": gauges}), ("/loki/api/v1/push", {"streams": [stream]}),
            ("/v1/traces", {"resourceSpans": [{"resource": resource(1), "scopeSpans": [{"spans": [span]}]}]})]


def answer_fresh_writes(binary: str, data: Path) -> list[Any]:
    with running(binary, data, *FLAGS, "--generator.interval=1s") as url:
        for path, body in fresh_writes():
            send(url + path, body, "fresh")
        wait("span metrics", lambda: all(ask(url, *question) for question in FRESH))
        return record(url, FRESH)


def record_new_installation(binary: str, scratch: Path) -> dict[str, Any]:
    set_level_0_4(scratch / "older")
    new, older = (answer_fresh_writes(binary, scratch / name) for name in ["new", "older"])
    assert all(one != other for one, other in zip(new[:-1], older, strict=False)), (new, older)
    return {"new_writes": fresh_writes(), "new_answers": new}


def main(binary: str, archive: str) -> None:
    directory, scratch = WORK / "recorded", WORK / "scratch"
    WORK.mkdir(mode=0o700)
    try:
        scratch.mkdir()
        fresh = record_new_installation(binary, scratch)
        older, newer = record_level_0_4(binary, directory), record_level_0_5(binary, directory, scratch)
        backups = {**older["backups"], **newer["backups"], "0.4.0": back_up_0_4_0(binary, directory, scratch)}
        for path in filter(Path.is_file, directory.rglob("*")):
            assert str(RELEASES).encode() not in path.read_bytes(), f"{path} has a local path"
        pack(directory, {**fresh, **older, **newer, "backups": backups}, archive)
    finally:
        shutil.rmtree(WORK)


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(sys.argv[1], sys.argv[2])
