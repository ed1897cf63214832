"""Keeps replacing the pods of a cluster, and prints each binary's memory as JSON lines; see load-tests/README.md.

It exits with 1 if a request fails, or if the memory in the last quarter of the run exceeds that in the quarter before by too much.
"""
import argparse
import collections
import contextlib
import json
import random
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from harness import programs
from harness.compare import report, servers
from harness.compare.servers import Server
from harness.diagnosis import workload as simulation
from harness.growth import corpus, measure, rows, sites
from harness.growth.rows import Pod, Write
from harness.traces.queries import fetch

CLUSTER = 'churning'
TICK_SECONDS, REPORT_SECONDS = 10, 60
WORKLOADS, REPLICAS, NAMESPACES, NODES = 24, 5, 4, 6
SERIES_PER_POD, LINES_PER_POD, TRACES = 20, 10, 20
GROWTH_MAX = 1.1
# Rows leave the head and the bucket, and the caches fill, early in the run.
FLAGS = '--ingester.flush-age=2m', '--querier.cache-bytes=15MiB', '--querier.result-cache-bytes=5MiB', '--compactor.retention-grace=0s'
KEPT = '900s'
LIMITS = {'retention': KEPT, 'log_retention': KEPT, 'table_retention': dict.fromkeys(('spans', 'profiles', 'resources', 'events'), KEPT)}


class Churn:
    """In each tick, every workload replaces its oldest pod."""

    def __init__(self, pod_logs: Path) -> None:
        self.rng, self.files = random.Random(1), corpus.files_in(pod_logs)
        self.workloads: list[collections.deque[Pod]] = [collections.deque() for _ in range(WORKLOADS)]

    def new_pod(self, number: int) -> Pod:
        name = f'service-{number}'
        return Pod(CLUSTER, f'team-{number % NAMESPACES}', name, f'{name}-{self.rng.randbytes(5).hex()}', f'node-{self.rng.randrange(NODES)}')

    def replace(self, at: int) -> Iterator[Write]:
        versions, events = [], []
        for number, pods in enumerate(self.workloads):
            changes = [('deleted', pods.popleft())] if pods else []
            while len(pods) < REPLICAS:
                pods.append(self.new_pod(number))
                changes.append(('created', pods[-1]))
            for action, pod in changes:
                body = {'spec': {'nodeName': pod.node, 'containers': [{'name': 'app', 'image': 'registry.example/app:1'}]}, 'status': {'phase': 'Running'}}
                version = simulation.version(at + simulation.AGE_SECONDS, ('Pod', pod.namespace, pod.name), body, pod.workload)
                versions.append(version | {'action': action, 'resource_version': str(at)})
                events.append({'time': at * 10**9, 'event_uid': self.rng.randbytes(16).hex(), 'type': 'Normal', 'reason': action.title(), 'count': 1,
                               'message': f'The pod {pod.name} was {action}', 'id': version['id']})
        for signal, key, records in ('resources', 'versions', versions), ('events', 'events', events):
            yield Write(signal, json.dumps({'cluster': CLUSTER, key: records}).encode(), len(records))

    def writes(self, tick: int, at: int) -> Iterator[Write]:
        yield from self.replace(at)
        seconds, numbers = range(at - TICK_SECONDS, at), rows.due(LINES_PER_POD, range(tick, tick + 1))
        workloads = [list(pods) for pods in self.workloads]
        yield rows.samples(range(at, at + 1), [pod for pods in workloads for pod in pods], SERIES_PER_POD)
        # The sender's own memory must stay level too.
        rows.series_of.cache_clear()
        yield rows.push(self.rng, seconds, {pod: rows.entries(rows.lines(pod, self.files[number % len(self.files)], numbers))
                                            for number, pods in enumerate(workloads) for pod in pods})
        yield rows.spans(self.rng, seconds, workloads, {self.rng.randbytes(16): {} for _ in range(TRACES)})
        yield rows.profile(self.rng, at - TICK_SECONDS, workloads[tick % WORKLOADS][-1], tick % WORKLOADS)


def query(server: Server, pod: Pod, at: int) -> None:
    """What a viewer of a pod asks."""
    period: dict[str, str | int] = {'start': at - 600, 'end': at}
    fetch(f'{server.read_url}/api/v1/query_range', query=f'sum by (pod) (rate({rows.METRICS[0]}{{workload="{pod.workload}"}}[1m]))', step=30, **period)
    fetch(f'{server.read_url}/loki/api/v1/query_range', query=rows.selector(pod.labels), **period)
    fetch(f'{server.read_url}/tempo/api/search', q=f'{{ resource.k8s.pod.name = "{pod.name}" }}', **period)
    fetch(f'{server.read_url}/api/v1/resources', kind='Pod', namespace=pod.namespace)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    sites.add_servers(parser, has_peers=False)
    parser.add_argument('--pod-logs', type=Path, metavar='DIR', required=True, help='pods repeat the lines of its *.log files')
    parser.add_argument('--minutes', type=measure.positive(int), default=180)
    args = parser.parse_args()
    if args.minutes < 4:
        parser.error('the quarters of a run need at least 4 minutes')
    churn, memory = Churn(args.pod_logs), collections.defaultdict(list)
    with contextlib.ExitStack() as stack:
        limits = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix='sextant-churn-')), 'limits.yaml')
        limits.write_text(json.dumps({'defaults': LIMITS}))
        running = {name: stack.enter_context(servers.sextant(binary, *FLAGS, f'--limits-file={limits}')) for name, binary in sites.binaries(args).items()}
        began = int(time.time())
        for tick in range(1, args.minutes * 60 // TICK_SECONDS + 1):
            at = began + tick * TICK_SECONDS
            time.sleep(max(0, at - time.time()))
            for write in churn.writes(tick, at):
                for server in running.values():
                    sites.send(server, write)
            if (at - began) % REPORT_SECONDS == 0:
                for name, server in running.items():
                    memory[name].append(programs.anonymous_mib(server.pids[0]))
                    programs.report(binary=name, minute=(at - began) // 60, anonymous_mib=memory[name][-1], cpu_s=server.cpu())
                    query(server, churn.workloads[tick % WORKLOADS][0], at)
    quarter, growth = args.minutes // 4, {}
    for name, figures in memory.items():
        growth[name] = statistics.mean(figures[-quarter:]) / statistics.mean(figures[-2 * quarter:-quarter])
        programs.report(binary=name, last_quarter_over_third=growth[name])
    sys.exit(f'the memory of the build grew {growth[report.BUILD]:.2f} times' if growth[report.BUILD] > GROWTH_MAX else 0)


if __name__ == '__main__':
    main()
