"""The series of an invented cluster, for every metric that a set of rules reads.

Each object is healthy, except the first few of its kind, whose values are arbitrary so that most alerts have something to report.
"""
import itertools
import re
import zlib
from collections.abc import Iterator
from typing import Any, NamedTuple

Labels = dict[str, str]

SELECTOR = re.compile(r'''(?<![\w:])([a-z]+_\w+|up)\s*\{((?:[^"}]|"[^"]*")*)\}|(?<![\w:"])((?:kubelet|node)_\w+)(?![\w:{])''')
EQUALITY = re.compile(r'(\w+)\s*=\s*"([^"]*)"')
COUNTER = re.compile(r'_total$|_count$|_bucket$|_errors$|pgmajfault|evictions')
ZERO_IF_HEALTHY = re.compile(
    r'err|fail|drop|throttled|misscheduled|readonly|offset|load1|entries$|allocated|unschedulable|evictions|pgmajfault|restart|io_time'
    r'|running_pods|job_status|deployment_status_condition|volume_status_phase|unit_state')
# These exist only for an object with a problem.
ONLY_IF_FAULTY = re.compile(r'waiting_reason|spec_taint|node_md_|access_mode|_labels$|current_revision')
BOUNDS = ['0.005', '0.025', '0.05', '0.1', '0.2', '0.4', '0.6', '0.8', '1.0', '1.5', '2.0', '3.0', '5.0', '10.0', '20.0', '30.0', '120.0', '+Inf']
OWNERS = ['ReplicaSet', 'DaemonSet', 'StatefulSet', 'Job', '', 'Node', 'ReplicaSet', 'Job']
CLUSTER = 'test'
REQUESTS = {'verb': ['GET', 'LIST', 'POST', 'PUT'], 'scope': ['resource', 'namespace', 'cluster']}
# The labels that equality matchers do not reveal. The first pattern that matches counts.
DIMENSIONS: dict[str, dict[str, list[str]]] = {
    'apiserver_request_total': REQUESTS | {'code': ['200', '301', '404', '500']},
    'apiserver_request_sli': REQUESTS,
    'rest_client': {'code': ['200', '500']},
    'node_cpu': {'cpu': ['0', '1', '2', '3'], 'mode': ['idle', 'iowait', 'steal', 'system', 'user']},
    'node_network': {'device': ['eth0', 'lo', 'veth1']},
    'node_(disk|md)': {'device': ['sda']},
    'node_filesystem': {'fstype': ['ext4'], 'mountpoint': ['/', '/data']},
    'kube_pod_status_phase': {'phase': ['Running', 'Pending', 'Failed']},
    'kube_pod_container_status_waiting': {'reason': ['CrashLoopBackOff', 'ErrImagePull']},
    'kube_node_status_condition': {'condition': ['Ready', 'DiskPressure']},
    'kube_resourcequota': {'resource': ['cpu', 'memory']},
    'kube_persistentvolume_status': {'phase': ['Failed']},
    'kube_state_metrics_(list|watch)': {'result': ['error', 'success']},
    'kube_statefulset_status_current_revision': {'revision': ['old']},
    'prometheus_notifications': {'alertmanager': ['main']},
}


class Series(NamedTuple):
    labels: Labels
    base: float
    per_second: float

    def at(self, seconds: float) -> float:
        return self.base + self.per_second * seconds


class Size(NamedTuple):
    nodes: int
    pods: int
    api_resources: int
    faulty: int


def metrics_of(expressions: list[str]) -> dict[str, dict[str, list[str]]]:
    """For each metric, the values that its labels are compared with."""
    found: dict[str, dict[str, list[str]]] = {}
    for name, matchers, bare in SELECTOR.findall(re.sub(r'#.*', '', '\n'.join(expressions))):
        labels = found.setdefault(name or bare, {})
        for label, value in EQUALITY.findall(matchers):
            labels[label] = sorted({*labels.get(label, []), value})
    return found


