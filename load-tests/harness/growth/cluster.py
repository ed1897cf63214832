"""A simulated cluster. What it sends for a period depends neither on other clusters nor on earlier periods."""
import hashlib
import json
import random
import uuid
from collections.abc import Collection, Iterator
from pathlib import Path

from harness.diagnosis import workload as simulation
from harness.diagnosis.workload import Json
from harness.growth import corpus, rows
from harness.growth.rows import Pod, Write

MINUTE, HOUR, DAY = 60, 3600, 86_400
# The queries read this long a period.
RECENT_SECONDS = 2 * HOUR
# Longer turns would sort a flush by cluster, which real senders do not.
TURN_SECONDS = 2 * MINUTE
# Even a lone cluster then has blocks to merge.
FLUSH_SECONDS = 30 * MINUTE
SCRAPE_SECONDS, PROFILE_SECONDS, JOB_SECONDS = MINUTE, 10 * MINUTE, 5 * MINUTE
LINES_PER_POD_SECOND = 10 / MINUTE
TRACES_PER_SECOND = 10_000 / rows.SPANS_PER_TRACE / RECENT_SECONDS
SERIES_PER_POD, NAMESPACES, PROGRAMS = 10, 4, 200
# Both have a mean of 1, so that 100 clusters send 100 times the rows of the first.
NEIGHBOUR_VOLUMES = 0.5, 4, 0.1, 1, 0.2, 2, 0.3, 0.7, 0.2
WORKLOAD_VOLUMES = 1, 4, 0.1, 0.2, 1.5, 0.2, 0.5, 0.5, 1, 1

# `None` stands for a flush.
Writes = Iterator[Write | None]


def periods(seconds: range, length: int) -> Iterator[range]:
    return (seconds[first:first + length] for first in range(0, len(seconds), length))


