"""Sends a fleet's small requests at a steady rate to one process, to three replicas and to the peers; see load-tests/README.md.

It exits with 1 if a request fails, a sender falls behind, or a server stores another number of rows than it got.
"""
import argparse
import collections
import concurrent.futures
import contextlib
import http.client
import random
import statistics
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path

from harness import programs
from harness.compare import report, servers
from harness.compare.servers import Server
from harness.growth import corpus, measure, rows, sites
from harness.growth.rows import Pod, Write

INTERVAL_SECONDS = {'logs': 1, 'traces': 1, 'metrics': 5}
PODS_PER_NODE, LINES_PER_POD, SERIES_PER_POD, NODES_PER_CLUSTER, NAMESPACES = 10, 2, 50, 10, 4
BEHIND_SECONDS_MAX = 5
CORES, WITH_FLUSH, BEHIND, PEERS = 'cores', 'cores with the flush', 'seconds behind, at most', 'the Victoria programs'
# Without a ruler, a cluster has no built-in rules either.
CLUSTER = '--distributors=1', '--queriers=1'

# The server of each signal.
Backend = dict[str, Server]


class Lane:
    """One node's connection for one signal."""

    def __init__(self, signal: str, pods: list[Pod], files: list[corpus.LogFile]) -> None:
        self.signal, self.pods, self.files = signal, pods, files
        self.rng = random.Random(f'{pods[0].node} {signal}')
        self.rows = 0
        self.latencies: list[float] = []
        self.behind = 0.0

    def write(self, tick: int, at: int) -> Write:
        second = range(at - 1, at)
        if self.signal == 'metrics':
            return rows.samples(second, self.pods, SERIES_PER_POD)
        if self.signal == 'traces':
            return rows.spans(self.rng, second, [[pod] for pod in self.pods], {self.rng.randbytes(16): {}})
        numbers = rows.due(LINES_PER_POD, range(tick, tick + 1))
        return rows.push(self.rng, second, {pod: rows.entries(rows.lines(pod, file, numbers)) for pod, file in zip(self.pods, self.files, strict=True)})

    def run(self, server: Server, began: float, measured: float, stop: threading.Event) -> None:
        route, interval = rows.ROUTES[self.signal], INTERVAL_SECONDS[self.signal]
        path = route.peer[1] if route.peer and server.is_victoria else route.path
        tick, due = 0, began + self.rng.random() * interval
        with contextlib.closing(http.client.HTTPConnection(server.write_url.removeprefix('http://'), timeout=60)) as connection:
            while not stop.wait(due - time.time()):
                write = self.write(tick, int(due))
                sent = time.time()
                connection.request('POST', path, write.body, route.headers)
                reply = connection.getresponse()
                text = reply.read()
                if reply.status >= 300:
                    raise SystemExit(f'{path}: {reply.status} {text[:300]!r}')
                self.rows += write.rows
                if sent >= measured:
                    self.latencies.append(time.time() - sent)
                if time.time() >= measured:
                    self.behind = max(self.behind, time.time() - due)
                tick += 1
                due += interval


def lanes_of(args: argparse.Namespace) -> Iterator[Lane]:
    for node in range(args.nodes):
        cluster = f'cluster-{node // NODES_PER_CLUSTER}'
        pods = [Pod(cluster, f'team-{i % NAMESPACES}', f'service-{i}', f'service-{i}-{node}', f'node-{node}') for i in range(PODS_PER_NODE)]
        files = random.Random(cluster).choices(corpus.files_in(args.pod_logs), k=len(pods))
        yield from (Lane(signal, pods, files) for signal in args.only)


def flush_seconds(server: Server) -> float:
    before = server.cpu()
    server.settle()
    return server.cpu() - before


