"""The samples of each shape of metrics."""
from collections.abc import Iterator
from typing import NamedTuple

import cramjam
import numpy as np
import pyarrow as pa

from harness.shapes.columns import (
    WORDS,
    Column,
    Dice,
    Numbers,
    attributes,
    field,
    fixed,
    hexes,
    join,
    pick,
    runs,
    varints,
    whole,
)
from harness.shapes.model import DAY, Write

STALE = np.array(0x7ff0000000000002, np.uint64).view(np.float64)
REQUEST_SAMPLES = 10_000
OTLP_ROUTES, OTLP_BOUNDS = 12, (0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10)


def labels(pairs: dict[str, Column]) -> Column:
    return join(*(field(1, field(1, name), field(2, value)) for name, value in sorted(pairs.items())))


def remote_write(series: Column, encoded: Column) -> Write:
    return {}, bytes(cramjam.snappy.compress_raw(whole(field(1, series, encoded))))


def floats(series: Column, times_ms: Numbers, values: Numbers) -> Write:
    """A request in which each series has equally many consecutive samples."""
    samples = np.empty((values.size, 18), np.uint8)
    samples[:, :3], samples[:, 11] = (0x12, 16, 9), 0x10
    samples[:, 3:11] = np.ascontiguousarray(values, np.float64).reshape(-1, 1).view(np.uint8)
    for n in range(6):
        samples[:, 12 + n] = times_ms.ravel() >> 7 * n & 127 | (n < 5) << 7
    return remote_write(series, fixed(samples.reshape(len(series), -1)))


def requests(series: Column, ids: Numbers, times_ms: Numbers, values: Numbers) -> Iterator[Write]:
    for first in range(0, len(ids), REQUEST_SAMPLES):
        part = slice(first, first + REQUEST_SAMPLES)
        yield floats(series.take(ids[part]), times_ms[part], values[part])


