"""Runs each query of every signal on a newly started process, over a slow bucket; see load-tests/README.md.

It prints a table per signal, and exits with 1 if a query takes too many requests in sequence or changes its result.
"""
import argparse
import concurrent.futures
import contextlib
import functools
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from urllib.parse import urlencode

from harness import launch
from harness.compare import runner, servers, signals
from harness.compare.answers import Digest, is_equal
from harness.compare.runner import Query, Work
from harness.compare.servers import Server

# A process loads its manifests when it starts. A query that comes first waits for up to three more requests.
IN_SEQUENCE_MAX = 10 - 3
# Merges and rules would fill the caches, and add to the counts.
QUIET = '--compactor.interval=24h', '--ruler.builtin-rules=off'
BY_NAMESPACE = 'sum by (namespace) (count_over_time({cluster="prod-1"} [1m]))'
SIGNALS = [name for name in signals.ALL if name != 'pod-logs']
Starter = Callable[[], servers.Start]


class Bucket:
    def __init__(self, process: subprocess.Popen[str]) -> None:
        assert process.stdin and process.stdout
        self.input, self.output = process.stdin, process.stdout
        self.flags = self.output.readline().split()

    def reads(self) -> list[int]:
        """The requests, requests in sequence and bytes since the last call."""
        print(file=self.input, flush=True)
        return list(map(int, self.output.readline().split()))


@contextlib.contextmanager
def slow_bucket(tools: Path, latency_ms: int) -> Iterator[Bucket]:
    with subprocess.Popen([tools / 'sextant-load-tests', 's3', f'--latency-ms={latency_ms}'], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield Bucket(process)


def further_queries(title: str) -> dict[str, Query]:
    def loki(route: str, second: int = 30, /, **params: str) -> Query:
        now = int(time.time()) // 60 * 60 + second
        params = {'query': '{cluster="prod-1"}', 'start': str(now - 6 * 3600), 'end': str(now), 'step': '60', 'nocache': '1'} | params
        return signals.query(f'/loki/api/v1/{route}?{urlencode(params)}', lambda body: len(body['data']))

    return {
        'metrics': {
            'label values': signals.query('/api/v1/label/pod/values', lambda body: len(body['data'])),
            'SQL over all samples': signals.sql('SELECT name, max(value) FROM samples GROUP BY 1'),
        },
        'logs': {
            'errors per minute': loki('query_range', query='sum(count_over_time({cluster="prod-1"} |= "error" [1m]))'),
            'volume by namespace': loki('index/volume_range', targetLabels='namespace'),
            'volume by namespace, whole minutes': loki('index/volume_range', 0, targetLabels='namespace'),
            'lines per minute by namespace': loki('query_range', query=BY_NAMESPACE),
            'lines per minute by namespace, whole minutes': loki('query_range', 0, query=BY_NAMESPACE),
            'patterns': loki('patterns'),
            'label values': loki('label/pod/values'),
            'SQL count of errors': signals.sql("SELECT namespace, count(*) FROM logs WHERE line LIKE '%error%' GROUP BY 1"),
        },
        'traces': {'SQL by service': signals.sql('SELECT service_name, max(duration_ns) FROM spans GROUP BY 1')},
    }.get(title, {})


@contextlib.contextmanager
def started(binary: Path, bucket: Bucket, data: Path | None, *flags: str, role: str = '') -> Iterator[Server]:
    """A process with empty caches, whose reads in the background have ended."""
    with (tempfile.TemporaryDirectory(prefix='sextant-cold-') as cache,
          launch.start(binary, *bucket.flags, f'--querier.cache-dir={cache}', *QUIET, *flags, data=data, role=role) as one):
        for _ in range(1000):
            time.sleep(0.4)
            if not bucket.reads()[0]:
                break
        yield Server([one.pid], one.url, one.url, one.objects, [one.url + servers.FLUSH])


@contextlib.contextmanager
def deployment(args: argparse.Namespace, title: str, bucket: Bucket, data: Path) -> Iterator[tuple[Starter, Starter]]:
    """Yields how to start the process that takes the writes, and one that answers a query."""
    writer = functools.partial(started, args.writer or args.build, bucket)
    reader = functools.partial(started, args.build, bucket)
    if title != 'resources':
        yield lambda: writer(data), lambda: reader(data)
        return
    # In a single process, the ruler reads resources into the caches before the first query.
    ingester, querier = launch.free_addresses(2)
    cluster = f'--cluster.peers={ingester}', '--cluster.replication=1'
    with writer(data, *cluster, f'--cluster.listen={ingester}', role='ingester'):
        yield (lambda: writer(None, *cluster, role='distributor'),
               lambda: reader(None, *cluster, f'--cluster.listen={querier}', role='querier'))


def timed(query: Query, server: Server) -> tuple[Digest, float]:
    began = time.monotonic()
    response = query.ask(server)
    elapsed_ms = (time.monotonic() - began) * 1000
    return query.digest(response), elapsed_ms


def measure(title: str, work: Work, bucket: Bucket, start_writer: Starter, start_reader: Starter) -> Iterator[str]:
    """Yields the problems."""
    with start_writer() as writer, concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(lambda requests: runner.send(writer, work, requests), work.connections))
        writer.settle()
    print(f'\n| {title} | cold, ms | warm, ms | requests | in sequence | MB |\n|---|--:|--:|--:|--:|--:|')
    for name, query in (work.queries | further_queries(title)).items():
        with start_reader() as server:
            (cold, cold_ms), (requests, in_sequence, size) = timed(query, server), bucket.reads()
            warm, warm_ms = timed(query, server)
        print(f'| {name} | {cold_ms:,.0f} | {warm_ms:,.0f} | {requests} | {in_sequence} | {size / 1e6:.1f} |', flush=True)
        if not 0 < in_sequence <= IN_SEQUENCE_MAX or not is_equal(cold, warm):
            yield f'{title}, {name}: {in_sequence} requests in sequence; results {cold} and {warm}'


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('build', type=Path, help='the binary to measure')
    parser.add_argument('--writer', type=Path, metavar='BINARY', help='an earlier release that writes the blocks')
    parser.add_argument('--only', nargs='+', choices=SIGNALS, default=SIGNALS, metavar='SIGNAL', help=', '.join(SIGNALS))
    parser.add_argument('--latency-ms', type=int, default=20, help='of each request; at most 300')
    parser.add_argument('--tools', type=Path, help='the directory of sextant-load-tests (default: that of the build)')
    parser.add_argument('--scale', type=float, default=1, help='multiplies the size of the data')
    parser.add_argument('--data', type=Path, help='keep the generated requests here, and reuse them')
    args = parser.parse_args()
    args.tools = args.tools or args.build.absolute().parent
    problems: list[str] = []
    for title in args.only:
        with tempfile.TemporaryDirectory(prefix='sextant-cold-') as directory, slow_bucket(args.tools, args.latency_ms) as bucket:
            work = signals.ALL[title](args, Path(args.data or directory, f'{title}-{args.scale:g}'))
            with deployment(args, title, bucket, Path(directory, 'data')) as starters:
                problems += measure(title, work, bucket, *starters)
    sys.exit('\n'.join(problems) or 0)


if __name__ == '__main__':
    main()