class Cluster:
    """Number 0 is the one that the queries read. All have the same names of namespaces and workloads."""

    def __init__(self, number: int, end: int, pod_logs: Path, scale: float = 1, workloads: int = 8) -> None:
        # The first sorts among the others.
        self.name = f'cluster-{"5a0c3e8"[number % 7]}{number}'
        self.end, self.pod_logs = end, pod_logs
        self.volume = scale * (NEIGHBOUR_VOLUMES[number % len(NEIGHBOUR_VOLUMES)] if number else 1)
        rng = random.Random(self.name)
        self.revision = rng.randbytes(4).hex()
        self.programs = rng.sample(range(PROGRAMS), workloads)
        # The last trace has this id. It fails, so that the searches find something at any scale.
        self.trace_id = rng.randbytes(16)
        # The broken one is the second of the first namespace.
        names = [simulation.BROKEN if index == NAMESPACES else simulation.WORKLOADS[index] for index in range(workloads)]
        self.workloads = [[Pod(self.name, f'team-{index % NAMESPACES}', name, *pod) for pod in simulation.pods(name, self.revision)]
                          for index, name in enumerate(names)]
        self.pods = [pod for replicas in self.workloads for pod in replicas]

    def relative(self, seconds: range) -> range:
        """Contents depend on this, so that they are the same on any day."""
        return range(seconds.start - self.end, seconds.stop - self.end)

    def rng(self, signal: str, seconds: range) -> random.Random:
        return random.Random(f'{self.name} {signal} {self.relative(seconds)}')

    def lines(self, seconds: range) -> dict[Pod, list[bytes]]:
        """Oldest first. A period has the same lines however it is divided."""
        files = corpus.files_in(self.pod_logs)
        streams: dict[Pod, list[bytes]] = {}
        for pods, program, volume in zip(self.workloads, self.programs, WORKLOAD_VOLUMES, strict=False):
            numbers = rows.due(LINES_PER_POD_SECOND * volume * self.volume, self.relative(seconds))
            streams |= {pod: rows.lines(pod, files[program * len(files) // PROGRAMS], numbers) for pod in pods}
        return streams

    def logs(self, seconds: range) -> Iterator[Write]:
        yield rows.push(self.rng('logs', seconds), seconds, {pod: rows.entries(lines) for pod, lines in self.lines(seconds).items()})

    def traces(self, seconds: range) -> Iterator[Write]:
        rng, numbers = self.rng('traces', seconds), rows.due(TRACES_PER_SECOND * self.volume, self.relative(seconds))
        ids = [self.trace_id if number == -1 else rng.randbytes(16) for number in numbers]
        yield rows.spans(rng, seconds, self.workloads, {one: {'order.id': rng.randbytes(8).hex()} for one in ids}, self.trace_id)

    def metrics(self, seconds: range) -> Iterator[Write]:
        yield rows.samples(seconds[::SCRAPE_SECONDS], self.pods, max(len(rows.METRICS), round(SERIES_PER_POD * self.volume)))

    def profiles(self, seconds: range) -> Iterator[Write]:
        rng = self.rng('profiles', seconds)
        for at in seconds[::max(1, round(PROFILE_SECONDS / self.volume))]:
            for pods, program in zip(self.workloads, self.programs, strict=True):
                yield rows.profile(rng, at, pods[0], program)

    def uid(self, name: str) -> str:
        """Real ones are random, so a block's range of them excludes nothing."""
        return str(uuid.UUID(bytes=hashlib.sha256(f'{self.name} {name}'.encode()).digest()[:16]))

    def pod_uid(self, pod: Pod) -> str:
        return self.uid(f'Pod/{pod.namespace}/{pod.name}')

    def with_uid(self, version: Json) -> Json:
        old = version['id']['uid']
        new = self.uid(old)
        return version | {'id': version['id'] | {'uid': new}, 'object': version['object'].replace(old, new)}

    def upload(self, signal: str, records: list[Json], **more: Json) -> Write:
        key = 'events' if signal == 'events' else 'versions'
        return Write(signal, json.dumps({'cluster': self.name, key: records, **more}).encode(), len(records))

    def objects(self, created: int) -> list[Json]:
        """Those that never change."""
        at, ready = created + simulation.AGE_SECONDS, {'status': {'conditions': [{'type': 'Ready', 'status': 'True'}]}}
        found = [simulation.version(at, ('Node', '', node), ready) for node in sorted({pod.node for pod in self.pods})]
        for pod, *_ in self.workloads:
            found += simulation.objects(at, pod.namespace, pod.workload, self.revision)
        return list(map(self.with_uid, found))

    def resources(self, seconds: range) -> Iterator[Write]:
        """The pods of a job, which live for a minute."""
        body = {'spec': {'nodeName': self.pods[0].node, 'containers': [{'name': 'app', 'image': 'registry.example/report:1'}]},
                'status': {'phase': 'Succeeded'}}
        versions = []
        for at in seconds[::JOB_SECONDS]:
            pod = self.with_uid(simulation.version(at + simulation.AGE_SECONDS, ('Pod', simulation.DIAGNOSED, f'report-{at}'), body, 'report'))
            versions += [pod | {'action': 'created'}, pod | {'action': 'deleted', 'resource_version': '2', 'time': (at + MINUTE) * 10**9}]
        yield self.upload('resources', versions)

    def events(self, seconds: range) -> Iterator[Write]:
        yield self.upload('events', [
            {'time': at * 10**9, 'event_uid': self.uid(f'{pod.name} {at}'), 'type': 'Normal', 'reason': 'Synced', 'count': 1,
             'message': f'Synced the volumes of {pod.name}',
             'id': {'api_version': 'v1', 'kind': 'Pod', 'namespace': pod.namespace, 'name': pod.name, 'uid': self.pod_uid(pod)}}
            for at in seconds[::max(1, round(FLUSH_SECONDS / self.volume))] for pod in self.pods])

    def writes(self, signals: Collection[str], seconds: range) -> Iterator[Write]:
        makers = {'metrics': self.metrics, 'logs': self.logs, 'traces': self.traces, 'profiles': self.profiles, 'resources': self.resources,
                  'events': self.events}
        for signal in sorted(signals):
            yield from makers[signal](seconds)


def recent(clusters: list[Cluster], signals: set[str], end: int) -> Writes:
    """The period that the queries read."""
    frequent = signals & {'logs', 'traces'}
    for period in periods(range(end - RECENT_SECONDS, end), FLUSH_SECONDS):
        for turn in periods(period, TURN_SECONDS):
            for cluster in clusters:
                yield from cluster.writes(frequent, turn)
        for cluster in clusters:
            yield from cluster.writes(signals - frequent, period)
        yield None
