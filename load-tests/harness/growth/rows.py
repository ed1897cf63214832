"""Encodes the lines, spans, samples and profiles of pods from prepared parts. Times are Unix seconds."""
import collections
import dataclasses
import functools
import math
import random
import struct
import zlib
from collections.abc import Iterable
from typing import NamedTuple
from urllib.parse import urlencode

import cramjam

from harness import remote_write
from harness.compare import signals
from harness.growth.corpus import LogFile
from harness.traces import otlp, workload
from harness.traces.otlp import field

SHOP_SPANS = 20_000
SPANS_PER_TRACE = 19
# Series share this many sequences of values.
CURVES = 997
STACKS, STACKS_PER_PROFILE = 400, 50
METRICS = ['container_cpu_usage_seconds_total', 'container_cpu_cfs_periods_total', 'container_memory_working_set_bytes']
# With these masks, random bits become a varint of five bytes that is under a second in nanoseconds.
NANOS_RANDOM, NANOS_SET = 0x7f7f7f7f, 0x0180808080

varint = functools.lru_cache(1 << 16)(otlp.varint)


class Route(NamedTuple):
    path: str
    headers: dict[str, str]
    # The option of the Victoria peer, and its path.
    peer: tuple[str, str] | None = None


ROUTES = {
    'metrics': Route('/api/v1/push', signals.SNAPPY, signals.METRICS_PEER),
    # VictoriaLogs would otherwise replace a JSON line by its fields, and give other results.
    'logs': Route(signals.LOKI_PUSH, signals.PROTOBUF, (signals.LOGS_PEER[0], f'{signals.LOGS_PEER[1]}?disable_message_parsing=1')),
    'traces': Route('/otlp/v1/traces', signals.PROTOBUF, signals.TRACES_PEER),
    'profiles': Route('/ingest', {}),
    'resources': Route('/api/v1/kubernetes/upload', signals.JSON),
    'events': Route('/api/v1/kubernetes/upload', signals.JSON),
}


class Write(NamedTuple):
    signal: str
    body: bytes
    rows: int
    query_string: str = ''


@dataclasses.dataclass(eq=False)
class Pod:
    cluster: str
    namespace: str
    workload: str
    name: str
    node: str

    def __post_init__(self) -> None:
        self.seed = zlib.crc32(self.name.encode())
        self.labels = {'cluster': self.cluster, 'container': 'app', 'namespace': self.namespace, 'node': self.node, 'pod': self.name,
                       'workload': self.workload}
        self.stream = field(1, selector(self.labels).encode())
        self.resource = field(1, otlp.key_values(1, {
            'service.name': self.workload, 'k8s.cluster.name': self.cluster, 'k8s.namespace.name': self.namespace, 'k8s.pod.name': self.name,
            'k8s.deployment.name': self.workload, 'k8s.node.name': self.node, 'container.id': random.Random(self.seed).randbytes(32).hex()}))


def selector(labels: dict[str, str]) -> str:
    return '{' + ', '.join(f'{name}="{value}"' for name, value in labels.items()) + '}'


def due(per_second: float, seconds: range) -> range:
    """The numbers of the items of a steady sequence that fall into these seconds."""
    return range(math.floor(seconds.start * per_second), math.floor(seconds.stop * per_second))


def snappy(parts: Iterable[bytes]) -> bytes:
    return bytes(cramjam.snappy.compress_raw(b''.join(parts)))


def push(rng: random.Random, seconds: range, streams: dict[Pod, list[bytes]]) -> Write:
    """Spreads each pod's entries over the seconds. They are Loki's, and lack only their timestamps."""
    def stream(pod: Pod, entries: list[bytes]) -> bytes:
        times = sorted((at, rng.getrandbits(32) & NANOS_RANDOM | NANOS_SET) for at in rng.choices(seconds, k=len(entries)))
        # A timestamp takes 14 bytes with its header.
        return field(1, pod.stream + b''.join([
            b'\x12%b\x0a\x0c\x08%b\x10%b%b' % (varint(14 + len(entry)), varint(at), nanos.to_bytes(5, 'little'), entry)
            for (at, nanos), entry in zip(times, entries, strict=True)]))

    return Write('logs', snappy(stream(pod, entries) for pod, entries in streams.items() if entries), sum(map(len, streams.values())))


def lines(pod: Pod, file: LogFile, numbers: range) -> list[bytes]:
    return file.lines(pod.name, pod.seed + numbers.start, len(numbers))