def objects(metric: str, size: Size) -> list[Labels]:
    """The objects that a metric describes."""
    def pod(n: int) -> Labels:
        return {'namespace': f'team-{n % 20}', 'pod': f'app-{n}'}

    def named(label: str, count: int) -> list[Labels]:
        return [{'namespace': f'team-{n % 20}', label: f'owner-{n}'} for n in range(max(count, size.faulty, len(OWNERS)))]

    nodes, pods = range(size.nodes), range(size.pods)
    containers = [pod(n) | {'container': name} for name in ('app', 'proxy') for n in pods]
    if metric == 'kube_pod_info':
        return [pod(n) | {'node': f'node-{n % size.nodes}'} for n in pods]
    if metric == 'kube_pod_owner':
        kinds = [OWNERS[n] if n < len(OWNERS) else 'ReplicaSet' for n in pods]
        return [pod(n) | {'owner_kind': kind, 'owner_name': kind and f'owner-{n % max(size.pods // 5, 20)}'} for n, kind in enumerate(kinds)]
    if metric in ('kube_replicaset_owner', 'kube_job_owner'):
        label, kind, count = ('replicaset', 'Deployment', size.pods // 5) if 'replicaset' in metric else ('job_name', 'CronJob', 0)
        return [labels | ({'owner_kind': kind, 'owner_name': f'parent-{n}'} if n > 3 else {}) for n, labels in enumerate(named(label, count))]
    if metric.startswith('container_'):
        return [labels | {'image': 'app:1', 'instance': f'node-{n % size.pods % size.nodes}'} for n, labels in enumerate(containers)]
    if metric.startswith('kube_pod_'):
        return containers if 'container' in metric else [pod(n) for n in pods]
    if metric.startswith('kube_node_'):
        return [{'node': f'node-{n}'} for n in nodes]
    if metric.startswith(('kubelet_volume', 'kube_persistentvolumeclaim')):
        return named('persistentvolumeclaim', size.pods // 20)[:1 if 'claim' in metric else None]
    if metric.startswith('kubelet_'):
        return [{'instance': f'node-{n}', 'node': f'node-{n}'} for n in nodes]
    if metric.startswith('node_'):
        return [pod(n) | {'instance': f'node-{n}'} for n in nodes]
    if metric.startswith('apiserver_request_') and 'terminations' not in metric:
        return [{'instance': f'api-{n % 3}', 'resource': f'kind-{n // 3}'} for n in range(size.api_resources)]
    if (match := re.match(r'kube_(?!state_)([a-z]+)', metric)) is not None:
        return named(match[1].replace('job', 'job_name'), size.pods // (5 if match[1] == 'deployment' else 100))
    return [{'instance': f'replica-{n}', 'service': f'service-{n // 2}', 'controller': f'controller-{n}'} for n in range(max(size.faulty, 3))]


def healthy(metric: str, labels: Labels) -> float:
    """The value of a gauge, or the rate of a counter."""
    if 'phase' in labels or 'condition' in labels:
        return float(labels.get('phase') == 'Running' or labels.get('condition') in ('Ready', 'true'))
    if ZERO_IF_HEALTHY.search(metric) or labels.get('code') == '500' or labels.get('type') == 'used':
        return 0
    if 'mode' in labels:
        return 0.125
    return 1e7 if 'ttl' in metric else 100 if 'capacity' in metric or 'max' in metric else 1


def values(metric: str, labels: Labels, is_faulty: bool) -> Iterator[Series]:
    # A histogram's count has the seed of its buckets.
    seed = zlib.crc32(repr((re.sub('_(bucket|count)$', '', metric), sorted(labels.items()))).encode()) >> 8
    is_flag = re.search(r'_(info|owner|name)$', metric) is not None
    labels = {name: value for name, value in labels.items() if value} | {'__name__': metric}
    if metric.endswith('_bucket'):
        first = seed % (len(BOUNDS) - 1) if is_faulty else 0
        for index, bound in enumerate(BOUNDS):
            share = max(0.0, 1 - 0.25 ** (index + 1 - first)) if bound != '+Inf' else 1
            yield Series(labels | {'le': bound}, share * 1e6, share)
    elif COUNTER.search(metric):
        yield Series(labels, 1e6, [0, 1, 1, 16, 1024][seed % 5] if is_faulty and not metric.endswith('_count') else healthy(metric, labels))
    else:
        yield Series(labels, [0, 0, 1, 1, 3, 100][seed % 6] if is_faulty and not is_flag else healthy(metric, labels), 0)


def generate(groups: list[dict[str, Any]], size: Size) -> list[Series]:
    expressions = [rule['expr'] for group in groups for rule in group['rules']]
    series: list[Series] = []
    for metric, compared in sorted(metrics_of(expressions).items()):
        dimensions = compared | next((labels for pattern, labels in DIMENSIONS.items() if re.match(pattern, metric)), {})
        dimensions = {label: choices for label, choices in dimensions.items() if not label.startswith('owner_')}
        if metric.startswith('node_'):
            dimensions['job'] = ['node-exporter']
        for number, labels in enumerate(objects(metric, size)[:size.faulty if ONLY_IF_FAULTY.search(metric) else None]):
            for choice in itertools.product(*dimensions.values()):
                series += values(metric, {'cluster': CLUSTER} | labels | dict(zip(dimensions, choice, strict=True)), number < size.faulty)
    return series