def load(args: argparse.Namespace, backend: Backend) -> dict[str, float]:
    lanes, stop, first = list(lanes_of(args)), threading.Event(), backend[args.only[0]]
    pids = {pid for server in backend.values() for pid in server.pids}
    # This prepares the parts of requests before the load begins.
    for lane in lanes:
        lane.write(0, int(time.time()))
    began = time.time() + 1
    with concurrent.futures.ThreadPoolExecutor(len(lanes)) as pool:
        try:
            running = [pool.submit(lane.run, backend[lane.signal], began, began + args.warm_up, stop) for lane in lanes]
            time.sleep(max(0, began + args.warm_up - time.time()))
            before, since = {pid: programs.cpu_seconds(pid) for pid in pids}, time.monotonic()
            concurrent.futures.wait(running, args.seconds, concurrent.futures.FIRST_EXCEPTION)
            seconds = time.monotonic() - since
            cores = {pid: (programs.cpu_seconds(pid) - used) / seconds for pid, used in before.items()}
            memory = sum(map(programs.anonymous_mib, pids))
        finally:
            stop.set()
    sent: collections.Counter[str] = collections.Counter()
    for lane, future in zip(lanes, running, strict=True):
        future.result()
        sent[lane.signal] += lane.rows
    # Sextant flushes nothing in so short a run, while the peers write and merge all the time.
    deferred = sum(map(flush_seconds, backend.values() if first.is_victoria else [first])) / (args.warm_up + seconds)
    for signal, server in backend.items():
        sites.check_count(server, signal, sent[signal])
    if not (latencies := sorted(latency * 1000 for lane in lanes for latency in lane.latencies)):
        raise SystemExit(f'no request was sent in {args.seconds} s')
    return {CORES: sum(cores.values()), WITH_FLUSH: sum(cores.values()) + deferred, 'anonymous MiB': memory, 'median ms': statistics.median(latencies),
            'p99 ms': latencies[len(latencies) * 99 // 100], 'requests a second': len(latencies) / seconds, BEHIND: max(lane.behind for lane in lanes),
            **{f'{CORES}, {role}s': sum(cores[pid] for pid in some) for role, some in first.by_role.items()}}


def one_round(args: argparse.Namespace, xtask: Path) -> Iterator[tuple[str, dict[str, float]]]:
    for name, binary in sites.binaries(args).items():
        with servers.sextant(binary, '--ruler.builtin-rules=off') as server:
            yield name, load(args, dict.fromkeys(args.only, server))
        if args.replicas:
            with servers.replicated(xtask, binary, *CLUSTER) as server:
                yield f'{name}, three replicas', load(args, dict.fromkeys(args.only, server))
    if peers := sites.peers(args):
        with contextlib.ExitStack() as stack:
            yield PEERS, load(args, {signal: stack.enter_context(servers.victoria(peers[signal])) for signal in args.only})


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    sites.add_servers(parser)
    parser.add_argument('--pod-logs', type=Path, metavar='DIR', required=True, help='pods repeat the lines of its *.log files')
    parser.add_argument('--only', nargs='+', choices=INTERVAL_SECONDS, default=list(INTERVAL_SECONDS))
    parser.add_argument('--replicas', action='store_true', help='add a cluster of each binary')
    parser.add_argument('--tools', type=Path, help='the directory of xtask (default: that of the build)')
    parser.add_argument('--nodes', type=measure.positive(int), default=200, help='each takes three threads and connections')
    parser.add_argument('--warm-up', type=measure.positive(float), default=15, metavar='SECONDS')
    parser.add_argument('--seconds', type=measure.positive(float), default=60)
    parser.add_argument('--rounds', type=measure.positive(int), default=1, help='each has new servers, and the median counts')
    args = parser.parse_args()
    if (peers := sites.peers(args)) and (lacking := [signal for signal in args.only if signal not in peers]):
        parser.error(f'the peers must get the same load, so add --victoria-{lacking[0]} or use --only')
    xtask = (args.tools or args.build.absolute().parent) / 'xtask'
    if args.replicas and not xtask.exists():
        parser.error(f'--replicas needs {xtask}')
    rounds = [dict(one_round(args, xtask)) for _ in range(args.rounds)]
    medians = {name: {row: statistics.median(one[name][row] for one in rounds) for row in figures} for name, figures in rounds[0].items()}
    titles = dict.fromkeys(row for figures in medians.values() for row in figures)
    lines = [[row, *(report.number(figures.get(row)) for figures in medians.values())] for row in titles]
    lines += [[f'{row} ÷ {name}', *(measure.ratio(figures[row], base[row]) for figures in medians.values())]
              for row in (CORES, WITH_FLUSH) for name, base in medians.items()]
    print(report.grid([[f'{args.nodes} nodes', *medians], *lines]))
    late = {name for one in rounds for name, figures in one.items() if figures[BEHIND] > BEHIND_SECONDS_MAX}
    sys.exit('\n'.join(f'{name}: the load was not met, so use fewer --nodes' for name in late) or 0)


if __name__ == '__main__':
    main()