def entries(texts: list[bytes]) -> list[bytes]:
    return [b'\x12%b%b' % (varint(len(line)), line) for line in texts]


class Step(NamedTuple):
    """A span without its ids and place."""
    parent: int | None
    service: int
    offset_ns: int
    duration_ns: int
    details: bytes
    has_failed: bool


@functools.cache
def shop_traces() -> list[list[Step]]:
    shop = workload.Shop(1)
    services = list(shop.pods)

    def step(trace: list[workload.Span], span: workload.Span) -> Step:
        status = field(2, span.error.encode()) + b'\x18\x02' if span.error else b''
        details = field(5, span.name.encode()) + bytes([0x30, span.kind]) + otlp.key_values(9, span.attributes) + field(15, status)
        parent = trace.index(span.parent) if span.parent else None
        return Step(parent, services.index(span.pod.service), span.start - trace[0].start, span.end - span.start, details, bool(span.error))

    return [[step(trace, span) for span in trace] for trace in shop.traces(SHOP_SPANS, 0)]


def failed_trace() -> list[Step]:
    return next(steps for steps in shop_traces() if steps[0].has_failed and any(step.has_failed for step in steps[1:]))


def spans(rng: random.Random, seconds: range, workloads: list[list[Pod]], roots: dict[bytes, workload.Attributes], failed_id: bytes | None = None) -> Write:
    """A trace for each id in `roots`, whose first span also gets those attributes. It crosses the workloads and their namespaces."""
    by_pod = collections.defaultdict(list)
    for trace_id, attributes in roots.items():
        steps = failed_trace() if trace_id == failed_id else rng.choice(shop_traces())
        pods = [rng.choice(replicas) for replicas in workloads]
        began, ids = rng.randrange(seconds.start * 10**9, seconds.stop * 10**9), [rng.randbytes(8) for _ in steps]
        for span_id, (parent, service, offset_ns, duration_ns, details, _) in zip(ids, steps, strict=True):
            start = began + offset_ns
            times = struct.pack('<BQBQ', 0x39, start, 0x41, start + duration_ns + rng.getrandbits(14))
            own = otlp.key_values(9, attributes) if parent is None else b'\x22\x08' + ids[parent]
            span = b'\x0a\x10%b\x12\x08%b%b%b%b' % (trace_id, span_id, own, times, details)
            by_pod[pods[service % len(pods)]].append(b'\x12%b%b' % (varint(len(span)), span))
    body = b''.join(field(1, pod.resource + field(2, b''.join(encoded))) for pod, encoded in by_pod.items())
    return Write('traces', body, sum(map(len, by_pod.values())))


@functools.cache
def series_of(pod: Pod, count: int) -> list[tuple[bytes, int]]:
    """Their encoded labels and curves."""
    names = [*METRICS, *(f'app_operation_{number}_total' for number in range(count))][:count]
    labels = b''.join(map(remote_write.label, pod.labels.items()))
    return [(remote_write.label(('__name__', name)) + labels, (pod.seed + number) % CURVES) for number, name in enumerate(names)]


@functools.lru_cache(4 * CURVES)
def curve(number: int, times: range) -> bytes:
    """A counter that rises unevenly, by less than one a second."""
    return remote_write.samples((at, (at * (number + 100) + hash((number, at)) % 500) // 100 / 100) for at in times)


def samples(times: range, pods: list[Pod], series_per_pod: int) -> Write:
    series = [labels + curve(number, times) for pod in pods for labels, number in series_of(pod, series_per_pod)]
    return Write('metrics', snappy([b'\x0a%b%b' % (varint(len(one)), one) for one in series]), len(series) * len(times))


@functools.cache
def stacks_of(program: int) -> list[str]:
    rng = random.Random(program)
    return [';'.join(f'program{program}/package{depth}.function{rng.randrange(1 + depth // 2)}' for depth in range(rng.randrange(8, 24)))
            for _ in range(STACKS)]


def profile(rng: random.Random, at: int, pod: Pod, program: int) -> Write:
    name = f'{pod.workload}.cpu{{cluster={pod.cluster},namespace={pod.namespace},pod={pod.name}}}'
    body = '\n'.join(f'{stack} {1 + rng.getrandbits(4)}' for stack in rng.sample(stacks_of(program), STACKS_PER_PROFILE))
    return Write('profiles', body.encode(), 1, '?' + urlencode({'name': name, 'from': at, 'until': at + 60}))
