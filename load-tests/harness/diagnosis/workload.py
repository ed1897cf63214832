"""Simulates half an hour of a cluster. Each namespace is a tree of services, and one service cannot pull its image."""
import functools
import json
import random
import time
import urllib.parse
import urllib.request
from collections.abc import Iterator
from typing import Any

from harness import remote_write

NAME, DIAGNOSED, BROKEN = 'eu', 'team-0', 'service-49'
WORKLOADS = [f'service-{i}' for i in range(50)]
REPLICAS, NODES, SECONDS = 5, 100, 1800
LINES_PER_POD, TRACES = 1080, 9000
# Of every object.
AGE_SECONDS = 86_400
REVISION = '7d4b9'

Json = dict[str, Any]
Series = tuple[dict[str, str], bytes]


def post(url: str, body: Json | list[Json]) -> None:
    urllib.request.urlopen(urllib.request.Request(url, json.dumps(body).encode(), {'Content-Type': 'application/json'}), timeout=600).close()


def caller(index: int) -> int:
    return (index - 1) // 2


def pods(workload: str, revision: str = REVISION) -> list[tuple[str, str]]:
    """Their names and nodes."""
    return [(f'{workload}-{revision}-{i}', f'node-{(WORKLOADS.index(workload) * REPLICAS + i) % NODES}') for i in range(REPLICAS)]


def version(at: int, place: tuple[str, str, str], body: Json, workload: str = '') -> Json:
    (kind, namespace, name), created = place, at - AGE_SECONDS
    identity = {'namespace': namespace, 'name': name, 'uid': '/'.join(place)}
    metadata = body.get('metadata', {}) | identity | {'creationTimestamp': time.strftime('%Y-%m-%dT%H:%M:%SZ', time.gmtime(created))}
    api_version = 'apps/v1' if kind in ('Deployment', 'ReplicaSet') else 'v1'
    return {'time': created * 10**9, 'id': identity | {'kind': kind, 'api_version': api_version}, 'resource_version': '1', 'workload': workload,
            'object': json.dumps(body | {'apiVersion': api_version, 'kind': kind, 'metadata': metadata})}


def objects(at: int, namespace: str, name: str, revision: str = REVISION) -> Iterator[Json]:
    def owned(kind: str, owner: str) -> Json:
        return {'labels': labels | {'pod-template-hash': revision}, 'ownerReferences': [{'kind': kind, 'name': owner, 'controller': True}]}

    labels, is_ready = {'app': name}, (namespace, name) != (DIAGNOSED, BROKEN)
    container = {'name': 'app', 'image': f'registry.example/{name}:1', 'ports': [{'containerPort': 80}], 'envFrom': [{'configMapRef': {'name': name}}],
                 'env': [{'name': f'SETTING_{i}', 'value': 'X' * 60} for i in range(30)], 'resources': {'limits': {'cpu': '1', 'memory': '1Gi'}}}
    template = {'metadata': {'labels': labels}, 'spec': {'containers': [container]}}
    replicated = {'spec': {'replicas': REPLICAS, 'selector': {'matchLabels': labels}, 'template': template},
                  'status': {'replicas': REPLICAS, 'readyReplicas': REPLICAS * is_ready}}
    yield version(at, ('Deployment', namespace, name), replicated, name)
    yield version(at, ('ReplicaSet', namespace, f'{name}-{revision}'), replicated | {'metadata': owned('Deployment', name)}, name)
    yield version(at, ('Service', namespace, name), {'spec': {'selector': labels, 'ports': [{'port': 80, 'targetPort': 80}]}})
    yield version(at, ('ConfigMap', namespace, name), {'data': {f'KEY_{i}': 'X' * 60 for i in range(20)}})
    state = {'running': {}} if is_ready else {'waiting': {'reason': 'ImagePullBackOff'}}
    status = {'phase': 'Running' if is_ready else 'Pending', 'conditions': [{'type': 'Ready', 'status': str(is_ready)}],
              'containerStatuses': [{'name': 'app', 'ready': is_ready, 'state': state}]}
    for pod, node in pods(name, revision):
        body = {'metadata': owned('ReplicaSet', f'{name}-{revision}'), 'spec': {'containers': [container], 'nodeName': node}, 'status': status}
        yield version(at, ('Pod', namespace, pod), body, name)


@functools.cache
def samples(at: int, interval: int, rate: float) -> bytes:
    return remote_write.samples((at - SECONDS + t, 1e8 + rate * t) for t in range(0, SECONDS + 1, interval))


def series(at: int, interval: int, labels: dict[str, str], prefix: str, **rates: float) -> list[Series]:
    return [(labels | {'__name__': prefix + name, 'cluster': NAME}, samples(at, interval, rate)) for name, rate in rates.items()]


