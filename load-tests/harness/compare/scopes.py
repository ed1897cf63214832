"""Compares the CPU time of a scoped caller's queries with that of an unscoped caller who writes the matchers by hand."""
import argparse
import functools
import hashlib
import json
import statistics
import sys
import tempfile
import time
import urllib.request
from pathlib import Path
from urllib.parse import urlencode

from harness.compare import runner, servers, signals
from harness.compare.servers import Server

PROMQL, LOGQL, SQL = '/api/v1/query_range?query', '/loki/api/v1/query_range?query', '/api/v1/sql?q'
SEARCH, TRACE_METRICS = '/tempo/api/search?q', '/tempo/api/metrics/query_range?q'

# For each signal: the scope's cluster, the prefix of its namespaces, and queries in which @ stands for the matchers.
CASES = {
    'metrics': ('prod-1', 'sho', [
        (PROMQL, 'sum by (job) (rate(http_requests_total{code!=""@}[5m]))'),
        (PROMQL, 'go_goroutines{pod=~"checkout-.*",shard="1"@}'),
        ('/api/v1/label/pod/values?match[]', '{job!=""@}'),
        (SQL, "select count(*) from samples where name = 'queue_depth'@"),
    ]),
    'logs': ('prod-1', 'sho', [
        (LOGQL, '{app=~".+"@}'),
        (LOGQL, '{app=~".+"@} |= "blanket"'),
        (LOGQL, 'sum(count_over_time({app=~".+"@} |= "zephyrquartz" [5m])) or vector(0)'),
        (LOGQL, 'sum(count_over_time({app=~".+"@} | json | status="503" [5m]))'),
        ('/loki/api/v1/label/pod/values?query', '{app=~".+"@}'),
    ]),
    'traces': ('shop-eu', 'team-1', [
        (SEARCH, '{status = error@}'),
        (SEARCH, '{duration > 1ms@}'),
        (TRACE_METRICS, '{kind = server@} | rate() by (name)'),
        (SQL, 'select name, count(*) from spans where true@ group by 1'),
    ]),
    'resources': ('eu', 'team-1', [(SQL, "select name from resources_at(now()) where kind = 'Pod'@")]),
    'events': ('eu', 'team-1', [(SQL, 'select reason, count(*) from events where true@ group by 1')]),
}


def matchers(route: str, cluster: str, prefix: str) -> str:
    if route == SQL:
        return f" and cluster = '{cluster}' and namespace like '{prefix}%'"
    if route in (SEARCH, TRACE_METRICS):
        return f' && resource.k8s.cluster.name = "{cluster}" && resource.k8s.namespace.name =~ "{prefix}.*"'
    return f',cluster="{cluster}",namespace=~"{prefix}.*"'


def ask(token: str, route: str, query: str, end: int, server: Server) -> int:
    """Returns the number of results."""
    path, name = route.split('?')
    times = {} if route == SQL else {'start': end - 3 * 3600, 'end': end, 'step': '60s', 'nocache': 1}
    url = f'{server.read_url}{path}?{urlencode({name: query, **times})}'
    with urllib.request.urlopen(urllib.request.Request(url, headers={'Authorization': f'Bearer {token}'}), timeout=120) as reply:
        found = json.load(reply)
    for key in 'data', 'result', 'traces', 'series':
        found = found.get(key, found) if isinstance(found, dict) else found
    return len(found) if isinstance(found, list) else 0


def measure(args: argparse.Namespace, title: str, directory: Path, *, is_flushed: bool) -> list[float]:
    cluster, prefix, queries = CASES[title]
    grants = {'whole': {}, 'scoped': {'scope': [{'cluster': cluster, 'namespace': f'{prefix}*'}]}}
    (directory / 'auth').write_text(json.dumps({'credentials': [
        {'name': token, 'token_sha256': hashlib.sha256(token.encode()).hexdigest(), 'tenants': '*', 'rights': ['read'], **grant}
        for token, grant in grants.items()]}))
    with servers.sextant(args.build, data=directory / 'data') as server:
        if is_flushed:
            server.settle()
        else:
            work = signals.ALL[title](args, directory / 'requests')._replace(requests_per_second=float('inf'))
            for requests in work.connections:
                runner.send(server, work, requests)
    ratios = []
    with servers.sextant(args.build, f'--auth.file={directory}/auth', '--generator.interval=1h', data=directory / 'data') as server:
        server.wait_until_idle()
        for route, query in queries:
            texts = {'scoped': query.replace('@', ''), 'whole': query.replace('@', matchers(route, cluster, prefix))}
            end = int(time.time())
            both = [functools.partial(ask, token, route, text, end) for token, text in texts.items()]
            if len(sizes := {one(server) for one in both}) != 1 or 0 in sizes:
                sys.exit(f'{query}: the results are empty, or differ in size: {sizes}')
            rounds = [[runner.timed(server, one).cpu_ms for one in both] for _ in range(args.rounds)]
            scoped, by_hand = (statistics.median(times) for times in zip(*rounds, strict=True))
            ratios.append(scoped / by_hand)
            shown = ('pods of `{}`' if '/values' in route else '`{}`').format(texts['scoped'].replace('|', r'\|'))
            print(f'| {title}, {"blocks" if is_flushed else "head"} | {shown} | {scoped:.2f} | {by_hand:.2f} | {ratios[-1]:.2f} |', flush=True)
    return ratios


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('build', type=Path, help='the binary to measure')
    parser.add_argument('--only', nargs='+', choices=CASES, default=list(CASES))
    parser.add_argument('--tools', type=Path, help='the directory of sextant-load-tests (default: that of the build)')
    parser.add_argument('--scale', type=float, default=0.2, help='multiplies the size of the data')
    parser.add_argument('--rounds', type=int, default=7, help='of each query')
    args = parser.parse_args()
    args.tools = args.tools or args.build.absolute().parent
    print('| data | query | scoped, CPU ms | by hand | ratio |\n|---|---|--:|--:|--:|')
    ratios = []
    for title in args.only:
        with tempfile.TemporaryDirectory(prefix='sextant-scopes-') as directory:
            for is_flushed in False, True:
                ratios += measure(args, title, Path(directory), is_flushed=is_flushed)
    print(f'| geometric mean | | | | {statistics.geometric_mean(ratios):.2f} |')


if __name__ == '__main__':
    main()
