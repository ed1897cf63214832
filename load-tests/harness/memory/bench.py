"""Calls each read route of traces, profiles, objects and alerting on oversized data, and fails if the server exceeds 1 GiB."""
import argparse
import concurrent.futures
import http.client
import json
import re
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Callable
from pathlib import Path

from harness import launch
from harness.compare.report import grid, line
from harness.memory import fill

LIMIT_MIB = 1024
CPU = 'process_cpu:cpu:nanoseconds:cpu:nanoseconds'


def paths(now: int) -> dict[str, list[str]]:
    span = f'start={now - 3600}&end={now}&limit=10000'
    v3 = f'query.startTimeMin={fill.rfc3339(now - 3600)}&query.startTimeMax={fill.rfc3339(now)}&query.searchDepth=1000'
    query = f'query={CPU}{{}}&from=now-3h&maxNodes=1000000'
    times = {'start': (now - 3600) * 1000, 'end': now * 1000}
    select = {**times, 'profileTypeID': CPU, 'labelSelector': '{}', 'maxNodes': 1_000_000}
    connect = {'ProfileTypes': times, 'LabelNames': times, 'LabelValues': {**times, 'name': 'pod'}, 'Series': times, 'GetProfileStats': {},
               'AnalyzeQuery': times, 'SelectMergeStacktraces': select, 'SelectMergeProfile': select, 'Diff': {'left': select, 'right': select},
               'SelectMergeSpanProfile': {**select, 'spanSelector': ['1' * 16]}, 'SelectSeries': {**select, 'groupBy': ['pod'], 'step': 1}}
    return {
        'traces': [
            *(f'/tempo/api/{path}?{span}' for path in (
                'traces/1', 'search/tags', 'search/tag/statement/values', 'v2/traces/1', 'v2/search/tags', 'v2/search/tag/.statement/values')),
            *(f'/tempo/api/search?q={q}&spss=1000&{span}' for q in ('{} | select(.statement)', '{} >> {}')),
            *(f'/tempo/api/metrics/{path}?q={{}} | rate() by (.statement)&{span}' for path in ('query', 'query_range')),
            *(f'/jaeger/api/{path}' for path in (
                'services', 'services/s1/operations', 'operations?service=s1', 'traces?service=s999&limit=1000', 'traces/1', 'dependencies',
                'v3/services', 'v3/operations?service=s1', f'v3/traces?{v3}', 'v3/traces/1', f'v3/trace-summaries?{v3}')),
            *(f'/zipkin/api/v2/{path}' for path in (
                'services', 'spans?serviceName=s1', 'remoteServices?serviceName=s1', 'traces?limit=1000', 'trace/1', 'traceMany?traceIds=1,2,3',
                f'dependencies?endTs={now}000')),
            '/api/v1/sql?q=select * from spans order by name', '/api/v1/diagnosis?namespace=shop'],
        'profiles': [
            *(f'/pyroscope/render?{query}&format={form}' for form in ('json', 'pprof', 'collapsed')),
            f'/pyroscope/render-diff?leftQuery={CPU}{{}}&rightQuery={CPU}{{}}&leftFrom=now-3h&rightFrom=now-3h&maxNodes=1000000',
            f'/pyroscope/labels?{query}', f'/pyroscope/label-values?label=pod&{query}',
            *(f'/querier.v1.QuerierService/{method}?encoding=json&message={json.dumps(body)}' for method, body in connect.items()),
            '/api/v1/sql?q=select stack, sum(value) from profiles group by 1 order by 2 desc limit 5', '/api/v1/diagnosis?namespace=shop'],
        'objects': [f'/api/v1/{path}' for path in (
            'resources?limit=10000', f'resources/history?name=pod-1&{span}', f'resources/diff?{span}', 'changes?namespace=shop',
            f'changes/annotations?from={now - 3600}000&to={now}000', 'sql?q=select * from resources_at(now())', 'diagnosis?namespace=shop')],
        'alerting': [
            *(f'/alertmanager/api/{path}' for path in ('v2/alerts', 'v2/alerts/groups', 'v2/silences', 'v2/receivers', 'v2/status')),
            *(f'/prometheus/config/v1/rules{path}' for path in ('', '/shop', '/shop/g1')),
            *(f'/api/v1/{path}' for path in ('rules', 'alerts', 'dashboards', 'dashboards/d1', 'usage', 'overview', 'ha_tracker'))],
    }


def get(url: str) -> str:
    try:
        with urllib.request.urlopen(urllib.parse.quote(url, safe=':/?&='), timeout=1800) as response:
            return f'200, {len(response.read()) >> 10} KiB'
    except http.client.IncompleteRead as error:
        return f'200, aborted after {len(error.partial) >> 10} KiB'
    except urllib.error.HTTPError as error:
        if error.code not in (422, 503):
            raise
        return f'{error.code} {error.read(200).decode(errors="replace").strip()}'


def measure(pid: int, name: str, work: Callable[[], object], callers: int = 1) -> int:
    """Prints and returns the peak of the memory that the kernel cannot reclaim, in MiB."""
    peak = 0
    with concurrent.futures.ThreadPoolExecutor(callers) as pool:
        calls = [pool.submit(work) for _ in range(callers)]
        while concurrent.futures.wait(calls, 0.02).not_done or not peak:
            used = re.search(r'RssAnon:\s+(\d+)', Path(f'/proc/{pid}/status').read_text())
            if not used:
                raise SystemExit(f'the server died during {name}')
            peak = max(peak, int(used[1]) >> 10)
    responses = '; '.join(sorted({str(call.result() or '') for call in calls}))
    print(line([f'`{name[:70]}`', str(peak), responses]), flush=True)
    return peak


def run(binary: Path, kind: str, callers: int, only: str) -> int:
    now = int(time.time())
    with launch.start(binary, f'--memory-limit={LIMIT_MIB}MiB') as server:
        def read(path: str) -> int:
            return measure(server.pid, path, lambda: get(server.url + path), callers)

        return max(measure(server.pid, f'write {kind}', lambda: getattr(fill, kind)(server.url, now)),
                   measure(server.pid, 'flush and merge', lambda: fill.post(f'{server.url}/api/v1/admin/flush?compact=true', '')),
                   *(read(path) for path in paths(now)[kind] if re.search(only, path)))


if __name__ == '__main__':
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('binary', type=Path)
    parser.add_argument('--kinds', nargs='+', choices=paths(0), default=list(paths(0)))
    parser.add_argument('--callers', type=int, default=2, help='concurrent requests to each route')
    parser.add_argument('--only', default='', help='a regular expression that selects paths')
    args = parser.parse_args()
    print(grid([['request', 'peak MiB', 'responses']]))
    highest = max(run(args.binary, kind, args.callers, args.only) for kind in args.kinds)
    print(f'\npeak: {highest} of {LIMIT_MIB} MiB')
    raise SystemExit(highest > LIMIT_MIB)