def workload_series(at: int, namespace: str, index: int) -> Iterator[Series]:
    """As with eBPF, each node counts requests on its own."""
    name = WORKLOADS[index]
    edge = {'client': 'user', 'server': name, 'server_cluster': NAME, 'server_namespace': namespace}
    if index:
        edge |= {'client': WORKLOADS[caller(index)], 'client_cluster': NAME, 'client_namespace': namespace}
    for pod, node in pods(name):
        place = {'namespace': namespace, 'node': node}
        yield from series(at, 30, place | {'pod': pod, 'container': 'app'}, 'container_', cpu_usage_seconds_total=0.1, memory_working_set_bytes=0,
                          cpu_cfs_periods_total=10, cpu_cfs_throttled_periods_total=0)
        yield from series(at, 10, place | {'service': name, 'span_kind': 'SPAN_KIND_SERVER'}, 'traces_spanmetrics_', calls_total=10, latency_sum=0.1)
        yield from series(at, 10, edge | {'node': node}, 'traces_service_graph_', request_total=10, request_failed_total=0,
                          request_client_seconds_sum=0.11, request_server_seconds_sum=0.1, tcp_connections_opened_total=1,
                          tcp_retransmissions_total=0, tcp_rtt_seconds_sum=0.001, tcp_rtt_seconds_count=1)


def streams(at: int, workload: str, lines: int) -> Iterator[Json]:
    for pod, _ in pods(workload):
        texts = (f'level={"info" if i % 50 else "error"} msg="request served" path=/items/{i} id={random.randbytes(16).hex()} took={i % 90}ms' for i in range(lines))
        yield {'stream': {'cluster': NAME, 'namespace': DIAGNOSED, 'workload': workload, 'pod': pod, 'container': 'app'},
               'values': [[str((at - SECONDS) * 10**9 + i * SECONDS * 10**9 // lines), text] for i, text in enumerate(texts)]}


def attributes(values: dict[str, str]) -> list[Json]:
    return [{'key': key, 'value': {'stringValue': value}} for key, value in values.items()]


def trace(start: int) -> Iterator[Json]:
    """Five services with a server and a client span each. The innermost queries a database."""
    trace_id, index = random.randbytes(16).hex(), random.randrange(15, 31)
    counted = {'key': 'sextant.metrics.counted', 'value': {'boolValue': True}}
    for depth in reversed(range(5)):
        spans = [{'traceId': trace_id, 'spanId': f'{i + 1:016x}', 'parentSpanId': f'{i:016x}' if i else '', 'name': 'GET /items', 'kind': 2 + i % 2,
                  'startTimeUnixNano': start + i * 10**6, 'endTimeUnixNano': start + (20 - i) * 10**6,
                  'attributes': [counted, *attributes({'db.query.text': 'SELECT * FROM items'} if i == 9 else {'url.path': '/items'})]}
                 for i in (2 * depth, 2 * depth + 1)]
        resource = {'service.name': WORKLOADS[index], 'k8s.cluster.name': NAME, 'k8s.namespace.name': DIAGNOSED}
        yield {'resource': {'attributes': attributes(resource)}, 'scopeSpans': [{'spans': spans}]}
        index = caller(index)


def write(url: str, at: int, namespaces: int, traffic: float) -> None:
    random.seed(1)
    upload, nodes = f'{url}/api/v1/kubernetes/upload', [f'node-{i}' for i in range(NODES)]
    ready = {'status': {'conditions': [{'type': 'Ready', 'status': 'True'}]}}
    post(upload, {'cluster': NAME, 'versions': [version(at, ('Node', '', node), ready) for node in nodes]})
    cpus = ({'node': node, 'cpu': str(cpu), 'mode': 'idle'} for node in nodes for cpu in range(16))
    remote_write.send([url], (one for labels in cpus for one in series(at, 15, labels, 'node_', cpu_seconds_total=0.6)))
    for namespace in (f'team-{i}' for i in range(namespaces)):
        versions = [one for name in WORKLOADS for one in objects(at, namespace, name)]
        events = [{'time': (at - 600) * 10**9, 'id': one['id'], 'event_uid': one['id']['uid'], 'type': 'Normal', 'reason': 'Synced', 'count': 1} for one in versions]
        post(upload, {'cluster': NAME, 'versions': versions, 'events': events})
        for index in range(len(WORKLOADS)):
            remote_write.send([url], workload_series(at, namespace, index))
    stacks = '\n'.join(';'.join(f'function_{depth}_{i % depth}' for depth in range(1, 21)) + ' 10' for i in range(40)).encode()
    for name in WORKLOADS:
        post(f'{url}/loki/api/v1/push', {'streams': list(streams(at, name, round(LINES_PER_POD * traffic)))})
        for start in range(at - 60, at - SECONDS - 1, -round(60 / traffic)):
            query = urllib.parse.urlencode({'name': f'{name}.cpu{{cluster={NAME},namespace={DIAGNOSED}}}', 'from': start, 'until': start + 60})
            urllib.request.urlopen(f'{url}/ingest?{query}', stacks, timeout=600).close()
    starts = range((at - SECONDS) * 10**9, at * 10**9, round(SECONDS * 10**9 / TRACES / traffic))
    for first in range(0, len(starts), 200):
        post(f'{url}/otlp/v1/traces', {'resourceSpans': [part for start in starts[first:first + 200] for part in trace(start)]})
