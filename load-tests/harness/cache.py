"""The result cache benchmark; see load-tests/README.md. Prints JSON lines, and exits with 1 if a cached result differs."""
import argparse
import json
import math
import time
import urllib.parse
import urllib.request
from pathlib import Path
from typing import Any

from harness import launch

STEP_SECONDS = 15
WRITE_SAMPLES = 20_000
QUERIES = 'sum by (namespace) (rate(requests_total[5m]))', 'topk(5, sum by (pod) (rate(requests_total[5m])))'


def write(url: str, series: int, times: range) -> None:
    def point(i: int, t: int) -> dict[str, object]:
        labels = {'namespace': f'ns-{i % 10}', 'pod': f'pod-{i % 100}', 'path': f'/{i}'}
        attributes = [{'key': key, 'value': {'stringValue': value}} for key, value in labels.items()]
        return {'attributes': attributes, 'timeUnixNano': t * 10**9, 'asDouble': t * (i + 1)}

    count = max(1, WRITE_SAMPLES // series)
    for first in range(0, len(times), count):
        points = [point(i, t) for t in times[first:first + count] for i in range(series)]
        metric = {'name': 'requests_total', 'gauge': {'dataPoints': points}}
        body = json.dumps({'resourceMetrics': [{'scopeMetrics': [{'metrics': [metric]}]}]}).encode()
        urllib.request.urlopen(urllib.request.Request(f'{url}/v1/metrics', body, {'Content-Type': 'application/json'}), timeout=600).close()


def ask(sextant: launch.Sextant, **parameters: object) -> tuple[float, dict[tuple[str, int], float]]:
    """Returns the server's CPU seconds, and the values by series and time."""
    clock = ~sextant.pid << 3 | 2
    before = time.clock_gettime(clock)
    with urllib.request.urlopen(f'{sextant.url}/api/v1/query_range?{urllib.parse.urlencode(parameters)}', timeout=600) as reply:
        body = reply.read()
    seconds = time.clock_gettime(clock) - before
    result: list[Any] = json.loads(body)['data']['result']
    return seconds, {(str(series['metric']), t): float(value) for series in result for t, value in series['values']}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('sextant', type=Path)
    parser.add_argument('--series', type=int, default=2000)
    parser.add_argument('--minutes', type=int, default=360, help='the range of the dashboard')
    parser.add_argument('--refreshes', type=int, default=20)
    args = parser.parse_args()
    length, origin = args.minutes * 60, int(time.time()) - args.minutes * 60
    cpu = {query: [0.0, 0.0] for query in QUERIES}
    with launch.start(args.sextant) as sextant:
        write(sextant.url, args.series, range(origin, origin + length, STEP_SECONDS))
        for refresh in range(args.refreshes + 1):
            end = origin + length + refresh * STEP_SECONDS
            write(sextant.url, args.series, range(end, end + 1))
            for query, sums in cpu.items():
                (on, cached), (off, expected) = (
                    ask(sextant, query=query, start=end - length, end=end, step=STEP_SECONDS, nocache=nocache) for nocache in (0, 1))
                if not expected or cached.keys() != expected.keys() or not all(math.isclose(cached[at], expected[at]) for at in expected):
                    raise SystemExit(f'{query}: the cached result differs')
                if refresh:
                    sums[:] = sums[0] + on, sums[1] + off
    for query, (on, off) in cpu.items():
        cached_ms, uncached_ms = (round(1000 * seconds / args.refreshes, 2) for seconds in (on, off))
        print(json.dumps({'query': query, 'cached_cpu_ms': cached_ms, 'uncached_cpu_ms': uncached_ms, 'ratio': round(on / off, 3)}))


if __name__ == '__main__':
    main()