def pod_name(numbers: Numbers) -> Column:
    return join(pick(WORDS, np.asarray(numbers) % 40), '-', hexes(np.asarray(numbers) // 400, 1, 5), '-', hexes(numbers, 2, 3))


def pod_series(rng: Dice, count: int) -> list[tuple[int, bool, Column]]:
    """For each kind of series that cAdvisor, kube-state-metrics and Istio have of a pod: its source, whether it counts, and the labels of all pods."""
    n = np.arange(count)
    app, space, uid, container_id = pick(WORDS, n % 40), join('team-', n % 40 // 4), hexes(n, 3, 18), hexes(n, 4, 32)
    node, image = join('ip-10-0-', n % 23, '-7.eu-west-1.compute.internal'), join('registry.example.org/', space, '/', app, ':', hexes(n // 400, 1, 20))
    place, address = {'cluster': 'prod-eu', 'prometheus': 'monitoring/main', 'namespace': space, 'pod': pod_name(n)}, join('10.9.', n // 250 % 250, '.', n % 250)
    cadvisor = {**place, 'container': app, 'endpoint': 'https-metrics', 'image': image, 'instance': join('10.0.', n % 23, '.7:10250'), 'job': 'kubelet',
                'id': join('/kubepods.slice/kubepods-burstable.slice/kubepods-burstable-pod', uid, '.slice/cri-containerd-', container_id, '.scope'),
                'metrics_path': '/metrics/cadvisor', 'name': container_id, 'node': node, 'service': 'kubelet'}
    state = {**place, 'endpoint': 'http', 'instance': '10.8.0.9:8080', 'job': 'kube-state-metrics', 'service': 'kube-state-metrics', 'uid': uid}
    mesh = {**place, 'instance': join(address, ':15020'), 'job': 'envoy-stats', 'container': 'istio-proxy', 'reporter': 'destination',
            'connection_security_policy': 'mutual_tls', 'request_protocol': 'http', 'response_code': '200', 'response_flags': '-', 'destination_service_name': app,
            'destination_service': join(app, '.', space, '.svc.cluster.local'), 'destination_service_namespace': space}
    for side, name in ('source', rng.words(count)), ('destination', app):
        mesh.update({f'{side}_{key}': name for key in ('app', 'workload', 'canonical_service')})
        mesh.update({f'{side}_version': 'v1', f'{side}_canonical_revision': 'v1', f'{side}_cluster': 'Kubernetes', f'{side}_workload_namespace': space,
                     f'{side}_principal': join('spiffe://cluster.local/ns/', space, '/sa/', name)})
    counters = ('cpu_usage_seconds', 'cpu_user_seconds', 'cpu_cfs_periods', 'fs_reads', 'fs_writes', 'fs_reads_bytes', 'network_receive_bytes',
                'network_transmit_bytes', 'oom_events')
    gauges = ('memory_working_set_bytes', 'memory_rss', 'memory_cache', 'memory_usage_bytes', 'memory_swap', 'processes', 'threads', 'sockets',
              'file_descriptors', 'last_seen')
    kinds: list[tuple[int, bool, dict[str, Column], str, dict[str, Column]]] = [(0, True, cadvisor, f'container_{name}_total', {}) for name in counters]
    kinds += [(0, False, cadvisor, f'container_{name}', {}) for name in gauges]
    kinds += [(1, False, state, 'kube_pod_status_phase', {'phase': phase}) for phase in ('Pending', 'Running', 'Succeeded', 'Failed', 'Unknown')]
    kinds += [(1, False, state, f'kube_pod_container_resource_{name}', {'container': app, 'node': node, 'resource': resource})
              for name in ('requests', 'limits') for resource in ('cpu', 'memory')]
    kinds += [(1, False, state, 'kube_pod_info', {'node': node, 'created_by_kind': 'Job', 'created_by_name': app, 'pod_ip': address}),
              (1, False, state, 'kube_pod_labels', {f'label_example_org_{word}': hexes(n // (1 + 3 * k * k), 5, 10) for k, word in enumerate(WORDS[:12])}),
              (2, True, mesh, 'istio_requests_total', {})]
    bounds = 0.5, 1, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 5000, 10000, 30000, 60000, 300000, 600000, 1800000, 3600000, '+Inf'
    kinds += [(2, True, mesh, f'istio_{name}_bucket', {'le': str(le)}) for name in ('request_duration_milliseconds', 'response_bytes') for le in bounds]
    return [(source, counts, labels({**common, '__name__': name, **own})) for source, counts, common, name, own in kinds]


def churn(start: int, end: int, scale: float) -> Iterator[Write]:
    rng, count, minutes = Dice(), 10 + round(9000 * scale), (end - start) // 60
    by_kind = pod_series(rng, count)
    sources, counts = np.array([kind[0] for kind in by_kind]), np.array([kind[1] for kind in by_kind])
    series, kinds = pa.concat_arrays([kind[2] for kind in by_kind]), np.arange(len(by_kind))
    lives = np.where(np.arange(count) < 10, minutes, rng.integers(3, 12, count))
    births, offsets = np.arange(count) * (minutes - lives) // count, rng.integers(1, 59_000, (count, 3)) * [1, 0, 1] + [0, 500, 0]
    pods = np.repeat(np.arange(count), lives)
    ages = np.arange(len(pods)) - np.repeat(np.cumsum(lives) - lives, lives)
    order = np.argsort(births[pods] + ages, kind='stable')
    for part in np.split(order, np.searchsorted((births[pods] + ages)[order], np.arange(120, minutes, 120))):
        pod, age = pods[part, None], ages[part, None]
        gauges = np.where(sources == 1, 1, rng.integers(1 << 16, size=(len(pod), len(kinds))) << 12)
        values = np.where(counts, age * (kinds + pod % 7) * 9 + rng.integers(9, size=pod.shape), gauges)
        values = np.where((age == lives[pod] - 1) & (pod >= 10), STALE, values)
        times = (start + (births[pod] + age) * 60) * 1000 + offsets[pod, sources]
        yield from requests(series, (kinds * count + pod).ravel(), times.ravel(), values.ravel())
        yield None


def buckets(start: int, end: int, scale: float) -> Iterator[Write]:
    rng, pods = Dice(), max(1, round(2 * scale))
    pod, path, variant, bucket = np.indices((pods, max(2, round(54 * min(1, 2 * scale))), 32, 26)).reshape(4, -1)
    series = labels({'__name__': 'api_request_duration_seconds_bucket', 'job': 'web', 'namespace': 'shop', 'pod': pod_name(pod),
                     'instance': join('10.9.0.', pod, ':8080'), 'path': join('/api/service-', path), 'method': pick(['GET', 'POST', 'PUT', 'DELETE'], variant % 4),
                     'status': 200 + variant // 4 * 43, 'le': pick([f'{1e-4 * 1.5 ** n:.6g}' for n in range(25)] + ['+Inf'], bucket)})
    values = np.zeros(len(pod))
    for second in range(start, end, 15):
        values += rng.poisson(0.3, (len(pod) // 26, 26)).cumsum(1).ravel()
        # As from a collector that keeps series in a hash map, their order changes.
        for ids in np.split(np.arange(len(pod)), pods):
            rng.shuffle(ids)
            yield from requests(series, ids, second * 1000 + 100 + 700 * pod[ids], values[ids])


def names(start: int, end: int, scale: float) -> Iterator[Write]:
    rng, (name, instance) = Dice(), np.indices((max(100, round(25_000 * scale)), 4)).reshape(2, -1)
    series = labels({'__name__': join(*(join(pick(WORDS, name // 50 ** n % 50), '_') for n in range(3)), 'seconds'), 'job': join('app-', name % 97),
                     'instance': join('host-', name % 97 * 4 + instance), 'namespace': join('team-', name % 97 % 10)})
    for second in range(start, end, 60):
        offsets = rng.integers(1, 60_000, len(name))
        ids = np.argsort(offsets)
        yield from requests(series, ids, second * 1000 + offsets[ids], rng.lognormal(0, 1, len(ids)))


def gaps(start: int, end: int, scale: float) -> Iterator[Write]:
    rng, (sender, route, kind) = Dice(), np.indices((max(2, round(300 * scale)), 10, 2)).reshape(3, -1)
    series = labels({'__name__': pick(['checkout_requests', 'checkout_latency_ms'], kind), 'job': 'statsd', 'pod': pod_name(sender), 'route': pick(WORDS, route)})
    chances = rng.uniform(0.2, 1, len(sender))
    for first in range(start, end, 7200):
        minute, ids = np.nonzero(rng.random((120, len(sender))) < chances)
        yield from requests(series, ids, (first + 60 * minute) * 1000 + 1 + 97 * sender[ids] % 59_000, rng.integers(1, 500, len(ids)))
        yield None


def history(start: int, end: int, scale: float) -> Iterator[Write]:
    rng, times = Dice(), np.arange(start, end, 30) * 1000 + 100
    for node in range(max(2, round(250 * scale))):
        for name, values in ('node_cpu_seconds_total', rng.integers(3000, size=len(times)).cumsum() / 100), ('node_load1', rng.integers(800, size=len(times)) / 100):
            yield floats(labels({'__name__': [name], 'job': 'node', 'instance': f'node-{node}', 'rack': f'rack-{node // 10}'}), times + node, values)


def native(start: int, end: int, scale: float) -> Iterator[Write]:
    rng, width, (pod, route) = Dice(), 40, np.indices((max(2, round(250 * scale)), 20)).reshape(2, -1)
    series = labels({'__name__': 'rpc_duration_seconds', 'job': 'rpc', 'namespace': join('team-', pod % 10), 'pod': pod_name(pod), 'route': pick(WORDS, route)})
    # Schema 3, and one span of buckets that begins at a negative index.
    layout = join(b'\x20\x06', field(11, b'\x08', varints(2 * (70 - route) - 1), b'\x10', bytes([width])))
    # The counting began earlier. Prometheus 3.5 would extrapolate a new histogram to below zero.
    counts, sums = np.full((len(pod), width), 100, np.int64), np.full(len(pod), 100.0)
    for second in range(start, end, 30):
        counts += (new := rng.poisson(4 * np.exp(-np.linspace(-3, 3, width) ** 2), counts.shape))
        sums += new.sum(1) * rng.lognormal(-4, 0.2, len(pod))
        deltas = np.diff(counts, prepend=0).ravel()
        encoded = field(4, b'\x08', varints(counts.sum(1)), b'\x19', fixed(sums), layout, field(12, runs(varints(deltas << 1 ^ deltas >> 63), np.full(len(pod), width))),
                        b'\x78', varints(second * 1000 + 1 + 97 * pod % 29_000))
        for first in range(0, len(pod), 500):
            yield remote_write(series[first:first + 500], encoded[first:first + 500])


class Export(NamedTuple):
    """The cumulative data points of all pods and routes."""
    times_ms: Numbers
    counts: Numbers
    sums: Numbers
    gauges: Numbers


def otlp_points(scale: float) -> tuple[Numbers, dict[str, Column]]:
    """The pod and the attributes of each data point."""
    pod, route = np.indices((max(2, round(300 * scale)), OTLP_ROUTES)).reshape(2, -1)
    return pod, {'http.route': join('/api/', pick(WORDS, (pod % 40 + route) % 50)), 'http.request.method': 'GET', 'shard': join('s', pod)}


def exports(start: int, end: int, pod: Numbers) -> Iterator[Export]:
    rng, counts, sums = Dice(), np.zeros((len(pod), len(OTLP_BOUNDS) + 1), np.int64), np.zeros(len(pod))
    for second in range(start, end, 30):
        counts += (new := rng.poisson(6 * np.exp(-np.linspace(-1, 3, counts.shape[1]) ** 2), counts.shape))
        sums += new.sum(1) * rng.lognormal(-3, 0.2, len(pod))
        yield Export(second * 1000 + 1 + 97 * pod % 29_000, counts, sums, rng.random(len(pod)) * 1e6)


def otlp(start: int, end: int, scale: float) -> Iterator[Write]:
    pod, pairs = otlp_points(scale)
    pods = np.unique(pod)
    resources = field(1, attributes(1, {
        'service.name': pick(WORDS, pods % 40), 'service.instance.id': hexes(pods, 6, 16), 'k8s.cluster.name': 'prod-eu', 'k8s.namespace.name': join('team-', pods % 10),
        'k8s.pod.name': pod_name(pods), 'k8s.pod.uid': hexes(pods, 3, 16), 'container.id': hexes(pods, 4, 32), 'telemetry.sdk.language': 'java'}))

    def metric(name: str, unit: str, number: int, points: Column, rest: bytes) -> Column:
        return field(2, field(1, name), field(3, unit), field(number, runs(field(1, points), np.full(len(pods), OTLP_ROUTES)), rest))

    for times_ms, counts, sums, gauges in exports(start, end, pod):
        # The counting began a day earlier.
        times = join(b'\x11', fixed(np.full(len(pod), (start - DAY) * 10**9)), b'\x19', fixed(times_ms * 10**6))
        histograms = join(times, b'\x21', fixed(counts.sum(1)), b'\x29', fixed(sums), field(6, fixed(counts)), field(7, np.array(OTLP_BOUNDS).tobytes()), attributes(9, pairs))
        metrics = join(metric('shop.request.duration', 's', 9, histograms, b'\x10\x02'),
                       metric('shop.orders', '{order}', 7, join(times, b'\x31', fixed(counts[:, 3]), attributes(7, pairs)), b'\x10\x02\x18\x01'),
                       metric('shop.queue.size', 'By', 5, join(times, b'\x21', fixed(gauges), attributes(7, pairs)), b''))
        encoded = field(1, resources, field(2, field(1, field(1, 'shop')), metrics))
        for first in range(0, len(pods), 30):
            yield {}, whole(encoded[first:first + 30])


def translated_otlp(start: int, end: int, scale: float) -> Iterator[Write]:
    """The series that queries of those read, under the names that OpenTelemetry specifies for Prometheus."""
    pod, pairs = otlp_points(scale)
    common = {name.replace('.', '_'): value for name, value in pairs.items()}
    kinds = [{'__name__': 'shop_request_duration_seconds_bucket', 'le': str(le)} for le in (*OTLP_BOUNDS, '+Inf')]
    series = pa.concat_arrays([labels(common | own) for own in (*kinds, {'__name__': 'shop_orders_total'}, {'__name__': 'shop_queue_size_bytes'})])
    for times_ms, counts, _, gauges in exports(start, end, pod):
        values = np.concatenate([counts.cumsum(1).T.ravel(), counts[:, 3], gauges])
        yield from requests(series, np.arange(len(values)), np.resize(times_ms, len(values)), values)
